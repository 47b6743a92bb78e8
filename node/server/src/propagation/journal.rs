//! What a core adds to the replication stream of the whole process (`replication::process`).
//!
//! That stream must look like the stream of one server:
//!
//! - A core collects its commands, and *publishes* them before anyone can learn of their effect: at the end of an
//!   iteration, and before it takes part in a cross-core transaction. So no effect precedes its cause, and the cores meet
//!   at the stream's lock only once in an iteration.
//! - The commands of a cross-core transaction are collected in one place for all cores, in the order in which they run.
//! - A key that moves from one core to another has not changed. Neither its copy nor its deletion is in the stream.
//! - What every core does alike, such as FLUSHALL, is taken from the first core.

use std::sync::{Mutex, PoisonError};

use base::{Slot, key_slot};
use cluster::SlotSet;
use resp::{Segment, write_header, write_words};
use runtime::allocator;
use store::DbIndex;

use crate::process::env::Env;
use crate::propagation::batch::{DatabaseSpan, EXEC, KEEP_BYTES, MULTI, select};

/// What a command has to do with the others in its batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It changes keys of this database, together with them.
    Write(DbIndex),
    /// It deletes a key of this database that a command such as SCAN has found expired. It needs no transaction.
    Unrelated(DbIndex),
    /// It belongs to no database.
    Message,
}

/// Commands as RESP: complete batches, and then an open one.
#[derive(Default)]
pub struct Commands {
    bytes: Vec<u8>,
    /// The databases in which the complete batches begin and end.
    span: DatabaseSpan,
    /// The database at the end of `bytes`.
    db: DbIndex,
    /// The length of the complete batches.
    complete: usize,
    /// The number of commands in the open batch, and whether they need a transaction.
    open: usize,
    is_related: bool,
}

impl Commands {
    fn add<'a>(&mut self, kind: Kind, words: impl ExactSizeIterator<Item = &'a [u8]>) {
        let db = if let Kind::Write(db) | Kind::Unrelated(db) = kind { db } else { self.db };
        if self.bytes.is_empty() {
            self.span.first = db;
        } else if self.db != db {
            self.bytes.extend_from_slice(&select(db));
        }
        write_header(&mut self.bytes, b'*', words.len());
        write_words(&mut self.bytes, words);
        (self.db, self.open) = (db, self.open + 1);
        self.is_related |= !matches!(kind, Kind::Unrelated(_));
    }

    fn end_batch(&mut self) {
        if self.open > 1 && self.is_related {
            self.bytes.splice(self.complete..self.complete, MULTI.iter().copied());
            self.bytes.extend_from_slice(EXEC);
        }
        (self.complete, self.span.last, self.open, self.is_related) = (self.bytes.len(), self.db, 0, false);
    }

    /// Calls `feed` with the complete batches, if there are any.
    fn read(&self, feed: impl FnOnce(&[Segment<'_>], DatabaseSpan)) {
        let bytes = &self.bytes[..self.complete];
        match bytes.strip_prefix(MULTI) {
            Some(rest) => feed(&[Segment::Bytes(MULTI), Segment::Bytes(rest)], self.span),
            None if bytes.is_empty() => {}
            None => feed(&[Segment::Bytes(bytes)], self.span),
        }
    }

    fn remove_complete(&mut self) {
        self.bytes.drain(..std::mem::take(&mut self.complete));
        self.span.first = self.span.last;
        if self.bytes.capacity() > 4 * KEEP_BYTES {
            self.bytes.shrink_to(KEEP_BYTES);
        }
    }
}

/// The commands of the open cross-core transaction.
#[derive(Default)]
pub struct TransactionCommands(Mutex<Commands>);

impl TransactionCommands {
    /// Calls `feed` with the commands as one batch, and removes them.
    pub fn publish(&self, feed: impl FnOnce(&[Segment<'_>], DatabaseSpan)) {
        let commands = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        allocator::shared(|| commands.end_batch());
        commands.read(feed);
        allocator::shared(|| commands.remove_complete());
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
    /// The commands that run now belong to a cross-core transaction.
    pub(super) in_transaction: bool,
    /// Keys have changed in a way that no command for one server describes.
    is_broken: bool,
    leaving: Option<Box<Leaving>>,
    commands: Commands,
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

    /// Notes that a sibling is about to serve its copy of `slots`. Their keys can only be deleted here meanwhile, which
    /// says nothing about the copy.
    pub fn begin_leaving(&mut self, slots: &[Slot]) {
        let leaving = self.leaving.get_or_insert_default();
        slots.iter().for_each(|slot| _ = leaving.slots.insert(*slot));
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

    /// Adds a command, unless it concerns only this core.
    pub(super) fn add<'a>(
        &mut self,
        env: &Env,
        kind: Kind,
        words: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    ) {
        if let Some(leaving) = &mut self.leaving
            && let [Some(b"DEL" | b"UNLINK" | b"HDEL"), Some(key)] = [0, 1].map(|at| words.clone().nth(at))
            && leaving.slots.contains(key_slot(key))
        {
            leaving.changed.insert(key_slot(key));
        } else if !self.is_muted {
            self.add_always(env, kind, words);
        }
    }

    /// Adds a command for the replicas of the process alone.
    pub(super) fn add_always<'a>(
        &mut self,
        env: &Env,
        kind: Kind,
        words: impl ExactSizeIterator<Item = &'a [u8]>,
    ) {
        if self.in_transaction {
            let commands =
                &mut *env.process().transaction_commands().0.lock().unwrap_or_else(PoisonError::into_inner);
            allocator::shared(|| commands.add(kind, words));
        } else {
            self.commands.add(kind, words);
        }
    }

    /// Ends the outermost batch of this core.
    #[inline]
    pub(super) fn end_batch(&mut self) {
        if self.commands.open > 0 {
            self.commands.end_batch();
        }
    }

    /// Whether there is anything to publish.
    #[inline]
    pub fn has_news(&self) -> bool {
        self.commands.complete > 0 || self.is_broken
    }

    /// Whether the history has broken since the last call.
    pub fn take_break(&mut self) -> bool {
        std::mem::take(&mut self.is_broken)
    }

    /// Calls `feed` with the complete batches, and removes them.
    pub fn publish(&mut self, feed: impl FnOnce(&[Segment<'_>], DatabaseSpan)) {
        self.commands.read(feed);
        self.commands.remove_complete();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(commands: &mut Commands, kind: Kind, command: &str) {
        commands.add(kind, Vec::from_iter(command.split(' ').map(str::as_bytes)).into_iter());
    }

    /// The words of the complete batches, between the databases in which they begin and end.
    fn take(commands: &mut Commands) -> String {
        let mut text = String::new();
        commands.read(|parts, span| {
            let resp: String = parts.iter().map(|part| String::from_utf8_lossy(part.bytes())).collect();
            let words = Vec::from_iter(resp.lines().filter(|line| !line.starts_with(['*', '$'])));
            text = format!("{}: {} :{}", span.first, words.join(" "), span.last);
        });
        commands.remove_complete();
        text
    }

    #[test]
    fn an_open_batch_stays_behind_and_keeps_its_database() {
        let commands = &mut Commands::default();
        add(commands, Kind::Write(3), "DEL a");
        commands.end_batch();
        add(commands, Kind::Write(3), "DEL b");
        assert_eq!(take(commands), "3: DEL a :3");
        assert_eq!(take(commands), "");
        add(commands, Kind::Message, "PUBLISH c m");
        add(commands, Kind::Write(5), "DEL c");
        commands.end_batch();
        assert_eq!(take(commands), "3: MULTI DEL b PUBLISH c m SELECT 5 DEL c EXEC :5");
    }

    #[test]
    fn keys_that_are_found_expired_need_no_transaction() {
        let commands = &mut Commands::default();
        add(commands, Kind::Unrelated(0), "DEL a");
        add(commands, Kind::Unrelated(0), "DEL b");
        commands.end_batch();
        assert_eq!(take(commands), "0: DEL a DEL b :0");
    }
}
