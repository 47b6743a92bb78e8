//! The query language.
//!
//! - `parse`: words, operators and attributes.
//! - `fields`: what follows the name of a field that is no text, and KNN.
//! - `pattern`: what a word or a tag matches.
//!
//! Source: "Query syntax" and "Query dialects" of the documentation of Redis, and FT.EXPLAIN of its version 2.10.

mod fields;
mod parse;
mod pattern;

use std::ops::RangeInclusive;

pub(crate) use fields::{circle, range};
pub(crate) use parse::{Context, parse};
pub(crate) use pattern::{Pattern, Sieve, Verdict};

use crate::index::Probe;
use crate::schema::VectorOptions;
use crate::text::Bytes;

/// A parsed query. Fields are given by their index in the definition.
pub(crate) struct Query {
    pub(crate) root: Node,
    /// Roughly how many times as long as for a short query it takes to check one document. At least 1.
    pub(crate) cost: usize,
    /// Without duplicates.
    pub(crate) words: Vec<Word>,
    pub(crate) targets: Vec<Target>,
    pub(crate) nearest: Option<Nearest>,
}

#[derive(Clone)]
pub(crate) enum Node {
    /// Without children it matches all documents.
    And(Vec<Node>),
    /// Without children it matches none.
    Or(Vec<Node>),
    Not(Box<Node>),
    /// It matches all documents, and raises the score of some.
    Optional(Box<Node>),
    Weighted(f64, Box<Node>),
    /// An index in [`Query::words`].
    Word(usize),
    /// Words in one text, with at most `slop` others between them.
    Phrase {
        words: Vec<usize>,
        slop: usize,
        in_order: bool,
    },
    Range(usize, RangeInclusive<f64>),
    Circle(usize, Circle),
    Missing(usize),
    /// An index in [`Query::targets`], and the largest distance.
    Near(usize, f64),
    /// The keys of INKEYS.
    Keys,
}

impl Node {
    pub(crate) const ALL: Node = Node::And(Vec::new());
    pub(crate) const NONE: Node = Node::Or(Vec::new());
}

/// A word or a tag to look for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Word {
    pub(crate) fields: Vec<usize>,
    pub(crate) pattern: Pattern,
    /// Tags have no score.
    pub(crate) is_text: bool,
}

/// A vector to compare with.
pub(crate) struct Target {
    pub(crate) field: usize,
    pub(crate) options: VectorOptions,
    pub(crate) vector: Vec<f64>,
    pub(crate) probe: Probe,
    /// Under this name the results have their distance.
    pub(crate) name: Option<Bytes>,
}

/// KNN.
pub(crate) struct Nearest {
    /// An index in [`Query::targets`].
    pub(crate) target: usize,
    pub(crate) count: usize,
    /// How many documents to take from the graph; `None` to compare all.
    pub(crate) ef: Option<usize>,
}

/// The places within some distance of one.
#[derive(Clone)]
pub(crate) struct Circle {
    longitude: f64,
    latitude: f64,
    meters: f64,
}

/// The radius of the earth that Redis uses.
const EARTH_METERS: f64 = 6_372_797.560_856;

impl Circle {
    pub(crate) fn latitudes(&self) -> RangeInclusive<f64> {
        let degrees = (self.meters / EARTH_METERS).to_degrees() + 1e-9;
        self.latitude - degrees..=self.latitude + degrees
    }

    pub(crate) fn contains(&self, latitude: f64, longitude: f64) -> bool {
        meters_between((self.longitude, self.latitude), (longitude, latitude)) <= self.meters
    }
}

/// Each place is a longitude and a latitude.
pub(crate) fn meters_between(one: (f64, f64), other: (f64, f64)) -> f64 {
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let cosines = one.1.to_radians().cos() * other.1.to_radians().cos();
    let sum = haversine(other.1 - one.1) + cosines * haversine(other.0 - one.0);
    2.0 * EARTH_METERS * sum.clamp(0.0, 1.0).sqrt().asin()
}

impl Query {
    /// Whether documents may have different scores.
    pub(crate) fn has_scores(&self) -> bool {
        self.words.iter().any(|word| word.is_text)
    }

    /// Makes the words that are joined by AND in `node` a phrase.
    pub(crate) fn constrain(words: &[Word], node: &mut Node, slop: usize, in_order: bool) {
        match node {
            Node::And(children) => {
                children.iter_mut().for_each(|child| Query::constrain(words, child, slop, in_order));
                let text = |child: &Node| {
                    if let Node::Word(at) = child { words[*at].is_text.then_some(*at) } else { None }
                };
                let words = Vec::from_iter(children.iter().filter_map(text));
                if words.len() > 1 {
                    children.retain(|child| text(child).is_none());
                    children.push(Node::Phrase { words, slop, in_order });
                }
            }
            Node::Or(children) => {
                children.iter_mut().for_each(|child| Query::constrain(words, child, slop, in_order))
            }
            Node::Not(child) | Node::Optional(child) | Node::Weighted(_, child) => {
                Query::constrain(words, child, slop, in_order)
            }
            _ => {}
        }
    }
}
