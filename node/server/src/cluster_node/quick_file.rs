//! `nodes.conf.quick`: takes the saves of the cluster state while slots are moved one by one.
//!
//! Each slot must be on disk before its move is confirmed. Replacing `nodes.conf` takes two fsyncs that both commit the
//! journal of the file system. Overwriting a part of an existing file takes one that does not. So this file has two
//! halves that take turns: a power failure may tear one, but the other has the last confirmed state.
//!
//! The file belongs to one version of `nodes.conf`, and is removed when that is replaced. Each half has the format of
//! `unsynced_file`, which also reads it at a start.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::cluster_node::unsynced_file::{encode, path_beside};

/// Each half is a multiple of this many bytes, so that writing one does not touch a block of the other.
const BLOCK: usize = 4096;

/// The open file.
pub(super) struct QuickFile {
    file: File,
    nodes_conf: PathBuf,
    /// The checksum of that file.
    checksum: u64,
    half_len: usize,
    /// The offset of the half to write next.
    next: usize,
}

pub(super) fn path_of(nodes_conf: &Path) -> PathBuf {
    path_beside(nodes_conf, ".quick")
}

/// Removes the file, now that `nodes_conf` was replaced. The next fsync of the folder covers that.
pub(super) fn remove(nodes_conf: &Path) {
    // There may be none.
    let _ = fs::remove_file(path_of(nodes_conf));
}

impl QuickFile {
    /// Creates the file for a `nodes_conf` with this checksum. Its folder must be synced before it is used.
    pub(super) fn create(nodes_conf: &Path, checksum: u64) -> io::Result<QuickFile> {
        let half_len = (2 * fs::metadata(nodes_conf)?.len() as usize).next_multiple_of(BLOCK);
        let mut file = File::create_new(path_of(nodes_conf))?;
        file.write_all(&vec![0; 2 * half_len])?;
        Ok(QuickFile { file, nodes_conf: nodes_conf.to_owned(), checksum, half_len, next: 0 })
    }

    /// Writes `state`, which has this `number`. The file must be synced before the next write. `None` if `nodes_conf` must
    /// be replaced instead: it has moved, the state has grown too much, or the write has failed.
    pub(super) fn write(mut self, nodes_conf: &Path, number: u64, state: &str) -> Option<QuickFile> {
        let text = encode([0, self.checksum], number, state);
        if self.nodes_conf != nodes_conf || text.len() > self.half_len {
            return None;
        }
        self.file.write_all_at(text.as_bytes(), self.next as u64).ok()?;
        self.next = self.half_len - self.next;
        Some(self)
    }

    pub(super) fn file(&self) -> &File {
        &self.file
    }
}
