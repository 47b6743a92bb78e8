//! The keys that queued requests must not write, because only a coordinator can serve the clients that this wakes. Later
//! pieces would run before that coordinator.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use base::{Slot, key_slot};
use bytes::Bytes;

/// Why a client waits for a key.
#[derive(Clone, Copy)]
pub enum Reason {
    /// It is a key of a cross-core wait.
    CrossCore,
    /// It is the source of a move within one slot, which may fill such a key there, also through further moves.
    Move,
}

fn hash(key: &[u8]) -> u64 {
    foldhash::quality::FixedState::default().hash_one(key)
}

/// Changes the count of `key`. Only keys with a count are listed.
pub fn count<K: Ord + Copy>(counts: &mut BTreeMap<K, usize>, key: K, change: isize) {
    let count = counts.entry(key).or_default();
    *count = count.saturating_add_signed(change);
    if *count == 0 {
        counts.remove(&key);
    }
}

/// The waits that have begun and ended on a core since it has last told its gate.
#[derive(Default)]
pub struct AwaitedChanges(Vec<(Reason, u64, Slot, isize)>);

impl AwaitedChanges {
    /// Adds or removes one wait for each of `keys`.
    pub fn note(&mut self, reason: Reason, keys: &[Bytes], change: isize) {
        self.0.extend(keys.iter().map(|key| (reason, hash(key), key_slot(key), change)));
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The numbers of waits by the hashes of their keys, and of cross-core waits by their slots.
#[derive(Default)]
pub(super) struct AwaitedKeys {
    cross_core: BTreeMap<u64, usize>,
    slots: BTreeMap<Slot, usize>,
    moves: BTreeMap<u64, usize>,
}

impl AwaitedKeys {
    pub(super) fn apply(&mut self, changes: AwaitedChanges) {
        for (reason, key, slot, change) in changes.0 {
            match reason {
                Reason::CrossCore => {
                    count(&mut self.cross_core, key, change);
                    count(&mut self.slots, slot, change);
                }
                Reason::Move => count(&mut self.moves, key, change),
            }
        }
    }

    /// Whether any write can pass.
    pub(super) fn is_empty(&self) -> bool {
        self.cross_core.is_empty()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let hash = hash(key);
        self.cross_core.contains_key(&hash)
            || self.moves.contains_key(&hash) && self.slots.contains_key(&key_slot(key))
    }
}
