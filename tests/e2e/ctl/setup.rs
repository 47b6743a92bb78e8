//! `config`, `acl` and `function`.

use std::fs;

use kit::{Client, Process, ringmaster_with_file};

use super::definitions::{library, versions};
use super::{fails_with, name, succeeds, text};

fn two_machines() -> [Process; 2] {
    let machines = ["bootstrap yes\n", ""]
        .map(|more| ringmaster_with_file(2, &format!("repl-diskless-sync-delay 0\n{more}")));
    machines[0].connect_when_ok();
    succeeds(machines[0].port, &["add", &name(&machines[1]), "--replicas", "1", "--yes"]);
    machines
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').chain(["--yes"]).collect()
}

#[test]
fn settings_and_users_change_everywhere_or_nowhere() {
    let mut machines = two_machines();
    let port = machines[0].port;
    let state =
        |machine: &Process| ["CONFIG GET *", "ACL LIST"].map(|line| Client::connect(machine.port).line(line));
    let before = machines.each_ref().map(state);
    for (line, cause) in [
        ("config set hz 20 maxmemory lots", "maxmemory"),
        ("config set hz", "needs a value"),
        ("config set cores 3", "immutable"),
        ("config set port 1", "its own port"),
        ("config set maxmemory 1", "evict"),
        ("config set min-replicas-to-write 9", "too few machines"),
        ("config set save ", "restart would lose"),
        ("config set requirepass new", "could no longer log in"),
        ("acl setuser app +nonsense", "nonsense"),
        ("acl setuser default -@admin", "lock out"),
        ("acl deluser default", "cannot be deleted"),
    ] {
        fails_with(port, &words(line), cause);
    }
    succeeds(port, &["config", "set", "hz", "20", "--dry-run"]);
    let file = machines[1].folder.join("redis.conf");
    fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).expect("it is ours");
    fails_with(port, &words("config set hz 20"), "--no-persist");
    fs::remove_dir(&file).expect("it is ours");
    assert_eq!(machines.each_ref().map(state), before);

    succeeds(port, &words("acl setuser app on >old >new +@all -append"));
    let change = ["acl", "setuser", "app", "<old", "(~b:* +get)", "--yes"];
    succeeds(port, &change);
    assert_eq!(succeeds(port, &change).matches("no change").count(), 2);
    succeeds(port, &words("config set timeout 500 masterauth secret"));
    assert_eq!(
        succeeds(port, &["config", "get", "timeout", "primaryauth"]),
        "masterauth (hidden)\ntimeout 500\n"
    );
    machines[1].kill();
    fails_with(port, &words("config set timeout 600"), &format!("not reached:\n  {}", name(&machines[1])));
    machines[1].restart(&[]).expect("it starts");
    assert_eq!(Client::connect(machines[1].port).line("AUTH app new").text(), "OK");
    assert!(
        succeeds(port, &["config", "get", "timeout"]).contains(&format!("500  (on {})", name(&machines[1])))
    );
}

#[test]
fn a_library_changes_everywhere_or_nowhere() {
    let machines = two_machines();
    let (port, file) = (machines[0].port, machines[0].folder.join("app.lua"));
    let load = |code: &str, more: &[&'static str]| {
        fs::write(&file, code).expect("it is ours");
        [&["function", "load", text(&file), "--yes"], more].concat()
    };
    (0..2).for_each(|_| _ = succeeds(port, &load(&library(1), &[])));
    fails_with(port, &load(&library(2), &[]), "--replace");
    fails_with(port, &load("#!lua name=other\nend", &[]), "compiling");
    fails_with(port, &load(&library(2).replace("=app", "=other"), &[]), "version already exists");
    let mut last = Client::connect(port.max(machines[1].port));
    last.line("CONFIG SET min-replicas-to-write 5");
    fails_with(port, &load(&library(2), &["--replace"]), "Nothing was changed");
    last.line("CONFIG SET min-replicas-to-write 0");
    assert_eq!(machines.each_ref().map(versions), [[1; 2]; 2]);
    assert_eq!(succeeds(port, &["function", "list"]).lines().count(), 1);
    (0..2).for_each(|_| _ = succeeds(port, &words("function delete app")));
    assert_eq!(machines.each_ref().map(versions), [[0; 2]; 2]);
}
