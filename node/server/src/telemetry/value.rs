//! The value of an INFO field, and how the values of several cores are merged.
//!
//! Values keep their types, so that the metrics and the ingress can use them without parsing text.

use std::borrow::Cow;
use std::fmt::{self, Write};

use resp::IntegerText;

/// How the values of several cores are merged. A core without a value is ignored, except for `First`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeRule {
    /// The sum.
    Sum,
    /// The largest value.
    Max,
    /// The smallest value, or the first text in alphabetical order: `err` comes before `ok`.
    Min,
    /// The value of the core that received the command: it is the same on all cores, or has no meaning for the process.
    First,
}

/// The value of a field.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// An integer.
    Int(i64),
    /// A fraction; shown with two decimals.
    Float(f64),
    /// A duration in microseconds; shown in seconds.
    Micros(u64),
    /// A number of bytes; shown as `512B`, `1.50K` or `3.20G`.
    Size(u64),
    /// Numerator and denominator, which counts as at least 1; shown with two decimals.
    Ratio(f64, f64),
    /// Part and total, which counts as at least 1; shown in percent.
    Percent(f64, f64),
    /// Text.
    Text(Cow<'static, str>),
    /// Not available: the field is left out.
    Absent,
}

impl Value {
    /// The value as a number, durations in seconds. `None` for text.
    pub fn number(&self) -> Option<f64> {
        match self {
            Value::Int(number) => Some(*number as f64),
            Value::Float(number) => Some(*number),
            Value::Micros(us) => Some(*us as f64 / 1e6),
            Value::Size(bytes) => Some(*bytes as f64),
            Value::Ratio(part, whole) => Some(part / whole.max(1.0)),
            Value::Percent(part, whole) => Some(part * 100.0 / whole.max(1.0)),
            Value::Text(_) | Value::Absent => None,
        }
    }

    /// Appends the value as it is shown. Most are small integers, for which the formatting machinery is the larger cost.
    pub fn write(&self, text: &mut String) {
        match self {
            Value::Int(number) => {
                text.extend(IntegerText::new(*number).as_bytes().iter().copied().map(char::from))
            }
            Value::Text(own) => text.push_str(own),
            _ => _ = write!(text, "{self}"),
        }
    }

    /// Merges the value of another core into this one.
    pub fn merge(&mut self, other: Value, rule: MergeRule) {
        match rule {
            MergeRule::First => {}
            _ if *self == Value::Absent => *self = other,
            MergeRule::Sum => self.add(other),
            MergeRule::Max if self.is_less(&other) => *self = other,
            MergeRule::Min if other.is_less(self) => *self = other,
            MergeRule::Max | MergeRule::Min => {}
        }
    }

    /// Adds the value of another core. Text is not added.
    fn add(&mut self, other: Value) {
        match (self, other) {
            (Value::Int(sum), Value::Int(more)) => *sum += more,
            (Value::Float(sum), Value::Float(more)) => *sum += more,
            (Value::Micros(sum), Value::Micros(more)) | (Value::Size(sum), Value::Size(more)) => *sum += more,
            (Value::Ratio(part, whole), Value::Ratio(more, rest))
            | (Value::Percent(part, whole), Value::Percent(more, rest)) => {
                *part += more;
                *whole += rest;
            }
            _ => {}
        }
    }

    /// Compares numbers by size and text alphabetically. An absent value is never less.
    fn is_less(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(a), Value::Text(b)) => a < b,
            _ => self.number().zip(other.number()).is_some_and(|(a, b)| a < b),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Int(number) => write!(f, "{number}"),
            Value::Float(_) | Value::Ratio(..) => write!(f, "{:.2}", self.number().unwrap_or(0.0)),
            Value::Micros(us) => write!(f, "{}.{:06}", us / 1_000_000, us % 1_000_000),
            Value::Size(bytes) => write_size(f, *bytes),
            Value::Percent(..) => write!(f, "{:.2}%", self.number().unwrap_or(0.0)),
            Value::Text(text) => f.write_str(text),
            Value::Absent => Ok(()),
        }
    }
}

fn write_size(f: &mut fmt::Formatter<'_>, bytes: u64) -> fmt::Result {
    if bytes < 1024 {
        return write!(f, "{bytes}B");
    }
    let mut size = bytes as f64;
    let mut unit = 'B';
    for next in ['K', 'M', 'G', 'T', 'P'] {
        if size < 1024.0 {
            break;
        }
        size /= 1024.0;
        unit = next;
    }
    write!(f, "{size:.2}{unit}")
}

macro_rules! from_ints {
    ($($int:ty)*) => {$(
        impl From<$int> for Value {
            fn from(number: $int) -> Value {
                Value::Int(number as i64)
            }
        }
    )*};
}

from_ints!(i32 i64 u16 u32 u64 usize bool);

impl From<f64> for Value {
    fn from(number: f64) -> Value {
        Value::Float(number)
    }
}

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Value {
        Value::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::Text(text.into())
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Value {
        value.map_or(Value::Absent, T::into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_formatted() {
        let cases = [
            (Value::from(7u64), "7"),
            (Value::from(true), "1"),
            (Value::from(0.125), "0.12"),
            (Value::Micros(12_000_034), "12.000034"),
            (Value::Size(1023), "1023B"),
            (Value::Size(1536), "1.50K"),
            (Value::Size(5 << 40), "5.00T"),
            (Value::Size(5 << 60), "5120.00P"),
            (Value::Percent(99_999.0, 100_000.0), "100.00%"),
            (Value::Ratio(3.0, 0.0), "3.00"),
            (Value::from(None::<u64>), ""),
        ];
        for (value, expect) in cases {
            assert_eq!(value.to_string(), expect);
        }
    }

    #[test]
    fn each_rule_merges_two_values() {
        let merged = |rule, values: [Value; 2]| {
            let [mut value, other] = values;
            value.merge(other, rule);
            value.to_string()
        };
        let ints = || [Value::from(3), Value::from(5)];
        assert_eq!(merged(MergeRule::Sum, ints()), "8");
        assert_eq!(merged(MergeRule::Max, ints()), "5");
        assert_eq!(merged(MergeRule::Min, ints()), "3");
        assert_eq!(merged(MergeRule::First, ints()), "3");
        assert_eq!(merged(MergeRule::Min, ["ok".into(), "err".into()]), "err");
        assert_eq!(merged(MergeRule::Sum, [Value::Size(1024), Value::Size(512)]), "1.50K");
        assert_eq!(merged(MergeRule::Sum, [Value::Percent(1.0, 2.0), Value::Percent(0.0, 2.0)]), "25.00%");
        assert_eq!(merged(MergeRule::Max, [Value::Absent, Value::from(1)]), "1");
        assert_eq!(merged(MergeRule::Min, [Value::from(1), Value::Absent]), "1");
        assert_eq!(merged(MergeRule::First, [Value::Absent, Value::from(1)]), "");
    }
}
