//! Atomic slot migration to another process: CLUSTER MIGRATESLOTS, with the protocol of Valkey 9.
//!
//! Page: <https://valkey.io/topics/atomic-slot-migration/>. Clients notice one short pause of writes and then MOVED,
//! never ASK or TRYAGAIN. A failure before the last step leaves everything as it was.
//!
//! ```text
//! source                                              target
//!   CLUSTER SYNCSLOTS ESTABLISH SOURCE .. NAME ..       deletes its keys in these slots; +OK
//!   SYNCSLOTS ACK, RESTORE .. RESTORE                   stores the keys; the source still owns the slots
//!   SYNCSLOTS SNAPSHOT-EOF                           <- SYNCSLOTS REQUEST-PAUSE
//!   RESTORE and DEL of keys written meanwhile
//!   pauses writes; last changes; SYNCSLOTS PAUSED    <- SYNCSLOTS REQUEST-FAILOVER
//!   SYNCSLOTS FAILOVER-GRANTED                          claims the slots with a new epoch
//!   receives the claim on the bus, deletes its keys
//! ```
//!
//! Writes made during the transfer are not forwarded as commands. The source remembers the changed keys and sends their
//! present values, repeatedly, until few are left. So commands on several keys need no special handling, and a key that
//! is written a thousand times is sent only a few times.

pub mod export;
pub mod exports;
#[deprecated = "migration: use migration::handlers::X (same names)"]
pub mod handlers {
    pub use crate::migration::handlers::*;
}
pub mod import;
pub mod import_file;
pub mod imports;
pub mod link;
#[deprecated = "migration: use migration::handlers::X (same names)"]
pub mod redis_commands {
    pub use crate::migration::handlers::*;
}
pub mod request;

use base::{NodeId, Slot};
use cluster::{Cluster, SlotSet};
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::log::{Direction, MigrationJob};

/// Why this node can neither send nor receive slots. The replica that takes over in a manual failover would not know
/// how the migration has ended.
fn role_forbids_migration(cluster: &Cluster) -> Option<&'static str> {
    if !cluster.myself().is_master() {
        return Some("I was demoted to a replica");
    }
    cluster.is_failing_over().then_some("A manual failover is in progress")
}

impl Core {
    /// Starts moving `slots` to the node `target`, which is in another process or cannot take over tables.
    pub fn begin_export(&mut self, slots: SlotSet, target: NodeId) {
        let name = self.random_name();
        let numbers: Vec<Slot> = slots.iter().collect();
        let job = MigrationJob::new(
            name,
            Direction::Export,
            &numbers,
            self.cluster.my_id(),
            target,
            self.env.now_ms() / 1000,
        );
        self.migration.log.begin(job, "connecting", self.env.config().cluster.slot_migration_log_max_len);
        notice!("Slot migration {name} begins: {} slots to node {target}", numbers.len());
        self.migration.exports.begin(name, slots);
        self.update_event_recording();
        self.spawn_between_scripts(move |core| export::run(core, name, numbers, target));
    }

    /// Fails if this node is no longer a master that owns all slots of the export.
    fn check_export(&self, name: NodeId) -> Result<(), MigrationError> {
        let Some(slots) = self.migration.exports.slots(name) else { return Err(MigrationError::Cancelled) };
        let cluster = &self.cluster;
        if !slots.iter().all(|slot| cluster.serves(slot)) {
            return Err(MigrationError::Failed("Slots are no longer owned by myself".into()));
        }
        role_forbids_migration(cluster).map_or(Ok(()), |why| Err(MigrationError::Failed(why.into())))
    }

    /// Fails all exports and imports. Call this before whole databases change: source and target would differ.
    #[deprecated = "migration: use migration::fail_slot_migrations(host: impl AbortHost, ..)"]
    pub fn fail_slot_migrations(&mut self) {
        const WHY: &str = "Data was flushed";
        self.migration.exports.fail_all(WHY);
        self.fail_imports(WHY);
    }

    fn end_export(&mut self, name: NodeId, slots: &[Slot], outcome: Result<(), MigrationError>) {
        self.migration.exports.end(name);
        let now = self.env.bus_now();
        self.cluster.end_grant(slots, now);
        self.cluster_changed();
        self.update_event_recording();
        slots.iter().for_each(|slot| self.migration.migrate.migrating_keys.allow_writes(*slot));
        self.retry_held();
        let (state, message) = match outcome {
            Ok(()) => ("success", String::new()),
            Err(MigrationError::Cancelled) => ("cancelled", String::new()),
            Err(MigrationError::Failed(why)) => ("failed", why),
        };
        match message.as_str() {
            "" => notice!("Slot migration {name} finished. State: {state}"),
            why => warning!("Slot migration {name} finished. State: {state}, Message: {why}"),
        }
        self.migration.log.end(name, state, &message, self.env.now_ms() / 1000);
        self.serve_blocked();
    }
}
