//! Loading: at startup, until the core's data are read, and on a replica, while the master's snapshot is received.
//!
//! At startup the core runs only commands that need no data, and answers all others with -LOADING. So clients and tools
//! can wait for the data and follow the progress. A master's snapshot is loaded into a separate keyspace, so clients
//! can read the old data meanwhile.

use commands::table::Flags;
use commands::{Error, table};
use config::DisklessLoad;

use crate::core::Core;
use crate::replication::upstream_state::Link;
use crate::storage::load_progress::Loading;

const LOADING: Error = Error::new("LOADING Redis is loading the dataset in memory");

impl Core {
    /// Begins loading `total_bytes` of data.
    pub fn begin_loading(&mut self, total_bytes: u64) {
        self.loading.progress = Some(Loading::new(self.env.now_ms(), total_bytes));
    }

    /// Adds to the number of bytes loaded.
    pub fn note_loaded(&mut self, bytes: u64) {
        if let Some(loading) = &mut self.loading.progress {
            loading.advance(bytes);
        }
    }

    /// Ends loading: commands may use the data.
    pub fn end_loading(&mut self) {
        self.loading.progress = None;
    }

    /// The error for a command with these flags if it cannot run during loading.
    #[inline]
    pub fn loading_forbids(&self, flags: Flags) -> Option<Error> {
        (self.loading.progress.is_some() && flags & table::LOADING == 0 && !self.is_replaying())
            .then_some(LOADING)
    }

    /// The progress of the master's snapshot, if one is being received.
    pub fn incoming_snapshot(&self) -> Option<Loading> {
        match self.replication.upstream.as_ref()?.link {
            Link::ReceivingSnapshot(loading) => Some(loading),
            _ => None,
        }
    }

    /// Whether INFO reports a master's snapshot as `async_loading` instead of `loading`. Reads are served in both
    /// cases. But clients that check for `loading` stay away, and only `swapdb` asks for old data to be served.
    pub fn shows_old_data(&self) -> bool {
        self.env.config().replication.repl_diskless_load == DisklessLoad::SwapDb
    }
}
