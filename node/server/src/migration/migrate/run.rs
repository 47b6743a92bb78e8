//! MIGRATE: sends keys to another server and deletes them here once they have arrived.
//!
//! Page: <https://redis.io/docs/latest/commands/migrate/>. Redis blocks until the other server has replied. Here a task
//! sends the keys (`transfer`) over a reusable connection (`migration::migrate::idle_connections`). Only the calling client
//! waits. This has consequences:
//!
//! - A value must not change while it is sent. Commands that would write such a key are held until the transfer is over
//!   (`migration::migrate::migrating_keys`). Then they run here or are redirected. Reads are still answered here, because no
//!   other node serves the key before it is deleted here.
//! - Large values are encoded in time slices and kept in chunks until they are sent.
//! - MIGRATE is refused in transactions and scripts, which cannot wait.
//!
//! `reshard_tools` speeds up tools that move a slot with many small MIGRATEs.

use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, Class, Error, free_entry};
use resp::Reply;

use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::migration::migrate::args::MigrateArgs;
use crate::migration::migrate::transfer;
use crate::migration::migrate::transfer::Outcome;

/// A running MIGRATE.
pub struct Job {
    pub args: MigrateArgs,
    /// The number of keys that the client named. They come first; the others were added by `reshard_tools`.
    pub named: usize,
    pub context: ExecContext,
    proto: resp::Proto,
}

impl Core {
    /// Starts sending the keys of `args`, all of which exist, together with the keys `extra`. The client of `context`
    /// gets its reply at the end.
    pub fn begin_migrate(
        &mut self,
        mut args: MigrateArgs,
        extra: Vec<Bytes>,
        context: ExecContext,
        proto: resp::Proto,
    ) {
        let named = args.keys.len();
        args.keys.extend(extra);
        self.migration.migrate.migrating_keys.add(args.slot, &args.keys);
        let job = Job { args, named, context, proto };
        self.spawn_between_scripts(move |core| transfer::run(core, job));
    }

    /// Deletes the keys that have arrived, replies to the client and resumes held commands.
    pub fn end_migrate(&mut self, job: &Job, outcome: Outcome) {
        let MigrateArgs { slot, keys, copy, .. } = &job.args;
        self.migration.migrate.migrating_keys.remove(*slot, keys);
        // If this node has become a replica, its master must delete the keys.
        if !copy && self.cluster.myself().is_master() {
            self.in_database(job.context.db, |core| core.delete_migrated(job, &outcome.arrived));
        }
        let mut reply = Reply::new(job.proto);
        match outcome.error {
            Some(error) => {
                self.telemetry.stats.error(error.code());
                reply.error(error.as_str());
            }
            None => reply.ok(),
        }
        self.reply_to_blocked(job.context, &reply, true);
        self.retry_held();
        self.serve_blocked();
    }

    fn delete_migrated(&mut self, job: &Job, keys: &[Bytes]) {
        self.data.effects.reset();
        let mut args = vec![&b"DEL"[..]];
        for key in keys {
            let Some(entry) = self.data.keys.remove(job.args.slot, key) else { continue };
            self.data.snapshots.removed(&self.data.keys, job.args.slot, entry.view());
            free_entry(&mut self.data.garbage, entry);
            self.data.effects.wrote(key, Class::Generic, "del");
            args.push(key);
        }
        self.data.dirty += self.data.effects.dirty;
        self.notify_key_events(Some(job.context.session));
        if args.len() > 1 {
            self.propagate(&args);
        }
    }

    /// Retries all held commands and blocked clients. Those that must still wait are held again.
    pub fn retry_held(&mut self) {
        self.resume_paused();
    }

    /// Whether a command on keys of `slot` must wait for a migration.
    #[inline(always)]
    #[deprecated = "migration: use migration.holds_command(slot, command, args, || flags)"]
    pub fn migration_holds(&self, slot: base::Slot, command: CommandRef, args: &Args<'_>) -> bool {
        let migrating = &self.migration.migrate.migrating_keys;
        migrating.holds_any()
            && migrating.holds_slot(slot)
            && migrating.holds(slot, command, self.flags_of(command, args), args)
    }

    /// Closes connections to other servers that were idle for too long.
    #[deprecated = "migration: use migration.close_idle_connections(now_ms)"]
    pub fn close_idle_targets(&mut self) {
        self.migration.migrate.idle_connections.close_idle(self.env.now_ms());
    }
}

/// The error reply when the target cannot be reached or does not respond in time.
pub fn io_error(what: &str) -> Error {
    Error::text(format!("IOERR error or timeout {what}"))
}
