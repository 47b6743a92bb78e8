//! Where a message may have subscribers, so that PUBLISH and keyspace notifications need not wake the other cores.
//!
//! A core counts a subscription here before it confirms it. So whoever publishes after that confirmation finds it.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{PoisonError, RwLock};

use commands::glob::{self, Case};
use runtime::allocator;
use store::hash::key_hash;

use crate::coordinator::{Cores, distinct};
use crate::pubsub::Kind;

/// Names share this many counters. While there are few, a message that nobody gets takes no lock.
const COUNTERS: usize = 2048;

/// They share this many locks.
const PARTS: usize = 64;

/// A pattern is known by at most so many of its first bytes.
const PREFIX_MAX: usize = 32;

/// A lookup may run while gates are locked, so it matches at most so many patterns for one prefix and core, and no pattern or
/// channel beyond this length.
const MATCHED_MAX: usize = 8;
const MATCHED_LEN_MAX: usize = 256;

/// The subscriptions of one core that have the same name.
#[derive(Default)]
struct Subscriptions {
    /// The number of those that count for any channel which has the name, or begins with it.
    unmatched: u32,
    /// The patterns of the others, with their numbers.
    patterns: Vec<(Box<[u8]>, u32)>,
}

impl Subscriptions {
    /// See [`Directory::count`]. Returns whether any are left.
    fn count(&mut self, pattern: Option<&[u8]>, change: i32) -> bool {
        let has_room = self.patterns.len() < MATCHED_MAX;
        match (self.patterns.iter_mut().find(|(known, _)| Some(&known[..]) == pattern), pattern) {
            (Some((_, count)), _) => *count = count.wrapping_add_signed(change),
            (None, Some(pattern)) if change > 0 && has_room => self.patterns.push((pattern.into(), 1)),
            (None, _) => self.unmatched = self.unmatched.wrapping_add_signed(change),
        }
        self.patterns.retain(|(_, count)| *count > 0);
        self.unmatched > 0 || !self.patterns.is_empty()
    }

    fn may_get(&self, channel: &[u8]) -> bool {
        self.unmatched > 0
            || channel.len() > MATCHED_LEN_MAX
            || self.patterns.iter().any(|(pattern, _)| glob::matches(pattern, channel, Case::Sensitive))
    }
}

/// The subscriptions by the hash of their name and by their core. A collision only costs a message that nobody gets.
#[derive(Default)]
#[repr(align(64))]
struct Part(RwLock<BTreeMap<(u64, u16), Subscriptions>>);

/// The subscriptions of all cores. The name of a pattern is the text before its first special character.
pub struct Directory {
    parts: [Part; PARTS],
    counters: [AtomicU32; COUNTERS],
    /// Those to patterns, by the length of their name.
    patterns: [AtomicU32; PREFIX_MAX + 1],
    /// How many subscriptions to patterns have begun. It wraps around.
    begun_patterns: AtomicU32,
    /// For each core, those to channels and patterns that clients of the ingress port have.
    of_ingress: Box<[AtomicU32]>,
}

impl Default for Directory {
    fn default() -> Directory {
        Directory::new(1)
    }
}

impl Directory {
    pub fn new(cores: usize) -> Directory {
        Directory {
            parts: std::array::from_fn(|_| Part::default()),
            counters: [const { AtomicU32::new(0) }; _],
            patterns: [const { AtomicU32::new(0) }; _],
            begun_patterns: AtomicU32::new(0),
            of_ingress: (0..cores).map(|_| AtomicU32::new(0)).collect(),
        }
    }

    /// Counts a subscription on `core` that begins, if `change` is 1, or ends, if it is -1.
    pub(super) fn count(&self, core: u16, kind: Kind, name: &[u8], ingress: bool, change: i32) {
        let add_to = |counter: &AtomicU32| counter.fetch_add(change.cast_unsigned(), SeqCst);
        if ingress && kind != Kind::Shard {
            add_to(&self.of_ingress[usize::from(core)]);
        }
        let (hash, pattern) = if kind == Kind::Pattern {
            let len = name.iter().take(PREFIX_MAX).take_while(|byte| !b"*?[\\".contains(byte)).count();
            add_to(&self.patterns[len]);
            let needs_match = name[len..] != *b"*" && name.len() <= MATCHED_LEN_MAX;
            (prefix_hash(&name[..len]), needs_match.then_some(name))
        } else {
            (key_hash(name), None)
        };
        add_to(&self.counters[hash as usize % COUNTERS]);
        let mut part = self.parts[hash as usize % PARTS].0.write().unwrap_or_else(PoisonError::into_inner);
        allocator::shared(|| {
            if !part.entry((hash, core)).or_default().count(pattern, change) {
                part.remove(&(hash, core));
            }
        });
        if kind == Kind::Pattern && change > 0 {
            add_to(&self.begun_patterns);
        }
    }

    /// Whether a client of the ingress port has subscribed to a channel or a pattern on `core`.
    pub(super) fn has_ingress_listeners(&self, core: u16) -> bool {
        self.of_ingress[usize::from(core)].load(SeqCst) > 0
    }

    /// The cores on which a message to `channel` may have subscribers.
    pub fn cores_for(&self, channel: &[u8]) -> Cores {
        // A client can replace a name that is still to be looked up with one that has been. That is always a pattern.
        loop {
            let (begun, cores) = (self.begun_patterns.load(SeqCst), self.look_up(channel));
            if self.begun_patterns.load(SeqCst) == begun {
                return cores;
            }
        }
    }

    /// Looks up the prefixes of `channel` one by one, and then its name.
    fn look_up(&self, channel: &[u8]) -> Cores {
        let lengths = (0..=channel.len().min(PREFIX_MAX)).filter(|len| self.patterns[*len].load(SeqCst) > 0);
        let hashes = lengths.map(|len| prefix_hash(&channel[..len])).chain([key_hash(channel)]);
        let mut cores = Cores::new();
        for hash in hashes.filter(|hash| self.counters[*hash as usize % COUNTERS].load(SeqCst) > 0) {
            let part = self.parts[hash as usize % PARTS].0.read().unwrap_or_else(PoisonError::into_inner);
            let found = part.range((hash, 0)..=(hash, u16::MAX)).filter(|(_, all)| all.may_get(channel));
            cores.extend(found.map(|((_, core), _)| *core));
        }
        distinct(cores)
    }
}

/// It differs from the hash of a channel with that name.
fn prefix_hash(prefix: &[u8]) -> u64 {
    !key_hash(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_is_found_while_it_replaces_one_subscription_with_another() {
        let (directory, channel) = (Directory::default(), "x".repeat(PREFIX_MAX));
        let count =
            |(kind, name): (Kind, &str), change| directory.count(0, kind, name.as_bytes(), true, change);
        // These make a lookup take longer.
        (1..=PREFIX_MAX).for_each(|len| count((Kind::Pattern, &"y".repeat(len)), 1));
        let names = [(Kind::Channel, &channel[..]), (Kind::Pattern, "*")];
        count(names[0], 1);
        std::thread::scope(|scope| {
            let subscriber = scope.spawn(|| {
                for round in 0..100_000 {
                    count(names[(round + 1) % 2], 1);
                    count(names[round % 2], -1);
                }
            });
            while !subscriber.is_finished() {
                assert_eq!(directory.cores_for(channel.as_bytes())[..], [0]);
            }
        });
    }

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
            ("news", "news.old", false),
            ("*:old", "news:new", false),
            ("__keyevent@*__:expired", "__keyevent@0__:expired", true),
            ("__keyevent@*__:expired", "__keyevent@0__:set", false),
            (&format!("{long}*"), &format!("{}y", &long[1..]), false),
        ] {
            let (directory, pattern, channel) =
                (Directory::default(), pattern.as_bytes(), channel.as_bytes());
            directory.count(0, Kind::Pattern, pattern, true, 1);
            assert_eq!(directory.cores_for(channel).contains(&0), is_found, "{}", pattern.escape_ascii());
            directory.count(0, Kind::Pattern, pattern, true, -1);
            assert!(directory.cores_for(channel).is_empty());
        }
    }

    #[test]
    fn no_pattern_is_missed_among_more_than_are_matched() {
        let (directory, mut random) = (Directory::default(), base::Random::new(1));
        let mut counts = [0; 2 * MATCHED_MAX];
        let change = |number: usize, by| {
            directory.count(0, Kind::Pattern, format!("news.*.{number}").as_bytes(), true, by)
        };
        for _ in 0..10_000 {
            let number = random.below(counts.len() as u64) as usize;
            let by = if counts[number] == 0 || random.below(3) == 0 { 1 } else { -1 };
            counts[number] += by;
            change(number, by);
            for number in (0..counts.len()).filter(|number| counts[*number] > 0) {
                assert_eq!(directory.cores_for(format!("news.x.{number}").as_bytes())[..], [0]);
            }
        }
        (0..counts.len()).for_each(|number| (0..counts[number]).for_each(|_| change(number, -1)));
        assert!(directory.parts.iter().all(|part| part.0.read().unwrap().is_empty()));
    }
}
