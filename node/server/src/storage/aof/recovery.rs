//! At a start with several cores: takes their AOFs back to the last state that they have in common, or refuses them.
//!
//! It reads the marks in all incremental files, has `aof::recover` decide, and cuts the files. Nothing is changed unless
//! the start can go on. The cores then load their files as a single one would.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use ::aof::{Anchor, History, Item, Member, Mismatch, Place, Trust};
use base::probe;
use config::{Config, MismatchedFiles, reason};
use runtime::log::warning;

use crate::storage::aof::files::Folder;
use crate::storage::aof::links::boot_id;
use crate::storage::aof::tail::{self, Tail};

/// Bytes per read.
const READ_BYTES: usize = 256 * 1024;

/// What a start knows about the AOF of a core before it reads it.
pub struct Expected {
    /// The core's folder.
    pub home: PathBuf,
    /// The core's node ID.
    pub node: String,
    /// The data of the process is incomplete without it.
    pub is_needed: bool,
}

/// The incremental files of a core, after they were read.
struct Log {
    folder: Folder,
    paths: Vec<PathBuf>,
    /// The first end of a file that is not complete, and the index of that file.
    tail: Option<(usize, Tail)>,
}

/// Makes the AOFs of all `cores` end at one state.
///
/// # Errors
/// A message that names the core and the file, and says what can be done.
pub fn recover(config: &Config, cores: &[Expected]) -> Result<(), String> {
    let of_core = |core: usize, why: String| format!("Core {core}: {why}");
    let mut read = Vec::from_iter(cores.iter().map(|_| Err(String::new())));
    std::thread::scope(|scope| {
        for (result, core) in read.iter_mut().zip(cores) {
            scope.spawn(|| *result = read_log(config, core));
        }
    });
    let read = read.into_iter().enumerate().map(|(core, read)| read.map_err(|why| of_core(core, why)));
    let (logs, members): (Vec<Log>, Vec<Member>) = read.collect::<Result<_, _>>()?;
    let is_corrupt = logs.iter().flat_map(|log| &log.tail).any(|(_, tail)| tail.end.is_corrupt);
    let cuts = match config.ringmaster.load_mismatched_files {
        MismatchedFiles::AsIs => Ok(vec![None; logs.len()]),
        MismatchedFiles::No if !is_corrupt => ::aof::recover(&members, Trust::Crash(boot_id())),
        MismatchedFiles::No | MismatchedFiles::Rewind => ::aof::recover(&members, Trust::Rewind),
    };
    let cuts = cuts.map_err(|mismatch| describe(&mismatch, &logs, cores))?;
    for (core, (log, cut)) in logs.iter().zip(&cuts).enumerate() {
        if let Some(Place { file, offset }) = cut.filter(|_| !config.persistence.aof_load_truncated) {
            let path = log.paths[file].display();
            return Err(of_core(
                core,
                format!(
                    "From offset {offset} on, {path} depends on commands that the AOF of another core lacks. To start without \
                 that part, set aof-load-truncated to yes. A copy of it is kept."
                ),
            ));
        }
    }
    logs.iter()
        .zip(cuts)
        .enumerate()
        .try_for_each(|(core, (log, cut))| log.cut(core, cut).map_err(|why| of_core(core, why)))
}

/// Verifies the checksums of the AOF in `home`, which has no siblings. The loader would have run a command before it came
/// to the checksum. A missing file or a torn end is left to the loader.
///
/// # Errors
/// A message that names the file, and says what can be done.
pub fn verify(config: &Config, home: &Path) -> Result<(), String> {
    let folder = Folder::new(home, &config.persistence.appenddirname, &config.persistence.appendfilename);
    let manifest = folder.load_manifest()?;
    let paths = manifest.incremental().iter().map(|file| folder.path(&file.name));
    let mut files = paths.filter_map(|path| Some((fs::metadata(&path).ok()?.len(), path)));
    while let Some((size, path)) = files.next() {
        let end = tail::size_without_zeros(&path, size)
            .and_then(|len| ::aof::check(File::open(&path)?, 0..len, READ_BYTES))
            .map_err(|e| format!("The AOF file {} cannot be read: {}", path.display(), reason(&e)))?;
        if end.is_corrupt {
            let tail = Tail { path, end, size };
            tail.check(config, files.all(|(size, _)| size == 0))?;
            tail::cut(&tail.path, end.valid)?;
            tail.report();
        }
    }
    Ok(())
}

fn describe(mismatch: &Mismatch, logs: &[Log], cores: &[Expected]) -> String {
    let folder = |core: &u16| logs[usize::from(*core)].folder.path("").display().to_string();
    let as_is = "set load-mismatched-files to as-is for one start: each core then loads what it has, and transactions may be incomplete";
    let (core, what, way_out) = match mismatch {
        Mismatch::OtherRun { core, found, witness, run } => {
            let (log, node) = (&logs[usize::from(*core)], &cores[usize::from(*core)].node);
            let what = match found {
                None if !log.folder.has_manifest() => "is missing, or has no manifest".to_owned(),
                None => "was emptied, or was not written by this process".to_owned(),
                Some(Anchor { node: writer, core, .. }) if writer != node => format!("was written by core {core} with the node ID {writer}, and not by this one"),
                Some(Anchor { run: own, .. }) if own < run => format!("is older than that of core {witness}"),
                Some(_) => format!("does not belong to that of core {witness}"),
            };
            (core, what, format!("{as_is}. Or set appendonly to no, which loads the last snapshot"))
        }
        Mismatch::Short { core, witness, bytes } => {
            let last = logs[usize::from(*core)].paths.last().cloned().unwrap_or_default();
            let size = fs::metadata(&last).map_or(0, |file| file.len());
            let what = format!(
                "is truncated or older than the others: {} ends at offset {size}, and the AOF of core {witness} shows that at \
                 least {bytes} bytes are missing",
                last.display()
            );
            (core, what, format!("set load-mismatched-files to rewind for one start, which takes all cores back to that point. Or {as_is}"))
        }
        Mismatch::Fixed { core } => {
            (core, "lacks commands that a rewrite or a slot migration has relied on, so the cores cannot go back to its end".to_owned(), as_is.to_owned())
        }
    };
    format!(
        "Core {core}: The AOF in {} {what}. Put the right files back. To start without them, {way_out}.",
        folder(core)
    )
}

impl Log {
    /// Cuts the log at its incomplete end, or earlier at `needed`.
    fn cut(&self, core: usize, needed: Option<Place>) -> Result<(), String> {
        let torn = self.tail.as_ref().map(|(file, tail)| Place { file: *file, offset: tail.end.valid });
        let Some(place) = needed.into_iter().chain(torn).min() else { return Ok(()) };
        // The last file first, so that an interrupted start leaves no gap.
        for (file, path) in self.paths.iter().enumerate().skip(place.file).rev() {
            let offset = if file == place.file { place.offset } else { 0 };
            if fs::metadata(path).is_ok_and(|file| file.len() > offset) {
                tail::cut(path, offset)?;
            }
        }
        self.tail.iter().for_each(|(_, tail)| tail.report());
        if needed.is_some() {
            probe::mark(probe::Mark::AofIsCutForSibling);
            warning!(
                "The AOF of core {core} was truncated, because its last commands depend on ones that the AOF of another core lacks."
            );
        }
        Ok(())
    }
}

fn read_log(config: &Config, core: &Expected) -> Result<(Log, Member), String> {
    let names = &config.persistence;
    let folder = Folder::new(&core.home, &names.appenddirname, &names.appendfilename);
    let with_way_out = |why: String| format!("{why}. {}", tail::without_aof(&folder.path("")));
    let manifest = folder
        .load_manifest()
        .map_err(|why| with_way_out(format!("{why} in {}", folder.path("").display())))?;
    let unreadable = |path: &Path, e: io::Error| {
        with_way_out(format!("The AOF file {} cannot be read: {}", path.display(), reason(&e)))
    };
    for path in
        manifest.files().filter(|file| file.name != folder.prefix()).map(|file| folder.path(&file.name))
    {
        fs::metadata(&path).map_err(|e| unreadable(&path, e))?;
    }
    let paths: Vec<PathBuf> = manifest.incremental().iter().map(|file| folder.path(&file.name)).collect();
    let may_rewind = config.ringmaster.load_mismatched_files == MismatchedFiles::Rewind
        || names.aof_load_corrupt_tail_max_size > 0;
    let (mut history, mut tail, mut is_last) = (History::new(may_rewind), None, true);
    for (index, path) in paths.iter().enumerate() {
        // After an incomplete file it only matters whether there are further commands.
        let mut ignored = History::default();
        let history = if tail.is_none() { &mut history } else { &mut ignored };
        let (end, has_commands) = read_file(path, index, history).map_err(|e| unreadable(path, e))?;
        is_last &= tail.is_none() || !has_commands;
        tail = tail.or(end.map(|end| (index, end)));
    }
    tail.iter().try_for_each(|(_, tail)| tail.check(config, is_last))?;
    let member = Member {
        history,
        node: core.node.clone(),
        is_needed: core.is_needed,
        is_outdated: folder.is_outdated(),
    };
    Ok((Log { folder, paths, tail }, member))
}

/// Adds the file with this `index` to `history`. Returns what follows its last complete command, and whether it has any.
fn read_file(path: &Path, index: usize, history: &mut History) -> io::Result<(Option<Tail>, bool)> {
    let size = fs::metadata(path)?.len();
    let (file, range) = (File::open(path)?, 0..tail::size_without_zeros(path, size)?);
    let mut has_commands = false;
    let end = ::aof::scan(file, range, probe::limit(READ_BYTES, 5000), |item| match item {
        Item::Annotation { offset, mark, .. } => history.add_mark(Place { file: index, offset }, mark),
        Item::Commands(len) => {
            history.add_commands(len);
            has_commands = true;
        }
    })?;
    Ok(((end.valid < size).then(|| Tail { path: path.to_owned(), size, end }), has_commands))
}
