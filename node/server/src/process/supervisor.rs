//! Messages to systemd (`supervised`): datagrams to the socket in `NOTIFY_SOCKET`, as sd_notify(3) describes them.

use std::ffi::OsStr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;
use std::time::Duration;
use std::{env, io};

use config::Supervised;
use runtime::log::{notice, warning};

/// Opened at the start, so that a process that has run out of descriptors still feeds the watchdog. Not connected,
/// because systemd may make its socket anew.
static SYSTEMD: OnceLock<(UnixDatagram, SocketAddr)> = OnceLock::new();

/// Begins to report to systemd if `mode` asks for it.
pub fn open(mode: Supervised) {
    match (mode, env::var_os("NOTIFY_SOCKET")) {
        (Supervised::No, _) | (Supervised::Auto, None) => {}
        (Supervised::Upstart, _) => {
            warning!("'supervised upstart' has no effect, because only systemd is supported.")
        }
        (Supervised::Systemd, None) => warning!("systemd supervision error: NOTIFY_SOCKET not found!"),
        (Supervised::Systemd | Supervised::Auto, Some(name)) => match socket(&name) {
            Ok(socket) => {
                SYSTEMD.get_or_init(|| socket);
                notice!("Supervised by systemd");
                notify("STATUS=Loading the data\n");
            }
            Err(e) => warning!("systemd supervision error: NOTIFY_SOCKET cannot be used: {e}"),
        },
    }
}

fn socket(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    // A core must not wait long for a supervisor that does not read.
    socket.set_write_timeout(Some(Duration::from_millis(100)))?;
    Ok((socket, address))
}

/// `process_supervised` of INFO.
pub fn name() -> &'static str {
    if SYSTEMD.get().is_some() { "systemd" } else { "no" }
}

/// Sends lines such as `READY=1`. Does nothing without a supervisor.
pub fn notify(lines: &str) {
    if let Some((socket, address)) = SYSTEMD.get()
        && let Err(e) = socket.send_to_addr(lines.as_bytes(), address)
    {
        warning!("systemd supervision error: {e}");
    }
}

/// How often to send `WATCHDOG=1`: ten times in the unit's `WatchdogSec`, since a busy core makes some of them fail.
pub fn watchdog_interval() -> Option<Duration> {
    let number = |name| env::var(name).ok()?.parse::<u64>().ok();
    let is_ours = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
    let limit = number("WATCHDOG_USEC").filter(|us| *us > 0 && is_ours && SYSTEMD.get().is_some())?;
    Some(Duration::from_micros(limit / 10))
}
