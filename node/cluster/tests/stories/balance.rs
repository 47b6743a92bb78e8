//! Three processes get their masters back after a failover, unless an operator has moved them.

use std::net::Ipv4Addr;
use std::ops::Range;

use cluster::{BalanceMode, Cluster, Config, Effect, ProcessId, Random, Save};

use crate::failover::until;
use crate::kit::{Net, config};

const CORES: usize = 4;
const DELAY_MS: u64 = 6000;

fn cores(process: usize) -> Range<usize> {
    process * CORES..(process + 1) * CORES
}

fn unite(net: &mut Net, process: usize) {
    let ids = Vec::from_iter(cores(process).map(|i| net.id(i)));
    for i in cores(process) {
        net.nodes[i].set_process(ProcessId([process as u8 + 1; 16]));
        net.nodes[i].set_siblings(ids.iter().copied(), net.now);
    }
}

fn run(net: &mut Net, ms: u64) {
    for _ in 0..ms / 200 {
        for i in (0..3 * CORES).filter(|i| !net.dead.contains(i)) {
            net.nodes[i].balance_roles(BalanceMode::Restore(DELAY_MS), true, net.now);
        }
        net.advance(200);
    }
}

fn formed(replicas: usize) -> Net {
    let now = 1_700_000_000_000;
    let node =
        |i| Cluster::new(Config { least_batch_ms: 2000, ..config(i) }, Random::from_number(i as u64), now);
    let mut net = Net::of((0..3 * CORES).map(node).collect(), now);
    (0..3).for_each(|process| unite(&mut net, process));
    for _ in 0..60 {
        for node in &mut net.nodes {
            node.form(3, replicas, net.now);
            node.meet_seed(Ipv4Addr::LOCALHOST.into(), (7000, 17000), net.now);
        }
        net.advance(100);
    }
    assert!(net.nodes.iter().all(Cluster::is_ok));
    net
}

fn masters(net: &Net) -> Vec<usize> {
    (0..3 * CORES).filter(|i| net.nodes[*i].myself().is_voter()).collect()
}

fn shares(net: &Net) -> [usize; 3] {
    [0, 1, 2].map(|process| masters(net).iter().filter(|i| cores(process).contains(i)).count())
}

fn restart(net: &mut Net, processes: Range<usize>, down_ms: u64) {
    net.dead.extend(processes.clone().flat_map(cores));
    processes.clone().flat_map(cores).for_each(|i| net.kill(i));
    run(net, down_ms);
    processes.clone().flat_map(cores).for_each(|i| net.restart(i));
    processes.for_each(|process| unite(net, process));
}

#[test]
fn each_process_gets_its_masters_back_once_it_is_stable() {
    for replicas in [1, 2] {
        let mut net = formed(replicas);
        let before = shares(&net);
        for process in 0..3 {
            for _ in 0..2 {
                restart(&mut net, process..process + 1, 2000);
                run(&mut net, DELAY_MS - 1000);
                assert_eq!(shares(&net)[process], 0);
            }
            run(&mut net, 2 * DELAY_MS);
            assert_eq!(shares(&net), before);
        }
    }
}

#[test]
fn a_master_resumes_early_if_its_replica_stops_while_taking_over() {
    let mut net = formed(1);
    restart(&mut net, 0..1, 2000);
    run(&mut net, 2000);
    let before = masters(&net);
    let is_paused = |net: &Net| before.iter().any(|i| net.nodes[*i].is_failing_over());
    for _ in 0..2 * DELAY_MS / 200 {
        cores(0).for_each(|i| net.nodes[i].balance_roles(BalanceMode::Restore(DELAY_MS), true, net.now));
        if cores(0).any(|i| net.nodes[i].is_failing_over()) {
            break;
        }
        net.advance(200);
    }
    net.offsets.extend(before.iter().map(|master| (*master, 100)));
    net.settle();
    net.silent.extend(cores(0));
    net.advance(2400);
    assert!(is_paused(&net), "the replica can still win");
    until(&mut net, "the pause ends", 2000, |net| !is_paused(net));
    net.offsets.extend(cores(0).map(|replica| (replica, 100)));
    net.silent.clear();
    net.advance(3000);
    assert_eq!(masters(&net), before);
}

#[test]
fn a_restart_of_all_does_not_forget_who_stands_in() {
    let mut net = formed(1);
    restart(&mut net, 0..1, 2000);
    run(&mut net, 2000);
    restart(&mut net, 0..3, 0);
    run(&mut net, 3 * DELAY_MS);
    assert_eq!(shares(&net), [2; 3]);
}

#[test]
fn a_rolling_restart_ends_even() {
    for replicas in [1, 2] {
        let mut net = formed(replicas);
        let before = shares(&net);
        for process in 0..3 {
            cores(process).for_each(|i| net.with(i, |node, now| node.leave(true, now)));
            run(&mut net, 1000);
            restart(&mut net, process..process + 1, 0);
            run(&mut net, 3000);
        }
        run(&mut net, 3 * DELAY_MS);
        assert_eq!(shares(&net), before);
    }
}

#[test]
fn what_an_operator_has_moved_stays() {
    for order in ["failover", "failover force", "failover takeover"] {
        let mut net = formed(1);
        restart(&mut net, 0..1, 2000);
        run(&mut net, 2 * DELAY_MS);
        for replica in Vec::from_iter(cores(0).filter(|i| net.nodes[*i].myself().is_replica())) {
            net.ok(replica, order);
            run(&mut net, 400);
        }
        let moved = masters(&net);
        assert_eq!(shares(&net)[0], 4);
        run(&mut net, 2 * DELAY_MS);
        restart(&mut net, 0..3, 0);
        run(&mut net, 3 * DELAY_MS);
        assert_eq!(masters(&net), moved, "{order}");
    }
}

#[test]
fn masters_that_an_operator_has_put_into_one_process_stay_together() {
    let mut net = formed(2);
    for i in cores(0) {
        drop(net.command(i, "failover"));
        run(&mut net, 1000);
    }
    cores(0).for_each(|i| net.with(i, |node, now| node.leave(true, now)));
    run(&mut net, 1000);
    restart(&mut net, 0..1, 0);
    run(&mut net, 3 * DELAY_MS);
    assert!(matches!(shares(&net), [0, 3, 0] | [0, 0, 3]), "{:?}", shares(&net));
}

#[test]
fn a_lost_process_is_one_save_for_a_node_that_only_watches() {
    let mut net = formed(1);
    let is_spared = |node: &Cluster| {
        let master = node.myself().master.and_then(|master| node.node(master));
        master.is_some_and(|master| cores(0).all(|i| net.id(i) != master.id))
    };
    let watcher = (CORES..3 * CORES).find(|i| is_spared(&net.nodes[*i])).unwrap();
    net.seen.clear();
    restart(&mut net, 0..1, 4000);
    let saves = net.seen.iter().filter_map(|seen| match seen {
        (i, Effect::SaveConfig { save }) if *i == watcher => Some(*save),
        _ => None,
    });
    assert_eq!(Vec::from_iter(saves), [Save::Batched]);
}

#[test]
fn the_stored_file_of_a_stand_in_keeps_its_meaning() {
    let text = include_str!("../../../../tests/regression/released/0.3.0/stand-in/nodes.conf");
    let node = Cluster::load(text, config(0), Random::from_number(1), 1).unwrap();
    assert!(node.nodes_conf().contains(" standsIn 1"));
}
