//! Sets as a type of value. An intset is saved as it is, and other sets member by member, which Redis 7.0 can read.

use super::Set;
use crate::serialize::decode::{CollectionLoader, LoadContext, Loaded, capacity_for, listpack};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, kind};
use crate::serialize::reader::{Read, ReadError, Reader, Text};
use crate::serialize::rewrite::{ElementWriter, items_max};
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::table::{Cursor, Elements, Prefetch};
use crate::types::blob::Blob;
use crate::types::int::IntText;
use crate::types::intset::IntSet;
use crate::types::{Limits, ValueType};

const DUPLICATE: ReadError = ReadError::Malformed("a set that holds something twice");
const BAD_INTSET: ReadError = ReadError::Malformed("a malformed intset");

impl ValueType for Set {
    const NAME: &'static str = "set";
    const OBJECT_TYPE: u32 = 2;
    const KEYSIZES_NAME: Option<&'static str> = Some("sets_items");

    type SavePosition = Cursor;
    type RewritePosition = Cursor;
    type Loader = CollectionLoader<Set>;

    fn encoding_name(&self) -> &'static str {
        match self {
            Set::Ints(_) => "intset",
            Set::Packed(_) => "listpack",
            Set::Table(_) => "hashtable",
        }
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn must_delete(&self) -> bool {
        self.is_empty()
    }

    /// For a table, this is an estimate based on some of its members.
    fn memory_bytes(&self) -> usize {
        self.measure(&mut 0)
    }

    fn measure(&self, more_samples: &mut usize) -> usize {
        match self {
            Set::Ints(ints) => ints.memory_bytes(),
            Set::Packed(members) => members.memory_bytes(),
            Set::Table(table) => size_of::<Elements<Blob>>() + table.measure(more_samples, Blob::allocated),
        }
    }

    fn freeze(&self) -> Set {
        match self {
            Set::Table(table) => Set::Table(Box::new(table.freeze())),
            _ => self.clone(),
        }
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        match self {
            Set::Table(table) => table.unshared_bytes(total),
            _ => total,
        }
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        match self {
            Set::Ints(ints) => ints.prefetch(),
            Set::Packed(packed) => packed.prefetch(),
            Set::Table(table) => return Some(&***table),
        }
        None
    }

    fn free_effort(&self) -> usize {
        match self {
            Set::Ints(_) | Set::Packed(_) => 1,
            Set::Table(table) => table.len(),
        }
    }

    fn drain(&mut self, count: usize) -> bool {
        match self {
            Set::Table(table) => table.drain_some(count),
            _ => true,
        }
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        match self {
            Set::Ints(ints) => ints.defragment(mover),
            Set::Packed(packed) => packed.defragment(mover),
            Set::Table(table) => {
                mover.boxed(table);
                let each = |member: &mut Blob, mover: &mut Mover| {
                    if member.should_move(mover) {
                        *member = member.clone();
                    }
                };
                return table.defragment(cursor as u64, mover, each).into();
            }
        }
        0
    }

    fn digest(&self, digest: &mut Digest) {
        self.iter().for_each(|member| digest.add(member.as_bytes(&mut IntText::default())));
    }

    fn rdb_type(&self, _: Family) -> RdbType {
        RdbType::Builtin(match self {
            Set::Ints(_) => kind::SET_INTSET,
            Set::Packed(_) | Set::Table(_) => kind::SET,
        })
    }

    fn save_part(&self, from: Option<Cursor>, _: Family, _end: usize, out: &mut Writer) -> Option<Cursor> {
        if let Set::Ints(ints) = self {
            out.blob(&ints.to_bytes());
            return None;
        }
        if from.is_none() {
            out.length(self.len() as u64);
        }
        let next = self.scan(from.unwrap_or(0), |member| out.item(member));
        (next != 0).then_some(next)
    }

    fn begin_load(rdb_type: RdbType, _version: u16) -> Option<Self::Loader> {
        CollectionLoader::for_kinds(&[kind::SET, kind::SET_INTSET, kind::SET_LISTPACK], rdb_type)
    }

    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Self>> {
        let limits = context.limits;
        if loader.kind != kind::SET {
            return reader.packed(|bytes| load_packed(loader.kind, bytes, limits));
        }
        if let Some((set, count)) = &loader.progress
            && set.is_empty()
        {
            let start = reader.position();
            if let Some(whole) = load_small(set, *count, reader, limits) {
                return Ok(Loaded::Value(whole));
            }
            reader.rewind(start);
        }
        loader.read_part(
            reader,
            |reader| begin_members(reader, limits),
            |set, reader| set.add(reader.text()?.as_item(), limits).then_some(()).ok_or(DUPLICATE),
        )
    }

    fn rewrite_part(&self, key: &[u8], from: Option<Cursor>, out: &mut Writer) -> Option<Cursor> {
        let (mut members, mut cursor) = (ElementWriter::new("SADD", key, out), from.unwrap_or(0));
        loop {
            cursor = self.scan(cursor, |member| members.add(&[member]));
            if cursor == 0 || members.count() >= items_max() {
                break;
            }
        }
        members.finish();
        (cursor != 0).then_some(cursor)
    }

    #[cfg(test)]
    fn example(size: usize) -> Set {
        let mut set = Set::new();
        (0..size).for_each(|i| _ = set.add(format!("member:{i}").as_bytes(), &Limits::default()));
        set
    }
}

/// Builds a set from an intset or a listpack.
fn load_packed(kind: u8, bytes: &[u8], limits: &Limits) -> Read<Loaded<Set>> {
    if kind == kind::SET_INTSET {
        let ints = IntSet::from_bytes(bytes, true).map_err(|_| BAD_INTSET)?;
        if ints.is_empty() {
            return Ok(Loaded::Empty);
        }
        return Set::from_intset(ints, limits).map(Loaded::Value).map_err(|_| BAD_INTSET);
    }
    let members = listpack(bytes)?;
    if members.is_empty() {
        return Ok(Loaded::Empty);
    }
    Set::from_listpack(&members, limits).map(Loaded::Value).map_err(|_| DUPLICATE)
}

/// Reads the number of members, and returns it with an empty set in the encoding for that many.
fn begin_members(reader: &mut Reader<'_>, limits: &Limits) -> Read<(Set, u64)> {
    let count = reader.length()?;
    // As in Redis, members are not checked for being integers if there are too many for an intset.
    let set = match count {
        _ if count <= limits.set_max_intset_entries as u64 => Set::new(),
        _ if count <= limits.set_max_listpack_entries as u64 => Set::packed(),
        _ => Set::large(capacity_for(count, reader)),
    };
    Ok((set, count))
}

/// Reads all `count` members of a small set at once, into a copy of the `empty` set. Returns `None` if they must be
/// read one by one, because they are too many or too long, have not all arrived, or are malformed.
fn load_small(empty: &Set, count: u64, reader: &mut Reader<'_>, limits: &Limits) -> Option<Set> {
    (count <= limits.set_max_listpack_entries as u64).then_some(())?;
    let mut texts = Vec::with_capacity(capacity_for(count, reader));
    for _ in 0..count {
        texts.push(
            reader.text().ok().filter(|text| text.as_item().text_len() <= limits.set_max_listpack_value)?,
        );
    }
    empty.clone().filled_checked(&texts.iter().map(Text::as_item).collect::<Vec<_>>(), limits).ok()
}
