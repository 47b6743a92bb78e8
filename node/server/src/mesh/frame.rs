//! The format of commands and replies sent between cores.
//!
//! A buffer contains frames without gaps: a fixed header, then the payload. Arguments are sent as length and bytes, and
//! the command as its number, so the receiver neither parses RESP nor looks up the command. All integers are
//! little-endian.
//!
//! ```text
//! request: kind u8 | flags u8 | row u16 | slot u16 | words u32 | index u32 | generation u32 | reply_seq u32
//!          | user u32 | core u16 | hops u8 | db u16 | step u32 | warrant u32
//!          | length u64 of what follows: `words` times length u32, bytes
//! reply:   index u32 | generation u32 | reply_seq u32 | length u32 | RESP bytes
//! keys:    index u32 | generation u32, highest bit set | kind u32 | length u32, then keys: length u32, bytes
//! ```
//!
//! Frames of keys are invalidations for client-side caching. They are sent among the replies, because they must not overtake
//! them.

use acl::UserId;
use base::Slot;
use bytes::Bytes;
use commands::Args;
use commands::table::CommandRef;
use resp::{Proto, append_short};
use smallvec::SmallVec;
use store::DbIndex;

use crate::process::session::SessionId;

/// What the receiver must do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Run the command.
    Run = 0,
    /// The same in a transaction, if the client watches keys of the receiver.
    Watched = 1,
    /// WATCH the keys.
    Watch = 2,
    /// Remove the session's watched keys and cancel its blocked command.
    Forget = 3,
    /// Run the command although its slot is still being imported (ASKING).
    Asking = 4,
    /// Run this core's part of a command that runs on all cores.
    Part = 5,
    /// Collect this core's part of a report.
    Report = 6,
}

/// The header of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    /// The protocol version of the reply.
    pub proto: Proto,
    /// The number of the command in the command table.
    pub command: u16,
    /// The slot of the command's keys.
    pub slot: Slot,
    /// The client's database.
    pub db: DbIndex,
    /// The client's session.
    pub session: SessionId,
    /// The position of the reply in the client's reply queue.
    pub reply_seq: u32,
    /// In a piece: the place of the command among those of all pieces.
    pub step: u32,
    /// The user whose permissions apply.
    pub user: UserId,
    /// See [`ExecContext::denies_patterns`](crate::client::exec_context::ExecContext::denies_patterns).
    pub denies_patterns: bool,
    /// Whether the keys read are remembered for client-side caching.
    pub tracks: bool,
    /// Whether the command counts in the statistics. False for parts of a command that is counted by the sender.
    pub counts: bool,
    /// See [`Demand::may_refuse`](crate::command::Demand::may_refuse).
    pub may_refuse: bool,
    /// Set if it runs a confined script (`scripts::confined`).
    pub warrant: Option<u32>,
    /// Whether it leaves the access times of keys unchanged (CLIENT NO-TOUCH).
    pub no_touch: bool,
    /// The class of output limits that applies to its reply, unless that is not sent.
    pub class: Option<u8>,
    /// Whether `maxmemory-clients` applies too.
    pub is_evictable: bool,
    /// How often the command was forwarded because its slot had moved.
    pub hops: u8,
}

impl Header {
    /// The row of the command.
    #[inline]
    pub fn command(&self) -> CommandRef {
        CommandRef::by_id(self.command).expect("a sibling has the same table")
    }
}

/// Why a client receives an invalidation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InvalidationKind {
    /// It read the key.
    Read = 0,
    /// It read the key and then wrote it itself.
    Own = 1,
    /// It uses broadcasting mode (BCAST).
    Broadcast = 2,
    /// All keys of the sender were deleted. That concerns all clients of the receiver.
    Flush = 3,
    /// The same, and the receiver has deleted its own keys at that moment.
    ProcessFlush = 4,
    /// Earlier invalidations for this client may have overtaken its reply.
    All = 5,
}

/// Marks an invalidation. The bit is free because generations of sessions have 24 bits.
const IS_INVALIDATION: u32 = 1 << 31;

/// In the generation of a reply: it ends a cross-core wait, and has no position.
const ENDS_WAIT: u32 = 1 << 30;

/// `session` as the receiver of a reply that ends its cross-core wait.
pub fn ending_wait(session: SessionId) -> SessionId {
    SessionId { generation: session.generation | ENDS_WAIT, ..session }
}

/// What a frame for all clients of `core` has in place of a session. No client has its generation.
pub fn all_clients(core: u16) -> SessionId {
    SessionId { core, index: 0, generation: 1 << 24 }
}

/// A frame read by [`read_reply`].
#[derive(Debug, PartialEq, Eq)]
pub enum Answer<'a> {
    /// The reply at this position, as RESP.
    Reply(u32, &'a [u8]),
    /// The reply that ends the cross-core wait of the client.
    EndOfWait(&'a [u8]),
    /// Keys that were invalidated.
    Invalidation(InvalidationKind, Vec<Bytes>),
}

/// Length of a request's header, in bytes.
const FIXED_LEN: usize = 48;

/// Offset of the payload length in a request's header.
const LEN_AT: usize = 40;

/// The arguments of a command. Nearly all commands fit without an allocation.
pub type Words<'a> = SmallVec<&'a [u8], 12>;

#[inline(always)]
pub fn write_request(out: &mut Vec<u8>, header: &Header, args: &Args<'_>) {
    let mut fixed = [0u8; FIXED_LEN];
    fixed[0] = header.kind as u8;
    let Header { tracks, counts, no_touch, may_refuse, is_evictable, denies_patterns, .. } = *header;
    let (is_resp3, is_confined) = (header.proto == Proto::Resp3, header.warrant.is_some());
    let flags = [is_resp3, tracks, counts, no_touch, is_confined, may_refuse, is_evictable, denies_patterns];
    fixed[1] = (0..).zip(flags).map(|(bit, is_set)| u8::from(is_set) << bit).sum();
    fixed[2..4].copy_from_slice(&header.command.to_le_bytes());
    fixed[4..6].copy_from_slice(&header.slot.number().to_le_bytes());
    fixed[6..10].copy_from_slice(&(args.len() as u32).to_le_bytes());
    fixed[10..14].copy_from_slice(&header.session.index.to_le_bytes());
    fixed[14..18].copy_from_slice(&header.session.generation.to_le_bytes());
    fixed[18..22].copy_from_slice(&header.reply_seq.to_le_bytes());
    fixed[22..26].copy_from_slice(&header.user.number().to_le_bytes());
    fixed[26..28].copy_from_slice(&header.session.core.to_le_bytes());
    fixed[28] = header.hops;
    fixed[29..31].copy_from_slice(&header.db.to_le_bytes());
    fixed[31..35].copy_from_slice(&header.step.to_le_bytes());
    fixed[35..39].copy_from_slice(&header.warrant.unwrap_or(0).to_le_bytes());
    fixed[39] = header.class.map_or(0, |class| class + 1);
    let start = out.len();
    out.extend_from_slice(&fixed);
    for word in args.iter() {
        out.extend_from_slice(&(word.len() as u32).to_le_bytes());
        append_short(out, word);
    }
    let len = (out.len() - start - FIXED_LEN) as u64;
    out[start + LEN_AT..start + FIXED_LEN].copy_from_slice(&len.to_le_bytes());
}

/// Takes `N` bytes off the front. Panics if they are missing: siblings send only complete frames.
fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (front, back) = rest.split_first_chunk::<N>().expect("a sibling sends whole frames");
    *rest = back;
    *front
}

fn take_bytes<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let len = u32::from_le_bytes(take(rest)) as usize;
    let (front, back) = rest.split_at(len);
    *rest = back;
    front
}

/// The bytes of an integer at offset `at` of a request's header.
fn number<const N: usize>(fixed: &[u8; FIXED_LEN], at: usize) -> [u8; N] {
    *fixed[at..].first_chunk::<N>().expect("the header has it")
}

/// Takes a request off the front.
pub fn read_request<'a>(rest: &mut &'a [u8]) -> (Header, Words<'a>) {
    let mut words = Words::new();
    (read_request_into(rest, &mut words), words)
}

/// All requests of `frames`.
pub fn each_frame(mut frames: &[u8]) -> impl Iterator<Item = (Header, Words<'_>)> {
    std::iter::from_fn(move || (!frames.is_empty()).then(|| read_request(&mut frames)))
}

/// Like [`read_request`], but reuses `words` for the arguments.
#[inline]
pub fn read_request_into<'a>(rest: &mut &'a [u8], words: &mut Words<'a>) -> Header {
    let fixed: &[u8; FIXED_LEN] = &take(rest);
    let kind = match fixed[0] {
        0 => Kind::Run,
        1 => Kind::Watched,
        2 => Kind::Watch,
        4 => Kind::Asking,
        5 => Kind::Part,
        6 => Kind::Report,
        _ => Kind::Forget,
    };
    let [is_resp3, tracks, counts, no_touch, is_confined, may_refuse, is_evictable, denies_patterns] =
        std::array::from_fn(|bit| fixed[1] >> bit & 1 != 0);
    let session = SessionId {
        core: u16::from_le_bytes(number(fixed, 26)),
        index: u32::from_le_bytes(number(fixed, 10)),
        generation: u32::from_le_bytes(number(fixed, 14)),
    };
    words.clear();
    words.extend((0..u32::from_le_bytes(number(fixed, 6))).map(|_| take_bytes(rest)));
    Header {
        kind,
        proto: if is_resp3 { Proto::Resp3 } else { Proto::Resp2 },
        command: u16::from_le_bytes(number(fixed, 2)),
        slot: slot_in(fixed),
        session,
        reply_seq: u32::from_le_bytes(number(fixed, 18)),
        user: UserId::new(u32::from_le_bytes(number(fixed, 22))).expect("a sibling sends users"),
        tracks,
        counts,
        may_refuse,
        warrant: is_confined.then(|| u32::from_le_bytes(number(fixed, 35))),
        no_touch,
        class: fixed[39].checked_sub(1),
        is_evictable,
        denies_patterns,
        hops: fixed[28],
        step: u32::from_le_bytes(number(fixed, 31)),
        db: u16::from_le_bytes(number(fixed, 29)),
    }
}

fn slot_in(fixed: &[u8; FIXED_LEN]) -> Slot {
    Slot::new(u16::from_le_bytes(number(fixed, 4))).expect("a sibling sends slots")
}

/// Skips a request. Returns its slot and its first argument, which is usually the key.
pub fn skip_request<'a>(rest: &mut &'a [u8]) -> (Slot, Option<&'a [u8]>) {
    let fixed: &[u8; FIXED_LEN] = &take(rest);
    let (mut words, behind) = rest.split_at(u64::from_le_bytes(number(fixed, LEN_AT)) as usize);
    *rest = behind;
    let has_key = u32::from_le_bytes(number(fixed, 6)) > 1;
    let key = has_key.then(|| {
        take_bytes(&mut words);
        take_bytes(&mut words)
    });
    (slot_in(fixed), key)
}

/// Appends the header of a reply. The caller must append the `len` bytes of the reply.
#[inline]
pub fn begin_reply(out: &mut Vec<u8>, session: SessionId, reply_seq: u32, len: usize) {
    out.reserve(16 + len);
    let header = [session.index, session.generation, reply_seq, len as u32].map(u32::to_le_bytes);
    out.extend_from_slice(header.as_flattened());
}

/// Appends a whole reply.
#[inline]
pub fn write_reply(out: &mut Vec<u8>, session: SessionId, reply_seq: u32, reply: &resp::Reply) {
    begin_reply(out, session, reply_seq, reply.len());
    reply.copy_to(out);
}

/// Appends an invalidation of `keys`.
pub fn write_invalidation_frame(
    out: &mut Vec<u8>,
    session: SessionId,
    kind: InvalidationKind,
    keys: &[Bytes],
) {
    let len = keys.iter().map(|key| 4 + key.len()).sum();
    begin_reply(
        out,
        SessionId { generation: session.generation | IS_INVALIDATION, ..session },
        kind as u32,
        len,
    );
    for key in keys {
        out.extend_from_slice(&(key.len() as u32).to_le_bytes());
        out.extend_from_slice(key);
    }
}

/// Takes a reply off the front if it is for this session. Returns its position and its bytes.
pub fn next_reply<'a>(session: SessionId, rest: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let mut after = *rest;
    if after.is_empty() || u32::from_le_bytes(take(&mut after)) != session.index {
        return None;
    }
    // An invalidation does not match either, because of its highest bit.
    if u32::from_le_bytes(take(&mut after)) != session.generation {
        return None;
    }
    let reply = (u32::from_le_bytes(take(&mut after)), take_bytes(&mut after));
    *rest = after;
    Some(reply)
}

/// Takes a reply or an invalidation off the front. Returns the client's index and generation, too.
pub fn read_reply<'a>(rest: &mut &'a [u8]) -> (u32, u32, Answer<'a>) {
    let (index, generation) = (u32::from_le_bytes(take(rest)), u32::from_le_bytes(take(rest)));
    let number = u32::from_le_bytes(take(rest));
    let mut bytes = take_bytes(rest);
    if generation & ENDS_WAIT != 0 {
        return (index, generation ^ ENDS_WAIT, Answer::EndOfWait(bytes));
    }
    if generation & IS_INVALIDATION == 0 {
        return (index, generation, Answer::Reply(number, bytes));
    }
    let kind = match number {
        0 => InvalidationKind::Read,
        1 => InvalidationKind::Own,
        2 => InvalidationKind::Broadcast,
        3 => InvalidationKind::Flush,
        4 => InvalidationKind::ProcessFlush,
        _ => InvalidationKind::All,
    };
    let mut keys = Vec::new();
    while !bytes.is_empty() {
        keys.push(Bytes::copy_from_slice(take_bytes(&mut bytes)));
    }
    (index, generation & !IS_INVALIDATION, Answer::Invalidation(kind, keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips() {
        let session = SessionId { core: 3, index: 7, generation: 9 };
        let (kind, proto, slot, user) = (Kind::Run, Proto::Resp3, Slot::ZERO, UserId::new(4).unwrap());
        let header = Header {
            kind,
            proto,
            command: 12,
            slot,
            session,
            reply_seq: 5,
            user,
            tracks: true,
            counts: false,
            may_refuse: true,
            warrant: Some(6),
            no_touch: false,
            class: Some(2),
            is_evictable: true,
            denies_patterns: true,
            db: 3,
            hops: 2,
            step: 4,
        };
        let mut out = Vec::new();
        write_request(&mut out, &header, &Args::new(&[b"get", b""]));
        let other = Header { kind: Kind::Watch, tracks: false, no_touch: true, warrant: None, ..header };
        write_request(&mut out, &other, &Args::new(&[]));
        assert_eq!(skip_request(&mut &out[..]), (Slot::ZERO, Some(&b""[..])));
        let mut rest = &out[..];
        let (read, words) = read_request(&mut rest);
        assert_eq!(read, header);
        assert_eq!(&words[..], [&b"get"[..], b""]);
        assert_eq!(read_request(&mut rest).0, other);
        assert!(rest.is_empty());

        let mut out = Vec::new();
        begin_reply(&mut out, session, 5, 3);
        out.extend_from_slice(b"+x\n");
        let keys = [Bytes::from_static(b"a"), Bytes::new()];
        write_invalidation_frame(&mut out, session, InvalidationKind::Own, &keys);
        let mut rest = &out[..];
        assert_eq!(read_reply(&mut rest), (7, 9, Answer::Reply(5, b"+x\n")));
        assert_eq!(next_reply(session, &mut rest), None);
        assert_eq!(read_reply(&mut rest), (7, 9, Answer::Invalidation(InvalidationKind::Own, keys.to_vec())));
        assert!(rest.is_empty());
        assert_eq!(next_reply(session, &mut rest), None);
        let mut rest = &out[..];
        assert_eq!(next_reply(SessionId { index: 8, ..session }, &mut rest), None);
        assert_eq!(next_reply(session, &mut rest), Some((5, &b"+x\n"[..])));
        assert_eq!(next_reply(session, &mut rest), None, "an invalidation is no reply");
    }
}
