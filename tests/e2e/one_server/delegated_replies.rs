//! The core that has run a request sends the reply, if the core of the connection sleeps.

use kit::{Client, Value, wait_until};

use super::{Server, expect, send};

#[test]
fn the_core_of_a_connection_wakes_up_only_for_the_request() {
    let server = Server::start(2, &["--appendonly", "yes"]);
    let (mut client, mut home) = (server.client_on(0), server.core(0));
    for (lines, reply) in [
        ("SET a 1", "+OK"),
        ("MSET a 1 b 2", "+OK"),
        ("MULTI;GET a;PUBLISH news 1;GET b;EXEC", "*[1, :0, 2]"),
    ] {
        wait_until(lines, || {
            let before: u64 = home.info_number("eventloop_cycles");
            // Few, so that some attempt has no timers in between, however slow the machine is.
            (0..16).for_each(|_| expect(&mut client, lines, reply));
            home.info_number::<u64>("eventloop_cycles") - before < 24
        });
    }
}

#[test]
fn a_client_that_is_killed_meanwhile_is_freed_and_the_next_gets_nothing_of_it() {
    let server = Server::start(2, &[]);
    let (mut client, mut home) = (server.client_on(0), server.core(0));
    let Value::Integer(id) = client.line("CLIENT ID") else { panic!("an ID is a number") };
    let describe = |home: &mut Client| home.line(&format!("CLIENT LIST ID {id}")).text();
    let _sleeper = server.stall(1, "1");
    send(&mut client, "INCR a");
    wait_until("it is forwarded", || describe(&mut home).contains("cmd=incr"));
    expect(&mut home, &format!("CLIENT KILL ID {id}"), ":1");
    wait_until("it is freed", || home.info("connected_clients") == "1");
    let mut successor = server.core(0);
    expect(&mut server.core(1), "PING", "+PONG");
    expect(&mut successor, "PING", "+PONG");
    assert!(client.read().is_none());
}
