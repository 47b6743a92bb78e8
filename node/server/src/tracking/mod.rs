//! Client-side caching: which clients must be told when a key changes.
//!
//! In the default mode a core remembers which keys each tracking client reads (`table`), and notifies it once when such
//! a key changes, expires, is evicted or moves away. In broadcasting mode it notifies a client of all keys with a
//! prefix (`prefixes`).
//!
//! The settings of a client are kept here and not in the client, because a client cannot be reached while its own
//! command runs. A client of the ingress port reads keys of all cores. The core that has a key remembers the client,
//! and notifies the core that holds the connection, which knows the client's settings.
//!
//! - `invalidate`: sends the messages.
//! - `remote`, `broadcast`: the same for clients of other cores.
//! - `handlers`: the commands.
//!
//! Source: the page "Client-side caching reference" and the command pages of CLIENT TRACKING and CLIENT CACHING.

pub mod broadcast;
pub mod handlers;
pub mod info;
mod invalidate;
mod prefixes;
mod remote;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use commands::table::CommandRef;
pub use invalidate::{
    break_redirect, broadcast, invalidate, invalidate_all, invalidate_reads_in, invalidate_slots,
    limit_tracking, remember_read, stop_tracking,
};
pub use remote::{
    add_remote_broadcast, end_remote_broadcast, hold_invalidations, invalidate_cache_of, on_invalidation,
    on_redirected, release_invalidations,
};
use resp::Reply;

use crate::client::connection::Client;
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
    mode: Mode,
    /// NOLOOP: it is not notified of its own writes.
    no_loop: bool,
    /// REDIRECT: the connection that receives the messages, by client ID and session.
    redirect: Option<(u64, SessionId)>,
    /// That connection has closed.
    broken: bool,
    /// CLIENT CACHING was sent: it applies to the next command.
    caching: bool,
    /// The prefixes in broadcasting mode.
    prefixes: BTreeSet<Bytes>,
    /// It connected to the ingress port, and so reads keys of all cores.
    ingress: bool,
}

impl TrackingMode {
    /// Whether the client is in broadcasting mode (BCAST).
    pub fn is_broadcasting(&self) -> bool {
        self.mode == Mode::Broadcast
    }

    /// Whether the connection that it redirects to has closed.
    pub fn has_broken_redirect(&self) -> bool {
        self.broken
    }
}

/// The tracking state of a core.
#[derive(Default)]
pub struct Tracking {
    /// At the last flush, a tracking client still awaited replies of siblings, which may have older values.
    flushed_before_replies: bool,
    /// The client whose forwarded or blocked command runs here, and the frames of the invalidations that follow its reply.
    held_invalidations: Option<(SessionId, Vec<u8>)>,
    /// The tracking clients of this core, by index.
    clients: HashMap<u32, TrackingMode>,
    table: Table,
    prefixes: Prefixes,
}

/// The content of an invalidation message.
enum Invalidation<'a> {
    /// These keys.
    Keys(&'a [Bytes]),
    /// All keys.
    All,
}

impl Invalidation<'_> {
    /// Writes the last part of the message.
    fn write(&self, reply: &mut Reply) {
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
    fn add(&mut self, client: u32, settings: TrackingMode) {
        self.clients.insert(client, settings);
    }

    /// Removes a tracking client. Returns its settings.
    fn remove(&mut self, client: u32) -> Option<TrackingMode> {
        self.clients.remove(&client)
    }

    /// All tracking clients of this core.
    fn all(&self) -> Vec<u32> {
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
        self.of(client).map_or(0, |settings| settings.prefixes.iter().map(bytes).sum())
    }

    /// See [`Tracking::of`].
    fn of_mut(&mut self, client: u32) -> Option<&mut TrackingMode> {
        self.clients.get_mut(&client)
    }

    /// The ID of the client that receives this client's messages; 0 for itself, -1 if it does not track.
    pub fn redirection(&self, client: u32) -> i64 {
        self.of(client).map_or(-1, |settings| settings.redirect.map_or(0, |(id, _)| id as i64))
    }

    /// Whether any client may have to be notified of changes.
    pub fn is_active(&self) -> bool {
        !self.clients.is_empty() || !self.table.is_empty() || !self.prefixes.is_empty()
    }

    /// Whether a client's present reads must be remembered.
    pub fn remembers(&self, client: u32) -> bool {
        self.of(client).is_some_and(|settings| match settings.mode {
            Mode::All => true,
            Mode::OptIn => settings.caching,
            Mode::OptOut => !settings.caching,
            Mode::Broadcast => false,
        })
    }

    /// Remembers that a client has read `key`. The caller must update the recording of key events.
    pub fn remember(&mut self, key: &[u8], session: SessionId) {
        self.table.remember(key, session);
    }

    /// Ends the effect of CLIENT CACHING after a command. It lasts for one command or one transaction; other
    /// subcommands of CLIENT do not end it.
    pub fn end_caching(&mut self, client: &Client, command: Option<CommandRef>) {
        let lasts = client.in_multi()
            || client.is_postponed()
            || command
                .and_then(|command| command.container)
                .is_some_and(|container| container.name == "client");
        if let Some(settings) = self.of_mut(client.index()).filter(|_| !lasts) {
            settings.caching = false;
        }
    }

    /// The tracking clients that connected to the ingress port.
    fn of_ingress(&self) -> Vec<u32> {
        self.clients.iter().filter(|(_, settings)| settings.ingress).map(|(client, _)| *client).collect()
    }

    /// Whether there are changes to broadcast.
    pub fn has_pending_broadcasts(&self) -> bool {
        self.prefixes.has_pending()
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
