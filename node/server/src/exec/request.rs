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

use crate::client::access::Access;
use crate::client::connection::{Client, Closing, Role};
use crate::client::input::{Input, Next};
use crate::cluster_node::route;
use crate::cluster_node::route::KeySlots;
use crate::core::Core;
use crate::exec::prefetch_batch;
use crate::exec::prefetch_batch::{PrefetchBatch, PrefetchKey};
use crate::tls::session::TlsSession;

/// Maximum number of requests parsed ahead.
const READ_AHEAD: usize = prefetch_batch::REQUESTS;

/// Arguments of one request. Nearly all fit without an allocation.
type Words<'a> = SmallVec<[&'a [u8]; 6]>;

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
    words: SmallVec<[&'a [u8]; 4 * READ_AHEAD]>,
    requests: SmallVec<[ParsedRequest; READ_AHEAD]>,
}

impl<'a> Batch<'a> {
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
        if client.role == Role::Master {
            return self.receive_stream(client, data);
        }
        self.scheduler.coalescer.received(client.active_ms != self.env.now_ms());
        client.active_ms = self.env.now_ms();
        client.bytes_in += data.len() as u64;
        self.telemetry.stats.net_input_bytes += data.len() as u64;
        if client.input.is_none() && client.may_run() {
            self.run_in_place(client, data);
        } else if client.is_served() {
            client.input.get_or_insert_default().append(data);
            self.check_query_buffer(client);
            self.run_input(client);
        }
    }

    /// Like [`Core::receive`], for encrypted bytes of a TLS session.
    pub fn receive_secure(&mut self, client: &mut Client, mut secure: Box<TlsSession>, data: &[u8]) {
        let fed = secure.feed(data, &mut |plain| self.receive(client, plain));
        client.secure = Some(secure);
        match fed {
            Ok(true) => {}
            Ok(false) => self.peer_closed(client),
            Err(error) => {
                verbose!("Error accepting a client connection: {error} (addr={})", client.peer);
                // The TLS alert that reports the error is still to be sent.
                client.closing = client.closing.max(Closing::AfterReply);
            }
        }
    }

    fn limits(&self, client: &Client) -> Limits {
        let bulk_max = self.env.config().limits.proto_max_bulk_len as i64;
        Limits { bulk_max, authenticated: client.access != Access::NotLoggedIn }
    }

    /// Runs the requests in `data`. What is left is copied to the client's input buffer.
    fn run_in_place(&mut self, client: &mut Client, data: &[u8]) {
        let rest = &data[self.run_complete(client, data)..];
        if client.is_served() && !rest.is_empty() {
            client.input = Some(Box::new(Input::with_rest(rest)));
            self.run_input(client);
        }
    }

    /// Runs the complete requests at the start of `data`, in batches. Returns the length of those that ran.
    fn run_complete(&mut self, client: &mut Client, data: &[u8]) -> usize {
        let (mut ran, mut batch) = (0, Batch::default());
        while client.may_run() {
            self.read_ahead(client, &data[ran..], &mut batch);
            ran += self.run_batch(client, &batch);
            if batch.requests.len() < READ_AHEAD || ran == data.len() {
                break;
            }
            self.yield_if_long(client);
        }
        ran
    }

    /// Parses up to [`READ_AHEAD`] complete requests at the start of `data` and prefetches their keys.
    fn read_ahead<'a>(&self, client: &Client, data: &'a [u8], batch: &mut Batch<'a>) {
        let limits = self.limits(client);
        let (mut prefetch, mut at) = (PrefetchBatch::default(), 0);
        batch.words.clear();
        batch.requests.clear();
        while batch.requests.len() < READ_AHEAD {
            let start = batch.words.len();
            let Some(length) = resp::parse_complete(&data[at..], &limits, |word| batch.words.push(word))
            else {
                batch.words.truncate(start);
                break;
            };
            at += length;
            let before = batch.requests.len().checked_sub(1);
            let before = before.map(|before| (batch.args(before)[0], batch.requests[before].read));
            let words = &batch.words[start..];
            let read = resolve_request(&Args::new(words), before);
            if let Some(wanted) = read.and_then(|(command, keys)| PrefetchKey::of(command, keys, words)) {
                self.prefetch_slot_of(&mut prefetch, wanted);
            }
            batch.requests.push(ParsedRequest { words: batch.words.len(), bytes: at, read });
        }
        if batch.requests.len() > 1 {
            self.prefetch_entries(&prefetch);
        }
    }

    /// Runs a batch in order and returns the length of the requests that ran. It stops early if the client may not run
    /// more.
    fn run_batch(&mut self, client: &mut Client, batch: &Batch<'_>) -> usize {
        let mut ran = 0;
        for (i, request) in batch.requests.iter().enumerate() {
            if !client.may_run() {
                break;
            }
            self.telemetry.slot_stats.begin(request.bytes - ran);
            self.run_request(client, &batch.args(i), request.read);
            self.telemetry.command_timer.next_follows();
            // A paused request is not consumed: it runs again later.
            if client.paused {
                break;
            }
            ran = request.bytes;
            client.ready_mut().split_long_output();
        }
        self.telemetry.command_timer.stop();
        ran
    }

    /// Runs the complete requests in the client's input buffer.
    pub fn run_input(&mut self, client: &mut Client) {
        let Some(mut input) = client.input.take() else { return };
        let mut ran = 0;
        loop {
            if let Some(bytes) = input.unparsed() {
                let len = self.run_complete(client, bytes);
                input.skip_unparsed(len);
            }
            if !client.may_run() {
                break;
            }
            match input.next(&self.limits(client)) {
                Ok(Next::Request) => {
                    let (bytes, parser) = input.request();
                    self.telemetry.slot_stats.begin(input.request_len());
                    {
                        let words: Words<'_> = parser.args(bytes).collect();
                        let args = Args::from_parser(&words, parser);
                        self.run_request(client, &args, resolve_request(&args, None));
                    }
                    // A paused request is not consumed: it runs again later.
                    if !client.paused {
                        input.advance();
                        self.send_large_request();
                    }
                    client.ready_mut().split_long_output();
                    ran += 1;
                    if ran % READ_AHEAD == 0 {
                        self.yield_if_long(client);
                    }
                }
                Ok(Next::Empty) => input.advance(),
                Ok(Next::Incomplete) => break,
                Err(error) => self.protocol_error(client, error),
            }
        }
        if !input.is_empty() && client.is_served() {
            client.input = Some(input);
            self.check_query_buffer(client);
        }
    }

    fn protocol_error(&mut self, client: &mut Client, error: ProtocolError) {
        verbose!("Protocol error ({error}) from client: {}", client.peer);
        self.reply_error(client, &commands::Error::text(format!("ERR Protocol error: {error}")));
        client.closing = Closing::AfterReply;
    }

    /// Closes a client whose unfinished request exceeds `client-query-buffer-limit`.
    fn check_query_buffer(&mut self, client: &mut Client) {
        let len = client.input.as_ref().map_or(0, |input| input.len());
        if len > self.env.config().limits.client_query_buffer_limit {
            runtime::log::warning!("Closing client that reached max query buffer length: {}", client.peer);
            self.telemetry.stats.query_buffer_disconnections += 1;
            client.shut();
        }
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
