//! Limits up to which collections use their compact encodings.

use crate::row::{INT_MAX, INT_MIN, LONG_MAX, group, memory, number};

group! {
    /// Thresholds for the encodings that OBJECT ENCODING shows.
    Encodings in config.encodings;

    /// Maximum number of fields in a hash with the listpack encoding.
    hash_max_listpack_entries: usize =
        number("hash-max-listpack-entries", 0, LONG_MAX, "512").alias("hash-max-ziplist-entries");
    /// Maximum size of a field or value in a hash with the listpack encoding.
    hash_max_listpack_value: usize =
        memory("hash-max-listpack-value", 0, LONG_MAX, "64").alias("hash-max-ziplist-value");
    /// Maximum size of a list node. A positive value is a number of elements. The values -1 to -5 mean 4, 8, 16, 32
    /// and 64 KiB.
    list_max_listpack_size: i32 =
        number("list-max-listpack-size", INT_MIN, INT_MAX, "-2").alias("list-max-ziplist-size");
    /// No effect: the middle nodes of long lists are always compressed.
    list_compress_depth: u32 = number("list-compress-depth", 0, INT_MAX, "0");
    /// Maximum number of members in a set with the intset encoding.
    set_max_intset_entries: usize = number("set-max-intset-entries", 0, LONG_MAX, "512");
    /// Maximum number of members in a set with the listpack encoding.
    set_max_listpack_entries: usize = number("set-max-listpack-entries", 0, LONG_MAX, "128");
    /// Maximum size in bytes of a member of a set with the listpack encoding.
    set_max_listpack_value: usize = number("set-max-listpack-value", 0, LONG_MAX, "64");
    /// Maximum number of members in a sorted set with the listpack encoding.
    zset_max_listpack_entries: usize =
        number("zset-max-listpack-entries", 0, LONG_MAX, "128").alias("zset-max-ziplist-entries");
    /// Maximum size of a member of a sorted set with the listpack encoding.
    zset_max_listpack_value: usize =
        memory("zset-max-listpack-value", 0, LONG_MAX, "64").alias("zset-max-ziplist-value");
    /// Maximum size of a HyperLogLog with the sparse encoding.
    hll_sparse_max_bytes: usize = memory("hll-sparse-max-bytes", 0, LONG_MAX, "3000");
    /// Maximum size of a stream node. 0 means no limit.
    stream_node_max_bytes: usize = memory("stream-node-max-bytes", 0, LONG_MAX, "4096");
    /// Maximum number of entries in a stream node. 0 means no limit.
    stream_node_max_entries: i64 = number("stream-node-max-entries", 0, LONG_MAX, "100");
    /// Seconds for which a stream keeps the IDs of idempotent producers. XCFGSET overrides it for one stream.
    stream_idmp_duration: u64 = number("stream-idmp-duration", 1, 86400, "100");
    /// Maximum number of IDs that a stream keeps for each idempotent producer.
    stream_idmp_maxsize: u64 = number("stream-idmp-maxsize", 1, 10000, "100");
}
