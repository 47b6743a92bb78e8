//! The listeners for clients of all cores, and how they change while the process runs.
//!
//! [`PORTS`] has a row for each kind of port. Core i listens on `port` + i and `tls-port` + i, at each address of
//! `bind`. All cores share the ingress ports. CONFIG SET port, tls-port and bind change the listeners of all cores or
//! of none. The core that runs the command opens the new listeners and closes the old ones. The other cores compare a
//! version number once per event loop iteration, and then accept at the new listeners.
//!
//! Whether a client must use TLS is decided when it connects ([`Listener::needs_tls`]). If the server has `port 0` and
//! a certificate, it must, whichever port it uses.

use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use config::Config;
use runtime::log::{notice, warning};

use crate::process::env::Env;
use crate::process::listen::{Options, Sharing, listen_tcp, listen_unix};
use crate::process::settings::nth_port;

/// How long to retry a port that is in use at startup; see [`Options::retry_time`].
pub const PORT_RETRY_TIME: Duration = Duration::from_secs(1);

/// A kind of listener for clients: a port, or the unix socket.
struct Port {
    /// The directive that sets the number or the path.
    directive: &'static str,
    /// What its clients connect to.
    kind: ListenerKind,
    /// Whether it accepts only TLS.
    tls: bool,
    /// The first core's port number.
    number: fn(&Config) -> u16,
}

static PORTS: [Port; 4] = [
    Port { directive: "port", kind: ListenerKind::Node, tls: false, number: |config| config.network.port },
    Port { directive: "tls-port", kind: ListenerKind::Node, tls: true, number: |config| config.tls.port },
    Port {
        directive: "ingress-port",
        kind: ListenerKind::Ingress,
        tls: false,
        number: |config| config.ringmaster.ingress_port,
    },
    Port {
        directive: "ingress-tls-port",
        kind: ListenerKind::Ingress,
        tls: true,
        number: |config| config.ringmaster.ingress_tls_port,
    },
];

static UNIX: Port = Port { directive: "unixsocket", kind: ListenerKind::Unix, tls: false, number: |_| 0 };

/// A listening socket.
#[derive(Clone)]
pub struct Listener {
    port: &'static Port,
    /// The socket, which is already listening.
    listener: Arc<OwnedFd>,
}

impl Listener {
    /// The socket, which is already listening.
    pub fn socket(&self) -> &Arc<OwnedFd> {
        &self.listener
    }

    /// What a client connects to now.
    pub fn kind(&self, env: &Env) -> ListenerKind {
        match self.port.kind {
            ListenerKind::Unix if env.is_standalone_for(env.process().has_ingress()) => {
                ListenerKind::UnixIngress
            }
            kind => kind,
        }
    }

    /// Whether clients must use TLS here. The unix socket does not need it: the permissions of its file decide who may
    /// connect.
    pub fn needs_tls(&self, config: &Config) -> bool {
        self.port.tls || (!self.port.kind.is_unix() && config.requires_tls())
    }

    fn is_of(&self, ports: &[&Port]) -> bool {
        ports.iter().any(|port| port.directive == self.port.directive)
    }
}

/// The listeners of the process.
pub struct Listeners {
    /// The listeners of each core.
    open: Mutex<Vec<Vec<Listener>>>,
    version: AtomicU64,
}

impl Listeners {
    /// Opens all listeners that `config` asks for, for `cores` cores.
    ///
    /// # Errors
    /// A message with the address and the reason.
    pub fn open(config: &Config, cores: usize) -> Result<Listeners, String> {
        let ingress_port = config.ringmaster.ingress_port;
        if ingress_port != 0 && config.requires_tls() {
            notice!("The ingress port {ingress_port} requires TLS, because port is 0.");
        }
        let mut open = listen(config, &PORTS.iter().collect::<Vec<_>>(), cores, PORT_RETRY_TIME)?;
        let network = &config.network;
        if !network.unixsocket.is_empty() {
            let path = Path::new(&network.unixsocket);
            let listener = listen_unix(path, network.unixsocketperm, network.tcp_backlog as i32)?;
            open[0].push(Listener { port: &UNIX, listener: Arc::new(listener) });
        }
        if open.iter().all(Vec::is_empty) {
            return Err("Configured to not listen anywhere, exiting.".to_owned());
        }
        Ok(Listeners { open: Mutex::new(open), version: AtomicU64::new(0) })
    }

    /// No listeners for `cores` cores.
    #[cfg(test)]
    pub(super) fn none(cores: usize) -> Listeners {
        Listeners { open: Mutex::new(vec![Vec::new(); cores]), version: AtomicU64::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Vec<Listener>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the cores accept clients. Call this once all cores are up.
    pub fn begin(&self) {
        self.version.fetch_add(1, Ordering::Release);
    }

    /// A number that changes whenever listeners do; 0 until clients may connect.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// The listeners of `core`, and a version that is not newer than they are.
    pub fn of(&self, core: u16) -> (Vec<Listener>, u64) {
        let version = self.version();
        (self.lock()[usize::from(core)].clone(), version)
    }

    /// Replaces the listeners to which the directives in `changed` apply. `old` is the configuration that the present
    /// ones were opened with, `new` the one for their replacements.
    ///
    /// # Errors
    /// A message; the old listeners are open then.
    pub fn change(&self, changed: &[&str], old: &Config, new: &Config) -> Result<(), String> {
        let is_meant = |port: &&Port| changed.contains(&"bind") || changed.contains(&port.directive);
        let ports: &[&'static Port] = &PORTS.iter().filter(is_meant).collect::<Vec<_>>();
        let mut open = self.lock();
        let cores = open.len();
        let mut opened = listen(new, ports, cores, Duration::ZERO);
        if opened.is_err() && overlaps(ports, old, new, cores) {
            // Maybe the old listeners occupy the ports: close them and try again.
            shut(&open, ports);
            opened = listen(new, ports, cores, Duration::ZERO);
            if opened.is_err() {
                match listen(old, ports, cores, PORT_RETRY_TIME) {
                    Ok(again) => self.replace(&mut open, ports, again),
                    Err(e) => warning!("Failed to listen on the previous addresses again: {e}"),
                }
            }
        }
        let opened = opened?;
        shut(&open, ports);
        self.replace(&mut open, ports, opened);
        Ok(())
    }

    fn replace(&self, open: &mut [Vec<Listener>], ports: &[&Port], opened: Vec<Vec<Listener>>) {
        for (mine, mut opened) in open.iter_mut().zip(opened) {
            mine.retain(|listener| !listener.is_of(ports));
            mine.append(&mut opened);
        }
        self.version.fetch_add(1, Ordering::Release);
    }
}

/// Opens the listeners at `ports` that `config` asks for, for `cores` cores. Returns them by core.
fn listen(
    config: &Config,
    ports: &[&'static Port],
    cores: usize,
    retry_time: Duration,
) -> Result<Vec<Vec<Listener>>, String> {
    let mut all = Vec::new();
    for core in 0..cores {
        let mut of_core = Vec::new();
        for port in ports {
            let Some(number) = port.of_core(config, core)? else { continue };
            let sharing = match core {
                _ if port.kind != ListenerKind::Ingress || cores == 1 => Sharing::No,
                0 => Sharing::First,
                _ => Sharing::Further,
            };
            let options = Options { sharing, retry_time, ..Options::new(config) };
            let sockets = listen_tcp(number, &options)?.into_iter();
            of_core.extend(sockets.map(|fd| Listener { port, listener: Arc::new(fd) }));
        }
        all.push(of_core);
    }
    Ok(all)
}

impl Port {
    /// The port number of `core`; `None` if the port is off.
    fn of_core(&self, config: &Config, core: usize) -> Result<Option<u16>, String> {
        let first = (self.number)(config);
        if self.kind == ListenerKind::Ingress {
            return Ok(Some(first).filter(|port| *port != 0));
        }
        if usize::from(first) + core > usize::from(u16::MAX) {
            return Err(format!("Core {core} would need a port above {}", u16::MAX));
        }
        Ok(Some(nth_port(first, core)).filter(|port| *port != 0))
    }
}

/// Whether a new port number is one of the old ones, at any core.
fn overlaps(ports: &[&Port], old: &Config, new: &Config, cores: usize) -> bool {
    let numbers = |config: &Config| -> Vec<u16> {
        let pairs = ports.iter().flat_map(|port| (0..cores).map(move |core| (port, core)));
        pairs.filter_map(|(port, core)| port.of_core(config, core).ok().flatten()).collect()
    };
    let old = numbers(old);
    numbers(new).iter().any(|number| old.contains(number))
}

/// Stops listening at `ports`. `shutdown` frees the ports at once, although the rings of the cores may still hold the
/// sockets.
fn shut(open: &[Vec<Listener>], ports: &[&Port]) {
    for listener in open.iter().flatten().filter(|listener| listener.is_of(ports)) {
        // SAFETY: takes no pointers; the descriptor is ours.
        unsafe { libc::shutdown(listener.listener.as_raw_fd(), libc::SHUT_RDWR) };
    }
}

/// What a client connects to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// One core, as a node of the cluster.
    Node,
    /// The ingress port: the whole process, as one server.
    Ingress,
    /// The same on the unix socket, with `ingress-standalone`.
    UnixIngress,
    /// The first core, on the unix socket.
    Unix,
}

impl ListenerKind {
    /// Whether it stands for the whole process.
    #[inline]
    pub fn is_ingress(self) -> bool {
        matches!(self, ListenerKind::Ingress | ListenerKind::UnixIngress)
    }

    pub fn is_unix(self) -> bool {
        matches!(self, ListenerKind::Unix | ListenerKind::UnixIngress)
    }
}
