//! What the core does for the replication of the whole process: `ingress::follow` and `replication::process`.

use std::io;
use std::sync::Arc;

use base::Slot;
use commands::{CommandResult, Error};
use config::Config;
use rustls::ClientConfig;

use crate::client::pause::{PauseReason, PauseScope};
use crate::core::Core;
use crate::ingress::follow;
use crate::prefetch::{PrefetchBatch, PrefetchKey};
use crate::replication::process::{Address, FailoverPlan};
use crate::storage::StagedPart;
use crate::{blocking, migration, prefetch, replication, storage};

const ROLE_CHANGED: Error = Error::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

impl Core {
    /// Has the process follow the standalone server at `address`, or none.
    pub fn follow_standalone(&mut self, address: Option<Address>) -> CommandResult {
        follow::set_master(self, address)
    }

    /// Makes the process a master, because its own master asks for that.
    pub fn take_over(&mut self) -> CommandResult {
        follow::take_over(self)
    }

    /// Begins to hand the role of master to a replica of the process, or without a `plan` gives that up.
    pub fn fail_over(&mut self, plan: Option<FailoverPlan>) -> CommandResult {
        follow::fail_over(self, plan)
    }

    /// Within a cross-core transaction: holds all cores, and brings the slots that are on their way to their new owners.
    /// Returns false if a key may still be on two cores, or a core is loading or in the middle of a script.
    pub fn settle_all_keys(&mut self) -> bool {
        let cores = self.all_cores();
        migration::collect_moving_slots(self, &cores);
        let is_unsettled = |core: &mut Core| {
            core.migration.holds_writes()
                || core.cluster.has_granted_to_sibling()
                || core.loading.is_loading()
                || core.scripting.is_busy()
        };
        !self.on_cores(&cores, is_unsettled).contains(&true) && !crate::ingress::has_copies(self)
    }

    /// How to connect to a master: with TLS, or without.
    pub fn tls_to_master(&self) -> Option<Arc<ClientConfig>> {
        self.tls.to_master()
    }

    /// Takes the configuration in which `replicaof` has changed. A core that gets a new master ends its clients' waits.
    pub fn adopt_role(&mut self, version: u64, config: Config) {
        if !config.replication.replicaof.is_empty() {
            blocking::end_all_waits(self, &ROLE_CHANGED);
            let waiting: Vec<_> = self.replication.waits().iter().map(|wait| wait.session).collect();
            waiting.into_iter().for_each(|session| _ = replication::refuse_wait(self, session, ROLE_CHANGED));
        }
        self.adopt_config(version, config);
        self.publish_obstacles();
    }

    /// Begins or ends the pause of writes for FAILOVER.
    pub fn pause_for_replica(&mut self, is_paused: bool) {
        if is_paused {
            self.pause.start(
                PauseReason::ProcessFailover,
                i64::MAX as u64,
                PauseScope::Writes,
                self.env.now_ms(),
            );
        } else {
            self.pause.stop(PauseReason::ProcessFailover);
            self.resume_paused();
        }
        self.update_expired_keys_mode();
        self.publish_obstacles();
    }

    /// Whether MONITOR must be shown the commands.
    pub fn is_monitored(&self) -> bool {
        self.monitors.are_fed()
    }

    /// Loads the memory of the keys of these commands into the CPU cache.
    #[inline]
    pub fn prefetch_commands<'a>(&self, keys: impl Iterator<Item = (Slot, &'a [u8])>) {
        let mut batch = PrefetchBatch::default();
        keys.for_each(|(slot, key)| {
            prefetch::prefetch_slot_of(&self.cluster, &self.data, &mut batch, PrefetchKey::of_key(slot, key))
        });
        prefetch::prefetch_entries(&self.data, &batch);
    }

    /// Replaces the keys and the functions of this core.
    pub fn install_part(&mut self, part: StagedPart) -> Result<(), String> {
        let counts = part.install(self)?;
        // That it has no keys must be saved too.
        self.data.add_dirty(counts.loaded + 1);
        self.replication.restart_history(&mut self.clients);
        // All keys of a slot are on its owner now.
        if self.cluster.has_open_slots() {
            self.cluster.load_open_slots("", self.env.bus_now())?;
            self.cluster_changed();
        }
        Ok(())
    }

    /// See [`crate::storage::replace_aofs`].
    pub fn replace_aofs<R>(&mut self, replace: impl FnOnce(&mut Core) -> R) -> io::Result<R> {
        storage::replace_aofs(self, replace)
    }

    /// The position of this core's writes, and up to which its AOF is synced; `None` while the AOF is not on.
    pub fn aof_positions(&self) -> Option<(u64, u64)> {
        let offset = self.replication.offset();
        Some((offset, self.aof.synced_offset(offset)?))
    }
}
