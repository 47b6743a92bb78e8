//! The context of a data command: the keys of one core, the reply and the settings.

use base::Random;
use base::probe;
use bytes::Bytes;
use rdb::dump::Checks;
use rdb::format::Family;
use resp::Reply;
use store::types::Limits;
use store::{DbIndex, Value};

use crate::args::Args;
use crate::db::Db;
use crate::effects::{Block, Class, TimeoutReply};
use crate::error::Error;
use crate::long_reply::FIRST_PART;
use crate::slot_keys::KEYS_AHEAD;

/// Settings for data commands. Each core has a copy, replaced when the configuration changes.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Encoding thresholds.
    pub limits: Limits,
    /// Longest string in bytes (`proto-max-bulk-len`).
    pub string_max: usize,
    /// Constants of the access counter under an LFU policy. `None` means that accesses record the time, for OBJECT
    /// IDLETIME.
    pub lfu: Option<Lfu>,
    /// Under an LRM policy only writes count as accesses.
    pub only_writes_touch: bool,
    /// How to treat expired keys.
    pub expired_keys: ExpiredKeys,
    /// `lazyfree-lazy-server-del`: implicit deletions are propagated as UNLINK instead of DEL.
    pub lazy_server_del: bool,
    /// `rdbcompression`: DUMP compresses strings.
    pub compress_dumps: bool,
    /// The family of servers for which DUMP payloads and RDB files are written (`rdb-family`).
    pub family: Family,
    /// What RESTORE checks: `rdb-version-check`, and DEBUG SET-SKIP-CHECKSUM-VALIDATION.
    pub restore_checks: Checks,
    /// RESTORE-ASKING without REPLACE succeeds if the key has the same value already.
    pub accepts_equal_copies: bool,
    /// The number of databases on the ingress (`databases`).
    pub databases: u32,
    /// The number of databases on the port of a core (`cluster-databases`).
    pub cluster_databases: u32,
    /// The number of bytes of a long reply that its handler writes at once.
    pub first_part: usize,
}

/// Where a command comes from, which decides the databases and slots that it may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The port of a cluster node.
    Node,
    /// The ingress, on which the process is one server.
    Ingress,
    /// A master's stream or an append-only file. The command was already accepted once, so it is not restricted.
    Replay,
}

impl Settings {
    /// The length that a command may give a string. One that is repeated has passed the limit of its own time and place.
    pub(crate) fn string_limit(&self) -> usize {
        self.string_max.max(if self.expired_keys == ExpiredKeys::Keep { u32::MAX as usize } else { 0 })
    }

    /// The database with this number, if commands from `origin` have it.
    pub fn database(&self, origin: Origin, number: i64) -> Result<DbIndex, Error> {
        let count = match origin {
            Origin::Node => self.cluster_databases,
            Origin::Ingress => self.databases,
            Origin::Replay => u32::MAX,
        };
        let db = DbIndex::try_from(number).ok().filter(|db| u32::from(*db) < count);
        db.ok_or(match i32::try_from(number) {
            Ok(_) => Error::new("ERR DB index is out of range"),
            Err(_) => Error::new("ERR value is out of range, value must between -2147483648 and 2147483647"),
        })
    }

    /// Whether commands from `origin` see a cluster node with one database, which rejects commands for others.
    pub fn lacks_databases(&self, origin: Origin) -> bool {
        origin == Origin::Node && self.cluster_databases == 1
    }
}

/// What a command does with an expired key it finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ExpiredKeys {
    /// Delete it.
    #[default]
    Delete,
    /// Treat it as absent but keep it. Used on replicas, where the master deletes keys, and while clients are paused.
    Hide,
    /// Treat it as present. Used for commands from the master, which decides when keys expire.
    Keep,
}

/// The constants of the access-frequency counter (`lfu-log-factor`, `lfu-decay-time` in minutes).
#[derive(Debug, Clone, Copy)]
pub struct Lfu {
    /// How slowly the counter grows: the higher, the more hits it takes to saturate it.
    pub log_factor: u32,
    /// Minutes without an access after which the counter decreases by one.
    pub decay_minutes: u32,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            limits: Limits::default(),
            string_max: 512 << 20,
            lfu: None,
            only_writes_touch: false,
            expired_keys: ExpiredKeys::Delete,
            lazy_server_del: false,
            compress_dumps: true,
            accepts_equal_copies: false,
            family: Family::default(),
            restore_checks: Checks::default(),
            databases: 1,
            cluster_databases: 1,
            first_part: probe::limit(FIRST_PART, 128),
        }
    }
}

/// The context of one command. A handler reads and writes keys through `db`, writes its reply to `reply`, and reports
/// changes with `wrote`.
pub struct Ctx<'a> {
    /// The keys of the selected database.
    pub db: Db<'a>,
    /// The reply, in the client's protocol version.
    pub reply: &'a mut Reply,
    /// Settings.
    pub settings: &'a Settings,
    /// Random number generator.
    pub random: &'a mut Random,
    /// Where the command comes from.
    pub origin: Origin,
    /// Whether the command may block. False inside MULTI and scripts.
    pub may_block: bool,
    /// Whether the user may read keys that the command does not name (SORT's BY and GET).
    pub reads_every_key: bool,
    /// Whether a large value may be decoded on another thread; see [`Ctx::offload_decode`].
    pub may_offload_decode: bool,
    /// The value that another thread decoded for this command.
    pub decoded: &'a mut Option<Decoded>,
}

/// The result of decoding a RESTORE payload.
pub type Decoded = Result<Value<'static>, Error>;

impl<'a> Ctx<'a> {
    /// Unix time in milliseconds, the same for the whole command.
    pub fn now_ms(&self) -> u64 {
        self.db.now_ms
    }

    /// The time to compare the expiry of hash fields with, unix ms. It is 0 for commands from the master, so that no
    /// field counts as expired: the master decides when fields expire.
    pub fn field_time_ms(&self) -> u64 {
        if self.settings.expired_keys == ExpiredKeys::Keep { 0 } else { self.db.now_ms }
    }

    /// Reports a change of `key`; see [`crate::Effects::wrote`].
    #[inline]
    pub fn wrote(&mut self, key: &[u8], class: Class, event: &'static str) {
        self.db.effects.wrote(key, class, event);
    }

    /// The same for a change of `count` elements. As in Redis, each counts toward the save points.
    #[inline]
    pub fn wrote_elements(&mut self, key: &[u8], class: Class, event: &'static str, count: usize) {
        self.wrote(key, class, event);
        self.db.effects.dirty += count.saturating_sub(1) as u64;
    }

    /// Sends a notification about `key` that reports no change of its value; see [`crate::Effects::notify`].
    pub fn notify(&mut self, key: &[u8], class: Class, event: &'static str) {
        self.db.effects.notify(key, class, event);
    }

    /// Calls `visit` with the index of each key, which is every `step`-th argument. Their entries are prefetched.
    #[inline]
    pub(crate) fn for_each_key(&mut self, args: &Args<'_>, step: usize, visit: impl FnMut(&mut Self, usize)) {
        self.for_each::<false>(args, step, visit);
    }

    /// Like [`Ctx::for_each_key`], and prefetches the values too.
    #[inline]
    pub(crate) fn for_each_value(
        &mut self,
        args: &Args<'_>,
        step: usize,
        visit: impl FnMut(&mut Self, usize),
    ) {
        self.for_each::<true>(args, step, visit);
    }

    #[inline]
    fn for_each<const VALUES: bool>(
        &mut self,
        args: &Args<'_>,
        step: usize,
        mut visit: impl FnMut(&mut Self, usize),
    ) {
        for (nth, at) in (1..args.len()).step_by(step).enumerate() {
            if nth % KEYS_AHEAD == 0 && at + step < args.len() {
                let entries = self.db.keys.prefetch(args[at..].iter().copied().step_by(step));
                if VALUES {
                    entries.into_iter().flatten().for_each(|entry| _ = entry.prefetch_value());
                }
            }
            visit(self, at);
        }
    }

    /// Propagates `command` instead of the one that ran; see [`crate::Effects::propagate_as`].
    pub fn propagate_as(&mut self, command: &[&[u8]]) {
        self.propagate_with_value(command, None);
    }

    /// The same for a command that has `value` among its words, which may be too large to copy.
    pub fn propagate_with_value(&mut self, command: &[&[u8]], value: Option<&Bytes>) {
        self.db.effects.propagate_as(command, value);
    }

    /// Propagates the command as a deletion of `key`.
    pub fn propagate_as_deletion(&mut self, key: &[u8]) {
        let name: &[u8] = if self.settings.lazy_server_del { b"UNLINK" } else { b"DEL" };
        self.propagate_as(&[name, key]);
    }

    /// Blocks until one of `keys` is written, then runs the command again. If the command may not block, replies
    /// `at_once`. A `timeout_ms` of 0 means no timeout.
    pub fn block(&mut self, keys: &[&[u8]], timeout_ms: u64, at_once: TimeoutReply) {
        self.block_with(keys, timeout_ms, at_once, None);
    }

    /// Blocks until another thread has decoded the payload in the third argument, then runs the command again.
    pub fn offload_decode(&mut self) {
        self.db.effects.block = Some(Block { keys: Vec::new(), deadline_ms: None, resume: None });
    }

    /// Like [`Ctx::block`], but `resume` replaces the arguments when the command runs again.
    pub fn block_with(
        &mut self,
        keys: &[&[u8]],
        timeout_ms: u64,
        at_once: TimeoutReply,
        resume: Option<Vec<Bytes>>,
    ) {
        if !self.may_block {
            match at_once {
                TimeoutReply::NullArray => self.reply.null_array(),
                TimeoutReply::Null => self.reply.null(),
            }
            return;
        }
        let keys = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        let deadline_ms = (timeout_ms > 0).then(|| self.now_ms().saturating_add(timeout_ms));
        self.db.effects.block = Some(Block { keys, deadline_ms, resume });
    }
}
