//! One run from start to end: collects the ticks of all threads, shows progress, and adds up the results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;

use crate::distributed::{Order, PeerGenerators};
use crate::engine::{self, Run};
use crate::ledger::Ledger;
use crate::process::INTERRUPTED;
use crate::progress::Live;
use crate::stats::{Cell, Counts, CpuUsage, Latencies, RangeTick, Second, Tick, encode, latencies};

/// Maximum number of seconds in a timeline. A longer run continues without one.
const SECONDS_MAX: usize = 100_000;

/// The results of a run.
#[derive(Debug)]
pub struct Outcome {
    /// Measured time in seconds, without the warm-up.
    pub seconds: f64,
    /// Latencies by node and command.
    pub cells: BTreeMap<(u16, u16), Cell>,
    /// Counters by node.
    pub counts: Vec<Counts>,
    /// Number of error replies by their first word.
    pub errors: BTreeMap<String, u64>,
    /// Results by slot range of the initial map.
    pub ranges: Vec<RangeTick>,
    /// Delays between intended and actual sending times.
    pub lag: Latencies,
    /// CPU usage of each thread, and its lifetime in nanoseconds.
    pub efforts: Vec<(CpuUsage, u64)>,
    /// The ledgers of all threads in verify mode.
    pub ledgers: Vec<Ledger>,
    /// Results by second, including the warm-up.
    pub timeline: Vec<Second>,
}

impl Outcome {
    /// Total counters of all nodes.
    pub fn total(&self) -> Counts {
        let mut total = Counts::default();
        self.counts.iter().for_each(|counts| total += counts);
        total
    }

    /// All latencies combined. `open_loop` must match the run.
    pub fn all(&self, open_loop: bool) -> Cell {
        self.sum(open_loop, |_| true)
    }

    /// Combines the latencies of the cells for which `wanted` returns true, given node and command.
    pub fn sum(&self, open_loop: bool, wanted: impl Fn((u16, u16)) -> bool) -> Cell {
        let mut sum = Cell::new(open_loop);
        self.cells.iter().filter(|(key, _)| wanted(**key)).for_each(|(_, cell)| sum.add(cell));
        sum
    }

    /// Successful replies per second while requests were being sent.
    pub fn throughput(&self) -> f64 {
        self.total().throughput(self.seconds)
    }
}

/// How to observe a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observation {
    /// Whether to keep each second's histogram in compressed form.
    pub encode: bool,
    /// Whether to show progress.
    pub live: bool,
}

/// Runs the load, on `others` too if given, and returns when all threads have ended.
pub fn run(
    run: &Arc<Run>,
    follow: Observation,
    others: Option<(&PeerGenerators, &Order)>,
) -> Result<Outcome, String> {
    let (sender, ticks) = channel();
    let mut threads = others.map_or(Vec::new(), |(others, order)| others.start(run, order, &sender));
    let own = engine::start(run, &sender).map_err(|e| format!("cannot start the load's threads: {e}"))?;
    threads.extend(own);
    drop(sender);
    let mut collector = Collector::new(run, follow);
    let mut is_stopping = false;
    loop {
        match ticks.recv_timeout(Duration::from_millis(50)) {
            Ok(tick) => collector.take(tick),
            Err(std::sync::mpsc::RecvTimeoutError::Timeout) => {}
            Err(std::sync::mpsc::RecvTimeoutError::Disconnected) => break,
        }
        if INTERRUPTED.load(Ordering::Relaxed) {
            run.stop();
        }
        if run.stop.load(Ordering::Relaxed) && !std::mem::replace(&mut is_stopping, true) {
            others.inspect(|(others, _)| others.stop());
        }
    }
    collector.live.end();
    for thread in threads {
        let ended = thread.join().map_err(|_| "a load thread failed".to_string())?;
        ended.map_err(|e| explain(&e))?;
    }
    Ok(collector.outcome)
}

/// Explains an error of a thread, with a remedy.
fn explain(error: &std::io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::EPERM | libc::ENOSYS) => {
            "io_uring is not available: it requires Linux 6.1 or newer, and must be allowed by seccomp and by \
             /proc/sys/kernel/io_uring_disabled"
                .into()
        }
        Some(libc::ENOMEM) => "not enough locked memory for io_uring: raise the limit (ulimit -l)".into(),
        Some(libc::EMFILE) => "too many connections for the open-file limit: raise it (ulimit -n)".into(),
        Some(_) => format!("a load thread failed: {error}"),
        // An error created by this program, which is already a complete sentence.
        None => error.to_string(),
    }
}

struct Collector<'a> {
    run: &'a Run,
    follow: Observation,
    outcome: Outcome,
    live: Live,
}

impl<'a> Collector<'a> {
    fn new(run: &'a Run, follow: Observation) -> Collector<'a> {
        let outcome = Outcome {
            seconds: 0.0,
            cells: BTreeMap::new(),
            counts: Vec::new(),
            errors: BTreeMap::new(),
            ranges: vec![RangeTick::default(); run.ranges.len()],
            lag: latencies(),
            efforts: vec![Default::default(); run.load.threads],
            ledgers: Vec::new(),
            timeline: Vec::new(),
        };
        Collector { run, follow, outcome, live: Live::new(&run.load, follow.live) }
    }

    fn take(&mut self, mut tick: Tick) {
        self.outcome.ledgers.extend(tick.ledger.take());
        let second = (tick.span_ns.0 / engine::TICK_NS) as usize;
        if second < SECONDS_MAX {
            self.take_second(second, &tick);
        }
        if second >= self.run.load.warmup {
            self.take_total(tick);
        }
    }

    fn take_second(&mut self, index: usize, tick: &Tick) {
        if self.outcome.timeline.len() <= index {
            self.outcome.timeline.resize_with(index + 1, Second::empty);
        }
        let second = &mut self.outcome.timeline[index];
        tick.counts.iter().for_each(|counts| second.counts += counts);
        if let Some(felt) = &mut second.felt {
            let cells = tick.cells.iter().flatten();
            cells.for_each(|cell| felt.add(cell.user_latency()).expect("the same bounds"));
            second.quantiles = (felt.value_at_quantile(0.5), felt.value_at_quantile(0.99), felt.max());
        }
        second.threads += 1;
        if second.threads == self.run.load.threads {
            let felt = second.felt.take();
            if let Some(felt) = felt.filter(|_| self.follow.encode) {
                second.encoded = encode(&felt);
            }
            self.live.show(index, &self.outcome.timeline[index]);
        }
    }

    fn take_total(&mut self, tick: Tick) {
        let outcome = &mut self.outcome;
        let until_ns = tick.sent_until_ns.unwrap_or(u64::MAX).min(tick.span_ns.1);
        let measured_ns = until_ns.saturating_sub(self.run.measured_from_ns());
        outcome.seconds = outcome.seconds.max(measured_ns as f64 / 1e9);
        for (index, cell) in tick.cells.into_iter().enumerate() {
            let Some(cell) = cell else { continue };
            let key = ((index / tick.commands) as u16, (index % tick.commands) as u16);
            match outcome.cells.get_mut(&key) {
                Some(sum) => sum.add(&cell),
                None => drop(outcome.cells.insert(key, *cell)),
            }
        }
        if outcome.counts.len() < tick.counts.len() {
            outcome.counts.resize_with(tick.counts.len(), Counts::default);
        }
        outcome.counts.iter_mut().zip(&tick.counts).for_each(|(sum, counts)| *sum += counts);
        for (kind, count) in tick.errors {
            *outcome.errors.entry(kind).or_default() += count;
        }
        for (sum, range) in outcome.ranges.iter_mut().zip(&tick.ranges) {
            sum.answered += range.answered;
            sum.failed += range.failed;
            sum.longest_gap_ns = sum.longest_gap_ns.max(range.longest_gap_ns);
        }
        outcome.lag.add(&tick.lag).expect("the same bounds");
        let (effort, alive_ns) = &mut outcome.efforts[tick.thread];
        *effort += tick.effort;
        *alive_ns += tick.span_ns.1 - tick.span_ns.0;
    }
}
