//! Consumer groups: which entries were delivered to which consumer and not acknowledged yet.
//!
//! Each pending entry belongs to exactly one consumer. There are queries for the pending entries of a group
//! and for those of a single consumer. So an entry is in two ordered collections: the group's, with the
//! delivery data and the owner, and the consumer's, with only the ID. Consumers are identified by a small
//! number, [`ConsumerId`], so the owner of an entry takes four bytes.
//!
//! Entries that a consumer gave back (XNACK) belong to [`Group::nobody`], a consumer without a name that was never
//! seen. So they fit into the files of all versions of Redis and Valkey.

use super::id::StreamId;
use super::log::{Counters, Log};
use base::shared::{SharedMap, SharedSet};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a consumer within its group, until the consumer is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerId(u32);

/// A delivered entry that is not acknowledged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// Time of the last delivery (Unix time in ms).
    pub delivered_at_ms: u64,
    /// Number of deliveries.
    pub deliveries: u64,
    /// The consumer that received the last delivery.
    pub owner: ConsumerId,
}

impl Pending {
    /// The number of deliveries of an entry that XNACK marked as FATAL. It does not grow.
    pub const FATAL: u64 = i64::MAX as u64;

    /// The number of deliveries after another one.
    pub fn next_delivery(&self) -> u64 {
        self.deliveries.wrapping_add(u64::from(self.deliveries != Pending::FATAL))
    }
}

/// One consumer of a group.
#[derive(Clone)]
pub struct Consumer {
    name: Arc<[u8]>,
    /// Time of the last request (Unix time in ms).
    pub seen_at_ms: u64,
    /// Time when it last received an entry (Unix time in ms). None if it never did.
    pub active_at_ms: Option<u64>,
    pending: SharedSet<StreamId>,
}

impl Consumer {
    /// The name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether this is [`Group::nobody`].
    pub fn is_nobody(&self) -> bool {
        self.name.is_empty() && self.seen_at_ms == 0
    }

    /// The IDs of entries that were delivered to this consumer and not acknowledged yet.
    pub fn pending(&self) -> &SharedSet<StreamId> {
        &self.pending
    }
}

/// A consumer group.
#[derive(Clone, Default)]
pub struct Group {
    /// The ID of the last entry delivered as new to any consumer.
    pub last_id: StreamId,
    /// Number of entries of the stream up to `last_id`, including deleted ones. None if unknown.
    pub entries_read: Option<u64>,
    pending: SharedMap<StreamId, Pending>,
    /// The pending entries by the time of their last delivery. Kept only after [`Group::longest_pending`] was used.
    by_time: Option<SharedSet<(u64, StreamId)>>,
    names: BTreeMap<Arc<[u8]>, ConsumerId>,
    /// Indexed by [`ConsumerId`]. None for deleted consumers.
    consumers: Vec<Option<Consumer>>,
    /// IDs of deleted consumers, for reuse.
    free: Vec<ConsumerId>,
}

impl Group {
    /// Creates a group without consumers that has read the stream up to `last_id`.
    pub fn new(last_id: StreamId, entries_read: Option<u64>) -> Group {
        Group { last_id, entries_read, ..Group::default() }
    }

    /// The pending entries of all consumers.
    pub fn pending(&self) -> &SharedMap<StreamId, Pending> {
        &self.pending
    }

    /// The consumers, ordered by name.
    pub fn consumers(&self) -> impl ExactSizeIterator<Item = &Consumer> {
        self.names.values().map(|&id| self.consumer(id))
    }

    /// The consumers that clients have created.
    pub fn real_consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers().filter(|consumer| !consumer.is_nobody())
    }

    /// The owner of the entries that consumers gave back.
    pub fn nobody(&mut self) -> ConsumerId {
        self.find_consumer(b"")
            .or_else(|| self.create_consumer(b"", 0))
            .expect("it is created if it is not found")
    }

    /// Whether a consumer gave this entry back.
    pub fn is_given_back(&self, pending: &Pending) -> bool {
        pending.delivered_at_ms == 0 && self.consumer(pending.owner).name.is_empty()
    }

    /// Whether the entry is yet to be delivered or acknowledged.
    pub fn needs(&self, entry: StreamId) -> bool {
        entry > self.last_id || self.pending.get(&entry).is_some()
    }

    /// The entries last delivered at `until_ms` or before, oldest first.
    pub fn longest_pending(&mut self, until_ms: u64) -> impl Iterator<Item = StreamId> {
        let all = || self.pending.iter().map(|(id, pending)| (pending.delivered_at_ms, *id)).collect();
        self.by_time.get_or_insert_with(all);
        self.known_longest_pending(until_ms).into_iter().flatten()
    }

    /// The same without changing the group; `None` unless [`Group::longest_pending`] has been called.
    pub fn known_longest_pending(&self, until_ms: u64) -> Option<impl Iterator<Item = StreamId>> {
        Some(self.by_time.as_ref()?.range(..=(until_ms, StreamId::MAX)).map(|(_, id)| *id))
    }

    /// Brings `by_time` up to date with a change of a pending entry.
    fn reorder(&mut self, entry: StreamId, before: Option<Pending>, after: Option<Pending>) {
        let Some(by_time) = &mut self.by_time else { return };
        if let Some(before) = before {
            by_time.remove(&(before.delivered_at_ms, entry));
        }
        if let Some(after) = after {
            by_time.insert((after.delivered_at_ms, entry));
        }
    }

    /// The ID of the consumer with this name.
    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerId> {
        self.names.get(name).copied()
    }

    /// The consumer with this ID. It must not have been deleted.
    pub fn consumer(&self, id: ConsumerId) -> &Consumer {
        self.consumers[id.0 as usize].as_ref().expect("no entry and no name leads to a deleted consumer")
    }

    /// Like [`Self::consumer`], for modification.
    pub fn consumer_mut(&mut self, id: ConsumerId) -> &mut Consumer {
        self.consumers[id.0 as usize].as_mut().expect("no entry and no name leads to a deleted consumer")
    }

    /// Creates a consumer that was last seen at `now_ms`. None if the name exists already.
    pub fn create_consumer(&mut self, name: &[u8], now_ms: u64) -> Option<ConsumerId> {
        if self.names.contains_key(name) {
            return None;
        }
        let name: Arc<[u8]> = name.into();
        let consumer = Consumer {
            name: name.clone(),
            seen_at_ms: now_ms,
            active_at_ms: None,
            pending: SharedSet::default(),
        };
        let id = self.free.pop().unwrap_or_else(|| {
            self.consumers.push(None);
            ConsumerId(u32::try_from(self.consumers.len() - 1).expect("fewer than 2^32 consumers"))
        });
        self.consumers[id.0 as usize] = Some(consumer);
        self.names.insert(name, id);
        Some(id)
    }

    /// Deletes a consumer and its pending entries. Returns the number of these entries.
    pub fn delete_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let id = self.names.remove(name)?;
        let consumer = self.consumers[id.0 as usize].take()?;
        self.free.push(id);
        for entry in consumer.pending.iter() {
            let before = self.pending.remove(entry);
            self.reorder(*entry, before, None);
        }
        Some(consumer.pending.len())
    }

    /// Records a delivery of `entry`. If the entry had another owner, it is removed from that consumer.
    pub fn assign(&mut self, entry: StreamId, delivery: Pending) {
        let before = self.pending.insert(entry, delivery);
        self.reorder(entry, before, Some(delivery));
        match before {
            Some(before) if before.owner == delivery.owner => return,
            Some(before) => {
                self.consumer_mut(before.owner).pending.remove(&entry);
            }
            None => {}
        }
        self.consumer_mut(delivery.owner).pending.insert(entry);
    }

    /// Records another delivery of a pending entry to its owner. Returns the new state, or None if the entry
    /// is not pending.
    pub fn redeliver(&mut self, entry: StreamId, now_ms: u64) -> Option<Pending> {
        let pending = self.pending.get_mut(&entry)?;
        let after = Pending { delivered_at_ms: now_ms, deliveries: pending.next_delivery(), ..*pending };
        let before = std::mem::replace(pending, after);
        self.reorder(entry, Some(before), Some(after));
        Some(after)
    }

    /// Removes a pending entry that was acknowledged or deleted. Returns its last state, or None if it was not pending.
    pub fn remove_pending(&mut self, entry: StreamId) -> Option<Pending> {
        let pending = self.pending.remove(&entry)?;
        self.reorder(entry, Some(pending), None);
        self.consumer_mut(pending.owner).pending.remove(&entry);
        Some(pending)
    }

    /// Records that the entry `id` of `log` is delivered as new. Returns false if the group has already read past it.
    pub fn advance(&mut self, log: &Log, id: StreamId) -> bool {
        if id <= self.last_id {
            return false;
        }
        // Incrementing the count is only correct if no entry since then was trimmed or deleted.
        let is_whole = self.last_id >= log.counters().first_id && !log.has_gap_from(self.last_id);
        self.entries_read = match self.entries_read {
            Some(read) if is_whole && read < i64::MAX as u64 => Some(read + 1),
            _ => log.added_up_to(id),
        };
        self.last_id = id;
        true
    }

    /// Number of entries that the group has not read yet. None if deletions make it impossible to know.
    pub fn lag(&self, log: &Log) -> Option<i64> {
        let Counters { length, first_id, max_deleted_id, entries_added, .. } = *log.counters();
        // What was trimmed before the group read it is not waiting for it.
        if length == 0 || self.last_id < first_id && max_deleted_id < first_id {
            return Some(length as i64);
        }
        let known = self.entries_read.filter(|_| !log.has_gap_from(self.last_id));
        let read = known.or_else(|| log.added_up_to(self.last_id))?;
        Some(entries_added.saturating_sub(read) as i64)
    }

    /// Estimated bytes of allocated memory, without this value itself.
    pub fn memory_bytes(&self) -> usize {
        let names = super::tree_bytes::<Arc<[u8]>, ConsumerId>(self.names.len());
        let slots = self.consumers.capacity() * size_of::<Option<Consumer>>();
        let own = |consumer: &Consumer| {
            consumer.name.len() + 2 * size_of::<usize>() + size_of::<StreamId>() * consumer.pending.len()
        };
        let pending = size_of::<(StreamId, Pending)>() * self.pending.len();
        let by_time = size_of::<(u64, StreamId)>() * self.by_time.as_ref().map_or(0, SharedSet::len);
        pending + by_time + names + slots + self.consumers().map(own).sum::<usize>()
    }

    /// Frees up to `items` pending entries or, when there are none, consumers. Returns true if nothing is left.
    pub(super) fn drain(&mut self, items: usize) -> bool {
        for _ in 0..items {
            if let Some((entry, pending)) = self.pending.pop_first() {
                self.reorder(entry, Some(pending), None);
                self.consumer_mut(pending.owner).pending.remove(&entry);
            } else if let Some((_, id)) = self.names.pop_first() {
                self.consumers[id.0 as usize] = None;
            }
        }
        self.names.is_empty()
    }
}
