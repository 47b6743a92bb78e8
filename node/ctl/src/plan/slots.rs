//! Which slots move, so that all shards have the same number.

use std::cmp::Reverse;

use base::{SLOT_COUNT, Slot};

use super::shards::Shard;
use super::{Member, Stage, Step};

/// The moves, and the number of slots that each of the `shards` has afterwards.
pub fn even_out(members: &[Member], shards: &[Shard], masters: &[usize]) -> (Stage, Vec<usize>) {
    let present = |shard: usize| shards[shard].owner.map_or(0, |owner| members[owner].slots.len());
    let mut by_size: Vec<usize> = (0..shards.len()).collect();
    by_size.sort_by_key(|shard| Reverse(present(*shard)));
    let mut sizes = vec![SLOT_COUNT / shards.len(); shards.len()];
    by_size[..SLOT_COUNT % shards.len()].iter().for_each(|shard| sizes[*shard] += 1);
    let kept =
        |owner: usize| shards.iter().position(|it| it.owner == Some(owner)).map_or(0, |shard| sizes[shard]);
    let mut surplus = (0..members.len())
        .flat_map(|owner| members[owner].slots.iter().skip(kept(owner)).map(move |slot| (owner, slot)));
    let mut moves = Vec::new();
    for shard in 0..shards.len() {
        let taken: Vec<(usize, Slot)> =
            surplus.by_ref().take(sizes[shard].saturating_sub(present(shard))).collect();
        moves.extend(taken.chunk_by(|one, next| one.0 == next.0).map(|run| Step::Move {
            slots: run.iter().map(|(_, slot)| *slot).collect(),
            from: run[0].0,
            to: shards[shard].owner.unwrap_or(masters[shard]),
        }));
    }
    (moves, sizes)
}
