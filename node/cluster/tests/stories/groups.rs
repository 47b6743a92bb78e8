//! Elections in a group, where replicas vote.

use cluster::{Cluster, Config, Contribution, Effect, FailoverMode, NoFailover, Random};

use crate::failover::until;
use crate::kit::{Net, config};

/// Starts a killed member again.
fn restart_with_aof(net: &mut Net, i: usize) {
    net.restart(i);
    net.nodes[i].set_contribution(Contribution::Data);
    net.with(i, |node, now| node.log_loaded(false, now));
}

fn reconnect(net: &mut Net) {
    net.silent.clear();
    (0..net.nodes.len()).for_each(|i| net.reset_links(i));
}

/// The master and node 1 have ended with the offset 500. Node 1 is back with its AOF. Node 2 has kept running, and lags.
fn restart_beside_lagging_member(generations: [u64; 2], can_stand: bool) -> Net {
    let mut net = Net::group();
    for i in 0..3 {
        let mut config = Config { is_group: true, replica_validity_factor: 10, ..config(i) };
        if i == 1 && !can_stand {
            config.replica_no_failover = NoFailover::Yes;
        }
        net.with(i, |node, now| node.set_config(config, now));
    }
    net.generations.extend([(1, generations[0]), (2, generations[1])]);
    net.offsets.extend([(0, 500), (1, 500), (2, 100)]);
    net.advance(3000);
    net.kill(0);
    net.kill(1);
    net.unlinked.insert(1);
    restart_with_aof(&mut net, 1);
    net
}

fn winner(net: &mut Net) -> usize {
    let find = |net: &Net| (1..3).find(|i| net.nodes[*i].myself().is_master());
    until(net, "a new master", 10_000, |net| find(net).is_some());
    find(net).unwrap()
}

#[test]
fn a_restarted_member_takes_over_instead_of_voting_for_older_data() {
    assert_eq!(winner(&mut restart_beside_lagging_member([1, 1], true)), 1);
    assert_eq!(winner(&mut restart_beside_lagging_member([2, 1], true)), 1);
}

#[test]
fn a_restarted_member_votes_if_its_data_may_be_older_or_it_never_stands() {
    for (generations, can_stand) in [([1, 2], true), ([0, 1], true), ([1, 0], true), ([1, 1], false)] {
        assert_eq!(winner(&mut restart_beside_lagging_member(generations, can_stand)), 2, "{generations:?}");
    }
}

#[test]
fn a_restarted_member_votes_for_the_choice_of_the_operator() {
    let mut net = restart_beside_lagging_member([1, 1], true);
    net.advance(500);
    net.with(2, |node, now| node.failover(FailoverMode::Force, "test", now).unwrap());
    assert_eq!(winner(&mut net), 2);
}

#[test]
fn a_restarted_member_does_not_take_over_unless_another_stands() {
    let mut net = restart_beside_lagging_member([1, 1], true);
    let never = Config { replica_no_failover: NoFailover::Yes, ..net.nodes[2].config().clone() };
    net.with(2, |node, now| node.set_config(never, now));
    net.advance(10_000);
    assert!(net.nodes[1].myself().is_replica() && net.logged(1, "for longer than allowed"));
}

/// Node 1 has replaced node 0 in an epoch above `floor`. Node 0 then takes over while the others are away.
fn two_masters(floor: u64) -> Net {
    let mut net = Net::group();
    net.kill(0);
    net.with(1, |node, _| node.raise_current_epoch(floor));
    net.with(1, |node, now| node.failover(FailoverMode::Force, "test", now).unwrap());
    assert_eq!(winner(&mut net), 1);
    net.advance(1000);
    net.silent.extend([1, 2]);
    restart_with_aof(&mut net, 0);
    net.with(0, |node, now| node.take_over_group(now));
    net
}

#[test]
fn of_two_masters_with_one_epoch_one_gives_way_and_keeps_a_copy() {
    for has_restarted in [false, true] {
        let mut net = two_masters(0);
        assert_eq!(net.nodes[0].myself().config_epoch, net.nodes[1].myself().config_epoch);
        if has_restarted {
            net.kill(1);
            restart_with_aof(&mut net, 1);
        }
        reconnect(&mut net);
        let masters = |net: &Net| Vec::from_iter((0..3).filter(|i| net.nodes[*i].myself().is_master()));
        until(&mut net, "one gives way", 5000, |net| masters(net).len() == 1);
        let master = masters(&net)[0];
        assert!(net.nodes[master].overruled().contains_key(&net.id(1 - master)), "{has_restarted}");
        until(&mut net, "all serve", 10_000, |net| net.nodes.iter().all(|node| node.is_ok()));
        assert_eq!(masters(&net).len(), 1, "{has_restarted}");
    }
}

#[test]
fn a_member_that_has_taken_over_keeps_a_copy_if_an_elected_master_replaces_it() {
    for has_restarted in [false, true] {
        let mut net = two_masters(100);
        if has_restarted {
            net.kill(0);
            restart_with_aof(&mut net, 0);
        }
        net.seen.clear();
        reconnect(&mut net);
        until(&mut net, "it gives way", 5000, |net| net.nodes[0].myself().is_replica());
        assert!(net.seen.contains(&(0, Effect::KeepCopy)), "{has_restarted}");
    }
}

#[test]
fn a_master_that_takes_over_before_the_node_timeout_gives_no_vote_to_the_lost_members() {
    let mut net = Net::group();
    net.silent.extend([1, 2]);
    net.with(0, |node, now| node.take_over_group(now));
    net.advance(40_000);
    assert!(net.nodes[0].is_ok());
}

/// Adds an empty member to the side of `master`, and hands the role over to it.
fn fail_over_to_a_new_member(net: &mut Net, master: usize) {
    let new = net.nodes.len();
    let config = Config { is_group: true, node_timeout: 15_000, ..config(new) };
    net.nodes.push(Cluster::new(config, Random::from_number(99), net.now));
    net.nodes[new].set_contribution(Contribution::Nothing);
    net.ok(new, &format!("meet 127.0.0.1 {}", 7000 + master));
    for _ in 0..200 {
        net.with(new, |node, now| node.form_group(3, None, now));
        net.advance(50);
    }
    net.with(new, |node, now| node.failover(FailoverMode::Graceful, "test", now).unwrap());
    until(net, "the new member leads", 5000, |net| net.nodes[new].myself().is_master());
    net.advance(3000);
}

#[test]
fn a_member_that_has_taken_over_keeps_a_copy_if_one_that_the_others_have_added_replaces_it() {
    let mut net = two_masters(100);
    net.silent = [0].into();
    fail_over_to_a_new_member(&mut net, 1);
    net.seen.clear();
    reconnect(&mut net);
    until(&mut net, "it gives way", 20_000, |net| net.nodes[0].myself().is_replica());
    assert!(net.seen.contains(&(0, Effect::KeepCopy)));
}
