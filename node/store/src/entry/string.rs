//! String values of entries: how they are stored and modified.

use std::mem;
use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::Entry;
use super::layout::Form;
use super::raw::Shape;
use crate::frozen;
use crate::slab::footprint;
use crate::types::int::IntText;
use crate::value::Value;

/// Maximum length in bytes of strings stored in the key's own allocation. For longer strings, a second
/// allocation costs little in comparison, and replies can share the string instead of copying it.
pub const EMBED_MAX: usize = 1024;

const _: () = assert!(EMBED_MAX < u16::MAX as usize);

impl Entry {
    pub(super) fn with_bytes(key: &[u8], bytes: &[u8], raw: bool, expire_ms: Option<u64>) -> Entry {
        if bytes.len() > EMBED_MAX {
            return Entry::with_payload(key, Form::Blob, Bytes::copy_from_slice(bytes), expire_ms);
        }
        let entry = Entry::allocate(key, Form::Embedded, bytes.len(), expire_ms);
        // SAFETY: the entry is new and not shared yet, and it was allocated for a string of this length.
        unsafe {
            entry.raw.write_embedded(bytes);
            entry.raw.set_flags(entry.raw.flags().with_raw(raw));
        }
        entry
    }

    pub(super) fn with_blob(key: &[u8], blob: Bytes, expire_ms: Option<u64>) -> Entry {
        if blob.len() > EMBED_MAX {
            return Entry::with_payload(key, Form::Blob, blob, expire_ms);
        }
        Entry::with_bytes(key, &blob, false, expire_ms)
    }

    /// Overwrites the string without moving the entry. Returns the value as an error if that is impossible.
    #[inline]
    pub(super) fn write_string_in_place<'v>(
        &mut self,
        value: Value<'v>,
        expire_ms: Option<u64>,
    ) -> Result<(), Value<'v>> {
        let flags = self.raw.flags();
        if flags.expires() != expire_ms.is_some() {
            return Err(value);
        }
        match (flags.form(), value) {
            (Form::Embedded, Value::Bytes(bytes)) if self.has_room_for(bytes.len()) => {
                // SAFETY: `self` is borrowed exclusively, and `has_room_for` compared the sizes.
                unsafe { self.raw.write_embedded(bytes) };
            }
            (Form::Int, Value::Int(number)) => self.write_int(number),
            (_, value) => return Err(value),
        }
        if let Some(at_ms) = expire_ms {
            // SAFETY: `self` is borrowed exclusively, and the entry has an expiry.
            unsafe { self.raw.set_expiry(at_ms) };
        }
        if flags.is_raw() {
            // SAFETY: `self` is borrowed exclusively, and this flag does not affect offsets.
            unsafe { self.raw.set_flags(flags.with_raw(false)) };
        }
        Ok(())
    }

    /// Whether an embedded string of this length would leave the size of the entry unchanged.
    #[inline]
    fn has_room_for(&self, len: usize) -> bool {
        let shape = self.raw.shape();
        len <= EMBED_MAX && shape.size() == Shape { val_len: len, ..shape }.size()
    }

    /// Overwrites the integer of an entry with form `Int`.
    fn write_int(&mut self, number: i64) {
        debug_assert!(self.raw.flags().form() == Form::Int);
        // SAFETY: `self` is borrowed exclusively, and the payload of this form is an `i64`.
        unsafe { self.raw.payload().write(number) };
    }

    /// Changes the length of the string to `len`, truncating it or padding it with zeros, and lets `edit`
    /// modify the `changed` bytes in place. For APPEND, SETRANGE, SETBIT and similar commands. The encoding is `raw`
    /// afterwards. Over a series of growing calls, the amortized cost is proportional to the added bytes. A
    /// blob that is shared, for example with a reply, is copied first. Must not be called for a collection.
    pub fn edit_bytes<R>(
        &mut self,
        len: usize,
        changed: impl IntoIterator<Item = Range<usize>>,
        edit: impl FnOnce(&mut [u8]) -> R,
    ) -> R {
        if self.raw.flags().form() == Form::Blob {
            // SAFETY: `self` is borrowed exclusively, and the payload of this form is a `Bytes`.
            let blob: &mut Bytes = unsafe { self.raw.payload().as_mut() };
            let shared = |blob: Bytes| {
                let mut copy = BytesMut::with_capacity(len.max(blob.len()));
                copy.extend_from_slice(&blob);
                copy
            };
            let cut = (len < blob.len()).then_some(len..blob.len());
            return frozen::string::edit(blob, changed.into_iter().chain(cut), |blob| {
                let mut bytes = mem::take(blob).try_into_mut().unwrap_or_else(shared);
                bytes.resize(len, 0);
                let result = edit(&mut bytes);
                *blob = bytes.freeze();
                result
            });
        }
        self.edit_short(len, edit)
    }

    /// Returns the room that [`Entry::edit_bytes`] has reserved beyond a long string.
    ///
    /// A shared blob does not tell, and its other holder may be the one to free it. So it is left to that holder, and the
    /// entry gets a copy, if it `may_copy` so many more bytes.
    pub(crate) fn unshare(&mut self, may_copy: &mut usize) -> usize {
        if self.raw.flags().form() != Form::Blob {
            return 0;
        }
        // SAFETY: `self` is borrowed exclusively, and the payload of this form is a `Bytes`.
        let blob: &mut Bytes = unsafe { self.raw.payload().as_mut() };
        if !blob.is_unique() && blob.len() <= *may_copy {
            *may_copy -= blob.len();
            *blob = Bytes::copy_from_slice(blob);
        }
        let owned = mem::take(blob).try_into_mut();
        let spare = owned.as_ref().map_or(0, |bytes| footprint(bytes.capacity()) - footprint(bytes.len()));
        *blob = owned.map_or_else(|shared| shared, BytesMut::freeze);
        spare
    }

    /// [`Entry::edit_bytes`] for a string that is not stored as a blob.
    fn edit_short<R>(&mut self, len: usize, edit: impl FnOnce(&mut [u8]) -> R) -> R {
        let mut digits = IntText::default();
        let string = self.string().expect("only strings are edited as bytes");
        let old_len = string.len();
        if len > EMBED_MAX {
            let mut bytes = BytesMut::with_capacity(len);
            bytes.extend_from_slice(string.as_bytes(&mut digits));
            bytes.resize(len, 0);
            let result = edit(&mut bytes);
            self.become_string(Value::Blob(bytes.freeze()));
            return result;
        }
        if self.raw.flags().form() == Form::Embedded && self.has_room_for(len) {
            // SAFETY: `self` is borrowed exclusively, and `has_room_for` compared the sizes.
            unsafe { self.raw.pad_embedded(old_len.min(len), len) };
        } else {
            let kept = &string.as_bytes(&mut digits)[..old_len.min(len)];
            let new = Entry::allocate(self.key(), Form::Embedded, len, self.expire_at());
            // SAFETY: the entry is new and not shared yet, and it was allocated for a string of this length.
            unsafe {
                new.raw.pad_embedded(0, len);
                new.raw.embedded_mut()[..kept.len()].copy_from_slice(kept);
            }
            new.set_clock(self.clock());
            *self = new;
        }
        // SAFETY: `self` is borrowed exclusively. The form is `Embedded` at this point, and the flag does not
        // affect offsets.
        unsafe {
            self.raw.set_flags(self.raw.flags().with_raw(true));
            edit(self.raw.embedded_mut())
        }
    }

    fn become_string(&mut self, value: Value<'_>) {
        let new = Entry::new(self.key(), value, self.expire_at());
        new.set_clock(self.clock());
        *self = new;
    }
}
