//! Who may use the cluster bus, and the other listeners.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use kit::{Client, Process, Value, binary, free_ports, ringmaster, run, wait_until};

use crate::nodes::{Implementation, address, ask, manage};
use crate::tls::TestAuthority;

const WARNING: &str = "cluster bus port is not authenticated";

fn standalone(cores: u16, more: &[&str]) -> Process {
    let server = ringmaster(cores, &[&["--ingress-standalone", "yes"], more].concat());
    assert_eq!(ask(&server, "CONFIG SET requirepass word"), "OK");
    server
}

fn owner(port: u16) -> Client {
    let mut client = Client::connect(port);
    assert_eq!(client.line("AUTH word"), Value::ok());
    client
}

fn access(client: &mut Client) -> String {
    client.info_in("clients", "ringmaster_bus_access")
}

fn refused(client: &mut Client) -> u64 {
    client.info_in("clients", "ringmaster_bus_refused_links").parse().unwrap()
}

fn knows(client: &mut Client, count: usize) -> bool {
    client.line("CLUSTER NODES").text().lines().filter(|line| !line.contains("handshake")).count() == count
}

#[test]
fn a_standalone_server_admits_other_servers_only_when_it_is_told_to() {
    for implementation in
        [Implementation::Ours, Implementation::Redis, Implementation::Redis8, Implementation::Valkey]
    {
        let (server, other) = (standalone(2, &["--bootstrap", "yes"]), implementation.empty());
        let (mut first, mut second, mut peer) =
            (owner(server.port), owner(server.port + 1), Client::connect(other.port));
        first.line(&format!("CLUSTER MEET 127.0.0.1 {}", free_ports(1)));
        peer.line(&format!("CLUSTER MEET 127.0.0.1 {}", server.port));
        wait_until("it is refused twice", || refused(&mut first) >= 2);
        assert!(knows(&mut first, 2) && knows(&mut peer, 1) && !server.log().contains(WARNING));
        assert_eq!(server.log().matches("Refused a cluster bus link").count(), 1);

        first.line(&format!("CLUSTER MEET 127.0.0.1 {}", other.port));
        wait_until("all know each other", || knows(&mut second, 3) && knows(&mut peer, 3));
        wait_until("the server warns", || server.log().contains(WARNING));
        let forget = format!("CLUSTER FORGET {}", peer.line("CLUSTER MYID").text());
        for core in [&mut first, &mut second] {
            core.line(&forget);
            assert_eq!(access(core), "password");
        }
    }
}

#[test]
fn a_core_that_was_reset_is_no_peer() {
    let server = standalone(2, &["--bootstrap", "yes"]);
    owner(server.port + 1).line("CLUSTER RESET HARD");
    let mut first = owner(server.port);
    wait_until("its former ID has no address", || first.line("CLUSTER NODES").text().contains("noaddr"));
    wait_until("INFO has caught up with the password", || access(&mut first) == "password");
}

#[test]
fn redis_cli_joins_standalone_servers_that_share_the_password_of_an_operator() {
    let servers = [standalone(2, &[]), standalone(1, &[]), standalone(1, &[])];
    let mut owners = servers.each_ref().map(|server| owner(server.port));
    for client in &mut owners {
        client.line("ACL SETUSER admin on >shared ~* +@all");
        client.line("ACL SETUSER app on >word ~* +@all -@admin");
        client.line("ACL SETUSER default off");
    }
    let stranger = standalone(1, &[]);
    owner(stranger.port).line(&format!("CLUSTER MEET 127.0.0.1 {}", servers[0].port));
    wait_until("the password of an application is refused", || refused(&mut owners[0]) > 0);
    drop(stranger);
    let ([a, b, c], sibling) =
        (servers.each_ref().map(address), format!("127.0.0.1:{}", servers[0].port + 1));
    manage(&["create", &a, &sibling, &b, "--user", "admin", "-a", "shared"]).unwrap();
    manage(&["add-node", &c, &b, "--user", "admin", "-a", "shared"]).unwrap();
    wait_until("all know each other", || owners.iter_mut().all(|client| knows(client, 4)));
}

#[test]
fn the_secret_is_turned_on_rotated_and_turned_off_under_load() {
    let servers =
        [(); 3].map(|()| ringmaster(2, &["--protected-mode", "no", "--repl-diskless-sync-delay", "0"]));
    let seeds = servers.each_ref().map(address).join(" ");
    let mut cores = Vec::from_iter(servers.iter().flat_map(|it| [it.port, it.port + 1]).map(Client::connect));
    for core in cores.iter_mut().step_by(2) {
        core.call(&["CONFIG", "SET", "cluster-seeds", &seeds, "cluster-replicas", "0"]);
    }
    wait_until("the cluster is up", || {
        cores.iter_mut().all(|core| core.line("CLUSTER INFO").text().contains("state:ok"))
    });
    let status = || {
        let output =
            run(binary("ringmaster-ctl").to_str().unwrap(), &["-p", &servers[0].port.to_string(), "status"]);
        (output.status.code(), String::from_utf8_lossy(&output.stdout).matches("cluster-secret").count())
    };
    let (code, notes) = status();
    assert_eq!(notes, 1);
    let (rounds, is_over) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let (ports, shared) = (servers.each_ref().map(|it| it.port), (rounds.clone(), is_over.clone()));
    let load = std::thread::spawn(move || write_and_publish(ports, &shared.0, &shared.1));
    for (secret, secondary) in [
        ("", "first-key"),
        ("first-key", ""),
        ("first-key", "next-key"),
        ("next-key", ""),
        ("", "next-key"),
        ("", ""),
    ] {
        for core in cores.iter_mut().step_by(2) {
            let words = ["CONFIG", "SET", "cluster-secret", secret, "cluster-secondary-secret", secondary];
            assert_eq!(core.call(&words), Value::ok());
            let goal = rounds.load(Ordering::Relaxed) + 5;
            wait_until("the load goes on", || rounds.load(Ordering::Relaxed) >= goal || load.is_finished());
        }
        assert_eq!(status(), (code, usize::from(secret.is_empty())));
    }
    is_over.store(true, Ordering::Relaxed);
    load.join().unwrap();
    assert!(cores.iter_mut().all(|core| refused(core) == 0));
    for log in servers.each_ref().map(Process::log) {
        assert!(log.matches(WARNING).count() == 1 && !log.contains("t-key"), "{log}");
    }
    cores[0].line("CONFIG SET cluster-secret mistyped");
    assert_eq!(status().1, 2, "one machine refuses links, and the others are open");
}

/// Writes to each process, and expects each message at all of them.
fn write_and_publish(ports: [u16; 3], rounds: &AtomicU64, is_over: &AtomicBool) {
    let (mut writers, mut readers) = (ports.map(Client::connect), ports.map(Client::connect));
    readers.iter_mut().for_each(|reader| drop(reader.line("SUBSCRIBE news")));
    let keys = writers
        .each_mut()
        .map(|it| (0..999).find(|key| it.line(&format!("SET {key} 0")) == Value::ok()).unwrap());
    while !is_over.load(Ordering::Relaxed) {
        let round = rounds.fetch_add(1, Ordering::Relaxed) as i64 + 1;
        let message = "x".repeat(if round % 16 == 0 { 70_000 } else { 1 });
        for (writer, key) in writers.iter_mut().zip(keys) {
            assert_eq!(writer.line(&format!("INCR {key}")), Value::Integer(round));
            writer.call(&["PUBLISH", "news", &message]);
            assert!(readers.iter_mut().all(|reader| reader.read().unwrap().items()[2].text() == message));
        }
    }
}

#[test]
fn the_protected_mode_of_the_bus_insists_on_authentication() {
    let mut server = ringmaster(1, &[]);
    assert!(ask(&server, "CONFIG SET cluster-bus-port-protected-mode yes").contains("can't enable"));
    assert_eq!(ask(&server, "CONFIG SET cluster-bus-port-protected-mode yes cluster-secret x"), "OK");
    let cleared = Client::connect(server.port).call(&["CONFIG", "SET", "cluster-secret", ""]);
    assert!(cleared.text().contains("can't disable cluster-secret"));
    server.kill();
    let log = server.restart(&["--cluster-bus-port-protected-mode", "yes"]).unwrap_err();
    assert!(log.contains("is enabled but tls-cluster is disabled"), "{log}");
}

#[test]
fn peers_find_a_node_at_the_address_of_its_bus() {
    let [a, b] =
        ["127.0.0.2", "127.0.0.3"].map(|ip| ringmaster(1, &["--cluster-bind", ip, "--cluster-secret", "x"]));
    ask(&a, &format!("CLUSTER MEET 127.0.0.3 {}", b.port));
    let mut client = Client::connect(b.port);
    wait_until("it has connected back", || knows(&mut client, 2));
    assert!(ask(&b, "CLUSTER NODES").contains(&format!("127.0.0.2:{}", a.port)));
}

#[test]
fn the_table_of_listeners_is_true() {
    let (script, authority) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/cluster/listeners.py"), TestAuthority::new());
    let output = run("python3", &[script, binary("ringmaster").to_str().unwrap(), &authority.path("")]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
