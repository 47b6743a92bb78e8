//! An entry: key, expiry, clock and value of one key in one allocation.
//!
//! A map from `Box<[u8]>` to an enum of values costs three allocations per key, the rounding of their sizes,
//! and three cache misses per GET. An entry needs one of each. Strings of up to [`EMBED_MAX`] bytes are
//! stored directly after the key; for other values, the entry holds a small owning payload (see `layout`). In
//! return, a change of length or expiry may move the entry. So these methods need `&mut Entry`, and
//! [`RefMut::update`](crate::table::RefMut::update) updates the address in the table's cell.
//!
//! Only the flags tell the type of the payload. Only this module converts between the two.

mod layout;
mod payload;
mod raw;
mod string;
#[cfg(test)]
mod tests;

use std::marker::PhantomData;
use std::mem::{self, ManuallyDrop};
use std::ptr::NonNull;

use base::prefetch;

use crate::slab;
use crate::table::{Item, Prefetch, Ref};
use crate::types::ValueType;
use crate::value::{StrRef, Type, Value};
use layout::{Flags, Form};
use raw::{Raw, Shape, is_long_key};

pub(crate) use layout::Payload;
pub use string::EMBED_MAX;

/// Maximum number of bytes of an entry to prefetch. For a longer copy, the hardware prefetcher takes over.
const PREFETCHED_MAX: usize = 512;

/// An owned entry. See the module documentation.
pub struct Entry {
    raw: Raw,
}

// SAFETY: an entry is the only owner of its allocation, and everything in it is `Send`: collections because
// `ValueType` requires it, and also numbers and `Bytes`.
unsafe impl Send for Entry {}

// SAFETY: `Raw` is a plain pointer, and no method of an entry in a table changes its key.
unsafe impl Item for Entry {
    /// Header, key and the start of a short string.
    const LINES: usize = 2;

    #[inline]
    fn key(&self) -> &[u8] {
        Entry::key(self)
    }

    #[inline]
    fn into_raw(self) -> NonNull<u8> {
        ManuallyDrop::new(self).raw.0.cast()
    }

    #[inline]
    unsafe fn from_raw(pointer: NonNull<u8>) -> Self {
        Entry { raw: Raw(pointer.cast()) }
    }
}

impl Entry {
    /// Creates an entry whose payload has the type that `form` requires.
    fn with_payload<P: Send>(key: &[u8], form: Form, payload: P, expire_ms: Option<u64>) -> Entry {
        let entry = Entry::allocate(key, form, 0, expire_ms);
        // SAFETY: the new allocation has room for the payload of this form, and no other code has the pointer.
        unsafe { entry.raw.payload().write(payload) };
        entry
    }

    /// Allocates an entry. The caller must write the payload or the embedded string before any other use.
    fn allocate(key: &[u8], form: Form, val_len: usize, expire_ms: Option<u64>) -> Entry {
        let flags = Flags::new(form, expire_ms.is_some(), is_long_key(key.len()));
        let raw = Raw::allocate(Shape { flags, key_len: key.len(), val_len }, key);
        if let Some(at_ms) = expire_ms {
            // SAFETY: the entry is new and not shared yet, and it has an expiry.
            unsafe { raw.set_expiry(at_ms) };
        }
        Entry { raw }
    }

    /// A borrowed form of the entry that can be copied.
    #[inline]
    pub fn view(&self) -> EntryRef<'_> {
        EntryRef { raw: self.raw, entry: PhantomData }
    }

    /// The key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        self.view().key()
    }

    /// The type of the value.
    #[inline]
    pub fn value_type(&self) -> Type {
        self.view().value_type()
    }

    /// The encoding, as returned by OBJECT ENCODING.
    pub fn encoding_name(&self) -> &'static str {
        self.view().encoding_name()
    }

    /// The string, or `None` for a collection.
    #[inline]
    pub fn string(&self) -> Option<StrRef<'_>> {
        self.view().string()
    }

    /// The collection, if its type is `K`.
    #[inline]
    pub fn get<K: ValueType>(&self) -> Option<&K> {
        self.view().get()
    }

    /// The collection for modification, if its type is `K`.
    #[inline]
    pub fn get_mut<K: ValueType>(&mut self) -> Option<&mut K> {
        // SAFETY: `self` is borrowed exclusively while the result exists.
        unsafe { self.payload_mut() }
    }

    /// The collection for modification, if its type is `K`, with a lifetime chosen by the caller.
    ///
    /// # Safety
    /// The entry exists for all of `'a`, and only the caller accesses its value during that time.
    #[inline]
    pub(crate) unsafe fn payload_mut<'a, K: ValueType>(&self) -> Option<&'a mut K> {
        // SAFETY: the form guarantees that the payload is a `K`. The caller guarantees the rest.
        (self.raw.flags().form() == K::FORM).then(|| unsafe { self.raw.payload().as_mut() })
    }

    /// The expiry time of the key (Unix time in ms).
    #[inline]
    pub fn expire_at(&self) -> Option<u64> {
        self.raw.expiry()
    }

    /// Sets or clears the expiry time of the key (Unix time in ms).
    pub fn set_expire(&mut self, expire_ms: Option<u64>) {
        let flags = self.raw.flags();
        if flags.expires() != expire_ms.is_some() {
            self.relocate(Shape { flags: flags.with_expires(expire_ms.is_some()), ..self.raw.shape() });
        }
        if let Some(at_ms) = expire_ms {
            // SAFETY: `self` is borrowed exclusively, and the entry has an expiry at this point.
            unsafe { self.raw.set_expiry(at_ms) };
        }
    }

    /// The 24 bits that eviction uses: time of last access, or access frequency.
    #[inline]
    pub fn clock(&self) -> u32 {
        self.raw.clock()
    }

    /// Stores the low 24 bits of `clock`. Takes a shared borrow, because reading a key updates the clock.
    #[inline]
    pub fn set_clock(&self, clock: u32) {
        self.view().set_clock(clock);
    }

    /// Bytes of the entry and its string, without the contents of a collection.
    #[inline]
    pub fn size(&self) -> usize {
        self.view().size()
    }

    /// Total memory in bytes, as returned by MEMORY USAGE. May visit all parts of a collection.
    pub fn memory_usage(&self) -> usize {
        self.view().memory_usage()
    }

    /// Replaces value and expiry. Returns the old entry, or `None` if the value was overwritten in place,
    /// which works for strings of about the same length.
    #[inline]
    pub fn overwrite(&mut self, value: Value<'_>, expire_ms: Option<u64>) -> Option<Entry> {
        match self.write_string_in_place(value, expire_ms) {
            Ok(()) => None,
            Err(value) => {
                let new = Entry::new(self.key(), value, expire_ms);
                new.set_clock(self.clock());
                Some(mem::replace(self, new))
            }
        }
    }

    /// The same entry with another key.
    pub fn rename(mut self, key: &[u8]) -> Entry {
        let shape = self.raw.shape();
        let flags = Flags::new(shape.flags.form(), shape.flags.expires(), is_long_key(key.len()));
        let flags = flags.with_raw(shape.flags.is_raw());
        self.move_to(Raw::allocate(Shape { flags, key_len: key.len(), ..shape }, key));
        self
    }

    /// Moves the entry to an allocation with another layout.
    fn relocate(&mut self, shape: Shape) {
        self.move_to(Raw::allocate(shape, self.key()));
    }

    /// Moves everything except the key to `new`, which must have the same form and length of embedded string.
    fn move_to(&mut self, new: Raw) {
        let (old, flags) = (mem::replace(&mut self.raw, new), new.flags());
        debug_assert!(old.flags().form() == flags.form() && old.shape().val_len == new.shape().val_len);
        let payload_len = flags.key_at() - flags.payload_at();
        // SAFETY: both payloads have the same length, because their form is the same. The bytes are moved, so
        // everything they own still has a single owner. The embedded string has the same length in both
        // allocations. The old allocation is not used again.
        unsafe {
            new.set_clock(old.clock());
            new.payload::<u8>().copy_from_nonoverlapping(old.payload(), payload_len);
            if flags.form() == Form::Embedded {
                new.write_embedded(old.embedded());
            }
            if let (Some(at_ms), true) = (old.expiry(), flags.expires()) {
                new.set_expiry(at_ms);
            }
            old.free();
        }
    }
}

/// A borrowed entry that can be copied. References from it live as long as the borrow of the keyspace, not
/// only as long as this value.
#[derive(Clone, Copy)]
pub struct EntryRef<'a> {
    raw: Raw,
    entry: PhantomData<&'a Entry>,
}

impl<'a> From<Ref<'a, Entry>> for EntryRef<'a> {
    #[inline]
    fn from(entry: Ref<'a, Entry>) -> Self {
        EntryRef { raw: entry.raw, entry: PhantomData }
    }
}

impl<'a> EntryRef<'a> {
    /// The key.
    #[inline]
    pub fn key(self) -> &'a [u8] {
        // SAFETY: the entry is borrowed for `'a`.
        unsafe { self.raw.key() }
    }

    /// The encoding, as returned by OBJECT ENCODING.
    pub fn encoding_name(self) -> &'static str {
        if self.raw.flags().is_raw() { "raw" } else { self.value().encoding_name() }
    }

    /// The string, or `None` for a collection.
    #[inline]
    pub fn string(self) -> Option<StrRef<'a>> {
        // SAFETY: each payload has the type given by the form, and it is borrowed for `'a`.
        unsafe {
            match self.raw.flags().form() {
                Form::Embedded => Some(StrRef::Bytes(self.raw.embedded())),
                Form::Int => Some(StrRef::Int(self.raw.payload().read())),
                Form::Blob => Some(StrRef::Blob(self.raw.payload().as_ref())),
                _ => None,
            }
        }
    }

    /// The collection, if its type is `K`.
    #[inline]
    pub fn get<K: ValueType>(self) -> Option<&'a K> {
        // SAFETY: the form guarantees that the payload is a `K`, and it is borrowed for `'a`.
        (self.raw.flags().form() == K::FORM).then(|| unsafe { self.raw.payload().as_ref() })
    }

    /// Starts to load a short string or a small collection. For a large collection, returns the hash table, so
    /// that the caller can prefetch its elements.
    #[inline]
    pub fn prefetch_value(self) -> Option<&'a dyn Prefetch> {
        if self.raw.flags().form() == Form::Embedded {
            prefetch::span(self.raw.0.as_ptr().cast(), self.raw.shape().size().min(PREFETCHED_MAX));
            return None;
        }
        self.value().prefetch()
    }

    /// The expiry time of the key (Unix time in ms).
    #[inline]
    pub fn expire_at(self) -> Option<u64> {
        self.raw.expiry()
    }

    /// Whether the key has expired at `now_ms`.
    #[inline]
    pub fn is_expired(self, now_ms: u64) -> bool {
        self.raw.expiry().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// The 24 bits that eviction uses: time of last access, or access frequency.
    #[inline]
    pub fn clock(self) -> u32 {
        self.raw.clock()
    }

    /// Stores the low 24 bits of `clock`.
    #[inline]
    pub fn set_clock(self, clock: u32) {
        // SAFETY: there are no references to the bytes of the clock, and `Entry` is not `Sync`, so no other
        // thread accesses them.
        unsafe { self.raw.set_clock(clock) }
    }

    /// Bytes of the entry and its string, without the contents of a collection.
    #[inline]
    pub fn size(self) -> usize {
        let blob = match self.string() {
            Some(StrRef::Blob(bytes)) => bytes.len(),
            _ => 0,
        };
        self.raw.shape().size() + blob
    }

    /// Total memory in bytes, as returned by MEMORY USAGE. May visit all parts of a collection.
    pub fn memory_usage(self) -> usize {
        self.measure(&mut 0)
    }

    /// See [`ValueType::measure`](crate::ValueType::measure).
    pub(crate) fn measure(self, more_samples: &mut usize) -> usize {
        slab::footprint(self.raw.shape().size()) + self.value().measure(more_samples)
    }
}
