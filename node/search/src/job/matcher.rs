//! Finds the documents that may match a query, and checks single ones.

use json::Budget;
use roaring::{MultiOps, RoaringBitmap};
use smallvec::SmallVec;

use super::Scope;
use crate::Result;
use crate::index::{DocId, GAP};
use crate::query::{Node, Pattern};

/// The most values of a range that are collected at once. With more, each document is checked instead.
const RANGE_MAX: usize = 32_768;

/// Limits the work of finding candidates, which cannot pause. One value of a range counts 1, and so do 16 bytes of a
/// bitmap. The rest of the query is then checked for each document, in steps.
pub(super) const EFFORT_MAX: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };

/// The terms of one field that a word stands for.
pub(super) struct Forms {
    pub(super) field: usize,
    /// Sorted.
    ids: SmallVec<[u32; 4]>,
    /// The word as it is written, if the others only have its stem.
    pub(super) exact: Option<Option<u32>>,
}

impl Forms {
    pub(super) fn has(&self, id: u32) -> bool {
        self.ids.binary_search(&id).is_ok()
    }
}

/// What a word of the query stands for in an index.
pub(super) struct Expansion {
    pub(super) forms: SmallVec<[Forms; 1]>,
    pub(super) docs: RoaringBitmap,
}

/// It is valid for one version of an index.
pub(super) struct Matcher {
    pub(super) words: Vec<Expansion>,
    /// The documents of INKEYS.
    keys: RoaringBitmap,
}

impl Matcher {
    pub(super) fn new(Scope { request, index, .. }: Scope<'_>) -> Result<Matcher> {
        // Each pattern may stand for all terms of the index, and each word for all documents.
        let budget = Budget::for_each();
        let terms: u64 = (0..index.columns.len()).filter_map(|at| Some(index.terms(at)?.count())).sum();
        budget.grant((16 * (terms + index.all.len()) + index.total_length) as usize);
        let words = request.query.words.iter().map(|word| {
            let columns = word.fields.iter().filter_map(|field| Some((*field, index.terms(*field)?)));
            let forms: SmallVec<[Forms; 1]> = columns
                .map(|(field, terms)| {
                    let (mut ids, exact): (SmallVec<_>, _) = match &word.pattern {
                        Pattern::Exact(text) => (terms.id_of(text).into_iter().collect(), None),
                        Pattern::Stemmed(text, stem) => (
                            terms.with_stem(stem).chain(terms.id_of(text)).collect(),
                            Some(terms.id_of(text)),
                        ),
                        pattern => {
                            let found = terms
                                .beginning_with(pattern.prefix())
                                .filter(|(text, _)| pattern.matches(text));
                            (found.map(|(_, id)| id).collect(), None)
                        }
                    };
                    ids.sort_unstable();
                    ids.dedup();
                    Forms { field, ids, exact }
                })
                .filter(|forms| !forms.ids.is_empty())
                .collect();
            let docs = forms
                .iter()
                .filter_map(|forms| Some((index.terms(forms.field)?, forms)))
                .flat_map(|(terms, forms)| forms.ids.iter().map(|id| terms.docs(*id)))
                .union();
            budget.take(forms.iter().map(|forms| size_of_val(forms) + size_of_val(&forms.ids[..])).sum())?;
            budget.take(docs.serialized_size())?;
            Ok(Expansion { forms, docs })
        });
        Ok(Matcher {
            words: words.collect::<Result<_>>()?,
            keys: request.keys.iter().filter_map(|key| index.id_of(key)).collect(),
        })
    }

    /// All documents that match and perhaps others, and whether there are no others. Only those `within` matter. `effort`
    /// is what remains of [`EFFORT_MAX`].
    pub(super) fn candidates(
        &self,
        scope: Scope<'_>,
        node: &Node,
        within: Option<u64>,
        effort: &mut usize,
    ) -> (RoaringBitmap, bool) {
        let index = scope.index;
        let present = |field: usize| index.columns[field].present.clone();
        // Checking a document costs about as much as collecting two.
        let most = within.map_or(RANGE_MAX, |count| RANGE_MAX.min(2 * count as usize));
        let (docs, is_exact) = match node {
            Node::And(children) => {
                let (words, others): (Vec<_>, Vec<_>) =
                    children.iter().partition(|child| matches!(child, Node::Word(_)));
                let (mut common, mut are_exact) = (None::<RoaringBitmap>, true);
                for child in words.into_iter().chain(others) {
                    if *effort == 0 {
                        are_exact = false;
                        break;
                    }
                    let within = common.as_ref().map(RoaringBitmap::len).or(within);
                    let (docs, is_exact) = self.candidates(scope, child, within, effort);
                    common = Some(if let Some(earlier) = common { earlier & docs } else { docs });
                    are_exact &= is_exact;
                }
                (common.unwrap_or_else(|| index.all.clone()), are_exact)
            }
            Node::Or(children) => {
                let (mut are_exact, mut left) = (true, children.len());
                let each = children.iter().map_while(|child| {
                    let (docs, is_exact) =
                        (*effort > 0).then(|| self.candidates(scope, child, within, effort))?;
                    (are_exact, left) = (are_exact && is_exact, left - 1);
                    Some(docs)
                });
                let docs = each.union();
                if left == 0 { (docs, are_exact) } else { (index.all.clone(), false) }
            }
            Node::Not(child) => match self.candidates(scope, child, within, effort) {
                (docs, true) => (&index.all - docs, true),
                (_, false) => (index.all.clone(), false),
            },
            Node::Optional(_) => (index.all.clone(), true),
            Node::Weighted(_, child) => self.candidates(scope, child, within, effort),
            Node::Word(at) => (self.words[*at].docs.clone(), true),
            // More words would hardly leave fewer documents.
            Node::Phrase { words, .. } => {
                (words.iter().take(16).map(|at| &self.words[*at].docs).intersection(), false)
            }
            Node::Range(field, range) => index
                .numbers(*field)
                .within(range, most)
                .map_or_else(|| (present(*field), false), |docs| (docs, true)),
            Node::Circle(field, circle) => (
                index.numbers(*field).within(&circle.latitudes(), most).unwrap_or_else(|| present(*field)),
                false,
            ),
            Node::Missing(field) => (&index.all - &index.columns[*field].present, true),
            Node::Near(target, _) => (present(scope.request.query.targets[*target].field), false),
            Node::Keys => (self.keys.clone(), true),
        };
        let values = if matches!(node, Node::Range(..) | Node::Circle(..)) {
            most.min(docs.len() as usize)
        } else {
            0
        };
        *effort = effort.saturating_sub(values + docs.serialized_size() / 16);
        (docs, is_exact)
    }

    pub(super) fn matches(&self, scope: Scope<'_>, node: &Node, id: DocId) -> bool {
        let index = scope.index;
        match node {
            Node::And(children) => children.iter().all(|child| self.matches(scope, child, id)),
            Node::Or(children) => children.iter().any(|child| self.matches(scope, child, id)),
            Node::Not(child) => !self.matches(scope, child, id),
            Node::Optional(_) => true,
            Node::Weighted(_, child) => self.matches(scope, child, id),
            Node::Word(at) => self.words[*at].docs.contains(id),
            Node::Phrase { words, slop, in_order } => self.words[words[0]].forms.iter().any(|first| {
                let in_field =
                    |at: &usize| self.words[*at].forms.iter().find(|forms| forms.field == first.field);
                let Some(forms) = words.iter().map(in_field).collect::<Option<SmallVec<[_; 8]>>>() else {
                    return false;
                };
                let mut texts = index
                    .terms(first.field)
                    .into_iter()
                    .flat_map(|terms| terms.sequence(id).split(|id| *id == GAP));
                texts.any(|text| has_phrase(text, &forms, *slop, *in_order))
            }),
            Node::Range(field, range) => {
                index.numbers(*field).of(id).iter().any(|number| range.contains(number))
            }
            Node::Circle(field, circle) => {
                let places = index.numbers(*field).of(id).as_chunks().0;
                places.iter().any(|[latitude, longitude]| circle.contains(*latitude, *longitude))
            }
            Node::Missing(field) => !index.columns[*field].present.contains(id),
            Node::Near(target, radius) => scope.is_near(*target, *radius, id),
            Node::Keys => self.keys.contains(id),
        }
    }
}

/// Whether `text` has all `words` with at most `slop` others between them.
fn has_phrase(text: &[u32], words: &[&Forms], slop: usize, in_order: bool) -> bool {
    // For each word, where the shortest match begins that ends with it so far. In any order that is its last place.
    let mut starts: SmallVec<[Option<usize>; 8]> = words.iter().map(|_| None).collect();
    text.iter().enumerate().any(|(place, id)| {
        for at in (0..words.len()).rev().filter(|at| words[*at].has(*id)) {
            starts[at] = if in_order && at > 0 { starts[at - 1] } else { Some(place) };
        }
        let start = if in_order { starts[words.len() - 1] } else { starts.iter().copied().min().flatten() };
        start.is_some_and(|start| (place + 1 - start).saturating_sub(words.len()) <= slop)
    })
}
