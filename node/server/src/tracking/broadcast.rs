//! A request between cores: notify a client on another core in broadcasting mode.

use crate::process::session::SessionId;

/// A client of another core wants to be notified of this core's keys with these prefixes.
pub struct Broadcast {
    pub(super) session: SessionId,
    pub(super) prefixes: Vec<Box<[u8]>>,
    /// Also of its own writes (no NOLOOP).
    pub(super) notify_own: bool,
}
