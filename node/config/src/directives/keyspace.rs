//! Keyspace directives: expiry, freeing memory and keyspace events.

use crate::kind::Kind;
use crate::row::{group, number, special, yes_no};

group! {
    /// Expiry, background freeing and keyspace events.
    Keyspace in config.keyspace;

    /// How much CPU time is spent on finding expired keys. A higher value frees them sooner.
    active_expire_effort: u32 = number("active-expire-effort", 1, 10, "1");
    /// No effect: background work runs in short time slices between client requests.
    activerehashing: bool = yes_no("activerehashing", "yes");
    /// Free evicted keys in the background.
    lazyfree_lazy_eviction: bool = yes_no("lazyfree-lazy-eviction", "yes");
    /// Free expired keys in the background.
    lazyfree_lazy_expire: bool = yes_no("lazyfree-lazy-expire", "yes");
    /// Free values in the background when a command deletes or overwrites them as a side effect.
    lazyfree_lazy_server_del: bool = yes_no("lazyfree-lazy-server-del", "yes");
    /// No effect: DEL always frees large values in the background, like UNLINK.
    lazyfree_lazy_user_del: bool = yes_no("lazyfree-lazy-user-del", "yes");
    /// No effect: FLUSHALL and FLUSHDB always free the data in the background.
    lazyfree_lazy_user_flush: bool = yes_no("lazyfree-lazy-user-flush", "yes");
    /// Classes of keyspace notifications to publish, one letter each, such as `Ex` for expired keys. If empty, none
    /// are published. With `h`, the letters `S`, `T`, `I` and `V` select the subkey channels of Redis 8.8, which name hash fields.
    notify_keyspace_events: u32 = special("notify-keyspace-events", Kind::Notify, "");
}
