//! The clients that sent CLIENT MAINT_NOTIFICATIONS ON, and what they were told last. `notify` sends the
//! notifications.

pub mod handlers;
pub mod notify;

use std::collections::HashSet;

use cluster::{Cluster, SlotSet};

use crate::process::session::SessionId;

/// The state of maintenance notifications.
#[derive(Default)]
pub struct Maintenance {
    /// The clients that get them.
    clients: HashSet<SessionId>,
    /// The slots of this node at the last check.
    slots: SlotSet,
    /// The time of the next check, in bus time (ms).
    next_check: u64,
    /// Whether SMIGRATING was sent, and SMIGRATED not yet.
    migrating: bool,
    /// Whether FAILING_OVER was sent, and FAILED_OVER not yet.
    failing_over: bool,
}

impl Maintenance {
    /// Sends notifications to `session` from now on.
    fn subscribe(&mut self, session: SessionId, cluster: &Cluster) {
        if self.clients.is_empty() {
            (self.slots, self.migrating) = (cluster.myself().slots.clone(), false);
        }
        self.clients.insert(session);
    }

    /// Sends no more notifications to `session`.
    pub fn unsubscribe(&mut self, session: SessionId) {
        self.clients.remove(&session);
    }
}
