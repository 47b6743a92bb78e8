//! Values as bytes: the RDB encoding of single values. The `rdb` crate builds files and DUMP payloads from it.

mod collections;
pub mod decode;
pub mod encode;
pub mod format;
mod long_string;
pub mod modules;
pub mod reader;
pub mod writer;
pub(crate) mod ziplist;
