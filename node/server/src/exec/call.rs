//! Runs a command that was admitted: its handler, then its statistics and effects.

use base::Slot;
use commands::table::{CommandRef, Group, Run};
use commands::{Args, CommandResult, DatabaseChange, Origin, table};
use resp::Reply;
use runtime::clock::TscInstant;

use crate::blocking::Blocked;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::exec::long_reply::{Begun, complete_reply};
use crate::pubsub::monitor;
use crate::telemetry::CommandRun;
use crate::{blocking, ingress, route, tracking, writes};

impl Core {
    /// Counts a server command that began at `start`, without its reply.
    pub fn count_call(&mut self, command: CommandRef, args: &Args<'_>, start: TscInstant, failed: bool) {
        let is_nested = self.propagation.in_batch();
        self.telemetry.count_command(&self.env, CommandRun { command, args, start, failed, is_nested });
    }

    /// The same with a reply of this `len`.
    #[inline]
    pub fn count_server_command(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        start: TscInstant,
        failed: bool,
        len: usize,
    ) {
        let run = CommandRun { command, args, start, failed, is_nested: self.propagation.in_batch() };
        self.telemetry.count_server_command(&self.env, run, len, self.scripting.is_running());
    }

    /// Applies the effects of the last command: statistics, key events, flushes, and blocking its client.
    #[inline(always)]
    fn apply_effects(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
        proto: resp::Proto,
        start: TscInstant,
    ) {
        let effects = self.data.effects();
        self.telemetry.count_lookups(effects.hits, effects.misses);
        self.telemetry.count_expired_keys(effects.expired.len());
        self.telemetry.count_expired_fields(effects.expired_fields);
        let dirty = effects.dirty;
        self.data.add_dirty(dirty);
        // PFCOUNT only caches its result, also on a replica.
        if dirty > 0 && command.has(table::WRITE) || self.data.effects().databases.is_some() {
            self.note_own_write();
        }
        self.notify_key_events(Some(context.session));
        let effects = self.data.effects_mut();
        if let Some(change) = effects.databases {
            writes::change_databases(self, change);
            if change == DatabaseChange::FlushAll {
                self.saves.schedule_after_flush(self.env.config());
            }
            return;
        }
        if let (Some(block), Some(slot)) = (effects.block.take(), slot) {
            let spent_ns = start.elapsed_ns();
            let copies = || (0..args.len()).map(|i| args.to_bytes(i)).collect();
            blocking::block_client(self, context.session, spent_ns, || {
                Blocked::new(command, copies(), slot, block, proto, context)
            });
        }
    }

    /// Runs a command that passed all checks, then the blocked clients that it unblocked.
    #[inline(always)]
    pub fn call(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
    ) -> CommandResult {
        let context = self.exec_context(client);
        let before = self.telemetry.commands_processed();
        let noted = self.telemetry.log_mark();
        self.telemetry.log_large_request(&self.env, command, args);
        self.telemetry.set_log_client(noted, client.peer(), client.name());
        let start = client.reply().len();
        let outcome = self.call_once(client, command, args, slot, context);
        if slot.is_some_and(|slot| self.overtakes_shares(command, slot))
            && outcome.is_ok()
            && !client.has_reply_queue()
            && !client.is_muted()
        {
            client.note_settled(start..client.reply().len());
        }
        // Includes the commands of a transaction or script. A command that blocks is counted when its wait ends.
        client.count_commands(self.telemetry.commands_processed().saturating_sub(before));
        if !self.blocked.is_empty() && self.blocked.get(context.session).is_some()
            || self.data.has_long_reply_for(context.session)
        {
            client.block();
        }
        if self.data.is_recording() {
            client.set_write_offset(self.replication.offset());
        }
        // Serving others may serve this client too, which must be back in the table for that.
        if !client.is_blocked() {
            self.serve_blocked();
        }
        outcome
    }

    /// The context for commands sent by `client` itself.
    #[inline(always)]
    pub fn exec_context(&self, client: &Client) -> ExecContext {
        let user = (!client.may_run_everything()).then(|| client.user().id());
        let session = client.session();
        let tracks = client.tracks_reads() && self.tracking.remembers(client.index());
        ExecContext {
            session,
            reply_seq: None,
            db: client.db(),
            origin: client.origin(),
            may_block: true,
            no_touch: client.is_no_touch(),
            user,
            denies_patterns: false,
            tracks,
            counts: true,
        }
    }

    /// Runs one command of any kind and counts it.
    #[inline(always)]
    pub fn call_once(
        &mut self,
        client: &mut Client,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        let noted = self.telemetry.log_mark();
        self.clients.begin_command(client);
        let denies = |id| {
            self.access.user(id).is_none_or(|user| user.denies_patterns(context.db.into(), &command, args))
        };
        let context = ExecContext {
            denies_patterns: command.reads_unnamed_keys() && context.user.is_some_and(denies),
            ..context
        };
        let outcome = match command.run {
            Run::Data(_) if self.coordinator.is_open() => {
                // If it blocks, a sibling may serve it, which cannot look at the client. A master has no user.
                let user = (!self.data.is_replaying()).then(|| client.user().id());
                let context = ExecContext { user, ..context };
                ingress::run_data_across_cores(self, client.reply_mut(), command, args, context)
            }
            Run::Data(_) => self.run_data(client.reply_mut(), command, args, slot, context),
            Run::Server(kind) => {
                // Commands that this one runs in turn are timed on their own.
                self.telemetry.timer().stop();
                let (start, before) = (TscInstant::now(), client.reply().len());
                let was_suspended = self.scripting.is_suspended();
                let outcome = ingress::run_server_command(self, client, kind, command, args, context);
                if was_suspended || !self.scripting.is_suspended() {
                    let bytes_out = client.reply().len().saturating_sub(before);
                    self.count_server_command(command, args, start, outcome.is_err(), bytes_out);
                }
                outcome
            }
            Run::Container => Err(commands::error::wrong_arity(command.name)),
        };
        monitor::notify_monitors(self, client, command, args, self.env.index());
        self.telemetry.set_log_client(noted, client.peer(), client.name());
        outcome
    }

    /// Like [`Core::run_data`], but `amend` may change the effects before they are applied.
    #[inline(always)]
    pub fn run_data_then(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
        amend: impl FnOnce(&mut Core),
    ) -> CommandResult {
        let Run::Data(handler) = command.run else {
            return Err(commands::error::SYNTAX);
        };
        if command.group == Group::Generic && self.cluster.has_open_slots() {
            self.data.check_other_database(&self.cluster, command, args, context)?;
        }
        let (start, before, mark) = (self.telemetry.timer().begin(), reply.len(), reply.mark());
        let selected = self.data.select(context.db);
        if self.data.snapshots().is_active() {
            self.data.preserve_old_values(command, args, slot, self.env.now_ms());
        }
        self.begin_batch();
        let ignores_pause = self.delete_expired_for(command);
        if command.group == Group::Generic {
            writes::prepare_other_database(self, command, args, context);
        }
        if let Some(slot) = slot.filter(|_| self.telemetry.counts_slots() && !command.keys.is_empty()) {
            self.telemetry.bill_slot(slot);
        }
        let mut ctx =
            self.data.begin_command(args, slot, context, self.env.now_ms(), reply, &mut self.random);
        let outcome = handler(&mut ctx, args);
        let is_complete = match self.data.effects_mut().long_reply.take() {
            Some(rest) => complete_reply(self, &Begun { command, args, context, start, mark }, reply, rest),
            None => outcome.is_err() || self.data.effects().block.is_none(),
        };
        // A command that blocks is counted when its wait ends.
        if is_complete {
            match context.counts {
                true => {
                    // A data command opens a batch of its own.
                    let is_nested = self.propagation.batch().depth() > 1;
                    self.telemetry.count_command(
                        &self.env,
                        CommandRun { command, args, start, failed: outcome.is_err(), is_nested },
                    )
                }
                false => self.telemetry.count_part(&self.env, command, args, start.elapsed_ns()),
            }
            self.telemetry.record_hot_keys(
                command,
                args,
                start,
                reply.len() - before,
                self.scripting.is_running(),
            );
        }
        self.telemetry.log_large_reply(&self.env, command, args, reply.len() - before);
        amend(self);
        self.apply_effects(command, args, slot, context, reply.proto, start);
        if context.tracks && command.has(table::READONLY) {
            tracking::remember_read(self, command, args, context.session);
        }
        if self.data.is_recording() {
            // A key that arrives at the ingress comes from another server.
            let is_copy = command.has(table::ASKING) && context.origin != Origin::Ingress;
            let is_move = |slot: &Slot| route::moves_key_of_sibling(&self.cluster, is_copy, *slot);
            let moved = slot.filter(|slot| self.propagation.journal().is_on() && is_move(slot));
            // A key that comes from a sibling, or returns from it, carries writes of ingress clients.
            let is_shared = |slot| is_move(&slot) || route::migrates_to_sibling(&self.cluster, slot);
            let is_ordered = context.origin == Origin::Ingress
                || command.has(table::ASKING) && slot.is_some_and(is_shared);
            self.propagation.add_effects(&self.env, &mut self.data, command, args, moved.is_some());
            if let Some(slot) = moved.filter(|_| command.has(table::ASKING) && outcome.is_ok()) {
                self.propagate_arrival(slot, args[1]);
            }
            if is_ordered {
                self.aof.order_after_siblings();
            }
        }
        if ignores_pause {
            self.update_expired_keys_mode();
        }
        self.end_batch();
        self.data.select(selected);
        outcome
    }

    /// Runs the commands of clients that are blocked on written keys. Within an atomic request this waits for its end.
    #[inline(always)]
    pub fn serve_blocked(&mut self) {
        if self.blocked.has_due() {
            self.serve_waiters();
        }
    }

    /// Runs a data command on the keys of this core, counts it, and applies and propagates its effects. `slot` is that of all its keys, if they share one.
    #[inline]
    pub fn run_data(
        &mut self,
        reply: &mut Reply,
        command: CommandRef,
        args: &Args<'_>,
        slot: Option<Slot>,
        context: ExecContext,
    ) -> CommandResult {
        self.run_data_then(reply, command, args, slot, context, |_| ())
    }
}
