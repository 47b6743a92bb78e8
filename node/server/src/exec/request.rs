//! From received bytes to running commands: the loop over a client's requests.
//!
//! Nearly all requests arrive complete. They are parsed and run in the ring's receive buffer, without a copy. Several
//! are parsed before the first one runs, so that their keys can be prefetched.
//!
//! Bytes are copied to the client's `input` if a request is incomplete or not written as an array, or if the client may
//! not run commands now (unauthenticated, blocked, paused or closing). A network cuts long pipelines anywhere, so the
//! complete requests behind a cut one run in batches too.

use commands::Args;
use commands::table::CommandRef;
use resp::{Limits, ProtocolError};
use runtime::log::verbose;
use smallvec::SmallVec;

use crate::client::connection::{Client, Closing};
use crate::client::input::{Input, Next};
use crate::client::relayed::RELAY_BUFFER;
use crate::client::transaction::Transaction;
use crate::connections::limits;
use crate::core::Core;
use crate::core::message::Message;
use crate::prefetch::{PrefetchBatch, PrefetchKey};
use crate::process::env::Env;
use crate::route::KeySlots;
use crate::telemetry::Telemetry;
use crate::{blocking, ingress, prefetch, relay, replication, route};

/// A client that waits for siblings is read until this many bytes of further requests are buffered.
const POSTPONED_READ_AHEAD_MAX: usize = 256 * 1024;

/// Maximum number of requests parsed ahead.
const READ_AHEAD: usize = prefetch::REQUESTS;

/// Arguments of one request. Nearly all fit without an allocation.
type Words<'a> = SmallVec<&'a [u8], 6>;

/// The table row and the slot of a request, determined before it runs. `None` if the request has no row.
pub type ResolvedRequest = Option<(CommandRef, KeySlots)>;

/// A request that was parsed ahead.
struct ParsedRequest {
    /// End of its arguments in [`Batch::words`].
    words: usize,
    /// End of its bytes in the received data.
    bytes: usize,
    read: ResolvedRequest,
}

/// The complete requests at the start of some received data.
#[derive(Default)]
struct Batch<'a> {
    /// The arguments of all requests, one after the other.
    words: SmallVec<&'a [u8], { 4 * READ_AHEAD }>,
    requests: SmallVec<ParsedRequest, READ_AHEAD>,
}

impl<'a> Batch<'a> {
    /// Parses up to [`READ_AHEAD`] complete requests at the start of `data` and prefetches their keys.
    fn read(&mut self, data: &'a [u8], limits: &Limits, core: &Core) {
        let (mut prefetch, mut at) = (PrefetchBatch::default(), 0);
        self.words.clear();
        self.requests.clear();
        while self.requests.len() < READ_AHEAD {
            let start = self.words.len();
            let Some(length) = resp::parse_complete(&data[at..], limits, |word| self.words.push(word)) else {
                self.words.truncate(start);
                break;
            };
            at += length;
            let before = self.requests.len().checked_sub(1);
            let before = before.map(|before| (self.args(before)[0], self.requests[before].read));
            let words = &self.words[start..];
            let read = resolve_request(&Args::new(words), before);
            if let Some(wanted) = read.and_then(|(command, keys)| PrefetchKey::of(command, keys, words)) {
                prefetch::prefetch_slot_of(&core.cluster, &core.data, &mut prefetch, wanted);
            }
            self.requests.push(ParsedRequest { words: self.words.len(), bytes: at, read });
        }
        if self.requests.len() > 1 {
            prefetch::prefetch_entries(&core.data, &prefetch);
        }
    }

    /// The arguments of request `i`.
    #[inline]
    fn args(&self, i: usize) -> Args<'_> {
        let start = i.checked_sub(1).map_or(0, |before| self.requests[before].words);
        Args::new(&self.words[start..self.requests[i].words])
    }
}

impl Core {
    /// Takes received bytes of `client` and runs the complete requests in them.
    pub fn receive(&mut self, client: &mut Client, data: &[u8]) {
        if client.is_master() {
            self.telemetry.count_replication_input(data.len());
            return replication::receive_stream(self, client, data);
        }
        self.scheduler.received(client.active_ms() != self.env.steady_ms());
        client.count_input(data.len(), self.env.steady_ms());
        self.telemetry.count_input(data.len());
        if client.is_relayed() && self.clients.pass_on(&self.env, client, data) {
            return;
        }
        self.clients.consider_move(&self.env, client);
        if !client.has_input() && client.may_run() {
            self.run_in_place(client, data);
        } else if client.is_served() {
            client.append_input(data);
            check_query_buffer(&self.env, &mut self.telemetry, client);
            self.run_input(client);
        }
    }

    /// Runs the requests in `data`. What is left is copied to the client's input buffer.
    fn run_in_place(&mut self, client: &mut Client, data: &[u8]) {
        let rest = &data[self.run_complete(client, data)..];
        if client.is_served() && !rest.is_empty() {
            client.keep_input(Box::new(Input::with_rest(rest)));
            self.run_input(client);
        }
    }

    /// Runs the complete requests at the start of `data`, in batches. Returns the length of those that ran.
    fn run_complete(&mut self, client: &mut Client, data: &[u8]) -> usize {
        let (mut ran, mut batch) = (0, Batch::default());
        while client.may_run() {
            batch.read(&data[ran..], &request_limits(&self.env, client), self);
            ran += self.run_batch(client, &batch);
            self.index_writes(client);
            if batch.requests.len() < READ_AHEAD || ran == data.len() {
                break;
            }
            self.clients.yield_if_long(client, &self.scheduler);
        }
        ran
    }

    /// Runs a batch in order and returns the length of the requests that ran. It stops early if the client may not run
    /// more.
    fn run_batch(&mut self, client: &mut Client, batch: &Batch<'_>) -> usize {
        let mut ran = 0;
        for (i, request) in batch.requests.iter().enumerate() {
            if !client.may_run() {
                break;
            }
            client.expect_requests(i + 1 < batch.requests.len() || i + 1 == READ_AHEAD);
            self.telemetry.begin_request(request.bytes - ran);
            self.run_request(client, &batch.args(i), request.read);
            self.telemetry.timer().next_follows();
            // A paused request is not consumed: it runs again later.
            if client.is_postponed() {
                break;
            }
            ran = request.bytes;
            client.ready_mut().split_long_output();
        }
        self.telemetry.timer().stop();
        ran
    }

    /// Runs the complete requests in the client's input buffer.
    pub fn run_input(&mut self, client: &mut Client) {
        let Some(mut input) = client.take_input() else { return };
        let mut ran = 0;
        loop {
            if let Some(bytes) = input.unparsed() {
                let len = self.run_complete(client, bytes);
                input.skip_unparsed(len);
            }
            if !client.may_run() {
                break;
            }
            match input.next(&request_limits(&self.env, client)) {
                Ok(Next::Request) => {
                    let (bytes, parser) = input.request();
                    self.telemetry.begin_request(input.request_len());
                    {
                        let words: Words<'_> = parser.args(bytes).collect();
                        let args = Args::from_parser(&words, parser);
                        self.run_request(client, &args, resolve_request(&args, None));
                    }
                    // A paused request is not consumed: it runs again later.
                    if !client.is_postponed() {
                        input.advance();
                        ingress::send_large_request(self);
                    }
                    client.ready_mut().split_long_output();
                    self.index_writes(client);
                    ran += 1;
                    if ran % READ_AHEAD == 0 {
                        self.clients.yield_if_long(client, &self.scheduler);
                    }
                }
                Ok(Next::Empty) => {
                    if client.is_replica() {
                        self.replication.note_empty_line(client.index(), self.env.steady_ms());
                    }
                    input.advance()
                }
                Ok(Next::Incomplete) => break,
                Err(error) => protocol_error(&mut self.telemetry, client, error),
            }
        }
        if !input.is_empty() && client.is_served() {
            client.keep_input(input);
            check_query_buffer(&self.env, &mut self.telemetry, client);
        }
        relay::depart_if_due(self, client);
    }

    /// Runs requests that had to wait and may run now.
    pub fn resume_clients(&mut self) {
        // Running them may add further clients. If a later client unblocks an earlier one, that one comes up again.
        for at in 0.. {
            let Some(index) = self.clients.visit_queued(at) else { break };
            self.resume_client(index);
            while self.close_half_closed(index) {
                self.resume_client(index);
            }
        }
    }

    fn resume_client(&mut self, index: u32) {
        let Some(client) = self.clients.get(index) else { return };
        // To receive more instead would let the input grow faster than it runs.
        let is_due = !client.has_reply_queue() || client.is_receiving_paused();
        let runs = client.may_run() && client.has_input() && is_due;
        if !runs && !client.is_receiving_paused() {
            return;
        }
        let Some(mut client) = self.clients.take_at(index) else { return };
        if runs {
            self.clients.consider_move(&self.env, &mut client);
            self.clients.ensure_reply_buffer(&mut client);
            self.run_input(&mut client);
        }
        if client.is_receiving_paused() && !client.is_closed() && !self.has_received_enough(&client) {
            self.clients.resume_receiving(&mut client);
        }
        limits::count_client(self, &mut client);
        self.clients.put(client);
        self.serve_blocked();
    }

    /// Whether postponed requests wait for more than the other cores, so that a single server would hold them back too.
    pub fn is_paused(&self) -> bool {
        self.pause.is_on() || !self.group.role().serves()
    }

    /// Handles a client whose peer has closed its side: it closes after its replies once all its requests have run.
    /// Returns whether this has unblocked a command, so that the next requests may run.
    fn close_half_closed(&mut self, index: u32) -> bool {
        let is_paused = self.is_paused();
        let Some(client) = self.clients.get_mut(index).filter(|client| client.is_half_closed()) else {
            return false;
        };
        if client.awaits_relay() {
            self.clients.pass_end(index);
            return false;
        }
        let (session, is_blocked, is_elsewhere) =
            (client.session(), client.is_blocked(), client.has_reply_queue());
        // What is left of its input is an incomplete request, or one that would take an element when the peer is long gone.
        if client.may_run() && !is_elsewhere || is_paused && client.is_postponed() && client.waits_to_take() {
            client.close_after_reply();
            return false;
        }
        if is_elsewhere {
            self.mesh.send_to_all_in_order(|| Message::Unblock { session, with_error: false });
        }
        // SETSLOT is not interrupted: its wait ends by itself.
        if (is_blocked || is_elsewhere) && !self.replication.sets_slot(session) {
            blocking::unblock(self, session, false);
        }
        is_blocked && self.clients.get(index).is_some_and(|client| !client.is_blocked())
    }

    /// Whether the client has sent enough requests behind one that waits.
    #[inline]
    pub fn has_received_enough(&self, client: &Client) -> bool {
        // These waits end even if the client reads no reply, so a pause in receiving cannot deadlock it.
        let waits_for_siblings = client.awaits_turn()
            || client.is_postponed() && (self.pause.is_throttled() || client.has_reply_queue());
        waits_for_siblings && client.input_len() >= POSTPONED_READ_AHEAD_MAX
            || client.is_postponed() && !self.group.role().serves() && client.input_len() >= RELAY_BUFFER
            || client.awaits_relay() && self.clients.is_backed_up(client)
            || client.is_moving()
            // It may really be blocked, and is then not seen to disconnect. So this is the last resort.
            || client.awaits_sibling() && client.input_len() >= self.env.config().limits.client_query_buffer_limit / 4
            || self.blocked.has_read_enough(&self.data, client)
    }
}

/// The table row of a request and the slot of its keys, or `None` if it has no row.
///
/// `before` is the name and row of the previous request. Pipelines mostly repeat one command, and the same name has the
/// same row unless it has subcommands: this saves the lookup.
#[inline(always)]
fn resolve_request(args: &Args<'_>, before: Option<(&[u8], ResolvedRequest)>) -> ResolvedRequest {
    let same = before.and_then(|(name, read)| {
        let (command, _) = read.filter(|_| name.iter().eq(args[0]))?;
        (command.subcommands.is_empty() && command.container.is_none()).then_some(command)
    });
    let command = match same {
        Some(command) => command.arity_fits(args.len()).then_some(command)?,
        None => CommandRef::resolve(args).ok()?,
    };
    Some((command, route::keys_of(&command, args)))
}

fn request_limits(env: &Env, client: &Client) -> Limits {
    let bulk_max = at_least_for_import(client, env.config().limits.proto_max_bulk_len) as i64;
    Limits { bulk_max, authenticated: client.is_logged_in() }
}

/// A JSON document that migrates is one argument, and may have grown beyond a `limit` for requests.
fn at_least_for_import(client: &Client, limit: usize) -> usize {
    if client.is_importing() { limit.max(1 << 30) } else { limit }
}

fn protocol_error(telemetry: &mut Telemetry, client: &mut Client, error: ProtocolError) {
    verbose!("Protocol error ({error}) from client: {}", client.peer());
    telemetry.reply_error(client.reply_mut(), &commands::Error::text(format!("ERR Protocol error: {error}")));
    client.close(Closing::AfterReply);
}

/// Closes a client whose requests that have not run exceed `client-query-buffer-limit`.
pub(super) fn check_query_buffer(env: &Env, telemetry: &mut Telemetry, client: &mut Client) {
    let queued = client.transaction().map_or(0, Transaction::argument_bytes);
    let limit = at_least_for_import(client, env.config().limits.client_query_buffer_limit);
    if !client.is_closed() && client.input_len() + queued > limit {
        runtime::log::warning!("Closing client that reached max query buffer length: {}", client.peer());
        telemetry.count_query_buffer_disconnection();
        client.shut();
    }
}
