//! The replication work that is done once a second.

use runtime::log::{notice, warning};

use crate::client::connection::Closing;
use crate::core::Core;
use crate::replication::PING;
use crate::replication::replicas::{Replica, ReplicaState};
use crate::replication::upstream::{Link, Upstream};

impl Core {
    /// Sends PINGs and acknowledgements, closes dead connections, and begins full synchronizations that are due.
    #[deprecated = "cluster: use crate::replication::cron(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn replication_cron(&mut self) {
        self.check_master_link();
        self.ping_replicas();
        self.drop_dead_replicas();
        self.trim_backlog();
        self.free_idle_backlog();
        self.begin_due_full_sync(false);
        self.count_good_replicas();
    }

    fn timeout_ms(&self) -> u64 {
        u64::from(self.env.config().replication.repl_timeout) * 1000
    }

    /// Closes the link to a master that timed out, or acknowledges this node's offset to it.
    fn check_master_link(&mut self) {
        let (now, timeout_ms) = (self.env.bus_now(), self.timeout_ms());
        let Some(upstream) = &self.replication.upstream else { return };
        let silent = now.saturating_sub(upstream.heard_ms) > timeout_ms;
        let why = match upstream.link {
            Link::Down => return,
            Link::Streaming(index, generation) if !silent => {
                if let Some(mut client) = self.clients.table.take(index, generation) {
                    self.send_ack(&mut client);
                    self.clients.table.put(client);
                    self.queue_flush(index);
                }
                return;
            }
            _ if !silent => return,
            Link::Connecting | Link::Handshake => "Timeout connecting to the PRIMARY...",
            Link::ReceivingSnapshot(..) => {
                "Timeout receiving bulk data from PRIMARY... If the problem persists try to set the 'repl-timeout' \
                 parameter in valkey.conf to a larger value."
            }
            Link::Streaming(..) => "PRIMARY timeout: no data nor PING received...",
        };
        warning!("{why}");
        self.reconnect();
    }

    /// Aborts a full synchronization if the master has been silent for the node timeout, on this link and on the
    /// cluster bus. The cluster will now fail over that master. Until there is a new one, this node should serve its
    /// old data rather than wait for the rest of the snapshot.
    #[deprecated = "cluster: use crate::replication::abort_lost_full_sync(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn abort_lost_full_sync(&mut self) {
        let receives = |upstream: &&Upstream| matches!(upstream.link, Link::ReceivingSnapshot(..));
        let Some(upstream) = self.replication.upstream.as_ref().filter(receives) else { return };
        let Some(master) = self.cluster.myself().master.and_then(|master| self.cluster.node(master)) else {
            return;
        };
        let heard_ms = upstream.heard_ms.max(master.data_received);
        if self.env.bus_now().saturating_sub(heard_ms) > self.env.config().cluster.node_timeout {
            warning!("The PRIMARY is silent on the cluster bus, too: its bulk data is given up");
            self.reconnect();
        }
    }

    /// Keeps idle connections alive, so that replicas can tell an idle master from a dead one. Replicas that receive
    /// the stream get a PING in it; those that wait for a snapshot get an empty line.
    fn ping_replicas(&mut self) {
        let period = u64::from(self.env.config().replication.repl_ping_replica_period);
        // A manual failover compares offsets, so the stream must not grow while clients are paused for it.
        let still = self.pause.until_ms(self.env.now_ms()).is_some() && self.cluster.is_failing_over();
        if self.replication.count_second(period) && self.replication.replicas.len() > 0 && !still {
            self.replication.feed_control(PING);
        }
        let images = &self.replication.full_sync;
        let waits = |replica: &&Replica| match replica.stage {
            ReplicaState::Waiting(_) => true,
            ReplicaState::Receiving(number) => images.needs_keepalive(number),
            _ => false,
        };
        let waiting: Vec<u32> =
            self.replication.replicas.iter().filter(waits).map(|replica| replica.index).collect();
        waiting.into_iter().for_each(|index| self.write_to_replica(index, b"\n"));
    }

    fn drop_dead_replicas(&mut self) {
        let (now_ms, timeout_ms) = (self.env.now_ms(), self.timeout_ms());
        let dead: Vec<(u32, String, bool)> = self
            .replication
            .replicas
            .iter()
            .filter(|replica| replica.is_dead(now_ms, timeout_ms))
            .map(|replica| (replica.index, replica.name(), replica.stage == ReplicaState::Online))
            .collect();
        for (index, name, online) in dead {
            let phase = if online { "streaming sync" } else { "full sync" };
            warning!("Disconnecting timedout replica ({phase}): {name}");
            if let Some(client) = self.clients.table.get(index).filter(|client| client.closing == Closing::No)
            {
                client.shut();
            }
            self.queue_flush(index);
        }
    }

    /// Frees the backlog after `repl-backlog-ttl` without replicas. A replica keeps its backlog because it may be
    /// promoted.
    fn free_idle_backlog(&mut self) {
        let ttl_s = self.env.config().replication.repl_backlog_ttl;
        if ttl_s > 0 && self.replication.is_backlog_idle(self.env.now_ms(), ttl_s) {
            self.replication.drop_backlog();
            self.update_recording();
            notice!("Replication backlog freed after {ttl_s} seconds without connected replicas.");
        }
    }
}
