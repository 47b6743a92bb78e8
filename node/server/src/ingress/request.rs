//! Chooses the way of a request on the ingress.

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use commands::table::{self, CommandRef, CrossCore, Group, Run, ServerCommand};
use commands::{Args, CommandResult};
use config::ParallelScripts;

use crate::client::connection::Client;
use crate::client::reply_queue::Ahead;
use crate::client::transaction::Transaction;
use crate::cluster_node::standalone;
use crate::command::Obstacle;
use crate::core::Core;
use crate::exec::admission;
use crate::ingress::cross_core::{self, OpenRequest, counts_moving_keys, serves_settled};
use crate::ingress::fan_out::{plan_of_request, run_on_process};
use crate::ingress::forward::LARGE_REQUEST;
use crate::ingress::log_order::{follows_earlier, may_write, predecessor};
use crate::ingress::queued;
use crate::ingress::slot_scripts::{begin_script, is_undisturbed};
use crate::process::CoreState;
use crate::route::{self, KeySlots};
use crate::scripts::ScriptKeys;

/// What is left for `exec` to do with a request.
#[must_use]
pub enum Next {
    /// Nothing: it has run, or is on its way to other cores.
    Done(CommandResult),
    /// Run it on this core.
    RunHere,
    /// The same, and call [`finish_own_script`](crate::ingress::finish_own_script).
    RunScript,
    /// Postpone or reject it.
    TurnAway(Obstacle),
    /// Run it in the cross-core transaction that is open now, write its error if it fails, and call
    /// [`finish_cross_core`](crate::ingress::finish_cross_core).
    RunCrossCore(OpenRequest),
}

/// How a request finds its cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// By the slot of its keys, if it has any.
    Owner,
    /// The same as part of a pipeline. It goes through the outbox if a sibling has the slot.
    Pipeline,
    /// It goes there in any case, behind earlier commands of its client.
    Outbox,
    /// It may use any core.
    AnyCore,
}

/// Chooses the path of a request, and makes sure that it takes effect after the earlier ones of its client. `None` if it
/// must wait for their replies.
#[inline(always)]
pub fn choose_path(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    keys: KeySlots,
) -> Option<Path> {
    if client.awaits_logs() {
        return None;
    }
    client.review_last_write();
    let path = path_of(core, client, command, args, keys);
    if !client.may_send_ahead(args) {
        probe::mark(Mark::PipelineWaitsForSiblings);
        return None;
    }
    // The messages of its earlier scripts must arrive first, and may still be at the gate.
    let minds_messages = command.has(table::PUBSUB) || client.is_subscriber();
    let has_earlier = client.has_reply_queue() || minds_messages && core.mesh.gates().has_pieces();
    if !has_earlier || client.in_multi() && command.cross_core != CrossCore::Exec {
        return Some(path);
    }
    // Users, directives, pauses and the cache of scripts change on all cores at once, also for commands that are under way.
    let changes_all =
        |row: CommandRef| row.has(table::ADMIN) || matches!(row.run, Run::Server(ServerCommand::ScriptFlush));
    if runs_any(client, command, changes_all) && client.has_reply_queue() {
        return None;
    }
    let is_in_outbox = client.ahead() == core.ingress.outbox.ahead();
    if path == Path::Pipeline && is_in_outbox {
        return Some(Path::Outbox);
    }
    if !client.awaits_commands() {
        // A transaction that changes what is known of a script can run meanwhile.
        let is_ordered = core.order_earlier_commands(client, is_in_outbox);
        return is_ordered
            .then(|| if command.is_script() { path_of(core, client, command, args, keys) } else { path });
    }
    // Not after WATCH: another client could see what the script has done, and still change a key before it is watched.
    let may_overtake = command.is_script()
        && core.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Yes
        && client.transaction().is_none();
    // Messages for one slot take one way, unless its keys are moving.
    let is_on_same_way = matches!((client.ahead(), keys), (Ahead::InSlot(earlier), KeySlots::In(slot))
        if may_overtake || earlier == slot && !core.env.process().any_core(CoreState::HoldsWrites));
    client.expect_requests(true);
    (is_on_same_way && path != Path::AnyCore && !minds_messages).then_some(Path::Owner)
}

/// The path of a script, once its client is known to be permitted to have it compiled.
pub fn review_path(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    keys: KeySlots,
    path: Path,
) -> Path {
    let is_fetched = core.scripting.fetch(command, args);
    let is_new =
        path == Path::AnyCore && (is_fetched || !client.in_multi() && core.scripting.learn(command, args));
    if is_new { path_of(core, client, command, args, keys) } else { path }
}

/// Compiles the EVALs of a transaction that is about to run, as long as its earlier commands find the same scripts.
fn learn_scripts(core: &mut Core, client: &Client) {
    let transaction = client.transaction().filter(|one| one.is_queueing() && !one.has_errors());
    let queue = transaction.into_iter().flat_map(Transaction::queue);
    // Far fewer than the cache holds, so that none evicts another.
    for queued in queue.filter(|queued| queued.command.group == Group::Scripting).take(100) {
        let words = queued.words();
        let (command, args) = (queued.command, &Args::new(&words));
        if !command.is_script() || core.scripting.lacks_script(command, args) {
            return;
        }
        core.scripting.learn(command, args);
        core.scripting.keep(command, args);
    }
}

#[inline(always)]
pub(super) fn path_of(
    core: &Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
    keys: KeySlots,
) -> Path {
    let ends_at_once = match (command.cross_core, keys) {
        (CrossCore::Owner, KeySlots::In(_)) => true,
        (CrossCore::Owner | CrossCore::OwnPort, _) => false,
        (CrossCore::Watch | CrossCore::EachSlot, _) | (_, KeySlots::Across) => return Path::AnyCore,
        (CrossCore::Script, KeySlots::In(slot)) => {
            match core.scripting.keys_of(core.env.config(), command, args) {
                _ if core.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Yes => false,
                // In a process of replicas, routing depends on the flags of the script, which the sibling may not have loaded.
                _ if client.in_multi() || core.cluster.is_process_of_replicas() => {
                    return Path::AnyCore;
                }
                ScriptKeys::Confined if args[2] == b"1" => true,
                ScriptKeys::Tagged { counts: true } => return Path::AnyCore,
                ScriptKeys::Tagged { .. } if is_undisturbed(core, slot) => false,
                // MIGRATE may have left its keys on two cores.
                _ if core.env.process().any_core(CoreState::HoldsWrites) => return Path::AnyCore,
                ScriptKeys::Confined => true,
                // As a message, it would make the next request wait.
                ScriptKeys::Declared if client.is_pipelining() => return Path::AnyCore,
                ScriptKeys::Declared | ScriptKeys::Tagged { .. } => false,
                ScriptKeys::Counting | ScriptKeys::Named | ScriptKeys::Unknown => return Path::AnyCore,
            }
        }
        (_, KeySlots::In(_)) if command.has_patterns(args) => return Path::AnyCore,
        (_, KeySlots::In(_)) => matches!(command.run, Run::Data(_)),
        (_, KeySlots::None) if command.is_script() || command.is_on_all_keys() || command.is_definition() => {
            return Path::AnyCore;
        }
        (_, KeySlots::None) => false,
    };
    let is_plain =
        || !command.may_block(args) && !client.is_asking() && !args.was_received_apart(LARGE_REQUEST);
    let is_pipelined = client.is_pipelining() || predecessor(core, client).is_some();
    if ends_at_once && is_pipelined && is_plain() { Path::Pipeline } else { Path::Owner }
}

/// Starts a request that has passed the checks: a server command, or one that may use any core. `slot` is that of its
/// keys if it was routed here.
pub fn run_request(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    slot: Option<Slot>,
) -> Next {
    if standalone::refuses(&core.env, client.origin(), command) {
        return Next::RunHere;
    }
    if is_census(client, command, args) && !core.env.process().client_moves().begin_census(core.env.bus_now())
    {
        return Next::TurnAway(Obstacle::Later);
    }
    if let Some(slot) = slot.filter(|_| command.is_script()) {
        let context = core.exec_context(client);
        return begin_script(core, command, args, slot, context)
            .map_or_else(Next::TurnAway, |()| Next::RunScript);
    }
    if command.cross_core == CrossCore::Search {
        return if client.awaits_commands() { Next::TurnAway(Obstacle::Later) } else { Next::RunHere };
    }
    let outcome = if may_span_cores(core, client, command, args) {
        if client.awaits_commands() {
            return Next::TurnAway(Obstacle::Later);
        }
        learn_scripts(core, client);
        let has_passed_gates = queued::start(core, client, command, args);
        if !has_passed_gates {
            return cross_core::start_pop(core, client, command, args)
                .unwrap_or_else(|| cross_core::begin(core, client, command, args));
        }
        Ok(())
    } else if command.has_rule(table::AFTER_EARLIER) && client.has_reply_queue() {
        // WAIT must not confirm writes that are still on their way to their cores.
        client.postpone();
        Ok(())
    } else if may_write(client, command) && !follows_earlier(core, client, core.env.index()) {
        Ok(())
    } else if let Some(plan) = plan_of_request(core, client, command, args) {
        run_on_process(core, client, command, args, plan)
    } else {
        return Next::RunHere;
    };
    core.clients.release_ready(client);
    Next::Done(outcome)
}

/// Draws the connection of a request that may use any core to where it costs least (`client::affinity`).
pub fn vote(core: &Core, client: &mut Client, command: CommandRef, args: &Args<'_>, keys: KeySlots) {
    let slot = match keys {
        KeySlots::In(slot) => Some(slot),
        // Its search always begins there, and may end there.
        _ if cross_core::is_pop(command) => {
            cross_core::keys_of(command, args).first().map(|key| key_slot(key))
        }
        _ => None,
    };
    if let Some(slot) = slot {
        client.vote(core.cluster.serving_sibling(slot).unwrap_or(core.env.index()));
    } else if command.is_script()
        && core.scripting.keys_of(core.env.config(), command, args) == ScriptKeys::Unknown
    {
        // Such scripts take turns anyway. On one core they share a turn, and the writes to the logs after it.
        client.vote(core.env.process().core_count() as u16 - 1);
    }
}

/// Whether a request looks for clients on all cores.
fn is_census(client: &Client, command: CommandRef, args: &Args<'_>) -> bool {
    use ServerCommand::{ClientKill, ClientList, ClientTracking, ClientUnblock};
    if let Run::Server(ClientTracking) = command.run {
        return (3..args.len()).any(|at| args.is(at, "redirect"));
    }
    runs_any(client, command, |row| {
        matches!(row.run, Run::Server(ClientKill | ClientList | ClientTracking | ClientUnblock))
    })
}

/// Whether `command`, or one that it runs as EXEC, passes `test`.
#[inline(always)]
pub(super) fn runs_any(client: &Client, command: CommandRef, test: impl Fn(CommandRef) -> bool) -> bool {
    let queue = || client.transaction().into_iter().flat_map(Transaction::queue);
    test(command) || command.cross_core == CrossCore::Exec && queue().any(|queued| test(queued.command))
}

/// Whether a request must be atomic on any cores, through the gates or under the coordinator lock.
fn may_span_cores(core: &Core, client: &Client, command: CommandRef, args: &Args<'_>) -> bool {
    match (command.run, command.cross_core) {
        (_, CrossCore::Exec) => client
            .transaction()
            .is_some_and(|transaction| needs_more_than_own_slot(core, client, transaction)),
        (_, CrossCore::Script) => !gets_no_script(core, command, args),
        _ if queued::is_message(command) => queued::has_publisher(core, command, args),
        (Run::Server(_), _) => command.holds_all_cores(args) || counts_moving_keys(&core.env, command),
        _ => true,
    }
}

/// Whether the reply to a call is NOSCRIPT: [`review_path`] has found its script on no core, and no other error comes first.
fn gets_no_script(core: &Core, command: CommandRef, args: &Args<'_>) -> bool {
    let is_served = |key: &&[u8]| cross_core::owner_of(core, key_slot(key)).is_some();
    core.scripting.lacks_script(command, args)
        && core.busy_script_error().is_none()
        && !core.env.process().is_starting()
        && cross_core::holds_nothing_back(core)
        && !admission::refuses_commands(core)
        && cross_core::keys_of(command, args).iter().all(is_served)
}

/// Whether a transaction runs and needs more than one slot of this core, with its watched keys and its client's last write here.
fn needs_more_than_own_slot(core: &Core, client: &Client, transaction: &Transaction) -> bool {
    let is_here = transaction.watched_siblings().is_empty()
        && predecessor(core, client).is_none_or(|last| last == core.env.index() || !transaction.has_writes())
        && transaction.slot().is_some_and(|slot| serves_settled(&core.cluster, slot));
    transaction.is_queueing() && !transaction.has_errors() && !(is_here && only_slot(transaction).is_some())
}

/// The slot of a transaction that has nothing but data commands on one slot.
pub(super) fn only_slot(transaction: &Transaction) -> Option<Slot> {
    transaction.slot().filter(|slot| {
        !transaction.is_cross_slot()
            && transaction.queue().iter().all(|queued| {
                let (row, words) = (&queued.command, queued.words());
                matches!(row.run, Run::Data(_))
                    && route::keys_of(row, &Args::new(&words)) == KeySlots::In(*slot)
                    && !row.reads_unnamed_keys()
            })
    })
}
