//! Judges one document as it is now. That is for a document that has changed since the words were looked up, and for the
//! scores of KNN.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use super::Scope;
use super::expand::{Expansions, Form};
use super::pace::{Pace, Step};
use super::phrase::{Places, has_phrase};
use super::score::Formula;
use super::select::{ROUNDS, round_of};
use crate::View;
use crate::index::{Ascending, Cursor, DocId, head};
use crate::query::{Node, Pattern, Sieve, Verdict};
use crate::request::Scorer;
use crate::text::Bytes;

/// Whether a document passes a condition on numbers, places or vectors.
#[inline]
pub(super) fn has_value(scope: Scope<'_>, node: &Node, id: DocId) -> bool {
    match node {
        Node::Range(field, range) => {
            scope.index.numbers(*field).of(id).iter().any(|number| range.contains(number))
        }
        Node::Circle(field, circle) => {
            let places = scope.index.numbers(*field).of(id).as_chunks().0;
            places.iter().any(|[latitude, longitude]| circle.contains(*latitude, *longitude))
        }
        Node::Near(target, radius) => scope.is_near(*target, *radius, id),
        _ => unreachable!("the others have no values"),
    }
}

/// Leads from the terms of a document to the words of a query, so that a long query needs no lookup for each word.
#[derive(Default)]
pub(super) struct Glossary {
    words_read: usize,
    fields: BTreeSet<usize>,
    /// The words that have this text or this stem.
    by_text: BTreeMap<(u64, Bytes), SmallVec<usize, 2>>,
    patterns: Vec<(usize, Sieve)>,
}

impl Glossary {
    pub(super) fn complete(&mut self, scope: Scope<'_>, pace: &mut Pace<'_>) -> Step {
        while let Some(word) = scope.request.query.words.get(self.words_read) {
            let mut add = |text: &[u8]| {
                self.by_text.entry((head(text), text.into())).or_default().push(self.words_read)
            };
            match (Sieve::of(&word.pattern), &word.pattern) {
                (Some(sieve), _) => self.patterns.push((self.words_read, sieve)),
                (None, Pattern::Stemmed(text, stem)) if text != stem => {
                    [text, stem].into_iter().for_each(|text| add(text))
                }
                (None, pattern) => add(pattern.text()),
            }
            self.fields.extend(&word.fields);
            self.words_read += 1;
            pace.spend(300 + 20 * word.fields.len())?;
        }
        Ok(())
    }

    /// The words that a document has, each with its forms in the order in which they are looked up.
    pub(super) fn forms_in(
        &self,
        Scope { request, view: View { index, .. } }: Scope<'_>,
        doc: DocId,
    ) -> Vec<(usize, Form)> {
        let (words, mut found) = (&request.query.words, Vec::new());
        for (field, terms) in self.fields.iter().filter_map(|field| Some((*field, index.terms(*field)?))) {
            let has_stems = !request.definition.fields[field].has("NOSTEM");
            for (id, term) in terms.of(doc).filter_map(|id| Some((id, terms.get(id)?))) {
                let mut add = |word: usize, is_other: bool| {
                    found.extend(words[word].fields.contains(&field).then_some((
                        word,
                        field,
                        is_other,
                        term.text(),
                        id,
                    )))
                };
                for text in [term.text()].into_iter().chain(term.stem()) {
                    for word in self.by_text.get(&(head(text), Bytes::from(text))).into_iter().flatten() {
                        match &words[*word].pattern {
                            pattern if pattern.text() == term.text() => add(*word, false),
                            Pattern::Stemmed(_, stem) if has_stems && **stem == *text => add(*word, true),
                            _ => {}
                        }
                    }
                }
                let matching =
                    self.patterns.iter().filter(|(_, sieve)| sieve.judge(term.text()) == Verdict::Matches);
                matching.for_each(|(word, _)| add(*word, false));
            }
        }
        found.sort_unstable();
        found.dedup();
        found
            .into_iter()
            .map(|(word, field, is_other, _, id)| (word, Form { field: field as u16, id, is_other }))
            .collect()
    }
}

pub(super) struct Single<'a> {
    formula: Formula<'a>,
    expansions: &'a Expansions,
    id: DocId,
    /// Ordered by the word of the query.
    postings: Vec<(usize, Form, Ascending<'a>)>,
}

impl<'a> Single<'a> {
    /// `forms` include all that the document has.
    pub(super) fn new(
        formula: Formula<'a>,
        expansions: &'a Expansions,
        id: DocId,
        forms: Vec<(usize, Form)>,
    ) -> Single<'a> {
        let postings = forms.into_iter().filter_map(|(word, form)| {
            let (own, places) = form.term(formula.scope.index)?.seek(&mut Cursor::default(), id)?;
            (own == id).then_some((word, form, places))
        });
        Single { formula, expansions, id, postings: postings.collect() }
    }

    fn postings_of(&self, word: usize) -> impl Iterator<Item = (Form, Ascending<'a>)> {
        let later = &self.postings[self.postings.partition_point(|(own, ..)| *own < word)..];
        later.iter().map_while(move |(own, form, places)| (*own == word).then_some((*form, *places)))
    }

    /// `None` if it does not match. The terms are added in the same order as in a batch, so that they are rounded alike.
    pub(super) fn score(&self, node: &Node) -> Option<f64> {
        let (formula, scope, sum) = (self.formula, self.formula.scope, |one: f64, other: f64| one + other);
        match node {
            Node::And(children) => (0..ROUNDS)
                .flat_map(|round| children.iter().filter(move |child| round_of(child) == round))
                .try_fold(0.0, |sum, child| Some(sum + self.score(child)?)),
            Node::Or(children) => {
                let scores = children.iter().filter_map(|child| self.score(child));
                scores.reduce(if scope.request.scorer == Some(Scorer::DisMax) { f64::max } else { sum })
            }
            Node::Not(child) => self.score(child).is_none().then_some(0.0),
            Node::Optional(child) => self.score(child).or(Some(0.0)),
            Node::Weighted(weight, child) => Some(weight * self.score(child)?),
            Node::Word(word) => {
                let counts = self
                    .postings_of(*word)
                    .map(|(form, places)| formula.weight(form) * places.count() as f64);
                Some(formula.score(counts.reduce(sum)?, formula.rarity(*word), formula.norm(self.id)))
            }
            Node::Phrase { words, slop, in_order } => {
                let score =
                    words.iter().try_fold(0.0, |sum, word| Some(sum + self.score(&Node::Word(*word))?))?;
                let mut places = Vec::from_iter(words.iter().map(|_| Places::default()));
                for (word, places) in words.iter().zip(&mut places) {
                    self.postings_of(*word).for_each(|(form, more)| places.add(form, more));
                }
                has_phrase(&mut places, *slop, *in_order).then_some(score)
            }
            Node::Missing(field) => (!scope.index.columns[*field].present.contains(self.id)).then_some(0.0),
            Node::Keys => self.expansions.keys.contains(self.id).then_some(0.0),
            Node::Range(..) | Node::Circle(..) | Node::Near(..) => {
                has_value(scope, node, self.id).then_some(0.0)
            }
        }
    }
}
