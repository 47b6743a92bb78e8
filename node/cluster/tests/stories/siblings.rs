//! Cores of one process: shared state, saved traffic and warnings.

use crate::kit::{Net, config};
use crate::moves::{grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::tell;
use base::{NodeId, Slot};
use cluster::{
    ClientTransport, Cluster, Effect, MoveNote, ProcessId, Random, SetSlot, SiblingMessage, bootstrap,
};

const NOW: u64 = 1_700_000_000_000;

/// Creates a process with `cores` bootstrapped cores, then `strangers` separate nodes.
pub fn process(cores: usize, strangers: usize) -> Net {
    process_by(9, cores, strangers)
}

/// The same as `process`, with another seed.
fn process_by(seed: u64, cores: usize, strangers: usize) -> Net {
    let siblings = (0..cores).map(|i| ("127.0.0.1".to_string(), config(i))).collect();
    let mut nodes = bootstrap(siblings, &mut Random::from_number(seed), NOW);
    for i in cores..cores + strangers {
        nodes.push(Cluster::new(config(i), Random::from_number(i as u64), NOW));
    }
    Net::of(nodes, NOW)
}

#[test]
fn a_bootstrapped_process_serves_at_once_and_opens_no_socket() {
    let mut net = process(3, 0);
    assert!(net.nodes.iter().all(Cluster::is_ok));
    net.advance(20_000);
    for node in &net.nodes {
        assert!(node.is_ok() && node.links_view().is_empty());
        assert!(!node.nodes_text(ClientTransport::default()).contains("disconnected"));
        assert!(node.holds_half_of_votes());
        assert!(node.info_text().contains("cluster_process_holds_half_of_votes:1\r\n"));
    }
    assert!(!net.logged(0, "This process holds"));
}

#[test]
fn what_one_core_changes_all_know_without_time_passing() {
    let mut net = process(3, 0);
    let id = net.id(1);
    for i in [1, 0] {
        net.ok(i, &format!("setslot 7 node {id}"));
    }
    assert_eq!(net.command(1, "bumpepoch").unwrap(), cluster::Reply::Simple("BUMPED 4".into()));
    for node in &net.nodes {
        assert_eq!(node.find_node(id).unwrap().config_epoch, 4);
    }
    assert!(net.nodes[2].find_node(id).unwrap().slots.contains(Slot::new(7).unwrap()));
}

#[test]
fn an_import_holds_against_a_sibling_that_has_only_sent_signs_of_life() {
    let mut net = process(2, 0);
    let (slot, source, target) = (Slot::new(7).unwrap(), net.id(0), net.id(1));
    net.ok(1, &format!("setslot 7 importing {source}"));
    net.ok(0, &format!("setslot 7 migrating {target}"));
    // Neither hears the packets of the other, as when they wait for a slow disk.
    net.dead.extend([0, 1]);
    net.ok(1, &format!("setslot 7 node {target}"));
    net.now += 500;
    net.with(1, |node, now| node.handle_sibling(source, SiblingMessage::Alive, now));
    net.with(1, Cluster::tick);
    net.dead.clear();
    net.command(0, "bumpepoch").unwrap();
    net.advance(1000);
    assert!(!has_deleted(&net, 1, slot) && is_served_by(&net, slot, 1));
}

#[test]
fn a_stranger_met_by_one_core_joins_all() {
    let mut net = process(3, 1);
    net.ok(0, "meet 127.0.0.1 7003");
    net.advance(3000);
    for node in &net.nodes {
        assert_eq!(node.nodes().count(), 4);
        assert!(!node.nodes_text(ClientTransport::default()).contains("handshake"));
    }
    assert!(net.logged(0, "This process holds 3 of the cluster's 3 votes"));
    let ids: Vec<NodeId> = (0..3).map(|i| net.id(i)).collect();
    let slots: Vec<usize> = ids.iter().map(|id| net.nodes[3].find_node(*id).unwrap().slots.len()).collect();
    assert_eq!(slots, [5461, 5462, 5461]);
}

#[test]
fn a_stranger_that_meets_one_core_joins_all() {
    // Gossip is chosen at random, so the first heartbeat may leave the node out.
    for seed in 100..130 {
        let mut net = process_by(seed, 3, 1);
        net.ok(3, "meet 127.0.0.1 7000");
        net.advance(10_000);
        let known: Vec<usize> = net.nodes.iter().map(|node| node.nodes().count()).collect();
        assert_eq!(known, [4; 4], "seed {seed}");
    }
}

#[test]
fn separate_siblings_can_meet_through_a_socket_and_then_use_the_mesh() {
    let mut net = Net::new(3);
    let ids: Vec<NodeId> = (0..3).map(|i| net.id(i)).collect();
    for i in 0..3 {
        let ids = ids.clone();
        net.with(i, |node, now| node.set_siblings(ids, now));
    }
    assert!(net.nodes.iter().all(|node| node.nodes().count() == 1), "one process, but not one cluster");
    for i in 1..3 {
        net.ok(i, "meet 127.0.0.1 7000");
    }
    net.advance(3000);
    for node in &net.nodes {
        assert_eq!(node.nodes().count(), 3);
        assert!(node.links_view().is_empty(), "siblings need no socket");
        assert!(!node.nodes_text(ClientTransport::default()).contains("handshake"));
    }
}

#[test]
fn siblings_ping_a_peer_once_for_all() {
    let pings = |cores: usize| {
        let mut net = process(cores, 1);
        net.ok(0, "meet 127.0.0.1 7000".replace("7000", &format!("{}", 7000 + cores)).as_str());
        net.advance(5000);
        let sent = |net: &Net| net.nodes[..cores].iter().map(|node| node.stats().sent[0]).sum::<u64>();
        let before = sent(&net);
        net.advance(60_000);
        sent(&net) - before
    };
    let (one, four) = (pings(1), pings(4));
    assert!(four < one * 2, "{four} pings by four siblings, {one} by a single node");
}

#[test]
fn a_replica_beside_its_master_is_warned_of() {
    let mut net = process(2, 0);
    let id = net.id(0);
    net.ok(1, "flushslots");
    net.ok(1, &format!("replicate {id}"));
    net.advance(1500);
    assert!(net.nodes[1].is_beside_its_master());
    assert!(net.logged(1, "same process as its primary"));
    assert!(net.nodes[1].info_text().contains("cluster_replica_beside_its_master:1\r\n"));
    assert!(net.seen.iter().any(|(i, e)| *i == 1 && matches!(e, Effect::BecomeReplicaOf { .. })));
}

#[test]
fn votes_and_messages_are_not_passed_on() {
    let mut net = process(2, 1);
    net.ok(0, "meet 127.0.0.1 7002");
    net.advance(3000);
    net.seen.clear();
    // The peer's new epoch arrives together with a message. The epoch must reach all siblings; the message must reach
    // each of its receivers once.
    net.nodes[2].bump_config_epoch(net.now);
    net.with(2, |node, _| node.publish(b"channel", b"message", false));
    let got =
        |i: usize| net.seen.iter().filter(|(n, e)| *n == i && matches!(e, Effect::Publish { .. })).count();
    assert_eq!((got(0), got(1)), (1, 1));
}

#[test]
fn a_message_is_one_packet_a_process() {
    // Two processes with two cores each, and a separate node.
    let mut net = process(2, 3);
    let ids = [net.id(2), net.id(3)];
    for i in [2, 3] {
        net.with(i, |node, now| node.set_siblings(ids, now));
    }
    for i in 0..4 {
        net.with(i, |node, _| node.set_process(ProcessId([1 + i as u8 / 2; 16])));
    }
    for i in 2..5 {
        net.ok(i, "meet 127.0.0.1 7000");
    }
    net.advance(5000);
    assert!(net.nodes.iter().all(|node| node.nodes().count() == 5));
    let publish = |net: &mut Net, i: usize, sharded: bool| -> Vec<(usize, bool)> {
        net.seen.clear();
        net.with(i, |node, _| node.publish(b"channel", b"message", sharded));
        let receipt = |(n, e): &(usize, Effect)| match e {
            Effect::Publish { forward: hand_on, .. } => Some((*n, *hand_on)),
            _ => None,
        };
        net.seen.iter().filter_map(receipt).collect()
    };
    for (i, own, other) in [(0, [0, 1], [2, 3]), (3, [2, 3], [0, 1])] {
        let got = publish(&mut net, i, false);
        assert_eq!(got.len(), 2, "{got:?}");
        assert!(got.contains(&(4, false)), "{got:?}");
        assert!(got.iter().any(|(n, hand_on)| other.contains(n) && *hand_on), "{got:?}");
        assert!(!got.iter().any(|(n, _)| own.contains(n)), "siblings are told by the mesh");
        assert!(publish(&mut net, i, true).is_empty(), "nobody else is of its shard");
    }
    assert_eq!(publish(&mut net, 4, false).len(), 2);
    // A dead node does not get the message, and the other node of its process forwards it while it is reachable.
    net.kill(2);
    assert_eq!(publish(&mut net, 0, false).into_iter().map(|(n, _)| n).collect::<Vec<_>>(), [3, 4]);
}

#[test]
fn a_slot_changes_hands_between_siblings_and_a_peer_believes_it() {
    let mut net = process(2, 1);
    net.ok(0, "meet 127.0.0.1 7002");
    net.advance(3000);
    let (giver, taker) = (net.id(0), net.id(1));
    let slots: Vec<Slot> = (0..100).filter_map(Slot::new).collect();
    let serves = |net: &Net, who: usize, owner: NodeId| {
        slots.iter().all(|slot| net.nodes[who].find_node(owner).unwrap().slots.contains(*slot))
    };
    net.seen.clear();
    net.with(0, |node, now| node.give_slots(&slots, taker, now).unwrap());
    assert!(serves(&net, 0, taker) && serves(&net, 1, giver), "the keys are on their way");
    assert!(!net.seen.iter().any(|(i, e)| *i == 0 && matches!(e, Effect::SaveConfig { .. })));
    net.with(1, |node, now| node.take_slots(&slots, giver, now));
    net.with(0, |node, now| node.slots_were_taken(now));
    net.advance(500);
    assert!((0..3).all(|i| serves(&net, i, taker)), "all three agree");
    let told = |net: &Net, i: usize| {
        let moved = |e: &Effect| matches!(e, Effect::SlotsMoved { from, to, slots } if (*from, *to) == (giver, taker) && slots.len() == 100);
        net.seen.iter().filter(|(node, effect)| *node == i && moved(effect)).count()
    };
    assert_eq!((told(&net, 0), told(&net, 1), told(&net, 2)), (1, 1, 0));
    // Handovers that must be refused.
    let slot = [Slot::new(0).unwrap()];
    assert_eq!(
        net.nodes[0].check_handover(&slot, taker).unwrap_err().to_string(),
        "ERR I'm not the owner of hash slot 0"
    );
    let stranger = net.id(2);
    assert!(net.nodes[1].check_handover(&slot, stranger).is_err(), "no sibling");
    // The slot moves back, again with a greater epoch.
    net.with(1, |node, now| node.give_slots(&slot, giver, now).unwrap());
    net.with(0, |node, now| node.take_slots(&slot, taker, now));
    net.advance(500);
    assert!((0..3).all(|i| net.nodes[i].find_node(giver).unwrap().slots.contains(slot[0])));
}

#[test]
fn a_late_claim_does_not_send_the_requests_for_a_slot_in_a_circle() {
    let mut net = process(3, 0);
    net.with(1, |node, now| drop(node.bump_config_epoch(now)));
    net.advance(500);
    let (ids, slot, now) = ([0, 1, 2].map(|i| net.id(i)), [Slot::new(5).unwrap()], net.now);
    net.nodes[0].bump_config_epoch(now);
    let held = Vec::from_iter(std::iter::from_fn(|| net.nodes[0].poll_effect()));
    net.nodes[0].give_slots(&slot, ids[1], now).unwrap();
    let epoch = net.nodes[0].current_epoch();
    let second = &mut net.nodes[1];
    second.raise_current_epoch(epoch);
    second.take_slots(&slot, ids[0], now);
    second.give_slots(&slot, ids[2], now).unwrap();
    for effect in held {
        if let Effect::Sibling { message, .. } = effect {
            second.handle_sibling(ids[0], message, now);
        }
    }
    assert!(second.find_node(ids[2]).unwrap().slots.contains(slot[0]));
}

/// The old owner has just taken the slots itself, and its packet about that is held until its file is on disk.
#[test]
fn slots_are_not_lost_to_a_claim_of_their_giver_that_comes_behind_them() {
    let mut net = process(2, 1);
    net.ok(0, "meet 127.0.0.1 7002");
    net.advance(3000);
    let (giver, taker, slot) = (net.id(0), net.id(1), [Slot::new(5).unwrap()]);
    // As far as it knows, the taker has the newest epoch.
    net.with(1, |node, now| drop(node.bump_config_epoch(now)));
    net.advance(500);
    let mut claims = Vec::new();
    net.nodes[0].bump_config_epoch(NOW + 5000);
    while let Some(effect) = net.nodes[0].poll_effect() {
        if let Effect::Sibling { message, .. } = effect {
            claims.push(message);
        }
    }
    net.nodes[0].give_slots(&slot, taker, NOW + 5000).unwrap();
    while net.nodes[0].poll_effect().is_some() {}
    let epoch = net.nodes[0].current_epoch();
    net.with(1, |node, now| {
        node.raise_current_epoch(epoch);
        node.take_slots(&slot, giver, now);
    });
    assert!(!claims.is_empty(), "it tells its sibling of its epoch");
    for claim in claims {
        net.with(1, |node, now| node.handle_sibling(giver, claim, now));
    }
    net.advance(500);
    assert!((0..3).all(|i| net.nodes[i].find_node(taker).unwrap().slots.contains(slot[0])));
}

#[test]
fn a_start_settles_a_handover_that_was_cut_short() {
    let siblings = (0..2).map(|i| ("127.0.0.1".to_string(), config(i))).collect();
    let mut nodes = bootstrap(siblings, &mut Random::from_number(9), NOW);
    let slot = Slot::new(5).unwrap();
    let (giver, taker) = (nodes[0].my_id(), nodes[1].my_id());
    nodes[0].give_slots(&[slot, Slot::ZERO], taker, NOW).unwrap();
    // The process died after the giver's file was written and before the taker claimed the slots.
    cluster::resolve_handovers(&mut nodes, NOW);
    let net = Net::of(nodes, NOW);
    for node in &net.nodes {
        assert!(node.find_node(taker).unwrap().slots.contains(slot));
        assert!(!node.find_node(giver).unwrap().slots.contains(slot));
    }
    assert!(net.logged(1, "Took over 2 slots"));
}

#[test]
fn a_start_settles_a_handover_to_a_core_that_has_missed_how_the_giver_got_the_slot() {
    let mut net = process(2, 1);
    net.ok(2, "meet 127.0.0.1 7000");
    net.advance(3000);
    let (slot, taker) = ([Slot::ZERO], net.id(1));
    grant_and_take(&mut net, &slot, 0, 2);
    net.with(0, |node, now| node.end_grant(&slot, now));
    net.advance(10_000);
    let early = net.nodes[1].nodes_conf();
    grant_and_take(&mut net, &slot, 2, 0);
    net.with(2, |node, now| node.end_grant(&slot, now));
    net.advance(10_000);
    net.with(0, |node, now| node.give_slots(&slot, taker, now).unwrap());
    let texts = [net.nodes[0].nodes_conf(), early, net.nodes[2].nodes_conf()];
    let load = |i: usize| Cluster::load(&texts[i], config(i), Random::from_number(1), net.now).unwrap();
    let mut nodes = Vec::from_iter((0..3).map(load));
    cluster::resolve_handovers(&mut nodes[..2], net.now);
    net = Net::of(nodes, net.now);
    net.advance(20_000);
    assert!(is_served_by(&net, Slot::ZERO, 1));
}

#[test]
fn the_doubts_that_a_core_has_inherited_from_its_sibling_outlast_a_restart() {
    let mut net = process(2, 1);
    net.ok(2, "meet 127.0.0.1 7000");
    net.advance(3000);
    let slots = Vec::from_iter(net.nodes[1].myself().slots.iter());
    grant_and_take(&mut net, &slots, 1, 0);
    net.with(1, |node, now| node.end_grant(&slots, now));
    net.ok(1, &format!("replicate {}", net.id(0)));
    net.advance(3000);
    let target = net.id(2);
    tell(&mut net, 1, MoveNote::Granted(target), Slot::ZERO);
    net.with(0, |node, now| assert!(node.grant_slots(&[Slot::ZERO], target, now)));
    net.ok(1, "failover takeover");
    assert_eq!(net.nodes[1].slots_in_doubt(), [Slot::ZERO]);
    net.kill(1);
    net.restart(1);
    assert_eq!(net.nodes[1].slots_in_doubt(), [Slot::ZERO]);
}

#[test]
fn a_start_suspends_an_import_if_the_sibling_may_have_forgotten_it_or_a_deletion() {
    for (source_remembers, may_lack_writes) in [(false, false), (true, false), (true, true)] {
        let siblings = (0..2).map(|i| ("127.0.0.1".to_string(), config(i))).collect();
        let mut nodes = bootstrap(siblings, &mut Random::from_number(9), NOW);
        let (slot, source, target) = (Slot::ZERO, nodes[0].my_id(), nodes[1].my_id());
        nodes[1].set_slot(slot, SetSlot::Importing(source), 0, false, NOW).unwrap();
        if source_remembers {
            nodes[0].set_slot(slot, SetSlot::Migrating(target), 0, false, NOW).unwrap();
        }
        cluster::suspend_undone_imports(&mut nodes, may_lack_writes);
        assert_eq!(nodes[1].is_collected(slot), !source_remembers || may_lack_writes);
        nodes[1].set_slot(slot, SetSlot::Importing(source), 0, false, NOW).unwrap();
        assert!(!nodes[1].is_collected(slot));
    }
}

#[test]
fn a_new_core_knows_the_slots_of_all_its_siblings_before_any_message() {
    let siblings = (0..2).map(|i| ("127.0.0.1".to_string(), config(i))).collect();
    let mut cores = bootstrap(siblings, &mut Random::from_number(9), NOW);
    cores.push(Cluster::new(config(2), Random::from_number(1), NOW));
    cluster::join_new_cores(&mut cores, &[false, false, true], NOW);
    for sibling in cores[..2].iter().map(Cluster::myself) {
        let known = cores[2].find_node(sibling.id).unwrap();
        assert_eq!((&known.slots, known.config_epoch), (&sibling.slots, sibling.config_epoch));
    }
}

#[test]
fn a_start_finds_one_owner_after_a_chain_of_handovers() {
    let slot = Slot::new(5).unwrap();
    // The owner that the file of each core names, and who must own the slot.
    for (named, owner) in [([1, 2, 0], 2), ([1, 0, 0], 1), ([0, 1, 1], 1), ([0, 2, 2], 2), ([1, 1, 0], 1)] {
        let net = process(3, 0);
        let load = |i: usize| {
            let text = net.nodes[i].nodes_conf().replace(" 0-5460", " 0-4 6-5460");
            let id = net.id(named[i]).to_string();
            let line = |line: &str| format!("{line}{}\n", if line.starts_with(&id) { " 5" } else { "" });
            Cluster::load(&text.lines().map(line).collect::<String>(), config(i), Random::from_number(1), NOW)
        };
        let mut nodes = [0, 1, 2].map(|i| load(i).unwrap());
        cluster::resolve_handovers(&mut nodes, NOW);
        let owners: Vec<usize> = (0..3).filter(|i| nodes[*i].myself().slots.contains(slot)).collect();
        assert_eq!(owners, [owner], "{named:?}");
    }
}

#[test]
fn the_cores_of_a_lone_process_send_few_messages_and_wait_for_those_that_stall() {
    const CORES: usize = 16;
    let assert_quiet = |net: &mut Net| {
        net.advance(12_000);
        let before = net.sibling_messages;
        net.advance(10_000);
        let each_second = (net.sibling_messages - before) / 10;
        assert!(each_second <= 3 * CORES, "{each_second} messages a second");
        assert!(net.nodes.iter().flat_map(Cluster::nodes).all(|node| !node.is_unreachable()));
    };
    let mut net = process(CORES, 0);
    assert_quiet(&mut net);
    for stalled in [1, 7, CORES - 1] {
        net.dead.extend(0..stalled);
        net.advance(6000);
        net.dead.clear();
        assert_quiet(&mut net);
        assert!((0..CORES).all(|i| !net.logged(i, "Cluster state changed: fail")), "{stalled} stalled");
    }
}

/// A process, and a separate master with one slot.
fn process_beside_a_voter(cores: usize) -> Net {
    let mut net = process(cores, 1);
    (0..cores).for_each(|i| net.ok(i, "delslots 0"));
    net.ok(cores, "addslots 0");
    net.ok(cores, "meet 127.0.0.1 7000");
    net.advance(20_000);
    assert!(net.nodes.iter().all(|node| node.is_ok() && node.size() == cores + 1));
    net
}

#[test]
fn a_cluster_serves_again_as_soon_as_a_stalled_core_without_replicas_does() {
    let mut net = process_beside_a_voter(3);
    net.dead.extend([0]);
    net.advance(3500);
    assert!(!net.nodes[1..].iter().any(Cluster::is_ok));
    net.dead.clear();
    net.advance(1000);
    assert!(net.nodes[..3].iter().all(Cluster::is_ok));
}

#[test]
fn in_a_cluster_the_cores_find_those_that_stall() {
    const CORES: usize = 16;
    let mut net = process_beside_a_voter(CORES);
    for stalled in [1, 7, CORES - 1] {
        net.seen.clear();
        net.dead.extend(0..stalled);
        net.advance(1400);
        assert!((stalled..CORES).all(|i| !net.logged(i, "possibly failing")), "the timeout is 2 s");
        net.advance(1600);
        for node in &net.nodes[stalled..CORES] {
            let lost = (0..CORES).filter(|i| node.find_node(net.id(*i)).unwrap().is_unreachable());
            assert!(lost.eq(0..stalled), "{}", node.nodes_text(ClientTransport::default()));
        }
        net.dead.clear();
        net.advance(12_000);
        assert!(net.nodes.iter().flat_map(Cluster::nodes).all(|node| !node.is_unreachable()));
    }
}

#[test]
fn a_core_learns_the_master_of_a_sibling_as_soon_as_it_knows_that_master() {
    let mut nodes: Vec<Cluster> =
        (0..3).map(|i| Cluster::new(config(i), Random::from_number(i as u64 + 1), NOW)).collect();
    let [first, second, _] = &mut nodes[..] else { unreachable!() };
    cluster::join_siblings(second, first, NOW);
    let ids = [first.my_id(), second.my_id()];
    nodes[..2].iter_mut().for_each(|core| core.set_siblings(ids, NOW));
    let mut net = Net::of(nodes, NOW);
    net.ok(2, "addslotsrange 0 16383");
    net.ok(0, "meet 127.0.0.1 7002");
    let master = net.id(2);
    while net.nodes[0].find_node(master).is_none_or(|node| node.slots.is_empty()) {
        net.advance(50);
    }
    assert!(net.nodes[1].find_node(master).is_none(), "the sibling is the first to know");
    net.ok(0, &format!("replicate {master}"));
    while net.nodes[1].find_node(master).is_none_or(|node| node.slots.is_empty()) {
        net.advance(50);
    }
    assert!(net.nodes[1].find_node(net.id(0)).unwrap().master.is_some());
}

#[test]
fn a_replica_that_is_restored_from_its_sibling_has_no_slots() {
    let [me, lost, master] = ["a", "b", "c"].map(|digit| digit.repeat(40));
    let text = format!(
        "{me} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-99\n\
         {lost} 127.0.0.1:7001@17001 slave {master} 0 0 2 connected 100-16383\n\
         {master} 127.0.0.1:7002@17002 master - 0 0 3 connected\n\
         vars currentEpoch 3 lastVoteEpoch 0\n"
    );
    let mut cores = Net::new(2).nodes;
    cores[0] = Cluster::load(&text, config(0), Random::from_number(1), 0).unwrap();
    let found = [true, false].map(|state| cluster::Found { state, data: false });
    assert_eq!(cluster::restore_identities(&mut cores, &found, 0), [1]);
    assert!(cores[1].myself().is_replica() && cores[1].myself().slots.is_empty());
    assert_eq!(cores[1].find_node(master.parse().unwrap()).unwrap().slots.len(), 16284);
}

#[test]
fn a_grant_to_a_sibling_lapses_once_that_sibling_is_a_replica() {
    let mut net = process(3, 0);
    let (slot, target, master) = ([Slot::ZERO], net.id(1), net.id(2));
    net.with(0, |node, now| assert!(!node.grant_slots(&slot, target, now)));
    net.advance(20_000);
    assert!(net.nodes[0].is_granted(slot[0]), "a master answers or hangs up");
    let own = Vec::from_iter(net.nodes[1].myself().slots.iter());
    net.with(1, |node, now| node.give_slots(&own, master, now).unwrap());
    net.with(2, |node, now| node.take_slots(&own, target, now));
    net.with(1, |node, now| node.slots_were_taken(now));
    net.ok(1, &format!("replicate {master}"));
    net.advance(2000);
    assert!(net.nodes[0].is_granted_until_lapse(slot[0]), "its successor may still take the slot");
    net.advance(20_000);
    assert!(!net.nodes[0].is_granted(slot[0]) && net.nodes[0].serves(slot[0]));
}

#[test]
fn a_packet_on_its_way_does_not_bring_back_an_address_that_is_no_longer_announced() {
    let mut net = process(2, 0);
    let announcing = |i| cluster::Config { announce_ip: Some("db.invalid".into()), ..config(i) };
    (0..2).for_each(|i| net.with(i, |core, now| core.set_config(announcing(i), now)));
    // What core 1 tells of this is delivered only after both have changed.
    let id = net.id(1);
    let words = ["delslots", "16383"];
    let client = cluster::Client { description: "", is_master: false };
    assert!(matches!(net.nodes[1].command(&words, &crate::kit::NoKeys, client, NOW), Some(Ok(_))));
    for (i, core) in net.nodes.iter_mut().enumerate() {
        core.set_config(config(i), NOW);
        core.assume_own_ip("127.0.0.1", NOW);
    }
    net.settle();
    assert_eq!(net.nodes[0].find_node(id).unwrap().address.ip, "127.0.0.1");
}

#[test]
fn a_core_stays_reset_when_a_sibling_gets_a_new_id() {
    let mut net = process(3, 0);
    net.ok(1, "reset soft");
    net.ok(0, "reset hard");
    let ids = [0, 1, 2].map(|i| net.id(i));
    (0..3).for_each(|i| net.with(i, |node, now| node.set_siblings(ids, now)));
    net.advance(3000);
    assert_eq!([0, 1].map(|i| net.nodes[i].nodes().count()), [1, 1]);
}
