//! What a node of a sharded cluster has found in its files, until it has served or replicated its shard again.
//!
//! Such keys may be of any age, so a restarted master prefers every other copy. But it must not replace them with nothing.

use crate::state::Cluster;
use crate::wire::message_flag;

/// The values are those of [`message_flag::STORED`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored {
    /// The node has not read them yet.
    Loading = 16,
    /// No keys, and no file which shows that the shard had none.
    Nothing = 32,
    /// Keys, or such a file.
    Data = 48,
}

impl Stored {
    pub(crate) fn from_flags(flags: u8) -> Option<Stored> {
        let all = [Stored::Loading, Stored::Nothing, Stored::Data];
        all.into_iter().find(|it| *it as u8 == flags & message_flag::STORED)
    }
}

impl Cluster {
    /// Called at a start, before and after the files are loaded.
    pub fn set_stored(&mut self, stored: Stored) {
        self.nodes[self.me].stored = Some(stored);
    }

    /// `None` if this node is known to have more than its files tell.
    pub(crate) fn stored(&self) -> Option<Stored> {
        let is_current = self.has_live_data || self.myself().is_replica() && self.is_in_sync();
        self.myself().stored.filter(|_| !is_current)
    }
}
