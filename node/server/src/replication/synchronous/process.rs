//! Synchronous replication for the master of a group: the same rounds, lease and members, on the stream of the process.
//!
//! All cores share the rounds. The replies of an iteration first wait until the records of their core are in the stream, and
//! then for a round behind all its writes. So a core needs the lock only while some write is not confirmed.

use std::collections::{BTreeSet, VecDeque};
use std::task::{Context, Poll, Waker};

use base::NodeId;
use cluster::Cluster;
use config::Config;
use resp::Segment;
use runtime::allocator;
use runtime::log::warning;

use super::members::{Joining, Review};
use super::rounds::{Rounds, SILENCE_MS};
use super::{activity_of, drop_replies, is_paused};
use crate::client::held_replies::{HeldReplies, Source};
use crate::core::Core;
use crate::process::settings;
use crate::replication::Replication;
use crate::replication::process::Shared;
use crate::replication::stream::GET_ACK;

/// What the cores share. Its memory belongs to none of them.
pub struct Confirmation {
    rounds: Rounds,
    /// The replicas that must acknowledge a round; `None` while none can be confirmed.
    awaited: Option<BTreeSet<NodeId>>,
    members: u32,
    /// The mark of the last round that is confirmed.
    confirmed: u64,
    /// When the set became smaller than `min-replicas-to-write`; 0 if it is not.
    too_few_since: u64,
    /// No reply may wait any longer.
    is_cut_off: bool,
    silent_until_ms: u64,
}

/// What the master of a group knows of its replicas from the bus.
pub struct Leader<'a> {
    pub cluster: &'a mut Cluster,
    pub joining: &'a mut Joining,
    /// Its file has the state of the cluster.
    pub is_saved: bool,
    /// When it may last have given its predecessor a lease.
    pub last_acked: u64,
}

/// The replies of some iterations of a core.
struct Batch {
    mark: u64,
    /// The number of records that the core had published.
    records: u64,
    /// The round that they wait for, once these are in the stream.
    round: Option<u64>,
}

/// What one core keeps.
#[derive(Default)]
pub struct Unconfirmed {
    batches: VecDeque<Batch>,
    /// The records of the last batch.
    records: u64,
    /// The last [`Confirmation::too_few_since`] for which it has dropped its replies.
    too_few_since: u64,
    /// See [`when_shut`].
    when_shut: Option<[u64; 3]>,
    /// On a replica: the tasks that wait in [`Replication::poll_stored`].
    on_stored: Vec<Waker>,
}

impl Unconfirmed {
    /// Whether this core may have admitted writes that too few replicas will get.
    fn has_missed(&self, too_few_since: u64) -> bool {
        too_few_since != 0 && too_few_since != self.too_few_since
    }
}

impl Shared {
    /// Until when a reply needs no round; `None` if replication is not synchronous.
    pub(in crate::replication) fn clear_until(&self) -> Option<u64> {
        let state = self.confirmation.as_ref()?;
        let is_clear = !self.has_new_writes && state.rounds.needed() <= state.confirmed;
        Some(if is_clear { state.rounds.good_until() } else { 0 })
    }

    pub(in crate::replication) fn in_sync_replicas(&self) -> Option<u32> {
        self.confirmation.as_ref().map(|state| state.members)
    }

    pub(in crate::replication) fn too_few_since(&self) -> u64 {
        self.confirmation.as_ref().map_or(0, |state| state.too_few_since)
    }

    /// The round for a reply that tells of the stream as it is now. It begins one if necessary.
    fn needed_round(&mut self, now: u64) -> u64 {
        let Some(Confirmation { rounds, .. }) = &mut self.confirmation else { return 0 };
        rounds.set_time(now);
        if self.has_new_writes || rounds.is_renewal_due() {
            if self.source.is_none() {
                self.stream.append(Segment::Bytes(GET_ACK));
            }
            allocator::shared(|| {
                rounds.begin(self.stream.offset(), std::mem::take(&mut self.has_new_writes))
            });
        }
        rounds.needed()
    }

    /// Ends the rounds that all awaited replicas have acknowledged.
    pub(in crate::replication) fn confirm(&mut self, now: u64) {
        let Some(state) = self.confirmation.as_mut().filter(|state| now >= state.silent_until_ms) else {
            return;
        };
        let acked = |id: &NodeId| {
            self.stream
                .replicas
                .of_node(*id)
                .filter(|it| it.is_online() && it.is_synchronous())
                .map(|it| it.acked())
        };
        let least =
            state.awaited.as_ref().and_then(|all| all.iter().map(acked).min().unwrap_or(Some(u64::MAX)));
        state.confirmed = least.and_then(|offset| state.rounds.confirm(offset)).unwrap_or(state.confirmed);
    }

    /// Whether the first replies that a core holds may leave; `None` while that is open.
    fn verdict(&self, own: &Unconfirmed) -> Option<bool> {
        let round = own.batches.front()?.round;
        let Some(state) = &self.confirmation else { return Some(true) };
        match round {
            _ if own.has_missed(state.too_few_since) => Some(false),
            Some(round) if round <= state.confirmed => Some(true),
            _ => state.is_cut_off.then_some(false),
        }
    }

    /// Whether all rounds are confirmed. If not, `core` is woken by the next acknowledgement.
    pub fn is_confirmed(&mut self, core: u16) -> bool {
        let is_pending = self.confirmation.as_ref().is_some_and(|state| state.rounds.is_pending());
        if is_pending {
            self.tell_of_next_ack(core);
        }
        !is_pending
    }

    /// The successor of a manual failover need not wait for the end of the lease then.
    pub fn give_up_lease(&mut self) {
        self.confirmation.iter_mut().for_each(|state| state.rounds.give_up_lease());
    }

    /// Lets replies leave without rounds. But if the process `is_replaced`, those that are not confirmed never leave.
    /// Returns whether that is news.
    pub fn end_confirmation(&mut self, is_replaced: bool) -> bool {
        self.give_up_lease();
        allocator::shared(|| match &mut self.confirmation {
            Some(state) if is_replaced => {
                state.awaited = None;
                !std::mem::replace(&mut state.is_cut_off, true)
            }
            state => state.take().is_some(),
        })
    }

    /// Updates the in-sync set, and the replicas that rounds wait for. Returns whether that may decide about replies.
    pub fn review_members(&mut self, leader: Leader<'_>, config: &Config, now: u64) -> bool {
        let Leader { cluster, joining, is_saved, last_acked } = leader;
        let timeout = config.ringmaster.synchronous_replication_timeout;
        // Whatever the process has now, a replica may lack.
        self.has_new_writes |= self.confirmation.is_none();
        let state = self.confirmation.get_or_insert_with(|| Confirmation {
            // Above the marks of any earlier time as the master, which a core may still have.
            rounds: Rounds::new(now << 16, now),
            awaited: None,
            members: 0,
            confirmed: 0,
            too_few_since: 0,
            is_cut_off: false,
            silent_until_ms: last_acked + SILENCE_MS,
        });
        state.rounds.set_time(now);
        let (replicas, offset, overdue) =
            (&self.stream.replicas, self.stream.offset(), state.rounds.overdue(timeout));
        let review =
            Review { cluster, replicas, offset, overdue, needs_aof: settings::syncs_every_write(config) };
        let members = joining.review(&review, timeout / 2, now);
        let before = (state.confirmed, state.too_few_since, state.is_cut_off);
        let count = members.len() as u32;
        let has_shrunk = count < std::mem::replace(&mut state.members, count);
        if count >= config.replication.min_replicas_to_write {
            state.too_few_since = 0;
        } else if has_shrunk {
            state.rounds.give_up_lease();
            (state.too_few_since, self.has_new_writes) = (now, true);
        }
        cluster.keep_in_sync(members, now);
        allocator::shared(|| {
            // Its own acceptance of a smaller set counts only when that is on disk.
            let kept =
                state.awaited.take().filter(|_| !is_saved || cluster.has_effects()).unwrap_or_default();
            let all =
                |set: &BTreeSet<NodeId>| set.iter().chain(joining.replicas()).chain(&kept).copied().collect();
            state.awaited = cluster.awaited_replicas().map(all);
        });
        self.confirm(now);
        let Some(state) = &mut self.confirmation else { return false };
        state.is_cut_off = state.rounds.is_cut_off(timeout);
        if state.is_cut_off && !before.2 {
            warning!(
                "Neither the in-sync replicas nor a majority of the group answer. Refusing commands on keys."
            );
        }
        cluster.set_cut_off(state.is_cut_off, now);
        before != (state.confirmed, state.too_few_since, state.is_cut_off)
    }
}

/// While commands on keys cannot begin: counters that change if the rest of an earlier request uses keys.
fn when_shut(core: &Core) -> Option<[u64; 3]> {
    ((is_paused(core) || core.group.refuses_keys()) && !core.scripting.is_busy()).then(|| {
        let (changes, lookups) = activity_of(core);
        [changes, lookups, core.propagation.journal().published()]
    })
}

/// Whether no reply of this core depends on a round.
pub fn has_settled_replies(core: &Core) -> bool {
    let own = &core.replication.unconfirmed;
    core.replication.process.clear_until().is_none()
        || own.batches.is_empty() && own.when_shut == when_shut(core)
}

/// Called once per iteration, after its commands and before its replies are sent.
#[inline]
pub(super) fn confirm_replies(core: &mut Core) {
    if core.replication.process.clear_until().is_none() && core.replication.unconfirmed.batches.is_empty() {
        return;
    }
    let is_lost = !ask_for_round(core);
    let too_few_since = core.replication.process.too_few_since();
    // This includes writes that are not in the stream yet: those of a running script, and those at the gate.
    if is_lost || core.replication.unconfirmed.has_missed(too_few_since) {
        core.close_gate();
        let own = &mut core.replication.unconfirmed;
        own.batches.clear();
        own.too_few_since = too_few_since;
        drop_replies(core);
    }
}

/// Has the replies so far wait for their round, and releases those that are confirmed. Returns false if some never will be.
pub fn ask_for_round(core: &mut Core) -> bool {
    core.publish_journal();
    // Read after the commands: a process that was stopped in between has lost its lease.
    let (now, shut, records) = (core.env.bus_now(), when_shut(core), core.propagation.journal().published());
    let Core { env, shared, propagation, held_replies, replication, .. } = core;
    let own = &mut replication.unconfirmed;
    let tells_of_keys = std::mem::replace(&mut own.when_shut, shut) != shut || shut.is_none();
    if tells_of_keys
        && (records != own.records || shared.replication.clear_until().is_some_and(|end| now >= end))
    {
        let mark = own.batches.back().map_or(held_replies.passed(Source::Replicas), |last| last.mark) + 1;
        own.batches.push_back(Batch { mark, records, round: None });
        own.records = records;
        held_replies.require(Source::Replicas, mark);
    }
    if own.batches.is_empty() {
        return true;
    }
    let in_stream =
        propagation.journal_mut().lag(&shared.journals, env.index(), false).map_or(records, |lag| lag.0);
    shared.replication.with(|shared| {
        let offset = shared.offset();
        let open = own.batches.iter_mut().rev().take_while(|batch| batch.round.is_none());
        open.filter(|batch| batch.records <= in_stream)
            .for_each(|batch| batch.round = Some(shared.needed_round(now)));
        replication.has_process_news |= shared.offset() != offset;
        shared.confirm(now);
        while shared.verdict(own) == Some(true)
            && let Some(batch) = own.batches.pop_front()
        {
            held_replies.pass(Source::Replicas, batch.mark);
        }
        shared.verdict(own).is_none()
    })
}

impl Replication {
    /// Called before the core sleeps. Returns whether `held` replies can go on, and otherwise has it woken when they can.
    #[inline]
    pub fn has_verdict(&self, held: &HeldReplies) -> bool {
        if self.unconfirmed.batches.is_empty() || held.is_empty() {
            return false;
        }
        let is_in_stream = |last: &Batch| last.round.is_none() && !held.waits_for(Source::Stream);
        self.unconfirmed.batches.back().is_some_and(is_in_stream)
            || self.process.with(|shared| {
                shared.tell_of_next_ack(self.core);
                shared.verdict(&self.unconfirmed).is_some()
            })
    }

    /// Whether more than held replies may wait for the AOFs or for the stream of the process.
    pub fn awaits_logs(&self) -> bool {
        !self.waits().is_empty()
            || !self.unconfirmed.on_stored.is_empty()
            || !self.unconfirmed.batches.is_empty()
    }

    /// On a replica: ready when the AOFs have what this core had applied at the first call, as a reply would need it.
    pub fn poll_stored(&mut self, is_first: bool, context: &Context<'_>) -> Poll<()> {
        if !is_first && self.unconfirmed.on_stored.is_empty() {
            return Poll::Ready(());
        }
        self.unconfirmed.on_stored.push(context.waker().clone());
        Poll::Pending
    }

    /// Called when the AOF has set its marks for an iteration.
    #[inline]
    pub fn note_stored(&mut self, held: &HeldReplies) {
        let tasks = &mut self.unconfirmed.on_stored;
        if !tasks.is_empty() && !held.waits_for(Source::Aof) && !held.waits_for(Source::SiblingAofs) {
            tasks.drain(..).for_each(Waker::wake);
        }
    }
}
