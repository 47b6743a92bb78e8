//! The link to the master: connecting, the handshake, and the choice between partial and full synchronization.
//!
//! One task at a time does this, and each has a number. When the master changes or the link is given up, the number
//! changes and the old task ends at its next step. When the stream begins, the task is done: the connection becomes a
//! client on the ring (`apply`). If that client disconnects, the next task begins.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use replication::{Handshake, History, ReplicaInfo, SyncReply};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::client::connection::Client;
use crate::client::permissions::AccessControl;
use crate::client::{Clients, HasClients};
use crate::cluster_node::HasCluster;
use crate::process::env::{Env, HasEnv};
use crate::process::settings;
use crate::replication::apply::{ApplyHost, Inbound, receive_stream};
use crate::replication::load_snapshot::receive_snapshot;
use crate::replication::replicas::NODE_CAPABILITY;
use crate::replication::role::{RoleHost, role_changed};
use crate::replication::upstream::{Link, LinkError, READ_BYTES};
use crate::replication::{HasReplication, Replication, random_id};
use crate::scheduler::INTERVAL;
use crate::scheduler::tasks::Spawn;
use crate::storage::{Aof, InstallHost, LoadState, RewriteHost};
use crate::tls;
use crate::tls::channel::Channel;

/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(1);

/// Time between two looks whether the master has answered on the bus.
const PONG_POLL: Duration = Duration::from_millis(5);

/// A master that is silent for this long during a synchronization is sent an empty line.
const KEEPALIVE: Duration = Duration::from_secs(3);

/// The version this replica announces to its master: the newest one whose snapshots it can read.
const SPEAKS_VERSION: &str = "9.0.0";

view! {
    /// Opens and closes the connection to the master.
    pub struct MasterLink<'a> {
        env: &'a Env,
        tls: &'a tls::Settings,
        clients: &'a mut Clients,
        access: &'a AccessControl,
        loading: &'a LoadState,
        aof: &'a Aof,
        replication: &'a mut Replication,
    }
    pub trait HasMasterLink { fn master_link(&mut self); }
}

/// What following a master needs: a task connects, installs the snapshot and applies the first bytes of the stream.
pub trait LinkHost:
    Spawn
    + HasEnv
    + HasClients
    + HasCluster
    + HasReplication
    + HasMasterLink
    + ApplyHost
    + InstallHost
    + RewriteHost
    + RoleHost
{
}

impl Replication {
    /// What this node tells a master about itself.
    pub fn replica_info(&self, env: &Env) -> ReplicaInfo {
        let config = &env.config().replication;
        let resume = self.upstream.as_ref().is_some_and(|upstream| upstream.can_resume);
        let announced = config.replica_announce_port.of_core(usize::from(env.index()));
        let (plain, tls) = (env.port(), env.tls_port());
        let own = if env.config().tls.replication && tls != 0 { tls } else { plain };
        ReplicaInfo {
            user: config.masteruser.clone(),
            password: config.masterauth.clone(),
            port: if announced != 0 { announced } else { own },
            ip: config.replica_announce_ip.clone(),
            version: SPEAKS_VERSION.to_owned(),
            resume: resume.then(|| (self.stream.history.id, self.offset())),
            capability: String::new(),
            fails_over: false,
        }
    }
}

/// Closes the link and connects again at once. While data are loaded at startup, it only closes the link.
pub fn reconnect(host: &mut impl LinkHost) {
    let MasterLink { clients, loading, replication, .. } = host.master_link();
    replication.close_link(clients);
    if loading.is_loading() {
        return;
    }
    let Some(upstream) = &mut replication.upstream else { return };
    upstream.stopped = None;
    notice!("Connecting to PRIMARY {}:{}", upstream.host, upstream.port);
    let attempt = upstream.attempt;
    host.spawn(move |host| link(host, attempt));
}

/// Removes the state of `client` after it has disconnected, if it was a replica or the master. Commands that the master
/// has sent only in part are discarded.
pub fn forget_client(host: &mut impl LinkHost, client: &Client) {
    let MasterLink { env, replication, .. } = host.master_link();
    replication.forget_replica(env, client);
    if client.is_master() {
        replication.inbound = Inbound::default();
        if replication.upstream.as_ref().is_some_and(|upstream| upstream.is_client(client)) {
            notice!("Connection with primary lost.");
            reconnect(host);
        }
    }
}

/// Turns the connection into a client on the ring. `rest` is the beginning of the stream.
fn attach_master(
    host: &mut impl LinkHost,
    attempt: u64,
    stream: Channel,
    mut rest: Vec<u8>,
) -> Result<(), LinkError> {
    let unusable = |e| LinkError::Failed(format!("Unable to use the connection to the PRIMARY: {e}"));
    let (socket, secure, unread) = stream.hand_over().map_err(unusable)?;
    rest.extend_from_slice(&unread);
    let MasterLink { env, clients, access, aof, replication, .. } = host.master_link();
    let session = clients.add_master(socket, secure, access.users().default_user().clone(), env.now_ms());
    let upstream = replication.upstream_of(attempt)?;
    upstream.link = Link::Streaming(session);
    (upstream.can_resume, upstream.left_behind) = (true, false);
    upstream.socket = None;
    (upstream.heard_ms, upstream.down_since_ms) = (env.bus_now(), 0);
    replication.inbound = Inbound::default();
    if let Some(mut client) = clients.take(session) {
        // After a full synchronization the master sends nothing before this acknowledgement.
        replication.send_ack(env, aof, &mut client);
        receive_stream(host, &mut client, &rest);
        host.clients_mut().put(client);
    }
    host.clients_mut().start_receiving(session.index);
    host.clients_mut().queue_flush(session.index);
    role_changed(host);
    Ok(())
}

/// Tries to connect until it succeeds or the task is replaced.
async fn link(host: Rc<RefCell<impl LinkHost>>, attempt: u64) {
    loop {
        let result = try_link(&host, attempt).await;
        match &result {
            Ok(()) | Err(LinkError::Replaced) => return,
            Err(LinkError::Failed(why)) => warning!("{why}"),
            Err(LinkError::NoTurn) => {
                probe::mark(Mark::SyncWaitsForMemory);
                notice!(
                    "PRIMARY <-> REPLICA sync: Waiting for the full sync of another core, because of maxmemory"
                );
            }
        }
        if let Ok(upstream) = host.borrow_mut().replication_mut().upstream_of(attempt) {
            upstream.link = Link::Down;
            upstream.socket = None;
        }
        executor::sleep(RETRY).await;
        while matches!(result, Err(LinkError::NoTurn))
            && host.borrow().env().process().memory().has_second_copy()
        {
            executor::sleep(INTERVAL).await;
        }
        match host.borrow_mut().replication_mut().upstream_of(attempt) {
            Ok(upstream) => notice!("Connecting to PRIMARY {}:{}", upstream.host, upstream.port),
            Err(_) => return,
        }
    }
}

/// Connects, does the handshake and synchronizes. On success the connection has become a client.
async fn try_link(host: &RefCell<impl LinkHost>, attempt: u64) -> Result<(), LinkError> {
    let greeting = host.borrow().replication().replica_info(host.borrow().env());
    let greeting = ReplicaInfo {
        capability: format!("{NODE_CAPABILITY}{}", host.borrow().cluster().my_id()),
        ..greeting
    };
    let mut stream = connect(host, attempt).await?;
    let (answer, rest) = shake_hands(host, attempt, &mut stream, greeting).await?;
    match answer {
        SyncReply::Continue(id) => {
            let host = &mut *host.borrow_mut();
            let MasterLink { clients, replication, .. } = host.master_link();
            replication.upstream_of(attempt)?;
            replication.resume_stream(clients, id);
            attach_master(host, attempt, stream, rest)
        }
        SyncReply::Full { place, payload } => {
            host.borrow_mut().replication_mut().drop_foreign_history(attempt, place.map(|(id, _)| id))?;
            let rest = receive_snapshot(host, attempt, &mut stream, payload, rest).await?;
            let host = &mut *host.borrow_mut();
            host.replication_mut().upstream_of(attempt)?;
            let (id, offset) = place.unwrap_or_else(|| (random_id(), 0));
            host.replication_mut().stream.restart(History::new(id), offset);
            attach_master(host, attempt, stream, rest)?;
            notice!("PRIMARY <-> REPLICA sync: Finished with success");
            Ok(())
        }
    }
}

/// Opens a connection to the master, and waits until the cluster bus has confirmed that the address is still its own.
async fn connect(host: &RefCell<impl LinkHost>, attempt: u64) -> Result<Channel, LinkError> {
    let (name, port, limit) = {
        let mut host = host.borrow_mut();
        let MasterLink { env, replication, .. } = host.master_link();
        let upstream = replication.upstream_of(attempt)?;
        upstream.link = Link::Connecting;
        upstream.heard_ms = env.bus_now();
        (
            upstream.host.clone(),
            upstream.port,
            Duration::from_secs(u64::from(env.config().replication.repl_timeout)),
        )
    };
    notice!("PRIMARY <-> REPLICA sync started");
    let address = executor::resolve(&name, port).await;
    let address =
        address.map_err(|e| LinkError::Failed(format!("Unable to connect to PRIMARY {name}: {e}")))?;
    let source = settings::source_address(host.borrow().env().config());
    let tls = host.borrow_mut().master_link().tls.to_master();
    let connected = Channel::connect(address, source, limit, tls).await;
    // A failure at an address that the master has left meanwhile is not worth a warning.
    host.borrow_mut().replication_mut().upstream_of(attempt)?;
    let stream =
        connected.map_err(|e| LinkError::Failed(format!("Error condition on socket for SYNC: {e}")))?;
    let since = Instant::now();
    while !host.borrow().cluster().trusts_master_address(since.elapsed().as_millis() as u64) {
        host.borrow_mut().replication_mut().upstream_of(attempt)?;
        executor::sleep(PONG_POLL).await;
    }
    let mut host = host.borrow_mut();
    let upstream = host.replication_mut().upstream_of(attempt)?;
    upstream.link = Link::Handshake;
    upstream.socket = Some(stream.socket().duplicate());
    Ok(stream)
}

/// Reads once. If the master's host has restarted, only sending something shows that the connection is gone.
async fn read_with_keepalives(stream: &mut Channel, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match executor::with_timeout(KEEPALIVE, stream.read(buffer)).await {
            Some(read) => return read,
            None => {
                probe::mark(Mark::ReplicaProbesSilentMaster);
                stream.write_all(b"\n").await?
            }
        }
    }
}

/// Reads once into `buffer` and returns the number of bytes.
pub(super) async fn read(
    host: &RefCell<impl LinkHost>,
    attempt: u64,
    stream: &mut Channel,
    buffer: &mut [u8],
) -> Result<usize, LinkError> {
    let read = read_with_keepalives(stream, buffer).await;
    let mut host = host.borrow_mut();
    let now = host.env().bus_now();
    let upstream = host.replication_mut().upstream_of(attempt)?;
    upstream.heard_ms = now;
    upstream.left_behind |= matches!(read, Ok(1..));
    match read {
        Ok(0) => Err(LinkError::Failed("I/O error trying to sync with PRIMARY: connection lost".to_owned())),
        Ok(len) => Ok(len),
        Err(e) => Err(LinkError::Failed(format!("I/O error trying to sync with PRIMARY: {e}"))),
    }
}

/// Does the handshake. Returns the master's answer and the bytes received after it.
async fn shake_hands(
    host: &RefCell<impl LinkHost>,
    attempt: u64,
    stream: &mut Channel,
    greeting: ReplicaInfo,
) -> Result<(SyncReply, Vec<u8>), LinkError> {
    let mut handshake = Handshake::new(greeting);
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let output = handshake.output();
        stream.write_all(&output).await.map_err(|e| {
            LinkError::Failed(format!("Sending command to primary in replication handshake: {e}"))
        })?;
        let len = read(host, attempt, stream, &mut buffer).await?;
        let answer = handshake.receive(&buffer[..len]);
        handshake.notes().iter().for_each(|note| notice!("{note}"));
        match answer {
            Ok(Some((answer, used))) => return Ok((answer, buffer[used..len].to_vec())),
            Ok(None) => {}
            Err(failure) => return Err(LinkError::Failed(failure.to_string())),
        }
    }
}
