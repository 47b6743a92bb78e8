//! Durations as a stored scenario has them, such as `1s 250ms`.

use std::time::Duration;

use jiff::fmt::friendly::{SpanParser, SpanPrinter};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&SpanPrinter::new().unsigned_duration_to_string(duration))
}

pub fn deserialize<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Duration, D::Error> {
    SpanParser::new().parse_unsigned_duration(String::deserialize(deserializer)?).map_err(Error::custom)
}
