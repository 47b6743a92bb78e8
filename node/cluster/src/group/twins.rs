//! A process that was started from a copy of a member's directory has that member's ID. If it acknowledged writes, the
//! member could be elected without them. So it gets no answer on the bus, and without one it does not replicate.
//!
//! At first it looks like a member that has restarted at another address. That one is admitted when the old address fails.

use crate::group::formation::{PROBLEM_MS, restarts_in};
use crate::handshake::announced_or_seen_ip;
use crate::receive::Source;
use crate::state::Cluster;
use crate::wire::Header;

/// How long the last packets of a process can be on their way after its successor has been heard, ms.
const IN_FLIGHT_MS: u64 = 500;

/// A process with the ID of a member, at another address.
#[derive(Debug)]
pub(super) struct Twin {
    first_heard: u64,
    last_heard: u64,
    /// Both have run at the same time. It stays refused even if the member fails.
    is_certain: bool,
}

impl Cluster {
    /// Whether the packet may be from such a process, and must be ignored.
    pub(super) fn refuses_twin(&mut self, via: Source, header: &Header, now: u64) -> bool {
        let member = self.nodes.find(header.sender).map(|index| &self.nodes[index]);
        let (Some(member), Some(link)) = (member, via.link().and_then(|id| self.links.get(id))) else {
            return false;
        };
        let ip = announced_or_seen_ip(header, &link.peer_ip);
        if member.link == via.link() || ip == member.address.ip && header.bus_port == member.address.ports.bus
        {
            return false;
        }
        // A process can also change its address while it runs.
        let is_other = restarts_in(member.plan).is_some_and(|known| Some(known) != restarts_in(header.plan));
        let is_linked = member.link.and_then(|id| self.links.get(id)).is_some_and(|link| link.connected);
        self.group.twins.retain(|_, twin| now < twin.last_heard + PROBLEM_MS + 2 * self.config.node_timeout);
        let (key, new) =
            ((member.id, ip, header.bus_port), Twin { first_heard: now, last_heard: now, is_certain: false });
        let mut twin = self.group.twins.remove(&key).unwrap_or(new);
        twin.is_certain |= is_other && member.data_received > twin.first_heard + IN_FLIGHT_MS;
        let is_refused = twin.is_certain || is_other && is_linked && !member.is_unreachable();
        if is_refused {
            self.group.twins.insert(key, Twin { last_heard: now, ..twin });
            let cause = format!(
                "it has the ID of the member at {}:{}. If its dir is a copy, stop it and empty that dir",
                member.address.ip,
                member.main_port(self.config.tls_cluster)
            );
            self.refuse_process(via, header, &cause, now);
        }
        is_refused
    }
}
