//! Keeps the keys of slots that change cores in the files, and brings them to their owners at a start.
//!
//! `storage::rdb::dumps` describes how RDB files do that. Append-only files need less: the new owner logs a copy of the keys
//! before it claims their slots, and the old one deletes them afterwards. So a log is right about the slots of its core.
//!
//! At a start all cores load their own files and tell what these hold. Then each reads from the others' files the slots
//! that are newer there. None serves or saves before all have done that.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use base::Slot;
use cluster::{Cluster, Owner, SlotSet};
use config::{AppendFsync, reason};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::keyspace::Data;
use crate::keyspace::snapshots::{OnFlush, SnapshotOptions};
use crate::process::env::Env;
use crate::storage::aof::State;
use crate::storage::rdb::dumps::{Dump, Holding, Migrated, saved_arrivals};
use crate::storage::rdb::files::write_snapshot_blocking;
use crate::storage::rdb::half_moved::remove_imported;
use crate::storage::rdb::load::read_slots;
use crate::storage::{Aof, Saves};

/// Time between two looks at what a starting core waits for.
const LOOK: Duration = Duration::from_millis(1);

/// After the core's own files are loaded: takes those of its slots that other files have newer, and leaves out the
/// slots that its siblings take.
pub async fn gather_slots(core: &Rc<RefCell<Core>>) {
    let (own, offered) = core.borrow_mut().offer_files();
    core.borrow().show_imported_keys();
    wait_for_siblings(core).await;
    let mut found = core.borrow().env.process().dumps.found().clone();
    found.sort_by_key(|dump| Reverse(dump.holding.stamp));
    let arrived = saved_arrivals(found.iter());
    let mut must_store = core.borrow_mut().resume_half_moves(own.stamp, &arrived);
    let mut open = core.borrow().cluster.myself().slots.clone();
    // The slots that lack migrated keys, which are in the files from before these stamps.
    let mut gaps = Migrated::new();
    for Dump { path, holding } in found {
        let is_wanted = |slot: &Slot| match gaps.get(slot) {
            Some(stamp) => holding.stamp < *stamp,
            None => holding.stamp > own.stamp || !own.slots.contains(*slot),
        };
        let held: SlotSet = open.iter().filter(|slot| holding.slots.contains(*slot)).collect();
        let wanted: SlotSet = held.iter().filter(is_wanted).collect();
        if !wanted.is_empty() {
            let mut staged = read_slots(core, &path, wanted.clone()).await;
            let core = &mut *core.borrow_mut();
            let left = core.slots_left_since(holding.stamp, &arrived);
            let doubles = remove_imported(staged.keys_mut(), &left, &core.env.process().dumps);
            // Other slots have keys here only if MIGRATE has brought them. Those are newer.
            let is_outdated = |slot: &Slot| own.slots.contains(*slot) && !gaps.contains_key(slot);
            for (_, _, table) in core.remove_slots(&wanted.iter().filter(is_outdated).collect()) {
                core.data.garbage.push_slot(table);
            }
            let keys = staged.add_missing(core) - doubles;
            notice!("{keys} keys of this core's slots are loaded from {}", path.display());
            // The target's next save would pass for having the keys that have come back.
            must_store |= doubles > 0 || wanted.iter().any(|slot| gaps.contains_key(&slot));
            must_store |= keys > 0 && (holding.stamp == 0 || core.aof.is_recording());
            core.data.dirty += keys + 1;
            core.schedule_save_of_slots();
            // No replica may resume from the position of the core's own file.
            core.replication.change_id();
        }
        for slot in held.iter() {
            let is_own = holding.stamp == own.stamp && !gaps.contains_key(&slot);
            if !wanted.contains(slot) && !is_own {
                continue;
            }
            if let Some(stamp) = holding.gap(slot, &arrived) {
                gaps.insert(slot, stamp);
            } else if holding.stamp > 0 || wanted.contains(slot) && core.borrow().has_keys_in(slot) {
                // A file without a stamp says nothing about slots in which it has no keys.
                open.remove(slot);
            }
        }
    }
    if must_store {
        store_all(core).await;
    }
    wait_for_siblings(core).await;
    let core = &mut *core.borrow_mut();
    core.withdraw_imported_keys();
    core.update_recording();
    let given = core
        .foreign_slots()
        .iter()
        .filter(|slot| offered.contains(*slot) && core.is_in_process(*slot))
        .collect();
    core.delete_slots(&given);
}

async fn wait_for_siblings(core: &RefCell<Core>) {
    let process = core.borrow().env.process().clone();
    let have_all = process.dumps.take_step(process.cores.len());
    while !have_all() {
        executor::sleep(LOOK).await;
    }
}

/// Writes the keys to the files that the next start reads. A failure is logged, and the file they came from is kept.
async fn store_all(core: &RefCell<Core>) {
    if core.borrow().aof.is_recording() {
        let _ = core.borrow_mut().request_aof_rewrite();
    } else {
        let _ = core.borrow_mut().begin_requested_save();
    }
    let writes = |core: &Core| core.saves.running().is_some() || core.aof.rewrites.running_s().is_some();
    while writes(&core.borrow()) {
        executor::sleep(LOOK).await;
    }
}

impl Core {
    /// What a snapshot that begins now holds, and the slots whose keys it writes.
    pub fn holding(&self) -> (Holding, store::SlotSet) {
        let (cluster, claimed) = (&self.cluster, self.env.process().dumps.claimed());
        // An incomplete copy, or one that the new owner may have changed already.
        let is_copy = |slot| {
            self.migration.imports.contains(slot)
                || claimed.contains(slot) && self.migration.exports.holds_slot(slot)
        };
        // A replica that lags must not count as newer than its master in the same process.
        let counts = |slot| cluster.serves(slot) || !self.is_in_process(slot);
        let slots = cluster.shard_slots().iter().filter(|slot| counts(*slot) && !is_copy(*slot)).collect();
        let migrated = self.half_moves();
        (
            Holding { stamp: self.env.process().dumps.next_stamp(), slots, migrated },
            slots_where(|slot| !is_copy(slot)),
        )
    }

    /// Tells the siblings of this core's files. Returns what the loaded one holds, and the slots that are safe in files
    /// when their keys are left out here.
    fn offer_files(&mut self) -> (Holding, SlotSet) {
        let (process, path) = (self.env.process().clone(), self.rdb_file());
        let stamped = Dump::at(&path);
        let mut files: Vec<Dump> = stamped.iter().cloned().chain(Dump::replaced_at(&path)).collect();
        files.iter().for_each(|dump| process.dumps.note_stamp(dump.holding.stamp));
        self.saves.slots_at_start = self.cluster.shard_slots().clone();
        let is_from_log = !self.saves.is_loaded;
        if let Some(Dump { holding, .. }) = stamped.filter(|_| !is_from_log) {
            process.dumps.found().append(&mut files);
            return (holding.clone(), holding.slots);
        }
        let mut own = Holding::whole(0, Slot::all().filter(|slot| self.has_keys_in(*slot)).collect());
        if is_from_log {
            files.clear();
            // Even about empty slots: a sibling may have a part of a copy, with keys that were deleted since.
            if !own.slots.is_empty() || self.data.dirty > 0 {
                own = Holding::whole(u64::MAX, Slot::all().collect());
            }
        }
        let mut offered: SlotSet =
            self.foreign_slots().iter().filter(|slot| self.is_in_process(*slot)).collect();
        match self.keep_aside(&offered, "of other cores, which take those of their empty slots") {
            Some(path) => files.push(Dump { path, holding: Holding::whole(0, offered.clone()) }),
            None => offered = SlotSet::default(),
        }
        process.dumps.found().append(&mut files);
        (own, offered)
    }

    fn has_keys_in(&self, slot: Slot) -> bool {
        self.data.keys.total_in_slot(slot) > 0
    }

    /// The slots of other nodes in which this master has keys that it does not import.
    fn foreign_slots(&self) -> SlotSet {
        let cluster = &self.cluster;
        let is_foreign =
            |slot| matches!(cluster.owner(slot), Owner::Node(_)) && cluster.importing_from(slot).is_none();
        let slots = Slot::all().filter(|slot| is_foreign(*slot) && self.has_keys_in(*slot));
        if cluster.myself().is_master() { slots.collect() } else { SlotSet::default() }
    }

    /// After loading, makes slots and keys agree: a master takes over slots that it has keys of and that no node
    /// serves, and leaves out the keys of other nodes' slots.
    pub fn reconcile_slots(&mut self) {
        self.keep_aside(&self.foreign_slots(), "of other nodes, and are left out");
        let with_keys = Slot::all().filter(|slot| self.has_keys_in(*slot)).collect();
        let now = self.env.bus_now();
        self.cluster.reconcile_keys(&with_keys, now);
        self.apply_cluster_effects();
    }

    /// Keeps the loaded keys of `slots` in a file that no save replaces, because they may be nowhere else. Returns its
    /// path.
    fn keep_aside(&mut self, slots: &SlotSet, fate: &str) -> Option<PathBuf> {
        let keys: usize = slots.iter().map(|slot| self.data.keys.total_in_slot(slot)).sum();
        if keys == 0 {
            return None;
        }
        let name = format!("{}.kept-{}", self.env.config().persistence.dbfilename, self.env.now_ms());
        let mut kept = self.env.folder().join(&name);
        if kept.exists() {
            kept.set_file_name(name + "-2");
        }
        let mut written = Ok(());
        if !self.saves.is_loaded || std::fs::hard_link(self.rdb_file(), &kept).is_err() {
            let slots = Some(slots_where(|slot| slots.contains(slot)));
            let options =
                SnapshotOptions { slots, aux: Vec::new(), functions: Vec::new(), on_flush: OnFlush::Cancel };
            let id = self.begin_snapshot(options);
            written = write_snapshot_blocking(self, id, &self.temporary_path("temp", id, "rdb"), &kept);
            self.end_snapshot(id);
        }
        let outcome = match &written {
            Ok(()) => format!("They are kept in {}", kept.display()),
            Err(e) => format!("They cannot be kept ({}): copy the folder before the next save", reason(e)),
        };
        warning!("{keys} keys of the data files are in slots {fate}. {outcome}");
        written.ok().map(|()| kept)
    }
}

/// The slots for a snapshot.
pub fn slots_where(is_chosen: impl Fn(Slot) -> bool) -> store::SlotSet {
    let mut slots = store::SlotSet::new();
    Slot::all().for_each(|slot| slots.set(slot, is_chosen(slot)));
    slots
}

/// Whether this core or a sibling owns `slot`.
pub fn is_in_process(cluster: &Cluster, slot: Slot) -> bool {
    match cluster.owner(slot) {
        Owner::Me => true,
        Owner::Node(owner) => cluster.node(owner).is_some_and(|owner| owner.sibling),
        Owner::None => false,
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
    /// Call this before claiming `slots`, whose keys were copied here: their source deletes its keys then.
    pub fn store_imported_slots(&mut self, slots: &SlotSet) {
        if self.env.config().persistence.appendfsync == AppendFsync::EverySec {
            self.aof.finish();
        }
        let mut claimed = self.env.process().dumps.claimed();
        *claimed = claimed.iter().chain(slots.iter()).collect();
        drop(claimed);
        self.data.dirty += 1;
        if self.aof.state() != State::On {
            self.saves.schedule_for_new_slots(self.env.config());
        }
    }
}
