//! Where a message may have subscribers, so that PUBLISH and keyspace notifications need not wake the other cores.
//!
//! A core counts a subscription here before it confirms it. So whoever publishes after that confirmation finds it.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use base::{Slot, key_slot};

use crate::pubsub::Kind;

/// Channels share this many counters. A collision only costs a message that nobody gets.
const COUNTERS: usize = 1024;

/// The numbers of subscriptions on one core. All cores read them.
pub struct Directory {
    channels: Box<[AtomicU32]>,
    patterns: AtomicU32,
    /// Those to channels and patterns that clients of the ingress port have.
    of_ingress: AtomicU32,
}

impl Default for Directory {
    fn default() -> Directory {
        Directory {
            channels: (0..COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            patterns: AtomicU32::new(0),
            of_ingress: AtomicU32::new(0),
        }
    }
}

impl Directory {
    fn counter(&self, kind: Kind, name: &[u8]) -> &AtomicU32 {
        match kind {
            Kind::Pattern => &self.patterns,
            Kind::Channel | Kind::Shard => &self.channels[key_slot(name).index() % COUNTERS],
        }
    }

    pub(super) fn add(&self, kind: Kind, name: &[u8], ingress: bool) {
        self.of_ingress.fetch_add(u32::from(ingress && kind != Kind::Shard), SeqCst);
        self.counter(kind, name).fetch_add(1, SeqCst);
    }

    pub(super) fn remove(&self, kind: Kind, name: &[u8], ingress: bool) {
        self.of_ingress.fetch_sub(u32::from(ingress && kind != Kind::Shard), SeqCst);
        self.counter(kind, name).fetch_sub(1, SeqCst);
    }

    /// Whether a client of the ingress port has subscribed to a channel or a pattern on this core.
    pub(super) fn has_ingress_listeners(&self) -> bool {
        self.of_ingress.load(SeqCst) > 0
    }

    /// Whether a message to a channel of this `slot` may have a subscriber on this core.
    pub fn may_receive(&self, slot: Slot) -> bool {
        self.patterns.load(SeqCst) > 0 || self.channels[slot.index() % COUNTERS].load(SeqCst) > 0
    }
}
