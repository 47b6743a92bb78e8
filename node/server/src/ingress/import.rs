//! Shares the files of a standalone server out to the cores, at their first start. The files are only read.
//!
//! They are loaded like the snapshot and the stream of a master (`follow`).

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use config::{Config, reason};
use recovery::DataFiles;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::ingress::follow::{self, Commands};
use crate::process::folders::folder;
use crate::storage::aof::files::Folder;
use crate::storage::{
    ExpiredPolicy, Progress, Scope, StagedLoad, read_whole, request_aof_rewrite, save_despite_running,
};

/// Maximum time to decode keys before other tasks run.
const SLICE: Duration = Duration::from_millis(1);

const NOT_STORED: &str = "The imported data cannot be stored: see above. Exiting.";
const TRUNCATED: &str = "it ends in the middle";

/// Imports the files in `dir` and has the cores store what they got. All cores answer LOADING until then.
///
/// # Errors
/// One sentence for the log.
pub async fn import_files(core: &RefCell<Core>) -> Result<(), String> {
    let (files, mut commands) = (files_to_import(core.borrow().env.config())?, Commands::new(0));
    // An earlier import may have been interrupted.
    let mut flush = Vec::new();
    resp::write_command(&mut flush, ["FLUSHALL"].iter());
    resp::write_command(&mut flush, ["FUNCTION", "FLUSH"].iter());
    apply(core, &mut commands, &flush).await?;
    let may_truncate = core.borrow().env.config().persistence.aof_load_truncated;
    for path in &files {
        let failure = |why: &str| format!("{} cannot be imported: {why}. Exiting.", path.display());
        read_file(core, path, files.first() == Some(path), &mut commands)
            .await
            .map_err(|why| failure(&why))?;
        if !commands.bytes().is_empty() {
            if !may_truncate || files.last() != Some(path) {
                return Err(failure(TRUNCATED));
            }
            warning!("{} ends with an incomplete command or transaction, which was skipped", path.display());
        }
        notice!(
            "Imported {}. It will not be read again, because each core now has its own files.",
            path.display()
        );
    }
    warn_of_others(core.borrow().env.config(), &files);
    if core.borrow().env.config().persistence.appendonly && !rewrite_aofs(core).await {
        return Err(NOT_STORED.to_owned());
    }
    finish_import(&mut core.borrow_mut())
}

/// The append-only files or the dump: of the two, what a single server with this configuration would load.
fn files_to_import(config: &Config) -> Result<Vec<PathBuf>, String> {
    let (dir, names) = (Path::new(&config.general.dir), &config.persistence);
    let dump = dir.join(&names.dbfilename);
    if dump.exists() && !names.appendonly {
        return Ok(vec![dump]);
    }
    let folder = Folder::new(dir, &names.appenddirname, &names.appendfilename);
    let log: Vec<PathBuf> = folder.load_manifest()?.files().map(|file| folder.path(&file.name)).collect();
    let single = [folder.old_file(), dump].into_iter().find(|path| path.exists());
    Ok(if log.is_empty() { single.into_iter().collect() } else { log })
}

fn warn_of_others(config: &Config, imported: &[PathBuf]) {
    for path in DataFiles::of(config, Path::new(&config.general.dir)).present() {
        if !imported.iter().any(|file| file.starts_with(path)) {
            warning!(
                "{} was not imported: appendonly selects either the RDB file or the append-only file",
                path.display()
            );
        }
    }
}

/// Loads a snapshot, if the file `is_first` and begins with one, and then its commands. An incomplete rest stays in `commands`.
async fn read_file(
    core: &RefCell<Core>,
    path: &Path,
    is_first: bool,
    commands: &mut Commands,
) -> Result<(), String> {
    let (mut file, _) = read_whole(&core.borrow().env, path).map_err(|e| reason(&e))?;
    let mut part = Vec::new();
    file.read(&mut part).await.map_err(|e| reason(&e))?;
    let is_dump = path.ends_with(&core.borrow().env.config().persistence.dbfilename);
    if is_dump || is_first && rdb::load::begins_file(&part) {
        let expired = if is_dump { ExpiredPolicy::Drop } else { ExpiredPolicy::Keep };
        let mut staged = StagedLoad::begin_for_all_cores(&core.borrow(), expired);
        while !staged.is_complete() {
            if part.is_empty() {
                return Err(TRUNCATED.to_owned());
            }
            staged.feed(&part);
            while load_slice(&mut core.borrow_mut(), &mut staged)? == Progress::More {
                executor::yield_now().await;
            }
            file.read(&mut part).await.map_err(|e| reason(&e))?;
        }
        follow::with_cores(core, |core| follow::install_unlogged(core, &mut staged)).await?;
        (*commands, part) = (Commands::new(staged.stream_db()), [staged.rest(), &part].concat());
        // As in Redis, padding at the end of an RDB file does not matter. Commands do: it may be a renamed AOF.
        if is_dump && part.first().is_some_and(|byte| !b"*#".contains(byte)) {
            return Ok(());
        }
    }
    while !part.is_empty() {
        apply(core, commands, &part).await?;
        file.read(&mut part).await.map_err(|e| reason(&e))?;
    }
    Ok(())
}

fn load_slice(core: &mut Core, staged: &mut StagedLoad) -> Result<Progress, String> {
    let progress = staged.load_slice(&core.env, &core.data, SLICE)?;
    staged.spread(core).map(|_| progress)
}

/// Adds `bytes` to `commands`, and runs those that are complete.
///
/// # Errors
/// Why the data cannot be taken, as part of a sentence.
async fn apply(core: &RefCell<Core>, commands: &mut Commands, bytes: &[u8]) -> Result<(), String> {
    follow::parse(&mut core.borrow_mut(), commands, bytes);
    while let ([_, ..], _) = commands.complete_bytes() {
        follow::with_cores(core, |core| follow::apply(core, commands, &mut None))
            .await
            .map_err(|failure| failure.why)?;
        commands.remove_complete();
        executor::yield_now().await;
    }
    commands.error.take().map_or(Ok(()), Err)
}

/// Writes the keys to new base files, and returns whether that has worked. It comes last, because a base file leaves out
/// expired keys, which later commands may still need.
async fn rewrite_aofs(core: &RefCell<Core>) -> bool {
    let begin = |core: &mut Core| {
        core.aof.cancel_rewrite(&mut core.data);
        // A failure shows in the results.
        let _ = request_aof_rewrite(core);
    };
    follow::with_cores(core, |core| Some(core.on_cores(&core.all_cores(), begin))).await;
    follow::with_cores(core, |core| {
        let outcomes = core.on_cores(&core.all_cores(), |core| core.aof.rewrite_outcome());
        // The rewrites of the others would wait for an AOF that cannot be written.
        let has_failed = outcomes.contains(&Some(false)) || core.shared.aof_progress.error().is_some();
        (has_failed || !outcomes.contains(&None)).then_some(!has_failed)
    })
    .await
}

fn finish_import(core: &mut Core) -> Result<(), String> {
    core.begin_cross_core().map_err(|error| error.to_string())?;
    let has_errors = core.on_cores(&core.all_cores(), |core| {
        core.loading.end();
        core.aof.finish();
        core.aof.has_error()
    });
    let is_logged = core.env.config().persistence.appendonly;
    if has_errors.contains(&true) || !is_logged && save_despite_running(core, Scope::Process).is_err() {
        return Err(NOT_STORED.to_owned());
    }
    // If the mark came back after a power failure, the next start would drop all that was written since.
    let first = folder(core.env.config(), &core.env.process().cores()[0]);
    DataFiles::of(core.env.config(), &first)
        .set_unfinished(None)
        .map_err(|e| format!("{}/unfinished cannot be removed: {}. Exiting.", first.display(), reason(&e)))?;
    core.end_cross_core(true);
    Ok(())
}
