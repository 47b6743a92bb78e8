//! Decides from which file a starting core takes each of its slots. It reads no files itself.
//!
//! The files are considered from the newest to the oldest. A slot is taken from the first one that holds it, which may
//! be the core's own.

use base::Slot;
use cluster::SlotSet;
use recovery::dumps::Holding;

/// The state of the search.
pub struct Search {
    /// What the file holds that the core has loaded.
    own: Holding,
    /// The slots of the core whose keys may be in an older file.
    open: SlotSet,
}

impl Search {
    /// Begins the search for `slots`.
    pub fn new(slots: SlotSet, own: Holding) -> Search {
        Search { own, open: slots }
    }

    /// The slots to read from `file`.
    pub fn wanted(&self, file: &Holding) -> SlotSet {
        // The files of one save are of one moment. In earlier versions, that of a replica could name the slot of a master.
        let is_of_same_save = self.own.stamp > 0 && file.commit.contains(&self.own.stamp);
        let is_newer = file.stamp > self.own.stamp && !is_of_same_save;
        let is_wanted = |slot: &Slot| is_newer || !self.own.slots.contains(*slot);
        self.open_in(file).iter().filter(is_wanted).collect()
    }

    /// Those of the slots `wanted` from `file` whose present keys are out of date. The keys that MIGRATE has brought are
    /// not, and a file without a stamp replaces none.
    pub fn outdated(&self, file: &Holding, wanted: &SlotSet) -> SlotSet {
        wanted.iter().filter(|slot| file.stamp > 0 && !self.own.parts.contains(*slot)).collect()
    }

    /// Notes that the `wanted` slots were read from `file`. `has_keys` tells whether the core has keys in a slot now.
    pub fn advance(&mut self, file: &Holding, wanted: &SlotSet, has_keys: impl Fn(Slot) -> bool) {
        for slot in self.open_in(file).iter() {
            // A file without a stamp says nothing about slots in which it has no keys.
            if file.stamp > 0 || wanted.contains(slot) && has_keys(slot) {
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

    #[test]
    fn each_slot_comes_from_the_newest_file_that_holds_it() {
        let (newer, older) = (Holding::whole(30, slots(&[1, 9])), Holding::whole(10, slots(&[1, 2, 3])));
        let own = Holding { parts: slots(&[3]), ..Holding::whole(20, slots(&[1, 2])) };
        let mut search = Search::new(slots(&[1, 2, 3]), own.clone());
        assert_eq!(search.outdated(&older, &slots(&[1, 3])), slots(&[1]));
        let read = [&newer, &own, &older].map(|file| {
            let wanted = search.wanted(file);
            search.advance(file, &wanted, |_| false);
            wanted
        });
        assert_eq!(read, [slots(&[1]), slots(&[]), slots(&[3])]);
    }

    #[test]
    fn a_file_of_the_same_save_is_not_newer() {
        let search = Search::new(slots(&[1, 2]), Holding::whole(20, slots(&[1])));
        let of_replica = |commit| Holding { commit, ..Holding::whole(30, slots(&[1, 2])) };
        assert_eq!(search.wanted(&of_replica(vec![0, 20])), slots(&[2]));
        assert_eq!(search.wanted(&of_replica(vec![0, 25])), slots(&[1, 2]));
    }

    #[test]
    fn a_file_without_a_stamp_settles_only_the_slots_in_which_it_has_keys() {
        let file = Holding::whole(0, slots(&[1, 2]));
        let mut search = Search::new(slots(&[1, 2]), Holding::default());
        search.advance(&file, &search.wanted(&file), |one| one == slot(1));
        assert_eq!(search.wanted(&file), slots(&[2]));
    }
}
