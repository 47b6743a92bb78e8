//! The counters of a thread, sent to the coordinator once a second.
//!
//! Threads never share a counter. Each fills its own [`Tick`] and sends it as a whole, so counting causes no contention
//! between cores. The coordinator can aggregate ticks by second, node or command.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use hdrhistogram::Histogram;
use hdrhistogram::serialization::{Serializer, V2Serializer};

use crate::ledger::Ledger;

/// Maximum recorded latency, in nanoseconds: one hour. Longer ones are recorded as this.
const LATENCY_MAX_NS: u64 = 3_600_000_000_000;
/// Resolution for short latencies, in nanoseconds.
const LATENCY_STEP_NS: u64 = 100;
/// Number of significant digits of a latency.
const DIGITS: u8 = 3;
/// Maximum number of different errors that are counted separately.
const ERROR_KINDS_MAX: usize = 32;

/// A histogram of latencies in nanoseconds.
pub type Latencies = Histogram<u64>;

/// Creates an empty histogram.
pub fn latencies() -> Latencies {
    Histogram::new_with_bounds(LATENCY_STEP_NS, LATENCY_MAX_NS, DIGITS).expect("constant bounds are valid")
}

macro_rules! counts {
    ($($(#[$meta:meta])+ $name:ident),* $(,)?) => {
        /// Counters of requests, connections and bytes.
        #[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct Counts { $($(#[$meta])+ pub $name: u64),* }

        impl AddAssign<&Counts> for Counts {
            fn add_assign(&mut self, other: &Counts) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

counts! {
    /// Requests created by the load (in an open loop: that were due) whose outcome is known: answered, lost, timed out
    /// or dropped.
    offered,
    /// Requests among them that were written to a connection.
    sent,
    /// Number of retries after a redirection or a temporary error.
    retried,
    /// Requests that received their final reply, including errors.
    answered,
    /// Requests dropped before they were sent, because the queue was full or the run ended.
    dropped,
    /// Successful replies that arrived after the sending time. They are not included in rates.
    after_end,
    /// Requests still in flight when the run stopped waiting. They are not included in any other figure.
    unfinished,
    /// Final replies that were errors.
    errors,
    /// Replies that were null or empty because the key does not exist.
    misses,
    /// MOVED replies.
    moved,
    /// ASK replies.
    ask,
    /// TRYAGAIN replies, which are retried.
    tryagain,
    /// CLUSTERDOWN, LOADING and MASTERDOWN replies, which are retried.
    clusterdown,
    /// Requests whose connection broke before the reply, so that their outcome is unknown.
    lost,
    /// Requests without a reply within the timeout, so that their outcome is unknown.
    timeouts,
    /// Failed connection attempts.
    refused,
    /// Bytes sent.
    bytes_out,
    /// Bytes received.
    bytes_in,
}

impl Counts {
    /// Requests that failed for any reason.
    pub fn failed(&self) -> u64 {
        self.errors + self.lost + self.timeouts
    }

    /// Successful replies.
    pub fn succeeded(&self) -> u64 {
        self.answered.saturating_sub(self.errors)
    }

    /// Successful replies per second, in the `seconds` during which requests were being sent.
    pub fn throughput(&self, seconds: f64) -> f64 {
        self.succeeded().saturating_sub(self.after_end) as f64 / seconds.max(1e-9)
    }

    /// The share of requests without a successful reply, including dropped ones.
    pub fn failed_share(&self) -> f64 {
        (self.failed() + self.dropped) as f64 / self.offered.max(1) as f64
    }
}

/// Latencies of one command on one node.
#[derive(Debug, Clone)]
pub struct Cell {
    /// From sending to the reply.
    pub service: Latencies,
    /// From the intended time to the reply. Only for an open loop.
    pub response: Option<Latencies>,
    /// Number of empty replies.
    pub misses: u64,
    /// Number of replies that arrived after the sending time.
    pub after_end: u64,
}

impl Cell {
    /// Creates an empty cell.
    pub fn new(open_loop: bool) -> Cell {
        Cell { service: latencies(), response: open_loop.then(latencies), misses: 0, after_end: 0 }
    }

    /// The latency as seen by users: from the intended time in an open loop, otherwise from sending.
    pub fn user_latency(&self) -> &Latencies {
        self.response.as_ref().unwrap_or(&self.service)
    }

    /// Adds the values of `other`.
    pub fn add(&mut self, other: &Cell) {
        self.misses += other.misses;
        self.after_end += other.after_end;
        self.service.add(&other.service).expect("the same bounds");
        if let (Some(mine), Some(other)) = (&mut self.response, &other.response) {
            mine.add(other).expect("the same bounds");
        }
    }
}

/// The availability of a slot range, as seen by one thread.
#[derive(Debug, Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub struct RangeTick {
    /// Number of successful replies.
    pub answered: u64,
    /// Number of requests that failed or had to wait for their node.
    pub failed: u64,
    /// Longest time between two successes during which a request failed or waited, in nanoseconds.
    pub longest_gap_ns: u64,
}

/// CPU usage of a thread during a tick.
#[derive(Debug, Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub struct CpuUsage {
    /// CPU time, in nanoseconds.
    pub cpu_ns: u64,
    /// Time during which it was ready to run but had no CPU, in nanoseconds.
    pub waited_ns: u64,
}

impl AddAssign for CpuUsage {
    fn add_assign(&mut self, other: CpuUsage) {
        self.cpu_ns += other.cpu_ns;
        self.waited_ns += other.waited_ns;
    }
}

/// The counters of one thread for a period of time.
#[derive(Debug)]
pub struct Tick {
    /// The thread's number.
    pub thread: usize,
    /// Start and end, in nanoseconds since the run began.
    pub span_ns: (u64, u64),
    /// The end of the sending time, if the run was ended by time.
    pub sent_until_ns: Option<u64>,
    /// Latencies by node and command; see [`Tick::cell`].
    pub cells: Vec<Option<Box<Cell>>>,
    /// Counters by node.
    pub counts: Vec<Counts>,
    /// Number of commands in the workload.
    pub commands: usize,
    /// Number of error replies by their first word.
    pub errors: BTreeMap<String, u64>,
    /// Results by slot range of the initial map.
    pub ranges: Vec<RangeTick>,
    /// Delays between intended and actual sending times, in nanoseconds. They are caused by the generator.
    pub lag: Latencies,
    /// CPU usage of the thread.
    pub effort: CpuUsage,
    /// The ledger of verify mode. Only in the last tick of a thread.
    pub ledger: Option<Ledger>,
}

impl Tick {
    /// Creates an empty tick that starts at `start_ns`.
    pub fn new(thread: usize, start_ns: u64, commands: usize, ranges: usize) -> Tick {
        Tick {
            thread,
            span_ns: (start_ns, start_ns),
            sent_until_ns: None,
            cells: Vec::new(),
            counts: Vec::new(),
            commands,
            errors: BTreeMap::new(),
            ranges: vec![RangeTick::default(); ranges],
            lag: latencies(),
            effort: CpuUsage::default(),
            ledger: None,
        }
    }

    /// The latencies of `command` on `node`.
    pub fn cell(&mut self, node: u16, command: u16, open_loop: bool) -> &mut Cell {
        let index = usize::from(node) * self.commands + usize::from(command);
        if index >= self.cells.len() {
            self.cells.resize_with(index + 1, || None);
        }
        self.cells[index].get_or_insert_with(|| Box::new(Cell::new(open_loop)))
    }

    /// The counters of `node`.
    pub fn counts(&mut self, node: u16) -> &mut Counts {
        let index = usize::from(node);
        if index >= self.counts.len() {
            self.counts.resize_with(index + 1, Counts::default);
        }
        &mut self.counts[index]
    }

    /// Counts an error reply by its first word. For a plain ERR, the text up to its variable part is used.
    pub fn count_error(&mut self, text: &str) {
        let ends: &[char] = if text.starts_with("ERR ") { &['\'', ',', ':', '\r'] } else { &[' ', '\r'] };
        let kind: String = text.split(ends).next().unwrap_or("").trim_end().chars().take(60).collect();
        let known = self.errors.len() < ERROR_KINDS_MAX || self.errors.contains_key(&kind);
        *self.errors.entry(if known { kind } else { "other".into() }).or_default() += 1;
    }
}

/// One second of the timeline, for all threads.
#[derive(Debug, Clone)]
pub struct Second {
    /// Total counters of all nodes.
    pub counts: Counts,
    /// Latencies as seen by users.
    pub felt: Option<Latencies>,
    /// p50, p99 and maximum, in nanoseconds.
    pub quantiles: (u64, u64, u64),
    /// The histogram in HdrHistogram's compressed format, if an interval log was requested.
    pub encoded: Vec<u8>,
    /// Number of threads whose data is included.
    pub threads: usize,
}

impl Second {
    /// Creates an empty second.
    pub fn empty() -> Second {
        Second {
            counts: Counts::default(),
            felt: Some(latencies()),
            quantiles: (0, 0, 0),
            encoded: Vec::new(),
            threads: 0,
        }
    }
}

/// Encodes a histogram in the "V2" format, without compression.
pub fn encode(latencies: &Latencies) -> Vec<u8> {
    let mut bytes = Vec::new();
    let encoded = V2Serializer::new().serialize(latencies, &mut bytes);
    encoded.expect("a vector takes every byte, and the histogram fits the form");
    bytes
}

/// The median, or 0 if there are no values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    match values.len() {
        0 => 0.0,
        n if n.is_multiple_of(2) => (values[n / 2 - 1] + values[n / 2]) / 2.0,
        n => values[n / 2],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentiles of a known distribution must have the histogram's precision of three digits.
    #[test]
    fn percentiles_of_a_known_distribution() {
        let mut histogram = latencies();
        // Latencies 10 us, 20 us, ... 10 s, each once: the quantile q lies at q * 10 s.
        for step in 1..=1_000_000u64 {
            histogram.saturating_record(step * 10_000);
        }
        for quantile in [0.001, 0.01, 0.5, 0.9, 0.99, 0.999, 0.9999, 1.0] {
            let (found, exact) = (histogram.value_at_quantile(quantile) as f64, quantile * 1e10);
            assert!((found / exact - 1.0).abs() < 1e-3, "{quantile}: {found} instead of {exact}");
        }
    }

    #[test]
    fn errors_have_kinds() {
        let mut tick = Tick::new(0, 0, 1, 0);
        for text in
            ["ERR unknown command 'a', with", "ERR unknown command 'b'", "OOM command", "ERR syntax error"]
        {
            tick.count_error(text);
        }
        let kinds: Vec<_> = tick.errors.into_iter().collect();
        let expected = [("ERR syntax error", 1), ("ERR unknown command", 2), ("OOM", 1)];
        assert_eq!(kinds, expected.map(|(kind, count)| (kind.to_string(), count)));
    }

    #[test]
    fn error_kinds_are_bounded() {
        let mut tick = Tick::new(0, 0, 1, 0);
        (0..1000).for_each(|n| tick.count_error(&format!("E{n} text")));
        assert_eq!(tick.errors.len(), ERROR_KINDS_MAX + 1);
        assert_eq!(tick.errors["other"], 1000 - ERROR_KINDS_MAX as u64);
    }
}
