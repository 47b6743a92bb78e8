//! Splits the stream of a master into commands, and finds the slot of each. Nothing is copied.

use std::ops::Range;

use aof::{Found, Reader};
use base::{Slot, key_slot};
use commands::table::{CommandRef, Condition, CrossCore, Run, ServerCommand, Split};
use commands::{Args, Error, Origin, Settings};
use store::DbIndex;

use crate::cluster_node::route::{self, KeySlots};
use crate::ingress::import::{describe_failure, resolve_imported};
use crate::mesh::frame::Words;
use crate::propagation::batch::is_empty_hdel;

/// The capacity that is kept after a large command, in bytes.
const KEEP_BYTES: usize = 1024 * 1024;

/// A command of the stream.
pub struct Command {
    pub(super) row: CommandRef,
    pub(super) db: DbIndex,
    /// The slot of its keys, if it needs no other.
    pub(super) slot: Option<Slot>,
    /// Its part of [`Commands::words`].
    words: Range<usize>,
}

/// A place in the stream that is not within a transaction.
#[derive(Clone, Copy, Default)]
struct Boundary {
    bytes: usize,
    commands: usize,
    db: DbIndex,
}

/// The bytes that were received and not applied.
#[derive(Default)]
pub struct Commands {
    bytes: Vec<u8>,
    reader: Reader,
    /// How many of the bytes are parsed, and which database is selected there.
    parsed: usize,
    db: DbIndex,
    in_multi: bool,
    commands: Vec<Command>,
    /// Where their words are in the bytes.
    words: Vec<Range<usize>>,
    /// The end of what can be applied.
    complete: Boundary,
    /// The master has asked for an acknowledgement.
    pub(super) asks_for_ack: bool,
}

impl Commands {
    /// For a stream in which `db` is selected.
    pub fn new(db: DbIndex) -> Commands {
        Commands { db, complete: Boundary { db, ..Boundary::default() }, ..Commands::default() }
    }

    /// Adds the next bytes.
    ///
    /// # Errors
    /// What is wrong with them, as part of a sentence. What comes before that can still be applied.
    pub fn push(&mut self, bytes: &[u8], settings: &Settings) -> Result<(), String> {
        self.bytes.extend_from_slice(bytes);
        loop {
            let rest = &self.bytes[self.parsed..];
            // An empty line is a keep-alive. It counts as part of the stream.
            let found =
                if rest.starts_with(b"\n") { Ok(Found::Annotation(1)) } else { self.reader.peek(rest) };
            self.parsed += match found.map_err(|_| "it has bytes that are no command")? {
                Found::Incomplete => return Ok(()),
                Found::Annotation(len) => len,
                Found::Command(len) => self.add_command(settings).map(|()| len)?,
            };
            self.reader.next();
            if !self.in_multi {
                self.complete = Boundary { bytes: self.parsed, commands: self.commands.len(), db: self.db };
            }
        }
    }

    /// Adds the command that the reader has found.
    fn add_command(&mut self, settings: &Settings) -> Result<(), String> {
        let words: Words<'_> = self.reader.words(&self.bytes[self.parsed..]).collect();
        let (args, failure) = (&Args::new(&words), |error: Error| describe_failure(words[0], &error));
        let row = match resolve_imported(args) {
            Ok(Some(row)) => row,
            Ok(None) => {
                self.in_multi = args.is(0, "multi") || self.in_multi && !args.is(0, "exec");
                self.asks_for_ack |= args.is(1, "getack");
                return Ok(());
            }
            Err(_) if is_empty_hdel(args) => return Ok(()),
            Err(error) => return Err(failure(error)),
        };
        if let Run::Server(ServerCommand::Select) = row.run {
            self.db =
                args.integer(1).and_then(|db| settings.database(Origin::Ingress, db)).map_err(failure)?;
            return Ok(());
        }
        let mut add = |slot, name: &[&[u8]], rest: &[&[u8]]| {
            let (first, base) = (self.words.len(), self.bytes.as_ptr().addr());
            let place = |word: &&[u8]| word.as_ptr().addr() - base..word.as_ptr().addr() - base + word.len();
            self.words.extend(name.iter().chain(rest).map(place));
            self.commands.push(Command { row, db: self.db, slot, words: first..self.words.len() });
        };
        match (route::keys_of(&row, args), row.cross_core) {
            (KeySlots::In(slot), _) if matches!(row.run, Run::Data(_)) && !row.has_patterns(args) => {
                add(Some(slot), &[], &words)
            }
            // All commands that are applied together are atomic, so each key can go its own way.
            (
                KeySlots::Across,
                CrossCore::Split(Split { first: 1, width, condition: Condition::None, .. }),
            ) => words[1..].chunks(width).for_each(|item| add(Some(key_slot(item[0])), &words[..1], item)),
            _ => add(None, &[], &words),
        }
        Ok(())
    }

    /// The commands that can be applied: none of a transaction whose EXEC has not come.
    pub fn complete(&self) -> &[Command] {
        &self.commands[..self.complete.commands]
    }

    /// The part of the stream that has them, and the database that is selected behind it.
    pub fn complete_bytes(&self) -> (&[u8], DbIndex) {
        (&self.bytes[..self.complete.bytes], self.complete.db)
    }

    /// The name and the arguments of a command.
    pub fn words(&self, command: &Command) -> impl Iterator<Item = &[u8]> {
        self.words[command.words.clone()].iter().map(|word| &self.bytes[word.clone()])
    }

    /// The number of bytes that are not applied.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Removes the commands that were applied. The next [`Commands::push`] parses the rest again.
    pub fn remove_complete(&mut self) {
        self.bytes.drain(..self.complete.bytes);
        self.reader.next();
        self.commands.clear();
        self.words.clear();
        (self.parsed, self.db, self.in_multi) = (0, self.complete.db, false);
        self.complete = Boundary { db: self.db, ..Boundary::default() };
        if self.bytes.capacity() > KEEP_BYTES {
            (self.commands, self.words) = Default::default();
            self.bytes.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Config;

    use super::*;
    use crate::process::settings::data_settings;

    fn stream(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        lines.iter().for_each(|line| resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter()));
        bytes
    }

    /// Takes the complete commands, each with its database, and marked if it needs more than one slot.
    fn take(commands: &mut Commands) -> Vec<String> {
        let text = |command: &Command| {
            let words = Vec::from_iter(commands.words(command).map(String::from_utf8_lossy)).join(" ");
            format!("{}{} {words}", command.db, if command.slot.is_none() { "*" } else { "" })
        };
        let all = commands.complete().iter().map(text).collect();
        commands.remove_complete();
        all
    }

    #[test]
    fn any_division_into_reads_gives_the_same_commands_and_whole_transactions() {
        let lines = ["SET a 1", "MULTI", "SELECT 3", "MSET a 1 b 2", "RENAME a b", "EXEC", "PING", "DEL a"];
        let (bytes, settings) = (stream(&lines), data_settings(&Config::default()));
        for size in 1..=bytes.len() {
            let (mut commands, mut seen, mut offset) = (Commands::new(1), Vec::new(), 0);
            for read in bytes.chunks(size) {
                commands.push(read, &settings).unwrap();
                offset += commands.complete_bytes().0.len();
                seen.extend(take(&mut commands));
                assert!(![2, 3].contains(&seen.len()), "a part of the transaction: {seen:?}");
            }
            assert_eq!(seen, ["1 SET a 1", "3 MSET a 1", "3 MSET b 2", "3* RENAME a b", "3 DEL a"]);
            assert_eq!(offset, bytes.len());
        }
    }

    #[test]
    fn nothing_of_a_transaction_with_an_unknown_command_is_complete() {
        let (mut commands, settings) = (Commands::new(0), data_settings(&Config::default()));
        let error = commands
            .push(&stream(&["SET a 1", "MULTI", "DEL a", "NOSUCH a", "EXEC"]), &settings)
            .unwrap_err();
        assert!(error.starts_with("NOSUCH fails here"), "{error}");
        assert_eq!(take(&mut commands), ["0 SET a 1"]);
    }
}
