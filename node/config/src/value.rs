//! Parsed values, the intermediate form between text and typed fields.
//!
//! `kind.rs` parses text into a [`Value`], and a [`Field`] reads and writes values. The types of a row and its field
//! must match. `Config::default` writes every default to its field, so any test detects a mismatch.

/// A parsed value. `kind.rs` determines the variant for each kind of directive.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `yes` or `no`.
    Bool(bool),
    /// A number, a memory size in bytes, the index of an enumeration word, or a set of bits.
    Int(i128),
    /// A string; empty if unset.
    Text(String),
    /// A list of strings.
    Words(Vec<String>),
    /// Save points.
    Save(Vec<SavePoint>),
    /// The limits of each class in `client-output-buffer-limit`.
    BufferLimits([BufferLimit; BUFFER_CLASSES.len()]),
    /// Percentiles from 0 to 100.
    Percentiles(Vec<f64>),
}

/// A type for public fields of configuration groups.
pub trait Field {
    /// Converts the field to a value.
    fn read(&self) -> Value;
    /// Sets the field from a value, which must be parsed and range-checked. Panics if the types do not match.
    fn write(&mut self, value: Value);
}

/// A save point: take a snapshot after `seconds` if there were at least `changes` writes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SavePoint {
    /// Seconds since the last snapshot, at least 1.
    pub seconds: i64,
    /// Writes since the last snapshot.
    pub changes: i64,
}

/// The classes of `client-output-buffer-limit`, in the order of the array. Like Redis, CONFIG GET shows the second
/// class as `slave`, and `replica` is accepted too.
pub const BUFFER_CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

/// The output buffer limits for clients that read too slowly. Zero means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BufferLimit {
    /// Above this many pending bytes, the client is closed at once.
    pub hard_bytes: u64,
    /// Above this many pending bytes, the client is closed after `soft_seconds` without a break.
    pub soft_bytes: u64,
    /// The time limit above `soft_bytes`, in seconds.
    pub soft_seconds: u64,
}

impl BufferLimit {
    /// Whether a client with this many pending bytes must be closed at once.
    pub fn is_over_hard(&self, waiting: usize) -> bool {
        self.hard_bytes > 0 && beyond_buffer(waiting) > self.hard_bytes
    }

    /// Whether a client with this many pending bytes must be closed now. Notes in `over_soft_ms` since when it has been above
    /// the soft limit, or 0 if it is not.
    #[inline]
    pub fn is_exceeded(&self, waiting: usize, over_soft_ms: &mut u64, now_ms: u64) -> bool {
        let is_over_soft = self.soft_bytes > 0 && beyond_buffer(waiting) > self.soft_bytes;
        *over_soft_ms = match (is_over_soft, *over_soft_ms) {
            (false, _) => 0,
            (true, 0) => now_ms,
            (true, since) => since,
        };
        self.is_over_hard(waiting)
            || is_over_soft && now_ms.saturating_sub(*over_soft_ms) >= self.soft_seconds * 1000
    }
}

/// Reply bytes that do not count towards the limits, as in Redis. Otherwise a limit below the size of a normal reply
/// would close every client.
pub const REPLY_BUFFER: usize = 16 << 10;

fn beyond_buffer(waiting: usize) -> u64 {
    waiting.saturating_sub(REPLY_BUFFER) as u64
}

/// The number of cores to run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cores {
    /// One core for each CPU available to the process.
    #[default]
    Auto,
    /// This many cores, at least 1.
    Count(u16),
}

/// The bits of `notify-keyspace-events`.
pub mod notify {
    /// Letters and their bits, in the order of CONFIG GET. `A` stands for the first [`TYPES`] letters.
    pub const LETTERS: [(char, u32); 21] = [
        ('g', GENERIC),
        ('$', STRING),
        ('l', LIST),
        ('s', SET),
        ('h', HASH),
        ('z', ZSET),
        ('x', EXPIRED),
        ('e', EVICTED),
        ('t', STREAM),
        ('d', MODULE),
        ('n', NEW),
        ('K', KEYSPACE),
        ('E', KEYEVENT),
        ('m', KEY_MISS),
        ('o', 1 << 15),
        ('c', 1 << 16),
        ('a', 1 << 17),
        ('S', SUBKEYSPACE),
        ('T', SUBKEYEVENT),
        ('I', SUBKEYSPACEITEM),
        ('V', SUBKEYSPACEEVENT),
    ];
    /// The number of [`LETTERS`] that `A` stands for.
    pub const TYPES: usize = 10;

    /// Publish on `__keyspace@0__:` channels.
    pub const KEYSPACE: u32 = 1;
    /// Publish on `__keyevent@0__:` channels.
    pub const KEYEVENT: u32 = 1 << 1;
    /// Type-independent commands, such as DEL and EXPIRE.
    pub const GENERIC: u32 = 1 << 2;
    /// String commands.
    pub const STRING: u32 = 1 << 3;
    /// List commands.
    pub const LIST: u32 = 1 << 4;
    /// Set commands.
    pub const SET: u32 = 1 << 5;
    /// Hash commands.
    pub const HASH: u32 = 1 << 6;
    /// Sorted set commands.
    pub const ZSET: u32 = 1 << 7;
    /// A key expired.
    pub const EXPIRED: u32 = 1 << 8;
    /// A key was evicted for `maxmemory`.
    pub const EVICTED: u32 = 1 << 9;
    /// Stream commands.
    pub const STREAM: u32 = 1 << 10;
    /// A key was looked up and not found.
    pub const KEY_MISS: u32 = 1 << 11;
    /// Module types.
    pub const MODULE: u32 = 1 << 13;
    /// A key was created.
    pub const NEW: u32 = 1 << 14;
    /// The classes of Redis 8 that are accepted and never sent: overwritten, changed type, and arrays.
    pub const NEVER_SENT: u32 = 0b111 << 15;
    /// Publish on `__subkeyspace@0__:` channels.
    pub const SUBKEYSPACE: u32 = 1 << 18;
    /// Publish on `__subkeyevent@0__:` channels.
    pub const SUBKEYEVENT: u32 = 1 << 19;
    /// Publish on `__subkeyspaceitem@0__:` channels.
    pub const SUBKEYSPACEITEM: u32 = 1 << 20;
    /// Publish on `__subkeyspaceevent@0__:` channels.
    pub const SUBKEYSPACEEVENT: u32 = 1 << 21;
}

/// The bits of `shutdown-on-sigint` and `shutdown-on-sigterm`, in the order of [`SHUTDOWN_NAMES`] without `default`.
pub mod shutdown {
    /// Save even if there are no save points.
    pub const SAVE: u32 = 1;
    /// Do not save even if there are save points.
    pub const NOSAVE: u32 = 1 << 1;
    /// Do not wait for lagging replicas.
    pub const NOW: u32 = 1 << 2;
    /// Ignore errors that would otherwise stop the shutdown.
    pub const FORCE: u32 = 1 << 3;
    /// Do not end while a core is a master with slots.
    pub const SAFE: u32 = 1 << 4;
    /// Let replicas take over first, whatever else is set.
    pub const FAILOVER: u32 = 1 << 5;
}

/// The words of the shutdown directives. The first stands for the empty set.
pub const SHUTDOWN_NAMES: &[&str] = &["default", "save", "nosave", "now", "force", "safe", "failover"];

/// Reports that a row and its field have different types. This is a programming error that the first test detects.
#[cold]
fn mismatch(value: &Value) -> ! {
    panic!("a directive's row and its field disagree: {value:?}")
}

macro_rules! int_fields {
    ($($int:ty)*) => {$(
        impl Field for $int {
            fn read(&self) -> Value {
                Value::Int(*self as i128)
            }
            fn write(&mut self, value: Value) {
                match value {
                    Value::Int(n) => *self = <$int>::try_from(n).unwrap_or_else(|_| mismatch(&value)),
                    other => mismatch(&other),
                }
            }
        }
    )*};
}
int_fields!(u16 u32 u64 i32 i64 usize);

macro_rules! fields {
    ($($type:ty = $variant:ident;)*) => {$(
        impl Field for $type {
            fn read(&self) -> Value {
                Value::$variant(self.clone())
            }
            fn write(&mut self, value: Value) {
                match value {
                    Value::$variant(inner) => *self = inner,
                    other => mismatch(&other),
                }
            }
        }
    )*};
}
fields! {
    bool = Bool;
    String = Text;
    Vec<String> = Words;
    Vec<SavePoint> = Save;
    [BufferLimit; BUFFER_CLASSES.len()] = BufferLimits;
    Vec<f64> = Percentiles;
}

impl Field for Cores {
    fn read(&self) -> Value {
        match self {
            Cores::Auto => Value::Int(0),
            Cores::Count(n) => Value::Int(i128::from(*n)),
        }
    }
    fn write(&mut self, value: Value) {
        let mut count = 0u16;
        count.write(value);
        *self = if count == 0 { Cores::Auto } else { Cores::Count(count) };
    }
}

/// Defines an enumeration with the word for each variant in a configuration file. The order is that of Redis, which is
/// also the order in error messages.
macro_rules! choice {
    ($($(#[doc = $about:literal])+ $Name:ident { $first:ident = $first_word:literal
        $(, $variant:ident = $word:literal)* $(,)? })*) => {$(
        $(#[doc = $about])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $Name {
            #[doc = concat!("`", $first_word, "`.")]
            #[default]
            $first,
            $(#[doc = concat!("`", $word, "`.")] $variant,)*
        }
        impl $Name {
            /// The words, in the order of the variants.
            pub const WORDS: &'static [&'static str] = &[$first_word $(, $word)*];
            const ALL: &'static [$Name] = &[$Name::$first $(, $Name::$variant)*];
            /// The word of this variant.
            pub fn word(self) -> &'static str {
                Self::WORDS[self as usize]
            }
        }
        impl Field for $Name {
            fn read(&self) -> Value {
                Value::Int(*self as i128)
            }
            fn write(&mut self, value: Value) {
                let mut index = 0usize;
                index.write(value);
                *self = Self::ALL[index];
            }
        }
    )*};
}

choice! {
    /// Which clients may use a protected command or directive (`enable-*-command`, `enable-protected-configs`).
    Allowed { No = "no", Yes = "yes", Local = "local" }
    /// The log level (`loglevel`).
    LogLevel {
        Debug = "debug", Verbose = "verbose", Notice = "notice", Warning = "warning", Nothing = "nothing",
    }
    /// The form of a line of the log (`log-format`).
    LogFormat { Legacy = "legacy", Logfmt = "logfmt", Json = "json" }
    /// The form of its time (`log-timestamp-format`).
    LogTimestamp { Legacy = "legacy", Iso8601 = "iso8601", Milliseconds = "milliseconds" }
    /// Who is told of the start and the end of the process (`supervised`).
    Supervised { Upstart = "upstart", Systemd = "systemd", Auto = "auto", No = "no" }
    /// Which keys are evicted when memory is full (`maxmemory-policy`).
    MaxmemoryPolicy {
        VolatileLru = "volatile-lru", VolatileLfu = "volatile-lfu", VolatileRandom = "volatile-random",
        VolatileTtl = "volatile-ttl", AllkeysLru = "allkeys-lru", AllkeysLfu = "allkeys-lfu",
        AllkeysRandom = "allkeys-random", NoEviction = "noeviction",
        VolatileLrm = "volatile-lrm", AllkeysLrm = "allkeys-lrm",
    }
    /// Which scripts of the ingress run on the core of their declared keys (`ingress-parallel-scripts`).
    ParallelScripts { No = "no", Tagged = "tagged", Yes = "yes" }
    /// When the append-only file is synced to disk (`appendfsync`).
    AppendFsync { EverySec = "everysec", Always = "always", No = "no" }
    /// Which versions of snapshots and DUMP payloads are read: the known ones, or newer ones as well
    /// (`rdb-version-check`).
    RdbVersionCheck { Strict = "strict", Relaxed = "relaxed" }
    /// Whose format hashes with fields that expire are written in (`rdb-family`).
    RdbFamily { Auto = "auto", Redis = "redis", Valkey = "valkey" }
    /// How a replica loads a full synchronisation from the socket, and whether it keeps its old data meanwhile
    /// (`repl-diskless-load`).
    DisklessLoad { Disabled = "disabled", OnEmptyDb = "on-empty-db", SwapDb = "swapdb" }
    /// Whether TLS clients must present a certificate (`tls-auth-clients`).
    TlsAuthClients { No = "no", Yes = "yes", Optional = "optional" }
    /// Which channels a new ACL user may use (`acl-pubsub-default`).
    AclPubsubDefault { AllChannels = "allchannels", ResetChannels = "resetchannels" }
    /// For which clients RESTORE payloads are checked completely (`sanitize-dump-payload`).
    SanitizeDumpPayload { No = "no", Yes = "yes", Clients = "clients" }
    /// The kind of address in redirections and CLUSTER SLOTS (`cluster-preferred-endpoint-type`).
    EndpointType { Ip = "ip", Hostname = "hostname", UnknownEndpoint = "unknown-endpoint" }
    /// When a replica does not replace its master by itself (`cluster-replica-no-failover`).
    NoFailover { No = "no", Yes = "yes", IfEmpty = "if-empty" }
    /// Whether slots are moved between cores to balance the load (`slot-balance`).
    SlotBalance { Off = "off", Advise = "advise", Auto = "auto" }
    /// How the processes of a cluster share the keys (`cluster-layout`).
    Layout { Sharded = "sharded", Replicated = "replicated" }
    /// Which masters are replaced to spread the votes (`cluster-role-balance`).
    RoleBalance { Off = "off", Advise = "advise", Restore = "restore", Auto = "auto" }
    /// How a core waits for its sockets (`multiplexing-api`).
    MultiplexingApi { Auto = "auto", IoUring = "io_uring", Epoll = "epoll" }
    /// How snapshots are written and read (`storage-io`).
    StorageIo { Direct = "direct", Buffered = "buffered" }
    /// What a start does if the files of the cores do not belong together (`load-mismatched-files`).
    MismatchedFiles { No = "no", Rewind = "rewind", AsIs = "as-is" }
    /// What to do with a replicated command that fails (`propagation-error-behavior`).
    PropagationError { Ignore = "ignore", Panic = "panic", PanicOnReplicas = "panic-on-replicas" }
}
