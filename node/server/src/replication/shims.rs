//! Old entry points, until all callers use the new ones.

use crate::core::Core;

impl Core {
    #[deprecated = "cluster: use replication.replica_info(env)"]
    pub fn replica_info(&self) -> replication::ReplicaInfo {
        self.replication.replica_info(&self.env)
    }

    #[deprecated = "cluster: use crate::replication::reconnect(core) in an up-call of your core/hosts file"]
    pub fn reconnect(&mut self) {
        super::reconnect(self)
    }
}
