//! Reads the metrics of a core.

use crate::admin::info::{self, Section};
use crate::core::Core;
use crate::metrics::table::{METRICS, Read, Scope};
use crate::telemetry::Sample;
use crate::telemetry::sample::Report;

/// The sections of INFO in which the metrics of a scope have their fields.
fn sections(scope: Scope) -> &'static [Section] {
    match scope {
        Scope::Process => &[Section::Server, Section::Memory],
        Scope::Core => {
            &[Section::Clients, Section::Memory, Section::Persistence, Section::Stats, Section::Replication]
        }
    }
}

/// The samples of all metrics with this scope. The others are left empty.
pub(super) fn report(core: &Core, scope: Scope) -> Report {
    let info = info::fields(core, sections(scope));
    let read = |read: &Read| match read {
        Read::Info(name) => info.iter().filter_map(|fields| fields.number(name)).map(Sample::plain).collect(),
        Read::One(value) => vec![Sample::plain(value(core))],
        Read::Many(values) => values(core),
    };
    METRICS.iter().map(|row| if row.scope == scope { read(&row.read) } else { Vec::new() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;

    #[test]
    fn each_field_that_a_metric_names_is_in_the_sections_of_its_scope() {
        let core = Core::for_test();
        for metric in METRICS {
            let Read::Info(name) = metric.read else { continue };
            let info = info::fields(&core, sections(metric.scope));
            assert_eq!(
                info.iter().flat_map(|fields| fields.names()).filter(|it| *it == name).count(),
                1,
                "{name}"
            );
        }
    }

    #[test]
    fn a_core_reports_its_own_metrics_and_only_those_that_apply() {
        let mut core = Core::for_test();
        let client = core.connect();
        core.request(client, "SET a 1");
        let report = report(&core, Scope::Core);
        let samples = |name| &report[METRICS.iter().position(|metric| metric.name == name).unwrap()][..];
        assert_eq!(samples("keys"), [Sample::plain(1.0)]);
        assert_eq!(samples("command_calls_total"), [Sample::labelled("command", "set", 1.0)]);
        for name in ["uptime_seconds", "aof_size_bytes", "aof_write_ok", "replication_link_up"] {
            assert!(samples(name).is_empty(), "{name}");
        }
    }
}
