//! Applies a change of settings or users: to all machines that were reached, or to none.

use clap::Args;
use client::{Admin, Value};

use super::{Machines, Setup, Words, send, text, words};
use crate::Result;
use crate::cli::Consent;
use crate::console::{agrees, report, unchanged};
use crate::survey::Session;

#[derive(Args, Clone, Copy)]
pub struct Options {
    /// Do not write the configuration files or ACL files. The change then ends with a restart.
    #[arg(long)]
    pub no_persist: bool,
    /// Also if the change evicts keys, ends persistence, or locks out replicas.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub consent: Consent,
}

/// What one machine has to do.
#[derive(Default)]
pub struct Edit {
    /// What changes, for the plan.
    pub summary: Vec<String>,
    /// What it would break, as sentences.
    pub harm: Vec<String>,
    /// Each command, and the one that takes it back.
    pub steps: Vec<(Words, Words)>,
    /// The commands that write its files.
    pub saves: Vec<Words>,
}

/// Shows what changes on each machine. Returns whether to go on.
pub(super) fn propose(
    machines: &Machines,
    summaries: impl Iterator<Item = String>,
    consent: Consent,
) -> Result<bool> {
    let mut changes = serde_json::Map::new();
    for (setup, summary) in machines.reached.iter().zip(summaries) {
        say!("{}: {}", setup.address, if summary.is_empty() { "no change" } else { &summary });
        changes.extend((!summary.is_empty()).then(|| (setup.address.to_string(), summary.into())));
    }
    machines.missed.iter().for_each(|(name, _)| say!("{name}: not reached"));
    report("changes", changes);
    agrees(consent)
}

pub(super) fn say_done(machines: &Machines) {
    if machines.missed.is_empty() {
        say!("Done.");
    }
}

/// # Errors
/// The user of this connection may not run `command`. One who may not ask finds out later.
pub fn check_permission(admin: &mut Admin, command: &Words) -> Result<()> {
    let Value::Bulk(user) = admin.try_call(&["ACL", "WHOAMI"])? else { return Ok(()) };
    match send(admin, &[words(&[&b"ACL"[..], b"DRYRUN", &user]), command.clone()].concat()) {
        Ok(Value::Bulk(why)) => Err(format!("{}: {}", admin.address(), text(&why))),
        _ => Ok(()),
    }
}

/// Carries out what `plan` returns for each machine. Returns false after a dry run.
pub(super) fn apply(
    session: &Session,
    machines: &Machines,
    options: Options,
    plan: impl Fn(&Setup) -> Result<Edit>,
) -> Result<bool> {
    let prepare = |setup: &Setup| {
        let mut edit = plan(setup).map_err(|why| format!("{}: {why}", setup.address))?;
        if !edit.harm.is_empty() && !options.force {
            return Err(format!("{}: {} To do it anyway, add --force.", setup.address, edit.harm.join(" ")));
        }
        if options.no_persist {
            edit.saves.clear();
        } else if edit.saves.is_empty() {
            say!("Warning: {} has no configuration file, so a restart undoes the change.", setup.address);
        }
        // This connection stays logged in when its password changes.
        let mut admin = session.connect(&setup.address, session.patience)?;
        let mut commands = edit.steps.iter().map(|(command, _)| command).chain(&edit.saves);
        commands.try_for_each(|command| check_permission(&mut admin, command))?;
        Ok((admin, edit))
    };
    let mut edits: Vec<_> = machines.reached.iter().map(prepare).collect::<Result<_>>().map_err(unchanged)?;
    if !propose(machines, edits.iter().map(|(_, edit)| edit.summary.join(", ")), options.consent)? {
        return Ok(false);
    }
    // Only writing a file shows that it can be written.
    save(&mut edits)
        .map_err(|why| unchanged(format!("{why}\nTo change only the running servers, add --no-persist.")))?;
    run_steps(&mut edits)?;
    save(&mut edits).map_err(|why| {
        format!("{why}\nThe change is in effect, but not saved. Run the same command again.")
    })?;
    Ok(true)
}

fn save(edits: &mut [(Admin, Edit)]) -> Result<()> {
    let failure =
        |(admin, edit): &mut (Admin, Edit)| edit.saves.iter().find_map(|save| send(admin, save).err());
    let failures = Vec::from_iter(edits.iter_mut().filter_map(failure));
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// A server may refuse what only it can know, such as a missing certificate. The others then take the change back.
fn run_steps(edits: &mut [(Admin, Edit)]) -> Result<()> {
    let mut done = Vec::new();
    let outcome = edits.iter_mut().enumerate().try_for_each(|(at, (admin, edit))| {
        edit.steps.iter().try_for_each(|(command, undo)| {
            let outcome = send(admin, command);
            // Without a connection, nobody knows whether it has run.
            if outcome.is_ok() || admin.call(&["ECHO", "?"]) != Ok(Value::Bulk(b"?".to_vec())) {
                done.push((at, undo.clone()));
            }
            outcome.map(drop)
        })
    });
    outcome.map_err(|why| {
        after_undo(why, done.iter().rev().filter_map(|(at, undo)| send(&mut edits[*at].0, undo).err()))
    })
}

/// The message for a change that has failed, and that was taken back with these `failures`.
pub fn after_undo(why: String, failures: impl Iterator<Item = String>) -> String {
    match String::from_iter(failures.map(|failure| format!("  {failure}\n"))) {
        lines if lines.is_empty() => unchanged(why),
        lines => format!("{why}\nThese machines may have the change:\n{lines}Run the same command again."),
    }
}
