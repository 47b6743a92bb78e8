//! Sends the replies of an iteration of the event loop, or holds them, and frees closed clients.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use base::probe::{self, Mark};
use runtime::clock::TscInstant;
use runtime::ring::{ClientRing, Completion, Op, Token};

use crate::client::connection::{Client, Closing};
use crate::client::held_replies::Source;
use crate::connections::limits::{check_output, count_client};
use crate::connections::sockets::put_back;
use crate::coordinator::Cores;
use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::frame;
use crate::process::env::Env;
use crate::process::session::SessionId;
use crate::replication;

/// Maximum time that a reply waits for replies of siblings to the same pipeline, in nanoseconds.
const DELAY_NS: u64 = 1_000_000;

/// The same while nothing else happens.
const DELAY_QUIET: Duration = Duration::from_micros(500);

/// The same for the replies before that of EXEC, which tell a client nothing.
const DELAY_OF_QUEUED: Duration = Duration::from_millis(10);

/// Handles completed sends. That must happen before anything else looks at the pending output of clients.
#[inline]
pub fn end_sends(core: &mut Core, ring: &mut ClientRing, completions: &[Completion]) {
    for completion in completions.iter().filter(|completion| completion.token.op == Op::Send) {
        sent(core, ring, completion.token, completion.result);
    }
    while let Some(token) = ring.next_sent() {
        if let Some(bytes) = core.clients.sent_at_once(token) {
            sent(core, ring, token, bytes as i32);
        }
    }
}

fn sent(core: &mut Core, ring: &mut ClientRing, token: Token, result: i32) {
    let now_ms = core.env.steady_ms();
    let Core { clients, telemetry, .. } = core;
    let Some(mut client) = clients.take_by_token(token) else { return };
    telemetry.count_write(result.max(0) as u64, client.is_replica());
    if let Some(buffer) = client.finish_send(result, ring, now_ms) {
        clients.give_buffer(buffer);
    }
    clients.count_sent_pushes(&mut client);
    clients.wake_partner(&client);
    if client.is_replica() {
        core.replication.replica_send_done(client.index(), core.env.steady_ms());
    }
    // There may be more to do: replies written meanwhile, or closing the connection after the last byte.
    if client.is_replica() || client.has_to_send() || !client.is_open() {
        put_back(core, client);
    } else {
        count_client(core, &mut client);
        core.clients.put(client);
    }
}

/// Sends the replies at the end of each iteration.
#[derive(Default)]
pub struct Flusher {
    /// Clients whose replies wait for the replies of siblings to the same pipeline, and since when.
    delayed: VecDeque<(u32, TscInstant)>,
    /// The same for those that have only the replies before that of an EXEC.
    before_exec: VecDeque<(u32, TscInstant)>,
    /// Closed clients. They are freed last: that can run commands, whose replies have no marks yet.
    closed: BTreeSet<u32>,
}

impl Flusher {
    /// Sends or holds the replies of all clients in the flush queue, and frees closed clients. The sources of
    /// [`HeldReplies`] must have set their marks for this iteration, which
    /// began at `start`. It `is_quiet` if nothing has arrived in it.
    pub fn flush(&mut self, core: &mut Core, ring: &mut ClientRing, start: TscInstant, is_quiet: bool) {
        release_held_replies(core);
        let mut queue = core.clients.take_flush_queue();
        for index in queue.drain(..) {
            self.flush_client(core, ring, index, start);
        }
        let now_ms = core.env.steady_ms();
        core.clients.reuse_flush_queue(queue);
        let limits_ns = [if is_quiet { 0 } else { DELAY_NS }, DELAY_OF_QUEUED.as_nanos() as u64];
        for (delayed, limit_ns) in [&mut self.delayed, &mut self.before_exec].into_iter().zip(limits_ns) {
            while let Some(&(index, since)) = delayed.front() {
                // A client that has got its replies meanwhile must not wake this core again.
                if let Some(client) = core.clients.get_mut(index).filter(|client| client.has_to_send()) {
                    if since.elapsed_ns() < limit_ns {
                        break;
                    }
                    client.send_or_hold(&mut core.held_replies, ring, now_ms);
                }
                delayed.pop_front();
            }
        }
        flush_mesh(core, ring);
        while let Some(index) = self.closed.pop_first() {
            core.free_client(index);
        }
        core.clients.evict_clients(&core.env, &mut core.telemetry);
    }

    /// The longest time that the core may sleep. Delayed replies are sent after an iteration in which nothing arrived.
    pub fn longest_sleep(&self) -> Duration {
        match () {
            () if !self.delayed.is_empty() => DELAY_QUIET,
            () if !self.before_exec.is_empty() => DELAY_OF_QUEUED,
            () => Duration::MAX,
        }
    }

    #[inline]
    fn flush_client(&mut self, core: &mut Core, ring: &mut ClientRing, index: u32, start: TscInstant) {
        let clients = &mut core.clients;
        let Some(client) = clients.get_mut(index) else { return };
        let is_replica = client.is_replica();
        // It was queued after waiting clients were resumed, and its requests may have been waiting for that.
        if client.leave_flush_queue() && client.has_input() {
            clients.queue_flush(index);
        }
        check_output(core, index);
        if is_replica {
            replication::serve_replica(core, ring, index);
        }
        let now_ms = core.env.steady_ms();
        let Core { env, shared, blocked, clients, held_replies, scheduler, .. } = core;
        let delegations = &shared.delegations[usize::from(env.index())];
        let Some(client) = clients.get_mut(index) else { return };
        if !delegations.withdraw(client) {
            return;
        }
        if client.expects_more_replies() {
            let is_before_exec = client.ready().as_plain().is_some_and(opens_transaction);
            if client.has_to_send() {
                if is_before_exec { &mut self.before_exec } else { &mut self.delayed }
                    .push_back((index, start));
            }
            if (is_before_exec || !client.has_to_send()) && has_room(env) {
                delegations.add(clients, index, held_replies);
            }
            return;
        }
        client.send_or_hold(held_replies, ring, now_ms);
        if client.closing() == Closing::AfterReply
            && client.is_answered()
            && !blocked.is_reply_due(client.session())
        {
            match client.end_tls() {
                true => client.start_send(ring, now_ms),
                false => client.shut(),
            }
        }
        if client.is_closed() && client.has_no_pending_io() {
            if client.free_some_replies(held_replies) {
                clients.queue_flush(index);
                scheduler.keep_awake();
            } else {
                self.closed.insert(index);
            }
        } else if client.is_half_closed() && client.is_guest() && client.has_input() && client.may_run() {
            // It takes back a pop.
            clients.queue_flush(index);
        }
    }
}

/// Whether `replies` are those of MULTI and of queued commands, and nothing else.
fn opens_transaction(replies: &[u8]) -> bool {
    const QUEUED: &[u8] = b"+QUEUED\r\n";
    let rest = replies.strip_prefix(b"+OK\r\n").filter(|rest| !rest.is_empty());
    rest.is_some_and(|rest| rest.chunks(QUEUED.len()).all(|reply| reply == QUEUED))
}

/// Gives back the held replies that may leave now.
#[inline]
fn release_held_replies(core: &mut Core) {
    core.held_replies.release(&mut core.mesh, |index, replies| {
        let client = core.clients.get_mut(index).expect("no command runs at the end of an iteration");
        client.take_back(replies);
        core.clients.queue_flush(index);
    });
}

/// Sends the messages of this iteration to the siblings, with the replies that need not wait.
#[inline]
fn flush_mesh(core: &mut Core, ring: &mut ClientRing) {
    let Core { env, shared, mesh, held_replies, .. } = core;
    held_replies.hold_for_siblings(mesh);
    if has_room(env) {
        let mut awaiting = Cores::new();
        mesh.for_each_sleeper(|sibling, frames| {
            let mut rest = &frames[..];
            while let Some(must_wake) = shared.delegations[usize::from(sibling)].send(sibling, &mut rest) {
                awaiting.extend(must_wake.then_some(sibling));
            }
            frames.drain(..frames.len() - rest.len());
        });
        awaiting.into_iter().for_each(|sibling| mesh.send(sibling, || Message::Wake));
    }
    mesh.flush(|sleeper| ring.wake(sleeper));
}

/// A busy core takes no work from the sockets of its siblings, and needs no help with its own, because it hardly sleeps.
#[inline]
fn has_room(env: &Env) -> bool {
    env.process().client_moves().has_room(env.index())
}

/// Closes the clients whose replies may tell of something that the replicas will not confirm. Those of the
/// `unfinished` sessions are still being written.
pub fn drop_unconfirmed_replies(core: &mut Core, unfinished: &[SessionId]) {
    probe::mark(Mark::UnconfirmedRepliesAreDropped);
    let may_tell = |client: &&Client| {
        (client.unsent() > 0 || client.has_reply_queue() || unfinished.contains(&client.session()))
            && client.has_used_keys()
            && !client.is_replica()
            && !client.is_master()
    };
    let own: Vec<u32> = core.clients.iter().filter(may_tell).map(Client::index).collect();
    own.into_iter().for_each(|index| core.clients.close_unconfirmed(index));
    let mut others: BTreeMap<u16, Vec<SessionId>> = BTreeMap::new();
    for session in unfinished.iter().filter(|session| core.mesh.siblings().any(|core| core == session.core)) {
        others.entry(session.core).or_default().push(*session);
    }
    let mut collect = |core: u16, mut frames: &[u8]| {
        while !frames.is_empty() {
            let (index, generation, _) = frame::read_reply(&mut frames);
            others.entry(core).or_default().push(SessionId { core, index, generation });
        }
    };
    core.held_replies.each_of_siblings(Source::Replicas, &mut collect);
    core.mesh.for_each_replies(|core, frames| collect(core, frames));
    core.ingress.deferred().for_each(|(core, frames)| collect(core, frames));
    // The frames follow as usual, and find their clients closed.
    for (core_index, sessions) in others {
        core.mesh.send(core_index, || Message::CloseClients(sessions.clone()));
    }
    core.held_replies.pass_all(Source::Replicas);
}
