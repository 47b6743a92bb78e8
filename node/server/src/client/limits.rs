//! Closes clients that are idle, that do not read their replies, or that use too much memory.
//!
//! `maxmemory-clients` closes the largest connections if all together use too much memory. To add up the memory of all
//! connections before each command would slow down every command. Instead, a connection's memory is measured after it was
//! served, and the total changes by the difference. All connections are looked at only if the total exceeds the limit
//! ("Client eviction", redis.io/docs/latest/develop/reference/clients/).

use std::cmp::Reverse;

use config::BufferLimit;
use runtime::log::{notice, warning};

use crate::client::Clients;
use crate::client::connection::{Client, Role};
use crate::client::handlers::describe::memory_of;
use crate::core::Core;
use crate::process::env::Env;
use crate::replication;
use crate::telemetry::Telemetry;

/// Closes a client whose unsent replies exceed its output buffer limit.
#[inline]
pub(super) fn check_output(core: &mut Core, index: u32) {
    let Core { env, clients, .. } = core;
    let Some(client) = clients.get(index) else { return };
    let (unsent, limit) = match client.role() {
        Role::Replica => replica_backlog(core, index),
        _ => (client.unsent() as u64, env.config().limits.client_output_buffer_limit[client.class()]),
    };
    let Core { env, clients, telemetry, .. } = core;
    let Some(client) = clients.get_mut(index) else { return };
    if client.exceeds(limit, unsent as usize, env.now_ms()) && !client.is_closed() {
        close_slow_reader(client);
        telemetry.count_output_buffer_disconnection();
    }
}

/// Closes a client that exceeds its output buffer limit, because it does not read fast enough.
pub(super) fn close_slow_reader(client: &mut Client) {
    warning!("Client {} closed for overcoming of output buffer limits.", client.endpoint.peer);
    client.shut();
}

/// Closes clients that were idle for `timeout` seconds, and those that have exceeded a soft output buffer limit for too
/// long.
pub fn close_idle_clients(core: &mut Core) {
    let Core { env, clients, .. } = core;
    let (timeout_ms, now_ms) = (u64::from(env.config().network.timeout) * 1000, env.now_ms());
    let is_idle = |client: &Client| {
        timeout_ms > 0
            && client.role() == Role::Client
            && !(client.is_subscriber() || client.is_monitor() || client.awaits_server())
            && client.is_served()
            && now_ms.saturating_sub(client.idle_since_ms()) >= timeout_ms
    };
    let (mut idle, mut slow) = (Vec::new(), Vec::new());
    for client in clients.iter() {
        idle.extend(is_idle(client).then(|| client.index()));
        slow.extend((client.soft_limit_ms > 0).then(|| client.index()));
    }
    idle.into_iter().for_each(|index| clients.close(index));
    slow.into_iter().for_each(|index| check_output(core, index));
}

impl Client {
    /// Whether `unsent` bytes exceed the hard limit, or have exceeded the soft limit for too long.
    #[inline]
    fn exceeds(&mut self, limit: BufferLimit, unsent: usize, now_ms: u64) -> bool {
        let is_over_soft = limit.is_over_soft(unsent);
        self.soft_limit_ms = match (is_over_soft, self.soft_limit_ms) {
            (false, _) => 0,
            (true, 0) => now_ms,
            (true, since) => since,
        };
        limit.is_over_hard(unsent)
            || is_over_soft && now_ms.saturating_sub(self.soft_limit_ms) >= limit.soft_seconds * 1000
    }
}

/// Measures a connection's memory after it was served, and updates the total.
#[inline]
pub fn count_client(core: &mut Core, client: &mut Client) {
    if core.env.config().limits.maxmemory_clients != 0 {
        measure(core, client);
    }
}

/// Measures all connections, after the limit has changed. Without a limit, nothing was counted. The client whose
/// command runs is not among them, and is measured when its command ends.
pub fn count_clients(core: &mut Core) {
    let indexes: Vec<u32> = core.clients.iter().map(Client::index).collect();
    for index in indexes {
        let Some(mut client) = core.clients.take_at(index) else { continue };
        measure(core, &mut client);
        core.clients.put(client);
    }
}

/// Only these count. Otherwise a connection that is closed, and still has its buffers, would get others closed.
fn can_be_evicted(client: &Client) -> bool {
    !client.is_closed() && client.is_evictable()
}

fn measure(core: &mut Core, client: &mut Client) {
    let bytes = if can_be_evicted(client) { memory_of(core, client) } else { 0 };
    let total = &mut core.clients.client_bytes;
    *total += bytes as u64;
    *total -= std::mem::replace(&mut client.counted_bytes, bytes) as u64;
}

impl Clients {
    /// Closes the largest connections until the rest is within the limit.
    pub fn evict_clients(&mut self, env: &Env, telemetry: &mut Telemetry) {
        let Some(limit) = client_limit(env).filter(|limit| self.client_bytes > *limit) else {
            return;
        };
        let mut by_size: Vec<(usize, u32)> = Vec::new();
        let open = self.table.iter().filter(|client| can_be_evicted(client));
        open.for_each(|client| by_size.push((client.counted_bytes, client.index())));
        by_size.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        for (bytes, index) in by_size {
            if self.client_bytes <= limit {
                break;
            }
            let Some(client) = self.table.get(index) else { continue };
            notice!("Evicting client: id={} addr={} tot-mem={bytes}", client.id, client.endpoint.peer);
            client.counted_bytes = 0;
            client.shut();
            self.client_bytes -= bytes as u64;
            telemetry.count_evicted_client();
            self.queue_flush(index);
        }
    }
}

/// The limit for this core's connections in bytes, if there is one: an equal share of the limit for the process.
fn client_limit(env: &Env) -> Option<u64> {
    let limits = &env.config().limits;
    let limit = match limits.maxmemory_clients {
        0 => return None,
        bytes @ 1.. => bytes as u64,
        // A percentage of `maxmemory`. Without a `maxmemory` there is no limit.
        _ if limits.maxmemory == 0 => return None,
        percent => limits.maxmemory / 100 * percent.unsigned_abs(),
    };
    Some(limit / env.process().core_count() as u64)
}

/// The bytes of the stream that the replica at `index` has yet to get, and their limit.
fn replica_backlog(core: &Core, index: u32) -> (u64, BufferLimit) {
    (core.replication.unsent_to_replica(index), replication::replica_output_limit(core.env.config()))
}
