//! What the core does for `cluster_node` and `replication`.

use base::Slot;
use commands::CommandResult;
use resp::Reply;

use crate::cluster_node::handlers::finish_set_slot;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::{ingress, migration, replication, scripts};

impl Core {
    /// Gives `slot` with its keys to the sibling `to`.
    pub fn hand_over_slot(&mut self, slot: Slot, to: u16) -> CommandResult {
        migration::hand_over(self, &[slot], to)
    }

    /// Connects to the master again, after replication was stopped.
    pub fn restart_replication(&mut self) {
        replication::reconnect(self);
    }

    /// Runs CLUSTER SETSLOT with these arguments for `session`, after the replicas have applied it.
    pub fn finish_set_slot(&mut self, words: &[String], session: SessionId) -> CommandResult {
        finish_set_slot(self, words, session)
    }

    /// Whether a script or a cross-core transaction is between two of its commands.
    pub fn is_in_request(&self) -> bool {
        self.scripting.is_busy() || self.coordinator.in_transaction()
    }

    /// Sends this core's part of a reply to the core that has the client's connection.
    pub fn answer_wait_part(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        ingress::answer(self, session, reply_seq, reply);
    }

    /// Runs a suspended script that was killed until it has ended.
    pub fn finish_killed_script(&mut self) {
        scripts::end_killed_script(self);
    }
}
