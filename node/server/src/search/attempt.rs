//! One attempt at a command on the whole cluster: whom it asks, the order of its rounds, and the check of their slots.

use std::collections::BTreeMap;

use ::search::{Collected, Collector, Fault, Order, Report, Results, Step, Task};
use base::NodeId;
use base::probe::{self, Mark};
use cluster::{Cluster, Node, Owner};
use runtime::allocator;

use crate::core::Core;
use crate::route::NOT_SERVED;
use crate::search::rounds::Rounds;
use crate::search::slices::{Exempt, Slice, Status};
use crate::search::{lasting, passing};

fn is_elsewhere(cluster: &Cluster, node: &Node) -> bool {
    !node.sibling && node.id != cluster.my_id()
}

/// A node of each other process that has slots, or one of the `targets`. The choice is random, because that node merges.
pub(super) fn peers(core: &mut Core, targets: &[NodeId]) -> Vec<NodeId> {
    let mut chosen = BTreeMap::new();
    for node in core.cluster.nodes().filter(|node| is_elsewhere(&core.cluster, node)) {
        if node.serves_slots() || targets.contains(&node.id) {
            let drawn = (core.random.next_u64(), node.id);
            let best = chosen.entry(node.process.ok_or(node.id)).or_insert(drawn);
            *best = drawn.max(*best);
        }
    }
    chosen.into_values().map(|(_, node)| node).collect()
}

/// Whether a client searches the replicas of this process. They must have all slots. A client that does not `accept_lag`
/// searches the masters, if they can be asked.
pub(super) fn uses_replicas(cluster: &Cluster, accepts_lag: bool) -> bool {
    let masters = || cluster.nodes().filter(|node| node.serves_slots());
    let is_here = |master: &Node| {
        let owner = master.slots.iter().next().map(|slot| cluster.owner(slot));
        matches!(owner, Some(Owner::Node(master)) if cluster.is_answered_in_process(master))
    };
    cluster.is_process_of_replicas()
        && masters().all(is_here)
        && (accepts_lag || masters().any(|node| node.takes_calls() == Some(false)))
}

pub(super) struct Attempt {
    pub(super) rounds: Rounds,
    collector: Collector,
    has_checked_slots: bool,
    pub(super) results: Option<Results>,
    /// The targets of the split slots. One that has no slots yet is known only from the reports.
    pub(super) targets: Vec<NodeId>,
}

impl Attempt {
    /// Begins the first round. A deletion always `pins`, so that all parts admit it before any of them writes.
    pub(super) fn begin(core: &mut Core, mut rounds: Rounds, pins: bool, slice: Slice) -> Attempt {
        let task = &rounds.inquiry.task;
        let step = if pins || matches!(task, Task::Delete) { Step::Pin } else { task.first_step() };
        let collector = Collector::new(task);
        rounds.begin(core, Order { step, ..Order::default() }, slice);
        Attempt { rounds, collector, has_checked_slots: false, results: None, targets: Vec::new() }
    }

    /// When it has ended, it has its results.
    pub(super) fn advance(&mut self, core: &mut Core, slice: Slice) -> Result<Status, Fault> {
        let (goes_on, mut has_begun_round) = (&mut slice.timer(), false);
        loop {
            let mut next = match self.rounds.poll(core)? {
                Some(report) => self.take(core, report)?,
                None if self.rounds.is_open() => return Ok(Status::Waits),
                None => None,
            };
            if next.is_none() {
                let inquiry = &self.rounds.inquiry;
                let (collected, bytes) = allocator::measure_allocation(|| {
                    self.collector.work(&inquiry.task, &inquiry.definition, goes_on)
                });
                self.rounds.exempt.add(core, bytes);
                match collected? {
                    Collected::All(results) => {
                        self.results = Some(results);
                        return Ok(Status::Ended);
                    }
                    Collected::NeedsRound if !has_begun_round || goes_on() => next = Some(Order::default()),
                    Collected::NeedsRound | Collected::Paused => {}
                }
            }
            Exempt::check(core)?;
            let Some(order) = next else { return Ok(Status::Paused) };
            self.rounds.begin(core, order, slice);
            has_begun_round = true;
        }
    }

    pub(super) fn give_up(mut self, core: &mut Core) {
        self.rounds.end(core, self.collector.into_remains());
    }

    /// Returns the order that must follow at once.
    fn take(&mut self, core: &Core, mut report: Report) -> Result<Option<Order>, Fault> {
        if !std::mem::replace(&mut self.has_checked_slots, true) {
            self.check_slots(&core.cluster, &mut report)?;
        }
        let order = Order::default();
        Ok(match self.rounds.step {
            Some(Step::Pin) => {
                Some(Order { step: self.rounds.inquiry.task.first_step(), splits: report.splits, ..order })
            }
            Some(Step::Count) => Some(Order { statistics: report.statistics, ..order }),
            Some(Step::Find) => {
                let confirms = !report.has_more && !self.rounds.is_over();
                self.collector.merge.add(report)?;
                confirms.then_some(Order { step: Step::Confirm, ..order })
            }
            _ => None,
        })
    }

    fn check_slots(&mut self, cluster: &Cluster, report: &mut Report) -> Result<(), Fault> {
        self.targets = report.splits.iter().map(|split| split.target).collect();
        if !self.targets.is_empty() {
            probe::mark(Mark::SearchMeetsSplitSlot);
        }
        let lacks_target = report
            .splits
            .iter()
            .find(|split| !report.masters.contains(&split.target))
            .map(|split| split.slot);
        match report.miscounted_slot().or(lacks_target) {
            None => Ok(()),
            Some(slot) if cluster.owner(slot) == Owner::None => Err(lasting(NOT_SERVED)),
            Some(slot) => Err(passing(format!(
                "TRYAGAIN a search needs all slots, and slot {slot} is changing its node"
            ))),
        }
    }
}
