//! Replication without I/O: the state a master keeps for its replicas, and the protocol between them.
//!
//! Replication sends a stream of bytes, the commands that a master ran. A position in the stream is an offset. The
//! difficult part is bookkeeping: how far each replica is, which replication histories match, and what can be freed.
//! So this crate is plain state with bytes and randomness as arguments; the server does everything with sockets, keys
//! and clocks.
//!
//! An offset is the number of stream bytes before a position, and so the position of the next byte. PSYNC instead uses
//! the number of the next byte, counted from 1.
//!
//! Source: the behaviour of Redis 7 and Valkey 8 and 9 on the wire.

#![forbid(unsafe_code)]

mod backlog;
mod handshake;
mod history;
mod merge;
mod payload;

pub use backlog::Backlog;
pub use handshake::{Handshake, ReplicaInfo, SyncReply};
pub use history::{FullSyncReason, History, ID_LEN, Id};
pub use merge::{Merge, Ticket, Tie};
pub use payload::{Framing, SnapshotReceiver};
