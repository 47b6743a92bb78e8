//! Numbers: integers of 64 bits, with or without a sign, and finite doubles.

use std::cmp::Ordering;
use std::fmt;

/// A number of a document.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Number {
    /// One that is written without a point and without an exponent.
    Integer(i128),
    /// Any other.
    Float(f64),
}

impl Number {
    /// The number that a JSON text stands for; `None` if it is too large.
    pub(crate) fn parse(text: &str) -> Option<Number> {
        let fits =
            |integer: &i128| (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(integer) && text != "-0";
        match text.parse().ok().filter(fits) {
            Some(integer) => Some(Number::Integer(integer)),
            None => Number::float(text.parse().ok()?),
        }
    }

    /// `None` unless it is finite.
    pub fn float(value: f64) -> Option<Number> {
        value.is_finite().then_some(Number::Float(value))
    }

    /// The nearest double.
    pub fn as_f64(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    /// The integer, if it is one and fits.
    pub fn as_i64(self) -> Option<i64> {
        match self {
            Number::Integer(integer) => integer.try_into().ok(),
            Number::Float(_) => None,
        }
    }

    /// Compares the values, so that 1 equals 1.0.
    pub(crate) fn compare(self, other: Number) -> Option<Ordering> {
        match (self, other) {
            (Number::Integer(one), Number::Integer(other)) => Some(one.cmp(&other)),
            _ => self.as_f64().partial_cmp(&other.as_f64()),
        }
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Integer(integer) => integer.fmt(f),
            Number::Float(float) => f.write_str(ryu::Buffer::new().format_finite(*float)),
        }
    }
}

/// The length of the number with which `text` begins.
pub(crate) fn len(text: &[u8]) -> usize {
    text.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E')).count()
}

/// The same, if the number can stay as it is written: a double has its digits, and would be written in this form.
pub(crate) fn plain_len(text: &[u8]) -> Option<usize> {
    let digits = |from: usize| text[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let sign = usize::from(text[0] == b'-');
    let (whole, is_small) = (digits(sign), text[sign] == b'0');
    let point = sign + whole;
    let (end, is_plain) = if text.get(point) == Some(&b'.') {
        let fraction = &text[point + 1..][..digits(point + 1)];
        let zeros = if is_small { fraction.iter().take_while(|digit| **digit == b'0').count() } else { 0 };
        let significant = if is_small { fraction.len() - zeros } else { whole + fraction.len() };
        let ends_well = fraction.len() == 1 || !fraction.ends_with(b"0");
        (point + 1 + fraction.len(), ends_well && whole <= 15 && zeros <= 4 && significant <= 17)
    } else {
        (point, whole <= 18 && !(is_small && sign == 1))
    };
    (is_plain && !matches!(text.get(end), Some(b'e' | b'E'))).then_some(end)
}
