//! Values as bytes: the RDB encoding, the commands of a rewritten append-only file, and the digest.
//!
//! Each type of value produces these itself, in its implementation of [`ValueType`](crate::ValueType). It writes with
//! a [`writer::Writer`], a [`rewrite::CommandBuilder`] or a [`digest::Digest`], and reads with a [`reader::Reader`].
//! [`encode::Encoder`], [`decode::Decoder`] and [`rewrite::Rewriter`] drive a value of any type through these steps.
//! The `rdb` crate builds files and DUMP payloads from the encoded values.

pub mod decode;
pub mod digest;
pub mod encode;
pub mod format;
mod long_string;
pub mod modules;
pub mod reader;
pub mod rewrite;
pub mod writer;
pub(crate) mod ziplist;
