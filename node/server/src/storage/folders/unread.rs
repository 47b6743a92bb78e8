//! Data files that a start finds and does not load. Each is named in the log, and one that the cores would write over
//! later is kept as `<name>.kept-<time>`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use config::{Config, durable, reason};
use recovery::{DataFiles, entries};
use runtime::clock;
use runtime::log::warning;

use crate::process::folders::OWN_FOLDER_CONFIG;
use crate::storage::folders;

/// Names the files outside the `homes` of the cores, except those that this start `imports`.
pub fn name_strays(config: &Config, homes: &[PathBuf], imports: bool) {
    let root = Path::new(&config.general.dir);
    let is_in_use = folders::is_locked(&root.join(&config.cluster.config_file));
    if homes.len() > 1 && !is_in_use && !imports {
        for file in DataFiles::of(config, root).present() {
            warning!(
                "{} is not read: with several cores, each reads its own folder. Delete it if the cores have its data. \
                 To import it in place of theirs, stop the server, move the folders of the cores out of {}, and start \
                 with an ingress-port and bootstrap yes",
                file.display(),
                root.display()
            );
        }
    }
    for folder in entries(root).filter(|folder| !homes.contains(folder) && is_of_idle_core(folder)) {
        for file in DataFiles::of(config, &folder).present() {
            warning!("{} is not read: no core of this process uses its directory", file.display());
        }
    }
}

/// Whether `folder` is named by a port, also that of a removed core, and no process uses it.
fn is_of_idle_core(folder: &Path) -> bool {
    let name = folder.file_stem().unwrap_or_default().to_string_lossy();
    name.parse::<u16>().is_ok() && !folders::is_locked(&folder.join(OWN_FOLDER_CONFIG))
}

/// Moves the `parts` of an append-only file that no manifest names.
pub(in crate::storage) fn set_parts_aside(files: &DataFiles, parts: &[String]) -> Result<(), String> {
    let kept = kept_name(&files.aof_folder);
    let fault = if files.manifest.exists() { "does not name it" } else { "is missing" };
    for part in parts.iter().map(|name| files.aof_folder.join(name)) {
        durable::create_folder(&kept)
            .and_then(|()| durable::rename(&part, &kept.join(part.file_name().unwrap_or_default())))
            .map_err(|e| cannot_keep(&part, &e))?;
        warning!(
            "{} is not read, as {} {fault}. It is kept in {}",
            part.display(),
            files.manifest.display(),
            kept.display()
        );
    }
    Ok(())
}

/// Moves a file or a folder out of the way of the files of a core.
///
/// # Errors
/// A message with the reason.
pub fn set_aside(path: &Path, why: &str) -> Result<(), String> {
    let kept = kept_name(path);
    durable::rename(path, &kept).map_err(|e| cannot_keep(path, &e))?;
    warning!("{} is not read: {why}. It is kept as {}", path.display(), kept.display());
    Ok(())
}

/// Gives a file, or the files of a folder, a second name, and returns it. Where there are no hard links, it copies
/// a file, which may yet be loaded, and moves a folder.
pub(in crate::storage) fn keep(path: &Path) -> Result<String, String> {
    let kept = kept_name(path);
    link(path, &kept)
        .or_else(|_| match path.is_dir() {
            true => fs::rename(path, &kept),
            false => fs::copy(path, &kept).and_then(|_| fs::File::open(&kept)?.sync_all()),
        })
        .and_then(|()| durable::sync_folder_of(&kept))
        .map_err(|e| cannot_keep(path, &e))?;
    Ok(kept.display().to_string())
}

/// Makes `kept` a hard link to a file, or a folder of such links.
pub(in crate::storage) fn link(path: &Path, kept: &Path) -> io::Result<()> {
    if !path.is_dir() {
        return fs::hard_link(path, kept);
    }
    fs::create_dir(kept)?;
    let mut files = entries(path).filter(|file| file.is_file());
    files.try_for_each(|file| fs::hard_link(&file, kept.join(file.file_name().unwrap_or_default())))?;
    fs::File::open(kept)?.sync_all()
}

/// A name beside `path` that nothing has.
pub fn kept_name(path: &Path) -> PathBuf {
    kept_name_at(path, clock::unix_ms())
}

/// The same for files that belong together, and should have one `time` in their names.
pub(in crate::storage) fn kept_name_at(path: &Path, time: u64) -> PathBuf {
    let names = (time..).map(|time| PathBuf::from(format!("{}.kept-{time}", path.display())));
    names.into_iter().find(|name| !name.exists()).expect("the numbers do not end")
}

fn cannot_keep(path: &Path, error: &io::Error) -> String {
    format!(
        "{} would be replaced unread, and cannot be kept: {}. Move it away",
        path.display(),
        reason(error)
    )
}
