//! Completes a reply of which the handler has written only the first part: in a task, or else at once.

use base::key_slot;
use bytes::Bytes;
use commands::table::CommandRef;
use commands::{Args, LongReply};
use resp::{Mark, Reply};
use runtime::clock::TscInstant;
use runtime::executor;

use crate::client::exec_context::ExecContext;
use crate::client::limits::limit_of_all_clients;
use crate::connections::log_clients::set_log_client;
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

/// Writes the rest of a reply. Returns false if that is left to a task, which takes the first part out of `reply`, and
/// counts the command at the end.
#[cold]
pub fn complete_reply(core: &mut Core, begun: &Begun<'_>, reply: &mut Reply, mut rest: LongReply) -> bool {
    let Begun { command, args, context, start, mark } = *begun;
    if !may_reply_later(core, context) {
        let entry = core.data.keys().get(key_slot(args[1]), args[1]).expect("the command has just read it");
        while !rest.write(entry, reply, usize::MAX) {}
        return true;
    }
    let mut first = Reply::new(reply.proto);
    first.append_part(reply, mark, reply.mark());
    first.split_long_output();
    reply.truncate(mark);
    let (id, mut open) =
        ((context.session, context.reply_seq), OpenReply::new(core.data.keys(), args[1], first, rest));
    open.spent_ns = start.elapsed_ns();
    core.data.begin_long_reply(id, open);
    let words: Vec<Bytes> = (0..args.len()).map(|i| args.to_bytes(i)).collect();
    let request_bytes = core.telemetry.request_bytes();
    core.spawn(move |core| async move {
        loop {
            executor::yield_now().await;
            let core = &mut *core.borrow_mut();
            if let Some(whole) = core.data.advance_long_reply(id) {
                let words: Vec<&[u8]> = words.iter().map(|word| &word[..]).collect();
                let interrupted = core.telemetry.begin_request(request_bytes);
                let mark = count_long_reply(core, command, &Args::new(&words), &whole);
                set_log_client(core, context.session, mark);
                core.telemetry.finish_request(whole.reply.len());
                core.send_blocked_reply(context, &whole.reply, true);
                core.data.free_flushed();
                return core.telemetry.resume_request(interrupted);
            }
        }
    });
    false
}

fn may_reply_later(core: &Core, context: ExecContext) -> bool {
    // An invalidation must not overtake the reply that it is about.
    let may_be_cached = context.tracks || core.tracking.prefixes() > 0;
    // Output limits do not count a reply before it is complete, so under a limit a client gets only one such reply on each core.
    let has_limit = core.env.config().limits.client_output_buffer_limit[0].hard_bytes > 0
        || limit_of_all_clients(&core.env).is_some();
    context.may_block
        && !(has_limit && core.data.readers_of_long_replies().any(|session| session == context.session))
        && context.counts
        && !core.coordinator.is_open()
        && !may_be_cached
        && core.data.has_room_for_long_reply()
}

/// Counts a command whose reply is complete. Returns the mark of the command log before that.
fn count_long_reply(core: &mut Core, command: CommandRef, args: &Args<'_>, whole: &OpenReply) -> u64 {
    let (start, mark) = (TscInstant::ago(whole.spent_ns), core.telemetry.log_mark());
    core.telemetry.bill_slot(key_slot(args[1]));
    let is_nested = core.propagation.batch().depth() > 1;
    core.telemetry.count_command(&core.env, CommandRun { command, args, start, failed: false, is_nested });
    core.telemetry.timer().stop();
    core.telemetry.record_hot_keys(command, args, start, whole.reply.len(), core.scripting.is_running());
    core.telemetry.log_large_reply(&core.env, command, args, whole.reply.len());
    mark
}
