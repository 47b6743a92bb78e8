//! Role changes between master and replica, of this node and of others.

use base::probe::{self, Mark};
use base::{NodeId, Slot};

use crate::candidacy::Progress;
use crate::effects::Effect;
use crate::move_notes::MoveNote;
use crate::node::{Flags, NodeIndex};
use crate::position::Position;
use crate::slot_set::slots_of;
use crate::state::Cluster;
use crate::voting::UsedEpochs;
use crate::wire::Header;

/// The master that replication was last told to follow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Following {
    master: NodeId,
    ip: String,
    port: u16,
}

impl Cluster {
    pub(crate) fn same_shard(&self, a: NodeIndex, b: NodeIndex) -> bool {
        self.nodes[a].shard_id == self.nodes[b].shard_id
    }

    /// Updates the role of `sender` from its packet.
    pub(crate) fn update_role(&mut self, sender: NodeIndex, header: &Header) {
        self.siblings.unknown_masters.remove(&header.sender);
        let Some(master_id) = header.master else {
            self.nodes[sender].is_hearsay = false;
            self.set_as_master(sender);
            return self.attach_waiting_siblings(sender);
        };
        let master = self.nodes.find(master_id).filter(|master| *master != sender);
        if master.is_none() && self.nodes[sender].sibling {
            self.siblings.unknown_masters.insert(header.sender, master_id);
        }
        if self.is_stale_role(sender, master, header) {
            let (label, epoch) = (self.nodes[sender].label(), header.config_epoch);
            let current = self.nodes[sender].config_epoch;
            return self.log_routine(format!(
                "Ignore stale message from {label}; gossip config epoch: {epoch}, current config epoch: {current}"
            ));
        }
        self.nodes[sender].is_hearsay = false;
        // A new member of a group is in the shard from its start.
        let is_new = self.config.is_group && self.nodes[sender].config_epoch == 0;
        if self.nodes[sender].is_master() && !is_new {
            self.master_turned_replica(sender, master, header.config_epoch);
        }
        let flags = &mut self.nodes[sender].flags;
        if !flags.has(Flags::REPLICA) {
            flags.set(Flags::MASTER.with(Flags::MIGRATE_TO), false);
            flags.set(Flags::REPLICA, true);
            self.save_news_of(sender);
            self.todo.update_state = true;
        }
        if let Some(master) = master.filter(|master| self.nodes[sender].master != Some(*master)) {
            self.attach_replica(sender, master);
        }
    }

    fn attach_replica(&mut self, replica: NodeIndex, master: NodeIndex) {
        self.log_routine(format!(
            "Node {} is now a replica of node {} in shard {}",
            self.nodes[replica].label(),
            self.nodes[master].label(),
            self.nodes[master].shard_id
        ));
        if !self.same_shard(replica, master) {
            self.close_votes_against(replica);
        }
        self.set_master_of(replica, Some(master));
        self.follow_head_of_chain();
        let shard = self.nodes[master].shard_id;
        self.set_shard(replica, shard);
        // After a power cut, a master waits only for the replicas in its file (`restart`).
        if master == self.me { self.save_later(true) } else { self.save_news_of(replica) }
    }

    /// Attaches the siblings that have named `master` before it was known here. Until their next heartbeat, the ingress
    /// would redirect the reads that they can serve.
    fn attach_waiting_siblings(&mut self, master: NodeIndex) {
        let id = self.nodes[master].id;
        let waiting = self.siblings.unknown_masters.extract_if(.., |_, awaited| *awaited == id);
        let waiting: Vec<NodeIndex> = waiting.filter_map(|(sibling, _)| self.nodes.find(sibling)).collect();
        for sibling in waiting {
            if sibling != master && self.nodes[sibling].is_replica() {
                self.attach_replica(sibling, master);
            }
        }
    }

    /// Whether a packet in which a known master claims to be a replica was sent before its promotion. Such a packet
    /// may arrive late after a network interruption. It is recognised by its epochs: a node's current epoch is never
    /// below its own config epoch, and within a shard the role and the slots always pass to a greater epoch. (Valkey 8
    /// accepts such a packet and treats the sender as a replica until its next packet. The majority is then computed
    /// with one master too few, and a candidate could win with too few votes.)
    fn is_stale_role(&self, sender: NodeIndex, master: Option<NodeIndex>, header: &Header) -> bool {
        let node = &self.nodes[sender];
        let in_shard = master.is_some_and(|master| self.same_shard(master, sender));
        let is_older = header.config_epoch < node.config_epoch && in_shard && !node.slots.is_empty();
        let is_replaced = master.is_some_and(|master| in_shard && self.is_master_by_set(master));
        node.is_master() && !is_replaced && (header.current_epoch < node.config_epoch || is_older)
    }

    /// Handles a master that became a replica: after a failover within its shard, or by joining another shard.
    fn master_turned_replica(&mut self, sender: NodeIndex, master: Option<NodeIndex>, epoch: u64) {
        let label = self.nodes[sender].label();
        let Some(master) = master.filter(|master| self.same_shard(*master, sender)) else {
            let shard = self.nodes[sender].shard_id;
            let slots = self.release_slots_of(sender);
            self.log_routine(format!(
                "Node {label} is no longer primary of shard {shard}; removed all {slots} slot(s) it used to own"
            ));
            return;
        };
        if self.nodes[sender].config_epoch > epoch {
            return; // The node had no slots left; otherwise the packet would be outdated.
        }
        if master == self.me && self.myself().is_replica() {
            return; // Only an election or an operator can make this node a master.
        }
        self.promotion_reported(master);
        // A master with known slots may have lost some of them since. This epoch must not renew its claim to those.
        if self.nodes[master].config_epoch < epoch && master != self.me && self.nodes[master].slots.is_empty()
        {
            self.nodes[master].config_epoch = epoch;
        }
        self.log_routine(format!(
            "A failover occurred in shard {}; node {label} failed over to node {} with a config epoch of {epoch}",
            self.nodes[master].shard_id,
            self.nodes[master].label()
        ));
        if master == self.me {
            self.doubt_slots_left_with(sender);
        }
    }

    /// Another node says that `node` is a master. A FAIL from its time as a replica ends here, or its new replicas would
    /// replace it at once. If it has failed since, that is detected anew.
    pub(crate) fn promotion_reported(&mut self, node: NodeIndex) {
        self.nodes[node].is_hearsay |= self.nodes[node].is_replica();
        if self.nodes[node].is_replica() && self.nodes[node].is_failed() {
            self.reachable_again(node, self.clock);
        }
        self.set_as_master(node);
    }

    /// Puts the slots of a node that is now a replica of this one in doubt, so that they are reclaimed if nobody has them. A
    /// late SETSLOT may have assigned them to it. But its claim may also have been outdated, and the keys in another shard.
    fn doubt_slots_left_with(&mut self, replica: NodeIndex) {
        let left = Vec::from_iter(slots_of(&self.claims_of(replica)));
        if left.is_empty() {
            return;
        }
        for &slot in &left {
            self.slots.not_claimed.insert(slot);
            self.slots.without_keys.insert(slot);
        }
        self.tell_replicas(MoveNote::Lacking, left);
        self.todo.announce = true;
        self.save_later(true);
    }

    /// If this node's master is itself a replica, follows the master at the head of the chain instead.
    fn follow_head_of_chain(&mut self) {
        let Some(master) = self.nodes[self.me].master else { return };
        let Some(head) = self.head_of_chain(master).filter(|head| *head != master) else { return };
        self.log_notice(format!(
            "I'm a sub-replica! Reconfiguring myself as a replica of {} from {}",
            self.nodes[head].id, self.nodes[master].id
        ));
        let full_sync = !self.same_shard(head, self.me);
        self.become_replica_of(head, full_sync);
    }

    /// The master at the head of the replication chain of `node`, possibly `node` itself. `None` if the chain is a
    /// cycle, which is possible because the known roles may be from different times.
    fn head_of_chain(&self, node: NodeIndex) -> Option<NodeIndex> {
        let mut head = node;
        for _ in 0..self.nodes.len() {
            match self.nodes[head].master {
                None => return (head != self.me).then_some(head),
                Some(next) => head = next,
            }
        }
        None
    }

    /// Makes this node a replica of `master`, or changes its master. It must own no slots. Open slots stay open
    /// unless it needs a `full_sync`: only a snapshot would tell it of them again.
    pub(crate) fn become_replica_of(&mut self, master: NodeIndex, full_sync: bool) {
        assert!(master != self.me && self.myself().slots.is_empty(), "a replica owns no slots");
        let flags = &mut self.nodes[self.me].flags;
        flags.set(Flags::MASTER.with(Flags::MIGRATE_TO), false);
        flags.set(Flags::REPLICA, true);
        self.slots.replaced_at = None;
        let full_sync = std::mem::take(&mut self.slots.has_dropped_shard_keys) || full_sync;
        if full_sync {
            self.slots.close_all();
        }
        if !self.same_shard(master, self.me) {
            self.forget_doubts();
        }
        // This node gets the keys of `master`.
        self.nodes[master].slots.iter().for_each(|slot| _ = self.slots.without_keys.remove(slot));
        self.set_master_of(self.me, Some(master));
        self.nodes[self.me].shard_id = self.nodes[master].shard_id;
        self.following = None;
        self.progress = Progress::default();
        self.slots.copies.forget_claim();
        self.needs_full_sync = full_sync;
        // After a move to another shard, others should hear first who has the slots: they would count them as lost.
        self.todo.announce |= !full_sync;
        if full_sync {
            self.replication.offset = 0; // The offset refers to another replication history.
            (self.in_sync.is_whole, self.in_sync.has_loaded_aof) = (Some(false), false);
            self.nodes[self.me].stored = None;
        }
        // It can return with an epoch that it took just before it failed. After a restart, these data may be of any age.
        let is_predecessor = self.predecessor.take().is_some_and(|(id, _)| id == self.nodes[master].id);
        let has_paused = self.manual.replica == Some(master) && !self.manual.has_restarted;
        let has_made_way = (has_paused || is_predecessor && self.promoted_at != 0) && !full_sync;
        // It has never followed this node, so it lacks all writes since the promotion. An unheard winner has acknowledged none.
        let is_undone = is_predecessor && self.unheard_win.is_none();
        if is_undone {
            probe::mark(Mark::PredecessorReplacesSuccessor);
        }
        if is_undone || self.may_be_overruled(self.nodes[master].id) {
            self.overrule_myself();
        }
        self.had_data_at = if has_made_way { self.clock } else { 0 };
        self.has_live_data &= !full_sync;
        self.follow_master();
        self.reset_manual_failover();
        self.election.forget();
        self.save_later(true);
        self.todo.update_state = true;
    }

    /// Tells replication which master to follow, if its address is known and has changed.
    pub(crate) fn follow_master(&mut self) {
        let Some(master) = self.nodes[self.me].master else { return };
        let node = &self.nodes[master];
        let port = node.main_port(self.config.tls_replication);
        if node.address.ip.is_empty() || port == 0 {
            return;
        }
        let following = Following { master: node.id, ip: node.address.ip.clone(), port };
        if self.following.as_ref() == Some(&following) {
            return;
        }
        if self.following.as_ref().is_some_and(|old| old.master == following.master) {
            // Replication takes a new address for a new master, and forgets that time.
            self.had_data_at = self.had_data_at.max(self.replication.master_last_seen);
        }
        let full_sync = std::mem::take(&mut self.needs_full_sync);
        let (id, ip) = (following.master, following.ip.clone());
        self.effects.push_back(Effect::BecomeReplicaOf { id, ip, port, full_sync });
        self.tell_absent_siblings(id);
        self.following = Some(following);
    }

    /// Promotes this replica to master of its shard. It takes the slots of its old master, except those that master
    /// stopped claiming: another node has them and would lose them to the newer epoch. The caller must have set the
    /// new config epoch.
    pub(crate) fn take_over_from_master(&mut self, now: u64) {
        let Some(old_master) = self.nodes[self.me].master else { return };
        if self.is_out_of_sync() {
            self.log_warning(
                "Taking over by force, although I'm not in sync. Acknowledged writes may be lost.".into(),
            );
        }
        let may_lack_writes = !self.has_live_data || self.may_be_far_behind(old_master, now);
        if may_lack_writes && self.has_live_data {
            probe::mark(Mark::LaggingReplicaIsPromoted);
        }
        self.note_promotion(old_master);
        self.set_as_master(self.me);
        // The old master may have cast this shard's vote in any epoch so far.
        self.used_epochs = UsedEpochs::up_to(self.current_epoch.max(self.last_vote_epoch));
        self.following = None;
        self.effects.push_back(Effect::BecomeMaster);
        // With the offset 0, the position may be that of another shard.
        let files =
            if self.replication.offset == 0 { Position::default() } else { self.replication.position };
        self.overrule(may_lack_writes.then_some(files));
        (self.promoted_at, self.was_absent) = (now, false);
        self.predecessor = Some((self.nodes[old_master].id, self.myself().config_epoch));
        self.slots.interrupt_migrations();
        self.doubt_grants_of(old_master);
        self.doubt_slots_of_earlier_masters(old_master);
        let given_up = &self.slots.not_claimed;
        let slots = self.nodes[old_master].slots.iter().filter(|slot| !given_up.contains(*slot));
        let slots: Vec<_> = slots.collect();
        // No slot leaves a group, so it does not matter whether this node has heard the claims of the old master.
        let slots = if self.config.is_group { Slot::all().collect() } else { slots };
        let taken_over = std::mem::take(&mut self.slots.recent_imports);
        for slot in slots {
            self.slots.rebind(&mut self.nodes, slot, self.me);
        }
        self.slots.recent_imports = taken_over;
        self.take_final_offers(now);
        let end_of_pause = self.manual.end_of_pause();
        self.complete_manual_failover();
        self.election.forget();
        self.begin_own_sets(old_master, now);
        self.update_state(now);
        self.save_later(true);
        self.broadcast_pong(now);
        self.unheard_win = None;
        if let Some(timeout) = end_of_pause {
            self.doubt_win(timeout, now);
        }
    }
}
