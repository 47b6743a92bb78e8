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
mod startup;

pub use self::aof::rewrite::{HasRewriter, RewriteHost, begin_due_aof_rewrite, restart_aof, set_aof_enabled};
pub use self::aof::{Aof, HasAof, State as AofState};
pub use self::rdb::files::{pause_after_key, rdb_file, temporary_path, write_temporary};
pub use self::rdb::gather::{GatherHost, reconcile_slots};
pub use self::rdb::ownership::{HasSlotFiles, SlotFiles, is_in_process, note_migrated};
pub use self::rdb::save_state::{HasSaves, Saves};
pub use self::rdb::saves::{AutoSaveHost, HasSaver, SaveHost, save_despite_running, save_if_due};
pub use load_options::{ExistingKeys, ExpiredPolicy, OPEN_SLOTS, Progress};
pub use load_progress::{HasLoadState, LoadState, Loading, shows_old_data};
pub use shims::preserve_old_values;
pub use snapshots::{HasSnapshotter, Snapshotter, slots_where};
pub use staged_load::{InstallHost, StagedLoad};
pub use startup::{StartupHost, load_data};
