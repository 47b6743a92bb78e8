//! Completes a reply of which the handler has written only the first part: in a task, or else at once.

use base::key_slot;
use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, LongReply};
use resp::{Mark, Reply};
use runtime::clock::TscInstant;
use runtime::executor;

use crate::blocking::Unblock;
use crate::client::exec_context::ExecContext;
use crate::client::log_clients::HasLogClients;
use crate::coordinator::Coordinator;
use crate::keyspace::Data;
use crate::keyspace::long_replies::OpenReply;
use crate::process::env::Env;
use crate::propagation::Propagation;
use crate::scheduler::tasks::Spawn;
use crate::scripts::Scripting;
use crate::telemetry::{CommandRun, Telemetry};
use crate::tracking::Tracking;

view! {
    /// Decides whether a reply may be written in parts, and counts its command at the end.
    pub struct LongReplies<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        data: &'a Data,
        propagation: &'a Propagation,
        coordinator: &'a Coordinator,
        tracking: &'a Tracking,
        scripting: &'a Scripting,
    }
    pub trait HasLongReplies { fn long_replies(&mut self); }
}

/// What it takes to write a reply in parts.
pub trait WriteInParts: HasLongReplies + HasLogClients + Unblock + Spawn {}

impl<H: HasLongReplies + HasLogClients + Unblock + Spawn> WriteInParts for H {}

/// A command whose reply has begun.
pub struct Begun<'a> {
    pub command: CommandRef,
    pub args: &'a Args<'a>,
    pub context: ExecContext,
    pub start: TscInstant,
    /// Where its reply begins.
    pub mark: Mark,
}

/// Writes the rest of a reply. Returns false if that is left to a task, which takes the first part out of `reply`, and
/// counts the command at the end.
#[cold]
pub fn complete_reply(
    host: &mut impl WriteInParts,
    begun: &Begun<'_>,
    reply: &mut Reply,
    mut rest: LongReply,
) -> bool {
    let Begun { command, args, context, start, mark } = *begun;
    if !host.long_replies().may_reply_later(context) {
        let entry = host.data().keys().get(key_slot(args[1]), args[1]).expect("the command has just read it");
        while !rest.write(entry, reply, usize::MAX) {}
        return true;
    }
    let mut first = Reply::new(reply.proto);
    first.append_part(reply, mark, reply.mark());
    first.split_long_output();
    reply.truncate(mark);
    let (id, mut open) =
        ((context.session, context.reply_seq), OpenReply::new(host.data().keys(), args[1], first, rest));
    open.spent_ns = start.elapsed_ns();
    host.data_mut().begin_long_reply(id, open);
    let words: Vec<Bytes> = (0..args.len()).map(|i| args.to_bytes(i)).collect();
    let request_bytes = host.long_replies().telemetry.request_bytes();
    host.spawn(move |host| async move {
        loop {
            executor::yield_now().await;
            let host = &mut *host.borrow_mut();
            if let Some(whole) = host.data_mut().advance_long_reply(id) {
                let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
                let interrupted = host.long_replies().telemetry.begin_request(request_bytes);
                let mark = host.long_replies().count(command, &Args::new(&words), &whole);
                host.log_clients().set_log_client(context.session, mark);
                host.long_replies().telemetry.finish_request(whole.reply.len());
                host.send_blocked_reply(context, &whole.reply, true);
                host.data_mut().free_flushed();
                return host.long_replies().telemetry.resume_request(interrupted);
            }
        }
    });
    false
}

impl LongReplies<'_> {
    fn may_reply_later(&self, context: ExecContext) -> bool {
        // An invalidation must not overtake the reply that it is about.
        let may_be_cached = context.tracks || self.tracking.prefixes() > 0;
        context.may_block
            && context.counts
            && !self.coordinator.is_open()
            && !may_be_cached
            && self.data.has_room_for_long_reply()
    }

    /// Counts a command whose reply is complete. Returns the mark of the command log before that.
    fn count(&mut self, command: CommandRef, args: &Args<'_>, whole: &OpenReply) -> u64 {
        let (start, mark) = (TscInstant::ago(whole.spent_ns), self.telemetry.log_mark());
        self.telemetry.bill_slot(key_slot(args[1]));
        let is_nested = self.propagation.batch().depth() > 1;
        self.telemetry.count_command(self.env, CommandRun { command, args, start, failed: false, is_nested });
        self.telemetry.timer().stop();
        self.telemetry.record_hot_keys(command, args, start, whole.reply.len(), self.scripting.is_running());
        self.telemetry.log_large_reply(self.env, command, args, whole.reply.len());
        mark
    }
}
