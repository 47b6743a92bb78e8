//! A base file written as commands that recreate the keys (`aof-use-rdb-preamble no`).
//!
//! A collection is written in several commands of about [`ITEMS_MAX`] elements each, so that writing and loading a
//! large one can be split into small steps. A step that stops within a value returns the position to continue from, as
//! the RDB format does (`rdb::encode`). The value does not change until it is written completely.

use ::aof::write_timestamp;
use bytes::Bytes;
use rdb::{Format, Writer};
use resp::{format_double, write_command};
use store::types::hash::ALL;
use store::types::int::IntText;
use store::types::list::Side;
use store::types::listpack::Item;
use store::types::stream::StreamId;
use store::types::{Hash, List, Set, Stream, Zset};
use store::{DbIndex, EntryRef};

/// Elements per command.
const ITEMS_MAX: usize = 64;

/// The snapshot format for a base file of commands.
pub struct CommandFormat {
    /// The source code of each function library.
    pub functions: Vec<Bytes>,
    /// The time to write as an annotation, Unix time in seconds; `None` without `aof-timestamp-enabled`.
    pub timestamp_s: Option<u64>,
}

/// The position within a key's value to continue from; its kind depends on the type.
#[derive(Default)]
pub enum ValuePosition {
    /// Nothing is written yet.
    #[default]
    Start,
    /// The element with this index or rank.
    Index(usize),
    /// A scan continues at this cursor.
    Cursor(u64),
    /// The stream's entries from this ID on.
    Entries(StreamId),
    /// The consumer group after the one with this name, or the first group.
    GroupAfter(Option<Box<[u8]>>),
    /// In the group with this name: the consumer with this index, and its pending entries from this ID on.
    Consumer(Box<[u8]>, usize, StreamId),
    /// The value is complete; only its expiry time is missing.
    Written,
}

impl Format for CommandFormat {
    type Progress = ValuePosition;

    fn begin(&mut self, _keys: u64, _expires: u64, out: &mut Writer) {
        if let Some(now_s) = self.timestamp_s {
            let mut note = Vec::new();
            write_timestamp(&mut note, now_s);
            out.raw(&note);
        }
        for code in &self.functions {
            CommandBuilder::of("FUNCTION").text("LOAD").bytes(code).write(out);
        }
        self.select(0, out);
    }

    fn select(&self, db: DbIndex, out: &mut Writer) {
        CommandBuilder::of("SELECT").number(u64::from(db)).write(out);
    }

    fn record(&self, entry: EntryRef<'_>, place: &mut ValuePosition, limit: usize, out: &mut Writer) -> bool {
        let end = out.len().saturating_add(limit.max(1));
        while !matches!(place, ValuePosition::Written) {
            if out.len() >= end {
                return false;
            }
            *place = write_some(entry, std::mem::take(place), out);
        }
        if let Some(at_ms) = entry.expire_at() {
            CommandBuilder::of("PEXPIREAT").bytes(entry.key()).number(at_ms).write(out);
        }
        true
    }

    fn end(&mut self, _out: &mut Writer) {}

    fn has_checksum(&self) -> bool {
        false
    }

    fn seal(&self, _checksum: u64, _out: &mut Vec<u8>) {}
}

/// Writes the next command or commands of `entry`, and returns the position to continue from.
fn write_some(entry: EntryRef<'_>, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    let key = entry.key();
    if let Some(string) = entry.string() {
        CommandBuilder::of("SET").bytes(key).bytes(&string.to_cow()).write(out);
        return ValuePosition::Written;
    }
    if let Some(list) = entry.get::<List>() {
        return write_list(key, list, place, out);
    }
    if let Some(set) = entry.get::<Set>() {
        return write_set(key, set, place, out);
    }
    if let Some(zset) = entry.get::<Zset>() {
        return write_zset(key, zset, place, out);
    }
    if let Some(hash) = entry.get::<Hash>() {
        return write_hash(key, hash, place, out);
    }
    let stream = entry.get::<Stream>().expect("no string and none of the other collections");
    write_stream(key, stream, place, out)
}

fn index_of(place: &ValuePosition) -> usize {
    if let ValuePosition::Index(index) = place { *index } else { 0 }
}

fn cursor_of(place: &ValuePosition) -> u64 {
    if let ValuePosition::Cursor(cursor) = place { *cursor } else { 0 }
}

fn after(index: usize, len: usize) -> ValuePosition {
    if index < len { ValuePosition::Index(index) } else { ValuePosition::Written }
}

fn write_list(key: &[u8], list: &List, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    let from = index_of(&place);
    let mut words = CommandBuilder::of("RPUSH").bytes(key);
    list.for_each(Side::Front, from, ITEMS_MAX, |item| words.0.push(item.to_vec()));
    words.write(out);
    after(from + ITEMS_MAX, list.len())
}

fn write_zset(key: &[u8], zset: &Zset, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    let from = index_of(&place);
    let mut words = CommandBuilder::of("ZADD").bytes(key);
    for (member, score) in zset.range(from..from + ITEMS_MAX) {
        let mut text = Vec::new();
        format_double(score, &mut text);
        words = words.bytes(&text).item(member);
    }
    words.write(out);
    after(from + ITEMS_MAX, zset.len())
}

fn write_set(key: &[u8], set: &Set, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    let mut members = Vec::new();
    let mut cursor = cursor_of(&place);
    loop {
        cursor = set.scan(cursor, |member| members.push(owned(member)));
        if cursor == 0 || members.len() >= ITEMS_MAX {
            break;
        }
    }
    for some in members.chunks(ITEMS_MAX) {
        some.iter()
            .fold(CommandBuilder::of("SADD").bytes(key), |words, member| words.bytes(member))
            .write(out);
    }
    if cursor == 0 { ValuePosition::Written } else { ValuePosition::Cursor(cursor) }
}

fn write_hash(key: &[u8], hash: &Hash, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    let mut fields = Vec::new();
    let mut cursor = cursor_of(&place);
    loop {
        cursor = hash.scan(cursor, ALL, |field| {
            fields.push((owned(field.field), owned(field.value), field.expiry));
        });
        if cursor == 0 || fields.len() >= ITEMS_MAX {
            break;
        }
    }
    for some in fields.chunks(ITEMS_MAX) {
        let set = CommandBuilder::of("HSET").bytes(key);
        some.iter().fold(set, |words, (field, value, _)| words.bytes(field).bytes(value)).write(out);
    }
    for (field, _, expiry) in &fields {
        if let Some(at_ms) = expiry {
            let words = CommandBuilder::of("HPEXPIREAT").bytes(key).number(*at_ms);
            words.text("FIELDS").text("1").bytes(field).write(out);
        }
    }
    if cursor == 0 { ValuePosition::Written } else { ValuePosition::Cursor(cursor) }
}

fn write_stream(key: &[u8], stream: &Stream, place: ValuePosition, out: &mut Writer) -> ValuePosition {
    match place {
        ValuePosition::GroupAfter(before) => write_group(key, stream, before, out),
        ValuePosition::Consumer(name, index, from) => write_consumer(key, stream, name, index, from, out),
        ValuePosition::Entries(from) => write_entries(key, stream, from, out),
        _ => write_entries(key, stream, StreamId::MIN, out),
    }
}

fn write_entries(key: &[u8], stream: &Stream, from: StreamId, out: &mut Writer) -> ValuePosition {
    for (written, entry) in stream.log.range(from, StreamId::MAX).enumerate() {
        if written == ITEMS_MAX {
            return ValuePosition::Entries(entry.id);
        }
        let words = CommandBuilder::of("XADD").bytes(key).id(entry.id);
        entry.fields().fold(words, |words, (field, value)| words.item(field).item(value)).write(out);
    }
    let counters = stream.log.counters();
    if stream.log.is_empty() {
        // XADD with MAXLEN 0 is the only command that creates a stream without entries.
        let id = counters.last_id.max(StreamId { ms: 0, seq: 1 });
        let words = CommandBuilder::of("XADD").bytes(key).text("MAXLEN").text("0").id(id);
        words.text("x").text("y").write(out);
    }
    let words = CommandBuilder::of("XSETID").bytes(key).id(counters.last_id);
    let words = words.text("ENTRIESADDED").number(counters.entries_added);
    words.text("MAXDELETEDID").id(counters.max_deleted_id).write(out);
    if let Some(producers) = &stream.producers {
        let words = CommandBuilder::of("XCFGSET")
            .bytes(key)
            .text("IDMP-DURATION")
            .number(producers.retention().seconds);
        words.text("IDMP-MAXSIZE").number(producers.retention().count).write(out);
        for (producer, name, id) in producers.records().filter(|(.., id)| stream.log.get(*id).is_some()) {
            CommandBuilder::of("XIDMPRECORD").bytes(key).bytes(producer).bytes(name).id(id).write(out);
        }
    }
    ValuePosition::GroupAfter(None)
}

fn write_group(key: &[u8], stream: &Stream, before: Option<Box<[u8]>>, out: &mut Writer) -> ValuePosition {
    use std::ops::Bound::{Excluded, Unbounded};
    let from = before.map_or(Unbounded, Excluded);
    let Some((name, group)) = stream.groups.range((from, Unbounded)).next() else {
        return ValuePosition::Written;
    };
    let words = CommandBuilder::of("XGROUP").text("CREATE").bytes(key).bytes(name).id(group.last_id);
    let read = group.entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
    words.text("ENTRIESREAD").text(&read).write(out);
    ValuePosition::Consumer(name.clone(), 0, StreamId::MIN)
}

fn write_consumer(
    key: &[u8],
    stream: &Stream,
    name: Box<[u8]>,
    index: usize,
    from: StreamId,
    out: &mut Writer,
) -> ValuePosition {
    let Some(group) = stream.groups.get(&name) else { return ValuePosition::Written };
    let Some(consumer) = group.consumers().nth(index) else { return ValuePosition::GroupAfter(Some(name)) };
    if from == StreamId::MIN && !consumer.is_nobody() {
        CommandBuilder::of("XGROUP")
            .text("CREATECONSUMER")
            .bytes(key)
            .bytes(&name)
            .bytes(consumer.name())
            .write(out);
    }
    for (written, id) in consumer.pending().range(from..).enumerate() {
        if written == ITEMS_MAX {
            return ValuePosition::Consumer(name, index, *id);
        }
        if let Some(delivery) = group.pending().get(id) {
            let words =
                CommandBuilder::of("XCLAIM").bytes(key).bytes(&name).bytes(consumer.name()).text("0").id(*id);
            let words = words.text("TIME").number(delivery.delivered_at_ms);
            words.text("RETRYCOUNT").number(delivery.deliveries).text("JUSTID").text("FORCE").write(out);
        }
    }
    ValuePosition::Consumer(name, index + 1, StreamId::MIN)
}

fn owned(item: Item<'_>) -> Vec<u8> {
    item.as_bytes(&mut IntText::default()).to_vec()
}

/// A command being built, argument by argument.
struct CommandBuilder(Vec<Vec<u8>>);

impl CommandBuilder {
    fn of(name: &str) -> CommandBuilder {
        CommandBuilder(vec![name.as_bytes().to_vec()])
    }

    fn bytes(mut self, word: &[u8]) -> CommandBuilder {
        self.0.push(word.to_vec());
        self
    }

    fn text(self, word: &str) -> CommandBuilder {
        self.bytes(word.as_bytes())
    }

    fn item(self, item: Item<'_>) -> CommandBuilder {
        self.bytes(item.as_bytes(&mut IntText::default()))
    }

    fn number(self, number: u64) -> CommandBuilder {
        self.text(&number.to_string())
    }

    fn id(self, id: StreamId) -> CommandBuilder {
        self.text(&format!("{}-{}", id.ms, id.seq))
    }

    fn write(self, out: &mut Writer) {
        let mut command = Vec::new();
        write_command(&mut command, self.0.iter());
        out.raw(&command);
    }
}
