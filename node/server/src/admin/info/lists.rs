//! Sections of INFO that have one line per command, error, database or replica.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use commands::table::CommandRef;
use store::{DbIndex, Keyspace};

use crate::admin::info::key_sizes::KeySizes;
use crate::admin::info::snapshot::CoreSnapshot;
use crate::telemetry::run_times::RunTimes;
use crate::telemetry::stats::CommandStats;

/// Command statistics by row number in the command table.
pub type ByCommand = BTreeMap<u16, CommandStats>;

/// The data of a section, before it is written.
#[derive(Debug)]
pub enum Lines {
    /// Of Commandstats.
    Commands(ByCommand),
    /// Of Latencystats.
    Latencies(ByCommand),
    /// Of Errorstats: for each error code how often it was replied.
    Errors(BTreeMap<String, u64>),
    /// Of Keyspace.
    Databases(BTreeMap<DbIndex, Database>),
    /// Of Keysizes.
    KeySizes(KeySizes),
    /// Of Replication: the lines without their `slave<n>:` prefix, which is numbered when all cores are merged.
    Replicas(Vec<String>),
}

/// The figures of a database.
#[derive(Debug, Default)]
pub struct Database {
    keys: u64,
    /// Number of keys with an expiry, and the estimated sum of their remaining times in milliseconds. A sum can be
    /// merged across cores, an average cannot.
    expires: u64,
    ttl_ms: u128,
}

/// Section Commandstats.
pub fn commands(snapshot: &CoreSnapshot<'_>) -> Lines {
    // Run time histograms are large and this section does not need them.
    let counts = |stats: &CommandStats| CommandStats { run_times: RunTimes::default(), ..*stats };
    let commands = snapshot.core.telemetry.stats.by_command();
    Lines::Commands(commands.map(|(command, stats)| (command.id, counts(stats))).collect())
}

/// Section Latencystats.
pub fn latencies(snapshot: &CoreSnapshot<'_>) -> Lines {
    let is_tracked = snapshot.core.env.config().insight.latency_tracking;
    let commands = snapshot
        .core
        .telemetry
        .stats
        .by_command()
        .filter(|(_, stats)| is_tracked && !stats.run_times.is_empty());
    Lines::Latencies(commands.map(|(command, stats)| (command.id, stats.clone())).collect())
}

/// Section Errorstats.
pub fn errors(snapshot: &CoreSnapshot<'_>) -> Lines {
    Lines::Errors(snapshot.core.telemetry.stats.errors_by_code.clone())
}

/// Section Keyspace.
pub fn databases(snapshot: &CoreSnapshot<'_>) -> Lines {
    let in_use = snapshot.core.data.keys.each().filter(|(_, keys)| !keys.is_empty());
    Lines::Databases(in_use.map(|(db, keys)| (db, database(keys, snapshot.core.env.now_ms()))).collect())
}

fn database(keys: &Keyspace, now_ms: u64) -> Database {
    let average = u128::from(keys.average_ttl_ms(now_ms));
    let expires = keys.expires_len() as u64;
    Database { keys: keys.len() as u64, expires, ttl_ms: average * u128::from(expires) }
}

impl Lines {
    /// Merges the same section of another core.
    pub fn merge(&mut self, other: Lines) {
        match (self, other) {
            (Lines::Commands(own), Lines::Commands(more))
            | (Lines::Latencies(own), Lines::Latencies(more)) => {
                merge_commands(own, more);
            }
            (Lines::Errors(own), Lines::Errors(more)) => {
                more.into_iter().for_each(|(code, count)| *own.entry(code).or_default() += count);
            }
            (Lines::Databases(own), Lines::Databases(more)) => {
                for (db, more) in more {
                    let own = own.entry(db).or_default();
                    own.keys += more.keys;
                    own.expires += more.expires;
                    own.ttl_ms += more.ttl_ms;
                }
            }
            (Lines::KeySizes(own), Lines::KeySizes(more)) => own.merge(more),
            (Lines::Replicas(own), Lines::Replicas(more)) => own.extend(more),
            _ => unreachable!("all cores show the same sections"),
        }
    }

    /// Writes the lines. `percentiles` are those to show for run times.
    pub fn write(&self, percentiles: &[f64], text: &mut String) {
        match self {
            Lines::Commands(commands) => {
                resolve_rows(commands).for_each(|(command, stats)| write_command(&command, stats, text));
            }
            Lines::Latencies(commands) => {
                resolve_rows(commands)
                    .for_each(|(command, stats)| write_latency(&command, stats, percentiles, text));
            }
            Lines::Errors(errors) => errors.iter().for_each(|(code, count)| {
                // Scripts can return any error code, so replace characters that would break the line.
                let code = code.replace(['#', ':', '\n', '\r'], "_");
                let _ = write!(text, "errorstat_{code}:count={count}\r\n");
            }),
            Lines::Databases(databases) => {
                for (db, Database { keys, expires, ttl_ms }) in databases {
                    let average = ttl_ms / u128::from(*expires).max(1);
                    let _ = write!(text, "db{db}:keys={keys},expires={expires},avg_ttl={average}\r\n");
                }
            }
            Lines::KeySizes(sizes) => sizes.write(text),
            Lines::Replicas(replicas) => replicas.iter().enumerate().for_each(|(i, replica)| {
                let _ = write!(text, "slave{i}:{replica}\r\n");
            }),
        }
    }
}

/// Adds the command statistics of another core.
pub fn merge_commands(own: &mut ByCommand, more: ByCommand) {
    more.into_iter().for_each(|(id, stats)| own.entry(id).or_default().merge(stats));
}

fn resolve_rows(commands: &ByCommand) -> impl Iterator<Item = (CommandRef, &CommandStats)> {
    commands.iter().filter_map(|(id, stats)| Some((CommandRef::by_id(*id)?, stats)))
}

fn write_command(command: &CommandRef, stats: &CommandStats, text: &mut String) {
    let us = stats.microseconds;
    let us_per_call = if stats.calls == 0 { 0.0 } else { us as f64 / stats.calls as f64 };
    let _ = write!(
        text,
        "cmdstat_{}:calls={},usec={us},usec_per_call={us_per_call:.2},rejected_calls={},failed_calls={}\r\n",
        command.full_name(),
        stats.calls,
        stats.rejected,
        stats.failed
    );
}

/// Writes the percentiles of a command's run time, in microseconds.
fn write_latency(command: &CommandRef, stats: &CommandStats, percentiles: &[f64], text: &mut String) {
    let histogram = stats.run_times.histogram();
    let at = |percentile: &f64| format!("p{percentile}={}.000", histogram.value_at_percentile(*percentile));
    let percentiles: Vec<String> = percentiles.iter().map(at).collect();
    let _ = write!(text, "latency_percentiles_usec_{}:{}\r\n", command.full_name(), percentiles.join(","));
}
