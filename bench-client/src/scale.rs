//! `scale`: what a machine does with 1, 2, 4, ... cores, beside a cluster of Redis or Valkey on the same CPUs.
//!
//! Each step divides the CPUs ([`cpus`]), starts fresh [`servers`], writes the keys and measures. The [`generator`] is
//! this program as a process of its own, so that it runs the same way here and on a second host.
//!
//! Workloads ([`loads`]) run only on the ingress, and beside one standalone server.

mod cpus;
mod generator;
mod loads;
mod options;
mod output;
mod servers;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use serde::Serialize;

use crate::bench::{command_line, unix_seconds};
use crate::console;
use crate::machine::{Machine, rfc3339};
use crate::output::files;
use crate::process::{Ending, INTERRUPTED, watch_interrupts};
use crate::report::{Generator, Percentiles, RunReport};
use crate::stats::median;
use cpus::{Cpus, Step};
use loads::Load;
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
    /// One process of Redis or Valkey.
    Standalone,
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

/// One run, or the medians of its rounds.
#[derive(Debug, Serialize)]
struct Row {
    /// The name of the workload, unless the load is that of `--command`.
    #[serde(skip_serializing_if = "Option::is_none")]
    workload: Option<String>,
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
    /// With `--replicas`.
    #[serde(skip_serializing_if = "Option::is_none")]
    replica_us_per_request: Option<f64>,
    /// The share of the requests of the ingress that took the coordinator lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    locked_share: Option<f64>,
    generator: Generator,
    limits: BTreeSet<Limit>,
}

/// Measures and reports. After an error or an interrupt, the rows until then are reported.
pub fn run(options: &Options) -> Result<Ending, String> {
    let cpus = Cpus::read()?;
    let steps = cpus.steps(options)?;
    let loads = loads::read(options)?;
    let (server, peer) = (options.server()?, options.peer()?);
    let paths = || options.json.iter().chain(&options.html);
    files::check_paths(paths())?;
    watch_interrupts();
    let mut table = Table::new(options, &steps, &loads);
    if peer.is_none() {
        table.notes.push("Neither valkey-server nor redis-server was found: specify one with --peer.".into());
    }
    if table.machine.cpus < cpus.count() {
        table.notes.push(format!("A CPU quota limits the run to {} CPUs.", table.machine.cpus));
    }
    let start_peer = if options.workload.is_empty() { Servers::peers } else { Servers::standalone };
    let ended =
        steps.iter().flat_map(|step| std::iter::repeat_n(step, options.repeat)).try_for_each(|step| {
            table.measure(options, step, &loads, Servers::ringmaster(&server, options, step)?)?;
            peer.iter()
                .try_for_each(|peer| table.measure(options, step, &loads, start_peer(peer, options, step)?))
        });
    if options.repeat > 1 {
        table.rows = medians(table.rows);
    }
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
    fn new(options: &Options, steps: &[Step], loads: &[Load]) -> Table {
        let names: Vec<&str> =
            loads.iter().map(|load| &load.name.as_ref().unwrap_or(&load.about)[..]).collect();
        let mut notes = vec![match options.rate {
            None => "Latency was measured in a closed loop at full load.".to_string(),
            Some(rate) => {
                format!("Latency was measured from the intended time, at {rate} requests per second.")
            }
        }];
        if options.repeat > 1 {
            notes.push("The figures are the medians of the rounds, but max is the highest.".into());
        }
        if options.via.is_none() {
            notes.push("The generator ran on the same machine, so no network card was involved.".into());
        }
        if options.production {
            notes.push("Each server had an AOF and a replica. The CPU time is that of the master.".into());
        }
        notes.extend(
            loads.iter().filter_map(|load| Some(format!("{}: {}.", load.name.as_ref()?, load.about))),
        );
        Table {
            date: rfc3339(unix_seconds(SystemTime::now())),
            command_line: command_line(std::env::args().skip(1)),
            machine: Machine::read(),
            workload: format!("{}, {:?} per row", names.join(", "), options.duration),
            servers: Vec::new(),
            steps: steps.to_vec(),
            rows: Vec::new(),
            notes,
            problems: Vec::new(),
            interrupted: false,
        }
    }

    /// Adds the rows of `servers`, and ends them.
    fn measure(
        &mut self,
        options: &Options,
        step: &Step,
        loads: &[Load],
        mut servers: Servers,
    ) -> Result<(), String> {
        for (index, load) in loads.iter().enumerate() {
            if index > 0 {
                servers.flush()?;
            }
            generator::preload(options, step, &mut servers, load)?;
            for to in servers.ways.clone() {
                for &pipeline in &load.depths {
                    let row = Row::measure(options, step, &mut servers, to, load, pipeline)?;
                    if !self.servers.contains(&row.server) {
                        self.servers.push(row.server.clone());
                    }
                    if !options.quiet {
                        console::note(&format!("{}\n", row.summary()));
                    }
                    self.rows.push(row);
                }
            }
        }
        Ok(())
    }
}

impl Row {
    fn measure(
        options: &Options,
        step: &Step,
        servers: &mut Servers,
        to: (Way, u16),
        load: &Load,
        pipeline: usize,
    ) -> Result<Row, String> {
        let of_replica =
            |servers: &mut Servers| options.replicas.map(|_| servers.replica_cpu_seconds()).transpose();
        let replica_before = of_replica(servers)?;
        let (locked_before, cpu_before) = (servers.locked_requests(to)?, servers.cpu_seconds()?);
        let (server, run) = generator::measure(options, step, servers, to, load, pipeline)?;
        let replica_seconds = of_replica(servers)?.zip(replica_before).map(|(after, before)| after - before);
        let cpu_seconds = servers.cpu_seconds()? - cpu_before;
        let answered = run.counts.answered.max(1);
        // The server does not count requests that use neither a key nor the lock, such as PUBLISH.
        let share = |(before, after): ((u64, u64), (u64, u64))| {
            after.0.saturating_sub(before.0) as f64 / after.1.saturating_sub(before.1).max(answered) as f64
        };
        let server_busy = cpu_seconds / run.seconds / servers.cpus() as f64;
        Ok(Row {
            workload: load.name.clone(),
            cores: step.cores(),
            way: to.0,
            server,
            pipeline,
            connections: step.connections,
            throughput: run.throughput,
            misses: run.counts.misses,
            server_busy,
            server_us_per_request: cpu_seconds * 1e6 / answered as f64,
            replica_us_per_request: replica_seconds.map(|seconds| seconds * 1e6 / answered as f64),
            locked_share: locked_before.zip(servers.locked_requests(to)?).map(share),
            limits: limits(options, step, &run, server_busy),
            latency: run.latency,
            generator: run.generator,
        })
    }
}

/// Makes one row of the rounds of each measurement. What the table does not show is that of the first round.
fn medians(mut rows: Vec<Row>) -> Vec<Row> {
    let figures: [fn(&mut Row) -> Option<&mut f64>; 8] = [
        |row| Some(&mut row.throughput),
        |row| Some(&mut row.latency.p50),
        |row| Some(&mut row.latency.p99),
        |row| Some(&mut row.server_busy),
        |row| Some(&mut row.server_us_per_request),
        |row| Some(&mut row.generator.busiest),
        |row| row.replica_us_per_request.as_mut(),
        |row| row.locked_share.as_mut(),
    ];
    let measurement = |row: &Row| (row.workload.clone(), row.cores, row.way, row.pipeline);
    let mut merged = Vec::new();
    while let Some(first) = rows.first().map(measurement) {
        let mut rounds: Vec<Row> = rows.extract_if(.., |row| measurement(row) == first).collect();
        for figure in figures {
            let values = rounds.iter_mut().filter_map(|row| figure(row).copied()).collect();
            if let Some(value) = figure(&mut rounds[0]) {
                *value = median(values);
            }
        }
        rounds[0].latency.max = rounds.iter().map(|row| row.latency.max).fold(0.0, f64::max);
        rounds[0].limits = rounds.iter().flat_map(|row| row.limits.clone()).collect();
        merged.push(rounds.swap_remove(0));
    }
    merged
}

fn limits(options: &Options, step: &Step, run: &RunReport, server_busy: f64) -> BTreeSet<Limit> {
    let all = [
        (Limit::CpusShared, step.shares_cpus),
        (Limit::Hyperthreads, step.has_hyperthreads),
        (Limit::GeneratorSaturated, run.generator.is_saturated()),
        (Limit::GeneratorWaited, run.generator.lacks_cpu(1.0) && !step.shares_cpus),
        (Limit::ServerIdle, server_busy < SERVER_BUSY_MIN && !step.shares_cpus && options.rate.is_none()),
    ];
    all.into_iter().filter_map(|(limit, applies)| applies.then_some(limit)).collect()
}

/// Waits between two looks at a process. An interrupt is an error, so that all that was started is dropped.
fn pause() -> Result<(), String> {
    std::thread::sleep(Duration::from_millis(20));
    if INTERRUPTED.load(Ordering::Relaxed) { Err("interrupted".into()) } else { Ok(()) }
}
