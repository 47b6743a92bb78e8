//! The entries of a stream: a map of nodes ordered by ID, and the counters.
//!
//! Entries are only added at the end. So a node is filled once and only loses entries later. It keeps its ID
//! as its key, even if its first entry is deleted. Adding, trimming from the front and deleting do not
//! move other entries.
//!
//! The IDs of live entries are ascending. The IDs of deleted entries may not be, because XSETID can set the
//! last ID back below them. So searches must skip deleted entries before they compare IDs.
//!
//! Clients can see which entries share a node: approximate trimming (`~`) removes whole nodes, and RDB files
//! contain the nodes. So a new node is started by the rules of Redis, based on the size that the listpack of
//! the node would have.

use super::super::Limits;
use super::super::listpack::Listpack;
use super::id::{NewId, StreamId};
use super::node::{Entry, Node};
use crate::slab::Mover;
use base::shared::{Shared, SharedMap};

/// Maximum size in bytes of the fields and values of an entry, and of a node, whatever the configuration says.
const NODE_MAX_BYTES: usize = 1 << 30;

/// The bytes of the entry of a node in the map, and of its box.
const NODE_OVERHEAD: usize = 56;

const FOUND: &str = "the node was just found or added";

/// The reason why an entry cannot be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddError {
    /// The stream has already used the largest possible ID.
    Exhausted,
    /// The ID is not larger than the last one.
    TooSmall,
    /// The total size of fields and values exceeds the maximum size of a node.
    TooLarge,
}

/// The reason why the last ID of a stream cannot be set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetIdError {
    /// It is smaller than the largest deleted ID.
    BelowDeleted,
    /// It is smaller than the ID of the last entry.
    BelowTop,
    /// The number of entries ever added would be smaller than the number of entries.
    AddedBelowLength,
}

/// The target of a trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trim {
    /// Keep at most this many entries.
    MaxLen(u64),
    /// Remove all entries with smaller IDs.
    MinId(StreamId),
}

/// Error: the data is not a valid stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupt;

/// The counters of a stream. RDB files contain them in addition to the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of entries.
    pub length: u64,
    /// The largest ID ever assigned.
    pub last_id: StreamId,
    /// The ID of the first entry; 0-0 if there are none.
    pub first_id: StreamId,
    /// The largest ID deleted by XDEL. Trimming does not change it.
    pub max_deleted_id: StreamId,
    /// Number of entries ever added.
    pub entries_added: u64,
}

/// The entries of a stream and their counters.
#[derive(Clone, Default)]
pub struct Log {
    nodes: SharedMap<StreamId, Shared<Node>>,
    /// Total allocated memory of the nodes in bytes.
    node_bytes: usize,
    counters: Counters,
}

impl Log {
    /// Creates a log from untrusted nodes and counters. Counters that follow from the nodes are recomputed,
    /// because old servers wrote streams with wrong counters.
    ///
    /// # Errors
    /// [`Corrupt`] if a node is malformed or IDs are out of order.
    pub fn restore(
        nodes: impl IntoIterator<Item = (StreamId, Listpack)>,
        counters: Counters,
    ) -> Result<Log, Corrupt> {
        let mut log = LogBuilder::default();
        nodes.into_iter().try_for_each(|(base, listpack)| log.push(base, &listpack))?;
        Ok(log.finish(counters))
    }

    /// The counters.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Number of entries.
    pub fn len(&self) -> u64 {
        self.counters.length
    }

    /// Whether there are no entries. Unlike for other types, the key then stays.
    pub fn is_empty(&self) -> bool {
        self.counters.length == 0
    }

    /// The nodes as stored in RDB files.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = (StreamId, Listpack)> {
        self.nodes.iter().map(|(&base, node)| (base, node.to_listpack(base)))
    }

    /// The number of nodes that have entries. Only the first one can be without.
    pub fn filled_node_count(&self) -> usize {
        self.nodes.len() - usize::from(self.nodes.first_key_value().is_some_and(|(_, node)| node.live() == 0))
    }

    /// Those nodes, starting at the ID `from`. Redis 8.8 refuses a file that has any other.
    pub fn filled_nodes_from(&self, from: StreamId) -> impl Iterator<Item = (StreamId, Listpack)> {
        self.nodes
            .range(from..)
            .filter(|(_, node)| node.live() > 0)
            .map(|(&base, node)| (base, node.to_listpack(base)))
    }

    /// The IDs of the nodes.
    pub fn node_ids(&self) -> impl ExactSizeIterator<Item = StreamId> {
        self.nodes.iter().map(|(base, _)| *base)
    }

    /// Bytes of allocated memory, without this value itself.
    pub fn memory_bytes(&self) -> usize {
        self.node_bytes + self.nodes.len() * NODE_OVERHEAD
    }

    /// See [`ValueType::unshared_bytes`](crate::ValueType::unshared_bytes).
    pub(super) fn unshared_bytes(&self, total: usize) -> usize {
        self.nodes.unshared_bytes(total, Shared::is_shared)
    }

    /// The ID that XADD assigns at `now_ms` (Unix time in ms).
    ///
    /// # Errors
    /// [`AddError::Exhausted`], [`AddError::TooSmall`].
    pub fn new_id(&self, wanted: NewId, now_ms: u64) -> Result<StreamId, AddError> {
        let last = self.counters.last_id;
        let after_last = last.next().ok_or(AddError::Exhausted)?;
        let id = match wanted {
            NewId::Auto if now_ms > last.ms => StreamId::new(now_ms, 0),
            NewId::Auto => after_last,
            NewId::AutoSeq(ms) if ms == last.ms => StreamId::new(ms, last.seq.checked_add(1).unwrap_or(0)),
            NewId::AutoSeq(ms) => StreamId::new(ms, 0),
            NewId::Exact(id) => id,
        };
        if id > last { Ok(id) } else { Err(AddError::TooSmall) }
    }

    /// Adds an entry. `pairs` is field, value, field, value...
    ///
    /// # Errors
    /// [`AddError::TooSmall`] if `id` is not larger than the last ID, or [`AddError::TooLarge`].
    pub fn add<A: AsRef<[u8]>>(
        &mut self,
        id: StreamId,
        pairs: &[A],
        limits: &Limits,
    ) -> Result<(), AddError> {
        let text_bytes: usize = pairs.iter().map(|text| text.as_ref().len()).sum();
        if id <= self.counters.last_id {
            return Err(AddError::TooSmall);
        }
        if text_bytes > NODE_MAX_BYTES {
            return Err(AddError::TooLarge);
        }
        let (base, is_full) = match self.nodes.last_key_value() {
            Some((&base, node)) => (base, id < base || is_full(node, text_bytes, limits)),
            None => (id, true),
        };
        let base = if is_full { id } else { base };
        if is_full && self.nodes.get(&base).is_none() {
            let fields: Vec<&[u8]> = pairs.iter().step_by(2).map(AsRef::as_ref).collect();
            self.nodes.insert(base, Shared::new(Node::new(fields.into_iter())));
        }
        let node = self.nodes.get_mut(&base).expect(FOUND);
        let before = if is_full { 0 } else { node.memory_bytes() };
        node.push(base, id, pairs);
        self.node_bytes = self.node_bytes - before + node.memory_bytes();
        self.counters.length += 1;
        // XSETID and XGROUP could not repeat a greater count.
        self.counters.entries_added = self.counters.entries_added.saturating_add(1).min(i64::MAX as u64);
        self.counters.last_id = id;
        if self.counters.length == 1 {
            self.counters.first_id = id;
        }
        Ok(())
    }

    /// The entries from `start` to `end`, inclusive, in order.
    pub fn range(&self, start: StreamId, end: StreamId) -> impl Iterator<Item = Entry<'_>> {
        let from = self.nodes.range(..=start).next_back().map_or(start, |(&base, _)| base);
        self.nodes
            .range(from.min(end)..=end)
            .flat_map(|(&base, node)| node.entries(base))
            .filter(|entry| !entry.is_deleted())
            .skip_while(move |entry| entry.id < start)
            .take_while(move |entry| entry.id <= end)
    }

    /// The entries from `end` back to `start`, inclusive.
    pub fn range_rev(&self, start: StreamId, end: StreamId) -> impl Iterator<Item = Entry<'_>> {
        self.nodes
            .range(..=end)
            .rev()
            .flat_map(|(&base, node)| node.entries(base).rev())
            .filter(|entry| !entry.is_deleted())
            .skip_while(move |entry| entry.id > end)
            .take_while(move |entry| entry.id >= start)
    }

    /// The entry with this ID.
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.range(id, id).next()
    }

    /// The ID of the last existing entry.
    pub fn last_entry_id(&self) -> Option<StreamId> {
        self.range_rev(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id)
    }

    /// The ID of the first entry in the nodes, even if it is deleted, or [`StreamId::MAX`] if there are no
    /// nodes. After an approximate trim, an exact trim to this ID removes the same entries. So it can be used
    /// to replicate the trim.
    pub fn first_slot(&self) -> StreamId {
        let first = self.nodes.first_key_value();
        first.and_then(|(&base, node)| node.entries(base).next()).map_or(StreamId::MAX, |entry| entry.id)
    }

    /// Deletes entries by ID. Returns the number of deleted entries.
    pub fn delete(&mut self, ids: &[StreamId]) -> u64 {
        let before = self.counters.length;
        let first = self.counters.first_id;
        let mut is_first_gone = false;
        for &id in ids.iter() {
            if self.delete_one(id) {
                is_first_gone |= id == first;
                self.counters.max_deleted_id = self.counters.max_deleted_id.max(id);
            }
        }
        if is_first_gone {
            self.find_first();
        }
        before - self.counters.length
    }

    /// Removes entries from the front and returns their number. An approximate trim only removes whole nodes.
    /// If `limit` is not 0, at most that many entries are removed.
    pub fn trim(&mut self, to: Trim, is_approximate: bool, limit: u64) -> u64 {
        let before = self.counters.length;
        while let Some((&base, node)) = self.nodes.first_key_value() {
            let live = node.live() as u64;
            let removed = before - self.counters.length;
            let goes_whole = match to {
                Trim::MaxLen(max) if self.counters.length <= max => break,
                Trim::MaxLen(max) => self.counters.length - live >= max,
                Trim::MinId(min) => node.entries(base).next_back().is_none_or(|last| last.id < min),
            };
            if limit > 0 && removed + live > limit {
                break;
            }
            if !goes_whole {
                if !is_approximate {
                    self.trim_first_node(base, to);
                }
                break;
            }
            self.node_bytes -= node.memory_bytes();
            self.nodes.pop_first();
            self.counters.length -= live;
        }
        let removed = before - self.counters.length;
        if removed > 0 {
            self.find_first();
        }
        removed
    }

    /// Like an exact [`Log::trim`], but entry by entry: those for which `may_go` returns false stay. As in Redis, it
    /// ends with the first node that a plain trim would not remove whole.
    pub fn trim_if(&mut self, to: Trim, limit: u64, mut may_go: impl FnMut(StreamId) -> bool) -> u64 {
        let (before, mut from) = (self.counters.length, Some(StreamId::MIN));
        while let Some((&base, _)) = from.and_then(|from| self.nodes.range(from..).next()) {
            let node = self.nodes.get_mut(&base).expect(FOUND);
            let (length, live) = (self.counters.length, node.live() as u64);
            if limit > 0 && before - length + live > limit {
                break;
            }
            let (excess, goes_whole) = match to {
                Trim::MaxLen(max) => (length.saturating_sub(max), length - live >= max),
                Trim::MinId(min) => (live, node.entries(base).next_back().is_none_or(|last| last.id < min)),
            };
            let doomed: Vec<_> = node
                .entries(base)
                .take_while(|entry| !matches!(to, Trim::MinId(min) if entry.id >= min))
                .filter(|entry| !entry.is_deleted() && may_go(entry.id))
                .take(excess as usize)
                .map(|entry| entry.place())
                .collect();
            doomed.iter().for_each(|&at| node.delete(at));
            self.counters.length -= doomed.len() as u64;
            if node.live() == 0 {
                self.node_bytes -= node.memory_bytes();
                self.nodes.remove(&base);
            }
            from = base.next().filter(|_| goes_whole);
        }
        self.find_first();
        before - self.counters.length
    }

    /// Sets the last ID, and the other counters if they are given.
    ///
    /// # Errors
    /// [`SetIdError`]. Nothing is changed in this case.
    pub fn set_id(
        &mut self,
        last_id: StreamId,
        entries_added: Option<u64>,
        max_deleted_id: Option<StreamId>,
    ) -> Result<(), SetIdError> {
        if last_id < self.counters.max_deleted_id {
            return Err(SetIdError::BelowDeleted);
        }
        if self.last_entry_id().is_some_and(|top| last_id < top) {
            return Err(SetIdError::BelowTop);
        }
        if entries_added.is_some_and(|added| added < self.counters.length) {
            return Err(SetIdError::AddedBelowLength);
        }
        self.counters.last_id = last_id;
        self.counters.entries_added = entries_added.unwrap_or(self.counters.entries_added);
        self.counters.max_deleted_id = max_deleted_id.unwrap_or(self.counters.max_deleted_id);
        Ok(())
    }

    /// Number of entries ever added with IDs up to `id`, inclusive. None if deletions make it impossible to know.
    pub fn added_up_to(&self, id: StreamId) -> Option<u64> {
        let Counters { length, last_id, first_id, max_deleted_id, entries_added } = self.counters;
        if entries_added == 0 {
            return Some(0);
        }
        if id == last_id || (length == 0 && id < last_id) {
            return Some(entries_added);
        }
        let is_gap_behind = max_deleted_id > id && id != StreamId::MIN;
        let is_gap_inside = max_deleted_id != StreamId::MIN && max_deleted_id >= first_id;
        if id > first_id || id > last_id || is_gap_behind || is_gap_inside {
            return None;
        }
        Some(entries_added.wrapping_sub(length).wrapping_add(u64::from(id == first_id)))
    }

    /// Whether an entry at or after `start` may have been deleted.
    pub fn has_gap_from(&self, start: StreamId) -> bool {
        let Counters { length, max_deleted_id, .. } = self.counters;
        length > 0 && max_deleted_id != StreamId::MIN && start <= max_deleted_id
    }

    /// Frees up to `nodes` nodes. Returns true if none is left. The counters are invalid afterwards.
    pub(super) fn drain(&mut self, nodes: usize) -> bool {
        (0..nodes).for_each(|_| drop(self.nodes.pop_first()));
        self.nodes.is_empty()
    }

    #[cfg(test)]
    pub(super) fn check_listpack_lengths(&self) {
        for (&base, node) in self.nodes.iter() {
            assert_eq!(node.listpack_len(), node.to_listpack(base).byte_len());
        }
    }

    fn delete_one(&mut self, id: StreamId) -> bool {
        let Some((&base, _)) = self.nodes.range(..=id).next_back() else { return false };
        let node = self.nodes.get_mut(&base).expect(FOUND);
        let entry = node.entries(base).find(|entry| entry.id >= id && !entry.is_deleted());
        let Some(entry) = entry.filter(|entry| entry.id == id) else { return false };
        let at = entry.place();
        node.delete(at);
        if node.live() == 0 {
            self.node_bytes -= node.memory_bytes();
            self.nodes.remove(&base);
        }
        self.counters.length -= 1;
        true
    }

    /// Deletes single entries at the front of the first node. As in Redis, the node stays even if all its
    /// entries are deleted; this is visible in XINFO STREAM.
    fn trim_first_node(&mut self, base: StreamId, to: Trim) {
        let node = self.nodes.get_mut(&base).expect(FOUND);
        let excess = match to {
            Trim::MaxLen(max) => (self.counters.length - max) as usize,
            Trim::MinId(_) => usize::MAX,
        };
        let is_below = |id: StreamId| !matches!(to, Trim::MinId(min) if id >= min);
        let doomed: Vec<_> = node
            .entries(base)
            .take_while(|entry| is_below(entry.id))
            .filter(|entry| !entry.is_deleted())
            .take(excess)
            .map(|entry| entry.place())
            .collect();
        doomed.iter().for_each(|&at| node.delete(at));
        self.counters.length -= doomed.len() as u64;
    }

    fn find_first(&mut self) {
        let first = self.range(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id);
        self.counters.first_id = first.unwrap_or(StreamId::MIN);
    }

    /// Moves the first node from `from` on if `mover` wants that. Returns the ID of the next node, if there is one.
    pub(super) fn defragment(&mut self, from: StreamId, mover: &mut Mover) -> Option<StreamId> {
        if from == StreamId::MIN && mover.wants_index(self.nodes.iter().map(|(base, _)| base)) {
            self.nodes = self.nodes.iter().map(|(base, node)| (*base, node.clone())).collect();
        }
        let (&base, _) = self.nodes.range(from..).next()?;
        if !self.nodes.is_shared(&base)
            && let Some(node) = mover.shared(self.nodes.get_mut(&base).expect(FOUND))
        {
            node.defragment(mover);
        }
        self.nodes.range(base..).nth(1).map(|(id, _)| *id)
    }
}

/// Builds a log from untrusted nodes, one at a time.
#[derive(Default)]
pub struct LogBuilder {
    log: Log,
    last: Option<StreamId>,
}

impl LogBuilder {
    /// Appends a node, unless all its entries are deleted.
    ///
    /// # Errors
    /// [`Corrupt`] if the node is malformed or IDs are out of order.
    pub fn push(&mut self, base: StreamId, listpack: &Listpack) -> Result<(), Corrupt> {
        let node = Node::from_listpack(base, listpack).ok_or(Corrupt)?;
        if self.last.is_some_and(|last| base <= last) {
            return Err(Corrupt);
        }
        if node.live() == 0 {
            return Ok(());
        }
        let top = node.entries(base).rev().find(|entry| !entry.is_deleted()).map(|entry| entry.id);
        self.last = top.or(self.last);
        self.log.counters.length += node.live() as u64;
        self.log.node_bytes += node.memory_bytes();
        self.log.nodes.insert(base, Shared::new(node));
        Ok(())
    }

    /// Creates the log from the nodes and these counters; see [`Log::restore`].
    pub fn finish(self, counters: Counters) -> Log {
        let LogBuilder { mut log, last } = self;
        let length = log.counters.length;
        let last_id = counters.last_id.max(last.unwrap_or(StreamId::MIN));
        let entries_added = counters.entries_added.max(length);
        log.counters = Counters { length, last_id, entries_added, ..counters };
        log.find_first();
        log
    }
}

/// Whether an entry with this many bytes of text must start a new node.
fn is_full(node: &Node, text_bytes: usize, limits: &Limits) -> bool {
    let max_bytes = match limits.stream_node_max_bytes {
        0 => NODE_MAX_BYTES,
        max => max.min(NODE_MAX_BYTES),
    };
    let max_entries = limits.stream_node_max_entries;
    node.listpack_len() + text_bytes >= max_bytes || (max_entries > 0 && node.slots() >= max_entries)
}
