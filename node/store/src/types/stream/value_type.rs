//! Streams as a type of value. They are saved with the type of Redis 7.0, without the timestamps that 7.2 added.

use super::decode::StreamDecoder;
use super::encode::StreamPlace;
use super::rewrite::{self, RewritePosition};
use super::{Group, Parts, Stream, StreamId, tree_bytes};
use crate::serialize::decode::{LoadContext, Loaded};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, kind};
use crate::serialize::reader::{Read, Reader};
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::table::Prefetch;
use crate::types::ValueType;

impl ValueType for Stream {
    const NAME: &'static str = "stream";
    const OBJECT_TYPE: u32 = 6;
    const KEYSIZES_NAME: Option<&'static str> = None;

    type SavePosition = StreamPlace;
    type RewritePosition = RewritePosition;
    type Loader = Box<StreamDecoder>;

    fn encoding_name(&self) -> &'static str {
        "stream"
    }

    fn element_count(&self) -> usize {
        self.log.len() as usize
    }

    /// An empty stream is kept.
    fn must_delete(&self) -> bool {
        false
    }

    /// The memory of tree nodes is an estimate.
    fn memory_bytes(&self) -> usize {
        let groups = tree_bytes::<Box<[u8]>, Group>(self.groups.len());
        let own: usize = self.groups.iter().map(|(name, group)| name.len() + group.memory_bytes()).sum();
        let producers = self.producers.as_ref().map_or(0, |producers| producers.memory_bytes());
        size_of::<Parts>() + self.log.memory_bytes() + groups + own + producers
    }

    fn freeze(&self) -> Stream {
        self.clone()
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        self.log.unshared_bytes(total)
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        None
    }

    fn free_effort(&self) -> usize {
        self.element_count()
    }

    fn drain(&mut self, count: usize) -> bool {
        if !self.log.drain(count) {
            return false;
        }
        match self.groups.first_entry() {
            Some(mut first) => {
                if first.get_mut().drain(count) {
                    first.remove();
                }
                self.groups.is_empty()
            }
            None => true,
        }
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        mover.boxed(&mut self.0);
        let next = self.log.defragment(StreamId { ms: (cursor >> 64) as u64, seq: cursor as u64 }, mover);
        next.map_or(0, |id| u128::from(id.ms) << 64 | u128::from(id.seq))
    }

    fn digest(&self, digest: &mut Digest) {
        for entry in self.log.range(StreamId::MIN, StreamId::MAX) {
            digest.push(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            for (field, value) in entry.fields() {
                digest.push_item(field);
                digest.push_item(value);
            }
        }
    }

    fn rdb_type(&self, _: Family) -> RdbType {
        RdbType::Builtin(kind::STREAM_LISTPACKS_2)
    }

    fn save_part(
        &self,
        from: Option<StreamPlace>,
        _: Family,
        end: usize,
        out: &mut Writer,
    ) -> Option<StreamPlace> {
        from.unwrap_or_default().write_some(self, end, out)
    }

    fn begin_load(rdb_type: RdbType, _version: u16) -> Option<Self::Loader> {
        let RdbType::Builtin(kind) = rdb_type else { return None };
        StreamDecoder::new(kind).map(Box::new)
    }

    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        _: LoadContext<'_>,
    ) -> Read<Loaded<Self>> {
        Ok(loader.read_part(reader)?.map_or(Loaded::Partly, Loaded::Value))
    }

    fn rewrite_part(
        &self,
        key: &[u8],
        from: Option<RewritePosition>,
        out: &mut Writer,
    ) -> Option<RewritePosition> {
        rewrite::write_part(key, self, from.unwrap_or(RewritePosition::Entries(StreamId::MIN)), out)
    }

    #[cfg(test)]
    fn example(size: usize) -> Stream {
        let mut stream = Stream::new();
        for i in 1..=size as u64 {
            let pair = [b"field".to_vec(), i.to_string().into_bytes()];
            assert!(stream.log.add(StreamId::new(i, 0), &pair, &Default::default()).is_ok());
        }
        stream.groups.insert(b"group"[..].into(), Group::default());
        stream
    }
}
