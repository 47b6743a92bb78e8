//! Reading many keys: SCAN, RANDOMKEY, GETKEYSINSLOT and iteration over all keys.

use base::{Random, SLOT_COUNT, Slot};

use super::Keyspace;
use crate::entry::{Entry, EntryRef};
use crate::table::{CURSOR_BITS, Cursor};

/// Number of low cursor bits that hold the slot, as in Redis Cluster.
const SLOT_BITS: u32 = SLOT_COUNT.ilog2();

/// Number of random keys to try before falling back to a less uniform choice.
const FAIR_TRIES: usize = 8;

/// Random keys are tried only if one in so many has an expiry. Each try costs cache misses.
const COMMON: usize = 2;

// Some clients read the cursor as a signed number, so it must stay positive.
const _: () = assert!(SLOT_BITS + CURSOR_BITS <= 63);

/// Number of keys that are sampled for the average time to live, and how long the result is used.
const TTL_SAMPLES: usize = 32;
const TTL_ESTIMATE_MS: u64 = 100;

/// An average time to live, when it was estimated, and for how many keys.
#[derive(Default, Clone, Copy)]
pub(super) struct TtlEstimate {
    ttl_ms: u64,
    at_ms: u64,
    keys: usize,
}

impl Keyspace {
    /// Calls `emit` with a few keys and returns the next cursor. 0 is both the first and the last cursor.
    /// Keys that exist during the whole scan are returned at least once (SCAN documentation, "Scan
    /// guarantees"). Any number is a valid cursor.
    pub fn scan(&self, cursor: u64, emit: &mut impl FnMut(&Entry)) -> u64 {
        let from = cursor as usize % SLOT_COUNT;
        let Some(slot) = self.next_filled_slot(from) else { return 0 };
        let in_slot = if slot.index() == from { cursor >> SLOT_BITS } else { 0 };
        let next = self.scan_slot(slot, in_slot, emit);
        if next != 0 {
            return next << SLOT_BITS | u64::from(slot.number());
        }
        self.next_filled_slot(slot.index() + 1).map_or(0, |slot| u64::from(slot.number()))
    }

    /// Like [`Keyspace::scan`], for the keys of one slot. The cursors are not interchangeable.
    pub fn scan_slot(&self, slot: Slot, cursor: Cursor, emit: &mut impl FnMut(&Entry)) -> Cursor {
        self.slot(slot).table.scan(cursor, emit)
    }

    /// Iterates over the keys of a slot in steps, each key exactly once; see
    /// [`Table::walk`](crate::table::Table::walk).
    pub fn walk_slot(&self, slot: Slot, from: u64, emit: &mut impl FnMut(&Entry)) -> Option<u64> {
        self.slot(slot).table.walk(from, emit)
    }

    /// The first slot at or after number `from` (0 to 16384) that has keys.
    pub fn next_filled_slot(&self, from: usize) -> Option<Slot> {
        self.totals.keys.filled().next(from)
    }

    /// The slots that have keys, in no particular order. Hidden slots are among them.
    pub fn slots_with_keys(&self) -> impl Iterator<Item = Slot> {
        let hidden = self.totals.hidden.as_ref().map(|hidden| &hidden.totals);
        [&self.totals].into_iter().chain(hidden).flat_map(|totals| totals.keys.filled().iter())
    }

    /// A uniformly random key. `random` returns 64 random bits per call.
    pub fn random_key(&self, random: &mut impl FnMut() -> u64) -> Option<(Slot, EntryRef<'_>)> {
        let slot = self.random_slot(random())?;
        let entry = self.slot(slot).table.random(random)?;
        Some((slot, entry.into()))
    }

    /// A random key with an expiry, for eviction. The choice is uniform if such keys are common. If they are
    /// rare, it is the first one after a random position.
    pub fn random_expiring_key(&self, random: &mut impl FnMut() -> u64) -> Option<(Slot, EntryRef<'_>)> {
        if self.expires_len() * COMMON >= self.len() {
            let mut tries = (0..FAIR_TRIES).map_while(|_| self.random_key(random));
            if let Some(found) = tries.find(|(_, entry)| entry.expire_at().is_some()) {
                return Some(found);
            }
        }
        // A slot with many keys is picked more often.
        let slot = match self.random_slot(random())? {
            slot if self.totals.expiring.contains(slot) => slot,
            _ => self.totals.expiring.next_around(random() as usize % SLOT_COUNT)?,
        };
        // A marked key may be a hash of which only fields expire. That is rare, so another try finds a
        // suitable key.
        let table = &self.slot(slot).table;
        let mut tries = (0..FAIR_TRIES).filter_map(|_| table.random_marked(random));
        let entry = tries.find(|entry| entry.expire_at().is_some())?;
        Some((slot, entry.into()))
    }

    /// An estimate of the average time to live of the keys that have one. Every INFO asks, so it is kept for a moment.
    pub fn average_ttl_ms(&self, now_ms: u64) -> u64 {
        let (last, keys) = (self.ttl_estimate.get(), self.expires_len());
        if keys > TTL_SAMPLES
            && last.keys.abs_diff(keys) <= keys / 100
            && last.at_ms.abs_diff(now_ms) < TTL_ESTIMATE_MS
        {
            return last.ttl_ms;
        }
        let mut random = Random::new(now_ms);
        let expiries = (0..TTL_SAMPLES)
            .map_while(|_| self.random_expiring_key(&mut || random.next_u64())?.1.expire_at());
        let samples: Vec<u128> = expiries.map(|at_ms| at_ms.saturating_sub(now_ms).into()).collect();
        let ttl_ms = (samples.iter().sum::<u128>() / samples.len().max(1) as u128) as u64;
        self.ttl_estimate.set(TtlEstimate { ttl_ms, at_ms: now_ms, keys });
        ttl_ms
    }

    /// Calls `emit` with up to `max` keys of a slot.
    pub fn keys_in_slot(&self, slot: Slot, max: usize, emit: impl FnMut(EntryRef<'_>)) {
        self.slot(slot).iter().take(max).for_each(emit);
    }

    /// All keys of all slots.
    pub fn iter(&self) -> impl Iterator<Item = (Slot, EntryRef<'_>)> {
        self.filled_slots().flat_map(|slot| self.slot(slot).iter().map(move |entry| (slot, entry)))
    }

    /// The slots that have keys, ascending.
    pub(super) fn filled_slots(&self) -> impl Iterator<Item = Slot> {
        std::iter::successors(self.next_filled_slot(0), |slot| self.next_filled_slot(slot.index() + 1))
    }
}
