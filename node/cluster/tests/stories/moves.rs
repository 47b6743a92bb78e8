//! Slot migrations combined with other events.

use std::collections::BTreeSet;

use base::{NodeId, Slot};
use cluster::{Cluster, Config, Effect, Random, Save, SetSlot};

use crate::kit::{Net, config};

/// A master that imports a slot loses its last own slot. It must not become a replica, because the imported keys are
/// on no other node.
#[test]
fn a_master_that_imports_keeps_its_keys_when_its_last_slot_goes() {
    let mut net = Net::cluster(3, 0);
    let (a, c) = (net.id(0), net.id(2));
    let slots: Vec<Slot> = net.nodes[0].myself().slots.iter().collect();
    let open = net.nodes[2].myself().slots.iter().next().unwrap();
    net.ok(0, &format!("setslot {open} importing {c}"));
    net.with(1, |node, now| node.take_slots(&slots, a, now));
    net.advance(1000);
    assert!(net.nodes[0].myself().is_master() && net.nodes[0].myself().slots.is_empty());
    // Without an import in progress, it follows its slots.
    net.ok(0, &format!("setslot {open} stable"));
    let slots: Vec<Slot> = net.nodes[2].myself().slots.iter().collect();
    net.with(1, |node, now| node.take_slots(&slots, c, now));
    net.advance(1000);
    assert!(net.nodes[2].myself().is_replica());
}

/// This node knows that an owner stopped claiming a slot, but not which node took it. After a restart it must not
/// announce the old claim: with the owner's greater epoch, the new owner would give the slot back to a node that does
/// not claim it.
#[test]
fn a_restart_does_not_revive_a_claim() {
    let mut net = Net::cluster(3, 0);
    let (a, c) = (net.id(0), net.id(2));
    let slot = net.nodes[0].myself().slots.iter().next().unwrap();
    net.ok(0, &format!("setslot {slot} node {c}")); // Node `c` does not claim it yet.
    net.advance(1500);
    let named = |node: &Cluster| node.find_node(a).unwrap().slots.contains(slot);
    let observer = &net.nodes[1];
    assert!(named(observer), "clients are still redirected");
    let after = Cluster::load(&observer.nodes_conf(), config(1), Random::from_number(9), net.now).unwrap();
    assert!(!named(&after));
    assert_eq!(after.find_node(a).unwrap().slots.len() + 1, observer.find_node(a).unwrap().slots.len());
}

/// A failover takes all slots of a master except one, which moves to another shard. The master, now without slots,
/// must follow its successor, whichever change it learns of last.
#[test]
fn a_master_emptied_by_a_failover_and_a_move_follows_its_successor() {
    const OTHER_REPLICA: usize = 6;
    let mut net = Net::cluster(3, 4);
    let successor = net.id(3);
    let slots: Vec<Slot> = net.nodes[0].myself().slots.iter().collect();
    let last = &slots[slots.len() - 1..];
    let staying = Config { allow_replica_migration: false, ..config(0) };
    net.with(0, |node, now| node.set_config(staying, now));
    net.silent.extend([0, OTHER_REPLICA]);
    net.advance(12_000);
    assert!(net.nodes[3].myself().is_master());
    net.ok(3, &format!("DELSLOTS {}", last[0].number()));
    // It learns of its successor first, and then of the move of its last slot.
    net.silent = BTreeSet::from([1, 2, 4, 5, OTHER_REPLICA]);
    net.advance(1000);
    assert_eq!(net.nodes[0].myself().slots.iter().collect::<Vec<_>>(), last);
    let note = net.seen.iter().find_map(|(i, effect)| match effect {
        Effect::TellReplicas(note, slots) if *i == 0 => Some(note.text(slots)),
        _ => None,
    });
    net.with(OTHER_REPLICA, |node, now| node.apply_move_note(&note.unwrap_or_default(), now));
    net.with(1, |node, now| node.take_slots(last, successor, now));
    net.silent.clear();
    net.advance(6000);
    assert!(net.nodes[0].myself().is_replica());
    let master = net.nodes[0].myself().master.and_then(|master| net.nodes[0].node(master));
    assert_eq!(master.map(|node| node.id), Some(successor));
    // It has deleted the keys, and so has its replica. Their offsets must not let them pass for copies of the shard.
    assert!(has_deleted(&net, 0, slots[0]));
    for node in [0, OTHER_REPLICA] {
        let follows = net.seen.iter().filter_map(|(i, effect)| match effect {
            Effect::BecomeReplicaOf { full_sync, .. } if *i == node => Some(*full_sync),
            _ => None,
        });
        assert_eq!(Vec::from_iter(follows), [true], "{node}");
    }
}

/// Whether node `i` sees itself as the owner of `slot` and all other nodes agree.
pub fn is_served_by(net: &Net, slot: Slot, i: usize) -> bool {
    let id = net.id(i);
    net.nodes.iter().all(|node| node.find_node(id).is_some_and(|owner| owner.slots.contains(slot)))
}

/// Creates three masters, of which the third imports a slot from the first. Returns the slot and the IDs of both.
fn importing() -> (Net, Slot, NodeId, NodeId) {
    let mut net = Net::cluster(3, 0);
    let (a, c) = (net.id(0), net.id(2));
    let slot = net.nodes[0].myself().slots.iter().next().unwrap();
    net.ok(2, &format!("setslot {slot} importing {a}"));
    (net, slot, a, c)
}

/// The source finished a migration, but the target missed the end.
#[test]
fn a_missed_import_ends_when_all_have_been_asked() {
    let (mut net, slot, _, c) = importing();
    net.ok(0, &format!("setslot {slot} node {c}"));
    net.advance(4000);
    assert!(is_served_by(&net, slot, 2));
}

/// The target of a migration learns that the source no longer claims the slot, before it learns that another node
/// does.
#[test]
fn an_import_does_not_take_what_somebody_else_has() {
    let (mut net, slot, a, _) = importing();
    net.silent.insert(2);
    net.with(1, |node, now| node.take_slots(&[slot], a, now));
    net.advance(100);
    net.silent = BTreeSet::from([1]);
    net.advance(1500);
    assert!(net.nodes[2].importing_from(slot).is_some());
    net.silent.clear();
    net.advance(6000);
    assert!(is_served_by(&net, slot, 1));
    assert!(net.nodes[2].importing_from(slot).is_none());
}

/// The source of a migration takes a newer epoch than the target before it learns that the migration has ended. The
/// keys are on the target.
#[test]
fn a_slot_that_was_imported_is_not_lost_to_a_newer_epoch_of_its_source() {
    let (mut net, slot, a, c) = importing();
    net.ok(0, &format!("setslot {slot} migrating {c}"));
    net.silent.insert(0);
    net.ok(2, &format!("setslot {slot} node {c}"));
    net.command(0, "bumpepoch").unwrap();
    net.silent.clear();
    net.advance(4000);
    assert!(is_served_by(&net, slot, 2));
    // Later the slot is migrated back, and the node gives it up.
    net.ok(0, &format!("setslot {slot} importing {c}"));
    net.ok(2, &format!("setslot {slot} migrating {a}"));
    net.ok(0, &format!("setslot {slot} node {a}"));
    net.advance(4000);
    assert!(is_served_by(&net, slot, 0));
}

/// A promoted replica does not claim slots that its master had stopped claiming, while their new owner is not heard.
#[test]
fn a_successor_does_not_claim_what_its_master_gave_away() {
    let mut net = Net::cluster(5, 1);
    let c = net.id(2);
    let slot = net.nodes[0].myself().slots.iter().next().unwrap();
    net.ok(0, &format!("setslot {slot} node {c}")); // Node `c` does not claim it yet.
    net.advance(1500);
    net.silent.insert(2);
    net.ok(2, &format!("setslot {slot} node {c}"));
    net.kill(0);
    net.advance(20_000);
    assert!(net.nodes[5].myself().is_master());
    assert!(!net.nodes[5].myself().slots.contains(slot));
    net.silent.clear();
    net.advance(12_000);
    assert!(net.nodes[2].serves(slot) && !net.nodes[5].serves(slot));
}

/// A late SETSLOT assigns a slot to a former master, while the new master does not know yet that the former one is now
/// its replica.
#[test]
fn a_replica_is_not_left_with_a_slot() {
    let mut net = Net::cluster(3, 3);
    let (a, slot) = (net.id(0), net.nodes[0].myself().slots.iter().next().unwrap());
    net.command(1, "bumpepoch").unwrap(); // So that the takeover needs a newer epoch.
    net.advance(1500);
    net.silent.insert(0);
    net.ok(3, "failover takeover");
    net.advance(500);
    net.silent = BTreeSet::from([3]);
    net.advance(2000);
    assert!(net.nodes[0].myself().is_replica(), "it has heard from others");
    net.ok(3, &format!("setslot {slot} node {a}"));
    assert!(!net.nodes[3].myself().slots.contains(slot));
    net.silent.clear();
    net.advance(15_000);
    assert!(is_served_by(&net, slot, 3));
}

/// The first slot of node `i`.
pub fn first_slot(net: &Net, i: usize) -> [Slot; 1] {
    [net.nodes[i].myself().slots.iter().next().unwrap()]
}

/// Node `from` grants `slots` to node `to`, which claims them.
pub fn grant_and_take(net: &mut Net, slots: &[Slot], from: usize, to: usize) {
    let (giver, taker) = (net.id(from), net.id(to));
    net.with(from, |node, now| _ = node.grant_slots(slots, taker, now));
    net.with(to, |node, now| node.take_granted_slots(slots, giver, None, now));
}

pub fn has_deleted(net: &Net, i: usize, slot: Slot) -> bool {
    let deletes = |effect: &Effect| matches!(effect, Effect::DeleteKeys(slots) if slots.contains(&slot));
    net.seen.iter().any(|(node, effect)| *node == i && deletes(effect))
}

/// Each master claims a slot of its neighbour before it hears that its own has been claimed.
#[test]
fn slots_that_move_in_a_ring_stay_with_their_takers() {
    for count in [2, 3] {
        let mut net = Net::cluster(3, 0);
        let slots: Vec<_> = (0..count).map(|i| first_slot(&net, i)).collect();
        let ids: Vec<_> = (0..count).map(|i| net.id(i)).collect();
        for from in 0..count {
            net.nodes[from].grant_slots(&slots[from], ids[(from + 1) % count], net.now);
        }
        for from in 0..count {
            net.nodes[(from + 1) % count].take_granted_slots(&slots[from], ids[from], None, net.now);
        }
        net.advance(3000);
        for (from, [slot]) in slots.into_iter().enumerate() {
            let to = (from + 1) % count;
            assert!(is_served_by(&net, slot, to) && !has_deleted(&net, to, slot), "{from} of {count}");
        }
    }
}

/// The target does not defend the slot, as a Valkey node would not.
#[test]
fn a_new_epoch_does_not_cover_a_granted_slot() {
    let mut net = Net::cluster(3, 0);
    let (slot, a, c) = (first_slot(&net, 0), net.id(0), net.id(2));
    net.silent.insert(0);
    net.with(0, |node, now| _ = node.grant_slots(&slot, c, now));
    net.with(2, |node, now| node.take_slots(&slot, a, now));
    net.command(0, "bumpepoch").unwrap();
    let saved =
        Cluster::load(&net.nodes[0].nodes_conf(), config(0), Random::from_number(9), net.now).unwrap();
    assert!(!saved.serves(slot[0]), "a restart would renew the claim");
    net.silent.clear();
    net.advance(4000);
    assert!(is_served_by(&net, slot[0], 2) && !has_deleted(&net, 2, slot[0]));
}

/// The source takes its new epoch before it grants the slot, and the target learns of that after its own claim.
#[test]
fn a_granted_slot_is_not_lost_to_an_epoch_that_the_target_had_not_heard_of() {
    let mut net = Net::cluster(3, 0);
    let slot = first_slot(&net, 0);
    let other = first_slot(&net, 1);
    net.silent.insert(2);
    grant_and_take(&mut net, &other, 1, 0);
    let late = net.last_sent[&0].clone();
    grant_and_take(&mut net, &slot, 0, 2);
    net.deliver(0, 2, &late);
    net.silent.clear();
    net.advance(4000);
    assert!(is_served_by(&net, slot[0], 2) && !has_deleted(&net, 2, slot[0]));
}

#[test]
fn a_slot_is_passed_on_before_its_first_owner_hears_of_it() {
    let mut net = Net::cluster(3, 0);
    let slot = first_slot(&net, 0);
    net.silent.insert(0);
    grant_and_take(&mut net, &slot, 0, 2);
    grant_and_take(&mut net, &slot, 2, 1);
    net.with(0, |node, _| node.raise_current_epoch(100));
    net.command(0, "bumpepoch").unwrap();
    net.silent.clear();
    net.advance(4000);
    assert!(is_served_by(&net, slot[0], 1) && !has_deleted(&net, 1, slot[0]));
}

#[test]
fn a_slot_goes_back_at_once() {
    let mut net = Net::cluster(3, 0);
    let slot = first_slot(&net, 0);
    grant_and_take(&mut net, &slot, 0, 1);
    net.with(0, |node, now| node.end_grant(&slot, now));
    grant_and_take(&mut net, &slot, 1, 0);
    assert!(is_served_by(&net, slot[0], 0));
}

#[test]
fn a_granted_slot_that_nobody_takes_is_claimed_again() {
    let mut net = Net::cluster(3, 3);
    let (slot, c) = (first_slot(&net, 0), net.id(2));
    net.with(0, |node, now| _ = node.grant_slots(&slot, c, now));
    net.command(0, "bumpepoch").unwrap();
    net.advance(1500);
    net.with(0, |node, now| node.end_grant(&slot, now));
    net.kill(0);
    net.advance(12_000);
    assert!(net.nodes[3].serves(slot[0]));
}

/// Node 0 grants a slot to node 2, stops claiming it because of a new epoch, and dies.
fn source_dies_after_a_grant(replicas: usize) -> (Net, [Slot; 1]) {
    let mut net = Net::cluster(3, replicas);
    let (slot, c) = (first_slot(&net, 0), net.id(2));
    net.with(0, |node, now| _ = node.grant_slots(&slot, c, now));
    net.command(0, "bumpepoch").unwrap();
    net.advance(1500);
    net.kill(0);
    (net, slot)
}

/// Restarts node 0 with keys in `slots`.
fn restart_with_keys(net: &mut Net, slots: &[Slot]) {
    net.restart(0);
    net.with(0, |node, now| node.reconcile_keys(&slots.iter().copied().collect(), now));
}

#[test]
fn a_target_that_starts_with_keys_of_a_failed_import_leaves_the_slot_to_its_source() {
    let mut net = Net::cluster(3, 0);
    let (slot, a) = (first_slot(&net, 2), net.id(0));
    net.with(2, |node, now| _ = node.grant_slots(&slot, a, now));
    net.advance(1500);
    net.kill(0);
    restart_with_keys(&mut net, &slot);
    net.advance(25_000);
    assert!(net.nodes[2].serves(slot[0]) && !has_deleted(&net, 2, slot[0]) && has_deleted(&net, 0, slot[0]));
}

#[test]
fn a_successor_claims_a_granted_slot_that_nobody_took() {
    for restarts in [false, true] {
        let (mut net, [slot]) = source_dies_after_a_grant(3);
        if restarts {
            net.kill(3);
            net.restart(3);
        }
        net.advance(25_000);
        assert!(net.nodes[3].serves(slot) && !has_deleted(&net, 3, slot), "restarts: {restarts}");
        assert!(net.nodes[1..].iter().all(Cluster::is_ok));
    }
}

#[test]
fn a_slot_stays_in_doubt_when_its_source_is_forgotten() {
    let (mut net, [slot]) = source_dies_after_a_grant(3);
    net.advance(4000);
    assert!(net.nodes[3].myself().is_master() && !net.nodes[3].serves(slot));
    let source = net.id(0);
    (1..6).for_each(|i| net.ok(i, &format!("forget {source}")));
    net.advance(12_000);
    assert!(net.nodes[3].serves(slot));
}

#[test]
fn a_restarted_source_claims_a_granted_slot_that_nobody_took() {
    for has_keys in [false, true] {
        let (mut net, slot) = source_dies_after_a_grant(0);
        restart_with_keys(&mut net, if has_keys { &slot } else { &[] });
        net.advance(10_000);
        assert!(is_served_by(&net, slot[0], 0) && !has_deleted(&net, 0, slot[0]), "has keys: {has_keys}");
    }
}

/// The target took the slot, but is cut off for a long time. It does not defend the slot, as a Valkey node would not.
#[test]
fn a_slot_in_doubt_is_left_to_a_target_that_was_not_heard() {
    let (mut net, slot) = source_dies_after_a_grant(0);
    let a = net.id(0);
    net.silent.insert(2);
    net.with(2, |node, now| node.take_slots(&slot, a, now));
    restart_with_keys(&mut net, &slot);
    net.advance(20_000);
    assert!(!net.nodes[0].serves(slot[0]) && !has_deleted(&net, 0, slot[0]));
    net.silent.clear();
    net.advance(10_000);
    assert!(is_served_by(&net, slot[0], 2) && !has_deleted(&net, 2, slot[0]));
    assert!(has_deleted(&net, 0, slot[0]));
}

/// The source is told next, and gives the slot up. A target that forgot it in a power cut would leave it without an owner.
#[test]
fn the_end_of_an_import_is_synced_even_without_a_new_epoch() {
    let mut net = Net::cluster(2, 0);
    let (source, target) = (net.id(0), net.id(1));
    for slot in [1, 2] {
        net.ok(1, &format!("setslot {slot} importing {source}"));
        net.advance(1000);
        net.seen.clear();
        net.ok(1, &format!("setslot {slot} node {target}"));
        assert!(net.seen.contains(&(1, Effect::SaveConfig { save: Save::Durable })));
    }
}

/// The target may have taken the slot, and be down before anybody has heard of that.
#[test]
fn a_source_that_restarts_during_a_grant_serves_the_slot_only_when_it_has_heard_the_target() {
    let mut net = Net::cluster(3, 0);
    let (slot, c) = (first_slot(&net, 0), net.id(2));
    net.with(0, |node, now| _ = node.grant_slots(&slot, c, now));
    net.kill(0);
    net.silent.insert(2);
    restart_with_keys(&mut net, &slot);
    net.advance(12_000);
    assert!(!net.nodes[0].serves(slot[0]) && !has_deleted(&net, 0, slot[0]));
    net.silent.clear();
    net.advance(12_000);
    assert!(is_served_by(&net, slot[0], 0));
}

/// Node 1 has keys of a slot of node 0, and is killed before or after node 0 has asked for them.
#[test]
fn a_cancelled_import_stays_open_after_a_restart_until_its_keys_are_back() {
    for is_asked in [false, true] {
        let mut net = Net::cluster(3, 0);
        let (source, target) = (net.id(0), net.id(1));
        let slot = net.nodes[0].myself().slots.iter().next().unwrap();
        net.ok(1, &format!("setslot {slot} importing {source}"));
        net.ok(0, &format!("setslot {slot} migrating {target}"));
        net.with(1, |node, now| node.set_slot(slot, SetSlot::Stable, 1, false, now).unwrap());
        if is_asked {
            net.with(1, |node, now| node.report_keys(source, slot, true, now));
            net.with(0, |node, now| node.report_keys(target, slot, true, now));
        }
        net.kill(1);
        net.restart(1);
        assert!(net.nodes[1].importing_from(slot).is_some(), "{is_asked}");
        net.advance(3000);
        net.with(1, |node, now| node.report_keys(source, slot, false, now));
        assert!(!net.nodes[1].has_open_slots(), "{is_asked}");
    }
}

/// A source that was cut off has answered a repeated question with "may have keys", after the target had its answer.
#[test]
fn setslot_node_closes_a_slot_that_the_source_keeps_open_only_if_that_is_empty() {
    for keys in [0, 1] {
        let mut net = Net::cluster(3, 0);
        let (source, target, slot) = (net.id(0), net.id(1), first_slot(&net, 0)[0]);
        net.ok(1, &format!("setslot {slot} importing {source}"));
        net.ok(0, &format!("setslot {slot} migrating {target}"));
        net.with(0, |node, now| node.report_keys(target, slot, true, now));
        net.ok(1, &format!("setslot {slot} node {target}"));
        net.advance(100);
        assert!(net.nodes[0].importing_from(slot).is_some());
        net.with(0, |node, now| node.set_slot(slot, SetSlot::Node(target), keys, false, now).unwrap());
        assert_eq!(net.nodes[0].has_open_slots(), keys > 0);
    }
}

/// Packets on different connections can overtake each other.
#[test]
fn a_claim_of_the_source_that_arrives_after_its_later_packets_does_not_undo_a_move() {
    let (mut net, slot, _, c) = importing();
    net.mute.insert(0);
    net.with(0, |node, _| node.raise_current_epoch(100));
    net.command(0, "bumpepoch").unwrap();
    net.last_sent.clear();
    while !net.last_sent.contains_key(&0) {
        net.advance(50);
    }
    let late = net.last_sent[&0].clone();
    for i in [2, 0] {
        net.ok(i, &format!("setslot {slot} node {c}"));
    }
    net.mute.clear();
    net.advance(5000);
    net.deliver(0, 2, &late);
    net.advance(5000);
    assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot));
}
