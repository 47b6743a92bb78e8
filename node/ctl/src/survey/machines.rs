//! The nodes of a cluster at one moment, by process and by machine.

use std::collections::{BTreeMap, BTreeSet};
use std::net::ToSocketAddrs;

use base::{SLOT_COUNT, Slot};

use super::Layout;
use super::node::{Address, Node};
use crate::Result;

/// All nodes, ordered by address.
pub struct Survey {
    pub nodes: Vec<Node>,
    pub layout: Layout,
    /// The server through which a group was found, if its master does not list it.
    pub outsider: Option<Address>,
}

/// The nodes of a process or a machine.
pub struct Group {
    pub name: String,
    /// Indexes into [`Survey::nodes`].
    pub nodes: Vec<usize>,
}

impl Survey {
    pub fn new(mut nodes: Vec<Node>) -> Survey {
        nodes.sort_by(|a, b| (&a.line.address, &a.line.id).cmp(&(&b.line.address, &b.line.id)));
        // Not all nodes may have heard of a failover yet.
        let served: Vec<Slot> =
            nodes.iter().filter(|it| it.answers()).flat_map(|it| it.line.slots.iter()).collect();
        for silent in nodes.iter_mut().filter(|node| !node.answers()) {
            served.iter().for_each(|slot| _ = silent.line.slots.remove(*slot));
        }
        let is_single = nodes.iter().all(|node| node.is_beside(&nodes[0]));
        Survey { nodes, outsider: None, layout: if is_single { Layout::Single } else { Layout::Sharded } }
    }

    /// The first core of each process.
    pub fn all_first_cores(&self) -> Vec<&Node> {
        self.processes().iter().map(|process| &self.nodes[process.nodes[0]]).collect()
    }

    /// Those that answer.
    pub fn first_cores(&self) -> Vec<&Node> {
        self.all_first_cores().into_iter().filter(|node| node.answers()).collect()
    }

    pub fn names_of(&self, ids: &[String]) -> Vec<String> {
        self.nodes.iter().filter(|node| ids.contains(&node.line.id)).map(Node::name).collect()
    }

    /// The first master with slots.
    pub fn master(&self) -> Result<&Node> {
        self.owners().next().ok_or_else(|| "There is no master.".to_owned())
    }

    pub fn index_of(&self, id: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.line.id == id)
    }

    /// # Errors
    /// The node has left the cluster.
    pub fn node(&self, id: &str) -> Result<&Node> {
        Ok(&self.nodes[self.index_of(id).ok_or_else(|| format!("The node {id} has left the cluster."))?])
    }

    /// The master of the shard of this node.
    pub fn master_of(&self, id: &str) -> Result<&Node> {
        self.node(self.node(id)?.line.master.as_deref().unwrap_or(id))
    }

    /// The masters with slots.
    pub fn owners(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.has_slots())
    }

    /// # Errors
    /// Some slots have no master that answers.
    pub fn check_coverage(&self) -> Result<()> {
        if let Some(Node { silence: Some(why), line, .. }) = self.owners().find(|node| node.refuses_login()) {
            return Err(format!("The master {} refuses the login ({why}).", line.address));
        }
        if self.layout == Layout::Replicated && !self.owners().any(|it| it.info.text("group_state") == "ok") {
            return Err("The group has no master that serves. Start a majority of its members. If they are lost for good, \
                        send GROUP FAILOVER TAKEOVER to the one with the best data."
                .to_owned());
        }
        if let Some(Node { silence: Some(why), line, .. }) = self.owners().find(|node| !node.answers()) {
            return Err(format!(
                "The master {} has slots and does not answer ({why}). Start it again, or wait until a replica has taken \
                 over. Without a majority, that takes CLUSTER FAILOVER TAKEOVER on the replica.",
                line.address
            ));
        }
        let covered: cluster::SlotSet = self.owners().flat_map(|node| node.line.slots.iter()).collect();
        match SLOT_COUNT - covered.len() {
            0 => Ok(()),
            missing => Err(format!(
                "{missing} slots have no master. To create a cluster, start with 'bootstrap yes', or with cluster-seeds \
                 and cluster-replicas."
            )),
        }
    }

    /// A master that has not heard yet that one with a higher epoch has some of its slots.
    pub fn replaced_owner(&self) -> Option<&Node> {
        let mut newest = vec![0u64; SLOT_COUNT];
        // For a node that answers, only its own word counts.
        let silent = BTreeSet::from_iter(self.nodes.iter().filter(|it| !it.answers()).map(|it| &it.line.id));
        let lines = self.nodes.iter().flat_map(|node| &node.view);
        for line in lines.filter(|line| line.is_myself || silent.contains(&line.id)) {
            line.slots.iter().for_each(|slot| newest[slot.index()] = newest[slot.index()].max(line.epoch));
        }
        let is_replaced =
            |node: &&Node| node.line.slots.iter().any(|slot| newest[slot.index()] > node.line.epoch);
        self.owners().filter(|node| node.answers()).find(is_replaced)
    }

    /// The nodes by process. Of those that do not answer, consecutive ports of a host count as one.
    pub fn processes(&self) -> Vec<Group> {
        let mut groups: BTreeMap<(&str, &str, u16), Vec<usize>> = BTreeMap::new();
        let (mut last_silent, mut first_port) = (None, 0);
        for (index, node) in self.nodes.iter().enumerate() {
            let Address { host, port } = &node.line.address;
            let previous = Some((host, port.saturating_sub(1)));
            if !node.answers()
                && (last_silent.replace((host, *port)) != previous || self.layout.is_by_process())
            {
                first_port = *port;
            }
            let key = (&host[..], node.info.text("run_id"), if node.answers() { 0 } else { first_port });
            groups.entry(key).or_default().push(index);
        }
        let mut groups: Vec<Vec<usize>> = groups.into_values().collect();
        groups.sort();
        groups
            .into_iter()
            .map(|nodes| Group { name: self.nodes[nodes[0]].line.address.to_string(), nodes })
            .collect()
    }

    /// The nodes by IP address; by process if all have the same. A new cluster is placed by the same rule.
    pub fn machines(&self) -> Vec<Group> {
        let hosts: BTreeSet<&String> = self.nodes.iter().map(|node| &node.line.address.host).collect();
        if self.layout.is_by_process() || hosts.iter().filter(|host| !host.is_empty()).count() < 2 {
            return self.processes();
        }
        let machine = |host: &String| {
            let nodes: Vec<usize> =
                (0..self.nodes.len()).filter(|at| self.nodes[*at].line.address.host == *host).collect();
            let first = &self.nodes[nodes[0]].line;
            let name = [&first.hostname, host].into_iter().find(|name| !name.is_empty()).cloned();
            Group { name: name.unwrap_or_else(|| first.address.to_string()), nodes }
        };
        hosts.into_iter().map(machine).collect()
    }

    /// The nodes that the operator means by `HOST` or `HOST:PORT`. There may be none.
    ///
    /// # Errors
    /// It is no machine, or it is all of them.
    pub fn select(&self, machine: &str) -> Result<Vec<usize>> {
        let (host, port) = Address::split(machine)?;
        // The name of a machine that has failed may be gone.
        let resolved = (&host[..], 0).to_socket_addrs().into_iter().flatten();
        let ips: Vec<String> = resolved.map(|address| address.ip().to_string()).collect();
        let is_meant = |index: &usize| {
            let Node { line, info, member, .. } = &self.nodes[*index];
            let ports =
                [line.address.port.into(), info.number("ringmaster_ingress_port"), member.number("port")];
            (ips.contains(&line.address.host) || line.hostname == host)
                && port.is_none_or(|it| ports.contains(&it.into()))
        };
        let mut processes = self.processes();
        let all = processes.len();
        processes.retain(|process| process.nodes.iter().any(is_meant));
        if port.is_none() && all > 1 && processes.len() == all {
            return Err(format!(
                "All processes run on {host}. Name one of them, such as {}.",
                processes[0].name
            ));
        }
        Ok(processes.into_iter().flat_map(|process| process.nodes).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::node::{Info, Line};

    /// Nodes by host and port, with the run ID of each. One without does not answer.
    fn survey(nodes: &[(&str, u16, &str)]) -> Survey {
        let node = |&(host, port, run): &(&str, u16, &str)| Node {
            line: Line { address: Address { host: host.to_owned(), port }, ..Line::default() },
            silence: run.is_empty().then(String::new),
            info: Info::parse(&format!("run_id:{run}")),
            ..Node::default()
        };
        Survey::new(nodes.iter().map(node).collect())
    }

    #[test]
    fn machines_are_hosts_unless_there_is_only_one() {
        let sizes = |survey: &Survey| Vec::from_iter(survey.machines().iter().map(|it| it.nodes.len()));
        let ip = "10.0.0.1";
        let one =
            survey(&[(ip, 1, "a"), (ip, 2, "a"), (ip, 3, "b"), (ip, 10, ""), (ip, 11, ""), (ip, 20, "")]);
        assert_eq!(sizes(&one), [2, 1, 2, 1]);
        assert_eq!(one.select("10.0.0.1:11"), Ok(vec![3, 4]));
        assert!(one.select(ip).is_err());
        let two = survey(&[(ip, 1, "a"), (ip, 3, "b"), ("10.0.0.2", 1, "")]);
        assert_eq!(
            (sizes(&two), two.select(ip), two.select("10.0.0.3")),
            (vec![2, 1], Ok(vec![0, 1]), Ok(vec![]))
        );
    }
}
