//! Ties the AOF of a core to those of its siblings, so that a start finds a state that one server could have had.
//!
//! The core writes marks (`aof::marks`) that tell a start what its commands depend on:
//!
//! - Its share of a cross-core transaction needs all other shares, and whatever the transaction has read.
//! - A write of an ingress client needs all that any client may have been told before. So a power failure cannot keep it
//!   and lose an earlier write to another core. Clients of the core's own port see a cluster, and pay nothing for this.
//!
//! A start drops a share whose transaction is incomplete, with everything after it. So replies wait until the
//! transactions before them are stored on all their cores (`progress`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use ::aof::{Anchor, Relation, write_share};
use base::NodeId;
use base::probe::{self, Mark};
use replication::Ticket;

use crate::coordinator::Cores;
use crate::storage::aof::order::Order;
use crate::storage::aof::progress::{AofProgress, Board};
use crate::storage::aof::replacement::Replacement;
use crate::storage::aof::writer::Writer;

/// The time between two rounds, in milliseconds. It is that between two fsyncs under `everysec`.
const ROUND_INTERVAL_MS: u64 = 1000;

/// The positions of a core's AOF at the end of an iteration.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Positions {
    pub appended: u64,
    pub written: u64,
    pub synced: u64,
    /// One of the last two, by the fsync policy.
    pub stored: u64,
    pub error: Option<i32>,
    /// A start would read the current file.
    pub is_in_manifest: bool,
}

/// Who must hear of what a core has published.
#[derive(Default)]
pub(super) struct Audience {
    /// The siblings whose replies can leave now.
    pub(super) waiting: Cores,
    pub(super) all: bool,
}

/// The part of a core in a process with several.
pub(super) struct Links {
    progress: Arc<AofProgress>,
    core: u16,
    /// The run of the current files.
    run: u64,
    /// For each core, the greatest safe and fixed position that the current file has in a mark.
    noted: [Vec<u64>; 2],
    order: Order,
    /// The commands in the buffer need a mark of what they come after.
    is_ordered: bool,
    /// The buffer begins with a mark of that kind already, or in the middle of a command, because a write has failed.
    is_led: bool,
    /// Where the share of the open transaction begins: in the buffer, and as a position.
    share: Option<(resp::Mark, u64)>,
    /// The transactions that wait for this core, each with the position that must be stored.
    unstored: VecDeque<(Ticket, u64)>,
    /// The transactions that this core waits for, each with the position at which its share begins.
    unsettled: VecDeque<(u64, u64)>,
    /// Room for what [`AofProgress::merge`] tells of the shares of others.
    ends: Vec<u64>,
    /// How many have left `unsettled`.
    merged: u64,
    /// The number of the last transaction, and of the last while the AOF was on.
    sealed: u64,
    logged: u64,
    settled: u64,
    /// The [`AofProgress::news`] that this core has handled.
    news: u64,
    /// The `errno` of any core whose AOF fails, as of then.
    error: Option<i32>,
    line: Vec<u8>,
}

impl Links {
    /// The links of `core`; `None` if it has no siblings.
    pub fn new(progress: &Arc<AofProgress>, core: u16) -> Option<Links> {
        let cores = progress.boards().len();
        (cores > 1).then(|| Links {
            progress: progress.clone(),
            core,
            run: progress.run(),
            noted: std::array::from_fn(|_| vec![0; cores]),
            order: Order::new(core, cores),
            is_ordered: false,
            is_led: false,
            share: None,
            unstored: VecDeque::new(),
            unsettled: VecDeque::new(),
            ends: Vec::new(),
            merged: 0,
            sealed: 0,
            logged: 0,
            settled: 0,
            news: 0,
            error: None,
            line: Vec::new(),
        })
    }

    fn board(&self) -> &Board {
        &self.progress.boards()[usize::from(self.core)]
    }

    /// Whether `appendonly` was turned on again since the current files were begun.
    pub fn is_of_old_run(&self) -> bool {
        self.run != self.progress.run()
    }

    /// Notes that the files from now on belong to the present run.
    pub fn join_run(&mut self) {
        self.run = self.progress.run();
    }

    /// The last replacement of all AOFs.
    pub fn replacement(&self) -> &Replacement {
        &self.progress.replacement
    }

    /// Notes that this core appends its commands from now on.
    pub fn open_writer(&self) {
        self.progress.writers.fetch_add(1, SeqCst);
    }

    /// Notes that it no longer does.
    pub fn close_writer(&self) {
        self.progress.writers.fetch_sub(1, SeqCst);
        self.show_durable(None);
        self.replacement().leave(self.core.into());
    }

    /// Whether any core does.
    pub fn has_writers(&self) -> bool {
        self.progress.writers.load(SeqCst) > 0
    }

    /// The anchor for a file that goes on at `position`. One that `is_confirmed` tells that all cores have the run.
    pub fn anchor(&self, position: u64, node: NodeId, is_confirmed: bool) -> Vec<u8> {
        let (mut out, cores) = (Vec::new(), self.progress.boards().len() as u16);
        Anchor {
            run: self.run,
            core: self.core,
            cores,
            position,
            transaction: self.sealed,
            boot: recovery::boot_id(),
            node: node.to_string(),
        }
        .write(&mut out);
        if is_confirmed {
            self.write_evidence(&mut out);
        }
        out
    }

    /// Appends all that is known to be safe or fixed. A run counts as used from then on.
    pub fn write_evidence(&self, out: &mut Vec<u8>) {
        Relation::Safe.write(out, self.progress.positions(Relation::Safe));
        Relation::Fixed
            .write(out, self.progress.positions(Relation::Fixed).filter(|(_, position)| *position > 0));
    }

    /// Notes that commands go to a new file, with an empty buffer.
    pub fn begin_file(&mut self) {
        self.noted.iter_mut().for_each(|noted| noted.fill(0));
        self.order.begin_file();
        self.note_write(true);
    }

    /// Has the commands in the buffer come after all that the siblings have settled.
    #[inline]
    pub fn order_after_siblings(&mut self) {
        self.is_ordered = true;
    }

    /// Call this before appending for a cross-core transaction.
    pub fn open_share(&mut self, writer: &Writer) {
        self.share.get_or_insert((writer.end_of_buffer(), writer.appended()));
        self.is_ordered = true;
    }

    /// Ends the share. Without a `writer`, it takes a position after that at which the last one has `ended`, because the
    /// next base file will have its effects.
    pub fn seal(&mut self, ticket: Option<&Ticket>, writer: Option<&mut Writer>, ended: &mut u64) {
        let (share, Some(ticket)) = (self.share.take(), ticket) else { return };
        let (start, end) = if let Some(writer) = writer {
            let (place, start) = share.unwrap_or((writer.end_of_buffer(), writer.appended()));
            self.line.clear();
            write_share(&mut self.line, ticket.number, writer.appended() - start, &ticket.cores);
            writer.insert_share_mark(place, &self.line);
            self.logged = ticket.number;
            (start, writer.appended())
        } else {
            *ended += 1;
            (*ended - 1, *ended)
        };
        self.sealed = ticket.number;
        self.unstored.push_back((ticket.clone(), end));
        self.unsettled.push_back((ticket.number, start));
    }

    /// Puts the safe and fixed positions that the current file lacks into `line`, as marks.
    fn write_news(&mut self) {
        // Safe positions change every second. One witness is enough to show that a file was shortened.
        let watched = [self.core, (self.core + 1) % self.progress.boards().len() as u16];
        self.line.clear();
        for (relation, noted) in [Relation::Safe, Relation::Fixed].into_iter().zip(&mut self.noted) {
            let is_new = |(core, position): &(u16, u64)| {
                (relation == Relation::Fixed || watched.contains(core))
                    && std::mem::replace(&mut noted[usize::from(*core)], *position) < *position
            };
            relation.write(&mut self.line, self.progress.positions(relation).filter(is_new));
        }
    }

    /// Call this before writing the buffer. Its commands have all been received by now, so the positions that are read
    /// here include whatever may have caused them. A start reads only a file that `is_in_manifest`.
    pub fn before_write(&mut self, writer: &mut Writer, is_in_manifest: bool) {
        if std::mem::take(&mut self.is_ordered) && !self.is_led && writer.has_buffered_commands() {
            self.line.clear();
            self.order.write_mark(
                self.progress.boards(),
                is_in_manifest.then(|| writer.written()),
                &mut self.line,
            );
            writer.insert_mark((0, 0), &self.line);
        }
    }

    /// Call this after writing the buffer.
    pub fn note_write(&mut self, has_succeeded: bool) {
        (self.is_led, self.share) = (!has_succeeded, None);
    }

    /// Takes in what the siblings have announced, and notes it in the file.
    #[inline]
    pub fn read_news(&mut self, writer: Option<&mut Writer>) {
        // A transaction that needed no mark leaves its share open.
        self.share = None;
        let news = self.progress.news();
        if std::mem::replace(&mut self.news, news) == news {
            return;
        }
        self.error = self.progress.error();
        if let Some(writer) = writer.filter(|_| self.error.is_none()) {
            self.write_news();
            writer.insert_mark(writer.end_of_buffer(), &self.line);
        }
    }

    /// Begins a round if this core has waited long enough for one. Returns whether the cores must be woken up.
    pub fn begin_due_round(&self, now_ms: impl FnOnce() -> u64) -> bool {
        let Some(last_ms) = self.progress.last_round_ms().filter(|_| self.safe() < self.settled) else {
            return false;
        };
        let now_ms = now_ms();
        (last_ms == 0 || now_ms >= last_ms + ROUND_INTERVAL_MS)
            && self.progress.begin_round(now_ms.max(1), false)
    }

    /// The position that a round wants synced.
    pub fn wanted(&self, follows_policy: bool) -> u64 {
        if follows_policy || self.progress.is_urgent() { self.board().wanted.load(SeqCst) } else { 0 }
    }

    /// Tells the siblings how far this core has got, and finds out how far it is settled.
    pub fn publish(&mut self, positions: Positions) -> Audience {
        let Positions { appended, written, synced, stored, error, is_in_manifest } = positions;
        let (mut audience, board) = (Audience::default(), &self.progress.boards()[usize::from(self.core)]);
        let update =
            |atomic: &AtomicU64, value| (atomic.load(SeqCst) != value).then(|| atomic.store(value, SeqCst));
        if board.error.load(SeqCst) != error.unwrap_or(0) {
            board.error.store(error.unwrap_or(0), SeqCst);
            self.progress.announce();
            audience.all = true;
        }
        update(&board.appended, appended);
        update(&board.written, written);
        audience.all |= update(&board.synced, synced).is_some() && self.progress.end_round();
        let count = self.unstored.partition_point(|(_, position)| *position <= stored);
        self.ends.clear();
        if count > 0 {
            self.ends.resize(self.progress.boards().len(), 0);
            audience.waiting = self.progress.merge(self.core, self.unstored.drain(..count), &mut self.ends);
        }
        if !self.unsettled.is_empty() {
            // Before the look, so that a sibling which stores its share afterwards sees it.
            board.is_waiting.store(self.awaited().is_some(), SeqCst);
            let merged = board.merged.load(SeqCst);
            self.unsettled.drain(..(merged - std::mem::replace(&mut self.merged, merged)) as usize);
            if self.awaited().is_none() {
                board.is_waiting.store(false, SeqCst);
            } else {
                probe::mark(Mark::RepliesWaitForSiblingAof);
            }
        }
        // After an error the files may lack what counts as written, so no mark of a sibling may name it.
        if error.is_some() {
            return audience;
        }
        self.settled =
            self.settled.max(self.unsettled.front().map_or(stored, |(_, position)| stored.min(*position)));
        update(&board.settled, self.settled);
        self.order.cover(self.progress.boards(), self.settled, if is_in_manifest { &self.ends } else { &[] });
        audience
    }

    /// Publishes the end of a share ahead of the other positions.
    pub fn show_appended(&self, position: u64) {
        self.board().appended.store(position, SeqCst);
    }

    /// Publishes the durable `position`, if the AOF is on.
    pub fn show_durable(&self, position: Option<u64>) {
        let (shown, value) = (&self.board().durable, position.map_or(0, |position| position + 1));
        if shown.load(SeqCst) != value {
            shown.store(value, SeqCst);
        }
    }

    /// Takes back the request of [`Links::publish`] to be woken.
    pub fn stop_waking(&self) {
        self.board().is_waiting.store(false, SeqCst);
    }

    /// Whether all cores have stored their shares of the transactions before `position`.
    pub fn has_all_shares_before(&self, position: u64) -> bool {
        self.unsettled.front().is_none_or(|(_, start)| position <= *start)
    }

    /// The numbers of the first and the last transaction that replies wait for. While an AOF fails they wait for none,
    /// because reads must go on.
    pub fn awaited(&self) -> Option<(u64, u64)> {
        Some((self.unsettled.front()?.0, self.logged))
            .filter(|(first, last)| first <= last && self.error.is_none())
    }

    /// Whether there is something left to publish about an AOF that was turned off at `position`.
    #[inline]
    pub fn is_behind(&self, position: u64) -> bool {
        let board = self.board();
        self.settled.min(board.synced.load(SeqCst)) < position || board.error.load(SeqCst) != 0
    }

    /// The position up to which this core is settled.
    pub fn settled(&self) -> u64 {
        self.settled
    }

    /// The position up to which this core is safe.
    pub fn safe(&self) -> u64 {
        self.progress.safe(self.core)
    }

    /// The `errno` of any core whose AOF fails.
    #[inline]
    pub fn error(&self) -> Option<i32> {
        self.error
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_wait_for_a_share_that_has_not_run_and_only_if_they_depend_on_it() {
        let progress = Arc::new(AofProgress::new(5));
        let file = || std::fs::File::open("/dev/null").unwrap();
        // The AOF of core 0 is off.
        let mut cores = [0, 1, 2, 3, 4].map(|core| {
            (Links::new(&progress, core).unwrap(), (core > 0).then(|| Writer::new(file(), 0, 0)), 0)
        });
        // Returns the cores that are woken up, and whether the replies of this one wait.
        let mut run = |core: usize, number: u64, with: &[u16]| {
            let (links, writer, ended) = &mut cores[core];
            links.seal(
                (number > 0).then_some(&Ticket { number, cores: with.into() }),
                writer.as_mut(),
                ended,
            );
            let end = writer.as_ref().map_or(*ended, Writer::appended);
            let audience =
                links.publish(Positions { appended: end, written: end, stored: end, ..Positions::default() });
            (audience.waiting.to_vec(), links.awaited().is_some())
        };
        assert_eq!(run(1, 1, &[0, 1]), (vec![], true));
        assert_eq!(run(1, 5, &[1, 2]), (vec![], true));
        assert_eq!(run(2, 5, &[1, 2]), (vec![], true));
        assert_eq!(run(3, 6, &[3, 4]), (vec![], true));
        assert_eq!(run(4, 6, &[3, 4]), (vec![3], false));
        assert_eq!(run(0, 1, &[0, 1]), (vec![1, 2], false));
        assert_eq!(run(2, 0, &[]), (vec![], false));
        assert_eq!(run(0, 7, &[0, 4]), (vec![], false));
        assert_eq!(run(4, 7, &[0, 4]), (vec![], false));
    }
}
