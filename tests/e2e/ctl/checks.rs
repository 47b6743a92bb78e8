//! The check before a change, and the verification after it.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

use super::backup::whole_server;
use super::{command, fails_with, json, layout, machine, name, names_in, problems, succeeds};
use crate::nodes::ask;

/// The rules that refuse this change.
fn risks(cluster: &Process, words: &[&str]) -> Vec<String> {
    let result = json(cluster.port, &[words, &["--dry-run"]].concat());
    let risks = names_in(&result["risks"]);
    assert_eq!(result["ok"], risks.is_empty(), "{result}");
    risks
}

fn pair(options: &[&str]) -> (Process, Process) {
    let old = ringmaster(1, &[&["--bootstrap", "yes", "--repl-diskless-sync-delay", "0"], options].concat());
    old.connect_when_ok();
    (old, ringmaster(1, options))
}

#[test]
fn one_server_is_not_split_under_its_application() {
    let ((old, mut client), new) = (whole_server(2, &["--ingress-standalone", "yes"]), machine(&[]));
    let add = ["add", &name(&new)];
    assert_eq!(risks(&old, &add), ["plain_clients"]);
    client.lines(["FT.CREATE i SCHEMA n NUMERIC", "SELECT 3", "SET a 1"].map(String::from));
    assert_eq!(risks(&old, &add), ["plain_clients", "databases"]);
    fails_with(old.port, &[&add[..], &["--yes"]].concat(), "cluster-layout replicated");
    fails_with(old.port, &["replace", &name(&old), &name(&new), "--yes"], "cannot serve the plain clients");
    assert_eq!(layout(old.port), [[2, 0, 16384]]);
    succeeds(old.port, &[&add[..], &["--force", "--dry-run"]].concat());
}

#[test]
fn the_replicas_of_an_ingress_are_neither_left_behind_nor_overlooked() {
    let (master, mut client) = whole_server(2, &["--repl-diskless-sync-delay", "0"]);
    let (mut replica, _) =
        whole_server(1, &["--replicaof", "127.0.0.1", &client.info("ringmaster_ingress_port")]);
    let new = machine(&["--ingress-port", &free_ports(1).to_string()]);
    for entry in [&master, &replica] {
        wait_until("both are shown", || layout(entry.port).len() == 2 && problems(entry.port).is_empty());
        assert_eq!(risks(entry, &["replace", &name(entry), &name(&new)]), ["stranded_replicas"]);
    }
    fails_with(master.port, &["replace", &name(&replica), &name(&new), "--yes"], "SENTINEL RESET");
    replica.kill();
    wait_until("it is missed", || problems(master.port) == ["no_replica"]);
}

#[test]
fn keys_do_not_go_where_they_are_less_safe() {
    let (old, new) = pair(&["--save", "3600 1"]);
    let add = ["add", &name(&new)];
    for (directive, value, usual) in
        [("save", "", "3600 1"), ("maxmemory-policy", "allkeys-lru", "noeviction")]
    {
        Client::connect(new.port).call(&["CONFIG", "SET", directive, value]);
        assert_eq!(risks(&old, &add), ["settings"], "{directive}");
        Client::connect(new.port).call(&["CONFIG", "SET", directive, usual]);
    }
    ask(&old, "CONFIG SET notify-keyspace-events Ex");
    assert_eq!(risks(&old, &add), ["settings"]);
    ask(&new, "CONFIG SET appendonly yes maxmemory 16mb notify-keyspace-events Ex");
    // The new machine gets the upper half of the slots, which has only the second key.
    ask(&old, "SETRANGE b 20000000 x");
    assert!(risks(&old, &add).is_empty());
    ask(&old, "DEL b");
    ask(&old, "SETRANGE a 20000000 x");
    assert_eq!(risks(&old, &add), ["memory"]);
}

#[test]
fn a_typo_changes_nothing() {
    let (old, new) = pair(&[]);
    let unknown = format!("127.0.0.1:{}", free_ports(1));
    fails_with(old.port, &["replace", &unknown, &name(&new), "--yes"], "is not in the cluster");
    fails_with(old.port, &["remove", &unknown, "--yes"], "is not in the cluster");
    assert_eq!(layout(old.port), [[1, 0, 16384]]);
}

#[test]
fn the_old_server_stays_until_the_new_one_is_verified() {
    let (mut old, new) = pair(&[]);
    Client::connect(old.port).call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('f', function() return 1 end)",
    ]);
    ask(&old, "ACL SETUSER app on >word ~* +@all");
    ask(&old, "SET a 1");
    let replace = ["replace", &name(&old), &name(&new), "--yes"];
    let mut tool = command(old.port, &replace[..3])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it was built");
    let mut output = BufReader::new(tool.stdout.take().expect("piped"));
    let mut said = Vec::new();
    while !said.ends_with(b"to go on:") {
        assert!(output.read_until(b':', &mut said).expect("a pipe") > 0);
    }
    ask(&new, "CONFIG SET maxmemory-policy allkeys-lru");
    writeln!(tool.stdin.take().expect("piped"), "yes").expect("it asks");
    assert!(!tool.wait().expect("a child of ours").success());
    assert_eq!(Client::connect(old.port).line("DBSIZE"), Value::Integer(1));
    assert!(
        ["machines_differ", "unfinished_change"].iter().all(|it| problems(new.port).contains(&(*it).into()))
    );
    fails_with(old.port, &replace, "maxmemory-policy");

    ask(&new, "CONFIG SET maxmemory-policy noeviction");
    succeeds(old.port, &replace);
    old.kill();
    assert!(succeeds(old.port, &replace).contains("removed already"));
    assert!(problems(new.port).is_empty());
    let mut client = Client::connect(new.port);
    assert_eq!(
        (client.line("AUTH app word").text(), client.line("FCALL f 1 a")),
        ("OK".into(), Value::Integer(1))
    );
}

#[test]
fn the_status_names_the_machine_that_a_problem_is_about() {
    let (large, small) = (machine(&["--bootstrap", "yes"]), ringmaster(1, &[]));
    large.connect_when_ok();
    succeeds(large.port, &["add", &name(&small), "--yes"]);
    wait_until("only the votes are wrong", || {
        let status = json(small.port, &["status"]);
        let nodes = [large.port, large.port + 1].map(|port| format!("127.0.0.1:{port}"));
        names_in(&status["problems"]) == ["half_of_votes"]
            && status["problems"][0]["nodes"] == serde_json::json!(nodes)
    });
    ask(&small, "CONFIG SET requirepass other");
    let found = problems(large.port);
    assert!(found.contains(&"login_refused".into()) && !found.contains(&"no_answer".into()), "{found:?}");
    fails_with(large.port, &["remove", &name(&small), "--yes"], "refuses the login");
}
