//! Paths: JSONPath as Redis has it, which begins with `$`, and the older form without.
//!
//! The crates for JSONPath follow RFC 9535 and work on trees of `serde_json`. Redis's dialect differs from the RFC in
//! its names, filters and older form, and documents here are no such trees.
//!
//! - `parse`: from the text to steps.
//! - `select`: follows the steps through a document.
//! - `pattern`: regular expressions.

mod parse;
mod pattern;
mod select;

use pattern::Pattern;
use smallvec::SmallVec;

use crate::{Budget, Error, Node, Place, Value};

/// The longest path, in bytes.
pub const PATH_MAX: usize = 1 << 20;

/// A parsed path.
#[derive(Clone, Default)]
pub struct Path {
    steps: Vec<Step>,
    is_legacy: bool,
    /// See [`Path::parse_stored`].
    is_stored: bool,
    /// [`Path::parse_stored`] may make other steps of its text.
    differs: bool,
}

/// How the text of a path is read.
#[derive(Clone, Copy, PartialEq)]
enum Rules {
    Strict,
    /// The same meaning, but it takes some texts that RFC 9535 forbids.
    Lenient,
    /// See [`Path::parse_stored`].
    Stored,
}

#[derive(Clone)]
struct Step {
    /// `..`: the selector applies to all values below too.
    is_recursive: bool,
    selector: Selector,
}

impl Step {
    fn is_definite(&self) -> bool {
        match &self.selector {
            Selector::Names(names) => !self.is_recursive && names.len() == 1,
            Selector::Indexes(indexes) => !self.is_recursive && indexes.len() == 1,
            _ => false,
        }
    }
}

#[derive(Clone)]
enum Selector {
    /// Quoted names.
    Names(Vec<String>),
    Indexes(Vec<i64>),
    Slice {
        start: Option<i64>,
        end: Option<i64>,
        step: usize,
    },
    All,
    Filter {
        filter: Box<Filter>,
        /// As in Redis, `$.price[?@ > 5]` tests the price itself. That needs a bare `@`: any scalar passes `@.a != 1`.
        tests_scalar: bool,
    },
}

#[derive(Clone)]
enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    Exists(Operand),
    Compare(Operand, Comparison, Operand),
    /// `=~`, with the compiled pattern if that is a constant.
    Matches(Operand, Operand, Option<Pattern>),
}

#[derive(Clone, Copy)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone)]
enum Operand {
    Constant(Node),
    /// `@`
    Current(Vec<Step>),
    /// `$`
    Root(Vec<Step>),
}

/// A value that a path has found.
pub struct Match<'a, P = Place> {
    /// The value.
    pub value: Value<'a>,
    /// Where it is. A read does without that.
    pub place: P,
}

/// The values that a path has found, in the order of the path.
pub type Matches<'a, P = Place> = SmallVec<Match<'a, P>, 1>;

/// What a path that finds nothing asks for.
pub enum Missing<'a> {
    /// A child with this quoted name, of what the other path finds.
    Member(Path, &'a str),
    /// An element of an array.
    Element,
    /// No single place.
    Unknown,
}

impl Path {
    /// Parses a path of either form.
    ///
    /// # Errors
    /// It is malformed, too long or too deeply nested, or exceeds `budget`.
    pub fn parse(text: &[u8], budget: &Budget) -> Result<Path, Error> {
        Path::read(text, Rules::Strict, budget)
    }

    /// Parses a path from an AOF or a master. These do not tell their version, so their paths keep the meaning that they
    /// had in 0.2.0, which differs from RFC 9535 in escapes, blanks and some comparisons.
    ///
    /// # Errors
    /// As for [`Path::parse`].
    pub fn parse_stored(text: &[u8], budget: &Budget) -> Result<Path, Error> {
        Path::read(text, Rules::Stored, budget)
    }

    /// Parses the path of an indexed field. It may come from a file, so nothing is refused that 0.2.0 accepted.
    ///
    /// # Errors
    /// As for [`Path::parse`].
    pub fn parse_indexed(text: &[u8], budget: &Budget) -> Result<Path, Error> {
        Path::read(text, Rules::Lenient, budget).or_else(|_| Path::parse_stored(text, budget))
    }

    fn read(text: &[u8], rules: Rules, budget: &Budget) -> Result<Path, Error> {
        let is_stored = rules == Rules::Stored;
        let after_root =
            text.strip_prefix(b"$").map(|rest| if is_stored { rest } else { rest.trim_ascii_start() });
        let is_legacy = text != b"$" && !matches!(after_root, Some([b'.' | b'[', ..]));
        let (steps, differs) = match str::from_utf8(text) {
            Ok("$" | ".") => (Vec::new(), false),
            Ok(text) if text.len() <= PATH_MAX => parse::steps(text, is_legacy, rules, budget)?,
            Ok(_) => return Err(Error("ERR the path is longer than 1MB".into())),
            Err(e) => return Err(Error(format!("ERR the path is not UTF-8: {e}"))),
        };
        Ok(Path { steps, is_legacy, is_stored, differs })
    }

    /// Whether it has the older form, for which commands reply with one value and not with an array.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Makes it count as a path that begins with `$`.
    pub fn end_legacy(&mut self) {
        self.is_legacy = false;
    }

    /// Whether it stands for the whole document.
    pub fn is_root(&self) -> bool {
        self.steps.is_empty()
    }

    /// The values that it finds in a document.
    ///
    /// # Errors
    /// It visits far more values than the document has, or exceeds `budget`.
    pub fn select<'a>(&self, root: Value<'a>, budget: &Budget) -> Result<Matches<'a, ()>, Error> {
        select::all(self, root, budget).map(|(found, _)| found)
    }

    /// Likewise with their places, and whether the same text may find other values after [`Path::parse_stored`].
    ///
    /// # Errors
    /// As for [`Path::select`].
    pub fn select_for_write<'a>(
        &self,
        root: Value<'a>,
        budget: &Budget,
    ) -> Result<(Matches<'a>, bool), Error> {
        select::all(self, root, budget)
    }

    /// Whether it can find only one value.
    pub fn is_definite(&self) -> bool {
        self.steps.iter().all(Step::is_definite)
    }

    /// What would have to be added to a document in which it finds nothing.
    pub fn missing(&self) -> Missing<'_> {
        match self.steps.split_last().filter(|_| self.is_definite()) {
            Some((Step { selector: Selector::Names(names), .. }, parent)) => {
                Missing::Member(Path { steps: parent.to_vec(), ..*self }, &names[0])
            }
            Some(_) => Missing::Element,
            None => Missing::Unknown,
        }
    }
}
