//! Lists the hashes and JSON documents that change, for the indexes of search. Without an index it costs one branch for
//! each write.

use std::collections::BTreeSet;

use base::Slot;

use super::Keyspace;
use crate::entry::Entry;
use crate::value::Type;

/// What may have changed.
#[derive(Default)]
pub struct Changes {
    /// Single keys. One may be listed several times.
    pub keys: Vec<(Slot, Box<[u8]>)>,
    /// The slots whose table was replaced, hidden or shown.
    pub slots: BTreeSet<Slot>,
}

/// Collects the changes of keys that have one of some prefixes.
#[derive(Default)]
pub(super) struct ChangeList {
    prefixes: Vec<Vec<u8>>,
    pub(super) changes: Changes,
}

impl ChangeList {
    #[cold]
    pub(super) fn note(&mut self, slot: Slot, entry: &Entry) {
        let (key, keys) = (entry.key(), &mut self.changes.keys);
        if matches!(entry.view().value_type(), Type::Hash | Type::Json)
            && self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            && keys.last().is_none_or(|(_, last)| **last != *key)
        {
            keys.push((slot, key.into()));
        }
    }
}

impl Keyspace {
    /// From now on lists the changes of keys with these prefixes. Without any, it stops. It also stops when this keyspace
    /// becomes that of another database.
    pub fn list_changes(&mut self, prefixes: Vec<Vec<u8>>) {
        match prefixes.is_empty() {
            true => self.totals.change_list = None,
            false => self.totals.change_list.get_or_insert_default().prefixes = prefixes,
        }
    }

    /// Whether it lists changes.
    #[inline]
    pub fn lists_changes(&self) -> bool {
        self.totals.change_list.is_some()
    }

    /// The changes since the last call, if there are any.
    #[inline]
    pub fn take_changes(&mut self) -> Option<Changes> {
        let changes = &mut self.totals.change_list.as_mut()?.changes;
        (!changes.keys.is_empty() || !changes.slots.is_empty()).then(|| std::mem::take(changes))
    }
}
