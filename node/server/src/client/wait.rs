//! What a client waits for before its next request may run.

use commands::table;

use crate::client::connection::Client;
use crate::client::options::ReplyMode;

/// What a client waits for. A wait begins in a request, and no request runs during a wait, so there is at most one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    Nothing,
    /// Its command waits on this core, for example for a key, for replicas or for a suspended script.
    Blocked,
    /// Its command runs on other cores and may block there.
    Sibling {
        /// Set if CLIENT UNBLOCK has ended the wait: whether with an error.
        unblocked_with_error: Option<bool>,
    },
    /// Its next request must run later, because of a pause or because keys or slots are moving. The request is still in its
    /// input.
    Postponed,
    /// The same, until its core has the turn at the coordinator lock, or its earlier requests are answered.
    Turn,
    /// It is about to leave for another core, where its requests run.
    Moving,
    /// Its requests are for another process (`relayed`).
    Relay,
}

impl Client {
    /// Whether its next request may run: it neither waits nor closes, and has time left in this iteration.
    #[inline]
    pub fn may_run(&self) -> bool {
        !self.is_waiting() && !self.yielded && self.is_served()
    }

    /// Whether it is blocked, postponed, or waits for a sibling.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        !matches!(self.wait, Wait::Nothing)
    }

    /// Whether the next step is the server's: a request has yet to run or to end, or a reply may not leave yet.
    pub(super) fn awaits_server(&self) -> bool {
        self.is_waiting() || self.yielded || self.queued || self.has_reply_queue() || self.has_held_replies()
    }

    /// Whether it waits in or for a command such as BLPOP, whose reply would be lost with the connection.
    pub fn waits_to_take(&self) -> bool {
        self.is_waiting()
            && self.last_command().is_some_and(|last| last.has(table::BLOCKING) && last.has(table::WRITE))
    }

    /// Whether it waits for keys or replicas, on any core.
    pub fn is_in_blocking_command(&self) -> bool {
        (self.is_blocked() || self.awaits_sibling())
            && self
                .last_command()
                .is_some_and(|last| last.has(table::BLOCKING) || last.has_rule(table::AFTER_EARLIER))
    }

    /// Whether it is in WAIT or WAITAOF on all cores.
    pub(super) fn awaits_replicas_of_process(&self) -> bool {
        self.awaits_sibling() && self.last_command().is_some_and(|last| last.has_rule(table::AFTER_EARLIER))
    }

    /// Whether it has used its time in this iteration of the event loop.
    #[inline]
    pub fn has_yielded(&self) -> bool {
        self.yielded
    }

    /// Whether its command waits on this core.
    #[inline]
    pub fn is_blocked(&self) -> bool {
        matches!(self.wait, Wait::Blocked)
    }

    /// Its command waits on this core until [`Client::end_wait`].
    #[inline]
    pub fn block(&mut self) {
        self.wait = Wait::Blocked;
    }

    /// Lets a blocked client go on. Returns whether it wants the reply of the command that has waited.
    pub fn end_wait(&mut self) -> bool {
        let wants_reply = !self.is_muted();
        // `take_ingress_wait` turns `Blocked` into `Sibling` before it calls this, and that wait must go on.
        if self.is_blocked() {
            self.wait = Wait::Nothing;
        }
        if self.options.reply_mode == ReplyMode::Skip {
            self.options.reply_mode = ReplyMode::On;
        }
        wants_reply
    }

    /// Whether its further requests wait for the reply of a command that may block on another core.
    #[inline]
    pub fn awaits_sibling(&self) -> bool {
        matches!(self.wait, Wait::Sibling { .. })
    }

    /// Its further requests wait until other cores have replied to all earlier ones.
    #[inline]
    pub fn await_sibling(&mut self) {
        self.wait = Wait::Sibling { unblocked_with_error: None };
    }

    /// Records CLIENT UNBLOCK if it waits for a sibling, which must be told. Returns whether it does.
    pub fn unblock_at_sibling(&mut self, with_error: bool) -> bool {
        if let Wait::Sibling { unblocked_with_error } = &mut self.wait {
            *unblocked_with_error = Some(with_error);
        }
        self.awaits_sibling()
    }

    /// If CLIENT UNBLOCK has ended its wait for a sibling: whether with an error.
    pub fn unblocked_with_error(&self) -> Option<bool> {
        if let Wait::Sibling { unblocked_with_error } = self.wait { unblocked_with_error } else { None }
    }

    /// The siblings have replied to all its commands. A request that was postponed may have waited for that.
    #[inline]
    pub(super) fn end_wait_for_siblings(&mut self) {
        // A command that may block is counted when its wait ends.
        self.count_commands(u64::from(self.awaits_sibling()));
        if !self.is_blocked() {
            self.wait = Wait::Nothing;
        }
    }

    /// Whether its next request must run later.
    #[inline]
    pub fn is_postponed(&self) -> bool {
        matches!(self.wait, Wait::Postponed | Wait::Turn)
    }

    /// The running request stays in its input and runs again later.
    pub fn postpone(&mut self) {
        self.wait = Wait::Postponed;
    }

    /// The same for a moment, for which it does not count as blocked.
    pub fn await_turn(&mut self) {
        self.wait = Wait::Turn;
    }

    #[inline]
    pub fn awaits_turn(&self) -> bool {
        self.wait == Wait::Turn
    }

    /// Whether a pause holds it back, or it waits for the replicas of all cores.
    pub fn counts_as_blocked(&self) -> bool {
        self.wait == Wait::Postponed || self.awaits_replicas_of_process()
    }
}
