//! Migrating and importing slots on a replica: first from its master's snapshot, later from SETSLOT in the replication
//! stream.
//!
//! The snapshot has them in the field `cluster-slot-states`, as in Valkey 8: `SLOT<NODE,` for each slot imported from
//! NODE, `SLOT>NODE,` for each slot migrating to NODE. A replica needs them because it continues the migrations if it
//! becomes the master. The successor of a Redis master, which sends neither, infers the imports from its keys.

use base::{NodeId, Slot};

use crate::effects::{Effect, Save};
use crate::node::{Flags, Node, NodeIndex};
use crate::slot_commands::SetSlot;
use crate::state::Cluster;

/// A migrating or importing slot.
struct Open {
    slot: Slot,
    importing: bool,
    other: NodeId,
}

impl Node {
    /// Whether its replicas get CLUSTER SETSLOT. Valkey began to send it with the version that has light headers.
    pub(crate) fn replicates_setslot(&self) -> bool {
        self.flags.has(Flags::LIGHT_HEADER)
    }
}

impl Cluster {
    /// The migrating and importing slots.
    pub fn open_slots(&self) -> impl Iterator<Item = Slot> {
        self.slots.importing.keys().chain(self.slots.migrating.keys()).copied()
    }

    /// The migrating and importing slots, in the format of the snapshot for a replica.
    pub fn open_slots_text(&self) -> String {
        let write =
            |(slot, other): (&Slot, &NodeIndex), sign| format!("{slot}{sign}{},", self.nodes[*other].id);
        let importing = self.slots.importing.iter().map(|open| write(open, '<'));
        importing.chain(self.slots.migrating.iter().map(|open| write(open, '>'))).collect()
    }

    /// Replaces the migrating and importing slots with those from the master's snapshot.
    ///
    /// # Errors
    /// The text is malformed. The error describes the problem as part of a sentence. Nothing is changed then.
    pub fn load_open_slots(&mut self, text: &str, now: u64) -> Result<(), String> {
        let entries = text.split_terminator(',').map(parse);
        let entries: Vec<Open> = entries.collect::<Result<_, _>>()?;
        let is_open = |open: &Open| open.importing || !self.has_left_shard(open.slot);
        let entries: Vec<Open> = entries.into_iter().filter(is_open).collect();
        self.slots.close_all();
        for Open { slot, importing, other } in entries {
            let Some(other) = self.nodes.find(other).or_else(|| self.add_unknown_node(other, now)) else {
                continue;
            };
            let moves = if importing { &mut self.slots.importing } else { &mut self.slots.migrating };
            moves.insert(slot, other);
        }
        self.todo.request_save(Save::Soon);
        self.finish(now);
        Ok(())
    }

    /// Called after a promotion. If the old master did not replicate SETSLOT, imports the slots of other shards in `with_keys`.
    pub fn resume_unannounced_imports(&mut self, with_keys: impl Iterator<Item = Slot>, now: u64) {
        let copies = std::mem::take(&mut self.slots.copies);
        if self.predecessor.and_then(|(id, _)| self.find_node(id)).is_none_or(Node::replicates_setslot) {
            return;
        }
        for slot in with_keys.filter(|slot| !copies.contains(*slot)) {
            let Some(owner) = self.slots.owner(slot).filter(|_| self.has_left_shard(slot)) else { continue };
            self.log_warning(format!(
                "My old primary was importing slot {slot} from node {}. redis-cli --cluster fix finishes that.",
                self.nodes[owner].label()
            ));
            self.import_in_shard(slot, owner);
        }
        self.finish(now);
    }

    /// Opens an import of `slot` here and on the replicas.
    pub(crate) fn import_in_shard(&mut self, slot: Slot, source: NodeIndex) {
        self.slots.importing.insert(slot, source);
        self.effects.push_back(Effect::ReplicateSetSlot(slot, SetSlot::Importing(self.nodes[source].id)));
        self.save_later(true);
    }

    /// Whether another shard has `slot`. A replica may hear that on the bus before its master's stream begins the migration.
    pub(crate) fn has_left_shard(&self, slot: Slot) -> bool {
        self.is_elsewhere(slot) && !self.is_offered(slot)
    }

    /// Whether the known owner of `slot` is in another shard.
    pub(crate) fn is_elsewhere(&self, slot: Slot) -> bool {
        self.slots.owner(slot).is_some_and(|owner| !self.same_shard(owner, self.me))
    }

    /// Adds a node of which only the ID is known. Its address follows by gossip.
    pub(crate) fn add_unknown_node(&mut self, id: NodeId, now: u64) -> Option<NodeIndex> {
        let shard = self.random.node_id();
        self.nodes.insert(Node::new(id, shard, Flags::NOADDR, now))
    }
}

fn parse(entry: &str) -> Result<Open, String> {
    let bad = || format!("'{entry}' is not a valid migrating or importing slot");
    let at = entry.find(['<', '>']).ok_or_else(bad)?;
    let slot = entry[..at].parse().ok().and_then(Slot::new).ok_or_else(bad)?;
    let other = entry[at + 1..].parse().map_err(|_| bad())?;
    Ok(Open { slot, importing: entry[at..].starts_with('<'), other })
}
