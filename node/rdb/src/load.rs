//! Reads an RDB file incrementally: header, records, and the end with its checksum.
//!
//! The caller feeds bytes as they arrive and receives events: keys with their values, and other data of the
//! file. So the buffer only needs to hold the longest string of the file, whatever the size of the file or
//! full sync. The caller also decides how much to process before it does other work.

use std::fmt;

use base::SLOT_COUNT;
use store::Value;
use store::types::Limits;
use store::types::hash::Templates;
use store::types::stream::{Producers, read_producers};

use crate::crc64;
use crate::decode::{Decoded, Decoder};
use crate::format::{
    FROM_REDIS_8_10, PRODUCERS_FIELD, VERSION_REDIS_7_4, VERSION_VALKEY_MIN, Versions, newest_known, op,
};
use crate::indexes::of_redis;
use crate::modules::{ForeignType, ModuleId, SkippedData};
use crate::reader::{Read, ReadError, Reader};

const MAGIC_LEN: usize = 9;
/// The last version without a checksum.
const VERSION_WITHOUT_CHECKSUM: u16 = 4;
/// The buffer is compacted after this many bytes were read.
const COMPACT_BYTES: usize = 1024 * 1024;

/// A key of a file.
pub struct Key {
    /// The name of the key.
    pub key: Vec<u8>,
    /// The value. `None` for an empty collection, which cannot be stored in a key.
    pub value: Option<Value<'static>>,
    /// The expiry (Unix time in ms). It may be in the past.
    pub expire_ms: Option<u64>,
    /// Seconds since the last access.
    pub idle_s: Option<u64>,
    /// Access frequency.
    pub frequency: Option<u8>,
}

/// An item of a file.
pub enum Event {
    /// A name and a value with information about the file.
    Aux(Vec<u8>, Vec<u8>),
    /// The database number of the following keys.
    Database(u64),
    /// Number of keys, and of keys that expire.
    Sizes(u64, u64),
    /// The code of a function library.
    Function(Vec<u8>),
    /// Auxiliary data of this module. The data itself is skipped.
    ModuleData(ModuleId),
    /// The search indexes of Redis.
    Indexes(of_redis::Found),
    /// A key.
    Key(Key),
    /// The end of the file. Later bytes do not belong to it.
    End,
}

/// The reason why a file cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadError {
    /// The file does not start with the signature of an RDB file.
    Magic,
    /// The version is newer than the known ones.
    Version(u16),
    /// The data at this offset is malformed.
    Corrupt(u64, &'static str),
    /// This key has a type that this server does not have.
    Foreign(Vec<u8>, ForeignType),
    /// The checksum stored in the file differs from the checksum of the data.
    Checksum(u64, u64),
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadError::Magic => f.write_str("Wrong signature trying to load DB from file"),
            LoadError::Version(version) => {
                let newest = newest_known(*version);
                write!(f, "Can't handle RDB format version {version}, the newest known one is {newest}")
            }
            LoadError::Corrupt(offset, what) => {
                write!(f, "Internal error in RDB reading offset {offset}: {what}")
            }
            LoadError::Foreign(key, what) => {
                write!(f, "The key '{}' holds {what}, a type that does not exist here", key.escape_ascii())
            }
            LoadError::Checksum(expected, got) => {
                write!(f, "RDB CRC error: wrong checksum, expected ({expected:x}) but got ({got:x})")
            }
        }
    }
}

impl std::error::Error for LoadError {}

/// An incremental reader for one file.
pub struct Loader {
    buffer: Vec<u8>,
    /// Offset of the first unread byte in the buffer.
    at: usize,
    /// Number of bytes of the file that precede the buffer.
    before: u64,
    /// Minimum number of unread bytes needed to continue.
    needed: usize,
    state: State,
    earlier: Earlier,
    versions: Versions,
    version: u16,
    has_checksum: bool,
    checksum: u64,
}

/// What values need from earlier parts of the file.
#[derive(Default)]
struct Earlier {
    templates: Templates,
    /// Those of the next stream.
    producers: Option<Box<Producers>>,
}

enum State {
    Magic,
    /// Before the type of the next key. Holds what is known about that key so far.
    BeforeKey(Key),
    Value(Key, Box<Decoder>),
    /// Within data of modules. Holds what is known about the next key so far.
    Skipped(Key, SkippedData),
    /// Within the search indexes of Redis: the version of their format, and their bytes so far.
    Indexes(u16, Vec<u8>, SkippedData),
    Checksum,
    Done,
}

/// Result of reading one part.
enum Step {
    /// Continue in the same state.
    Same,
    Next(State),
    Event(Event, State),
    Version(u16),
    Checksum(u64),
}

impl Key {
    fn nothing() -> Key {
        Key { key: Vec::new(), value: None, expire_ms: None, idle_s: None, frequency: None }
    }
}

impl Loader {
    /// Creates a loader for the start of a file of one of these versions. The checksum is verified if `has_checksum`
    /// is set (`rdbchecksum`).
    pub fn new(has_checksum: bool, versions: Versions) -> Loader {
        Loader {
            buffer: Vec::new(),
            at: 0,
            before: 0,
            needed: MAGIC_LEN,
            state: State::Magic,
            earlier: Earlier::default(),
            versions,
            version: 0,
            has_checksum,
            checksum: 0,
        }
    }

    /// Adds the next bytes of the file.
    pub fn feed(&mut self, bytes: &[u8]) {
        if self.at == self.buffer.len() || self.at >= COMPACT_BYTES {
            self.before += self.at as u64;
            self.buffer.drain(..std::mem::take(&mut self.at));
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Number of bytes of the file that were read.
    pub fn position(&self) -> u64 {
        self.before + self.at as u64
    }

    /// The unread bytes. After [`Event::End`], they do not belong to the file.
    pub fn rest(&self) -> &[u8] {
        &self.buffer[self.at..]
    }

    /// Returns the next item of the file. Returns `None` if more bytes are needed, and after the end.
    ///
    /// # Errors
    /// [`LoadError`]. The file cannot be read any further then.
    pub fn next(&mut self, limits: &Limits) -> Result<Option<Event>, LoadError> {
        while !matches!(self.state, State::Done) && self.rest().len() >= self.needed {
            let mut reader = Reader::new(&self.buffer[self.at..]);
            let step = self.state.read(&mut self.earlier, &mut reader, self.version, limits);
            let read = reader.position();
            if self.has_checksum && !matches!(self.state, State::Checksum) {
                self.checksum = crc64::update(self.checksum, &self.buffer[self.at..self.at + read]);
            }
            self.at += read;
            match step {
                Ok(step) => {
                    self.needed = 1;
                    if let Some(event) = self.take(step)? {
                        return Ok(Some(event));
                    }
                }
                Err(ReadError::Incomplete(needed)) => self.needed = needed,
                Err(ReadError::Malformed(what)) if matches!(self.state, State::Magic) => {
                    debug_assert_eq!(what, BAD_MAGIC);
                    return Err(LoadError::Magic);
                }
                Err(ReadError::Malformed(what)) => return Err(LoadError::Corrupt(self.position(), what)),
                Err(ReadError::Foreign(what)) => {
                    return Err(LoadError::Foreign(self.state.take_key_name(), what));
                }
            }
        }
        Ok(None)
    }

    fn take(&mut self, step: Step) -> Result<Option<Event>, LoadError> {
        match step {
            Step::Same => Ok(None),
            Step::Version(version) if !self.versions.include(version) => Err(LoadError::Version(version)),
            Step::Version(version) => {
                self.version = version;
                self.state = State::BeforeKey(Key::nothing());
                Ok(None)
            }
            Step::Next(state) => {
                self.state = state;
                Ok(None)
            }
            Step::Event(event, state) => {
                self.state = state;
                Ok(Some(event))
            }
            Step::Checksum(told) if told != self.checksum && told != 0 && self.has_checksum => {
                Err(LoadError::Checksum(told, self.checksum))
            }
            Step::Checksum(_) => {
                self.state = State::Done;
                Ok(Some(Event::End))
            }
        }
    }
}

impl State {
    /// Reads the next part. If the bytes end within the part, rewinds the reader to its start.
    fn read(
        &mut self,
        earlier: &mut Earlier,
        reader: &mut Reader<'_>,
        version: u16,
        limits: &Limits,
    ) -> Read<Step> {
        let step = match self {
            State::Magic => read_magic(reader).map(Step::Version),
            State::BeforeKey(key) => read_between(key, earlier, version, reader),
            State::Skipped(key, data) => data.skip_part(reader).map(|is_last| match is_last {
                true => Step::Next(State::BeforeKey(std::mem::replace(key, Key::nothing()))),
                false => Step::Same,
            }),
            State::Indexes(version, bytes, data) => data.skip_part(reader).and_then(|is_last| {
                let len = reader.position();
                reader.rewind(0);
                bytes.extend_from_slice(reader.take(len)?);
                let event = is_last.then(|| Event::Indexes(of_redis::read_all(*version, bytes)));
                Ok(event.map_or(Step::Same, |event| Step::Event(event, State::BeforeKey(Key::nothing()))))
            }),
            State::Checksum => reader.array().map(|sum| Step::Checksum(u64::from_le_bytes(sum))),
            // The decoder itself rewinds to the start of an incomplete part. The complete parts before it stay read.
            State::Value(key, decoder) => return read_value(key, earlier, decoder, reader, limits),
            State::Done => return Ok(Step::Same),
        };
        if matches!(step, Err(ReadError::Incomplete(_))) {
            reader.rewind(0);
        }
        step
    }

    /// The name of the key whose value is being read.
    fn take_key_name(&mut self) -> Vec<u8> {
        match self {
            State::Value(key, _) => std::mem::take(&mut key.key),
            _ => Vec::new(),
        }
    }
}

const BAD_MAGIC: &str = "no RDB file";

/// Whether `bytes` start with the signature of an RDB file. Does not check the version.
pub fn begins_file(bytes: &[u8]) -> bool {
    bytes.starts_with(b"REDIS") || bytes.starts_with(b"VALKEY")
}

fn read_magic(reader: &mut Reader<'_>) -> Read<u16> {
    let magic = reader.take(MAGIC_LEN)?;
    let digits = magic.strip_prefix(b"REDIS").or_else(|| magic.strip_prefix(b"VALKEY"));
    let version = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    version.ok_or(ReadError::Malformed(BAD_MAGIC))
}

fn read_value(
    key: &mut Key,
    earlier: &mut Earlier,
    decoder: &mut Decoder,
    reader: &mut Reader<'_>,
    limits: &Limits,
) -> Read<Step> {
    key.value = match decoder.read_with(&earlier.templates, reader, limits)? {
        Decoded::Value(value) => Some(value),
        Decoded::Empty => None,
    };
    if let (Some(producers), Some(Value::Stream(stream))) = (earlier.producers.take(), &mut key.value) {
        stream.producers = Some(producers);
    }
    let key = std::mem::replace(key, Key::nothing());
    Ok(Step::Event(Event::Key(key), State::BeforeKey(Key::nothing())))
}

/// Reads an opcode between values, with its data, or the type and name of a key.
fn read_between(key: &mut Key, earlier: &mut Earlier, version: u16, reader: &mut Reader<'_>) -> Read<Step> {
    let between = |event: Event| Step::Event(event, State::BeforeKey(Key::nothing()));
    match reader.byte()? {
        op::EXPIRETIME => {
            let seconds = u32::from_le_bytes(reader.array()?);
            key.expire_ms = Some(u64::from(seconds) * 1000);
        }
        op::EXPIRETIME_MS => key.expire_ms = Some(u64::try_from(reader.millis()?).unwrap_or(0)),
        op::IDLE => key.idle_s = Some(reader.length()?),
        op::FREQ => key.frequency = Some(reader.byte()?),
        op::AUX => match (reader.text()?.into_vec(), reader.text()?.into_vec()) {
            (name, text) if name == PRODUCERS_FIELD => earlier.producers = read_producers(&text)?,
            (name, text) => return Ok(between(Event::Aux(name, text))),
        },
        op::HASH_TEMPLATE if FROM_REDIS_8_10.contains(&version) => earlier.templates.read(reader)?,
        op::KEY_NO_EVICT if FROM_REDIS_8_10.contains(&version) => {}
        op::SELECTDB => return Ok(between(Event::Database(reader.length()?))),
        op::RESIZEDB => return Ok(between(Event::Sizes(reader.length()?, reader.length()?))),
        op::FUNCTION2 => return Ok(between(Event::Function(reader.text()?.into_vec()))),
        op::SLOT_INFO if version >= VERSION_REDIS_7_4 => {
            for _slot_keys_expires in 0..3 {
                reader.length()?;
            }
        }
        op::SLOT_IMPORT if version >= VERSION_VALKEY_MIN => skip_slot_import(reader)?,
        op::KEY_META if version >= VERSION_REDIS_7_4 => {
            if let Some(data) = SkippedData::of_key(reader)? {
                let key = std::mem::replace(key, Key::nothing());
                return Ok(Step::Next(State::Skipped(key, data)));
            }
        }
        op::FUNCTION_PRE_GA => return Err(ReadError::Malformed("functions of a release candidate")),
        op::MODULE_AUX => {
            let (module, data) = SkippedData::auxiliary(reader)?;
            if let Some(version) = module.version_of(of_redis::MODULE) {
                return Ok(Step::Next(State::Indexes(version, Vec::new(), data)));
            }
            return Ok(Step::Event(Event::ModuleData(module), State::Skipped(Key::nothing(), data)));
        }
        op::EOF if version > VERSION_WITHOUT_CHECKSUM => return Ok(Step::Next(State::Checksum)),
        op::EOF => return Ok(Step::Event(Event::End, State::Done)),
        kind => {
            let decoder = Decoder::new(kind, version)?;
            let name = reader.text()?.into_vec();
            let key = Key { key: name, ..std::mem::replace(key, Key::nothing()) };
            return Ok(Step::Next(State::Value(key, Box::new(decoder))));
        }
    }
    Ok(Step::Same)
}

/// Skips information about slots that were being imported. Imports do not survive a restart.
fn skip_slot_import(reader: &mut Reader<'_>) -> Read<()> {
    reader.text()?;
    let ranges = reader.length()?;
    if ranges > SLOT_COUNT as u64 {
        return Err(ReadError::Malformed("more ranges than slots"));
    }
    // The first and last slot of each range.
    (0..2 * ranges).try_for_each(|_| reader.length().map(drop))
}
