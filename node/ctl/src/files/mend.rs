//! The changes of a repair. A file that loses anything is replaced by a new one, and stays under another name.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use config::durable;
use rdb::file::SAVED_SLOTS;
use rdb::format::Family;
use recovery::NewRun;

use super::{beginning, manifest_in};
use crate::Result;
use crate::console::counted;
use crate::snapshot::{self, Output, failed};

pub enum Change {
    /// Gives a second name to a file that is about to be replaced, or to the whole AOF that it is a part of.
    Keep { path: PathBuf },
    /// Keeps the first `length` bytes of an AOF.
    Cut { path: PathBuf, length: u64, size: u64 },
    /// Keeps the keys of an RDB file that come before its damage.
    Salvage { path: PathBuf, keys: u64, announced: u64 },
    /// Appends an annotation.
    BeginRun(NewRun),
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
            Change::Keep { .. } | Change::BeginRun(_) => None,
        }
    }

    pub fn make(&self) -> Result<()> {
        match self {
            Change::Keep { path } => {
                say!("  The original is kept as {}.", keep(path).map_err(failed(path))?.display());
                Ok(())
            }
            Change::Cut { path, length, .. } => replace(path, |mut new| {
                let old = File::open(path).map_err(failed(path))?;
                io::copy(&mut (&old).take(*length), &mut new)
                    .and_then(|_| new.write_all(&aof::checksum_at_cut(&old, *length)?))
                    .map_err(failed(path))
            }),
            Change::Salvage { path, .. } => replace(path, |new| salvage(path, new)),
            Change::BeginRun(run) => run.begin().map_err(failed(&run.path)),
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

/// Returns the second name. A part of an AOF is of no use without its base file, which the server deletes at the next
/// rewrite or full synchronization.
fn keep(path: &Path) -> io::Result<PathBuf> {
    let path = path.canonicalize()?;
    let folder = path.parent().filter(|folder| manifest_in(folder).is_some());
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    let mut names = (now..).map(|time| folder.unwrap_or(&path).with_added_extension(format!("kept-{time}")));
    let kept = names.find(|name| !name.exists()).expect("the numbers do not end");
    // Not every file system has links. An empty file is not replaced, so the server would write to both names.
    let link = |from: &Path, to: &Path| match fs::metadata(from)?.len() > 0 && fs::hard_link(from, to).is_ok()
    {
        true => Ok(()),
        false => fs::copy(from, to).and_then(|_| sync_like(&File::open(to)?, from)),
    };
    if let Some(folder) = folder {
        private::create_folder(&kept)?;
        for file in fs::read_dir(folder)?.flatten().filter(|entry| entry.path().is_file()) {
            link(&file.path(), &kept.join(file.file_name()))?;
        }
        sync_like(&File::open(&kept)?, folder)?;
    } else {
        link(&path, &kept)?;
    }
    durable::sync_folder_of(&kept).map(|()| kept)
}

/// Gives `path` the content that `write` makes, with the same owner.
fn replace(path: &Path, write: impl FnOnce(&File) -> Result<()>) -> Result<()> {
    let path = &path.canonicalize().map_err(failed(path))?;
    let temporary = path.with_added_extension("incomplete");
    let new = private::create_file(&temporary).map_err(failed(&temporary))?;
    let put = || sync_like(&new, path).and_then(|()| durable::rename(&temporary, path));
    write(&new).and_then(|()| put().map_err(failed(path))).inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// Gives `new` the owner and the permissions of `old`, and syncs it. A repair often runs as root, and the server does not.
fn sync_like(new: &File, old: &Path) -> io::Result<()> {
    let old = fs::metadata(old)?;
    fchown(new, Some(old.uid()), Some(old.gid()))?;
    new.set_permissions(old.permissions()).and_then(|()| new.sync_all())
}
