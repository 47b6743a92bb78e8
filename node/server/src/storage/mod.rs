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
pub mod info;
pub mod load_options;
pub mod load_progress;
pub mod rdb;
mod shims;
pub mod snapshots;
pub mod staged_load;

pub use self::aof::{Aof, State as AofState};
pub use self::rdb::files::{pause_after_key, rdb_file, temporary_path, write_temporary};
pub use self::rdb::half_moved::note_migrated;
pub use self::rdb::moved_slots::{HasSlotFiles, SlotFiles, is_in_process, slots_where};
pub use self::rdb::save_state::Saves;
pub use load_options::{ExistingKeys, ExpiredPolicy, OPEN_SLOTS, Progress};
pub use load_progress::{LoadState, Loading, shows_old_data};
pub use shims::{
    InstallHost, RewriteHost, SaveHost, begin_due_aof_rewrite, restart_aof, save_despite_running,
    save_if_due, set_aof_enabled,
};
pub use snapshots::{HasSnapshotter, Snapshotter, preserve_old_values};
pub use staged_load::StagedLoad;
