//! Nodes whose address changes, as that of a container does at every start.
//!
//! A node that moved pings the others, and they take its address from the connection (`handshake`). That is not enough
//! in three cases:
//!
//! - Siblings have no connections. They forget an address that their machine no longer has, and tell each other the one
//!   that they learn.
//! - Two nodes that both moved have lost each other. They take the address from the gossip of a node that reaches it.
//! - If all moved, there is no gossip. A lost node that has announced a host name is *called*: it gets one ping at that
//!   name, learns the caller's address from it, and pings back. Nothing is concluded from a call, because the name may be
//!   out of date, or lead to a load balancer for clients.

use base::NodeId;

use crate::census::Count;
use crate::effects::{Effect, Save};
use crate::links::LinkId;
use crate::node::{Flags, NodeIndex};
use crate::siblings::SiblingMessage;
use crate::state::Cluster;
use crate::trunk::Transport;

/// How long connecting may fail before another address is looked for, ms.
const LOST_AFTER_MS: u64 = 500;
/// After this time without an answer, a call makes room for the next one, ms.
const CALL_MS: u64 = 2000;

impl Cluster {
    /// Called at a start: gives `ip` to those `cores` of this process whose remembered address `is_gone`. With an empty
    /// `ip`, clients stay with the host that they asked, until the first link tells the address.
    pub fn replace_own_address(&mut self, cores: &[NodeId], is_gone: impl Fn(&str) -> bool, ip: &str) {
        for id in cores {
            if let Some(node) = self.nodes.find(*id).filter(|node| is_gone(&self.nodes[*node].address.ip)) {
                self.nodes[node].address.ip = ip.into();
                self.todo.request_save(Save::Soon);
            }
        }
    }

    /// Gives `ip` to the cores of a process that has no peer from which to learn its address.
    pub fn assume_own_ip(&mut self, ip: &str, now: u64) {
        if !self.has_peers() {
            self.take_own_ip(ip);
            self.finish(now);
        }
    }

    /// Takes this node's own IP address from its end of `link`, if it has none or if `is_meet`.
    pub(crate) fn learn_my_ip(&mut self, link: LinkId, is_meet: bool) {
        if self.config.announce_ip.is_some() || !(is_meet || self.myself().address.ip.is_empty()) {
            return;
        }
        let ip = self.links.get(link).map(|link| link.local_ip.clone()).unwrap_or_default();
        if ip.is_empty() || ip == self.myself().address.ip {
            return;
        }
        self.log_routine(format!("IP address for this node updated to {ip}"));
        self.take_own_ip(&ip);
        if is_meet || self.is_first_running_core() {
            self.outbox.introduce_soon(); // Gossip without an address was of no use.
        }
    }

    /// The siblings are told even if they find the same address, since a packet with the former one may be on its way.
    fn take_own_ip(&mut self, ip: &str) {
        self.core_learned_ip(self.my_id(), ip);
        for sibling in self.present_siblings() {
            self.send_to_sibling(sibling, SiblingMessage::Address(ip.into()));
        }
    }

    /// Sets the address of a core of this process, and of those that have none that other machines can reach.
    pub(crate) fn core_learned_ip(&mut self, core: NodeId, ip: &str) {
        if self.config.announce_ip.is_some() {
            return;
        }
        for node in self.present_siblings().into_iter().chain([self.me]) {
            let row = &mut self.nodes[node];
            if row.id == core
                || row.address.ip.is_empty()
                || (is_loopback(&row.address.ip) && !is_loopback(ip))
            {
                row.address.ip = ip.into();
            }
        }
        self.todo.request_save(Save::Soon);
    }

    /// Whether `node` is not found at the address that this node has for it.
    pub(crate) fn is_lost(&self, node: NodeIndex, now: u64) -> bool {
        let row = &self.nodes[node];
        if row.is_myself() || row.sibling || row.in_handshake() {
            return false;
        }
        if row.ping_sent == 0 || row.flags.has(Flags::NOADDR) {
            return row.flags.has(Flags::NOADDR);
        }
        let is_open = row.link.and_then(|link| self.links.get(link)).is_some_and(|link| link.connected);
        // Connections to an address that is gone stay open, and silent.
        let is_heard =
            (is_open || row.inbound.is_some()) && now <= row.data_received + self.config.node_timeout;
        now > row.ping_sent + LOST_AFTER_MS && !is_heard
    }

    /// Called once a second: calls the lost nodes that have a host name.
    pub(crate) fn call_lost_nodes(&mut self, now: u64) {
        let calls =
            self.links.calls().filter_map(|(id, called)| Some((id, called, self.links.get(id)?.created)));
        let (open, old): (Vec<_>, Vec<_>) = calls.partition(|(.., created)| now < created + CALL_MS);
        old.into_iter().for_each(|(link, ..)| self.close_link(link));
        if self.nodes.count(Count::Pinged) + self.nodes.count(Count::Unlinked) == 0 {
            return;
        }
        for node in self.nodes.select_watched(|node| !node.hostname.is_empty()) {
            let row = &self.nodes[node];
            let has_port = row.address.ports.bus != 0;
            if has_port
                && self.calls(node)
                && self.is_lost(node, now)
                && open.iter().all(|(_, called, _)| *called != row.id)
            {
                let link = self.links.add_call(row.id, now);
                self.queued_sends.push(Effect::Connect {
                    link,
                    ip: row.hostname.clone(),
                    port: row.address.ports.bus,
                });
            }
        }
    }

    /// One call that arrives opens the trunks for all cores, so one core makes the calls that can.
    fn calls(&self, node: NodeIndex) -> bool {
        self.nodes[node].transport != Transport::Trunk || self.is_first_running_core()
    }

    /// Whether this replica may ask for data at its master's address, after it has waited `waited_ms` for this. Another
    /// node may have that address by now, and its data would replace the right ones. So the master must answer there on
    /// the bus. If nobody does for a node timeout, only the bus is cut, unless a closed bus keeps the answer back.
    pub fn trusts_master_address(&self, waited_ms: u64) -> bool {
        let Some(master) = self.myself().master.map(|master| &self.nodes[master]) else { return true };
        let answers = master.sibling || (master.link.is_some() && master.ping_sent == 0);
        let may_be_another = master.flags.has(Flags::NOADDR) || master.is_behind_guard;
        answers || (waited_ms > self.config.node_timeout && !may_be_another)
    }
}

/// Does not parse, because the census asks at every change of a node.
pub(crate) fn is_loopback(ip: &str) -> bool {
    ip.starts_with("127.") || ip == "::1"
}
