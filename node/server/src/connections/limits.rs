//! Applies the limits of `client::limits`, with what the other subjects keep for each client.

use config::BufferLimit;

use crate::client::connection::{Client, Role};
use crate::client::limits::{can_be_evicted, close_slow_reader};
use crate::connections::handlers::describe::memory_of;
use crate::core::Core;

/// As in Valkey. Otherwise anybody who can connect could fill the memory with NOAUTH errors.
const LIMIT_WITHOUT_LOGIN: BufferLimit = BufferLimit { hard_bytes: 1024, soft_bytes: 0, soft_seconds: 0 };

/// Closes a client whose unsent replies exceed its output buffer limit. `replication::limits` does that for replicas.
#[inline]
pub(super) fn check_output(Core { env, clients, telemetry, .. }: &mut Core, index: u32) {
    let Some(client) = clients.get_mut(index).filter(|one| one.partner().is_none() && !one.is_replica())
    else {
        return;
    };
    let (unsent, limit) = match client.has_never_logged_in() {
        true => (client.unsent(), LIMIT_WITHOUT_LOGIN),
        false => (
            client.unsent() + client.stored_replies(),
            env.config().limits.client_output_buffer_limit[client.class()],
        ),
    };
    if client.exceeds(limit, unsent, env.steady_ms()) && !client.is_closed() {
        close_slow_reader(client);
        telemetry.count_output_buffer_disconnection();
    }
}

/// Closes a client if the reply of its transaction, which begins at `start`, exceeds the hard limit. The transaction runs to its
/// end, so this drops the reply of its last command, which begins at `mark`.
#[inline]
pub fn limit_transaction(core: &mut Core, client: &mut Client, start: usize, mark: resp::Mark) {
    let limit = core.env.config().limits.client_output_buffer_limit[client.class()];
    let is_sent = || client.role() == Role::Client && !client.is_internal() && !client.is_muted();
    if limit.is_over_hard(client.reply().len().saturating_sub(start)) && is_sent() {
        client.reply_mut().truncate(mark);
        if !client.is_closed() {
            close_slow_reader(client);
            core.telemetry.count_output_buffer_disconnection();
        }
    }
}

/// Closes clients that were idle for `timeout` seconds, and those that have exceeded a soft output buffer limit for too
/// long.
pub fn close_idle_clients(core: &mut Core) {
    let slow = core.clients.close_idle(&core.env);
    slow.into_iter().for_each(|index| check_output(core, index));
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

fn measure(core: &mut Core, client: &mut Client) {
    let bytes = if can_be_evicted(client) { memory_of(core, client) } else { 0 };
    core.clients.count_memory(client, bytes);
}
