//! The smaller sections of INFO: Server, Clients, Persistence, CPU, Cluster.

use std::fs;
use std::sync::LazyLock;

use runtime::clock;

use crate::admin::info::snapshot::CoreSnapshot;
use crate::admin::info::value::Field;
use crate::process::REDIS_VERSION;
use crate::process::supervisor;
use crate::storage::aof::writer::Writer;
use crate::storage::aof::{Aof, State};
use crate::storage::load_progress::Loading;

use crate::telemetry::value::MergeRule::{First, Max, Min, Sum};
use crate::telemetry::value::Value;
use crate::tls::certificate::Certificate;

/// Access times of keys are stored as unix seconds in 24 bits.
const LRU_MASK: u64 = (1 << 24) - 1;

const SECONDS_A_DAY: u64 = 24 * 3600;

/// Section Server.
pub const SERVER: &[Field] = &[
    ("redis_version", First, |_| REDIS_VERSION.into()),
    // These two values mean "not built from a Git checkout". Tools read the fields.
    ("redis_git_sha1", First, |_| "00000000".into()),
    ("redis_git_dirty", First, |_| 0u64.into()),
    ("server_name", First, |_| "ringmaster".into()),
    ("ringmaster_version", First, |_| env!("CARGO_PKG_VERSION").into()),
    ("redis_mode", First, |g| if g.for_ingress { "standalone" } else { "cluster" }.into()),
    ("os", First, |_| SYSTEM.as_str().into()),
    ("arch_bits", First, |_| usize::BITS.into()),
    ("monotonic_clock", First, |_| "POSIX clock_gettime".into()),
    ("multiplexing_api", First, |_| "io_uring".into()),
    ("process_id", First, |_| std::process::id().into()),
    ("process_supervised", First, |_| supervisor::name().into()),
    ("run_id", First, |g| g.core.env.process().run_id.clone().into()),
    ("tcp_port", First, |g| g.core.env.port().into()),
    ("server_time_usec", First, |_| clock::unix_us().into()),
    ("uptime_in_seconds", Max, |g| (g.core.env.process().clock.uptime_ms() / 1000).into()),
    ("uptime_in_days", Max, |g| (g.core.env.process().clock.uptime_ms() / 1000 / SECONDS_A_DAY).into()),
    ("hz", First, |g| g.core.env.config().general.hz.into()),
    ("configured_hz", First, |g| g.core.env.config().general.hz.into()),
    ("lru_clock", First, |g| ((g.core.env.now_ms() / 1000) & LRU_MASK).into()),
    ("executable", First, |g| g.core.env.process().executable.clone().into()),
    ("config_file", First, |g| config_file(g).into()),
    ("io_threads_active", First, |_| 0.into()),
    ("availability_zone", First, |g| g.core.env.config().general.availability_zone.clone().into()),
    ("ringmaster_core", First, |g| g.core.env.index().into()),
    ("ringmaster_cores", First, |g| g.core.env.process().cores.len().into()),
    ("ringmaster_cpu", First, |g| g.core.env.location().cpu.into()),
    ("ringmaster_bus_port", First, |g| g.core.env.location().bus_port.into()),
    ("ringmaster_ingress_port", First, |g| g.core.env.process().ingress_port.into()),
    ("shutdown_in_milliseconds", Max, |g| g.core.shutdown_ms().map_or(Value::Absent, Value::from)),
    ("listener0", First, |g| listener(g).into()),
];

/// Kernel name, kernel release and CPU architecture.
static SYSTEM: LazyLock<String> = LazyLock::new(|| {
    let word = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let (name, release) = (word("/proc/sys/kernel/ostype"), word("/proc/sys/kernel/osrelease"));
    format!("{} {} {}", name.trim(), release.trim(), std::env::consts::ARCH)
});

fn config_file(snapshot: &CoreSnapshot<'_>) -> String {
    snapshot
        .core
        .env
        .process()
        .config_file
        .as_ref()
        .map(|path| path.display().to_string())
        .unwrap_or_default()
}

fn listener(snapshot: &CoreSnapshot<'_>) -> String {
    let addresses = &snapshot.core.env.config().network.bind;
    let bind: String = addresses.iter().map(|address| format!(",bind={address}")).collect();
    format!("name=tcp{bind},port={}", snapshot.core.env.port())
}

/// Section Clients.
pub const CLIENTS: &[Field] = &[
    ("connected_clients", Sum, |g| (g.clients.count - g.clients.replicas).into()),
    ("cluster_connections", Sum, |g| g.core.cluster.links_view().len().into()),
    ("maxclients", Sum, |g| g.core.env.config().limits.maxclients.into()),
    ("client_recent_max_input_buffer", Max, |g| g.clients.longest_input.into()),
    ("client_recent_max_output_buffer", Max, |g| g.clients.longest_output.into()),
    ("blocked_clients", Sum, |g| {
        ((g.core.blocked.len() + g.core.replication.waits.len() + g.core.shutdown_waiters()) as u64
            + g.clients.paused
            + g.core.postponed.sessions() as u64)
            .into()
    }),
    ("tracking_clients", Sum, |g| g.core.tracking.clients().into()),
    ("pubsub_clients", Sum, |g| g.core.pubsub.clients().into()),
    ("watching_clients", Sum, |g| g.core.watch.sessions().into()),
    ("clients_in_timeout_table", Sum, |g| g.core.blocked.timed_out(u64::MAX).len().into()),
    ("total_watched_keys", Sum, |g| g.core.watch.len().into()),
    ("total_blocking_keys", Sum, |g| g.core.blocked.keys().into()),
    ("total_blocking_keys_on_nokey", Sum, |g| g.core.blocked.keys_unblocked_by_deletion().into()),
];

/// Section Persistence.
pub const PERSISTENCE: &[Field] = &[
    ("loading", Max, |g| {
        (g.core.loading.progress.is_some()
            || g.core.incoming_snapshot().is_some() && !g.core.shows_old_data())
        .into()
    }),
    ("async_loading", Max, |g| (g.core.incoming_snapshot().is_some() && g.core.shows_old_data()).into()),
    ("current_cow_peak", Sum, |_| 0.into()),
    ("current_cow_size", Sum, |g| g.core.data.snapshots.buffered_bytes().into()),
    ("current_cow_size_age", Max, |_| 0.into()),
    ("current_fork_perc", First, |_| 0.0.into()),
    ("current_save_keys_processed", Sum, |g| save_progress(g).0.into()),
    ("current_save_keys_total", Sum, |g| save_progress(g).1.into()),
    ("rdb_changes_since_last_save", Sum, |g| g.core.data.dirty.into()),
    // A snapshot for replicas counts too.
    ("rdb_bgsave_in_progress", Max, |g| {
        (g.core.saves.running().is_some() || g.core.replication.is_sending_snapshot()).into()
    }),
    ("rdb_last_save_time", Min, |g| g.core.saves.results().last_s.into()),
    ("rdb_last_bgsave_status", Min, |g| if g.core.saves.results().last_ok { "ok" } else { "err" }.into()),
    ("rdb_last_bgsave_time_sec", Max, |g| seconds(g.core.saves.results().last_took_s).into()),
    ("rdb_current_bgsave_time_sec", Max, |g| seconds(g.core.saves.running().map(|(_, s)| s)).into()),
    ("rdb_saves", Sum, |g| g.core.saves.results().count.into()),
    ("rdb_last_cow_size", Sum, |_| 0.into()),
    ("rdb_last_load_keys_expired", Sum, |g| g.core.loading.last_load.expired.into()),
    ("rdb_last_load_keys_loaded", Sum, |g| g.core.loading.last_load.loaded.into()),
    ("aof_enabled", First, |g| u64::from(g.core.aof.state() != State::Off).into()),
    ("aof_rewrite_in_progress", Max, |g| u64::from(g.core.aof.rewrites.running_s().is_some()).into()),
    ("aof_rewrite_scheduled", Max, |g| u64::from(g.core.aof.rewrites.is_scheduled()).into()),
    ("aof_last_rewrite_time_sec", Max, |g| seconds(g.core.aof.rewrites.results().last_took_s).into()),
    ("aof_current_rewrite_time_sec", Max, |g| seconds(g.core.aof.rewrites.running_s()).into()),
    ("aof_last_bgrewrite_status", Min, |g| {
        if g.core.aof.rewrites.results().last_ok { "ok" } else { "err" }.into()
    }),
    ("aof_rewrites", Sum, |g| g.core.aof.rewrites.results().count.into()),
    ("aof_rewrites_consecutive_failures", Max, |g| g.core.aof.rewrites.results().failures.into()),
    ("aof_last_write_status", Min, |g| aof_status(g).into()),
    ("aof_last_cow_size", Sum, |_| 0.into()),
    ("module_fork_in_progress", Max, |_| 0.into()),
    ("module_fork_last_cow_size", Sum, |_| 0.into()),
    ("aof_current_size", Sum, |g| aof_figure(g, |aof, _| aof.current_bytes())),
    ("aof_base_size", Sum, |g| aof_figure(g, |aof, _| aof.base_bytes())),
    ("aof_pending_rewrite", Max, |g| aof_figure(g, |aof, _| u64::from(aof.rewrites.is_scheduled()))),
    ("aof_buffer_length", Sum, |g| aof_figure(g, |_, writer| writer.buffered() as u64)),
    ("aof_pending_bio_fsync", Max, |g| aof_figure(g, |_, writer| u64::from(writer.is_syncing()))),
    ("aof_delayed_fsync", Sum, |g| aof_figure(g, |_, writer| writer.delayed())),
    ("loading_start_time", Min, |g| while_loading(g, |loading| loading.started_s().into())),
    ("loading_total_bytes", Sum, |g| while_loading(g, |loading| loading.total_bytes().into())),
    ("loading_rdb_used_mem", Sum, |g| while_loading(g, |_| 0.into())),
    ("loading_loaded_bytes", Sum, |g| while_loading(g, |loading| loading.loaded_bytes().into())),
    ("loading_loaded_perc", Sum, |g| while_loading(g, |loading| loading.percent())),
    ("loading_eta_seconds", Max, |g| while_loading(g, |loading| loading.eta_s().into())),
];

/// A figure of the append-only file; absent while none is written.
fn aof_figure(snapshot: &CoreSnapshot<'_>, show: impl Fn(&Aof, &Writer) -> u64) -> Value {
    let aof = &snapshot.core.aof;
    aof.writer().map_or(Value::Absent, |writer| show(aof, writer).into())
}

/// A figure of the data being loaded, from a file or from the master; absent otherwise.
fn while_loading(snapshot: &CoreSnapshot<'_>, show: impl Fn(Loading) -> Value) -> Value {
    snapshot.core.loading.progress.or(snapshot.core.incoming_snapshot()).map_or(Value::Absent, show)
}

fn aof_status(snapshot: &CoreSnapshot<'_>) -> &'static str {
    if snapshot.core.aof.writer().is_none_or(Writer::last_write_ok) { "ok" } else { "err" }
}

/// The number of keys that the running save has written, and the total.
fn save_progress(snapshot: &CoreSnapshot<'_>) -> (u64, u64) {
    snapshot.core.saves.running().map_or((0, 0), |(id, _)| snapshot.core.data.snapshots.progress(id))
}

/// A duration in seconds, or -1 if there is none.
fn seconds(duration: Option<u64>) -> i64 {
    duration.map_or(-1, |seconds| seconds as i64)
}

/// Section CPU. `main_thread` is the thread of this core.
pub const CPU: &[Field] = &[
    ("used_cpu_sys", First, |g| Value::Micros(g.cpu_of_process.system_us)),
    ("used_cpu_user", First, |g| Value::Micros(g.cpu_of_process.user_us)),
    ("used_cpu_sys_children", First, |g| Value::Micros(g.cpu_of_children.system_us)),
    ("used_cpu_user_children", First, |g| Value::Micros(g.cpu_of_children.user_us)),
    ("used_cpu_sys_main_thread", Sum, |g| Value::Micros(g.cpu_of_thread.system_us)),
    ("used_cpu_user_main_thread", Sum, |g| Value::Micros(g.cpu_of_thread.user_us)),
];

/// Section Cluster.
pub const CLUSTER: &[Field] = &[("cluster_enabled", First, |_| 1.into())];

/// Section TLS, with the names of Valkey 9.1. A certificate that is not in use has no fields.
pub const TLS: &[Field] = &[
    ("tls_server_cert_serial", First, |g| serial(&g.core.tls.server_certificate)),
    ("tls_server_cert_expires_in_seconds", Min, |g| seconds_left(&g.core.tls.server_certificate)),
    ("tls_client_cert_serial", First, |g| serial(&g.core.tls.client_certificate)),
    ("tls_client_cert_expires_in_seconds", Min, |g| seconds_left(&g.core.tls.client_certificate)),
    ("tls_ca_cert_serial", First, |g| serial(&g.core.tls.ca_certificate)),
    ("tls_ca_cert_expires_in_seconds", Min, |g| seconds_left(&g.core.tls.ca_certificate)),
];

fn serial(certificate: &Option<Certificate>) -> Value {
    certificate.as_ref().map(|certificate| certificate.serial.clone()).into()
}

fn seconds_left(certificate: &Option<Certificate>) -> Value {
    certificate.as_ref().map(|certificate| certificate.seconds_left(clock::unix_ms()).max(0)).into()
}
