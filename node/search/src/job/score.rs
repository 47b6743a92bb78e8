//! Scores. They depend on the documents of all cores, so the cores first add up their [`Statistics`].

use roaring::{MultiOps, RoaringBitmap};

use super::Scope;
use super::matcher::Matcher;
use crate::index::DocId;
use crate::query::Node;
use crate::request::Scorer;
use crate::schema::Kind;

/// The usual constants of BM25.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// How much another form of a word counts, beside the form in the query.
const OTHER_FORM: f64 = 0.5;

/// What scores need to know of all documents.
#[derive(Default)]
pub struct Statistics {
    documents: u64,
    words: u64,
    /// For each word of the query, the number of documents that have it.
    having: Vec<u64>,
}

impl Statistics {
    pub(super) fn of(scope: Scope<'_>, matcher: &Matcher) -> Statistics {
        let words = matcher.words.iter().filter(|_| scope.request.scorer.is_some());
        // Otherwise the score of a user's own document would tell whether others have a word.
        let readable = scope.may_read.map(|may_read| {
            let docs = words.clone().map(|word| &word.docs).union();
            RoaringBitmap::from_iter(docs.iter().filter(|id| may_read(scope.index.doc(*id).key())))
        });
        let count = |docs: &RoaringBitmap| {
            readable.as_ref().map_or_else(|| docs.len(), |own| own.intersection_len(docs))
        };
        let having = words.map(|word| count(&word.docs)).collect();
        Statistics { documents: scope.index.all.len(), words: scope.index.total_length, having }
    }

    /// Adds those of another core.
    pub fn add(&mut self, other: Statistics) {
        self.having.resize(other.having.len(), 0);
        self.having.iter_mut().zip(other.having).for_each(|(own, more)| *own += more);
        (self.documents, self.words) = (self.documents + other.documents, self.words + other.words);
    }
}

impl Matcher {
    /// The score of a document that matches.
    #[inline]
    pub(super) fn score(&self, scope: Scope<'_>, statistics: &Statistics, id: DocId) -> f64 {
        let (request, factor) = (scope.request, scope.request.definition.score);
        match request.scorer {
            None => 0.0,
            Some(scorer) if scorer == Scorer::Constant || !request.query.has_scores() => factor,
            Some(scorer) => factor * self.score_of(scope, statistics, scorer, &request.query.root, id),
        }
    }

    fn score_of(
        &self,
        scope: Scope<'_>,
        statistics: &Statistics,
        scorer: Scorer,
        node: &Node,
        id: DocId,
    ) -> f64 {
        let of = |child: &Node| self.score_of(scope, statistics, scorer, child, id);
        let if_matching = |child: &Node| if self.matches(scope, child, id) { of(child) } else { 0.0 };
        match node {
            Node::And(children) => children.iter().map(of).fold(0.0, |sum, score| sum + score),
            Node::Or(children) if scorer == Scorer::DisMax => {
                children.iter().map(if_matching).fold(0.0, f64::max)
            }
            Node::Or(children) => children.iter().map(if_matching).fold(0.0, |sum, score| sum + score),
            Node::Optional(child) => if_matching(child),
            Node::Weighted(weight, child) => weight * of(child),
            Node::Phrase { words, .. } => words.iter().map(|at| of(&Node::Word(*at))).sum(),
            Node::Word(at) if scope.request.query.words[*at].is_text => {
                let (frequency, doc) = (self.frequency(scope, *at, id), scope.index.doc(id));
                let (all, having) =
                    (statistics.documents.max(1) as f64, statistics.having[*at].max(1) as f64);
                let relative_length = f64::from(doc.length) * all / statistics.words.max(1) as f64;
                match scorer {
                    Scorer::Bm25 => {
                        let rarity = ((all - having + 0.5) / (having + 0.5)).ln_1p();
                        rarity * frequency * (K1 + 1.0) / (frequency + K1 * (1.0 - B + B * relative_length))
                    }
                    Scorer::TfIdf => frequency / f64::from(doc.peak.max(1)) * (1.0 + all / having).log2(),
                    Scorer::TfIdfByLength => {
                        frequency / f64::from(doc.length.max(1)) * (1.0 + all / having).log2()
                    }
                    Scorer::DisMax | Scorer::Constant => frequency,
                }
            }
            _ => 0.0,
        }
    }

    /// How often a document has a word, with the weights of the fields.
    fn frequency(&self, scope: Scope<'_>, word: usize, id: DocId) -> f64 {
        let mut sum = 0.0;
        for forms in &self.words[word].forms {
            let (Kind::Text { weight }, Some(terms)) =
                (scope.request.definition.fields[forms.field].kind, scope.index.terms(forms.field))
            else {
                continue;
            };
            for term in terms.sequence(id).iter().filter(|term| forms.has(**term)) {
                sum += weight
                    * if forms.exact.is_none_or(|exact| exact == Some(*term)) { 1.0 } else { OTHER_FORM };
            }
        }
        sum
    }
}
