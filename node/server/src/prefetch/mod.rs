//! Prefetching the memory that requests will access. See `batch` for the reasons.
//!
//! A lookup takes several steps, each with a possible cache miss: the slot, the cells of its table, the entry, and then
//! the rest of a string, a small collection, or the cells and the element of a large one. Each step is done for several
//! requests at once, so that their misses overlap.

mod batch;

use std::iter;

use base::{Slot, key_slot};
use cluster::Cluster;
use resp::Limits;
use smallvec::SmallVec;
use store::EntryRef;

use crate::keyspace::Data;
pub use crate::prefetch::batch::{PrefetchBatch, PrefetchKey, REQUESTS};

/// Prefetches for the first request in each of these receive buffers. This is a guess: an incomplete request, or
/// one whose key is not its first argument, loads nothing useful but costs little.
pub fn prefetch_received<'a>(cluster: &Cluster, data: &Data, received: impl Iterator<Item = &'a [u8]>) {
    prefetch_keys(cluster, data, received.filter_map(resp::peek_key).map(|key| (key_slot(key), key)));
}

/// Prefetches these keys, whose slots are known.
#[inline]
pub fn prefetch_keys<'a>(cluster: &Cluster, data: &Data, keys: impl Iterator<Item = (Slot, &'a [u8])>) {
    let mut batch = PrefetchBatch::default();
    for (slot, key) in keys {
        prefetch_slot_of(cluster, data, &mut batch, PrefetchKey::of_key(slot, key));
    }
    prefetch_entries(data, &batch);
}

/// The same guess for the next commands of the master's stream. Returns for how many, at least 1.
pub fn prefetch_stream(cluster: &Cluster, data: &Data, mut stream: &[u8], limits: &Limits) -> usize {
    let mut count = 0;
    let commands = iter::from_fn(|| {
        let command = stream.split_off(..resp::parse_complete(stream, limits, drop)?);
        count += 1;
        command
    });
    prefetch_received(cluster, data, commands.take(REQUESTS));
    count.max(1)
}

/// The first step. Call it for each request as soon as it is parsed: the memory arrives while the others are
/// parsed. Requests beyond [`REQUESTS`] are skipped. For a slot served elsewhere, the entry of its owner is
/// prefetched.
#[inline(always)]
pub fn prefetch_slot_of<'a>(
    cluster: &Cluster,
    data: &Data,
    batch: &mut PrefetchBatch<'a>,
    wanted: PrefetchKey<'a>,
) {
    if !cluster.serves(wanted.slot) && !cluster.myself().is_replica() {
        cluster.prefetch_owner(wanted.slot);
    } else if batch.has_room() {
        data.keys().prefetch_slot(wanted.slot);
        batch.push(wanted);
    }
}

/// The remaining steps, for all requests in `batch`.
#[inline]
pub fn prefetch_entries(data: &Data, batch: &PrefetchBatch<'_>) {
    let (keys, wanted) = (data.keys(), batch.keys());
    let (mut cells, mut entries) = ([None; REQUESTS], [None; REQUESTS]);
    for (cell, wanted) in cells.iter_mut().zip(wanted) {
        *cell = Some(keys.prefetch(wanted.slot, wanted.key));
    }
    for ((entry, cell), wanted) in entries.iter_mut().zip(cells).zip(wanted) {
        *entry = cell.and_then(|cell| keys.prefetch_entry(cell)).filter(|_| wanted.uses_value);
    }
    let mut elements: SmallVec<_, REQUESTS> = SmallVec::new();
    for (entry, wanted) in entries.into_iter().zip(wanted) {
        if let (Some(table), Some(element)) = (entry.and_then(EntryRef::prefetch_value), wanted.element) {
            elements.push((table, table.load_cells(element)));
        }
    }
    elements.iter().for_each(|(table, hash)| table.load_item(*hash));
}
