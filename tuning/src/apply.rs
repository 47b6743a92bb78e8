//! Applies the changes, knob by knob. Each knob is checked immediately before and after its change.
//!
//! The check before is needed because a change may require others: more queues mean more interrupts to assign. After
//! each step, the script that undoes all steps so far is written again.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::console;
use crate::finding::{State, Step};
use crate::goal::ServerSpec;
use crate::journal::{self, FOLDER};
use crate::knobs::Knob;
use crate::machine::limits;
use crate::report::Report;
use crate::root::MachineFiles;
use crate::script;

/// Prints what would be changed. Returns true if nothing has to be.
pub fn dry_run(report: &Report) -> bool {
    for line in report.lines.iter().filter(|line| !line.steps().is_empty()) {
        console::show(&format!("{}: {}\n", line.knob.name, line.finding.now));
        line.steps().iter().for_each(|step| console::show(&format!("    {}\n", describe(step))));
    }
    console::show("Dry run: nothing was changed. Add --yes to apply the changes.\n");
    report.worst().is_none()
}

/// Applies the changes. Returns whether everything that could be changed is now correct.
///
/// # Errors
/// The program does not run as root, or the undo script cannot be written.
pub fn run(
    root: &MachineFiles,
    goal: &ServerSpec,
    knobs: impl Iterator<Item = &'static Knob>,
    named: &[String],
    undo: Option<PathBuf>,
) -> Result<bool, String> {
    if root.is_here() && !is_root(root) {
        return Err("apply --yes requires root".to_owned());
    }
    let undo = undo.map_or_else(new_undo_file, Ok)?;
    let knobs: Vec<&Knob> = knobs.collect();
    keep(&undo, root, &knobs)?;
    let (mut changed, mut whole) = (false, true);
    for knob in &knobs {
        let mut finding = knob.look(root, goal);
        knob.restrict(&mut finding, root, named);
        let State::Bad { steps, .. } = finding.state else { continue };
        console::show(&format!("{}:\n", knob.name));
        for step in steps {
            match perform(root, &step) {
                Ok(()) => {
                    console::show(&format!("    done     {}\n", describe(&step)));
                    changed = true;
                    note(root, knob, &step)?;
                    keep(&undo, root, &knobs)?;
                }
                Err(why) => console::show(&format!("    NOT DONE {}: {why}\n", describe(&step))),
            }
        }
        let after = knob.look(root, goal);
        whole &= after.state == State::Good;
        console::show(&format!("    now      {}\n", after.now));
    }
    match changed {
        false => console::show("Nothing was changed.\n"),
        true => console::show(&format!("To undo the changes, run: sh {}\n", undo.display())),
    }
    Ok(whole)
}

fn describe(step: &Step) -> String {
    match step {
        Step::Hand(text) => format!("manual step: {text}"),
        step => script::change(step).unwrap_or_default(),
    }
}

fn perform(root: &MachineFiles, step: &Step) -> Result<(), String> {
    match step {
        Step::Write { path, value, .. } => root.write(path, value).map_err(|e| e.to_string()),
        Step::Run { .. } if !root.is_here() => Err("commands cannot be run with --root".to_owned()),
        Step::Run { change, .. } => {
            let output = Command::new("sh").args(["-c", change]).output().map_err(|e| e.to_string())?;
            let errors = String::from_utf8_lossy(&output.stderr);
            if output.status.success() { Ok(()) } else { Err(errors.trim().replace('\n', "; ")) }
        }
        Step::Hand(_) => Err("it cannot be automated".to_owned()),
    }
}

fn is_root(root: &MachineFiles) -> bool {
    // The fields are the real, effective, saved and file system user ID.
    let ids = limits::status(root, "/proc/self", "Uid").unwrap_or_default();
    ids.split_whitespace().nth(1) == Some("0")
}

fn new_undo_file() -> Result<PathBuf, String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs());
    fs::create_dir_all(FOLDER).map_err(|e| format!("cannot create {FOLDER}: {e}"))?;
    Ok(Path::new(FOLDER).join(format!("undo-{now}.sh")))
}

fn note(root: &MachineFiles, knob: &Knob, step: &Step) -> Result<(), String> {
    let back = script::back(step).unwrap_or_default();
    journal::add(root, knob, &back).map_err(|e| {
        format!("stopped, because {FOLDER} cannot be written: {e}. To undo the last step, run: {back}")
    })
}

fn keep(undo: &Path, root: &MachineFiles, knobs: &[&Knob]) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("stopped, because {} cannot be written: {e}", undo.display());
    fs::write(undo, script::undo(root, knobs.iter().map(|knob| (*knob, &[][..])))).map_err(failed)?;
    fs::set_permissions(undo, fs::Permissions::from_mode(0o700)).map_err(failed)
}
