//! Which shard each node belongs to.
//!
//! In this order: each shard is on enough machines, the nodes of a machine are in different shards, and the shards have the
//! same size. Beginning with the present layout, one node at a time moves while that improves any of these.

use std::cmp::Reverse;

use super::Member;
use crate::Result;
use crate::console::counted;

/// A shard of the planned layout.
#[derive(Debug, Default)]
pub struct Shard {
    /// Its present master, if it has slots. That may be a node that leaves.
    pub owner: Option<usize>,
    /// The nodes that stay.
    pub nodes: Vec<usize>,
    /// How many of them each machine has.
    on_machine: Vec<i64>,
    machines: usize,
}

/// By how much a change makes a shard worse, in the three respects.
type Cost = [i64; 3];

impl Shard {
    /// Its nodes, with the present master first.
    pub fn candidates(&self) -> Vec<usize> {
        let mut nodes = self.nodes.clone();
        nodes.sort_by_key(|node| Some(*node) != self.owner);
        nodes
    }

    fn add(&mut self, node: usize, machine: usize) {
        self.machines += usize::from(self.on_machine[machine] == 0);
        self.on_machine[machine] += 1;
        self.nodes.push(node);
    }

    fn remove(&mut self, node: usize, machine: usize) {
        self.on_machine[machine] -= 1;
        self.machines -= usize::from(self.on_machine[machine] == 0);
        self.nodes.retain(|other| *other != node);
    }

    fn cost_of_adding(&self, machine: usize, replicas: usize) -> Cost {
        let is_needed = self.on_machine[machine] == 0 && self.machines <= replicas;
        [-i64::from(is_needed), self.on_machine[machine], self.nodes.len() as i64]
    }

    /// What it has cost to add the last node of `machine`.
    fn cost_of_having(&self, machine: usize, replicas: usize) -> Cost {
        let is_needed = self.on_machine[machine] == 1 && self.machines <= replicas + 1;
        [-i64::from(is_needed), self.on_machine[machine] - 1, self.nodes.len() as i64 - 1]
    }
}

/// The shards, with all nodes that stay.
pub fn assign(members: &[Member], replicas: usize) -> Result<Vec<Shard>> {
    let machines = members.iter().map(|member| member.machine + 1).max().unwrap_or(0);
    let staying = || (0..members.len()).filter(|node| !members[*node].leaves);
    let mut by_machine = vec![Vec::new(); machines];
    staying().for_each(|node| by_machine[members[node].machine].push(node));
    by_machine.retain(|nodes| !nodes.is_empty());
    if by_machine.is_empty() {
        return Err("No machine would be left.".to_owned());
    }
    let Some(count) = cluster::plan_shards(&by_machine, replicas).map(|shards| shards.len()) else {
        return Err(format!(
            "{} for each master would need {}, and there would be {}. Use --replicas to have fewer.",
            counted(replicas, "replica"),
            counted(replicas + 1, "machine"),
            by_machine.len()
        ));
    };
    let mut shards = present_shards(members, machines, replicas);
    shards.resize_with(count, || Shard { on_machine: vec![0; machines], ..Shard::default() });
    let mut home = vec![None; members.len()];
    (0..count).for_each(|at| shards[at].nodes.iter().for_each(|node| home[*node] = Some(at)));
    let mut is_moved = vec![false; members.len()];
    let best_for = |shards: &[Shard], node: usize| {
        let costs = shards.iter().map(|shard| shard.cost_of_adding(members[node].machine, replicas));
        costs.zip(0..).min().expect("there is a shard")
    };
    for node in staying() {
        if home[node].is_none() {
            let (_, to) = best_for(&shards, node);
            shards[to].add(node, members[node].machine);
            (home[node], is_moved[node]) = (Some(to), true);
        }
    }
    loop {
        // A master with slots cannot leave its shard. A node that needs a full sync anyway goes first.
        let improvement =
            staying().filter(|node| home[*node].is_some_and(|at| shards[at].owner != Some(*node)));
        let improvement = improvement.filter_map(|node| {
            let (from, (cost, to)) = (home[node]?, best_for(&shards, node));
            let present = shards[from].cost_of_having(members[node].machine, replicas);
            let change: Cost = std::array::from_fn(|at| cost[at] - present[at]);
            (change < [0; 3]).then_some((!is_moved[node], change, node, from, to))
        });
        let Some((.., node, from, to)) = improvement.min() else { return Ok(shards) };
        shards[from].remove(node, members[node].machine);
        shards[to].add(node, members[node].machine);
        (home[node], is_moved[node]) = (Some(to), true);
    }
}

/// The shards as they are, with those first that are best kept.
fn present_shards(members: &[Member], machines: usize, replicas: usize) -> Vec<Shard> {
    let shard_of = |master: usize| {
        let owner = Some(master).filter(|_| !members[master].slots.is_empty());
        let mut shard = Shard { owner, on_machine: vec![0; machines], ..Shard::default() };
        let is_in = |node: &usize| !members[*node].leaves && members[*node].master.unwrap_or(*node) == master;
        let mut nodes: Vec<usize> = (0..members.len()).filter(is_in).collect();
        nodes.sort_by_key(|node| *node != master);
        nodes.into_iter().for_each(|node| shard.add(node, members[node].machine));
        shard
    };
    let mut shards: Vec<Shard> =
        (0..members.len()).filter(|node| members[*node].master.is_none()).map(shard_of).collect();
    // A single empty node is as good in one shard as in another.
    shards.retain(|shard| shard.owner.is_some() || shard.nodes.len() > 1);
    let slots = |shard: &Shard| shard.owner.map_or(0, |owner| members[owner].slots.len());
    shards.sort_by_key(|shard| {
        Reverse((shard.owner.is_some(), shard.machines.min(replicas + 1), slots(shard)))
    });
    shards
}
