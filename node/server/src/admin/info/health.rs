//! The table of health checks. INFO, the metrics, the alert rules and the dashboard all show its results.
//!
//! A new check needs a row here and a line in `node/docs/metrics.md`; a test compares the two.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use cluster::{Cluster, Node, Protection};
use commands::table::WRITE;

use crate::core::Core;
use crate::group::Role;
use crate::storage;
use crate::telemetry::{Sample, Samples};

/// Something that can be wrong with a core, or with the cluster as that core sees it.
pub struct Check {
    pub name: &'static str,
    /// `critical` if commands are refused, `warning` if data or availability is at risk.
    pub severity: &'static str,
    /// What is wrong, in one line.
    pub text: &'static str,
    fails: Condition,
}

type Condition = fn(&Core) -> bool;

const fn critical(name: &'static str, text: &'static str, fails: Condition) -> Check {
    Check { name, severity: "critical", text, fails }
}

const fn warning(name: &'static str, text: &'static str, fails: Condition) -> Check {
    Check { name, severity: "warning", text, fails }
}

/// All checks, the critical ones first.
pub const CHECKS: &[Check] = &[
    critical("cluster_down", "The cluster is down", |core| !core.cluster.is_ok()),
    critical("group_down", "The group has no master that this member can reach", |core| {
        *core.group.role() == Role::Unknown
    }),
    critical("relay_fails", "Clients cannot be relayed to the master of the group", |core| {
        core.relay.is_failing()
    }),
    critical("slots_unassigned", "Not all slots are assigned to a master", |core| {
        core.cluster.nodes().map(|node| node.slots.len()).sum::<usize>() < base::SLOT_COUNT
    }),
    critical("save_blocks_writes", "Writes are refused because the last save failed", |core| {
        core.saves.blocks_writes(core.env.config())
    }),
    critical(
        "aof_blocks_writes",
        "Writes are refused because the append-only file cannot be written",
        |core| core.aof.refusal().is_some(),
    ),
    critical(
        "too_few_replicas",
        "Writes are refused because fewer replicas than min-replicas-to-write are in sync",
        // These are the cases in which the role itself allows writes.
        |core| {
            let takes_writes = core.cluster.myself().is_voter()
                && !core.replication.is_replica()
                && !core.data.is_imported();
            takes_writes && core.replication.role_forbids(&core.env, WRITE, false).is_some()
        },
    ),
    critical(
        "out_of_memory",
        "Writes are refused because maxmemory is reached and no key can be evicted",
        |core| core.eviction.is_out_of_memory(),
    ),
    warning("loading", "The data set is being loaded", |core| core.loading.is_loading()),
    warning("save_failed", "The last save failed", |core| {
        !core.saves.last_save_ok() && !core.saves.blocks_writes(core.env.config())
    }),
    warning("storage_stalled", "The disk has made no progress with a file for 5 seconds", |core| {
        storage::info::stalled_files(&core.env) > 0
    }),
    warning("nodes_failing", "Some nodes of the cluster are not reachable", |core| {
        core.cluster.nodes().any(Node::is_unreachable)
            || core.group.cluster().is_some_and(|group| group.nodes().any(Node::is_unreachable))
    }),
    warning("replica_without_data", "A replica does not have its master's data yet", |core| {
        awaits_sync(core) || core.replication.has_syncing_replica(&core.env)
    }),
    warning("replica_link_down", "A replica has lost the link to its master", |core| {
        !awaits_sync(core) && core.replication.reported_link_is_up() == Some(false)
    }),
    warning("replica_beside_master", "A replica runs in the same process as its master", |core| {
        core.cluster.is_beside_its_master()
    }),
    warning("shard_without_replica", "A master has no reachable replica", |core| {
        !masters_without_replica(core).is_empty()
    }),
    warning("group_cannot_fail_over", "The group would not survive the loss of its master", |core| {
        *core.group.role() == Role::Master && core.shared.group.field("group_can_fail_over") == "0"
    }),
    warning(
        "writes_unprotected",
        "Synchronous replication is not in force, so a failover can lose acknowledged writes",
        |core| {
            core.cluster.myself().is_voter()
                && core.group.role().serves()
                && ![Protection::Off, Protection::Ok].iter().any(|it| has_protection(core, *it))
        },
    ),
    warning(
        "half_of_votes",
        "One machine holds at least half of the votes, so the cluster cannot survive its loss",
        |core| {
            let (machines, all) = (machines(&core.cluster), core.cluster.size());
            let votes = |nodes: &Vec<&Node>| nodes.iter().filter(|node| node.is_voter()).count();
            machines.len() > 1 && all > 0 && machines.iter().any(|nodes| votes(nodes) * 2 >= all)
        },
    ),
    warning(
        "zone_with_half_of_votes",
        "One availability zone holds at least half of the votes, so the cluster cannot survive its loss",
        |core| core.cluster.has_zone_with_half_of_votes(),
    ),
    warning("shard_in_one_zone", "A master and all its replicas are in one availability zone", |core| {
        core.cluster.has_shard_in_one_zone()
    }),
];

/// Runs all checks.
pub fn verdicts(core: &Core) -> Verdicts {
    Verdicts(CHECKS.iter().map(|check| (check.fails)(core)).collect())
}

/// Whether the writes of this core have this `protection`, in its shard or in the group.
pub fn has_protection(core: &Core, protection: Protection) -> bool {
    match core.group.role() {
        Role::Alone => core.cluster.protection() == protection,
        _ => core.shared.group.field("group_synchronous_replication") == protection.name(),
    }
}

/// Whether this core, or the process, is a replica that does not have its master's data yet.
pub fn awaits_sync(core: &Core) -> bool {
    let source = core.shared.replication.with(|shared| shared.master());
    core.cluster.myself().is_replica() && !core.replication.has_been_in_sync()
        || source.is_some_and(|master| !master.has_been_up())
        || is_group_replica(core)
            && (core.group.refuses_keys() || has_protection(core, Protection::OutOfSync))
}

/// Whether the process keeps a copy for the master of its group.
pub fn is_group_replica(core: &Core) -> bool {
    matches!(core.group.role(), Role::Replica(_)) && !core.env.config().ringmaster.cluster_witness
}

/// The nodes, reachable or not, by IP address; by process if all have the same.
pub fn machines(cluster: &Cluster) -> Vec<Vec<&Node>> {
    let by_address = grouped(cluster, |node| &node.address.ip);
    if by_address.len() > 1 { by_address } else { grouped(cluster, |node| node.process.ok_or(node.id)) }
}

fn grouped<'a, K: Ord>(cluster: &'a Cluster, key: impl Fn(&'a Node) -> K) -> Vec<Vec<&'a Node>> {
    let mut groups: BTreeMap<K, Vec<&Node>> = BTreeMap::new();
    for node in cluster.nodes().filter(|node| !node.in_handshake()) {
        groups.entry(key(if node.sibling { cluster.myself() } else { node })).or_default().push(node);
    }
    groups.into_values().collect()
}

/// The masters with slots that lack a reachable replica. None does in a cluster that is not meant to have replicas.
pub fn masters_without_replica(core: &Core) -> Vec<&Node> {
    let cluster = &core.cluster;
    let replicas = || cluster.nodes().filter(|node| node.is_replica());
    if core.env.config().ringmaster.cluster_replicas <= 0 && replicas().next().is_none() {
        return Vec::new();
    }
    let masters = replicas().filter(|node| !node.is_unreachable()).filter_map(|node| node.master);
    let covered: BTreeSet<_> = masters.filter_map(|master| Some(cluster.node(master)?.id)).collect();
    cluster.nodes().filter(|node| node.is_voter() && !covered.contains(&node.id)).collect()
}

/// Whether each of [`CHECKS`] fails.
pub struct Verdicts(Vec<bool>);

impl Verdicts {
    /// Adds those of another core: a process fails the checks that any of its cores fails.
    pub fn merge(&mut self, other: Verdicts) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    /// Appends a line of INFO for each check that fails.
    pub fn write(&self, text: &mut String) {
        for (check, _) in CHECKS.iter().zip(&self.0).filter(|(_, fails)| **fails) {
            let _ = write!(text, "health_{}:{},{}\r\n", check.name, check.severity, check.text);
        }
    }

    /// A sample for each check, in the order of the table.
    pub fn samples(&self) -> Samples {
        let sample = |(check, fails): (&Check, &bool)| Sample {
            suffix: "",
            labels: vec![("check", check.name.to_owned()), ("severity", check.severity.to_owned())],
            value: f64::from(*fails),
        };
        CHECKS.iter().zip(&self.0).map(sample).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;

    fn lines(verdicts: &Verdicts) -> String {
        let mut text = String::new();
        verdicts.write(&mut text);
        text
    }

    #[test]
    fn the_page_lists_the_checks() {
        let row = |check: &Check| format!("| {} | `{}` | {} |\n", check.severity, check.name, check.text);
        let table = format!("|---|\n{}\n", String::from_iter(CHECKS.iter().map(row)));
        assert!(include_str!("../../../../docs/metrics.md").contains(&table), "{table}");
    }

    #[test]
    fn a_process_without_replicas_is_healthy() {
        for core in [1, 3].into_iter().flat_map(|cores| Core::siblings_for_test(cores, |_| ())) {
            assert_eq!(lines(&verdicts(&core)), "");
        }
    }

    #[test]
    fn a_process_fails_the_checks_of_all_its_cores() {
        let refuses = Core::for_test_with(|config| config.replication.min_replicas_to_write = 1);
        let lacks_replica = Core::for_test_with(|config| config.ringmaster.cluster_replicas = 1);
        let mut verdicts = verdicts(&lacks_replica);
        let warning = "health_shard_without_replica:warning,A master has no reachable replica\r\n";
        assert_eq!(lines(&verdicts), warning);
        verdicts.merge(super::verdicts(&refuses));
        let both = lines(&verdicts);
        assert!(both.starts_with("health_too_few_replicas:critical,") && both.ends_with(warning), "{both}");
    }
}
