//! The machines of a run and their configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::dice::Dice;
use super::durations;

/// The port of the first core of every process.
pub const FIRST_PORT: u16 = 7000;
pub const INGRESS_PORT: u16 = 6000;
pub const MOST_CORES: usize = 16;
pub const MOST_MACHINES: usize = 3;

/// How the processes belong together. Each has a machine of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// One process.
    #[default]
    Single,
    /// A process of masters, and a process of their replicas.
    Pair,
    /// A cluster of masters.
    Masters,
    /// Three processes, each with a master and the replicas of one or both others. With four cores, each has two
    /// masters and two replicas.
    Replicated,
    /// Processes that each have all slots. One is the master, and the others are its *followers*: replicas as a whole,
    /// by REPLICAOF on the ingress.
    Followed,
    /// `cluster-layout replicated`.
    Group,
}

/// What a run begins with. Stored scenarios lack a new field, so its default must leave a run as it was.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Setup {
    pub shape: Shape,
    pub machines: usize,
    pub cores: usize,
    /// For each follower: its number of cores, and the machine that it follows.
    followers: Vec<(usize, usize)>,
    /// The number of cores of each member of a group, and whether the last one is a witness.
    members: Vec<usize>,
    has_witness: bool,
    /// `synchronous-replication`.
    pub is_synchronous: bool,
    /// `synchronous-replication-cross-slot`.
    pub allows_cross_slot: bool,
    pub databases: usize,
    pub appendonly: bool,
    /// `appendfsync` is `always`, and not `everysec`.
    pub syncs_always: bool,
    pub has_save_points: bool,
    #[serde(with = "durations")]
    pub node_timeout: Duration,
    pub splits_commands: bool,
    /// `ingress-parallel-scripts` is `yes`, or `tagged`.
    pub has_parallel_scripts: bool,
    pub has_tagged_scripts: bool,
    /// The output buffer limit of replicas is so low that they can be disconnected at any time.
    pub drops_replicas: bool,
    /// What every fsync and every packet between the servers take in addition, from the first step on. Saves and moves
    /// then last long enough to meet something. Neither is long enough to excuse a loss.
    #[serde(with = "durations")]
    pub fsync_delay: Duration,
    #[serde(with = "durations")]
    pub link_delay: Duration,
    /// All keys are in two slots, so that the steps meet.
    pub is_crowded: bool,
    /// A machine fails after the last check, because the faults may have left something behind that only a failover shows.
    pub ends_with_failover: bool,
    /// Before that, a member of the group takes over although the others are only cut off.
    #[serde(default)]
    pub ends_with_takeover: bool,
    /// The seed of the keys.
    pub seed: u64,
    /// The directives that no check depends on.
    pub tuning: BTreeMap<String, String>,
}

/// Directives with values that make rare branches common. A run has about a third of them.
const TUNING: &[(&str, &[&str])] = &[
    ("repl-backlog-size", &["1", "16kb", "64kb"]),
    ("repl-diskless-sync", &["no"]),
    ("repl-diskless-load", &["swapdb", "on-empty-db"]),
    ("repl-ping-replica-period", &["1"]),
    ("auto-aof-rewrite-min-size", &["1kb", "8kb", "64kb"]),
    ("auto-aof-rewrite-percentage", &["1", "10"]),
    ("aof-use-rdb-preamble", &["no"]),
    ("aof-timestamp-enabled", &["yes"]),
    ("rdbcompression", &["no"]),
    ("rdb-key-save-delay", &["10", "50", "200"]),
    ("key-load-delay", &["10", "100"]),
    ("list-max-listpack-size", &["1", "4"]),
    ("hash-max-listpack-entries", &["0", "4"]),
    ("zset-max-listpack-entries", &["0", "4"]),
    ("stream-node-max-entries", &["2"]),
    ("lazyfree-lazy-user-del", &["no"]),
    ("cluster-require-full-coverage", &["no"]),
    ("cluster-slot-stats-enabled", &["yes"]),
    ("notify-keyspace-events", &["KEASTIV"]),
    ("coalesce-usec", &["20", "200"]),
];

/// The address of a machine.
pub fn address(machine: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, machine as u8 + 1)
}

/// The number of cores of a standalone process. Many cores take much CPU time, so they are rare.
fn some_cores(dice: &mut Dice) -> usize {
    dice.weighted(&[(1, 13), (2, 44), (3, 25), (4, 13), (5, 2), (8, 2), (MOST_CORES, 1)])
}

impl Setup {
    pub fn draw(dice: &mut Dice, is_followed: bool, is_synchronous: bool) -> Setup {
        let shapes = [(Shape::Single, 62), (Shape::Pair, 14), (Shape::Masters, 12), (Shape::Replicated, 12)];
        let shape = match () {
            () if is_synchronous => dice.weighted(&[(Shape::Pair, 15), (Shape::Replicated, 85)]),
            () if is_followed => Shape::Followed,
            () => dice.weighted(&shapes),
        };
        let (machines, cores) = match shape {
            Shape::Single | Shape::Group => (1, some_cores(dice)),
            Shape::Pair => (2, dice.pick(&[1, 1, 2, 2, 2, 3])),
            Shape::Masters => (dice.between(2, 3), dice.between(1, 2)),
            Shape::Replicated if is_synchronous && dice.chance(25) => (3, 3),
            Shape::Replicated => (3, if dice.chance(8) { 4 } else { 2 }),
            Shape::Followed => (dice.between(2, MOST_MACHINES), some_cores(dice)),
        };
        let followers = (1..machines)
            .filter(|_| is_followed)
            .map(|machine| (some_cores(dice), if dice.chance(35) { machine - 1 } else { 0 }))
            .collect();
        let (appendonly, has_save_points) = (dice.chance(50), dice.chance(75));
        let mut tuning = vec![
            ("save", if has_save_points { dice.pick(&["3600 1", "3600 1", "1 1"]) } else { "" }),
            ("busy-reply-threshold", dice.pick(&["1", "1", "1", "5", "5000"])),
            ("repl-diskless-sync-delay", "0"),
        ];
        for (name, values) in TUNING {
            if dice.chance(33) {
                tuning.push((name, dice.pick(values)));
            }
        }
        if is_synchronous {
            tuning.push(("synchronous-replication", "yes"));
            tuning.push(("synchronous-replication-timeout", dice.pick(&["100", "300", "1000"])));
        }
        // Not by the dice, so that the other draws of a seed stay the same.
        if machines > 1 && tuning.len().is_multiple_of(3) {
            tuning.push(("cluster-secret", "shared"));
        }
        if shape == Shape::Replicated {
            tuning.push(("cluster-role-balance-delay", ["0", "1000"][tuning.len() % 2]));
        }
        let delay = |dice: &mut Dice, most| {
            if dice.chance(35) { dice.micros(most / 10, most) } else { Duration::ZERO }
        };
        let scripts = dice.weighted(&[("no", 30), ("tagged", 50), ("yes", 20)]);
        Setup {
            shape,
            machines,
            cores,
            followers,
            members: Vec::new(),
            has_witness: false,
            is_synchronous,
            allows_cross_slot: is_synchronous && dice.chance(40),
            databases: if dice.chance(15) { 2 } else { 1 },
            appendonly,
            syncs_always: dice.chance(45),
            has_save_points,
            node_timeout: Duration::from_millis(dice.pick(&[1000, 2000, 3000])),
            splits_commands: dice.chance(25),
            has_parallel_scripts: scripts == "yes",
            has_tagged_scripts: scripts == "tagged",
            drops_replicas: dice.chance(10),
            fsync_delay: delay(
                dice,
                if matches!(shape, Shape::Pair | Shape::Replicated) { 20_000 } else { 150_000 },
            ),
            link_delay: if machines > 1 { delay(dice, 40_000) } else { Duration::ZERO },
            ends_with_failover: true,
            ends_with_takeover: false,
            is_crowded: false,
            seed: dice.seed(),
            tuning: tuning.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    pub fn draw_group(dice: &mut Dice, is_synchronous: bool) -> Setup {
        let machines = if dice.chance(12) { 5 } else { 3 };
        let base = Setup::draw(dice, !is_synchronous, is_synchronous);
        Setup {
            shape: Shape::Group,
            machines,
            followers: Vec::new(),
            members: (0..machines).map(|_| dice.pick(&[1, 2, 2, 2, 3, 4])).collect(),
            has_witness: dice.chance(20),
            allows_cross_slot: false,
            appendonly: dice.chance(75),
            has_parallel_scripts: false,
            node_timeout: Duration::from_secs(1),
            fsync_delay: base.fsync_delay.min(Duration::from_millis(20)),
            link_delay: base.link_delay / 2,
            ends_with_takeover: base.seed.is_multiple_of(3),
            ..base
        }
    }

    pub fn is_group(&self) -> bool {
        self.shape == Shape::Group
    }

    pub fn is_witness(&self, machine: usize) -> bool {
        self.has_witness && machine + 1 == self.machines
    }

    pub fn members_with_data(&self) -> impl Iterator<Item = usize> {
        (0..self.machines).filter(|machine| !self.is_witness(*machine))
    }

    /// Whether the processes seem to waste memory, so that they defragment again and again.
    pub fn wastes_memory(&self) -> bool {
        self.seed.is_multiple_of(4)
    }

    /// Whether cores have replicas, which take over by themselves.
    pub fn has_replicas(&self) -> bool {
        matches!(self.shape, Shape::Pair | Shape::Replicated)
    }

    /// The number of replicas that each master begins with.
    pub fn replicas(&self) -> usize {
        if self.shape == Shape::Replicated && self.cores == 3 { 2 } else { usize::from(self.has_replicas()) }
    }

    /// How many of the records have keys in two slots. Where these are in different processes, most requests are refused.
    pub fn cross_slot_percent(&self) -> usize {
        if self.is_standalone() || self.shape == Shape::Pair || self.cores == 4 { 50 } else { 25 }
    }

    pub fn has_followers(&self) -> bool {
        self.shape == Shape::Followed
    }

    /// Whether each process is a cluster of its own, so that its ingress takes any keys together.
    pub fn is_standalone(&self) -> bool {
        matches!(self.shape, Shape::Single | Shape::Followed)
    }

    /// The cores of a machine at its first start, and the machine that it follows then.
    pub fn first_start(&self, machine: usize) -> (usize, Option<usize>) {
        let follower = machine.checked_sub(1).and_then(|index| self.followers.get(index));
        follower.map_or((*self.members.get(machine).unwrap_or(&self.cores), None), |(cores, master)| {
            (*cores, Some(*master))
        })
    }

    /// Whether `busy-reply-threshold` is so high that no script of the workload is suspended.
    pub fn scripts_block(&self) -> bool {
        self.tuning.get("busy-reply-threshold").is_none_or(|ms| ms == "5000")
    }

    /// The directives that all machines share and that never change.
    fn directives(&self) -> Vec<(&str, String)> {
        let scripts = if self.has_tagged_scripts { "tagged" } else { yes_or_no(self.has_parallel_scripts) };
        let mut directives = vec![
            ("appendfsync", if self.syncs_always { "always" } else { "everysec" }.to_owned()),
            ("cluster-node-timeout", self.node_timeout.as_millis().to_string()),
            ("cluster-databases", self.databases.to_string()),
            ("ingress-split-commands", yes_or_no(self.splits_commands).to_owned()),
            ("ingress-parallel-scripts", scripts.to_owned()),
        ];
        if self.allows_cross_slot {
            directives.push(("synchronous-replication-cross-slot", "yes".to_owned()));
        }
        if self.drops_replicas {
            directives.push(("client-output-buffer-limit", "replica 32kb 0 0".to_owned()));
        }
        directives.extend(self.tuning.iter().map(|(name, value)| (name.as_str(), value.clone())));
        directives
    }

    /// The arguments of the server on a machine.
    pub fn arguments(
        &self,
        machine: usize,
        cores: usize,
        appendonly: bool,
        follows: Option<usize>,
    ) -> Vec<String> {
        let mut line = format!(
            "--port {FIRST_PORT} --ingress-port {INGRESS_PORT} --bind {} --enable-protected-configs yes --cores {cores} --appendonly {} \
             --protected-mode no --enable-debug-command yes --cluster-allow-replica-migration no --storage-io buffered",
            address(machine),
            yes_or_no(appendonly),
        );
        match self.shape {
            Shape::Single | Shape::Pair if machine == 0 => line += " --bootstrap yes",
            Shape::Group => {
                let is_witness = yes_or_no(self.is_witness(machine));
                line +=
                    &format!(" --cluster-layout replicated --cluster-witness {is_witness} --cluster-seeds");
                line.extend((0..self.machines).map(|seed| format!(" {}", address(seed))));
            }
            Shape::Followed if machine < self.machines => match follows {
                Some(master) => line += &format!(" --replicaof {} {INGRESS_PORT}", address(master)),
                None => line += " --bootstrap yes",
            },
            Shape::Masters | Shape::Replicated if machine < self.machines => {
                line += &format!(" --cluster-replicas {} --cluster-seeds", self.replicas());
                line.extend((0..self.machines).map(|seed| format!(" {}", address(seed))));
            }
            _ => {}
        }
        for (name, value) in self.directives() {
            line += &format!(" --{name} {value}");
        }
        line.split(' ').map(str::to_owned).collect()
    }
}

pub fn yes_or_no(is_yes: bool) -> &'static str {
    if is_yes { "yes" } else { "no" }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "shape {:?}, machines {}, cores {}", self.shape, self.machines, self.cores)?;
        for (index, (cores, master)) in self.followers.iter().enumerate() {
            writeln!(f, "machine {} follows machine {master}, cores {cores}", index + 1)?;
        }
        if self.is_group() {
            writeln!(f, "cores of the members {:?}, witness {}", self.members, yes_or_no(self.has_witness))?;
        }
        writeln!(f, "delay of fsyncs {:?}, of links {:?}", self.fsync_delay, self.link_delay)?;
        if self.wastes_memory() {
            writeln!(f, "the processes waste memory")?;
        }
        write!(f, "appendonly {}", yes_or_no(self.appendonly))?;
        for (index, (name, value)) in self.directives().iter().enumerate() {
            let value = if value.is_empty() { "\"\"" } else { value };
            write!(f, ",{}{name} {value}", if index % 4 == 3 { '\n' } else { ' ' })?;
        }
        Ok(())
    }
}
