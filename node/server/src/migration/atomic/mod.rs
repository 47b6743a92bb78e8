//! Atomic slot migration to another process: CLUSTER MIGRATESLOTS, with the protocol of Valkey 9.
//!
//! Page: <https://valkey.io/topics/atomic-slot-migration/>. Clients notice one short pause of writes and then MOVED,
//! never ASK or TRYAGAIN. A failure before the last step leaves everything as it was.
//!
//! ```text
//! source                                              target
//!   CLUSTER SYNCSLOTS ESTABLISH SOURCE .. NAME ..       deletes its keys in these slots; +OK
//!   SYNCSLOTS ACK, SET .. ZADD .. HSET                  stores the keys; the source still owns the slots
//!   SYNCSLOTS SNAPSHOT-EOF                           <- SYNCSLOTS REQUEST-PAUSE
//!   what was written meanwhile
//!   pauses writes; last changes; SYNCSLOTS PAUSED    <- SYNCSLOTS REQUEST-FAILOVER
//!   SYNCSLOTS FAILOVER-GRANTED                          claims the slots with a new epoch
//!   receives the claim on the bus, deletes its keys
//! ```
//!
//! Between Ringmaster nodes, the last two words are followed by the config epoch of their sender.
//!
//! Keys go as the commands that recreate them, so a large one goes in pieces. Until few changes are left, the source then
//! sends the present values of small keys that were written, and the commands that have changed large ones.
//!
//! - The source: `exports` is its state, `export` its task, `grant` its last step, and `link` its connection. `outbox` has
//!   what is left to send, `changes` adds the commands for large keys to it, and `sender` empties it.
//! - The target: `imports` is its state, and `import` its steps. `import_replicas` and `import_file` make the keys safe
//!   before they are claimed, `abort` ends an import that fails, and `request` asks a source to begin.
//! - Redis has a protocol of its own: `to_redis` and `from_redis`.

mod abort;
mod changes;
mod export;
mod exports;
mod from_redis;
mod grant;
mod import;
mod import_file;
mod import_replicas;
mod imports;
mod link;
mod outbox;
mod request;
mod sender;
mod to_redis;

use base::probe::{self, Mark};
use cluster::Cluster;
use commands::Error;

pub use self::abort::{
    cancel_migration, fail_hopeless_imports, fail_import, fail_import_of, fail_silent_imports,
    fail_slot_migrations,
};
pub use self::export::begin_export;
pub use self::exports::Exports;
pub use self::import::{advance_import, begin_import, run_import};
pub use self::imports::Imports;
pub use self::request::request_import;
pub use self::to_redis::{ONLY_FIRST_DATABASE, RedisRequest};

pub const NOT_A_MASTER: Error = Error::new("ERR Slot migration can only be used on primary nodes.");

pub const MANUAL_MIGRATION: Error = Error::new("ERR Slots are being manually migrated");

const REPLICAS_LAG: &str = "A replica of this node did not catch up in time";

const MAY_BE_REPLACED: &str = "A replica may have replaced this node, which has just started or was cut off";

/// Fails if [`Cluster::may_be_replaced`] keeps this master from giving slots away.
pub fn check_not_replaced(cluster: &Cluster) -> Result<(), Error> {
    if cluster.may_be_replaced() {
        probe::mark(Mark::DoubtfulMasterKeepsSlots);
        Err(Error::text(format!("CLUSTERDOWN {MAY_BE_REPLACED}")))
    } else {
        Ok(())
    }
}

/// Why this node can neither send nor receive slots. The replica that takes over in a manual failover would not know
/// how the migration has ended.
fn role_forbids_migration(cluster: &Cluster) -> Option<&'static str> {
    if !cluster.myself().is_master() {
        return Some("I was demoted to a replica");
    }
    if cluster.may_be_replaced() {
        return Some(MAY_BE_REPLACED);
    }
    cluster.is_failing_over().then_some("A manual failover is in progress")
}
