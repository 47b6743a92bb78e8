//! `cluster-role-balance`: replicas take over from their masters until the votes are spread again.
//!
//! A master that was promoted without an operator's order *stands in*. It says so in its packets and in `nodes.conf`. By
//! default only such masters are replaced, so what an operator has moved stays. A master stops standing in when its whole
//! shard is back and nothing is left to move. Otherwise it would later be used to make up for the operator's moves.
//!
//! Every node computes the same moves from the same table, so none has to lead. A move is a manual failover.

use std::collections::BTreeMap;

use base::probe::{self, Mark};

use super::{Place, spread_votes};
use crate::manual_failover::Cause;
use crate::node::{Flags, Node, NodeIndex};
use crate::state::Cluster;

/// The least and the most time for which a step must have been advisable, ms. Other moves become known meanwhile.
const SETTLE_MS: (u64, u64) = (600, 3000);
/// How often the roles are looked at in that time.
const CHECKS: u64 = 3;
/// Time before the second attempt, ms. It doubles, because one that fails has held up the writes of its shard.
const RETRY_MS: u64 = 15_000;
const MOST_DOUBLINGS: u32 = 6;

/// The value of `cluster-role-balance`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BalanceMode {
    /// Nothing is moved.
    Off,
    /// The moves of `Auto` are only logged.
    Advise,
    /// Masters that stand in are replaced, by replicas that have been stable for this time, ms.
    Restore(u64),
    /// Any master is replaced.
    Auto,
}

/// This node's part in the balance. Times are in ms since 1970.
#[derive(Debug, Default)]
pub(crate) struct RoleBalance {
    pub(crate) stands_in: bool,
    last_check: u64,
    /// Since when this replica and its process have been without a fault.
    stable_since: Option<u64>,
    /// Since when this replica should take over, or this master should stop standing in.
    due_since: Option<u64>,
    attempts: u32,
    next_attempt: u64,
    is_advised: bool,
}

impl Cluster {
    /// Whether `node` is a master that stands in.
    pub(crate) fn stands_in(&self, node: &Node) -> bool {
        // `own_flag::STANDS_IN` shares the bit.
        node.is_voter() && if node.is_myself() { self.role_balance.stands_in } else { node.is_unready }
    }

    /// Called when this replica is about to replace `master`.
    pub(crate) fn note_promotion(&mut self, master: NodeIndex) {
        let stands_in = match self.manual.cause {
            _ if self.config.is_group => false,
            Cause::Operator => false,
            Cause::Balance => !self.is_shard_complete(),
            Cause::Master => !self.manual.in_progress() || !self.has_masters_together(master),
        };
        self.role_balance = RoleBalance { stands_in, ..RoleBalance::default() };
    }

    /// Whether the operator had put all masters into the process of `master`, which is passing them to this one (`leaving`).
    fn has_masters_together(&self, master: NodeIndex) -> bool {
        let is_with_master =
            |node: &Node| node.process.is_some() && node.process == self.nodes[master].process;
        self.nodes.iter().filter(|(_, node)| node.is_voter()).all(|(index, node)| {
            let is_near = index == master || node.sibling || !node.has_sent_packet || is_with_master(node);
            is_near && !self.stands_in(node)
        })
    }

    /// Whether all nodes of this shard are reachable and have their roles.
    fn is_shard_complete(&self) -> bool {
        let mut shard = self.nodes().filter(|node| node.shard_id == self.myself().shard_id);
        shard.all(|node| node.has_role() && !node.is_unreachable())
    }

    /// The replicas that should take over: from `any` master, or only from those that stand in. `None` while a master is
    /// missing.
    fn takeovers(&self, any: bool) -> Option<Vec<NodeIndex>> {
        let places =
            self.machines().into_iter().flat_map(|(at, nodes)| nodes.into_iter().map(move |it| (it, at)));
        let places: BTreeMap<NodeIndex, Place> = places.collect();
        let is_able = |replica: &NodeIndex| {
            let node = &self.nodes[*replica];
            places.contains_key(replica)
                && (node.is_ringmaster || node.is_myself())
                && !node.flags.has(Flags::NOFAILOVER)
        };
        let mut masters = self.nodes.select(Node::is_voter);
        // An order that the moves themselves do not change.
        masters.sort_by_key(|master| self.nodes[*master].shard_id);
        let choices = |master: NodeIndex| {
            let node = &self.nodes[master];
            let replicas =
                node.replicas.iter().copied().filter(|it| (any || self.stands_in(node)) && is_able(it));
            places.contains_key(&master).then(|| [master].into_iter().chain(replicas).collect())
        };
        let shards: Vec<Vec<NodeIndex>> = masters.into_iter().map(choices).collect::<Option<_>>()?;
        let chosen = spread_votes(&shards, |node| places[&node]).into_iter();
        Some(chosen.filter(|node| self.nodes[*node].is_replica()).collect())
    }

    /// Whether this replica should take over, or this master should stop standing in.
    fn has_step(&self, mode: BalanceMode) -> bool {
        let Some(master) = self.myself().master else {
            return self.role_balance.stands_in
                && self.is_shard_complete()
                && self.takeovers(false).is_some_and(|all| all.is_empty());
        };
        let any = match mode {
            BalanceMode::Restore(_) if self.stands_in(&self.nodes[master]) => false,
            BalanceMode::Restore(_) | BalanceMode::Off => return false,
            BalanceMode::Advise | BalanceMode::Auto => true,
        };
        self.role_balance.stable_since.is_some()
            && self.takeovers(any).is_some_and(|all| all.contains(&self.me))
    }

    /// Whether this machine is to give masters away too, and would hold half of the votes if it took its new ones before that.
    fn must_give_first(&self, mode: BalanceMode) -> bool {
        let moves = self.takeovers(mode == BalanceMode::Auto).unwrap_or_default();
        self.machines().into_iter().filter(|(_, here)| here.contains(&self.me)).any(|(_, here)| {
            let votes =
                here.iter().filter(|node| self.nodes[**node].is_voter() || moves.contains(node)).count();
            let mut replaced = moves.iter().filter_map(|node| self.nodes[*node].master);
            2 * votes >= self.size() && replaced.any(|master| here.contains(&master))
        })
    }

    /// Called periodically. `is_fit` says whether the server could take writes as a master.
    pub fn balance_roles(&mut self, mode: BalanceMode, is_fit: bool, now: u64) {
        let delay = if let BalanceMode::Restore(delay) = mode { delay } else { SETTLE_MS.1 };
        let (settle, since_check) =
            (delay.clamp(SETTLE_MS.0, SETTLE_MS.1), now.saturating_sub(self.role_balance.last_check));
        let has_stalled = since_check > settle + self.config.node_timeout / 2;
        let is_well = is_fit && !has_stalled && self.is_ok() && self.can_take_over();
        self.role_balance.stable_since.take_if(|_| !is_well);
        if since_check < settle / CHECKS {
            return;
        }
        self.role_balance.last_check = now;
        let is_stable = is_well && self.each_sibling().all(|core| !self.nodes[core].is_unreachable());
        self.role_balance.stable_since = is_stable.then_some(self.role_balance.stable_since.unwrap_or(now));
        let has_step = self.is_ok() && self.has_step(mode);
        let balance = &mut self.role_balance;
        balance.due_since = has_step.then_some(balance.due_since.unwrap_or(now));
        balance.is_advised &= has_step;
        if balance.due_since.is_none_or(|since| now < since + settle) {
            return;
        }
        let has_waited = balance.stable_since.is_some_and(|since| now >= since + delay);
        // The other moves may never come.
        let is_patient = balance.due_since.is_some_and(|since| now < since + delay + RETRY_MS);
        match self.myself().master {
            None => {
                (self.role_balance.stands_in, self.todo.announce) = (false, true);
                self.save_later(false);
            }
            Some(_) if mode == BalanceMode::Advise => self.advise_takeover(),
            Some(_) if is_patient && self.must_give_first(mode) => probe::mark(Mark::BalanceGivesFirst),
            Some(master) if has_waited => self.try_takeover(master, now),
            Some(_) => {}
        }
        self.finish(now);
    }

    fn try_takeover(&mut self, master: NodeIndex, now: u64) {
        let moves_slots =
            self.has_open_slots() || !self.slots.grants.is_empty() || !self.slots.offers.is_empty();
        // The writes of the shard pause until this replica has caught up.
        if now < self.role_balance.next_attempt
            || self.manual.in_progress()
            || moves_slots
            || !self.was_in_step_at(now)
        {
            return;
        }
        probe::mark(Mark::ReplicaRestoresBalance);
        self.role_balance.next_attempt = now + (RETRY_MS << self.role_balance.attempts.min(MOST_DOUBLINGS));
        self.role_balance.attempts += 1;
        self.log_routine(
            "Starting a failover to rebalance roles: the machine of my primary runs too many primaries."
                .into(),
        );
        self.start_graceful_failover(master, Cause::Balance, now);
    }

    fn advise_takeover(&mut self) {
        if !std::mem::replace(&mut self.role_balance.is_advised, true) {
            let port = self.myself().main_port(self.config.tls_cluster);
            self.log_warning(format!(
                "The machine of my primary runs too many primaries. Send CLUSTER FAILOVER to this replica \
                 (port {port}), or set cluster-role-balance to auto."
            ));
        }
    }
}
