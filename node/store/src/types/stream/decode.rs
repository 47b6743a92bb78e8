//! Decodes streams: nodes, counters, and for each group the pending entries and consumers.
//!
//! Redis 8.6 added records of idempotent producers, at the end. Redis 8.8 added pending entries that a consumer gave
//! back and that nobody owns (XNACK).

use std::collections::BTreeMap;

use crate::types::listpack::Listpack;
use crate::types::stream::{
    ConsumerId, Counters, Group, LogBuilder, Pending, Producers, Retention, StreamId,
};
use crate::types::{Limits, Stream};

use crate::serialize::format::kind;
use crate::serialize::reader::{Read, ReadError, Reader};

/// The value of an unknown count.
const UNKNOWN_COUNT: u64 = u64::MAX;
/// The time stored for "never".
const NEVER: i64 = -1;

const BAD_NODES: ReadError = ReadError::Malformed("a stream whose entries are malformed");

/// The layouts of streams, from the oldest to the newest. Each one has all fields of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Layout {
    Redis5,
    /// With more counters.
    Redis7,
    /// With the time of the last successful read of a consumer.
    Redis7_2,
    /// With records of idempotent producers.
    Redis8_6,
    /// With entries that consumers gave back.
    Redis8_8,
}

/// The progress of decoding a stream.
pub struct StreamDecoder {
    layout: Layout,
    stage: Stage,
    log: LogBuilder,
    stream: Stream,
}

enum Stage {
    Start,
    Nodes(u64),
    Counters,
    Groups(u64),
    Pending(GroupDecoder, u64),
    Consumers(GroupDecoder, u64),
    /// Reading the pending entries of a consumer. The number tells how many are left.
    Owned(GroupDecoder, ConsumerId, u64),
    /// Reading the pending entries that consumers gave back. The number tells how many are left.
    GivenBack(GroupDecoder, u64),
    /// Reading the records of this many idempotent producers.
    Producers(u64),
    /// Reading this many records of the producer with this name. The second number tells how many producers follow.
    Records(Vec<u8>, u64, u64),
}

/// A group that is being read.
struct GroupDecoder {
    name: Box<[u8]>,
    group: Group,
    /// Pending entries without a consumer so far, with the time of the last delivery and the number of deliveries.
    unassigned: BTreeMap<StreamId, (u64, u64)>,
    /// Number of groups after this one.
    groups_left: u64,
    /// Number of consumers after the current one.
    consumers_left: u64,
}

impl StreamDecoder {
    /// A decoder for `kind`, if that is a type of streams.
    pub(super) fn new(kind: u8) -> Option<StreamDecoder> {
        let layout = match kind {
            kind::STREAM_LISTPACKS => Layout::Redis5,
            kind::STREAM_LISTPACKS_2 => Layout::Redis7,
            kind::STREAM_LISTPACKS_3 => Layout::Redis7_2,
            kind::STREAM_LISTPACKS_4 => Layout::Redis8_6,
            kind::STREAM_LISTPACKS_5 => Layout::Redis8_8,
            _ => return None,
        };
        Some(StreamDecoder::with_layout(layout))
    }

    fn with_layout(layout: Layout) -> StreamDecoder {
        StreamDecoder { layout, stage: Stage::Start, log: LogBuilder::default(), stream: Stream::new() }
    }

    /// Reads the next part. Returns the stream after the last part. After an error, the state is unchanged.
    pub(super) fn read_part(&mut self, reader: &mut Reader<'_>) -> Read<Option<Stream>> {
        match &mut self.stage {
            Stage::Start => {
                self.stage = match reader.length()? {
                    0 => Stage::Counters,
                    nodes => Stage::Nodes(nodes),
                };
            }
            Stage::Nodes(left) => {
                let base = reader.blob()?;
                let base: [u8; 16] = base.as_ref().try_into().map_err(|_| BAD_NODES)?;
                let listpack = Listpack::from_bytes(&reader.blob()?, true).map_err(|_| BAD_NODES)?;
                self.log.push(StreamId::from_be_bytes(base), &listpack).map_err(|_| BAD_NODES)?;
                *left -= 1;
                if *left == 0 {
                    self.stage = Stage::Counters;
                }
            }
            Stage::Counters => {
                let (counters, groups) = self.read_counters(reader)?;
                let log = std::mem::take(&mut self.log);
                self.stream.log = log.finish(counters);
                self.stage = Stage::Groups(groups);
            }
            Stage::Groups(0) if self.layout < Layout::Redis8_6 => return Ok(Some(self.finish())),
            Stage::Groups(0) => {
                let retention = Retention { seconds: reader.length()?, count: reader.length()? };
                self.stage = Stage::Producers(reader.length()?);
                self.stream.producers = Some(Box::new(Producers::new(retention)));
            }
            Stage::Groups(left) => {
                let (group, pending) = read_group(self.layout, &self.stream, *left - 1, reader)?;
                self.stage = Stage::Pending(group, pending);
            }
            Stage::Pending(group, left) if *left > 0 => {
                group.read_pending(reader)?;
                *left -= 1;
            }
            Stage::Pending(..) => {
                let consumers = reader.length()?;
                self.advance(|group| Stage::Consumers(group, consumers));
            }
            Stage::Consumers(_, 0) if self.layout >= Layout::Redis8_8 => {
                let given_back = reader.length()?;
                self.advance(|group| Stage::GivenBack(group, given_back));
            }
            Stage::GivenBack(group, left) if *left > 0 => {
                group.read_given_back(reader)?;
                *left -= 1;
            }
            Stage::Consumers(group, 0) | Stage::GivenBack(group, _) => {
                let group = std::mem::replace(group, GroupDecoder::nothing());
                self.stage = Stage::Groups(group.groups_left);
                group.finish(&mut self.stream)?;
            }
            Stage::Consumers(group, left) => {
                let (consumer, owned) = group.read_consumer(self.layout, reader)?;
                group.consumers_left = *left - 1;
                self.advance(|group| Stage::Owned(group, consumer, owned));
            }
            Stage::Owned(group, consumer, left) if *left > 0 => {
                group.read_owned(*consumer, reader)?;
                *left -= 1;
            }
            Stage::Owned(..) => self.advance(|group| {
                let left = group.consumers_left;
                Stage::Consumers(group, left)
            }),
            Stage::Producers(_) | Stage::Records(..) => return self.read_producers_part(reader),
        }
        Ok(None)
    }

    fn read_producers_part(&mut self, reader: &mut Reader<'_>) -> Read<Option<Stream>> {
        let producers = self.stream.producers.as_mut().expect("they are made before these stages");
        match &mut self.stage {
            Stage::Producers(left @ 1..) => {
                self.stage = Stage::Records(reader.text()?.into_vec(), reader.length()?, *left - 1)
            }
            Stage::Records(_, 0, left) => self.stage = Stage::Producers(*left),
            Stage::Records(producer, left, _) => {
                producers.record(producer, &reader.text()?.into_vec(), read_id(reader)?);
                *left -= 1;
            }
            _ => {
                (producers.added, producers.duplicates) = (reader.length()?, reader.length()?);
                // Redis writes this part for every stream.
                if producers.added == 0 && producers.retention() == Limits::default().stream_retention {
                    self.stream.producers = None;
                }
                return Ok(Some(self.finish()));
            }
        }
        Ok(None)
    }

    fn finish(&mut self) -> Stream {
        std::mem::take(&mut self.stream)
    }

    /// Moves the current group to its next stage.
    fn advance(&mut self, next: impl FnOnce(GroupDecoder) -> Stage) {
        let (Stage::Pending(group, _) | Stage::Consumers(group, _) | Stage::Owned(group, ..)) =
            std::mem::replace(&mut self.stage, Stage::Start)
        else {
            unreachable!("called in these stages alone");
        };
        self.stage = next(group);
    }

    /// Reads the counters and the number of groups.
    fn read_counters(&self, reader: &mut Reader<'_>) -> Read<(Counters, u64)> {
        let length = reader.length()?;
        let last_id = read_id(reader)?;
        let mut counters = Counters { length, last_id, entries_added: length, ..Counters::default() };
        if self.layout > Layout::Redis5 {
            counters.first_id = read_id(reader)?;
            counters.max_deleted_id = read_id(reader)?;
            counters.entries_added = reader.length()?;
        }
        Ok((counters, reader.length()?))
    }
}

/// Reads the data before the pending entries of a group, and the number of these entries.
fn read_group(
    layout: Layout,
    stream: &Stream,
    groups_left: u64,
    reader: &mut Reader<'_>,
) -> Read<(GroupDecoder, u64)> {
    let name = reader.text()?.into_vec().into_boxed_slice();
    let last_id = read_id(reader)?;
    let entries_read = if layout == Layout::Redis5 {
        stream.log.added_up_to(last_id)
    } else {
        Some(reader.length()?).filter(|count| *count != UNKNOWN_COUNT)
    };
    if stream.groups.contains_key(&name) {
        return Err(ReadError::Malformed("a stream that has a group twice"));
    }
    let group = Group::new(last_id, entries_read);
    let ownerless = BTreeMap::new();
    let decoder = GroupDecoder { name, group, unassigned: ownerless, groups_left, consumers_left: 0 };
    Ok((decoder, reader.length()?))
}

impl GroupDecoder {
    fn nothing() -> GroupDecoder {
        let (name, group) = (Box::default(), Group::default());
        GroupDecoder { name, group, unassigned: BTreeMap::new(), groups_left: 0, consumers_left: 0 }
    }

    fn read_pending(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        let id = StreamId::from_be_bytes(reader.array()?);
        let delivered_at_ms = time(reader.millis()?);
        let deliveries = reader.length()?;
        match self.unassigned.insert(id, (delivered_at_ms, deliveries)) {
            None => Ok(()),
            Some(_) => Err(ReadError::Malformed("a stream's group that has an entry pending twice")),
        }
    }

    /// Reads a consumer and the number of its pending entries.
    fn read_consumer(&mut self, layout: Layout, reader: &mut Reader<'_>) -> Read<(ConsumerId, u64)> {
        let name = reader.text()?.into_vec();
        let seen_at_ms = time(reader.millis()?);
        let active_at_ms = if layout < Layout::Redis7_2 {
            Some(seen_at_ms)
        } else {
            Some(reader.millis()?).filter(|at| *at != NEVER).map(time)
        };
        let owned = reader.length()?;
        let id = self.group.create_consumer(&name, seen_at_ms);
        let id = id.ok_or(ReadError::Malformed("a stream's group that has a consumer twice"))?;
        self.group.consumer_mut(id).active_at_ms = active_at_ms;
        Ok((id, owned))
    }

    fn read_owned(&mut self, owner: ConsumerId, reader: &mut Reader<'_>) -> Read<()> {
        let id = StreamId::from_be_bytes(reader.array()?);
        let (delivered_at_ms, deliveries) = self
            .unassigned
            .remove(&id)
            .ok_or(ReadError::Malformed("a consumer that owns what is not pending"))?;
        self.group.assign(id, Pending { delivered_at_ms, deliveries, owner });
        Ok(())
    }

    /// Reads a pending entry that a consumer gave back.
    fn read_given_back(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        let nobody = self.group.nobody();
        self.read_owned(nobody, reader)
    }

    fn finish(self, stream: &mut Stream) -> Read<()> {
        if !self.unassigned.is_empty() {
            return Err(ReadError::Malformed("a pending entry that nobody owns"));
        }
        stream.groups.insert(self.name, self.group);
        Ok(())
    }
}

/// Reads the text of the auxiliary field with the producers of a stream; see [`super::write_producers`].
pub fn read_producers(text: &[u8]) -> Read<Option<Box<Producers>>> {
    let mut decoder =
        StreamDecoder { stage: Stage::Groups(0), ..StreamDecoder::with_layout(Layout::Redis8_6) };
    let mut reader = Reader::new(text);
    loop {
        let part = decoder.read_part(&mut reader).map_err(|_| ReadError::Malformed("malformed producers"))?;
        if let Some(mut stream) = part {
            // Unlike in the layout of Redis, the default retention is only written if the stream has taken it.
            let default = || Box::new(Producers::new(Limits::default().stream_retention));
            return Ok(Some(stream.producers.take().unwrap_or_else(default)));
        }
    }
}

fn read_id(reader: &mut Reader<'_>) -> Read<StreamId> {
    Ok(StreamId::new(reader.length()?, reader.length()?))
}

/// Converts a time in ms. Times before 1970 become 0.
fn time(ms: i64) -> u64 {
    u64::try_from(ms).unwrap_or(0)
}
