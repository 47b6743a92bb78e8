//! How a core works with the other cores of its process, its siblings.
//!
//! - `mesh`, `message`, `sized_message`: the queues between cores, and what is sent over them.
//! - `handover`, `slot_move_barrier`: slots that move between cores.
//! - `unit`: a command, transaction or script that runs atomically on several cores.
//! - `balance`: the loads of cores and slots, for `slot-balance`.
//! - `questions`: requests of the metrics port to all cores.

use base::NodeId;
use bytes::Bytes;

use crate::coordinator::Unit;
use crate::ingress::lent_replies::LentReplies;
use crate::mesh::Mesh;
use crate::mesh::frame::Header;
use crate::metrics::questions::Questions;
use crate::migration::barrier_state::SlotMoveBarrier;

/// A core's state regarding its siblings.
pub struct Siblings {
    pub mesh: Mesh,
    /// Large replies on their way to or from a sibling.
    pub lent_replies: LentReplies,
    /// A large request and the sibling that gets it, until the client's input has let go of its arguments.
    pub large_request: Option<(u16, Header, Vec<Bytes>)>,
    /// The node IDs of all cores, by core number.
    pub node_ids: Vec<NodeId>,
    /// Slot moves during which the ingress must hold commands.
    pub slot_moves: SlotMoveBarrier,
    /// Unanswered questions of this core's metrics port.
    pub questions: Questions,
    /// Work that runs atomically on several cores.
    pub unit: Unit,
}

impl Siblings {
    /// The other cores, reached by `mesh`.
    pub fn new(mesh: Mesh, node_ids: Vec<NodeId>) -> Siblings {
        Siblings {
            unit: Unit::default(),
            lent_replies: LentReplies::default(),
            large_request: None,
            mesh,
            node_ids,
            slot_moves: SlotMoveBarrier::default(),
            questions: Questions::default(),
        }
    }
}
