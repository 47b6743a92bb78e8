//! A replica of the source has not heard that a slot has left, and takes over.

use cluster::{Effect, MoveNote};

use crate::kit::Net;
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::{SOURCE_REPLICA, tell};

#[test]
fn the_target_defends_its_import_against_a_node_that_it_has_heard_but_not_reached() {
    for is_late in [true, false] {
        let mut net = Net::cluster(5, 5);
        let [slot] = first_slot(&net, 0);
        let late = net.last_sent[&SOURCE_REPLICA].clone();
        net.apart.insert([SOURCE_REPLICA, 0]);
        net.apart.extend(is_late.then_some([SOURCE_REPLICA, 2]));
        net.mute.extend((!is_late).then_some(2));
        grant_and_take(&mut net, &[slot], 0, 2);
        net.advance(100);
        net.deliver(SOURCE_REPLICA, 2, &late);
        net.advance(1500);
        net.ok(SOURCE_REPLICA, "failover takeover");
        (net.apart, net.mute) = Default::default();
        net.reset_links(SOURCE_REPLICA);
        net.advance(10_000);
        assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot), "{is_late}");
    }
}

/// It has only the replication stream: all of it, or a snapshot from after the move. The target has forgotten that by then.
#[test]
fn the_stream_keeps_a_successor_from_claiming_a_slot_that_has_left() {
    for has_snapshot in [false, true] {
        let mut net = Net::cluster(5, 5);
        let [slot] = first_slot(&net, 0);
        net.apart.extend((0..10).map(|node| [SOURCE_REPLICA, node]));
        grant_and_take(&mut net, &[slot], 0, 2);
        net.advance(100_000);
        let streamed = net.seen.iter().filter_map(|seen| match seen {
            (0, Effect::TellReplicas(note, slots)) => Some((*note, slots.clone())),
            _ => None,
        });
        let notes: Vec<_> =
            if has_snapshot { net.nodes[0].notes_for_new_replica().collect() } else { streamed.collect() };
        for (note, slots) in notes {
            net.with(SOURCE_REPLICA, |node, now| node.apply_move_note(&note.text(&slots), now));
        }
        net.with(SOURCE_REPLICA, |node, _| node.raise_current_epoch(100));
        net.ok(SOURCE_REPLICA, "failover takeover");
        net.apart.clear();
        net.reset_links(SOURCE_REPLICA);
        net.advance(10_000);
        assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot), "{has_snapshot}");
    }
}

/// The slot has left and come back while the replica was away. It hears the next heartbeat before or after the backlog.
#[test]
fn a_successor_takes_a_slot_that_left_only_in_the_backlog() {
    for hears_first in [false, true] {
        let mut net = Net::cluster(5, 5);
        let ([slot], target) = (first_slot(&net, 0), net.id(2));
        let hear_master = |net: &mut Net| {
            net.offsets.insert(0, 900);
            net.advance(1000);
        };
        net.offsets.extend([(0, 500), (SOURCE_REPLICA, 500)]);
        net.advance(1000);
        hears_first.then(|| hear_master(&mut net));
        tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
        tell(&mut net, SOURCE_REPLICA, MoveNote::Gone, slot);
        net.offsets.insert(SOURCE_REPLICA, 900);
        (!hears_first).then(|| hear_master(&mut net));
        net.ok(SOURCE_REPLICA, "failover takeover");
        assert!(net.nodes[SOURCE_REPLICA].serves(slot), "{hears_first}");
    }
}

/// Its old master had the slot at an offset that the stream of the new one does not reach.
#[test]
fn the_claim_of_a_former_master_does_not_outdate_a_note() {
    let mut net = Net::cluster(5, 10);
    let ([slot], later) = (first_slot(&net, 0), SOURCE_REPLICA + 5);
    net.offsets.insert(0, 900);
    net.advance(1000);
    net.apart.extend([[later, SOURCE_REPLICA], [later, 0]]);
    net.ok(SOURCE_REPLICA, "failover takeover");
    let news = net.last_sent[&SOURCE_REPLICA].clone();
    net.deliver(SOURCE_REPLICA, later, &news);
    let master = net.nodes[later].myself().master.and_then(|master| net.nodes[later].node(master));
    assert_eq!(master.map(|master| master.id), Some(net.id(SOURCE_REPLICA)));
    tell(&mut net, later, MoveNote::Gone, slot);
    net.ok(later, "failover takeover");
    assert!(!net.nodes[later].serves(slot));
}
