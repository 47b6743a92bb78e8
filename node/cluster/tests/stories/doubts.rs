//! Slots in doubt stay with the nodes that have their keys.

use base::Slot;
use cluster::{Cluster, Config, MoveNote, NoFailover, SlotSet, Stored, wire};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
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
fn a_replica_that_has_missed_the_end_of_a_move_lets_the_new_owner_claim_first() {
    for restarts_as_master in [false, true] {
        let mut net = Net::cluster(5, 5);
        let ([slot], target, next) = (first_slot(&net, 0), net.id(2), net.id(3));
        tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
        net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
        net.advance(1500);
        net.kill(SOURCE_REPLICA);
        let source = net.id(0);
        net.with(2, |node, now| node.take_granted_slots(&[slot], source, Some(0), now));
        net.advance(500);
        net.with(0, |node, now| node.end_grant(&[slot], now));
        // The next grant is not taken, and does not begin to lapse yet.
        net.apart = [[2, BYSTANDER]].into();
        net.with(2, |node, now| assert!(node.grant_slots(&[slot], next, now)));
        net.advance(3000);
        net.restart(SOURCE_REPLICA);
        net.advance(500);
        net.ok(SOURCE_REPLICA, "failover takeover");
        net.advance(500);
        if restarts_as_master {
            net.kill(SOURCE_REPLICA);
            net.restart(SOURCE_REPLICA);
        }
        assert_eq!(net.nodes[SOURCE_REPLICA].slots_in_doubt(), [slot]);
        net.advance(2000);
        net.apart.clear();
        net.reset_links(2);
        net.advance(20_000);
        assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot), "{restarts_as_master}");
    }
}

#[test]
fn a_replica_shares_the_doubt_about_a_slot_that_came_while_it_was_down() {
    let mut net = Net::cluster(5, 5);
    let ([slot], next) = (first_slot(&net, 2), net.id(3));
    net.kill(SOURCE_REPLICA);
    grant_and_take(&mut net, &[slot], 2, 0);
    net.advance(500);
    net.with(2, |node, now| node.end_grant(&[slot], now));
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], next, now)));
    net.advance(1000);
    net.restart(SOURCE_REPLICA);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Doubted, slot);
    net.advance(500);
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.advance(30_000);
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

#[test]
fn an_epoch_that_a_replica_reports_does_not_cover_the_slots_that_its_master_has_lost() {
    const OBSERVER: usize = 8;
    let mut net = Net::cluster(5, 5);
    let [slot] = first_slot(&net, 0);
    net.kill(0);
    net.advance(1500);
    net.kill(OBSERVER);
    grant_and_take(&mut net, &[slot], SOURCE_REPLICA, 2);
    net.advance(1000);
    net.with(SOURCE_REPLICA, |node, now| node.end_grant(&[slot], now));
    net.apart = [[2, SOURCE_REPLICA], [2, 0]].into();
    net.command(SOURCE_REPLICA, "bumpepoch").unwrap();
    net.restart(0);
    net.advance(500);
    // It hears of the new epoch only from the former master.
    net.apart.extend([[OBSERVER, SOURCE_REPLICA], [OBSERVER, 2]]);
    net.restart(OBSERVER);
    net.advance(500);
    net.apart.remove(&[OBSERVER, 2]);
    net.reset_links(OBSERVER);
    net.advance(1000);
    assert!(net.nodes[2].serves(slot) && !has_deleted(&net, 2, slot));
}

#[test]
fn an_import_does_not_end_while_the_successor_of_its_source_is_unheard() {
    let mut net = Net::cluster(5, 5);
    let ([slot], source) = (first_slot(&net, 0), net.id(0));
    net.with(2, |node, now| node.set_config(Config { require_full_coverage: false, ..config(2) }, now));
    net.ok(2, &format!("setslot {slot} importing {source}"));
    net.with(0, |node, now| {
        node.set_config(Config { replica_no_failover: NoFailover::Yes, ..config(0) }, now)
    });
    let sent = net.last_sent[&0].clone();
    let Ok(wire::Packet::Full(header, body)) = wire::decode(&sent) else { panic!("no full packet") };
    // As the source says between the loss of this slot and that of its last one.
    let rest = SlotSet::from_iter(net.nodes[0].myself().slots.iter().skip(1)).bits();
    net.deliver(0, 2, &wire::encode(&wire::Packet::Full(wire::Header { slots: &rest, ..header }, body)));
    net.apart = [[2, SOURCE_REPLICA]].into();
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.kill(SOURCE_REPLICA);
    net.advance(10_000);
    assert!(!net.nodes[2].serves(slot));
}

/// Node 0 is replaced by a replica that has missed the end of a grant, and keeps that slot. The successor hears all nodes
/// later than node 0 does.
fn replace_with_doubt(net: &mut Net) -> Slot {
    let ([slot], target) = (first_slot(net, 0), net.id(2));
    tell(net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.apart = [[SOURCE_REPLICA, BYSTANDER]].into();
    net.ok(SOURCE_REPLICA, "failover takeover");
    assert!(net.nodes[0].serves(slot) && net.nodes[SOURCE_REPLICA].slots_in_doubt() == [slot]);
    net.advance(5000);
    net.apart.clear();
    slot
}

/// Runs until all nodes agree. Node 0 must keep `slot` if it accepts writes to it at any time.
fn assert_writes_last(net: &mut Net, slot: Slot) {
    let mut has_served = false;
    for _ in 0..600 {
        net.advance(50);
        has_served |= net.nodes[0].serves(slot) && net.nodes[0].is_ok();
    }
    assert!(is_served_by(net, slot, if has_served { 0 } else { SOURCE_REPLICA }));
    assert!(net.nodes.iter().all(Cluster::is_ok));
}

#[test]
fn a_replaced_master_does_not_serve_a_slot_that_its_successor_will_reclaim() {
    let mut net = Net::cluster(5, 5);
    let slot = replace_with_doubt(&mut net);
    assert_writes_last(&mut net, slot);
}

#[test]
fn a_replaced_master_with_an_open_offer_and_its_successor_do_not_wait_for_each_other() {
    for is_granted in [false, true] {
        let mut net = Net::cluster(5, 5);
        let ([offered], source, target) = (first_slot(&net, 1), net.id(1), net.id(0));
        net.ok(SOURCE_REPLICA, "failover takeover");
        tell(&mut net, 0, MoveNote::Offered(source), offered);
        net.ok(0, "failover takeover");
        net.advance(1000);
        if is_granted {
            net.with(1, |node, now| assert!(node.grant_slots(&[offered], target, now)));
        }
        let slot = replace_with_doubt(&mut net);
        assert_writes_last(&mut net, slot);
        assert!(is_served_by(&net, offered, usize::from(!is_granted)), "{is_granted}");
    }
}

#[test]
fn a_replaced_master_that_restarts_while_its_successor_is_away_still_waits_for_it() {
    let mut net = Net::cluster(5, 5);
    let slot = replace_with_doubt(&mut net);
    net.silent.insert(SOURCE_REPLICA);
    net.advance(5000);
    net.kill(0);
    net.restart(0);
    net.silent.clear();
    assert_writes_last(&mut net, slot);
}

#[test]
fn a_successor_that_restarts_keeps_the_keys_whatever_epoch_its_failed_predecessor_has_had() {
    let mut net = Net::cluster(5, 5);
    let ([slot], target, floor) = (first_slot(&net, 0), net.id(2), net.nodes[2].myself().config_epoch);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Requested(target, floor), slot);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    // The source has kept the slot, and its replica has heard neither that nor of the new epoch.
    net.apart = [[0, SOURCE_REPLICA]].into();
    net.command(0, "bumpepoch").unwrap();
    net.advance(1500);
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.kill(0);
    net.kill(SOURCE_REPLICA);
    net.restart(SOURCE_REPLICA);
    assert_eq!(net.nodes[SOURCE_REPLICA].slots_in_doubt(), [slot]);
    net.advance(30_000);
    assert!(net.nodes[SOURCE_REPLICA].serves(slot) && !has_deleted(&net, SOURCE_REPLICA, slot));
}

#[test]
fn a_replaced_master_waits_for_a_successor_that_it_has_not_recognized_at_first() {
    let mut net = Net::cluster(5, 5);
    let (slots, target) = (Vec::from_iter(net.nodes[0].myself().slots.iter()), net.id(2));
    slots.iter().for_each(|slot| tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), *slot));
    net.apart = [[SOURCE_REPLICA, 0]].into();
    net.ok(SOURCE_REPLICA, "failover takeover");
    // Node 0 learns of the promotion from a heartbeat that does not name the shard.
    let sent = net.last_sent[&SOURCE_REPLICA].clone();
    let Ok(wire::Packet::Full(header, wire::Body::Heartbeat(beat))) = wire::decode(&sent) else {
        panic!("no heartbeat")
    };
    let beat = wire::Body::Heartbeat(wire::Heartbeat { extensions: Vec::new(), ..beat });
    net.deliver(SOURCE_REPLICA, 0, &wire::encode(&wire::Packet::Full(header, beat)));
    net.apart.clear();
    net.advance(2000);
    assert_writes_last(&mut net, slots[0]);
}

#[test]
fn an_import_does_not_end_while_a_replica_of_its_source_is_down_and_may_have_been_promoted() {
    let mut net = Net::cluster(5, 5);
    let ([slot], source, target) = (first_slot(&net, 0), net.id(0), net.id(3));
    net.ok(2, &format!("setslot {slot} importing {source}"));
    // The source stays a master, because its successor has a slot in doubt.
    let kept = net.nodes[0].myself().slots.iter().last().unwrap();
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), kept);
    net.apart = [[2, SOURCE_REPLICA]].into();
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.kill(SOURCE_REPLICA);
    net.apart.clear();
    net.advance(10_000);
    net.restart(SOURCE_REPLICA);
    net.advance(30_000);
    assert!(is_served_by(&net, slot, SOURCE_REPLICA) && !has_deleted(&net, SOURCE_REPLICA, slot));
}

#[test]
fn a_late_heartbeat_of_its_former_master_does_not_end_the_doubt_of_a_replica() {
    const SECOND: usize = 10;
    let mut net = Net::cluster(5, 10);
    let ([slot], target) = (first_slot(&net, 0), net.id(2));
    let late = net.last_sent[&0].clone();
    [SOURCE_REPLICA, SECOND]
        .into_iter()
        .for_each(|node| tell(&mut net, node, MoveNote::Granted(target), slot));
    net.with(0, |node, now| {
        node.prepare_grant(&SlotSet::from_iter([slot]), now);
        assert!(node.grant_slots(&[slot], target, now));
    });
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.advance(1000);
    tell(&mut net, SECOND, MoveNote::Doubted, slot);
    net.deliver(0, SECOND, &late);
    net.advance(2500);
    net.ok(SECOND, "failover takeover");
    net.advance(30_000);
    assert!(is_served_by(&net, slot, SECOND));
}

#[test]
fn a_successor_that_restarts_keeps_the_keys_although_a_late_claim_of_its_new_replica_arrives() {
    let mut net = Net::cluster(5, 5);
    let ([slot], target, floor) = (first_slot(&net, 0), net.id(2), net.nodes[2].myself().config_epoch);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Requested(target, floor), slot);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.with(0, |node, now| node.prepare_grant(&SlotSet::from_iter([slot]), now));
    net.command(0, "bumpepoch").unwrap();
    net.advance(1000);
    let late = net.last_sent[&0].clone();
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.advance(1000);
    net.kill(SOURCE_REPLICA);
    net.restart(SOURCE_REPLICA);
    net.deliver_on_new_link(SOURCE_REPLICA, &late);
    assert!(net.nodes[SOURCE_REPLICA].slots_in_doubt() == [slot] && !has_deleted(&net, SOURCE_REPLICA, slot));
}

#[test]
fn a_replica_leaves_the_grants_of_its_shard_behind() {
    let mut net = Net::cluster(5, 5);
    let ([slot], target) = (first_slot(&net, 0), net.id(2));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.ok(SOURCE_REPLICA, &format!("replicate {target}"));
    grant_and_take(&mut net, &[slot], 0, 2);
    net.advance(500);
    net.ok(SOURCE_REPLICA, "failover takeover");
    assert!(net.nodes[SOURCE_REPLICA].serves(slot));
}

#[test]
fn a_successor_without_the_keys_lets_another_shard_with_doubts_claim_first() {
    let mut net = Net::cluster(5, 5);
    let ([slot], next) = (first_slot(&net, 0), net.id(3));
    net.kill(SOURCE_REPLICA);
    grant_and_take(&mut net, &[slot], 0, 2);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    // The new owner cannot reclaim the slot until it has heard all nodes.
    net.apart = [[2, BYSTANDER]].into();
    net.with(2, |node, now| assert!(node.grant_slots(&[slot], next, now)));
    net.advance(1000);
    net.restart(SOURCE_REPLICA);
    net.advance(500);
    net.ok(SOURCE_REPLICA, "failover takeover");
    net.advance(8000);
    assert_eq!(net.nodes[SOURCE_REPLICA].slots_in_doubt(), [slot]);
    net.apart.clear();
    net.reset_links(2);
    net.advance(20_000);
    assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot));
}

#[test]
fn a_replaced_master_does_not_serve_a_slot_that_has_gone_on_to_a_shard_with_doubts() {
    for is_replaced in [true, false] {
        let mut net = Net::cluster(5, 5);
        let ([slot], next) = (first_slot(&net, 0), net.id(3));
        net.kill(0);
        net.advance(4000);
        // Its successor stays in the shard, or gives all slots away and follows them.
        let all = Vec::from_iter(net.nodes[SOURCE_REPLICA].myself().slots.iter());
        let moved = if is_replaced { &all[..1] } else { &all[..] };
        grant_and_take(&mut net, moved, SOURCE_REPLICA, 2);
        net.with(SOURCE_REPLICA, |node, now| node.end_grant(moved, now));
        net.advance(2000);
        // The new owner cannot reclaim the slot until it has heard all nodes.
        net.apart = [[2, BYSTANDER]].into();
        net.with(2, |node, now| {
            node.note_request(&SlotSet::from_iter([slot]), next, node.myself().config_epoch);
            assert!(node.grant_slots(&[slot], next, now));
        });
        net.advance(1000);
        net.restart(0);
        for _ in 0..200 {
            net.advance(100);
            assert!(!(net.nodes[0].is_ok() && net.nodes[0].serves(slot)), "{is_replaced}");
        }
        net.apart.clear();
        net.reset_links(2);
        net.advance(20_000);
        assert!(is_served_by(&net, slot, 2) && net.nodes.iter().all(Cluster::is_ok), "{is_replaced}");
    }
}

#[test]
fn an_importer_is_not_reassured_by_a_packet_from_before_the_promotion_of_its_sender() {
    const IMPORTER: usize = 2;
    let mut net = Net::cluster(5, 5);
    let ([slot], source, target) = (first_slot(&net, 0), net.id(0), net.id(IMPORTER));
    let late = net.last_sent[&SOURCE_REPLICA].clone();
    net.with(0, |node, now| node.prepare_grant(&SlotSet::from_iter([slot]), now));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.advance(1000);
    net.ok(IMPORTER, &format!("setslot {slot} importing {source}"));
    net.apart = [[IMPORTER, SOURCE_REPLICA]].into();
    net.ok(SOURCE_REPLICA, "failover");
    net.advance(500);
    assert!(net.nodes[0].myself().is_replica());
    assert_eq!(net.nodes[SOURCE_REPLICA].slots_in_doubt(), [slot]);
    net.deliver(SOURCE_REPLICA, IMPORTER, &late);
    net.advance(3000);
    assert!(!net.nodes[IMPORTER].serves(slot), "it has no keys");
}

#[test]
fn a_replica_that_has_missed_the_claim_of_its_master_keeps_a_slot_that_was_granted_again() {
    let mut net = Net::cluster(5, 5);
    let ([slot], other) = (first_slot(&net, 2), net.id(2));
    net.apart = (0..10).map(|node| [SOURCE_REPLICA, node]).filter(|pair| pair[0] != pair[1]).collect();
    tell(&mut net, SOURCE_REPLICA, MoveNote::Offered(other), slot);
    grant_and_take(&mut net, &[slot], 2, 0);
    net.with(2, |node, now| node.end_grant(&[slot], now));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(other), slot);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], other, now)));
    net.advance(1000);
    net.kill(0);
    net.apart.clear();
    net.advance(30_000);
    assert!(net.nodes[SOURCE_REPLICA].serves(slot) && !has_deleted(&net, SOURCE_REPLICA, slot));
}
