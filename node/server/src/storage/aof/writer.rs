//! The file that commands are appended to, with its buffer and its fsyncs.
//!
//! Commands are appended to a buffer in memory. At the end of each event loop iteration, one write puts the buffer into
//! the file, for all commands of all clients. `appendfsync` says when the file is fsynced:
//!
//! - `always`: at once, and replies wait for it (`storage::aof::commit`). The fsync goes through the core's ring, so the
//!   core continues to serve clients; what they append belongs to the next fsync.
//! - `everysec`: once a second, through the ring. Writes go on meanwhile, even though the kernel may make them wait:
//!   replies leave right after them, and a killed process must not lose what it has acknowledged.
//! - `no`: never; the kernel decides when to write to disk.
//!
//! Bytes that could not be written stay in the buffer, and the next iteration tries again. So nothing is lost, and no
//! command is in the file twice or in part. Under `always` a failed write ends the process: the data in memory has
//! already changed, and clients may have seen changes that can be neither stored nor undone.
//!
//! A failed fsync cannot be tried again: Linux marks the pages as clean, reports the error once, and lets the next fsync
//! succeed without them. So from then on nothing counts as synced, until a rewrite has replaced the file.
//!
//! ```text
//!  appended by commands           buffer            file            disk
//!  --------------------------> [ ........ ] --> [ written | synced ]
//! ```

use std::fs::File;
use std::io;
use std::io::Write;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, RawFd};
use std::time::{Duration, Instant};

use ::aof::{Checksum, NO_CHECKSUM};
use base::probe::{self, Mark};
use config::{AppendFsync, reason};
use resp::{Reply, Segment};
use runtime::log::{notice, warning};

/// Interval between fsyncs under `everysec`.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// An fsync that takes longer counts as delayed.
const SLOW_SYNC: Duration = Duration::from_secs(2);

/// Minimum interval between log lines about failed writes.
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(30);

/// Buffer capacity kept for the next iteration, in bytes. A larger buffer is shrunk.
const KEEP_BYTES: usize = 64 * 1024;

/// Values of this size or more are not copied into the buffer, and take a write of their own.
const SHARED_MIN: usize = 256 * 1024;

/// An fsync in progress.
#[derive(Debug)]
struct Sync {
    /// Identifies its completion.
    serial: u32,
    /// The fsync covers everything appended up to this position, counted as in [`Writer`].
    position: u64,
}

/// A failed fsync whose file has not been replaced yet. The error of an AOF that has moved off its disk counts as one.
#[derive(Debug)]
struct SyncFailure {
    errno: i32,
    /// Commands are still appended to that file.
    is_of_current_file: bool,
    /// [`Writer::take_new_sync_error`] has not returned it yet.
    is_new: bool,
}

/// Writes commands to the current file.
pub struct Writer {
    file: File,
    /// The previous file, kept open while an fsync of it is in progress.
    previous_file: Option<File>,
    /// Bytes in the file. It ends with a complete command, unless a partial write could not be undone.
    size: u64,
    buffer: Reply,
    /// The bytes at the start of the buffer that have their checksum, because a write of them has failed.
    summed: usize,
    /// That of the next write.
    sum: Checksum,
    /// The file is from an earlier process, and may end with commands that have no checksum.
    is_inherited: bool,
    /// Bytes of commands ever appended, without annotations: the position. `written` and `synced` count the same bytes,
    /// across all files, as far as they were written to a file and fsynced.
    appended: u64,
    written: u64,
    synced: u64,
    /// The position at which a rewrite has begun the current file.
    switched_at: Option<u64>,
    sync: Option<Sync>,
    syncs: u32,
    last_sync: Instant,
    error_logged: Option<Instant>,
    /// The `errno` of the last write if it failed.
    write_error: Option<i32>,
    sync_failure: Option<SyncFailure>,
    /// Fsyncs that were slow (`aof_delayed_fsync`).
    delayed: u64,
}

impl Writer {
    /// Appends to `file`, which holds `size` bytes of complete commands. Serial numbers of its fsyncs start after
    /// `syncs`.
    pub fn new(file: File, size: u64, syncs: u32) -> Writer {
        Writer {
            file,
            previous_file: None,
            size,
            buffer: Reply::default(),
            summed: 0,
            sum: Checksum::default(),
            is_inherited: size > 0,
            appended: 0,
            written: 0,
            synced: 0,
            switched_at: None,
            sync: None,
            syncs,
            last_sync: Instant::now(),
            error_logged: None,
            write_error: None,
            sync_failure: None,
            delayed: 0,
        }
    }

    /// This writer, for a new file of a rewrite that goes on at `position`, and with this `sum`.
    pub fn at(self, position: u64, sum: Checksum) -> Writer {
        Writer {
            sum,
            appended: position,
            written: position,
            synced: position,
            switched_at: Some(position),
            is_inherited: false,
            ..self
        }
    }

    /// Continues in `file`, which has `size` bytes of annotations. The caller has [flushed](Writer::flush) everything appended so far, or the old
    /// file [needs a rewrite](Writer::needs_rewrite).
    pub fn switch_to(&mut self, file: File, size: u64, sum: Checksum) {
        let before = std::mem::replace(&mut self.file, file);
        // An fsync in the ring still refers to the file by its descriptor.
        self.previous_file = self.previous_file.take().or(self.sync.is_some().then_some(before));
        (self.size, self.switched_at) = (size, Some(self.appended));
        (self.sum, self.summed, self.is_inherited) = (sum, 0, false);
        if let Some(failure) = &mut self.sync_failure {
            failure.is_of_current_file = false;
            // The new base file has what the old file did not take. In the new file it would run twice.
            self.buffer.clear();
            (self.written, self.write_error) = (self.appended, None);
        }
    }

    /// Notes that an fsync of the file has failed in an earlier process.
    pub fn inherit_sync_failure(&mut self) {
        self.sync_failure = Some(SyncFailure { errno: libc::EIO, is_of_current_file: true, is_new: false });
    }

    /// Reports the `errno` of the files in the old directory until the rewrite has replaced them, so that writes stay rejected.
    pub fn carry_error(&mut self, errno: i32) {
        self.sync_failure = Some(SyncFailure { errno, is_of_current_file: false, is_new: false });
    }

    /// Whether an fsync has failed, so that the files may lack commands.
    pub fn needs_rewrite(&self) -> bool {
        self.sync_failure.is_some()
    }

    /// Whether a rewrite has begun the current file, and no command has been appended since.
    pub fn is_unused(&self) -> bool {
        self.switched_at == Some(self.appended)
    }

    /// Whether the current file was begun after a failed fsync, and no command has been appended since.
    pub fn is_unused_replacement(&self) -> bool {
        self.is_unused() && self.sync_failure.as_ref().is_some_and(|failure| !failure.is_of_current_file)
    }

    /// Notes that a new base file has replaced all files before the current one.
    pub fn note_rewrite(&mut self) {
        if self.sync_failure.take_if(|failure| !failure.is_of_current_file).is_some() {
            probe::mark(Mark::AofIsRepairedByRewrite);
            notice!("The AOF was rewritten after the fsync error. The server can write again.");
        }
    }

    /// The `errno` of a failed fsync, once.
    pub fn take_new_sync_error(&mut self) -> Option<i32> {
        let failure = self.sync_failure.as_mut()?;
        std::mem::take(&mut failure.is_new).then_some(failure.errno)
    }

    /// The serial number of the last fsync.
    pub fn syncs(&self) -> u32 {
        self.syncs
    }

    /// Appends complete commands to the buffer.
    #[inline]
    pub fn append(&mut self, parts: &[Segment<'_>]) {
        for part in parts {
            match *part {
                Segment::Blob(value) if value.len() >= SHARED_MIN => self.buffer.shared(value.clone()),
                _ => self.buffer.raw(part.bytes()),
            }
            self.appended += part.bytes().len() as u64;
        }
    }

    /// Puts the mark of a share into the buffer. Unlike other annotations, it takes a position.
    pub fn insert_share_mark(&mut self, place: resp::Mark, line: &[u8]) {
        self.insert_mark(place, line);
        self.appended += 1;
    }

    /// The present end of the buffer.
    pub fn end_of_buffer(&self) -> resp::Mark {
        self.buffer.mark()
    }

    /// Puts annotations into the buffer, at a `place` between two commands. They ask for no fsync.
    pub fn insert_mark(&mut self, place: resp::Mark, lines: &[u8]) {
        self.buffer.insert(place, lines);
    }

    /// Whether the buffer has more than annotations.
    pub fn has_buffered_commands(&self) -> bool {
        self.written < self.appended
    }

    /// Bytes ever appended and written to a file.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Bytes ever appended.
    pub fn appended(&self) -> u64 {
        self.appended
    }

    /// Bytes ever appended and known to be fsynced.
    pub fn synced(&self) -> u64 {
        self.synced
    }

    /// Bytes in the current file.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Bytes in the buffer, not written yet.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Whether an fsync is in progress.
    pub fn is_syncing(&self) -> bool {
        self.sync.is_some()
    }

    /// Whether the fsync in progress covers everything appended.
    pub fn is_covered(&self) -> bool {
        self.sync.as_ref().is_some_and(|sync| sync.position == self.appended)
    }

    /// Number of fsyncs that were slow.
    pub fn delayed(&self) -> u64 {
        self.delayed
    }

    /// Whether the last write succeeded, and no failed fsync has left a gap.
    pub fn last_write_ok(&self) -> bool {
        self.error().is_none()
    }

    /// The `errno` of a failed write or fsync, while recent commands may be lost if the process or the machine stops.
    pub fn error(&self) -> Option<i32> {
        self.write_error.or(self.sync_failure.as_ref().map(|failure| failure.errno))
    }

    /// Writes the buffer to the file. Returns false if that fails, and then the rest stays in the buffer.
    pub fn write(&mut self) -> bool {
        !self.would_fill_disk_again() && self.try_write()
    }

    /// Whether a retry would only take the rest of the disk until it is undone. That can fail the rewrite which makes room.
    fn would_fill_disk_again(&self) -> bool {
        // With no space reported, a retry takes none from others, and may succeed in the blocks that are reserved for root.
        let is_too_little = |free| (1..self.buffer.len() as u64).contains(&free);
        self.write_error == Some(libc::ENOSPC) && free_bytes(&self.file).is_some_and(is_too_little)
    }

    fn try_write(&mut self) -> bool {
        if self.buffer.is_empty() {
            return true;
        }
        self.append_checksum();
        let (taken, error) = write_some(&mut self.file, &self.buffer);
        let whole = match &error {
            Some(error) => self.undo_partial_write(taken, error),
            None => taken,
        };
        self.size += whole as u64;
        if whole == self.buffer.len() {
            self.written = self.appended;
            self.buffer.clear_and_shrink(KEEP_BYTES);
        } else if whole > 0 {
            let mut all = Vec::new();
            std::mem::take(&mut self.buffer).copy_to(&mut all);
            self.buffer.raw(&all[whole..]);
        }
        self.summed = self.buffer.len();
        if let Some(error) = error {
            probe::mark(Mark::AofWriteFails);
            self.write_error = Some(errno(&error));
            return false;
        }
        if self.write_error.take().is_some() {
            notice!("AOF write error looks solved. The server can write again.");
        }
        true
    }

    fn append_checksum(&mut self) {
        let (sum, mut skipped) = (&mut self.sum, self.summed);
        for bytes in self.buffer.segments().map(Segment::bytes) {
            sum.add(bytes.get(skipped..).unwrap_or_default());
            skipped = skipped.saturating_sub(bytes.len());
        }
        sum.write(|piece| self.buffer.raw(piece));
        sum.advance();
        if std::mem::take(&mut self.is_inherited) {
            self.buffer.insert((0, 0), NO_CHECKSUM.as_bytes());
        }
    }

    /// Handles a write that stopped after `taken` bytes: truncates the file to its last complete command. Returns how
    /// many of the bytes stay in the file: none, or all of them if the file cannot be truncated.
    fn undo_partial_write(&mut self, taken: usize, error: &io::Error) -> usize {
        let complain = self.error_logged.is_none_or(|at| at.elapsed() > COMPLAINT_INTERVAL);
        if complain {
            self.error_logged = Some(Instant::now());
            if taken == 0 {
                warning!("Error writing to the AOF file: {}", reason(error));
            } else {
                let len = self.buffer.len();
                warning!("Short write while writing to the AOF file: (nwritten={taken}, expected={len})");
            }
        }
        if taken == 0 {
            return 0;
        }
        probe::mark(Mark::AofWriteIsUndone);
        match self.file.set_len(self.size) {
            Ok(()) => 0,
            Err(e) => {
                if complain {
                    warning!(
                        "Could not remove short write from the append-only file. The server may refuse to load the \
                         AOF the next time it starts. ftruncate: {}",
                        reason(&e)
                    );
                }
                taken
            }
        }
    }

    /// Whether an fsync is due, by the policy or for a `wanted` position. If so, the caller calls [`Writer::begin_sync`].
    pub fn is_sync_due(&self, policy: AppendFsync, wanted: u64) -> bool {
        let due = || match policy {
            AppendFsync::Always => true,
            AppendFsync::EverySec => self.last_sync.elapsed() >= SYNC_INTERVAL,
            AppendFsync::No => false,
        };
        self.sync.is_none()
            && self.synced < self.written
            && (self.synced < wanted && !self.needs_rewrite() || due())
    }

    /// Records an fsync of everything written so far. Returns its serial number and the descriptor to fsync.
    pub fn begin_sync(&mut self) -> (u32, RawFd) {
        self.syncs = self.syncs.wrapping_add(1);
        self.sync = Some(Sync { serial: self.syncs, position: self.written });
        self.last_sync = Instant::now();
        (self.syncs, self.file.as_raw_fd())
    }

    /// Records the result of fsync `serial`: 0 or a negative `errno`. False if it is not one of this writer's.
    pub fn finish_sync(&mut self, serial: u32, result: i32) -> bool {
        let Some(sync) = self.sync.take_if(|sync| sync.serial == serial) else { return false };
        self.previous_file = None;
        if self.last_sync.elapsed() >= SLOW_SYNC {
            self.delayed += 1;
            notice!(
                "Asynchronous AOF fsync is taking too long (disk is busy?). This may slow down the server."
            );
        }
        if result != 0 {
            self.note_sync_error(&io::Error::from_raw_os_error(-result));
        } else if !self.needs_rewrite() {
            self.synced = self.synced.max(sync.position);
        }
        true
    }

    fn note_sync_error(&mut self, error: &io::Error) {
        probe::mark(Mark::AofFsyncFails);
        let is_first = !self.needs_rewrite();
        if is_first {
            warning!(
                "Fail to fsync the AOF file: {}. Writes are refused until it is rewritten.",
                reason(error)
            );
        }
        let is_new = is_first || self.take_new_sync_error().is_some();
        self.sync_failure = Some(SyncFailure { errno: errno(error), is_of_current_file: true, is_new });
    }

    /// Writes and fsyncs everything, blocking.
    ///
    /// # Errors
    /// The system's error. What was not written stays in the buffer.
    pub fn flush(&mut self) -> io::Result<()> {
        if let (false, Some(errno)) = (self.try_write(), self.write_error) {
            return Err(io::Error::from_raw_os_error(errno));
        }
        self.file.sync_data().inspect_err(|e| self.note_sync_error(e))?;
        // Of two fsyncs at a time only one gets the error.
        if self.sync.is_none() && !self.needs_rewrite() {
            self.synced = self.written;
        }
        Ok(())
    }
}

/// The space that is available on the file system of `file`.
fn free_bytes(file: &File) -> Option<u64> {
    let mut usage = MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: the descriptor is open, and a call that succeeds has filled the buffer.
    let usage =
        unsafe { (libc::fstatvfs(file.as_raw_fd(), usage.as_mut_ptr()) == 0).then(|| usage.assume_init()) }?;
    Some(usage.f_bavail.saturating_mul(usage.f_frsize))
}

/// Writes until everything is written or an error occurs. Returns the number of bytes written and the error.
fn write_some(file: &mut File, buffer: &Reply) -> (usize, Option<io::Error>) {
    let mut taken = 0;
    for mut rest in buffer.segments().map(Segment::bytes) {
        while !rest.is_empty() {
            match file.write(rest) {
                Ok(0) => return (taken, Some(io::ErrorKind::WriteZero.into())),
                Ok(len) => (taken, rest) = (taken + len, &rest[len..]),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return (taken, Some(e)),
            }
        }
    }
    (taken, None)
}

/// The error's number. A write of 0 bytes has none and counts as a full disk.
fn errno(error: &io::Error) -> i32 {
    error.raw_os_error().unwrap_or(libc::ENOSPC)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> File {
        File::options().write(true).open("/dev/null").unwrap()
    }

    fn append_and_sync(writer: &mut Writer, result: i32) {
        writer.append(&[Segment::Bytes(b"x")]);
        writer.write();
        let (serial, _) = writer.begin_sync();
        assert!(writer.finish_sync(serial, result));
    }

    #[test]
    fn only_a_rewrite_makes_up_for_a_failed_fsync() {
        let mut writer = Writer::new(file(), 0, 0);
        [0, -libc::EIO, 0].into_iter().for_each(|result| append_and_sync(&mut writer, result));
        assert_eq!((writer.synced(), writer.error()), (1, Some(libc::EIO)));
        writer.note_rewrite();
        assert!(writer.needs_rewrite(), "a rewrite that began before the failure keeps the file");
        writer.switch_to(file(), 0, Checksum::default());
        append_and_sync(&mut writer, 0);
        assert_eq!(writer.synced(), 1, "the base file is not complete");
        writer.note_rewrite();
        append_and_sync(&mut writer, 0);
        assert_eq!((writer.synced(), writer.error()), (5, None));
    }
}
