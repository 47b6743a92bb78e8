//! The commands that recreate a stream: its entries and counters, then each group with its consumers.

use std::ops::Bound::{Excluded, Unbounded};

use super::{Stream, StreamId};
use crate::serialize::rewrite::{CommandBuilder, ITEMS_MAX};
use crate::serialize::writer::Writer;

/// The part of a stream to write next.
pub enum RewritePosition {
    /// The entries from this ID on.
    Entries(StreamId),
    /// The consumer group after the one with this name, or the first group.
    GroupAfter(Option<Box<[u8]>>),
    /// In the group with this name: the consumer with this index, and its pending entries from this ID on.
    Consumer(Box<[u8]>, usize, StreamId),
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
    }
}

fn write_entries(key: &[u8], stream: &Stream, from: StreamId, out: &mut Writer) -> Option<RewritePosition> {
    for (written, entry) in stream.log.range(from, StreamId::MAX).enumerate() {
        if written == ITEMS_MAX {
            return Some(RewritePosition::Entries(entry.id));
        }
        let command = CommandBuilder::of("XADD").bytes(key).id(entry.id);
        entry.fields().fold(command, |command, (field, value)| command.item(field).item(value)).write(out);
    }
    let counters = stream.log.counters();
    if stream.log.is_empty() {
        // XADD with MAXLEN 0 is the only command that creates a stream without entries.
        let id = counters.last_id.max(StreamId { ms: 0, seq: 1 });
        let command = CommandBuilder::of("XADD").bytes(key).text("MAXLEN").text("0").id(id);
        command.text("x").text("y").write(out);
    }
    let command = CommandBuilder::of("XSETID").bytes(key).id(counters.last_id);
    let command = command.text("ENTRIESADDED").number(counters.entries_added);
    command.text("MAXDELETEDID").id(counters.max_deleted_id).write(out);
    if let Some(producers) = &stream.producers {
        let command = CommandBuilder::of("XCFGSET")
            .bytes(key)
            .text("IDMP-DURATION")
            .number(producers.retention().seconds);
        command.text("IDMP-MAXSIZE").number(producers.retention().count).write(out);
        for (producer, name, id) in producers.records().filter(|(.., id)| stream.log.get(*id).is_some()) {
            CommandBuilder::of("XIDMPRECORD").bytes(key).bytes(producer).bytes(name).id(id).write(out);
        }
    }
    Some(RewritePosition::GroupAfter(None))
}

fn write_group(
    key: &[u8],
    stream: &Stream,
    before: Option<Box<[u8]>>,
    out: &mut Writer,
) -> Option<RewritePosition> {
    let from = before.map_or(Unbounded, Excluded);
    let (name, group) = stream.groups.range((from, Unbounded)).next()?;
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
        if written == ITEMS_MAX {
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
