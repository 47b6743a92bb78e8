//! Types shared by all crates of the node: node IDs, hash slots, numbers as text, randomness, prefetching, and a
//! request to io_uring.
//!
//! This crate depends on no other crate of the project, does no I/O and keeps no state. A type belongs here
//! only if at least two other crates need it.

pub mod buffer_ring;
mod node_id;
pub mod number;
pub mod prefetch;
mod random;
mod slot;

pub use node_id::{NODE_ID_LEN, NodeId, ParseNodeIdError};
pub use random::Random;
pub use slot::{SLOT_COUNT, Slot, key_slot};
