//! Ends the waits of blocked clients, and sends their replies.

use commands::Error;
use resp::Reply;

use crate::blocking::{Blocked, WaitClaim};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;
use crate::{ingress, migration, replication};

/// The reply after CLIENT UNBLOCK with ERROR.
pub const UNBLOCKED: Error = Error::new("UNBLOCKED client unblocked via CLIENT UNBLOCK");

/// How a wait has ended, for the statistics.
#[derive(Clone, Copy, PartialEq)]
pub enum WaitResult {
    /// The command ran and was counted. The time of its earlier runs must be added.
    Ran,
    /// Its user may no longer run it.
    Refused,
    /// It did not run again, because of a timeout or CLIENT UNBLOCK. `failed`: the reply is an error.
    Cancelled { failed: bool },
}

/// CLIENT UNBLOCK: ends a client's wait for keys or for replicas, if it has one here. Without an error, the client gets
/// the reply of a timeout.
pub fn unblock(core: &mut Core, session: SessionId, with_error: bool) {
    let error = with_error.then_some(UNBLOCKED);
    // A command of an own client can pass through that queue without any obstacle.
    if session.core != core.env.index() || !core.postponed.is_due() {
        core.postponed.unblock(session, with_error);
    }
    if !replication::end_wait(core, session, error.as_ref()) && core.blocked.can_unblock(session) {
        cancel_blocked(core, session, error.as_ref());
    }
}

/// Ends the waits of all clients for keys with `error`, as each sibling does at this moment. The clients in a blocking
/// command are closed after their replies, so that they look for the new master.
pub fn end_all_waits(core: &mut Core, error: &Error) {
    let Core { mesh, clients, .. } = core;
    let waiting: Vec<_> =
        clients.iter().filter(|client| client.is_in_blocking_command()).map(Client::session).collect();
    for session in waiting {
        let Some(client) = clients.of_mut(session) else { continue };
        client.close_after_reply();
        // Its command may not have arrived yet.
        if client.awaits_sibling() {
            mesh.send_to_all_in_order(|| Message::Unblock { session, with_error: true });
        }
    }
    for session in core.blocked.waiting_for_keys() {
        cancel_blocked(core, session, Some(error));
    }
}

/// Ends the wait of a client that was killed, so that it takes nothing before it is removed.
pub fn abandon_wait(core: &mut Core, index: u32) {
    let session = core.clients.session_at(index);
    unblock(core, session, false);
    let Core { mesh, clients, .. } = core;
    if clients.get(index).is_some_and(|client| client.awaits_sibling()) {
        mesh.send_to_all_in_order(|| Message::Unblock { session, with_error: false });
    }
}

/// Ends a wait without running the command again: on timeout, or with `error`.
pub(super) fn cancel_blocked(core: &mut Core, session: SessionId, error: Option<&Error>) {
    if let Some(error) = error {
        migration::fail_import_of(core, session, error);
    }
    let Core { telemetry, blocked, .. } = core;
    match blocked.get(session).and_then(Blocked::claim) {
        // It times out as soon as it has seen all its keys.
        Some(claim) if claim.is_searching() && error.is_none() => {
            return blocked.set_deadline(session, Some(0));
        }
        // Its reply is on the way.
        Some(claim) if !claim.take() => return blocked.set_deadline(session, None),
        _ => {}
    }
    let Some(wait) = blocked.get(session) else { return };
    let mut reply = Reply::new(wait.proto);
    match error {
        Some(error) => telemetry.reply_error(&mut reply, error),
        None => reply.null_array(),
    }
    let interrupted = telemetry.begin_request(wait.bytes);
    telemetry.bill_slot(wait.slot);
    finish_blocked(core, session, &reply, WaitResult::Cancelled { failed: error.is_some() });
    core.telemetry.resume_request(interrupted);
}

/// Removes a blocked command, counts it, and sends its reply.
pub fn finish_blocked(core: &mut Core, session: SessionId, reply: &Reply, end: WaitResult) {
    // Only the core that has taken its claim finishes a copy.
    let is_copy = core.blocked.get(session).is_some_and(Blocked::is_copy);
    let wait = if is_copy { core.blocked.remove(session) } else { remove_blocked(core, session) };
    let Some(Blocked { command, context, spent_ns, .. }) = wait else { return };
    let Core { env, telemetry, .. } = core;
    let us = match end {
        WaitResult::Ran => telemetry.add_run_time(command, spent_ns),
        WaitResult::Refused => 0,
        WaitResult::Cancelled { failed } => telemetry.count_call(env, command, spent_ns, failed),
    };
    telemetry.bill_run_time(us);
    telemetry.finish_request(reply.len());
    core.update_event_recording();
    core.send_blocked_reply(context, reply, end != WaitResult::Refused);
}

/// Removes the blocked command of a client, and has its copies removed. A copy stays until its own wait ends.
pub fn remove_blocked(core: &mut Core, session: SessionId) -> Option<Blocked> {
    let wait = core.blocked.get(session).filter(|wait| !wait.is_copy())?;
    wait.claim().map(WaitClaim::take);
    for to in wait.cores() {
        core.mesh.send_in_order(*to, || Message::EndWait(session, wait.serial));
        // Without a claim, a copy would take a transaction to find out that it is not needed.
        if wait.claim().is_none() {
            core.mesh.wake(*to);
        }
    }
    core.blocked.remove(session)
}

/// Gives a client of this core the reply of its blocked command, and lets it continue.
fn resume_client(
    Core { clients, replication, .. }: &mut Core,
    session: SessionId,
    reply: &Reply,
    counts: bool,
) {
    // The client is in the table, because only the one whose command is running is taken out, and that one is not
    // blocked.
    let Some(client) = clients.of_mut(session) else { return };
    client.count_commands(u64::from(counts));
    client.set_write_offset(replication.offset());
    // A node that sends slots gets no replies.
    if client.end_wait() && !client.is_importing() {
        client.reply_mut().append(reply);
    }
    clients.resume_receiving_at(session.index);
    clients.queue_flush(session.index);
}

impl Core {
    /// Sends the reply of a blocked command to its client, on this core or another, and lets the client continue.
    /// `counts`: the command has run. For the copy of a wait, the client's core ends the wait when it gets the reply.
    pub fn send_blocked_reply(&mut self, context: ExecContext, reply: &Reply, counts: bool) {
        match context.reply_seq {
            Some(reply_seq) => ingress::answer(self, context.session, reply_seq, reply),
            None if context.session.core != self.env.index() => {
                ingress::end_wait(self, context.session, reply)
            }
            None => resume_client(self, context.session, reply, counts),
        }
    }
}
