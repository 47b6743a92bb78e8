//! Reads and writes RDB files, one key at a time.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use rdb::format::{Family, Versions};
use rdb::load::{Event, LoadError, Loader};
use rdb::{Format, Usage, Writer};
use store::types::Limits;
use store::{DbIndex, Entry, Value};

use crate::Result;

/// Bytes per read and per write.
pub const STEP_BYTES: usize = 256 * 1024;

/// The message for an error with a file.
pub fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |e| format!("{}: {}.", path.display(), config::reason(&e))
}

/// Why a file cannot be read to its end.
pub enum Flaw {
    /// Its bytes have changed, or some are missing.
    Damage(String),
    /// It may be whole, but it is not for this program.
    Unknown(String),
}

impl Flaw {
    pub fn describe(&self, path: &Path) -> String {
        match self {
            Flaw::Damage(what) => format!("{} is damaged. {what}.", path.display()),
            Flaw::Unknown(what) => format!("{} cannot be read. {what}.", path.display()),
        }
    }
}

/// What a file has, up to its flaw.
#[derive(Default)]
pub struct Summary {
    pub aux: BTreeMap<String, String>,
    pub functions: Vec<Vec<u8>>,
    /// The commands that define its search indexes.
    pub indexes: Vec<Vec<Vec<u8>>>,
    /// A sentence about each index of Redis that these do not have in full.
    pub skipped: Vec<String>,
    pub keys: u64,
    /// The number of keys that it says it has, which may be that of one database.
    pub announced: u64,
    pub last_database: DbIndex,
    pub has_field_expiry: bool,
    /// Where it ends. An AOF may go on with commands.
    pub length: u64,
    pub flaw: Option<Flaw>,
}

/// Passes each key of the file at `path` to `visit`, with its database.
///
/// # Errors
/// That of a read or of `visit`. A flaw in the file is in the summary.
pub fn read(path: &Path, mut visit: impl FnMut(DbIndex, &Entry) -> Result<()>) -> Result<Summary> {
    let mut file = File::open(path).map_err(failed(path))?;
    let (mut loader, limits) = (Loader::new(true, Versions::Known), Limits::default());
    let (mut summary, mut database, mut buffer) = (Summary::default(), 0, vec![0; STEP_BYTES]);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    summary.flaw = loop {
        match loader.next(&limits) {
            Ok(None) => match file.read(&mut buffer).map_err(failed(path))? {
                0 => {
                    break Some(Flaw::Damage(format!(
                        "It ends too early, after offset {}",
                        loader.position()
                    )));
                }
                len => loader.feed(&buffer[..len]),
            },
            Ok(Some(Event::Aux(name, value))) if name == rdb::indexes::FIELD.as_bytes() => {
                match rdb::indexes::decode(&value) {
                    Ok(command) => summary.indexes.push(command),
                    Err(what) => break Some(Flaw::Damage(format!("In it, {what}"))),
                }
            }
            Ok(Some(Event::Aux(name, value))) => _ = summary.aux.insert(text(&name), text(&value)),
            Ok(Some(Event::Function(code))) => summary.functions.push(code),
            Ok(Some(Event::Sizes(keys, _))) => summary.announced = summary.announced.saturating_add(keys),
            Ok(Some(Event::Database(number))) => match DbIndex::try_from(number) {
                Ok(number) => database = number,
                Err(_) => break Some(Flaw::Damage(format!("It has a database {number}"))),
            },
            Ok(Some(Event::Key(key))) => {
                let Some(value) = key.value else { continue };
                summary.keys += 1;
                summary.last_database = summary.last_database.max(database);
                summary.has_field_expiry |=
                    matches!(&value, Value::Hash(hash) if hash.next_expiry().is_some());
                visit(database, &Entry::new(&key.key, value, key.expire_ms.map(|ms| ms.max(1))))?;
            }
            Ok(Some(Event::Indexes(found))) => {
                summary.indexes.extend(found.commands);
                summary.skipped.extend(found.skipped);
            }
            Ok(Some(Event::ModuleData(_))) => {}
            Ok(Some(Event::End)) => break None,
            Err(e @ (LoadError::Corrupt(..) | LoadError::Checksum(..))) => {
                break Some(Flaw::Damage(e.to_string()));
            }
            Err(e) => break Some(Flaw::Unknown(e.to_string())),
        }
    };
    Ok(Summary { length: loader.position(), ..summary })
}

/// The summary of the file at `path`.
pub fn summarize(path: &Path) -> Result<Summary> {
    read(path, |_, _| Ok(()))
}

/// An RDB file that is being written.
pub struct Output<'a> {
    file: &'a File,
    format: rdb::File,
    encoded: Writer,
    database: DbIndex,
    checksum: u64,
}

impl Output<'_> {
    /// Begins a file for the data of `summary`, with these auxiliary fields.
    pub fn begin<'a>(
        file: &'a File,
        family: Family,
        summary: &Summary,
        mut aux: Vec<(&'static str, Vec<u8>)>,
    ) -> Output<'a> {
        aux.extend(summary.indexes.iter().map(|command| rdb::indexes::encode(command)));
        let (version, functions) = (family.version(summary.has_field_expiry), &summary.functions);
        let functions = functions.iter().cloned().map(Into::into).collect();
        let mut format =
            rdb::File { version, aux, functions, usage: Usage::Unrecorded, now_ms: 0, checksum: true };
        let mut encoded = Writer::new(true);
        format.begin(summary.keys, 0, &mut encoded);
        Output { file, format, encoded, database: 0, checksum: 0 }
    }

    pub fn add(&mut self, database: DbIndex, entry: &Entry) -> io::Result<()> {
        if std::mem::replace(&mut self.database, database) != database {
            self.format.select(database, &mut self.encoded);
        }
        let (mut progress, mut is_done) = (Default::default(), false);
        while !is_done {
            is_done = self.format.record(entry.view(), &mut progress, STEP_BYTES, &mut self.encoded);
            self.write_down_to(STEP_BYTES)?;
        }
        Ok(())
    }

    fn write_down_to(&mut self, rest: usize) -> io::Result<()> {
        while self.encoded.len() > rest {
            let mut bytes = Vec::new();
            self.encoded.take(STEP_BYTES, &mut bytes);
            self.format.add_to(&mut self.checksum, &bytes);
            self.file.write_all(&bytes)?;
        }
        Ok(())
    }

    pub fn end(mut self) -> io::Result<()> {
        self.format.end(&mut self.encoded);
        self.write_down_to(0)?;
        let mut seal = Vec::new();
        self.format.seal(&self.checksum, &mut seal);
        self.file.write_all(&seal)
    }
}
