//! Creating a core, applying its configuration, and cleaning up after its clients.

use base::Random;
use config::{Config, SlotBalance};

use crate::client::connection::Client;
use crate::core::Core;
use crate::process::random_u64;
use crate::process::session::SessionId;
use crate::process::settings::data_settings;
use crate::process::settings::rdb_family;
use crate::tls;

impl Core {
    /// Replaces the configuration and updates everything derived from it.
    pub fn apply_config(&mut self, version: u64, config: Config) {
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
        if config.limits.maxmemory_clients != self.env.config().limits.maxmemory_clients {
            self.count_clients();
        }
        let balances = config.ringmaster.slot_balance != SlotBalance::Off;
        self.telemetry.slot_stats.switch(config.insight.cluster_slot_stats_enabled || balances);
        self.scripting.engine.set_memory_limit(config.limits.lua_memory_limit);
        self.adopt_tls(tls::settings(&config));
        self.env.set_config(version, config);
        self.update_recording();
        self.update_event_recording();
        self.limit_tracking();
        self.update_expired_keys_mode();
        self.count_good_replicas();
    }

    /// Removes the WATCHes and pending blocking commands of `session`.
    pub fn forget_session(&mut self, session: SessionId) {
        self.watch.forget(session);
        self.remove_blocked(session);
        self.replication.waits.remove(session);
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
        self.maintenance.clients.remove(&session);
        self.stop_tracking(&mut client);
        self.forget_replica(&client);
        for core in client.transaction.iter().flat_map(|t| &t.watched_siblings) {
            self.forget_remote(&client, *core);
        }
        if client.reply_queue.is_some() {
            // Commands of this client may be pending on any sibling.
            self.mesh.siblings().for_each(|core| self.forget_remote(&client, core));
        }
        self.clients.client_bytes = self.clients.client_bytes.saturating_sub(client.counted_bytes as u64);
        self.give_buffer(std::mem::take(&mut client.reply).into_buffer());
        self.clients.table.remove(client);
    }

    /// Whether replies, messages or replication data are waiting to be sent.
    pub fn has_work_for_clients(&self) -> bool {
        !self.clients.flush_queue.is_empty()
            || self.postponed.is_due()
            || !self.clients.recv_rearm.is_empty()
            || self.mesh.has_outgoing()
            || self.env.process().lead.is_wanted(self.env.index())
            || self.tracking.has_news()
            || self.replication.must_serve_replicas()
    }
}
