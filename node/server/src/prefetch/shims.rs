//! Old names.
use super::*;
use crate::core::Core;
impl Core {
    #[deprecated = "lead: use prefetcher().prefetch_received (prefetch::HasPrefetcher, or Prefetcher::new(cluster, data))"]
    pub fn prefetch_received<'a>(&self, r: impl Iterator<Item = &'a [u8]>) {
        self.prefetcher().prefetch_received(r)
    }
    #[deprecated = "lead: use prefetcher().prefetch_stream (prefetch::HasPrefetcher, or Prefetcher::new(cluster, data))"]
    pub fn prefetch_stream(&self, s: &[u8], l: &Limits) -> usize {
        self.prefetcher().prefetch_stream(s, l)
    }
    #[deprecated = "lead: use prefetcher().prefetch_slot_of (prefetch::HasPrefetcher, or Prefetcher::new(cluster, data))"]
    pub fn prefetch_slot_of<'a>(&self, b: &mut PrefetchBatch<'a>, w: PrefetchKey<'a>) {
        self.prefetcher().prefetch_slot_of(b, w)
    }
    #[deprecated = "lead: use prefetcher().prefetch_entries (prefetch::HasPrefetcher, or Prefetcher::new(cluster, data))"]
    pub fn prefetch_entries(&self, b: &PrefetchBatch<'_>) {
        self.prefetcher().prefetch_entries(b)
    }
}
