//! Which client may have which key in its cache.
//!
//! When a tracking client reads a key, the client is remembered with the key until the key changes. It is then notified
//! once, and remembered again with its next read. The entries of closed clients stay until their keys change.
//!
//! `tracking-table-max-keys` limits the number of keys, and a key that must make room is chosen at random. For that the
//! keys are in an array, and maps have the position of each. There is a map for each slot, so that moving one costs no more
//! than its own keys.

use std::collections::{BTreeSet, HashMap};
use std::mem;

use base::{Slot, key_slot};
use bytes::Bytes;
use store::hash::Seeded;

use crate::process::session::SessionId;

/// The clients that have read a key; nearly always one.
pub enum Readers {
    /// One.
    One(SessionId),
    /// More.
    Many(BTreeSet<SessionId>),
}

impl Readers {
    /// Adds a client. Returns whether it is new.
    fn add(&mut self, session: SessionId) -> bool {
        match self {
            Readers::One(one) if *one == session => false,
            Readers::One(one) => {
                *self = Readers::Many(BTreeSet::from([*one, session]));
                true
            }
            Readers::Many(many) => many.insert(session),
        }
    }

    fn len(&self) -> usize {
        match self {
            Readers::One(_) => 1,
            Readers::Many(many) => many.len(),
        }
    }

    /// All these clients.
    pub fn iter(&self) -> impl Iterator<Item = SessionId> {
        let (one, many) = match self {
            Readers::One(one) => (Some(*one), None),
            Readers::Many(many) => (None, Some(many)),
        };
        one.into_iter().chain(many.into_iter().flatten().copied())
    }
}

struct Tracked {
    key: Bytes,
    readers: Readers,
}

/// The keys that clients may have in their caches.
#[derive(Default)]
pub struct Table {
    tracked: Vec<Tracked>,
    /// The position of each key in `tracked`.
    places: HashMap<Slot, HashMap<Bytes, usize>, Seeded>,
    /// The number of pairs of a key and a client.
    items: usize,
}

impl Table {
    /// The number of keys.
    pub fn len(&self) -> usize {
        self.tracked.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.tracked.is_empty()
    }

    /// The number of pairs of a key and a client.
    pub fn items(&self) -> usize {
        self.items
    }

    /// Notes that a client has read a key.
    pub fn remember(&mut self, key: &[u8], session: SessionId) {
        let places = self.places.entry(key_slot(key)).or_default();
        let new = match places.get(key) {
            Some(place) => self.tracked[*place].readers.add(session),
            None => {
                let key = Bytes::copy_from_slice(key);
                places.insert(key.clone(), self.tracked.len());
                self.tracked.push(Tracked { key, readers: Readers::One(session) });
                true
            }
        };
        self.items += usize::from(new);
    }

    /// Removes a key. Returns the clients that have read it.
    pub fn take(&mut self, key: &[u8]) -> Option<Readers> {
        let slot = key_slot(key);
        let places = self.places.get_mut(&slot)?;
        let place = places.remove(key)?;
        if places.is_empty() {
            self.places.remove(&slot);
        }
        let Tracked { readers, .. } = self.tracked.swap_remove(place);
        if let Some(moved) = self.tracked.get(place) {
            self.places.entry(key_slot(&moved.key)).or_default().insert(moved.key.clone(), place);
        }
        self.items -= readers.len();
        Some(readers)
    }

    /// The key at position `place`, which must be below [`Table::len`].
    pub fn key_at(&self, place: usize) -> Option<Bytes> {
        self.tracked.get(place).map(|tracked| tracked.key.clone())
    }

    /// All keys of `slot`.
    pub fn keys_in(&self, slot: Slot) -> impl Iterator<Item = Bytes> {
        self.places.get(&slot).into_iter().flat_map(HashMap::keys).cloned()
    }

    /// Removes all keys. Returns the old table, which the caller frees.
    pub fn clear(&mut self) -> Table {
        mem::take(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(index: u32) -> SessionId {
        SessionId { core: 0, index, generation: 0 }
    }

    #[test]
    fn remembered_until_taken() {
        let mut table = Table::default();
        for (key, client) in [("a", 1), ("b", 1), ("c", 2), ("a", 2), ("a", 1), ("a", 3)] {
            table.remember(key.as_bytes(), session(client));
        }
        assert_eq!((table.len(), table.items()), (3, 5));
        let readers: Vec<SessionId> = table.take(b"a").unwrap().iter().collect();
        assert_eq!(readers, [session(1), session(2), session(3)]);
        assert!(table.take(b"a").is_none());
        assert_eq!((table.len(), table.items()), (2, 2));
        assert_eq!(Vec::from_iter(table.keys_in(key_slot(b"c"))), ["c"]);
        // The last key took the place of the first.
        assert_eq!(table.key_at(0).unwrap(), "c");
        assert_eq!(table.take(b"c").unwrap().iter().collect::<Vec<_>>(), [session(2)]);
        assert_eq!(table.take(b"b").unwrap().iter().count(), 1);
        assert!(table.is_empty() && table.places.is_empty() && table.items() == 0);
    }
}
