//! The result of `scale` as text, 80 columns wide, and as a page. Failures come first.

use std::collections::BTreeSet;

use super::{Limit, Row, Step, Table, Way};
use crate::output::chart::{Chart, Line, bars, escape};
use crate::output::html::{self, paragraphs};
use crate::text::{count, milliseconds, wrap};

const HEADS: [&str; 10] =
    ["cores", "", "requests/s", "p50", "p99", "max", "server", "us/req", "gen.", "limits"];
const WIDTHS: [usize; 10] = [5, 10, 11, 6, 6, 6, 6, 7, 5, 7];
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
            Way::Peer => self.server.split(' ').next().unwrap_or_default(),
        }
    }

    /// The row as a line of progress.
    pub fn summary(&self) -> String {
        format!(
            "cores {}, {}, pipeline {}: {}/s",
            self.cores,
            self.name(),
            self.pipeline,
            count(self.throughput as u64)
        )
    }

    fn cells(&self) -> [String; 10] {
        let ms = |value: f64| milliseconds((value * 1e6) as u64);
        [
            self.cores.to_string(),
            self.name().into(),
            count(self.throughput as u64),
            ms(self.latency.p50),
            ms(self.latency.p99),
            ms(self.latency.max),
            format!("{:.0}%", self.server_busy * 100.0),
            format!("{:.2}", self.server_us_per_request),
            format!("{:.0}%", self.generator.busiest * 100.0),
            self.limits.iter().map(|limit| limit.words().0).collect(),
        ]
    }
}

impl Table {
    fn failures(&self) -> impl Iterator<Item = String> {
        let interrupted = self.interrupted.then(|| "INTERRUPTED: these are partial results".into());
        interrupted.into_iter().chain(self.problems.iter().map(|problem| format!("FAILED: {problem}")))
    }

    /// The rows of each depth of the pipeline, with a heading.
    fn parts(&self) -> impl Iterator<Item = (String, Vec<&Row>)> {
        let depths: BTreeSet<usize> = self.rows.iter().map(|row| row.pipeline).collect();
        depths.into_iter().map(|depth| {
            let heading = if depth == 1 { "Without pipelining".into() } else { format!("Pipeline {depth}") };
            (heading, self.rows.iter().filter(|row| row.pipeline == depth).collect())
        })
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
        [LEGEND.to_string()].into_iter().chain(self.notes.clone()).chain(self.steps.iter().map(step))
    }
}

/// Explains the letters that `rows` have.
fn limits<'a>(rows: impl IntoIterator<Item = &'a Row>) -> impl Iterator<Item = String> {
    let limits: BTreeSet<Limit> = rows.into_iter().flat_map(|row| row.limits.clone()).collect();
    limits.into_iter().map(Limit::words).map(|(letter, meaning)| format!("{letter}: {meaning}"))
}

/// Renders the text.
pub fn text(table: &Table) -> String {
    let line = |cells: [String; 10]| {
        let padded = cells.iter().zip(WIDTHS).map(|(cell, width)| format!("{cell:>width$} "));
        padded.collect::<String>().trim_end().to_string() + "\n"
    };
    let machine = format!("{} x {}, Linux {}", table.machine.cpus, table.machine.cpu, table.machine.kernel);
    let head = table.failures().chain([table.servers.join(" beside "), machine, table.workload.clone()]);
    let mut out: String = head.map(|text| wrap(&text)).collect();
    for (heading, rows) in table.parts() {
        out += &format!("\n{heading}\n{}", line(HEADS.map(String::from)));
        out.extend(rows.iter().map(|row| line(row.cells())));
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
        let head = HEADS.map(|name| format!("<th>{name}</th>")).concat();
        let line = |row: &&Row| {
            format!("<tr>{}</tr>", row.cells().map(|cell| format!("<td>{}</td>", escape(&cell))).concat())
        };
        body += &format!(
            "<section><h2>{heading}</h2>{}<div class='wide'><table><tr>{head}</tr>{}</table></div>{}</section>\n",
            chart(&rows),
            rows.iter().map(line).collect::<String>(),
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
    let ways = [(Way::CorePorts, "main"), (Way::Ingress, "second"), (Way::Peer, "third")];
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
