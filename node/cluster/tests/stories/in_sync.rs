//! The in-sync set of `synchronous-replication`: who is elected, and when a master may go on without a replica.

use cluster::{Cluster, Config, NoFailover, Protection, Random, Stored};

use crate::kit::{Net, config};

/// Three masters, 0 to 2, with synchronous replication. Replica `i` follows master `i % 3`. The set of master 0 has
/// `members`.
fn cluster(replicas: usize, members: &[usize]) -> Net {
    let mut net = Net::cluster(3, replicas);
    for i in 0..3 + replicas {
        net.with(i, |node, now| node.set_config(Config { synchronous: true, ..config(i) }, now));
    }
    keep(&mut net, members);
    assert_eq!(awaited(&net), members.len());
    net
}

fn keep(net: &mut Net, members: &[usize]) {
    let members = members.iter().map(|i| net.id(*i)).collect();
    net.with(0, |node, now| node.keep_in_sync(members, now));
}

/// The number of replicas for which master 0 waits.
fn awaited(net: &Net) -> usize {
    net.nodes[0].awaited_replicas().expect("a set was accepted").len()
}

fn is_master(net: &Net, i: usize) -> bool {
    net.nodes[i].myself().is_master()
}

/// Starts a killed node again without its data, or from an AOF that has every write.
fn restart(net: &mut Net, i: usize, has_data: bool) {
    net.restart(i);
    net.with(i, |node, now| if has_data { node.log_loaded(true, now) } else { node.snapshot_loaded(0, now) });
}

#[test]
fn a_member_is_elected_although_another_replica_has_a_greater_offset() {
    let mut net = cluster(4, &[6]);
    assert_eq!(
        [0, 3, 6].map(|i| net.nodes[i].protection()),
        [Protection::Ok, Protection::OutOfSync, Protection::Ok]
    );
    net.offsets.insert(3, 1000);
    net.advance(1000);
    net.kill(0);
    net.advance(500);
    assert!(is_master(&net, 6) && !is_master(&net, 3));
    assert_eq!(net.nodes[6].protection(), Protection::NoReplica, "its set has neither node 0 nor node 3");
}

#[test]
fn a_replica_that_has_missed_its_removal_is_promoted_only_by_force() {
    let mut net = cluster(3, &[3]);
    net.silent.insert(3);
    keep(&mut net, &[]);
    assert_eq!((awaited(&net), net.nodes[0].protection()), (0, Protection::NoReplica));
    net.kill(0);
    net.silent.clear();
    net.advance(20_000);
    assert!(!is_master(&net, 3) && net.logged(3, "I'm not an in-sync replica"));
    net.ok(3, "failover force");
    assert!(is_master(&net, 3) && net.logged(3, "Acknowledged writes may be lost"));
}

#[test]
fn a_replica_that_has_missed_its_admission_hears_of_it_from_the_voters() {
    let mut net = cluster(3, &[]);
    net.silent.insert(3);
    keep(&mut net, &[3]);
    net.kill(0);
    net.silent.clear();
    net.advance(10_000);
    assert!(is_master(&net, 3));
}

#[test]
fn a_master_waits_for_a_removed_replica_until_a_majority_agrees() {
    let mut net = cluster(3, &[3]);
    net.silent.extend([1, 2]);
    keep(&mut net, &[]);
    net.advance(500);
    assert_eq!((awaited(&net), net.nodes[0].protection()), (1, Protection::Pending));
    net.silent.remove(&1);
    net.advance(500);
    assert_eq!(awaited(&net), 0);
}

#[test]
fn a_voter_does_not_let_a_master_drop_the_replica_that_it_has_voted_for() {
    let mut net = cluster(3, &[3]);
    net.silent.extend([0, 2]);
    net.ok(3, "failover force");
    assert!(net.logged(1, "Failover auth granted") && !is_master(&net, 3));
    // For all that node 1 knows, node 2 has voted too. It remembers that over a restart.
    net.silent = [2, 3].into();
    net.kill(1);
    restart(&mut net, 1, true);
    keep(&mut net, &[]);
    net.advance(10_000);
    assert_eq!(awaited(&net), 1);
    net.silent.remove(&3);
    net.advance(10_000);
    assert_eq!((awaited(&net), is_master(&net, 3)), (0, false), "the candidate has given up");
}

/// Node 3 has won an election against master 0, and was killed before anybody heard of that.
fn after_an_unheard_win() -> Net {
    let mut net = cluster(3, &[3]);
    net.doomed = Some(3);
    net.ok(3, "failover");
    net.advance(200);
    assert!(is_master(&net, 0) && is_master(&net, 3));
    net.doomed = None;
    keep(&mut net, &[]);
    net
}

#[test]
fn a_master_is_elected_again_if_its_replica_fails_during_its_election() {
    let mut net = after_an_unheard_win();
    net.silent.extend([2, 5]);
    net.advance(10_000);
    assert_eq!(awaited(&net), 1, "nodes 2 and 3 may be a majority too");
    net.silent.clear();
    net.advance(10_000);
    assert_eq!(awaited(&net), 0);
    restart(&mut net, 3, true);
    net.advance(5000);
    assert!(is_master(&net, 0) && !is_master(&net, 3) && !has_open_votes(&net));
}

#[test]
fn a_master_that_has_missed_that_election_learns_of_it_from_the_voters() {
    let mut net = cluster(3, &[3]);
    (net.doomed, net.silent) = (Some(3), [0].into());
    net.ok(3, "failover force");
    net.advance(200);
    assert!(is_master(&net, 3));
    net.silent.clear();
    keep(&mut net, &[]);
    net.advance(10_000);
    assert_eq!(awaited(&net), 0);
}

#[test]
fn a_master_is_not_elected_again_if_the_winner_has_gone_on_without_it() {
    let mut net = after_an_unheard_win();
    net.advance(3000);
    net.silent = [0, 1].into();
    restart(&mut net, 3, true);
    net.advance(500);
    net.with(3, |node, now| node.keep_in_sync([].into(), now));
    assert_eq!(net.nodes[3].awaited_replicas(), Some(&[].into()));
    net.kill(3);
    net.silent = [2, 5].into();
    net.advance(5000);
    net.silent.clear();
    net.advance(20_000);
    assert!(!is_master(&net, 0) && !net.logged(0, "Elected again"));
}

#[test]
fn a_new_voter_knows_the_sets_that_its_predecessor_has_accepted() {
    let mut net = cluster(3, &[3]);
    net.silent.extend([2, 3, 4, 5]);
    keep(&mut net, &[]);
    assert_eq!(awaited(&net), 0);
    net.kill(0);
    net.silent = [3].into();
    net.ok(4, "failover force");
    assert!(is_master(&net, 4));
    net.kill(1);
    net.silent.clear();
    net.advance(20_000);
    assert!(!is_master(&net, 3) && net.logged(4, "it is not an in-sync replica"));
}

#[test]
fn a_member_that_has_restarted_is_elected_only_with_its_data() {
    for has_data in [false, true] {
        let mut net = cluster(3, &[3]);
        net.kill(0);
        net.kill(3);
        net.left_behind.insert(3);
        restart(&mut net, 3, has_data);
        net.advance(20_000);
        assert_eq!(is_master(&net, 3), has_data);
    }
}

#[test]
fn a_master_without_its_data_waits_for_a_member_however_long_that_is_silent() {
    for was_leaving in [false, true] {
        let mut net = cluster(3, &[3]);
        net.silent.extend([1, 2, 3]);
        keep(&mut net, if was_leaving { &[] } else { &[3] });
        net.kill(0);
        net.left_behind.insert(3);
        restart(&mut net, 0, false);
        net.silent = [3].into();
        net.advance(60_000);
        assert!(net.nodes[0].may_be_stale() && net.logged(0, "Waiting for the in-sync replica"));
        net.silent.clear();
        net.advance(10_000);
        assert!(is_master(&net, 3) && !is_master(&net, 0));
    }
}

#[test]
fn a_master_goes_on_when_its_members_have_lost_their_data_too() {
    let mut net = cluster(3, &[3]);
    net.left_behind.insert(3);
    for i in [0, 3] {
        net.kill(i);
        restart(&mut net, i, false);
    }
    net.advance(10_000);
    assert!(is_master(&net, 0) && net.nodes[0].is_ok());
}

#[test]
fn any_replica_is_elected_again_once_the_mode_is_off() {
    let mut net = cluster(3, &[]);
    net.with(0, |node, now| node.set_config(config(0), now));
    assert_eq!([0, 3].map(|i| net.nodes[i].protection()), [Protection::Off; 2]);
    net.kill(0);
    net.advance(3000);
    assert!(is_master(&net, 3));
}

#[test]
fn a_master_does_not_wait_for_voters_that_keep_no_sets() {
    let mut net = cluster(3, &[3]);
    for (other, protection) in [(1, Protection::Ok), (2, Protection::MixedVoters)] {
        net.with(other, |node, now| {
            node.set_config(Config { standard_elections: true, ..config(other) }, now)
        });
        net.advance(3000);
        assert_eq!(net.nodes[0].protection(), protection);
    }
    keep(&mut net, &[]);
    assert_eq!(awaited(&net), 0);
}

#[test]
fn a_replaced_master_wins_nothing_back_with_a_new_epoch() {
    let mut net = cluster(3, &[3]);
    net.silent.insert(0);
    net.ok(3, "failover force");
    net.with(3, |node, now| node.keep_in_sync([].into(), now));
    assert_eq!(net.nodes[3].awaited_replicas().map(|awaited| awaited.len()), Some(0));
    // It has taken a greater epoch meanwhile, as at the end of an import.
    net.silent = [3].into();
    let (old, new) = (net.id(0), net.id(3));
    let mut text = net.nodes[0].nodes_conf();
    text = text.replace("currentEpoch ", "currentEpoch 1").replace(" 1 connected 0-", " 100 connected 0-");
    net.kill(0);
    net.nodes[0] =
        Cluster::load(&text, net.nodes[0].config().clone(), Random::from_number(7), net.now).unwrap();
    assert_eq!(net.nodes[0].myself().config_epoch, 100);
    net.dead.clear();
    net.advance(1000);
    net.silent.clear();
    net.advance(5000);
    for node in &net.nodes {
        assert!(node.find_node(old).unwrap().is_replica() && node.is_ok());
        assert_eq!(node.find_node(new).unwrap().slots.len(), 5461);
    }
}

#[test]
fn two_masters_of_one_shard_each_get_a_set() {
    let mut net = Net::cluster(3, 0);
    let [first, second] = [0, 1].map(|i| net.nodes[i].my_shard_id().to_string());
    for i in 0..3 {
        net.kill(i);
    }
    for i in 0..3 {
        let (text, config) =
            (net.nodes[i].nodes_conf().replace(&second, &first), Config { synchronous: true, ..config(i) });
        net.nodes[i] = Cluster::load(&text, config, Random::from_number(70 + i as u64), net.now).unwrap();
    }
    net.dead.clear();
    net.advance(5000);
    for i in [0, 1] {
        net.with(i, |node, now| node.keep_in_sync([].into(), now));
    }
    net.advance(5000);
    assert!([0, 1].iter().all(|i| is_master(&net, *i) && net.nodes[*i].awaited_replicas().is_some()));
}

#[test]
fn a_member_that_has_restarted_from_its_aof_takes_over_only_from_a_master_without_one() {
    for master_has_aof in [false, true] {
        let mut net = cluster(3, &[3]);
        net.left_behind.insert(3);
        for i in [0, 3] {
            net.kill(i);
        }
        for i in [0, 3] {
            net.restart(i);
        }
        net.with(3, |node, now| node.log_loaded(false, now));
        net.with(
            0,
            |node, now| {
                if master_has_aof { node.log_loaded(false, now) } else { node.snapshot_loaded(0, now) }
            },
        );
        net.advance(10_000);
        assert_eq!([0, 3].map(|i| is_master(&net, i)), [master_has_aof, !master_has_aof]);
    }
}

#[test]
fn a_restarted_master_tells_a_replica_of_an_admission_that_nobody_has_heard() {
    let mut net = cluster(3, &[]);
    net.left_behind.insert(3);
    net.silent.insert(0);
    keep(&mut net, &[3]);
    for i in [0, 3] {
        net.kill(i);
    }
    net.silent.clear();
    net.restart(3);
    net.with(3, |node, now| node.log_loaded(false, now));
    restart(&mut net, 0, false);
    net.advance(10_000);
    assert!(is_master(&net, 3));
}

#[test]
fn the_files_of_any_replica_are_better_than_none() {
    for (members, of_master) in
        [(&[3][..], Stored::Nothing), (&[], Stored::Nothing), (&[3], Stored::Snapshot)]
    {
        let mut net = cluster(3, members);
        net.restart_with(&[(3, Stored::Snapshot), (0, of_master)]);
        net.advance(10_000);
        assert_eq!(is_master(&net, 3), of_master == Stored::Nothing, "{members:?}");
        assert!(!net.nodes[0].may_be_stale());
    }
}

#[test]
fn a_member_that_has_restarted_does_not_take_the_place_of_one_that_is_silent() {
    let mut net = cluster(4, &[3, 6]);
    net.silent.insert(6);
    net.left_behind.insert(6);
    net.restart_with(&[(3, Stored::Snapshot), (0, Stored::Nothing)]);
    net.with(3, |node, now| node.log_loaded(false, now));
    net.advance(10_000);
    assert!(net.nodes[0].may_be_stale() && !is_master(&net, 3));
    net.silent.clear();
    net.advance(5000);
    assert!(is_master(&net, 6));
}

#[test]
fn a_master_that_restarts_without_the_directive_still_waits_for_its_members() {
    let mut net = cluster(3, &[3]);
    net.silent.insert(3);
    net.kill(0);
    net.nodes[0] =
        Cluster::load(&net.nodes[0].nodes_conf(), config(0), Random::from_number(7), net.now).unwrap();
    net.dead.clear();
    net.with(0, |node, now| node.snapshot_loaded(0, now));
    net.advance(30_000);
    assert!(net.nodes[0].may_be_stale());
}

#[test]
fn a_replica_of_another_server_is_not_elected_even_if_it_claims_an_order() {
    let mut net = cluster(3, &[]);
    net.kill(3);
    let text = net.nodes[3].nodes_conf();
    let text = format!("{}\n", &text[..text.find(" inSyncSets").unwrap()]);
    let config = Config { standard_elections: true, ..config(3) };
    net.nodes[3] = Cluster::load(&text, config, Random::from_number(7), net.now).unwrap();
    net.dead.clear();
    net.advance(3000);
    net.kill(0);
    net.ok(3, "failover force");
    net.advance(10_000);
    assert!(!is_master(&net, 3) && net.logged(1, "it is not an in-sync replica"));
}

#[test]
fn a_master_without_its_data_waits_for_a_member_that_shuts_down_during_its_election() {
    let mut net = cluster(3, &[3]);
    net.silent.extend([1, 2]);
    net.kill(0);
    net.left_behind.insert(3);
    restart(&mut net, 0, false);
    net.advance(1000);
    assert!(net.logged(3, "my primary has restarted with older data"));
    net.with(3, |node, now| node.leave(true, now));
    net.kill(3);
    net.silent.clear();
    net.advance(20_000);
    assert!(net.nodes[0].may_be_stale());
}

#[test]
fn the_vote_of_a_master_that_may_be_replaced_counts_only_once_its_successor_knows_of_it() {
    for is_forced in [false, true] {
        let mut net = cluster(3, &[3]);
        net.silent.extend([0, 1]);
        net.ok(4, "failover force");
        assert!(net.logged(2, "Failover auth granted") && !is_master(&net, 4));
        // For all that node 2 knows, node 4 has won, and will accept the sets of node 0.
        net.silent = [4].into();
        net.kill(0);
        net.advance(1500);
        assert!(net.logged(1, "Failover auth granted") && !is_master(&net, 3));
        if is_forced {
            net.ok(3, "failover force");
            net.advance(100);
            assert!(!is_master(&net, 3), "it could be dropped from the set without knowing");
        }
        net.silent.clear();
        net.advance(3000);
        assert!(is_master(&net, 3));
    }
}

#[test]
fn nor_does_that_vote_count_when_the_master_has_been_elected_again() {
    let mut net = cluster(3, &[3]);
    let keep_other = |net: &mut Net, master: usize, member: usize| {
        let members = [net.id(member)].into();
        net.with(master, |node, now| node.keep_in_sync(members, now));
    };
    keep_other(&mut net, 1, 4);
    let let_stand = |net: &mut Net, replica_no_failover| {
        let config = Config { synchronous: true, replica_no_failover, ..config(3) };
        net.with(3, |node, now| node.set_config(config, now));
        net.with(3, |node, now| node.tick(now));
    };
    let_stand(&mut net, NoFailover::Yes);
    net.apart.extend([[0, 1], [0, 2], [0, 3]]);
    net.advance(3500);
    net.apart.extend([[3, 4], [1, 4]]);
    net.ok(4, "failover force");
    let_stand(&mut net, NoFailover::No);
    assert!(net.logged(1, "Failover auth granted") && is_master(&net, 4) && !is_master(&net, 3));
    keep(&mut net, &[]);
    assert_eq!(awaited(&net), 0, "node 4 has accepted that");
    net.apart.remove(&[1, 4]);
    net.with(4, |node, now| node.resume_after_loss(now));
    keep_other(&mut net, 4, 1);
    net.ok(1, "failover force");
    assert!(is_master(&net, 1));
    net.advance(100);
    assert!(!is_master(&net, 3));
}

#[test]
fn late_news_of_a_vote_is_checked_with_its_candidate_at_once() {
    let mut net = cluster(3, &[3]);
    net.silent.extend([0, 1]);
    net.ok(4, "failover force");
    // Only node 2 has voted, and it does not hear that node 4 gives up.
    net.apart = [[2, 4], [0, 4], [1, 4]].into();
    net.silent.clear();
    net.advance(8000);
    let knows_vote = |net: &Net, i: usize| {
        let conf = net.nodes[i].nodes_conf();
        conf.split_once("openVotes").is_some_and(|(_, votes)| votes.contains(&net.id(4).to_string()))
    };
    assert!(knows_vote(&net, 2) && !knows_vote(&net, 3) && !is_master(&net, 4));
    net.silent.extend([0, 1]);
    net.ok(3, "failover force");
    assert!(net.logged(2, &format!("Failover auth granted to {}", net.id(3))));
    assert!(!knows_vote(&net, 3), "it could win no election if node 4 failed now");
}

/// A cluster in which node 4 has just replaced node 1, which has a set.
fn after_a_failover() -> Net {
    let mut net = cluster(3, &[3]);
    let member = net.id(4);
    net.with(1, |node, now| node.keep_in_sync([member].into(), now));
    net.ok(4, "failover force");
    assert!(is_master(&net, 4) && !is_master(&net, 1));
    net
}

fn has_open_votes(net: &Net) -> bool {
    net.nodes.iter().any(|node| node.nodes_conf().contains("openVotes"))
}

#[test]
fn a_finished_failover_leaves_no_votes() {
    let mut net = after_a_failover();
    net.advance(2000);
    assert!(!has_open_votes(&net));
}

#[test]
fn a_former_master_brings_no_votes_to_its_next_shard() {
    let mut net = after_a_failover();
    net.ok(1, &format!("replicate {}", net.id(0)));
    keep(&mut net, &[]);
    assert_eq!(awaited(&net), 0);
}

#[test]
fn a_former_master_can_begin_a_shard_of_its_own() {
    let mut net = after_a_failover();
    net.ok(1, "replicate no one");
    net.with(1, |node, now| node.keep_in_sync([].into(), now));
    assert_eq!(net.nodes[1].protection(), Protection::NoReplica);
}

#[test]
fn the_votes_that_an_earlier_release_has_kept_are_closed() {
    let mut net = after_a_failover();
    net.ok(1, &format!("replicate {}", net.id(0)));
    net.advance(2000);
    let vote = format!("{}:{}:{}", net.id(1), net.id(4), net.nodes[4].myself().config_epoch);
    let text = format!("{} openVotes {vote}\n", net.nodes[2].nodes_conf().trim_end());
    net.kill(2);
    net.nodes[2] =
        Cluster::load(&text, net.nodes[2].config().clone(), Random::from_number(7), net.now).unwrap();
    net.dead.clear();
    assert!(has_open_votes(&net));
    net.advance(2000);
    assert!(!has_open_votes(&net));
}

#[test]
fn an_aof_without_an_offset_is_preferred_to_a_snapshot() {
    for mut net in [cluster(4, &[3, 6]), Net::cluster(3, 4)] {
        net.restart_with(&[(3, Stored::Aof), (6, Stored::Snapshot), (0, Stored::Nothing)]);
        net.offsets.insert(6, 1000);
        net.advance(10_000);
        assert!(is_master(&net, 3));
    }
}

#[test]
fn a_shutdown_does_not_wait_until_a_member_without_a_link_has_left_the_set() {
    let mut net = cluster(3, &[3]);
    net.left_behind.insert(3);
    net.advance(100);
    net.with(0, |node, now| node.leave(true, now));
    assert!(!net.nodes[0].awaits_successor());
}

#[test]
fn replies_wait_until_the_removal_of_a_member_is_on_disk() {
    let mut net = cluster(3, &[3]);
    net.seen.clear();
    keep(&mut net, &[]);
    assert!(net.seen.contains(&(0, cluster::Effect::HoldRepliesUntilSaved)));
}

#[test]
fn force_does_not_wait_for_a_master_that_asks_for_a_successor() {
    let mut net = cluster(1, &[3]);
    [0, 3].into_iter().for_each(|i| net.kill(i));
    net.unlinked.insert(3);
    net.offsets.insert(0, 1000);
    restart(&mut net, 3, true);
    restart(&mut net, 0, false);
    net.ok(3, "failover force");
    net.advance(3000);
    assert!(is_master(&net, 3));
}
