//! Runs the commands that siblings have forwarded.

use std::iter;

use base::probe::{self, Mark};
use bytes::Bytes;
use cluster::{ClientTransport, Cluster};
use commands::table::{self, Run};
use commands::{Args, CommandResult, Origin};
use resp::{Proto, Reply};
use runtime::clock::TscInstant;

use crate::admin::report::{CoreReport, ReportRequest};
use crate::blocking::{UNBLOCKED, confirm_wait, serve_local_waiters};
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::connections::log_clients::set_log_client;
use crate::core::Core;
use crate::core::message::Message;
use crate::eviction::make_room;
use crate::exec::admission;
use crate::ingress::fan_out::run_server_part;
use crate::ingress::slot_scripts::{begin_script, finish_script};
use crate::ingress::{answers, deferred};
use crate::mesh::frame;
use crate::mesh::frame::{Header, Kind, Words, each_frame};
use crate::mesh::sized_message::SizedMessage;
use crate::prefetch::{REQUESTS, prefetch_keys};
use crate::route::{self, OnReplicas, Route, RouteFlags, TRY_AGAIN};
use crate::scripts::{Caller, with_internal_client};
use crate::writes::watch_key;
use crate::{scripts, tracking};

/// How often a command may be forwarded. The limit breaks a loop between two cores that each take the other for the
/// owner.
const HOPS_MAX: u8 = 64;

/// A forwarded request.
#[derive(Clone, Copy)]
struct Forwarded<'a> {
    header: &'a Header,
    args: &'a Args<'a>,
    /// It has come through the gate, so it must not wait, and no other request may run before the rest of its piece.
    is_ordered: bool,
}

/// The sibling that has the keys of a request by now, and the kind of frame for it.
type Hop = (u16, Kind);

/// Runs commands from siblings, or holds them back.
pub fn run_frames(core: &mut Core, frames: &[u8]) {
    run_commands(core, frames, false);
}

pub(super) fn run_commands(core: &mut Core, mut frames: &[u8], is_ordered: bool) {
    // They may have been sent after this iteration began, by a client that has seen a key's time pass.
    core.update_clock();
    let mut unforeseen = frames.len();
    let (mut reply, mut words) =
        (Reply::with_buffer(core.clients.take_buffer(), Proto::default()), Words::new());
    while !frames.is_empty() {
        let start = frames;
        if frames.len() <= unforeseen {
            unforeseen = prefetch_frames(core, frames);
        }
        let mut header = frame::read_request_into(&mut frames, &mut words);
        let whole = &start[..start.len() - frames.len()];
        if header.warrant.is_some() && core.scripting.is_replaced(header.command(), &Args::new(&words)) {
            probe::mark(Mark::FunctionIsReplacedOnItsWay);
            header.warrant = None;
        }
        core.propagation.set_pipeline_step(header.step);
        core.telemetry.begin_request(whole.len());
        if !try_forwarded(
            core,
            Forwarded { header: &header, args: &Args::new(&words), is_ordered },
            &mut reply,
        ) {
            core.postponed.push_frames(header.session, whole);
            continue;
        }
        if header.hops > 0 {
            confirm_wait(core, header.session);
        }
        core.telemetry.timer().next_follows();
    }
    core.telemetry.timer().stop();
    core.clients.give_buffer(reply.into_buffer());
}

/// Runs commands from siblings that were held back.
pub fn run_postponed_frames(core: &mut Core, frames: &[u8]) {
    run_frames(core, frames);
    each_frame(frames).for_each(|(header, _)| confirm_wait(core, header.session));
}

/// Runs a command whose arguments were moved here, or holds it back.
pub fn run_large_request(core: &mut Core, header: &Header, buffers: Vec<Vec<u8>>) {
    let buffers: Vec<Bytes> = buffers.into_iter().map(Bytes::from).collect();
    let words: Words<'_> = buffers.iter().map(|buffer| &buffer[..]).collect();
    let args = &Args::from_buffers(&words, &buffers);
    core.update_clock();
    core.telemetry.begin_request(args.request_len());
    if !try_forwarded(core, Forwarded { header, args, is_ordered: false }, &mut Reply::default()) {
        let mut frames = Vec::new();
        frame::write_request(&mut frames, header, args);
        core.postponed.push_frames(header.session, &frames);
    }
    core.telemetry.timer().stop();
}

/// Prefetches the memory that the next commands need. Returns how many bytes of `frames` are not covered.
fn prefetch_frames(core: &Core, frames: &[u8]) -> usize {
    let mut rest = frames;
    let next = || (!rest.is_empty()).then(|| frame::skip_request(&mut rest));
    let keys = iter::from_fn(next).take(REQUESTS).filter_map(|(slot, key)| Some((slot, key?)));
    prefetch_keys(&core.cluster, &core.data, keys);
    rest.len()
}

/// Runs, refuses or passes on one request, and sends its reply, for which `reply` is the buffer. Returns false if it
/// must wait.
#[inline(always)]
fn try_forwarded(core: &mut Core, request: Forwarded<'_>, reply: &mut Reply) -> bool {
    let header = request.header;
    if header.command().is_script() {
        core.scripting.fetch(header.command(), request.args);
    }
    let mut admitted = admit_forwarded(core, request);
    let begins_script =
        matches!(admitted, Ok(None)) && header.warrant.is_none() && header.command().is_script();
    if begins_script {
        admitted = begin_script(core, header.command(), request.args, header.slot, context_of(header, true))
            .map(|()| None);
    }
    let has_script = begins_script && admitted.is_ok();
    if let Err(Obstacle::Later) = admitted {
        probe::require(|| !request.is_ordered, "a gate keeps its promise");
        probe::mark(Mark::ForwardedCommandIsPostponed);
        return false;
    }
    if header.session.core != core.env.index() {
        core.telemetry.count_run_for_sibling();
    }
    reply.proto = header.proto;
    if header.tracks {
        tracking::hold_invalidations(core, header.session);
    }
    let noted = core.telemetry.log_mark();
    let is_on_keys = || matches!(header.kind, Kind::Run | Kind::Asking);
    let unblocked = core.postponed.unblocked_with_error(header.session).filter(|_| {
        is_on_keys() && header.command().has(table::WRITE) && header.command().may_block(request.args)
    });
    let is_killed = core.postponed.is_killed(header.session) && is_on_keys() && header.may_refuse;
    let outcome = match admitted {
        Ok(_) if unblocked == Some(true) => Err(UNBLOCKED),
        Ok(_) if unblocked.is_some() || is_killed => {
            reply.null_array();
            Ok(())
        }
        Ok(None) => run_forwarded(core, request, reply),
        Ok(Some(hop)) => {
            probe::mark(Mark::ForwardedCommandFollowsSlot);
            pass_on(core, request, hop);
            Ok(())
        }
        Err(obstacle) => refuse_forwarded(core, header, obstacle),
    };
    if let Err(error) = outcome {
        core.telemetry.fail_part(reply, (0, 0), &error, header.counts);
    }
    set_log_client(core, header.session, noted);
    if !reply.is_empty() {
        core.telemetry.finish_request(reply.len());
        if header.kind == Kind::Run {
            answers::limit_replies(core, header, reply, (0, 0));
        }
        match core.overtakes_shares(header.command(), header.slot)
            && header.kind == Kind::Run
            // An invalidation must not overtake the reply that it is about.
            && !header.tracks
            && core.tracking.prefixes() == 0
            && !core.propagation.is_sharing()
        {
            true => deferred::answer_read(core, header.session, header.reply_seq, reply),
            false => answers::answer(core, header.session, header.reply_seq, reply),
        }
    }
    if header.tracks {
        tracking::release_invalidations(core);
    }
    reply.clear();
    if has_script {
        finish_script(core);
    }
    // Serve blocked clients before the next command, which may belong to the same pipeline. It must not take
    // elements that they wait for.
    if request.is_ordered {
        serve_local_waiters(core);
    } else {
        core.serve_blocked();
    }
    true
}

/// Checks a request as a whole. `None` if it may run here.
#[inline(always)]
fn admit_forwarded(core: &mut Core, request: Forwarded<'_>) -> Result<Option<Hop>, Obstacle> {
    let Forwarded { header, args, .. } = request;
    if core.postponed.has_commands_of(header.session) {
        return Err(Obstacle::Later);
    }
    make_room(core);
    match header.kind {
        // The digests of two different sets of libraries are the same.
        Kind::Run if request.is_ordered && header.warrant.is_none() && header.command().is_script() => {
            Err(Obstacle::Later)
        }
        // BUSY is for other clients. The pipeline of the script's own client would go on without this command.
        Kind::Run | Kind::Asking
            if !request.is_ordered && core.scripting.suspended_caller() == Some(header.session) =>
        {
            Err(Obstacle::Later)
        }
        Kind::Run | Kind::Asking => admit_frame(core, header, args, !request.is_ordered),
        Kind::Part if header.command().has_rule(table::DECIDED_BY_FIRST) => Ok(None),
        Kind::Part if header.command().has_rule(table::AFTER_SCRIPT) && core.scripting.is_busy() => {
            Err(Obstacle::Later)
        }
        // It does not wait, because the core that received the command has checked its own pause.
        Kind::Part => {
            match admission::check_owner(
                core,
                Demand::request(header.command(), header.command().flags),
                false,
            ) {
                Err(Obstacle::Later) => Ok(None),
                admitted => admitted.map(|()| None),
            }
        }
        Kind::Report | Kind::Watch | Kind::Forget | Kind::Watched => Ok(None),
    }
}

/// Routes and checks one command.
#[inline(always)]
pub(super) fn admit_frame(
    core: &Core,
    header: &Header,
    args: &Args<'_>,
    may_wait: bool,
) -> Result<Option<Hop>, Obstacle> {
    let command = header.command();
    let flags = core.flags_of(command, args);
    let on_replicas = OnReplicas::of(&core.env, &core.cluster, true, || flags);
    let route_flags = RouteFlags { on_replicas, ..route_flags_of(header) };
    let route = core.route(command, args, header.db, header.slot, route_flags);
    // It waits here until the replicas know that its key has left.
    let is_leaving = matches!(route, Route::Ask(_))
        && core.migration.holds_writes_in(header.slot)
        && core.migration.holds_command(Some(header.slot), command, args, || flags);
    // Its slot has begun to move since it was sent. It takes the lock, and finds its keys on both cores.
    let follows_keys = || {
        command.is_script()
            && header.warrant.is_none()
            && route == Route::Refuse(TRY_AGAIN)
            && core.env.config().ringmaster.ingress_parallel_scripts == config::ParallelScripts::Tagged
    };
    if route != Route::Here && !is_leaving && !follows_keys() {
        return next_hop_of(&core.cluster, header, route).map(Some);
    }
    let demand = Demand { command, flags, may_refuse: header.may_refuse, may_wait };
    // Reads wait too: the new owner may already take writes.
    let is_migrating = core.migration.holds_writes_in(header.slot)
        || core.migration.holds_unnamed_writes(command, flags) && header.warrant.is_none()
        // The parts of a MIGRATE take turns, or each would open a connection.
        || command.cross_core == table::CrossCore::EachSlot && core.migration.holds_writes();
    admission::check_owner(core, demand, is_migrating).map(|()| None)
}

/// How a command is routed, and the commands that it calls if it is a script.
#[inline(always)]
fn route_flags_of(header: &Header) -> RouteFlags {
    RouteFlags { asking: header.kind == Kind::Asking, ..RouteFlags::default() }
}

fn next_hop_of(cluster: &Cluster, header: &Header, route: Route) -> Result<Hop, Obstacle> {
    let kind = |asking| if asking { Kind::Asking } else { header.kind };
    let hop = route::sibling_of(cluster, &route).map(|(core, asking)| (core, kind(asking)));
    hop.filter(|_| header.hops < HOPS_MAX).ok_or_else(|| {
        Obstacle::Route(route::refusal(route, cluster, header.slot, ClientTransport::default()))
    })
}

/// Sends a request after its keys.
fn pass_on(core: &mut Core, request: Forwarded<'_>, (core_index, kind): Hop) {
    let Forwarded { header, args, .. } = request;
    if let Some(out) = core.mesh.requests(core_index) {
        frame::write_request(out, &Header { kind, hops: header.hops + 1, ..*header }, args);
    }
}

fn refuse_forwarded(core: &mut Core, header: &Header, obstacle: Obstacle) -> CommandResult {
    probe::mark(Mark::ForwardedCommandIsRefused);
    let error = obstacle.into_error();
    if header.counts { core.telemetry.reject_command(header.command(), error) } else { Err(error) }
}

/// Runs a request that was admitted.
#[inline(always)]
fn run_forwarded(core: &mut Core, request: Forwarded<'_>, reply: &mut Reply) -> CommandResult {
    let Forwarded { header, args, .. } = request;
    match header.kind {
        Kind::Run | Kind::Asking | Kind::Watched | Kind::Part => {
            return run_frame(core, header, args, reply);
        }
        Kind::Report => report_to_sibling(core, header, args, reply),
        Kind::Watch => watch_frame(core, header, args, reply),
        Kind::Forget => core.forget_session(header.session),
    }
    Ok(())
}

/// On whose behalf a frame runs.
#[inline]
pub(super) fn context_of(header: &Header, may_block: bool) -> ExecContext {
    let Header { session, db, no_touch, denies_patterns, tracks, counts, .. } = *header;
    let (reply_seq, user, origin) = (Some(header.reply_seq), Some(header.user), Origin::Ingress);
    ExecContext { session, reply_seq, db, origin, may_block, no_touch, user, denies_patterns, tracks, counts }
}

fn run_frame(core: &mut Core, header: &Header, args: &Args<'_>, reply: &mut Reply) -> CommandResult {
    let command = header.command();
    core.telemetry.log_large_request(&core.env, command, args);
    let (session, context) = (header.session, context_of(header, true));
    match command.run {
        Run::Server(_) if command.is_script() => {
            let (start, before) = (TscInstant::now(), reply.len());
            let was_suspended = core.scripting.is_suspended();
            let caller = Caller {
                context,
                route_flags: route_flags_of(header),
                is_confined: header.warrant.is_some(),
            };
            let outcome = scripts::run_script(core, caller, command, args, reply);
            if was_suspended || !core.scripting.is_suspended() {
                core.count_server_command(command, args, start, outcome.is_err(), reply.len() - before);
            }
            outcome
        }
        Run::Server(_) => with_internal_client(core, reply, context, |core, client| {
            run_server_part(core, client, command, args, (session, header.reply_seq))
        }),
        _ => core.run_data(reply, command, args, Some(header.slot), context),
    }
}

/// Collects this core's part of a report and sends it. An error is sent as the reply.
fn report_to_sibling(core: &mut Core, header: &Header, args: &Args<'_>, reply: &mut Reply) {
    let command = header.command();
    let Run::Server(kind) = command.run else { return };
    crate::replication::count_traffic(core);
    let message = SizedMessage::try_new(|| {
        let report = CoreReport::collect(
            core,
            ReportRequest { command: kind, args, db: header.db, client: None, of_process: true },
        )?;
        Ok(Message::Report(header.session, header.reply_seq, Box::new(report)))
    });
    match message {
        Ok(message) => core.mesh.send(header.session.core, message),
        Err(error) => core.telemetry.fail(reply, reply.mark(), &error),
    }
}

/// Watches a key for a sibling's client. If its slot has left, changes would go unseen, so it counts as changed.
fn watch_frame(core: &mut Core, header: &Header, args: &Args<'_>, reply: &mut Reply) {
    watch_key(core, header.session, header.db, header.slot, args[1]);
    if !core.cluster.is_mine_or_my_masters(header.slot) || !core.cluster.has_keys_of_process() {
        core.watch.written(header.db, args[1]);
    }
    reply.ok();
}
