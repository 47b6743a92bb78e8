//! Slots that move key by key, with SETSLOT and MIGRATE.

use std::fs;

use kit::{Value, encode, wait_until};

use crate::nodes::{address, manage};
use crate::one_server::{Server, expect};

fn ids(server: &Server) -> [String; 2] {
    [0, 1].map(|core| server.core(core).line("CLUSTER MYID").text())
}

/// Moves `{b}1` to the second core, and leaves `{b}2` on the first.
fn move_half(server: &Server) {
    let [giver, taker] = ids(server);
    expect(&mut server.client(), "MSET {b}1 moved {b}2 stayed", "+OK");
    expect(&mut server.core(1), &format!("CLUSTER SETSLOT 3300 IMPORTING {giver}"), "+OK");
    expect(&mut server.core(0), &format!("CLUSTER SETSLOT 3300 MIGRATING {taker}"), "+OK");
    expect(
        &mut server.core(0),
        &format!("MIGRATE 127.0.0.1 {} {{b}}1 0 30000", server.process.port + 1),
        "+OK",
    );
}

#[test]
fn redis_cli_stops_at_keys_that_it_cannot_reach() {
    let server = Server::start(2, &[]);
    let ([giver, taker], mut client) = (ids(&server), server.client());
    // The empty name is in slot 0, the first that is moved.
    expect(&mut client, r#"SELECT 1;SET "" kept"#, "+OK");
    let first = address(&server.process);
    let order = ["reshard", &first, "--cluster-from", &giver, "--cluster-to", &taker, "--cluster-slots", "1"];
    assert!(manage(&order).is_err());
    expect(&mut client, r#"GET """#, "kept");
    expect(&mut server.core(1), "CLUSTER SETSLOT 0 STABLE", "+OK");
    server.move_slot("", 0, 1);
    expect(&mut client, r#"GET """#, "kept");
}

#[test]
fn redis_cli_stops_at_keys_that_it_has_left_behind() {
    let server = Server::start(2, &["--cluster-databases", "2"]);
    let ([giver, taker], mut client) = (ids(&server), server.client());
    expect(&mut client, r#"SET "" moved;SELECT 1;SET "" kept"#, "+OK");
    let first = address(&server.process);
    let order = ["reshard", &first, "--cluster-from", &giver, "--cluster-to", &taker, "--cluster-slots", "1"];
    assert!(manage(&order).is_err());
    expect(&mut client, r#"GET """#, "kept");
    let claim = format!("CLUSTER SETSLOT 0 NODE {taker}");
    expect(&mut server.core(1), &claim, "-ERR The source still has keys in slot 0");
    let migrate = format!(r#"SELECT 1;MIGRATE 127.0.0.1 {} "" 1 30000"#, server.process.port + 1);
    expect(&mut server.core(0), &migrate, "+OK");
    expect(&mut server.core(1), &format!(r#"{claim};GET """#), "moved");
    expect(&mut server.core(1), r#"SELECT 1;GET """#, "kept");
}

#[test]
fn the_keys_that_a_repair_has_left_behind_survive_a_restart() {
    let mut server = Server::start(2, &["--cluster-databases", "2", "--appendonly", "yes"]);
    expect(&mut server.client(), "SELECT 1;SET b kept", "+OK");
    move_half(&server);
    expect(&mut server.client(), "DEL {b}2", ":1");
    // It makes the second core the owner, and sees no key on the first.
    _ = manage(&["fix", &address(&server.process)]);
    wait_until("the slot is open where the key is", || {
        server.core(0).line("CLUSTER NODES").text().contains("[3300-")
    });
    assert!(server.process.end());
    server.process.restart(&[]).unwrap();
    server.wait_until_ready();
    expect(&mut server.client(), "GET {b}1", "moved");
    expect(&mut server.client(), "SELECT 1;GET b", "kept");
}

#[test]
fn a_cancelled_import_stays_open_for_as_long_as_it_has_keys() {
    let server = Server::start(2, &[]);
    move_half(&server);
    let is_open = |core| server.core(core).line("CLUSTER NODES").text().contains("[3300-");
    expect(&mut server.core(1), "CLUSTER SETSLOT 3300 STABLE", "+OK");
    assert!(is_open(1));
    expect(&mut server.core(0), "CLUSTER SETSLOT 3300 STABLE", "+OK");
    expect(&mut server.core(1), &format!("MIGRATE 127.0.0.1 {} {{b}}1 0 30000", server.process.port), "+OK");
    wait_until("both close the slot", || !is_open(0) && !is_open(1));
    expect(&mut server.client(), "GET {b}1", "moved");
}

#[test]
fn no_key_changes_its_database_in_a_half_moved_slot() {
    let server = Server::start(2, &[]);
    move_half(&server);
    for request in ["MOVE {b}1 1", "MOVE {b}2 1", "COPY {b}2 {b}2 DB 1"] {
        expect(&mut server.client(), request, "-TRYAGAIN");
    }
    expect(&mut server.client(), "SET a 1;MOVE a 1", ":1");
}

#[test]
fn a_key_on_its_way_is_counted_once() {
    let server = Server::start(2, &[]);
    let (mut client, mut giver) = (server.client(), server.core(0));
    let keys: Vec<String> = (0..20_000).map(|i| format!("{{b}}key{i}")).collect();
    let (mut mover, pairs) = (server.core(0), keys.iter().flat_map(|key| [key.as_str(), "v"]));
    // New keys of a migrating slot would be created on the target.
    assert_eq!(giver.call(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>()).text(), "OK");
    move_half(&server);
    let port = (server.process.port + 1).to_string();
    let head = ["MIGRATE", "127.0.0.1", &port, "", "0", "30000", "KEYS"];
    mover.send(&encode(&head.into_iter().chain(keys.iter().map(String::as_str)).collect::<Vec<_>>()));
    wait_until("the keys have left", || {
        expect(&mut client, "DBSIZE", ":20002");
        giver.line("DBSIZE") == Value::Integer(1)
    });
}

#[test]
fn a_restored_nodes_conf_has_its_half_of_the_move() {
    for core in 0..2 {
        let mut server = Server::start(2, &["--save", "3600 1"]);
        move_half(&server);
        assert!(server.process.end());
        fs::remove_file(server.process.folder.join(format!("{}/nodes.conf", server.process.port + core)))
            .unwrap();
        server.process.restart(&[]).unwrap();
        server.wait_until_ready();
        expect(&mut server.client(), "GET {b}1", "moved");
        expect(&mut server.client(), "GET {b}2", "stayed");
    }
}
