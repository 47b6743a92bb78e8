//! Pauses, during which a core holds back writes or all commands.
//!
//! CLIENT PAUSE starts one; so do a manual failover and a shutdown. A client of this core stops at the command that is
//! held back (`Client::postpone`), and runs it after the pause. Commands that other cores have forwarded are kept in
//! `client::postponed`.
//!
//! A *throttle* holds back writes in the same way, for a moment, so that they do not take memory faster than a sibling
//! frees it. Unlike a pause, it promises nothing: keys still expire, and commands that cannot wait still run.

use commands::table;
use commands::table::Flags;
use smallvec::SmallVec;

use crate::telemetry::Fields;

/// The flags of commands that may write keys. Scripts are included, because they need not declare that they write.
pub const MAY_WRITE: Flags = table::WRITE | table::MAY_REPLICATE;

/// Which commands a pause holds back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseScope {
    /// Commands that may write.
    Writes,
    /// Those that may read keys too.
    Keys,
    /// All commands.
    All,
}

impl PauseScope {
    /// Whether it includes a command with these flags.
    #[inline]
    pub fn holds(self, flags: Flags) -> bool {
        match self {
            PauseScope::Writes => flags & MAY_WRITE != 0,
            // A script with the flag `no-writes` has neither of the first two.
            PauseScope::Keys => flags & (MAY_WRITE | table::READONLY | table::NO_MANDATORY_KEYS) != 0,
            PauseScope::All => true,
        }
    }
}

/// Who asked for a pause. Each ends its own only: CLIENT UNPAUSE does not let writes through a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseReason {
    /// CLIENT PAUSE.
    Client,
    /// A manual failover.
    Failover,
    /// The shutdown of the process.
    Shutdown,
    /// FAILOVER on the ingress.
    ProcessFailover,
}

/// What writes may have to wait for.
#[derive(Debug, Clone, Copy)]
pub enum Throttle {
    /// A sibling that must evict keys.
    Eviction,
    /// Siblings that have not taken published messages, or logged their shares of transactions.
    Siblings,
}

/// The end of a pause without a time limit.
pub const UNLIMITED: u64 = i64::MAX as u64;

/// One pause.
#[derive(Debug, Clone, Copy)]
struct Period {
    reason: PauseReason,
    scope: PauseScope,
    /// When it ends, by the clock of the bus.
    until_ms: u64,
}

/// The pauses in force, if any. Together they hold back what any of them does. Each lasts until it is removed, so no
/// clock can bring one back after a gate has opened.
#[derive(Debug, Default)]
pub struct Pause {
    periods: SmallVec<Period, 4>,
    /// A bit for each [`Throttle`] that is on.
    throttles: u8,
    hides_expired_keys: bool,
}

impl Pause {
    /// Pauses until `until_ms`. A pause in force for the same reason can only become longer and stricter.
    pub fn start(&mut self, reason: PauseReason, until_ms: u64, scope: PauseScope) {
        let mut new = Period { reason, scope, until_ms };
        self.periods.retain(|old| {
            if old.reason == reason {
                (new.scope, new.until_ms) = (new.scope.max(old.scope), new.until_ms.max(old.until_ms));
            }
            old.reason != reason
        });
        self.periods.push(new);
    }

    /// Ends the pause for this reason.
    pub fn stop(&mut self, reason: PauseReason) {
        self.periods.retain(|period| period.reason != reason);
    }

    /// Turns a throttle on or off. Returns whether that is a change.
    #[inline]
    pub fn set_throttle(&mut self, throttle: Throttle, is_on: bool) -> bool {
        let bit = 1 << throttle as u8;
        let is_change = (self.throttles & bit != 0) != is_on;
        self.throttles ^= if is_change { bit } else { 0 };
        is_change
    }

    /// Whether any throttle is on.
    #[inline]
    pub fn is_throttled(&self) -> bool {
        self.throttles != 0
    }

    /// Whether only a pause keeps the core from deleting expired keys.
    #[inline]
    pub fn hides_expired_keys(&self) -> bool {
        self.hides_expired_keys
    }

    /// Sets that, and returns what it was.
    pub fn set_hides_expired_keys(&mut self, hides: bool) -> bool {
        std::mem::replace(&mut self.hides_expired_keys, hides)
    }

    /// Whether any pause is in force.
    #[inline]
    pub fn is_on(&self) -> bool {
        !self.periods.is_empty()
    }

    /// Whether a write would be lost, because a replica is about to take over at the present offset.
    pub fn is_for_failover(&self) -> bool {
        self.periods.iter().any(|period| period.reason == PauseReason::Failover)
    }

    /// Whether CLIENT PAUSE is the only reason, if there is any.
    pub fn is_only_for_client(&self) -> bool {
        self.periods.iter().all(|period| period.reason == PauseReason::Client)
    }

    /// Ends the pauses whose time is over. Returns whether there were any.
    pub fn take_expired(&mut self, now_ms: u64) -> bool {
        let before = self.periods.len();
        self.periods.retain(|period| period.until_ms > now_ms);
        self.periods.len() < before
    }

    /// Whether a pause holds back a command with these flags. A pause of all commands includes CLIENT UNPAUSE, as in
    /// Redis and Valkey.
    #[inline]
    pub fn holds(&self, flags: Flags) -> bool {
        self.is_throttled() && flags & MAY_WRITE != 0
            || self.periods.iter().any(|period| period.scope.holds(flags))
    }

    /// The strictest pause, with the names of Valkey.
    pub fn add_fields(&self, now_ms: u64, fields: &mut Fields) {
        let pause = self.periods.iter().max_by_key(|period| (period.scope, period.until_ms));
        let reason = pause.map_or("none", |pause| match pause.reason {
            PauseReason::Client => "client_pause",
            PauseReason::Failover | PauseReason::ProcessFailover => "failover_in_progress",
            PauseReason::Shutdown => "shutdown_in_progress",
        });
        let actions =
            pause.map_or("none", |pause| if pause.scope == PauseScope::Writes { "write" } else { "all" });
        fields.first("paused_reason", reason);
        fields.first("paused_actions", actions);
        fields.first(
            "paused_timeout_milliseconds",
            pause.map_or(0, |pause| pause.until_ms.saturating_sub(now_ms)),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_ends_its_own_pause() {
        let mut pause = Pause::default();
        pause.start(PauseReason::Failover, 100, PauseScope::Writes);
        pause.start(PauseReason::Client, 50, PauseScope::All);
        assert!(pause.holds(0));
        pause.stop(PauseReason::Client);
        assert!(pause.holds(MAY_WRITE) && !pause.holds(0));
        assert!(!pause.take_expired(99) && pause.take_expired(100) && !pause.take_expired(101));
        assert!(!pause.is_on());
    }

    #[test]
    fn a_pause_of_keys_holds_scripts_that_only_read() {
        let mut pause = Pause::default();
        pause.start(PauseReason::Failover, 100, PauseScope::Keys);
        let flags_of = |name: &[u8]| table::find(name).unwrap().flags & !MAY_WRITE;
        assert!(
            pause.holds(flags_of(b"fcall"))
                && pause.holds(flags_of(b"eval"))
                && !pause.holds(flags_of(b"ping"))
        );
    }

    #[test]
    fn a_second_pause_for_one_reason_is_the_stricter_and_the_longer_of_both() {
        let mut pause = Pause::default();
        pause.start(PauseReason::Client, 50, PauseScope::All);
        pause.start(PauseReason::Client, 100, PauseScope::Writes);
        assert!(!pause.take_expired(99) && pause.holds(0));
        assert!(pause.take_expired(100) && !pause.is_on());
    }
}
