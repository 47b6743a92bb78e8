//! The command table and the handlers of data commands.
//!
//! [`table`] has one row per command, with all its properties. The handler of a data command is a plain function: it
//! takes the arguments and a [`Ctx`], changes keys, writes a reply and reports its [`Effects`]. It runs to completion
//! on the core that owns the slot, without locks or awaits. Commands that need sockets, the configuration or the
//! cluster have their rows here too, but their code is in the server.

pub mod error;
pub mod glob;
pub mod table;

mod args;
mod ctx;
mod db;
mod effects;
mod expiry;
mod long_double;
mod long_reply;
mod replacements;
mod scan;
mod slot_keys;

mod bits;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod json;
mod list;
mod set;
mod sort;
mod stream;
mod string;
mod zset;

mod keyspace_commands;

pub use args::Args;
pub use ctx::{Ctx, Decoded, ExpiredKeys, Lfu, Origin, Settings};
pub use db::{AccessInfo, Db, Expire, free_entry, idle_seconds, lfu_counter};
pub use effects::{Block, Class, CommandResult, DatabaseChange, Effects, KeyEvent, OwnersPart, TimeoutReply};
pub use error::Error;
pub use generic::{ClusterScan, decode, other_database, propagate_value};
pub use json::set::fails_to_assign;
pub use long_reply::LongReply;
pub use scan::parse_cursor;
pub use sort::keys_of_patterns;
pub use stream::may_claim;
