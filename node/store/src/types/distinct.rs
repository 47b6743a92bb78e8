//! Tells borrowed elements apart without copying them: for unions, and to find duplicates in dumps.

use std::collections::HashMap;

use super::listpack::Item;
use crate::hash::Seeded;

/// The different elements seen so far, numbered in their order.
pub struct Distinct<'a>(HashMap<Item<'a>, usize, Seeded>);

impl<'a> Distinct<'a> {
    /// None yet, with room for `len`.
    pub fn with_capacity(len: usize) -> Distinct<'a> {
        Distinct(HashMap::with_capacity_and_hasher(len, Seeded))
    }

    /// None yet, with room for the union of collections of these lengths, as far as that is no waste if all are equal.
    pub fn for_union(lens: impl Iterator<Item = usize> + Clone) -> Distinct<'a> {
        Distinct::with_capacity(lens.clone().sum::<usize>().min(2 * lens.max().unwrap_or(0)))
    }

    /// The number of `item` if it was seen before. Otherwise it gets the next one.
    #[inline]
    pub fn seen(&mut self, item: Item<'a>) -> Option<usize> {
        let next = self.0.len();
        let number = *self.0.entry(item.as_int().map_or(item, Item::Int)).or_insert(next);
        (number < next).then_some(number)
    }
}

/// Whether no two of the `len` items are equal.
pub(super) fn all_differ<'a>(mut items: impl Iterator<Item = Item<'a>>, len: usize) -> bool {
    // A small dump may hold millions of equal elements, so the room follows those that do differ.
    let mut distinct = Distinct::with_capacity(len.min(1024));
    items.all(|item| distinct.seen(item).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_equals_its_text() {
        let mut distinct = Distinct::with_capacity(0);
        let items = [Item::Str(b"07"), Item::Int(7), Item::Str(b"7"), Item::Str(b"07")];
        assert_eq!(items.map(|item| distinct.seen(item)), [None, None, Some(1), Some(0)]);
    }
}
