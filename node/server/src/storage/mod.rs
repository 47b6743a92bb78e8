//! Saving keys to RDB files and loading them.
//!
//! - `snapshots`: produces snapshots of the keys while commands change them.
//! - `files`: writes a snapshot to a file.
//! - `saves`: SAVE, BGSAVE and automatic saves.
//! - `staged_load`: loads a snapshot into a separate keyspace.
//! - `load`: loads the core's RDB file at startup.
//! - `moved_slots`: the keys of slots that have changed cores since a file was written.
//! - `half_moved`: slots that MIGRATE has spread over two cores.

pub mod aof;
pub mod debug;
pub mod folders;
pub mod handlers;
pub mod load_options;
pub mod load_progress;
pub mod loading;
pub mod rdb;
pub mod snapshots;
pub mod staged_load;
