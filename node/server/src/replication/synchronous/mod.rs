//! `synchronous-replication`: a reply leaves when all in-sync replicas have the writes that it may tell of, and no successor
//! can have begun to serve.
//!
//! Commands run as usual. At the end of an iteration, the master asks its replicas to confirm the stream (`rounds`), and the
//! replies wait in [`HeldReplies`] for that round. A replica that is late leaves the set (`members`).
//!
//! A reply that cannot be confirmed must not leave at all, so its client is closed. That happens when the master is
//! replaced, and when it is *cut off*: it has waited twice the timeout, because the voters have not accepted the removal
//! either. It then refuses commands on keys, and these refusals need not wait.
//!
//! This file does that for the stream of a core, and `process` for the master of a group.

mod members;
pub(super) mod process;
mod rounds;

use std::collections::BTreeSet;

use base::NodeId;
use base::probe::{self, Mark};
use cluster::Cluster;
use runtime::log::warning;

pub use self::members::Joining;
use self::members::Review;
use self::rounds::{Rounds, SILENCE_MS};
use crate::client::held_replies::Source;
use crate::connections::sockets::drop_unconfirmed_replies;
use crate::core::Core;
use crate::process::env::Env;
use crate::process::settings;
use crate::replication::replicas::{Replica, Replicas};
use crate::replication::stream::GET_ACK;
use crate::replication::{Replication, Scope};

/// Time between two reviews of the members, ms.
const REVIEW_MS: u64 = 20;

/// The state of a master that replicates synchronously.
pub struct Synchronous {
    rounds: Rounds,
    joining: Joining,
    /// The number of replicas in the set.
    pub(super) members: u32,
    /// The voters have accepted that no replica can replace this master.
    is_alone: bool,
    next_review_ms: u64,
    /// The shard of which this node is the master.
    shard: NodeId,
    /// The mark that replies wait for.
    required: u64,
    /// At the end of the last iteration: the counters of [`activity_of`], if commands on keys could not begin.
    when_shut: Option<(u64, u64)>,
    is_cut_off: bool,
}

impl Synchronous {
    /// The offset that all awaited replicas have. `None` while one is missing, or no set is accepted.
    fn least_acked(&self, cluster: &Cluster, replicas: &Replicas) -> Option<u64> {
        let acked =
            |id: &NodeId| replicas.of_node(*id).filter(|replica| replica.is_online()).map(Replica::acked);
        cluster
            .awaited_replicas()?
            .iter()
            .chain(self.joining.replicas())
            .map(acked)
            .min()
            .unwrap_or(Some(u64::MAX))
    }
}

impl Replication {
    /// Whether this master waits for its replicas to confirm something.
    pub fn awaits_confirmation(&self) -> bool {
        self.synchronous.as_ref().is_some_and(|state| state.rounds.is_pending())
    }

    /// Whether a reply that needs the stream up to `offset` could leave. That is always so without the mode.
    pub(super) fn in_sync_replicas_have(&self, cluster: &Cluster, offset: u64) -> bool {
        let Some(state) = &self.synchronous else { return true };
        state.rounds.has_had_lease() && state.least_acked(cluster, self.replicas()) >= Some(offset)
    }
}

/// Called once per iteration, after its commands and before its replies are sent.
#[inline]
pub fn confirm_writes(core: &mut Core) {
    if core.replication.synchronous.is_none() {
        process::confirm_replies(core);
    }
    let Core { cluster, replication, .. } = core;
    if !cluster.config().synchronous
        && replication.synchronous.is_none()
        && !replication.has_lost_replies
        && !cluster.awaits_pause()
    {
        return;
    }
    advance_confirmation(core);
    if std::mem::take(&mut core.replication.has_lost_replies) {
        drop_replies(core);
    }
    if core.cluster.awaits_pause() {
        report_pause(core);
    }
    if core.cluster.has_effects() {
        core.cluster_changed();
    }
}

pub(super) fn drop_replies(core: &mut Core) {
    let Core { data, scripting, .. } = &*core;
    let mut unfinished = Vec::from_iter(data.readers_of_long_replies().chain(scripting.suspended_caller()));
    unfinished.extend(crate::search::drop_unconfirmed(core));
    drop_unconfirmed_replies(core, &unfinished);
}

/// Whether this core has keys that it must protect. An empty node that is about to join or to become a replica has none.
fn must_confirm(core: &Core) -> bool {
    let (cluster, myself) = (&core.cluster, core.cluster.myself());
    core.cluster.config().synchronous
        && myself.is_master()
        && (myself.is_voter() || cluster.has_replicas() || cluster.has_open_slots())
}

fn confirmation_timeout_ms(env: &Env) -> u64 {
    env.config().ringmaster.synchronous_replication_timeout
}

fn is_paused(core: &Core) -> bool {
    core.pause.is_for_failover()
}

/// Counters that change when a command uses keys.
fn activity_of(core: &Core) -> (u64, u64) {
    (core.data.changes(), core.telemetry.lookups())
}

/// See [`Synchronous::when_shut`].
fn when_shut(core: &Core) -> Option<(u64, u64)> {
    let is_shut = (is_paused(core) || !core.cluster.is_ok()) && !core.scripting.is_busy();
    is_shut.then(|| activity_of(core))
}

fn advance_confirmation(core: &mut Core) {
    if !must_confirm(core) {
        return stop_confirming(core);
    }
    // Read after the commands: a process that was stopped in between has lost its lease.
    let now = core.env.bus_now();
    let mut state = match core.replication.synchronous.take() {
        Some(state) => state,
        // A master that may have lost writes must not remove the replicas that have them.
        None if core.loading.is_loading() || core.cluster.may_be_stale() => return,
        None => begin_confirming(core, now),
    };
    state.rounds.set_time(now);
    state.shard = core.cluster.myself().shard_id;
    // The rest of a request that was admitted earlier may still run on a core that is shut.
    let was_shut = std::mem::replace(&mut state.when_shut, when_shut(core));
    let has_written = core.replication.has_new_writes && !state.is_cut_off;
    let tells_of_keys = was_shut.is_none() || was_shut != state.when_shut || has_written;
    ask_for_confirmation(core, &mut state, tells_of_keys);
    let has_too_few = now >= state.next_review_ms && review_in_sync_set(core, &mut state, now);
    // A lone voter has accepted the smaller set already, which would release the replies that must be dropped.
    if !has_too_few {
        take_acknowledgements(core, &mut state, now);
    }
    let is_cut_off = state.rounds.is_cut_off(confirmation_timeout_ms(&core.env));
    if std::mem::replace(&mut state.is_cut_off, is_cut_off) != is_cut_off {
        if is_cut_off {
            warning!(
                "Neither the in-sync replicas nor a majority of the primaries answer. Refusing commands on keys."
            );
        }
        core.cluster.set_cut_off(is_cut_off, now);
        state.when_shut = when_shut(core);
    }
    let has_waiting = state.required > core.held_replies.passed(Source::Replicas);
    // A suspended script has been admitted, and its writes are in no round yet.
    if (is_cut_off || has_too_few) && has_waiting || has_too_few && core.scripting.is_busy() {
        // The marks so far are passed without a confirmation, so later replies need a new round.
        state.rounds.give_up_lease();
        (state.required, core.replication.has_lost_replies) = (0, true);
    }
    core.held_replies.require(Source::Replicas, state.required);
    core.replication.synchronous = Some(state);
}

fn begin_confirming(core: &mut Core, now: u64) -> Box<Synchronous> {
    // Whatever this node has now, a replica may lack.
    core.replication.has_new_writes = true;
    Box::new(Synchronous {
        rounds: Rounds::new(core.held_replies.passed(Source::Replicas), now),
        joining: Joining::default(),
        members: 0,
        is_alone: false,
        next_review_ms: now,
        shard: core.cluster.myself().shard_id,
        required: 0,
        when_shut: when_shut(core),
        is_cut_off: false,
    })
}

/// Called when the mode is turned off, and when this node is no longer the master of its keys.
pub fn stop_confirming(core: &mut Core) {
    let Some(mut state) = core.replication.synchronous.take() else { return };
    let (now, passed) = (core.env.bus_now(), core.held_replies.passed(Source::Replicas));
    state.rounds.set_time(now);
    let is_confirmed = !core.replication.has_new_writes
        && state.rounds.had_lease_within(0)
        && state.rounds.needed() <= passed;
    let has_unconfirmed =
        state.required > passed || state.when_shut != Some(activity_of(core)) && !is_confirmed;
    // Keys that have moved away have taken their writes with them, unless another master had the slots by then.
    let myself = core.cluster.myself();
    let was_undisputed = state.is_alone || state.rounds.had_lease_within(confirmation_timeout_ms(&core.env));
    let is_replaced = myself.is_replica() && myself.shard_id == state.shard || !was_undisputed;
    core.held_replies.require(Source::Replicas, 0);
    if has_unconfirmed && is_replaced && settings::has_synchronous_cores(core.env.config()) {
        core.replication.has_lost_replies = true;
    } else {
        core.held_replies.pass_all(Source::Replicas);
    }
    if state.is_cut_off {
        core.cluster.set_cut_off(false, now);
    }
}

/// Begins a round if one is needed, and finds the mark for the replies of this iteration.
fn ask_for_confirmation(core: &mut Core, state: &mut Synchronous, tells_of_keys: bool) {
    // A failover compares offsets, so the stream must not grow during its pause.
    let may_ask = tells_of_keys || !state.rounds.is_pending() && !is_paused(core);
    if may_ask && (core.replication.has_new_writes || state.rounds.is_renewal_due()) {
        core.replication.begin_round(&mut state.rounds);
    }
    if tells_of_keys {
        state.required = state.required.max(state.rounds.needed());
    }
}

/// Updates the set. Returns whether it has just become smaller than `min-replicas-to-write`.
fn review_in_sync_set(core: &mut Core, state: &mut Synchronous, now: u64) -> bool {
    let review = Review {
        cluster: &core.cluster,
        replicas: core.replication.replicas(),
        offset: core.replication.offset(),
        overdue: state.rounds.overdue(confirmation_timeout_ms(&core.env)),
        needs_aof: settings::syncs_every_write(core.env.config()),
    };
    let members = state.joining.review(&review, confirmation_timeout_ms(&core.env) / 2, now);
    let before = std::mem::replace(&mut state.members, members.len() as u32);
    state.next_review_ms = now + REVIEW_MS;
    core.cluster.keep_in_sync(members, now);
    state.members < before.min(core.env.config().replication.min_replicas_to_write)
}

fn take_acknowledgements(core: &mut Core, state: &mut Synchronous, now: u64) {
    state.is_alone = core.cluster.awaited_replicas().is_some_and(BTreeSet::is_empty);
    let least = state.least_acked(&core.cluster, core.replication.replicas());
    if let Some(offset) = least.filter(|_| now >= core.replication.silent_until_ms)
        && let Some(mark) = state.rounds.confirm(offset)
    {
        core.held_replies.pass(Source::Replicas, mark);
    }
}

/// Called before a master pauses for a manual failover. Its successor need not wait for the end of its lease then.
/// Returns whether it had one to give up, in which case reads must pause too.
pub fn give_up_lease(core: &mut Core) -> bool {
    let Some(mut state) = core.replication.synchronous.take() else { return false };
    if !is_paused(core) {
        core.replication.begin_round(&mut state.rounds);
        state.rounds.give_up_lease();
        (state.required, state.when_shut) = (state.rounds.needed(), Some(activity_of(core)));
    }
    core.replication.synchronous = Some(state);
    true
}

/// Tells the successor of a manual failover at which offset this master has paused. That waits until all replies are
/// confirmed, because the failover would close the clients of the others.
pub fn report_pause(core: &mut Core) {
    if !core.replication.replicas().may_have_successor(&core.cluster) {
        return;
    }
    if is_paused(core) && !core.replication.awaits_confirmation() {
        core.cluster.clients_paused(core.replication.facts(), core.env.bus_now());
    } else if is_paused(core) {
        probe::mark(Mark::FailoverAwaitsConfirmation);
    }
}

/// Called after a promotion: the lease of the former master must end before this one replies.
pub fn await_end_of_lease(core: &mut Core) {
    let replication = &mut core.replication;
    let was_given_up = core.cluster.predecessor_paused_at() == Some(replication.offset() as i64);
    let left = SILENCE_MS.saturating_sub(replication.stream_ended.elapsed().as_millis() as u64);
    replication.silent_until_ms = if was_given_up { 0 } else { core.env.bus_now() + left };
}

impl Replication {
    fn begin_round(&mut self, rounds: &mut Rounds) {
        if self.replicas().len() > 0 {
            self.feed_control(Scope::Core, GET_ACK);
        }
        rounds.begin(self.offset(), std::mem::take(&mut self.has_new_writes));
    }
}
