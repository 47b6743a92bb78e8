//! Listpacks: many short strings and integers in one allocation, in exactly the format of Redis.
//!
//! Every small collection is a listpack, and so is each node of a list. A vector of strings would cost a
//! pointer and a header per element. It would also need a conversion for every RDB file and `DUMP`, which
//! contain listpacks as they are. So the functions here work directly on the bytes:
//!
//! ```text
//! [total bytes: u32][entries: u16][entry][entry]...[FF]      little-endian; 65535 entries: unknown
//! ```
//!
//! `entry` describes the format of an entry. An entry is identified by its byte offset, a [`Pos`]. Any change
//! before it makes the offset invalid. Access by index is linear, which is acceptable because listpacks are small.
//!
//! Each entry ends with its own length, which allows iteration from the back. Lists need that, but hashes and
//! sets do not, and for them these lengths would take a tenth of all memory. So a [`ForwardListpack`] has the same
//! format without these lengths and without the terminator. It is converted to a [`Listpack`] only for dumps.

mod builder;
mod check;
mod entry;
mod iter;
mod names;
#[cfg(test)]
mod tests;

use std::ptr::{self, NonNull};
use std::{fmt, mem};

pub(crate) use self::builder::Builder;
pub use self::entry::Item;
pub(crate) use self::entry::Probe;
use self::entry::{END, Encoded, SHORT, SHORT_MAX};
pub use self::iter::Iter;
use super::thin::{PREFIX, ThinBytes};
use crate::slab::Mover;

/// Size of the header in bytes.
const HEADER: usize = PREFIX + size_of::<u16>();
/// The value of the entry count if there are too many entries for 16 bits.
const UNKNOWN: u16 = u16::MAX;
/// Maximum size in bytes to which callers may grow a listpack; see [`Listpack::would_fit`].
pub const MAX_BYTES: usize = 1 << 30;

/// Error: the bytes are not a valid listpack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corrupt;

impl fmt::Display for Corrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("corrupt packed value")
    }
}

impl std::error::Error for Corrupt {}

/// The position of an entry. It becomes invalid when the listpack changes at or before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pos(u32);

impl Pos {
    fn at(offset: usize) -> Pos {
        Pos(u32::try_from(offset).expect("a listpack stays below 4 GiB"))
    }

    fn offset(self) -> usize {
        self.0 as usize
    }
}

/// A sequence of packed entries. It takes one word. The entry count and the total size in the header are
/// always correct. `BACK` tells whether each entry ends with its length and the sequence with a terminator.
#[derive(Clone)]
#[repr(transparent)]
pub struct Pack<const BACK: bool>(ThinBytes);

/// A listpack.
pub type Listpack = Pack<true>;

/// Packed entries without lengths at their ends. They can only be iterated forwards.
pub type ForwardListpack = Pack<false>;

impl<const BACK: bool> Default for Pack<BACK> {
    fn default() -> Self {
        Pack::new()
    }
}

/// Conversion to and from a single word, for `packed_or`. The word is a pointer that is a multiple of 8.
impl Listpack {
    /// Converts the listpack to its pointer, without freeing it.
    pub(super) fn into_raw(self) -> NonNull<u8> {
        // SAFETY: both types are transparent over the pointer, and the listpack is not dropped.
        unsafe { mem::transmute::<Listpack, NonNull<u8>>(self) }
    }

    /// # Safety
    /// `raw` came from [`Self::into_raw`], and the result is its only owner.
    pub(super) unsafe fn from_raw(raw: NonNull<u8>) -> Listpack {
        // SAFETY: guaranteed by the caller. Both types are transparent over the pointer.
        unsafe { mem::transmute::<NonNull<u8>, Listpack>(raw) }
    }

    /// # Safety
    /// `raw` came from [`Self::into_raw`] and still owns the listpack.
    #[inline]
    pub(super) unsafe fn ref_from_raw(raw: &NonNull<u8>) -> &Listpack {
        // SAFETY: guaranteed by the caller. Both types are transparent over the pointer.
        unsafe { &*ptr::from_ref(raw).cast() }
    }

    /// # Safety
    /// The same as for [`Self::ref_from_raw`].
    #[inline]
    pub(super) unsafe fn mut_from_raw(raw: &mut NonNull<u8>) -> &mut Listpack {
        // SAFETY: guaranteed by the caller. Both types are transparent over the pointer.
        unsafe { &mut *ptr::from_mut(raw).cast() }
    }
}

impl Listpack {
    /// Reads a listpack. `deep` checks every entry; use it for untrusted data. Otherwise only the header and
    /// the terminator are checked, and a corrupt entry causes a panic when it is read.
    pub fn from_bytes(bytes: &[u8], deep: bool) -> Result<Listpack, Corrupt> {
        check::frame(bytes)?;
        if deep {
            check::entries(bytes)?;
        }
        Ok(Pack(ThinBytes::from_body(&bytes[PREFIX..])))
    }

    /// The bytes of the listpack, as stored in RDB files and `DUMP`.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.bytes()
    }

    /// The last entry.
    pub fn last(&self) -> Option<Pos> {
        self.entry_before(self.end())
    }

    /// The entry before `pos`.
    pub fn prev(&self, pos: Pos) -> Option<Pos> {
        self.entry_before(pos.offset())
    }

    /// The entry at `index`: 0 is the first one, -1 the last one.
    pub fn seek(&self, index: isize) -> Option<Pos> {
        let len = self.len();
        let from_front = if index < 0 { len.checked_sub(index.unsigned_abs())? } else { index as usize };
        let from_back = len.checked_sub(from_front + 1)?;
        if from_front <= from_back {
            (0..from_front).try_fold(self.first()?, |pos, _| self.next(pos))
        } else {
            (0..from_back).try_fold(self.last()?, |pos, _| self.prev(pos))
        }
    }

    /// Removes `count` entries from `index` on (counted as in [`Self::seek`]), or as many as there are.
    pub fn remove_range(&mut self, index: isize, count: usize) {
        if let Some(pos) = self.seek(index) {
            self.remove_run(pos, count);
        }
    }

    fn entry_before(&self, offset: usize) -> Option<Pos> {
        let before = &self.0.bytes()[HEADER..offset];
        let size = entry::size_before(before).filter(|_| !before.is_empty())?;
        Some(Pos::at(offset - size - entry::back_len(size)))
    }
}

impl ForwardListpack {
    /// A copy of `listpack`, in which the first of every `stride` entries is the name of a field.
    pub fn with_names(listpack: &Listpack, stride: usize) -> ForwardListpack {
        let mut copy = Builder::with_capacity(listpack.byte_len());
        for ((_, item), nth) in listpack.iter().zip((0..stride).cycle()) {
            if nth == 0 { copy.push_name(item) } else { copy.push(item) }
        }
        copy.finish()
    }

    /// Inserts the name of a field before `pos`, or else at the end, and returns its position. A common name takes two bytes.
    pub fn insert_name<'a>(&mut self, pos: Option<Pos>, name: impl Into<Item<'a>>) -> Pos {
        self.insert_at(pos.map_or(self.end(), Pos::offset), &Encoded::of_name(name.into()))
    }

    /// The entry at `index`, from 0.
    pub fn seek(&self, index: usize) -> Option<Pos> {
        (0..index).try_fold(self.first()?, |pos, _| self.next(pos))
    }
}

impl<const BACK: bool> Pack<BACK> {
    /// An empty sequence.
    pub fn new() -> Self {
        let body = [0, 0, END];
        Pack(ThinBytes::from_body(if BACK { &body } else { &body[..2] }))
    }

    /// Copies the entries to the other format, with or without lengths at their ends.
    pub fn repack<const OTHER: bool>(&self) -> Pack<OTHER> {
        let mut other = Builder::with_capacity(self.byte_len() + 2 * usize::from(self.count()) + 1);
        match self.first() {
            Some(first) if !BACK => other.extend_from_forward(&self.0.bytes()[first.offset()..]),
            _ => self.iter().for_each(|(_, item)| other.push(item)),
        }
        other.finish()
    }

    /// Starts to load the first entries.
    #[inline]
    pub fn prefetch(&self) {
        self.0.prefetch();
    }

    /// Size in bytes, including the header.
    pub fn byte_len(&self) -> usize {
        self.0.len()
    }

    /// Bytes of allocated memory.
    pub fn memory_bytes(&self) -> usize {
        self.0.allocated()
    }

    /// Number of entries. Beyond 65534 entries, this counts all of them.
    pub fn len(&self) -> usize {
        match self.count() {
            UNKNOWN => self.iter().count(),
            count => usize::from(count),
        }
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.end() == HEADER
    }

    /// Whether `extra` more bytes would keep the size within [`MAX_BYTES`].
    pub fn would_fit(&self, extra: usize) -> bool {
        self.byte_len().saturating_add(extra) <= MAX_BYTES
    }

    /// The first entry.
    pub fn first(&self) -> Option<Pos> {
        (!self.is_empty()).then_some(Pos(HEADER as u32))
    }

    /// The entry after `pos`.
    pub fn next(&self, pos: Pos) -> Option<Pos> {
        let next = pos.offset() + self.total_at(pos);
        (next < self.end()).then(|| Pos::at(next))
    }

    /// The value at `pos`.
    #[inline]
    pub fn get(&self, pos: Pos) -> Item<'_> {
        entry::read(&self.0.bytes()[pos.offset()..]).0
    }

    /// All values with their positions, in order.
    pub fn iter(&self) -> Iter<'_, BACK> {
        Iter::new(self, HEADER, self.end())
    }

    /// The values from `pos` on, with their positions.
    pub fn iter_from(&self, pos: Pos) -> Iter<'_, BACK> {
        Iter::new(self, pos.offset(), self.end())
    }

    /// The first entry that equals `text`. Skips `skip` entries after each compared one: 0 compares all
    /// entries, 1 only the fields of field-value pairs.
    pub fn find(&self, text: &[u8], skip: usize) -> Option<Pos> {
        let from = if skip == 0 { self.skip_equally_long(text)? } else { self.first()? };
        self.iter_from(from).find_text(text, skip)
    }

    /// Like [`Self::find`], but from `pos` to the end, and then from the start to `pos`.
    pub fn find_around(&self, pos: Pos, text: &[u8], skip: usize) -> Option<Pos> {
        let before = || Iter::new(self, HEADER, pos.offset()).find_text(text, skip);
        self.iter_from(pos).find_text(text, skip).or_else(before)
    }

    /// Skips the leading short strings that have one length and differ from `text`; `None` if no entry is left. Sets of
    /// IDs consist of such strings. With a fixed step, the CPU need not load each length before it goes on.
    fn skip_equally_long(&self, text: &[u8]) -> Option<Pos> {
        let entries = &self.0.bytes()[HEADER..self.end()];
        let first = *entries.first()?;
        if !(SHORT..=SHORT + SHORT_MAX as u8).contains(&first) {
            return self.first();
        }
        let size = entry::size(entries)?;
        let (total, probe) = (size + tail_len::<BACK>(size), Probe::of(text));
        let differs = |entry: &&[u8]| entry[0] == first && !probe.is(Item::Str(&entry[1..size]));
        let skipped = entries.chunks_exact(total).take_while(differs).count() * total;
        (skipped < entries.len()).then(|| Pos::at(HEADER + skipped))
    }

    /// Appends a value.
    pub fn push_back<'a>(&mut self, value: impl Into<Item<'a>>) {
        self.insert_at(self.end(), &Encoded::of(value.into()));
    }

    /// Appends an integer.
    pub fn push_back_int(&mut self, value: i64) {
        self.push_back(Item::Int(value));
    }

    /// Inserts a value at the front.
    pub fn push_front<'a>(&mut self, value: impl Into<Item<'a>>) {
        self.insert_at(HEADER, &Encoded::of(value.into()));
    }

    /// Inserts a value before `pos` and returns its position.
    pub fn insert_before<'a>(&mut self, pos: Pos, value: impl Into<Item<'a>>) -> Pos {
        self.insert_at(pos.offset(), &Encoded::of(value.into()))
    }

    /// Inserts a value after `pos` and returns its position.
    pub fn insert_after<'a>(&mut self, pos: Pos, value: impl Into<Item<'a>>) -> Pos {
        self.insert_at(pos.offset() + self.total_at(pos), &Encoded::of(value.into()))
    }

    /// Inserts an integer after `pos` and returns its position.
    pub fn insert_int_after(&mut self, pos: Pos, value: i64) -> Pos {
        self.insert_after(pos, Item::Int(value))
    }

    /// Replaces the value at `pos`. The position stays valid.
    pub fn replace<'a>(&mut self, pos: Pos, value: impl Into<Item<'a>>) -> Pos {
        let (entry, old) = (Encoded::of(value.into()), self.total_at(pos));
        entry.write(self.0.splice(pos.offset(), old, entry.total::<BACK>()));
        pos
    }

    /// Removes the entry at `pos` and returns the position of the next one.
    pub fn remove(&mut self, pos: Pos) -> Option<Pos> {
        self.remove_run(pos, 1)
    }

    /// Removes `count` entries from `pos` on, or as many as there are. Returns the position of the next entry.
    pub fn remove_run(&mut self, pos: Pos, count: usize) -> Option<Pos> {
        let (from, mut to, mut removed) = (pos.offset(), pos.offset(), 0);
        while removed < count && to < self.end() {
            to += self.total_at(Pos::at(to));
            removed += 1;
        }
        self.0.splice(from, to - from, 0);
        match self.count() {
            // The number of entries may fit 16 bits again. Only removals check this.
            UNKNOWN => self.set_count(self.iter().count()),
            count => self.set_count(usize::from(count) - removed),
        }
        (from < self.end()).then_some(pos)
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    /// Appends all entries of `other`.
    pub fn append(&mut self, other: &Self) {
        let count = self.count().max(other.count());
        let count = if count == UNKNOWN { usize::from(UNKNOWN) } else { self.len() + other.len() };
        let entries = &other.0.bytes()[HEADER..other.end()];
        let end = self.end();
        self.0.splice(end, 0, entries.len()).copy_from_slice(entries);
        self.set_count(count);
    }

    /// Moves the entries from `pos` on to a new sequence.
    pub fn split_off(&mut self, pos: Pos) -> Self {
        let mut tail = Self::new();
        let entries = &self.0.bytes()[pos.offset()..self.end()];
        tail.0.splice(HEADER, 0, entries.len()).copy_from_slice(entries);
        tail.set_count(tail.iter().count());
        let before = self.len() - tail.len();
        let end = self.end();
        self.0.splice(pos.offset(), end - pos.offset(), 0);
        self.set_count(before);
        tail
    }

    /// Offset after the last entry: the terminator of a listpack, or the end of a strip.
    fn end(&self) -> usize {
        self.byte_len() - usize::from(BACK)
    }

    fn count(&self) -> u16 {
        let bytes = self.0.bytes();
        u16::from_le_bytes([bytes[PREFIX], bytes[PREFIX + 1]])
    }

    fn set_count(&mut self, count: usize) {
        let count = u16::try_from(count).unwrap_or(UNKNOWN);
        self.0.body_mut()[..2].copy_from_slice(&count.to_le_bytes());
    }

    /// Size in bytes of the entry at `pos`, including the length at its end, if any.
    #[inline]
    fn total_at(&self, pos: Pos) -> usize {
        let (_, size) = entry::read(&self.0.bytes()[pos.offset()..]);
        size + tail_len::<BACK>(size)
    }

    fn insert_at(&mut self, offset: usize, entry: &Encoded<'_>) -> Pos {
        entry.write(self.0.splice(offset, 0, entry.total::<BACK>()));
        self.set_count(usize::from(self.count()) + 1);
        Pos::at(offset)
    }

    /// Moves the allocation if `mover` wants that.
    pub(crate) fn defragment(&mut self, mover: &mut Mover) {
        self.0.defragment(mover);
    }
}

/// Number of bytes that the length at the end of an entry of `size` bytes takes; 0 in a strip.
#[inline]
fn tail_len<const BACK: bool>(size: usize) -> usize {
    if BACK { entry::back_len(size) } else { 0 }
}

impl<const BACK: bool> PartialEq for Pack<BACK> {
    fn eq(&self, other: &Self) -> bool {
        self.0.bytes() == other.0.bytes()
    }
}

impl<const BACK: bool> Eq for Pack<BACK> {}

impl<const BACK: bool> fmt::Debug for Pack<BACK> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |item: Item| String::from_utf8_lossy(&item.to_vec()).into_owned();
        f.debug_list().entries(self.iter().map(|(_, item)| text(item))).finish()
    }
}
