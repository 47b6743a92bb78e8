//! Trunks: connections between two Ringmaster processes that all their cores share.
//!
//! A trunk stands for the links that each core of the dialing process would open to each core of the other one. It carries
//! the same packets, in the order in which each core has sent them, and a pong comes back on the trunk of its ping. So the
//! rules of the bus need not know of trunks.
//!
//! The trunks of a process belong to its [`Switch`], which the driver runs apart from the cores. A core gives it
//! [`Order`]s, and gets [`Notice`]s.
//!
//! - `frame`: the bytes on a trunk.
//! - `switch`: dialing, admission, the heartbeat, the way of each packet, and calls.
//! - `seats`: a core's links on the trunks.
//! - `outbox`: what a core sends on them.
//! - `vouching`: when the heartbeat of a process saves a core its pings.

pub mod frame;
mod outbox;
mod seats;
mod switch;
mod vouching;

use base::NodeId;

pub use self::frame::{Message, Pulse};
pub(crate) use self::outbox::Outbox;
pub(crate) use self::seats::{Transport, Trunk};
pub use self::switch::{Action, Caller, Failure, Settings, Switch};
use crate::access::Refusal;
use crate::links::LinkId;
use crate::publish::ProcessId;

/// The ID of a connection of the switch. It is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TrunkId(pub u64);

/// A node, and where a core expects its bus port.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Target {
    /// Its IP address.
    pub ip: String,
    /// Its ID.
    pub id: NodeId,
    /// Its bus port.
    pub port: u16,
}

/// From a core to the switch. An order shares no memory with its copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Order {
    /// Try to reach these nodes. The core repeats this while it needs them.
    Dial(Vec<Target>),
    /// The core is alive. The switch need not be woken for this.
    Report(Report),
    /// The core has a new node ID.
    Rename(NodeId),
    /// Send a packet on these links.
    Send(Vec<LinkId>, Vec<u8>),
    /// Send a published message to the processes of these trunks.
    Publish(Vec<TrunkId>, Message),
}

impl Order {
    /// Whether it must wait for `nodes.conf` like a packet. A report does, so that a core which cannot answer a ping is
    /// left out of the heartbeat.
    pub fn awaits_save(&self) -> bool {
        !matches!(self, Order::Dial(_))
    }
}

/// What a core tells the switch at each tick.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Report {
    pulse: Pulse,
    /// After this time without another report, the core counts as stuck.
    valid_until: u64,
    /// The trunks on which it has links.
    trunks: Vec<TrunkId>,
}

/// From the switch to cores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A trunk can carry packets.
    Opened(TrunkId, Ends),
    /// It has ended.
    Closed(TrunkId),
    /// A packet has come.
    Packet {
        /// Its trunk and its sender.
        link: LinkId,
        /// The first of the cores that get it.
        first: u16,
        /// The packet, as on the standard bus.
        bytes: Vec<u8>,
    },
    /// A process has answered a heartbeat.
    Heartbeat(TrunkId, Heartbeat),
    /// These nodes have got no trunk.
    Missed(Vec<Target>, Miss),
    /// The guard has refused the process at this IP address.
    Refused(String, Refusal),
    /// Published messages were dropped because of `cluster-link-sendbuf-limit`.
    Overflow,
}

impl Notice {
    /// Whether a core must be woken for it. If not, it takes the notice before its next tick.
    pub fn is_urgent(&self) -> bool {
        !matches!(self, Notice::Heartbeat(..))
    }

    /// About how many bytes it takes, if a core that is stuck can do without it.
    pub fn dispensable_size(&self) -> Option<usize> {
        let held = match self {
            Notice::Opened(..) | Notice::Closed(_) => return None,
            Notice::Packet { bytes, .. } => bytes.len(),
            Notice::Heartbeat(_, heartbeat) => size_of_val(&heartbeat.pulses[..]),
            Notice::Missed(targets, _) => size_of_val(&targets[..]),
            Notice::Refused(..) | Notice::Overflow => 0,
        };
        Some(size_of::<Notice>() + held)
    }
}

/// The ends of a trunk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Ends {
    is_inbound: bool,
    peer_ip: String,
    local_ip: String,
    /// The other process, with the node IDs of its cores.
    process: ProcessId,
    members: Vec<NodeId>,
}

/// The answer of a process for all its cores.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Heartbeat {
    /// When it was asked for.
    asked: u64,
    pulses: Vec<Pulse>,
    /// The bytes that wait to be sent to that process.
    backlog: usize,
}

/// Why a node has got no trunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Miss {
    /// No process listens there.
    Refused,
    /// The server there knows only the standard bus.
    Standard,
    /// The process there has no such node.
    Replaced,
    /// One end has not admitted the other.
    Guarded,
}
