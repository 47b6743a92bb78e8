//! Where a message may have subscribers, so that PUBLISH and keyspace notifications need not wake the other cores.
//!
//! A core counts a subscription here before it confirms it. So whoever publishes after that confirmation finds it.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use base::{Slot, key_slot};

use crate::pubsub::Kind;

/// Channels share this many counters. A collision only costs a message that nobody gets.
const COUNTERS: usize = 1024;

/// A pattern is known by at most so many of its first bytes.
const PREFIX_MAX: usize = 32;

/// The numbers of subscriptions on one core. All cores read them.
pub struct Directory {
    /// Those to channels by their slots, and those to patterns by the text before their first special character.
    counts: Box<[AtomicU32]>,
    patterns: AtomicU32,
    /// Those to channels and patterns that clients of the ingress port have.
    of_ingress: AtomicU32,
}

impl Default for Directory {
    fn default() -> Directory {
        Directory {
            counts: (0..COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            patterns: AtomicU32::new(0),
            of_ingress: AtomicU32::new(0),
        }
    }
}

impl Directory {
    fn counter(&self, kind: Kind, name: &[u8]) -> &AtomicU32 {
        let hash = match kind {
            Kind::Pattern => {
                let len = name.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
                prefix_hashes(&name[..len]).last().unwrap_or_default()
            }
            Kind::Channel | Kind::Shard => key_slot(name).index(),
        };
        &self.counts[hash % COUNTERS]
    }

    pub(super) fn add(&self, kind: Kind, name: &[u8], ingress: bool) {
        self.of_ingress.fetch_add(u32::from(ingress && kind != Kind::Shard), SeqCst);
        self.patterns.fetch_add(u32::from(kind == Kind::Pattern), SeqCst);
        self.counter(kind, name).fetch_add(1, SeqCst);
    }

    pub(super) fn remove(&self, kind: Kind, name: &[u8], ingress: bool) {
        self.of_ingress.fetch_sub(u32::from(ingress && kind != Kind::Shard), SeqCst);
        self.patterns.fetch_sub(u32::from(kind == Kind::Pattern), SeqCst);
        self.counter(kind, name).fetch_sub(1, SeqCst);
    }

    /// Whether a client of the ingress port has subscribed to a channel or a pattern on this core.
    pub(super) fn has_ingress_listeners(&self) -> bool {
        self.of_ingress.load(SeqCst) > 0
    }

    /// Whether a message to `channel`, which has this `slot`, may have a subscriber on this core.
    pub fn may_receive(&self, channel: &[u8], slot: Slot) -> bool {
        let is_counted = |hash: usize| self.counts[hash % COUNTERS].load(SeqCst) > 0;
        is_counted(slot.index()) || self.patterns.load(SeqCst) > 0 && prefix_hashes(channel).any(is_counted)
    }
}

/// A hash of each beginning of `name`, from the empty one on.
fn prefix_hashes(name: &[u8]) -> impl Iterator<Item = usize> {
    let hashes = name.iter().take(PREFIX_MAX).scan(0usize, |hash, byte| {
        *hash = hash.wrapping_mul(31).wrapping_add(usize::from(*byte));
        Some(*hash)
    });
    [0].into_iter().chain(hashes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_is_found_for_the_channels_that_it_can_match() {
        let long = "x".repeat(2 * PREFIX_MAX);
        for (pattern, channel, is_found) in [
            ("*", "", true),
            ("news", "news", true),
            ("news.*", "news.", true),
            ("n?ws", "news", true),
            ("[mn]ews", "news", true),
            ("n\\ews", "news", true),
            ("{a}*", "{a}b", true),
            (&format!("{long}*"), &format!("{long}y"), true),
            ("other:*", "news", false),
            ("news.*", "news", false),
        ] {
            let (directory, pattern, channel) =
                (Directory::default(), pattern.as_bytes(), channel.as_bytes());
            directory.add(Kind::Pattern, pattern, true);
            assert_eq!(
                directory.may_receive(channel, key_slot(channel)),
                is_found,
                "{}",
                pattern.escape_ascii()
            );
            directory.remove(Kind::Pattern, pattern, true);
            assert!(!directory.may_receive(channel, key_slot(channel)));
        }
    }
}
