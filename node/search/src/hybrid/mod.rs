//! FT.HYBRID: a search for text and one for a vector, whose best documents are fused and then aggregated.
//!
//! Each of the two searches is the whole command, with one of [`SIDES`] instead of its name.
//!
//! - This file: the arguments. `fusion`: makes the reply from the results of both.
//!
//! Source: "FT.HYBRID" of the documentation of Redis 8.4, and what redis-py, node-redis and RedisVL send and expect.

mod fusion;

use std::sync::Arc;

pub use fusion::Fusion;
use json::Budget;

use crate::aggregate::Plan;
use crate::request::{Names, RESULTS_MAX, Request};
use crate::schema::{Definition, Kind, VectorOptions};
use crate::text::is_in_word;
use crate::words::Words;
use crate::{Error, Result, shown};

/// The names of the two searches.
pub(crate) const SIDES: [&[u8]; 2] = [b"SEARCH", b"VSIM"];

/// What the search for the vector calls that and its distance.
const VECTOR: &str = "__vector";
const DISTANCE: &str = "__distance";

/// The first two are indexes in [`SIDES`].
#[derive(Clone, Copy, PartialEq)]
enum Score {
    Text,
    Vector,
    Combined,
}

#[derive(Clone, Copy)]
enum Method {
    /// Reciprocal rank fusion, with the constant that is added to each rank.
    Ranks(f64),
    /// The factors of both scores.
    Linear([f64; 2]),
}

struct Hybrid<'a> {
    text: &'a [u8],
    scorer: &'a [u8],
    field: &'a [u8],
    /// A parameter, or the bytes.
    vector: &'a [u8],
    /// K, unless there is a radius.
    nearest: usize,
    radius: Option<f64>,
    ef: Option<usize>,
    epsilon: Option<f64>,
    compares_all: bool,
    filter: &'a [u8],
    method: Method,
    /// How many documents of each search count.
    window: usize,
    /// The scores that the rows have, with their names.
    scores: Vec<(&'a [u8], Score)>,
    /// The options that both searches get as they are.
    common: Vec<&'a [u8]>,
    plan: Plan<'a>,
}

fn unknown(option: &str, clause: &str) -> Error {
    error!("Unknown argument `{option}` in {clause}")
}

fn not_negative(words: &mut Words<'_>, option: &str) -> Result<f64> {
    let number = Some(words.number(option)?).filter(|number| (0.0..=f64::MAX).contains(number));
    number.ok_or_else(|| error!("Bad arguments for {option}: Value is outside acceptable bounds"))
}

impl<'a> Hybrid<'a> {
    fn parse(command: &'a [&'a [u8]], budget: &Budget) -> Result<Hybrid<'a>> {
        let words = &mut Words(command.get(2..).unwrap_or_default());
        // The number of searches may come first.
        words.take("2");
        if !words.take("SEARCH") {
            return Err(error!("SEARCH argument is required"));
        }
        let mut this = Hybrid {
            text: words.next("SEARCH")?,
            scorer: b"BM25STD",
            field: b"",
            vector: b"",
            nearest: 10,
            radius: None,
            ef: None,
            epsilon: None,
            compares_all: false,
            filter: b"*",
            method: Method::Ranks(60.0),
            window: 20,
            scores: Vec::new(),
            common: vec![b"DIALECT", b"2"],
            plan: Plan::default(),
        };
        loop {
            match &words.keyword("").map_err(|_| error!("VSIM argument is required"))?[..] {
                "SCORER" => this.scorer = words.next("SCORER")?,
                "YIELD_SCORE_AS" => this.name_score(Score::Text, words)?,
                "VSIM" => break this.parse_vector(words)?,
                option => return Err(unknown(option, "SEARCH")),
            }
        }
        while !words.is_empty() {
            let (before, option) = (words.0, &words.keyword("")?[..]);
            match option {
                "COMBINE" => this.parse_method(words)?,
                "PARAMS" => this.common.extend(&before[..2 + words.counted(option)?.0.len()]),
                "TIMEOUT" => this.common.extend([before[0], words.next(option)?]),
                // Any order will do, so also the usual one.
                "NOSORT" => {}
                "FORMAT" if words.take("STRING") => {}
                "ADDSCORES" | "DIALECT" | "EXPLAINSCORE" | "FORMAT" | "WITHCURSOR" => {
                    return Err(Error::unsupported(format_args!("{option} in FT.HYBRID")));
                }
                _ if this.plan.parse(option, words, budget)? => {}
                _ => return Err(unknown(option, "FT.HYBRID")),
            }
        }
        this.complete_plan();
        Ok(this)
    }

    /// After YIELD_SCORE_AS.
    fn name_score(&mut self, score: Score, words: &mut Words<'a>) -> Result<()> {
        let name = words.next("YIELD_SCORE_AS")?;
        if self.scores.iter().any(|other| other.0 == name || other.1 == score) {
            return Err(error!("Duplicate YIELD_SCORE_AS argument `{}`", shown(name)));
        }
        self.scores.push((name, score));
        Ok(())
    }

    /// After VSIM.
    fn parse_vector(&mut self, words: &mut Words<'a>) -> Result<()> {
        self.field = words
            .next("VSIM")?
            .strip_prefix(b"@")
            .ok_or_else(|| error!("Missing @ prefix for vector field name"))?;
        self.vector = words.next("VSIM")?;
        if let Some(clause) = ["KNN", "RANGE"].into_iter().find(|clause| words.take(clause)) {
            let list = &mut words.counted(clause)?;
            while !list.is_empty() {
                let option = &list.keyword("")?[..];
                match (clause, option) {
                    ("KNN", "K") => self.nearest = list.bounded(option, 1, RESULTS_MAX)?,
                    ("KNN", "EF_RUNTIME") => self.ef = Some(list.bounded(option, 1, RESULTS_MAX)?),
                    // Each part gives all K.
                    ("KNN", "SHARD_K_RATIO") => _ = not_negative(list, option)?,
                    ("RANGE", "RADIUS") => self.radius = Some(not_negative(list, option)?),
                    ("RANGE", "EPSILON") => self.epsilon = Some(not_negative(list, option)?),
                    (_, "YIELD_SCORE_AS") => self.name_score(Score::Vector, list)?,
                    _ => return Err(unknown(option, clause)),
                }
            }
            if clause == "RANGE" && self.radius.is_none() {
                return Err(error!("Missing required argument RADIUS"));
            }
        }
        // A second FILTER is a step of the aggregation.
        let mut has_filter = false;
        loop {
            if words.take("YIELD_SCORE_AS") {
                self.name_score(Score::Vector, words)?;
            } else if !has_filter && words.take("FILTER") {
                has_filter = true;
                let mut list = Words(words.0)
                    .number::<usize>("")
                    .is_ok()
                    .then(|| words.counted("FILTER"))
                    .transpose()?;
                self.parse_filter(list.as_mut().unwrap_or(words))?;
                if let Some(Words([more, ..])) = list {
                    return Err(unknown(&shown(more), "FILTER"));
                }
            } else {
                return Ok(());
            }
        }
    }

    fn parse_filter(&mut self, words: &mut Words<'a>) -> Result<()> {
        self.filter = words.next("FILTER")?;
        if words.take("POLICY") {
            self.compares_all = match &words.keyword("POLICY")?[..] {
                "ADHOC" | "ADHOC_BF" => true,
                "BATCHES" => false,
                other => return Err(unknown(other, "POLICY")),
            };
        }
        if words.take("BATCH_SIZE") {
            words.number::<usize>("BATCH_SIZE")?;
        }
        Ok(())
    }

    /// After COMBINE.
    fn parse_method(&mut self, words: &mut Words<'a>) -> Result<()> {
        let clause = &words.keyword("COMBINE")?[..];
        match clause {
            "RRF" => {}
            "LINEAR" => self.method = Method::Linear([0.3, 0.7]),
            _ => return Err(unknown(clause, "COMBINE")),
        }
        // redis-py leaves out a count of 0.
        let mut list =
            if Words(words.0).number::<i64>("").is_ok() { words.counted(clause)? } else { Words(&[]) };
        while !list.is_empty() {
            let option = &list.keyword("")?[..];
            match (&mut self.method, option) {
                (Method::Ranks(constant), "CONSTANT") => *constant = not_negative(&mut list, option)?,
                (Method::Linear([factor, _]), "ALPHA") | (Method::Linear([_, factor]), "BETA") => {
                    *factor = list.number(option)?
                }
                (_, "WINDOW") => self.window = list.bounded(option, 1, RESULTS_MAX)?,
                (_, "YIELD_SCORE_AS") => self.name_score(Score::Combined, &mut list)?,
                _ => return Err(unknown(option, clause)),
            }
        }
        if words.take("YIELD_SCORE_AS") { self.name_score(Score::Combined, words) } else { Ok(()) }
    }

    /// Without LOAD a row has its key and its score. Scores are not loaded: the fusion adds them.
    fn complete_plan(&mut self) {
        let Hybrid { plan, scores, .. } = self;
        let is_bare = plan.loads.is_empty() && !plan.loads_everything;
        let has_score = scores.iter().any(|(_, score)| *score == Score::Combined);
        let [key, score, combined]: [&[u8]; 3] = [b"__key", b"__score", b"__combined_score"];
        for (name, is_shown) in [(key, is_bare), (score, is_bare && !has_score), (combined, false)] {
            if is_shown
                || plan.stages.iter().any(|stage| stage.inputs().iter().any(|input| ***input == *name))
            {
                plan.loads.push((name, name));
            }
        }
        let known = [&scores[..], &[(score, Score::Combined), (combined, Score::Combined)]].concat();
        plan.loads.retain(|(identifier, name)| {
            let found = known.iter().find(|(own, _)| own == identifier);
            let is_new = scores.iter().all(|(own, _)| own != name);
            scores.extend(found.filter(|_| is_new).map(|(_, score)| (*name, *score)));
            found.is_none()
        });
        plan.given = scores.iter().map(|(name, _)| *name).collect();
        // That gives the default LIMIT.
        plan.arrangement();
    }

    /// The query of FT.SEARCH for the vector in this parameter.
    fn vector_query(&self, options: VectorOptions, parameter: &[u8]) -> Vec<u8> {
        // RedisVL also sends the options of a graph for a field without one.
        let has_graph = options.graph.is_some();
        let (start, middle, end) = match self.radius {
            Some(radius) => {
                let epsilon =
                    self.epsilon.filter(|_| has_graph).map(|epsilon| format!(";$EPSILON:{epsilon}"));
                (
                    String::new(),
                    format!(":[VECTOR_RANGE {radius}"),
                    format!("]=>{{$YIELD_DISTANCE_AS:{DISTANCE}{}}}", epsilon.unwrap_or_default()),
                )
            }
            None => {
                let ef =
                    self.ef.filter(|_| has_graph).map(|ef| format!(" EF_RUNTIME {ef}")).unwrap_or_default();
                let policy = if self.compares_all { " HYBRID_POLICY ADHOC_BF" } else { "" };
                (
                    format!("=>[KNN {}", self.nearest.min(self.window)),
                    String::new(),
                    format!("{ef}{policy} AS {DISTANCE}]"),
                )
            }
        };
        let field = Vec::from_iter(self.field.iter().flat_map(|byte| [b'\\', *byte]));
        [
            b"(",
            self.filter,
            b")",
            start.as_bytes(),
            b" @",
            &field,
            middle.as_bytes(),
            b" $",
            parameter,
            end.as_bytes(),
        ]
        .concat()
    }
}

fn vector_options(definition: &Definition, name: &[u8]) -> Result<VectorOptions> {
    match definition.field(name).map(|(_, field)| field.kind) {
        Some(Kind::Vector(options)) => Ok(options),
        _ => Err(error!("Expected a VECTOR field at `{}`", shown(name))),
    }
}

/// One of the two searches. It is an FT.SEARCH, so that only the best documents are read, but loads what the steps need.
pub(crate) fn request(definition: &Arc<Definition>, command: &[&[u8]], maxmemory: usize) -> Result<Request> {
    let budget = &Budget::for_parsing();
    let hybrid = Hybrid::parse(command, budget)?;
    let (options, window) = (vector_options(definition, hybrid.field)?, hybrid.window.to_string());
    let search = |query: &[u8], more: &[&[u8]]| {
        let start = [b"FT.SEARCH", command[1], query, b"LIMIT", b"0", window.as_bytes()];
        Request::parse(definition, &[&start, more, &hybrid.common].concat(), maxmemory)
    };
    let is_text = command[0] == SIDES[0];
    // The filter is first read alone, so that it cannot reach beyond its parentheses.
    let mut request = search(
        if is_text { hybrid.text } else { hybrid.filter },
        &[b"WITHSCORES", b"SCORER", hybrid.scorer],
    )?;
    if !request.query.targets.is_empty() {
        return Err(error!("Vector expressions are not allowed in the SEARCH or the FILTER of FT.HYBRID"));
    }
    if !is_text {
        let parameter = hybrid
            .vector
            .strip_prefix(b"$")
            .filter(|name| name.iter().all(|byte| byte.is_ascii() && is_in_word(*byte)));
        let query = hybrid.vector_query(options, parameter.unwrap_or(VECTOR.as_bytes()));
        request = search(
            &query,
            &[b"SORTBY", DISTANCE.as_bytes(), b"PARAMS", b"2", VECTOR.as_bytes(), hybrid.vector],
        )?;
    }
    (request.loads, _) =
        hybrid.plan.finish(&Names { definition, query: &request.query, budget, dialect: 2 })?;
    Ok(request)
}
