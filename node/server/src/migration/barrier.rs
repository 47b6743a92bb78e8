//! Keeps the commands of ingress clients in order while a slot moves between cores.
//!
//! Commands of one client must run in the order in which they were sent. Normally this follows from the mesh: all
//! commands for a slot go to the same core, through one queue. When the slot moves, the old owner forwards commands
//! that are still on their way. A command sent directly to the new owner could overtake them.
//!
//! So once this core learns of the move, it holds commands for the slot and sends a barrier message along the same
//! path: to the old owner, on to the new owner, and back. The queues keep their order, so when the barrier returns, all
//! earlier commands have arrived. This takes microseconds.

use base::{NodeId, Slot};
use cluster::SlotSet;

use crate::core::Core;
use crate::core::message::Message;

/// Slot moves whose barrier has not returned yet.
#[derive(Default)]
pub struct SlotMoveBarrier {
    /// The number of each barrier, and the slots that moved.
    moves: Vec<(u64, SlotSet)>,
    /// The number of the last barrier.
    last: u64,
}

impl SlotMoveBarrier {
    /// Holds commands for `slots`. Returns the number of the barrier that ends this.
    pub fn begin(&mut self, slots: &[Slot]) -> u64 {
        self.last += 1;
        self.moves.push((self.last, slots.iter().copied().collect()));
        self.last
    }

    /// The barrier with this number has returned.
    pub fn end(&mut self, id: u64) {
        self.moves.retain(|(open, _)| *open != id);
    }

    /// Whether commands for `slot` must wait.
    #[inline]
    pub fn holds(&self, slot: Slot) -> bool {
        !self.moves.is_empty() && self.moves.iter().any(|(_, slots)| slots.contains(slot))
    }
}

/// `slots` moved from one sibling to another, or between this core and a sibling.
pub fn slots_moved(core: &mut Core, from: NodeId, to: NodeId, slots: &[Slot]) {
    let Core { env, mesh, migration, .. } = core;
    let (Some(from), Some(to)) = (mesh.core_of(from), mesh.core_of(to)) else { return };
    // If this core gave the slots away, no barrier is needed: its commands follow the table through the same queue.
    if !env.process().has_ingress() || from == env.index() {
        return;
    }
    let (origin, id) = (env.index(), migration.barrier.begin(slots));
    mesh.send_in_order(from, || Message::MoveBarrier { origin, id, to });
}

/// Forwards a barrier to the new owner `to`, or returns it to the core `origin` that waits for it.
pub fn forward_barrier(core: &mut Core, origin: u16, id: u64, to: u16) {
    let Core { env, mesh, .. } = core;
    if to != env.index() {
        mesh.send_in_order(to, || Message::MoveBarrier { origin, id, to });
    } else if origin != env.index() {
        mesh.send(origin, || Message::MoveBarrierReturned(id));
    } else {
        barrier_returned(core, id);
    }
}

/// All earlier commands have arrived: resumes the held ones.
pub fn barrier_returned(core: &mut Core, id: u64) {
    core.migration.barrier.end(id);
    core.resume_paused();
}
