//! The command table: one row per command, with all its properties.
//!
//! Arity errors, routing, COMMAND and its documentation, ACL categories, key extraction and the behaviour across cores
//! all derive from these rows.
//!
//! There is one file per command group, with rows in alphabetical order. The handlers of data commands are in this
//! crate. Commands that need sockets, the configuration or the cluster refer to a [`ServerCommand`], which the server
//! implements.

mod acl;
mod bitmap;
mod cluster;
mod connection;
mod cross_core;
mod generic;
mod geo;
mod hash;
mod hyperloglog;
mod json;
mod keys;
mod list;
mod logs;
mod lookup;
mod pubsub;
mod reach;
mod replication;
mod scripting;
mod search;
mod server;
mod server_command;
mod set;
mod sorted_set;
mod stream;
mod string;
mod syntax;
mod transactions;
mod users;

pub use acl::*;
pub use cross_core::*;
pub use generic::SORT_STORE;
pub use keys::{
    ACCESS, Begin, DELETE, Find, INSERT, KEY_FLAG_NAMES, KeyError, KeyFlags, KeySpec, Keyword, NOT_KEY,
    UPDATE, first_key,
};
pub use lookup::{CommandRef, Names, find, find_called, row_count};
pub use reach::{IndexUse, Reach};
pub use search::replicated_search;
pub use server_command::ServerCommand;
pub use syntax::Argument;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;

/// Command flags, with the names of COMMAND INFO; see [`flag_names`].
pub type Flags = u32;
/// May write keys.
pub const WRITE: Flags = 1 << 0;
/// Only reads keys.
pub const READONLY: Flags = 1 << 1;
/// Refused when memory usage is over the limit.
pub const DENYOOM: Flags = 1 << 2;
/// An administrative command.
pub const ADMIN: Flags = 1 << 3;
/// A publish/subscribe command.
pub const PUBSUB: Flags = 1 << 4;
/// Not allowed in scripts.
pub const NOSCRIPT: Flags = 1 << 5;
/// May block the client.
pub const BLOCKING: Flags = 1 << 6;
/// Allowed while the server is loading data.
pub const LOADING: Flags = 1 << 7;
/// Allowed on a replica whose data is stale.
pub const STALE: Flags = 1 << 8;
/// Not shown to MONITOR.
pub const SKIP_MONITOR: Flags = 1 << 9;
/// Not logged in the slow log.
pub const SKIP_SLOWLOG: Flags = 1 << 10;
/// Treated as if ASKING had preceded it: accepted in a slot that is being imported.
pub const ASKING: Flags = 1 << 11;
/// Takes constant or logarithmic time.
pub const FAST: Flags = 1 << 12;
/// Allowed before authentication.
pub const NO_AUTH: Flags = 1 << 13;
/// May be replicated although it is not a write.
pub const MAY_REPLICATE: Flags = 1 << 14;
/// Not allowed inside MULTI.
pub const NO_MULTI: Flags = 1 << 15;
/// The key positions are not a simple range.
pub const MOVABLE_KEYS: Flags = 1 << 16;
/// Allowed while a script exceeds its time limit.
pub const ALLOW_BUSY: Flags = 1 << 17;
/// Not allowed while data is loaded in the background.
pub const NO_ASYNC_LOADING: Flags = 1 << 18;
/// May have no keys, such as a script or function (`no_mandatory_keys`).
pub const NO_MANDATORY_KEYS: Flags = 1 << 19;
/// Also a sentinel command (`SENTINEL` in the tables of other servers). Has no flag name in replies.
pub const SENTINEL: Flags = 1 << 20;
/// Refused unless a directive such as `enable-debug-command` allows it.
pub const PROTECTED: Flags = 1 << 21;

/// The group of a command in COMMAND DOCS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is its own name")]
pub enum Group {
    Bitmap,
    Cluster,
    Connection,
    Generic,
    Geo,
    Hash,
    Hyperloglog,
    Json,
    List,
    Pubsub,
    Scripting,
    Search,
    Server,
    Set,
    SortedSet,
    Stream,
    String,
    Transactions,
}

impl Group {
    /// Its name in COMMAND DOCS.
    pub fn name(self) -> &'static str {
        match self {
            Group::Bitmap => "bitmap",
            Group::Cluster => "cluster",
            Group::Connection => "connection",
            Group::Generic => "generic",
            Group::Geo => "geo",
            Group::Hash => "hash",
            Group::Hyperloglog => "hyperloglog",
            Group::Json => "json",
            Group::List => "list",
            Group::Pubsub => "pubsub",
            Group::Scripting => "scripting",
            Group::Search => "search",
            Group::Server => "server",
            Group::Set => "set",
            Group::SortedSet => "sorted-set",
            Group::Stream => "stream",
            Group::String => "string",
            Group::Transactions => "transactions",
        }
    }
}

/// The arguments that are channels subject to permissions. Unsubscribing needs no permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Channels {
    /// None.
    None,
    /// The first argument after the name.
    First,
    /// All arguments after the name.
    All,
    /// All arguments after the name, each of them a pattern.
    Patterns,
}

/// The handler of a data command. It runs to completion on the core that owns the slot.
pub type Handler = fn(&mut Ctx<'_>, &Args<'_>) -> CommandResult;

/// How a command is run.
#[derive(Clone, Copy)]
pub enum Run {
    /// By a handler in this crate, which needs only the keys.
    Data(Handler),
    /// By the server.
    Server(ServerCommand),
    /// Not at all: the row only contains subcommands.
    Container,
}

/// A command or subcommand.
#[derive(Clone, Copy)]
pub struct Command {
    /// Name in lower case. For a subcommand, without the container's name.
    pub name: &'static str,
    /// Number of arguments including the name (and the container's). Negative means "at least".
    pub arity: i32,
    /// The arguments after the name; see [`Command::arguments`].
    pub syntax: &'static str,
    /// Command flags.
    pub flags: Flags,
    /// Positions of the keys.
    pub keys: &'static [KeySpec],
    /// Index of the argument that names an element of the collection at the first key, so that the element can be
    /// prefetched. 0 if there is none.
    pub element: usize,
    /// ACL categories that are not implied by the flags; see [`categories`].
    pub acl: Acl,
    /// The arguments that are channels.
    pub channels: Channels,
    /// The databases and indexes that it uses.
    pub reach: Reach,
    /// Documentation group.
    pub group: Group,
    /// The Redis version that introduced it.
    pub since: &'static str,
    /// Summary for COMMAND DOCS, in the project's own words.
    pub summary: &'static str,
    /// The tips of COMMAND INFO (`nondeterministic_output`, `request_policy:all_shards`, ...).
    pub tips: &'static [&'static str],
    /// What it does on the ingress. A row with several keys or none must say so.
    pub cross_core: CrossCore,
    /// How it is run.
    pub run: Run,
    /// Subcommands of a [`Run::Container`].
    pub subcommands: &'static [Command],
}

/// Default values for the fields that a row omits.
pub(crate) const ROW: Command = Command {
    name: "",
    arity: 0,
    syntax: "",
    flags: 0,
    keys: &[],
    element: 0,
    acl: 0,
    channels: Channels::None,
    reach: Reach::Implied,
    group: Group::Generic,
    since: "1.0.0",
    summary: "",
    tips: &[],
    cross_core: CrossCore::Owner,
    run: Run::Container,
    subcommands: &[],
};

/// All commands, by group.
pub const TABLE: &[&[Command]] = &[
    bitmap::ROWS,
    cluster::ROWS,
    connection::ROWS,
    generic::ROWS,
    geo::ROWS,
    hash::ROWS,
    hyperloglog::ROWS,
    json::ROWS,
    list::ROWS,
    logs::ROWS,
    pubsub::ROWS,
    replication::ROWS,
    scripting::ROWS,
    search::ROWS,
    server::ROWS,
    set::ROWS,
    sorted_set::ROWS,
    stream::ROWS,
    string::ROWS,
    transactions::ROWS,
    users::ROWS,
];

/// All top-level commands.
pub fn all() -> impl Iterator<Item = &'static Command> {
    TABLE.iter().flat_map(|rows| rows.iter())
}

impl Command {
    /// Whether `count` arguments, including the name, are valid.
    #[inline]
    pub fn arity_fits(&self, count: usize) -> bool {
        if self.arity >= 0 {
            count == self.arity as usize
        } else {
            count >= self.arity.unsigned_abs() as usize
        }
    }

    /// Whether the row has all of `flags`.
    #[inline]
    pub fn has(&self, flags: Flags) -> bool {
        self.flags & flags == flags
    }
}

/// The names of a command's flags, in the order of COMMAND INFO.
pub fn flag_names(command: &Command) -> Vec<&'static str> {
    const NAMES: &[(Flags, &str)] = &[
        (WRITE, "write"),
        (READONLY, "readonly"),
        (DENYOOM, "denyoom"),
        (ADMIN, "admin"),
        (PUBSUB, "pubsub"),
        (NOSCRIPT, "noscript"),
        (BLOCKING, "blocking"),
        (LOADING, "loading"),
        (STALE, "stale"),
        (SKIP_MONITOR, "skip_monitor"),
        (SKIP_SLOWLOG, "skip_slowlog"),
        (ASKING, "asking"),
        (FAST, "fast"),
        (NO_AUTH, "no_auth"),
        (MAY_REPLICATE, "may_replicate"),
        (NO_MANDATORY_KEYS, "no_mandatory_keys"),
        (NO_ASYNC_LOADING, "no_async_loading"),
        (NO_MULTI, "no_multi"),
        (MOVABLE_KEYS, "movablekeys"),
        (ALLOW_BUSY, "allow_busy"),
    ];
    NAMES.iter().filter(|(flag, _)| command.has(*flag)).map(|(_, name)| *name).collect()
}
