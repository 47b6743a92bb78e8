//! Calculates the memory of a host, and shows the calculation.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::constants::Constants;
use super::model::{self, KeyGroup};
use super::overhead;
use crate::units::bytes;

/// Maximum additional memory for a snapshot, as a share of `maxmemory`. While it is written, old versions of changed
/// values are kept; there is no fork.
const SNAPSHOT: f64 = 0.05;
/// The file buffers of a core that writes a snapshot. With little data for each core, they exceed [`SNAPSHOT`].
const SNAPSHOT_CORE_BYTES: u64 = 8 << 20;
/// Memory that is free and not yet returned while the data changes, as a share of `maxmemory`; see `memory.md`.
const FRAGMENTATION: f64 = 0.3;
/// Memory for the system and its page cache: this share of the rest, but at least [`SYSTEM_MIN`].
const SYSTEM: f64 = 0.05;
const SYSTEM_MIN: u64 = 1 << 30;
/// Memory mappings of a server: for its program and its first small pieces of memory, for the stacks and rings of each
/// core, and for each GiB. Its allocators reserve a GiB or more at a time. Each number is about twice the need, or more.
const MAPPINGS_BASE: u64 = 2000;
const MAPPINGS_CORE: u64 = 20;
const MAPPINGS_GIB: u64 = 2;
/// The kernel's default of `vm.max_map_count`.
const MAPPINGS_DEFAULT: u64 = 65_530;

/// The data set and its environment.
#[derive(Debug, Clone)]
pub struct DataSpec {
    /// The groups of keys, with the number of keys in each.
    pub sorts: Vec<(KeyGroup, u64)>,
    /// Number of hosts.
    pub hosts: u64,
    /// Number of replicas per master.
    pub replicas: u64,
    /// Cores per host.
    pub cores: u64,
    /// Databases that have keys.
    pub databases: u64,
    /// Clients per host.
    pub clients: u64,
    /// Average size of a client's buffers in bytes, in addition to an idle client's memory.
    pub client_buffer: u64,
    /// `repl-backlog-size`, per core.
    pub backlog: u64,
    /// Expected growth, in percent.
    pub growth: u64,
}

impl DataSpec {
    /// The share of the data that a host has, as a fraction. Each core has that of one shard, also if it is left over
    /// and becomes a further replica.
    fn host_share(&self) -> (u64, u64) {
        let copies = self.replicas + 1;
        match self.hosts * self.cores / copies {
            0 => (copies, self.hosts),
            // The cluster forms with three, or one host would have half of the votes.
            4 if self.hosts == 3 && self.replicas > 0 => (self.cores, 3),
            shards => (self.cores, shards),
        }
    }

    /// How much of something that is spread over all slots is on one host.
    pub(super) fn on_one_host(&self, all: u64) -> u64 {
        let (held, shards) = self.host_share();
        all * held / shards
    }

    /// An amount with its expected growth.
    pub(super) fn grown(&self, now: u64) -> u64 {
        now + now * self.growth / 100
    }

    /// A warning if the hosts are too few to keep the copies of a key apart.
    pub fn warning(&self) -> Option<String> {
        (self.hosts <= self.replicas).then(|| {
            format!(
                "--replicas {} needs --hosts {} or more; with fewer, copies of a key share a host and fail together",
                self.replicas,
                self.replicas + 1
            )
        })
    }
}

/// The memory requirements of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Number of cores.
    pub cores: u64,
    /// `maxmemory` of the process, for all its cores together.
    pub maxmemory_bytes: u64,
    /// The equal share of one core.
    pub maxmemory_core_bytes: u64,
    /// Maximum resident memory of the process, everything included.
    pub resident_bytes: u64,
    /// Memory for the current data.
    pub data_bytes: u64,
    /// Memory of the process with the current data, without client buffers, backlog, growth and snapshots.
    pub quiet_bytes: u64,
    /// Memory of the host.
    pub ram_bytes: u64,
    /// Required locked memory limit.
    pub memlock_bytes: u64,
    /// The calculation, one line per step.
    pub arithmetic: Vec<String>,
}

/// Calculates the requirements of a host.
pub fn plan(constants: &Constants, demand: &DataSpec) -> Plan {
    let mut lines = Lines::default();
    let mut all = 0;
    for (sort, keys) in &demand.sorts {
        let (payload, around) = (sort.payload() as f64, model::overhead(constants, sort));
        let each = payload + around;
        lines.add(
            "per key",
            format!("{payload:.0} B of data {} {:.1} B of overhead (measured)", sign(around), around.abs()),
            format!("{each:.1} B"),
        );
        let total = (each * *keys as f64) as u64;
        lines.add("all keys", format!("{keys} x {each:.1} B"), bytes(total));
        all += total;
    }
    let ((held, shards), data) = (demand.host_share(), demand.on_one_host(all));
    lines.add("data per host", format!("{} x {held} / {shards} shards", bytes(all)), bytes(data));
    let mut maxmemory = demand.grown(data);
    lines.add("with growth", format!("{} + {} %", bytes(data), demand.growth), bytes(maxmemory));
    for (what, how, part) in overhead::parts(demand, constants.process.client_bytes) {
        lines.add(what, how, bytes(part));
        maxmemory += part;
    }
    lines.add(
        "maxmemory",
        "data with growth + cores + tables + clients + backlogs".to_owned(),
        bytes(maxmemory),
    );
    let process = constants.process.base_bytes + (demand.cores - 1) * constants.process.core_bytes;
    lines.add(
        "process overhead",
        format!(
            "{} + {} more cores x {}",
            bytes(constants.process.base_bytes),
            demand.cores - 1,
            bytes(constants.process.core_bytes)
        ),
        bytes(process),
    );
    let (snapshot, how) = std::cmp::max(
        ((maxmemory as f64 * SNAPSHOT) as u64, format!("{} x {:.0} %", bytes(maxmemory), SNAPSHOT * 100.0)),
        (
            demand.cores * SNAPSHOT_CORE_BYTES,
            format!("{} cores x {}", demand.cores, bytes(SNAPSHOT_CORE_BYTES)),
        ),
    );
    lines.add("snapshot", how, bytes(snapshot));
    let fragmentation = (maxmemory as f64 * FRAGMENTATION) as u64;
    lines.add(
        "fragmentation",
        format!("{} x {:.0} %", bytes(maxmemory), FRAGMENTATION * 100.0),
        bytes(fragmentation),
    );
    let resident = maxmemory + process + snapshot + fragmentation;
    lines.add("peak resident", "maxmemory + overhead + snapshot + fragmentation".to_owned(), bytes(resident));
    let system = ((resident as f64 * SYSTEM) as u64).max(SYSTEM_MIN);
    lines.add(
        "operating system",
        format!("{:.0} %, at least {}", SYSTEM * 100.0, bytes(SYSTEM_MIN)),
        bytes(system),
    );
    let ram = resident + system;
    lines.add("RAM per host", format!("{} + {}", bytes(resident), bytes(system)), bytes(ram));
    let memlock = demand.cores * constants.process.memlock_core_bytes;
    lines.add(
        "memlock",
        format!("{} cores x {}", demand.cores, bytes(constants.process.memlock_core_bytes)),
        bytes(memlock),
    );
    lines.add(
        "memory mappings",
        format!(
            "{MAPPINGS_BASE} + {} cores x {MAPPINGS_CORE} + {} GiB x {MAPPINGS_GIB}",
            demand.cores,
            resident >> 30
        ),
        mappings(demand.cores, resident).to_string(),
    );
    Plan {
        cores: demand.cores,
        maxmemory_bytes: maxmemory,
        maxmemory_core_bytes: maxmemory / demand.cores,
        resident_bytes: resident,
        data_bytes: data,
        quiet_bytes: data + process,
        ram_bytes: ram,
        memlock_bytes: memlock,
        arithmetic: lines.0,
    }
}

fn mappings(cores: u64, resident: u64) -> u64 {
    MAPPINGS_BASE + cores * MAPPINGS_CORE + (resident >> 30) * MAPPINGS_GIB
}

fn sign(number: f64) -> char {
    if number < 0.0 { '-' } else { '+' }
}

#[derive(Default)]
struct Lines(Vec<String>);

impl Lines {
    fn add(&mut self, what: &str, how: String, result: String) {
        self.0.push(format!("{what:20} {how:60} {result:>10}"));
    }
}

impl Plan {
    /// Reads a plan from a file written by `size --json`.
    ///
    /// # Errors
    /// A message for the user.
    pub fn open(file: &Path) -> Result<Plan, String> {
        let text = fs::read_to_string(file).map_err(|e| format!("cannot read {}: {e}", file.display()))?;
        serde_json::from_str(&text)
            .map_err(|e| format!("{} is not the output of 'size --json': {e}", file.display()))
    }

    /// The number of memory mappings that the process must be allowed.
    pub fn mappings(&self) -> u64 {
        mappings(self.cores, self.resident_bytes)
    }

    /// Formats the plan as JSON, also for `--memory-plan`.
    pub fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("numbers and texts are JSON") + "\n"
    }

    /// Formats the plan as text: the calculation and the resulting settings.
    pub fn text(&self, constants: &Constants) -> String {
        let mut text = self.arithmetic.join("\n") + "\n\n";
        text += &format!(
            "redis.conf:  maxmemory {}   (for the whole process; {} per core)\n",
            self.maxmemory_bytes,
            bytes(self.maxmemory_core_bytes)
        );
        text += "systemd:     LimitMEMLOCK=infinity, or at least the memlock value above\n";
        let verdict = if self.mappings() > MAPPINGS_DEFAULT { "too low" } else { "enough" };
        text += &format!(
            "sysctl:      vm.max_map_count {} or more   (the default, {MAPPINGS_DEFAULT}, is {verdict})\n",
            self.mappings()
        );
        let measured = &constants.measured;
        text + &format!("measured:    {}, {}, {}\n", measured.date, measured.server, measured.machine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::size::constants::Kind;

    #[test]
    fn a_host_adds_up() {
        let constants = Constants::built_in();
        let sort = KeyGroup { kind: Kind::String, key: 24, elements: 1, value: 300, field: 0 };
        let demand = DataSpec {
            sorts: vec![(sort, 100_000_000)],
            hosts: 3,
            replicas: 1,
            cores: 16,
            databases: 1,
            clients: 10_000,
            client_buffer: 0,
            backlog: 10 << 20,
            growth: 20,
        };
        let small =
            plan(&constants, &DataSpec { sorts: Vec::new(), clients: 1, backlog: 0, ..demand.clone() });
        assert!(
            small.resident_bytes > small.maxmemory_bytes + (128 << 20),
            "the buffers of a snapshot: {small:?}"
        );
        let plan = plan(&constants, &demand);
        let payload = 324 * 100_000_000 * 2 / 3;
        assert!(plan.data_bytes > payload && plan.data_bytes < payload * 3 / 2, "{plan:?}");
        let besides = plan.maxmemory_bytes - plan.data_bytes - plan.data_bytes / 5;
        assert!((17 * demand.backlog + (16 << 20)..256 << 20).contains(&besides), "{plan:?}");
        let shares = [1, 2, 3, 5].map(|cores| DataSpec { cores, ..demand.clone() }.host_share());
        assert_eq!(shares, [(1, 1), (2, 3), (3, 3), (5, 7)], "cores that are left over are replicas");
        assert_eq!(plan.maxmemory_core_bytes, plan.maxmemory_bytes / 16);
        assert!(plan.resident_bytes > plan.maxmemory_bytes / 100 * 135, "{plan:?}");
        assert!(plan.ram_bytes > plan.resident_bytes + plan.resident_bytes / 21);
        assert_eq!(plan.memlock_bytes, 16 * constants.process.memlock_core_bytes);
        let again: Plan = serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap();
        assert_eq!(again, plan);
        let text = |gib: u64| Plan { resident_bytes: gib << 30, ..plan.clone() }.text(&constants);
        assert!(text(512).contains("vm.max_map_count 3344 or more   (the default, 65530, is enough)"));
        assert!(text(40_000).contains("vm.max_map_count 82320 or more   (the default, 65530, is too low)"));
    }
}
