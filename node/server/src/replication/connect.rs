//! The link to the master: connecting, the handshake, and the choice between partial and full synchronization.
//!
//! One task at a time does this, and each has a number. When the master changes or the link is given up, the number
//! changes and the old task ends at its next step. When the stream begins, the task is done: the connection becomes a
//! client on the ring (`apply`). If that client disconnects, the next task begins.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use replication::{Backlog, Handshake, History, Id, ReplicaInfo, SyncReply};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::client::access::Access;
use crate::client::connection::{Client, Role};
use crate::core::Core;
use crate::process::env::Env;
use crate::process::listen;
use crate::process::listeners::ListenerKind;
use crate::process::settings;
use crate::replication::Replication;
use crate::replication::load_snapshot::receive_snapshot;
use crate::replication::random_id;
use crate::replication::upstream::{Link, LinkError, READ_BYTES, Upstream};
use crate::tls::channel::Channel;

/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(1);

/// Time between two looks whether the master has answered on the bus.
const PONG_POLL: Duration = Duration::from_millis(5);

/// The version this replica announces to its master: the newest one whose snapshots it can read.
const SPEAKS_VERSION: &str = "9.0.0";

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
            resume: resume.then(|| (self.history.id, self.offset())),
        }
    }
}

impl Core {
    /// Starts to follow the master at `host` and `port`. `foreign` means that this node's data belong to another
    /// history, so only a full synchronization is possible.
    #[deprecated = "cluster: use crate::replication::follow(core, host, port, foreign), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn follow(&mut self, host: String, port: u16, foreign: bool) {
        let old = self.replication.upstream.as_ref().map(|old| (old.attempt, old.can_resume));
        if old.is_none() {
            // The offsets that WAIT counts mean nothing in the stream of another master. Clients that are blocked on
            // keys are redirected by `cluster_changed`.
            let waiting: Vec<_> = self.replication.waits.iter().map(|wait| wait.session).collect();
            for session in waiting {
                self.answer_wait(session);
            }
            if !foreign {
                notice!(
                    "Before turning into a replica, using my own primary parameters to synthesize a cached primary: I \
                     may be able to synchronize with the new primary with just a partial transfer."
                );
            }
        }
        self.close_link();
        let (attempt, resume) = old.unwrap_or((self.replication.last_attempt, true));
        self.replication.upstream = Some(Upstream {
            host,
            port,
            link: Link::Down,
            attempt,
            can_resume: resume && !foreign,
            left_behind: false,
            stopped: None,
            socket: None,
            heard_ms: 0,
            down_since_ms: 0,
        });
        self.role_changed();
        self.reconnect();
    }

    /// Stops following a master. This node's stream continues under a new replication ID.
    #[deprecated = "cluster: use crate::replication::unfollow(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn unfollow(&mut self) {
        if !self.replication.is_replica() {
            return;
        }
        self.close_link();
        let upstream = self.replication.upstream.take();
        self.replication.last_attempt = upstream.map_or(0, |upstream| upstream.attempt);
        let offset = self.replication.offset();
        self.replication.history.promote(random_id(), offset);
        let History { id, second } = &self.replication.history;
        if let Some((old, last)) = second {
            notice!(
                "Setting secondary replication ID to {old}, valid up to offset: {last}. New replication ID is {id}"
            );
        }
        // The replicas reconnect and learn the new ID.
        self.disconnect_replicas();
        self.replication.select_again();
        self.replication.count_idle_from(self.env.now_ms());
        self.role_changed();
    }

    /// Updates everything that depends on being master or replica.
    fn role_changed(&mut self) {
        self.update_recording();
        self.update_expired_keys_mode();
        self.update_cluster_facts();
    }

    /// Closes the link, or stops the attempt to connect.
    fn close_link(&mut self) {
        let Some(upstream) = &mut self.replication.upstream else { return };
        upstream.attempt += 1;
        if let Some(socket) = upstream.socket.take() {
            socket.shut();
        }
        if let Link::Streaming(index, _) = std::mem::replace(&mut upstream.link, Link::Down) {
            // A loss may be noticed late, so the age of the data counts from the last bytes received.
            upstream.down_since_ms = upstream.heard_ms;
            if let Some(client) = self.clients.table.get(index) {
                client.shut();
            }
            self.queue_flush(index);
        }
        self.replication.inbound = Default::default();
    }

    /// Closes the link for good, because the stream has a command that this server cannot repeat. Going on would leave
    /// other data here than on the master, and a new attempt would meet the same command.
    pub fn stop_replication(&mut self, command: &[u8]) {
        self.close_link();
        let Some(upstream) = &mut self.replication.upstream else { return };
        let command = command[..command.len().min(64)].escape_ascii();
        let why = format!("the primary sent '{command}' in a form that is not known here");
        runtime::log::warning!(
            "Replication is stopped: {why}. CLUSTER REPLICATE starts a full synchronization."
        );
        (upstream.stopped, upstream.can_resume, upstream.left_behind) = (Some(why), false, true);
        // The master goes on taking writes. Like a replica that never had a link, this one stands for no election.
        upstream.down_since_ms = 0;
        self.update_cluster_facts();
    }

    /// Whether [`Core::stop_replication`] is in force.
    pub fn is_replication_stopped(&self) -> bool {
        self.replication.upstream.as_ref().is_some_and(|upstream| upstream.stopped.is_some())
    }

    /// Closes the link and connects again at once. While data are loaded at startup, it only closes the link.
    #[deprecated = "cluster: use crate::replication::reconnect(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn reconnect(&mut self) {
        self.close_link();
        if self.loading.progress.is_some() {
            return;
        }
        let Some(upstream) = &mut self.replication.upstream else { return };
        upstream.stopped = None;
        notice!("Connecting to PRIMARY {}:{}", upstream.host, upstream.port);
        let attempt = upstream.attempt;
        self.spawn(move |core| link(core, attempt));
    }

    /// The link's state, if task `attempt` is still the current one.
    pub fn upstream_of(&mut self, attempt: u64) -> Result<&mut Upstream, LinkError> {
        let upstream = self.replication.upstream.as_mut();
        upstream.filter(|upstream| upstream.attempt == attempt).ok_or(LinkError::Replaced)
    }

    /// Handles the start of a full synchronization from the stream `id`. If this node's data belong to another stream,
    /// they can no longer be resumed, even if the snapshot never arrives completely.
    fn drop_foreign_history(&mut self, attempt: u64, id: Option<Id>) -> Result<(), LinkError> {
        let same = id == Some(self.replication.history.id);
        self.upstream_of(attempt)?.can_resume &= same;
        Ok(())
    }

    /// Continues this node's stream after a partial resynchronization, perhaps under a new replication ID.
    fn resume_stream(&mut self, id: Option<Id>) {
        let offset = self.replication.offset();
        let replication = &mut self.replication;
        if let Some(id) = id.filter(|id| *id != replication.history.id) {
            notice!("Primary replication ID changed to {id}");
            replication.history.promote(id, offset);
            self.disconnect_replicas();
        }
        let backlog = &mut self.replication.backlog;
        backlog.get_or_insert_with(|| Backlog::new(offset));
        notice!("PRIMARY <-> REPLICA sync: Primary accepted a Partial Resynchronization.");
    }

    /// Turns the connection into a client on the ring. `rest` is the beginning of the stream.
    fn attach_master(&mut self, attempt: u64, stream: Channel, mut rest: Vec<u8>) -> Result<(), LinkError> {
        let unusable = |e| LinkError::Failed(format!("The link cannot be used: {e}"));
        let (socket, secure, unread) = stream.hand_over().map_err(unusable)?;
        rest.extend_from_slice(&unread);
        let (peer, local, _) = listen::addresses(&socket, ListenerKind::Node);
        let user = self.access.users.default_user().clone();
        let mut client =
            Client::new(socket, ListenerKind::Node, peer.into(), local.into(), user, self.env.now_ms());
        client.role = Role::Master;
        client.secure = secure;
        client.authenticated = true;
        client.access = Access::Everything;
        let index = self.clients.table.insert(Box::new(client));
        let now = self.env.bus_now();
        let generation = self.clients.table.get(index).map_or(0, |client| client.generation);
        let upstream = self.upstream_of(attempt)?;
        upstream.link = Link::Streaming(index, generation);
        (upstream.can_resume, upstream.left_behind) = (true, false);
        upstream.socket = None;
        (upstream.heard_ms, upstream.down_since_ms) = (now, 0);
        self.replication.inbound = Default::default();
        if let Some(mut client) = self.clients.table.take(index, generation) {
            // After a full synchronization the master sends nothing before this acknowledgement.
            self.send_ack(&mut client);
            self.receive_stream(&mut client, &rest);
            self.clients.table.put(client);
        }
        self.clients.recv_rearm.push(index);
        self.queue_flush(index);
        self.role_changed();
        Ok(())
    }
}

/// Tries to connect until it succeeds or the task is replaced.
async fn link(core: Rc<RefCell<Core>>, attempt: u64) {
    loop {
        match try_link(&core, attempt).await {
            Ok(()) | Err(LinkError::Replaced) => return,
            Err(LinkError::Failed(why)) => warning!("{why}"),
        }
        if let Ok(upstream) = core.borrow_mut().upstream_of(attempt) {
            upstream.link = Link::Down;
            upstream.socket = None;
        }
        executor::sleep(RETRY).await;
        match core.borrow_mut().upstream_of(attempt) {
            Ok(upstream) => notice!("Connecting to PRIMARY {}:{}", upstream.host, upstream.port),
            Err(_) => return,
        }
    }
}

async fn try_link(core: &Rc<RefCell<Core>>, attempt: u64) -> Result<(), LinkError> {
    let (host, port, limit, greeting) = {
        let mut core = core.borrow_mut();
        let now = core.env.bus_now();
        let (greeting, limit) =
            (core.replication.replica_info(&core.env), core.env.config().replication.repl_timeout);
        let upstream = core.upstream_of(attempt)?;
        upstream.link = Link::Connecting;
        upstream.heard_ms = now;
        (upstream.host.clone(), upstream.port, Duration::from_secs(u64::from(limit)), greeting)
    };
    notice!("PRIMARY <-> REPLICA sync started");
    let address = executor::resolve(&host, port).await;
    let address =
        address.map_err(|e| LinkError::Failed(format!("Unable to connect to PRIMARY {host}: {e}")))?;
    let (source, tls) = {
        let core = core.borrow();
        (settings::source_address(core.env.config()), core.tls.to_master.clone())
    };
    let connected = Channel::connect(address, source, limit, tls).await;
    let failed = |e: std::io::Error| LinkError::Failed(format!("Error condition on socket for SYNC: {e}"));
    // A failure at an address that the master has left meanwhile is not worth a warning.
    core.borrow_mut().upstream_of(attempt)?;
    let mut stream = connected.map_err(failed)?;
    let since = Instant::now();
    while !core.borrow().cluster.trusts_master_address(since.elapsed().as_millis() as u64) {
        core.borrow_mut().upstream_of(attempt)?;
        executor::sleep(PONG_POLL).await;
    }
    {
        let mut core = core.borrow_mut();
        let upstream = core.upstream_of(attempt)?;
        upstream.link = Link::Handshake;
        upstream.socket = Some(stream.socket().duplicate());
    }
    let (answer, rest) = shake_hands(core, attempt, &mut stream, greeting).await?;
    match answer {
        SyncReply::Continue(id) => {
            let mut core = core.borrow_mut();
            core.upstream_of(attempt)?;
            core.resume_stream(id);
            core.attach_master(attempt, stream, rest)
        }
        SyncReply::Full { place, payload } => {
            core.borrow_mut().drop_foreign_history(attempt, place.map(|(id, _)| id))?;
            let rest = receive_snapshot(core, attempt, &mut stream, payload, rest).await?;
            let mut core = core.borrow_mut();
            core.upstream_of(attempt)?;
            let (id, offset) = place.unwrap_or_else(|| (random_id(), 0));
            core.replication.restart_stream(History::new(id), offset);
            core.attach_master(attempt, stream, rest)?;
            notice!("PRIMARY <-> REPLICA sync: Finished with success");
            Ok(())
        }
    }
}

/// Reads once into `buffer` and returns the number of bytes.
pub async fn read(
    core: &Rc<RefCell<Core>>,
    attempt: u64,
    stream: &mut Channel,
    buffer: &mut [u8],
) -> Result<usize, LinkError> {
    let read = stream.read(buffer).await;
    let mut core = core.borrow_mut();
    let now = core.env.bus_now();
    let upstream = core.upstream_of(attempt)?;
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
    core: &Rc<RefCell<Core>>,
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
        let len = read(core, attempt, stream, &mut buffer).await?;
        let answer = handshake.receive(&buffer[..len]);
        handshake.notes().iter().for_each(|note| notice!("{note}"));
        match answer {
            Ok(Some((answer, used))) => return Ok((answer, buffer[used..len].to_vec())),
            Ok(None) => {}
            Err(failure) => return Err(LinkError::Failed(failure.to_string())),
        }
    }
}
