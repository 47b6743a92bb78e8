//! Section Server of INFO.

use std::fs;
use std::sync::LazyLock;

use runtime::clock;

use crate::core::Core;
use crate::process::settings::nth_port;
use crate::process::{REDIS_VERSION, supervisor};
use crate::telemetry::Fields;

/// Access times of keys are stored as unix seconds in 24 bits.
const LRU_MASK: u64 = (1 << 24) - 1;

const SECONDS_PER_DAY: u64 = 24 * 3600;

/// Kernel name, kernel release and CPU architecture.
static SYSTEM: LazyLock<String> = LazyLock::new(|| {
    let word = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let (name, release) = (word("/proc/sys/kernel/ostype"), word("/proc/sys/kernel/osrelease"));
    format!("{} {} {}", name.trim(), release.trim(), std::env::consts::ARCH)
});

/// Section Server. `for_ingress`: the client that asks is connected to the ingress port.
pub fn add_server(core: &Core, for_ingress: bool, fields: &mut Fields) {
    let (env, process) = (&core.env, core.env.process());
    let uptime_s = process.clock().uptime_ms() / 1000;
    let port = if env.is_standalone_for(for_ingress) { process.ingress_port() } else { env.port() };
    fields.first("redis_version", REDIS_VERSION);
    fields.first("redis_git_sha1", version::COMMIT);
    fields.first("redis_git_dirty", 0);
    fields.first("server_name", "ringmaster");
    fields.first("ringmaster_version", env!("CARGO_PKG_VERSION"));
    fields.first("redis_mode", if for_ingress { "standalone" } else { "cluster" });
    fields.first("os", SYSTEM.as_str());
    fields.first("arch_bits", usize::BITS);
    fields.first("monotonic_clock", "POSIX clock_gettime");
    fields.first("multiplexing_api", process.api().name());
    fields.first("process_id", std::process::id());
    fields.first("process_supervised", supervisor::name());
    fields.first("run_id", process.run_id().to_owned());
    fields.first("tcp_port", port);
    fields.first("server_time_usec", clock::unix_us());
    fields.max("uptime_in_seconds", uptime_s);
    fields.max("uptime_in_days", uptime_s / SECONDS_PER_DAY);
    fields.first("hz", env.config().general.hz);
    fields.first("configured_hz", env.config().general.hz);
    fields.first("lru_clock", (env.now_ms() / 1000) & LRU_MASK);
    fields.first("executable", process.executable().to_owned());
    fields.first(
        "config_file",
        process.config_file().map(|path| path.display().to_string()).unwrap_or_default(),
    );
    fields.first("io_threads_active", 0);
    fields.first("availability_zone", env.config().general.availability_zone.clone());
    fields.first("ringmaster_core", env.index());
    fields.first("ringmaster_cores", process.core_count());
    fields.first("ringmaster_cpu", env.location().cpu());
    fields.first("ringmaster_port", nth_port(env.config().main_port(), usize::from(env.index())));
    fields.first("ringmaster_bus_port", env.location().bus_port());
    fields.first("ringmaster_ingress_port", process.ingress_port());
    fields.max("shutdown_in_milliseconds", core.shutdown.remaining_ms(env.bus_now()));
    fields.first("listener0", listener(core, port));
}

fn listener(core: &Core, port: u16) -> String {
    let addresses = &core.env.config().network.bind;
    let bind: String = addresses.iter().map(|address| format!(",bind={address}")).collect();
    format!("name=tcp{bind},port={port}")
}
