//! Prefetching the memory that requests will access. See `turn::prefetch` for the reasons.
//!
//! A lookup takes several steps, each with a possible cache miss: the slot, the cells of its table, the entry, and then
//! a small collection, or the cells and the element of a large one. Each step is done for several requests at once, so
//! that their misses overlap.

use base::key_slot;
use smallvec::SmallVec;
use store::Prefetched;

use crate::core::Core;
use crate::turn::prefetch::{PrefetchBatch, PrefetchKey, REQUESTS};

impl Core {
    /// Prefetches for the first request in each of these receive buffers. This is a guess: an incomplete request, or
    /// one whose key is not its first argument, loads nothing useful but costs little.
    pub fn prefetch_received<'a>(&self, received: impl Iterator<Item = &'a [u8]>) {
        let mut batch = PrefetchBatch::default();
        for key in received.filter_map(resp::peek_key) {
            self.prefetch_slot_of(&mut batch, PrefetchKey::of_key(key_slot(key), key));
        }
        self.prefetch_entries(&batch);
    }

    /// The first step. Call it for each request as soon as it is parsed: the memory arrives while the others are
    /// parsed. Requests beyond [`REQUESTS`] are skipped. For a slot served elsewhere, the entry of its owner is
    /// prefetched.
    #[inline(always)]
    pub fn prefetch_slot_of<'a>(&self, batch: &mut PrefetchBatch<'a>, wanted: PrefetchKey<'a>) {
        if !self.node.cluster.serves(wanted.slot) {
            self.node.cluster.prefetch_owner(wanted.slot);
        } else if batch.has_room() {
            self.data.keys.prefetch_slot(wanted.slot);
            batch.push(wanted);
        }
    }

    /// The remaining steps, for all requests in `batch`.
    #[inline]
    pub fn prefetch_entries(&self, batch: &PrefetchBatch<'_>) {
        let mut cells: SmallVec<[_; REQUESTS]> = SmallVec::new();
        let mut collections = false;
        for wanted in batch.keys() {
            cells.push(self.data.keys.prefetch(wanted.slot, wanted.key));
            collections |= wanted.is_collection;
        }
        cells.iter().for_each(|key| self.data.keys.prefetch_entry(*key));
        if collections {
            self.prefetch_collections(batch.keys(), &cells);
        }
    }

    /// The same for collections and their elements.
    fn prefetch_collections(&self, batch: &[PrefetchKey<'_>], keys: &[Prefetched]) {
        let load_cells = |(wanted, key): (&PrefetchKey<'_>, &Prefetched)| {
            let table = self.data.keys.likely_entry(*key)?.prefetch_value()?;
            Some((table, table.load_cells(wanted.element?)))
        };
        let cells: SmallVec<[_; REQUESTS]> = batch.iter().zip(keys).filter_map(load_cells).collect();
        cells.into_iter().for_each(|(table, hash)| table.load_item(hash));
    }
}
