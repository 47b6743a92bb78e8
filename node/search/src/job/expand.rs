//! Looks up the words of a query: the terms that each stands for, and the documents that have them.

use json::Budget;
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::Scope;
use super::pace::{Pace, Step};
use crate::View;
use crate::index::{Index, Term, TermId, Terms, Union};
use crate::query::{Pattern, Sieve, Word};
use crate::text::Bytes;

/// A term that a word stands for.
#[derive(Clone, Copy)]
pub(super) struct Form {
    pub(super) field: u16,
    pub(super) id: TermId,
    /// It has only the stem in common with the word.
    pub(super) is_other: bool,
}

impl Form {
    /// After a pause the term may be gone. If its number was used again, it has only documents that have changed.
    #[inline]
    pub(super) fn term(self, index: &Index) -> Option<&Term> {
        index.terms(self.field.into())?.get(self.id)
    }
}

pub(super) type Forms = SmallVec<Form, 2>;

/// For forms that are read in their order. Most have few postings, so waiting for the memory would take longest.
#[inline]
pub(super) fn prefetch(forms: &[Form], index: &Index) {
    let term = |ahead: usize| forms.get(ahead).and_then(|form| form.term(index));
    term(8).into_iter().for_each(|term| base::prefetch::read(term));
    term(4).into_iter().for_each(Term::prefetch);
}

/// The forms of a word that is no pattern.
fn look_up(word: &Word, field: usize, terms: &Terms) -> Forms {
    let form = |id, is_other| Form { field: field as u16, id, is_other };
    let exact = terms.ids.get(word.pattern.text());
    let mut forms = Forms::from_iter(exact.map(|id| form(id, false)));
    if let Pattern::Stemmed(_, stem) = &word.pattern {
        forms.extend(terms.with_stem(stem).filter(|id| Some(*id) != exact).map(|id| form(id, true)));
    }
    forms
}

/// What a word of the query stands for in an index.
pub(super) struct Expansion {
    pub(super) forms: Forms,
    pub(super) docs: RoaringBitmap,
}

/// How far the next word is.
#[derive(Default)]
struct Progress {
    fields_read: usize,
    /// For a pattern: the term of the next field with which it goes on.
    start: Option<Bytes>,
    forms: Forms,
    forms_read: usize,
    docs: Union,
}

pub(super) struct Expansions {
    /// For the words of the query.
    pub(super) words: Vec<Expansion>,
    pub(super) form_count: usize,
    /// The documents of INKEYS.
    pub(super) keys: RoaringBitmap,
    keys_read: usize,
    /// For the memory of the job, without its results.
    pub(super) budget: Budget,
    next: Progress,
}

impl Expansions {
    pub(super) fn new(Scope { request, view: View { index, .. } }: Scope<'_>) -> Expansions {
        // Each pattern may stand for all terms of the index, and each word for all documents.
        let (budget, words) = (Budget::for_each(), request.query.words.len());
        let terms: u64 = (0..index.columns.len()).filter_map(|at| Some(index.terms(at)?.count())).sum();
        budget.grant((32 * terms + 16 * index.all.len() + index.total_length) as usize + 16 * words);
        Expansions {
            words: Vec::with_capacity(words),
            form_count: 0,
            keys: RoaringBitmap::new(),
            keys_read: 0,
            budget,
            next: Progress::default(),
        }
    }

    pub(super) fn complete(
        &mut self,
        Scope { request, view: View { index, .. } }: Scope<'_>,
        pace: &mut Pace<'_>,
    ) -> Step {
        while let Some(word) = request.query.words.get(self.words.len()) {
            self.next.find_forms(word, index, pace)?;
            while let Some(form) = self.next.forms.get(self.next.forms_read) {
                self.next.forms_read += 1;
                prefetch(&self.next.forms[self.next.forms_read..], index);
                pace.spend(form.term(index).map_or(10, |term| term.add_docs_to(&mut self.next.docs)))?;
            }
            let (docs, forms) = (self.next.docs.take(), std::mem::take(&mut self.next).forms);
            let bytes = docs.serialized_size();
            self.budget.take(bytes + size_of_val(&forms[..]))?;
            self.form_count += forms.len();
            self.words.push(Expansion { forms, docs });
            pace.spend(100 + bytes)?;
        }
        while let Some(key) = request.keys.get(self.keys_read) {
            self.keys.extend(index.id_of(key));
            self.keys_read += 1;
            pace.spend(500)?;
        }
        Ok(())
    }
}

impl Progress {
    fn find_forms(&mut self, word: &Word, index: &Index, pace: &mut Pace<'_>) -> Step {
        let sieve = Sieve::of(&word.pattern);
        while let Some(&field) = word.fields.get(self.fields_read) {
            let mut cost = 300;
            match (index.terms(field), &sieve) {
                (Some(terms), Some(sieve)) => {
                    let found = |id| self.forms.push(Form { field: field as u16, id, is_other: false });
                    let start = self.start.as_deref().unwrap_or(sieve.prefix());
                    self.start = terms.ids.search(sieve, start, &mut cost, found);
                }
                (Some(terms), None) => self.forms.extend(look_up(word, field, terms)),
                (None, _) => {}
            }
            self.fields_read += usize::from(self.start.is_none());
            pace.spend(cost)?;
        }
        Ok(())
    }
}
