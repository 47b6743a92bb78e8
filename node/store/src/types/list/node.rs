//! A node of a quicklist, and the size limits of nodes.
//!
//! A node is a listpack of neighbouring elements. An element that alone exceeds the maximum size of a
//! listpack gets its own node of plain bytes. Otherwise, every insertion or removal of a neighbour would have
//! to move the large element.

use std::borrow::Cow;
use std::ops::Range;

use base::shared::Shared;

use super::super::Limits;
use super::super::listpack::{Item, Listpack};
use super::compressed::CompressedNode;
use super::{NodeRef, Probe, Side};
use crate::slab::Mover;

/// Node sizes for `list-max-listpack-size` -1 to -5, in bytes.
const SIZE_CLASSES: [usize; 5] = [4096, 8192, 16384, 32768, 65536];
/// Maximum size in bytes of a node if `list-max-listpack-size` limits the number of entries.
const COUNTED_MAX_BYTES: usize = 8192;
/// Maximum number of entries that `list-max-listpack-size` can set.
const COUNT_MAX: i32 = i16::MAX as i32;
/// Maximum overhead in bytes of an entry, in addition to its text.
const ENTRY_OVERHEAD: usize = 8;

/// The limits from `list-max-listpack-size` and `DEBUG QUICKLIST-PACKED-THRESHOLD`, in a form for fast comparison.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    /// Maximum size of a listpack in bytes.
    pub max_bytes: usize,
    /// Maximum number of entries of a listpack.
    pub max_count: usize,
    /// Elements of at least this many bytes get a node of their own.
    large: usize,
}

impl Rules {
    pub(super) fn of(limits: &Limits) -> Rules {
        let size = limits.list_max_listpack_size;
        let (max_bytes, max_count) = if size >= 0 {
            (COUNTED_MAX_BYTES, size.clamp(1, COUNT_MAX) as usize)
        } else {
            let class = (size.unsigned_abs() as usize).min(SIZE_CLASSES.len());
            (SIZE_CLASSES[class - 1], usize::MAX)
        };
        let large = match limits.quicklist_packed_threshold {
            0 => max_bytes + 1,
            bytes => bytes,
        };
        Rules { max_bytes, max_count, large }
    }

    /// Whether a listpack of this size and count is allowed.
    pub(super) fn allow(&self, bytes: usize, count: usize) -> bool {
        bytes <= self.max_bytes && count <= self.max_count
    }

    /// Whether an element of `bytes` gets a node of its own.
    pub(super) fn is_large(&self, bytes: usize) -> bool {
        bytes >= self.large
    }
}

/// A node. It is never empty while it is in a quicklist.
#[derive(Clone)]
pub(super) struct Node {
    count: u32,
    body: Shared<Body>,
}

#[derive(Clone)]
enum Body {
    Packed(Listpack),
    Compressed(CompressedNode),
    Plain(Box<[u8]>),
}

impl Node {
    /// A node with a single element.
    pub(super) fn of(value: &[u8], rules: Rules) -> Node {
        if rules.is_large(value.len()) {
            return Node::plain(value.into());
        }
        let mut listpack = Listpack::new();
        listpack.push_back(value);
        Node { count: 1, body: Shared::new(Body::Packed(listpack)) }
    }

    pub(super) fn plain(value: Box<[u8]>) -> Node {
        Node { count: 1, body: Shared::new(Body::Plain(value)) }
    }

    pub(super) fn packed(listpack: Listpack) -> Node {
        let count = u32::try_from(listpack.len()).expect("a listpack has below 2^32 bytes");
        Node { count, body: Shared::new(Body::Packed(listpack)) }
    }

    pub(super) fn count(&self) -> usize {
        self.count as usize
    }

    /// Whether a copy of the list has the same elements in memory.
    pub(super) fn is_shared(&self) -> bool {
        self.body.is_shared()
    }

    /// The elements, for reading. `None` for a plain node.
    pub(super) fn listpack(&self) -> Option<Cow<'_, Listpack>> {
        match &*self.body {
            Body::Packed(listpack) => Some(Cow::Borrowed(listpack)),
            Body::Compressed(pressed) => Some(Cow::Owned(pressed.listpack())),
            Body::Plain(_) => None,
        }
    }

    /// The only element of a plain node. `None` for other nodes.
    pub(super) fn as_plain(&self) -> Option<&[u8]> {
        match &*self.body {
            Body::Plain(own) => Some(own),
            _ => None,
        }
    }

    /// Converts the node to a listpack. `None` for a plain node.
    pub(super) fn into_listpack(self) -> Option<Listpack> {
        self.listpack().map(Cow::into_owned)
    }

    /// Size in bytes of the uncompressed listpack. `None` for a plain node.
    pub(super) fn listpack_bytes(&self) -> Option<usize> {
        match &*self.body {
            Body::Packed(listpack) => Some(listpack.byte_len()),
            Body::Compressed(pressed) => Some(pressed.uncompressed_len()),
            Body::Plain(_) => None,
        }
    }

    /// Compresses the node if that saves enough memory.
    pub(super) fn compress(&mut self) {
        if let Body::Packed(listpack) = &*self.body
            && let Some(pressed) = CompressedNode::of(listpack)
        {
            self.body = Shared::new(Body::Compressed(pressed));
        }
    }

    /// Decompresses the node if it is compressed.
    pub(super) fn decompress(&mut self) {
        if let Body::Compressed(pressed) = &*self.body {
            self.body = Shared::new(Body::Packed(pressed.listpack()));
        }
    }

    /// Whether an element of `bytes` may be added here.
    pub(super) fn accepts(&self, bytes: usize, rules: Rules) -> bool {
        let Some(own) = self.listpack_bytes() else { return false };
        !rules.is_large(bytes) && rules.allow(own + bytes + ENTRY_OVERHEAD, self.count() + 1)
    }

    /// Adds an element at one end. The node must accept it.
    pub(super) fn push(&mut self, side: Side, value: &[u8]) {
        let listpack = self.listpack_mut();
        match side {
            Side::Front => listpack.push_front(value),
            Side::Back => listpack.push_back(value),
        }
        self.count += 1;
    }

    /// Inserts an element at `offset`, which is at most the number of elements. The node must accept it.
    pub(super) fn insert(&mut self, offset: usize, value: &[u8]) {
        if offset == self.count() {
            return self.push(Side::Back, value);
        }
        let listpack = self.listpack_mut();
        let pos = listpack.seek(offset as isize).expect("the offset is below the count");
        listpack.insert_before(pos, value);
        self.count += 1;
    }

    /// Replaces the element at `offset`. Returns false if this kind of node cannot hold `value`.
    pub(super) fn replace(&mut self, offset: usize, value: &[u8], rules: Rules) -> bool {
        let large = rules.is_large(value.len());
        if self.as_plain().is_some() {
            if large {
                *self = Node::plain(value.into());
            }
            return large;
        }
        let listpack = self.listpack_mut();
        let fits = !large && listpack.would_fit(value.len() + ENTRY_OVERHEAD);
        if fits {
            let pos = listpack.seek(offset as isize).expect("the offset is below the count");
            listpack.replace(pos, value);
        }
        fits
    }

    /// Removes the elements with the offsets in `range`. If the node is empty afterwards, the caller must remove it.
    pub(super) fn remove(&mut self, range: Range<usize>) {
        if range.len() < self.count() {
            self.listpack_mut().remove_range(range.start as isize, range.len());
        }
        self.count -= range.len() as u32;
    }

    /// Removes up to `limit` elements that match the probe, starting at the end `from`. Returns their number.
    pub(super) fn remove_equal(&mut self, probe: &Probe<'_>, limit: usize, from: Side) -> usize {
        if limit == 0 {
            return 0;
        }
        let removed = match &*self.body {
            Body::Plain(own) => usize::from(probe.is(Item::Str(own))),
            Body::Packed(_) if !self.is_shared() => remove_equal(self.listpack_mut(), probe, limit, from),
            // A node without a match stays compressed or shared.
            _ => {
                let mut listpack = self.listpack().expect("it is not plain").into_owned();
                let removed = remove_equal(&mut listpack, probe, limit, from);
                if removed > 0 {
                    self.body = Shared::new(Body::Packed(listpack));
                }
                removed
            }
        };
        self.count -= removed as u32;
        removed
    }

    /// Moves the elements from `offset` on to a new node (0 < offset < count).
    pub(super) fn split_off(&mut self, offset: usize) -> Node {
        let listpack = self.listpack_mut();
        let pos = listpack.seek(offset as isize).expect("the offset is below the count");
        let tail = listpack.split_off(pos);
        let count = self.count - offset as u32;
        self.count = offset as u32;
        Node { count, body: Shared::new(Body::Packed(tail)) }
    }

    /// Appends the elements of the `next` node if the rules allow a single node for both. Returns whether they do.
    pub(super) fn merge(&mut self, next: &Node, rules: Rules) -> bool {
        let (Some(own), Some(other)) = (self.listpack_bytes(), next.listpack_bytes()) else { return false };
        let count = self.count() + next.count();
        if !rules.allow(own + other - Listpack::new().byte_len(), count) {
            return false;
        }
        if let Some(other) = next.listpack() {
            self.listpack_mut().append(&other);
            self.count = count as u32;
        }
        true
    }

    pub(super) fn as_ref(&self) -> NodeRef<'_> {
        match &*self.body {
            Body::Packed(listpack) => NodeRef::Packed(listpack),
            Body::Compressed(pressed) => NodeRef::Compressed(pressed),
            Body::Plain(own) => NodeRef::Plain(own),
        }
    }

    /// Bytes of allocated memory, without this value itself.
    pub(super) fn memory_bytes(&self) -> usize {
        match &*self.body {
            Body::Packed(listpack) => listpack.memory_bytes(),
            Body::Compressed(pressed) => pressed.memory_bytes(),
            Body::Plain(own) => own.len(),
        }
    }

    /// The listpack of a node that is not plain, decompressed for modification.
    fn listpack_mut(&mut self) -> &mut Listpack {
        self.decompress();
        match &mut *self.body {
            Body::Packed(listpack) => listpack,
            Body::Compressed(_) => unreachable!("it was opened above"),
            Body::Plain(_) => unreachable!("a plain node accepts nothing and has nothing to cut"),
        }
    }

    /// Moves the allocation if `mover` wants that.
    pub(super) fn defragment(&mut self, mover: &mut Mover) {
        let Some(body) = mover.shared(&mut self.body) else { return };
        match body {
            Body::Packed(listpack) => listpack.defragment(mover),
            Body::Compressed(compressed) => compressed.defragment(mover),
            Body::Plain(bytes) if mover.wants_value(&bytes[..]) => *bytes = bytes.clone(),
            Body::Plain(_) => {}
        }
    }
}

/// Removes up to `limit` entries that match the probe, starting at the end `from`. Returns their number.
pub(super) fn remove_equal(listpack: &mut Listpack, probe: &Probe<'_>, limit: usize, from: Side) -> usize {
    let mut removed = 0;
    let mut at = match from {
        Side::Front => listpack.first(),
        Side::Back => listpack.last(),
    };
    while let Some(pos) = at
        && removed < limit
    {
        let equal = probe.is(listpack.get(pos));
        // Removing an entry does not move the entries before it. The next entry moves to its position.
        at = match from {
            Side::Back => listpack.prev(pos),
            Side::Front if equal => Some(pos),
            Side::Front => listpack.next(pos),
        };
        if equal {
            let behind = listpack.remove(pos);
            removed += 1;
            at = if from == Side::Front { behind } else { at };
        }
    }
    removed
}
