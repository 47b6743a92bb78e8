//! Encodes streams: nodes, counters, and for each group the pending entries and consumers.

use crate::EntryRef;
use crate::types::Stream;
use crate::types::stream::{Consumer, Group, StreamId};

use crate::serialize::format::{PRODUCERS_FIELD, op};
use crate::serialize::writer::Writer;

/// Written for an unknown count. Redis reads it as -1.
const UNKNOWN_COUNT: u64 = u64::MAX;

/// The progress of encoding a stream: the part to write next.
#[derive(Default)]
pub enum StreamPlace {
    #[default]
    Start,
    /// The nodes, starting at this ID.
    Nodes(StreamId),
    /// The group after the one with this name. `None` means the first group.
    GroupAfter(Option<Box<[u8]>>),
    /// The pending entries of the group with this name, starting at this ID.
    Pending(Box<[u8]>, StreamId),
    /// The consumer with this index in the group with this name. If an ID is given, the consumer's pending
    /// entries are written from this ID on; `None` means that the consumer is not started yet.
    Consumer(Box<[u8]>, usize, Option<StreamId>),
}

impl StreamPlace {
    /// Writes until `out` has `end` bytes. Returns the next part to write, or `None` at the end.
    pub(super) fn write_some(self, stream: &Stream, end: usize, out: &mut Writer) -> Option<StreamPlace> {
        match self {
            StreamPlace::Start => {
                out.length(stream.log.filled_node_count() as u64);
                Some(StreamPlace::Nodes(StreamId::MIN))
            }
            StreamPlace::Nodes(from) => Some(write_nodes(stream, from, end, out)),
            StreamPlace::GroupAfter(before) => next_group(stream, before, out),
            StreamPlace::Pending(name, from) => {
                let group = stream.groups.get(&name)?;
                Some(match write_pending(group, from, end, out) {
                    Some(from) => StreamPlace::Pending(name, from),
                    None => {
                        out.length(group.consumers().len() as u64);
                        StreamPlace::Consumer(name, 0, None)
                    }
                })
            }
            StreamPlace::Consumer(name, index, from) => {
                let group = stream.groups.get(&name)?;
                Some(match group.consumers().nth(index) {
                    None => StreamPlace::GroupAfter(Some(name)),
                    Some(consumer) => match write_consumer(consumer, from, end, out) {
                        Some(from) => StreamPlace::Consumer(name, index, Some(from)),
                        None => StreamPlace::Consumer(name, index + 1, None),
                    },
                })
            }
        }
    }
}

/// Writes the idempotent producers of a stream, if `entry` is a stream that has some, in the layout of Redis 8.6. The
/// RDB type that Redis uses for such streams would make the whole file unreadable for all other servers. So they go
/// into an auxiliary field, which Redis and Valkey skip: before the key in a file, and after the value in a payload.
pub fn write_producers(entry: EntryRef<'_>, out: &mut Writer) {
    let Some(producers) = entry.get::<Stream>().and_then(|stream| stream.producers.as_ref()) else { return };
    let records: Vec<_> = producers.records().collect();
    let by_producer: Vec<_> = records.chunk_by(|a, b| a.0 == b.0).collect();
    let mut text = Writer::new(false);
    text.length(producers.retention().seconds);
    text.length(producers.retention().count);
    text.length(by_producer.len() as u64);
    for own in by_producer {
        text.string(own[0].0);
        text.length(own.len() as u64);
        for (_, name, id) in own {
            text.string(name);
            write_id(*id, &mut text);
        }
    }
    text.length(producers.added);
    text.length(producers.duplicates);
    out.byte(op::AUX);
    out.string(PRODUCERS_FIELD);
    out.blob(&text.into_vec());
}

fn write_nodes(stream: &Stream, from: StreamId, end: usize, out: &mut Writer) -> StreamPlace {
    for (base, listpack) in stream.log.filled_nodes_from(from) {
        if out.len() >= end {
            return StreamPlace::Nodes(base);
        }
        out.blob(&base.to_be_bytes());
        out.blob(listpack.as_bytes());
    }
    let counters = stream.log.counters();
    out.length(counters.length);
    for id in [counters.last_id, counters.first_id, counters.max_deleted_id] {
        write_id(id, out);
    }
    out.length(counters.entries_added);
    out.length(stream.groups.len() as u64);
    StreamPlace::GroupAfter(None)
}

fn write_id(id: StreamId, out: &mut Writer) {
    out.length(id.ms);
    out.length(id.seq);
}

fn next_group(stream: &Stream, before: Option<Box<[u8]>>, out: &mut Writer) -> Option<StreamPlace> {
    use std::ops::Bound::{Excluded, Unbounded};
    let from = before.map_or(Unbounded, Excluded);
    let (name, group) = stream.groups.range((from, Unbounded)).next()?;
    out.string(name);
    write_id(group.last_id, out);
    out.length(group.entries_read.unwrap_or(UNKNOWN_COUNT));
    out.length(group.pending().len() as u64);
    Some(StreamPlace::Pending(name.clone(), StreamId::MIN))
}

/// Writes the pending entries of a group, starting at `from`. Returns the ID to continue with, or `None` at the end.
fn write_pending(group: &Group, from: StreamId, end: usize, out: &mut Writer) -> Option<StreamId> {
    for (&id, delivery) in group.pending().range(from..) {
        if out.len() >= end {
            return Some(id);
        }
        out.raw(&id.to_be_bytes());
        out.millis(delivery.delivered_at_ms as i64);
        out.length(delivery.deliveries);
    }
    None
}

/// Writes a consumer or continues with its pending entries. Returns the ID to continue with, or `None` at the end.
fn write_consumer(
    consumer: &Consumer,
    from: Option<StreamId>,
    end: usize,
    out: &mut Writer,
) -> Option<StreamId> {
    if from.is_none() {
        out.string(consumer.name());
        out.millis(consumer.seen_at_ms as i64);
        out.length(consumer.pending().len() as u64);
    }
    for &id in consumer.pending().range(from.unwrap_or(StreamId::MIN)..) {
        if out.len() >= end {
            return Some(id);
        }
        out.raw(&id.to_be_bytes());
    }
    None
}
