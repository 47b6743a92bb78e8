//! An orderly end hands the masters over first, and a sudden one leaves the newest data in charge.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kit::{Client, Value, ringmaster, wait_until};

use super::{Trio, ask, is_master, pair};
use crate::nodes::Implementation::{Ours, Valkey};
use crate::nodes::cluster;

/// An application that counts on all shards until its input ends. Any error or wrong count ends it.
struct Application(Child);

impl Application {
    fn start(program: &Path, words: &[&str], trio: &Trio) -> Application {
        let mut child = Command::new(program)
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/failover"))
            .args(words)
            .args(trio.processes.each_ref().map(|process| process.port.to_string()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it is there: run tests/run");
        let first = BufReader::new(child.stdout.take().expect("piped")).lines().next();
        let application = Application(child);
        assert_eq!(first.and_then(Result::ok).as_deref(), Some("ready"), "{words:?}");
        application
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Each application prints its longest wait.
#[test]
fn a_rolling_restart_reaches_no_application() {
    let mut trio = Trio::start(2, &[]);
    let python = Path::new(env!("CARGO_MANIFEST_DIR")).join(".venv/bin/python");
    let applications = [
        Application::start(&python, &["redis_py_counts.py", "2"], &trio),
        Application::start(&python, &["redis_py_counts.py", "3"], &trio),
        Application::start(Path::new("node"), &["ioredis_counts.mjs"], &trio),
    ];
    for i in 0..3 {
        let masters = trio.masters(i);
        assert!(trio.processes[i].end());
        assert_eq!(trio.processes[i].log().matches("A replica has taken over").count(), masters);
        trio.processes[i].restart(&[]).expect("it starts");
        trio.wait_until_whole();
    }
    for mut application in applications {
        assert!(application.0.wait().expect("a child of ours").success());
    }
}

#[test]
fn shutdown_hands_over_unless_it_is_told_not_to() {
    for (enabled, line, hands_over) in [
        ("yes", "SHUTDOWN", true),
        ("yes", "SHUTDOWN NOW", false),
        ("no", "SHUTDOWN", false),
        ("no", "SHUTDOWN NOW SAFE FAILOVER", true),
    ] {
        let (master, replica) = pair();
        let mut client = Client::connect(master.port);
        assert_eq!(client.call(&["CONFIG", "SET", "shutdown-failover", enabled]).text(), "OK");
        client.line("SET a last");
        client.send(format!("{line}\r\n").as_bytes());
        assert_eq!(client.read(), None);
        assert_eq!(is_master(replica.port), hands_over, "{line}");
        assert_eq!(ask(replica.port, "GET a") == "last", hands_over);
    }
}

#[test]
fn a_replica_that_hangs_does_not_keep_the_process() {
    let (mut master, replica) = pair();
    ask(master.port, "CONFIG SET shutdown-timeout 1");
    replica.freeze();
    assert!(master.end());
    assert!(master.log().contains("No replica has taken over"));
}

#[test]
fn a_safe_shutdown_leaves_no_slots_behind() {
    let server = ringmaster(2, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    assert_eq!(client.line("SHUTDOWN SAFE").text(), "ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(client.line("SET b 1").text(), "OK");
    client.send(b"SHUTDOWN SAFE FORCE\r\n");
    assert_eq!(client.read(), None);
}

/// The only master is also the only voter, so it is always back before it is replaced.
#[test]
fn a_killed_master_that_is_back_with_older_data_gives_way() {
    for (saves, may_take_over) in [(false, true), (true, true), (true, false)] {
        let (mut master, replica) = pair();
        let mut client = Client::connect(master.port);
        client.line("SET a old");
        if saves {
            assert_eq!(client.line("SAVE").text(), "OK");
        }
        if !may_take_over {
            assert_eq!(ask(replica.port, "CONFIG SET cluster-replica-no-failover yes"), "OK");
        }
        client.line("SET a new");
        assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
        master.kill();
        master.restart(&[]).expect("it starts");
        let mut answer = String::new();
        wait_until("it serves or redirects", || {
            answer = ask(master.port, "GET a");
            !answer.starts_with("CLUSTERDOWN") && !answer.starts_with("LOADING")
        });
        if may_take_over {
            assert!(answer.starts_with("MOVED"), "{answer}");
            wait_until("the replica serves the last write", || ask(replica.port, "GET a") == "new");
        } else {
            assert_eq!(answer, "old");
        }
    }
}

#[test]
fn an_old_snapshot_that_is_saved_again_does_not_erase_the_former_master() {
    let (former, mut winner) = pair();
    let mut client = Client::connect(former.port);
    for (line, saves) in [("SET a old", true), ("SET a new", false)] {
        client.line(line);
        assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
        if saves {
            assert_eq!(ask(winner.port, "SAVE"), "OK");
        }
    }
    assert_eq!(ask(winner.port, "ACL SETUSER default -psync -sync"), "OK");
    assert_eq!(ask(winner.port, "CLUSTER FAILOVER FORCE"), "OK");
    wait_until("the roles have changed", || !is_master(former.port));
    former.freeze();
    for _ in 0..2 {
        winner.kill();
        winner.restart(&[]).expect("it starts");
        wait_until("it saves", || ask(winner.port, "SAVE") == "OK");
    }
    former.thaw();
    wait_until("the former master serves the last write", || ask(former.port, "GET a") == "new");
}

#[test]
fn a_replica_that_has_stopped_takes_over_only_on_order() {
    let (mut masters, replicas) = cluster([Valkey, Ours, Ours], &[(Ours, 0)]);
    let (master, replica) = (masters[0].port, replicas[0].port);
    assert_eq!(ask(master, "DEBUG REPLICATE LATER"), "OK");
    wait_until("it stops", || ask(replica, "INFO replication").contains("'LATER'"));
    masters[0].kill();
    wait_until("it does not stand", || replicas[0].log().contains("for longer than allowed"));
    assert!(!is_master(replica));
    assert_eq!(ask(replica, "CLUSTER FAILOVER FORCE"), "OK");
    wait_until("it has taken over", || is_master(replica));
}

#[test]
fn a_new_config_epoch_lets_no_replica_replace_a_newer_snapshot() {
    let (mut master, replica) = pair();
    let mut client = Client::connect(master.port);
    client.line("SET a old");
    assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
    assert_eq!(ask(replica.port, "CONFIG SET masteruser nobody masterauth wrong"), "OK");
    assert_eq!(client.line("CLIENT KILL TYPE replica"), Value::Integer(1));
    client.line("SET a new");
    assert_eq!(client.line("SAVE").text(), "OK");
    let other = ringmaster(1, &[]);
    assert_eq!(ask(other.port, "CLUSTER SET-CONFIG-EPOCH 50"), "OK");
    client.line(&format!("CLUSTER MEET 127.0.0.1 {}", other.port));
    wait_until("it takes a new epoch", || client.line("CLUSTER BUMPEPOCH").text() == "BUMPED 51");
    assert_eq!(client.line("CLUSTER SAVECONFIG").text(), "OK");
    master.kill();
    master.restart(&[]).expect("it starts");
    assert_eq!(Client::connect_when_ok(master.port).line("GET a").text(), "new");
}

#[test]
fn a_snapshot_from_before_a_rollback_is_older_than_the_writes_since() {
    let (mut former, mut winner) = pair();
    let write = |port: u16, value: &str| {
        let mut client = Client::connect_when_ok(port);
        assert_eq!(client.call(&["SET", "a", value]).text(), "OK");
        assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
    };
    write(former.port, "old");
    assert_eq!(ask(former.port, "SAVE"), "OK");
    write(former.port, &"undone".repeat(1000));
    assert_eq!(ask(winner.port, "SAVE"), "OK");
    winner.kill();
    former.kill();
    former.restart(&[]).expect("it starts");
    winner.restart(&[]).expect("it starts");
    write(former.port, "new");

    assert_eq!(ask(winner.port, "ACL SETUSER default -psync -sync"), "OK");
    wait_until("it takes the order", || ask(winner.port, "CLUSTER FAILOVER FORCE") == "OK");
    wait_until("the roles have changed", || is_master(winner.port) && !is_master(former.port));
    winner.kill();
    winner.restart(&[]).expect("it starts");
    wait_until("the last write is served", || ask(former.port, "GET a") == "new");
}

#[test]
fn the_first_replica_of_an_idle_master_keeps_its_keys() {
    let options =
        ["--bootstrap", "yes", "--repl-ping-replica-period", "3600", "--repl-diskless-sync-delay", "0"];
    let (mut master, replica) = (ringmaster(1, &options), ringmaster(1, &[]));
    let mut client = Client::connect_when_ok(master.port);
    assert_eq!(client.line("SET a only").text(), "OK");
    wait_until("the time of the first ping is over", || {
        client.info("uptime_in_seconds").parse::<u64>().unwrap() > 2
    });
    super::attach(&replica, &master);
    wait_until("the master knows its replica", || ask(master.port, "CLUSTER NODES").contains("slave"));
    assert_eq!(client.line("CLUSTER SAVECONFIG").text(), "OK");
    master.kill();
    master.restart(&[]).expect("it starts");
    wait_until("the replica serves the key", || ask(replica.port, "GET a") == "only");
}

#[test]
fn the_generation_grows_even_if_the_clock_is_behind_that_of_a_snapshot() {
    const FUTURE: &str = "700000000000";
    let plain = ["--appendonly", "yes", "--rdbchecksum", "no", "--rdbcompression", "no"];
    let mut server = crate::one_server::Server::start(1, &plain);
    let generation = |mut replica: Client, mut client: Client| {
        replica.send(b"PSYNC ? -1\r\n");
        wait_until("there is a backlog", || client.info("repl_backlog_active") == "1");
        client.info("master_replid").split_off(40 - FUTURE.len())
    };
    let saved = generation(server.core(0), server.core(0));
    wait_until("it saves", || server.core(0).line("SAVE").text() == "OK");
    let path = server.process.folder.join("dump.rdb");
    let mut file = std::fs::read(&path).unwrap();
    let at = file.windows(saved.len()).position(|bytes| bytes == saved.as_bytes()).unwrap();
    file[at..][..saved.len()].copy_from_slice(FUTURE.as_bytes());
    std::fs::write(path, file).unwrap();
    server.crash_and_restart(&[]);
    assert!(generation(server.core(0), server.core(0)).as_str() > FUTURE);
}
