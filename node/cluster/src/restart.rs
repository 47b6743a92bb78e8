//! A master that restarts with older data than its replica has lets that replica take over.
//!
//! A supervisor can bring a killed process back before it is replaced. Without a log it then has an old snapshot or
//! nothing, and its replicas would copy that. So it serves neither clients nor replicas until it has heard their offsets.
//! If one is ahead, it asks that one to stand for election as with CLUSTER FAILOVER FORCE. The request has the
//! [`Position`] of its data, and a replica that is behind it declines. A silent replica is
//! awaited as long as a slot migration would wait for it (`successors`).
//!
//! With `synchronous-replication`, the members of its in-sync set have every acknowledged write. So it waits for them
//! without a time limit, until one takes over or all have said that they have lost their data too. Any other replica is
//! added to the set only after it has confirmed that its data is newer.

use std::collections::BTreeSet;

use base::NodeId;
use base::probe::{self, Mark};

use crate::effects::Effect;
use crate::health::WRITABLE_DELAY_MS;
use crate::node::{Flags, Node, NodeIndex};
use crate::position::Position;
use crate::state::Cluster;
use crate::stored::Stored;
use crate::wire::{Extension, Heartbeat, own_flag, revision};

/// Time between requests to take over, ms.
const ASK_MS: u64 = 200;
/// Time between warnings about a replica that does not answer, ms.
const WARN_MS: u64 = 10_000;

/// The state of a master whose data may be stale.
#[derive(Debug)]
pub(crate) struct Restart {
    /// The replication offset of the loaded data.
    offset: i64,
    /// Since when an election could be won.
    since: u64,
    next_request: u64,
    next_warning: u64,
    pub(crate) declined: BTreeSet<NodeId>,
    /// A replica outside the in-sync set that has found its data better.
    pub(crate) volunteer: Option<NodeId>,
}

impl Cluster {
    /// Called at a start, when data were loaded that may lack the last writes. `offset` is their replication offset.
    pub fn snapshot_loaded(&mut self, offset: i64, now: u64) {
        (self.in_sync.is_whole, self.has_live_data) = (Some(false), false);
        // The offsets of a server that the group follows can start over at any time.
        self.loaded_position =
            if self.roster().source.is_none() { self.replication.position } else { Position::default() };
        self.loaded_slots = self.myself().slots.clone();
        self.slots.offers.clear();
        self.restart = Some(Restart {
            offset,
            since: now,
            next_request: now,
            next_warning: now + WRITABLE_DELAY_MS,
            declined: self.roster().removed.clone(),
            volunteer: None,
        });
        self.todo.update_state = true;
        self.finish(now);
    }

    /// The same if the announced offsets cannot rank them, so that every replica is asked: there are none, they are of an
    /// earlier config epoch, or they are the snapshot of a group.
    pub fn unranked_data_loaded(&mut self, now: u64) {
        self.nodes[self.me].has_unranked_data = true;
        self.snapshot_loaded(0, now);
    }

    /// The config epoch for a snapshot. Saving unranked data again must not make them pass for recent.
    pub fn epoch_of_data(&self) -> u64 {
        if self.myself().has_unranked_data { 0 } else { self.myself().config_epoch }
    }

    /// Called at a start, when a current append-only file was loaded. It `is_synced` if each write was on disk before it
    /// was acknowledged.
    pub fn log_loaded(&mut self, is_synced: bool, now: u64) {
        (self.in_sync.is_whole, self.in_sync.has_loaded_aof) = (Some(is_synced), true);
        self.slots.offers.retain(|_, _| is_synced);
        if self.myself().is_master() {
            self.overrule(None);
        }
        if !is_synced && self.holders_of_own_writes().iter().any(|holders| !holders.is_empty()) {
            // Any other replica may lack writes that the file has.
            self.snapshot_loaded(i64::MAX, now);
        }
    }

    /// Whether a replica may have newer data than this master, and must not synchronize with it yet.
    pub fn may_be_stale(&self) -> bool {
        self.restart.is_some()
    }

    fn has_just_started(&self, now: u64) -> bool {
        self.time_awake(now) < self.myself().created + WRITABLE_DELAY_MS
    }

    /// Whether `node` is running or has had no time to show it, and may be the replica that has such data.
    pub(crate) fn may_soon_take_over(&self, node: &Node, now: u64) -> bool {
        let is_running = if node.offset_received == 0 {
            self.has_just_started(now)
        } else {
            !node.is_unreachable() && self.can_be_asked(node, now)
        };
        is_running && self.restart.as_ref().is_some_and(|restart| !restart.declined.contains(&node.id))
    }

    /// Whether this node is such a master, or a synchronous replica that has not caught up since it lost data.
    pub fn may_lack_writes(&self) -> bool {
        let is_behind = self.myself().is_replica() && self.in_sync.is_whole != Some(true);
        self.may_be_stale() || is_behind && self.has_in_sync_set()
    }

    /// Whether other nodes are known as replicas of this one, or are in its in-sync set and may not have said so yet.
    pub fn has_replicas(&self) -> bool {
        !self.myself().replicas.is_empty() || self.myself().is_master() && self.has_in_sync_replicas()
    }

    /// Called at the end of each event.
    pub(crate) fn continue_restart(&mut self, now: u64) {
        let Some(mut restart) = self.restart.take() else { return };
        if self.myself().serves_slots() && self.awaits_replica(&mut restart, now) {
            self.restart = Some(restart);
        } else {
            self.nodes[self.me].has_unranked_data = false;
            if self.myself().serves_slots() {
                self.effects.push_back(Effect::ContinueAsMaster);
                self.overrule((!self.in_sync.has_loaded_aof).then_some(self.loaded_position));
            }
            self.todo.update_state = true;
        }
    }

    fn awaits_replica(&mut self, restart: &mut Restart, now: u64) -> bool {
        for holders in self.holders_of_own_writes() {
            let left = holders.difference(&restart.declined).filter_map(|id| self.nodes.find(*id));
            // A snapshot is no better for being that of an in-sync replica.
            let holds =
                |node: &NodeIndex| self.same_shard(*node, self.me) && !self.nodes[*node].has_only_snapshot();
            let left: Vec<NodeIndex> = left.filter(holds).collect();
            if !left.is_empty() {
                restart.since = now;
                self.ask_holder(&left, restart, now);
                return true;
            }
        }
        let replicas = || self.nodes.iter().filter(|(index, _)| self.is_bound_to_follow(*index));
        // This node may not have heard yet that its predecessor has become its replica.
        let mut mates = self.others().into_iter().filter(|node| self.same_shard(*node, self.me));
        let is_unheard = |node: &Node| !node.sibling && (node.offset_received == 0 || node.is_master());
        if self.has_just_started(now) && mates.any(|node| is_unheard(&self.nodes[node])) {
            return true;
        }
        // A snapshot without keys has the offset 0.
        let is_ahead = |node: &Node| node.offset.max(node.position.is_some().into()) > restart.offset;
        let best = replicas()
            .filter(|(_, node)| is_ahead(node) && !restart.declined.contains(&node.id))
            .filter(|(_, node)| self.can_be_asked(node, now) && !self.is_last_resort(node, now))
            .max_by(|(_, one), (_, other)| one.compare_data(other));
        let last_resort = replicas()
            .filter(|(_, node)| self.is_last_resort(node, now) && !restart.declined.contains(&node.id))
            .max_by_key(|(_, node)| (node.stored, node.offset));
        let [best, last_resort] = [best, last_resort].map(|replica| replica.map(|(index, _)| index));
        let is_settled = best.is_some_and(|best| !self.nodes[best].has_only_snapshot());
        if !is_settled
            && self.awaits_silent_replica(restart, self.time_to_restart(last_resort.is_some()), now)
        {
            return true;
        }
        let Some(best) = best.or(last_resort) else { return false };
        if let Some(label) = self.loading_rival(best, restart, now).map(Node::label) {
            self.await_replica(label, restart, now);
            return true;
        }
        if !self.reaches_majority() {
            restart.since = now;
        }
        // A vote that went to another replica binds its voter for two node timeouts.
        if now > restart.since + 2 * self.config.node_timeout + self.config.manual_failover_timeout {
            self.log_warning("No replica has taken over. Continuing as a primary with older data.".into());
            return false;
        }
        self.ask_to_take_over(best, restart, now);
        true
    }

    /// Whether `node` is a replica of this master, or becomes one when it hears of its promotion.
    fn is_bound_to_follow(&self, node: NodeIndex) -> bool {
        let head = self.nodes[node].master.unwrap_or(node);
        let is_replaced = self.same_shard(head, self.me) && self.nodes[head].slots.is_empty();
        node != self.me && (head == self.me || is_replaced)
    }

    /// Whether a replica is there and understands a request to take over.
    pub(crate) fn can_be_asked(&self, node: &Node, now: u64) -> bool {
        node.is_ringmaster && !node.sibling && now <= node.data_received + self.config.node_timeout
    }

    /// Whether a replica has only its files, and this master not even that, or unranked ones. Any other copy is better.
    fn is_last_resort(&self, node: &Node, now: u64) -> bool {
        let may_be_ahead = self.myself().has_unranked_data && node.offset > 0 && !self.has_in_sync_set();
        (self.myself().stored == Some(Stored::Nothing) || may_be_ahead && !self.config.is_group)
            && node.stored.is_some()
            && self.can_be_asked(node, now)
            && !node.flags.has(Flags::NOFAILOVER)
    }

    /// Whether `node` is a member of a group that has not read its files yet, so that its offset says nothing.
    fn is_loading_member(&self, node: &Node) -> bool {
        self.config.is_group && self.contribution_of(node).is_none()
    }

    /// A replica that is loading its files, and must have finished before `best` is asked.
    fn loading_rival(&self, best: NodeIndex, restart: &Restart, now: u64) -> Option<&Node> {
        if !self.config.is_group {
            return Some(&self.nodes[best]).filter(|node| node.stored == Some(Stored::Loading));
        }
        // Even a member that has kept running may have been cut off for long.
        let others = self.nodes().filter(|node| !node.is_myself() && !restart.declined.contains(&node.id));
        others
            .filter(|node| node.offset_received != 0 && self.can_be_asked(node, now))
            .find(|node| self.is_loading_member(node))
    }

    /// How long a replica may refuse connections and still be awaited for the sake of its files, ms. That depends on how likely
    /// it is to have any, and on whether this master `has_other_copy`.
    fn time_to_restart(&self, has_other_copy: bool) -> u64 {
        match () {
            () if self.has_group_restarted() => u64::MAX,
            () if has_other_copy || !self.has_found_nothing() || self.config.starts_empty => 0,
            // With save points, there may never have been a file.
            () if !self.config.has_aof => self.config.node_timeout,
            () => u64::MAX,
        }
    }

    /// Whether this master has no keys, and no file which shows that the shard had none.
    fn has_found_nothing(&self) -> bool {
        match self.config.is_group {
            true => self.replication.offset == 0 && self.loaded_position == Position::default(),
            false => self.myself().stored == Some(Stored::Nothing),
        }
    }

    /// Whether the other members of a group seem to have ended too: no majority has answered, or one has only its snapshot.
    fn has_group_restarted(&self) -> bool {
        let has_answered = |node: &Node| node.id == self.my_id() || node.offset_received != 0;
        self.config.is_group
            && (!self.most_masters(has_answered) || self.nodes().any(Node::has_only_snapshot))
    }

    /// Whether a node of this shard does not answer or does not tell its offset yet, and may have newer data.
    fn awaits_silent_replica(&mut self, restart: &mut Restart, time_to_restart: u64, now: u64) -> bool {
        let may_be_ahead = |index: NodeIndex, node: &Node| match node.offset_received {
            0 => restart.offset < i64::MAX,
            _ if !node.is_ringmaster || !self.is_bound_to_follow(index) => false,
            _ if self.is_last_resort(node, now) => false,
            // After a power cut, it takes seconds to notice that the rest of its snapshot will not come.
            _ if node.hides_offset => restart.offset < i64::MAX,
            _ if self.is_loading_member(node) => restart.offset < i64::MAX,
            _ => node.offset > restart.offset && !self.can_be_asked(node, now),
        };
        let mates = self.others().into_iter().filter(|node| self.same_shard(*node, self.me));
        let silent = mates.map(|index| (index, &self.nodes[index])).find(|(index, node)| {
            let is_out = node.sibling || node.flags.has(Flags::NOADDR) || restart.declined.contains(&node.id);
            let has_time = now.saturating_sub(node.probe.gone_since().unwrap_or(now)) < time_to_restart;
            let may_return =
                self.may_return_to_take_over(node) || has_time && self.may_restart_to_take_over(node);
            !is_out && may_be_ahead(*index, node) && may_return
        });
        let Some((_, silent)) = silent else { return false };
        probe::mark(if silent.hides_offset {
            Mark::RestartAwaitsLoadingReplica
        } else {
            Mark::RestartAwaitsSilentReplica
        });
        self.await_replica(silent.label(), restart, now);
        true
    }

    fn await_replica(&mut self, label: String, restart: &mut Restart, now: u64) {
        restart.since = now;
        if now >= restart.next_warning {
            restart.next_warning = now + WARN_MS;
            self.log_warning(format!(
                "Waiting for the replica {label}, because it may have newer data. If it is gone for good, {} it.",
                self.removal_command()
            ));
        }
    }

    fn removal_command(&self) -> &'static str {
        if self.config.is_group { "GROUP REMOVE" } else { "CLUSTER FORGET" }
    }

    /// Asks the best of the replicas that have all acknowledged writes, if one answers.
    fn ask_holder(&mut self, holders: &[NodeIndex], restart: &mut Restart, now: u64) {
        let answers =
            |node: &Node| node.offset_received != 0 && now <= node.data_received + self.config.node_timeout;
        let is_intact =
            |node: &Node| if self.config.is_group { node.is_intact() } else { node.stored.is_none() };
        let is_loaded = |node: &Node| !self.is_loading_member(node) && node.stored != Some(Stored::Loading);
        let nodes = || holders.iter().map(|holder| (*holder, &self.nodes[*holder]));
        // Of those that have restarted too, the best is known only when all have loaded their files.
        let unknown = nodes().find(|(_, node)| !answers(node) || !is_loaded(node)).map(|(holder, _)| holder);
        let best = nodes()
            .filter(|(_, node)| answers(node) && (unknown.is_none() || is_intact(node)))
            .max_by_key(|(_, node)| (is_intact(node), node.stored, node.offset))
            .map(|(holder, _)| holder);
        if let Some(best) = best {
            self.ask_to_take_over(best, restart, now);
        }
        if now >= restart.next_warning {
            restart.next_warning = now + WARN_MS;
            self.log_warning(format!(
                "Waiting for the in-sync replica {} to take over, because it may have acknowledged writes that were lost \
                 here. If it is gone for good, {} it.",
                self.nodes[best.or(unknown).unwrap_or(holders[0])].label(),
                self.removal_command()
            ));
        }
    }

    fn ask_to_take_over(&mut self, replica: NodeIndex, restart: &mut Restart, now: u64) {
        if now < restart.next_request {
            return;
        }
        restart.next_request = now + ASK_MS;
        let node = &self.nodes[replica];
        let is_holder = self.holders_of_own_writes().iter().any(|holders| holders.contains(&node.id));
        // Once it is in the set, it passes for having every write. An earlier version would not answer.
        let must_answer = self.is_excluded(replica, self.me)
            && !is_holder
            && restart.volunteer != Some(node.id)
            && node.revision >= revision::PROOFS;
        if self.is_excluded(replica, self.me) && !must_answer {
            // No member has anything better.
            self.propose(Some([self.nodes[replica].id].into()), now);
        }
        // The process may have ended between saving its set and sending it.
        self.show_set(replica, self.me);
        let has_no_aof = self.has_in_sync_set() && !self.in_sync.has_loaded_aof;
        // Its flag would be taken for `NO_AOF`.
        let stands_in = std::mem::take(&mut self.role_balance.stands_in);
        self.send_flagged_pong(
            &[replica],
            own_flag::STALE
                | (u8::from(has_no_aof) * own_flag::NO_AOF)
                | (u8::from(must_answer) * own_flag::NOT_YET),
            &[],
            now,
        );
        self.role_balance.stands_in = stands_in;
    }

    /// Whether a restarted `master` is right to take the data of this replica for newer.
    fn has_newer_data_than(&self, master: &Node, request: &Heartbeat) -> bool {
        let has_followed = self.replication.master_last_seen.max(self.had_data_at) != 0;
        // Any other replica has only writes from before the promotion. If it has restarted too, they may be of any age.
        let is_known = self.has_live_data || self.has_written_beyond(master, request);
        let may_be_newer = has_followed || is_known && master.has_unranked_data;
        self.replication.offset > 0 && may_be_newer && !self.is_behind_snapshot(request)
    }

    /// Whether this node has started as the master of all slots of its successor, with a later state of the same history.
    fn has_written_beyond(&self, successor: &Node, request: &Heartbeat) -> bool {
        let own = self.replication.position;
        let continues = |saved: &Position| own.generation == saved.generation && own.offset > saved.offset;
        own.generation != 0
            && !self.config.is_group
            && successor.slots.iter().all(|slot| self.loaded_slots.contains(slot))
            && request.extensions.iter().any(|it| matches!(it, Extension::Position(at) if continues(at)))
    }

    fn is_behind_snapshot(&self, request: &Heartbeat) -> bool {
        let own = self.replication.position;
        // Only a group never frees its backlog. Without one, the offset of a master can stand still while it writes.
        let outranks = |saved: Position| own.is_behind(saved) || own == saved && !self.config.is_group;
        let is_behind =
            request.extensions.iter().any(|it| matches!(it, Extension::Position(at) if outranks(*at)));
        if is_behind {
            probe::mark(Mark::ReplicaIsBehindSnapshot);
        }
        is_behind
    }

    /// Whether this replica has data, and its restarted `master` none or, in a group, an earlier snapshot.
    fn has_better_copy(&self, master: &Node, request: &Heartbeat) -> bool {
        if self.config.is_group {
            if let Some((own, saved)) = self.announced_position().zip(request.position()) {
                return own > saved;
            }
            // Only a process without data has the offset 0. But its snapshot may show that the keys were deleted.
            let were_deleted =
                || self.replication.position.generation != 0 && self.is_behind_snapshot(request);
            let has_copy = self.replication.offset > 0 || self.announced_position().is_some();
            return master.offset == 0 && has_copy && !were_deleted();
        }
        let is_only_copy = master.stored == Some(Stored::Nothing)
            && matches!(self.stored(), Some(Stored::Snapshot | Stored::Aof));
        if is_only_copy {
            probe::mark(Mark::OnlyReplicaHasFiles);
        }
        is_only_copy
    }

    /// Handles the request of `master`, which has restarted with older data.
    pub(crate) fn master_is_stale(&mut self, master: NodeIndex, flags: u8, request: &Heartbeat, now: u64) {
        // With the link up, either the request is outdated, or the loss of the link will be noticed before the next.
        if self.myself().master != Some(master) || self.replication.link_up || self.election.is_scheduled() {
            return;
        }
        let has_better_copy = self.has_better_copy(&self.nodes[master], request);
        let has_data = self.has_newer_data_than(&self.nodes[master], request) || has_better_copy;
        let is_better = flags & own_flag::NO_AOF != 0 && (self.in_sync.has_loaded_aof || has_better_copy)
            || self.has_better_log(&self.nodes[master]);
        if flags & own_flag::NOT_YET != 0 {
            let Some(is_whole) = self.in_sync.is_whole else { return };
            let is_newer = has_better_copy || (is_whole || is_better) && !self.is_behind_snapshot(request);
            let not_yet = u8::from(is_newer && self.is_willing()) * own_flag::NOT_YET;
            return self.send_flagged_pong(
                &[master],
                own_flag::DECLINES | own_flag::STALE | not_yet,
                &[],
                now,
            );
        }
        if is_better && !self.is_excluded(self.me, master) {
            // No copy is certain to be whole any more, and this is the better one.
            self.in_sync.is_whole = Some(true);
        }
        let has_data = match self.in_sync.is_whole {
            _ if !self.has_in_sync_set() => has_data,
            // The master is making it a member.
            Some(false) if is_better && self.is_willing() => return,
            Some(false) => false,
            Some(true) if self.is_willing() => true,
            // To decline would let the master overwrite acknowledged writes.
            Some(true) | None => return,
        };
        if has_data && self.is_willing() {
            if self.replication.master_last_seen == 0 {
                probe::mark(Mark::UnlinkedReplicaTakesOver);
            }
            self.log_notice("Starting a failover because my primary has restarted with older data.".into());
            self.start_forced_failover(now);
        } else {
            self.send_flagged_pong(&[master], own_flag::DECLINES | own_flag::STALE, &[], now);
        }
    }
}
