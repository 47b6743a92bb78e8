//! Runs the requests of clients that had to wait.

use crate::client::connection::Closing;
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;

impl Core {
    /// Runs requests that had to wait and may run now.
    pub fn resume_clients(&mut self) {
        let mut at = 0;
        // Running them may add further clients.
        while let Some(index) = self.clients.flush_queue.get(at).copied() {
            at += 1;
            // If a later client unblocks this one again, it comes up a second time.
            if let Some(client) = self.clients.table.get(index) {
                client.queued = false;
            }
            self.resume_client(index);
            while self.close_half_closed(index) {
                self.resume_client(index);
            }
        }
    }

    pub fn resume_client(&mut self, index: u32) {
        let Some(client) = self.clients.table.get(index) else { return };
        let runs = client.may_run() && client.input.is_some() && client.reply_queue.is_none();
        if !runs && !client.recv_paused {
            return;
        }
        let generation = client.generation;
        let Some(mut client) = self.clients.table.take(index, generation) else { return };
        if runs {
            self.ensure_reply_buffer(&mut client);
            self.run_input(&mut client);
        }
        if client.recv_paused && client.closing != Closing::Now && !self.has_read_enough(&client) {
            client.recv_paused = false;
            if !client.receiving {
                self.clients.recv_rearm.push(index);
            }
        }
        self.count_client(&mut client);
        self.clients.table.put(client);
        self.serve_blocked();
    }

    /// Handles a client whose peer has closed its side: it closes after its replies once all its requests have run.
    /// Returns whether this has unblocked a command, so that the next requests may run.
    pub fn close_half_closed(&mut self, index: u32) -> bool {
        let session = self.session_at(index);
        let Some(client) = self.clients.table.get(index) else { return false };
        if client.closing != Closing::AfterRequests {
            return false;
        }
        let (blocked, elsewhere) = (client.blocked, client.reply_queue.is_some());
        if client.may_run() && !elsewhere {
            // What is left of its input is an incomplete request.
            client.closing = Closing::AfterReply;
            return false;
        }
        if elsewhere {
            for core in self.mesh.siblings() {
                let unblock = SizedMessage::new(|| Message::Unblock { session, with_error: false });
                self.mesh.send_in_order(core, unblock);
            }
        }
        // SETSLOT is not interrupted: its wait ends by itself.
        if (blocked || elsewhere) && !self.replication.waits.sets_slot(session) {
            self.unblock(session, false);
        }
        blocked && self.clients.table.get(index).is_some_and(|client| !client.blocked)
    }
}
