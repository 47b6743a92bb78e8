//! The append-only file (AOF) without I/O: the format of its files and the order in which they are used.
//!
//! The log of a data set consists of several files: a base file (a snapshot) and incremental files with the commands
//! since. A small manifest lists them, so a rewrite finishes with one atomic replacement of the manifest (`manifest`).
//! An incremental file contains requests as a client sends them (`resp::write_command`), with annotations in between
//! (`reader`, `write`).
//!
//! Source: the files that Redis 7 and Valkey 8 and 9 write and accept.

#![forbid(unsafe_code)]

mod manifest;
mod reader;
mod write;

pub use manifest::{Entry, Format, Kind, Manifest, ManifestError};
pub use reader::{BadFormat, Found, Reader};
pub use write::write_timestamp;
