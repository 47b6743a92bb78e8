//! The column of a field of words or tags.

use smallvec::SmallVec;

use super::DocId;
use super::dictionary::{Dictionary, head};
use super::packed::Ascending;
use super::postings::Term;
use super::table::Table;
use crate::text::{Bytes, Language, STEMMED_MIN};

/// The number of a word or a tag within its column. It is used again when no document has the term.
pub(crate) type TermId = u32;

/// A field may have several texts, and no phrase spans them. The places of each begin at a multiple of this.
pub(crate) const TEXT_PLACES: u64 = 1 << 30;

/// All places of a field are below this.
pub(crate) const FIELD_PLACES: u64 = 1 << 54;

#[derive(Default)]
pub(crate) struct Terms {
    pub(crate) ids: Dictionary,
    terms: Table<Term>,
    count: u64,
    /// The different terms of each document, as [`Ascending`].
    of_docs: Table<SmallVec<u8, 8>>,
    /// Tags have none.
    has_places: bool,
    /// `None` without stemming.
    language: Option<Language>,
    /// The words that differ from their stem, by [`form_name`].
    forms: Dictionary,
}

/// Only UTF-8 is stemmed, and that never has the byte between the two.
fn form_name(stem: &[u8], word: &[u8]) -> Bytes {
    stem.iter().chain(&[0xFF]).chain(word).copied().collect()
}

impl Terms {
    pub(super) fn of_words(language: Option<Language>) -> Terms {
        Terms { language, has_places: true, ..Terms::default() }
    }

    /// The number of different terms.
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Replaces the terms of a document. Returns their number, and how often the most frequent one occurs.
    pub(super) fn set(&mut self, doc: DocId, terms: &[Option<Bytes>]) -> (u32, u32) {
        let (mut sorted, mut place) = (Vec::with_capacity(terms.len()), 0u64);
        for term in terms {
            sorted.extend(term.as_ref().map(|text| ((head(text), &text[..]), place)));
            let ends_text = term.is_none() && place < FIELD_PLACES / 2;
            place = if ends_text { place.next_multiple_of(TEXT_PLACES) } else { place + 1 };
        }
        sorted.sort_unstable();
        let runs = || sorted.chunk_by(|one, other| one.0 == other.0);
        let mut ids = Vec::from_iter(runs().map(|run| self.intern(run[0].0.1)));
        self.prefetch(&ids, doc);
        let (buffer, mut peak) = (&mut Vec::new(), 0);
        for (run, id) in runs().zip(&ids) {
            let places = run.iter().filter(|_| self.has_places).map(|(_, place)| *place);
            let places = Ascending::write(buffer, places);
            self.terms.get_mut(*id).expect("it was just looked up").set(doc, Some(places));
            peak = peak.max(run.len());
        }
        ids.sort_unstable();
        let lost = Vec::from_iter(self.of(doc).filter(|id| ids.binary_search(id).is_err()));
        self.prefetch(&lost, doc);
        lost.into_iter().for_each(|id| self.remove(id, doc));
        match Ascending::write(buffer, ids.into_iter().map(u64::from)).0 {
            [] => self.of_docs.remove(doc),
            packed => self.of_docs.insert(doc, SmallVec::from(packed)),
        };
        (sorted.len() as u32, peak as u32)
    }

    /// The terms of a document are all over the memory. This way the CPU waits for many of them at once.
    fn prefetch(&self, ids: &[TermId], doc: DocId) {
        let terms = SmallVec::<_, 8>::from_iter(ids.iter().filter_map(|id| self.get(*id)));
        terms.iter().for_each(|term| base::prefetch::read(*term));
        terms.iter().for_each(|term| term.prefetch());
        terms.iter().for_each(|term| term.prefetch_block(doc));
    }

    fn intern(&mut self, text: &[u8]) -> TermId {
        if let Some(id) = self.ids.get(text) {
            return id;
        }
        let stem = self.language.filter(|_| text.len() >= STEMMED_MIN).map(|language| language.stem(text));
        let stem = stem.filter(|stem| **stem != *text && !stem.is_empty());
        let id = self.terms.add(Term::new(text, stem.as_deref()));
        self.ids.insert(text, id);
        self.count += 1;
        if let Some(stem) = stem {
            self.forms.insert(&form_name(&stem, text), id);
        }
        id
    }

    fn remove(&mut self, id: TermId, doc: DocId) {
        let term = self.terms.get_mut(id).expect("the document has it");
        term.set(doc, None);
        if term.is_unused() {
            self.ids.remove(term.text());
            self.count -= 1;
            if let Some(stem) = term.stem() {
                self.forms.remove(&form_name(stem, term.text()));
            }
            self.terms.remove(id);
        }
    }

    /// `None` if no document has it any more.
    #[inline]
    pub(crate) fn get(&self, id: TermId) -> Option<&Term> {
        self.terms.get(id)
    }

    pub(super) fn last_id(&self) -> Option<TermId> {
        self.terms.last()
    }

    /// The different terms of a document.
    pub(crate) fn of(&self, doc: DocId) -> impl Iterator<Item = TermId> {
        Ascending(self.of_docs.get(doc).map_or(&[], |packed| packed)).iter().map(|id| id as TermId)
    }

    /// The words with this stem, including the stem itself. There are none without stemming.
    pub(crate) fn with_stem(&self, stem: &[u8]) -> impl Iterator<Item = TermId> {
        self.language
            .and_then(|_| self.ids.get(stem))
            .into_iter()
            .chain(self.forms.beginning_with(form_name(stem, b"")))
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        self.terms.last().and_then(|last| self.terms.get_mut(last)).is_none_or(Term::drain)
            && self.terms.drain() & self.of_docs.drain() & self.ids.drain() & self.forms.drain()
    }
}
