//! Named values in a fixed order: a section of INFO, or the reply of MEMORY STATS.
//!
//! Each subject adds its own fields in its `info.rs`. The method by which a field is added is the rule that merges the
//! values of several cores.

use std::fmt::{Display, Write as _};
use std::net::IpAddr;

use crate::telemetry::value::{MergeRule, Value};

/// A list of fields. All cores must add the same fields in the same order, so a field that does not apply is added as
/// `None` or [`Value::Absent`].
#[derive(Debug, Default)]
pub struct Fields(Vec<(&'static str, MergeRule, Value)>);

impl Fields {
    /// Adds a field for which the process shows the sum of all cores.
    pub fn sum(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.push((name, MergeRule::Sum, value.into()));
    }

    /// Adds a field for which the process shows the largest value of a core.
    pub fn max(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.push((name, MergeRule::Max, value.into()));
    }

    /// Adds a field for which the process shows the smallest value of a core.
    pub fn min(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.push((name, MergeRule::Min, value.into()));
    }

    /// Adds a field for which the process shows the value of the core that received the command.
    pub fn first(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.push((name, MergeRule::First, value.into()));
    }

    /// Adds fields that are always 0, because this server does not have what they count.
    pub fn zeros(&mut self, names: &[&'static str]) {
        names.iter().for_each(|name| self.sum(name, 0));
    }

    /// Merges the same fields of another core.
    pub fn merge(&mut self, other: Fields) {
        debug_assert!(self.names().eq(other.names()), "all cores add the same fields");
        self.0.iter_mut().zip(other.0).for_each(|((_, rule, value), (.., other))| value.merge(other, *rule));
    }

    /// The names of all fields, present or not.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|(name, ..)| *name)
    }

    /// The fields that are present.
    pub fn shown(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        self.0.iter().map(|(name, _, value)| (*name, value)).filter(|(_, value)| **value != Value::Absent)
    }

    /// The field `name` as a number, if it is present and numeric.
    pub fn number(&self, name: &str) -> Option<f64> {
        self.0.iter().find(|(known, ..)| *known == name).and_then(|(.., value)| value.number())
    }

    /// Appends the fields that are present as lines of INFO.
    pub fn write(&self, text: &mut String) {
        for (name, value) in self.shown() {
            let start = text.len();
            text.extend([name, ":"]);
            value.write(text);
            end_line(text, start);
        }
    }
}

/// Appends a line of INFO whose name depends on the data.
pub fn write_field(text: &mut String, name: impl Display, value: impl Display) {
    let start = text.len();
    let _ = write!(text, "{name}:{value}");
    end_line(text, start);
}

/// Ends the line of INFO that begins at `start`. Nothing in it may begin another line, and some clients split at all
/// line breaks of Unicode.
fn end_line(text: &mut String, start: usize) {
    let breaks = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
    if text[start..].contains(breaks) {
        let line = text.split_off(start).replace(breaks, "_");
        text.push_str(&line);
    }
    text.push_str("\r\n");
}

/// A host that a client has named. It must not look like a further part of its field, or like `role:master`, which load
/// balancers look for anywhere in the reply.
pub fn shown_host(host: &str) -> String {
    let address =
        host.split('%').next().filter(|address| address.parse::<IpAddr>().is_ok()).unwrap_or_default();
    address.to_owned() + &host[address.len()..].replace([':', ',', '='], "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_core(number: u64, error: Option<&'static str>) -> Fields {
        let mut fields = Fields::default();
        fields.sum("sum", number);
        fields.min("error", error);
        fields.max("max", number);
        fields.first("first", number);
        fields
    }

    #[test]
    fn a_field_that_one_core_lacks_keeps_its_place() {
        let (mut fields, mut text) = (of_core(3, None), String::new());
        fields.write(&mut text);
        assert_eq!(text, "sum:3\r\nmax:3\r\nfirst:3\r\n");
        fields.merge(of_core(5, Some("err")));
        text.clear();
        fields.write(&mut text);
        assert_eq!(text, "sum:8\r\nerror:err\r\nmax:5\r\nfirst:3\r\n");
        assert_eq!((fields.number("sum"), fields.number("error")), (Some(8.0), None));
    }
}
