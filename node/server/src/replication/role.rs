//! The role of this node: becoming a replica or a master, and what the role forbids.

use cluster::Cluster;
use commands::table::Flags;
use commands::{Error, table};
use replication::Id;
use runtime::log::notice;

use crate::client::Clients;
use crate::core::Core;
use crate::process::env::Env;
use crate::replication::Replication;
use crate::replication::core_link::reconnect;
use crate::replication::process::Source;
use crate::replication::upstream::{Lineage, Upstream};
use crate::replication::waits::end_all_waits;
use crate::route::READ_ONLY;

/// Too few replicas for `min-replicas-to-write`, or for a SETSLOT that replicas must apply first.
pub const NO_REPLICAS: Error = Error::new("NOREPLICAS Not enough good replicas to write.");

const MASTER_DOWN: Error =
    Error::new("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.");

/// Starts to follow the master at `ip` and `port`. `foreign` means that this node's data belong to another history, so
/// only a full synchronization is possible.
pub fn follow(core: &mut Core, ip: String, port: u16, foreign: bool) {
    if !core.replication.is_replica() {
        // Clients that are blocked on keys are redirected by `cluster_changed`.
        end_all_waits(core, None);
        core.replication.break_process_history();
        if core.replication.offset() > 0 && !core.loading.is_loading() {
            core.replication.process.demotions().note(Some(core.env.index()), core.env.bus_now());
        }
        if !foreign {
            notice!(
                "Before turning into a replica, using my own primary parameters to synthesize a cached primary: I may \
                 be able to synchronize with the new primary with just a partial transfer."
            );
        }
    }
    let Core { clients, replication, .. } = core;
    replication.close_link(clients);
    if foreign {
        // The old ID would outlive the link in a snapshot, or as the second ID after a promotion.
        replication.change_id();
    }
    let known = replication.upstream.as_ref().map_or(Lineage::Prefix, |old| old.lineage);
    let lineage = if foreign { Lineage::Foreign } else { known };
    replication.upstream = Some(Upstream { source: Source::new((ip, port)), lineage, left_behind: false });
    role_changed(core);
    reconnect(core);
}

/// Has a replica synchronize in full, because its data is about to differ from that of its master.
pub fn diverge(core: &mut Core) {
    if let Some(master) = core.replication.upstream.as_ref().map(|upstream| &upstream.source.master) {
        follow(core, master.host.clone(), master.port, true);
    }
}

/// Stops following a master. This node's stream continues under a new replication ID.
pub fn unfollow(core: &mut Core) {
    let Core { env, clients, replication, .. } = core;
    if replication.is_replica() {
        replication.close_link(clients);
        replication.upstream = None;
        replication.stream.promote(env.steady_ms());
        // The replicas reconnect and learn the new ID.
        replication.disconnect_replicas(clients);
        replication.break_process_history();
        role_changed(core);
    }
}

/// Updates everything that depends on being master or replica.
pub(super) fn role_changed(core: &mut Core) {
    core.update_recording();
    core.update_expired_keys_mode();
    let Core { cluster, replication, .. } = core;
    cluster.set_replication(replication.facts());
}

impl Replication {
    /// The fields of a snapshot that tell its position in the replication stream; none if there is no stream.
    pub fn aux_fields(&self, cluster: &Cluster) -> Vec<(&'static str, Vec<u8>)> {
        // Without them, a replica that has been away for `repl-backlog-ttl` would seem newer than the snapshot.
        if self.stream.backlog.is_none() && !cluster.has_replicas() {
            Vec::new()
        } else {
            self.stream.aux_fields()
        }
    }

    /// Continues the stream `id` at `offset`, after keys were loaded that belong to this position. A replica then asks
    /// its master for a partial resynchronization. A master starts a new replication ID, and its former replicas can
    /// resume. The caller must then update the recording of commands.
    pub fn restore_position(&mut self, id: Id, offset: u64, cluster: &Cluster, now_ms: u64) {
        self.stream.restart(id, offset);
        if !cluster.myself().is_replica() {
            // Until `continue_as_master`, these data must not pass for newer than those of its replicas.
            self.stream.history.promote(self.stream.id_of_same_generation(), offset);
            self.stream.count_idle_from(now_ms);
        }
    }

    /// Makes what a restarted master writes newer than what its snapshot lacks. Its replicas can still resume.
    pub fn continue_as_master(&mut self, clients: &mut Clients) {
        if !self.is_replica() {
            self.stream.history.id = self.stream.id_of_next_generation();
            self.disconnect_replicas(clients);
        }
    }

    /// What the cluster state machine must know about this node's data.
    pub fn facts(&self) -> cluster::Replication {
        let upstream = self.upstream.as_ref();
        let offset = upstream.map_or(self.offset(), |upstream| upstream.announced_offset(self.offset()));
        cluster::Replication {
            offset: offset as i64,
            position: self.stream.position(),
            master_last_seen: upstream.map_or(0, |upstream| upstream.source.master.last_seen_ms()),
            link_up: upstream.is_some_and(Upstream::is_up),
            left_behind: upstream.is_some_and(|upstream| upstream.left_behind),
            hides_offset: self.incoming_snapshot().is_some(),
            ..Default::default()
        }
    }

    /// Why a command with these flags cannot run now because of this node's role or its replicas. `follows_source`: the
    /// process follows a standalone server, and the command is not from that server.
    #[inline]
    pub fn role_forbids(&self, env: &Env, flags: Flags, follows_source: bool) -> Option<Error> {
        let config = &env.config().replication;
        let writes = flags & table::WRITE != 0;
        let (is_read_only, is_up) = match &self.upstream {
            // A replica with writes of its own would not be in sync.
            Some(it) => {
                (config.replica_read_only || env.config().ringmaster.synchronous_replication, it.is_up())
            }
            None if follows_source => (true, self.process.is_link_up()),
            None => {
                let is_short = || self.good_replicas() < required_replicas(env.config());
                return (writes && config.min_replicas_to_write > 0 && is_short()).then_some(NO_REPLICAS);
            }
        };
        let is_stale = !is_up && !config.replica_serve_stale_data && flags & table::STALE == 0;
        if writes && is_read_only { Some(READ_ONLY) } else { is_stale.then_some(MASTER_DOWN) }
    }
}

/// The value of `min-replicas-to-write`, unless a `min-replicas-max-lag` of 0 turns it off. The in-sync set knows no lag.
pub(super) fn required_replicas(config: &config::Config) -> u32 {
    let is_on = config.replication.min_replicas_max_lag > 0 || config.ringmaster.synchronous_replication;
    if is_on { config.replication.min_replicas_to_write } else { 0 }
}
