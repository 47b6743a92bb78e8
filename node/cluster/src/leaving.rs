//! A node whose process is about to end: a master lets a replica take over first.
//!
//! The master sends MFSTART to its best replica outside the process. The replica starts an ordinary manual failover,
//! which loses no write, or declines; then the next one is asked. Redis and Valkey ignore an MFSTART from a master, so
//! they are not asked. An asynchronous master pauses its clients and waits briefly for a replica that is reconnecting.
//!
//! If the process has all masters, its ingress serves every key. So they all ask the replicas in one other process
//! first, the *heir*. Only a master hears often enough from its replicas, so the masters keep each other informed, and
//! each finds the same heir without waiting for the others.

use std::collections::BTreeMap;

use base::NodeId;
use base::probe::{self, Mark};

use crate::effects::Effect;
use crate::manual_failover::Cause;
use crate::node::{Flags, Node, NodeIndex};
use crate::publish::ProcessId;
use crate::siblings::SiblingMessage;
use crate::state::Cluster;
use crate::wire::{Body, own_flag};

/// How long a replica has to answer before another one is asked, ms.
const ANSWER_MS: u64 = 1000;
/// How long a replica has to connect again if no other one is ready, ms. It tries once a second.
const RECONNECT_MS: u64 = 2500;

/// The processes that have a replica of some master, and whether that replica is ready to take over.
pub(crate) type Successors = BTreeMap<ProcessId, bool>;

/// The search for a successor.
#[derive(Debug, Default)]
pub(crate) struct Leaving {
    since: u64,
    asked: Vec<NodeId>,
    /// The replicas that are asked, or asked again, if they catch up in time.
    lagging: Vec<NodeId>,
    has_paused: bool,
    /// The replica that was asked last, and when; `None` if none is left.
    successor: Option<(NodeId, u64)>,
}

impl Cluster {
    /// Announces the end of the process: from now on this node stands for no election. With `fail_over`, a master asks
    /// a replica to take over.
    pub fn leave(&mut self, fail_over: bool, now: u64) {
        self.leaving = Some(Leaving { since: now, ..Leaving::default() });
        if let Some(master) = self.myself().master.filter(|_| self.manual.in_progress()) {
            self.reset_manual_failover();
            self.election.forget();
            self.decline(master, now);
        } else if fail_over && self.myself().serves_slots() && self.reaches_majority() {
            self.ask_next_successor(now);
        }
        self.finish(now);
    }

    /// Takes [`Cluster::leave`] back. A failover that has begun goes on.
    pub fn stay(&mut self) {
        if self.leaving.take().is_some_and(|leaving| leaving.has_paused) && self.manual.replica.is_none() {
            self.effects.push_back(Effect::ResumeClients);
        }
    }

    /// Whether this node is still a master, and a replica may yet take over.
    pub fn awaits_successor(&self) -> bool {
        let has_lagging = self.leaving.as_ref().is_some_and(|leaving| !leaving.lagging.is_empty());
        (self.successor().is_some() || has_lagging && self.myself().is_master()) && self.reaches_majority()
    }

    pub(crate) fn successor(&self) -> Option<(NodeId, u64)> {
        self.leaving.as_ref()?.successor.filter(|_| self.myself().is_master())
    }

    /// Not by the flag FAIL, which a replica that has just restarted may still have.
    fn can_succeed(&self, node: &Node, now: u64) -> bool {
        node.inbound.is_some() && self.can_be_asked(node, now) && !node.flags.has(Flags::NOFAILOVER)
    }

    /// Whether it could if its link had not just been closed.
    fn is_reconnecting(&self, node: &Node, now: u64) -> bool {
        node.inbound.is_none() && self.can_be_asked(node, now) && self.may_return_to_take_over(node)
    }

    /// Called at every tick: tells the siblings if the possible successors have changed. What a leaving node has told
    /// stands, so that a sibling that leaves later finds the same heir.
    pub(crate) fn share_successors(&mut self, present: &[NodeIndex], now: u64) {
        if present.is_empty() || self.leaving.is_some() {
            return;
        }
        let (me, mut successors) = (self.myself(), Successors::new());
        let replicas = me.replicas.iter().map(|replica| &self.nodes[*replica]);
        for replica in replicas.filter(|replica| me.is_voter() && self.can_succeed(replica, now)) {
            if let Some(process) = replica.process {
                *successors.entry(process).or_default() |= !replica.is_unready;
            }
        }
        let before = self.siblings.successors.insert(me.id, successors.clone()).unwrap_or_default();
        let told = std::mem::replace(&mut self.siblings.told_of_successors, present.len());
        if before != successors || told != present.len() && !successors.is_empty() {
            for sibling in present {
                self.send_to_sibling(*sibling, SiblingMessage::Successors(successors.clone()));
            }
        }
    }

    /// The process that should get all masters of this one: by its ready replicas, then by machine. There is none if a
    /// third process has masters, because the votes of such a cluster should stay spread.
    fn heir(&self) -> Option<ProcessId> {
        let told = |core: NodeIndex| self.siblings.successors.get(&self.nodes[core].id);
        let cores = self.each_sibling().chain([self.me]);
        let masters: Vec<&Successors> = cores.filter_map(told).filter(|told| !told.is_empty()).collect();
        let rank = |replica: &NodeIndex| {
            let process = self.nodes[*replica].process?;
            let mut others = self.nodes.iter().filter(|(i, node)| node.is_voter() && !self.is_in_process(*i));
            let ready = masters.iter().map(|told| told.get(&process).map(|is_ready| usize::from(*is_ready)));
            let rank = (ready.sum::<Option<usize>>()?, !self.is_beside_me(*replica), process);
            others.all(|(_, node)| node.process == Some(process)).then_some(rank)
        };
        let best = self.myself().replicas.iter().filter_map(rank).max();
        best.filter(|_| masters.len() > 1).map(|(.., process)| process)
    }

    /// The best replica that was not asked yet: one that is taking over already, then one in the heir, then by machine,
    /// then by offset.
    fn next_successor(&self, now: u64) -> Option<NodeIndex> {
        let asked = &self.leaving.as_ref()?.asked;
        let (replicas, heir) = (self.myself().replicas.iter().copied(), self.heir());
        let is_in_heir = |replica: NodeIndex| heir.is_some() && self.nodes[replica].process == heir;
        replicas
            .filter(|r| self.can_succeed(&self.nodes[*r], now) && !asked.contains(&self.nodes[*r].id))
            .max_by_key(|r| {
                (
                    self.manual.replica == Some(*r),
                    is_in_heir(*r),
                    !self.is_beside_me(*r),
                    self.nodes[*r].offset,
                )
            })
    }

    fn ask_next_successor(&mut self, now: u64) {
        let next = self.next_successor(now);
        let Some(leaving) = &mut self.leaving else { return };
        leaving.successor = next.map(|replica| (self.nodes[replica].id, now));
        let Some(replica) = next else {
            for replica in self.myself().replicas.clone() {
                if self.is_reconnecting(&self.nodes[replica], now) {
                    self.await_reconnection(self.nodes[replica].id, now);
                }
            }
            return;
        };
        leaving.asked.push(self.nodes[replica].id);
        self.log_notice(format!(
            "Asking replica {} to take over before the shutdown.",
            self.nodes[replica].label()
        ));
        self.send_to(replica, self.packet(0, Body::MfStart));
    }

    /// Called at every tick: turns to the next replica if the one that was asked is gone or silent.
    pub(crate) fn check_successor(&mut self, now: u64) {
        let Some((id, asked)) = self.successor() else { return self.check_lagging(now) };
        let is_gone = !self.find_node(id).is_some_and(|node| self.can_succeed(node, now));
        let is_silent = !self.manual.in_progress() && now >= asked + ANSWER_MS;
        if is_gone || (is_silent && self.next_successor(now).is_some()) {
            self.ask_next_successor(now);
        }
    }

    fn await_reconnection(&mut self, replica: NodeId, now: u64) {
        // An in-sync replica has every write, and takes over after the exit. To wait would get it out of the set.
        let waits = !self.has_in_sync_set();
        let Some(leaving) = self.leaving.as_mut().filter(|_| waits) else { return };
        leaving.lagging.push(replica);
        // Further writes would be lost if it does not catch up.
        if !std::mem::replace(&mut leaving.has_paused, true) && self.manual.replica.is_none() {
            self.effects.push_back(Effect::PauseClients { until: Some(now + 2 * RECONNECT_MS) });
        }
    }

    fn check_lagging(&mut self, now: u64) {
        let Some(mut leaving) = self.leaving.take() else { return };
        let is_in_time = now < leaving.since + RECONNECT_MS && self.myself().is_master();
        let present = |id: &NodeId| self.find_node(*id).filter(|node| self.can_succeed(node, now));
        let is_reconnecting =
            |id: &NodeId| self.find_node(*id).is_some_and(|node| self.is_reconnecting(node, now));
        leaving.lagging.retain(|id| is_in_time && (present(id).is_some() || is_reconnecting(id)));
        let ready =
            leaving.lagging.extract_if(.., |id| present(id).is_some_and(|node| !node.is_unready)).next();
        leaving.asked.retain(|id| Some(*id) != ready);
        self.leaving = Some(leaving);
        if ready.is_some() {
            probe::mark(Mark::ShutdownAwaitsReplica);
            self.ask_next_successor(now);
        }
    }

    /// Handles MFSTART from this node's master.
    pub(crate) fn asked_to_take_over(&mut self, master: NodeIndex, now: u64) {
        if self.can_take_over() {
            self.log_notice("Manual failover requested by my primary, which is shutting down.".into());
            self.start_graceful_failover(master, Cause::Master, now);
        } else {
            self.decline(master, now);
        }
    }

    /// Whether this replica may start a manual failover that no operator has ordered.
    pub(crate) fn can_take_over(&self) -> bool {
        self.replication.link_up && self.is_willing() && !self.is_out_of_sync()
    }

    fn decline(&mut self, master: NodeIndex, now: u64) {
        if self.nodes[master].is_ringmaster {
            let not_yet = u8::from(self.is_willing()) * own_flag::NOT_YET;
            self.send_flagged_pong(&[master], own_flag::DECLINES | not_yet, &[], now);
        }
    }

    /// Handles the word of `replica` that it will not take over.
    pub(crate) fn takeover_declined(&mut self, replica: NodeIndex, flags: u8, now: u64) {
        let id = self.nodes[replica].id;
        if flags & own_flag::STALE != 0 && flags & own_flag::NOT_YET != 0 {
            return self.restart.iter_mut().for_each(|restart| restart.volunteer = Some(id));
        }
        // The handover of a shutdown is declined for lack of a link, whatever data the replica has. That answer can be so late
        // that it reaches the next process.
        if let Some(restart) = self.restart.as_mut().filter(|_| flags & own_flag::STALE != 0) {
            restart.declined.insert(id);
        }
        if self.successor().is_some_and(|(id, _)| id == self.nodes[replica].id) {
            self.log_notice(format!("Replica {} is unable to take over.", self.nodes[replica].label()));
            if flags & own_flag::NOT_YET != 0 {
                self.await_reconnection(id, now);
            }
            self.ask_next_successor(now);
        }
    }
}
