//! Removes keys that no command named. `writes::deletion` tells the other subjects.

use base::Slot;
use cluster::SlotSet;
use commands::free_entry;
use store::{DbIndex, SlotTable};

use crate::keyspace::Data;

impl Data {
    /// Removes `key` from the selected database. Returns whether it was there.
    pub fn remove(&mut self, slot: Slot, key: &[u8]) -> bool {
        let Some(entry) = self.keys.remove(slot, key) else { return false };
        self.snapshots.removed(&self.keys, entry.view());
        free_entry(&mut self.garbage, entry);
        true
    }

    /// Whether `key` exists in the selected database. If it has expired, its deletion is in the effects.
    pub fn exists(&mut self, key: &[u8], now_ms: u64) -> bool {
        self.snapshots.before_read(&self.keys, None, now_ms);
        self.db(now_ms).exists(key)
    }

    /// Lets the snapshots keep the value of `key`.
    pub fn before_key_change(&mut self, slot: Slot, key: &[u8]) {
        self.snapshots.before_change(&self.keys, slot, key);
    }

    /// Removes the keys of `slots` from all databases, and returns them.
    pub fn take_slots(&mut self, slots: &SlotSet) -> Vec<(DbIndex, Slot, SlotTable)> {
        slots.iter().for_each(|slot| self.before_slot_change(slot));
        let mut taken = Vec::new();
        for db in self.keys.in_use() {
            let selected = self.select(db);
            taken.extend(slots.iter().map(|slot| (db, slot, self.keys.take_slot(slot))));
            self.select(selected);
        }
        taken.retain(|(_, _, table)| !table.is_empty());
        self.dirty += taken.iter().map(|(_, _, table)| table.len() as u64).sum::<u64>();
        taken
    }
}
