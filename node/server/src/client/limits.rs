//! Closes clients that are idle, that do not read their replies, or that use too much memory.
//!
//! `maxmemory-clients` closes the largest connections if all together use too much memory. To add up the memory of all
//! connections before each command would slow down every command. Instead, a connection's memory is measured after it was
//! served, and the total changes by the difference. All connections are looked at only if the total exceeds the limit
//! ("Client eviction", redis.io/docs/latest/develop/reference/clients/).

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use config::BufferLimit;
use runtime::log::{notice, warning};

use crate::client::Clients;
use crate::client::connection::{Client, Role};
use crate::process::env::Env;
use crate::telemetry::Telemetry;

/// A core tells the others of its connections' memory when that has changed by this part of its share.
const PUBLISHED_STEPS: u64 = 8;

/// Closes a client that exceeds its output buffer limit, because it does not read fast enough.
pub fn close_slow_reader(client: &mut Client) {
    log_slow_reader(&client.endpoint.peer);
    client.shut();
}

/// Logs that for the client at `peer`.
pub fn log_slow_reader(peer: &str) {
    warning!("Client {peer} closed for overcoming of output buffer limits.");
}

impl Client {
    /// Whether `unsent` bytes exceed the hard limit, or have exceeded the soft limit for too long.
    #[inline]
    pub fn exceeds(&mut self, limit: BufferLimit, unsent: usize, now_ms: u64) -> bool {
        limit.is_exceeded(unsent, &mut self.soft_limit_ms, now_ms)
    }
}

/// Only these count. Otherwise a connection that is closed, and still has its buffers, would get others closed.
pub fn can_be_evicted(client: &Client) -> bool {
    !client.is_closed() && client.is_evictable()
}

impl Clients {
    /// Closes the largest connections until the rest is within what the siblings leave of the limit, or an equal share of it.
    pub fn evict_clients(&mut self, env: &Env, telemetry: &mut Telemetry) {
        let Some(limit) = limit_of_all_clients(env) else { return };
        let (total, share) = (env.process().client_bytes(), limit / env.process().core_count() as u64);
        if self.client_bytes > share {
            let left = limit.saturating_sub(total.load(Relaxed) - self.published_bytes);
            self.evict_down_to(share.max(left), telemetry);
        }
        // Only now, or a sibling would close its own clients for those that are gone.
        if self.client_bytes.abs_diff(self.published_bytes) > share / PUBLISHED_STEPS {
            total.fetch_add(self.client_bytes.wrapping_sub(self.published_bytes), Relaxed);
            self.published_bytes = self.client_bytes;
        }
    }

    fn evict_down_to(&mut self, limit: u64, telemetry: &mut Telemetry) {
        if self.client_bytes <= limit {
            return;
        }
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

    /// Closes the clients that were idle for `timeout` seconds. Returns those that are over a soft output buffer limit.
    pub fn close_idle(&mut self, env: &Env) -> Vec<u32> {
        let (timeout_ms, now_ms) = (u64::from(env.config().network.timeout) * 1000, env.steady_ms());
        let is_idle = |client: &Client| {
            timeout_ms > 0
                && client.role() == Role::Client
                && !(client.is_subscriber() || client.is_monitor() || client.awaits_server())
                && client.is_served()
                && now_ms.saturating_sub(client.idle_since_ms()) >= timeout_ms
        };
        let (mut idle, mut slow) = (Vec::new(), Vec::new());
        for client in self.iter() {
            idle.extend(is_idle(client).then(|| client.index()));
            slow.extend((client.soft_limit_ms > 0).then(|| client.index()));
        }
        idle.into_iter().for_each(|index| self.close(index));
        slow
    }

    /// Updates the total with the `bytes` that `client` takes now.
    pub fn count_memory(&mut self, client: &mut Client, bytes: usize) {
        self.client_bytes += bytes as u64;
        self.client_bytes -= std::mem::replace(&mut client.counted_bytes, bytes) as u64;
    }
}

/// `maxmemory-clients` in bytes, if there is such a limit.
#[inline]
pub fn limit_of_all_clients(env: &Env) -> Option<u64> {
    let limits = &env.config().limits;
    match limits.maxmemory_clients {
        0 => None,
        bytes @ 1.. => Some(bytes as u64),
        // A percentage of `maxmemory`. Without a `maxmemory` there is no limit.
        _ if limits.maxmemory == 0 => None,
        percent => Some(limits.maxmemory / 100 * percent.unsigned_abs()),
    }
}
