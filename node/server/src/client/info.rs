//! The connections in INFO and MEMORY STATS.

use crate::client::connection::Client;
use crate::client::handlers::describe::memory_of;
use crate::client::pause::{Pause, PauseReason, PauseScope};
use crate::client::wait::Wait;
use crate::core::Core;
use crate::telemetry::Fields;

/// Sums over the clients of a core.
#[derive(Default)]
pub struct ClientTotals {
    /// Number of clients.
    pub count: u64,
    /// Number of replicas among them.
    replicas: u64,
    /// Number of clients that CLIENT PAUSE holds back, or that wait for the replicas of all cores.
    waiting: u64,
    /// Memory of the clients, in bytes.
    pub memory: u64,
    /// Memory of spare reply buffers, in bytes.
    pub spare_memory: u64,
    /// Size of the largest unfinished request, in bytes.
    longest_input: u64,
    /// Size of the largest unsent output of a client, in bytes.
    longest_output: u64,
}

impl ClientTotals {
    /// Visits all clients. `running` is the calling client, which is not among the others while its command runs.
    pub fn of(core: &Core, running: Option<&Client>) -> ClientTotals {
        let clients = &core.clients;
        let mut totals = ClientTotals { spare_memory: clients.spare_memory(), ..ClientTotals::default() };
        for client in clients.iter().chain(running) {
            totals.count += 1;
            totals.replicas += u64::from(client.is_replica());
            totals.waiting +=
                u64::from(client.wait == Wait::Postponed || client.awaits_replicas_of_process());
            totals.memory += memory_of(core, client) as u64;
            totals.longest_input = totals.longest_input.max(client.input_len() as u64);
            totals.longest_output = totals.longest_output.max(client.unsent() as u64);
        }
        totals
    }
}

/// The number of clients.
pub fn add_connected(totals: &ClientTotals, fields: &mut Fields) {
    fields.sum("connected_clients", totals.count - totals.replicas);
}

/// The limit, the largest buffers and the number of clients that wait.
pub fn add_usage(core: &Core, totals: &ClientTotals, fields: &mut Fields) {
    let waiting = core.blocked.len()
        + core.replication.waits().count_whole()
        + core.shutdown.waiters()
        + core.postponed.sessions();
    fields.sum("maxclients", core.env.config().limits.maxclients);
    fields.max("client_recent_max_input_buffer", totals.longest_input);
    fields.max("client_recent_max_output_buffer", totals.longest_output);
    fields.sum("blocked_clients", waiting as u64 + totals.waiting);
}

impl Pause {
    /// The pause, with the names of Valkey.
    pub fn add_fields(&self, now_ms: u64, fields: &mut Fields) {
        let pause = self.strictest(now_ms);
        let reason = pause.map_or("none", |(reason, ..)| match reason {
            PauseReason::Client => "client_pause",
            PauseReason::Failover | PauseReason::ProcessFailover => "failover_in_progress",
            PauseReason::Shutdown => "shutdown_in_progress",
        });
        let actions =
            pause.map_or("none", |(_, scope, _)| if scope == PauseScope::Writes { "write" } else { "all" });
        fields.first("paused_reason", reason);
        fields.first("paused_actions", actions);
        fields.first("paused_timeout_milliseconds", pause.map_or(0, |(.., until_ms)| until_ms - now_ms));
    }
}
