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
