//! An asynchronous failover can leave a shard with two masters. Here these are node 0 and a later one.

use base::Slot;
use cluster::{Cluster, MoveNote, Random, SlotSet, wire};

use crate::failed_owners::{grant_and_crash, take};
use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::tell;

/// Restarts all nodes with `second` in the shard of node 0.
pub fn join_shards(net: &Net, second: usize) -> Net {
    let [own, other] = [0, second].map(|i| format!("shard-id={}", net.nodes[i].myself().shard_id));
    let texts = net.nodes.iter().map(|node| node.nodes_conf().replace(&other, &own)).enumerate();
    let nodes = texts.map(|(i, text)| Cluster::load(&text, config(i), Random::from_number(1), net.now));
    Net::of(nodes.map(Result::unwrap).collect(), net.now)
}

#[test]
fn an_importer_accepts_the_claim_of_the_older_one_if_that_is_its_source() {
    let mut net = join_shards(&Net::cluster(4, 0), 3);
    net.advance(15_000);
    let [slot] = first_slot(&net, 0);
    // A replica that was down can believe that the later one has had the slot, and hear of the import from its master.
    let sent = net.last_sent[&3].clone();
    let Ok(wire::Packet::Full(header, body)) = wire::decode(&sent) else { panic!("no full packet") };
    let more = SlotSet::from_iter(net.nodes[3].myself().slots.iter().chain([slot])).bits();
    net.apart = [[0, 2]].into();
    net.deliver(3, 2, &wire::encode(&wire::Packet::Full(wire::Header { slots: &more, ..header }, body)));
    net.deliver(3, 2, &sent);
    net.ok(2, &format!("setslot {slot} importing {}", net.id(0)));
    net.apart.clear();
    net.advance(10_000);
    assert!(is_served_by(&net, slot, 0) && !has_deleted(&net, 0, slot));
}

#[test]
fn one_without_slots_keeps_the_keys_that_it_imports_unless_its_own_replica_replaces_it() {
    for (elected, stays) in [(4, true), (7, false)] {
        let mut net = Net::cluster(4, 4);
        let slots = Vec::from_iter(net.nodes[3].myself().slots.iter());
        for i in [3, 7] {
            net.with(i, |node, now| {
                node.set_config(cluster::Config { allow_replica_migration: false, ..config(i) }, now)
            });
        }
        grant_and_take(&mut net, &slots, 3, 2);
        net.with(3, |node, now| node.end_grant(&slots, now));
        net.advance(3000);
        net = join_shards(&net, 3);
        net.advance(15_000);
        let [slot, other] = [1, 2].map(|i| first_slot(&net, i));
        net.ok(3, &format!("setslot {} importing {}", slot[0], net.id(1)));
        net.silent.insert(3);
        net.ok(elected, "failover takeover");
        grant_and_take(&mut net, &other, 2, elected);
        net.silent.clear();
        net.advance(5000);
        assert!(is_served_by(&net, other[0], elected));
        assert_eq!(net.nodes[3].myself().is_master(), stays, "{elected}");
    }
}

#[test]
fn one_that_restarts_with_all_its_slots_in_doubt_keeps_their_keys() {
    let mut net = join_shards(&Net::cluster(4, 0), 3);
    net.advance(15_000);
    let (slots, target) = (Vec::from_iter(net.nodes[3].myself().slots.iter()), net.id(2));
    net.with(3, |node, now| assert!(node.grant_slots(&slots, target, now)));
    net.kill(3);
    net.command(0, "bumpepoch").unwrap();
    net.restart(3);
    net.advance(30_000);
    assert!(is_served_by(&net, slots[0], 3));
}

#[test]
fn late_news_of_a_successor_does_not_outlast_the_next_promotion() {
    let mut net = Net::cluster(5, 6);
    net.apart = [[0, 10]].into();
    net.silent.insert(0);
    net.ok(10, "failover takeover");
    net.advance(500);
    let late = net.last_sent[&10].clone();
    net.ok(5, "failover takeover");
    net.silent.clear();
    net.advance(1200);
    assert!(net.nodes[0].myself().is_replica());
    net.deliver(10, 0, &late);
    net.apart.clear();
    net.ok(0, "failover takeover");
    net.advance(3000);
    assert!(net.nodes[0].myself().is_master() && net.nodes[0].is_ok());
}

/// Restarts all nodes, the masters 0 and 3 in one shard and with the same slot in doubt.
fn restart_with_shared_doubt(net: &Net) -> (Net, Slot) {
    let net = join_shards(net, 3);
    let [slot] = first_slot(&net, 0);
    let restart = |(i, node): (usize, &Cluster)| {
        let text = node.nodes_conf().replace(" 0-", " 1-");
        let doubt = if [0, 3].contains(&i) { " slotsInDoubt 0-0" } else { "" };
        Cluster::load(&format!("{}{doubt}\n", text.trim_end()), config(i), Random::from_number(1), net.now)
            .unwrap()
    };
    let net = Net::of(net.nodes.iter().enumerate().map(restart).collect(), net.now);
    assert!([0, 3].iter().all(|i| net.nodes[*i].slots_in_doubt() == [slot]));
    (net, slot)
}

/// The writes of one would be lost if both reclaimed the slot.
#[track_caller]
fn assert_that_one_reclaims(mut net: Net, slot: Slot) {
    net.advance(30_000);
    let reclaimers = Vec::from_iter([0, 3].into_iter().filter(|i| net.logged(*i, "Reclaimed")));
    assert!(matches!(reclaimers[..], [one] if is_served_by(&net, slot, one)), "{reclaimers:?}");
}

/// Two successors of a source can have the same slot in doubt.
#[test]
fn two_that_hear_all_nodes_from_the_same_time_do_not_both_reclaim_a_slot() {
    for silence in [0, 1900] {
        let (mut net, slot) = restart_with_shared_doubt(&Net::cluster(4, 0));
        // A node that is silent for a while ends the wait of both with its next packet.
        net.advance(4500);
        net.silent.insert(1);
        net.advance(silence);
        net.silent.clear();
        net.reset_links(1);
        assert_that_one_reclaims(net, slot);
    }
}

#[test]
fn a_claim_or_an_epoch_that_the_other_hears_late_does_not_make_both_reclaim_a_slot() {
    for (start, (late, bumps)) in
        (4500..6000).step_by(50).flat_map(|start| [(0, false), (0, true), (3, false)].map(|way| (start, way)))
    {
        let (mut net, slot) = restart_with_shared_doubt(&Net::cluster(4, 0));
        net.advance(start);
        net.mute.insert(late);
        if bumps {
            net.command(late, "bumpepoch").unwrap();
        }
        net.advance(1500);
        net.mute.clear();
        net.reset_links(late);
        assert_that_one_reclaims(net, slot);
    }
}

#[test]
fn an_importer_accepts_the_claim_of_the_older_one_if_that_has_replaced_its_source() {
    let (importer, older, later) = (2, 5, 10);
    let mut net = Net::cluster(5, 10);
    let ([slot], kept) = (first_slot(&net, 0), net.nodes[0].myself().slots.iter().last().unwrap());
    net.ok(importer, &format!("setslot {slot} importing {}", net.id(0)));
    // The older one has a slot in doubt, so the source stays a master, and the later one takes only that slot.
    let target = net.id(3);
    tell(&mut net, older, MoveNote::Granted(target), kept);
    net.apart = [[importer, older]].into();
    net.ok(older, "failover takeover");
    net.advance(1500);
    net.ok(later, "failover takeover");
    net.apart.clear();
    net.advance(30_000);
    assert!(is_served_by(&net, slot, older) && !has_deleted(&net, older, slot));
}

#[test]
fn one_does_not_reclaim_a_slot_while_the_later_one_is_down_and_may_have_done_so() {
    for restarts in [false, true] {
        let mut net = Net::cluster(5, 0);
        let slots = Vec::from_iter(net.nodes[3].myself().slots.iter());
        net.with(3, |node, now| {
            node.set_config(cluster::Config { allow_replica_migration: false, ..config(3) }, now)
        });
        grant_and_take(&mut net, &slots, 3, 2);
        net.with(3, |node, now| node.end_grant(&slots, now));
        net.advance(3000);
        let (mut net, slot) = restart_with_shared_doubt(&net);
        // It has heard all nodes for long enough, and reclaims the slot at its next tick.
        net.advance(5300);
        net.mute.insert(3);
        net.advance(100);
        assert!(net.logged(3, "Reclaimed"));
        net.kill(3);
        net.mute.clear();
        if restarts {
            net.kill(0);
            net.restart(0);
        }
        net.advance(30_000);
        net.restart(3);
        assert_that_one_reclaims(net, slot);
    }
}

/// The `owner` accepts writes to `slot`, which the `doubter` has in doubt. It must keep them, also if it is down for a while.
#[track_caller]
fn assert_that_it_keeps(mut net: Net, slot: Slot, [owner, doubter]: [usize; 2], is_down: bool) {
    assert!(net.nodes[owner].serves(slot) && net.nodes[doubter].slots_in_doubt() == [slot]);
    if is_down {
        net.kill(owner);
    }
    (net.apart, net.mute) = Default::default();
    net.advance(30_000);
    assert!(!net.logged(doubter, "Reclaimed"), "{is_down}");
    net.dead.clone().into_iter().for_each(|node| net.restart(node));
    net.advance(20_000);
    assert!(is_served_by(&net, slot, owner) && !has_deleted(&net, owner, slot), "{is_down}");
}

#[test]
fn one_with_a_doubt_leaves_the_slot_to_another_successor_that_it_has_overtaken_unawares() {
    for is_down in [false, true] {
        let (doubter, owner) = (5, 10);
        let mut net = Net::cluster(5, 10);
        let ([slot], target) = (first_slot(&net, 0), net.id(2));
        tell(&mut net, doubter, MoveNote::Granted(target), slot);
        net.apart = [[doubter, owner], [doubter, 0]].into();
        net.ok(doubter, "failover takeover");
        net.advance(1500);
        net.ok(owner, "failover takeover");
        net.kill(0);
        net.advance(1500);
        net.command(doubter, "bumpepoch").unwrap();
        net.advance(500);
        assert_that_it_keeps(net, slot, [owner, doubter], is_down);
    }
}

#[test]
fn a_source_that_restarts_leaves_the_slot_to_the_older_one_if_that_is_its_target() {
    for (is_heard, is_down) in [(true, false), (true, true), (false, true)] {
        let mut net = join_shards(&Net::cluster(5, 0), 3);
        net.advance(15_000);
        let [slot] = first_slot(&net, 2);
        grant_and_crash(&mut net, &[slot], 2, 0);
        net.mute.extend((!is_heard).then_some(0));
        take(&mut net, slot, 2, 0);
        net.command(3, "bumpepoch").unwrap();
        net.apart = [[0, 2]].into();
        net.restart(2);
        net.advance(500);
        assert_that_it_keeps(net, slot, [0, 2], is_down);
    }
}
