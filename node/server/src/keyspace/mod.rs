//! The keys of a core, and every change to them that no data command makes.
//!
//! - `data`: [`Data`], which holds the keys and the effects of the running command.
//! - `databases`: FLUSHALL, FLUSHDB and SWAPDB, and work in a database other than number 0.
//! - `deletion`: deletes evicted keys, migrated keys and whole slots.
//! - `expiry`: active expiry and lazy freeing, in time slices.
//! - `indexes`: the search indexes on the keys.
//! - `route`: routes a command by the keys that this core has.
//! - `snapshots`, `long_replies`: readers that must see the keys as they were at one moment.
//! - `watch`: the keys under WATCH.
//!
//! Reading goes through [`KeyReader`] and writing through [`KeyWriter`]. The subjects that observe keys are higher
//! ones, so they learn of a change through [`KeyEvents`] and [`ChangeKeys`].

mod data;
mod databases;
pub mod debug;
mod deletion;
pub mod expiry;
mod indexes;
pub mod info;
pub mod long_replies;
mod route;
pub mod snapshots;
#[cfg(test)]
mod tests;
pub mod watch;

use cluster::SlotSet;
pub use data::Data;
pub use databases::{change_databases, flush_all, in_database, prepare_other_database, with_expired_keys};
pub use deletion::{delete_migrated, delete_slots, delete_unowned_keys, evict_key, key_exists, remove_slots};
pub use route::presence_of;
pub use watch::{end_watches, watch_key};

/// A change of many keys at once, for which no events of single keys are recorded.
pub enum BulkChange<'a> {
    /// Databases are flushed or swapped.
    Databases,
    /// These slots leave the core.
    Slots(&'a SlotSet),
}

/// The command that propagates the deletion of a key, depending on one of the `lazyfree-lazy-*` directives.
#[inline]
pub fn delete_command(is_lazy: bool) -> &'static [u8] {
    if is_lazy { b"UNLINK" } else { b"DEL" }
}
