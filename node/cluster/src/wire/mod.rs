//! The packets of the cluster bus, in the wire format of Redis 7 and Valkey 8 and 9.
//!
//! All numbers are big-endian. A packet starts with this header (offsets in bytes):
//!
//! ```text
//!    0 "RCmb"        4 total length u32     8 version u16 (1)    10 port u16
//!   12 type u16     14 gossip entries u16  16 current epoch u64  24 config epoch u64
//!   32 replication offset u64              40 sender's name (40)
//!   80 slots it or its master serves (2048, bit slot&7 of byte slot>>3)
//! 2128 its master's name (40, zeros: none) 2168 its IP (46, zeros: take the socket's)
//! 2214 ping extensions u16                2216 process (16, ours; zeros: none)
//! 2232 plan u64 (ours; 0: none)           2240 own flags u8 (ours)                 2241 unused (5)
//! 2246 second port u16 (TLS, or plain when the bus is TLS)      2248 bus port u16
//! 2250 flags u16    2252 state u8 (1: fail)  2253 message flags (3)  2256 body
//! ```
//!
//! A *light* packet (type with bit 15 set; Valkey 8) has only the first 16 bytes and then the body. It is sent only to
//! nodes that announced support for it. All input is untrusted: every length is checked before it is used, and any
//! mismatch is a [`WireError`], after which the link is closed.

mod body;
mod decode;
mod encode;
mod extension;

pub use body::{Body, GossipEntry, Heartbeat, HeartbeatKind};
pub use decode::{decode, frame_len};
pub use encode::encode;
pub use extension::Extension;

use std::fmt;

use base::NodeId;

use crate::node::Flags;
use crate::publish::ProcessId;
use crate::slot_set::SlotBits;

/// The number of bytes needed to determine the length of a packet.
pub const PREFIX_LEN: usize = 14;
/// The size of the full header in bytes.
pub const HEADER_LEN: usize = 2256;
/// The size of the light header in bytes.
pub const LIGHT_HEADER_LEN: usize = 16;
/// The size of a gossip entry in bytes.
pub const GOSSIP_LEN: usize = 104;
/// The longest accepted packet: the longest message Redis allows (512 MB), a channel name of the same length, and some
/// room.
pub const MAX_PACKET_LEN: usize = 2 * 512 * 1024 * 1024 + 64 * 1024;
/// The longest accepted ping: the most gossip entries its 16-bit count allows, and the same size again for extensions.
pub const MAX_PING_LEN: usize = HEADER_LEN + 2 * GOSSIP_LEN * u16::MAX as usize;

pub(crate) const VERSION: u16 = 1;
pub(crate) const LIGHT: u16 = 0x8000;
/// The offset of the process ID in the header.
pub(crate) const PROCESS_AT: usize = 2216;
/// The offset of the digest of a plan.
pub(crate) const PLAN_AT: usize = 2232;
/// The offset of the flags of [`own_flag`].
pub(crate) const OWN_FLAGS_AT: usize = 2240;
/// The offset of the [`revision`].
pub(crate) const REVISION_AT: usize = 2241;
/// The size of an IP address field in bytes.
pub(crate) const IP_LEN: usize = 46;

/// Packet types.
pub(crate) mod kind {
    pub const PING: u16 = 0;
    pub const PONG: u16 = 1;
    pub const MEET: u16 = 2;
    pub const FAIL: u16 = 3;
    pub const PUBLISH: u16 = 4;
    pub const AUTH_REQUEST: u16 = 5;
    pub const AUTH_ACK: u16 = 6;
    pub const UPDATE: u16 = 7;
    pub const MFSTART: u16 = 8;
    pub const MODULE: u16 = 9;
    pub const PUBLISH_SHARD: u16 = 10;
    /// A frame of a trunk. It never appears on the standard bus.
    pub const TRUNK: u16 = 0x7000;
}

/// Message flags (first byte).
pub mod message_flag {
    /// The sender has paused its clients for a manual failover.
    pub const PAUSED: u8 = 1;
    /// Vote even if the master is up (manual failover).
    pub const FORCE_ACK: u8 = 2;
    /// The sender supports ping extensions; they may follow the gossip.
    pub const EXTENSIONS: u8 = 4;
    /// Only from Ringmaster, whose own byte is full: see [`crate::Replication::hides_offset`].
    pub const HIDES_OFFSET: u8 = 128;
    /// Likewise: see [`crate::Cluster::unranked_data_loaded`].
    pub const UNRANKED_DATA: u8 = 64;
    /// Likewise: two bits for a [`crate::Stored`].
    pub const STORED: u8 = 48;
    /// Likewise: the sender may yet take slots whose keys its shard has imported.
    pub const OPEN_OFFERS: u8 = 8;
}

/// Flags in a byte that Redis and Valkey leave unused.
pub mod own_flag {
    /// The sender understands these flags, votes in several epochs at a time, and takes over when its master asks.
    pub const RINGMASTER: u8 = 1;
    /// PONG: the sender's master is late with an answer.
    pub const MASTER_LATE: u8 = 2;
    /// PONG: stands for a FAIL packet about each node in its gossip.
    pub const VERDICTS: u8 = 4;
    /// PONG: the sender will not take over from its master.
    pub const DECLINES: u8 = 8;
    /// With [`DECLINES`]: it would once it has caught up, or with [`STALE`] too, once it is in the in-sync set. With only
    /// [`STALE`]: the receiver is outside that set, and must answer first. It shares a bit that means nothing without gossip.
    pub const NOT_YET: u8 = VERDICTS;
    /// PONG: the sender has restarted with older data than this replica, which should take over. With [`DECLINES`]: the
    /// replica has no better data.
    pub const STALE: u8 = 16;
    /// The sender is a replica that would decline if its master asked it to take over now.
    pub const UNREADY: u8 = 32;
    /// With [`STALE`]: the sender has not even loaded a current append-only file. It shares a bit that only replicas use
    /// otherwise.
    pub const NO_AOF: u8 = UNREADY;
    /// Without [`STALE`]: the sender is a master that `cluster-role-balance restore` may replace. It shares that bit too.
    pub const STANDS_IN: u8 = UNREADY;
    /// The sender stores the in-sync sets of `synchronous-replication`, and follows them as a voter and as a replica.
    pub const KEEPS_SETS: u8 = 64;
    /// The sender is a replica that has asked for votes, and still counts them.
    pub const STANDS: u8 = 128;
    /// The sender is a master that does not claim some slots although it still has their keys. It shares a bit that only
    /// replicas use otherwise.
    pub const DOUBTS: u8 = STANDS;
    /// Vote request: the operator has ordered FORCE, so the in-sync set does not matter. It shares a bit that only a PONG
    /// uses otherwise.
    pub const FORCED: u8 = MASTER_LATE;
    /// MFSTART: the sender gives up after half the timeout. It shares that bit too.
    pub const OPTIONAL: u8 = MASTER_LATE;
}

/// What a node understands beyond its flags. Each revision includes the earlier ones. Redis and Valkey send 0.
pub mod revision {
    /// It tells whether it has keys of a slot.
    pub const SPLIT_SLOTS: u8 = 1;
    /// It answers a challenge (see [`crate::access`]).
    pub const PROOFS: u8 = 2;
    /// Its process accepts trunks (see [`crate::trunk`]).
    pub const TRUNKS: u8 = 3;
    /// Its process accepts calls.
    pub const CALLS: u8 = 4;
}

/// The packet header, which describes the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header<'a> {
    /// Client port: plain, or TLS when the bus is TLS.
    pub port: u16,
    /// The sender's current epoch.
    pub current_epoch: u64,
    /// Its config epoch; for a replica, that of its master.
    pub config_epoch: u64,
    /// Its replication offset.
    pub offset: u64,
    /// Its node ID.
    pub sender: NodeId,
    /// The slots it owns; for a replica, those of its master.
    pub slots: &'a SlotBits,
    /// Its master's node ID.
    pub master: Option<NodeId>,
    /// Its announced IP address; when empty, the receiver uses the address of the socket.
    pub ip: &'a str,
    /// The other client port (see `port`); 0 for none.
    pub second_port: u16,
    /// Bus port.
    pub bus_port: u16,
    /// Its flags.
    pub flags: Flags,
    /// Whether its cluster state is fail.
    pub state_fail: bool,
    /// The first byte of the message flags.
    pub message_flags: u8,
    /// The ID of its process if that has several nodes (Ringmaster only).
    pub process: Option<ProcessId>,
    /// The digest of its plan for a new cluster; 0 for none (Ringmaster only).
    pub plan: u64,
    /// The flags of [`own_flag`].
    pub own_flags: u8,
    /// Its [`revision`].
    pub revision: u8,
}

/// A complete packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Packet<'a> {
    /// With the full header.
    Full(Header<'a>, Body<'a>),
    /// With the light header.
    Light(Body<'a>),
}

/// Why a packet is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WireError {
    /// It does not start with `RCmb`.
    Signature,
    /// The protocol version is not supported.
    Version(u16),
    /// The length does not match the type or the contents.
    Length {
        /// The packet type.
        kind: u16,
        /// The length in the header.
        announced: usize,
        /// The expected length.
        expected: usize,
    },
    /// The type does not allow a light header.
    NotLight(u16),
    /// A node ID is invalid.
    NodeId,
    /// An address has no terminating zero.
    Text,
    /// The length of a ping extension is invalid.
    Extension {
        /// The type of the extension.
        kind: u16,
        /// Its length field.
        announced: usize,
    },
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WireError::Signature => f.write_str("bad signature"),
            WireError::Version(version) => write!(f, "unknown protocol version {version}"),
            WireError::Length { kind, announced, expected } => {
                write!(f, "packet of type {kind} has length {announced} but expected length {expected}")
            }
            WireError::NotLight(kind) => write!(f, "packet of type {kind} cannot have a light header"),
            WireError::NodeId => f.write_str("invalid node ID"),
            WireError::Text => f.write_str("invalid address"),
            WireError::Extension { kind, announced } => {
                write!(f, "ping extension {kind} with invalid length {announced}")
            }
        }
    }
}

impl std::error::Error for WireError {}
