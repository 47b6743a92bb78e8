//! Runs a data command on the keys of this core: its handler, then its statistics and effects.

use base::Slot;
use commands::table::{CommandRef, Group, Run};
use commands::{Args, CommandResult, Ctx, Db, table};
use resp::Reply;
use runtime::clock::TscInstant;

use crate::blocking::Blocked;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::exec::long_reply::Begun;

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
            self.check_other_database(command, args, context)?;
        }
        let reads_every_key =
            context.user.is_none_or(|user| self.may_read_every_key(user, context.db, command, args));
        let (start, before, mark) = (self.telemetry.command_timer.begin(), reply.len(), reply.mark());
        let selected = self.data.keys.select(context.db);
        if self.data.snapshots.is_active() {
            self.preserve_old_values(command, args, slot);
        }
        self.begin_batch();
        if command.group == Group::Generic {
            self.prepare_other_database(command, args, context);
        }
        if let Some(slot) = slot.filter(|_| self.telemetry.slot_stats.is_on() && !command.keys.is_empty()) {
            self.telemetry.slot_stats.bill(slot);
        }
        self.data.effects.reset();
        let mut ctx = Ctx {
            db: Db::new(
                &mut self.data.keys,
                slot,
                self.env.now_ms(),
                &mut self.data.effects,
                &mut self.data.garbage,
                &self.data.settings,
            )
            .no_touch(context.no_touch),
            reply,
            settings: &self.data.settings,
            random: &mut self.random,
            origin: context.origin,
            may_block: context.may_block,
            reads_every_key,
            // Later commands of its client may be queued behind a forwarded command, unless it came as a large request.
            may_offload_decode: context.may_block && (context.reply_seq.is_none() || args.are_all_shared()),
            decoded: &mut self.data.decoded,
        };
        let outcome = handler(&mut ctx, args);
        let is_complete = match self.data.effects.long_reply.take() {
            Some(rest) => self.complete_reply(&Begun { command, args, context, start, mark }, reply, rest),
            None => outcome.is_err() || self.data.effects.block.is_none(),
        };
        // A command that blocks is counted when its wait ends.
        if is_complete {
            match context.counts {
                true => self.count(command, args, start, outcome.is_err(), true),
                false => drop(self.telemetry.stats.add_blocked_time(&command, start.elapsed_ns())),
            }
            self.note_hot_keys(command, args, start, reply.len() - before);
        }
        self.log_large_reply(command, args, reply.len() - before);
        amend(self);
        self.apply_effects(command, args, slot, context, reply.proto, start);
        if context.tracks && command.has(table::READONLY) {
            self.remember_read(command, args, context.session);
        }
        if self.data.effects.recording {
            self.propagate_effects(command, args);
        }
        self.end_batch();
        self.data.keys.select(selected);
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
        let effects = &mut self.data.effects;
        self.data.dirty += effects.dirty;
        self.telemetry.stats.hits += effects.hits;
        self.telemetry.stats.misses += effects.misses;
        self.telemetry.stats.expired_keys += effects.expired.len() as u64;
        if effects.listening && effects.dirty > 0 {
            self.migration.exports.command_wrote(context.db, &command, args);
        }
        self.notify_key_events(Some(context.session));
        let effects = &mut self.data.effects;
        if let Some(change) = effects.databases {
            return self.change_databases(change);
        }
        if let (Some(block), Some(slot)) = (effects.block.take(), slot) {
            let spent_ns = start.elapsed_ns();
            // A blocked client whose retried command still found nothing keeps its place in the queue.
            if let Some(blocked) = self.blocked.get_mut(context.session) {
                blocked.spent_ns += spent_ns;
            } else {
                let args = (0..args.len()).map(|i| args.to_bytes(i)).collect();
                let mut blocked = Blocked::new(command, args, slot, block, proto, context);
                (blocked.spent_ns, blocked.bytes) = (spent_ns, self.telemetry.slot_stats.request_bytes());
                self.blocked.add(context.session, blocked);
                self.update_event_recording();
                self.offload_restore(context.session);
            }
        }
    }
}
