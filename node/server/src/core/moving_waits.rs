//! Blocked commands of ingress clients follow their slot to another core, because such a client knows no redirection.

use cluster::NodeIndex;

use crate::core::Core;
use crate::ingress::reply_queue::ReplyEntry;
use crate::observers::blocked::Blocked;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;
use crate::siblings::message::Message;
use crate::siblings::sized_message::SizedMessage;

/// How often a wait is passed on in a row. The limit breaks a loop between cores that each take the other for the owner.
const HOPS_MAX: u8 = 8;

impl Core {
    /// Removes the wait of an ingress client. For a client of this core, the command counts as forwarded from now on.
    pub fn take_ingress_wait(&mut self, session: SessionId) -> Option<Blocked> {
        let context = &mut self.observers.blocked.get_mut(session)?.context;
        if context.reply_seq.is_none() && session.core == self.index {
            let client = self.connections.clients.get(session.index);
            let client = client
                .filter(|c| c.generation == session.generation && c.listener == ListenerKind::Ingress)?;
            client.awaits_sibling = true;
            context.reply_seq =
                Some(client.reserve_reply(ReplyEntry::Pending, &mut self.connections.spare_queues));
            context.user = Some(client.user.id());
            client.end_wait();
        }
        let wait = self.observers.blocked.remove(session);
        self.update_event_recording();
        wait
    }

    /// Sends a wait to `node`, if that is a sibling and the client is one of the ingress. Returns whether it did.
    pub fn pass_wait(&mut self, session: SessionId, node: NodeIndex, hops: u8) -> bool {
        let Some(core) = self.core_of_node(node).filter(|_| hops < HOPS_MAX) else { return false };
        let Some(wait) = self.take_ingress_wait(session) else { return false };
        let message = SizedMessage::new(|| Message::Wait { wait: Box::new(wait.copied()), hops: hops + 1 });
        self.siblings.mesh.send_in_order(core, message);
        true
    }

    /// Takes a wait from a sibling. Its keys may have been written, and its slot may have moved on, since it left.
    pub fn adopt_wait(&mut self, wait: Blocked, hops: u8) {
        let (session, slot) = (wait.context.session, wait.slot);
        self.observers.blocked.add_as_due(session, wait);
        self.update_event_recording();
        self.turn.idle_sleep.wake();
        self.end_wait_if_hopeless(session, slot, hops);
        self.offload_restore(session);
        self.serve_blocked();
    }
}
