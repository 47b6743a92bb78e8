//! The definition of an index: the arguments of FT.CREATE.

mod field;
mod filter;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use field::{Element, Field, GraphOptions, Kind, Metric, Source, VectorOptions};

use filter::Filter;
use json::Budget;

use crate::text::{self, Bytes, Language};
use crate::words::Words;
use crate::{Command, Error, Result, shown};

/// The most fields of an index.
const FIELDS_MAX: usize = 1024;

/// Which keys an index has, and what it knows of them.
pub struct Definition {
    /// The FT.CREATE that makes it.
    pub command: Command,
    pub(crate) is_json: bool,
    /// Each of its keys begins with one of them.
    pub prefixes: Vec<Vec<u8>>,
    pub(crate) filter: Option<Filter>,
    pub(crate) language: Language,
    /// The factor of all scores.
    pub(crate) score: f64,
    pub(crate) stop_words: BTreeSet<Bytes>,
    pub(crate) has_own_stop_words: bool,
    pub(crate) fields: Vec<Field>,
    is_dropped: AtomicBool,
}

impl Definition {
    /// Parses a whole FT.CREATE. It may come from a file, so there is no limit on what its paths cost.
    ///
    /// # Errors
    /// It is malformed, or has an option that is not supported.
    pub fn parse(command: &[impl AsRef<[u8]>]) -> Result<Definition> {
        Definition::parse_within(command, &Budget::unlimited())
    }

    /// Parses the FT.CREATE of a client.
    ///
    /// # Errors
    /// As for [`Definition::parse`], or its paths are too complex.
    pub fn parse_new(command: &[&[u8]]) -> Result<Definition> {
        Definition::parse_within(command, &Budget::for_parsing())
    }

    /// Checks the cost of the paths after the FT.ALTER of a client. Other faults are left to the command.
    ///
    /// # Errors
    /// They are too complex.
    pub fn check_alteration(&self, command: &[&[u8]]) -> Result<()> {
        let budget = Budget::for_parsing();
        let _ = self.with_fields(command.get(4..).unwrap_or_default(), &budget);
        Ok(budget.check()?)
    }

    fn parse_within(command: &[impl AsRef<[u8]>], budget: &Budget) -> Result<Definition> {
        let all = Vec::from_iter(command.iter().map(AsRef::as_ref));
        let words = &mut Words(&all[1..]);
        words.next("the index")?;
        let mut this = Definition {
            command: [b"FT.CREATE".to_vec()]
                .into_iter()
                .chain(all[1..].iter().map(|word| word.to_vec()))
                .collect(),
            is_json: false,
            prefixes: Vec::new(),
            filter: None,
            language: Language::ENGLISH,
            score: 1.0,
            stop_words: text::words(text::STOP_WORDS.as_bytes()).collect(),
            has_own_stop_words: false,
            fields: Vec::new(),
            is_dropped: AtomicBool::new(false),
        };
        let mut filter = None;
        while !words.take("SCHEMA") {
            if words.take("FILTER") {
                filter = Some(words.next("FILTER")?);
            } else {
                this.parse_option(words)?;
            }
        }
        if this.prefixes.is_empty() {
            this.prefixes.push(Vec::new());
        }
        while !words.is_empty() {
            let field = Field::parse(words, this.is_json, budget)?;
            if this.field(&field.name).is_some() {
                return Err(error!("Duplicate field in schema - {}", shown(&field.name)));
            }
            if this.fields.len() == FIELDS_MAX {
                return Err(error!("Schema is limited to {FIELDS_MAX} fields"));
            }
            this.fields.push(field);
        }
        this.filter = filter.map(|text| Filter::parse(text, &this, budget)).transpose()?;
        if this.fields.is_empty() { Err(error!("Fields arguments are missing")) } else { Ok(this) }
    }

    fn parse_option(&mut self, words: &mut Words<'_>) -> Result<()> {
        match &words.keyword("SCHEMA").map_err(|_| error!("No schema found"))?[..] {
            "ON" => match &words.keyword("ON")?[..] {
                kind @ ("HASH" | "JSON") => self.is_json = kind == "JSON",
                _ => return Err(error!("Invalid rule type")),
            },
            "PREFIX" => {
                self.prefixes = words.counted("PREFIX")?.0.iter().map(|prefix| prefix.to_vec()).collect()
            }
            "LANGUAGE" => self.language = Language::named(&words.keyword("LANGUAGE")?)?,
            "SCORE" => {
                let score = Some(words.number("SCORE")?).filter(|score| (0.0..=1.0).contains(score));
                self.score = score.ok_or_else(|| error!("Invalid score"))?;
            }
            "STOPWORDS" => {
                self.stop_words = words.counted("STOPWORDS")?.0.iter().map(|word| text::fold(word)).collect();
                self.has_own_stop_words = true;
            }
            // That is how every index is: it has room for all text fields, and keeps nothing for highlighting.
            "MAXTEXTFIELDS" | "NOHL" => {}
            option @ ("LANGUAGE_FIELD" | "SCORE_FIELD" | "PAYLOAD_FIELD" | "TEMPORARY" | "NOOFFSETS"
            | "NOFIELDS" | "NOFREQS" | "SKIPINITIALSCAN" | "INDEXALL") => {
                return Err(Error::unsupported(option));
            }
            option => return Err(error!("Unknown argument `{option}`")),
        }
        Ok(())
    }

    /// This one with the fields of FT.ALTER.
    pub(crate) fn with_fields(&self, fields: &[&[u8]], budget: &Budget) -> Result<Definition> {
        let (mut words, mut added) = (Words(fields), 0);
        while !words.is_empty() {
            Field::parse(&mut words, self.is_json, budget)?;
            added += 1;
        }
        let own = self.command.iter().map(Vec::as_slice);
        let longer = Definition::parse_within(&Vec::from_iter(own.chain(fields.iter().copied())), budget)?;
        match longer.fields.len() == self.fields.len() + added {
            true => Ok(longer),
            false => Err(error!("ERR a new field must not have the name of an option")),
        }
    }

    /// Whether its index has been dropped or replaced. Cursors ask that on any core.
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_dropped(&self) {
        self.is_dropped.store(true, Ordering::Relaxed);
    }

    /// The name of the index.
    pub fn name(&self) -> &[u8] {
        &self.command[1]
    }

    /// The field that queries call `name`, with its index.
    pub(crate) fn field(&self, name: &[u8]) -> Option<(usize, &Field)> {
        self.fields.iter().enumerate().find(|(_, field)| field.name == name)
    }
}
