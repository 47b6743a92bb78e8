//! Streams: an append-only log of small records, with consumer groups.
//!
//! A stream may have millions of entries with similar IDs and the same field names. An allocation or tree
//! node per entry would take far more memory than the data. So a [`Log`] packs neighbouring entries into
//! nodes ([`node`]) and stores for each entry only what differs from its node. A [`Group`] separately records
//! which entries were delivered but not acknowledged.
//!
//! The log and the groups are separate public fields, because reading for a group iterates over the log while
//! it modifies the group.

mod decode;
mod encode;
mod group;
mod id;
mod log;
mod node;
mod pack;
mod producers;
mod radix;
mod rewrite;
#[cfg(test)]
mod tests;
mod value_type;

pub use decode::read_producers;
pub use encode::write_producers;
pub use group::{Consumer, ConsumerId, Group, Pending};
pub use id::{NewId, StreamId};
pub use log::{AddError, Corrupt, Counters, Log, LogBuilder, SetIdError, Trim};
pub use node::Entry;
pub use producers::{Producers, Retention};
pub(crate) use rewrite::rewrite_producers;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

/// The groups of a stream by name.
pub type Groups = BTreeMap<Box<[u8]>, Group>;

/// A stream. It takes one word.
#[derive(Clone, Default)]
pub struct Stream(Box<Parts>);

/// The parts of a stream.
#[derive(Clone, Default)]
pub struct Parts {
    /// The entries.
    pub log: Log,
    /// The consumer groups.
    pub groups: Groups,
    /// The idempotent producers, once XADD or XCFGSET has asked for them.
    pub producers: Option<Box<Producers>>,
}

impl Stream {
    /// A stream without entries or groups.
    pub fn new() -> Stream {
        Stream::default()
    }

    /// The number of radix tree nodes that XINFO STREAM reports as `radix-tree-nodes`.
    pub fn radix_nodes(&self) -> u64 {
        radix::node_count(self.log.node_ids())
    }
}

impl Deref for Stream {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.0
    }
}

impl DerefMut for Stream {
    fn deref_mut(&mut self) -> &mut Parts {
        &mut self.0
    }
}

/// Estimated size in bytes of the nodes of a `BTreeMap` that was filled in order. Such leaves hold 6 items
/// but have room for 11.
fn tree_bytes<K, V>(items: usize) -> usize {
    const LEAF_ITEMS: usize = 11;
    const LEAF_FILL: usize = 6;
    let leaf = LEAF_ITEMS * (size_of::<K>() + size_of::<V>()) + 2 * size_of::<usize>();
    // Each leaf also needs a pointer and an item in its parent node.
    let share = 2 * (size_of::<K>() + size_of::<V>() + size_of::<usize>());
    items.div_ceil(LEAF_FILL) * (leaf + share)
}
