//! Values that several INFO fields share and that are too costly to compute for each field: sums over all clients,
//! memory use, and what the system reports about the process.

use std::cell::LazyCell;
use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::{LazyLock, OnceLock};

use commands::Origin;
use scripting::Usage;
use store::Keyspace;

use crate::client::connection::{Client, Role};
use crate::core::Core;
use crate::telemetry::cpu::Cpu;
use crate::telemetry::value::Value;

/// The state of a core at one moment.
pub struct CoreSnapshot<'a> {
    /// The core.
    pub core: &'a Core,
    /// Sums over its clients.
    pub clients: Clients,
    /// Its memory use.
    pub memory: Memory,
    /// Resident memory of the process, in bytes. Like the CPU times, it takes a system call, and is read if a field needs it.
    pub resident_memory: LazyCell<Option<u64>>,
    pub cpu_of_process: LazyCell<Cpu>,
    pub cpu_of_children: LazyCell<Cpu>,
    pub cpu_of_thread: LazyCell<Cpu>,
    /// Memory and number of scripts and functions.
    pub scripts: Usage,
    /// Whether the client that asks is one of the ingress, and connected to this core.
    pub for_ingress: bool,
    /// Whether the result covers the whole process: it will be merged with those of the siblings, or there is only one
    /// core.
    of_process: bool,
}

/// Sums over the clients of a core.
#[derive(Default)]
pub struct Clients {
    /// Number of clients.
    pub count: u64,
    /// Number of replicas among them.
    pub replicas: u64,
    /// Number of clients that CLIENT PAUSE holds back.
    pub paused: u64,
    /// Memory of the clients, in bytes.
    pub memory: u64,
    /// Size of the largest unfinished request, in bytes.
    pub longest_input: u64,
    /// Size of the largest unsent output of a client, in bytes.
    pub longest_output: u64,
}

/// Memory use of a core by purpose, in bytes.
pub struct Memory {
    /// Total.
    pub used: u64,
    /// Highest total so far.
    pub peak: u64,
    /// Use after startup, before any data or clients.
    pub startup: u64,
    /// The hash tables of the keyspace.
    pub tables: u64,
    /// Clients, and spare reply buffers.
    pub clients: u64,
    /// The replication backlog, without `replicas`.
    pub backlog: u64,
    /// The part of the backlog beyond `repl-backlog-size`. It is kept only because a replica has not read it yet.
    pub replicas: u64,
    /// Send buffers of cluster bus links.
    pub links: u64,
    /// Data not yet written to the append-only file.
    pub aof: u64,
    /// Scripts, functions and their Lua interpreters.
    pub scripts: u64,
    /// Keys and values.
    pub dataset: u64,
}

impl<'a> CoreSnapshot<'a> {
    /// The state of `core` alone. `running` is the calling client, which is not in the core's list while its command
    /// runs.
    pub fn of(core: &'a Core, running: Option<&Client>) -> CoreSnapshot<'a> {
        let clients = Clients::of(core, core.clients.table.iter().chain(running));
        let scripts = core.scripting.engine.usage();
        let memory = Memory::of(core, &clients, &scripts);
        CoreSnapshot {
            core,
            clients,
            memory,
            resident_memory: LazyCell::new(resident_memory),
            cpu_of_process: LazyCell::new(Cpu::of_process),
            cpu_of_children: LazyCell::new(Cpu::of_children),
            cpu_of_thread: LazyCell::new(Cpu::of_thread),
            scripts,
            for_ingress: running.is_some_and(|client| client.origin() == Origin::Ingress),
            of_process: core.env.process().cores.len() == 1,
        }
    }

    /// The state of `core`, to be merged with that of its siblings.
    pub fn for_process(core: &'a Core, running: Option<&Client>) -> CoreSnapshot<'a> {
        CoreSnapshot { of_process: true, ..CoreSnapshot::of(core, running) }
    }

    /// This core's share of the process's resident memory. The system does not report it per core, so it is divided
    /// evenly for a sum, and else by what the cores use: each port then shows about the ratio of the process.
    fn resident_share(&self) -> Option<u64> {
        let (resident, cores) = ((*self.resident_memory)?, &self.core.env.process().cores);
        if self.of_process {
            return Some(resident / cores.len() as u64);
        }
        let others = self.core.env.process().memory_of_siblings(self.core.env.index());
        let all = self.memory.used + others.max(0) as u64;
        Some((resident as f64 * self.memory.used as f64 / all as f64) as u64)
    }

    /// Ratio of resident memory to used memory.
    pub fn fragmentation(&self) -> Value {
        let ratio = |resident| Value::Ratio(resident as f64, self.memory.used as f64);
        self.resident_share().map(ratio).into()
    }

    /// Resident memory minus used memory, in bytes.
    pub fn fragmentation_bytes(&self) -> Value {
        self.resident_share().map(|resident| resident as i64 - self.memory.used as i64).into()
    }
}

impl Clients {
    fn of<'a>(core: &Core, clients: impl Iterator<Item = &'a Client>) -> Clients {
        let mut sums = Clients::default();
        for client in clients {
            sums.count += 1;
            sums.replicas += u64::from(client.role == Role::Replica);
            sums.paused += u64::from(client.paused);
            sums.memory += core.client_memory(client) as u64;
            let input = client.input.as_ref().map_or(0, |input| input.len()) as u64;
            sums.longest_input = sums.longest_input.max(input);
            sums.longest_output = sums.longest_output.max(client.unsent() as u64);
        }
        sums
    }
}

impl Memory {
    fn of(core: &Core, clients: &Clients, scripts: &Usage) -> Memory {
        let (used, replication) = (core.used_memory(), &core.replication);
        let stream = replication.backlog.as_ref().map_or(0, |backlog| backlog.memory() as u64);
        let replicas = replication.excess_backlog(core.env.config().replication.repl_backlog_size);
        let lua = scripts.eval_bytes + scripts.function_bytes + scripts.script_bytes + scripts.library_bytes;
        let mut memory = Memory {
            used,
            peak: core.telemetry.stats.note_memory(used),
            startup: core.eviction.startup_memory,
            tables: core.data.keys.sum(Keyspace::table_bytes) as u64,
            clients: clients.memory + core.spare_memory(),
            backlog: stream - replicas,
            replicas,
            links: core.cluster.links_view().iter().map(|link| link.send_buffer as u64).sum(),
            aof: core.aof.buffered(),
            scripts: lua as u64,
            dataset: 0,
        };
        memory.dataset = used.saturating_sub(memory.overhead());
        memory
    }

    /// The dataset's share of the memory used beyond `startup`.
    pub fn dataset_percent(&self) -> Value {
        Value::Percent(self.dataset as f64, self.used.saturating_sub(self.startup) as f64)
    }

    /// Everything except the dataset.
    pub fn overhead(&self) -> u64 {
        let buffers = self.clients + self.backlog + self.replicas + self.links + self.aof;
        self.startup + self.tables + buffers + self.scripts
    }
}

/// Total memory of the machine, in bytes.
pub fn system_memory() -> Option<u64> {
    static BYTES: LazyLock<Option<u64>> = LazyLock::new(|| kilobytes("/proc/meminfo", "MemTotal:"));
    *BYTES
}

/// The file stays open, because opening it costs more than the rest of INFO's section.
fn resident_memory() -> Option<u64> {
    static STATM: OnceLock<fs::File> = OnceLock::new();
    if STATM.get().is_none() {
        _ = STATM.set(fs::File::open("/proc/self/statm").ok()?);
    }
    let mut text = [0; 64];
    STATM.get()?.read_at(&mut text, 0).ok()?;
    let pages = resp::parse_integer(text.split(|byte| *byte == b' ').nth(1)?)?;
    // SAFETY: takes a number only.
    Some((pages * unsafe { libc::sysconf(libc::_SC_PAGESIZE) }) as u64)
}

/// Reads the field `name` of a file in `/proc`, which gives it in kB. Returns bytes.
fn kilobytes(file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse::<u64>().ok().map(|kb| kb * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_system_says() {
        let resident = resident_memory().unwrap();
        let machine = kilobytes("/proc/meminfo", "MemTotal:").unwrap();
        assert!(resident > 0 && resident < machine);
        assert_eq!(kilobytes("/proc/meminfo", "NoSuch:"), None);
    }
}
