//! Slots in doubt stay with the nodes that have their keys.

use base::Slot;
use cluster::{MoveNote, Stored};

use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, is_served_by};
use crate::moves_and_failovers::{SOURCE_REPLICA, tell};

/// While this node is silent, no doubt lapses.
const BYSTANDER: usize = 4;

/// The source has failed after it has granted the first of its slots, and follows its successor. No claim has come.
fn in_doubt() -> (Net, Slot) {
    let mut net = Net::cluster(5, 5);
    let ([slot], target) = (first_slot(&net, 0), net.id(2));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.silent = [BYSTANDER, BYSTANDER + 5].into();
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.kill(0);
    net.advance(4000);
    net.restart_with(&[(0, Stored::Snapshot)]);
    net.advance(4000);
    assert!(net.nodes[0].myself().is_replica() && net.nodes[SOURCE_REPLICA].slots_in_doubt() == [slot]);
    (net, slot)
}

#[test]
fn they_do_not_follow_the_former_master_into_another_shard() {
    let (mut net, slot) = in_doubt();
    net.ok(0, &format!("replicate {}", net.id(1)));
    net.advance(2000);
    net.silent.clear();
    net.advance(20_000);
    assert!(is_served_by(&net, slot, SOURCE_REPLICA));
}

#[test]
fn a_late_heartbeat_of_its_master_does_not_give_a_replica_the_doubt_of_another_shard() {
    let mut net = Net::cluster(5, 5);
    let ([slot], source) = (first_slot(&net, 0), net.id(0));
    let late = net.last_sent[&0].clone();
    grant_and_take(&mut net, &[slot], 0, 2);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    net.with(2, |node, now| assert!(node.grant_slots(&[slot], source, now)));
    net.advance(1000);
    net.deliver(0, SOURCE_REPLICA, &late);
    net.advance(1000);
    net.ok(SOURCE_REPLICA, "failover takeover");
    assert_eq!(net.nodes[SOURCE_REPLICA].slots_in_doubt(), []);
    net.advance(20_000);
    assert!(is_served_by(&net, slot, 2));
}

#[test]
fn keys_of_a_slot_that_another_shard_doubts_stay_unsettled_after_a_restart() {
    let mut net = Net::cluster(5, 5);
    let ([slot], target) = (first_slot(&net, 0), net.id(2));
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.advance(1000);
    net.kill(2);
    net.restart(2);
    assert!(net.nodes[2].unowned_slots(&[slot].into_iter().collect(), 0).has_unconfirmed);
}
