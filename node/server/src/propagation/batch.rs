//! The batch of commands to propagate: what a transaction, a script or a single command did, as RESP.
//!
//! Replicas and the append-only file must apply a batch as a whole, so a batch of several commands is enclosed in MULTI
//! and EXEC. `Propagate` says when a batch begins and ends.
//!
//! A script can exclude its commands from the replicas, the append-only file or both (`redis.set_repl`). The batch
//! notes which byte ranges that concerns, and leaves them out for that target.

use std::ops::Range;

use resp::{Mark, Reply, Segment, write_command};
use scripting::PropagateTo;
use smallvec::SmallVec;
use store::DbIndex;

/// Buffer capacity kept for the next batch, in bytes. A larger buffer is shrunk.
pub(super) const KEEP_BYTES: usize = 64 * 1024;

/// The first part of a batch that is a transaction.
pub const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";

pub(super) const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// Whether `words` are an HDEL without a field, which does nothing. Earlier versions propagated such commands when one
/// field of a hash had expired and another had not, so append-only files and masters may still contain them.
pub fn is_empty_hdel(words: &[&[u8]]) -> bool {
    words.len() == 2 && words[0].eq_ignore_ascii_case(b"hdel")
}

/// The command that selects `db`.
pub fn select(db: DbIndex) -> Vec<u8> {
    let mut command = Vec::new();
    write_command(&mut command, ["SELECT", &db.to_string()].iter());
    command
}

/// The databases of the first and of the last command of a batch. A target selects the first, the batch all others.
#[derive(Clone, Copy, Default)]
pub struct DatabaseSpan {
    pub first: DbIndex,
    pub last: DbIndex,
}

/// The commands collected for propagation, and how deeply batches are nested.
#[derive(Default)]
pub struct PropagationBatch {
    /// Number of batches that were begun and not ended, nested in one another.
    depth: u32,
    /// The commands, as RESP. Large values are shared.
    bytes: Reply,
    /// Number of commands in `bytes`.
    commands: usize,
    span: DatabaseSpan,
    /// The commands are independent of one another and need no MULTI and EXEC.
    independent: bool,
    /// Byte ranges of the commands that not all targets get, each with the targets that do.
    restricted: Vec<(Range<Mark>, PropagateTo)>,
}

impl PropagationBatch {
    /// Begins a batch, perhaps within another.
    #[inline]
    pub fn begin(&mut self) {
        self.depth += 1;
    }

    /// Ends a batch. Returns whether it was the outermost one and there are commands to deliver.
    #[inline]
    pub fn end(&mut self) -> bool {
        self.depth -= 1;
        self.commands > 0 && self.depth == 0
    }

    /// Notes whether the commands to come are `unrelated` to one another. Those of an enclosing batch never are.
    #[inline]
    pub fn note_unrelated(&mut self, unrelated: bool) {
        self.independent = self.depth == 1 && unrelated;
    }

    /// Adds a command in database `db` for `targets`.
    pub fn add<'a>(
        &mut self,
        db: DbIndex,
        words: impl ExactSizeIterator<Item = Segment<'a>>,
        targets: PropagateTo,
    ) {
        if self.commands == 0 {
            self.span.first = db;
        } else if self.span.last != db {
            self.bytes.raw(&select(db));
        }
        self.span.last = db;
        let start = self.bytes.mark();
        self.bytes.array(words.len());
        for word in words {
            match word {
                Segment::Bytes(bytes) => self.bytes.bulk(bytes),
                Segment::Blob(blob) => self.bytes.blob(blob),
            }
        }
        self.commands += 1;
        if targets != PropagateTo::default() {
            self.restricted.push((start..self.bytes.mark(), targets));
        }
    }

    /// The parts to send to one target, which gets the commands that `is_for_target` accepts. MULTI and EXEC enclose them if
    /// needed. If commands are left out, `own` holds the others.
    pub fn commands_for<'a>(
        &'a self,
        is_for_target: impl Fn(&PropagateTo) -> bool,
        own: &'a mut Option<Reply>,
    ) -> SmallVec<[Segment<'a>; 3]> {
        let (mut bytes, mut commands) = (&self.bytes, self.commands);
        if self.restricted.iter().any(|(_, targets)| !is_for_target(targets)) {
            let (own, mut from) = (own.insert(Reply::default()), (0, 0));
            for (place, _) in self.restricted.iter().filter(|(_, targets)| !is_for_target(targets)) {
                own.append_part(&self.bytes, from, place.start);
                from = place.end;
                commands -= 1;
            }
            own.append_part(&self.bytes, from, self.bytes.mark());
            bytes = own;
        }
        let mut parts = SmallVec::new();
        match bytes.as_plain() {
            _ if commands == 0 => {}
            Some(plain) => parts.push(Segment::Bytes(plain)),
            None => parts.extend(bytes.segments()),
        }
        if commands > 1 && !self.independent {
            parts.insert(0, Segment::Bytes(MULTI));
            parts.push(Segment::Bytes(EXEC));
        }
        parts
    }

    /// The databases in which the commands begin and end.
    pub fn span(&self) -> DatabaseSpan {
        self.span
    }

    /// Removes the commands, which were delivered.
    pub fn clear(&mut self) {
        self.commands = 0;
        self.independent = false;
        self.restricted.clear();
        self.bytes.clear_and_shrink(KEEP_BYTES);
    }

    /// Number of open batches, nested in one another.
    pub fn depth(&self) -> u32 {
        self.depth
    }

    /// Whether there are commands that were not delivered yet.
    pub fn has_commands(&self) -> bool {
        self.commands > 0
    }

    /// Whether a batch is open.
    pub fn is_open(&self) -> bool {
        self.depth > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONLY_AOF: PropagateTo = PropagateTo { replicas: false, aof: true };

    fn add(batch: &mut PropagationBatch, db: DbIndex, command: &str, targets: PropagateTo) {
        let words: Vec<_> = command.split(' ').map(|word| Segment::Bytes(word.as_bytes())).collect();
        batch.add(db, words.into_iter(), targets);
    }

    /// The words that a target gets, without their RESP framing.
    fn words(batch: &PropagationBatch, is_for_target: impl Fn(&PropagateTo) -> bool) -> String {
        let mut own = None;
        let parts = batch.commands_for(is_for_target, &mut own);
        let resp: String = parts.iter().map(|part| String::from_utf8_lossy(part.bytes())).collect();
        resp.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_the_outermost_batch_is_delivered() {
        let mut batch = PropagationBatch::default();
        batch.begin();
        assert!(!batch.end(), "an empty batch is not delivered");
        batch.begin();
        batch.begin();
        add(&mut batch, 0, "DEL a", PropagateTo::default());
        assert!(!batch.end());
        assert!(batch.end());
    }

    #[test]
    fn several_commands_are_a_transaction_that_selects_its_later_databases() {
        let mut batch = PropagationBatch::default();
        add(&mut batch, 3, "DEL a", PropagateTo::default());
        assert_eq!(words(&batch, |_| true), "DEL a");
        add(&mut batch, 5, "DEL b", PropagateTo::default());
        assert_eq!(words(&batch, |_| true), "MULTI DEL a SELECT 5 DEL b EXEC");
        assert_eq!((batch.span().first, batch.span().last), (3, 5));
    }

    #[test]
    fn unrelated_commands_need_a_transaction_only_within_another_batch() {
        for (depth, expected) in [(1, "DEL a DEL b"), (2, "MULTI DEL a DEL b EXEC")] {
            let mut batch = PropagationBatch::default();
            (0..depth).for_each(|_| batch.begin());
            batch.note_unrelated(true);
            add(&mut batch, 0, "DEL a", PropagateTo::default());
            add(&mut batch, 0, "DEL b", PropagateTo::default());
            assert_eq!(words(&batch, |_| true), expected);
        }
    }

    #[test]
    fn a_target_gets_only_its_own_commands() {
        let mut batch = PropagationBatch::default();
        add(&mut batch, 0, "DEL a", ONLY_AOF);
        assert_eq!(words(&batch, |targets| targets.replicas), "");
        add(&mut batch, 0, "DEL b", PropagateTo::default());
        assert_eq!(words(&batch, |targets| targets.replicas), "DEL b");
        assert_eq!(words(&batch, |targets| targets.aof), "MULTI DEL a DEL b EXEC");
    }
}
