//! The rounds in which a master has its stream confirmed, and the lease that they give it.
//!
//! A round is a REPLCONF GETACK in the stream. A replica that acknowledges its offset has every write before it. It has
//! also still followed this master after the round began, and so will not serve as its successor for [`LEASE_MS`]. Until
//! then a read needs no round of its own.

use std::collections::VecDeque;

/// How long a master may answer reads after the beginning of a round that was confirmed, ms.
const LEASE_MS: u64 = 400;

/// How long a successor stays silent after the end of the stream, ms. The margin covers clocks that run at different speeds.
pub(super) const SILENCE_MS: u64 = LEASE_MS + LEASE_MS / 4;

/// A longer time between two iterations is a stall of this core, for which no replica is to blame, ms.
const STALL_MS: u64 = 200;

/// A round that is not confirmed yet.
struct Round {
    mark: u64,
    offset: u64,
    lease_end: u64,
    /// By [`Rounds::running_ms`].
    began: u64,
}

/// The rounds of a master. Times are on the clock of the cluster bus. Marks are those of the held replies.
pub(super) struct Rounds {
    pending: VecDeque<Round>,
    /// The mark of the newest round.
    newest: u64,
    /// The mark of the newest round that follows a write.
    written: u64,
    /// When the lease of the newest round is half over.
    renewal: u64,
    lease_end: u64,
    now: u64,
    /// For how long this core has been running, without its stalls.
    running_ms: u64,
}

impl Rounds {
    /// No rounds, and no lease. The first gets the mark after `passed`.
    pub(super) fn new(passed: u64, now: u64) -> Rounds {
        let pending = VecDeque::new();
        Rounds { pending, newest: passed, written: passed, renewal: 0, lease_end: 0, now, running_ms: 0 }
    }

    /// Sets the time. It must have been read after the commands whose replies are asked about.
    pub(super) fn set_time(&mut self, now: u64) {
        self.running_ms += now.saturating_sub(self.now).min(STALL_MS);
        self.now = self.now.max(now);
    }

    /// Begins a round that ends at `offset`.
    pub(super) fn begin(&mut self, offset: u64, has_writes: bool) {
        self.newest += 1;
        self.written = if has_writes { self.newest } else { self.written };
        self.renewal = self.now + LEASE_MS / 2;
        let (mark, lease_end, began) = (self.newest, self.now + LEASE_MS, self.running_ms);
        self.pending.push_back(Round { mark, offset, lease_end, began });
    }

    /// Whether the newest round is too old to give a lease for what is read now.
    pub(super) fn is_renewal_due(&self) -> bool {
        self.now >= self.renewal
    }

    /// Until when the lease is valid, and needs no renewal.
    pub(super) fn good_until(&self) -> u64 {
        self.lease_end.min(self.renewal)
    }

    /// Ends the lease. Only a round that begins later gives a new one.
    pub(super) fn give_up_lease(&mut self) {
        self.pending.iter_mut().for_each(|round| round.lease_end = 0);
        (self.lease_end, self.renewal) = (0, 0);
    }

    /// The mark that a reply needs if it tells of the keys as they are now.
    pub(super) fn needed(&self) -> u64 {
        if self.had_lease_within(0) { self.written } else { self.newest }
    }

    /// Whether the lease is valid, or has ended less than `ms` ago.
    pub(super) fn had_lease_within(&self, ms: u64) -> bool {
        self.now < self.lease_end + ms
    }

    /// Whether a round has given a lease, so that the predecessor of this master has none.
    pub(super) fn has_had_lease(&self) -> bool {
        self.lease_end > 0
    }

    /// Ends the rounds up to `offset`. Returns the mark of the last.
    pub(super) fn confirm(&mut self, offset: u64) -> Option<u64> {
        let count = self.pending.iter().take_while(|round| round.offset <= offset).count();
        let last = self.pending.drain(..count).next_back()?;
        self.lease_end = self.lease_end.max(last.lease_end);
        Some(last.mark)
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether a round has waited so long that the voters cannot have accepted the removal of a late replica either.
    pub(super) fn is_cut_off(&self, timeout_ms: u64) -> bool {
        self.overdue(2 * timeout_ms.max(SILENCE_MS)).is_some()
    }

    /// The offset of the oldest round, if that has waited for more than `ms`.
    pub(super) fn overdue(&self, ms: u64) -> Option<u64> {
        self.pending.front().filter(|round| self.running_ms - round.began > ms).map(|round| round.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Rounds whose first, at time 1000 and offset 10, has writes and is confirmed.
    fn leased() -> Rounds {
        let mut rounds = Rounds::new(0, 1000);
        rounds.begin(10, true);
        assert_eq!((rounds.needed(), rounds.confirm(9), rounds.confirm(10)), (1, None, Some(1)));
        rounds
    }

    #[test]
    fn a_read_waits_for_a_renewal_only_after_the_end_of_the_lease() {
        let mut rounds = leased();
        rounds.set_time(1000 + LEASE_MS - 1);
        assert!(rounds.is_renewal_due());
        rounds.begin(20, false);
        assert_eq!(rounds.needed(), 1);
        rounds.set_time(1000 + LEASE_MS);
        assert_eq!(rounds.needed(), 2);
    }

    #[test]
    fn a_lease_counts_from_the_question_and_not_from_the_answer() {
        let mut rounds = leased();
        rounds.begin(20, false);
        rounds.set_time(60_000);
        assert_eq!(rounds.confirm(20), Some(2));
        assert!(!rounds.had_lease_within(0) && rounds.is_renewal_due());
    }

    #[test]
    fn a_round_from_before_a_failover_gives_no_lease() {
        let mut rounds = leased();
        rounds.begin(20, false);
        rounds.give_up_lease();
        rounds.confirm(20);
        assert!(!rounds.had_lease_within(0) && rounds.is_renewal_due());
    }

    #[test]
    fn a_stall_of_the_master_makes_no_replica_late() {
        let mut rounds = leased();
        rounds.begin(20, true);
        rounds.set_time(60_000);
        assert_eq!(rounds.overdue(1000), None);
        (1..=9).for_each(|step| rounds.set_time(60_000 + step * 100));
        assert_eq!(rounds.overdue(1000), Some(20));
    }
}
