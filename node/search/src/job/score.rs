//! Scores. They depend on the documents of all cores, so the cores first add up their [`Statistics`].
//!
//! A batch of documents is scored one word after the other. So the cost is that of the postings which they have, and not
//! the number of documents times the number of words.

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::Scope;
use super::expand::{Expansions, Form, prefetch};
use super::pace::{Pace, Step};
use crate::View;
use crate::index::{Cursor, DocId};
use crate::request::Scorer;
use crate::schema::Kind;

/// The usual constants of BM25.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// How much another form of a word counts, beside the form in the query.
const OTHER_FORM: f64 = 0.5;

/// The most documents of a batch.
const BATCH_MAX: usize = if cfg!(test) { 50 } else { 4096 };

/// What scores need to know of all documents.
#[derive(Clone, Default)]
pub struct Statistics {
    pub(crate) documents: u64,
    pub(crate) words: u64,
    /// For each word of the query, the number of documents that have it.
    pub(crate) having: Vec<u64>,
}

impl Statistics {
    /// Adds those of another core.
    pub fn add(&mut self, other: Statistics) {
        self.having.resize(other.having.len().max(self.having.len()), 0);
        self.having.iter_mut().zip(other.having).for_each(|(own, more)| *own += more);
        (self.documents, self.words) = (self.documents + other.documents, self.words + other.words);
    }
}

/// Makes the statistics of one core.
#[derive(Default)]
pub(super) struct Census {
    having: Vec<u64>,
    /// For the next word: the first document that is not counted yet, and the count so far.
    next: (DocId, u64),
    /// For each document, whether the user may read it, if that was asked.
    readable: Vec<Option<bool>>,
}

impl Census {
    pub(super) fn take(
        &mut self,
        scope: Scope<'_>,
        expansions: &Expansions,
        pace: &mut Pace<'_>,
    ) -> Step<Statistics> {
        let Scope { request, view: View { index, .. } } = scope;
        while let Some(word) = expansions.words.get(self.having.len()).filter(|_| request.scorer.is_some()) {
            let count = match scope.filter {
                _ if !request.query.words[self.having.len()].is_text => 0,
                None => word.docs.len(),
                // Otherwise the score of a user's own document would tell whether others have a word.
                Some(may_read) => {
                    for id in word.docs.range(self.next.0..) {
                        self.readable.resize(self.readable.len().max(id as usize + 1), None);
                        let is_readable = *self.readable[id as usize].get_or_insert_with(|| {
                            pace.note(200);
                            index.find_doc(id).is_some_and(|doc| may_read(doc.key()))
                        });
                        self.next = (id + 1, self.next.1 + u64::from(is_readable));
                        pace.spend(5)?;
                    }
                    std::mem::take(&mut self.next).1
                }
            };
            self.having.push(count);
            pace.spend(10)?;
        }
        self.readable = Vec::new();
        Ok(Statistics { documents: index.all.len(), words: index.total_length, having: self.having.clone() })
    }
}

/// The score of one word in one document.
#[derive(Clone, Copy)]
pub(super) struct Formula<'a> {
    pub(super) scope: Scope<'a>,
    pub(super) statistics: &'a Statistics,
}

impl Formula<'_> {
    /// What one occurrence adds to the frequency of its word.
    pub(super) fn weight(self, form: Form) -> f64 {
        match self.scope.request.definition.fields[usize::from(form.field)].kind {
            Kind::Text { weight } if form.is_other => weight * OTHER_FORM,
            Kind::Text { weight } => weight,
            _ => 0.0,
        }
    }

    /// The part that depends only on the word.
    pub(super) fn rarity(self, word: usize) -> f64 {
        // Documents may have been deleted while they were counted.
        let all = self.statistics.documents.max(1) as f64;
        let having = self.statistics.having.get(word).map_or(1.0, |count| (*count as f64).clamp(1.0, all));
        match self.scope.request.scorer {
            Some(Scorer::Bm25) => ((all - having + 0.5) / (having + 0.5)).ln_1p(),
            Some(Scorer::TfIdf | Scorer::TfIdfByLength) => (1.0 + all / having).log2(),
            _ => 1.0,
        }
    }

    /// The part that depends only on the document.
    #[inline]
    pub(super) fn norm(self, id: DocId) -> f64 {
        match (self.scope.request.scorer, self.scope.index.find_doc(id)) {
            (Some(Scorer::Bm25), Some(doc)) => {
                let (all, words) =
                    (self.statistics.documents.max(1) as f64, self.statistics.words.max(1) as f64);
                K1 * (1.0 - B + B * (f64::from(doc.length) * all / words))
            }
            (Some(Scorer::TfIdf), Some(doc)) => doc.peak.max(1).into(),
            (Some(Scorer::TfIdfByLength), Some(doc)) => doc.length.max(1).into(),
            _ => 1.0,
        }
    }

    #[inline]
    pub(super) fn score(self, frequency: f64, rarity: f64, norm: f64) -> f64 {
        match self.scope.request.scorer {
            Some(Scorer::Bm25) => rarity * frequency * (K1 + 1.0) / (frequency + norm),
            _ => frequency / norm * rarity,
        }
    }
}

/// A node of the query that adds to the score of its parent. In a list of them, it follows its children.
pub(super) struct Addend {
    pub(super) source: Source,
    pub(super) depth: usize,
    /// The parent takes the best score of its children, and not their sum.
    pub(super) competes: bool,
}

pub(super) enum Source {
    /// With the next document that each form may have, so that a batch skips most rare ones.
    Word(usize, SmallVec<DocId, 4>),
    Children {
        weight: f64,
        only: Option<RoaringBitmap>,
    },
}

/// A number for each document of a batch, and the places of those that may not be zero.
struct Sums {
    values: Vec<f64>,
    used: Vec<u16>,
}

impl Sums {
    #[inline]
    fn add(&mut self, at: usize, value: f64, competes: bool) {
        let own = &mut self.values[at];
        if *own == 0.0 {
            self.used.push(at as u16);
        }
        *own = if competes { own.max(value) } else { *own + value };
    }
}

/// The scores of some documents.
#[derive(Default)]
pub(super) struct Batch {
    /// Ascending.
    ids: Vec<DocId>,
    /// For each number from the first document to the last: how many are before it. Empty if they are far apart.
    places: Vec<u16>,
    norms: Vec<f64>,
    /// For each depth. A word collects its frequencies one level below itself.
    sums: Vec<Sums>,
    /// The addend, the form of its word, and the place in `ids` with which it goes on.
    next: (usize, usize, usize),
}

impl Batch {
    /// Takes the first of `ids`.
    pub(super) fn new(formula: Formula<'_>, ids: impl Iterator<Item = DocId>, pace: &mut Pace<'_>) -> Batch {
        let ids = Vec::from_iter(ids.take(base::probe::limit(BATCH_MAX, 8)));
        let mut places = Vec::new();
        if let [first, .., last] = ids[..]
            && ((last - first) as usize) < 32 * ids.len()
        {
            places = vec![0; (last - first) as usize + 2];
            ids.iter().for_each(|id| places[(id - first) as usize + 1] = 1);
            let mut before = 0;
            places.iter_mut().for_each(|place| (*place, before) = (before + *place, before + *place));
        }
        pace.note(20 * ids.len());
        Batch { norms: ids.iter().map(|id| formula.norm(*id)).collect(), ids, places, ..Batch::default() }
    }

    pub(super) fn last(&self) -> Option<DocId> {
        self.ids.last().copied()
    }

    /// The number of its documents before this one, which is known to be `least` or more.
    #[inline]
    fn place(&self, id: DocId, least: usize) -> usize {
        match self.places.get(id.wrapping_sub(self.ids[0]) as usize) {
            Some(place) => (*place).into(),
            None if self.ids.get(least).is_none_or(|next| *next >= id) => least,
            None => least + self.ids[least..].partition_point(|own| *own < id),
        }
    }

    /// The score of one of its documents, when it is complete.
    #[inline]
    pub(super) fn score(&self, id: DocId) -> Option<f64> {
        let (sums, at) = (self.sums.first()?, self.place(id, 0));
        (self.ids.get(at) == Some(&id)).then(|| sums.values[at])
    }

    pub(super) fn complete(
        &mut self,
        formula: Formula<'_>,
        expansions: &Expansions,
        addends: &mut [Addend],
        pace: &mut Pace<'_>,
    ) -> Step {
        let Some(last) = self.last() else { return Ok(()) };
        while let Some(Addend { source, depth, competes }) = addends.get_mut(self.next.0) {
            while self.sums.len() < *depth + 2 {
                self.sums.push(Sums {
                    values: vec![0.0; self.ids.len()],
                    used: Vec::with_capacity(self.ids.len()),
                });
            }
            if let Source::Word(word, ahead) = source {
                let forms = &expansions.words[*word].forms;
                if ahead.is_empty() {
                    *ahead = std::iter::repeat_n(0, forms.len()).collect();
                    expansions.budget.take(if ahead.spilled() { size_of_val(&ahead[..]) } else { 0 })?;
                }
                while let Some(skipped) = ahead[self.next.1..].iter().position(|next| *next <= last) {
                    self.next.1 += skipped;
                    prefetch(&forms[self.next.1..], formula.scope.index);
                    ahead[self.next.1] = self.count(formula, forms[self.next.1], *depth + 1, pace)?;
                    self.next = (self.next.0, self.next.1 + 1, 0);
                    pace.spend(100 + skipped)?;
                }
            }
            let [sums, Sums { values, used }, ..] = &mut self.sums[*depth..] else {
                unreachable!("both were added")
            };
            let cost = 10 + 5 * used.len();
            let is_empty = used.is_empty();
            let below = used.drain(..).map(usize::from).map(|at| (at, std::mem::take(&mut values[at])));
            match source {
                _ if is_empty => {}
                Source::Word(word, _) => {
                    let rarity = formula.rarity(*word);
                    below.for_each(|(at, count)| {
                        sums.add(at, formula.score(count, rarity, self.norms[at]), *competes)
                    });
                }
                Source::Children { weight, only } => below
                    .filter(|(at, _)| only.as_ref().is_none_or(|only| only.contains(self.ids[*at])))
                    .for_each(|(at, score)| sums.add(at, *weight * score, *competes)),
            }
            self.next = (self.next.0 + 1, 0, 0);
            pace.spend(cost)?;
        }
        Ok(())
    }

    /// Adds how often each document has a form. It reads only the blocks that may have one of them. Returns the first
    /// later document that may have it.
    fn count(&mut self, formula: Formula<'_>, form: Form, depth: usize, pace: &mut Pace<'_>) -> Step<DocId> {
        let Some(term) = form.term(formula.scope.index) else { return Ok(DocId::MAX) };
        let (weight, mut cursor) = (formula.weight(form), Cursor::default());
        while let Some(&from) = self.ids.get(self.next.2) {
            let (mut at, mut last) = (self.next.2, None);
            for (id, places) in term.some_from(&mut cursor, from) {
                (at, last) = (self.place(id, at), Some(id));
                match self.ids.get(at) {
                    Some(own) if *own == id => {
                        self.sums[depth].add(at, weight * places.count() as f64, false)
                    }
                    Some(_) => {}
                    None => return Ok(id),
                }
            }
            let Some(last) = last else { return Ok(DocId::MAX) };
            self.next.2 = self.place(last + 1, at);
            pace.spend(300)?;
        }
        Ok(self.last().map_or(0, |last| last + 1))
    }
}
