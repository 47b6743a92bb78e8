//! Reads the metrics of a core.

use crate::admin::info;
use crate::admin::info::snapshot::CoreSnapshot;
use crate::metrics::table::{METRICS, Read, Scope};
use crate::telemetry::sample::{Report, Sample};

/// The samples of all metrics with this scope. The others are left empty.
pub fn report(snapshot: &CoreSnapshot<'_>, scope: Scope) -> Report {
    let read = |read: &Read| match read {
        Read::Info(field) => {
            let value = info::find(field).and_then(|(.., value)| value(snapshot).number());
            value.map(Sample::plain).into_iter().collect()
        }
        Read::One(value) => vec![Sample::plain(value(snapshot))],
        Read::Many(values) => values(snapshot),
    };
    METRICS.iter().map(|row| if row.scope == scope { read(&row.read) } else { Vec::new() }).collect()
}
