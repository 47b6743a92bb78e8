//! Decodes a value of any type from the RDB format, incrementally.
//!
//! This module reads the value types of Redis 4 to 8.12 and of Valkey 8 and 9, and names those that this server
//! lacks. The values get this server's own encodings, by its own limits. A value is read part by part. If the
//! buffer ends within a part, that part is read again from its start later. So a hash with a million fields only
//! needs a buffer for its longest field.
//!
//! Any input gives either a value or a [`ReadError`]. Packed values are checked completely, duplicates in
//! collections are rejected, and memory is only allocated for data that is present.

use super::format::{RdbType, VERSION_VALKEY_MIN, kind};
use super::modules::{ForeignType, ModuleId};
use super::reader::{Read, ReadError, Reader};
use crate::Value;
use crate::types::hash::Templates;
use crate::types::listpack::Listpack;
use crate::types::{self, Limits, ValueType, string, with_collections};

/// Result of decoding a value.
pub enum Decoded {
    /// A value.
    Value(Value<'static>),
    /// An empty collection, which cannot be stored in a key. Servers skip such keys.
    Empty,
}

/// The progress of decoding a value.
pub struct Decoder(State);

enum State {
    Loading(Loader),
    /// A value of a module, in a file or payload of this version. The module's ID is not read yet.
    Module {
        kind: u8,
        version: u16,
    },
    /// A type that this server does not have.
    Foreign(&'static str),
}

impl Decoder {
    /// Starts a value of type `kind` in a file or payload of this version.
    ///
    /// # Errors
    /// [`ReadError::Malformed`] for unknown types.
    pub fn new(kind: u8, version: u16) -> Read<Decoder> {
        if let Some(loader) = Loader::begin(RdbType::Builtin(kind), version) {
            return Ok(Decoder(State::Loading(loader)));
        }
        Ok(Decoder(match kind {
            kind::MODULE_PRE_GA | kind::MODULE_2 => State::Module { kind, version },
            kind::PATH_HASH if version >= VERSION_VALKEY_MIN => State::Foreign("a path hash of Valkey 9.2"),
            kind::ARRAY => State::Foreign("an array of Redis 8.8"),
            kind::ROARING_BITMAP => State::Foreign("a Roaring bitmap of Redis 8.12"),
            kind::SET_LISTPACK_EX | kind::SET_METADATA => State::Foreign("a set with members that expire"),
            _ => return Err(ReadError::Malformed("a value of an unknown type")),
        }))
    }

    /// Continues reading. After [`ReadError::Incomplete`], call this again with a buffer that starts at the reader's
    /// current position and has at least the given number of bytes.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn read(&mut self, reader: &mut Reader<'_>, limits: &Limits) -> Read<Decoded> {
        self.read_with(&Templates::default(), reader, limits)
    }

    /// Like [`Decoder::read`], for a value of a file with these templates.
    pub fn read_with(
        &mut self,
        templates: &Templates,
        reader: &mut Reader<'_>,
        limits: &Limits,
    ) -> Read<Decoded> {
        loop {
            let start = reader.position();
            match self.read_part(reader, LoadContext { limits, templates }) {
                Ok(Loaded::Partly) => {}
                Ok(Loaded::Value(value)) => return Ok(Decoded::Value(value)),
                Ok(Loaded::Empty) => return Ok(Decoded::Empty),
                Err(ReadError::Incomplete(end)) => {
                    reader.rewind(start);
                    return Err(ReadError::Incomplete(end - start));
                }
                Err(bad) => return Err(bad),
            }
        }
    }

    fn read_part(
        &mut self,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Value<'static>>> {
        match self.0 {
            State::Loading(ref mut loader) => loader.load_part(reader, context),
            State::Module { kind, version } => {
                let id = ModuleId::read(reader)?;
                let loader = Loader::begin(RdbType::Module(id), version).filter(|_| kind == kind::MODULE_2);
                self.0 = State::Loading(loader.ok_or(ReadError::Foreign(ForeignType::Module(id)))?);
                Ok(Loaded::Partly)
            }
            State::Foreign(what) => Err(ReadError::Foreign(ForeignType::Builtin(what))),
        }
    }
}

macro_rules! define_loader {
    ($($name:ident),*) => {
        /// A partly loaded value of any type.
        enum Loader {
            String,
            $($name(<types::$name as ValueType>::Loader),)*
        }

        impl Loader {
            /// The loader of the type that reads `rdb_type`, if there is one.
            fn begin(rdb_type: RdbType, version: u16) -> Option<Loader> {
                (rdb_type == RdbType::Builtin(kind::STRING))
                    .then_some(Loader::String)
                    $(.or_else(|| types::$name::begin_load(rdb_type, version).map(Loader::$name)))*
            }

            fn load_part(
                &mut self,
                reader: &mut Reader<'_>,
                context: LoadContext<'_>,
            ) -> Read<Loaded<Value<'static>>> {
                Ok(match self {
                    Loader::String => Loaded::Value(string::load(reader)?),
                    $(Loader::$name(loader) => types::$name::load_part(loader, reader, context)?.map(Value::$name),)*
                })
            }
        }
    };
}

with_collections!(define_loader);

/// What a type may need to load a value, besides its bytes.
#[derive(Clone, Copy)]
pub struct LoadContext<'a> {
    /// The limits that decide the encoding of the value.
    pub limits: &'a Limits,
    /// The field names that the hashes of the file share.
    pub templates: &'a Templates,
}

/// Result of reading one part of a value.
pub enum Loaded<T> {
    /// More parts follow.
    Partly,
    /// The value is complete.
    Value(T),
    /// The value is complete, but it is an empty collection.
    Empty,
}

impl<T> Loaded<T> {
    /// Applies `convert` to a complete value.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Loaded<U> {
        match self {
            Loaded::Partly => Loaded::Partly,
            Loaded::Value(value) => Loaded::Value(convert(value)),
            Loaded::Empty => Loaded::Empty,
        }
    }
}

/// The loader of a collection, for formats that store the number of elements and then one element after the other.
pub struct CollectionLoader<T> {
    /// The type number of the value.
    pub(crate) kind: u8,
    /// The collection so far and the number of elements that are left, once that number is read.
    pub(crate) progress: Option<(T, u64)>,
}

impl<T> CollectionLoader<T> {
    /// A loader for `rdb_type`, if that is one of `kinds`.
    pub(crate) fn for_kinds(kinds: &[u8], rdb_type: RdbType) -> Option<CollectionLoader<T>> {
        let RdbType::Builtin(kind) = rdb_type else { return None };
        kinds.contains(&kind).then_some(CollectionLoader { kind, progress: None })
    }

    /// Reads the next part. For the first part, `begin` returns the empty collection and the number of elements. For
    /// each further part, `add` reads one element into the collection.
    pub(crate) fn read_part(
        &mut self,
        reader: &mut Reader<'_>,
        begin: impl FnOnce(&mut Reader<'_>) -> Read<(T, u64)>,
        add: impl FnOnce(&mut T, &mut Reader<'_>) -> Read<()>,
    ) -> Read<Loaded<T>> {
        let Some((collection, left)) = &mut self.progress else {
            let (_, count) = self.progress.insert(begin(reader)?);
            return Ok(if *count == 0 { Loaded::Empty } else { Loaded::Partly });
        };
        add(collection, reader)?;
        *left -= 1;
        Ok(self
            .progress
            .take_if(|(_, left)| *left == 0)
            .map_or(Loaded::Partly, |(all, _)| Loaded::Value(all)))
    }
}

/// The capacity to reserve for `count` announced elements: no more than the bytes that have arrived can hold.
pub(crate) fn capacity_for(count: u64, reader: &Reader<'_>) -> usize {
    count.min(reader.left() as u64 / 2) as usize
}

/// Checks a listpack completely and returns it.
pub(crate) fn listpack(bytes: &[u8]) -> Read<Listpack> {
    Listpack::from_bytes(bytes, true).map_err(|_| ReadError::Malformed("a malformed listpack"))
}
