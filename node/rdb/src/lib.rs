//! Redis's RDB format: single values, whole files, and snapshots of a keyspace that keeps changing.
//!
//! This crate does no I/O. It converts between bytes and values, and time is an argument.
//!
//! Each type of value encodes and decodes itself, so [`writer`], [`reader`], [`encode`], [`decode`], [`modules`] and
//! the constants of [`mod@format`] come from `store::serialize`. This crate adds what surrounds the values:
//! [`file`](mod@file) writes the header, records and end of a file, [`snapshot`] decides which keys to write and
//! when, and [`load`] reads files. [`dump`] handles the DUMP payloads of values, and [`functions`] those of function
//! libraries. All of them use the checksum [`crc64`]. [`indexes`] has the definitions of search indexes.

pub mod crc64;
pub mod dump;
pub mod file;
pub mod functions;
pub mod indexes;
pub mod joined;
pub mod load;
pub mod snapshot;

#[cfg(test)]
mod tests;

pub use file::{File, Usage};
pub use snapshot::{Format, Snapshot, SnapshotOps};
pub use store::serialize::{decode, encode, format, modules, reader, writer};
pub use writer::Writer;
