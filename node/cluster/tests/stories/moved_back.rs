//! The target of a move is replaced, and returns when the source has the slot again. Its keys are outdated by then.

use base::Slot;
use cluster::MoveNote;

use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, has_deleted};
use crate::moves_and_failovers::{TARGET_REPLICA, tell};

const TARGET: usize = 2;

/// Moves slots as two Ringmaster nodes do, which tell each other their epochs.
fn migrate(net: &mut Net, slots: &[Slot], from: usize, to: usize) {
    let (giver, taker, epoch) = (net.id(from), net.id(to), net.nodes[from].myself().config_epoch);
    net.with(from, |node, now| _ = node.grant_slots(slots, taker, now));
    net.with(to, |node, now| node.take_granted_slots(slots, giver, Some(epoch), now));
    net.with(from, |node, now| node.end_grant(slots, now));
}

/// The target stops right after `first_move`. Its successor gives the slot back, and all its others if it `leaves`.
fn moved_back(first_move: fn(&mut Net, &[Slot], usize, usize), leaves: bool) -> (Net, Slot) {
    let mut net = Net::cluster(5, 5);
    let [slot] = first_slot(&net, 0);
    first_move(&mut net, &[slot], 0, TARGET);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    net.dead.insert(TARGET);
    net.silent.insert(TARGET);
    net.advance(6000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot));
    let slots = net.nodes[TARGET_REPLICA].myself().slots.iter().filter(|other| leaves || *other == slot);
    let slots = Vec::from_iter(slots);
    migrate(&mut net, &slots, TARGET_REPLICA, 0);
    net.advance(3000);
    net.seen.clear();
    (net, slot)
}

/// Lets the target read the last heartbeat of `node`.
fn hear(net: &mut Net, node: usize) {
    let heartbeat = net.last_sent[&node].clone();
    net.with(TARGET, |node, now| {
        let link = node.link_accepted("127.0.0.1", "127.0.0.1", now).unwrap();
        node.handle_data(link, &heartbeat, now);
    });
}

fn assert_source_keeps(mut net: Net, slot: Slot) {
    net.silent.clear();
    net.advance(15_000);
    assert!(net.nodes[0].serves(slot) && !net.nodes[TARGET].serves(slot) && !has_deleted(&net, 0, slot));
}

#[test]
fn other_nodes_tell_it_of_a_successor_that_is_down() {
    let (mut net, slot) = moved_back(grant_and_take, false);
    net.kill(TARGET_REPLICA);
    net.kill(TARGET);
    net.restart(TARGET);
    assert_source_keeps(net, slot);
}

#[test]
fn after_a_stall_it_waits_for_news() {
    let (mut net, slot) = moved_back(grant_and_take, false);
    net.dead.clear();
    hear(&mut net, 0);
    assert_source_keeps(net, slot);
}

#[test]
fn it_also_waits_for_a_successor_with_its_own_epoch() {
    meet_successor_with_own_epoch(|_| ());
}

#[test]
fn a_second_stall_does_not_end_that_wait() {
    meet_successor_with_own_epoch(|net| {
        net.with(TARGET, |node, now| node.tick(now));
        net.now += 1050;
        net.with(TARGET, |node, now| node.tick(now));
    });
}

fn meet_successor_with_own_epoch(wake: fn(&mut Net)) {
    let mut net = Net::cluster(5, 5);
    let ([slot], source) = (first_slot(&net, 0), net.id(0));
    tell(&mut net, TARGET_REPLICA, MoveNote::Offered(source), slot);
    net.silent.insert(TARGET);
    // The election will skip two epochs, because shards take turns.
    net.with(TARGET, |node, _| node.raise_current_epoch(11));
    grant_and_take(&mut net, &[slot], 0, TARGET);
    net.dead.insert(TARGET);
    net.advance(6000);
    let epoch = net.nodes[TARGET].myself().config_epoch;
    assert!(
        net.nodes[TARGET_REPLICA].serves(slot) && net.nodes[TARGET_REPLICA].myself().config_epoch == epoch
    );
    net.with(0, |node, now| node.end_grant(&[slot], now));
    migrate(&mut net, &[slot], TARGET_REPLICA, 0);
    net.advance(3000);
    net.dead.clear();
    wake(&mut net);
    [TARGET_REPLICA, 0].into_iter().for_each(|node| hear(&mut net, node));
    net.seen.clear();
    assert!(net.nodes[TARGET].myself().config_epoch < net.nodes[0].myself().config_epoch);
    assert_source_keeps(net, slot);
}

#[test]
fn it_does_not_contest_a_source_that_has_granted_the_slot() {
    for restarts in [false, true] {
        let (mut net, slot) = moved_back(migrate, true);
        if restarts {
            net.kill(TARGET);
            net.restart(TARGET);
        }
        net.dead.clear();
        assert_source_keeps(net, slot);
    }
}

#[test]
fn it_yields_at_once_after_a_takeover() {
    let mut net = Net::cluster(5, 5);
    let [slot] = first_slot(&net, 0);
    migrate(&mut net, &[slot], 0, TARGET);
    net.silent.insert(TARGET);
    net.ok(TARGET_REPLICA, "failover takeover");
    migrate(&mut net, &[slot], TARGET_REPLICA, 0);
    hear(&mut net, 0);
    assert!(!net.nodes[TARGET].serves(slot));
}
