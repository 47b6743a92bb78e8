//! Runs a data command on the keys of this core: its handler, then its statistics and effects.

use base::Slot;
use commands::table::{CommandRef, Group, Run};
use commands::{Args, CommandResult, Ctx, table};
use resp::Reply;
use runtime::clock::TscInstant;

use crate::blocking::Blocked;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::exec::long_reply::Begun;
use crate::keyspace;
use crate::keyspace::HasKeyReader;
use crate::propagation::HasBatchWriter;
use crate::telemetry::CommandRun;
use commands::DatabaseChange;

impl Core {
    /// Runs a data command, counts it, and applies and propagates its effects. `slot` is that of all its keys, if they
    /// share one.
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
            self.key_reader().check_other_database(command, args, context)?;
        }
        let reads_every_key =
            context.user.is_none_or(|user| self.access.may_read_every_key(user, context.db, command, args));
        let (start, before, mark) = (self.telemetry.timer().begin(), reply.len(), reply.mark());
        let selected = self.data.select(context.db);
        if self.data.snapshots().is_active() {
            self.data.preserve_old_values(command, args, slot, self.env.now_ms());
        }
        self.begin_batch();
        if command.group == Group::Generic {
            keyspace::prepare_other_database(self, command, args, context);
        }
        if let Some(slot) = slot.filter(|_| self.telemetry.counts_slots() && !command.keys.is_empty()) {
            self.telemetry.bill_slot(slot);
        }
        let ctx = self.data.begin_command(args, slot, context, self.env.now_ms(), reply, &mut self.random);
        let mut ctx = Ctx { reads_every_key, ..ctx };
        let outcome = handler(&mut ctx, args);
        let is_complete = match self.data.effects_mut().long_reply.take() {
            Some(rest) => self.complete_reply(&Begun { command, args, context, start, mark }, reply, rest),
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
                false => drop(self.telemetry.add_run_time(command, start.elapsed_ns())),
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
            self.remember_read(command, args, context.session);
        }
        if self.data.is_recording() {
            self.batch_writer().add_effects(command, args);
        }
        self.end_batch();
        self.data.select(selected);
        outcome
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
        let (dirty, is_observed) = (effects.dirty, effects.listening);
        self.data.add_dirty(dirty);
        if is_observed && dirty > 0 {
            self.migration.command_wrote(context.db, &command, args);
        }
        self.notify_key_events(Some(context.session));
        let effects = self.data.effects_mut();
        if let Some(change) = effects.databases {
            keyspace::change_databases(self, change);
            // The RDB file must not restore the flushed keys.
            if change == DatabaseChange::FlushAll && !self.env.config().persistence.save.is_empty() {
                self.saves.schedule();
            }
            return;
        }
        if let (Some(block), Some(slot)) = (effects.block.take(), slot) {
            let spent_ns = start.elapsed_ns();
            // A blocked client whose retried command still found nothing keeps its place in the queue.
            if let Some(blocked) = self.blocked.get_mut(context.session) {
                blocked.spent_ns += spent_ns;
            } else {
                let args = (0..args.len()).map(|i| args.to_bytes(i)).collect();
                let mut blocked = Blocked::new(command, args, slot, block, proto, context);
                (blocked.spent_ns, blocked.bytes) = (spent_ns, self.telemetry.request_bytes());
                self.blocked.add(context.session, blocked);
                self.update_event_recording();
                self.offload_restore(context.session);
            }
        }
    }
}
