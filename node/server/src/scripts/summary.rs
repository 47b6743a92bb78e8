//! Which keys a script can use, by its text (`scripting::outline`) and the rows of the commands that it calls.

use std::collections::BTreeSet;

use commands::table::{self, Begin, CommandRef, CrossCore, Find, KeySpec, Run, ServerCommand};
use scripting::{Argument, Outline, Text};

/// Where a script gets the name of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The element of KEYS with this number, from 1, or any of them.
    Declared(Option<u32>),
    Literal(Vec<u8>),
    /// The element of ARGV with this number, from 1.
    Element(u32),
    Unknown,
    /// The command changes whole databases.
    All,
    /// A pattern of SORT.
    Pattern,
}

/// What a command does with a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Usage {
    pub(super) writes: bool,
    /// It needs another key at the same time.
    pub(super) joins: bool,
    /// It needs the key of that name in another database.
    pub(super) crosses_databases: bool,
}

impl Usage {
    /// What is assumed of a command that is not known.
    pub const UNKNOWN: Usage = Usage { writes: true, joins: true, crosses_databases: false };
    pub const PATTERN: Usage = Usage { writes: false, ..Usage::UNKNOWN };
    pub const SWAP: Usage = Usage { crosses_databases: true, ..Usage::UNKNOWN };
}

/// What holds for every call of a script.
pub(super) struct Summary {
    pub(super) keys: BTreeSet<(Source, Usage)>,
    ends_soon: bool,
    /// It names no command that needs more than its keys.
    pub(super) stays_with_keys: bool,
    /// All its keys are elements of KEYS.
    pub(super) declares_keys: bool,
}

impl Summary {
    pub fn of(text: &Text) -> &Summary {
        text.summary(|outline| {
            let unknown = || Outline { calls: vec![vec![Argument::Unknowns]], ends_soon: false };
            let Outline { calls, ends_soon } = outline.unwrap_or_else(unknown);
            let mut summary =
                Summary { keys: BTreeSet::new(), ends_soon, stays_with_keys: true, declares_keys: false };
            calls.iter().for_each(|call| summary.add(call));
            summary.declares_keys =
                summary.keys.iter().all(|(source, _)| matches!(source, Source::Declared(_)));
            summary
        })
    }

    /// See `scripts::confined`.
    pub fn is_confined(&self) -> bool {
        self.ends_soon && self.stays_with_keys && self.declares_keys
    }

    fn add(&mut self, call: &[Argument<'_>]) {
        let Some(Argument::Literal(name)) = call.first() else {
            return self.keys.extend([(Source::Unknown, Usage::UNKNOWN)]);
        };
        let command = table::find_called(name);
        self.stays_with_keys &= command.is_some_and(stays_with_its_keys);
        let Some(command) = command else { return };
        if command.is_on_all_keys() && command.has(table::WRITE) {
            self.keys
                .insert((Source::All, if command.name == "swapdb" { Usage::SWAP } else { Usage::UNKNOWN }));
        }
        if command.reads_unnamed_keys() {
            self.keys.insert((Source::Pattern, Usage::PATTERN));
        }
        let is_called = |row: &&table::Command| match call.get(1) {
            Some(Argument::Literal(name)) => name.eq_ignore_ascii_case(row.name.as_bytes()),
            _ => true,
        };
        let rows = command.subcommands.iter().filter(is_called).chain([&**command]);
        for row in rows.filter(|row| !row.has(table::PUBSUB)) {
            for spec in row.keys {
                let usage = Usage {
                    writes: row.has(table::WRITE) && row.changes_key(spec.flags),
                    joins: matches!(row.cross_core, CrossCore::Lend(_)),
                    crosses_databases: row.name == "move" || row.name == "copy" && call.len() > 4,
                };
                self.keys.extend(sources(spec, call).into_iter().map(|source| (source, usage)));
            }
        }
    }
}

/// Whether a command needs no other cores than those of its keys.
fn stays_with_its_keys(command: CommandRef) -> bool {
    match command.run {
        Run::Data(_) => !command.keys.is_empty(),
        run => matches!(run, Run::Server(ServerCommand::Time)),
    }
}

/// The arguments that `spec` may take for keys.
fn sources(spec: &KeySpec, call: &[Argument<'_>]) -> Vec<Source> {
    let (Begin::Index(first), Find::Range { last, step, .. }) = (spec.begin, spec.find) else {
        return vec![Source::Unknown];
    };
    let end = usize::try_from(last).map_or(usize::MAX, |last| first + last);
    let source = |(at, argument): (usize, &Argument<'_>)| match argument {
        _ if at > end => None,
        Argument::Keys => Some(Source::Declared(None)),
        Argument::Unknowns => Some(Source::Unknown),
        _ if at < first || !(at - first).is_multiple_of(step) => None,
        Argument::Key(number) => Some(Source::Declared(*number)),
        Argument::Literal(key) => Some(Source::Literal(key.to_vec())),
        Argument::Element(number) => Some(Source::Element(*number)),
        Argument::Unknown => Some(Source::Unknown),
    };
    call.iter().enumerate().filter_map(source).collect()
}
