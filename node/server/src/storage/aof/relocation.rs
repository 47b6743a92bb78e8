//! Moves the AOF to another folder after CONFIG SET dir, without a moment in which a crash would lose writes.
//!
//! The new folder begins with symbolic links to the old files, and an ordinary rewrite replaces them. The old folder gets
//! links to the incremental files of that rewrite, because the configuration file may still name it. Both folders are
//! then complete, so the cores need not move at the same moment.

use std::path::Path;
use std::{fs, io};

use ::aof::{Format, Manifest};
use base::probe::{self, Mark};
use config::reason;
use runtime::log::warning;

use crate::storage::aof::files::Folder;
use crate::storage::aof::{Aof, State};
use crate::storage::folders::unread;

impl Aof {
    /// Checks that an AOF can move into `dir`.
    ///
    /// # Errors
    /// The reason, for CONFIG SET.
    pub fn check_destination(dir: &Path) -> Result<(), String> {
        let link = dir.join(format!("temp-link-{}", runtime::clock::unix_us()));
        std::os::unix::fs::symlink(dir, &link)
            .and_then(|()| fs::remove_file(&link))
            .map_err(|e| format!("Can't create the symbolic links that move the AOF: {}", reason(&e)))
    }

    /// Makes `home` the core's folder. After an error, the AOF is still complete where it was.
    pub(super) fn move_to(&mut self, home: &Path) -> io::Result<()> {
        if self.folder.is_in(home) {
            return Ok(());
        }
        let folder = self.folder.in_home(home);
        if self.state != State::On {
            self.keep_other_aof(&folder, home)?;
            (self.folder, self.manifest) = (folder, Manifest::default());
            return Ok(());
        }
        probe::mark(Mark::AofMoves);
        folder.create()?;
        // Files that are there already become history.
        let mut manifest = folder.load_manifest().map_err(io::Error::other)?;
        manifest.retire_all();
        // It may have had to move the folder.
        self.keep_other_aof(&folder, home).and_then(|()| folder.create())?;
        if let Some(base) = self.manifest.base() {
            let format = if base.name.ends_with(".rdb") { Format::Rdb } else { Format::Commands };
            folder.link(manifest.begin_base(folder.prefix(), format), &self.folder.path(&base.name))?;
        }
        for file in self.manifest.incremental() {
            folder.link(manifest.begin_incremental(folder.prefix()), &self.folder.path(&file.name))?;
        }
        folder.mark_next_outdated();
        folder.save_manifest(&manifest)?;
        if self.marks_error || !self.has_outdated_files() {
            folder.clear_outdated();
        }
        if self.marks_error {
            folder.mark_disk_error();
        }
        self.former.retain(|(former, _)| !former.is_in(home));
        self.former.push((
            std::mem::replace(&mut self.folder, folder),
            std::mem::replace(&mut self.manifest, manifest),
        ));
        Ok(())
    }

    /// Preserves the AOF that is in `folder` already, unless this one is just moving away from it.
    fn keep_other_aof(&self, folder: &Folder, home: &Path) -> io::Result<()> {
        if folder.has_manifest() && !self.former.iter().any(|(former, _)| former.is_in(home)) {
            let path = folder.manifest_path();
            let kept = unread::keep(path.parent().unwrap_or(&path)).map_err(io::Error::other)?;
            warning!("The AOF of {} is replaced. It is kept as {kept}", path.display());
        }
        Ok(())
    }

    /// Adds the new incremental file at `path` to the former folders. A failure must not keep the AOF on a bad disk.
    pub(super) fn link_from_former_folders(&mut self, path: &Path) {
        self.former.retain_mut(|(folder, manifest)| {
            let linked = folder.link(manifest.begin_incremental(folder.prefix()), path);
            let Err(e) = linked.and_then(|()| folder.save_manifest(manifest)) else { return true };
            warning!("The AOF in {} gets no more writes: {}", folder.path("").display(), reason(&e));
            folder.mark_disk_error();
            false
        });
    }

    /// The folders in which a start would find its files.
    pub(super) fn folders(&self) -> impl Iterator<Item = &Folder> {
        self.former.iter().map(|(folder, _)| folder).chain([&self.folder])
    }

    /// Whether commands are still appended to a file in a folder from which the AOF is moving.
    pub(super) fn writes_to_former_folder(&self) -> bool {
        let last = self.manifest.incremental().last();
        self.state == State::On && last.is_some_and(|file| self.folder.path(&file.name).is_symlink())
    }

    /// Whether `home` does not even have links to the files.
    pub fn is_missing_in(&self, home: &Path) -> bool {
        self.state == State::On && !self.folder.is_in(home)
    }

    /// Whether the AOF needs a rewrite before all its files are in `home`.
    pub fn is_moving_to(&self, home: &Path) -> bool {
        self.state == State::On && (!self.folder.is_in(home) || self.has_linked_files())
    }

    /// Whether a start may need files in another folder, which the operator may be about to remove.
    pub(super) fn has_linked_files(&self) -> bool {
        !self.former.is_empty() || self.manifest.files().any(|file| self.folder.path(&file.name).is_symlink())
    }
}
