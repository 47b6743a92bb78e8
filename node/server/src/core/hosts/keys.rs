//! What the core does for `keyspace`, and for the subjects that observe keys or propagate their changes.

use std::mem;

use ::replication::Ticket;
use base::{Slot, key_slot};
use commands::Error;
use resp::Reply;

use crate::blocking::SlotTransfer;
use crate::blocking::unblock::resume_client;
use crate::client::exec_context::ExecContext;
use crate::cluster_node::route;
use crate::core::Core;
use crate::keyspace::BulkChange;
use crate::mesh::gates::Tickets;
use crate::mesh::message::Message;
use crate::process::session::SessionId;
use crate::propagation::batch::{AOF, CORE_REPLICAS};
use crate::{ingress, migration, pubsub, replication, tracking};

impl Core {
    /// Whether no key may change now, for example because data is being loaded or a script is suspended.
    pub fn is_keyspace_frozen(&self) -> bool {
        // A key that is deleted while MIGRATE sends it costs the replicas of the process a full synchronization.
        let is_migrating = self.propagation.journal().is_on() && self.migration.holds_writes();
        self.loading.is_loading() || self.scripting.is_busy() || is_migrating
    }

    /// Whether MIGRATE is encoding `key`, so that its value must not change.
    pub fn is_key_in_transit(&self, key: &[u8]) -> bool {
        self.migration.holds_key(key)
    }

    /// Hands the commands of the batch to the targets of this core. Only this trait calls it.
    pub fn feed_targets(&mut self) {
        // MIGRATE may have brought the key, or its source may have just deleted it.
        if self.cluster.has_open_slots() && !self.propagation.is_sharing() {
            self.propagation.journal_mut().fence(self.mesh.gates());
        }
        let batch = self.propagation.batch();
        batch.read(CORE_REPLICAS, |parts, span| {
            self.replication.feed(parts, span);
            let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
            self.telemetry.bill_replicated_bytes(bytes * self.replication.replicas().len());
        });
        if self.aof.is_recording() {
            let now_s =
                self.env.config().persistence.aof_timestamp_enabled.then_some(self.env.now_ms() / 1000);
            batch.read(AOF, |parts, span| self.aof.append(parts, span, now_s, self.propagation.is_sharing()));
        }
    }

    /// Adds what this core has collected to the stream of the process.
    #[inline]
    pub fn publish_journal(&mut self) {
        if self.propagation.journal().has_news() {
            let wake = |core| self.mesh.send(core, || Message::ShareStored);
            self.replication.publish_journal(
                self.propagation.journal_mut(),
                self.env.process().journals(),
                wake,
            );
        }
    }

    /// Ends the share of this core in a transaction.
    pub fn seal_share(&mut self, tickets: &Tickets) {
        let has_share = |ticket: &&Ticket| ticket.cores.contains(&self.env.index());
        self.aof.seal_share(tickets.aof.as_ref().filter(has_share));
        self.propagation.journal_mut().seal_share(tickets.stream.as_ref().filter(has_share));
        self.propagation.take_has_share();
        self.propagation.set_step(None);
    }

    /// Turns the recording of commands on if any target takes them, and off otherwise.
    pub fn update_recording(&mut self) {
        let has_own_targets = self.replication.takes_commands() || self.aof.is_recording();
        let writes_process_stream =
            self.env.process().replication().has_backlog() && !self.data.is_imported();
        self.propagation.set_own_targets(has_own_targets);
        self.propagation.journal_mut().switch(writes_process_stream);
        self.data.set_recording(has_own_targets || writes_process_stream || self.migration.takes_commands());
    }

    /// Adds a command that publishes a message to the replication stream of the process.
    pub fn publish_to_replicas(&mut self, words: &[&[u8]]) {
        self.propagate_to_process(None, words);
    }

    /// Bytes of this core that eviction does not count (`mem_not_counted_for_evict`). These are the buffers for
    /// replicas and the append-only file, which evicting keys would not free, because each deletion is written to both.
    /// Nor must keys be evicted because others are on their way to a sibling, or for buffers that have a limit of their own.
    pub fn not_counted_for_eviction(&self) -> u64 {
        self.replication.excess_backlog(self.env.config().replication.repl_backlog_size)
            + self.replication.staged_bytes()
            // Like the pages that a forked child keeps.
            + self.data.snapshots().buffered_bytes() as u64
            + self.aof.buffered()
            + self.migration.duplicated_bytes()
            + self.mesh.memory()
            + self.postponed.frame_bytes()
            + self.clients.pushed_bytes()
            + self.eviction.search_bytes()
    }

    /// Whether the core is loading its keys. No file and no replica would learn of an eviction then.
    pub fn is_loading(&self) -> bool {
        self.loading.is_loading()
    }

    /// Sends the reply of a blocked command to its client, on this core or another, and lets the client continue.
    /// `counts`: the command has run. For the copy of a wait, the client's core ends the wait when it gets the reply.
    pub fn send_blocked_reply(&mut self, context: ExecContext, reply: &Reply, counts: bool) {
        let offset = self.replication.offset();
        match context.reply_seq {
            Some(reply_seq) => ingress::answer(self, context.session, reply_seq, reply),
            None if context.session.core != self.env.index() => {
                ingress::end_wait(self, context.session, reply)
            }
            None => resume_client(&mut self.clients, context.session, reply, counts, offset),
        }
    }

    /// Ends the wait of a client for replicas, with `error` or as on timeout. Returns whether there was one.
    pub fn end_wait_for_replicas(&mut self, session: SessionId, error: Option<&Error>) -> bool {
        match error {
            Some(error) => replication::refuse_wait(self, session, error.clone()),
            None => replication::answer_wait(self, session),
        }
    }

    /// The blocked command of `session` has failed. If that client sends slots to this node, their import fails.
    pub fn blocked_command_failed(&mut self, session: SessionId, error: &Error) {
        migration::fail_import_of(self, session, error);
    }

    pub fn slot_transfer(&self, slot: Slot) -> SlotTransfer {
        SlotTransfer {
            is_sending: self.migration.holds_writes_in(slot),
            is_importing: self.migration.is_importing(slot),
        }
    }

    /// The work of [`Core::notify_key_events`] when there are changes.
    pub fn pass_on_key_events(&mut self, actor: Option<SessionId>) {
        let selected = self.data.keys().selected();
        let expired = mem::take(&mut self.data.effects_mut().expired);
        for key in &expired {
            self.watch.expired(selected, key);
            self.migration.key_expired(selected, key);
            self.blocked.written(key);
            tracking::invalidate(self, key, actor, true);
        }
        self.data.effects_mut().expired = expired;
        let touched = mem::take(&mut self.data.effects_mut().touched);
        for touch in &touched {
            let db = touch.db.unwrap_or(selected);
            if touch.modified {
                self.watch.written(db, &touch.key);
                self.migration.key_changed(db, &touch.key);
                self.blocked.written(&touch.key);
                tracking::invalidate(self, &touch.key, actor, false);
            }
            if let Some((class, event)) = touch.event.filter(|_| !self.migration.hides_key(&touch.key)) {
                pubsub::notify(self, class, event, db, &touch.key);
            }
        }
        self.data.effects_mut().touched = touched;
    }

    /// Decides again whether changes of single keys must be recorded, after an observer has come or gone.
    pub fn update_event_recording(&mut self) {
        self.data.effects_mut().listening = !self.watch.is_empty()
            || !self.blocked.is_empty()
            || self.migration.has_exports()
            || self.pubsub.wants_events(&self.env, &self.interests)
            || self.tracking.is_active();
    }

    /// Tells the observers of keys about a change before it is made.
    pub fn before_bulk_change(&mut self, change: BulkChange<'_>) {
        match change {
            BulkChange::Databases => {
                tracking::invalidate_all(self);
                migration::fail_slot_migrations(self);
                self.blocked.all_written();
            }
            BulkChange::Slots(slots) => tracking::invalidate_slots(self, slots),
        }
    }

    /// Sends the command that repeats a deletion to the replicas and the append-only file.
    pub fn propagate_deletion(&mut self, words: &[&[u8]]) {
        self.migration.deleted(&self.data, words);
        let is_internal = self.propagation.journal().is_on()
            && route::moves_key_of_sibling(&self.cluster, false, key_slot(words[1]));
        // Whether MIGRATE has sent this key to a sibling before it was evicted is not known yet.
        if self.propagation.journal().is_on() && self.migration.holds_key(words[1]) {
            self.propagation.journal_mut().break_history();
        }
        self.propagate_unless_internal(words, is_internal);
    }
}
