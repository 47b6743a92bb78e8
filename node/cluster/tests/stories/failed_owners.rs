//! A node takes its first slot and fails. Another, which was away meanwhile, still has a reason to claim that slot.

use base::Slot;
use cluster::{Cluster, Config, MoveNote, NoFailover, Random, SlotSet, Stored};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::{TARGET_REPLICA, tell};

/// Adds a master without slots, which meets the node `known`.
pub fn join(net: &mut Net, known: usize) -> usize {
    let new = net.nodes.len();
    net.nodes.push(Cluster::new(config(new), Random::from_number(99 + new as u64), net.now));
    net.ok(new, &format!("meet 127.0.0.1 {}", 7000 + known));
    net.advance(5000);
    new
}

/// The source grants `slots` as it does to a Ringmaster node, and crashes.
pub fn grant_and_crash(net: &mut Net, slots: &[Slot], source: usize, target: usize) {
    let (to, floor) = (net.id(target), net.nodes[source].myself().config_epoch);
    net.with(source, |node, now| {
        node.note_request(&SlotSet::from_iter(slots.iter().copied()), to, floor);
        assert!(node.grant_slots(slots, to, now));
    });
    net.kill(source);
}

pub fn take(net: &mut Net, slot: Slot, source: usize, target: usize) {
    let (source, epoch) = (net.id(source), net.nodes[source].myself().config_epoch);
    net.with(target, |node, now| node.take_granted_slots(&[slot], source, Some(epoch), now));
    net.advance(500);
}

/// Node 0 returns long before the `owner`, which must keep `slot` and the writes that it has accepted.
#[track_caller]
fn assert_that_it_waits(net: &mut Net, slot: Slot, owner: usize) {
    assert!(net.nodes[owner].serves(slot));
    net.kill(owner);
    net.mute.clear();
    net.restart(0);
    net.nodes[0].set_stored(Stored::Snapshot);
    net.advance(40_000);
    assert!(!net.logged(0, "Reclaimed"));
    net.restart(owner);
    net.advance(20_000);
    assert!(is_served_by(net, slot, owner) && !has_deleted(net, owner, slot));
}

#[test]
fn the_source_waits_for_a_target_that_has_taken_its_first_slot() {
    for is_heard in [true, false] {
        let mut net = Net::cluster(5, 0);
        let (target, [slot]) = (join(&mut net, 0), first_slot(&net, 0));
        grant_and_crash(&mut net, &[slot], 0, target);
        net.mute.extend((!is_heard).then_some(target));
        take(&mut net, slot, 0, target);
        assert_that_it_waits(&mut net, slot, target);
    }
}

#[test]
fn the_source_waits_for_a_node_to_which_the_target_has_passed_the_slot() {
    let mut net = Net::cluster(5, 0);
    let (next, [slot]) = (join(&mut net, 0), first_slot(&net, 0));
    grant_and_crash(&mut net, &[slot], 0, 2);
    take(&mut net, slot, 0, 2);
    grant_and_take(&mut net, &[slot], 2, next);
    net.advance(500);
    net.with(2, |node, now| node.end_grant(&[slot], now));
    assert_that_it_waits(&mut net, slot, next);
}

#[test]
fn the_source_of_all_its_slots_waits_for_a_successor_that_has_reclaimed_them() {
    const SUCCESSOR: usize = 5;
    let mut net = Net::cluster(5, 1);
    let (slots, target) = (Vec::from_iter(net.nodes[0].myself().slots.iter()), net.id(2));
    slots.iter().for_each(|slot| tell(&mut net, SUCCESSOR, MoveNote::Granted(target), *slot));
    net.with(0, |node, now| {
        node.set_config(Config { replica_no_failover: NoFailover::Yes, ..config(0) }, now)
    });
    grant_and_crash(&mut net, &slots, 0, 2);
    net.advance(30_000);
    assert_that_it_waits(&mut net, slots[0], SUCCESSOR);
}

#[test]
fn the_source_reclaims_a_slot_once_its_target_is_forgotten() {
    let mut net = Net::cluster(5, 0);
    let (target, [slot]) = (join(&mut net, 0), first_slot(&net, 0));
    grant_and_crash(&mut net, &[slot], 0, target);
    net.kill(target);
    net.restart(0);
    net.advance(20_000);
    assert!(!net.nodes[0].serves(slot));
    net.ok(0, &format!("forget {}", net.id(target)));
    net.advance(20_000);
    assert!(net.nodes[0].serves(slot) && net.nodes[0].is_ok());
}

/// While `absent` is cut off, `slot` moves from node 0 to a new master. That is down when `absent` returns as a master.
#[track_caller]
fn assert_that_it_leaves(net: &mut Net, slot: Slot, absent: usize, owner: usize) {
    net.silent.insert(absent);
    grant_and_take(net, &[slot], 0, owner);
    net.advance(500);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    net.kill(owner);
    net.advance(1000);
    net.silent.clear();
    net.reset_links(absent);
    if net.nodes[absent].myself().is_replica() {
        net.ok(absent, "failover takeover");
    }
    net.advance(20_000);
    assert!(!net.nodes[absent].serves(slot));
    net.restart(owner);
    net.advance(10_000);
    assert!(is_served_by(net, slot, owner) && !has_deleted(net, owner, slot));
}

#[test]
fn the_successor_of_an_earlier_target_does_not_take_the_slot() {
    let mut net = Net::cluster(5, 5);
    let (owner, [slot], source) = (join(&mut net, 0), first_slot(&net, 0), net.id(0));
    tell(&mut net, TARGET_REPLICA, MoveNote::Offered(source), slot);
    assert_that_it_leaves(&mut net, slot, TARGET_REPLICA, owner);
}

#[test]
fn an_importer_does_not_take_the_slot_for_one_that_its_source_has_given_up() {
    let mut net = Net::cluster(5, 0);
    let (owner, [slot]) = (join(&mut net, 0), first_slot(&net, 0));
    net.ok(2, &format!("setslot {slot} importing {}", net.id(0)));
    assert_that_it_leaves(&mut net, slot, 2, owner);
}

#[test]
fn the_source_does_not_forget_its_target_while_a_replica_may_have_the_slot() {
    for is_promoted in [true, false] {
        let mut net = Net::cluster(5, 0);
        let (target, replica, [slot]) = (join(&mut net, 0), join(&mut net, 0), first_slot(&net, 0));
        net.ok(replica, &format!("replicate {}", net.id(target)));
        net.advance(3000);
        grant_and_crash(&mut net, &[slot], 0, target);
        take(&mut net, slot, 0, target);
        [target, replica].into_iter().for_each(|node| net.kill(node));
        net.restart(0);
        let forget = format!("forget {}", net.id(target));
        // The others pass the ban on.
        net.ok(1, &forget);
        net.advance(20_000);
        assert!(!net.logged(0, "Reclaimed") && net.error(0, &forget).contains("TAKEOVER"));
        if is_promoted {
            net.restart(replica);
            net.ok(replica, "failover takeover");
        } else {
            net.ok(0, &format!("forget {}", net.id(replica)));
        }
        net.advance(3000);
        net.ok(0, &forget);
        net.advance(20_000);
        assert!(net.nodes[if is_promoted { replica } else { 0 }].serves(slot) && net.nodes[0].is_ok());
    }
}
