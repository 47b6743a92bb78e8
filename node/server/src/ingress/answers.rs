//! Handles messages from siblings, and takes the replies to forwarded commands.

use resp::Reply;

use crate::client::connection::Client;
use crate::core::Core;
use crate::ingress;
use crate::ingress::lent_replies::LEND_MIN;
use crate::mesh::frame;
use crate::mesh::frame::Answer;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;

impl Core {
    /// Sends the reply of a forwarded command to the core that has the client's connection.
    pub fn answer(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        if session.core != self.env.index() && reply.len() >= LEND_MIN {
            let lent = Message::LentReply(session, reply_seq, self.ingress.lent_replies.lend(reply));
            self.mesh.send(session.core, SizedMessage::with_size(lent, 0));
            return self.mesh.reply(session, reply_seq, &Reply::default());
        }
        if session.core != self.env.index() {
            return self.mesh.reply(session, reply_seq, reply);
        }
        // The client is connected to this core: the command ran here, or came back because its slot had moved here.
        self.store_replies(session, (reply_seq, &ingress::to_bytes(reply)), &mut &[][..]);
    }

    /// Takes replies and invalidations sent by a sibling.
    pub fn take_replies(&mut self, mut frames: &[u8]) {
        while !frames.is_empty() {
            let (index, generation, answer) = frame::read_reply(&mut frames);
            let session = SessionId { core: self.env.index(), index, generation };
            match answer {
                Answer::Reply(reply_seq, resp) => self.store_replies(session, (reply_seq, resp), &mut frames),
                Answer::News(news, keys) => self.on_invalidation(session, news, &keys),
            }
        }
    }

    /// Stores a reply in the queue of a client of this core, with those to the same pipeline that follow in `frames`.
    fn store_replies(&mut self, session: SessionId, (reply_seq, resp): (u32, &[u8]), frames: &mut &[u8]) {
        let Some(mut client) = self.clients.table.take(session.index, session.generation) else {
            return drop(self.ingress.lent_replies.take(session, reply_seq));
        };
        self.ensure_reply_buffer(&mut client);
        let mut next = Some((reply_seq, resp));
        while let Some((reply_seq, resp)) = next {
            if resp.is_empty()
                && let Some(long) = self.ingress.lent_replies.take(session, reply_seq)
            {
                if let Some(pending) = &mut client.reply_queue {
                    pending.fill_long(reply_seq, long, client.reply.proto);
                }
            } else if let Some(pending) = &mut client.reply_queue
                && !pending.release_next(reply_seq, resp, &client.reply)
            {
                pending.fill(reply_seq, resp, client.reply.proto);
            }
            next = frame::next_reply(session, frames);
        }
        self.release_replies(&mut client);
        self.clients.table.put(client);
        self.queue_flush(session.index);
    }

    /// Releases complete replies. If none is missing any more, the client may run its next command.
    fn release_replies(&mut self, client: &mut Client) {
        client.release_ready(&mut self.clients.spare_queues);
        client.ready_mut().split_long_output();
        if client.reply_queue.is_none() {
            client.commands += u64::from(std::mem::take(&mut client.awaits_sibling));
            client.unblocked_with_error = None;
            // A unit waits for the commands before it.
            client.paused = false;
        }
    }
}
