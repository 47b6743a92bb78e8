//! Keeps a source that has been replaced from overwriting keys with a batch of MIGRATE that arrives late.
//!
//! A batch begins with CLUSTER SYNCSLOTS SENDS and ends with CLUSTER SYNCSLOTS REPLICATED. In between, its connection is
//! closed as soon as the slot no longer comes from its sender.

use std::collections::BTreeMap;

use base::{NodeId, Slot};

use crate::core::Core;
use crate::process::session::SessionId;

/// The batches that have begun, with their senders and slots.
#[derive(Default)]
pub struct Senders(BTreeMap<SessionId, (NodeId, Slot)>);

impl Senders {
    pub fn begin(&mut self, session: SessionId, sender: NodeId, slot: Slot) {
        self.0.insert(session, (sender, slot));
    }

    pub fn end(&mut self, session: SessionId) {
        self.0.remove(&session);
    }
}

/// Called after each change of the cluster state.
pub fn close_replaced_senders(core: &mut Core) {
    for (session, (sender, slot)) in std::mem::take(&mut core.migration.migrate.senders.0) {
        let is_open = core.clients.of_mut(session).is_some();
        if is_open && core.cluster.takes_keys_from(sender, slot) {
            core.migration.migrate.senders.begin(session, sender, slot);
        } else if is_open {
            core.clients.close(session.index);
        }
    }
}
