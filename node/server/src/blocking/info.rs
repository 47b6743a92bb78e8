//! Clients that are blocked on keys, in INFO.

use crate::blocking::BlockedClients;
use crate::telemetry::Fields;

impl BlockedClients {
    /// The number of those with a timeout.
    pub fn add_timeouts(&self, fields: &mut Fields) {
        fields.sum("clients_in_timeout_table", self.timed_out(u64::MAX).len());
    }

    /// The numbers of keys that they wait for.
    pub fn add_keys(&self, fields: &mut Fields) {
        fields.sum("total_blocking_keys", self.keys());
        fields.sum("total_blocking_keys_on_nokey", self.keys_unblocked_by_deletion());
    }
}
