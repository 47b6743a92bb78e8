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
//! - [`Propagate::begin_batch`] and [`Propagate::end_batch`] enclose a batch. They nest, and only the outermost pair counts.
//!   Every data command has its own pair (`run_data`); EXEC and scripts enclose all their commands in one.
//! - [`Propagate::propagate`] adds a command to the open batch, or sends it at once if there is none (active expiry,
//!   eviction, FUNCTION LOAD).
//! - Clients blocked on keys are served after the outermost batch, each in a batch of its own.
//! - The deletion of an expired key comes before the command that found it.
//! - A command that changed nothing (`Effects::dirty`) and named no other commands is not sent.
//!
//! Without replicas and without an append-only file `Effects::recording` is off, and all of this costs one branch. A
//! new target must be added to [`Propagate::update_recording`] and to [`Propagate::feed_targets`]. Each target writes SELECT at the start
//! of its own stream, and where the database changes.
//!
//! `batch` encodes the commands. The targets are higher subjects, so the core feeds them.

pub mod batch;

use std::mem;

use base::key_slot;
use commands::Args;
use commands::table::CommandRef;
use resp::Segment;
use scripting::PropagateTo;

use crate::keyspace::{Data, delete_command};
use crate::process::env::Env;
use crate::propagation::batch::PropagationBatch;

/// Everything a core needs to propagate its writes.
#[derive(Default)]
pub struct Propagation {
    /// The commands collected so far, propagated as one transaction.
    batch: PropagationBatch,
    /// Which targets get the running command. It differs from the default only while a script excludes one
    /// (`redis.set_repl`).
    propagate_to: PropagateTo,
}

impl Propagation {
    /// The commands collected so far.
    #[inline]
    pub fn batch(&self) -> &PropagationBatch {
        &self.batch
    }
}

part!(pub trait HasPropagation { fn propagation / propagation_mut -> Propagation });

view! {
    /// Adds commands to the batch.
    pub struct BatchWriter<'a> {
        env: &'a Env,
        data: &'a mut Data,
        propagation: &'a mut Propagation,
    }
    pub trait HasBatchWriter { fn batch_writer(&mut self); }
}

impl BatchWriter<'_> {
    fn add(&mut self, words: &[&[u8]]) {
        let Propagation { batch, propagate_to } = self.propagation;
        batch.add(self.data.keys().selected(), words.iter().copied().map(Segment::Bytes), *propagate_to);
    }

    /// Adds the data command `args` to the open batch, according to its effects.
    pub fn add_effects(&mut self, command: CommandRef, args: &Args<'_>) {
        let delete = delete_command(self.env.config().keyspace.lazyfree_lazy_expire);
        let db = self.data.keys().selected();
        let (effects, batch, targets) =
            (self.data.effects_mut(), &mut self.propagation.batch, self.propagation.propagate_to);
        // The expired keys that SCAN or RANDOMKEY found are unrelated, so they need no transaction.
        batch.note_unrelated(!effects.expired.is_empty() && command.keys.is_empty());
        for key in &effects.expired {
            batch.add(db, [delete, &key[..]].into_iter().map(Segment::Bytes), PropagateTo::default());
        }
        match effects.propagate.take() {
            Some(commands) => {
                commands.iter().for_each(|words| batch.add(db, words.iter().map(Segment::Blob), targets));
            }
            None if effects.dirty > 0 || effects.databases.is_some() => {
                batch.add(db, args.segments(), targets)
            }
            None => {}
        }
    }
}

/// Sends commands to the replicas and the append-only file.
pub trait Propagate: HasPropagation + HasBatchWriter {
    /// Hands the commands of the batch to each target. Only this trait calls it.
    fn feed_targets(&mut self);

    /// Turns the recording of commands on if any target takes them, and off otherwise.
    fn update_recording(&mut self);

    /// Begins a batch: everything up to the matching [`Propagate::end_batch`] is propagated as one transaction.
    #[inline(always)]
    fn begin_batch(&mut self) {
        self.propagation_mut().batch.begin();
    }

    /// Ends a batch; the outermost one is sent.
    #[inline(always)]
    fn end_batch(&mut self) {
        if self.propagation_mut().batch.end() {
            deliver(self);
        }
    }

    /// Whether a batch is open, so that the running command is part of something larger: EXEC or a script.
    #[inline]
    fn in_batch(&self) -> bool {
        self.propagation().batch.is_open()
    }

    /// Adds a command to the open batch, or sends it at once if there is none.
    fn propagate(&mut self, words: &[&[u8]]) {
        let mut writer = self.batch_writer();
        if !writer.data.is_recording() {
            return;
        }
        writer.add(words);
        if !self.in_batch() {
            deliver(self);
        }
    }

    /// Adds commands to the open batch that give `key` of the selected database its present value, or delete it.
    fn propagate_value(&mut self, key: &[u8]) {
        debug_assert!(self.in_batch(), "only the end of a batch sends these commands");
        let BatchWriter { data, propagation, .. } = self.batch_writer();
        let Some(entry) = data.keys().get(key_slot(key), key) else { return self.propagate(&[b"DEL", key]) };
        let (db, targets) = (data.keys().selected(), propagation.propagate_to);
        commands::propagate_value(entry, |words| {
            propagation.batch.add(db, words.iter().copied().map(Segment::Bytes), targets);
        });
    }

    /// Which targets get the running command.
    fn propagation_targets(&self) -> PropagateTo {
        self.propagation().propagate_to
    }

    /// Sets which targets get the commands to come, and returns which did before.
    fn set_propagation_targets(&mut self, targets: PropagateTo) -> PropagateTo {
        mem::replace(&mut self.propagation_mut().propagate_to, targets)
    }
}

/// Sends the batch to all targets.
fn deliver(host: &mut (impl Propagate + ?Sized)) {
    host.feed_targets();
    host.propagation_mut().batch.clear();
}
