//! `cluster-layout replicated`: the ways into a group, and what it refuses. The simulator has the faults.

mod restarts;

use std::fs;
use std::path::PathBuf;

use kit::{Client, Process, Value, free_ports, ringmaster, standalone_peer, wait_until};

use crate::one_server::expect;
use crate::replication::sender::core_of_replica;
use crate::start::make_unwritable;
use crate::tls::TestAuthority;

const LAYOUT: &str = "--cluster-layout replicated";

struct Member {
    process: Process,
    ingress: u16,
    /// The port from which its bus port is derived.
    known_port: u16,
}

/// The first login sets the password, because the kit starts servers without one.
fn login(port: u16) -> Client {
    let mut client = Client::connect(port);
    expect(&mut client, "CONFIG SET requirepass word;AUTH word", "+OK");
    client
}

impl Member {
    fn start(cores: u16, more: &str) -> Member {
        let ingress = free_ports(1);
        let line = format!(
            "--ingress-port {ingress} --ingress-standalone yes --repl-diskless-sync-delay 0 \
             --synchronous-replication yes --synchronous-replication-timeout 60000 {more}"
        );
        let process = ringmaster(cores, &Vec::from_iter(line.split_whitespace()));
        let member = Member { known_port: process.port, process, ingress };
        member.await_log("Ready to accept");
        login(member.process.port);
        member
    }

    #[track_caller]
    fn order(&self, line: &str, wanted: &str) {
        expect(&mut login(self.process.port), line, wanted);
    }

    #[track_caller]
    fn expect(&self, lines: &str, wanted: &str) {
        expect(&mut login(self.ingress), lines, wanted);
    }

    fn await_info(&self, wanted: &[&str]) {
        wait_until(&format!("INFO has {wanted:?}"), || {
            let info = login(self.process.port).line("INFO group replication").text();
            wanted.iter().all(|part| info.contains(part))
        });
    }

    fn await_log(&self, part: &str) {
        wait_until(part, || self.process.log().contains(part));
    }

    fn await_lead(&self) {
        self.await_info(&["group_role:master", "group_state:ok"]);
    }

    fn state_file(&self) -> PathBuf {
        let Value::Array(setting) = login(self.process.port).line("CONFIG GET dir") else {
            panic!("no array")
        };
        PathBuf::from(setting[1].text()).join("group.conf")
    }

    fn id(&self) -> String {
        login(self.process.port).info_in("group", "group_myid")
    }

    fn add(&self, other: &Member) {
        self.order(&format!("GROUP ADD 127.0.0.1 {}", other.known_port), "+OK");
    }
}

#[test]
fn a_running_process_grows_into_a_group_and_survives_its_master() {
    let mut first = Member::start(2, "--bootstrap yes");
    let (second, mut witness) =
        (Member::start(3, LAYOUT), Member::start(1, &format!("{LAYOUT} --cluster-witness yes")));
    let mut client = login(first.ingress);
    expect(
        &mut client,
        "FT.CREATE index SCHEMA tag TAG;HSET c tag red;SELECT 3;RPUSH a 1 2;GROUP CREATE",
        "+OK",
    );
    first.add(&second);
    first.await_log("two voters, so it cannot fail over");
    first.add(&witness);
    second.await_info(&["group_voters:3", "group_can_fail_over:1"]);
    witness.await_info(&["group_voters:3", "group_can_fail_over:1"]);
    witness.order("GROUP FAILOVER", "-ERR A witness");
    expect(&mut client, "LMOVE a b LEFT LEFT", "1");

    first.process.kill();
    second.await_lead();
    second.expect("SELECT 3;LMOVE a b LEFT LEFT;LRANGE b 0 -1", "*[2, 1]");
    wait_until("the index is built", || {
        login(second.ingress).line("FT.SEARCH index @tag:{red}").to_string().contains("red")
    });

    // Its command line still lacks the layout.
    first.process.restart(&[]).unwrap();
    first.await_info(&["group_role:replica", "group_synchronous_replication:ok", "group_can_fail_over:1"]);
    second.await_info(&["group_can_fail_over:1"]);
    second.process.terminate();
    first.await_lead();
    first.expect("SELECT 3;LLEN b", ":2");

    witness.process.kill();
    first.await_info(&["group_state:down", "No majority"]);
    first.order("GET b", "-CLUSTERDOWN");
    first.order("GROUP FAILOVER TAKEOVER", "+OK");
    first.await_lead();
    first.expect("SELECT 3;RPUSH b 3", ":3");
}

#[test]
fn a_member_cannot_copy_a_single_core() {
    let master = Member::start(2, "--bootstrap yes");
    master.order("GROUP CREATE", "+OK");
    master.await_lead();
    master.order(&format!("REPLCONF capa member:{};PSYNC ? -1", "a".repeat(40)), "-NOMASTERLINK A member");
}

#[test]
fn founding_a_group_releases_the_replies_that_its_cores_hold() {
    let member = Member::start(2, "--bootstrap yes --synchronous-replication no");
    let mut client = login(member.ingress);
    expect(&mut client, "CONFIG SET synchronous-replication yes", "+OK");
    expect(&mut client, "SET b 1;GROUP CREATE;INCR b", ":2");
}

#[test]
fn a_group_with_tls_follows_redis_across_a_failover() {
    let (redis, paper) = (standalone_peer("REDIS_SERVER", &super::QUICK_SYNC), TestAuthority::new());
    let [own, key, ca] = ["own.crt", "own.key", "ca.crt"].map(|name| paper.path(name));
    let files = format!("tls-cert-file {own} tls-key-file {key} tls-ca-cert-file {ca}");
    let (mut source, source_port) = (Client::connect(redis.port), free_ports(1));
    expect(&mut source, &format!("SET a 1;CONFIG SET {files} tls-port {source_port}"), "+OK");
    let [first, second] = [format!("--replicaof 127.0.0.1 {source_port}"), String::new()].map(|more| {
        let (port, files) = (free_ports(3), format!(" {files}").replace(" tls-", " --tls-"));
        let links = format!(
            "--tls-port {port} --ingress-tls-port {} --tls-cluster yes --tls-replication yes",
            port + 2
        );
        Member { known_port: port, ..Member::start(2, &format!("{LAYOUT} {files} {links} {more}")) }
    });
    first.await_lead();
    first.add(&second);
    second.await_info(&["group_voters:2", "ready=1"]);
    second.order("GROUP FAILOVER", "+OK");
    second.await_lead();
    expect(&mut source, "INCR a", ":2");
    wait_until("the new master follows", || login(second.ingress).line("GET a").text() == "2");
    second.expect("INCR a", "-READONLY");
    second.expect("REPLICAOF NO ONE;INCR a", ":3");
    second.await_info(&["group_synchronous_replication:ok"]);
    second.expect(&format!("REPLICAOF 127.0.0.1 {source_port}"), "-ERR REPLICAOF would overwrite");

    let id = first.id();
    first.order(&format!("GROUP REMOVE {id}"), "-ERR This command must be sent to the master");
    second.order(&format!("GROUP REMOVE {id}"), "+OK");
    second.await_info(&["group_voters:1"]);
    drop(first);
    second.expect("INCR a", ":4");
}

#[test]
fn processes_with_another_layout_or_their_own_data_are_refused() {
    let [mut one, mut other] = ["one", "other"].map(|value| {
        let member = Member::start(1, "--bootstrap yes");
        member.expect(&format!("SELECT 5;SET a {value};SAVE"), "+OK");
        member
    });
    let seeds = format!(
        "{LAYOUT} --cluster-node-timeout 1000 --cluster-seeds 127.0.0.1:{} 127.0.0.1:{}",
        one.known_port, other.known_port
    );
    let restart = |member: &mut Member| {
        member.process.kill();
        member.process.restart(&Vec::from_iter(seeds.split(' '))).unwrap();
    };
    restart(&mut one);
    one.await_info(&["group_state:forming", "it has cluster-layout sharded"]);
    other.await_log("it has cluster-layout replicated");
    restart(&mut other);
    other.await_info(&["group_state:forming", "both have data"]);
    one.order("GROUP CREATE", "+OK");
    other.await_info(&["group_state:forming", "this process has data of its own"]);
    other.order("GROUP CREATE", "+OK");
    for (member, value) in [(&one, "one"), (&other, "other")] {
        member.await_info(&["group_state:ok", "group_members:1", "another group"]);
        member.expect("SELECT 5;GET a", value);
        member.expect("REPLICAOF 127.0.0.1 1", "-ERR REPLICAOF would overwrite");
    }
    one.order("CLUSTER RESET", "-ERR This command is not allowed");
    one.expect("FAILOVER", "-ERR This command is not allowed");
}

#[test]
fn the_server_says_that_replicaof_is_not_synchronous() {
    let master = Member::start(1, "--bootstrap yes");
    let replica = Member::start(1, &format!("--masterauth word --replicaof 127.0.0.1 {}", master.ingress));
    [&master, &replica].iter().for_each(|member| member.await_log("a failover by Sentinel can lose"));
}

/// A master and its in-sync replica.
fn pair(more: &str) -> [Member; 2] {
    join([(); 2].map(|()| Member::start(1, &format!("{LAYOUT} {more}"))))
}

/// Makes such a pair of two new members.
fn join([master, replica]: [Member; 2]) -> [Member; 2] {
    wait_until("it has loaded its files", || login(master.process.port).line("GROUP CREATE").text() == "OK");
    master.add(&replica);
    master.await_info(&["group_voters:2", "ready=1"]);
    wait_until("the replica has stored that it is in sync", || {
        fs::read_to_string(replica.state_file()).is_ok_and(|text| !text.contains("wholeInBoot 0"))
    });
    [master, replica]
}

#[test]
fn a_second_process_with_the_id_of_a_member_is_refused() {
    let ([master, replica], mut twin) = (pair(""), Member::start(1, LAYOUT));
    twin.process.kill();
    fs::copy(replica.process.folder.join("group.conf"), twin.process.folder.join("group.conf")).unwrap();
    twin.process.restart(&[]).unwrap();
    master.await_info(&[&format!("it has the ID of the member at 127.0.0.1:{}", replica.ingress)]);
    master.expect("INCR a", ":1");
    twin.await_info(&["group_state:down"]);
    assert_ne!(login(twin.process.port).info_in("group", "group_problem"), "");
}

#[test]
fn a_write_right_after_replicaof_no_one_waits_for_the_promotion() {
    let member = Member::start(1, &format!("{LAYOUT} --replicaof 127.0.0.1 {}", free_ports(1)));
    member.await_lead();
    member.expect("INCR a", "-READONLY");
    member.expect("REPLICAOF NO ONE;INCR a", ":1");
}

/// A master, its replica and a witness.
fn trio(more: &str) -> [Member; 3] {
    trio_with_cores(1, more)
}

fn trio_with_cores(cores: u16, more: &str) -> [Member; 3] {
    let members = ["", "", "--cluster-witness yes"]
        .map(|role| Member::start(cores, &format!("{LAYOUT} {role} {more}")));
    wait_until("it has loaded its files", || {
        login(members[0].process.port).line("GROUP CREATE").text() == "OK"
    });
    members[1..].iter().for_each(|member| members[0].add(member));
    members
        .iter()
        .for_each(|member| member.await_info(&["group_reachable_voters:3", "group_can_fail_over:1"]));
    members
}

#[test]
fn a_voter_that_was_away_votes_for_a_member_that_has_joined_since() {
    let [mut master, mut former, mut witness] = trio("");
    witness.process.kill();
    let newcomer = Member::start(1, LAYOUT);
    master.add(&newcomer);
    newcomer.await_info(&["group_voters:4", "group_synchronous_replication:ok"]);
    master.order(&format!("GROUP REMOVE {}", former.id()), "+OK");
    newcomer.await_info(&["group_voters:3"]);
    former.process.kill();
    master.expect("INCR a", ":1");

    master.process.kill();
    witness.process.restart(&[]).unwrap();
    newcomer.await_lead();
    newcomer.expect("INCR a", ":2");
}

#[test]
fn a_removed_member_stays_out_even_with_a_newer_epoch() {
    let [mut master, mut removed, mut witness] = trio("--appendonly yes --appendfsync always");
    master.order(&format!("GROUP REMOVE {}", removed.id()), "+OK");
    removed.process.kill();
    master.await_info(&["group_voters:2"]);
    master.expect("INCR a", ":1");
    [&mut master, &mut witness].into_iter().for_each(|member| member.process.kill());
    removed.process.restart(&[]).unwrap();
    wait_until("it has loaded its files", || {
        login(removed.process.port).line("GROUP FAILOVER TAKEOVER").text() == "OK"
    });
    [&mut master, &mut witness].into_iter().for_each(|member| member.process.restart(&[]).unwrap());
    for member in [&master, &witness] {
        removed.add(member);
        member.await_info(&["it was removed from the group", "group_members:2"]);
    }
    master.await_lead();
    master.expect("INCR a", ":2");
}

#[test]
fn a_master_is_elected_again_before_it_goes_on_without_a_candidate_that_may_have_won() {
    for (is_synchronous, is_removed) in [("yes", false), ("yes", true), ("no", true)] {
        let [master, mut candidate, witness] =
            trio(&format!("--enable-debug-command yes --synchronous-replication {is_synchronous}"));
        let removal = format!("GROUP REMOVE {}", candidate.id());
        master.expect("INCR a", ":1");
        // It gets no votes, but the voters cannot know that.
        candidate.order("DEBUG DROP-CLUSTER-PACKET-FILTER 6;GROUP FAILOVER FORCE", "+OK");
        [&master, &witness].iter().for_each(|voter| voter.await_log("Failover auth granted"));
        candidate.process.kill();
        master.order("CONFIG SET cluster-node-timeout 2000", "+OK");
        if is_removed {
            master.order(&removal, "+OK");
        }
        master.await_log("Elected again");
        wait_until("it serves", || login(master.ingress).line("GET a").text() == "1");
        let log = master.process.log();
        assert!(!log.rsplit("Elected again").next().unwrap().contains("Starting a failover election"));
    }
}

#[test]
fn a_member_that_could_not_write_its_file_sends_no_wrong_proof() {
    let members = trio("--cluster-secret secret --synchronous-replication no");
    let [master, replica, _] = &members;
    let file = replica.state_file();
    make_unwritable(&file);
    replica.order("CONFIG SET timeout 1000", "+OK");
    replica.await_log("Could not write group.conf");
    replica.order("GROUP FAILOVER", "+OK");
    fs::remove_dir_all(&file).unwrap();
    replica.await_log("group.conf can be written again");
    wait_until("it has taken over", || {
        login(replica.process.port).line("GROUP FAILOVER");
        login(master.process.port).info_in("group", "group_role") == "replica"
    });
    assert!(members.iter().all(|member| !member.process.log().contains("wrong proof")));
}

#[test]
fn a_master_can_remove_all_others_at_once() {
    let [master, replica, witness] = trio("");
    master.order(&format!("GROUP REMOVE {};GROUP REMOVE {}", replica.id(), witness.id()), "+OK");
    master.await_info(&["group_voters:1", "group_members:1", "group_state:ok"]);
    master.expect("INCR a", ":1");
}

#[test]
fn a_master_follows_a_member_that_was_elected_before_others_heard_of_its_removal() {
    let [master, replica, mut witness] = trio("--synchronous-replication no");
    master.expect("INCR a;WAIT 1 0", ":1");
    witness.process.kill();
    master.order(&format!("GROUP REMOVE {}", replica.id()), "+OK");
    master.await_log("it was removed from the group");
    master.process.freeze();
    witness.process.restart(&[]).unwrap();
    witness.await_info(&["group_members:3"]);
    for member in [&replica, &witness] {
        member.order("CONFIG SET cluster-node-timeout 1000", "+OK");
    }
    replica.await_lead();
    master.process.thaw();
    master.await_info(&["group_role:replica", "group_state:ok"]);
}

#[test]
fn synchronous_writes_do_not_wait_for_the_core_that_has_accepted_the_replica() {
    let [master, replica, _witness] = trio_with_cores(3, "--enable-debug-command yes");
    let mut admin = login(master.ingress);
    // The first core runs the group, and the last has the key.
    while core_of_replica(&mut admin) != 1 {
        expect(&mut admin, "CLIENT KILL TYPE replica;INCR a", ":");
    }
    expect(&mut admin, "SET a 0", "+OK");
    let mut copy = login(replica.ingress);
    expect(&mut copy, "READONLY;GET a", "0");
    let (mut sleeper, mut writer) = (login(master.process.port + 1), login(master.process.port + 2));
    sleeper.send(b"DEBUG LOG stalls\r\nDEBUG SLEEP 1000\r\n");
    master.await_log("LOG: stalls");
    (1..=100).for_each(|count| expect(&mut writer, "INCR a", &format!(":{count}")));
    expect(&mut copy, "GET a", "100");
}

#[test]
fn a_master_that_was_replaced_during_a_stall_acknowledges_no_write() {
    for is_frozen in [true, false] {
        let [master, replica, witness] =
            trio_with_cores(2, "--synchronous-replication no --enable-debug-command yes");
        // The key is on the second core.
        let mut writers = [(); 8].map(|()| login(master.process.port + 1));
        let mut sleeper = login(master.process.port);
        master.expect("INCR a;WAIT 1 0", ":1");
        for member in [&master, &replica, &witness] {
            member.order("CONFIG SET cluster-node-timeout 3000", "+OK");
        }
        if is_frozen {
            master.process.freeze()
        } else {
            sleeper.send(b"DEBUG SLEEP 1000\r\n")
        }
        replica.await_lead();
        writers.iter_mut().for_each(|writer| _ = writer.try_send(b"INCR a\r\n"));
        master.process.thaw();
        for reply in writers.iter_mut().filter_map(Client::read) {
            assert!(matches!(reply, Value::Error(_)), "{reply}");
        }
    }
}

#[test]
fn a_master_that_was_replaced_while_it_wrote_its_aof_acknowledges_no_lost_write() {
    let [master, replica, witness] =
        trio_with_cores(2, "--synchronous-replication no --enable-debug-command yes --appendonly yes");
    master.expect("SET b 0;WAIT 1 0", ":1");
    for member in [&master, &replica, &witness] {
        member.order("CONFIG SET cluster-node-timeout 3000", "+OK");
    }
    let mut writer = login(master.process.port);
    assert_eq!(writer.line("DEBUG AOF-FLUSH-SLEEP 1000000"), Value::ok());
    writer.send(b"MULTI\r\nINCR b\r\nDEBUG LOG begun\r\nEXEC\r\n");
    wait_until("the transaction has run", || master.process.log().contains("begun"));
    master.process.freeze();
    replica.await_lead();
    master.process.thaw();
    if (0..4).all(|_| writer.read().is_some()) {
        replica.expect("GET b", "1");
    }
}

#[test]
fn a_handover_waits_for_a_replica_that_is_reconnecting() {
    for is_shutdown in [false, true] {
        let [master, replica, _witness] = trio("--synchronous-replication no");
        master.expect("INCR a;WAIT 1 0", ":1");
        replica.order("CONFIG SET masteruser nobody masterauth wrong", "+OK");
        master.expect("CLIENT KILL TYPE replica;INCR a", ":2");
        replica.await_info(&["group_can_fail_over:0"]);
        if is_shutdown {
            master.process.terminate();
            master.await_log("is unable to take over");
        } else {
            replica.order("GROUP FAILOVER", "+OK");
            master.await_log("Manual failover requested");
        }
        replica.order("CONFIG SET masteruser default masterauth word", "+OK");
        replica.await_lead();
        replica.expect("GET a", "2");
    }
}

#[test]
fn an_elected_member_applies_the_writes_that_have_waited_for_a_script() {
    let options = "--synchronous-replication no --busy-reply-threshold 10";
    let mut master = Member::start(2, &format!("--bootstrap yes {options}"));
    let [replica, witness] =
        ["", "--cluster-witness yes"].map(|more| Member::start(2, &format!("{LAYOUT} {options} {more}")));
    master.expect("GROUP CREATE", "+OK");
    master.add(&replica);
    replica.await_info(&["group_voters:2"]);
    master.add(&witness);
    for member in [&replica, &witness] {
        member.await_info(&["group_voters:3", "group_can_fail_over:1"]);
    }
    master.expect("SET a 0;WAIT 1 0;SET b 0;WAIT 1 0", ":1");
    let (mut reader, mut other) = (login(replica.ingress), login(replica.process.port));
    reader.send(b"READONLY\r\nEVAL_RO \"while true do end\" 0\r\n");
    wait_until("it is busy", || other.line("PING").text().starts_with("BUSY"));
    master.expect("SET a 1;WAIT 1 50;SET b 1;WAIT 1 50", ":0");
    master.process.kill();
    assert!(reader.read() == Some(Value::ok()) && matches!(reader.read(), Some(Value::Error(_))));
    replica.await_lead();
    replica.expect("MGET a b", "*[1, 1]");
}
