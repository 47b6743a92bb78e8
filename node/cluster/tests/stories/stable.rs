//! SETSLOT STABLE around the end of a move. It must not undo a move that has ended, and must cancel one that has not.

use base::Slot;
use cluster::{Config, Effect, MoveNote, SetSlot};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted};
use crate::moves_and_failovers::{TARGET_REPLICA, prepared};

const TARGET: usize = 2;

fn replicate(net: &mut Net, slot: Slot, action: SetSlot) {
    net.with(TARGET_REPLICA, |node, now| node.set_slot(slot, action, 1, true, now).unwrap());
}

/// Gives the replica of the target what its master has put into the replication stream.
fn stream(net: &mut Net) {
    for (node, effect) in std::mem::take(&mut net.seen) {
        match (node, effect) {
            (TARGET, Effect::ReplicateSetSlot(slot, action)) => replicate(net, slot, action),
            (TARGET, Effect::TellReplicas(note, slots)) => {
                net.with(TARGET_REPLICA, |node, now| node.apply_move_note(&note.text(&slots), now));
            }
            _ => {}
        }
    }
}

/// Runs SETSLOT on the target as the server does: on its replica first.
fn set_slot(net: &mut Net, slot: Slot, action: SetSlot) {
    replicate(net, slot, action);
    net.ok(TARGET, &format!("setslot {slot} {action}"));
    stream(net);
}

fn importing() -> (Net, Slot) {
    let mut net = Net::cluster(5, 5);
    let ([slot], source) = (first_slot(&net, 0), net.id(0));
    set_slot(&mut net, slot, SetSlot::Importing(source));
    (net, slot)
}

fn fail_over(net: &mut Net) {
    net.kill(TARGET);
    net.advance(20_000);
    assert!(net.nodes[TARGET_REPLICA].myself().is_master());
}

#[test]
fn a_successor_takes_a_slot_that_was_marked_stable_after_its_import() {
    let (mut net, slot) = importing();
    let target = net.id(TARGET);
    net.silent.insert(TARGET);
    set_slot(&mut net, slot, SetSlot::Node(target));
    set_slot(&mut net, slot, SetSlot::Stable);
    // The replica hears an earlier claim of the source, and not that of its master.
    net.command(0, "bumpepoch").unwrap();
    net.advance(1500);
    net.ok(0, &format!("setslot {slot} node {target}"));
    fail_over(&mut net);
    assert!(net.nodes[TARGET_REPLICA].serves(slot) && !net.nodes[0].serves(slot));
}

#[test]
fn it_does_so_if_its_master_has_ended_the_import_without_a_command() {
    let (mut net, slot) = importing();
    let target = net.id(TARGET);
    net.ok(0, &format!("setslot {slot} node {target}"));
    // The target stops before a heartbeat carries its claim.
    let has_taken = (0..100).any(|_| {
        net.advance(50);
        net.nodes[TARGET].serves(slot)
    });
    assert!(has_taken);
    net.silent.insert(TARGET);
    stream(&mut net);
    set_slot(&mut net, slot, SetSlot::Stable);
    fail_over(&mut net);
    assert!(net.nodes[TARGET_REPLICA].serves(slot));
}

#[test]
fn it_does_so_after_an_atomic_migration() {
    let (mut net, slot) = prepared();
    net.silent.insert(TARGET);
    grant_and_take(&mut net, &[slot], 0, TARGET);
    set_slot(&mut net, slot, SetSlot::Stable);
    fail_over(&mut net);
    assert!(net.nodes[TARGET_REPLICA].serves(slot));
}

#[test]
fn a_successor_keeps_the_keys_of_an_open_offer() {
    let (mut net, slot) = prepared();
    net.silent.insert(0);
    net.ok(TARGET_REPLICA, "failover takeover");
    net.ok(TARGET_REPLICA, &format!("setslot {slot} stable"));
    assert!(net.nodes[TARGET_REPLICA].is_offered(slot) && !has_deleted(&net, TARGET_REPLICA, slot));
    // Another command gives them up, on its replicas too.
    net.ok(TARGET_REPLICA, &format!("setslot {slot} node {}", net.id(0)));
    let dropped = (TARGET_REPLICA, Effect::TellReplicas(MoveNote::Dropped, [slot].into_iter().collect()));
    assert!(has_deleted(&net, TARGET_REPLICA, slot) && net.seen.contains(&dropped));
}

/// The master has not run SETSLOT NODE, because its replica was late to acknowledge it. The source takes writes again.
#[test]
fn a_successor_leaves_a_slot_whose_import_was_cancelled() {
    let (mut net, slot) = importing();
    let target = net.id(TARGET);
    replicate(&mut net, slot, SetSlot::Node(target));
    set_slot(&mut net, slot, SetSlot::Stable);
    net.advance(2000);
    fail_over(&mut net);
    assert!(net.nodes[0].serves(slot) && !has_deleted(&net, 0, slot));
}

/// Its `nodes.conf` does not say whether the master has run SETSLOT NODE.
#[test]
fn a_successor_that_has_restarted_before_stable_keeps_the_keys() {
    for has_ended in [true, false] {
        let (mut net, slot) = importing();
        let (target, config) = (net.id(TARGET), Config { syncs_set_slot: true, ..config(TARGET_REPLICA) });
        net.with(TARGET_REPLICA, |node, now| node.set_config(config, now));
        net.silent.insert(TARGET);
        match has_ended {
            true => set_slot(&mut net, slot, SetSlot::Node(target)),
            false => replicate(&mut net, slot, SetSlot::Node(target)),
        }
        net.command(0, "bumpepoch").unwrap();
        net.kill(TARGET_REPLICA);
        net.restart(TARGET_REPLICA);
        net.with(TARGET_REPLICA, |node, now| node.log_loaded(true, now));
        net.advance(500);
        set_slot(&mut net, slot, SetSlot::Stable);
        if has_ended {
            net.ok(0, &format!("setslot {slot} node {target}"));
        }
        fail_over(&mut net);
        assert_eq!([TARGET_REPLICA, 0].map(|i| net.nodes[i].serves(slot)), [has_ended, !has_ended]);
    }
}
