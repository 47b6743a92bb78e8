//! One snapshot of the keys of all cores, as one RDB file.
//!
//! It begins in a cross-core transaction, so it is of one moment, and that moment is an offset of the stream. Then all
//! cores write their records at the same time, each to a short queue. The core of the replica takes them in turns.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use rdb::format::Family;
use rdb::joined::Joined;
use runtime::executor;
use store::Keyspace;

use crate::core::Core;
use crate::keyspace::snapshots::{Pull, SnapshotId};
use crate::mesh::sized_message::Parcel;
use crate::replication::replicas::Filter;
use crate::route::migrates_to_sibling;
use crate::storage::{pause_after_key, slots_where};
use crate::{migration, storage};

/// The number of chunks that a core writes ahead.
const CHUNKS_AHEAD: usize = 16;

/// How long a core waits for room in its queue, and the reader for a chunk.
const POLL: Duration = Duration::from_millis(1);

struct Chunk {
    bytes: Parcel<Vec<u8>>,
    /// Records of another core may follow it.
    is_boundary: bool,
    state: Pull,
}

/// The queue of each core; `None` once the reader is gone.
struct Queues(Mutex<Option<Vec<VecDeque<Chunk>>>>);

impl Queues {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<VecDeque<Chunk>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reader's end. The cores stop writing when it is dropped.
pub struct JoinedSnapshot {
    queues: Arc<Queues>,
    file: Joined,
    /// The header, until it is taken.
    header: Vec<u8>,
    /// The cores that have more to write. The first one has its turn.
    turns: VecDeque<usize>,
    /// That core is in the middle of a record.
    is_within_record: bool,
}

impl JoinedSnapshot {
    /// Begins a snapshot for a reader of this `family`. Call it after [`Core::settle_all_keys`], in the same
    /// transaction.
    pub fn begin(
        core: &mut Core,
        family: Family,
        filter: Filter,
        mut aux: Vec<(&'static str, Vec<u8>)>,
    ) -> JoinedSnapshot {
        probe::mark(Mark::FullSyncJoinsCores);
        let cores = core.all_cores();
        let has_field_expiry =
            core.on_cores(&cores, |core| core.data.keys().any(Keyspace::may_have_field_expiry));
        let version = family.version(has_field_expiry.contains(&true));
        let queues = cores.iter().map(|_| VecDeque::with_capacity(CHUNKS_AHEAD)).collect();
        let queues = Arc::new(Queues(Mutex::new(Some(queues))));
        let counts = core.on_cores(&cores, |core| {
            let cluster = &core.cluster;
            let is_here = |slot: Slot| {
                !filter.no_keys && (cluster.serves(slot) || cluster.importing_from(slot).is_some())
            };
            let (slots, queues) = (slots_where(is_here), queues.clone());
            let id = storage::begin_snapshot_part(core, version, slots);
            core.spawn(move |core| write_part(core, id, queues));
            core.data.keys().of(0).map_or((0, 0), |keys| (keys.len() as u64, keys.expires_len() as u64))
        });
        let (keys, expires) = counts.iter().fold((0, 0), |sum, count| (sum.0 + count.0, sum.1 + count.1));
        let whole = core.on_cores(&cores, |core| {
            let cluster = &core.cluster;
            let stays =
                |slot: &Slot| cluster.migrating_to(*slot).is_none() || migrates_to_sibling(cluster, *slot);
            Parcel::new(|| Vec::from_iter(cluster.myself().slots.iter().filter(stays)))
        });
        aux.push(super::whole_slots_field(&whole.into_iter().flat_map(Parcel::open).collect()));
        let codes = core.on_core(0, |core| {
            Parcel::new(|| Vec::from_iter(core.scripting.library_codes().map(|code| code.to_vec())))
        });
        let functions = codes.open().into_iter().filter(|_| !filter.no_functions).map(Bytes::from).collect();
        let mut header = Vec::new();
        let file =
            Joined::begin(storage::snapshot_file(core, version, aux, functions), keys, expires, &mut header);
        JoinedSnapshot { queues, file, header, turns: (0..cores.len()).collect(), is_within_record: false }
    }

    /// Appends the next bytes to `out`. It may wait a moment for some, and then append none.
    pub async fn pull(&mut self, out: &mut Vec<u8>) -> Pull {
        out.append(&mut self.header);
        let Some(Chunk { bytes, is_boundary, state }) = self.next_chunk() else {
            executor::sleep(POLL).await;
            return Pull::More;
        };
        let bytes = bytes.open();
        self.file.add(&bytes);
        out.extend_from_slice(&bytes);
        self.is_within_record = !is_boundary;
        match state {
            Pull::Cancelled => return Pull::Cancelled,
            Pull::Done => drop(self.turns.pop_front()),
            Pull::More => self.turns.rotate_left(usize::from(is_boundary)),
        }
        if !self.turns.is_empty() {
            return Pull::More;
        }
        self.file.end(out);
        Pull::Done
    }

    /// A chunk of the core that has its turn, or at a boundary that of the next core which has one.
    fn next_chunk(&mut self) -> Option<Chunk> {
        let mut queues = self.queues.lock();
        let queues = queues.as_mut()?;
        if !self.is_within_record {
            self.turns.rotate_left(self.turns.iter().position(|core| !queues[*core].is_empty())?);
        }
        queues[*self.turns.front()?].pop_front()
    }
}

impl Drop for JoinedSnapshot {
    fn drop(&mut self) {
        // Their memory counts on no core until they are opened.
        self.queues.lock().take().into_iter().flatten().flatten().for_each(|chunk| drop(chunk.bytes.open()));
    }
}

/// Writes the records of one core to its queue.
async fn write_part(core: Rc<RefCell<Core>>, id: SnapshotId, queues: Arc<Queues>) {
    let (core_index, mut bytes) = (usize::from(core.borrow().env.index()), Vec::new());
    let waiting = || queues.lock().as_ref().map(|queues| queues[core_index].len());
    while let Some(waiting) = waiting() {
        if waiting >= probe::limit(CHUNKS_AHEAD, 2) {
            executor::sleep(POLL).await;
            continue;
        }
        bytes.clear();
        let state = storage::pull_snapshot(&mut core.borrow_mut(), id, &mut bytes);
        let is_boundary =
            state != Pull::More || storage::reach_boundary(&mut core.borrow_mut(), id, &mut bytes);
        if let Some(queues) = queues.lock().as_mut() {
            queues[core_index].push_back(Chunk { bytes: Parcel::new(|| bytes.clone()), is_boundary, state });
        }
        if state != Pull::More {
            break;
        }
        pause_after_key(&core, id).await;
    }
    storage::end_snapshot(&mut core.borrow_mut(), id);
}

impl Core {
    /// Within a cross-core transaction: holds all cores, and brings the slots that are on their way to their new owners.
    /// Returns false if a key may still be on two cores, or a core is loading or in the middle of a script.
    pub fn settle_all_keys(&mut self) -> bool {
        let cores = self.all_cores();
        migration::collect_moving_slots(self, &cores);
        let is_unsettled = |core: &mut Core| {
            core.migration.holds_writes()
                || core.cluster.has_granted_to_sibling()
                || core.loading.is_loading()
                || core.scripting.is_busy()
        };
        !self.on_cores(&cores, is_unsettled).contains(&true) && !crate::ingress::has_copies(self)
    }
}
