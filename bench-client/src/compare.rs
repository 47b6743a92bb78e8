//! `compare A.json B.json`: ratios of the results with their confidence intervals.
//!
//! Two runs of the same configuration never give the same result, and the seconds of one run are more alike than
//! separate runs are. A test that treated seconds as independent samples would report the normal drift of a machine as
//! a difference. So the samples are whole runs (`--repeat`, or files given alternately). The test is that of Mann and
//! Whitney, which needs no normal distribution and is robust against a single bad run ([`spread`]). If a side has fewer
//! than [`spread::SAMPLES_MIN`] runs, each run is divided into a few long parts to reach that number. The variation
//! between runs is then unknown, and the output says so.

pub mod page;
mod spread;

use std::path::{Path, PathBuf};

use crate::report::{FORM, Percentiles, Point, Report, RunReport};
use crate::stats::median;
use crate::text::{count, wrap};
use crate::unicode;
use crate::verdict::{Limit, problems};
use spread::{Ratio, SAMPLES_MIN, ratio};

/// Minimum length of such a part, in whole seconds.
const PART_SECONDS_MIN: usize = 2;

/// The result of comparing B with A.
#[derive(Debug, Default, serde::Serialize)]
pub struct Comparison {
    /// Failures of either side, and the limits that B breaks.
    failed: Vec<String>,
    /// What A and B are.
    sides: Vec<String>,
    warnings: Vec<String>,
    /// For each label: the table of figures, and the median run of each side.
    parts: Vec<(String, [RunReport; 2])>,
}

impl Comparison {
    /// Whether neither side had failures and B is within the limits.
    pub fn is_good(&self) -> bool {
        self.failed.is_empty()
    }

    /// Renders it for the terminal.
    pub fn text(&self) -> String {
        let mut out = String::new();
        for (mark, lines) in [("FAILED: ", &self.failed), ("", &self.sides), ("! ", &self.warnings)] {
            out.extend(lines.iter().map(|line| wrap(&format!("{mark}{line}"))));
        }
        out.extend(self.parts.iter().map(|(figures, [a, _])| format!("\n{}\n{figures}", a.label)));
        out
    }
}

/// Reads the files, given alternately (A, B, A, B, ...), and compares the two sides.
pub fn compare(files: &[PathBuf], limits: &[Limit]) -> Result<Comparison, String> {
    if !files.len().is_multiple_of(2) {
        return Err(
            "give the files in alternating order: A.json B.json, or A1.json B1.json A2.json B2.json ..."
                .into(),
        );
    }
    let reports = files.iter().map(|file| read(file)).collect::<Result<Vec<_>, _>>()?;
    let side = |first: usize| reports.iter().skip(first).step_by(2).collect::<Vec<_>>();
    let mut comparison = compare_sides(&side(0), &side(1), limits)?;
    for (first, line) in comparison.sides.iter_mut().enumerate() {
        let names: Vec<_> = files.iter().skip(first).step_by(2).map(|file| file.to_string_lossy()).collect();
        *line += &format!(", from {}", names.join(", "));
    }
    Ok(comparison)
}

/// Reads a report written by `--json`.
fn read(path: &Path) -> Result<Report, String> {
    let failed = |e: &dyn std::fmt::Display| format!("{}: {e}", path.display());
    let text = unicode::read(path).map_err(|e| failed(&e))?;
    let report: Report = serde_json::from_str(&text)
        .map_err(|e| failed(&format!("not a --json result of a run or a replay ({e})")))?;
    if report.form != FORM {
        return Err(failed(&format!(
            "has format version {}, but this program reads version {FORM}",
            report.form
        )));
    }
    Ok(report)
}

/// Compares B with A. Neither side is empty.
fn compare_sides(a: &[&Report], b: &[&Report], limits: &[Limit]) -> Result<Comparison, String> {
    let mut out = Comparison::default();
    for (name, side) in [("A", a), ("B", b)] {
        out.sides.push(format!("{name}: {} ({})", side[0].server, side[0].date));
        for run in side.iter().flat_map(|report| &report.runs) {
            let found = problems(run, limits).into_iter();
            out.failed.extend(found.map(|problem| format!("{name}, {}: {problem}", run.label)));
        }
        if side.iter().any(|report| report.interrupted) {
            out.warnings.push(format!("{name} was interrupted"));
        }
    }
    for (what, in_a, in_b) in differences(a[0], b[0]) {
        out.warnings.push(format!("different {what}: {in_a} | {in_b}"));
    }
    let mut labels: Vec<&str> = Vec::new();
    for run in a.iter().flat_map(|report| &report.runs) {
        let in_b = || b.iter().any(|report| report.runs.iter().any(|other| other.label == run.label));
        if !labels.contains(&&run.label[..]) && in_b() {
            labels.push(&run.label);
        }
    }
    if labels.is_empty() {
        return Err("the two sides have no run in common".into());
    }
    for label in labels {
        let runs = |side: &[&'_ Report]| -> Vec<RunReport> {
            side.iter().flat_map(|report| &report.runs).filter(|run| run.label == label).cloned().collect()
        };
        let (a, b) = (runs(a), runs(b));
        let [before, after] = [&a, &b].map(|runs| runs.iter().collect::<Vec<_>>());
        let broken = limits.iter().filter_map(|limit| limit.broken_by(&after, &before));
        out.failed.extend(broken.map(|text| format!("B, {label}: {text}")));
        let figures = compare_runs(&a, &b) + &compare_commands(&a, &b);
        out.parts.push((figures, [a, b].map(median_run)));
    }
    Ok(out)
}

fn median_run(mut runs: Vec<RunReport>) -> RunReport {
    runs.sort_by(|a, b| a.throughput.total_cmp(&b.throughput));
    runs.swap_remove(runs.len() / 2)
}

fn differences(a: &Report, b: &Report) -> Vec<(&'static str, String, String)> {
    let load = |r: &Report| {
        let l = &r.load;
        let rate = match l.rate {
            None => "closed loop".into(),
            Some(rate @ ..10.0) => format!("{rate:.2}/s"),
            Some(rate) => format!("{}/s", count(rate.round() as u64)),
        };
        format!("{} threads, {} connections, pipeline {}, {rate}", l.threads, l.connections, l.pipeline)
    };
    let machine = |r: &Report| format!("{} x {}, Linux {}", r.machine.cpus, r.machine.cpu, r.machine.kernel);
    let workload = |r: &Report| r.workload.0.clone();
    let all = [
        ("workload", workload(a), workload(b)),
        ("load", load(a), load(b)),
        ("machine", machine(a), machine(b)),
    ];
    all.into_iter().filter(|(_, in_a, in_b)| in_a != in_b).collect()
}

/// A figure to compare: its name, and how to get its value for a run and for one second.
struct Figure {
    name: &'static str,
    /// The quantile that it belongs to, such as 0.99 for p99.
    share: f64,
    /// How late the generator itself was at this quantile.
    lag: fn(&RunReport) -> f64,
    of_run: fn(&RunReport) -> f64,
    of_second: fn(&Point) -> f64,
    more_is_better: bool,
}

const FIGURES: [Figure; 4] = [
    Figure {
        name: "requests/s",
        share: 0.5,
        lag: |_| 0.0,
        of_run: |run| run.throughput,
        of_second: |p| p.answered as f64,
        more_is_better: true,
    },
    Figure {
        name: "p50 ms",
        share: 0.5,
        lag: |run| run.generator.lag_p50,
        of_run: |run| run.latency.p50,
        of_second: |p| p.p50,
        more_is_better: false,
    },
    Figure {
        name: "p99 ms",
        share: 0.99,
        lag: |run| run.generator.lag_p99,
        of_run: |run| run.latency.p99,
        of_second: |p| p.p99,
        more_is_better: false,
    },
    Figure {
        name: "max ms",
        share: 1.0,
        lag: |run| run.generator.lag_p99,
        of_run: |run| run.latency.max,
        of_second: |p| p.max,
        more_is_better: false,
    },
];

impl Figure {
    fn text(&self, value: f64) -> String {
        if self.more_is_better { count(value as u64) } else { format!("{value:.3}") }
    }

    /// Whether the generators themselves may have caused a difference between the two sides. A closed loop is affected
    /// by any disturbance. An open loop knows how late it was, so this only matters if the lateness can explain the
    /// difference.
    fn is_disturbed(&self, a: &[RunReport], b: &[RunReport]) -> bool {
        let middle = |runs: &[RunReport], of: fn(&RunReport) -> f64| median(runs.iter().map(of).collect());
        let difference = |of| (middle(b, of) - middle(a, of)).abs();
        let is_spoiled = |run: &RunReport| match run.service {
            Some(_) => run.generator.distorts(self.share),
            None => !run.generator.warnings.is_empty(),
        };
        a.iter().chain(b).any(is_spoiled) || difference(self.lag) > 0.5 * difference(self.of_run)
    }

    /// The independent samples of a side: its runs, or parts of them if there are too few runs.
    fn samples(&self, runs: &[RunReport]) -> Vec<f64> {
        if runs.len() >= SAMPLES_MIN {
            return runs.iter().map(self.of_run).collect();
        }
        let parts = SAMPLES_MIN.div_ceil(runs.len());
        let part = |points: &[Point]| median(points.iter().map(self.of_second).collect());
        let of_run = |run: &RunReport| -> Vec<f64> {
            let seconds = whole_seconds(run);
            let size = seconds.len() / parts;
            if size < PART_SECONDS_MIN { Vec::new() } else { seconds.chunks_exact(size).map(part).collect() }
        };
        runs.iter().flat_map(of_run).collect()
    }
}

fn compare_runs(a: &[RunReport], b: &[RunReport]) -> String {
    let has_failed = a.iter().chain(b).any(|run| !problems(run, &[]).is_empty());
    let mut any_disturbed = false;
    let mut out = format!(
        "  {:<10} {:>10} {:>10} {:>7}  {:<16} verdict\n",
        "median of",
        heading("A", a),
        heading("B", b),
        "B/A",
        "range"
    );
    for figure in &FIGURES {
        let middle = |runs: &[RunReport]| median(runs.iter().map(figure.of_run).collect());
        let found = ratio(&figure.samples(a), &figure.samples(b));
        let whole = middle(b) / middle(a).max(f64::MIN_POSITIVE);
        // The medians of parts do not see a few bad seconds, which the figure of the whole run does.
        let is_uneven = a.len().min(b.len()) < SAMPLES_MIN
            && found.as_ref().is_some_and(|parts| !(parts.low / 1.25..=parts.high * 1.25).contains(&whole));
        let found = found.filter(|_| !is_uneven).map(|ratio| ratio.including(whole));
        let range = found.as_ref().map_or(String::new(), |r| format!("{:.3} to {:.3}", r.low, r.high));
        let verdict = match has_failed {
            true => "one side failed",
            false if is_uneven => "uneven, repeat it",
            false => verdict(found.as_ref(), figure.more_is_better, figure.is_disturbed(a, b)),
        };
        any_disturbed |= verdict == UNTRUSTED;
        out.push_str(&format!(
            "  {:<10} {:>10} {:>10} {whole:>7.3}  {range:<16} {verdict}\n",
            figure.name,
            figure.text(middle(a)),
            figure.text(middle(b)),
        ));
    }
    if any_disturbed {
        out.push_str(&wrap(&format!(
            "  ! {UNTRUSTED}: a generator was a bottleneck, or its lag explains the difference"
        )));
    }
    if a.len().min(b.len()) < SAMPLES_MIN {
        out.push_str(&wrap(&format!(
            "  ! ranges are estimated within runs; the variation between runs requires {SAMPLES_MIN} or more \
             (--repeat)"
        )));
    }
    out
}

fn heading(side: &str, runs: &[RunReport]) -> String {
    format!("{side}: {} run{}", runs.len(), if runs.len() == 1 { "" } else { "s" })
}

/// Compares the latencies of each command that both sides ran, as medians over all runs.
fn compare_commands(a: &[RunReport], b: &[RunReport]) -> String {
    let names = a[0].commands.iter().map(|row| &row.label);
    let rows = names.filter_map(|name| {
        let middle = |runs: &[RunReport], of: fn(&Percentiles) -> f64| {
            let row =
                |run: &RunReport| run.commands.iter().find(|row| row.label == *name).map(|r| of(&r.latency));
            let values: Vec<f64> = runs.iter().filter_map(row).collect();
            (!values.is_empty()).then(|| format!("{:>10.3}", median(values)))
        };
        let figures =
            [middle(a, |p| p.p50)?, middle(b, |p| p.p50)?, middle(a, |p| p.p99)?, middle(b, |p| p.p99)?];
        Some(format!("  {name:<22} {}\n", figures.join(" ")))
    });
    let rows: Vec<String> = rows.collect();
    if a[0].commands.len() < 2 || rows.is_empty() {
        return String::new();
    }
    let [p50_a, p50_b, p99_a, p99_b] = ["p50 A", "p50 B", "p99 A", "p99 B"];
    format!("  {:<22} {p50_a:>10} {p50_b:>10} {p99_a:>10} {p99_b:>10}\n{}", "ms by command", rows.concat())
}

const UNTRUSTED: &str = "not to be trusted";

/// The verdict on a ratio. `disturbed` means that a generator was a bottleneck, so that the difference may not come
/// from the server.
fn verdict(ratio: Option<&Ratio>, more_is_better: bool, disturbed: bool) -> &'static str {
    match ratio {
        None => "too short to judge",
        Some(ratio) if ratio.is_noise() => "noise",
        _ if disturbed => UNTRUSTED,
        Some(ratio) if (ratio.low > 1.0) == more_is_better => "better",
        _ => "worse",
    }
}

/// The complete seconds of a run. The last second is usually incomplete, and later ones only contain late failures.
fn whole_seconds(run: &RunReport) -> &[Point] {
    let last = run.timeline.len().saturating_sub(1);
    &run.timeline[..last.min(run.seconds.round() as usize)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;
    use crate::report::tests::{sample_report, sample_run};

    fn render(a: &[&Report], b: &[&Report], limits: &[Limit]) -> Result<(String, bool), String> {
        compare_sides(a, b, limits).map(|comparison| (comparison.text(), comparison.is_good()))
    }

    #[test]
    fn text_and_page_show_both_sides_with_rounded_rates() {
        let (mut a, mut b) = (sample_report(), sample_report());
        (a.load.rate, b.load.rate) = (Some(81_234.567_89), Some(1.0 / 3.0));
        (b.server, b.runs) = ("<b>new".into(), vec![sample_run(2000.0, 1.0)]);
        let comparison = compare_sides(&[&a], &[&b], &["p99>0.5ms".parse().unwrap()]).unwrap();
        let (text, page) = (comparison.text(), page::render(&comparison));
        let shown = page.split("<script").next().unwrap();
        for words in ["81,235/s", "0.33/s", "1,000      2,000   2.000", "better", "B, GET: "] {
            assert!(text.contains(words) && shown.contains(words), "{words}: {text}");
        }
        assert_eq!(shown.matches("<polyline class='second'").count(), 3);
        assert!(shown.contains("B: &lt;b&gt;new") && !page.contains("<b>new"));
    }

    /// A run whose rate varies randomly around `rate`, by this share at most.
    fn run(rate: f64, wobble: f64) -> RunReport {
        let mut run = sample_run(rate, 1.0);
        let mut random = Random::of(5, rate as u64);
        for point in &mut run.timeline {
            point.answered = (rate * (1.0 + (2.0 * random.unit() - 1.0) * wobble)) as u64;
        }
        run
    }

    /// A run that slows down steadily, by `drift` in total.
    fn drifting(rate: f64, drift: f64) -> RunReport {
        let mut run = sample_run(rate, 1.0);
        let last = run.timeline.len() as f64 - 1.0;
        for (second, point) in run.timeline.iter_mut().enumerate() {
            point.answered = (rate * (1.0 + drift * (0.5 - second as f64 / last))) as u64;
        }
        run
    }

    fn judged(a: &[RunReport], b: &[RunReport]) -> String {
        let text = compare_runs(a, b);
        text.lines().find(|line| line.contains("requests/s")).unwrap().to_string()
    }

    #[test]
    fn a_difference_within_the_wobble_is_noise() {
        assert!(judged(&[run(100_000.0, 0.1)], &[run(102_000.0, 0.1)]).ends_with("noise"));
        assert!(judged(&[run(100_000.0, 0.001)], &[run(110_000.0, 0.001)]).ends_with("better"));
        assert!(judged(&[run(100_000.0, 0.001)], &[run(90_000.0, 0.001)]).ends_with("worse"));
    }

    /// A test that treated seconds as independent would see a difference here.
    #[test]
    fn a_drift_is_noise() {
        assert!(judged(&[drifting(100_000.0, 0.2)], &[drifting(92_000.0, 0.2)]).ends_with("noise"));
        assert!(judged(&[drifting(100_000.0, 0.2)], &[drifting(60_000.0, 0.2)]).ends_with("worse"));
    }

    #[test]
    fn a_stall_of_one_second_is_no_noise() {
        let (steady, mut stalled) = (run(1000.0, 0.0), run(1000.0, 0.0));
        stalled.latency.p99 *= 4.0;
        let text = compare_runs(&[steady], &[stalled]);
        assert!(
            text.lines()
                .any(|line| line.contains("p99") && line.contains("4.000") && line.contains("uneven")),
            "{text}"
        );
    }

    #[test]
    fn repeated_runs_are_the_samples() {
        let side = |rates: [f64; 5]| rates.map(|rate| run(rate, 0.001)).to_vec();
        let a = side([100e3, 104e3, 97e3, 101e3, 99e3]);
        // Each run is steady, so that any two of them would look different.
        assert!(judged(&a, &side([98e3, 95e3, 103e3, 100e3, 96e3])).ends_with("noise"));
        assert!(judged(&a, &side([110e3, 112e3, 108e3, 111e3, 109e3])).ends_with("better"));
        // A single disturbed run does not hide the difference that the others show.
        assert!(judged(&a, &side([110e3, 112e3, 108e3, 111e3, 50e3])).ends_with("noise"));
        let more = [110e3, 112e3, 108e3, 111e3, 109e3, 113e3, 110e3, 50e3].map(|rate| run(rate, 0.001));
        assert!(judged(&[a.clone(), a].concat(), &more).ends_with("better"));
    }

    #[test]
    fn the_ratio_is_that_of_the_figures_beside_it() {
        let side = |rates: [f64; 5]| rates.map(|rate| run(rate, 0.0));
        let (a, b) =
            (side([800.0, 900.0, 1000.0, 2000.0, 3000.0]), side([500.0, 600.0, 1100.0, 1200.0, 1300.0]));
        let text = compare_runs(&a, &b);
        assert!(text.contains("A: 5 runs  B: 5 runs") && text.contains("1,000      1,100   1.100"), "{text}");
    }

    #[test]
    fn a_disturbed_run_proves_nothing() {
        let mut disturbed = run(80_000.0, 0.001);
        disturbed.generator.warnings.push("waited for a CPU".into());
        let line = judged(&[run(100_000.0, 0.001)], &[disturbed]);
        assert!(line.contains("not to be trusted"), "{line}");
    }

    /// Constant lateness affects both sides equally, so a difference caused by the server remains visible.
    #[test]
    fn an_open_loop_is_disturbed_only_by_what_explains_the_difference() {
        let side = |p50: f64, lag: f64| {
            let mut run = sample_run(5000.0, p50);
            run.service = Some(run.latency.clone());
            (run.generator.lag_p50, run.generator.lag_p99) = (lag, 9.0);
            run.generator.warnings.push("p99 is more its own lateness".into());
            vec![run; 4]
        };
        let p50 = |text: String| text.lines().find(|line| line.contains("p50")).unwrap().to_string();
        assert!(p50(compare_runs(&side(0.1, 0.06), &side(0.2, 0.06))).ends_with("worse"));
        assert!(p50(compare_runs(&side(0.1, 0.02), &side(0.2, 0.11))).ends_with(UNTRUSTED));
    }

    #[test]
    fn a_failed_side_is_said_first_and_not_compared() {
        let (a, mut b) = (sample_report(), sample_report());
        (b.runs[0].counts.errors, b.runs[0].latency.count) = (b.runs[0].counts.answered, 0);
        let (text, is_good) = render(&[&a], &[&b], &[]).unwrap();
        assert!(!is_good && text.starts_with("FAILED: B, GET: 100.0% of the requests failed"), "{text}");
        assert_eq!(text.matches("one side failed").count(), 4, "{text}");
        let limits = ["p99>1ms".parse().unwrap()];
        assert!(!render(&[&a], &[&a], &limits).unwrap().1 && render(&[&a], &[&a], &[]).unwrap().1);
    }

    #[test]
    fn commands_of_a_mix_stand_beside_each_other() {
        let side = |latency: f64| {
            let mut run = sample_run(1000.0, latency);
            let row = |name: &str| crate::report::Row { label: name.into(), ..run.nodes[0].clone() };
            run.commands = vec![row("GET"), row("SET")];
            [run]
        };
        let text = compare_commands(&side(1.0), &side(3.0));
        assert!(
            text.contains("SET                         1.000      3.000      1.000      3.000"),
            "{text}"
        );
        assert_eq!(compare_commands(&[sample_run(1.0, 1.0)], &side(1.0)), "");
    }

    #[test]
    fn short_runs_are_not_judged() {
        let mut short = run(100_000.0, 0.01);
        short.timeline.truncate(3);
        assert!(judged(&[short.clone()], &[short]).ends_with("too short to judge"));
    }

    #[test]
    fn runs_are_paired_by_their_label() {
        let (mut a, mut b) = (sample_report(), sample_report());
        a.runs.push(RunReport { label: "SET".into(), ..run(1000.0, 0.0) });
        b.runs.push(RunReport { label: "PING".into(), ..run(1000.0, 0.0) });
        let (text, is_good) = render(&[&a], &[&b], &[]).unwrap();
        assert!(is_good, "{text}");
        assert!(text.contains("\nGET\n") && !text.contains("SET") && !text.contains("PING"), "{text}");
        b.runs.remove(0);
        assert!(render(&[&a], &[&b], &[]).is_err());
    }
}
