//! The walk of defragmentation over a keyspace, in steps of a few allocations.
//!
//! The keys may change between steps. Some allocations are then missed, and the next walk finds them.

use base::Slot;

use super::Keyspace;
use crate::entry::Entry;
use crate::slab::Mover;

/// The position of a walk, and what it has found.
#[derive(Default)]
pub struct DefragWalk {
    /// The number of the slot, and the position in its table.
    slot: u16,
    cursor: u64,
    /// The last slot, unless it walks all.
    last: Option<Slot>,
    /// The collections that take more than one step, with their positions.
    unfinished: Vec<(Slot, Vec<u8>, u128)>,
    /// The number of keys of which something was moved in their first step.
    pub key_hits: u64,
    /// The number of other keys.
    pub key_misses: u64,
}

impl DefragWalk {
    /// A walk through one slot.
    pub fn of_slot(slot: Slot) -> DefragWalk {
        DefragWalk { slot: slot.number(), last: Some(slot), ..DefragWalk::default() }
    }
}

impl Keyspace {
    /// Takes one step, also through hidden slots. Returns false at the end.
    pub fn defragment(&mut self, walk: &mut DefragWalk, mover: &mut Mover) -> bool {
        if let Some((slot, key, cursor)) = walk.unfinished.last_mut() {
            let entry = self.places.table_mut(*slot).table.get_mut(key);
            *cursor = entry.map_or(0, |mut entry| entry.update(|entry| entry.defragment(*cursor, mover)));
            walk.unfinished.pop_if(|(_, _, cursor)| *cursor == 0);
            return true;
        }
        let from = usize::from(walk.slot);
        let hidden = self.totals.hidden.as_ref().and_then(|hidden| hidden.totals.keys.filled().next(from));
        let next = self.next_filled_slot(from).into_iter().chain(hidden).min();
        let Some(slot) = next.filter(|slot| walk.last.is_none_or(|last| *slot <= last)) else { return false };
        let each = |entry: &mut Entry, mover: &mut Mover| {
            let hits = mover.hits;
            let cursor = entry.defragment(0, mover);
            walk.unfinished.extend((cursor != 0).then(|| (slot, entry.key().to_vec(), cursor)));
            *if mover.hits > hits { &mut walk.key_hits } else { &mut walk.key_misses } += 1;
        };
        let cursor = if slot.number() == walk.slot { walk.cursor } else { 0 };
        walk.cursor = self.places.table_mut(slot).table.defragment(cursor, mover, each);
        walk.slot = slot.number() + u16::from(walk.cursor == 0);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Set, ValueType};
    use crate::{SlotSet, Value};

    #[test]
    fn a_walk_reaches_every_key_and_survives_the_loss_of_an_unfinished_one() {
        let (mut keys, mut hidden) = (Keyspace::new(), SlotSet::new());
        let slots = [0, 7, 16383].map(|number| Slot::new(number).unwrap());
        hidden.set(slots[1], true);
        keys.hide_slots(&hidden);
        for (slot, number) in slots.into_iter().flat_map(|slot| (0..500).map(move |number| (slot, number))) {
            keys.set(slot, number.to_string().as_bytes(), Value::Int(number), (number % 2 == 0).then_some(1));
        }
        keys.set(Slot::new(9).unwrap(), b"large", Set::example(3000).into(), None);
        let (mut walk, mut mover) = (DefragWalk::default(), Mover::of_all());
        while keys.defragment(&mut walk, &mut mover) {
            if walk.unfinished.first().is_some_and(|(_, _, cursor)| *cursor > 5) {
                keys.remove(Slot::new(9).unwrap(), b"large");
            }
        }
        assert_eq!((walk.key_hits, walk.key_misses, keys.len()), (1501, 0, 1000));
        assert_eq!(keys.expire_slice(2, 10_000, &mut |_, _| ()).expired, 500, "the marks have stayed");
    }

    #[test]
    fn a_walk_through_one_slot_moves_its_keys_and_names_what_is_too_large() {
        let (mut keys, slots) = (Keyspace::new(), [6, 7, 8].map(|number| Slot::new(number).unwrap()));
        for slot in slots {
            keys.set(slot, b"small", Value::Int(1), None);
            keys.set(slot, b"large", Value::Raw(&vec![0; 1 << 20]), None);
        }
        let (mut walk, mut mover) = (DefragWalk::of_slot(slots[1]), Mover::of_all());
        while keys.defragment(&mut walk, &mut mover) {}
        assert_eq!(walk.key_hits + walk.key_misses, 2);
        assert_eq!(mover.take_large_blocks().iter().map(|block| block.len()).collect::<Vec<_>>(), [1 << 20]);
    }
}
