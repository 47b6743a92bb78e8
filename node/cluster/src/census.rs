//! Sums over the node table. They are kept up to date, because a scan for each packet costs too much with a thousand
//! nodes.

use crate::addresses::is_loopback;
use crate::node::{Flags, Node};

/// What is counted.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Count {
    /// Slots that have an owner.
    Slots,
    /// Nodes with slots.
    Owners,
    FailedOwners,
    Voters,
    ReachableVoters,
    /// Nodes flagged PFAIL.
    Suspects,
    /// Nodes flagged PFAIL or FAIL.
    Unreachable,
    /// Nodes outside this process.
    Peers,
    /// Peers with an address and a complete handshake. The former ID of a sibling that was reset has no address.
    Members,
    /// Those whose address is not a loopback address.
    RemoteMembers,
    /// See [`Node::is_introduced`].
    Introduced,
    /// Peers that this node dials itself.
    Standard,
    /// See [`Node::is_written_off`].
    WrittenOff,
    /// See [`Node::is_unlinked`].
    Unlinked,
    /// Nodes with an unanswered ping.
    Pinged,
}

const COUNTS: usize = Count::Pinged as usize + 1;

/// Each [`Count`] of some nodes.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Census([u16; COUNTS]);

impl Census {
    #[inline]
    pub(crate) fn of(node: &Node) -> Census {
        let is_peer = !node.is_myself() && !node.sibling;
        let mut counts = [0; COUNTS];
        counts[Count::Slots as usize] = node.slots.len() as u16;
        let mut set = |count: Count, applies: bool| counts[count as usize] = u16::from(applies);
        set(Count::Owners, !node.slots.is_empty());
        set(Count::FailedOwners, !node.slots.is_empty() && node.is_failed());
        set(Count::Voters, node.is_voter());
        set(Count::ReachableVoters, node.is_voter() && !node.is_unreachable());
        set(Count::Suspects, node.flags.has(Flags::PFAIL));
        set(Count::Unreachable, node.is_unreachable());
        set(Count::Peers, is_peer);
        let is_member = is_peer && !node.in_handshake() && !node.address.ip.is_empty();
        set(Count::Members, is_member);
        set(Count::RemoteMembers, is_member && !is_loopback(&node.address.ip));
        set(Count::Introduced, node.is_introduced);
        set(Count::Unlinked, is_peer && node.is_unlinked());
        set(Count::Standard, is_peer && !node.is_seated() && (node.link.is_some() || !node.is_wanted));
        set(Count::WrittenOff, is_peer && node.is_written_off());
        set(Count::Pinged, node.ping_sent != 0);
        Census(counts)
    }

    pub(crate) fn get(&self, count: Count) -> usize {
        usize::from(self.0[count as usize])
    }

    pub(crate) fn add(&mut self, node: &Node) {
        self.0.iter_mut().zip(Census::of(node).0).for_each(|(sum, part)| *sum += part);
    }

    pub(crate) fn subtract(&mut self, node: &Node) {
        self.0.iter_mut().zip(Census::of(node).0).for_each(|(sum, part)| *sum -= part);
    }
}
