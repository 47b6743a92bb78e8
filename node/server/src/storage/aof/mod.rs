//! The append-only file (AOF) of a core: every write, in files that outlive the process.
//!
//! Each core has its own AOF in its own folder. The format is that of Redis 7 and Valkey 8 and 9, so such a server can
//! use the folder as it is.
//!
//! - `files`: the folder and its manifest.
//! - `writer`: the file that commands are appended to.
//! - `commit`: writes what was appended at the end of an event loop iteration, and starts fsyncs.
//! - `links`, `order`, `progress`, `barrier`: tie the AOFs of several cores together while the process runs.
//! - `stalled`: syncs the AOF of a stalled sibling.
//! - `resume`: the replication offset at which the files end.
//! - `tail`: cuts off the end of a file.
//! - `rewrite`: replaces the files with a new base file, and turns the AOF on and off.
//! - `rewrite_state`: the state of rewrites, and how a new base file takes its place.
//! - `relocation`: moves the AOF to another folder.
//! - `replacement`: gives all cores new AOFs as one change.
//! - `base`: a base file written as commands.
//! - `load`, `replay`: run the commands in the files again.

pub(super) mod barrier;
mod base;
pub mod commit;
pub mod files;
mod links;
pub(super) mod load;
mod order;
pub mod progress;
mod relocation;
pub(super) mod replacement;
mod replay;
pub(super) mod resume;
pub(super) mod rewrite;
mod rewrite_state;
pub(super) mod stalled;
pub(super) mod tail;
pub(super) mod writer;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use ::aof::{Manifest, write_timestamp};
use ::base::NodeId;
use commands::Error;
use config::{durable, reason};
use replication::Ticket;
use resp::Segment;
use runtime::log::{notice, warning};
use store::DbIndex;

use crate::process::env::Env;
use crate::propagation::batch::{DatabaseSpan, select};
use crate::storage::aof::files::Folder;
use crate::storage::aof::links::Links;
use crate::storage::aof::progress::AofProgress;
use crate::storage::aof::resume::StreamMarks;
use crate::storage::aof::rewrite_state::Rewrites;
use crate::storage::aof::writer::Writer;

/// The time between two sync points, in milliseconds.
const SYNC_POINT_MS: u64 = 10;

/// Whether the AOF is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// `appendonly no`.
    Off,
    /// It was turned on while the server ran, and its first base file is not complete yet.
    WaitingForBase,
    /// The manifest names a base file and the files after it.
    On,
}

/// A core's append-only file.
pub struct Aof {
    state: State,
    /// The folder of its files.
    folder: Folder,
    manifest: Manifest,
    /// The folders from which the AOF is moving, with their manifests.
    former: Vec<(Folder, Manifest)>,
    /// The files that were loaded lack later writes, and still have the mark that says so.
    is_outdated: bool,
    /// The ID of the node that had begun the loaded files, if they say so.
    pub(super) author: Option<String>,
    /// The file that commands are appended to; `None` while commands are not recorded.
    writer: Option<Writer>,
    /// The writer of an AOF that was turned off, kept until its last fsync completes.
    closing_writer: Option<Writer>,
    /// Its folders are marked as outdated only until the failed write succeeds.
    marks_error: bool,
    /// The `errno` for which the files were abandoned, until a new writer has it.
    carried_error: Option<i32>,
    /// The position at which the last writer has ended.
    position: u64,
    /// The ties to the AOFs of the siblings, if there are any.
    links: Option<Links>,
    marks: StreamMarks,
    /// No core takes writes while the AOF of another fails: the process acts as one server, or `dir` has changed.
    shares_errors: bool,
    /// AOF rewrites.
    rewrites: Rewrites,
    /// Bytes of the files in the manifest other than the one being written.
    other_bytes: u64,
    /// Size of the base file in bytes. The growth of the AOF is measured against it.
    base_bytes: u64,
    /// Positions that are not durable yet, each with its replication offset, and when the last was noted.
    sync_points: VecDeque<(u64, u64)>,
    sync_point_ms: u64,
    /// No crash can take away what is before this position.
    durable: u64,
    /// The position that must become durable without waiting for the fsync policy.
    hurried: u64,
    /// The same as a replication offset.
    synced_offset: u64,
    /// The database that the current file has selected.
    selected: Option<DbIndex>,
    /// When the last timestamp annotation was written; Unix time in seconds.
    last_timestamp_s: u64,
    /// Delay before each write, for tests (DEBUG AOF-FLUSH-SLEEP).
    write_delay: Duration,
}

impl Aof {
    /// The AOF of the core of `env`, not opened yet.
    pub fn new(env: &Env, progress: &Arc<AofProgress>) -> Aof {
        let names = &env.config().persistence;
        Aof {
            state: State::Off,
            folder: Folder::new(&env.folder(), &names.appenddirname, &names.appendfilename),
            position: 0,
            links: Links::new(progress, env.index()),
            marks: StreamMarks::default(),
            shares_errors: env.process().has_ingress(),
            durable: 0,
            hurried: 0,
            manifest: Manifest::default(),
            former: Vec::new(),
            is_outdated: false,
            author: None,
            writer: None,
            closing_writer: None,
            marks_error: false,
            carried_error: None,
            rewrites: Rewrites::default(),
            other_bytes: 0,
            base_bytes: 0,
            sync_points: VecDeque::new(),
            sync_point_ms: 0,
            synced_offset: 0,
            selected: None,
            last_timestamp_s: 0,
            write_delay: Duration::ZERO,
        }
    }

    /// Whether the AOF is on.
    pub fn state(&self) -> State {
        self.state
    }

    /// Whether it is on, and a start would load it. A new one counts only when all cores have theirs.
    pub fn is_in_force(&self) -> bool {
        self.state == State::On
            && self.links.as_ref().is_none_or(|links| !links.replacement().is_unfinished())
    }

    /// The state of its rewrites.
    pub(super) fn rewrites(&self) -> &Rewrites {
        &self.rewrites
    }

    /// Whether this AOF cannot be written, or has lost writes in a failed fsync.
    pub fn has_error(&self) -> bool {
        self.own_error().is_some()
    }

    #[inline]
    fn own_error(&self) -> Option<i32> {
        self.writer().map_or(self.carried_error, Writer::error)
    }

    /// The error for write commands while an AOF cannot be written.
    #[inline]
    pub fn refusal(&self) -> Option<Error> {
        let of_siblings =
            || self.links.as_ref().filter(|_| self.shares_errors && self.is_recording())?.error();
        let errno = self.own_error().or_else(of_siblings)?;
        let reason = reason(&io::Error::from_raw_os_error(errno));
        Some(Error::text(format!("MISCONF Errors writing to the AOF file: {reason}")))
    }

    /// Notes that the AOF is turned on and needs a base file.
    pub(super) fn wait_for_base(&mut self) {
        self.state = State::WaitingForBase;
        self.links.iter_mut().for_each(Links::join_run);
    }

    /// Notes that the AOF stays off, because its first base file could not be begun.
    pub(super) fn abandon_base(&mut self) {
        self.rewrites.unschedule();
        self.state = State::Off;
    }

    /// The files that hold the data, as the manifest names them.
    pub(super) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Whether commands are appended.
    #[inline]
    pub fn is_recording(&self) -> bool {
        self.writer.is_some()
    }

    /// The writer of the current file.
    pub(super) fn writer(&self) -> Option<&Writer> {
        self.writer.as_ref()
    }

    /// The writer of the current file, to write and fsync it.
    #[inline]
    pub(super) fn writer_mut(&mut self) -> Option<&mut Writer> {
        self.writer.as_mut()
    }

    /// Bytes not written to the file yet.
    pub fn buffered(&self) -> u64 {
        self.writer.as_ref().map_or(0, Writer::buffered) as u64
    }

    /// Bytes of all files in the manifest.
    pub(super) fn current_bytes(&self) -> u64 {
        self.other_bytes + self.writer.as_ref().map_or(0, Writer::size)
    }

    /// Size of the base file in bytes. The growth of the AOF is measured against it.
    pub(super) fn base_bytes(&self) -> u64 {
        self.base_bytes
    }

    /// Notes that the AOF consists of a base file of `bytes`, apart from the file being written.
    pub(super) fn set_base_bytes(&mut self, bytes: u64) {
        self.base_bytes = bytes;
        self.other_bytes = bytes;
    }

    /// Reads the manifest. Returns the files to load: name, size in bytes, and kind ("base" or "incr").
    ///
    /// # Errors
    /// One sentence for the log.
    pub(super) fn find_files(&mut self) -> Result<VecDeque<(String, u64, &'static str)>, String> {
        self.manifest = self.folder.load_manifest()?;
        self.folder.import_old_file(&mut self.manifest)?;
        let mut files = VecDeque::new();
        for (i, entry) in self.manifest.files().enumerate() {
            let size = fs::metadata(self.folder.path(&entry.name)).map_err(|e| {
                format!("Unable to obtain the AOF file {} length. stat: {}", entry.name, reason(&e))
            })?;
            let what = if i == 0 && self.manifest.base().is_some() { "base" } else { "incr" };
            files.push_back((entry.name.clone(), size.len(), what));
        }
        let total: u64 = files.iter().map(|(_, size, _)| size).sum();
        let grows = self.manifest.incremental().last().is_some();
        self.other_bytes = total - files.back().filter(|_| grows).map_or(0, |(_, size, _)| *size);
        self.base_bytes =
            files.front().filter(|(_, _, what)| *what == "base").map_or(0, |(_, size, _)| *size);
        Ok(files)
    }

    /// Whether the files had stopped getting the writes.
    pub(super) fn has_outdated_files(&self) -> bool {
        self.folder.is_outdated()
    }

    /// Like [`Aof::has_outdated_files`], but lets [`Aof::accept_as_current`] remove the mark. Call it only at the end of loading.
    pub(super) fn check_outdated(&mut self) -> bool {
        self.is_outdated = self.folder.is_outdated();
        self.is_outdated
    }

    /// Notes that no replica is going to replace the loaded data. Until then, another start must ask the replicas too.
    pub fn accept_as_current(&mut self) {
        if std::mem::take(&mut self.is_outdated) && self.state == State::On {
            self.folder.clear_outdated();
        }
    }

    /// Notes that `bytes` were cut off a file. `grows` tells whether it is the file that commands are appended to.
    pub(super) fn note_truncation(&mut self, bytes: u64, grows: bool) {
        if !grows {
            self.other_bytes = self.other_bytes.saturating_sub(bytes);
        }
    }

    /// Appends a batch. `now_s` is given if timestamps are enabled (`aof-timestamp-enabled`). The batch `is_shared` if it
    /// belongs to a cross-core transaction.
    pub fn append(&mut self, parts: &[Segment<'_>], span: DatabaseSpan, now_s: Option<u64>, is_shared: bool) {
        let Some(writer) = &mut self.writer else { return };
        if let Some(links) = self.links.as_mut().filter(|_| is_shared) {
            links.open_share(writer);
        }
        if let Some(now_s) = now_s.filter(|now_s| self.last_timestamp_s < *now_s) {
            self.last_timestamp_s = now_s;
            let mut line = Vec::new();
            write_timestamp(&mut line, now_s);
            writer.insert_mark(writer.end_of_buffer(), &line);
        }
        let start = writer.appended();
        if self.selected.replace(span.last) != Some(span.first) {
            writer.append(&[Segment::Bytes(&select(span.first))]);
        }
        writer.append(parts);
        self.marks.add_commands(writer.appended() - start);
    }

    /// Keeps a start from loading the commands of this iteration without those that the siblings have replied to.
    #[inline]
    pub fn order_after_siblings(&mut self) {
        self.links.iter_mut().for_each(Links::order_after_siblings);
    }

    /// Whether nothing that was appended here could still be cut by a start. While the AOF is being turned off, the siblings
    /// that still write must note that their transactions need this core.
    pub fn is_settled(&self) -> bool {
        self.links.as_ref().is_none_or(|links| {
            self.writer().map_or_else(|| !links.has_writers(), |writer| writer.appended() <= links.settled())
        })
    }

    /// Ends this core's share of a transaction, in the iteration that has opened it. Without a `ticket` it needs no mark.
    /// Every core of a ticket must call this once, in the order of the numbers, even if it has appended nothing or its AOF
    /// is off. The others wait until it has ended that iteration.
    pub fn seal_share(&mut self, ticket: Option<&Ticket>) {
        if let Some(links) = &mut self.links {
            links.seal(ticket, self.writer.as_mut(), &mut self.position);
        }
    }

    /// Notes in the file what is safe by now. At a start that also tells that all cores have begun the run.
    pub(super) fn note_evidence(&mut self) {
        if let (Some(links), Some(writer)) = (&self.links, &mut self.writer) {
            let mut lines = Vec::new();
            links.write_evidence(&mut lines);
            writer.insert_mark(writer.end_of_buffer(), &lines);
        }
    }

    /// Opens the file to append to: the last incremental file that was loaded, or a new one. `node` is the core's ID.
    pub(super) fn open(&mut self, mut manifest: Manifest, node: NodeId) -> io::Result<()> {
        let mut opened = manifest.incremental().last().map(|file| file.name.clone());
        // A kept copy consists of hard links, and must not get the new writes.
        if let Some(size) = opened.as_ref().map_or(Ok(None), |name| self.folder.sync_if_linked(name))? {
            (opened, self.other_bytes) = (None, self.other_bytes + size);
        }
        let name = match &opened {
            Some(name) => name.clone(),
            None => manifest.begin_incremental(self.folder.prefix()).to_owned(),
        };
        let file = self.folder.open(&name, opened.is_none() && self.folder.path(&name).is_symlink())?;
        let size = file.metadata()?.len();
        if manifest == self.manifest {
            durable::sync_folder_of(&self.folder.path(&name))
                .inspect_err(|e| warning!("Fail to fsync the AOF directory: {}", reason(e)))?;
        } else {
            self.folder.save_manifest(&manifest)?;
        }
        let verb = if opened.is_some() { "Opening" } else { "Creating" };
        notice!("{verb} AOF incr file {name} on server start");
        self.manifest = manifest;
        if self.has_linked_files() {
            self.rewrites.schedule();
        }
        let writer = self.writer.insert(Writer::new(file, size, 0));
        self.state = State::On;
        if self.folder.failed_sync_mark().exists() {
            warning!(
                "An fsync of the AOF has failed before this start. Writes are refused until it is rewritten."
            );
            writer.inherit_sync_failure();
        }
        if let Some(links) = &self.links {
            links.open_writer();
            writer.insert_mark((0, 0), &links.anchor(0, node, false));
        }
        // A process that was killed may have left commands that are not on disk, and clients are about to see them.
        if size > 0 || self.links.is_some() { self.flush() } else { Ok(()) }
    }

    /// Writes the buffer to the file. Returns whether that worked.
    pub(super) fn write(&mut self) -> bool {
        let Some(writer) = &mut self.writer else { return true };
        self.links.iter_mut().for_each(|links| links.before_write(writer, self.state == State::On));
        let has_succeeded = writer.write();
        self.links.iter_mut().for_each(|links| links.note_write(has_succeeded));
        has_succeeded
    }

    /// Tells a start that the files lack writes which this replica goes on acknowledging, or takes that back once they have them.
    #[cold]
    fn mark_error(&mut self, has_failed: bool) {
        if !has_failed {
            self.marks_error = false;
            self.folders().for_each(Folder::clear_outdated);
        } else if self.state == State::On && !self.folder.is_outdated() {
            self.marks_error = true;
            self.folders().for_each(Folder::mark_disk_error);
        }
    }

    /// Writes and fsyncs everything, blocking. After a failed fsync, the AOF needs a rewrite instead.
    ///
    /// # Errors
    /// The write has failed, and no rewrite will make up for that.
    fn flush(&mut self) -> io::Result<()> {
        self.write();
        let flushed = self.writer.as_mut().map_or(Ok(()), Writer::flush);
        self.mark_failed_sync();
        if self.needs_rewrite() { Ok(()) } else { flushed }
    }

    /// If an fsync has failed, leaves a mark in case the process ends before the rewrite.
    fn mark_failed_sync(&self) {
        // The disk may refuse this too.
        if self.needs_rewrite() {
            let _ = fs::write(self.folder.failed_sync_mark(), "");
        }
    }

    /// Writes and fsyncs everything. A failure is only logged: the process is about to end, or the AOF was turned off.
    pub fn finish(&mut self) {
        if self.is_recording() {
            notice!("Calling fsync() on the AOF file.");
            if let Err(e) = self.flush() {
                warning!("Fail to fsync the AOF file: {}", reason(&e));
            }
        }
    }

    /// Tells a start that the siblings are being turned off too, also in the folders from which the AOF is moving.
    pub(super) fn mark_turned_off(&self) {
        if self.links.is_some() {
            self.folders().for_each(Folder::mark_turned_off);
        }
    }

    /// Turns the AOF off, after [`Aof::finish`]. The writer is kept until its last fsync completes.
    pub(super) fn turn_off(&mut self) {
        self.sync_points.clear();
        if let Some(ended) = self.writer.take() {
            self.links.iter().for_each(Links::close_writer);
            self.other_bytes += ended.size();
            self.position = ended.appended();
            self.closing_writer = ended.is_syncing().then_some(ended);
        }
        if self.state == State::WaitingForBase {
            // The file may not exist yet.
            let _ = fs::remove_file(self.folder.temporary_incremental());
        }
        if std::mem::take(&mut self.marks_error) {
            // The next data of this core may have nothing to do with these files.
            self.folders().for_each(Folder::forget_disk_error);
        }
        self.folder.mark_outdated();
        self.former.drain(..).for_each(|(folder, _)| folder.mark_outdated());
        self.state = State::Off;
        self.synced_offset = 0;
        self.rewrites.unschedule();
    }

    /// Sets the delay before each write (DEBUG AOF-FLUSH-SLEEP).
    pub(super) fn set_write_delay(&mut self, delay: Duration) {
        self.write_delay = delay;
    }

    /// Sleeps before a write if DEBUG AOF-FLUSH-SLEEP asked for it.
    pub(super) fn debug_delay(&self) {
        if !self.write_delay.is_zero() && self.writer.as_ref().is_some_and(Writer::has_buffered_commands) {
            std::thread::sleep(self.write_delay);
        }
    }

    /// Notes that the commands so far are the stream up to `offset`: when an fsync begins, and now and then in between,
    /// because a round may make any position safe.
    pub(super) fn add_sync_point(&mut self, offset: u64, now_ms: u64, begins_sync: bool) {
        let Some(position) = self.writer().map(Writer::appended).filter(|position| *position > self.durable)
        else {
            return;
        };
        let is_due =
            |(last, _): &(u64, u64)| now_ms >= self.sync_point_ms + SYNC_POINT_MS && *last < position;
        if begins_sync || self.links.is_some() && self.sync_points.back().is_none_or(is_due) {
            self.sync_points.push_back((position, offset));
            self.sync_point_ms = now_ms;
        }
    }

    /// The replication offset up to which everything is fsynced; `None` while the AOF is not on. `offset` is the
    /// current one.
    pub fn synced_offset(&self, offset: u64) -> Option<u64> {
        let writer = self.writer().filter(|_| self.is_in_force())?;
        let all = self.durable >= writer.appended();
        Some(if all { offset } else { self.synced_offset })
    }

    /// Has everything that was appended so far fsynced at once, under any policy. Returns its end.
    pub fn hurry(&mut self) -> u64 {
        self.hurried = self.writer().map_or(0, Writer::appended);
        self.hurried
    }

    /// Whether a working AOF has yet to bring what is before `position` to the disk.
    pub fn is_syncing_up_to(&self, position: u64) -> bool {
        let has_error = self.has_error() || self.links.as_ref().and_then(Links::error).is_some();
        self.durable < position && self.is_in_force() && !has_error
    }

    /// Handles the end of fsync `serial` if it is the last one of an AOF that was turned off; false if it is not.
    pub(super) fn finish_closing_sync(&mut self, serial: u32, result: i32) -> bool {
        self.closing_writer.take_if(|ended| ended.finish_sync(serial, result)).is_some()
    }

    /// Handles the end of fsync `serial`; false if it is not one of the current writer's.
    pub(super) fn finish_sync(&mut self, serial: u32, result: i32) -> bool {
        let known = self.writer.as_mut().is_some_and(|writer| writer.finish_sync(serial, result));
        self.mark_failed_sync();
        known
    }

    /// Notes that no crash can take away what is before `position`. Returns whether that is more than before.
    pub(super) fn set_durable(&mut self, position: u64) -> bool {
        while let Some((_, offset)) = self.sync_points.pop_front_if(|(appended, _)| *appended <= position) {
            self.synced_offset = offset;
        }
        let has_grown = position > self.durable;
        self.durable = self.durable.max(position);
        has_grown
    }
}
