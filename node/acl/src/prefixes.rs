//! Permissions for the keys of a search index, which are known only by their prefixes.

use commands::Args;
use commands::table::CommandRef;

use crate::pattern::{READ, WRITE};
use crate::user::User;

/// What a command needs of the keys with some prefixes.
#[derive(Debug, Clone, Copy)]
pub enum Need {
    /// To read some of them.
    ReadSome,
    /// To read all of them.
    ReadAll,
    /// To write all of them.
    WriteAll,
}

impl User {
    /// Whether one selector allows both the command and what it needs of the keys of database 0 with these prefixes.
    pub fn may_use_prefixes(
        &self,
        found: &CommandRef,
        args: &Args<'_>,
        prefixes: &[Vec<u8>],
        need: Need,
    ) -> bool {
        self.selectors().filter(|selector| selector.check(0, found, args).is_ok()).any(|selector| {
            let all = |access| {
                prefixes
                    .iter()
                    .all(|prefix| selector.has_key_pattern(access, |it| it.matches_all_with(prefix)))
            };
            match need {
                Need::ReadSome => prefixes
                    .iter()
                    .any(|prefix| selector.has_key_pattern(READ, |it| it.may_match_some_with(prefix))),
                Need::ReadAll => all(READ),
                Need::WriteAll => all(WRITE),
            }
        })
    }
}
