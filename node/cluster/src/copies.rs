//! Which keys of a replica are only copies of keys that another shard has, or had.
//!
//! An atomic import brings large values in pieces. A replica that lags can hear on the bus that its master has the slots, while
//! it is still applying these pieces. It then leaves the reads to its master.
//!
//! Redis does not replicate CLUSTER SETSLOT. So its successor takes the keys of another shard's slot for those that MIGRATE has
//! brought, which are nowhere else. The exceptions are an atomic import, and a slot that has left the shard.

use base::Slot;

use crate::nodes_conf::read_slot_list;
use crate::slot_set::{SlotBits, SlotSet};
use crate::state::Cluster;

/// The slots that have copies.
#[derive(Debug, Default)]
pub struct Copies {
    /// Those that the master is importing atomically.
    importing: SlotSet,
    /// Those whose keys the master has yet to delete, unless they have stayed in the shard.
    outdated: SlotSet,
    /// The offset and the slots in the master's last packet, until this replica has reached that offset.
    claim: Option<(i64, SlotSet)>,
}

impl Copies {
    /// The copies in a snapshot that describes this `task`.
    pub fn of_snapshot(task: &str) -> Copies {
        Copies { importing: running_import(task).unwrap_or_default(), ..Copies::default() }
    }

    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.importing.contains(slot) || self.outdated.contains(slot)
    }

    /// Notes the new state of the master's atomic migration. Redis runs one at a time.
    pub fn note_task(&mut self, task: &str) {
        self.outdated = self.outdated.union(&self.importing);
        self.importing = running_import(task).unwrap_or_default();
    }

    /// Notes that the master begins an atomic import of `slots`.
    pub fn note_import(&mut self, slots: &SlotSet) {
        (self.importing, self.claim) = (self.importing.union(slots), None);
    }

    /// Notes that all keys of `slots` have arrived.
    pub(crate) fn note_complete(&mut self, slots: &SlotSet) {
        self.importing = self.importing.iter().filter(|slot| !slots.contains(*slot)).collect();
    }

    /// Notes that the master had the slots `owned` at `offset`. The stream alone would not do: an import has no end there if
    /// its target fails, and its slots can reach the shard in another way.
    pub(crate) fn note_claim(&mut self, offset: i64, owned: &SlotBits) {
        self.claim = Some((offset, SlotSet::from_bits(owned)));
    }

    /// Called when this replica gets another master, whose stream may never reach that offset.
    pub(crate) fn forget_claim(&mut self) {
        self.claim = None;
    }

    /// Whether the master had `slot` at an offset that this replica has yet to reach.
    pub(crate) fn is_claimed_later(&self, slot: Slot) -> bool {
        self.claim.as_ref().is_some_and(|(_, owned)| owned.contains(slot))
    }

    /// Notes that this replica has applied the stream up to `offset`.
    pub(crate) fn note_offset(&mut self, offset: i64) {
        if let Some((_, slots)) = self.claim.take_if(|(claimed_at, _)| *claimed_at <= offset) {
            self.note_complete(&slots);
        }
    }

    /// Notes that `slots` have left the shard.
    pub(crate) fn note_released(&mut self, slots: &[Slot]) {
        slots.iter().for_each(|slot| _ = self.outdated.insert(*slot));
    }

    /// Called before a command of the master. What it writes to an empty slot belongs to a new import.
    #[inline]
    pub fn note_command(&mut self, slot: Slot, is_empty: impl FnOnce() -> bool) {
        if self.outdated.contains(slot) && is_empty() {
            self.outdated.remove(slot);
        }
    }
}

/// The slots of a task of Redis 8.4, if it is an unfinished import. Its form is `ID:SOURCE:TARGET:import:STATE:1-5 9-9`.
fn running_import(task: &str) -> Option<SlotSet> {
    let mut fields = task.rsplit(':');
    let (ranges, state, operation) = (fields.next()?, fields.next()?, fields.next()?);
    if operation != "import" || matches!(state, "completed" | "failed" | "canceled") {
        return None;
    }
    read_slot_list(&ranges.replace(' ', ",")).ok()
}

impl Cluster {
    /// Whether this replica may lack keys of `slot`, or have only a part of a value.
    pub fn is_being_copied(&self, slot: Slot) -> bool {
        self.slots.copies.importing.contains(slot)
    }

    /// For what this replica learns from the snapshot and the stream of its master.
    #[inline]
    pub fn copies_mut(&mut self) -> &mut Copies {
        &mut self.slots.copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(number: u16) -> Slot {
        Slot::new(number).expect("a slot")
    }

    #[test]
    fn the_keys_of_an_atomic_import_are_copies_until_their_slot_has_been_empty() {
        let mut copies = Copies::of_snapshot("t:a:b:import:accumulate-buffer:1-5 9-9");
        copies.note_command(slot(5), || true);
        assert_eq!([0, 5, 6, 9].map(|n| copies.contains(slot(n))), [false, true, false, true]);
        copies.note_task("t:a:b:import:failed:1-5 9-9");
        copies.note_command(slot(5), || true);
        copies.note_command(slot(9), || false);
        assert_eq!([5, 9].map(|n| copies.contains(slot(n))), [false, true]);
    }

    #[test]
    fn an_import_without_an_end_lasts_until_the_offset_of_a_claim() {
        let (mut copies, slots) = (Copies::default(), |list| read_slot_list(list).expect("slots"));
        copies.note_import(&slots("1-3"));
        copies.note_complete(&slots("3"));
        copies.note_claim(100, &slots("2-9").bits());
        copies.note_offset(99);
        assert_eq!(copies.importing, slots("1-2"));
        copies.note_offset(100);
        assert_eq!(copies.importing, slots("1"));
    }

    #[test]
    fn other_tasks_have_no_copies() {
        let tasks = [
            "",
            "t:a:b:migrate:handoff:1-5",
            "t:a:b:import:completed:1-5",
            "import:none:5-1",
            "import:none:1-16384",
        ];
        assert_eq!(tasks.map(running_import), [const { None }; 5]);
    }
}
