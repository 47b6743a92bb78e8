//! Decodes values incrementally.
//!
//! This module reads the value types of Redis 4 to 8.12 and of Valkey 8 and 9, and names those that this server
//! lacks. The values get this server's own encodings, by its own limits. A value is read part by part. If the
//! buffer ends within a part, that part is read again from its start later. So a hash with a million fields only
//! needs a buffer for its longest field.
//!
//! Any input gives either a value or a [`ReadError`]. Packed values are checked completely, duplicates in
//! collections are rejected, and memory is only allocated for data that is present.

use crate::Value;
use crate::types::Limits;
use crate::types::int::IntText;
use crate::types::intset::IntSet;
use crate::types::list::Side;
use crate::types::listpack::Listpack;
use crate::types::{Hash, List, Set, Zset};
use bytes::Bytes;

use super::collections::{FieldExpiry, add_field, add_member, add_scored, hash_of_triplets, read_small_set};
use super::ziplist;
use crate::serialize::format::{
    FROM_REDIS_8_10, VERSION, VERSION_REDIS_7_4, VERSION_VALKEY_MIN, container, kind,
};
use crate::serialize::modules::{ForeignType, ModuleName};
use crate::serialize::reader::{Read, ReadError, Reader, Text};
use crate::types::hash::Templates;
use crate::types::stream::StreamDecoder;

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
    String,
    /// A value stored as a single packed string, with its type.
    Packed(u8),
    /// A collection stored element by element, with its type. The number of elements is not read yet.
    Counted(u8),
    /// A hash whose fields may expire, as release candidates of Redis 7.4 wrote it.
    HashPreGa,
    List {
        list: List,
        kind: u8,
        left: u64,
    },
    Set {
        set: Set,
        left: u64,
    },
    Zset {
        zset: Zset,
        kind: u8,
        left: u64,
    },
    Hash {
        hash: Hash,
        expiry: FieldExpiry,
        left: u64,
    },
    Stream(Box<StreamDecoder>),
    /// A value of a module. Its name is not read yet.
    Module,
    /// A compact hash, with its type.
    Template(u8),
    /// A type that this server does not have.
    Foreign(&'static str),
}

impl Decoder {
    /// Starts a value of type `kind` in a file or payload of this version.
    ///
    /// # Errors
    /// [`ReadError::Malformed`] for unknown types.
    pub fn new(kind: u8, version: u16) -> Read<Decoder> {
        Ok(Decoder(match kind {
            kind::PATH_HASH if version >= VERSION_VALKEY_MIN => State::Foreign("a path hash of Valkey 9.2"),
            kind::STRING => State::String,
            kind::HASH_ZIPMAP
            | kind::LIST_ZIPLIST
            | kind::SET_INTSET
            | kind::ZSET_ZIPLIST
            | kind::HASH_ZIPLIST
            | kind::HASH_LISTPACK
            | kind::ZSET_LISTPACK
            | kind::SET_LISTPACK
            | kind::HASH_LISTPACK_EX_PRE_GA
            | kind::HASH_LISTPACK_EX => State::Packed(kind),
            kind::LIST
            | kind::LIST_QUICKLIST
            | kind::LIST_QUICKLIST_2
            | kind::SET
            | kind::ZSET
            | kind::ZSET_2
            | kind::HASH
            | kind::HASH_METADATA => State::Counted(kind),
            // Some files with the version of Redis 7.0 contain this type too.
            kind::HASH_2 if version >= VERSION_VALKEY_MIN || version == VERSION => State::Counted(kind),
            kind::HASH_2 if version >= VERSION_REDIS_7_4 => State::HashPreGa,
            kind::STREAM_LISTPACKS
            | kind::STREAM_LISTPACKS_2
            | kind::STREAM_LISTPACKS_3
            | kind::STREAM_LISTPACKS_4
            | kind::STREAM_LISTPACKS_5 => State::Stream(Box::new(StreamDecoder::new(kind))),
            kind::MODULE_PRE_GA | kind::MODULE_2 => State::Module,
            kind::HASH_TEMPLATE_LISTPACK..=kind::HASH_TEMPLATE_ARRAY_REF
                if FROM_REDIS_8_10.contains(&version) =>
            {
                State::Template(kind)
            }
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
            match self.read_part(templates, reader, limits) {
                Ok(None) => {}
                Ok(Some(decoded)) => return Ok(decoded),
                Err(ReadError::Incomplete(end)) => {
                    reader.rewind(start);
                    return Err(ReadError::Incomplete(end - start));
                }
                Err(bad) => return Err(bad),
            }
        }
    }

    /// Reads the next part. Returns the value when it is complete.
    fn read_part(
        &mut self,
        templates: &Templates,
        reader: &mut Reader<'_>,
        limits: &Limits,
    ) -> Read<Option<Decoded>> {
        let left = match &mut self.0 {
            State::String => return reader.text().map(|text| Some(Decoded::Value(string_value(text)))),
            State::Packed(kind) => {
                let (kind, start) = (*kind, reader.position());
                let read = read_packed(kind, reader, limits);
                if matches!(read, Err(ReadError::Malformed(_))) && is_mislabelled(kind, start, reader) {
                    reader.rewind(start);
                    self.0 = State::Counted(kind::HASH);
                    return Ok(None);
                }
                return read.map(Some);
            }
            State::Counted(kind) => {
                let kind = *kind;
                self.0 = begin_counted(kind, reader, limits)?;
                return Ok(self.is_empty().then_some(Decoded::Empty));
            }
            State::HashPreGa => {
                // The times are absolute: with this earliest expiry, each one means itself.
                let expiry = FieldExpiry::BeforeField { earliest: 1 };
                self.0 = begin_hash(reader.length()?, expiry, reader, limits);
                return Ok(self.is_empty().then_some(Decoded::Empty));
            }
            State::Stream(stream) => {
                let whole = stream.read_part(reader)?;
                return Ok(whole.map(|stream| Decoded::Value(stream.into())));
            }
            State::Module => return Err(ReadError::Foreign(ForeignType::Module(ModuleName::read(reader)?))),
            State::Template(kind) => return templates.read_hash(*kind, reader, limits).map(Some),
            State::Foreign(what) => return Err(ReadError::Foreign(ForeignType::Builtin(what))),
            State::List { list, kind, left } => {
                read_list_part(list, *kind, reader, limits)?;
                left
            }
            State::Set { set, left } => {
                if set.is_empty() {
                    let start = reader.position();
                    if let Some(whole) = read_small_set(set, *left, reader, limits) {
                        return Ok(Some(Decoded::Value(whole.into())));
                    }
                    reader.rewind(start);
                }
                add_member(set, &reader.text()?, limits)?;
                left
            }
            State::Zset { zset, kind, left } => {
                let member = reader.text()?;
                let score = if *kind == kind::ZSET_2 { reader.double()? } else { reader.double_text()? };
                add_scored(zset, &member, score, limits)?;
                left
            }
            State::Hash { hash, expiry, left } => {
                let before = expiry.read_before_field(reader)?;
                let (field, value) = (reader.text()?, reader.text()?);
                let at = expiry.read_after_value(before, reader)?;
                add_field(hash, &field, &value, at, limits)?;
                left
            }
        };
        *left -= 1;
        Ok(if *left == 0 { Some(self.finish(limits)) } else { None })
    }

    fn is_empty(&self) -> bool {
        matches!(
            self.0,
            State::List { left: 0, .. }
                | State::Set { left: 0, .. }
                | State::Zset { left: 0, .. }
                | State::Hash { left: 0, .. }
        )
    }

    fn finish(&mut self, limits: &Limits) -> Decoded {
        match std::mem::replace(&mut self.0, State::String) {
            State::List { mut list, .. } => {
                list.choose_encoding(limits);
                if list.is_empty() { Decoded::Empty } else { Decoded::Value(list.into()) }
            }
            State::Set { set, .. } => Decoded::Value(set.into()),
            State::Zset { mut zset, .. } => {
                zset.choose_encoding(limits);
                Decoded::Value(zset.into())
            }
            State::Hash { hash, .. } => Decoded::Value(hash.into()),
            _ => unreachable!("only collections are counted"),
        }
    }
}

/// A string value, in the same encoding as after SET.
fn string_value(text: Text<'_>) -> Value<'static> {
    let bytes = match text {
        Text::Int(number) => return Value::Int(number),
        Text::Bytes(bytes) => bytes,
    };
    match crate::types::int::from_text(&bytes) {
        Some(number) => Value::Int(number),
        None => Value::Blob(Bytes::from(bytes.into_owned())),
    }
}

/// Reads the data before the elements of a collection.
fn begin_counted(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<State> {
    let expiry = FieldExpiry::begin(kind, reader)?;
    let left = reader.length()?;
    let count = usize::try_from(left).unwrap_or(usize::MAX);
    Ok(match kind {
        kind::LIST | kind::LIST_QUICKLIST | kind::LIST_QUICKLIST_2 => {
            State::List { list: List::new(), kind, left }
        }
        kind::SET => {
            // As in Redis, members are not checked for being integers if there are too many for an intset.
            let set = match count {
                _ if count <= limits.set_max_intset_entries => Set::new(),
                _ if count <= limits.set_max_listpack_entries => Set::packed(),
                _ => Set::large(room(left, reader)),
            };
            State::Set { set, left }
        }
        kind::ZSET | kind::ZSET_2 => {
            let zset = if count <= limits.zset_max_listpack_entries {
                Zset::new()
            } else {
                Zset::large(room(left, reader))
            };
            State::Zset { zset, kind, left }
        }
        _ => begin_hash(left, expiry, reader, limits),
    })
}

fn begin_hash(left: u64, expiry: FieldExpiry, reader: &Reader<'_>, limits: &Limits) -> State {
    let is_small = left <= limits.hash_max_listpack_entries as u64;
    State::Hash { hash: if is_small { Hash::new() } else { Hash::large(room(left, reader)) }, expiry, left }
}

/// For how many of `count` announced elements to make room: not more than the bytes at hand can hold.
pub(super) fn room(count: u64, reader: &Reader<'_>) -> usize {
    count.min(reader.left() as u64 / 2) as usize
}

/// Reads an element or a node of a list.
fn read_list_part(list: &mut List, kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<()> {
    if kind == kind::LIST {
        list.push(Side::Back, reader.text()?.as_bytes(&mut IntText::default()), limits);
        return Ok(());
    }
    if kind == kind::LIST_QUICKLIST {
        list.push_packed(ziplist::to_listpack(&reader.blob()?)?);
        return Ok(());
    }
    match reader.length()? {
        container::PLAIN => match reader.text()?.into_vec() {
            text if text.is_empty() => return Err(ReadError::Malformed("an empty element by itself")),
            text => list.push_plain(text.into_boxed_slice()),
        },
        container::PACKED => list.push_packed(listpack(&reader.blob()?)?),
        _ => return Err(ReadError::Malformed("a list's part of an unknown form")),
    }
    Ok(())
}

pub(crate) fn listpack(bytes: &[u8]) -> Read<Listpack> {
    Listpack::from_bytes(bytes, true).map_err(|_| ReadError::Malformed("a malformed listpack"))
}

/// Whether a value with the type of a listpack hash is in fact stored field by field. Some older files and
/// payloads contain such values, for small hashes that had fields with an expiry but no longer have any.
fn is_mislabelled(kind: u8, start: usize, reader: &mut Reader<'_>) -> bool {
    reader.rewind(start);
    let is_listpack = |bytes: &[u8]| Listpack::from_bytes(bytes, false).is_ok();
    kind == kind::HASH_LISTPACK && reader.blob().is_ok_and(|bytes| !is_listpack(&bytes))
}

/// Reads a value stored as a single packed string.
fn read_packed(kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<Decoded> {
    FieldExpiry::begin(kind, reader)?;
    let bytes = reader.blob()?;
    if kind == kind::SET_INTSET {
        let ints =
            IntSet::from_bytes(&bytes, true).map_err(|_| ReadError::Malformed("a malformed intset"))?;
        if ints.is_empty() {
            return Ok(Decoded::Empty);
        }
        let set = Set::from_intset(ints, limits).map_err(|_| ReadError::Malformed("a malformed intset"))?;
        return Ok(Decoded::Value(set.into()));
    }
    let entries = match kind {
        kind::HASH_ZIPMAP => ziplist::zipmap_to_listpack(&bytes)?,
        kind::LIST_ZIPLIST | kind::ZSET_ZIPLIST | kind::HASH_ZIPLIST => ziplist::to_listpack(&bytes)?,
        _ => listpack(&bytes)?,
    };
    if entries.is_empty() {
        return Ok(Decoded::Empty);
    }
    let value: Value<'static> = match kind {
        kind::LIST_ZIPLIST => {
            let mut list = List::new();
            list.push_packed(entries);
            list.choose_encoding(limits);
            list.into()
        }
        kind::SET_LISTPACK => {
            let set = Set::from_listpack(&entries, limits);
            set.map_err(|_| ReadError::Malformed("a set that holds something twice"))?.into()
        }
        kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK => {
            let zset = Zset::from_listpack(entries, limits);
            zset.map_err(|_| ReadError::Malformed("a malformed packed sorted set"))?.into()
        }
        kind::HASH_LISTPACK_EX | kind::HASH_LISTPACK_EX_PRE_GA => hash_of_triplets(&entries, limits)?.into(),
        _ => {
            let hash = Hash::from_listpack(&entries, false, limits);
            hash.map_err(|_| ReadError::Malformed("a malformed packed hash"))?.into()
        }
    };
    Ok(Decoded::Value(value))
}
