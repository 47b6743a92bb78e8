//! Only a replica that was in step replaces a killed master before the node timeout.

use cluster::{Config, Effect, NoFailover, Save, Stored};

use crate::failover::until;
use crate::kit::{Net, config};

const TIMEOUT: u64 = 6000;

/// Three shards, of which node 3 replicates node 0 and is configured by `change`.
pub fn shards(change: impl Fn(&mut Config)) -> Net {
    let mut net = Net::cluster(3, 3);
    for i in 0..6 {
        let mut config = Config { node_timeout: TIMEOUT, ..config(i) };
        if i == 3 {
            change(&mut config);
        }
        net.with(i, |node, now| node.set_config(config, now));
    }
    net
}

fn waits_for_a_full_sync(net: &mut Net) {
    net.left_behind.insert(3);
    net.advance(50);
}

fn lags(net: &mut Net) {
    net.offsets.insert(0, 1000);
    net.advance(1500);
}

/// It hears nothing of the master's last writes.
fn stalls(net: &mut Net) {
    net.dead.insert(3);
    net.advance(1500);
    net.dead.remove(&3);
}

fn restarts(net: &mut Net) {
    net.kill(3);
    net.left_behind.insert(3);
    net.restart(3);
    net.advance(500);
}

pub const MISHAPS: [fn(&mut Net); 4] = [waits_for_a_full_sync, lags, stalls, restarts];

pub fn time_to_promotion(net: &mut Net) -> u64 {
    until(net, "promotion", 6 * TIMEOUT, |net| net.nodes[3].myself().is_master())
}

#[test]
fn a_replica_that_was_not_in_step_waits_for_the_node_timeout() {
    for (case, mishap) in MISHAPS.into_iter().enumerate() {
        let mut net = shards(|_| {});
        mishap(&mut net);
        net.kill(0);
        let took = time_to_promotion(&mut net);
        assert!((TIMEOUT..TIMEOUT + 500).contains(&took), "{case}: {took} ms");
    }
}

#[test]
fn a_master_that_is_back_in_time_stays_and_serves() {
    for (case, mishap) in MISHAPS.into_iter().enumerate() {
        for away in [1000, TIMEOUT - 500] {
            let mut net = shards(|_| {});
            mishap(&mut net);
            net.kill(0);
            waits_for_a_full_sync(&mut net);
            net.advance(away);
            net.restart(0);
            net.advance(500);
            // The replica is in step again while the master is still flagged.
            net.left_behind.clear();
            net.offsets.clear();
            net.advance(2500);
            assert!(net.nodes.iter().all(|node| node.is_ok()), "{case}, {away} ms");
            net.advance(3 * TIMEOUT);
            assert!(net.nodes[0].myself().is_master(), "{case}, {away} ms");
        }
    }
}

#[test]
fn a_replica_that_trails_by_a_moment_or_has_just_caught_up_takes_over_at_once() {
    let trails = |net: &mut Net| {
        for offset in 2..60 {
            net.offsets.extend([(0, offset + 1), (3, offset)]);
            net.advance(50);
        }
    };
    let catches_up = |net: &mut Net| {
        net.left_behind.insert(3);
        net.advance(3000);
        net.left_behind.clear();
        net.advance(50);
    };
    for before in [trails, catches_up] {
        let mut net = shards(|_| {});
        before(&mut net);
        net.kill(0);
        let took = time_to_promotion(&mut net);
        assert!(took < 500, "{took} ms");
    }
}

#[test]
fn voters_hold_back_a_replica_of_another_server_that_is_behind() {
    for (is_behind, expected) in [(false, 0..1500), (true, TIMEOUT..6 * TIMEOUT)] {
        let mut net = shards(|config| config.standard_elections = true);
        net.offsets.insert(0, if is_behind { 1000 } else { 1 });
        net.advance(TIMEOUT);
        net.kill(0);
        let took = time_to_promotion(&mut net);
        assert!(expected.contains(&took), "{took} ms");
    }
}

#[test]
fn if_empty_keeps_only_a_replica_without_data_from_standing() {
    for (offset, is_synced, stands) in [(0, false, false), (0, true, true), (1, false, true)] {
        let mut net = shards(|config| config.replica_no_failover = NoFailover::IfEmpty);
        net.offsets.extend([(0, offset), (3, offset)]);
        if !is_synced {
            waits_for_a_full_sync(&mut net);
        }
        net.advance(500);
        net.kill(0);
        net.advance(3 * TIMEOUT);
        assert_eq!(net.nodes[3].myself().is_master(), stands, "offset {offset}");
        if !stands {
            net.ok(3, "failover force");
            assert!(net.nodes[3].myself().is_master());
        }
    }
}

/// A master counts from 0 again after a restart with its append-only file.
#[test]
fn an_order_does_not_take_an_offset_of_the_past_for_the_last_write() {
    let mut net = shards(|_| {});
    net.offsets.insert(3, 1000);
    waits_for_a_full_sync(&mut net);
    net.ok(3, "failover");
    net.advance(1000);
    assert!(net.nodes[3].myself().is_replica());
    net.left_behind.clear();
    assert!(time_to_promotion(&mut net) < 500);
}

/// A master that has forgotten its replica in a power cut would not ask whether that one has newer data.
#[test]
fn a_master_syncs_its_file_when_it_gets_a_replica() {
    let mut net = Net::cluster(2, 1);
    net.ok(2, &format!("replicate {}", net.id(1)));
    net.advance(2000);
    assert!(net.nodes[1].has_replicas());
    assert!(net.seen.contains(&(1, Effect::SaveConfig { save: Save::Durable })));
}

#[test]
fn a_new_master_that_restarts_empty_gives_way_to_its_predecessor() {
    let mut net = shards(|_| {});
    net.unlinked.insert(0);
    net.ok(3, "failover");
    time_to_promotion(&mut net);
    until(&mut net, "demotion", TIMEOUT, |net| net.nodes[0].myself().is_replica());
    net.kill(3);
    net.offsets.insert(3, 0);
    net.restart(3);
    net.with(3, |node, now| node.snapshot_loaded(0, now));
    until(&mut net, "the return of the data", TIMEOUT, |net| net.nodes[0].myself().is_master());
}

#[test]
fn a_new_master_that_restarts_empty_gives_way_to_a_node_that_has_missed_its_promotion() {
    // The former master, or its other replica.
    for (survivor, lost) in [(0, 6), (6, 0)] {
        let mut net = Net::cluster(3, 4);
        net.offsets.extend([(0, 100), (3, 100), (6, 100)]);
        net.advance(1000);
        let outdated = net.last_sent[&survivor].clone();
        net.silent.insert(survivor);
        net.ok(3, "failover force");
        time_to_promotion(&mut net);
        net.kill(lost);
        net.kill(3);
        net.offsets.insert(3, 0);
        net.restart(3);
        net.with(3, |node, now| node.unranked_data_loaded(now));
        net.advance(TIMEOUT);
        assert!(net.nodes[3].may_be_stale());
        net.silent.clear();
        net.unlinked.insert(survivor);
        net.deliver_on_new_link(3, &outdated);
        assert!(net.nodes[3].may_be_stale(), "node {survivor}");
        until(&mut net, "the return of the data", 3 * TIMEOUT, |net| net.nodes[3].myself().is_replica());
        assert!(net.nodes[survivor].myself().is_master());
    }
}

/// Node 0 is back without its data, and hears nothing from its replica, node 3.
fn restart_beside_a_silent_replica() -> Net {
    let mut net = Net::cluster(3, 3);
    net.silent.insert(3);
    net.left_behind.insert(3);
    net.kill(0);
    net.offsets.insert(0, 0);
    net.restart(0);
    net.with(0, |node, now| node.snapshot_loaded(0, now));
    net.advance(20_000);
    assert!(net.nodes[0].may_be_stale() && net.logged(0, "Waiting for the replica"));
    net
}

#[test]
fn a_master_that_restarts_empty_gives_way_to_a_replica_that_answers_late() {
    let mut net = restart_beside_a_silent_replica();
    net.silent.clear();
    until(&mut net, "the return of the data", 10_000, |net| net.nodes[3].myself().is_master());
}

#[test]
fn a_restarted_master_waits_for_the_offset_of_a_replica_that_is_loading() {
    for (offset, master) in [(1, 3), (0, 0)] {
        let mut net = restart_beside_a_silent_replica();
        net.offsets.insert(3, offset);
        net.loading.insert(3);
        net.silent.clear();
        net.advance(3000);
        assert!(net.nodes[0].may_be_stale());
        net.loading.clear();
        until(&mut net, "the decision", 10_000, |net| !net.nodes[0].may_be_stale());
        assert!(net.nodes[master].myself().is_master());
    }
}

#[test]
fn a_restarted_master_goes_on_without_a_replica_that_has_ended_is_forgotten_or_stays_away() {
    let ends: [fn(&mut Net); 3] = [
        |net| {
            net.kill(3);
            net.silent.clear();
        },
        |net| net.ok(0, &format!("forget {}", net.id(3))),
        |net| net.advance(12_000),
    ];
    for end in ends {
        let mut net = restart_beside_a_silent_replica();
        end(&mut net);
        until(&mut net, "service", 5000, |net| net.nodes[0].is_ok());
    }
}

#[test]
fn a_master_that_has_made_way_replaces_a_successor_that_fails_before_it_has_connected() {
    for (has_data, has_answered, served_ms) in
        [(true, false, 200), (false, false, 200), (true, true, 200), (true, true, 3000)]
    {
        let mut net = Net::cluster(3, 3);
        net.with(0, |node, now| node.set_config(Config { replica_validity_factor: 10, ..config(0) }, now));
        net.unlinked.insert(0);
        net.ok(3, "failover");
        until(&mut net, "demotion", TIMEOUT, |net| net.nodes[0].myself().is_replica());
        net.offsets.insert(0, has_data.into());
        net.left_behind.extend(has_answered.then_some(0));
        net.advance(served_ms);
        net.kill(3);
        net.advance(2 * config(0).node_timeout);
        assert_eq!(
            net.nodes[0].myself().is_master(),
            has_data && served_ms < 1000,
            "{has_answered} {served_ms}"
        );
    }
}

#[test]
fn a_shutdown_does_not_end_the_wait_of_a_master_that_has_restarted_empty() {
    let mut net = restart_beside_a_silent_replica();
    net.loading.insert(3);
    net.silent.clear();
    net.advance(3000);
    net.with(0, |node, now| node.leave(true, now));
    net.advance(200);
    assert!(net.logged(0, "is unable to take over") && net.nodes[0].may_be_stale());
}

#[test]
fn a_late_answer_to_a_shutdown_does_not_end_the_wait_of_a_restarted_master() {
    let mut net = restart_beside_a_silent_replica();
    net.loading.insert(3);
    net.silent.clear();
    net.advance(3000);
    net.with(0, |node, now| {
        node.leave(true, now);
        node.stay();
    });
    net.advance(200);
    assert!(net.nodes[0].may_be_stale());
}

/// Restarts node 0 like a master that has not stored its pause: that of another server, or one that has lost power.
fn restart_unpaused(net: &mut Net) {
    net.restart_from(0, &net.nodes[0].nodes_conf().replace("pausedFor", "unknown"));
}

#[test]
fn a_manual_failover_does_not_go_on_when_a_restart_has_ended_the_pause() {
    let mut net = shards(|_| {});
    net.offsets.insert(0, 100);
    net.ok(3, "failover");
    net.advance(200);
    net.left_behind.insert(3);
    net.kill(0);
    restart_unpaused(&mut net);
    net.advance(200);
    net.left_behind.clear();
    net.offsets.insert(3, 100);
    net.advance(1000);
    assert!(net.logged(3, "offset for paused primary") && net.nodes[3].myself().is_replica());
}

#[test]
fn a_restart_of_the_master_ends_a_manual_election_unless_that_is_forced() {
    for is_forced in [false, true] {
        let mut net = shards(|_| {});
        net.silent.extend([1, 2]);
        net.ok(3, "failover");
        net.advance(200);
        assert!(net.logged(3, "Starting a failover election"));
        if is_forced {
            net.ok(3, "failover force");
        }
        net.left_behind.insert(3);
        net.kill(0);
        restart_unpaused(&mut net);
        net.advance(200);
        net.silent.clear();
        net.advance(3000);
        assert_eq!(net.nodes[3].myself().is_master(), is_forced);
    }
}

#[test]
fn a_master_without_files_waits_while_its_replica_loads() {
    for stored in [Stored::Snapshot, Stored::Nothing] {
        let mut net = Net::cluster(3, 3);
        net.restart_with(&[(3, Stored::Loading), (0, Stored::Nothing)]);
        net.advance(60_000);
        assert!(net.nodes[0].may_be_stale() && net.logged(0, "Waiting for the replica"));
        net.nodes[3].set_stored(stored);
        net.advance(3000);
        assert!(!net.nodes[0].may_be_stale());
        assert_eq!(net.nodes[3].myself().is_master(), stored == Stored::Snapshot);
    }
}

#[test]
fn only_a_master_without_files_waits_for_a_replica_whose_process_has_ended() {
    let (aof, save_points, cache) = ((true, false), (false, false), (false, true));
    for (stored, (has_aof, starts_empty), down_ms, waits) in [
        (Stored::Nothing, aof, 60_000, true),
        (Stored::Nothing, save_points, 5000, true),
        (Stored::Nothing, save_points, 12_000, false),
        (Stored::Nothing, cache, 5000, false),
        (Stored::Snapshot, save_points, 5000, false),
    ] {
        let mut net = Net::cluster(3, 3);
        net.with(0, |node, now| {
            node.set_config(Config { has_aof, starts_empty, node_timeout: 10_000, ..config(0) }, now)
        });
        net.kill(3);
        net.restart_with(&[(0, stored)]);
        net.advance(down_ms);
        assert_eq!(net.nodes[0].may_be_stale(), waits, "{stored:?} {down_ms}");
        net.restart_with(&[(3, Stored::Snapshot)]);
        net.advance(10_000);
        assert!(!net.nodes[0].may_be_stale());
        assert_eq!(net.nodes[3].myself().is_master(), waits);
    }
}

#[test]
fn a_replica_that_kept_running_is_preferred_to_files_with_any_offset() {
    let mut net = Net::cluster(3, 4);
    net.left_behind.insert(6);
    net.silent.insert(6);
    net.restart_with(&[(3, Stored::Snapshot), (0, Stored::Nothing)]);
    net.offsets.insert(3, 1000);
    net.advance(5000);
    net.silent.clear();
    net.advance(5000);
    assert_eq!([3, 6].map(|i| net.nodes[i].myself().is_master()), [false, true]);
}

#[test]
fn a_shutdown_waits_a_moment_for_a_replica_that_is_reconnecting() {
    for is_back in [true, false] {
        let mut net = shards(|_| {});
        net.left_behind.insert(3);
        net.advance(100);
        net.with(0, |node, now| node.leave(true, now));
        net.advance(1000);
        assert!(net.nodes[0].awaits_successor());
        assert!(net.seen.iter().any(|seen| matches!(seen, (0, cluster::Effect::PauseClients { .. }))));
        net.left_behind.retain(|_| !is_back);
        net.advance(1700);
        assert!(!net.nodes[0].awaits_successor());
        assert_eq!(net.nodes[3].myself().is_master(), is_back);
    }
}

#[test]
fn a_replica_without_an_id_does_not_pass_for_the_successor() {
    let mut net = shards(|_| {});
    net.offsets.insert(0, 100);
    net.ok(3, "failover");
    let ids = [Some(net.id(3)), Some(net.id(4)), None];
    assert_eq!(ids.map(|id| net.nodes[0].may_be_successor(id)), [true, false, false]);
}

#[test]
fn a_replica_migrates_only_while_its_master_has_the_data() {
    let mut net = Net::cluster(3, 4);
    net.left_behind.extend([3, 6]);
    net.kill(4);
    let has_migrated = |net: &Net| [3, 6].iter().any(|i| net.logged(*i, "Migrating to orphaned"));
    net.advance(20_000);
    assert!(!has_migrated(&net));
    net.left_behind.clear();
    net.advance(1000);
    assert!(has_migrated(&net));
}

#[test]
fn a_shutdown_does_not_wait_for_a_replica_that_has_exited() {
    let mut net = shards(|_| {});
    net.kill(3);
    net.with(0, |node, now| node.leave(true, now));
    net.advance(300);
    assert!(!net.nodes[0].awaits_successor());
}

#[test]
fn of_two_replicas_that_are_forced_at_once_one_gives_way() {
    let mut net = Net::cluster(3, 4);
    for i in 0..7 {
        net.with(i, |node, now| node.set_config(Config { node_timeout: 1000, ..config(i) }, now));
    }
    // Each gets one of the two votes.
    for (replica, other_voter) in [(3, 2), (6, 1)] {
        net.silent = [0, other_voter].into();
        net.ok(replica, "failover force");
        net.advance(50);
    }
    net.silent = [0].into();
    net.advance(4800);
    let winner = if net.id(3) < net.id(6) { 3 } else { 6 };
    assert_eq!([3, 6].map(|i| net.nodes[i].myself().is_master()), [3, 6].map(|i| i == winner));
}

/// The replica has restarted without its data, and gets FORCE at once.
fn forced_before_its_first_sync() -> Net {
    let mut net = shards(|_| {});
    net.kill(3);
    net.unlinked.insert(3);
    net.offsets.insert(3, 0);
    net.restart(3);
    net.ok(3, "failover force");
    net.advance(2000);
    assert!(net.nodes[3].myself().is_replica() && net.logged(3, "I have not synchronized"));
    net
}

#[test]
fn force_waits_for_the_first_sync_with_a_working_master() {
    let mut net = forced_before_its_first_sync();
    net.unlinked.clear();
    assert!(time_to_promotion(&mut net) < 1000);
}

#[test]
fn force_does_not_wait_for_a_master_that_has_failed() {
    let mut net = forced_before_its_first_sync();
    net.kill(0);
    assert!(time_to_promotion(&mut net) < 2000);
}

#[test]
fn a_replica_that_takes_over_with_the_keys_of_another_shard_has_no_position_in_this_one() {
    let mut net = Net::cluster(3, 3);
    net.generations.insert(4, 7);
    net.advance(100);
    net.ok(4, &format!("replicate {}", net.id(0)));
    net.ok(4, "failover takeover");
    assert!(net.seen.contains(&(4, Effect::Overrule(Some(cluster::Position::default())))));
}

/// As when all processes are stopped one after the other, and started again.
#[test]
fn a_failure_from_before_a_restart_ends_when_the_master_answers() {
    let mut net = shards(|_| {});
    let first = net.id(0);
    let is_flagged = |net: &Net| net.nodes[1].find_node(first).unwrap().is_failed();
    net.kill(3);
    net.kill(0);
    until(&mut net, "FAIL", 2 * TIMEOUT, is_flagged);
    net.kill(1);
    net.restart(1);
    net.advance(500);
    assert!(is_flagged(&net));
    net.restart(0);
    until(&mut net, "the end of FAIL", 2000, |net| !is_flagged(net));
}

#[test]
fn a_replica_that_got_a_vote_after_giving_up_leaves_the_voter_to_a_better_one() {
    let (better, worse, voter) = (3, 6, 1);
    let mut net = Net::cluster(3, 6);
    net.offsets.extend([(0, 500), (better, 500), (worse, 499)]);
    net.with(worse, |node, now| {
        node.set_config(Config { manual_failover_timeout: 100, ..config(worse) }, now)
    });
    net.apart = [[worse, 0], [worse, 2]].into();
    net.mute.insert(voter);
    net.ok(worse, "failover force");
    until(&mut net, "a vote", 100, |net| net.logged(voter, "auth granted"));
    let vote = net.last_sent[&voter].clone();
    until(&mut net, "it gives up", 500, |net| net.logged(worse, "Manual failover timed out"));
    (net.apart, net.mute) = Default::default();
    net.deliver(voter, worse, &vote);
    net.advance(1500);
    net.kill(0);
    until(&mut net, "the better one wins", 4500, |net| net.nodes[better].myself().is_master());
}
