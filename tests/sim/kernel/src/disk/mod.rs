//! A file system: files and directories as programs see them. `durability` has what is on the disk.
//!
//! Paths are absolute. Symbolic links lead only to files. There are no owners or permissions.

mod durability;

use std::collections::BTreeMap;
use std::time::Duration;

use libc::{EEXIST, EISDIR, ENOENT, ENOSPC, ENOTDIR, ENOTEMPTY};

pub use self::durability::Fsync;
use self::durability::{Change, Link, Unsynced};
use crate::Result;
use crate::state::{MS, Time};

/// The directory in which processes start.
pub const WORKING_DIRECTORY: &str = "/data";
const ROOT: usize = 0;
/// Linux follows so many symbolic links in a path.
const MOST_LINKS: usize = 40;
/// The times of files come from a clock that advances only with the timer interrupt.
const TICK: Time = 4 * MS;

/// What is wrong with a disk. By default nothing is.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskFaults {
    /// Files can grow by so many bytes. Then a write is short, and the next fails with ENOSPC.
    pub free_bytes: Option<u64>,
    /// An fsync takes this much longer.
    pub fsync_delay: Duration,
    /// So many of a hundred fsyncs fail with EIO.
    pub failing_fsyncs_percent: u64,
}

/// The content of a file or of a directory.
#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    entries: BTreeMap<String, usize>,
}

#[derive(Clone, Default)]
struct Inode {
    is_directory: bool,
    /// The path that a symbolic link stands for.
    target: Option<String>,
    /// When a file was last changed, on the wall clock.
    modified: Time,
    /// What programs see.
    cached: Content,
    /// What a power cut leaves for certain.
    durable: Content,
    /// The changes of a file that lead from the one to the other.
    unsynced: Unsynced<Change>,
}

/// A file system.
#[derive(Default)]
pub struct Disk {
    pub faults: DiskFaults,
    inodes: Vec<Inode>,
    /// The changes of directories that are not on the disk. The links of one change get there together.
    unsynced: Unsynced<Vec<Link>>,
    /// The number of changes so far, which orders them.
    changes: u64,
    /// The locks of `flock`: for each open file that has one, its inode and whether it is exclusive.
    locks: BTreeMap<usize, (usize, bool)>,
}

/// `path` without `.`, `..` and repeated slashes. A relative one begins at `directory`.
pub fn absolute(directory: &str, path: &str) -> String {
    let mut names = Vec::new();
    let start = if path.starts_with('/') { "" } else { directory };
    for name in start.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => _ = names.pop(),
            _ => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

impl Disk {
    /// A disk with an empty working directory, and an empty `/mnt`.
    pub fn new() -> Disk {
        let mut disk =
            Disk { inodes: vec![Inode { is_directory: true, ..Inode::default() }], ..Disk::default() };
        for path in [WORKING_DIRECTORY, "/mnt"] {
            disk.create(path, true).expect("the name is free");
        }
        disk.copy()
    }

    /// The inode of `path`.
    pub fn find(&self, path: &str) -> Result<usize> {
        let mut inode = self.find_name(path)?;
        for _ in 0..MOST_LINKS {
            let Some(target) = self.target(inode) else { return Ok(inode) };
            inode = self.find_name(target)?;
        }
        Err(libc::ELOOP)
    }

    /// The path that `inode` stands for, if it is a symbolic link.
    pub fn target(&self, inode: usize) -> Option<&str> {
        self.inodes[inode].target.as_deref()
    }

    /// Makes a symbolic link.
    pub fn symlink(&mut self, target: String, path: &str) -> Result<()> {
        self.create(path, false).map(|inode| self.inodes[inode].target = Some(target))
    }

    /// Like [`Disk::find`], but does not follow a symbolic link.
    pub fn find_name(&self, path: &str) -> Result<usize> {
        path.split('/')
            .filter(|name| !name.is_empty())
            .try_fold(ROOT, |directory, name| self.entries(directory)?.get(name).copied().ok_or(ENOENT))
    }

    /// The entries of a directory.
    pub fn entries(&self, inode: usize) -> Result<&BTreeMap<String, usize>> {
        if self.is_directory(inode) { Ok(&self.inodes[inode].cached.entries) } else { Err(ENOTDIR) }
    }

    /// Whether `inode` is a directory.
    pub fn is_directory(&self, inode: usize) -> bool {
        self.inodes[inode].is_directory
    }

    /// The bytes of a file.
    pub fn content(&self, inode: usize) -> &[u8] {
        &self.inodes[inode].cached.bytes
    }

    /// When a file was last changed.
    pub fn modified(&self, inode: usize) -> Time {
        self.inodes[inode].modified
    }

    /// Notes that a file is changed at the time `now` of the wall clock.
    pub fn touch(&mut self, inode: usize, now: Time) {
        self.inodes[inode].modified = now - now % TICK;
    }

    /// All paths, with their inodes.
    fn walk(&self) -> Vec<(String, usize)> {
        let (mut found, mut next) = (vec![(String::new(), ROOT)], 0);
        while let Some((path, inode)) = found.get(next).cloned() {
            let entries = self.inodes[inode].cached.entries.iter();
            found.extend(entries.map(|(name, inode)| (format!("{path}/{name}"), *inode)));
            next += 1;
        }
        found
    }

    /// The paths and sizes of all files.
    pub fn all_files(&self) -> Vec<(String, u64)> {
        let files = self.walk().into_iter().filter(|(_, inode)| !self.is_directory(*inode));
        files.map(|(path, inode)| (path, self.content(inode).len() as u64)).collect()
    }

    /// Removes the directories without any file. Those at the top stay, because the operator has made them.
    pub fn remove_empty_directories(&mut self) {
        for (path, _) in self.walk().iter().rev().filter(|(path, _)| path.matches('/').count() > 1) {
            _ = self.remove(path, true);
        }
    }

    /// A path of `inode`, for a trace.
    pub fn path_of(&self, inode: usize) -> String {
        self.walk()
            .into_iter()
            .find(|(_, found)| *found == inode)
            .map_or("a deleted file".to_owned(), |(path, _)| path)
    }

    /// The number of hard links to `inode`.
    pub fn link_count(&self, inode: usize) -> usize {
        self.inodes
            .iter()
            .flat_map(|directory| directory.cached.entries.values())
            .filter(|to| **to == inode)
            .count()
    }

    /// The entry of a directory that `path` names, with its present inode.
    fn link_at(&self, path: &str) -> Result<Link> {
        let (directory, name) = path.rsplit_once('/').ok_or(ENOENT)?;
        let directory = self.find(directory)?;
        let inode = if name.is_empty() { Some(ROOT) } else { self.entries(directory)?.get(name).copied() };
        Ok(Link { directory, name: name.to_owned(), inode })
    }

    fn change_links(&mut self, links: Vec<Link>) {
        links.iter().for_each(|link| link.apply(&mut self.inodes[link.directory].cached));
        self.changes += 1;
        self.unsynced.push((self.changes, links));
    }

    fn change_file(&mut self, inode: usize, change: Change) {
        change.apply(&mut self.inodes[inode].cached.bytes);
        self.changes += 1;
        self.inodes[inode].unsynced.push((self.changes, change));
    }

    /// Makes an empty file or directory.
    pub fn create(&mut self, path: &str, is_directory: bool) -> Result<usize> {
        let inode = self.inodes.len();
        self.inodes.push(Inode { is_directory, ..Inode::default() });
        self.link(inode, path).map(|()| inode)
    }

    /// Gives `inode` a further name.
    pub fn link(&mut self, inode: usize, path: &str) -> Result<()> {
        match self.link_at(path)? {
            Link { inode: Some(_), .. } => return Err(EEXIST),
            link => self.change_links(vec![Link { inode: Some(inode), ..link }]),
        }
        Ok(())
    }

    /// Checks that `inode` can be removed or replaced, where a directory is expected or not.
    fn check_removable(&self, inode: usize, as_directory: bool) -> Result<()> {
        match (self.entries(inode), as_directory) {
            (Ok(_), false) => Err(EISDIR),
            (Ok(entries), true) if !entries.is_empty() => Err(ENOTEMPTY),
            (Err(errno), true) => Err(errno),
            _ => Ok(()),
        }
    }

    /// Removes the name of a file, or an empty directory.
    pub fn remove(&mut self, path: &str, is_directory: bool) -> Result<()> {
        let link = self.link_at(path)?;
        self.check_removable(link.inode.ok_or(ENOENT)?, is_directory)?;
        self.change_links(vec![Link { inode: None, ..link }]);
        Ok(())
    }

    /// Renames a file or a directory, and replaces what has that name.
    pub fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        let (from, to) = (self.link_at(from)?, self.link_at(to)?);
        let inode = from.inode.ok_or(ENOENT)?;
        // POSIX: nothing happens if both are links to the same file.
        if to.inode != from.inode {
            to.inode.map_or(Ok(()), |old| self.check_removable(old, self.is_directory(inode)))?;
            self.change_links(vec![Link { inode: Some(inode), ..to }, Link { inode: None, ..from }]);
        }
        Ok(())
    }

    /// Reads at the offset `at`.
    pub fn read(&self, inode: usize, at: u64, buffer: &mut [u8]) -> Result<usize> {
        if self.is_directory(inode) {
            return Err(EISDIR);
        }
        let rest = self.content(inode).get(at as usize..).unwrap_or_default();
        let len = rest.len().min(buffer.len());
        buffer[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    /// Writes at the offset `at` as much as there is room for.
    pub fn write(&mut self, inode: usize, at: u64, bytes: &[u8]) -> Result<usize> {
        let overwritten = (self.content(inode).len() as u64).saturating_sub(at);
        let mut len = bytes.len() as u64;
        if let Some(free) = &mut self.faults.free_bytes {
            len = len.min(overwritten.saturating_add(*free));
            *free -= len.saturating_sub(overwritten);
        }
        match len as usize {
            0 if bytes.is_empty() => {}
            0 => return Err(ENOSPC),
            len => self.change_file(inode, Change::Write { at: at as usize, bytes: bytes[..len].to_vec() }),
        }
        Ok(len as usize)
    }

    /// Sets the size of a file.
    pub fn truncate(&mut self, inode: usize, len: u64) {
        self.change_file(inode, Change::Resize(len as usize));
    }

    /// Locks `inode` for the open file `file`. Returns false if another one has a lock that conflicts.
    pub fn lock(&mut self, inode: usize, file: usize, is_exclusive: bool) -> bool {
        let conflicts = |(other, lock): (&usize, &(usize, bool))| {
            *other != file && lock.0 == inode && (is_exclusive || lock.1)
        };
        let is_free = !self.locks.iter().any(conflicts);
        if is_free {
            self.locks.insert(file, (inode, is_exclusive));
        }
        is_free
    }

    /// Removes the lock of the open file `file`.
    pub fn unlock(&mut self, file: usize) {
        self.locks.remove(&file);
    }
}
