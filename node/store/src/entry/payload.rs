//! Conversions between the form of an entry and the Rust type of its payload, generated for all types of values.

use bytes::Bytes;

use super::layout::Form;
use super::{Entry, EntryRef};
use crate::slab::Mover;
use crate::types::{self, ValueType, with_collections};
use crate::value::{StrRef, Type, Value, ValueRef};

macro_rules! define_conversions {
    ($($name:ident),*) => {
        impl Entry {
            /// Creates an entry with an optional expiry time (Unix time in ms).
            pub fn new(key: &[u8], value: Value<'_>, expire_ms: Option<u64>) -> Entry {
                match value {
                    Value::Int(number) => Entry::with_payload(key, Form::Int, number, expire_ms),
                    Value::Bytes(bytes) => Entry::with_bytes(key, bytes, false, expire_ms),
                    Value::Raw(bytes) => Entry::with_bytes(key, bytes, true, expire_ms),
                    Value::Blob(blob) => Entry::with_blob(key, blob, expire_ms),
                    $(Value::$name(value) => Entry::with_payload(key, Form::$name, value, expire_ms),)*
                }
            }

            /// Moves the entry and a part of its value, as far as `mover` wants that; see [`ValueType::defragment`].
            pub fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
                // SAFETY: the entry was allocated with the size of its shape. The payload has the type given by the form,
                // and `self` is borrowed exclusively.
                unsafe {
                    if cursor == 0 && mover.wants(self.raw.0.cast(), self.raw.shape().size()) {
                        self.relocate(self.raw.shape());
                    }
                    match self.raw.flags().form() {
                        Form::Embedded | Form::Int => {}
                        Form::Blob => mover.bytes(self.raw.payload::<Bytes>().as_mut()),
                        $(Form::$name => {
                            return ValueType::defragment(self.raw.payload::<types::$name>().as_mut(), cursor, mover);
                        })*
                    }
                }
                0
            }

            /// Frees about `count` elements of a collection, to free large values in slices. Returns true if the rest
            /// can be dropped quickly. The value must not be used otherwise afterwards.
            pub fn drain(&mut self, count: usize) -> bool {
                // SAFETY: the payload has the type given by the form, and `self` is borrowed exclusively.
                unsafe {
                    match self.raw.flags().form() {
                        Form::Embedded | Form::Int | Form::Blob => true,
                        $(Form::$name => ValueType::drain(self.raw.payload::<types::$name>().as_mut(), count),)*
                    }
                }
            }
        }

        impl Drop for Entry {
            fn drop(&mut self) {
                // SAFETY: the payload has the type given by the form. It is dropped exactly once, before the
                // allocation is freed.
                unsafe {
                    match self.raw.flags().form() {
                        Form::Embedded | Form::Int => {}
                        Form::Blob => self.raw.payload::<Bytes>().drop_in_place(),
                        $(Form::$name => self.raw.payload::<types::$name>().drop_in_place(),)*
                    }
                    self.raw.free();
                }
            }
        }

        impl<'a> EntryRef<'a> {
            /// The type of the value.
            #[inline]
            pub fn value_type(self) -> Type {
                match self.raw.flags().form() {
                    Form::Embedded | Form::Int | Form::Blob => Type::String,
                    $(Form::$name => Type::$name,)*
                }
            }

            /// The value, of any type. Code that expects one type uses [`Self::string`] or [`Self::get`].
            #[inline]
            pub fn value(self) -> ValueRef<'a> {
                // SAFETY: each payload has the type given by the form, and it is borrowed for `'a`.
                unsafe {
                    match self.raw.flags().form() {
                        Form::Embedded => ValueRef::String(StrRef::Bytes(self.raw.embedded())),
                        Form::Int => ValueRef::String(StrRef::Int(self.raw.payload().read())),
                        Form::Blob => ValueRef::String(StrRef::Blob(self.raw.payload().as_ref())),
                        $(Form::$name => ValueRef::$name(self.raw.payload().as_ref()),)*
                    }
                }
            }
        }
    };
}

with_collections!(define_conversions);
