//! Checks phrases with the places in the postings.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::expand::{Expansions, Form};
use super::pace::{Pace, Step};
use crate::index::{Ascending, Cursor, DocId, FIELD_PLACES, Index, TEXT_PLACES};

/// Where a document has one word of a phrase, in all fields.
#[derive(Default)]
pub(super) struct Places {
    all: Vec<u64>,
    passed: usize,
}

impl Places {
    #[inline]
    pub(super) fn add(&mut self, form: Form, places: Ascending<'_>) {
        places.iter().for_each(|place| self.all.push(u64::from(form.field) * FIELD_PLACES + place));
    }

    /// It moves only forward.
    #[inline]
    fn first_from(&mut self, start: u64) -> Option<u64> {
        while *self.all.get(self.passed)? < start {
            self.passed += 1;
        }
        Some(self.all[self.passed])
    }
}

/// Whether one text has all `words` with at most `slop` others between them.
pub(super) fn has_phrase(words: &mut [Places], slop: usize, in_order: bool) -> bool {
    words.iter_mut().for_each(|word| word.all.sort_unstable());
    let reach = slop.saturating_add(words.len() - 1) as u64;
    // No match begins before `start`. Each round finds the earliest end from there, and that gives a later start.
    let mut start = 0;
    loop {
        let (mut first, mut last, mut from) = (u64::MAX, 0, start);
        for word in words.iter_mut() {
            let Some(place) = word.first_from(from) else { return false };
            (first, last, from) =
                (first.min(place), last.max(place), if in_order { place + 1 } else { start });
        }
        start = last - reach.min(last % TEXT_PLACES);
        if first >= start {
            return true;
        }
    }
}

/// Reads the postings of all forms of a word side by side.
struct Reader {
    /// The forms, by the first document that each may still have.
    next: BinaryHeap<Reverse<(DocId, u32)>>,
    /// Each with the version of the index for which it is valid.
    cursors: Vec<(u64, Cursor)>,
}

/// Checks one phrase for ascending documents.
#[derive(Default)]
pub(super) struct Phrase {
    readers: Vec<Reader>,
    doc: DocId,
    places: Vec<Places>,
}

impl Phrase {
    /// The places of `words` in a document.
    #[inline]
    pub(super) fn read(
        &mut self,
        index: &Index,
        expansions: &Expansions,
        words: &[usize],
        doc: DocId,
        pace: &mut Pace<'_>,
    ) -> Step<&mut [Places]> {
        while let Some(word) = words.get(self.readers.len()) {
            let count = expansions.words[*word].forms.len();
            // One reader for each word is in proportion to the query.
            expansions.budget.take(count.saturating_sub(1) * size_of::<Cursor>())?;
            let next = (0..count as u32).map(|form| Reverse((0, form))).collect();
            self.readers.push(Reader { next, cursors: vec![Default::default(); count] });
            self.places.push(Places::default());
            pace.spend(50 + 10 * count)?;
        }
        if std::mem::replace(&mut self.doc, doc) != doc {
            for places in &mut self.places {
                places.all.clear();
                places.passed = 0;
            }
        }
        for ((word, reader), places) in words.iter().zip(&mut self.readers).zip(&mut self.places) {
            while let Some(mut next) = reader.next.peek_mut().filter(|next| next.0.0 <= doc) {
                let (at, mut cost) = (next.0.1 as usize, 60);
                let (form, (version, cursor)) = (expansions.words[*word].forms[at], &mut reader.cursors[at]);
                if *version != index.version {
                    (*version, *cursor) = (index.version, Cursor::default());
                }
                match form.term(index).and_then(|term| term.seek(cursor, doc)) {
                    Some((own, more)) if own == doc => {
                        places.add(form, more);
                        (next.0.0, cost) = (doc + 1, cost + 5 * places.all.len());
                    }
                    Some((later, _)) => next.0.0 = later,
                    None => _ = PeekMut::pop(next),
                }
                pace.spend(cost)?;
            }
        }
        Ok(&mut self.places)
    }
}
