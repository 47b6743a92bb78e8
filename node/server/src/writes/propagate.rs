//! Adds commands to the open batch, and gives it to the replicas and the AOF. See [`crate::propagation`].

use ::replication::Ticket;
use base::{Slot, key_slot};
use store::DbIndex;

use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::gates::Tickets;
use crate::propagation::batch::{AOF, CORE_REPLICAS};
use crate::{pubsub, route};

impl Core {
    /// Hands the commands of the batch to the targets of this core.
    fn feed_targets(&mut self) {
        // MIGRATE may have brought the key, or its source may have just deleted it.
        if self.cluster.has_open_slots() && !self.propagation.is_sharing() {
            self.propagation.fence(self.mesh.gates());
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
            let wake = |core| self.mesh.send(core, || Message::Wake);
            self.replication.publish_journal(
                self.propagation.journal_mut(),
                &self.shared.journals,
                wake,
                |_| (),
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
        let writes_process_stream = self.shared.replication.has_backlog() && !self.data.is_imported();
        self.propagation.set_own_targets(has_own_targets);
        self.propagation.set_exports(self.migration.has_exports());
        self.propagation.journal_mut().switch(writes_process_stream);
        self.data.set_recording(has_own_targets || writes_process_stream || self.migration.has_exports());
    }

    /// Sends the command that repeats a deletion to the replicas and the append-only file.
    pub fn propagate_deletion(&mut self, words: &[&[u8]]) {
        let is_internal = self.propagation.journal().is_on()
            && route::moves_key_of_sibling(&self.cluster, false, key_slot(words[1]));
        // Whether MIGRATE has sent this key to a sibling before it was evicted is not known yet.
        if self.propagation.journal().is_on() && self.migration.holds_key(words[1]) {
            self.propagation.journal_mut().break_history();
        }
        self.propagate_unless_internal(words, is_internal);
    }

    /// Called for each write. One can follow REPLICAOF in a transaction, and the master's stream does not lead to its result.
    #[inline]
    pub fn note_own_write(&mut self) {
        if self.data.is_imported() && !self.data.is_replaying() {
            self.propagation.journal_mut().break_history();
        }
    }

    /// Begins a batch: everything up to the matching [`Core::end_batch`] is propagated as one transaction.
    #[inline(always)]
    pub fn begin_batch(&mut self) {
        self.propagation.batch_mut().begin();
    }

    /// Ends a batch; the outermost one is sent.
    #[inline(always)]
    pub fn end_batch(&mut self) {
        // They read each command at once, because the record of LMOVE does not have its element.
        if let Some(batch) = self.propagation.batch_for_exports() {
            self.migration.read_log(self.data.keys(), batch);
        }
        if self.propagation.batch_mut().end() {
            self.deliver_batch();
        }
    }

    /// Sends the commands that were collected so far.
    pub fn deliver_batch(&mut self) {
        self.feed_targets();
        self.propagation.finish_batch();
        pubsub::post(self);
    }

    /// Adds a command to the open batch, or sends it at once if there is none.
    pub fn propagate(&mut self, words: &[&[u8]]) {
        if self.data.is_recording() {
            self.begin_batch();
            self.propagation.add_words(&self.data, words);
            self.end_batch();
        }
    }

    /// The same, but not for the replicas of the process if the command `is_internal` to it.
    pub fn propagate_unless_internal(&mut self, words: &[&[u8]], is_internal: bool) {
        let was_muted = self.propagation.mute_journal(true);
        self.propagation.mute_journal(was_muted || is_internal);
        self.propagate(words);
        self.propagation.mute_journal(was_muted);
    }

    /// Propagates a change of the libraries or indexes of this core. The replicas of the process get those of the first.
    pub fn propagate_definition(&mut self, words: &[&[u8]]) {
        self.data.add_dirty(1);
        self.propagate_unless_internal(words, self.env.index() != 0);
    }

    /// Propagates a command only to the replicas of the process. A message has no database.
    pub fn propagate_to_process(&mut self, db: Option<DbIndex>, words: &[&[u8]]) {
        if self.propagation.journal().is_on() && self.propagation.targets().replicas {
            self.begin_batch();
            self.propagation.add_for_process(db, words);
            self.end_batch();
        }
    }

    /// MIGRATE has brought `key` for a slot of a sibling. The replicas of the process have it already, but its time to live may
    /// have been relative.
    pub fn propagate_arrival(&mut self, slot: Slot, key: &[u8]) {
        let keys = self.data.keys();
        let (db, expiry) = (keys.selected(), keys.get(slot, key).and_then(|entry| entry.expire_at()));
        if !self.shared.transit.arrive(db, key) {
            // It is a copy, or comes from another server. It counts only once the sibling has no key of that name.
            self.propagation.journal_mut().break_history();
        } else if let Some(at_ms) = expiry {
            self.propagate_to_process(Some(db), &[b"PEXPIREAT", key, at_ms.to_string().as_bytes()]);
        }
    }

    /// Adds commands to the open batch that give `key` of the selected database its present value, or delete it.
    pub fn propagate_value(&mut self, key: &[u8]) {
        debug_assert!(self.propagation.in_batch(), "only the end of a batch sends these commands");
        let Core { data, propagation, .. } = self;
        let Some(entry) = data.keys().get(key_slot(key), key) else { return self.propagate(&[b"DEL", key]) };
        propagation.add_value(data.keys().selected(), entry);
    }

    /// Whether some records of this core wait for siblings before they enter the stream of the process.
    pub fn journal_lags(&mut self) -> bool {
        self.publish_journal();
        self.propagation.journal_mut().lag(&self.shared.journals, self.env.index(), false).is_some()
    }
}
