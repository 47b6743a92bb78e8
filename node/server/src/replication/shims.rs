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
        self.replication.replica_send_done(client.index, self.env.now_ms())
    }
    #[deprecated = "cluster: use replication.count_good_replicas(env)"]
    pub fn count_good_replicas(&mut self) {
        self.replication.count_good_replicas(&self.env)
    }
}

pub fn push_stream(core: &mut Core) {
    core.push_stream()
}

pub fn forget_client(core: &mut Core, client: &Client) {
    core.forget_replica(client)
}

pub fn answer_waits(core: &mut Core) {
    core.answer_waits()
}

pub fn answer_wait(core: &mut Core, session: SessionId) -> bool {
    core.answer_wait(session)
}

pub fn refuse_wait(core: &mut Core, session: SessionId, error: Error) -> bool {
    core.refuse_wait(session, error)
}

pub fn receive_stream(core: &mut Core, client: &mut Client, data: &[u8]) {
    core.receive_stream(client, data)
}

pub fn apply_kept_stream(core: &mut Core) {
    core.apply_kept_stream()
}

pub fn finish_kept_stream(core: &mut Core) {
    core.finish_kept_stream()
}

pub fn cron(core: &mut Core) {
    core.replication_cron()
}

pub fn abort_lost_full_sync(core: &mut Core) {
    core.abort_lost_full_sync()
}

pub fn follow(core: &mut Core, host: String, port: u16, foreign: bool) {
    core.follow(host, port, foreign)
}

pub fn unfollow(core: &mut Core) {
    core.unfollow()
}

pub fn reconnect(core: &mut Core) {
    core.reconnect()
}
