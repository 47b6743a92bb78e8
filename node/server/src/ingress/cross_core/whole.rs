//! Refuses a request that could be applied in part, although each of its commands is admitted.

use base::probe::{self, Mark};
use cluster::Owner;
use commands::table::{self, CommandRef, CrossCore, Lend};
use commands::{Args, CommandResult, Error};

use crate::client::transaction::Queued;
use crate::command::Demand;
use crate::core::Core;
use crate::mesh::sized_message::{Parcel, first_error};
use crate::process::CoreState;
use crate::route;
use crate::scripts::Reach;

const SEVERAL_SLOTS: Error = Error::new(
    "CROSSSLOT With synchronous-replication, a request can only write keys of the same slot. Declare its keys and \
     give them a hash tag, or set synchronous-replication-cross-slot",
);

const KEYS_ELSEWHERE: Error =
    Error::new("TRYAGAIN Script may access undeclared keys, and this process does not serve all slots");

const DATABASE_ELSEWHERE: Error = Error::new(
    "ERR this command needs all keys, but other processes of the cluster have some. Send it to the port of each master",
);

/// Checks a request of one command or script.
pub(super) fn check_command(core: &mut Core, command: CommandRef, args: &Args<'_>) -> CommandResult {
    check_databases(core, command)?;
    if command.is_script() {
        return check(core, |core| Reach::of_command(core, command, args));
    }
    // These write one key, or keys that do not depend on each other.
    let is_harmless = matches!(command.cross_core, CrossCore::Lend(Lend::FirstExisting | Lend::EachStream))
        || core.env.config().ringmaster.ingress_split_commands
            && matches!(command.cross_core, CrossCore::Split(split) if split.condition == table::Condition::None);
    if is_harmless || !command.has(table::WRITE) || !allows_one_slot(core) {
        return Ok(());
    }
    let reach = Reach::of_command(core, command, args);
    let first = reach.written_slots().next().flatten();
    if reach.written_slots().all(|slot| slot.is_some() && slot == first) {
        Ok(())
    } else {
        probe::mark(Mark::CommandOnSeveralSlotsIsRefused);
        Err(SEVERAL_SLOTS)
    }
}

/// Checks the commands of EXEC.
pub(super) fn check_queue(core: &mut Core, queue: &[Queued]) -> CommandResult {
    queue.iter().try_for_each(|queued| check_databases(core, queued.command))?;
    check(core, |core| Reach::of_queue(core, queue))
}

/// Refuses FLUSHALL, FLUSHDB and SWAPDB if the client takes the process for the whole server, and it is not.
#[inline]
fn check_databases(core: &mut Core, command: CommandRef) -> CommandResult {
    if !(command.is_on_all_keys() && command.has(table::WRITE) && core.env.is_standalone_for(true)) {
        return Ok(());
    }
    let lack_keys = core.visit_cores(&core.all_cores(), |core| {
        let cluster = &core.cluster;
        let leaves = |slot| cluster.migrating_to(slot).is_some_and(|to| !cluster.is_answered_in_process(to));
        lacks_slots(core) || cluster.has_open_slots() && cluster.myself().slots.iter().any(leaves)
    });
    if lack_keys.contains(&true) { Err(DATABASE_ELSEWHERE) } else { Ok(()) }
}

/// Whether the ingress acts as a standalone master, although other processes have slots. So it is for a moment while the
/// cores of a process fail over one by one.
fn lacks_slots(core: &Core) -> bool {
    let cluster = &core.cluster;
    core.env.is_standalone_for(true)
        && cluster.process_votes() < cluster.size()
        && !cluster.is_process_of_replicas()
}

fn check(core: &mut Core, reach: impl FnOnce(&mut Core) -> Reach) -> CommandResult {
    let lacks_slots = lacks_slots(core);
    let (allows_one_slot, may_move) =
        (allows_one_slot(core), core.env.process().any_core(CoreState::HoldsWrites));
    if !(lacks_slots || allows_one_slot || may_move) {
        return Ok(());
    }
    let reach = reach(core);
    if allows_one_slot && !keeps_to_one_slot(core, &reach) {
        probe::mark(Mark::TransactionOnSeveralSlotsIsRefused);
        return Err(SEVERAL_SLOTS);
    }
    // If that assumption turns out wrong, all cores must report it. The request begins again with the lock on them.
    if allows_one_slot && reach.is_assumed() && !core.coordinator.require_all() {
        return Err(route::TRY_AGAIN);
    }
    let is_in_process = |slot| match core.cluster.owner(slot) {
        Owner::Me => true,
        Owner::Node(node) => route::core_of_node(&core.cluster, node).is_some(),
        Owner::None => false,
    };
    if lacks_slots && !reach.undeclared_slots().all(|slot| slot.is_some_and(is_in_process)) {
        return Err(KEYS_ELSEWHERE);
    }
    if !may_move {
        return Ok(());
    }
    let cores = core.cores_of_transaction();
    let imports = core.visit_cores(&cores, |core| {
        let cluster = &core.cluster;
        let is_imported = |slot: &_| cluster.myself().is_master() && cluster.importing_from(*slot).is_some();
        Parcel::new(|| Vec::from_iter(cluster.open_slots().filter(is_imported)))
    });
    let imported = Vec::from_iter(imports.into_iter().flat_map(Parcel::open));
    first_error(
        core.visit_cores(&cores, |core| Parcel::new(|| reach.check_open_slots(&core.cluster, &imported))),
    )
}

/// Checks a command of a script against what was assumed of the script. If that was wrong after a write, the script goes
/// on: to stop it would do for certain what a failover might.
#[inline]
pub fn check_script_write(core: &mut Core, demand: Demand, args: &Args<'_>) -> CommandResult {
    check_databases(core, demand.command)?;
    if demand.command.has(table::WRITE) && allows_one_slot(core) {
        let reach = Reach::of_command(core, demand.command, args);
        match keeps_to_one_slot(core, &reach) {
            true => {}
            false if demand.may_refuse => return Err(SEVERAL_SLOTS),
            false if core.cluster.config().writes_across_cores => {}
            false => {
                runtime::log::warning!(
                    "A script has written outside the slot of its hash tag, so a failover could apply it in part. \
                     The state of synchronous-replication is now cross-slot."
                );
                core.visit_cores(&core.claimed_cores(), |core| core.cluster.note_write_across_cores());
            }
        }
    }
    Ok(())
}

/// Whether a failover must lose nothing, but could keep what a request has written on one core and not on another. The rule
/// goes by slots and not by cores, so that a request does not begin to fail when slots move.
#[inline]
fn allows_one_slot(core: &Core) -> bool {
    let config = &core.env.config().ringmaster;
    config.synchronous_replication
        && !config.synchronous_replication_cross_slot
        && core.env.process().core_count() > 1
        && core.env.process().any_core(CoreState::HasReplicas)
}

fn keeps_to_one_slot(core: &mut Core, reach: &Reach) -> bool {
    reach.written_slots().all(|slot| slot.is_some_and(|slot| core.coordinator.writes_only(slot)))
}
