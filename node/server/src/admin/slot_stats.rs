//! CLUSTER SLOT-STATS: key counts and costs of slots. A core shows the slots of its shard; on the ingress port the
//! slots of all cores are shown.
//!
//! While `cluster-slot-stats-enabled` is off, only the number of keys is known.
//!
//! Source: <https://valkey.io/commands/cluster-slot-stats/>

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use base::{SLOT_COUNT, Slot};
use commands::{Args, Error, error};
use resp::{Reply, parse_integer};

use crate::core::Core;
use crate::process::env::Env;
use crate::telemetry::hotkeys::report::Report;

const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");

const BAD_METRIC: Error = Error::new("ERR Unrecognized sort metric for ORDERBY.");

const BAD_LIMIT: Error = Error::new("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).");

const TWICE: Error = Error::new("ERR Multiple filters of the same type are disallowed.");

/// The names of a slot's metrics.
const METRICS: [&str; 4] = ["key-count", "cpu-usec", "network-bytes-in", "network-bytes-out"];

/// Index of the key count. If a master and its replica are in the same process, both have the same keys, so merging
/// takes the larger count. The other metrics are added up.
const KEY_COUNT: usize = 0;

/// A slot and its metrics.
pub type Row = (Slot, [u64; METRICS.len()]);

/// The parsed arguments.
enum Query {
    Range(RangeInclusive<Slot>),
    Order { metric: usize, ascending: bool, limit: usize },
}

/// The results of HOTKEYS for the slots of this shard; `None` if nothing was tracked.
pub fn hot_keys(core: &Core) -> Option<Report> {
    core.telemetry.hot_keys_report(core.cluster.shard_slots())
}

/// How many of the metrics are available.
fn known(env: &Env) -> usize {
    if env.config().insight.cluster_slot_stats_enabled { METRICS.len() } else { 1 }
}

/// The metrics of this core for the requested slots, ordered by slot.
pub fn collect(core: &Core, args: &Args<'_>) -> Result<Vec<Row>, Error> {
    let query = parse(&core.env, args)?;
    let is_asked = |slot: &Slot| match &query {
        Query::Range(range) => range.contains(slot),
        Query::Order { .. } => true,
    };
    let row = |slot: Slot| {
        let (keys, cost) = (core.data.keys().total_in_slot(slot) as u64, core.telemetry.slot_cost(slot));
        (slot, [keys, cost.cpu_us, cost.bytes_in, cost.bytes_out])
    };
    Ok(core.cluster.shard_slots().iter().filter(is_asked).map(row).collect())
}

/// Merges the metrics of another core.
pub fn merge(rows: &mut Vec<Row>, other: Vec<Row>) {
    rows.extend(other);
    rows.sort_by_key(|(slot, _)| *slot);
    rows.dedup_by(|(slot, more), (kept, metrics)| {
        let is_same = slot == kept;
        if is_same {
            let keys = metrics[KEY_COUNT].max(more[KEY_COUNT]);
            metrics.iter_mut().zip(more).for_each(|(metric, more)| *metric += *more);
            metrics[KEY_COUNT] = keys;
        }
        is_same
    });
}

/// Writes the reply: sorts and limits `rows` as requested.
pub fn write(rows: &[Row], env: &Env, args: &Args<'_>, reply: &mut Reply) -> Result<(), Error> {
    let mut rows: Vec<&Row> = rows.iter().collect();
    if let Query::Order { metric, ascending, limit } = parse(env, args)? {
        // The sort is stable, so slots with equal metrics stay ordered by number.
        match ascending {
            true => rows.sort_by_key(|(_, metrics)| metrics[metric]),
            false => rows.sort_by_key(|(_, metrics)| Reverse(metrics[metric])),
        }
        rows.truncate(limit);
    }
    let known = known(env);
    reply.array(rows.len());
    for (slot, metrics) in rows {
        reply.array(2);
        reply.integer(i64::from(slot.number()));
        reply.map(known);
        for (name, metric) in METRICS.iter().zip(metrics).take(known) {
            reply.bulk(name.as_bytes());
            reply.integer(*metric as i64);
        }
    }
    Ok(())
}

/// CLUSTER SLOT-STATS SLOTSRANGE first last | ORDERBY metric [LIMIT n] [ASC | DESC]
fn parse(env: &Env, args: &Args<'_>) -> Result<Query, Error> {
    if args.is(2, "slotsrange") && args.len() == 5 {
        range(args)
    } else if args.is(2, "orderby") && args.len() >= 4 {
        order(env, args)
    } else {
        Err(Error::text(format!(
            "ERR unknown subcommand or wrong number of arguments for '{}'. Try CLUSTER HELP.",
            String::from_utf8_lossy(args[1])
        )))
    }
}

fn range(args: &Args<'_>) -> Result<Query, Error> {
    let slot = |index: usize| {
        let number = parse_integer(args[index]).and_then(|number| u16::try_from(number).ok());
        number.and_then(Slot::new).ok_or(BAD_SLOT)
    };
    let (first, last) = (slot(3)?, slot(4)?);
    if first > last {
        return Err(Error::text(format!(
            "ERR Start slot number {first} is greater than end slot number {last}"
        )));
    }
    Ok(Query::Range(first..=last))
}

fn order(env: &Env, args: &Args<'_>) -> Result<Query, Error> {
    let metric = METRICS[..known(env)].iter().position(|name| args.is(3, name)).ok_or(BAD_METRIC)?;
    let (mut limit, mut ascending, mut at) = (None, None, 4);
    while at < args.len() {
        let twice = if args.is(at, "limit") && at + 1 < args.len() {
            let number = usize::try_from(args.integer(at + 1)?).ok();
            at += 1;
            limit.replace(number.filter(|n| (1..=SLOT_COUNT).contains(n)).ok_or(BAD_LIMIT)?).is_some()
        } else if args.is(at, "asc") || args.is(at, "desc") {
            ascending.replace(args.is(at, "asc")).is_some()
        } else {
            return Err(error::SYNTAX);
        };
        if twice {
            return Err(TWICE);
        }
        at += 1;
    }
    Ok(Query::Order { metric, ascending: ascending == Some(true), limit: limit.unwrap_or(SLOT_COUNT) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_of_two_cores_is_one_row() {
        let slot = |number| Slot::new(number).unwrap();
        let mut rows = vec![(slot(3), [5, 1, 10, 100]), (slot(4), [1, 0, 0, 0])];
        merge(&mut rows, vec![(slot(1), [2, 0, 0, 0]), (slot(3), [4, 2, 20, 200])]);
        assert_eq!(rows, [(slot(1), [2, 0, 0, 0]), (slot(3), [5, 3, 30, 300]), (slot(4), [1, 0, 0, 0])]);
    }
}
