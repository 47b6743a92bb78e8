//! The description of one AOF: its files, its marks, and how far it can be loaded.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use aof::{Anchor, End, History, Item, Manifest, Mark, Place, Relation};
use base::probe;
use config::{Config, MismatchedFiles, reason};

use crate::dumps::core_of_base;
use crate::refusal::{self, Refusal};
use crate::{Home, Role, name_of};

/// Bytes per read.
const READ_BYTES: usize = 256 * 1024;

/// The content of the mark of an outdated AOF after `appendonly no`. Otherwise it is empty.
pub const TURNED_OFF: &[u8] = b"appendonly no\n";

/// The extension of a second mark: the AOF is outdated only because its disk has not taken the writes.
pub const DISK_ERROR: &str = "disk-error";

/// The AOF of a core. The default is one that does not exist.
#[derive(Default)]
pub struct Log {
    pub(crate) manifest: PathBuf,
    /// Why it cannot be read.
    pub(crate) flaw: Option<Refusal>,
    /// The base file. If it is an RDB file, only its beginning is read here.
    pub base: Option<PathBuf>,
    pub(crate) base_core: Option<u16>,
    pub(crate) is_rewritten: bool,
    /// The incremental files, each with its size.
    pub files: Vec<(PathBuf, u64)>,
    /// The first end of a file that cannot be loaded.
    pub tail: Option<Tail>,
    /// Where that begins, or what is beyond the [`Limit`].
    pub(crate) end: Option<Place>,
    /// The marks before that.
    pub(crate) history: History,
    pub(crate) first_anchor: Option<Anchor>,
    /// The last one before the end.
    pub anchor: Option<Anchor>,
    /// It had stopped getting the writes of its core.
    pub is_outdated: bool,
    /// That is because the AOFs of all cores were being turned off.
    pub(crate) was_turned_off: bool,
    /// See [`DISK_ERROR`].
    pub(crate) has_disk_error: bool,
    /// It can be taken back to a point in time.
    pub has_timestamps: bool,
    /// Complete commands follow the end.
    pub has_later_commands: bool,
    /// It goes on with another run, whose positions are not comparable.
    pub has_later_run: bool,
    /// Such a run has moved slots.
    pub(crate) is_pinned: bool,
}

/// What is left of a file after its last complete command.
#[derive(Debug, Clone)]
pub struct Tail {
    /// The file.
    pub path: PathBuf,
    /// Where it begins, and why.
    pub end: End,
    /// The size of the file.
    pub size: u64,
    /// No later file has commands.
    pub is_last: bool,
}

/// The last second and the last run that count.
#[derive(Default, Clone, Copy)]
pub(crate) struct Limit {
    second: Option<u64>,
    run: Option<u64>,
}

/// Reads the manifest of an AOF; an empty one if there is no file.
///
/// # Errors
/// What is wrong with it, in Redis's words.
pub fn read_manifest(path: &Path) -> Result<Manifest, Refusal> {
    match fs::read(path) {
        Ok(text) => Manifest::parse(&text).map_err(|error| refusal::bad_manifest(path, &error)),
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(Manifest::default())
        }
        Err(e) => {
            let (path, reason) = (path.display(), reason(&e));
            Err(format!("Fatal error: can't open the AOF manifest file {path} for reading: {reason}").into())
        }
    }
}

/// A base file in `folder`, if the manifest has only incremental files.
fn forgotten_base(manifest: &Manifest, folder: &Path, prefix: &str) -> Option<String> {
    if manifest.base().is_some() || manifest.is_empty() {
        return None;
    }
    let number = |name: &str| {
        let (number, format) = name.strip_prefix(prefix)?.strip_prefix('.')?.split_once(".base.")?;
        number.parse::<u64>().ok().filter(|_| matches!(format, "rdb" | "aof"))
    };
    // A crash can end the first rewrite of an AOF without a base file just before the manifest is replaced.
    let first = if manifest.incremental().len() > 1 { 2 } else { 1 };
    let names = crate::entries(folder).map(|path| name_of(&path));
    names.filter(|name| number(name) >= Some(first)).max_by_key(|name| number(name))
}

fn may_rewind(config: &Config) -> bool {
    match config.ringmaster.load_mismatched_files {
        MismatchedFiles::No => config.persistence.aof_load_corrupt_tail_max_size > 0,
        mode => mode == MismatchedFiles::Rewind,
    }
}

/// Reads the logs of all cores, side by side.
pub(crate) fn read_all(config: &Config, homes: &mut [Home], second: Option<u64>) {
    let is_alone = homes.len() == 1;
    let read = |homes: &mut [Home], run| {
        std::thread::scope(|scope| {
            for Home { log, .. } in homes {
                scope.spawn(move || {
                    *log = Log::read(config, log.manifest.clone(), Limit { second, run }, is_alone)
                });
            }
        });
    };
    read(homes, None);
    if is_alone || !may_rewind(config) {
        return;
    }
    // Damage can take whole runs out of a log. If it takes even the first anchor, what is left is the base file. Unless
    // that is from a rewrite, it is the state in which the siblings have begun too.
    let is_damaged = |home: &Home| home.role != Role::Spare && home.log.is_corrupt();
    let first = homes.iter().filter_map(|home| home.log.first_anchor.clone()).min_by_key(|anchor| anchor.run);
    let first = first.filter(|_| !homes.iter().any(|home| home.log.is_rewritten));
    let last_run = |home: &Home| Some(home.log.anchor.as_ref().or(first.as_ref())?.run);
    let may_be_truncated = |home: &Home| {
        config.ringmaster.load_mismatched_files == MismatchedFiles::Rewind
            && home.role != Role::Spare
            && !home.log.is_outdated
            && home.log.anchor.as_ref().is_some_and(|anchor| anchor.node == home.node)
    };
    let mut limit = None;
    // A log that an interrupted repair has given a new run shows only then how far the others must go back.
    loop {
        let short = homes.iter().filter(|home| is_damaged(home) || may_be_truncated(home));
        let run = short.filter_map(last_run).min().filter(|run| limit.is_none_or(|limit| *run < limit));
        if run.is_none() || homes.iter().all(|home| last_run(home) <= run) {
            break;
        }
        limit = run;
        read(homes, limit);
    }
    for (core, home) in (0..).zip(homes).filter(|(_, home)| is_damaged(home) && home.log.anchor.is_none()) {
        let Some(first) = first.clone() else { break };
        let anchor = Anchor { core, position: 0, transaction: 0, node: home.node.clone(), ..first };
        home.log.history.add_mark(Place { file: 0, offset: 0 }, Mark::Run(anchor.clone()));
        home.log.anchor = Some(anchor);
    }
}

impl Log {
    /// Reads the AOF of a server with one core, up to a `second`.
    pub fn read_alone(config: &Config, manifest: PathBuf, second: Option<u64>) -> Log {
        Log::read(config, manifest, Limit { second, run: None }, true)
    }

    /// One whose files are not read.
    pub(crate) fn at(manifest: PathBuf) -> Log {
        let mark = manifest.with_extension("outdated");
        let was_turned_off = std::fs::read(&mark).is_ok_and(|content| content == TURNED_OFF);
        let has_disk_error = mark.with_extension(DISK_ERROR).exists();
        Log { is_outdated: mark.exists(), was_turned_off, has_disk_error, manifest, ..Log::default() }
    }

    fn read(config: &Config, manifest: PathBuf, limit: Limit, is_alone: bool) -> Log {
        let mut log = Log { history: History::new(may_rewind(config)), ..Log::at(manifest) };
        log.flaw = log.add_files(config, limit, is_alone).err();
        log
    }

    fn add_files(&mut self, config: &Config, limit: Limit, is_alone: bool) -> Result<(), Refusal> {
        let folder = self.manifest.with_file_name("");
        let manifest = read_manifest(&self.manifest)
            .map_err(|why| if is_alone { why } else { why.in_manifest(&self.manifest) })?;
        // The move of the single file of a server before version 7 may have been interrupted.
        let is_moving =
            |name: &str| name == config.persistence.appendfilename && folder.with_file_name(name).is_file();
        if let Some(base) = manifest.base().filter(|base| !is_moving(&base.name)) {
            let path = folder.join(&base.name);
            let unreadable = |e| refusal::unreadable(&path, &e, is_alone);
            // The loader would take it for a file without commands.
            if fs::metadata(&path).map_err(unreadable)?.len() == 0 && base.name.ends_with(".rdb") {
                return Err(unreadable(io::Error::other("it is empty")));
            }
            if base.name.ends_with(".base.aof") {
                let end = File::open(&path).and_then(|file| aof::check(file, 0..u64::MAX, READ_BYTES));
                let end = end.map_err(unreadable)?;
                // Any other damage is for the loader to find.
                if end.bad_checksum.is_some() || end.lacks_checksum {
                    return Err(refusal::damaged_base(&path, &end));
                }
            }
            self.base_core = core_of_base(&path);
            (self.base, self.is_rewritten) = (Some(path), base.seq > 1);
        }
        if let Some(name) = forgotten_base(&manifest, &folder, &config.persistence.appendfilename) {
            return Err(refusal::forgotten_base(&self.manifest, &name));
        }
        // The first base file of a single core may have replaced an AOF that had none. It has a newer incremental file then.
        if let Some(file) = manifest.retired_alone().filter(|file| folder.join(&file.name).exists())
            && (self.is_rewritten || !is_alone || manifest.incremental().is_empty())
        {
            return Err(refusal::retired_alone(&self.manifest, &file.name));
        }
        manifest.incremental().iter().map(|file| folder.join(&file.name)).try_for_each(|path| {
            self.add_file(&path, limit, !is_alone || may_rewind(config))
                .map_err(|e| refusal::unreadable(&path, &e, is_alone))
        })?;
        // Redis can write an empty base file, but a rewrite of this server cannot.
        let is_own_rewrite = self.first_anchor.as_ref().is_some_and(|anchor| anchor.position > 0);
        match self.base.as_ref().filter(|path| fs::metadata(path).is_ok_and(|file| file.len() == 0)) {
            Some(path) if is_own_rewrite => {
                Err(refusal::damaged_base(path, &End { lacks_checksum: true, ..End::default() }))
            }
            _ => Ok(()),
        }
    }

    /// The marks take a second pass over the file.
    fn add_file(&mut self, path: &Path, limit: Limit, needs_marks: bool) -> io::Result<()> {
        let (file, size, step) =
            (self.files.len(), fs::metadata(path)?.len(), probe::limit(READ_BYTES, 5000));
        let range = 0..size_without_zeros(path, size)?;
        let end = match needs_marks || self.tail.is_some() {
            true => aof::scan(File::open(path)?, range, step, |item| self.add(file, item, limit))?,
            false => aof::check(File::open(path)?, range, step)?,
        };
        self.end_file(path, end, size);
        Ok(())
    }

    pub(crate) fn end_file(&mut self, path: &Path, end: End, size: u64) {
        if end.valid < size {
            self.end.get_or_insert(Place { file: self.files.len(), offset: end.valid });
            self.tail.get_or_insert(Tail { path: path.to_owned(), end, size, is_last: true });
        }
        self.files.push((path.to_owned(), size));
    }

    pub(crate) fn add(&mut self, file: usize, item: Item<'_>, limit: Limit) {
        let (place, mark, time) = match item {
            Item::Commands(len) if self.end.is_none() => return self.history.add_commands(len),
            Item::Commands(_) => {
                self.tail.iter_mut().for_each(|tail| tail.is_last = false);
                return self.has_later_commands = true;
            }
            Item::Annotation { offset, line, mark } => {
                (Place { file, offset }, mark, aof::parse_timestamp(line))
            }
        };
        self.has_timestamps |= time.is_some();
        // The first anchor says whose log it is, so it stays.
        let run =
            if let (Mark::Run(anchor), Some(_)) = (&mark, &self.anchor) { Some(anchor.run) } else { None };
        let is_beyond = |value, limit: Option<u64>| limit.is_some() && value > limit;
        if is_beyond(run, limit.run) || is_beyond(run.map(|run| run / 1_000_000).or(time), limit.second) {
            self.end.get_or_insert(place);
        }
        match (&mark, self.end) {
            (Mark::Run(anchor), None) => {
                self.first_anchor.get_or_insert_with(|| anchor.clone());
                self.anchor = Some(anchor.clone());
            }
            (Mark::Run(anchor), Some(_)) => {
                return self.has_later_run |= self.anchor.as_ref().is_none_or(|own| own.run != anchor.run);
            }
            (Mark::Positions(Relation::Fixed, _), Some(_)) if self.has_later_run => {
                return self.is_pinned = true;
            }
            (Mark::Positions(Relation::Fixed, _), _) | (_, None) => {}
            (_, Some(_)) => return,
        }
        self.history.add_mark(place, mark);
    }

    /// Whether it has damage that no crash explains.
    pub fn is_corrupt(&self) -> bool {
        self.tail.as_ref().is_some_and(|tail| tail.end.is_corrupt)
    }
}

/// The size of a file of `size` bytes without the zeros at its end. They stand where the new size of the file has reached
/// the disk and the data has not. No command ends with one.
pub fn size_without_zeros(path: &Path, size: u64) -> io::Result<u64> {
    let (file, mut block, mut end) = (File::open(path)?, [0; 4096], size);
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let block = &mut block[..(end - start) as usize];
        file.read_exact_at(block, start)?;
        if block.ends_with(&[0]) {
            probe::mark(probe::Mark::AofEndsWithZeros);
        }
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}
