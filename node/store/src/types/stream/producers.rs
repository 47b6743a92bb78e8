//! Idempotent producers: the names that they gave to their latest entries, so that a repeated XADD adds nothing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::id::StreamId;

/// How much is remembered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// For how long, from the time in the ID of an entry on.
    pub seconds: u64,
    /// How many entries of each producer.
    pub count: u64,
}

/// The producers of a stream.
#[derive(Clone)]
pub struct Producers {
    retention: Retention,
    /// Number of names ever recorded.
    pub added: u64,
    /// Number of repeated XADDs.
    pub duplicates: u64,
    by_name: BTreeMap<Box<[u8]>, Producer>,
    /// The producer that [`Producers::forget_some`] looked at last.
    swept: Box<[u8]>,
}

#[derive(Clone, Default)]
struct Producer {
    ids: BTreeMap<Arc<[u8]>, StreamId>,
    /// The keys of `ids`, oldest first.
    order: VecDeque<Arc<[u8]>>,
}

impl Producer {
    /// Keeps at most `count` records, of entries from `from_ms` on.
    fn keep(&mut self, count: u64, from_ms: u64) {
        while let Some(name) = self.order.front()
            && (self.order.len() as u64 > count || self.ids[name].ms < from_ms)
        {
            self.ids.remove(name);
            self.order.pop_front();
        }
    }
}

impl Producers {
    /// No producers yet.
    pub fn new(retention: Retention) -> Producers {
        Producers { retention, added: 0, duplicates: 0, by_name: BTreeMap::new(), swept: Box::default() }
    }

    /// How much is remembered.
    pub fn retention(&self) -> Retention {
        self.retention
    }

    /// Changes the retention. As in Redis, all records are forgotten.
    pub fn set_retention(&mut self, retention: Retention) {
        self.retention = retention;
        self.by_name.clear();
    }

    /// The time of the oldest entries whose records count at `now_ms`.
    pub fn valid_from(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.retention.seconds.saturating_mul(1000))
    }

    /// The entry that `producer` added under this name.
    pub fn find(&self, producer: &[u8], name: &[u8], now_ms: u64) -> Option<StreamId> {
        self.by_name.get(producer)?.ids.get(name).copied().filter(|id| id.ms >= self.valid_from(now_ms))
    }

    /// Records that `producer` added the entry `id` under this name.
    pub fn record(&mut self, producer: &[u8], name: &[u8], id: StreamId) {
        let (producer, name) = (self.by_name.entry(producer.into()).or_default(), Arc::<[u8]>::from(name));
        if producer.ids.insert(name.clone(), id).is_some() {
            producer.order.retain(|other| *other != name);
        }
        producer.order.push_back(name);
        producer.keep(self.retention.count, 0);
        self.added = self.added.wrapping_add(1);
    }

    /// Frees the expired records of the next two producers. It is called for each new entry, so it frees producers
    /// faster than they are added.
    pub fn forget_some(&mut self, now_ms: u64) {
        use std::ops::Bound::{Excluded, Unbounded};
        let from_ms = self.valid_from(now_ms);
        for _ in 0..2 {
            let after = (Excluded(std::mem::take(&mut self.swept)), Unbounded);
            let Some((name, producer)) = self.by_name.range_mut(after).next() else { continue };
            producer.keep(u64::MAX, from_ms);
            self.swept = name.clone();
            if producer.order.is_empty() {
                self.by_name.remove(&self.swept);
            }
        }
    }

    /// All records as producer, name and entry; by producer, oldest first.
    pub fn records(&self) -> impl Iterator<Item = (&[u8], &[u8], StreamId)> {
        self.by_name.iter().flat_map(|(producer, own)| {
            own.order.iter().map(move |name| (&producer[..], &name[..], own.ids[name]))
        })
    }

    /// Estimated bytes of allocated memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let own = |name: &[u8], producer: &Producer| {
            let record = producer.order.front().map_or(0, |name| name.len()) + 2 * size_of::<Arc<[u8]>>();
            name.len()
                + record * producer.order.len()
                + super::tree_bytes::<Arc<[u8]>, StreamId>(producer.ids.len())
        };
        super::tree_bytes::<Box<[u8]>, Producer>(self.by_name.len())
            + self.by_name.iter().map(|(name, producer)| own(name, producer)).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_end_by_age_and_by_number() {
        let mut producers = Producers::new(Retention { seconds: 1, count: 2 });
        for (ms, name) in [(1, b"a"), (2, b"b"), (3, b"c")] {
            producers.record(b"p", name, StreamId::new(ms, 0));
        }
        let known = |now_ms| [b"a", b"b", b"c"].map(|name| producers.find(b"p", name, now_ms).is_some());
        assert_eq!((known(3), known(1003)), ([false, true, true], [false, false, true]));
        for second in 0..1000u64 {
            producers.record(&second.to_be_bytes(), b"a", StreamId::new(second * 1000, 0));
            producers.forget_some(second * 1000);
        }
        assert!(producers.records().count() < 10);
    }
}
