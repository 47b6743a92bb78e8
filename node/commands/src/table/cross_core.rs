//! What a command does on the ingress, the port on which the cores of a process act as one server.

use crate::args::Args;
use crate::table::{BLOCKING, Command, DENYOOM, Group, SORT_STORE, WRITE};

/// How a command runs on the ingress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrossCore {
    /// It has one key, and runs on the core that owns it.
    Owner,
    /// It runs on the core of its client.
    Local,
    /// It acts on a single node, and is meant for the port of that core.
    OwnPort,
    /// MIGRATE: it runs once for each slot of its keys, and not at one moment.
    EachSlot,
    /// It treats each key alike, so each core runs it on its own keys.
    Split(Split),
    /// It runs on one core, to which the others lend their keys.
    Lend(Lend),
    /// It covers whole databases, and runs on all cores at one moment.
    Database(Merge),
    /// SCAN: it has one cursor for all cores.
    Scan,
    /// A script or function, which may use any key.
    Script,
    /// EXEC: it runs wherever the queued commands do.
    Exec,
    /// WATCH: each key is watched on its own core.
    Watch,
    /// It runs on all cores, and their replies are merged.
    AllCores(Merge, Rules),
    /// All cores collect data, from which one reply is written.
    Report(Rules),
    /// A report, or with RESET as its only argument a command for all cores.
    ReportOrReset,
    /// It runs on the core that owns the slot whose number is the argument at this index.
    SlotOwner(usize),
    /// It runs once, while all cores are held.
    Exclusive,
    /// It has a part on each core of the cluster. Only within a transaction or a script are all cores held.
    Search,
    /// Like [`CrossCore::Exclusive`] if one of these options follows its first argument, else like [`CrossCore::Local`].
    ExclusiveWith(&'static [&'static str]),
    /// DEBUG: the server has a table of its subcommands.
    BySubcommand,
}

/// How a command is cut into a piece for each core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Split {
    /// The index of the first key. If it is 2, the number of keys precedes it.
    pub first: usize,
    /// The number of arguments for each key, including the key.
    pub width: usize,
    /// How the replies of the pieces become one.
    pub reply: SplitReply,
    /// What must hold for all keys before any piece runs.
    pub condition: Condition,
}

impl Split {
    /// As MGET.
    pub(super) const VALUES: Split =
        Split { first: 1, width: 1, reply: SplitReply::Values, condition: Condition::None };
    /// As DEL.
    pub(super) const COUNT: Split = Split { reply: SplitReply::Sum, ..Split::VALUES };
    /// As MSET.
    pub(super) const PAIRS: Split = Split { width: 2, reply: SplitReply::Same, ..Split::VALUES };
}

/// The reply of a command that is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SplitReply {
    /// An array with an element for each key.
    Values,
    /// The sum of the pieces.
    Sum,
    /// That of any piece, since all reply alike.
    Same,
}

/// The condition of a command that is split.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    /// There is none, so the pieces do not depend on each other.
    None,
    /// None of the keys exists.
    NoKeyExists,
    /// That of the option NX or XX, if one follows the keys.
    ByOption,
    /// Each value can be stored at its path (JSON.MSET).
    Assignable,
}

/// What a command that borrows keys writes. It runs on the core of that key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lend {
    /// At most one key, which its key specifications name.
    Destination,
    /// The same, and it also reads the keys that its patterns match (SORT).
    Patterns,
    /// The first of its keys that exists.
    FirstExisting,
    /// Its last key. Its handler leaves the change of a lent source key to the owner.
    Move,
    /// Each of its streams. It is checked with lent keys, and then reads each stream on its own core.
    EachStream,
}

/// How the replies of all cores become one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Merge {
    /// `+OK` if all succeed.
    Ok,
    /// Any one, if all succeed.
    Any,
    /// A random one of those that are not null.
    Random,
    /// The first that is not an error.
    FirstSuccess,
    /// The sum.
    Sum,
    /// The minimum: the process is as far as its slowest core.
    Min,
    /// The greatest.
    Max,
    /// The arrays, concatenated.
    Join,
    /// The same, up to the number of elements that the argument at this index gives.
    JoinUpTo(usize),
    /// The union of the arrays.
    Union,
    /// The size of that union.
    CountUnion,
    /// The sum for each name.
    SumPairs,
    /// CLIENT KILL: with an address the first success, with filters the sum.
    Killed,
    /// SCRIPT EXISTS: whether each script can run.
    Loaded,
}

/// Further rules for a command that runs on all cores.
pub type Rules = u8;
/// It runs on all cores at one moment, or is refused on all.
pub const ATOMIC: Rules = 1 << 0;
/// It counts keys, so it is [`ATOMIC`] while some may be on their way from one core to another.
pub const COUNTS_KEYS: Rules = 1 << 1;
/// It begins a snapshot, which must have each key on exactly one core.
pub const SNAPSHOT: Rules = 1 << 2;
/// Within a cross-core transaction it runs on the client's core only, and reaches the others by a message of its own.
pub const LOCAL_IN_TRANSACTION: Rules = 1 << 3;
/// It runs after the earlier commands of its client have run on their cores.
pub const AFTER_EARLIER: Rules = 1 << 4;
/// The later commands of its client wait for its reply.
pub const BEFORE_LATER: Rules = 1 << 5;
/// Its effect on the client's core cannot be taken back, and it uses no keys. So no other core refuses it.
pub const DECIDED_BY_FIRST: Rules = 1 << 6;
/// It has changed the other cores already, so one that is busy with a script runs it afterwards instead of refusing it.
pub const AFTER_SCRIPT: Rules = 1 << 7;

impl Command {
    /// Whether the command runs on all cores under this rule.
    #[inline]
    pub fn has_rule(&self, rule: Rules) -> bool {
        matches!(self.cross_core, CrossCore::AllCores(_, rules) | CrossCore::Report(rules) if rules & rule != 0)
    }

    /// Whether the command runs a script or a function.
    #[inline]
    pub fn is_script(&self) -> bool {
        matches!(self.cross_core, CrossCore::Script)
    }

    /// Whether it may give a key something for which clients block.
    #[inline]
    pub fn may_fill(&self) -> bool {
        match self.group {
            Group::List | Group::SortedSet | Group::Geo => self.has(DENYOOM),
            Group::Stream => self.has(WRITE),
            Group::Generic => {
                self.has(DENYOOM) || self.cross_core == CrossCore::Lend(Lend::Move) || self.name == "move"
            }
            _ => self.is_script(),
        }
    }

    /// Whether the command is about all keys of a database.
    #[inline]
    pub fn is_on_all_keys(&self) -> bool {
        matches!(self.cross_core, CrossCore::Database(_) | CrossCore::Scan)
    }

    /// Whether the command is about search indexes. It needs all cores on any port.
    #[inline]
    pub fn is_search(&self) -> bool {
        self.group == Group::Search
    }

    /// Whether the command changes the function libraries or the search indexes of the process, on any port.
    #[inline]
    pub fn is_definition(&self) -> bool {
        matches!(self.cross_core, CrossCore::Exclusive)
            && self.has(WRITE)
            && matches!(self.group, Group::Search | Group::Scripting)
    }

    /// Whether this call may read keys that it does not name: SORT with BY or GET.
    #[inline]
    pub fn has_patterns(&self, args: &Args<'_>) -> bool {
        matches!(self.cross_core, CrossCore::Lend(Lend::Patterns))
            && SORT_STORE.options(args).any(|at| {
                (args.is(at, "by") || args.is(at, "get"))
                    && args.get(at + 1).is_some_and(|word| word.contains(&b'*'))
            })
    }

    /// Whether this call may wait for a key. The commands of streams do so only with BLOCK.
    #[inline]
    pub fn may_block(&self, args: &Args<'_>) -> bool {
        self.has(BLOCKING) && (self.group != Group::Stream || (1..args.len()).any(|at| args.is(at, "block")))
    }

    /// Whether this call of a server command needs all cores at one moment.
    pub fn holds_all_cores(&self, args: &Args<'_>) -> bool {
        match self.cross_core {
            CrossCore::Exclusive | CrossCore::Search => true,
            CrossCore::ExclusiveWith(options) => {
                (3..args.len()).any(|at| options.iter().any(|option| args.is(at, option)))
            }
            _ => self.has_rule(ATOMIC),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::keys::RO;
    use crate::table::{Find, Run, all};

    fn rows() -> impl Iterator<Item = &'static Command> {
        all()
            .flat_map(|row| row.subcommands.iter().chain([row]))
            .filter(|row| !matches!(row.run, Run::Container))
    }

    fn has_one_key(row: &Command) -> bool {
        matches!(row.keys, [spec] if matches!(spec.find, Find::Range { last: 0, .. }))
    }

    #[test]
    fn only_a_data_command_with_one_key_keeps_the_default() {
        for row in rows() {
            let is_plain = matches!(row.run, Run::Data(_)) && has_one_key(row);
            assert_eq!(row.cross_core == CrossCore::Owner, is_plain, "{}: {}", row.name, row.summary);
        }
    }

    #[test]
    fn each_entry_fits_the_keys_and_the_handler_of_its_row() {
        for row in rows() {
            let is_data = matches!(row.run, Run::Data(_));
            let fits = match row.cross_core {
                CrossCore::Owner | CrossCore::Lend(_) => is_data && !row.keys.is_empty(),
                CrossCore::Split(Split { width, .. }) => {
                    let [spec] = row.keys else { panic!("{} has one range of keys", row.name) };
                    is_data
                        && matches!(spec.find, Find::Range { step, .. } | Find::Count { step, .. } if step == width)
                }
                CrossCore::Database(_) | CrossCore::Scan => is_data && row.keys.is_empty(),
                CrossCore::Local => !is_data || row.keys.is_empty() && !row.has(WRITE),
                _ => !is_data,
            };
            assert!(fits, "{}: {}", row.name, row.summary);
            let has_patterns = row.cross_core == CrossCore::Lend(Lend::Patterns);
            assert_eq!(row.reads_unnamed_keys(), has_patterns, "{}", row.name);
        }
    }

    #[test]
    fn a_command_that_writes_several_named_keys_says_how() {
        for row in rows().filter(|row| row.has(WRITE) && row.cross_core == CrossCore::Lend(Lend::Destination))
        {
            let mut written = row.keys.iter().filter(|spec| spec.flags & RO == 0);
            assert!(written.all(|spec| matches!(spec.find, Find::Range { last: 0, .. })), "{}", row.name);
        }
    }
}
