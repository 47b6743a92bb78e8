//! RDB files: a header, a record per key, and the end with a checksum.
//!
//! ```text
//! REDIS0010 | REDIS0012 | VALKEY080
//! [AUX name text]... [FUNCTION2 code]...
//! SELECTDB 0  RESIZEDB keys expires
//! [SELECTDB db] [EXPIRETIME_MS ms] [IDLE seconds | FREQ count] kind key value      a record
//! ...
//! EOF checksum
//! ```

use bytes::Bytes;
use store::types::stream::write_producers;
use store::{DbIndex, EntryRef};

use crate::crc64;
use crate::encode::{Encoder, kind_of};
use crate::format::{Family, VERSION_VALKEY_MIN, op};
use crate::snapshot::Format;
use crate::writer::Writer;

/// The auxiliary field of a backup of one node: the ranges of the slots of which it has all keys, such as `0-99 200-200`.
pub const WHOLE_SLOTS: &str = "whole-slots";

/// The auxiliary field of a saved file that says which save it belongs to.
pub const SAVED_SLOTS: &str = "saved-slots";

/// The auxiliary field with the ID of the replication stream that a snapshot belongs to.
pub const REPL_ID: &str = "repl-id";

/// The auxiliary field of a snapshot whose keys are not exactly those at its replication offset, so that no partial
/// resynchronization may build on it. It can follow the records.
pub const INEXACT: &str = "repl-inexact";

/// The usage information written for each key. Eviction continues with it after a load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// None.
    Unrecorded,
    /// Time since the last access (for LRU policies).
    Idle,
    /// Access frequency (for LFU policies).
    Frequency,
}

/// The format of RDB files and full syncs.
pub struct File {
    /// The version of the file: [`VERSION`](crate::format::VERSION), unless some value needs a newer one.
    pub version: u16,
    /// Names and values at the start of the file, in order.
    pub aux: Vec<(&'static str, Vec<u8>)>,
    /// The code of each function library.
    pub functions: Vec<Bytes>,
    /// Which usage information to write for each key.
    pub usage: Usage,
    /// Current time (Unix time in ms).
    pub now_ms: u64,
    /// Whether to write a checksum at the end (`rdbchecksum`) or 0.
    pub checksum: bool,
}

/// The first nine bytes of a file with this version.
pub fn magic(version: u16) -> String {
    if version >= VERSION_VALKEY_MIN { format!("VALKEY{version:03}") } else { format!("REDIS{version:04}") }
}

fn write_aux(name: &str, text: &[u8], out: &mut Writer) {
    out.byte(op::AUX);
    out.string(name.as_bytes());
    out.string(text);
}

impl Format for File {
    type Progress = Record;
    type Checksum = u64;

    fn begin(&mut self, keys: u64, expires: u64, out: &mut Writer) {
        out.raw(magic(self.version).as_bytes());
        self.aux.iter().for_each(|(name, text)| write_aux(name, text, out));
        for code in &self.functions {
            out.byte(op::FUNCTION2);
            out.blob(code);
        }
        self.select(0, out);
        out.byte(op::RESIZEDB);
        out.length(keys);
        out.length(expires);
    }

    fn select(&self, db: DbIndex, out: &mut Writer) {
        out.byte(op::SELECTDB);
        out.length(u64::from(db));
    }

    fn record(&self, entry: EntryRef<'_>, progress: &mut Record, limit: usize, out: &mut Writer) -> bool {
        if !progress.begun {
            progress.begun = true;
            progress.value = Encoder::new(Family::of(self.version));
            write_producers(entry, out);
            self.write_key(entry, out);
        }
        progress.value.step(entry, limit, out)
    }

    fn note_omission(&self, out: &mut Writer) {
        if self.aux.iter().any(|(name, _)| *name == REPL_ID) {
            write_aux(INEXACT, b"1", out);
        }
    }

    fn end(&mut self, out: &mut Writer) {
        out.byte(op::EOF);
    }

    fn add_to(&self, checksum: &mut u64, bytes: &[u8]) {
        if self.checksum {
            *checksum = crc64::update(*checksum, bytes);
        }
    }

    fn seal(&self, checksum: &u64, out: &mut Vec<u8>) {
        out.extend_from_slice(&checksum.to_le_bytes());
    }
}

/// The progress of writing a record.
#[derive(Default)]
pub struct Record {
    begun: bool,
    value: Encoder,
}

impl File {
    fn write_key(&self, entry: EntryRef<'_>, out: &mut Writer) {
        if let Some(at_ms) = entry.expire_at() {
            out.byte(op::EXPIRETIME_MS);
            out.millis(at_ms as i64);
        }
        match self.usage {
            Usage::Unrecorded => {}
            Usage::Idle => {
                out.byte(op::IDLE);
                out.length(idle_seconds(entry.clock(), self.now_ms));
            }
            Usage::Frequency => {
                out.byte(op::FREQ);
                out.byte(entry.clock() as u8);
            }
        }
        out.byte(kind_of(entry, Family::of(self.version)));
        out.string(entry.key());
    }
}

/// Seconds since the last access, from the LRU clock of a key: the low 24 bits of the Unix time in seconds.
fn idle_seconds(clock: u32, now_ms: u64) -> u64 {
    (now_ms / 1000).wrapping_sub(u64::from(clock)) & 0xFF_FFFF
}
