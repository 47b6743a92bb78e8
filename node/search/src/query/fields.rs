//! Parses the parts of a query that are about tags, numbers, places and vectors.

use std::ops::RangeInclusive;

use super::parse::{Parsed, Parser, unescape};
use super::{Circle, Nearest, Node, Pattern, Target};
use crate::document::is_on_earth;
use crate::index::Probe;
use crate::request::RESULTS_MAX;
use crate::schema::Kind;
use crate::text::{self, Bytes};
use crate::words::parse_float;
use crate::{Error, Result, shown};

/// The most vectors in a query.
const TARGETS_MAX: usize = 64;

/// The index and the type of a field, if the schema has it.
type Named = Option<(usize, Kind)>;

/// The range between two bounds, each of which is left out if it has its flag.
fn between((low, skips_low): (f64, bool), (high, skips_high): (f64, bool)) -> RangeInclusive<f64> {
    let is_empty = skips_low && low == f64::INFINITY || skips_high && high == f64::NEG_INFINITY;
    let range =
        if skips_low { low.next_up() } else { low }..=if skips_high { high.next_down() } else { high };
    if is_empty { 1.0..=0.0 } else { range }
}

/// The condition of the option FILTER. A bound that begins with `(` is left out.
pub(crate) fn range(field: Named, low: &[u8], high: &[u8]) -> Result<Node> {
    let bound = |text: &[u8]| {
        let number = parse_float(text.strip_prefix(b"(").unwrap_or(text));
        number
            .map(|number| (number, text.starts_with(b"(")))
            .ok_or_else(|| error!("Bad range: {}", shown(text)))
    };
    Ok(range_node(field, between(bound(low)?, bound(high)?)))
}

fn range_node(field: Named, range: RangeInclusive<f64>) -> Node {
    if let Some((at, Kind::Numeric)) = field { Node::Range(at, range) } else { Node::NONE }
}

/// The condition for a longitude, a latitude and a radius in `unit`.
pub(crate) fn circle(field: Named, [longitude, latitude, radius]: [f64; 3], unit: &[u8]) -> Result<Node> {
    let meters = match &unit.to_ascii_lowercase()[..] {
        b"m" => radius,
        b"km" => radius * 1000.0,
        b"mi" => radius * 1609.34,
        b"ft" => radius * 0.3048,
        _ => return Err(error!("Invalid GeoFilter unit")),
    };
    match field {
        _ if !is_on_earth(longitude, latitude) => Err(error!("Invalid GeoFilter lat/lon")),
        _ if meters <= 0.0 => Err(error!("Invalid GeoFilter radius")),
        Some((at, Kind::Geo)) => Ok(Node::Circle(at, Circle { longitude, latitude, meters })),
        _ => Ok(Node::NONE),
    }
}

impl Parser<'_> {
    /// `ismissing(@name)`, after its parenthesis.
    pub(super) fn missing(&mut self) -> Parsed {
        let name = self.need(b"@").and_then(|()| self.name())?;
        self.need(b")")?;
        match self.context.definition.field(&name) {
            Some((at, field)) if field.has("INDEXMISSING") => Ok(Some(Node::Missing(at))),
            _ => {
                Err(error!("'ismissing' requires field '{}' to be defined with 'INDEXMISSING'", shown(&name)))
            }
        }
    }

    /// `>= 5` and the like, if that follows the name of a field.
    pub(super) fn comparison(&mut self, field: Named) -> Parsed {
        let Some(operator) =
            ["==", "!=", "<=", ">=", "<", ">"].into_iter().find(|token| self.take(token.as_bytes()))
        else {
            return Ok(None);
        };
        let bound = (self.signed_number()?, operator.len() == 1);
        let (low, high) = match operator {
            "<" | "<=" => ((f64::NEG_INFINITY, false), bound),
            ">" | ">=" => (bound, (f64::INFINITY, false)),
            _ => (bound, bound),
        };
        let node = range_node(field, between(low, high));
        Ok(Some(if operator == "!=" { Node::Not(Box::new(node)) } else { node }))
    }

    /// A number, or a parameter that may have a sign.
    fn signed_number(&mut self) -> Result<f64> {
        self.take(b",");
        let sign = if self.take(b"-") { -1.0 } else { 1.0 };
        self.take(b"+");
        Ok(sign * self.number()?)
    }

    fn bound(&mut self) -> Result<(f64, bool)> {
        self.take(b",");
        let is_left_out = self.take(b"(");
        Ok((self.signed_number()?, is_left_out))
    }

    /// What follows `@name:[`.
    pub(super) fn bracket(&mut self, field: Named) -> Result<Node> {
        if self.take(b"VECTOR_RANGE") {
            let radius = self.number()?;
            let target = self.target(field, None)?;
            self.need(b"]")?;
            let is_valid = radius >= 0.0;
            is_valid.then_some(()).ok_or(error!("Error parsing vector similarity query: negative radius"))?;
            return Ok(target.map_or(Node::NONE, |target| Node::Near(target, radius)));
        }
        if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"].iter().any(|word| self.take(word.as_bytes())) {
            return Err(Error::unsupported("GEOSHAPE"));
        }
        let first = self.bound()?;
        if self.take(b"]") {
            return Ok(range_node(field, between(first, first)));
        }
        let second = self.bound()?;
        if self.take(b"]") {
            return Ok(range_node(field, between(first, second)));
        }
        let (radius, unit) = (self.signed_number()?, self.argument()?);
        self.need(b"]").and_then(|()| circle(field, [first.0, second.0, radius], unit))
    }

    /// What follows `@name:{`.
    pub(super) fn tags(&mut self, field: Named) -> Result<Node> {
        let fields =
            Vec::from_iter(field.filter(|(_, kind)| matches!(kind, Kind::Tag { .. })).map(|(at, _)| at));
        let keeps_case = fields.iter().any(|at| self.context.definition.fields[*at].has("CASESENSITIVE"));
        let fold = |text: &[u8]| if keeps_case { text.into() } else { text::fold(text) };
        let mut nodes = Vec::new();
        loop {
            let pattern = if self.context.dialect > 1 && self.take(b"w'") {
                Pattern::Wildcard(fold(self.wildcard()?))
            } else {
                Pattern::with_stars(self.take(b"*"), fold(&self.tag()?), self.take(b"*"))
            };
            if matches!(&pattern, Pattern::Exact(tag) if tag.is_empty()) {
                self.check_empty(&fields)?;
            }
            nodes.push(Node::Word(self.add_word(fields.clone(), pattern, false)?));
            if !self.take(b"|") {
                return self
                    .need(b"}")
                    .map(|()| if nodes.len() == 1 { nodes.remove(0) } else { Node::Or(nodes) });
            }
        }
    }

    /// Unlike Redis, this takes punctuation without a backslash as it is.
    fn tag(&mut self) -> Result<Bytes> {
        if self.take(b"\"") {
            return self.quoted(b'"').map(unescape);
        }
        self.rest = self.rest.trim_ascii_start();
        // Spaces at the end do not count.
        let (mut tag, mut kept, start) = (Bytes::new(), 0, self.rest.len());
        loop {
            let is_first = self.rest.len() == start;
            let (byte, counts, after) = match self.rest {
                [b'$', after @ ..]
                    if is_first && self.context.dialect > 1
                        || (is_first || tag.len() > kept) && self.names_parameter(after) =>
                {
                    self.rest = after;
                    tag.extend(unescape(self.parameter()?));
                    kept = tag.len();
                    continue;
                }
                [b'\\', byte, after @ ..] => (*byte, true, after),
                [] | [b'|' | b'{' | b'}' | b'*', ..] => {
                    tag.truncate(kept);
                    return if is_first { Err(self.syntax_error()) } else { Ok(tag) };
                }
                [byte, after @ ..] => (*byte, !byte.is_ascii_whitespace(), after),
            };
            tag.extend((counts || tag.len() == kept).then_some(byte));
            (kept, self.rest) = (if counts { tag.len() } else { kept }, after);
        }
    }

    fn names_parameter(&self, mut text: &[u8]) -> bool {
        self.context.parameters.contains_key(&text::take_word(&mut text)[..])
    }

    /// Adds the vector in the next parameter; `None` if the field has no vectors.
    fn target(&mut self, field: Named, name: Option<Bytes>) -> Result<Option<usize>> {
        const START: &str = "Error parsing vector similarity query";
        let bytes = self.need(b"$").and_then(|()| self.parameter())?;
        let Some((field, Kind::Vector(options))) = field else { return Ok(None) };
        let vector = options.decode(bytes).ok_or_else(|| {
            let (given, wanted) = (bytes.len(), options.bytes());
            error!(
                "{START}: query vector blob size ({given}) does not match index's expected size ({wanted})."
            )
        })?;
        if !vector.iter().all(|element| element.is_finite()) {
            return Err(error!("{START}: the vector has an element that is not finite"));
        }
        if self.query.targets.len() == TARGETS_MAX {
            return Err(error!("{START}: there are more than {TARGETS_MAX} vectors"));
        }
        self.query.targets.push(Target {
            field,
            options,
            probe: Probe::new(options.metric, &vector),
            vector,
            name,
        });
        Ok(Some(self.query.targets.len() - 1))
    }

    /// `[KNN count @name $vector option value ...]`, and its attributes.
    pub(super) fn nearest(&mut self) -> Result<()> {
        let count_of = |text: &[u8]| {
            let count = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
            count
                .filter(|count| *count <= RESULTS_MAX)
                .ok_or_else(|| error!("Invalid numeric value ({}): the most is {RESULTS_MAX}", shown(text)))
        };
        self.need(b"[").and_then(|()| self.need(b"KNN"))?;
        let count = count_of(self.argument()?)?;
        let name = self.need(b"@").and_then(|()| self.name())?;
        let field = self.context.definition.field(&name).map(|(at, field)| (at, field.kind));
        let target = self.target(field, Some([b"__", &name[..], b"_score"].concat().into()))?;
        let target = target.ok_or_else(|| error!("Expected a VECTOR field at `{}`", shown(&name)))?;
        let mut options = Vec::new();
        while !self.take(b"]") {
            options.push((shown(&self.name()?).to_ascii_uppercase(), self.argument()?));
        }
        if self.take(b"=>") {
            options.extend(self.need(b"{").and_then(|()| self.attribute_list())?);
        }
        let graph = self.query.targets[target].options.graph;
        let (mut ef, mut compares_all) = (graph.map(|graph| graph.ef_runtime), false);
        for (name, value) in options {
            match &name[..] {
                "AS" | "YIELD_DISTANCE_AS" => self.query.targets[target].name = Some(value.into()),
                "EF_RUNTIME" if graph.is_some() => ef = Some(count_of(value)?),
                "HYBRID_POLICY" if value.eq_ignore_ascii_case(b"ADHOC_BF") => compares_all = true,
                // The graph is searched once, with the filter.
                "HYBRID_POLICY" if value.eq_ignore_ascii_case(b"BATCHES") => {}
                "BATCH_SIZE" => _ = count_of(value)?,
                _ => return Err(error!("Error parsing vector similarity parameters: Invalid option {name}")),
            }
        }
        self.query.nearest =
            Some(Nearest { target, count, ef: ef.filter(|_| !compares_all).map(|ef| ef.max(count)) });
        Ok(())
    }
}
