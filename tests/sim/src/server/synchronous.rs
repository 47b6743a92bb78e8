//! Runs with `synchronous-replication`: when its guarantee is in force, and what it promises then.
//!
//! A write may be lost only if no member of the in-sync set has survived with it. A member survives if its process keeps
//! running, or if it has `appendfsync always` and keeps its disk.

use std::time::Duration;

use kernel::Process;

use super::checks::{HEALS, Judge, Unmet};
use super::history::{Aof, End, Ending};
use super::operator::POLL;
use super::rest::answer;
use super::tally::{Exception, FORCED, NO_MEMBER_SURVIVES};
use super::topology::{View, survey};
use super::world::World;

/// Whether the logs of the processes of a machine end with a master that has no replica in sync.
pub fn has_lone_master(processes: &[Process], cores: usize) -> bool {
    let log: Vec<String> = processes.iter().flat_map(|process| process.log()).collect();
    (0..cores).any(|core| {
        let lines = log.iter().filter(|line| cores == 1 || line.contains(&format!("[core {core}]")));
        let changes = ["No replica is in sync", "The in-sync replicas are now", "Connecting to PRIMARY"];
        lines.filter_map(|line| changes.iter().position(|change| line.contains(change))).next_back()
            == Some(0)
    })
}

/// Whether a script was sent that leaves the slot of its declared key. The server then reports that state.
fn has_hidden_cross_slot_write(world: &World) -> bool {
    let books = world.books.borrow();
    books
        .writes
        .iter()
        .any(|write| write.hides_keys && write.is_to_ingress && books.records[write.record].crosses_slots())
}

/// Checks that all replicas are in the sets of their masters, and know it.
pub async fn all_are_in_sync(world: &'static World, views: &[View]) -> Result<(), Unmet> {
    for view in views {
        // Until a failover is known to both, a shard has two masters, and neither has a replica.
        let is_rival = |other: &&View| {
            other.node != view.node && other.myself.slots.iter().any(|(first, _)| view.owns(*first))
        };
        if let Some(rival) = views.iter().find(is_rival) {
            return Err((HEALS, format!("{} and {} claim the same slots", view.node, rival.node)));
        }
        let master = view.myself.master.as_ref().unwrap_or(&view.myself.id);
        let replicas = views.iter().filter(|other| other.myself.master.as_ref() == Some(master));
        let is_spread =
            !view.is_master() || replicas.clone().any(|other| other.node.machine != view.node.machine);
        let (info, replicas) = (answer(world, view.node, "CLUSTER INFO").await?, replicas.count());
        let found = (info.field("cluster_synchronous_replication"), info.number("cluster_in_sync_replicas"));
        let is_right = match found.0 {
            "ok" => is_spread,
            "cross-slot" => {
                is_spread && (world.setup.allows_cross_slot || has_hidden_cross_slot_write(world))
            }
            "no-replica" => !is_spread,
            _ => false,
        };
        if replicas > 0 && !(is_right && found.1 == replicas as i64) {
            return Err((
                HEALS,
                format!("{} reports {found:?} for a shard with {replicas} replicas", view.node),
            ));
        }
    }
    Ok(())
}

/// After the end of a process: notes when every shard has all its copies again.
pub async fn watch_recovery(world: &'static World) {
    let (ends, began) = (world.history.borrow().ends.len(), kernel::now());
    while world.history.borrow().ends.len() == ends {
        kernel::sleep(4 * POLL).await;
        let views = survey(world, 0).await;
        if views.len() == world.cores().len() && all_are_in_sync(world, &views).await.is_ok() {
            let history = &mut *world.history.borrow_mut();
            // A rest may have cleared the history meanwhile, so its first ends can be later ones.
            let seen = history.ends.iter().take(ends).filter(|end| end.down.from <= began).count();
            history.recovered_ends = history.recovered_ends.max(seen);
            return;
        }
    }
}

impl Judge<'_> {
    /// Whether a process has lost its place in the in-sync sets by its end.
    fn loses_membership(&self, end: &End) -> bool {
        let is_synced =
            end.files.aof == Aof::On && self.setup.syncs_always && end.files.failing_since.is_none();
        !is_synced || end.how == Ending::LostDisk
    }

    /// Why data that was replicated synchronously may be gone. It was there at the time `since`, and `lacks` tells whether
    /// the files of a process may lack it.
    pub fn loss_of_last_copy(&self, since: Duration, lacks: impl Fn(&End) -> bool) -> Option<Exception> {
        let is_forced =
            |process: &Process| process.log().iter().any(|line| line.contains("Taking over by force"));
        // FORCE is entered as an outage.
        let is_near = self.history.outages.iter().any(|span| since <= span.until + self.time_to_settle());
        if self.history.has_forced_failovers && is_near && self.history.processes.iter().any(is_forced) {
            return Some(FORCED);
        }
        let ends = &self.history.ends;
        let takes_last_copy = |(index, end): (usize, &End)| {
            let overlapping = ends[end.recovered_ends..index].iter();
            let others = overlapping.filter(|other| self.loses_membership(other));
            let together = || others.clone().chain([end]);
            // With two replicas, this asks for less than the manual promises.
            let is_last = end.has_lone_master || others.clone().any(|other| other.machine != end.machine);
            is_last && self.loses_membership(end) && since <= end.down.until && together().any(&lacks)
        };
        ends.iter().enumerate().any(takes_last_copy).then_some(NO_MEMBER_SURVIVES)
    }
}
