//! `maxmemory-clients`: closes the largest connections if all together use too much memory.
//!
//! To add up the memory of all connections before each command would slow down every command. Instead, a connection's
//! memory is measured after it was served, and the total changes by the difference. All connections are looked at only
//! if the total exceeds the limit ("Client eviction", redis.io/docs/latest/develop/reference/clients/).

use std::cmp::Reverse;

use runtime::log::notice;

use crate::client::Clients;
use crate::client::connection::Client;
use crate::client::details::ClientDetails;
use crate::process::env::{Env, HasEnv};
use crate::telemetry::Telemetry;

view! {
    /// Enforces the limits on the memory and the idle time of connections.
    pub struct Limiter<'a> {
        env: &'a Env,
        telemetry: &'a mut Telemetry,
        clients: &'a mut Clients,
    }
    pub trait HasLimiter { fn limiter(&mut self); }
}

/// What measuring the memory of connections needs.
pub trait MeasureClients: HasEnv + HasLimiter + ClientDetails {}

impl<H: HasEnv + HasLimiter + ClientDetails> MeasureClients for H {}

/// Measures a connection's memory after it was served, and updates the total.
#[inline]
pub fn count_client(host: &mut impl MeasureClients, client: &mut Client) {
    if host.env().config().limits.maxmemory_clients != 0 {
        measure(host, client);
    }
}

/// Measures all connections, after the limit has changed. Without a limit, nothing was counted. The client whose
/// command runs is not among them, and is measured when its command ends.
pub fn count_clients(host: &mut impl MeasureClients) {
    let indexes: Vec<u32> = host.limiter().clients.iter().map(Client::index).collect();
    for index in indexes {
        let Some(mut client) = host.limiter().clients.take_at(index) else { continue };
        measure(host, &mut client);
        host.limiter().clients.put(client);
    }
}

fn measure(host: &mut impl MeasureClients, client: &mut Client) {
    let bytes = if client.is_evictable() { host.client_memory(client) } else { 0 };
    let total = &mut host.limiter().clients.client_bytes;
    *total += bytes as u64;
    *total -= std::mem::replace(&mut client.counted_bytes, bytes) as u64;
}

impl Limiter<'_> {
    /// The limit for this core's connections in bytes, if there is one: an equal share of the limit for the process.
    fn client_limit(&self) -> Option<u64> {
        let limits = &self.env.config().limits;
        let limit = match limits.maxmemory_clients {
            0 => return None,
            bytes @ 1.. => bytes as u64,
            // A percentage of `maxmemory`. Without a `maxmemory` there is no limit.
            _ if limits.maxmemory == 0 => return None,
            percent => limits.maxmemory / 100 * percent.unsigned_abs(),
        };
        Some(limit / self.env.process().cores.len() as u64)
    }

    /// Closes the largest connections until the rest is within the limit.
    pub fn evict_clients(&mut self) {
        let Some(limit) = self.client_limit().filter(|limit| self.clients.client_bytes > *limit) else {
            return;
        };
        let mut by_size: Vec<(usize, u32)> = Vec::new();
        let open = self.clients.table.iter().filter(|client| client.is_served() && client.is_evictable());
        open.for_each(|client| by_size.push((client.counted_bytes, client.index)));
        by_size.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
        for (bytes, index) in by_size {
            if self.clients.client_bytes <= limit {
                break;
            }
            let Some(client) = self.clients.table.get(index) else { continue };
            notice!("Evicting client: id={} addr={} tot-mem={bytes}", client.id, client.peer);
            client.counted_bytes = 0;
            client.shut();
            self.clients.client_bytes -= bytes as u64;
            self.telemetry.stats.evicted_clients += 1;
            self.clients.queue_flush(index);
        }
    }
}
