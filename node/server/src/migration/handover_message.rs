//! The message that moves slots to a sibling. The procedure is described in `migration::handover`.

use base::{NodeId, Slot};
use store::{DbIndex, SlotTable};

use crate::blocking::Blocked;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;

/// Slots with everything that belongs to them, sent from one core to another.
pub struct Handover {
    /// The migration's ID, the same in the logs of both cores.
    pub name: NodeId,
    /// The sender's current epoch; the receiver claims the slots with a newer one. The sender's own claims wait for
    /// fsync and may arrive after the slots, and must not win against the receiver's claim.
    pub epoch: u64,
    pub slots: Vec<Slot>,
    /// Their tables that have keys.
    pub tables: Vec<(DbIndex, Slot, SlotTable)>,
    /// Ingress clients that are blocked on a key of these slots.
    pub blocked: Vec<(SessionId, Blocked)>,
    /// The receiver could not take the slots and sends them back.
    pub returned: bool,
    /// Approximate memory of all of this.
    pub bytes: isize,
}

impl Handover {
    pub fn into_message(self: Box<Self>) -> SizedMessage {
        let bytes = self.bytes;
        SizedMessage::with_size(Message::Handover(self), bytes)
    }
}
