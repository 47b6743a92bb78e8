//! Commands of a cross-core transaction that run on all cores: those on whole databases, and those about the server.

use commands::table::{self, CommandRef, CrossCore, Merge, ServerCommand};
use commands::{Args, CommandResult, Origin};
use resp::Reply;

use crate::admin::report::{CoreReport, ReportRequest};
use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::reply_queue::to_bytes;
use crate::cluster_node::standalone;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::exec::server_commands::run_call;
use crate::ingress::cross_core::copies::without_copies;
use crate::ingress::cross_core::cores_of_command;
use crate::ingress::cross_core::keys::{Outcome, Request, run_as_job};
use crate::ingress::fan_out::{Plan, begin_report, plan_of, reply_merge, reply_of_part, run_server_part};
use crate::ingress::queued::is_message;
use crate::mesh::sized_message::Parcel;
use crate::scripts::with_internal_client;
use crate::{migration, pubsub};

/// Runs a command on whole databases.
pub(super) fn run_on_all_keys(core: &mut Core, request: Request<'_>, merge: Merge) -> Outcome {
    migration::collect_moving_slots(core, &core.all_cores());
    let counts_keys = matches!(merge, Merge::Sum | Merge::Join);
    let merge = match merge {
        Merge::Random => ReplyMerge::RandomNonNull(core.random.next_u64()),
        _ => reply_merge(merge, core.env.config(), &Args::new(request.words)),
    };
    let (cores, parts) = run_on_each_core(core, request, core.all_cores());
    let mut whole = PartialReply::new(merge, parts.len());
    let whole =
        parts.into_iter().find_map(|part| whole.add(part.resp(), request.proto)).unwrap_or_default().into();
    if counts_keys { without_copies(core, request, &cores, whole) } else { whole }
}

/// Runs a data command on `cores`, as one call. Returns those whose keys the ingress shows, and their outcomes.
pub(super) fn run_on_each_core(core: &mut Core, request: Request<'_>, cores: Cores) -> (Cores, Vec<Outcome>) {
    let first = if cores.contains(&core.env.index()) { core.env.index() } else { cores[0] };
    let parts = core.on_cores(&cores, |core| {
        let is_first = core.env.index() == first;
        let request = if is_first { request } else { request.step(request.command, request.words) };
        let writes = request.command.has(table::WRITE);
        // A script that has written is not refused, but the keys of a replica are not its to change.
        if writes && is_read_only_replica(core) {
            return (false, None);
        }
        let is_shown = writes || core.cluster.has_keys_of_process();
        // The first part counts the call.
        (is_shown, (is_shown || is_first).then(|| run_as_job(core, request, &mut |_| ())))
    });
    // While roles change, each core may leave the keys to another one. There must be a reply all the same.
    let is_any_shown = parts.iter().any(|(is_shown, _)| *is_shown);
    let shown = |(core, (is_shown, part)): (u16, (bool, Option<Parcel<Outcome>>))| {
        (is_shown || !is_any_shown).then_some((core, part?.open()))
    };
    cores.into_iter().zip(parts).filter_map(shown).unzip()
}

/// Whether only its master may change the keys of this core. Beside masters, `replica-read-only no` makes no difference: the keys
/// belong to another process.
fn is_read_only_replica(core: &Core) -> bool {
    let (cluster, is_read_only) = (&core.cluster, core.env.config().replication.replica_read_only);
    cluster.myself().is_replica()
        && (is_read_only || cluster.config().synchronous || !cluster.is_process_of_replicas())
        && !core.scripting.outlives_master()
}

/// Runs a server command. Within a cross-core transaction, one about the whole server runs on all cores.
pub fn run_server_command(
    core: &mut Core,
    client: &mut Client,
    kind: ServerCommand,
    command: CommandRef,
    args: &Args<'_>,
    context: ExecContext,
) -> CommandResult {
    if standalone::refuses(&core.env, context.origin, command) {
        return Err(standalone::NO_CLUSTER);
    }
    let coordinator = &core.coordinator;
    let reaches_siblings =
        coordinator.is_open() && coordinator.has_lock() && !command.has_rule(table::LOCAL_IN_TRANSACTION);
    if kind == ServerCommand::Publish
        && (reaches_siblings || context.origin == Origin::Ingress && core.env.process().core_count() > 1)
    {
        let receivers = pubsub::publish_in_batch(core, args);
        client.reply_mut().integer(receivers as i64);
        return Ok(());
    }
    let merge = match reaches_siblings.then(|| plan_of(&core.env, command, args)).flatten() {
        None | Some(Plan::EachSlot) => {
            return run_call(
                core,
                &mut Call { client, kind, command, args, may_block: context.may_block, part: None },
            );
        }
        Some(Plan::Report) => return report_of_all_cores(core, client, kind, args),
        Some(Plan::Parts(merge)) => merge,
        // Only the part of the slot's owner succeeds.
        Some(Plan::SlotOwner(_)) => ReplyMerge::FirstSuccess,
    };
    run_parts(core, client, Request { command, words: args, proto: client.proto(), context }, merge);
    Ok(())
}

fn report_of_all_cores(
    core: &mut Core,
    client: &mut Client,
    command: ServerCommand,
    args: &Args<'_>,
) -> CommandResult {
    let mut report = begin_report(core, client, command, args)?;
    let (db, words): (_, &[&[u8]]) = (client.db(), args);
    let parts = core.on_cores(&core.sibling_cores(), |core| {
        let (args, client) = (&Args::new(words), None);
        crate::replication::count_traffic(core);
        Parcel::new(|| {
            CoreReport::collect(core, ReportRequest { command, args, db, client, of_process: true })
        })
    });
    parts.into_iter().flat_map(Parcel::open).for_each(|part| report.merge(part));
    report.write(core, command, args, client.reply_mut())
}

/// Runs a part of a server command on each core, and merges the replies.
fn run_parts(core: &mut Core, client: &mut Client, request: Request<'_>, merge: ReplyMerge) {
    let Request { command, words, proto, context } = request;
    let run = |core: &mut Core, client: &mut Client| {
        run_server_part(core, client, command, &Args::new(words), (context.session, 0))
    };
    let (own, mut cores) = (core.env.index(), core.claimed_cores());
    // The keys of a master's commands are held already, so a later subscriber cannot find them unchanged.
    if is_message(command) && core.data.is_replaying() {
        let needed = cores_of_command(core, command, &Args::new(words));
        cores.retain(|core| needed.contains(*core));
    }
    let mut merged = None;
    let mut whole = PartialReply::new(merge, cores.len());
    if command.has_rule(table::SNAPSHOT) {
        migration::collect_moving_slots(core, &cores);
    } else {
        // This part may concern the client itself, as CLIENT KILL does.
        cores.retain(|core| *core != own);
        let part = reply_of_part(core, client, command, &Args::new(words), (context.session, 0));
        let has_failed = merge != ReplyMerge::FirstSuccess && to_bytes(&part).starts_with(b"-");
        if has_failed && command.cross_core == CrossCore::BySubcommand {
            // The other parts may rely on this one: DEBUG RELOAD would load files that it has not saved.
            return client.reply_mut().append(&part);
        }
        merged = whole.add(&to_bytes(&part), proto);
    }
    let parts = core.on_cores(&cores, |core| {
        let mut reply = Reply::new(proto);
        if let Err(error) = with_internal_client(core, &mut reply, context, run) {
            core.telemetry.fail_part(&mut reply, (0, 0), &error, core.env.index() == own);
        }
        Parcel::new(|| to_bytes(&reply))
    });
    client.reply_mut().append(
        &parts.into_iter().find_map(|part| whole.add(&part.open(), proto)).or(merged).unwrap_or_default(),
    );
}
