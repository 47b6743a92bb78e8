//! The findings as text and as JSON.

use serde::Serialize;

use crate::finding::{Finding, Severity, State, Step};
use crate::goal::ServerSpec;
use crate::knobs::Knob;
use crate::machine::{cpus, nic};
use crate::root::MachineFiles;

/// A knob with its finding.
#[derive(Debug)]
pub struct Line {
    /// The knob.
    pub knob: &'static Knob,
    /// Its finding.
    pub finding: Finding,
}

/// The findings of all selected knobs, in the order of the knob table.
#[derive(Debug)]
pub struct Report {
    /// One line per knob.
    pub lines: Vec<Line>,
}

impl Line {
    /// The severity. `None` if no change is needed.
    pub fn severity(&self) -> Option<Severity> {
        match self.finding.state {
            State::Bad { severity, .. } => Some(severity),
            _ => None,
        }
    }

    /// The steps to change it.
    pub fn steps(&self) -> &[Step] {
        match &self.finding.state {
            State::Bad { steps, .. } => steps,
            _ => &[],
        }
    }

    fn want(&self) -> &str {
        match &self.finding.state {
            State::Bad { want, .. } => want,
            _ => "",
        }
    }

    /// The state as a word.
    fn status(&self) -> &'static str {
        match self.finding.state {
            State::Bad { severity: Severity::Critical, .. } => "critical",
            State::Bad { severity: Severity::High, .. } => "high",
            State::Bad { severity: Severity::Low, .. } => "low",
            State::Unseen => "not seen",
            State::Good => "fine",
            State::Absent => "not here",
        }
    }

    /// The position in a sorted table, worst first.
    fn rank(&self) -> u8 {
        match self.finding.state {
            State::Bad { severity, .. } => 2 - severity as u8,
            State::Unseen => 3,
            State::Good => 4,
            State::Absent => 5,
        }
    }
}

/// A line of the JSON output.
#[derive(Serialize)]
struct Row<'a> {
    knob: &'a str,
    status: &'a str,
    now: &'a str,
    want: &'a str,
    why: &'a str,
    guide: &'a str,
    steps: &'a [Step],
}

impl Report {
    /// Checks all `knobs`.
    pub fn look(
        root: &MachineFiles,
        goal: &ServerSpec,
        knobs: impl Iterator<Item = &'static Knob>,
    ) -> Report {
        Report { lines: knobs.map(|knob| Line { knob, finding: knob.look(root, goal) }).collect() }
    }

    /// The report with the steps that may be taken; see [`Knob::restrict`].
    pub fn restrict(mut self, root: &MachineFiles, named: &[String]) -> Report {
        self.lines.iter_mut().for_each(|line| line.knob.restrict(&mut line.finding, root, named));
        self
    }

    /// The highest severity.
    pub fn worst(&self) -> Option<Severity> {
        self.lines.iter().filter_map(Line::severity).max()
    }

    fn sorted(&self) -> Vec<&Line> {
        let mut lines: Vec<&Line> = self.lines.iter().collect();
        lines.sort_by_key(|line| line.rank());
        lines
    }

    /// Formats the report as a JSON array, worst first.
    pub fn json(&self) -> String {
        let row = |line: &&Line| {
            serde_json::to_value(Row {
                knob: line.knob.name,
                status: line.status(),
                now: &line.finding.now,
                want: line.want(),
                why: line.knob.why,
                guide: line.knob.guide,
                steps: line.steps(),
            })
        };
        let rows: Result<Vec<_>, _> = self.sorted().iter().map(row).collect();
        let text = rows.and_then(|rows| serde_json::to_string_pretty(&rows));
        text.expect("texts and lists are JSON") + "\n"
    }

    /// Formats the report as a table, worst first, with a summary. With `all`, it includes settings that need no
    /// change.
    pub fn table(&self, root: &MachineFiles, goal: &ServerSpec, all: bool) -> String {
        let mut lines = self.sorted();
        lines.retain(|line| all || !matches!(line.finding.state, State::Good | State::Absent));
        let mut rows = vec![["", "SETTING", "CURRENT", "RECOMMENDED", "REASON"]];
        rows.extend(
            lines
                .iter()
                .map(|line| [line.status(), line.knob.name, &line.finding.now, line.want(), line.knob.why]),
        );
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..4).map(width).collect();
        let mut text = format!("{}\n\n", heading(root, goal));
        if !lines.is_empty() {
            for row in &rows {
                let cells: String =
                    row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}  ")).collect();
                text += &format!("{}\n", format!("{cells}{}", row[4]).trim_end());
            }
            text += "\n";
        }
        text + &self.summary()
    }

    fn summary(&self) -> String {
        let count = |status: &str| self.lines.iter().filter(|line| line.status() == status).count();
        let mut text = format!(
            "{} critical, {} high, {} low; {} fine, {} not here, {} not seen.\n",
            count("critical"),
            count("high"),
            count("low"),
            count("fine"),
            count("not here"),
            count("not seen"),
        );
        if self.worst().is_some() {
            text += "Run 'ringmaster-tune plan' to see the changes. The guides in tuning/ explain each setting.\n";
        }
        text
    }
}

/// The heading: the server and the machine.
fn heading(root: &MachineFiles, goal: &ServerSpec) -> String {
    let card = match &goal.nic {
        None => "no network interface".to_owned(),
        Some(name) => {
            let driver = nic::driver(root, name).unwrap_or_else(|| "no driver".to_owned());
            format!("interface {name} ({driver})")
        }
    };
    let kernel = root.read("/proc/sys/kernel/osrelease").unwrap_or_else(|_| "(unknown version)".to_owned());
    let server =
        goal.pid.map_or(format!("no server found on port {}", goal.port), |pid| format!("server PID {pid}"));
    let cores = if goal.cores == 1 { "core" } else { "cores" };
    format!("{} {cores} on CPUs {}, {card}, Linux {kernel}; {server}", goal.cores, cpus::format(goal.cpus()))
}
