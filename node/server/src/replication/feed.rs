//! Sends the replication stream to this node's replicas.

use config::BufferLimit;
use replication::Chunk;
use runtime::log::warning;

use crate::client::Clients;
use crate::client::connection::{Client, Role};
use crate::core::Core;
use crate::process::env::Env;
use crate::replication::Replication;
use crate::replication::replicas::ReplicaState;
use config::Config;

/// Maximum bytes of the stream handed to the ring at once for one replica.
const SEND_BYTES: usize = 1024 * 1024;

view! {
    /// Writes the stream to the connections of replicas.
    pub struct ReplicaFeed<'a> {
        env: &'a Env,
        clients: &'a mut Clients,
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

impl Replication {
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
    /// Puts the next part of the stream into the output of the replica at `index`, once everything before was sent.
    pub fn fill_replica(&mut self, index: u32) {
        let Some(client) = self.clients.table.get(index) else { return };
        let Some(replica) = self.replication.replicas.get(index) else { return };
        let Some(backlog) = &self.replication.backlog else { return };
        if replica.stage != ReplicaState::Online || client.sending.is_some() || !client.reply.is_empty() {
            return;
        }
        for piece in backlog.read(replica.cursor, SEND_BYTES) {
            replica.cursor += piece.bytes().len() as u64;
            match piece {
                Chunk::Shared(bytes) => client.reply.shared(bytes),
                Chunk::Passing(bytes) => client.reply.raw(bytes),
            }
        }
    }
}

impl Core {
    /// Queues the replicas if there is something to send, and trims the backlog. Called once per event loop iteration.
    #[inline]
    #[deprecated = "cluster: use crate::replication::push_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn push_stream(&mut self) {
        if self.replication.must_serve_replicas() {
            self.push_stream_now();
        }
        if let Some(backlog) = self.replication.backlog.as_mut().filter(|backlog| backlog.has_borrowed()) {
            backlog.copy_borrowed();
            self.trim_backlog();
            self.scheduler.has_background_work = true;
        }
    }

    fn push_stream_now(&mut self) {
        self.begin_requested_full_sync();
        let paused = self.pause.until_ms(self.env.now_ms()).is_some();
        // A failover compares offsets, so the stream must not grow during a pause.
        self.replication.begin_serving(paused);
        self.trim_backlog();
        let readers: Vec<u32> = self.replication.replicas.iter().map(|replica| replica.index).collect();
        readers.into_iter().for_each(|index| self.queue_flush(index));
    }

    /// Frees the part of the backlog that is no longer needed.
    pub fn trim_backlog(&mut self) {
        let needed = self.replication.replicas.min_cursor();
        if let Some(backlog) = &mut self.replication.backlog {
            backlog.trim(self.env.config().replication.repl_backlog_size as usize, needed);
        }
    }

    /// Removes the state of `client` after it disconnected, if it was a replica or the master.
    #[deprecated = "cluster: use crate::replication::forget_client(core, client), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn forget_replica(&mut self, client: &Client) {
        match client.role {
            Role::Client => {}
            Role::Replica => {
                warning!("Connection with replica {} lost.", client.peer);
                self.end_full_sync_for(client.index);
            }
            Role::Master => self.master_lost(client),
        }
        self.replication.replicas.forget(client.index);
        if client.role == Role::Replica {
            self.replication.count_idle_from(self.env.now_ms());
            self.count_good_replicas();
            self.trim_backlog();
        }
    }

    /// Disconnects all replicas. They reconnect and learn the stream's new replication ID.
    pub fn disconnect_replicas(&mut self) {
        let indexes: Vec<u32> = self.replication.replicas.iter().map(|replica| replica.index).collect();
        for index in indexes {
            if let Some(client) = self.clients.table.get(index) {
                client.shut();
            }
            self.queue_flush(index);
        }
    }
}
