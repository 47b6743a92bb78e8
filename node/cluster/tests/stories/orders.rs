//! Failovers on order: of operators, several at a time, and of a master that is about to end.

use cluster::{Config, Effect, FailoverMode, ProcessId};

use crate::failover::until;
use crate::kit::{Net, config};

/// Gives all orders before any packet is delivered.
fn order(net: &mut Net, replicas: &[usize], mode: FailoverMode) {
    for i in replicas {
        net.nodes[*i].failover(mode, "test", net.now).expect("it is a replica");
    }
    net.settle();
}

fn masters(net: &Net) -> Vec<usize> {
    (0..net.nodes.len()).filter(|i| net.nodes[*i].myself().is_master()).collect()
}

#[test]
fn all_shards_fail_over_there_and_back_without_any_time_passing() {
    for shards in [3, 8] {
        let mut net = Net::cluster(shards, shards);
        for round in 1..=4 {
            let replicas: Vec<usize> = (0..shards).map(|i| i + round % 2 * shards).collect();
            order(&mut net, &replicas, if round < 4 { FailoverMode::Graceful } else { FailoverMode::Force });
            assert_eq!(masters(&net), replicas, "round {round}");
            for (i, node) in net.nodes.iter().enumerate() {
                assert_eq!(node.nodes().filter(|other| other.is_replica()).count(), shards);
                assert!(!net.logged(i, "Cluster state changed") && !net.logged(i, "collision"));
            }
        }
    }
}

#[test]
fn orders_at_once_also_happen_where_voters_take_one_epoch_at_a_time() {
    let mut net = Net::cluster(5, 5);
    for i in 0..5 {
        net.with(i, |node, now| node.set_config(Config { standard_elections: true, ..config(i) }, now));
    }
    net.advance(3000);
    order(&mut net, &[5, 6, 7, 8, 9], FailoverMode::Graceful);
    until(&mut net, "all five", 1000, |net| masters(net) == [5, 6, 7, 8, 9]);
}

#[test]
fn the_same_order_twice_happens_and_lets_no_write_through() {
    let mut net = Net::cluster(3, 3);
    order(&mut net, &[4, 4], FailoverMode::Force);
    net.offsets.insert(0, 100);
    order(&mut net, &[3, 3], FailoverMode::Graceful);
    assert!(!net.seen.contains(&(0, Effect::ResumeClients)));
    net.offsets.insert(3, 100);
    until(&mut net, "both", 200, |net| masters(net) == [2, 3, 4]);
}

#[test]
fn a_request_that_is_lost_with_its_link_is_repeated() {
    let mut net = Net::cluster(3, 3);
    net.nodes[3].failover(FailoverMode::Graceful, "test", net.now).unwrap();
    net.reset_links(3);
    until(&mut net, "the order of the operator", 1000, |net| masters(net) == [1, 2, 3]);
    net.nodes[1].leave(true, net.now);
    net.reset_links(1);
    until(&mut net, "that of the master", 1000, |net| masters(net) == [2, 3, 4]);
}

#[test]
fn a_master_that_has_missed_the_win_does_not_outbid_the_winner() {
    for away in [4900, 5200, 9000, 12_000] {
        let mut net = Net::cluster(3, 3);
        net.offsets.insert(0, 100);
        order(&mut net, &[3], FailoverMode::Graceful);
        net.silent.insert(0);
        net.offsets.insert(3, 100);
        net.advance(away);
        net.silent = [3].into();
        net.advance(1000);
        net.silent.clear();
        net.advance(3000);
        assert_eq!(masters(&net), [1, 2, 3], "after {away} ms");
    }
}

/// Node 3 wins, and fails before anybody has heard of that. Its master has the default node timeout.
fn unheard_win() -> Net {
    let mut net = Net::cluster(3, 3);
    net.with(0, |node, now| node.set_config(Config { node_timeout: 15_000, ..config(0) }, now));
    net.doomed = Some(3);
    order(&mut net, &[3], FailoverMode::Graceful);
    assert_eq!(masters(&net), [0, 1, 2, 3]);
    net
}

/// Whether node 0 takes writes.
fn takes_writes(net: &Net) -> bool {
    let last_pause = net.seen.iter().rev().find_map(|seen| match seen {
        (0, Effect::PauseClients { until }) => Some(until.unwrap_or(u64::MAX)),
        (0, Effect::ResumeClients) => Some(0),
        _ => None,
    });
    net.nodes[0].is_ok() && last_pause.is_none_or(|until| until <= net.now)
}

fn assert_winner_is_outbid(mut net: Net, case: &str) {
    until(&mut net, "writes", 20_000, takes_writes);
    assert!(net.nodes[0].myself().config_epoch > net.nodes[3].myself().config_epoch, "{case}");
    net.restart(3);
    net.advance(3000);
    assert_eq!(masters(&net), [0, 1, 2], "{case}");
}

#[test]
fn a_winner_that_nobody_has_heard_of_does_not_replace_a_master_that_has_resumed() {
    let mut net = unheard_win();
    until(&mut net, "the pause ends", 6000, takes_writes);
    assert_winner_is_outbid(net, "no further fault");
}

/// A restart could otherwise lose that epoch, and keep the writes.
#[test]
fn a_master_resumes_only_when_its_newer_epoch_is_saved() {
    let mut net = unheard_win();
    let epoch = net.nodes[0].myself().config_epoch;
    net.await_save(0, true);
    net.advance(8000);
    assert!(net.nodes[0].myself().config_epoch > epoch && !takes_writes(&net));
    net.await_save(0, false);
    until(&mut net, "the pause ends", 200, takes_writes);
}

#[test]
fn nor_does_it_replace_one_that_has_stalled_and_reads_an_old_packet_of_it() {
    for stall in [5100, 11_000, 20_000] {
        for reads_first in [false, true] {
            let mut net = unheard_win();
            net.now += stall;
            if !reads_first {
                net.with(0, |node, now| node.tick(now));
            }
            let old = net.last_sent[&3].clone();
            net.deliver_on_new_link(0, &old);
            assert_winner_is_outbid(net, &format!("{stall} ms, {reads_first}"));
        }
    }
}

#[test]
fn nor_one_that_was_cut_off() {
    for away in [11_000, 30_000] {
        let mut net = unheard_win();
        net.silent.insert(0);
        net.advance(away);
        assert!(!takes_writes(&net), "{away} ms");
        // Its clients get an error instead of waiting for the end of the partition.
        assert_eq!(net.seen.contains(&(0, Effect::ResumeClients)), !net.nodes[0].is_ok());
        net.silent.clear();
        assert_winner_is_outbid(net, &format!("{away} ms"));
    }
}

#[test]
fn nor_one_that_has_restarted() {
    let mut net = unheard_win();
    net.kill(0);
    net.seen.clear();
    net.restart(0);
    assert_winner_is_outbid(net, "a restart");
}

/// Node 0 restarts while its replica, node 3, waits for votes.
fn restart_during_election() -> Net {
    let mut net = Net::cluster(3, 3);
    net.silent.extend([1, 2]);
    order(&mut net, &[3], FailoverMode::Graceful);
    net.kill(0);
    net.seen.clear();
    net.restart(0);
    net.silent.clear();
    net
}

/// As when a whole cluster is stopped while its masters look for successors.
#[test]
fn a_master_that_restarts_does_not_wait_for_a_replica_that_has_restarted_too() {
    let mut net = restart_during_election();
    net.kill(3);
    net.restart(3);
    net.advance(500);
    assert!(net.seen.contains(&(0, Effect::ResumeClients)) && !net.nodes[0].is_failing_over());
}

#[test]
fn a_master_that_restarts_takes_no_writes_while_its_replica_may_still_win() {
    let mut net = restart_during_election();
    until(&mut net, "the win", 5000, |net| {
        assert!(!takes_writes(net) || net.nodes[0].myself().is_replica());
        net.nodes[0].myself().is_replica()
    });
    assert!(!net.nodes[0].nodes_conf().contains("pausedFor"));
}

#[test]
fn a_stored_pause_loads() {
    let mut net = Net::new(1);
    net.restart_from(0, include_str!("../../../../tests/regression/released/0.3.0/paused/nodes.conf"));
    net.settle();
    assert!(net.seen.contains(&(0, Effect::PauseClients { until: None })));
}

/// `replica` wins while its master, node 0, is cut off. It is then cut off itself for `silence` ms.
fn win_alone(net: &mut Net, replica: usize, silence: u64) {
    net.offsets.insert(0, 100);
    order(net, &[replica], FailoverMode::Graceful);
    net.silent.insert(0);
    net.offsets.insert(replica, 100);
    until(net, "the win", 1000, |net| net.nodes[replica].myself().is_master());
    net.silent.insert(replica);
    net.advance(silence);
    net.silent.remove(&replica);
    net.reset_links(replica);
}

/// The same for node 3 of a sharded cluster with the default node timeout.
fn win_without_master(silence: u64) -> Net {
    let mut net = Net::cluster(3, 3);
    (0..6).for_each(|i| {
        net.with(i, |node, now| node.set_config(Config { node_timeout: 15_000, ..config(i) }, now))
    });
    win_alone(&mut net, 3, silence);
    net
}

#[test]
fn a_winner_is_sure_of_its_role_when_its_master_follows_or_the_voters_have_heard_of_it_in_time() {
    let mut net = Net::cluster(3, 3);
    order(&mut net, &[3], FailoverMode::Graceful);
    assert!(net.nodes[3].is_unsure_of_role());
    assert_eq!(net.nodes[3].settle_role(), Some(true));

    let mut net = win_without_master(100);
    assert_eq!(net.nodes[3].settle_role(), None);
    net.advance(1000);
    assert_eq!(net.nodes[3].settle_role(), Some(true));
}

#[test]
fn a_winner_that_has_no_answer_in_time_waits_for_its_master_to_fail() {
    let mut net = win_without_master(5500);
    net.advance(5000);
    assert_eq!(net.nodes[3].settle_role(), None);
    net.advance(20_000);
    assert_eq!(net.nodes[3].settle_role(), Some(true));
}

#[test]
fn the_winner_in_a_group_may_be_outbid_until_a_majority_has_heard_of_it() {
    let mut net = Net::group();
    win_alone(&mut net, 1, 1000);
    assert!(net.nodes[1].may_be_outbid());
    until(&mut net, "the answers of node 2", 1000, |net| !net.nodes[1].may_be_outbid());
}

#[test]
fn a_master_needs_no_voter_and_no_epoch_to_resume_if_its_replica_has_given_up() {
    let mut net = Net::cluster(3, 3);
    net.with(0, |node, now| node.set_config(Config { node_timeout: 15_000, ..config(0) }, now));
    let epoch = net.nodes[0].myself().config_epoch;
    net.silent.extend([1, 2]);
    order(&mut net, &[3], FailoverMode::Graceful);
    assert!(!takes_writes(&net));
    until(&mut net, "writes", 5500, takes_writes);
    assert_eq!(net.nodes[0].myself().config_epoch, epoch);
}

#[test]
fn of_two_replicas_of_a_shard_one_wins() {
    let mut net = Net::cluster(3, 6);
    order(&mut net, &[3, 6], FailoverMode::Force);
    net.advance(6000);
    assert_eq!(net.seen.iter().filter(|(_, effect)| *effect == Effect::BecomeMaster).count(), 1);
}

#[test]
fn a_master_that_leaves_passes_over_replicas_that_leave_or_are_silent() {
    let mut net = Net::cluster(3, 7);
    net.offsets.extend([(3, 30), (6, 20)]);
    net.advance(1000);
    net.with(3, |node, now| node.leave(true, now));
    net.silent.insert(6);
    net.with(0, |node, now| node.leave(true, now));
    assert!(net.logged(0, "unable to take over") && net.nodes[0].awaits_successor());
    until(&mut net, "the third replica", 1600, |net| masters(net) == [1, 2, 9]);
    assert!(!net.nodes[0].awaits_successor());
}

/// Three processes of two cores. The first has the masters, whose newest replicas are in different processes.
fn three_processes() -> Net {
    let mut net = Net::cluster(2, 4);
    for i in 0..6 {
        let ids = [net.id(i / 2 * 2), net.id(i / 2 * 2 + 1)];
        net.nodes[i].set_process(ProcessId([i as u8 / 2 + 1; 16]));
        net.nodes[i].set_siblings(ids, net.now);
    }
    net.offsets.extend([(2, 30), (5, 30)]);
    net
}

#[test]
fn the_masters_of_a_process_leave_to_one_whose_replicas_are_all_ready() {
    for (behind, heirs) in [(None, [4, 5]), (Some(4), [2, 3]), (Some(3), [4, 5])] {
        let mut net = three_processes();
        net.left_behind.extend(behind);
        net.advance(2000);
        // The second master leaves only when the first has been replaced.
        for master in [0, 1] {
            net.with(master, |node, now| node.leave(true, now));
            net.advance(500);
        }
        assert_eq!(masters(&net), heirs, "{behind:?} is behind");
    }
}

#[test]
fn a_cluster_that_ends_as_a_whole_does_not_wait() {
    let mut net = Net::cluster(3, 3);
    net.nodes.iter_mut().for_each(|node| node.leave(true, net.now));
    net.settle();
    assert!(net.nodes.iter().all(|node| !node.awaits_successor()));
    assert_eq!(masters(&net), [0, 1, 2]);
}
