//! Keys that are being sent to another server, and the commands held back until that is done.
//!
//! A value must not change while it is sent. What is held back depends on where the command comes from:
//!
//! - A client of this core is postponed at its command (`Client::postpone`) and runs it again afterwards.
//! - Commands forwarded by siblings are held for the whole slot, including reads (`client::postponed`).
//! - A client blocked on a key of the slot is not served.
//!
//! When no keys are being sent, the checks cost one branch.

use std::collections::{HashMap, HashSet};

use base::Slot;
use bytes::Bytes;
use commands::Args;
use commands::table::{CommandRef, Flags};

use crate::client::pause::MAY_WRITE;

/// The keys and slots that must not be written now.
#[derive(Default)]
pub struct MigratingKeys {
    keys: HashSet<Bytes>,
    /// Number of these keys, by slot.
    slots: HashMap<Slot, usize>,
    /// Slots in which no key may be written, and for how many reasons.
    blocked_slots: HashMap<Slot, usize>,
    /// Those of them in which no key may be read either.
    unreadable_slots: HashSet<Slot>,
}

impl MigratingKeys {
    /// Adds keys that will be sent. None of them is being sent already, because MIGRATE is held back like a write.
    pub fn add(&mut self, slot: Slot, keys: &[Bytes]) {
        let before = self.keys.len();
        self.keys.extend(keys.iter().cloned());
        *self.slots.entry(slot).or_default() += self.keys.len() - before;
    }

    /// Removes keys whose transfer has ended.
    pub fn remove(&mut self, slot: Slot, keys: &[Bytes]) {
        let gone = keys.iter().filter(|key| self.keys.remove(*key)).count();
        if let Some(count) = self.slots.get_mut(&slot) {
            *count -= gone;
            if *count == 0 {
                self.slots.remove(&slot);
            }
        }
    }

    /// Blocks all writes to `slot`.
    pub fn block_writes(&mut self, slot: Slot) {
        *self.blocked_slots.entry(slot).or_default() += 1;
    }

    /// Undoes one call of [`MigratingKeys::block_writes`].
    pub fn allow_writes(&mut self, slot: Slot) {
        if let Some(reasons @ 2..) = self.blocked_slots.remove(&slot) {
            self.blocked_slots.insert(slot, reasons - 1);
        }
    }

    /// Blocks or allows reads of `slot`, whose writes are blocked.
    pub fn block_reads(&mut self, slot: Slot, is_blocked: bool) {
        if is_blocked {
            self.unreadable_slots.insert(slot);
        } else {
            self.unreadable_slots.remove(&slot);
        }
    }

    /// Whether reads of `slot` are blocked.
    pub fn holds_reads(&self, slot: Slot) -> bool {
        self.unreadable_slots.contains(&slot)
    }

    /// Whether writes to `slot` are blocked, or it has keys that are being sent.
    #[inline]
    pub fn holds_slot(&self, slot: Slot) -> bool {
        !self.slots.is_empty() && self.slots.contains_key(&slot)
            || !self.blocked_slots.is_empty() && self.blocked_slots.contains_key(&slot)
    }

    /// The slots of which that is true.
    #[inline]
    pub fn slots(&self) -> impl Iterator<Item = Slot> {
        self.slots.keys().chain(self.blocked_slots.keys()).copied()
    }

    /// Whether there are any.
    #[inline]
    pub fn holds_any(&self) -> bool {
        !self.slots.is_empty() || !self.blocked_slots.is_empty()
    }

    /// Whether all writes to some slot are blocked.
    pub fn blocks_any(&self) -> bool {
        !self.blocked_slots.is_empty()
    }

    /// Whether `key` is being sent.
    #[inline]
    pub fn holds_key(&self, key: &[u8]) -> bool {
        !self.keys.is_empty() && self.keys.contains(key)
    }

    /// Whether a command must wait. `slot` is the slot of its keys, for which [`MigratingKeys::holds_slot`] is true.
    pub fn holds(&self, slot: Slot, command: CommandRef, flags: Flags, args: &Args<'_>) -> bool {
        if flags & MAY_WRITE == 0 {
            return self.holds_reads(slot);
        }
        let mut holds = self.blocked_slots.contains_key(&slot);
        let _ = command.each_written_key(args, &mut |i| holds |= self.holds_key(args[i]));
        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(migrating: &MigratingKeys, line: &str) -> bool {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        let command = CommandRef::resolve(&args).unwrap();
        migrating.holds(Slot::ZERO, command, command.flags, &args)
    }

    #[test]
    fn writes_to_keys_under_way_wait() {
        let mut migrating = MigratingKeys::default();
        let keys = [Bytes::from_static(b"a"), Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        migrating.add(Slot::ZERO, &keys);
        assert!(migrating.holds_slot(Slot::ZERO));
        for line in
            ["set a 1", "del x b", "copy x a", "migrate h 1 a 0 0", "xreadgroup group g c streams a >"]
        {
            assert!(holds(&migrating, line), "{line}");
        }
        for line in ["get a", "set x 1", "copy a x", "sort a", "xread streams a 0"] {
            assert!(!holds(&migrating, line), "{line}");
        }
        migrating.remove(Slot::ZERO, &keys);
        assert!(!migrating.holds_slot(Slot::ZERO) && !migrating.holds_key(b"a"));
        migrating.block_writes(Slot::ZERO);
        migrating.block_writes(Slot::ZERO);
        migrating.allow_writes(Slot::ZERO);
        assert!(holds(&migrating, "set x 1") && !holds(&migrating, "get x"));
        migrating.allow_writes(Slot::ZERO);
        assert!(!migrating.holds_slot(Slot::ZERO));
    }
}
