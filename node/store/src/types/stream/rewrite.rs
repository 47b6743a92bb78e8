//! The commands that recreate a stream: its entries and counters, then each group with its consumers.
//!
//! An entry that was deleted can still be pending, but XCLAIM only takes entries that exist. So a placeholder is added
//! for it, and deleted at the end.

use std::iter::successors;
use std::ops::Bound::{Excluded, Unbounded};

use super::{Stream, StreamId};
use crate::serialize::rewrite::{CommandBuilder, items_max};
use crate::serialize::writer::Writer;

/// The part of a stream to write next.
pub enum RewritePosition {
    /// The entries from this ID on.
    Entries(StreamId),
    /// The consumer group after the one with this name, or the first group.
    GroupAfter(Option<Box<[u8]>>),
    /// In the group with this name: the consumer with this index, and its pending entries from this ID on.
    Consumer(Box<[u8]>, usize, StreamId),
    /// The deletion of the placeholders from this ID on.
    Placeholders(StreamId),
}

/// Writes the part at `position`. Returns the next position, or `None` at the end.
pub(super) fn write_part(
    key: &[u8],
    stream: &Stream,
    position: RewritePosition,
    out: &mut Writer,
) -> Option<RewritePosition> {
    match position {
        RewritePosition::Entries(from) => write_entries(key, stream, from, out),
        RewritePosition::GroupAfter(before) => write_group(key, stream, before, out),
        RewritePosition::Consumer(name, index, from) => write_consumer(key, stream, name, index, from, out),
        RewritePosition::Placeholders(from) => delete_placeholders(key, stream, from, out),
    }
}

/// The first ID from `from` on that is pending in any group, and that XADD could add.
fn next_pending(stream: &Stream, from: StreamId) -> Option<StreamId> {
    let firsts = stream.groups.values().filter_map(|group| Some(*group.pending().range(from..).next()?.0));
    firsts.min().filter(|id| *id <= stream.log.counters().last_id)
}

fn write_entries(key: &[u8], stream: &Stream, from: StreamId, out: &mut Writer) -> Option<RewritePosition> {
    let (mut entries, mut pending) =
        (stream.log.range(from, StreamId::MAX).peekable(), next_pending(stream, from));
    let mut written = 0;
    while let Some(id) = entries.peek().map(|entry| entry.id).into_iter().chain(pending).min() {
        if written == items_max() {
            return Some(RewritePosition::Entries(id));
        }
        let command = CommandBuilder::of("XADD").bytes(key).id(id);
        match entries.next_if(|entry| entry.id == id) {
            Some(entry) => {
                entry.fields().fold(command, |command, (field, value)| command.item(field).item(value))
            }
            None => command.text("x").text("y"),
        }
        .write(out);
        if pending == Some(id) {
            pending = id.next().and_then(|next| next_pending(stream, next));
        }
        written += 1;
    }
    if written == 0 {
        // XADD with MAXLEN 0 is the only command that creates a stream without entries.
        let id = stream.log.counters().last_id.max(StreamId { ms: 0, seq: 1 });
        let command = CommandBuilder::of("XADD").bytes(key).text("MAXLEN").text("0").id(id);
        command.text("x").text("y").write(out);
    }
    // XSETID refuses a count below the length, which includes the placeholders for now.
    let length_max =
        stream.log.len() + stream.groups.values().map(|group| group.pending().len() as u64).sum::<u64>();
    write_counters(key, stream, length_max.max(stream.log.counters().entries_added), out);
    Some(RewritePosition::GroupAfter(None))
}

fn write_counters(key: &[u8], stream: &Stream, entries_added: u64, out: &mut Writer) {
    let counters = stream.log.counters();
    let command = CommandBuilder::of("XSETID").bytes(key).id(counters.last_id);
    let command = command.text("ENTRIESADDED").number(entries_added);
    command.text("MAXDELETEDID").id(counters.max_deleted_id).write(out);
}

/// Trims the placeholders before the first entry. Unlike XDEL, that leaves no trace in the counters.
fn trim_placeholders(key: &[u8], stream: &Stream, out: &mut Writer) -> Option<RewritePosition> {
    if stream.groups.values().all(|group| group.pending().is_empty()) {
        return None;
    }
    let first = stream.log.range(StreamId::MIN, StreamId::MAX).next().map(|entry| entry.id);
    let command = CommandBuilder::of("XTRIM").bytes(key);
    match first {
        Some(id) => command.text("MINID").id(id).write(out),
        None => command.text("MAXLEN").text("0").write(out),
    }
    Some(RewritePosition::Placeholders(first.unwrap_or(StreamId::MAX)))
}

fn delete_placeholders(
    key: &[u8],
    stream: &Stream,
    from: StreamId,
    out: &mut Writer,
) -> Option<RewritePosition> {
    let pending = successors(next_pending(stream, from), |id| next_pending(stream, id.next()?));
    for (seen, id) in pending.enumerate() {
        if seen == items_max() {
            return Some(RewritePosition::Placeholders(id));
        }
        if stream.log.get(id).is_none() {
            CommandBuilder::of("XDEL").bytes(key).id(id).write(out);
        }
    }
    write_counters(key, stream, stream.log.counters().entries_added, out);
    None
}

/// Writes the commands that recreate the idempotent producers of a stream, after all its other commands.
pub(crate) fn rewrite_producers(key: &[u8], stream: &Stream, out: &mut Writer) {
    let Some(producers) = &stream.producers else { return };
    let command =
        CommandBuilder::of("XCFGSET").bytes(key).text("IDMP-DURATION").number(producers.retention().seconds);
    command.text("IDMP-MAXSIZE").number(producers.retention().count).write(out);
    for (producer, name, id) in producers.records().filter(|(.., id)| stream.log.get(*id).is_some()) {
        CommandBuilder::of("XIDMPRECORD").bytes(key).bytes(producer).bytes(name).id(id).write(out);
    }
}

fn write_group(
    key: &[u8],
    stream: &Stream,
    before: Option<Box<[u8]>>,
    out: &mut Writer,
) -> Option<RewritePosition> {
    let from = before.map_or(Unbounded, Excluded);
    let Some((name, group)) = stream.groups.range((from, Unbounded)).next() else {
        return trim_placeholders(key, stream, out);
    };
    let command = CommandBuilder::of("XGROUP").text("CREATE").bytes(key).bytes(name).id(group.last_id);
    let read = group.entries_read.map_or_else(|| "-1".to_owned(), |read| read.to_string());
    command.text("ENTRIESREAD").text(&read).write(out);
    Some(RewritePosition::Consumer(name.clone(), 0, StreamId::MIN))
}

fn write_consumer(
    key: &[u8],
    stream: &Stream,
    name: Box<[u8]>,
    index: usize,
    from: StreamId,
    out: &mut Writer,
) -> Option<RewritePosition> {
    let group = stream.groups.get(&name)?;
    let Some(consumer) = group.consumers().nth(index) else {
        return Some(RewritePosition::GroupAfter(Some(name)));
    };
    if from == StreamId::MIN && !consumer.is_nobody() {
        CommandBuilder::of("XGROUP")
            .text("CREATECONSUMER")
            .bytes(key)
            .bytes(&name)
            .bytes(consumer.name())
            .write(out);
    }
    for (written, id) in consumer.pending().range(from..).enumerate() {
        if written == items_max() {
            return Some(RewritePosition::Consumer(name, index, *id));
        }
        if let Some(delivery) = group.pending().get(id) {
            let command =
                CommandBuilder::of("XCLAIM").bytes(key).bytes(&name).bytes(consumer.name()).text("0").id(*id);
            let command = command.text("TIME").number(delivery.delivered_at_ms);
            command.text("RETRYCOUNT").number(delivery.deliveries).text("JUSTID").text("FORCE").write(out);
        }
    }
    Some(RewritePosition::Consumer(name, index + 1, StreamId::MIN))
}

impl CommandBuilder {
    fn id(self, id: StreamId) -> CommandBuilder {
        self.text(&format!("{}-{}", id.ms, id.seq))
    }
}
