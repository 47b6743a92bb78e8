//! Parses a path.
//!
//! ```text
//! step     = "." name | ".*" | ["."] "[" selector "]" | ".." (name | "*" | "[" selector "]")
//! selector = "*" | string {"," string} | index {"," index} | [index] ":" [index] [":" [step]] | "?" filter
//! filter   = test {("&&" | "||") test}
//! test     = "!" test | "(" filter ")" | operand [("==" | "!=" | "<" | "<=" | ">" | ">=" | "=~") operand]
//! operand  = ("@" | "$") {step} | string | number | "true" | "false" | "null"
//! ```

use regex_lite::Regex;

use super::{Comparison, Filter, Operand, Selector, Step};
use crate::{Error, Node, number, quote};

/// The most filters and parentheses that may be nested.
const NESTING_MAX: usize = 32;

/// The most steps in a row.
const STEPS_MAX: usize = 256;

/// The characters that end a name.
const NOT_IN_NAME: &str = " .,[]()<>=!&|*?@'\"";

const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

pub(super) fn steps(text: &str, is_legacy: bool) -> Result<Vec<Step>, Error> {
    let mut parser = Parser { text, rest: if is_legacy { text } else { &text[1..] }, nesting: 0 };
    let first = match is_legacy && !text.starts_with(['.', '[']) {
        true => Some(Step { is_recursive: false, selector: parser.name()? }),
        false => None,
    };
    let steps = parser.steps(Vec::from_iter(first))?;
    if parser.rest.is_empty() { Ok(steps) } else { Err(parser.expected("'.' or '['")) }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    nesting: usize,
}

impl Parser<'_> {
    fn expected(&self, what: &str) -> Error {
        let (position, near) =
            (self.text.len() - self.rest.len() + 1, String::from_iter(self.rest.chars().take(32)));
        Error(format!(
            "ERR Error occurred on position {position} of the path, at \"{near}\": expected {what}"
        ))
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start_matches(' ');
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn need(&mut self, token: &str) -> Result<(), Error> {
        if self.take(token) { Ok(()) } else { Err(self.expected(&format!("'{token}'"))) }
    }

    fn steps(&mut self, mut steps: Vec<Step>) -> Result<Vec<Step>, Error> {
        while steps.len() <= STEPS_MAX {
            let is_recursive = self.take("..");
            let has_dot = is_recursive || self.take(".");
            let selector = match (self.take("["), has_dot) {
                (true, _) => self.selector().and_then(|selector| self.need("]").map(|()| selector))?,
                (false, true) => self.name()?,
                (false, false) => return Ok(steps),
            };
            steps.push(Step { is_recursive, selector });
        }
        Err(self.expected(&format!("at most {STEPS_MAX} steps")))
    }

    fn name(&mut self) -> Result<Selector, Error> {
        if self.take("*") {
            return Ok(Selector::All);
        }
        let (name, rest) =
            self.rest.split_at(self.rest.find(|c| NOT_IN_NAME.contains(c)).unwrap_or(self.rest.len()));
        self.rest = rest;
        if name.is_empty() { Err(self.expected("a name")) } else { Ok(Selector::Names(vec![quote(name)])) }
    }

    fn selector(&mut self) -> Result<Selector, Error> {
        if self.take("*") {
            return Ok(Selector::All);
        }
        if self.take("?") {
            return Ok(Selector::Filter(Box::new(self.nested(Parser::filter)?)));
        }
        if self.rest.starts_with(['"', '\'']) {
            return self.list(",", |parser| parser.string().map(|name| quote(&name))).map(Selector::Names);
        }
        let (before, start) = (self.rest, self.index());
        if !self.take(":") {
            self.rest = before;
            let index =
                |parser: &mut Self| parser.index().ok_or_else(|| parser.expected("a name or an index"));
            return self.list(",", index).map(Selector::Indexes);
        }
        let (end, step) = (self.index(), if self.take(":") { self.index() } else { None });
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

    fn index(&mut self) -> Option<i64> {
        self.take("");
        let (text, rest) =
            self.rest.split_at(self.rest.bytes().take_while(|c| matches!(c, b'-' | b'0'..=b'9')).count());
        text.parse().ok().inspect(|_| self.rest = rest)
    }

    /// A backslash protects the quote and itself. Before anything else it stays, for regular expressions.
    fn string(&mut self) -> Result<String, Error> {
        self.take("");
        let (mut chars, mut string) = (self.rest.chars(), String::new());
        let quote =
            chars.next().filter(|c| matches!(c, '"' | '\'')).ok_or_else(|| self.expected("a string"))?;
        while let Some(next) = chars.next() {
            if next == quote {
                self.rest = chars.as_str();
                return Ok(string);
            }
            let is_escape = next == '\\' && chars.as_str().starts_with([quote, '\\']);
            string.extend(if is_escape { chars.next() } else { Some(next) });
        }
        Err(self.expected("the end of the string"))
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
        if self.take("!") {
            return Ok(Filter::Not(Box::new(self.nested(Parser::test)?)));
        }
        if self.take("(") {
            return self.nested(Parser::filter).and_then(|filter| self.need(")").map(|()| filter));
        }
        let left = self.operand()?;
        if self.take("=~") {
            let right = self.operand()?;
            let pattern = if let Operand::Constant(node) = &right { node.value().as_str() } else { None };
            let compiled = pattern.map(|pattern| Regex::new(&pattern)).transpose();
            let compiled =
                compiled.map_err(|e| Error(format!("ERR the path has a bad regular expression: {e}")))?;
            return Ok(Filter::Matches(left, right, compiled));
        }
        match COMPARISONS.iter().find(|(token, _)| self.take(token)) {
            Some((_, comparison)) => Ok(Filter::Compare(left, *comparison, self.operand()?)),
            None => Ok(Filter::Exists(left)),
        }
    }

    fn operand(&mut self) -> Result<Operand, Error> {
        if self.take("@") {
            return self.steps(Vec::new()).map(Operand::Current);
        }
        if self.take("$") {
            return self.steps(Vec::new()).map(Operand::Root);
        }
        if self.rest.starts_with(['"', '\'']) {
            return Ok(Operand::Constant(Node::of_compact(&quote(&self.string()?))));
        }
        let word = ["true", "false", "null"].into_iter().find(|word| self.rest.starts_with(word));
        let (text, rest) =
            self.rest.split_at(word.map_or_else(|| number::len(self.rest.as_bytes()), str::len));
        let constant = Node::parse(text.as_bytes()).map_err(|_| self.expected("'@', '$' or a constant"))?;
        self.rest = rest;
        Ok(Operand::Constant(constant))
    }
}
