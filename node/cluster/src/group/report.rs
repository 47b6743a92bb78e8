//! The fields of INFO about a group.

use crate::group::formation::{Contribution, PROBLEM_MS};
use crate::health::{DownReason, State};
use crate::node::{Flags, Node};
use crate::state::Cluster;

/// A member whose address another process has is gone, also before the node timeout.
fn answers(node: &Node) -> bool {
    !node.is_unreachable() && !node.flags.has(Flags::NOADDR)
}

impl Cluster {
    /// The names and values. The group `has_master` if the server knows where requests are served.
    pub fn group_report(&self, has_master: bool) -> Vec<(String, String)> {
        let members = Vec::from_iter(self.nodes().filter(|node| !node.in_handshake()));
        let master = has_master.then_some(&self.nodes[self.my_master()]);
        let address =
            |node: &Node| format!("{}:{}", node.address.ip, node.main_port(node.address.ports.tcp == 0));
        let reachable = self.nodes().filter(|node| node.is_voter() && answers(node)).count();
        let can_fail_over = reachable > self.quorum() && members.iter().any(|node| self.is_ready(node));
        let state = match () {
            () if has_master => "ok",
            () if self.is_formed() => "down",
            () => "forming",
        };
        let fields = [
            ("id", format!("{:08x}", self.formation.digest)),
            ("myid", self.my_id().to_string()),
            ("role", self.role_in_group(self.myself()).into()),
            ("state", state.into()),
            ("problem", self.group_problem(has_master).into()),
            ("epoch", self.node_epoch(self.me).to_string()),
            ("master", master.map(address).unwrap_or_default()),
            ("members", members.len().to_string()),
            // Operators wait for this number, so it must outlast the master.
            ("voters", self.accepted_roster().unwrap_or(self.roster()).voters.len().to_string()),
            ("reachable_voters", reachable.to_string()),
            ("in_sync_replicas", self.in_sync_replicas().len().to_string()),
            ("synchronous_replication", self.protection().name().into()),
            ("can_fail_over", u8::from(can_fail_over).to_string()),
        ];
        let members = members
            .iter()
            .enumerate()
            .map(|(i, node)| (format!("group_member{i}"), self.describe_member(node)));
        fields.into_iter().map(|(name, value)| (format!("group_{name}"), value)).chain(members).collect()
    }

    fn group_problem(&self, has_master: bool) -> &str {
        match (&self.group.problem, self.state()) {
            (Some((text, at)), _) if self.clock < at + PROBLEM_MS + self.handshake_timeout() => text,
            _ if !self.is_formed() => "",
            (_, State::Fail(DownReason::Minority | DownReason::Unconfirmed)) => {
                "No majority of the voters answers."
            }
            _ if self.may_be_stale() => "Waiting for a replica that may have newer data.",
            _ if self.replication.left_behind => "Replication has stopped on this member. Its log tells why.",
            _ if has_master => "",
            _ if self.master().is_none_or(answers) => "Waiting for a master to take up its role.",
            _ => {
                "The master does not answer, and no replica has taken over. If none does and the master is gone for \
                 good, send GROUP FAILOVER FORCE to the best replica."
            }
        }
    }

    fn role_in_group(&self, node: &Node) -> &'static str {
        match self.contribution_of(node) {
            Some(Contribution::Vote) => "witness",
            _ if node.serves_slots() => "master",
            _ if node.is_replica() || node.is_voter() => "replica",
            _ => "none",
        }
    }

    /// Whether `node` could take over now.
    fn is_ready(&self, node: &Node) -> bool {
        let says_so =
            if node.is_myself() { self.can_take_over() } else { node.has_sent_packet && !node.is_unready };
        says_so
            && node.is_replica()
            // The voters may still have a set without it.
            && !self.awaits_acceptance()
            && !node.is_unreachable()
            && !node.flags.has(Flags::NOFAILOVER)
            && (!self.has_in_sync_set() || self.in_sync_replicas().contains(&node.id))
    }

    fn describe_member(&self, node: &Node) -> String {
        let ports = node.address.ports;
        let is_in_sync =
            self.in_sync_replicas().contains(&node.id) || node.serves_slots() && self.has_in_sync_set();
        format!(
            "id={},ip={},port={},tls_port={},core_port={},bus_port={},role={},voter={},in_sync={},ready={},health={},offset={}",
            node.id,
            node.address.ip,
            ports.tcp,
            ports.tls,
            node.client_tcp_port,
            ports.bus,
            self.role_in_group(node),
            u8::from(node.is_voter()),
            u8::from(is_in_sync),
            u8::from(self.is_ready(node)),
            if node.is_unreachable() { "fail" } else { "online" },
            if node.is_myself() { self.replication.offset } else { node.offset },
        )
    }
}
