//! Starting and stopping a server.

use std::fs;
use std::path::Path;
use std::process::Command;

use kit::{Client, Value, answers, ringmaster, run, wait_until};

#[test]
fn a_process_of_three_cores_is_a_working_cluster() {
    let mut server = ringmaster(3, &["--bootstrap", "yes"]);
    let port = server.port.to_string();
    let check = run("redis-cli", &["--cluster", "check", &format!("127.0.0.1:{port}")]);
    let text = String::from_utf8_lossy(&check.stdout).into_owned();
    assert!(text.contains("[OK] All 16384 slots covered."), "{text}");
    let nodes = Client::connect(server.port).line("CLUSTER NODES").text();
    assert_eq!(nodes.lines().filter(|line| line.contains("master")).count(), 3, "{nodes}");
    for word in ["PID: ", "Server initialized", "Ready to accept connections"] {
        assert!(server.log().contains(word), "the log lacks {word:?}: {}", server.log());
    }
    assert!(server.end(), "SIGTERM ends it with exit code 0");
}

#[test]
fn the_cluster_is_the_same_after_a_restart() {
    let mut server = ringmaster(2, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    let id = client.line("CLUSTER MYID");
    assert!(server.end());
    let binary = kit::binary("ringmaster");
    let dir = server.folder.display().to_string();
    let port = server.port.to_string();
    let fewer =
        Command::new(&binary).args(["--port", &port, "--dir", &dir, "--cores", "1"]).output().unwrap();
    assert_eq!(fewer.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&fewer.stderr).contains("2 cores"), "{:?}", fewer);
    let mut again = Command::new(&binary)
        .args(["--port", &port, "--dir", &dir, "--cores", "2"])
        .stdout(fs::File::create(server.folder.join("log2")).unwrap())
        .spawn()
        .unwrap();
    wait_until("the server is back", || {
        let log = || fs::read_to_string(server.folder.join("log2")).unwrap_or_default();
        assert!(again.try_wait().unwrap().is_none(), "it ended: {}", log());
        answers(server.port)
    });
    let mut client = Client::connect(server.port);
    assert_eq!(client.line("CLUSTER MYID"), id);
    // No other node can have taken over its slots, so it need not wait for other nodes.
    assert!(client.line("CLUSTER INFO").text().starts_with("cluster_state:ok"));
    again.kill().unwrap();
    again.wait().unwrap();
}

/// A damaged `nodes.conf` is refused with a message that contains the invalid line, and is not changed.
#[test]
fn a_damaged_nodes_conf_is_refused() {
    let mut server = ringmaster(1, &["--bootstrap", "yes"]);
    assert!(server.end());
    let file = server.folder.join("nodes.conf");
    let good = fs::read_to_string(&file).unwrap();
    let damages: [(&str, &str, &str); 4] = [
        ("myself,master", "myself,monarch", "line 1: unknown flag 'monarch'"),
        ("0-16383", "0-16384", "line 1: '16384' is not a slot"),
        ("lastVoteEpoch 0", "lastVoteEpoch x", "line 2: lastVoteEpoch 'x' is not a number in range"),
        ("myself,", "", "no node has the myself flag"),
    ];
    for (right, wrong, why) in damages {
        let bad = good.replacen(right, wrong, 1);
        fs::write(&file, &bad).unwrap();
        let log = server.restart(&[]).expect_err("it must not start");
        let sentence = format!("corrupted cluster config file {}: {why}\n", file.display());
        assert!(log.contains(&sentence), "{sentence} is not in {log}");
        assert_eq!(fs::read_to_string(&file).unwrap(), bad);
    }
    fs::write(&file, &good).unwrap();
    server.restart(&[]).expect("it starts");
}

/// Only a command whose reply depends on `nodes.conf` waits for fsync. When the reply arrives, the file must contain
/// the change.
#[test]
fn an_answer_tells_what_nodes_conf_has() {
    let nodes = [ringmaster(1, &["--bootstrap", "yes"]), ringmaster(1, &[])];
    let mut clients = nodes.each_ref().map(|node| Client::connect(node.port));
    let mut readers = nodes.each_ref().map(|node| Client::connect(node.port));
    clients[0].line(&format!("CLUSTER MEET 127.0.0.1 {}", nodes[1].port));
    let epoch = |client: &mut Client| {
        let info = client.line("CLUSTER INFO").text();
        let found = info.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:"));
        found.expect("it is there").parse::<u64>().expect("a number")
    };
    let mut newest = 1;
    for turn in 0..10 {
        // Start with the second node, because the first already has the newest epoch.
        let i = (turn + 1) % 2;
        wait_until("it has heard of the newest epoch", || epoch(&mut clients[i]) >= newest);
        readers[i].send(b"PING\r\n");
        let answer = clients[i].line("CLUSTER BUMPEPOCH").text();
        newest = answer.trim_start_matches("BUMPED ").parse().expect(&answer);
        let text = fs::read_to_string(nodes[i].folder.join("nodes.conf")).unwrap();
        assert!(text.contains(&format!("currentEpoch {newest} ")), "{newest} is not in {text}");
        assert_eq!(readers[i].read(), Some(Value::Simple("PONG".into())));
    }
    wait_until("nothing is left over", || {
        let mut left = fs::read_dir(&nodes[0].folder).unwrap().flatten().map(|entry| entry.file_name());
        left.all(|name| !name.to_string_lossy().ends_with(".tmp"))
    });
}

/// If `nodes.conf` cannot be written, the node makes no commitments to others but continues to serve clients.
#[test]
fn nothing_is_promised_while_nodes_conf_cannot_be_written() {
    let (first, second) = (ringmaster(1, &["--bootstrap", "yes"]), ringmaster(1, &[]));
    let (mut asker, mut reader) = (Client::connect(second.port), Client::connect(second.port));
    asker.line(&format!("CLUSTER MEET 127.0.0.1 {}", first.port));
    wait_until("they know each other", || reader.line("CLUSTER INFO").text().contains("cluster_state:ok"));
    let away = second.folder.with_extension("away");
    assert_eq!(asker.line("CLUSTER SAVECONFIG").text(), "OK");
    fs::rename(&second.folder, &away).unwrap();
    assert!(asker.line("CLUSTER BUMPEPOCH").text().contains("The change is made, but not saved yet"));
    assert!(asker.line("CLUSTER BUMPEPOCH").text().contains("Nothing was changed"));
    let has =
        |folder: &Path, file: &str, text: &str| fs::read_to_string(folder.join(file)).unwrap().contains(text);
    wait_until("it says so", || has(&away, "log", "Could not write the cluster configuration file"));
    assert!(reader.line("CLUSTER INFO").text().contains("cluster_my_epoch:2"), "it has heard of the command");
    assert_eq!(reader.line("PING"), Value::Simple("PONG".into()));
    let kept = |folder| has(folder, "nodes.conf", "currentEpoch 2 ");
    assert!(!kept(&away));
    fs::rename(&away, &second.folder).unwrap();
    wait_until("it takes changes again", || asker.line("CLUSTER BUMPEPOCH").text() == "STILL 2");
    assert!(kept(&second.folder) && second.log().contains("can be written again"));
}

/// Puts a folder in the place of a file that a running server saves. No rename can replace it, because it is not empty.
pub fn make_unwritable(file: &Path) {
    wait_until("a folder has its name", || {
        _ = fs::remove_file(file);
        fs::create_dir_all(file.join("obstacle")).is_ok()
    });
}

/// Its siblings are a majority, and do not hear it either.
#[test]
fn a_master_that_cannot_save_a_commitment_stops_serving_until_it_can() {
    let masters = ringmaster(3, &["--bootstrap", "yes", "--cluster-node-timeout", "2000"]);
    let replica = ringmaster(1, &["--cluster-replica-no-failover", "yes"]);
    let (mut client, mut admin) = (Client::connect(masters.port), Client::connect(replica.port));
    let order = format!("CLUSTER REPLICATE {}", client.line("CLUSTER MYID").text());
    admin.line(&format!("CLUSTER MEET 127.0.0.1 {}", masters.port));
    wait_until("it is a replica", || admin.line(&order).text() == "OK");
    wait_until("its master knows that", || client.line("CLUSTER NODES").text().contains("slave"));
    let file = masters.folder.join(masters.port.to_string()).join("nodes.conf");
    make_unwritable(&file);
    Client::connect(masters.port).send(b"CLUSTER SAVECONFIG\r\n");
    wait_until("it refuses writes", || client.line("SET b 1").to_string().contains("CLUSTERDOWN"));
    fs::remove_dir_all(&file).unwrap();
    wait_until("it serves again", || client.line("SET b 1").text() == "OK");
}

/// A restart with more cores: from one core, whose files are in the same place as in Redis, to two and to three.
#[test]
fn more_cores_join_as_empty_masters() {
    let mut server = ringmaster(3, &["--cores", "1", "--bootstrap", "yes"]);
    let port = server.port;
    let id = Client::connect(port).line("CLUSTER MYID");
    for cores in 2..=3 {
        assert!(server.end());
        server.restart(&["--cores", &cores.to_string()]).expect("it starts with one more");
        assert_eq!(Client::connect(port).line("CLUSTER MYID"), id);
        assert!(server.folder.join(port.to_string()).join("nodes.conf").exists());
        all_masters_know_each_other(port, cores);
    }
}

/// Checks that the first of `cores` cores serves all slots, and that all of them know it.
fn all_masters_know_each_other(port: u16, cores: u16) {
    for core in 0..cores {
        wait_until("each knows all", || {
            let text = Client::connect(port + core).line("CLUSTER NODES").text();
            let masters: Vec<&str> = text.lines().filter(|line| line.contains("master")).collect();
            let empty = masters.iter().filter(|line| line.ends_with("connected")).count();
            (masters.len(), empty) == (usize::from(cores), usize::from(cores) - 1)
        });
    }
    let check = run("redis-cli", &["--cluster", "check", &format!("127.0.0.1:{port}")]);
    let text = String::from_utf8_lossy(&check.stdout).into_owned();
    assert!(text.contains("[OK] All 16384 slots covered."), "{text}");
    assert!(text.contains("[OK] All nodes agree about slots configuration."), "{text}");
    assert!(text.contains(&format!("in {cores} masters")), "{text}");
}

#[test]
fn a_port_in_use_is_one_clear_sentence() {
    let server = ringmaster(1, &[]);
    let binary = kit::binary("ringmaster");
    let folder = server.folder.join("second");
    fs::create_dir(&folder).unwrap();
    let second =
        Command::new(binary).args(["--port", &server.port.to_string()]).current_dir(folder).output().unwrap();
    assert_eq!(second.status.code(), Some(1));
    let text = String::from_utf8_lossy(&second.stderr).into_owned();
    assert!(text.contains("listening socket") && text.contains(&server.port.to_string()), "{text}");
}

#[test]
fn an_unknown_directive_is_named_with_its_line() {
    let binary = kit::binary("ringmaster");
    let file = std::env::temp_dir().join(format!("ringmaster-test-{}.conf", std::process::id()));
    fs::write(&file, "port 7000\nno-such-thing 1\n").unwrap();
    let output = Command::new(binary).arg(&file).output().unwrap();
    fs::remove_file(&file).unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1));
    assert!(text.contains("FATAL CONFIG FILE ERROR") && text.contains("line 2"), "{text}");
}

/// Two processes with the same files would write over each other's data.
#[test]
fn a_folder_in_use_is_refused() {
    for cores in [1, 2] {
        let server = ringmaster(cores, &["--bootstrap", "yes"]);
        let port = server.port.to_string();
        let args = ["--port", &port, "--bind", "127.0.0.2", "--cores", &cores.to_string(), "--dir"];
        let second = Command::new(kit::binary("ringmaster")).args(args).arg(&server.folder).output().unwrap();
        assert_eq!(second.status.code(), Some(1));
        let text = String::from_utf8_lossy(&second.stderr).into_owned();
        assert!(text.contains("already used by a different Redis Cluster node"), "{text}");
    }
}

#[test]
fn a_forgotten_bootstrap_is_named_and_made_up_for() {
    for (cores, appendonly) in [("2", "no"), ("2", "yes"), ("1", "yes")] {
        let mut server = ringmaster(2, &["--cores", cores, "--appendonly", appendonly]);
        wait_until("the log says what to do", || server.log().contains("restart it with 'bootstrap yes'"));
        let id = Client::connect(server.port).line("CLUSTER MYID");
        assert!(server.end());
        server.restart(&["--cores", "2", "--bootstrap", "yes"]).unwrap();
        assert_eq!(server.connect_when_ok().line("SET b 1").text(), "OK");
        assert!(server.end());
        server.restart(&["--cores", "2"]).unwrap();
        let mut client = server.connect_when_ok();
        assert_eq!((client.line("CLUSTER MYID"), client.line("GET b").text()), (id, "1".to_owned()));
    }
}

#[test]
fn a_server_with_seeds_does_not_bootstrap_late_and_is_told_to_rebalance() {
    let first = ringmaster(1, &["--bootstrap", "yes"]);
    let mut second = ringmaster(1, &[]);
    assert!(second.end());
    second.restart(&["--bootstrap", "yes", "--cluster-seeds", &format!("127.0.0.1:{}", first.port)]).unwrap();
    wait_until("the log says what to do", || second.log().contains("ringmaster-ctl rebalance"));
    assert!(second.log().contains("'bootstrap yes' is ignored"), "{}", second.log());
}

#[test]
fn a_log_file_and_a_pid_file_that_cannot_be_written_are_named() {
    let server = ringmaster(1, &["--logfile", "missing/log", "--pidfile", "missing/pid"]);
    for words in ["Can't open the log file missing/log", "Failed to write PID file missing/pid"] {
        assert!(server.log().contains(words), "{}", server.log());
    }
}

#[test]
fn a_relative_log_file_is_in_dir() {
    let server = kit::ringmaster_under(&["sh"], "mkdir other; cd other", 1, &["--logfile", "own.log"]);
    assert!(fs::read_to_string(server.folder.join("own.log")).unwrap().contains("Ringmaster is starting"));
}

#[test]
fn a_cleared_announce_ip_leaves_an_address() {
    let server = ringmaster(2, &["--bootstrap", "yes", "--cluster-announce-ip", "db.invalid"]);
    let mut client = server.connect_when_ok();
    client.send(b"CONFIG SET cluster-announce-ip \"\"\r\n");
    assert_eq!(client.read(), Some(Value::Simple("OK".into())));
    let address = format!(" 127.0.0.1:{}", server.port + 1);
    wait_until("it redirects to its own address", || client.line("GET a").text().ends_with(&address));
}
