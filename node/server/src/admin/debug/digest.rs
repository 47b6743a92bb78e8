//! DEBUG DIGEST: a hash of all data, to check whether two servers hold the same data.
//!
//! Keys, set members and hash fields have no order, so the hash must not depend on it. Unordered parts are hashed
//! separately and combined with XOR. Ordered parts (list elements, a key and its value) are chained: the result so far
//! is hashed again. The result is identical to that of Redis, so a master can be compared with a replica that runs
//! other software.

use base::key_slot;
use commands::Args;
use resp::{Reply, format_digits};
use sha1_smol::Sha1;
use store::types::int::IntText;
use store::types::list::Side;
use store::types::listpack::Item;
use store::types::stream::StreamId;
use store::types::{Hash, List, Set, Stream, Zset};
use store::{DbIndex, EntryRef, Type};

use crate::core::Core;

/// A digest, complete or in progress.
#[derive(Default, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest([u8; 20]);

impl Digest {
    fn of_value(entry: EntryRef<'_>) -> Digest {
        let mut digest = Digest::default();
        digest.push_value(entry);
        digest
    }

    /// The digest of all keys and values of a core.
    fn of_keys(core: &Core) -> Digest {
        let mut all = Digest::default();
        for (db, entry) in
            core.data.keys.each().flat_map(|(db, keys)| keys.iter().map(move |(_, entry)| (db, entry)))
        {
            let mut one = Digest::default();
            if db != 0 {
                one.push(&db.to_be_bytes());
            }
            one.push(entry.key());
            one.push_value(entry);
            all.add(&one.0);
        }
        all
    }

    /// Combines a separate digest, independent of order.
    fn join(&mut self, other: &Digest) {
        self.0.iter_mut().zip(other.0).for_each(|(byte, part)| *byte ^= part);
    }

    /// Adds a part, independent of order.
    fn add(&mut self, part: &[u8]) {
        self.join(&Digest(Sha1::from(part).digest().bytes()));
    }

    /// Adds a part that must come after all parts so far.
    fn push(&mut self, part: &[u8]) {
        self.add(part);
        self.0 = Sha1::from(self.0).digest().bytes();
    }

    fn push_item(&mut self, item: Item<'_>) {
        self.push(item.as_bytes(&mut IntText::default()));
    }

    fn push_value(&mut self, entry: EntryRef<'_>) {
        let kind = entry.value_type();
        self.push(&type_number(kind).to_be_bytes());
        match kind {
            Type::String => entry.string().into_iter().for_each(|text| self.push(&text.to_cow())),
            Type::List => {
                if let Some(list) = entry.get::<List>() {
                    list.for_each(Side::Front, 0, list.len(), |item| self.push_item(item));
                }
            }
            Type::Set => {
                for member in entry.get::<Set>().into_iter().flat_map(Set::iter) {
                    self.add(member.as_bytes(&mut IntText::default()));
                }
            }
            Type::Zset => entry.get::<Zset>().into_iter().flat_map(Zset::iter).for_each(|(member, score)| {
                let mut text = Vec::new();
                format_digits(score, &mut text);
                self.add_pair(member, Item::Str(&text));
            }),
            Type::Hash => {
                // Expired fields are included: like expired keys, they count until they are deleted.
                let fields = entry.get::<Hash>().into_iter().flat_map(|hash| hash.iter(0));
                fields.for_each(|field| self.add_pair(field.field, field.value));
            }
            Type::Stream => entry.get::<Stream>().into_iter().for_each(|stream| self.push_stream(stream)),
        }
        if entry.expire_at().is_some() {
            self.add(b"!!expire!!");
        }
    }

    fn add_pair(&mut self, name: Item<'_>, value: Item<'_>) {
        let mut pair = Digest::default();
        pair.push_item(name);
        pair.push_item(value);
        self.add(&pair.0);
    }

    fn push_stream(&mut self, stream: &Stream) {
        for entry in stream.log.range(StreamId::MIN, StreamId::MAX) {
            self.push(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            for (field, value) in entry.fields() {
                self.push_item(field);
                self.push_item(value);
            }
        }
    }

    fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// The number that Redis gives a type in memory. RDB files use other numbers.
fn type_number(kind: Type) -> u32 {
    match kind {
        Type::String => 0,
        Type::List => 1,
        Type::Set => 2,
        Type::Zset => 3,
        Type::Hash => 4,
        Type::Stream => 6,
    }
}

/// This core's digests for DEBUG DIGEST (one, of all its keys) or DEBUG DIGEST-VALUE key [key ...] (one per key). The
/// digest of a missing key is zero, so the digests of several cores can be combined with XOR.
pub fn digests(core: &Core, db: DbIndex, args: &Args<'_>) -> Vec<Digest> {
    let value = |key: &&[u8]| {
        core.data.keys.get_in(db, key_slot(key), key).map_or_else(Digest::default, Digest::of_value)
    };
    if is_of_values(args) { args[2..].iter().map(value).collect() } else { vec![Digest::of_keys(core)] }
}

fn is_of_values(args: &Args<'_>) -> bool {
    args.is(1, "digest-value")
}

/// Combines the digests of another core.
pub fn merge(own: &mut [Digest], others: &[Digest]) {
    own.iter_mut().zip(others).for_each(|(own, other)| own.join(other));
}

/// Writes the reply.
pub fn write(digests: &[Digest], args: &Args<'_>, reply: &mut Reply) {
    if is_of_values(args) {
        reply.array(digests.len());
        return digests.iter().for_each(|digest| reply.simple(&digest.hex()));
    }
    let mut all = Digest::default();
    for digest in digests.iter().filter(|digest| **digest != Digest::default()) {
        // The database number.
        all.push(&0u32.to_be_bytes());
        all.join(digest);
    }
    reply.simple(&all.hex());
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Slot;
    use store::types::Limits;
    use store::{Keyspace, Value};

    fn value_digest(value: Value<'_>, expire_ms: Option<u64>) -> String {
        let mut keys = Keyspace::new();
        keys.set(Slot::ZERO, b"k", value, expire_ms);
        Digest::of_value(keys.get(Slot::ZERO, b"k").unwrap()).hex()
    }

    fn list(items: &[&str]) -> Value<'static> {
        let mut list = List::new();
        items.iter().for_each(|item| list.push(Side::Back, item.as_bytes(), &Limits::default()));
        Value::List(list)
    }

    fn set(items: &[&str]) -> Value<'static> {
        let mut set = Set::new();
        for item in items {
            set.add(item.as_bytes(), &Limits::default());
        }
        Value::Set(set)
    }

    #[test]
    fn order_counts_where_there_is_one() {
        assert_ne!(value_digest(list(&["a", "b"]), None), value_digest(list(&["b", "a"]), None));
        assert_eq!(value_digest(set(&["a", "b"]), None), value_digest(set(&["b", "a"]), None));
        assert_ne!(value_digest(set(&["a", "b"]), None), value_digest(set(&["a", "c"]), None));
        assert_eq!(value_digest(Value::string(b"12"), None), value_digest(Value::Bytes(b"12"), None));
        assert_ne!(value_digest(Value::Bytes(b"x"), None), value_digest(Value::Bytes(b"x"), Some(1)));
    }
}
