//! The positions of a command's keys: key specifications, and how to find the keys with them.
//!
//! Source: "Command key specifications" of the command documentation.

use std::iter;

use crate::args::Args;
use crate::table::{Command, CrossCore, Lend};

/// How a command uses the keys of a specification, with the names of COMMAND INFO.
pub type KeyFlags = u16;
/// Reads and writes the value.
pub const RW: KeyFlags = 1 << 0;
/// Only reads the value.
pub const RO: KeyFlags = 1 << 1;
/// Overwrites the value.
pub const OW: KeyFlags = 1 << 2;
/// Removes the key.
pub const RM: KeyFlags = 1 << 3;
/// Returns or uses the value.
pub const ACCESS: KeyFlags = 1 << 4;
/// Changes the existing value.
pub const UPDATE: KeyFlags = 1 << 5;
/// Adds data without regard to the existing value.
pub const INSERT: KeyFlags = 1 << 6;
/// Deletes the key or parts of it by name, not by content.
pub const DELETE: KeyFlags = 1 << 7;
/// A channel instead of a key. It determines the slot in the same way.
pub const NOT_KEY: KeyFlags = 1 << 8;
/// The specification may not find all keys.
pub const INCOMPLETE: KeyFlags = 1 << 9;
/// The actual flags depend on the arguments; see [`Command::each_key_use`].
pub const VARIABLE: KeyFlags = 1 << 10;

/// The names of key flags, in the order of COMMAND INFO.
pub const KEY_FLAG_NAMES: &[(KeyFlags, &str)] = &[
    (RO, "RO"),
    (RW, "RW"),
    (OW, "OW"),
    (RM, "RM"),
    (ACCESS, "access"),
    (UPDATE, "update"),
    (INSERT, "insert"),
    (DELETE, "delete"),
    (NOT_KEY, "not_key"),
    (INCOMPLETE, "incomplete"),
    (VARIABLE, "variable_flags"),
];

/// Where the keys begin.
#[derive(Debug, Clone, Copy)]
pub enum Begin {
    /// At this argument.
    Index(usize),
    /// At this argument. If it is empty, the keys follow this option instead. COMMAND INFO reports `index`.
    IndexOrOption(usize, Keyword),
    /// At the value of this option, provided that it is the last of the listed options, which override each other.
    Value(Keyword, &'static [&'static str]),
    /// After this option, which must be the last one.
    Rest(Keyword),
    /// Not determined by the arguments.
    Unknown,
}

/// An option that precedes keys. It is searched for as the handler does it: values of other options are skipped,
/// because they may be equal to an option's name.
#[derive(Debug, Clone, Copy)]
pub struct Keyword {
    /// The name of the option.
    pub word: &'static str,
    /// The index at which options begin.
    pub from: usize,
    /// The options that have values, and the number of values.
    pub values: &'static [(&'static str, usize)],
    /// The index from which COMMAND INFO tells clients to search, backwards if negative. `None`: COMMAND INFO reports
    /// the position as unknown.
    pub shown_from: Option<i32>,
}

impl Keyword {
    /// The positions of all options in `args`.
    pub(super) fn options<'a>(&self, args: &'a Args<'_>) -> impl Iterator<Item = usize> + 'a {
        let values = self.values;
        let after = move |at: &usize| {
            let own = values.iter().find(|(name, _)| args.is(*at, name));
            Some(at + 1 + own.map_or(0, |(_, count)| *count))
        };
        iter::successors(Some(self.from), after).take_while(|at| *at < args.len())
    }

    /// The position of the first option with this name.
    fn first(&self, args: &Args<'_>) -> Option<usize> {
        self.options(args).find(|at| args.is(*at, self.word))
    }
}

/// How the keys follow the beginning.
#[derive(Debug, Clone, Copy)]
pub enum Find {
    /// Every `step`-th argument up to `last`, which is relative to the beginning, or to the end if negative. With a
    /// `limit` of 2 or more, only that fraction of the remaining arguments (2: the first half).
    Range {
        /// The last key.
        last: i32,
        /// Distance between keys.
        step: usize,
        /// See above.
        limit: usize,
    },
    /// The number of keys is at `count`, and the keys start at `first`. Both are relative to the beginning.
    Count {
        /// Position of the number of keys.
        count: usize,
        /// Position of the first key.
        first: usize,
        /// Distance between keys.
        step: usize,
    },
    /// Not determined by the arguments.
    Unknown,
}

/// One key specification.
#[derive(Debug, Clone, Copy)]
pub struct KeySpec {
    /// How the keys are used.
    pub flags: KeyFlags,
    /// Where they begin.
    pub begin: Begin,
    /// How they follow.
    pub find: Find,
}

/// One key, at `index`.
pub const fn one(index: usize, flags: KeyFlags) -> KeySpec {
    range(index, 0, 1, flags)
}

/// Every `step`-th key from `index` to `last`, which is relative to `index`, or to the end if negative.
pub const fn range(index: usize, last: i32, step: usize, flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Index(index), find: Find::Range { last, step, limit: 0 } }
}

/// A number of keys at `index`, followed by the keys.
pub const fn counted(index: usize, flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Index(index), find: Find::Count { count: 0, first: 1, step: 1 } }
}

/// The value of the option `keyword`, if it is the last one given of the options in `same`.
pub const fn value(keyword: Keyword, same: &'static [&'static str], flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Value(keyword, same), find: Find::Range { last: 0, step: 1, limit: 0 } }
}

/// One key at `index`. If that argument is empty, the keys follow `keyword`.
pub const fn unless(index: usize, keyword: Keyword, flags: KeyFlags) -> KeySpec {
    KeySpec {
        flags,
        begin: Begin::IndexOrOption(index, keyword),
        find: Find::Range { last: 0, step: 1, limit: 0 },
    }
}

/// All arguments after `keyword`.
pub const fn rest(keyword: Keyword, flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Rest(keyword), find: Find::Range { last: -1, step: 1, limit: 0 } }
}

/// The first half of the arguments after `keyword`.
pub const fn half(keyword: Keyword, flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Rest(keyword), find: Find::Range { last: -1, step: 1, limit: 2 } }
}

/// Keys whose names depend on data that the command reads.
pub const fn unknown(flags: KeyFlags) -> KeySpec {
    KeySpec { flags, begin: Begin::Unknown, find: Find::Unknown }
}

/// Why the keys of a command could not be determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyError {
    /// The number of keys is not a valid number, or exceeds the number of arguments.
    BadCount,
}

impl KeySpec {
    /// Calls `each` with the index of every key.
    pub fn each(&self, args: &Args<'_>, each: &mut dyn FnMut(usize)) -> Result<(), KeyError> {
        let Some(begin) = self.begin(args) else { return Ok(()) };
        let count = args.len();
        match self.find {
            Find::Range { last, step, limit } => {
                let last = match usize::try_from(last) {
                    Ok(offset) => begin + offset,
                    Err(_) if limit > 1 => begin + (count - begin) / limit - usize::from(count > begin),
                    Err(_) => count.saturating_sub(last.unsigned_abs() as usize),
                };
                (begin..=last.min(count - 1)).step_by(step).for_each(each);
            }
            Find::Count { count: at, first, step } => {
                let number = args.get(begin + at).and_then(|arg| resp::parse_integer(arg));
                let number = number.and_then(|n| usize::try_from(n).ok()).ok_or(KeyError::BadCount)?;
                let room = count.saturating_sub(begin + first);
                if number > room.div_ceil(step) {
                    return Err(KeyError::BadCount);
                }
                (0..number).for_each(|i| each(begin + first + i * step));
            }
            Find::Unknown => {}
        }
        Ok(())
    }

    fn begin(&self, args: &Args<'_>) -> Option<usize> {
        match self.begin {
            Begin::Index(index) => (index < args.len()).then_some(index),
            Begin::IndexOrOption(index, keyword) => {
                let is_elsewhere = args.get(index)?.is_empty() && keyword.first(args).is_some();
                (!is_elsewhere).then_some(index)
            }
            Begin::Value(keyword, same) => {
                let is_same = |at: &usize| at + 1 < args.len() && same.iter().any(|word| args.is(*at, word));
                let last = keyword.options(args).filter(is_same).last()?;
                args.is(last, keyword.word).then_some(last + 1)
            }
            Begin::Rest(keyword) => keyword.first(args).map(|at| at + 1).filter(|at| *at < args.len()),
            Begin::Unknown => None,
        }
    }
}

impl Command {
    /// Calls `each` with the index of every key and shard channel, in the order of the specifications.
    pub fn each_key(&self, args: &Args<'_>, each: &mut dyn FnMut(usize)) -> Result<(), KeyError> {
        self.keys.iter().try_for_each(|spec| spec.each(args, each))
    }

    /// Calls `each` with the index of every key and how the command uses it with these arguments.
    pub fn each_key_use(
        &self,
        args: &Args<'_>,
        each: &mut dyn FnMut(usize, KeyFlags),
    ) -> Result<(), KeyError> {
        self.keys.iter().filter(|spec| spec.flags & NOT_KEY == 0).try_for_each(|spec| {
            let flags = self.use_of(spec, args);
            spec.each(args, &mut |index| each(index, flags))
        })
    }

    /// Fast path for commands with a single key at a fixed position, which are most of the traffic. Returns the index
    /// of the key and how the command uses it with these arguments.
    #[inline]
    pub fn single_key(&self, args: &Args<'_>) -> Option<(usize, KeyFlags)> {
        let [spec] = self.keys else { return None };
        match (spec.begin, spec.find) {
            (Begin::Index(index), Find::Range { last: 0, .. })
                if index < args.len() && spec.flags & NOT_KEY == 0 =>
            {
                Some((index, self.use_of(spec, args)))
            }
            _ => None,
        }
    }

    #[inline]
    fn use_of(&self, spec: &KeySpec, args: &Args<'_>) -> KeyFlags {
        if spec.flags & VARIABLE != 0 { self.flags_in_use(args) } else { spec.flags }
    }

    /// Like [`Command::each_key`], but only for keys that the command may create, change or delete.
    pub fn each_written_key(&self, args: &Args<'_>, each: &mut dyn FnMut(usize)) -> Result<(), KeyError> {
        self.each_key_use(args, &mut |index, flags| {
            if self.changes_key(flags) {
                each(index);
            }
        })
    }

    /// Whether it may change a key that it uses with these flags.
    pub fn changes_key(&self, flags: KeyFlags) -> bool {
        // XREADGROUP changes its groups, although it needs only the permission to read.
        flags & (RW | OW | RM) != 0 || self.cross_core == CrossCore::Lend(Lend::EachStream)
    }

    /// The flags of a command whose key usage depends on its other arguments.
    fn flags_in_use(&self, args: &Args<'_>) -> KeyFlags {
        let reads_only = match self.name {
            "set" if (3..args.len()).any(|i| args.is(i, "get")) => false,
            "set" => return OW | UPDATE,
            "bitfield" => bitfield_reads_only(args),
            _ => false,
        };
        if reads_only { RO | ACCESS } else { RW | ACCESS | UPDATE }
    }

    /// Whether the command reads keys that are not among its arguments (SORT's BY and GET).
    pub fn reads_unnamed_keys(&self) -> bool {
        self.keys.iter().any(|spec| matches!(spec.begin, Begin::Unknown))
    }

    /// First key, last key and step for COMMAND INFO. They describe a simple range from a fixed index; all are 0 if
    /// there is none.
    pub fn key_range(&self) -> (i64, i64, i64) {
        let mut whole: Option<(i64, i64, i64)> = None;
        for spec in self.keys {
            let (
                Begin::Index(index) | Begin::IndexOrOption(index, _),
                Find::Range { last, step, limit: 0 | 1 },
            ) = (spec.begin, spec.find)
            else {
                continue;
            };
            let first = index as i64;
            let last = if last >= 0 { first + i64::from(last) } else { i64::from(last) };
            let step = step as i64;
            whole = Some(match whole {
                None => (first, last, step),
                // The range continues where the previous one ended, as for the second key of BITOP or SMOVE.
                Some((f, l, _)) if f < first => (f, if last < 0 { last } else { l.max(last) }, step),
                Some(other) => other,
            });
        }
        whole.unwrap_or((0, 0, 0))
    }
}

/// Whether all operations of BITFIELD are GET. Invalid arguments count as writes.
fn bitfield_reads_only(args: &Args<'_>) -> bool {
    let mut at = 2;
    while at < args.len() {
        let values = match () {
            () if args.is(at, "get") => 2,
            () if args.is(at, "overflow") => 1,
            () => return false,
        };
        if at + values >= args.len() {
            return false;
        }
        at += 1 + values;
    }
    true
}

/// The first key of a command whose keys begin at a fixed index, for prefetching. Their number is not checked.
#[inline]
pub fn first_key<'a>(command: &Command, words: &[&'a [u8]]) -> Option<&'a [u8]> {
    match command.keys {
        [KeySpec { begin: Begin::Index(index), find: Find::Range { .. }, .. }, ..] => {
            words.get(*index).copied()
        }
        [KeySpec { begin: Begin::Index(index), find: Find::Count { first, .. }, .. }, ..] => {
            words.get(index + first).copied()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::CommandRef;

    fn keys(spec: KeySpec, line: &str) -> Result<Vec<usize>, KeyError> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut found = Vec::new();
        spec.each(&Args::new(&words), &mut |i| found.push(i)).map(|()| found)
    }

    #[test]
    fn finds_keys() {
        assert_eq!(keys(one(1, RO), "get k"), Ok(vec![1]));
        assert_eq!(keys(range(1, -1, 2, OW), "mset a 1 b 2"), Ok(vec![1, 3]));
        assert_eq!(keys(range(1, -2, 1, RW), "blpop a b 0"), Ok(vec![1, 2]));
        assert_eq!(keys(counted(1, RO), "sintercard 2 a b limit 1"), Ok(vec![2, 3]));
        assert_eq!(keys(counted(1, RO), "sintercard 9 a"), Err(KeyError::BadCount));
        assert_eq!(keys(counted(1, RO), "sintercard x a"), Err(KeyError::BadCount));
    }

    /// The keys of a command line.
    fn named(line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (args, mut keys) = (Args::new(&words), Vec::new());
        let found = CommandRef::resolve(&args).unwrap();
        found.command.each_key(&args, &mut |i| keys.push(line.split(' ').nth(i).unwrap())).unwrap();
        keys.join(" ")
    }

    #[test]
    fn keys_behind_options() {
        let cases = [
            ("sort k store d", "k d"),
            ("sort k limit 0 store store a store b desc", "k b"),
            ("sort k store d by store xx", "k d"),
            ("sort k store by store d", "k d"),
            ("sort k store", "k"),
            ("georadius k 1 1 1 km store a storedist b", "k b"),
            ("georadius k 1 1 1 km storedist store store a asc", "k a"),
            ("georadiusbymember store store 1 km store store", "store store"),
            ("xread streams a b 0 0", "a b"),
            ("xread count streams block streams streams a 0", "a"),
            ("xreadgroup group streams streams count 1 streams a streams > >", "a streams"),
            ("xreadgroup count 1 group streams c streams a >", "a"),
            ("migrate h 1 k 0 5", "k"),
            ("migrate h 1  0 5", ""),
            ("migrate h 1  0 5 copy keys a keys b", "a keys b"),
            ("migrate h 1  0 5 auth keys keys a", "a"),
            ("migrate h 1 k 0 5 auth keys", "k"),
        ];
        for (line, expected) in cases {
            assert_eq!(named(line), expected, "{line}");
        }
    }
}
