//! Which slots the files of a core hold, while slots change cores.
//!
//! The RDB files of a save are of one moment, at which each core states its [`Claim`]. A slot whose keys are being copied
//! belongs to its source, until its target serves it. MIGRATE splits a slot: the source holds it, and the target has a part.
//!
//! Append-only files need less: the new owner logs a copy of the keys before it claims their slots, and the old one deletes
//! them afterwards. So an AOF is right about the slots of its core.

use base::Slot;
use base::probe::{self, Mark};
use cluster::{Cluster, Owner, SlotSet};
use recovery::dumps::Holding;

use crate::core::Core;
use crate::keyspace::Data;

/// What a core has of each slot, as far as it knows.
#[derive(Debug, Clone, Default)]
pub struct Claim {
    pub is_master: bool,
    /// Its config epoch, or that of its master.
    epoch: u64,
    /// The slots that it serves, or its master does.
    pub slots: SlotSet,
    /// Those of its own that it is giving away.
    leaving: SlotSet,
    /// The slots in doubt of which it has keys. They may move to a sibling before the next save.
    doubted: SlotSet,
    /// The slots of which MIGRATE is bringing keys.
    pub parts: SlotSet,
    /// The slots of which it has an incomplete copy.
    pub arriving: SlotSet,
    /// The slots that a sibling serves by now, and may have changed.
    pub taken: SlotSet,
}

impl Claim {
    /// What a file with this `stamp` says about these keys.
    pub fn holding(&self, stamp: u64) -> Holding {
        Holding { stamp, slots: self.slots.clone(), parts: self.parts.clone(), commit: Vec::new() }
    }
}

/// Leaves each slot to one of the masters that serve it. The source of a move hears of its end later than the target, and so
/// do the replicas of the source.
pub fn resolve_claims(claims: &mut [Claim]) {
    let (mut seen, mut contested) = (SlotSet::default(), SlotSet::default());
    for slot in claims.iter().filter(|claim| claim.is_master).flat_map(|claim| claim.slots.iter()) {
        if seen.contains(slot) {
            contested.insert(slot);
        }
        seen.insert(slot);
    }
    for slot in contested.iter() {
        probe::mark(Mark::SaveFindsSlotTwice);
        let mut rivals: Vec<&mut Claim> =
            claims.iter_mut().filter(|claim| claim.is_master && claim.slots.contains(slot)).collect();
        rivals.sort_by_key(|claim| (!claim.leaving.contains(slot), claim.epoch));
        for loser in rivals.into_iter().rev().skip(1) {
            loser.slots.remove(slot);
            loser.taken.insert(slot);
        }
    }
    for Claim { slots, doubted, .. } in claims.iter_mut() {
        doubted.iter().filter(|slot| !seen.contains(*slot)).for_each(|slot| _ = slots.insert(slot));
    }
    // A replica lags behind a master of its process, unless its own master has taken the slot from that one.
    let (masters, replicas): (Vec<_>, Vec<_>) = claims.iter_mut().partition(|claim| claim.is_master);
    for replica in replicas {
        for master in &masters {
            let is_ahead = |slot: &Slot| master.leaving.contains(*slot) && replica.epoch > master.epoch;
            let lagging = master.slots.iter().filter(|slot| replica.slots.contains(*slot) && !is_ahead(slot));
            for slot in Vec::from_iter(lagging) {
                probe::mark(Mark::SaveFindsSlotTwice);
                replica.slots.remove(slot);
            }
        }
    }
}

/// What this core has now.
pub fn claim_of(Core { cluster, migration, data, .. }: &Core) -> Claim {
    let (myself, arriving) = (cluster.myself(), SlotSet::from_iter(migration.importing_slots()));
    let is_kept = |slot: &Slot| has_keys_in(data, *slot) && !arriving.contains(*slot);
    let is_leaving = |slot: &Slot| migration.is_exporting(*slot) || cluster.migrating_to(*slot).is_some();
    let mut parts = SlotSet::default();
    if cluster.has_open_slots() && myself.is_master() {
        parts = Slot::all()
            .filter(|slot| cluster.importing_from(*slot).is_some() && !myself.slots.contains(*slot))
            .collect();
    }
    Claim {
        is_master: myself.is_master(),
        epoch: cluster.shard_epoch(),
        slots: cluster.shard_slots().iter().filter(|slot| !arriving.contains(*slot)).collect(),
        leaving: myself.slots.iter().filter(is_leaving).collect(),
        doubted: cluster.slots_in_doubt().into_iter().filter(is_kept).collect(),
        parts,
        arriving,
        taken: SlotSet::default(),
    }
}

/// Whether any database has keys in `slot`.
pub fn has_keys_in(data: &Data, slot: Slot) -> bool {
    data.keys().total_in_slot(slot) > 0
}

/// The slots of other nodes in which this master has keys that it does not import.
pub fn foreign_slots(core: &Core) -> SlotSet {
    let cluster = &core.cluster;
    let is_arriving = |slot| cluster.importing_from(slot).is_some() || cluster.is_offered(slot);
    let is_foreign = |slot| cluster.is_foreign(slot) && !is_arriving(slot);
    let slots = core.data.keys().all_slots_with_keys().filter(|slot| is_foreign(*slot));
    if cluster.myself().is_master() { slots.collect() } else { SlotSet::default() }
}

/// Whether this core or a sibling owns `slot`.
pub fn is_in_process(cluster: &Cluster, slot: Slot) -> bool {
    match cluster.owner(slot) {
        Owner::Me => true,
        Owner::Node(owner) => cluster.node(owner).is_some_and(|owner| owner.sibling),
        Owner::None => false,
    }
}

/// Call this before claiming slots whose keys were copied here. Those `from_sibling` are in the last save of the process.
pub fn store_imported_slots(core: &mut Core, from_sibling: bool) {
    core.data.add_dirty(1);
    if !from_sibling && !core.aof.is_in_force() && !core.env.config().persistence.save.is_empty() {
        core.saves.schedule();
    }
}

/// Syncs the AOF, because the source of an import deletes its keys after the claim. Returns whether it has them all.
pub fn sync_imported_keys(core: &mut Core) -> bool {
    core.aof.finish();
    !core.aof.has_error()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_that_two_cores_serve_goes_to_the_one_that_has_taken_it() {
        let slots: SlotSet = Slot::all().take(1).collect();
        let claim = |epoch, is_leaving| Claim {
            is_master: true,
            epoch,
            slots: slots.clone(),
            leaving: if is_leaving { slots.clone() } else { SlotSet::default() },
            ..Claim::default()
        };
        for (mut claims, winner) in
            [([claim(9, true), claim(2, false)], 1), ([claim(9, true), claim(2, true)], 0)]
        {
            resolve_claims(&mut claims);
            assert_eq!((&claims[winner].slots, &claims[1 - winner].taken), (&slots, &slots));
            assert!(claims[1 - winner].slots.is_empty());
        }
    }

    #[test]
    fn a_replica_holds_the_slot_of_a_master_of_its_process_only_if_its_own_master_has_taken_it() {
        let slots = |range: std::ops::Range<u16>| -> SlotSet { range.filter_map(Slot::new).collect() };
        let (all, leaving) = (slots(0..2), slots(1..2));
        let master = Claim { is_master: true, epoch: 5, slots: all.clone(), leaving, ..Claim::default() };
        for (epoch, held) in [(4, 2..3), (5, 2..3), (6, 1..3)] {
            let mut claims = [master.clone(), Claim { epoch, slots: slots(0..3), ..Claim::default() }];
            resolve_claims(&mut claims);
            assert!(claims[1].taken.is_empty(), "it keeps what its master has sent");
            assert_eq!(claims.map(|claim| claim.slots), [all.clone(), slots(held)], "epoch {epoch}");
        }
    }
}
