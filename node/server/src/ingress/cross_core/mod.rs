//! The requests of the ingress that may need any core, and that `ingress::queued` cannot run: scripts, commands on whole
//! databases, and other commands and transactions on several slots. `coordinator` has the way in which the cores work together.
//!
//! - This file: the beginning and the end of such a request. In between, `exec` runs it like any other.
//! - `locate`: finds the owners of keys, and asks them whether a command may run.
//! - `undeclared`: scripts that need only some cores, but do not declare all their keys.
//! - `whole`: refuses a request that could be applied in part.
//! - `keys`, `lend`: data commands on named keys.
//! - `all_cores`, `scan`: commands on whole databases, and commands about the server.
//! - `copies`: the keys that two cores have after an interrupted MIGRATE.
//! - `blocked`: commands that wait for keys of several slots.

mod all_cores;
mod blocked;
mod copies;
mod keys;
mod lend;
mod locate;
mod scan;
mod undeclared;
mod whole;

pub use all_cores::run_server_command;
use base::key_slot;
use base::probe::{self, Mark};
pub use blocked::rerun_cross_core_wait;
pub(super) use blocked::{is_pop, start_pop};
use commands::Args;
use commands::table::{ADMIN, CommandRef, CrossCore, Run, ServerCommand, WRITE};
pub use copies::has_copies;
pub use keys::run_data_across_cores;
pub(super) use keys::{SplitCommand, keys_of, slot_of};
use locate::confirm_owners;
pub(super) use locate::counts_moving_keys;
pub use locate::{admit_across_cores, holds_nothing_back, owner_of, serves_settled, serves_unless_paused};
pub use whole::check_script_write;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::pause::MAY_WRITE;
use crate::client::reply_queue::{Ahead, ReplyEntry};
use crate::client::transaction::Transaction;
use crate::command::{Demand, Obstacle};
use crate::coordinator::{CoreSet, Miss};
use crate::core::Core;
use crate::ingress::Next;
use crate::ingress::fan_out::plan_of;
use crate::ingress::log_order::{follows_earlier, is_logged, may_write, predecessor};
use crate::ingress::queued::is_message;
use crate::process::CoreState;
use crate::process::env::Env;
use crate::route;
use crate::scripts::{ScriptKeys, end_reservation, may_yet_leave, set_siblings_busy};
use crate::writes::end_watches;

/// A request whose cross-core transaction has begun.
#[must_use]
pub struct OpenRequest {
    /// The entry of the client's reply queue that makes the reply wait for the siblings.
    commit: Option<u32>,
    /// It may write on siblings without a share in this core's AOF, so the next write of its client must wait for them.
    is_untied: bool,
    /// Earlier writes of its client are not settled. Should it block, only a transaction can log it behind them.
    follows_writes: bool,
}

/// Begins the cross-core transaction of a request, if the owners of all its keys admit it.
pub(super) fn begin(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>) -> Next {
    let (writes, follows_writes) = (may_write(client, command), predecessor(core, client).is_some());
    if writes && !follows_earlier(core, client, core.env.index()) {
        return Next::Done(Ok(()));
    }
    if let Run::Server(ServerCommand::Save | ServerCommand::Bgsave) = command.run
        && let Err(error) = core.await_tagged_scripts()
    {
        return Next::TurnAway(Obstacle::State(error));
    }
    let own = CoreSet::from_iter([core.env.index()]);
    let mut cores = own;
    let mut needs_lock = false;
    if command.cross_core == CrossCore::Scan {
        // It may go on to further cores.
        needs_lock = true;
        cores.extend(scan::first_slot(args).and_then(|slot| locate::owner_of(core, slot)));
    } else {
        each_command(client, command, args, |command, args| {
            cores.add(&cores_of_command(core, command, args));
            // A server command can close the gate. Without the lock, that would run pieces within the transaction.
            needs_lock |= !matches!(command.run, Run::Data(_));
        });
    }
    cores.extend(queueing(client).into_iter().flat_map(Transaction::watched_siblings).copied());
    // An operator's command does not queue up behind the scripts.
    let is_on_keys = matches!(command.run, Run::Data(_))
        || command.is_script()
        || command.is_search()
        || is_message(command)
        || command.cross_core == CrossCore::Exec;
    loop {
        let has_begun = match (needs_lock || cores != own).then_some(&cores) {
            Some(cores) if is_on_keys => core.begin_in_turn(client.session(), cores),
            claim => core.begin_on(claim).map(|()| true),
        };
        match has_begun {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => return Next::TurnAway(Obstacle::State(error)),
        }
        let Err(obstacle) = admit_request(core, client, command, args) else {
            let is_untied = writes && is_logged(core) && !tie_for_pipeline(core, client);
            return Next::RunCrossCore(OpenRequest {
                is_untied,
                follows_writes,
                ..open_request(core, client)
            });
        };
        let miss = core.coordinator.miss();
        end_reservation(core);
        core.end_cross_core(true);
        match miss {
            None => return Next::TurnAway(obstacle),
            Some(Miss::Late) => break,
            // Its keys are not where this core expects them.
            Some(Miss::Taken) => cores = CoreSet::ALL,
        }
    }
    client.await_turn();
    Next::Done(Ok(()))
}

/// Gives this core a share in the open transaction if further writes of `client` are about to follow it.
fn tie_for_pipeline(core: &mut Core, client: &Client) -> bool {
    let ties = (client.is_pipelining() || client.is_muted())
        && core.aof.is_in_force()
        && core.cluster.myself().is_master();
    if ties {
        core.coordinator.tie_own_log();
    }
    ties
}

/// Calls `each` with a command, or with those that EXEC runs.
fn each_command(
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    mut each: impl FnMut(CommandRef, &Args<'_>),
) {
    match queueing(client) {
        None => each(command, args),
        Some(transaction) => {
            transaction.queue().iter().for_each(|one| each(one.command, &Args::new(&one.words())))
        }
    }
}

/// Reserves what the reply of a client will wait for, within its cross-core transaction.
pub fn open_request(core: &mut Core, client: &mut Client) -> OpenRequest {
    // The reply also follows the invalidations that the siblings send.
    let siblings_follow = replies_wait_for_siblings(&core.env) || core.tracking.of(client.index()).is_some();
    let waits = (core.coordinator.has_lock() || may_yet_leave(core)) && siblings_follow && !client.is_muted();
    let commit = waits.then(|| core.clients.reserve_reply(client, ReplyEntry::Commit(0)));
    OpenRequest { commit, is_untied: false, follows_writes: false }
}

/// Whether the reply to a transaction must wait until its other cores have passed it on to their files or replicas.
fn replies_wait_for_siblings(env: &Env) -> bool {
    env.config().persistence.appendonly
        || env.config().ringmaster.synchronous_replication
        || env.process().any_core(CoreState::HasReplicas)
}

/// Ends the transaction of a request that has run. If its script is suspended, the transaction is suspended too.
pub fn finish_cross_core(core: &mut Core, client: &mut Client, request: OpenRequest) {
    hold_reply(core, client, &request);
    if request.follows_writes {
        core.blocked.leave_to_transactions(client.session());
    }
    end_or_suspend(core, !client.is_blocked());
}

/// Has the reply of a request that has run, or whose script is suspended, wait for its other cores.
pub(super) fn hold_reply(core: &mut Core, client: &mut Client, request: &OpenRequest) {
    let Some(reply_seq) = request.commit else { return };
    let (session, is_suspended) = (client.session(), core.scripting.is_running());
    if client.has_reply_queue() {
        let missing = if is_suspended { 1 } else { core.end_commands(session, true) };
        core.request_commits(session, reply_seq);
        if request.is_untied && missing > 0 && core.env.config().persistence.appendonly {
            client.set_ahead(Ahead::Unordered);
        }
        client.expect_commits(reply_seq, missing);
        core.clients.release_ready(client);
    }
    if is_suspended {
        core.request_commits_later(session, reply_seq);
    }
}

pub(super) fn end_or_suspend(core: &mut Core, serves_blocked: bool) {
    let suspended = core.scripting.running_kind();
    if suspended.is_none() {
        end_reservation(core);
        return core.end_cross_core(serves_blocked);
    }
    probe::mark(Mark::ScriptSuspendsAllCores);
    set_siblings_busy(core, suspended);
    core.suspend_cross_core();
}

/// The transaction of a client that is between MULTI and EXEC.
fn queueing(client: &Client) -> Option<&Transaction> {
    client.transaction().filter(|transaction| transaction.is_queueing())
}

/// This core and those that a command needs, as far as this core can tell.
pub fn cores_of_command(core: &Core, command: CommandRef, args: &Args<'_>) -> CoreSet {
    let env = &core.env;
    let owner_of = |key: &[u8]| {
        let slot = key_slot(key);
        locate::owner_of(core, slot).or_else(|| route::replicating_core(&core.cluster, env.index(), slot))
    };
    if is_message(command) {
        let owner = if command.keys.is_empty() { Some(env.index()) } else { owner_of(args[1]) };
        return owner.map_or(CoreSet::ALL, |owner| {
            core.shared.subscribers(args[1]).chain([owner, env.index()]).collect()
        });
    }
    let script = command.is_script().then(|| core.scripting.keys_of(env.config(), command, args));
    let names_its_keys = match (script, command.run) {
        (Some(keys @ (ScriptKeys::Named | ScriptKeys::Tagged { .. })), _) => {
            undeclared::is_possible(core, keys)
        }
        (Some(keys), _) => keys != ScriptKeys::Unknown,
        (None, Run::Data(_)) => !command.is_on_all_keys() && !command.has_patterns(args),
        _ => {
            command.flags & (ADMIN | WRITE) == 0
                && !command.holds_all_cores(args)
                && plan_of(env, command, args).is_none()
        }
    };
    if !names_its_keys {
        return CoreSet::ALL;
    }
    let mut cores =
        CoreSet::from_iter(keys_of(command, args).into_iter().filter_map(owner_of).chain([env.index()]));
    if let Some(call) = script.and_then(|_| core.scripting.known_call(command, args)) {
        cores.extend(call.counted_channels().flat_map(|name| core.shared.subscribers(&name)));
        if script == Some(ScriptKeys::Named) {
            cores.extend(call.named_keys().filter_map(|key| owner_of(&key)));
        }
    }
    let is_brief = matches!(script, None | Some(ScriptKeys::Confined | ScriptKeys::Counting));
    if is_brief { cores } else { cores.lasting() }
}

/// Asks the owners of its keys whether a request of one command or script may run.
pub(super) fn admit_command(
    core: &mut Core,
    command: CommandRef,
    args: &Args<'_>,
    context: ExecContext,
) -> Result<(), Obstacle> {
    // Its flags count. An unknown script is reported when it runs.
    core.scripting.fetch(command, args);
    admit_across_cores(core, Demand::request(command, core.flags_of(command, args)), args, context)?;
    whole::check_command(core, command, args).map_err(Obstacle::Route)
}

/// Holds the cores of a request that has the lock on only some. Returns false if it has missed one.
fn hold_cores(core: &mut Core, client: &mut Client, command: CommandRef, args: &Args<'_>) -> bool {
    let mut has_all = locate::hold_and_confirm(core, &core.claimed_cores(), &[]);
    // These cores may have expired keys until now.
    core.update_clock();
    // While this core waited, a client may have subscribed, or replaced a function.
    each_command(client, command, args, |command, args| {
        if has_all && (is_message(command) || command.is_script()) {
            let cores = cores_of_command(core, command, args);
            has_all = match cores == CoreSet::ALL || core.coordinator.is_brief() && !cores.is_brief() {
                true => core.coordinator.require_all(),
                false => core
                    .hold(&Vec::from_iter(core.all_cores().into_iter().filter(|core| cores.contains(*core)))),
            };
        }
    });
    has_all && undeclared::reserve_slots(core, client, command, args)
}

/// Asks the owners of all named keys whether the request may run. If a transaction may, its watches end.
fn admit_request(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> Result<(), Obstacle> {
    if core.coordinator.has_lock() && !core.coordinator.has_all() && !hold_cores(core, client, command, args)
    {
        return Err(Obstacle::Later);
    }
    let context = core.exec_context(client);
    let Some(transaction) = client.transaction_mut().filter(|transaction| transaction.is_queueing()) else {
        return admit_command(core, command, args, context);
    };
    let mut slots = Vec::new();
    for queued in transaction.queue() {
        slots.extend(keys_of(queued.command, &Args::new(&queued.words())).iter().map(|key| key_slot(key)));
    }
    confirm_owners(core, &slots);
    let writes = transaction.has_write_command();
    for queued in transaction.queue() {
        // Beside a write, a script is not refused once it has begun.
        let script_writes = writes && queued.command.is_script() && queued.flags & MAY_WRITE != 0;
        admit_across_cores(
            core,
            Demand::request(queued.command, queued.flags | if script_writes { WRITE } else { 0 }),
            &Args::new(&queued.words()),
            ExecContext { db: queued.db, ..context },
        )?;
    }
    whole::check_queue(core, transaction.queue()).map_err(Obstacle::Route)?;
    let watched = transaction.unwatch_siblings();
    transaction.set_changed_at_sibling(
        core.visit_cores(&watched, |core| end_watches(core, context.session)).contains(&true),
    );
    Ok(())
}
