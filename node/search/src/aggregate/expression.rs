//! The expressions of APPLY and FILTER. A calculation with a missing value gives null.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Index;

use chrono::{DateTime, Datelike, Utc};
use json::Budget;

use super::{calendar, value_of};
use crate::document::parse_place;
use crate::query::meters_between;
use crate::scalar::{Row, Scalar};
use crate::text::{self, Bytes};
use crate::words::parse_float;
use crate::{Error, Result, shown};

/// The most nested operators, and the longest text in bytes.
const NESTING_MAX: usize = 128;
const TEXT_MAX: usize = 1 << 20;

/// About the memory of a parsed term, in bytes.
const TERM_BYTES: usize = 128;

/// The binary operators, from those that bind least tightly.
const LEVELS: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!=", "<=", ">=", "<", ">"], &["+", "-"], &["*", "/", "%"], &["^"]];

/// What a function gets. One that can cost much more than its values are long stops at the end of the budget.
struct Arguments<'a> {
    values: Vec<Cow<'a, Scalar>>,
    budget: &'a Budget,
}

impl Index<usize> for Arguments<'_> {
    type Output = Scalar;

    fn index(&self, at: usize) -> &Scalar {
        self.values[at].plain()
    }
}

type Function = fn(&Arguments<'_>) -> Option<Scalar>;

fn number(arguments: &Arguments<'_>, calculate: fn(f64) -> f64) -> Option<Scalar> {
    arguments[0].number().map(calculate).map(Scalar::Number)
}

fn of_date(arguments: &Arguments<'_>, part: fn(DateTime<Utc>) -> i64) -> Option<Scalar> {
    Some(Scalar::Number(part(calendar::date(arguments[0].number()?)?) as f64))
}

/// The format of a date. Each of its bytes takes about a step.
fn date_format(arguments: &Arguments<'_>) -> Option<Bytes> {
    let format =
        arguments.values.get(1).map_or(Some(calendar::USUAL_FORMAT.into()), |format| format.text())?;
    arguments.budget.spend(format.len()).ok().map(|()| format)
}

fn text_at(arguments: &Arguments<'_>, at: usize) -> Option<Bytes> {
    arguments.values.get(at)?.text()
}

/// The functions, with their least and their most arguments.
const FUNCTIONS: &[(&str, usize, usize, Function)] = &[
    ("abs", 1, 1, |all| number(all, f64::abs)),
    ("case", 3, 3, |all| Some(all[if all[0].is_true() { 1 } else { 2 }].clone())),
    ("ceil", 1, 1, |all| number(all, f64::ceil)),
    ("contains", 2, 2, |all| {
        let (text, part) = (text_at(all, 0)?, text_at(all, 1)?);
        all.budget.spend(text.len().saturating_sub(part.len()) * part.len() / 1024).ok()?;
        let count = if part.is_empty() {
            text.len() + 1
        } else {
            text.windows(part.len()).filter(|one| **one == *part).count()
        };
        Some(Scalar::Number(count as f64))
    }),
    ("day", 1, 1, |all| number(all, |time| (time / 86_400.0).floor() * 86_400.0)),
    ("dayofmonth", 1, 1, |all| of_date(all, |date| date.day().into())),
    ("dayofweek", 1, 1, |all| number(all, |time| ((time / 86_400.0).floor() + 4.0).rem_euclid(7.0))),
    ("dayofyear", 1, 1, |all| of_date(all, |date| date.ordinal0().into())),
    ("exists", 1, 1, |all| Some((all[0] != Scalar::Null).into())),
    ("exp", 1, 1, |all| number(all, f64::exp)),
    ("floor", 1, 1, |all| number(all, f64::floor)),
    ("format", 1, 64, format),
    ("geodistance", 2, 4, geodistance),
    ("hour", 1, 1, |all| number(all, |time| (time / 3600.0).floor() * 3600.0)),
    ("log", 1, 1, |all| number(all, f64::ln)),
    ("log2", 1, 1, |all| number(all, f64::log2)),
    ("lower", 1, 1, |all| Some(Scalar::Text(text::fold(&text_at(all, 0)?)))),
    ("minute", 1, 1, |all| number(all, |time| (time / 60.0).floor() * 60.0)),
    ("month", 1, 1, |all| {
        of_date(all, |date| (date.timestamp().div_euclid(86_400) - i64::from(date.day0())) * 86_400)
    }),
    ("monthofyear", 1, 1, |all| of_date(all, |date| date.month0().into())),
    ("parsetime", 1, 2, |all| {
        Some(Scalar::Number(calendar::parse(&text_at(all, 0)?, &date_format(all)?)? as f64))
    }),
    ("split", 1, 3, split),
    ("sqrt", 1, 1, |all| number(all, f64::sqrt)),
    ("startswith", 2, 2, |all| Some(text_at(all, 0)?.starts_with(&text_at(all, 1)?).into())),
    ("strlen", 1, 1, |all| Some(Scalar::Number(text_at(all, 0)?.len() as f64))),
    ("substr", 3, 3, |all| {
        let (text, start, count) = (text_at(all, 0)?, all[1].number()?, all[2].number()?);
        let rest =
            &text[text.len().min(if start < 0.0 { text.len() as f64 + start } else { start } as usize)..];
        Some(Scalar::of_text(
            &rest[..rest
                .len()
                .min(if count < 0.0 { rest.len() as f64 + count + 1.0 } else { count } as usize)],
        ))
    }),
    ("timefmt", 1, 2, |all| calendar::write(all[0].number()?, &date_format(all)?).map(Scalar::of_text)),
    ("to_number", 1, 1, |all| number(all, |number| number)),
    ("to_str", 1, 1, |all| text_at(all, 0).map(Scalar::Text)),
    ("upper", 1, 1, |all| Some(Scalar::of_text(String::from_utf8_lossy(&text_at(all, 0)?).to_uppercase()))),
    ("year", 1, 1, |all| of_date(all, |date| date.year().into())),
];

/// The meters between two places, to the centimeter. Each is a text, or a longitude and a latitude.
fn geodistance(arguments: &Arguments<'_>) -> Option<Scalar> {
    let mut values = arguments.values.iter();
    let mut place = || {
        let first = values.next()?;
        match first.number() {
            Some(longitude) => Some((longitude, values.next()?.number()?)),
            None => parse_place(&first.text()?),
        }
    };
    let meters = meters_between(place()?, place()?);
    values.next().is_none().then(|| Scalar::Number((meters * 100.0).round() / 100.0))
}

/// `format("%s and %s", one, other)`
fn format(arguments: &Arguments<'_>) -> Option<Scalar> {
    let (pattern, mut values, mut text) =
        (text_at(arguments, 0)?, arguments.values[1..].iter(), Bytes::new());
    let mut bytes = pattern.iter();
    while let Some(byte) = bytes.next().filter(|_| text.len() <= arguments.budget.bytes_left()) {
        match (byte, (*byte == b'%').then(|| bytes.next())) {
            (_, Some(Some(b's'))) => {
                text.extend_from_slice_copy(&values.next()?.text().unwrap_or(b"(null)"[..].into()))
            }
            (_, None | Some(Some(b'%'))) => text.push(*byte),
            _ => return None,
        }
    }
    Some(Scalar::Text(text))
}

/// `split(text, separators, stripped)`
fn split(arguments: &Arguments<'_>) -> Option<Scalar> {
    let text = text_at(arguments, 0)?;
    let [separators, stripped] = [(1, b","), (2, b" ")].map(|(at, usual)| {
        let mut set = [false; 256];
        text_at(arguments, at)
            .unwrap_or(usual[..].into())
            .iter()
            .for_each(|byte| set[usize::from(*byte)] = true);
        set
    });
    let parts = text.split(|byte| separators[usize::from(*byte)]).filter_map(|part| {
        let is_kept = |byte: &u8| !stripped[usize::from(*byte)];
        Some(Scalar::of_text(&part[part.iter().position(is_kept)?..=part.iter().rposition(is_kept)?]))
    });
    Some(Scalar::List(parts.take(arguments.budget.bytes_left() / size_of::<Scalar>() + 1).collect()))
}

enum Term {
    Constant(Scalar),
    Property(Bytes),
    /// A property without which the whole expression fails.
    Required(Bytes),
    Not(Box<Term>),
    /// Operators of one level, from left to right.
    Chain(Box<Term>, Vec<(&'static str, Term)>),
    Call(Function, Vec<Term>),
}

pub(crate) struct Expression {
    root: Term,
    /// The names that it reads.
    pub(crate) properties: Vec<Bytes>,
}

impl Expression {
    pub(super) fn parse(text: &[u8], budget: &Budget) -> Result<Expression> {
        Expression::read(text, Term::Property, budget)
    }

    /// The FILTER of an index. As in Redis, it fails at a missing value, except in `exists`.
    pub(crate) fn parse_condition(text: &[u8], budget: &Budget) -> Result<Expression> {
        Expression::read(text, Term::Required, budget)
    }

    fn read(text: &[u8], property: fn(Bytes) -> Term, budget: &Budget) -> Result<Expression> {
        budget.grant_text(text);
        let mut parser = Parser { budget, property, text, rest: text, properties: Vec::new() };
        if text.len() > TEXT_MAX {
            return Err(error!("ERR the expression is longer than 1MB"));
        }
        let root = parser.chain(0, 0)?;
        if parser.rest.trim_ascii().is_empty() {
            Ok(Expression { root, properties: parser.properties })
        } else {
            Err(parser.syntax_error())
        }
    }

    pub(crate) fn evaluate(&self, row: &Row, budget: &Budget) -> Result<Scalar> {
        let value = self.root.evaluate(row, budget)?;
        if let Cow::Borrowed(copied) = value {
            budget.take(copied.bytes())?;
        }
        Ok(value.into_owned())
    }
}

impl Term {
    fn evaluate<'a>(&'a self, row: &'a Row, budget: &Budget) -> Result<Cow<'a, Scalar>> {
        let of = |term: &'a Term| term.evaluate(row, budget);
        let value = match self {
            Term::Constant(value) => Cow::Borrowed(value),
            Term::Required(name) if row.iter().all(|(own, _)| own != name) => {
                return Err(error!("Could not find the value of `{}`", shown(name)));
            }
            Term::Property(name) | Term::Required(name) => {
                budget.read(row.len()).map(|()| Cow::Borrowed(value_of(row, name)))?
            }
            Term::Not(term) => Cow::Owned((!of(term)?.is_true()).into()),
            Term::Chain(first, rest) => rest.iter().try_fold(of(first)?, |left, (operator, right)| {
                Ok::<_, Error>(Cow::Owned(match *operator {
                    "||" => (left.is_true() || of(right)?.is_true()).into(),
                    "&&" => (left.is_true() && of(right)?.is_true()).into(),
                    _ => operate(left.plain(), operator, of(right)?.plain())?,
                }))
            })?,
            Term::Call(function, terms) => {
                let values = terms.iter().map(of).collect::<Result<_>>()?;
                let value = function(&Arguments { values, budget }).unwrap_or(Scalar::Null);
                budget.take(value.bytes())?;
                Cow::Owned(value)
            }
        };
        budget.read(value.bytes())?;
        Ok(value)
    }
}

fn operate(left: &Scalar, operator: &str, right: &Scalar) -> Result<Scalar> {
    let numbers = left.number().zip(right.number());
    let order = match (left, right) {
        (Scalar::Number(_), _) | (_, Scalar::Number(_)) => {
            numbers.and_then(|(left, right)| left.partial_cmp(&right))
        }
        (Scalar::Null, _) | (_, Scalar::Null) => (left == right).then_some(Ordering::Equal),
        _ => Some(left.cmp(right)),
    };
    Ok(match (operator, numbers) {
        ("==", _) => order.is_some_and(Ordering::is_eq).into(),
        ("!=", _) => order.is_none_or(Ordering::is_ne).into(),
        ("<", _) => order.is_some_and(Ordering::is_lt).into(),
        ("<=", _) => order.is_some_and(Ordering::is_le).into(),
        (">", _) => order.is_some_and(Ordering::is_gt).into(),
        (">=", _) => order.is_some_and(Ordering::is_ge).into(),
        (_, None) if *left == Scalar::Null || *right == Scalar::Null => Scalar::Null,
        (_, None) => return Err(error!("Could not convert value to a number")),
        ("+", Some((left, right))) => Scalar::Number(left + right),
        ("-", Some((left, right))) => Scalar::Number(left - right),
        ("*", Some((left, right))) => Scalar::Number(left * right),
        ("/", Some((left, right))) => Scalar::Number(left / right),
        ("%", Some((left, right))) => Scalar::Number(left % right),
        (_, Some((left, right))) => Scalar::Number(left.powf(right)),
    })
}

struct Parser<'a> {
    /// Makes the term for `@name`.
    property: fn(Bytes) -> Term,
    budget: &'a Budget,
    text: &'a [u8],
    rest: &'a [u8],
    properties: Vec<Bytes>,
}

impl Parser<'_> {
    fn syntax_error(&self) -> Error {
        error!(
            "Syntax error at offset {} near '{}'",
            self.text.len() - self.rest.len(),
            shown(&self.rest[..self.rest.len().min(24)])
        )
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(token.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn chain(&mut self, level: usize, nesting: usize) -> Result<Term> {
        let Some(operators) = LEVELS.get(level) else { return self.term(nesting + 1) };
        let (first, mut rest) = (self.chain(level + 1, nesting)?, Vec::new());
        while let Some(operator) = operators.iter().find(|operator| self.take(operator)) {
            rest.push((*operator, self.chain(level + 1, nesting)?));
        }
        Ok(if rest.is_empty() { first } else { Term::Chain(Box::new(first), rest) })
    }

    fn term(&mut self, nesting: usize) -> Result<Term> {
        self.budget.take(TERM_BYTES)?;
        if nesting > NESTING_MAX {
            return Err(error!("ERR the expression has more than {NESTING_MAX} nested parts"));
        }
        if self.take("!") {
            return Ok(Term::Not(Box::new(self.term(nesting + 1)?)));
        }
        if let Some(sign) = ["-", "+"].into_iter().find(|sign| self.take(sign)) {
            return Ok(Term::Chain(
                Box::new(Term::Constant(Scalar::Number(0.0))),
                vec![(sign, self.term(nesting + 1)?)],
            ));
        }
        if self.take("(") {
            return self
                .chain(0, nesting)
                .and_then(|term| self.take(")").then_some(term).ok_or_else(|| self.syntax_error()));
        }
        if self.take("@") {
            let name = Some(text::take_word(&mut self.rest))
                .filter(|name| !name.is_empty())
                .ok_or_else(|| self.syntax_error())?;
            self.properties.push(name.clone());
            return Ok((self.property)(name));
        }
        match self.rest.first() {
            Some(quote @ (b'"' | b'\'')) => self.string(*quote),
            Some(b'0'..=b'9' | b'.') => {
                let is_in = |at: &usize| match self.rest[*at] {
                    b'+' | b'-' => self.rest[at - 1].eq_ignore_ascii_case(&b'e'),
                    byte => b"0123456789.eE".contains(&byte),
                };
                let text = self.rest.split_off(..(0..self.rest.len()).take_while(is_in).count());
                text.and_then(parse_float)
                    .map(|number| Term::Constant(Scalar::Number(number)))
                    .ok_or_else(|| self.syntax_error())
            }
            _ => self.call(nesting),
        }
    }

    fn string(&mut self, quote: u8) -> Result<Term> {
        let (mut text, mut rest) = (Bytes::new(), &self.rest[1..]);
        loop {
            match rest {
                [byte, after @ ..] if *byte == quote => {
                    self.rest = after;
                    return Ok(Term::Constant(Scalar::Text(text)));
                }
                [b'\\', byte, after @ ..] | [byte, after @ ..] => {
                    text.push(*byte);
                    rest = after;
                }
                [] => return Err(self.syntax_error()),
            }
        }
    }

    fn call(&mut self, nesting: usize) -> Result<Term> {
        let name = shown(&text::take_word(&mut self.rest)).to_lowercase();
        match &name[..] {
            "null" => return Ok(Term::Constant(Scalar::Null)),
            "inf" => return Ok(Term::Constant(Scalar::Number(f64::INFINITY))),
            _ if !self.take("(") => return Err(self.syntax_error()),
            _ => {}
        }
        let found = FUNCTIONS.iter().find(|(own, ..)| *own == name);
        let (_, least, most, function) =
            found.ok_or_else(|| Error::unsupported(format_args!("the function {name}")))?;
        let mut terms = match self.chain(0, nesting)? {
            Term::Required(property) if name == "exists" => vec![Term::Property(property)],
            first => vec![first],
        };
        while self.take(",") {
            terms.push(self.chain(0, nesting)?);
        }
        match self.take(")") {
            true if (*least..=*most).contains(&terms.len()) => Ok(Term::Call(*function, terms)),
            true => Err(error!("Invalid arguments for function '{name}'")),
            false => Err(self.syntax_error()),
        }
    }
}
