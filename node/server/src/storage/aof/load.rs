//! Loads the AOF: the base file, then the commands in the incremental files.
//!
//! The base file is usually an RDB snapshot (`aof-use-rdb-preamble`), which is loaded like any other
//! (`storage::staged_load`). It can also consist of commands. Commands run through the same handlers as those of
//! clients. Everything is done in time slices.
//!
//! The commands between MULTI and EXEC run when EXEC was read, or not at all.
//!
//! A crash during a write can leave an incomplete command at the end of the last file, and a power failure can leave
//! zeros there. With `aof-load-truncated` these are cut off and logged; without, startup fails. Any other damage ends
//! startup as well: the loader never guesses.
//!
//! Keys do not expire by the clock while commands are replayed: the AOF contains the deletion of each expired key.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::io::{Read, Take};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use ::aof::{Found, Reader};
use base::probe::{self, Mark};
use commands::ExpiredKeys;
use config::reason;
use runtime::executor;
use runtime::log::{notice, warning};

use crate::keyspace::{flush_all, with_expired_keys};
use crate::propagation::Propagate;
use crate::scheduler::HasScheduler;
use crate::storage::aof::State;
use crate::storage::aof::files::Folder;
use crate::storage::aof::replay::{Replay, ReplayHost};
use crate::storage::aof::writer::WriteOutcome;
use crate::storage::load_options::{ExistingKeys, ExpiredPolicy, Progress};
use crate::storage::staged_load::StagedLoad;
use crate::storage::{Aof, HasAof, InstallHost, LoadState};

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_micros(200);

/// Bytes per read.
const READ_BYTES: usize = 128 * 1024;

/// Commands to run between two looks at the clock.
const STEP: usize = 32;

/// What it takes to load the base file and to run the commands after it.
pub trait AofLoadHost: HasAof + InstallHost + ReplayHost {}

impl<H: HasAof + InstallHost + ReplayHost> AofLoadHost for H {}

/// Loads the AOF in the core's folder, if there is one. Clients get -LOADING meanwhile.
///
/// # Errors
/// One sentence for the log: why the data cannot be trusted.
pub async fn load_aof(host: &RefCell<impl AofLoadHost + HasScheduler>) -> Result<(), String> {
    let mut loader = Loader::new(&mut *host.borrow_mut())?;
    while loader.step(&mut *host.borrow_mut(), SLICE)? {
        host.borrow_mut().scheduler_mut().keep_awake();
        executor::yield_now().await;
    }
    Ok(())
}

/// Deletes all keys and loads the AOF again, blocking the core (DEBUG LOADAOF).
///
/// # Errors
/// One sentence for the log: why it could not be loaded. An AOF without a base file cannot be loaded yet; then the
/// keys stay.
pub fn reload_aof(host: &mut (impl AofLoadHost + Propagate)) -> Result<(), String> {
    if host.aof().state() == State::WaitingForBase {
        return Err("The append only file was turned on and has no base yet".into());
    }
    if host.aof().needs_rewrite() {
        return Err("The append only file may lack commands after a failed fsync".into());
    }
    if let Some(writer) = host.aof_mut().writer_mut() {
        // The keys are deleted next: commands that are not in the file would be lost.
        if let WriteOutcome::Failed = writer.write() {
            return Err("The append only file cannot be written".into());
        }
    }
    host.data_mut().before_reload();
    flush_all(host);
    // The commands are in the AOF already.
    host.data_mut().set_recording(false);
    let loaded = Loader::new(host).and_then(|mut loader| {
        while loader.step(host, Duration::MAX)? {}
        Ok(())
    });
    host.loading_mut().end();
    host.update_recording();
    host.data_mut().clear_dirty();
    loaded
}

/// The state of loading the AOF files.
struct Loader {
    folder: Folder,
    /// Files still to be read: name, size in bytes, and kind ("base" or "incr").
    files: VecDeque<(String, u64, &'static str)>,
    current: Option<OpenFile>,
    may_truncate: bool,
    started: Instant,
    is_empty: bool,
}

/// The file being read.
struct OpenFile {
    name: String,
    kind: &'static str,
    /// The file, without the `zeros` at its end.
    file: Take<File>,
    zeros: u64,
    reader: Reader,
    /// Bytes read; those from `start` on are not processed yet.
    buffer: Vec<u8>,
    start: usize,
    ended: bool,
    /// Bytes of the file before the start of `buffer`.
    offset: u64,
    /// Length of the part of the file that was processed, which ends with a complete command.
    valid: u64,
    /// The RDB snapshot at the start of the file, while it is being loaded.
    snapshot: Option<Box<StagedLoad>>,
    replay: Replay,
    started: Instant,
}

impl Loader {
    /// Reads the manifest and finds the files to load.
    ///
    /// # Errors
    /// One sentence for the log.
    fn new(host: &mut impl AofLoadHost) -> Result<Loader, String> {
        let files = host.aof_mut().find_files()?;
        let total: u64 = files.iter().map(|(_, size, _)| size).sum();
        let now_ms = host.env().now_ms();
        host.loading_mut().begin(now_ms, total);
        Ok(Loader {
            folder: host.aof().folder.clone(),
            files,
            current: None,
            may_truncate: host.env().config().persistence.aof_load_truncated,
            started: Instant::now(),
            is_empty: total == 0,
        })
    }

    /// Works for about `limit`. Returns whether there is more to do.
    ///
    /// # Errors
    /// One sentence for the log: why the data cannot be trusted.
    fn step(&mut self, host: &mut impl AofLoadHost, limit: Duration) -> Result<bool, String> {
        // Keys expire only when the AOF deletes them.
        with_expired_keys(host, ExpiredKeys::Keep, |host| self.load_slice(host, limit))
    }

    fn load_slice(&mut self, host: &mut impl AofLoadHost, limit: Duration) -> Result<bool, String> {
        let start = Instant::now();
        while start.elapsed() < limit {
            if self.current.is_none() && !self.open_next()? {
                if !self.is_empty {
                    let seconds = self.started.elapsed().as_secs_f64();
                    notice!("DB loaded from append only file: {seconds:.3} seconds");
                }
                return Ok(false);
            }
            let Some(current) = &mut self.current else { continue };
            if !current.run_some(host)? {
                self.end_file(host.aof_mut())?;
            }
        }
        Ok(true)
    }

    fn open_next(&mut self) -> Result<bool, String> {
        let Some((name, size, kind)) = self.files.pop_front() else { return Ok(false) };
        let failed =
            |e| format!("Fatal error: can't open the append log file {name} for reading: {}", reason(&e));
        let file = File::open(self.folder.path(&name)).map_err(failed)?;
        // A base file was synced before it got its name, and a snapshot may end with zeros.
        let zeros = if kind == "incr" { zeros_at_end(&file, size).map_err(failed)? } else { 0 };
        self.current = Some(OpenFile {
            name,
            kind,
            file: file.take(size - zeros),
            zeros,
            reader: Reader::default(),
            buffer: Vec::new(),
            start: 0,
            ended: false,
            offset: 0,
            valid: 0,
            snapshot: None,
            replay: Replay::default(),
            started: Instant::now(),
        });
        Ok(true)
    }

    /// Checks at the end of the current file whether it was complete, and truncates it if not.
    fn end_file(&mut self, aof: &mut Aof) -> Result<(), String> {
        let Some(current) = self.current.take() else { return Ok(()) };
        let OpenFile { name, kind, started, .. } = &current;
        let in_multi = current.replay.multi_offset();
        if in_multi.is_some() {
            warning!("Revert incomplete MULTI/EXEC transaction in AOF file {name}");
        }
        if in_multi.is_some() || current.start < current.buffer.len() || current.zeros > 0 {
            probe::mark(Mark::AofTailIsCut);
            let valid = in_multi.unwrap_or(current.valid);
            self.truncate(name, valid)?;
            // Later files hold later commands. They cannot be applied after a gap.
            if self.files.iter().any(|(_, size, _)| *size > 0) {
                return Err("Fatal error: the truncated file is not the last file".to_owned());
            }
            let size = current.offset + current.buffer.len() as u64 + current.zeros;
            aof.note_truncation(size - valid, self.files.is_empty());
        }
        notice!("DB loaded from {kind} file {name}: {:.3} seconds", started.elapsed().as_secs_f64());
        Ok(())
    }

    /// Truncates an incomplete file, if the configuration allows that.
    fn truncate(&self, name: &str, valid: u64) -> Result<(), String> {
        if self.may_truncate {
            warning!("!!! Warning: short read while loading the AOF file {name}!!!");
            warning!("!!! Truncating the AOF {name} at offset {valid} !!!");
            match cut_file(&self.folder.path(name), valid) {
                Ok(()) => {
                    warning!("AOF {name} loaded anyway because aof-load-truncated is enabled");
                    return Ok(());
                }
                Err(e) => warning!("Error truncating the AOF file {name}: {}", reason(&e)),
            }
        }
        Err(format!(
            "Unexpected end of file reading the append only file {name}. You can: 1) Make a backup of your AOF file, \
             then use redis-check-aof --fix <filename.manifest>. 2) Alternatively you can set the \
             'aof-load-truncated' configuration option to yes and restart the server."
        ))
    }
}

/// The number of zeros at the end of a file of `size` bytes. They stand where the new size of the file has reached the
/// disk and the data has not. No command ends with one.
fn zeros_at_end(file: &File, size: u64) -> io::Result<u64> {
    let (mut block, mut end) = ([0; 4096], size);
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - start) as usize];
        file.read_exact_at(block, start)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(size - (start + last as u64 + 1));
        }
        end = start;
    }
    Ok(size)
}

fn cut_file(path: &Path, len: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    file.set_len(len)?;
    file.sync_all()
}

impl OpenFile {
    /// Runs some commands, or loads a part of the snapshot. False at the end of the file, complete or not.
    fn run_some(&mut self, host: &mut impl AofLoadHost) -> Result<bool, String> {
        if self.offset == 0
            && self.start == 0
            && self.snapshot.is_none()
            && self.begins_with_snapshot(host.loading_mut())?
        {
            notice!("Reading RDB base file on AOF loading...");
            self.snapshot = Some(Box::new(StagedLoad::begin(host.env(), host.data(), ExpiredPolicy::Keep)));
        }
        if let Some(image) = self.snapshot.take() {
            self.snapshot = self.load_snapshot_part(host, image)?;
            return Ok(true);
        }
        for _ in 0..STEP {
            let rest = &self.buffer[self.start..];
            let found = self.reader.peek(rest).map_err(|_| self.bad_format())?;
            match found {
                Found::Incomplete if self.ended => return Ok(false),
                Found::Incomplete => self.read(host.loading_mut())?,
                Found::Annotation(len) => self.advance(len),
                Found::Command(len) => {
                    let words: Vec<&[u8]> = self.reader.words(rest).collect();
                    self.replay.run(host, &words, self.offset + self.start as u64).map_err(|e| {
                        let name = &self.name;
                        format!("{e} reading the append only file {name}")
                    })?;
                    self.advance(len);
                }
            }
        }
        Ok(true)
    }

    /// Whether the file begins with an RDB snapshot.
    fn begins_with_snapshot(&mut self, loading: &mut LoadState) -> Result<bool, String> {
        if self.buffer.is_empty() && !self.ended {
            self.read(loading)?;
        }
        Ok(rdb::load::begins_file(&self.buffer))
    }

    /// Loads a part of the snapshot, and returns it if there is more to load. Commands may follow its end.
    fn load_snapshot_part(
        &mut self,
        host: &mut impl InstallHost,
        mut image: Box<StagedLoad>,
    ) -> Result<Option<Box<StagedLoad>>, String> {
        let failed = |name: &str, why: String| {
            format!("Error reading the RDB preamble of the AOF file {name}, AOF loading aborted: {why}")
        };
        image.feed(&self.buffer[self.start..]);
        self.start = self.buffer.len();
        match image.load_slice(host.env(), host.data(), SLICE).map_err(|why| failed(&self.name, why))? {
            Progress::More => return Ok(Some(image)),
            Progress::NeedsInput if self.ended => return Err(failed(&self.name, image.truncation_error())),
            Progress::NeedsInput => {
                self.read(host.loading_mut())?;
                return Ok(Some(image));
            }
            Progress::Complete => {}
        }
        self.start = self.buffer.len() - image.rest().len();
        self.valid = self.offset + self.start as u64;

        image.install(host, ExistingKeys::Kept).map_err(|why| failed(&self.name, why))?;
        Ok(None)
    }

    fn bad_format(&self) -> String {
        format!(
            "Bad file format reading the append only file {}: make a backup of your AOF file, then use \
             redis-check-aof --fix <filename.manifest>",
            self.name
        )
    }

    fn advance(&mut self, len: usize) {
        self.reader.next();
        self.start += len;
        self.valid = self.offset + self.start as u64;
    }

    fn read(&mut self, loading: &mut LoadState) -> Result<(), String> {
        self.buffer.drain(..self.start);
        self.offset += std::mem::take(&mut self.start) as u64;
        // To hold a large command the buffer grows step by step: each read at most doubles it.
        let wanted = probe::limit(READ_BYTES, 500).max(self.buffer.len());
        let len = self.buffer.len();
        self.buffer.resize(len + wanted, 0);
        let got = self.file.read(&mut self.buffer[len..]).map_err(|e| {
            format!("Unrecoverable error reading the append only file {}: {}", self.name, reason(&e))
        })?;
        self.buffer.truncate(len + got);
        self.ended = got == 0;
        loading.advance(got as u64);
        Ok(())
    }
}
