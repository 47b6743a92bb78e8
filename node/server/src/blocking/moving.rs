//! Blocked commands of ingress clients follow their slot to another core, because such a client knows no redirection.

use base::Slot;
use cluster::NodeIndex;
use commands::Args;

use crate::blocking::Blocked;
use crate::client::connection::Closing;
use crate::client::reply_queue::ReplyEntry;
use crate::cluster_node::route::{Route, RouteFlags};
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// How often a wait is passed on in a row. The limit breaks a loop between cores that each take the other for the owner.
const HOPS_MAX: u8 = 8;

impl Core {
    /// Removes the wait of an ingress client. For a client of this core, the command counts as forwarded from now on.
    pub fn take_ingress_wait(&mut self, session: SessionId) -> Option<Blocked> {
        let context = &mut self.blocked.get_mut(session)?.context;
        if context.reply_seq.is_none() && session.core == self.env.index() {
            let client = self.clients.table.get(session.index);
            let client = client
                .filter(|c| c.generation == session.generation && c.listener == ListenerKind::Ingress)?;
            client.awaits_sibling = true;
            context.reply_seq =
                Some(client.reserve_reply(ReplyEntry::Pending, &mut self.clients.spare_queues));
            context.user = Some(client.user.id());
            client.end_wait();
        }
        let wait = self.blocked.remove(session);
        self.update_event_recording();
        wait
    }

    /// Sends a wait to `node`, if that is a sibling and the client is one of the ingress. Returns whether it did.
    pub fn pass_wait(&mut self, session: SessionId, node: NodeIndex) -> bool {
        let may_hop = self.blocked.get(session).is_some_and(|wait| wait.hops < HOPS_MAX);
        let Some(core) = self.core_of_node(node).filter(|_| may_hop) else { return false };
        let Some(wait) = self.take_ingress_wait(session) else { return false };
        let message = SizedMessage::new(|| Message::Wait(Box::new(wait.copied())));
        self.mesh.send_in_order(core, message);
        true
    }

    /// Takes a wait from a sibling. Its keys may have been written, and its slot may have moved on, since it left.
    pub fn adopt_wait(&mut self, mut wait: Blocked) {
        let (session, slot) = (wait.context.session, wait.slot);
        let cluster = &self.cluster;
        let has_arrived = cluster.migrating_to(slot).is_none()
            && (cluster.serves(slot) || cluster.importing_from(slot).is_some());
        wait.hops = if has_arrived { 0 } else { wait.hops + 1 };
        self.blocked.add_as_due(session, wait);
        self.update_event_recording();
        self.scheduler.idle_sleep.wake();
        self.end_wait_if_hopeless(session, slot);
        self.confirm_wait(session);
        self.offload_restore(session);
        self.serve_blocked();
    }

    /// Sends a wait after its keys if MIGRATE has taken them to a sibling. Returns whether it did.
    pub fn follow_migrated_keys(&mut self, session: SessionId, slot: Slot, args: &Args<'_>) -> bool {
        let Some(wait) = self.blocked.get(session) else { return false };
        match self.route(wait.command, args, wait.context.db, slot, RouteFlags::default()) {
            Route::Ask(node) => self.pass_wait(session, node),
            _ => false,
        }
    }

    /// Asks the client's core about a wait that has come late or by a detour. The message that ends it may have come first.
    pub fn confirm_wait(&mut self, session: SessionId) {
        match self.blocked.get(session) {
            None => {}
            Some(_) if session.core == self.env.index() => self.end_unwanted_wait(session, self.env.index()),
            Some(_) => self.mesh.send(session.core, SizedMessage::new(|| Message::ConfirmWait(session))),
        }
    }

    /// Ends the wait at `core` of a client of this core, if the client has closed or was unblocked.
    pub fn end_unwanted_wait(&mut self, session: SessionId, core: u16) {
        let open = self.client_of(session).filter(|client| client.closing == Closing::No);
        let Some(with_error) = open.map_or(Some(false), |client| client.unblocked_with_error) else { return };
        match core == self.env.index() {
            true => self.unblock(session, with_error),
            false => {
                self.mesh.send_in_order(core, SizedMessage::new(|| Message::Unblock { session, with_error }))
            }
        }
    }
}
