//! What the core does for the keyspace, and for the subjects that observe keys or propagate their changes.

use base::Slot;
use commands::Error;
use resp::Reply;

use crate::blocking::{HasWaiters, SlotTransfer, Unblock};
use crate::client::exec_context::ExecContext;
use crate::core::Core;
use crate::eviction::EvictionHost;
use crate::ingress::HasAnswerer;
use crate::keyspace::expiry::ExpiryHost;
use crate::process::session::SessionId;
use crate::propagation::Propagate;
use crate::{migration, replication};

impl ExpiryHost for Core {
    fn is_keyspace_frozen(&self) -> bool {
        self.loading.is_loading() || self.scripting.is_busy()
    }

    fn is_key_in_transit(&self, key: &[u8]) -> bool {
        self.migration.holds_key(key)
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
            + self.migration.duplicated_bytes()
    }
}

impl Unblock for Core {
    fn send_blocked_reply(&mut self, context: ExecContext, reply: &Reply, counts: bool) {
        let offset = self.replication.offset();
        match context.reply_seq {
            Some(reply_seq) => self.answerer().answer(context.session, reply_seq, reply),
            None => self.waiters().resume_client(context.session, reply, counts, offset),
        }
    }

    fn end_wait_for_replicas(&mut self, session: SessionId, error: Option<&Error>) -> bool {
        match error {
            Some(error) => replication::refuse_wait(self, session, error.clone()),
            None => replication::answer_wait(self, session),
        }
    }

    fn blocked_command_failed(&mut self, session: SessionId, error: &Error) {
        migration::fail_import_of(self, session, error);
    }

    fn slot_transfer(&self, slot: Slot) -> SlotTransfer {
        SlotTransfer {
            is_sending: self.migration.holds_writes_in(slot),
            is_importing: self.migration.is_importing(slot),
        }
    }
}
