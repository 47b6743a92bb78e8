//! The state of the generator itself, and whether it distorted the result.

use serde::{Deserialize, Serialize};

use crate::engine::Run;
use crate::report::{Percentiles, ms};
use crate::session::Outcome;
use crate::stats::CpuUsage;
use crate::text::count;

/// A thread that uses a larger share of a CPU is a bottleneck.
const BUSY_LIMIT: f64 = 0.95;
/// A thread that waits for a CPU for a larger share of the time is disturbed.
const WAITED_LIMIT: f64 = 0.10;
/// Maximum lateness of the generator, as a share of the latency that it reports.
const LAG_LIMIT: f64 = 0.5;

/// The state of the generator, and whether it distorted the result.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Generator {
    /// Total CPU time of the load threads, in seconds.
    pub cpu_seconds: f64,
    /// Requests per CPU second.
    pub requests_per_cpu_second: f64,
    /// CPU share of the busiest thread.
    pub busiest: f64,
    /// The largest share of time that a thread was ready to run but had to wait for a CPU.
    pub waited: f64,
    /// Median of the delay between the intended and the actual sending time, in milliseconds; 0 in a closed loop.
    #[serde(default)]
    pub lag_p50: f64,
    /// 99th percentile of that delay.
    pub lag_p99: f64,
    /// The number of connections that the load needs, if there were too few; otherwise 0.
    #[serde(default)]
    pub connections_needed: usize,
    /// The ways in which the generator distorted the result.
    pub warnings: Vec<String>,
}

impl Generator {
    /// Evaluates a run whose reported latency is `latency`.
    pub fn of(run: &Run, outcome: &Outcome, latency: &Percentiles) -> Generator {
        let shares = |part: fn(&CpuUsage) -> u64| {
            let share =
                outcome.efforts.iter().map(|(effort, alive)| part(effort) as f64 / (*alive).max(1) as f64);
            share.fold(0.0, f64::max)
        };
        let cpu_ns: u64 = outcome.efforts.iter().map(|(effort, _)| effort.cpu_ns).sum();
        let lag = |quantile| ms(outcome.lag.value_at_quantile(quantile));
        let mut generator = Generator {
            cpu_seconds: cpu_ns as f64 / 1e9,
            requests_per_cpu_second: outcome.total().answered as f64 * 1e9 / cpu_ns.max(1) as f64,
            busiest: shares(|e| e.cpu_ns),
            waited: shares(|e| e.waited_ns),
            lag_p50: lag(0.5),
            lag_p99: lag(0.99),
            connections_needed: connections_needed(run, outcome, shares(|e| e.waited_ns)).unwrap_or(0),
            warnings: Vec::new(),
        };
        generator.warnings = generator.judge(run, latency);
        generator
    }

    fn judge(&self, run: &Run, latency: &Percentiles) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.connections_needed > 0 {
            warnings.push(format!(
                "its {} connections were all busy: use -c {}",
                count(run.load.connections as u64),
                self.connections_needed
            ));
        }
        if self.is_saturated() {
            let text =
                format!("a thread was busy {:.0}% of the time: use more --threads", self.busiest * 100.0);
            warnings.push(text);
        }
        if self.waited > WAITED_LIMIT {
            warnings.push(format!("a thread waited {:.0}% of the time for a CPU", self.waited * 100.0));
        }
        for (name, lag, value) in [("p50", self.lag_p50, latency.p50), ("p99", self.lag_p99, latency.p99)] {
            if lag > LAG_LIMIT * value && latency.count > 0 {
                warnings.push(format!("{name} is dominated by the generator's own lag ({lag:.3} ms)"));
            }
        }
        warnings
    }

    /// Whether a thread used all of its CPU.
    pub fn is_saturated(&self) -> bool {
        self.busiest > BUSY_LIMIT
    }

    /// Whether the generator may have distorted the quantile `share` of the latencies (0.5 is the median) by waiting
    /// for a CPU or a connection. A thread that waits 20% of the time affects the slowest fifth.
    pub fn distorts(&self, share: f64) -> bool {
        self.connections_needed > 0 || self.is_saturated() || self.lacks_cpu(share)
    }

    /// The same for waiting for a CPU only, which may not happen again in another run.
    pub fn lacks_cpu(&self, share: f64) -> bool {
        self.waited > WAITED_LIMIT && self.waited > 1.0 - share
    }
}

/// The number of connections that an open loop needs. `None` unless requests had to wait for a connection although the
/// server was not busy.
///
/// By Little's law, `rate * service time` requests are in flight on average. Three times the square root of that is
/// added for random arrivals. The replies show whether the server was busy: if all connections wait in one queue,
/// replies take as many times longer than the fastest one as there are requests in flight.
fn connections_needed(run: &Run, outcome: &Outcome, waited: f64) -> Option<usize> {
    let (rate, total) = (run.load.rate?, outcome.total());
    let masters = run.topology.map().masters().len().max(1);
    let pipeline = run.load.pipeline as f64;
    let own = (run.load.connections as f64 / masters as f64).max(1.0);
    let needed_for = |(node, counts): (usize, &crate::stats::Counts)| {
        let cell = outcome.sum(true, |(of, _)| usize::from(of) == node);
        let (service, response) = (&cell.service, cell.response.as_ref()?);
        // If the generator lacked CPU time, very long latencies are its own fault. The median is then more reliable
        // than the mean.
        let usual = service.value_at_quantile(0.5) as f64;
        let typical = if waited > WAITED_LIMIT { service.mean().min(2.0 * usual) } else { service.mean() };
        let under_way = rate * counts.offered as f64 / total.offered.max(1) as f64 * typical / 1e9;
        let needed = (under_way + 3.0 * under_way.sqrt()) / pipeline;
        let queued = response.mean() - service.mean();
        let server_is_busy = usual > service.min().max(1) as f64 * (own * pipeline).sqrt().max(1.5);
        let is_short = under_way > 0.8 * own * pipeline && queued > 0.5 * service.mean();
        (is_short && needed > own && !server_is_busy).then_some(needed)
    };
    let most = outcome.counts.iter().enumerate().filter_map(needed_for).fold(0.0, f64::max);
    (most > 0.0).then(|| (most * masters as f64).ceil() as usize)
}
