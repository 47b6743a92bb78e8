//! Moves a connection of the ingress to the core that has most of its keys, so that its requests need no hop.
//!
//! Each request votes for the core of its keys. When one core has won, the connection leaves with its next request, at
//! which nothing else refers to it. It keeps its ID and its options, and gets a new session.
//!
//! Reading and writing the socket is most of the work for a request, and that moves too. So a busy core takes no
//! connections, and one that is overloaded sends them back to where they came from.

use std::mem;
use std::os::fd::OwnedFd;

use acl::UserId;
use base::probe::{self, Mark};
use bytes::Bytes;
use commands::table;
use resp::Proto;
use runtime::allocator;
use runtime::ring::ClientRing;

use crate::client::Clients;
use crate::client::activity::Activity;
use crate::client::connection::Client;
use crate::client::endpoint::Endpoint;
use crate::client::options::Options;
use crate::client::permissions::AccessControl;
use crate::client::relayed::guest::Guest;
use crate::client::task_channels::PromisedChannel;
use crate::client::wait::Wait;
use crate::process::env::Env;
use crate::process::listeners::ListenerKind;
use crate::process::session::SessionId;

/// The lead in votes at which a connection moves for the first time. It doubles with each move.
const FIRST_LEAD: u16 = 8;

/// A core takes connections up to this share of its time, and sends them back above the next.
const ROOMY_SHARE: f64 = 0.6;
const OVERLOADED_SHARE: f64 = 0.9;

/// Where the keys of a connection are.
#[derive(Default, Clone, Copy)]
pub(super) struct Affinity {
    /// The core that leads. A vote against it counts twice, so it needs two thirds of the requests to win.
    favorite: u16,
    lead: u16,
    moves: u8,
    /// Other clients or cores know it by its session.
    is_pinned: bool,
}

/// The moves of the connections of one core.
pub(super) struct Moves {
    first_lead: u16,
    /// Connections that leave for these cores when the ring has stopped receiving.
    leaving: Vec<(SessionId, u16)>,
    /// Those that go to tasks instead.
    pub(super) promised: Vec<(SessionId, PromisedChannel)>,
    /// How many may still be sent back until the load is measured again.
    surplus: usize,
}

impl Default for Moves {
    fn default() -> Moves {
        Moves {
            first_lead: probe::limit(FIRST_LEAD, 2),
            leaving: Vec::new(),
            promised: Vec::new(),
            surplus: 0,
        }
    }
}

/// What has become of a connection that was to leave.
pub enum Departure {
    /// Its move has not begun: the ring still has it, or it is gone.
    None,
    /// It stays, and its move must be ended.
    CalledOff,
    /// It must be sent to its new core. It holds so many bytes.
    Left(Box<MovingClient>, isize),
}

/// A connection on its way to another core.
pub struct MovingClient {
    socket: OwnedFd,
    listener: ListenerKind,
    /// The addresses of the peer and of this end.
    addresses: (Box<str>, Box<str>),
    id: u64,
    /// Its user, and whether it has logged in.
    login: (UserId, bool),
    options: Options,
    activity: Activity,
    affinity: Affinity,
    proto: Proto,
    guest: Option<Guest>,
    /// The requests that have not run.
    input: Vec<u8>,
}

impl Client {
    /// Counts a request whose keys are on `core`.
    #[inline]
    pub fn vote(&mut self, core: u16) {
        let Affinity { favorite, lead, .. } = &mut self.affinity;
        match (*favorite == core, *lead) {
            (true, _) => *lead = (*lead + 1).min(1 << 14),
            (false, 0..=2) => (*favorite, *lead) = (core, 0),
            // A long past must not outweigh the present.
            (false, _) => *lead -= 2.max(*lead / 16),
        }
    }

    /// Keeps it on this core for good.
    pub fn pin(&mut self) {
        self.affinity.is_pinned = true;
    }

    pub(super) fn is_pinned(&self) -> bool {
        self.affinity.is_pinned
    }

    /// Whether its requests wait until it has moved.
    #[inline]
    pub fn is_moving(&self) -> bool {
        self.wait == Wait::Moving
    }

    /// Whether nothing is under way for it. The state of a TLS session is counted on its core and cannot be measured.
    /// Messages of a publisher would overtake each other, and operators look at the core that they have reached.
    fn is_free_to_move(&self) -> bool {
        self.may_run()
            && self.is_open()
            && self.is_answered()
            && !(self.awaits_logs() || self.was_muted && self.last_writer() == Some(self.session().core))
            && !(self.is_sending() || self.transaction.is_some())
            && self.input.as_ref().is_none_or(|input| input.as_received().is_some())
            && !(self.affinity.is_pinned || self.endpoint.tls || self.has_used(table::PUBSUB | table::ADMIN))
    }

    fn into_moving(self) -> MovingClient {
        let guest = self.moving_guest();
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let Options { name, lib_name, lib_version, .. } = &self.options;
        MovingClient {
            addresses: (self.endpoint.peer.clone(), self.endpoint.local.clone()),
            listener: self.endpoint.listener,
            id: self.id,
            login: self.login.identity(),
            options: Options {
                name: copy(name),
                lib_name: copy(lib_name),
                lib_version: copy(lib_version),
                ..self.options
            },
            proto: self.reply.proto,
            guest,
            input: self.input.as_ref().and_then(|input| input.as_received()).unwrap_or_default().to_vec(),
            affinity: Affinity { lead: 0, moves: self.affinity.moves.saturating_add(1), ..self.affinity },
            activity: self.activity,
            socket: self.endpoint.descriptor,
        }
    }
}

impl Clients {
    /// Lets `client` begin to leave if it should. Its next requests are about to run.
    #[inline]
    pub fn consider_move(&mut self, env: &Env, client: &mut Client) {
        let Affinity { favorite, lead, moves, .. } = client.affinity;
        let has_won = lead >= self.moves.first_lead << moves.min(11) && favorite != env.index();
        if has_won || self.moves.surplus > 0 && moves > 0 {
            let first_core = ((client.id - 1) % env.process().core_count() as u64) as u16;
            self.begin_move(env, client, if has_won { favorite } else { first_core });
        }
    }

    #[cold]
    fn begin_move(&mut self, env: &Env, client: &mut Client, core: u16) {
        if core != env.index()
            && env.config().ringmaster.ingress_move_clients
            && client.is_free_to_move()
            && env.process().client_moves().may_move_to(core, env.bus_now())
        {
            client.wait = Wait::Moving;
            self.moves.leaving.push((client.session(), core));
            self.moves.surplus = self.moves.surplus.saturating_sub(1);
        }
    }

    /// Whether a connection waits to leave.
    #[inline]
    pub fn has_leaving(&self) -> bool {
        !self.moves.leaving.is_empty() || !self.moves.promised.is_empty()
    }

    /// Decides whether this core takes connections or sends some back. It works for `busy_share` of its time.
    pub fn judge_load(&mut self, env: &Env, busy_share: f64) {
        // New connections come to each core alike, and must find room.
        let has_room = busy_share < ROOMY_SHARE && self.count() < env.config().limits.maxclients as usize / 2;
        env.process().client_moves().set_room(env.index(), has_room);
        env.process().client_moves().set_clients(env.index(), self.count());
        self.moves.surplus = if busy_share > OVERLOADED_SHARE { self.count().div_ceil(16) } else { 0 };
    }

    /// The connections that leave, with their new cores. Each must be passed to [`Clients::try_to_leave`].
    pub fn take_leaving(&mut self) -> Vec<(SessionId, u16)> {
        mem::take(&mut self.moves.leaving)
    }

    /// Removes a connection that leaves for core `to`, once the ring has let go of it. If it `must_stay`, it goes on here.
    pub fn try_to_leave(
        &mut self,
        env: &Env,
        ring: &mut ClientRing,
        (session, to): (SessionId, u16),
        must_stay: bool,
    ) -> Departure {
        let Some(mut client) = self.take(session) else { return Departure::None };
        if client.is_open() && client.endpoint.receiving {
            client.stop_receiving(ring);
            self.moves.leaving.push((session, to));
            self.put(client);
            Departure::None
        } else if env.process().client_moves().begin(to, env.bus_now())
            && client.is_open()
            && !client.affinity.is_pinned
            && !must_stay
        {
            probe::mark(Mark::ClientMoves);
            self.recv_rearm.retain(|index| *index != session.index);
            self.remove(&mut client);
            client.into_moving().depart()
        } else {
            // It needs new votes, or each of its requests would try again.
            (client.wait, client.affinity.lead) = (Wait::Nothing, 0);
            self.put(client);
            self.queue_flush(session.index);
            Departure::CalledOff
        }
    }

    /// Adds a connection from a sibling, unless its user has been deleted.
    pub fn adopt(&mut self, env: &Env, access: &AccessControl, moving: MovingClient) {
        let MovingClient {
            socket,
            listener,
            addresses,
            id,
            login,
            options,
            activity,
            affinity,
            proto,
            guest,
            input,
        } = moving;
        if let Some(login) = access.login_as(login) {
            let endpoint = Endpoint::new(socket, listener, &addresses.0, &addresses.1);
            let mut client = Client::new(endpoint, login, env.steady_ms());
            (client.id, client.options, client.activity, client.affinity) = (id, options, activity, affinity);
            client.reply.proto = proto;
            client.set_guest(guest);
            client.append_input(&input);
            let index = self.table.insert(Box::new(client));
            self.start_receiving(index);
            self.queue_flush(index);
        }
    }
}

impl MovingClient {
    fn depart(self) -> Departure {
        let Options { name, lib_name, lib_version, .. } = &self.options;
        let texts = [
            self.addresses.0.as_bytes(),
            self.addresses.1.as_bytes(),
            name,
            lib_name,
            lib_version,
            &self.input,
        ];
        // Each was allocated as a copy, so a further copy has its size.
        let bytes: isize = texts.iter().map(|text| allocator::bytes_of(&text.to_vec())).sum();
        let (client, boxed) = allocator::measure_allocation(|| Box::new(self));
        Departure::Left(client, bytes + boxed)
    }
}
