//! Sends the replication stream to this node's replicas.

use config::{BufferLimit, Config};
use replication::Chunk;
use runtime::log::{notice, warning};

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::pause::Pause;
use crate::process::env::Env;
use crate::replication::Replication;
use crate::replication::full_sync::{FullSyncHost, begin_requested_full_sync};
use crate::replication::replicas::ReplicaState;
use crate::scheduler::Scheduler;

/// Maximum bytes of the stream handed to the ring at once for one replica.
const SEND_BYTES: usize = 1024 * 1024;

view! {
    /// Writes the stream to the connections of replicas.
    pub struct ReplicaFeed<'a> {
        env: &'a Env,
        scheduler: &'a mut Scheduler,
        clients: &'a mut Clients,
        pause: &'a Pause,
        replication: &'a mut Replication,
    }
    pub trait HasReplicaFeed { fn replica_feed(&mut self); }
}

/// The output buffer limit of replicas: at least the size of the backlog, which exists so that replicas can lag
/// that far.
pub fn replica_output_limit(config: &Config) -> BufferLimit {
    let limit = config.limits.client_output_buffer_limit[1];
    let least = config.replication.repl_backlog_size;
    let at_least = |bytes: u64| if bytes == 0 { 0 } else { bytes.max(least) };
    BufferLimit { hard_bytes: at_least(limit.hard_bytes), soft_bytes: at_least(limit.soft_bytes), ..limit }
}

/// Queues the replicas if there is something to send, and trims the backlog. Called once per event loop iteration.
#[inline]
pub fn push_stream(host: &mut (impl FullSyncHost + HasReplicaFeed)) {
    if host.replica_feed().replication.must_serve_replicas() {
        begin_requested_full_sync(host);
        host.replica_feed().queue_replicas();
    }
    host.replica_feed().copy_borrowed();
}

/// Appends bytes outside the stream to the output of the replica at `index`.
pub(super) fn write_to_replica(clients: &mut Clients, index: u32, bytes: &[u8]) {
    if let Some(client) = clients.get_mut(index) {
        client.reply_mut().raw(bytes);
    }
    clients.queue_flush(index);
}

impl Replication {
    /// The number of replicas that have not acknowledged the whole stream.
    pub fn lagging_replicas(&self) -> usize {
        self.replicas.len() - self.replicas.acked(self.offset())
    }

    /// Logs how far each replica is behind, before a shutdown.
    pub fn log_lagging_replicas(&self, now_ms: u64) {
        let (all, offset) = (self.replicas.len(), self.offset());
        for replica in self.replicas.iter().filter(|replica| !replica.has_acked(offset)) {
            let (name, behind) = (replica.name(), offset.saturating_sub(replica.acked()));
            let (lag, state) = (replica.lag_s(now_ms), replica.state());
            warning!(
                "Lagging replica {name} reported offset {behind} behind master, lag={lag}, state={state}."
            );
        }
        if all > 0 {
            notice!("{} of {all} replicas are in sync when shutting down.", all - self.lagging_replicas());
        }
    }

    /// Frees the part of the backlog that is no longer needed.
    pub(super) fn trim_backlog(&mut self, env: &Env) {
        let needed = self.replicas.min_cursor();
        if let Some(backlog) = &mut self.backlog {
            backlog.trim(env.config().replication.repl_backlog_size as usize, needed);
        }
    }

    /// Removes what this node knows about `client` as a replica, after it has disconnected.
    pub(super) fn forget_replica(&mut self, env: &Env, client: &Client) {
        self.replicas.forget(client.index());
        if client.is_replica() {
            warning!("Connection with replica {} lost.", client.peer());
            // The task that sends a snapshot stops when no receiver is left.
            self.full_sync.wake();
            self.count_idle_from(env.now_ms());
            self.count_good_replicas(env);
            self.trim_backlog(env);
        }
    }

    /// Disconnects all replicas. They reconnect and learn the stream's new replication ID.
    pub(super) fn disconnect_replicas(&self, clients: &mut Clients) {
        self.replicas.iter().for_each(|replica| clients.close(replica.index));
    }

    /// Bytes of the stream that the replica at `index` has not been sent. They count toward its output buffer limit.
    pub fn unsent_to_replica(&self, index: u32) -> u64 {
        let replica = self.replicas.iter().find(|replica| replica.index == index);
        let reads = replica.filter(|replica| {
            !matches!(replica.stage, ReplicaState::Waiting(_) | ReplicaState::SnapshotSent)
        });
        reads.map_or(0, |replica| self.offset().saturating_sub(replica.cursor))
    }

    /// Notes that a send to the replica at `index` completed.
    pub fn replica_send_done(&mut self, index: u32, now_ms: u64) {
        if let Some(replica) = self.replicas.get(index) {
            // While it receives a snapshot, completed sends show that the replica is alive. Later its acknowledgements
            // do.
            if let ReplicaState::Receiving(_) = replica.stage {
                replica.note_seen(now_ms);
                self.full_sync.wake();
            }
        }
    }

    /// Counts the replicas for `min-replicas-to-write`.
    pub fn count_good_replicas(&mut self, env: &Env) {
        let lag_s = u64::from(env.config().replication.min_replicas_max_lag);
        self.replicas.count_good(lag_s, env.now_ms());
    }
}

impl ReplicaFeed<'_> {
    /// Queues all replicas, so that the event loop sends them what is new.
    fn queue_replicas(&mut self) {
        // A failover compares offsets, so the stream must not grow during a pause.
        self.replication.begin_serving(self.pause.until_ms(self.env.now_ms()).is_some());
        self.replication.trim_backlog(self.env);
        self.replication.replicas.iter().for_each(|replica| self.clients.queue_flush(replica.index));
    }

    /// Copies a slice of the large values that the backlog only refers to.
    #[inline]
    fn copy_borrowed(&mut self) {
        if let Some(backlog) = self.replication.backlog.as_mut().filter(|backlog| backlog.has_borrowed()) {
            backlog.copy_borrowed();
            self.replication.trim_backlog(self.env);
            self.scheduler.keep_awake();
        }
    }

    /// Puts the next part of the stream into the output of the replica at `index`, once everything before was sent.
    pub fn fill_replica(&mut self, index: u32) {
        let Some(client) = self.clients.get_mut(index) else { return };
        let Some(replica) = self.replication.replicas.get(index) else { return };
        let Some(backlog) = &self.replication.backlog else { return };
        if replica.stage != ReplicaState::Online || client.is_sending() || !client.reply().is_empty() {
            return;
        }
        for piece in backlog.read(replica.cursor, SEND_BYTES) {
            replica.cursor += piece.bytes().len() as u64;
            match piece {
                Chunk::Shared(bytes) => client.reply_mut().shared(bytes),
                Chunk::Passing(bytes) => client.reply_mut().raw(bytes),
            }
        }
    }
}
