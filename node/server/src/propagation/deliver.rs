//! Propagation: sends what commands did to the replicas and the append-only file.
//!
//! Both targets get the same bytes: RESP commands that make the same changes there. These can differ from what clients
//! sent:
//!
//! - Some commands cannot be repeated literally, such as SPOP. Their handlers name other commands
//!   (`Effects::propagate`).
//! - What happened atomically must be applied atomically. Everything that a transaction, a script or one command on an
//!   expired key did forms a *batch*, enclosed in MULTI and EXEC if it has several commands.
//!
//! How batches work:
//!
//! - [`Core::begin_batch`] and [`Core::end_batch`] enclose a batch. They nest, and only the outermost pair counts.
//!   Every data command has its own pair (`run_data`); EXEC and scripts enclose all their commands in one.
//! - [`Core::propagate`] adds a command to the open batch, or sends it at once if there is none (active expiry,
//!   eviction, FUNCTION LOAD).
//! - Clients blocked on keys are served after the outermost batch, each in a batch of its own.
//! - The deletion of an expired key comes before the command that found it.
//! - A command that changed nothing (`Effects::dirty`) and named no other commands is not sent.
//!
//! Without replicas and without an append-only file `Effects::recording` is off, and all of this costs one branch. A
//! new target must be added to [`Core::update_recording`] and to `feed_targets`. Each target writes SELECT at the start
//! of its own stream, and where the database changes.

use commands::Args;
use commands::table::CommandRef;
use resp::Segment;
use scripting::PropagateTo;

use crate::core::Core;

impl Core {
    /// Begins a batch: everything up to the matching [`Core::end_batch`] is propagated as one transaction.
    #[inline]
    pub fn begin_batch(&mut self) {
        self.propagation.batch.begin();
    }

    /// Ends a batch; the outermost one is sent.
    #[inline]
    pub fn end_batch(&mut self) {
        if self.propagation.batch.end() {
            self.deliver();
        }
    }

    /// Whether a batch is open, so that the running command is part of something larger: EXEC or a script.
    pub fn in_batch(&self) -> bool {
        self.propagation.batch.is_open()
    }

    /// Adds a command to the open batch, or sends it at once if there is none.
    pub fn propagate(&mut self, words: &[&[u8]]) {
        if !self.data.effects.recording {
            return;
        }
        let db = self.data.keys.selected();
        self.propagation.batch.add(
            db,
            words.iter().copied().map(Segment::Bytes),
            self.propagation.propagate_to,
        );
        if !self.propagation.batch.is_open() {
            self.deliver();
        }
    }

    /// Propagates the deletion of the expired `key`.
    pub fn propagate_expired(&mut self, key: &[u8]) {
        let lazy = self.env.config().keyspace.lazyfree_lazy_expire;
        self.propagate(&[if lazy { b"UNLINK" } else { &b"DEL"[..] }, key]);
    }

    /// Propagates the data command `args` according to its effects.
    pub fn propagate_effects(&mut self, command: CommandRef, args: &Args<'_>) {
        let lazy = self.env.config().keyspace.lazyfree_lazy_expire;
        let db = self.data.keys.selected();
        let (effects, batch, spread) =
            (&mut self.data.effects, &mut self.propagation.batch, self.propagation.propagate_to);
        // The expired keys that SCAN or RANDOMKEY found are unrelated, so they need no transaction.
        batch.note_unrelated(!effects.expired.is_empty() && command.keys.is_empty());
        for key in &effects.expired {
            batch.add(
                db,
                [if lazy { b"UNLINK" } else { &b"DEL"[..] }, &key[..]].into_iter().map(Segment::Bytes),
                PropagateTo::default(),
            );
        }
        match effects.propagate.take() {
            Some(commands) => {
                commands.iter().for_each(|words| batch.add(db, words.iter().map(Segment::Blob), spread));
            }
            None if effects.dirty > 0 || effects.databases.is_some() => {
                batch.add(db, args.segments(), spread)
            }
            None => {}
        }
    }

    /// Sends the batch to all targets.
    fn deliver(&mut self) {
        self.feed_targets();
        self.propagation.batch.clear();
    }

    fn feed_targets(&mut self) {
        let (batch, mut own) = (&self.propagation.batch, None);
        let parts = batch.commands_for(|spread| spread.replicas, &mut own);
        if !parts.is_empty() {
            self.replication.feed(&parts, batch.span());
            let bytes: usize = parts.iter().map(|part| part.bytes().len()).sum();
            self.telemetry.slot_stats.add_replicated_bytes(bytes * self.replication.replicas.len());
        }
        if self.aof.is_recording() {
            let mut own = None;
            let parts = batch.commands_for(|spread| spread.aof, &mut own);
            let now_s =
                self.env.config().persistence.aof_timestamp_enabled.then_some(self.env.now_ms() / 1000);
            if !parts.is_empty() {
                self.aof.append(&parts, batch.span(), now_s);
            }
        }
    }

    /// Turns the recording of commands on if any target takes them, and off otherwise.
    pub fn update_recording(&mut self) {
        self.data.effects.recording = self.replication.takes_commands() || self.aof.is_recording();
    }
}
