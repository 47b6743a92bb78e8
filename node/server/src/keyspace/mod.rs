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
pub mod expiry;
pub mod long_replies;
pub mod route;
pub mod snapshots;
pub mod watch;
pub mod watching;

use commands::{Decoded, Effects, Settings};
use config::Config;
use store::{Databases, LazyFreeQueue};

use crate::process::session::SessionId;
use crate::process::settings::data_settings;

use crate::keyspace::snapshots::Snapshots;

/// The keys of a core, and everything about storing them.
pub struct Data {
    /// The keys. Database 0 is selected, except within `Core::in_database`.
    pub keys: Databases,
    /// Removed entries that are not freed yet.
    pub garbage: LazyFreeQueue,
    /// Snapshots of the keys that are being written.
    pub snapshots: Snapshots,
    /// The effects of the running command.
    pub effects: Effects,
    /// The part of the configuration that data commands need.
    pub settings: Settings,
    /// The value for the running RESTORE, if a helper thread has decoded it.
    pub decoded: Option<Decoded>,
    /// Number of changes to keys since the last save.
    pub dirty: u64,
    /// The process follows a standalone server, which alone changes and expires keys.
    pub is_imported: bool,
    /// Whether active expiry is on (DEBUG SET-ACTIVE-EXPIRE).
    pub active_expire: bool,
}

impl Data {
    /// No keys yet.
    pub fn new(config: &Config) -> Data {
        Data {
            keys: Databases::new(),
            garbage: LazyFreeQueue::new(),
            snapshots: Snapshots::default(),
            effects: Effects::default(),
            settings: data_settings(config),
            decoded: None,
            dirty: 0,
            is_imported: false,
            active_expire: true,
        }
    }
}

/// Passes changes of keys on to whatever observes them: WATCH, blocked clients, keyspace notifications, client-side
/// caching and slot migrations.
pub trait KeyEvents {
    /// Passes the recorded changes on. `actor` is the client that made them, if any.
    fn notify_key_events(&mut self, actor: Option<SessionId>);

    /// Decides again whether changes of single keys must be recorded, after an observer has come or gone.
    fn update_event_recording(&mut self);
}
