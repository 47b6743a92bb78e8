//! The replication thread: it sends the stream of the process to the replicas that are online, and takes their acknowledgements.
//!
//! A core could not do that during a slow command, and the writes of all others would wait for it. So the core that has accepted
//! a replica *lends* the connection to this thread, with its TLS session. It keeps the client, and closes it as any other.
//! A process with one core has no such thread.
//!
//! A change of the stream wakes the thread. While changes follow closely on each other, it polls instead, which saves most
//! wake-ups and sends.

use std::collections::BTreeMap;
use std::mem;
use std::net::Shutdown;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use commands::Args;
use resp::{Limits, Parsed, Parser};
use runtime::log::warning;
use runtime::ring::{Api, ClientRing, Completion, Op, Token, Wait};
use runtime::{allocator, executor};

use crate::client::socket::LentConnection;
use crate::client::subscriber_rules::log_reply_to_replica;
use crate::mesh::frame::Words;
use crate::process::Process;
use crate::replication::Stream;
use crate::replication::process::{ProcessReplication, Shared};
use crate::replication::replicas::ReplicaState;
use crate::telemetry::Traffic;

/// The longest sleep while the thread polls.
const POLL: Duration = Duration::from_micros(400);
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);

/// How much of the stream is taken for a replica at once. It is copied while no core can write to the stream.
const COPY_BYTES: usize = 256 * 1024;

/// A replica sends a few short words at a time. This many bytes of an incomplete request are kept.
const REQUEST_MAX: usize = 16 * 1024;
const LIMITS: Limits = Limits { bulk_max: i64::MAX, authenticated: true };

/// When the thread looks at the stream again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum NextLook {
    #[default]
    WhenWoken,
    AfterPoll,
    Now,
    /// The same, and replies wait for the acknowledgements, so polling would not pay.
    Urgently,
}

/// What the cores share with the thread.
#[derive(Default)]
pub(in crate::replication) struct Sender {
    /// Wakes the thread, if there is one.
    event_fd: Option<RawFd>,
    next_look: NextLook,
    /// Connections that it has yet to take, with the IDs of their clients.
    arrivals: Vec<(u64, LentConnection)>,
}

impl Sender {
    pub(in crate::replication) fn is_running(&self) -> bool {
        self.event_fd.is_some()
    }

    /// Notes that there is something to do. Returns the descriptor that must then be signalled, outside the lock.
    #[must_use]
    pub(in crate::replication) fn note_change(&mut self, is_urgent: bool) -> Option<RawFd> {
        if self.next_look == NextLook::AfterPoll && !is_urgent {
            return None;
        }
        let is_asleep = self.next_look < NextLook::Now;
        self.next_look = self.next_look.max(if is_urgent { NextLook::Urgently } else { NextLook::Now });
        self.event_fd.filter(|_| is_asleep)
    }

    /// Passes on the connection of the client with this `id`, like [`Sender::note_change`].
    #[must_use]
    pub(in crate::replication) fn lend(&mut self, id: u64, connection: LentConnection) -> Option<RawFd> {
        allocator::shared(|| self.arrivals.push((id, connection)));
        self.note_change(true)
    }
}

/// Starts the thread, if the process can need it.
///
/// # Errors
/// A message that says what is wrong.
pub fn start(process: Arc<Process>, replication: Arc<ProcessReplication>) -> Result<(), String> {
    if !process.has_ingress() || process.core_count() == 1 {
        return Ok(());
    }
    let prepare = move || {
        // It needs no locked memory.
        let ring = ClientRing::new(Api::Epoll)?;
        replication.with(|shared| shared.sender.event_fd = Some(ring.fd()));
        Ok(Thread { process, replication, ring, links: BTreeMap::new(), pace: Pace::default() })
    };
    executor::spawn_prepared("replication", prepare, Thread::run)
        .map_err(|e| format!("The replication thread did not start: {e}"))
}

/// Decides whether the thread polls.
#[derive(Default)]
struct Pace {
    offset: u64,
    /// When the stream was last found to have grown.
    grown_at: Option<Instant>,
    /// A poll has found it grown since the last wake-up, so the next change is likely to begin a burst too.
    has_poll_paid: bool,
}

impl Pace {
    /// The look after this one, which was `due` as given and has found the stream at `offset`.
    fn next_look(&mut self, due: NextLook, offset: u64, now: Instant) -> NextLook {
        let has_grown = mem::replace(&mut self.offset, offset) != offset;
        let follows_closely =
            has_grown && self.grown_at.replace(now).is_some_and(|before| now < before + POLL / 2);
        match due {
            NextLook::AfterPoll if has_grown => self.has_poll_paid = true,
            NextLook::Now if mem::take(&mut self.has_poll_paid) | follows_closely => {}
            _ => return NextLook::WhenWoken,
        }
        NextLook::AfterPoll
    }
}

struct Thread {
    process: Arc<Process>,
    replication: Arc<ProcessReplication>,
    ring: ClientRing,
    /// By their descriptors.
    links: BTreeMap<RawFd, Link>,
    pace: Pace,
}

impl Thread {
    /// Runs until the process ends.
    fn run(mut self) {
        let mut cores = Vec::new();
        loop {
            let next_look = self.replication.clone().with(|shared| self.look(shared, &mut cores));
            cores.drain(..).for_each(|core| self.replication.tell(&self.process, core));
            self.links.retain(|_, link| link.advance(&mut self.ring));
            allocator::move_to_shared(allocator::held_bytes());
            let wait = |limit| Wait::For { wanted: 1, window: 0, limit };
            let wait = match next_look {
                _ if self.links.values().any(Link::has_work) => Wait::No,
                NextLook::AfterPoll => wait(POLL),
                _ => wait(LONGEST_SLEEP),
            };
            if let Err(e) = self.ring.enter(wait) {
                warning!("Waiting for the replicas failed: {e}");
            }
            while let Some(completion) = self.ring.next_completion() {
                if let Some(link) = self.links.get_mut(&(completion.token.index as RawFd)) {
                    link.complete(&completion, self.ring.bytes(&completion));
                }
                self.ring.release(&completion);
            }
        }
    }

    /// Does all that needs the lock. Adds the `cores` that must hear of it.
    fn look(&mut self, shared: &mut Shared, cores: &mut Vec<u16>) -> NextLook {
        for (id, connection) in shared.sender.arrivals.drain(..) {
            probe::mark(Mark::ReplicaIsLent);
            self.links.insert(connection.socket.as_raw_fd(), Link::new(id, connection));
        }
        let (now_ms, mut has_acks) = (self.process.clock().now_ms(), false);
        for link in self.links.values_mut().filter(|link| !link.is_over) {
            has_acks |= link.run_requests(&mut shared.stream, now_ms);
            cores.extend(link.follow(&mut shared.stream));
        }
        if has_acks {
            cores.extend(shared.take_waiting_cores(now_ms));
        }
        shared.sender.next_look =
            self.pace.next_look(shared.sender.next_look, shared.offset(), Instant::now());
        shared.sender.next_look
    }
}

/// The connection to one replica.
struct Link {
    /// The ID of its client.
    id: u64,
    connection: LentConnection,
    parser: Parser,
    /// What was taken from the stream, and is not in `output` yet.
    taken: Vec<u8>,
    /// The stream had more than that.
    is_behind: bool,
    output: Vec<u8>,
    sent: usize,
    /// The ring has such an operation on the socket.
    is_receiving: bool,
    is_sending: bool,
    /// Nothing more can be sent or received.
    is_broken: bool,
    /// Its replica is no longer online.
    is_over: bool,
    traffic: Traffic,
}

impl Link {
    fn new(id: u64, connection: LentConnection) -> Link {
        let (parser, taken, output, traffic) = Default::default();
        let [is_behind, is_receiving, is_sending, is_broken, is_over] = [false; 5];
        Link {
            id,
            connection,
            parser,
            taken,
            is_behind,
            output,
            sent: 0,
            is_receiving,
            is_sending,
            is_broken,
            is_over,
            traffic,
        }
    }

    /// Whether it must not wait for the next event.
    fn has_work(&self) -> bool {
        !self.is_over && (self.is_broken || self.is_behind && !self.is_sending)
    }

    /// Runs the complete requests that the replica has sent. Returns whether there were any.
    fn run_requests(&mut self, stream: &mut Stream, now_ms: u64) -> bool {
        let mut done = 0;
        let refusal = loop {
            let bytes = &self.connection.input[done..];
            done += match self.parser.parse(bytes, &LIMITS) {
                Ok(Parsed::Incomplete) => {
                    break (bytes.len() > REQUEST_MAX).then(|| "its request is too long".to_owned());
                }
                Ok(Parsed::Empty { consumed }) => {
                    stream.replicas.with_id(self.id).into_iter().for_each(|it| it.note_seen(now_ms));
                    consumed
                }
                Ok(Parsed::Request { consumed }) => {
                    let words = Words::from_iter(self.parser.args(bytes));
                    if let Err(error) = stream.run_request(self.id, &Args::new(&words), now_ms) {
                        break Some(error.to_string());
                    }
                    self.traffic.commands += 1;
                    consumed
                }
                Err(error) => break Some(format!("Protocol error: {error}")),
            };
            self.parser.reset();
        };
        self.connection.input.drain(..done);
        if let Some(error) = refusal {
            log_reply_to_replica(&self.connection.peer, error);
            (self.is_broken, self.connection.input) = (true, Vec::new());
            self.parser.reset();
        }
        done > 0
    }

    /// Takes the next part of the stream, once all before it is sent. Returns the core that must close its client, if any.
    fn follow(&mut self, stream: &mut Stream) -> Option<u16> {
        self.is_over = true;
        let replica = stream.replicas.with_id(self.id)?;
        replica.traffic.iter_mut().for_each(|all| all.add(mem::take(&mut self.traffic)));
        if replica.stage != ReplicaState::Online {
            return None;
        }
        let backlog = stream.backlog.as_ref().filter(|backlog| backlog.holds(replica.cursor));
        let Some(backlog) = backlog.filter(|_| !self.is_broken) else {
            replica.stage = ReplicaState::Dropped;
            return Some(replica.core);
        };
        if !self.is_sending && self.sent == self.output.len() {
            backlog.read(replica.cursor, COPY_BYTES).for_each(|(bytes, _)| self.taken.extend(bytes));
            replica.cursor += self.taken.len() as u64;
        }
        (self.is_over, self.is_behind) = (false, replica.cursor < backlog.end());
        None
    }

    /// Sends and receives, or ends the connection. Returns false when it can be dropped.
    fn advance(&mut self, ring: &mut ClientRing) -> bool {
        let LentConnection { socket, secure, .. } = &mut self.connection;
        let token = |op| Token::of(op, socket.as_raw_fd() as u32);
        if self.is_over {
            secure.iter_mut().filter(|_| self.sent == self.output.len()).for_each(|it| it.close_now(socket));
            // That ends the operations of the ring. An error means that the peer is gone already.
            let _ = socket.shutdown(Shutdown::Both);
            return self.is_receiving || self.is_sending;
        }
        if !mem::replace(&mut self.is_receiving, true) {
            ring.recv(token(Op::Recv), socket.as_raw_fd());
        }
        if self.is_sending {
            return true;
        }
        if self.sent == self.output.len() {
            (self.output, self.sent) = (mem::replace(&mut self.taken, mem::take(&mut self.output)), 0);
            self.taken.clear();
            if let Some(secure) = secure {
                secure.put(&self.output);
                self.output = secure.take();
            }
        }
        // The completion of a send by the ring would end the next sleep.
        if !self.output.is_empty()
            && let Ok(len) =
                socket.send_with_flags(&self.output[self.sent..], libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
        {
            self.sent += len;
            self.traffic.count_write(len);
        }
        if self.sent < self.output.len() {
            self.is_sending = true;
            // SAFETY: the output is neither changed nor dropped while `is_sending`, which only its completion clears.
            unsafe { ring.send(token(Op::Send), socket.as_raw_fd(), &self.output[self.sent..], false) }
        }
        true
    }

    /// Handles the completion of an operation, which has received `bytes`.
    fn complete(&mut self, completion: &Completion, bytes: &[u8]) {
        let LentConnection { secure, input, .. } = &mut self.connection;
        let (len, before) = (usize::try_from(completion.result).unwrap_or(0), input.len());
        self.is_broken |= len == 0 && completion.result != -libc::ENOBUFS;
        if completion.token.op == Op::Send {
            (self.is_sending, self.sent) = (false, self.sent + len);
            return self.traffic.count_write(len);
        }
        self.is_receiving = completion.more;
        match secure {
            Some(secure) => {
                self.is_broken |= secure.feed(bytes, &mut |plain| input.extend(plain)) != Ok(true)
            }
            None => input.extend(bytes),
        }
        self.traffic.count_read(input.len() - before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether each of the changes at these microseconds wakes a thread that looks at once.
    fn wakes(times: [u64; 4], is_urgent: bool) -> [bool; 4] {
        let mut sender = Sender { event_fd: Some(0), ..Sender::default() };
        let (mut pace, start) = (Pace::default(), Instant::now());
        times.map(|time| {
            let wakes = sender.note_change(is_urgent).is_some();
            sender.next_look = pace.next_look(sender.next_look, time, start + Duration::from_micros(time));
            wakes
        })
    }

    #[test]
    fn the_thread_polls_only_for_frequent_changes_that_no_reply_waits_for() {
        assert_eq!(wakes([1000, 2000, 3000, 4000], false), [true; 4]);
        assert_eq!(wakes([10, 20, 30, 40], false), [true, true, false, false]);
        assert_eq!(wakes([10, 20, 30, 40], true), [true; 4]);
    }

    #[test]
    fn after_a_burst_the_thread_polls_from_the_first_change_until_that_is_in_vain() {
        use NextLook::{AfterPoll, Now, WhenWoken};
        let (mut pace, start) = (Pace::default(), Instant::now());
        let mut look = |due, offset, time| pace.next_look(due, offset, start + Duration::from_micros(time));
        let burst = [look(Now, 1, 0), look(Now, 2, 10), look(AfterPoll, 3, 410), look(AfterPoll, 3, 810)];
        assert_eq!(burst, [WhenWoken, AfterPoll, AfterPoll, WhenWoken]);
        let singles = [look(Now, 4, 5000), look(AfterPoll, 4, 5400), look(Now, 5, 9000)];
        assert_eq!(singles, [AfterPoll, WhenWoken, WhenWoken]);
    }
}
