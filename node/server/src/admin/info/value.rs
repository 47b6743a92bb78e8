//! Tables of figures: each row has a field's name, the rule that merges the values of several cores, and the function
//! that reads the value from a core.
//!
//! The sections of INFO and the fields of MEMORY STATS are such tables. The metrics and the ingress port can use the
//! same rows with typed values and need not parse text.

use crate::admin::info::snapshot::CoreSnapshot;
use crate::telemetry::value::{MergeRule, Value};

/// A field's name, its merge rule, and the function that reads its value.
pub type Field = (&'static str, MergeRule, fn(&CoreSnapshot<'_>) -> Value);

/// The values of a table of fields, in the table's order.
#[derive(Debug)]
pub struct Figures {
    fields: &'static [Field],
    values: Vec<Value>,
}

impl Figures {
    /// Reads the fields from `snapshot`.
    pub fn collect(fields: &'static [Field], snapshot: &CoreSnapshot<'_>) -> Figures {
        Figures { fields, values: fields.iter().map(|(_, _, value)| value(snapshot)).collect() }
    }

    /// Merges the values of another core for the same table.
    pub fn merge(&mut self, other: Figures) {
        let rows = self.fields.iter().zip(&mut self.values).zip(other.values);
        rows.for_each(|(((_, rule, _), value), other)| value.merge(other, *rule));
    }

    /// The fields that are present.
    pub fn shown(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let named = self.fields.iter().zip(&self.values).map(|((name, ..), value)| (*name, value));
        named.filter(|(_, value)| **value != Value::Absent)
    }

    /// The field `name` as a number, if it is present and numeric.
    pub fn number(&self, name: &str) -> Option<f64> {
        self.shown().find(|(known, _)| *known == name).and_then(|(_, value)| value.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shown() {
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
    fn of_several_cores() {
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
