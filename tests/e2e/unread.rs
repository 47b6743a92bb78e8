//! A client that sends requests but does not read the replies must only cost the memory for them, and must not delay
//! others.

use kit::{Client, Value, ringmaster, wait_until};

use crate::one_server::{Server, expect, send};

const REQUESTS: usize = 100_000;
/// Maximum number of requests of one client that may run before others are served. The time slice ends well before
/// that.
const ROUND_MAX: i64 = 40_000;

#[test]
fn unread_replies_cost_their_size_and_nobody_time() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut other, mut silent) = (Client::connect(server.port), Client::connect(server.port));
    let value = "v".repeat(1000);
    other.call(&["SET", "k", &value]);
    let (memory, commands) =
        (other.info_number::<i64>("used_memory"), other.info_number::<i64>("total_commands_processed"));
    silent.send(&b"GET k\r\n".repeat(REQUESTS));
    wait_until("all requests were run", || {
        other.info_number::<i64>("total_commands_processed") - commands >= REQUESTS as i64
    });
    let replies = (REQUESTS * 1009) as i64;
    let used = other.info_number::<i64>("used_memory") - memory;
    assert!(used < replies + replies / 5, "{used} bytes for {replies} bytes of replies");
    assert!(other.info_in("debug", "eventloop_cmd_per_cycle_max").parse::<i64>().unwrap() < ROUND_MAX);
    for _ in 0..REQUESTS {
        assert!(silent.read() == Some(Value::Bulk(value.clone().into_bytes())));
    }
    assert_eq!(silent.line("PING").text(), "PONG");
    wait_until("the memory is free again", || {
        other.info_number::<i64>("used_memory") - memory < replies / 10
    });
}

#[test]
fn unread_replies_hold_no_copies_of_large_strings() {
    let server = Server::start(3, &[]);
    let other = &mut server.client();
    expect(other, "SETRANGE a 999999 a;SETRANGE b 999999 b;SETRANGE c 999999 c", ":1000000");
    let [a, b, c] = ["GET a", "GET b", "GET c"].map(|line| other.line(line));
    let (values, memory) = (Value::Array(vec![a, b, c]), other.info_number::<i64>("used_memory"));
    for (request, last) in [
        ("MGET a b c", values.clone()),
        ("MULTI;GET a;GET b;GET c;EXEC", values.clone()),
        ("WATCH a b;MULTI;MGET a b c;EXEC", Value::Array(vec![values])),
        ("GETRANGE a 0 9999;SETBIT a 0 1;GETRANGE a 0 9999;SETBIT a 0 0", Value::Integer(1)),
    ] {
        let mut silent = server.client_on(0);
        // The first replies fill the buffers of the socket.
        let lines = ["GET c;".repeat(10), format!("{request};").repeat(20), "RPUSH done 1".into()].concat();
        send(&mut silent, &lines);
        expect(other, "BLPOP done 0", "*[");
        let used = other.info_number::<i64>("used_memory") - memory;
        assert!(used < 8_000_000, "{request}: {used} bytes");
        let replies = Vec::from_iter(lines.split(';').map(|_| silent.read().unwrap()));
        assert!(replies[replies.len() - 2] == last, "{request}");
    }
}
