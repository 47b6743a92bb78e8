//! INFO: the state of a core, in sections.
//!
//! Monitoring tools read this text by field name. A field therefore has the name and the meaning that it has in Redis,
//! or it is left out if this server cannot know its value; 0 means none. Most sections are tables of fields (`fields`,
//! `memory`, `replication`, `stats`). Sections with one line per command, error or database are in `lists`.
//!
//! On a core's own port the fields describe that core, except those that the system counts per process
//! (`used_memory_rss`, `used_cpu_*`, `process_id`, `uptime_*`). On the ingress port they describe the process: the rule
//! in each field's row tells how to merge the values of the cores, and lists are added up.
//!
//! Source: the command page of INFO, for Redis 7.2.

pub mod fields;
pub mod key_sizes;
pub mod lists;
pub mod memory;
pub mod replication;
pub mod snapshot;
pub mod stats;
pub mod value;

use std::fmt::Write as _;

use Body::Fields;
use commands::Args;
use resp::Reply;

use crate::admin::info::lists::Lines;
use crate::admin::info::replication::{ROLE_FIELDS, STREAM_FIELDS, replicas};
use crate::admin::info::snapshot::CoreSnapshot;
use crate::admin::info::value::{Field, Figures};

/// A section.
pub struct Section {
    /// Its title. INFO accepts it as the section's name in any case.
    pub title: &'static str,
    /// When INFO shows it without its name being given.
    pub shown: ShownWhen,
    /// Its contents, in order.
    pub body: &'static [Body],
}

/// When a section is shown without its name being given.
#[derive(Clone, Copy, PartialEq)]
pub enum ShownWhen {
    /// By default.
    ByDefault,
    /// Only with `all` or `everything`.
    WithAll,
    /// Never.
    ByName,
}

/// A part of a section.
pub enum Body {
    /// A fixed table of fields.
    Fields(&'static [Field]),
    /// Lines that depend on the data.
    Lines(fn(&CoreSnapshot<'_>) -> Lines),
}

/// All sections, in the order of the reply.
pub const SECTIONS: &[Section] = &[
    Section { title: "Server", shown: ShownWhen::ByDefault, body: &[Fields(fields::SERVER)] },
    Section { title: "TLS", shown: ShownWhen::WithAll, body: &[Fields(fields::TLS)] },
    Section { title: "Clients", shown: ShownWhen::ByDefault, body: &[Fields(fields::CLIENTS)] },
    Section { title: "Memory", shown: ShownWhen::ByDefault, body: &[Fields(memory::MEMORY)] },
    Section { title: "Persistence", shown: ShownWhen::ByDefault, body: &[Fields(fields::PERSISTENCE)] },
    Section { title: "Stats", shown: ShownWhen::ByDefault, body: &[Fields(stats::STATS)] },
    Section {
        title: "Replication",
        shown: ShownWhen::ByDefault,
        body: &[Fields(ROLE_FIELDS), Body::Lines(replicas), Fields(STREAM_FIELDS)],
    },
    Section { title: "CPU", shown: ShownWhen::ByDefault, body: &[Fields(fields::CPU)] },
    Section { title: "Modules", shown: ShownWhen::ByDefault, body: &[Fields(&[])] },
    Section { title: "Commandstats", shown: ShownWhen::WithAll, body: &[Body::Lines(lists::commands)] },
    Section { title: "Errorstats", shown: ShownWhen::ByDefault, body: &[Body::Lines(lists::errors)] },
    Section { title: "Latencystats", shown: ShownWhen::WithAll, body: &[Body::Lines(lists::latencies)] },
    Section { title: "Cluster", shown: ShownWhen::ByDefault, body: &[Fields(fields::CLUSTER)] },
    Section { title: "Keyspace", shown: ShownWhen::ByDefault, body: &[Body::Lines(lists::databases)] },
    Section { title: "Keysizes", shown: ShownWhen::WithAll, body: &[Body::Lines(key_sizes::key_sizes)] },
    Section { title: "Debug", shown: ShownWhen::ByName, body: &[Fields(stats::DEBUG)] },
];

/// A section with its data. The parts match the section's `body`, one for one.
struct SectionData {
    section: &'static Section,
    parts: Vec<PartData>,
}

enum PartData {
    Figures(Figures),
    Lines(Lines),
}

/// The data of an INFO reply, from one core or merged from several.
pub struct Info(Vec<SectionData>);

impl Info {
    /// Collects the sections that `args` (INFO [section ...]) asks for.
    pub fn collect(snapshot: &CoreSnapshot<'_>, args: &Args<'_>) -> Info {
        let asked = SECTIONS.iter().filter(|section| section.is_requested(args));
        Info(asked.map(|section| section.collect(snapshot)).collect())
    }

    /// Merges the data of another core for the same arguments.
    pub fn merge(&mut self, other: Info) {
        let parts = |shown: Vec<SectionData>| shown.into_iter().flat_map(|section| section.parts);
        let own = self.0.iter_mut().flat_map(|section| &mut section.parts);
        own.zip(parts(other.0)).for_each(|(part, other)| part.merge(other));
    }

    /// Writes the reply. `percentiles` are those to show for run times.
    pub fn write(&self, percentiles: &[f64], reply: &mut Reply) {
        let mut text = String::with_capacity(8 << 10);
        for SectionData { section, parts } in &self.0 {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            let _ = write!(text, "{gap}# {}\r\n", section.title);
            parts.iter().for_each(|part| part.write(percentiles, &mut text));
        }
        reply.verbatim("txt", &text);
    }
}

impl PartData {
    fn merge(&mut self, other: PartData) {
        match (self, other) {
            (PartData::Figures(figures), PartData::Figures(others)) => figures.merge(others),
            (PartData::Lines(lines), PartData::Lines(others)) => lines.merge(others),
            _ => unreachable!("all cores show the same sections"),
        }
    }

    fn write(&self, percentiles: &[f64], text: &mut String) {
        match self {
            PartData::Figures(figures) => {
                for (name, value) in figures.shown() {
                    text.push_str(name);
                    text.push(':');
                    value.write(text);
                    text.push_str("\r\n");
                }
            }
            PartData::Lines(lines) => lines.write(percentiles, text),
        }
    }
}

impl Section {
    fn is_requested(&self, args: &Args<'_>) -> bool {
        let is_meant = |i| match () {
            () if args.is(i, self.title) => true,
            () if args.is(i, "all") || args.is(i, "everything") => self.shown != ShownWhen::ByName,
            () => args.is(i, "default") && self.shown == ShownWhen::ByDefault,
        };
        if args.len() == 1 { self.shown == ShownWhen::ByDefault } else { (1..args.len()).any(is_meant) }
    }

    fn collect(&'static self, snapshot: &CoreSnapshot<'_>) -> SectionData {
        let parts = self.body.iter().map(|body| match body {
            Fields(fields) => PartData::Figures(Figures::collect(fields, snapshot)),
            Body::Lines(lines) => PartData::Lines(lines(snapshot)),
        });
        SectionData { section: self, parts: parts.collect() }
    }

    fn fields(&self) -> impl Iterator<Item = &'static Field> {
        let tables = self.body.iter().map(|body| match body {
            Fields(fields) => *fields,
            Body::Lines(_) => &[],
        });
        tables.flatten()
    }
}

/// Finds a field by name.
pub fn find(name: &str) -> Option<&'static Field> {
    SECTIONS.iter().flat_map(Section::fields).find(|(known, ..)| *known == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    fn asked(line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        let shown = SECTIONS.iter().filter(|section| section.is_requested(&args));
        shown.map(|section| section.title).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn sections_by_name() {
        let usual =
            "Server Clients Memory Persistence Stats Replication CPU Modules Errorstats Cluster Keyspace";
        assert_eq!(asked("info"), usual);
        assert_eq!(asked("info default"), usual);
        assert_eq!(asked("info cpu nosuch KEYSPACE"), "CPU Keyspace");
        assert_eq!(asked("info commandstats default").split(' ').count(), 12);
        assert_eq!(asked("info all"), asked("INFO Everything"));
        assert_eq!(asked("info all").split(' ').count(), SECTIONS.len() - 1);
        assert_eq!(asked("info debug"), "Debug");
        assert_eq!(asked("info nosuch"), "");
    }

    #[test]
    fn no_field_stands_twice() {
        let mut names = HashSet::new();
        for section in SECTIONS {
            assert!(section.fields().all(|(name, ..)| names.insert(*name)), "{}", section.title);
        }
    }
}
