//! Large hashes: a table of fields, and an index of fields by expiry.
//!
//! Searching the whole table for expired fields would be too slow, because most fields never expire or expire
//! much later. So a sorted set of (expiry, address of the field) gives the next one at once. It stores
//! addresses because copies of the names would take more memory than the fields themselves.
//!
//! The safety of this module relies on an invariant: every element of `order` refers to a field in `fields`,
//! with its current expiry and address. Only this module changes the two, and always together. Until the hash
//! is drained, every field with an expiry is in `order`. A frozen copy has only the first, which is all that saving needs.

use std::collections::BTreeSet;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

use base::Random;

use super::super::int::IntText;
use super::FieldRef;
use super::field::{Field, field_ref};
use crate::slab::Mover;
use crate::table::{Cursor, Elements, Item as _, Lookup, Table};

/// Estimated bytes per element of `order`: two words, plus the unused space of a B-tree.
const ORDER_BYTES: usize = 24;

/// The address of a field in `fields`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Address(NonNull<u8>);

// SAFETY: the address is only dereferenced through the hash that owns the field; see the module
// documentation.
unsafe impl Send for Address {}
// SAFETY: the same as above. Shared references are only used for comparison.
unsafe impl Sync for Address {}

/// A hash stored as a table.
#[derive(Default)]
pub(super) struct Large {
    fields: Elements<Field>,
    order: BTreeSet<(u64, Address)>,
}

impl Large {
    pub(super) fn with_capacity(len: usize) -> Large {
        Large { fields: Table::with_capacity(len).into(), order: BTreeSet::new() }
    }

    pub(super) fn freeze(&self) -> Large {
        Large { fields: self.fields.freeze(), order: self.order.first().copied().into_iter().collect() }
    }

    pub(super) fn table(&self) -> &Elements<Field> {
        &self.fields
    }

    pub(super) fn len(&self) -> usize {
        self.fields.len()
    }

    pub(super) fn measure(&self, more_samples: &mut usize) -> usize {
        let fields = self.fields.measure(more_samples, |field| field.allocated());
        size_of::<Large>() + fields + self.order.len() * ORDER_BYTES
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<FieldRef<'_>> {
        self.fields.get(name).map(|field| field_ref(&field))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = FieldRef<'_>> {
        self.fields.iter().map(|field| field_ref(&field))
    }

    pub(super) fn scan(&self, cursor: Cursor, mut emit: impl FnMut(FieldRef<'_>)) -> Cursor {
        self.fields.scan(cursor, &mut |field| emit(field.as_ref()))
    }

    pub(super) fn random(&self, random: &mut Random) -> Option<FieldRef<'_>> {
        self.fields.random(&mut || random.next_u64()).map(|field| field_ref(&field))
    }

    /// Sets a field. `expiry` gets the current field, or `None` for a new one, and returns the new expiry.
    pub(super) fn set(
        &mut self,
        name: &[u8],
        value: &[u8],
        expiry: impl FnOnce(Option<FieldRef<'_>>) -> Option<u64>,
    ) {
        // SAFETY: a field that the keeper needs is replaced, and given to it.
        let (found, keeper) = unsafe { self.fields.lookup(name) };
        match found {
            Lookup::Found(mut field) => {
                let before = entry(&field);
                let expiry = expiry(Some(field.as_ref()));
                if keeper.needs(&field) {
                    keeper.discard(field.replace(Field::new(name, value, expiry)));
                } else {
                    field.update(|field| field.change(value, expiry));
                }
                let after = entry(&field);
                reorder(&mut self.order, before, after);
            }
            Lookup::Vacant(vacancy) => {
                let field = vacancy.insert(Field::new(name, value, expiry(None)), false);
                let after = entry(&field);
                reorder(&mut self.order, None, after);
            }
        }
    }

    /// Sets or clears the expiry of a field. Returns false if the field does not exist.
    pub(super) fn set_expiry(&mut self, name: &[u8], expiry: Option<u64>) -> bool {
        let Some(value) = self.fields.get(name).map(|field| field.value().to_vec()) else { return false };
        self.set(name, &value, |_| expiry);
        true
    }

    /// Removes a field. Returns false if it does not exist.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        self.fields.remove(name, |field| reorder(&mut self.order, entry(field), None)).is_some()
    }

    /// The earliest expiry of all fields.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        self.order.first().map(|&(at, _)| at)
    }

    /// Number of fields that have expired at `now`. Visits all of them.
    pub(super) fn expired_len(&self, now: u64) -> usize {
        self.order.iter().take_while(|&&(at, _)| at <= now).count()
    }

    /// The name of the field with the earliest expiry, if it has expired at `now`.
    pub(super) fn first_expired(&self, now: u64) -> Option<Vec<u8>> {
        let &(_, Address(address)) = self.order.first().filter(|&&(at, _)| at <= now)?;
        // SAFETY: by the invariant of this module, there is a field of `fields` at this address. It stays
        // there while `self` is borrowed, and it is not dropped here.
        let field = ManuallyDrop::new(unsafe { Field::from_raw(address) });
        Some(field.name().to_vec())
    }

    /// Frees about `count` fields of a deleted hash. Returns true if none is left.
    pub(super) fn drain(&mut self, count: usize) -> bool {
        for _ in 0..count {
            if self.order.pop_first().is_none() {
                return self.fields.drain_some(count);
            }
        }
        false
    }

    /// See [`Table::defragment`].
    pub(super) fn defragment(&mut self, cursor: u64, mover: &mut Mover) -> u64 {
        if cursor == 0 && mover.wants_index(self.order.iter()) {
            self.order = self.order.clone();
        }
        self.fields.defragment(cursor, mover, |field, mover| {
            let before = entry(field);
            field.defragment(mover);
            reorder(&mut self.order, before, entry(field));
        })
    }
}

impl<'a> FromIterator<FieldRef<'a>> for Large {
    fn from_iter<I: IntoIterator<Item = FieldRef<'a>>>(fields: I) -> Large {
        let mut large = Large::default();
        for field in fields {
            let (mut name, mut value) = (IntText::default(), IntText::default());
            let (name, value) = (field.field.as_bytes(&mut name), field.value.as_bytes(&mut value));
            large.set(name, value, |_| field.expiry);
        }
        large
    }
}

impl Clone for Large {
    fn clone(&self) -> Large {
        let (fields, mut order) = (self.fields.clone(), BTreeSet::new());
        if !self.order.is_empty() {
            order = fields.iter().filter_map(|field| entry(&field)).collect();
        }
        Large { fields, order }
    }
}

/// The element of `order` for a field, if it has an expiry.
fn entry(field: &Field) -> Option<(u64, Address)> {
    field.expiry().map(|at| (at, Address(field.address())))
}

fn reorder(
    order: &mut BTreeSet<(u64, Address)>,
    before: Option<(u64, Address)>,
    after: Option<(u64, Address)>,
) {
    if before == after {
        return;
    }
    if let Some(before) = before {
        order.remove(&before);
    }
    order.extend(after);
}
