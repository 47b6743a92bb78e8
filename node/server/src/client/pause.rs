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

use crate::telemetry::Fields;

/// The flags of commands that may write keys. Scripts are included, because they need not declare that they write.
pub const MAY_WRITE: Flags = table::WRITE | table::MAY_REPLICATE;

/// Which commands a pause holds back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum PauseScope {
    /// Commands that may write.
    #[default]
    Writes,
    /// Those that may read keys too.
    Keys,
    /// All commands.
    All,
}

/// Who asked for a pause. Each ends its own only: CLIENT UNPAUSE does not let writes through a failover.
#[derive(Debug, Clone, Copy)]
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
    /// Siblings that have not taken published messages.
    Mesh,
}

/// One pause.
#[derive(Debug, Clone, Copy, Default)]
struct Period {
    /// When it ends, unix ms; 0 if there is none.
    until_ms: u64,
    scope: PauseScope,
}

/// The pauses in force, if any. Together they hold back what any of them does.
#[derive(Debug, Default)]
pub struct Pause {
    /// By [`PauseReason`].
    periods: [Period; 4],
    /// When the last of them ends, unix ms; 0 if there is none.
    until_ms: u64,
    /// A bit for each [`Throttle`] that is on.
    throttles: u8,
}

impl Pause {
    /// Pauses until `until_ms`. A pause in force for the same reason can only become longer and stricter.
    pub fn start(&mut self, reason: PauseReason, until_ms: u64, scope: PauseScope, now_ms: u64) {
        let period = &mut self.periods[reason as usize];
        if period.until_ms <= now_ms {
            period.scope = scope;
        }
        period.until_ms = period.until_ms.max(until_ms);
        period.scope = period.scope.max(scope);
        self.until_ms = self.until_ms.max(until_ms);
    }

    /// Ends the pause for this reason.
    pub fn stop(&mut self, reason: PauseReason) {
        self.periods[reason as usize].until_ms = 0;
        self.until_ms = self.periods.iter().map(|period| period.until_ms).max().unwrap_or_default();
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

    /// When commands run again; `None` if there is no pause.
    pub fn until_ms(&self, now_ms: u64) -> Option<u64> {
        (self.until_ms > now_ms).then_some(self.until_ms)
    }

    /// The strictest pause in force, and of those the longest: its reason, its scope and when it ends.
    pub fn strictest(&self, now_ms: u64) -> Option<(PauseReason, PauseScope, u64)> {
        use PauseReason::{Client, Failover, ProcessFailover, Shutdown};
        let all = [Client, Failover, Shutdown, ProcessFailover]
            .map(|reason| (reason, self.periods[reason as usize]));
        let in_force = all.into_iter().filter(|(_, period)| period.until_ms > now_ms);
        in_force
            .map(|(reason, period)| (reason, period.scope, period.until_ms))
            .max_by_key(|(_, scope, until_ms)| (*scope, *until_ms))
    }

    /// Whether a write would be lost, because a replica is about to take over at the present offset.
    pub fn is_for_failover(&self, now_ms: u64) -> bool {
        self.periods[PauseReason::Failover as usize].until_ms > now_ms
    }

    /// Whether a pause has expired since the last call.
    pub fn take_expired(&mut self, now_ms: u64) -> bool {
        let mut expired = false;
        for period in self.periods.iter_mut().filter(|period| (1..=now_ms).contains(&period.until_ms)) {
            period.until_ms = 0;
            expired = true;
        }
        if self.until_ms <= now_ms {
            self.until_ms = 0;
        }
        expired
    }

    /// The widest scope among the pauses in force.
    fn scope(&self, now_ms: u64) -> PauseScope {
        let in_force = self.periods.iter().filter(|period| period.until_ms > now_ms);
        in_force.map(|period| period.scope).max().unwrap_or_default()
    }

    /// Whether a pause holds back a command with these flags. A pause of all commands includes CLIENT UNPAUSE, as in
    /// Redis and Valkey.
    #[inline]
    pub fn holds(&self, flags: Flags, now_ms: u64) -> bool {
        self.is_throttled() && flags & MAY_WRITE != 0
            || self.until_ms > now_ms
                && match self.scope(now_ms) {
                    PauseScope::Writes => flags & MAY_WRITE != 0,
                    PauseScope::Keys => flags & (MAY_WRITE | table::READONLY) != 0,
                    PauseScope::All => true,
                }
    }

    /// The pause, with the names of Valkey.
    pub fn add_fields(&self, now_ms: u64, fields: &mut Fields) {
        let pause = self.strictest(now_ms);
        let reason = pause.map_or("none", |(reason, ..)| match reason {
            PauseReason::Client => "client_pause",
            PauseReason::Failover | PauseReason::ProcessFailover => "failover_in_progress",
            PauseReason::Shutdown => "shutdown_in_progress",
        });
        let actions =
            pause.map_or("none", |(_, scope, _)| if scope == PauseScope::Writes { "write" } else { "all" });
        fields.first("paused_reason", reason);
        fields.first("paused_actions", actions);
        fields.first("paused_timeout_milliseconds", pause.map_or(0, |(.., until_ms)| until_ms - now_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_ends_its_own_pause() {
        let mut pause = Pause::default();
        pause.start(PauseReason::Failover, 100, PauseScope::Writes, 0);
        pause.start(PauseReason::Client, 50, PauseScope::All, 0);
        assert!(pause.holds(0, 49) && !pause.holds(0, 50), "the stricter pause is the shorter one");
        pause.stop(PauseReason::Client);
        assert_eq!((pause.until_ms(0), pause.holds(0, 0)), (Some(100), false));
        assert!(!pause.take_expired(99) && pause.take_expired(100) && !pause.take_expired(101));
        assert_eq!(pause.until_ms(0), None);
    }
}
