//! Runs the commands and transactions that siblings have forwarded.

use std::iter;

use bytes::Bytes;
use cluster::ClientTransport;
use commands::table::Run;
use commands::{Args, CommandResult, Error, Origin};
use resp::{Proto, Reply};
use runtime::clock::TscInstant;

use crate::admin::report::{CoreReport, ReportRequest};
use crate::client::exec_context::ExecContext;
use crate::client::transaction::exec_abort_for;
use crate::cluster_node::route;
use crate::cluster_node::route::{Route, RouteFlags, TRY_AGAIN};
use crate::command::{Demand, Obstacle};
use crate::core::Core;
use crate::exec::prefetch_batch::{PrefetchBatch, PrefetchKey, REQUESTS};
use crate::exec::server_commands;
use crate::mesh::frame;
use crate::mesh::frame::{Header, Kind, Words};
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::scripts::Caller;
use crate::scripts::handlers::runs_script;

/// How often a command may be forwarded. The limit breaks a loop between two cores that each take the other for the
/// owner.
const HOPS_MAX: u8 = 64;

/// A forwarded request.
#[derive(Clone, Copy)]
struct Forwarded<'a> {
    header: &'a Header,
    args: &'a Args<'a>,
    /// For a transaction: the frames of its commands.
    queue: &'a [u8],
}

/// The sibling that has the keys of a request by now, and the kind of frame for it.
type Hop = (u16, Kind);

impl Core {
    /// Runs commands from siblings, or holds them back.
    pub fn run_frames(&mut self, mut frames: &[u8]) {
        let mut unforeseen = frames.len();
        let (mut reply, mut words) = (Reply::with_buffer(self.take_buffer(), Proto::default()), Words::new());
        while !frames.is_empty() {
            let start = frames;
            if frames.len() <= unforeseen {
                unforeseen = self.prefetch_frames(frames);
            }
            let header = frame::read_request_into(&mut frames, &mut words);
            let queue = if header.kind == Kind::Exec { take_queue(&words, &mut frames) } else { &[] };
            let whole = &start[..start.len() - frames.len()];
            self.telemetry.slot_stats.begin(whole.len());
            if !self.try_forwarded(Forwarded { header: &header, args: &Args::new(&words), queue }, &mut reply)
            {
                self.postponed.push_frames(header.session, whole);
                continue;
            }
            if header.hops > 0 {
                self.confirm_wait(header.session);
            }
            self.telemetry.command_timer.next_follows();
        }
        self.telemetry.command_timer.stop();
        self.give_buffer(reply.into_buffer());
    }

    /// Runs commands from siblings that were held back.
    pub fn run_held_frames(&mut self, frames: &[u8]) {
        self.run_frames(frames);
        each_frame(frames).for_each(|(header, _)| self.confirm_wait(header.session));
    }

    /// Runs a command whose arguments were moved here, or holds it back.
    pub fn run_large_request(&mut self, header: &Header, buffers: Vec<Vec<u8>>) {
        let buffers: Vec<Bytes> = buffers.into_iter().map(Bytes::from).collect();
        let words: Words<'_> = buffers.iter().map(|buffer| &buffer[..]).collect();
        let args = &Args::from_buffers(&words, &buffers);
        self.telemetry.slot_stats.begin(args.request_len());
        if !self.try_forwarded(Forwarded { header, args, queue: &[] }, &mut Reply::default()) {
            let mut frames = Vec::new();
            frame::write_request(&mut frames, header, args);
            self.postponed.push_frames(header.session, &frames);
        }
        self.telemetry.command_timer.stop();
    }

    /// Prefetches the memory that the next commands need. Returns how many bytes of `frames` are not covered.
    fn prefetch_frames(&self, frames: &[u8]) -> usize {
        let mut rest = frames;
        let mut batch = PrefetchBatch::default();
        let next = || (!rest.is_empty()).then(|| frame::skip_request(&mut rest));
        for (slot, key) in iter::from_fn(next).take(REQUESTS) {
            if let Some(key) = key {
                self.prefetch_slot_of(&mut batch, PrefetchKey::of_key(slot, key));
            }
        }
        self.prefetch_entries(&batch);
        rest.len()
    }

    /// Runs, refuses or passes on one request, and sends its reply, for which `reply` is the buffer. Returns false if it
    /// must wait.
    #[inline(always)]
    fn try_forwarded(&mut self, request: Forwarded<'_>, reply: &mut Reply) -> bool {
        let header = request.header;
        let admitted = self.admit_forwarded(request);
        if let Err(Obstacle::Later) = admitted {
            return false;
        }
        self.telemetry.stats.run_for_siblings += 1;
        reply.proto = header.proto;
        if header.tracks {
            self.hold_invalidations(header.session);
        }
        let noted = self.telemetry.commandlog.mark();
        let outcome = match admitted {
            Ok(None) => self.run_forwarded(request, reply),
            Ok(Some(hop)) => {
                self.pass_on(request, hop, reply);
                Ok(())
            }
            Err(obstacle) => self.refuse_forwarded(header, obstacle),
        };
        if let Err(error) = outcome {
            self.fail(reply, (0, 0), &error);
        }
        self.set_log_client(header.session, noted);
        if !reply.is_empty() {
            self.telemetry.slot_stats.finish_request(reply.len());
            self.answer(header.session, header.reply_seq, reply);
        }
        if header.tracks {
            self.release_invalidations();
        }
        reply.clear();
        // Serve blocked clients before the next command, which may belong to the same pipeline. It must not take
        // elements that they wait for.
        self.serve_blocked();
        true
    }

    /// Checks a request as a whole. `None` if it may run here.
    #[inline(always)]
    fn admit_forwarded(&mut self, request: Forwarded<'_>) -> Result<Option<Hop>, Obstacle> {
        let Forwarded { header, args, queue } = request;
        if self.postponed.has_commands_of(header.session) {
            return Err(Obstacle::Later);
        }
        self.make_room();
        match header.kind {
            Kind::Run | Kind::Asking => self.admit_frame(header, args),
            Kind::Exec => {
                for (queued, words) in each_frame(queue).filter(|(queued, _)| queued.kind != Kind::Refused) {
                    match self.admit_frame(&Header { hops: header.hops, ..queued }, &Args::new(&words))? {
                        None => {}
                        // MIGRATE may have taken only some of the transaction's keys.
                        Some((_, Kind::Asking)) => return Err(Obstacle::Route(TRY_AGAIN)),
                        Some((core, _)) => return Ok(Some((core, Kind::Exec))),
                    }
                }
                Ok(None)
            }
            // It does not wait, because the core that received the command has checked its own pause.
            Kind::Part => {
                match self.check_owner(Demand::request(header.command(), header.command().flags), false) {
                    Err(Obstacle::Later) => Ok(None),
                    admitted => admitted.map(|()| None),
                }
            }
            Kind::Report | Kind::Watch | Kind::Forget | Kind::Queued | Kind::Refused => Ok(None),
        }
    }

    /// Routes and checks one command.
    #[inline(always)]
    fn admit_frame(&self, header: &Header, args: &Args<'_>) -> Result<Option<Hop>, Obstacle> {
        let command = header.command();
        let route_flags = RouteFlags { asking: header.kind == Kind::Asking, ..RouteFlags::default() };
        let route = self.route(command, args, header.db, header.slot, route_flags);
        if route != Route::Here {
            return self.next_hop_of(header, route).map(Some);
        }
        let demand = Demand {
            may_refuse: !header.is_admitted,
            ..Demand::request(command, self.flags_of(command, args))
        };
        // Reads wait too: the new owner may already take writes.
        self.check_owner(demand, self.migration.migrate.migrating_keys.holds_slot(header.slot)).map(|()| None)
    }

    fn next_hop_of(&self, header: &Header, route: Route) -> Result<Hop, Obstacle> {
        let hop = match route {
            Route::Node(node) => self.core_of_node(node).map(|core| (core, header.kind)),
            Route::Ask(node) => self.core_of_node(node).map(|core| (core, Kind::Asking)),
            Route::Here | Route::Refuse(_) => None,
        };
        hop.filter(|_| header.hops < HOPS_MAX).ok_or_else(|| {
            Obstacle::Route(route::refusal(route, &self.cluster, header.slot, ClientTransport::default()))
        })
    }

    /// Sends a request after its keys. A transaction whose watched keys have changed or left ends here.
    fn pass_on(&mut self, request: Forwarded<'_>, (core, kind): Hop, reply: &mut Reply) {
        let Forwarded { header, args, queue } = request;
        if kind == Kind::Exec && self.end_watches(header.session) {
            return reply.null_array();
        }
        if let Some(out) = self.mesh.requests(core) {
            frame::write_request(out, &Header { kind, hops: header.hops + 1, ..*header }, args);
            out.extend_from_slice(queue);
        }
    }

    fn refuse_forwarded(&mut self, header: &Header, obstacle: Obstacle) -> CommandResult {
        if header.kind == Kind::Exec {
            self.end_watches(header.session);
        }
        let error = match obstacle {
            Obstacle::State(reason) if header.kind == Kind::Exec => exec_abort_for(&reason),
            obstacle => obstacle.into_error(),
        };
        if header.counts { self.reject_command(header.command(), error) } else { Err(error) }
    }

    /// Runs a request that was admitted.
    #[inline(always)]
    fn run_forwarded(&mut self, request: Forwarded<'_>, reply: &mut Reply) -> CommandResult {
        let Forwarded { header, args, queue } = request;
        match header.kind {
            Kind::Run | Kind::Asking | Kind::Queued | Kind::Refused | Kind::Part => {
                return self.run_frame(header, args, reply, true);
            }
            Kind::Report => self.report_to_sibling(header, args, reply),
            Kind::Exec => self.exec_frames(header, queue_len(args), queue, reply),
            Kind::Watch => self.watch_frame(header, args, reply),
            Kind::Forget => self.forget_session(header.session),
        }
        Ok(())
    }

    fn run_frame(
        &mut self,
        header: &Header,
        args: &Args<'_>,
        reply: &mut Reply,
        may_block: bool,
    ) -> CommandResult {
        if header.kind == Kind::Refused {
            return Err(Error::text(String::from_utf8_lossy(args[0]).into_owned()));
        }
        let command = header.command();
        if may_block {
            // Only such a command has a request of its own; commands in a transaction do not.
            self.log_large_request(command, args);
        }
        let (session, reply_seq, user) = (header.session, Some(header.reply_seq), Some(header.user));
        let (tracks, counts) = (header.tracks, header.counts);
        let context = ExecContext {
            session,
            reply_seq,
            db: header.db,
            origin: Origin::Ingress,
            may_block,
            no_touch: header.no_touch,
            user,
            tracks,
            counts,
        };
        match command.run {
            Run::Server(kind) if runs_script(kind) => {
                let (start, before) = (TscInstant::now(), reply.len());
                let stood = self.scripting.is_suspended();
                let outcome = self.run_script(
                    Caller { context, route_flags: RouteFlags::default() },
                    command,
                    args,
                    reply,
                );
                if stood || !self.scripting.is_suspended() {
                    self.count_server_command(command, args, start, outcome.is_err(), reply.len() - before);
                }
                outcome
            }
            Run::Server(kind) => self.with_internal_client(reply, context, |core, client| {
                server_commands::run_part(core, client, kind, command, args, (session, header.reply_seq))
            }),
            _ => self.run_data(reply, command, args, Some(header.slot), context),
        }
    }

    /// Collects this core's part of a report and sends it. An error is sent as the reply.
    fn report_to_sibling(&mut self, header: &Header, args: &Args<'_>, reply: &mut Reply) {
        let command = header.command();
        let Run::Server(kind) = command.run else { return };
        let seen = SizedMessage::try_new(|| {
            let report = CoreReport::collect(
                self,
                ReportRequest { command: kind, args, db: header.db, client: None, of_process: true },
            )?;
            Ok(Message::Report(header.session, header.reply_seq, Box::new(report)))
        });
        match seen {
            Ok(seen) => self.mesh.send(header.session.core, seen),
            Err(error) => self.fail(reply, reply.mark(), &error),
        }
    }

    /// Runs a sibling's transaction of `count` commands, which are the frames of `queue`.
    fn exec_frames(&mut self, exec: &Header, count: usize, queue: &[u8], reply: &mut Reply) {
        self.telemetry.command_timer.stop();
        let start = TscInstant::now();
        if self.end_watches(exec.session) {
            reply.null_array();
        } else {
            self.begin_batch();
            reply.array(count);
            for (header, words) in each_frame(queue) {
                let mark = reply.mark();
                if let Err(error) = self.run_frame(&header, &Args::new(&words), reply, false) {
                    self.fail(reply, mark, &error);
                }
            }
            self.end_batch();
        }
        self.count(exec.command(), &Args::new(&[b"exec"]), start, false, false);
    }

    /// Watches a key for a sibling's client. If its slot has left, changes would go unseen, so it counts as changed.
    fn watch_frame(&mut self, header: &Header, args: &Args<'_>, reply: &mut Reply) {
        self.watch_key(header.session, header.db, header.slot, args[1]);
        if !self.cluster.serves(header.slot) {
            self.watch.written(header.db, args[1]);
        }
        reply.ok();
    }
}

fn each_frame(mut frames: &[u8]) -> impl Iterator<Item = (Header, Words<'_>)> {
    iter::from_fn(move || (!frames.is_empty()).then(|| frame::read_request(&mut frames)))
}

/// Takes the commands of a transaction off the front. `words` are the arguments of its first frame.
fn take_queue<'a>(words: &[&[u8]], frames: &mut &'a [u8]) -> &'a [u8] {
    let start = *frames;
    for _ in 0..queue_len(words) {
        frame::skip_request(frames);
    }
    &start[..start.len() - frames.len()]
}

/// The number of commands in a transaction, from the arguments of its first frame.
fn queue_len(words: &[&[u8]]) -> usize {
    words.first().and_then(|word| resp::parse_integer(word)).unwrap_or(0) as usize
}
