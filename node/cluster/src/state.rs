//! The state of one cluster node. The other files of this crate add methods to it.
//!
//! One [`Cluster`] belongs to one core. This file has the fields, the constructors and the steps shared by several
//! files: relations between nodes, removing a node, and the end of each event (`finish`).

use std::collections::VecDeque;

use base::{NodeId, Slot};

use crate::access::Access;
use crate::announced::can_announce;
use crate::bans::Bans;
use crate::candidacy::Progress;
use crate::config::{Config, NoFailover};
use crate::effects::{Effect, Level, Save};
use crate::election::Election;
use crate::fast_failure::Suspicions;
use crate::formation::Formation;
use crate::group::Group;
use crate::health::Health;
use crate::heartbeat::FULL_HEARTBEATS;
use crate::in_sync::InSync;
use crate::leaving::Leaving;
use crate::links::{LinkId, Links};
use crate::manual_failover::ManualFailover;
use crate::node::{Address, Flags, Node, NodeIndex};
use crate::nodes::Nodes;
use crate::overruled::Overruled;
use crate::placement::RoleBalance;
use crate::position::Position;
use crate::publish::ProcessId;
use crate::random::Random;
use crate::restart::Restart;
use crate::role::Following;
use crate::seeds::SeedAddresses;
use crate::siblings::Siblings;
use crate::slot_set::SlotSet;
use crate::slots::Slots;
use crate::stats::Stats;
use crate::trunk::Outbox;
use crate::unheard_win::UnheardWin;
use crate::voting::UsedEpochs;
use crate::wire::HeartbeatKind;

/// The capacity that the queues of effects keep.
const KEPT_EFFECTS: usize = 32;

/// The replication state that the server reports to the cluster state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Replication {
    /// The replication offset: written by a master, processed by a replica.
    pub offset: i64,
    /// For a replica: when it last heard from its master (ms since 1970), or since when the replication link is down.
    pub master_last_seen: u64,
    /// For a replica: whether it receives its master's stream now.
    pub link_up: bool,
    /// For a replica without that stream: whether the master has gone on without it. False if the stream may have ended
    /// with the master.
    pub left_behind: bool,
    /// For a replica: it announces the offset 0, but still has its old data. It is loading a snapshot, or is stuck.
    pub hides_offset: bool,
    /// For a replica: it has received writes that it cannot apply yet, and so must not take over.
    pub is_stuck: bool,
    /// For a replica with `appendfsync always`: a power failure could still take writes from it that it has applied.
    pub owes_fsync: bool,
    /// The position of the data, also if `offset` is lower because they have diverged from those of the master.
    pub position: Position,
}

/// Work deferred to the end of the current event.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DeferredWork {
    pub(crate) update_state: bool,
    pub(crate) save: Option<Save>,
    pub(crate) failover: bool,
    pub(crate) manual_failover: bool,
    /// Tell all nodes of this node's new role.
    pub(crate) announce: bool,
}

impl DeferredWork {
    /// Requests that `nodes.conf` be saved, at least as durably as `save` says.
    pub(crate) fn request_save(&mut self, save: Save) {
        self.save = Some(self.save.map_or(save, |earlier| earlier.and(save)));
    }
}

/// Debugging switches used by the public test suite.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Debug {
    /// DEBUG DROP-CLUSTER-PACKET-FILTER.
    pub(crate) drop_packet_type: Option<u16>,
    /// DEBUG CLOSE-CLUSTER-LINK-ON-PACKET-DROP.
    pub(crate) close_link_on_drop: bool,
}

/// The cluster state machine of one node. See the crate documentation for the order of calls.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: Config,
    pub(crate) random: Random,
    pub(crate) nodes: Nodes,
    pub(crate) me: NodeIndex,
    /// This node's address in the `nodes.conf` that it was loaded from.
    pub(crate) stored_address: Address,
    pub(crate) slots: Slots,
    pub(crate) current_epoch: u64,
    pub(crate) last_vote_epoch: u64,
    pub(crate) used_epochs: UsedEpochs,
    pub(crate) replication: Replication,
    pub(crate) progress: Progress,
    /// The master that replication was last told to follow.
    pub(crate) following: Option<Following>,
    pub(crate) needs_full_sync: bool,
    pub(crate) health: Health,
    pub(crate) election: Election,
    /// The greatest epoch and the latest time of the votes for this node. They bind their voters beyond the election.
    pub(crate) last_vote_received: Option<(u64, u64)>,
    pub(crate) in_sync: InSync,
    pub(crate) suspicions: Suspicions,
    /// The saves for which packets wait, each with its number and the time of its request.
    pub(crate) awaited_saves: Vec<(u64, u64)>,
    pub(crate) manual: ManualFailover,
    pub(crate) predecessor_paused_at: Option<i64>,
    pub(crate) unheard_win: Option<UnheardWin>,
    pub(crate) overruled: Overruled,
    /// The master that this node has replaced, and the epoch of that failover, until that node is known as a replica.
    pub(crate) predecessor: Option<(NodeId, u64)>,
    /// Whether this node has restarted, stalled or been cut off since that failover.
    pub(crate) was_absent: bool,
    /// The time awake at which it will have heard whether it was replaced in its last stall.
    pub(crate) news_due: u64,
    /// The same for a replica that has asked for votes to replace it.
    pub(crate) challenged_until: u64,
    /// When this node last had the data of its master before the present link; 0 if never. It has then made way, in a manual
    /// failover or for its predecessor, or followed that master at another address.
    pub(crate) had_data_at: u64,
    /// It has served or replicated the data of its shard in this run.
    pub(crate) has_live_data: bool,
    /// The position of the snapshot with which this node has started.
    pub(crate) loaded_position: Position,
    /// The slots that this node had when it loaded these data.
    pub(crate) loaded_slots: SlotSet,
    /// When it last replaced its master. It must then hear the owners of slots anew (`startup`).
    pub(crate) promoted_at: u64,
    /// Set while the process is ending.
    pub(crate) leaving: Option<Leaving>,
    /// Set while a replica may have newer data than this master has loaded.
    pub(crate) restart: Option<Restart>,
    pub(crate) formation: Formation,
    pub(crate) seeds: SeedAddresses,
    pub(crate) group: Group,
    pub(crate) role_balance: RoleBalance,
    /// Whether a master was without replicas at the last look, or the table has changed since (`migration`).
    pub(crate) may_have_orphans: bool,
    /// Since when news has been waiting for its save.
    pub(crate) unsaved_since: Option<u64>,
    pub(crate) bans: Bans,
    pub(crate) links: Links,
    pub(crate) outbox: Outbox,
    pub(crate) access: Access,
    pub(crate) siblings: Siblings,
    /// The ID of this node's process; set only when the process has several cores.
    pub(crate) process: Option<ProcessId>,
    pub(crate) stats: Stats,
    /// When an invalid packet was logged last, ms since 1970.
    pub(crate) malformed_logged: u64,
    pub(crate) debug: Debug,
    pub(crate) todo: DeferredWork,
    /// Time of the last event.
    pub(crate) clock: u64,
    /// The same by [`Cluster::time_awake`].
    pub(crate) clock_awake: u64,
    pub(crate) next_tick: u64,
    /// When a random node is pinged next.
    pub(crate) next_random_ping: u64,
    pub(crate) random_pings: u64,
    /// How many more heartbeats may have their full gossip before the next tick.
    pub(crate) full_heartbeats_left: u32,
    /// Effects the driver has not taken yet.
    pub(crate) effects: VecDeque<Effect>,
    /// Packets of the current event. They may leave only after the configuration they announce is saved.
    pub(crate) queued_sends: Vec<Effect>,
}

impl Cluster {
    /// Creates a node with a random ID that knows no other nodes.
    pub fn new(config: Config, mut random: Random, now: u64) -> Cluster {
        let (id, shard) = (random.node_id(), random.node_id());
        let mut cluster = Cluster::empty(config, random, now);
        let myself = Node::new(id, shard, Flags::MYSELF.with(Flags::MASTER), now);
        cluster.me = cluster.nodes.insert(myself).expect("an empty table has room");
        cluster.log_notice(format!("No cluster configuration found, I'm {id}"));
        cluster.update_myself();
        cluster.todo.request_save(Save::Soon);
        cluster.finish(now);
        cluster
    }

    /// Creates a state without nodes. The caller must set `me` at once.
    pub(crate) fn empty(config: Config, random: Random, now: u64) -> Cluster {
        Cluster {
            config,
            random,
            nodes: Nodes::default(),
            me: NodeIndex(0),
            stored_address: Address::default(),
            slots: Slots::new(),
            current_epoch: 0,
            last_vote_epoch: 0,
            used_epochs: UsedEpochs::default(),
            replication: Replication::default(),
            progress: Progress::default(),
            following: None,
            needs_full_sync: false,
            health: Health::default(),
            election: Election::default(),
            in_sync: InSync::default(),
            suspicions: Suspicions::default(),
            awaited_saves: Vec::new(),
            manual: ManualFailover::default(),
            predecessor_paused_at: None,
            unheard_win: None,
            overruled: Overruled::new(),
            leaving: None,
            predecessor: None,
            was_absent: true,
            news_due: 0,
            challenged_until: 0,
            had_data_at: 0,
            last_vote_received: None,
            has_live_data: false,
            loaded_position: Position::default(),
            loaded_slots: SlotSet::default(),
            promoted_at: 0,
            restart: None,
            formation: Formation::default(),
            seeds: SeedAddresses::default(),
            group: Group::default(),
            role_balance: RoleBalance::default(),
            may_have_orphans: true,
            unsaved_since: None,
            bans: Bans::default(),
            links: Links::default(),
            outbox: Outbox::default(),
            access: Access::default(),
            siblings: Siblings::default(),
            process: None,
            stats: Stats::default(),
            malformed_logged: 0,
            debug: Debug::default(),
            todo: DeferredWork::default(),
            clock: now,
            clock_awake: now,
            next_tick: now,
            next_random_ping: now,
            random_pings: 0,
            full_heartbeats_left: FULL_HEARTBEATS,
            effects: VecDeque::new(),
            queued_sends: Vec::new(),
        }
    }

    /// The current configuration.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Applies a new configuration (CONFIG SET).
    pub fn set_config(&mut self, config: Config, now: u64) {
        if self.config.announce_ip != config.announce_ip && config.announce_ip.is_none() {
            for node in self.present_siblings().into_iter().chain([self.me]) {
                self.nodes[node].address.ip.clear(); // Learned again from the next MEET or PING.
            }
        }
        let has_moved = self.config.announce_ip != config.announce_ip
            || self.config.announced_ports() != config.announced_ports();
        self.config = config;
        self.update_myself();
        // Only a PING changes an address, and on a trunk none may be due.
        for node in self.nodes.select(|node| has_moved && node.is_seated()) {
            self.send_heartbeat(node, HeartbeatKind::Ping, now);
        }
        self.todo.request_save(Save::Soon);
        self.todo.update_state = true;
        self.finish(now);
    }

    /// Updates this node's own row from the configuration.
    pub(crate) fn update_myself(&mut self) {
        let config = &self.config;
        let node = &mut self.nodes[self.me];
        node.flags.set(Flags::NOFAILOVER, config.replica_no_failover == NoFailover::Yes);
        node.flags.set(Flags::LIGHT_HEADER.with(Flags::EXTENSIONS), true);
        if let Some(ip) = &config.announce_ip {
            node.address.ip.clone_from(ip);
        }
        node.address.ports = config.announced_ports();
        node.hostname.clone_from(&config.announce_hostname);
        node.human_name.clone_from(&config.announce_human_nodename);
        node.client_ipv4.clone_from(&config.announce_client_ipv4);
        node.client_ipv6.clone_from(&config.announce_client_ipv6);
        node.client_tcp_port = config.announce_client_port;
        node.client_tls_port = config.announce_client_tls_port;
        // `availability-zone` accepts any printable text, for clients. Announce it only if `nodes.conf` can store it.
        node.zone.clone_from(&config.availability_zone);
        if !can_announce(&node.zone) {
            node.zone.clear();
        }
        self.seat_members();
    }

    /// This node's row in the node table.
    #[inline]
    pub fn myself(&self) -> &Node {
        &self.nodes[self.me]
    }

    /// The row at `index`, or `None` if that node was removed.
    pub fn node(&self, index: NodeIndex) -> Option<&Node> {
        self.nodes.get(index)
    }

    /// All known nodes, ordered by ID.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().map(|(_, node)| node)
    }

    /// The node with this ID.
    pub fn find_node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.find(id).map(|index| &self.nodes[index])
    }

    /// This node's master. A master, or a replica whose master is not known yet, gets itself.
    pub(crate) fn my_master(&self) -> NodeIndex {
        self.nodes[self.me].master.unwrap_or(self.me)
    }

    /// The config epoch of a node; for a replica, that of its master.
    pub fn node_epoch(&self, index: NodeIndex) -> u64 {
        let node = &self.nodes[index];
        self.nodes[node.master.unwrap_or(index)].config_epoch
    }

    /// The greatest epoch this node has seen.
    pub(crate) fn max_epoch(&self) -> u64 {
        self.nodes().map(|node| node.config_epoch).fold(self.current_epoch, u64::max)
    }

    /// The current epoch of the cluster, as far as this node knows.
    pub fn current_epoch(&self) -> u64 {
        self.current_epoch
    }

    /// The greatest epoch in which this node has voted.
    pub fn last_vote_epoch(&self) -> u64 {
        self.last_vote_epoch
    }

    /// Sets the master of `replica` and updates the replica lists of the old and the new master.
    pub(crate) fn set_master_of(&mut self, replica: NodeIndex, master: Option<NodeIndex>) {
        if let Some(old) = self.nodes[replica].master.take() {
            let old = &mut self.nodes[old];
            old.replicas.retain(|r| *r != replica);
            if old.replicas.is_empty() {
                old.flags.set(Flags::MIGRATE_TO, false);
                self.nodes.replicated -= 1;
            }
        }
        self.nodes[replica].master = master;
        if let Some(master) = master {
            if self.predecessor.take_if(|(id, _)| *id == self.nodes[replica].id).is_some() {
                self.save_later(true);
            }
            let mut replicas = std::mem::take(&mut self.nodes[master].replicas);
            self.nodes.replicated += usize::from(replicas.is_empty());
            replicas.push(replica);
            replicas.sort_by_key(|r| self.nodes[*r].id);
            self.nodes[master].replicas = replicas;
            self.nodes[master].flags.set(Flags::MIGRATE_TO, true);
        }
    }

    /// Marks a replica as a master in the node table.
    pub(crate) fn set_as_master(&mut self, index: NodeIndex) {
        if self.nodes[index].is_master() {
            return;
        }
        self.slots.in_contact_since = None;
        let had_master = self.nodes[index].master.is_some();
        self.set_master_of(index, None);
        let myself = index == self.me;
        let flags = &mut self.nodes[index].flags;
        flags.set(Flags::REPLICA, false);
        flags.set(Flags::MASTER, true);
        if had_master && !myself {
            flags.set(Flags::MIGRATE_TO, true);
        }
        self.save_news_of(index);
        self.todo.update_state = true;
    }

    /// Removes a node and every reference to it, and closes its links.
    pub(crate) fn remove_node(&mut self, index: NodeIndex) {
        assert!(index != self.me, "a node does not forget itself");
        self.seeds.node_removed(&self.nodes[index]);
        self.overruled.remove(&self.nodes[index].id);
        self.slots.forget(index);
        self.release_slots_of(index);
        for other in self.nodes.indexes() {
            self.nodes[other].reports.retain(|report| report.from != index);
            if self.nodes[other].master == Some(index) {
                self.nodes[other].master = None;
            }
        }
        self.set_master_of(index, None);
        for link in [self.nodes[index].link, self.nodes[index].inbound].into_iter().flatten() {
            self.close_link(link);
        }
        if self.manual.replica == Some(index) {
            self.reset_manual_failover();
        }
        // The file has no line for a node in a handshake.
        let save = if self.nodes.remove(index).in_handshake() { Save::Batched } else { Save::Soon };
        self.todo.request_save(save);
        self.todo.update_state = true;
    }

    /// Closes a link from this side.
    pub(crate) fn close_link(&mut self, id: LinkId) {
        if let Some(link) = self.links.remove(id) {
            self.unlink(id, &link);
            self.queued_sends.extend(id.seat().is_none().then_some(Effect::Close { link: id }));
        }
    }

    /// Clears the node's reference to a link that was closed.
    pub(crate) fn unlink(&mut self, id: LinkId, link: &crate::links::Link) {
        let Some(node) = link.node else { return };
        self.stop_vouching_for(node);
        let slot = if link.inbound { &mut self.nodes[node].inbound } else { &mut self.nodes[node].link };
        if *slot == Some(id) {
            *slot = None;
            if !link.inbound {
                // The next link may reach another process.
                (self.nodes[node].has_sent_packet, self.nodes[node].process) = (false, None);
            }
        }
    }

    /// Requests a save of `nodes.conf`. With `fsync`, no later packet leaves before the file is on disk.
    pub(crate) fn save_later(&mut self, fsync: bool) {
        self.todo.request_save(if fsync { Save::Durable } else { Save::Soon });
    }

    pub(crate) fn log_notice(&mut self, text: String) {
        self.effects.push_back(Effect::Log { level: Level::Notice, text });
    }

    /// For a line that many cores have for one event. The process writes only some of them.
    pub(crate) fn log_routine(&mut self, text: String) {
        self.effects.push_back(Effect::Log { level: Level::Routine, text });
    }

    pub(crate) fn log_routine_warning(&mut self, text: String) {
        self.effects.push_back(Effect::Log { level: Level::RoutineWarning, text });
    }

    pub(crate) fn log_warning(&mut self, text: String) {
        self.effects.push_back(Effect::Log { level: Level::Warning, text });
    }

    pub(crate) fn log_verbose(&mut self, text: String) {
        self.effects.push_back(Effect::Log { level: Level::Verbose, text });
    }

    /// Ends an event: runs the deferred work, then saves the configuration, then releases the packets.
    pub(crate) fn finish(&mut self, now: u64) {
        self.set_clock(now);
        self.check_stall(now);
        self.seat_members();
        self.follow_membership(now);
        self.send_verdicts(now);
        self.continue_restart(now);
        if std::mem::take(&mut self.todo.manual_failover) && self.myself().is_replica() {
            self.continue_manual_failover();
            self.todo.failover = true;
        }
        if std::mem::take(&mut self.todo.failover) || (self.todo.update_state && self.election.is_scheduled())
        {
            self.continue_failover(now);
        }
        if std::mem::take(&mut self.todo.update_state) {
            self.update_state(now);
        }
        if std::mem::take(&mut self.todo.announce) {
            self.broadcast_pong(now);
        }
        self.follow_role_with_set(now);
        self.update_process_role();
        self.notify_siblings(now);
        self.hasten_tick(now);
        self.renew_stall_deadline(now);
        self.report_released_slots();
        self.flush_outbox();
        if self.todo.save.is_some() {
            // Any row may have changed.
            self.stop_vouching_before(u64::MAX);
            self.may_have_orphans = true;
        }
        self.emit_save(now);
        self.effects.extend(self.queued_sends.drain(..));
    }

    /// Ends an event whose news reaches the siblings by itself.
    pub(crate) fn finish_shared_event(&mut self, now: u64) {
        let had_news = self.siblings.has_pending_news;
        self.finish(now);
        self.siblings.has_pending_news &= had_news || self.outbox.core().is_none();
    }

    /// Reports the slots that left this node's shard, so that the server drops shard channels and cached data for
    /// them, and the slots that moved between siblings.
    fn report_released_slots(&mut self) {
        let released = std::mem::take(&mut self.slots.released);
        if released.is_empty() {
            return;
        }
        self.report_moves_between_siblings(&released);
        let mine = [Some(self.me), self.nodes[self.me].master];
        let slots: Vec<Slot> =
            released.into_iter().filter(|(_, owner)| mine.contains(&Some(*owner))).map(|(s, _)| s).collect();
        if self.myself().is_replica() {
            self.slots.copies.note_released(&slots);
        }
        if !slots.is_empty() {
            self.effects.push_back(Effect::SlotsReleased(slots));
        }
    }

    /// Whether the driver has effects to apply.
    pub fn has_effects(&self) -> bool {
        !self.effects.is_empty()
    }

    /// The next effect for the driver, in order; `None` when there are no more.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.effects.is_empty() {
            // A broadcast leaves room for an effect for each node.
            self.effects.shrink_to(KEPT_EFFECTS);
            self.queued_sends.shrink_to(KEPT_EFFECTS);
        }
        self.effects.pop_front()
    }
}
