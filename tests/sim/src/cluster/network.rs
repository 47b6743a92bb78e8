//! Connections with the guarantees of TCP and no others.
//!
//! Data sent in one direction arrives in order or not at all. Directions and connections are independent of each other.
//! A partition delays data until it ends, because the sender's kernel retries. A crashed process sends a FIN to its
//! peers, a crashed host sends nothing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use cluster::trunk::TrunkId;
use cluster::{LinkId, Random};
use foldhash::HashMap;

/// The number of a connection.
pub type ConnId = u64;

/// Whose end of a connection it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Socket {
    /// That of a node.
    Link(LinkId),
    /// That of a switch. It is listed with the first core of its process.
    Trunk(TrunkId),
}

/// One end of a connection.
#[derive(Debug, Clone, Copy)]
pub struct End {
    /// The index of its node.
    pub node: usize,
    /// The generation of that node's process.
    pub life: u32,
    /// The node's own ID for the link, once it has one.
    pub link: Option<Socket>,
    /// Whether this end is open.
    pub open: bool,
}

/// An item sent over a connection.
#[derive(Debug, Clone)]
pub enum Segment {
    /// Packet data.
    Data(Bytes),
    /// The other end has closed the connection.
    Fin,
    /// The place of a parcel that is sent again after a partition.
    Resent,
}

/// A connection. End 0 opened it.
#[derive(Debug)]
pub struct Conn {
    /// Both ends.
    pub ends: [End; 2],
    /// The arrival time of the last parcel, by receiving end.
    last_arrival: [u64; 2],
}

/// The current quality of the network.
#[derive(Debug, Clone, Copy)]
pub struct Conditions {
    /// Minimum delay, ms.
    pub delay_ms: u64,
    /// Maximum additional random delay, ms.
    pub jitter_ms: u64,
    /// One in this many parcels is lost and retransmitted by TCP.
    pub loss_one_in: u64,
}

/// Normal conditions.
pub const NORMAL: Conditions = Conditions { delay_ms: 1, jitter_ms: 3, loss_one_in: 1000 };

/// All connections and partitions.
#[derive(Debug)]
pub struct Network {
    /// The connections that are open at one end at least.
    pub conns: HashMap<ConnId, Box<Conn>>,
    /// Parcels delayed by a partition, by connection and receiving end.
    pub stalled: BTreeMap<(ConnId, usize), Vec<Segment>>,
    /// The same after the partition, with those that have come since. Each [`Segment::Resent`] stands for one.
    pub resent: BTreeMap<(ConnId, usize), VecDeque<Segment>>,
    next: ConnId,
    /// `blocked[a][b]`: no data gets from host `a` to host `b`.
    blocked: Vec<Vec<bool>>,
    /// The current quality.
    pub weather: Conditions,
    /// How many times data was sent.
    pub sends: u64,
    /// How many bytes that were.
    pub bytes: u64,
}

impl Network {
    /// Creates a network in which all hosts can reach each other.
    pub fn new(hosts: usize) -> Network {
        Network {
            conns: HashMap::default(),
            stalled: BTreeMap::new(),
            resent: BTreeMap::new(),
            next: 0,
            blocked: vec![vec![false; hosts]; hosts],
            weather: NORMAL,
            sends: 0,
            bytes: 0,
        }
    }

    /// Whether data gets from one host to the other.
    pub fn passes(&self, from: usize, to: usize) -> bool {
        !self.blocked[from][to]
    }

    /// Whether two hosts can communicate in both directions.
    pub fn connected(&self, a: usize, b: usize) -> bool {
        self.passes(a, b) && self.passes(b, a)
    }

    /// Blocks or unblocks one direction.
    pub fn set_blocked(&mut self, from: usize, to: usize, blocked: bool) {
        if from != to {
            self.blocked[from][to] = blocked;
        }
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.blocked.iter_mut().for_each(|row| row.fill(false));
    }

    /// Creates a connection from the first end to the second.
    pub fn open(&mut self, from: End, to: End) -> ConnId {
        self.next += 1;
        self.conns.insert(self.next, Box::new(Conn { ends: [from, to], last_arrival: [0; 2] }));
        self.next
    }

    /// How many connections were attempted.
    pub fn attempts(&self) -> u64 {
        self.next
    }

    /// All connections, oldest first.
    pub fn ids(&self) -> Vec<ConnId> {
        let mut ids: Vec<ConnId> = self.conns.keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// A random delay for one parcel.
    pub fn trip_ms(&self, random: &mut Random) -> u64 {
        let weather = self.weather;
        let mut delay = weather.delay_ms + random.below(weather.jitter_ms + 1);
        if random.one_in(weather.loss_one_in) {
            delay += 200 + random.below(800); // retransmission timeout
        }
        delay
    }

    /// The arrival time of a parcel that is sent now to end `to`. Never earlier than that of a previous one.
    pub fn arrival(&mut self, conn: ConnId, to: usize, now: u64, random: &mut Random) -> u64 {
        let at = now + self.trip_ms(random);
        let conn = self.conns.get_mut(&conn).expect("only open connections carry parcels");
        conn.last_arrival[to] = conn.last_arrival[to].max(at);
        conn.last_arrival[to]
    }

    /// The parcel that is due when this one arrives. TCP lets none overtake those that are sent again.
    pub fn in_order(&mut self, id: ConnId, to: usize, parcel: Segment) -> Segment {
        let Some(queue) = self.resent.get_mut(&(id, to)) else { return parcel };
        queue.extend(Some(parcel).filter(|parcel| !matches!(parcel, Segment::Resent)));
        let first = queue.pop_front().expect("an empty queue is removed");
        if queue.is_empty() {
            self.resent.remove(&(id, to));
        }
        first
    }

    /// Whether a parcel for end `to` cannot be delivered now. If so, it is queued behind earlier ones.
    pub fn blocked_or_queued(
        &mut self,
        id: ConnId,
        to: usize,
        hosts: (usize, usize),
        parcel: &Segment,
    ) -> bool {
        let passes = self.passes(hosts.0, hosts.1);
        let waits = !passes || self.stalled.contains_key(&(id, to));
        if waits {
            self.stalled.entry((id, to)).or_default().push(parcel.clone());
        }
        waits
    }

    /// Removes a connection that is closed at both ends.
    pub fn forget_if_closed(&mut self, id: ConnId) {
        if self.conns.get(&id).is_some_and(|conn| !conn.ends[0].open && !conn.ends[1].open) {
            self.conns.remove(&id);
        }
    }
}
