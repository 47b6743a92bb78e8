//! The search indexes of a core. They are stored, replicated and flushed with the keys.

use ::search::Indexes;
use store::Keyspace;

use crate::keyspace::Data;

impl Data {
    /// The indexes. They may lag behind the keys.
    #[inline(always)]
    pub fn indexes(&self) -> &Indexes {
        &self.indexes
    }

    /// The indexes, for a change of their definitions.
    pub fn indexes_mut(&mut self) -> &mut Indexes {
        &mut self.indexes
    }

    /// As in Redis, a flush of database 0 drops all indexes.
    pub(super) fn drop_indexes(&mut self) {
        self.dirty += self.indexes.names().count() as u64;
        self.indexes.clear();
    }

    /// Has the indexes read the keys that have changed, and then runs `work` with them and their keys.
    pub fn update_indexes<R>(&mut self, now_ms: u64, work: impl FnOnce(&mut Indexes, &Keyspace) -> R) -> R {
        let selected = self.keys.select(0);
        self.indexes.catch_up(&mut self.keys, now_ms);
        let result = work(&mut self.indexes, &self.keys);
        self.keys.select(selected);
        result
    }
}
