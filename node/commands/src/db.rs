//! The keys of a command: lookups that handle expiry, types, access tracking and effects.
//!
//! The keyspace below handles none of these. Here an expired key is deleted at the first lookup, a wrong type is an
//! error, and a read marks the key as used. Handlers pass neither a slot nor a database.

use std::ops::Range;

use base::Slot;
use store::{
    Databases, DbIndex, Entry, EntryMut, EntryRef, KeyLookup, LazyFreeQueue, StrRef, Type, Value, ValueType,
};

use crate::ctx::{ExpiredKeys, Lfu, Settings};
use crate::effects::{Class, Effects};
use crate::error::{Error, NOT_INTEGER, OVERFLOW, WRONG_TYPE};
use crate::slot_keys::SlotKeys;

/// What a write does to the key's expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expire {
    /// Remove it.
    Clear,
    /// Keep it.
    Keep,
    /// Set it to this unix time in ms.
    At(u64),
}

/// The keys of one database during one command.
pub struct Db<'a> {
    /// All keys of the core, and the command's slot.
    pub(crate) keys: SlotKeys<'a>,
    /// Unix time in ms, the same for the whole command.
    pub now_ms: u64,
    /// The effects of the command.
    pub effects: &'a mut Effects,
    /// Removed entries that are large enough to be freed in slices.
    pub garbage: &'a mut LazyFreeQueue,
    lfu: Option<Lfu>,
    expired_keys: ExpiredKeys,
    no_touch: bool,
    no_touch_by_reads: bool,
}

/// Collections with more allocations than this are freed in slices.
const LAZY_ALLOCATIONS: usize = 64;

impl<'a> Db<'a> {
    /// Opens the selected database at the time `now_ms`. `slot` is that of all keys to come, if they share one.
    #[inline]
    pub fn new(
        keyspace: &'a mut Databases,
        slot: Option<Slot>,
        now_ms: u64,
        effects: &'a mut Effects,
        garbage: &'a mut LazyFreeQueue,
        settings: &Settings,
    ) -> Db<'a> {
        let (lfu, overdue) = (settings.lfu, settings.expired_keys);
        Db {
            keys: SlotKeys::new(keyspace, slot),
            now_ms,
            effects,
            garbage,
            lfu,
            expired_keys: overdue,
            no_touch: false,
            no_touch_by_reads: settings.only_writes_touch,
        }
    }

    /// Sets whether accesses leave the key's clock unchanged (CLIENT NO-TOUCH).
    #[inline]
    pub fn no_touch(self, no_touch: bool) -> Db<'a> {
        Db { no_touch, no_touch_by_reads: no_touch | self.no_touch_by_reads, ..self }
    }

    /// Undoes [`Db::no_touch`].
    pub(crate) fn ignore_no_touch(&mut self, settings: &Settings) {
        (self.no_touch, self.no_touch_by_reads) = (false, settings.only_writes_touch);
    }

    /// Runs `work` on the keys of database `db`. The caller of the handler has deleted an expired key there; see
    /// [`crate::other_database`].
    pub(crate) fn in_database<R>(&mut self, db: DbIndex, work: impl FnOnce(&mut Self) -> R) -> R {
        let (own, events) = (self.keys.select(db), self.effects.touched.len());
        let result = work(self);
        self.effects.touched[events..].iter_mut().for_each(|event| event.db = Some(db));
        self.keys.select(own);
        result
    }

    /// Whether another core owns `key` and has lent it for reading; see [`Effects::leave_to_owner`].
    pub(crate) fn is_borrowed(&self, key: &[u8]) -> bool {
        self.keys.all().is_borrowed(key)
    }

    /// Whether a key or field that expires at `at_ms` counts as expired.
    #[inline]
    pub fn is_expired(&self, at_ms: u64) -> bool {
        at_ms <= self.now_ms && self.expired_keys != ExpiredKeys::Keep
    }

    /// The key, if it exists and has not expired. An expired key is deleted, unless the settings say otherwise.
    #[inline(always)]
    fn find_live(&mut self, key: &[u8]) -> Option<EntryMut<'_>> {
        let overdue = self.expired_keys;
        let KeyLookup::Found(entry) = self.keys.lookup(key) else { return None };
        if overdue != ExpiredKeys::Keep && entry.expire_at().is_some_and(|at_ms| at_ms <= self.now_ms) {
            if overdue == ExpiredKeys::Delete {
                self.effects.expire(key);
                free_entry(self.garbage, entry.remove());
            }
            return None;
        }
        Some(entry)
    }

    /// A key that was looked up before. That has not deleted an expired one on a replica or during a pause.
    pub(crate) fn live_entry(&self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.keys.get(key).filter(|entry| !entry.expire_at().is_some_and(|at_ms| self.is_expired(at_ms)))
    }

    /// The key, without counting a hit or miss and without marking it as used.
    pub fn peek(&mut self, key: &[u8]) -> Option<EntryRef<'_>> {
        self.find_live(key).map(EntryMut::into_ref)
    }

    /// The key for reading. Counts a hit or a miss and marks the key as used.
    #[inline]
    pub fn find(&mut self, key: &[u8]) -> Option<EntryRef<'_>> {
        let (now_ms, lfu, no_touch) = (self.now_ms, self.lfu, self.no_touch_by_reads);
        let (chance, overdue) = (self.effects.chance(), self.expired_keys);
        let KeyLookup::Found(entry) = self.keys.lookup(key) else {
            self.effects.miss(key);
            return None;
        };
        if entry.expire_at().is_some_and(|at_ms| at_ms <= now_ms) && overdue != ExpiredKeys::Keep {
            if overdue == ExpiredKeys::Delete {
                self.effects.expire(key);
                free_entry(self.garbage, entry.remove());
            }
            self.effects.miss(key);
            return None;
        }
        self.effects.hits += 1;
        if !no_touch {
            touch(&entry, now_ms, lfu, chance);
        }
        Some(entry.into_ref())
    }

    /// The string at `key`, for reading.
    #[inline]
    pub fn read_string(&mut self, key: &[u8]) -> Result<Option<StrRef<'_>>, Error> {
        self.find(key).map(|entry| entry.string().ok_or(WRONG_TYPE)).transpose()
    }

    /// The collection at `key`, for reading.
    #[inline]
    pub fn read<K: ValueType>(&mut self, key: &[u8]) -> Result<Option<&K>, Error> {
        self.find(key).map(|entry| entry.get::<K>().ok_or(WRONG_TYPE)).transpose()
    }

    /// The collection at `key`, for writing.
    #[inline]
    pub fn write<K: ValueType>(&mut self, key: &[u8]) -> Result<Option<&mut K>, Error> {
        let (now_ms, lfu, no_touch) = (self.now_ms, self.lfu, self.no_touch);
        let chance = self.effects.chance();
        let Some(entry) = self.find_live(key) else { return Ok(None) };
        if !no_touch {
            touch(&entry, now_ms, lfu, chance);
        }
        entry.into_mut::<K>().map(Some).ok_or(WRONG_TYPE)
    }

    /// The collection at `key`, for writing; created empty if the key does not exist. It looks the key up only once,
    /// because most writes to a collection use this function.
    pub fn write_or_create<K: ValueType + Default>(&mut self, key: &[u8]) -> Result<&mut K, Error> {
        let (now_ms, lfu) = (self.now_ms, self.lfu);
        let chance = self.effects.chance();
        let empty = || K::default().into();
        let entry = match self.keys.lookup(key) {
            KeyLookup::Found(mut entry) => {
                let over = self.expired_keys != ExpiredKeys::Keep
                    && entry.expire_at().is_some_and(|at_ms| at_ms <= now_ms);
                if over {
                    if self.expired_keys == ExpiredKeys::Delete {
                        self.effects.expire(key);
                    }
                    if let Some(old) = entry.overwrite(empty(), None) {
                        free_entry(self.garbage, old);
                    }
                    self.effects.notify(key, Class::New, "new");
                    entry.set_clock(fresh_clock(now_ms, lfu));
                } else if !self.no_touch {
                    touch(&entry, now_ms, lfu, chance);
                }
                entry
            }
            KeyLookup::Vacant(place) => {
                self.effects.notify(key, Class::New, "new");
                let entry = place.insert(Entry::new(key, empty(), None));
                entry.set_clock(fresh_clock(now_ms, lfu));
                entry
            }
        };
        entry.into_mut::<K>().ok_or(WRONG_TYPE)
    }

    /// Stores a value under `key`, replacing any old one.
    #[inline]
    pub fn set(&mut self, key: &[u8], value: Value<'_>, expire: Expire) {
        let clock = fresh_clock(self.now_ms, self.lfu);
        match self.keys.lookup(key) {
            KeyLookup::Found(mut entry) => {
                let old = entry.expire_at();
                let over =
                    self.expired_keys != ExpiredKeys::Keep && old.is_some_and(|at_ms| at_ms <= self.now_ms);
                let expire_ms = match expire {
                    Expire::Clear => None,
                    Expire::Keep if over => None,
                    Expire::Keep => old,
                    Expire::At(at_ms) => Some(at_ms),
                };
                if over && self.expired_keys == ExpiredKeys::Delete {
                    self.effects.expire(key);
                    self.effects.notify(key, Class::New, "new");
                }
                if let Some(old) = entry.overwrite(value, expire_ms) {
                    free_entry(self.garbage, old);
                }
                entry.set_clock(clock);
            }
            KeyLookup::Vacant(place) => {
                let expire_ms = if let Expire::At(at_ms) = expire { Some(at_ms) } else { None };
                place.insert(Entry::new(key, value, expire_ms)).set_clock(clock);
                self.effects.notify(key, Class::New, "new");
            }
        }
    }

    /// Adds to the integer at `key` (0 if the key does not exist) and returns the result. One lookup only, as in
    /// [`Db::write_or_create`].
    pub fn add(&mut self, key: &[u8], by: i64) -> Result<i64, Error> {
        let clock = fresh_clock(self.now_ms, self.lfu);
        let Some(mut entry) = self.find_live(key) else {
            self.set(key, Value::Int(by), Expire::Keep);
            return Ok(by);
        };
        let old = entry.string().ok_or(WRONG_TYPE)?.to_int().ok_or(NOT_INTEGER)?;
        let new = old.checked_add(by).ok_or(OVERFLOW)?;
        let expire_ms = entry.expire_at();
        let replaced = entry.overwrite(Value::Int(new), expire_ms);
        entry.set_clock(clock);
        if let Some(replaced) = replaced {
            free_entry(self.garbage, replaced);
        }
        Ok(new)
    }

    /// Extends the string at `key` with zeros to `len` bytes and edits its `changed` bytes in place. `None` if the key
    /// does not exist; it must be a string.
    pub fn edit_string<R>(
        &mut self,
        key: &[u8],
        len: usize,
        changed: impl IntoIterator<Item = Range<usize>>,
        edit: impl FnOnce(&mut [u8]) -> R,
    ) -> Option<R> {
        let (now_ms, lfu) = (self.now_ms, self.lfu);
        let mut entry = self.find_live(key)?;
        let result = entry.edit_bytes(len, changed, edit);
        entry.set_clock(fresh_clock(now_ms, lfu));
        Some(result)
    }

    /// Sets the access time or counter of `key`, as given by RESTORE.
    pub fn set_access_info(&mut self, key: &[u8], used: AccessInfo) {
        let clock = used.clock(self.now_ms, self.lfu);
        if let (Some(clock), Some(entry)) = (clock, self.find_live(key)) {
            entry.set_clock(clock);
        }
    }

    /// Deletes `key` and returns whether it existed. The caller sends the notification.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        self.take(key).map(|entry| free_entry(self.garbage, entry)).is_some()
    }

    /// Removes `key` and returns its entry, to be stored elsewhere.
    pub fn take(&mut self, key: &[u8]) -> Option<Entry> {
        self.find_live(key).map(EntryMut::remove)
    }

    /// Stores an entry under its own key, replacing any old one.
    pub fn put(&mut self, entry: Entry) {
        if let Some(old) = self.keys.put(entry) {
            free_entry(self.garbage, old);
        }
    }

    /// Deletes `key` if its collection is empty, and sends a notification. Returns whether it did.
    pub fn remove_if_empty<K: ValueType>(&mut self, key: &[u8]) -> bool {
        let empty = self.peek(key).and_then(|entry| entry.get::<K>()).is_some_and(K::must_delete);
        if empty {
            self.remove(key);
            self.effects.notify(key, Class::Generic, "del");
        }
        empty
    }

    /// Whether `key` exists.
    pub fn exists(&mut self, key: &[u8]) -> bool {
        self.peek(key).is_some()
    }

    /// The type of the value at `key`.
    pub fn kind(&mut self, key: &[u8]) -> Option<Type> {
        self.peek(key).map(|entry| entry.value_type())
    }

    /// The expiry time of `key`, unix ms.
    pub fn expire_ms(&mut self, key: &[u8]) -> Option<u64> {
        self.peek(key).and_then(|entry| entry.expire_at())
    }

    /// Records that the hash at `key` has fields with an expiry, so that the expiry cycle visits it.
    pub fn mark_field_expiry(&mut self, key: &[u8]) {
        if let Some(mut entry) = self.find_live(key) {
            entry.note_field_expiry();
        }
    }

    /// Sets or clears the expiry of `key`. Returns whether the key exists.
    pub fn set_expire(&mut self, key: &[u8], expire_ms: Option<u64>) -> bool {
        self.find_live(key).map(|mut entry| entry.set_expire(expire_ms)).is_some()
    }
}

/// Frees a removed entry: small ones at once, large collections later in slices.
pub fn free_entry(garbage: &mut LazyFreeQueue, entry: Entry) {
    if entry.view().value().free_effort() > LAZY_ALLOCATIONS {
        garbage.push(entry);
    }
}

/// The LRU clock is unix time in seconds, in 24 bits. It wraps after 194 days.
const LRU_MASK: u64 = (1 << 24) - 1;
/// The initial access counter of a new key (Redis: `LFU_INIT_VAL`). It is above 0 so that a new key is not evicted at
/// once.
const LFU_INITIAL: u32 = 5;

/// The clock of a new key: LRU seconds, or LFU minutes (16 bits) and counter (8 bits).
#[inline]
fn fresh_clock(now_ms: u64, lfu: Option<Lfu>) -> u32 {
    match lfu {
        None => ((now_ms / 1000) & LRU_MASK) as u32,
        Some(_) => lfu_minutes(now_ms) << 8 | LFU_INITIAL,
    }
}

fn lfu_minutes(now_ms: u64) -> u32 {
    ((now_ms / 60_000) & 0xFFFF) as u32
}

/// Marks a key as used now.
#[inline]
fn touch(entry: &Entry, now_ms: u64, lfu: Option<Lfu>, chance: f64) {
    let clock = match lfu {
        None => fresh_clock(now_ms, None),
        Some(lfu) => {
            let counter = lfu_counter(entry.clock(), now_ms, lfu);
            let base = f64::from(counter.saturating_sub(LFU_INITIAL));
            let grows = counter < 255 && chance < 1.0 / (base * f64::from(lfu.log_factor) + 1.0);
            lfu_minutes(now_ms) << 8 | (counter + u32::from(grows))
        }
    };
    // On a busy core most keys were already used in this second, and need no write.
    if entry.clock() != clock {
        entry.set_clock(clock);
    }
}

/// Access information that came with a key from another server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccessInfo {
    /// Seconds since the last access.
    IdleSeconds(u64),
    /// The access counter.
    Frequency(u8),
}

impl AccessInfo {
    /// The clock for this information, or `None` if the eviction policy does not use it.
    pub fn clock(self, now_ms: u64, lfu: Option<Lfu>) -> Option<u32> {
        match (self, lfu) {
            (AccessInfo::IdleSeconds(seconds), None) => {
                Some(((now_ms / 1000).wrapping_sub(seconds.min(LRU_MASK)) & LRU_MASK) as u32)
            }
            (AccessInfo::Frequency(counter), Some(_)) => Some(lfu_minutes(now_ms) << 8 | u32::from(counter)),
            _ => None,
        }
    }
}

/// The access counter of a clock, decreased for the time since the last access (Redis: `LFUDecrAndReturn`).
pub fn lfu_counter(clock: u32, now_ms: u64, lfu: Lfu) -> u32 {
    let elapsed = lfu_minutes(now_ms).wrapping_sub(clock >> 8) & 0xFFFF;
    let periods = elapsed.checked_div(lfu.decay_minutes).unwrap_or(0);
    (clock & 0xFF).saturating_sub(periods)
}

/// Seconds since the last access of a key with this LRU clock.
pub fn idle_seconds(clock: u32, now_ms: u64) -> u64 {
    (now_ms / 1000).wrapping_sub(u64::from(clock)) & LRU_MASK
}
