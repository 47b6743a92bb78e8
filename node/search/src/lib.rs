//! Indexes on the hashes and JSON documents of one core, and the queries on them.
//!
//! No command updates an index. The keyspace lists the keys that have changed, and [`Indexes::catch_up`] reads them
//! again. So an index is right after any change, whichever way that took.
//!
//! A search is a [`Job`] on each core, which works in small steps. [`Collector`] merges what the jobs find.
//!
//! - `schema`: what FT.CREATE defines. `catalog`: the indexes of a core. [`ledger`]: their versions in a cluster.
//! - `document`, `text`: read the fields of a key, and split text into words.
//! - `index`: the structures that find documents.
//! - `query`, `request`: the query language, and the options of FT.SEARCH.
//! - `hybrid`: FT.HYBRID, which is two searches.
//! - `job`: finds, scores and loads the documents of one core.
//! - `parts`: what cores and processes ask of each other, and the merging of their hits.
//! - `aggregate`, `results`, `info`: the steps of FT.AGGREGATE, and the replies.

/// An [`Error`] with a formatted text.
macro_rules! error {
    ($($text:tt)*) => { $crate::Error(format!($($text)*)) };
}

mod aggregate;
mod catalog;
mod document;
mod hybrid;
mod index;
mod info;
mod job;
pub mod ledger;
mod parts;
mod query;
mod request;
mod results;
mod scalar;
mod schema;
#[cfg(test)]
mod tests;
mod text;
mod words;

use std::fmt;

pub use aggregate::{PackedRows, Paging};
pub use catalog::{Indexes, is_alias};
pub use hybrid::Fusion;
pub use index::{Index, TagCursor};
pub use info::Summary;
pub use job::{Job, KeyFilter, Scope, Statistics};
pub use parts::{
    Fault, Merge, Opening, Order, Outcome, Question, Report, Split, Step, Task, View, Wire, Work,
};
pub use request::{OUT_OF_MEMORY, Request};
pub use results::{Collected, Collector, Results};
pub use schema::Definition;

/// A command as its words.
pub type Command = Vec<Vec<u8>>;

/// An error reply. As in Redis, most have no error code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error(pub String);

impl Error {
    /// Redis has this, and we do not.
    fn unsupported(what: impl fmt::Display) -> Error {
        error!("ERR {what} is not supported")
    }
}

impl From<json::Error> for Error {
    fn from(error: json::Error) -> Error {
        Error(error.0)
    }
}

type Result<T, E = Error> = std::result::Result<T, E>;

/// The beginning of a client's text, for an error.
pub fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(128)]).into_owned()
}
