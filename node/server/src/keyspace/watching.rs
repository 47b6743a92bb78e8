//! Begins and ends the watches of a client.

use crate::core::Core;
use crate::keyspace::watch::WatchedKey;
use crate::process::session::SessionId;
use base::Slot;
use bytes::Bytes;
use store::DbIndex;

impl Core {
    /// Adds `key` to the keys that `session` watches.
    pub fn watch_key(&mut self, session: SessionId, db: DbIndex, slot: Slot, key: &[u8]) {
        let entry = self.data.keys.get_in(db, slot, key);
        let was_expired = entry.and_then(|e| e.expire_at()).is_some_and(|at_ms| at_ms <= self.env.now_ms());
        self.watch.add(session, WatchedKey { key: Bytes::copy_from_slice(key), db, slot, was_expired });
        self.update_event_recording();
    }

    /// Whether a watched key of `session` has expired since it was watched, and is not deleted yet.
    pub fn watched_expired(&self, session: SessionId) -> bool {
        self.watch.keys_of(session).any(|watched| {
            let over = |at_ms: u64| at_ms <= self.env.now_ms();
            !watched.was_expired
                && watched.entry_in(&self.data.keys).and_then(|e| e.expire_at()).is_some_and(over)
        })
    }

    /// Ends the watches of `session` on this core. Returns whether one of the keys has changed.
    pub fn end_watches(&mut self, session: SessionId) -> bool {
        let changed = self.watch.is_dirty(session) || self.watched_expired(session);
        self.watch.forget(session);
        self.update_event_recording();
        changed
    }
}
