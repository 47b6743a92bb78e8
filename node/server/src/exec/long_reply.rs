//! Completes a reply of which the handler has written only the first part: in a task, or else at once.

use base::key_slot;
use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, LongReply};
use resp::{Mark, Reply};
use runtime::clock::TscInstant;
use runtime::executor;

use crate::client::exec_context::ExecContext;
use crate::client::log_clients::HasLogClients;
use crate::core::Core;
use crate::keyspace::long_replies::OpenReply;
use crate::telemetry::CommandRun;

/// A command whose reply has begun.
pub struct Begun<'a> {
    pub command: CommandRef,
    pub args: &'a Args<'a>,
    pub context: ExecContext,
    pub start: TscInstant,
    /// Where its reply begins.
    pub mark: Mark,
}

impl Core {
    /// Writes the rest of a reply. Returns false if that is left to a task, which takes the first part out of `reply`, and
    /// counts the command at the end.
    #[cold]
    pub fn complete_reply(&mut self, begun: &Begun<'_>, reply: &mut Reply, mut rest: LongReply) -> bool {
        let Begun { command, args, context, start, mark } = *begun;
        if !self.may_reply_later(context) {
            let entry =
                self.data.keys().get(key_slot(args[1]), args[1]).expect("the command has just read it");
            while !rest.write(entry, reply, usize::MAX) {}
            return true;
        }
        let mut first = Reply::new(reply.proto);
        first.append_part(reply, mark, reply.mark());
        first.split_long_output();
        reply.truncate(mark);
        let (id, mut open) =
            ((context.session, context.reply_seq), OpenReply::new(self.data.keys(), args[1], first, rest));
        open.spent_ns = start.elapsed_ns();
        self.data.begin_long_reply(id, open);
        let words: Vec<Bytes> = (0..args.len()).map(|i| args.to_bytes(i)).collect();
        let request_bytes = self.telemetry.request_bytes();
        self.spawn(move |core| async move {
            loop {
                executor::yield_now().await;
                let core = &mut *core.borrow_mut();
                if let Some(whole) = core.data.advance_long_reply(id) {
                    let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
                    let interrupted = core.telemetry.begin_request(request_bytes);
                    core.send_long_reply(command, &Args::new(&words), context, &whole);
                    return core.telemetry.resume_request(interrupted);
                }
            }
        });
        false
    }

    fn may_reply_later(&self, context: ExecContext) -> bool {
        // An invalidation must not overtake the reply that it is about.
        let may_be_cached = context.tracks || self.tracking.prefixes() > 0;
        context.may_block
            && context.counts
            && !self.coordinator.is_open()
            && !may_be_cached
            && self.data.has_room_for_long_reply()
    }

    fn send_long_reply(
        &mut self,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
        whole: &OpenReply,
    ) {
        let (start, noted) = (TscInstant::ago(whole.spent_ns), self.telemetry.log_mark());
        self.telemetry.bill_slot(key_slot(args[1]));
        let is_nested = self.propagation.batch().depth() > 1;
        self.telemetry
            .count_command(&self.env, CommandRun { command, args, start, failed: false, is_nested });
        self.telemetry.timer().stop();
        self.telemetry.record_hot_keys(command, args, start, whole.reply.len(), self.scripting.is_running());
        self.telemetry.log_large_reply(&self.env, command, args, whole.reply.len());
        self.log_clients().set_log_client(context.session, noted);
        self.telemetry.finish_request(whole.reply.len());
        self.reply_to_blocked(context, &whole.reply, true);
        self.data.free_flushed();
    }
}
