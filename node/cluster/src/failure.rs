//! Failure detection: suspicion (PFAIL), failure reports, the FAIL flag and its removal.
//!
//! A suspicion of one node proves nothing, because the problem may be that node's own link. So a node is flagged FAIL
//! only when this node suspects it and a majority of the voting masters reported it within the report window (two node
//! timeouts). FAIL is then sent to all nodes at once (cluster specification, "Failure detection").

use base::NodeId;

use crate::command_error::CommandError;
use crate::node::{FailureReport, Flags, NodeIndex};
use crate::state::Cluster;
use crate::wire::{Body, own_flag};

/// How long a failure report is valid, in node timeouts.
const REPORT_VALIDITY: u64 = 2;
/// How long a master with slots and replicas stays flagged FAIL after it is reachable again, in node timeouts.
const FAIL_UNDO: u64 = 2;
/// How many reports about one node are logged. All would be a line for each voter and each lost node.
const LOGGED_REPORTS: usize = 4;

impl Cluster {
    /// Flags `node` as PFAIL, because this node cannot reach it.
    pub(crate) fn suspect(&mut self, node: NodeIndex, now: u64) {
        if self.nodes[node].is_unreachable() {
            return;
        }
        self.nodes[node].flags.set(Flags::PFAIL, true);
        let label = self.nodes[node].label();
        self.log_routine(format!("NODE {label} possibly failing."));
        self.todo.update_state = true;
        self.fail_if_agreed(&[node], now);
        self.notify_collectors(now);
    }

    /// Records a failure report by a voting master. The caller checks for a majority after all reports of a packet.
    pub(crate) fn failure_reported(&mut self, node: NodeIndex, by: NodeIndex, now: u64) {
        let reports = &mut self.nodes[node].reports;
        match reports.binary_search_by_key(&by, |report| report.from) {
            Ok(known) => reports[known].at = now,
            Err(place) => {
                reports.insert(place, FailureReport { from: by, at: now });
                if reports.len() > LOGGED_REPORTS {
                    return;
                }
                let (reporter, about) = (self.nodes[by].label(), self.nodes[node].label());
                self.log_routine(format!("Node {reporter} reported node {about} as not reachable."));
            }
        }
    }

    /// Removes the failure report of a voting master that can reach `node` again.
    pub(crate) fn failure_withdrawn(&mut self, node: NodeIndex, by: NodeIndex, now: u64) {
        let Ok(at) = self.nodes[node].reports.binary_search_by_key(&by, |report| report.from) else { return };
        self.nodes[node].reports.remove(at);
        self.expire_reports(node, now);
        if self.nodes[node].reports.len() >= LOGGED_REPORTS {
            return;
        }
        let (reporter, about) = (self.nodes[by].label(), self.nodes[node].label());
        self.log_routine(format!("Node {reporter} reported node {about} is back online."));
    }

    fn expire_reports(&mut self, node: NodeIndex, now: u64) {
        let window = self.config.node_timeout * REPORT_VALIDITY;
        self.nodes[node].reports.retain(|report| now.saturating_sub(report.at) <= window);
    }

    /// CLUSTER COUNT-FAILURE-REPORTS.
    ///
    /// # Errors
    /// The node is unknown.
    pub fn count_failure_reports(&mut self, id: &str, now: u64) -> Result<usize, CommandError> {
        let node = self.find_by_text(id).ok_or_else(|| CommandError::UnknownNode(id.into()))?;
        self.expire_reports(node, now);
        Ok(self.nodes[node].reports.len())
    }

    /// Changes PFAIL to FAIL for the suspects that a majority reported.
    pub(crate) fn fail_if_agreed(&mut self, suspects: &[NodeIndex], now: u64) {
        if suspects.is_empty() {
            return;
        }
        let needed = self.quorum() - usize::from(self.myself().is_voter());
        for &node in suspects {
            if !self.nodes[node].flags.has(Flags::PFAIL) || self.nodes[node].reports.len() < needed {
                continue;
            }
            self.expire_reports(node, now);
            // A voter may have lost its slots since its report. And a report from before the node's last answer may be
            // about an earlier failure; if not, it is repeated.
            let row = &self.nodes[node];
            let voters = row
                .reports
                .iter()
                .filter(|r| self.nodes[r.from].is_voter() && r.at >= row.pong_received)
                .count();
            if voters >= needed {
                let label = self.nodes[node].label();
                self.log_routine(format!("Marking node {label} as failing (quorum reached)."));
                self.mark_failed(node, now);
                self.suspicions.verdicts.push(self.nodes[node].id);
            }
        }
    }

    /// Tells all nodes of the failures found in this event. A lost machine is many nodes, so Ringmaster nodes get them
    /// in one packet.
    pub(crate) fn send_verdicts(&mut self, now: u64) {
        let found =
            std::mem::take(&mut self.suspicions.verdicts).into_iter().filter_map(|id| self.nodes.find(id));
        let failed: Vec<NodeIndex> = found.filter(|node| self.nodes[*node].is_failed()).collect();
        if failed.is_empty() {
            return;
        }
        let (together, singly): (Vec<_>, Vec<_>) =
            self.others().into_iter().partition(|node| failed.len() > 1 && self.nodes[*node].is_ringmaster);
        self.send_flagged_pong(&together, own_flag::VERDICTS, &failed, now);
        for node in failed {
            let bytes = self.packet(0, Body::Fail(self.nodes[node].id));
            singly.iter().for_each(|to| self.send_to(*to, bytes.clone()));
        }
    }

    fn mark_failed(&mut self, node: NodeIndex, now: u64) {
        let row = &mut self.nodes[node];
        row.flags.set(Flags::PFAIL, false);
        row.flags.set(Flags::FAIL, true);
        row.fail_time = now;
        self.health.elections_expected = false;
        self.todo.update_state = true;
        self.todo.failover = true;
        // The remaining suspects may have other collectors now.
        self.notify_collectors(now);
        self.save_news_of(node);
    }

    /// Handles a FAIL packet: another node found a majority.
    pub(crate) fn fail_received(&mut self, sender: NodeIndex, about: NodeId, now: u64) {
        let Some(node) = self.nodes.find(about) else { return };
        if node == self.me || self.nodes[node].is_failed() || self.nodes[node].in_handshake() {
            return;
        }
        let (from, label) = (self.nodes[sender].label(), self.nodes[node].label());
        self.log_routine(format!("FAIL message received from {from} about {label}"));
        self.mark_failed(node, now);
    }

    /// Handles an answer of a node: clears PFAIL at once, and FAIL when it is safe.
    pub(crate) fn reachable_again(&mut self, node: NodeIndex, now: u64) {
        let row = &mut self.nodes[node];
        if row.flags.has(Flags::PFAIL) {
            row.flags.set(Flags::PFAIL, false);
            self.todo.update_state = true;
            self.save_news_of(node);
            return;
        }
        let row = &self.nodes[node];
        if !row.is_failed() {
            return;
        }
        let why = if row.is_replica() {
            "replica is reachable again."
        } else if !row.serves_slots() {
            "master without slots is reachable again."
        } else if self.is_irreplaceable(node) && row.probe.gone_since().is_none() {
            // It has not restarted, so it serves at once.
            "master without replicas is reachable again."
        } else if row.fail_time <= self.myself().created {
            // The last process of a cluster that is stopped flags the masters of those that have ended just before it.
            "is reachable, and was flagged before this node started."
        } else if now.saturating_sub(row.fail_time) > self.config.node_timeout * FAIL_UNDO {
            "is reachable again and nobody is serving its slots after some time."
        } else {
            return; // A replica may be about to take over.
        };
        self.clear_failure(node, why);
    }

    /// Whether `node` has slots, and no replica that could take them over.
    pub(crate) fn is_irreplaceable(&self, node: NodeIndex) -> bool {
        self.nodes[node].serves_slots() && self.nodes[node].replicas.is_empty()
    }

    pub(crate) fn clear_failure(&mut self, node: NodeIndex, why: &str) {
        self.nodes[node].flags.set(Flags::FAIL, false);
        let label = self.nodes[node].label();
        self.log_routine(format!("Clear FAIL state for node {label}: {why}"));
        self.todo.update_state = true;
        self.save_news_of(node);
    }
}
