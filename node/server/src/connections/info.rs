//! The connections in INFO and MEMORY STATS.

use crate::client::connection::Client;
use crate::client::transaction::Transaction;
use crate::connections::handlers::describe::memory_of;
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
    /// Number of clients that watch keys, on any cores.
    watching: u64,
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
            // As in CLIENT LIST, a connection is gone once its peer can know that.
            totals.count += u64::from(!client.is_link() && !client.is_closed());
            totals.replicas += u64::from(client.is_replica() && !client.is_closed());
            totals.waiting += u64::from(client.counts_as_blocked());
            let watches = |one: &Transaction| one.watches_here() || !one.watched_siblings().is_empty();
            totals.watching += u64::from(client.transaction().is_some_and(watches));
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

/// The number of clients that watch keys.
pub fn add_watching(totals: &ClientTotals, fields: &mut Fields) {
    fields.sum("watching_clients", totals.watching);
}

/// The limit, the largest buffers and the number of clients that wait.
pub fn add_usage(core: &Core, totals: &ClientTotals, fields: &mut Fields) {
    let waiting = core.blocked.len()
        + core.replication.waits().iter().filter(|wait| wait.reply_seq.is_none()).count()
        + core.shutdown.waiters()
        + core.postponed.sessions();
    fields.sum("maxclients", core.env.config().limits.maxclients);
    fields.max("client_recent_max_input_buffer", totals.longest_input);
    fields.max("client_recent_max_output_buffer", totals.longest_output);
    fields.sum("blocked_clients", waiting as u64 + totals.waiting);
    fields.sum("ringmaster_relayed_clients", core.clients.links() as u64);
}
