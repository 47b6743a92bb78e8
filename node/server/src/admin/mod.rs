//! Commands about the server as a whole.
//!
//! This subject has no state. It puts together what the others say about themselves, and passes changes on to them.
//!
//! - `report`: the commands whose replies are merged across cores, INFO among them.
//! - `info`, `memory`: the sections of INFO; MEMORY.
//! - `config`, `hotkeys`, `slot_stats`: CONFIG, HOTKEYS and CLUSTER SLOT-STATS.
//! - `debug`: the table of DEBUG. Most subcommands are in the `debug` module of their subject.
//! - `command`, `help`: COMMAND and the HELP subcommands, from the command table.
//! - `server`, `modules`: TIME, SHUTDOWN and LOLWUT; MODULE.

pub mod command;
pub mod config;
pub mod debug;
pub mod help;
pub mod hotkeys;
pub mod info;
pub mod memory;
pub mod modules;
pub mod report;
pub mod server;
pub mod slot_stats;
#[cfg(test)]
mod tests;
