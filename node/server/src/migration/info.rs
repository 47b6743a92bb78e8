//! Migrations in INFO and CLUSTER INFO.

use crate::migration::Migration;
use crate::telemetry::Fields;

impl Migration {
    /// The number of idle connections to other servers.
    pub fn add_sockets(&self, fields: &mut Fields) {
        fields.sum("migrate_cached_sockets", self.migrate.idle_connections.len());
    }

    /// The atomic migrations, with the names of Redis. The keys of a slot that has left are gone at once.
    pub fn add_tasks(&self, fields: &mut Fields) {
        fields.sum(
            "cluster_slot_migration_active_tasks",
            self.log.iter().filter(|job| !job.has_ended()).count(),
        );
        fields.zeros(&["cluster_slot_migration_active_trim_running"]);
    }
}
