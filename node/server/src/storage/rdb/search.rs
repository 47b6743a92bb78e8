//! Decides from which file a starting core takes each of its slots. It reads no files itself.
//!
//! The files are considered from the newest to the oldest. A slot is taken from the first one that holds it, which may
//! be the core's own. If that file lacks keys that MIGRATE had moved and whose target has not saved them, the slot has a
//! *gap*, and the search goes on in the files from before that MIGRATE.

use base::Slot;
use cluster::SlotSet;

use crate::storage::rdb::dumps::{Holding, Migrated};

/// The state of the search.
pub struct Search<'a> {
    /// What the file holds that the core has loaded.
    own: Holding,
    /// The last MIGRATE of each slot that its target has saved.
    arrived: &'a Migrated,
    /// The slots of the core whose keys may be in an older file.
    open: SlotSet,
    /// The slots that lack migrated keys, which are in the files from before these stamps.
    gaps: Migrated,
}

impl<'a> Search<'a> {
    /// Begins the search for `slots`.
    pub fn new(slots: SlotSet, own: Holding, arrived: &'a Migrated) -> Search<'a> {
        Search { own, arrived, open: slots, gaps: Migrated::new() }
    }

    /// The slots to read from `file`.
    pub fn wanted(&self, file: &Holding) -> SlotSet {
        let is_wanted = |slot: &Slot| match self.gaps.get(slot) {
            Some(stamp) => file.stamp < *stamp,
            None => file.stamp > self.own.stamp || !self.own.slots.contains(*slot),
        };
        self.open_in(file).iter().filter(is_wanted).collect()
    }

    /// Whether migrated keys of `slot` are missing.
    pub fn has_gap(&self, slot: Slot) -> bool {
        self.gaps.contains_key(&slot)
    }

    /// Those of the `wanted` slots whose present keys are out of date. Others have keys here only if MIGRATE has
    /// brought them, or if they come from a newer file.
    pub fn outdated(&self, wanted: &SlotSet) -> SlotSet {
        wanted.iter().filter(|slot| self.own.slots.contains(*slot) && !self.has_gap(*slot)).collect()
    }

    /// Notes that the `wanted` slots were read from `file`. `has_keys` tells whether the core has keys in a slot now.
    pub fn advance(&mut self, file: &Holding, wanted: &SlotSet, has_keys: impl Fn(Slot) -> bool) {
        for slot in self.open_in(file).iter() {
            let is_own = file.stamp == self.own.stamp && !self.has_gap(slot);
            if !wanted.contains(slot) && !is_own {
                continue;
            }
            if let Some(stamp) = file.gap(slot, self.arrived) {
                self.gaps.insert(slot, stamp);
            } else if file.stamp > 0 || wanted.contains(slot) && has_keys(slot) {
                // A file without a stamp says nothing about slots in which it has no keys.
                self.open.remove(slot);
            }
        }
    }

    fn open_in(&self, file: &Holding) -> SlotSet {
        self.open.iter().filter(|slot| file.slots.contains(*slot)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(numbers: &[u16]) -> SlotSet {
        numbers.iter().map(|number| slot(*number)).collect()
    }

    fn slot(number: u16) -> Slot {
        Slot::new(number).unwrap()
    }

    /// The slots that are read from each of `files`, of which none has any keys.
    fn read_from(mut search: Search<'_>, files: &[&Holding]) -> Vec<SlotSet> {
        let read = |file: &&Holding| {
            let wanted = search.wanted(file);
            search.advance(file, &wanted, |_| false);
            wanted
        };
        files.iter().map(read).collect()
    }

    #[test]
    fn each_slot_comes_from_the_newest_file_that_holds_it() {
        let (newer, own) = (Holding::whole(30, slots(&[1, 9])), Holding::whole(20, slots(&[1, 2])));
        let (older, arrived) = (Holding::whole(10, slots(&[1, 2, 3])), Migrated::new());
        let search = Search::new(slots(&[1, 2, 3]), own.clone(), &arrived);
        assert_eq!(search.outdated(&slots(&[1, 3])), slots(&[1]));
        assert_eq!(read_from(search, &[&newer, &own, &older]), [slots(&[1]), slots(&[]), slots(&[3])]);
    }

    #[test]
    fn migrated_keys_come_from_an_older_file_until_their_target_has_saved() {
        let own = Holding { stamp: 20, slots: slots(&[1]), migrated: [(slot(1), 15)].into() };
        let (after, before) = (Holding::whole(17, slots(&[1])), Holding::whole(10, slots(&[1])));
        for (arrived, expected) in [(14, slots(&[1])), (15, slots(&[]))] {
            let arrived = [(slot(1), arrived)].into();
            let search = Search::new(slots(&[1]), own.clone(), &arrived);
            assert_eq!(read_from(search, &[&own, &after, &before]), [slots(&[]), slots(&[]), expected]);
        }
    }

    #[test]
    fn a_file_without_a_stamp_settles_only_the_slots_in_which_it_has_keys() {
        let (file, arrived) = (Holding::whole(0, slots(&[1, 2])), Migrated::new());
        let mut search = Search::new(slots(&[1, 2]), Holding::default(), &arrived);
        search.advance(&file, &search.wanted(&file), |one| one == slot(1));
        assert_eq!(search.wanted(&file), slots(&[2]));
    }
}
