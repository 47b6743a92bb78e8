//! `check` and `repair`: the files of a server, read without it.
//!
//! Both make the same examination. It lists faults, and the changes that would mend them.
//!
//! - `directory`: whether the files of all cores are of one state.
//! - `mend`: the changes.

mod directory;
mod mend;

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use cluster::{Cluster, Random};
use mend::Change;
use recovery::{Tail, entries, name_of, quick};

use crate::Result;
use crate::backup::Backup;
use crate::cli::Consent;
use crate::console::{self, counted, some_of};
use crate::snapshot::{self, Flaw, STEP_BYTES, Summary, failed};
use crate::survey::Line;

/// The result of an examination.
#[derive(Default)]
struct Findings {
    /// What is wrong, if `changes` mend it.
    faults: Vec<String>,
    /// What is wrong beyond repair.
    losses: Vec<String>,
    /// What is wrong with the snapshots beside an AOF that may be off. It does not prevent a repair.
    remarks: Vec<String>,
    /// This program holds the locks of the server.
    is_stopped: bool,
    changes: Vec<Change>,
    /// The addresses of the other nodes in the shards of these files.
    copies: Vec<String>,
    /// The number of files that were read.
    files: usize,
}

pub fn check(path: &Path) -> Result<u8> {
    if Backup::is_in(path) {
        let backup = Backup::open(path)?;
        backup.check_complete()?;
        console::report("keys", backup.summary.keys);
        say!("OK: the backup is complete, with {}.", counted(backup.summary.keys, "key"));
        return Ok(0);
    }
    let mut findings = examine(path, None, false)?;
    findings.losses.append(&mut findings.remarks);
    findings.report();
    findings.faults.iter().chain(&findings.losses).for_each(|fault| say!("DAMAGED: {fault}"));
    match (&findings.faults[..], &findings.losses[..]) {
        ([], []) => say!("OK: {} without damage.", counted(findings.files, "file")),
        (_, []) => say!(
            "Use a replica or a backup if you have one. Otherwise stop the server, and run 'ringmaster-ctl repair'."
        ),
        _ => say!("Use a replica or a backup."),
    }
    Ok(u8::from(findings.faults.len() + findings.losses.len() > 0))
}

pub fn repair(path: &Path, to: Option<u64>, consent: Consent) -> Result<()> {
    if Backup::is_in(path) {
        return Err(
            "A backup cannot be repaired in place. Copy one of its RDB files elsewhere, and repair that."
                .to_owned(),
        );
    }
    let _locks = lock(path)?;
    let findings = examine(path, to, true)?;
    findings.report();
    let Findings { faults, losses, changes, copies, .. } = findings;
    if !losses.is_empty() {
        return Err(format!("{}\nNothing was changed.", losses.join("\n")));
    }
    if changes.is_empty() {
        say!("Nothing to do.");
        return Ok(());
    }
    faults.iter().for_each(|fault| say!("DAMAGED: {fault}"));
    say!("Plan:");
    changes.iter().filter_map(Change::describe).for_each(|line| say!("  {line}"));
    if !copies.is_empty() {
        say!(
            "These nodes have copies of the data: {}. A master among them overwrites the result, and a replica copies it.",
            some_of(&copies)
        );
        say!(
            "{}",
            match to {
                Some(_) =>
                    "Stop them, and take their directories back to the same time before you start any server.",
                None => "If one of them has better data, let it take over instead.",
            }
        );
    }
    if console::agrees(consent)? {
        changes
            .iter()
            .try_for_each(Change::make)
            .map_err(|why| format!("{why}\nRun the same command again to go on."))?;
        say!("Done.");
    }
    Ok(())
}

/// The folders of the cores in a data directory. That is the directory itself if there is one core.
fn homes(folder: &Path) -> Vec<PathBuf> {
    let port = |path: &PathBuf| name_of(path).parse::<u16>().ok();
    let is_data =
        |path: PathBuf| ![".lock", ".tmp", "unfinished"].iter().any(|end| name_of(&path).ends_with(end));
    let is_home = |path: &PathBuf| port(path).is_some() && entries(path).any(is_data);
    let mut homes = Vec::from_iter(entries(folder).filter(is_home));
    homes.sort_by_key(port);
    // After a change to one core, its former folder may remain.
    let has_state = |folder: &Path| entries(folder).any(|path| is_state(&path));
    let has_moved = has_state(folder) && !homes.iter().any(|home| has_state(home));
    if homes.is_empty() || has_moved { vec![folder.to_owned()] } else { homes }
}

/// Takes the locks that a server holds while it uses `path`.
fn lock(path: &Path) -> Result<Vec<File>> {
    let path = path.canonicalize().map_err(failed(path))?;
    let below = if path.is_dir() { homes(&path) } else { Vec::new() };
    let folders = path
        .ancestors()
        .skip(1)
        .take(if path.is_dir() { 1 } else { 2 })
        .chain(below.iter().map(PathBuf::as_path));
    let files = folders.flat_map(entries);
    let lock = |path: PathBuf| {
        let file = File::open(&path).map_err(failed(&path))?;
        match file.try_lock() {
            Err(fs::TryLockError::WouldBlock) => {
                Err(format!("A server is running in {}. Stop it first.", path.with_file_name("").display()))
            }
            _ => Ok(file),
        }
    };
    files
        .filter(|path| {
            name_of(path).ends_with(".lock")
                && path.with_extension("").is_file()
                && is_state(&path.with_extension(""))
        })
        .map(lock)
        .collect()
}

/// The first bytes of a file; none if it cannot be read.
fn beginning(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|file| file.take(64).read_to_end(&mut bytes));
    bytes
}

/// Whether it is a cluster configuration file, whatever `cluster-config-file` is.
fn is_state(path: &Path) -> bool {
    let begins_with_id = || {
        beginning(path)
            .get(..41)
            .is_some_and(|it| it[..40].iter().all(u8::is_ascii_hexdigit) && it[40] == b' ')
    };
    name_of(path) == "nodes.conf" || path.with_added_extension("lock").exists() && begins_with_id()
}

fn is_snapshot(path: &Path) -> bool {
    let name = name_of(path);
    !name.contains(".kept-") && (name.ends_with(".rdb") || name.contains(".rdb.moved-"))
}

/// The RDB files of several cores have a manifest too.
fn is_manifest(path: &Path) -> bool {
    name_of(path)
        .strip_suffix(".manifest")
        .is_some_and(|name| !name.ends_with(".rdb") && !name.starts_with("temp-"))
        && !beginning(path).starts_with(b"core ")
}

fn manifest_in(folder: &Path) -> Option<PathBuf> {
    entries(folder).find(|path| is_manifest(path))
}

fn new_state() -> Cluster {
    Cluster::new(cluster::Config::default(), Random::from_number(1), 0)
}

fn examine(path: &Path, to: Option<u64>, is_stopped: bool) -> Result<Findings> {
    let mut findings = Findings { is_stopped, ..Findings::default() };
    let is_folder = File::open(path).map(|_| path.is_dir()).map_err(failed(path))?;
    let manifest = if is_folder { manifest_in(path) } else { is_manifest(path).then(|| path.to_owned()) };
    if let Some(manifest) = manifest {
        findings.add_aof(manifest, to)?;
    } else if is_folder {
        findings.add_directory(path, to)?;
    } else if to.is_some() {
        return Err("--to needs a data directory, or the manifest of an AOF.".to_owned());
    } else if is_state(path) {
        findings.add_state(path)?;
    } else {
        findings.add_file(path, true)?;
    }
    match findings.files + findings.losses.len() {
        0 => Err(format!("{} has no RDB file, AOF or nodes.conf.", path.display())),
        _ => Ok(findings),
    }
}

impl Findings {
    fn report(&self) {
        console::report("files", self.files);
        console::report("repairable", &self.faults[..]);
        console::report("beyond_repair", &self.losses[..]);
        console::report("plan", Vec::from_iter(self.changes.iter().filter_map(Change::describe)));
    }

    /// Reads a cluster configuration file, with the changes that a crash has left beside it.
    fn add_state(&mut self, path: &Path) -> Result<Cluster> {
        self.files += 1;
        // A running server may remove the changes at any time.
        let text = match quick::newest(path).ok().flatten() {
            Some((text, _)) => text,
            None => config::read_text(path).map_err(|e| format!("{}: {e}.", path.display()))?,
        };
        // A server takes an empty file for none.
        if text.is_empty() {
            return Ok(new_state());
        }
        let state = Cluster::load(&text, cluster::Config::default(), Random::from_number(1), 0);
        let state = state.inspect_err(|e| self.losses.push(format!("{}: {e}", path.display())));
        let lines = Line::parse_all(&text);
        let head = |line: &Line| line.master.clone().unwrap_or_else(|| line.id.clone());
        let own = lines.iter().find(|line| line.is_myself).map(head);
        let copies = lines.iter().filter(|line| !line.is_myself && Some(head(line)) == own);
        self.copies.extend(copies.map(|line| line.address.to_string()));
        Ok(state.unwrap_or_else(|_| new_state()))
    }

    /// Reads an RDB file or an AOF, which may begin with a snapshot. It `may_shrink` if no other file depends on it.
    fn add_file(&mut self, path: &Path, may_shrink: bool) -> Result<Summary> {
        self.files += 1;
        let is_rdb = rdb::load::begins_file(&beginning(path)) || is_snapshot(path);
        let mut summary = if is_rdb { snapshot::summarize(path)? } else { Summary::default() };
        let size = fs::metadata(path).map_err(failed(path))?.len();
        let (fault, change) = match &summary.flaw {
            Some(flaw @ Flaw::Damage(_)) => {
                let change = Change::Salvage {
                    path: path.to_owned(),
                    keys: summary.keys,
                    announced: summary.announced,
                };
                (flaw.describe(path), (summary.keys > 0).then_some(change))
            }
            Some(flaw) => (flaw.describe(path), None),
            // The server reads on after the snapshot of a base file.
            None if is_snapshot(path) && !name_of(path).ends_with(".base.rdb") => return Ok(summary),
            None => {
                let mut time = None;
                let file = File::open(path).map_err(failed(path))?;
                let end = aof::scan(file, summary.length..u64::MAX, STEP_BYTES, |item| {
                    if let aof::Item::Annotation { line, .. } = item {
                        time = time.or(aof::parse_timestamp(line));
                    }
                })
                .map_err(failed(path))?;
                time.into_iter()
                    .for_each(|time| _ = summary.aux.entry("ctime".to_owned()).or_insert(time.to_string()));
                if end.valid == size {
                    let loss = || format!("{} is truncated.{}", path.display(), end.describe_checksum());
                    self.losses.extend(end.lacks_checksum.then(loss));
                    return Ok(summary);
                }
                // Otherwise it may be any kind of file.
                let change = (end.valid > 0 || end.bad_checksum.is_some()).then(|| Change::Cut {
                    path: path.to_owned(),
                    length: end.valid,
                    size,
                });
                (Tail { path: path.to_owned(), end, size, is_last: true }.summary(), change)
            }
        };
        match change.filter(|_| may_shrink) {
            Some(change) => {
                self.faults.push(fault);
                self.changes.extend([Change::Keep { path: path.to_owned() }, change]);
            }
            None => self.losses.push(fault),
        }
        Ok(summary)
    }
}
