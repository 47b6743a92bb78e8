//! At a start, brings the keys of slots that have changed cores to their owners.
//!
//! All cores load their own files and tell what these hold. Then each reads from the others' files the slots that are
//! newer there; `search` chooses them. None serves or saves before all have done that.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

use base::Slot;
use base::probe::{self, Mark};
use cluster::{Cluster, SlotSet};
use config::{durable, reason};
use runtime::executor;
use runtime::log::{notice, warning};
use store::Databases;

use crate::cluster_node::ClusterEvents;
use crate::keyspace::snapshots::{OnFlush, SnapshotOptions};
use crate::keyspace::{ChangeKeys, Data, delete_slots, remove_slots};
use crate::process::env::{Env, HasEnv};
use crate::scheduler::{HasScheduler, Scheduler};
use crate::storage::aof::rewrite::request_aof_rewrite;
use crate::storage::rdb::dumps::{Dump, Dumps, Holding, Migrated, saved_arrivals};
use crate::storage::rdb::files::write_blocking;
use crate::storage::rdb::load::{HasRdbReader, read_slots};
use crate::storage::rdb::ownership::Ownership;
use crate::storage::rdb::saves::begin_requested_save;
use crate::storage::rdb::search::Search;
use crate::storage::{
    HasSaves, RewriteHost, SaveHost, Saves, Snapshotter, StagedLoad, is_in_process, rdb_file, slots_where,
    temporary_path,
};

/// The time between two checks of what a starting core waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

view! {
    /// Sets aside the loaded keys that are not the core's own.
    pub struct Gatherer<'a> {
        env: &'a Env,
        scheduler: &'a mut Scheduler,
        cluster: &'a mut Cluster,
        data: &'a mut Data,
        saves: &'a mut Saves,
    }
    pub trait HasGatherer { fn gatherer(&mut self); }
}

/// What it takes to read slots from the files of siblings, and to store them in the core's own.
pub trait GatherHost:
    HasGatherer + HasRdbReader + HasSaves + HasScheduler + ChangeKeys + SaveHost + RewriteHost
{
    /// Notes that the keys are no longer those of the loaded file, so that no replica may resume from its position.
    fn forget_loaded_position(&mut self);
}

/// After the core's own files are loaded: takes those of its slots that other files have newer, and leaves out the
/// slots that its siblings take.
pub async fn gather_slots(host: &RefCell<impl GatherHost>) {
    let (own, offered) = host.borrow_mut().gatherer().offer_files();
    host.borrow().ownership().show_imported_keys();
    wait_for_siblings(host).await;
    if take_newer_slots(host, own).await || host.borrow().aof().needs_rewrite() {
        store_all(host).await;
    }
    wait_for_siblings(host).await;
    leave_out_given_slots(&mut *host.borrow_mut(), &offered);
}

/// Goes through the files of all cores, the newest first. Returns whether the keys must be stored before the core serves.
async fn take_newer_slots(host: &RefCell<impl GatherHost>, own: Holding) -> bool {
    let mut files = host.borrow().env().process().dumps().found().clone();
    files.sort_by_key(|file| Reverse(file.holding.stamp));
    let arrived = saved_arrivals(files.iter());
    let mut must_store = resume_key_migrations(&mut *host.borrow_mut(), own.stamp, &arrived);
    let slots = host.borrow_mut().gatherer().cluster.myself().slots.clone();
    let mut search = Search::new(slots, own, &arrived);
    for file in files {
        let wanted = search.wanted(&file.holding);
        if !wanted.is_empty() {
            probe::mark(Mark::StartGathersSlots);
            let staged = read_slots(host, &file.path, wanted.clone()).await;
            must_store |=
                add_keys(&mut *host.borrow_mut(), staged, &file, &search.outdated(&wanted), &arrived);
            // The target's next save would pass for having the keys that have come back.
            must_store |= wanted.iter().any(|slot| search.has_gap(slot));
        }
        search.advance(&file.holding, &wanted, |slot| host.borrow().ownership().has_keys_in(slot));
    }
    must_store
}

/// Goes on from the MIGRATEs that the targets have saved, and removes their keys from those that were loaded from the
/// file with `stamp`. Returns whether there were any.
fn resume_key_migrations(host: &mut impl GatherHost, stamp: u64, arrived: &Migrated) -> bool {
    host.env().process().dumps().migrated().extend(arrived);
    let left = host.ownership().slots_left_since(stamp, arrived);
    let Gatherer { env, data, .. } = host.gatherer();
    let removed = remove_imported(data.keys_mut(), &left, env.process().dumps());
    if removed > 0 {
        data.add_dirty(removed);
        host.forget_loaded_position();
    }
    removed > 0
}

/// Adds the keys that were read from `file`, in place of those in the `outdated` slots. Returns whether they must be
/// stored at once, because the next start would not take the same keys from that file.
fn add_keys(
    host: &mut impl GatherHost,
    mut staged: StagedLoad,
    file: &Dump,
    outdated: &SlotSet,
    arrived: &Migrated,
) -> bool {
    let left = host.ownership().slots_left_since(file.holding.stamp, arrived);
    let duplicates = remove_imported(staged.keys_mut(), &left, host.env().process().dumps());
    let removed = remove_slots(host, outdated);
    let Gatherer { env, data, saves, .. } = host.gatherer();
    for (_, _, table) in removed {
        data.garbage_mut().push_slot(table);
    }
    let keys = staged.add_missing(data) - duplicates;
    notice!("Loaded {keys} keys of this core's slots from {}", file.path.display());
    data.add_dirty(keys + 1);
    saves.schedule_for_new_slots(env.config());
    host.forget_loaded_position();
    duplicates > 0 || keys > 0 && (file.holding.stamp == 0 || host.aof().is_recording())
}

/// Removes the keys of `slots` that their targets have loaded. Returns how many.
fn remove_imported(keys: &mut Databases, slots: &SlotSet, dumps: &Dumps) -> u64 {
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

/// Deletes the keys of the `offered` slots that siblings own, now that these have read them.
fn leave_out_given_slots(host: &mut impl GatherHost, offered: &SlotSet) {
    host.ownership().withdraw_imported_keys();
    host.update_recording();
    let ownership = host.ownership();
    let is_given = |slot: &Slot| offered.contains(*slot) && ownership.is_in_process(*slot);
    let given = ownership.foreign_slots().iter().filter(is_given).collect();
    delete_slots(host, &given);
}

async fn wait_for_siblings(host: &RefCell<impl HasEnv>) {
    let process = host.borrow().env().process().clone();
    let have_all = process.dumps().take_step(process.core_count());
    while !have_all() {
        executor::sleep(POLL_INTERVAL).await;
    }
}

/// Writes the keys to the files that the next start reads. A failure is logged, and the file they came from is kept.
async fn store_all(host: &RefCell<impl SaveHost + RewriteHost + HasSaves>) {
    if host.borrow().aof().is_recording() {
        let _ = request_aof_rewrite(&mut *host.borrow_mut());
    } else {
        let _ = begin_requested_save(&mut *host.borrow_mut());
    }
    while host.borrow().saves().is_running() || host.borrow().aof().rewrites().is_running() {
        executor::sleep(POLL_INTERVAL).await;
    }
}

/// After loading, makes slots and keys agree: a master takes over slots that it has keys of and that no node serves,
/// and leaves out the keys of other nodes' slots.
pub fn reconcile_slots(host: &mut (impl HasGatherer + ClusterEvents)) {
    let mut gatherer = host.gatherer();
    gatherer.keep_aside(&gatherer.ownership().foreign_slots(), "of other nodes, and are left out");
    let with_keys = Slot::all().filter(|slot| gatherer.ownership().has_keys_in(*slot)).collect();
    gatherer.cluster.reconcile_keys(&with_keys, gatherer.env.bus_now());
    host.apply_cluster_effects();
}

impl Gatherer<'_> {
    fn ownership(&self) -> Ownership<'_> {
        Ownership::new(self.env, self.cluster, self.data)
    }

    /// Tells the siblings of this core's files. Returns what the loaded one holds, and the slots that are safe in files
    /// when their keys are left out here.
    fn offer_files(&mut self) -> (Holding, SlotSet) {
        let (process, path) = (self.env.process().clone(), rdb_file(self.env));
        let stamped = Dump::at(&path);
        let mut files: Vec<Dump> = stamped.iter().cloned().chain(Dump::replaced_at(&path)).collect();
        files.iter().for_each(|dump| process.dumps().note_stamp(dump.holding.stamp));
        self.saves.slots_at_start = self.cluster.shard_slots().clone();
        let is_from_aof = !self.saves.is_loaded;
        if let Some(Dump { holding, .. }) = stamped.filter(|_| !is_from_aof) {
            process.dumps().found().append(&mut files);
            return (holding.clone(), holding.slots);
        }
        let mut own =
            Holding::whole(0, Slot::all().filter(|slot| self.ownership().has_keys_in(*slot)).collect());
        if is_from_aof {
            files.clear();
            // Even about empty slots: a sibling may have a part of a copy, with keys that were deleted since.
            if !own.slots.is_empty() || self.data.dirty() > 0 {
                own = Holding::whole(u64::MAX, Slot::all().collect());
            }
        }
        let mut offered: SlotSet = self
            .ownership()
            .foreign_slots()
            .iter()
            .filter(|slot| is_in_process(self.cluster, *slot))
            .collect();
        match self.keep_aside(&offered, "of other cores, which take those of their empty slots") {
            Some(path) => files.push(Dump { path, holding: Holding::whole(0, offered.clone()) }),
            None => offered = SlotSet::default(),
        }
        process.dumps().found().append(&mut files);
        (own, offered)
    }

    /// Keeps the loaded keys of `slots` in a file that no save replaces, because they may be nowhere else. Returns its
    /// path.
    fn keep_aside(&mut self, slots: &SlotSet, fate: &str) -> Option<PathBuf> {
        let keys: usize = slots.iter().map(|slot| self.data.keys().total_in_slot(slot)).sum();
        if keys == 0 {
            return None;
        }
        probe::mark(Mark::StartKeepsForeignKeys);
        let name = format!("{}.kept-{}", self.env.config().persistence.dbfilename, self.env.now_ms());
        let mut kept = self.env.folder().join(&name);
        if kept.exists() {
            kept.set_file_name(name + "-2");
        }
        let written = if self.saves.is_loaded && std::fs::hard_link(rdb_file(self.env), &kept).is_ok() {
            durable::sync_folder_of(&kept)
        } else {
            let slots = Some(slots_where(|slot| slots.contains(slot)));
            let options =
                SnapshotOptions { slots, aux: Vec::new(), functions: Vec::new(), on_flush: OnFlush::Cancel };
            let mut snapshots = Snapshotter::new(self.env, self.data, self.scheduler);
            let id = snapshots.begin(options);
            let temporary = temporary_path(self.env, self.cluster, "temp", id, "rdb");
            write_blocking(&mut snapshots, id, &temporary, &kept, &self.saves.slots_at_start)
        };
        let outcome = match &written {
            Ok(()) => format!("They are kept in {}", kept.display()),
            Err(e) => format!("They cannot be kept ({}): copy the folder before the next save", reason(e)),
        };
        warning!("{keys} keys of the data files are in slots {fate}. {outcome}");
        written.ok().map(|()| kept)
    }
}
