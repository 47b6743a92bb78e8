//! Two replicas of the target of a move are promoted. The slot stays with the earlier one, which has its latest writes.

use base::Slot;
use cluster::{Config, Effect, MoveNote, SetSlot};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted};
use crate::moves_and_failovers::tell;

const SOURCE: usize = 0;
const TARGET: usize = 2;
/// The replicas of the target, in the order of their promotions.
const EARLIER: usize = 7;
const LATER: usize = 12;

/// The replicas of the target know that it takes the first slot of the source, at the end of a move by MIGRATE.
fn migrated() -> (Net, Slot) {
    let mut net = Net::cluster(5, 10);
    let ([slot], source, target) = (first_slot(&net, SOURCE), net.id(SOURCE), net.id(TARGET));
    for action in [SetSlot::Importing(source), SetSlot::Node(target)] {
        for replica in [EARLIER, LATER] {
            net.with(replica, |node, now| node.set_slot(slot, action, 0, true, now).unwrap());
        }
        net.ok(TARGET, &format!("setslot {slot} {action}"));
    }
    (net, slot)
}

/// The source gives its other slots to the target, and becomes its replica.
fn empty_source(net: &mut Net) {
    let rest = Vec::from_iter(net.nodes[SOURCE].myself().slots.iter());
    grant_and_take(net, &rest, SOURCE, TARGET);
    net.advance(1000);
    assert!(net.nodes[SOURCE].myself().is_replica());
}

/// Promotes the earlier replica. It has another slot in doubt, so the target stays the master of the later one.
fn replace_target_in_part(net: &mut Net) {
    let (kept, other) = (net.nodes[TARGET].myself().slots.iter().last().unwrap(), net.id(3));
    tell(net, EARLIER, MoveNote::Granted(other), kept);
    net.ok(EARLIER, "failover takeover");
    net.advance(1000);
    assert_eq!(net.nodes[LATER].master().map(|master| master.id), Some(net.id(TARGET)));
}

fn promote_later(net: &mut Net) {
    net.with(LATER, |node, _| node.raise_current_epoch(100));
    net.ok(LATER, "failover takeover");
}

fn assert_stays_with_earlier(net: &mut Net, slot: Slot) {
    net.advance(30_000);
    assert!(
        net.nodes[EARLIER].serves(slot) && !net.nodes[LATER].serves(slot) && !has_deleted(net, EARLIER, slot)
    );
}

#[test]
fn the_later_one_leaves_it_although_the_source_has_joined_the_shard() {
    let (mut net, slot) = migrated();
    empty_source(&mut net);
    replace_target_in_part(&mut net);
    promote_later(&mut net);
    assert_stays_with_earlier(&mut net, slot);
}

#[test]
fn it_does_so_after_a_restart() {
    let (mut net, slot) = migrated();
    let config = Config { syncs_set_slot: true, ..config(LATER) };
    net.with(LATER, |node, now| node.set_config(config, now));
    empty_source(&mut net);
    net.kill(LATER);
    net.restart(LATER);
    net.with(LATER, |node, now| node.log_loaded(true, now));
    replace_target_in_part(&mut net);
    promote_later(&mut net);
    assert_stays_with_earlier(&mut net, slot);
}

#[test]
fn it_does_so_if_it_hears_of_the_earlier_one_only_after_its_promotion() {
    for target_returns in [false, true] {
        let mut net = Net::cluster(5, 10);
        let ([slot], source) = (first_slot(&net, SOURCE), net.id(SOURCE));
        for replica in [EARLIER, LATER] {
            tell(&mut net, replica, MoveNote::Offered(source), slot);
        }
        net.silent = [TARGET, LATER].into();
        grant_and_take(&mut net, &[slot], SOURCE, TARGET);
        net.kill(TARGET);
        net.advance(6000);
        assert!(net.nodes[EARLIER].serves(slot));
        if target_returns {
            net.restart(TARGET);
            net.silent.remove(&TARGET);
            net.advance(1000);
        }
        promote_later(&mut net);
        net.silent.clear();
        net.apart = [[EARLIER, LATER]].into();
        net.advance(500);
        net.apart.clear();
        assert_stays_with_earlier(&mut net, slot);
    }
}

#[test]
fn it_does_so_if_it_knows_only_that_its_master_has_deleted_the_keys() {
    let (mut net, slot) = migrated();
    net.apart = [[EARLIER, LATER]].into();
    replace_target_in_part(&mut net);
    for (node, effect) in std::mem::take(&mut net.seen) {
        if let (TARGET, Effect::TellReplicas(note, slots)) = (node, effect) {
            net.with(LATER, |node, now| node.apply_move_note(&note.text(&slots), now));
        }
    }
    promote_later(&mut net);
    net.apart.clear();
    assert_stays_with_earlier(&mut net, slot);
}
