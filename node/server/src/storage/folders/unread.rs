//! Data files that a start finds and does not load. Each is named in the log, and one that the cores would write over
//! later is kept as `<name>.kept-<time>`.
//!
//! A core's folder may hold a dump and an append-only file, and `appendonly` chooses one. The other stays where it is,
//! as in Redis, so that a start with the other setting still finds it: it is kept by hard links.

use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use config::{Config, durable, reason};
use runtime::clock;
use runtime::log::warning;

use crate::process::CoreLocation;
use crate::process::folders::{OWN_FOLDER_CONFIG, folder};
use crate::storage::folders::{self, DataFiles};

/// Names and keeps all that `cores` will not load. Call it before they start.
///
/// # Errors
/// A message: a file cannot be kept.
pub fn review(config: &Config, cores: &[CoreLocation]) -> Result<(), String> {
    let homes: Vec<PathBuf> = cores.iter().map(|core| folder(config, core)).collect();
    homes.iter().try_for_each(|home| review_own(config, home))?;
    let root = Path::new(&config.general.dir);
    let is_in_use = folders::is_locked(&root.join(&config.cluster.config_file));
    if cores.len() > 1 && !is_in_use && !folders::unfinished_import_mark(config, cores).exists() {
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
    Ok(())
}

/// Whether `folder` is named by a port, also that of a removed core, and no process uses it.
fn is_of_idle_core(folder: &Path) -> bool {
    let name = folder.file_stem().unwrap_or_default().to_string_lossy();
    name.parse::<u16>().is_ok() && !folders::is_locked(&folder.join(OWN_FOLDER_CONFIG))
}

fn review_own(config: &Config, home: &Path) -> Result<(), String> {
    let files = DataFiles::of(config, home);
    let (dump, aof) = (files.dump.display(), files.aof().map(Path::display));
    if !files.manifest.exists() {
        set_parts_aside(config, &files)?;
    } else if files.old_aof.exists() && files.aof_folder.read_dir().is_ok_and(|parts| parts.count() > 1) {
        warning!(
            "{} is not read: it was replaced by {}",
            files.old_aof.display(),
            files.aof_folder.display()
        );
    }
    match (config.persistence.appendonly, aof) {
        (true, aof) if files.dump.exists() && !is_replaceable(&files.dump) => {
            let kept = keep(&files.dump)?;
            note_replaceable(&files.dump);
            let kept = kept.display();
            match aof {
                None => {
                    warning!("There is no append-only file yet, so {dump} is loaded. It is kept as {kept}")
                }
                Some(aof) => warning!(
                    "{dump} is not read, as appendonly is yes, and may have data that {aof} lacks. It is kept as \
                     {kept}. To load it instead, stop the server, move {aof} away, rename the kept file to {dump}, \
                     and start again"
                ),
            }
        }
        (false, Some(aof)) => {
            warning!("{aof} is not read, as appendonly is no. To load it instead, start with appendonly yes");
            // A rewrite replaces the manifest, so one with a second name belongs to files that are kept already.
            if fs::metadata(&files.manifest).is_ok_and(|manifest| manifest.nlink() == 1) {
                warning!(
                    "A rewrite would replace {aof}, so it is kept as {}",
                    keep(&files.aof_folder)?.display()
                );
            }
        }
        _ => {}
    }
    Ok(())
}

/// Moves the parts of an append-only file whose manifest is lost. Those of a new one would get the same names.
fn set_parts_aside(config: &Config, files: &DataFiles) -> Result<(), String> {
    let prefix = &config.persistence.appendfilename;
    let is_part = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.strip_prefix(prefix)
            .is_some_and(|rest| rest.is_empty() || rest.contains(".base.") || rest.contains(".incr."))
    };
    let (parts, kept) = (entries(&files.aof_folder).filter(is_part), kept_name(&files.aof_folder));
    for part in parts.collect::<Vec<_>>() {
        durable::create_folder(&kept)
            .and_then(|()| durable::rename(&part, &kept.join(part.file_name().unwrap_or_default())))
            .map_err(|e| cannot_keep(&part, &e))?;
        warning!(
            "{} is not read, as {} is missing. It is kept in {}",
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
pub fn set_aside(path: &Path) -> Result<(), String> {
    let kept = kept_name(path);
    durable::rename(path, &kept).map_err(|e| cannot_keep(path, &e))?;
    warning!(
        "{} is not read: the files of the first core are being moved there. It is kept as {}",
        path.display(),
        kept.display()
    );
    Ok(())
}

/// Gives a file, or the files of a folder, a second name, and returns it. Moves them where there are no hard links.
fn keep(path: &Path) -> Result<PathBuf, String> {
    let kept = kept_name(path);
    let link = || {
        if !path.is_dir() {
            return fs::hard_link(path, &kept);
        }
        fs::create_dir(&kept)?;
        let mut files = entries(path).filter(|file| file.is_file());
        files.try_for_each(|file| fs::hard_link(&file, kept.join(file.file_name().unwrap_or_default())))?;
        fs::File::open(&kept)?.sync_all()
    };
    link()
        .or_else(|_| fs::rename(path, &kept))
        .and_then(|()| durable::sync_folder_of(&kept))
        .map_err(|e| cannot_keep(path, &e))?;
    Ok(kept)
}

/// A name beside `path` that nothing has.
pub fn kept_name(path: &Path) -> PathBuf {
    let names = (clock::unix_ms()..).map(|time| PathBuf::from(format!("{}.kept-{time}", path.display())));
    names.into_iter().find(|name| !name.exists()).expect("the numbers do not end")
}

fn cannot_keep(path: &Path, error: &io::Error) -> String {
    format!(
        "{} would be replaced unread, and cannot be kept: {}. Move it away",
        path.display(),
        reason(error)
    )
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Notes that this `dump` need not be kept: the append-only file has all its data, or it has a second name. Without the
/// note, a start could not tell a core's own snapshot from one that was copied there or saved with `appendonly no`.
pub fn note_replaceable(dump: &Path) {
    // A note that is lost only costs a kept file.
    let _ = fingerprint(dump).and_then(|text| fs::write(note_of(dump), text));
}

fn is_replaceable(dump: &Path) -> bool {
    fingerprint(dump).is_ok_and(|text| fs::read_to_string(note_of(dump)).is_ok_and(|noted| noted == text))
}

/// The file in which [`note_replaceable`] writes.
pub fn note_of(dump: &Path) -> PathBuf {
    dump.with_file_name(format!(".{}.replaceable", dump.file_name().unwrap_or_default().to_string_lossy()))
}

/// The length of a dump and its checksum. With `rdbchecksum no`, the time of its last change stands in for that.
fn fingerprint(dump: &Path) -> io::Result<String> {
    let (file, mut checksum) = (fs::File::open(dump)?, [0; 8]);
    let meta = file.metadata()?;
    file.read_exact_at(&mut checksum, meta.len().saturating_sub(8))?;
    Ok(match u64::from_le_bytes(checksum) {
        0 => format!("{} {}.{}\n", meta.len(), meta.mtime(), meta.mtime_nsec()),
        checksum => format!("{} {checksum:016x}\n", meta.len()),
    })
}
