//! Every request is answered, in the order in which it was sent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kit::{Value, ringmaster, wait_until};

use crate::nodes::attach;
use crate::one_server::{Server, expect, next, send};

#[test]
fn a_client_that_is_woken_twice_in_one_iteration_goes_on() {
    let server = Server::start(1, &[]);
    let [mut worker, mut relay, mut client] = [(); 3].map(|()| server.core(0));
    send(&mut worker, "BLPOP {q}1 0;BLPOP {q}2 0;ECHO last");
    send(&mut relay, "BLPOP {q}signal 0;RPUSH {q}2 y");
    client.wait_for_blocked(2);
    expect(&mut client, "MULTI;RPUSH {q}1 x;RPUSH {q}signal go;EXEC", "*[:1, :1]");
    assert_eq!([(); 3].map(|()| next(&mut worker)), ["*[{q}1, x]", "*[{q}2, y]", "last"]);
}

/// Pushes the numbers from 0 on to the list `a`, without waiting for replies, until `disturb` has returned. Then the
/// list must be in that order.
fn stream_while(server: &Server, core: u16, disturb: impl FnOnce()) {
    let (mut client, is_over) = (server.client_on(core), AtomicBool::new(false));
    expect(&mut client, "DEL a", ":");
    let writer = || {
        let mut sent = 0;
        while !is_over.load(Ordering::Relaxed) {
            for number in sent..sent + 300 {
                send(&mut client, &format!("RPUSH a {number}"));
            }
            // Each reply is the length of the list, and so the place of its element.
            for length in sent + 1..=sent + 300 {
                assert_eq!(client.read(), Some(Value::Integer(length)));
            }
            sent += 300;
        }
    };
    thread::scope(|scope| {
        scope.spawn(writer);
        // The writer must also stop if this panics.
        let disturbed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(disturb));
        is_over.store(true, Ordering::Relaxed);
        disturbed.unwrap();
    });
}

#[test]
fn forwarded_writes_keep_their_order_when_a_pause_expires() {
    let server = Server::start(2, &[]);
    let mut owner = server.core(1);
    stream_while(&server, 0, || {
        for _ in 0..150 {
            expect(&mut owner, "CLIENT PAUSE 1 WRITE;DEL {a}other", ":0");
        }
    });
}

#[test]
fn forwarded_writes_keep_their_order_when_their_slot_is_copied() {
    let server = Server::start(3, &["--appendonly", "yes"]);
    // Each round has a new list. One that grew through all moves would make each of them longer than the last.
    for core in [0, 1].repeat(4) {
        stream_while(&server, core, || {
            for _ in 0..2 {
                for (from, to) in [(2, 1), (1, 2)] {
                    server.move_slot("a", from, to);
                    let mut giver = server.core(from);
                    wait_until("the migration has ended", || {
                        !giver.line("CLUSTER GETSLOTMIGRATIONS").to_string().contains("failover-")
                    });
                }
            }
        });
    }
}

#[test]
fn a_command_for_all_cores_follows_a_write_that_is_held_back() {
    let server = Server::start(2, &[]);
    let (mut client, mut owner) = (server.client_on(0), server.core(1));
    expect(&mut owner, "CLIENT PAUSE 100000 WRITE", "+OK");
    send(&mut client, "SET a 1;CLUSTER COUNTKEYSINSLOT 15495");
    owner.wait_for_blocked(1);
    expect(&mut owner, "CLIENT UNPAUSE", "+OK");
    assert_eq!([(); 2].map(|()| next(&mut client)), ["+OK", ":1"]);
}

#[test]
fn held_writes_do_not_run_inside_the_transaction_that_ends_the_pause() {
    let server = Server::start(2, &[]);
    let (mut client, mut owner) = (server.client_on(0), server.core(1));
    expect(&mut owner, "CLIENT PAUSE 100000 WRITE", "+OK");
    send(&mut client, "SET a 1");
    owner.wait_for_blocked(1);
    expect(&mut owner, "MULTI;GET a;CLIENT UNPAUSE;GET a;EXEC", "*[null, +OK, null]");
    assert_eq!(next(&mut client), "+OK");
}

#[test]
fn wait_covers_the_write_of_a_blocked_command() {
    let (server, replica) = (Server::start(1, &[]), ringmaster(1, &[]));
    attach(&replica, &server.process);
    let (mut client, mut workers) = (server.client(), [server.core(0), server.client()]);
    for worker in &mut workers {
        send(worker, "BLMOVE {q}todo {q}doing LEFT LEFT 0");
    }
    client.wait_for_blocked(2);
    expect(&mut client, "SET k v;WAIT 1 0", ":1");
    replica.freeze();
    expect(&mut client, "RPUSH {q}todo job job", ":2");
    for worker in &mut workers {
        assert_eq!(next(worker), "job");
        expect(worker, "WAIT 1 100", ":0");
    }
}
