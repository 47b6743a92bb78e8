//! Node failures: suspicion, FAIL, election, promotion and return.

use crate::kit::{Net, config};
use cluster::{Cluster, Config, Effect, Flags, NoFailover, Random, State, Stored, wire};

/// Advances the time until the condition holds, and returns how long that took, ms.
pub fn until(net: &mut Net, what: &str, limit: u64, condition: impl Fn(&Net) -> bool) -> u64 {
    let from = net.now;
    while !condition(net) {
        assert!(net.now < from + limit, "not within {limit} ms: {what}");
        net.advance(50);
    }
    net.now - from
}

#[test]
fn a_killed_master_is_replaced_at_once() {
    let mut net = Net::cluster(3, 3);
    net.kill(0);
    let took = until(&mut net, "promotion", 1500, |net| net.nodes[3].myself().is_master());
    assert!(took < 1000, "{took} ms, with a node timeout of 2000 ms");
    assert!(net.logged(3, "Start of election") && net.logged(3, "rank #0, offset 1"));
    assert!(net.seen.contains(&(3, Effect::BecomeMaster)));
    net.advance(1000);
    let old = net.id(0);
    for i in 1..6 {
        assert!(net.nodes[i].is_ok());
        assert!(net.nodes[i].find_node(old).unwrap().is_failed());
        assert_eq!(net.nodes[i].find_node(net.id(3)).unwrap().slots.len(), 5461);
    }
    assert!(net.logged(1, &format!("reported node {old} (nodename-0) as not reachable.")));
    assert!(net.logged(1, "(nodename-2) reported node"));
}

/// The other nodes reopen their links while the port of the dying process still accepts connections.
#[test]
fn a_master_that_is_killed_slowly_is_replaced_at_once() {
    let mut net = Net::cluster(3, 3);
    net.lingering = 5;
    net.kill(0);
    assert_eq!(net.lingering, 0);
    let took = until(&mut net, "promotion", 1500, |net| net.nodes[3].myself().is_master());
    assert!(took < 1000, "{took} ms, with a node timeout of 2000 ms");
}

#[test]
fn a_packet_that_is_read_after_the_first_refusal_does_not_hide_a_killed_master() {
    let mut net = Net::cluster(3, 0);
    let (dead, last_packet) = (net.id(0), net.last_sent[&0].clone());
    let link = net.nodes[1].link_accepted("127.0.0.1", "127.0.0.1", net.now).unwrap();
    net.kill(0);
    net.advance(50);
    net.with(1, |node, now| node.handle_data(link, &last_packet, now));
    net.with(1, |node, now| node.link_closed(link, now));
    let took = until(&mut net, "FAIL", 6000, |net| net.nodes[1].find_node(dead).unwrap().is_failed());
    assert!(took < 1000, "{took} ms, with a node timeout of 2000 ms");
}

#[test]
fn silence_gets_the_whole_timeout() {
    let mut net = Net::cluster(3, 3);
    net.silent.insert(0);
    let old = net.id(0);
    let took = until(&mut net, "FAIL", 6000, |net| net.nodes[1].find_node(old).unwrap().is_failed());
    assert!((2000..=4000).contains(&took), "{took} ms");
    until(&mut net, "promotion", 3000, |net| net.nodes[3].myself().is_master());
    assert!(matches!(net.nodes[0].state(), State::Fail(_)));
    net.silent.clear();
    until(&mut net, "return", 10_000, |net| net.nodes[0].myself().is_replica());
    net.advance(3000);
    assert!(net.nodes.iter().all(|node| node.is_ok()));
    let follows =
        |(i, e): &(usize, Effect)| *i == 0 && matches!(e, Effect::BecomeReplicaOf { full_sync: false, .. });
    assert!(net.seen.iter().any(follows), "it shares the history of its shard");
}

#[test]
fn the_last_suspicion_is_the_verdict() {
    let mut net = Net::cluster(3, 3);
    net.silent.insert(0);
    let (old, suspects) = (net.id(0), |net: &Net| [1, 2].iter().all(|i| net.logged(*i, "possibly failing")));
    until(&mut net, "suspicion", 6000, suspects);
    let took = until(&mut net, "FAIL", 3000, |net| net.nodes[1].find_node(old).unwrap().is_failed());
    assert!(took <= 50, "{took} ms: nobody waits for the next ping");
}

#[test]
fn fast_detection_can_be_switched_off() {
    let mut net = Net::cluster(3, 0);
    for i in 0..3 {
        let mut config = crate::kit::config(i);
        config.fast_failure_detection = false;
        net.with(i, |node, now| node.set_config(config, now));
    }
    let old = net.id(0);
    net.kill(0);
    let took = until(&mut net, "FAIL", 6000, |net| net.nodes[1].find_node(old).unwrap().is_failed());
    assert!(took >= 2000, "{took} ms");
}

#[test]
fn the_replica_with_more_data_wins() {
    let mut net = Net::cluster(3, 6);
    net.offsets.insert(3, 10);
    net.offsets.insert(6, 20);
    net.advance(3000);
    net.kill(0);
    until(&mut net, "promotion", 3000, |net| net.nodes[6].myself().is_master());
    assert!(net.logged(6, "rank #0, offset 20") && !net.nodes[3].myself().is_master());
    until(&mut net, "the other follows", 2000, |net| {
        net.nodes[3].node(net.nodes[3].myself().master.unwrap()).unwrap().id == net.id(6)
    });
}

/// The master took a newer epoch and died before this replica heard of it. Only the voters can tell the replica.
#[test]
fn a_replica_that_missed_its_masters_last_epoch_is_told_by_the_voters() {
    let mut net = Net::cluster(3, 3);
    let old = net.id(0);
    let epoch = |net: &Net, i: usize| net.nodes[i].find_node(old).unwrap().config_epoch;
    let before = epoch(&net, 3);
    net.silent.insert(3);
    net.command(0, "bumpepoch").expect("a newer epoch");
    until(&mut net, "news of it", 2000, |net| [1, 2].iter().all(|i| epoch(net, *i) == epoch(net, 0)));
    net.kill(0);
    net.silent.clear();
    until(&mut net, "promotion", 5000, |net| net.nodes[3].myself().is_master());
    assert!(net.logged(1, &format!("> reqEpoch ({before})")), "it stood with the epoch it knew");
}

#[test]
fn a_replica_may_be_told_not_to_stand() {
    let mut net = Net::cluster(3, 3);
    let mut config = crate::kit::config(3);
    config.replica_no_failover = NoFailover::Yes;
    net.with(3, |node, now| node.set_config(config, now));
    net.advance(2000);
    assert!(net.nodes[1].find_node(net.id(3)).unwrap().flags.has(Flags::NOFAILOVER));
    net.kill(0);
    net.advance(8000);
    assert!(net.nodes[3].myself().is_replica());
    assert!(!net.nodes[1].is_ok(), "its slots are not served");
    net.ok(3, "failover force");
    until(&mut net, "promotion by hand", 2000, |net| net.nodes[3].myself().is_master());
}

#[test]
fn manual_failover_waits_for_the_last_write() {
    let mut net = Net::cluster(3, 3);
    assert_eq!(net.error(0, "failover"), "ERR You should send CLUSTER FAILOVER to a replica");
    assert_eq!(net.error(3, "failover maybe"), "ERR syntax error");
    net.offsets.insert(0, 100);
    net.offsets.insert(3, 90);
    net.advance(200);
    net.ok(3, "failover");
    assert!(net.seen.iter().any(|(i, e)| *i == 0 && matches!(e, Effect::PauseClients { .. })));
    net.advance(500);
    assert!(net.nodes[3].myself().is_replica(), "ten bytes are still to come");
    net.offsets.insert(3, 100);
    net.unsynced.insert(3);
    net.advance(500);
    assert!(net.nodes[3].myself().is_replica(), "they are not on its disk yet");
    net.unsynced.clear();
    until(&mut net, "promotion", 1000, |net| net.nodes[3].myself().is_master());
    until(&mut net, "the old master follows", 1000, |net| net.nodes[0].myself().is_replica());
    assert!(net.seen.contains(&(0, Effect::ResumeClients)));
    assert!(net.logged(3, "All primary replication stream processed, manual failover can start."));
    net.advance(1000);
    assert!(net.nodes.iter().all(|node| node.is_ok()));
}

#[test]
fn a_successor_that_restarts_empty_gives_way_to_a_node_that_has_not_connected_yet() {
    // The former master, or its other replica.
    for (survivor, lost) in [(0, 6), (6, 0)] {
        let mut net = Net::cluster(3, 4);
        net.offsets.extend([(0, 100), (3, 100), (6, 100)]);
        net.advance(200);
        net.ok(3, "failover force");
        until(&mut net, "demotion", 1000, |net| net.nodes[0].myself().is_replica());
        net.unlinked.insert(survivor);
        net.kill(lost);
        net.offsets.insert(3, 0);
        net.advance(200);
        net.with(3, |node, now| node.unranked_data_loaded(now));
        until(&mut net, "the return of the data", 10_000, |net| net.nodes[survivor].myself().is_master());
    }
}

#[test]
fn a_successor_that_restarts_empty_gives_way_to_a_master_that_saw_the_cluster_down() {
    let mut net = Net::cluster(3, 3);
    net.offsets.extend([(0, 100), (3, 100)]);
    [2, 5].into_iter().for_each(|node| net.kill(node));
    until(&mut net, "the loss of a shard", 60_000, |net| !net.nodes[0].is_ok());
    net.unlinked.insert(0);
    net.ok(3, "failover force");
    until(&mut net, "demotion", 1000, |net| net.nodes[0].myself().is_replica());
    net.offsets.insert(3, 0);
    net.advance(200);
    net.with(3, |node, now| node.unranked_data_loaded(now));
    until(&mut net, "the return of the data", 10_000, |net| net.nodes[0].myself().is_master());
}

#[test]
fn a_node_that_has_not_connected_yet_replaces_no_better_snapshot_of_its_successor() {
    // An outdated AOF has no offset.
    for (saved, is_unranked, winner) in [(90, true, 0), (110, true, 3), (90, false, 3), (0, false, 3)] {
        let mut net = Net::cluster(3, 3);
        net.offsets.extend([(0, 100), (3, saved)]);
        net.unlinked.insert(0);
        net.advance(200);
        net.ok(3, "failover force");
        until(&mut net, "demotion", 1000, |net| net.nodes[0].myself().is_replica());
        net.advance(200);
        net.with(3, |node, now| {
            if is_unranked { node.unranked_data_loaded(now) } else { node.snapshot_loaded(saved, now) }
        });
        until(&mut net, "the decision", 10_000, |net| !net.nodes[3].may_be_stale());
        assert!(net.nodes[winner].myself().is_master(), "{saved} {is_unranked}");
    }
}

/// Node 3 has replaced node 0, and restarts with a snapshot from before that, of the generation 5 and the offset 100. Node 0
/// restarts at the same time, with a snapshot at `position`. It has heard of the failover if it `is_demoted`.
fn restart_with_predecessor(net: &mut Net, (generation, offset): (u64, i64), is_demoted: bool) {
    net.silent.extend((!is_demoted).then_some(0));
    net.ok(3, "failover force");
    net.advance(1000);
    net.restart_with(&[(0, Stored::Snapshot), (3, Stored::Snapshot)]);
    net.silent.clear();
    net.offsets.extend([(0, offset), (3, 100)]);
    net.generations.extend([(0, generation), (3, 5)]);
    net.advance(50);
    net.with(3, |node, now| node.unranked_data_loaded(now));
}

#[test]
fn a_predecessor_that_returns_as_a_master_takes_over_if_it_has_more_of_the_same_history() {
    for (position, is_demoted, winner) in
        [((5, 101), false, 0), ((5, 100), false, 3), ((6, 101), false, 3), ((5, 101), true, 3)]
    {
        let mut net = Net::cluster(3, 3);
        restart_with_predecessor(&mut net, position, is_demoted);
        until(&mut net, "the decision", 10_000, |net| !net.nodes[3].may_be_stale());
        assert!(net.nodes[winner].myself().is_master(), "{position:?} {is_demoted}");
    }
}

#[test]
fn such_a_predecessor_comes_after_a_replica_that_has_kept_running() {
    for silent_ms in [0, 3000] {
        let mut net = Net::cluster(3, 4);
        net.offsets.insert(6, 150);
        net.generations.insert(6, 6);
        restart_with_predecessor(&mut net, (5, 900), false);
        net.silent.insert(6);
        net.advance(silent_ms);
        net.silent.clear();
        net.left_behind.insert(6);
        until(&mut net, "the decision", 10_000, |net| !net.nodes[3].may_be_stale());
        assert!(net.nodes[6].myself().is_master(), "{silent_ms}");
    }
}

#[test]
fn the_generation_ranks_a_snapshot_before_its_offset_does() {
    // The snapshot has the generation 5 and the offset 100.
    for (generation, offset, winner) in
        [(4, 900, 0), (5, 100, 0), (5, 101, 3), (6, 2, 3), (0, 99, 0), (0, 101, 3)]
    {
        let mut net = Net::cluster(3, 3);
        net.offsets.extend([(0, 100), (3, offset)]);
        net.generations.extend([(0, 5), (3, generation)]);
        net.left_behind.insert(3);
        net.advance(3000);
        net.with(0, |node, now| node.unranked_data_loaded(now));
        until(&mut net, "the decision", 10_000, |net| !net.nodes[0].may_be_stale());
        assert!(net.nodes[winner].myself().is_master(), "{generation} {offset}");
    }
}

#[test]
fn a_master_that_returns_at_another_address_with_an_older_snapshot_gives_way() {
    let mut net = Net::cluster(3, 3);
    net.offsets.extend([(0, 90), (3, 100)]);
    let config = cluster::Config { announce_ip: Some("127.0.0.2".into()), ..crate::kit::config(0) };
    net.with(0, |node, now| node.set_config(config, now));
    let is_new_link =
        |effect: &Effect| matches!(effect, Effect::BecomeReplicaOf { ip, .. } if ip == "127.0.0.2");
    until(&mut net, "the new address", 5000, |net| net.seen.iter().any(|(_, effect)| is_new_link(effect)));
    net.unlinked.insert(3);
    net.advance(200);
    net.with(0, |node, now| node.snapshot_loaded(90, now));
    until(&mut net, "the return of the data", 10_000, |net| net.nodes[3].myself().is_master());
}

#[test]
fn manual_failover_gives_up() {
    let mut net = Net::cluster(3, 3);
    net.offsets.insert(0, 100);
    net.advance(200);
    net.ok(3, "failover");
    net.advance(6000);
    assert!(net.logged(3, "Manual failover timed out.") && net.logged(0, "Manual failover timed out."));
    assert!(net.seen.contains(&(0, Effect::ResumeClients)));
    assert!(net.nodes[0].myself().is_master());
}

#[test]
fn takeover_asks_nobody() {
    let mut net = Net::cluster(3, 3);
    for i in [0, 1, 2] {
        net.kill(i);
    }
    net.advance(300);
    assert_eq!(net.error(3, "failover"), "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE");
    net.ok(3, "failover takeover");
    assert!(net.nodes[3].myself().is_master() && net.nodes[3].myself().config_epoch > 3);
    assert_eq!(net.nodes[4].find_node(net.id(3)).unwrap().slots.len(), 5461);
}

#[test]
fn a_replica_moves_to_an_orphaned_master() {
    let mut net = Net::cluster(2, 4);
    for i in [3, 5] {
        net.kill(i); // Both replicas of master 1.
    }
    // All nodes are on one host here, so the migration takes the longer delay.
    until(&mut net, "migration", 20_000, |net| {
        [2, 4]
            .into_iter()
            .any(|i| net.nodes[i].node(net.nodes[i].myself().master.unwrap()).unwrap().id == net.id(1))
    });
    let moved = [2, 4].into_iter().filter(|i| net.logged(*i, "Migrating to orphaned primary")).count();
    assert_eq!(moved, 1);
}

#[test]
fn dropped_packets_and_killed_links() {
    let mut net = Net::cluster(3, 0);
    let other = net.id(1);
    net.with(0, |node, now| node.debug_kill_links("all", other.as_str(), now).unwrap());
    net.advance(300);
    assert_eq!(net.nodes[0].links_view().iter().filter(|link| link.node == other).count(), 2);
    let error = net.nodes[0].debug_kill_links("up", other.as_str(), net.now).unwrap_err();
    assert_eq!(error.to_string(), "ERR Unknown direction up");
    net.nodes[0].debug_drop_packets(Some(0));
    net.nodes[0].debug_close_link_on_drop(true);
    net.advance(3000);
    assert!(net.logged(0, "Dropping packet that matches debug drop filter"));
    assert!(net.logged(0, "Closing link for matching packet type 0"));
}

#[test]
fn published_messages_reach_the_right_nodes() {
    let mut net = Net::cluster(2, 2);
    net.with(0, |node, _| node.publish(b"news", b"hello", false));
    net.with(0, |node, _| node.publish(b"shard", b"hello", true));
    let got = |i: usize, name: &[u8]| {
        net.seen
            .iter()
            .any(|(n, e)| *n == i && matches!(e, Effect::Publish { channel, .. } if channel == name))
    };
    assert!([1, 2, 3].into_iter().all(|i| got(i, b"news")));
    assert_eq!([1, 2, 3].map(|i| got(i, b"shard")), [false, true, false], "2 replicates 0");
}

/// As in Redis, even if the receiver's own link is open.
#[test]
fn a_message_is_lost_where_the_link_is_down() {
    let mut net = Net::cluster(2, 1);
    let (lost, now) = (net.id(2), net.now);
    net.nodes[0].set_config(Config { fast_failure_detection: false, ..config(0) }, now);
    net.nodes[0].debug_kill_links("to", lost.as_str(), now).unwrap();
    net.with(0, |node, _| node.publish(b"news", b"hello", false));
    let got =
        |net: &Net, i: usize| net.seen.iter().any(|(n, e)| *n == i && matches!(e, Effect::Publish { .. }));
    assert_eq!((got(&net, 1), got(&net, 2)), (true, false));
}

#[test]
fn a_light_packet_from_a_stranger_closes_the_link() {
    let mut net = Net::new(1);
    let link = net.nodes[0].link_accepted("10.0.0.9", "10.0.0.1", net.now).unwrap();
    let body = wire::Body::Publish { channel: b"c", message: b"m", sharded: false, forward: false };
    let bytes = wire::encode(&wire::Packet::Light(body));
    net.with(0, |node, now| node.handle_data(link, &bytes, now));
    assert!(net.logged(0, "as its first message on the link"));
    assert!(!net.seen.iter().any(|(_, e)| matches!(e, Effect::Publish { .. })));
}

/// A voter without an open link to the candidate, for example because the candidate has just joined, replies on the
/// candidate's link.
#[test]
fn a_vote_reaches_who_has_just_joined() {
    let mut net = Net::cluster(3, 3);
    let candidate = net.id(3);
    for voter in 0..3 {
        let link = net.nodes[voter].find_node(candidate).and_then(|node| node.link).expect("it is open");
        let now = net.now;
        // Otherwise the link would be reopened at once.
        net.nodes[voter].set_config(Config { fast_failure_detection: false, ..config(voter) }, now);
        net.nodes[voter].link_closed(link, now);
        assert!(net.nodes[voter].find_node(candidate).is_some_and(|node| node.link.is_none()));
    }
    net.ok(3, "failover force");
    assert!(net.nodes[3].myself().is_master(), "all of it in one moment, before a link is opened again");
}

/// Packets that a replica sent before its promotion may arrive late, after a network interruption.
#[test]
fn packets_of_the_past_make_no_replica_of_a_master() {
    let mut net = Net::cluster(3, 3);
    let before = net.last_sent[&3].clone();
    net.ok(3, "failover force");
    let promoted = net.id(3);
    net.deliver(3, 1, &before);
    let node = net.nodes[1].find_node(promoted).unwrap();
    assert!(node.is_master() && node.slots.len() == 5461);
    assert!(net.logged(1, "Ignore stale message"));
}

/// Two shards change masters, and a replica only hears that the old ones were demoted.
#[test]
fn a_majority_is_not_less_for_masters_that_are_not_heard_of_yet() {
    let mut net = Net::cluster(5, 5);
    assert_eq!(net.nodes[5].quorum(), 3);
    net.silent.insert(5);
    [8, 9].into_iter().for_each(|new| net.ok(new, "failover force"));
    net.advance(500);
    for old in [3, 4] {
        let word = net.last_sent[&old].clone();
        net.deliver(old, 5, &word);
        assert!(net.nodes[5].find_node(net.id(old)).is_some_and(|node| node.is_replica()));
    }
    assert_eq!((net.nodes[5].size(), net.nodes[5].quorum()), (3, 3));
}

#[test]
fn the_best_replica_starts_at_once_and_other_shards_go_on() {
    let mut net = Net::cluster(3, 6);
    net.offsets.insert(6, 20); // Too late for the other replica to have heard of it.
    net.kill(0);
    let old = net.id(0);
    until(&mut net, "FAIL", 1000, |net| net.nodes[1].find_node(old).unwrap().is_failed());
    assert!(net.nodes[6].myself().is_master() && !net.logged(3, "Starting a failover election"));
    assert!((1..9).all(|i| !net.logged(i, "Cluster state changed")));
}

#[test]
fn the_cluster_is_down_when_the_election_has_had_its_chance() {
    let mut net = Net::cluster(3, 3);
    net.nodes[3].debug_drop_packets(Some(6)); // Votes.
    net.kill(0);
    let took = until(&mut net, "the state fail", 3000, |net| !net.nodes[1].is_ok());
    assert!(took >= 2000, "{took} ms");
    net.nodes[3].debug_drop_packets(None);
    until(&mut net, "another ballot", 1600, |net| net.nodes[1].is_ok());
}

#[test]
fn a_master_that_stalls_for_less_than_the_timeout_stays() {
    let mut net = Net::cluster(3, 3);
    net.silent.insert(0);
    net.advance(1700);
    net.silent.clear();
    net.advance(3000);
    assert!((0..6).all(|i| !net.logged(i, "possibly failing")));
}

#[test]
fn a_winner_is_not_replaced_for_having_failed_as_a_replica() {
    let mut net = Net::cluster(3, 3);
    let (id, slots) = (net.id(3), net.nodes[0].myself().slots.bits());
    let sent = net.last_sent[&1].clone();
    net.silent.insert(3); // Its old master hears of it only from a voter.
    for body in [wire::Body::Fail(id), wire::Body::Update { epoch: 100, id, slots: &slots }] {
        let Ok(wire::Packet::Full(header, _)) = wire::decode(&sent) else { panic!("no full packet") };
        net.deliver(1, 0, &wire::encode(&wire::Packet::Full(header, body)));
    }
    net.advance(200);
    assert!(net.logged(0, "FAIL message received") && net.nodes[0].myself().is_replica());
    assert!(!net.nodes[0].find_node(id).unwrap().is_failed());
    assert!(!net.logged(0, "Start of election"));
}

/// Kills master `old` and lets its replica take over. It returns with an epoch that it took unheard, and that is so far
/// `ahead` of its successor's.
pub fn return_with_an_unheard_epoch(old: usize, ahead: u64, meanwhile: fn(&mut Net, usize)) -> Net {
    let mut net = Net::cluster(3, 3);
    net.kill(old);
    until(&mut net, "promotion", 10_000, |net| net.nodes[old + 3].myself().is_master());
    meanwhile(&mut net, old + 3);
    let [known, elected] = [old, old + 3].map(|i| net.nodes[i].myself().config_epoch);
    let text = net.nodes[old]
        .nodes_conf()
        .replace(&format!(" {known} connected "), &format!(" {} connected ", elected + ahead));
    net.nodes[old] = Cluster::load(&text, config(old), Random::from_number(1), net.now).unwrap();
    assert_eq!(net.nodes[old].myself().config_epoch, elected + ahead);
    net.restart(old);
    net
}

fn restart(net: &mut Net, node: usize) {
    net.kill(node);
    net.restart(node);
}

fn assert_successor_stays(ahead: u64, meanwhile: fn(&mut Net, usize)) {
    for old in 0..3 {
        let mut net = return_with_an_unheard_epoch(old, ahead, meanwhile);
        net.with(old, |node, now| node.log_loaded(false, now));
        net.advance(5000);
        assert!(net.nodes[old].myself().is_replica() && net.nodes[old + 3].myself().is_master(), "{old}");
        assert!(!net.logged(old + 3, "Reconfiguring myself"));
        assert!(!net.nodes[old + 3].nodes_conf().contains("predecessor"));
    }
}

#[test]
fn a_successor_wins_the_collision_with_its_predecessor() {
    assert_successor_stays(0, |_, _| ());
}

#[test]
fn a_successor_outbids_the_greater_epoch_of_its_predecessor() {
    assert_successor_stays(5, |net, _| net.advance(3000));
}

#[test]
fn a_successor_remembers_its_predecessor_after_a_restart() {
    assert_successor_stays(0, restart);
}

#[test]
fn a_successor_that_was_away_does_not_outbid_a_predecessor_that_has_served_since() {
    for restarts in [true, false] {
        let mut net = return_with_an_unheard_epoch(0, 1, Net::kill);
        net.advance(3 * config(3).node_timeout);
        assert!(net.nodes[0].myself().is_master() && net.nodes[0].is_ok());
        restart(&mut net, 0);
        if restarts {
            net.restart(3);
        }
        net.dead.remove(&3);
        net.unlinked.insert(3);
        net.advance(500);
        assert!(net.logged(3, "Reconfiguring myself") && !net.logged(3, "has returned"), "{restarts}");
    }
}

#[test]
fn a_predecessor_with_a_newer_epoch_and_older_data_gives_way_again() {
    let mut net = return_with_an_unheard_epoch(0, 1, |_, _| ());
    // The successor hears of it from a voter first.
    let (old, sent) = (net.nodes[0].myself(), net.last_sent[&1].clone());
    let update = wire::Body::Update { epoch: old.config_epoch, id: old.id, slots: &old.slots.bits() };
    let Ok(wire::Packet::Full(header, _)) = wire::decode(&sent) else { panic!("no full packet") };
    net.deliver(1, 3, &wire::encode(&wire::Packet::Full(header, update)));
    assert!(net.nodes[3].myself().is_replica());
    net.unlinked.insert(3);
    net.offsets.insert(0, 0);
    net.with(0, |node, now| node.snapshot_loaded(0, now));
    until(&mut net, "the return of the data", 10_000, |net| net.nodes[0].myself().is_replica());
    assert!(net.nodes[3].myself().is_master());
}
