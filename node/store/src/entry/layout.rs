//! Memory layout of an entry.
//!
//! ```text
//! +-------+----------+---------+---------+
//! | flags | clock    | key_len | val_len |   8 bytes: u8, [u8; 3], u16, u16
//! +-------+----------+---------+---------+
//! | key length                           |   8 bytes, only if key_len is 0xFFFF
//! | expiry, Unix time in ms              |   8 bytes, only if the key expires
//! | payload                              |   up to 32 bytes: the value or its owner
//! +--------------------------------------+
//! | key bytes | value bytes              |   value bytes: only an embedded string, of val_len bytes
//! +--------------------------------------+
//! ```
//! An entry with a 16-byte key and a 64-byte value takes 88 bytes, so GET reads two adjacent cache lines.

use bytes::Bytes;

use crate::types::{self, with_collections};

/// The most bytes that a collection may take inside its entry.
const COLLECTION_MAX: usize = 16;

/// A type that an entry can hold as its payload. (It is `pub` only because a public trait requires it; the module is
/// private, so no other crate can implement it.)
#[diagnostic::on_unimplemented(note = "add `{Self}` to the list `with_collections` in store::types")]
pub trait Payload {
    /// The form of the entries that hold this type.
    const FORM: Form;
}

macro_rules! define_form {
    ($($name:ident),*) => {
        /// The form of a value, which determines the payload type. It is stored in the low bits of the flags.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Form {
            /// A string after the key, without payload.
            Embedded,
            /// A string that is the decimal text of an integer. The payload is the integer.
            Int,
            /// A long string. The payload is a `Bytes`.
            Blob,
            $($name,)*
        }

        const FORMS: &[Form] = &[Form::Embedded, Form::Int, Form::Blob, $(Form::$name),*];

        impl Form {
            const fn payload_len(self) -> usize {
                match self {
                    Form::Embedded => 0,
                    Form::Int => size_of::<i64>(),
                    Form::Blob => size_of::<Bytes>(),
                    $(Form::$name => size_of::<types::$name>(),)*
                }
            }
        }

        $(
            impl Payload for types::$name {
                const FORM: Form = Form::$name;
            }

            const _: () = assert!(
                size_of::<types::$name>() <= COLLECTION_MAX && align_of::<types::$name>() <= WORD,
                concat!(stringify!($name), " does not fit into an entry: put its content into a box"),
            );
        )*
    };
}

with_collections!(define_form);

/// The first byte of an entry. It determines the offsets of all parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Flags(u8);

/// The number of bits for the form. The three flags take the rest of the byte.
const FORM_BITS: u32 = 5;
const FORM_MASK: u8 = (1 << FORM_BITS) - 1;
const EXPIRES: u8 = 1 << FORM_BITS;
const LONG_KEY: u8 = 1 << (FORM_BITS + 1);
const RAW: u8 = 1 << (FORM_BITS + 2);

const _: () = assert!(FORMS.len() <= 1 << FORM_BITS, "the flags of an entry have no room for another form");

/// The flags that affect offsets.
const LAYOUT_MASK: u8 = FORM_MASK | EXPIRES | LONG_KEY;

/// Size of the header in bytes.
pub(super) const HEADER: usize = 8;
const WORD: usize = 8;

impl Flags {
    pub(super) fn new(form: Form, expires: bool, long_key: bool) -> Flags {
        Flags(form as u8 | if expires { EXPIRES } else { 0 } | if long_key { LONG_KEY } else { 0 })
    }

    #[inline]
    pub(super) const fn form(self) -> Form {
        // SAFETY: `Flags::new` wrote these bits from a `Form`, all of which fit into them, and no method changes them.
        unsafe { std::mem::transmute::<u8, Form>(self.0 & FORM_MASK) }
    }

    #[inline]
    pub(super) const fn expires(self) -> bool {
        self.0 & EXPIRES != 0
    }

    #[inline]
    pub(super) const fn has_long_key(self) -> bool {
        self.0 & LONG_KEY != 0
    }

    /// Whether the string was modified in place. Its encoding is then `raw`.
    pub(super) const fn is_raw(self) -> bool {
        self.0 & RAW != 0
    }

    pub(super) fn with_raw(self, raw: bool) -> Flags {
        Flags(if raw { self.0 | RAW } else { self.0 & !RAW })
    }

    pub(super) fn with_expires(self, expires: bool) -> Flags {
        Flags(if expires { self.0 | EXPIRES } else { self.0 & !EXPIRES })
    }

    /// Offset of the expiry. Only valid if the entry has one.
    #[inline]
    pub(super) const fn expiry_at(self) -> usize {
        HEADER + if self.has_long_key() { WORD } else { 0 }
    }

    /// Offset of the payload.
    #[inline]
    pub(super) const fn payload_at(self) -> usize {
        self.expiry_at() + if self.expires() { WORD } else { 0 }
    }

    /// Offset of the key. It comes from a lookup table because every key comparison needs it.
    #[inline]
    pub(super) fn key_at(self) -> usize {
        usize::from(KEY_AT[usize::from(self.0 & LAYOUT_MASK)])
    }
}

const KEY_AT: [u8; LAYOUT_MASK as usize + 1] = {
    let mut offsets = [0; LAYOUT_MASK as usize + 1];
    let mut bits = 0;
    while bits < offsets.len() {
        let form = bits & FORM_MASK as usize;
        if form < FORMS.len() {
            offsets[bits] = (Flags(bits as u8).payload_at() + FORMS[form].payload_len()) as u8;
        }
        bits += 1;
    }
    offsets
};

/// The value of `key_len` if the actual length is in the word after the header.
pub(super) const LONG_KEY_LEN: u16 = u16::MAX;

/// The first eight bytes of an entry.
#[repr(C, align(8))]
pub(super) struct Header {
    pub(super) flags: Flags,
    pub(super) clock: [u8; 3],
    pub(super) key_len: u16,
    pub(super) val_len: u16,
}

const _: () = assert!(size_of::<Header>() == HEADER);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets() {
        let key_at = |form, expires, long| Flags::new(form, expires, long).key_at();
        assert_eq!(key_at(Form::Embedded, false, false), 8);
        assert_eq!(key_at(Form::Embedded, true, false), 16);
        assert_eq!(key_at(Form::Int, false, false), 16);
        assert_eq!(key_at(Form::Blob, true, true), 56);
        assert_eq!(key_at(Form::Stream, false, true), 24);
        assert_eq!(key_at(Form::Set, false, false), 24);
    }

    #[test]
    fn forms_and_flags_do_not_overlap() {
        for &form in FORMS {
            for [expires, long_key, raw] in (0..8).map(|bits| [1, 2, 4].map(|bit| bits & bit != 0)) {
                let flags = Flags::new(form, expires, long_key).with_raw(raw);
                assert_eq!(
                    (flags.form(), flags.expires(), flags.has_long_key(), flags.is_raw()),
                    (form, expires, long_key, raw)
                );
                assert_eq!(flags.key_at(), flags.payload_at() + form.payload_len());
            }
        }
    }
}
