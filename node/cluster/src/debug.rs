//! DEBUG subcommands with which the public test suite makes links fail.

use crate::command_error::CommandError;
use crate::state::Cluster;

impl Cluster {
    /// The type that stands for all types (-2).
    pub const ALL_PACKETS: u16 = u16::MAX;

    /// DEBUG DROP-CLUSTER-PACKET-FILTER: drops received packets of this type; `None` (-1) drops none.
    pub fn debug_drop_packets(&mut self, kind: Option<u16>) {
        self.debug.drop_packet_type = kind;
    }

    pub(crate) fn drops(&self, kind: u16) -> bool {
        self.debug.drop_packet_type.is_some_and(|dropped| dropped == kind || dropped == Cluster::ALL_PACKETS)
    }

    /// DEBUG CLOSE-CLUSTER-LINK-ON-PACKET-DROP: also closes the link of a dropped packet.
    pub fn debug_close_link_on_drop(&mut self, close: bool) {
        self.debug.close_link_on_drop = close;
    }

    /// DEBUG CLUSTERLINK KILL: closes the links with a node. The direction is `to`, `from` or `all`.
    ///
    /// # Errors
    /// The node is unknown or is this node, or the direction is invalid.
    pub fn debug_kill_links(&mut self, direction: &str, id: &str, now: u64) -> Result<(), CommandError> {
        let node = self.find_by_text(id).ok_or_else(|| CommandError::UnknownNode(id.into()))?;
        if node == self.me {
            return Err(CommandError::KillMyLinks);
        }
        let row = &self.nodes[node];
        let links = match direction.to_ascii_lowercase().as_str() {
            "to" => [row.link, None],
            "from" => [row.inbound, None],
            "all" => [row.link, row.inbound],
            _ => return Err(CommandError::BadDirection(direction.into())),
        };
        for link in links.into_iter().flatten() {
            self.close_link(link);
        }
        self.finish(now);
        Ok(())
    }
}
