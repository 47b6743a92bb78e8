//! Which slots the files of a core hold, while slots change cores.
//!
//! `dumps` describes how RDB files keep the keys of such slots. Append-only files need less: the new owner logs a copy of
//! the keys before it claims their slots, and the old one deletes them afterwards. So an AOF is right about the slots of
//! its core.
//!
//! SETSLOT and MIGRATE split a slot between two cores, whose RDB files may be of different moments. If the source has
//! saved after a MIGRATE and the target has not, a start takes the keys from older files (`gather`). If only the target
//! has saved, both have the keys, and the source leaves its own out. Otherwise a key on both cores comes from COPY or
//! from a MIGRATE that failed, and the source's is the right one.

use base::Slot;
use cluster::{Cluster, Owner, SlotSet};

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::storage::aof::State;
use crate::storage::rdb::dumps::{Holding, Migrated};
use crate::storage::{Aof, Saves, slots_where};

view! {
    /// Compares the slots of a core with its keys.
    pub struct Ownership<'a> {
        env: &'a Env,
        cluster: &'a Cluster,
        data: &'a Data,
    }
    pub trait HasOwnership { fn ownership(&self); }
}

impl Ownership<'_> {
    /// What a snapshot that begins now holds, and the slots whose keys it writes. The arguments tell which slots an
    /// atomic migration is copying to this core, and which it has copied away.
    pub fn holding(
        &self,
        is_copied_in: impl Fn(Slot) -> bool,
        is_copied_out: impl Fn(Slot) -> bool,
    ) -> (Holding, store::SlotSet) {
        let (cluster, claimed) = (self.cluster, self.env.process().dumps().claimed());
        // An incomplete copy, or one that the new owner may have changed already.
        let is_copy = |slot| is_copied_in(slot) || claimed.contains(slot) && is_copied_out(slot);
        // A replica that lags must not count as newer than its master in the same process.
        let counts = |slot| cluster.serves(slot) || !self.is_in_process(slot);
        let (stamp, taken) = self.stamp_and_taken_slots();
        let is_held = |slot: &Slot| counts(*slot) && !is_copy(*slot) && !taken.contains(*slot);
        let slots = cluster.shard_slots().iter().filter(is_held).collect();
        let mut migrated = self.last_migrates();
        migrated.retain(|slot, _| !taken.contains(*slot));
        (Holding { stamp, slots, migrated }, slots_where(|slot| !is_copy(slot)))
    }

    /// The stamp of a snapshot that begins now, and the slots that a sibling has saved as its own after SETSLOT NODE.
    /// This core may not have heard of that yet. Its later file would then pass for the newer copy.
    fn stamp_and_taken_slots(&self) -> (u64, SlotSet) {
        let (dumps, myself) = (self.env.process().dumps(), self.cluster.myself());
        let mut owned = dumps.owned();
        owned.insert(self.env.index(), (myself.config_epoch, myself.slots.clone()));
        let newer = owned.values().filter(|(epoch, _)| *epoch > myself.config_epoch);
        let taken =
            newer.flat_map(|(_, slots)| slots.iter()).filter(|slot| gives_to_sibling(self.cluster, *slot));
        (dumps.next_stamp(), if self.cluster.has_open_slots() { taken.collect() } else { SlotSet::default() })
    }

    /// Whether this core or a sibling owns `slot`.
    pub fn is_in_process(&self, slot: Slot) -> bool {
        is_in_process(self.cluster, slot)
    }

    /// Whether any database has keys in `slot`.
    pub fn has_keys_in(&self, slot: Slot) -> bool {
        self.data.keys().total_in_slot(slot) > 0
    }

    /// The slots of other nodes in which this master has keys that it does not import.
    pub fn foreign_slots(&self) -> SlotSet {
        let cluster = self.cluster;
        let is_foreign =
            |slot| matches!(cluster.owner(slot), Owner::Node(_)) && cluster.importing_from(slot).is_none();
        let slots = Slot::all().filter(|slot| is_foreign(*slot) && self.has_keys_in(*slot));
        if cluster.myself().is_master() { slots.collect() } else { SlotSet::default() }
    }

    /// The last MIGRATE of each slot that is split between this core and a sibling.
    fn last_migrates(&self) -> Migrated {
        let mut migrated = self.env.process().dumps().migrated().clone();
        migrated.retain(|slot, _| gives_to_sibling(self.cluster, *slot) || self.takes_from_sibling(*slot));
        migrated
    }

    fn takes_from_sibling(&self, slot: Slot) -> bool {
        let cluster = self.cluster;
        let source = cluster.importing_from(slot).and_then(|node| cluster.node(node));
        source.is_some_and(|node| node.sibling) && cluster.myself().is_master()
    }

    /// At a start: tells the siblings which keys of their slots this core has loaded.
    pub fn show_imported_keys(&self) {
        for slot in Slot::all().filter(|slot| self.takes_from_sibling(*slot)) {
            let mut names = Vec::new();
            for (db, keys) in self.data.keys().each() {
                names.extend(keys.slot(slot).iter().map(|entry| (db, entry.key().to_vec())));
            }
            self.env.process().dumps().imported().insert(slot, names);
        }
    }

    /// Frees these names, on the core whose memory they count for.
    pub fn withdraw_imported_keys(&self) {
        self.env.process().dumps().imported().retain(|slot, _| !self.takes_from_sibling(*slot));
    }

    /// The slots of which a sibling has saved keys that left this core after `stamp`.
    pub fn slots_left_since(&self, stamp: u64, arrived: &Migrated) -> SlotSet {
        let later = arrived.iter().filter(|(_, last)| **last > stamp).map(|(slot, _)| *slot);
        later.filter(|slot| gives_to_sibling(self.cluster, *slot)).collect()
    }
}

/// Whether this core or a sibling owns `slot`.
pub fn is_in_process(cluster: &Cluster, slot: Slot) -> bool {
    match cluster.owner(slot) {
        Owner::Me => true,
        Owner::Node(owner) => cluster.node(owner).is_some_and(|owner| owner.sibling),
        Owner::None => false,
    }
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

view! {
    /// Keeps the keys of slots that change cores in the files.
    pub struct SlotFiles<'a> {
        env: &'a Env,
        data: &'a mut Data,
        saves: &'a mut Saves,
        aof: &'a mut Aof,
    }
    pub trait HasSlotFiles { fn slot_files(&mut self); }
}

impl SlotFiles<'_> {
    /// Syncs the AOF, because the source of an import deletes its keys after the claim. Returns whether it has them all.
    pub fn sync_imported_keys(&mut self) -> bool {
        self.aof.finish();
        self.aof.error().is_none()
    }

    /// Call this before claiming `slots`, whose keys were copied here.
    pub fn store_imported_slots(&mut self, slots: &SlotSet) {
        let mut claimed = self.env.process().dumps().claimed();
        *claimed = claimed.iter().chain(slots.iter()).collect();
        drop(claimed);
        self.data.add_dirty(1);
        if self.aof.state() != State::On {
            self.saves.schedule_for_new_slots(self.env.config());
        }
    }
}
