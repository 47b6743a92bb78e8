//! INFO: the state of a core, in sections.
//!
//! Each subject has its fields in its own `info.rs`. This file puts them in order, and merges those of several cores.
//! `memory` adds up what the subjects use, and `health` finds what is wrong with them.
//!
//! Monitoring tools read this text by field name. A field therefore has the name and the meaning that it has in Redis,
//! or it is left out if this server cannot know its value; 0 means none.
//!
//! On a core's own port the fields describe that core, except those that the system counts per process
//! (`used_memory_rss`, `used_cpu_*`, `process_id`, `uptime_*`). On the ingress port they describe the process: each field
//! has a rule that merges the values of the cores ([`Fields`]), and lists are added up.
//!
//! Source: the command page of INFO, for Redis 7.2.

pub mod certificates;
pub mod health;
pub mod memory;
mod server;

use std::fmt::Write as _;

use commands::{Args, Origin};
use resp::Reply;

use crate::admin::info::health::Verdicts;
use crate::admin::info::memory::Memory;
use crate::client::connection::Client;
use crate::connections::info::ClientTotals;
use crate::core::Core;
use crate::keyspace::info::{DatabaseSizes, KeySizes};
use crate::telemetry::info::{ErrorCounts, write_commands, write_latencies};
use crate::telemetry::stats::{ByCommand, merge_commands};
use crate::telemetry::{Fields, write_field};
use crate::{cluster_node, connections, replication, storage};

/// A section of INFO.
#[derive(Clone, Copy)]
pub enum Section {
    Server,
    Tls,
    Clients,
    Memory,
    Persistence,
    Stats,
    Replication,
    Cpu,
    Hotkeys,
    Modules,
    Commandstats,
    Errorstats,
    Latencystats,
    Cluster,
    Group,
    Health,
    Keyspace,
    Keysizes,
    Debug,
}

/// When a section is shown without its name being given.
#[derive(Clone, Copy, PartialEq)]
enum ShownWhen {
    /// By default.
    ByDefault,
    /// Only with `all` or `everything`.
    WithAll,
    /// Never.
    ByName,
}

/// All sections in the order of the reply, with their titles. INFO accepts a title as the section's name in any case.
const SECTIONS: &[(Section, &str, ShownWhen)] = &[
    (Section::Server, "Server", ShownWhen::ByDefault),
    (Section::Tls, "TLS", ShownWhen::WithAll),
    (Section::Clients, "Clients", ShownWhen::ByDefault),
    (Section::Memory, "Memory", ShownWhen::ByDefault),
    (Section::Persistence, "Persistence", ShownWhen::ByDefault),
    (Section::Stats, "Stats", ShownWhen::ByDefault),
    (Section::Replication, "Replication", ShownWhen::ByDefault),
    (Section::Cpu, "CPU", ShownWhen::ByDefault),
    (Section::Hotkeys, "Hotkeys", ShownWhen::ByDefault),
    (Section::Modules, "Modules", ShownWhen::ByDefault),
    (Section::Commandstats, "Commandstats", ShownWhen::WithAll),
    (Section::Errorstats, "Errorstats", ShownWhen::ByDefault),
    (Section::Latencystats, "Latencystats", ShownWhen::WithAll),
    (Section::Cluster, "Cluster", ShownWhen::ByDefault),
    (Section::Group, "Group", ShownWhen::ByDefault),
    (Section::Health, "Health", ShownWhen::WithAll),
    (Section::Keyspace, "Keyspace", ShownWhen::ByDefault),
    (Section::Keysizes, "Keysizes", ShownWhen::WithAll),
    (Section::Debug, "Debug", ShownWhen::ByName),
];

/// A part of a section: fields, or lines that depend on the data.
enum Part {
    Fields(Fields),
    Replicas(Vec<String>),
    Commands(ByCommand),
    Latencies(ByCommand),
    Errors(ErrorCounts),
    Verdicts(Verdicts),
    Databases(DatabaseSizes),
    KeySizes(KeySizes),
    Lines(Vec<(String, String)>),
    /// One that describes the whole process already.
    Complete(Box<Part>),
}

/// The data of an INFO reply, from one core or merged from several: the title and the parts of each section.
pub struct Info(Vec<(&'static str, Vec<Part>)>);

impl Info {
    /// Collects the sections that `args` (INFO [section ...]) asks for. For `running` and `of_process` see
    /// [`Memory::measure`].
    pub fn collect(core: &Core, args: &Args<'_>, running: Option<&Client>, of_process: bool) -> Info {
        let (memory, for_ingress) = (
            Memory::measure(core, running, of_process),
            running.is_some_and(|client| client.origin() == Origin::Ingress),
        );
        let collect = |(section, title): (Section, _)| {
            let mut parts = section.collect(core, &memory, for_ingress);
            // No metric has these fields.
            if let (Section::Clients, [Part::Fields(fields)]) = (section, &mut parts[..]) {
                core.pause.add_fields(core.env.bus_now(), fields);
            }
            (title, parts)
        };
        Info(requested(args).map(collect).collect())
    }

    /// Merges the data of another core for the same arguments.
    pub fn merge(&mut self, other: Info) {
        let own = self.0.iter_mut().flat_map(|(_, parts)| parts);
        own.zip(other.0.into_iter().flat_map(|(_, parts)| parts)).for_each(|(part, other)| part.merge(other));
    }

    /// Writes the reply. `percentiles` are those to show for run times.
    pub fn write(&self, percentiles: &[f64], reply: &mut Reply) {
        let mut text = String::with_capacity(8 << 10);
        for (title, parts) in &self.0 {
            if matches!(&parts[..], [Part::Lines(lines)] if lines.is_empty()) {
                continue;
            }
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {title}\r\n");
            parts.iter().for_each(|part| part.write(percentiles, &mut text));
        }
        reply.verbatim("txt", &text);
    }
}

/// The fields of these sections for this core alone, as the metrics read them.
pub fn fields(core: &Core, sections: &[Section]) -> Vec<Fields> {
    let memory = Memory::measure(core, None, false);
    let parts = sections.iter().flat_map(|section| section.collect(core, &memory, false));
    parts.filter_map(|part| if let Part::Fields(fields) = part { Some(fields) } else { None }).collect()
}

/// The sections that `args` asks for, with their titles.
fn requested(args: &Args<'_>) -> impl Iterator<Item = (Section, &'static str)> {
    let asked = SECTIONS.iter().filter(|&&(_, title, shown)| {
        let is_meant = |i| match () {
            () if args.is(i, title) => true,
            () if args.is(i, "all") || args.is(i, "everything") => shown != ShownWhen::ByName,
            () => args.is(i, "default") && shown == ShownWhen::ByDefault,
        };
        if args.len() == 1 { shown == ShownWhen::ByDefault } else { (1..args.len()).any(is_meant) }
    });
    asked.map(|&(section, title, _)| (section, title))
}

impl Section {
    fn collect(self, core: &Core, memory: &Memory, for_ingress: bool) -> Vec<Part> {
        let mut fields = Fields::default();
        match self {
            Section::Server => server::add_server(core, for_ingress, &mut fields),
            Section::Tls => certificates::add_tls(&core.tls, &mut fields),
            Section::Clients => add_clients(core, &memory.clients, &mut fields),
            Section::Memory => memory.add_section(core, &mut fields),
            Section::Persistence => storage::info::add_persistence(core, &mut fields),
            Section::Stats => add_stats(core, &mut fields),
            Section::Replication => {
                let report = replication::info::role_report(core, for_ingress);
                let is_complete = report.is_complete();
                let (role, replicas, stream) = replication::info::section(&core.env, report);
                let parts = [Part::Fields(role), Part::Replicas(replicas), Part::Fields(stream)];
                return Vec::from(
                    parts.map(|part| if is_complete { Part::Complete(Box::new(part)) } else { part }),
                );
            }
            Section::Cpu => core.telemetry.add_cpu(&mut fields),
            Section::Hotkeys => return vec![Part::Lines(core.telemetry.hot_key_lines())],
            Section::Modules => {}
            Section::Commandstats => return vec![Part::Commands(core.telemetry.commands())],
            Section::Errorstats => return vec![Part::Errors(core.telemetry.errors())],
            Section::Latencystats => return vec![Part::Latencies(core.telemetry.latencies(&core.env))],
            Section::Cluster => cluster_node::info::add_cluster(&core.env, for_ingress, &mut fields),
            Section::Group => return vec![Part::Lines(core.shared.group.report())],
            Section::Health => return vec![Part::Verdicts(health::verdicts(core))],
            Section::Keyspace => {
                return vec![Part::Databases(core.data.database_sizes(&core.env, &core.cluster))];
            }
            Section::Keysizes => return vec![Part::KeySizes(core.data.key_sizes(&core.env, &core.cluster))],
            Section::Debug => core.telemetry.add_debug(&mut fields),
        }
        vec![Part::Fields(fields)]
    }
}

/// Section Clients, in the order of Redis.
fn add_clients(core: &Core, totals: &ClientTotals, fields: &mut Fields) {
    connections::info::add_connected(totals, fields);
    cluster_node::info::add_connections(core.group.cluster().unwrap_or(&core.cluster), fields);
    connections::info::add_usage(core, totals, fields);
    core.tracking.add_clients(fields);
    core.pubsub.add_clients(fields);
    connections::info::add_watching(totals, fields);
    core.blocked.add_timeouts(fields);
    core.watch.add_watched_keys(fields);
    core.blocked.add_keys(fields);
}

/// Section Stats, in the order of Redis.
fn add_stats(core: &Core, fields: &mut Fields) {
    core.telemetry.add_traffic(fields);
    core.replication.add_syncs(&core.env, fields);
    core.telemetry.add_removals(fields);
    core.scripting.add_evicted(fields);
    core.eviction.add_exceeded_time(&core.telemetry, fields);
    core.telemetry.add_lookups(fields);
    core.pubsub.add_channels(fields);
    fields.zeros(&["latest_fork_usec", "total_forks"]);
    core.migration.add_sockets(fields);
    fields.zeros(&["slave_expires_tracked_keys"]);
    core.telemetry.add_defrag(fields);
    core.tracking.add_table(fields);
    core.telemetry.add_activity(fields);
}

impl Part {
    fn merge(&mut self, other: Part) {
        match (self, other) {
            (Part::Complete(_) | Part::Lines(_), _) => {}
            (Part::Commands(own), Part::Commands(more)) | (Part::Latencies(own), Part::Latencies(more)) => {
                merge_commands(own, more)
            }
            (Part::Fields(own), Part::Fields(more)) => own.merge(more),
            (Part::Replicas(own), Part::Replicas(more)) => own.extend(more),
            (Part::Errors(own), Part::Errors(more)) => own.merge(more),
            (Part::Verdicts(own), Part::Verdicts(more)) => own.merge(more),
            (Part::Databases(own), Part::Databases(more)) => own.merge(more),
            (Part::KeySizes(own), Part::KeySizes(more)) => own.merge(more),
            _ => unreachable!("all cores show the same sections"),
        }
    }

    fn write(&self, percentiles: &[f64], text: &mut String) {
        match self {
            Part::Commands(commands) => write_commands(commands, text),
            Part::Latencies(commands) => write_latencies(commands, percentiles, text),
            Part::Fields(fields) => fields.write(text),
            Part::Replicas(lines) => {
                (0..).zip(lines).for_each(|(at, line)| write_field(text, format_args!("slave{at}"), line))
            }
            Part::Errors(errors) => errors.write(text),
            Part::Verdicts(verdicts) => verdicts.write(text),
            Part::Databases(databases) => databases.write(text),
            Part::KeySizes(sizes) => sizes.write(text),
            Part::Lines(lines) => {
                lines.iter().for_each(|(name, value)| _ = write!(text, "{name}:{value}\r\n"))
            }
            Part::Complete(part) => part.write(percentiles, text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        requested(&args).map(|(_, title)| title).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn sections_by_name() {
        let usual = "Server Clients Memory Persistence Stats Replication CPU Hotkeys Modules Errorstats Cluster Group Keyspace";
        assert_eq!(asked("info"), usual);
        assert_eq!(asked("info default"), usual);
        assert_eq!(asked("info cpu nosuch KEYSPACE"), "CPU Keyspace");
        assert_eq!(asked("info commandstats default").split(' ').count(), 14);
        assert_eq!(asked("info all"), asked("INFO Everything"));
        assert_eq!(asked("info all").split(' ').count(), SECTIONS.len() - 1);
        assert_eq!(asked("info debug"), "Debug");
        assert_eq!(asked("info nosuch"), "");
    }
}
