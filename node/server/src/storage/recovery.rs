//! At a start, before any core runs: carries out the plan for the data files. The rules are in `recovery::plan`.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::thread;
use std::{fs, io};

use base::probe::{self, Mark};
use cluster::Cluster;
use config::{Config, MismatchedFiles, durable, reason};
use recovery::{Cut, DataFiles, Directory, Home, Log, NewRun, Plan, Refusal, Source, Step};
use runtime::allocator::uncounted;
use runtime::log::{notice, warning};

use crate::storage::aof::{replacement, tail};
use crate::storage::folders::rename;
use crate::storage::folders::unread::{keep, set_aside, set_parts_aside};

/// Makes the files in the `folders` of the cores with these `states` ready to be loaded. Returns the plan that it has followed.
/// The cores after the first `staying` are about to be removed.
///
/// # Errors
/// A message that names the core and the file, and says what can be done. A refusal changes no file.
pub fn recover_files(
    config: &Config,
    folders: &[PathBuf],
    states: &[Cluster],
    staying: usize,
) -> Result<Plan, String> {
    if folders.len() > 1 && config.ringmaster.load_mismatched_files != MismatchedFiles::No {
        warning!(
            "load-mismatched-files is set. Remove it after this start, or files that are damaged later are loaded too."
        );
    }
    // Threads allocate what this one frees.
    let mut directory = uncounted(|| Directory::read(config, folders, states, None))?;
    directory.homes[staying..].iter_mut().for_each(|home| home.is_leaving = true);
    let plan = recovery::plan(&directory, config).map_err(refuse)?;
    for dump in &plan.kept_dumps {
        warning!("{} may have data that is cut off the AOF. It is kept as {}", dump.display(), keep(dump)?);
    }
    // Where no sibling depends on it, a torn end is left to the loader, which reports it as Redis does.
    if let Some(log) = directory.imported.as_ref().filter(|log| log.is_corrupt()) {
        cut_log(0, log, &plan.import_cut)?;
    }
    uncounted(|| cut_logs(config, &directory.homes, &plan.cuts))?;
    for (core, step) in &plan.steps {
        take_step(step, &directory.homes[*core], plan.sources[*core], &directory.homes[0].files)?;
    }
    uncounted(|| drop(directory));
    Ok(plan)
}

/// Logs the details, and returns the message.
pub(super) fn refuse(refusal: Refusal) -> String {
    refusal.details.iter().for_each(|line| warning!("{line}"));
    refusal.message
}

/// Works side by side, because each cut reads its whole file to find the last checksum.
fn cut_logs(config: &Config, homes: &[Home], cuts: &[Cut]) -> Result<(), String> {
    let logs = Vec::from_iter(homes.iter().map(|home| &home.log));
    let is_repair = logs.iter().any(|log| log.is_corrupt())
        && config.ringmaster.load_mismatched_files != MismatchedFiles::AsIs;
    let (runs, failure) = (NewRun::of(&logs), OnceLock::new());
    let mend = |core: usize| {
        let run = runs[core].as_ref().filter(|_| is_repair);
        let begin = |run: &NewRun| run.begin().map_err(|e| format!("{}: {}", run.path.display(), reason(&e)));
        let outcome = cut_log(core, logs[core], &cuts[core]).and_then(|()| run.map_or(Ok(()), begin));
        outcome.map_err(|why| failure.set(format!("Core {core}: {why}")))
    };
    let has_work = |core: &usize| is_repair || !cuts[*core].files.is_empty();
    for is_damaged in [false, true].into_iter().filter(|is_damaged| *is_damaged || logs.len() > 1) {
        thread::scope(|scope| {
            let cores =
                (0..cuts.len()).filter(has_work).filter(|core| logs[*core].is_corrupt() == is_damaged);
            cores.for_each(|core| drop(scope.spawn(move || mend(core))));
        });
        failure.get().cloned().map_or(Ok(()), Err)?;
    }
    Ok(())
}

fn cut_log(core: usize, log: &Log, cut: &Cut) -> Result<(), String> {
    cut.files.iter().try_for_each(|(path, length, _)| tail::cut(path, *length))?;
    log.tail.iter().for_each(tail::report);
    if cut.is_for_sibling {
        probe::mark(Mark::AofIsCutForSibling);
        warning!(
            "The AOF of core {core} was truncated, because its last commands depend on ones that the AOF of another core lacks."
        );
    }
    Ok(())
}

fn take_step(step: &Step, home: &Home, source: Source, first: &DataFiles) -> Result<(), String> {
    let files = &home.files;
    let (dump, aof) = (files.dump.display(), home.aof().unwrap_or(&files.aof_folder));
    let failed = |e: io::Error| {
        format!("The files in {} cannot be changed: {}", files.dump.with_file_name("").display(), reason(&e))
    };
    match step {
        Step::CompleteSave(path) => {
            probe::mark(Mark::StartCompletesSave);
            // The process that has replaced the manifest may have ended before it synced that.
            durable::sync_folder_of(&first.dump).map_err(failed)?;
            rename(path, &files.dump)?;
            notice!("Completed the last save: {} is now {dump}", path.display());
        }
        Step::Remove(path) => {
            _ = fs::remove_file(path).map(|()| notice!("Removed the temporary file {}", path.display()))
        }
        Step::RemovePreviousAof => {
            _ = replacement::remove_aof(files, &files.previous_aof()).map_err(failed)?
        }
        Step::RestorePreviousAof => {
            if files.manifest.exists() {
                set_aside(&files.aof_folder, "not all cores had completed their new AOF")?;
            }
            replacement::remove_aof(files, &files.aof_folder).map_err(failed)?;
            rename(&files.previous_aof(), &files.aof_folder)?;
        }
        Step::MarkOutdated => {
            let mark = files.manifest.with_extension("outdated");
            fs::write(&mark, "").and_then(|()| durable::sync_folder_of(&mark)).map_err(failed)?;
        }
        Step::SetAofAside => set_aside(aof, "the AOFs are outdated, and lack some of the data")?,
        Step::EndGoingBack => {
            probe::mark(Mark::StartTakesBackFullSync);
            warning!(
                "The AOFs were not complete after the last full synchronization or CONFIG SET appendonly. Loading the files from before it."
            );
            files.set_unfinished(None).map_err(failed)?;
        }
        Step::SetPartsAside(parts) => set_parts_aside(files, parts)?,
        Step::KeepDump => {
            let (kept, aof) = (keep(&files.dump)?, aof.display());
            files.note_replaceable();
            match source {
                Source::Aof => warning!(
                    "{dump} is not read, as appendonly is yes, and may have data that {aof} lacks. It is kept as \
                     {kept}. To load it instead, stop the server, move {aof} away, rename the kept file to {dump}, \
                     and start again"
                ),
                _ => warning!("There is no append-only file yet, so {dump} is loaded. It is kept as {kept}"),
            }
        }
        Step::KeepAof => {
            let kept = keep(aof)?;
            warning!("A rewrite would replace {}, so it is kept as {kept}", aof.display());
        }
        Step::Note(line) => notice!("{line}"),
        Step::Warn(line) => warning!("{line}"),
    }
    Ok(())
}
