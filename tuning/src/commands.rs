//! Runs the commands.

use std::fs;
use std::path::Path;
use std::process::ExitCode;

use crate::apply;
use crate::cli::{Cli, Command, Target};
use crate::console;
use crate::finding::Severity;
use crate::goal::ServerSpec;
use crate::journal;
use crate::measure;
use crate::report::Report;
use crate::root::MachineFiles;
use crate::script;
use crate::size::constants::Constants;
use crate::size::plan;

/// Exit code: no changes needed.
const FINE: u8 = 0;
/// Exit code: some settings could be improved.
const ADVICE: u8 = 1;
/// Exit code: a setting is critical.
const CRITICAL: u8 = 2;

/// Runs a command and returns its exit code.
///
/// # Errors
/// A message for the user.
pub fn execute(cli: Cli) -> Result<ExitCode, String> {
    match cli.command {
        Command::Check { target, all, json } => {
            let (root, goal) = open(&target)?;
            let report = Report::look(&root, &goal, target.knobs());
            console::show(&if json { report.json() } else { report.table(&root, &goal, all) });
            Ok(exit_code(&report))
        }
        Command::Plan { target, undo, out } => {
            let (root, goal) = open(&target)?;
            let report = Report::look(&root, &goal, target.knobs()).restrict(&root, &target.only);
            let forth = script::apply(&root, &report);
            let back = script::undo(&root, report.lines.iter().map(|line| (line.knob, line.steps())));
            match out {
                Some(folder) => write_both(&forth, &back, &folder)?,
                None if undo => console::show(&back),
                None => console::show(&forth),
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Apply { target, yes, undo } => {
            let (root, goal) = open(&target)?;
            let knobs = target.knobs();
            let whole = if yes {
                apply::run(&root, &goal, knobs, &target.only, undo)?
            } else {
                apply::dry_run(&Report::look(&root, &goal, knobs).restrict(&root, &target.only))
            };
            Ok(ExitCode::from(if whole { FINE } else { ADVICE }))
        }
        Command::Size(size) => {
            let constants = Constants::open(size.constants.as_deref())?;
            let demand = size.demand();
            if let Some(warning) = demand.warning() {
                console::note(&format!("ringmaster-tune: warning: {warning}\n"));
            }
            let plan = plan::plan(&constants, &demand);
            console::show(&if size.json { plan.json() } else { plan.text(&constants) });
            Ok(ExitCode::SUCCESS)
        }
        Command::Measure { server, port } => {
            let constants = measure::run(&server, port)?;
            console::show(&toml::to_string(&constants).map_err(|e| e.to_string())?);
            Ok(ExitCode::SUCCESS)
        }
        Command::Record { target } => {
            let (root, goal) = open(&target)?;
            let report = Report::look(&root, &goal, target.knobs()).restrict(&root, &[]);
            // A plan that is made from the recording needs the journal too.
            report.lines.iter().for_each(|line| drop(journal::read(&root, line.knob)));
            console::show(&root.recording());
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn open(target: &Target) -> Result<(MachineFiles, ServerSpec), String> {
    let root = MachineFiles::open(&target.root)?;
    let goal = target.wish()?.on(&root)?;
    Ok((root, goal))
}

fn exit_code(report: &Report) -> ExitCode {
    ExitCode::from(match report.worst() {
        None => FINE,
        Some(Severity::Low | Severity::High) => ADVICE,
        Some(Severity::Critical) => CRITICAL,
    })
}

fn write_both(forth: &str, back: &str, folder: &Path) -> Result<(), String> {
    fs::create_dir_all(folder).map_err(|e| format!("cannot create {}: {e}", folder.display()))?;
    for (name, text) in [("apply.sh", forth), ("undo.sh", back)] {
        let path = folder.join(name);
        fs::write(&path, text).map_err(|e| format!("cannot write {}: {e}", path.display()))?;
        console::show(&format!("{}\n", path.display()));
    }
    Ok(())
}
