//! The annotations that tell at which offset of the replication stream of the process its logs end.
//!
//! ```text
//! #P:series id                   the next marks are of this series, and of this replication ID
//! #O:bytes changes ...           the bytes of commands since then, and the changes that this log has; then an offset
//!                                of the stream, with its database and its digest
//! #P:                            the marks before this one no longer count
//! ```
//!
//! The cores write side by side, so no core knows what the other logs have. Each counts its own *changes*, and the stream
//! keeps a *digest* of how many it has of each core. If the logs end with counts whose digest is that of a mark, they
//! have exactly the stream up to its offset. Counts can be compared only within a *series*, which ends with the process
//! and with the replication ID.

use std::io::Write;

use crate::{checksum, packed};

const SERIES: &[u8] = b"#P:";
const OFFSET: &[u8] = b"#O:";

/// Takes back the marks before it.
pub const NO_STREAM_MARK: &[u8] = b"#P:\r\n";

/// A place in the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamPoint {
    /// A random number.
    pub series: u64,
    /// The replication ID.
    pub id: [u8; 40],
    /// The replication offset.
    pub offset: u64,
    /// The database that is selected there.
    pub db: u64,
    /// The changes before it.
    pub digest: Digest,
}

/// Stands for a number of changes of each core: their sum, with another large factor for each core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// For no changes. It differs with the number of `cores`, so that a missing log shows.
    pub fn new(cores: usize) -> Digest {
        Digest(cores as u64)
    }

    /// Adds so many `changes` of `core`.
    pub fn add(&mut self, core: u16, changes: u64) {
        let mix = |bits: u64| (bits ^ bits >> 31).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = self.0.wrapping_add(changes.wrapping_mul(mix(mix(mix(u64::from(core) + 1))) | 1));
    }
}

/// What a log says after its last command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamMark {
    /// The changes in this log. The stream may not have had all of them at the `point`.
    pub changes: u64,
    /// The last point that the core knew.
    pub point: StreamPoint,
}

impl StreamMark {
    /// Appends its annotations. The file has so many `bytes` of commands since it has named the series, if it has.
    pub fn write(&self, bytes: Option<u64>, out: &mut Vec<u8>) {
        let StreamPoint { series, id, offset, db, digest } = self.point;
        if bytes.is_none() {
            out.extend_from_slice(SERIES);
            write!(out, "{series:x} {}\r\n", String::from_utf8_lossy(&id))
                .expect("a vector takes everything");
        }
        out.extend_from_slice(OFFSET);
        for number in [bytes.unwrap_or(0), self.changes, offset, db, digest.0] {
            packed::push(out, number);
        }
        out.extend_from_slice(b"\r\n");
    }

    /// The last point up to which the logs with these `marks`, one for each core, have the stream and nothing else.
    pub fn common_point(marks: &[StreamMark]) -> Option<StreamPoint> {
        let mut digest = Digest::new(marks.len());
        (0..).zip(marks).for_each(|(core, mark)| digest.add(core, mark.changes));
        let points = || marks.iter().map(|mark| mark.point);
        let last = points().filter(|point| point.digest == digest).max_by_key(|point| point.offset)?;
        points().all(|point| point.series == last.series).then_some(last)
    }
}

/// Finds the mark at the end of a log, while that is read.
#[derive(Debug, Default)]
pub struct LastMark {
    /// The last line of each kind, without its prefix.
    series: Vec<u8>,
    offset: Vec<u8>,
    /// The bytes of commands since the first of them. They show if a write was removed with its checksum.
    bytes: u64,
    has_unchecked_commands: bool,
    is_altered: bool,
}

impl LastMark {
    /// Notes that the next file begins. A base file has no checksums.
    pub fn begin_file(&mut self) {
        self.has_unchecked_commands = false;
    }

    /// Notes a command of `len` bytes.
    pub fn add_command(&mut self, len: usize) {
        self.bytes += len as u64;
        self.offset.clear();
        self.has_unchecked_commands = true;
    }

    /// Notes that the log does not give the data that its writer had.
    pub fn distrust(&mut self) {
        self.is_altered = true;
    }

    /// Notes an annotation.
    pub fn add_annotation(&mut self, line: &[u8]) {
        if let Some(text) = line.strip_prefix(SERIES) {
            self.is_altered |= self.parse().is_some_and(|(bytes, _)| bytes != self.bytes);
            self.bytes = 0;
            text.trim_ascii_end().clone_into(&mut self.series);
            self.offset.clear();
        } else if let Some(text) = line.strip_prefix(OFFSET) {
            text.trim_ascii_end().clone_into(&mut self.offset);
        } else if checksum::is_waiver(line) {
            // Whoever edits a log must waive a checksum.
            self.is_altered |= self.has_unchecked_commands;
        } else if line.starts_with(checksum::PREFIX) {
            self.has_unchecked_commands = false;
        }
    }

    /// The mark after the last command.
    pub fn get(&self) -> Option<StreamMark> {
        let (bytes, mark) = self.parse()?;
        (bytes == self.bytes && !self.is_altered && !self.has_unchecked_commands).then_some(mark)
    }

    fn parse(&self) -> Option<(u64, StreamMark)> {
        let (series, id) = str::from_utf8(&self.series).ok()?.split_once(' ')?;
        let (series, id) = (u64::from_str_radix(series, 16).ok()?, id.as_bytes().try_into().ok()?);
        let [bytes, changes, offset, db, digest] = packed::parse(&self.offset)?[..] else { return None };
        let point = StreamPoint { series, id, offset, db, digest: Digest(digest) };
        (offset < 1 << 62).then_some((bytes, StreamMark { changes, point }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mark of a log with so many `changes`, when the stream had `counts` of two cores.
    fn mark(changes: u64, counts: [u64; 2]) -> StreamMark {
        let mut digest = Digest::new(2);
        (0..).zip(counts).for_each(|(core, count)| digest.add(core, count));
        StreamMark {
            changes,
            point: StreamPoint { series: 7, id: [b'a'; 40], offset: counts.iter().sum(), db: 3, digest },
        }
    }

    #[test]
    fn logs_have_a_point_only_if_none_is_ahead_or_behind() {
        let offset = |marks: &[StreamMark]| StreamMark::common_point(marks).map(|point| point.offset);
        assert_eq!(offset(&[mark(2, [1, 0]), mark(3, [2, 3])]), Some(5));
        assert_eq!(offset(&[mark(1, [1, 0]), mark(3, [2, 3])]), None);
        assert_eq!(offset(&[mark(1, [1, 0]), mark(4, [2, 3])]), None);
        assert_eq!(offset(&[mark(2, [2, 0])]), None);
        let mut earlier = mark(2, [2, 0]);
        earlier.point.series = 6;
        assert_eq!(offset(&[earlier, mark(3, [2, 3])]), None);
    }

    #[test]
    fn a_mark_counts_only_at_the_end_of_an_unchanged_log() {
        let (mut log, last) = (Vec::new(), mark(1, [1, 0]));
        mark(0, [0, 0]).write(None, &mut log);
        log.extend(b"DEL\n#=1\nSET\n");
        last.write(Some(8), &mut log);
        let log = String::from_utf8(log).unwrap() + "#=2\n";
        let read = |log: &str| {
            let mut found = LastMark::default();
            log.split_inclusive('\n').for_each(|line| match line.starts_with('#') {
                true => found.add_annotation(line.as_bytes()),
                false => found.add_command(line.len()),
            });
            found.get()
        };
        assert_eq!(read(&log), Some(last));
        for (old, new) in [
            ("DEL\n#=1\n", ""),
            ("#=1\n", "#NOSUM\r\n"),
            ("#=2\n", ""),
            ("#=2", "SET\n#=2"),
            ("#=2", "#P:\n#=2"),
        ] {
            assert_eq!(read(&log.replace(old, new)), None, "{old} {new}");
        }
    }
}
