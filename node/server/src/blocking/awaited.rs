//! The keys that queued requests must not write, because only a coordinator can serve the clients that this wakes.

use std::collections::BTreeMap;

use base::Slot;
use bytes::Bytes;
use cluster::SlotSet;

use crate::mesh::gates::filter_bits;

/// Keys, each known by its [`filter_bits`], so that the set has a fixed size.
#[derive(Default)]
pub(super) struct KeyFilter {
    counts: BTreeMap<Slot, usize>,
    set: SlotSet,
    changes: usize,
}

impl KeyFilter {
    /// Adds or removes one use of each key.
    pub(super) fn count(&mut self, keys: &[Bytes], change: isize) {
        for slot in keys.iter().flat_map(|key| filter_bits(key)) {
            let has_changed = match count(&mut self.counts, slot, change) {
                0 => self.set.remove(slot),
                _ => self.set.insert(slot),
            };
            self.changes += usize::from(has_changed);
        }
    }
}

/// Changes the count of `slot`, and returns it.
pub(super) fn count(counts: &mut BTreeMap<Slot, usize>, slot: Slot, change: isize) -> usize {
    let count = counts.entry(slot).or_default();
    *count = count.saturating_add_signed(change);
    let count = *count;
    if count == 0 {
        counts.remove(&slot);
    }
    count
}

/// Those keys of one core.
#[derive(Default)]
pub struct Awaited {
    /// The keys of cross-core waits.
    pub(super) direct: KeyFilter,
    /// The sources of blocked moves within one slot, which may fill such a key.
    pub(super) sources: KeyFilter,
}

impl Awaited {
    /// A number that changes with [`Awaited::keys`].
    #[inline]
    pub fn version(&self) -> usize {
        if self.direct.counts.is_empty() { 0 } else { self.direct.changes + self.sources.changes }
    }

    /// The [`filter_bits`] of each key.
    pub fn keys(&self) -> SlotSet {
        if self.direct.counts.is_empty() {
            SlotSet::default()
        } else {
            self.direct.set.union(&self.sources.set)
        }
    }
}
