//! The hash table for the keys of a slot, the fields of a hash and the members of a set or sorted set.
//!
//! A million keys make 16384 tables of about 60, and a client may put millions of members into one
//! collection. General-purpose hash maps fit neither case. They double in size, which leaves half of the
//! table empty and moves all items in one long pause. They also store data per item that the item's
//! allocation already contains.
//!
//! Here, an item is one pointer to an allocation that contains its key. A table consists of segments
//! (`segment`): open-addressed arrays of tagged pointers, each just large enough for its items. A table of up
//! to about 250 items is a single segment. Larger tables have a `directory` of segments that grows by linear
//! hashing: for every 128 insertions, one segment of about 200 items is split. Nothing else moves, so every
//! call takes at most microseconds.
//!
//! A lookup costs one cache miss for the cells and one for the item. Each cell stores 15 bits of the hash, so
//! wrong items are rarely read. The table needs about 9 bytes per item at every size above a few items.

mod directory;
mod elements;
mod handle;
mod scan;
mod segment;
#[cfg(test)]
mod tests;
mod word;

use std::marker::PhantomData;
use std::mem::{self, ManuallyDrop};
use std::ptr::NonNull;

use base::prefetch;

pub use elements::Elements;
pub use handle::{Lookup, Ref, RefMut, Vacancy};
pub use scan::{CURSOR_BITS, Cursor, walk_place};

use crate::hash::key_hash;
use directory::{Directory, Place};
use segment::Segment;
use word::{Tag, Word};

/// Maximum number of items in a table of one segment.
const SINGLE_MAX: usize = 2 * directory::ITEMS_PER_SEGMENT;

/// An owning pointer to an allocation that contains its own key.
///
/// # Safety
/// - `into_raw` gives up ownership of an allocation that stays valid, at the same address, until `from_raw`
///   takes it back. The address is below 2^48.
/// - `from_raw` may also make values that are never dropped, to read the item in place. So the type must be a
///   plain pointer (`NonNull`, not `Box`, which requires unique access).
/// - The key of an item in a table does not change.
pub unsafe trait Item: Sized {
    /// Number of cache lines from the start of an item that most operations read. They are loaded together.
    const LINES: usize = 1;

    /// The key. A table never holds two items with the same key.
    fn key(&self) -> &[u8];

    /// Gives up ownership of the allocation.
    fn into_raw(self) -> NonNull<u8>;

    /// Takes ownership of the allocation back, or makes a value for reading it in place.
    ///
    /// # Safety
    /// `pointer` came from [`Item::into_raw`]. Either the result is its only owner from now on, or it is
    /// never dropped and follows the rules of a borrow from the owner.
    unsafe fn from_raw(pointer: NonNull<u8>) -> Self;
}

/// Prefetching for a batch of lookups, so that their cache misses overlap: first call `load_cells` for every
/// key, then `load_item` for every returned hash, then do the lookups.
pub trait Prefetch {
    /// Prefetches the cells that a lookup of `key` reads first. Returns the hash of the key.
    fn load_cells(&self, key: &[u8]) -> u64;

    /// Prefetches the item that a lookup of this hash probably finds. This has to wait for the cells.
    fn load_item(&self, hash: u64);
}

impl<T: Item> Prefetch for Table<T> {
    #[inline]
    fn load_cells(&self, key: &[u8]) -> u64 {
        let hash = key_hash(key);
        self.segment_of(hash).prefetch(Tag::of(hash));
        hash
    }

    #[inline]
    fn load_item(&self, hash: u64) {
        self.prefetch_likely(hash);
    }
}

/// A hash table of [`Item`]s. An empty table allocates nothing. See the module documentation.
pub struct Table<T: Item> {
    body: Body,
    items: PhantomData<T>,
}

/// A clone points to the same items.
#[derive(Clone)]
enum Body {
    Single(Segment),
    Many(Box<Directory>),
}

// Small, because there can be millions of tables in collections and slots.
const _: () = assert!(size_of::<Body>() == 16);

impl<T: Item> Default for Table<T> {
    fn default() -> Self {
        Table::new()
    }
}

impl<T: Item> Table<T> {
    /// An empty table.
    pub const fn new() -> Table<T> {
        Table { body: Body::Single(Segment::EMPTY), items: PhantomData }
    }

    /// An empty table that takes `len` items with hardly any growing.
    pub fn with_capacity(len: usize) -> Table<T> {
        let body = match len {
            ..=SINGLE_MAX => Body::Single(Segment::with_capacity(len)),
            _ => Body::Many(Box::new(Directory::with_capacity(len))),
        };
        Table { body, items: PhantomData }
    }

    /// Number of items.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.body {
            Body::Single(segment) => segment.len(),
            Body::Many(directory) => directory.len(),
        }
    }

    /// Whether there is no item.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes allocated by the table itself, without the items.
    pub fn memory_bytes(&self) -> usize {
        match &self.body {
            Body::Single(segment) => segment.memory_bytes(),
            Body::Many(directory) => directory.memory_bytes(),
        }
    }

    /// The item with this key.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<Ref<'_, T>> {
        self.get_hashed(key_hash(key), key)
    }

    /// Like [`Table::get`], if the hash of the key is already known.
    #[inline]
    pub fn get_hashed(&self, hash: u64, key: &[u8]) -> Option<Ref<'_, T>> {
        let segment = self.segment_of(hash);
        let word = segment.word(segment.find(Tag::of(hash), |word| T::is_at(word, key))?);
        // SAFETY: the word belongs to this table, which stays borrowed while the result exists.
        Some(Ref::new(unsafe { borrow(word) }))
    }

    /// Starts to load the item that a lookup of this hash probably finds, and returns it without reading it.
    #[inline]
    pub fn prefetch_likely(&self, hash: u64) -> Option<Ref<'_, T>> {
        let word = self.segment_of(hash).first_candidate(Tag::of(hash))?;
        prefetch::lines(word.address()?.as_ptr(), T::LINES);
        // SAFETY: the word has an address and belongs to this table, which stays borrowed while the result exists.
        Some(Ref::new(unsafe { borrow(word) }))
    }

    /// The item with this key, for modification, replacement or removal.
    #[inline]
    pub fn get_mut(&mut self, key: &[u8]) -> Option<RefMut<'_, T>> {
        let place = self.find(key_hash(key), key)?;
        Some(RefMut::new(self, place))
    }

    /// The item with this key, or a place to insert one, with a single search.
    #[inline(always)]
    pub fn lookup(&mut self, key: &[u8]) -> Lookup<'_, T> {
        self.lookup_hashed(key_hash(key), key)
    }

    /// Like [`Table::lookup`], if the hash of the key is already known.
    #[inline(always)]
    pub fn lookup_hashed(&mut self, hash: u64, key: &[u8]) -> Lookup<'_, T> {
        match self.find(hash, key) {
            Some(place) => Lookup::Found(RefMut::new(self, place)),
            None => Lookup::Vacant(Vacancy::new(self, hash)),
        }
    }

    /// Inserts `item`, or returns it as an error if its key exists already.
    pub fn insert(&mut self, item: T) -> Result<(), T> {
        let hash = key_hash(item.key());
        if self.find(hash, item.key()).is_some() {
            return Err(item);
        }
        self.insert_new(hash, item, false);
        Ok(())
    }

    /// Removes and returns the item with this key.
    pub fn remove(&mut self, key: &[u8]) -> Option<T> {
        Some(self.get_mut(key)?.remove())
    }

    /// Removes and returns the items of one segment, about two hundred; none if the table is empty. Lookups
    /// no longer work afterwards: the table may only be emptied further or dropped. (This takes 0.04 s for a
    /// million items. Removing them one by one, which keeps the table valid, takes 3.6 s.)
    pub fn take_segment(&mut self) -> impl ExactSizeIterator<Item = T> + use<T> {
        let segment = match &mut self.body {
            Body::Single(segment) => mem::replace(segment, Segment::EMPTY),
            Body::Many(directory) => directory.take_last(),
        };
        if self.is_empty() {
            self.body = Body::Single(Segment::EMPTY);
        }
        let words: Vec<Word> = segment.words().collect();
        // SAFETY: the words belonged to this table and were removed from it together with the segment.
        words.into_iter().map(|word| ManuallyDrop::into_inner(unsafe { borrow::<T>(word) }))
    }

    /// Drops about `count` items with [`Table::take_segment`]. Returns true if none is left.
    pub fn drain_some(&mut self, count: usize) -> bool {
        let mut dropped = 0;
        while dropped < count && !self.is_empty() {
            dropped += self.take_segment().map(drop).count();
        }
        self.is_empty()
    }

    /// All items, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = Ref<'_, T>> {
        // SAFETY: the word belongs to this table, which stays borrowed while the result exists.
        self.words().map(|word| Ref::new(unsafe { borrow(word) }))
    }

    /// Goes through the items in the order of [`Table::iter`], from `place` (first 0) until `visit` returns false. Returns
    /// the place to go on from, or `None` at the end. The table must not change in between.
    pub fn visit(&self, place: u64, mut visit: impl FnMut(&T) -> bool) -> Option<u64> {
        let mut seen = place as u32;
        for index in (place >> 32) as usize..self.segment_count() {
            let is_whole = self.segment(index).words_to_read().skip(seen as usize).all(|word| {
                seen += 1;
                // SAFETY: the word belongs to this table, which stays borrowed.
                visit(&*unsafe { borrow(word) })
            });
            if !is_whole {
                return Some((index as u64) << 32 | u64::from(seen));
            }
            seen = 0;
        }
        None
    }

    /// A uniformly random item. `random` returns 64 random bits per call.
    pub fn random(&self, random: &mut impl FnMut() -> u64) -> Option<Ref<'_, T>> {
        if self.is_empty() {
            return None;
        }
        loop {
            let segment = self.random_segment(random);
            let Some(position) = below(random(), segment.cell_count()) else { continue };
            let word = segment.word(position);
            if !word.is_empty() {
                // SAFETY: the word belongs to this table, which stays borrowed while the result exists.
                return Some(Ref::new(unsafe { borrow(word) }));
            }
        }
    }

    /// A random marked item; the choice is not exactly uniform. `None` if no item is marked.
    pub fn random_marked(&self, random: &mut impl FnMut() -> u64) -> Option<Ref<'_, T>> {
        let segments = self.segment_count();
        let first = below(random(), segments)?;
        let word = (0..segments).find_map(|ahead| {
            let segment = self.segment((first + ahead) % segments);
            segment.marked_from(below(random(), segment.cell_count())?)
        })?;
        // SAFETY: the word belongs to this table, which stays borrowed while the result exists.
        Some(Ref::new(unsafe { borrow(word) }))
    }

    /// A random segment, with a probability proportional to its number of cells.
    fn random_segment(&self, random: &mut impl FnMut() -> u64) -> &Segment {
        let Body::Many(directory) = &self.body else { return self.segment(0) };
        loop {
            let index = below(random(), directory.segment_count()).unwrap_or(0);
            let segment = directory.segment(index);
            // Twice the number of cells at which a segment normally splits. Larger segments practically never occur.
            if below(random(), 2 * SINGLE_MAX) < Some(segment.cell_count()) {
                return segment;
            }
        }
    }

    fn words(&self) -> impl Iterator<Item = Word> {
        (0..self.segment_count()).flat_map(|index| self.segment(index).words_to_read())
    }

    #[inline(always)]
    fn find(&self, hash: u64, key: &[u8]) -> Option<Place> {
        let matches = |word: Word| T::is_at(word, key);
        match &self.body {
            Body::Single(segment) => {
                Some(Place { segment: 0, position: segment.find(Tag::of(hash), matches)? })
            }
            Body::Many(directory) => directory.find(hash, matches),
        }
    }

    fn insert_new(&mut self, hash: u64, item: T, mark: bool) -> Place {
        let word = Word::new(item.into_raw(), Tag::of(hash), mark);
        if let Body::Single(segment) = &mut self.body {
            if segment.len() < SINGLE_MAX {
                return Place { segment: 0, position: segment.insert(word) };
            }
            let first = mem::replace(segment, Segment::EMPTY);
            self.body = Body::Many(Box::new(Directory::new(first)));
        }
        let Body::Many(directory) = &mut self.body else { unreachable!("made so above") };
        // SAFETY: the directory passes only its own words, and the items are only read here.
        directory.insert(hash, word, |word| key_hash(unsafe { borrow::<T>(word) }.key()))
    }

    fn remove_at(&mut self, place: Place) -> T {
        let word = match &mut self.body {
            Body::Single(segment) => segment.remove(place.position),
            Body::Many(directory) => {
                let word = directory.remove(place);
                if directory.segment_count() == 1 {
                    self.join();
                }
                word
            }
        };
        // SAFETY: the word was just removed from the table, so this is the only owner of the item.
        ManuallyDrop::into_inner(unsafe { borrow(word) })
    }

    fn join(&mut self) {
        match mem::replace(&mut self.body, Body::Single(Segment::EMPTY)) {
            Body::Many(directory) => match directory.into_single() {
                Ok(segment) => self.body = Body::Single(segment),
                Err(directory) => self.body = Body::Many(directory),
            },
            single => self.body = single,
        }
    }

    #[inline]
    fn segment_of(&self, hash: u64) -> &Segment {
        match &self.body {
            Body::Single(segment) => segment,
            Body::Many(directory) => directory.segment_of(hash),
        }
    }

    #[inline]
    fn segment(&self, index: usize) -> &Segment {
        match &self.body {
            Body::Single(segment) => segment,
            Body::Many(directory) => directory.segment(index),
        }
    }

    #[inline]
    fn segment_mut(&mut self, index: usize) -> &mut Segment {
        match &mut self.body {
            Body::Single(segment) => segment,
            Body::Many(directory) => directory.segment_mut(index),
        }
    }

    fn segment_count(&self) -> usize {
        match &self.body {
            Body::Single(_) => 1,
            Body::Many(directory) => directory.segment_count(),
        }
    }
}

impl<T: Item + Clone> Clone for Table<T> {
    fn clone(&self) -> Table<T> {
        let copy = |word: Word| {
            // SAFETY: the word belongs to this table, which stays borrowed.
            let item = T::clone(&*unsafe { borrow(word) });
            Word::new(item.into_raw(), word.tag(), word.is_marked())
        };
        let body = match &self.body {
            Body::Single(segment) => Body::Single(segment.map(copy)),
            Body::Many(directory) => Body::Many(Box::new(directory.map(copy))),
        };
        Table { body, items: PhantomData }
    }
}

impl<T: Item> Drop for Table<T> {
    fn drop(&mut self) {
        if mem::needs_drop::<T>() && !self.is_empty() {
            // SAFETY: the table owns the items that its words point to, and the words are not read afterwards.
            self.words().for_each(|word| drop(ManuallyDrop::into_inner(unsafe { borrow::<T>(word) })));
        }
    }
}

/// Comparison of a cell's item with a key, for all item types.
trait Cell: Item {
    #[inline]
    fn is_at(word: Word, key: &[u8]) -> bool {
        if let Some(address) = word.address() {
            prefetch::lines(address.as_ptr(), Self::LINES);
        }
        // SAFETY: tables call this only with their own words, and the item is only read.
        unsafe { borrow::<Self>(word) }.key() == key
    }
}

impl<T: Item> Cell for T {}

/// The item that a word points to. It still belongs to the table.
///
/// # Safety
/// The word is not empty and belongs to a table of `T`. The result is used only while that table is borrowed
/// and the item is in it, unless the word was removed from the table.
#[inline]
unsafe fn borrow<T: Item>(word: Word) -> ManuallyDrop<T> {
    debug_assert!(!word.is_empty());
    // SAFETY: a word of a table contains a pointer from `into_raw`, because the caller guarantees that it is not empty.
    ManuallyDrop::new(unsafe { T::from_raw(word.address().unwrap_unchecked()) })
}

/// Maps 64 random bits to a number below `bound`; `None` if `bound` is 0.
#[inline]
fn below(bits: u64, bound: usize) -> Option<usize> {
    (bound > 0).then(|| ((u128::from(bits) * bound as u128) >> 64) as usize)
}
