//! Measures memory usage with a real server. The results are in `data/memory.toml`.
//!
//! Each data set is loaded into a new single-core process. Its memory usage is the growth of the process's anonymous
//! memory (`RssAnon`), which includes hash table cells and unused memory of the allocator. The file also contains the
//! command to repeat the measurement.

mod load;
mod memlock;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::console;
use crate::size::constants::{Constants, DataSet, Kind, Measured, Process};
use server::Server;

/// Length of keys in the measurements, in bytes.
const KEY: u64 = 16;
/// Approximate size of a data set, large enough to make fixed costs negligible.
const SET_BYTES: u64 = 32 << 20;
const KEYS_MAX: u64 = 600_000;
/// The cost per core is the difference between processes with this many cores and with one core.
const CORES: u16 = 5;
/// The cost per client is measured with this many idle clients.
const CLIENTS: usize = 1000;
/// Memory usage is considered stable if it does not change for this time.
const STILL: Duration = Duration::from_millis(300);

/// Lengths of strings. They are close together where size classes are, and on both sides of the length from which
/// values are stored separately from their key.
const VALUES: &[u64] =
    &[8, 24, 48, 64, 100, 150, 200, 300, 400, 600, 1000, 1500, 2000, 4000, 8000, 16_000, 64_000, 256_000];
/// Numbers of elements in collections with compact encoding, and in others.
const COMPACT: [u64; 5] = [4, 10, 14, 30, 100];
const FULL: [u64; 2] = [600, 4000];
/// Lengths of elements in bytes: those that allow the compact encoding, and longer ones.
const SHORT: [u64; 2] = [8, 60];
const LONG: [u64; 2] = [100, 1000];

/// Runs all measurements with the server at `binary`.
///
/// # Errors
/// A message for the user.
pub fn run(binary: &Path, port: u16) -> Result<Constants, String> {
    let process = process(binary, port)?;
    let compact = limits(&Server::start(binary, port, 1)?)?;
    let mut sets = Vec::new();
    for (kind, elements, element) in wanted(&compact) {
        let keys = (SET_BYTES / (elements * element + KEY)).clamp(1, KEYS_MAX);
        let set = DataSet { kind, key: KEY, elements, element, keys, resident: 0 };
        let resident = measure(binary, port, &set)?;
        console::note(&format!(
            "{kind:?} of {elements} x {element} B: {:.1} B per key\n",
            resident as f64 / keys as f64
        ));
        sets.push(DataSet { resident, ..set });
    }
    Ok(Constants { measured: circumstances(binary)?, process, compact, sets })
}

/// The data sets to measure: type, number of elements, length of an element.
fn wanted(compact: &BTreeMap<Kind, (u64, u64)>) -> Vec<(Kind, u64, u64)> {
    let mut sets: Vec<(Kind, u64, u64)> = VALUES.iter().map(|value| (Kind::String, 1, *value)).collect();
    for kind in [Kind::Hash, Kind::Set, Kind::Zset, Kind::List] {
        // For hashes, the field and the value both have the full length.
        let parts = if kind == Kind::Hash { 2 } else { 1 };
        let grid = |lengths: &[u64], sizes: &[u64], sets: &mut Vec<_>| {
            for length in lengths {
                sets.extend(sizes.iter().map(|size| (kind, *length, *size * parts)));
            }
        };
        if compact.contains_key(&kind) {
            grid(&COMPACT, &SHORT, &mut sets);
            grid(&FULL, &SHORT, &mut sets);
            // Long elements prevent the compact encoding, whatever their number.
            grid(&FULL, &LONG, &mut sets);
            grid(&[4, 100], &LONG, &mut sets);
        } else {
            grid(&[4, 100, 1000], &[SHORT, LONG].concat(), &mut sets);
        }
    }
    sets
}

fn measure(binary: &Path, port: u16, set: &DataSet) -> Result<u64, String> {
    let server = Server::start(binary, port, 1)?;
    let before = stable_memory(&server)?;
    let mut connection = load::connect(port)?;
    load::fill(&mut connection, set)?;
    Ok(stable_memory(&server)? - before)
}

/// Waits until the server's anonymous memory is stable, and returns it.
fn stable_memory(server: &Server) -> Result<u64, String> {
    let mut last = server.memory("RssAnon")?;
    loop {
        thread::sleep(STILL);
        let now = server.memory("RssAnon")?;
        if now == last {
            return Ok(now);
        }
        last = now;
    }
}

fn process(binary: &Path, port: u16) -> Result<Process, String> {
    let many = Server::start(binary, port, CORES)?;
    stable_memory(&many)?;
    let many_bytes = many.memory("VmRSS")?;
    drop(many);
    let one = Server::start(binary, port, 1)?;
    stable_memory(&one)?;
    let base_bytes = one.memory("VmRSS")?;
    let clients = (0..CLIENTS).map(|_| load::connect(port)).collect::<Result<Vec<_>, _>>()?;
    stable_memory(&one)?;
    let client_bytes = one.memory("VmRSS")?.saturating_sub(base_bytes) / clients.len() as u64;
    drop((clients, one));
    Ok(Process {
        base_bytes,
        core_bytes: many_bytes.saturating_sub(base_bytes) / u64::from(CORES - 1),
        client_bytes,
        memlock_core_bytes: memlock::per_core(binary, port)?,
    })
}

/// The configured limits of the compact encodings, by type.
fn limits(server: &Server) -> Result<BTreeMap<Kind, (u64, u64)>, String> {
    let mut connection = load::connect(server.port)?;
    let mut limits = BTreeMap::new();
    for (kind, name) in [(Kind::Hash, "hash"), (Kind::Set, "set"), (Kind::Zset, "zset")] {
        let mut get = |what: &str| {
            let name = format!("{name}-max-listpack-{what}");
            let reply = connection.call(&["CONFIG", "GET", &name])?;
            let number = reply.items().get(1).and_then(|value| value.text().parse().ok());
            number.ok_or(format!("the server does not report {name}"))
        };
        limits.insert(kind, (get("entries")?, get("value")?));
    }
    Ok(limits)
}

fn circumstances(binary: &Path) -> Result<Measured, String> {
    let first_line = |program: &Path, args: &[&str]| {
        let output = Command::new(program).args(args).output();
        let output = output.map_err(|e| format!("cannot run {}: {e}", program.display()))?;
        Ok::<_, String>(String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned())
    };
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Ok(Measured {
        date: first_line(Path::new("date"), &["+%Y-%m-%d"])?,
        server: first_line(binary, &["--version"])?,
        machine: format!("Linux {}, {}", kernel.trim(), std::env::consts::ARCH),
        command: format!("ringmaster-tune measure --server {} > tuning/data/memory.toml", binary.display()),
    })
}
