//! The replication work that is done once a second.

use runtime::log::warning;

use crate::core::Core;
use crate::process::env::Env;
use crate::replication::core_link::reconnect;
use crate::replication::feed::{count_traffic, write_to_replica};
use crate::replication::full_sync::begin_due_full_sync;
use crate::replication::replicas::{Replica, ReplicaState};
use crate::replication::stream::PING;
use crate::replication::upstream::Link;
use crate::replication::{Replication, Scope, Stream, finish_kept_stream, is_stream_stuck};

/// Sends PINGs and acknowledgements, closes dead connections, and begins full synchronizations that are due.
pub fn cron(core: &mut Core) {
    if let Err(why) = check_master_link(core)
        && !is_stream_stuck(core)
    {
        warning!("{why}");
        finish_kept_stream(core);
        reconnect(core);
    }
    let period_s = u64::from(core.env.config().replication.repl_ping_replica_period);
    // The first call can come a while after the start, when a replica is there already.
    let is_ping_due = core.replication.seconds > 0 && core.replication.seconds.is_multiple_of(period_s);
    core.replication.seconds += 1;
    for &scope in core.replication.scopes() {
        ping_replicas(core, scope, is_ping_due);
        drop_failing_replicas(core, scope);
        core.replication.free_backlog_if_idle(&core.env, scope);
    }
    count_traffic(core);
    // Any core may have freed the backlog of the process.
    core.update_recording();
    begin_due_full_sync(core, false);
    let Core { env, replication, .. } = core;
    replication.count_good_replicas(env);
    replication.warn_of_sentinel(env);
}

/// Aborts a full synchronization if the master has been silent for the node timeout, on this link and on the cluster
/// bus. The cluster will now fail over that master. Until there is a new one, this node should serve its old data rather
/// than wait for the rest of the snapshot.
pub fn abort_lost_full_sync(core: &mut Core) {
    if is_full_sync_lost(core) {
        warning!(
            "The PRIMARY does not respond on the cluster bus either. Aborting the full synchronization."
        );
        reconnect(core);
    }
}

impl Replication {
    /// Warns once that `synchronous-replication` does not cover REPLICAOF.
    fn warn_of_sentinel(&mut self, env: &Env) {
        let is_expected = env.config().ringmaster.synchronous_replication && !env.config().is_replicated();
        let is_linked = || {
            self.process.with(|shared| {
                shared.source.is_some() || shared.stream.replicas.iter().any(|it| !it.snapshot_only)
            })
        };
        if env.index() == 0
            && is_expected
            && is_linked()
            && !std::mem::replace(&mut self.warned_of_sentinel, true)
        {
            warning!(
                "synchronous-replication has no effect on replicas that use REPLICAOF, so a failover by Sentinel can lose \
                 acknowledged writes. Use cluster-layout replicated instead."
            );
        }
    }

    /// Frees a backlog after `repl-backlog-ttl` without replicas. A replica keeps its backlog because it may be promoted.
    fn free_backlog_if_idle(&mut self, env: &Env, scope: Scope) {
        let free = |stream: &mut Stream| {
            stream.free_idle_backlog(env.steady_ms(), env.config().replication.repl_backlog_ttl)
        };
        match scope {
            Scope::Core if !self.is_replica() => free(&mut self.stream),
            Scope::Process if !env.config().is_replicated() => {
                self.process.with(|shared| _ = shared.source.is_none().then(|| free(&mut shared.stream)))
            }
            _ => {}
        }
    }
}

/// Acknowledges this node's offset to its master. Fails with a line for the log if the link has timed out.
fn check_master_link(core: &mut Core) -> Result<(), &'static str> {
    let Some(upstream) = &core.replication.upstream else { return Ok(()) };
    let Link::Streaming(session) = upstream.link() else { return Ok(()) };
    upstream.source.master.check_silence(&core.env)?;
    if let Some(client) = core.clients.of_mut(session) {
        core.replication.send_ack(&core.env, &core.aof, client);
        core.clients.queue_flush(session.index);
    }
    Ok(())
}

/// Whether a snapshot is being received from a master that has been silent for the node timeout.
fn is_full_sync_lost(core: &Core) -> bool {
    let Some(upstream) = core.replication.upstream.as_ref().filter(|it| it.link().snapshot().is_some())
    else {
        return false;
    };
    let Some(master) = core.cluster.myself().master.and_then(|master| core.cluster.node(master)) else {
        return false;
    };
    let heard_ms = upstream.source.master.heard_ms.max(master.data_received);
    core.env.bus_now().saturating_sub(heard_ms) > core.env.config().cluster.node_timeout
}

/// Keeps idle connections alive, so that replicas can tell an idle master from a dead one. Replicas that receive
/// the stream get a PING in it; those that wait for a snapshot get an empty line.
fn ping_replicas(core: &mut Core, scope: Scope, is_due: bool) {
    let (replication, core_index) = (&mut core.replication, core.env.index());
    // A manual failover compares offsets, so the stream must not grow while clients are paused for it.
    // Behind the last snapshot, a PING would make the replicas seem newer than that.
    let is_frozen = core.pause.is_on() && core.cluster.is_failing_over() || core.shutdown.is_storing();
    let is_mine = if scope == Scope::Core { replication.replicas().len() > 0 } else { core_index == 0 };
    // A snapshot or an earlier master can have left the offset at 0, at which a replica passes for empty.
    if (is_due || replication.read(scope, |stream| stream.offset() == 0)) && is_mine && !is_frozen {
        replication.feed_control(scope, PING);
    }
    let waits = |replica: &&Replica| match replica.stage {
        ReplicaState::Waiting(_) => true,
        ReplicaState::Receiving => !replication.full_sync.has_sent,
        _ => false,
    };
    replication.read(scope, |stream| {
        for replica in stream.replicas.of_core(core_index).filter(waits) {
            write_to_replica(&mut core.clients, replica.index, b"\n");
        }
    });
}

/// Closes the replicas that are silent, or have been above their soft limit for too long.
fn drop_failing_replicas(core: &mut Core, scope: Scope) {
    let Core { env, clients, replication, telemetry, .. } = core;
    let has_dropped = replication.change(scope, |stream| {
        let before = stream.replicas.len();
        stream.drop_silent_replicas(env, clients);
        stream.limit_output(env, telemetry);
        stream.replicas.len() < before
    });
    match scope {
        Scope::Core => replication.has_new_data |= has_dropped,
        Scope::Process => replication.has_process_news |= has_dropped,
    }
}
