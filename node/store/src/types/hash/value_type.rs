//! Hashes as a type of value.
//!
//! A small hash is saved as a listpack, and a large one field by field. If a field has an expiry, the hash is saved
//! field by field with the type of Redis 7.4 or that of Valkey 9. Expired fields are saved and counted like the others
//! until they are deleted, as expired keys are.

use super::decode::{HashLoader, NO_EXPIRY};
use super::{ALL, Form, Hash};
use crate::serialize::decode::{LoadContext, Loaded};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, kind};
use crate::serialize::reader::{Read, Reader};
use crate::serialize::rewrite::{CommandBuilder, ElementWriter, items_max};
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::table::{Cursor, Prefetch};
use crate::types::ValueType;

/// The latest expiry of a field that Redis reads, in the year 10889. Later expiry times are saved as this one.
const REDIS_EXPIRY_MAX: u64 = (1 << 48) - 1;

impl ValueType for Hash {
    const NAME: &'static str = "hash";
    const OBJECT_TYPE: u32 = 4;
    const KEYSIZES_NAME: Option<&'static str> = Some("hashes_items");

    type SavePosition = Cursor;
    type RewritePosition = Cursor;
    type Loader = HashLoader;

    fn encoding_name(&self) -> &'static str {
        match &self.0 {
            Form::Packed(packed) if packed.is_expiring() => "listpackex",
            Form::Packed(_) => "listpack",
            Form::Large(_) => "hashtable",
        }
    }

    fn element_count(&self) -> usize {
        self.len(ALL)
    }

    fn must_delete(&self) -> bool {
        self.is_empty()
    }

    /// For a table, this is an estimate based on some of its fields.
    fn memory_bytes(&self) -> usize {
        self.measure(&mut 0)
    }

    fn measure(&self, more_samples: &mut usize) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.entries().memory_bytes(),
            Form::Large(large) => large.measure(more_samples),
        }
    }

    fn freeze(&self) -> Hash {
        match &self.0 {
            Form::Packed(_) => self.clone(),
            Form::Large(large) => Hash(Form::Large(Box::new(large.freeze()))),
        }
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        match &self.0 {
            Form::Packed(_) => total,
            Form::Large(large) => large.table().unshared_bytes(total),
        }
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        match &self.0 {
            Form::Packed(packed) => packed.prefetch(),
            Form::Large(large) => return Some(&**large.table()),
        }
        None
    }

    fn free_effort(&self) -> usize {
        match &self.0 {
            Form::Packed(_) => 1,
            Form::Large(large) => large.len(),
        }
    }

    fn drain(&mut self, count: usize) -> bool {
        match &mut self.0 {
            Form::Packed(_) => true,
            Form::Large(large) => large.drain(count),
        }
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        match &mut self.0 {
            Form::Packed(packed) => packed.defragment(mover),
            Form::Large(large) => {
                mover.boxed(large);
                return large.defragment(cursor as u64, mover).into();
            }
        }
        0
    }

    fn digest(&self, digest: &mut Digest) {
        self.iter(ALL).for_each(|field| digest.add_pair(field.field, field.value));
    }

    fn rdb_type(&self, family: Family) -> RdbType {
        RdbType::Builtin(match (self.next_expiry(), family, &self.0) {
            (Some(_), Family::Redis, _) => kind::HASH_METADATA,
            (Some(_), Family::Valkey, _) => kind::HASH_2,
            (None, _, Form::Packed(_)) => kind::HASH_LISTPACK,
            (None, _, Form::Large(_)) => kind::HASH,
        })
    }

    fn save_part(
        &self,
        from: Option<Cursor>,
        family: Family,
        _end: usize,
        out: &mut Writer,
    ) -> Option<Cursor> {
        let expiring = self.next_expiry().is_some();
        if !expiring && let Some((listpack, _)) = self.to_listpack() {
            out.blob(listpack.as_bytes());
            return None;
        }
        let earliest =
            self.next_expiry().filter(|_| family == Family::Redis).map(|at| at.min(REDIS_EXPIRY_MAX));
        if from.is_none() {
            if let Some(earliest) = earliest {
                out.millis(earliest as i64);
            }
            out.length(self.len(ALL) as u64);
        }
        let next = self.scan(from.unwrap_or(0), ALL, |field| {
            if let Some(earliest) = earliest {
                out.length(field.expiry.map_or(0, |at| at.min(REDIS_EXPIRY_MAX) - earliest + 1));
            }
            out.item(field.field);
            out.item(field.value);
            if expiring && family == Family::Valkey {
                out.millis(field.expiry.map_or(NO_EXPIRY, |at| at as i64));
            }
        });
        (next != 0).then_some(next)
    }

    fn begin_load(rdb_type: RdbType, version: u16) -> Option<HashLoader> {
        HashLoader::new(rdb_type, version)
    }

    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Self>> {
        loader.read_part(reader, context)
    }

    fn rewrite_part(&self, key: &[u8], from: Option<Cursor>, out: &mut Writer) -> Option<Cursor> {
        let (mut fields, mut cursor) = (ElementWriter::new("HSET", key, out), from.unwrap_or(0));
        let mut expiries = Vec::new();
        loop {
            cursor = self.scan(cursor, ALL, |field| {
                fields.add(&[field.field, field.value]);
                if let Some(at_ms) = field.expiry {
                    let command = CommandBuilder::of("HPEXPIREAT").bytes(key).number(at_ms);
                    expiries.push(command.text("FIELDS").text("1").item(field.field));
                }
            });
            if cursor == 0 || fields.count() >= items_max() {
                break;
            }
        }
        fields.finish();
        expiries.into_iter().for_each(|command| command.write(out));
        (cursor != 0).then_some(cursor)
    }

    #[cfg(test)]
    fn example(size: usize) -> Hash {
        use super::{Expiry, Limits};

        let mut hash = Hash::new();
        for i in 0..size {
            let expiry = if i % 10 == 9 { Expiry::At(1 << 40) } else { Expiry::Never };
            hash.set(
                format!("field:{i}").as_bytes(),
                i.to_string().as_bytes(),
                expiry,
                ALL,
                &Limits::default(),
            );
        }
        hash
    }
}
