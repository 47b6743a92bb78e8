//! The I/O of the standard cluster bus.
//!
//! The cluster state machine (`cluster`) decides what to connect to and what to send, and handles what is received.
//! Links are few and carry little traffic, so they are served by tasks instead of the client code path. Each open link
//! has a read task and a write task, so a peer that does not read never blocks this core.
//!
//! The state machine bounds the send queues: it is told the backlog of each link, and closes a link that exceeds
//! `cluster-link-sendbuf-limit`.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use cluster::trunk::frame;
use cluster::{Cluster, ConnectFailure, LinkId};
use futures_lite::future;
use runtime::executor;
use runtime::executor::Listener;
use runtime::log::{verbose, warning};
use rustls::ClientConfig;
use socket2::SockRef;
use tls::channel::Channel;

use crate::cluster_node::trunks;
use crate::core::Core;
use crate::process::env::Env;
use crate::process::settings;
use crate::scheduler::Scheduler;

/// Size of the read buffer. A heartbeat has 2 to 4 KiB.
const READ_BYTES: usize = 16 * 1024;

/// Pause after a failed accept, which prevents a busy loop when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The cluster bus links of a core.
#[derive(Default)]
pub struct Bus {
    links: HashMap<LinkId, Rc<Outgoing>>,
    /// The addresses that it listens on.
    addresses: Vec<IpAddr>,
}

/// The send queue of a link, read by the link's write task.
#[derive(Default)]
pub struct Outgoing {
    queue: RefCell<VecDeque<Bytes>>,
    /// The backlog, including the buffer that is being written.
    bytes: Cell<usize>,
    closed: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Outgoing {
    fn push(&self, bytes: Bytes) {
        self.bytes.set(self.bytes.get() + bytes.len());
        self.queue.borrow_mut().push_back(bytes);
        self.wake();
    }

    /// Notes that `len` bytes were sent. Returns the backlog that is left.
    pub fn sent(&self, len: usize) -> usize {
        self.bytes.set(self.bytes.get() - len);
        self.bytes.get()
    }

    fn close(&self) {
        self.closed.set(true);
        self.wake();
    }

    fn wake(&self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Waits for the next bytes to send; `None` once the link is closed.
    pub async fn next(&self) -> Option<Bytes> {
        poll_fn(|context| {
            if self.closed.get() {
                return Poll::Ready(None);
            }
            let next = self.queue.borrow_mut().pop_front();
            if next.is_none() {
                self.waker.set(Some(context.waker().clone()));
            }
            next.map_or(Poll::Pending, |bytes| Poll::Ready(Some(bytes)))
        })
        .await
    }

    /// Waits until the link is closed, then fails with `ConnectionAborted`.
    pub async fn closing(&self) -> io::Result<()> {
        poll_fn(|context| {
            self.waker.set(Some(context.waker().clone()));
            if self.closed.get() {
                Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
            } else {
                Poll::Pending
            }
        })
        .await
    }
}

impl Bus {
    pub(super) fn listens_to_other_hosts(&self) -> bool {
        self.addresses.iter().any(|ip| !ip.is_loopback())
    }

    /// Adds a link, or an attempt to connect one. Returns its send queue.
    pub fn add(&mut self, link: LinkId) -> Rc<Outgoing> {
        let outgoing = Rc::new(Outgoing::default());
        self.links.insert(link, outgoing.clone());
        outgoing
    }

    /// Whether the link exists.
    pub fn has(&self, link: LinkId) -> bool {
        self.links.contains_key(&link)
    }

    /// Ends a connection attempt. Returns false if it was cancelled meanwhile.
    pub fn end_attempt(&mut self, link: LinkId) -> bool {
        self.links.remove(&link).is_some()
    }

    /// Queues bytes and returns the link's backlog in bytes; `None` if the link is closed.
    pub fn send(&mut self, link: LinkId, bytes: Bytes) -> Option<usize> {
        let outgoing = self.links.get(&link)?;
        outgoing.push(bytes);
        Some(outgoing.bytes.get())
    }

    /// Closes a link, or cancels its connection attempt.
    pub fn close(&mut self, link: LinkId) {
        if let Some(outgoing) = self.links.remove(&link) {
            outgoing.close();
        }
    }
}

/// How to connect to a bus port.
#[derive(Clone)]
pub(super) struct Dialing {
    /// The addresses of `cluster-bind`. A peer connects back to the address that it sees.
    bound: Vec<IpAddr>,
    source: Option<IpAddr>,
    limit: Duration,
    tls: Option<Arc<ClientConfig>>,
}

impl Dialing {
    pub(super) fn new(env: &Env, bus: &Bus, tls: Option<Arc<ClientConfig>>) -> Dialing {
        let config = env.config();
        let bound = if config.cluster.bind.is_empty() { Vec::new() } else { bus.addresses.clone() };
        let limit = Duration::from_millis(config.cluster.node_timeout.max(1));
        Dialing { bound, source: settings::source_address(config), limit, tls }
    }

    pub(super) async fn connect(self, ip: &str, port: u16) -> Result<Channel, ConnectFailure> {
        let address = executor::resolve(ip, port).await.map_err(|_| ConnectFailure::Unreachable)?;
        let fits =
            |ip: &IpAddr| ip.is_ipv4() == address.is_ipv4() && ip.is_loopback() == address.ip().is_loopback();
        let source = self.bound.into_iter().find(fits).filter(|ip| !ip.is_unspecified()).or(self.source);
        Channel::connect(address, source, self.limit, self.tls).await.map_err(|e| {
            if e.kind() == io::ErrorKind::InvalidData {
                verbose!("The TLS handshake with {ip}:{port} on the cluster bus failed: {e}");
            }
            let refused = e.kind() == io::ErrorKind::ConnectionRefused;
            if refused { ConnectFailure::Refused } else { ConnectFailure::Unreachable }
        })
    }
}

/// Ends the sleep of an idle core if the state machine has a deadline before its end.
fn wake_cron(scheduler: &mut Scheduler, cluster: &mut Cluster) {
    scheduler.wake_cron_before(cluster.next_deadline());
}

/// Connects `link` to the bus port of another node, and reports the outcome to the cluster state machine.
pub fn connect_link(core: &mut Core, link: LinkId, ip: String, port: u16) {
    core.node.bus.add(link);
    let dialing = Dialing::new(&core.env, &core.node.bus, core.tls.to_nodes());
    core.spawn(move |core| connect(core, link, (ip, port), dialing));
}

/// Queues a packet, unless its link is closed.
pub fn send_packet(core: &mut Core, link: LinkId, bytes: Bytes) {
    if let Some(backlog) = core.node.bus.send(link, bytes) {
        core.bus_cluster().set_link_backlog(link, backlog);
    }
}

/// Closes the links of the core's own state machine, when its process founds a group.
pub fn close_all(core: &mut Core) {
    for link in Vec::from_iter(core.node.bus.links.keys().copied()) {
        core.node.bus.close(link);
        core.cluster.link_closed(link, core.env.bus_now());
    }
}

/// Accepts bus connections on `listeners`.
pub fn open(core: &Rc<RefCell<Core>>, listeners: Vec<OwnedFd>) {
    for listener in listeners {
        let address = SockRef::from(&listener).local_addr().ok().and_then(|address| address.as_socket());
        core.borrow_mut().node.bus.addresses.extend(address.map(|address| address.ip()));
        executor::spawn_local(accept(core.clone(), Listener::new(listener)));
    }
}

async fn accept(core: Rc<RefCell<Core>>, listener: Listener) {
    loop {
        match listener.accept().await {
            Ok(stream) => {
                let (peer, local) = stream.ips();
                let borrowed = &mut *core.borrow_mut();
                let now = borrowed.env.bus_now();
                if borrowed.env.config().is_replicated() && borrowed.group.cluster().is_none() {
                    continue;
                }
                let Ok(stream) = Channel::accepted(stream, borrowed.tls.for_links()) else {
                    continue;
                };
                if let Some(link) = borrowed.bus_cluster().link_accepted(&peer, &local, now) {
                    executor::spawn_local(begin_accepted(
                        core.clone(),
                        link,
                        borrowed.node.bus.add(link),
                        stream,
                    ));
                }
                wake_cron(&mut borrowed.scheduler, &mut borrowed.cluster);
            }
            Err(e) => {
                warning!("Error accepting cluster node: {e}");
                executor::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Reads enough of an accepted connection to know whether it is a trunk, and lets the bus thread or this core serve it.
async fn begin_accepted(core: Rc<RefCell<Core>>, link: LinkId, outgoing: Rc<Outgoing>, mut stream: Channel) {
    let knock = frame::knock();
    let (mut first, mut len) = (vec![0; knock.len()], 0);
    while len < knock.len() && first[..len] == knock[..len] {
        let closed = async { outgoing.closing().await.map(|()| 0) };
        match future::or(closed, stream.read(&mut first[len..])).await {
            Ok(read @ 1..) => len += read,
            _ => {
                on_received(&mut core.borrow_mut(), link, &[]);
                return;
            }
        }
    }
    let borrowed = &mut *core.borrow_mut();
    borrowed.update_cluster_facts();
    if first[..len] == knock && borrowed.bus_cluster().release_link(link) {
        borrowed.node.bus.close(link);
        trunks::hand_over(borrowed, stream);
    } else if on_received(borrowed, link, &first[..len]) {
        start_link(&core, link, outgoing, stream);
    }
}

async fn connect(core: Rc<RefCell<Core>>, link: LinkId, (ip, port): (String, u16), dialing: Dialing) {
    let connected = dialing.connect(&ip, port).await;
    let borrowed = &mut *core.borrow_mut();
    if !borrowed.node.bus.end_attempt(link) {
        return; // The cluster state machine closed the link meanwhile.
    }
    let now = borrowed.env.bus_now();
    match connected {
        Ok(stream) => {
            let (_, local) = stream.socket().ips();
            start_link(&core, link, borrowed.node.bus.add(link), stream);
            borrowed.bus_cluster().link_connected(link, &local, now);
        }
        Err(failure) => borrowed.bus_cluster().link_failed(link, failure, now),
    }
    wake_cron(&mut borrowed.scheduler, &mut borrowed.cluster);
}

/// Starts the two tasks of an open link.
fn start_link(core: &Rc<RefCell<Core>>, link: LinkId, outgoing: Rc<Outgoing>, stream: Channel) {
    executor::spawn_local(write(core.clone(), link, outgoing, stream.duplicate()));
    executor::spawn_local(read(core.clone(), link, stream));
}

async fn read(core: Rc<RefCell<Core>>, link: LinkId, mut stream: Channel) {
    let mut buffer = vec![0; READ_BYTES];
    loop {
        // A read error ends the link like a regular close.
        let len = stream.read(&mut buffer).await.unwrap_or(0);
        if !on_received(&mut core.borrow_mut(), link, &buffer[..len]) {
            return; // The cluster state machine closed the link.
        }
        if len == 0 {
            return;
        }
    }
}

/// Passes received data to the cluster state machine; empty data means that the link was closed. Returns false if the
/// link does not exist any more.
///
/// The resulting effects are applied in the next event loop iteration, for all links together. So `nodes.conf` is saved
/// once, not once per link.
fn on_received(core: &mut Core, link: LinkId, data: &[u8]) -> bool {
    if !core.node.bus.has(link) {
        return false;
    }
    core.update_cluster_facts();
    let now = core.env.bus_now();
    if data.is_empty() {
        core.node.bus.close(link);
        core.bus_cluster().link_closed(link, now);
    } else {
        core.bus_cluster().handle_data(link, data, now);
    }
    wake_cron(&mut core.scheduler, &mut core.cluster);
    true
}

async fn write(core: Rc<RefCell<Core>>, link: LinkId, outgoing: Rc<Outgoing>, mut stream: Channel) {
    while let Some(bytes) = outgoing.next().await {
        let written = future::or(outgoing.closing(), stream.write_all(&bytes)).await;
        if written.is_err() {
            break;
        }
        let backlog = outgoing.sent(bytes.len());
        core.borrow_mut().bus_cluster().set_link_backlog(link, backlog);
    }
    // This ends the read task, too. It reports the end of the link, unless the link was closed on this side.
    stream.shut();
}
