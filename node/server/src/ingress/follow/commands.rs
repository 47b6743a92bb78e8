//! The part of a master's stream that was received and not applied.
//!
//! One core would parse more slowly than many can apply. So a long read is cut into a piece for each core, at places that
//! look like the start of a command. A piece counts only if the one before it ends exactly there, since a value may look
//! like a command too. Otherwise its bytes are parsed again.

use std::collections::VecDeque;
use std::ops::Range;

use aof::Reader;
use base::Slot;
use base::probe::{self, Mark};
use store::DbIndex;

use crate::ingress::follow::piece::{Piece, Place, Router};

/// The least number of bytes that are worth a core of their own.
const PIECE_BYTES: usize = 16 * 1024;

/// The capacity that is kept after a large command, in bytes.
const KEEP_BYTES: usize = 4 * 1024 * 1024;

/// A batch ends at so many [`Piece::stops`]. The AOF gets such a command as its result, which stays in memory until then.
const STOPS_MAX: usize = 16;

/// Some of the commands of a piece.
pub(super) type Part<'a> = (&'a Piece, Range<usize>);

/// The bytes, and the commands that were found in them.
#[derive(Default)]
pub struct Commands {
    bytes: Vec<u8>,
    pieces: Vec<Piece>,
    /// How many of the bytes these cover, and which database is selected there.
    parsed: usize,
    db: DbIndex,
    /// It may have begun with the next command.
    reader: Reader,
    /// The start of a transaction whose EXEC has not come, with the index of its piece.
    open_transaction: Option<(usize, Place)>,
    /// Likewise, the places at which a batch can end early, and the one at which the last has.
    stops: VecDeque<(usize, Place)>,
    applied: Option<(usize, Place)>,
    pub(super) asks_for_ack: bool,
    /// What is wrong with the next bytes. What comes before them can still be applied.
    pub error: Option<String>,
}

impl Commands {
    /// For a stream in which `db` is selected.
    pub fn new(db: DbIndex) -> Commands {
        Commands { db, ..Commands::default() }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Adds the next bytes. Returns where pieces of them seem to begin and end, if there are enough for several cores.
    pub(super) fn push(
        &mut self,
        bytes: &[u8],
        router: &Router<'_, impl Fn(Slot) -> Option<u16>>,
    ) -> Vec<Range<usize>> {
        self.bytes.extend_from_slice(bytes);
        let (before, len) = (self.parsed, self.bytes.len());
        let count = |from: usize| ((len - from) / probe::limit(PIECE_BYTES, 30)).min(router.cores);
        if count(before) < 2 {
            return Vec::new();
        }
        // The first command may be a long one that is still not complete.
        self.parse_until(before + 1, router);
        let (from, count) = (self.parsed, count(self.parsed));
        if from == before || count < 2 {
            return Vec::new();
        }
        let guess = |number: usize| {
            let at = from + (len - from) / count * number;
            memchr::memmem::find(&self.bytes[at..], b"\r\n*").map_or(len, |found| at + found + 2)
        };
        let starts = Vec::from_iter([from].into_iter().chain((1..count).map(guess)).chain([len]));
        starts.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Takes the `guessed` pieces that fit, and parses all other bytes.
    pub(super) fn complete_with(
        &mut self,
        guessed: impl IntoIterator<Item = Piece>,
        router: &Router<'_, impl Fn(Slot) -> Option<u16>>,
    ) {
        for piece in guessed {
            self.parse_until(piece.start, router);
            if self.parsed == piece.start && self.error.is_none() {
                self.reader.next();
                self.add(piece);
            }
        }
        self.parse_until(self.bytes.len(), router);
    }

    fn parse_until(&mut self, end: usize, router: &Router<'_, impl Fn(Slot) -> Option<u16>>) {
        if self.parsed < end && self.error.is_none() {
            let piece = Piece::parse(&self.bytes, self.parsed..end, &mut self.reader, router);
            self.add(piece);
        }
    }

    fn add(&mut self, mut piece: Piece) {
        self.error = piece.error.take();
        if piece.end.bytes == piece.start {
            return;
        }
        let stops =
            piece.stops.drain(..).filter(|(_, is_outside)| *is_outside || self.open_transaction.is_none());
        self.stops.extend(stops.map(|(place, _)| (self.pieces.len(), place)));
        if piece.ends_transaction || piece.open_transaction.is_some() {
            self.open_transaction = piece.open_transaction.map(|place| (self.pieces.len(), place));
        }
        piece.first_db = self.db;
        (self.parsed, self.db) = (piece.end.bytes, piece.end.db.unwrap_or(self.db));
        self.asks_for_ack |= piece.asks_for_ack;
        self.pieces.push(piece);
    }

    /// How many of the bytes are not applied yet.
    pub fn unapplied(&self) -> u64 {
        (self.bytes.len() - self.applied.map_or(0, |(_, place)| place.bytes)) as u64
    }

    /// Where the next batch ends early, if it does.
    fn stop(&self) -> Option<(usize, Place)> {
        // Some command must be left for the last batch.
        let count = probe::limit(STOPS_MAX, 1);
        (self.stops.len() > count).then(|| self.stops[count - 1])
    }

    /// The next batch of commands. It has none of a transaction whose EXEC has not come.
    pub(super) fn complete(&self) -> Vec<Part<'_>> {
        let mut parts = Vec::from_iter(self.pieces.iter().map(|piece| (piece, 0..piece.end.commands)));
        if let Some((index, place)) = self.stop().or(self.open_transaction) {
            parts.truncate(index + 1);
            parts[index].1.end = place.commands;
        }
        if let Some((index, place)) = self.applied {
            parts[index].1.start = place.commands;
            parts.drain(..index);
        }
        parts
    }

    /// The part of the stream that has them, and the database that is selected behind it.
    pub fn complete_bytes(&self) -> (&[u8], DbIndex) {
        let (end, db) = self.end();
        (&self.bytes[self.applied.map_or(0, |(_, place)| place.bytes)..end], db)
    }

    fn end(&self) -> (usize, DbIndex) {
        match self.stop().or(self.open_transaction) {
            Some((index, place)) => (place.bytes, place.db.unwrap_or(self.pieces[index].first_db)),
            None => (self.parsed, self.db),
        }
    }

    /// Removes the batch that was applied, and returns whether another follows. If not, the rest is parsed again with the next bytes.
    pub fn remove_complete(&mut self) -> bool {
        let (end, db) = self.end();
        self.applied = self.stop();
        self.stops.drain(..self.stops.partition_point(|(_, place)| place.bytes <= end));
        if self.applied.is_some() {
            probe::mark(Mark::ReplicaSplitsRead);
            return true;
        }
        self.bytes.drain(..end);
        self.pieces.clear();
        self.reader.next();
        (self.parsed, self.db, self.open_transaction) = (0, db, None);
        self.bytes.shrink_to(KEEP_BYTES);
        false
    }
}

#[cfg(test)]
mod tests {
    use base::Random;
    use config::Config;

    use super::*;
    use crate::process::settings::data_settings;

    fn stream(lines: &[String]) -> Vec<u8> {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter()));
        bytes
    }

    /// Adds `bytes` as a process of `cores` does. Takes the first batch of commands, each after its database.
    fn receive(commands: &mut Commands, bytes: &[u8], cores: usize) -> Vec<String> {
        let router = &Router { settings: &data_settings(&Config::default()), cores, owner: |_| Some(0) };
        let ranges = commands.push(bytes, router);
        let parse = |range| Piece::parse(commands.bytes(), range, &mut Reader::default(), router);
        commands.complete_with(Vec::from_iter(ranges.into_iter().map(parse)), router);
        take_batch(commands)
    }

    fn take_batch(commands: &mut Commands) -> Vec<String> {
        let text = |piece: &Piece, index| {
            let (_, db, words) = piece.command(index, commands.bytes());
            format!("{db} {}", Vec::from_iter(words.map(String::from_utf8_lossy)).join(" "))
        };
        let parts = commands.complete().into_iter();
        let all = parts.flat_map(|(piece, range)| range.map(move |index| text(piece, index))).collect();
        commands.remove_complete();
        all
    }

    #[test]
    fn any_division_into_reads_and_pieces_gives_the_same_commands_and_whole_transactions() {
        for seed in 0..40 {
            let (random, mut lines, mut wanted) = (&mut Random::new(seed), Vec::new(), Vec::new());
            let (mut db, mut ends) = (1, vec![0]);
            for number in 0..400 {
                let is_transaction = random.below(3) == 0;
                lines.extend(is_transaction.then(|| "MULTI".to_owned()));
                for _ in 0..=random.below(if is_transaction { 20 } else { 1 }) {
                    if random.below(60) == 0 {
                        db = random.below(16);
                        lines.extend([format!("SELECT {db}"), "PING".to_owned()]);
                    }
                    let decoy = "\r\n*1\r\n$5\r\nMULTI\r\n*2\r\n$3\r\nDEL\r\n$1\r\nx"
                        .repeat(random.below(seed % 8 + 1) as usize);
                    lines.push(format!("MSET a {number}{decoy} b 2"));
                    wanted.extend([format!("{db} MSET a {number}{decoy}"), format!("{db} MSET b 2")]);
                    if random.below(4) == 0 {
                        ends.extend((!is_transaction).then_some(wanted.len()));
                        lines.push("RENAME a b".to_owned());
                        wanted.push(format!("{db} RENAME a b"));
                    }
                }
                lines.extend(is_transaction.then(|| "EXEC".to_owned()));
                ends.push(wanted.len());
            }
            let (bytes, mut commands, mut seen) = (stream(&lines), Commands::new(1), Vec::new());
            let mut rest = &bytes[..];
            while let Some(read) =
                rest.split_off(..rest.len().min(1 << random.below(18))).filter(|read| !read.is_empty())
            {
                seen.extend(receive(&mut commands, read, 5));
                assert!(ends.contains(&seen.len()), "seed {seed}: a part of a transaction");
                while let ([_, ..], _) = commands.complete_bytes() {
                    seen.extend(take_batch(&mut commands));
                    assert!(ends.contains(&seen.len()), "seed {seed}: a batch ends in a transaction");
                }
            }
            assert!(seen == wanted && commands.bytes().is_empty(), "seed {seed}");
        }
    }

    #[test]
    fn an_open_transaction_stays_in_the_bytes_until_it_is_given_out_whole() {
        let (mut commands, lines) =
            (Commands::new(0), ["SET a 1", "MULTI", "INCR a", "EXEC"].map(str::to_owned));
        assert_eq!(receive(&mut commands, &stream(&lines[..3]), 1), ["0 SET a 1"]);
        assert_eq!(commands.bytes(), stream(&lines[1..3]));
        assert_eq!(receive(&mut commands, &stream(&lines[3..]), 1), ["0 INCR a"]);
        assert!(commands.bytes().is_empty());
    }

    #[test]
    fn nothing_of_a_transaction_with_an_unknown_command_is_complete() {
        let (mut commands, lines) = (Commands::new(0), ["SET a 1", "MULTI", "DEL a", "NOSUCH a", "EXEC"]);
        assert_eq!(receive(&mut commands, &stream(&lines.map(str::to_owned)), 1), ["0 SET a 1"]);
        assert!(commands.error.unwrap().starts_with("NOSUCH fails here"));
    }
}
