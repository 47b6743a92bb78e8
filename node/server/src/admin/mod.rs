//! Commands about the server as a whole: INFO, CONFIG, DEBUG, MEMORY, COMMAND and others.

pub mod command;
pub mod config;
pub mod debug;
pub mod help;
pub mod info;
pub mod memory;
pub mod modules;
pub mod report;
pub mod server;
