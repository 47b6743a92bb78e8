//! Refuses a request that could be applied in part, although each of its commands is admitted.

use base::probe::{self, Mark};
use commands::table::{self, CommandRef, CrossCore, Lend};
use commands::{Args, CommandResult, Error};

use crate::client::transaction::Queued;
use crate::cluster_node::{HasCluster, route};
use crate::command::Demand;
use crate::ingress::cross_core::LocateKeys;
use crate::mesh::sized_message::Parcel;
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
pub(super) fn check_command(
    host: &mut impl LocateKeys,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    check_databases(host, command)?;
    if command.is_script() {
        return check(host, |host| Reach::of_command(host, command, args));
    }
    // These write one key, or keys that do not depend on each other.
    let is_harmless = matches!(command.cross_core, CrossCore::Lend(Lend::FirstExisting | Lend::EachStream))
        || host.env().config().ringmaster.ingress_split_commands
            && matches!(command.cross_core, CrossCore::Split(split) if split.condition == table::Condition::None);
    if is_harmless || !command.has(table::WRITE) || !allows_one_slot(host) {
        return Ok(());
    }
    let reach = Reach::of_command(host, command, args);
    let first = reach.written_slots().next().flatten();
    if reach.written_slots().all(|slot| slot.is_some() && slot == first) {
        Ok(())
    } else {
        probe::mark(Mark::CommandOnSeveralSlotsIsRefused);
        Err(SEVERAL_SLOTS)
    }
}

/// Checks the commands of EXEC.
pub(super) fn check_queue(host: &mut impl LocateKeys, queue: &[Queued]) -> CommandResult {
    queue.iter().try_for_each(|queued| check_databases(host, queued.command))?;
    check(host, |host| Reach::of_queue(host, queue))
}

/// Refuses FLUSHALL, FLUSHDB and SWAPDB if the client takes the process for the whole server, and it is not.
#[inline]
fn check_databases(host: &mut impl LocateKeys, command: CommandRef) -> CommandResult {
    if !(command.is_on_all_keys() && command.has(table::WRITE) && host.env().is_standalone_for(true)) {
        return Ok(());
    }
    let lack_keys = host.visit_cores(&host.all_cores(), |core| {
        let cluster = core.locator().cluster();
        let leaves = |slot| cluster.migrating_to(slot).is_some_and(|to| !cluster.is_answered_in_process(to));
        lacks_slots(core) || cluster.has_open_slots() && cluster.myself().slots.iter().any(leaves)
    });
    if lack_keys.contains(&true) { Err(DATABASE_ELSEWHERE) } else { Ok(()) }
}

/// Whether the ingress acts as a standalone master, although other processes have slots. So it is for a moment while the
/// cores of a process fail over one by one.
fn lacks_slots(host: &impl LocateKeys) -> bool {
    let cluster = host.locator().cluster();
    host.env().is_standalone_for(true)
        && cluster.process_votes() < cluster.size()
        && !cluster.is_process_of_replicas()
}

fn check<H: LocateKeys>(host: &mut H, reach: impl FnOnce(&mut H) -> Reach) -> CommandResult {
    let lacks_slots = lacks_slots(host);
    let (allows_one_slot, may_move) = (allows_one_slot(host), host.env().process().any_core_holds_writes());
    if !(lacks_slots || allows_one_slot || may_move) {
        return Ok(());
    }
    let reach = reach(host);
    if allows_one_slot && !keeps_to_one_slot(host, &reach) {
        probe::mark(Mark::TransactionOnSeveralSlotsIsRefused);
        return Err(SEVERAL_SLOTS);
    }
    let core_of = |slot| route::serving_core(host.locator().cluster(), host.env().index(), slot);
    if lacks_slots && reach.undeclared_slots().any(|slot| slot.and_then(core_of).is_none()) {
        return Err(KEYS_ELSEWHERE);
    }
    if !may_move {
        return Ok(());
    }
    let cores = host.cores_of_transaction();
    let imports = host.visit_cores(&cores, |core| {
        let cluster = core.locator().cluster();
        let is_imported = |slot: &_| cluster.myself().is_master() && cluster.importing_from(*slot).is_some();
        Parcel::new(|| Vec::from_iter(cluster.open_slots().filter(is_imported)))
    });
    let imported = Vec::from_iter(imports.into_iter().flat_map(Parcel::open));
    let answers = host.visit_cores(&cores, |core| {
        Parcel::new(|| reach.check_open_slots(core.locator().cluster(), &imported))
    });
    let answers: Vec<_> = answers.into_iter().map(Parcel::open).collect();
    answers.into_iter().collect()
}

/// Checks a command of a script against what was assumed of the script. If that was wrong after a write, the script goes
/// on: to stop it would do for certain what a failover might.
#[inline]
pub fn check_script_write(
    host: &mut (impl LocateKeys + HasCluster),
    demand: Demand,
    args: &Args<'_>,
) -> CommandResult {
    check_databases(host, demand.command)?;
    if demand.command.has(table::WRITE) && allows_one_slot(host) {
        let reach = Reach::of_command(host, demand.command, args);
        match keeps_to_one_slot(host, &reach) {
            true => {}
            false if demand.may_refuse => return Err(SEVERAL_SLOTS),
            false if host.cluster().config().writes_across_cores => {}
            false => {
                runtime::log::warning!(
                    "A script has written outside the slot of its hash tag, so a failover could apply it in part. \
                     The state of synchronous-replication is now cross-slot."
                );
                host.visit_cores(&host.claimed_cores(), |core| core.cluster_mut().note_write_across_cores());
            }
        }
    }
    Ok(())
}

/// Whether a failover must lose nothing, but could keep what a request has written on one core and not on another. The rule
/// goes by slots and not by cores, so that a request does not begin to fail when slots move.
#[inline]
fn allows_one_slot(host: &impl LocateKeys) -> bool {
    let config = &host.env().config().ringmaster;
    config.synchronous_replication
        && !config.synchronous_replication_cross_slot
        && host.env().process().core_count() > 1
        && host.env().process().any_core_has_replicas()
}

fn keeps_to_one_slot(host: &mut impl LocateKeys, reach: &Reach) -> bool {
    reach.written_slots().all(|slot| slot.is_some_and(|slot| host.coordinator_mut().writes_only(slot)))
}
