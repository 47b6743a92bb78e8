//! The RDB files of all cores taken together, so that a slot that changes cores is always in one of them.
//!
//! Cores save on their own. So the core that gave a slot away may replace its file before the new owner has written
//! one, and two cores may each have the only copy of the other's slots. Neither waits for the other:
//!
//! - Each file says which slots it holds whole, and as of when ([`Holding`]).
//! - A file that is replaced by one without some of its slots stays as `dump.rdb.moved-<stamp>` ([`replace`]).
//! - That file is deleted once newer files hold these slots ([`remove_superseded`]).
//! - A start takes each slot from the newest file that holds it (`gather`).
//!
//! A file goes only after a newer one was seen, so the newest file of a slot stays, whatever other cores do meanwhile.
//!
//! MIGRATE splits a slot between two cores. The files of both then name the last MIGRATE before them. If the source's file
//! names a later one than the target's, it has a gap ([`Holding::gap`]), and the files from before are still needed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::Slot;
use base::probe::{self, Mark};
use cluster::SlotSet;
use config::durable::sync_folder_of;
use config::reason;
use rdb::format::Versions;
use rdb::load::{Event, Loader};
use runtime::clock;
use store::DbIndex;
use store::types::Limits;

/// What stands between the name of a replaced file and its stamp.
const MOVED: &str = ".moved-";

/// For slots that move between cores key by key: the stamp of the last MIGRATE.
pub type Migrated = BTreeMap<Slot, u64>;

/// The names of keys, each with its database, by slot.
pub type KeyNames = BTreeMap<Slot, Vec<(DbIndex, Vec<u8>)>>;

/// The slots of which a file has all keys, which may be none, and the moment of that state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holding {
    /// Later snapshots of a process have greater stamps. 0 for a file that does not say what it holds: one of Redis,
    /// of Valkey or of an earlier version.
    pub stamp: u64,
    pub slots: SlotSet,
    /// Those among `slots` lack the keys that had left by then. Of the others the file has the keys that had arrived.
    pub migrated: Migrated,
}

impl Holding {
    /// The auxiliary field of an RDB file: the stamp, the ranges of slots, then `slot@stamp` for each migrated one.
    pub const FIELD: &str = "saved-slots";

    /// The value of that field.
    pub fn to_text(&self) -> String {
        let ranges = self.slots.ranges().into_iter().map(|(first, last)| format!(" {first}-{last}"));
        let migrated = self.migrated.iter().map(|(slot, stamp)| format!(" {slot}@{stamp}"));
        self.stamp.to_string() + &ranges.chain(migrated).collect::<String>()
    }

    fn parse(text: &str) -> Option<Holding> {
        let mut words = text.split(' ');
        let mut holding = Holding { stamp: words.next()?.parse().ok()?, ..Holding::default() };
        let slot = |number: &str| Slot::new(number.parse().ok()?);
        for word in words {
            if let Some((number, stamp)) = word.split_once('@') {
                holding.migrated.insert(slot(number)?, stamp.parse().ok()?);
            } else {
                let (first, last) = word.split_once('-')?;
                holding.slots.extend(slot(first)?, slot(last)?);
            }
        }
        Some(holding)
    }

    /// All keys of `slots`, as of `stamp`.
    pub fn whole(stamp: u64, slots: SlotSet) -> Holding {
        Holding { stamp, slots, migrated: Migrated::new() }
    }

    /// The stamp of a MIGRATE that took keys of `slot` out of this file, if their target has not saved since.
    pub fn gap(&self, slot: Slot, arrived: &Migrated) -> Option<u64> {
        self.migrated.get(&slot).copied().filter(|stamp| arrived.get(&slot).is_none_or(|saved| saved < stamp))
    }

    /// Whether this file makes the keys of `slot` in `old` unnecessary.
    fn supersedes(&self, old: &Holding, slot: Slot, arrived: &Migrated) -> bool {
        self.slots.contains(slot) && self.gap(slot, arrived).is_none_or(|stamp| stamp < old.stamp)
    }

    /// What the file at `path` says that it holds. Only its beginning is read.
    pub fn of_file(path: &Path) -> Option<Holding> {
        let mut file = path.is_file().then(|| File::open(path))?.ok()?;
        let (mut loader, mut buffer) = (Loader::new(false, Versions::default()), [0; 4096]);
        loop {
            match loader.next(&Limits::default()).ok()? {
                Some(Event::Aux(name, text)) if name == Holding::FIELD.as_bytes() => {
                    return Holding::parse(&String::from_utf8_lossy(&text));
                }
                Some(Event::Aux(..)) => {}
                Some(_) => return None,
                None => {
                    let len = file.read(&mut buffer).ok().filter(|len| *len > 0)?;
                    loader.feed(&buffer[..len]);
                }
            }
        }
    }
}

/// An RDB file, and what it holds.
#[derive(Debug, Clone)]
pub struct Dump {
    pub path: PathBuf,
    pub holding: Holding,
}

impl Dump {
    /// The file at `path`, if it says what it holds.
    pub fn at(path: &Path) -> Option<Dump> {
        Some(Dump { path: path.to_owned(), holding: Holding::of_file(path)? })
    }

    /// The files that had the name `path` and were kept for their slots. One that does not say which may hold any.
    pub fn replaced_at(path: &Path) -> Vec<Dump> {
        let prefix = format!("{}{MOVED}", path.file_name().unwrap_or_default().to_string_lossy());
        let entries = fs::read_dir(path.with_file_name(".")).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name());
        let paths = names.filter(|name| name.to_string_lossy().starts_with(&prefix));
        let any = |path| Dump { path, holding: Holding::whole(0, Slot::all().collect()) };
        paths
            .map(|name| path.with_file_name(name))
            .map(|path| Dump::at(&path).unwrap_or_else(|| any(path)))
            .collect()
    }
}

/// For each slot, the last MIGRATE whose keys the target has in one of `files`.
pub fn saved_arrivals<'a>(files: impl Iterator<Item = &'a Dump>) -> Migrated {
    let mut arrived = Migrated::new();
    for Dump { holding, .. } in files {
        for (slot, stamp) in holding.migrated.iter().filter(|(slot, _)| !holding.slots.contains(**slot)) {
            let last = arrived.entry(*slot).or_default();
            *last = (*last).max(*stamp);
        }
    }
    arrived
}

/// The name of a file that is kept for its slots beside the RDB file `path`.
pub fn moved_name(path: &Path, stamp: u64) -> String {
    format!("{}{MOVED}{stamp}", path.file_name().unwrap_or_default().to_string_lossy())
}

/// Renames `new` to `path`, and keeps the old file if it holds slots or migrated keys that the new one lacks. If it does
/// not say what it holds, it counts as holding `assumed`. Returns the old file: its blocks are freed when it is closed,
/// which takes long.
///
/// # Errors
/// The system's error.
pub fn replace(new: &Path, path: &Path, assumed: &SlotSet) -> io::Result<Option<File>> {
    let old_file = path.is_file().then(|| File::open(path).ok()).flatten();
    if old_file.is_some() {
        let old = Holding::of_file(path).unwrap_or_else(|| Holding::whole(0, assumed.clone()));
        let next = Holding::of_file(new).unwrap_or_default();
        if !old.slots.iter().all(|slot| next.supersedes(&old, slot, &Migrated::new())) {
            probe::mark(Mark::DumpIsKeptForMovedSlot);
            let kept = path.with_file_name(moved_name(path, old.stamp));
            // Not every file system has links.
            fs::hard_link(path, &kept).or_else(|_| fs::rename(path, &kept))?;
        }
    }
    fs::rename(new, path)?;
    Ok(old_file)
}

/// Deletes the replaced files whose slots are all in newer files. `paths` are the RDB files of all cores, and `own` is
/// that of the calling core, for which only the slots `in_process` count. Its siblings may know of more.
pub fn remove_superseded(paths: &[PathBuf], own: &Path, in_process: &SlotSet) {
    let replaced: Vec<Dump> = paths.iter().flat_map(|path| Dump::replaced_at(path)).collect();
    if replaced.is_empty() {
        return;
    }
    let current: Vec<Dump> = paths.iter().filter_map(|path| Dump::at(path)).collect();
    let arrived = saved_arrivals(current.iter());
    let is_superseded = |old: &&Dump| {
        let newer = || current.iter().chain(&replaced).filter(|dump| dump.holding.stamp > old.holding.stamp);
        let has_left = |slot| old.path.parent() == own.parent() && !in_process.contains(slot);
        let is_saved = |slot| newer().any(|dump| dump.holding.supersedes(&old.holding, slot, &arrived));
        old.holding.slots.iter().all(|slot| has_left(slot) || is_saved(slot))
    };
    let superseded: Vec<&Dump> = replaced.iter().filter(is_superseded).collect();
    // A sibling may have renamed its file a moment ago.
    if !superseded.is_empty() && paths.iter().all(|path| sync_folder_of(path).is_ok()) {
        probe::mark(Mark::KeptDumpIsRemoved);
        // A sibling may be quicker. Otherwise the next save tries again.
        superseded.iter().for_each(|dump| drop(fs::remove_file(&dump.path)));
    }
}

/// Before the folder of the RDB file `dump` goes out of use: links the files there into `folder` as replaced ones,
/// because they may be the newest of some slots.
///
/// # Errors
/// A message that names the file and the reason.
pub fn carry_over(dump: &Path, folder: &Path) -> Result<(), String> {
    probe::mark(Mark::StartRemovesCores);
    for Dump { path, holding } in Dump::at(dump).into_iter().chain(Dump::replaced_at(dump)) {
        let to = folder.join(moved_name(dump, holding.stamp));
        if !holding.slots.is_empty() && !to.exists() {
            fs::hard_link(&path, &to)
                .or_else(|_| fs::rename(&path, &to))
                .and_then(|()| sync_folder_of(&to))
                .map_err(|e| {
                    format!("{} cannot be moved to {}: {}", path.display(), to.display(), reason(&e))
                })?;
        }
    }
    Ok(())
}

/// What the cores share about their files.
#[derive(Default)]
pub struct Dumps {
    last_stamp: AtomicU64,
    /// Slots that a core has claimed after a copy. Their source may not know that yet.
    claimed: Mutex<SlotSet>,
    migrated: Mutex<Migrated>,
    owned: Mutex<BTreeMap<u16, (u64, SlotSet)>>,
    /// During the start: the keys that the cores have loaded of slots that they import from siblings.
    imported: Mutex<KeyNames>,
    /// The files that the cores have found at the start.
    found: Mutex<Vec<Dump>>,
    /// How many steps of the start the cores have taken, all together.
    steps: AtomicUsize,
}

impl Dumps {
    /// The stamp of a snapshot that begins now. It follows the clock, unless that has stepped back.
    pub fn next_stamp(&self) -> u64 {
        self.note_stamp(clock::unix_us());
        self.last_stamp.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Makes all further stamps greater than `stamp`.
    pub(super) fn note_stamp(&self, stamp: u64) {
        self.last_stamp.fetch_max(stamp, Ordering::SeqCst);
    }

    /// Locks the slots that were claimed after a copy, and have not begun to move again.
    pub(super) fn claimed(&self) -> MutexGuard<'_, SlotSet> {
        self.claimed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that `slots` begin to move again, so that their keys count as their source's.
    pub fn release_claim(&self, slots: impl IntoIterator<Item = Slot>) {
        let mut claimed = self.claimed();
        slots.into_iter().for_each(|slot| {
            claimed.remove(slot);
        });
    }

    /// Locks the config epoch and the slots that each core had when it last began a save.
    pub(super) fn owned(&self) -> MutexGuard<'_, BTreeMap<u16, (u64, SlotSet)>> {
        self.owned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the stamps of the last MIGRATEs between cores.
    pub(super) fn migrated(&self) -> MutexGuard<'_, Migrated> {
        self.migrated.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the keys that the starting cores have loaded of slots that they import from siblings.
    pub(super) fn imported(&self) -> MutexGuard<'_, KeyNames> {
        self.imported.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the files that the cores have found at the start.
    pub(super) fn found(&self) -> MutexGuard<'_, Vec<Dump>> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that one of `cores` has taken a step of the start. Returns a test whether all have taken it.
    pub(super) fn take_step(&self, cores: usize) -> impl Fn() -> bool {
        let all = (self.steps.fetch_add(1, Ordering::SeqCst) + 1).next_multiple_of(cores);
        move || self.steps.load(Ordering::SeqCst) >= all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holding_is_read_as_it_was_written() {
        for slots in [Slot::all().filter(|slot| slot.number() % 100 < 7).collect(), SlotSet::default()] {
            let holding = Holding { stamp: 5, slots, migrated: Slot::all().zip(2..4).collect() };
            assert_eq!(Holding::parse(&holding.to_text()), Some(holding));
        }
        assert_eq!(Holding::parse("5 0-16384"), None);
    }

    #[test]
    fn stamps_grow_when_the_clock_is_behind_the_files() {
        let dumps = Dumps::default();
        let future = dumps.next_stamp() * 2;
        dumps.note_stamp(future);
        assert_eq!([dumps.next_stamp(), dumps.next_stamp()], [future + 1, future + 2]);
    }
}
