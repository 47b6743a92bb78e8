//! The promise that the writes of a connection take effect in their order.

use kernel::count;

use super::books::{Outcome, Write};
use super::checks::{Judge, PIPELINES};

impl Judge<'_> {
    /// Checks that no read has missed a write when a later one of the same pipeline had been seen. Only the replies tell
    /// which writes were refused, so this waits until the cluster is at rest.
    pub fn pipelines_are_in_order(&self) {
        for write in self.books.writes.iter().filter(|write| write.outcome == Outcome::Applied) {
            let Some(missed) = write.last_missed else { continue };
            if self.books.writes_of(write.record).any(|other| other.may_remove(write)) {
                continue;
            }
            count(PIPELINES);
            let overtakes = |later: &&Write| {
                later.sent.connection == write.sent.connection
                    && later.first_seen.is_some_and(|(asked, answered)| asked == missed || answered < missed)
            };
            for later in self.books.writes[write.number + 1..].iter().filter(overtakes) {
                let why = format_args!("{later} was seen before {write}");
                self.broken(PIPELINES, write, self.overtaking(write, later), why);
            }
        }
    }

    /// The same for followers, and for what a single process has loaded. No crash excuses a gap there.
    pub fn logs_keep_pipelines_in_order(&self) {
        for write in self.books.writes.iter().filter(|write| write.outcome == Outcome::Applied) {
            let Some(later) = write.logged_after.map(|number| &self.books.writes[number]) else { continue };
            if !self.books.writes_of(write.record).any(|other| other.may_remove(write)) {
                let why = format_args!("{later} was logged before {write}");
                self.broken(PIPELINES, write, self.gap_in_logs(write, later), why);
            }
        }
    }
}
