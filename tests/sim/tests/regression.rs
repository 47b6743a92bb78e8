//! Seeds that violated an invariant, and some others. All of them must succeed. Unless stated otherwise they were found
//! without disk delays.

use sim::lost_machines::{Loss, lose};
use sim::mass_join::storm;
use sim::{Options, run_seed};

fn as_found(seed: u64) -> Options {
    Options { disk_ms: 0, ..Options::of_seed(seed) }
}

fn check(seed: u64) {
    if let Err(why) = run_seed(seed, Options { fault_ms: 20_000, ..as_found(seed) }) {
        panic!("seed {seed}: {why}\n  replay: cargo run --release -p sim -- --disk 0 --seed {seed}");
    }
}

/// 1052: two votes in one batch of data. 1072, 1088: an outdated node learns of a master that moved between shards. 3,
/// 9: a stopped node continues. 40031: a one-way partition.
#[test]
fn seeds_that_failed_once() {
    [3, 9, 1052, 1072, 1088, 40031].into_iter().for_each(check);
}

/// Failures late in a long run. 20474: two replicas of one process followed a cycle of nodes, each of which considered
/// itself a replica of the next, and informed each other of every step. 31801: a crash between a promotion and its
/// announcement. 60835: a crash before a promotion was saved.
#[test]
fn seeds_that_failed_late() {
    for seed in [20474, 31801, 60835] {
        run_seed(seed, as_found(seed)).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

/// With disk delays. 701982: two shards changed their masters while a replica only learned that the old masters were
/// gone. It won with two of five votes, so two masters were elected in one epoch.
#[test]
fn seeds_that_failed_where_disks_take_time() {
    run_seed(701982, Options::of_seed(701982)).unwrap_or_else(|why| panic!("--seed 701982: {why}"));
}

fn check_moves(seed: u64, usual: Options) {
    let options = Options { moves: true, ..usual };
    run_seed(seed, options).unwrap_or_else(|why| panic!("--moves --seed {seed}: {why}"));
}

/// With slot migrations. 119: a restart restored the claim of a slot's previous owner. 1006: a master that was
/// importing a slot with SETSLOT gave its last slot away, and lost the keys already imported.
#[test]
fn slots_that_move_are_neither_lost_nor_doubled() {
    [106, 119, 1006].into_iter().for_each(|seed| check_moves(seed, as_found(seed)));
}

/// With disk delays. 20198: a late command of a tool returned a slot to a master that had become a replica of the
/// receiver.
#[test]
fn slots_that_move_where_disks_take_time() {
    check_moves(20198, Options::of_seed(20198));
}

/// With `--small`. 268: a claim to a sibling's slots was never synced, and the machine crashed. 580: after a repeated
/// SETSLOT NODE, the target gave way to a late claim of the source.
#[test]
fn slots_that_have_moved_stay_with_their_keys() {
    for seed in [268, 580] {
        check_moves(seed, Options { masters: 3, replicas: 1, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A source stopped claiming a granted slot and died, and the target never took the slot. 5355: the
/// source then joined another shard.
#[test]
fn a_grant_that_is_not_taken_leaves_no_slot_without_an_owner() {
    for (seed, masters, replicas) in [(5006, 4, 1), (5080, 3, 1), (5161, 3, 2), (5355, 5, 1)] {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A replica joined a shard that had a slot in doubt, and was promoted.
#[test]
fn a_new_replica_inherits_the_doubts_of_its_shard() {
    check_moves(56, Options { masters: 3, replicas: 1, ..Options::of_seed(56) });
}

/// With `--small`. A source with slots in doubt joined another shard, was promoted, and claimed them without their keys.
#[test]
fn doubts_stay_in_their_shard() {
    check_moves(190, Options { masters: 4, replicas: 1, ..Options::of_seed(190) });
}

/// With `--small`. 47, 307, 363: some nodes never learned the owner of a slot. 205, 498: a slot lost its keys.
#[test]
fn slots_of_former_masters_end_with_one_owner_and_their_keys() {
    for (seed, masters, replicas) in [(47, 5, 1), (307, 5, 1), (363, 5, 1), (205, 3, 2), (498, 4, 1)] {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. One of two masters of a shard claimed slots that the other had granted, without their keys. 555: it
/// ignored that the other claimed them again. 121: it was quicker than the other's successor, or that successor
/// became its replica.
#[test]
fn a_master_leaves_the_grants_of_a_second_master_alone() {
    for (seed, masters, replicas) in [(555, 5, 1), (121, 3, 2)] {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A replica kept a slot in doubt for ever, which its master had left to the second master of another shard.
#[test]
fn the_doubts_of_a_replica_end_with_those_of_its_master() {
    for (seed, masters, replicas) in [(9_000_089, 3, 2), (9_001_000, 3, 1)] {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A replica joined a master that had stopped claiming granted slots, was promoted, and left them unowned.
#[test]
fn a_new_replica_inherits_the_open_grants_of_its_master() {
    check_moves(478, Options { masters: 4, replicas: 1, ..Options::of_seed(478) });
}

/// With `--small`. A replica that had missed the move of a slot was promoted, and claimed it while the new owner was granting it.
#[test]
fn a_successor_does_not_reclaim_what_its_master_had_given_away() {
    check_moves(9_011_800, Options { masters: 3, replicas: 1, ..Options::of_seed(9_011_800) });
}

/// With `--small`. A replaced master ended an import with a new epoch, while its successor was granting all its slots.
#[test]
fn a_replaced_master_does_not_outbid_its_successor_for_an_import() {
    check_moves(9_011_971, Options { masters: 5, replicas: 1, ..Options::of_seed(9_011_971) });
}

/// With `--small`. An import ended without its keys, because the failed successor of its source had never been heard.
#[test]
fn an_import_waits_for_the_successor_of_its_source() {
    check_moves(9_010_259, Options { masters: 5, replicas: 1, ..Options::of_seed(9_010_259) });
}

/// With `--small`. A node learned a master's new epoch without a heartbeat, and announced it with that master's old slots.
#[test]
fn a_new_epoch_does_not_cover_lost_slots() {
    check_moves(535, Options { masters: 5, replicas: 1, ..Options::of_seed(535) });
}

/// With `--small`. A target took an UPDATE of the source as a sign that it knew of the import, and yielded to its next claim.
#[test]
fn an_import_is_defended_while_the_source_claims_the_slot() {
    check_moves(847, Options { masters: 5, replicas: 1, ..Options::of_seed(847) });
}

/// With `--small`. A restarted master deleted the keys of a slot in doubt, because its predecessor, a Redis node, came back.
#[test]
fn a_replaced_redis_master_does_not_take_a_slot_in_doubt() {
    check_moves(9_500_456, Options { masters: 3, replicas: 1, ..Options::of_seed(9_500_456) });
}

/// With `--small`. A replica had missed the end of a move, and claimed the slot while the new owner was granting it. 9512590: it had
/// restarted twice. 9518094: its master had other doubts, and it restarted after its promotion.
#[test]
fn a_doubt_from_before_the_restart_of_a_replica_does_not_prove_that_it_has_the_keys() {
    for seed in [9_512_590, 9_518_094] {
        check_moves(seed, Options { masters: 4, replicas: 1, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A replaced master deleted its keys, and a replica that had repeated that was elected after the successor.
#[test]
fn the_replica_of_an_emptied_master_is_not_elected() {
    for seed in [9_520_537, 9_524_337] {
        check_moves(seed, Options { masters: 3, replicas: 2, ..Options::of_seed(seed) });
    }
}

/// With `--small`. The source joined the target's shard. After two failovers at once, the later winner took the imported slots,
/// whose keys it had deleted, from the earlier one.
#[test]
fn an_offer_yields_to_an_earlier_successor_although_its_source_has_joined_the_shard() {
    check_moves(9_576_351, Options { masters: 5, replicas: 1, ..Options::of_seed(9_576_351) });
}

/// A replaced master served again just before its successor reclaimed the slots in doubt. 9578989 is with `--small`.
#[test]
fn a_replaced_master_waits_for_the_doubts_of_its_successor() {
    check_moves(9_578_989, Options { masters: 3, replicas: 2, ..Options::of_seed(9_578_989) });
    check_moves(9_580_165, Options::of_seed(9_580_165));
}

/// With `--small`. Two successors of a source reclaimed the same slots in the same millisecond. 9604662: the wait of both ended
/// when a silent node was flagged as failed.
#[test]
fn two_masters_of_a_shard_take_turns_to_reclaim() {
    check_moves(9_601_073, Options { masters: 3, replicas: 2, ..Options::of_seed(9_601_073) });
    check_moves(9_604_662, Options { masters: 4, replicas: 1, ..Options::of_seed(9_604_662) });
}

/// With `--small`. A claim of the source, with a greater epoch than the target's, arrived after the source's later packets.
#[test]
fn an_import_outlasts_an_overtaken_claim_of_its_source() {
    check_moves(9_602_924, Options { masters: 3, replicas: 1, ..Options::of_seed(9_602_924) });
}

/// With `--small`. A replaced master restarted while its successor was flagged as failed, and served a slot in doubt.
#[test]
fn a_restart_does_not_end_the_wait_for_a_successor() {
    check_moves(9_603_276, Options { masters: 3, replicas: 1, ..Options::of_seed(9_603_276) });
}

/// With `--small`. A master had missed that it was replaced, and served its granted slots again while the successor reclaimed them.
#[test]
fn a_grant_outlasts_the_doubts_of_an_unnoticed_successor() {
    check_moves(9_650_489, Options { masters: 3, replicas: 2, ..Options::of_seed(9_650_489) });
}

/// With `--small`. The question of SETSLOT STABLE went into a half-open link, and was answered on the next one.
#[test]
fn a_repair_outlasts_a_half_open_link() {
    check_moves(9_611_016, Options { masters: 3, replicas: 1, ..Options::of_seed(9_611_016) });
}

/// With `--small`. An importer ignored the older of two successors of its source, and ended the import without the keys.
#[test]
fn an_import_yields_to_the_older_successor_of_its_source() {
    check_moves(9_621_699, Options { masters: 5, replicas: 1, ..Options::of_seed(9_621_699) });
}

/// With `--small`. SETSLOT STABLE after SETSLOT NODE made the target's replica forget the slot, and both shards failed over.
#[test]
fn a_move_that_has_ended_is_not_cancelled() {
    check_moves(9_568_454, Options { masters: 4, replicas: 1, ..Options::of_seed(9_568_454) });
}

/// A replica had missed that a second master took a slot in doubt. After its promotion, it took that claim for an outdated one.
#[test]
fn a_doubt_yields_to_the_claim_of_a_second_master() {
    check_moves(9_700_090, Options::of_seed(9_700_090));
}

/// A master did not notice that it had been replaced, because its successor had all its slots in doubt. 9720729 is with `--small`.
#[test]
fn a_master_that_has_missed_a_promotion_still_waits_for_the_doubts_of_its_successor() {
    check_moves(9_710_513, Options::of_seed(9_710_513));
    check_moves(9_720_729, Options { masters: 3, replicas: 2, ..Options::of_seed(9_720_729) });
}

/// With `--small`. A restarted master took a new epoch for an old import, just after its replica had won an election.
#[test]
fn an_import_is_not_defended_during_an_election() {
    check_moves(9_731_840, Options { masters: 3, replicas: 1, ..Options::of_seed(9_731_840) });
}

/// With `--small`. 9734331, 9822103: a Valkey target failed between the SETSLOT NODE of its replica and its own. 9735315: an importer took
/// the slot of a successor that it knew as a failed replica. 9736121: a late heartbeat made a replica forget a doubt.
#[test]
fn a_failover_does_not_separate_a_moving_slot_from_its_keys() {
    for (seed, masters, replicas) in
        [(9_734_331, 5, 1), (9_822_103, 5, 1), (9_735_315, 5, 1), (9_736_121, 3, 2)]
    {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. 9760736: a successor without the keys was quicker than the one that had them. 97253207: a master in a
/// minority took a new epoch, because it knew of no replica.
#[test]
fn an_outdated_master_gives_way() {
    for (seed, masters, replicas) in [(9_760_736, 3, 1), (97_253_207, 5, 1)] {
        check_moves(seed, Options { masters, replicas, ..Options::of_seed(seed) });
    }
}

/// With `--small`. A master was down while its slot moved on. It served the slot again, because the new owner had it in doubt.
#[test]
fn a_master_that_returns_waits_for_the_doubts_of_other_shards() {
    check_moves(97_253_479, Options { masters: 5, replicas: 1, ..Options::of_seed(97_253_479) });
}

/// With `--small`. A replica ignored the owner of a slot for ever, because of a request that its master had forgotten.
#[test]
fn a_request_ends_on_a_replica_with_the_doubts_of_its_master() {
    check_moves(97_152_847, Options { masters: 5, replicas: 1, ..Options::of_seed(97_152_847) });
}

#[test]
fn equal_seeds_make_equal_worlds() {
    let run =
        || run_seed(7, Options { fault_ms: 8_000, ..Options::of_seed(7) }).map(|outcome| outcome.events);
    assert_eq!(run(), run());
}

#[test]
fn strangers_meet_and_losses_are_noticed() {
    let report = storm(1, 30, 1, 5000).expect("a small storm passes");
    assert!(report.lost_known_in_ms < 2000, "{report:?}");
}

#[test]
fn a_lost_machine_is_replaced_within_a_second_of_the_timeout() {
    for (seed, each) in [1, 1, 2, 3, 8].into_iter().enumerate() {
        for (silent, limit) in [(false, 0..1000), (true, 5000..6000)] {
            let loss = Loss {
                masters: 3 * each,
                replicas: 1,
                machines: 3,
                node_timeout: 5000,
                silent,
                standard: false,
                limit_ms: 60_000,
            };
            let recovery = lose(seed as u64, loss).expect("it recovers");
            assert!(limit.contains(&recovery.writable_in_ms), "{loss:?}: {recovery:?}");
            assert_eq!((recovery.others_down_ms, recovery.promotions), (0, each as u64), "{loss:?}");
        }
    }
}

/// Two replicas had split the votes, and kept their master failed after its return.
#[test]
fn a_split_vote_ends() {
    for seed in [1941, 3401, 3993, 4797] {
        let options = Options { masters: 3, replicas: 2, ..Options::of_seed(seed) };
        run_seed(seed, options).unwrap_or_else(|why| panic!("--small --seed {seed}: {why}"));
    }
}

/// A master in a minority took the delayed packet of a winner that had died since for a majority.
#[test]
fn old_news_does_not_end_a_minority() {
    let options = Options { masters: 3, replicas: 2, ..Options::of_seed(9933) };
    run_seed(9933, options).unwrap_or_else(|why| panic!("--small --seed 9933: {why}"));
}

#[test]
fn the_cost_of_a_cluster_follows_its_machines() {
    let costs = sim::size::measure(4, 12, true).unwrap();
    assert_eq!(costs.connections, 4 * 6, "four for each pair");
    assert!(costs.one_down.connects <= 3 && costs.writable_in_ms < 1000, "{costs}");
    // Each replica pings its master, and each core gossips to a sibling. Pings between all would be ten more.
    assert!(costs.idle.packets < 48 * 5 && costs.idle.writes == 0, "{costs}");
}

/// With `--small`. A replica ignored the claim of its own master, which had been replaced, to a slot that both were importing.
#[test]
fn a_replica_accepts_the_claim_of_its_master_to_an_import() {
    check_moves(97_154_210, Options { masters: 4, replicas: 1, ..Options::of_seed(97_154_210) });
}
