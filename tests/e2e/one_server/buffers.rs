//! The limits of a client's buffers hold whichever cores run its requests.

use std::io::Write;
use std::net::TcpStream;

use kit::{memory_of, wait_until};

use super::{Server, expect, next, send};

#[test]
fn a_client_without_a_login_cannot_pile_up_replies() {
    let server = Server::start(1, &[]);
    let mut admin = server.client();
    expect(&mut admin, "CONFIG SET requirepass secret", "+OK");
    let mut stranger = TcpStream::connect(("127.0.0.1", server.ingress)).unwrap();
    assert!((0..100).any(|_| stranger.write_all(&b"PING\r\n".repeat(20_000)).is_err()));
    assert_eq!(admin.info("client_output_buffer_limit_disconnections"), "1");
}

#[test]
fn the_replies_to_a_pipeline_on_another_core_stop_at_the_output_limit() {
    let server = Server::start(2, &["--maxmemory", "40mb", "--maxmemory-policy", "allkeys-lru"]);
    let (mut admin, mut client) = (server.client(), server.client_on(0));
    admin.lines((0..500).map(|_| format!("RPUSH a {}", "x".repeat(1000))));
    expect(&mut admin, "CONFIG SET client-output-buffer-limit \"normal 2mb 0 0\"", "+OK");
    send(&mut client, &format!("CLIENT REPLY OFF;{}CLIENT REPLY ON", "LRANGE a 0 -1;".repeat(10)));
    assert_eq!(next(&mut client), "+OK");
    send(&mut client, &["LRANGE a 0 -1"; 400].join(";"));
    wait_until("it is closed", || admin.info("client_output_buffer_limit_disconnections") != "0");
    assert_eq!(admin.info("evicted_keys"), "0");
}

#[test]
fn a_client_can_use_as_much_of_maxmemory_clients_as_the_other_cores_leave() {
    let server = Server::start(4, &["--maxmemory-clients", "16mb"]);
    let [mut first, mut second] = [0, 1].map(|core| server.client_on(core));
    let queue = format!("MULTI;{}", vec![format!("ECHO {}", "x".repeat(50_000)); 200].join(";"));
    expect(&mut first, &queue, "+QUEUED");
    // The connection may be closed before it has sent all.
    let mut stream = TcpStream::connect(("127.0.0.1", server.process.port + 1)).unwrap();
    _ = stream.write_all(queue.replace(';', "\r\n").as_bytes());
    wait_until("one is closed", || second.info("evicted_clients") != "0");
}

#[test]
fn the_query_buffer_limit_counts_queued_commands_and_spares_a_pipeline_that_only_waits_for_other_cores() {
    let server = Server::start(2, &["--client-query-buffer-limit", "1mb"]);
    let mut client = server.client_on(0);
    let key = format!("{{a}}{}", "x".repeat(5000));
    expect(&mut client, &format!("RPUSH {key}{}", " 1".repeat(1000)), ":1000");
    expect(&mut client, &vec![format!("BLPOP {key} 0"); 1000].join(";"), "*[{a}");
    expect(&mut client, "MULTI", "+OK");
    assert!((0..300).any(|_| {
        send(&mut client, &format!("GET {key}"));
        client.read().is_none()
    }));
}

#[test]
fn long_replies_and_those_of_transactions_stop_at_the_output_limit_too() {
    let reads = |keys: [&str; 2]| keys.map(|key| format!("LRANGE {key} 0 -1;")).concat().repeat(100);
    let transaction = |keys, more| format!("MULTI;{}{more}INCR {{{}}}end;EXEC", reads(keys), keys[0]);
    for request in [
        format!("{}PING", reads(["a", "a"])),
        transaction(["a", "a"], ""),
        transaction(["b", "b"], ""),
        format!("CLIENT NO-EVICT on;{}", transaction(["a", "a"], "")),
        format!("MULTI;{}INCR {{a}}end;EXEC", "LRANGE a 0 8;".repeat(30_000)),
        transaction(["a", "b"], ""),
        transaction(["a", "b"], "LMOVE a b LEFT LEFT;"),
    ] {
        let server = Server::start(2, &["--client-output-buffer-limit", "normal 4mb 0 0"]);
        let (mut admin, mut client) = (server.client(), server.client_on(0));
        let elements = format!(" {}", "x".repeat(100)).repeat(100);
        admin.lines(["a", "b"].repeat(100).into_iter().map(|key| format!("RPUSH {key}{elements}")));
        let before = memory_of(server.process.pid(), "VmHWM");
        client.try_send(format!("{request};").replace(';', "\r\n").as_bytes());
        wait_until("it is closed", || admin.info("client_output_buffer_limit_disconnections") != "0");
        if request.ends_with("EXEC") {
            wait_until("the transaction has run whole", || {
                admin.line("EXISTS {a}end {b}end").to_string() == ":1"
            });
        }
        let grown = memory_of(server.process.pid(), "VmHWM") - before;
        assert!(grown < 40 << 20, "{grown} bytes for {}", &request[request.len() - 60..]);
    }
}
