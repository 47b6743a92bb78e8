//! A replicated group.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

use super::backup::whole_server;
use super::{command, fails_with, json, name, problems, succeeds, text};

const OPTIONS: [&str; 6] =
    ["--ingress-standalone", "yes", "--synchronous-replication", "yes", "--repl-diskless-sync-delay", "0"];

fn member(cores: u16, more: &[&str]) -> Process {
    let own = ["--cluster-layout", "replicated", "--ingress-port", &free_ports(1).to_string()];
    ringmaster(cores, &[&OPTIONS[..], &own, more].concat())
}

fn roles(entry: &Process) -> Vec<String> {
    let status = json(entry.port, &["status"]);
    let machines = status["machines"].as_array().expect("a list").iter();
    let mut roles = Vec::from_iter(machines.map(|it| it["role"].as_str().expect("a role").to_owned()));
    roles.sort();
    roles
}

fn application(entry: &Process) -> Client {
    let mut client = Client::connect(entry.info("ringmaster_ingress_port").parse().expect("a port"));
    client.lines(["AUTH app word", "SELECT 2"].map(String::from));
    client
}

#[test]
fn one_process_becomes_a_group_whose_members_change() {
    let (mut first, mut client) = whole_server(2, &OPTIONS);
    client.lines(
        ["ACL SETUSER app on >word ~* +@all", "FT.CREATE i SCHEMA n NUMERIC", "SELECT 2", "MSET a 1 b 2"]
            .map(String::from),
    );
    let (second, mut witness) = (member(1, &[]), member(1, &["--cluster-witness", "yes"]));
    let add = ["add", &name(&second), &name(&witness), "--yes"];
    let mut tool = command(first.port, &add).stdout(Stdio::piped()).spawn().expect("it was built");
    let mut lines = BufReader::new(tool.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with("has joined")));
    tool.kill().and_then(|()| tool.wait()).expect("a child of ours");
    wait_until("its turn has ended", || {
        !json(first.port, &["status"])["notes"].to_string().contains("changing")
    });
    succeeds(first.port, &add);
    assert_eq!(client.line("INCR a"), Value::Integer(2));
    assert_eq!(roles(&witness), ["master", "replica", "witness"]);
    wait_until("nothing is wrong", || problems(second.port).is_empty());
    fails_with(first.port, &["remove", &name(&first), &name(&second), "--yes"], "No machine would be left");

    let folder = second.folder.join("backup");
    succeeds(witness.port, &["backup", text(&folder)]);
    client.line("DEL b");
    succeeds(second.port, &["restore", text(&folder), "--merge"]);

    witness.kill();
    assert!(problems(second.port).contains(&"no_answer".into()));
    succeeds(first.port, &["remove", &name(&first), &name(&witness), "--yes"]);
    assert!(first.wait_for_end());
    assert_eq!(roles(&second), ["master"]);
    assert_eq!(application(&second).line("INCR b"), Value::Integer(3));
}
