//! A word or a tag, and its postings: the documents that have it, each with the places where it stands.
//!
//! Postings are ordered by document and packed into small blocks, so a change rewrites only one block. A posting is the
//! distance from the document before it, and then the places with their length in bytes.

use roaring::RoaringBitmap;

use super::packed::{Ascending, put_bytes, put_number, take_bytes, take_number};
use super::table::trim;
use super::{DocId, Union};
use crate::text::Bytes;

/// The most bytes of a block, unless it has only one posting.
const BLOCK_MAX: usize = if cfg!(test) { 32 } else { 192 };

/// A term of this many documents also has them as a bitmap, which a search need not unpack.
const FREQUENT: usize = if cfg!(test) { 64 } else { 512 };

pub(crate) type Posting<'a> = (DocId, Ascending<'a>);

pub(crate) struct Term {
    /// Its text and its stem, each with its length. Most terms are rare, and their only block follows.
    bytes: Box<[u8]>,
    list: Option<Box<List>>,
}

struct List {
    blocks: Vec<Block>,
    count: usize,
    /// The documents, and the most that there were since the bitmap was allocated.
    bitmap: Option<(RoaringBitmap, usize)>,
}

struct Block {
    last: DocId,
    bytes: Box<[u8]>,
}

/// A point between two postings. It is valid until the term changes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Cursor {
    block: usize,
    at: usize,
    /// The document before it in the block, or 0.
    before: DocId,
}

impl Cursor {
    #[inline(always)]
    fn next<'a>(&mut self, block: &'a [u8]) -> Option<Posting<'a>> {
        self.before += (self.at < block.len()).then(|| take_number(block, &mut self.at))? as DocId;
        Some((self.before, Ascending(take_bytes(block, &mut self.at))))
    }

    /// Stops in front of the first posting from `doc` on.
    #[inline(always)]
    fn seek<'a>(&mut self, block: &'a [u8], doc: DocId) -> Option<Posting<'a>> {
        let mut after = *self;
        loop {
            match after.next(block)? {
                (own, _) if own < doc => *self = after,
                posting => return Some(posting),
            }
        }
    }
}

#[inline]
fn postings(block: &[u8]) -> impl Iterator<Item = Posting<'_>> {
    let mut cursor = Cursor::default();
    std::iter::from_fn(move || cursor.next(block))
}

#[inline]
fn prefetch(block: &[u8]) {
    block.chunks(64).take(4).for_each(|line| base::prefetch::read(line.as_ptr()));
}

/// Sets or removes the posting of a document, which is after `cursor`. Returns whether there was one, and the last
/// document of the block if that may have changed.
fn edit(
    block: &mut Box<[u8]>,
    mut cursor: Cursor,
    doc: DocId,
    places: Option<&[u8]>,
) -> (bool, Option<DocId>) {
    let old = cursor.seek(block, doc).filter(|(own, _)| *own == doc).map(|(_, places)| places.0);
    let existed = old.is_some();
    if old == places {
        return (existed, None);
    }
    let (start, mut last, mut head, mut distance) = (cursor.at, cursor.before, Bytes::new(), Bytes::new());
    if let Some(places) = places {
        put_number(&mut head, (doc - std::mem::replace(&mut last, doc)).into());
        put_number(&mut head, places.len() as u64);
    }
    if existed {
        cursor.next(block);
    }
    let is_at_end = cursor.at == block.len();
    if !is_at_end {
        let next = cursor.before + take_number(block, &mut cursor.at) as DocId;
        put_number(&mut distance, (next - last).into());
    }
    *block =
        [&block[..start], &head, places.unwrap_or_default(), &distance, &block[cursor.at..]].concat().into();
    (existed, is_at_end.then_some(last))
}

impl Block {
    fn of<'a>(postings: impl Iterator<Item = Posting<'a>>) -> Block {
        let (mut bytes, mut last) = (Vec::with_capacity(BLOCK_MAX), 0);
        for (doc, places) in postings {
            put_number(&mut bytes, (doc - std::mem::replace(&mut last, doc)).into());
            put_bytes(&mut bytes, places.0);
        }
        Block { last, bytes: bytes[..].into() }
    }
}

impl List {
    fn set(&mut self, doc: DocId, places: Option<&[u8]>) {
        let (end, last) = (self.blocks.len() - 1, &self.blocks[self.blocks.len() - 1]);
        let is_appended = doc > last.last;
        let (at, cursor) = match is_appended {
            true => (end, Cursor { block: end, at: last.bytes.len(), before: last.last }),
            false => (self.blocks.partition_point(|block| block.last < doc), Cursor::default()),
        };
        let block = &mut self.blocks[at];
        let (existed, last) = edit(&mut block.bytes, cursor, doc, places);
        block.last = last.unwrap_or(block.last);
        match places {
            Some(_) if block.bytes.len() > BLOCK_MAX => self.split(at, is_appended),
            Some(_) => {}
            None => self.merge(at),
        }
        if existed != places.is_some() {
            self.note(doc, !existed);
        }
    }

    /// A list that grows at its end keeps its blocks full.
    fn split(&mut self, at: usize, is_appended: bool) {
        let all = || postings(&self.blocks[at].bytes);
        let kept = if is_appended { all().count() - 1 } else { all().count() / 2 };
        if kept > 0 {
            let halves = [Block::of(all().take(kept)), Block::of(all().skip(kept))];
            if self.blocks.len() == self.blocks.capacity() {
                self.blocks.reserve_exact(1 + self.blocks.len() / 4);
            }
            self.blocks.splice(at..=at, halves);
        }
    }

    /// Joins a block with a neighbour, if they are small or one is empty.
    fn merge(&mut self, at: usize) {
        for first in [at.saturating_sub(1), at] {
            if let Some([one, other]) = self.blocks.get(first..first + 2)
                && (one.bytes.len() + other.bytes.len() <= BLOCK_MAX * 3 / 4
                    || self.blocks[at].bytes.is_empty())
            {
                self.blocks[first] = Block::of(postings(&one.bytes).chain(postings(&other.bytes)));
                self.blocks.remove(first + 1);
                return trim(&mut self.blocks);
            }
        }
    }

    fn note(&mut self, doc: DocId, is_added: bool) {
        self.count = if is_added { self.count + 1 } else { self.count - 1 };
        match &mut self.bitmap {
            None if self.count < FREQUENT => {}
            None => {
                let all = self.blocks.iter().flat_map(|block| postings(&block.bytes));
                self.bitmap = Some((all.map(|(doc, _)| doc).collect(), self.count));
            }
            Some(_) if self.count < FREQUENT / 2 => self.bitmap = None,
            Some((docs, most)) => {
                _ = if is_added { docs.insert(doc) } else { docs.remove(doc) };
                *most = self.count.max(*most);
                // A bitmap keeps its spare room, and a copy has none.
                if self.count < *most / 2 {
                    (*docs, *most) = (docs.clone(), self.count);
                }
            }
        }
    }
}

impl Term {
    pub(super) fn new(text: &[u8], stem: Option<&[u8]>) -> Term {
        let mut bytes = Vec::new();
        put_bytes(&mut bytes, text);
        put_bytes(&mut bytes, stem.unwrap_or_default());
        Term { bytes: bytes.into(), list: None }
    }

    /// The text, the stem, and where the postings begin.
    #[inline]
    fn head(&self) -> (&[u8], &[u8], usize) {
        let mut at = 0;
        (take_bytes(&self.bytes, &mut at), take_bytes(&self.bytes, &mut at), at)
    }

    pub(crate) fn text(&self) -> &[u8] {
        self.head().0
    }

    /// `None` if it is its own stem.
    pub(crate) fn stem(&self) -> Option<&[u8]> {
        Some(self.head().1).filter(|stem| !stem.is_empty())
    }

    #[inline]
    pub(crate) fn prefetch(&self) {
        match self.list.as_deref() {
            Some(list) => base::prefetch::read(list),
            None => base::prefetch::read(self.bytes.as_ptr()),
        }
    }

    /// Prefetches the block that has a document, or would get it.
    pub(super) fn prefetch_block(&self, doc: DocId) {
        let blocks = self.list.as_ref().map_or(&[][..], |list| &list.blocks);
        let block = match blocks.last() {
            None => &self.bytes,
            Some(last) if last.last <= doc => &last.bytes,
            Some(_) => &blocks[blocks.partition_point(|block| block.last < doc)].bytes,
        };
        prefetch(block);
    }

    pub(super) fn is_unused(&self) -> bool {
        self.list.is_none() && self.head().2 == self.bytes.len()
    }

    /// Sets or removes the posting of a document.
    pub(super) fn set(&mut self, doc: DocId, places: Option<Ascending<'_>>) {
        let places = places.map(|places| places.0);
        if let Some(list) = &mut self.list {
            list.set(doc, places);
            if let [only] = &list.blocks[..]
                && only.bytes.len() <= BLOCK_MAX / 2
            {
                *self = Term { bytes: [&self.bytes[..], &only.bytes].concat().into(), list: None };
            }
            return;
        }
        let at = self.head().2;
        edit(&mut self.bytes, Cursor { at, ..Cursor::default() }, doc, places);
        let (head, block) = self.bytes.split_at(at);
        if block.len() > BLOCK_MAX {
            let list = List {
                blocks: vec![Block::of(postings(block))],
                count: postings(block).count(),
                bitmap: None,
            };
            *self = Term { bytes: head.into(), list: Some(Box::new(list)) };
        }
    }

    /// Moves a cursor to the first block that may have documents from `doc` on, and returns that.
    #[inline]
    fn block_from(&self, cursor: &mut Cursor, doc: DocId) -> Option<&[u8]> {
        let Some(list) = &self.list else { return Some(&self.bytes[self.head().2..]) };
        let skipped = match &list.blocks[cursor.block..] {
            [own, ..] if own.last >= doc => return Some(&own.bytes),
            [_, next, ..] if next.last >= doc => 1,
            later => later.partition_point(|block| block.last < doc),
        };
        *cursor = Cursor { block: cursor.block + skipped, ..Cursor::default() };
        if let Some(next) = list.blocks.get(cursor.block + 1) {
            prefetch(&next.bytes);
        }
        Some(&list.blocks.get(cursor.block)?.bytes)
    }

    /// The first posting from `doc` on. A cursor moves only forward.
    #[inline]
    pub(crate) fn seek(&self, cursor: &mut Cursor, doc: DocId) -> Option<Posting<'_>> {
        let block = self.block_from(cursor, doc)?;
        cursor.seek(block, doc)
    }

    /// The postings from `doc` on, to the end of a block. There are some unless they are all before `doc`.
    #[inline]
    pub(crate) fn some_from(
        &self,
        cursor: &mut Cursor,
        doc: DocId,
    ) -> impl Iterator<Item = Posting<'_>> + use<'_> {
        postings(self.block_from(cursor, doc).unwrap_or_default()).filter(move |(own, _)| *own >= doc)
    }

    fn docs(&self) -> impl Iterator<Item = DocId> {
        let blocks = self.list.iter().flat_map(|list| &list.blocks).map(|block| &block.bytes[..]);
        blocks.chain([&self.bytes[self.head().2..]]).flat_map(postings).map(|(doc, _)| doc)
    }

    /// Returns the cost, as [`Union::add_all`] does.
    pub(crate) fn add_docs_to(&self, union: &mut Union) -> usize {
        match self.list.as_deref() {
            Some(List { bitmap: Some((docs, _)), .. }) => union.add_all(docs),
            list => {
                list.iter().flat_map(|list| &list.blocks).for_each(|block| prefetch(&block.bytes));
                self.docs().for_each(|doc| union.add(doc));
                200 + 6 * list.map_or(0, |list| list.count)
            }
        }
    }

    /// Frees a block of a term that is no longer read. Returns true if there was none.
    pub(super) fn drain(&mut self) -> bool {
        self.list.as_mut().is_none_or(|list| list.blocks.pop().is_none())
    }
}
