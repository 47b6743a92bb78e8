//! Slots that SETSLOT and MIGRATE have spread over two cores, whose RDB files may be of different moments.
//!
//! If the source has saved after a MIGRATE and the target has not, a start takes the keys from older files
//! (`moved_slots`). If only the target has saved, both have the keys, and the source leaves its own out. Otherwise a key
//! on both cores comes from COPY or from a MIGRATE that failed, and the source's is the right one.

use base::Slot;
use cluster::{Cluster, SlotSet};
use store::Databases;

use crate::core::Core;
use crate::process::env::Env;
use crate::storage::rdb::dumps::{Dumps, Migrated};

impl Core {
    /// The last MIGRATE of each slot that is spread over this core and a sibling.
    pub fn half_moves(&self) -> Migrated {
        let mut migrated = self.env.process().dumps.migrated().clone();
        migrated.retain(|slot, _| gives_to_sibling(&self.cluster, *slot) || self.takes_from_sibling(*slot));
        migrated
    }

    fn takes_from_sibling(&self, slot: Slot) -> bool {
        let cluster = &self.cluster;
        let source = cluster.importing_from(slot).and_then(|node| cluster.node(node));
        source.is_some_and(|node| node.sibling) && cluster.myself().is_master()
    }

    /// At a start: tells the siblings which keys of their slots this core has loaded.
    pub fn show_imported_keys(&self) {
        for slot in Slot::all().filter(|slot| self.takes_from_sibling(*slot)) {
            let mut names = Vec::new();
            for (db, keys) in self.data.keys.each() {
                names.extend(keys.slot(slot).iter().map(|entry| (db, entry.key().to_vec())));
            }
            self.env.process().dumps.imported().insert(slot, names);
        }
    }

    /// Frees these names, on the core whose memory they count for.
    pub fn withdraw_imported_keys(&self) {
        self.env.process().dumps.imported().retain(|slot, _| !self.takes_from_sibling(*slot));
    }

    /// At a start: goes on from the MIGRATEs that the targets have saved, and removes their keys from those that were
    /// loaded from the file with `stamp`. Returns whether there were any.
    pub fn resume_half_moves(&mut self, stamp: u64, arrived: &Migrated) -> bool {
        self.env.process().dumps.migrated().extend(arrived);
        let left = self.slots_left_since(stamp, arrived);
        let removed = remove_imported(&mut self.data.keys, &left, &self.env.process().dumps);
        if removed > 0 {
            self.data.dirty += removed;
            self.replication.change_id();
        }
        removed > 0
    }

    /// The slots of which a sibling has saved keys that left this core after `stamp`.
    pub fn slots_left_since(&self, stamp: u64, arrived: &Migrated) -> SlotSet {
        let later = arrived.iter().filter(|(_, last)| **last > stamp).map(|(slot, _)| *slot);
        later.filter(|slot| gives_to_sibling(&self.cluster, *slot)).collect()
    }
}

/// Removes the keys of `slots` that their targets have loaded. Returns how many.
pub fn remove_imported(keys: &mut Databases, slots: &SlotSet, dumps: &Dumps) -> u64 {
    let (selected, mut removed) = (keys.selected(), 0);
    for (slot, names) in dumps.imported().iter().filter(|(slot, _)| slots.contains(**slot)) {
        for (db, name) in names {
            keys.select(*db);
            removed += u64::from(keys.remove(*slot, name).is_some());
        }
    }
    keys.select(selected);
    removed
}

fn gives_to_sibling(cluster: &Cluster, slot: Slot) -> bool {
    let target = cluster.migrating_to(slot).and_then(|node| cluster.node(node));
    target.is_some_and(|node| node.sibling) && cluster.myself().slots.contains(slot)
}

/// Notes that MIGRATE deletes keys of `slot` here.
pub fn note_migrated(env: &Env, cluster: &Cluster, slot: Slot) {
    if gives_to_sibling(cluster, slot) {
        let dumps = env.process().dumps();
        let stamp = dumps.next_stamp();
        dumps.migrated().insert(slot, stamp);
    }
}
