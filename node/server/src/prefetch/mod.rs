//! Prefetching the memory that requests will access. See `batch` for the reasons.
//!
//! A lookup takes several steps, each with a possible cache miss: the slot, the cells of its table, the entry, and then
//! the rest of a string, a small collection, or the cells and the element of a large one. Each step is done for several
//! requests at once, so that their misses overlap.

mod batch;

use std::iter;

use base::key_slot;
use cluster::Cluster;
use resp::Limits;
use smallvec::SmallVec;
use store::EntryRef;

use crate::keyspace::Data;
pub use crate::prefetch::batch::{PrefetchBatch, PrefetchKey, REQUESTS};

view! {
    /// Loads the memory of keys before their commands run.
    pub struct Prefetcher<'a> {
        cluster: &'a Cluster,
        data: &'a Data,
    }
    pub fn prefetcher(&self);
}

impl Prefetcher<'_> {
    /// Prefetches for the first request in each of these receive buffers. This is a guess: an incomplete request, or
    /// one whose key is not its first argument, loads nothing useful but costs little.
    pub fn prefetch_received<'a>(&self, received: impl Iterator<Item = &'a [u8]>) {
        let mut batch = PrefetchBatch::default();
        for key in received.filter_map(resp::peek_key) {
            self.prefetch_slot_of(&mut batch, PrefetchKey::of_key(key_slot(key), key));
        }
        self.prefetch_entries(&batch);
    }

    /// The same guess for the next commands of the master's stream. Returns for how many, at least 1.
    pub fn prefetch_stream(&self, mut stream: &[u8], limits: &Limits) -> usize {
        let mut count = 0;
        let commands = iter::from_fn(|| {
            let command = stream.split_off(..resp::parse_complete(stream, limits, drop)?);
            count += 1;
            command
        });
        self.prefetch_received(commands.take(REQUESTS));
        count.max(1)
    }

    /// The first step. Call it for each request as soon as it is parsed: the memory arrives while the others are
    /// parsed. Requests beyond [`REQUESTS`] are skipped. For a slot served elsewhere, the entry of its owner is
    /// prefetched.
    #[inline(always)]
    pub fn prefetch_slot_of<'a>(&self, batch: &mut PrefetchBatch<'a>, wanted: PrefetchKey<'a>) {
        if !self.cluster.serves(wanted.slot) && !self.cluster.myself().is_replica() {
            self.cluster.prefetch_owner(wanted.slot);
        } else if batch.has_room() {
            self.data.keys().prefetch_slot(wanted.slot);
            batch.push(wanted);
        }
    }

    /// The remaining steps, for all requests in `batch`.
    #[inline]
    pub fn prefetch_entries(&self, batch: &PrefetchBatch<'_>) {
        let (keys, wanted) = (self.data.keys(), batch.keys());
        let (mut cells, mut entries) = ([None; REQUESTS], [None; REQUESTS]);
        for (cell, wanted) in cells.iter_mut().zip(wanted) {
            *cell = Some(keys.prefetch(wanted.slot, wanted.key));
        }
        for ((entry, cell), wanted) in entries.iter_mut().zip(cells).zip(wanted) {
            *entry = cell.and_then(|cell| keys.prefetch_entry(cell)).filter(|_| wanted.uses_value);
        }
        let mut elements: SmallVec<[_; REQUESTS]> = SmallVec::new();
        for (entry, wanted) in entries.into_iter().zip(wanted) {
            if let (Some(table), Some(element)) = (entry.and_then(EntryRef::prefetch_value), wanted.element) {
                elements.push((table, table.load_cells(element)));
            }
        }
        elements.iter().for_each(|(table, hash)| table.load_item(*hash));
    }
}
