//! MIGRATE in INFO.

use crate::migration::Migration;
use crate::telemetry::Fields;

view! {
    /// Reads the state of MIGRATE.
    pub struct MigrationInfo<'a> {
        migration: &'a Migration,
    }
    pub trait HasMigrationInfo { fn migration_info(&self); }
}

impl MigrationInfo<'_> {
    /// The number of idle connections to other servers.
    pub fn add_sockets(&self, fields: &mut Fields) {
        fields.sum("migrate_cached_sockets", self.migration.migrate.idle_connections.len());
    }
}
