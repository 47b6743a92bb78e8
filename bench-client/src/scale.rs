//! `scale`: what a machine does with 1, 2, 4, ... cores, beside a cluster of Redis or Valkey on the same CPUs.
//!
//! Each step divides the CPUs ([`cpus`]), starts fresh [`servers`], writes the keys and measures. The [`generator`] is
//! this program as a process of its own, so that it runs the same way here and on a second host.

mod cpus;
mod generator;
mod options;
mod output;
mod servers;

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use serde::Serialize;

use crate::bench::{command_line, unix_seconds};
use crate::machine::{Machine, rfc3339};
use crate::output::files;
use crate::process::{Ending, INTERRUPTED, watch_interrupts};
use crate::report::{Generator, Percentiles, RunReport};
use crate::workload::file::{self, Overrides};
use cpus::{Cpus, Step};
pub use options::Options;
use servers::Servers;

/// Servers that use a smaller share of their CPUs could do more.
const SERVER_BUSY_MIN: f64 = 0.85;

/// The result, and the content of the JSON file.
#[derive(Debug, Serialize)]
struct Table {
    date: String,
    command_line: String,
    /// The machine of the servers.
    machine: Machine,
    workload: String,
    /// Names and versions.
    servers: Vec<String>,
    steps: Vec<Step>,
    rows: Vec<Row>,
    /// What holds for all rows.
    notes: Vec<String>,
    problems: Vec<String>,
    interrupted: bool,
}

/// Where the load goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Way {
    CorePorts,
    Ingress,
    /// The cluster of Redis or Valkey.
    Peer,
}

/// Why a row may show less than the server can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Limit {
    CpusShared,
    Hyperthreads,
    GeneratorSaturated,
    GeneratorWaited,
    ServerIdle,
}

/// One run.
#[derive(Debug, Serialize)]
struct Row {
    cores: usize,
    way: Way,
    server: String,
    pipeline: usize,
    connections: usize,
    throughput: f64,
    misses: u64,
    latency: Percentiles,
    /// The share of their CPUs that the servers used.
    server_busy: f64,
    server_us_per_request: f64,
    generator: Generator,
    limits: Vec<Limit>,
}

/// Measures and reports. After an error or an interrupt, the rows until then are reported.
pub fn run(options: &Options) -> Result<Ending, String> {
    let cpus = Cpus::read()?;
    let steps = cpus.steps(options)?;
    file::from_commands(&options.command, &Overrides::default())?;
    let (server, peer) = (options.server()?, options.peer()?);
    let paths = || options.json.iter().chain(&options.html);
    files::check_paths(paths())?;
    watch_interrupts();
    let mut table = Table::new(options, &steps);
    if peer.is_none() {
        table.notes.push("Neither valkey-server nor redis-server was found: specify one with --peer.".into());
    }
    if table.machine.cpus < cpus.count() {
        table.notes.push(format!("A CPU quota limits the run to {} CPUs.", table.machine.cpus));
    }
    let ended = steps.iter().try_for_each(|step| {
        table.measure(options, step, Servers::ringmaster(&server, options, step)?)?;
        peer.iter().try_for_each(|peer| table.measure(options, step, Servers::peers(peer, options, step)?))
    });
    table.interrupted = INTERRUPTED.load(Ordering::Relaxed);
    match ended {
        Err(why) if !table.interrupted && table.rows.is_empty() => return Err(why),
        Err(why) if !table.interrupted => table.problems.push(why),
        _ => {}
    }
    files::show_beside(paths(), &output::text(&table));
    if let Some(path) = &options.json {
        files::put(path, &serde_json::to_vec(&table).map_err(|e| e.to_string())?)?;
    }
    if let Some(path) = &options.html {
        files::put(path, output::page(&table).as_bytes())?;
    }
    Ok(match () {
        () if !table.problems.is_empty() => Ending::Failed,
        () if table.interrupted => Ending::Interrupted,
        () => Ending::Good,
    })
}

impl Table {
    fn new(options: &Options, steps: &[Step]) -> Table {
        let (commands, keys) = (options.command.join(", "), crate::text::count(options.keys));
        let Options { size, duration, .. } = options;
        let mut notes = vec!["Latency was measured in a closed loop at full load.".to_string()];
        if options.via.is_none() {
            notes.push("The generator ran on the same machine, so no network card was involved.".into());
        }
        Table {
            date: rfc3339(unix_seconds(SystemTime::now())),
            command_line: command_line(std::env::args().skip(1)),
            machine: Machine::read(),
            workload: format!("{commands}; {keys} keys, values of {size} bytes, {duration:?} per row"),
            servers: Vec::new(),
            steps: steps.to_vec(),
            rows: Vec::new(),
            notes,
            problems: Vec::new(),
            interrupted: false,
        }
    }

    /// Adds the rows of `servers`, and ends them.
    fn measure(&mut self, options: &Options, step: &Step, mut servers: Servers) -> Result<(), String> {
        let ways = servers.ways.clone();
        generator::preload(options, step, &mut servers, ways[0])?;
        for (way, port) in ways {
            for &pipeline in &options.pipeline {
                let before = servers.cpu_seconds()?;
                let (server, run) = generator::measure(options, step, &mut servers, (way, port), pipeline)?;
                let cpu_seconds = servers.cpu_seconds()? - before;
                if !self.servers.contains(&server) {
                    self.servers.push(server.clone());
                }
                let server_busy = cpu_seconds / run.seconds / step.cores() as f64;
                let row = Row {
                    cores: step.cores(),
                    way,
                    server,
                    pipeline,
                    connections: step.connections,
                    throughput: run.throughput,
                    misses: run.counts.misses,
                    server_busy,
                    server_us_per_request: cpu_seconds * 1e6 / run.counts.answered.max(1) as f64,
                    limits: limits(step, &run, server_busy),
                    latency: run.latency,
                    generator: run.generator,
                };
                if !options.quiet {
                    eprintln!("{}", row.summary());
                }
                self.rows.push(row);
            }
        }
        Ok(())
    }
}

fn limits(step: &Step, run: &RunReport, server_busy: f64) -> Vec<Limit> {
    let all = [
        (Limit::CpusShared, step.shares_cpus),
        (Limit::Hyperthreads, step.has_hyperthreads),
        (Limit::GeneratorSaturated, run.generator.is_saturated()),
        (Limit::GeneratorWaited, run.generator.lacks_cpu(1.0) && !step.shares_cpus),
        (Limit::ServerIdle, server_busy < SERVER_BUSY_MIN && !step.shares_cpus),
    ];
    all.into_iter().filter_map(|(limit, applies)| applies.then_some(limit)).collect()
}

/// Waits between two looks at a process. An interrupt is an error, so that all that was started is dropped.
fn pause() -> Result<(), String> {
    std::thread::sleep(Duration::from_millis(20));
    if INTERRUPTED.load(Ordering::Relaxed) { Err("interrupted".into()) } else { Ok(()) }
}
