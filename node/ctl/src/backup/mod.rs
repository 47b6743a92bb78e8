//! A backup: a folder with RDB files, each of which counts for some slots.
//!
//! ```text
//! part-1.rdb ...   the snapshot of a master, or of a process that has all slots
//! backup.json      {"format": 1, "parts": [{"file": "part-1.rdb", "slots": "0-99 200-200", ...}], ...}
//! SHA256SUMS       for all these files, as sha256sum writes it
//! incomplete       exists until all of that is on disk
//! ```
//!
//! Slots may move while it is taken, so a file may have keys of other slots too. These are ignored.

mod export;
mod restore;
mod take;

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use base::{SLOT_COUNT, Slot, key_slot};
use cluster::SlotSet;
pub use export::export;
pub use restore::{is_restoring, restore};
use sha2::{Digest, Sha256};
use store::{DbIndex, Entry, ValueRef};
pub use take::take;

use crate::Result;
use crate::snapshot::{self, STEP_BYTES, Summary, failed};
use crate::survey::parse_slots;

const FORMAT: u64 = 1;
const INDEX: &str = "backup.json";
const SUMS: &str = "SHA256SUMS";
const INCOMPLETE: &str = "incomplete";

const PARTIAL: &str = "The backup was taken during a restore that had not ended, so it may lack keys.";

/// A backup whose files were all read, and are whole.
pub struct Backup {
    parts: Vec<(PathBuf, SlotSet)>,
    /// It is the same for each copy of the backup.
    id: String,
    /// That of the keys that count.
    pub summary: Summary,
    is_partial: bool,
    json_documents: u64,
    /// The memory that the keys of each slot take.
    sizes: Vec<u64>,
}

fn sha256(path: &Path) -> Result<String> {
    let (mut file, mut hash, mut buffer) =
        (File::open(path).map_err(failed(path))?, Sha256::new(), vec![0; STEP_BYTES]);
    loop {
        match file.read(&mut buffer).map_err(failed(path))? {
            0 => return Ok(hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()),
            len => hash.update(&buffer[..len]),
        }
    }
}

/// The name in the first line of a function library.
fn library_name(code: &[u8]) -> &[u8] {
    let first_line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
    first_line.split(u8::is_ascii_whitespace).find_map(|word| word.strip_prefix(b"name=")).unwrap_or(code)
}

impl Backup {
    /// Whether `folder` has a backup, or parts of one.
    pub fn is_in(folder: &Path) -> bool {
        [INDEX, INCOMPLETE, "part-1.rdb"].iter().any(|name| folder.join(name).exists())
    }

    /// Opens the folder of a backup, or an RDB file.
    pub fn open(path: &Path) -> Result<Backup> {
        let (parts, id) = match fs::metadata(path).map_err(failed(path))?.is_dir() {
            true => (verified_parts(path)?, sha256(&path.join(INDEX))?),
            false => (vec![(path.to_owned(), Slot::all().collect())], sha256(path)?),
        };
        let backup = Backup {
            parts,
            id,
            summary: Summary::default(),
            is_partial: false,
            json_documents: 0,
            sizes: Vec::new(),
        };
        let (mut json_documents, mut sizes) = (0, vec![0; SLOT_COUNT]);
        let (mut total, mut keys, mut is_partial) = (Summary::default(), 0, false);
        let summaries = backup.read(|_, entry| {
            is_partial |= entry.key() == restore::MARK.as_bytes();
            keys += 1;
            json_documents += u64::from(matches!(entry.view().value(), ValueRef::Json(_)));
            sizes[key_slot(entry.key()).index()] += entry.memory_usage() as u64;
            Ok(())
        });
        for part in summaries? {
            total.last_database = total.last_database.max(part.last_database);
            total.has_field_expiry |= part.has_field_expiry;
            part.skipped.iter().for_each(|what| say!("Warning: {what}"));
            for command in part.indexes {
                if total.indexes.iter().all(|known| known[..2] != command[..2]) {
                    total.indexes.push(command);
                }
            }
            for code in part.functions {
                match total.functions.iter().find(|known| library_name(known) == library_name(&code)) {
                    None => total.functions.push(code),
                    Some(known) if *known == code => {}
                    Some(_) => say!(
                        "The masters had different libraries {}. The first counts.",
                        library_name(&code).escape_ascii()
                    ),
                }
            }
        }
        Ok(Backup { summary: Summary { keys, ..total }, is_partial, json_documents, sizes, ..backup })
    }

    /// # Errors
    /// Its source did not have all keys. It may still be the best copy, so a command does its work first.
    pub fn check_complete(&self) -> Result<()> {
        if self.is_partial { Err(PARTIAL.to_owned()) } else { Ok(()) }
    }

    /// Passes each key that counts to `visit`. Returns the summaries of the files.
    fn read(&self, mut visit: impl FnMut(DbIndex, &Entry) -> Result<()>) -> Result<Vec<Summary>> {
        let read = |(path, slots): &(PathBuf, SlotSet)| {
            let summary =
                snapshot::read(path, |database, entry| match slots.contains(key_slot(entry.key())) {
                    true => visit(database, entry),
                    false => Ok(()),
                })?;
            match &summary.flaw {
                Some(flaw) => Err(flaw.describe(path)),
                None if summary.length < fs::metadata(path).map_err(failed(path))?.len() => {
                    Err(format!("{} goes on after the end of its snapshot. Is it an AOF?", path.display()))
                }
                None => Ok(summary),
            }
        };
        self.parts.iter().map(read).collect()
    }
}

/// The files that the backup in `folder` lists, with their slots.
fn verified_parts(folder: &Path) -> Result<Vec<(PathBuf, SlotSet)>> {
    if folder.join(INCOMPLETE).exists() {
        return Err(format!("The backup in {} was interrupted. Take it again.", folder.display()));
    }
    let present = |name: &str| {
        let missing = || format!("{} is not a complete backup: {name} is missing.", folder.display());
        Some(folder.join(name)).filter(|path| path.exists()).ok_or_else(missing)
    };
    let text = |path: PathBuf| {
        fs::read(&path).map(|it| String::from_utf8_lossy(&it).into_owned()).map_err(failed(&path))
    };
    let sums = text(present(SUMS)?)?;
    let verified = |name: &str| {
        let path = present(name)?;
        let sum = sha256(&path)?;
        let mut lines = sums.trim_start_matches('\u{feff}').lines();
        match lines.any(|line| line.split([' ', '*']).filter(|word| !word.is_empty()).eq([&sum[..], name])) {
            true => Ok(path),
            false => Err(format!(
                "{} is damaged: its checksum is not that in {SUMS}. Use another copy.",
                path.display()
            )),
        }
    };
    let index: serde_json::Value = serde_json::from_str(&text(verified(INDEX)?)?).unwrap_or_default();
    let unknown = || {
        format!("{} is not of format {FORMAT}. Use the version that wrote it.", folder.join(INDEX).display())
    };
    let part = |part: &serde_json::Value| {
        let slots = part["slots"].as_str().and_then(|text| parse_slots(text.split_whitespace()));
        let (name, slots) =
            part["file"].as_str().filter(|name| !name.contains('/')).zip(slots).ok_or_else(unknown)?;
        Ok((verified(name)?, slots))
    };
    let parts = index["parts"].as_array().filter(|_| index["format"] == FORMAT).ok_or_else(unknown)?;
    let parts: Vec<(PathBuf, SlotSet)> = parts.iter().map(part).collect::<Result<_>>()?;
    let slots = || parts.iter().flat_map(|(_, slots)| slots.iter());
    let has_each_once = slots().count() == SLOT_COUNT && slots().collect::<SlotSet>().len() == SLOT_COUNT;
    if has_each_once { Ok(parts) } else { Err(unknown()) }
}
