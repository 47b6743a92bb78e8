//! Commands about the whole process, which run on all cores when a client sends them to the ingress.
//!
//! The row of a command says how the replies of the cores are merged into one. Reports such as INFO are not sent as
//! replies: each core sends its data as a [`CoreReport`], and the merged data is written as one reply.

use std::mem;

use base::Slot;
use commands::table::{self, CommandRef, CrossCore, Merge, Run, ServerCommand};
use commands::{Args, CommandResult, Error};
use config::Config;
use resp::{Reply, parse_integer};
use runtime::clock::TscInstant;

use crate::admin::debug;
use crate::admin::hotkeys::start_tracking;
use crate::admin::report::{CoreReport, ReportRequest};
use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::gather::{PartialReply, ReplyMerge};
use crate::client::pending_report::{PendingReport, ReportPart};
use crate::client::reply_queue::ReplyEntry;
use crate::connections::handlers::acl::is_log_reset;
use crate::coordinator::{CoreSet, Cores};
use crate::core::Core;
use crate::exec::server_commands::run_call;
use crate::ingress::forward::{core_of_slot, header_of, send_request};
use crate::ingress::{answers, each_slot};
use crate::mesh::frame::{Kind, Words};
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::pubsub::monitor::notify_monitors;
use crate::replication::can_wait_alone;

/// How one call of a server command reaches the cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Plan {
    /// Each core runs it, and the replies are merged.
    Parts(ReplyMerge),
    /// Each core collects a report.
    Report,
    /// It runs on the owner of the slot whose number is the argument at this index.
    SlotOwner(usize),
    /// It runs once for each slot of its keys.
    EachSlot,
}

/// How a call reaches the cores; `None` if it needs only that of its client.
#[inline]
pub(super) fn plan_of(env: &Env, command: CommandRef, args: &Args<'_>) -> Option<Plan> {
    match command.cross_core {
        CrossCore::EachSlot => Some(Plan::EachSlot),
        _ if env.process().core_count() == 1 => None,
        CrossCore::AllCores(merge, _) => Some(Plan::Parts(reply_merge(merge, env.config(), args))),
        CrossCore::ReportOrReset if is_log_reset(args) => Some(Plan::Parts(ReplyMerge::Ok)),
        CrossCore::Report(_) | CrossCore::ReportOrReset => Some(Plan::Report),
        CrossCore::SlotOwner(index) => Some(Plan::SlotOwner(index)),
        CrossCore::BySubcommand if debug::is_report(args) => Some(Plan::Report),
        CrossCore::BySubcommand => debug::merge_of(args).map(Plan::Parts),
        _ => None,
    }
}

/// The same for a request by itself, outside a transaction.
#[inline]
pub(super) fn plan_of_request(
    core: &mut Core,
    client: &Client,
    command: CommandRef,
    args: &Args<'_>,
) -> Option<Plan> {
    match command.run {
        // It is the health check of the whole process, so it also runs on the cores that may be stuck. Its reply is that of the
        // client's core, which comes first, unless another has an error.
        Run::Server(ServerCommand::Ping) if core.mesh.pulses().is_any_late(core.env.steady_ms()) => {
            Some(Plan::Parts(ReplyMerge::RandomNonNull(0)))
        }
        Run::Server(ServerCommand::Wait) if can_wait_alone(core, client, args) => None,
        // redis-py asks before each pipeline with scripts.
        Run::Server(ServerCommand::ScriptExists)
            if reply_merge(Merge::Loaded, core.env.config(), args) == ReplyMerge::Max
                && core.scripting.has_all(&args[2..]) =>
        {
            None
        }
        _ => plan_of(&core.env, command, args),
    }
}

/// What the `merge` of a row means for one call.
pub(super) fn reply_merge(merge: Merge, config: &Config, args: &Args<'_>) -> ReplyMerge {
    match merge {
        Merge::Ok => ReplyMerge::Ok,
        Merge::Any | Merge::Random => ReplyMerge::RandomNonNull(0),
        Merge::FirstSuccess => ReplyMerge::FirstSuccess,
        // With an address, killing no client is an error. With filters, the reply is the number of killed clients.
        Merge::Killed if args.len() == 3 => ReplyMerge::FirstSuccess,
        Merge::Sum | Merge::Killed => ReplyMerge::Sum,
        Merge::Min => ReplyMerge::Min,
        Merge::Join => ReplyMerge::Join(usize::MAX),
        Merge::JoinUpTo(index) => ReplyMerge::Join(
            args.integer(index).ok().and_then(|most| usize::try_from(most).ok()).unwrap_or(0),
        ),
        Merge::Union => ReplyMerge::Union,
        Merge::CountUnion => ReplyMerge::CountUnion,
        Merge::SumPairs => ReplyMerge::SumPairs,
        // A cross-core transaction fetches its script from any core that has it.
        Merge::Loaded if config.ringmaster.ingress_parallel_scripts == config::ParallelScripts::Yes => {
            ReplyMerge::Min
        }
        Merge::Max | Merge::Loaded => ReplyMerge::Max,
    }
}

/// Runs a command on the cores of the process.
pub(super) fn run_on_process(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    plan: Plan,
) -> CommandResult {
    let (start, noted) = (TscInstant::now(), core.telemetry.log_mark());
    notify_monitors(core, client, command, args, core.env.index());
    let mut outcome = Ok(());
    match plan {
        Plan::Report => outcome = collect_reports(core, client, command, args),
        Plan::SlotOwner(index) => {
            // Without an owner, the command runs here and replies with the error.
            let owner = owner_of_number(core, client, args.get(index)).unwrap_or(core.env.index());
            run_parts(core, client, command, args, &[owner], ReplyEntry::Pending)
        }
        Plan::EachSlot => outcome = each_slot::send_parts(core, client, command, args),
        Plan::Parts(merge) => {
            let cores = cores_of_parts(core, command, args);
            let gather = Box::new(PartialReply::new(merge, cores.len()));
            run_parts(core, client, command, args, &cores, ReplyEntry::Gather(gather))
        }
    }
    core.count_call(command, args, start, outcome.is_err());
    core.telemetry.set_log_client(noted, client.peer(), client.name());
    if command.has_rule(table::BEFORE_LATER) {
        client.await_sibling();
    }
    client.count_commands(u64::from(!client.awaits_sibling()));
    core.serve_blocked();
    outcome
}

/// This core, and the siblings that a command needs.
fn cores_of_parts(core: &mut Core, command: CommandRef, args: &Args<'_>) -> Cores {
    let (mut cores, now_ms) = (core.all_cores(), core.env.steady_ms());
    match command.run {
        Run::Server(ServerCommand::Ping) => {
            cores.retain(|one| *one == core.env.index() || core.mesh.pulses().is_late(*one, now_ms))
        }
        Run::Server(ServerCommand::PubsubNumsub | ServerCommand::PubsubShardnumsub) => {
            let needed: CoreSet =
                args[2..].iter().flat_map(|channel| core.shared.subscribers(channel)).collect();
            cores.retain(|one| *one == core.env.index() || needed.contains(*one))
        }
        _ => {}
    }
    cores
}

/// The sibling that owns the slot with this `number`.
fn owner_of_number(core: &Core, client: &Client, number: Option<&&[u8]>) -> Option<u16> {
    let slot = Slot::new(parse_integer(number?)?.try_into().ok()?)?;
    core_of_slot(&core.cluster, client, slot).ok()?
}

/// Runs a command on `cores`, whose replies go to this `entry`.
fn run_parts(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    cores: &[u16],
    entry: ReplyEntry,
) {
    let (own, reply_seq) = (core.env.index(), core.clients.reserve_reply(client, entry));
    let header = header_of(&core.tracking, client, Kind::Part, command, args, Slot::ZERO, reply_seq);
    cores.iter().filter(|one| **one != own).for_each(|sibling| send_request(core, &header, args, *sibling));
    if cores.contains(&own) {
        let part = reply_of_part(core, client, command, args, (client.session(), reply_seq));
        client.store_part(reply_seq, &part);
    }
}

/// Like [`run_server_part`], but keeps the reply or the error apart from the other replies of the client.
pub(super) fn reply_of_part(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    place: (SessionId, u32),
) -> Reply {
    let mut part = Reply::new(client.proto());
    mem::swap(client.reply_mut(), &mut part);
    let outcome = run_server_part(core, client, command, args, place);
    mem::swap(client.reply_mut(), &mut part);
    if let Err(error) = outcome {
        // The part of another core may still succeed.
        let is_final = plan_of(&core.env, command, args) != Some(Plan::Parts(ReplyMerge::FirstSuccess));
        core.telemetry.fail_part(&mut part, (0, 0), &error, is_final);
    }
    part
}

/// Runs the handler of a server command as one part. `place` is the client's session and the number of its reply. A part
/// that blocks writes nothing now and fills in its reply later.
pub(super) fn run_server_part(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
    place: (SessionId, u32),
) -> CommandResult {
    let Run::Server(kind) = command.run else { unreachable!("only server commands have parts") };
    run_call(core, &mut Call { client, kind, command, args, may_block: false, part: Some(place) })
}

/// The part of a report that the core of its client has.
pub(super) fn begin_report(
    core: &mut Core,
    client: &Client,
    command: ServerCommand,
    args: &Args<'_>,
) -> Result<CoreReport, Error> {
    if command == ServerCommand::HotkeysStart {
        start_tracking(core, args, true)?;
    }
    crate::replication::count_traffic(core);
    let request = ReportRequest { command, args, db: client.db(), client: Some(client), of_process: true };
    CoreReport::collect(core, request)
}

/// Collects this core's part of a report and requests the parts of the siblings.
fn collect_reports(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> CommandResult {
    let Run::Server(kind) = command.run else { unreachable!("only server commands are reports") };
    let report = begin_report(core, client, kind, args)?;
    let words = (0..args.len()).map(|i| args.to_bytes(i)).collect();
    let missing = core.env.process().core_count() - 1;
    let pending = PendingReport::new(Box::new(report), merge_reports, missing, kind, words);
    let reply_seq = core.clients.reserve_reply(client, ReplyEntry::Report(Box::new(pending)));
    let header = header_of(&core.tracking, client, Kind::Report, command, args, Slot::ZERO, reply_seq);
    core.mesh.siblings().for_each(|sibling| send_request(core, &header, args, sibling));
    Ok(())
}

fn merge_reports(report: &mut ReportPart, part: ReportPart) {
    if let (Some(report), Ok(part)) = (report.downcast_mut::<CoreReport>(), part.downcast::<CoreReport>()) {
        report.merge(*part);
    }
}

/// Adds a sibling's part to a report, and replies to the client after the last one.
pub fn on_report(core: &mut Core, session: SessionId, reply_seq: u32, part: ReportPart) {
    let Some(client) = core.clients.of_mut(session) else { return };
    let mut reply = Reply::new(client.proto());
    let Some(PendingReport { report, command, words, .. }) = client.add_report_part(reply_seq, part) else {
        return;
    };
    let Ok(report) = report.downcast::<CoreReport>() else { return };
    let words: Words<'_> = words.iter().map(|word| &word[..]).collect();
    let mark = reply.mark();
    if let Err(error) = report.write(core, command, &Args::new(&words), &mut reply) {
        core.telemetry.fail(&mut reply, mark, &error);
    }
    answers::answer(core, session, reply_seq, &reply);
}
