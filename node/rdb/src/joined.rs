//! One RDB file from the snapshots of several keyspaces.
//!
//! Each snapshot writes only [`Records`]. They may take turns at any boundary
//! ([`SnapshotOps::reach_boundary`](crate::SnapshotOps::reach_boundary)). [`Joined`] adds the header and the end.

use store::{DbIndex, EntryRef};

use crate::crc64;
use crate::file::{File, Record};
use crate::format::op;
use crate::snapshot::Format;
use crate::writer::Writer;

/// The records of a [`File`], without its header and its end.
pub struct Records(pub File);

impl Format for Records {
    type Progress = Record;
    type Checksum = ();

    fn begin(&mut self, _keys: u64, _expires: u64, out: &mut Writer) {
        self.select(0, out);
    }

    fn select(&self, db: DbIndex, out: &mut Writer) {
        self.0.select(db, out);
    }

    fn record(&self, entry: EntryRef<'_>, progress: &mut Record, limit: usize, out: &mut Writer) -> bool {
        self.0.record(entry, progress, limit, out)
    }

    fn end(&mut self, _out: &mut Writer) {}

    fn add_to(&self, _checksum: &mut (), _bytes: &[u8]) {}

    fn seal(&self, _checksum: &(), _out: &mut Vec<u8>) {}
}

/// A file that is being put together. It has the checksum so far, if one is wanted.
pub struct Joined(Option<u64>);

impl Joined {
    /// Appends the header of `file` to `out`. `keys` and `expires` count the keys of database 0, and those that expire.
    pub fn begin(mut file: File, keys: u64, expires: u64, out: &mut Vec<u8>) -> Joined {
        let (mut header, mut joined, start) =
            (Writer::new(false), Joined(file.checksum.then_some(0)), out.len());
        file.begin(keys, expires, &mut header);
        header.take(usize::MAX, out);
        joined.add(&out[start..]);
        joined
    }

    /// Notes the next bytes of the file.
    pub fn add(&mut self, bytes: &[u8]) {
        self.0 = self.0.map(|checksum| crc64::update(checksum, bytes));
    }

    /// Appends the end of the file to `out`.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        self.add(&[op::EOF]);
        out.push(op::EOF);
        out.extend_from_slice(&self.0.unwrap_or(0).to_le_bytes());
    }
}
