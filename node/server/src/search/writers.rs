//! Indexing a document takes much longer than writing it. So that is done between the requests of a pipeline, and counts
//! toward the turn of its client. Otherwise one iteration would have to index all that the pipeline has written.

use runtime::clock::TscInstant;

use crate::client::connection::Client;
use crate::core::Core;
use crate::scheduler::SLICE;
use crate::search::keep_up;

impl Core {
    /// Indexes the keys that have changed. If that takes a slice, the further requests of `client` wait for the other clients.
    #[inline]
    pub fn index_writes(&mut self, client: &mut Client) {
        if self.data.indexes().is_unused() {
            return;
        }
        self.telemetry.timer().stop();
        let start = TscInstant::now();
        keep_up(self);
        if client.may_run() && start.elapsed_ns() >= SLICE.as_nanos() as u64 {
            self.clients.yield_client(client);
        }
    }
}
