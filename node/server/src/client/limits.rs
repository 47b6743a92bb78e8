//! Closes clients that are idle or do not read their replies.

use crate::client::connection::Closing;
use crate::client::connection::Role;
use crate::client::pushes::close_slow_reader;
use crate::core::Core;

impl Core {
    /// Closes a client whose unsent replies exceed its output buffer limit.
    pub fn check_output(&mut self, index: u32) {
        let now_ms = self.env.now_ms();
        let Some(client) = self.clients.table.get(index) else { return };
        let (mut unsent, class, role) = (client.unsent() as u64, client.class(), client.role);
        let mut limit = self.env.config().limits.client_output_buffer_limit[class];
        if role == Role::Replica {
            unsent = self.stream_backlog(index);
            limit = self.replica_limit();
        }
        let Some(client) = self.clients.table.get(index) else { return };
        let over_soft = limit.is_over_soft(unsent as usize);
        client.soft_limit_ms = match (over_soft, client.soft_limit_ms) {
            (false, _) => 0,
            (true, 0) => now_ms,
            (true, since) => since,
        };
        let soft_ms = limit.soft_seconds * 1000;
        let too_long = over_soft && now_ms.saturating_sub(client.soft_limit_ms) >= soft_ms;
        let over_hard = limit.is_over_hard(unsent as usize);
        if (over_hard || too_long) && client.closing != Closing::Now {
            close_slow_reader(client);
            self.telemetry.stats.output_buffer_disconnections += 1;
        }
    }
}

impl Core {
    /// Closes clients that were idle for `timeout` seconds, and those that exceeded a soft output buffer limit for too
    /// long.
    pub fn close_idle_clients(&mut self) {
        let timeout_ms = u64::from(self.env.config().network.timeout) * 1000;
        let now_ms = self.env.now_ms();
        let (mut over, mut gone) = (Vec::new(), Vec::new());
        for client in self.clients.table.iter_mut() {
            let idle = client.role == Role::Client
                && timeout_ms > 0
                && !client.blocked
                && now_ms.saturating_sub(client.active_ms) >= timeout_ms;
            if idle && client.is_served() {
                client.shut();
                gone.push(client.index);
            }
            if client.soft_limit_ms > 0 {
                over.push(client.index);
            }
        }
        over.into_iter().for_each(|index| self.check_output(index));
        // These clients may never send anything again, so the event loop has to be told to close them.
        gone.into_iter().for_each(|index| self.queue_flush(index));
    }
}
