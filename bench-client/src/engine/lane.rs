//! One connection of the load: its requests in flight, and the data to send.

use std::collections::VecDeque;

use crate::reply::{Reply, Scanner};
use crate::tls::Session;
use crate::workload::Drawn;

/// A request that has not been answered yet.
#[derive(Debug, Clone)]
pub struct Pending {
    /// What to send.
    pub draw: Drawn,
    /// Its intended time, in nanoseconds since the run began.
    pub intended_ns: u64,
    /// How often it was sent before.
    pub attempts: u16,
    /// How often it had to wait before a retry.
    pub waits: u8,
    /// Number of redirections followed without waiting.
    pub hops: u8,
    /// The target node, if a reply named one. Otherwise the slot map decides.
    pub to: Option<u16>,
    /// Whether it is already counted as failed or delayed in its slot range.
    pub told_range: bool,
    /// The error because of which it waits.
    pub why: &'static str,
    /// In verify mode, the oldest write that a read may return (see [`crate::ledger::Ledger::newest_acknowledged`]).
    pub floor: u64,
    /// Whether it must be preceded by ASKING (cluster specification, "ASK redirection").
    pub asking: bool,
    /// Number of replies that still come before its last, if it has several commands.
    pub leading: usize,
}

impl Pending {
    /// Creates a request that has not been sent yet.
    pub fn new(draw: Drawn, intended_ns: u64) -> Pending {
        Pending {
            draw,
            intended_ns,
            attempts: 0,
            waits: 0,
            hops: 0,
            to: None,
            told_range: false,
            why: "",
            floor: 0,
            asking: false,
            leading: 0,
        }
    }
}

/// What the next reply of a connection belongs to.
#[derive(Debug, Clone)]
pub enum InFlight {
    /// AUTH, HELLO, READONLY, ASKING or SUBSCRIBE.
    Setup,
    /// A request, and the time at which it was sent.
    Request(Pending, u64),
    /// The WAIT after a write: the write's key and request number.
    Wait(u64, u64),
}

/// The state of a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// Not connected. The next attempt is at this time.
    Down(u64),
    /// Connecting since this time.
    Connecting(u64),
    /// Closed, but the kernel still uses its buffers.
    Closing,
    /// Connected.
    Up,
}

/// A connection.
#[derive(Debug)]
pub struct Lane {
    /// The node it connects to.
    pub node: u16,
    /// The recorded client that owns it (see [`super::clients`]). Without a replay, lanes are shared.
    pub client: Option<u32>,
    /// Its state.
    pub state: State,
    /// Requests without a reply, oldest first.
    pub flights: VecDeque<InFlight>,
    /// Data to send next.
    pub out: Vec<u8>,
    /// Whether the ring is sending a buffer of this lane.
    pub sending: bool,
    /// An empty buffer that replaces `out` while that is being sent.
    pub spare: Vec<u8>,
    /// The TLS session, if TLS is used.
    pub secure: Option<Box<Session>>,
    /// The parser for replies.
    pub scanner: Scanner,
    /// Whether it is in its node's list of idle lanes.
    pub listed: bool,
    /// Whether it sends no requests, but receives messages (see [`super::subscribers`]).
    pub is_subscriber: bool,
    /// The cursor that it received last.
    pub cursor: u64,
    /// The first error among the leading replies of the oldest request.
    pub leading_error: Option<Box<str>>,
}

impl Lane {
    /// Creates a lane to `node`, which still has to be connected.
    pub fn new(node: u16) -> Lane {
        Lane {
            node,
            client: None,
            state: State::Down(0),
            flights: VecDeque::new(),
            out: Vec::new(),
            sending: false,
            spare: Vec::new(),
            secure: None,
            scanner: Scanner::default(),
            listed: false,
            is_subscriber: false,
            cursor: 0,
            leading_error: None,
        }
    }

    /// When the oldest unanswered request was sent.
    pub fn oldest_ns(&self) -> Option<u64> {
        self.flights.iter().find_map(|flight| match flight {
            InFlight::Request(_, sent_ns) => Some(*sent_ns),
            _ => None,
        })
    }

    /// Processes received bytes and appends the complete replies. The error says what is wrong with the data.
    pub fn receive(&mut self, bytes: &[u8], replies: &mut Vec<Reply>) -> Result<(), &'static str> {
        let judged = match &mut self.secure {
            None => self.scanner.scan(bytes, replies),
            Some(session) => {
                session.receive(bytes, |plain| self.scanner.scan(plain, replies)).map_err(|_| "not-TLS")?
            }
        };
        judged.map_err(|resp::NotResp| "not-RESP")
    }

    /// Returns what ends the oldest request, or `None` if more replies belong to it. Its first error counts, because
    /// later ones, such as EXECABORT, only follow from that.
    #[inline]
    pub fn last_reply(&mut self, reply: Reply) -> Option<Reply> {
        match self.flights.front_mut() {
            Some(InFlight::Request(pending, _)) if pending.leading > 0 => {
                pending.leading -= 1;
                if let Reply::Error(text) = reply {
                    self.leading_error.get_or_insert(text);
                }
                None
            }
            _ => Some(self.leading_error.take().map_or(reply, Reply::Error)),
        }
    }

    /// Clears the state of a closed connection.
    pub fn reset(&mut self, keep_values: bool) {
        self.flights.clear();
        self.leading_error = None;
        self.out.clear();
        self.sending = false;
        self.secure = None;
        self.scanner = Scanner::new(keep_values);
    }
}

/// A node from the point of view of one thread.
#[derive(Debug, Default)]
pub struct Node {
    /// Its lanes, by number.
    pub lanes: Vec<u32>,
    /// Lanes that have room for a request.
    pub idle: Vec<u32>,
    /// Requests that wait for a lane.
    pub queue: VecDeque<Pending>,
    /// Whether its last connection broke and none has been established since.
    pub lost: bool,
}
