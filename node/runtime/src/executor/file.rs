//! Asynchronous file access, so that a core never waits for the disk.
//!
//! Reads, writes and syncs are operations of the client ring, and the core serves clients meanwhile. Opening
//! a file is only a lookup, so it is done synchronously, which also gives the system's own error. Other slow
//! operations, such as deleting a large file, run on the helper thread.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::rc::Rc;

use super::helper::run_on_helper;
use crate::ring::operation;

/// A file that is read or written sequentially.
pub struct File {
    file: Rc<OwnedFd>,
    at: u64,
}

impl File {
    /// Creates a file, or truncates an existing one.
    ///
    /// # Errors
    /// An I/O error.
    pub fn create(path: &Path) -> io::Result<File> {
        Ok(File::from_std(fs::File::create(path)?, 0))
    }

    /// Opens a file for reading.
    ///
    /// # Errors
    /// An I/O error.
    pub fn open(path: &Path) -> io::Result<File> {
        Ok(File::from_std(fs::File::open(path)?, 0))
    }

    /// Wraps an open file. Reading or writing starts at offset `at`.
    pub fn from_std(file: fs::File, at: u64) -> File {
        File { file: Rc::new(file.into()), at }
    }

    /// The offset of the next read or write; for a new file, the number of bytes written so far.
    pub fn position(&self) -> u64 {
        self.at
    }

    /// Writes all bytes.
    ///
    /// # Errors
    /// An I/O error; `StorageFull` if only a part could be written.
    pub async fn write(&mut self, bytes: Vec<u8>) -> io::Result<()> {
        let (written, bytes) = operation::write(&self.file, bytes, self.at).await;
        let written = written?;
        self.at += written as u64;
        if written < bytes.len() { Err(io::Error::from_raw_os_error(libc::ENOSPC)) } else { Ok(()) }
    }

    /// Reads at most `len` bytes; an empty result means the end of the file.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn read(&mut self, len: usize) -> io::Result<Vec<u8>> {
        let bytes = operation::read(&self.file, len, self.at).await?;
        self.at += bytes.len() as u64;
        Ok(bytes)
    }

    /// Waits until the written data is on disk (fsync).
    ///
    /// # Errors
    /// An I/O error.
    pub async fn sync(&self) -> io::Result<()> {
        operation::sync(&self.file).await
    }
}

/// Renames `from` to `to`, replacing that file, and syncs the directory so that the rename survives a crash.
///
/// # Errors
/// An I/O error.
pub async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let folder = to.parent().unwrap_or(Path::new("/")).to_owned();
    let (from, to) = (from.to_owned(), to.to_owned());
    run_on_helper(move || fs::rename(from, to)).await?;
    File::open(&folder)?.sync().await
}

/// Deletes a file on the helper thread, because freeing its blocks may take long.
///
/// # Errors
/// An I/O error.
pub async fn remove(path: &Path) -> io::Result<()> {
    let path = path.to_owned();
    run_on_helper(move || fs::remove_file(path)).await
}
