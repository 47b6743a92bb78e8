//! Common helpers for tests of the whole system: server processes on free ports, and a client that returns replies
//! unchanged.
//!
//! A process is killed when its value is dropped. Tests wait for conditions, never for a fixed time.

mod client;
mod contents;
mod process;
mod skip;
mod status;

pub use client::{Client, Value, answers, encode};
pub use contents::{Contents, Stored, ask};
pub use process::{
    Process, binary, copy_folder, empty_peer, empty_peer_with, free_ports, has_io_uring, has_redis_8_8,
    memory_of, peer, peer_binary, peer_tool, peer_with_file, ringmaster, ringmaster_under,
    ringmaster_with_file, run, standalone_peer, wait_until,
};
pub use skip::unless_skipped;
