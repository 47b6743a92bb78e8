//! The AOFs of the cores of a process: where each must end so that together they are one state of the past.
//!
//! The rule is that of a start with `load-mismatched-files rewind` (`aof::recover`). A point in time only makes the logs
//! shorter before it is applied.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use aof::{Anchor, End, History, Item, Manifest, Mark, Member, Mismatch, Place, Relation, Trust};

use super::mend::Change;
use super::{Findings, entries, name_of};
use crate::Result;
use crate::snapshot::{STEP_BYTES, failed};

/// The AOF of a core, if it has one.
pub struct Source {
    pub manifest: Option<PathBuf>,
    pub has_slots: bool,
}

/// The incremental files of a core, after they were read.
#[derive(Default)]
struct Log {
    /// Each with its size.
    files: Vec<(PathBuf, u64)>,
    /// Where the damage or the commands after the point in time begin.
    end: Option<Place>,
    /// The last one before that.
    anchor: Option<Anchor>,
    has_timestamps: bool,
    has_later_commands: bool,
    /// It goes on with another run, whose positions are not comparable.
    has_later_run: bool,
    /// Such a run has moved slots.
    is_pinned: bool,
}

/// The RDB files of several cores have a manifest too.
pub fn is_manifest(path: &Path) -> bool {
    name_of(path)
        .strip_suffix(".manifest")
        .is_some_and(|name| !name.ends_with(".rdb") && !name.starts_with("temp-"))
        && !super::beginning(path).starts_with(b"core ")
}

pub fn manifest_in(folder: &Path) -> Option<PathBuf> {
    entries(folder).ok()?.into_iter().find(|path| is_manifest(path))
}

/// Reads the commands of a file from `start` on.
pub fn scan(path: &Path, start: u64, visit: impl FnMut(Item<'_>)) -> Result<End> {
    File::open(path)
        .and_then(|file| aof::scan(file, start..u64::MAX, STEP_BYTES, visit))
        .map_err(failed(path))
}

pub fn describe_end(path: &Path, end: End, size: u64) -> String {
    let what = if end.bad_checksum.is_some() {
        "begin with a damaged write"
    } else if end.is_corrupt {
        "are not a command. The last value before them may be damaged too"
    } else {
        "are an incomplete command or transaction"
    };
    format!(
        "{}: the {} bytes from offset {} on {what}.{}",
        path.display(),
        size - end.valid,
        end.valid,
        end.describe_checksum()
    )
}

/// Adds what is wrong with the logs, and how to take them back to their last common state, at most to the second `to`.
/// `is_process`: they are meant to be those of all cores.
pub fn examine(sources: &[Source], is_process: bool, to: Option<u64>, findings: &mut Findings) -> Result<()> {
    let read = sources.iter().map(|source| read(source, to, findings));
    let (logs, members): (Vec<Log>, Vec<Member>) = read.collect::<Result<_>>()?;
    if to.is_some() && findings.losses.is_empty() && !logs.iter().any(|log| log.has_timestamps) {
        return Err(
            "There is no AOF with timestamps. They are written with 'aof-timestamp-enabled yes'.".to_owned()
        );
    }
    let current = logs.iter().zip(&members).filter(|(_, member)| !member.is_outdated);
    let newest = current.flat_map(|(log, _)| &log.anchor).max_by_key(|anchor| anchor.run);
    if let Some(cores) =
        newest.map(|it| usize::from(it.cores)).filter(|cores| is_process && *cores > logs.len())
    {
        findings
            .losses
            .push(format!("The AOF is that of {cores} cores, but the directory of a core is missing."));
        return Ok(());
    }
    let is_shared = logs.iter().flat_map(|log| &log.anchor).any(|anchor| anchor.cores > 1);
    let has_siblings = is_shared && logs.len() > 1;
    let must_cut =
        logs.iter().any(|log| log.has_later_commands || log.end.is_some() && !findings.faults.is_empty());
    if is_shared && !has_siblings && must_cut {
        findings.losses.push(
            "This is the AOF of one of several cores. Name the data directory with all of them.".to_owned(),
        );
    }
    let recover =
        |trust| if has_siblings { aof::recover(&members, trust) } else { Ok(vec![None; logs.len()]) };
    let place = |core: u16| {
        sources[usize::from(core)]
            .manifest
            .as_ref()
            .map_or(String::new(), |it| format!(" ({})", it.display()))
    };
    match recover(Trust::Crash(0)) {
        // A start cuts what a crash has left.
        Ok(_) if !must_cut => return Ok(()),
        Err(Mismatch::Short { core, bytes, .. }) if !must_cut => {
            findings.faults.push(format!(
                "The AOF of core {core}{} lacks at least {bytes} bytes at its end.",
                place(core)
            ));
        }
        _ => {}
    }
    let pinned = (0..).zip(&logs).find(|(_, log)| log.is_pinned).map(|(core, _)| Mismatch::Fixed { core });
    match pinned.map_or_else(|| recover(Trust::Rewind), Err) {
        Ok(cuts) => plan(&logs, &cuts, has_siblings, &mut findings.changes),
        Err(Mismatch::Fixed { core }) => findings.losses.push(format!(
            "The AOF of core {core}{} cannot go back that far, because of a later rewrite or slot migration.",
            place(core)
        )),
        Err(Mismatch::OtherRun { core, witness, .. } | Mismatch::Short { core, witness, .. }) => {
            findings.losses.push(format!(
                "The AOF of core {core}{} is missing or was emptied, or does not belong to that of core {witness}.",
                place(core)
            ));
        }
    }
    Ok(())
}

fn plan(logs: &[Log], cuts: &[Option<Place>], has_siblings: bool, changes: &mut Vec<Change>) {
    for (log, cut) in logs.iter().zip(cuts) {
        let Some(place) = cut.iter().chain(&log.end).min() else { continue };
        let first = changes.len();
        // The last file first, so that an interruption leaves no gap.
        for (file, (path, size)) in log.files.iter().enumerate().skip(place.file).rev() {
            let length = if file == place.file { place.offset } else { 0 };
            changes.extend((length < *size).then(|| Change::Cut { path: path.clone(), length, size: *size }));
        }
        if let Some(Change::Cut { path, .. }) = changes.get(first) {
            changes.insert(first, Change::Keep { path: path.clone() });
        }
    }
    // The marks that stay may tell of commands that are gone. A start does not look at those of a run that has ended.
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    let run = logs.iter().flat_map(|log| &log.anchor).map(|anchor| anchor.run + 1).fold(now, u64::max);
    for log in logs.iter().filter(|_| has_siblings) {
        if let Some((anchor, (path, _))) = log.anchor.clone().zip(log.files.last()) {
            changes.push(Change::BeginRun {
                path: path.clone(),
                anchor: Anchor { run, position: 0, transaction: 0, boot: 0, ..anchor },
            });
        }
    }
}

fn read(source: &Source, to: Option<u64>, findings: &mut Findings) -> Result<(Log, Member)> {
    let (mut log, mut member) = (
        Log::default(),
        Member { history: History::new(true), is_needed: source.has_slots, ..Member::default() },
    );
    let Some(path) = &source.manifest else { return Ok((log, member)) };
    findings.files += 1;
    member.is_outdated = path.with_extension("outdated").exists();
    let manifest = Manifest::parse(&fs::read(path).map_err(failed(path))?);
    let manifest = manifest
        .inspect_err(|e| findings.losses.push(format!("{}: {e}.", path.display())))
        .unwrap_or_default();
    let mut paths = manifest.files().map(|file| path.with_file_name(&file.name));
    if let Some(missing) = paths.find(|path| !path.exists()) {
        findings.losses.push(format!("{} is missing.", missing.display()));
        return Ok((log, member));
    }
    if let Some(base) = manifest.base().map(|file| path.with_file_name(&file.name)) {
        let time =
            findings.add_file(&base, false)?.aux.get("ctime").and_then(|time| time.parse::<u32>().ok());
        if let Some(time) = time.filter(|time| to.is_some_and(|to| to < u64::from(*time))) {
            let date = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(time.into()));
            findings
                .losses
                .push(format!("{} was written at {date}, and the AOF has no earlier state.", base.display()));
        }
    }
    let mut is_damaged = false;
    for (file, entry) in manifest.incremental().iter().enumerate() {
        let path = path.with_file_name(&entry.name);
        let size = fs::metadata(&path).map_err(failed(&path))?.len();
        let end = scan(&path, 0, |item| log.add(file, item, to, &mut member.history))?;
        if end.valid < size && !std::mem::replace(&mut is_damaged, true) {
            findings.faults.push(describe_end(&path, end, size));
            log.end = log.end.into_iter().chain([Place { file, offset: end.valid }]).min();
        }
        findings.files += 1;
        log.files.push((path, size));
    }
    member.node = log.anchor.as_ref().map(|anchor| anchor.node.clone()).unwrap_or_default();
    Ok((log, member))
}

impl Log {
    fn add(&mut self, file: usize, item: Item<'_>, to: Option<u64>, history: &mut History) {
        let (place, mark, time) = match item {
            Item::Commands(len) if self.end.is_none() => return history.add_commands(len),
            Item::Commands(_) => return self.has_later_commands = true,
            Item::Annotation { offset, line, mark } => {
                (Place { file, offset }, mark, aof::parse_timestamp(line))
            }
        };
        self.has_timestamps |= time.is_some();
        // The first anchor says whose log it is, so it stays.
        let begins = if let (Mark::Run(anchor), Some(_)) = (&mark, &self.anchor) {
            Some(anchor.run / 1_000_000)
        } else {
            time
        };
        if begins.zip(to).is_some_and(|(time, to)| time > to) {
            self.end = self.end.or(Some(place));
        }
        match (&mark, self.end) {
            (Mark::Run(anchor), None) => self.anchor = Some(anchor.clone()),
            (Mark::Run(anchor), Some(_)) => {
                return self.has_later_run |= self.anchor.as_ref().is_none_or(|own| own.run != anchor.run);
            }
            (Mark::Positions(Relation::Fixed, _), Some(_)) if self.has_later_run => {
                return self.is_pinned = true;
            }
            (Mark::Positions(Relation::Fixed, _), _) | (_, None) => {}
            (_, Some(_)) => return,
        }
        history.add_mark(place, mark);
    }
}
