//! `cluster-seeds`: addresses that a node meets by itself, at its start and whenever it misses a peer.
//!
//! The driver looks up host names. A handshake with a node that is known already updates its address, so the same
//! step joins a new process and finds peers that have moved.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use crate::config::BUS_PORT_OFFSET;
use crate::node::Node;
use crate::state::Cluster;
use crate::wire::HeartbeatKind;

/// One entry of `cluster-seeds`: `host`, `host:port` or `host:port@bus-port`. An IPv6 address needs brackets before a
/// port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seed {
    /// An IP address, or a name with any number of addresses.
    pub host: String,
    /// The client port and the bus port of the first core; `None` for the same as in this process.
    pub ports: Option<(u16, u16)>,
}

impl Seed {
    /// Parses an entry; `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Seed> {
        if let Some(host) = host(text) {
            return Some(Seed { host, ports: None });
        }
        let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port != 0);
        let (name, ports) = text.rsplit_once(':')?;
        let ports = match ports.split_once('@') {
            Some((port, bus)) => (number(port)?, number(bus)?),
            None => (number(ports)?, number(ports)?.checked_add(BUS_PORT_OFFSET)?),
        };
        Some(Seed { host: host(name)?, ports: Some(ports) })
    }
}

fn host(text: &str) -> Option<String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let is_name = !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    (is_name || bare.parse::<Ipv6Addr>().is_ok()).then(|| bare.to_owned())
}

/// The bus addresses that the seeds have had, as `ip@port`.
#[derive(Debug, Default)]
pub(crate) struct SeedAddresses {
    seen: BTreeSet<String>,
    /// Those at which a node was forgotten. They are in `nodes.conf`, and are not met again.
    pub(crate) removed: BTreeSet<String>,
}

impl SeedAddresses {
    pub(crate) fn node_removed(&mut self, node: &Node) {
        if !node.in_handshake() {
            self.removed.extend(self.seen.take(&format!("{}@{}", node.address.ip, node.address.ports.bus)));
        }
    }
}

impl Cluster {
    /// The nodes of other processes.
    fn peers(&self) -> impl Iterator<Item = &Node> {
        self.nodes().filter(|node| !node.is_myself() && !node.sibling && !node.in_handshake())
    }

    /// Whether it knows a node of another process.
    pub fn has_peers(&self) -> bool {
        self.peers().next().is_some()
    }

    /// Whether seeds may help: the cluster is down, or this node knows no peer, or one of its peers does not answer.
    /// One core asks them for its siblings.
    pub fn misses_peers(&self) -> bool {
        let is_missed =
            |n: &Node| !n.sibling && !n.in_handshake() && (!n.has_sent_packet || n.is_unreachable());
        (!self.is_ok() || !self.has_peers() || self.nodes.watched().any(|(_, node)| is_missed(node)))
            && self.is_first_running_core()
    }

    /// Meets the node at an address of a seed, unless both know each other, or a node there was removed.
    pub fn meet_seed(&mut self, ip: IpAddr, (port, bus_port): (u16, u16), now: u64) {
        let ip = ip.to_string();
        let known = self.nodes.iter().find(|(_, n)| {
            n.address.ip == ip && n.address.ports.bus == bus_port && !n.flags.has(crate::Flags::NOADDR)
        });
        let address = format!("{ip}@{bus_port}");
        if known.is_none() && self.seeds.removed.contains(&address) {
            return;
        }
        self.seeds.removed.remove(&address);
        self.seeds.seen.insert(address);
        let known = known.map(|(seed, _)| seed);
        if !self.claim_seeds(now) {
            return;
        }
        match known.map(|seed| (seed, &self.nodes[seed])) {
            // Only port 0 is refused, and a process without a port has no bus.
            None => drop(self.meet(&ip, port.into(), bus_port.into(), now)),
            // It does not call back: a restart may have cut its side of the handshake short.
            Some((seed, node)) if self.size() == 0 && node.link.is_some() && node.inbound.is_none() => {
                self.send_heartbeat(seed, HeartbeatKind::Meet, now);
                self.finish(now);
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries() {
        for (text, host, ports) in [
            ("db.example", "db.example", None),
            ("10.0.0.1:7000", "10.0.0.1", Some((7000, 17000))),
            ("db:60000@7001", "db", Some((60000, 7001))),
            ("fd00::1", "fd00::1", None),
            ("[::1]:7000", "::1", Some((7000, 17000))),
        ] {
            assert_eq!(Seed::parse(text), Some(Seed { host: host.into(), ports }));
        }
        for bad in ["", ":7000", "db:", "db:0", "db:60000", "db:1@", "a,b", "a b", "[db]:1", "db\n"] {
            assert_eq!(Seed::parse(bad), None, "{bad:?}");
        }
    }
}
