//! XREAD and XREADGROUP: read the entries after an ID, or block until there are some.
//!
//! The two share their syntax but little else. XREAD reads the entries after an ID. XREADGROUP with `>` delivers new
//! entries, which advances the group and makes them pending. With any other ID it returns entries that are already
//! pending for the consumer, and never blocks. With CLAIM, `>` first takes over entries that have been pending for long.
//!
//! A blocked command runs again with the same arguments when a key is written. Only `$` is replaced by the ID it meant
//! the first time.

use bytes::Bytes;
use resp::{Proto, Reply};
use store::types::stream::{ConsumerId, Entry, Group, Log, Parts, Pending, Stream, StreamId};

use super::{
    Claims, GroupPosition, consumer_seen, no_such_group, parse_count, parse_id, reply_entries, reply_entry,
    reply_entry_with, reply_id, report_new_consumer,
};
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{CommandResult, TimeoutReply};
use crate::error::{Error, SYNTAX};

const GROUP_IN_XREAD: Error =
    Error::new("ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.");
const NOACK_IN_XREAD: Error =
    Error::new("ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.");
const CLAIM_IN_XREAD: Error =
    Error::new("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.");
const IDLE_NO_INTEGER: Error = Error::new("ERR min-idle-time is not an integer or out of range");
const IDLE_NEGATIVE: Error = Error::new("ERR min-idle-time must be a positive integer");
const NEW_IN_XREAD: Error = Error::new(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);
const NO_GROUP_OPTION: Error = Error::new("ERR Missing GROUP option for XREADGROUP");
const TIMEOUT_NO_INTEGER: Error = Error::new("ERR timeout is not an integer or out of range");
const TIMEOUT_NEGATIVE: Error = Error::new("ERR timeout is negative");
const TIMEOUT_TOO_LARGE: Error = Error::new("ERR timeout is out of range");

/// The arguments of XREAD or XREADGROUP.
struct Request<'a> {
    /// Group and consumer.
    group: Option<(&'a [u8], &'a [u8])>,
    no_ack: bool,
    /// CLAIM: take over entries that have been pending for this many milliseconds.
    min_idle_ms: Option<u64>,
    /// Maximum number of entries per stream.
    count: usize,
    /// How long to block, in milliseconds: 0 for no timeout, `None` to not block.
    block_ms: Option<u64>,
    keys: &'a [&'a [u8]],
    ids: &'a [&'a [u8]],
}

impl<'a> Request<'a> {
    fn parse(args: &'a Args<'_>, is_group: bool, now_ms: u64) -> Result<Request<'a>, Error> {
        let mut request = Request {
            group: None,
            no_ack: false,
            min_idle_ms: None,
            count: usize::MAX,
            block_ms: None,
            keys: &[],
            ids: &[],
        };
        let mut at = 1;
        while at < args.len() {
            let more = args.len() - at - 1;
            if more > 0 && args.is(at, "block") {
                request.block_ms = Some(parse_block(args, at + 1, now_ms)?);
                at += 1;
            } else if more > 0 && args.is(at, "count") {
                // A COUNT of 0 means all, as in Redis.
                request.count =
                    Some(parse_count(args, at + 1)?).filter(|count| *count > 0).unwrap_or(usize::MAX);
                at += 1;
            } else if more > 0 && args.is(at, "streams") {
                if !more.is_multiple_of(2) {
                    return Err(unbalanced(is_group));
                }
                (request.keys, request.ids) = args[at + 1..].split_at(more / 2);
                break;
            } else if more > 1 && args.is(at, "group") {
                if !is_group {
                    return Err(GROUP_IN_XREAD);
                }
                request.group = Some((args[at + 1], args[at + 2]));
                at += 2;
            } else if more > 0 && args.is(at, "claim") {
                if !is_group {
                    return Err(CLAIM_IN_XREAD);
                }
                at += 1;
                let min_idle_ms = args.integer(at).map_err(|_| IDLE_NO_INTEGER)?;
                request.min_idle_ms = Some(u64::try_from(min_idle_ms).map_err(|_| IDLE_NEGATIVE)?);
            } else if args.is(at, "noack") {
                if !is_group {
                    return Err(NOACK_IN_XREAD);
                }
                request.no_ack = true;
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        if request.keys.is_empty() {
            return Err(SYNTAX);
        }
        Ok(request)
    }

    /// Blocks, or replies as on a timeout if BLOCK is not given. `resume` replaces the arguments of the next run.
    fn wait(&self, ctx: &mut Ctx<'_>, resume: Option<Vec<Bytes>>) {
        match self.block_ms {
            Some(timeout_ms) => ctx.block_with(self.keys, timeout_ms, TimeoutReply::NullArray, resume),
            None => ctx.reply.null_array(),
        }
    }
}

fn parse_block(args: &Args<'_>, at: usize, now_ms: u64) -> Result<u64, Error> {
    let timeout_ms = args.integer(at).map_err(|_| TIMEOUT_NO_INTEGER)?;
    let timeout_ms = u64::try_from(timeout_ms).map_err(|_| TIMEOUT_NEGATIVE)?;
    let is_too_large = timeout_ms > (i64::MAX as u64).saturating_sub(now_ms);
    if is_too_large { Err(TIMEOUT_TOO_LARGE) } else { Ok(timeout_ms) }
}

fn unbalanced(is_group: bool) -> Error {
    let (name, symbol) = if is_group { ("xreadgroup", '>') } else { ("xread", '$') };
    Error::text(format!(
        "ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' must be specified."
    ))
}

fn meaningless(id: char) -> Error {
    Error::text(format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this \
         consumer by specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return \
         an empty result set."
    ))
}

/// The reply: one item for each stream with entries. An array of pairs, or a map in RESP3.
struct Streams {
    at: resp::Deferred,
    count: usize,
}

impl Streams {
    fn new(reply: &mut Reply) -> Streams {
        Streams { at: reply.defer(), count: 0 }
    }

    /// Writes the key. The caller then writes its entries.
    fn key(&mut self, reply: &mut Reply, key: &[u8]) {
        if reply.proto == Proto::Resp2 {
            reply.array(2);
        }
        reply.bulk(key);
        self.count += 1;
    }

    fn finish(self, reply: &mut Reply) {
        if reply.proto == Proto::Resp3 {
            reply.set_map(self.at, self.count)
        } else {
            reply.set_array(self.at, self.count)
        }
    }
}

/// XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]
pub(crate) fn xread(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let request = Request::parse(args, false, ctx.now_ms())?;
    let mut after = Vec::with_capacity(request.keys.len());
    for (key, id) in request.keys.iter().zip(request.ids) {
        let log = ctx.db.read::<Stream>(key)?.map(|stream| &stream.log);
        after.push(match *id {
            b"$" => log.map_or(StreamId::MIN, |log| log.counters().last_id),
            b"+" => log.and_then(|log| log.last_entry_id()?.prev()).unwrap_or(StreamId::MIN),
            b">" => return Err(NEW_IN_XREAD),
            id => parse_id(id)?,
        });
    }
    let mut streams = Streams::new(ctx.reply);
    for (key, after) in request.keys.iter().zip(&after) {
        let Some(stream) = ctx.db.read::<Stream>(key)? else { continue };
        if let Some(start) = after.next().filter(|start| stream.log.last_entry_id() >= Some(*start)) {
            streams.key(ctx.reply, key);
            reply_entries(ctx.reply, stream.log.range(start, StreamId::MAX).take(request.count));
        }
    }
    if streams.count > 0 {
        streams.finish(ctx.reply);
        return Ok(());
    }
    let has_dollar = request.ids.contains(&(b"$" as &[u8]));
    let resume = has_dollar.then(|| resume_args(args, &after));
    request.wait(ctx, resume);
    Ok(())
}

/// The arguments of an XREAD with `$` replaced by the IDs it currently stands for.
fn resume_args(args: &Args<'_>, after: &[StreamId]) -> Vec<Bytes> {
    let ids_at = args.len() - after.len();
    let word = |(at, word): (usize, &&[u8])| match *word {
        b"$" if at >= ids_at => Bytes::from(after[at - ids_at].to_string()),
        _ => args.to_bytes(at),
    };
    args.iter().enumerate().map(word).collect()
}

/// What XREADGROUP reads from a stream.
#[derive(Clone, Copy)]
enum Source {
    /// Entries that were not yet delivered to the group.
    New,
    /// The consumer's pending entries from this ID on.
    Pending(StreamId),
}

/// XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK]
/// STREAMS key [key ...] id [id ...]
pub(crate) fn xreadgroup(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let request = Request::parse(args, true, ctx.now_ms())?;
    let (group, consumer) = request.group.ok_or(NO_GROUP_OPTION)?;
    let mut sources = Vec::with_capacity(request.keys.len());
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = ctx.db.read::<Stream>(key)?;
        if !stream.is_some_and(|stream| stream.groups.contains_key(group)) {
            return Err(no_such_group(key, group, " in XREADGROUP with GROUP option"));
        }
        sources.push(match *id {
            b"$" => return Err(meaningless('$')),
            b"+" => return Err(meaningless('+')),
            b">" => Source::New,
            // No ID follows the largest one. Redis treats it like `>`.
            id => parse_id(id)?.next().map_or(Source::New, Source::Pending),
        });
    }
    if request.keys.iter().any(|key| ctx.db.is_borrowed(key)) {
        // The command is valid. Each core now reads its own streams, and this holds if none of them has anything.
        request.wait(ctx, None);
        return Ok(());
    }
    // The original command is not propagated. Each change below is propagated separately.
    ctx.db.effects.propagate_nothing();
    let mut streams = Streams::new(ctx.reply);
    for (key, source) in request.keys.iter().zip(sources) {
        read_for_group(ctx, &request, key, (group, consumer), source, &mut streams)?;
    }
    if streams.count > 0 {
        streams.finish(ctx.reply)
    } else {
        request.wait(ctx, None)
    }
    Ok(())
}

/// Whether a blocked XREADGROUP with these `args` may get an idle entry from one of `streams` at `now_ms`, or an error.
pub fn may_claim<'a>(
    args: &Args<'_>,
    mut streams: impl Iterator<Item = Option<&'a Stream>>,
    now_ms: u64,
) -> bool {
    let Ok(Request { group: Some((name, _)), min_idle_ms: Some(idle_ms), .. }) =
        Request::parse(args, true, 0)
    else {
        return false;
    };
    let has_idle = |stream: &Stream| {
        let mut idle = stream.groups.get(name)?.known_longest_pending(now_ms.saturating_sub(idle_ms))?;
        Some(idle.any(|id| stream.log.get(id).is_some()))
    };
    streams.any(|stream| stream.and_then(has_idle) != Some(false))
}

/// Handles one stream of XREADGROUP.
fn read_for_group(
    ctx: &mut Ctx<'_>,
    request: &Request<'_>,
    key: &[u8],
    (group_name, consumer_name): (&[u8], &[u8]),
    source: Source,
    streams: &mut Streams,
) -> CommandResult {
    let (now_ms, claims) = (ctx.now_ms(), Claims::new(ctx));
    let Some(stream) = ctx.db.write::<Stream>(key)? else { return Ok(()) };
    let Parts { log, groups, .. } = &mut **stream;
    let Some(group) = groups.get_mut(group_name) else { return Ok(()) };
    let (consumer, is_made) = consumer_seen(group, consumer_name, now_ms);
    let has_new = log.last_entry_id() > Some(group.last_id);
    let idle: Vec<Entry<'_>> = match (source, request.min_idle_ms) {
        (Source::New, Some(ms)) => group
            .longest_pending(now_ms.saturating_sub(ms))
            .filter_map(|id| log.get(id))
            .take(request.count)
            .collect(),
        _ => Vec::new(),
    };
    let mut reading =
        Reading { reply: ctx.reply, log, group, consumer, now_ms, count: request.count, claims };
    let mut position = None;
    let is_served = match source {
        Source::Pending(start) => {
            streams.key(reading.reply, key);
            reading.repeat_pending(start);
            true
        }
        Source::New if has_new || !idle.is_empty() => {
            streams.key(reading.reply, key);
            position = Some(reading.deliver(&idle, request));
            true
        }
        Source::New => false,
    };
    let claims = reading.claims;
    if is_made {
        report_new_consumer(ctx, key, group_name, consumer_name, claims.count > 0);
    }
    ctx.db.effects.dirty += u64::from(is_served);
    claims.propagate(ctx, key, group_name);
    if let Some(position) = position {
        position.propagate(ctx, key, group_name);
    }
    Ok(())
}

/// The state of reading one stream for one consumer.
struct Reading<'a> {
    reply: &'a mut Reply,
    log: &'a Log,
    group: &'a mut Group,
    consumer: ConsumerId,
    now_ms: u64,
    count: usize,
    /// Entries that became pending or were delivered again.
    claims: Claims,
}

impl Reading<'_> {
    /// Takes over a pending entry. Its reply has the idle time and the number of deliveries so far.
    fn claim(&mut self, entry: &Entry<'_>) {
        let before = self.group.pending()[&entry.id];
        reply_entry_with(
            self.reply,
            entry,
            &[self.now_ms.saturating_sub(before.delivered_at_ms), before.deliveries],
        );
        let pending = Pending {
            delivered_at_ms: self.now_ms,
            deliveries: before.next_delivery(),
            owner: self.consumer,
        };
        self.group.assign(entry.id, pending);
        self.claims.push(self.group, entry.id, pending);
    }

    /// Delivers the `idle` entries, then those after the group's last ID. Returns the new position of the group.
    fn deliver(&mut self, idle: &[Entry<'_>], request: &Request<'_>) -> GroupPosition {
        let (at, log, no_ack) = (self.reply.defer(), self.log, request.no_ack);
        idle.iter().for_each(|entry| self.claim(entry));
        let mut delivered = idle.len();
        let new = self.group.last_id.next().into_iter().flat_map(|start| log.range(start, StreamId::MAX));
        for entry in new.take(self.count - delivered) {
            self.group.advance(log, entry.id);
            reply_entry_with(self.reply, &entry, if request.min_idle_ms.is_some() { &[0, 0] } else { &[] });
            delivered += 1;
            if !no_ack {
                let pending = Pending { delivered_at_ms: self.now_ms, deliveries: 1, owner: self.consumer };
                self.group.assign(entry.id, pending);
                self.claims.push(self.group, entry.id, pending);
            }
        }
        if !no_ack || !idle.is_empty() {
            self.group.consumer_mut(self.consumer).active_at_ms = Some(self.now_ms);
        }
        self.reply.set_array(at, delivered);
        GroupPosition::of(self.group)
    }

    /// Delivers the consumer's pending entries from `start` on again. A deleted entry has null for its fields.
    fn repeat_pending(&mut self, start: StreamId) {
        let pending = self.group.consumer(self.consumer).pending();
        let ids: Vec<StreamId> = pending.range(start..).take(self.count).copied().collect();
        self.reply.array(ids.len());
        for id in ids {
            match self.log.get(id) {
                Some(entry) => {
                    reply_entry(self.reply, &entry);
                    if let Some(pending) = self.group.redeliver(id, self.now_ms) {
                        self.claims.push(self.group, id, pending);
                    }
                }
                None => {
                    self.reply.array(2);
                    reply_id(self.reply, id);
                    self.reply.null_array();
                }
            }
        }
    }
}
