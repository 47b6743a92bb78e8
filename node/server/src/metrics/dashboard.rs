//! The dashboard: one page without external resources, and the JSON that it requests every second.
//!
//! The JSON contains the metrics under their names in `table`. The page itself computes rates, quantiles and their
//! history, so the server stores nothing for it.

use std::fs;
use std::sync::LazyLock;

use cluster::Node;
use serde_json::{Map, Value, json};

use crate::admin::info::health;
use crate::admin::info::health::{CHECKS, masters_without_replica};
use crate::core::Core;
use crate::metrics::questions::SlotRun;
use crate::metrics::table::METRICS;
use crate::process::settings;
use crate::telemetry::info::BUCKETS_US;
use crate::telemetry::sample::{Report, Sample};

/// The HTML page.
pub const PAGE: &str = include_str!("dashboard.html");

/// The name of this host, which tells the pages of several machines apart.
static HOST_NAME: LazyLock<String> =
    LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned());

/// The state of the process, its cores and the cluster, as JSON.
pub fn state(core: &Core, process: &Report, cores: &[Option<Report>]) -> String {
    let locations = core.env.process().cores().iter().zip(core.mesh.node_ids()).zip(cores).enumerate();
    let cores = locations.map(|(index, ((location, id), report))| {
        json!({
            "core": index,
            "port": settings::nth_port(core.env.config().main_port(), index),
            "cpu": location.cpu(),
            "id": id.as_str(),
            "figures": report.as_ref().map(plain_values),
            "failing": report.as_ref().map(failing_checks),
            "durations": report.as_ref().map(durations),
            "replicas": report.as_ref().map(replicas),
        })
    });
    let ids = |nodes: &Vec<&Node>| Vec::from_iter(nodes.iter().map(|node| node.id.as_str().to_owned()));
    let checks = CHECKS.iter().map(|it| json!({ "name": it.name, "severity": it.severity, "text": it.text }));
    let state = json!({
        "host": HOST_NAME.as_str(),
        "time_ms": core.env.now_ms(),
        "pid": std::process::id(),
        "version": env!("CARGO_PKG_VERSION"),
        "slot_stats": core.telemetry.counts_slots(),
        "buckets_us": BUCKETS_US,
        "process": plain_values(process),
        "group": Value::from_iter(core.shared.group.report()),
        "cores": cores.collect::<Vec<_>>(),
        "nodes": core.cluster.nodes().map(|node| describe(core, node)).collect::<Vec<_>>(),
        "machines": health::machines(&core.cluster).iter().map(ids).collect::<Vec<_>>(),
        "without_replica": ids(&masters_without_replica(core)),
        "checks": checks.collect::<Vec<_>>(),
    });
    state.to_string()
}

/// Slot values by core, as JSON.
pub fn slots(cores: impl Iterator<Item = Vec<SlotRun>>) -> String {
    let run = |run: &SlotRun| json!({ "first": run.first, "values": run.values });
    let cores = cores.map(|runs| runs.iter().map(run).collect::<Vec<_>>());
    json!({ "cores": cores.collect::<Vec<_>>() }).to_string()
}

/// The metrics without labels, by name.
fn plain_values(report: &Report) -> Map<String, Value> {
    let rows = METRICS.iter().zip(report);
    let plain = rows.filter_map(|(row, samples)| match samples.as_slice() {
        [sample] if sample.labels.is_empty() => Some((row.name.to_owned(), sample.value.into())),
        _ => None,
    });
    plain.collect()
}

fn samples_of<'a>(report: &'a Report, name: &str) -> &'a [Sample] {
    let row = METRICS.iter().position(|row| row.name == name);
    row.map_or(&[], |row| report[row].as_slice())
}

/// The names of the health checks that a core fails.
fn failing_checks(report: &Report) -> Vec<&str> {
    let failing = samples_of(report, "health_check_failing").iter().filter(|sample| sample.value > 0.0);
    failing.filter_map(|sample| sample.label("check")).collect()
}

/// Run times of all commands together: counts by upper bound. The last count has no bound.
fn durations(report: &Report) -> Vec<f64> {
    let mut sums = vec![0.0; BUCKETS_US.len() + 1];
    let buckets = samples_of(report, "command_duration_seconds").iter().filter(|s| s.suffix == "_bucket");
    // Each command's buckets come in the order of their bounds.
    buckets.enumerate().for_each(|(i, sample)| sums[i % (BUCKETS_US.len() + 1)] += sample.value);
    sums
}

fn replicas(report: &Report) -> Vec<Value> {
    let bytes = samples_of(report, "replication_replica_lag_bytes");
    let seconds = samples_of(report, "replication_replica_lag_seconds");
    let both = bytes.iter().zip(seconds);
    both.map(|(bytes, seconds)| {
        json!({ "name": bytes.label("replica"), "lag_bytes": bytes.value, "lag_seconds": seconds.value })
    })
    .collect()
}

/// A cluster node, as seen by the core that serves the metrics port.
fn describe(core: &Core, node: &Node) -> Value {
    let master = node.master.and_then(|master| core.cluster.node(master));
    let ranges = node.slots.ranges();
    json!({
        "id": node.id.as_str(),
        "ip": node.address.ip,
        "port": if node.address.ports.tcp == 0 { node.address.ports.tls } else { node.address.ports.tcp },
        "core": core.mesh.core_of(node.id),
        "process": node.process.map(|process| format!("{process:?}")),
        "role": if node.is_replica() { "replica" } else { "master" },
        "master": master.map(|master| master.id.as_str().to_owned()),
        "health": if node.is_failed() { "failed" } else if node.is_unreachable() { "unreachable" } else { "ok" },
        "offset": node.offset,
        "slots": ranges.iter().map(|(first, last)| [first.number(), last.number()]).collect::<Vec<_>>(),
    })
}
