//! Old entry points, until all callers use the new ones.

use crate::client::connection::Client;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::replication::HasReplicaFeed;
use commands::table::Flags;
use commands::{Error, ExpiredKeys};

impl Core {
    #[deprecated = "cluster: use replication.aux_fields(cluster)"]
    pub fn replication_aux_fields(&self) -> Vec<(&'static str, Vec<u8>)> {
        self.replication.aux_fields(&self.cluster)
    }
    #[deprecated = "cluster: use replication.restore_position(id, offset, cluster, now_ms), then update_recording"]
    pub fn restore_replication_position(&mut self, id: replication::Id, offset: u64) {
        self.replication.restore_position(id, offset, &self.cluster, self.env.now_ms());
        self.update_recording();
    }
    #[deprecated = "cluster: use replication.facts()"]
    pub fn replication_facts(&self) -> cluster::Replication {
        self.replication.facts()
    }
    #[deprecated = "cluster: belongs to Data: settings.expired_keys == ExpiredKeys::Delete"]
    pub fn deletes_expired_keys(&self) -> bool {
        self.data.settings.expired_keys == ExpiredKeys::Delete
    }
    #[deprecated = "cluster: use replication.role_forbids(env, flags, data.is_imported && !is_replaying)"]
    pub fn role_forbids(&self, flags: Flags) -> Option<Error> {
        self.replication.role_forbids(&self.env, flags, self.data.is_imported && !self.is_replaying())
    }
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
    #[deprecated = "cluster: use replication.count_good_replicas(env)"]
    pub fn count_good_replicas(&mut self) {
        self.replication.count_good_replicas(&self.env)
    }
    #[deprecated = "cluster: use crate::replication::push_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn push_stream(&mut self) {
        super::push_stream(self)
    }
    #[deprecated = "cluster: use crate::replication::forget_client(core, client), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn forget_replica(&mut self, client: &Client) {
        super::forget_client(self, client)
    }
    #[deprecated = "cluster: use crate::replication::answer_waits(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn answer_waits(&mut self) {
        super::answer_waits(self)
    }
    #[deprecated = "cluster: use crate::replication::answer_wait(core, session), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn answer_wait(&mut self, session: SessionId) -> bool {
        super::answer_wait(self, session)
    }
    #[deprecated = "cluster: use crate::replication::refuse_wait(core, session, error), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn refuse_wait(&mut self, session: SessionId, error: Error) -> bool {
        super::refuse_wait(self, session, error)
    }
    #[deprecated = "cluster: use crate::replication::receive_stream(core, client, data), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn receive_stream(&mut self, client: &mut Client, data: &[u8]) {
        super::receive_stream(self, client, data)
    }
    #[deprecated = "cluster: use crate::replication::apply_kept_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn apply_kept_stream(&mut self) {
        super::apply_kept_stream(self)
    }
    #[deprecated = "cluster: use crate::replication::finish_kept_stream(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn finish_kept_stream(&mut self) {
        super::finish_kept_stream(self)
    }
    #[deprecated = "cluster: use crate::replication::cron(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn replication_cron(&mut self) {
        super::cron(self)
    }
    #[deprecated = "cluster: use crate::replication::abort_lost_full_sync(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn abort_lost_full_sync(&mut self) {
        super::abort_lost_full_sync(self)
    }
    #[deprecated = "cluster: use crate::replication::follow(core, host, port, foreign), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn follow(&mut self, host: String, port: u16, foreign: bool) {
        super::follow(self, host, port, foreign)
    }
    #[deprecated = "cluster: use crate::replication::unfollow(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn unfollow(&mut self) {
        super::unfollow(self)
    }
    #[deprecated = "cluster: use crate::replication::reconnect(core, ), from core/, exec/ or an up-call in your core/hosts file"]
    pub fn reconnect(&mut self) {
        super::reconnect(self)
    }
    #[deprecated = "cluster: use clients.resume_waiter"]
    pub fn resume_waiter(&mut self, session: SessionId, write: impl FnOnce(&mut resp::Reply)) {
        self.clients.resume_waiter(session, write)
    }
}
