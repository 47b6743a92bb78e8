//! Which acknowledged writes a group may have lost.

use base::probe::Mark;

use super::ledger::Transaction;
use crate::server::history::{End, Ending};
use crate::server::requests::judge;
use crate::server::tally::{Exception, NO_MEMBER_SURVIVES, NOT_REPLICATED, NOT_SYNCED, SEVERAL_FAULTS};
use crate::server::world::World;

/// Why what a transaction has written or read may be gone.
pub fn loss(world: &World, one: &Transaction) -> Option<Exception> {
    let setup = &world.setup;
    if setup.is_synchronous {
        return NO_MEMBER_SURVIVES.when(world.group.loss.get().is_some_and(|tick| one.sent.tick < tick));
    }
    judge(world, |judge| {
        let is_later = |end: &&End| end.down.from >= one.sent.time;
        let ends_of_masters = world.group.ends_of_masters.borrow();
        let of_masters = ends_of_masters.iter().map(|at| &judge.history.ends[*at]).filter(is_later);
        let crashes = Vec::from_iter(of_masters.filter(|end| !judge.has_stored_all(end)));
        if crashes.is_empty() && !kernel::has_counted(Mark::FailedMasterIsReplaced.name()) {
            return None;
        }
        let has_ended =
            |machine| judge.history.ends.iter().filter(is_later).any(|end| end.machine == machine);
        // A master resumes with its AOF, even if the replicas have more.
        let is_cut_short = setup.appendonly && crashes.iter().any(|end| end.how == Ending::PowerCut);
        (NOT_REPLICATED.when(!one.is_on_all_members))
            .or(SEVERAL_FAULTS.when(setup.members_with_data().all(has_ended)))
            .or(NOT_SYNCED.when(is_cut_short && !setup.syncs_always))
    })
}
