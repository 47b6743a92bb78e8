//! The value types, with the encodings that clients and dump files know from Redis.
//!
//! A node may hold millions of small collections, so the overhead per value decides how much memory it needs.
//! A pointer and a header per element would cost several times the data. So every type starts as one
//! allocation in a packed format ([`listpack`], [`intset`]). It changes to a table or tree only beyond the
//! thresholds in [`Limits`], at the same point as in Redis, because `OBJECT ENCODING` and `DUMP` show the encoding.

mod blob;
mod json;
mod packed_or;
pub(crate) mod string;
#[cfg(test)]
mod tests;
mod thin;
mod value_type;

pub mod distinct;
pub mod hash;
pub mod hyperloglog;
pub mod int;
pub mod intset;
pub mod list;
pub mod listpack;
pub mod sample;
pub mod set;
pub mod stream;
pub mod zset;

pub use hash::Hash;
pub use json::Json;
pub use list::List;
pub use set::Set;
pub use stream::Stream;
pub use value_type::ValueType;
pub use zset::Zset;

/// The list of all types of values except strings. It calls the macro `$define` with their names.
///
/// Every enum of types, and every function that depends on the type, is generated from this list. To add a type,
/// export it from this module, add its name at the end of the list, and implement [`ValueType`] for it.
macro_rules! with_collections {
    ($define:ident) => {
        $define!(List, Set, Zset, Hash, Stream, Json);
    };
}
pub(crate) use with_collections;

/// The thresholds at which each type leaves its compact encoding: the `*-max-*` directives of the
/// configuration.
///
/// The defaults are those of Redis 7.2's `redis.conf`, section "ADVANCED CONFIG". All thresholds are
/// inclusive: a value with exactly this many entries, or an element of exactly this many bytes, is still compact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// `hash-max-listpack-entries`: maximum number of fields of a packed hash.
    pub hash_max_listpack_entries: usize,
    /// `hash-max-listpack-value`: maximum length in bytes of a field or value in a packed hash.
    pub hash_max_listpack_value: usize,
    /// `set-max-intset-entries`: maximum number of members of a set stored as sorted integers.
    pub set_max_intset_entries: usize,
    /// `set-max-listpack-entries`: maximum number of members of a packed set.
    pub set_max_listpack_entries: usize,
    /// `set-max-listpack-value`: maximum length in bytes of a member of a packed set.
    pub set_max_listpack_value: usize,
    /// `list-max-listpack-size`: if positive, the maximum number of entries of a list node; -1 to -5 mean a
    /// node size of 4 to 64 KiB.
    pub list_max_listpack_size: i32,
    /// `list-compress-depth`: has no effect on compression. Only `DEBUG OBJECT` reports whether it is set.
    pub list_compress_depth: u32,
    /// `DEBUG QUICKLIST-PACKED-THRESHOLD`: length in bytes from which a list element gets a node of its own;
    /// 0 means the node size that `list_max_listpack_size` allows.
    pub quicklist_packed_threshold: usize,
    /// `zset-max-listpack-entries`: maximum number of members of a packed sorted set.
    pub zset_max_listpack_entries: usize,
    /// `zset-max-listpack-value`: maximum length in bytes of a member of a packed sorted set.
    pub zset_max_listpack_value: usize,
    /// `stream-node-max-bytes`: maximum size in bytes of a stream node; 0 means no limit.
    pub stream_node_max_bytes: usize,
    /// `stream-node-max-entries`: maximum number of entries of a stream node; 0 means no limit.
    pub stream_node_max_entries: usize,
    /// `stream-idmp-duration`, `stream-idmp-maxsize`: what a stream remembers of its producers, until XCFGSET.
    pub stream_retention: stream::Retention,
    /// `hll-sparse-max-bytes`: maximum size in bytes of a HyperLogLog in sparse form.
    pub hll_sparse_max_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            hash_max_listpack_entries: 512,
            hash_max_listpack_value: 64,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value: 64,
            list_max_listpack_size: -2,
            list_compress_depth: 0,
            quicklist_packed_threshold: 0,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value: 64,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            stream_retention: stream::Retention { seconds: 100, count: 100 },
            hll_sparse_max_bytes: 3000,
        }
    }
}
