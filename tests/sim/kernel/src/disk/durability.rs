//! What is on the disk: fsync, and what a power cut does to the rest.
//!
//! The disk promises what fsync(2) promises and no more. An fsync of a file covers the writes before it, but not the
//! file's name. An fsync of a directory covers the changes of that directory. A rename is atomic, and the changes of one
//! directory reach the disk in their order.

use std::collections::BTreeSet;
use std::mem::take;

use base::Random;

use super::{Content, Disk, Inode};
use crate::Result;

/// A disk writes this many bytes wholly or not at all.
const SECTOR: usize = 512;

/// Changes that are not on the disk yet, in order, with their numbers.
pub type Unsynced<T> = Vec<(u64, T)>;

/// A change of a file.
#[derive(Clone)]
pub enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Resize(usize),
}

impl Change {
    /// Changes the bytes of a file.
    pub fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Change::Write { at, bytes } => {
                file.resize(file.len().max(at + bytes.len()), 0);
                file[*at..][..bytes.len()].copy_from_slice(bytes);
            }
            Change::Resize(len) => file.resize(*len, 0),
        }
    }

    /// Does the first part of a write. An append may stop at any byte, an overwrite only between two sectors.
    fn tear(&self, file: &mut Vec<u8>, random: &mut Random) {
        if let Change::Write { at, bytes } = self {
            let end = at + random.below(bytes.len() as u64) as usize;
            let end = if end < file.len() { end / SECTOR * SECTOR } else { end };
            if end > *at {
                Change::Write { at: *at, bytes: bytes[..end - at].to_vec() }.apply(file);
            }
        }
    }
}

/// An entry of a directory: its new inode, or none if it is removed.
#[derive(Clone)]
pub struct Link {
    pub directory: usize,
    pub name: String,
    pub inode: Option<usize>,
}

impl Link {
    /// Changes the entries of its directory.
    pub fn apply(&self, directory: &mut Content) {
        match self.inode {
            Some(inode) => directory.entries.insert(self.name.clone(), inode),
            None => directory.entries.remove(&self.name),
        };
    }
}

/// An fsync in progress. It covers the changes up to `last`.
#[derive(Clone, Copy)]
pub struct Fsync {
    inode: usize,
    last: u64,
}

impl Inode {
    /// Keeps some of the unsynced changes of a file.
    fn lose_power(&mut self, random: &mut Random) {
        let (changes, file) = (take(&mut self.unsynced), &mut self.durable.bytes);
        let kept = match random.below(4) {
            0 => return,
            1 => changes.len(),
            _ => random.below(changes.len() as u64 + 1) as usize,
        };
        changes[..kept].iter().for_each(|(_, change)| change.apply(file));
        if let Some((_, change)) = changes.get(kept) {
            change.tear(file, random);
            // The new size is on the disk and the data is not, as on XFS and on ext4 with data=writeback.
            if random.below(4) == 0 {
                file.resize(file.len().max(self.cached.bytes.len()), 0);
            }
        }
    }
}

impl Disk {
    /// Begins an fsync of a file or a directory.
    pub fn begin_fsync(&self, inode: usize) -> Fsync {
        Fsync { inode, last: self.changes }
    }

    /// Ends an fsync. If it fails, Linux may count the pages as clean, so that no later fsync writes them.
    pub fn end_fsync(&mut self, Fsync { inode, last }: Fsync, random: &mut Random) -> Result<()> {
        let fails = random.below(100) < self.faults.failing_fsyncs_percent;
        let file = &mut self.inodes[inode];
        let covered = file.unsynced.partition_point(|(number, _)| *number <= last);
        if fails {
            if random.below(2) == 0 {
                file.unsynced
                    .retain(|(number, change)| *number > last || matches!(change, Change::Resize(_)));
            }
            return Err(libc::EIO);
        }
        file.unsynced.drain(..covered).for_each(|(_, change)| change.apply(&mut file.durable.bytes));
        if file.is_directory {
            self.sync_directory(inode, last);
        }
        Ok(())
    }

    /// A rename from another directory takes the earlier changes of that one with it.
    fn sync_directory(&mut self, inode: usize, last: u64) {
        let (mut directories, mut synced) = (BTreeSet::from([inode]), BTreeSet::new());
        for (number, links) in self.unsynced.iter().rev().filter(|(number, _)| *number <= last) {
            if links.iter().any(|link| directories.contains(&link.directory)) {
                directories.extend(links.iter().map(|link| link.directory));
                synced.insert(*number);
            }
        }
        for (_, links) in self.unsynced.extract_if(.., |(number, _)| synced.contains(number)) {
            links.iter().for_each(|link| link.apply(&mut self.inodes[link.directory].durable));
        }
    }

    /// Keeps what was synced, and some of the rest.
    pub fn lose_power(&mut self, random: &mut Random) {
        let loss_percent = [0, 10, 50, 100][random.below(4) as usize];
        let mut stopped = BTreeSet::new();
        for (_, links) in take(&mut self.unsynced) {
            if random.below(100) < loss_percent || links.iter().any(|link| stopped.contains(&link.directory))
            {
                stopped.extend(links.iter().map(|link| link.directory));
            } else {
                links.iter().for_each(|link| link.apply(&mut self.inodes[link.directory].durable));
            }
        }
        for inode in &mut self.inodes {
            inode.lose_power(random);
            inode.cached = inode.durable.clone();
        }
    }

    /// A healthy disk on which everything that programs see on this one is synced.
    pub fn copy(&self) -> Disk {
        let copy = |inode: &Inode| Inode {
            is_directory: inode.is_directory,
            target: inode.target.clone(),
            modified: inode.modified,
            cached: inode.cached.clone(),
            durable: inode.cached.clone(),
            unsynced: Vec::new(),
        };
        Disk { inodes: self.inodes.iter().map(copy).collect(), ..Disk::default() }
    }

    /// Makes a file that is on the disk at once.
    pub fn install(&mut self, path: &str, bytes: &[u8]) -> Result<()> {
        let link = Link { inode: Some(self.inodes.len()), ..self.link_at(path)? };
        let content = Content { bytes: bytes.to_vec(), ..Content::default() };
        self.inodes.push(Inode { cached: content.clone(), durable: content, ..Inode::default() });
        let directory = link.directory;
        self.change_links(vec![link]);
        self.sync_directory(directory, self.changes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sync(disk: &mut Disk, path: &str) -> Result<()> {
        disk.end_fsync(disk.begin_fsync(disk.find(path)?), &mut Random::new(0))
    }

    /// What the file `/data/f` can hold after `steps` and a power cut.
    fn outcomes(steps: impl Fn(&mut Disk) -> Result<()>) -> Vec<Option<String>> {
        let outcome = |seed| {
            let mut disk = Disk::new();
            steps(&mut disk).unwrap();
            disk.lose_power(&mut Random::new(seed));
            disk.find("/data/f").ok().map(|file| String::from_utf8_lossy(disk.content(file)).into_owned())
        };
        (0..2000).map(outcome).collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn texts<const N: usize>(texts: [&str; N]) -> [Option<String>; N] {
        texts.map(|text| Some(text.to_owned()))
    }

    #[test]
    fn what_is_appended_after_an_fsync_has_begun_is_lost_or_torn() {
        let found = outcomes(|disk| {
            disk.install("/data/f", b"")?;
            let file = disk.find("/data/f")?;
            disk.write(file, 0, b"a")?;
            let fsync = disk.begin_fsync(file);
            disk.write(file, 1, b"bc")?;
            disk.end_fsync(fsync, &mut Random::new(0))
        });
        assert_eq!(found, texts(["a", "a\0\0", "ab", "ab\0", "abc"]));
    }

    #[test]
    fn a_name_needs_an_fsync_of_its_directory() {
        let create = |disk: &mut Disk| disk.create("/data/f", false).and_then(|_| sync(disk, "/data/f"));
        assert_eq!(outcomes(create), [None, Some(String::new())]);
        assert_eq!(outcomes(|disk| create(disk).and_then(|()| sync(disk, "/data"))), texts([""]));
    }

    #[test]
    fn a_rename_is_atomic_and_says_nothing_about_the_content() {
        let replace = |disk: &mut Disk, syncs: bool| {
            disk.install("/data/f", b"old")?;
            let file = disk.create("/data/new", false)?;
            disk.write(file, 0, b"n")?;
            if syncs {
                sync(disk, "/data/new")?;
            }
            disk.rename("/data/new", "/data/f")
        };
        assert_eq!(outcomes(|disk| replace(disk, true)), texts(["n", "old"]));
        assert_eq!(outcomes(|disk| replace(disk, false)), texts(["", "\0", "n", "old"]));
    }

    #[test]
    fn a_later_fsync_does_not_make_up_for_a_failed_one() {
        let after = |seed| {
            let mut disk = Disk::new();
            disk.install("/data/f", b"").unwrap();
            let file = disk.find("/data/f").unwrap();
            disk.write(file, 0, b"a").unwrap();
            disk.faults.failing_fsyncs_percent = 100;
            assert_eq!(disk.end_fsync(disk.begin_fsync(file), &mut Random::new(seed)), Err(libc::EIO));
            disk.faults.failing_fsyncs_percent = 0;
            disk.write(file, 1, b"b").unwrap();
            sync(&mut disk, "/data/f").unwrap();
            disk.lose_power(&mut Random::new(seed));
            disk.content(file).to_vec()
        };
        assert_eq!((0..50).map(after).collect::<BTreeSet<_>>(), [b"\0b".to_vec(), b"ab".to_vec()].into());
    }

    #[test]
    fn a_full_disk_writes_what_fits_and_then_fails() {
        let mut disk = Disk::new();
        let file = disk.create("/data/f", false).unwrap();
        disk.faults.free_bytes = Some(3);
        assert_eq!([disk.write(file, 0, b"abcde"), disk.write(file, 3, b"de")], [Ok(3), Err(libc::ENOSPC)]);
        assert_eq!(disk.write(file, 1, b"xy"), Ok(2), "an overwrite needs no room");
    }
}
