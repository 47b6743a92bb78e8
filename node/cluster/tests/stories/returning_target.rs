//! The target of a move is replaced before anybody has heard its claim, and returns with it.

use base::Slot;
use cluster::Stored;

use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::{TARGET_REPLICA, prepared};

const TARGET: usize = 2;
/// While this node is silent, the successor does not take the slot.
const BYSTANDER: usize = 4;

fn replaced() -> (Net, Slot) {
    let (mut net, slot) = prepared();
    // The election then has a greater epoch than the claim.
    net.silent = [TARGET, BYSTANDER, BYSTANDER + 5].into();
    net.with(TARGET_REPLICA, |node, _| node.raise_current_epoch(100));
    grant_and_take(&mut net, &[slot], 0, TARGET);
    net.advance(4000);
    assert!(net.nodes[TARGET_REPLICA].myself().is_master() && !net.nodes[TARGET_REPLICA].serves(slot));
    for node in &mut net.nodes {
        let config = cluster::Config { require_full_coverage: false, ..node.config().clone() };
        node.set_config(config, net.now);
    }
    (net, slot)
}

#[test]
fn it_does_not_serve_a_slot_that_its_successor_will_take() {
    for restarts in 0..3 {
        let (mut net, slot) = replaced();
        net.silent.insert(TARGET_REPLICA);
        net.advance(4000);
        net.silent = [BYSTANDER, BYSTANDER + 5].into();
        for step in 0..300 {
            if step % 100 == 0 && step / 100 < restarts {
                net.restart_with(&[(TARGET, Stored::Snapshot)]);
            }
            net.advance(100);
            assert!(!(net.nodes[TARGET].is_ok() && net.nodes[TARGET].serves(slot)), "{restarts} {step}");
        }
        net.silent.clear();
        net.advance(10_000);
        assert!(is_served_by(&net, slot, TARGET_REPLICA) && !has_deleted(&net, TARGET_REPLICA, slot));
        assert!(net.nodes[TARGET].myself().is_replica() && net.nodes[TARGET].is_ok());
    }
}

#[test]
fn it_ends_an_import_without_a_new_epoch_that_would_outbid_its_successor() {
    let mut net = Net::cluster(5, 5);
    let ([imported], [source, target, third]) = (first_slot(&net, 1), [1, TARGET, 0].map(|i| net.id(i)));
    net.ok(TARGET, &format!("SETSLOT {imported} IMPORTING {source}"));
    net.silent = [TARGET].into();
    net.advance(4000);
    // The successor claims none of its slots while it is granting them.
    let slots = Vec::from_iter(net.nodes[TARGET_REPLICA].myself().slots.iter());
    net.with(TARGET_REPLICA, |node, now| _ = node.grant_slots(&slots, third, now));
    net.advance(1000);
    net.silent.clear();
    net.advance(1000);
    // The source still claims the slot until it is told.
    for node in [TARGET, 1] {
        net.ok(node, &format!("SETSLOT {imported} NODE {target}"));
        net.advance(1000);
    }
    net.advance(30_000);
    assert!(is_served_by(&net, slots[0], TARGET_REPLICA) && !has_deleted(&net, TARGET_REPLICA, slots[0]));
    assert!(is_served_by(&net, imported, TARGET) && !has_deleted(&net, TARGET, imported));
}

#[test]
fn it_serves_a_slot_that_its_successor_has_lost() {
    let (mut net, slot) = replaced();
    net.silent.clear();
    net.restart_with(&[(TARGET, Stored::Snapshot), (TARGET_REPLICA, Stored::Snapshot)]);
    net.advance(15_000);
    assert!(
        is_served_by(&net, slot, TARGET) && net.nodes[TARGET].is_ok() && !has_deleted(&net, TARGET, slot)
    );
}

#[test]
fn it_does_not_take_a_slot_that_the_source_serves_again() {
    let (mut net, slot) = replaced();
    net.kill(TARGET);
    net.silent.clear();
    net.restart_with(&[(TARGET_REPLICA, Stored::Snapshot)]);
    net.advance(20_000);
    assert!(net.nodes[0].serves(slot) && !net.nodes[0].is_granted(slot));
    net.restart_with(&[(TARGET, Stored::Snapshot)]);
    net.advance(10_000);
    assert!(is_served_by(&net, slot, 0) && !has_deleted(&net, 0, slot));
}

#[test]
fn it_does_not_defend_an_import_while_its_replica_may_have_won_an_election() {
    let mut net = Net::cluster(5, 5);
    let ([slot], [own]) = (first_slot(&net, 0), first_slot(&net, TARGET));
    net.silent.insert(TARGET);
    let source = net.id(0);
    net.with(TARGET, |node, now| node.take_granted_slots(&[slot], source, None, now));
    net.with(0, |node, _| node.raise_current_epoch(100));
    net.command(0, "bumpepoch").unwrap();
    net.advance(1000);
    let late_claim = net.last_sent[&0].clone();
    // The target hears the request for votes, but not yet the result.
    net.mute.insert(TARGET_REPLICA);
    net.ok(TARGET_REPLICA, "failover force");
    let request = net.last_sent[&TARGET_REPLICA].clone();
    net.mute.clear();
    (0..5).for_each(|voter| net.deliver(TARGET_REPLICA, voter, &request));
    assert!(net.nodes[TARGET_REPLICA].serves(own));
    net.deliver(0, TARGET, &late_claim);
    net.silent.clear();
    net.advance(10_000);
    assert!(is_served_by(&net, own, TARGET_REPLICA));
}

#[test]
fn it_does_not_defend_an_import_in_a_minority_although_it_knows_of_no_replica() {
    let mut net = Net::cluster(5, 5);
    let ([slot], [own], source) = (first_slot(&net, 0), first_slot(&net, TARGET), net.id(0));
    // It never hears that its predecessor has become its replica.
    net.apart = [[TARGET, TARGET_REPLICA]].into();
    net.ok(TARGET_REPLICA, "failover takeover");
    net.advance(1500);
    net.silent.insert(TARGET_REPLICA);
    net.with(TARGET_REPLICA, |node, now| node.take_granted_slots(&[slot], source, None, now));
    net.advance(6000);
    assert!(net.nodes[TARGET].serves(own));
    // After a restart, its successor would not outbid it.
    net.kill(TARGET);
    net.restart(TARGET);
    net.with(0, |node, _| node.raise_current_epoch(100));
    net.command(0, "bumpepoch").unwrap();
    net.advance(1000);
    let late_claim = net.last_sent[&0].clone();
    net.deliver_on_new_link(TARGET_REPLICA, &late_claim);
    (net.apart, net.silent) = Default::default();
    net.advance(10_000);
    assert!(is_served_by(&net, own, TARGET));
}
