//! Reads the metrics of a core.

use cluster::Cluster;

use crate::admin::info::health::HealthInfo;
use crate::admin::info::{self, Section};
use crate::core::Core;
use crate::keyspace::info::KeyspaceInfo;
use crate::metrics::table::{METRICS, Read, Scope};
use crate::process::env::Env;
use crate::replication::info::ReplicationInfo;
use crate::storage::info::StorageInfo;
use crate::telemetry::Sample;
use crate::telemetry::info::TelemetryInfo;
use crate::telemetry::sample::Report;
use crate::tls::info::TlsInfo;

/// What a metric is read from, if it is not a field of INFO.
pub(super) struct Sources<'a> {
    pub(super) env: &'a Env,
    pub(super) cluster: &'a Cluster,
    pub(super) health: HealthInfo<'a>,
    pub(super) tls: TlsInfo<'a>,
    pub(super) telemetry: TelemetryInfo<'a>,
    pub(super) keyspace: KeyspaceInfo<'a>,
    pub(super) storage: StorageInfo<'a>,
    pub(super) replication: ReplicationInfo<'a>,
}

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
    let sources = Sources {
        env: &core.env,
        cluster: core.observer().cluster,
        health: core.health_info(),
        tls: core.tls_info(),
        telemetry: core.telemetry_info(),
        keyspace: core.keyspace_info(),
        storage: core.storage_info(),
        replication: core.replication_info(),
    };
    let read = |read: &Read| match read {
        Read::Info(name) => info.iter().filter_map(|fields| fields.number(name)).map(Sample::plain).collect(),
        Read::One(value) => vec![Sample::plain(value(&sources))],
        Read::Many(values) => values(&sources),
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
