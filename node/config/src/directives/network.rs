//! Listening and connection directives.

use crate::kind::{Kind, Unit};
use crate::row::{INT_MAX, PORT_MAX, group, number, optional, special, yes_no};

group! {
    /// Listening addresses and connection settings.
    Network in config.network;

    /// Addresses to listen on. `*` means all IPv4 addresses and `::*` all IPv6 addresses. An address prefixed with
    /// `-` is skipped if it is not available.
    bind: Vec<String> = special("bind", Kind::Bind, "* -::*");
    /// Local address for outgoing connections. If empty, the operating system chooses it.
    bind_source_addr: String = optional("bind-source-addr");
    /// TCP port of the first core. The other cores use the ports that follow. 0 disables plaintext connections.
    port: u16 = number("port", 0, PORT_MAX, "6379");
    /// Reject clients from other hosts while the default user has no password. It also
    /// rejects their nodes, unless the cluster already spans hosts.
    protected_mode: bool = yes_no("protected-mode", "yes");
    /// Maximum number of connections that wait to be accepted.
    tcp_backlog: u32 = number("tcp-backlog", 0, INT_MAX, "511").fixed();
    /// Seconds of inactivity before TCP keepalive probes are sent. 0 disables them.
    tcp_keepalive: u32 = number("tcp-keepalive", 0, INT_MAX, "300");
    /// Close a client connection after it has been idle for this many seconds. 0 disables the timeout.
    /// Subscribers, monitors and clients that wait for a reply are not idle.
    timeout: u32 = number("timeout", 0, INT_MAX, "0");
    /// Microseconds that a busy core waits to collect requests from many clients. It waits twice as long if they send
    /// pipelines. This saves CPU time and adds latency. 0 disables it.
    coalesce_usec: u32 = number("coalesce-usec", 0, 10_000, "0");
    /// Path of a Unix socket to listen on. If empty, there is none. With `ingress-standalone yes` it serves the
    /// ingress, and otherwise the first core.
    unixsocket: String = optional("unixsocket").fixed();
    /// Permissions of the Unix socket, in octal. With 0, the umask decides.
    unixsocketperm: u32 =
        special("unixsocketperm", Kind::Int { min: 0, max: 0o777, unit: Unit::Octal }, "0").fixed();
    /// No effect: the Unix socket belongs to the group of the process.
    unixsocketgroup: String = optional("unixsocketgroup").fixed();
}
