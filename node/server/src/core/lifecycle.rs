//! Creating a core, applying its configuration, and cleaning up after its clients.

use std::rc::Weak;
use std::sync::Arc;

use base::{NodeId, Random, Slot};
use bytes::Bytes;
use cluster::Cluster;
use config::{Config, SlotBalance};
use runtime::clock;
use store::DbIndex;

use crate::client::Connections;
use crate::client::access::Access;
use crate::client::connection::{Client, Closing, Role};
use crate::client::exec_context::ExecContext;
use crate::client::pushes::close_slow_reader;
use crate::cluster_node::ClusterNode;
use crate::core::Core;
use crate::keyspace::Data;
use crate::keyspace::watch::WatchedKey;
use crate::mesh::Mesh;
use crate::observers::Observers;
use crate::process::folders;
use crate::process::session::SessionId;
use crate::process::settings::data_settings;
use crate::process::settings::rdb_family;
use crate::process::shutdown::CoreShutdown;
use crate::process::{Process, random_u64};
use crate::propagation::Propagation;
use crate::scheduler::LoopIteration;
use crate::scripts::Scripting;
use crate::siblings::Siblings;
use crate::telemetry::Telemetry;
use crate::tls;

impl Core {
    /// Creates the core with number `index` of `process`.
    pub fn new(
        index: u16,
        process: Arc<Process>,
        config: Config,
        core_ids: Vec<NodeId>,
        cluster: Cluster,
        mesh: Mesh,
    ) -> Core {
        let (users, users_version) = process.users.newest();
        let mut core = Core {
            own: Weak::new(),
            index,
            config: config.clone(),
            config_version: 0,
            shutdown: CoreShutdown::default(),
            random: Random::new(random_u64()),
            scripting: Scripting::new(&config),
            now_ms: clock::unix_ms(),
            connections: Connections::new(index, mesh.cores(), users, users_version),
            data: Data::new(&config),
            observers: Observers::new(mesh.cores()),
            propagation: Propagation::new(
                &folders::folder(&config, &process.cores[usize::from(index)]),
                &config,
            ),
            node: ClusterNode::new(cluster),
            telemetry: Telemetry::default(),
            siblings: Siblings::new(mesh, core_ids),
            turn: LoopIteration::new(),
            process,
        };
        core.apply_config(config);
        core.data.startup_memory = core.used_memory().saturating_sub(core.data.keys.table_bytes() as u64);
        core
    }

    /// Replaces the configuration and updates everything derived from it.
    pub fn apply_config(&mut self, config: Config) {
        // Set only by DEBUG, so a new configuration must keep them.
        let (packed, skip) = (
            self.data.settings.limits.quicklist_packed_threshold,
            self.data.settings.restore_checks.skip_checksum,
        );
        let family = rdb_family(&config, self.data.settings.family);
        self.data.settings = commands::Settings { family, ..data_settings(&config) };
        self.data.settings.limits.quicklist_packed_threshold = packed;
        self.data.settings.restore_checks.skip_checksum = skip;
        self.data.effects.chance = self.data.settings.lfu.map(|_| Random::new(random_u64()));
        self.telemetry.commandlog.apply_config(&config.insight);
        if config.limits.maxmemory_clients != self.config.limits.maxmemory_clients {
            self.count_clients();
        }
        let balances = config.ringmaster.slot_balance != SlotBalance::Off;
        self.telemetry.slot_stats.switch(config.insight.cluster_slot_stats_enabled || balances);
        self.scripting.engine.set_memory_limit(config.limits.lua_memory_limit);
        self.adopt_tls(tls::settings(&config));
        self.config = config;
        self.update_recording();
        self.update_event_recording();
        self.limit_tracking();
        self.update_expired_keys_mode();
        self.count_good_replicas();
    }

    /// The context for commands sent by `client` itself.
    #[inline(always)]
    pub fn exec_context(&self, client: &Client) -> ExecContext {
        let user = (client.access != Access::Everything).then(|| client.user.id());
        let session = self.session(client);
        let tracks = client.tracks_reads && self.observers.tracking.remembers(client.index);
        ExecContext {
            session,
            reply_seq: None,
            db: client.db,
            origin: client.origin(),
            may_block: true,
            no_touch: client.no_touch,
            user,
            tracks,
            counts: true,
        }
    }

    /// Adds `key` to the keys that `session` watches.
    pub fn watch_key(&mut self, session: SessionId, db: DbIndex, slot: Slot, key: &[u8]) {
        let entry = self.data.keys.get_in(db, slot, key);
        let was_expired = entry.and_then(|e| e.expire_at()).is_some_and(|at_ms| at_ms <= self.now_ms);
        self.observers
            .watch
            .add(session, WatchedKey { key: Bytes::copy_from_slice(key), db, slot, was_expired });
        self.update_event_recording();
    }

    /// Whether a watched key of `session` has expired since it was watched, and is not deleted yet.
    pub fn watched_expired(&self, session: SessionId) -> bool {
        self.observers.watch.keys_of(session).any(|watched| {
            let over = |at_ms: u64| at_ms <= self.now_ms;
            !watched.was_expired
                && watched.entry_in(&self.data.keys).and_then(|e| e.expire_at()).is_some_and(over)
        })
    }

    /// Ends the watches of `session` on this core. Returns whether one of the keys has changed.
    pub fn end_watches(&mut self, session: SessionId) -> bool {
        let changed = self.observers.watch.is_dirty(session) || self.watched_expired(session);
        self.observers.watch.forget(session);
        self.update_event_recording();
        changed
    }

    /// Removes the WATCHes and pending blocking commands of `session`.
    pub fn forget_session(&mut self, session: SessionId) {
        self.observers.watch.forget(session);
        self.remove_blocked(session);
        self.propagation.replication.waits.remove(session);
        self.shutdown.forget(session);
        self.update_event_recording();
    }

    /// Removes a closed client and everything that refers to it. Closes its socket.
    pub fn forget_client(&mut self, mut client: Box<Client>) {
        let session = self.session(&client);
        self.forget_session(session);
        self.fail_import(&mut client, "Connection lost to source");
        self.forget_subscriptions(&mut client);
        self.forget_monitor(&mut client);
        self.observers.maintenance.clients.remove(&session);
        self.stop_tracking(&mut client);
        self.forget_replica(&client);
        for core in client.transaction.iter().flat_map(|t| &t.watched_siblings) {
            self.forget_remote(&client, *core);
        }
        if client.reply_queue.is_some() {
            // Commands of this client may be pending on any sibling.
            self.siblings.mesh.siblings().for_each(|core| self.forget_remote(&client, core));
        }
        self.connections.client_bytes =
            self.connections.client_bytes.saturating_sub(client.counted_bytes as u64);
        self.give_buffer(std::mem::take(&mut client.reply).into_buffer());
        self.connections.clients.remove(client);
    }

    /// Closes a client whose unsent replies exceed its output buffer limit.
    pub fn check_output(&mut self, index: u32) {
        let now_ms = self.now_ms;
        let Some(client) = self.connections.clients.get(index) else { return };
        let (mut unsent, class, role) = (client.unsent() as u64, client.class(), client.role);
        let mut limit = self.config.limits.client_output_buffer_limit[class];
        if role == Role::Replica {
            unsent = self.stream_backlog(index);
            limit = self.replica_limit();
        }
        let Some(client) = self.connections.clients.get(index) else { return };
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

    /// Whether replies, messages or replication data are waiting to be sent.
    pub fn has_work_for_clients(&self) -> bool {
        !self.connections.flush_queue.is_empty()
            || self.connections.held.is_due()
            || !self.connections.recv_rearm.is_empty()
            || self.siblings.mesh.has_outgoing()
            || self.process.lead.is_wanted(self.index)
            || self.observers.tracking.has_news()
            || self.propagation.replication.must_serve_replicas()
    }
}
