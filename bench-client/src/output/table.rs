//! The result as text for the terminal, 80 columns wide. Failures come first.

use std::fmt::Write;

use crate::report::{Percentiles, Report, Row, RunReport};
use crate::stats::Counts;
use crate::text::{count, percent, wrap};

/// Width of the name column.
const NAME_WIDTH: usize = 18;

/// Renders the whole report.
pub fn render(report: &Report) -> String {
    let mut out = String::new();
    if report.interrupted {
        out.push_str("INTERRUPTED: these are partial results\n");
    }
    report.problems.iter().for_each(|problem| out.push_str(&wrap(&format!("FAILED: {problem}"))));
    out.push_str(&header(report));
    for repeats in report.repeats() {
        out.push('\n');
        out.extend(repeats.spread().map(|spread| wrap(&spread)));
        out.push_str(&render_run(repeats.shown(), report.load.rate));
    }
    out
}

fn header(report: &Report) -> String {
    let load = &report.load;
    let pressure = match load.rate {
        Some(rate) => format!("open loop at {}/s", count(rate as u64)),
        None => "closed loop".into(),
    };
    let first = format!(
        "{} at {}, {pressure}, {} threads, {} connections, pipeline {}",
        report.server, report.target, load.threads, load.connections, load.pipeline,
    );
    wrap(&first) + &wrap(&format!("workload {}: {}", report.workload.0, report.workload.1))
}

/// Renders one run.
fn render_run(run: &RunReport, rate: Option<f64>) -> String {
    let throughput = count(run.throughput as u64);
    let mut out = wrap(&format!("{}: {throughput} requests/s over {:.1} s", run.label, run.seconds));
    if rate.is_some() {
        let c = &run.counts;
        let [offered, sent, answered, dropped] = [c.offered, c.sent, c.answered, c.dropped].map(count);
        out += &wrap(&format!("offered {offered}, sent {sent}, answered {answered}, dropped {dropped}"));
    }
    out.push('\n');
    out += &latency_table(run);
    out += &counters(&run.counts, run);
    out += &ranges(run);
    out += &verified(run);
    let g = &run.generator;
    out += &wrap(&format!(
        "generator: {} requests per CPU second, busiest thread {} busy, waited {} for a CPU",
        count(g.requests_per_cpu_second as u64),
        percent(g.busiest),
        percent(g.waited)
    ));
    for warning in &g.warnings {
        out += &wrap(&format!("! the generator was a bottleneck: {warning}"));
    }
    run.hints().iter().for_each(|hint| out += &wrap(&format!("! {hint}")));
    out
}

fn latency_table(run: &RunReport) -> String {
    let mut out = format!(
        "  {:<NAME_WIDTH$} {:>10} {:>6} {:>6} {:>6} {:>6} {:>6} {:>6} {:>6}\n",
        "latency in ms", "requests/s", "mean", "p50", "p90", "p99", "p99.9", "p99.99", "max"
    );
    let latency_name = if run.service.is_some() { "from intended time" } else { "all" };
    row(&mut out, latency_name, run.throughput, &run.latency);
    if let Some(service) = &run.service {
        row(&mut out, "service time", run.throughput, service);
    }
    for part in [&run.commands, &run.nodes] {
        if part.len() > 1 {
            part.iter().for_each(|Row { label, throughput, latency, .. }| {
                row(&mut out, label, *throughput, latency)
            });
        }
    }
    out.push('\n');
    out
}

fn row(out: &mut String, label: &str, throughput: f64, p: &Percentiles) {
    // Without a successful reply there is no latency. Showing 0 would be misleading.
    let ms = |value: f64| match p.count {
        0 => "-".into(),
        _ => crate::text::milliseconds((value * 1e6) as u64),
    };
    let mut name = label;
    if label.chars().count() > NAME_WIDTH {
        out.push_str(&wrap(&format!("  {label}")));
        name = "";
    }
    writeln!(
        out,
        "  {name:<NAME_WIDTH$} {:>10} {:>6} {:>6} {:>6} {:>6} {:>6} {:>6} {:>6}",
        count(throughput as u64),
        ms(p.mean),
        ms(p.p50),
        ms(p.p90),
        ms(p.p99),
        ms(p.p999),
        ms(p.p9999),
        ms(p.max)
    )
    .expect("writing to a string cannot fail");
}

/// Counters that are shown only if they are not zero.
fn counters(counts: &Counts, run: &RunReport) -> String {
    let named = [
        ("misses", counts.misses),
        ("MOVED", counts.moved),
        ("ASK", counts.ask),
        ("TRYAGAIN", counts.tryagain),
        ("CLUSTERDOWN or LOADING", counts.clusterdown),
        ("sent again", counts.retried),
        ("connections refused", counts.refused),
        ("lost with their connection", counts.lost),
        ("timeouts", counts.timeouts),
        ("errors", counts.errors),
    ];
    let mut out = String::new();
    let seen: Vec<String> =
        named.iter().filter(|(_, n)| *n > 0).map(|(name, n)| format!("{} {name}", count(*n))).collect();
    if !seen.is_empty() {
        out = wrap(&format!("counted: {}", seen.join(", ")));
    }
    if !run.errors.is_empty() {
        let kinds: Vec<String> = run.errors.iter().map(|(kind, n)| format!("{} {kind}", count(*n))).collect();
        out += &wrap(&format!("error replies: {}", kinds.join(", ")));
    }
    if counts.unfinished > 0 {
        let number = count(counts.unfinished);
        out += &wrap(&format!("in flight at the end and not counted: {number} requests"));
    }
    out
}

/// The findings of verify mode.
fn verified(run: &RunReport) -> String {
    let Some(f) = &run.verify else { return String::new() };
    let [acknowledged, waited, unknown] = [f.acknowledged, f.waited, f.unknown].map(count);
    let lines = [
        format!(
            "verified: {acknowledged} writes acknowledged, {waited} confirmed by WAIT, {unknown} without an \
             answer"
        ),
        format!(
            "read back {} keys: {} lost an acknowledged write, {} of these confirmed by WAIT; {} corrupt",
            count(f.checked),
            count(f.lost),
            count(f.lost_waited),
            count(f.corrupt)
        ),
        format!("checked {} reads: {} stale", count(f.reads), count(f.stale)),
    ];
    let mut out: String = lines.iter().map(|line| wrap(line)).collect();
    if f.unreadable > 0 {
        out.push_str(&format!("! {} keys could not be read back\n", count(f.unreadable)));
    }
    out
}

/// Slot ranges that were unavailable for some time.
fn ranges(run: &RunReport) -> String {
    let line = |range: &crate::report::RangeRow| {
        wrap(&format!(
            "slots {}-{} ({}): {} failed or had to wait, longest time without a success {:.0} ms",
            range.slots.0,
            range.slots.1,
            range.node,
            count(range.failed),
            range.unavailable_ms
        ))
    };
    run.ranges.iter().filter(|range| range.failed > 0).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{sample_report, sample_run};
    use crate::text::COLUMNS;

    #[test]
    fn lines_fit_a_terminal() {
        let mut report = sample_report();
        let mut run = sample_run(12_345_678.0, 123_456.0);
        run.service = Some(run.latency.clone());
        run.counts.clusterdown = 4_000_000;
        run.commands = ["GET", "a very long label of somebody's own command"]
            .map(|label| Row { label: label.into(), ..run.nodes[0].clone() })
            .to_vec();
        run.generator
            .warnings
            .push("a thread waited for a very long time for a CPU that it did not get".into());
        report
            .problems
            .push("99.0% of the requests failed: 1,000,000 ERR unknown command, 4 timeouts".into());
        report.runs = vec![run];
        let text = render(&report);
        assert!(text.lines().all(|line| line.chars().count() <= COLUMNS), "{text}");
    }

    #[test]
    fn what_failed_stands_first_and_has_no_latency() {
        let mut report = sample_report();
        report.problems.push("all is lost".into());
        report.runs[0].latency.count = 0;
        let text = render(&report);
        assert!(text.starts_with("FAILED: all is lost\n") && !text.contains("2.00"), "{text}");
    }
}
