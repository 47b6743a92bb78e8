//! With `ingress-standalone`, the Unix socket is a listener of the ingress.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use super::*;

/// The replies to `lines` on a new connection, separated by spaces.
fn ask(process: &Process, lines: &str) -> String {
    let mut socket = UnixStream::connect(process.folder.join("socket")).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    socket.write_all(format!("{lines};QUIT;").replace(';', "\r\n").as_bytes()).unwrap();
    let mut replies = String::new();
    socket.read_to_string(&mut replies).unwrap();
    replies.trim_end().replace("\r\n", " ")
}

#[test]
fn the_unix_socket_serves_all_keys_with_all_cores_even_without_an_ingress_port() {
    let args = ["--bootstrap", "yes", "--ingress-standalone", "yes", "--unixsocket", "{dir}/socket"];
    let process = ringmaster(3, &args);
    wait_until("it has loaded", || ask(&process, "DBSIZE") == ":0 +OK");
    let mut cores = BTreeSet::new();
    wait_until("each core has had a connection", || {
        let lines = "SELECT 1;INCR a;MSET b 1 c 1;DBSIZE;FLUSHALL;DBSIZE";
        assert_eq!(ask(&process, lines), "+OK :1 +OK :3 +OK :0 +OK");
        let info = ask(&process, "CLIENT ID;CLIENT INFO");
        assert!(info.contains("/socket:0 ") && info.contains("flags=U"), "{info}");
        cores.insert(info[1..].split(' ').next().unwrap().parse::<u64>().unwrap() % 3);
        cores.len() == 3
    });
}

#[test]
fn a_stalled_core_gets_no_connection_of_the_unix_socket() {
    let server = Server::start(2, &["--ingress-standalone", "yes", "--unixsocket", "{dir}/socket"]);
    let mut checker = server.client_on(0);
    let (before, _stalled) = (health::forwarded(&server), server.stall(1, "1000"));
    wait_until("a health check asks the stalled core", || {
        send(&mut checker, "PING");
        health::forwarded(&server) > before
    });
    (0..4).for_each(|n| assert_eq!(ask(&server.process, "INCR b"), format!(":{} +OK", n + 1)));
}

#[test]
fn the_unix_socket_belongs_to_the_first_core_unless_the_server_is_standalone() {
    let server = Server::start(2, &["--unixsocket", "{dir}/socket"]);
    assert!(ask(&server.process, "INCR a").starts_with("-MOVED"));
    expect(&mut server.client(), "CONFIG SET ingress-standalone yes", "+OK");
    assert_eq!(ask(&server.process, "INCR a"), ":1 +OK");
}
