//! A master that is cut off stops serving before it can be replaced, and no other master stops with it.

use cluster::{Cluster, Config, DownReason, FailoverMode, State};

use crate::failover::until;
use crate::kit::{Net, config};
use crate::siblings::process;

const TIMEOUTS: [u64; 3] = [1000, 2000, 15_000];

/// Three shards, of which node 0 has the replicas 3 and 6. `phase` shifts what follows against the pings.
fn shards(node_timeout: u64, phase: u64) -> Net {
    let mut net = Net::cluster(3, 4);
    for i in 0..7 {
        net.with(i, |node, now| node.set_config(Config { node_timeout, ..config(i) }, now));
    }
    net.advance(node_timeout + phase);
    net
}

fn each_case(story: impl Fn(Net, u64, &str)) {
    for timeout in TIMEOUTS {
        for phase in (0..1000).step_by(50) {
            story(shards(timeout, phase), timeout, &format!("timeout {timeout}, phase {phase}"));
        }
    }
}

fn stops_before_it_is_flagged(cut: impl Fn(&mut Net)) {
    each_case(|mut net, timeout, case| {
        let master = net.id(0);
        cut(&mut net);
        let is_flagged = |net: &Net| net.nodes[1..3].iter().any(|v| v.find_node(master).unwrap().is_failed());
        let took = until(&mut net, "FAIL", 2 * timeout, is_flagged);
        assert!(!net.nodes[0].is_ok(), "{case}");
        assert!(took <= timeout + 600, "{case}: {took} ms");
    });
}

#[test]
fn a_master_that_is_cut_off_stops_before_it_is_flagged() {
    stops_before_it_is_flagged(|net| net.silent.extend([0]));
}

#[test]
fn a_master_that_hears_but_is_not_heard_stops_before_it_is_flagged() {
    stops_before_it_is_flagged(|net| net.mute.extend([0]));
}

#[test]
fn a_master_whose_save_does_not_end_stops_before_its_siblings_flag_it() {
    for node_timeout in [2000, 3000, 15_000] {
        for phase in (0..1500).step_by(50) {
            let mut net = process(3, 1);
            (0..4).for_each(|i| {
                net.with(i, |node, now| node.set_config(Config { node_timeout, ..config(i) }, now))
            });
            net.ok(3, "meet 127.0.0.1 7000");
            net.advance(3000);
            let master = net.id(0);
            net.ok(3, &format!("replicate {master}"));
            net.advance(3000 + phase);
            net.mute.insert(0);
            net.await_save(0, true);
            let took = until(&mut net, "it stops", node_timeout, |net| !net.nodes[0].is_ok());
            assert!(!net.nodes[1].find_node(master).unwrap().is_failed(), "{node_timeout}, {phase}");
            assert!(took + 2000 > node_timeout, "{node_timeout}, {phase}: {took} ms");
        }
    }
}

#[test]
fn such_a_master_waits_for_news_afterwards_and_one_without_replicas_serves_on() {
    let mut net = Net::cluster(3, 1);
    (0..2).for_each(|i| net.await_save(i, true));
    net.advance(1500);
    assert!(!net.nodes[0].is_ok() && net.nodes[1].is_ok());
    net.await_save(0, false);
    let took = until(&mut net, "it serves", 3000, |net| net.nodes[0].is_ok());
    assert!(took >= config(0).node_timeout - 100, "{took} ms");
}

#[test]
fn a_master_serves_on_without_a_replica_and_a_minority_of_the_voters() {
    each_case(|mut net, timeout, case| {
        net.silent.extend([1, 3]);
        net.advance(2 * timeout);
        assert!(!net.logged(0, "Cluster state changed: fail"), "{case}");
    });
}

#[test]
fn a_master_serves_on_through_a_short_partition() {
    each_case(|mut net, timeout, case| {
        net.silent.insert(0);
        net.advance(timeout / 5);
        net.silent.clear();
        net.advance(timeout / 2);
        assert!(!net.logged(0, "Cluster state changed: fail"), "{case}");
    });
}

/// The silence of its replicas was its own doing, and the voters' answers may be waiting in its sockets.
#[test]
fn a_master_that_has_stalled_gives_the_voters_time_to_answer() {
    each_case(|mut net, timeout, case| {
        net.silent.insert(0);
        for stall in [timeout - 100, timeout - 100] {
            net.now += stall;
            net.with(0, |node, now| node.tick(now));
        }
        assert!(!net.logged(0, "No answer from a majority"), "{case}");
    });
}

/// Its driver drops packets while it cannot write `nodes.conf`.
#[test]
fn a_master_whose_pings_were_dropped_repeats_them_and_serves_on() {
    let mut net = shards(15_000, 0);
    net.mute.insert(0);
    net.silent.insert(3);
    net.advance(3000);
    net.mute.clear();
    net.with(0, |node, now| node.resume_after_loss(now));
    net.advance(30_000);
    assert!(!net.logged(0, "Cluster state changed: fail"));
}

#[test]
fn the_deadline_of_a_stalled_master_ends_before_it_is_flagged() {
    each_case(|mut net, timeout, case| {
        let (master, deadline) = (net.id(0), net.nodes[0].stall_deadline().unwrap());
        net.dead.insert(0);
        net.silent.insert(0);
        let is_flagged = |net: &Net| net.nodes[1..3].iter().any(|v| v.find_node(master).unwrap().is_failed());
        until(&mut net, "FAIL", 2 * timeout, is_flagged);
        assert!(net.now > deadline, "{case}");
    });
}

#[test]
fn a_new_master_has_a_deadline_before_its_predecessor_has_said_that_it_follows() {
    let mut net = Net::cluster(3, 1);
    net.nodes[3].failover(FailoverMode::Takeover, "test", net.now).unwrap();
    assert!(net.nodes[3].myself().is_master() && !net.nodes[3].has_replicas());
    assert!(net.nodes[3].stall_deadline().is_some());
}

#[test]
fn masters_that_have_all_stalled_wait_a_second_if_they_have_a_replica() {
    let mut net = Net::cluster(3, 1);
    net.now += 60_000;
    net.advance(50);
    assert_eq!([0, 1].map(|i| net.nodes[i].state()), [State::Fail(DownReason::Rejoining), State::Ok]);
    net.advance(1100);
    assert!(net.nodes[0].is_ok() && net.nodes[0].myself().is_master());
}

/// The packets that would tell it of a successor are still in its sockets.
#[test]
fn a_second_stall_does_not_use_up_that_second() {
    let first_events: [fn(&mut Cluster, u64); 3] = [
        Cluster::tick,
        |node, now| node.set_config(config(0), now),
        |node, now| node.handle_notices([], now),
    ];
    for event in first_events {
        let mut net = Net::cluster(3, 1);
        net.now += 60_000;
        net.with(0, |node, now| node.tick(now));
        net.now += 1500;
        net.with(0, event);
        net.advance(600);
        assert_eq!(net.nodes[0].settle_role(), None);
        net.advance(500);
        assert_eq!(net.nodes[0].settle_role(), Some(true));
    }
}

#[test]
fn a_stall_does_not_use_up_the_wait_after_a_start_or_a_partition() {
    let restart = |net: &mut Net| {
        net.kill(1);
        net.restart(1);
    };
    let rejoin = |net: &mut Net| {
        net.silent.insert(1);
        net.dead.insert(4);
        net.advance(30_000);
        net.silent.clear();
        until(net, "answers", 20_000, |net| net.nodes[1].state() == State::Fail(DownReason::Rejoining));
    };
    for (begin_wait, wait) in [(restart as fn(&mut Net), 2000), (rejoin, 5000)] {
        let mut net = shards(15_000, 0);
        begin_wait(&mut net);
        net.advance(100);
        net.now += wait;
        net.advance(wait / 2);
        assert!(!net.nodes[1].is_ok(), "{wait}");
        net.advance(wait);
        assert!(net.nodes[1].is_ok(), "{wait}");
    }
}

#[test]
fn a_replica_that_is_promoted_right_after_its_start_waits_like_a_master_that_has_started() {
    let mut net = shards(1000, 0);
    net.kill(3);
    net.restart(3);
    net.advance(200);
    net.ok(3, "DELSLOTS 16383");
    assert_eq!(net.nodes[3].state(), State::Fail(DownReason::SlotsUncovered));
    net.ok(3, "FAILOVER TAKEOVER");
    net.advance(200);
    assert_eq!(net.nodes[3].state(), State::Fail(DownReason::Starting));
    assert!(net.nodes[3].may_be_replaced());
}

#[test]
fn a_master_that_restarts_behind_a_partition_does_not_serve() {
    let mut net = shards(15_000, 0);
    net.kill(0);
    net.advance(2000);
    net.silent.insert(0);
    net.restart(0);
    for _ in 0..200 {
        net.advance(100);
        assert!(!net.nodes[0].is_ok(), "its successor has the slots");
    }
    net.silent.clear();
    net.advance(5000);
    assert!(net.nodes[0].myself().is_replica() && net.nodes[0].is_ok());
}

#[test]
fn a_replaced_master_that_cannot_reach_its_successor_learns_of_it_from_their_predecessor() {
    let mut net = shards(15_000, 0);
    net.kill(0);
    net.advance(2000);
    let [first, second] = if net.nodes[3].myself().is_master() { [3, 6] } else { [6, 3] };
    net.kill(first);
    net.advance(5000);
    net.restart(0);
    net.advance(2000);
    assert!(net.nodes[second].myself().is_master() && net.nodes[0].myself().is_replica());
    // The first that it hears of its successor is that node 0 follows it.
    net.apart = (1..7).map(|other| [first, other]).filter(|pair| pair[1] != first).collect();
    net.restart(first);
    net.advance(1000);
    assert!(net.nodes[first].myself().is_replica());
}
