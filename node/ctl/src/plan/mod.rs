//! The steps from the present layout of a cluster to an even one. Nodes and machines are numbers here, and there is no I/O.
//!
//! The number of shards is that of a new cluster on the same machines (`cluster::plan_shards`). Unlike there, as much as
//! possible stays where it is, so an even cluster needs no step, and any state in between leads to an even one.
//!
//! - `shards`: which shard each node belongs to.
//! - `slots`: which slots move.
//! - This file: the order of the steps, in which no shard has copies on fewer machines or zones than it should.

mod shards;
mod slots;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use cluster::{Place, SlotSet};

use crate::Result;
use shards::Shard;

/// A node that answers.
#[derive(Debug, Clone, Default)]
pub struct Member {
    pub machine: usize,
    /// See [`Place::zone`].
    pub zone: usize,
    /// `None` for a master.
    pub master: Option<usize>,
    /// It is a replica of a node that is lost, or of another replica. Its `master` is `None` then.
    pub is_stranded: bool,
    pub slots: SlotSet,
    pub leaves: bool,
}

impl Member {
    fn place(&self) -> Place {
        Place { machine: self.machine, zone: self.zone }
    }
}

/// The master for each of the `shards`. It is the first node unless another one spreads the votes better.
pub fn spread_votes(members: &[Member], shards: &[Vec<usize>]) -> Vec<usize> {
    cluster::spread_votes(shards, |node| members[node].place())
}

/// A change of one node. Where it names a shard, it does so by any of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// A replica drops its keys and becomes a master without slots.
    Detach(usize),
    /// A node without slots becomes a replica in the shard `of`.
    Replicate {
        node: usize,
        of: usize,
    },
    /// A replica replaces its master.
    Promote(usize),
    Move {
        slots: SlotSet,
        from: usize,
        to: usize,
    },
}

/// Steps that may run at the same time.
pub type Stage = Vec<Step>;

/// What is to be done. Afterwards the nodes that leave are not needed.
pub struct Plan {
    pub stages: Vec<Stage>,
    /// The masters then, each with its number of slots.
    pub masters: Vec<(usize, usize)>,
}

/// Plans an even cluster with this many `replicas` for each master.
///
/// # Errors
/// There are too few machines.
pub fn plan(members: &[Member], replicas: usize) -> Result<Plan> {
    let shards = shards::assign(members, replicas)?;
    let masters = spread_votes(members, &Vec::from_iter(shards.iter().map(Shard::candidates)));
    let (mut moves, sizes) = slots::even_out(members, &shards, &masters);
    let mut stages = vec![Vec::new()];
    let mut joins = Vec::new();
    for (shard, &master) in shards.iter().zip(&masters) {
        // A shard without slots is made around its future master.
        let head = shard.owner.unwrap_or(master);
        let others = shard.nodes.iter().filter(|node| **node != head && members[**node].master != Some(head));
        joins.extend(others.map(|node| (*node, Step::Replicate { node: *node, of: head })));
        if members[head].master.is_some() || members[head].is_stranded {
            joins.push((head, Step::Detach(head)));
        }
    }
    let mut order = Order::new(members, &shards, replicas);
    while !joins.is_empty() {
        let mut stage = order.take_ready(&mut joins, false);
        if stage.is_empty() && !order.draining.is_empty() {
            stage = std::mem::take(&mut moves);
            order.end_draining();
        } else if stage.is_empty() {
            // Shards wait for each other's nodes, and no node is to spare.
            stage = order.take_ready(&mut joins, true);
        }
        stages.push(stage);
    }
    let is_promoted = |(shard, master): &(&Shard, &usize)| shard.owner.is_some_and(|owner| owner != **master);
    stages.push(
        shards.iter().zip(&masters).filter(is_promoted).map(|(_, master)| Step::Promote(*master)).collect(),
    );
    stages.push(moves);
    stages.retain(|stage| !stage.is_empty());
    Ok(Plan { stages, masters: masters.into_iter().zip(sizes).collect() })
}

/// Follows which nodes have a copy of which keys, while the steps are put in order.
struct Order<'a> {
    members: &'a [Member],
    replicas: usize,
    /// For each node, the first master of the shard with slots that it is a copy of.
    copy_of: Vec<Option<usize>>,
    /// The masters of shards that give up all their slots, and have not done so yet.
    draining: BTreeSet<usize>,
}

impl Order<'_> {
    fn new<'a>(members: &'a [Member], shards: &[Shard], replicas: usize) -> Order<'a> {
        let has_slots = |node: &usize| !members[*node].slots.is_empty();
        // Nobody waits for a replica that leaves to be in sync, so it does not count.
        let copy_of = |(node, member): (usize, &Member)| match member.master {
            Some(master) => (!member.leaves).then_some(master).filter(has_slots),
            None => Some(node).filter(has_slots),
        };
        let is_dropped = |node: &usize| shards.iter().all(|shard| shard.owner != Some(*node));
        let draining = (0..members.len()).filter(has_slots).filter(is_dropped).collect();
        Order { members, replicas, copy_of: members.iter().enumerate().map(copy_of).collect(), draining }
    }

    fn end_draining(&mut self) {
        let drained = std::mem::take(&mut self.draining);
        self.copy_of.iter_mut().for_each(|owner| *owner = owner.filter(|owner| !drained.contains(owner)));
    }

    /// Whether the shard of `node` has its copies on enough machines and in enough zones without it.
    fn can_spare(&self, node: usize) -> bool {
        let Some(owner) = self.copy_of[node] else { return true };
        let others =
            (0..self.members.len()).filter(|other| *other != node && self.copy_of[*other] == Some(owner));
        let has_enough = |unit: fn(&Member) -> usize| {
            let left: BTreeSet<usize> = others.clone().map(|other| unit(&self.members[other])).collect();
            left.len() > self.replicas || left.contains(&unit(&self.members[node]))
        };
        !self.draining.contains(&owner) && has_enough(|it| it.machine) && has_enough(|it| it.zone)
    }

    /// Takes the steps that can run now. With `must`, that is one step, even if its shard cannot spare the node.
    fn take_ready(&mut self, joins: &mut Vec<(usize, Step)>, must: bool) -> Stage {
        let waiting_heads =
            Vec::from_iter(joins.iter().filter(|(_, step)| matches!(step, Step::Detach(_))).map(|it| it.0));
        let mut stage = Vec::new();
        joins.retain(|(node, step)| {
            let has_master = !matches!(step, Step::Replicate { of, .. } if waiting_heads.contains(of));
            let is_ready = has_master && if must { stage.is_empty() } else { self.can_spare(*node) };
            if is_ready {
                self.copy_of[*node] = None;
                stage.push(step.clone());
            }
            !is_ready
        });
        // They count only for the next stage, which begins when they are in sync.
        for step in &stage {
            if let Step::Replicate { node, of } = *step {
                self.copy_of[node] = self.copy_of[of];
            }
        }
        stage
    }
}
