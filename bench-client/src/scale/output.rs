//! The result of `scale` as text, 80 columns wide, and as a page. Failures come first.

use std::collections::BTreeSet;

use super::{Limit, Row, Step, Table, Way};
use crate::output::chart::{Chart, Line, bars, escape};
use crate::output::html::{self, paragraphs};
use crate::text::{count, milliseconds, wrap};

/// The head and the width of each column.
type Columns = &'static [(&'static str, usize)];

#[rustfmt::skip]
const COLUMNS: Columns = &[
    ("cores", 5), ("", 10), ("requests/s", 11), ("p50", 6), ("p99", 6), ("max", 6), ("server", 6), ("us/req", 7),
    ("gen.", 5), ("limits", 7),
];
/// The rows of a workload have shorter names, which leaves room for one more column.
#[rustfmt::skip]
const WORKLOAD_COLUMNS: Columns = &[
    ("cores", 5), ("", 7), ("requests/s", 10), ("p50", 6), ("p99", 6), ("max", 6), ("server", 6), ("us/req", 7),
    ("locked", 6), ("gen.", 5), ("limits", 6),
];
const WORKLOAD_LEGEND: &str = "locked: the share of requests that took the coordinator lock. A peer is one standalone \
                               process on one CPU, with the connections of that number of cores.";
const LEGEND: &str = "Latencies are in ms. server: the share of their CPUs that the servers used; us/req: their CPU \
                      time for a request; gen.: the CPU share of the generator's busiest thread.";

impl Limit {
    /// Its letter in the table, and what that means.
    fn words(self) -> (char, &'static str) {
        match self {
            Limit::CpusShared => {
                ('S', "servers and generator shared CPUs: the row does not show how a server scales")
            }
            Limit::Hyperthreads => {
                ('H', "a CPU of the servers and another in use are hyperthreads of one physical core")
            }
            Limit::GeneratorSaturated => {
                ('G', "the generator was saturated: give it more --generator-cpus, or a second host (--via)")
            }
            Limit::GeneratorWaited => ('W', "the generator waited for its CPUs: something else ran on them"),
            Limit::ServerIdle => (
                'I',
                "the servers did not use their CPUs fully: the generator, the network, too few --connections or other processes may have limited the rate",
            ),
        }
    }
}

impl Row {
    fn name(&self) -> &str {
        match self.way {
            Way::CorePorts => "core ports",
            Way::Ingress => "ingress",
            Way::Peer | Way::Standalone => self.server.split(' ').next().unwrap_or_default(),
        }
    }

    /// The row as a line of progress.
    pub fn summary(&self) -> String {
        let workload = self.workload.as_ref().map_or(String::new(), |name| format!("{name}, "));
        format!(
            "{workload}cores {}, {}, pipeline {}: {}/s",
            self.cores,
            self.name(),
            self.pipeline,
            count(self.throughput as u64)
        )
    }

    /// The cells of its line, and of a second line if a replica was measured.
    fn lines(&self) -> impl Iterator<Item = Vec<String>> {
        let replica =
            |us| ["", "replica", "", "", "", "", "", &format!("{us:.2}")].map(String::from).to_vec();
        [self.cells()].into_iter().chain(self.replica_us_per_request.map(replica))
    }

    fn cells(&self) -> Vec<String> {
        let ms = |value: f64| milliseconds((value * 1e6) as u64);
        let mut cells = vec![
            self.cores.to_string(),
            self.name().into(),
            count(self.throughput as u64),
            ms(self.latency.p50),
            ms(self.latency.p99),
            ms(self.latency.max),
            format!("{:.0}%", self.server_busy * 100.0),
            format!("{:.2}", self.server_us_per_request),
        ];
        if self.workload.is_some() {
            cells.push(self.locked_share.map_or("-".into(), |share| format!("{:.0}%", share * 100.0)));
        }
        cells.push(format!("{:.0}%", self.generator.busiest * 100.0));
        cells.push(self.limits.iter().map(|limit| limit.words().0).collect());
        cells
    }
}

impl Table {
    fn failures(&self) -> impl Iterator<Item = String> {
        let interrupted = self.interrupted.then(|| "INTERRUPTED: these are partial results".into());
        interrupted.into_iter().chain(self.problems.iter().map(|problem| format!("FAILED: {problem}")))
    }

    fn has_workloads(&self) -> bool {
        self.rows.iter().any(|row| row.workload.is_some())
    }

    fn columns(&self) -> Columns {
        if self.has_workloads() { WORKLOAD_COLUMNS } else { COLUMNS }
    }

    /// The rows of each workload and depth of the pipeline, with a heading.
    fn parts(&self) -> Vec<(String, Vec<&Row>)> {
        let mut rows: Vec<&Row> = self.rows.iter().collect();
        rows.sort_by_key(|row| {
            (self.rows.iter().position(|first| first.workload == row.workload), row.pipeline)
        });
        let heading = |row: &Row| match (&row.workload, row.pipeline) {
            (None, 1) => "Without pipelining".into(),
            (None, depth) => format!("Pipeline {depth}"),
            (Some(name), 1) => format!("{name}, without pipelining"),
            (Some(name), depth) => format!("{name}, pipeline {depth}"),
        };
        rows.chunk_by(|a, b| heading(a) == heading(b)).map(|rows| (heading(rows[0]), rows.to_vec())).collect()
    }

    /// How it was measured.
    fn method(&self) -> impl Iterator<Item = String> {
        let step = |step: &Step| {
            let Step { server_cpus, generator_cpus, connections, .. } = step;
            format!(
                "Cores {}: servers on CPU {server_cpus}, generator on {generator_cpus}, {connections} connections.",
                step.cores()
            )
        };
        let legends = [LEGEND].into_iter().chain(self.has_workloads().then_some(WORKLOAD_LEGEND));
        legends.map(String::from).chain(self.notes.clone()).chain(self.steps.iter().map(step))
    }
}

/// Explains the letters that `rows` have.
fn limits<'a>(rows: impl IntoIterator<Item = &'a Row>) -> impl Iterator<Item = String> {
    let limits: BTreeSet<Limit> = rows.into_iter().flat_map(|row| row.limits.clone()).collect();
    limits.into_iter().map(Limit::words).map(|(letter, meaning)| format!("{letter}: {meaning}"))
}

/// Renders the text.
pub fn text(table: &Table) -> String {
    let line = |cells: Vec<String>| {
        let padded = cells.iter().zip(table.columns()).map(|(cell, &(_, width))| format!("{cell:>width$} "));
        padded.collect::<String>().trim_end().to_string() + "\n"
    };
    let machine = format!("{} x {}, Linux {}", table.machine.cpus, table.machine.cpu, table.machine.kernel);
    let head = table.failures().chain([table.servers.join(" beside "), machine, table.workload.clone()]);
    let mut out: String = head.map(|text| wrap(&text)).collect();
    for (heading, rows) in table.parts() {
        out += &format!(
            "\n{heading}\n{}",
            line(table.columns().iter().map(|(head, _)| head.to_string()).collect())
        );
        out.extend(rows.iter().flat_map(|row| row.lines()).map(line));
    }
    out.push('\n');
    out.extend(
        limits(&table.rows).map(|text| format!("! {text}")).chain(table.method()).map(|text| wrap(&text)),
    );
    out
}

/// Renders the page.
pub fn page(table: &Table) -> String {
    let servers = table.servers.join(" beside ");
    let mut body = format!(
        "<header><h1>By cores <small>{}</small></h1><p>{}</p>{}</header>",
        escape(&servers),
        escape(&table.workload),
        paragraphs("failed", table.failures())
    );
    for (heading, rows) in table.parts() {
        let head: String = table.columns().iter().map(|(name, _)| format!("<th>{name}</th>")).collect();
        let line = |cells: Vec<String>| {
            let cells: String = cells.iter().map(|cell| format!("<td>{}</td>", escape(cell))).collect();
            format!("<tr>{cells}</tr>")
        };
        body += &format!(
            "<section><h2>{}</h2>{}<div class='wide'><table><tr>{head}</tr>{}</table></div>{}</section>\n",
            escape(&heading),
            chart(&rows),
            rows.iter().flat_map(|row| row.lines()).map(line).collect::<String>(),
            paragraphs("warn", limits(rows.iter().copied()))
        );
    }
    body +=
        &format!("<section><h2>How it was measured</h2>{}</section>", paragraphs("method", table.method()));
    body += &html::origin(&table.command_line, &table.date, &table.machine);
    html::page(&format!("By cores: {servers}"), &body, table)
}

/// The rates over the cores. Both axes are linear, so that a server that scales draws a straight line.
fn chart(rows: &[&Row]) -> String {
    let counts: BTreeSet<usize> = rows.iter().map(|row| row.cores).collect();
    if counts.len() == 1 {
        let bar = |row: &&Row| (row.name().into(), row.throughput, count(row.throughput as u64) + "/s");
        return bars("rates", &rows.iter().map(bar).collect::<Vec<_>>());
    }
    let line = |(way, class)| {
        let own = || rows.iter().filter(move |row| row.way == way);
        let points = own().map(|row| (row.cores as f64, row.throughput)).collect();
        Some(Line { name: own().next()?.name(), class, points, filled: false })
    };
    let ways = [
        (Way::CorePorts, "main"),
        (Way::Ingress, "second"),
        (Way::Peer, "third"),
        (Way::Standalone, "third"),
    ];
    Chart {
        class: "rates",
        height: 280.0,
        unit: "requests/s by cores",
        marks: counts.iter().map(|cores| (*cores as f64, cores.to_string())).collect(),
        logarithmic: false,
        lines: ways.into_iter().filter_map(line).collect(),
        callouts: Vec::new(),
        hovers: Vec::new(),
    }
    .render()
}
