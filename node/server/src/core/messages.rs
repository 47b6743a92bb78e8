//! Passes each message of a sibling to the subject that handles it.

use base::prefetch;
use base::probe::{self, Mark};

use crate::client::postponed::Postponed;
use crate::connections::log_clients::send_log_client;
use crate::connections::permissions::update_users;
use crate::connections::{moves, sockets};
use crate::core::Core;
use crate::core::message::Message;
use crate::pubsub::monitor::send_to_monitors;
use crate::{blocking, defrag, ingress, metrics, migration, pubsub, scripts, search, tracking};

impl Core {
    /// Handles all received messages, and runs the queued pieces. Returns whether there were any.
    pub fn handle_messages(&mut self) -> bool {
        // The messages that were sent before these pieces are in their queues by now.
        let pieces = self.mesh.gates().queued();
        let mut any = self.mesh.gates().has_pieces_up_to(pieces);
        while let Some((core, message)) = self.mesh.next() {
            any = true;
            update_users(self);
            ingress::run_pieces(self, self.mesh.pieces_seen());
            match message {
                Message::Requests(frames) => {
                    prefetch::bytes(&frames);
                    ingress::run_frames(self, &frames);
                    self.mesh.recycle(frames);
                }
                Message::LargeRequest(request) => ingress::run_large_request(self, &request.0, request.1),
                Message::Replies(frames) => {
                    prefetch::bytes(&frames);
                    ingress::take_replies(self, &frames);
                    self.mesh.recycle(frames);
                }
                Message::LentReply(session, reply_seq, lent) => {
                    self.ingress.borrow_reply(session, reply_seq, lent)
                }
                Message::CloseClients(sessions) => {
                    for session in sessions {
                        if self.clients.is_current(session) {
                            self.clients.close_unconfirmed(session.index);
                        }
                    }
                }
                Message::Client(client) => moves::adopt_client(self, *client),
                Message::Connection(socket, kind, tls) => sockets::admit(self, kind, tls, socket),
                Message::Config(version, config) => self.adopt_config(version, *config),
                Message::Cluster(message) => self.on_sibling_message(core, *message),
                Message::Handover(handover) => migration::take_handover(self, core, handover),
                Message::HandoverTaken(name) => migration::handover_taken(self, name),
                Message::MoveBarrier { origin, id, to } => self.pass_barrier(origin, id, to),
                Message::MoveBarrierReturned(id) => migration::barrier_returned(self, id),
                Message::Load(share) => self.migration.record_load(core, share),
                Message::Identity(id) => {
                    self.mesh.set_node_id(core, id);
                    self.announce_siblings();
                }
                Message::Published(published) => pubsub::on_published(self, *published),
                Message::Monitored { line, here } => send_to_monitors(self, &line, here),
                Message::Broadcast(broadcast) => tracking::add_remote_broadcast(self, &broadcast),
                Message::EndBroadcast(session) => tracking::end_remote_broadcast(self, session),
                Message::Redirected { session, target, keys } => {
                    tracking::on_redirected(self, session, target, keys.as_deref())
                }
                Message::RedirectBroken(session, target) => tracking::break_redirect(self, session, target),
                Message::Ask(id, question) => metrics::answer_sibling(self, core, id, question),
                Message::Answer(id, answer) => self.questions.answered(id, core, *answer),
                Message::Report(session, reply_seq, report) => {
                    ingress::on_report(self, session, reply_seq, report)
                }
                Message::Unblock { session, with_error } => blocking::unblock(self, session, with_error),
                Message::Killed(session) => self.postponed.kill(session),
                Message::AskSender(session, serials) => send_log_client(self, core, session, serials),
                Message::SenderIs { serials, peer, name } => {
                    self.telemetry.set_log_client_of(serials, &peer, &name)
                }
                Message::SlotsClaimed(slot) => self.migration.note_claim(slot),
                Message::Wait(wait) => blocking::adopt_wait(self, *wait),
                Message::Search(search) => blocking::continue_search(self, *search),
                Message::ConfirmWait(session) => blocking::end_unwanted_wait(self, session, core),
                Message::EndWait(session, number) => {
                    self.blocked.remove_copy(session, number);
                    self.update_event_recording();
                }
                Message::Missed { is_repeated } => self.answer_miss(core, is_repeated),
                Message::RetryTransactions => {
                    self.coordinator.note_answer(core);
                    self.resume_paused();
                }
                Message::BusyCoreIsPromoted => scripts::abort_for_sibling(self, core),
                Message::Turn => crate::coordinator::accept_turn(self),
                Message::Evict { waits } => self.eviction.note_charge(core, waits),
                Message::Evicted => crate::eviction::end_wait(self),
                Message::FreePages => defrag::free_pages_for(self, core),
                Message::PagesFreed => self.defrag.note_pages_freed(),
                Message::SearchRound(round) => search::take_round(self, *round),
                Message::Wake => {}
                Message::StartHotkeys(plan) => self.telemetry.start_hot_keys(*plan),
                Message::SlotsGone(slots) => pubsub::end_shard_channels(self, &slots, true),
            }
        }
        ingress::run_pieces(self, pieces);
        any
    }

    /// Tries again what was held back, if that is due.
    #[inline]
    pub fn run_postponed(&mut self) {
        if !self.postponed.is_due() {
            return;
        }
        // Earlier commands of their clients may be among these.
        ingress::run_pieces(self, self.mesh.gates().queued());
        for held in self.postponed.take() {
            match held {
                Postponed::Frames(frames) => {
                    ingress::run_postponed_frames(self, &frames);
                    self.postponed.free_frames(frames);
                }
                Postponed::Wait(session) => blocking::rerun_blocked(self, session),
                Postponed::Barrier { origin, id, to } => self.pass_barrier(origin, id, to),
            }
        }
        self.postponed.end_retry();
    }

    /// Passes on the barrier of a slot move, but not ahead of commands that are held back here.
    pub fn pass_barrier(&mut self, origin: u16, id: u64, to: u16) {
        match self.postponed.sessions() {
            0 => migration::forward_barrier(self, origin, id, to),
            _ => {
                probe::mark(Mark::BarrierIsPostponed);
                self.postponed.push(Postponed::Barrier { origin, id, to });
            }
        }
    }
}
