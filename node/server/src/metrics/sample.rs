//! Reads the metrics of a core.

use cluster::Cluster;

use crate::admin::info::{self, Section};
use crate::keyspace::info::KeyspaceInfo;
use crate::metrics::ReadMetrics;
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
pub(super) fn report(host: &impl ReadMetrics, scope: Scope) -> Report {
    let info = info::fields(host, sections(scope));
    let sources = Sources {
        env: host.env(),
        cluster: host.observer().cluster,
        tls: host.tls_info(),
        telemetry: host.telemetry_info(),
        keyspace: host.keyspace_info(),
        storage: host.storage_info(),
        replication: host.replication_info(),
    };
    let read = |read: &Read| match read {
        Read::Info(name) => info.iter().filter_map(|fields| fields.number(name)).map(Sample::plain).collect(),
        Read::One(value) => vec![Sample::plain(value(&sources))],
        Read::Many(values) => values(&sources),
    };
    METRICS.iter().map(|row| if row.scope == scope { read(&row.read) } else { Vec::new() }).collect()
}
