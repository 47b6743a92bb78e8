//! Which shard each node belongs to.
//!
//! In this order: each shard is in enough zones, the nodes of a machine are in different shards, so are the machines of a
//! zone, each shard is on enough machines, and the shards have the same size. Beginning with the present layout, one node at
//! a time moves while that improves any of these. In another order, two shards that must exchange nodes would never begin.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use cluster::Place;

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
    /// How many of these machines each zone has.
    in_zone: Vec<i64>,
    machines: usize,
    zones: usize,
}

/// By how much a change makes a shard worse, in the five respects.
type Cost = [i64; 5];

impl Shard {
    fn new(owner: Option<usize>, machines: usize) -> Shard {
        Shard { owner, on_machine: vec![0; machines], in_zone: vec![0; machines], ..Shard::default() }
    }

    /// Its nodes, with the present master first.
    pub fn candidates(&self) -> Vec<usize> {
        let mut nodes = self.nodes.clone();
        nodes.sort_by_key(|node| Some(*node) != self.owner);
        nodes
    }

    fn add(&mut self, node: usize, Place { machine, zone }: Place) {
        if self.on_machine[machine] == 0 {
            self.zones += usize::from(self.in_zone[zone] == 0);
            self.in_zone[zone] += 1;
            self.machines += 1;
        }
        self.on_machine[machine] += 1;
        self.nodes.push(node);
    }

    fn remove(&mut self, node: usize, Place { machine, zone }: Place) {
        self.on_machine[machine] -= 1;
        if self.on_machine[machine] == 0 {
            self.machines -= 1;
            self.in_zone[zone] -= 1;
            self.zones -= usize::from(self.in_zone[zone] == 0);
        }
        self.nodes.retain(|other| *other != node);
    }

    /// What it costs to add a node at `place`; or what that has cost, if it `is_in` the shard already.
    fn cost(&self, place: Place, is_in: bool, replicas: usize) -> Cost {
        let (own, enough) = (i64::from(is_in), replicas + 1 + usize::from(is_in));
        let (beside, size) = (self.on_machine[place.machine] - own, self.nodes.len() as i64 - own);
        if beside > 0 {
            return [0, beside, 0, 0, size];
        }
        let near = self.in_zone[place.zone] - own;
        [-i64::from(near == 0 && self.zones < enough), 0, near, -i64::from(self.machines < enough), size]
    }
}

/// The shards, with all nodes that stay.
pub fn assign(members: &[Member], replicas: usize) -> Result<Vec<Shard>> {
    let machines = members.iter().map(|member| member.machine + 1).max().unwrap_or(0);
    let staying = || (0..members.len()).filter(|node| !members[*node].leaves);
    let mut by_machine: BTreeMap<Place, Vec<usize>> = BTreeMap::new();
    staying().for_each(|node| by_machine.entry(members[node].place()).or_default().push(node));
    let by_machine = Vec::from_iter(by_machine);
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
    shards.resize_with(count, || Shard::new(None, machines));
    let mut home = vec![None; members.len()];
    (0..count).for_each(|at| shards[at].nodes.iter().for_each(|node| home[*node] = Some(at)));
    let mut is_moved = vec![false; members.len()];
    let best_for = |shards: &[Shard], node: usize| {
        let costs = shards.iter().map(|shard| shard.cost(members[node].place(), false, replicas));
        costs.zip(0..).min().expect("there is a shard")
    };
    for node in staying() {
        if home[node].is_none() {
            let (_, to) = best_for(&shards, node);
            shards[to].add(node, members[node].place());
            (home[node], is_moved[node]) = (Some(to), true);
        }
    }
    loop {
        // A master with slots cannot leave its shard. A node that needs a full sync anyway goes first.
        let improvement =
            staying().filter(|node| home[*node].is_some_and(|at| shards[at].owner != Some(*node)));
        let improvement = improvement.filter_map(|node| {
            let (from, (cost, to)) = (home[node]?, best_for(&shards, node));
            let present = shards[from].cost(members[node].place(), true, replicas);
            let change: Cost = std::array::from_fn(|at| cost[at] - present[at]);
            (change < Cost::default()).then_some((!is_moved[node], change, node, from, to))
        });
        let Some((.., node, from, to)) = improvement.min() else { return Ok(shards) };
        shards[from].remove(node, members[node].place());
        shards[to].add(node, members[node].place());
        (home[node], is_moved[node]) = (Some(to), true);
    }
}

/// The shards as they are, with those first that are best kept.
fn present_shards(members: &[Member], machines: usize, replicas: usize) -> Vec<Shard> {
    let shard_of = |master: usize| {
        let owner = (!members[master].slots.is_empty()).then_some(master);
        let mut shard = Shard::new(owner, machines);
        let is_in = |node: &usize| !members[*node].leaves && members[*node].master.unwrap_or(*node) == master;
        let mut nodes: Vec<usize> = (0..members.len()).filter(is_in).collect();
        nodes.sort_by_key(|node| *node != master);
        nodes.into_iter().for_each(|node| shard.add(node, members[node].place()));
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
