//! The memory of a core by purpose, as section Memory of INFO and MEMORY STATS show it.

use std::cell::LazyCell;
use std::fs;
use std::sync::LazyLock;

use scripting::Usage;

use crate::client::connection::Client;
use crate::connections::info::ClientTotals;
use crate::core::Core;
use crate::defrag::info::add_waste;
use crate::eviction::used_memory;
use crate::process::resident::Resident;
use crate::telemetry::{Fields, Value};
use crate::{cluster_node, eviction};

/// Memory use of a core by purpose, in bytes. It is measured before a reply is built, so it does not include that.
pub struct Memory {
    /// Total.
    used: u64,
    /// Highest total so far.
    peak: u64,
    /// Use after startup, before any data or clients.
    startup: u64,
    /// The hash tables of the keyspace.
    tables: u64,
    /// The clients, with their memory.
    pub(super) clients: ClientTotals,
    /// The replication backlog, without `replicas`.
    backlog: u64,
    /// The part of the backlog beyond `repl-backlog-size`. It is kept only because a replica has not read it yet.
    replicas: u64,
    /// Send buffers of cluster bus links.
    links: u64,
    /// Data not yet written to the append-only file.
    aof: u64,
    /// Scripts, functions and their Lua interpreters.
    scripts: Usage,
    /// Resident memory of the process. It takes a system call, so it is read only if a field needs it.
    resident_memory: LazyCell<Option<u64>>,
    /// The share of it that is attributed to this core. The system does not report it per core, so it is divided evenly
    /// for a sum, and else by what the cores use: each port then shows about the ratio of the process.
    share: Share,
}

/// The fraction `part / whole`.
struct Share {
    part: u64,
    whole: u64,
}

/// The field of MEMORY STATS with the size of the hash tables.
pub const TABLES: &str = "overhead.db.hashtable.lut";

impl Memory {
    /// Measures a core. `running` is the calling client, if it is connected to this core. `of_process`: the result will be
    /// merged with those of the siblings.
    pub fn measure(core: &Core, running: Option<&Client>, of_process: bool) -> Memory {
        let (env, process) = (&core.env, core.env.process());
        let (clients, used) = (ClientTotals::of(core, running), used_memory(env));
        let (backlog, replicas) = core.replication.memory_of_backlogs(&core.env);
        let share = match of_process || process.core_count() == 1 {
            true => Share { part: 1, whole: process.core_count() as u64 },
            false => Share { part: used, whole: used + core.shared.memory.used_by_siblings(env.index()) },
        };
        Memory {
            used,
            peak: core.telemetry.peak_memory(used),
            startup: core.eviction.startup_memory(),
            tables: core.data.table_memory(),
            clients,
            backlog,
            replicas,
            links: cluster_node::info::link_memory(&core.cluster),
            aof: core.aof.buffered(),
            scripts: core.scripting.usage(),
            resident_memory: LazyCell::new(|| Resident::read().map(|resident| resident.total)),
            share,
        }
    }

    /// Section Memory.
    pub(super) fn add_section(&self, core: &Core, fields: &mut Fields) {
        fields.sum("used_memory", self.used);
        fields.sum("used_memory_human", Value::Size(self.used));
        fields.first("used_memory_rss", *self.resident_memory);
        fields.first("used_memory_rss_human", self.resident_memory.map(Value::Size));
        fields.sum("used_memory_peak", self.peak);
        fields.sum("used_memory_peak_human", Value::Size(self.peak));
        fields.sum("used_memory_peak_perc", Value::Percent(self.used as f64, self.peak as f64));
        fields.sum("used_memory_overhead", self.overhead());
        fields.sum("used_memory_startup", self.startup);
        fields.sum("used_memory_dataset", self.dataset());
        fields.sum("used_memory_dataset_perc", self.dataset_percent());
        fields.first("total_system_memory", system_memory());
        fields.first("total_system_memory_human", system_memory().map(Value::Size));
        core.scripting.add_memory(fields);
        eviction::info::add_limit(&core.env, fields);
        add_waste(&core.env, &core.shared.memory, fields);
        fields.sum("mem_fragmentation_ratio", self.fragmentation());
        fields.sum("mem_fragmentation_bytes", self.fragmentation_bytes());
        fields.sum("mem_not_counted_for_evict", core.not_counted_for_eviction());
        fields.sum("mem_replication_backlog", self.backlog);
        fields.sum("mem_total_replication_buffers", self.backlog + self.replicas);
        fields.sum("mem_clients_slaves", self.replicas);
        fields.sum("mem_clients_normal", self.clients.memory);
        fields.sum("mem_cluster_links", self.links);
        fields.sum("mem_aof_buffer", self.aof);
        fields.first("mem_allocator", "mimalloc");
        fields.sum("mem_overhead_db_hashtable_rehashing", 0);
        core.telemetry.add_defrag_effort(fields);
        core.data.add_lazy_free(fields);
    }

    /// The fields of MEMORY STATS, except the map `db.0`. `keys` is the number of keys.
    pub fn stats(&self, keys: u64) -> Fields {
        let mut fields = Fields::default();
        fields.sum("peak.allocated", self.peak);
        fields.sum("total.allocated", self.used);
        fields.sum("startup.allocated", self.startup);
        fields.sum("replication.backlog", self.backlog);
        fields.sum("clients.slaves", self.replicas);
        fields.sum("clients.normal", self.clients.memory);
        fields.sum("cluster.links", self.links);
        fields.sum("aof.buffer", self.aof);
        fields.sum("lua.caches", self.scripts.eval_bytes + self.scripts.script_bytes);
        fields.sum("functions.caches", self.scripts.function_bytes + self.scripts.library_bytes);
        fields.sum(TABLES, self.tables);
        // Tables grow in place, one segment at a time, so there is never a second table.
        fields.sum("overhead.db.hashtable.rehashing", 0);
        fields.sum("overhead.total", self.overhead());
        fields.sum("db.dict.rehashing.count", 0);
        fields.sum("keys.count", keys);
        fields.sum("keys.bytes-per-key", Value::Ratio(self.dataset() as f64, keys as f64));
        fields.sum("dataset.bytes", self.dataset());
        fields.sum("dataset.percentage", self.dataset_percent());
        fields.sum("peak.percentage", Value::Percent(self.used as f64, self.peak as f64));
        fields.sum("fragmentation", self.fragmentation());
        fields.sum("fragmentation.bytes", self.fragmentation_bytes());
        fields
    }

    /// The values that MEMORY DOCTOR checks.
    pub fn symptoms(&self) -> Fields {
        let mut fields = Fields::default();
        fields.sum("used", self.used);
        fields.sum("peak", self.peak);
        fields.sum("fragmentation", self.fragmentation());
        fields.sum("fragmentation.bytes", self.fragmentation_bytes());
        fields.sum("bytes-per-client", Value::Ratio(self.clients.memory as f64, self.clients.count as f64));
        fields
    }

    /// Everything except the dataset.
    fn overhead(&self) -> u64 {
        let Usage { eval_bytes, function_bytes, script_bytes, library_bytes, .. } = self.scripts;
        let scripts = (eval_bytes + function_bytes + script_bytes + library_bytes) as u64;
        let clients = self.clients.memory + self.clients.spare_memory;
        self.startup + self.tables + clients + self.backlog + self.replicas + self.links + self.aof + scripts
    }

    /// Keys and values.
    fn dataset(&self) -> u64 {
        self.used.saturating_sub(self.overhead())
    }

    /// The dataset's share of the memory used beyond `startup`.
    fn dataset_percent(&self) -> Value {
        Value::Percent(self.dataset() as f64, self.used.saturating_sub(self.startup) as f64)
    }

    /// This core's share of the resident memory.
    fn resident_share(&self) -> Option<u64> {
        self.resident_memory
            .map(|resident| (resident as f64 * self.share.part as f64 / self.share.whole as f64) as u64)
    }

    /// Ratio of resident memory to used memory.
    fn fragmentation(&self) -> Option<Value> {
        self.resident_share().map(|resident| Value::Ratio(resident as f64, self.used as f64))
    }

    /// Resident memory minus used memory.
    fn fragmentation_bytes(&self) -> Option<i64> {
        self.resident_share().map(|resident| resident as i64 - self.used as i64)
    }
}

/// Total memory of the machine, in bytes.
fn system_memory() -> Option<u64> {
    static BYTES: LazyLock<Option<u64>> = LazyLock::new(|| kilobytes("/proc/meminfo", "MemTotal:"));
    *BYTES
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
        let resident = Resident::read().unwrap().total;
        let machine = kilobytes("/proc/meminfo", "MemTotal:").unwrap();
        assert!(resident > 0 && resident < machine);
        assert_eq!(kilobytes("/proc/meminfo", "NoSuch:"), None);
    }
}
