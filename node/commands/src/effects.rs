//! What a command did to the keyspace, collected in one place.
//!
//! WATCH, blocked clients, keyspace notifications, client tracking, replication and the append-only file all need to
//! know which keys a command wrote. To keep handlers independent of them, a handler reports each write once
//! ([`Effects::wrote`]). If the command is not deterministic, it also gives the commands to propagate in its place
//! ([`Effects::propagate_as`]). The server processes this list when the command is done.

use base::Random;
use bytes::Bytes;
use store::DbIndex;

use crate::LongReply;
use crate::error::Error;
use crate::replacements::Replacements;

/// The classes of keyspace notifications (`notify-keyspace-events`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// `g`: commands of any type (DEL, EXPIRE, RENAME, ...).
    Generic,
    /// `$`
    String,
    /// `l`
    List,
    /// `s`
    Set,
    /// `h`
    Hash,
    /// `z`
    Zset,
    /// `x`: a key expired.
    Expired,
    /// `e`: a key was evicted.
    Evicted,
    /// `t`
    Stream,
    /// `d`: commands that Redis has in modules.
    Module,
    /// `n`: a key was created.
    New,
    /// `m`: a key that does not exist was accessed.
    Miss,
}

/// One write to one key, or one notification about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEvent {
    /// The key.
    pub key: Bytes,
    /// Its database, if that is not the selected one.
    pub db: Option<DbIndex>,
    /// Class and name of the notification. `None` if there is none, and only WATCH, tracking and blocked clients are
    /// concerned.
    pub event: Option<(Class, &'static str)>,
    /// Whether the key's value changed, which matters to WATCH, tracking and blocked clients. False for notifications
    /// without a change.
    pub modified: bool,
    /// The hash fields that the notification is about; recorded only while [`Effects::names_fields`].
    pub fields: Box<[Bytes]>,
}

impl KeyEvent {
    fn new(key: &[u8], event: Option<(Class, &'static str)>, modified: bool) -> KeyEvent {
        KeyEvent { key: Bytes::copy_from_slice(key), db: None, event, modified, fields: Box::default() }
    }
}

/// The reply of a blocking command that times out at once, because it may not block. After a wait, it is always `*-1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeoutReply {
    /// `*-1` (`_` in RESP3).
    NullArray,
    /// `$-1` (`_` in RESP3).
    Null,
}

/// A command that waits, either for one of its keys to be written or for its payload to be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// Keys to wait for. When one of them is written, the command runs again from the start. Empty when waiting for a
    /// payload.
    pub keys: Vec<Bytes>,
    /// Timeout as unix milliseconds; `None` for no timeout.
    pub deadline_ms: Option<u64>,
    /// The arguments to run again with, if they differ from the request (XREAD's `$`).
    pub resume: Option<Vec<Bytes>>,
}

/// A change of whole databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DatabaseChange {
    /// FLUSHALL.
    FlushAll,
    /// FLUSHDB.
    FlushSelected,
    /// SWAPDB.
    Swap(DbIndex, DbIndex),
}

impl DatabaseChange {
    /// Whether it flushes database 0, which has the search indexes.
    pub fn drops_indexes(self, selected: DbIndex) -> bool {
        self == DatabaseChange::FlushAll || self == DatabaseChange::FlushSelected && selected == 0
    }
}

/// The part of a command that changes a borrowed key, as a command for the core that owns it.
#[derive(Debug, Clone)]
pub struct OwnersPart {
    /// The command. Its first argument is the key.
    pub words: Vec<Vec<u8>>,
    /// The name of its notification.
    pub event: &'static str,
}

/// The effects of one command, collected while it runs.
#[derive(Debug, Default)]
pub struct Effects {
    /// Number of writes. A command that leaves it unchanged is not propagated.
    pub dirty: u64,
    /// Keys written, oldest first; recorded only while [`Effects::listening`].
    pub touched: Vec<KeyEvent>,
    /// Commands to propagate in place of the one that ran; recorded only while [`Effects::recording`].
    pub propagate: Replacements,
    /// Set if the command blocks.
    pub block: Option<Block>,
    /// The part of the reply that is not written yet. The caller of the handler writes it.
    pub long_reply: Option<LongReply>,
    /// Expired keys that the command found and deleted, oldest first. Each is propagated as a DEL.
    pub expired: Vec<Bytes>,
    /// A change of whole databases. The server makes it, because it also has to inform clients that watch keys or are
    /// blocked on them.
    pub databases: Option<DatabaseChange>,
    /// The work that is left for another core. The caller that lent keys to the command passes it on.
    pub owners_part: Option<OwnersPart>,
    /// Hash fields that were deleted because they got an expiry time in the past.
    pub expired_fields: usize,
    /// Lookups that found a key (`keyspace_hits`).
    pub hits: u64,
    /// Lookups that found no key (`keyspace_misses`).
    pub misses: u64,
    /// Whether touched keys are recorded: there is a WATCH, a blocked client, a notification setting or client
    /// tracking.
    pub listening: bool,
    /// Whether subkey notifications are sent. It implies `listening`.
    pub names_fields: bool,
    /// Whether a replication backlog or an append-only file is in use.
    pub recording: bool,
    /// Random numbers for the access counter, which grows with a probability. Set only under an LFU policy.
    pub chance: Option<Random>,
}

impl Effects {
    /// Reports a change of `key` and sends the notification `event`.
    #[inline]
    pub fn wrote(&mut self, key: &[u8], class: Class, event: &'static str) {
        self.dirty += 1;
        if self.listening {
            self.touched.push(KeyEvent::new(key, Some((class, event)), true));
        }
    }

    /// Reports a change of `key` without a notification.
    pub fn modified(&mut self, key: &[u8]) {
        self.dirty += 1;
        if self.listening {
            self.touched.push(KeyEvent::new(key, None, true));
        }
    }

    /// Sends a notification about `key` without reporting a change.
    pub fn notify(&mut self, key: &[u8], class: Class, event: &'static str) {
        if self.listening {
            self.touched.push(KeyEvent::new(key, Some((class, event)), false));
        }
    }

    /// Adds the hash fields that the last notification is about.
    #[inline]
    pub fn name_fields(&mut self, fields: impl IntoIterator<Item: AsRef<[u8]>>) {
        if self.names_fields
            && let Some(last) = self.touched.last_mut()
        {
            last.fields = fields.into_iter().map(|field| Bytes::copy_from_slice(field.as_ref())).collect();
        }
    }

    /// Propagates `command` instead of the one that ran. Call it once per command to send, in order. A word that is the
    /// buffer `value` is not copied.
    pub fn propagate_as(&mut self, command: &[&[u8]], value: Option<&Bytes>) {
        if self.recording {
            self.propagate.push(command, value);
        }
    }

    /// Asks the owner of a borrowed key to run `words` after this command, with the notification `event`.
    pub(crate) fn leave_to_owner(&mut self, words: &[&[u8]], event: &'static str) {
        self.owners_part =
            Some(OwnersPart { words: words.iter().map(|word| word.to_vec()).collect(), event });
    }

    /// Propagates nothing although the command changed something.
    pub fn propagate_nothing(&mut self) {
        if self.recording {
            self.propagate.set();
        }
    }

    /// Reports that `key` had expired and was deleted.
    pub fn expire(&mut self, key: &[u8]) {
        self.expired.push(Bytes::copy_from_slice(key));
        self.notify(key, Class::Expired, "expired");
    }

    /// Reports an access to `key`, which does not exist.
    #[inline]
    pub(crate) fn miss(&mut self, key: &[u8]) {
        self.misses += 1;
        self.notify(key, Class::Miss, "keymiss");
    }

    /// A random number in `[0, 1)`, or 1 if no LFU policy is in use.
    #[inline]
    pub(crate) fn chance(&mut self) -> f64 {
        self.chance.as_mut().map_or(1.0, Random::next_f64)
    }

    /// Clears the effects of the last command. `listening` and `recording` stay as they are.
    #[inline(always)]
    pub fn reset(&mut self) {
        self.dirty = 0;
        self.touched.clear();
        if self.propagate.is_set() || self.block.is_some() {
            self.propagate.clear();
            self.block = None;
        }
        self.databases = None;
        self.expired.clear();
        self.expired_fields = 0;
        self.hits = 0;
        self.misses = 0;
    }
}

/// The result of a handler: either it has written its reply, or the error is the reply.
pub type CommandResult = Result<(), Error>;
