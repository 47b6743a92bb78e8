//! Commands that assign slots manually: ADDSLOTS, DELSLOTS, their RANGE forms, FLUSHSLOTS and SETSLOT.

use std::fmt;

use base::{NodeId, Slot};

use crate::command_error::CommandError;
use crate::imports::Import;
use crate::move_notes::MoveNote;
use crate::node::NodeIndex;
use crate::slot_set::SlotSet;
use crate::slots::Owner;
use crate::state::Cluster;

/// The action of CLUSTER SETSLOT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetSlot {
    /// MIGRATING: this node migrates the slot to the given node.
    Migrating(NodeId),
    /// IMPORTING: this node imports the slot from the given node.
    Importing(NodeId),
    /// STABLE: cancels the migration or import.
    Stable,
    /// NODE: assigns the slot to the given node.
    Node(NodeId),
}

impl fmt::Display for SetSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SetSlot::Migrating(id) => write!(f, "MIGRATING {id}"),
            SetSlot::Importing(id) => write!(f, "IMPORTING {id}"),
            SetSlot::Stable => f.write_str("STABLE"),
            SetSlot::Node(id) => write!(f, "NODE {id}"),
        }
    }
}

impl Cluster {
    /// ADDSLOTS and ADDSLOTSRANGE: assigns the slots to this node, either all or none.
    ///
    /// # Errors
    /// A slot has an owner or is given twice, or the start of a range is greater than its end.
    pub fn add_slots(&mut self, ranges: &[(Slot, Slot)], now: u64) -> Result<(), CommandError> {
        let free = |cluster: &Cluster, slot| match cluster.owner(slot) {
            Owner::None => Ok(()),
            _ => Err(CommandError::SlotBusy(slot)),
        };
        for slot in self.checked_slots(ranges, free)?.iter() {
            self.slots.importing.remove(&slot);
            self.slots.bind(&mut self.nodes, slot, self.me);
            self.collect_if_split(slot);
        }
        self.slots_changed(now);
        Ok(())
    }

    /// DELSLOTS and DELSLOTSRANGE: removes the owners of the slots, either of all or of none.
    ///
    /// # Errors
    /// A slot has no owner or is given twice, or the start of a range is greater than its end.
    pub fn del_slots(&mut self, ranges: &[(Slot, Slot)], now: u64) -> Result<(), CommandError> {
        let bound = |cluster: &Cluster, slot| match cluster.owner(slot) {
            Owner::None => Err(CommandError::SlotUnassigned(slot)),
            _ => Ok(()),
        };
        for slot in self.checked_slots(ranges, bound)?.iter() {
            self.slots.importing.remove(&slot);
            self.slots.unbind(&mut self.nodes, slot);
        }
        self.slots_changed(now);
        Ok(())
    }

    fn checked_slots(
        &self,
        ranges: &[(Slot, Slot)],
        check: impl Fn(&Cluster, Slot) -> Result<(), CommandError>,
    ) -> Result<SlotSet, CommandError> {
        let mut named = SlotSet::default();
        for &(first, last) in ranges {
            if first > last {
                return Err(CommandError::BadRange(first, last));
            }
            for slot in (first.number()..=last.number()).filter_map(Slot::new) {
                check(self, slot)?;
                if !named.insert(slot) {
                    return Err(CommandError::SlotRepeated(slot));
                }
            }
        }
        Ok(named)
    }

    /// FLUSHSLOTS: unassigns all slots of this node.
    ///
    /// # Errors
    /// This node still has keys.
    pub fn flush_slots(&mut self, has_keys: bool, now: u64) -> Result<(), CommandError> {
        if has_keys {
            return Err(CommandError::FlushSlotsWithKeys);
        }
        self.slots.unbind_all(&mut self.nodes, self.me);
        self.slots_changed(now);
        Ok(())
    }

    fn slots_changed(&mut self, now: u64) {
        self.todo.update_state = true;
        self.save_later(false);
        self.finish(now);
    }

    /// Checks a SETSLOT without running it. A master needs this because it replicates the command to its replicas
    /// before it runs it.
    ///
    /// # Errors
    /// The same as in Redis; see [`CommandError`]. `from_master` means that the command came from the master.
    pub fn check_set_slot(
        &self,
        slot: Slot,
        action: SetSlot,
        keys_in_slot: u64,
        from_master: bool,
    ) -> Result<(), CommandError> {
        if self.myself().is_replica() && !from_master {
            return Err(CommandError::SetSlotOnReplica);
        }
        let mine = self.owner(slot) == Owner::Me;
        match action {
            SetSlot::Migrating(_) if self.myself().is_master() && !mine => {
                return Err(CommandError::NotTheOwner(slot));
            }
            SetSlot::Importing(_) if mine => return Err(CommandError::AlreadyTheOwner(slot)),
            _ => {}
        }
        let other = match action {
            SetSlot::Stable => return Ok(()),
            SetSlot::Migrating(id) | SetSlot::Importing(id) => {
                self.nodes.find(id).ok_or_else(|| CommandError::DontKnowNode(id.to_string()))?
            }
            SetSlot::Node(id) => {
                self.nodes.find(id).ok_or_else(|| CommandError::UnknownNode(id.to_string()))?
            }
        };
        if other == self.me && !matches!(action, SetSlot::Node(_)) {
            return Err(CommandError::TargetIsMyself);
        }
        if self.nodes[other].is_replica() {
            return Err(CommandError::TargetNotAMaster);
        }
        // Either may become the replica of the other at any time, and lose its part of the keys.
        if !matches!(action, SetSlot::Node(_)) && !from_master && self.same_shard(other, self.me) {
            return Err(CommandError::TargetInMyShard);
        }
        // When this node loses its last slot, it becomes a replica of the newer master and drops the imported keys.
        // A Redis node does not count, because it keeps its shard ID after CLUSTER RESET.
        let is_replaced = || self.newer_master().is_some_and(|master| self.nodes[master].may_be_ringmaster());
        if matches!(action, SetSlot::Importing(_)) && !from_master && is_replaced() {
            return Err(CommandError::Replaced);
        }
        if matches!(action, SetSlot::Node(_)) && mine && other != self.me && keys_in_slot > 0 {
            return Err(CommandError::SlotHasKeys(slot));
        }
        if matches!(action, SetSlot::Node(_))
            && other == self.me
            && self.config.synchronous
            && self.is_behind_on(slot)
        {
            return Err(CommandError::SourceUnheard(slot));
        }
        Ok(())
    }

    /// CLUSTER SETSLOT.
    ///
    /// # Errors
    /// Those of [`Cluster::check_set_slot`].
    pub fn set_slot(
        &mut self,
        slot: Slot,
        action: SetSlot,
        keys_in_slot: u64,
        from_master: bool,
        now: u64,
    ) -> Result<(), CommandError> {
        let action = if from_master { self.as_of_now(slot, action) } else { action };
        self.check_set_slot(slot, action, keys_in_slot, from_master)?;
        self.drop_offer_if_outdated(slot, action);
        if action == SetSlot::Node(self.my_id()) && self.serves(slot) && self.is_collected(slot) {
            // The operator gives up the keys that the other node has.
            self.close_slot_in_shard(slot);
        }
        let is_given_away = matches!(action, SetSlot::Node(id) if id != self.my_id()) && !from_master;
        if self.slots.kept_open.remove(slot) && is_given_away && keys_in_slot == 0 {
            // An owner that does not collect the keys would never ask for them again.
            self.close_slot_in_shard(slot);
        }
        // A SETSLOT NODE may be waiting to hear of the source's keys.
        if !matches!(action, SetSlot::Importing(_)) || self.importing_from(slot).is_none() {
            self.slots.splits.remove(&slot);
        }
        let find = |cluster: &Cluster, id| cluster.nodes.find(id).expect("checked above");
        match action {
            SetSlot::Migrating(id) => {
                let to = find(self, id);
                self.log_notice(format!("Migrating slot {slot} to node {}", self.nodes[to].label()));
                if self.slots.migrating.insert(slot, to).is_none() {
                    self.slots.interrupted.remove(slot);
                }
                self.slots.collectors.remove(&slot);
                self.slots.recent_imports.remove(&slot);
            }
            SetSlot::Importing(id) => {
                let from = find(self, id);
                self.log_notice(format!("Importing slot {slot} from node {}", self.nodes[from].label()));
                self.slots.importing.insert(slot, from);
                self.slots.interrupted.remove(slot);
                if from_master {
                    // The master has lost the slot, and has ended any migration of it without a command.
                    self.slots.migrating.remove(&slot);
                }
            }
            SetSlot::Stable => match self.other_holder(slot, keys_in_slot) {
                Some(other) => self.cancel_split_move(slot, other),
                None => self.close_slot(slot),
            },
            SetSlot::Node(id) if self.awaits_claim_of_master(slot, id) => {}
            SetSlot::Node(id) => {
                let owner = find(self, id);
                self.assign_slot(slot, owner, keys_in_slot, now);
            }
        }
        // Keys leave a migrating slot, so a node that forgot the migration could not find them, however long they had been in
        // its AOF. The other steps can be repeated, and resharding sends too many to wait for an fsync of each.
        let opens = matches!(action, SetSlot::Migrating(_) | SetSlot::Importing(_));
        self.save_later(self.config.syncs_set_slot || opens && self.config.has_aof);
        self.slots_changed(now);
        Ok(())
    }

    /// Ends the migration or the import of `slot`.
    pub(crate) fn close_slot(&mut self, slot: Slot) {
        self.log_notice(format!("Marking slot {slot} stable"));
        self.slots.importing.remove(&slot);
        self.slots.migrating.remove(&slot);
        self.slots.splits.remove(&slot);
    }

    /// What a SETSLOT of the master amounts to on this replica, which may have heard on the bus what has happened since.
    /// The master ends a migration without a command when the target claims the slot.
    fn as_of_now(&self, slot: Slot, action: SetSlot) -> SetSlot {
        let is_former_master = |id| {
            let node = self.find_node(id).filter(|node| node.shard_id == self.myself().shard_id);
            node.is_some_and(|node| !node.is_voter())
        };
        match action {
            SetSlot::Migrating(_) if self.has_left_shard(slot) => SetSlot::Stable,
            SetSlot::Node(id) if is_former_master(id) => SetSlot::Node(self.nodes[self.my_master()].id),
            action => action,
        }
    }

    /// Whether this replica keeps importing `slot` until it hears the claim of its master, the node `id`, which may fail before
    /// it runs SETSLOT NODE. With a Valkey master there is no [offer](crate::offers) to show that this node has the keys.
    fn awaits_claim_of_master(&self, slot: Slot, id: NodeId) -> bool {
        let master = self.myself().master.map(|master| &self.nodes[master]);
        master.is_some_and(|master| master.id == id && !master.is_ringmaster)
            && self.importing_from(slot).is_some()
    }

    /// SETSLOT NODE: finishes a migration, on the source or the target.
    fn assign_slot(&mut self, slot: Slot, owner: NodeIndex, keys_in_slot: u64, now: u64) {
        let (label, shard) = (self.nodes[owner].label(), self.nodes[owner].shard_id);
        self.log_notice(format!("Assigning slot {slot} to node {label} in shard {shard}"));
        if keys_in_slot == 0 {
            self.slots.migrating.remove(&slot);
        }
        let my_master = self.my_master();
        // This node may not have heard yet that the source got the slot.
        let giver = self.slots.owner(slot).filter(|giver| *giver != my_master);
        let giver = giver
            .map(|known| self.importing_from(slot).filter(|source| *source != my_master).unwrap_or(known));
        let was_mine = self.slots.owner(slot) == Some(my_master);
        // A tool may repeat the command. The import must then still hold against a late claim of the source.
        let import = self.slots.recent_imports.remove_entry(&slot).filter(|_| owner == my_master);
        self.slots.rebind(&mut self.nodes, slot, owner);
        self.slots.recent_imports.extend(import);
        let emptied = was_mine && self.nodes[my_master].slots.is_empty() && owner != my_master;
        if emptied && self.may_follow_slots(owner) {
            self.log_notice(format!(
                "Lost my last slot during slot migration. Reconfiguring myself as a replica of {label} in shard {shard}"
            ));
            if owner != self.me {
                self.become_replica_of(owner, true);
            }
        } else if emptied && self.myself().is_master() {
            self.log_notice(format!(
                "My last slot was migrated to node {label} in shard {shard}. I am now an empty primary."
            ));
        }
        if owner == self.my_master() && self.slots.importing.remove(&slot).is_some() {
            if let Some(giver) = giver {
                self.slots.recent_imports.insert(slot, Import::new(giver, now));
                self.note_offer(slot, giver, true, now);
                // The source is told next. If this node forgot the slot then, each would redirect to the other for ever.
                // Siblings settle that when they start.
                self.save_later(!self.nodes[giver].sibling);
            }
            if owner == self.me {
                self.tell_replicas(MoveNote::Taken, [slot]);
                // With a new epoch, the other nodes accept the new owner instead of the old one. But that epoch would also
                // take all slots from a successor, so a replaced master relies on the source to give the slot up.
                if !self.may_lose_slots_to_successor() && self.bump_epoch() {
                    self.log_notice(format!("ConfigEpoch updated after importing slot {slot}"));
                }
                self.broadcast_pong(now);
            }
        }
    }
}
