//! Frozen values: copies that share their memory with a live value, and stay as they are when that changes.
//!
//! A snapshot or a slot migration needs many steps to write a large value. It reads a frozen copy, so that commands
//! neither wait for it nor do its work. A command only copies the small part that it changes:
//!
//! | Value | What is kept for the frozen copy | Where |
//! |---|---|---|
//! | Hash, set, sorted set | The element, and the pointers to its neighbours | [`Elements`](crate::table::Elements) |
//! | List, stream, JSON | The node or the chunk | [`base::shared`] |
//! | String | The page | `string` |
//!
//! The live value may be renamed, deleted or handed to another core meanwhile.

pub(crate) mod string;

use base::probe;

use crate::{Entry, EntryRef, LazyFreeQueue};

/// A key with its value and expiry, as they were at one moment.
pub struct Frozen {
    entry: Entry,
    bytes: usize,
}

impl Frozen {
    /// Whether writing the value at once would take too long. A string never does, because the writer freezes it.
    pub fn is_needed_for(entry: EntryRef<'_>) -> bool {
        let (parts_max, bytes_max) = probe::limit((256, 16 * 1024), (2, 128));
        entry.string().is_none()
            && (entry.value().free_effort() > parts_max || entry.memory_usage() > bytes_max)
    }

    /// Freezes a key. Writing its value may continue with the copy.
    pub fn of(live: EntryRef<'_>) -> Frozen {
        let entry = Entry::new(live.key(), live.value().freeze(), live.expire_at());
        entry.set_clock(live.clock());
        Frozen { entry, bytes: live.memory_usage() }
    }

    /// For reading.
    pub fn view(&self) -> EntryRef<'_> {
        self.entry.view()
    }

    /// The memory that the key had, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// An estimate of the memory that the live value no longer shares.
    pub fn unshared_bytes(&self) -> usize {
        self.view().value().unshared_bytes(self.bytes)
    }

    /// Frees the copy, lazily if that may take long.
    pub fn release(self, garbage: &mut LazyFreeQueue) {
        if self.unshared_bytes() > probe::limit(16 * 1024, 0) {
            garbage.push(self.entry);
        }
    }
}
