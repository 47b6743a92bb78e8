//! Carries plans out on a model of a cluster.

use base::{Random, SLOT_COUNT};

use super::*;

struct Model {
    members: Vec<Member>,
    replicas: usize,
}

impl Model {
    /// A cluster as it forms on machines with these numbers of cores.
    fn formed(cores: &[usize], replicas: usize) -> Option<Model> {
        let mut model = Model { members: Vec::new(), replicas };
        let machines: Vec<Vec<usize>> = cores.iter().map(|count| model.add_machine(*count)).collect();
        let machines = Vec::from_iter(machines.into_iter().map(|it| (model.members[it[0]].place(), it)));
        let shards = cluster::plan_shards(&machines, replicas)?;
        for (shard, (first, last)) in shards.iter().zip(cluster::share_slots(shards.len())) {
            model.members[shard[0]].slots.extend(first, last);
            shard[1..].iter().for_each(|node| model.members[*node].master = Some(shard[0]));
        }
        Some(model)
    }

    fn add_machine(&mut self, cores: usize) -> Vec<usize> {
        let (first, machine) = (self.members.len(), self.members.last().map_or(0, |last| last.machine + 1));
        self.members.resize(first + cores, Member { machine, zone: machine, ..Member::default() });
        (first..first + cores).collect()
    }

    fn remove_machine(&mut self, machine: usize) {
        self.members.iter_mut().for_each(|member| member.leaves |= member.machine == machine);
    }

    fn head(&self, node: usize) -> usize {
        self.members[node].master.unwrap_or(node)
    }

    /// Makes `node` and its replicas replicas of `master`.
    fn attach(&mut self, node: usize, master: usize) {
        for other in 0..self.members.len() {
            if other != master && (other == node || self.members[other].master == Some(node)) {
                self.members[other].master = Some(master);
            }
        }
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Detach(node) => self.members[node].master = None,
            Step::Replicate { node, of } => {
                assert!(self.members[node].slots.is_empty() && self.head(of) != node, "{step:?}");
                self.attach(node, self.head(of));
            }
            Step::Promote(node) => {
                let old = self.members[node].master.take().expect("it is a replica");
                self.members[node].slots = std::mem::take(&mut self.members[old].slots);
                self.attach(old, node);
            }
            Step::Move { ref slots, from, to } => {
                let (from, to) = (self.head(from), self.head(to));
                assert!(
                    self.machines_of(to) > self.replicas || !self.members[to].slots.is_empty(),
                    "{step:?}"
                );
                assert!(
                    slots
                        .iter()
                        .all(|slot| self.members[from].slots.remove(slot)
                            && self.members[to].slots.insert(slot))
                );
                // As the server does.
                if self.members[from].slots.is_empty()
                    && self.members[from].machine != self.members[to].machine
                {
                    self.attach(from, to);
                }
            }
        }
    }

    fn machines_of(&self, master: usize) -> usize {
        let nodes = (0..self.members.len()).filter(|node| self.head(*node) == master);
        nodes.map(|node| self.members[node].machine).collect::<BTreeSet<_>>().len()
    }

    fn owners(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|node| !self.members[*node].slots.is_empty()).collect()
    }

    /// Runs at most `steps` steps of a new plan. Returns how many ran.
    fn run(&mut self, steps: usize) -> usize {
        let plan = plan(&self.members, self.replicas).unwrap();
        let steps: Vec<&Step> = plan.stages.iter().flatten().take(steps).collect();
        for step in &steps {
            self.apply(step);
            assert!(
                self.owners().iter().all(|owner| self.machines_of(*owner) > self.replicas),
                "{step:?} drops a copy"
            );
        }
        steps.len()
    }

    /// The votes of each machine that stays.
    fn votes(&self) -> Vec<usize> {
        let machines: BTreeSet<usize> =
            self.members.iter().filter(|it| !it.leaves).map(|it| it.machine).collect();
        let votes =
            |machine| self.owners().iter().filter(|owner| self.members[**owner].machine == machine).count();
        machines.into_iter().map(votes).collect()
    }

    fn check_even(&self) {
        let owners = self.owners();
        let sizes = || owners.iter().map(|owner| self.members[*owner].slots.len());
        assert!(sizes().sum::<usize>() == SLOT_COUNT && sizes().max().unwrap() - sizes().min().unwrap() <= 1);
        assert!(
            (0..self.members.len())
                .all(|node| self.members[node].leaves || owners.contains(&self.head(node)))
        );
        for owner in &owners {
            let staying = (0..self.members.len())
                .filter(|node| self.head(*node) == *owner && !self.members[*node].leaves);
            let machines: BTreeSet<usize> = staying.map(|node| self.members[node].machine).collect();
            assert!(!self.members[*owner].leaves && machines.len() > self.replicas);
        }
    }
}

#[test]
fn a_new_cluster_needs_no_step() {
    for (machines, cores, replicas) in
        (1..=7).flat_map(|m| (1..=8).flat_map(move |c| (0..3).map(move |r| (m, c, r))))
    {
        // Spare cores are placed by a simpler rule there.
        let has_no_spares = |model: &Model| model.owners().len() * (replicas + 1) == machines * cores;
        if let Some(mut model) = Model::formed(&vec![cores; machines], replicas).filter(has_no_spares) {
            let steps = model.run(usize::MAX);
            assert_eq!(steps, 0, "{machines} machines of {cores} cores, {replicas} replicas");
        }
    }
}

#[test]
fn a_replacement_moves_no_slot_and_no_other_replica() {
    let mut model = Model::formed(&[32; 5], 1).unwrap();
    model.remove_machine(2);
    let new = model.add_machine(32);
    let plan = plan(&model.members, 1).unwrap();
    let is_needed = |step: &Step| match step {
        Step::Replicate { node, .. } => new.contains(node),
        step => matches!(step, Step::Promote(_)),
    };
    assert_eq!(plan.stages.concat().iter().filter(|step| !is_needed(step)).count(), 0);
    model.run(usize::MAX);
    assert_eq!(model.votes(), [16; 5]);
}

#[test]
fn too_few_machines_are_refused() {
    let mut model = Model::formed(&[2, 2], 1).unwrap();
    model.remove_machine(0);
    assert!(plan(&model.members, 1).is_err_and(|why| why.contains("--replicas")));
    assert!(plan(&model.members, 0).is_ok());
}

#[test]
fn any_change_ends_even_and_keeps_all_copies_however_often_it_is_interrupted() {
    for seed in 0..600 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut below = |end: usize| random.below(end as u64) as usize;
        let (replicas, usual, are_equal) = (below(3), 1 + below(6), below(2) == 0);
        let count = replicas + 2 + below(4);
        let cores: Vec<usize> =
            (0..count + 3).map(|_| if are_equal { usual } else { 1 + below(6) }).collect();
        let mut model = Model::formed(&cores[..count], replicas).unwrap();
        let added = below(3);
        cores[count..count + added].iter().for_each(|cores| _ = model.add_machine(*cores));
        (0..below(count + added - replicas).min(2)).for_each(|_| model.remove_machine(below(count)));
        (0..below(6)).for_each(|_| _ = model.run(below(8)));
        model.run(usize::MAX);
        assert_eq!(model.run(usize::MAX), 0);
        model.check_even();
        let votes = model.votes();
        assert!(!are_equal || votes.iter().max().unwrap() - votes.iter().min().unwrap() <= 1, "{votes:?}");
    }
}

#[test]
fn a_cluster_that_has_formed_without_zones_is_spread_over_them() {
    for seed in 0..300 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut below = |end: usize| random.below(end as u64) as usize;
        let (replicas, cores) = (1 + below(2), 3 + below(4));
        let names = Vec::from_iter((0..4 + below(6)).map(|_| ["a", "b", "c", "d"][below(4)]));
        let places = Place::of_machines(&names);
        let mut model = Model::formed(&vec![cores; names.len()], replicas).unwrap();
        model.members.iter_mut().for_each(|member| member.zone = places[member.machine].zone);
        plan(&model.members, replicas).unwrap().stages.concat().iter().for_each(|step| model.apply(step));
        assert_eq!(model.run(usize::MAX), 0);
        model.check_even();
        let (owners, zone) = (model.owners(), |node: usize| model.members[node].zone);
        let zones = BTreeSet::from_iter(places.iter().map(|place| place.zone)).len();
        for owner in &owners {
            let shard = (0..model.members.len()).filter(|node| model.head(*node) == *owner);
            assert!(BTreeSet::from_iter(shard.map(zone)).len() >= zones.min(replicas + 1), "{names:?}");
            let votes = owners.iter().filter(|other| zone(**other) == zone(*owner)).count();
            assert!(zones < 3 || votes * 2 < owners.len(), "{names:?}: {votes} of {}", owners.len());
        }
    }
}
