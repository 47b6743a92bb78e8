//! A new cluster forms although its nodes restart meanwhile.

use std::net::Ipv4Addr;

use cluster::{Cluster, Random};

use crate::kit::{Net, config};

const NODES: usize = 6;

/// What the driver of node `i` does periodically. Only node 0 is a seed.
fn drive(net: &mut Net, i: usize) {
    net.with(i, |node, now| {
        node.meet_seed(Ipv4Addr::LOCALHOST.into(), (7000, 17000), now);
        node.form(NODES, 1, now);
    });
}

fn roles(net: &Net) -> usize {
    net.nodes.iter().filter(|node| node.myself().is_voter() || node.myself().is_replica()).count()
}

/// Drives one node after the other until `count` have their roles.
fn form(net: &mut Net, count: usize) {
    for step in 0..1000 {
        if roles(net) >= count {
            return;
        }
        drive(net, step % NODES);
        net.advance(50);
    }
    panic!("{} of {count} nodes have a role", roles(net));
}

fn finish(net: &mut Net) {
    form(net, NODES);
    net.advance(3000);
    for node in &net.nodes {
        assert!(node.is_ok() && node.size() == 3, "{}", node.nodes_conf());
        assert!(!node.nodes_conf().contains("formationPlan"));
    }
}

#[test]
fn a_restart_after_any_role_was_taken_does_not_stop_the_rest() {
    for taken in 1..NODES {
        for victims in [0..NODES, 0..2, 3..NODES] {
            let mut net = Net::new(NODES);
            form(&mut net, taken);
            victims.clone().for_each(|i| net.kill(i));
            net.advance(500);
            victims.for_each(|i| net.restart(i));
            finish(&mut net);
        }
    }
}

#[test]
fn a_seed_that_has_restarted_during_the_handshake_is_met_again() {
    let mut net = Net::new(NODES);
    let before = net.nodes[0].nodes_conf();
    drive(&mut net, 1);
    net.kill(0);
    net.nodes[0] = Cluster::load(&before, config(0), Random::from_number(9), net.now).unwrap();
    net.restart(0);
    finish(&mut net);
}

#[test]
fn the_seeds_do_not_bring_back_a_removed_node() {
    let mut net = Net::new(2);
    let meet = |net: &mut Net| {
        for (i, port) in [(0, 7001), (1, 7000)] {
            net.with(i, |node, now| node.meet_seed(Ipv4Addr::LOCALHOST.into(), (port, port + 10000), now));
        }
        net.advance(1000);
        [0, 1].map(|i| net.nodes[i].nodes().count())
    };
    assert_eq!(meet(&mut net), [2, 2]);
    let id = net.nodes[1].my_id().to_string();
    net.with(1, |node, now| node.reset(false, false, now).unwrap());
    net.with(0, |node, now| node.forget(&id, now).unwrap());
    for i in 0..2 {
        net.kill(i);
        net.restart(i);
    }
    assert_eq!(meet(&mut net), [1, 1]);
    net.with(1, |node, now| node.reset(true, false, now).unwrap());
    assert_eq!(meet(&mut net), [2, 2]);
    let stored = include_str!("../../../../tests/regression/released/0.3.0/removed-seed.conf");
    let loaded = Cluster::load(stored, config(0), Random::from_number(1), 0).unwrap();
    assert!(loaded.nodes_conf().contains("removedSeed 127.0.0.1@17010"));
}
