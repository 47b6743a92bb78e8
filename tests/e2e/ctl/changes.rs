//! Changes that are refused or interrupted.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use kit::{Client, ringmaster, wait_until};

use super::{command, ctl, fails_with, layout, machine, name, succeeds, three_machines};
use crate::reshard::Writer;

#[test]
fn nothing_changes_without_consent_or_with_a_doubtful_plan() {
    let (first, empty) = (machine(&["--bootstrap", "yes"]), machine(&[]));
    let other = ringmaster(1, &["--bootstrap", "yes"]);
    other.connect_when_ok().line("SET a 1");
    first.connect_when_ok();
    let port = first.port;
    fails_with(port, &["add", &name(&empty)], "add --yes");
    assert!(succeeds(port, &["add", &name(&empty), "--dry-run"]).contains("16384 -> 8192"));
    fails_with(port, &["add", &name(&other), "--yes"], "has keys or belongs to another cluster");
    fails_with(port, &["add", &name(&empty), "--replicas", "2", "--yes"], "would need 3 machines");
    fails_with(port, &["remove", &name(&first), "--yes"], "No machine would be left");
    fails_with(port, &["restart", "true", "--yes"], "have no replica in another process");
    assert_eq!(layout(port), [[2, 0, 16384]]);
    assert_eq!(Client::connect(other.port).line("GET a").text(), "1");
}

#[test]
fn a_second_change_is_refused_until_the_first_has_ended() {
    let (first, empty) = (machine(&["--bootstrap", "yes"]), machine(&[]));
    first.connect_when_ok();
    let mut add = command(first.port, &["add", &name(&empty)]);
    let mut asking = add.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it was built");
    let mut lines = BufReader::new(asking.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "Plan:"));
    for words in [&["rebalance"][..], &["restart", "true", "--force"]] {
        fails_with(first.port + 1, words, "Another ringmaster-ctl is changing this cluster");
    }
    succeeds(first.port, &["rebalance", "--dry-run"]);
    asking.kill().and_then(|()| asking.wait()).expect("a child of ours");
    wait_until("its turn has ended", || ctl(first.port, &["rebalance"]).0 == 0);
}

#[test]
fn a_replaced_machine_leaves_its_keys_on_the_disk_of_the_new_one() {
    let saves = ["--save", "3600 1"];
    let (old, mut new) = (machine(&["--bootstrap", "yes"]), machine(&saves));
    for (core, key) in [(0, "b"), (1, "a")] {
        assert_eq!(Client::connect_when_ok(old.port + core).line(&format!("SET {key} 1")).text(), "OK");
    }
    succeeds(old.port, &["replace", &name(&old), &name(&new), "--yes"]);
    new.kill();
    new.restart(&[]).expect("it starts");
    for port in [new.port, new.port + 1] {
        wait_until("it has its key", || Client::connect(port).line("DBSIZE") == kit::Value::Integer(1));
    }
}

#[test]
fn the_same_command_finishes_after_the_tool_and_a_machine_have_died() {
    let machines = three_machines();
    let (port, writer) = (machines[0].port, Writer::start(&machines[0]));
    let mut fourth = machine(&[]);
    let add = ["add", &name(&fourth), "--yes"];
    let mut tool = command(port, &add).stdout(Stdio::piped()).spawn().expect("it was built");
    let mut lines = BufReader::new(tool.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("  done:")));
    tool.kill().and_then(|()| tool.wait()).expect("a child of ours");
    fourth.kill();
    fails_with(port, &add, "cannot connect");
    fourth.restart(&[]).expect("it starts");
    succeeds(port, &add);
    assert_eq!(layout(port), [[1, 1, 4096]; 4]);
    assert!(succeeds(port, &add).starts_with("Nothing to do"));
    writer.check();
}
