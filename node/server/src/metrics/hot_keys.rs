//! The hottest keys, for the dashboard. They are not metrics, because the number of keys, and so of labels, is
//! unlimited.

use serde_json::{Value, json};
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

use crate::pubsub::monitor::quote;
use crate::telemetry::hotkeys::report::Report;

/// Number of keys shown.
const SHOWN: usize = 10;

/// Maximum number of bytes shown of a key.
const KEY_BYTES: usize = 100;

/// Writes the hottest keys of all cores as JSON: by CPU time and by network traffic, each with its share of the total.
pub fn write(cores: &[Option<Box<Report>>]) -> String {
    let reports = || cores.iter().enumerate().filter_map(|(core, report)| Some((core, report.as_deref()?)));
    let tracking = reports().filter(|(_, report)| report.is_on).map(|(core, _)| core);
    let by_cpu = reports().filter(|(_, report)| report.options.cpu);
    let by_net = reports().filter(|(_, report)| report.options.net);
    json!({
        "tracking": tracking.collect::<Vec<_>>(),
        "duration_ms": reports().map(|(_, report)| report.duration_ms).max(),
        "cpu": hottest(by_cpu.map(|(core, report)| (core, report, &report.by_cpu, report.sampled.ns))),
        "net": hottest(by_net.map(|(core, report)| (core, report, &report.by_net, report.sampled.bytes))),
    })
    .to_string()
}

/// Merges the hottest keys of several cores. Each item has a core's keys with their costs, and the cost of all its
/// sampled commands. A core that samples one in n commands has seen 1/n of the cost, so its values are multiplied by n.
/// `None` if no core tracks this cost.
fn hottest<'a>(
    cores: impl Iterator<Item = (usize, &'a Report, &'a Vec<(Box<[u8]>, u64)>, u64)>,
) -> Option<Vec<Value>> {
    let (mut any, mut whole, mut keys) = (false, 0.0, Vec::new());
    for (core, report, costs, sampled) in cores {
        any = true;
        let ratio = report.options.ratio as f64;
        whole += sampled as f64 * ratio;
        keys.extend(costs.iter().map(|(key, cost)| (*cost as f64 * ratio, key, core)));
    }
    keys.sort_by(|(a, ..), (b, ..)| b.total_cmp(a));
    keys.truncate(SHOWN);
    let keys = keys.into_iter().map(
        |(cost, key, core)| json!({ "key": name(key), "core": core, "share": cost / f64::max(whole, 1.0) }),
    );
    any.then(|| keys.collect())
}

/// A key as quoted text, shortened. Characters of all scripts stay; what is invisible or no UTF-8 is escaped.
fn name(key: &[u8]) -> String {
    let mut name = String::from('"');
    for chunk in key[..key.len().min(KEY_BYTES)].utf8_chunks() {
        for c in chunk.valid().chars() {
            if !c.is_ascii() && is_printable(c) {
                name.push(c)
            } else {
                name += &escaped(c.to_string().as_bytes())
            }
        }
        name += &escaped(chunk.invalid());
    }
    name.push('"');
    match key.len().checked_sub(KEY_BYTES) {
        None | Some(0) => name,
        Some(more) => name + &format!("... ({more} more bytes)"),
    }
}

fn is_printable(c: char) -> bool {
    !matches!(c.general_category_group(), GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator)
}

/// Bytes as MONITOR shows them, without the quotes.
fn escaped(bytes: &[u8]) -> String {
    let mut quoted = String::new();
    quote(&mut quoted, bytes);
    quoted[1..quoted.len() - 1].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_short_and_plain() {
        assert_eq!(name(b"a\x00\xff\"<b>"), r#""a\x00\xff\"<b>""#);
        assert_eq!(name("ключ:鍵:कुंजी\u{202e}".as_bytes()), r#""ключ:鍵:कुंजी\xe2\x80\xae""#);
        assert_eq!(name(&[b'a'; 100]), format!("\"{}\"", "a".repeat(100)));
        assert_eq!(name(&[b'a'; 103]), format!("\"{}\"... (3 more bytes)", "a".repeat(100)));
    }
}
