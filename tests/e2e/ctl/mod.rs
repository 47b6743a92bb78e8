//! `ringmaster-ctl`. `containers/operator_day.py` is its long test, outside `tests/run`.

mod backup;
mod changes;
mod checks;
mod definitions;
mod files;
mod group;
mod indexes;
mod setup;
mod shortfalls;
mod zones;

use std::path::Path;
use std::process::{Command, Stdio};

use kit::{Client, Process, binary, free_ports, ringmaster, wait_until};

/// Runs it with these words, for the cluster of the node on `port`. Returns its exit status and all that it printed.
fn ctl(port: u16, words: &[&str]) -> (i32, String) {
    let output = command(port, words).output().expect("it was built");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("no signal"), text)
}

fn command(port: u16, words: &[&str]) -> Command {
    let mut command = Command::new(binary("ringmaster-ctl"));
    command.args(["-p", &port.to_string()]).args(words).stdin(Stdio::null());
    command
}

#[track_caller]
fn succeeds(port: u16, words: &[&str]) -> String {
    let (code, text) = ctl(port, words);
    assert_eq!(code, 0, "{words:?}: {text}");
    text
}

#[track_caller]
fn fails_with(port: u16, words: &[&str], cause: &str) {
    let (code, text) = ctl(port, words);
    assert!(code != 0 && text.contains(cause), "{words:?}: {code}: {text}");
}

fn json(port: u16, words: &[&str]) -> serde_json::Value {
    serde_json::from_slice(&command(port, words).arg("--json").output().expect("it was built").stdout)
        .expect("JSON")
}

/// The checks in a list of problems or risks.
fn names_in(list: &serde_json::Value) -> Vec<String> {
    list.as_array()
        .expect("a list")
        .iter()
        .map(|it| it["check"].as_str().expect("a name").to_owned())
        .collect()
}

fn problems(port: u16) -> Vec<String> {
    names_in(&json(port, &["status"])["problems"])
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a name of ours")
}

fn name(machine: &Process) -> String {
    format!("127.0.0.1:{}", machine.port)
}

/// An empty server with two cores.
fn machine(more: &[&str]) -> Process {
    let options = [
        "--cluster-node-timeout",
        "2000",
        "--repl-diskless-sync-delay",
        "0",
        "--cluster-role-balance",
        "off",
    ];
    ringmaster(2, &[&options[..], more].concat())
}

/// Three machines, each with a master and a replica.
fn three_machines() -> [Process; 3] {
    let machines = [machine(&["--bootstrap", "yes"]), machine(&[]), machine(&[])];
    machines[0].connect_when_ok();
    succeeds(
        machines[0].port,
        &["add", &name(&machines[1]), &name(&machines[2]), "--replicas", "1", "--yes"],
    );
    machines
}

/// The masters, replicas and slots of each machine.
fn layout(port: u16) -> Vec<[u64; 3]> {
    let status = json(port, &["status"]);
    let totals =
        |it: &serde_json::Value| ["masters", "replicas", "slots"].map(|name| it[name].as_u64().expect(name));
    status["machines"].as_array().expect("a list").iter().map(totals).collect()
}

#[test]
fn the_status_begins_with_what_is_wrong() {
    let server = machine(&["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    client.line("CONFIG SET requirepass secret");
    let (port, status) = (server.port, ["status", "-a", "secret"]);
    wait_until("it is up", || ctl(port, &status).0 == 0);
    assert!(succeeds(port, &status).starts_with("OK: 1 machine, 2 shards\n"));
    client.lines(["AUTH secret", "CONFIG SET min-replicas-to-write 1"].map(String::from));
    let (code, text) = ctl(port, &status);
    assert!(
        code == 2 && text.lines().nth(1).is_some_and(|it| it.contains("min-replicas-to-write")),
        "{text}"
    );
    for (port, cause) in [(port, "needs a password"), (free_ports(1), "cannot connect")] {
        let (code, text) = ctl(port, &["status"]);
        assert!(code == 3 && text.contains(cause), "{text}");
    }
}

#[test]
fn all_nodes_are_reached_by_tls_with_a_certificate() {
    let authority = crate::tls::TestAuthority::new();
    let (server, port) = authority.server(2, &[]);
    server.connect_when_ok().line("SET b 1");
    let [ca, own, key] = ["ca.crt", "own.crt", "own.key"].map(|name| authority.path(name));
    let folder = server.folder.join("backup");
    let tls = ["--tls", "--cacert", &ca, "--cert", &own, "--key", &key];
    wait_until("it is up", || ctl(port, &[&tls[..], &["status"]].concat()).0 == 0);
    succeeds(port, &[&tls[..], &["backup", text(&folder)]].concat());
    assert!(succeeds(0, &["check", text(&folder)]).contains("1 key"));
    fails_with(port, &["status"], "TLS");
    let stranger = crate::tls::TestAuthority::new();
    fails_with(port, &["--tls", "--cacert", &stranger.path("ca.crt"), "status"], "certificate");
}

#[test]
fn an_application_works_through_a_sequence_in_each_layout() {
    let (script, programs) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/ctl/sequences/run"), binary("ringmaster-ctl"));
    let (programs, port) = (text(programs.parent().expect("a folder")), free_ports(80).to_string());
    let output =
        kit::run(script, &[programs, "--port", &port, "--seed", "4", "--count", "4", "--steps", "2"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
