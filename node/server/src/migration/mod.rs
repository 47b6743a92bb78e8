//! Moving slots and keys to other cores and other nodes.

pub mod atomic;
pub mod balance;
pub mod barrier;
pub mod barrier_state;
pub mod handover;
pub mod handover_message;
pub mod log;
pub mod migrate;
pub mod slot_keys;
