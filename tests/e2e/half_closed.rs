//! Clients that close their sending side after the last request, like `printf ... | nc -N`. All their requests must be
//! run and answered before the connection is closed.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use kit::{Client, Value, free_ports, ringmaster, standalone_peer, wait_until};
use rustls::ClientConnection;
use rustls::pki_types::ServerName;

use crate::tls::TestAuthority;

const LIMIT: Duration = Duration::from_secs(60);

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
}

/// Sends `requests`, closes the sending side, and returns all replies.
fn ask(port: u16, requests: &str) -> String {
    let mut stream = connect(port);
    stream.write_all(requests.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    stream.read_to_string(&mut replies).unwrap();
    replies
}

/// The numbers from 1 to `last` as replies.
fn counted(last: usize) -> String {
    (1..=last).map(|i| format!(":{i}\r\n")).collect()
}

#[test]
fn replies_are_those_of_real_servers() {
    let ours = ringmaster(1, &["--bootstrap", "yes"]);
    let peers = ["REDIS_SERVER", "VALKEY_SERVER"].map(|variable| standalone_peer(variable, &[]));
    let cases = [
        "PING\r\n",
        "SET k v\r\nGET k\r\nNOSUCH\r\n",
        "DEL n\r\nINCR n\r\nINC",
        "MULTI\r\nINCR n\r\nEXEC\r\n",
        "MULTI\r\nINCR n\r\n",
        "GET n\r\n",
        "DEL q\r\nRPUSH q a\r\nBLPOP q 0\r\nPING\r\n",
        "SUBSCRIBE a\r\n",
        "QUIT\r\n",
        "*1\r\n!\r\n",
    ];
    for case in cases {
        let expected = ask(peers[0].port, case);
        assert_eq!(ask(peers[1].port, case), expected, "{case:?}");
        assert_eq!(ask(ours.port, case), expected, "{case:?}");
    }
}

#[test]
fn long_pipelines_are_run_to_their_end() {
    for log in ["no", "yes"] {
        let server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", log, "--appendfsync", "always"]);
        for count in [1, 100, 20_000] {
            let mut client = Client::connect(server.port);
            client.line("DEL n");
            assert!(ask(server.port, &"INCR n\r\n".repeat(count)) == counted(count), "{count}, log: {log}");
        }
    }
}

#[test]
fn who_waits_is_answered() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    assert_eq!(client.line("CLIENT PAUSE 300 WRITE").text(), "OK");
    assert_eq!(ask(server.port, "INCR n\r\nINCR n\r\n"), counted(2));
    // The client may already be gone, so a blocking command does not take data for it.
    assert_eq!(
        ask(server.port, "BLPOP q 0\r\nWAIT 1 0\r\nBLPOP q 0\r\nINCR n\r\n"),
        "*-1\r\n:0\r\n*-1\r\n:3\r\n"
    );
    client.line("RPUSH q a");
    assert_eq!(client.line("LLEN q"), Value::Integer(1));
}

#[test]
fn replies_of_siblings_arrive() {
    let ingress = free_ports(1);
    let _server = ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]);
    let keys = || (0..2000).map(|i| i % 50);
    let requests: String = keys().map(|key| format!("INCR {key}\r\n")).collect();
    let expected: String = (0..2000).map(|i| format!(":{}\r\n", i / 50 + 1)).collect();
    assert!(ask(ingress, &requests) == expected);
    assert_eq!(ask(ingress, "DBSIZE\r\nMGET 0 1 2\r\n"), ":50\r\n*3\r\n$2\r\n40\r\n$2\r\n40\r\n$2\r\n40\r\n");
    let mut client = Client::connect(ingress);
    for queue in ["a", "b", "c", "d"] {
        assert_eq!(ask(ingress, &format!("BLPOP {queue} 0\r\nPING\r\n")), "*-1\r\n+PONG\r\n");
        client.line(&format!("RPUSH {queue} x"));
        assert_eq!(client.line(&format!("LLEN {queue}")), Value::Integer(1));
    }
}

#[test]
fn the_same_over_tls() {
    let paper = TestAuthority::new();
    let (_server, port) = paper.server(1, &["--tls-auth-clients", "no"]);
    let config = paper.client_config();
    let mut session = ClientConnection::new(config, ServerName::try_from("localhost").unwrap()).unwrap();
    let mut socket = connect(port);
    session.complete_io(&mut socket).unwrap();
    session.writer().write_all("INCR n\r\n".repeat(1000).as_bytes()).unwrap();
    session.send_close_notify();
    while session.wants_write() {
        session.write_tls(&mut socket).unwrap();
    }
    let mut replies = String::new();
    // A connection that closes without a TLS close_notify would be an error.
    rustls::Stream::new(&mut session, &mut socket).read_to_string(&mut replies).unwrap();
    assert!(replies == counted(1000));
}

/// Together they are more than the receive buffers take, so replies fail while the kernel still has requests.
#[test]
fn pipelines_run_to_their_end_if_their_clients_close_without_reading() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--unixsocket", "{dir}/socket"]);
    let (path, mut client) = (server.folder.join("socket"), Client::connect(server.port));
    wait_until("it serves", || client.line("SET done 0") == Value::ok());
    let pipeline = format!("SET a {}\r\n", "x".repeat(1000)).repeat(100) + "INCR done\r\n";
    server.freeze();
    // Unlike TCP, a unix socket has delivered what was written.
    (0..100).for_each(|_| UnixStream::connect(&path).unwrap().write_all(pipeline.as_bytes()).unwrap());
    server.thaw();
    wait_until("all have run", || client.line("GET done").text() == "100");
}
