//! What the core does for the keyspace, and for the subjects that observe keys or propagate their changes.

use crate::core::Core;
use crate::eviction::EvictionHost;
use crate::keyspace::expiry::ExpiryHost;
use crate::keyspace::{BulkChange, ChangeKeys};
use crate::propagation::Propagate;

impl ChangeKeys for Core {
    fn before_bulk_change(&mut self, change: BulkChange<'_>) {
        match change {
            BulkChange::Databases => {
                self.invalidate_all();
                self.fail_slot_migrations();
                self.blocked.all_written();
            }
            BulkChange::Slots(slots) => self.invalidate_slots(slots),
        }
    }

    fn propagate_deletion(&mut self, words: &[&[u8]]) {
        Propagate::propagate(self, words);
    }
}

impl ExpiryHost for Core {
    fn is_keyspace_frozen(&self) -> bool {
        self.loading.progress.is_some() || self.scripting.is_busy()
    }

    fn is_key_in_transit(&self, key: &[u8]) -> bool {
        self.migration.migrate.migrating_keys.holds_key(key)
    }
}

impl Propagate for Core {
    fn feed_targets(&mut self) {
        let (batch, mut own) = (self.propagation.batch(), None);
        let parts = batch.commands_for(|targets| targets.replicas, &mut own);
        if !parts.is_empty() {
            self.replication.feed(&parts, batch.span());
            let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
            self.telemetry.bill_replicated_bytes(bytes * self.replication.replicas().len());
        }
        if self.aof.is_recording() {
            let mut own = None;
            let parts = batch.commands_for(|targets| targets.aof, &mut own);
            let now_s =
                self.env.config().persistence.aof_timestamp_enabled.then_some(self.env.now_ms() / 1000);
            if !parts.is_empty() {
                self.aof.append(&parts, batch.span(), now_s);
            }
        }
    }

    fn update_recording(&mut self) {
        self.data.set_recording(self.replication.takes_commands() || self.aof.is_recording());
    }
}

impl EvictionHost for Core {
    fn not_counted_for_eviction(&self) -> u64 {
        self.replication.excess_backlog(self.env.config().replication.repl_backlog_size)
            + self.aof.buffered()
            + self.migration.exports.doubled_bytes
    }
}
