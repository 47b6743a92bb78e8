//! A node whose process is about to end: a master lets a replica take over first.
//!
//! The master sends MFSTART to its best replica outside the process. The replica starts an ordinary manual failover,
//! which loses no write, or declines; then the next one is asked. Redis and Valkey ignore an MFSTART from a master, so
//! they are not asked.

use base::NodeId;

use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Body, own_flag};

/// How long a replica has to answer before another one is asked, ms.
const ANSWER_MS: u64 = 1000;

/// The search for a successor.
#[derive(Debug, Default)]
pub(crate) struct Leaving {
    asked: Vec<NodeId>,
    /// The replica that was asked last, and when; `None` if none is left.
    successor: Option<(NodeId, u64)>,
}

impl Cluster {
    /// Announces the end of the process: from now on this node stands for no election. With `fail_over`, a master asks
    /// a replica to take over.
    pub fn leave(&mut self, fail_over: bool, now: u64) {
        self.leaving = Some(Leaving::default());
        if let Some(master) = self.myself().master.filter(|_| self.manual.in_progress()) {
            self.reset_manual_failover();
            self.election.forget();
            self.decline(master, now);
        } else if fail_over && self.myself().is_voter() && self.reaches_majority() {
            self.ask_next_successor(now);
        }
        self.finish(now);
    }

    /// Takes [`Cluster::leave`] back. A failover that has begun goes on.
    pub fn stay(&mut self) {
        self.leaving = None;
    }

    /// Whether this node is still a master, and a replica may yet take over.
    pub fn awaits_successor(&self) -> bool {
        self.successor().is_some() && self.reaches_majority()
    }

    fn successor(&self) -> Option<(NodeId, u64)> {
        self.leaving.as_ref()?.successor.filter(|_| self.myself().is_master())
    }

    /// Not by the flag FAIL, which a replica that has just restarted may still have.
    fn can_succeed(&self, node: &Node, now: u64) -> bool {
        let is_there = node.inbound.is_some() && now <= node.data_received + self.config.node_timeout;
        is_there && node.is_ringmaster && !node.sibling && !node.flags.has(Flags::NOFAILOVER)
    }

    /// The best replica that was not asked yet: one that is taking over already, then by machine, then by offset.
    fn next_successor(&self, now: u64) -> Option<NodeIndex> {
        let asked = &self.leaving.as_ref()?.asked;
        let replicas = self.myself().replicas.iter().copied();
        replicas
            .filter(|r| self.can_succeed(&self.nodes[*r], now) && !asked.contains(&self.nodes[*r].id))
            .max_by_key(|r| (self.manual.replica == Some(*r), !self.is_beside_me(*r), self.nodes[*r].offset))
    }

    fn ask_next_successor(&mut self, now: u64) {
        let next = self.next_successor(now);
        let Some(leaving) = &mut self.leaving else { return };
        leaving.successor = next.map(|replica| (self.nodes[replica].id, now));
        let Some(replica) = next else { return };
        leaving.asked.push(self.nodes[replica].id);
        self.log_notice(format!(
            "Asking replica {} to take over before the shutdown.",
            self.nodes[replica].label()
        ));
        self.send_to(replica, self.packet(0, Body::MfStart));
    }

    /// Called at every tick: turns to the next replica if the one that was asked is gone or silent.
    pub(crate) fn check_successor(&mut self, now: u64) {
        let Some((id, asked)) = self.successor() else { return };
        let is_gone = !self.find_node(id).is_some_and(|node| self.can_succeed(node, now));
        let is_silent = !self.manual.in_progress() && now >= asked + ANSWER_MS;
        if is_gone || (is_silent && self.next_successor(now).is_some()) {
            self.ask_next_successor(now);
        }
    }

    /// Handles MFSTART from this node's master.
    pub(crate) fn asked_to_take_over(&mut self, master: NodeIndex, now: u64) {
        if self.can_take_over() {
            self.log_notice("Manual failover requested by my primary, which is shutting down.".into());
            self.start_graceful_failover(master, now);
        } else {
            self.decline(master, now);
        }
    }

    /// Whether this replica may start a manual failover that no operator has ordered.
    pub(crate) fn can_take_over(&self) -> bool {
        self.replication.link_up && self.is_willing()
    }

    pub(crate) fn decline(&mut self, master: NodeIndex, now: u64) {
        if self.nodes[master].is_ringmaster {
            self.send_flagged_pong(&[master], own_flag::DECLINES, &[], now);
        }
    }

    /// Handles the word of `replica` that it will not take over.
    pub(crate) fn takeover_declined(&mut self, replica: NodeIndex, now: u64) {
        if let Some(restart) = &mut self.restart {
            restart.declined.insert(self.nodes[replica].id);
        }
        if self.successor().is_some_and(|(id, _)| id == self.nodes[replica].id) {
            self.log_notice(format!("Replica {} is unable to take over.", self.nodes[replica].label()));
            self.ask_next_successor(now);
        }
    }
}
