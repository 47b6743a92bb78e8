//! `--find-slo p99=1ms`: finds the highest rate at which a latency objective is met.
//!
//! Each try is an open loop, so that a rate that is too high shows as latency and not as a lower rate. A closed loop
//! provides the starting point. The search then bisects the range geometrically. A single try is not reliable: a good
//! rate may fail because the machine was briefly busy, and a short try may miss a problem. So each try is a vote on its
//! rate, and the search ends only when both the highest rate that holds and the lowest rate above it that fails are
//! confirmed.
//!
//! A machine that is slow for several seconds confirms bounds that are too low. So at the end a rate clearly above them
//! is tried for a while. If it holds once, the failures are forgotten and the search goes on from there.

use std::str::FromStr;
use std::time::Duration;

use crate::report::{RunReport, Try};
use crate::text::{count, wrap};

/// The search ends when the highest good rate and the lowest bad rate differ by less than this factor,
const CLOSE_ENOUGH: f64 = 1.05;
/// and each is confirmed: the first number is the majority of tries needed, the second the number of tries after which
/// no majority is needed. A failure needs more evidence, because disturbances often make a good rate fail but seldom
/// make a bad rate hold.
const SURE_GOOD: (u32, u32) = (2, 3);
const SURE_BAD: (u32, u32) = (3, 5);
/// Factors for the next rate while no rate has failed yet, and while none has held.
const STEP_UP: f64 = 1.25;
const STEP_DOWN: f64 = 2.0;
/// The search gives up when the rate is lower than the first one by this factor.
const DEPTH_MAX: f64 = 1024.0;
/// The last check tries this multiple of the best rate: far enough above it not to hold by chance.
const CHECK_ABOVE: f64 = 1.1;
/// It lasts this many seconds, or this many tries if they are short.
const CHECK_SECONDS: f64 = 10.0;
const CHECK_TRIES: usize = 10;
/// How often the search goes on after that check.
const RESUMES_MAX: usize = 3;
/// Maximum number of tries that count before each check,
const TRIES_MAX: usize = 30;
/// and of tries that do not count. If a rate fails while the generator lacked CPU time, it is tried again.
const STARVED_MAX: usize = 10;
/// A rate holds only if at least this share of the requests was answered.
const ANSWERED_MIN: f64 = 0.99;

/// A latency objective: this percentile must not exceed this latency.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Slo {
    /// Percentile, above 0 and at most 100.
    pub percentile: f64,
    /// Latency in milliseconds.
    pub limit_ms: f64,
}

impl FromStr for Slo {
    type Err = String;

    /// Parses `p99=1ms` or `p99.9=500us`.
    fn from_str(text: &str) -> Result<Slo, String> {
        let wrong = || {
            format!("'{text}' is not a latency objective: expected a value such as p99=1ms or p99.9=500us")
        };
        let (percentile, limit) = text.strip_prefix('p').and_then(|t| t.split_once('=')).ok_or_else(wrong)?;
        let percentile: f64 = percentile.parse().map_err(|_| wrong())?;
        let limit: Duration = crate::parse::duration(limit).map_err(|_| wrong())?;
        if !(percentile > 0.0 && percentile <= 100.0) {
            return Err(wrong());
        }
        Ok(Slo { percentile, limit_ms: limit.as_secs_f64() * 1e3 })
    }
}

impl Slo {
    /// Whether a run at `rate` meets the objective.
    pub fn judge(&self, rate: f64, run: &RunReport) -> Try {
        let latency_ms = run.latency.at(self.percentile);
        let answered = run.counts.succeeded() as f64 / run.counts.offered.max(1) as f64;
        let mut note = String::new();
        if answered < ANSWERED_MIN || run.counts.failed() > 0 {
            note = format!("{:.1}% answered, {} failed", answered * 100.0, run.counts.failed());
        }
        let holds = latency_ms <= self.limit_ms && note.is_empty() && run.latency.count > 0;
        if let Some(warning) = run.generator.warnings.first() {
            note = format!("{note} ({warning})").trim().to_string();
        }
        Try { rate, latency_ms, holds, note }
    }

    /// Searches from `start` requests per second on. `attempt` runs a rate and returns its report. Returns all tries,
    /// and the report of the highest rate that held, if any.
    pub fn search(
        &self,
        start: f64,
        mut attempt: impl FnMut(f64) -> Result<RunReport, String>,
        mut tell: impl FnMut(&Try),
    ) -> Result<(Vec<Try>, Option<RunReport>), String> {
        let (mut tries, mut search) = (Vec::new(), Search::default());
        while let Some((rate, is_check)) = search.next(start) {
            let run = attempt(rate)?;
            if run.interrupted {
                break;
            }
            let result = self.judge(rate, &run);
            tell(&result);
            let is_starved = search.starved < STARVED_MAX && run.generator.lacks_cpu(self.percentile / 100.0);
            match (result.holds, is_check) {
                (false, true) => search.checks.push(run.seconds),
                (false, false) if is_starved => search.starved += 1,
                (true, true) => search.resume(rate, run),
                (holds, false) => search.vote(rate, holds.then_some(run)),
            }
            tries.push(result);
        }
        let best = best(&search.rates).and_then(|known| known.last_held.clone());
        Ok((tries, best))
    }
}

/// What a search knows so far.
#[derive(Default)]
struct Search {
    rates: Vec<Rate>,
    /// Number of tries that counted since it began or resumed, and of all that did not.
    votes: usize,
    starved: usize,
    /// The seconds of each failed try of the last check.
    checks: Vec<f64>,
    resumes: usize,
}

impl Search {
    /// The next rate, and whether it belongs to the last check. `None` if the search is complete.
    fn next(&self, start: f64) -> Option<(f64, bool)> {
        if let Some(rate) = next_rate(&self.rates, start).filter(|_| self.votes < TRIES_MAX) {
            return Some((rate, false));
        }
        let is_checked =
            self.checks.len() >= CHECK_TRIES || self.checks.iter().sum::<f64>().round() >= CHECK_SECONDS;
        (!is_checked && self.resumes < RESUMES_MAX).then_some((best(&self.rates)?.rate * CHECK_ABOVE, true))
    }

    /// Counts a try of `rate`. `held` is its run if it held.
    fn vote(&mut self, rate: f64, held: Option<RunReport>) {
        let at = self.rates.iter().position(|known| known.rate == rate).unwrap_or_else(|| {
            self.rates.push(Rate { rate, holds: 0, fails: 0, last_held: None });
            self.rates.len() - 1
        });
        if held.is_some() {
            self.rates[at].holds += 1;
            self.rates[at].last_held = held;
        } else {
            self.rates[at].fails += 1;
        }
        self.votes += 1;
    }

    /// Goes on from `rate`, which has held although it lies above the bounds.
    fn resume(&mut self, rate: f64, run: RunReport) {
        self.rates.retain(|known| known.holds > known.fails);
        self.checks.clear();
        self.votes = 0;
        self.resumes += 1;
        self.vote(rate, Some(run));
    }
}

/// The tries of one rate.
struct Rate {
    rate: f64,
    /// Number of tries in which it held, and in which it failed.
    holds: u32,
    fails: u32,
    last_held: Option<RunReport>,
}

impl Rate {
    fn is_sure(&self) -> bool {
        let (more, all) = if self.holds > self.fails { SURE_GOOD } else { SURE_BAD };
        self.holds.abs_diff(self.fails) >= more || self.holds + self.fails >= all
    }
}

/// The highest rate that holds. Failures at lower rates are ignored as disturbances.
fn best(rates: &[Rate]) -> Option<&Rate> {
    rates.iter().filter(|known| known.holds > known.fails).max_by(|a, b| a.rate.total_cmp(&b.rate))
}

/// The next rate to try. `None` if both bounds are confirmed, or nothing holds.
fn next_rate(rates: &[Rate], start: f64) -> Option<f64> {
    if let Some(undecided) = rates.iter().find(|known| known.holds == known.fails) {
        return Some(undecided.rate);
    }
    let good = best(rates);
    let above = |known: &&Rate| known.holds < known.fails && good.is_none_or(|good| known.rate > good.rate);
    let bad = rates.iter().filter(above).min_by(|a, b| a.rate.total_cmp(&b.rate));
    match (good, bad) {
        (None, None) => Some(start),
        (None, Some(bad)) => Some(bad.rate / STEP_DOWN).filter(|rate| *rate > start / DEPTH_MAX),
        (Some(good), None) => Some(good.rate * STEP_UP),
        (Some(good), Some(bad)) if bad.rate / good.rate > CLOSE_ENOUGH => Some((good.rate * bad.rate).sqrt()),
        (Some(_), Some(bad)) if !bad.is_sure() => Some(bad.rate),
        (Some(good), Some(_)) if !good.is_sure() => Some(good.rate),
        _ => None,
    }
}

/// Formats a try as a line. If it failed, other problems are included.
pub fn line(slo: &Slo, result: &Try) -> String {
    let verdict = if result.holds { "holds" } else { "fails" };
    let p = slo.percentile;
    let note = if result.holds { "" } else { &result.note };
    let line =
        format!("{:>11}/s  p{p} {:>8.3} ms  {verdict} {note}", count(result.rate as u64), result.latency_ms);
    wrap(line.trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use crate::report::tests::sample_run;

    #[test]
    fn promises() {
        assert_eq!("p99=1ms".parse(), Ok(Slo { percentile: 99.0, limit_ms: 1.0 }));
        assert_eq!("p99.9=500us".parse(), Ok(Slo { percentile: 99.9, limit_ms: 0.5 }));
        for wrong in ["99=1ms", "p=1ms", "p101=1ms", "p99", "p99=x"] {
            assert!(wrong.parse::<Slo>().is_err(), "{wrong}");
        }
    }

    /// With a latency that grows like that of a queue, the rate is found within the search's precision.
    #[test]
    fn the_search_finds_the_rate() {
        let slo: Slo = "p99=1ms".parse().unwrap();
        let capacity = 100_000.0;
        let attempt = |rate: f64| {
            let latency = if rate < capacity { 0.1 / (1.0 - rate / capacity) } else { 1000.0 };
            Ok(sample_run(rate, latency))
        };
        let (tries, best) = slo.search(0.7 * capacity, attempt, |_| {}).unwrap();
        let found = best.unwrap().throughput;
        assert!((85_000.0..=90_000.0).contains(&found), "{found}");
        assert!(tries.len() <= 12, "{}", tries.len());
    }

    /// One in ten tries is disturbed, sometimes twice in a row.
    #[test]
    fn accidents_do_not_mislead_the_search() {
        let slo: Slo = "p99=1ms".parse().unwrap();
        let [good, bad] = [0.5, 200.0].map(|latency| sample_run(1.0, latency));
        let (mut right, mut most_tries) = (0, 0);
        for seed in 0..200 {
            let mut random = Random::of(7, seed);
            let attempt = |rate: f64| {
                let is_good = rate < 90_000.0 && random.below(10) > 0;
                Ok(RunReport { throughput: rate, ..if is_good { good.clone() } else { bad.clone() } })
            };
            let (tries, best) = slo.search(70_000.0, attempt, |_| {}).unwrap();
            right += u32::from(best.is_some_and(|run| (80_000.0..90_000.0).contains(&run.throughput)));
            most_tries = most_tries.max(tries.len());
        }
        assert!(right >= 190, "{right} of 200 searches within 12%, at most {most_tries} tries");
    }

    /// Tries last a second, and for up to twelve of them the server can do only a part of its 90,000 requests.
    #[test]
    fn a_slow_spell_does_not_mislead_the_search() {
        let slo: Slo = "p99=1ms".parse().unwrap();
        let [good, bad] = [0.5, 200.0].map(|latency| sample_run(1.0, latency));
        let spells = (0..25).flat_map(|first| (1..=12).map(move |seconds| first..first + seconds));
        for spell in spells {
            // The closed loop that gives the start may lie in the spell too.
            for (start, slow) in [(70e3, 20e3), (70e3, 50e3), (70e3, 75e3), (40e3, 50e3)] {
                let mut seconds = 0..;
                let attempt = |rate: f64| {
                    let capacity = if spell.contains(&seconds.next().unwrap()) { slow } else { 90e3 };
                    let run = if rate < capacity { &good } else { &bad };
                    Ok(RunReport { seconds: 1.0, throughput: rate, ..run.clone() })
                };
                let found = slo.search(start, attempt, |_| {}).unwrap().1.unwrap().throughput;
                assert!((81e3..90e3).contains(&found), "{found} from {start}, with {slow} in {spell:?}");
            }
        }
    }

    /// Failures caused by a lack of CPU time in the generator do not count.
    #[test]
    fn a_starved_generator_is_no_proof() {
        let slo: Slo = "p99=1ms".parse().unwrap();
        let mut number = 0;
        let attempt = |rate: f64| {
            number += 1;
            let is_starved = number < 10;
            let mut run = sample_run(rate, if rate < 90_000.0 && !is_starved { 0.5 } else { 200.0 });
            run.generator.waited = if is_starved { 0.4 } else { 0.0 };
            Ok(run)
        };
        let (_, best) = slo.search(70_000.0, attempt, |_| {}).unwrap();
        assert!((80_000.0..90_000.0).contains(&best.unwrap().throughput));
    }

    #[test]
    fn a_server_that_holds_nothing_ends_the_search() {
        let slo: Slo = "p99=1ms".parse().unwrap();
        let (tries, best) = slo.search(1000.0, |rate| Ok(sample_run(rate, 50.0)), |_| {}).unwrap();
        assert!(best.is_none() && tries.len() <= 11, "{}", tries.len());
    }
}
