//! Which node of each shard is its master, so that the machines have about the same number of votes.

use std::collections::{BTreeMap, VecDeque};

use super::Member;

/// The master for each of the `shards`. It is the first node unless another one spreads the votes more evenly.
pub fn spread_votes(members: &[Member], shards: &[Vec<usize>]) -> Vec<usize> {
    let mut masters: Vec<usize> = shards.iter().map(|nodes| nodes[0]).collect();
    loop {
        let mut votes: BTreeMap<usize, usize> = BTreeMap::new();
        masters.iter().for_each(|master| *votes.entry(members[*master].machine).or_default() += 1);
        let mut givers: Vec<usize> = votes.keys().copied().collect();
        givers.sort_by_key(|machine| std::cmp::Reverse(votes[machine]));
        let chain = |giver: usize| {
            let has_room = |machine| votes.get(&machine).unwrap_or(&0) + 1 < votes[&giver];
            find_chain(members, shards, &masters, giver, has_room)
        };
        let Some(chain) = givers.into_iter().find_map(chain) else { return masters };
        chain.into_iter().for_each(|(shard, node)| masters[shard] = node);
    }
}

/// The fewest failovers that take a vote from the machine `giver` to one that `has_room`. Machines in between get one vote
/// and give another. Each is a shard and its new master.
fn find_chain(
    members: &[Member],
    shards: &[Vec<usize>],
    masters: &[usize],
    giver: usize,
    has_room: impl Fn(usize) -> bool,
) -> Option<Vec<(usize, usize)>> {
    let mut chains = BTreeMap::from([(giver, Vec::new())]);
    let mut queue = VecDeque::from([giver]);
    while let Some(from) = queue.pop_front() {
        let own = (0..shards.len()).filter(|shard| members[masters[*shard]].machine == from);
        for (shard, node) in own.flat_map(|shard| shards[shard].iter().map(move |node| (shard, *node))) {
            let to = members[node].machine;
            if !chains.contains_key(&to) {
                let chain = [&chains[&from][..], &[(shard, node)]].concat();
                if has_room(to) {
                    return Some(chain);
                }
                chains.insert(to, chain);
                queue.push_back(to);
            }
        }
    }
    None
}
