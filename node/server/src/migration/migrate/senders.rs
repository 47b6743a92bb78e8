//! Keeps a source that has been replaced from overwriting keys with a batch of MIGRATE that arrives late.
//!
//! A batch begins with CLUSTER SYNCSLOTS SENDS and ends with CLUSTER SYNCSLOTS REPLICATED. In between, its connection is
//! closed as soon as the slot no longer comes from its sender.

use std::collections::BTreeMap;

use base::{NodeId, Slot};

use crate::client::HasClients;
use crate::cluster_node::HasCluster;
use crate::migration::HasMigration;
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
pub fn close_replaced_senders(host: &mut (impl HasMigration + HasCluster + HasClients)) {
    for (session, (sender, slot)) in std::mem::take(&mut host.migration_mut().migrate.senders.0) {
        let is_open = host.clients_mut().of_mut(session).is_some();
        if is_open && host.cluster().takes_keys_from(sender, slot) {
            host.migration_mut().migrate.senders.begin(session, sender, slot);
        } else if is_open {
            host.clients_mut().close(session.index);
        }
    }
}
