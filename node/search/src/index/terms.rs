//! The column of a field of words or tags.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::DocId;
use super::rows::slot_of;
use crate::text::{Bytes, Language, STEMMED_MIN};

/// The number of a word or a tag within its column.
pub(crate) type TermId = u32;

/// It stands between the words of two texts, so that no phrase spans them.
pub(crate) const GAP: TermId = TermId::MAX;

#[derive(Default)]
struct Term {
    text: Arc<[u8]>,
    docs: RoaringBitmap,
}

#[derive(Default)]
pub(crate) struct Terms {
    ids: BTreeMap<Arc<[u8]>, TermId>,
    terms: Vec<Term>,
    free: Vec<TermId>,
    /// The terms of each document, in their order. Phrases and frequencies are read from these.
    sequences: Vec<SmallVec<[TermId; 4]>>,
    /// `None` without stemming.
    language: Option<Language>,
    /// For a stem: the other words that have it.
    forms: BTreeMap<Bytes, SmallVec<[TermId; 4]>>,
}

fn sorted(sequence: &[TermId]) -> SmallVec<[TermId; 16]> {
    let mut ids: SmallVec<_> = sequence.iter().copied().filter(|id| *id != GAP).collect();
    ids.sort_unstable();
    ids
}

impl Terms {
    pub(super) fn new(language: Option<Language>) -> Terms {
        Terms { language, ..Terms::default() }
    }

    /// The number of different terms.
    pub(crate) fn count(&self) -> u64 {
        self.ids.len() as u64
    }

    /// Replaces the terms of a document. Returns their number, and how often the most frequent one occurs.
    pub(super) fn set(&mut self, doc: DocId, terms: &[Option<Bytes>]) -> (u32, u32) {
        let sequence: SmallVec<_> =
            terms.iter().map(|term| term.as_ref().map_or(GAP, |term| self.intern(term))).collect();
        let new = sorted(&sequence);
        let old = sorted(&std::mem::replace(slot_of(&mut self.sequences, doc), sequence));
        let only_in = |one: &[TermId], other: &[TermId]| {
            Vec::from_iter(
                one.chunk_by(TermId::eq).map(|run| run[0]).filter(|id| other.binary_search(id).is_err()),
            )
        };
        only_in(&new, &old).into_iter().for_each(|id| _ = self.terms[id as usize].docs.insert(doc));
        only_in(&old, &new).into_iter().for_each(|id| self.remove(id, doc));
        (new.len() as u32, new.chunk_by(TermId::eq).map(<[TermId]>::len).max().unwrap_or(0) as u32)
    }

    fn other_stem(&self, word: &[u8]) -> Option<Bytes> {
        self.language
            .filter(|_| word.len() >= STEMMED_MIN)
            .map(|language| language.stem(word))
            .filter(|stem| **stem != *word)
    }

    fn intern(&mut self, text: &[u8]) -> TermId {
        if let Some(id) = self.ids.get(text) {
            return *id;
        }
        let (id, text) = (self.free.pop().unwrap_or(self.terms.len() as TermId), Arc::<[u8]>::from(text));
        if let Some(stem) = self.other_stem(&text) {
            self.forms.entry(stem).or_default().push(id);
        }
        slot_of(&mut self.terms, id).text = text.clone();
        self.ids.insert(text, id);
        id
    }

    fn remove(&mut self, id: TermId, doc: DocId) {
        let term = &mut self.terms[id as usize];
        term.docs.remove(doc);
        if !term.docs.is_empty() {
            return;
        }
        let text = std::mem::take(term).text;
        self.ids.remove(&text);
        self.free.push(id);
        if let Some(stem) = self.other_stem(&text)
            && let Some(mut forms) = self.forms.remove(&stem)
        {
            forms.retain(|form| *form != id);
            self.forms.extend((!forms.is_empty()).then_some((stem, forms)));
        }
    }

    pub(crate) fn id_of(&self, text: &[u8]) -> Option<TermId> {
        self.ids.get(text).copied()
    }

    /// The words with this stem, including the stem itself. There are none without stemming.
    pub(crate) fn with_stem(&self, stem: &[u8]) -> impl Iterator<Item = TermId> {
        self.forms.get(stem).into_iter().flatten().copied().chain(self.language.and(self.id_of(stem)))
    }

    pub(crate) fn beginning_with(&self, prefix: &[u8]) -> impl Iterator<Item = (&[u8], TermId)> {
        let later = self.ids.range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        later.map(|(text, id)| (&text[..], *id)).take_while(move |(text, _)| text.starts_with(prefix))
    }

    pub(crate) fn docs(&self, id: TermId) -> &RoaringBitmap {
        &self.terms[id as usize].docs
    }

    pub(crate) fn sequence(&self, doc: DocId) -> &[TermId] {
        self.sequences.get(doc as usize).map_or(&[], |sequence| sequence)
    }

    /// Frees a few allocations. Returns true if there were none.
    pub(super) fn drain(&mut self) -> bool {
        (_, _) = (self.ids.pop_last(), self.forms.pop_last());
        self.terms.pop().is_none() & self.sequences.pop().is_none()
    }
}
