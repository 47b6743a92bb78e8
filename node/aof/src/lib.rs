//! The append-only file (AOF) without I/O: the format of its files and the order in which they are used.
//!
//! The log of a data set consists of several files: a base file (a snapshot) and incremental files with the commands
//! since. A small manifest lists them, so a rewrite finishes with one atomic replacement of the manifest (`manifest`).
//! An incremental file contains requests as a client sends them (`resp::write_command`), with annotations in between
//! (`reader`, `write`, `checksum`).
//!
//! The logs of the cores of one process refer to one another in annotations (`marks`). A start reads these (`scan`,
//! `history`)
//! and finds the latest state that all logs have reached together (`recovery`). Further annotations tell which
//! replication offset that is (`stream`).
//!
//! Source: the files that Redis 7 and Valkey 8 and 9 write and accept.

#![forbid(unsafe_code)]

mod checksum;
mod history;
mod manifest;
mod marks;
mod packed;
mod reader;
mod recovery;
mod scan;
mod stream;
mod write;

pub use checksum::{CHECKSUM_FOLLOWS, Checksum, NO_CHECKSUM};
pub use history::{History, Place};
pub use manifest::{Entry, Format, Kind, Manifest, ManifestError};
pub use marks::{Anchor, Mark, Relation, write_share};
pub use reader::{BadFormat, Found, Reader};
pub use recovery::{Member, Mismatch, Trust, recover};
pub use scan::{End, Item, check, checksum_at_cut, scan};
pub use stream::{Digest, LastMark, NO_STREAM_MARK, StreamMark, StreamPoint};
pub use write::{parse_timestamp, write_timestamp};
