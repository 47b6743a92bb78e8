//! The errors with which the server may answer a request of the workload, and what they say about it.

use kernel::fail;

use super::books::{Effect, Outcome, Record, Write};
use super::checks::{IN_ORDER, Judge, ONLY_SLOW, REFUSES, WHOLE, WRITES_STAY, require, require_or};
use super::connection::{Command, Node};
use super::tally::{CORES_APART, EMPTY_REPLICA};

/// How the errors begin that any request may get.
const USUAL: &[&str] = &[
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "LOADING",
    "BUSY",
    "OOM",
    "MISCONF",
    "NOREPLICAS",
    "READONLY",
    "EXECABORT",
    "ERR Script killed",
    "ERR Script attempted to execute a command while the cluster is down",
    "ERR The server is shutting down",
];

/// What a script gets instead of a redirection.
const NOT_LOCAL: &[&str] = &[
    "ERR Script attempted to access a non local key",
    "ERR Script attempted to access a slot not served",
    "ERR Unable to execute command",
    "ERR Script attempted to access keys that do not hash to the same slot",
];

/// A script of the workload puts this before the error of a command that follows its first write.
pub const HALFWAY: &str = "HALFWAY ";

impl Judge<'_> {
    /// Checks an acknowledged write: with synchronous replication, one that a failover could tear must be refused.
    pub fn write_keeps_to_one_slot(&self, write: &Write) {
        let (setup, history) = (self.setup, self.history);
        // A process none of whose masters has a replica may take it.
        let has_replicas =
            history.disturbances() == 0 && !history.has_handovers && history.shard_changes.is_empty();
        if setup.is_synchronous && !setup.allows_cross_slot && setup.cores > 1 && has_replicas {
            let record = &self.books.records[write.record];
            let is_allowed = setup.splits_commands && matches!(write.effect, Effect::Replace | Effect::Clear);
            let is_at_risk = record.crosses_slots() && write.has_two_keys() && !is_allowed;
            let exception = CORES_APART.when(write.hides_keys);
            require_or(REFUSES, !is_at_risk, exception, || format!("{record}: {write} is accepted"));
        }
    }

    /// Checks the `error` of `node` in reply to a request for a record, which may be a `write`.
    pub fn error(
        &self,
        node: Node,
        record: &Record,
        write: Option<&Write>,
        request: &Command,
        error: &str,
    ) -> Outcome {
        let is_one_of = |starts: &[&str], error: &str| starts.iter().any(|start| error.starts_with(start));
        let hides_keys = write.is_some_and(|write| write.hides_keys);
        if error.starts_with("UNBLOCKED") {
            return Outcome::Unknown;
        }
        if let (Some(error), Some(write)) = (error.strip_prefix(HALFWAY), write) {
            let exception = self.cut_script(write).filter(|_| is_one_of(NOT_LOCAL, error));
            self.broken(
                WHOLE,
                write,
                exception,
                format_args!("{write} has written on {node}, and then gets {error}"),
            );
            return Outcome::Unknown;
        }
        if error.starts_with("ERR Function not found") {
            // A call without keys is not redirected.
            let has_restarted = self.history.ends.iter().any(|end| end.machine == node.machine);
            let exception = self
                .library_loss()
                .or(EMPTY_REPLICA.when(hides_keys && has_restarted && self.setup.has_replicas()));
            require_or(WRITES_STAY, false, exception, || format!("{request}: {error}"));
            return Outcome::Refused;
        }
        // Scripts are neither saved nor replicated.
        if error.starts_with("NOSCRIPT") && (self.setup.machines > 1 || !self.history.ends.is_empty()) {
            return Outcome::Refused;
        }
        if self.setup.is_standalone() && error.starts_with("CLUSTERDOWN") {
            let is_starting = self.history.ends.iter().any(|end| {
                end.machine == node.machine
                    && kernel::now() < end.down.until + self.time_to_settle() + self.history.outage()
            });
            require(ONLY_SLOW, is_starting, || format!("{node} answers {request} with {error}"));
        }

        let is_expected = match error {
            _ if error.starts_with("CROSSSLOT") => {
                record.crosses_slots() || hides_keys && node.is_ingress() && self.setup.is_synchronous
            }
            _ => hides_keys && is_one_of(NOT_LOCAL, error),
        };
        let has_all_keys = node.is_ingress() && self.setup.is_standalone();
        if !is_one_of(USUAL, error) && (!is_expected || has_all_keys) {
            fail(IN_ORDER, format_args!("{request} gets the error {error} from {node}"));
        }
        Outcome::Refused
    }
}
