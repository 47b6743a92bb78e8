//! A node of a stream: several neighbouring entries in one allocation.
//!
//! Most of the data in a stream is small numbers. Redis stores a node as a listpack. An entry with a single
//! 12-byte value takes 23 bytes there, because each part is a listpack element with its own length, and most
//! parts repeat those of the previous entry. RDB files contain this listpack. In memory, nodes have the more
//! compact format below, with 16 bytes for the same entry. [`Node::to_listpack`] creates the listpack on
//! demand, with exactly the bytes that Redis would have.
//!
//! ```text
//! body:   [live: u32][deleted: u32][listpack length: u32][offset of the entries: u32]
//!         [number of master fields][field texts...]
//!         [entry][entry]...
//! entry:  [flags: byte][ms, unless SAME_MS][seq, signed, unless SAME_SEQ]
//!         [number of fields, unless SAME_FIELDS]
//!         [field, unless SAME_FIELDS][value]...
//!         [length of all that, to be read backwards]
//! ```
//!
//! `ms` and `seq` are differences to the ID of the node. That is the ID of the node's original first entry
//! and its key in the tree. The master fields are the fields of the original first entry. Entries with the
//! same fields do not repeat them. [`super::pack`] describes the format of numbers and texts. A deleted entry
//! only has its flag set; its memory is freed with the whole node.

use super::super::listpack::{Builder, Item, Listpack};
use super::super::thin::{PREFIX, ThinBytes};
use super::id::StreamId;
use super::pack::{Reader, Text, Writer, listpack_int_len, number_len, signed_len};
use crate::slab::Mover;
use crate::types::int::IntText;

/// Entry flags of Redis. The listpack contains them too.
const DELETED: u8 = 1;
const SAME_FIELDS: u8 = 2;
/// Additional flags of this format. The listpack does not contain them.
const SAME_MS: u8 = 4;
const SAME_SEQ: u8 = 8;

/// Offsets of the numbers in the header.
const LIVE: usize = 0;
const DEAD: usize = 4;
const LISTPACK_LEN: usize = 8;
const ENTRIES_AT: usize = 12;
const HEADER_LEN: usize = 16;
/// Number of listpack elements of an entry besides fields and values: the flags and the two parts of the ID.
const LISTPACK_ID_ITEMS: i64 = 3;
/// Maximum size of a listpack from an untrusted source: twice the size that any server creates.
const LISTPACK_MAX: usize = 1 << 31;
/// An entry takes at most this many times its size in a listpack. The worst is an integer of 64 bits: 21 bytes for 10.
const EXPANSION_MAX: usize = 3;

/// Several entries of a stream. A node always has entries, but all of them may be deleted.
#[derive(Clone)]
pub struct Node(ThinBytes);

impl Node {
    /// Creates a node without entries. `fields` are its master fields.
    pub fn new<'a>(fields: impl ExactSizeIterator<Item = &'a [u8]> + Clone) -> Node {
        let count = fields.len();
        let packed_len: usize = fields.clone().map(|field| Text::new(field).len()).sum();
        let entries_at = HEADER_LEN + number_len(count as u64) + packed_len;
        let mut node = Node(ThinBytes::new(PREFIX + entries_at));
        let mut writer = Writer(&mut node.0.body_mut()[HEADER_LEN..]);
        writer.number(count as u64);
        let mut listpack_len =
            Listpack::new().byte_len() + listpack_int_len(count as i64) + listpack_int_len(0);
        for text in fields.map(Text::new) {
            writer.text(text);
            listpack_len += text.listpack_len();
        }
        node.set(LISTPACK_LEN, listpack_len);
        node.set(ENTRIES_AT, entries_at);
        node
    }

    /// Number of entries that are not deleted.
    pub fn live(&self) -> usize {
        self.get(LIVE)
    }

    /// Number of entries, including deleted ones.
    pub fn slots(&self) -> usize {
        self.get(LIVE) + self.get(DEAD)
    }

    /// Size in bytes of the result of [`Self::to_listpack`].
    pub fn listpack_len(&self) -> usize {
        let counts = listpack_int_len(self.get(LIVE) as i64) + listpack_int_len(self.get(DEAD) as i64);
        self.get(LISTPACK_LEN) + counts
    }

    /// Bytes of allocated memory.
    pub fn memory_bytes(&self) -> usize {
        self.0.allocated()
    }

    /// Appends an entry. `pairs` is field, value, field, value...; `base` is the node's ID.
    pub fn push<A: AsRef<[u8]>>(&mut self, base: StreamId, id: StreamId, pairs: &[A]) {
        let (ms, seq) = (id.ms.wrapping_sub(base.ms), id.seq.wrapping_sub(base.seq) as i64);
        let same_fields = self.has_master_fields(pairs);
        let head =
            Head { flags: if same_fields { SAME_FIELDS } else { 0 }, ms, seq, fields: pairs.len() / 2 };
        let texts = || {
            let is_stored = move |&(at, _): &(usize, &A)| !same_fields || at % 2 == 1;
            pairs.iter().enumerate().filter(is_stored).map(|(_, text)| Text::new(text.as_ref()))
        };

        let (mut len, mut listpack_len) = (head.len(), self.get(LISTPACK_LEN) + head.listpack_len());
        for text in texts() {
            len += text.len();
            listpack_len += text.listpack_len();
        }
        let end = self.0.len();
        let mut writer = Writer(self.0.splice(end, 0, len + number_len(len as u64)));
        head.write(&mut writer);
        texts().for_each(|text| writer.text(text));
        writer.back(len as u64);

        self.set(LIVE, self.get(LIVE) + 1);
        self.set(LISTPACK_LEN, listpack_len);
    }

    /// All entries in order, including deleted ones. The iterator works in both directions.
    pub fn entries(&self, base: StreamId) -> Entries<'_> {
        Entries { node: self, base, front: self.get(ENTRIES_AT), back: self.0.body().len() }
    }

    /// Marks the entry at `at` as deleted. It must not be deleted yet.
    pub fn delete(&mut self, at: Place) {
        debug_assert_eq!(self.0.body()[at.0] & DELETED, 0);
        self.0.body_mut()[at.0] |= DELETED;
        self.set(LIVE, self.get(LIVE) - 1);
        self.set(DEAD, self.get(DEAD) + 1);
    }

    /// The node as a listpack, as Redis stores it in memory and in RDB files.
    pub fn to_listpack(&self, base: StreamId) -> Listpack {
        let mut listpack = Builder::with_capacity(self.listpack_len());
        let mut reader = self.master();
        let fields = reader.number();
        for number in [self.get(LIVE) as i64, self.get(DEAD) as i64, fields as i64] {
            listpack.push_int(number);
        }
        (0..fields).for_each(|_| listpack.push(reader.text()));
        listpack.push_int(0);
        while reader.at < self.0.body().len() {
            let end = Entry::read(self, base, reader.at).to_listpack(base, &mut listpack);
            reader.at = end + number_len((end - reader.at) as u64);
        }
        listpack.finish()
    }

    /// Reads a node from an untrusted listpack. Returns None if the counts are wrong, the entries are not
    /// ordered by ID, or there are no entries. The format of the listpack itself must have been checked before.
    pub fn from_listpack(base: StreamId, listpack: &Listpack) -> Option<Node> {
        (listpack.byte_len() <= LISTPACK_MAX).then_some(())?;
        let mut items = listpack.iter().map(|(_, item)| item);
        let mut int = || items.next()?.as_int();
        let (live, deleted, fields) = (int()?, int()?, usize::try_from(int()?).ok()?);
        let master: Vec<_> = (0..fields).map(|_| Some(items.next()?.to_vec())).collect::<Option<_>>()?;
        (items.next()?.as_int()? == 0).then_some(())?;
        let mut node = Node::new(master.iter().map(Vec::as_slice));
        let mut entries = vec![0; listpack.byte_len() * EXPANSION_MAX];
        let mut writer = Writer(&mut entries);
        let (mut last, mut counts, mut listpack_len) = (None, [0, 0], node.get(LISTPACK_LEN));
        while let Some(flags) = items.next() {
            let flags = u8::try_from(flags.as_int()?).ok().filter(|flags| *flags <= DELETED | SAME_FIELDS)?;
            let (ms, seq) = (items.next()?.as_int()? as u64, items.next()?.as_int()?);
            let same_fields = flags & SAME_FIELDS != 0;
            let fields =
                if same_fields { fields } else { u32::try_from(items.next()?.as_int()?).ok()? as usize };
            let (head, room) = (Head { flags, ms, seq, fields }, writer.0.len());
            head.write(&mut writer);
            listpack_len += head.listpack_len();
            for _ in 0..if same_fields { fields } else { 2 * fields } {
                let mut digits = IntText::default();
                let text = Text::of_item(items.next()?, &mut digits);
                writer.text(text);
                listpack_len += text.listpack_len();
            }
            (items.next()?.as_int()? == listpack_items(fields, same_fields)).then_some(())?;
            writer.back((room - writer.0.len()) as u64);
            if flags & DELETED == 0 {
                let id = StreamId::new(base.ms.wrapping_add(ms), base.seq.wrapping_add(seq as u64));
                (id >= base && last.replace(id).is_none_or(|last| last < id)).then_some(())?;
            }
            counts[usize::from(flags & DELETED)] += 1;
        }
        let unused = writer.0.len();
        entries.truncate(entries.len() - unused);
        (counts == [live, deleted] && (1..=LISTPACK_MAX).contains(&entries.len())).then_some(())?;
        node.0.splice(node.0.len(), 0, entries.len()).copy_from_slice(&entries);
        for (at, number) in [(LIVE, live as usize), (DEAD, deleted as usize), (LISTPACK_LEN, listpack_len)] {
            node.set(at, number);
        }
        Some(node)
    }

    /// A reader positioned at the number of master fields.
    fn master(&self) -> Reader<'_> {
        Reader::new(self.0.body(), HEADER_LEN)
    }

    fn has_master_fields<A: AsRef<[u8]>>(&self, pairs: &[A]) -> bool {
        let mut reader = self.master();
        reader.number() == pairs.len() as u64 / 2
            && pairs.iter().step_by(2).all(|field| reader.text().eq_bytes(field.as_ref()))
    }

    fn get(&self, at: usize) -> usize {
        let bytes = self.0.body()[at..at + 4].try_into().expect("four bytes");
        u32::from_le_bytes(bytes) as usize
    }

    fn set(&mut self, at: usize, number: usize) {
        let number = u32::try_from(number).expect("a node is bounded far below 4 GiB");
        self.0.body_mut()[at..at + 4].copy_from_slice(&number.to_le_bytes());
    }

    /// Moves the allocation if `mover` wants that.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        self.0.defragment(mover);
    }
}

/// What comes before the texts of an entry that is being written.
struct Head {
    /// Those that the listpack has too.
    flags: u8,
    ms: u64,
    seq: i64,
    fields: usize,
}

impl Head {
    /// The number of fields, if the entry has its own.
    fn own_fields(&self) -> Option<u64> {
        (self.flags & SAME_FIELDS == 0).then_some(self.fields as u64)
    }

    fn len(&self) -> usize {
        let ms = if self.ms == 0 { 0 } else { number_len(self.ms) };
        let seq = if self.seq == 0 { 0 } else { signed_len(self.seq) };
        1 + ms + seq + self.own_fields().map_or(0, number_len)
    }

    /// What the entry takes in a listpack, without its texts.
    #[inline(always)]
    fn listpack_len(&self) -> usize {
        let items = listpack_items(self.fields, self.own_fields().is_none());
        let numbers: usize = [0, self.ms as i64, self.seq, items].into_iter().map(listpack_int_len).sum();
        numbers + self.own_fields().map_or(0, |fields| listpack_int_len(fields as i64))
    }

    #[inline(always)]
    fn write(&self, writer: &mut Writer<'_>) {
        writer.byte(
            self.flags | if self.ms == 0 { SAME_MS } else { 0 } | if self.seq == 0 { SAME_SEQ } else { 0 },
        );
        if self.ms != 0 {
            writer.number(self.ms);
        }
        if self.seq != 0 {
            writer.signed(self.seq);
        }
        if let Some(fields) = self.own_fields() {
            writer.number(fields);
        }
    }
}

/// The position of an entry in its node. It is valid until another entry is added to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place(usize);

/// Iterator over the entries of a node.
#[derive(Clone)]
pub struct Entries<'a> {
    node: &'a Node,
    base: StreamId,
    front: usize,
    back: usize,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Entry<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Entry<'a>> {
        if self.front >= self.back {
            return None;
        }
        let entry = Entry::read(self.node, self.base, self.front);
        let mut reader = entry.texts;
        (0..entry.stored_texts()).for_each(|_| reader.skip_text());
        self.front = reader.at + number_len((reader.at - self.front) as u64);
        Some(entry)
    }
}

impl DoubleEndedIterator for Entries<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let mut reader = Reader::new(self.node.0.body(), self.back);
        let len = reader.back() as usize;
        self.back = reader.at - len;
        Some(Entry::read(self.node, self.base, self.back))
    }
}

/// A borrowed entry.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The ID of the entry.
    pub id: StreamId,
    node: &'a Node,
    at: Place,
    flags: u8,
    fields: usize,
    /// Positioned at the first field or value.
    texts: Reader<'a>,
}

impl<'a> Entry<'a> {
    #[inline(always)]
    fn read(node: &'a Node, base: StreamId, at: usize) -> Entry<'a> {
        let mut reader = Reader::new(node.0.body(), at);
        let flags = reader.byte();
        let ms = if flags & SAME_MS != 0 { 0 } else { reader.number() };
        let seq = if flags & SAME_SEQ != 0 { 0 } else { reader.signed() };
        let fields = if flags & SAME_FIELDS != 0 { node.master().number() } else { reader.number() };
        let id = StreamId::new(base.ms.wrapping_add(ms), base.seq.wrapping_add(seq as u64));
        Entry { id, node, at: Place(at), flags, fields: fields as usize, texts: reader }
    }

    /// Number of field-value pairs.
    #[expect(clippy::len_without_is_empty, reason = "an entry has at least one field, but for foreign dumps")]
    pub fn len(&self) -> usize {
        self.fields
    }

    /// The fields and their values, in their original order.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = (Item<'a>, Item<'a>)> + use<'a> {
        let (same_fields, mut texts) = (self.has_master_fields(), self.texts);
        let mut master = self.node.master();
        master.number();
        (0..self.fields).map(move |_| {
            let field = if same_fields { master.text() } else { texts.text() };
            (field, texts.text())
        })
    }

    /// The position of the entry, for [`Node::delete`].
    pub(super) fn place(&self) -> Place {
        self.at
    }

    /// Whether the entry was deleted.
    pub(super) fn is_deleted(&self) -> bool {
        self.flags & DELETED != 0
    }

    fn has_master_fields(&self) -> bool {
        self.flags & SAME_FIELDS != 0
    }

    fn stored_texts(&self) -> usize {
        if self.has_master_fields() { self.fields } else { self.fields * 2 }
    }

    /// Returns the offset at which its texts end.
    fn to_listpack(self, base: StreamId, listpack: &mut Builder<true>) -> usize {
        listpack.push_int(i64::from(self.flags & (DELETED | SAME_FIELDS)));
        listpack.push_int(self.id.ms.wrapping_sub(base.ms) as i64);
        listpack.push_int(self.id.seq.wrapping_sub(base.seq) as i64);
        if !self.has_master_fields() {
            listpack.push_int(self.fields as i64);
        }
        let mut texts = self.texts;
        (0..self.stored_texts()).for_each(|_| listpack.push(texts.text()));
        listpack.push_int(listpack_items(self.fields, self.has_master_fields()));
        texts.at
    }
}

/// The number at the end of an entry in a listpack: how many elements of the entry precede it.
fn listpack_items(fields: usize, same_fields: bool) -> i64 {
    let fields = fields as i64;
    LISTPACK_ID_ITEMS + if same_fields { fields } else { 1 + 2 * fields }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_that_are_longer_than_in_a_listpack_come_back() {
        let (base, widest) = (StreamId::new(0, 0), i64::MIN.to_string());
        let mut node = Node::new([&b"f"[..]].into_iter());
        node.push(base, base, &["f", "1"]);
        node.push(base, StreamId::MAX, &[&widest; 200]);
        node.delete(node.entries(base).next().unwrap().place());
        let read = Node::from_listpack(base, &node.to_listpack(base)).unwrap();
        assert_eq!(read.0.bytes(), node.0.bytes());
    }
}
