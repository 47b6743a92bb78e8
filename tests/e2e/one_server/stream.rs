//! The commands that the ingress sends to its replicas.

use std::io::{BufRead, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::*;

/// A reader of the stream of SYNC.
pub(super) struct Stream(Client);

impl Stream {
    pub(super) fn open(server: &Server) -> Stream {
        expect(&mut server.client(), "CONFIG SET repl-ping-replica-period 3600", "+OK");
        let mut link = Client::connect(server.ingress);
        link.send(b"SYNC\r\n");
        let header = link.input().lines().map(Result::unwrap).find(|line| !line.is_empty());
        let len = header.expect("a snapshot")[1..].parse().unwrap();
        link.input().read_exact(&mut vec![0; len]).unwrap();
        Stream(link)
    }

    pub(super) fn command(&mut self) -> String {
        let command = self.0.read().expect("the stream goes on");
        Vec::from_iter(command.items().iter().map(|word| word.text().to_lowercase())).join(" ")
    }

    /// The commands so far, separated by `;`.
    fn take(&mut self, client: &mut Client) -> String {
        expect(client, "PUBLISH end end", ":");
        let commands = std::iter::repeat_with(|| self.command()).filter(|command| command != "ping");
        Vec::from_iter(commands.take_while(|command| command != "publish end end")).join(";")
    }
}

#[test]
fn the_stream_is_that_of_one_server() {
    let server = Server::start(3, &[]);
    let (mut stream, client) = (Stream::open(&server), &mut server.client_on(1));
    for (requests, wanted) in [
        ("SET a 1", "select 0;set a 1"),
        ("MULTI;INCR a;SET b 1;INCR a;EXEC", "multi;incr a;set b 1;incr a;exec"),
        ("MULTI;DEL a;FLUSHALL;SET a 2;SET b 2;EXEC", "multi;del a;flushall;set a 2;set b 2;exec"),
        ("SWAPDB 0 1;SELECT 1;DEL b;SELECT 0;SET b 1", "swapdb 0 1;select 1;del b;select 0;set b 1"),
        ("FUNCTION FLUSH", "function flush"),
        ("RENAME b a", "rename b a"),
        (
            "MULTI;DEL a;SADD a x;SUNIONSTORE b a;SMOVE b a x;EXEC",
            "multi;del a;sadd a x;sunionstore b a;smove b a x;exec",
        ),
        (
            "RPUSH c x;BLMOVE c d LEFT RIGHT 0;BRPOPLPUSH d c 1",
            "rpush c x;lmove c d left right;rpoplpush d c",
        ),
        ("MULTI;SET a 1;PUBLISH c m;SET b 1;EXEC", "multi;set a 1;publish c m;set b 1;exec"),
    ] {
        expect(client, requests, "");
        assert_eq!(stream.take(client), wanted, "{requests}");
    }
    let script = "redis.call('SET', 'b', 3) redis.call('PUBLISH', 'c', 'm') redis.call('SET', 'a', 3)";
    client.call(&["EVAL", script, "0"]);
    assert_eq!(stream.take(client), "multi;set b 3;publish c m;set a 3;exec");
}

#[test]
fn an_expired_key_is_deleted_before_a_command_on_several_cores_passes_over_it() {
    let server = Server::start(3, &[]);
    let (mut stream, client) = (Stream::open(&server), &mut server.client_on(1));
    (0..3).for_each(|core| expect(&mut server.core(core), "DEBUG SET-ACTIVE-EXPIRE 0", "+OK"));
    for (db, request, wanted) in [
        (0, "COPY a b", "multi;del b;copy a b;exec"),
        (0, "RENAMENX a b", "multi;del b;renamenx a b;exec"),
        (0, "BITOP OR c a b", "multi;del b;bitop or c a b;exec"),
        (1, "COPY a b DB 1", "multi;del b;select 0;copy a b db 1;exec"),
    ] {
        expect(
            client,
            &format!("SELECT {db};SET b old PX 1;SELECT 0;SET a new;SET {{b}}later 1 PX 1"),
            "+OK",
        );
        wait_until("the keys expire", || client.line("EXISTS {b}later").to_string() == ":0");
        stream.take(client);
        expect(client, request, ":");
        let found = stream.take(client).replace("unlink", "del").replace("select 1;", "");
        assert_eq!(found, wanted);
    }
}

#[test]
fn a_pop_follows_the_swap_that_has_brought_its_key() {
    let server = Server::start(3, &[]);
    let (mut stream, client) = (Stream::open(&server), &mut server.client_on(0));
    let mut waiter = server.client_on(1);
    send(&mut waiter, "BLPOP c 0");
    wait_until("it waits", || client.info("blocked_clients") == "1");
    expect(client, "SELECT 1;RPUSH c job;SELECT 0;SET a 0", "+OK");
    stream.take(client);
    expect(client, "MULTI;INCR a;SWAPDB 0 1;EXEC", "*[:1, +OK]");
    assert_eq!(stream.take(client), "multi;incr a;swapdb 0 1;exec;lpop c");
}

#[test]
fn a_slot_that_moves_between_cores_is_no_change() {
    // With an AOF the keys are copied.
    for appendonly in ["no", "yes"] {
        let server = Server::start(2, &["--appendonly", appendonly]);
        let (mut stream, client) = (Stream::open(&server), &mut server.client());
        expect(client, "SET a 1", "+OK");
        server.move_slot("a", 1, 0);
        expect(client, "INCR a", ":2");
        let (slot, ids) = (base::key_slot(b"a"), server.process.node_ids(2));
        expect(&mut server.core(1), &format!("CLUSTER SETSLOT {slot} IMPORTING {}", ids[0]), "+OK");
        let port = server.process.port + 1;
        expect(
            &mut server.core(0),
            &format!("CLUSTER SETSLOT {slot} MIGRATING {};MIGRATE 127.0.0.1 {port} a 0 9000", ids[1]),
            "+OK",
        );
        expect(client, "INCR a", ":3");
        assert_eq!(stream.take(client), "select 0;set a 1;incr a;incr a");
    }
}

#[test]
fn a_core_takes_no_more_writes_while_many_wait_for_the_share_of_a_slow_one() {
    let server = Server::start(2, &[]);
    let (_stream, mut slow) = (Stream::open(&server), server.client_on(1));
    assert_eq!(slow.call(&["MSET", "{b}1", &"x".repeat(10_000), "{b}2", &"y".repeat(10_000)]), Value::ok());
    let mut writer = TcpStream::connect(("127.0.0.1", server.process.port + 1)).unwrap();
    // Far longer than the test lasts.
    send(&mut slow, &format!("MULTI;SET b 1;{}SET a 1;EXEC", "LCS {b}1 {b}2 LEN;".repeat(2000)));
    writer.write_all(b"CLIENT REPLY OFF\r\n").unwrap();
    writer.set_write_timeout(Some(Duration::from_secs(1))).unwrap();
    let write = kit::encode(&["SET", "a", &"x".repeat(1 << 20)]);
    assert!((0..512).any(|_| writer.write_all(&write).is_err()));
}
