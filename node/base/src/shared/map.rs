//! An ordered map and an ordered set in shared chunks.

use std::collections::VecDeque;
use std::mem;
use std::ops::{Bound, Index, RangeBounds};

use super::{Shared, estimate_bytes, has_room, remove_from};

/// Like `BTreeMap`, but a clone only takes time for each chunk.
#[derive(Clone)]
pub struct SharedMap<K, V> {
    /// None of them is empty.
    chunks: VecDeque<Chunk<K, V>>,
    len: usize,
}

#[derive(Clone)]
struct Chunk<K, V> {
    /// At most its first key, and above all keys of earlier chunks.
    floor: K,
    entries: Shared<VecDeque<(K, V)>>,
}

/// The index of a chunk, and an offset in it.
type Place = (usize, usize);

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        SharedMap { chunks: VecDeque::new(), len: 0 }
    }
}

#[expect(missing_docs, reason = "most methods are those of `BTreeMap`")]
impl<K: Ord + Copy, V: Clone> SharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether changing the value of this key would copy its chunk.
    pub fn is_shared(&self, key: &K) -> bool {
        self.search(key).is_ok_and(|(index, _)| self.chunks[index].entries.is_shared())
    }

    /// Estimates how many of the `total` bytes no clone shares. The values may share their own memory.
    pub fn unshared_bytes(&self, total: usize, is_shared: impl Fn(&V) -> bool) -> usize {
        estimate_bytes(total, self.len, |at| {
            let entries = &self.chunks[at * self.chunks.len() / self.len].entries;
            !entries.is_shared() && !is_shared(&entries[at % entries.len()].1)
        })
    }

    /// Where the key is, or else where it belongs.
    fn search(&self, key: &K) -> Result<Place, Place> {
        let index = self.chunks.partition_point(|chunk| chunk.floor <= *key).checked_sub(1).ok_or((0, 0))?;
        let found = self.chunks[index].entries.binary_search_by_key(key, |(own, _)| *own);
        found.map(|offset| (index, offset)).map_err(|offset| (index, offset))
    }

    pub fn get_key_value(&self, key: &K) -> Option<(&K, &V)> {
        let (index, offset) = self.search(key).ok()?;
        self.chunks[index].entries.get(offset).map(|(key, value)| (key, value))
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        Some(self.get_key_value(key)?.1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (index, offset) = self.search(key).ok()?;
        Some(&mut self.chunks[index].entries[offset].1)
    }

    pub fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        let place = |key, skip| self.search(key).map_or_else(|place| place, |(index, at)| (index, at + skip));
        let start = match keys.start_bound() {
            Bound::Included(key) => place(key, 0),
            Bound::Excluded(key) => place(key, 1),
            Bound::Unbounded => (0, 0),
        };
        let end = start.max(match keys.end_bound() {
            Bound::Included(key) => place(key, 1),
            Bound::Excluded(key) => place(key, 0),
            Bound::Unbounded => (self.chunks.len(), 0),
        });
        (start.0..self.chunks.len().min(end.0 + 1)).flat_map(move |index| {
            let entries = &self.chunks[index].entries;
            let ((_, from), (_, to)) = (start.max((index, 0)), end.min((index, entries.len())));
            entries.range(from..to).map(|(key, value)| (key, value))
        })
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&K, &V)> {
        let mut all = self.range(..);
        (0..self.len).map(move |_| all.next().expect("the chunks have that many"))
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.range(..).map(|(key, _)| key)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.front()?.entries.front().map(|(key, value)| (key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.back()?.entries.back().map(|(key, value)| (key, value))
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if self.last_key_value().is_none_or(|(last, _)| *last < key) {
            // Keys that come in order leave full chunks behind.
            match self.chunks.back_mut().filter(|last| has_room(&last.entries)) {
                Some(last) => last.entries.push_back((key, value)),
                None => {
                    self.chunks.push_back(Chunk { floor: key, entries: Shared::new([(key, value)].into()) })
                }
            }
        } else {
            let found = self.search(&key);
            let (Ok((index, offset)) | Err((index, offset))) = found;
            let Chunk { floor, entries } = &mut self.chunks[index];
            if found.is_ok() {
                return Some(mem::replace(&mut entries[offset].1, value));
            }
            if !has_room(entries) {
                let half = entries.len() / 2;
                let right = Chunk { floor: entries[half].0, entries: Shared::new(entries.split_off(half)) };
                self.chunks.insert(index + 1, right);
                return self.insert(key, value);
            }
            *floor = key.min(*floor);
            entries.insert(offset, (key, value));
        }
        self.len += 1;
        None
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        Some(self.remove_at(self.search(key).ok()?).1)
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at((0, 0)))
    }

    fn remove_at(&mut self, (index, offset): Place) -> (K, V) {
        let entry = remove_from(&mut self.chunks[index].entries, offset);
        if self.chunks[index].entries.is_empty() {
            self.chunks.remove(index);
        }
        self.len -= 1;
        entry
    }
}

impl<K: Ord + Copy, V: Clone> Index<&K> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord + Copy, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let (mut map, mut entries) = (SharedMap::default(), Vec::from_iter(entries));
        entries.sort_by_key(|(key, _)| *key);
        entries.into_iter().for_each(|(key, value)| drop(map.insert(key, value)));
        map
    }
}

/// Like `BTreeSet`, with the costs of [`SharedMap`].
#[derive(Clone, Default)]
pub struct SharedSet<K>(SharedMap<K, ()>);

#[expect(missing_docs, reason = "the methods are those of `BTreeSet`")]
impl<K: Ord + Copy> SharedSet<K> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn range(&self, keys: impl RangeBounds<K>) -> impl Iterator<Item = &K> {
        self.0.range(keys).map(|(key, ())| key)
    }

    pub fn iter(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    pub fn insert(&mut self, key: K) {
        self.0.insert(key, ());
    }

    pub fn remove(&mut self, key: &K) {
        self.0.remove(key);
    }
}

impl<K: Ord + Copy> FromIterator<K> for SharedSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        SharedSet(keys.into_iter().map(|key| (key, ())).collect())
    }
}
