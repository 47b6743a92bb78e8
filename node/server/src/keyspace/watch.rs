//! Keys under WATCH, on one core.
//!
//! EXEC runs a transaction only if none of the client's watched keys has changed. A write marks the clients that watch
//! the key and are not marked yet, so it costs the same with any number of them. EXEC checks that mark, and whether a
//! watched key has expired since.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use base::Slot;
use bytes::Bytes;
use cluster::{Cluster, SlotSet};
use store::{Databases, DbIndex, EntryRef};

use crate::keyspace::Data;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::route::migrates_to_sibling;

/// The watched keys, and the clients that watch them.
#[derive(Default)]
pub struct Watch {
    by_key: HashMap<Bytes, Watchers>,
    by_session: HashMap<SessionId, Watched>,
}

/// The clients that watch a key of one name, each with the database of the key.
#[derive(Default)]
struct Watchers {
    all: BTreeSet<(DbIndex, SessionId)>,
    /// Those for which the key has not changed yet, each with the place of the key among its own.
    unmarked: BTreeMap<(DbIndex, SessionId), usize>,
}

/// A key that a client watches.
pub struct WatchedKey {
    pub(super) key: Bytes,
    pub(super) db: DbIndex,
    pub(super) slot: Slot,
    /// It had already expired at WATCH, but was not deleted yet.
    pub(super) was_expired: bool,
}

impl WatchedKey {
    /// Its entry, even if it has expired.
    pub fn entry_in<'a>(&self, keys: &'a Databases) -> Option<EntryRef<'a>> {
        keys.get_in(self.db, self.slot, &self.key)
    }

    /// `key` as it is at `now_ms`.
    pub fn new(data: &Data, db: DbIndex, slot: Slot, key: &[u8], now_ms: u64) -> WatchedKey {
        let was_expired = is_over(data.keys.get_in(db, slot, key), now_ms);
        WatchedKey { key: Bytes::copy_from_slice(key), db, slot, was_expired }
    }
}

/// What one client watches.
#[derive(Default)]
struct Watched {
    keys: Vec<WatchedKey>,
    /// Their approximate memory, in bytes.
    bytes: usize,
    /// One of them has changed.
    dirty: bool,
}

impl Watch {
    /// Whether no key is watched.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// The number of watched keys.
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// The number of keys that `session` watches.
    pub fn count_of(&self, session: SessionId) -> usize {
        self.by_session.get(&session).map_or(0, |watched| watched.keys.len())
    }

    /// The approximate memory of what `session` watches, in bytes.
    pub fn bytes_of(&self, session: SessionId) -> usize {
        self.by_session.get(&session).map_or(0, |watched| watched.bytes)
    }

    /// `session` watches `key`.
    pub fn add(&mut self, session: SessionId, key: WatchedKey) {
        let watchers = self.by_key.entry(key.key.clone()).or_default();
        if watchers.all.insert((key.db, session)) {
            let watched = self.by_session.entry(session).or_default();
            watchers.unmarked.insert((key.db, session), watched.keys.len());
            watched.bytes += size_of::<WatchedKey>() + size_of::<(SessionId, DbIndex)>() + key.key.len();
            watched.keys.push(key);
        }
    }

    /// `key` has changed.
    pub fn written(&mut self, db: DbIndex, key: &[u8]) {
        self.mark_watchers(db, key, |_| true);
    }

    /// `key` was deleted because it had expired. That is a change only for clients that watched it before it expired.
    pub fn expired(&mut self, db: DbIndex, key: &[u8]) {
        self.mark_watchers(db, key, |watched| !watched.was_expired);
    }

    fn mark_watchers(&mut self, db: DbIndex, key: &[u8], is_change: impl Fn(&WatchedKey) -> bool) {
        let Some(watchers) = self.by_key.get_mut(key) else { return };
        watchers.unmarked.retain(|(own, session), place| {
            let Some(watched) = self.by_session.get_mut(session).filter(|_| *own == db) else { return true };
            watched.dirty |= is_change(&watched.keys[*place]);
            !watched.dirty
        });
    }

    /// Every watched key for which `has_changed` returns true has changed (FLUSHALL).
    pub fn written_if(&mut self, has_changed: impl Fn(&WatchedKey) -> bool) {
        for watched in self.by_session.values_mut() {
            watched.dirty |= watched.keys.iter().any(&has_changed);
        }
    }

    /// Notes the watched keys that were replaced by expired ones. The deletion of these will be no change.
    pub fn replaced_by_expired(&mut self, is_replaced: impl Fn(&WatchedKey) -> bool) {
        for key in self.by_session.values_mut().flat_map(|watched| &mut watched.keys) {
            key.was_expired |= is_replaced(key);
        }
    }

    /// Whether a key that `session` watches has changed.
    pub fn is_dirty(&self, session: SessionId) -> bool {
        self.by_session.get(&session).is_some_and(|watched| watched.dirty)
    }

    /// The keys that `session` watches.
    pub fn keys_of(&self, session: SessionId) -> impl Iterator<Item = &WatchedKey> {
        self.by_session.get(&session).into_iter().flat_map(|watched| &watched.keys)
    }

    /// Ends all watches of `session`.
    pub fn forget(&mut self, session: SessionId) {
        for WatchedKey { key, db, .. } in
            self.by_session.remove(&session).map(|watched| watched.keys).unwrap_or_default()
        {
            if let Some(watchers) = self.by_key.get_mut(&key) {
                watchers.all.remove(&(db, session));
                watchers.unmarked.remove(&(db, session));
                if watchers.all.is_empty() {
                    self.by_key.remove(&key);
                }
            }
        }
    }

    /// Whether a key of `session` has changed. A key that has expired
    /// since it was watched has changed, even if it is not deleted yet. So has one that is missing in a slot of the ingress
    /// which MIGRATE is moving, because it may have been written on the other core.
    pub fn has_changed(&self, env: &Env, cluster: &Cluster, data: &Data, session: SessionId) -> bool {
        let has_changed = |watched: &WatchedKey| match watched.entry_in(&data.keys) {
            None => env.process().has_ingress() && migrates_to_sibling(cluster, watched.slot),
            entry => !watched.was_expired && is_over(entry, env.now_ms()),
        };
        self.is_dirty(session) || self.keys_of(session).any(has_changed)
    }

    /// Counts the watched keys of `slot` that are not among `keys` as changed.
    pub fn missing_written(&mut self, keys: &Databases, slot: Slot) {
        self.written_if(|watched| watched.slot == slot && watched.entry_in(keys).is_none());
    }

    /// Counts all watched keys of `slots` as changed.
    pub fn slots_written(&mut self, slots: &SlotSet) {
        self.written_if(|watched| slots.contains(watched.slot));
    }
}

/// Whether there is an entry, and its expiry time has come.
fn is_over(entry: Option<EntryRef<'_>>, now_ms: u64) -> bool {
    entry.and_then(|entry| entry.expire_at()).is_some_and(|at_ms| at_ms <= now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(index: u32) -> SessionId {
        SessionId { core: 0, index, generation: 0 }
    }

    fn key(db: DbIndex, was_expired: bool) -> WatchedKey {
        WatchedKey { key: Bytes::from_static(b"k"), db, slot: Slot::ZERO, was_expired }
    }

    #[test]
    fn a_write_concerns_the_watchers_in_its_database() {
        let mut watch = Watch::default();
        watch.add(session(1), key(0, false));
        watch.add(session(2), key(1, false));
        watch.written(1, b"k");
        assert!(!watch.is_dirty(session(1)) && watch.is_dirty(session(2)));
    }

    #[test]
    fn deleting_a_key_that_had_expired_before_the_watch_is_no_change() {
        let mut watch = Watch::default();
        watch.add(session(1), key(0, true));
        watch.add(session(2), key(0, false));
        watch.expired(0, b"k");
        assert!(!watch.is_dirty(session(1)) && watch.is_dirty(session(2)));
    }

    #[test]
    fn a_key_is_watched_once_and_until_its_last_watcher_is_gone() {
        let mut watch = Watch::default();
        [1, 1, 2].into_iter().for_each(|index| watch.add(session(index), key(0, false)));
        assert_eq!(watch.count_of(session(1)), 1);
        watch.forget(session(1));
        assert!(!watch.is_empty());
        watch.forget(session(2));
        assert!(watch.is_empty());
    }

    #[test]
    fn a_write_visits_only_the_watchers_that_it_marks() {
        let mut watch = Watch::default();
        (1..100).for_each(|index| watch.add(session(index), key(0, false)));
        watch.written(0, b"k");
        watch.add(session(100), key(0, false));
        assert!(watch.is_dirty(session(99)) && !watch.is_dirty(session(100)));
        let visits = std::cell::Cell::new(0);
        watch.mark_watchers(0, b"k", |_| visits.replace(visits.get() + 1) == 0);
        assert!(visits.get() == 1 && watch.is_dirty(session(100)));
    }
}
