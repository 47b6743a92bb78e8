//! Where the table of a slot is.
//!
//! A core has keys in a small part of the slots, and most databases in fewer still. So the tables are the elements of an
//! open-addressed array that grows with the number of slots in use. The place of a table is computed from its slot, so
//! no index has to be read first. A free place holds an empty table, so a read need not tell the two apart.
//!
//! A slot keeps its place when it loses its last key, until the array is next rearranged.

use std::{iter, mem};

use base::{SLOT_COUNT, Slot};

use super::Keyspace;
use super::slot_table::SlotTable;

/// Spreads the slots over the places. It is odd, so no two slots collide in an array of [`SLOT_COUNT`] places. With this
/// one, nor do those of a range that fills half of a smaller array.
const MULTIPLIER: usize = 6915;

/// The holder of a place that no slot has taken.
const FREE: u16 = 0;

/// The tables of the slots. Their number is a power of two.
pub(super) struct Places(pub(super) Box<[SlotTable]>);

/// The number of places that slots may still take before the array must be rearranged.
#[derive(Default)]
pub(super) struct Room(usize);

impl Room {
    /// Gives a place to `slot`, unless it has it already.
    #[inline]
    pub(super) fn take(&mut self, holder: &mut u16, slot: Slot) {
        self.0 -= usize::from(mem::replace(holder, holder_for(slot)) == FREE);
    }
}

#[inline]
fn holder_for(slot: Slot) -> u16 {
    slot.number() + 1
}

/// The length of an array for so many slots, and for half as many more.
fn len_for(slots: usize) -> usize {
    (3 * slots).next_power_of_two().clamp(16, SLOT_COUNT)
}

impl Places {
    /// An empty array that suits so many slots.
    pub(super) fn new(slots: usize) -> (Places, Room) {
        let len = len_for(slots);
        let most = if len == SLOT_COUNT { len } else { len / 2 };
        (Places(iter::repeat_with(SlotTable::default).take(len).collect()), Room(most + 1))
    }

    /// The place at which the search for `slot` begins.
    #[inline(always)]
    pub(super) fn home(&self, slot: Slot) -> usize {
        slot.index() * MULTIPLIER % SLOT_COUNT * self.0.len() / SLOT_COUNT
    }

    /// The place of `slot`, or the free one that it would take.
    #[inline(always)]
    pub(super) fn find(&self, slot: Slot) -> usize {
        let mut place = self.home(slot);
        loop {
            let holder = self.0[place].counts.holder;
            if holder == holder_for(slot) || holder == FREE {
                return place;
            }
            place = (place + 1) & (self.0.len() - 1);
        }
    }

    /// The table of `slot`, for changes that add no key.
    pub(super) fn table_mut(&mut self, slot: Slot) -> &mut SlotTable {
        &mut self.0[self.find(slot)]
    }

    /// Exchanges the table of `slot` for `table`.
    fn exchange(&mut self, slot: Slot, table: &mut SlotTable, room: &mut Room) {
        let own = self.table_mut(slot);
        room.take(&mut own.counts.holder, slot);
        table.counts.holder = own.counts.holder;
        mem::swap(own, table);
    }
}

impl Keyspace {
    /// Exchanges the table of a slot and leaves the totals alone. The caller must exchange them back before either
    /// changes.
    pub fn exchange_uncounted(&mut self, slot: Slot, table: &mut SlotTable) {
        if !table.is_empty() || self.slot_len(slot) > 0 {
            self.make_room();
            self.places.exchange(slot, table, &mut self.totals.room);
        }
    }

    /// Bytes that the slots take apart from their hash tables. They stay here when a table moves.
    pub fn slot_bytes(&self) -> usize {
        size_of_val(&*self.places.0) + self.totals.memory_bytes()
    }

    /// Frees the places of slots without keys, if they are the great majority.
    pub fn shrink(&mut self) {
        let hidden = self.totals.hidden.as_ref().map_or(0, |hidden| hidden.totals.keys.filled().count());
        if 4 * len_for(self.totals.keys.filled().count() + hidden) <= self.places.0.len() {
            self.rearrange();
        }
    }

    /// Makes sure that one more slot can take a place.
    #[inline(always)]
    pub(super) fn make_room(&mut self) {
        if self.totals.room.0 == 0 {
            self.rearrange();
        }
    }

    /// Moves the slots that are in use to an array that suits their number.
    #[cold]
    fn rearrange(&mut self) {
        let in_use = self.places.0.iter().enumerate().filter_map(|(place, table)| {
            let slot = Slot::new(table.counts.holder.checked_sub(1)?)?;
            // The two differ while a table is lent.
            let counted = self.totals.of(slot).keys.count(place);
            (counted > 0 || !table.is_empty()).then_some((slot, place, counted))
        });
        let in_use: Vec<(Slot, usize, u64)> = in_use.collect();
        let (mut places, mut room) = Places::new(in_use.len());
        self.totals.clear_key_counts(places.0.len());
        for (slot, place, counted) in in_use {
            places.exchange(slot, &mut self.places.0[place], &mut room);
            self.totals.of(slot).keys.add(slot, places.find(slot), counted as i64);
        }
        (self.places, self.totals.room) = (places, room);
    }

    /// The slot of a uniformly random key, from 64 random bits.
    pub(super) fn random_slot(&self, bits: u64) -> Option<Slot> {
        let rank = (u128::from(bits) * u128::from(self.totals.keys.total())) >> 64;
        Slot::new(self.places.0[self.totals.keys.place_of(rank as u64)?].counts.holder - 1)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base::Random;

    use super::*;
    use crate::{SlotSet, Value};

    fn fill(keys: &mut Keyspace, slots: impl Iterator<Item = Slot>) {
        slots.for_each(|slot| drop(keys.set(slot, b"key", Value::Int(1), Some(1))));
    }

    #[test]
    fn the_slots_of_a_range_are_where_their_search_begins() {
        for (first, count) in [(0, SLOT_COUNT), (5461, 5461), (4096, 4096), (512, 512), (777, 51)] {
            let (mut keys, range) = (Keyspace::new(), || Slot::all().skip(first).take(count));
            fill(&mut keys, range());
            let displaced = range().filter(|slot| keys.places.find(*slot) != keys.places.home(*slot));
            assert_eq!(displaced.count(), 0, "{count} slots from {first}");
        }
    }

    #[test]
    fn memory_follows_the_slots_that_have_keys_wherever_they_are() {
        let mut keys = Keyspace::new();
        assert!(
            Slot::all().all(|slot| keys.remove(slot, b"key").is_none() && keys.take_slot(slot).is_empty())
        );
        assert!(keys.table_bytes() < 1024);
        fill(&mut keys, Slot::all().step_by(64));
        assert!(keys.slot_bytes() < 256 * 128, "{}", keys.slot_bytes());
        fill(&mut keys, Slot::all());
        assert_eq!(keys.expire_slice(2, usize::MAX, &mut |_, _| ()).expired, SLOT_COUNT);
        keys.shrink();
        assert!(keys.table_bytes() < 5000, "{}", keys.table_bytes());
    }

    #[test]
    fn lent_borrowed_and_hidden_tables_outlast_growing_and_shrinking() {
        let [lent, borrowed, hidden] = [0, 1, 2].map(|number| Slot::new(number).unwrap());
        let (mut keys, mut table, mut hidden_slots) = (Keyspace::new(), SlotTable::default(), SlotSet::new());
        hidden_slots.set(hidden, true);
        keys.hide_slots(&hidden_slots);
        fill(&mut keys, [lent, hidden].into_iter());
        keys.exchange_uncounted(lent, &mut table);
        keys.exchange_uncounted(borrowed, &mut table);
        fill(&mut keys, Slot::all().skip(3).take(500));
        Slot::all().skip(3).for_each(|slot| drop(keys.remove(slot, b"key")));
        keys.shrink();
        assert_eq!((keys.len(), keys.slot_len(borrowed), keys.slot_len(hidden)), (1, 1, 1));
        keys.exchange_uncounted(borrowed, &mut table);
        keys.exchange_uncounted(lent, &mut table);
        keys.hide_slots(&SlotSet::new());
        let mut random = Random::new(1);
        let picks = (0..50).map(|_| keys.random_key(&mut || random.next_u64()).unwrap().0);
        assert_eq!((picks.collect(), keys.len()), (BTreeSet::from([lent, hidden]), 2));
    }
}
