//! Encodes values incrementally.
//!
//! The type numbers are chosen so that Redis 7.0 can read every value that it supports
//! (`node/docs/design.md`). Packed hashes and sorted sets are written as listpacks, lists as their nodes,
//! packed sets member by member, and streams without the timestamps added in 7.2. Only hashes with fields
//! that expire need a type that Redis 7.0 does not know: that of Redis 7.4 or that of Valkey 9.
//!
//! A large value takes several calls of [`Encoder::step`]. The value must not change between them. Code that
//! needs to change it must first complete the encoding.

use crate::types::hash::{ALL, FieldRef};
use crate::types::list::NodeRef;
use crate::types::{Hash, List, Set, Stream, Zset};
use crate::{EntryRef, Type};

use crate::serialize::format::{Family, container, kind};
use crate::serialize::writer::Writer;
use crate::types::stream::StreamPlace;

/// The expiry that Valkey writes for a field that does not expire.
pub(crate) const NO_EXPIRY: i64 = -1;

/// The latest expiry of a field that Redis reads, in the year 10889. Later ones are written as this.
const REDIS_EXPIRY_MAX: u64 = (1 << 48) - 1;

/// The type number for the value of `entry`.
pub fn kind_of(entry: EntryRef<'_>, family: Family) -> u8 {
    match entry.value_type() {
        Type::String => kind::STRING,
        Type::List => kind::LIST_QUICKLIST_2,
        Type::Set => match entry.get::<Set>() {
            Some(Set::Ints(_)) => kind::SET_INTSET,
            _ => kind::SET,
        },
        Type::Zset => match entry.get::<Zset>().and_then(Zset::as_listpack) {
            Some(_) => kind::ZSET_LISTPACK,
            None => kind::ZSET_2,
        },
        Type::Hash => match entry.get::<Hash>() {
            Some(hash) if hash.next_expiry().is_some() => match family {
                Family::Redis => kind::HASH_METADATA,
                Family::Valkey => kind::HASH_2,
            },
            Some(hash) if hash.encoding_name() != "hashtable" => kind::HASH_LISTPACK,
            _ => kind::HASH,
        },
        Type::Stream => kind::STREAM_LISTPACKS_2,
    }
}

/// The progress of encoding a value.
#[derive(Default)]
pub struct Encoder(Place, Family);

#[derive(Default)]
enum Place {
    #[default]
    Start,
    /// Continue with the node at this index.
    List(usize),
    /// Continue the scan of a table at this cursor. The number of elements is already written.
    Table(u64),
    /// This many members are left. They are written from last to first.
    Zset(usize),
    Stream(StreamPlace),
    End,
}

impl Encoder {
    /// Begins a value for servers of this family.
    pub fn new(family: Family) -> Encoder {
        Encoder(Place::Start, family)
    }

    /// Writes about `limit` bytes of the value, or more if a single part is longer. Returns true when the
    /// value is complete.
    pub fn step(&mut self, entry: EntryRef<'_>, limit: usize, out: &mut Writer) -> bool {
        let end = out.len().saturating_add(limit.max(1));
        while !matches!(self.0, Place::End) && out.len() < end {
            self.0 = self.write_some(entry, end, out);
        }
        matches!(self.0, Place::End)
    }

    fn write_some(&mut self, entry: EntryRef<'_>, end: usize, out: &mut Writer) -> Place {
        if let Some(string) = entry.string() {
            out.value(string);
            return Place::End;
        }
        if let Some(list) = entry.get::<List>() {
            return self.write_list(list, end, out);
        }
        if let Some(set) = entry.get::<Set>() {
            return self.write_set(set, out);
        }
        if let Some(zset) = entry.get::<Zset>() {
            return self.write_zset(zset, end, out);
        }
        if let Some(hash) = entry.get::<Hash>() {
            return self.write_hash(hash, out);
        }
        let stream = entry.get::<Stream>().expect("no string and none of the other collections");
        let place = match std::mem::take(&mut self.0) {
            Place::Stream(place) => place,
            _ => StreamPlace::default(),
        };
        place.write_some(stream, end, out).map_or(Place::End, Place::Stream)
    }

    fn write_list(&self, list: &List, end: usize, out: &mut Writer) -> Place {
        let nodes = list.nodes();
        let count = nodes.len();
        let from = match self.0 {
            Place::List(from) => from,
            _ => {
                out.length(count as u64);
                0
            }
        };
        for (index, node) in nodes.enumerate().skip(from) {
            match node {
                NodeRef::Packed(listpack) => {
                    out.length(container::PACKED);
                    out.blob(listpack.as_bytes());
                }
                NodeRef::Compressed(pressed) => {
                    out.length(container::PACKED);
                    if !out.lzf(pressed.lzf(), pressed.uncompressed_len()) {
                        out.blob(pressed.listpack().as_bytes());
                    }
                }
                NodeRef::Plain(bytes) => {
                    out.length(container::PLAIN);
                    out.blob(bytes);
                }
            }
            if out.len() >= end && index + 1 < count {
                return Place::List(index + 1);
            }
        }
        Place::End
    }

    fn write_set(&self, set: &Set, out: &mut Writer) -> Place {
        if let Set::Ints(ints) = set {
            out.blob(&ints.to_bytes());
            return Place::End;
        }
        let cursor = self.table_cursor(set.len(), out);
        next_of_table(set.scan(cursor, |member| out.item(member)))
    }

    fn write_zset(&self, zset: &Zset, end: usize, out: &mut Writer) -> Place {
        if let Some(listpack) = zset.as_listpack() {
            out.blob(listpack.as_bytes());
            return Place::End;
        }
        let mut left = match self.0 {
            Place::Zset(left) => left,
            _ => {
                out.length(zset.len() as u64);
                zset.len()
            }
        };
        // Write the members from last to first, like Redis: inserting at the head of a skiplist is fastest.
        for (member, score) in zset.range(0..left).rev() {
            out.item(member);
            out.double(score);
            left -= 1;
            if out.len() >= end {
                break;
            }
        }
        if left == 0 { Place::End } else { Place::Zset(left) }
    }

    fn write_hash(&self, hash: &Hash, out: &mut Writer) -> Place {
        let expiring = hash.next_expiry().is_some();
        if !expiring && let Some((listpack, _)) = hash.to_listpack() {
            out.blob(listpack.as_bytes());
            return Place::End;
        }
        let earliest =
            hash.next_expiry().filter(|_| self.1 == Family::Redis).map(|at| at.min(REDIS_EXPIRY_MAX));
        if let (Some(earliest), Place::Start) = (earliest, &self.0) {
            out.millis(earliest as i64);
        }
        let write = |field: FieldRef<'_>, out: &mut Writer| {
            if let Some(earliest) = earliest {
                out.length(field.expiry.map_or(0, |at| at.min(REDIS_EXPIRY_MAX) - earliest + 1));
            }
            out.item(field.field);
            out.item(field.value);
            if expiring && self.1 == Family::Valkey {
                out.millis(field.expiry.map_or(NO_EXPIRY, |at| at as i64));
            }
        };
        let cursor = self.table_cursor(hash.len(ALL), out);
        next_of_table(hash.scan(cursor, ALL, |field| write(field, out)))
    }

    /// The cursor to continue with. Before the first element, also writes the number of elements.
    fn table_cursor(&self, len: usize, out: &mut Writer) -> u64 {
        match self.0 {
            Place::Table(cursor) => cursor,
            _ => {
                out.length(len as u64);
                0
            }
        }
    }
}

fn next_of_table(cursor: u64) -> Place {
    if cursor == 0 { Place::End } else { Place::Table(cursor) }
}
