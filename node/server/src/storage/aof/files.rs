//! The AOF folder of a core: its files, and the manifest that names them.
//!
//! All functions here block on the disk. Call them at startup or shutdown, or from a helper thread
//! (`executor::run_on_helper`) while clients are served. The exception is a switch of files, which must be complete
//! before the next command is appended.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use ::aof::Manifest;
use config::durable::{self, write_atomically};
use config::reason;
use runtime::log::{notice, warning};

use crate::storage::recovery::refuse;

/// The path of an AOF and the names of its files.
#[derive(Debug, Clone)]
pub struct Folder {
    /// The core's own folder.
    home: PathBuf,
    /// `appenddirname`: the AOF's folder, within `home`.
    name: String,
    /// `appendfilename`: the prefix of all file names.
    prefix: String,
}

impl Folder {
    /// The AOF folder `name` within `home`.
    pub fn new(home: &Path, name: &str, prefix: &str) -> Folder {
        Folder { home: home.to_owned(), name: name.to_owned(), prefix: prefix.to_owned() }
    }

    /// The same folder within another `home`.
    pub fn in_home(&self, home: &Path) -> Folder {
        Folder::new(home, &self.name, &self.prefix)
    }

    /// Whether the core's folder is still `home`.
    pub fn is_in(&self, home: &Path) -> bool {
        self.home == home
    }

    /// The prefix of all file names.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Path of the file `name`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.home.join(&self.name).join(name)
    }

    /// Path of the single file that servers before version 7 used.
    pub fn old_file(&self) -> PathBuf {
        self.home.join(&self.prefix)
    }

    fn manifest_name(&self) -> String {
        format!("{}.manifest", self.prefix)
    }

    pub fn manifest_path(&self) -> PathBuf {
        self.path(&self.manifest_name())
    }

    /// Whether there is a manifest.
    pub fn has_manifest(&self) -> bool {
        self.manifest_path().exists()
    }

    /// Creates the folder if it is missing.
    pub fn create(&self) -> io::Result<()> {
        durable::create_folder(&self.home.join(&self.name))
            .inspect_err(|e| warning!("Can't open or create append-only dir {}: {}", self.name, reason(e)))
    }

    /// Reads the manifest; an empty one if there is no file.
    ///
    /// # Errors
    /// What is wrong with the manifest, in Redis's words. The line concerned was logged.
    pub fn load_manifest(&self) -> Result<Manifest, String> {
        recovery::read_manifest(&self.manifest_path()).map_err(refuse)
    }

    /// Replaces the manifest file atomically.
    pub fn save_manifest(&self, manifest: &Manifest) -> io::Result<()> {
        let name = self.manifest_name();
        write_atomically(&self.path(&name), &manifest.to_text())
            .inspect_err(|e| warning!("Error trying to write the AOF manifest file {name}: {}", reason(e)))
    }

    /// Opens an AOF file for appending; `fresh` truncates it first.
    pub fn open(&self, name: &str, fresh: bool) -> io::Result<File> {
        self.open_path(&self.path(name), fresh)
    }

    /// If the file `name` has another hard link: syncs it, so that another can follow it, and returns its size.
    pub fn sync_if_linked(&self, name: &str) -> io::Result<Option<u64>> {
        let file = self.open(name, false)?;
        let metadata = file.metadata()?;
        let synced = (metadata.nlink() > 1).then(|| file.sync_data().map(|()| metadata.len()));
        synced.transpose().inspect_err(|e| warning!("Fail to fsync the AOF file {name}: {}", reason(e)))
    }

    /// Makes `name`, which the manifest does not have, a symbolic link to `file`.
    pub fn link(&self, name: &str, file: &Path) -> io::Result<()> {
        // An attempt that was interrupted may have left one.
        let _ = fs::remove_file(self.path(name));
        std::os::unix::fs::symlink(std::path::absolute(file)?, self.path(name))
    }

    /// Path of the file that takes commands while a newly enabled AOF has no base file.
    pub fn temporary_incremental(&self) -> PathBuf {
        self.path(&format!("temp-{}.incr", self.prefix))
    }

    /// Path of the file that tells the next start that the files of the manifest no longer get the writes.
    fn outdated_mark(&self) -> PathBuf {
        self.path(&format!("{}.outdated", self.prefix))
    }

    /// Notes that the files of the manifest, if there is one, no longer get the writes.
    pub fn mark_outdated(&self) {
        if self.has_manifest() {
            self.mark_next_outdated();
        }
    }

    /// Like [`Folder::mark_outdated`], also for a manifest that is yet to be written.
    pub fn mark_next_outdated(&self) {
        create_mark(&self.outdated_mark());
    }

    /// Like [`Folder::mark_outdated`], if the core still has the data of these files. The AOFs of the siblings must then not be
    /// loaded beyond their end. The mark is a second file, because a full disk takes no content.
    pub fn mark_disk_error(&self) {
        if self.has_manifest() && !self.is_outdated() {
            create_mark(&self.outdated_mark().with_extension(recovery::DISK_ERROR));
        }
        self.mark_outdated();
    }

    /// Like [`Folder::mark_outdated`], for the AOFs of all cores. A stalled core may never get to its own mark.
    pub fn mark_turned_off(&self) {
        let mark = self.outdated_mark();
        let write = |mut file: File| file.write_all(recovery::TURNED_OFF).and_then(|()| file.sync_data());
        if self.has_manifest()
            && let Err(e) = File::create(&mark).and_then(write).and_then(|()| durable::sync_folder_of(&mark))
        {
            warning!("Failed to write {}: {}", mark.display(), reason(&e));
        }
    }

    /// Whether there is the mark of [`Folder::mark_outdated`].
    pub fn is_outdated(&self) -> bool {
        self.outdated_mark().exists()
    }

    /// Takes [`Folder::mark_outdated`] back.
    pub fn clear_outdated(&self) {
        remove_mark(&self.outdated_mark());
        self.forget_disk_error();
    }

    /// Leaves only [`Folder::mark_outdated`] of [`Folder::mark_disk_error`].
    pub fn forget_disk_error(&self) {
        remove_mark(&self.outdated_mark().with_extension(recovery::DISK_ERROR));
    }

    /// Path of the file that tells the next start of a failed fsync. The kernel may still show the data that it could not
    /// write, so the AOF looks complete. The mark needs no fsync, because that lasts only until the machine stops.
    pub fn failed_sync_mark(&self) -> PathBuf {
        self.path(&format!("{}.fsync-failed", self.prefix))
    }

    /// Like [`Folder::open`], for a file that the manifest does not name.
    pub fn open_path(&self, path: &Path, fresh: bool) -> io::Result<File> {
        // Its target belongs to the AOF in another folder.
        if fresh && path.is_symlink() {
            fs::remove_file(path)?;
        }
        let mut options = OpenOptions::new();
        options.create(true).append(true);
        let file = options.open(path).and_then(|file| {
            if fresh {
                file.set_len(0)?;
            }
            Ok(file)
        });
        file.inspect_err(|e| warning!("Can't open the append-only file {}: {}", path.display(), reason(e)))
    }

    /// Moves the single file of a server before version 7 into the folder and makes it the base file, if that was not
    /// done yet.
    ///
    /// # Errors
    /// What failed. The next start continues where this one stopped.
    pub fn import_old_file(&self, manifest: &mut Manifest) -> Result<(), String> {
        let old = self.old_file();
        let named = manifest.base().is_some_and(|base| base.name == self.prefix);
        let interrupted = named && manifest.incremental().is_empty() && !self.path(&self.prefix).exists();
        if !old.is_file() || !(manifest.is_empty() || interrupted) {
            return Ok(());
        }
        let failed = |what: &str, e: io::Error| format!("{what}: {}", reason(&e));
        self.create().map_err(|e| failed("Can't open or create append-only dir", e))?;
        manifest.import_old_file(&self.prefix);
        self.save_manifest(manifest).map_err(|e| failed("The AOF manifest cannot be written", e))?;
        durable::rename(&old, &self.path(&self.prefix)).map_err(|e| {
            let what =
                format!("Error trying to move the old AOF file {} into dir {}", self.prefix, self.name);
            failed(&what, e)
        })?;
        notice!(
            "Successfully migrated an old-style AOF file ({}) into the AOF directory ({}).",
            self.prefix,
            self.name
        );
        Ok(())
    }
}

fn remove_mark(mark: &Path) {
    if mark.exists()
        && let Err(e) = durable::remove(mark)
    {
        warning!("Failed to remove {}: {}", mark.display(), reason(&e));
    }
}

fn create_mark(mark: &Path) {
    if !mark.exists()
        && let Err(e) = File::create(mark).and_then(|_| durable::sync_folder_of(mark))
    {
        warning!("Failed to create {}: {}", mark.display(), reason(&e));
    }
}
