//! The column of a field of numbers. A place is two numbers, and is found by the first, its latitude.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};

use smallvec::SmallVec;

use super::DocId;
use super::table::Table;

/// A value as an [`ordered`] integer, and its document.
pub(crate) type NumberEntry = (i64, DocId);

pub(crate) struct Numbers {
    sorted: BTreeSet<NumberEntry>,
    values: Table<SmallVec<f64, 2>>,
    /// How many numbers make one value.
    width: usize,
}

/// An integer that has the order of the number.
fn ordered(number: f64) -> i64 {
    // The sum makes a zero positive.
    let bits = (number + 0.0).to_bits() as i64;
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

impl Numbers {
    pub(super) fn new(width: usize) -> Numbers {
        Numbers { sorted: BTreeSet::new(), values: Table::default(), width }
    }

    pub(super) fn set(&mut self, doc: DocId, numbers: &[f64]) {
        let old = if numbers.is_empty() {
            self.values.remove(doc)
        } else {
            self.values.insert(doc, numbers.into())
        };
        let old = old.unwrap_or_default();
        if *old != *numbers {
            old.iter()
                .step_by(self.width)
                .for_each(|number| _ = self.sorted.remove(&(ordered(*number), doc)));
            self.sorted.extend(numbers.iter().step_by(self.width).map(|number| (ordered(*number), doc)));
        }
    }

    #[inline]
    pub(crate) fn of(&self, doc: DocId) -> &[f64] {
        self.values.get(doc).map_or(&[], |numbers| numbers)
    }

    /// The values in `range`, ascending, from the first one `after` an earlier one.
    pub(crate) fn within(
        &self,
        range: &RangeInclusive<f64>,
        after: Option<NumberEntry>,
    ) -> impl Iterator<Item = NumberEntry> {
        let start = after.map_or(Bound::Included((ordered(*range.start()), 0)), Bound::Excluded);
        let end = ordered(*range.end());
        self.sorted.range((start, Bound::Unbounded)).copied().take_while(move |(value, _)| *value <= end)
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.sorted.pop_last().is_none() & self.values.drain()
    }
}
