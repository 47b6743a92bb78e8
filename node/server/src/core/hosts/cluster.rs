//! What the core does for `cluster_node` and `replication`.

use base::Slot;
use commands::CommandResult;
use resp::Reply;

use crate::cluster_node::handlers::{ChangeHost, finish_set_slot};
use crate::core::Core;
use crate::ingress::HasAnswerer;
use crate::process::session::SessionId;
use crate::replication::{ApplyHost, LinkHost, WaitHost};
use crate::{migration, replication, scripts};

impl ChangeHost for Core {
    fn hand_over_slot(&mut self, slot: Slot, to: u16) -> CommandResult {
        migration::hand_over(self, &[slot], to)
    }

    fn restart_replication(&mut self) {
        replication::reconnect(self);
    }
}

impl WaitHost for Core {
    fn finish_set_slot(&mut self, words: &[String], session: SessionId) -> CommandResult {
        finish_set_slot(self, words, session)
    }

    fn is_in_request(&self) -> bool {
        self.scripting.is_busy() || self.coordinator.in_transaction()
    }

    fn answer_wait_part(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        self.answerer().answer(session, reply_seq, reply);
    }
}

impl ApplyHost for Core {
    fn finish_killed_script(&mut self) {
        scripts::end_killed_script(self);
    }
}

impl LinkHost for Core {}
