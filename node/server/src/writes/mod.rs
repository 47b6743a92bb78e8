//! Connects the changes of keys with the subjects that must learn of them. It has no state.
//!
//! - `observers`: WATCH, blocked clients, client-side caching, keyspace notifications and migrations.
//! - `propagate`: the replicas and the AOF.
//! - `databases`, `deletion`, `expiry`: the changes that no data command makes, which must reach both.

mod databases;
mod deletion;
pub mod expiry;
mod observers;
mod propagate;
#[cfg(test)]
mod tests;

pub use databases::{
    change_databases, flush_all, in_database, prepare_other_database, with_expired_keys, with_expiry_for,
};
pub use deletion::{delete_migrated, delete_slots, delete_unowned_keys, evict_key, key_exists, remove_slots};
pub use observers::{end_watches, invalidate_missing_keys, invalidate_released_keys, watch_key};
