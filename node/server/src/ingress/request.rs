//! Chooses the way of a request on the ingress that is not simply routed by the slot of its keys.

use base::Slot;
use commands::table::{self, CommandRef, CrossCore, Run, ServerCommand};
use commands::{Args, CommandResult};

use crate::client::HasClients;
use crate::client::connection::Client;
use crate::client::transaction::Transaction;
use crate::cluster_node::route::{self, KeySlots};
use crate::cluster_node::standalone;
use crate::command::Obstacle;
use crate::ingress::cross_core::{self, LocateKeys, Locator, OpenRequest, counts_moving_keys};
use crate::ingress::fan_out::{FanOut, plan_of, plan_of_ping, run_on_process};
use crate::ingress::split::{run_split, split_of};
use crate::ingress::{QueueRequests, queued};
use crate::keyspace::ChangeKeys;
use crate::process::env::Env;
use crate::tracking::HasTracking;

/// Starts a request in any of the ways of the ingress.
pub trait RunRequests: FanOut + LocateKeys + HasClients + HasTracking + ChangeKeys + QueueRequests {}

/// What is left for `exec` to do with a request.
#[must_use]
pub enum Next {
    /// Nothing: it has run, or is on its way to other cores.
    Done(CommandResult),
    /// Run it on this core.
    RunHere,
    /// Postpone or reject it.
    TurnAway(Obstacle),
    /// Run it in the cross-core transaction that is open now, write its error if it fails, and call
    /// [`finish_cross_core`](crate::ingress::finish_cross_core).
    RunCrossCore(OpenRequest),
}

/// Whether a command of the ingress is not simply routed by the slot of its keys. `is_confined` tells whether its script
/// needs no other core.
#[inline]
pub fn may_use_any_core(
    env: &Env,
    command: CommandRef,
    args: &Args<'_>,
    keys: KeySlots,
    is_confined: impl FnOnce() -> bool,
) -> bool {
    match (command.cross_core, keys) {
        (CrossCore::Owner | CrossCore::OwnPort, _) => false,
        (CrossCore::Watch, _) | (_, KeySlots::Across) => true,
        (CrossCore::Script, KeySlots::In(_)) => {
            env.config().ringmaster.ingress_parallel_scripts != config::ParallelScripts::Yes && !is_confined()
        }
        (_, KeySlots::In(_)) => command.has_patterns(args),
        (_, KeySlots::None) => command.is_script() || command.is_on_all_keys(),
    }
}

/// Starts a request that has passed the checks: a server command, or one that may use any core. `slot` is that of its
/// keys if it was routed here.
pub fn run_request(
    host: &mut impl RunRequests,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<Slot>,
) -> Next {
    if standalone::refuses(host.env(), client.origin(), command) {
        return Next::RunHere;
    }
    if is_census(client, command) && !host.env().process().client_moves().begin_census(host.env().bus_now()) {
        return Next::TurnAway(Obstacle::Later);
    }
    let outcome = if let Some(split) = split_of(host.env().config(), command) {
        match run_split(host, client, command, args, split) {
            Some(outcome) => outcome,
            None => return cross_core::begin(host, client, command, args),
        }
    } else if is_cross_core(host, client, command, args, slot) {
        if queued::awaits_memory_check(host.env(), client, command) {
            return Next::TurnAway(Obstacle::Later);
        }
        if !queued::start(host, client, command, args) {
            return cross_core::begin(host, client, command, args);
        }
        Ok(())
    } else if command.has_rule(table::AFTER_EARLIER) && client.awaits_commands() {
        // WAIT must not confirm writes that are still on their way to their cores.
        client.postpone();
        Ok(())
    } else if let Some(plan) = plan_of(host.env(), command, args).or_else(|| plan_of_ping(host, command)) {
        run_on_process(host, client, command, args, plan)
    } else {
        return Next::RunHere;
    };
    host.clients_mut().release_ready(client);
    Next::Done(outcome)
}

/// Whether a request looks for clients on all cores.
fn is_census(client: &Client, command: CommandRef) -> bool {
    use ServerCommand::{ClientKill, ClientList, ClientTracking, ClientUnblock};
    let looks = |row: CommandRef| {
        matches!(row.run, Run::Server(ClientKill | ClientList | ClientTracking | ClientUnblock))
    };
    let mut queue = client.transaction().into_iter().flat_map(Transaction::queue);
    looks(command) || command.cross_core == CrossCore::Exec && queue.any(|queued| looks(queued.command))
}

/// Whether a request must be atomic on any cores.
fn is_cross_core(
    host: &impl LocateKeys,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<Slot>,
) -> bool {
    match (command.run, command.cross_core) {
        (_, CrossCore::Exec) => client
            .transaction()
            .is_some_and(|transaction| needs_more_than_one_slot(&host.locator(), transaction)),
        (_, CrossCore::Script) => slot.is_none(),
        (Run::Server(_), _) => command.holds_all_cores(args) || counts_moving_keys(host.env(), command),
        _ => true,
    }
}

/// Whether a transaction runs and needs more than data commands on one slot, with its watched keys on that core.
fn needs_more_than_one_slot(locator: &Locator<'_>, transaction: &Transaction) -> bool {
    let is_plain = |slot: Slot| {
        let siblings = transaction.watched_siblings();
        let watched_there = match locator.serving_sibling(slot) {
            Some(core) => !transaction.watches_here() && siblings.iter().all(|one| *one == core),
            None => siblings.is_empty() && locator.serves_settled(slot),
        };
        watched_there
            && transaction.queue().iter().all(|queued| {
                let (row, words) = (&queued.command, queued.words());
                matches!(row.run, Run::Data(_))
                    && route::keys_of(row, &Args::new(&words)) == KeySlots::In(slot)
                    && !row.reads_unnamed_keys()
            })
    };
    transaction.is_queueing() && !transaction.has_errors() && !transaction.slot().is_some_and(is_plain)
}
