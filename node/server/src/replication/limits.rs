//! Drops the replicas that are too far behind, or silent.
//!
//! Any core does that for the stream of the process, because the one that has accepted a replica may be busy for long.

use base::probe::{self, Mark};
use config::{BufferLimit, Config};
use runtime::log::warning;

use crate::client::Clients;
use crate::client::limits::log_slow_reader;
use crate::process::env::Env;
use crate::replication::Stream;
use crate::replication::replicas::ReplicaState;
use crate::telemetry::Telemetry;

/// A replica must still be silent after this time. The first look may follow a stall, and come before its acknowledgements are read.
const SECOND_LOOK_MS: u64 = 500;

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

    /// Drops the replicas that have been silent for `repl-timeout`, unless that may be the fault of this server.
    pub(super) fn drop_silent_replicas(&mut self, env: &Env, clients: &Clients) {
        let (now_ms, timeout_ms) = (env.steady_ms(), u64::from(env.config().replication.repl_timeout) * 1000);
        // A busy sibling may not have read what its replica has sent. The replication thread has.
        let heard = self.replicas.iter().filter(|it| it.core == env.index() || it.traffic.is_some());
        let states = heard.map(|replica| {
            // A replica takes no bytes while its snapshot waits for a busy core.
            let is_starved = replica.stage == ReplicaState::Receiving
                && clients.get(replica.index).is_some_and(|it| !it.is_sending() && it.unsent() == 0);
            let is_silent = replica.is_dead(now_ms, timeout_ms) && !is_starved;
            (replica.core, replica.index, is_silent, self.replicas.is_abandoned(replica))
        });
        for (core, index, is_silent, is_abandoned) in Vec::from_iter(states) {
            let Some(replica) = self.replicas.get(core, index) else { continue };
            replica.silent_at_ms = is_silent.then(|| replica.silent_at_ms.unwrap_or(now_ms));
            if is_abandoned || replica.silent_at_ms.is_some_and(|at_ms| now_ms >= at_ms + SECOND_LOOK_MS) {
                let phase =
                    if replica.stage == ReplicaState::Online { "streaming sync" } else { "full sync" };
                warning!("Disconnecting timedout replica ({phase}): {}", replica.name());
                replica.stage = ReplicaState::Dropped;
            }
        }
    }
}
