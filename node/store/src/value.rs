//! Values of any type: the type alone ([`Type`]), a value to store ([`Value`]) and a borrowed one ([`ValueRef`]).
//!
//! The three enums are generated from the list of types, and their methods call those of [`ValueType`] directly.

use std::borrow::Cow;

use bytes::Bytes;

use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, kind};
use crate::table::Prefetch;
use crate::types::int::{self, IntText};
use crate::types::{self, ValueType, string, with_collections};

macro_rules! define_type {
    ($($name:ident),*) => {
        /// The type of a value.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Type {
            /// A string; decimal integers are stored as numbers.
            String,
            $(#[doc = concat!("A [`types::", stringify!($name), "`].")] $name,)*
        }

        impl Type {
            /// All types, in the order of the variants.
            pub const ALL: &[Type] = &[Type::String, $(Type::$name),*];

            /// See [`ValueType::NAME`].
            pub fn name(self) -> &'static str {
                match self {
                    Type::String => string::NAME,
                    $(Type::$name => types::$name::NAME,)*
                }
            }

            /// See [`ValueType::OBJECT_TYPE`].
            pub fn object_type(self) -> u32 {
                match self {
                    Type::String => string::OBJECT_TYPE,
                    $(Type::$name => types::$name::OBJECT_TYPE,)*
                }
            }

            /// See [`ValueType::KEYSIZES_NAME`].
            pub fn keysizes_name(self) -> Option<&'static str> {
                match self {
                    Type::String => string::KEYSIZES_NAME,
                    $(Type::$name => types::$name::KEYSIZES_NAME,)*
                }
            }
        }
    };
}

with_collections!(define_type);

impl Type {
    /// The type with this name, in any case.
    pub fn from_name(name: &[u8]) -> Option<Type> {
        Type::ALL.iter().copied().find(|kind| name.eq_ignore_ascii_case(kind.name().as_bytes()))
    }
}

macro_rules! define_value {
    ($($name:ident),*) => {
        /// A value to store in a key.
        pub enum Value<'a> {
            /// A string that is the decimal text of this integer. It is stored as the integer; its encoding is `int`.
            Int(i64),
            /// A string to copy. Its encoding is `embstr` if it is short, otherwise `raw`.
            Bytes(&'a [u8]),
            /// A string to copy that a command made by modifying another string. Its encoding is always `raw`.
            Raw(&'a [u8]),
            /// A string that is stored without a copy if it is long enough. It should use most of its buffer, because
            /// even a small part keeps the whole buffer in memory.
            Blob(Bytes),
            $(#[doc = concat!("A [`types::", stringify!($name), "`].")] $name(types::$name),)*
        }

        impl Value<'_> {
            /// A copy that shares no memory with this value once it is stored.
            pub fn copy(&self) -> Value<'_> {
                match self {
                    Value::Int(number) => Value::Int(*number),
                    Value::Bytes(bytes) => Value::Bytes(bytes),
                    Value::Raw(bytes) => Value::Raw(bytes),
                    Value::Blob(blob) => Value::Bytes(blob),
                    $(Value::$name(value) => ValueRef::$name(value).copy(),)*
                }
            }
        }

        $(impl From<types::$name> for Value<'_> {
            fn from(value: types::$name) -> Self {
                Value::$name(value)
            }
        })*
    };
}

with_collections!(define_value);

impl<'a> Value<'a> {
    /// A string from a client. Canonical decimal integers become [`Value::Int`].
    #[inline]
    pub fn string(text: &'a [u8]) -> Value<'a> {
        match int::from_text(text) {
            Some(number) => Value::Int(number),
            None => Value::Bytes(text),
        }
    }
}

macro_rules! define_value_ref {
    ($($name:ident),*) => {
        /// A borrowed value.
        #[derive(Clone, Copy)]
        pub enum ValueRef<'a> {
            /// A string.
            String(StrRef<'a>),
            $(#[doc = concat!("A [`types::", stringify!($name), "`].")] $name(&'a types::$name),)*
        }

        impl<'a> ValueRef<'a> {
            /// A copy of the value. A long string shares its buffer with the copy.
            pub fn copy(self) -> Value<'static> {
                match self {
                    ValueRef::String(value) => string::copy(value),
                    $(ValueRef::$name(value) => Value::$name(base::shared::deep_clone(value)),)*
                }
            }

            /// See [`ValueType::element_count`]. For a string, this is its length in bytes.
            pub fn element_count(self) -> usize {
                match self {
                    ValueRef::String(value) => value.len(),
                    $(ValueRef::$name(value) => value.element_count(),)*
                }
            }

            /// See [`ValueType::free_effort`].
            #[inline]
            pub fn free_effort(self) -> usize {
                match self {
                    ValueRef::String(_) => 1,
                    $(ValueRef::$name(value) => value.free_effort(),)*
                }
            }

            pub(crate) fn freeze(self) -> Value<'static> {
                match self {
                    ValueRef::String(value) => string::copy(value),
                    $(ValueRef::$name(value) => Value::$name(value.freeze()),)*
                }
            }

            pub(crate) fn unshared_bytes(self, total: usize) -> usize {
                match self {
                    ValueRef::String(_) => 0,
                    $(ValueRef::$name(value) => value.unshared_bytes(total),)*
                }
            }

            pub(crate) fn encoding_name(self) -> &'static str {
                match self {
                    ValueRef::String(value) => string::encoding_name(value),
                    $(ValueRef::$name(value) => value.encoding_name(),)*
                }
            }

            pub(crate) fn measure(self, more_samples: &mut usize) -> usize {
                match self {
                    ValueRef::String(value) => string::memory_bytes(value),
                    $(ValueRef::$name(value) => value.measure(more_samples),)*
                }
            }

            #[inline]
            pub(crate) fn prefetch(self) -> Option<&'a dyn Prefetch> {
                match self {
                    ValueRef::String(_) => None,
                    $(ValueRef::$name(value) => value.prefetch(),)*
                }
            }

            pub(crate) fn digest(self, digest: &mut Digest) {
                match self {
                    ValueRef::String(value) => digest.push(&value.to_cow()),
                    $(ValueRef::$name(value) => value.digest(digest),)*
                }
            }

            pub(crate) fn rdb_type(self, family: Family) -> RdbType {
                match self {
                    ValueRef::String(_) => RdbType::Builtin(kind::STRING),
                    $(ValueRef::$name(value) => value.rdb_type(family),)*
                }
            }
        }
    };
}

with_collections!(define_value_ref);

/// A borrowed string value.
#[derive(Debug, Clone, Copy)]
pub enum StrRef<'a> {
    /// The decimal text of this integer.
    Int(i64),
    /// Bytes inside the key's own allocation.
    Bytes(&'a [u8]),
    /// Bytes in a shared buffer that a reply can reference without a copy.
    Blob(&'a Bytes),
}

impl<'a> StrRef<'a> {
    /// Length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            StrRef::Int(number) => int::text_len(*number),
            StrRef::Bytes(bytes) => bytes.len(),
            StrRef::Blob(bytes) => bytes.len(),
        }
    }

    /// Whether the string is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes. An integer is formatted into `buffer`.
    #[inline]
    pub fn as_bytes<'b>(&self, buffer: &'b mut IntText) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            StrRef::Int(number) => int::to_text(number, buffer),
            StrRef::Bytes(bytes) => bytes,
            StrRef::Blob(bytes) => bytes,
        }
    }

    /// The bytes, for callers without a buffer.
    pub fn to_cow(&self) -> Cow<'a, [u8]> {
        match *self {
            StrRef::Int(number) => Cow::Owned(int::to_text(number, &mut IntText::default()).to_vec()),
            StrRef::Bytes(bytes) => Cow::Borrowed(bytes),
            StrRef::Blob(bytes) => Cow::Borrowed(bytes),
        }
    }

    /// The bytes as an owned value: shared if the string is a blob, otherwise copied.
    pub fn to_bytes(&self) -> Bytes {
        match *self {
            StrRef::Blob(bytes) => bytes.clone(),
            _ => Bytes::copy_from_slice(self.as_bytes(&mut IntText::default())),
        }
    }

    /// The integer, if the string is its canonical decimal text.
    pub fn to_int(&self) -> Option<i64> {
        match *self {
            StrRef::Int(number) => Some(number),
            StrRef::Bytes(bytes) => int::from_text(bytes),
            StrRef::Blob(_) => None,
        }
    }
}
