//! Parses a path.
//!
//! ```text
//! step     = "." name | ".*" | ["."] "[" selector "]" | ".." (name | "*" | "[" selector "]")
//! selector = "*" | string {"," string} | index {"," index} | [index] ":" [index] [":" [step]] | "?" filter
//! filter   = test {("&&" | "||") test}
//! test     = "!" test | "(" filter ")" | operand [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") operand]
//! operand  = ("@" | "$") {step} | string | number | "true" | "false" | "null"
//! ```
//!
//! Strings and blanks are those of RFC 9535. A stored path has only the space, and escapes only its quote and the backslash.

use super::{Comparison, Filter, Operand, Pattern, Rules, Selector, Step};
use crate::{Budget, Error, Node, number, quote};

/// The most filters and parentheses that may be nested.
const NESTING_MAX: usize = 32;

/// The most steps in a row.
const STEPS_MAX: usize = 256;

/// About the memory of a test or a step in a filter, in bytes.
const PART_BYTES: usize = 256;

/// The characters that end a name, besides blanks.
const NOT_IN_NAME: &str = ".,[]()<>=!&|*?@'\"";

const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// The steps, and whether they may differ in a stored path.
pub(super) fn steps(
    text: &str,
    is_legacy: bool,
    rules: Rules,
    budget: &Budget,
) -> Result<(Vec<Step>, bool), Error> {
    budget.grant_text(text.as_bytes());
    let rest = if is_legacy { text } else { &text[1..] };
    let differs = text.starts_with("$ ") || text.bytes().any(|byte| byte < b' ');
    let mut parser =
        Parser { budget, text, rest, differs, nesting: 0, rules, is_legacy, filters: Vec::new() };
    if is_legacy && text.trim_ascii_start().split(|c| parser.ends_name(c)).next() == Some("$") {
        parser.object("'$' at the start, and then '.' or '['")?;
    }
    let first = match is_legacy && !text.starts_with(['.', '[']) {
        true => Some(Step { is_recursive: false, selector: parser.name()? }),
        false => None,
    };
    let steps = parser.steps(Vec::from_iter(first))?;
    if parser.rest.is_empty() { Ok((steps, parser.differs)) } else { Err(parser.expected("'.' or '['")) }
}

struct Parser<'a> {
    budget: &'a Budget,
    text: &'a str,
    rest: &'a str,
    nesting: usize,
    rules: Rules,
    is_legacy: bool,
    differs: bool,
    /// For each filter that has not ended, whether it has a bare `@`.
    filters: Vec<bool>,
}

impl Parser<'_> {
    fn expected(&self, what: &str) -> Error {
        let (position, near) =
            (self.text.len() - self.rest.len() + 1, String::from_iter(self.rest.chars().take(32)));
        Error(format!(
            "ERR Error occurred on position {position} of the path, at \"{near}\": expected {what}"
        ))
    }

    /// Refuses what could be misread, unless it was accepted once.
    fn object(&self, expected: &str) -> Result<(), Error> {
        if self.rules == Rules::Stored { Ok(()) } else { Err(self.expected(expected)) }
    }

    /// Refuses a spelling that RFC 9535 forbids. That has no say in the older form.
    fn forbid(&self, is_forbidden: bool, expected: &str) -> Result<(), Error> {
        if is_forbidden && self.rules == Rules::Strict && !self.is_legacy {
            Err(self.expected(expected))
        } else {
            Ok(())
        }
    }

    fn is_blank(&self, c: char) -> bool {
        c == ' ' || matches!(c, '\t' | '\n' | '\r') && self.rules != Rules::Stored
    }

    fn ends_name(&self, c: char) -> bool {
        self.is_blank(c) || NOT_IN_NAME.contains(c)
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start_matches(|c| self.is_blank(c));
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn need(&mut self, token: &str) -> Result<(), Error> {
        if self.take(token) { Ok(()) } else { Err(self.expected(&format!("'{token}'"))) }
    }

    fn steps(&mut self, mut steps: Vec<Step>) -> Result<Vec<Step>, Error> {
        while steps.len() <= STEPS_MAX {
            let is_recursive = self.take("..");
            let has_dot = is_recursive || self.take(".");
            self.forbid(has_dot && self.rest.starts_with(|c| self.is_blank(c)), "no blank after a dot")?;
            let selector = match (self.take("["), has_dot) {
                (true, _) => self.selector().and_then(|selector| self.need("]").map(|()| selector))?,
                (false, true) => self.name()?,
                (false, false) => return Ok(steps),
            };
            self.budget.take(if self.filters.is_empty() { 0 } else { PART_BYTES })?;
            steps.push(Step { is_recursive, selector });
        }
        Err(self.expected(&format!("at most {STEPS_MAX} steps")))
    }

    fn name(&mut self) -> Result<Selector, Error> {
        if self.take("*") {
            return Ok(Selector::All);
        }
        let (name, rest) =
            self.rest.split_at(self.rest.find(|c| self.ends_name(c)).unwrap_or(self.rest.len()));
        if name.contains(|c: char| c == '\\' || c.is_ascii_control()) {
            self.object("quotes and brackets around a name with a backslash or a control character")?;
        }
        self.rest = rest;
        if name.is_empty() { Err(self.expected("a name")) } else { Ok(Selector::Names(vec![quote(name)])) }
    }

    fn selector(&mut self) -> Result<Selector, Error> {
        if self.take("*") {
            return Ok(Selector::All);
        }
        if self.take("?") {
            self.filters.push(false);
            let filter = Box::new(self.nested(Parser::filter)?);
            let tests_scalar = self.filters.pop() == Some(true) && self.filters.is_empty();
            return Ok(Selector::Filter { filter, tests_scalar });
        }
        if self.rest.starts_with(['"', '\'']) {
            return self.list(",", Parser::quoted_name).map(Selector::Names);
        }
        let (before, start) = (self.rest, self.index()?);
        if !self.take(":") {
            self.rest = before;
            let index =
                |parser: &mut Self| parser.index()?.ok_or_else(|| parser.expected("a name or an index"));
            return self.list(",", index).map(Selector::Indexes);
        }
        let (end, step) = (self.index()?, if self.take(":") { self.index()? } else { None });
        let step = usize::try_from(step.unwrap_or(1)).ok().filter(|step| *step > 0);
        Ok(Selector::Slice { start, end, step: step.ok_or_else(|| self.expected("a positive step"))? })
    }

    fn list<T>(
        &mut self,
        between: &str,
        item: impl Fn(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = vec![item(self)?];
        while self.take(between) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn index(&mut self) -> Result<Option<i64>, Error> {
        self.take("");
        let (text, rest) =
            self.rest.split_at(self.rest.bytes().take_while(|c| matches!(c, b'-' | b'0'..=b'9')).count());
        let Ok(index) = text.parse::<i64>() else { return Ok(None) };
        self.forbid(
            text != "0" && text.trim_start_matches('-').starts_with('0'),
            "an index without a leading zero",
        )?;
        self.forbid(index.unsigned_abs() >= 1 << 53, "an index of at most 53 bits")?;
        self.rest = rest;
        Ok(Some(index))
    }

    fn quoted_name(&mut self) -> Result<String, Error> {
        let (before, name) = (self.rest.trim_ascii_start(), self.string(false)?);
        let written = &before[..before.len() - self.rest.len()];
        self.forbid(written.contains(|c| c < ' '), "an escape for each control character in a name")?;
        Ok(quote(&name))
    }

    /// In a pattern, a backslash protects only the quote and itself. Other escapes are those of the regular expression.
    fn string(&mut self, is_pattern: bool) -> Result<String, Error> {
        let quote = ["\"", "'"].into_iter().find(|quote| self.take(quote));
        let (quote, mut string) = (quote.ok_or_else(|| self.expected("a string"))?, String::new());
        while !self.rest.starts_with(quote) {
            let next = self.rest.chars().next().ok_or_else(|| self.expected("the end of the string"))?;
            let (character, len) = match escape(self.rest) {
                Some((character, len)) if [quote, "\\"].contains(&&self.rest[1..len]) => (character, len),
                Some(decoded) if !is_pattern && self.rules != Rules::Stored => {
                    self.forbid(
                        self.rest[1..].starts_with(['"', '\'']),
                        "no backslash before the other kind of quote",
                    )?;
                    self.differs = true;
                    decoded
                }
                None if next == '\\' && !is_pattern => self.object("a valid escape").map(|()| (next, 1))?,
                _ => (next, next.len_utf8()),
            };
            string.push(character);
            self.rest = &self.rest[len..];
        }
        self.rest = &self.rest[1..];
        Ok(string)
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Filter, Error>) -> Result<Filter, Error> {
        if self.nesting == NESTING_MAX {
            return Err(self.expected(&format!("at most {NESTING_MAX} nested expressions")));
        }
        self.nesting += 1;
        let filter = parse(self);
        self.nesting -= 1;
        filter
    }

    fn filter(&mut self) -> Result<Filter, Error> {
        self.list("||", |parser| parser.list("&&", Parser::test).map(Filter::All)).map(Filter::Any)
    }

    fn test(&mut self) -> Result<Filter, Error> {
        self.budget.take(PART_BYTES)?;
        if self.take("!") {
            return Ok(Filter::Not(Box::new(self.nested(Parser::test)?)));
        }
        if self.take("(") {
            return self.nested(Parser::filter).and_then(|filter| self.need(")").map(|()| filter));
        }
        let left = self.operand(false)?;
        if self.take("=~") {
            let right = self.operand(true)?;
            self.check_compared([&left, &right])?;
            let pattern = if let Operand::Constant(node) = &right { node.value().as_str() } else { None };
            let compiled = pattern.map(|pattern| Pattern::compile(&pattern, self.budget)).transpose()?;
            self.budget.take(compiled.as_ref().map_or(0, Pattern::bytes))?;
            return Ok(Filter::Matches(left, right, compiled));
        }
        match COMPARISONS.iter().find(|(token, _)| self.take(token)) {
            Some((_, comparison)) => {
                let right = self.operand(false)?;
                self.check_compared([&left, &right])?;
                Ok(Filter::Compare(left, *comparison, right))
            }
            None if matches!(left, Operand::Constant(_)) => {
                self.object("a comparison").map(|()| Filter::Exists(left))
            }
            None => Ok(Filter::Exists(left)),
        }
    }

    /// Several values would count as none, which nobody means.
    fn check_compared(&self, operands: [&Operand; 2]) -> Result<(), Error> {
        let is_definite = |operand: &Operand| match operand {
            Operand::Constant(_) => true,
            Operand::Current(steps) | Operand::Root(steps) => steps.iter().all(Step::is_definite),
        };
        match self.rules != Rules::Strict || operands.into_iter().all(is_definite) {
            true => Ok(()),
            false => Err(self.expected("a comparison of paths that cannot match several values")),
        }
    }

    fn operand(&mut self, is_pattern: bool) -> Result<Operand, Error> {
        if self.take("@") {
            let steps = self.steps(Vec::new())?;
            *self.filters.last_mut().expect("an operand is in a filter") |= steps.is_empty();
            return Ok(Operand::Current(steps));
        }
        if self.take("$") {
            return self.steps(Vec::new()).map(Operand::Root);
        }
        if self.rest.starts_with(['"', '\'']) {
            return Ok(Operand::Constant(Node::of_compact(&quote(&self.string(is_pattern)?))));
        }
        let word = ["true", "false", "null"].into_iter().find(|word| self.rest.starts_with(word));
        let (text, rest) =
            self.rest.split_at(word.map_or_else(|| number::len(self.rest.as_bytes()), str::len));
        let constant = Node::parse(text.as_bytes()).map_err(|_| self.expected("'@', '$' or a constant"))?;
        self.rest = rest;
        Ok(Operand::Constant(constant))
    }
}

/// The character for the escape with which `text` begins, and the length of that escape.
fn escape(text: &str) -> Option<(char, usize)> {
    if text.strip_prefix('\\')?.starts_with('\'') {
        return Some(('\'', 2));
    }
    // The others are those of JSON: a letter, a code, or the codes of two surrogates.
    let decode = |len| serde_json::from_str::<char>(&format!("\"{}\"", text.get(..len)?)).ok();
    [2, 6, 12].into_iter().find_map(|len| Some((decode(len)?, len)))
}
