//! One connection of the switch: from bytes to checked items, and back.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

use super::Settings;
use super::calls::Calls;
use crate::access::{Frame, Guard, Refusal};
use crate::trunk::frame::{self, FrameError, GREETING, Item, Lane, MAX_PAYLOAD, OUT_OF_PLACE};
use crate::trunk::{Ends, Target, TrunkId};
use crate::wire::{self, Packet};

/// How far a connection has come. The dialer says hello first. It pings only if it keeps the connection, since it may
/// have reached the same process at another port meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Stage {
    #[default]
    Connecting,
    AwaitsGreeting,
    AwaitsGuard,
    AwaitsHello,
    AwaitsPing,
    Open,
}

/// Why the bytes of a peer end a connection.
pub(super) enum Fault {
    Standard,
    Refused(Refusal),
    Frame(FrameError),
}

impl From<FrameError> for Fault {
    fn from(error: FrameError) -> Fault {
        Fault::Frame(error)
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Fault {
        match refusal {
            Refusal::Malformed(error) => Fault::Frame(FrameError::Wire(error)),
            _ => Fault::Refused(refusal),
        }
    }
}

/// Times are in ms since 1970.
#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) stage: Stage,
    pub(super) lane: Lane,
    pub(super) calls: Calls,
    pub(super) ends: Ends,
    /// What this end has dialed.
    pub(super) target: Option<Target>,
    /// The address that the other end has dialed.
    pub(super) dialed: String,
    /// The other lane of a trunk that this end has dialed. They end together.
    pub(super) twin: Option<TrunkId>,
    pub(super) created: u64,
    pub(super) heard: u64,
    /// When a core last had a link or a call on it.
    pub(super) used: u64,
    /// When the unanswered heartbeat was sent.
    pub(super) asked: Option<u64>,
    guard: Guard,
    /// Received bytes that are not a whole frame yet, and those of frames that are not a whole item.
    input: Vec<u8>,
    stream: Vec<u8>,
    /// Bytes that precede the next frame.
    unframed: Vec<u8>,
    /// Items to send. The first may have left in part.
    queue: VecDeque<Bytes>,
    pub(super) backlog: usize,
}

impl Connection {
    pub(super) fn dialing(target: Target, lane: Lane, twin: Option<TrunkId>, now: u64) -> Connection {
        let ends = Ends { peer_ip: target.ip.clone(), ..Ends::default() };
        Connection { target: Some(target), twin, lane, ..Connection::new(ends, frame::knock(), now) }
    }

    pub(super) fn accepted(peer_ip: &str, local_ip: &str, now: u64) -> Connection {
        let (peer_ip, local_ip) = (peer_ip.into(), local_ip.into());
        let ends = Ends { is_inbound: true, peer_ip, local_ip, ..Ends::default() };
        Connection { stage: Stage::AwaitsHello, ..Connection::new(ends, GREETING.into(), now) }
    }

    fn new(ends: Ends, unframed: Vec<u8>, now: u64) -> Connection {
        let guard = Guard::of_trunk();
        Connection { ends, unframed, guard, created: now, heard: now, used: now, ..Connection::default() }
    }

    /// Whether the cores know of it.
    pub(super) fn is_trunk(&self) -> bool {
        self.stage == Stage::Open && self.lane == Lane::Control
    }

    pub(super) fn is_own_trunk(&self) -> bool {
        self.is_trunk() && !self.ends.is_inbound
    }

    /// Whether only a ping would show the other end that this lane, which has no heartbeat, is alive.
    pub(super) fn needs_keepalive(&self) -> bool {
        self.backlog == 0
            && (self.lane == Lane::Calls || self.lane == Lane::Messages && !self.ends.is_inbound)
    }

    /// The address of the other end, for the log.
    pub(super) fn peer(&self) -> String {
        let port = self.target.as_ref().map(|target| format!(":{}", target.port));
        format!("{}{}", self.ends.peer_ip, port.unwrap_or_default())
    }

    pub(super) fn receive(&mut self, data: &[u8]) {
        self.input.extend_from_slice(data);
    }

    /// The items of the next frame, if all of them are valid for a process of so many `cores`.
    pub(super) fn read(&mut self, settings: &Settings, cores: usize) -> Result<Option<Vec<Item>>, Fault> {
        let terms = settings.terms(&self.ends, self.lane);
        if self.stage == Stage::AwaitsGreeting {
            let Some(greeting) = self.input.get(..GREETING.len()) else { return Ok(None) };
            if greeting[..4] != GREETING[..4] || greeting[5] < self.lane as u8 {
                return Err(Fault::Standard);
            }
            self.input.drain(..GREETING.len());
            self.stage = Stage::AwaitsGuard;
        }
        self.unframed.extend(self.guard.due(&terms));
        let Some((kind, len)) = self.guard.read(&self.input, &terms)? else {
            if self.input.len() > wire::LIGHT_HEADER_LEN + MAX_PAYLOAD {
                return Err(FrameError::Oversized(self.input.len()).into());
            }
            self.input.shrink_to(2 * self.input.len());
            return Ok(None);
        };
        self.unframed.extend(self.guard.due(&terms));
        if kind == Frame::Packet {
            self.stream.extend_from_slice(frame::payload(&self.input[..len])?);
        }
        self.input.drain(..len);
        let lane = (self.stage > Stage::AwaitsHello).then_some(self.lane);
        let items = frame::take_items(&mut self.stream, lane)?;
        if self.stage == Stage::AwaitsPing && !matches!(items.first(), None | Some(Item::Ping)) {
            return Err(OUT_OF_PLACE.into());
        }
        items.iter().try_for_each(|item| self.check(item, cores))?;
        Ok(Some(items))
    }

    fn check(&self, item: &Item, cores: usize) -> Result<(), FrameError> {
        let Ends { is_inbound, members, .. } = &self.ends;
        let is_here = |core: &u16| usize::from(*core) < cores;
        let has_right_cores = match item {
            Item::Hello { .. } if self.stage == Stage::AwaitsHello => true,
            Item::Ping if *is_inbound || self.lane == Lane::Calls => true,
            Item::Request { .. } if *is_inbound => true,
            Item::Reply { .. } if !is_inbound => true,
            Item::Pong(pulses) if !is_inbound => pulses.len() == members.len(),
            Item::Message(message) if *is_inbound => {
                usize::from(message.sender()) < members.len() && message.shard_core().iter().all(is_here)
            }
            Item::Packet { from, to, bytes } => {
                let Packet::Full(header, _) = wire::decode(bytes).map_err(FrameError::Wire)? else {
                    return Err(OUT_OF_PLACE);
                };
                members.get(usize::from(*from)) == Some(&header.sender)
                    && to.is_sorted_by(|a, b| a < b)
                    && to.last().is_some_and(is_here)
            }
            _ => return Err(OUT_OF_PLACE),
        };
        if has_right_cores { Ok(()) } else { Err(FrameError::Malformed("an item names the wrong cores")) }
    }

    /// Whether a dialer may say hello now. Only that tells the acceptor to prove the keys for calls.
    pub(super) fn has_passed_guard(&self, settings: &Settings) -> bool {
        self.stage == Stage::AwaitsGuard
            && self.guard.is_challenged()
            && (self.lane == Lane::Calls || self.guard.admits(&settings.terms(&self.ends, self.lane)))
    }

    /// Judges the peer by new secrets.
    pub(super) fn review(&mut self, settings: &Settings) -> Result<(), Refusal> {
        if self.stage >= Stage::AwaitsGuard {
            let terms = settings.terms(&self.ends, self.lane);
            self.guard.review(&terms)?;
            self.unframed.extend(self.guard.due(&terms));
        }
        Ok(())
    }

    /// Sends an item of the handshake, ahead of those that wait for its end.
    pub(super) fn send_first(&mut self, item: &[u8], settings: &Settings) {
        for part in item.chunks(MAX_PAYLOAD) {
            self.seal(&[&frame::begin(part.len()), part].concat(), settings);
        }
    }

    pub(super) fn send(&mut self, item: Bytes) {
        self.backlog += item.len();
        self.queue.extend((!item.is_empty()).then_some(item));
    }

    pub(super) fn queued_parts(&self) -> usize {
        self.queue.len()
    }

    /// Drops the items that have not begun to leave. Returns whether there were any.
    pub(super) fn drop_backlog(&mut self) -> bool {
        let had_any = self.queue.len() > 1;
        self.queue.truncate(1);
        self.backlog = self.queue.front().map_or(0, Bytes::len);
        had_any
    }

    fn seal(&mut self, frame: &[u8], settings: &Settings) {
        self.unframed
            .extend(self.guard.prove(frame, &settings.terms(&self.ends, self.lane)).unwrap_or_default());
        self.unframed.extend_from_slice(frame);
    }

    pub(super) fn has_output(&self) -> bool {
        (self.stage > Stage::Connecting && !self.unframed.is_empty())
            || (self.stage == Stage::Open && self.backlog > 0)
    }

    pub(super) fn take_output(&mut self, settings: &Settings) -> Vec<u8> {
        if self.stage == Stage::Open && self.backlog > 0 {
            let mut room = self.backlog.min(MAX_PAYLOAD);
            let mut frame = frame::begin(room);
            self.backlog -= room;
            while let Some(item) = self.queue.front_mut().filter(|_| room > 0) {
                let len = item.len().min(room);
                frame.extend_from_slice(&item[..len]);
                item.advance(len);
                room -= len;
                if item.is_empty() {
                    self.queue.pop_front();
                }
            }
            if self.queue.is_empty() {
                self.queue = VecDeque::new();
            }
            self.seal(&frame, settings);
        }
        std::mem::take(&mut self.unframed)
    }
}
