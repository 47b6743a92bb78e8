//! The databases that a selector allows: the rules `alldbs`, `resetdbs` and `db=0,1` of Valkey 9.1.

use std::collections::BTreeSet;

use commands::Args;
use commands::table::{self, Command, Reach};
use resp::parse_integer;

use crate::rule::RuleError;

/// Parses the numbers after `db=`.
pub fn parse(list: &[u8]) -> Result<BTreeSet<u32>, RuleError> {
    let number = |word| match parse_integer(word).map(i32::try_from) {
        Some(Ok(number @ 0..)) => Ok(number.unsigned_abs()),
        Some(_) => Err(RuleError::DatabaseOutOfRange),
        None => Err(RuleError::Syntax),
    };
    list.split(|byte| *byte == b',').map(number).collect()
}

/// The index of the argument that names a database which is not `allowed`, or 0 if the command works on such a
/// database without naming it.
pub fn denied(allowed: &BTreeSet<u32>, selected: u32, command: &Command, args: &Args<'_>) -> Option<usize> {
    // What is no number of a database is left to the command, which refuses it.
    let is_denied = |at: &usize| {
        let number = parse_integer(args[*at]).and_then(|number| u32::try_from(number).ok());
        number.is_some_and(|number| !allowed.contains(&number))
    };
    let in_selected = (!allowed.contains(&selected)).then_some(0);
    match command.reach {
        Reach::Implied => {
            let has_keys = command.keys.iter().any(|spec| spec.flags & table::NOT_KEY == 0);
            in_selected.filter(|_| has_keys || command.acl & table::KEYSPACE != 0)
        }
        Reach::Selected => in_selected,
        Reach::Named => (1..args.len()).find(is_denied),
        Reach::AlsoAt(at) => (at..args.len()).find(is_denied).or(in_selected),
        Reach::AlsoAfter(option) => {
            (4..args.len()).filter(|at| args.is(at - 1, option)).find(is_denied).or(in_selected)
        }
        Reach::All => Some(0),
        Reach::Index(_) => (!allowed.contains(&0)).then_some(0),
    }
}
