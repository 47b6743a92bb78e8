//! Whether a command may run. Every path of a command asks the same two questions:
//!
//! - [`check_client`], before routing: may this client send it?
//! - [`check_owner`], on the core that has its keys: can this core run it now?
//!
//! The paths are a command on the client's own core, a forwarded one, a transaction, a call of a
//! script, a cross-core transaction, and a blocked command that runs again. They differ only in their [`Demand`]. A new
//! reason to refuse commands is a line in `state_forbids`.

use base::probe::{self, Mark};
use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};

use crate::client::connection::Client;
use crate::client::pause::MAY_WRITE;
use crate::client::subscriber_rules::subscriber_forbids;
use crate::command::{Demand, OUT_OF_MEMORY, Obstacle};
use crate::connections::permissions;
use crate::core::Core;
use crate::process::CoreState;
use crate::route::{DOWN, INTERRUPTED, READ_ONLY};
use crate::scripts::NOT_LOCAL;

const SAVING_FAILS: Error = Error::new(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that \
     may modify the data set are disabled, because this instance is configured to report errors during writes if \
     RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the \
     RDB error.",
);

/// Whether `client` may send this command: its login, its ACL rules, and the limits of a client that receives
/// messages.
#[inline(always)]
pub fn check_client(core: &mut Core, client: &Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
    let is_restricted = command.flags & (table::PROTECTED | table::NO_MULTI) != 0;
    if !client.may_run_everything() || is_restricted {
        permissions::check_permissions(core, client, command, args)?;
    }
    if (client.is_subscriber() || client.is_monitor() || client.is_replica())
        && let Some(error) = subscriber_forbids(client, command)
    {
        return Err(error);
    }
    Ok(())
}

/// Whether this core may pass a command on to the owners of its keys, which do their own checks. A pause of this
/// core holds its clients, wherever their keys are.
#[inline(always)]
pub fn check_sender(core: &Core, flags: Flags) -> Result<(), Obstacle> {
    match core.loading.forbids(flags, core.data.is_replaying()) {
        Some(error) => Err(Obstacle::State(error)),
        None if core.pause.holds(flags) => Err(Obstacle::Later),
        None => Ok(()),
    }
}

/// Whether this core can run a command on its own keys now. `is_migrating`: keys that it may use are being sent away.
#[inline(always)]
pub fn check_owner(core: &Core, demand: Demand, is_migrating: bool) -> Result<(), Obstacle> {
    let Demand { command, flags, may_refuse, may_wait } = demand;
    let is_ping = matches!(command.run, Run::Server(ServerCommand::Ping));
    // Also the rest of a request that was admitted before the process became a replica.
    if core.data.is_imported() && !may_refuse && flags & table::WRITE != 0 && !core.data.is_replaying() {
        return Err(Obstacle::State(READ_ONLY));
    }
    let error = match may_refuse {
        true => state_forbids(core, flags, flags & table::WRITE != 0 || is_ping),
        // The current keys may be those of a replica, which would overwrite these. Only a script can come to them unasked.
        false if core.cluster.may_be_stale() && is_doubtful(core, flags) => {
            probe::mark(Mark::ScriptMeetsStaleCore);
            Some(NOT_LOCAL)
        }
        // Even this one stays away from keys that are not loaded, or that another script is changing.
        false => state_forbids(core, table::STALE, false),
    };
    if let Some(error) = error {
        // A group that was told REPLICAOF NO ONE stays a replica until the end of this pause.
        let is_promoted = core.data.is_imported() && core.pause.is_for_failover();
        let passes = !may_refuse || is_promoted && core.pause.holds(flags);
        return Err(if may_wait && passes { Obstacle::Later } else { Obstacle::State(error) });
    }
    if may_refuse && core.data.uncovers_copies(&core.cluster, command) {
        return Err(Obstacle::State(INTERRUPTED));
    }
    let pause = &core.pause;
    let is_paused = match may_wait {
        true => pause.holds(flags),
        false => flags & table::WRITE != 0 && pause.is_for_failover(),
    };
    if is_paused || is_migrating { Err(Obstacle::Later) } else { Ok(()) }
}

/// The error for a command with these `flags` if the state of this core does not allow it. One that `needs_disk` is
/// refused while files cannot be written.
#[inline(always)]
fn state_forbids(core: &Core, flags: Flags, needs_disk: bool) -> Option<Error> {
    if let Some(error) = core.loading.forbids(flags, core.data.is_replaying()) {
        return Some(error);
    }
    if core.eviction.is_out_of_memory() && flags & table::DENYOOM != 0 {
        return Some(OUT_OF_MEMORY);
    }
    if needs_disk {
        if core.saves.blocks_writes(core.env.config()) {
            return Some(SAVING_FAILS);
        }
        if let Some(error) = core.aof.refusal() {
            return Some(error);
        }
    }
    let is_shut =
        core.group.still_refuses_keys(&core.shared.group) && flags & (table::WRITE | table::READONLY) != 0;
    // Routing does not stop commands without keys, such as FLUSHALL and SCAN.
    if is_doubtful(core, flags) || is_shut && !core.data.is_replaying() {
        probe::mark(Mark::DoubtfulMasterRefusesCommand);
        return Some(DOWN);
    }
    let follows_source = core.data.is_imported() && !core.data.is_replaying();
    core.replication
        .role_forbids(&core.env, flags, follows_source)
        .or_else(|| core.scripting.busy_forbids(flags, core.coordinator.is_held()))
}

/// Whether a command with these `flags` needs this master to be surer of its role than it is.
#[inline(always)]
fn is_doubtful(core: &Core, flags: Flags) -> bool {
    match core.cluster.config().synchronous {
        true => flags & (table::WRITE | table::READONLY) != 0 && core.cluster.may_be_replaced(),
        false => {
            flags & table::WRITE != 0 && core.cluster.may_be_stale()
                || flags & MAY_WRITE != 0
                    && core.cluster.stall_deadline().is_some_and(|deadline| core.env.steady_ms() > deadline)
        }
    }
}

/// Whether there is any command that the state of this core forbids.
pub fn refuses_commands(core: &Core) -> bool {
    !core.cluster.is_ok() || state_forbids(core, table::WRITE | table::DENYOOM, true).is_some()
}

/// Whether that may be so for any core whose keys the ingress serves. If not, a client's core admits a command for its
/// siblings without asking them.
pub fn process_refuses_commands(core: &Core) -> bool {
    core.env.process().any_core(CoreState::Refuses)
        || owner_refuses_commands(core)
        || core.cluster.is_process_of_replicas()
}

/// Whether this core has slots and forbids some commands.
pub fn owner_refuses_commands(core: &Core) -> bool {
    refuses_commands(core) && core.cluster.myself().is_voter()
}
