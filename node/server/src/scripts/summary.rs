//! Which keys a script can use, by its text (`scripting::outline`) and the rows of the commands that it calls.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeSet;

use commands::table::{self, Begin, CommandRef, CrossCore, Find, KeySpec, Keyword, Run, ServerCommand};
use scripting::{Argument, Outline, Text};
use smallvec::SmallVec;

/// A longer joined name counts as unknown, so that a branch which does not run cannot cost much.
const JOINED_MAX: usize = 4096;

/// So does any name beyond this number, because each call computes them all.
const NAMES_MAX: usize = 256;

pub type Name<'a> = Cow<'a, [u8]>;
type Names<'a> = SmallVec<Name<'a>, 2>;

/// Where a script gets the name of a key or a channel.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// The element of KEYS with this number, from 1, or any of them.
    Declared(Option<u32>),
    /// The element of KEYS with this number. It is unknown in a call that has none.
    IfDeclared(u32),
    Literal(Vec<u8>),
    /// The element of ARGV with this number, from 1.
    Element(u32),
    /// It is joined from these parts, each of which is one string.
    Joined(Vec<Source>),
    Unknown,
    /// That element of ARGV is the name of the command. It may be PUBLISH, which has no key. If its first argument is
    /// an element of KEYS, the number of that one follows.
    OfCommand(u32, Option<u32>),
    /// The command changes whole databases.
    All,
    /// A pattern of SORT.
    Pattern,
}

impl Source {
    fn of(argument: &Argument<'_>, joined: &[Vec<Argument<'_>>]) -> Source {
        match argument {
            Argument::Key(number) => Source::Declared(*number),
            Argument::KeyOrUnknown(number) => Source::IfDeclared(*number),
            Argument::Keys => Source::Declared(None),
            Argument::Literal(key) => Source::Literal(key.to_vec()),
            Argument::Element(number) => Source::Element(*number),
            Argument::Joined(index) => match joined.get(*index).map(Vec::as_slice) {
                // Job queues pass a prefix in ARGV. Their other scripts are serialized anyway, and a mix of both ways costs more.
                None | Some([Argument::Element(_), ..]) => Source::Unknown,
                Some(parts) => Source::join(parts),
            },
            Argument::Integer(_) | Argument::Pairs | Argument::Unknown | Argument::Unknowns => {
                Source::Unknown
            }
        }
    }

    fn join(parts: &[Argument<'_>]) -> Source {
        Source::Joined(parts.iter().map(|part| Source::of(part, &[])).collect())
    }

    /// The names that it can stand for in a call with these KEYS and ARGV, if they are known.
    pub(super) fn names<'a>(&'a self, [keys, argv]: [&[&'a [u8]]; 2]) -> Option<Names<'a>> {
        let element = |table: &[&'a [u8]], number: u32| {
            Names::from_iter(table.get(number as usize - 1).map(|name| Name::from(*name)))
        };
        Some(match self {
            Source::Declared(None) => keys.iter().map(|key| Name::from(*key)).collect(),
            Source::Declared(Some(number)) => element(keys, *number),
            Source::IfDeclared(number) if *number as usize <= keys.len() => element(keys, *number),
            Source::OfCommand(name, Some(key)) if has_one_key(argv.get(*name as usize - 1)?) => {
                element(keys, *key)
            }
            Source::Element(number) => element(argv, *number),
            Source::Literal(name) => Names::from_iter([name.into()]),
            Source::Joined(parts) => {
                let mut name = Vec::with_capacity(64);
                for part in parts {
                    // The script fails if it joins nil.
                    let Some(text) = part.names([keys, argv])?.pop() else { return Some(Names::new()) };
                    (name.len() + text.len() <= JOINED_MAX).then(|| name.extend_from_slice(&text))?;
                }
                Names::from_iter([name.into()])
            }
            _ => return None,
        })
    }

    /// Whether it stands for PUBLISH in a call with this ARGV.
    pub(super) fn is_message(&self, argv: &[&[u8]]) -> bool {
        matches!(self, Source::OfCommand(number, _) if argv.get(*number as usize - 1).is_some_and(|name| is_publish(name)))
    }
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

/// What a call does about the reply of PUBLISH, for which the cores of the subscribers must be held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Receivers {
    /// It never looks at it.
    Ignored,
    /// It may use it, and so holds these cores from its start.
    Held,
    /// It would have to take them when it publishes.
    Unforeseen,
}

/// What holds for every call of a script.
#[derive(Default)]
pub(super) struct Summary {
    pub(super) keys: BTreeSet<(Source, Usage)>,
    /// The patterns with which it calls the command KEYS.
    pub(super) patterns: BTreeSet<Source>,
    pub(super) ends_soon: bool,
    /// It names no other command that needs more than its keys.
    pub(super) stays_with_keys: bool,
    /// It may use its keys in another database than that of its request.
    pub(super) selects: bool,
    /// All its keys are elements of KEYS.
    declares_keys: bool,
    /// It may call PUBLISH.
    publishes: bool,
    /// It uses the reply of a command that is not known, and that may be PUBLISH.
    uses_unknown_reply: bool,
    /// The channels of the calls whose reply it uses, each with the source of the command unless that is PUBLISH for certain.
    counted: BTreeSet<(Source, Option<Source>)>,
}

impl Summary {
    pub fn of(text: &Text) -> &Summary {
        text.summary(|outline| {
            let outline = outline
                .unwrap_or_else(|| Outline { calls: vec![vec![Argument::Unknowns]], ..Outline::default() });
            let summary = Summary::new(&outline, &outline.joined);
            // Beside an unknown key, joined names prove nothing. Those of a branch that does not run could even seem to leave its tag.
            let has_unknown = summary.keys.iter().any(|(source, _)| *source == Source::Unknown);
            if has_unknown { Summary::new(&outline, &[]) } else { summary }
        })
    }

    fn new(outline: &Outline<'_>, joined: &[Vec<Argument<'_>>]) -> Summary {
        let mut summary =
            Summary { ends_soon: outline.ends_soon, stays_with_keys: true, ..Summary::default() };
        (0..outline.calls.len()).for_each(|at| summary.add(outline, at, joined));
        summary.declares_keys = summary.patterns.is_empty()
            && summary.keys.iter().all(|(source, _)| matches!(source, Source::Declared(_)));
        summary
    }

    /// See `scripts::confined`. The commands of a pipeline run side by side, which would reorder their messages.
    pub fn is_confined(&self) -> bool {
        self.ends_soon && self.stays_with_keys && self.declares_keys && !self.publishes && !self.selects
    }

    /// The known keys that a call with these KEYS and ARGV may use without taking them from KEYS.
    pub(super) fn named_keys<'a>(&'a self, tables: [&'a [&'a [u8]]; 2]) -> impl Iterator<Item = Name<'a>> {
        let named = self.keys.iter().filter(|(source, _)| !matches!(source, Source::Declared(_)));
        named.filter_map(move |(source, _)| source.names(tables)).flatten()
    }

    /// The channels whose receivers a call with this ARGV may count.
    pub(super) fn counted_channels(&self, argv: &[&[u8]]) -> impl Iterator<Item = &Source> {
        let counted =
            self.counted.iter().filter(|(_, command)| command.iter().all(|name| name.is_message(argv)));
        counted.map(|(channel, _)| channel)
    }

    /// Whether a call with these KEYS and ARGV counts the receivers of no channel whose name is unknown.
    pub(super) fn names_counted_channels(&self, tables: [&[&[u8]]; 2]) -> bool {
        !self.uses_unknown_reply
            && self.counted_channels(tables[1]).all(|channel| channel.names(tables).is_some())
    }

    pub(super) fn receivers(&self, argv: &[&[u8]]) -> Receivers {
        match self.counted_channels(argv).next() {
            Some(_) => Receivers::Held,
            None if self.uses_unknown_reply => Receivers::Unforeseen,
            None => Receivers::Ignored,
        }
    }

    /// Adds the call with number `at`. Only the names in `joined` count for its keys.
    fn add(&mut self, outline: &Outline<'_>, at: usize, joined: &[Vec<Argument<'_>>]) {
        let (call, is_discarded) = (&outline.calls[at][..], outline.discarded.binary_search(&at).is_ok());
        let room =
            Cell::new(NAMES_MAX.saturating_sub(self.keys.len() + self.patterns.len() + self.counted.len()));
        let source_of = |argument: &Argument<'_>| match argument {
            Argument::Key(_) | Argument::Keys => Source::of(argument, joined),
            _ if room.replace(room.get().saturating_sub(1)) == 0 => Source::Unknown,
            _ => Source::of(argument, joined),
        };
        self.publishes |= !matches!(call.first(), Some(Argument::Literal(name)) if !is_publish(name));
        let channel = || match call.get(1) {
            Some(Argument::Joined(index)) if room.get() > 0 => {
                outline.joined.get(*index).map_or(Source::Unknown, |parts| Source::join(parts))
            }
            other => other.map_or(Source::Unknown, source_of),
        };
        let counted = |command| (!is_discarded).then(|| (channel(), command));
        let name = match call.first() {
            Some(Argument::Literal(name)) if is_publish(name) => return self.counted.extend(counted(None)),
            Some(Argument::Literal(name)) => name,
            Some(Argument::Element(number)) if room.get() > 0 => {
                let key = if let Some(Argument::Key(key)) = call.get(1) { *key } else { None };
                self.counted.extend(counted(Some(Source::OfCommand(*number, key))));
                return self.keys.extend([(Source::OfCommand(*number, key), Usage::UNKNOWN)]);
            }
            _ => {
                self.uses_unknown_reply |= !is_discarded;
                return self.keys.extend([(Source::Unknown, Usage::UNKNOWN)]);
            }
        };
        let command = table::find_called(name).map(|command| match call.get(1) {
            Some(Argument::Literal(name)) => command.sub(name).unwrap_or(command),
            _ => command,
        });
        if command.is_some_and(|command| command.name == "keys") {
            return self.patterns.extend(call.get(1).map(source_of));
        }
        if command.is_some_and(|command| matches!(command.run, Run::Server(ServerCommand::Select))) {
            self.selects = true;
            return;
        }
        // The call fails. Some scripts try the command of a module first, and have a fallback.
        let Some(command) = command else { return };
        self.stays_with_keys &= stays_with_its_keys(command);
        if command.is_on_all_keys() && command.has(table::WRITE) {
            self.keys
                .insert((Source::All, if command.name == "swapdb" { Usage::SWAP } else { Usage::UNKNOWN }));
        }
        let is_plain_sort = command.reads_unnamed_keys() && has_no_pattern(call);
        if command.reads_unnamed_keys() && !is_plain_sort {
            self.keys.insert((Source::Pattern, Usage::PATTERN));
        }
        let rows = command.subcommands.iter().chain([&**command]);
        for row in rows.filter(|row| !row.has(table::PUBSUB)) {
            for spec in
                row.keys.iter().filter(|spec| !(is_plain_sort && matches!(spec.begin, Begin::Unknown)))
            {
                let usage = Usage {
                    writes: row.has(table::WRITE) && row.changes_key(spec.flags),
                    joins: matches!(row.cross_core, CrossCore::Lend(_)),
                    crosses_databases: row.name == "move" || row.name == "copy" && call.len() > 4,
                };
                self.keys.extend(keys_of(spec, call).iter().map(|key| (source_of(key), usage)));
            }
        }
    }
}

/// Whether a command needs no other cores than those of its keys.
fn stays_with_its_keys(command: CommandRef) -> bool {
    match command.run {
        Run::Data(_) => !command.keys.is_empty(),
        run => matches!(run, Run::Server(ServerCommand::Time | ServerCommand::Echo | ServerCommand::Ping)),
    }
}

/// Whether the text shows that a SORT has no pattern for keys.
fn has_no_pattern(call: &[Argument<'_>]) -> bool {
    let is_plain = |value: &Argument<'_>| matches!(value, Argument::Literal(word) if !word.contains(&b'*'));
    ["by", "get"].into_iter().all(|word| {
        values_of(Keyword { word, ..table::SORT_STORE }, call)
            .is_some_and(|values| values.iter().all(is_plain))
    })
}

/// Whether the command `name` uses no other key than its first argument.
fn has_one_key(name: &[u8]) -> bool {
    table::find_called(name).is_some_and(|command| {
        matches!(command.keys, [KeySpec { begin: Begin::Index(1), find: Find::Range { last: 0, .. }, .. }])
            && matches!(command.run, Run::Data(_))
            && command.cross_core == CrossCore::Owner
            && command.name != "move"
    })
}

fn is_publish(name: &[u8]) -> bool {
    table::find_called(name).is_some_and(|command| matches!(command.run, Run::Server(ServerCommand::Publish)))
}

fn has_known_len(call: &[Argument<'_>]) -> bool {
    !matches!(call.last(), Some(Argument::Keys | Argument::Pairs | Argument::Unknowns))
}

/// The place of the argument after `keyword`, which is beyond the end if that is missing. `None` unless the text shows all
/// options up to there.
fn after_keyword(keyword: Keyword, call: &[Argument<'_>]) -> Option<usize> {
    let mut at = keyword.from;
    while let Some(option) = call.get(at) {
        let Argument::Literal(word) = option else { return None };
        let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
        if is(keyword.word) {
            return Some(at + 1);
        }
        at += 1 + keyword.values.iter().find(|(name, _)| is(name)).map_or(0, |(_, count)| *count);
    }
    has_known_len(call).then_some(at)
}

/// All values that a call gives to the option `keyword`, if the text shows all its options.
fn values_of<'a>(mut keyword: Keyword, call: &[Argument<'a>]) -> Option<Vec<Argument<'a>>> {
    let mut values = Vec::new();
    loop {
        let at = after_keyword(keyword, call)?;
        let Some(value) = call.get(at) else { return Some(values) };
        values.push(*value);
        keyword.from = at + 1;
    }
}

/// The first and the last place at which `spec` may find a key, and the distance between keys.
fn places(spec: &KeySpec, call: &[Argument<'_>]) -> Option<(usize, usize, usize)> {
    let begin = match spec.begin {
        Begin::Index(begin) => begin,
        Begin::Rest(keyword) => after_keyword(keyword, call)?,
        _ => return None,
    };
    match spec.find {
        Find::Range { step, limit: limit @ 2.., .. } if has_known_len(call) => {
            Some((begin, begin + (call.len().saturating_sub(begin) / limit).saturating_sub(1), step))
        }
        Find::Range { last: last @ ..0, step, .. } if has_known_len(call) => {
            Some((begin, call.len().saturating_sub(last.unsigned_abs() as usize), step))
        }
        Find::Range { last, step, .. } => {
            Some((begin, usize::try_from(last).map_or(usize::MAX, |last| begin + last), step))
        }
        Find::Count { count, first, step } => {
            let number = match call.get(begin + count) {
                Some(Argument::Integer(number)) => Some(*number),
                Some(Argument::Literal(text)) => resp::parse_integer(text).and_then(|n| n.try_into().ok()),
                _ => None,
            };
            let last = number.map_or(usize::MAX, |number| begin + first + number as usize * step - 1);
            Some((begin + first, last, step))
        }
        Find::Unknown => None,
    }
}

/// The arguments that `spec` may take for keys.
fn keys_of<'a>(spec: &KeySpec, call: &[Argument<'a>]) -> Vec<Argument<'a>> {
    if let Begin::Value(keyword, _) = spec.begin
        && let Some(values) = values_of(keyword, call)
    {
        return values;
    }
    let Some((first, end, step)) = places(spec, call) else { return vec![Argument::Unknown] };
    let is_in_step = |at: usize| at >= first && (at - first).is_multiple_of(step);
    let key_at = |at: usize| match call[at] {
        Argument::Pairs if step == 2 && is_in_step(at) => Some(Argument::Keys),
        several @ (Argument::Keys | Argument::Pairs | Argument::Unknowns) => Some(several),
        one => is_in_step(at).then_some(one),
    };
    (0..call.len()).take_while(|at| *at <= end).filter_map(key_at).collect()
}
