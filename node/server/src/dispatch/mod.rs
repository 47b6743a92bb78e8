//! Command dispatch: the checks every request passes, then its handler, statistics and effects.
//!
//! `run_request` runs one parsed request. The order of its checks is visible to clients:
//!
//! - command name and number of arguments
//! - authentication and ACL rules
//! - slot of the keys: forwarded to a sibling core, or redirected with MOVED or ASK. For a unit of the ingress, the owners
//!   of its keys check this and their own state last (`unit::locate`).
//! - server state: loading, out of memory, failed saves, replica, busy script
//! - restrictions of subscribers, monitors and replicas
//! - MULTI, which queues the command
//! - CLIENT PAUSE and slot migrations, which postpone it
//!
//! A command refused between MULTI and EXEC makes EXEC fail.

pub mod data;
pub mod import;
pub mod ingress;
pub mod long_reply;
pub mod request;
pub mod script;
pub mod unit;

use std::time::Duration;

use base::Slot;
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};
use resp::Reply;
use runtime::clock::TscInstant;
use store::DbIndex;

use crate::connections::access::Access;
use crate::connections::client::{Client, ReplyMode, Role};
use crate::connections::exec_context::ExecContext;
use crate::connections::subscriber_rules::subscriber_forbids;
use crate::core::Core;
use crate::dispatch::request::ResolvedRequest;
use crate::node::route;
use crate::node::route::{CROSS_SLOT, KeySlots, KeysPresent, Route, RouteFlags};
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::server_commands;
use crate::telemetry::commandlog::LogReason;
use crate::transaction::Queued;

const OUT_OF_MEMORY: Error = Error::new("OOM command not allowed when used memory > 'maxmemory'.");

const SAVING_FAILS: Error = Error::new(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that \
     may modify the data set are disabled, because this instance is configured to report errors during writes if \
     RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the \
     RDB error.",
);

impl Core {
    /// Runs one request of `client`, or queues, forwards, refuses or postpones it.
    pub fn run_request(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        self.run_and_reply(client, args, read);
        if !self.connections.deferred_pushes.is_empty() {
            self.write_deferred_pushes(client);
        }
    }

    /// Runs one request. A reply that is ready at once is written, unless CLIENT REPLY suppresses it.
    fn run_and_reply(&mut self, client: &mut Client, args: &Args<'_>, read: ResolvedRequest) {
        self.connections.deferred_pushes.begin(client);
        self.make_room();
        if !self.connections.deferred_pushes.is_empty() {
            // Keys were evicted before the command ran, so their invalidation messages precede its reply.
            self.write_deferred_pushes(client);
        }
        let mark = client.reply.mark();
        let before = client.reply.len();
        let had_places = client.reply_queue.is_some();
        let asking = client.asking;
        if let Err(error) = self.check_and_run(client, args, read, asking) {
            self.break_transaction(client);
            client.discard_reply(mark, had_places);
            let mark = client.reply.mark();
            self.fail(&mut client.reply, mark, &error);
        }
        if client.paused {
            // The request runs again later, under the same ASKING and CLIENT REPLY.
            return;
        }
        // ASKING covers the next command, or the whole next transaction.
        if asking && !client.in_multi() {
            client.asking = read
                .is_some_and(|(found, _)| matches!(found.command.run, Run::Server(ServerCommand::Asking)));
        }
        if client.tracks_reads {
            self.end_caching(client, read.map(|(found, _)| found));
        }
        if client.is_muted() {
            client.discard_reply(mark, had_places);
        }
        client.reply_mode = match client.reply_mode {
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Skip if !client.blocked => ReplyMode::On,
            answers => answers,
        };
        if self.telemetry.slot_stats.is_on() && !client.blocked {
            self.telemetry.slot_stats.finish_request(client.reply.len().saturating_sub(before));
        }
    }

    fn check_and_run(
        &mut self,
        client: &mut Client,
        args: &Args<'_>,
        read: ResolvedRequest,
        asking: bool,
    ) -> CommandResult {
        let Some((found, keys)) = read else {
            return self.reject_unknown(client, args);
        };
        let command = found.command;
        client.last_row = Some(found.id);
        if client.access != Access::Everything || command.flags & (table::PROTECTED | table::NO_MULTI) != 0 {
            self.check_permissions(client, found, args)?;
        }
        if client.import.is_some() && !matches!(command.run, Run::Server(ServerCommand::ClusterSyncslots)) {
            self.run_import(client, found, keys, args);
            return Ok(());
        }
        let any_core = client.listener == ListenerKind::Ingress && self.may_use_any_core(found, args, keys);
        let slot = match keys {
            _ if any_core => None,
            KeySlots::None => None,
            KeySlots::In(slot) => {
                // Fast path: a slot that is not served here nearly always belongs to a sibling core.
                if client.listener == ListenerKind::Ingress
                    && !self.node.cluster.serves(slot)
                    && !command.has(table::PUBSUB)
                    && let Some(core) = self.node.cluster.serving_sibling(slot)
                {
                    return self.forward(client, found, args, slot, core, false);
                }
                // READONLY does not let a replica run a script that may write: it goes to the master.
                let readonly = client.readonly && self.flags_of(found, args) & table::WRITE == 0;
                let route_flags = RouteFlags { asking, readonly, transport: client.transport() };
                match self.route(found, args, client.db, slot, route_flags) {
                    Route::Here if self.siblings.slot_moves.holds(slot) && client.reply_queue.is_some() => {
                        client.paused = true;
                        return Ok(());
                    }
                    Route::Here => {}
                    Route::Refuse(error) => return self.reject_command(found, error),
                    elsewhere => match self.sibling_of(client, &elsewhere) {
                        // Subscriptions stay on the core that accepted the connection.
                        Some(_) if command.has(table::PUBSUB) => {}
                        Some(core) => {
                            let asking = matches!(elsewhere, Route::Ask(_));
                            return self.forward(client, found, args, slot, core, asking);
                        }
                        None => {
                            let error =
                                route::refusal(elsewhere, &self.node.cluster, slot, route_flags.transport);
                            return self.reject_command(found, error);
                        }
                    },
                }
                self.telemetry.slot_stats.bill(slot);
                Some(slot)
            }
            KeySlots::Across => return self.reject_command(found, CROSS_SLOT),
        };
        let flags = self.flags_of(found, args);
        let own_flags = if any_core { flags & !table::WRITE } else { flags };
        if let Some(error) = self.state_forbids(found, own_flags) {
            return self.refuse_by_state(client, found, error);
        }
        if (client.subscriber || client.monitor || client.role == Role::Replica)
            && let Some(error) = subscriber_forbids(client, found)
        {
            return self.reject_command(found, error);
        }
        if client.in_multi() && !passes_multi(found) {
            return self.queue(client, found, flags, args, slot);
        }
        if self.connections.pause.holds(found, flags, client, self.now_ms) {
            client.paused = true;
            return Ok(());
        }
        if slot.is_some_and(|slot| self.migration_holds(slot, found, args)) {
            client.paused = true;
            return Ok(());
        }
        if client.listener == ListenerKind::Ingress && (any_core || matches!(command.run, Run::Server(_))) {
            return self.run_for_ingress(client, found, args, slot);
        }
        self.call(client, found, args, slot)
    }

    /// The flags of a command that runs now: those of its table row, or those that a script declares.
    #[inline]
    pub fn flags_of(&self, found: CommandRef, args: &Args<'_>) -> Flags {
        if found.command.has(table::NO_MANDATORY_KEYS) {
            return self.script_flags(found, args);
        }
        found.command.flags
    }

    /// Decides where a command on keys of `slot` runs.
    #[inline(always)]
    pub fn route(
        &self,
        found: CommandRef,
        args: &Args<'_>,
        db: DbIndex,
        slot: Slot,
        route_flags: RouteFlags,
    ) -> Route {
        route::route(&self.node.cluster, found.command, slot, route_flags, || {
            let mut presence = KeysPresent::default();
            // A command with a malformed number of keys names none here. Its handler refuses it.
            let _ = found.command.each_key(args, &mut |i| {
                let entry = self.data.keys.get_in(db, slot, args[i]);
                presence.add(args[i], entry.is_some_and(|entry| !entry.is_expired(self.now_ms)));
            });
            presence
        })
    }

    /// The sibling core to which a command of an ingress client is forwarded, if any.
    pub fn sibling_of(&self, client: &Client, route: &Route) -> Option<u16> {
        match route {
            Route::Node(node) | Route::Ask(node) if client.listener == ListenerKind::Ingress => {
                self.core_of_node(*node)
            }
            _ => None,
        }
    }

    /// The error for a command with these `flags` if the server's state does not allow it.
    #[inline(always)]
    pub fn state_forbids(&self, found: CommandRef, flags: Flags) -> Option<Error> {
        let is_ping = matches!(found.command.run, Run::Server(ServerCommand::Ping));
        self.flags_forbidden(flags, flags & table::WRITE != 0 || is_ping)
    }

    /// The same for any command. One that `needs_disk` is refused while files cannot be written.
    #[inline(always)]
    fn flags_forbidden(&self, flags: Flags, needs_disk: bool) -> Option<Error> {
        if let Some(error) = self.loading_forbids(flags) {
            return Some(error);
        }
        if self.data.out_of_memory && flags & table::DENYOOM != 0 {
            return Some(OUT_OF_MEMORY);
        }
        if needs_disk {
            if self.save_error_blocks_writes() {
                return Some(SAVING_FAILS);
            }
            if let Some(error) = self.aof_error() {
                return Some(error);
            }
        }
        self.role_forbids(flags).or_else(|| self.busy_forbids(flags))
    }

    /// Counts a command that is rejected before it runs, and returns the error.
    pub fn reject_command(&mut self, found: CommandRef, error: Error) -> CommandResult {
        self.telemetry.stats.command(&found).rejected += 1;
        Err(error)
    }

    /// Rejects a command because of the server's state. A rejected EXEC discards its transaction.
    fn refuse_by_state(&mut self, client: &mut Client, found: CommandRef, error: Error) -> CommandResult {
        if matches!(found.command.run, Run::Server(ServerCommand::Exec)) && client.in_multi() {
            let error = server_commands::abort_exec(self, client, found, &error);
            return self.reject_command(found, error);
        }
        self.reject_command(found, error)
    }

    /// Handles a request without a table row: an unknown command or a wrong number of arguments. Closes the connection
    /// on POST and `Host:`, which are signs of cross-protocol scripting.
    fn reject_unknown(&mut self, client: &mut Client, args: &Args<'_>) -> CommandResult {
        client.last_row = None;
        if let Some(found) = table::find(args[0]) {
            self.telemetry.stats.command(&found).rejected += 1;
        }
        if args[0].eq_ignore_ascii_case(b"post") || args[0].eq_ignore_ascii_case(b"host:") {
            runtime::log::warning!(
                "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands \
                 to Redis. This is likely due to an attacker attempting to use Cross Protocol Scripting to \
                 compromise your Redis instance. Connection from {} aborted.",
                client.peer
            );
            client.shut();
            return Ok(());
        }
        CommandRef::resolve(args).map(drop)
    }

    /// Makes the next EXEC fail, if the client is between MULTI and EXEC.
    fn break_transaction(&self, client: &mut Client) {
        if let Some(transaction) = &mut client.transaction {
            transaction.has_errors |= transaction.queueing;
        }
    }

    /// Queues a command between MULTI and EXEC.
    pub fn queue(
        &mut self,
        client: &mut Client,
        found: CommandRef,
        flags: Flags,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        if self.data.out_of_memory {
            return self.reject_command(found, OUT_OF_MEMORY);
        }
        let Some(transaction) = &mut client.transaction else { return Ok(()) };
        if slot.is_some_and(|slot| *transaction.slot.get_or_insert(slot) != slot) {
            transaction.cross_slot = true;
        }
        transaction.queue.push(Queued::new(found, flags, args));
        client.reply.simple("QUEUED");
        Ok(())
    }

    /// Runs a command that passed all checks, then the blocked clients that it unblocked.
    #[inline(always)]
    pub fn call(
        &mut self,
        client: &mut Client,
        found: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        let context = self.exec_context(client);
        let before = self.telemetry.stats.commands;
        let noted = self.telemetry.commandlog.mark();
        self.log_large_request(found, args);
        if self.telemetry.commandlog.mark() != noted {
            self.telemetry.commandlog.set_client(noted, &client.peer, &client.name);
        }
        let outcome = self.call_once(client, found, args, slot, context);
        // Includes the commands of a transaction or script. A command that blocks is counted when its wait ends.
        client.commands += self.telemetry.stats.commands.saturating_sub(before);
        client.blocked |=
            !self.observers.blocked.is_empty() && self.observers.blocked.get(context.session).is_some();
        client.blocked |= self.data.snapshots.replies.blocks(context.session);
        if self.data.effects.recording {
            client.write_offset = self.propagation.replication.offset();
        }
        // Serving others may serve this client too, which must be back in the table for that.
        if !client.blocked {
            self.serve_blocked();
        }
        outcome
    }

    /// Runs one command and counts it. EXEC calls this for each queued command.
    #[inline(always)]
    pub fn call_once(
        &mut self,
        client: &mut Client,
        found: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        let noted = self.telemetry.commandlog.mark();
        self.connections.deferred_pushes.begin(client);
        let outcome = match found.command.run {
            Run::Data(_) if self.siblings.unit.is_open => {
                self.run_data_in_unit(&mut client.reply, found, args, context)
            }
            Run::Data(_) => self.run_data(&mut client.reply, found, args, slot, context),
            Run::Server(command) => {
                // Commands that this one runs in turn are timed on their own.
                self.telemetry.command_timer.stop();
                let (start, before) = (TscInstant::now(), client.reply.len());
                let stood = self.scripting.is_suspended();
                let outcome = self.run_server_command(client, command, found, args, context);
                if stood || !self.scripting.is_suspended() {
                    let bytes_out = client.reply.len().saturating_sub(before);
                    self.count_server_command(found, args, start, outcome.is_err(), bytes_out);
                }
                outcome
            }
            Run::Container => Err(commands::error::wrong_arity(found.command.name)),
        };
        self.notify_monitors(client, found, args, self.index);
        if self.telemetry.commandlog.mark() != noted {
            self.telemetry.commandlog.set_client(noted, &client.peer, &client.name);
        }
        outcome
    }

    /// Counts a server command that has completed. One whose script was suspended is counted when the script ends.
    pub fn count_server_command(
        &mut self,
        found: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        bytes_out: usize,
    ) {
        let failed = failed | std::mem::take(&mut self.telemetry.error_counted);
        self.count(found, args, start, failed, false);
        self.note_hot_keys(found, args, start, bytes_out);
        self.log_large_reply(found, args, bytes_out);
    }

    /// Counts a run in the statistics, the latency monitor and the slow log.
    #[inline(always)]
    pub fn count(
        &mut self,
        found: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        is_data: bool,
    ) {
        let elapsed_ns = self.telemetry.command_timer.end(start);
        let us =
            self.telemetry.stats.count_call(&found, elapsed_ns, failed, self.config.insight.latency_tracking);
        // Count only top-level commands: the time of a transaction or script already covers its commands. A data
        // command opens a propagation batch of its own, hence a depth of 1.
        if self.telemetry.slot_stats.is_on() && self.propagation.batch.depth() <= u32::from(is_data) {
            self.telemetry.slot_stats.add_run_time(us);
        }
        let latency_ms = self.config.insight.latency_monitor_threshold;
        if latency_ms > 0 {
            let event = if found.command.has(table::FAST) { "fast-command" } else { "command" };
            self.telemetry.latency.observe(event, Duration::from_nanos(elapsed_ns), latency_ms, self.now_ms);
        }
        if self.telemetry.commandlog.is_over_threshold(LogReason::Slow, elapsed_ns) {
            self.log_command(LogReason::Slow, found, args, elapsed_ns / 1000);
        }
    }

    /// Counts an error and replies with it. What the failed command has written to `reply` since `mark` is dropped: a
    /// handler may find an error after it began its reply.
    pub fn fail(&mut self, reply: &mut Reply, mark: (usize, usize), error: &Error) {
        reply.truncate(mark);
        self.telemetry.stats.error(error.code());
        reply.error(error.as_str());
    }

    /// Counts an error and replies with it.
    pub fn reply_error(&mut self, client: &mut Client, error: &Error) {
        self.telemetry.stats.error(error.code());
        client.reply.error(error.as_str());
    }

    /// The session ID of a client of this core.
    pub fn session(&self, client: &Client) -> SessionId {
        SessionId { core: self.index, index: client.index, generation: client.generation }
    }
}

/// Whether a command runs at once even between MULTI and EXEC.
fn passes_multi(found: CommandRef) -> bool {
    matches!(
        found.command.run,
        Run::Server(
            ServerCommand::Exec
                | ServerCommand::Discard
                | ServerCommand::Multi
                | ServerCommand::Watch
                | ServerCommand::Quit
                | ServerCommand::Reset
        )
    )
}
