//! Old entry points, until all callers use the new ones.

use crate::client::connection::Client;
use crate::core::Core;
use crate::replication::HasReplicaFeed;

impl Core {
    #[deprecated = "cluster: use replication.replica_info(env)"]
    pub fn replica_info(&self) -> replication::ReplicaInfo {
        self.replication.replica_info(&self.env)
    }
    #[deprecated = "cluster: use core.replica_feed().fill_replica(index) (replication::HasReplicaFeed)"]
    pub fn fill_replica(&mut self, index: u32) {
        self.replica_feed().fill_replica(index)
    }
    #[deprecated = "cluster: use replication.unsent_to_replica(index)"]
    pub fn stream_backlog(&self, index: u32) -> u64 {
        self.replication.unsent_to_replica(index)
    }
    #[deprecated = "cluster: use replication::replica_output_limit(config)"]
    pub fn replica_limit(&self) -> config::BufferLimit {
        super::replica_output_limit(self.env.config())
    }
    #[deprecated = "cluster: use replication.replica_send_done(index, now_ms)"]
    pub fn replica_send_done(&mut self, client: &Client) {
        self.replication.replica_send_done(client.index(), self.env.now_ms())
    }

    #[deprecated = "cluster: use crate::replication::push_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn push_stream(&mut self) {
        super::push_stream(self)
    }

    #[deprecated = "cluster: use crate::replication::answer_waits(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn answer_waits(&mut self) {
        super::answer_waits(self)
    }

    #[deprecated = "cluster: use crate::replication::finish_kept_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn finish_kept_stream(&mut self) {
        super::finish_kept_stream(self)
    }

    #[deprecated = "cluster: use crate::replication::reconnect(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn reconnect(&mut self) {
        super::reconnect(self)
    }
}
