//! The end of a migration in a cluster with Redis or Valkey nodes.

use base::Slot;
use cluster::{Cluster, Config, Effect, FailoverMode, MoveNote, Random, SetSlot, Stored};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::moves_and_failovers::{TARGET_REPLICA, tell};

const TARGET: usize = 2;

/// Node 0 is such a node, and the target has no persistence.
fn mixed() -> (Net, Slot) {
    let mut net = Net::cluster(5, 5);
    let [slot] = first_slot(&net, 0);
    let configs = [
        (0, Config { standard_elections: true, ..config(0) }),
        (TARGET, Config { starts_empty: true, ..config(TARGET) }),
    ];
    configs.into_iter().for_each(|(node, config)| net.with(node, |node, now| node.set_config(config, now)));
    net.advance(3000);
    (net, slot)
}

/// All nodes but the source hear the claim.
fn claimed() -> (Net, Slot) {
    let (mut net, slot) = mixed();
    let source = net.id(0);
    tell(&mut net, TARGET_REPLICA, MoveNote::Offered(source), slot);
    net.silent.insert(0);
    grant_and_take(&mut net, &[slot], 0, TARGET);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    net.advance(200);
    (net, slot)
}

#[test]
fn a_target_without_its_keys_leaves_the_slot_to_the_source() {
    let (mut net, slot) = mixed();
    net.silent.insert(TARGET);
    grant_and_take(&mut net, &[slot], 0, TARGET);
    net.kill(TARGET);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    net.silent.clear();
    net.advance(15_000);
    net.restart_with(&[(TARGET, Stored::Nothing)]);
    net.advance(15_000);
    assert!(
        is_served_by(&net, slot, 0) && !has_deleted(&net, 0, slot) && net.nodes.iter().all(Cluster::is_ok)
    );
}

#[test]
fn its_replica_keeps_a_slot_whose_claim_it_has_heard() {
    let (mut net, slot) = claimed();
    net.left_behind.insert(TARGET_REPLICA);
    net.restart_with(&[(TARGET, Stored::Nothing)]);
    net.advance(1000);
    net.silent.clear();
    net.advance(15_000);
    assert!(is_served_by(&net, slot, TARGET_REPLICA));
}

#[test]
fn a_target_that_finds_the_keys_keeps_the_slot() {
    let (mut net, slot) = claimed();
    net.kill(TARGET);
    net.restart(TARGET);
    net.with(TARGET, |node, now| node.reconcile_keys(&[slot].into_iter().collect(), now));
    net.silent.clear();
    net.advance(15_000);
    assert!(is_served_by(&net, slot, TARGET) && !has_deleted(&net, TARGET, slot));
}

#[test]
fn keys_of_an_earlier_epoch_do_not_count() {
    let (mut net, slot) = claimed();
    net.kill(TARGET);
    net.restart(TARGET);
    net.with(TARGET, Cluster::unranked_data_loaded);
    net.with(TARGET, |node, now| node.reconcile_keys(&[slot].into_iter().collect(), now));
    assert!(!net.nodes[TARGET].serves(slot));
}

#[test]
fn a_stall_only_delays_the_defence_against_a_source_that_was_not_heard() {
    let (mut net, slot) = claimed();
    net.command(0, "bumpepoch").unwrap();
    net.kill(0);
    net.dead.insert(TARGET);
    net.advance(1500);
    net.dead.remove(&TARGET);
    net.advance(15_000);
    assert!(net.nodes[TARGET].myself().config_epoch > net.nodes[0].myself().config_epoch);
    assert!(net.nodes[TARGET].serves(slot));
}

#[test]
fn the_replica_of_such_a_target_imports_again_if_that_fails_before_it_takes_the_slot() {
    const REPLICA: usize = 5;
    let (mut net, _) = mixed();
    let ([slot], source, target) = (first_slot(&net, 2), net.id(2), net.id(0));
    for action in [SetSlot::Importing(source), SetSlot::Node(target)] {
        net.with(REPLICA, |node, now| node.set_slot(slot, action, 1, true, now).unwrap());
    }
    net.ok(2, &format!("setslot {slot} migrating {target}"));
    net.silent.insert(0);
    net.advance(10_000);
    assert!(net.nodes[REPLICA].myself().is_master() && net.nodes[REPLICA].importing_from(slot).is_some());
}

#[test]
fn a_source_follows_its_last_slots_to_such_a_target_only_if_it_has_no_keys_left() {
    for keys in [&[true][..], &[false], &[false, true], &[true, false], &[false, false]] {
        let (mut net, _) = mixed();
        let slots = Vec::from_iter(net.nodes[1].myself().slots.iter());
        let ((last, others), source, target) = (slots.split_at(keys.len()), net.id(1), net.id(0));
        grant_and_take(&mut net, others, 1, 3);
        net.with(1, |node, now| node.end_grant(others, now));
        last.iter().for_each(|slot| net.ok(1, &format!("setslot {slot} migrating {target}")));
        net.with(0, |node, now| node.take_slots(last, source, now));
        for (&slot, &has_keys) in last.iter().zip(keys) {
            assert!(net.seen.contains(&(1, Effect::ReportKeys { to: target, slot })));
            net.with(1, |node, now| node.report_keys(target, slot, has_keys, now));
        }
        net.advance(3000);
        assert_eq!(net.nodes[1].myself().is_master(), keys.contains(&true), "{keys:?}");
        assert_eq!(
            Vec::from_iter(last.iter().map(|slot| net.nodes[1].importing_from(*slot).is_some())),
            keys
        );
    }
}

#[test]
fn a_restarted_replica_knows_whether_its_master_has_told_it_of_imports() {
    let text = include_str!("../../../../tests/regression/released/0.3.0/replica/nodes.conf");
    let imports_after_takeover = |text: &str| {
        let now = Net::new(0).now;
        let mut node = Cluster::load(text, config(3), Random::from_number(1), now).unwrap();
        node.failover(FailoverMode::Takeover, "test", now).unwrap();
        node.resume_unannounced_imports(Slot::new(16_000).into_iter(), now);
        node.open_slots().count()
    };
    assert_eq!(imports_after_takeover(text), 0);
    assert_eq!(imports_after_takeover(&text.replace(" masterSendsSetslot 1", "")), 1);

    let net = Net::cluster(3, 3);
    assert_eq!(imports_after_takeover(&net.nodes[3].nodes_conf()), 0);
}
