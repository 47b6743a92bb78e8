//! The result of a run as data. It is the source of the text output and the HTML page, and the content of the JSON file
//! for `compare`.
//!
//! Times are in milliseconds, rates per second, and shares between 0 and 1.

mod generator;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::engine::{Load, Run};
use crate::machine::Machine;
use crate::process::INTERRUPTED;
use crate::session::Outcome;
use crate::stats::{Counts, Latencies, Second};
use crate::text::count;
pub use generator::Generator;

/// Version of the file format. `compare` rejects others.
pub const FORM: u32 = 1;

/// The results of one invocation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    /// [`FORM`].
    pub form: u32,
    /// Start time, in UTC, as RFC 3339.
    pub date: String,
    /// The command line.
    pub command_line: String,
    /// The machine that generated the load.
    pub machine: Machine,
    /// Name and version of the server.
    pub server: String,
    /// The address given by the user.
    pub target: String,
    /// The load settings.
    pub load: LoadFacts,
    /// Name and description of the workload.
    pub workload: (String, String),
    /// One report per turn of the workload, repeated for each `--repeat`.
    pub runs: Vec<RunReport>,
    /// The rates tried by `--find-slo`.
    pub tries: Vec<Try>,
    /// The reasons for a failure, worst first. Empty if the run was successful.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Whether it was interrupted.
    #[serde(default)]
    pub interrupted: bool,
}

/// The runs with the same label, slowest first. Never empty.
pub struct Repeats<'a>(Vec<&'a RunReport>);

impl Report {
    /// Groups the runs by label, in the order in which the labels first appear.
    pub fn repeats(&self) -> Vec<Repeats<'_>> {
        let mut all: Vec<Repeats<'_>> = Vec::new();
        for run in &self.runs {
            match all.iter_mut().find(|repeats| repeats.0[0].label == run.label) {
                Some(repeats) => repeats.0.push(run),
                None => all.push(Repeats(vec![run])),
            }
        }
        all.iter_mut().for_each(|r| r.0.sort_by(|a, b| a.throughput.total_cmp(&b.throughput)));
        all
    }
}

impl<'a> Repeats<'a> {
    /// The median run, which represents all of them.
    pub fn shown(&self) -> &'a RunReport {
        self.0[self.0.len() / 2]
    }

    /// All runs.
    pub fn all(&self) -> &[&'a RunReport] {
        &self.0
    }

    /// A description of the variation between the runs. `None` if there is only one.
    pub fn spread(&self) -> Option<String> {
        let (slowest, fastest) = (self.0[0].throughput, self.0[self.0.len() - 1].throughput);
        let p99s = self.0.iter().map(|run| run.latency.p99);
        let (best, worst) = p99s.fold((f64::MAX, 0f64), |(low, high), p99| (low.min(p99), high.max(p99)));
        (self.0.len() > 1).then(|| {
            format!(
                "the median of {} runs: {} to {} requests/s, p99 {best:.3} to {worst:.3} ms",
                self.0.len(),
                count(slowest as u64),
                count(fastest as u64)
            )
        })
    }
}

/// The load settings in the report.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LoadFacts {
    /// Number of threads.
    pub threads: usize,
    /// Total number of connections.
    pub connections: usize,
    /// Number of requests in flight per connection.
    pub pipeline: usize,
    /// Requests per second; `None` for a closed loop.
    pub rate: Option<f64>,
    /// Seed of the random numbers.
    pub seed: u64,
}

impl From<&Load> for LoadFacts {
    fn from(load: &Load) -> LoadFacts {
        let Load { threads, connections, pipeline, rate, seed, .. } = *load;
        LoadFacts { threads, connections, pipeline, rate, seed }
    }
}

/// The result of trying one rate in the search of `--slo`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Try {
    /// Requests per second.
    pub rate: f64,
    /// Latency at the objective's percentile, in milliseconds.
    pub latency_ms: f64,
    /// Whether the objective was met.
    pub holds: bool,
    /// Problems other than latency; empty if there were none.
    pub note: String,
}

/// The result of one run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunReport {
    /// The name of the command or of the mix.
    pub label: String,
    /// Measured seconds.
    pub seconds: f64,
    /// Successful replies per second.
    pub throughput: f64,
    /// Total counters of all nodes.
    pub counts: Counts,
    /// Latency as seen by users: from the intended time in an open loop, otherwise from sending.
    pub latency: Percentiles,
    /// Latency from sending to the reply. Only for an open loop.
    pub service: Option<Percentiles>,
    /// Number of error replies by their first word.
    pub errors: BTreeMap<String, u64>,
    /// Results by command.
    pub commands: Vec<Row>,
    /// Results by node.
    pub nodes: Vec<Row>,
    /// Results by slot range. Empty without a cluster.
    pub ranges: Vec<RangeRow>,
    /// Results by second, without the warm-up.
    pub timeline: Vec<Point>,
    /// The state of the generator itself.
    pub generator: Generator,
    /// The findings of verify mode.
    pub verify: Option<crate::ledger::Findings>,
    /// Whether it was interrupted.
    #[serde(default)]
    pub interrupted: bool,
}

/// If more than this share of a command's replies is empty, a hint says that its keys do not exist.
const MISSES_MAX: f64 = 0.99;

impl RunReport {
    /// Hints on how to interpret the figures, even if nothing failed.
    pub fn hints(&self) -> Vec<String> {
        let misses = |row: &&Row| {
            let counts = &row.counts;
            row.reads && counts.answered > 0 && counts.misses as f64 > MISSES_MAX * counts.answered as f64
        };
        let found = self.commands.iter().filter(misses);
        found
            .map(|row| format!("every {} found nothing: write the keys first, with --preload", row.label))
            .collect()
    }
}

/// The results of one command or node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Row {
    /// Name of the command or address of the node.
    pub label: String,
    /// Successful replies per second.
    pub throughput: f64,
    /// Latency of the successful replies.
    pub latency: Percentiles,
    /// Counters. For commands, only successful replies, misses and replies after the end.
    pub counts: Counts,
    /// Whether the command only reads.
    #[serde(default)]
    pub reads: bool,
}

/// The results of one slot range.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RangeRow {
    /// First and last slot.
    pub slots: (u16, u16),
    /// Its owner at the start of the run.
    pub node: String,
    /// Number of successful replies.
    pub answered: u64,
    /// Number of requests that failed or had to wait for their node.
    pub failed: u64,
    /// Longest time without a success while requests were failing, in milliseconds.
    pub unavailable_ms: f64,
}

/// The results of one second.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Point {
    /// Seconds since the start of the run.
    pub second: usize,
    /// Number of successful replies.
    pub answered: u64,
    /// Number of failed requests: errors, lost, timeouts.
    pub failed: u64,
    /// Number of requests dropped before they were sent.
    pub dropped: u64,
    /// Number of MOVED, ASK, TRYAGAIN, CLUSTERDOWN and LOADING replies that were retried.
    pub redirected: u64,
    /// Median latency in milliseconds.
    pub p50: f64,
    /// 99th percentile in milliseconds.
    pub p99: f64,
    /// Maximum latency in milliseconds.
    pub max: f64,
}

/// A distribution of latencies in milliseconds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Percentiles {
    /// Number of values.
    pub count: u64,
    /// Mean.
    pub mean: f64,
    /// Median.
    pub p50: f64,
    /// 90%.
    pub p90: f64,
    /// 99%.
    pub p99: f64,
    /// 99.9%.
    pub p999: f64,
    /// 99.99%.
    pub p9999: f64,
    /// Maximum.
    pub max: f64,
    /// Pairs of percentile and latency for a chart, denser towards 100%.
    pub curve: Vec<(f64, f64)>,
}

impl Percentiles {
    /// Computes the percentiles of a histogram.
    pub fn of(latencies: &Latencies) -> Percentiles {
        let at = |quantile| ms(latencies.value_at_quantile(quantile));
        Percentiles {
            count: latencies.len(),
            mean: latencies.mean() / 1e6,
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            p9999: at(0.9999),
            max: ms(latencies.max()),
            curve: curve(latencies),
        }
    }

    /// The latency at `percentile`, with the precision of the curve.
    pub fn at(&self, percentile: f64) -> f64 {
        let found = self.curve.iter().find(|(p, _)| *p >= percentile);
        found.map_or(self.max, |(_, latency)| *latency)
    }
}

/// Ten points for each halving of the distance to 100%, as far as there are enough values.
fn curve(latencies: &Latencies) -> Vec<(f64, f64)> {
    let mut points = Vec::new();
    let mut step = 0.0;
    while points.len() < 300 && !latencies.is_empty() {
        let above = f64::powf(2.0, -step);
        if above * (latencies.len() as f64) < 0.5 {
            break;
        }
        points.push((100.0 * (1.0 - above), ms(latencies.value_at_quantile(1.0 - above))));
        step += 0.1;
    }
    if !latencies.is_empty() {
        points.push((100.0, ms(latencies.max())));
    }
    points
}

/// Creates the report of one run.
pub fn run_report(run: &Run, outcome: &Outcome) -> RunReport {
    let open_loop = run.load.rate.is_some();
    let all = outcome.all(open_loop);
    let latency = Percentiles::of(all.user_latency());
    let map = run.topology.map();
    let labels: Vec<&str> = run.workload.commands.iter().map(|c| &c.label[..]).collect();
    let row = |label: String, cell: crate::stats::Cell, counts: Counts, reads: bool| {
        let latency = Percentiles::of(cell.user_latency());
        Row { label, throughput: counts.throughput(outcome.seconds), latency, counts, reads }
    };
    let commands = labels.iter().enumerate().map(|(index, label)| {
        let cell = outcome.sum(open_loop, |(_, command)| usize::from(command) == index);
        let (answered, misses, after_end) = (cell.service.len(), cell.misses, cell.after_end);
        let counts = Counts { answered, misses, after_end, ..Counts::default() };
        row(label.to_string(), cell, counts, run.workload.commands[index].reads)
    });
    let nodes = outcome.counts.iter().enumerate().map(|(index, counts)| {
        let cell = outcome.sum(open_loop, |(node, _)| usize::from(node) == index);
        row(map.nodes[index].to_string(), cell, counts.clone(), false)
    });
    RunReport {
        label: run.workload.label(),
        seconds: outcome.seconds,
        throughput: outcome.throughput(),
        counts: outcome.total(),
        service: open_loop.then(|| Percentiles::of(&all.service)),
        errors: outcome.errors.clone(),
        commands: commands.collect(),
        nodes: nodes.filter(|row| row.counts != Counts::default()).collect(),
        ranges: range_rows(run, outcome),
        timeline: points(&outcome.timeline, run.load.warmup, outcome.seconds),
        generator: Generator::of(run, outcome, &latency),
        verify: None,
        interrupted: INTERRUPTED.load(Ordering::Relaxed),
        latency,
    }
}

fn range_rows(run: &Run, outcome: &Outcome) -> Vec<RangeRow> {
    let map = run.topology.map();
    if !map.cluster {
        return Vec::new();
    }
    let node = |index: u16| map.nodes.get(usize::from(index)).map_or("nobody".into(), |n| n.to_string());
    let rows = run.ranges.iter().zip(&outcome.ranges).map(|(&(first, last, owner), range)| RangeRow {
        slots: (first, last),
        node: node(owner),
        answered: range.answered,
        failed: range.failed,
        unavailable_ms: ms(range.longest_gap_ns),
    });
    rows.collect()
}

/// The seconds after the warm-up. Seconds after the last request are included only if something failed in them.
fn points(timeline: &[Second], warmup: usize, measured: f64) -> Vec<Point> {
    let end = warmup + measured.ceil() as usize;
    let is_shown = |(second, s): &(usize, &Second)| *second < end || s.counts.failed() + s.counts.dropped > 0;
    let seconds = timeline.iter().enumerate().skip(warmup).filter(is_shown);
    let point = |(second, s): (usize, &Second)| Point {
        second,
        answered: s.counts.succeeded(),
        failed: s.counts.failed(),
        dropped: s.counts.dropped,
        redirected: s.counts.moved + s.counts.ask + s.counts.tryagain + s.counts.clusterdown,
        p50: ms(s.quantiles.0),
        p99: ms(s.quantiles.1),
        max: ms(s.quantiles.2),
    };
    seconds.map(point).collect()
}

pub(crate) fn ms(ns: u64) -> f64 {
    ns as f64 / 1e6
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::stats::latencies;

    /// A run of ten seconds at `rate` with a constant latency.
    pub fn sample_run(rate: f64, latency_ms: f64) -> RunReport {
        let mut histogram = latencies();
        histogram.record_n((latency_ms * 1e6) as u64, rate as u64 * 10).unwrap();
        let latency = Percentiles::of(&histogram);
        let point = |second| Point {
            second,
            answered: rate as u64,
            failed: 0,
            dropped: 0,
            redirected: 0,
            p50: latency_ms,
            p99: latency_ms,
            max: latency_ms,
        };
        let total = rate as u64 * 10;
        let counts = Counts { offered: total, sent: total, answered: total, ..Counts::default() };
        RunReport {
            label: "GET".into(),
            seconds: 10.0,
            throughput: rate,
            counts: counts.clone(),
            service: None,
            errors: BTreeMap::new(),
            commands: Vec::new(),
            nodes: vec![Row {
                label: "127.0.0.1:7000".into(),
                throughput: rate,
                latency: latency.clone(),
                counts,
                reads: false,
            }],
            ranges: Vec::new(),
            timeline: (0..10).map(point).collect(),
            generator: Generator {
                cpu_seconds: 1.0,
                requests_per_cpu_second: total as f64,
                busiest: 0.1,
                waited: 0.0,
                lag_p50: 0.0,
                lag_p99: 0.0,
                connections_needed: 0,
                warnings: Vec::new(),
            },
            verify: None,
            interrupted: false,
            latency,
        }
    }

    /// A report with one such run, with 1000 requests per second and 2 ms latency.
    pub fn sample_report() -> Report {
        Report {
            form: FORM,
            date: "2026-11-22T11:22:54Z".into(),
            command_line: "-D 10s".into(),
            machine: Machine::read(),
            server: "redis 7.0.15".into(),
            target: "127.0.0.1:7000".into(),
            load: LoadFacts { threads: 1, connections: 50, pipeline: 1, rate: None, seed: 1 },
            workload: ("flags".into(), "GET __key__".into()),
            runs: vec![sample_run(1000.0, 2.0)],
            tries: Vec::new(),
            problems: Vec::new(),
            interrupted: false,
        }
    }

    #[test]
    fn the_median_stands_for_repeated_runs() {
        let mut report = sample_report();
        report.runs = [3000.0, 1000.0, 2000.0].map(|rate| sample_run(rate, 2.0)).to_vec();
        report.runs.push(RunReport { label: "SET".into(), ..sample_run(5.0, 1.0) });
        let [gets, sets] = &report.repeats()[..] else { panic!("two labels") };
        assert_eq!((gets.shown().throughput, sets.shown().throughput), (2000.0, 5.0));
        let spread = gets.spread().unwrap();
        assert!(spread.starts_with("the median of 3 runs: 1,000 to 3,000 requests/s"), "{spread}");
        assert_eq!(sets.spread(), None);
    }

    #[test]
    fn a_curve_rises_to_the_maximum() {
        let mut histogram = latencies();
        (1..=100_000u64).for_each(|step| histogram.record(step * 1000).unwrap());
        let p = Percentiles::of(&histogram);
        assert!(p.curve.windows(2).all(|w| w[0].0 <= w[1].0 && w[0].1 <= w[1].1));
        assert_eq!(p.curve.last(), Some(&(100.0, p.max)));
        assert!((p.at(99.0) / p.p99 - 1.0).abs() < 0.01, "{} {}", p.at(99.0), p.p99);
    }
}
