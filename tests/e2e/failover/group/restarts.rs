//! Whose data a group keeps after its master has restarted.

use super::*;
use crate::aof_full_disk::SmallDisk;
use crate::aof_rewrite::rewrite;
use crate::failover::overruled::kept;

#[test]
fn after_a_restart_of_all_a_master_with_an_older_aof_gives_way() {
    let mut members = pair("--appendonly yes");
    let (aof, older) = (members[0].process.aof_folder(), members[0].process.folder.join("older"));
    members[0].expect("INCR a;WAITAOF 1 1 0", "*[:1, :1]");
    kit::copy_folder(&aof, &older);
    members[0].expect("INCR a;WAITAOF 1 1 0", "*[:1, :1]");
    members.iter_mut().for_each(|member| member.process.kill());
    fs::remove_dir_all(&aof).unwrap();
    fs::rename(older, aof).unwrap();
    members.iter_mut().for_each(|member| member.process.restart(&[]).unwrap());
    members.iter().for_each(|member| member.await_info(&["group_state:ok"]));
    members[1].await_lead();
    members[1].expect("GET a", "2");
}

#[test]
fn a_replica_whose_disk_was_full_does_not_overwrite_a_master_that_has_lost_power() {
    let Some(disk) = SmallDisk::new((1 << 20) + 12288) else { return };
    let options = [String::new(), format!("--dir {}", disk.path())];
    let mut members = join(options.map(|dir| Member::start(1, &format!("{LAYOUT} --appendonly yes {dir}"))));
    members[0].expect("INCR a;WAITAOF 1 1 0", "*[:1, :1]");
    login(members[0].ingress).call(&["SET", "large", &"x".repeat(2 << 20)]);
    members[0].expect("DEL large;INCR a;WAITAOF 1 0 0", "*[:1");
    let file = members[0].state_file();
    members.iter_mut().for_each(|member| member.process.kill());
    disk.grow();
    let text = fs::read_to_string(&file).unwrap();
    let boot = text.split("wholeInBoot ").nth(1).and_then(|rest| rest.split_whitespace().next()).unwrap();
    fs::write(&file, text.replace(&format!("wholeInBoot {boot}"), "wholeInBoot 1")).unwrap();
    members.iter_mut().for_each(|member| member.process.restart(&[]).unwrap());
    members.iter().for_each(|member| member.await_info(&["group_state:ok"]));
    members[0].expect("GET a", "2");
}

#[test]
fn the_winner_of_a_forced_failover_gives_way_unless_it_has_saved_since() {
    for saves_again in [false, true] {
        let [former, mut winner] = [0, 1].map(|at| {
            Member::start(2, &format!("{} --synchronous-replication no", ["--bootstrap yes", LAYOUT][at]))
        });
        former.expect("GROUP CREATE", "+OK");
        former.add(&winner);
        winner.await_info(&["group_voters:2", "group_state:ok"]);
        // It relays only when it knows that it is a replica.
        winner.expect("SET a old;WAIT 1 0", ":1");
        winner.order("SAVE", "+OK");
        former.expect("SET a before;WAIT 1 0", ":1");
        winner.order("ACL SETUSER default -psync -sync;GROUP FAILOVER FORCE", "+OK");
        winner.await_lead();
        former.await_info(&["group_role:replica"]);
        if saves_again {
            winner.expect("SET a after;SAVE", "+OK");
        }
        winner.process.kill();
        winner.process.restart(&[]).unwrap();
        let (master, value) = if saves_again { (&winner, "after") } else { (&former, "before") };
        master.await_lead();
        master.expect("GET a", value);
    }
}

#[test]
fn a_replica_that_was_cut_off_replaces_no_newer_snapshot_unless_that_is_incomplete() {
    let [mut master, replica] = ["--bootstrap yes", LAYOUT]
        .map(|layout| Member::start(2, &format!("{layout} --synchronous-replication no")));
    master.expect("GROUP CREATE", "+OK");
    master.add(&replica);
    replica.await_info(&["group_voters:2", "group_state:ok"]);
    master.expect(&format!("SET a {};WAIT 1 0", "old".repeat(1000)), ":1");
    replica.order("CONFIG SET masteruser nobody masterauth wrong", "+OK");
    master.expect("CLIENT KILL TYPE replica", ":1");
    // The second snapshot has a lower offset than the replica.
    for value in ["new", "newer"] {
        master.expect(&format!("MSET a {value} b {value};SAVE"), "+OK");
        master.process.kill();
        master.process.restart(&[]).unwrap();
        master.await_info(&["group_state:ok"]);
        master.expect("GET a", value);
    }
    master.process.kill();
    fs::remove_file(master.process.folder.join(format!("{}/dump.rdb", master.process.port + 1))).unwrap();
    master.process.restart(&["--load-mismatched-files", "as-is"]).unwrap();
    replica.await_lead();
    replica.expect("STRLEN a", ":3000");
}

#[test]
fn a_snapshot_from_before_the_group_replaces_no_replica() {
    let [mut master, replica] = ["--bootstrap yes", LAYOUT].map(|layout| {
        Member::start(2, &format!("{layout} --synchronous-replication no --repl-ping-replica-period 3600"))
    });
    master.expect("SET a old;SAVE;SET a new;GROUP CREATE", "+OK");
    wait_until("the time of the first ping is over", || {
        login(master.process.port).info("uptime_in_seconds").parse::<u64>().unwrap() > 2
    });
    master.add(&replica);
    replica.await_info(&["group_voters:2", "group_state:ok"]);
    master.process.kill();
    master.process.restart(&[]).unwrap();
    replica.await_lead();
    replica.expect("GET a", "new");
}

#[test]
fn a_replica_that_has_missed_replicaof_no_one_replaces_an_older_snapshot() {
    let source = Member::start(1, "--bootstrap yes --synchronous-replication no");
    let [mut master, replica, _witness] = trio(
        "--synchronous-replication no --cluster-fast-failure-detection no --masterauth word --enable-debug-command yes",
    );
    source.expect("SET a copied", "+OK");
    master.expect(&format!("REPLICAOF 127.0.0.1 {}", source.ingress), "+OK");
    wait_until("the replica has the key", || login(replica.process.port).line("DBSIZE").to_string() == ":1");
    // The roster comes in module messages.
    replica.order("DEBUG DROP-CLUSTER-PACKET-FILTER 9", "+OK");
    master.expect("REPLICAOF NO ONE;SET a saved;SAVE;SET a new;WAIT 1 0", ":1");
    master.process.kill();
    replica.order("DEBUG DROP-CLUSTER-PACKET-FILTER -1", "+OK");
    master.process.restart(&[]).unwrap();
    replica.await_lead();
    replica.expect("GET a", "new");
}

#[test]
fn a_restarted_master_gives_a_member_time_to_answer_before_it_is_removed() {
    let [mut master, replica, _witness] = trio("");
    let (removal, start) = (format!("GROUP REMOVE {}", replica.id()), std::time::Instant::now());
    master.expect("INCR a", ":1");
    replica.process.freeze();
    master.process.kill();
    master.process.restart(&[]).unwrap();
    wait_until("it is removed", || login(master.process.port).line(&removal).to_string() == "+OK");
    assert!(start.elapsed().as_secs() >= 2);
}

#[test]
fn a_replica_that_has_left_the_in_sync_set_does_not_replace_newer_files() {
    for (more, write, keys) in
        [("", "SET b 1;SAVE", ":2"), ("", "FLUSHALL;SAVE", ":0"), ("--appendonly yes", "SET b 1", ":2")]
    {
        let [mut master, replica, _witness] = trio(more);
        master.expect("INCR a", ":1");
        replica.order("CONFIG SET masteruser nobody masterauth wrong", "+OK");
        master.order("CONFIG SET synchronous-replication-timeout 500", "+OK");
        master.expect(&format!("CLIENT KILL TYPE replica;{write}"), "+OK");
        master.process.kill();
        master.process.restart(&[]).unwrap();
        wait_until("one of them serves", || {
            !login(master.ingress).line("EXISTS a").to_string().starts_with('-')
        });
        master.expect("EXISTS a b", keys);
    }
}

#[test]
fn a_master_that_has_lost_its_files_waits_for_a_member_that_is_loading() {
    let [mut master, mut replica, _witness] = trio("--appendonly yes --synchronous-replication no");
    let keys = String::from_iter((0..1000).map(|key| format!(" {key} 1")));
    master.expect(&format!("MSET{keys};WAITAOF 1 1 0"), "*[:1, :1]");
    // Only a base file can be loaded slowly.
    rewrite(&mut login(replica.process.port));
    let aof = master.process.aof_folder();
    [&mut master, &mut replica].iter_mut().for_each(|member| member.process.kill());
    fs::remove_dir_all(aof).unwrap();
    let log = replica.process.folder.join("log");
    std::thread::scope(|scope| {
        scope.spawn(|| replica.process.restart(&["--key-load-delay", "2000"]).unwrap());
        wait_until("it loads", || fs::read_to_string(&log).is_ok_and(|log| log.contains("Reading RDB base")));
        master.process.restart(&[]).unwrap();
    });
    replica.await_lead();
    replica.expect("DBSIZE", ":1000");
}

/// Three members with data, of which the first is the master.
fn three(more: &str) -> [Member; 3] {
    let members = [(); 3].map(|()| Member::start(1, &format!("{LAYOUT} {more}")));
    wait_until("it is created", || login(members[0].process.port).line("GROUP CREATE").text() == "OK");
    members[1..].iter().for_each(|member| members[0].add(member));
    members.iter().for_each(|member| member.await_info(&["group_voters:3", "group_can_fail_over:1"]));
    members
}

fn await_master(members: &[Member]) -> &Member {
    let leads = |member: &&Member| {
        let info = login(member.process.port).line("INFO group").text();
        info.contains("group_role:master") && info.contains("group_state:ok")
    };
    wait_until("there is a master", || members.iter().any(|member| leads(&member)));
    members.iter().find(leads).unwrap()
}

#[test]
fn after_a_restart_of_all_the_newest_snapshot_wins() {
    for (synchronous, keeps_file, newest) in
        [("yes", false, 1), ("yes", true, 2), ("no", false, 2), ("no", true, 1)]
    {
        let mut members = three(&format!("--synchronous-replication {synchronous}"));
        for saver in [0, 3 - newest, newest] {
            members[0].expect("INCR a;WAIT 2 0", ":2");
            members[saver].order("SAVE", "+OK");
        }
        let snapshot = members[0].state_file().with_file_name("dump.rdb");
        members.iter_mut().rev().for_each(|member| member.process.kill());
        if !keeps_file {
            fs::remove_file(snapshot).unwrap();
        }
        members[0].process.restart(&[]).unwrap();
        members[0].await_log("Waiting for the");
        members[3 - newest].process.restart(&[]).unwrap();
        let older = members[3 - newest].id();
        wait_until("the master has heard of the older snapshot", || {
            let info = login(members[0].process.port).line("INFO group").text();
            info.lines().any(|line| line.contains(&older) && line.ends_with("offset=1"))
        });
        members[newest].process.restart(&[]).unwrap();
        await_master(&members).expect("GET a", "3");
    }
}

#[test]
fn a_master_without_its_files_waits_for_a_member_whose_process_has_ended() {
    let [mut master, mut replica, _witness] = trio("--appendonly yes --synchronous-replication no");
    master.expect("INCR a;WAITAOF 1 1 0", "*[:1, :1]");
    let aof = master.process.aof_folder();
    replica.process.terminate();
    assert!(replica.process.wait_for_end());
    wait_until("the master has saved that it has left", || {
        fs::read_to_string(master.state_file()).is_ok_and(|text| text.matches("nofailover").count() == 2)
    });
    master.process.kill();
    fs::remove_dir_all(aof).unwrap();
    master.process.restart(&[]).unwrap();
    wait_until("it waits or serves", || {
        master.process.log().contains("If it is gone for good, GROUP REMOVE it")
            || login(master.process.port).info_in("group", "group_state") == "ok"
    });
    replica.process.restart(&[]).unwrap();
    await_master(&[master, replica]).expect("GET a", "1");
}

#[test]
fn a_restarted_master_that_is_alone_can_be_made_the_only_voter() {
    let mut members = trio("--synchronous-replication no");
    members[0].expect("INCR a;SAVE", "+OK");
    members.iter_mut().rev().for_each(|member| member.process.kill());
    members[0].process.restart(&[]).unwrap();
    members[0].await_log("Waiting for the replica");
    members[0].order("GROUP FAILOVER TAKEOVER", "+OK");
    members[0].await_lead();
    members[0].expect("INCR a", ":2");
}

#[test]
fn a_member_that_was_removed_while_it_was_down_keeps_its_data() {
    let [master, mut removed, _witness] = trio("--appendonly yes --synchronous-replication no");
    master.expect("INCR a;WAITAOF 1 1 0", "*[:1, :1]");
    let removal = format!("GROUP REMOVE {}", removed.id());
    removed.process.kill();
    master.order(&removal, "+OK");
    master.await_info(&["group_voters:2"]);
    master.expect("FLUSHALL", "+OK");
    removed.process.restart(&["--masterauth", "word"]).unwrap();
    removed.await_log("a member that was removed from the group");
    assert!(login(removed.process.port).line("INFO keyspace").text().contains("keys=1"));
}

#[test]
fn a_newer_snapshot_without_keys_wins_too() {
    for keeps_file in [true, false] {
        let mut members = three("--synchronous-replication no");
        for (saver, write) in ["INCR a", "INCR a", "DEL a"].into_iter().enumerate() {
            members[0].expect(&format!("{write};WAIT 2 0"), ":2");
            members[saver].order("SAVE", "+OK");
        }
        let snapshot = members[0].state_file().with_file_name("dump.rdb");
        members.iter_mut().rev().for_each(|member| member.process.kill());
        if !keeps_file {
            fs::remove_file(snapshot).unwrap();
        }
        members.iter_mut().for_each(|member| member.process.restart(&[]).unwrap());
        await_master(&members).expect("EXISTS a", ":0");
    }
}

#[test]
fn a_member_that_was_cut_off_does_not_take_over_while_another_is_loading() {
    let [mut master, mut newer, cut_off] =
        three("--synchronous-replication no --cluster-fast-failure-detection no");
    master.expect("INCR a;WAIT 2 0", ":2");
    cut_off.order("CONFIG SET masteruser nobody masterauth wrong", "+OK");
    let keys = String::from_iter((0..1000).map(|key| format!(" {key} 1")));
    master.expect(&format!("CLIENT KILL TYPE replica;MSET{keys};WAIT 1 0"), ":1");
    newer.order("SAVE", "+OK");
    [&mut newer, &mut master].iter_mut().for_each(|member| member.process.kill());
    let log = newer.process.folder.join("log");
    fs::remove_file(&log).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| newer.process.restart(&["--key-load-delay", "2000"]).unwrap());
        wait_until("it loads", || {
            fs::read_to_string(&log).is_ok_and(|log| log.contains("Node configuration loaded"))
        });
        master.process.restart(&[]).unwrap();
    });
    await_master(&[master, newer, cut_off]).expect("DBSIZE", ":1001");
}

#[test]
fn a_member_keeps_its_aofs_if_it_was_down_when_its_master_restarted_without_persistence() {
    let [mut master, mut replica, witness] = ["", "--appendonly yes", "--cluster-witness yes"]
        .map(|role| Member::start(2, &format!("{LAYOUT} --synchronous-replication no {role}")));
    wait_until("it is created", || login(master.process.port).line("GROUP CREATE").text() == "OK");
    [&replica, &witness].iter().for_each(|member| master.add(member));
    master.await_info(&["group_voters:3", "group_can_fail_over:1"]);
    master.expect("MSET a 1 b 2;WAITAOF 0 1 0", "*[:0, :1]");
    [&mut replica, &mut master].iter_mut().for_each(|member| member.process.kill());
    master.process.restart(&["--save", ""]).unwrap();
    master.await_lead();
    replica.process.restart(&["--masterauth", "word"]).unwrap();
    replica.await_log("Finished with success");
    master.expect("DBSIZE", ":0");

    let mut reader = Member::start(2, "--bootstrap yes --appendonly yes");
    reader.process.kill();
    for core in 0..2 {
        let [from, to] =
            [&replica, &reader].map(|it| it.process.folder.join((it.process.port + core).to_string()));
        let [aof] = &kept(&from)[..] else { panic!("{}", replica.process.log()) };
        fs::remove_dir_all(&to).unwrap();
        kit::copy_folder(aof, &to.join("appendonlydir"));
    }
    reader.process.restart(&[]).unwrap();
    reader.await_log("Ready to accept");
    reader.expect("MGET a b", "*[1, 2]");
}

#[test]
fn restarted_members_keep_their_snapshots_when_one_that_lags_is_elected() {
    let [mut master, mut newer, lagging] = three("--synchronous-replication no");
    master.expect("MSET a old b old;WAIT 2 0", ":2");
    lagging.process.freeze();
    wait_until("it lags by seconds", || {
        let info = login(master.ingress).line("INFO replication").text();
        info.split(',').filter_map(|field| field.strip_prefix("lag=")?.parse().ok()).any(|lag: u64| lag > 2)
    });
    master.expect("CLIENT KILL TYPE replica;MSET a new b new;WAIT 1 0", ":1");
    for member in [&mut newer, &mut master] {
        member.order("SAVE", "+OK");
        member.process.kill();
    }
    let rejoin = |member: &mut Member| {
        member.process.restart(&["--masterauth", "word", "--save", "3600 1"]).unwrap();
        login(member.process.port);
    };
    let assert_copy = |member: &Member| {
        member.await_log("The previous data is kept as");
        let [copy] = &kept(member.state_file().parent().unwrap())[..] else {
            panic!("{}", member.process.log())
        };
        assert!(fs::read(copy).unwrap().windows(3).any(|bytes| bytes == b"new"));
    };
    rejoin(&mut newer);
    lagging.process.thaw();
    lagging.order("CONFIG SET cluster-node-timeout 3000", "+OK");
    lagging.await_lead();
    assert_copy(&newer);

    // The first master returns only after another failover.
    lagging.order("CONFIG SET cluster-node-timeout 15000", "+OK");
    lagging.await_info(&["ready=1"]);
    newer.order("GROUP FAILOVER", "+OK");
    newer.await_lead();
    rejoin(&mut master);
    assert_copy(&master);
    wait_until("no member is left to tell", || {
        !fs::read_to_string(newer.state_file()).unwrap().contains("overruled")
    });
}

#[test]
fn a_member_that_cannot_keep_a_copy_leaves_no_part_of_it() {
    let Some(disk) = SmallDisk::new(1 << 18) else { return };
    let options = [
        String::new(),
        format!("--dir {} --cluster-replica-no-failover yes --rdbcompression no", disk.path()),
    ];
    let [mut master, replica] =
        options.map(|more| Member::start(2, &format!("{LAYOUT} --synchronous-replication no {more}")));
    wait_until("it is created", || login(master.process.port).line("GROUP CREATE").text() == "OK");
    master.add(&replica);
    replica.await_info(&["group_voters:2", "group_state:ok"]);
    login(replica.process.port).call(&["CONFIG", "SET", "save", "3600 1"]);
    master.expect(&format!("MSET a 1 b {};WAIT 1 0", "x".repeat(1 << 19)), ":1");
    master.process.kill();
    master.process.restart(&[]).unwrap();
    master.await_lead();
    replica.await_log("cannot be written: No space left on device");
    disk.grow();
    wait_until("it has the data of its master", || {
        !login(replica.process.port).line("INFO keyspace").text().contains("keys=")
    });
    for core in 0..2 {
        let folder = PathBuf::from(disk.path()).join((replica.process.port + core).to_string());
        assert_eq!(kept(&folder).len(), 1);
    }
}

#[test]
fn a_member_that_cannot_load_the_snapshot_of_its_master_reports_that() {
    let [master, mut replica, _witness] = trio("--synchronous-replication no");
    replica.process.kill();
    master.expect("SELECT 9;SET a 1", "+OK");
    replica.process.restart(&["--databases", "2"]).unwrap();
    replica.await_info(&["group_problem:Replication has stopped"]);
}

/// The first member takes over after it has missed some `elections`. Returns it, the elected master and the third.
fn take_over_after(elections: usize) -> [Member; 3] {
    let [mut first, mut elected, mut other] = three("--synchronous-replication no --appendonly yes");
    other.order("CONFIG SET cluster-replica-no-failover yes", "+OK");
    first.expect("SET a old;WAIT 2 0", ":2");
    first.process.kill();
    // It may have been elected already.
    login(elected.process.port).line("GROUP FAILOVER FORCE");
    elected.await_lead();
    for _ in 1..elections {
        other.order("CONFIG SET cluster-replica-no-failover no", "+OK");
        wait_until("the roles change", || {
            leads(&other) || login(other.process.port).line("GROUP FAILOVER").text() == "OK"
        });
        other.await_lead();
        (elected, other) = (other, elected);
    }
    elected.expect("SET a elected", "+OK");
    [&elected, &other].iter().for_each(|member| member.process.freeze());
    first.process.restart(&["--masterauth", "word"]).unwrap();
    wait_until("it takes over", || login(first.process.port).line("GROUP FAILOVER TAKEOVER").text() == "OK");
    first.await_lead();
    first.expect("SET a taken", "+OK");
    [&elected, &other].iter().for_each(|member| member.process.thaw());
    [first, elected, other]
}

fn leads(member: &Member) -> bool {
    login(member.process.port).info_in("group", "group_role") == "master"
}

#[test]
fn a_takeover_with_the_epoch_of_a_missed_election_leaves_one_master_and_a_copy() {
    let [first, elected, _other] = take_over_after(1);
    wait_until("one gives way", || leads(&first) != leads(&elected));
    (if leads(&first) { &elected } else { &first }).await_log("The previous data is kept as");
}

#[test]
fn a_member_that_has_taken_over_keeps_a_copy_when_a_later_master_returns() {
    let [first, _elected, _other] = take_over_after(4);
    first.await_log("The previous data is kept as");
    assert!(!leads(&first));
}
