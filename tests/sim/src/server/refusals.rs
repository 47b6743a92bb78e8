//! The errors with which the server may answer a request of the workload, and what they say about it.

use kernel::fail;

use super::books::{Outcome, Record, Write};
use super::checks::{IN_ORDER, Judge, WHOLE, WRITES_STAY, require_or};
use super::connection::{Command, Node};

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
    "ERR Script attempted to access keys that do not hash to the same slot",
];

/// A script of the workload puts this before the error of a command that follows its first write.
pub const HALFWAY: &str = "HALFWAY ";

impl Judge<'_> {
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
            let exception = self.library_loss();
            require_or(WRITES_STAY, false, exception, || format!("{request}: {error}"));
            return Outcome::Refused;
        }
        let hides_keys = write.is_some_and(|write| write.hides_keys);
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
