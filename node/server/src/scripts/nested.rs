//! Commands called by scripts: their checks, and running them.
//!
//! The order of checks follows Redis and its scripting manual.

use std::sync::Arc;

use acl::User;
use base::Slot;
use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Args, CommandResult, Error, Origin, table};
use runtime::clock::TscInstant;
use scripting::{Call, PropagateTo};

use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::connections::permissions;
use crate::core::Core;
use crate::exec::admission;
use crate::ingress::{admit_across_cores, check_script_write, run_data_across_cores, run_server_command};
use crate::keyspace::presence_of;
use crate::pubsub::monitor;
use crate::route;
use crate::route::{KeySlots, OnReplicas, Route, RouteFlags};
use crate::scripts::leave::follow_command;
use crate::scripts::{DEMOTED, Demotion, with_internal_client};
use crate::telemetry::Telemetry;

pub const DENIED: Error = Error::new("ERR This Redis command is not allowed from script");

const UNKNOWN: Error = Error::new("ERR Unknown command called from script");

const WRONG_ARITY: Error = Error::new("ERR Wrong number of args calling command from script");

const READ_ONLY: Error = Error::new("ERR Write commands are not allowed from read-only scripts.");

pub const NOT_LOCAL: Error = Error::new("ERR Script attempted to access a non local key in a cluster node");

const OTHER_SLOT: Error = Error::new("ERR Script attempted to access keys that do not hash to the same slot");

const NOT_SERVED: Error = Error::new("ERR Script attempted to access a slot not served");

const DOWN: Error = Error::new("ERR Script attempted to execute a command while the cluster is down");

const DOWN_READ_ONLY: Error =
    Error::new("ERR Script attempted to execute a write command while the cluster is down and readonly");

/// Runs a command for the script. Its reply, including an error reply, is put in `call`. `Err` means that the
/// command was rejected before it ran, or has to wait.
pub fn run_nested(core: &mut Core, call: &mut Call) -> Result<(), Obstacle> {
    let mut reply = std::mem::take(&mut call.reply);
    let outcome = run_words(core, &call.words(), call.propagate_to, &mut reply);
    call.reply = reply;
    outcome
}

fn run_words(
    core: &mut Core,
    words: &[&[u8]],
    targets: PropagateTo,
    reply: &mut resp::Reply,
) -> Result<(), Obstacle> {
    let args = Args::new(words);
    let command = match CommandRef::resolve(&args) {
        Ok(command) => command,
        Err(error) if error.as_str().starts_with("ERR wrong number of arguments") => {
            return refuse(&mut core.telemetry, table::find_called(words[0]), WRONG_ARITY);
        }
        Err(_) => return refuse(&mut core.telemetry, None, UNKNOWN),
    };
    let slot = match check_nested(core, command, &args) {
        Ok(slot) => slot,
        // A slow script on the own port of that core has begun after this one, and goes first.
        Err(error) if error.code() == "BUSY" && core.scripting.must_finish() => {
            return Err(Obstacle::Later);
        }
        Err(error) => return refuse(&mut core.telemetry, Some(command), error),
    };
    let Some(running) = core.scripting.running() else { return Err(Obstacle::State(DENIED)) };
    let caller = running.caller;
    let denies_patterns =
        running.user.as_ref().is_some_and(|user| user.denies_patterns(running.db.into(), &command, &args));
    let context = ExecContext { may_block: false, db: running.db, denies_patterns, ..caller.context };
    let mark = reply.mark();
    let outer = core.propagation.set_targets(targets);
    let outcome = match command.run {
        Run::Data(_) if core.coordinator.is_open() => {
            run_data_across_cores(core, reply, command, &args, context)
        }
        Run::Data(_) => core.run_data(reply, command, &args, slot, context),
        Run::Server(kind) => run_with_internal_client(core, reply, kind, command, &args, context),
        Run::Container => return Err(Obstacle::State(UNKNOWN)),
    };
    core.propagation.set_targets(outer);
    monitor::notify_monitors_of_call(core, context.db, command, &args);
    if let Err(error) = outcome {
        core.telemetry.fail(reply, mark, &error);
    }
    Ok(())
}

/// Checks whether the script may run the command, and returns the slot of its keys.
fn check_nested(core: &mut Core, command: CommandRef, args: &Args<'_>) -> Result<Option<Slot>, Error> {
    if matches!(command.run, Run::Container) {
        return Err(UNKNOWN);
    }
    if command.has(table::NO_MANDATORY_KEYS)
        || command.group == table::Group::Scripting
        || command.has(table::NOSCRIPT) && !core.scripting.allows_denied_commands
    {
        return Err(DENIED);
    }
    if let Some(running) = core.scripting.running().filter(|running| running.caller.context.user.is_some()) {
        let (session, user, db) = (running.caller.context.session, running.user.clone(), running.db);
        permissions::permit_in_script(core, session, user, db, command, args)?;
    }
    // Another core, or this one after a promotion, would take it.
    if command.has(table::WRITE) && core.scripting.demotion == Demotion::BeforeWrites {
        return Err(DEMOTED);
    }
    follow_command(core, command, args)?;
    let Some(running) = core.scripting.running() else { return Err(DENIED) };
    if running.is_read_only && command.flags & (table::WRITE | table::MAY_REPLICATE) != 0 {
        return Err(READ_ONLY);
    }
    // A script that has written is not interrupted halfway, even if the server's state has changed since.
    let flags = command.flags & !if running.allows_oom { table::DENYOOM } else { 0 };
    let demand = Demand { flags, may_refuse: !core.scripting.must_finish(), ..Demand::step(command) };
    let (context, is_cross_core) =
        (ExecContext { db: running.db, ..running.caller.context }, running.is_cross_core);
    let admitted = if is_cross_core {
        check_owners(core, demand, args, context)
    } else {
        admission::check_owner(core, demand, false)
    };
    admitted.map_err(|obstacle| match obstacle {
        Obstacle::Route(error) => route_error(command, &error),
        other => other.into_error(),
    })?;
    let slot = if is_cross_core { None } else { check_slot(core, demand, args)? };
    if command.has(table::WRITE) {
        core.scripting.note_write();
    }
    Ok(slot)
}

/// Whether the script's user may run the command.
pub fn script_may_run(core: &Core, command: CommandRef, args: &Args<'_>) -> bool {
    let Some(running) = core.scripting.running() else { return false };
    let permits = |user: &Arc<User>| user.check_in(running.db.into(), &command, args).is_ok();
    running.caller.context.user.is_none() || running.user.as_ref().is_some_and(permits)
}

/// Runs a server command for a script. It uses the internal client, so that it cannot change the caller's
/// connection.
fn run_with_internal_client(
    core: &mut Core,
    reply: &mut resp::Reply,
    kind: ServerCommand,
    command: CommandRef,
    args: &Args<'_>,
    context: ExecContext,
) -> CommandResult {
    let start = TscInstant::now();
    let outcome = with_internal_client(core, reply, context, |core, client| {
        run_server_command(core, client, kind, command, args, context)?;
        if let Some(running) = core.scripting.running_mut() {
            running.db = client.db();
        }
        Ok(())
    });
    core.count_call(command, args, start, outcome.is_err());
    outcome
}

/// Converts a routing error into the text that Redis reports to scripts.
fn route_error(command: CommandRef, error: &Error) -> Error {
    match error.code() {
        "MOVED" | "ASK" => NOT_LOCAL,
        "READONLY" | "CROSSSLOT" | "ERR" => error.clone(),
        _ if *error == route::INTERRUPTED || *error == route::SPLIT => error.clone(),
        "TRYAGAIN" => Error::text(format!(
            "ERR Unable to execute command '{}' in script because undeclared keys were accessed during rehashing of \
             the slot",
            command.full_name()
        )),
        _ if error.as_str().contains("read commands") => DOWN_READ_ONLY,
        _ if error.as_str().contains("not served") => NOT_SERVED,
        _ => DOWN,
    }
}

/// Whether a command such as FLUSHALL would change only a part of what a client of the ingress takes for the server.
fn would_miss_keys(core: &Core, command: CommandRef) -> bool {
    command.is_on_all_keys()
        && command.has(table::WRITE)
        && (core.env.process().core_count() > 1
            || core.env.is_standalone_for(true) && core.cluster.size() > 1)
}

fn refuse(telemetry: &mut Telemetry, command: Option<CommandRef>, error: Error) -> Result<(), Obstacle> {
    if let Some(command) = command {
        telemetry.count_rejected(command);
    }
    Err(Obstacle::State(error))
}

/// The slot of the command's keys, if this node serves it and the script may access it.
fn check_slot(core: &mut Core, demand: Demand, args: &Args<'_>) -> Result<Option<Slot>, Error> {
    let command = demand.command;
    let Some(running) = core.scripting.running() else { return Err(DENIED) };
    let is_ingress = running.caller.context.origin == Origin::Ingress;
    let slot = match route::keys_of(&command, args) {
        KeySlots::None if is_ingress && would_miss_keys(core, command) => return Err(NOT_LOCAL),
        KeySlots::None => return Ok(None),
        KeySlots::In(slot) => slot,
        KeySlots::Across => {
            return Err(Error::text(format!(
                "ERR Command '{}' in script attempted to access keys that don't hash to the same slot",
                command.full_name()
            )));
        }
    };
    let on_replicas = OnReplicas::of(&core.env, &core.cluster, is_ingress, || demand.flags);
    let route_flags =
        RouteFlags { must_finish: !demand.may_refuse, on_replicas, ..running.caller.route_flags };
    let is_here = |key: &[u8]| {
        running.db == running.caller.context.db && running.routed_keys.contains(key)
            || core.data.has_key(&core.env, &core.cluster, running.db, slot, key)
    };
    match route::route(&core.cluster, &command, slot, route_flags, || presence_of(command, args, is_here)) {
        Route::Here => {}
        Route::Node(_) if core.scripting.outlives_master() && core.cluster.is_mine_or_my_masters(slot) => {}
        Route::Node(_) | Route::Ask(_) => return Err(NOT_LOCAL),
        Route::Refuse(error) => return Err(route_error(command, &error)),
    }
    let Some(running) = core.scripting.running_mut() else { return Err(DENIED) };
    if !running.may_access(slot) {
        return Err(OTHER_SLOT);
    }
    Ok(Some(slot))
}

/// In a cross-core transaction: asks the owners of a command's keys whether it may run.
fn check_owners(
    core: &mut Core,
    demand: Demand,
    args: &Args<'_>,
    context: ExecContext,
) -> Result<(), Obstacle> {
    admit_across_cores(core, demand, args, context)?;
    check_script_write(core, demand, args).map_err(Obstacle::Route)
}
