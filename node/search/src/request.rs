//! The arguments of FT.SEARCH and FT.AGGREGATE.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use json::Budget;

use crate::aggregate::{self, Paging, Stage};
use crate::document::Form;
use crate::parts::Leaders;
use crate::query::{self, Context, Node, Query};
use crate::schema::{Definition, Kind, Source};
use crate::text::{Bytes, Language};
use crate::words::Words;
use crate::{Error, Result, hybrid, shown};

/// The most results of a search, including those that LIMIT skips.
pub(crate) const RESULTS_MAX: usize = 1_000_000;

/// The most memory that results may take on one core, in bytes.
const RESULT_BYTES_MAX: usize = 1 << 30;

/// The most values that a result may be asked for.
const LOADS_MAX: usize = 4096;

/// The error for searches that need more memory than the server may use.
pub const OUT_OF_MEMORY: &str = "OOM the running searches need more memory than 'maxmemory'.";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Scorer {
    Bm25,
    /// Frequencies are divided by that of the most frequent word.
    TfIdf,
    /// Frequencies are divided by the number of words.
    TfIdfByLength,
    DisMax,
    Constant,
}

/// What a value of a result is made from.
#[derive(Clone)]
pub(crate) enum Origin {
    Stored(Arc<Source>, Form),
    /// The first number in the column of this field.
    Column(usize),
    /// An index in [`Query::targets`].
    Distance(usize),
    Key,
    Score,
}

/// The values that are loaded for each result.
#[derive(Default)]
pub(crate) struct Loads {
    pub(crate) named: Vec<(Bytes, Origin)>,
    /// The whole document follows them.
    pub(crate) everything: Option<Form>,
}

/// How FT.SEARCH orders and shows its results.
pub(crate) struct Page {
    /// `None` for the score.
    pub(crate) order: Option<Origin>,
    pub(crate) is_descending: bool,
    pub(crate) offset: usize,
    pub(crate) count: usize,
    pub(crate) has_content: bool,
    pub(crate) shows_scores: bool,
}

pub(crate) enum Output {
    Page(Page),
    Stages(Vec<Stage>),
}

/// A search, for all cores.
pub struct Request {
    pub(crate) definition: Arc<Definition>,
    pub(crate) query: Query,
    /// INKEYS
    pub(crate) keys: Vec<Bytes>,
    /// `None` if nothing depends on scores.
    pub(crate) scorer: Option<Scorer>,
    pub(crate) loads: Loads,
    pub(crate) output: Output,
    /// WITHCURSOR
    pub(crate) paging: Option<Paging>,
    /// TIMEOUT in milliseconds; 0 for none.
    pub timeout_ms: u64,
    /// The most memory for its results on all cores, in bytes; 0 for no limit.
    pub(crate) maxmemory: usize,
    pub(crate) leaders: Leaders,
    /// About the sum of the most memory that each of its jobs has had for results.
    pub(crate) kept_bytes: AtomicUsize,
}

/// The options before the query is read.
struct Options<'a> {
    context: Context<'a>,
    scorer: Scorer,
    timeout_ms: u64,
    page: Page,
    slop: Option<usize>,
    in_order: bool,
    filters: Vec<Node>,
    keys: Vec<Bytes>,
    sort_by: Option<&'a [u8]>,
    returned: Option<Words<'a>>,
}

impl<'a> Options<'a> {
    /// An option of both commands. Returns false if it is none.
    fn parse_common(&mut self, option: &str, words: &mut Words<'a>) -> Result<bool> {
        match option {
            "VERBATIM" => self.context.stems = false,
            "NOSTOPWORDS" => self.context.drops_stop_words = false,
            "DIALECT" => self.context.dialect = words.bounded(option, 1, 4)?,
            "TIMEOUT" => self.timeout_ms = words.number(option)?,
            "SLOP" => self.slop = usize::try_from(words.number::<i64>(option)?).ok(),
            "INORDER" => self.in_order = true,
            // The count is always exact.
            "WITHCOUNT" => {}
            "PARAMS" => match words.counted(option)?.0.as_chunks() {
                (pairs, []) => {
                    for [name, value] in pairs {
                        if self.context.parameters.insert(name, value).is_some() {
                            return Err(error!("Duplicate parameter `{}`", shown(name)));
                        }
                    }
                }
                _ => return Err(error!("Parameters must be specified in PARAM VALUE pairs")),
            },
            "SCORER" => {
                self.scorer = match &words.keyword(option)?[..] {
                    "BM25" | "BM25STD" => Scorer::Bm25,
                    "TFIDF" => Scorer::TfIdf,
                    "TFIDF.DOCNORM" => Scorer::TfIdfByLength,
                    "DISMAX" => Scorer::DisMax,
                    "DOCSCORE" => Scorer::Constant,
                    other => return Err(Error::unsupported(format_args!("the scorer {other}"))),
                }
            }
            "LANGUAGE" => self.context.language = Language::named(&words.keyword(option)?)?,
            "HIGHLIGHT" | "SUMMARIZE" | "EXPLAINSCORE" | "EXPANDER" | "PAYLOAD" | "WITHPAYLOADS"
            | "WITHSORTKEYS" | "WITHOUTCOUNT" | "FORMAT" => {
                return Err(Error::unsupported(option));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn parse_search(&mut self, option: &str, words: &mut Words<'a>) -> Result<bool> {
        let definition = self.context.definition;
        let field = |words: &mut Words<'_>| {
            Ok::<_, Error>(definition.field(words.next(option)?).map(|(at, field)| (at, field.kind)))
        };
        match option {
            "NOCONTENT" => self.page.has_content = false,
            "WITHSCORES" => self.page.shows_scores = true,
            "INFIELDS" => self.context.fields = Some(words.counted(option)?.0),
            "INKEYS" => {
                self.keys = words.counted(option)?.0.iter().map(|key| Bytes::from(*key)).collect();
                self.filters.push(Node::Keys);
            }
            "FILTER" => {
                self.filters.push(query::range(field(words)?, words.next(option)?, words.next(option)?)?)
            }
            "GEOFILTER" => {
                let (field, numbers) =
                    (field(words)?, [words.number(option)?, words.number(option)?, words.number(option)?]);
                self.filters.push(query::circle(field, numbers, words.next(option)?)?);
            }
            "RETURN" => self.returned = Some(words.counted(option)?),
            "SORTBY" => {
                self.sort_by = Some(words.next(option)?);
                self.page.is_descending = !words.take("ASC") && words.take("DESC");
            }
            "LIMIT" => (self.page.offset, self.page.count) = limit(words)?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The two arguments of LIMIT.
pub(crate) fn limit(words: &mut Words<'_>) -> Result<(usize, usize)> {
    let (offset, count): (usize, usize) = (words.number("LIMIT")?, words.number("LIMIT")?);
    if offset.max(count) <= RESULTS_MAX {
        Ok((offset, count))
    } else {
        Err(error!("LIMIT exceeds maximum of {RESULTS_MAX}"))
    }
}

impl Request {
    /// Parses a whole FT.SEARCH or FT.AGGREGATE, or a search of FT.HYBRID, on the index with this definition.
    ///
    /// # Errors
    /// It is malformed, or asks for something that is not supported.
    pub fn parse(definition: &Arc<Definition>, command: &[&[u8]], maxmemory: usize) -> Result<Request> {
        if command.first().is_some_and(|name| hybrid::SIDES.contains(name)) {
            return hybrid::request(definition, command, maxmemory);
        }
        let budget = &Budget::for_parsing();
        let words = &mut Words(command);
        let is_search = words.keyword("the command")? == "FT.SEARCH";
        let text = words.next("the index").and_then(|_| words.next("the query"))?;
        let parameters = BTreeMap::new();
        let mut options = Options {
            context: Context {
                budget,
                language: definition.language,
                definition,
                parameters,
                dialect: 1,
                stems: true,
                drops_stop_words: true,
                fields: None,
            },
            scorer: Scorer::Bm25,
            timeout_ms: 0,
            page: Page {
                order: None,
                is_descending: true,
                offset: 0,
                count: 10,
                has_content: true,
                shows_scores: false,
            },
            slop: None,
            in_order: false,
            filters: Vec::new(),
            keys: Vec::new(),
            sort_by: None,
            returned: None,
        };
        let mut plan = aggregate::Plan::default();
        while !words.is_empty() {
            let option = &words.keyword("")?;
            let is_known = options.parse_common(option, words)?
                || if is_search {
                    options.parse_search(option, words)?
                } else {
                    plan.parse(option, words, budget)?
                };
            if !is_known {
                return Err(error!("Unknown argument `{option}`"));
            }
        }
        let mut query = query::parse(text, &options.context)?;
        if options.slop.is_some() || options.in_order {
            Query::constrain(
                &query.words,
                &mut query.root,
                options.slop.unwrap_or(usize::MAX),
                options.in_order,
            );
        }
        if !options.filters.is_empty() {
            query.root = Node::And([query.root].into_iter().chain(options.filters.drain(..)).collect());
        }
        let names = Names { budget, definition, query: &query, dialect: options.context.dialect };
        let (scorer, timeout_ms, keys) =
            (options.scorer, options.timeout_ms, std::mem::take(&mut options.keys));
        let paging = plan.paging;
        let (loads, output) = if is_search { names.page(options)? } else { plan.finish(&names)? };
        let needs_scores = match &output {
            Output::Page(page) => {
                page.shows_scores || page.order.is_none() && page.count > 0 && query.has_scores()
            }
            Output::Stages(_) => loads.named.iter().any(|(_, origin)| matches!(origin, Origin::Score)),
        };
        Ok(Request {
            definition: definition.clone(),
            query,
            keys,
            scorer: needs_scores.then_some(scorer),
            loads,
            output,
            paging,
            timeout_ms,
            maxmemory,
            leaders: Leaders::default(),
            kept_bytes: AtomicUsize::new(0),
        })
    }

    /// Checks the memory of results: that on this core, and that on all.
    pub(crate) fn check_bytes(&self, here: usize, everywhere: usize) -> Result<()> {
        check_bytes(self.maxmemory, here, everywhere)
    }

    /// The definition of its index.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }
}

/// See [`Request::check_bytes`].
pub(crate) fn check_bytes(maxmemory: usize, here: usize, everywhere: usize) -> Result<()> {
    if here > RESULT_BYTES_MAX {
        Err(error!("ERR the results need more than 1GB of memory"))
    } else if maxmemory > 0 && everywhere > maxmemory {
        Err(error!("{OUT_OF_MEMORY}"))
    } else {
        Ok(())
    }
}

pub(crate) fn check_loads(count: usize) -> Result<()> {
    if count > LOADS_MAX { Err(error!("ERR at most {LOADS_MAX} fields can be loaded")) } else { Ok(()) }
}

/// Says what the names in a request stand for.
pub(crate) struct Names<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) query: &'a Query,
    pub(crate) budget: &'a Budget,
    pub(crate) dialect: usize,
}

impl Names<'_> {
    /// The distances that the query has given names.
    pub(crate) fn distances(&self) -> impl Iterator<Item = (Bytes, Origin)> {
        let targets = self.query.targets.iter().enumerate();
        targets.filter_map(|(at, target)| Some((target.name.clone()?, Origin::Distance(at))))
    }

    pub(crate) fn form(&self, form: Form) -> Form {
        if self.definition.is_json && self.dialect >= 3 { Form::Array } else { form }
    }

    /// What is loaded for a name; `None` if no document can have it. A number `is_computed` with.
    pub(crate) fn origin(&self, name: &[u8], is_computed: bool) -> Result<Option<Origin>> {
        if let Some((_, origin)) = self.distances().find(|(own, _)| **own == *name) {
            return Ok(Some(origin));
        }
        let (is_json, field) = (self.definition.is_json, self.definition.field(name).map(|(_, field)| field));
        let is_number =
            is_computed && (is_json || field.is_some_and(|field| matches!(field.kind, Kind::Numeric)));
        let source = match field {
            _ if name == b"__key" => return Ok(Some(Origin::Key)),
            Some(field) => field.source.clone(),
            None if is_json && !name.starts_with(b"$") => return Ok(None),
            None => Source::new(name, is_json, self.budget)?,
        };
        let form = match self.form(if is_number { Form::Number } else { Form::Stored }) {
            Form::Array if field.is_some_and(|field| field.has("SORTABLE")) => Form::ArrayIfSeveral,
            form => form,
        };
        Ok(Some(Origin::Stored(source, form)))
    }

    /// What is loaded for a field of the schema that a step uses without LOAD.
    pub(crate) fn implied(&self, name: &[u8]) -> Result<Option<Origin>> {
        match self.sort_value(name) {
            Some(_) if self.form(Form::Stored) == Form::Array => self.origin(name, true),
            origin => Ok(origin),
        }
    }

    /// What a field of the schema is sorted and grouped by.
    fn sort_value(&self, name: &[u8]) -> Option<Origin> {
        let (at, field) = self.definition.field(name)?;
        Some(match field.kind {
            Kind::Numeric if field.has("NOINDEX") => Origin::Stored(field.source.clone(), Form::Number),
            Kind::Numeric => Origin::Column(at),
            _ => Origin::Stored(
                field.source.clone(),
                if field.is_normalized() { Form::Folded } else { Form::Stored },
            ),
        })
    }

    /// The pairs of an identifier and a name in the list of RETURN or LOAD.
    pub(crate) fn list<'a>(mut words: Words<'a>) -> Result<Vec<(&'a [u8], &'a [u8])>> {
        let mut pairs = Vec::new();
        while !words.is_empty() {
            let identifier = words.next("")?;
            let identifier = identifier.strip_prefix(b"@").unwrap_or(identifier);
            pairs.push((identifier, if words.take("AS") { words.next("AS")? } else { identifier }));
        }
        check_loads(pairs.len()).map(|()| pairs)
    }

    fn page(&self, options: Options<'_>) -> Result<(Loads, Output)> {
        let Options { mut page, sort_by, returned, .. } = options;
        let sort_by = sort_by.map(|name| name.strip_prefix(b"@").unwrap_or(name));
        if let Some(name) = sort_by {
            let distance = self.distances().find(|(own, _)| **own == *name).map(|(_, origin)| origin);
            let origin = distance.or_else(|| self.sort_value(name));
            page.order =
                Some(origin.ok_or_else(|| error!("Property `{}` not loaded nor in schema", shown(name)))?);
        } else if let Some(nearest) = self.query.nearest.as_ref().filter(|_| !self.query.has_scores()) {
            (page.order, page.is_descending) = (Some(Origin::Distance(nearest.target)), false);
        }
        page.has_content &= returned.as_ref().is_none_or(|words| !words.is_empty());
        let mut loads = Loads::default();
        let wanted = match returned {
            _ if !page.has_content => Vec::new(),
            Some(words) => Names::list(words)?,
            None => {
                (loads.named, loads.everything) = (self.distances().collect(), Some(self.form(Form::Stored)));
                Vec::from_iter(sort_by.map(|name| (name, name)))
            }
        };
        for (identifier, name) in wanted {
            if loads.named.iter().all(|(own, _)| **own != *name) {
                loads.named.extend(self.origin(identifier, false)?.map(|origin| (name.into(), origin)));
            }
        }
        // As in Redis, distances come first.
        loads.named.sort_by_key(|(_, origin)| !matches!(origin, Origin::Distance(_)));
        Ok((loads, Output::Page(page)))
    }
}
