//! Sends the replies of forwarded commands to the cores of their clients, and takes them there.

use base::probe::{self, Mark};
use resp::{Proto, Reply};
use runtime::log::warning;

use crate::blocking::{WaitResult, finish_blocked};
use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::limits::limit_of_all_clients;
use crate::core::Core;
use crate::core::message::Message;
use crate::ingress::Ingress;
use crate::mesh::frame;
use crate::mesh::frame::{Answer, Header};
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;
use crate::tracking;

/// The requests that a client may send ahead bound the smaller replies well enough.
const COUNTED_MIN: usize = 1024;

impl Ingress {
    fn answer_own(&mut self, clients: &mut Clients, session: SessionId, reply_seq: u32, reply: &Reply) {
        // A write that has followed its slot back is in the logs of this core.
        if let Some(client) =
            clients.of_mut(session).filter(|one| one.awaits_commands() && one.last_writer().is_some())
        {
            client.note_writer(session.core);
        }
        let is_running = clients.of(session).is_none() && clients.is_current(session);
        if let Some(resp) = reply.as_plain().filter(|_| !is_running) {
            return self.store_replies(clients, session, (reply_seq, resp), None);
        }
        let mut copy = Reply::new(reply.proto);
        copy.append(reply);
        self.backlogs.note_progress(session, Some(reply_seq));
        self.own_replies.push((session, reply_seq, copy));
        self.deliver_own_replies(clients, session);
    }

    /// Gives a client what this core has answered while it was running a request.
    #[inline]
    pub(super) fn take_own_replies(&mut self, client: &mut Client) {
        let session = client.session();
        for (_, reply_seq, reply) in self.own_replies.extract_if(.., |(own, ..)| *own == session) {
            client.store_long_reply(reply_seq, reply);
        }
    }

    /// The same for a client in the table.
    fn deliver_own_replies(&mut self, clients: &mut Clients, session: SessionId) {
        if let Some(mut client) = clients.take(session) {
            clients.ensure_reply_buffer(&mut client);
            self.take_own_replies(&mut client);
            put_back(clients, client);
        }
    }

    /// The same for all clients. None may be running a request.
    pub(super) fn deliver_all_own_replies(&mut self, clients: &mut Clients) {
        while let Some(&(session, ..)) = self.own_replies.first() {
            self.deliver_own_replies(clients, session);
            self.own_replies.retain(|(own, ..)| *own != session);
        }
    }

    /// Stores a reply in the queue of a client of this core, with those to the same pipeline that follow in the `frames`
    /// of a sibling.
    fn store_replies(
        &mut self,
        clients: &mut Clients,
        session: SessionId,
        (reply_seq, resp): (u32, &[u8]),
        mut frames: Option<&mut &[u8]>,
    ) {
        let Some(mut client) = clients.take(session) else {
            self.backlogs.note_progress(session, Some(reply_seq));
            return drop(self.lent_replies.take(session, reply_seq));
        };
        clients.ensure_reply_buffer(&mut client);
        let mut next = Some((reply_seq, resp));
        while let Some((reply_seq, resp)) = next {
            if resp.is_empty()
                && let Some(long) = self.lent_replies.take(session, reply_seq)
            {
                client.store_long_reply(reply_seq, long);
            } else {
                client.store_reply(reply_seq, resp, frames.is_some());
            }
            self.backlogs.note_progress(session, Some(reply_seq));
            next = frames.as_mut().and_then(|frames| frame::next_reply(session, frames));
        }
        put_back(clients, client);
    }
}

/// Closes a client whose replies from this core exceed its limits in one iteration, and drops the rest. Its own core would
/// notice that only when a whole pipeline or transaction has run here. The reply of the last command begins at `mark`.
#[inline]
pub(super) fn limit_replies(core: &mut Core, header: &Header, reply: &mut Reply, mark: resp::Mark) {
    let (session, len) = (header.session, reply.len() - reply.len_at(mark));
    let Some(class) = header.class.filter(|_| reply.len() >= COUNTED_MIN) else { return };
    let limit = core.env.config().limits.client_output_buffer_limit[usize::from(class)];
    let of_all = limit_of_all_clients(&core.env).filter(|_| header.is_evictable);
    if limit.hard_bytes == 0 && of_all.is_none() {
        return;
    }
    let is_over = |bytes| limit.is_over_hard(bytes) || of_all.is_some_and(|most| bytes as u64 > most);
    let (bytes, is_closed) = core.ingress.answered.entry(session).or_default();
    if !is_over(*bytes) {
        *bytes += len;
        return;
    }
    if !std::mem::replace(is_closed, true) {
        warning!("A client of core {} is closed for overcoming of output buffer limits.", session.core);
        core.telemetry.count_output_buffer_disconnection();
        match session.core == core.env.index() {
            true if core.clients.is_current(session) => core.clients.close(session.index),
            true => {}
            false => core.mesh.send(session.core, || Message::CloseClients(vec![session])),
        }
    }
    reply.truncate(mark);
    reply.raw(b"-ERR the command has run, but its reply exceeds the output buffer limit\r\n");
}

/// Sends the reply of a forwarded command to the core that has the client's connection.
#[inline]
pub fn answer(core: &mut Core, session: SessionId, reply_seq: u32, reply: &Reply) {
    if session.core == core.env.index() {
        // The command ran here, or came back because its slot had moved here.
        return core.ingress.answer_own(&mut core.clients, session, reply_seq, reply);
    }
    if !core.ingress.lent_replies.is_large(reply) {
        return core.mesh.reply(session, reply_seq, reply);
    }
    probe::mark(Mark::ReplyIsLent);
    let lent = Message::LentReply(session, reply_seq, core.ingress.lent_replies.lend(reply));
    core.mesh.send(session.core, SizedMessage::with_size(lent, 0));
    core.mesh.reply(session, reply_seq, &Reply::default());
}

#[inline]
fn put_back(clients: &mut Clients, mut client: Box<Client>) {
    let index = client.index();
    clients.release_replies(&mut client);
    clients.put(client);
    clients.queue_flush(index);
}

/// Sends the reply of a cross-core wait, which this core has served, to the sibling that has the client.
pub fn end_wait(core: &mut Core, session: SessionId, reply: &Reply) {
    answer(core, frame::ending_wait(session), 0, reply);
}

/// Completes the replies that siblings have sent to the clients of this core.
#[inline]
pub fn note_sent_replies(Core { env, shared, clients, telemetry, ingress, .. }: &mut Core) {
    let delegations = &shared.delegations[usize::from(env.index())];
    while delegations.has_sent()
        && let Some((session, reply_seq, len)) = delegations.take_sent(clients)
    {
        telemetry.count_write(len as u64, false);
        ingress.backlogs.note_progress(session, Some(reply_seq));
        clients.take(session).into_iter().for_each(|client| put_back(clients, client));
    }
}

/// Takes replies and invalidations sent by a sibling.
pub fn take_replies(core: &mut Core, mut frames: &[u8]) {
    while !frames.is_empty() {
        let (index, generation, answer) = frame::read_reply(&mut frames);
        let session = SessionId { core: core.env.index(), index, generation };
        match answer {
            Answer::Reply(reply_seq, resp) => {
                core.ingress.store_replies(&mut core.clients, session, (reply_seq, resp), Some(&mut frames))
            }
            Answer::EndOfWait(resp) => {
                let lent = core.ingress.lent_replies.take(frame::ending_wait(session), 0);
                let reply = lent.unwrap_or_else(|| Reply::from_encoded(resp.to_vec(), Proto::default()));
                finish_blocked(core, session, &reply, WaitResult::Ran);
            }
            Answer::Invalidation(kind, keys) => tracking::on_invalidation(core, session, kind, &keys),
        }
    }
}
