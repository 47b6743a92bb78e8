//! Sends the replies of forwarded commands to the cores of their clients, and takes them there.

use base::probe::{self, Mark};
use resp::{Proto, Reply};

use crate::blocking::{WaitResult, finish_blocked};
use crate::client::Clients;
use crate::client::connection::Client;
use crate::core::Core;
use crate::ingress::Ingress;
use crate::mesh::frame::Answer;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::mesh::{Mesh, frame};
use crate::process::env::Env;
use crate::process::session::SessionId;

view! {
    /// Passes on the replies of forwarded commands.
    pub struct Answerer<'a> {
        env: &'a Env,
        mesh: &'a mut Mesh,
        clients: &'a mut Clients,
        ingress: &'a mut Ingress,
    }
    pub fn answerer(&mut self);
}

impl Answerer<'_> {
    /// Sends the reply of a forwarded command to the core that has the client's connection.
    #[inline]
    pub fn answer(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        if session.core == self.env.index() {
            // The command ran here, or came back because its slot had moved here.
            return self.answer_own(session, reply_seq, reply);
        }
        if !self.ingress.lent_replies.is_large(reply) {
            return self.mesh.reply(session, reply_seq, reply);
        }
        probe::mark(Mark::ReplyIsLent);
        let lent = Message::LentReply(session, reply_seq, self.ingress.lent_replies.lend(reply));
        self.mesh.send(session.core, SizedMessage::with_size(lent, 0));
        self.mesh.reply(session, reply_seq, &Reply::default());
    }

    fn answer_own(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        let is_running = self.clients.of(session).is_none() && self.clients.is_current(session);
        if let Some(resp) = reply.as_plain().filter(|_| !is_running) {
            return self.store_replies(session, (reply_seq, resp), &mut &[][..]);
        }
        let mut copy = Reply::new(reply.proto);
        copy.append(reply);
        self.ingress.outbox.note_reply(session, reply_seq);
        self.ingress.own_replies.push((session, reply_seq, copy));
        self.deliver_own_replies(session);
    }

    /// Gives a client what this core has answered while it was running a request.
    #[inline]
    pub(super) fn take_own_replies(&mut self, client: &mut Client) {
        let session = client.session();
        for (_, reply_seq, reply) in self.ingress.own_replies.extract_if(.., |(own, ..)| *own == session) {
            client.store_long_reply(reply_seq, reply);
        }
    }

    /// The same for a client in the table.
    fn deliver_own_replies(&mut self, session: SessionId) {
        if let Some(mut client) = self.clients.take(session) {
            self.clients.ensure_reply_buffer(&mut client);
            self.take_own_replies(&mut client);
            self.put_back(client);
        }
    }

    /// The same for all clients. None may be running a request.
    pub(super) fn deliver_all_own_replies(&mut self) {
        while let Some(&(session, ..)) = self.ingress.own_replies.first() {
            self.deliver_own_replies(session);
            self.ingress.own_replies.retain(|(own, ..)| *own != session);
        }
    }

    #[inline]
    fn put_back(&mut self, mut client: Box<Client>) {
        let index = client.index();
        self.clients.release_replies(&mut client);
        self.clients.put(client);
        self.clients.queue_flush(index);
    }

    /// Sends the reply of a cross-core wait, which this core has served, to the sibling that has the client.
    pub fn end_wait(&mut self, session: SessionId, reply: &Reply) {
        self.answer(frame::ending_wait(session), 0, reply);
    }

    /// Stores a reply in the queue of a client of this core, with those to the same pipeline that follow in `frames`.
    fn store_replies(&mut self, session: SessionId, (reply_seq, resp): (u32, &[u8]), frames: &mut &[u8]) {
        let Some(mut client) = self.clients.take(session) else {
            self.ingress.outbox.note_reply(session, reply_seq);
            return drop(self.ingress.lent_replies.take(session, reply_seq));
        };
        self.clients.ensure_reply_buffer(&mut client);
        let mut next = Some((reply_seq, resp));
        while let Some((reply_seq, resp)) = next {
            if resp.is_empty()
                && let Some(long) = self.ingress.lent_replies.take(session, reply_seq)
            {
                client.store_long_reply(reply_seq, long);
            } else {
                client.store_reply(reply_seq, resp);
            }
            self.ingress.outbox.note_reply(session, reply_seq);
            next = frame::next_reply(session, frames);
        }
        self.put_back(client);
    }
}

/// Takes replies and invalidations sent by a sibling.
pub fn take_replies(core: &mut Core, mut frames: &[u8]) {
    while !frames.is_empty() {
        let (index, generation, answer) = frame::read_reply(&mut frames);
        let session = SessionId { core: core.env.index(), index, generation };
        match answer {
            Answer::Reply(reply_seq, resp) => {
                core.answerer().store_replies(session, (reply_seq, resp), &mut frames)
            }
            Answer::EndOfWait(resp) => {
                let lent = core.answerer().ingress.lent_replies.take(frame::ending_wait(session), 0);
                let reply = lent.unwrap_or_else(|| Reply::from_encoded(resp.to_vec(), Proto::default()));
                finish_blocked(core, session, &reply, WaitResult::Ran);
            }
            Answer::Invalidation(kind, keys) => core.invalidator().on_invalidation(session, kind, &keys),
        }
    }
}
