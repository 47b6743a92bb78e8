//! The replication work that is done once a second.

use cluster::Cluster;
use runtime::log::warning;

use crate::client::Clients;
use crate::client::pause::Pause;
use crate::core::Core;
use crate::process::env::Env;
use crate::replication::core_link::reconnect;
use crate::replication::feed::write_to_replica;
use crate::replication::full_sync::begin_due_full_sync;
use crate::replication::replicas::{Replica, ReplicaState};
use crate::replication::stream::PING;
use crate::replication::upstream::{Link, Upstream};
use crate::replication::{Replication, Scope};
use crate::storage::Aof;

view! {
    /// Keeps the connections of replication alive, and finds those that are dead.
    pub struct Heartbeat<'a> {
        env: &'a Env,
        clients: &'a mut Clients,
        pause: &'a Pause,
        cluster: &'a Cluster,
        aof: &'a Aof,
        replication: &'a mut Replication,
    }
    pub fn heartbeat(&mut self);
}

/// Sends PINGs and acknowledgements, closes dead connections, and begins full synchronizations that are due.
pub fn cron(core: &mut Core) {
    if let Err(why) = core.heartbeat().check_master_link() {
        warning!("{why}");
        reconnect(core);
    }
    let mut heartbeat = core.heartbeat();
    let period_s = u64::from(heartbeat.env.config().replication.repl_ping_replica_period);
    let is_ping_due = heartbeat.replication.count_second(period_s);
    for &scope in heartbeat.replication.scopes() {
        heartbeat.ping_replicas(scope, is_ping_due);
        heartbeat.drop_dead_replicas(scope);
        heartbeat.replication.trim_backlog(scope, heartbeat.env);
        heartbeat.free_idle_backlog(scope);
    }
    // Any core may have freed the backlog of the process.
    core.update_recording();
    begin_due_full_sync(core, false);
    let Heartbeat { env, replication, .. } = core.heartbeat();
    replication.count_good_replicas(env);
}

/// Aborts a full synchronization if the master has been silent for the node timeout, on this link and on the cluster
/// bus. The cluster will now fail over that master. Until there is a new one, this node should serve its old data rather
/// than wait for the rest of the snapshot.
pub fn abort_lost_full_sync(core: &mut Core) {
    if core.heartbeat().is_full_sync_lost() {
        warning!(
            "The PRIMARY does not respond on the cluster bus either. Aborting the full synchronization."
        );
        reconnect(core);
    }
}

impl Heartbeat<'_> {
    /// Acknowledges this node's offset to its master. Fails with a line for the log if the link has timed out.
    fn check_master_link(&mut self) -> Result<(), &'static str> {
        let Some(upstream) = &self.replication.upstream else { return Ok(()) };
        let Link::Streaming(session) = upstream.link() else { return Ok(()) };
        upstream.source.master.check_silence(self.env)?;
        if let Some(client) = self.clients.of_mut(session) {
            self.replication.send_ack(self.env, self.aof, client);
            self.clients.queue_flush(session.index);
        }
        Ok(())
    }

    /// Whether a snapshot is being received from a master that has been silent for the node timeout.
    fn is_full_sync_lost(&self) -> bool {
        let receives = |upstream: &&Upstream| matches!(upstream.link(), Link::ReceivingSnapshot(..));
        let Some(upstream) = self.replication.upstream.as_ref().filter(receives) else { return false };
        let Some(master) = self.cluster.myself().master.and_then(|master| self.cluster.node(master)) else {
            return false;
        };
        let heard_ms = upstream.source.master.heard_ms.max(master.data_received);
        self.env.bus_now().saturating_sub(heard_ms) > self.env.config().cluster.node_timeout
    }

    /// Keeps idle connections alive, so that replicas can tell an idle master from a dead one. Replicas that receive
    /// the stream get a PING in it; those that wait for a snapshot get an empty line.
    fn ping_replicas(&mut self, scope: Scope, is_due: bool) {
        let (replication, core) = (&mut *self.replication, self.env.index());
        // A manual failover compares offsets, so the stream must not grow while clients are paused for it.
        let is_frozen = self.pause.until_ms(self.env.now_ms()).is_some() && self.cluster.is_failing_over();
        let is_mine = if scope == Scope::Core { replication.replicas().len() > 0 } else { core == 0 };
        if is_due && is_mine && !is_frozen {
            replication.feed_control(scope, PING);
        }
        let waits = |replica: &&Replica| match replica.stage {
            ReplicaState::Waiting(_) => true,
            ReplicaState::Receiving(number) => replication.full_sync.needs_keepalive(number),
            _ => false,
        };
        replication.read(scope, |stream| {
            for replica in stream.replicas.of_core(core).filter(waits) {
                write_to_replica(self.clients, replica.index, b"\n");
            }
        });
    }

    fn drop_dead_replicas(&mut self, scope: Scope) {
        let timeout_ms = u64::from(self.env.config().replication.repl_timeout) * 1000;
        let dead: Vec<Replica> = self.replication.read(scope, |stream| {
            stream
                .replicas
                .of_core(self.env.index())
                .filter(|replica| {
                    replica.is_dead(self.env.now_ms(), timeout_ms) || stream.replicas.is_abandoned(replica)
                })
                .cloned()
                .collect()
        });
        for replica in dead {
            let phase = if replica.stage == ReplicaState::Online { "streaming sync" } else { "full sync" };
            warning!("Disconnecting timedout replica ({phase}): {}", replica.name());
            self.clients.close(replica.index);
        }
    }

    /// Frees a backlog after `repl-backlog-ttl` without replicas. A replica keeps its backlog because it may be promoted.
    fn free_idle_backlog(&mut self, scope: Scope) {
        let (now_ms, ttl_s) = (self.env.now_ms(), self.env.config().replication.repl_backlog_ttl);
        let replication = &mut *self.replication;
        match scope {
            Scope::Core => !replication.is_replica() && replication.stream.free_idle_backlog(now_ms, ttl_s),
            Scope::Process => replication
                .process
                .with(|shared| shared.source.is_none() && shared.stream.free_idle_backlog(now_ms, ttl_s)),
        };
    }
}

impl Replication {
    /// Counts a run of the replication cron. Returns whether a PING is due, once every `period_s` runs.
    pub(super) fn count_second(&mut self, period_s: u64) -> bool {
        let due = self.seconds.is_multiple_of(period_s);
        self.seconds += 1;
        due
    }
}
