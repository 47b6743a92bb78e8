//! Types shared by all crates of the node: node IDs, hash slots, numbers as text, randomness, prefetching, the
//! order of CPUs, copy-on-write containers, a request to io_uring, and the probe of the simulator.
//!
//! This crate depends on no other crate of the project, does no I/O and keeps no state but that probe. A type
//! belongs here only if at least two other crates need it.

pub mod buffer_ring;
pub mod cpus;
mod node_id;
pub mod number;
pub mod prefetch;
pub mod probe;
mod random;
pub mod shared;
mod slot;

pub use node_id::{NODE_ID_LEN, NodeId, ParseNodeIdError};
pub use random::Random;
pub use slot::{SLOT_COUNT, Slot, hash_tag, key_slot};
