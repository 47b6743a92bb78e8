//! The keys of one core: a hash table per slot, values and their encodings, and expiry.
//!
//! This crate does no I/O and reads neither clock nor random numbers; both are arguments. All its types are
//! `Send`, so a slot can move to another core with its table.
//!
//! Modules from the bottom up: [`mod@hash`] (the hash function), [`slab`] (allocator for small objects),
//! [`table`] (the hash table), [`types`] (collections, and the trait [`ValueType`] that each of them implements),
//! [`value`] (enums over all types), [`entry`] (key, expiry and value in one allocation), [`keyspace`] (a table per
//! slot), [`databases`]. [`serialize`] has what the types need to write themselves as bytes and to read them back.
//! [`frozen`] keeps a large value as it was while it is written.

pub mod databases;
pub mod entry;
pub mod frozen;
pub mod hash;
pub mod keyspace;
pub mod lzf;
pub mod serialize;
pub mod slab;
pub mod table;
pub mod types;
pub mod value;

pub use databases::{Databases, DbIndex, KeyspaceId};
pub use entry::{EMBED_MAX, Entry, EntryRef};
pub use frozen::Frozen;
pub use keyspace::{
    DefragWalk, EntryMut, ExpireSlice, Expired, KeyLookup, KeyVacancy, Keyspace, LazyFreeQueue, Prefetched,
    SlotSet, SlotTable,
};
pub use table::Prefetch;
pub use types::ValueType;
pub use value::{StrRef, Type, Value, ValueRef};
