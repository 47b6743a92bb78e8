//! The state of MIGRATE on a core. The command itself is in `migration::migrate::run`.
//!
//! - `args`: parses the arguments.
//! - `migrating_keys`: keys that are being sent, and the commands that wait for them.
//! - `idle_connections`: idle connections to other servers.
//! - `reshard_tools`: recognizes tools that move a slot in small steps.

pub mod args;
#[deprecated = "migration: use migration::handlers::X (same names)"]
pub mod handlers {
    pub use crate::migration::handlers::*;
}
pub mod idle_connections;
pub mod migrating_keys;
pub mod reshard_tools;
pub mod run;
pub mod transfer;

use crate::migration::migrate::migrating_keys::MigratingKeys;

#[derive(Default)]
pub struct Migrate {
    /// Keys that are being sent.
    pub migrating_keys: MigratingKeys,
    /// The MIGRATE that a resharding tool is expected to send next.
    pub expected_migrate: Option<reshard_tools::ListedKeys>,
    pub idle_connections: idle_connections::IdleConnections,
}
