//! Runs the requests of clients that had to wait.

use crate::client::memory_limit;
use crate::core::Core;
use crate::mesh::message::Message;

impl Core {
    /// Runs requests that had to wait and may run now.
    pub fn resume_clients(&mut self) {
        // Running them may add further clients. If a later client unblocks an earlier one, that one comes up again.
        for at in 0.. {
            let Some(index) = self.clients.visit_queued(at) else { break };
            self.resume_client(index);
            while self.close_half_closed(index) {
                self.resume_client(index);
            }
        }
    }

    fn resume_client(&mut self, index: u32) {
        let Some(client) = self.clients.get(index) else { return };
        let runs = client.may_run() && client.has_input() && !client.has_reply_queue();
        if !runs && !client.is_receiving_paused() {
            return;
        }
        let Some(mut client) = self.clients.take_at(index) else { return };
        if runs {
            self.clients.ensure_reply_buffer(&mut client);
            self.run_input(&mut client);
        }
        if client.is_receiving_paused() && !client.is_closed() && !self.has_read_enough(&client) {
            self.clients.resume_receiving(&mut client);
        }
        memory_limit::count_client(self, &mut client);
        self.clients.put(client);
        self.serve_blocked();
    }

    /// Handles a client whose peer has closed its side: it closes after its replies once all its requests have run.
    /// Returns whether this has unblocked a command, so that the next requests may run.
    fn close_half_closed(&mut self, index: u32) -> bool {
        let Some(client) = self.clients.get_mut(index).filter(|client| client.is_half_closed()) else {
            return false;
        };
        let (session, is_blocked, is_elsewhere) =
            (client.session(), client.is_blocked(), client.has_reply_queue());
        if client.may_run() && !is_elsewhere {
            // What is left of its input is an incomplete request.
            client.close_after_reply();
            return false;
        }
        if is_elsewhere {
            self.mesh.send_to_all_in_order(|| Message::Unblock { session, with_error: false });
        }
        // SETSLOT is not interrupted: its wait ends by itself.
        if (is_blocked || is_elsewhere) && !self.replication.waits().sets_slot(session) {
            self.unblock(session, false);
        }
        is_blocked && self.clients.get(index).is_some_and(|client| !client.is_blocked())
    }
}
