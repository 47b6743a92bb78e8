//! JSON documents and their paths, as the JSON commands of Redis use them.
//!
//! Most documents are small, and are written and read whole. So a document is stored as its compact text, which takes
//! less memory than a tree and needs no work for a reply. Only an array or an object with a long text is stored as a
//! list of its children, so that a change of one child does not cost the time of all.
//!
//! - `parse`: makes the compact text. `text` finds its parts again. `cbor` reads the form of Redis 8.8.
//! - `node`: the stored form, and changes. [`Value`] reads both forms. `names` finds the children of an object.
//! - `number`, `write`: numbers, and text with indentation or in parts.
//! - [`path`]: finds values. `budget` limits what that may cost.

mod budget;
mod cbor;
mod names;
mod node;
mod number;
mod parse;
pub mod path;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod write;

use std::fmt;

pub use budget::Budget;
pub use cbor::text_of_cbor;
pub use node::{Container, Node, Place};
pub use number::Number;
pub use path::Path;
pub use text::{quote, unquote};
pub use value::{Kind, Value};
pub use write::{Layout, TextCursor};

/// The most arrays and objects that may be nested in one another, as in Redis.
pub const DEPTH_MAX: usize = 127;

/// The longest text of a document, in bytes.
pub const TEXT_MAX: usize = 512 << 20;

/// Why a text or a path is refused, as an error reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(pub String);

impl Error {
    /// A document would be nested more deeply than [`DEPTH_MAX`].
    pub fn too_deep() -> Error {
        Error("ERR recursion limit exceeded".into())
    }

    /// A text would be longer than [`TEXT_MAX`].
    pub fn too_long() -> Error {
        Error("ERR JSON text exceeds maximum allowed size (512MB)".into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}
