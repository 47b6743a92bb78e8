//! The dates of expressions: Unix times in seconds, in UTC, with the formats of `strftime`.

use chrono::format::{self, Fixed, Item, Parsed, StrftimeItems};
use chrono::{DateTime, Utc};

pub(super) const USUAL_FORMAT: &[u8] = b"%FT%TZ";

/// The longest format, in bytes. It bounds the work of one call.
const FORMAT_MAX: usize = 1024;

pub(super) fn date(seconds: f64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp(seconds.floor() as i64, 0).filter(|_| !seconds.is_nan())
}

fn items(format: &[u8]) -> Option<StrftimeItems<'_>> {
    str::from_utf8(format)
        .ok()
        .filter(|format| (1..=FORMAT_MAX).contains(&format.len()))
        .map(StrftimeItems::new)
}

/// `timefmt`
pub(super) fn write(seconds: f64, format: &[u8]) -> Option<String> {
    let as_in_c = |item| if item == Item::Fixed(Fixed::TimezoneName) { Item::Literal("GMT") } else { item };
    let mut text = String::new();
    date(seconds)?.format_with_items(items(format)?.map(as_in_c)).write_to(&mut text).ok()?;
    Some(text)
}

/// `parsetime`. What the format leaves out is taken from the beginning of 1900.
pub(super) fn parse(text: &[u8], format: &[u8]) -> Option<i64> {
    let mut parts = Parsed::new();
    format::parse_and_remainder(&mut parts, str::from_utf8(text).ok()?, items(format)?).ok()?;
    if let Some(seconds) = parts.timestamp() {
        return Some(seconds);
    }
    // A part that is already set refuses another value.
    if parts.to_naive_date().is_err() && parts.year_mod_100().is_none() {
        let _ = parts.set_year(1900);
    }
    if parts.to_naive_date().is_err() {
        let _ = (parts.set_month(1), parts.set_day(1));
    }
    let _ = (parts.set_ampm(false), parts.set_hour12(12), parts.set_minute(0), parts.set_offset(0));
    Some(parts.to_datetime().ok()?.timestamp())
}
