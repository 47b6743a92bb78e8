//! Slots in doubt stay with the nodes that have their keys.

use base::Slot;
use cluster::{MoveNote, Stored};

use crate::kit::Net;
use crate::moves::{first_slot, is_served_by};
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
