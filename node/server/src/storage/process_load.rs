//! Spreads the keys of a snapshot of the whole process over the cores, while one core reads it.
//!
//! Each core copies its keys into its own memory. In that of the reading core, they would be on one NUMA node, and their
//! owners could not reuse their space.
//!
//! All of it counts as memory of the reading core until it is installed, so a load that fails is simply freed there.

use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::probe::{self, Mark};
use base::{SLOT_COUNT, Slot};
use cluster::{Owner, SlotSet};
use rdb::load::Key;
use runtime::allocator::{self, measure_allocation};
use store::{Databases, DbIndex, SlotTable, Value};

use crate::coordinator::Cores;
use crate::core::Core;
use crate::route::core_of_node;
use crate::storage::staged_load::{duplicated, insert_key};

/// The cores take their keys when so many bytes wait for one of them.
const BATCH_BYTES: usize = 256 * 1024;

/// A larger value stays where it was decoded. Its copy would hold the core for too long, and it has pages of its own.
const COPIED_MAX: usize = 4 << 20;

/// A decoded key, and the memory that it has taken so far.
struct Waiting {
    db: DbIndex,
    slot: Slot,
    key: Key,
    bytes: isize,
    is_duplicate: bool,
}

/// The keys of one core.
#[derive(Default)]
struct Part {
    keys: Databases,
    waiting: Vec<Waiting>,
    waiting_bytes: usize,
}

/// The keys of all cores.
pub(super) struct ProcessKeys {
    parts: Vec<Mutex<Part>>,
    /// The core of each slot when the load began.
    owners: Vec<u16>,
    /// The memory of the keys of each slot.
    slot_bytes: Vec<isize>,
    has_batch: bool,
}

impl Part {
    /// Inserts the waiting keys, or copies of them if it `copies`.
    fn insert_waiting(&mut self, core: &Core, copies: bool) {
        for Waiting { db, slot, key, bytes, is_duplicate } in &mut self.waiting {
            self.keys.select(*db);
            // The arrays of slots do not leave with the tables.
            let before = allocator::held_bytes() - self.keys.slot_bytes() as isize;
            let moved = key.value.take_if(|_| !copies || *bytes > probe::limit(COPIED_MAX, 512) as isize);
            if let Some(value) = moved.or_else(|| key.value.as_ref().map(Value::copy)) {
                *is_duplicate = !insert_key(&mut self.keys, &core.env, &core.data, *slot, key, value);
            }
            *bytes += allocator::held_bytes() - self.keys.slot_bytes() as isize - before;
        }
    }
}

fn lock(part: &Mutex<Part>) -> MutexGuard<'_, Part> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ProcessKeys {
    pub(super) fn new(core: &Core) -> ProcessKeys {
        let sibling = |slot| match core.cluster.owner(slot) {
            Owner::Node(node) => core_of_node(&core.cluster, node),
            Owner::Me | Owner::None => None,
        };
        ProcessKeys {
            parts: core.all_cores().iter().map(|_| Mutex::default()).collect(),
            owners: Slot::all().map(|slot| sibling(slot).unwrap_or(core.env.index())).collect(),
            slot_bytes: vec![0; SLOT_COUNT],
            has_batch: false,
        }
    }

    /// Keeps a key that has taken so many `bytes` for [`ProcessKeys::spread`].
    pub(super) fn push(&mut self, db: DbIndex, slot: Slot, key: Key, bytes: isize) {
        let mut part = lock(&self.parts[usize::from(self.owners[slot.index()])]);
        part.waiting.push(Waiting { db, slot, key, bytes, is_duplicate: false });
        part.waiting_bytes += size_of::<Waiting>() + bytes.max(0) as usize;
        self.has_batch |= part.waiting_bytes >= probe::limit(BATCH_BYTES, 1024);
    }

    pub(super) fn has_batch(&self) -> bool {
        self.has_batch
    }

    /// Has the cores take their waiting keys. Returns by how many bytes that has changed the memory of the load.
    ///
    /// # Errors
    /// A key is there twice.
    pub(super) fn spread(&mut self, core: &mut Core) -> Result<isize, String> {
        let (own, part_of) = (core.env.index(), |index: u16| lock(&self.parts[usize::from(index)]));
        let cores: Cores =
            core.all_cores().into_iter().filter(|one| !part_of(*one).waiting.is_empty()).collect();
        let insert = |core: &Core, index| {
            let ((), bytes) =
                measure_allocation(|| part_of(index).insert_waiting(core, core.env.index() != own));
            allocator::add_held_bytes(-bytes);
            bytes
        };
        let mut added: isize = if cores.iter().any(|one| *one != own) && core.begin_cross_core().is_ok() {
            probe::mark(Mark::SnapshotIsSpreadOverCores);
            let added = core.on_cores(&cores, |core| insert(core, core.env.index()));
            core.end_cross_core(false);
            added.iter().sum()
        } else {
            // A slow script must not make the master wait.
            cores.iter().map(|index| insert(core, *index)).sum()
        };
        allocator::add_held_bytes(added);
        for mut part in cores.into_iter().map(part_of) {
            for Waiting { slot, key, bytes, is_duplicate, .. } in part.waiting.drain(..) {
                if is_duplicate {
                    return Err(duplicated(&key.key));
                }
                let ((), freed) = measure_allocation(|| drop(key));
                self.slot_bytes[slot.index()] += bytes + freed;
                added += freed;
            }
            part.waiting_bytes = 0;
        }
        self.has_batch = false;
        Ok(added)
    }

    pub(super) fn into_keys(self) -> impl Iterator<Item = Databases> {
        self.parts.into_iter().map(|part| mem::take(&mut lock(&part).keys))
    }

    /// The highest database that has keys.
    pub(super) fn last_database(&self) -> DbIndex {
        let last = |part| lock(part).keys.each().filter(|(_, keys)| !keys.is_empty()).map(|(db, _)| db).max();
        self.parts.iter().filter_map(last).max().unwrap_or(0)
    }

    /// Takes out the tables of `slots`, which may have changed their cores since the beginning. Also returns their memory.
    pub(super) fn take(&mut self, slots: &SlotSet) -> (Vec<(DbIndex, Slot, SlotTable)>, isize) {
        let (mut tables, mut bytes) = (Vec::new(), 0);
        for slot in slots.iter() {
            let keys = &mut lock(&self.parts[usize::from(self.owners[slot.index()])]).keys;
            let filled = keys.each().filter(|(_, keys)| keys.slot_len(slot) > 0);
            for db in Vec::from_iter(filled.map(|(db, _)| db)) {
                keys.select(db);
                tables.push((db, slot, keys.take_slot(slot)));
            }
            bytes += mem::take(&mut self.slot_bytes[slot.index()]);
        }
        bytes += allocator::bytes_of(&tables);
        (tables, bytes)
    }
}
