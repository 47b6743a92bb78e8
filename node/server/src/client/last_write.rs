//! Where the last write of a client is logged, for as long as a crash or a failover could keep a later one without it. See
//! `ingress::log_order`.

use crate::client::connection::Client;

/// The state of that write.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LastWrite {
    #[default]
    Settled,
    /// It is in the logs of this core, or on its way there.
    On(u16),
    /// The client waits for the logs of its own core.
    Awaited,
}

impl Client {
    /// The core that logs its last write, unless that is settled.
    #[inline]
    pub fn last_writer(&self) -> Option<u16> {
        if let LastWrite::On(core) = self.last_write { Some(core) } else { None }
    }

    /// Notes that `core` logs its last write.
    #[inline]
    pub fn note_writer(&mut self, core: u16) {
        self.last_write = LastWrite::On(core);
    }

    /// Forgets a write whose reply was cleared to leave. That of a sibling has waited there.
    #[inline]
    pub fn review_last_write(&mut self) {
        if let LastWrite::On(core) = self.last_write
            && !self.has_reply_queue()
            && (core != self.session().core || !self.was_muted && !self.has_unconfirmed_replies())
        {
            self.last_write = LastWrite::Settled;
        }
    }

    /// Whether it waits until its writes are settled.
    #[inline]
    pub fn awaits_logs(&self) -> bool {
        self.last_write == LastWrite::Awaited
    }

    /// Begins or ends that wait.
    pub fn set_awaits_logs(&mut self, awaits: bool) {
        self.last_write = if awaits { LastWrite::Awaited } else { LastWrite::Settled };
    }
}
