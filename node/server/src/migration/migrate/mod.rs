//! MIGRATE: sends keys to another server and deletes them here once they have arrived.
//!
//! Page: <https://redis.io/docs/latest/commands/migrate/>. Redis blocks until the other server has replied. Here a task
//! sends the keys (`transfer`) over a reusable connection (`idle_connections`). Only the calling client waits. This has
//! consequences:
//!
//! - A value must not change while it is sent. Commands that would write such a key are held until the transfer is over
//!   (`migrating_keys`). Then they run here or are redirected. Reads are still answered here, because no other node
//!   serves the key before it is deleted here.
//! - Large values are encoded in time slices and kept in chunks until they are sent.
//! - MIGRATE is refused in transactions and scripts, which cannot wait.
//!
//! `args` parses the arguments, and `reshard_tools` speeds up tools that move a slot with many small MIGRATEs.

mod args;
mod idle_connections;
mod migrating_keys;
mod reshard_tools;
mod transfer;

use bytes::Bytes;
use resp::{Proto, Reply};

pub use self::args::MigrateArgs;
pub use self::reshard_tools::{HasStepDetector, note_listed_keys};
pub use self::transfer::TransferHost;
use crate::blocking::Unblock;
use crate::client::exec_context::ExecContext;
use crate::client::pause::Resume;
use crate::cluster_node::HasCluster;
use crate::cluster_node::route::migrates_to_sibling;
use crate::command::Execute;
use crate::keyspace::{self, ChangeKeys};
use crate::migration::migrate::idle_connections::IdleConnections;
use crate::migration::migrate::migrating_keys::MigratingKeys;
use crate::migration::migrate::reshard_tools::ListedKeys;
use crate::migration::migrate::transfer::{Outcome, transfer};
use crate::propagation::HasPropagation;
use crate::scheduler::tasks::Spawn;
use crate::scripts::{HasScripts, spawn_between_scripts};
use crate::storage::HasAof;
use crate::telemetry::HasTelemetry;

/// The state of MIGRATE on a core.
#[derive(Default)]
pub struct Migrate {
    /// Keys that are being sent.
    pub(super) migrating_keys: MigratingKeys,
    /// The MIGRATE that a resharding tool is expected to send next.
    expected_migrate: Option<ListedKeys>,
    pub(super) idle_connections: IdleConnections,
}

/// What it takes to send keys in a task, to delete them afterwards, and to resume whoever has waited for that.
pub trait MigrateHost:
    TransferHost
    + HasAof
    + HasCluster
    + HasPropagation
    + HasTelemetry
    + HasScripts
    + Spawn
    + ChangeKeys
    + Unblock
    + Resume
    + Execute
{
}

/// A running MIGRATE.
struct Job {
    args: MigrateArgs,
    /// The number of keys that the client named. They come first; the others were added by `reshard_tools`.
    named: usize,
    context: ExecContext,
    proto: Proto,
}

/// Starts sending the keys of `args`, all of which exist, together with the `extra` keys. The client of `context` gets
/// its reply at the end.
pub fn begin_migrate(
    host: &mut impl MigrateHost,
    mut args: MigrateArgs,
    extra: Vec<Bytes>,
    context: ExecContext,
    proto: Proto,
) {
    let named = args.keys.len();
    args.keys.extend(extra);
    host.migration_mut().migrate.migrating_keys.add(args.slot, &args.keys);
    let job = Job { args, named, context, proto };
    spawn_between_scripts(host, move |host| async move {
        let outcome = transfer(&host, &job).await;
        end_migrate(&mut *host.borrow_mut(), &job, outcome);
    });
}

/// Deletes the keys that have arrived, replies to the client and resumes held commands.
fn end_migrate(host: &mut impl MigrateHost, job: &Job, outcome: Outcome) {
    let MigrateArgs { slot, keys, copy, .. } = &job.args;
    if !copy && !outcome.arrived.is_empty() {
        // If the target is a sibling, a power failure must not keep the deletion without the copy.
        host.aof_mut().order_after_siblings();
    }
    host.migration_mut().migrate.migrating_keys.remove(*slot, keys);
    // If this node has become a replica, its master must delete the keys.
    if !copy && host.cluster().myself().is_master() {
        let stays_in_process = migrates_to_sibling(host.cluster(), *slot);
        host.propagation_mut().mute_journal(stays_in_process);
        keyspace::in_database(host, job.context.db, |host| {
            keyspace::delete_migrated(host, job.context.session, *slot, &outcome.arrived)
        });
        host.propagation_mut().mute_journal(false);
        if stays_in_process && job.args.db != i64::from(job.context.db) {
            host.propagation_mut().journal_mut().break_history();
        }
    }
    let mut reply = Reply::new(job.proto);
    match outcome.error {
        Some(error) => host.telemetry_mut().reply_error(&mut reply, &error),
        None => reply.ok(),
    }
    host.send_blocked_reply(job.context, &reply, true);
    host.resume_paused();
    host.serve_blocked();
}
