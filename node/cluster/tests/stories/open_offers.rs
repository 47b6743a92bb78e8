//! The source of a move does not write again while a node of the target's shard could still take the slot.

use base::Slot;
use cluster::{Cluster, Config, MoveNote, SetSlot};

use crate::kit::{Net, config};
use crate::moves::{first_slot, has_deleted, is_served_by};
use crate::moves_and_failovers::{SOURCE_REPLICA, TARGET_REPLICA, prepared, tell};
use crate::siblings::process;

const BYSTANDER: usize = 4;

/// The target has died before its claim. All nodes hear each other, except its successor and one more.
fn granted() -> (Net, Slot) {
    let (mut net, slot) = prepared();
    let target = net.id(2);
    net.apart.insert([TARGET_REPLICA, BYSTANDER]);
    net.advance(3000);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.kill(2);
    (net, slot)
}

#[test]
fn a_grant_lasts_while_the_successor_of_the_target_waits_for_another_node() {
    let (mut net, slot) = granted();
    net.advance(30_000);
    assert!(net.nodes[TARGET_REPLICA].myself().is_master() && net.nodes[TARGET_REPLICA].is_offered(slot));
    assert!(net.nodes[0].is_granted(slot));
    net.apart.clear();
    net.advance(5000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot) && !net.nodes[0].serves(slot));
}

#[test]
fn so_does_the_doubt_of_the_successor_of_the_source() {
    let (mut net, slot) = granted();
    net.advance(3000);
    assert!(net.nodes[TARGET_REPLICA].myself().is_master());
    net.kill(0);
    net.advance(30_000);
    assert!(net.nodes[SOURCE_REPLICA].myself().is_master() && !net.nodes[SOURCE_REPLICA].serves(slot));
    net.apart.clear();
    net.advance(5000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot) && !net.nodes[SOURCE_REPLICA].serves(slot));
}

#[test]
fn the_source_resumes_when_the_offer_has_been_dropped() {
    let (mut net, slot) = prepared();
    let target = net.id(2);
    net.apart.insert([TARGET_REPLICA, BYSTANDER]);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.advance(30_000);
    assert!(net.nodes[0].is_granted(slot));
    net.apart.clear();
    tell(&mut net, TARGET_REPLICA, MoveNote::Dropped, slot);
    net.advance(5000);
    assert!(!net.nodes[0].is_granted(slot) && is_served_by(&net, slot, 0));
}

#[test]
fn a_grant_that_a_sibling_has_declined_must_lapse_if_that_has_a_replica() {
    for has_replica in [false, true] {
        let mut net = process(2, 1);
        let (slot, target) = (first_slot(&net, 0), net.id(1));
        net.ok(2, "meet 127.0.0.1 7000");
        net.advance(5000);
        if has_replica {
            net.ok(2, &format!("replicate {target}"));
            net.advance(2000);
        }
        assert!(net.nodes.iter().all(Cluster::is_ok));
        net.with(0, |node, now| assert!(!node.grant_slots(&slot, target, now)));
        net.with(0, |node, now| assert_eq!(node.grant_declined(slot[0], now), has_replica));
        assert_eq!(net.nodes[0].is_granted_until_lapse(slot[0]), has_replica);
    }
}

#[test]
fn a_replica_that_restarts_with_the_keys_of_a_migrate_imports_their_slot_again() {
    for is_promoted in [true, false] {
        let mut net = Net::cluster(5, 5);
        let ([slot], source, target) = (first_slot(&net, 0), net.id(0), net.id(2));
        let config = Config { syncs_set_slot: true, ..config(TARGET_REPLICA) };
        net.with(TARGET_REPLICA, |node, now| {
            node.set_config(config, now);
            node.set_slot(slot, SetSlot::Importing(source), 0, true, now).unwrap();
            node.set_slot(slot, SetSlot::Node(target), 0, true, now).unwrap();
        });
        // The source still claims the slot, and with a greater epoch.
        net.command(0, "bumpepoch").unwrap();
        net.kill(TARGET_REPLICA);
        net.restart(TARGET_REPLICA);
        net.with(TARGET_REPLICA, |node, now| node.log_loaded(true, now));
        net.advance(500);
        if is_promoted {
            net.kill(2);
        }
        net.advance(20_000);
        let node = &net.nodes[TARGET_REPLICA];
        assert_eq!((node.myself().is_master(), node.importing_from(slot).is_some()), (is_promoted, true));
        assert!(!has_deleted(&net, TARGET_REPLICA, slot));
    }
}
