//! A disk that takes writes, loses them, and says so at the fsync. `/dev/null` behaves like that.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::symlink;

use kit::{Process, encode, wait_until};

use crate::dataset::server;

/// The server soon replaces a linked file by itself, and then notices the fault. A test tries again if it comes too late.
fn server_with_a_bad_file(policy: &str) -> Option<Process> {
    let mut server = server(&["--appendonly", "yes", "--appendfsync", policy, "--save", ""]);
    assert!(server.end());
    let file = server.folder.join("appendonlydir/appendonly.aof.1.incr.aof");
    fs::remove_file(&file).unwrap();
    symlink("/dev/null", file).unwrap();
    server.restart(&[]).ok().map(|()| server)
}

#[test]
fn nothing_is_confirmed_between_a_failed_fsync_and_a_rewrite() {
    let attempt = |_| {
        let server = server_with_a_bad_file("no")?;
        let in_the_way = server.folder.join("appendonlydir/appendonly.aof.2.base.rdb");
        fs::create_dir(&in_the_way).ok()?;
        let mut client = server.connect_when_ok();
        (client.line("INCR n").to_string() == ":1").then_some((server, client, in_the_way))
    };
    let (mut server, mut client, in_the_way) = (0..20).find_map(attempt).expect("a write is accepted");
    assert_eq!(client.line("CONFIG SET appendfsync everysec").text(), "OK");
    wait_until("a rewrite has failed", || client.info("aof_last_bgrewrite_status") == "err");
    assert_eq!(client.line("WAITAOF 1 0 1200").to_string(), "*[:0, :0]");
    assert!(client.line("INCR n").text().starts_with("MISCONF Errors writing to the AOF file"));
    assert_eq!(client.info("aof_last_write_status"), "err");
    assert!(client.line("SHUTDOWN").text().starts_with("ERR Errors trying to SHUTDOWN"));
    fs::remove_dir(&in_the_way).unwrap();
    assert_eq!(client.line("WAITAOF 1 0 0").to_string(), "*[:1, :0]");
    assert_eq!(client.line("INCR n").to_string(), ":2");
    assert_eq!(client.line("WAITAOF 1 0 0").to_string(), "*[:1, :0]");
    server.kill();
    server.restart(&[]).unwrap();
    assert_eq!(server.connect_when_ok().line("GET n").text(), "2");
}

#[test]
fn under_always_a_failed_fsync_ends_the_server_without_a_reply() {
    // BGREWRITEAOF makes an fsync of its own.
    for next in ["PING", "BGREWRITEAOF"] {
        let attempt = |_| {
            let server = server_with_a_bad_file("always")?;
            let mut stream = TcpStream::connect(("127.0.0.1", server.port)).ok()?;
            stream.write_all(&[encode(&["INCR", "n"]), encode(&[next])].concat()).ok()?;
            let mut first = [0];
            let is_closed = stream.read_exact(&mut first).is_err();
            assert_ne!(&first, b":", "the write is acknowledged");
            is_closed.then_some(server)
        };
        let server = (0..20).find_map(attempt).expect("a write gets no reply");
        assert!(server.log().contains("Can't persist AOF for fsync error"));
    }
}
