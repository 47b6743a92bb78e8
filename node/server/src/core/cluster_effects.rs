//! Drives the cluster state machine (`cluster`) of a core and applies the effects that it requests.

use std::iter;

use base::NodeId;
use base::probe::{self, Mark};
use cluster::{BalanceMode, Effect, Save, SiblingMessage};
use config::{Config, RoleBalance};
use runtime::log;

use crate::client::pause::{PauseReason, PauseScope, UNLIMITED};
use crate::cluster_node::maintenance::notify::{notify_of_failover, notify_of_slot_moves};
use crate::cluster_node::nodes_file::{
    Announcement, order_when_saved, save_nodes_conf, send_packet_when_saved, send_when_saved, sync_nodes_conf,
};
use crate::core::Core;
use crate::group;
use crate::process::{own_address, settings};
use crate::pubsub::Kind;
use crate::replication::Scope;
use crate::{blocking, cluster_node, migration, pubsub, replication, scripts, storage, writes};

impl Core {
    /// Runs the due timers of the cluster state machine and applies their effects.
    pub fn run_cluster_timers(&mut self) {
        cluster_node::trunks::take_notices(self);
        let now = self.env.bus_now();
        self.update_cluster_facts();
        if self.cluster.next_deadline() <= now {
            self.cluster.tick(now);
        }
        if !self.env.config().is_replicated() {
            self.place_node(now);
        }
        if self.env.index() == 0 {
            self.node.warn_of_open_bus(self.group.cluster().unwrap_or(&self.cluster));
            self.env.process().log_bursts().sum_up(false);
        }
        self.cluster_changed();
        sync_nodes_conf(self);
        cluster_node::meet_seeds(self);
        let is_exporting = |slot| self.migration.is_exporting(slot);
        if let Some(moves) =
            self.maintenance.check_slots(&self.cluster, now, self.migration.has_exports(), is_exporting)
        {
            notify_of_slot_moves(self, moves);
        }
    }

    /// `cluster-replicas`, `cluster-role-balance`, and the advice for a process that neither gives a role.
    fn place_node(&mut self, now: u64) {
        let config = &self.env.config().ringmaster;
        let processes = match config.cluster_processes {
            0 => config.cluster_seeds.len(),
            count => usize::from(count),
        };
        if let Ok(replicas) = usize::try_from(config.cluster_replicas)
            && processes > 0
            && !self.loading.is_loading()
            && self.data.keys().are_empty()
        {
            self.cluster.form(processes, replicas, now);
        }
        if self.env.index() == 0 && !self.loading.is_loading() {
            self.cluster.advise_if_idle(!config.cluster_seeds.is_empty(), now);
        }
        let mode = match config.cluster_role_balance {
            RoleBalance::Off => BalanceMode::Off,
            RoleBalance::Advise => BalanceMode::Advise,
            RoleBalance::Restore => BalanceMode::Restore(config.cluster_role_balance_delay),
            RoleBalance::Auto => BalanceMode::Auto,
        };
        let has_aof = self.aof.is_in_force() && !self.aof.has_error();
        let can_store = (has_aof || !self.env.config().persistence.appendonly)
            && !self.node.cannot_save()
            && !self.saves.blocks_writes(self.env.config());
        self.cluster.balance_roles(mode, can_store, now);
    }

    fn become_replica(&mut self, ip: String, port: u16, full_sync: bool) {
        self.node.forget_promotion();
        replication::stop_confirming(self);
        // What a suspended script has written is in no stream, so the offset does not describe the data.
        let has_diverged = self.scripting.is_busy() && self.propagation.batch().has_commands()
            || self.scripting.writes_here();
        if !self.replication.is_replica() {
            self.scripting.note_demotion(has_diverged);
        }
        replication::follow(self, ip, port, full_sync || has_diverged);
        pubsub::shard_changed(self);
    }

    fn apply_cluster_effect(&mut self, effect: Effect) {
        match effect {
            Effect::SaveConfig { .. } => {} // Saved above.
            Effect::Log { level, text } => cluster_node::log(level, &text),
            Effect::Sibling { to, message } => {
                if let Some(core) = self.mesh.core_of(to) {
                    send_when_saved(self, core, Announcement::Cluster(Box::new(message)));
                }
            }
            Effect::Connect { link, ip, port } => cluster_node::connect_link(self, link, ip, port),
            Effect::Send { link, bytes } => send_packet_when_saved(self, link, bytes),
            Effect::Switch(order) => order_when_saved(self, order),
            Effect::Close { link } => self.node.close_link(link),
            // Keys that are being loaded are left out, and kept aside, by `reconcile_slots`.
            Effect::DeleteKeys(_) | Effect::ReportKeys { .. }
                if self.loading.is_loading() && !self.alignment.awaits_start() => {}
            Effect::ReportKeys { to, slot } => migration::report_keys(self, to, slot),
            Effect::ReplicateSetSlot(slot, action) => self.replication.stream_set_slot(slot, action),
            Effect::TellReplicas(note, slots) => {
                _ = self.replication.send_move_note(&self.cluster, note, &slots)
            }
            Effect::DeleteKeys(slots) => {
                // A slot that was taken by force. No other core has these keys.
                if slots.iter().any(|slot| {
                    self.data.keys().total_in_slot(*slot) > 0 && !self.migration.is_exporting(*slot)
                }) {
                    self.replication.break_process_history();
                }
                writes::delete_slots(self, &slots.into_iter().collect());
            }
            Effect::FlushData => {
                writes::flush_all(self);
                self.saves.schedule_after_flush(self.env.config());
                self.update_recording();
                self.propagate_unless_internal(&[b"FLUSHALL"], true);
                self.replication.restart_history(&mut self.clients);
                self.replication.break_process_history();
            }
            Effect::PauseClients { until } if self.pause.is_for_failover() => {
                self.pause_for_failover(until.unwrap_or(UNLIMITED));
            }
            // The offset has to include the scripts that have begun, so `resume_script` begins the pause.
            Effect::PauseClients { until } => {
                if self.scripting.is_busy() {
                    probe::mark(Mark::ScriptDelaysFailover);
                }
                self.scripting.postpone_pause(Some(until.unwrap_or(UNLIMITED)));
                self.scheduler.keep_awake();
            }
            Effect::ResumeClients => {
                self.scripting.postpone_pause(None);
                notify_of_failover(self, false);
                self.pause.stop(PauseReason::Failover);
                self.update_expired_keys_mode();
                self.resume_paused();
            }
            Effect::BecomeReplicaOf { ip, port, full_sync, .. } => self.become_replica(ip, port, full_sync),
            Effect::ContinueAsMaster => self.replication.continue_as_master(&mut self.clients),
            Effect::Overrule(files) => self.replication.overrule_in(Scope::Core, files, &self.cluster),
            Effect::KeepCopy => self.replication.owe_copy(Scope::Core),
            Effect::HoldRepliesUntilSaved => self.node.hold_replies_until_saved(),
            Effect::BecomeMaster => {
                replication::finish_kept_stream(self);
                let with_keys = self.data.keys().all_slots_with_keys();
                self.cluster.resume_unannounced_imports(with_keys, self.env.bus_now());
                scripts::abort_for_promotion(self);
                replication::unfollow(self);
                // The old master may have synced keys that it had imported.
                self.aof.hurry();
                replication::await_end_of_lease(self);
                self.node.hold_replies_until_saved();
                self.node.note_promotion(self.env.bus_now());
            }
            // Module messages are not supported.
            Effect::Module { .. } => {}
            Effect::SlotsReleased(slots) => {
                self.telemetry.reset_slots(&slots);
                pubsub::slots_released(self, &slots);
                // A client of a core's own port gets a redirection instead.
                if self.env.process().has_ingress() {
                    writes::invalidate_released_keys(self, &slots);
                }
            }
            Effect::SlotsMoved { from, to, slots } => migration::slots_moved(self, from, to, &slots),
            Effect::Publish { channel, message, sharded, forward } => {
                let kind = if sharded { Kind::Shard } else { Kind::Channel };
                pubsub::on_bus_message(self, kind, &channel, &message.into(), forward);
            }
        }
    }

    /// Pauses writes for a manual failover, and reports the offset at which the replica may take over.
    pub fn pause_for_failover(&mut self, until: u64) {
        self.close_gate();
        notify_of_failover(self, true);
        let scope = if replication::give_up_lease(self) { PauseScope::Keys } else { PauseScope::Writes };
        self.pause.start(PauseReason::Failover, until, scope);
        self.update_expired_keys_mode();
        replication::report_pause(self);
    }

    /// Tells the cluster state machine which nodes are cores of this process.
    pub fn announce_siblings(&mut self) {
        let now = self.env.bus_now();
        if self.mesh.node_ids().len() > 1 {
            self.cluster.set_process(self.env.process().bus_id());
        }
        self.cluster.set_siblings(self.mesh.node_ids().iter().copied(), now);
        self.apply_cluster_effects();
    }

    /// Handles a message from a sibling's cluster state machine.
    pub fn on_sibling_message(&mut self, core: u16, message: SiblingMessage) {
        let from = self.mesh.node_id(core);
        let now = self.env.bus_now();
        self.update_cluster_facts();
        self.cluster.handle_sibling(from, message, now);
        self.cluster_changed();
        self.scheduler.wake_cron_before(self.cluster.next_deadline());
    }

    /// Lets an outdated AOF count as current once this core has all that it needs, and so before it acknowledges a write.
    pub fn settle_loaded_aof(&mut self) {
        if !self.cluster.may_lack_writes() && !self.group.may_lack_writes() {
            self.aof.accept_as_current();
        }
    }

    /// Applies `config`, unless this core already has that version or a newer one.
    pub fn adopt_config(&mut self, version: u64, config: Config) {
        if version <= self.env.config_version() {
            return;
        }
        self.close_gate();
        let cluster_config =
            settings::cluster_config(&config, usize::from(self.env.index()), self.env.location());
        // This writes `nodes.conf`, which a new folder needs too.
        if cluster_config != *self.cluster.config() || config.general.dir != self.env.config().general.dir {
            let now = self.env.bus_now();
            let cleared =
                self.cluster.config().announce_ip.clone().filter(|_| cluster_config.announce_ip.is_none());
            self.cluster.set_config(cluster_config, now);
            if let Some(former) = cleared {
                self.cluster.assume_own_ip(own_address::after_clearing(&config, &former), now);
            }
        }
        let on = config.persistence.appendonly;
        self.apply_config(version, config);
        self.node.update_policy(&self.env, &mut self.cluster);
        cluster_node::trunks::configure(self);
        if storage::set_aof_enabled(self, on).is_err() {
            storage::retry_aof(self);
        }
        self.apply_cluster_effects();
    }

    /// Applies all effects that the state machine has queued, in order.
    pub fn apply_cluster_effects(&mut self) {
        while self.cluster.has_effects() {
            migration::fail_hopeless_imports(self);
            log::set_replica(self.cluster.myself().is_replica());
            let effects: Vec<Effect> = iter::from_fn(|| self.cluster.poll_effect()).collect();
            if !effects.iter().all(is_traffic) {
                self.close_gate();
                // It may have got slots from a sibling.
                self.propagation.fence(self.mesh.gates());
            }
            // One save covers all effects of a batch, and it comes first: packets may leave only after the state that
            // they announce is saved.
            let saves = effects.iter().filter_map(|effect| match effect {
                Effect::SaveConfig { save } => Some(*save),
                _ => None,
            });
            if let Some(save) = saves.reduce(Save::and) {
                save_nodes_conf(self, save);
            }
            effects.into_iter().for_each(|effect| self.apply_cluster_effect(effect));
            self.settle_loaded_aof();
        }
    }

    /// Applies the effects, then updates everything that depends on the owners of slots or on the node's ID.
    pub fn cluster_changed(&mut self) {
        self.apply_cluster_effects();
        blocking::end_hopeless_waits(self);
        migration::close_replaced_senders(self);
        crate::definitions::review(self);
        self.data.accept_equal_copies(self.cluster.config().synchronous || self.cluster.has_open_slots());
        let id: NodeId = self.cluster.my_id();
        if self.mesh.node_id(self.env.index()) != id {
            self.mesh.set_node_id(self.env.index(), id);
            for core in self.mesh.siblings() {
                send_when_saved(self, core, Announcement::Identity(id));
            }
            self.announce_siblings();
        }
    }

    /// How far the replication of this core has come.
    pub fn replication_facts(&self) -> cluster::Replication {
        let mut facts = self.replication.facts();
        if replication::is_stream_stuck(self) {
            // It cannot take over yet, and a master that has restarted with older data must wait for that.
            (facts.offset, facts.hides_offset, facts.is_stuck) = (0, true, true);
        }
        cluster::Replication { owes_fsync: self.aof.owes_fsync(&self.env, None), ..facts }
    }

    /// Tells the state machine how far replication has come, and who may use the bus.
    pub fn update_cluster_facts(&mut self) {
        self.cluster.set_replication(self.replication_facts());
        group::update_facts(self);
        self.node.update_policy(&self.env, &mut self.cluster);
        cluster_node::trunks::configure(self);
    }
}

/// Whether an effect leaves the slots, the keys and the role of this core alone.
fn is_traffic(effect: &Effect) -> bool {
    use Effect::{Close, Connect, Log, Module, Publish, Send, Sibling, Switch};
    matches!(
        effect,
        Log { .. }
            | Sibling { .. }
            | Connect { .. }
            | Send { .. }
            | Switch(_)
            | Close { .. }
            | Module { .. }
            | Publish { .. }
    )
}
