//! The bytes on a trunk. Numbers are big-endian.
//!
//! The dialer connects to the bus port of any core and sends the [`knock`]. To other servers that is a PING of an unknown
//! node, which they answer and forget. A switch answers with the [`GREETING`]. Then both ends exchange challenges as on any
//! link (see [`crate::access`]), and send frames:
//!
//! ```text
//! frame      "RCmb"  length u32  version u16  0 u16  0xF000 u16  0 u16  up to 64 KiB of the stream of items
//! item       kind u8  length of the body u32  body
//!
//! 0 hello    lane u8  process (16)  length u8  the dialed address  the node ID of each core (40)
//! 1 ping
//! 2 pong     for each core: digest u64  replication offset u64
//! 3 packet   sending core u16  count u16  receiving cores (u16 each)  length u32  runs
//! 4 message  sending core u16  receiving core u16 (0xFFFF: all)  length u32  channel  message
//! 5 request  number u64  receiving node (40)  bytes
//! 6 reply    number u64  outcome u8 (0: done, 1: dropped, 2: overloaded)  bytes
//! ```
//!
//! A frame is short, so that neither its proof nor a long message holds up other connections. A packet is mostly a bitmap
//! of slots, so it is sent as runs of 8-byte words: two bits say whether the words follow, are all zeros or are all ones,
//! and six bits have their number less one.
//!
//! Anything unknown is an error. So a new kind of item needs a new [`VERSION`] or a new lane. The greeting names the last
//! lane that the acceptor knows.

use std::fmt;

use base::{NODE_ID_LEN, NodeId};
use bytes::Bytes;

use super::Failure;
use crate::publish::ProcessId;
use crate::wire::{self, WireError};

/// The newest version of the format.
pub const VERSION: u16 = 1;
/// A signature, and the last lane in the last two bytes.
pub const GREETING: [u8; 6] = [b'R', b'M', b't', b'k', 0, Lane::Calls as u8];
/// The most bytes of items in a frame.
pub(crate) const MAX_PAYLOAD: usize = 64 * 1024;
/// The most bytes in a request or a reply.
pub(super) const MAX_CALL: usize = 512 << 20;

const MAX_CORES: usize = 4096;
const ITEM_HEAD: usize = 5;
const MESSAGE_HEAD: usize = ITEM_HEAD + 8;
const ALL_CORES: u16 = u16::MAX;
const WORD: usize = 8;
const LONGEST_RUN: usize = 64;

const HELLO: u8 = 0;
const PING: u8 = 1;
const PONG: u8 = 2;
const PACKET: u8 = 3;
const MESSAGE: u8 = 4;
const REQUEST: u8 = 5;
const REPLY: u8 = 6;

/// The first bytes of a dialer.
pub fn knock() -> Vec<u8> {
    let mut ping = header(wire::HEADER_LEN, wire::VERSION, wire::kind::PING);
    ping.resize(40, 0);
    ping.extend_from_slice(b"52696e676d6173746572207472756e6b00000000");
    ping.resize(wire::HEADER_LEN, 0);
    // A closed bus then answers with a challenge, and not with a warning.
    ping[wire::REVISION_AT] = wire::revision::PROOFS;
    ping
}

fn header(len: usize, version: u16, kind: u16) -> Vec<u8> {
    let mut out = Vec::with_capacity(len);
    out.extend_from_slice(b"RCmb");
    out.extend_from_slice(&(len as u32).to_be_bytes());
    out.extend([version, 0, kind, 0].into_iter().flat_map(u16::to_be_bytes));
    out
}

/// The start of a frame, to which `payload` bytes must be appended.
pub fn begin(payload: usize) -> Vec<u8> {
    header(wire::LIGHT_HEADER_LEN + payload, VERSION, wire::LIGHT | wire::kind::TRUNK)
}

/// The payload of what the guard has let pass.
pub(super) fn payload(frame: &[u8]) -> Result<&[u8], FrameError> {
    let mut reader = Reader(frame);
    reader.take(8)?;
    match [reader.u16()?, reader.u16()?, reader.u16()?, reader.u16()?] {
        [VERSION, 0, kind, 0] if kind == wire::LIGHT | wire::kind::TRUNK => Ok(reader.0),
        [VERSION, ..] => Err(FrameError::Malformed("a packet of the standard bus")),
        [version, ..] => Err(FrameError::Version(version)),
    }
}

/// Why a trunk cannot go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameError {
    Version(u16),
    UnknownItem(u8),
    Oversized(usize),
    Malformed(&'static str),
    Wire(WireError),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Version(version) => {
                write!(f, "a frame of version {version}, but this server supports version {VERSION}")
            }
            Self::UnknownItem(kind) => write!(f, "a frame with the unknown type {kind}"),
            Self::Wire(WireError::Length { kind: wire::kind::TRUNK, announced, expected })
                if announced > expected =>
            {
                Self::Oversized(announced).fmt(f)
            }
            Self::Oversized(len) => write!(f, "an oversized frame of {len} bytes"),
            Self::Malformed(what) => write!(f, "a malformed frame: {what}"),
            Self::Wire(error) => write!(f, "a malformed frame: {error}"),
        }
    }
}

/// What a connection is for. Each lane has its own, so that none waits for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Lane {
    #[default]
    Control = 0,
    Messages = 1,
    Calls = 2,
}

/// What a heartbeat says about one core.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Pulse {
    /// The digest of what its pong would say; 0 if it may be stuck.
    pub(super) digest: u64,
    pub(super) offset: i64,
}

/// A published message. It stays in the form of its item, since it may be too long to copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message(pub(super) Vec<u8>);

impl Message {
    pub(super) fn new(from: u16, to: Option<u16>, channel: &[u8], text: &[u8]) -> Message {
        let (to, len) = (to.unwrap_or(ALL_CORES), channel.len() as u32);
        Message(item(MESSAGE, &[&from.to_be_bytes(), &to.to_be_bytes(), &len.to_be_bytes(), channel, text]))
    }

    fn field<const N: usize>(&self, at: usize) -> [u8; N] {
        *self.0[ITEM_HEAD + at..].first_chunk().expect("a message has its head")
    }

    pub(super) fn sender(&self) -> u16 {
        u16::from_be_bytes(self.field(0))
    }

    /// For a shard channel, the core that gets it. Any other message is for all cores.
    pub fn shard_core(&self) -> Option<u16> {
        Some(u16::from_be_bytes(self.field(2))).filter(|core| *core != ALL_CORES)
    }

    /// The channel and the text.
    pub fn parts(&self) -> (&[u8], &[u8]) {
        self.0[MESSAGE_HEAD..].split_at(u32::from_be_bytes(self.field(4)) as usize)
    }

    /// Its length on a trunk, in bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }
}

#[derive(Debug)]
pub(super) enum Item {
    Hello { lane: Lane, process: ProcessId, dialed: String, members: Vec<NodeId> },
    Ping,
    Pong(Vec<Pulse>),
    Packet { from: u16, to: Vec<u16>, bytes: Vec<u8> },
    Message(Message),
    Request { number: u64, to: NodeId, body: Bytes },
    Reply { number: u64, outcome: Result<Bytes, Failure> },
}

fn item(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let mut out = Vec::with_capacity(ITEM_HEAD + len);
    out.push(kind);
    out.extend_from_slice(&(len as u32).to_be_bytes());
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out
}

pub(super) fn hello(lane: Lane, process: ProcessId, dialed: &str, members: &[NodeId]) -> Vec<u8> {
    let dialed = &dialed.as_bytes()[..dialed.len().min(u8::MAX.into())];
    let ids = Vec::from_iter(members.iter().flat_map(|id| *id.as_bytes()));
    item(HELLO, &[&[lane as u8], &process.0, &[dialed.len() as u8], dialed, &ids])
}

pub(super) fn ping() -> Vec<u8> {
    item(PING, &[])
}

pub(super) fn pong(pulses: impl Iterator<Item = Pulse>) -> Vec<u8> {
    let words = pulses.flat_map(|pulse| [pulse.digest.to_be_bytes(), pulse.offset.to_be_bytes()]);
    item(PONG, &[Vec::from_iter(words).as_flattened()])
}

/// The item for a packet that [`compress`] has prepared.
pub(super) fn packet(from: u16, to: &[u16], compressed: &[u8]) -> Vec<u8> {
    let cores = Vec::from_iter([from, to.len() as u16].iter().chain(to).map(|core| core.to_be_bytes()));
    item(PACKET, &[cores.as_flattened(), compressed])
}

pub(super) fn request(number: u64, to: NodeId, body: Bytes) -> [Bytes; 2] {
    call(REQUEST, number, to.as_bytes(), body)
}

pub(super) fn reply(number: u64, outcome: Result<Bytes, Failure>) -> [Bytes; 2] {
    let code = outcome.as_ref().err().map_or(0, |failure| 1 + u8::from(*failure == Failure::Overloaded));
    call(REPLY, number, &[code], outcome.unwrap_or_default())
}

/// An item in two parts, since its body may be too long to copy.
fn call(kind: u8, number: u64, field: &[u8], body: Bytes) -> [Bytes; 2] {
    let len = (WORD + field.len() + body.len()) as u32;
    [[&[kind][..], &len.to_be_bytes(), &number.to_be_bytes(), field].concat().into(), body]
}

pub(super) fn compress(packet: &[u8]) -> Vec<u8> {
    let kind = |word: &[u8; WORD]| match u64::from_ne_bytes(*word) {
        0 => 1,
        u64::MAX => 2,
        _ => 0,
    };
    let (words, rest) = packet.as_chunks();
    let mut out = (packet.len() as u32).to_be_bytes().to_vec();
    for run in words.chunk_by(|a, b| kind(a) == kind(b)).flat_map(|run| run.chunks(LONGEST_RUN)) {
        out.push(kind(&run[0]) << 6 | (run.len() - 1) as u8);
        if kind(&run[0]) == 0 {
            out.extend_from_slice(run.as_flattened());
        }
    }
    out.extend_from_slice(rest);
    out
}

fn expand(reader: &mut Reader) -> Result<Vec<u8>, FrameError> {
    let len = reader.u32()? as usize;
    // Only the slots of the sender and of an UPDATE shrink by much.
    let most = wire::MAX_PING_LEN.min(2 * wire::HEADER_LEN + WORD * reader.0.len());
    if len > most {
        return Err(FrameError::Oversized(len));
    }
    let mut out = Vec::with_capacity(len);
    while out.len() + WORD <= len {
        let [run] = reader.array()?;
        let bytes = (usize::from(run) % LONGEST_RUN + 1) * WORD;
        match run >> 6 {
            _ if out.len() + bytes > len => return Err(FrameError::Malformed("a run beyond its packet")),
            0 => out.extend_from_slice(reader.take(bytes)?),
            1 => out.extend_from_slice(&[0; LONGEST_RUN * WORD][..bytes]),
            2 => out.extend_from_slice(&[u8::MAX; LONGEST_RUN * WORD][..bytes]),
            _ => return Err(FrameError::Malformed("an unknown kind of run")),
        }
    }
    out.extend_from_slice(reader.take(len % WORD)?);
    Ok(out)
}

/// Removes the complete items from `stream`. The `lane` is unknown until the hello.
pub(super) fn take_items(stream: &mut Vec<u8>, lane: Option<Lane>) -> Result<Vec<Item>, FrameError> {
    let (mut items, mut used) = (Vec::new(), 0);
    while let Some([kind, len @ ..]) = stream[used..].first_chunk::<ITEM_HEAD>().copied() {
        let most = match (kind, lane) {
            (HELLO, None) if items.is_empty() => MAX_CORES * NODE_ID_LEN,
            (PING, Some(_)) => ITEM_HEAD,
            (PONG, Some(Lane::Control)) => ITEM_HEAD + MAX_CORES * size_of::<Pulse>(),
            (PACKET, Some(Lane::Control)) => wire::MAX_PING_LEN,
            (MESSAGE, Some(Lane::Messages)) => wire::MAX_PACKET_LEN,
            (REQUEST | REPLY, Some(Lane::Calls)) => ITEM_HEAD + WORD + NODE_ID_LEN + MAX_CALL,
            (..=REPLY, _) => return Err(OUT_OF_PLACE),
            _ => return Err(FrameError::UnknownItem(kind)),
        };
        let len = ITEM_HEAD + u32::from_be_bytes(len) as usize;
        if len > most {
            return Err(FrameError::Oversized(len));
        }
        let Some(bytes) = stream.get(used..used + len) else { break };
        if used == 0 && len > MAX_PAYLOAD {
            let rest = stream.split_off(len);
            items.push(parse(std::mem::replace(stream, rest))?);
        } else {
            items.push(parse(bytes.to_vec())?);
            used += len;
        }
    }
    if used > 0 {
        *stream = stream[used..].to_vec();
    }
    Ok(items)
}

pub(super) const OUT_OF_PLACE: FrameError = FrameError::Malformed("an item out of place");

fn parse(bytes: Vec<u8>) -> Result<Item, FrameError> {
    let reader = &mut Reader(&bytes[ITEM_HEAD..]);
    let item = match bytes[0] {
        HELLO => parse_hello(reader)?,
        PING => Item::Ping,
        PONG => {
            let count = reader.0.len() / size_of::<Pulse>();
            let pulse = |_| Ok(Pulse { digest: reader.u64()?, offset: reader.u64()? as i64 });
            Item::Pong((0..count).map(pulse).collect::<Result<_, _>>()?)
        }
        PACKET => {
            let from = reader.u16()?;
            let to = (0..reader.u16()?).map(|_| reader.u16()).collect::<Result<_, _>>()?;
            Item::Packet { from, to, bytes: expand(reader)? }
        }
        REQUEST => {
            let (number, to) = (reader.u64()?, reader.node()?);
            let body = Bytes::from(bytes).slice(ITEM_HEAD + WORD + NODE_ID_LEN..);
            return Ok(Item::Request { number, to, body });
        }
        REPLY => {
            let number = reader.u64()?;
            let outcome = match reader.array()? {
                [0] => Ok(Bytes::from(bytes).slice(ITEM_HEAD + WORD + 1..)),
                [1] => Err(Failure::Lost),
                [2] => Err(Failure::Overloaded),
                _ => return Err(FrameError::Malformed("an unknown outcome")),
            };
            return Ok(Item::Reply { number, outcome });
        }
        _ => {
            let (_cores, channel) = (reader.take(4)?, reader.u32()?);
            reader.take(channel as usize)?;
            return Ok(Item::Message(Message(bytes)));
        }
    };
    if reader.0.is_empty() { Ok(item) } else { Err(FrameError::Malformed("an item is too long")) }
}

fn parse_hello(reader: &mut Reader) -> Result<Item, FrameError> {
    let lane = match reader.array()? {
        [0] => Lane::Control,
        [1] => Lane::Messages,
        [2] => Lane::Calls,
        _ => return Err(FrameError::Malformed("an unknown lane")),
    };
    let (process, [len]) = (ProcessId(reader.array()?), reader.array()?);
    let dialed = String::from_utf8_lossy(reader.take(len.into())?).into_owned();
    let mut members = Vec::new();
    while members.is_empty() || !reader.0.is_empty() {
        members.push(reader.node()?);
    }
    Ok(Item::Hello { lane, process, dialed, members })
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], FrameError> {
        self.0.split_off(..len).ok_or(FrameError::Malformed("an item is too short"))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        Ok(self.take(N)?.try_into().expect("it has this length"))
    }

    fn node(&mut self) -> Result<NodeId, FrameError> {
        NodeId::from_bytes(self.take(NODE_ID_LEN)?).map_err(|_| FrameError::Wire(WireError::NodeId))
    }

    fn u16(&mut self) -> Result<u16, FrameError> {
        self.array().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, FrameError> {
        self.array().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, FrameError> {
        self.array().map(u64::from_be_bytes)
    }
}
