//! Small hashes: alternating fields and values in one packed sequence.
//!
//! ```text
//! plain:    field value   field value   ...              in insertion order
//! expiring: field value expiry   field value expiry ...  ordered by expiry, then fields without one (0)
//! ```
//!
//! The second form is the one of Redis 7.4 (`listpackex`). A hash changes to it when a field first gets an
//! expiry, and never changes back. The next field to expire is always the first one, so expired fields can be
//! found and counted without reading the others.

use super::super::listpack::{Corrupt, ForwardListpack, Item, Listpack, Pos};
use super::FieldRef;
use crate::slab::Mover;
use crate::types::distinct::all_differ;
use crate::types::listpack::Iter;

/// The stored expiry of fields that never expire.
const NEVER: i64 = 0;

/// A packed hash.
#[derive(Clone)]
pub(super) struct Packed {
    entries: ForwardListpack,
    expiring: bool,
}

impl Packed {
    pub(super) fn prefetch(&self) {
        self.entries.prefetch();
    }

    pub(super) fn new() -> Packed {
        Packed { entries: ForwardListpack::new(), expiring: false }
    }

    /// Creates a hash from `entries`. Fails unless they are complete tuples without duplicate fields and, if
    /// `expiring` is set, ordered by expiry.
    pub(super) fn from_listpack(entries: &Listpack, expiring: bool) -> Result<Packed, Corrupt> {
        let packed =
            Packed { entries: ForwardListpack::with_names(entries, 2 + usize::from(expiring)), expiring };
        if packed.entries.is_empty() || !packed.entries.len().is_multiple_of(packed.stride()) {
            return Err(Corrupt);
        }
        if !all_differ(packed.tuples().map(|tuple| tuple.field), packed.len()) {
            return Err(Corrupt);
        }
        let mut before = 0;
        for tuple in packed.tuples().take_while(|_| expiring) {
            let rank = tuple.expiry.unwrap_or(u64::MAX);
            if rank < before || !packed.expiry_is_valid(tuple.pos) {
                return Err(Corrupt);
            }
            before = rank;
        }
        Ok(packed)
    }

    fn expiry_is_valid(&self, field: Pos) -> bool {
        let Some(pos) = self.expiry_pos(field) else { return true };
        matches!(self.entries.get(pos), Item::Int(at) if at >= NEVER)
    }

    pub(super) fn entries(&self) -> &ForwardListpack {
        &self.entries
    }

    pub(super) fn is_expiring(&self) -> bool {
        self.expiring
    }

    /// Number of entries per field.
    fn stride(&self) -> usize {
        if self.expiring { 3 } else { 2 }
    }

    /// Number of fields, including expired ones.
    pub(super) fn len(&self) -> usize {
        self.entries.len() / self.stride()
    }

    /// All fields in order.
    pub(super) fn tuples(&self) -> Tuples<'_> {
        Tuples { entries: self.entries.iter(), expiring: self.expiring }
    }

    /// The field at position `index`.
    pub(super) fn tuple_at(&self, index: usize) -> Option<Tuple<'_>> {
        let pos = self.entries.seek(index * self.stride())?;
        Some(self.tuple(pos))
    }

    /// The field with this name.
    pub(super) fn find(&self, field: &[u8]) -> Option<Tuple<'_>> {
        self.entries.find(field, self.stride() - 1).map(|pos| self.tuple(pos))
    }

    /// Like [`Packed::find`], but the search begins at the field at `pos`.
    pub(super) fn find_around(&self, pos: Pos, field: &[u8]) -> Option<Tuple<'_>> {
        self.entries.find_around(pos, field, self.stride() - 1).map(|pos| self.tuple(pos))
    }

    fn tuple(&self, pos: Pos) -> Tuple<'_> {
        let mut tuples = Tuples { entries: self.entries.iter_from(pos), expiring: self.expiring };
        tuples.next().expect("a field is followed by its value and expiry")
    }

    fn after(&self, pos: Pos) -> Pos {
        self.entries.next(pos).expect("a field is followed by its value and expiry")
    }

    fn expiry_pos(&self, field: Pos) -> Option<Pos> {
        self.expiring.then(|| self.after(self.after(field)))
    }

    /// Adds a field. It must not exist yet.
    pub(super) fn insert(&mut self, field: &[u8], value: &[u8], expiry: Option<u64>) {
        if expiry.is_some() {
            self.begin_expiring();
        }
        let pos = self.entries.insert_name(expiry.and_then(|at| self.first_after(at)), field);
        let pos = self.entries.insert_after(pos, value);
        if self.expiring {
            self.entries.insert_int_after(pos, stored(expiry));
        }
    }

    /// Sets value and expiry of the field at `pos`.
    pub(super) fn update(&mut self, pos: Pos, value: &[u8], expiry: Option<u64>) {
        let value_pos = self.after(pos);
        self.entries.replace(value_pos, value);
        self.set_expiry(pos, expiry);
    }

    /// Sets or clears the expiry of the field at `pos` and moves the field to its new position in the order.
    pub(super) fn set_expiry(&mut self, pos: Pos, expiry: Option<u64>) {
        if expiry.is_some() && !self.expiring {
            // The conversion moves every field, so the position is looked up again.
            let field = self.entries.get(pos).to_vec();
            self.begin_expiring();
            let pos = self.entries.find(&field, self.stride() - 1).expect("the field is still there");
            return self.set_expiry(pos, expiry);
        }
        let tuple = self.tuple(pos);
        if tuple.expiry == expiry {
            return;
        }
        let (field, value) = (tuple.field.to_vec(), tuple.value.to_vec());
        self.remove(pos);
        self.insert(&field, &value, expiry);
    }

    /// Removes the field at `pos`.
    pub(super) fn remove(&mut self, pos: Pos) {
        self.entries.remove_run(pos, self.stride());
    }

    /// The earliest expiry of all fields.
    pub(super) fn next_expiry(&self) -> Option<u64> {
        if !self.expiring {
            return None;
        }
        self.tuples().next()?.expiry
    }

    /// Number of fields that have expired at `now`. Visits all of them.
    pub(super) fn expired_len(&self, now: u64) -> usize {
        if !self.expiring {
            return 0;
        }
        self.tuples().take_while(|tuple| tuple.expiry.is_some_and(|at| at <= now)).count()
    }

    /// The name of the field with the earliest expiry, if it has expired at `now`.
    pub(super) fn first_expired(&self, now: u64) -> Option<Vec<u8>> {
        self.tuples()
            .next()
            .filter(|tuple| tuple.expiry.is_some_and(|at| at <= now))
            .map(|t| t.field.to_vec())
    }

    /// Converts the hash to the form with an expiry per field, if necessary.
    fn begin_expiring(&mut self) {
        if self.expiring {
            return;
        }
        let mut entries = ForwardListpack::new();
        for tuple in self.tuples() {
            entries.insert_name(None, tuple.field);
            entries.push_back(tuple.value);
            entries.push_back_int(NEVER);
        }
        *self = Packed { entries, expiring: true };
    }

    /// A listpack of fields and values without expiries.
    pub(super) fn to_pairs(&self) -> Listpack {
        let mut pairs = Listpack::new();
        for tuple in self.tuples() {
            pairs.push_back(tuple.field);
            pairs.push_back(tuple.value);
        }
        pairs
    }

    /// The first field that expires after `at` or never.
    fn first_after(&self, at: u64) -> Option<Pos> {
        self.tuples().find(|tuple| tuple.expiry.is_none_or(|other| other > at)).map(|tuple| tuple.pos)
    }

    /// Moves the allocation if `mover` wants that.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        self.entries.defragment(mover);
    }
}

fn stored(expiry: Option<u64>) -> i64 {
    expiry.map_or(NEVER, |at| i64::try_from(at).expect("an expiry is a time in milliseconds"))
}

/// A field of a packed hash and its position.
pub(super) struct Tuple<'a> {
    pub(super) pos: Pos,
    pub(super) field: Item<'a>,
    pub(super) value: Item<'a>,
    pub(super) expiry: Option<u64>,
}

impl<'a> Tuple<'a> {
    pub(super) fn field_ref(&self) -> FieldRef<'a> {
        FieldRef { field: self.field, value: self.value, expiry: self.expiry }
    }
}

/// Iterator over the fields of a packed hash.
#[derive(Clone)]
pub(super) struct Tuples<'a> {
    entries: Iter<'a, false>,
    expiring: bool,
}

impl<'a> Iterator for Tuples<'a> {
    type Item = Tuple<'a>;

    #[inline]
    fn next(&mut self) -> Option<Tuple<'a>> {
        let ((pos, field), (_, value)) = (self.entries.next()?, self.entries.next()?);
        let at = if self.expiring { self.entries.next()?.1.as_int() } else { None };
        Some(Tuple { pos, field, value, expiry: at.filter(|at| *at > NEVER).map(|at| at as u64) })
    }
}
