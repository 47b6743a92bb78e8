//! The roster of a group: its voters, and the server that it follows. It is part of the in-sync set, also of one that is
//! off, and so is stored, accepted and sent with each vote.
//!
//! A node counts by the newest roster that it knows. The master adds or removes one voter at a time, and only when a majority
//! has accepted the present roster from this master. So the majorities of any two rosters in use have a voter in common. This
//! is the rule of Raft (Ongaro, 2014, section 4.1).

use std::collections::BTreeSet;

use base::{NodeId, Slot};

use crate::group::{self, Contribution};
use crate::in_sync::set::{InSyncSet, Version};
use crate::node::Node;
use crate::position::Position;
use crate::slot_set::slots_of;
use crate::state::Cluster;
use crate::wire::Header;

/// What the members of a group agree on. It is empty in a sharded cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    pub(crate) voters: BTreeSet<NodeId>,
    /// The former members whose packets are refused after GROUP REMOVE.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The host and the port of the server from which the master takes its data.
    pub source: Option<(String, u16)>,
}

impl Node {
    /// Whether this is a new member at the address of `old`, which is silent.
    fn takes_place_of(&self, old: &Node) -> bool {
        let has_its_host = match old.hostname.is_empty() {
            true => self.address.ip == old.address.ip,
            false => self.hostname == old.hostname,
        };
        // The times tell nothing to the new member itself, or to one that knows `old` only from gossip.
        let is_new = !self.is_myself() && self.created > old.data_received
            || !self.is_voter() && (old.ping_sent != 0 || old.is_unreachable());
        let is_there = self.is_myself() || self.has_sent_packet && !self.is_unreachable();
        has_its_host
            && self.address.ports.bus == old.address.ports.bus
            && is_new
            && is_there
            && !old.is_myself()
    }
}

impl Cluster {
    /// The newest roster that this node knows.
    pub fn roster(&self) -> &Roster {
        static NONE: Roster = Roster { voters: BTreeSet::new(), removed: BTreeSet::new(), source: None };
        self.in_sync.sets.get(&self.myself().shard_id).map_or(&NONE, |set| &set.roster)
    }

    /// The last roster that a majority has accepted from this master, since its start or its promotion.
    pub fn accepted_roster(&self) -> Option<&Roster> {
        self.in_sync.accepted_roster.as_ref().filter(|_| self.myself().serves_slots() && !self.may_be_stale())
    }

    fn propose_roster(&mut self, roster: Roster, now: u64) {
        let replicas = self.config.synchronous.then(|| self.in_sync_replicas());
        self.propose_with(replicas, roster, now);
    }

    /// REPLICAOF on the master of a group.
    pub fn set_source(&mut self, source: Option<(String, u16)>, now: u64) {
        self.propose_roster(Roster { source, ..self.roster().clone() }, now);
        self.finish(now);
    }

    /// Makes this master's data and `roster` those of the group, without an election.
    pub(crate) fn decree(&mut self, roster: Roster, now: u64) {
        let epoch = self.take_epoch(0, 1);
        (self.nodes[self.me].config_epoch, self.restart) = (epoch, None);
        self.in_sync.open_votes.clear();
        let (version, master) = (Version { epoch, serial: 0 }, self.my_id());
        self.store_set(InSyncSet {
            shard: group::shard(),
            version,
            master,
            replicas: None,
            roster: roster.clone(),
        });
        self.start_ok();
        self.broadcast_pong(now);
        self.propose_roster(roster, now);
    }

    /// GROUP FAILOVER TAKEOVER: makes this member the master and the only voter. Those that answer become voters again.
    pub fn take_over_group(&mut self, now: u64) {
        self.log_warning(
            "Taking over the group without a vote. Writes that this process lacks are lost.".into(),
        );
        if self.myself().is_replica() {
            self.bump_epoch();
            self.take_over_from_master(now);
        }
        Slot::all().for_each(|slot| self.slots.rebind(&mut self.nodes, slot, self.me));
        // Until the node timeout, a lost member still looks reachable. It must answer again before it gets its vote back.
        for member in self.others() {
            self.nodes[member].has_sent_packet = false;
        }
        // No position covers the writes of a master that was elected meanwhile.
        self.overrule(Some(Position::default()));
        self.decree(Roster { voters: [self.my_id()].into(), ..self.roster().clone() }, now);
        self.finish(now);
    }

    /// Called for a packet of another master with the same epoch. TAKEOVER can take the epoch of an election that it has
    /// missed, and then neither would ever give way. The one that serves stays, or else that with the lesser ID.
    pub(crate) fn depose_rival(&mut self, rival: &Header, now: u64) {
        let is_contested = self.myself().serves_slots() && slots_of(rival.slots).next().is_some();
        let prevails = self.is_ok() && (rival.state_fail || self.my_id() < rival.sender);
        // Where there is an in-sync set, that alone decides.
        if is_contested && prevails && !self.has_in_sync_set() {
            let id = rival.sender;
            self.log_warning(format!("The member {id} is a primary too, with the same epoch. Replacing it."));
            self.overrule(Some(Position::default()));
            self.decree(self.roster().clone(), now);
        }
    }

    /// Called at every tick: makes the next change of the roster.
    pub(crate) fn review_roster(&mut self, now: u64) {
        if !self.config.is_group {
            return;
        }
        self.forget_removed();
        self.note_deadlock(now);
        if !self.myself().serves_slots() || self.in_sync.is_whole.is_none() {
            return;
        }
        for node in self.nodes.select(|node| self.is_displaced(node) && !self.may_be_outvoted()) {
            let id = self.nodes[node].id;
            self.log_notice(format!("Removing the member {id}, because a new one has its address."));
            self.bans.add(id, now + self.config.blacklist_ttl_s * 1000, now);
            self.remove_node(node);
        }
        if self.may_be_stale() {
            return;
        }
        let mut roster = self.roster().clone();
        if self.accepted_roster() == Some(&roster) {
            let is_out = |id: &NodeId| self.nodes.find(*id).is_none() || self.in_sync.dismissed.contains(id);
            if let Some(id) = roster.voters.iter().copied().find(is_out) {
                roster.voters.remove(&id);
            } else {
                roster.voters.extend(self.nodes().find(|node| self.deserves_seat(node)).map(|node| node.id));
            }
        }
        roster.removed.extend(self.in_sync.dismissed.difference(&roster.voters));
        self.propose_roster(roster, now);
    }

    /// Whether the voters that are not known to follow this master can have elected another. It could not give way to a
    /// winner that it has removed.
    fn may_be_outvoted(&self) -> bool {
        let is_loyal = |id: &&NodeId| self.find_node(**id).is_some_and(|node| self.is_on_my_side(node));
        self.roster().voters.iter().filter(|id| !is_loyal(id)).count() >= self.quorum()
    }

    fn is_on_my_side(&self, node: &Node) -> bool {
        node.is_myself() || node.master == Some(self.me) && node.has_sent_packet && !node.is_unreachable()
    }

    /// Whether a member has come back without its files, and so with another ID.
    fn is_displaced(&self, old: &Node) -> bool {
        // One that was removed stays in the table for as long as `forget_removed` wants.
        old.is_unreachable() && !self.is_removed(old.id) && self.nodes().any(|new| new.takes_place_of(old))
    }

    /// A new member votes once it has the data. Until then, its failure must not cost the majority.
    fn deserves_seat(&self, node: &Node) -> bool {
        let is_complete = node.offset > 0 || self.contribution_of(node) == Some(Contribution::Vote);
        // Its former ID goes first. Of two voters with one address, a later master could not tell the new one.
        !node.is_voter()
            && !self.in_sync.dismissed.contains(&node.id)
            && self.is_on_my_side(node)
            && (node.is_myself() || is_complete)
            && !self.nodes().any(|old| old.is_voter() && node.takes_place_of(old))
    }

    /// Called when a set is stored whose voters differ from those before.
    pub(super) fn voters_changed(&mut self) {
        self.election.forget();
        self.seat_members();
        match self.roster().voters.len() {
            2 => self.log_warning(
                "The group has two voters, so it cannot fail over, and stops if either fails. Add a third member or a witness."
                    .into(),
            ),
            count => self.log_notice(format!("The number of voters in the group is now {count}.")),
        }
    }
}
