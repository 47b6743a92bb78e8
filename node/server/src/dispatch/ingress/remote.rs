//! Handles messages from siblings: runs their commands and takes their replies.

use std::iter;

use base::prefetch;
use bytes::Bytes;
use cluster::{ClientTransport, NodeIndex};
use commands::table::{CommandRef, Run};
use commands::{Args, CommandResult, Error, Origin};
use resp::{IntegerText, Proto, Reply};
use runtime::clock::TscInstant;
use runtime::ring::ClientRing;

use crate::connections::client::Client;
use crate::connections::exec_context::ExecContext;
use crate::core::Core;
use crate::ingress::frame;
use crate::ingress::frame::{Answer, Header, Kind, Words};
use crate::node::route;
use crate::node::route::{Route, RouteFlags};
use crate::process::session::SessionId;
use crate::propagation::aof::replies::ReplyGate;
use crate::scripts::Caller;
use crate::server_commands::report::{CoreReport, ReportRequest};
use crate::server_commands::scripting::runs_script;
use crate::siblings::lent_replies::LEND_MIN;
use crate::siblings::message::Message;
use crate::siblings::sized_message::SizedMessage;
use crate::transaction::exec_abort_for;
use crate::turn::prefetch::{PrefetchBatch, PrefetchKey, REQUESTS};
use crate::{ingress, server_commands};

/// How often a command may be forwarded. The limit breaks a loop between two cores that each take the other for the
/// owner.
const HOPS_MAX: u8 = 64;

impl Core {
    /// Handles all received messages. Returns whether there were any.
    pub fn handle_messages(&mut self) -> bool {
        let mut any = false;
        while let Some((core, message)) = self.siblings.mesh.next() {
            any = true;
            match message {
                Message::Requests(frames) => {
                    prefetch::bytes(&frames);
                    self.run_frames(&frames);
                    self.siblings.mesh.recycle(frames);
                }
                Message::LargeRequest(request) => self.run_large_request(&request.0, request.1),
                Message::Replies(frames) => {
                    prefetch::bytes(&frames);
                    self.take_replies(&frames);
                    self.siblings.mesh.recycle(frames);
                }
                Message::LentReply(session, reply_seq, lent) => {
                    self.siblings.lent_replies.borrow(session, reply_seq, lent)
                }
                Message::Config(version, config) => self.adopt_config(version, *config),
                Message::Cluster(message) => self.on_sibling_message(core, *message),
                Message::Handover(handover) => self.take_handover(core, handover),
                Message::HandoverTaken(name) => self.handover_taken(name),
                Message::MoveBarrier { origin, id, to } => self.forward_barrier(origin, id, to),
                Message::MoveBarrierReturned(id) => self.barrier_returned(id),
                Message::Load(share) => self.node.balance.on_load(core, share),
                Message::Identity(id) => {
                    self.siblings.node_ids[usize::from(core)] = id;
                    self.announce_siblings();
                }
                Message::Published(published) => self.on_published(*published),
                Message::Interests(wants) => self.on_interests(core, wants),
                Message::Monitored { line, here } => self.send_to_monitors(&line, here),
                Message::Broadcast(broadcast) => self.add_remote_broadcast(&broadcast),
                Message::EndBroadcast(session) => self.end_broadcast_to_sibling(session),
                Message::Redirected { session, target, keys } => {
                    self.on_redirected(session, target, keys.as_deref())
                }
                Message::RedirectBroken(session, target) => self.break_redirect(session, target),
                Message::AllInvalid { in_unit } => self.on_all_invalid(in_unit),
                Message::Ask(id, question) => self.answer_sibling(core, id, question),
                Message::Answer(id, answer) => self.siblings.questions.answered(id, core, *answer),
                Message::Report(session, reply_seq, report) => self.on_report(session, reply_seq, report),
                Message::Unblock { session, with_error } => self.unblock(session, with_error),
                Message::AskSender(session, serials) => self.send_log_client(core, session, serials),
                Message::SenderIs { serials, peer, name } => {
                    self.telemetry.commandlog.set_client_of(serials, &peer, &name)
                }
                Message::Wait(wait) => self.adopt_wait(*wait),
                Message::ConfirmWait(session) => self.end_unwanted_wait(session, core),
                Message::EndWait(session, number) => {
                    self.observers.blocked.remove_copy(session, number);
                    self.update_event_recording();
                }
                Message::RetryUnits => self.resume_paused(),
                Message::StartHotkeys(plan) => self.start_hotkeys(*plan),
                Message::SlotsGone(slots) => self.end_shard_channels(&slots, true),
            }
        }
        any
    }

    /// Sends the messages collected during this event loop iteration.
    pub fn send_messages(&mut self, ring: &mut ClientRing, gate: ReplyGate) {
        self.siblings.mesh.flush(ring, gate);
    }

    /// Runs commands from siblings. Commands on a slot with migrating keys, or affected by CLIENT PAUSE, are held back.
    fn run_frames(&mut self, mut frames: &[u8]) {
        let mut unforeseen = frames.len();
        let (mut reply, mut words) = (Reply::with_buffer(self.take_buffer(), Proto::default()), Words::new());
        while !frames.is_empty() {
            let (bytes, whole) = (frames.len(), frames);
            if bytes <= unforeseen {
                unforeseen = self.prefetch_frames(frames);
            }
            let header = frame::read_request_into(&mut frames, &mut words);
            let leaves =
                self.node.migrate.migrating_keys.holds_slot(header.slot) && header.kind != Kind::Forget;
            if leaves || self.pause_holds(&header, &words, frames) {
                if header.kind == Kind::Exec {
                    (0..queue_len(&words)).for_each(|_| drop(frame::read_request(&mut frames)));
                }
                let held = &whole[..bytes - frames.len()];
                match leaves {
                    true => self.node.migrate.migrating_keys.hold_frames(held),
                    false => self.connections.pause.hold(header.session, held),
                }
                continue;
            }
            self.telemetry.slot_stats.begin(bytes - frames.len());
            self.run_for_sibling(&header, &Args::new(&words), &mut frames, &mut reply);
            if header.hops > 0 {
                self.confirm_wait(header.session);
            }
            self.telemetry.command_timer.next_follows();
        }
        self.telemetry.command_timer.stop();
        self.give_buffer(reply.into_buffer());
    }

    /// Runs commands from siblings that were held back.
    pub fn run_held_frames(&mut self, mut frames: &[u8]) {
        self.run_frames(frames);
        while !frames.is_empty() {
            self.confirm_wait(frame::read_request(&mut frames).0.session);
        }
    }

    fn run_large_request(&mut self, header: &Header, buffers: Vec<Vec<u8>>) {
        let buffers: Vec<Bytes> = buffers.into_iter().map(Bytes::from).collect();
        let words: Words<'_> = buffers.iter().map(|buffer| &buffer[..]).collect();
        let args = &Args::from_buffers(&words, &buffers);
        if self.node.migrate.migrating_keys.holds_slot(header.slot) || self.pause_holds(header, &words, &[]) {
            // Commands are held back as frames.
            let mut frames = Vec::new();
            frame::write_request(&mut frames, header, args);
            return self.run_frames(&frames);
        }
        self.telemetry.slot_stats.begin(args.request_len());
        self.run_for_sibling(header, args, &mut &[][..], &mut Reply::default());
        self.telemetry.command_timer.stop();
    }

    /// Runs one request and sends its reply, for which `reply` is the buffer. A transaction takes its commands from `frames`.
    #[inline(always)]
    fn run_for_sibling(&mut self, header: &Header, args: &Args<'_>, frames: &mut &[u8], reply: &mut Reply) {
        self.telemetry.stats.run_for_siblings += 1;
        reply.proto = header.proto;
        if header.tracks {
            self.hold_invalidations(header.session);
        }
        let noted = self.telemetry.commandlog.mark();
        match header.kind {
            Kind::Run | Kind::Asking | Kind::Queued | Kind::Refused | Kind::Part => {
                self.run_frame(header, args, reply)
            }
            Kind::Report => self.report_to_sibling(header, args, reply),
            Kind::Exec => self.exec_frames(header, queue_len(args), frames, reply),
            Kind::Watch => self.watch_frame(header, args, reply),
            Kind::Forget => self.forget_session(header.session),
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

    /// Whether CLIENT PAUSE on this core holds back a sibling's command. For a transaction, `frames` has its commands.
    /// Parts of server commands are never held here, because the core that received the command has already checked its
    /// own pause.
    fn pause_holds(&self, header: &Header, words: &Words<'_>, mut frames: &[u8]) -> bool {
        if self.connections.pause.until_ms(self.now_ms).is_none() {
            return false;
        }
        let found =
            |header: &Header| CommandRef::by_id(header.command).expect("a sibling has the same table");
        let flags = |header: &Header, words: &Words<'_>| self.flags_of(found(header), &Args::new(words));
        let is_own = matches!(header.kind, Kind::Part | Kind::Report);
        let flags = match header.kind {
            _ if is_own && matches!(found(header).command.run, Run::Server(_)) => return false,
            Kind::Exec => (0..queue_len(words)).fold(0, |all, _| {
                let (header, words) = frame::read_request(&mut frames);
                all | flags(&header, &words)
            }),
            _ => flags(header, words),
        };
        self.connections.pause.holds_session(header.session, flags, self.now_ms)
    }

    /// Sends the reply of a forwarded command to the core that has the client's connection.
    pub fn answer(&mut self, session: SessionId, reply_seq: u32, reply: &Reply) {
        if session.core != self.index && reply.len() >= LEND_MIN {
            let lent = Message::LentReply(session, reply_seq, self.siblings.lent_replies.lend(reply));
            self.siblings.mesh.send(session.core, SizedMessage::with_size(lent, 0));
            return self.siblings.mesh.reply(session, reply_seq, &Reply::default());
        }
        if session.core != self.index {
            return self.siblings.mesh.reply(session, reply_seq, reply);
        }
        // The client is connected to this core: the command ran here, or came back because its slot had moved here.
        self.store_replies(session, (reply_seq, &ingress::to_bytes(reply)), &mut &[][..]);
    }

    /// Forwards a command to the sibling that owns its slot now.
    fn forward_frame(&mut self, header: &Header, args: &Args<'_>, route: Route) -> CommandResult {
        let (Route::Node(node) | Route::Ask(node)) = route else {
            return Err(route::refusal(route, &self.node.cluster, header.slot, ClientTransport::default()));
        };
        match self.core_of_node(node).filter(|_| header.hops < HOPS_MAX) {
            Some(core) => {
                let kind = if matches!(route, Route::Ask(_)) { Kind::Asking } else { header.kind };
                let header = Header { kind, hops: header.hops + 1, ..*header };
                if let Some(out) = self.siblings.mesh.requests(core) {
                    frame::write_request(out, &header, args);
                }
                Ok(())
            }
            None => Err(route::refusal(route, &self.node.cluster, header.slot, ClientTransport::default())),
        }
    }

    /// Decides where a sibling's command runs.
    fn route_frame(&self, header: &Header, args: &Args<'_>) -> Route {
        let found = CommandRef::by_id(header.command).expect("a sibling has the same table");
        // Parts always run here, even if they name a shard channel whose slot another core owns.
        if found.command.keys.is_empty() || matches!(header.kind, Kind::Part | Kind::Refused) {
            return Route::Here;
        }
        let route_flags = RouteFlags { asking: header.kind == Kind::Asking, ..RouteFlags::default() };
        self.route(found, args, header.db, header.slot, route_flags)
    }

    /// Runs a sibling's command, or forwards it if its slot has moved.
    fn run_frame(&mut self, header: &Header, args: &Args<'_>, reply: &mut Reply) {
        let mark = reply.mark();
        let outcome = match self.route_frame(header, args) {
            Route::Here => self.check_and_run_frame(header, args, reply, true),
            elsewhere => self.forward_frame(header, args, elsewhere),
        };
        if let Err(error) = outcome {
            self.fail(reply, mark, &error);
        }
    }

    fn check_and_run_frame(
        &mut self,
        header: &Header,
        args: &Args<'_>,
        reply: &mut Reply,
        may_block: bool,
    ) -> Result<(), Error> {
        if header.kind == Kind::Refused {
            return Err(Error::text(String::from_utf8_lossy(args[0]).into_owned()));
        }
        let found = CommandRef::by_id(header.command).expect("a sibling has the same table");
        let flags = self.flags_of(found, args);
        self.make_room();
        if let Some(error) = self.state_forbids(found, flags) {
            return Err(error);
        }
        if may_block {
            // Only such a command has a request of its own; commands in a transaction do not.
            self.log_large_request(found, args);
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
        match found.command.run {
            Run::Server(command) if runs_script(command) => {
                let (start, before) = (TscInstant::now(), reply.len());
                let stood = self.scripting.is_suspended();
                let outcome = self.run_script(
                    Caller { context, route_flags: RouteFlags::default() },
                    found,
                    args,
                    reply,
                );
                if stood || !self.scripting.is_suspended() {
                    self.count_server_command(found, args, start, outcome.is_err(), reply.len() - before);
                }
                outcome
            }
            Run::Server(command) => self.with_internal_client(reply, context, |core, client| {
                server_commands::run_part(core, client, command, found, args, (session, header.reply_seq))
            }),
            _ => self.run_data(reply, found, args, Some(header.slot), context),
        }
    }

    /// Collects this core's part of a report and sends it. An error is sent as the reply.
    fn report_to_sibling(&mut self, header: &Header, args: &Args<'_>, reply: &mut Reply) {
        let found = CommandRef::by_id(header.command).expect("a sibling has the same table");
        let Run::Server(command) = found.command.run else { return };
        let seen = SizedMessage::try_new(|| {
            let report = CoreReport::collect(
                self,
                ReportRequest { command, args, db: header.db, client: None, of_process: true },
            )?;
            Ok(Message::Report(header.session, header.reply_seq, Box::new(report)))
        });
        match seen {
            Ok(seen) => self.siblings.mesh.send(header.session.core, seen),
            Err(error) => self.fail(reply, reply.mark(), &error),
        }
    }

    /// Runs a sibling's transaction, whose commands are in the next `count` frames, or forwards it as a whole.
    fn exec_frames(&mut self, exec: &Header, count: usize, frames: &mut &[u8], reply: &mut Reply) {
        let dirty = self.end_watches(exec.session);
        let queue: Vec<(Header, Words<'_>)> = (0..count).map(|_| frame::read_request(frames)).collect();
        if dirty {
            return reply.null_array();
        }
        let routes = queue.iter().map(|(header, words)| self.route_frame(header, &Args::new(words)));
        match routes.into_iter().find(|route| *route != Route::Here) {
            None => {}
            Some(Route::Node(node)) => return self.forward_exec(exec, &queue, node, reply),
            Some(route) => {
                return reply.error(
                    route::refusal(route, &self.node.cluster, exec.slot, ClientTransport::default()).as_str(),
                );
            }
        }
        if let Some(reason) = self.exec_forbidden(&queue) {
            return self.fail(reply, reply.mark(), &exec_abort_for(&reason));
        }
        self.begin_batch();
        reply.array(count);
        for (header, words) in &queue {
            let mark = reply.mark();
            if let Err(error) = self.check_and_run_frame(header, &Args::new(words), reply, false) {
                self.fail(reply, mark, &error);
            }
        }
        self.end_batch();
    }

    /// The error if the server's state forbids one of the commands. Then none of them runs.
    fn exec_forbidden(&self, queue: &[(Header, Words<'_>)]) -> Option<Error> {
        let runs = queue.iter().filter(|(header, _)| header.kind != Kind::Refused);
        runs.into_iter().find_map(|(header, words)| {
            let found = CommandRef::by_id(header.command).expect("a sibling has the same table");
            self.state_forbids(found, self.flags_of(found, &Args::new(words)))
        })
    }

    fn forward_exec(
        &mut self,
        exec: &Header,
        queue: &[(Header, Words<'_>)],
        node: NodeIndex,
        reply: &mut Reply,
    ) {
        let count = IntegerText::new(queue.len() as i64);
        if let Err(error) = self.forward_frame(exec, &Args::new(&[count.as_bytes()]), Route::Node(node)) {
            return reply.error(error.as_str());
        }
        let sibling = self.core_of_node(node);
        if let Some(out) = sibling.and_then(|core| self.siblings.mesh.requests(core)) {
            queue.iter().for_each(|(header, words)| frame::write_request(out, header, &Args::new(words)));
        }
    }

    /// Watches a key for a sibling's client. If its slot has left, changes would go unseen, so it counts as changed.
    fn watch_frame(&mut self, header: &Header, args: &Args<'_>, reply: &mut Reply) {
        self.watch_key(header.session, header.db, header.slot, args[1]);
        if !self.node.cluster.serves(header.slot) {
            self.observers.watch.written(header.db, args[1]);
        }
        reply.ok();
    }

    /// Takes replies and invalidations sent by a sibling.
    fn take_replies(&mut self, mut frames: &[u8]) {
        while !frames.is_empty() {
            let (index, generation, answer) = frame::read_reply(&mut frames);
            let session = SessionId { core: self.index, index, generation };
            match answer {
                Answer::Reply(reply_seq, resp) => self.store_replies(session, (reply_seq, resp), &mut frames),
                Answer::News(news, keys) => self.on_invalidation(session, news, &keys),
            }
        }
    }

    /// Stores a reply in the queue of a client of this core, with those to the same pipeline that follow in `frames`.
    fn store_replies(&mut self, session: SessionId, (reply_seq, resp): (u32, &[u8]), frames: &mut &[u8]) {
        let Some(mut client) = self.connections.clients.take(session.index, session.generation) else {
            return drop(self.siblings.lent_replies.take(session, reply_seq));
        };
        self.ensure_reply_buffer(&mut client);
        let mut next = Some((reply_seq, resp));
        while let Some((reply_seq, resp)) = next {
            if resp.is_empty()
                && let Some(long) = self.siblings.lent_replies.take(session, reply_seq)
            {
                if let Some(pending) = &mut client.reply_queue {
                    pending.fill_long(reply_seq, long, client.reply.proto);
                }
            } else if let Some(pending) = &mut client.reply_queue
                && !pending.release_next(reply_seq, resp, &client.reply)
            {
                pending.fill(reply_seq, resp, client.reply.proto);
            }
            next = frame::next_reply(session, frames);
        }
        self.release_replies(&mut client);
        self.connections.clients.put(client);
        self.queue_flush(session.index);
    }

    /// Releases complete replies. If none is missing any more, the client may run its next command.
    fn release_replies(&mut self, client: &mut Client) {
        client.release_ready(&mut self.connections.spare_queues);
        client.ready_mut().split_long_output();
        if client.reply_queue.is_none() {
            client.commands += u64::from(std::mem::take(&mut client.awaits_sibling));
            client.unblocked_with_error = None;
            // A unit waits for the commands before it.
            client.paused = false;
        }
    }
}

/// The number of commands in a transaction, from the arguments of its first frame.
fn queue_len(words: &[&[u8]]) -> usize {
    words.first().and_then(|word| resp::parse_integer(word)).unwrap_or(0) as usize
}
