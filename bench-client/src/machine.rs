//! Facts about the machine that runs the generator, for the report.

use std::fs;

use serde::{Deserialize, Serialize};

/// The machine that generated the load.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Machine {
    /// Model of the first CPU.
    pub cpu: String,
    /// Number of CPUs that this process may use.
    pub cpus: usize,
    /// Kernel release.
    pub kernel: String,
    /// Frequency governor of the first CPU, if available.
    pub governor: String,
    /// Network interfaces that are up, with driver and speed in Mbit/s if known.
    pub network: Vec<String>,
    /// Memory in MiB.
    pub memory_mib: u64,
    /// Version of ringmaster-bench.
    pub bench: String,
}

impl Machine {
    /// Reads /proc and /sys. Values that cannot be read are "unknown".
    pub fn read() -> Machine {
        let cpuinfo = text("/proc/cpuinfo");
        let memory = field(&text("/proc/meminfo"), "MemTotal").replace("kB", "");
        Machine {
            cpu: field(&cpuinfo, "model name"),
            cpus: std::thread::available_parallelism().map_or(1, |n| n.get()),
            kernel: text("/proc/sys/kernel/osrelease"),
            governor: text("/sys/devices/system/cpu/cpu0/cpufreq/scaling_governor"),
            network: interfaces(),
            memory_mib: memory.trim().parse::<u64>().unwrap_or(0) / 1024,
            bench: format!("ringmaster-bench {}", env!("CARGO_PKG_VERSION")),
        }
    }
}

fn text(path: &str) -> String {
    fs::read_to_string(path).map_or("unknown".into(), |text| text.trim().to_string())
}

fn field(text: &str, name: &str) -> String {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_once(':'));
    value.map_or("unknown".into(), |(_, value)| value.trim().to_string())
}

fn interfaces() -> Vec<String> {
    let Ok(entries) = fs::read_dir("/sys/class/net") else { return Vec::new() };
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names.retain(|name| name != "lo" && text(&format!("/sys/class/net/{name}/operstate")) == "up");
    let describe = |name: &String| {
        let driver = fs::read_link(format!("/sys/class/net/{name}/device/driver")).ok();
        let driver = driver.and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
        let speed = text(&format!("/sys/class/net/{name}/speed"));
        format!("{name} {} {speed}", driver.as_deref().unwrap_or("virtual"))
    };
    names.iter().map(describe).collect()
}

/// Formats a Unix time in seconds as RFC 3339 in UTC.
pub fn rfc3339(unix_seconds: u64) -> String {
    let time =
        i64::try_from(unix_seconds).ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    time.unwrap_or(jiff::Timestamp::MAX).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00Z");
        assert_eq!(rfc3339(951_782_400), "2000-02-29T00:00:00Z");
        assert_eq!(rfc3339(1_795_346_574), "2026-11-22T11:22:54Z");
    }

    #[test]
    fn the_machine_is_known() {
        let machine = Machine::read();
        assert!(machine.cpus > 0 && machine.kernel != "unknown" && machine.memory_mib > 0);
    }
}
