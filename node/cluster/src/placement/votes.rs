//! Which node of each shard is its master, so that no zone has half of the votes, and the machines have about the same
//! number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{FEWEST_TO_LOSE_ONE, Place};

/// The master for each of the `shards`. It is the first node unless another one spreads the votes better.
pub fn spread_votes<T: Copy>(shards: &[Vec<T>], place: impl Fn(T) -> Place) -> Vec<T> {
    let places: Vec<Vec<Place>> =
        shards.iter().map(|nodes| nodes.iter().map(|node| place(*node)).collect()).collect();
    let machines: BTreeSet<Place> = places.iter().flatten().copied().collect();
    let zones: BTreeSet<usize> = machines.iter().map(|place| place.zone).collect();
    let limit = if zones.len() < FEWEST_TO_LOSE_ONE { usize::MAX } else { (shards.len() - 1) / 2 };
    let len = machines.iter().map(|place| place.machine.max(place.zone) + 1).max().unwrap_or(0);
    let mut masters = vec![0; shards.len()];
    loop {
        let (mut of_zone, mut of_machine) = (vec![0; len], vec![0; len]);
        for (shard, master) in places.iter().zip(&masters) {
            let Place { machine, zone } = shard[*master];
            of_zone[zone] += 1;
            of_machine[machine] += 1;
        }
        // What the last vote of a machine costs, and what one more would.
        let burden =
            |at: Place, more: usize| (of_zone[at.zone] + more > limit, of_machine[at.machine] + more);
        let gains = |from: Place, to: Place| match from.zone == to.zone {
            true => burden(to, 1).1 < burden(from, 0).1,
            false => burden(to, 1) < burden(from, 0),
        };
        let mut givers: Vec<Place> =
            machines.iter().copied().filter(|from| machines.iter().any(|to| gains(*from, *to))).collect();
        givers.sort_by_key(|giver| Reverse(burden(*giver, 0)));
        let chain =
            |giver| find_chain(&places, &masters, giver, |to| gains(giver, to).then(|| burden(to, 1)));
        let Some(chain) = givers.into_iter().find_map(chain) else {
            return shards.iter().zip(masters).map(|(nodes, master)| nodes[master]).collect();
        };
        chain.into_iter().for_each(|(shard, node)| masters[shard] = node);
    }
}

/// The fewest failovers that take a vote from the machine `giver` to one with the least `burden`. Machines in between get
/// one vote and give another. Each is a shard and the position of its new master.
fn find_chain<B: Ord>(
    shards: &[Vec<Place>],
    masters: &[usize],
    giver: Place,
    burden: impl Fn(Place) -> Option<B>,
) -> Option<Vec<(usize, usize)>> {
    let mut chains = BTreeMap::from([(giver, Vec::new())]);
    let mut queue = VecDeque::from([giver]);
    while let Some(from) = queue.pop_front() {
        for shard in (0..shards.len()).filter(|shard| shards[*shard][masters[*shard]] == from) {
            for (node, to) in shards[shard].iter().enumerate() {
                if !chains.contains_key(to) {
                    chains.insert(*to, [&chains[&from][..], &[(shard, node)]].concat());
                    queue.push_back(*to);
                }
            }
        }
    }
    let ranked = chains.into_iter().filter_map(|(to, chain)| Some((burden(to)?, chain.len(), chain)));
    ranked.min().map(|(.., chain)| chain)
}
