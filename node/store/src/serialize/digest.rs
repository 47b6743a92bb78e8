//! The hash of DEBUG DIGEST, which shows whether two servers hold the same data.
//!
//! Keys, set members and hash fields have no order, so the hash must not depend on it. Unordered parts are hashed
//! separately and combined with XOR. Ordered parts (list elements, a key and its value) are chained: the result so far
//! is hashed again. The result is identical to that of Redis, so a master can be compared with a replica that runs
//! other software.

use sha1_smol::Sha1;

use crate::EntryRef;
use crate::types::int::IntText;
use crate::types::listpack::Item;

/// A digest, complete or in progress.
#[derive(Default, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest([u8; 20]);

impl Digest {
    /// The digest of an entry without its key.
    pub fn of_value(entry: EntryRef<'_>) -> Digest {
        let mut digest = Digest::default();
        digest.push_value(entry);
        digest
    }

    /// Combines a separate digest with this one by XOR.
    pub fn join(&mut self, other: &Digest) {
        self.0.iter_mut().zip(other.0).for_each(|(byte, part)| *byte ^= part);
    }

    /// Adds a part whose order does not matter.
    pub fn add(&mut self, part: &[u8]) {
        self.join(&Digest(Sha1::from(part).digest().bytes()));
    }

    /// Adds the digest of a group of parts, where the order of the groups does not matter.
    pub fn add_group(&mut self, group: &Digest) {
        self.add(&group.0);
    }

    /// Adds a name with its value, where the order of the pairs does not matter.
    pub fn add_pair(&mut self, name: Item<'_>, value: Item<'_>) {
        let mut pair = Digest::default();
        pair.push_item(name);
        pair.push_item(value);
        self.add_group(&pair);
    }

    /// Adds a part that must come after all parts so far.
    pub fn push(&mut self, part: &[u8]) {
        self.add(part);
        self.0 = Sha1::from(self.0).digest().bytes();
    }

    /// Like [`Digest::push`], for an element of a collection.
    pub fn push_item(&mut self, item: Item<'_>) {
        self.push(item.as_bytes(&mut IntText::default()));
    }

    /// Adds the type and the value of an entry, and whether it expires.
    pub fn push_value(&mut self, entry: EntryRef<'_>) {
        self.push(&entry.value_type().object_type().to_be_bytes());
        entry.value().digest(self);
        if entry.expire_at().is_some() {
            self.add(b"!!expire!!");
        }
    }

    /// The digest as 40 hexadecimal digits.
    pub fn hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::list::Side;
    use crate::types::{Limits, List, Set};
    use crate::{Entry, Value};

    fn value_digest(value: Value<'_>, expire_ms: Option<u64>) -> Digest {
        Digest::of_value(Entry::new(b"k", value, expire_ms).view())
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
