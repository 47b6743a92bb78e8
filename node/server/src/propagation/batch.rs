//! The batch of commands to propagate: what a transaction, a script or a single command did, as RESP.
//!
//! Replicas and the append-only file must apply a batch as a whole, so a batch of several commands is enclosed in MULTI
//! and EXEC. `writes::propagate` says when a batch begins and ends.
//!
//! A command is encoded once, whoever reads it. The batch notes for each its database and its targets: a script can
//! exclude some (`redis.set_repl`), and the replicas of the process do not see keys move between its cores.

use bytes::Bytes;
use resp::{Mark, Reply, ReplyHeader, Segment, parse_header, write_command};
use smallvec::SmallVec;
use store::DbIndex;

use crate::propagation::apart::feed_apart;

/// Who gets a command: a sum of these constants.
pub type Targets = u8;
pub const AOF: Targets = 1;
pub const CORE_REPLICAS: Targets = 2;
pub const PROCESS_REPLICAS: Targets = 4;
pub const EXPORTS: Targets = 8;
/// No target, but tells a change of the data from a message.
pub(super) const CHANGE: Targets = 16;
/// No targets either: a command that changes an index or an alias, always in database 0, and a flush of that database.
pub(super) const INDEX: Targets = 32;
pub(super) const DROPS_INDEXES: Targets = 64;

/// Buffer capacity kept for the next batch, in bytes. A larger buffer is shrunk.
const KEEP_BYTES: usize = 64 * 1024;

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

/// The words of one encoded command. Large values are not copied.
pub fn words_of(record: &Reply) -> SmallVec<&[u8], 12> {
    let (mut words, mut parts) = (SmallVec::new(), record.segments().map(Segment::bytes));
    let mut rest = parts.next().unwrap_or_default();
    while let Ok(Some((header, start))) = parse_header(rest) {
        rest = &rest[start..];
        if let ReplyHeader::Bulk(len) = header {
            // A shared value is a part of its own.
            let split = rest.split_at_checked(len).or_else(|| parts.next().zip(parts.next()));
            let (word, after) = split.expect("a batch has whole commands");
            words.push(word);
            rest = &after[2..];
        }
    }
    words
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
    commands: Vec<Command>,
    /// How many of them the exports of slots have read.
    exported: usize,
    /// The commands are independent of one another and need no MULTI and EXEC.
    independent: bool,
    /// The channels and messages that it has published; see `pubsub::posted`.
    pub(super) messages: Vec<(Bytes, Bytes)>,
}

/// What is known of a command beside its bytes.
#[derive(Clone, Copy)]
pub(super) struct Command {
    start: Mark,
    end: Mark,
    pub(super) db: DbIndex,
    pub(super) targets: Targets,
    /// Its place among the commands that all cores have for one transaction.
    pub(super) step: u64,
}

impl PropagationBatch {
    /// Begins a batch, perhaps within another.
    #[inline]
    pub fn begin(&mut self) {
        self.depth += 1;
    }

    /// Ends a batch. Returns whether it was the outermost one and there is something to deliver.
    #[inline]
    pub fn end(&mut self) -> bool {
        self.depth -= 1;
        (self.has_commands() || !self.messages.is_empty()) && self.depth == 0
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
        targets: Targets,
        step: u64,
    ) {
        let start = self.bytes.mark();
        self.bytes.array(words.len());
        for word in words {
            match word {
                Segment::Bytes(bytes) => self.bytes.bulk(bytes),
                Segment::Blob(blob) => self.bytes.blob(blob),
            }
        }
        self.commands.push(Command { start, end: self.bytes.mark(), db, targets, step });
    }

    pub(super) fn commands_for(&self, target: Targets) -> impl Iterator<Item = &Command> {
        self.commands.iter().filter(move |command| command.targets & target != 0)
    }

    pub(super) fn is_independent(&self) -> bool {
        self.independent
    }

    /// Appends the bytes of one of its commands.
    fn copy(&self, command: &Command, out: &mut Reply) {
        out.append_part(&self.bytes, command.start, command.end);
    }

    /// The same, with copies of large values.
    pub(super) fn copy_flat(&self, command: &Command, out: &mut Vec<u8>) {
        if let Some(plain) = self.bytes.as_plain() {
            return out.extend_from_slice(&plain[command.start.0..command.end.0]);
        }
        let mut record = Reply::default();
        self.copy(command, &mut record);
        record.copy_to(out);
    }

    fn copies_for(&self, target: Targets) -> Vec<(Targets, DbIndex, Vec<u8>)> {
        let copy = |command: &Command| {
            let mut bytes = Vec::new();
            self.copy_flat(command, &mut bytes);
            (command.targets, command.db, bytes)
        };
        self.commands_for(target).map(copy).collect()
    }

    /// Calls `feed` with the commands for one target, if there are any. MULTI and EXEC enclose them if needed.
    #[inline]
    pub fn read(&self, target: Targets, feed: impl FnOnce(&[Segment<'_>], DatabaseSpan)) {
        let Some(first) = self.commands_for(target).next() else { return };
        let is_transaction = !self.independent && self.commands_for(target).nth(1).is_some();
        if is_transaction && target != AOF && self.commands_for(INDEX).next().is_some() {
            return feed_apart(&self.copies_for(target), feed);
        }
        let (mut span, mut bytes, mut own) =
            (DatabaseSpan { first: first.db, last: first.db }, &self.bytes, None);
        if self.commands.iter().any(|command| command.targets & target == 0 || command.db != first.db) {
            let own = own.insert(Reply::default());
            for command in self.commands_for(target) {
                if std::mem::replace(&mut span.last, command.db) != command.db {
                    own.raw(&select(command.db));
                }
                self.copy(command, own);
            }
            bytes = own;
        }
        if let Some(plain) = bytes.as_plain().filter(|_| !is_transaction) {
            return feed(&[Segment::Bytes(plain)], span);
        }
        let [multi, exec] = [MULTI, EXEC].map(|command| is_transaction.then_some(Segment::Bytes(command)));
        feed(&SmallVec::<_, 3>::from_iter(multi.into_iter().chain(bytes.segments()).chain(exec)), span);
    }

    /// Calls `each` with the commands for exports that have come since the last call.
    pub fn read_for_exports(&mut self, mut each: impl FnMut(DbIndex, &Reply)) {
        let first = std::mem::replace(&mut self.exported, self.commands.len());
        for command in self.commands[first..].iter().filter(|command| command.targets & EXPORTS != 0) {
            let mut record = Reply::default();
            self.copy(command, &mut record);
            each(command.db, &record);
        }
    }

    /// Removes the commands, which were delivered.
    pub fn clear(&mut self) {
        (self.independent, self.exported) = (false, 0);
        self.commands.clear();
        self.commands.shrink_to(KEEP_BYTES / size_of::<Command>());
        self.bytes.clear_and_shrink(KEEP_BYTES);
    }

    /// Number of open batches, nested in one another.
    pub fn depth(&self) -> u32 {
        self.depth
    }

    /// Whether there are commands that were not delivered yet.
    pub fn has_commands(&self) -> bool {
        !self.commands.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: Targets = AOF | CORE_REPLICAS;

    fn add(batch: &mut PropagationBatch, db: DbIndex, command: &str, targets: Targets) {
        let words: Vec<_> = command.split(' ').map(|word| Segment::Bytes(word.as_bytes())).collect();
        batch.add(db, words.into_iter(), targets, 0);
    }

    /// The words that a target gets, without their RESP framing.
    fn words(batch: &PropagationBatch, target: Targets) -> String {
        let mut resp = String::new();
        batch.read(target, |parts, _| {
            resp.extend(parts.iter().map(|part| String::from_utf8_lossy(part.bytes())))
        });
        resp.lines().filter(|line| !line.starts_with(['*', '$'])).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_the_outermost_batch_is_delivered() {
        let mut batch = PropagationBatch::default();
        batch.begin();
        assert!(!batch.end(), "an empty batch is not delivered");
        batch.begin();
        batch.begin();
        add(&mut batch, 0, "DEL a", BOTH);
        assert!(!batch.end());
        assert!(batch.end());
    }

    #[test]
    fn several_commands_are_a_transaction_that_selects_its_later_databases() {
        let mut batch = PropagationBatch::default();
        add(&mut batch, 3, "DEL a", BOTH);
        assert_eq!(words(&batch, AOF), "DEL a");
        add(&mut batch, 5, "DEL b", BOTH);
        assert_eq!(words(&batch, AOF), "MULTI DEL a SELECT 5 DEL b EXEC");
        batch.read(AOF, |_, span| assert_eq!((span.first, span.last), (3, 5)));
    }

    #[test]
    fn unrelated_commands_need_a_transaction_only_within_another_batch() {
        for (depth, expected) in [(1, "DEL a DEL b"), (2, "MULTI DEL a DEL b EXEC")] {
            let mut batch = PropagationBatch::default();
            (0..depth).for_each(|_| batch.begin());
            batch.note_unrelated(true);
            add(&mut batch, 0, "DEL a", BOTH);
            add(&mut batch, 0, "DEL b", BOTH);
            assert_eq!(words(&batch, AOF), expected);
        }
    }

    #[test]
    fn exports_read_each_command_once_with_its_shared_values() {
        let (mut batch, large, mut count) = (PropagationBatch::default(), vec![b'\n'; 1 << 20].into(), 0);
        let words =
            [Segment::Bytes(b"RPUSH"), Segment::Blob(&large), Segment::Bytes(b""), Segment::Blob(&large)];
        for _ in 0..2 {
            add(&mut batch, 0, "PUBLISH a b", PROCESS_REPLICAS);
            batch.add(0, words.into_iter(), EXPORTS, 0);
            batch.read_for_exports(|_, record| {
                assert!(words_of(record)[..] == words.map(Segment::bytes));
                count += 1;
            });
        }
        assert_eq!(count, 2);
    }

    #[test]
    fn a_target_gets_only_its_own_commands() {
        let mut batch = PropagationBatch::default();
        add(&mut batch, 0, "DEL a", AOF);
        assert_eq!(words(&batch, CORE_REPLICAS), "");
        add(&mut batch, 0, "DEL b", BOTH);
        assert_eq!(words(&batch, CORE_REPLICAS), "DEL b");
        assert_eq!(words(&batch, AOF), "MULTI DEL a DEL b EXEC");
    }
}
