//! Lists the hashes and JSON documents that change, for the indexes of search. Without an index it costs one branch for
//! each write.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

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
    /// Each with the numbers of its listeners.
    prefixes: BTreeMap<Vec<u8>, Vec<u64>>,
    pub(super) changes: Changes,
}

impl ChangeList {
    #[cold]
    pub(super) fn note(&mut self, slot: Slot, entry: &Entry) {
        let key = entry.key();
        if matches!(entry.view().value_type(), Type::Hash | Type::Json)
            && self.listeners(key).next().is_some()
            && self.changes.keys.last().is_none_or(|(_, last)| **last != *key)
        {
            self.changes.keys.push((slot, key.into()));
        }
    }

    fn listeners(&self, key: &[u8]) -> impl Iterator<Item = u64> {
        let mut end = Bound::Included(key);
        let each = std::iter::from_fn(move || {
            let (prefix, listeners) = self.prefixes.range::<[u8], _>((Bound::Unbounded, end)).next_back()?;
            // Any earlier prefix of the key is also one of this text.
            let common = &key[..prefix.iter().zip(key).take_while(|(one, other)| one == other).count()];
            let is_prefix = common.len() == prefix.len();
            end = if is_prefix { Bound::Excluded(common) } else { Bound::Included(common) };
            Some(if is_prefix { &listeners[..] } else { &[] })
        });
        each.flatten().copied()
    }
}

impl Keyspace {
    /// Adds or removes a listener. The changes of keys are listed if they have a prefix of some listener.
    pub fn set_listener(&mut self, listener: u64, prefixes: &[Vec<u8>], listens: bool) {
        let list = self.totals.change_list.get_or_insert_default();
        let mut prefixes = Vec::from_iter(prefixes);
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        for prefix in prefixes {
            let listeners = list.prefixes.entry(prefix.clone()).or_default();
            if listens {
                listeners.push(listener)
            } else {
                listeners.retain(|own| *own != listener)
            }
            if listeners.is_empty() {
                list.prefixes.remove(prefix);
            }
        }
        if list.prefixes.is_empty() {
            self.drop_listeners();
        }
    }

    /// For a keyspace that becomes that of another database.
    pub(crate) fn drop_listeners(&mut self) {
        self.totals.change_list = None;
    }

    /// The listeners that have a prefix of this key, each once.
    pub fn listeners(&self, key: &[u8]) -> impl Iterator<Item = u64> {
        self.totals.change_list.iter().flat_map(move |list| list.listeners(key))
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
