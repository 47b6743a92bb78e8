//! At a start, brings the keys of slots that have changed cores to their owners.
//!
//! All cores load their own files and tell what these hold. Then each reads from the others' files the slots that are
//! newer there; `search` chooses them. None serves or saves before all have done that.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Slot;
use base::probe::{self, Mark};
use cluster::SlotSet;
use config::{durable, reason};
use recovery::dumps::{Dump, Holding};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::storage::folders::unread::kept_name;
use crate::storage::kept_copy::write_snapshot;
use crate::storage::rdb::load::read_slots;
use crate::storage::rdb::ownership::{foreign_slots, has_keys_in};
use crate::storage::rdb::search::Search;
use crate::storage::{StagedLoad, is_in_process, rdb_file, slots_where};
use crate::writes::{delete_slots, remove_slots};

/// The time between two checks of what a starting core waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The stamp of what an AOF holds: no RDB file is newer.
const FROM_AOF: u64 = u64::MAX;

/// What the cores tell one another while they load their files.
#[derive(Default)]
pub struct Offers {
    /// The files that they have found. Those that are marked belong to a core that has loaded its AOF instead.
    files: Mutex<Vec<(Dump, bool)>>,
    /// How many steps of the start they have taken, all together.
    steps: AtomicUsize,
}

impl Offers {
    fn files(&self) -> MutexGuard<'_, Vec<(Dump, bool)>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits until all cores have come to this step of their start.
pub(in crate::storage) async fn wait_for_siblings(core: &RefCell<Core>) {
    let process = core.borrow().env.process().clone();
    let shared = core.borrow().shared.clone();
    let steps = &shared.offers.steps;
    let all = (steps.fetch_add(1, Ordering::SeqCst) + 1).next_multiple_of(process.core_count());
    while steps.load(Ordering::SeqCst) < all {
        executor::sleep(POLL_INTERVAL).await;
    }
}

/// What a core has exchanged with its siblings.
pub(in crate::storage) struct Gathered {
    /// It has keys that are not in the files which it has loaded.
    pub has_new_keys: bool,
    /// Its AOF is that of another node, as after a restore without `nodes.conf`. That node may have had other slots.
    pub is_adopted: bool,
    /// The slots whose keys their owners find in files.
    offered: SlotSet,
}

/// After the core's own files are loaded: takes those of its slots that other files have newer. `author` is the
/// node that has begun its AOF.
pub(in crate::storage) async fn gather_slots(core: &RefCell<Core>, author: Option<String>) -> Gathered {
    let is_adopted = author.is_some_and(|id| id != core.borrow_mut().cluster.my_id().to_string());
    // Slots may have moved since an outdated AOF got its last write.
    let had_other_slots = is_adopted || core.borrow().aof.has_outdated_files();
    let (own, offered) = offer_files(&mut core.borrow_mut(), had_other_slots);
    wait_for_siblings(core).await;
    let mut files = files_for(&core.borrow_mut(), &own);
    files.sort_by_key(|file| Reverse(file.holding.stamp));
    let slots = core.borrow().cluster.slots_with_doubts();
    let (own_stamp, mut search, mut keys) = (own.stamp, Search::new(slots.clone(), own), 0);
    for file in &files {
        let wanted = search.wanted(&file.holding);
        if !wanted.is_empty() {
            let staged = read_slots(core, &file.path, wanted.clone()).await;
            let outdated = search.outdated(&file.holding, &wanted);
            keys += add_keys(&mut core.borrow_mut(), staged, file, &outdated, file.holding.stamp > 0);
        }
        search.advance(&file.holding, &wanted, |slot| has_keys_in(&core.borrow().data, slot));
    }
    // The keys that MIGRATE had moved go back to the owner. If it has one of them too, its own is the right one.
    let commit = files.iter().map(|file| &file.holding.commit).find(|commit| !commit.is_empty());
    let is_of_sibling =
        |stamp| ![stamp, FROM_AOF].contains(&own_stamp) && commit.is_some_and(|all| all.contains(&stamp));
    for file in files.iter().filter(|file| is_of_sibling(file.holding.stamp)) {
        let parts: SlotSet = file.holding.parts.iter().filter(|slot| slots.contains(*slot)).collect();
        if !parts.is_empty() {
            let staged = read_slots(core, &file.path, parts).await;
            keys += add_keys(&mut core.borrow_mut(), staged, file, &SlotSet::default(), false);
        }
    }
    Gathered { has_new_keys: keys > 0, is_adopted, offered }
}

/// Adds the keys that were read from `file`, in place of those in the `outdated` slots. Returns how many.
fn add_keys(core: &mut Core, staged: StagedLoad, file: &Dump, outdated: &SlotSet, replaces: bool) -> u64 {
    probe::mark(Mark::StartGathersSlots);
    for (_, _, table) in remove_slots(core, outdated) {
        core.data.garbage_mut().push_slot(table);
    }
    let keys = staged.add_to(&mut core.data, replaces);
    notice!("Loaded {keys} keys of this core's slots from {}", file.path.display());
    core.data.add_dirty(keys + 1);
    core.replication.change_id();
    keys
}

impl Gathered {
    /// Deletes the keys of the offered slots that siblings own, now that these have read them.
    pub fn leave_out_given_slots(&self, core: &mut Core) {
        core.update_recording();
        let Core { cluster, .. } = core;
        let is_given = |slot: &Slot| {
            cluster.myself().is_master() && !cluster.serves(*slot) && is_in_process(cluster, *slot)
        };
        let given = self.offered.iter().filter(is_given).collect();
        delete_slots(core, &given);
    }
}

/// After loading, makes slots and keys agree: a master takes over slots that it has keys of and that no node serves,
/// and leaves out the keys of other nodes' slots.
pub fn reconcile_slots(core: &mut Core) {
    keep_aside(core, &foreign_slots(core), "of other nodes, and are left out");
    let with_keys = core.data.keys().all_slots_with_keys().collect();
    core.cluster.reconcile_keys(&with_keys, core.env.bus_now());
    core.apply_cluster_effects();
}

/// Tells the siblings of this core's files. Returns what the loaded one holds, and the slots that are safe in files
/// when their keys are left out here.
fn offer_files(core: &mut Core, had_other_slots: bool) -> (Holding, SlotSet) {
    let (shared, path) = (core.shared.clone(), rdb_file(&core.env));
    let stamped = Dump::at(&path);
    let (mut files, is_from_aof) = (Dump::kept_beside(&path), !core.saves.is_loaded);
    files.extend(stamped.clone());
    files.iter().for_each(|dump| shared.commits.note_stamp(dump.holding.stamp));
    shared.offers.files().extend(files.into_iter().map(|file| (file, is_from_aof)));
    if let Some(Dump { holding, .. }) = stamped.filter(|_| !is_from_aof) {
        return (holding.clone(), holding.all_slots());
    }
    let mut own = Holding::whole(0, core.data.keys().all_slots_with_keys().collect());
    // Even about empty slots: a sibling may have a part of a copy, with keys that were deleted since.
    if is_from_aof && !had_other_slots && (!own.slots.is_empty() || core.data.dirty() > 0) {
        own = Holding::whole(FROM_AOF, Slot::all().collect());
    }
    let mut offered: SlotSet =
        foreign_slots(core).iter().filter(|slot| is_in_process(&core.cluster, *slot)).collect();
    match keep_aside(core, &offered, "of other cores, which take those of their empty slots") {
        Some(path) => {
            shared.offers.files().push((Dump { path, holding: Holding::whole(0, offered.clone()) }, false))
        }
        None => offered = SlotSet::default(),
    }
    (own, offered)
}

/// The files that this core may take slots from, if it has loaded one that holds `own`.
///
/// The RDB file of a sibling that has loaded its AOF is older than that. It counts only if this core is still on the
/// same save, because the start that created the AOFs was interrupted.
fn files_for(core: &Core, own: &Holding) -> Vec<Dump> {
    let is_on_save = core.saves.is_loaded && (own.stamp > 0 || own.slots.is_empty());
    let files = core.shared.offers.files();
    files.iter().filter(|(_, is_unused)| is_on_save || !is_unused).map(|(file, _)| file.clone()).collect()
}

/// Keeps the loaded keys of `slots` in a file that no save replaces, because they may be nowhere else. Returns its
/// path.
fn keep_aside(core: &mut Core, slots: &SlotSet, fate: &str) -> Option<PathBuf> {
    let keys: usize = slots.iter().map(|slot| core.data.keys().total_in_slot(slot)).sum();
    if keys == 0 {
        return None;
    }
    probe::mark(Mark::StartKeepsForeignKeys);
    let kept = kept_name(&rdb_file(&core.env));
    let written = if core.saves.is_loaded && std::fs::hard_link(rdb_file(&core.env), &kept).is_ok() {
        durable::sync_folder_of(&kept)
    } else {
        write_snapshot(core, Some(slots_where(|slot| slots.contains(slot))), None, &kept)
    };
    let outcome = match &written {
        Ok(()) => format!("They are kept in {}", kept.display()),
        Err(e) => format!("They cannot be kept ({}): copy the folder before the next save", reason(e)),
    };
    warning!("{keys} keys of the data files are in slots {fate}. {outcome}");
    written.ok().map(|()| kept)
}
