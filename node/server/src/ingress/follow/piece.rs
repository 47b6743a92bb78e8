//! Parses a piece of a master's stream, and sorts its commands by the cores that run them. Nothing is copied.
//!
//! It needs to know nothing of what comes before the piece, so all cores can parse one at the same time.

use std::ops::Range;

use aof::{Found, Reader};
use base::{Slot, key_slot};
use cluster::SlotSet;
use commands::table::ServerCommand::{Exec, Multi, Ping, Replconf, Select};
use commands::table::{CommandRef, Condition, CrossCore, Group, Lend, Run, Split};
use commands::{Args, Error, Origin, Settings};
use store::DbIndex;

use crate::mesh::frame::Words;
use crate::propagation::batch::is_empty_hdel;
use crate::route::{self, KeySlots};

/// A command whose result is a whole value counts like so many that move one element.
const VALUE_WEIGHT: usize = 64;

const NEEDS_EFFECTS: Error =
    Error::new("ERR the source must pass on the effects of scripts: lua-replicate-commands yes");

/// Says that the command with this `name` has failed, as part of a sentence.
pub(super) fn describe_failure(name: &[u8], error: &Error) -> String {
    let hint = if name.eq_ignore_ascii_case(b"select") { "; see the directive databases" } else { "" };
    format!("{} fails here{hint} ({error})", name[..name.len().min(64)].escape_ascii())
}

/// What a core knows when it parses.
pub(super) struct Router<'a, F> {
    pub(super) settings: &'a Settings,
    pub(super) cores: usize,
    /// The core that probably serves a slot; `None` if its keys must be looked for one by one.
    pub(super) owner: F,
}

/// A command of the stream.
pub(super) struct Command {
    pub(super) row: CommandRef,
    /// `None` until the piece has selected one.
    db: Option<DbIndex>,
    /// The slot of its keys, if it needs no other.
    pub(super) slot: Option<Slot>,
    /// It is no further part of a command that was split by its keys.
    pub(super) counts: bool,
    /// Its part of [`Piece::words`].
    words: Range<usize>,
}

impl Command {
    /// Whether its slot is among `slots`, or it has no single one.
    #[inline]
    pub(super) fn is_in(&self, slots: &SlotSet) -> bool {
        self.slot.is_none_or(|slot| slots.contains(slot))
    }
}

/// A place in a piece.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    /// In the stream.
    pub(super) bytes: usize,
    /// The number of commands of the piece before it.
    pub(super) commands: usize,
    /// The database that the piece has selected there.
    pub(super) db: Option<DbIndex>,
}

/// Commands that follow one another in the stream.
#[derive(Default)]
pub(super) struct Piece {
    pub(super) start: usize,
    pub(super) end: Place,
    /// The database at its start. Only the pieces before it tell.
    pub(super) first_db: DbIndex,
    commands: Vec<Command>,
    /// Where their words are in the stream.
    words: Vec<Range<usize>>,
    /// The indexes of the commands that each core runs alone, and last those of the other commands.
    by_core: Vec<Vec<usize>>,
    /// The ends of the commands and transactions that use the keys of several slots at once. Those before its first EXEC
    /// may be inside a transaction of an earlier piece, and have `false`.
    pub(super) stops: Vec<(Place, bool)>,
    /// The weight of those since the last stop.
    weight: usize,
    /// It has an EXEC.
    pub(super) ends_transaction: bool,
    /// The place before its last MULTI, if no EXEC follows.
    pub(super) open_transaction: Option<Place>,
    /// The master asks for an acknowledgement.
    pub(super) asks_for_ack: bool,
    /// What is wrong with the bytes at its end, as part of a sentence.
    pub(super) error: Option<String>,
}

impl Piece {
    /// Parses the complete commands of `stream` that begin in `range`. `reader` may have begun with the first one.
    pub(super) fn parse(
        stream: &[u8],
        range: Range<usize>,
        reader: &mut Reader,
        router: &Router<'_, impl Fn(Slot) -> Option<u16>>,
    ) -> Piece {
        // Growing would cost more than the rest: a short SET has 32 bytes.
        let expected = range.len().min(1 << 16) / 32;
        let mut piece = Piece {
            start: range.start,
            end: Place { bytes: range.start, commands: 0, db: None },
            commands: Vec::with_capacity(expected),
            words: Vec::with_capacity(3 * expected),
            by_core: vec![Vec::new(); router.cores + 1],
            ..Piece::default()
        };
        while piece.end.bytes < range.end {
            let rest = &stream[piece.end.bytes..];
            // An empty line is a keep-alive. It counts as part of the stream.
            let found = if rest.starts_with(b"\n") { Ok(Found::Annotation(1)) } else { reader.peek(rest) };
            let len = match found {
                Ok(Found::Incomplete) => break,
                Ok(Found::Annotation(len)) => Ok(len),
                Ok(Found::Command(len)) => {
                    piece.add(stream, &Words::from_iter(reader.words(rest)), router).map(|()| len)
                }
                Err(_) => Err("it has bytes that are no command".to_owned()),
            };
            reader.next();
            match len {
                Ok(len) => {
                    (piece.end.bytes, piece.end.commands) = (piece.end.bytes + len, piece.commands.len())
                }
                Err(why) => return Piece { error: Some(why), ..piece },
            }
            if piece.open_transaction.is_none() && piece.weight >= VALUE_WEIGHT {
                piece.weight = 0;
                piece.stops.push((piece.end, piece.ends_transaction));
            }
        }
        piece
    }

    /// Adds the command at the end, whose `words` are parts of `stream`.
    fn add(
        &mut self,
        stream: &[u8],
        words: &[&[u8]],
        router: &Router<'_, impl Fn(Slot) -> Option<u16>>,
    ) -> Result<(), String> {
        let (args, failure) = (&Args::new(words), |error: Error| describe_failure(words[0], &error));
        let row = match CommandRef::resolve_trusted(args) {
            Err(_) if is_empty_hdel(args) => return Ok(()),
            row => row.map_err(failure)?,
        };
        match row.run {
            _ if row.is_script() => return Err(failure(NEEDS_EFFECTS)),
            Run::Server(Multi) => self.open_transaction = Some(self.end),
            Run::Server(Exec) => (self.open_transaction, self.ends_transaction) = (None, true),
            Run::Server(Ping | Replconf) => self.asks_for_ack |= args.is(1, "getack"),
            Run::Server(Select) => {
                let db = args.integer(1).and_then(|db| router.settings.database(Origin::Ingress, db));
                self.end.db = Some(db.map_err(failure)?);
            }
            _ => self.add_command(stream, row, words, router),
        }
        Ok(())
    }

    /// The same for one that does more than frame or serve the stream.
    fn add_command(
        &mut self,
        stream: &[u8],
        row: CommandRef,
        words: &[&[u8]],
        router: &Router<'_, impl Fn(Slot) -> Option<u16>>,
    ) {
        let args = &Args::new(words);
        let mut counts = true;
        let mut add = |slot: Option<Slot>, name: &[&[u8]], rest: &[&[u8]]| {
            let (first, start) =
                (self.words.len(), |word: &[u8]| word.as_ptr().addr() - stream.as_ptr().addr());
            self.words.extend(name.iter().chain(rest).map(|word| start(word)..start(word) + word.len()));
            self.by_core[slot.and_then(&router.owner).map_or(router.cores, usize::from)]
                .push(self.commands.len());
            let counts = std::mem::take(&mut counts);
            self.commands.push(Command {
                row,
                db: self.end.db,
                slot,
                counts,
                words: first..self.words.len(),
            });
        };
        match (route::keys_of(&row, args), row.cross_core) {
            (KeySlots::In(slot), _) if matches!(row.run, Run::Data(_)) && !row.has_patterns(args) => {
                add(Some(slot), &[], words)
            }
            // All commands that are applied together are atomic, so each key can go its own way.
            (
                KeySlots::Across,
                CrossCore::Split(Split { first: 1, width, condition: Condition::None, .. }),
            ) => words[1..].chunks(width).for_each(|item| add(Some(key_slot(item[0])), &words[..1], item)),
            _ => {
                add(None, &[], words);
                self.weight += match row.cross_core {
                    CrossCore::Lend(Lend::Move) if row.group != Group::Generic => 1,
                    CrossCore::Lend(_) => VALUE_WEIGHT,
                    _ => 0,
                };
            }
        }
    }

    /// The indexes in `range` of the commands that `core` runs alone, or with `None` of those that no single core runs.
    pub(super) fn indexes(&self, core: Option<u16>, range: &Range<usize>) -> &[usize] {
        let all = &self.by_core[core.map_or(self.by_core.len() - 1, usize::from)];
        &all[all.partition_point(|index| *index < range.start)
            ..all.partition_point(|index| *index < range.end)]
    }

    /// A command, its database, and its words in `stream`.
    #[inline]
    pub(super) fn command<'a>(
        &'a self,
        index: usize,
        stream: &'a [u8],
    ) -> (&'a Command, DbIndex, impl Iterator<Item = &'a [u8]>) {
        let command = &self.commands[index];
        let words = self.words[command.words.clone()].iter().map(|word| &stream[word.clone()]);
        (command, command.db.unwrap_or(self.first_db), words)
    }
}
