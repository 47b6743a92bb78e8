//! Parses the words, operators and attributes of a query.
//!
//! From dialect 2 on, `-`, `~` and `@field:` apply to the next term, and AND binds more tightly than `|`. In dialect 1 a
//! run of plain words is one term, `|` binds more tightly than AND, and `-` and `~` apply to nearly all that follows.

use std::collections::BTreeMap;

use json::Budget;

use super::{Node, Pattern, Query, Word};
use crate::schema::{Definition, Kind};
use crate::text::{self, Bytes, Language, is_in_word};
use crate::words::parse_float;
use crate::{Error, Result, shown};

/// The longest query in bytes, its most words, and its most nested operators.
const QUERY_MAX: usize = 1 << 20;
const WORDS_MAX: usize = 1 << 16;
const NESTING_MAX: usize = 128;

/// The length in bytes below which a query counts as short: see [`Query::cost`].
const SHORT_QUERY: usize = 256;

/// Each pattern may be compared with all words of the index, without a pause.
const PATTERNS_MAX: usize = 1024;

/// The longest word that may be looked for with an edit distance, in bytes.
const FUZZY_MAX: usize = 256;

/// The characters that have a meaning outside words. All others only separate.
const OPERATORS: &[u8] = b"@:()[]{}|-~*%\"$\\";

/// The options that affect how a query is read.
pub(crate) struct Context<'a> {
    pub(crate) budget: &'a Budget,
    pub(crate) definition: &'a Definition,
    pub(crate) parameters: BTreeMap<&'a [u8], &'a [u8]>,
    pub(crate) dialect: usize,
    pub(crate) stems: bool,
    pub(crate) language: Language,
    pub(crate) drops_stop_words: bool,
    /// INFIELDS
    pub(crate) fields: Option<&'a [&'a [u8]]>,
}

pub(super) struct Parser<'a> {
    pub(super) context: &'a Context<'a>,
    text: &'a [u8],
    pub(super) rest: &'a [u8],
    pub(super) query: Query,
    /// The indexes in [`Query::words`].
    known_words: BTreeMap<Word, usize>,
    patterns: usize,
    nesting: usize,
    /// The text fields that a word is looked for in now.
    fields: Vec<usize>,
    /// As in Redis, a word after `-` stands only for itself.
    stems: bool,
}

/// What was parsed; `None` for stop words, which count as if they were not there.
pub(super) type Parsed = Result<Option<Node>>;

pub(crate) fn parse(text: &[u8], context: &Context<'_>) -> Result<Query> {
    if text.len() > QUERY_MAX {
        return Err(error!("ERR the query is longer than 1MB"));
    }
    context.parameters.values().chain([&text]).for_each(|text| context.budget.grant_text(text));
    let is_searched = |at: &usize| {
        let field = &context.definition.fields[*at];
        matches!(field.kind, Kind::Text { .. })
            && context.fields.is_none_or(|names| names.contains(&&field.name[..]))
    };
    let query = Query {
        root: Node::NONE,
        cost: 1 + text.len() / SHORT_QUERY,
        words: Vec::new(),
        targets: Vec::new(),
        nearest: None,
    };
    let fields = (0..context.definition.fields.len()).filter(is_searched).collect();
    let (known_words, stems) = (BTreeMap::new(), context.stems);
    let mut parser =
        Parser { context, text, rest: text, query, known_words, patterns: 0, nesting: 0, fields, stems };
    let root = if parser.peek().is_none() { None } else { parser.expression()? };
    if context.dialect > 1 && parser.take(b"=>") {
        parser.nearest()?;
    }
    match parser.peek() {
        None => Ok(Query { root: root.unwrap_or(Node::NONE), ..parser.query }),
        Some(_) => Err(parser.syntax_error()),
    }
}

fn joined(mut nodes: Vec<Node>, join: fn(Vec<Node>) -> Node) -> Option<Node> {
    if nodes.len() > 1 { Some(join(nodes)) } else { nodes.pop() }
}

/// The text of a parameter or a quoted tag. As in Redis, a backslash protects only punctuation and blanks there.
pub(super) fn unescape(mut text: &[u8]) -> Bytes {
    let mut plain = Bytes::new();
    while let Some(byte) = text.split_off_first() {
        let protects = *byte == b'\\'
            && text
                .first()
                .is_some_and(|next| next.is_ascii_punctuation() || matches!(next, b' ' | b'\t'..=b'\r'));
        plain.extend(if protects { text.split_off_first() } else { Some(byte) }.copied());
    }
    plain
}

impl<'a> Parser<'a> {
    pub(super) fn syntax_error(&self) -> Error {
        error!(
            "Syntax error at offset {} near {}",
            self.text.len() - self.rest.len(),
            shown(&self.rest[..self.rest.len().min(24)])
        )
    }

    /// The next character that has a meaning. `=` stands for `=>`.
    fn peek(&mut self) -> Option<u8> {
        while let [next, rest @ ..] = self.rest {
            let follows_word =
                self.text[..self.text.len() - self.rest.len()].last().is_some_and(|byte| is_in_word(*byte));
            let opens_quote =
                *next == b'\'' && self.context.dialect > 1 && !follows_word && rest.contains(&b'\'');
            if is_in_word(*next) || OPERATORS.contains(next) || self.rest.starts_with(b"=>") || opens_quote {
                return Some(*next);
            }
            self.rest = rest;
        }
        None
    }

    /// Takes `token` if only spaces precede it.
    pub(super) fn take(&mut self, token: &[u8]) -> bool {
        let rest = self.rest.trim_ascii_start().split_at_checked(token.len());
        rest.filter(|(start, _)| start.eq_ignore_ascii_case(token))
            .map(|(_, rest)| self.rest = rest)
            .is_some()
    }

    /// Takes `byte` if it is the very next one.
    fn take_here(&mut self, byte: u8) -> bool {
        self.rest.first() == Some(&byte) && self.take(&[byte])
    }

    pub(super) fn need(&mut self, token: &[u8]) -> Result<()> {
        if self.take(token) { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub(super) fn name(&mut self) -> Result<Bytes> {
        self.rest = self.rest.trim_ascii_start();
        Some(text::take_word(&mut self.rest))
            .filter(|name| !name.is_empty())
            .ok_or_else(|| self.syntax_error())
    }

    /// The value of the parameter whose `$` was just taken.
    pub(super) fn parameter(&mut self) -> Result<&'a [u8]> {
        let name = self.name()?;
        let value = self
            .context
            .parameters
            .get(&name[..])
            .ok_or_else(|| error!("No such parameter `{}`", shown(&name)))?;
        // A word is kept with its stem, both in the query and among the known words.
        self.context.budget.take(4 * value.len())?;
        Ok(value)
    }

    /// A parameter, or the text up to a space or a bracket.
    pub(super) fn argument(&mut self) -> Result<&'a [u8]> {
        if self.take(b"$") {
            return self.parameter();
        }
        let rest = self.rest.trim_ascii_start();
        let (argument, rest) =
            rest.split_at(rest.iter().take_while(|byte| !b" \t\r\n,;|()[]{}".contains(byte)).count());
        self.rest = rest;
        if argument.is_empty() { Err(self.syntax_error()) } else { Ok(argument) }
    }

    pub(super) fn number(&mut self) -> Result<f64> {
        let text = self.argument()?;
        parse_float(text).ok_or_else(|| error!("Syntax error: invalid numeric value `{}`", shown(text)))
    }

    /// The text up to the next `quote` without a backslash before it, with its backslashes.
    pub(super) fn quoted(&mut self, quote: u8) -> Result<&'a [u8]> {
        let mut len = 0;
        while *self.rest.get(len).ok_or_else(|| self.syntax_error())? != quote {
            len += if self.rest[len] == b'\\' { 2 } else { 1 };
        }
        let (text, rest) = self.rest.split_at(len);
        self.rest = &rest[1..];
        Ok(text)
    }

    fn nested(&mut self, parse: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        if self.nesting == NESTING_MAX {
            return Err(error!("ERR the query has more than {NESTING_MAX} nested expressions"));
        }
        self.nesting += 1;
        let parsed = parse(self);
        self.nesting -= 1;
        parsed
    }

    fn expression(&mut self) -> Parsed {
        if self.context.dialect == 1 {
            self.sequence(b"")
        } else {
            self.alternatives(|parser| parser.sequence(b""))
        }
    }

    fn alternatives(&mut self, one: fn(&mut Self) -> Parsed) -> Parsed {
        let mut nodes = Vec::from_iter(one(self)?);
        while self.peek() == Some(b'|') && self.take(b"|") {
            nodes.extend(one(self)?);
        }
        Ok(joined(nodes, Node::Or))
    }

    /// Terms that must all match, up to one of the characters `ends`.
    fn sequence(&mut self, ends: &[u8]) -> Parsed {
        let mut nodes = Vec::new();
        loop {
            nodes.extend(if self.context.dialect == 1 {
                self.alternatives(Parser::term)
            } else {
                self.term()
            }?);
            if self.peek().is_none_or(|next| b")|=".contains(&next) || ends.contains(&next)) {
                return Ok(joined(nodes, Node::And));
            }
        }
    }

    fn term(&mut self) -> Parsed {
        let node = self.nested(Parser::bare_term)?;
        let before = self.rest;
        if self.take(b"=>") && self.take(b"{") {
            return self.attributes(node);
        }
        self.rest = before;
        Ok(node)
    }

    fn bare_term(&mut self) -> Parsed {
        let next = self.peek().ok_or_else(|| self.syntax_error())?;
        match next {
            b'-' | b'~' if self.number_len() == 0 => {
                self.rest = &self.rest[1..];
                let stems = self.stems;
                self.stems &= next == b'~';
                let ends: &[u8] = if next == b'-' { b"-~\"" } else { b"~" };
                let child = if self.context.dialect == 1 { self.sequence(ends) } else { self.term() }?;
                self.stems = stems;
                Ok(child.map(Box::new).map(if next == b'-' { Node::Not } else { Node::Optional }))
            }
            b'(' => {
                let node = self.need(b"(").and_then(|()| self.expression())?;
                self.peek();
                self.need(b")").map(|()| node)
            }
            b'@' => self.field(),
            b'"' | b'\'' => self.phrase(next),
            b'%' => self.fuzzy(),
            b'*' if !self.rest.get(1).is_some_and(|next| is_in_word(*next) || b"$\\".contains(next)) => {
                self.need(b"*").map(|()| Some(Node::ALL))
            }
            _ if self.context.dialect > 1 && self.take(b"ismissing(") => self.missing(),
            _ if self.context.dialect > 1 && self.take(b"w'") => {
                let pattern = self.wildcard()?;
                self.text_word(Pattern::Wildcard(text::fold(pattern)))
            }
            _ => {
                let mut nodes = Vec::from_iter(self.word()?);
                while self.context.dialect == 1
                    && self.peek().is_some_and(|next| is_in_word(next) || next == b'\\')
                {
                    nodes.extend(self.word()?);
                }
                Ok(joined(nodes, Node::And))
            }
        }
    }

    /// The pattern after `w'`.
    pub(super) fn wildcard(&mut self) -> Result<&'a [u8]> {
        if self.take_here(b'$') {
            self.parameter().and_then(|value| self.need(b"'").map(|()| value))
        } else {
            self.quoted(b'\'')
        }
    }

    /// The length of the number that comes next. With its sign and its point it is one word.
    fn number_len(&self) -> usize {
        let digits =
            |from: usize| from + self.rest[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        let sign = usize::from(self.rest.starts_with(b"-"));
        let whole = digits(sign);
        let end = if self.rest.get(whole) == Some(&b'.') && digits(whole + 1) > whole + 1 {
            digits(whole + 1)
        } else {
            whole
        };
        if whole == sign || self.rest.get(end).is_some_and(|next| is_in_word(*next) || *next == b'\\') {
            0
        } else {
            end
        }
    }

    /// A word or a parameter, in small letters.
    fn word_text(&mut self) -> Result<Bytes> {
        match self.number_len() {
            0 if self.take_here(b'$') => self.parameter().map(|value| text::fold(&unescape(value))),
            0 => self.name().map(|word| text::fold(&word)),
            len => Ok(self.rest.split_off(..len).unwrap_or_default().into()),
        }
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        self.context.drops_stop_words && self.context.definition.stop_words.contains(word)
    }

    fn word(&mut self) -> Parsed {
        let (before, word, after) = (self.take_here(b'*'), self.word_text()?, self.take_here(b'*'));
        match Pattern::with_stars(before, word, after) {
            Pattern::Exact(word) if self.is_stop_word(&word) => Ok(None),
            Pattern::Exact(word) if self.stems => {
                let stem = self.context.language.stem(&word);
                self.text_word(Pattern::Stemmed(word, stem))
            }
            pattern => self.text_word(pattern),
        }
    }

    fn fuzzy(&mut self) -> Parsed {
        let distance = (0..3).take_while(|_| self.take(b"%")).count();
        let word = Some(self.word_text()?)
            .filter(|word| word.len() <= FUZZY_MAX)
            .ok_or_else(|| self.syntax_error())?;
        (0..distance).try_for_each(|_| self.need(b"%"))?;
        self.text_word(Pattern::Fuzzy(word, distance))
    }

    fn phrase(&mut self, quote: u8) -> Parsed {
        let text = self.need(&[quote]).and_then(|()| self.quoted(quote))?;
        if text.is_empty() {
            self.check_empty(&self.fields)?;
            return self.text_word(Pattern::Exact(Bytes::new()));
        }
        let texts = Vec::from_iter(text::words(text).filter(|word| !self.is_stop_word(word)));
        let add = |word| self.add_word(self.fields.clone(), Pattern::Exact(word), true);
        let words = texts.into_iter().map(add).collect::<Result<Vec<_>>>()?;
        Ok(match words[..] {
            [] => None,
            [only] => Some(Node::Word(only)),
            _ => Some(Node::Phrase { words, slop: 0, in_order: true }),
        })
    }

    /// Refuses to look for an empty text where that is not indexed.
    pub(super) fn check_empty(&self, fields: &[usize]) -> Result<()> {
        let is_indexed = fields.iter().any(|at| self.context.definition.fields[*at].has("INDEXEMPTY"));
        is_indexed
            .then_some(())
            .ok_or(error!("Use `INDEXEMPTY` in field creation in order to index and query for empty strings"))
    }

    pub(super) fn add_word(&mut self, fields: Vec<usize>, pattern: Pattern, is_text: bool) -> Result<usize> {
        self.context.budget.read(fields.len())?;
        let word = Word { fields, pattern, is_text };
        if let Some(at) = self.known_words.get(&word) {
            return Ok(*at);
        }
        let at = self.query.words.len();
        self.patterns += usize::from(!matches!(word.pattern, Pattern::Exact(_) | Pattern::Stemmed(..)));
        if at == WORDS_MAX {
            return Err(error!("ERR the query has more than {WORDS_MAX} words and tags"));
        } else if self.patterns > PATTERNS_MAX {
            return Err(error!("ERR the query has more than {PATTERNS_MAX} patterns"));
        }
        self.context.budget.take(2 * size_of_val(&word.fields[..]))?;
        self.known_words.insert(word.clone(), at);
        self.query.words.push(word);
        Ok(at)
    }

    fn text_word(&mut self, pattern: Pattern) -> Parsed {
        self.add_word(self.fields.clone(), pattern, true).map(|at| Some(Node::Word(at)))
    }

    /// `@name:...`. As in Redis Stack, a field that the schema lacks matches nothing.
    fn field(&mut self) -> Parsed {
        let mut names = vec![self.need(b"@").and_then(|()| self.name())?];
        while self.take(b"|") {
            names.push(self.name()?);
        }
        let field = self.context.definition.field(&names[0]).map(|(at, field)| (at, field.kind));
        if let Some(node) = self.comparison(field)? {
            return Ok(Some(node));
        }
        self.need(b":")?;
        if self.take(b"{") {
            return self.tags(field).map(Some);
        }
        if self.take(b"[") {
            return self.bracket(field).map(Some);
        }
        self.context.budget.read(names.len() * self.fields.len())?;
        let is_named =
            |at: &usize| names.iter().any(|name| **name == *self.context.definition.fields[*at].name);
        let narrowed = self.fields.iter().copied().filter(is_named).collect();
        let outer = std::mem::replace(&mut self.fields, narrowed);
        let node = if self.context.dialect == 1 { self.alternatives(Parser::term) } else { self.term() };
        self.fields = outer;
        node
    }

    /// The pairs of `{$name: value; ...}` after its brace, with the names in capitals.
    pub(super) fn attribute_list(&mut self) -> Result<Vec<(String, &'a [u8])>> {
        let mut pairs = Vec::new();
        while !self.take(b"}") {
            let name = self.need(b"$").and_then(|()| self.name())?;
            pairs.push((shown(&name).to_ascii_uppercase(), self.need(b":").and_then(|()| self.argument())?));
            self.take(b";");
        }
        Ok(pairs)
    }

    fn attributes(&mut self, mut node: Option<Node>) -> Parsed {
        let (mut weight, mut slop, mut in_order) = (None, None, false);
        for (name, value) in self.attribute_list()? {
            let invalid = || error!("Invalid value ({}) for `{name}`", shown(value));
            let number = || {
                parse_float(value).filter(|number| number.is_finite() && *number >= 0.0).ok_or_else(invalid)
            };
            match (&name[..], &node) {
                ("WEIGHT", _) => weight = Some(number()?),
                ("SLOP", _) if value == b"-1" => slop = None,
                ("SLOP", _) => slop = Some(number()? as usize),
                ("INORDER", _) => in_order = shown(value).to_lowercase().parse().map_err(|_| invalid())?,
                ("PHONETIC", _) if value.eq_ignore_ascii_case(b"false") => {}
                ("PHONETIC", _) => return Err(Error::unsupported("PHONETIC")),
                ("YIELD_DISTANCE_AS", Some(Node::Near(target, _))) => {
                    self.query.targets[*target].name = Some(value.into())
                }
                ("EPSILON", Some(Node::Near(target, _))) => {
                    let epsilon = number()?;
                    self.query.targets[*target]
                        .options
                        .graph
                        .iter_mut()
                        .for_each(|graph| graph.epsilon = epsilon)
                }
                ("YIELD_DISTANCE_AS" | "EPSILON", Some(Node::Or(none))) if none.is_empty() => {}
                _ => return Err(error!("Invalid attribute {name}")),
            }
        }
        if let Some(node) = node.as_mut().filter(|_| slop.is_some() || in_order) {
            Query::constrain(&self.query.words, node, slop.unwrap_or(usize::MAX), in_order);
        }
        Ok(node.map(|node| match weight {
            Some(weight) => Node::Weighted(weight, Box::new(node)),
            None => node,
        }))
    }
}
