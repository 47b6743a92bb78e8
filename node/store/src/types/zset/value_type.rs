//! Sorted sets as a type of value. A small set is saved as its listpack, and a large one member by member.

use base::number::{format_digits, format_double};

use super::Zset;
use super::sorted::Sorted;
use crate::serialize::decode::{CollectionLoader, LoadContext, Loaded, capacity_for, listpack};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, kind};
use crate::serialize::reader::{Read, ReadError, Reader};
use crate::serialize::rewrite::{ElementWriter, items_max};
use crate::serialize::writer::Writer;
use crate::serialize::ziplist;
use crate::slab::Mover;
use crate::table::Prefetch;
use crate::types::int::IntText;
use crate::types::listpack::{Item, Listpack};
use crate::types::packed_or::{Form, PackedOr};
use crate::types::{Limits, ValueType};

impl ValueType for Zset {
    const NAME: &'static str = "zset";
    const OBJECT_TYPE: u32 = 3;
    const KEYSIZES_NAME: Option<&'static str> = Some("zsets_items");

    /// The number of members that are left.
    type SavePosition = usize;
    /// The rank of the next member.
    type RewritePosition = usize;
    type Loader = CollectionLoader<Zset>;

    fn encoding_name(&self) -> &'static str {
        match self.0.get() {
            Form::Packed(_) => "listpack",
            Form::Large(_) => "skiplist",
        }
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn must_delete(&self) -> bool {
        self.is_empty()
    }

    /// Takes O(members / 40) time.
    fn memory_bytes(&self) -> usize {
        match self.0.get() {
            Form::Packed(listpack) => listpack.memory_bytes(),
            Form::Large(sorted) => size_of::<Sorted>() + sorted.memory_bytes(),
        }
    }

    fn freeze(&self) -> Zset {
        match self.0.get() {
            Form::Packed(_) => self.clone(),
            Form::Large(sorted) => Zset(PackedOr::large(Box::new(sorted.freeze()))),
        }
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        match self.0.get() {
            Form::Packed(_) => total,
            Form::Large(sorted) => sorted.table().unshared_bytes(total),
        }
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        match self.0.get() {
            Form::Packed(packed) => packed.prefetch(),
            Form::Large(sorted) => return Some(&**sorted.table()),
        }
        None
    }

    fn free_effort(&self) -> usize {
        match self.0.get() {
            Form::Packed(_) => 1,
            Form::Large(sorted) => sorted.len(),
        }
    }

    fn drain(&mut self, count: usize) -> bool {
        match self.0.get_mut() {
            Form::Packed(listpack) => {
                listpack.clear();
                true
            }
            Form::Large(sorted) => sorted.drain(count),
        }
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        self.0.defragment(mover).map_or(0, |sorted| sorted.defragment(cursor, mover))
    }

    fn digest(&self, digest: &mut Digest) {
        for (member, score) in self.iter() {
            let mut text = Vec::new();
            format_digits(score, &mut text);
            digest.add_pair(member, Item::Str(&text));
        }
    }

    fn rdb_type(&self, _: Family) -> RdbType {
        RdbType::Builtin(if self.as_listpack().is_some() { kind::ZSET_LISTPACK } else { kind::ZSET_2 })
    }

    fn save_part(&self, from: Option<usize>, _: Family, end: usize, out: &mut Writer) -> Option<usize> {
        if let Some(listpack) = self.as_listpack() {
            out.blob(listpack.as_bytes());
            return None;
        }
        if from.is_none() {
            out.length(self.len() as u64);
        }
        let mut left = from.unwrap_or(self.len());
        // Write the members from last to first, like Redis: inserting at the head of a skiplist is fastest.
        for (member, score) in self.range(0..left).rev() {
            out.item(member);
            out.double(score);
            left -= 1;
            if out.len() >= end {
                break;
            }
        }
        (left > 0).then_some(left)
    }

    fn begin_load(rdb_type: RdbType, _version: u16) -> Option<Self::Loader> {
        let kinds = [kind::ZSET, kind::ZSET_2, kind::ZSET_ZIPLIST, kind::ZSET_LISTPACK];
        CollectionLoader::for_kinds(&kinds, rdb_type)
    }

    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Self>> {
        let limits = context.limits;
        match loader.kind {
            kind::ZSET_ZIPLIST => reader.packed(|bytes| load_packed(ziplist::to_listpack(bytes)?, limits)),
            kind::ZSET_LISTPACK => reader.packed(|bytes| load_packed(listpack(bytes)?, limits)),
            kind => {
                let mut loaded = loader.read_part(
                    reader,
                    |reader| begin_members(reader, limits),
                    |zset, reader| load_member(zset, kind, reader, limits),
                )?;
                if let Loaded::Value(zset) = &mut loaded {
                    zset.choose_encoding(limits);
                }
                Ok(loaded)
            }
        }
    }

    fn rewrite_part(&self, key: &[u8], from: Option<usize>, out: &mut Writer) -> Option<usize> {
        let from = from.unwrap_or(0);
        let (mut members, mut text) = (ElementWriter::new("ZADD", key, out), Vec::new());
        for (member, score) in self.range(from..from + items_max()) {
            text.clear();
            format_double(score, &mut text);
            members.add(&[Item::Str(&text), member]);
        }
        Some(from + members.finish()).filter(|next| *next < self.len())
    }

    #[cfg(test)]
    fn example(size: usize) -> Zset {
        let mut zset = Zset::new();
        for i in 0..size {
            zset.insert(format!("member:{i}").as_bytes(), i as f64 / 3.0, &Limits::default());
        }
        zset
    }
}

fn load_packed(pairs: Listpack, limits: &Limits) -> Read<Loaded<Zset>> {
    if pairs.is_empty() {
        return Ok(Loaded::Empty);
    }
    let zset = Zset::from_listpack(pairs, limits);
    zset.map(Loaded::Value).map_err(|_| ReadError::Malformed("a malformed packed sorted set"))
}

/// Reads the number of members, and returns it with an empty set in the encoding for that many.
fn begin_members(reader: &mut Reader<'_>, limits: &Limits) -> Read<(Zset, u64)> {
    let count = reader.length()?;
    let is_small = count <= limits.zset_max_listpack_entries as u64;
    Ok((if is_small { Zset::new() } else { Zset::large(capacity_for(count, reader)) }, count))
}

/// Reads a member with its score. Fails if the member exists already or the score is NaN.
fn load_member(zset: &mut Zset, kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<()> {
    let member = reader.text()?;
    let score = if kind == kind::ZSET_2 { reader.double()? } else { reader.double_text()? };
    if score.is_nan() {
        return Err(ReadError::Malformed("a score that is no number"));
    }
    if zset.insert(member.as_bytes(&mut IntText::default()), score, limits) {
        Ok(())
    } else {
        Err(ReadError::Malformed("a sorted set that holds something twice"))
    }
}
