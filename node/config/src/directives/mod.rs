//! The table of all directives, with one file for each group.
//!
//! The server reads a directive as `config.<group>.<field>`. `accepted.rs` has the directives of Redis and Valkey that
//! are accepted but have no effect. Names, types, limits and defaults are those of Redis 7.2 and Valkey 8.0.1, plus
//! the names that Valkey 9.1 added.

pub mod accepted;
pub mod cluster;
pub mod defrag;
pub mod encodings;
pub mod general;
pub mod keyspace;
pub mod limits;
pub mod monitoring;
pub mod network;
pub mod newer;
pub mod persistence;
pub mod replication;
pub mod ringmaster;
pub mod security;
pub mod tls;

use super::row::Row;

/// The groups with their headings in `--help` and `configuration.md`. CONFIG GET has the same order.
pub const GROUPS: &[(&str, &[Row])] = &[
    ("Ringmaster only", ringmaster::ROWS),
    ("Network", network::ROWS),
    ("TLS", tls::ROWS),
    ("General", general::ROWS),
    ("Security", security::ROWS),
    ("Limits", limits::ROWS),
    ("Active defragmentation", defrag::ROWS),
    ("Keyspace", keyspace::ROWS),
    ("Encodings", encodings::ROWS),
    ("Monitoring", monitoring::ROWS),
    ("Cluster", cluster::ROWS),
    ("Replication", replication::ROWS),
    ("Persistence", persistence::ROWS),
    ("Ignored directives", accepted::ROWS),
    ("Ignored directives of Redis 8 and Valkey 9.2", newer::ROWS),
];

/// All directives.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    GROUPS.iter().flat_map(|(_, rows)| rows.iter())
}

/// The directive with this name or alias, ignoring case.
pub fn find(name: &str) -> Option<&'static Row> {
    rows().find(|row| row.is_called(name))
}
