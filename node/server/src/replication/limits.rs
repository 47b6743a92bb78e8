//! Drops the replicas that are too far behind, or silent.
//!
//! Any core does that for the stream of the process, because the one that has accepted a replica may be busy for long.

use base::probe::{self, Mark};
use config::{BufferLimit, Config};
use runtime::log::warning;

use crate::client::limits::log_slow_reader;
use crate::process::env::Env;
use crate::replication::Stream;
use crate::replication::replicas::{Replica, ReplicaState};
use crate::telemetry::Telemetry;

/// The output buffer limit of replicas: at least the size of the backlog, which exists so that replicas can lag
/// that far.
pub(super) fn replica_output_limit(config: &Config) -> BufferLimit {
    let limit = config.limits.client_output_buffer_limit[1];
    let least = config.replication.repl_backlog_size;
    let at_least = |bytes: u64| if bytes == 0 { 0 } else { bytes.max(least) };
    BufferLimit { hard_bytes: at_least(limit.hard_bytes), soft_bytes: at_least(limit.soft_bytes), ..limit }
}

impl Stream {
    /// Drops the replicas that exceed their output buffer limit, and frees what the others do not need of the backlog.
    pub(super) fn limit_output(&mut self, env: &Env, telemetry: &mut Telemetry) {
        let (limit, offset) = (replica_output_limit(env.config()), self.offset());
        for replica in self.replicas.connections_mut() {
            let unsent = replica.unsent(offset) as usize;
            if limit.is_exceeded(unsent, &mut replica.over_soft_ms, env.steady_ms()) {
                probe::mark(Mark::WriterDropsSlowReplica);
                log_slow_reader(&replica.name());
                telemetry.count_output_buffer_disconnection();
                replica.stage = ReplicaState::Dropped;
            }
        }
        self.trim(env.config().replication.repl_backlog_size);
    }

    /// Drops the replicas that have been silent for `repl-timeout`.
    pub(super) fn drop_silent_replicas(&mut self, env: &Env) {
        let timeout_ms = u64::from(env.config().replication.repl_timeout) * 1000;
        // A busy sibling may not have read what its replica has sent. The replication thread has.
        let is_heard = |replica: &&Replica| replica.core == env.index() || replica.traffic.is_some();
        let is_silent = |replica: &&Replica| {
            replica.is_dead(env.steady_ms(), timeout_ms) || self.replicas.is_abandoned(replica)
        };
        let silent = self.replicas.iter().filter(is_heard).filter(is_silent);
        for (core, index) in Vec::from_iter(silent.map(|replica| (replica.core, replica.index))) {
            let Some(replica) = self.replicas.get(core, index) else { continue };
            let phase = if replica.stage == ReplicaState::Online { "streaming sync" } else { "full sync" };
            warning!("Disconnecting timedout replica ({phase}): {}", replica.name());
            replica.stage = ReplicaState::Dropped;
        }
    }
}
