//! The clients that sent CLIENT MAINT_NOTIFICATIONS ON, and what they were told last. See `cluster_node::maintenance::notify`.

pub mod handlers;
pub mod notify;

use std::collections::HashSet;

use cluster::SlotSet;

use crate::process::session::SessionId;

/// The state of maintenance notifications.
#[derive(Default)]
pub struct Maintenance {
    /// The clients that get them.
    #[deprecated = "cluster: use maintenance.unsubscribe(session)"]
    pub clients: HashSet<SessionId>,
    /// The slots of this node at the last look.
    pub slots: SlotSet,
    /// The time of the next look, in bus time (ms).
    pub next_look: u64,
    /// Whether SMIGRATING was sent, and SMIGRATED not yet.
    pub migrating: bool,
    /// Whether FAILING_OVER was sent, and FAILED_OVER not yet.
    pub failing_over: bool,
}

impl Maintenance {
    /// Sends no more notifications to `session`.
    pub fn unsubscribe(&mut self, session: SessionId) {
        self.clients.remove(&session);
    }
}
