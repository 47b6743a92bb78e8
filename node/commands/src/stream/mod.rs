//! The stream commands: adding and trimming, ranges, reading with and without groups, claims, reports.
//!
//! The data structure is in `store::types::stream`. There is one file per family of commands. This file has the shared
//! parts: parsing of IDs, and IDs and entries in replies.
//!
//! Reading for a group is a write, but it does not change the entries, so WATCH and blocked clients are not concerned.
//! As in Redis, such commands count as dirty but report no changed key.

mod add;
mod claim;
mod delete;
mod group;
mod info;
mod pending;
mod producers;
mod range;
mod read;

pub(crate) use add::{xadd, xdel, xsetid, xtrim};
pub(crate) use claim::{xautoclaim, xclaim};
pub(crate) use delete::{xackdel, xdelex};
pub(crate) use group::{create, create_consumer, delete_consumer, destroy, help as group_help, set_id};
pub(crate) use info::{consumers, groups, help as info_help, stream};
pub(crate) use pending::{xack, xnack, xpending};
pub(crate) use producers::{xcfgset, xidmprecord};
pub(crate) use range::{xlen, xrange, xrevrange};
pub use read::may_claim;
pub(crate) use read::{xread, xreadgroup};

use resp::Reply;
use store::types::int::IntText;
use store::types::listpack::Item;
use store::types::stream::{ConsumerId, Entry, Group, Pending, StreamId};

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::Class;
use crate::error::Error;

const INVALID_ID: Error = Error::new("ERR Invalid stream ID specified as stream command argument");
const INVALID_START: Error = Error::new("ERR invalid start ID for the interval");
const INVALID_END: Error = Error::new("ERR invalid end ID for the interval");

/// Parses an ID. A missing sequence number is 0. `-` and `+` are not accepted.
fn parse_id(text: &[u8]) -> Result<StreamId, Error> {
    StreamId::parse(text, 0).ok_or(INVALID_ID)
}

/// Parses all arguments from `from` on as IDs.
fn parse_ids(args: &Args<'_>, from: usize) -> Result<Vec<StreamId>, Error> {
    args[from..].iter().map(|text| parse_id(text)).collect()
}

/// Parses the start of an interval: an ID, `-`, `+`, or `(` and an ID that is excluded.
fn parse_start(text: &[u8]) -> Result<StreamId, Error> {
    match text {
        [b'(', id @ ..] if !id.is_empty() => parse_id(id)?.next().ok_or(INVALID_START),
        text => StreamId::parse_bound(text, 0).ok_or(INVALID_ID),
    }
}

/// Parses the end of an interval like [`parse_start`], but a missing sequence number is the largest.
fn parse_end(text: &[u8]) -> Result<StreamId, Error> {
    match text {
        [b'(', id @ ..] if !id.is_empty() => {
            StreamId::parse(id, u64::MAX).ok_or(INVALID_ID)?.prev().ok_or(INVALID_END)
        }
        text => StreamId::parse_bound(text, u64::MAX).ok_or(INVALID_ID),
    }
}

/// Parses a count. Negative numbers mean 0.
fn parse_count(args: &Args<'_>, at: usize) -> Result<usize, Error> {
    Ok(usize::try_from(args.integer(at)?.max(0)).unwrap_or(usize::MAX))
}

/// The error if the key or the group does not exist. Some commands add a `suffix`.
fn no_such_group(key: &[u8], group: &[u8], suffix: &str) -> Error {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    Error::text(format!("NOGROUP No such key '{key}' or consumer group '{group}'{suffix}"))
}

/// The error if the key exists, but not the group.
fn no_such_group_in(key: &[u8], group: &[u8]) -> Error {
    let (key, group) = (String::from_utf8_lossy(key), String::from_utf8_lossy(group));
    Error::text(format!("NOGROUP No such consumer group '{group}' for key name '{key}'"))
}

/// An ID as text, formatted without an allocation because every entry in a reply has one.
struct IdText {
    bytes: [u8; 41],
    start: usize,
}

impl IdText {
    fn new(id: StreamId) -> IdText {
        let mut text = IdText { bytes: [0; 41], start: 41 };
        text.prepend(id.seq);
        text.start -= 1;
        text.bytes[text.start] = b'-';
        text.prepend(id.ms);
        text
    }

    fn prepend(&mut self, mut number: u64) {
        loop {
            self.start -= 1;
            self.bytes[self.start] = b'0' + (number % 10) as u8;
            number /= 10;
            if number == 0 {
                return;
            }
        }
    }

    fn as_bytes(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

fn reply_id(reply: &mut Reply, id: StreamId) {
    reply.bulk(IdText::new(id).as_bytes());
}

/// Replies with an entry as `[id, [field, value, ...]]`.
fn reply_entry(reply: &mut Reply, entry: &Entry<'_>) {
    reply_entry_with(reply, entry, &[]);
}

/// Replies with an entry as `[id, [field, value, ...], number, ...]`.
fn reply_entry_with(reply: &mut Reply, entry: &Entry<'_>, numbers: &[u64]) {
    reply.array(2 + numbers.len());
    reply_id(reply, entry.id);
    reply.array(2 * entry.len());
    for (field, value) in entry.fields() {
        reply_item(reply, field);
        reply_item(reply, value);
    }
    numbers.iter().for_each(|number| reply.integer(*number as i64));
}

fn reply_item(reply: &mut Reply, item: Item<'_>) {
    reply.bulk(item.as_bytes(&mut IntText::default()));
}

/// Replies with an array of entries and returns their number.
fn reply_entries<'a>(reply: &mut Reply, entries: impl Iterator<Item = Entry<'a>>) -> usize {
    let at = reply.defer();
    let count = entries.map(|entry| reply_entry(reply, &entry)).count();
    reply.set_array(at, count);
    count
}

/// The reply to HELP of a container command: the syntax and the purpose of each subcommand.
fn reply_help(reply: &mut Reply, container: &str, subcommands: &[(&str, &str)]) {
    reply.array(2 * subcommands.len() + 3);
    reply.simple(&format!("{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for (words, what) in subcommands.iter().chain([&("HELP", "Print this help.")]) {
        reply.simple(words);
        reply.simple(&format!("    {what}"));
    }
}

/// Finds or creates the consumer and updates the time it was last seen. Returns true if it was created.
fn consumer_seen(group: &mut Group, name: &[u8], now_ms: u64) -> (ConsumerId, bool) {
    if let Some(id) = group.find_consumer(name) {
        group.consumer_mut(id).seen_at_ms = now_ms;
        return (id, false);
    }
    (group.create_consumer(name, now_ms).expect("the name is free"), true)
}

/// Reports that a command created a consumer implicitly. It is propagated explicitly, unless the command
/// `has_claims` from which replicas learn of the consumer.
fn report_new_consumer(ctx: &mut Ctx<'_>, key: &[u8], group: &[u8], consumer: &[u8], has_claims: bool) {
    ctx.db.effects.dirty += 1;
    ctx.notify(key, Class::Stream, "xgroup-createconsumer");
    if !has_claims {
        ctx.propagate_as(&[b"XGROUP", b"CREATECONSUMER", key, group, consumer]);
    }
}

/// Changes of pending entries, collected to be propagated.
struct Claims {
    count: u64,
    is_recording: bool,
    list: Vec<Claim>,
}

struct Claim {
    entry: StreamId,
    pending: Pending,
    consumer: Vec<u8>,
    /// The group's last ID at the time of the claim.
    last_id: StreamId,
}

impl Claims {
    /// An empty list. If commands are not recorded, claims are only counted.
    fn new(ctx: &Ctx<'_>) -> Claims {
        Claims { count: 0, is_recording: ctx.db.effects.recording, list: Vec::new() }
    }

    fn push(&mut self, group: &Group, entry: StreamId, pending: Pending) {
        self.count += 1;
        if self.is_recording {
            let consumer = group.consumer(pending.owner).name().to_vec();
            self.list.push(Claim { entry, pending, consumer, last_id: group.last_id });
        }
    }

    /// Propagates each claim as an idempotent XCLAIM.
    fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8], group: &[u8]) {
        for claim in &self.list {
            ctx.propagate_as(&[
                b"XCLAIM",
                key,
                group,
                &claim.consumer,
                b"0",
                IdText::new(claim.entry).as_bytes(),
                b"TIME",
                claim.pending.delivered_at_ms.to_string().as_bytes(),
                b"RETRYCOUNT",
                claim.pending.deliveries.to_string().as_bytes(),
                b"FORCE",
                b"JUSTID",
                b"LASTID",
                IdText::new(claim.last_id).as_bytes(),
            ]);
        }
    }
}

/// The position of a group, to be propagated.
struct GroupPosition {
    last_id: StreamId,
    entries_read: Option<u64>,
}

impl GroupPosition {
    fn of(group: &Group) -> GroupPosition {
        GroupPosition { last_id: group.last_id, entries_read: group.entries_read }
    }

    fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8], group: &[u8]) {
        let entries_read = self.entries_read.map_or("-1".to_owned(), |read| read.to_string());
        let last_id = IdText::new(self.last_id);
        let words = [b"XGROUP", b"SETID" as &[u8], key, group, last_id.as_bytes(), b"ENTRIESREAD"];
        ctx.propagate_as(&[&words[..], &[entries_read.as_bytes()]].concat());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_print_as_they_are_read() {
        for (ms, seq) in [(0, 0), (1, 10), (u64::MAX, u64::MAX)] {
            let id = StreamId::new(ms, seq);
            assert_eq!(IdText::new(id).as_bytes(), id.to_string().as_bytes());
        }
    }

    #[test]
    fn intervals() {
        assert_eq!(parse_start(b"5"), Ok(StreamId::new(5, 0)));
        assert_eq!(parse_end(b"5"), Ok(StreamId::new(5, u64::MAX)));
        assert_eq!(parse_start(b"(5-3"), Ok(StreamId::new(5, 4)));
        assert_eq!(parse_end(b"(5-3"), Ok(StreamId::new(5, 2)));
        assert_eq!(parse_end(b"(5"), Ok(StreamId::new(5, u64::MAX - 1)));
        assert_eq!(parse_start(b"-"), Ok(StreamId::MIN));
        assert_eq!(parse_start(b"(-"), Err(INVALID_ID));
        assert_eq!(parse_start(b"("), Err(INVALID_ID));
        assert_eq!(parse_start(b"(18446744073709551615-18446744073709551615"), Err(INVALID_START));
        assert_eq!(parse_end(b"(0-0"), Err(INVALID_END));
    }
}
