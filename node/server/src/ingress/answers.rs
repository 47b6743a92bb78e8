//! Handles messages from siblings, and takes the replies to forwarded commands.

use base::prefetch;
use resp::Reply;
use runtime::ring::ClientRing;

use crate::client::connection::Client;
use crate::client::held_replies::ReplyGate;
use crate::client::postponed::Held;
use crate::core::Core;
use crate::ingress;
use crate::ingress::lent_replies::LEND_MIN;
use crate::mesh::frame;
use crate::mesh::frame::Answer;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;

impl Core {
    /// Handles all received messages. Returns whether there were any.
    pub fn handle_messages(&mut self) -> bool {
        let mut any = false;
        while let Some((core, message)) = self.siblings.mesh.next() {
            any = true;
            match message {
                Message::Requests(frames) => {
                    prefetch::bytes(&frames);
                    self.run_frames(&frames);
                    self.siblings.mesh.recycle(frames);
                }
                Message::LargeRequest(request) => self.run_large_request(&request.0, request.1),
                Message::Replies(frames) => {
                    prefetch::bytes(&frames);
                    self.take_replies(&frames);
                    self.siblings.mesh.recycle(frames);
                }
                Message::LentReply(session, reply_seq, lent) => {
                    self.siblings.lent_replies.borrow(session, reply_seq, lent)
                }
                Message::Config(version, config) => self.adopt_config(version, *config),
                Message::Cluster(message) => self.on_sibling_message(core, *message),
                Message::Handover(handover) => self.take_handover(core, handover),
                Message::HandoverTaken(name) => self.handover_taken(name),
                Message::MoveBarrier { origin, id, to } => self.pass_barrier(origin, id, to),
                Message::MoveBarrierReturned(id) => self.barrier_returned(id),
                Message::Load(share) => self.node.balance.on_load(core, share),
                Message::Identity(id) => {
                    self.siblings.node_ids[usize::from(core)] = id;
                    self.announce_siblings();
                }
                Message::Published(published) => self.on_published(*published),
                Message::Interests(wants) => self.on_interests(core, wants),
                Message::Monitored { line, here } => self.send_to_monitors(&line, here),
                Message::Broadcast(broadcast) => self.add_remote_broadcast(&broadcast),
                Message::EndBroadcast(session) => self.end_broadcast_to_sibling(session),
                Message::Redirected { session, target, keys } => {
                    self.on_redirected(session, target, keys.as_deref())
                }
                Message::RedirectBroken(session, target) => self.break_redirect(session, target),
                Message::AllInvalid { in_unit } => self.on_all_invalid(in_unit),
                Message::Ask(id, question) => self.answer_sibling(core, id, question),
                Message::Answer(id, answer) => self.siblings.questions.answered(id, core, *answer),
                Message::Report(session, reply_seq, report) => self.on_report(session, reply_seq, report),
                Message::Unblock { session, with_error } => self.unblock(session, with_error),
                Message::AskSender(session, serials) => self.send_log_client(core, session, serials),
                Message::SenderIs { serials, peer, name } => {
                    self.telemetry.commandlog.set_client_of(serials, &peer, &name)
                }
                Message::Wait(wait) => self.adopt_wait(*wait),
                Message::ConfirmWait(session) => self.end_unwanted_wait(session, core),
                Message::EndWait(session, number) => {
                    self.observers.blocked.remove_copy(session, number);
                    self.update_event_recording();
                }
                Message::RetryUnits => self.resume_paused(),
                Message::StartHotkeys(plan) => self.start_hotkeys(*plan),
                Message::SlotsGone(slots) => self.end_shard_channels(&slots, true),
            }
        }
        any
    }

    /// Sends the messages collected during this event loop iteration.
    pub fn send_messages(&mut self, ring: &mut ClientRing, gate: ReplyGate) {
        self.siblings.mesh.flush(ring, gate);
    }

    /// Tries again what was held back, if that is due.
    #[inline]
    pub fn run_held(&mut self) {
        if !self.connections.held.is_due() {
            return;
        }
        for held in self.connections.held.take() {
            match held {
                Held::Frames(frames) => self.run_held_frames(&frames),
                Held::Wait(session) => self.rerun_blocked(session),
                Held::Barrier { origin, id, to } => self.pass_barrier(origin, id, to),
            }
        }
    }

    /// Passes on the barrier of a slot move, but not ahead of commands that are held back here.
    fn pass_barrier(&mut self, origin: u16, id: u64, to: u16) {
        match self.connections.held.sessions() {
            0 => self.forward_barrier(origin, id, to),
            _ => self.connections.held.push(Held::Barrier { origin, id, to }),
        }
    }

    /// Sends the reply of a forwarded command to the core that has the client's connection.
    pub fn answer(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        if session.core != self.index && reply.len() >= LEND_MIN {
            let lent = Message::LentReply(session, reply_seq, self.siblings.lent_replies.lend(reply));
            self.siblings.mesh.send(session.core, SizedMessage::with_size(lent, 0));
            return self.siblings.mesh.reply(session, reply_seq, &Reply::default());
        }
        if session.core != self.index {
            return self.siblings.mesh.reply(session, reply_seq, reply);
        }
        // The client is connected to this core: the command ran here, or came back because its slot had moved here.
        self.store_replies(session, (reply_seq, &ingress::to_bytes(reply)), &mut &[][..]);
    }

    /// Takes replies and invalidations sent by a sibling.
    fn take_replies(&mut self, mut frames: &[u8]) {
        while !frames.is_empty() {
            let (index, generation, answer) = frame::read_reply(&mut frames);
            let session = SessionId { core: self.index, index, generation };
            match answer {
                Answer::Reply(reply_seq, resp) => self.store_replies(session, (reply_seq, resp), &mut frames),
                Answer::News(news, keys) => self.on_invalidation(session, news, &keys),
            }
        }
    }

    /// Stores a reply in the queue of a client of this core, with those to the same pipeline that follow in `frames`.
    fn store_replies(&mut self, session: SessionId, (reply_seq, resp): (u32, &[u8]), frames: &mut &[u8]) {
        let Some(mut client) = self.connections.clients.take(session.index, session.generation) else {
            return drop(self.siblings.lent_replies.take(session, reply_seq));
        };
        self.ensure_reply_buffer(&mut client);
        let mut next = Some((reply_seq, resp));
        while let Some((reply_seq, resp)) = next {
            if resp.is_empty()
                && let Some(long) = self.siblings.lent_replies.take(session, reply_seq)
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
        self.connections.clients.put(client);
        self.queue_flush(session.index);
    }

    /// Releases complete replies. If none is missing any more, the client may run its next command.
    fn release_replies(&mut self, client: &mut Client) {
        client.release_ready(&mut self.connections.spare_queues);
        client.ready_mut().split_long_output();
        if client.reply_queue.is_none() {
            client.commands += u64::from(std::mem::take(&mut client.awaits_sibling));
            client.unblocked_with_error = None;
            // A unit waits for the commands before it.
            client.paused = false;
        }
    }
}
