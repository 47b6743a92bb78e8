//! The clients that wait for each key, and the order in which a write offers the key to them.
//!
//! Clients that want the same of a key stand in one *queue*. If the first of them finds nothing, neither would the others,
//! so a push costs the same however many workers wait for it.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Instant;

use bytes::Bytes;
use store::DbIndex;
use store::hash::Seeded;

use crate::process::session::SessionId;

/// What a client wants of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Want {
    pub(super) db: DbIndex,
    /// The name of the type.
    pub(super) kind: &'static str,
    /// The consumer group, if it takes only new entries of one.
    pub(super) group: Option<Bytes>,
    /// It must also run again if the key is gone.
    pub(super) needs_key: bool,
}

/// The clients of one key. Each queue is ordered by the serial numbers of the waits.
#[derive(Default)]
struct Key {
    queues: BTreeMap<Want, BTreeMap<u64, SessionId>>,
    is_ready: bool,
}

/// The clients of all keys.
#[derive(Default)]
pub(super) struct Queues {
    by_key: HashMap<Bytes, Key, Seeded>,
    /// Keys that were written and have clients, oldest first, with the time of the write.
    ready: VecDeque<(Bytes, Instant)>,
    /// The key that is being offered.
    offered: Bytes,
    written_at: Option<Instant>,
    /// For each of its queues that is not done: the serial number at which it goes on.
    places: BTreeSet<(u64, Want)>,
}

impl Queues {
    pub fn add(&mut self, key: &Bytes, want: &Want, serial: u64, session: SessionId) {
        let queues = &mut self.by_key.entry(key.clone()).or_default().queues;
        queues.entry(want.clone()).or_default().insert(serial, session);
    }

    pub fn remove(&mut self, key: &Bytes, want: &Want, serial: u64) {
        let Some(Key { queues, .. }) = self.by_key.get_mut(key) else { return };
        if queues.get_mut(want).is_some_and(|queue| queue.remove(&serial).is_some() && queue.is_empty()) {
            queues.remove(want);
        }
        if queues.is_empty() {
            self.by_key.remove(key);
        }
    }

    /// The number of keys with a client whose want `counts`.
    pub fn count_keys(&self, counts: impl Fn(&Want) -> bool) -> usize {
        self.by_key.values().filter(|key| key.queues.keys().any(&counts)).count()
    }

    /// Notes that `key` was written.
    pub fn written(&mut self, key: &Bytes) {
        if self.by_key.get_mut(key).is_some_and(|known| !std::mem::replace(&mut known.is_ready, true)) {
            self.ready.push_back((key.clone(), Instant::now()));
        }
    }

    /// Notes that every key may have changed.
    pub fn all_written(&mut self) {
        self.by_key.values_mut().for_each(|key| key.is_ready = true);
        self.ready = self.by_key.keys().cloned().zip(std::iter::repeat(Instant::now())).collect();
    }

    /// Whether a written key is left to offer.
    #[inline]
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty() || !self.places.is_empty()
    }

    /// The next client that is offered a written key. It stays the next until [`Queues::take`].
    pub fn peek(&mut self) -> Option<(SessionId, Bytes)> {
        loop {
            let Some((from, want)) = self.places.pop_first() else {
                (self.offered, self.written_at) = self.ready.pop_front().map(|(key, at)| (key, Some(at)))?;
                if let Some(key) = self.by_key.get_mut(&self.offered) {
                    key.is_ready = false;
                    self.places.extend(key.queues.keys().map(|want| (0, want.clone())));
                }
                continue;
            };
            let queue = self.by_key.get(&self.offered).and_then(|key| key.queues.get(&want));
            let Some((&serial, &session)) = queue.and_then(|queue| queue.range(from..).next()) else {
                continue;
            };
            self.places.insert((serial, want));
            // Otherwise another queue may have an earlier client.
            if serial == from {
                return Some((session, self.offered.clone()));
            }
        }
    }

    /// When the key of [`Queues::peek`] was written.
    pub fn written_at(&self) -> Option<Instant> {
        self.written_at
    }

    /// Takes the client of [`Queues::peek`].
    pub fn take(&mut self) -> Option<SessionId> {
        let (session, _) = self.peek()?;
        let (serial, want) = self.places.pop_first()?;
        self.places.insert((serial + 1, want));
        Some(session)
    }

    /// Does not offer the key to the client of [`Queues::peek`], nor to the rest of its queue.
    pub fn skip_queue(&mut self) {
        self.peek();
        self.places.pop_first();
    }
}
