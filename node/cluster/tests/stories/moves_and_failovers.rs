//! Failures in the last step of a move between masters with replicas. Node 0 is the source and node 2 the target.

use base::Slot;
use cluster::{Cluster, CommandError, Config, Effect, MoveNote, Random, Save, SetSlot};

use crate::kit::{Net, config};
use crate::moves::{first_slot, grant_and_take, has_deleted, is_served_by};
use crate::second_masters::join_shards;

/// The replicas of the source and of the target.
pub const SOURCE_REPLICA: usize = 5;
pub const TARGET_REPLICA: usize = 7;

/// Five shards, so that elections need neither the source nor the target.
fn cluster() -> (Net, Slot) {
    let net = Net::cluster(5, 5);
    let [slot] = first_slot(&net, 0);
    (net, slot)
}

pub fn tell(net: &mut Net, replica: usize, note: MoveNote, slot: Slot) {
    net.with(replica, |node, now| node.apply_move_note(&note.text(&[slot].into_iter().collect()), now));
}

/// Takes an atomic migration to the point where both replicas know of it.
pub fn prepared() -> (Net, Slot) {
    let (mut net, slot) = cluster();
    let (source, target) = (net.id(0), net.id(2));
    tell(&mut net, TARGET_REPLICA, MoveNote::Offered(source), slot);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    (net, slot)
}

/// Runs SETSLOT on a replica, as its master has sent it.
fn replicate(net: &mut Net, replica: usize, slot: Slot, action: SetSlot) {
    net.with(replica, |node, now| node.set_slot(slot, action, 0, true, now).unwrap());
}

/// Gives the source an epoch that the target has not heard of, and that is greater than its next one.
fn raise_source_epoch(net: &mut Net) {
    net.with(0, |node, _| node.raise_current_epoch(100));
    net.command(0, "bumpepoch").unwrap();
}

#[test]
fn keys_do_not_move_one_by_one_between_two_masters_of_a_shard() {
    let (net, slot) = cluster();
    let [own, other] = [0, 2].map(|i| format!("shard-id={}", net.nodes[i].myself().shard_id));
    let text = net.nodes[0].nodes_conf().replace(&other, &own);
    let node = Cluster::load(&text, config(0), Random::from_number(1), net.now).unwrap();
    let migrate_to = |i| node.check_set_slot(slot, SetSlot::Migrating(net.id(i)), 0, false);
    assert!(matches!([1, 2].map(migrate_to), [Ok(()), Err(CommandError::TargetInMyShard)]));
}

#[test]
fn the_older_of_two_masters_of_a_shard_begins_no_import() {
    let (net, _) = cluster();
    let [slot] = first_slot(&net, 1);
    let shards = [0, 2].map(|i| format!("shard-id={}", net.nodes[i].myself().shard_id));
    let answers = [0, 2].map(|i| {
        let text = net.nodes[i].nodes_conf().replace(&shards[1], &shards[0]);
        let node = Cluster::load(&text, config(i), Random::from_number(1), net.now).unwrap();
        node.check_set_slot(slot, SetSlot::Importing(net.id(1)), 0, false)
    });
    assert_eq!(answers, [Err(CommandError::Replaced), Ok(())]);
}

#[test]
fn the_successor_of_a_target_takes_a_slot_whose_claim_only_the_source_has_heard() {
    let (mut net, slot) = prepared();
    net.silent.insert(2);
    grant_and_take(&mut net, &[slot], 0, 2);
    let claim = net.last_sent[&2].clone();
    net.silent = [0].into();
    net.deliver(2, 0, &claim);
    assert!(has_deleted(&net, 0, slot));
    net.kill(2);
    net.advance(1500);
    assert!(net.nodes[TARGET_REPLICA].myself().is_master());
    net.silent.clear();
    net.advance(4000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot) && !has_deleted(&net, TARGET_REPLICA, slot));
}

#[test]
fn the_successor_of_a_target_leaves_a_slot_that_was_not_granted() {
    let (mut net, slot) = prepared();
    net.kill(2);
    net.advance(15_000);
    let successor = &net.nodes[TARGET_REPLICA];
    assert!(successor.myself().is_master() && !successor.serves(slot) && net.nodes[0].serves(slot));
    assert_eq!(successor.unowned_slots(&[slot].into_iter().collect(), 0).confirmed, [slot]);
}

#[test]
fn the_successor_of_a_target_leaves_a_slot_whose_keys_were_dropped() {
    let (mut net, slot) = prepared();
    let target = net.id(2);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    tell(&mut net, TARGET_REPLICA, MoveNote::Dropped, slot);
    net.kill(2);
    net.advance(15_000);
    assert!(net.nodes[0].serves(slot) && !net.nodes[0].is_granted(slot));
}

#[test]
fn a_grant_lasts_until_the_target_has_been_heard() {
    let mut net = Net::cluster(3, 0);
    let ([slot], target) = (first_slot(&net, 0), net.id(2));
    net.silent.insert(2);
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.advance(20_000);
    assert!(net.nodes[0].is_granted(slot));
    net.silent.clear();
    net.advance(15_000);
    assert!(!net.nodes[0].is_granted(slot) && is_served_by(&net, slot, 0));
}

#[test]
fn the_successor_of_a_source_does_not_serve_a_slot_that_the_target_may_have() {
    let (mut net, slot) = prepared();
    net.silent.insert(2);
    grant_and_take(&mut net, &[slot], 0, 2);
    net.kill(0);
    net.advance(1500);
    assert!(net.nodes[SOURCE_REPLICA].myself().is_master() && !net.nodes[SOURCE_REPLICA].serves(slot));
    net.silent.clear();
    net.advance(10_000);
    assert!(net.nodes[2].serves(slot) && has_deleted(&net, SOURCE_REPLICA, slot));
}

/// A manual failover begins when only the replica knows of the grant.
#[test]
fn a_source_that_is_replaced_does_not_keep_a_slot_in_doubt() {
    let (mut net, slot) = prepared();
    net.with(0, |node, now| node.prepare_grant(&[slot].into_iter().collect(), now));
    net.ok(SOURCE_REPLICA, "failover");
    net.advance(1000);
    assert!(net.nodes[0].myself().is_replica());
    net.advance(10_000);
    assert!(is_served_by(&net, slot, SOURCE_REPLICA));
}

#[test]
fn a_granted_slot_has_one_owner_after_both_masters_have_died() {
    let (mut net, slot) = prepared();
    net.silent.insert(2);
    grant_and_take(&mut net, &[slot], 0, 2);
    net.kill(0);
    net.kill(2);
    net.silent.clear();
    for _ in 0..100 {
        net.advance(100);
        assert!(!net.nodes[SOURCE_REPLICA].serves(slot), "the target may have acknowledged writes");
    }
    assert!(net.nodes[TARGET_REPLICA].serves(slot));
}

/// The replica has run SETSLOT NODE, and then heard an older heartbeat of the source.
#[test]
fn the_successor_of_a_target_takes_a_slot_whose_keys_migrate_has_brought() {
    let (mut net, slot) = cluster();
    let (source, target) = (net.id(0), net.id(2));
    raise_source_epoch(&mut net);
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Importing(source));
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Node(target));
    net.advance(1500);
    net.kill(2);
    net.advance(4000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot) && !net.nodes[0].serves(slot));
}

#[test]
fn a_replica_imports_again_if_its_master_has_not_ended_the_import() {
    let (mut net, slot) = cluster();
    let (source, target) = (net.id(0), net.id(2));
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Importing(source));
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Node(target));
    net.advance(10_000);
    assert!(net.nodes[TARGET_REPLICA].importing_from(slot).is_some());
}

#[test]
fn a_replica_does_not_import_again_from_a_source_that_has_joined_its_shard() {
    let (mut net, slot) = cluster();
    let (source, target) = (net.id(0), net.id(2));
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Importing(source));
    replicate(&mut net, TARGET_REPLICA, slot, SetSlot::Node(target));
    let all: Vec<Slot> = net.nodes[0].myself().slots.iter().collect();
    net.with(2, |node, now| node.take_slots(&all, source, now));
    net.advance(10_000);
    assert!(net.nodes[0].myself().is_replica() && !net.nodes[TARGET_REPLICA].has_open_slots());
}

#[test]
fn a_target_defends_its_import_after_a_restart() {
    let mut net = Net::cluster(3, 0);
    let ([slot], source, target) = (first_slot(&net, 0), net.id(0), net.id(2));
    net.ok(2, &format!("setslot {slot} importing {source}"));
    net.silent.insert(2);
    net.ok(2, &format!("setslot {slot} node {target}"));
    net.kill(2);
    raise_source_epoch(&mut net);
    net.restart(2);
    net.silent.clear();
    net.advance(6000);
    assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot));
}

#[test]
fn a_move_waits_for_a_silent_replica_but_not_for_a_dead_one() {
    let (mut net, _) = cluster();
    net.silent.insert(SOURCE_REPLICA);
    net.kill(TARGET_REPLICA);
    net.advance(6000);
    assert_eq!([0, 2].map(|master| net.nodes[master].electable_replicas(|_| false)), [1, 0]);
    assert_eq!(net.nodes[2].electable_replicas(|_| true), 1, "its next process has sent PSYNC");
    net.advance(30_000);
    assert_eq!(net.nodes[0].electable_replicas(|_| false), 0, "its data is too old by now");
}

#[test]
fn a_move_waits_for_a_restarted_replica_from_its_first_packet_on() {
    let (mut net, _) = cluster();
    net.kill(TARGET_REPLICA);
    net.advance(6000);
    net.restart(TARGET_REPLICA);
    // The master has not connected to it yet.
    net.with(TARGET_REPLICA, |node, now| node.tick(now));
    assert_eq!(net.nodes[2].electable_replicas(|_| false), 1);
    net.kill(TARGET_REPLICA);
    net.advance(3000);
    assert_eq!(net.nodes[2].electable_replicas(|_| false), 0);
}

#[test]
fn a_master_that_was_replaced_long_ago_does_not_win_a_slot_in_doubt() {
    let (mut net, slot) = cluster();
    net.kill(0);
    net.advance(5000);
    grant_and_take(&mut net, &[slot], SOURCE_REPLICA, 1);
    net.advance(1000);
    let target = net.id(2);
    net.with(1, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.kill(1);
    net.restart(1);
    net.advance(1000);
    net.restart(0);
    net.advance(20_000);
    assert!(is_served_by(&net, slot, 1) && !has_deleted(&net, 1, slot));
}

/// Node `from` grants `slot` to node `to`, after they have told each other their epochs. Returns that of `from`.
fn request_and_grant(net: &mut Net, slot: Slot, from: usize, to: usize) -> u64 {
    let ([own, asked], target) = ([from, to].map(|i| net.nodes[i].myself().config_epoch), net.id(to));
    net.with(from, |node, _| node.note_request(&[slot].into_iter().collect(), target, own.max(asked)));
    tell(net, from + SOURCE_REPLICA, MoveNote::Requested(target, own.max(asked)), slot);
    tell(net, from + SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.with(from, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    own
}

/// A cluster in which a slot has moved from the node `earlier` to node 0, and a packet of that node which still claims it.
fn with_delayed_claim(earlier: usize) -> (Net, Slot, Vec<u8>) {
    let (mut net, _) = cluster();
    let ([slot], giver) = (first_slot(&net, earlier), net.id(earlier));
    // Nobody hears of this epoch before the slot has moved.
    net.mute.insert(earlier);
    net.with(earlier, |node, _| node.raise_current_epoch(100));
    net.command(earlier, "bumpepoch").unwrap();
    net.last_sent.clear();
    while !net.last_sent.contains_key(&earlier) {
        net.advance(50);
    }
    let delayed = net.last_sent[&earlier].to_vec();
    let epoch = request_and_grant(&mut net, slot, earlier, 0);
    net.with(0, |node, now| node.take_granted_slots(&[slot], giver, Some(epoch), now));
    net.mute.clear();
    net.advance(3000);
    (net, slot, delayed)
}

#[test]
fn a_delayed_claim_of_an_earlier_owner_does_not_end_a_move() {
    let ends = [(0, false), (0, true), (SOURCE_REPLICA, false), (SOURCE_REPLICA, true)];
    for (earlier, (keeper, restarts)) in [2, 3].into_iter().flat_map(|earlier| ends.map(|end| (earlier, end)))
    {
        let (mut net, slot, delayed) = with_delayed_claim(earlier);
        request_and_grant(&mut net, slot, 0, 2);
        if keeper == SOURCE_REPLICA {
            net.kill(0);
            net.advance(1500);
        }
        if restarts {
            net.kill(keeper);
            net.restart(keeper);
            net.with(keeper, |node, now| node.log_loaded(true, now));
            net.advance(300);
        }
        assert!(net.nodes[keeper].myself().is_master());
        net.deliver(earlier, keeper, &delayed);
        net.advance(20_000);
        let is_kept = net.nodes[keeper].serves(slot) && !has_deleted(&net, keeper, slot);
        assert!(is_kept, "{earlier} to {keeper}, which restarts: {restarts}");
    }
}

#[test]
fn a_delayed_claim_does_not_keep_the_successor_of_a_target_from_its_slot() {
    for wait in [0, 700, 1500, 3000] {
        let (mut net, slot, delayed) = with_delayed_claim(3);
        let source = net.id(0);
        tell(&mut net, TARGET_REPLICA, MoveNote::Offered(source), slot);
        let epoch = request_and_grant(&mut net, slot, 0, 2);
        net.silent.insert(2);
        net.with(2, |node, now| node.take_granted_slots(&[slot], source, Some(epoch), now));
        let claim = net.last_sent[&2].clone();
        net.silent = [0].into();
        net.deliver(2, 0, &claim);
        assert!(has_deleted(&net, 0, slot));
        net.kill(2);
        net.advance(wait.min(1500));
        net.silent.clear();
        net.advance(wait.saturating_sub(1500));
        net.deliver(3, TARGET_REPLICA, &delayed);
        net.advance(20_000);
        let is_kept = net.nodes[TARGET_REPLICA].serves(slot) && !has_deleted(&net, TARGET_REPLICA, slot);
        assert!(is_kept, "after {wait} ms");
    }
}

#[test]
fn the_epochs_of_a_failed_move_do_not_apply_to_the_next_one() {
    let (mut net, slot) = cluster();
    net.with(2, |node, _| node.raise_current_epoch(100));
    net.command(2, "bumpepoch").unwrap();
    request_and_grant(&mut net, slot, 0, 2);
    net.with(0, |node, now| node.end_grant(&[slot], now));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Kept, slot);
    let target = net.id(2);
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    grant_and_take(&mut net, &[slot], 0, 2);
    net.advance(100);
    assert!(is_served_by(&net, slot, 2) && has_deleted(&net, 0, slot));
}

#[test]
fn the_claim_of_a_target_exceeds_the_epochs_of_both_ends() {
    for greatest in [0, 2] {
        let (mut net, slot) = cluster();
        net.mute.insert(greatest);
        net.with(greatest, |node, _| node.raise_current_epoch(100));
        net.command(greatest, "bumpepoch").unwrap();
        let (source, epoch) = (net.id(0), request_and_grant(&mut net, slot, 0, 2));
        net.mute.clear();
        net.with(2, |node, now| node.take_granted_slots(&[slot], source, Some(epoch), now));
        assert!(has_deleted(&net, 0, slot), "{greatest}");
    }
}

#[test]
fn a_slot_in_doubt_is_not_taken_by_a_node_that_was_only_told_to_import_it() {
    let (mut net, slot) = cluster();
    let (source, target) = (net.id(0), net.id(2));
    net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
    net.ok(2, &format!("setslot {slot} importing {source}"));
    net.advance(20_000);
    assert!(net.nodes[0].serves(slot) && !net.nodes[2].serves(slot));
}

#[test]
fn the_successor_of_a_target_remembers_an_offer_if_its_files_have_the_keys() {
    for has_keys in [true, false] {
        let (mut net, slot) = prepared();
        let target = net.id(2);
        net.with(0, |node, now| assert!(node.grant_slots(&[slot], target, now)));
        net.silent.insert(0);
        net.kill(2);
        net.advance(1500);
        assert!(
            net.nodes[TARGET_REPLICA].nodes_conf().contains(&format!(" offeredSlots {}:{slot}", net.id(0)))
        );
        net.kill(TARGET_REPLICA);
        net.restart(TARGET_REPLICA);
        net.with(TARGET_REPLICA, |node, now| node.log_loaded(has_keys, now));
        net.silent.clear();
        net.advance(20_000);
        assert_eq!([TARGET_REPLICA, 0].map(|i| net.nodes[i].serves(slot)), [has_keys, !has_keys]);
    }
}

#[test]
fn a_replica_with_a_synced_aof_remembers_an_offer_until_it_is_dropped() {
    let (mut net, slot) = cluster();
    let config = Config { syncs_set_slot: true, ..config(TARGET_REPLICA) };
    net.with(TARGET_REPLICA, |node, now| node.set_config(config, now));
    for (note, is_offered) in [(MoveNote::Offered(net.id(0)), true), (MoveNote::Dropped, false)] {
        net.seen.clear();
        tell(&mut net, TARGET_REPLICA, note, slot);
        assert!(net.seen.contains(&(TARGET_REPLICA, Effect::SaveConfig { save: Save::Durable })));
        net.kill(TARGET_REPLICA);
        net.restart(TARGET_REPLICA);
        net.with(TARGET_REPLICA, |node, now| node.log_loaded(true, now));
        assert_eq!(net.nodes[TARGET_REPLICA].is_offered(slot), is_offered);
    }
}

#[test]
fn a_replica_does_not_reopen_a_migration_that_has_ended() {
    let (mut net, slot) = cluster();
    grant_and_take(&mut net, &[slot], 0, 2);
    net.advance(1000);
    let target = net.id(2);
    replicate(&mut net, SOURCE_REPLICA, slot, SetSlot::Migrating(target));
    assert!(!net.nodes[SOURCE_REPLICA].has_open_slots());
    net.with(SOURCE_REPLICA, |node, now| node.load_open_slots(&format!("{slot}>{target},"), now).unwrap());
    assert!(!net.nodes[SOURCE_REPLICA].has_open_slots());
}

#[test]
fn stored_doubts_are_read() {
    let doubts = " slotsInDoubt 100-103 slotsWithoutKeys 102-103";
    let me = format!("{} 127.0.0.1:7000@17000 myself,master - 0 0 2 connected 0-99", "a".repeat(40));
    let text = format!("{me}\nvars currentEpoch 2 lastVoteEpoch 0{doubts}\n");
    let node = Cluster::load(&text, config(0), Random::from_number(1), 0).unwrap();
    assert!(node.nodes_conf().contains(doubts));
}

#[test]
fn stored_offers_and_grants_are_read() {
    let (me, source) = ("a".repeat(40), "b".repeat(40));
    let text = format!(
        "{me} 127.0.0.1:7000@17000 myself,master - 0 0 2 connected 0-99\n\
         {source} 127.0.0.1:7001@17001 master - 0 0 1 connected 100-16383\n\
         vars currentEpoch 2 lastVoteEpoch 0 slotsOnceGranted 90-109 offeredSlots {source}:100-101,200-200 \
         predecessor {source}:2 slotsKeptOpen 300-300 requestedSlots {source}:7:5-5 finalOffers 200-200\n"
    );
    let node = Cluster::load(&text, config(0), Random::from_number(1), 0).unwrap();
    assert_eq!(
        Vec::from_iter(Slot::all().filter(|slot| node.is_offered(*slot)).map(Slot::number)),
        [100, 101, 200]
    );
    assert!(node.nodes_conf().contains(" slotsOnceGranted 90-99 "), "it owns only these");
    assert!(node.nodes_conf().contains(&format!(" predecessor {source}:2 ")));
    assert!(node.nodes_conf().contains(" finalOffers 200-200 "));
    assert!(node.importing_from(Slot::new(300).unwrap()).is_some());
    assert!(node.requested_slots()[&(source.parse().unwrap(), 7)].iter().eq(Slot::new(5)));
}

/// Node 2 is cut off from the bus while a slot goes from node 0 to node 1, and then key by key to node 2.
#[test]
fn a_target_that_has_missed_the_claim_of_its_source_does_not_lose_the_slot_to_it() {
    for synchronous in [false, true] {
        let mut net = Net::cluster(3, 0);
        net.with(2, |node, now| node.set_config(Config { synchronous, ..config(2) }, now));
        let ([slot], source, target) = (first_slot(&net, 0), net.id(1), net.id(2));
        net.silent.insert(2);
        net.with(1, |node, _| node.raise_current_epoch(100));
        grant_and_take(&mut net, &[slot], 0, 1);
        let claim = net.last_sent[&1].clone();
        net.ok(2, &format!("setslot {slot} importing {source}"));
        let finish = format!("setslot {slot} node {target}");
        if synchronous {
            assert!(net.error(2, &finish).starts_with("TRYAGAIN"));
            net.deliver(1, 2, &claim);
        }
        net.ok(2, &finish);
        net.ok(1, &finish);
        net.deliver(1, 2, &claim);
        net.silent.clear();
        net.advance(5000);
        assert!(is_served_by(&net, slot, 2) && !has_deleted(&net, 2, slot));
    }
}

#[test]
fn a_replica_keeps_open_slots_if_its_old_master_tells_it_of_a_failover() {
    let (mut net, [successor, other]) = (Net::cluster(3, 6), [3, 6]);
    let ([leaving], [coming], peer) = (first_slot(&net, 0), first_slot(&net, 2), net.id(2));
    replicate(&mut net, other, leaving, SetSlot::Migrating(peer));
    replicate(&mut net, other, coming, SetSlot::Importing(peer));
    net.silent.insert(other);
    net.ok(successor, "failover takeover");
    net.advance(100);
    let news = net.last_sent[&0].clone();
    net.deliver(0, other, &news);
    assert!(net.logged(other, "I'm a sub-replica"));
    assert!(net.nodes[other].migrating_to(leaving).is_some());
    assert!(net.nodes[other].importing_from(coming).is_some());
}

/// The source is killed when only its replica knows of the grant.
#[test]
fn a_source_that_restarts_after_its_replacement_does_not_serve_slots_in_doubt() {
    for count in [1, usize::MAX] {
        let (mut net, slot) = cluster();
        let slots = net.nodes[0].myself().slots.iter().take(count).collect();
        let note = MoveNote::Granted(net.id(2)).text(&slots);
        net.with(0, |node, now| node.prepare_grant(&slots, now));
        net.with(SOURCE_REPLICA, |node, now| node.apply_move_note(&note, now));
        net.kill(0);
        net.advance(1500);
        assert!(net.nodes[SOURCE_REPLICA].myself().is_master());
        net.restart(0);
        net.advance(1500);
        assert!(net.nodes[0].myself().is_replica(), "{count}");
        net.advance(15_000);
        assert!(is_served_by(&net, slot, SOURCE_REPLICA) && !has_deleted(&net, SOURCE_REPLICA, slot));
    }
}

#[test]
fn a_target_that_was_replaced_does_not_defend_a_slot_that_its_successor_has_given_back() {
    let (mut net, slot) = prepared();
    net.silent.insert(2);
    grant_and_take(&mut net, &[slot], 0, 2);
    net.kill(2);
    net.silent.clear();
    net.advance(4000);
    assert!(net.nodes[TARGET_REPLICA].serves(slot));
    net.with(0, |node, now| node.end_grant(&[slot], now));
    grant_and_take(&mut net, &[slot], TARGET_REPLICA, 0);
    net.advance(4000);
    net.seen.clear();
    net.restart(2);
    net.advance(6000);
    assert!(is_served_by(&net, slot, 0) && !has_deleted(&net, 0, slot));
    assert!(net.nodes[2].myself().is_replica());
}

#[test]
fn a_move_between_two_masters_of_a_shard_is_no_failover() {
    for way in ["grant", "restart", "setslot"] {
        let mut net = join_shards(&Net::cluster(3, 0), 2);
        net.advance(3000);
        let ([slot], all) = (first_slot(&net, 0), net.nodes[0].myself().slots.clone());
        net.with(0, |node, now| node.prepare_grant(&all, now));
        net.silent.insert(2);
        if way == "setslot" {
            net.ok(2, &format!("setslot {slot} node {}", net.id(2)));
            net.command(2, "bumpepoch").unwrap();
        } else {
            grant_and_take(&mut net, &[slot], 0, 2);
        }
        if way == "restart" {
            net.kill(0);
            net.restart(0);
        }
        net.silent.clear();
        net.advance(3000);
        assert!(is_served_by(&net, slot, 2), "{way}");
        assert_eq!(net.nodes[0].myself().slots.len(), all.len() - 1, "{way}");
    }
}

#[test]
fn a_former_replica_that_has_doubts_in_another_shard_is_no_successor() {
    let (mut net, _) = cluster();
    let (all, [slot], target) = (net.nodes[0].myself().slots.clone(), first_slot(&net, 1), net.id(2));
    net.with(0, |node, now| node.prepare_grant(&all, now));
    net.silent.insert(0);
    net.ok(SOURCE_REPLICA, &format!("replicate {}", net.id(1)));
    tell(&mut net, SOURCE_REPLICA, MoveNote::Granted(target), slot);
    net.ok(SOURCE_REPLICA, "failover takeover");
    let news = net.last_sent[&SOURCE_REPLICA].clone();
    net.deliver(SOURCE_REPLICA, 0, &news);
    assert_eq!(net.nodes[0].myself().slots.len(), all.len());
}

#[test]
fn a_replaced_master_that_loses_its_last_slot_to_another_shard_follows_its_successor() {
    let (mut net, slot) = cluster();
    net.kill(0);
    net.advance(1500);
    grant_and_take(&mut net, &[slot], SOURCE_REPLICA, 4);
    net.advance(1000);
    // Only the other nodes speak of the successor.
    net.apart.extend([[0, SOURCE_REPLICA], [0, 4]]);
    net.restart(0);
    net.advance(1500);
    assert_eq!(net.nodes[0].master().map(|master| master.id), Some(net.id(SOURCE_REPLICA)));
}
