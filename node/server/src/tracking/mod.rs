//! The state of client-side caching: which clients must be told when a key changes.
//!
//! In the default mode a core remembers which keys each tracking client reads (`table`), and notifies it once when such
//! a key changes, expires, is evicted or moves away. In broadcasting mode it notifies a client of all keys with a
//! prefix (`prefixes`).
//!
//! The settings of a client are kept here and not in the client, because a client cannot be reached while its own
//! command runs. A client of the ingress port reads keys of all cores. The core that has a key remembers the client,
//! and notifies the core that holds the connection, which knows the client's settings (`broadcast`, `tracking::invalidate`).
//!
//! Source: the page "Client-side caching reference" and the command pages of CLIENT TRACKING and CLIENT CACHING.

pub mod broadcast;
pub mod handlers;
pub mod info;
pub mod invalidate;
pub mod prefixes;
pub mod remote;
pub mod table;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use resp::Reply;

use crate::process::session::SessionId;
use crate::tracking::prefixes::Prefixes;
use crate::tracking::table::Table;

/// Which reads of a client are remembered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// All.
    #[default]
    All,
    /// Only those after CLIENT CACHING YES.
    OptIn,
    /// All except those after CLIENT CACHING NO.
    OptOut,
    /// None: the client is notified of all keys with its prefixes.
    Broadcast,
}

/// The settings of a tracking client.
#[derive(Debug, Clone, Default)]
pub struct TrackingMode {
    /// Which reads are remembered.
    pub mode: Mode,
    /// NOLOOP: it is not notified of its own writes.
    pub no_loop: bool,
    /// REDIRECT: the connection that receives the messages, by client ID and session.
    pub redirect: Option<(u64, SessionId)>,
    /// That connection has closed.
    pub broken: bool,
    /// CLIENT CACHING was sent: it applies to the next command.
    pub caching: bool,
    /// The prefixes in broadcasting mode.
    pub prefixes: BTreeSet<Bytes>,
    /// It connected to the ingress port, and so reads keys of all cores.
    pub ingress: bool,
}

/// The tracking state of a core.
#[derive(Default)]
pub struct Tracking {
    /// At the last flush, a tracking client still awaited replies of siblings, which may have older values.
    pub flushed_before_replies: bool,
    /// The client of a sibling whose command runs here, and the frames of the invalidations that follow its reply.
    pub behind_reply: Option<(SessionId, Vec<u8>)>,
    /// The tracking clients of this core, by index.
    clients: HashMap<u32, TrackingMode>,
    pub table: Table,
    pub prefixes: Prefixes,
}

/// The content of an invalidation message.
pub enum Invalidation<'a> {
    /// These keys.
    Keys(&'a [Bytes]),
    /// All keys.
    All,
}

impl Invalidation<'_> {
    /// Writes the last part of the message.
    pub fn write(&self, reply: &mut Reply) {
        match self {
            Invalidation::All => reply.null(),
            Invalidation::Keys(keys) => {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key));
            }
        }
    }
}

impl Tracking {
    /// Adds a tracking client of this core, or changes its settings.
    pub fn add(&mut self, client: u32, wishes: TrackingMode) {
        self.clients.insert(client, wishes);
    }

    /// Removes a tracking client. Returns its settings.
    pub fn remove(&mut self, client: u32) -> Option<TrackingMode> {
        self.clients.remove(&client)
    }

    /// All tracking clients of this core.
    pub fn all(&self) -> Vec<u32> {
        self.clients.keys().copied().collect()
    }

    /// The settings of a client of this core, if it tracks.
    pub fn of(&self, client: u32) -> Option<&TrackingMode> {
        self.clients.get(&client)
    }

    /// The approximate memory of a client's prefixes, in bytes. Each is in the client's own set and in that of the
    /// core.
    pub fn bytes_of(&self, client: u32) -> usize {
        let bytes = |prefix: &Bytes| prefix.len() + 2 * size_of::<Bytes>() + size_of::<SessionId>();
        self.of(client).map_or(0, |wishes| wishes.prefixes.iter().map(bytes).sum())
    }

    /// See [`Tracking::of`].
    pub fn of_mut(&mut self, client: u32) -> Option<&mut TrackingMode> {
        self.clients.get_mut(&client)
    }

    /// The ID of the client that receives this client's messages; 0 for itself, -1 if it does not track.
    pub fn redirection(&self, client: u32) -> i64 {
        self.of(client).map_or(-1, |wishes| wishes.redirect.map_or(0, |(id, _)| id as i64))
    }

    /// Whether any client may have to be notified of changes.
    pub fn is_active(&self) -> bool {
        !self.clients.is_empty() || !self.table.is_empty() || !self.prefixes.is_empty()
    }

    /// Whether a client's present reads must be remembered.
    pub fn remembers(&self, client: u32) -> bool {
        self.of(client).is_some_and(|wishes| match wishes.mode {
            Mode::All => true,
            Mode::OptIn => wishes.caching,
            Mode::OptOut => !wishes.caching,
            Mode::Broadcast => false,
        })
    }

    /// The tracking clients that connected to the ingress port.
    pub fn of_ingress(&self) -> Vec<u32> {
        self.clients.iter().filter(|(_, wishes)| wishes.ingress).map(|(client, _)| *client).collect()
    }

    /// Whether there are changes to broadcast.
    pub fn has_news(&self) -> bool {
        self.prefixes.has_news()
    }

    /// The number of tracking clients.
    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    /// The number of remembered keys, and of pairs of a key and a client.
    pub fn remembered(&self) -> (usize, usize) {
        (self.table.len(), self.table.items())
    }

    /// The number of prefixes in broadcasting mode.
    pub fn prefixes(&self) -> usize {
        self.prefixes.len()
    }
}
