//! The data of a core: its keys, and the state of loading, saving, evicting and freeing them.
//!
//! The functions that need the whole core are in `core`, mostly in `storage`.
//!
//! - `loading`: the progress of loading data.
//! - `staged_load`: a snapshot being loaded.
//! - `snapshots`: snapshots being written.
//! - `long_replies`: replies being written in parts.
//! - `saves`: SAVE and BGSAVE.
//! - `eviction`: candidates for eviction.

pub mod databases;
pub mod deletion;
pub mod long_replies;
pub mod snapshots;
pub mod watch;

use commands::{Decoded, Effects, Settings};
use config::Config;
use runtime::clock;
use store::{Databases, LazyFreeQueue};

use crate::process::settings::data_settings;

use crate::eviction::Eviction;
use crate::keyspace::snapshots::Snapshots;
use crate::storage::load_options::KeyCounts;
use crate::storage::load_progress::Loading;
use crate::storage::rdb::save_state::Saves;

/// The keys of a core, and everything about storing them.
pub struct Data {
    /// The keys. Database 0 is selected, except within `Core::in_database`.
    pub keys: Databases,
    /// Removed entries that are not freed yet.
    pub garbage: LazyFreeQueue,
    /// Snapshots of the keys that are being written.
    pub snapshots: Snapshots,
    /// The state of SAVE and BGSAVE.
    pub saves: Saves,
    /// Key counts of the snapshot that was loaded last.
    pub last_load: KeyCounts,
    /// The state of eviction.
    pub eviction: Eviction,
    /// The effects of the running command.
    pub effects: Effects,
    /// The part of the configuration that data commands need.
    pub settings: Settings,
    /// The value for the running RESTORE, if a helper thread has decoded it.
    pub decoded: Option<Decoded>,
    /// The progress of loading the core's files; `None` once that is done.
    pub loading: Option<Loading>,
    /// Number of changes to keys since the last save.
    pub dirty: u64,
    /// The process follows a standalone server, which alone changes and expires keys.
    pub is_imported: bool,
    /// Whether active expiry is on (DEBUG SET-ACTIVE-EXPIRE).
    pub active_expire: bool,
    /// Memory was over the limit and nothing could be evicted when the running command began.
    pub out_of_memory: bool,
    /// Memory used after startup, before any keys were loaded, in bytes.
    pub startup_memory: u64,
}

impl Data {
    /// No keys yet.
    pub fn new(config: &Config) -> Data {
        Data {
            keys: Databases::new(),
            garbage: LazyFreeQueue::new(),
            snapshots: Snapshots::default(),
            saves: Saves::new(clock::unix_ms() / 1000),
            last_load: KeyCounts::default(),
            eviction: Eviction::default(),
            effects: Effects::default(),
            settings: data_settings(config),
            decoded: None,
            loading: None,
            dirty: 0,
            is_imported: false,
            active_expire: true,
            out_of_memory: false,
            startup_memory: 0,
        }
    }
}
