//! Hashes: fields with values. Each field may have its own expiry.
//!
//! | encoding     | fields                                                                        |
//! |--------------|-------------------------------------------------------------------------------|
//! | `listpack`   | within `hash-max-listpack-entries` and `-value`, none ever had an expiry      |
//! | `listpackex` | within the same limits, at least one has or had an expiry                     |
//! | `hashtable`  | any                                                                           |
//!
//! A hash that exceeds the limits becomes a `hashtable` and never changes back.
//!
//! An expired field is invisible to readers at once, but it is freed later, by [`Hash::expire_fields`]. So
//! all functions that read fields take the current time `now` (Unix time in ms). Pass [`ALL`] to include
//! expired fields.

mod decode;
mod field;
mod large;
mod packed;
mod pick;
mod template;
#[cfg(test)]
mod tests;
mod value_type;

use self::large::Large;
use self::packed::Packed;
pub use self::template::Templates;
use super::Limits;
use super::listpack::{Corrupt, Item, Listpack};
use crate::table::Cursor;

/// A value for `now` that includes expired fields, for dumps, copies and counts of stored fields.
pub const ALL: u64 = 0;

/// A hash. It takes two words.
#[derive(Clone)]
pub struct Hash(Form);

#[derive(Clone)]
enum Form {
    Packed(Packed),
    Large(Box<Large>),
}

const _: () = assert!(size_of::<Hash>() == 16);

/// A borrowed field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldRef<'a> {
    /// The name.
    pub field: Item<'a>,
    /// The value.
    pub value: Item<'a>,
    /// The expiry time (Unix time in ms).
    pub expiry: Option<u64>,
}

impl FieldRef<'_> {
    fn is_alive(&self, now: u64) -> bool {
        self.expiry.is_none_or(|at| at > now)
    }
}

/// How setting a field changes its expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// An existing field keeps its expiry; a new one gets none.
    Keep,
    /// The field never expires.
    Never,
    /// The field expires at this Unix time in ms, which must not be 0.
    At(u64),
}

impl Expiry {
    /// The new expiry of a field. `before` is the field's current state, or `None` if it is missing or expired.
    fn apply(self, before: Option<FieldRef<'_>>) -> Option<u64> {
        match self {
            Expiry::Keep => before.and_then(|field| field.expiry),
            Expiry::Never => None,
            Expiry::At(at) => Some(at),
        }
    }
}

impl Default for Hash {
    fn default() -> Hash {
        Hash::new()
    }
}

impl Hash {
    /// An empty hash in the smallest encoding.
    pub fn new() -> Hash {
        Hash(Form::Packed(Packed::new()))
    }

    /// An empty hash with encoding `hashtable` and room for `len` fields.
    pub fn large(len: usize) -> Hash {
        Hash(Form::Large(Box::new(Large::with_capacity(len))))
    }

    /// Creates a hash from the listpack of a dump. If `expiring` is set, the listpack holds triplets of
    /// field, value and expiry (0: never), ordered by expiry; otherwise pairs. Fails if it is empty or
    /// contains a field twice.
    pub fn from_listpack(entries: &Listpack, expiring: bool, limits: &Limits) -> Result<Hash, Corrupt> {
        let mut hash = Hash(Form::Packed(Packed::from_listpack(entries, expiring)?));
        hash.convert_for_len(hash.len(ALL), limits);
        Ok(hash)
    }

    /// The listpack for a dump of a packed hash, and whether it holds triplets. It does only while a field
    /// has an expiry, whatever the encoding in memory.
    pub fn to_listpack(&self) -> Option<(Listpack, bool)> {
        match &self.0 {
            Form::Packed(packed) if packed.is_expiring() && packed.next_expiry().is_none() => {
                Some((packed.to_pairs(), false))
            }
            Form::Packed(packed) => Some((packed.entries().repack(), packed.is_expiring())),
            Form::Large(_) => None,
        }
    }

    /// Converts the hash to a table if it has or will have `fields` fields and that exceeds the limit of a packed hash.
    pub fn convert_for_len(&mut self, fields: usize, limits: &Limits) {
        if fields > limits.hash_max_listpack_entries {
            self.make_large();
        }
    }

    /// Number of fields that have not expired. Takes time proportional to the number of expired fields.
    pub fn len(&self, now: u64) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.len() - packed.expired_len(now),
            Form::Large(large) => large.len() - large.expired_len(now),
        }
    }

    /// Whether the hash stores no field at all, not even an expired one.
    pub fn is_empty(&self) -> bool {
        self.len(ALL) == 0
    }

    /// The field with this name, unless it has expired.
    pub fn get(&self, field: &[u8], now: u64) -> Option<FieldRef<'_>> {
        let found = match &self.0 {
            Form::Packed(packed) => packed.find(field).map(|tuple| tuple.field_ref()),
            Form::Large(large) => large.find(field),
        };
        found.filter(|found| found.is_alive(now))
    }

    /// [`Hash::get`] for each of `fields`. Clients usually ask for fields in the order in which they set them, so in
    /// a packed hash each search begins where the previous one ended.
    pub fn get_each(&self, fields: &[&[u8]], now: u64, mut each: impl FnMut(Option<FieldRef<'_>>)) {
        let Form::Packed(packed) = &self.0 else {
            return fields.iter().for_each(|field| each(self.get(field, now)));
        };
        let mut last = packed.entries().first();
        for field in fields {
            let found = last.and_then(|last| packed.find_around(last, field));
            last = found.as_ref().map(|tuple| tuple.pos).or(last);
            each(found.map(|tuple| tuple.field_ref()).filter(|found| found.is_alive(now)));
        }
    }

    /// Whether `field` has expired at `now` but is still stored.
    pub fn has_expired(&self, field: &[u8], now: u64) -> bool {
        self.next_expiry().is_some_and(|at| at <= now)
            && self.get(field, ALL).is_some_and(|found| !found.is_alive(now))
    }

    /// Sets `field` to `value`. Returns true if the field is new.
    pub fn set(&mut self, field: &[u8], value: &[u8], expiry: Expiry, now: u64, limits: &Limits) -> bool {
        let fits = field.len().max(value.len()) <= limits.hash_max_listpack_value;
        if !fits || !self.has_room(field.len() + value.len()) {
            self.make_large();
        }
        let mut is_new = true;
        let mut apply = |before: Option<FieldRef<'_>>| {
            let before = before.filter(|before| before.is_alive(now));
            is_new = before.is_none();
            expiry.apply(before)
        };
        match &mut self.0 {
            Form::Large(large) => large.set(field, value, apply),
            Form::Packed(packed) => {
                let found = packed.find(field).map(|tuple| (tuple.pos, tuple.field_ref()));
                let expiry = apply(found.map(|(_, before)| before));
                match found.map(|(pos, _)| pos) {
                    Some(pos) => packed.update(pos, value, expiry),
                    None => packed.insert(field, value, expiry),
                }
            }
        }
        if let Form::Packed(packed) = &self.0 {
            self.convert_for_len(packed.len(), limits);
        }
        is_new
    }

    /// Sets or clears the expiry of `field`. Returns false if the field does not exist.
    pub fn set_expiry(&mut self, field: &[u8], expiry: Option<u64>, now: u64) -> bool {
        if self.get(field, now).is_none() {
            return false;
        }
        match &mut self.0 {
            Form::Large(large) => large.set_expiry(field, expiry),
            Form::Packed(packed) => packed.find(field).map(|tuple| tuple.pos).is_some_and(|pos| {
                packed.set_expiry(pos, expiry);
                true
            }),
        }
    }

    /// Removes `field`. Returns false if it does not exist. Expired fields are left to
    /// [`Self::expire_fields`], so that their deletion is always reported in the same way.
    pub fn remove(&mut self, field: &[u8], now: u64) -> bool {
        if self.get(field, now).is_none() {
            return false;
        }
        match &mut self.0 {
            Form::Large(large) => large.remove(field),
            Form::Packed(packed) => packed.find(field).map(|tuple| tuple.pos).is_some_and(|pos| {
                packed.remove(pos);
                true
            }),
        }
    }

    /// The earliest expiry of all stored fields, including expired ones.
    pub fn next_expiry(&self) -> Option<u64> {
        match &self.0 {
            Form::Packed(packed) => packed.next_expiry(),
            Form::Large(large) => large.next_expiry(),
        }
    }

    /// Frees up to `max` fields that have expired at `now`, in the order of their expiry. Calls `freed` with
    /// each name and returns their number.
    pub fn expire_fields(&mut self, now: u64, max: usize, mut freed: impl FnMut(&[u8])) -> usize {
        let mut count = 0;
        while count < max {
            let name = match &self.0 {
                Form::Packed(packed) => packed.first_expired(now),
                Form::Large(large) => large.first_expired(now),
            };
            let Some(name) = name else { break };
            self.remove(&name, ALL);
            freed(&name);
            count += 1;
        }
        count
    }

    /// All fields that have not expired. The order has no meaning in a large hash.
    pub fn iter(&self, now: u64) -> impl Iterator<Item = FieldRef<'_>> {
        let (packed, large) = match &self.0 {
            Form::Packed(packed) => (Some(packed.tuples().map(|tuple| tuple.field_ref())), None),
            Form::Large(large) => (None, Some(large.iter())),
        };
        let all = packed.into_iter().flatten().chain(large.into_iter().flatten());
        all.filter(move |field| field.is_alive(now))
    }

    /// Like [`Hash::iter`], in steps; see [`Table::visit`](crate::table::Table::visit). A packed hash takes one.
    pub fn visit(&self, place: u64, now: u64, mut visit: impl FnMut(FieldRef<'_>) -> bool) -> Option<u64> {
        let mut visit = |field: FieldRef<'_>| !field.is_alive(now) || visit(field);
        match &self.0 {
            Form::Large(large) => return large.table().visit(place, |field| visit(field.as_ref())),
            Form::Packed(packed) => packed.tuples().for_each(|tuple| _ = visit(tuple.field_ref())),
        }
        None
    }

    /// One step of `HSCAN`: calls `emit` for some fields and returns the next cursor, 0 at the end. A packed
    /// hash is returned in a single step. For a table, the guarantees of
    /// [`Table::scan`](crate::table::Table::scan) apply.
    pub fn scan(&self, cursor: Cursor, now: u64, mut emit: impl FnMut(FieldRef<'_>)) -> Cursor {
        match &self.0 {
            Form::Large(large) => large.scan(cursor, |field| {
                if field.is_alive(now) {
                    emit(field);
                }
            }),
            Form::Packed(_) => {
                self.iter(now).for_each(emit);
                0
            }
        }
    }

    /// Whether a packed hash may grow by `extra` bytes. Always true for a table.
    fn has_room(&self, extra: usize) -> bool {
        match &self.0 {
            Form::Packed(packed) => packed.entries().would_fit(extra),
            Form::Large(_) => true,
        }
    }

    fn make_large(&mut self) {
        if let Form::Packed(packed) = &self.0 {
            self.0 = Form::Large(Box::new(packed.tuples().map(|tuple| tuple.field_ref()).collect()));
        }
    }
}
