//! The column of a field of numbers. A place is two numbers, and is found by the first, its latitude.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::DocId;
use super::rows::slot_of;

pub(crate) struct Numbers {
    sorted: BTreeSet<(i64, DocId)>,
    values: Vec<SmallVec<[f64; 2]>>,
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
        Numbers { sorted: BTreeSet::new(), values: Vec::new(), width }
    }

    pub(super) fn set(&mut self, doc: DocId, numbers: &[f64]) {
        let old = std::mem::replace(slot_of(&mut self.values, doc), numbers.into());
        if *old != *numbers {
            old.iter()
                .step_by(self.width)
                .for_each(|number| _ = self.sorted.remove(&(ordered(*number), doc)));
            self.sorted.extend(numbers.iter().step_by(self.width).map(|number| (ordered(*number), doc)));
        }
    }

    #[inline]
    pub(crate) fn of(&self, doc: DocId) -> &[f64] {
        self.values.get(doc as usize).map_or(&[], |numbers| numbers)
    }

    /// The documents with a value in `range`; `None` if there are more than `most` values.
    pub(crate) fn within(&self, range: &RangeInclusive<f64>, most: usize) -> Option<RoaringBitmap> {
        if range.is_empty() {
            return Some(RoaringBitmap::new());
        }
        let entries = self.sorted.range((ordered(*range.start()), 0)..=(ordered(*range.end()), DocId::MAX));
        let mut docs = Vec::from_iter(entries.take(most + 1).map(|(_, doc)| *doc));
        if docs.len() > most {
            return None;
        }
        // Many are sorted faster as bits.
        if docs.len() > self.values.len() / 256 {
            let mut bits = vec![0u8; self.values.len().div_ceil(8)];
            docs.iter().for_each(|doc| bits[*doc as usize / 8] |= 1 << (doc % 8));
            return Some(RoaringBitmap::from_lsb0_bytes(0, &bits));
        }
        docs.sort_unstable();
        Some(docs.into_iter().collect())
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.sorted.pop_last().is_none() & self.values.pop().is_none()
    }
}
