//! A sequence in shared chunks.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut};

use super::{CHUNK, Shared, has_room, remove_from};

/// A sequence with access by index. A clone, and an insertion or removal in the middle, take time for each chunk.
#[derive(Clone)]
pub struct SharedVec<T> {
    /// None of them is empty.
    chunks: VecDeque<Chunk<T>>,
    len: usize,
}

#[derive(Clone)]
struct Chunk<T> {
    /// Items have consecutive numbers that may begin anywhere, so that a change near the front renumbers few chunks.
    first: isize,
    items: Shared<VecDeque<T>>,
}

impl<T> Default for SharedVec<T> {
    fn default() -> Self {
        SharedVec { chunks: VecDeque::new(), len: 0 }
    }
}

impl<T: Clone> SharedVec<T> {
    /// The number of items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The item at this index.
    pub fn get(&self, at: usize) -> Option<&T> {
        (at < self.len).then(|| &self[at])
    }

    /// Whether changing the item at this index would copy its chunk.
    pub fn is_shared(&self, at: usize) -> bool {
        self.chunks[self.locate(at).0].items.is_shared()
    }

    /// Adds an item at the end.
    pub fn push(&mut self, item: T) {
        match self.chunks.back_mut() {
            Some(last) if has_room(&last.items) => last.items.push_back(item),
            last => {
                let first = last.map_or(0, |last| last.first + last.items.len() as isize);
                self.chunks.push_back(Chunk { first, items: Shared::new([item].into()) });
            }
        }
        self.len += 1;
    }

    /// Inserts an item before the index `at`.
    pub fn insert(&mut self, at: usize, item: T) {
        if at == self.len {
            return self.push(item);
        }
        let (index, offset) = self.locate(at);
        let chunk = &mut self.chunks[index];
        if has_room(&chunk.items) {
            chunk.items.insert(offset, item);
            return self.resized(index, 1);
        }
        let half = chunk.items.len() / 2;
        let right =
            Chunk { first: chunk.first + half as isize, items: Shared::new(chunk.items.split_off(half)) };
        self.chunks.insert(index + 1, right);
        self.insert(at, item);
    }

    /// Removes the item at this index.
    pub fn remove(&mut self, at: usize) -> T {
        let (index, offset) = self.locate(at);
        let item = remove_from(&mut self.chunks[index].items, offset);
        self.resized(index, -1);
        if self.chunks[index].items.is_empty() {
            self.chunks.remove(index);
        }
        item
    }

    /// Removes the last item.
    pub fn pop(&mut self) -> Option<T> {
        Some(self.remove(self.len.checked_sub(1)?))
    }

    /// Removes the item at this index. The last one takes its place.
    pub fn swap_remove(&mut self, at: usize) -> T {
        let last = self.remove(self.len - 1);
        if at == self.len { last } else { std::mem::replace(&mut self[at], last) }
    }

    /// Keeps the items for whose index `keeps` returns true.
    pub fn retain(&mut self, keeps: impl Fn(usize) -> bool) {
        let (mut next, mut len) = (0, 0);
        self.chunks.retain_mut(|chunk| {
            let mut indexes = next..next + chunk.items.len();
            let kept = indexes.clone().filter(|at| keeps(*at)).count();
            (chunk.first, next, len) = (len as isize, indexes.end, len + kept);
            if (1..indexes.len()).contains(&kept) {
                chunk.items.retain(|_| indexes.next().is_some_and(&keeps));
                chunk.items.shrink_to(2 * kept);
            }
            kept > 0
        });
        self.len = len;
    }

    /// Frees the room for further items at the end.
    pub fn shrink_to_fit(&mut self) {
        self.chunks.shrink_to_fit();
        if let Some(last) = self.chunks.back_mut() {
            last.items.shrink_to_fit();
        }
    }

    /// The index of the chunk that has the item `at`, and the offset in it.
    #[inline]
    fn locate(&self, at: usize) -> (usize, usize) {
        assert!(at < self.len);
        let Some(second) = self.chunks.get(1) else { return (0, at) };
        let number = self.chunks[0].first + at as isize;
        let begins_before = |chunk: &Chunk<T>| chunk.first <= number;
        let is_reached = |index: usize| self.chunks.get(index).is_some_and(begins_before);
        // The guess is right if the sequence has only changed at its ends.
        let mut index = (number - second.first + CHUNK as isize) as usize / CHUNK;
        if !is_reached(index) || is_reached(index + 1) {
            index = self.chunks.partition_point(begins_before) - 1;
        }
        (index, (number - self.chunks[index].first) as usize)
    }

    /// Renumbers the chunks on the shorter side of one that has grown by `change` items.
    fn resized(&mut self, index: usize, change: isize) {
        self.len = self.len.wrapping_add_signed(change);
        if index < self.chunks.len() / 2 {
            self.chunks.range_mut(..=index).for_each(|chunk| chunk.first -= change);
        } else {
            self.chunks.range_mut(index + 1..).for_each(|chunk| chunk.first += change);
        }
    }
}

impl<T: Clone> Index<usize> for SharedVec<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        let (index, offset) = self.locate(at);
        &self.chunks[index].items[offset]
    }
}

impl<T: Clone> IndexMut<usize> for SharedVec<T> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        let (index, offset) = self.locate(at);
        &mut self.chunks[index].items[offset]
    }
}
