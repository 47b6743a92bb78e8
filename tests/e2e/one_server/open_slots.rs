//! The ingress while a move with MIGRATE between two cores is unfinished.

use kit::wait_until;

use super::without_lock::lock_count;
use super::{Server, expect};

/// Sends CLUSTER SETSLOT for the slot of `b` to `core`, with the ID of the core `named`.
fn set_slot(server: &Server, core: u16, action: &str, named: u16) {
    let (slot, id) = (base::key_slot(b"b"), server.core(named).line("CLUSTER MYID").text());
    expect(&mut server.core(core), &format!("CLUSTER SETSLOT {slot} {action} {id}"), "+OK");
}

#[test]
fn a_request_is_refused_if_the_target_of_its_slot_is_not_importing() {
    let server = Server::start(2, &[]);
    set_slot(&server, 0, "MIGRATING", 1);
    (0..2).for_each(|core| expect(&mut server.client_on(core), "MSET a 1 b 2", "-TRYAGAIN"));
    set_slot(&server, 1, "IMPORTING", 0);
    expect(&mut server.client(), "MSETNX a 1 b 2", ":1");
}

#[test]
fn a_full_synchronization_waits_while_a_key_is_on_two_cores() {
    let (server, replica) = (Server::start(2, &[]), Server::start(1, &[]));
    let (mut client, mut copy) = (server.client(), replica.client());
    expect(&mut client, "SET b new", "+OK");
    set_slot(&server, 1, "IMPORTING", 0);
    set_slot(&server, 0, "MIGRATING", 1);
    expect(&mut server.core(1), "ASKING;SET b old", "+OK");
    let locks = || (0..2).map(|core| lock_count(&mut server.core(core))).sum::<u64>();
    let before = locks();
    expect(&mut copy, &format!("REPLICAOF 127.0.0.1 {}", server.ingress), "+OK");
    wait_until("the master has tried to begin a snapshot", || locks() > before);
    expect(
        &mut server.core(0),
        &format!("MIGRATE 127.0.0.1 {} b 0 10000 REPLACE", server.process.port + 1),
        "+OK",
    );
    wait_until("the replica has the key", || copy.line("GET b").text() == "new");
}
