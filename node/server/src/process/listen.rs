//! Opens listening sockets: TCP ports of a core or of the whole process, and the unix socket.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::{Duration, Instant};

use config::Config;
use socket2::{Domain, Protocol, SockAddr, SockRef, Socket, TcpKeepalive, Type};

use crate::process::folders;
use crate::process::listeners::{ListenerKind, PORT_RETRY_TIME};

/// The longest time that Linux takes for `TCP_KEEPIDLE`, in seconds.
const KEEPALIVE_MAX_S: u64 = 32_767;

/// How a socket shares its port. `SO_REUSEPORT` alone would also join the sockets of another process of the same user,
/// and the kernel would deal the clients out to both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// It is the only one.
    No,
    /// It takes the port as if it were the only one, which the kernel grants to one process, and then admits others.
    First,
    /// It joins the first.
    Further,
}

/// The settings of a listening socket.
pub struct Options<'a> {
    /// `bind`: the addresses. One with a leading `-` is skipped if the host does not have it.
    pub bind: &'a [String],
    /// `tcp-backlog`.
    pub backlog: i32,
    /// `tcp-keepalive`, in seconds; 0 for none.
    pub keepalive_s: u64,
    /// Whether other cores listen on the same port, as they do on the ingress port.
    pub sharing: Sharing,
    /// How long to retry if the port is in use. After a process was killed, the kernel frees its io_uring a moment
    /// later, and only then the last reference to the listening socket. A restart must not fail because of that.
    pub retry_time: Duration,
}

impl Options<'_> {
    /// The settings in `config`, for a port that is not shared.
    pub fn new(config: &Config) -> Options<'_> {
        Options {
            bind: &config.network.bind,
            backlog: config.network.tcp_backlog as i32,
            keepalive_s: u64::from(config.network.tcp_keepalive),
            sharing: Sharing::No,
            retry_time: PORT_RETRY_TIME,
        }
    }
}

/// Listens on `port` at all addresses of `options.bind`; returns no sockets if there are no addresses.
///
/// # Errors
/// A message with the address and the reason.
pub fn listen_tcp(port: u16, options: &Options<'_>) -> Result<Vec<OwnedFd>, String> {
    let mut listeners = Vec::new();
    for address in options.bind {
        let (name, optional) =
            address.strip_prefix('-').map_or((address.as_str(), false), |rest| (rest, true));
        match listen_address(name, port, options) {
            Ok(listener) => listeners.push(listener.into()),
            Err(e) if optional && absent(&e) => {}
            Err(e) => {
                return Err(format!(
                    "Failed listening on port {port} (tcp), aborting: could not create server TCP listening socket {name}:{port}: {e}"
                ));
            }
        }
    }
    if listeners.is_empty() && !options.bind.is_empty() {
        return Err(format!("Failed listening on port {port} (tcp), aborting."));
    }
    Ok(listeners)
}

/// Whether the error means that this host does not have the address.
fn absent(error: &io::Error) -> bool {
    matches!(
        error.raw_os_error(),
        Some(libc::EADDRNOTAVAIL | libc::EAFNOSUPPORT | libc::ENOPROTOOPT | libc::EPROTONOSUPPORT)
    )
}

fn resolve(name: &str, port: u16) -> io::Result<SocketAddr> {
    match name {
        "*" => Ok(SocketAddr::from(([0, 0, 0, 0], port))),
        "::*" => Ok(SocketAddr::from(([0u16; 8], port))),
        _ => (name, port).to_socket_addrs()?.next().ok_or_else(|| io::Error::from(io::ErrorKind::NotFound)),
    }
}

fn listen_address(name: &str, port: u16, options: &Options<'_>) -> io::Result<Socket> {
    let address = resolve(name, port)?;
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    if options.sharing == Sharing::Further {
        socket.set_reuse_port(true)?;
    }
    // Accepted sockets inherit both options.
    socket.set_tcp_nodelay(true)?;
    if options.keepalive_s > 0 {
        let idle = Duration::from_secs(options.keepalive_s.min(KEEPALIVE_MAX_S));
        let keepalive =
            TcpKeepalive::new().with_time(idle).with_interval((idle / 3).max(Duration::from_secs(1)));
        socket.set_tcp_keepalive(&keepalive.with_retries(3))?;
    }
    retry_while_in_use(options.retry_time, || socket.bind(&SockAddr::from(address)))?;
    retry_while_in_use(options.retry_time, || socket.listen(options.backlog))?;
    if options.sharing == Sharing::First {
        socket.set_reuse_port(true)?;
    }
    Ok(socket)
}

fn retry_while_in_use(retry_time: Duration, attempt: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse && start.elapsed() < retry_time => {
                std::thread::sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
}

/// Listens on a unix socket. Replaces the file that an earlier run left, but not one at which a process listens.
///
/// # Errors
/// A message with the path and the reason.
pub fn listen_unix(path: &Path, permissions: u32, backlog: i32) -> Result<OwnedFd, String> {
    let listen = || -> io::Result<Socket> {
        let address = SockAddr::unix(path)?;
        // Two processes that start together must not both find the path unused.
        let _lock = std::path::absolute(path)?.parent().map(folders::lock_briefly);
        retry_while_in_use(PORT_RETRY_TIME, || check_unused(&address))?;
        let _ = std::fs::remove_file(path);
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&address)?;
        if permissions != 0 {
            use std::os::unix::fs::PermissionsExt;
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(permissions))?;
        }
        socket.listen(backlog)?;
        Ok(socket)
    };
    listen().map(OwnedFd::from).map_err(|e| format!("Failed opening Unix socket {}: {e}", path.display()))
}

/// Fails if a process listens at the unix socket `address`, also if its backlog is full.
fn check_unused(address: &SockAddr) -> io::Result<()> {
    let probe = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    match probe.connect(address) {
        Err(e) if e.kind() != io::ErrorKind::WouldBlock => Ok(()),
        _ => Err(io::Error::from_raw_os_error(libc::EADDRINUSE)),
    }
}

/// The addresses of the peer and of this end as CLIENT LIST shows them, and whether the peer is on another host.
pub fn addresses(socket: &OwnedFd, kind: ListenerKind) -> (String, String, bool) {
    let socket = SockRef::from(socket);
    let text = |address: io::Result<SockAddr>| {
        let address = address.ok().and_then(|a| a.as_socket());
        let ip = address.map(|a| a.ip().to_canonical());
        let text = match (address, ip) {
            (Some(a), Some(IpAddr::V6(ip))) => format!("[{ip}]:{}", a.port()),
            (Some(a), Some(ip)) => format!("{ip}:{}", a.port()),
            _ => "?:0".to_owned(),
        };
        (text, ip.is_some_and(|ip| !ip.is_loopback()))
    };
    if kind.is_unix() {
        let path = socket.local_addr().ok().and_then(|a| a.as_pathname().map(|p| p.display().to_string()));
        let path = format!("{}:0", path.unwrap_or_default());
        return (path.clone(), path, false);
    }
    let ((peer, outside), (local, _)) = (text(socket.peer_addr()), text(socket.local_addr()));
    (peer, local, outside)
}
