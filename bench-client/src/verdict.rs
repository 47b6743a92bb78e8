//! Decides whether a result is good: the problems of a run, and the limits of `--fail-if`.
//!
//! A server that refuses all requests has excellent latencies. So failures are reported before any figure, and also in
//! the exit status.

use std::str::FromStr;
use std::time::Duration;

use crate::report::{Report, RunReport};
use crate::stats::{Counts, median};
use crate::text::{count, milliseconds, percent};

/// A run fails if more than this share of the requests had no successful reply, unless `--fail-if` sets another limit.
const FAILED_SHARE_MAX: f64 = 0.05;

/// The problems of a result, worst first. `limits` are those of the user.
pub fn judge(report: &Report, limits: &[Limit]) -> Vec<String> {
    let all = report.repeats();
    let mut found = Vec::new();
    for repeats in &all {
        let by_failures =
            |a: &&&RunReport, b: &&&RunReport| a.counts.failed_share().total_cmp(&b.counts.failed_share());
        let Some(worst) = repeats.all().iter().max_by(by_failures) else { continue };
        let broken = limits.iter().filter_map(|limit| limit.broken_by(repeats.all(), &[]));
        let name = if all.len() > 1 { format!("{}: ", worst.label) } else { String::new() };
        found.extend(problems(worst, limits).into_iter().chain(broken).map(|text| name.clone() + &text));
    }
    found
}

/// The problems of a run, except for limits on figures.
pub fn problems(run: &RunReport, limits: &[Limit]) -> Vec<String> {
    let counts = &run.counts;
    let mut found = Vec::new();
    if counts.offered == 0 {
        let warmup = "no request completed or failed during the measurement";
        found.push(if run.interrupted {
            "interrupted before anything was measured".into()
        } else {
            warmup.into()
        });
    }
    let has_own_limit = limits.iter().any(|limit| limit.figure.name == "errors");
    if !has_own_limit && counts.failed_share() > FAILED_SHARE_MAX {
        found.push(failures(run));
    }
    if let Some(f) = &run.verify {
        let seen = [
            (f.lost, "keys lost an acknowledged write"),
            (f.corrupt, "values were corrupt"),
            (
                if f.replicas_read { 0 } else { f.stale },
                "reads returned an older value than was acknowledged",
            ),
            (f.unreadable, "keys could not be read back"),
        ];
        let seen = seen.iter().filter(|(number, _)| *number > 0);
        found.extend(seen.map(|(number, what)| format!("{} {what}", count(*number))));
    }
    found
}

/// The number of failed requests by cause.
fn failures(run: &RunReport) -> String {
    let counts = &run.counts;
    let own = [("lost", counts.lost), ("timeouts", counts.timeouts), ("dropped unsent", counts.dropped)];
    let own =
        own.into_iter().filter(|(_, number)| *number > 0).map(|(kind, number)| (number, kind.to_string()));
    let mut kinds: Vec<(u64, String)> =
        run.errors.iter().map(|(kind, n)| (*n, kind.clone())).chain(own).collect();
    kinds.sort_by(|a, b| b.cmp(a));
    let kinds: Vec<String> =
        kinds.iter().take(4).map(|(number, kind)| format!("{} {kind}", count(*number))).collect();
    format!("{} of the requests failed: {}", percent(counts.failed_share()), kinds.join(", "))
}

/// A figure for which a limit can be set.
#[derive(Debug, Clone, Copy)]
struct Figure {
    name: &'static str,
    unit: Unit,
}

#[derive(Debug, Clone, Copy)]
enum Unit {
    /// A number of requests, or with `%` a share of the offered ones.
    Requests(fn(&Counts) -> u64),
    /// A latency.
    Time(fn(&RunReport) -> f64),
    /// Replies per second.
    Rate,
}

const FIGURES: [Figure; 9] = [
    Figure { name: "errors", unit: Unit::Requests(|c| c.failed() + c.dropped) },
    Figure { name: "timeouts", unit: Unit::Requests(|c| c.timeouts) },
    Figure { name: "misses", unit: Unit::Requests(|c| c.misses) },
    Figure { name: "throughput", unit: Unit::Rate },
    Figure { name: "mean", unit: Unit::Time(|run| run.latency.mean) },
    Figure { name: "p50", unit: Unit::Time(|run| run.latency.p50) },
    Figure { name: "p99", unit: Unit::Time(|run| run.latency.p99) },
    Figure { name: "p99.9", unit: Unit::Time(|run| run.latency.p999) },
    Figure { name: "max", unit: Unit::Time(|run| run.latency.max) },
];

/// The value of a limit.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Bound {
    /// An absolute value in the figure's unit.
    Value(f64),
    /// A share of the offered requests.
    Share(f64),
    /// A relative change compared with the other side.
    Change(f64),
}

/// A limit of `--fail-if`. The run fails if the figure exceeds it.
#[derive(Debug, Clone)]
pub struct Limit {
    text: String,
    figure: Figure,
    is_above: bool,
    bound: Bound,
}

impl FromStr for Limit {
    type Err = String;

    /// Parses `errors>0.1%`, `p99>5ms`, `throughput<10000` or, for `compare`, `p99>+10%`.
    fn from_str(text: &str) -> Result<Limit, String> {
        let names = || FIGURES.map(|figure| figure.name).join(", ");
        let wrong = || {
            format!(
                "expected a condition such as errors>0.1%, p99>5ms or throughput<10000; the metrics are {}",
                names()
            )
        };
        let at = text.find(['<', '>']).ok_or_else(wrong)?;
        let (name, value) = (text[..at].trim(), text[at + 1..].trim());
        let figure = *FIGURES.iter().find(|figure| figure.name == name).ok_or_else(wrong)?;
        let number = |text: &str| text.parse::<f64>().ok().filter(|n| n.is_finite()).ok_or_else(wrong);
        let bound = match (value.strip_suffix('%'), figure.unit) {
            (Some(change), _) if change.starts_with(['+', '-']) => Bound::Change(number(change)? / 100.0),
            (Some(share), Unit::Requests(_)) => Bound::Share(number(share)? / 100.0),
            (None, Unit::Time(_)) if value.ends_with('s') => {
                let limit: Duration = crate::parse::duration(value).map_err(|_| wrong())?;
                Bound::Value(limit.as_secs_f64() * 1e3)
            }
            (None, Unit::Rate) => Bound::Value(crate::parse::rate(value)?),
            (None, Unit::Requests(_)) => Bound::Value(number(value)?),
            _ => return Err(wrong()),
        };
        Ok(Limit { text: text.trim().into(), figure, is_above: text[at..].starts_with('>'), bound })
    }
}

impl Limit {
    /// Returns an error if the limit needs a second result to compare with.
    pub fn check_alone(&self) -> Result<(), String> {
        match self.bound {
            Bound::Change(_) => Err(format!("'{}' needs a baseline: use it with `compare`", self.text)),
            _ => Ok(()),
        }
    }

    /// Describes how `runs` violate the limit, if they do. Limits on failures apply to each run, others to the median.
    /// `before` are the runs to compare with.
    pub fn broken_by(&self, runs: &[&RunReport], before: &[&RunReport]) -> Option<String> {
        let value = |run: &&RunReport| match (self.figure.unit, self.bound) {
            (Unit::Requests(of), Bound::Share(_)) => {
                of(&run.counts) as f64 / run.counts.offered.max(1) as f64
            }
            (Unit::Requests(of), _) => of(&run.counts) as f64,
            (Unit::Time(of), _) => of(run),
            (Unit::Rate, _) => run.throughput,
        };
        let middle = |runs: &[&RunReport]| median(runs.iter().map(value).collect());
        let (found, limit) = match self.bound {
            Bound::Change(_) if before.is_empty() || middle(before) == 0.0 => return None,
            Bound::Change(limit) => (middle(runs) / middle(before) - 1.0, limit),
            Bound::Value(limit) | Bound::Share(limit) => match self.figure.unit {
                Unit::Requests(_) => (runs.iter().map(value).fold(0.0, f64::max), limit),
                _ => (middle(runs), limit),
            },
        };
        let is_broken = if self.is_above { found > limit } else { found < limit };
        let shown = match (self.bound, self.figure.unit) {
            (Bound::Change(_), _) => format!("{:+.1}%", found * 100.0),
            (Bound::Share(_), _) => format!("{:.3}%", found * 100.0),
            (_, Unit::Time(_)) => format!("{} ms", milliseconds((found * 1e6) as u64)),
            _ => count(found as u64),
        };
        is_broken.then(|| format!("{}: measured {shown}", self.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Findings;
    use crate::report::tests::sample_run;

    fn limit(text: &str) -> Limit {
        text.parse().unwrap_or_else(|e| panic!("{text}: {e}"))
    }

    #[test]
    fn limits_are_read_and_kept() {
        let mut run = sample_run(1000.0, 2.0); // 10,000 requests
        run.counts.answered -= 100;
        run.counts.timeouts = 100;
        let broken = |text: &str| limit(text).broken_by(&[&run], &[]);
        for text in ["errors>0.9%", "errors > 99", "p99>1ms", "throughput<2k", "max>1500us", "timeouts>0"] {
            assert!(broken(text).is_some(), "{text}");
        }
        for text in ["errors>1%", "errors>100", "p99>3ms", "throughput<1000", "misses>0", "p99>+1%"] {
            assert_eq!(broken(text), None, "{text}");
        }
        assert_eq!(broken("p99>1ms").unwrap(), "p99>1ms: measured 2.00 ms");
        for wrong in ["", "p99", "p99>5", "p99>5%", "p98>5ms", "errors>x", "errors>5ms", "throughput<5%"] {
            assert!(wrong.parse::<Limit>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn changes_are_against_the_other_side() {
        let (before, after) = (sample_run(1000.0, 2.0), sample_run(900.0, 2.4));
        let broken = |text: &str| limit(text).broken_by(&[&after], &[&before]).is_some();
        assert!(broken("p99>+15%") && !broken("p99>+25%"));
        assert!(broken("throughput<-5%") && !broken("throughput<-15%"));
    }

    #[test]
    fn a_run_that_fails_says_of_what() {
        let mut run = sample_run(100.0, 1.0); // 1000 requests
        assert!(problems(&run, &[]).is_empty());
        (run.counts.errors, run.counts.timeouts) = (600, 100);
        run.errors.insert("OOM".into(), 600);
        assert_eq!(problems(&run, &[]), ["70.0% of the requests failed: 600 OOM, 100 timeouts"]);
        assert!(problems(&run, &[limit("errors>80%")]).is_empty(), "the user's own limit stands above ours");
    }

    #[test]
    fn what_verify_finds_is_a_failure() {
        let found = |findings: Findings| {
            problems(&RunReport { verify: Some(findings), ..sample_run(100.0, 1.0) }, &[]).join("; ")
        };
        assert_eq!(found(Findings::default()), "");
        let bad = Findings { lost: 1, corrupt: 2, stale: 3, ..Findings::default() };
        assert!(
            found(bad.clone()).starts_with("1 keys lost")
                && found(bad).contains("; 3 reads returned an older")
        );
        assert_eq!(
            found(Findings { stale: 3, replicas_read: true, ..Findings::default() }),
            "",
            "replicas lag"
        );
    }
}
