//! Limits for clients and memory.

use crate::kind::{Kind, Unit};
use crate::row::{INT_MAX, LONG_MAX, UINT_MAX, ULONG_MAX, group, memory, number, one_of, special};
use crate::value::{BUFFER_CLASSES, BufferLimit, MaxmemoryPolicy};

const MIB: i128 = 1 << 20;

group! {
    /// Limits for clients and memory.
    Limits in config.limits;

    /// Maximum number of connected clients per core.
    maxclients: u32 = number("maxclients", 1, UINT_MAX, "10000");
    /// Maximum size of the requests of one client that have not run yet.
    client_query_buffer_limit: usize = memory("client-query-buffer-limit", MIB, LONG_MAX, "1gb");
    /// Output buffer limits for each class of client. A client is disconnected when it exceeds the hard limit, or
    /// stays above the soft limit for the given number of seconds.
    client_output_buffer_limit: [BufferLimit; BUFFER_CLASSES.len()] = special(
        "client-output-buffer-limit",
        Kind::BufferLimits,
        "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60",
    );
    /// Maximum size of one argument of a command.
    proto_max_bulk_len: usize = memory("proto-max-bulk-len", MIB, LONG_MAX, "512mb");
    /// Memory limit for the data of the whole process. 0 means no limit.
    maxmemory: u64 = memory("maxmemory", 0, ULONG_MAX, "0");
    /// Which keys are evicted when `maxmemory` is reached.
    maxmemory_policy: MaxmemoryPolicy =
        one_of("maxmemory-policy", MaxmemoryPolicy::WORDS, "noeviction");
    /// Number of keys that are sampled to choose one for eviction.
    maxmemory_samples: u32 = number("maxmemory-samples", 1, 64, "5");
    /// How long eviction may delay clients. 0 gives the lowest latency, and 100 evicts without a time limit.
    maxmemory_eviction_tenacity: u32 =
        number("maxmemory-eviction-tenacity", 0, 100, "10");
    /// Memory limit for all client connections, in bytes or as a percentage of `maxmemory`. 0 means no limit.
    maxmemory_clients: i64 = special(
        "maxmemory-clients",
        Kind::Int { min: -100, max: LONG_MAX, unit: Unit::MemoryOrPercent },
        "0",
    );
    /// How slowly the LFU counter of a key grows. With a higher value, it takes more accesses to increment it.
    lfu_log_factor: u32 = number("lfu-log-factor", 0, INT_MAX, "10");
    /// Minutes without an access after which the LFU counter of a key is decremented. 0 disables the decay.
    lfu_decay_time: u32 = number("lfu-decay-time", 0, INT_MAX, "1");
    /// Maximum number of keys that are tracked for client-side caching. 0 means no limit.
    tracking_table_max_keys: u64 =
        number("tracking-table-max-keys", 0, LONG_MAX, "1000000");
    /// Milliseconds that a script may run before other clients get a BUSY error.
    busy_reply_threshold: i64 =
        number("busy-reply-threshold", 0, LONG_MAX, "5000").alias("lua-time-limit");
    /// Memory limit of each core for Lua scripts. Functions have a separate limit of the same size.
    lua_memory_limit: usize = memory("lua-memory-limit", MIB, LONG_MAX, "512mb");
}
