//! A row of the node table: everything this node knows about one node, itself included.

use std::fmt;

use base::NodeId;

use crate::config::Ports;
use crate::links::LinkId;
use crate::publish::ProcessId;
use crate::slot_set::SlotSet;
use crate::trunk::Transport;

/// The index of a node in the table. Valid until that node is removed; never keep it across calls.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct NodeIndex(pub(crate) u16);

/// The flags of a node, with the bit values of the wire format.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Flags(pub u16);

impl Flags {
    /// A master.
    pub const MASTER: Flags = Flags(1);
    /// A replica.
    pub const REPLICA: Flags = Flags(1 << 1);
    /// Possibly failing: this node cannot reach it.
    pub const PFAIL: Flags = Flags(1 << 2);
    /// Failed: a majority of the masters cannot reach it.
    pub const FAIL: Flags = Flags(1 << 3);
    /// This node itself.
    pub const MYSELF: Flags = Flags(1 << 4);
    /// The handshake is not complete; the ID is a temporary random one.
    pub const HANDSHAKE: Flags = Flags(1 << 5);
    /// The address is not known.
    pub const NOADDR: Flags = Flags(1 << 6);
    /// The first packet to this node must be a MEET.
    pub const MEET: Flags = Flags(1 << 7);
    /// A master that replicas may migrate to.
    pub const MIGRATE_TO: Flags = Flags(1 << 8);
    /// A replica that does not start a failover.
    pub const NOFAILOVER: Flags = Flags(1 << 9);
    /// Understands ping extensions.
    pub const EXTENSIONS: Flags = Flags(1 << 10);
    /// Understands light headers of published messages (Valkey 8).
    pub const LIGHT_HEADER: Flags = Flags(1 << 11);

    /// Whether any flag of `other` is set.
    pub const fn has(self, other: Flags) -> bool {
        self.0 & other.0 != 0
    }

    /// The union of both sets of flags.
    pub const fn with(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }

    /// These flags without those of `other`.
    pub const fn without(self, other: Flags) -> Flags {
        Flags(self.0 & !other.0)
    }

    /// Sets or clears all flags of `other`.
    pub fn set(&mut self, other: Flags, on: bool) {
        *self = if on { self.with(other) } else { self.without(other) };
    }
}

/// Flag names as in CLUSTER NODES and `nodes.conf`, in output order.
pub(crate) const FLAG_NAMES: [(Flags, &str); 8] = [
    (Flags::MYSELF, "myself"),
    (Flags::MASTER, "master"),
    (Flags::REPLICA, "slave"),
    (Flags::PFAIL, "fail?"),
    (Flags::FAIL, "fail"),
    (Flags::HANDSHAKE, "handshake"),
    (Flags::NOADDR, "noaddr"),
    (Flags::NOFAILOVER, "nofailover"),
];

impl fmt::Display for Flags {
    /// Comma-separated names as in CLUSTER NODES; `noflags` when there are none.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = FLAG_NAMES.iter().filter(|(flag, _)| self.has(*flag)).map(|(_, name)| *name);
        f.write_str(names.next().unwrap_or("noflags"))?;
        names.try_for_each(|name| write!(f, ",{name}"))
    }
}

impl fmt::Debug for Flags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Flags({self})")
    }
}

/// The address of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Address {
    /// IP address as text; empty when unknown.
    pub ip: String,
    /// Client and bus ports.
    pub ports: Ports,
}

/// A voting master's report that it cannot reach a node.
#[derive(Debug, Clone, Copy)]
#[repr(C, packed(2))] // There may be one for each voter and each node.
pub(crate) struct FailureReport {
    pub(crate) from: NodeIndex,
    pub(crate) at: u64,
}

/// What this node knows about a node. Times are in milliseconds since 1970; 0 means never.
#[derive(Debug)]
#[repr(C)] // What scans of the table and gossip read comes first, in few cache lines.
pub struct Node {
    /// Role and health.
    pub flags: Flags,
    /// Whether it is another core of this process.
    pub sibling: bool,
    /// Whether its last packet had [`crate::wire::own_flag::RINGMASTER`].
    pub is_ringmaster: bool,
    /// In a group: whether it is in the roster.
    pub(crate) has_seat: Option<bool>,
    /// Whether the heartbeat of its process stands in for its pongs (module `trunk::vouching`).
    pub(crate) is_vouched: bool,
    pub(crate) transport: Transport,
    /// Its master, if it is a replica and the master is known.
    pub master: Option<NodeIndex>,
    /// When the oldest unanswered ping was sent; 0 when no ping is unanswered.
    pub ping_sent: u64,
    /// When the last pong was received.
    pub pong_received: u64,
    /// When the last ping was sent that it has answered. It knows what this node has claimed until then.
    pub(crate) reached_at: u64,
    /// The link this node opened to it.
    pub link: Option<LinkId>,
    /// Slots it owns.
    pub slots: SlotSet,
    /// Node ID.
    pub id: NodeId,
    /// Ordered by reporter.
    pub(crate) reports: Vec<FailureReport>,
    /// Address and ports.
    pub address: Address,
    /// When the last data of any kind was received.
    pub data_received: u64,
    /// Shard ID, shared by a master and its replicas.
    pub shard_id: NodeId,
    /// Last config epoch the node announced (a master's own; see [`crate::Cluster::node_epoch`]).
    pub config_epoch: u64,
    /// Its replicas, ordered by ID.
    pub(crate) replicas: Vec<NodeIndex>,
    /// Announced host name, empty for none.
    pub hostname: String,
    /// Announced human name, empty for none.
    pub human_name: String,
    /// Address announced to IPv4 clients, empty for none.
    pub client_ipv4: String,
    /// Address announced to IPv6 clients, empty for none.
    pub client_ipv6: String,
    /// Announced availability zone, empty for none (Valkey 9).
    pub zone: String,
    /// When it was added to the table.
    pub created: u64,
    /// When it was flagged FAIL.
    pub fail_time: u64,
    /// This node's last vote for one of its replicas.
    pub(crate) vote: Option<Box<crate::voting::Vote>>,
    /// Since when it has had no working replica, although it should have one.
    pub orphaned_since: u64,
    /// The replication offset it last announced.
    pub offset: i64,
    /// When it announced that offset.
    pub(crate) offset_received: u64,
    /// The digest of its plan for a new cluster (module `formation`); 0 for none.
    pub(crate) plan: u64,
    /// The link this node accepted from it.
    pub inbound: Option<LinkId>,
    /// What fast failure detection has observed (module `fast_failure`).
    pub(crate) probe: crate::fast_failure::Probe,
    /// The number of that core.
    pub core: Option<u16>,
    /// The ID of its process, if that process has several cores.
    pub process: Option<ProcessId>,
    /// Whether a packet has come from it since its link was opened.
    pub(crate) has_sent_packet: bool,
    /// Whether its last packet had [`crate::wire::own_flag::UNREADY`].
    pub(crate) is_unready: bool,
    /// Whether it had [`crate::wire::message_flag::HIDES_OFFSET`].
    pub(crate) hides_offset: bool,
    /// See [`crate::wire::message_flag::UNRANKED_DATA`].
    pub(crate) has_unranked_data: bool,
    /// See [`crate::wire::message_flag::STORED`].
    pub(crate) stored: Option<crate::Stored>,
    /// See [`crate::Cluster::announced_position`].
    pub(crate) position: Option<crate::Position>,
    /// Whether a packet has come from it, and the last one lacked [`crate::wire::own_flag::KEEPS_SETS`].
    pub(crate) lacks_sets: bool,
    /// The [`crate::wire::revision`] in its last packet.
    pub(crate) revision: u8,
    /// Whether it is in a handshake that the operator, or a node with a proof, has asked for.
    pub(crate) is_introduced: bool,
    /// Whether a link to its address has begun with a challenge, and no pong has come since.
    pub(crate) is_behind_guard: bool,
    /// Whether the switch has been asked for it since it last had a link.
    pub(crate) is_wanted: bool,
    /// Whether its last packet had [`crate::wire::own_flag::DOUBTS`].
    pub(crate) has_doubts: bool,
    /// Whether only other nodes have told of its promotion.
    pub(crate) is_hearsay: bool,
    /// Whether its last packet had [`crate::wire::own_flag::STANDS`].
    pub(crate) stands: bool,
    /// See [`crate::wire::message_flag::OPEN_OFFERS`].
    pub(crate) has_open_offers: bool,
    /// Plain port announced to clients; 0 means the real one (Valkey 9).
    pub client_tcp_port: u16,
    /// TLS port announced to clients; 0 means the real one (Valkey 9).
    pub client_tls_port: u16,
    /// The password for other nodes that it last announced. Only Redis 8 has one.
    pub secret: Option<Box<NodeId>>,
}

impl Node {
    /// Creates a node of which only the ID and the flags are known. `shard_id` is random until the node announces its
    /// own.
    pub(crate) fn new(id: NodeId, shard_id: NodeId, flags: Flags, now: u64) -> Node {
        Node {
            id,
            shard_id,
            flags,
            config_epoch: 0,
            slots: SlotSet::default(),
            master: None,
            replicas: Vec::new(),
            address: Address::default(),
            hostname: String::new(),
            human_name: String::new(),
            client_ipv4: String::new(),
            client_ipv6: String::new(),
            client_tcp_port: 0,
            client_tls_port: 0,
            secret: None,
            zone: String::new(),
            created: now,
            ping_sent: 0,
            pong_received: 0,
            reached_at: 0,
            data_received: 0,
            fail_time: 0,
            vote: None,
            orphaned_since: 0,
            offset: 0,
            offset_received: 0,
            is_ringmaster: false,
            has_seat: None,
            is_vouched: false,
            transport: Transport::Unknown,
            is_wanted: false,
            plan: 0,
            link: None,
            inbound: None,
            sibling: false,
            core: None,
            process: None,
            has_sent_packet: false,
            is_unready: false,
            hides_offset: false,
            has_unranked_data: false,
            position: None,
            stored: None,
            lacks_sets: false,
            revision: 0,
            is_introduced: false,
            is_behind_guard: false,
            has_doubts: false,
            is_hearsay: false,
            stands: false,
            has_open_offers: false,
            reports: Vec::new(),
            probe: crate::fast_failure::Probe::default(),
        }
    }

    /// Whether it runs Ringmaster, or has not told since this node started. `nodes.conf` does not record that.
    pub fn may_be_ringmaster(&self) -> bool {
        self.is_ringmaster || !self.has_sent_packet
    }

    /// Whether it is a master.
    pub fn is_master(&self) -> bool {
        self.flags.has(Flags::MASTER)
    }

    /// Whether it is a replica.
    pub fn is_replica(&self) -> bool {
        self.flags.has(Flags::REPLICA)
    }

    /// Whether it may vote.
    pub fn is_voter(&self) -> bool {
        self.has_seat.unwrap_or_else(|| self.serves_slots())
    }

    /// Whether it is a master with at least one slot.
    pub fn serves_slots(&self) -> bool {
        self.is_master() && !self.slots.is_empty()
    }

    /// Whether it is a master with slots, or a replica.
    pub(crate) fn has_role(&self) -> bool {
        self.is_voter() || self.is_replica()
    }

    /// Whether it is flagged FAIL.
    pub fn is_failed(&self) -> bool {
        self.flags.has(Flags::FAIL)
    }

    /// Whether it is flagged FAIL or PFAIL.
    pub fn is_unreachable(&self) -> bool {
        self.flags.has(Flags::FAIL.with(Flags::PFAIL))
    }

    /// Whether its handshake is still in progress.
    pub fn in_handshake(&self) -> bool {
        self.flags.has(Flags::HANDSHAKE)
    }

    /// Whether periodic work has to look at it.
    pub(crate) fn is_watched(&self) -> bool {
        self.ping_sent != 0 || self.is_unreachable() || !(self.is_vouched || self.sibling || self.is_myself())
    }

    /// Whether it has failed and been replaced, and the switch will tell when it is back.
    pub(crate) fn is_written_off(&self) -> bool {
        self.is_failed()
            && self.slots.is_empty()
            && self.is_wanted
            && self.link.is_none()
            && self.inbound.is_none()
    }

    /// Whether it has an address, and is reachable or owns slots. A failed owner needs no address: a replica that has missed
    /// the FAIL packet depends on the reports.
    pub(crate) fn is_worth_gossip(&self) -> bool {
        let is_being_dialed = self.is_wanted && !self.is_unreachable();
        self.is_failed() && !self.slots.is_empty()
            || !self.flags.has(Flags::HANDSHAKE.with(Flags::NOADDR))
                && (self.link.is_some() || is_being_dialed || self.sibling || !self.slots.is_empty())
    }

    /// Whether this is the local node.
    pub fn is_myself(&self) -> bool {
        self.flags.has(Flags::MYSELF)
    }

    /// The port announced to clients, TLS or plain.
    pub fn client_port(&self, tls: bool) -> u16 {
        let announced = if tls { self.client_tls_port } else { self.client_tcp_port };
        if announced != 0 { announced } else { self.main_port(tls) }
    }

    /// The port on which it accepts clients and replicas, TLS or plain.
    pub fn main_port(&self, tls: bool) -> u16 {
        if tls { self.address.ports.tls } else { self.address.ports.tcp }
    }

    /// `ID (human name)`, the form used in log lines.
    pub fn label(&self) -> String {
        format!("{} ({})", self.id, self.human_name)
    }
}
