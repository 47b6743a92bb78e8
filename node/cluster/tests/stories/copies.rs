//! After which changes of roles a node keeps a copy of the data that a full synchronization replaces.

use cluster::{Cluster, Config, Effect, Position, Random};

use crate::candidacy::{MISHAPS, shards, time_to_promotion};
use crate::failed_owners::join;
use crate::failover::return_with_an_unheard_epoch;
use crate::kit::{Net, config};

/// Waits until node 3 is promoted. Returns whether it has the others keep their data.
fn winner_overrules(net: &mut Net) -> bool {
    time_to_promotion(net);
    let files = net.seen.iter().rev().find_map(|seen| match seen {
        (3, Effect::Overrule(files)) => Some(files),
        _ => None,
    });
    files.expect("each promotion has this effect").is_some()
}

#[test]
fn a_winner_that_was_not_in_step_overrules() {
    for (case, mishap) in MISHAPS.into_iter().enumerate() {
        for order in [None, Some("failover force"), Some("failover takeover")] {
            let mut net = shards(|_| {});
            mishap(&mut net);
            net.kill(0);
            order.into_iter().for_each(|order| net.ok(3, order));
            assert!(winner_overrules(&mut net), "{case}, {order:?}");
        }
    }
}

#[test]
fn a_winner_that_was_cut_off_long_before_the_failure_overrules() {
    let mut net = shards(|_| {});
    net.advance(1000);
    net.silent.insert(3);
    net.advance(20_000);
    net.kill(0);
    net.silent.clear();
    assert!(winner_overrules(&mut net));
}

/// Node 3 lags, and takes over from node 0, which stays down. Node 6 is the other replica, and has synchronized since.
fn promote_lagging_replica() -> Net {
    let mut net = Net::cluster(3, 4);
    net.offsets.insert(0, 1000);
    net.advance(1500);
    net.kill(0);
    net.ok(3, "failover force");
    assert!(winner_overrules(&mut net));
    let id = net.id(6);
    net.with(3, |node, now| node.overruled_node_synchronized(id, now));
    net.advance(1000);
    net
}

#[test]
fn a_node_stays_overruled_across_restarts_and_failovers_until_it_has_synchronized() {
    let mut net = promote_lagging_replica();
    let expected = [(net.id(0), Position { generation: 0, offset: 1 })].into();
    for node in [3, 6] {
        net.kill(node);
        net.restart(node);
        assert_eq!(*net.nodes[node].overruled(), expected, "{node}");
        net.advance(3000);
    }
    net.ok(6, "failover");
    net.advance(1000);
    assert!(net.nodes[6].myself().is_master());
    assert_eq!(*net.nodes[6].overruled(), expected);

    let id = net.id(0);
    net.with(6, |node, now| node.overruled_node_synchronized(id, now));
    net.advance(100);
    assert!([3, 6].iter().all(|node| !net.nodes[*node].nodes_conf().contains("overruled")));
}

#[test]
fn a_node_stays_overruled_under_a_master_that_has_never_met_it() {
    let mut net = promote_lagging_replica();
    let (new, lost) = (join(&mut net, 3), net.id(0));
    net.ok(new, &format!("replicate {}", net.id(3)));
    net.advance(2000);
    net.ok(new, "failover");
    net.advance(2000);
    assert!(net.nodes[new].myself().is_master() && net.nodes[new].overruled().contains_key(&lost));

    // Nor need gossip have told of it yet.
    let (text, id) = (net.nodes[new].nodes_conf(), lost.to_string());
    let lines = Vec::from_iter(text.split_inclusive('\n').filter(|line| !line.starts_with(&id)));
    net.silent.insert(new);
    net.kill(new);
    net.restart_from(new, &lines.concat());
    net.advance(2000);
    assert!(net.nodes[new].find_node(lost).is_none() && net.nodes[new].overruled().contains_key(&lost));
}

#[test]
fn a_forgotten_node_is_overruled_no_longer() {
    let mut net = promote_lagging_replica();
    net.ok(3, &format!("forget {}", net.id(0)));
    net.advance(2000);
    assert!([3, 6].iter().all(|node| net.nodes[*node].overruled().is_empty()));
}

#[test]
fn a_stored_list_of_overruled_nodes_loads() {
    let text = include_str!("../../../../tests/regression/released/0.3.0/overruled/nodes.conf");
    let node = Cluster::load(text, config(3), Random::from_number(1), Net::new(0).now).unwrap();
    let entries = Vec::from_iter(node.overruled().iter().map(|(id, at)| format!("{id} {at}")));
    assert_eq!(entries, ["71e8605be4aeec3cf81429c511c442c6c0fe8b84 1799562363725 51"]);
}

#[test]
fn an_ordinary_failover_leaves_no_copy() {
    let ends: [fn(&mut Net); 5] = [
        |net| net.kill(0),
        |net| _ = net.silent.insert(0),
        |net| net.ok(3, "failover"),
        |net| net.ok(3, "failover force"),
        |net| net.ok(3, "failover takeover"),
    ];
    for (case, end) in ends.into_iter().enumerate() {
        for (fast_failure_detection, ms) in [(true, 1000), (false, 4000), (false, 5900)] {
            let mut net = shards(|config| *config = Config { fast_failure_detection, ..config.clone() });
            net.advance(ms);
            end(&mut net);
            assert!(!winner_overrules(&mut net), "{case}, {ms} ms");
            net.silent.clear();
            net.advance(1000);
            assert!(net.seen.iter().all(|(_, effect)| *effect != Effect::KeepCopy), "{case}, {ms} ms");
        }
    }
}

#[test]
fn a_master_keeps_a_copy_if_its_predecessor_replaces_it_without_having_followed_it() {
    let mut net = return_with_an_unheard_epoch(0, 1, Net::kill);
    net.advance(6000);
    net.unlinked.insert(3);
    let keeps_copy_after_restart = |net: &mut Net| {
        net.kill(3);
        net.seen.clear();
        net.restart(3);
        net.advance(1500);
        assert!(net.nodes[3].myself().is_replica());
        net.seen.contains(&(3, Effect::KeepCopy))
    };
    assert!(keeps_copy_after_restart(&mut net));
    assert!(keeps_copy_after_restart(&mut net), "it has not synchronized yet");
    net.unlinked.clear();
    net.advance(500);
    assert!(!keeps_copy_after_restart(&mut net));
}

#[test]
fn a_failover_back_leaves_no_copy() {
    let mut net = Net::cluster(3, 3);
    for replica in [3, 0] {
        net.ok(replica, "failover");
        net.advance(1000);
        assert!(net.nodes[replica].myself().is_master());
    }
    assert!(net.seen.iter().all(|(_, effect)| *effect != Effect::KeepCopy));
}
