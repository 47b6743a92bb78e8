//! Runs a load with several threads, each with its own ring, connections, schedule and counters.
//!
//! The threads share only the slot map and a stop flag. See [`worker`] for the path of a request.

mod clients;
mod connections;
pub mod cpu_usage;
pub mod lane;
mod periodic;
mod replies;
mod retry;
pub mod schedule;
mod subscribers;
mod worker;

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use base::SLOT_COUNT;

use crate::stats::Tick;
use crate::topology::{Map, Topology};
use crate::workload::Workload;
use client::Login;
use schedule::{Arrivals, Schedule};
pub use worker::TICK_NS;
use worker::Worker;

/// The load settings that are not part of the workload.
#[derive(Debug, Clone)]
pub struct Load {
    /// Number of threads on all generators together.
    pub threads: usize,
    /// The numbers of the threads on this generator.
    pub own: Range<usize>,
    /// Number of connections over all threads and nodes.
    pub connections: usize,
    /// Maximum number of unanswered requests per connection.
    pub pipeline: usize,
    /// Total number of requests. `None` to send until `duration` is over.
    pub requests: Option<u64>,
    /// How long to send, including the warm-up.
    pub duration: Option<Duration>,
    /// Seconds at the start that are not measured.
    pub warmup: usize,
    /// Requests per second over all threads; `None` for a closed loop.
    pub rate: Option<f64>,
    /// How the requests of an open loop are distributed over time.
    pub arrivals: Arrivals,
    /// Timeout of a request.
    pub timeout: Duration,
    /// Seed of all random numbers.
    pub seed: u64,
    /// How connections log in.
    pub login: Login,
    /// In verify mode: the number of replicas that must confirm each write with `WAIT`; 0 for no `WAIT`.
    pub wait_replicas: u32,
    /// Timeout of a `WAIT`.
    pub wait_limit: Duration,
    /// CPU of each thread. If empty, the kernel decides.
    pub cpus: Vec<usize>,
}

/// The state that all threads of a run share.
pub struct Run {
    /// The load settings.
    pub load: Load,
    /// What to send.
    pub workload: Workload,
    /// The nodes to send to.
    pub topology: Arc<Topology>,
    /// The start time of the run, which is when all connections are established. Otherwise the connection time would
    /// count as latency.
    start: OnceLock<Instant>,
    /// Number of threads that have tried all their connections.
    ready: AtomicUsize,
    /// Stops sending early.
    pub stop: AtomicBool,
    /// The slot ranges of the map at the start, and the index of the range for each slot.
    pub ranges: Vec<(u16, u16, u16)>,
    range_of: Vec<u16>,
}

/// Maximum number of slot ranges in the report. A more fragmented map is divided into this many equal parts.
const RANGES_MAX: usize = 128;

impl Run {
    /// Creates a run.
    pub fn new(load: Load, workload: Workload, topology: Arc<Topology>) -> Run {
        let ranges = report_ranges(&topology.map());
        let mut range_of = vec![0; SLOT_COUNT];
        for (index, &(first, last, _)) in ranges.iter().enumerate() {
            range_of[usize::from(first)..=usize::from(last)].fill(index as u16);
        }
        Run {
            load,
            workload,
            topology,
            start: OnceLock::new(),
            ready: AtomicUsize::new(0),
            stop: AtomicBool::new(false),
            ranges,
            range_of,
        }
    }

    /// Uses the slot ranges that another generator reports.
    pub fn with_ranges(mut self, ranges: Vec<(u16, u16, u16)>) -> Run {
        for (index, &(first, last, _)) in ranges.iter().enumerate() {
            if let Some(slots) = self.range_of.get_mut(usize::from(first)..=usize::from(last)) {
                slots.fill(index as u16);
            }
        }
        self.ranges = ranges;
        self
    }

    /// Nanoseconds since the run began, or 0 before that.
    pub fn now_ns(&self) -> u64 {
        self.start.get().map_or(0, |start| start.elapsed().as_nanos() as u64)
    }

    /// Whether the run has begun.
    pub fn has_begun(&self) -> bool {
        self.start.get().is_some()
    }

    /// Starts the clock of the run, if it has not started yet.
    pub fn begin(&self) {
        self.start.get_or_init(Instant::now);
    }

    /// Reports that a thread is ready. The last thread starts the clock.
    pub fn note_ready(&self) {
        if self.ready.fetch_add(1, Ordering::Relaxed) + 1 == self.load.own.len() {
            self.begin();
        }
    }

    /// The end of the warm-up, in nanoseconds since the run began.
    pub fn measured_from_ns(&self) -> u64 {
        self.load.warmup as u64 * TICK_NS
    }

    /// Tells the threads to stop sending new requests.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    fn schedule(&self, thread: usize) -> Schedule {
        let load = &self.load;
        if let Some(recording) = &self.workload.recording {
            return Schedule::recorded(recording.clone(), thread, load.threads, load.duration);
        }
        let closed = Schedule::closed(thread, load.threads, load.requests, load.duration)
            .measured_from(self.measured_from_ns());
        match load.rate {
            Some(rate) => closed.at_rate(rate, load.arrivals, load.seed, 0),
            None => closed,
        }
    }
}

fn report_ranges(map: &Map) -> Vec<(u16, u16, u16)> {
    let ranges = map.ranges();
    if ranges.len() <= RANGES_MAX {
        return ranges;
    }
    let size = (SLOT_COUNT / RANGES_MAX) as u16;
    (0..RANGES_MAX as u16)
        .map(|i| (i * size, i * size + size - 1, map.owners[usize::from(i * size)]))
        .collect()
}

/// Starts the threads of this generator. They send their counters to `sender`.
pub fn start(run: &Arc<Run>, sender: &Sender<Tick>) -> io::Result<Vec<JoinHandle<io::Result<()>>>> {
    let spawn = |thread: usize| {
        let (run, sender): (Arc<Run>, Sender<Tick>) = (run.clone(), sender.clone());
        let name = format!("bench-{thread}");
        let work = move || {
            let ended = Worker::new(&run, thread, sender).and_then(Worker::run);
            // If one thread fails, the run is useless, so the others stop.
            ended.inspect_err(|_| run.stop())
        };
        thread::Builder::new().name(name).spawn(work)
    };
    run.load.own.clone().map(spawn).collect()
}
