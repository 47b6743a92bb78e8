//! Events that concern several subjects: a new configuration, a closed client, the end of a pause or of a script.

use base::probe::{self, Mark};
use commands::ExpiredKeys;
use commands::table::{self, CommandRef};
use config::Config;

use crate::blocking::unblock::remove_blocked;
use crate::client::connection::Client;
use crate::client::pause::{PauseReason, PauseScope, Throttle, UNLIMITED};
use crate::client::transaction::Transaction;
use crate::connections::limits;
use crate::core::{Core, Message};
use crate::exec::admission::owner_refuses_commands;
use crate::process::CoreState;
use crate::process::session::SessionId;
use crate::pubsub::monitor;
use crate::{eviction, ingress, migration, pubsub, replication, scripts, tracking};

impl Core {
    /// Replaces the configuration and updates everything derived from it.
    pub fn apply_config(&mut self, version: u64, config: Config) {
        self.data.apply_config(&config);
        self.telemetry.apply_config(&config);
        if config.limits.maxmemory_clients != self.env.config().limits.maxmemory_clients {
            limits::count_clients(self);
        }
        self.scripting.set_memory_limit(config.limits.lua_memory_limit);
        self.tls.adopt(tls::settings(&config), self.env.index() == 0);
        self.env.set_config(version, config);
        self.eviction.apply_config(&self.env);
        self.update_recording();
        self.update_event_recording();
        tracking::limit_tracking(self);
        self.update_expired_keys_mode();
        self.replication.count_good_replicas(&self.env);
    }

    /// Removes the WATCHes and pending blocking commands of `session`.
    pub fn forget_session(&mut self, session: SessionId) {
        self.watch.forget(session);
        remove_blocked(self, session);
        if let Some(wait) = self.replication.take_wait(session) {
            self.replication.cancel_unfinished_move(&self.cluster, &wait);
        }
        self.shutdown.forget(session);
        self.update_event_recording();
    }

    /// Removes a closed client and everything that refers to it. Closes its socket.
    pub fn forget_client(&mut self, mut client: Box<Client>) {
        let session = client.session();
        self.forget_session(session);
        migration::fail_import(self, &mut client, "Connection lost to source");
        pubsub::forget_subscriptions(self, &mut client);
        monitor::forget_monitor(self, &mut client);
        self.maintenance.unsubscribe(session);
        tracking::stop_tracking(self, &mut client);
        replication::forget_client(self, &client);
        for core in client.transaction().into_iter().flat_map(Transaction::watched_siblings) {
            ingress::forget_remote(self, &client, *core);
        }
        if client.awaits_sibling() {
            // A postponed pop would run before the frames below.
            self.mesh.send_to_all_in_order(|| Message::Unblock { session, with_error: false });
        }
        if client.has_reply_queue() {
            // Commands of this client may be pending on any sibling.
            self.mesh.siblings().for_each(|core| ingress::forget_remote(self, &client, core));
        }
        self.clients.end_pipe(&client, &self.access, self.data.settings());
        self.clients.remove(&mut client);
    }

    /// Whether replies or replication data are waiting to be sent.
    pub fn has_work_for_clients(&self) -> bool {
        self.clients.has_work()
            || self.postponed.is_due()
            || self.eviction.is_due()
            || self.env.process().coordinator_lock().is_wanted(self.env.index())
            || self.tracking.has_pending_broadcasts()
            || self.replication.must_serve_replicas(self.pause.is_on())
            || self.propagation.journal().has_news()
            || self.ingress.has_work()
            || self.shared.delegations[usize::from(self.env.index())].has_sent()
            || self.ingress.deferred().next().is_some()
            || self.coordinator.has_turn()
            || self.cluster.has_effects()
            || self.group.has_work()
            || self.replication.has_verdict(&self.held_replies)
    }

    /// Asks the siblings not to wake this core when they have logged their shares, if nothing here waits for that.
    #[inline]
    pub fn stop_awaiting_shares(&self) {
        let held = &self.held_replies;
        if held.waits_for_shares()
            && held.is_empty()
            && !self.replication.awaits_logs()
            && !self.pause.is_throttled()
            && !self.shared.shutdown.is_requested()
        {
            self.shared.journals.stop_waking(self.env.index());
            self.aof.stop_waking();
        }
    }

    /// Lets the process know whether this core refuses commands, and whether it holds back writes or is about to. A
    /// script cannot wait once it has begun, so it asks all cores beforehand as long as there is such a core.
    #[inline]
    pub fn publish_obstacles(&mut self) {
        if !self.env.process().has_ingress() {
            return;
        }
        let is_paused = self.pause.is_on();
        let holds = is_paused
            || self.migration.may_hold_writes()
            || self.migration.importing_slots().next().is_some()
            || self.cluster.has_open_slots() && self.cluster.myself().is_master();
        let (states, own) = (self.env.process().core_states(), self.env.index());
        states.set(own, CoreState::HoldsWrites, holds);
        states.set(own, CoreState::Refuses, owner_refuses_commands(self));
        let stops = holds
            && (is_paused
                || self.migration.stops_scripts()
                || self.cluster.unsettled_moves().next().is_some());
        states.set(own, CoreState::StopsScripts, stops);
        states.set(own, CoreState::HasReplicas, self.cluster.has_replicas());
    }

    /// Continues eviction, and holds back writes while siblings are behind with their messages or their shares of the stream.
    #[inline]
    pub fn limit_memory(&mut self) {
        if self.eviction.is_due() {
            eviction::continue_eviction(self);
        } else if self.env.config().limits.maxmemory != 0 {
            // Siblings must not evict for memory that is free again, or that is about to move to them.
            eviction::publish_change(self);
        }
        let is_congested = self.mesh.is_congested() || self.shared.journals.is_congested(self.env.index());
        match self.pause.set_throttle(Throttle::Siblings, is_congested) {
            true if is_congested => probe::mark(Mark::WritesWaitForMesh),
            true => self.resume_paused(),
            false => {}
        }
    }

    /// Runs the suspended script, if any, for one time slice. After its end, resumes what has waited for that.
    #[inline]
    pub fn resume_script(&mut self) {
        // After the last step of a shutdown, its writes would not reach the replicas.
        if self.scripting.is_suspended() && !self.shutdown.is_ready() {
            scripts::run_slice(self);
            if self.scripting.is_suspended() {
                self.scheduler.keep_awake();
            }
        }
        if self.scripting.take_end() {
            replication::apply_kept_stream(self);
            self.resume_paused();
            self.serve_blocked();
        }
        if self.scripting.has_postponed_pause()
            && !self.scripting.is_busy()
            && self.announce_obstacle().is_ok()
            && let Some(until) = self.scripting.take_postponed_pause()
        {
            self.pause_for_failover(until);
            self.cluster_changed();
        }
    }

    /// Begins a pause without a time limit, or without a `scope` ends it.
    pub fn set_pause(&mut self, reason: PauseReason, scope: Option<PauseScope>) {
        if let Some(scope) = scope {
            self.pause.start(reason, UNLIMITED, scope);
        } else {
            self.pause.stop(reason);
            self.resume_paused();
        }
        self.update_expired_keys_mode();
        self.publish_obstacles();
    }

    /// Retries all requests that were held back. Those that must still wait are held back again.
    pub fn resume_paused(&mut self) {
        // A paused core has offered no keys for eviction.
        eviction::publish_offer(self);
        self.clients.resume_postponed();
        self.blocked.retry_postponed();
        self.coordinator.retry_postponed(|sibling| self.mesh.send(sibling, || Message::RetryTransactions));
        self.postponed.retry();
    }

    /// Decides again whether expired keys are deleted, which depends on pauses and on the role of the core.
    pub fn update_expired_keys_mode(&mut self) {
        let follows = self.data.is_imported() || self.replication.is_replica();
        let keeps = follows || self.pause.is_on();
        self.pause.set_hides_expired_keys(keeps && !follows);
        self.data.set_expired_keys(if keeps { ExpiredKeys::Hide } else { ExpiredKeys::Delete });
    }

    /// Lets a write delete expired keys in spite of a pause, which has begun in the middle of its request. The logs would
    /// otherwise apply it to the old values. If this returns true, [`Core::update_expired_keys_mode`] must follow the command.
    #[inline(always)]
    pub fn delete_expired_for(&mut self, command: CommandRef) -> bool {
        let deletes =
            self.pause.hides_expired_keys() && command.has(table::WRITE) && !self.data.is_replaying();
        if deletes {
            self.data.set_expired_keys(ExpiredKeys::Delete);
        }
        deletes
    }

    /// Removes a closed client and everything that refers to it.
    pub fn free_client(&mut self, index: u32) {
        if self.clients.get(index).is_some_and(|client| self.replication.is_link(client)) {
            // It comes here again when its stream is applied.
            if replication::is_stream_stuck(self) {
                return;
            }
            replication::finish_kept_stream(self);
        }
        if let Some(client) = self.clients.take_at(index) {
            self.forget_client(client);
        }
    }
}
