//! Finds the table row for a request.
//!
//! Every request looks up its command name, in any case. This uses a small open-addressed hash table, built once. The
//! hash ignores the case bit.
//!
//! `rename-command` changes the names in requests only. Users' rules, statistics and the server itself know a command
//! by the name in its row.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Deref;
use std::sync::OnceLock;

use crate::args::Args;
use crate::error::{Error, wrong_arity};
use crate::table::{Command, Run, all};

/// A power of two and several times the number of commands, to keep probes short.
const CELLS: usize = 2048;

/// A row of the table, with its position.
pub struct Row {
    /// The command.
    pub command: &'static Command,
    /// The container command, if `command` is a subcommand.
    pub container: Option<&'static Command>,
    /// The number of the row, dense from 0. Used as an index for per-command counters.
    pub id: u16,
}

/// A reference to the row of a request. It has the size of a pointer and is passed along from the request to its reply.
#[derive(Clone, Copy)]
pub struct CommandRef(&'static Row);

impl Deref for Row {
    type Target = Command;

    #[inline]
    fn deref(&self) -> &Command {
        self.command
    }
}

impl Deref for CommandRef {
    type Target = Row;

    #[inline]
    fn deref(&self) -> &Row {
        self.0
    }
}

struct Index {
    /// All rows. Subcommands follow their container.
    rows: Vec<Row>,
    by_own_name: ByName,
}

/// The top-level commands by name, in lower case, with the numbers of their rows.
#[derive(Debug, Clone)]
pub struct Names(BTreeMap<String, u16>);

impl Default for Names {
    fn default() -> Names {
        Names::of(&index().rows)
    }
}

impl Names {
    fn of(rows: &[Row]) -> Names {
        Names(
            rows.iter()
                .filter(|row| row.container.is_none())
                .map(|row| (row.command.name.to_owned(), row.id))
                .collect(),
        )
    }

    /// `rename-command`. An empty name removes the command.
    ///
    /// # Errors
    /// The text of Redis.
    pub fn rename(&mut self, old: &str, new: &str) -> Result<(), &'static str> {
        let id = self.0.remove(&old.to_ascii_lowercase()).ok_or("No such command in rename-command")?;
        let is_taken = !new.is_empty() && self.0.insert(new.to_ascii_lowercase(), id).is_some();
        if is_taken { Err("Target command name already exists") } else { Ok(()) }
    }

    /// Makes these the names in requests, for the whole process. No request may have been looked up before.
    pub fn install(self) {
        assert!(
            CALLED.set(self.with_rows()).is_ok(),
            "the names of commands are set once, before any request"
        );
    }

    fn with_rows(self) -> (ByName, &'static [Row]) {
        (ByName::new(self), &index().rows)
    }
}

/// The names in requests, and all rows.
static CALLED: OnceLock<(ByName, &[Row])> = OnceLock::new();

struct ByName {
    names: Vec<(String, u16)>,
    /// Index into `names` plus one, by hash of the name. 0 means empty.
    cells: Box<[u16; CELLS]>,
}

impl ByName {
    fn new(names: Names) -> ByName {
        let (names, mut cells) = (Vec::from_iter(names.0), Box::new([0; CELLS]));
        for ((name, _), number) in names.iter().zip(1..) {
            let mut at = hash(name.as_bytes());
            while cells[at] != 0 {
                at = (at + 1) % CELLS;
            }
            cells[at] = number;
        }
        ByName { names, cells }
    }

    #[inline]
    fn find(&self, name: &[u8]) -> Option<u16> {
        let mut at = hash(name);
        while self.cells[at] != 0 {
            let (known, id) = &self.names[usize::from(self.cells[at]) - 1];
            if known.as_bytes().eq_ignore_ascii_case(name) {
                return Some(*id);
            }
            at = (at + 1) % CELLS;
        }
        None
    }
}

fn hash(name: &[u8]) -> usize {
    let mixed = name.iter().fold(0xcbf2_9ce4u32, |h, b| (h ^ u32::from(b | 0x20)).wrapping_mul(0x0100_0193));
    (mixed ^ (mixed >> 15)) as usize % CELLS
}

fn index() -> &'static Index {
    static INDEX: OnceLock<Index> = OnceLock::new();
    INDEX.get_or_init(|| {
        let mut rows: Vec<Row> = Vec::new();
        for command in all() {
            rows.push(Row { command, container: None, id: rows.len() as u16 });
            for sub in command.subcommands {
                rows.push(Row { command: sub, container: Some(command), id: rows.len() as u16 });
            }
        }
        Index { by_own_name: ByName::new(Names::of(&rows)), rows }
    })
}

/// The number of rows, including subcommands. All row IDs are below it.
pub fn row_count() -> usize {
    index().rows.len()
}

/// Finds a top-level command by the name in its row, ignoring case.
pub fn find(name: &[u8]) -> Option<CommandRef> {
    index().by_own_name.find(name).and_then(CommandRef::by_id)
}

/// Finds a top-level command by the name that requests call it, ignoring case.
#[inline]
pub fn find_called(name: &[u8]) -> Option<CommandRef> {
    let (names, rows) = CALLED.get_or_init(|| Names::default().with_rows());
    names.find(name).map(|id| CommandRef(&rows[usize::from(id)]))
}

impl CommandRef {
    /// The name, including the container's: `get`, `config|get`.
    pub fn full_name(&self) -> String {
        match self.container {
            Some(container) => [container.name, "|", self.command.name].concat(),
            None => self.command.name.to_owned(),
        }
    }

    /// Finds a subcommand by name, ignoring case.
    pub fn sub(&self, name: &[u8]) -> Option<CommandRef> {
        let at =
            self.command.subcommands.iter().position(|sub| sub.name.as_bytes().eq_ignore_ascii_case(name))?;
        CommandRef::by_id(self.id + 1 + at as u16)
    }

    /// Finds the row for a request and checks the number of arguments. The error is the reply.
    #[inline]
    pub fn resolve(args: &Args<'_>) -> Result<CommandRef, Error> {
        CommandRef::complete(find_called(args[0]), args)
    }

    /// Like [`CommandRef::resolve`], for a command of the master, of a file or of the server itself. These may also use
    /// the name that a renamed command had, and those of [`super::replicated_search`], which share one row.
    pub fn resolve_trusted(args: &Args<'_>) -> Result<CommandRef, Error> {
        let of_redis = || super::replicated_search(args[0]).and(find(b"ft.dropindex"));
        CommandRef::complete(find_called(args[0]).or_else(|| find(args[0])).or_else(of_redis), args)
    }

    #[inline]
    fn complete(top: Option<CommandRef>, args: &Args<'_>) -> Result<CommandRef, Error> {
        let mut found = top.ok_or_else(|| unknown_command(args))?;
        let command = found.command;
        if !command.subcommands.is_empty() && (args.len() > 1 || matches!(command.run, Run::Container)) {
            let name = args.get(1).ok_or_else(|| wrong_arity(command.name))?;
            found = found.sub(name).ok_or_else(|| unknown_subcommand(command, name))?;
        }
        if !found.command.arity_fits(args.len()) {
            return Err(wrong_arity(&found.full_name()));
        }
        Ok(found)
    }

    /// Finds a row by its full name, as in COMMAND INFO: `get`, `config|get`.
    pub fn by_full_name(name: &[u8]) -> Option<CommandRef> {
        let mut parts = name.splitn(2, |b| *b == b'|');
        let found = find(parts.next()?)?;
        match parts.next() {
            None => Some(found),
            Some(sub) => found.sub(sub),
        }
    }

    /// The row with the number `id`.
    pub fn by_id(id: u16) -> Option<CommandRef> {
        index().rows.get(usize::from(id)).map(CommandRef)
    }
}

/// Unknown commands and arguments are quoted in errors up to this many bytes.
const QUOTED_MAX: usize = 128;

fn unknown_command(args: &Args<'_>) -> Error {
    let quote = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_MAX)]).into_owned();
    let mut text = format!("ERR unknown command '{}', with args beginning with: ", quote(args[0]));
    let mut room = QUOTED_MAX;
    for arg in &args[1..] {
        if room == 0 {
            break;
        }
        let shown = &arg[..arg.len().min(room)];
        room = room.saturating_sub(shown.len() + 3);
        write!(text, "'{}' ", quote(shown)).expect("writing to a string cannot fail");
    }
    Error::text(text)
}

fn unknown_subcommand(container: &Command, name: &[u8]) -> Error {
    let name = String::from_utf8_lossy(&name[..name.len().min(QUOTED_MAX)]);
    Error::text(format!("ERR unknown subcommand '{name}'. Try {} HELP.", container.name.to_ascii_uppercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_found_once() {
        for command in all() {
            let found = find(command.name.to_ascii_uppercase().as_bytes()).expect(command.name);
            assert!(std::ptr::eq(found.command, command), "{} stands twice", command.name);
            assert!(
                !matches!(command.run, Run::Container) || !command.subcommands.is_empty(),
                "{}",
                command.name
            );
        }
    }
}
