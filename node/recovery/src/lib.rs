//! What a start does with the files of a data directory. The server carries the plan out, and `ringmaster-ctl` reports it.
//!
//! - `plan`: all rules, in a function without I/O. Begin here.
//! - `directory`, `log`: the description that it gets, and how that is read.
//! - `new_run`: what a repair appends to the logs.
//! - `refusal`: the messages for the operator.
//! - `files`: the names of the files.
//! - `dumps`, `manifest`, `quick`: what an RDB file says about itself, the list of those of a save, and `nodes.conf.quick`.

#![forbid(unsafe_code)]

mod directory;
pub mod dumps;
mod files;
mod log;
pub mod manifest;
mod new_run;
mod plan;
pub mod quick;
mod refusal;
#[cfg(test)]
mod tests;

pub use directory::{Directory, Home, Role, boot_id};
pub use files::{DataFiles, Operation, TEMPORARY, entries, name_of};
pub use log::{DISK_ERROR, Log, TURNED_OFF, Tail, read_manifest, size_without_zeros};
pub use new_run::NewRun;
pub use plan::{Cut, Plan, Source, Step, plan};
pub use refusal::{Refusal, without_aof};
