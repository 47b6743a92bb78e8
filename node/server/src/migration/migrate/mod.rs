//! MIGRATE: sends keys to another server and deletes them here once they have arrived.
//!
//! Page: <https://redis.io/docs/latest/commands/migrate/>. Redis blocks until the other server has replied. Here a task
//! sends the keys (`transfer`) over a reusable connection (`idle_connections`). Only the calling client waits. This has
//! consequences:
//!
//! - A value must not change while it is sent. Commands that would write such a key are held until the transfer is over
//!   (`migrating_keys`). Then they run here or are redirected. Reads are still answered here, because no other node
//!   serves the key before it is deleted here.
//! - A failover or a power failure must not lose a key or bring it back. So a key is deleted only when the replicas and the
//!   AOF of a Ringmaster target have it, and writes to it are redirected only when those of this node have the deletion.
//! - Large values are encoded in time slices and kept in chunks until they are sent.
//! - MIGRATE is refused in transactions and scripts, which cannot wait.
//!
//! `args` parses the arguments, and `reshard_tools` speeds up tools that move a slot with many small MIGRATEs.
//! `senders` is the part of the target, and `cancel` that of a SETSLOT that ends a move too early. `transit` tells which keys
//! stay in the process, and `emptied` when a slot without keys may leave.

mod args;
mod cancel;
mod emptied;
mod idle_connections;
mod migrating_keys;
mod reshard_tools;
mod senders;
mod transfer;
mod transit;

use std::cell::RefCell;
use std::time::Instant;

use base::NodeId;
use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::{Cluster, Node};
use commands::Error;
use resp::{Proto, Reply};

pub use self::args::MigrateArgs;
pub use self::cancel::{await_other_holder, claim_if_emptied, report_keys};
pub use self::emptied::{await_emptied, unsynced_before};
pub use self::reshard_tools::{extra_keys, note_listed_keys};
pub use self::senders::close_replaced_senders;
pub use self::transit::Transit;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::migration::migrate::emptied::{Emptied, note_if_emptied};
use crate::migration::migrate::idle_connections::IdleConnections;
use crate::migration::migrate::migrating_keys::MigratingKeys;
use crate::migration::migrate::reshard_tools::ListedKeys;
use crate::migration::migrate::senders::Senders;
use crate::migration::migrate::transfer::{Outcome, sync_aof, transfer};
use crate::migration::replicas::replicas_reach;
use crate::route::{migrates_to_sibling, moves_key_of_sibling};
use crate::scripts::spawn_between_scripts;
use crate::writes;

/// The state of MIGRATE on a core.
#[derive(Default)]
pub struct Migrate {
    /// Keys that are being sent.
    pub(super) migrating_keys: MigratingKeys,
    /// How many have begun.
    pub(super) calls: u64,
    /// The MIGRATE that a resharding tool is expected to send next.
    expected_migrate: Option<ListedKeys>,
    /// The last migrating slot that was found empty.
    emptied: Option<Emptied>,
    pub(super) idle_connections: IdleConnections,
    /// The nodes that are sending keys to this one.
    pub(super) senders: Senders,
}

/// A running MIGRATE.
struct Job {
    args: MigrateArgs,
    /// The number of keys that the client named. They come first; the others were added by `reshard_tools`.
    named: usize,
    context: ExecContext,
    proto: Proto,
    /// Whether the target is asked to wait for its replicas and its AOF.
    awaits_target: bool,
    /// This node, if the target is told from whom it gets the keys of a migrating slot.
    sender: Option<NodeId>,
    /// Whether the keys leave a migrating slot, so that clients are sent to the target for them.
    is_source: bool,
}

/// Starts sending the keys of `args`, all of which exist, together with the `extra` keys. The client of `context` gets
/// its reply at the end.
pub fn begin_migrate(
    core: &mut Core,
    mut args: MigrateArgs,
    extra: Vec<Bytes>,
    context: ExecContext,
    proto: Proto,
) {
    core.migration.migrate.calls += 1;
    let named = args.keys.len();
    args.keys.extend(extra);
    core.migration.migrate.migrating_keys.add(args.slot, &args.keys);
    if !args.copy {
        core.shared.transit.begin(context.db, &args.keys);
    }
    let has_replicated_target =
        moves_to(&core.cluster, &args, |node| core.cluster.is_ringmaster_with_replicas(node));
    // The AOF of a sibling is ordered with this one, and needs no fsync of its own.
    let needs_target_aof = core.aof.is_recording()
        && moves_to(&core.cluster, &args, |node| node.may_be_ringmaster() && node.core.is_none());
    if needs_target_aof && !has_replicated_target {
        probe::mark(Mark::MigrateAwaitsTargetAof);
    }
    let awaits_target = has_replicated_target || needs_target_aof;
    // `redis-cli --cluster fix` also has nodes send the keys of a slot that is no longer theirs.
    let is_source = core.cluster.serves(args.slot) && core.cluster.migrating_to(args.slot).is_some();
    let sender = (has_replicated_target && is_source).then(|| core.cluster.my_id());
    if !args.copy && core.cluster.importing_from(args.slot).is_some() {
        // A client that follows an old ASK must not create them here again.
        core.cluster.note_interrupted_move(args.slot);
    }
    let is_in_cluster = moves_to(&core.cluster, &args, |_| true) || !core.cluster.serves(args.slot);
    let job = Job { args, named, context, proto, awaits_target, sender, is_source };
    spawn_between_scripts(core, move |core| async move {
        let mut outcome = transfer(&core, &job).await;
        delete_arrived(&mut core.borrow_mut(), &job, &outcome);
        if !job.args.copy && !outcome.arrived.is_empty() {
            outcome.error = outcome.error.or(await_deletion(&core, &job, is_in_cluster).await.err());
        }
        end_migrate(&mut core.borrow_mut(), &job, outcome);
    });
}

/// Whether the keys leave for a node of the cluster that `matches`.
fn moves_to(cluster: &Cluster, args: &MigrateArgs, matches: impl Fn(&Node) -> bool) -> bool {
    let named = cluster.nodes().filter(|node| {
        node.address.ip == args.host && [node.address.ports.tcp, node.address.ports.tls].contains(&args.port)
    });
    // The client may know the node by another address, or name one that has been replaced.
    let target = cluster.migrating_to(args.slot).and_then(|node| cluster.node(node));
    !args.copy && target.into_iter().chain(named).any(matches)
}

/// Holds the keys until the replicas have deleted them too, and if they stay in the cluster, the AOF. An old value that came
/// back would be served, and the next MIGRATE would overwrite the newer one with it.
async fn await_deletion(core: &RefCell<Core>, job: &Job, is_in_cluster: bool) -> Result<(), Error> {
    core.borrow_mut().migration.migrate.migrating_keys.add(job.args.slot, &job.args.keys);
    if job.is_source {
        note_if_emptied(&mut core.borrow_mut(), job.args.slot);
    }
    let synced = if is_in_cluster { sync_aof(core, job).await } else { Ok(()) };
    await_replicas(core, job).await;
    core.borrow_mut().migration.migrate.migrating_keys.remove(job.args.slot, &job.args.keys);
    synced
}

/// Waits until the replicas have all writes so far. Returns false after the timeout, or if this node is a master no more.
async fn await_replicas(core: &RefCell<Core>, job: &Job) -> bool {
    if !core.borrow().cluster.has_replicas() {
        return core.borrow().cluster.myself().is_master();
    }
    let (offset, deadline) =
        (core.borrow_mut().replication.ask_for_offset(), Instant::now() + job.args.timeout);
    replicas_reach(core, offset, |_| Instant::now() < deadline).await
}

/// Deletes the keys that have arrived.
fn delete_arrived(core: &mut Core, job: &Job, outcome: &Outcome) {
    let MigrateArgs { slot, keys, copy, .. } = &job.args;
    if !copy && !outcome.arrived.is_empty() {
        // If the target is a sibling, a power failure must not keep the deletion without the copy.
        core.aof.order_after_siblings();
    }
    if outcome.has_left_copies {
        core.cluster.note_interrupted_move(*slot);
    }
    core.migration.migrate.migrating_keys.remove(*slot, keys);
    let on_sibling = if *copy { 0 } else { core.shared.transit.end(keys, &outcome.arrived) };
    // If this node has become a replica, its master must delete the keys.
    if !copy && core.cluster.myself().is_master() {
        let stays_in_process = migrates_to_sibling(&core.cluster, *slot);
        if core.propagation.journal().is_on() && misleads_followers(core, job, &outcome.arrived, on_sibling) {
            core.propagation.journal_mut().break_history();
        }
        core.propagation.mute_journal(stays_in_process);
        writes::in_database(core, job.context.db, |core| {
            writes::delete_migrated(core, job.context.session, *slot, &outcome.arrived)
        });
        core.propagation.mute_journal(false);
    }
}

/// Whether the stream of the process, which leaves out moves between its cores, cannot describe this one: the `keys` leave the
/// target of their slot, go elsewhere than their slot, or have expired on the way. So many of them are `on_sibling`.
fn misleads_followers(core: &Core, job: &Job, keys: &[Bytes], on_sibling: usize) -> bool {
    let (slot, db, now_ms) = (job.args.slot, job.context.db, runtime::clock::unix_ms());
    let has_expired =
        |key: &Bytes| core.data.keys().get_in(db, slot, key).is_some_and(|entry| entry.is_expired(now_ms));
    match migrates_to_sibling(&core.cluster, slot) {
        true => on_sibling < keys.len() || keys.iter().any(has_expired),
        false => on_sibling > 0 || moves_key_of_sibling(&core.cluster, true, slot),
    }
}

/// Replies to the client and resumes held commands.
fn end_migrate(core: &mut Core, job: &Job, outcome: Outcome) {
    let slot = job.args.slot;
    if let Some(to) = core.cluster.collector_of(slot).filter(|_| core.data.keys().total_in_slot(slot) == 0) {
        report_keys(core, to, slot);
        core.apply_cluster_effects();
    }
    let mut reply = Reply::new(job.proto);
    match outcome.error {
        Some(error) => core.telemetry.reply_error(&mut reply, &error),
        None => reply.ok(),
    }
    core.send_blocked_reply(job.context, &reply, true);
    core.resume_paused();
    core.serve_blocked();
}
