//! Lists as a type of value. They are saved node by node, as a quicklist.

use base::shared::estimate_bytes;

use super::quick::Quicklist;
use super::{List, NodeRef, Side};
use crate::serialize::decode::{CollectionLoader, LoadContext, Loaded, listpack};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType, container, kind};
use crate::serialize::reader::{Read, ReadError, Reader};
use crate::serialize::rewrite::{ElementWriter, bytes_max, items_max};
use crate::serialize::writer::Writer;
use crate::serialize::ziplist;
use crate::slab::Mover;
use crate::table::Prefetch;
use crate::types::int::IntText;
use crate::types::packed_or::Form;
use crate::types::{Limits, ValueType};

impl ValueType for List {
    const NAME: &'static str = "list";
    const OBJECT_TYPE: u32 = 1;
    const KEYSIZES_NAME: Option<&'static str> = Some("lists_items");

    /// The index of the next node.
    type SavePosition = usize;
    /// The index of the next element.
    type RewritePosition = usize;
    type Loader = CollectionLoader<List>;

    fn encoding_name(&self) -> &'static str {
        match self.0.get() {
            Form::Packed(_) => "listpack",
            Form::Large(_) => "quicklist",
        }
    }

    fn element_count(&self) -> usize {
        self.len()
    }

    fn must_delete(&self) -> bool {
        self.is_empty()
    }

    fn memory_bytes(&self) -> usize {
        match self.0.get() {
            Form::Packed(listpack) => listpack.memory_bytes(),
            Form::Large(quick) => size_of::<Quicklist>() + quick.memory_bytes(),
        }
    }

    fn freeze(&self) -> List {
        self.clone()
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        let Form::Large(quick) = self.0.get() else { return total };
        estimate_bytes(total, quick.nodes().len(), |at| !quick.nodes()[at].is_shared())
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        if let Form::Packed(packed) = self.0.get() {
            packed.prefetch();
        }
        None
    }

    fn free_effort(&self) -> usize {
        self.nodes().len()
    }

    fn drain(&mut self, count: usize) -> bool {
        match self.0.get_mut() {
            Form::Packed(listpack) => listpack.clear(),
            Form::Large(quick) => {
                return (0..count).any(|_| !quick.drop_node());
            }
        }
        true
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        self.0.defragment(mover).map_or(0, |quick| quick.defragment(cursor as usize, mover) as u128)
    }

    fn digest(&self, digest: &mut Digest) {
        self.for_each(Side::Front, 0, self.len(), |item| digest.push_item(item));
    }

    fn rdb_type(&self, _: Family) -> RdbType {
        RdbType::Builtin(kind::LIST_QUICKLIST_2)
    }

    fn save_part(&self, from: Option<usize>, _: Family, end: usize, out: &mut Writer) -> Option<usize> {
        let count = self.nodes().len();
        if from.is_none() {
            out.length(count as u64);
        }
        for (index, node) in self.nodes().enumerate().skip(from.unwrap_or(0)) {
            save_node(node, out);
            if out.len() >= end && index + 1 < count {
                return Some(index + 1);
            }
        }
        None
    }

    fn begin_load(rdb_type: RdbType, _version: u16) -> Option<Self::Loader> {
        let kinds = [kind::LIST, kind::LIST_ZIPLIST, kind::LIST_QUICKLIST, kind::LIST_QUICKLIST_2];
        CollectionLoader::for_kinds(&kinds, rdb_type)
    }

    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Self>> {
        let (kind, limits) = (loader.kind, context.limits);
        let loaded = if kind == kind::LIST_ZIPLIST {
            let mut list = List::new();
            list.push_packed(reader.packed(ziplist::to_listpack)?);
            Loaded::Value(list)
        } else {
            let begin = |reader: &mut Reader<'_>| Ok((List::new(), reader.length()?));
            loader.read_part(reader, begin, |list, reader| load_node(list, kind, reader, limits))?
        };
        let Loaded::Value(mut list) = loaded else { return Ok(loaded) };
        list.choose_encoding(limits);
        Ok(if list.is_empty() { Loaded::Empty } else { Loaded::Value(list) })
    }

    fn rewrite_part(&self, key: &[u8], from: Option<usize>, out: &mut Writer) -> Option<usize> {
        let from = from.unwrap_or(0);
        let (mut elements, mut bytes) = (ElementWriter::new("RPUSH", key, out), 0);
        // Finding an index passes all nodes before it, so a part has many commands.
        self.visit(from, |item| {
            elements.add(&[item]);
            bytes += item.text_len();
            bytes < bytes_max() && elements.count() < items_max().pow(2)
        });
        Some(from + elements.finish()).filter(|next| *next < self.len())
    }

    #[cfg(test)]
    fn example(size: usize) -> List {
        let mut list = List::new();
        (0..size).for_each(|i| list.push(Side::Back, format!("{i:0200}").as_bytes(), &Limits::default()));
        list
    }
}

fn save_node(node: NodeRef<'_>, out: &mut Writer) {
    match node {
        NodeRef::Packed(listpack) => {
            out.length(container::PACKED);
            out.blob(listpack.as_bytes());
        }
        NodeRef::Compressed(compressed) => {
            out.length(container::PACKED);
            if !out.lzf(compressed.lzf(), compressed.uncompressed_len()) {
                out.blob(compressed.listpack().as_bytes());
            }
        }
        NodeRef::Plain(bytes) => {
            out.length(container::PLAIN);
            out.blob(bytes);
        }
    }
}

/// Reads a node, or a single element in the oldest format.
fn load_node(list: &mut List, kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<()> {
    match kind {
        kind::LIST => list.push(Side::Back, reader.text()?.as_bytes(&mut IntText::default()), limits),
        kind::LIST_QUICKLIST => list.push_packed(ziplist::to_listpack(&reader.blob()?)?),
        _ => match reader.length()? {
            container::PLAIN => match reader.text()?.into_vec() {
                text if text.is_empty() => return Err(ReadError::Malformed("an empty element by itself")),
                text => list.push_plain(text.into_boxed_slice()),
            },
            container::PACKED => list.push_packed(listpack(&reader.blob()?)?),
            _ => return Err(ReadError::Malformed("a list's part of an unknown form")),
        },
    }
    Ok(())
}
