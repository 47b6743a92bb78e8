//! `nodes.conf.quick`: the newest cluster state, while `nodes.conf` waits for its next save. See `recovery::quick` for its
//! records.
//!
//! ```text
//! | synced | synced | unsynced      the first two exist only while slots are moved one by one
//! ```
//!
//! Resharding makes thousands of changes that must survive a crash of the process, and cannot wait for an fsync each. But
//! a file that is written without fsync may be torn after a power failure, and `nodes.conf` has the node's ID and votes. So
//! these changes go into the last record, which a start uses only if it is intact.
//!
//! Each moved slot must be on disk before it is confirmed. Replacing `nodes.conf` takes two fsyncs that both commit the
//! journal of the file system. Overwriting a part of an existing file takes one that does not. So two records take turns:
//! a power failure may tear one, but the other has the last confirmed state.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use base::probe::{self, Mark};
use config::durable::{self, Replacement};
use recovery::quick::{self, BLOCK, encode};
use runtime::log::notice;

/// The last record of the file, and its place.
#[derive(Default)]
pub(super) struct QuickFile {
    unsynced: String,
    offset: usize,
}

/// The two records that are synced. They belong to one version of `nodes.conf`.
pub(super) struct QuickSaves {
    file: File,
    nodes_conf: PathBuf,
    /// The checksum of that file.
    checksum: u64,
    /// The room for each, and the offset of the one to write next.
    room: usize,
    next: usize,
}

/// Overwriting costs a twentieth of truncating or replacing the file.
fn open(nodes_conf: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(false).open(&quick::paths(nodes_conf)[0])
}

/// Removes the file, now that `nodes_conf` has all changes.
pub(super) fn remove(nodes_conf: &Path) {
    // There may be none.
    let _ = fs::remove_file(&quick::paths(nodes_conf)[0]);
}

impl QuickFile {
    /// Writes a record without fsync.
    pub(super) fn write(&mut self, nodes_conf: &Path, record: String) -> io::Result<()> {
        self.unsynced = record;
        open(nodes_conf)?.write_all_at(self.unsynced.as_bytes(), self.offset as u64)
    }

    /// Drops the records now that `nodes_conf` was replaced, except the last if it `is_newer`. With the `checksum` of that
    /// version, it makes room for saves. The folder must be synced before these begin.
    pub(super) fn renew(
        &mut self,
        nodes_conf: &Path,
        is_newer: bool,
        checksum: Option<u64>,
    ) -> Option<QuickSaves> {
        if !is_newer {
            remove(nodes_conf);
            *self = QuickFile::default();
        }
        let len = if checksum.is_some() { fs::metadata(nodes_conf).ok()?.len() } else { 0 };
        let room = (2 * len as usize).next_multiple_of(BLOCK);
        if room > 0 || self.offset > 0 {
            let content = [&vec![0; 2 * room], self.unsynced.as_bytes()].concat();
            Replacement::write(&quick::paths(nodes_conf)[0], &content).and_then(|new| new.rename()).ok()?;
            self.offset = 2 * room;
        }
        Some(QuickSaves {
            checksum: checksum?,
            file: open(nodes_conf).ok()?,
            nodes_conf: nodes_conf.to_owned(),
            room,
            next: 0,
        })
    }
}

impl QuickSaves {
    /// Writes `state`, which has this `number`. The file must be synced before the next write. `None` if `nodes_conf` must
    /// be replaced instead: it has moved, the state has grown too much, or the write has failed.
    pub(super) fn write(mut self, nodes_conf: &Path, number: u64, state: &str) -> Option<QuickSaves> {
        let text = encode([0, self.checksum], number, state);
        if self.nodes_conf != nodes_conf || text.len() > self.room {
            return None;
        }
        self.file.write_all_at(text.as_bytes(), self.next as u64).ok()?;
        self.next = self.room - self.next;
        Some(self)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }
}

/// At a start: puts the changes into `nodes_conf` that a crashed process has left beside it.
///
/// # Errors
/// The system's error.
pub fn recover(nodes_conf: &Path) -> io::Result<()> {
    if let Some((state, path)) = quick::newest(nodes_conf)? {
        probe::mark(Mark::StartUsesQuickSave);
        durable::write_atomically(nodes_conf, state.as_bytes())?;
        notice!("Recovered the last changes of the cluster configuration from {}", path.display());
    }
    quick::paths(nodes_conf).iter().filter(|path| path.is_file()).try_for_each(|path| durable::remove(path))
}

#[cfg(test)]
mod tests {
    use recovery::quick::{checksum, names_of};

    use super::*;
    use crate::core::testing::TestFolder;

    /// The content of `nodes.conf` after a start. The unsynced state has the number 2, and the `saves` those from `first`
    /// on. Then `crash` changes `nodes.conf` or the file beside it.
    fn after(first: u64, saves: &[&str], crash: impl Fn(&Path, &Path) -> io::Result<()>) -> String {
        let (folder, mut quick) = (TestFolder::new(), QuickFile::default());
        let file = folder.0.join("nodes.conf");
        fs::write(&file, "synced").unwrap();
        let names = [names_of(&file).unwrap()[0], checksum(b"being saved")];
        quick.write(&file, encode(names, 1, "an earlier and longer state")).unwrap();
        quick.write(&file, encode(names, 2, "newest")).unwrap();
        let room = quick.renew(&file, true, saves.first().map(|_| checksum(b"synced")));
        room.and_then(|room| {
            (first..).zip(saves).try_fold(room, |room, (number, state)| room.write(&file, number, state))
        });
        crash(&file, &quick::paths(&file)[0]).and(recover(&file)).unwrap();
        assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 1);
        fs::read_to_string(&file).unwrap()
    }

    #[test]
    fn a_start_takes_the_newest_intact_state() {
        let tear = |text| {
            move |_: &Path, quick: &Path| fs::write(quick, fs::read_to_string(quick)?.replace(text, "\0\0\0"))
        };
        assert_eq!(after(0, &[], |_, _| Ok(())), "newest");
        assert_eq!(after(0, &[], |file, _| fs::write(file, "being saved")), "newest");
        assert_eq!(after(0, &[], tear("est")), "synced");
        assert_eq!(after(0, &[], |_, quick| fs::write(quick, "")), "synced");
        assert_eq!(after(1, &["older"], |_, _| Ok(())), "newest");
        assert_eq!(after(3, &["first", "second", "third"], |_, _| Ok(())), "third");
        assert_eq!(after(3, &["first", "second", "third"], tear("ird")), "second");
        assert_eq!(after(3, &["first", "second", &"x".repeat(5000)], |_, _| Ok(())), "second");
    }

    #[test]
    fn a_later_save_or_a_restored_backup_is_not_overridden() {
        assert_eq!(after(3, &["first"], |file, _| fs::write(file, "saved later")), "saved later");
        let restore = |file: &Path, _: &Path| {
            let before = names_of(file);
            // The clock of the file system is coarse.
            (0..1_000_000).find(|_| fs::write(file, "synced").is_ok() && names_of(file) != before);
            Ok(())
        };
        assert_eq!(after(0, &[], restore), "synced");
    }

    /// A crashed process may be restarted with a later version.
    #[test]
    fn the_released_files_stay_readable() {
        let record = "7943701592761120891 47\n8622105577007882615 14385068458180198555\nnewest";
        for (name, blocks) in [("nodes.conf.unsynced", 0), ("nodes.conf.quick", 1), ("nodes.conf.quick", 2)] {
            let replace = |file: &Path, quick: &Path| {
                fs::remove_file(quick).and(fs::write(file, "being saved"))?;
                fs::write(file.with_file_name(name), "\0".repeat(4096 * blocks) + record)
            };
            assert_eq!(after(0, &[], replace), "newest");
        }
    }
}
