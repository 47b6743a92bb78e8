//! Accepting clients: on the core's port, the ingress port and the unix socket. Rejects them above `maxclients` and in
//! protected mode.
//!
//! The kernel deals the connections of the ingress out by a hash. A core passes such a connection on to the sibling whose CPU
//! receives its packets, so that they are read from the cache that they arrived in. Otherwise it offers the connection to one
//! core, each in turn, which takes it if it has clearly fewer: by the hash alone, some core would get twice its share of a pool
//! of a few connections for each core. The unix socket has one listener, whose core deals its connections out in turn if they
//! are for the ingress.

use std::cell::Cell;
use std::collections::HashMap;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::probe::{self, Mark};
use runtime::executor;
use runtime::log::{verbose, warning};
use runtime::ring::{ClientRing, Completion, Op, Token};
use socket2::SockRef;
use tls::session::TlsSession;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::core::Core;
use crate::core::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::descriptors;
use crate::process::env::Env;
use crate::process::listen::addresses;
use crate::process::listeners::{Listener, ListenerKind, Listeners};

/// Begins with the text of Redis, which users search for.
const DENIED: &str = "-DENIED Redis is running in protected mode because protected mode is enabled and no password is \
    set for the default user. In this mode connections are only accepted from the loopback interface. To accept \
    others: 1) set a password for the default user, with CONFIG SET requirepass; 2) or, once the port is not reachable \
    from outside, turn the mode off with CONFIG SET protected-mode no sent from the same host; 3) or restart with \
    'protected-mode no' in the configuration file or as an option.\r\n";

const TOO_MANY: &str = "-ERR max number of clients reached\r\n";

/// Pause after a failed accept. Without descriptors or memory, the next one would fail at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A version that [`Listeners`] never has.
const OUTDATED: u64 = u64::MAX;

/// The listeners on which a core accepts clients.
#[derive(Default)]
pub struct Acceptor {
    /// By the index in their ring operations. A closed listener stays until the ring has completed its operation.
    armed: HashMap<u32, Listener>,
    next: u32,
    /// The version of [`Listeners`] that they come from. The end of a pause makes it [`OUTDATED`].
    version: Rc<Cell<u64>>,
    /// The last accept failed, and the log says so.
    is_failing: bool,
    /// The core to which the last connection was offered.
    turn: u16,
}

impl Acceptor {
    /// Accepts on the current listeners of `core`. Does nothing unless they have changed.
    #[inline]
    pub fn update_listeners(&mut self, listeners: &Listeners, core: u16, ring: &mut ClientRing) {
        if self.version.get() != listeners.version() {
            let (listeners, version) = listeners.of(core);
            self.version.set(version);
            listeners.into_iter().for_each(|listener| self.add(listener, ring));
        }
    }

    fn add(&mut self, listener: Listener, ring: &mut ClientRing) {
        if self.armed.values().any(|armed| Arc::ptr_eq(armed.socket(), listener.socket())) {
            return;
        }
        arm(self.next, &listener, ring);
        self.armed.insert(self.next, listener);
        self.next = self.next.wrapping_add(1);
    }

    /// Stops accepting and frees the ports at once, even while the ring holds the listeners.
    pub fn shut(&self) {
        for listener in self.armed.values() {
            // SAFETY: `shutdown` takes no pointers, and the descriptor is open because `listener` owns it.
            unsafe { libc::shutdown(listener.socket().as_raw_fd(), libc::SHUT_RDWR) };
        }
    }

    /// Handles a completed accept.
    pub fn accepted(&mut self, core: &mut Core, ring: &mut ClientRing, completion: &Completion) {
        let number = completion.token.index;
        let Some(listener) = self.armed.get(&number) else { return };
        match completion.result {
            socket if socket >= 0 => {
                // SAFETY: the kernel has just created this descriptor for us, and nothing else owns it.
                let socket = unsafe { OwnedFd::from_raw_fd(socket) };
                self.is_failing = false;
                admit_or_pass(core, listener, socket, &mut self.turn);
            }
            // The listener was shut down.
            error if error == -libc::EINVAL => {
                self.armed.remove(&number);
                return;
            }
            // Only one connection has failed.
            error if completion.more || error == -libc::ECONNABORTED => {}
            error => return self.pause(number, &io::Error::from_raw_os_error(-error)),
        }
        if !completion.more {
            arm(number, listener, ring);
        }
    }

    /// Leaves a listener alone for a while. Its connections wait in the backlog.
    fn pause(&mut self, number: u32, error: &io::Error) {
        if !std::mem::replace(&mut self.is_failing, true) {
            warning!("Error accepting a client connection: {error}");
        }
        self.armed.remove(&number);
        let version = self.version.clone();
        executor::spawn_local(async move {
            executor::sleep(ACCEPT_PAUSE).await;
            version.set(OUTDATED);
        });
    }
}

fn arm(number: u32, listener: &Listener, ring: &mut ClientRing) {
    ring.accept(Token::of(Op::Accept, number), listener.socket().as_raw_fd());
}

fn admit_or_pass(core: &mut Core, listener: &Listener, socket: OwnedFd, turn: &mut u16) {
    let (kind, needs_tls) = (listener.kind(&core.env), listener.needs_tls(core.env.config()));
    let mut next = || {
        *turn = (*turn + 1) % core.env.process().core_count() as u16;
        let is_late = core.mesh.pulses().is_late(*turn, core.env.steady_ms());
        Some(*turn).filter(|core_index| *core_index != core.env.index() && !is_late)
    };
    let sibling = match kind {
        ListenerKind::UnixIngress => next(),
        ListenerKind::Ingress if core.env.config().ringmaster.ingress_move_clients => {
            better_core(&core.env, &core.clients, &socket, next())
        }
        _ => None,
    };
    match sibling {
        Some(core_index) => {
            core.mesh
                .send(core_index, SizedMessage::with_size(Message::Connection(socket, kind, needs_tls), 0));
        }
        None => admit(core, kind, needs_tls, socket),
    }
}

/// The sibling that should have a new connection of the ingress. `next` is the one whose turn it is.
fn better_core(env: &Env, clients: &Clients, socket: &OwnedFd, next: Option<u16>) -> Option<u16> {
    let (moves, own) = (env.process().client_moves(), clients.count());
    let most = env.config().limits.maxclients as usize;
    core_of_packets(env, socket)
        .filter(|core| moves.reserve_if_even(*core, own, most))
        .inspect(|_| probe::mark(Mark::ConnectionFollowsItsCpu))
        .or_else(|| next.filter(|core| moves.reserve_if_behind(*core, own, most)))
}

/// The sibling whose CPU receives the packets of a connection. A local client processes them itself, on whichever CPU it runs.
fn core_of_packets(env: &Env, socket: &OwnedFd) -> Option<u16> {
    let own_cpu = env.location().cpu()?;
    let cpu =
        incoming_cpu(socket).filter(|cpu| *cpu != own_cpu && addresses(socket, ListenerKind::Ingress).2)?;
    Some(env.process().cores().iter().position(|core| core.cpu() == Some(cpu))? as u16)
}

/// Makes a client of a new connection, which this core or a sibling has accepted.
pub fn admit(core: &mut Core, kind: ListenerKind, needs_tls: bool, socket: OwnedFd) {
    let config = core.env.config();
    let (peer, local, is_remote) = addresses(&socket, kind);
    if core.clients.count() - core.clients.links() >= config.limits.maxclients as usize
        || !descriptors::has_room(
            core.env.process().core_count(),
            core.cluster.sockets_needed(core.env.process().core_count()),
        )
    {
        core.telemetry.count_rejected_connection();
        return reject(&socket, TOO_MANY);
    }
    let user = core.access.users().default_user();
    if is_remote && config.network.protected_mode && user.needs_no_password() {
        core.telemetry.count_rejected_connection();
        return reject(&socket, DENIED);
    }
    core.telemetry.count_connection();
    if is_remote {
        let own_cpu = core.env.location().cpu();
        core.telemetry.count_remote_connection(own_cpu.is_some() && incoming_cpu(&socket) == own_cpu);
    }
    verbose!("Accepted {peer}");
    let mut client = Client::accepted(socket, kind, &peer, &local, &core.access, core.env.steady_ms());
    if needs_tls {
        let Some(secure) = core.tls.for_clients().and_then(|tls| TlsSession::accept(tls).ok()) else {
            return;
        };
        client.begin_tls(secure);
    }
    core.clients.add(client);
    core.env.process().client_moves().set_clients(core.env.index(), core.clients.count());
}

/// The CPU that has processed the last packet of a connection (`SO_INCOMING_CPU`).
fn incoming_cpu(socket: &OwnedFd) -> Option<usize> {
    SockRef::from(socket).cpu_affinity().ok()
}

/// Sends the reason and closes the connection. Does not wait for a client that does not read it.
fn reject(socket: &OwnedFd, why: &str) {
    let socket = SockRef::from(socket);
    let _ = socket.set_nonblocking(true);
    let _ = socket.send(why.as_bytes());
}
