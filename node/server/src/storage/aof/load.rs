//! Loads the AOF: the base file, then the commands in the incremental files.
//!
//! The base file is usually an RDB snapshot (`aof-use-rdb-preamble`), which is loaded like any other
//! (`storage::staged_load`). It can also consist of commands. Commands run through the same handlers as those of
//! clients. Everything is done in time slices.
//!
//! The commands between MULTI and EXEC run when EXEC was read, or not at all.
//!
//! The end of the last file may be cut off (`tail`). Any other damage ends startup: the loader never guesses.
//!
//! Keys do not expire by the clock while commands are replayed: the AOF contains the deletion of each expired key.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ::aof::{End, Found, LastMark, Mark, Reader};
use commands::ExpiredKeys;
use config::reason;
use recovery::{Tail, size_without_zeros, without_aof};
use runtime::executor;
use runtime::log::{notice, warning};
use runtime::storage::{self, block_on};

use crate::core::Core;
use crate::process::env::Env;
use crate::storage::aof::State;
use crate::storage::aof::files::Folder;
use crate::storage::aof::replay::Replay;
use crate::storage::aof::tail;
use crate::storage::load_options::{ExistingKeys, ExpiredPolicy, Progress};
use crate::storage::staged_load::StagedLoad;
use crate::storage::streams;
use crate::writes::{flush_all, with_expired_keys};

/// Maximum length of a time slice.
const SLICE: Duration = Duration::from_micros(200);

/// Commands to run between two looks at the clock.
const STEP: usize = 32;

/// Loads the AOF in the core's folder, if there is one. Clients get -LOADING meanwhile.
///
/// # Errors
/// One sentence for the log: why the data cannot be trusted.
pub async fn load_aof(core: &RefCell<Core>) -> Result<(), String> {
    let mut loader = Loader::new(&mut core.borrow_mut())?;
    loop {
        let progress = loader.step(&mut core.borrow_mut(), SLICE)?;
        match progress {
            Progress::Complete => {
                core.borrow_mut().aof.set_loaded_mark(loader.mark.get());
                return Ok(());
            }
            Progress::NeedsInput => {
                let bytes = loader.read().await?;
                core.borrow_mut().loading.advance(bytes);
            }
            Progress::More => core.borrow_mut().scheduler.keep_awake(),
        }
        executor::yield_now().await;
    }
}

/// Deletes all keys and loads the AOF again, blocking the core (DEBUG LOADAOF).
///
/// # Errors
/// One sentence for the log: why it could not be loaded. An AOF without a base file cannot be loaded yet; then the
/// keys stay.
pub fn reload_aof(core: &mut Core) -> Result<(), String> {
    if core.loading.is_loading() {
        return Err("The append only file cannot be loaded while other data is".into());
    }
    if core.aof.state() == State::WaitingForBase {
        return Err("The append only file was turned on and has no base yet".into());
    }
    if core.aof.state() == State::Off && core.env.config().ringmaster.synchronous_replication {
        return Err("The append only file is off, so it lacks acknowledged writes".into());
    }
    if core.aof.needs_rewrite() {
        return Err("The append only file may lack commands after a failed fsync".into());
    }
    // The keys are deleted next: commands that are not in the file would be lost.
    if core.propagation.has_writes() {
        return Err("The append only file lacks the writes of this transaction".into());
    }
    if !core.aof.write() {
        return Err("The append only file cannot be written".into());
    }
    let (config, manifest) = (core.env.config(), core.aof.folder.manifest_path());
    let log = recovery::Log::read_alone(config, manifest, None);
    log.cut(config).map_err(|refusal| refusal.message)?;
    if let Some(base) = log.base.filter(|base| base.extension().is_some_and(|end| end == "rdb")) {
        let is_intact = crate::storage::rdb::load::read_blocking(core, &base).is_ok();
        core.loading.end();
        is_intact.then_some(()).ok_or_else(|| format!("The base file {} is damaged", base.display()))?;
    }
    core.data.before_reload();
    core.alignment.note_reload();
    flush_all(core);
    // The commands are in the AOF already.
    core.data.set_recording(false);
    let loaded = Loader::new(core).and_then(|mut loader| {
        while loader.step(core, Duration::MAX)? == Progress::NeedsInput {
            block_on(loader.read())?;
        }
        Ok(())
    });
    core.loading.end();
    crate::definitions::indexes::files_loaded(core);
    core.update_recording();
    core.data.clear_dirty();
    core.saves.note_reload();
    loaded
}

/// The state of loading the AOF files.
struct Loader {
    folder: Folder,
    /// Files still to be read: name, size in bytes, and kind ("base" or "incr").
    files: VecDeque<(String, u64, &'static str)>,
    current: Option<OpenFile>,
    started: Instant,
    is_empty: bool,
    mark: LastMark,
}

/// The file being read.
struct OpenFile {
    name: String,
    kind: &'static str,
    path: PathBuf,
    size: u64,
    /// Reads the file without the zeros at its end.
    file: storage::Reader,
    /// The part of the file that was read last.
    part: Vec<u8>,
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
    fn new(core: &mut Core) -> Result<Loader, String> {
        let files = core.aof.find_files()?;
        let total: u64 = files.iter().map(|(_, size, _)| size).sum();
        let now_ms = core.env.now_ms();
        core.loading.begin(now_ms, total);
        Ok(Loader {
            folder: core.aof.folder.clone(),
            files,
            current: None,
            started: Instant::now(),
            is_empty: total == 0,
            mark: LastMark::default(),
        })
    }

    /// Works for about `limit`, or until [`Loader::read`] is needed.
    ///
    /// # Errors
    /// One sentence for the log: why the data cannot be trusted.
    fn step(&mut self, core: &mut Core, limit: Duration) -> Result<Progress, String> {
        // Keys expire only when the AOF deletes them.
        with_expired_keys(core, ExpiredKeys::Keep, |core| self.load_slice(core, limit))
    }

    fn load_slice(&mut self, core: &mut Core, limit: Duration) -> Result<Progress, String> {
        let start = Instant::now();
        while start.elapsed() < limit {
            if self.current.is_none() && !self.open_next(&core.env)? {
                if !self.is_empty {
                    let seconds = self.started.elapsed().as_secs_f64();
                    notice!("DB loaded from append only file: {seconds:.3} seconds");
                }
                return Ok(Progress::Complete);
            }
            let Some(current) = &mut self.current else { continue };
            match current.run_some(core, &mut self.mark)? {
                Stop::Goes => {}
                Stop::NeedsInput => return Ok(Progress::NeedsInput),
                Stop::Ends { is_corrupt } => self.end_file(core, is_corrupt)?,
            }
        }
        Ok(Progress::More)
    }

    /// Reads the next part of the current file. Returns its length.
    async fn read(&mut self) -> Result<u64, String> {
        let Some(OpenFile { name, file, part, buffer, start, offset, ended, .. }) = &mut self.current else {
            return Ok(0);
        };
        buffer.drain(..*start);
        *offset += std::mem::take(start) as u64;
        file.read(part).await.map_err(|e| {
            let at = *offset + buffer.len() as u64;
            format!("Unrecoverable error reading the append only file {name} at offset {at}: {}", reason(&e))
        })?;
        buffer.extend_from_slice(part);
        *ended = part.is_empty();
        Ok(part.len() as u64)
    }

    fn open_next(&mut self, env: &Env) -> Result<bool, String> {
        let Some((name, size, kind)) = self.files.pop_front() else { return Ok(false) };
        let path = self.folder.path(&name);
        // A base file was synced before it got its name, and a snapshot may end with zeros.
        let file = match kind {
            "incr" => size_without_zeros(&path, size).and_then(|len| streams::read_log(env, &path, len)),
            _ => streams::read_whole(env, &path).map(|(file, _)| file),
        };
        let file = file.map_err(|e| {
            format!("Fatal error: can't open the append log file {name} for reading: {}", reason(&e))
        })?;
        self.mark.begin_file();
        self.current = Some(OpenFile {
            name,
            kind,
            path,
            size,
            file,
            part: Vec::new(),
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

    /// Cuts off what is left of the current file after its last complete command.
    fn end_file(&mut self, core: &mut Core, is_corrupt: bool) -> Result<(), String> {
        let Some(OpenFile { name, kind, path, size, valid, replay, started, .. }) = self.current.take()
        else {
            return Ok(());
        };
        if replay.has_failed() {
            self.mark.distrust();
        }
        if replay.multi_offset().is_some() {
            warning!("Revert incomplete MULTI/EXEC transaction in AOF file {name}");
        }
        let offset = replay.multi_offset().unwrap_or(valid);
        if offset < size {
            let end = End { valid: offset, is_corrupt, ..End::default() };
            let tail = Tail { path, size, end, is_last: self.files.iter().all(|(_, size, _)| *size == 0) };
            tail.check(core.env.config()).map_err(|refusal| refusal.message)?;
            tail::cut(&tail.path, offset)?;
            tail::report(&tail);
            core.aof.note_truncation(size - offset, self.files.is_empty());
        }
        notice!("DB loaded from {kind} file {name}: {:.3} seconds", started.elapsed().as_secs_f64());
        Ok(())
    }
}

/// Why [`OpenFile::run_some`] has returned.
enum Stop {
    /// The file goes on.
    Goes,
    NeedsInput,
    /// There is no further command.
    Ends {
        is_corrupt: bool,
    },
}

impl OpenFile {
    /// Runs some commands, or loads a part of the snapshot.
    fn run_some(&mut self, core: &mut Core, mark: &mut LastMark) -> Result<Stop, String> {
        let is_at_start = self.offset == 0 && self.start == 0 && self.snapshot.is_none();
        if is_at_start && rdb::load::begins_file(&self.buffer) {
            notice!("Reading RDB base file on AOF loading...");
            self.snapshot = Some(Box::new(StagedLoad::begin(&core.env, &core.data, ExpiredPolicy::Keep)));
        }
        if let Some(image) = self.snapshot.take() {
            return self.load_snapshot_part(core, image);
        }
        for _ in 0..STEP {
            let rest = &self.buffer[self.start..];
            match self.reader.peek(rest) {
                Err(_) => return Ok(Stop::Ends { is_corrupt: true }),
                Ok(Found::Incomplete) if self.ended => return Ok(Stop::Ends { is_corrupt: false }),
                Ok(Found::Incomplete) => return Ok(Stop::NeedsInput),
                Ok(Found::Annotation(len)) => {
                    mark.add_annotation(&rest[..len]);
                    let author = &mut core.aof.author;
                    if let Some(Mark::Run(anchor)) =
                        author.is_none().then(|| Mark::parse(&rest[..len])).flatten()
                    {
                        *author = Some(anchor.node);
                    }
                    self.advance(len);
                }
                Ok(Found::Command(len)) => {
                    mark.add_command(len);
                    let words: Vec<&[u8]> = self.reader.words(rest).collect();
                    let at = self.offset + self.start as u64;
                    // The commands of a transaction run at its EXEC.
                    let begin = self.replay.multi_offset().unwrap_or(at);
                    self.replay.run(core, &words, at).map_err(|e| self.bad_command(&e, begin))?;
                    self.advance(len);
                }
            }
        }
        Ok(Stop::Goes)
    }

    /// Loads a part of the snapshot. Commands may follow its end.
    fn load_snapshot_part(&mut self, core: &mut Core, mut image: Box<StagedLoad>) -> Result<Stop, String> {
        image.feed(&self.buffer[self.start..]);
        self.start = self.buffer.len();
        let progress = image.load_slice(&core.env, &core.data, SLICE);
        let (name, at) = (&self.name, image.position());
        let failed = |why: String| {
            let way_out = without_aof(&self.path.with_file_name(""));
            format!(
                "Error reading the RDB preamble of the AOF file {name}, AOF loading aborted: {why} (at offset {at}). {way_out}"
            )
        };
        let stop = match progress.map_err(failed)? {
            Progress::More => Stop::Goes,
            Progress::NeedsInput if self.ended => return Err(failed(image.truncation_error())),
            Progress::NeedsInput => Stop::NeedsInput,
            Progress::Complete => {
                self.start = self.buffer.len() - image.rest().len();
                self.valid = self.offset + self.start as u64;
                return image.install(core, ExistingKeys::Kept).map(|_| Stop::Goes).map_err(failed);
            }
        };
        self.snapshot = Some(image);
        Ok(stop)
    }

    /// The message for a well-formed command that cannot run. It may come from a module or a newer server.
    fn bad_command(&self, why: &str, offset: u64) -> String {
        format!(
            "{why} reading the append only file {} at offset {offset}. Load it with the server that wrote it. To start \
             without this command and all after it, make a copy of the file, then run: truncate -s {offset} {}",
            self.name,
            self.path.display()
        )
    }

    fn advance(&mut self, len: usize) {
        self.reader.next();
        self.start += len;
        self.valid = self.offset + self.start as u64;
    }
}
