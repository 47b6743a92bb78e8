//! At a start: completes a save that had written its manifest, and checks that the RDB files are of one save.
//!
//! The manifest says which files these are. Each file also lists the others, so a backup needs no manifest. A file that
//! says nothing about itself was put there on purpose: it comes from Redis, from `redis-cli --rdb` or from an earlier
//! version.

use std::path::{Path, PathBuf};
use std::{fs, io};

use base::probe::{self, Mark};
use cluster::Cluster;
use config::{durable, reason};
use runtime::log::{notice, warning};

use crate::storage::rdb::dumps::{Dump, Holding};
use crate::storage::rdb::files::TEMPORARY;
use crate::storage::rdb::manifest::{self, Entry};

/// The entries of the manifest beside the first core's RDB file `dump`; `None` if there is none.
fn read_manifest(dump: &Path) -> Result<Option<Vec<Entry>>, String> {
    let path = manifest::path_beside(dump);
    let damaged = |what: String| format!("The manifest {} {what}. {}", path.display(), without_manifest());
    match fs::read(&path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(damaged(format!("cannot be read: {}", reason(&e)))),
        Ok(text) => manifest::parse(&String::from_utf8_lossy(&text))
            .map(Some)
            .map_err(|offset| damaged(format!("is damaged or truncated at offset {offset}"))),
    }
}

fn without_manifest() -> &'static str {
    "Move it away: the server then checks the RDB files against each other."
}

/// The stamps that the newest of `dumps` lists.
fn newest_list(dumps: &[Option<Holding>]) -> Option<(usize, &Holding)> {
    let listing = dumps.iter().enumerate().filter_map(|(core, dump)| Some((core, dump.as_ref()?)));
    listing.filter(|(_, dump)| !dump.commit.is_empty()).max_by_key(|(_, dump)| dump.stamp)
}

/// Gives the temporary files of the last committed save their names. `paths` are the RDB files of the cores of the last
/// start. Call it before any of them moves.
///
/// # Errors
/// A message that names the file and the reason.
pub fn complete_save(paths: &[PathBuf]) -> Result<(), String> {
    let dumps: Vec<Option<Holding>> = paths.iter().map(|path| Holding::of_file(path)).collect();
    let mut stamps = newest_list(&dumps).map(|(_, dump)| dump.commit.clone()).unwrap_or_default();
    stamps.extend(
        paths
            .first()
            .and_then(|first| read_manifest(first).ok())
            .flatten()
            .into_iter()
            .flatten()
            .map(|entry| entry.stamp),
    );
    for (path, dump) in paths.iter().zip(&dumps) {
        let files = fs::read_dir(path.with_file_name(".")).into_iter().flatten().flatten();
        let temporary = files.filter(|file| file.file_name().to_string_lossy().starts_with(TEMPORARY));
        let saved = temporary.filter_map(|file| Dump::at(&path.with_file_name(file.file_name())));
        let is_new = |new: &Dump| {
            stamps.contains(&new.holding.stamp)
                && dump.as_ref().is_none_or(|old| old.stamp < new.holding.stamp)
        };
        if let Some(new) = saved.filter(is_new).max_by_key(|new| new.holding.stamp) {
            probe::mark(Mark::StartCompletesSave);
            // The process that has replaced the manifest may have ended before it synced that.
            durable::sync_folder_of(&paths[0]).and_then(|()| durable::rename(&new.path, path)).map_err(
                |e| format!("{} cannot be moved to {}: {}", new.path.display(), path.display(), reason(&e)),
            )?;
            notice!("Completed the last save: {} is now {}", new.path.display(), path.display());
        }
    }
    Ok(())
}

/// Checks that `paths`, the RDB files of all cores, have all data of one save. `clusters` are the states of the cores.
///
/// # Errors
/// A message that names the core and the file, and says what can be done.
pub fn check(paths: &[PathBuf], clusters: &[Cluster]) -> Result<(), String> {
    let dumps: Vec<Option<Holding>> = paths.iter().map(|path| Holding::of_file(path)).collect();
    let kept = paths.iter().flat_map(|path| Dump::kept_beside(path)).map(|dump| dump.holding.stamp);
    let present: Vec<u64> = dumps.iter().flatten().map(|dump| dump.stamp).chain(kept).collect();
    let (entries, manifest) =
        (read_manifest(&paths[0])?.unwrap_or_default(), manifest::path_beside(&paths[0]));
    let is_listed = |stamp: u64| entries.iter().any(|entry| entry.stamp == stamp);
    let newest = newest_list(&dumps);
    let is_in_use = dumps.iter().flatten().any(|dump| is_listed(dump.stamp));
    // Whether a sibling that loads its file of the last save needs that of `core`, too.
    let has_given_slots = |core: usize| {
        let mut siblings = clusters.iter().zip(&dumps).filter(|(_, dump)| dump.is_some());
        let mut has_any = |entry: &Entry| {
            siblings.any(|(sibling, _)| entry.slots.iter().any(|slot| sibling.myself().slots.contains(slot)))
        };
        is_in_use && entries.get(core).is_some_and(&mut has_any)
    };
    // For each core: the stamp of its file, and whether that is needed.
    let (expected, witness): (Vec<(u64, bool)>, &Path) =
        if is_in_use || newest.is_none() && paths.iter().any(|path| path.exists()) {
            (entries.iter().map(|entry| (entry.stamp, !entry.slots.is_empty())).collect(), &manifest)
        } else if let Some((core, dump)) = newest {
            if entries.iter().map(|entry| entry.stamp).max().is_some_and(|last| last < dump.stamp) {
                let (manifest, way_out) = (manifest.display(), without_manifest());
                return Err(format!(
                    "The manifest {manifest} is older than the RDB files, or from another process. {way_out}"
                ));
            }
            notice!(
                "{} does not name the RDB files, as after a restore. They are checked against each other.",
                manifest.display()
            );
            (dump.commit.iter().map(|stamp| (*stamp, *stamp > 0)).collect(), &paths[core])
        } else {
            return Ok(());
        };
    for (core, (stamp, is_needed)) in expected.into_iter().enumerate() {
        let (path, dump) = (paths.get(core), dumps.get(core).and_then(Option::as_ref));
        let what = match (path, dump) {
            (_, Some(dump)) if stamp > 0 && dump.stamp != stamp && !is_listed(dump.stamp) => {
                match dump.stamp < stamp {
                    true => "is older than the others, or from another process",
                    false => "is newer than the others, or from another process",
                }
            }
            _ if !is_needed || present.contains(&stamp) => continue,
            (Some(path), None) if path.exists() && has_given_slots(core) => {
                "has replaced the only file with the slots that this core has given to another since the last save"
            }
            (Some(path), None) if path.exists() => {
                warning!(
                    "{} does not say which save it belongs to. It is loaded in place of the one of the last save.",
                    path.display()
                );
                continue;
            }
            (_, Some(_)) => "is a copy of another core's",
            (_, None) => "is missing",
        };
        let name =
            path.map_or("The RDB file of this removed core".to_owned(), |path| path.display().to_string());
        return Err(format!(
            "Core {core}: {name} {what}, as {} shows. Put the right file back, or restore all files of one backup and move \
             {} away. To start with the files as they are, set load-mismatched-files to as-is for one start, and run SAVE: \
             keys may then be missing, and transactions incomplete.",
            witness.display(),
            manifest.display()
        ));
    }
    Ok(())
}
