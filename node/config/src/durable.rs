//! Changes of files and directories that survive a power failure.
//!
//! An fsync of a file covers its content but not its name. A name that is created, changed or removed is on disk only
//! after an fsync of its directory, and until then the changes of different directories may be lost in any order. So
//! whatever a start relies on is changed by the functions here, which block until the change is on disk. Only several
//! changes in one directory may share one [`sync_folder_of`] after the last: file systems keep their order.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

/// Opens the directory that has the name `path`.
fn folder_of(path: &Path) -> io::Result<File> {
    File::open(path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

/// Syncs the directory that has the name `path`, whether or not that name exists.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    folder_of(path)?.sync_all()
}

/// Creates a directory unless it exists. Its name is synced either way: a process may have ended just after creating it.
pub fn create_folder(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(e) if !path.is_dir() => Err(e),
        _ => sync_folder_of(path),
    }
}

/// Renames a file or a directory.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_folder_of(to)?;
    if from.parent() == to.parent() { Ok(()) } else { sync_folder_of(from) }
}

/// Removes a file.
pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    sync_folder_of(path)
}

/// Replaces the file at `path` atomically: after a crash it has either the old or the new content. A temporary file in
/// the same directory is written, synced and renamed. Blocks until fsync is done.
pub fn write_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = Replacement::write(path, content)?;
    new.file().sync_all()?;
    new.put()?.sync_all()
}

/// Replaces the file at `path` by a copy if it has further hard links, so that these do not get the changes that follow.
pub fn unshare(path: &Path) -> io::Result<()> {
    let path = fs::canonicalize(path)?;
    let old = fs::metadata(&path)?;
    if old.nlink() == 1 {
        return Ok(());
    }
    let new = Replacement::write(&path, &[])?;
    // A repair often runs as root. Any other user can only keep the copy.
    let _ = fchown(new.file(), Some(old.uid()), Some(old.gid()));
    io::copy(&mut File::open(&path)?, &mut new.file())?;
    new.file().sync_all()?;
    new.put()?.sync_all()
}

/// New content for a file, complete in a temporary file in the same directory.
pub struct Replacement {
    path: PathBuf,
    temporary: PathBuf,
    file: File,
}

impl Replacement {
    /// Writes `content` to a temporary file in the directory of `path`.
    ///
    /// # Errors
    /// An I/O error.
    pub fn write(path: &Path, content: &[u8]) -> io::Result<Replacement> {
        // The file may contain passwords, so the new one is at no time open to more people than the old one.
        let permissions = fs::metadata(path).ok().map(|old| old.permissions());
        let (temporary, file) = create_beside(path, permissions.as_ref().map_or(0o666, |old| old.mode()))?;
        let mut new = Replacement { path: path.to_owned(), temporary, file };
        if let Some(permissions) = permissions {
            new.file.set_permissions(permissions)?; // The umask may have taken some away.
        }
        new.file.write_all(content)?;
        Ok(new)
    }

    /// The temporary file, which must be synced before [`Replacement::put`].
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Renames the temporary file to its final path. The rename is durable after the returned directory is synced.
    ///
    /// # Errors
    /// An I/O error. The old content is still there then.
    pub fn put(self) -> io::Result<File> {
        self.rename()?;
        folder_of(&self.path)
    }

    /// Like [`Replacement::put`], for a caller who has opened the directory.
    ///
    /// # Errors
    /// An I/O error. The old content is still there then.
    pub fn rename(&self) -> io::Result<()> {
        fs::rename(&self.temporary, &self.path)
    }
}

/// Creates `<path>.<random number>.tmp`, which nobody else writes. The process ID would not do as the number: cores
/// share it, and in every container it is 1.
fn create_beside(path: &Path, mode: u32) -> io::Result<(PathBuf, File)> {
    loop {
        let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        name.push(format!(".{}.tmp", RandomState::new().hash_one(path) as u32));
        let beside = path.with_file_name(name);
        match File::options().write(true).create_new(true).mode(mode).open(&beside) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            opened => return Ok((beside, opened?)),
        }
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // After a successful rename there is nothing to remove. Otherwise this is best effort; the caller reports the
        // original error.
        let _ = fs::remove_file(&self.temporary);
    }
}
