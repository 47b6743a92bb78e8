//! What a core adds to the replication stream of the whole process (`replication::process`).
//!
//! That stream must look like the stream of one server:
//!
//! - A core collects its batches, and *publishes* them once in an iteration, before their replies leave.
//! - A transaction on several cores enters the stream when all of them have published their *shares*, as one MULTI block
//!   in the order of its steps (`replication::Merge`). Until then the later records of these cores wait, with their replies.
//! - So do pipelines that write on several cores, but without MULTI.
//! - A key that moves from one core to another has not changed. Neither its copy nor its deletion is in the stream.
//! - What every core does alike, such as FLUSHALL, is taken from the first core.

use std::mem;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use aof::{Digest, StreamPoint};
use base::{Slot, key_slot, probe};
use cluster::SlotSet;
use replication::{Merge, Ticket, Tie};
use resp::Segment;
use runtime::allocator;
use smallvec::SmallVec;

use crate::client::held_replies::{HeldReplies, Source};
use crate::mesh::gates::Gates;
use crate::process::env::Env;
use crate::propagation::apart::feed_apart;
use crate::propagation::batch::{
    CHANGE, DatabaseSpan, EXEC, INDEX, MULTI, PROCESS_REPLICAS, PropagationBatch, Targets,
};

/// While more bytes of a core wait for the shares of others, it runs no further writes.
const WAITING_MAX: usize = 8 << 20;

/// Takes commands for the stream, and selects the database in which they begin.
pub type Feed<'a> = &'a mut dyn FnMut(&[Segment<'_>], DatabaseSpan);

/// Whole batches, or the share of a core in a transaction. Any core may drop it, so its memory is counted on none.
#[derive(Default)]
pub struct Record {
    bytes: Vec<u8>,
    /// The step, the databases, the length and the marks of each command of a share, or of each run of batches.
    runs: SmallVec<(u64, DatabaseSpan, usize, Targets), 2>,
    /// Its commands need MULTI and EXEC if the transaction has several.
    is_atomic: bool,
    /// It has more than messages.
    is_change: bool,
}

impl Record {
    fn add_batch(&mut self, parts: &[Segment<'_>], span: DatabaseSpan, step: u64) {
        let len: usize = parts.iter().map(|part| part.bytes().len()).sum();
        self.bytes.reserve(len);
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part.bytes()));
        match self.runs.last_mut().filter(|(at, last, ..)| *at == step && last.last == span.first) {
            Some((_, last, last_len, _)) => (last.last, *last_len) = (span.last, *last_len + len),
            None => self.runs.push((step, span, len, 0)),
        }
    }
}

/// Feeds a record, or all shares of a transaction.
fn feed_records(records: &[(u16, Record)], feed: Feed<'_>) {
    let mut runs = SmallVec::<_, 8>::new();
    for (_, Record { bytes, runs: own, .. }) in records {
        let mut rest = &bytes[..];
        runs.extend(
            own.iter()
                .filter_map(|(step, span, len, marks)| Some((*step, *span, rest.split_off(..*len)?, *marks))),
        );
    }
    runs.sort_by_key(|(step, ..)| *step);
    let is_transaction = runs.len() > 1 && records.iter().any(|(_, record)| record.is_atomic);
    if is_transaction && runs.iter().any(|(.., marks)| marks & INDEX != 0) {
        let commands = runs.iter().map(|(_, span, bytes, marks)| (*marks, span.first, bytes));
        return feed_apart(&Vec::from_iter(commands), feed);
    }
    for (at, (_, span, bytes, _)) in runs.iter().enumerate() {
        let rest = bytes.strip_prefix(MULTI);
        let parts = [MULTI, rest.unwrap_or(bytes), EXEC].map(Segment::Bytes);
        let (opens, closes) =
            (is_transaction && at == 0 || rest.is_some(), is_transaction && at + 1 == runs.len());
        feed(&parts[usize::from(!opens)..2 + usize::from(closes)], *span);
    }
}

/// How far the records of one core have got.
#[derive(Default)]
#[repr(align(128))]
struct Progress {
    in_stream: AtomicU64,
    /// The size of those that are not there yet.
    waiting_bytes: AtomicUsize,
    /// The core holds replies for further ones, and must be woken.
    is_waiting: AtomicBool,
}

/// The records that the cores of a process have published, and that wait for others. The lock of the stream protects them.
pub type Published = Merge<Record>;

/// How far the cores of a process have got. They read it without that lock.
pub struct Journals {
    progress: Box<[Progress]>,
}

impl Journals {
    pub fn new(cores: usize) -> Journals {
        Journals { progress: (0..cores).map(|_| Progress::default()).collect() }
    }

    /// Whether the writes of `core` must wait. Held replies do not stop a client that reads none. The core is then woken
    /// when a record enters the stream.
    #[inline]
    pub fn is_congested(&self, core: u16) -> bool {
        let progress = &self.progress[usize::from(core)];
        let is_over = || progress.waiting_bytes.load(SeqCst) > probe::limit(WAITING_MAX, 1000);
        is_over() && {
            progress.is_waiting.store(true, SeqCst);
            is_over()
        }
    }

    /// Takes back the request of `core` to be woken; see [`Journal::lag`].
    pub fn stop_waking(&self, core: u16) {
        self.progress[usize::from(core)].is_waiting.store(false, SeqCst);
    }
}

/// The slots of which a sibling is about to serve a copy.
#[derive(Default)]
struct Leaving {
    slots: SlotSet,
    /// Those in which keys were deleted here since.
    changed: SlotSet,
}

/// The commands that a core has not published yet, and the rules for new ones.
#[derive(Default)]
pub struct Journal {
    /// The process has a stream, and writes it itself.
    is_on: bool,
    /// The commands that run now are no change of the process.
    pub(super) is_muted: bool,

    /// Keys have changed in a way that no command for one server describes.
    is_broken: bool,
    leaving: Option<Box<Leaving>>,
    records: Vec<(Tie, Record)>,
    /// The share in the transaction that is running.
    share: Record,
    /// The number of records that were published, and of those that are known to be in the stream.
    published: u64,
    in_stream: u64,
    /// The number of changes of this core that the stream has, or is about to get (`aof::stream`).
    changes: u64,
    /// The point to which this core has brought the stream, until the AOF takes it.
    point: Option<StreamPoint>,
    /// The AOF and the stream do not lead to the same keys.
    has_diverged: bool,
}

impl Journal {
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    pub fn switch(&mut self, is_on: bool) {
        self.is_on = is_on;
    }

    /// Notes that the replicas of the process need a full synchronization.
    pub fn break_history(&mut self) {
        self.is_broken = true;
    }

    /// Notes that keys have changed without the AOF or without the stream, or that a full synchronization has replaced them.
    pub fn set_diverged(&mut self, has_diverged: bool) {
        self.has_diverged = has_diverged;
    }

    pub fn has_diverged(&self) -> bool {
        self.has_diverged
    }

    /// Notes a `point` for the AOF, and further `changes` that the stream has there.
    pub fn note_point(&mut self, changes: u64, point: Option<StreamPoint>) {
        (self.changes, self.point) = (self.changes + changes, point);
    }

    /// The number of changes, and the point that was noted since the last call. `None` while some are not counted.
    pub fn take_point(&mut self) -> Option<(u64, Option<StreamPoint>)> {
        (!self.has_news() && self.share.runs.is_empty()).then(|| (self.changes, self.point.take()))
    }

    /// Notes that a sibling is about to serve its copy of `slots`. Their keys can only be deleted here meanwhile, which
    /// says nothing about the copy.
    pub fn begin_leaving(&mut self, slots: &[Slot]) {
        let leaving = self.leaving.get_or_insert_default();
        slots.iter().for_each(|slot| _ = leaving.slots.insert(*slot));
    }

    pub fn has_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// Notes that `slots` have left, or that they stay after all.
    pub fn end_leaving(&mut self, slots: &[Slot], have_left: bool) {
        let Some(leaving) = &mut self.leaving else { return };
        for slot in slots {
            self.is_broken |= !have_left && leaving.changed.contains(*slot);
            leaving.slots.remove(*slot);
            leaving.changed.remove(*slot);
        }
        self.leaving.take_if(|leaving| leaving.slots.is_empty());
    }

    /// Whether a command concerns more than this core.
    pub(super) fn takes<'a>(&mut self, words: impl Iterator<Item = &'a [u8]> + Clone) -> bool {
        if let Some(leaving) = &mut self.leaving
            && let [Some(b"DEL" | b"UNLINK" | b"HDEL"), Some(key)] = [0, 1].map(|at| words.clone().nth(at))
            && leaving.slots.contains(key_slot(key))
        {
            leaving.changed.insert(key_slot(key));
            return false;
        }
        !self.is_muted
    }

    /// Adds a batch that concerns no other core.
    pub(super) fn add(&mut self, batch: &PropagationBatch) {
        batch.read(PROCESS_REPLICAS, |parts, span| {
            let is_plain = |(tie, last): &(Tie, Record)| !matches!(tie, Tie::With(_)) && !last.is_atomic;
            let (tie, mut record) =
                self.records.pop_if(|last| is_plain(last)).unwrap_or((Tie::None, Record::default()));
            allocator::uncounted(|| record.add_batch(parts, span, 0));
            record.is_change |= batch.commands_for(CHANGE).next().is_some();
            self.records.push((tie, record));
        });
    }

    /// Adds a batch to the share in a transaction.
    pub(super) fn add_to_share(&mut self, batch: &PropagationBatch) {
        let Record { bytes, runs, is_atomic, is_change } = &mut self.share;
        *is_change |= batch.commands_for(CHANGE).next().is_some();
        allocator::uncounted(|| {
            for command in batch.commands_for(PROCESS_REPLICAS) {
                let (before, span) = (bytes.len(), DatabaseSpan { first: command.db, last: command.db });
                batch.copy_flat(command, bytes);
                runs.push((command.step, span, bytes.len() - before, command.targets));
                *is_atomic |= !batch.is_independent();
            }
        });
    }

    /// Adds the batch of a pipelined command. It is atomic by itself, and `step` is its position among those of other cores.
    pub(super) fn add_step(&mut self, batch: &PropagationBatch, step: u64) {
        batch.read(PROCESS_REPLICAS, |parts, span| {
            allocator::uncounted(|| self.share.add_batch(parts, span, step));
        });
        self.share.is_change |= batch.commands_for(CHANGE).next().is_some();
    }

    /// Ends the share. With a ticket, the other cores wait for it even if it is empty.
    pub fn seal_share(&mut self, ticket: Option<&Ticket>) {
        if !self.is_on {
            allocator::uncounted(|| self.share = Record::default());
        }
        if ticket.is_some() || !self.share.runs.is_empty() {
            let tie = allocator::uncounted(|| ticket.cloned().map_or(Tie::None, Tie::With));
            // Its steps must not be sorted among later batches.
            self.share.runs.iter_mut().filter(|_| ticket.is_none()).for_each(|run| run.0 = 0);
            self.records.push((tie, mem::take(&mut self.share)));
        }
    }

    /// Has the batches to come follow all that siblings have published, because keys may have come from there.
    pub(super) fn fence(&mut self, gates: &Gates) {
        if self.is_on {
            self.records.push((Tie::After(gates.tickets_done()), Record::default()));
        }
    }

    /// Whether there is anything to publish.
    #[inline]
    pub fn has_news(&self) -> bool {
        !self.records.is_empty() || self.is_broken
    }

    /// The number of records that were published.
    pub fn published(&self) -> u64 {
        self.published
    }

    /// Whether the history has broken since the last call.
    pub fn take_break(&mut self) -> bool {
        mem::take(&mut self.is_broken)
    }

    /// Publishes the records of this `core`. Calls `wake` with each core whose replies may leave now.
    pub fn publish(
        &mut self,
        (all, merge): (&Journals, &mut Published),
        core: u16,
        feed: Feed<'_>,
        digest: &mut Digest,
        mut wake: impl FnMut(u16),
    ) {
        let mut emit = |records: &mut [(u16, Record)]| {
            feed_records(records, feed);
            for (other, record) in records {
                digest.add(*other, record.is_change.into());
                let progress = &all.progress[usize::from(*other)];
                progress.waiting_bytes.fetch_sub(record.bytes.len(), SeqCst);
                progress.in_stream.fetch_add(1, SeqCst);
                if progress.is_waiting.swap(false, SeqCst) {
                    wake(*other);
                }
            }
        };
        self.published += self.records.len() as u64;
        let mut counted = 0;
        for (tie, record) in self.records.drain(..) {
            self.changes += u64::from(record.is_change);
            all.progress[usize::from(core)].waiting_bytes.fetch_add(record.bytes.len(), SeqCst);
            let emit = |records: &mut [_]| counted += allocator::measure_allocation(|| emit(records)).1;
            allocator::uncounted(|| merge.push(core, tie, record, emit));
        }
        allocator::add_held_bytes(counted);
    }

    /// Has the replies of this iteration wait until its records are in the stream.
    #[inline]
    pub fn hold_replies(&mut self, env: &Env, journals: &Journals, held: &mut HeldReplies) {
        let lag = self.lag(journals, env.index(), true);
        held.require(Source::Stream, lag.map_or(0, |(_, published)| published));
        match lag {
            Some((in_stream, _)) => held.pass(Source::Stream, in_stream),
            None => held.pass_all(Source::Stream),
        }
    }

    /// The number of the records of this `core` that are in the stream, and of all that it has published, if these differ.
    /// A core that `must_wake` is woken when the first number grows.
    #[inline]
    pub fn lag(&mut self, all: &Journals, core: u16, must_wake: bool) -> Option<(u64, u64)> {
        if self.in_stream < self.published {
            let progress = &all.progress[usize::from(core)];
            if must_wake && progress.in_stream.load(SeqCst) < self.published {
                progress.is_waiting.store(true, SeqCst);
            }
            self.in_stream = progress.in_stream.load(SeqCst);
        }
        (self.in_stream < self.published).then_some((self.in_stream, self.published))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(commands: &[(u64, &str)]) -> PropagationBatch {
        let mut batch = PropagationBatch::default();
        for (step, name) in commands {
            batch.add(0, [Segment::Bytes(name.as_bytes())].into_iter(), PROCESS_REPLICAS, *step);
        }
        batch
    }

    /// The commands that enter the stream, and the cores that are woken.
    fn publish(journal: &mut Journal, all: (&Journals, &mut Published), core: u16) -> (String, Vec<u16>) {
        let (mut resp, mut woken) = (String::new(), Vec::new());
        let feed: Feed<'_> =
            &mut |parts, _| resp.extend(parts.iter().map(|part| String::from_utf8_lossy(part.bytes())));
        journal.publish(all, core, feed, &mut Digest::new(2), |core| woken.push(core));
        (Vec::from_iter(resp.lines().filter(|line| !line.starts_with(['*', '$']))).join(" "), woken)
    }

    #[test]
    fn a_transaction_enters_the_stream_whole_and_in_the_order_of_its_steps() {
        let (all, ticket) = (&Journals::new(2), Ticket { number: 1, cores: [0, 1][..].into() });
        let merge = &mut Published::new(2);
        let [mut first, mut second] = [(); 2].map(|()| Journal { is_on: true, ..Journal::default() });
        first.add(&batch(&[(0, "BEFORE")]));
        first.add_to_share(&batch(&[(1, "A"), (3, "C")]));
        first.seal_share(Some(&ticket));
        first.add(&batch(&[(0, "X"), (0, "Y")]));
        assert_eq!(publish(&mut first, (all, merge), 0), ("BEFORE".to_owned(), vec![]));
        assert_eq!(first.lag(all, 0, true), Some((1, 3)));
        second.add_to_share(&batch(&[(2, "B")]));
        second.seal_share(Some(&ticket));
        assert_eq!(
            publish(&mut second, (all, merge), 1),
            ("MULTI A B C EXEC MULTI X Y EXEC".to_owned(), vec![0])
        );
        assert_eq!(first.lag(all, 0, true), None);
    }
}
