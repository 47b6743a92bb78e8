//! Creating a core, applying its configuration, and cleaning up after its clients.

use config::Config;

use crate::client::connection::Client;
use crate::client::memory_limit;
use crate::client::transaction::Transaction;
use crate::core::Core;
use crate::migration;
use crate::process::session::SessionId;
use crate::replication;
use crate::tls;
use crate::tls::reload::HasTlsReloader;

impl Core {
    /// Replaces the configuration and updates everything derived from it.
    pub fn apply_config(&mut self, version: u64, config: Config) {
        self.data.apply_config(&config);
        self.telemetry.apply_config(&config);
        if config.limits.maxmemory_clients != self.env.config().limits.maxmemory_clients {
            memory_limit::count_clients(self);
        }
        self.scripting.set_memory_limit(config.limits.lua_memory_limit);
        self.tls_reloader().adopt(tls::settings(&config));
        self.env.set_config(version, config);
        self.update_recording();
        self.update_event_recording();
        self.limit_tracking();
        self.update_expired_keys_mode();
        self.replication.count_good_replicas(&self.env);
    }

    /// Removes the WATCHes and pending blocking commands of `session`.
    pub fn forget_session(&mut self, session: SessionId) {
        self.watch.forget(session);
        self.remove_blocked(session);
        self.replication.forget_wait(session);
        self.shutdown.forget(session);
        self.update_event_recording();
    }

    /// Removes a closed client and everything that refers to it. Closes its socket.
    pub fn forget_client(&mut self, mut client: Box<Client>) {
        let session = client.session();
        self.forget_session(session);
        migration::fail_import(self, &mut client, "Connection lost to source");
        self.forget_subscriptions(&mut client);
        self.forget_monitor(&mut client);
        self.maintenance.unsubscribe(session);
        self.stop_tracking(&mut client);
        replication::forget_client(self, &client);
        for core in client.transaction().into_iter().flat_map(Transaction::watched_siblings) {
            self.forget_remote(&client, *core);
        }
        if client.has_reply_queue() {
            // Commands of this client may be pending on any sibling.
            self.mesh.siblings().for_each(|core| self.forget_remote(&client, core));
        }
        self.clients.remove(client);
    }

    /// Whether replies, messages or replication data are waiting to be sent.
    pub fn has_work_for_clients(&self) -> bool {
        self.clients.has_work()
            || self.postponed.is_due()
            || self.mesh.has_outgoing()
            || self.env.process().coordinator_lock().is_wanted(self.env.index())
            || self.tracking.has_news()
            || self.replication.must_serve_replicas()
    }
}
