//! The changes of a repair. A file that loses anything is replaced by a new one, and stays under another name.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use aof::Anchor;
use config::durable;
use rdb::file::SAVED_SLOTS;
use rdb::format::Family;

use super::{beginning, logs, name_of};
use crate::Result;
use crate::console::counted;
use crate::snapshot::{self, Output, failed};

pub enum Change {
    /// Keeps the first `length` bytes of an AOF.
    Cut { path: PathBuf, length: u64, size: u64 },
    /// Keeps the keys of an RDB file that come before its damage.
    Salvage { path: PathBuf, keys: u64, announced: u64 },
    /// Appends an annotation.
    BeginRun { path: PathBuf, anchor: Anchor },
}

impl Change {
    /// `None` if it changes no data.
    pub fn describe(&self) -> Option<String> {
        match self {
            Change::Cut { path, length, size } => {
                Some(format!("Cut the last {} of {size} bytes off {}.", size - length, path.display()))
            }
            Change::Salvage { path, keys, announced } => Some(format!(
                "Keep the {} of {} that can be read, of about {announced}. Some of their values may be wrong.",
                counted(*keys, "key"),
                path.display()
            )),
            Change::BeginRun { .. } => None,
        }
    }

    pub fn make(&self) -> Result<()> {
        match self {
            Change::Cut { path, length, .. } => replace(path, |mut new| {
                File::open(path)
                    .and_then(|old| io::copy(&mut old.take(*length), &mut new))
                    .map(drop)
                    .map_err(failed(path))
            }),
            Change::Salvage { path, .. } => replace(path, |new| salvage(path, new)),
            Change::BeginRun { path, anchor } => {
                let mut line = Vec::new();
                anchor.write(&mut line);
                let file = File::options().append(true).open(path);
                file.and_then(|mut file| file.write_all(&line).and_then(|()| file.sync_all()))
                    .map_err(failed(path))
            }
        }
    }
}

fn salvage(path: &Path, new: &File) -> Result<()> {
    let summary = snapshot::summarize(path)?;
    // Not the replication offset: a replica must not take the rest for the data that it has.
    let kept = [SAVED_SLOTS, "ctime", "aof-base"].into_iter();
    let aux = kept.filter_map(|name| Some((name, summary.aux.get(name)?.clone().into_bytes()))).collect();
    let family = if beginning(path).starts_with(b"VALKEY") { Family::Valkey } else { Family::Redis };
    let mut output = Output::begin(new, family, &summary, aux);
    snapshot::read(path, |database, entry| output.add(database, entry).map_err(failed(path)))?;
    output.end().map_err(failed(path))
}

/// Gives `path` the content that `write` makes, with the same owner.
fn replace(path: &Path, write: impl FnOnce(&File) -> Result<()>) -> Result<()> {
    let path = &path.canonicalize().map_err(failed(path))?;
    // As the server does: not into the folder of an AOF, where it would be taken for a lost part.
    let folder = path.with_file_name("");
    let folder = logs::manifest_in(&folder).and(folder.parent()).unwrap_or(&folder);
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let kept =
        (now..).map(|time| folder.join(format!("{}.kept-{time}", name_of(path)))).find(|name| !name.exists());
    let (kept, temporary) = (kept.expect("the numbers do not end"), path.with_added_extension("incomplete"));
    let new = File::create(&temporary).map_err(failed(&temporary))?;
    let put = || {
        let old = fs::metadata(path)?;
        fchown(&new, Some(old.uid()), Some(old.gid()))?;
        new.set_permissions(old.permissions()).and_then(|()| new.sync_all())?;
        // Not every file system has links.
        fs::hard_link(path, &kept)
            .or_else(|_| fs::copy(path, &kept).and_then(|_| File::open(&kept)?.sync_all()))?;
        durable::sync_folder_of(&kept).and_then(|()| durable::rename(&temporary, path))
    };
    write(&new)
        .and_then(|()| put().map_err(failed(path)))
        .inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    say!("  The original is now {}.", kept.display());
    Ok(())
}
