//! Storage: the data folder, snapshots, the append-only file (AOF), and loading them.
//!
//! - `folders`: the folder of each core, and a start with another number of cores.
//! - `snapshots`: produces a snapshot of the keys while commands change them, for a file or a replica.
//! - `staged_load`, `load_options`, `load_progress`: loads a snapshot into a separate keyspace, and reports the progress.
//! - `process_load`: spreads the keys of such a snapshot over all cores.
//! - `rdb`: RDB files. [`Saves`] is their state on a core.
//! - `aof`: the append-only file, [`Aof`].
//! - `streams`: opens large files on the storage threads.
//! - `recovery`: at a start, carries out the plan that makes the files of all cores of one state.
//! - `kept_copy`: puts the data of a core aside before they are replaced.
//! - `startup`: loads the data of a core at a start.
//! - `handlers`, `debug`, `info`: the commands and the INFO fields.

pub mod aof;
pub mod debug;
pub mod folders;
pub mod handlers;
pub mod info;
mod kept_copy;
mod load_options;
mod load_progress;
mod process_load;
pub mod rdb;
mod recovery;
mod snapshots;
mod staged_load;
mod startup;
mod streams;
#[cfg(test)]
mod tests;

pub use self::recovery::recover_files;
pub use kept_copy::keep_copy;
pub use load_options::{ExistingKeys, ExpiredPolicy, OPEN_SLOTS, Progress};
pub use load_progress::{LOADING, LoadState, Loading, shows_old_data};
pub use snapshots::{
    begin_snapshot, begin_snapshot_for, begin_snapshot_part, end_snapshot, pull_snapshot, reach_boundary,
    slots_where, snapshot_file,
};
pub use staged_load::{StagedLoad, StagedPart};
pub use startup::{Loaded, load_data};
pub use streams::read_whole;

pub use self::aof::barrier::secure_aofs;
pub use self::aof::replacement::note_promotion;
pub use self::aof::resume::{record_applied, renew_offset, restore_position};
pub use self::aof::rewrite::{
    begin_due_aof_rewrite, replace_aofs, request_aof_rewrite, restart_aof, retry_aof, set_aof_enabled,
};
pub use self::aof::stalled::sync_for_stalled_cores;
pub use self::aof::{Aof, State as AofState};
pub use self::rdb::files::{pause_after_key, rdb_file, temporary_path, write_temporary};
pub use self::rdb::gather::reconcile_slots;
pub use self::rdb::ownership::{is_in_process, store_imported_slots, sync_imported_keys};
pub use self::rdb::save_state::Saves;
pub use self::rdb::saves::{Scope, cancel_save, save_despite_running, save_if_due};
