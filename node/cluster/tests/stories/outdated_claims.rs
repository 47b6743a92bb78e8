//! A replaced master returns with a slot that has since moved to a shard which is not claiming it at the moment.

use base::Slot;

use crate::failover::until;
use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};

const OLD: usize = 1;
const SUCCESSOR: usize = 4;
const HOLDER: usize = 2;
/// The replica of the holder.
const AWAY: usize = 5;

/// The successor has accepted the claim of the old master, which has then become its replica.
fn left_with_a_replica() -> (Net, Slot) {
    let mut net = Net::cluster(3, 3);
    let ([slot], target) = (first_slot(&net, OLD), net.id(OLD));
    net.silent.insert(OLD);
    until(&mut net, "a successor", 10_000, |net| net.nodes[SUCCESSOR].serves(slot));
    grant_and_take(&mut net, &[slot], SUCCESSOR, HOLDER);
    net.with(SUCCESSOR, |node, now| node.end_grant(&[slot], now));
    net.advance(3000);
    net.kill(AWAY);
    net.with(HOLDER, |node, now| {
        node.note_request(&[slot].into_iter().collect(), target, 100);
        node.grant_slots(&[slot], target, now);
    });
    net.advance(2000);
    net.apart = [[OLD, HOLDER]].into();
    net.silent.clear();
    net.advance(2000);
    assert!(net.nodes[SUCCESSOR].find_node(target).unwrap().slots.contains(slot));
    // It still knows the last claim to the slot, and tells the old master.
    net.restart(AWAY);
    until(&mut net, "it follows", 4000, |net| net.nodes[SUCCESSOR].find_node(target).unwrap().is_replica());
    (net, slot)
}

fn assert_returns_to_holder(net: &mut Net, slot: Slot) {
    until(net, "the holder has it again", 30_000, |net| {
        assert!(!net.nodes[SUCCESSOR].serves(slot) && !net.nodes[OLD].serves(slot));
        is_served_by(net, slot, HOLDER) && !net.nodes[HOLDER].is_granted(slot)
    });
    assert!(!has_deleted(net, HOLDER, slot));
}

/// The holder loses contact with one node for a while, so its wait ends later than that of the others.
fn assert_returns_to_delayed_holder(net: &mut Net, slot: Slot) {
    net.apart.clear();
    net.advance(1000);
    net.apart = [[HOLDER, 3]].into();
    net.advance(12_000);
    net.apart.clear();
    assert_returns_to_holder(net, slot);
}

#[test]
fn its_successor_does_not_inherit_the_claim() {
    let (mut net, slot) = left_with_a_replica();
    net.apart.clear();
    assert_returns_to_holder(&mut net, slot);
}

#[test]
fn a_successor_that_restarts_still_waits_for_the_shard_with_the_keys() {
    let (mut net, slot) = left_with_a_replica();
    net.kill(SUCCESSOR);
    net.restart(SUCCESSOR);
    assert_returns_to_delayed_holder(&mut net, slot);
}

#[test]
fn a_new_replica_learns_that_the_keys_are_elsewhere_and_does_not_claim_it_first() {
    let (mut net, slot) = left_with_a_replica();
    for (note, slots) in Vec::from_iter(net.nodes[SUCCESSOR].notes_for_new_replica()) {
        net.with(OLD, |node, now| node.apply_move_note(&note.text(&slots), now));
    }
    net.ok(OLD, "failover takeover");
    assert_returns_to_delayed_holder(&mut net, slot);
}
