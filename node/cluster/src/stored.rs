//! What a node of a sharded cluster has found in its files, until it has served or replicated its shard again.
//!
//! Such keys may be of any age, so a restarted master prefers every other copy. But it must not replace them with nothing.

use crate::state::Cluster;
use crate::wire::{Header, message_flag};

/// The later ones are worth more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stored {
    /// No keys, and no file which shows that the shard had none.
    Nothing,
    /// A snapshot or an outdated AOF.
    Snapshot,
    /// An AOF that was getting its writes until the end.
    Aof,
    /// The node has not read them yet, so they may have anything.
    Loading,
}

impl Stored {
    /// The values of [`message_flag::STORED`]. Nobody waits for a master that loads, or for a replica that has nothing.
    fn flags(is_master: bool) -> [(Stored, u8); 3] {
        [
            (if is_master { Stored::Nothing } else { Stored::Loading }, 16),
            (Stored::Snapshot, 32),
            (Stored::Aof, 48),
        ]
    }

    pub(crate) fn of_sender(header: &Header) -> Option<Stored> {
        let mut all = Stored::flags(header.master.is_none()).into_iter();
        all.find(|(_, flag)| *flag == header.message_flags & message_flag::STORED).map(|(stored, _)| stored)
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

    pub(crate) fn stored_flag(&self) -> u8 {
        let (own, mut all) = (self.stored(), Stored::flags(self.myself().master.is_none()).into_iter());
        all.find(|(stored, _)| Some(*stored) == own).map_or(0, |(_, flag)| flag)
    }
}
