//! Sets, in one of three encodings.
//!
//! | encoding    | members              | converted to a larger encoding by                             |
//! |-------------|----------------------|---------------------------------------------------------------|
//! | `intset`    | integers, sorted     | adding a non-integer, or exceeding `set-max-intset-entries`   |
//! | `listpack`  | few and short        | exceeding `set-max-listpack-entries` or `-value`              |
//! | `hashtable` | any                  |                                                               |
//!
//! As in Redis, a growing set never returns to a smaller encoding. Only commands that create a new set do
//! that ([`Set::shrink_to_ints`], [`Set::pop_many`]).

mod pick;
#[cfg(test)]
mod tests;
mod value_type;

use super::Limits;
use super::blob::{self, Blob};
use super::distinct::all_differ;
use super::int::{self, IntText};
use super::intset::IntSet;
use super::listpack::{Builder, Corrupt, ForwardListpack, Item, Listpack};
use crate::table::{Cursor, Elements, Lookup, Table};

/// Maximum number of members of an intset, whatever the configuration says. As in Redis, its size must fit 32 bits.
const INTSET_ENTRIES_MAX: usize = 1 << 30;

/// A set of strings. It takes two words. The module documentation lists the encodings.
#[derive(Clone)]
pub enum Set {
    /// Encoding `intset`.
    Ints(IntSet),
    /// Encoding `listpack`. A dump converts it with [`ForwardListpack::repack`].
    Packed(ForwardListpack),
    /// Encoding `hashtable`.
    Table(Box<Elements<Blob>>),
}

const _: () = assert!(size_of::<Set>() == 16);

impl Default for Set {
    fn default() -> Set {
        Set::new()
    }
}

impl Set {
    /// An empty set in the smallest encoding.
    pub fn new() -> Set {
        Set::Ints(IntSet::new())
    }

    /// An empty set with encoding `listpack`.
    pub fn packed() -> Set {
        Set::Packed(ForwardListpack::new())
    }

    /// An empty set with encoding `hashtable` and room for `len` members.
    pub fn large(len: usize) -> Set {
        Set::Table(Box::new(Table::with_capacity(len).into()))
    }

    /// This empty set with `members`, which all differ, in the encoding that adding them one by one gives.
    pub fn filled(mut self, members: &[Item<'_>], limits: &Limits) -> Set {
        if members.len() > intset_entries(limits).max(limits.set_max_listpack_entries) {
            self = Set::large(members.len());
        } else if !matches!(self, Set::Table(_))
            && let Some(set) = Set::pack(members, limits)
        {
            return set;
        }
        members.iter().for_each(|member| _ = self.add(*member, limits));
        self
    }

    /// A set with the members of a dump. Fails if it contains duplicates.
    pub fn filled_checked(self, members: &[Item<'_>], limits: &Limits) -> Result<Set, Corrupt> {
        all_differ(members.iter().copied(), members.len())
            .then(|| self.filled(members, limits))
            .ok_or(Corrupt)
    }

    /// Packs `members` without searching for each. Returns `None` if they do not fit, or if they begin with integers,
    /// which an intset would sort.
    fn pack(members: &[Item<'_>], limits: &Limits) -> Option<Set> {
        let longest = members.iter().map(Item::text_len).max()?;
        let bytes = members.len() * (longest + 2);
        let fits = members.len() <= limits.set_max_listpack_entries
            && longest <= limits.set_max_listpack_value
            && ForwardListpack::new().would_fit(bytes);
        (fits && members[0].as_int().is_none()).then(|| {
            let mut packed = Builder::with_capacity(bytes);
            members.iter().for_each(|member| packed.push(*member));
            Set::Packed(packed.finish())
        })
    }

    /// An empty set for about `count` members, the first of which is `first`. `SADD` uses it for a new key.
    pub fn for_members(first: &[u8], count: usize, limits: &Limits) -> Set {
        if int::from_text(first).is_some() && count <= intset_entries(limits) {
            Set::new()
        } else if count <= limits.set_max_listpack_entries {
            Set::packed()
        } else {
            Set::Table(Box::default())
        }
    }

    /// Creates a set from the listpack of a dump. Fails if it is empty or contains duplicates.
    pub fn from_listpack(members: &Listpack, limits: &Limits) -> Result<Set, Corrupt> {
        if members.is_empty() || !all_differ(members.iter().map(|(_, member)| member), members.len()) {
            return Err(Corrupt);
        }
        let mut set = Set::Packed(members.repack());
        set.convert_for_len(0, limits);
        Ok(set)
    }

    /// Creates a set from the intset of a dump. Fails if it is empty.
    pub fn from_intset(members: IntSet, limits: &Limits) -> Result<Set, Corrupt> {
        if members.is_empty() {
            return Err(Corrupt);
        }
        let mut set = Set::Ints(members);
        set.convert_for_len(0, limits);
        Ok(set)
    }

    /// Converts the set to a table if it has or will have more members than its encoding allows. `more` is
    /// the expected number of members.
    pub fn convert_for_len(&mut self, more: usize, limits: &Limits) {
        let most = match self {
            Set::Ints(_) => intset_entries(limits),
            Set::Packed(_) => limits.set_max_listpack_entries,
            Set::Table(_) => return,
        };
        if self.len().max(more) > most {
            self.make_table();
        }
    }

    /// Number of members.
    pub fn len(&self) -> usize {
        match self {
            Set::Ints(ints) => ints.len(),
            Set::Packed(members) => members.len(),
            Set::Table(table) => table.len(),
        }
    }

    /// Whether there is no member.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `member` is in the set.
    pub fn contains<'a>(&self, member: impl Into<Item<'a>>) -> bool {
        let member = member.into();
        match self {
            Set::Ints(ints) => member.as_int().is_some_and(|value| ints.contains(value)),
            Set::Packed(members) => members.find(member.as_bytes(&mut IntText::default()), 0).is_some(),
            Set::Table(table) => table.get(member.as_bytes(&mut IntText::default())).is_some(),
        }
    }

    /// Adds `member`. Returns true if it is new.
    pub fn add<'a>(&mut self, member: impl Into<Item<'a>>, limits: &Limits) -> bool {
        let member = member.into();
        let mut buffer = IntText::default();
        match self {
            Set::Ints(ints) => match member.as_int() {
                Some(value) => {
                    let added = ints.add(value);
                    if ints.len() > intset_entries(limits) {
                        self.make_table();
                    }
                    added
                }
                None => {
                    self.leave_ints(member.text_len(), limits);
                    self.add(member, limits)
                }
            },
            Set::Packed(members) => {
                let text = member.as_bytes(&mut buffer);
                if members.find(text, 0).is_some() {
                    return false;
                }
                let fits = members.len() < limits.set_max_listpack_entries
                    && text.len() <= limits.set_max_listpack_value
                    && members.would_fit(text.len());
                if fits {
                    members.push_back(text);
                } else {
                    add_to(self.make_table(), text);
                }
                true
            }
            Set::Table(table) => add_to(table, member.as_bytes(&mut buffer)),
        }
    }

    /// Removes `member`. Returns true if it was in the set.
    pub fn remove<'a>(&mut self, member: impl Into<Item<'a>>) -> bool {
        let member = member.into();
        match self {
            Set::Ints(ints) => member.as_int().is_some_and(|value| ints.remove(value)),
            Set::Packed(members) => {
                let found = members.find(member.as_bytes(&mut IntText::default()), 0);
                found.map(|pos| members.remove(pos)).is_some()
            }
            Set::Table(table) => table.remove(member.as_bytes(&mut IntText::default()), |_| ()).is_some(),
        }
    }

    /// All members: an intset in ascending order, a listpack in insertion order, a table in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = Item<'_>> {
        let (ints, packed, table) = match self {
            Set::Ints(ints) => (Some(ints.iter()), None, None),
            Set::Packed(members) => (None, Some(members.iter()), None),
            Set::Table(table) => (None, None, Some(table.iter())),
        };
        let ints = ints.into_iter().flatten().map(Item::Int);
        let packed = packed.into_iter().flatten().map(|(_, member)| member);
        ints.chain(packed).chain(table.into_iter().flatten().map(|member| Item::Str(blob::bytes_of(&member))))
    }

    /// Like [`Set::iter`], in steps; see [`Table::visit`]. A compact set takes one.
    pub fn visit(&self, place: u64, mut visit: impl FnMut(Item<'_>) -> bool) -> Option<u64> {
        match self {
            Set::Table(table) => return table.visit(place, |member| visit(Item::Str(member.bytes()))),
            _ => self.iter().for_each(|member| _ = visit(member)),
        }
        None
    }

    /// One step of `SSCAN`: calls `emit` for some members and returns the next cursor, 0 at the end. A
    /// compact set is returned in a single step. For a table, the guarantees of [`Table::scan`] apply.
    pub fn scan(&self, cursor: Cursor, mut emit: impl FnMut(Item<'_>)) -> Cursor {
        match self {
            Set::Table(table) => table.scan(cursor, &mut |member| emit(Item::Str(member.bytes()))),
            _ => {
                self.iter().for_each(emit);
                0
            }
        }
    }

    /// Converts the set to an intset if all members are integers and the limits allow it. `SINTERSTORE` does
    /// this with its result.
    pub fn shrink_to_ints(&mut self, limits: &Limits) {
        if matches!(self, Set::Ints(_)) || self.len() > intset_entries(limits) {
            return;
        }
        let mut values: Vec<i64> = Vec::with_capacity(self.len());
        for member in self.iter() {
            let Some(value) = member.as_int() else { return };
            values.push(value);
        }
        values.sort_unstable();
        let mut ints = IntSet::new();
        values.into_iter().for_each(|value| assert!(ints.add(value), "a member is there once"));
        *self = Set::Ints(ints);
    }

    /// Converts an intset before a string of `length` bytes is added: to a listpack if all members fit the
    /// limits, otherwise to a table.
    fn leave_ints(&mut self, length: usize, limits: &Limits) {
        let Set::Ints(ints) = self else { return };
        let longest = ints.min().into_iter().chain(ints.max()).map(int::text_len).max().unwrap_or(0);
        let fits = ints.len() < limits.set_max_listpack_entries
            && length.max(longest) <= limits.set_max_listpack_value;
        if !fits {
            self.make_table();
            return;
        }
        let mut members = ForwardListpack::new();
        ints.iter().for_each(|value| members.push_back_int(value));
        *self = Set::Packed(members);
    }

    /// Converts the set to a table if necessary and returns the table.
    fn make_table(&mut self) -> &mut Elements<Blob> {
        if !matches!(self, Set::Table(_)) {
            let mut table = Box::new(Elements::from(Table::with_capacity(self.len())));
            for member in self.iter() {
                add_to(&mut table, member.as_bytes(&mut IntText::default()));
            }
            *self = Set::Table(table);
        }
        let Set::Table(table) = self else { unreachable!("made so above") };
        table
    }
}

/// Adds `member` to a table. Returns true if it is new.
fn add_to(table: &mut Elements<Blob>, member: &[u8]) -> bool {
    // SAFETY: no member is changed or removed.
    match unsafe { table.lookup(member) }.0 {
        Lookup::Found(_) => false,
        Lookup::Vacant(vacancy) => {
            vacancy.insert(Blob::concat(&[member]), false);
            true
        }
    }
}

fn intset_entries(limits: &Limits) -> usize {
    limits.set_max_intset_entries.min(INTSET_ENTRIES_MAX)
}
