//! Applies the key rules of a user to the indexes that a command names, as its row says.
//!
//! The other rules are checked when a command is admitted. These wait until it runs, because an earlier command of the
//! same transaction may define the index.

use ::acl::{Denial, Need, Reason, User};
use ::search::{Definition, Indexes};
use commands::Args;
use commands::table::{CommandRef, IndexUse, Reach, WRITE};

use crate::client::call::Call;
use crate::core::Core;

/// Checks a command against the indexes of one core.
pub fn check(indexes: &Indexes, user: &User, command: CommandRef, args: &Args<'_>) -> Result<(), Denial> {
    let permit = |index, prefixes: &[Vec<u8>], need| {
        user.may_use_prefixes(&command, args, prefixes, need)
            .then_some(())
            .ok_or(Denial { reason: Reason::Key, index })
    };
    let change = |at: usize| permit(at, &indexes.prefixes_of(args[at]), Need::WriteAll);
    let Reach::Index(usage) = command.reach else { return Ok(()) };
    // An unknown index and a malformed definition are left to the command, which refuses them.
    match usage {
        IndexUse::Filters => Ok(()),
        IndexUse::Describes => indexes
            .get(args[1])
            .map_or(Ok(()), |index| permit(1, &index.definition().prefixes, Need::ReadSome)),
        IndexUse::Changes(count) => (1..=count).try_for_each(change),
        IndexUse::Creates => {
            change(1)?;
            Definition::parse_new(args).map_or(Ok(()), |new| permit(1, &new.prefixes, Need::WriteAll))
        }
    }
}

/// Whether `user` may run the parts of a command on this index.
pub(super) fn permits(user: &User, command: CommandRef, args: &Args<'_>, index: &Definition) -> bool {
    match command.reach {
        Reach::Index(IndexUse::Filters) => user.check(&command, args).is_ok(),
        Reach::Index(IndexUse::Describes) => {
            user.may_use_prefixes(&command, args, &index.prefixes, Need::ReadSome)
        }
        _ => user.may_use_prefixes(&command, args, &index.prefixes, Need::WriteAll),
    }
}

/// The patterns of the documents that count for `user`; `None` if all do.
pub(super) fn readable(
    user: &User,
    command: CommandRef,
    args: &Args<'_>,
    index: &Definition,
) -> Option<Vec<Vec<u8>>> {
    let has_all = command.has(WRITE) || user.may_use_prefixes(&command, args, &index.prefixes, Need::ReadAll);
    (!has_all).then(|| user.readable_patterns(&command, args))
}

/// Checks a call against the definitions that it will meet.
pub fn find_denial(core: &mut Core, call: &Call<'_>) -> Option<Denial> {
    if !matches!(call.command.reach, Reach::Index(usage) if usage != IndexUse::Filters)
        || call.client.may_run_everything()
    {
        return None;
    }
    if call.command.is_definition() {
        crate::definitions::indexes::conform(core);
    }
    check(core.data.indexes(), call.client.user(), call.command, call.args).err()
}
