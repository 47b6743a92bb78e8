//! Propagation: sends what commands did to the replicas, the append-only file and the exports of slots.
//!
//! All targets get the same bytes: RESP commands that make the same changes there. These can differ from what clients
//! sent:
//!
//! - Some commands cannot be repeated literally, such as SPOP. Their handlers name other commands
//!   (`Effects::propagate`).
//! - What happened atomically must be applied atomically. Everything that a transaction, a script or one command on an
//!   expired key did forms a *batch*, enclosed in MULTI and EXEC if it has several commands.
//!
//! How batches work:
//!
//! - `Core::begin_batch` and `Core::end_batch` enclose a batch. They nest, and only the outermost pair counts.
//!   Every data command has its own pair (`run_data`); EXEC and scripts enclose all their commands in one.
//! - `Core::propagate` adds a command to the open batch, or sends it at once if there is none (active expiry,
//!   eviction, FUNCTION LOAD).
//! - Clients blocked on keys are served after the outermost batch, each in a batch of its own.
//! - The deletion of an expired key comes before the command that found it.
//! - A command that changed nothing (`Effects::dirty`) and named no other commands is not sent.
//!
//! Without any target `Effects::recording` is off, and all of this costs one branch. A
//! new target must be added to `Core::update_recording` and to `Core::feed_targets`. Each target writes SELECT at the start
//! of its own stream, and where the database changes.
//!
//! `batch` encodes the commands, once for all targets. These are higher subjects, so `writes` feeds them. The batches of a
//! transaction on several cores are a *share*, which a ticket ties to those of the other cores. `journal` joins the
//! batches of all cores for the replicas of the whole process. `apart` has an exception for search indexes.

mod apart;
pub mod batch;
pub mod journal;
pub mod unsettled;

use std::mem;

use base::key_slot;
use base::probe::{self, Mark};
use bytes::Bytes;
use commands::Args;
use commands::table::CommandRef;
use resp::Segment;
use scripting::PropagateTo;
use store::{DbIndex, EntryRef};

use crate::keyspace::{Data, delete_command};
use crate::mesh::gates::Gates;
use crate::process::env::Env;
use crate::propagation::batch::{
    AOF, CHANGE, CORE_REPLICAS, DROPS_INDEXES, EXPORTS, INDEX, PROCESS_REPLICAS, PropagationBatch, Targets,
};
use crate::propagation::journal::Journal;
use crate::propagation::unsettled::Unsettled;

/// The position of the current command among those that other cores run for the same ticket.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    /// No other core takes part.
    #[default]
    Alone,
    /// The commands of all cores are applied in this order, and atomically.
    InTransaction(u64),
    /// They are applied in this order, one by one.
    InPipeline(u64),
}

impl Step {
    fn number(self) -> u64 {
        match self {
            Step::Alone => 0,
            Step::InTransaction(number) | Step::InPipeline(number) => number,
        }
    }
}

/// Everything a core needs to propagate its writes.
#[derive(Default)]
pub struct Propagation {
    /// The commands collected so far, propagated as one transaction.
    batch: PropagationBatch,
    /// Which targets get the running command. It differs from the default only while a script excludes one
    /// (`redis.set_repl`).
    propagate_to: PropagateTo,
    /// This core has replicas of its own, or an append-only file.
    has_own_targets: bool,
    has_exports: bool,
    /// The commands for the replicas of the process.
    journal: Journal,
    unsettled: Unsettled,
    step: Step,
    /// The share has commands.
    has_share: bool,
    /// The database of the last command. A message goes there, which saves a SELECT.
    last_db: DbIndex,
}

impl Propagation {
    /// The commands collected so far.
    #[inline]
    pub fn batch(&self) -> &PropagationBatch {
        &self.batch
    }

    /// Whether this core has replicas of its own, or an append-only file.
    pub fn has_own_targets(&self) -> bool {
        self.has_own_targets
    }

    pub fn set_exports(&mut self, has_any: bool) {
        self.has_exports = has_any;
    }

    /// The batch, if slots are being exported.
    #[inline]
    pub fn batch_for_exports(&mut self) -> Option<&mut PropagationBatch> {
        self.has_exports.then_some(&mut self.batch)
    }

    pub fn set_own_targets(&mut self, has_any: bool) {
        self.has_own_targets = has_any;
    }

    /// The commands for the replicas of the process.
    #[inline]
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    pub fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }

    #[inline]
    pub fn unsettled(&self) -> &Unsettled {
        &self.unsettled
    }

    #[inline]
    pub fn unsettled_mut(&mut self) -> &mut Unsettled {
        &mut self.unsettled
    }

    /// See [`Journal::fence`].
    pub fn fence(&mut self, gates: &Gates) {
        self.unsettled.begin_with_all();
        self.journal.fence(gates);
    }

    /// Has the commands to come belong to this step of a transaction on several cores, or to none.
    #[inline]
    pub fn set_step(&mut self, step: Option<u64>) {
        self.step = step.map_or(Step::Alone, Step::InTransaction);
        if step.is_some() {
            self.unsettled.begin();
        }
    }

    /// Has the commands to come belong to pipelines on several cores, until the next [`Propagation::set_step`].
    pub fn begin_pipelines(&mut self) {
        self.step = Step::InPipeline(0);
        self.unsettled.begin();
    }

    /// Sets their step, if they belong to such pipelines.
    #[inline]
    pub fn set_pipeline_step(&mut self, step: u32) {
        if let Step::InPipeline(current) = &mut self.step {
            *current = step.into();
        }
    }

    /// Whether the commands belong to a transaction or to pipelines on several cores.
    #[inline]
    pub fn is_sharing(&self) -> bool {
        self.step != Step::Alone
    }

    /// Whether that transaction has commands here.
    pub fn has_writes(&self) -> bool {
        self.has_share || self.batch.has_commands()
    }

    /// Whether it has delivered commands since the last call.
    pub fn take_has_share(&mut self) -> bool {
        mem::take(&mut self.has_share)
    }

    /// The channels and messages that the open batch has published.
    #[inline]
    pub fn messages_mut(&mut self) -> &mut Vec<(Bytes, Bytes)> {
        &mut self.batch.messages
    }

    #[inline(always)]
    pub fn batch_mut(&mut self) -> &mut PropagationBatch {
        &mut self.batch
    }

    /// Sets whether the commands to come are kept from the replicas of the process, and returns whether they were before.
    #[inline]
    pub fn mute_journal(&mut self, is_muted: bool) -> bool {
        mem::replace(&mut self.journal.is_muted, is_muted)
    }

    #[inline]
    fn add<'a>(
        &mut self,
        db: DbIndex,
        words: impl ExactSizeIterator<Item = Segment<'a>> + Clone,
        to: PropagateTo,
        marks: Targets,
    ) {
        let own = u8::from(to.aof) * AOF + u8::from(to.replicas) * CORE_REPLICAS;
        let mut targets = u8::from(self.has_own_targets) * own + u8::from(self.has_exports) * EXPORTS;
        if self.journal.is_on() && to.replicas && self.journal.takes(words.clone().map(Segment::bytes)) {
            targets |= PROCESS_REPLICAS;
        }
        if !(to.aof && to.replicas) {
            self.journal.set_diverged(true);
        }
        if targets != 0 {
            self.last_db = db;
            self.batch.add(db, words, targets | CHANGE | marks, self.step.number());
        }
    }

    /// Adds a command for the selected database to the open batch.
    pub fn add_words(&mut self, data: &Data, words: &[&[u8]]) {
        self.unsettled.add(match words {
            [b"DEL" | b"UNLINK", key] => Some(key_slot(key)),
            _ => None,
        });
        let (db, marks) = if words[0].starts_with(b"FT.") { (0, INDEX) } else { (data.keys().selected(), 0) };
        self.add(db, words.iter().copied().map(Segment::Bytes), self.propagate_to, marks);
    }

    /// Adds the data command `args` to the open batch, according to its effects. If it `is_move`, it brings a key from a
    /// sibling.
    pub fn add_effects(
        &mut self,
        env: &Env,
        data: &mut Data,
        command: CommandRef,
        args: &Args<'_>,
        is_move: bool,
    ) {
        let db = data.keys().selected();
        let delete = delete_command(env.config().keyspace.lazyfree_lazy_expire);
        let effects = data.effects_mut();
        if self.unsettled.has_begun() {
            effects.expired.iter().for_each(|key| self.unsettled.add(Some(key_slot(key))));
            if effects.databases.is_some() {
                self.unsettled.add(None);
            } else if effects.dirty > 0 || effects.propagate.is_set() {
                _ = command.each_key(args, &mut |at| self.unsettled.add(Some(key_slot(args[at]))));
            }
        }
        let (is_shared, targets, journal) = (self.is_sharing(), self.propagate_to, &mut self.journal);
        let is_flush = effects.databases.is_some() && env.process().core_count() > 1;
        if is_flush && !is_shared && journal.is_on() && targets.replicas {
            probe::mark(Mark::FlushOfCoreBreaksHistory);
            journal.break_history();
        }
        let was_muted = journal.is_muted;
        // A replica that got the flush of one core would lose the keys of all cores.
        journal.is_muted |= is_move || is_flush && (env.index() != 0 || !is_shared);
        // The expired keys that SCAN or RANDOMKEY found are unrelated, so they need no transaction.
        let is_unrelated = !effects.expired.is_empty() && command.keys.is_empty();
        self.batch.note_unrelated(is_unrelated);
        for key in &effects.expired {
            let words = [delete, &key[..]];
            self.add(db, words.into_iter().map(Segment::Bytes), PropagateTo::default(), 0);
        }
        let marks =
            DROPS_INDEXES * u8::from(effects.databases.is_some_and(|change| change.drops_indexes(db)));
        if effects.propagate.is_set() {
            effects.propagate.iter().for_each(|words| self.add(db, words, targets, marks));
            effects.propagate.clear();
        } else if effects.dirty > 0 || effects.databases.is_some() {
            self.add(db, args.segments(), targets, marks);
        }
        self.journal.is_muted = was_muted;
    }

    /// Which targets get the running command.
    pub fn targets(&self) -> PropagateTo {
        self.propagate_to
    }

    /// Sets which targets get the commands to come, and returns which did before.
    pub fn set_targets(&mut self, targets: PropagateTo) -> PropagateTo {
        mem::replace(&mut self.propagate_to, targets)
    }

    /// Whether a batch is open, so that the running command is part of something larger: EXEC or a script.
    #[inline]
    pub fn in_batch(&self) -> bool {
        self.batch.depth() > 0
    }

    /// Moves the batch to the journal, after the other targets have read it.
    #[inline]
    pub fn finish_batch(&mut self) {
        let Propagation { batch, journal, step, has_share, .. } = self;
        *has_share |= *step != Step::Alone && batch.has_commands();
        match step {
            _ if !journal.is_on() => {}
            Step::InPipeline(step) => journal.add_step(batch, *step),
            Step::InTransaction(_) => journal.add_to_share(batch),
            Step::Alone => journal.add(batch),
        }
        batch.clear();
    }

    /// Adds a command that only the replicas of the process get.
    pub fn add_for_process(&mut self, db: Option<DbIndex>, words: &[&[u8]]) {
        let Propagation { batch, step, last_db, .. } = self;
        let words = words.iter().copied().map(Segment::Bytes);
        batch.add(db.unwrap_or(*last_db), words, PROCESS_REPLICAS, step.number());
    }

    /// Adds the commands that recreate `entry`.
    pub fn add_value(&mut self, db: DbIndex, entry: EntryRef<'_>) {
        self.unsettled.add(Some(key_slot(entry.key())));
        let targets = self.propagate_to;
        if !self.has_own_targets && !self.has_exports && self.journal.is_muted {
            return;
        }
        commands::propagate_value(entry, |words| {
            self.add(db, words.iter().copied().map(Segment::Bytes), targets, 0);
        });
    }
}
