//! The keys of the next requests, for prefetching.
//!
//! Keys are spread over memory, and a series of cache misses costs more than most commands. The next requests are known
//! early: those of a pipeline, and those of all clients received from in one event loop iteration. So their memory is
//! loaded before they run.

use base::Slot;
use commands::table;
use commands::table::{CommandRef, Group};
use smallvec::SmallVec;

use crate::route::KeySlots;

/// Maximum number of requests prefetched together. More would evict each other's data from the cache.
pub const REQUESTS: usize = 16;

/// The key, and possibly the element, that a request will access.
pub struct PrefetchKey<'a> {
    pub slot: Slot,
    pub key: &'a [u8],
    /// Whether the command reads or writes the value, and not only the key and its expiry.
    pub uses_value: bool,
    /// The field or member of the collection at the key.
    pub element: Option<&'a [u8]>,
}

impl<'a> PrefetchKey<'a> {
    /// For any request on `key`.
    pub fn of_key(slot: Slot, key: &'a [u8]) -> PrefetchKey<'a> {
        PrefetchKey { slot, key, uses_value: true, element: None }
    }

    /// For the request with the arguments `words`, the table row `command` and the slot `keys`. `None` if its keys are
    /// not in one slot.
    #[inline]
    pub fn of(command: CommandRef, keys: KeySlots, words: &[&'a [u8]]) -> Option<PrefetchKey<'a>> {
        let KeySlots::In(slot) = keys else { return None };
        let key = table::first_key(&command, words)?;
        let element = match command.element {
            0 => None,
            index => words.get(index).copied(),
        };
        Some(PrefetchKey { slot, key, uses_value: command.group != Group::Generic, element })
    }
}

/// The keys of the next requests, in order; at most [`REQUESTS`].
#[derive(Default)]
pub struct PrefetchBatch<'a>(SmallVec<PrefetchKey<'a>, REQUESTS>);

impl<'a> PrefetchBatch<'a> {
    /// Whether there is room for another key.
    #[inline]
    pub fn has_room(&self) -> bool {
        self.0.len() < REQUESTS
    }

    /// Adds the key of the next request.
    #[inline]
    pub fn push(&mut self, key: PrefetchKey<'a>) {
        self.0.push(key);
    }

    /// The keys so far.
    #[inline]
    pub fn keys(&self) -> &[PrefetchKey<'a>] {
        &self.0
    }
}
