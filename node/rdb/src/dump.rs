//! DUMP payloads: a single value.
//!
//! ```text
//! [kind][value][version: u16][checksum of all preceding bytes: u64]       little-endian
//! ```

use store::types::Limits;
use store::types::stream::{read_producers, write_producers};
use store::{EntryRef, Value};

use crate::crc64;
use crate::decode::{Decoded, Decoder};
use crate::encode::{Encoder, kind_of};
use crate::format::{
    FROM_REDIS_8_10, Family, PRODUCERS_FIELD, VERSION, VERSION_REDIS_7_4, VERSION_VALKEY_MIN, Versions, kind,
    op,
};
use crate::modules::{ForeignType, SkippedData};
use crate::reader::{Read, ReadError, Reader};
use crate::writer::Writer;

/// Size in bytes of version and checksum.
pub(crate) const FOOTER: usize = 2 + 8;

/// The reason why a payload is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpError {
    /// The version is unknown or the checksum is wrong.
    Footer,
    /// The value is malformed.
    Value,
    /// The value has a type that this server does not have.
    Foreign(ForeignType),
}

/// What to check of a payload besides its value.
#[derive(Debug, Clone, Copy, Default)]
pub struct Checks {
    /// The versions to accept.
    pub versions: Versions,
    /// Accept a wrong checksum. For tests with damaged payloads.
    pub skip_checksum: bool,
}

/// Creates the payload for the value of `entry`. If `compress` is set, strings are compressed.
pub fn dump(entry: EntryRef<'_>, compress: bool) -> Vec<u8> {
    dump_for(Family::default(), entry, compress)
}

/// Like [`dump`], for servers of this family.
pub fn dump_for(family: Family, entry: EntryRef<'_>, compress: bool) -> Vec<u8> {
    let mut dumper = Dumper::new(entry, compress, family);
    while !dumper.step(entry, usize::MAX) {}
    dumper.take_payload().chunks.concat()
}

/// The size in bytes of the value in an RDB file. It needs memory for only one chunk at a time.
pub fn encoded_len(family: Family, entry: EntryRef<'_>, compress: bool) -> usize {
    let (mut dumper, mut len) = (Dumper::new(entry, compress, family), 0);
    while !dumper.step(entry, CHUNK) {
        len += dumper.take_payload().len();
    }
    // A payload begins with the type.
    len + dumper.take_payload().len() - 1 - FOOTER
}

/// Minimum size in bytes of a full chunk.
const CHUNK: usize = 256 * 1024;

/// A payload in chunks. In a single buffer, a large payload would be copied repeatedly while it grows, and
/// each copy would cause a pause.
#[derive(Default)]
pub struct Payload {
    /// The chunks in order.
    pub chunks: Vec<Vec<u8>>,
}

impl Payload {
    /// Total size in bytes.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// Whether the payload has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The chunk to append to, with capacity for about `more` bytes if it is new.
    fn tail(&mut self, more: usize) -> &mut Vec<u8> {
        let full = |chunk: &Vec<u8>| chunk.len() >= CHUNK;
        if self.chunks.last().is_none_or(full) {
            // Most values are small and have a single chunk, which should not be larger than necessary.
            let room = if self.chunks.is_empty() { 0 } else { CHUNK + more.min(CHUNK) };
            self.chunks.push(Vec::with_capacity(room));
        }
        self.chunks.last_mut().expect("one was pushed")
    }
}

/// Creates a payload in several steps. The value must not change between them.
pub struct Dumper {
    encoder: Encoder,
    /// Encoded data that is not yet included in the payload and its checksum.
    encoded: Writer,
    is_encoded: bool,
    version: u16,
    payload: Payload,
    checksum: u64,
}

impl Dumper {
    /// Starts the payload for `entry`. If `compress` is set, strings are compressed.
    pub fn new(entry: EntryRef<'_>, compress: bool, family: Family) -> Dumper {
        let (mut encoded, kind) = (Writer::new(compress), kind_of(entry, family));
        encoded.byte(kind);
        let version = family.version(matches!(kind, kind::HASH_2 | kind::HASH_METADATA));
        let (encoder, payload) = (Encoder::new(family), Payload::default());
        Dumper { encoder, encoded, is_encoded: false, version, payload, checksum: 0 }
    }

    /// Adds about `limit` bytes. `entry` must be the same in all calls. Returns true when the payload is complete.
    pub fn step(&mut self, entry: EntryRef<'_>, limit: usize) -> bool {
        if !self.is_encoded
            && self.encoded.len() < limit
            && self.encoder.step(entry, limit, &mut self.encoded)
        {
            write_producers(entry, &mut self.encoded);
            self.is_encoded = true;
        }
        let tail = self.payload.tail(limit);
        let start = tail.len();
        self.encoded.take(limit, tail);
        let is_whole = self.is_encoded && self.encoded.is_empty();
        if is_whole {
            tail.extend_from_slice(&self.version.to_le_bytes());
        }
        self.checksum = crc64::update(self.checksum, &tail[start..]);
        if is_whole {
            tail.extend_from_slice(&self.checksum.to_le_bytes());
        }
        is_whole
    }

    /// Returns what the steps have added since the last call.
    pub fn take_payload(&mut self) -> Payload {
        std::mem::take(&mut self.payload)
    }
}

/// Appends version and checksum to the data of a payload.
pub(crate) fn finish(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64::update(0, &payload);
    payload.extend_from_slice(&checksum.to_le_bytes());
    payload
}

/// Checks version and checksum of a payload and returns the version.
///
/// # Errors
/// [`DumpError::Footer`].
pub fn check_footer(payload: &[u8], checks: Checks) -> Result<u16, DumpError> {
    let (covered, checksum) = payload.split_last_chunk().ok_or(DumpError::Footer)?;
    let (_, version) = covered.split_last_chunk().ok_or(DumpError::Footer)?;
    let version = u16::from_le_bytes(*version);
    // Since 8.4, Redis sends the keys of a slot migration without a checksum, and passes them on like that.
    let has_none = *checksum == [0; 8] && (VERSION_REDIS_7_4..VERSION_VALKEY_MIN).contains(&version);
    let is_intact =
        checks.skip_checksum || has_none || u64::from_le_bytes(*checksum) == crc64::update(0, covered);
    if checks.versions.include(version) && is_intact { Ok(version) } else { Err(DumpError::Footer) }
}

/// Whether Redis and Valkey of all supported versions accept the version of a payload.
pub fn is_read_by_all(payload: &[u8]) -> bool {
    payload.last_chunk::<FOOTER>().is_some_and(|footer| u16::from_le_bytes([footer[0], footer[1]]) <= VERSION)
}

/// Decodes the value of a payload.
///
/// # Errors
/// [`DumpError`].
pub fn restore(payload: &[u8], limits: &Limits) -> Result<Value<'static>, DumpError> {
    restore_with(payload, Checks::default(), limits)
}

/// Like [`restore`], with other checks.
///
/// # Errors
/// [`DumpError`].
pub fn restore_with(payload: &[u8], checks: Checks, limits: &Limits) -> Result<Value<'static>, DumpError> {
    let version = check_footer(payload, checks)?;
    let mut reader = Reader::new(&payload[..payload.len() - FOOTER]);
    match read_value(&mut reader, version, limits) {
        Ok(Decoded::Value(value)) if reader.left() == 0 => Ok(value),
        Err(ReadError::Foreign(what)) => Err(DumpError::Foreign(what)),
        _ => Err(DumpError::Value),
    }
}

fn read_value(reader: &mut Reader<'_>, version: u16, limits: &Limits) -> Read<Decoded> {
    let mut kind = reader.byte()?;
    if kind == op::KEY_NO_EVICT && FROM_REDIS_8_10.contains(&version) {
        kind = reader.byte()?;
    }
    if kind == op::KEY_META && Family::of(version) == Family::Redis {
        if let Some(mut data) = SkippedData::of_key(reader)? {
            while !data.skip_part(reader)? {}
        }
        kind = reader.byte()?;
    }
    let mut decoded = Decoder::new(kind, version)?.read(reader, limits)?;
    if let Decoded::Value(Value::Stream(stream)) = &mut decoded
        && reader.left() > 0
    {
        if reader.byte()? != op::AUX || reader.blob()? != PRODUCERS_FIELD {
            return Err(ReadError::Malformed("bytes after the value"));
        }
        stream.producers = read_producers(&reader.blob()?)?;
    }
    Ok(decoded)
}
