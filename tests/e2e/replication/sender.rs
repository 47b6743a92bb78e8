//! The replication thread, which serves the replicas of a whole process.

use kit::{Client, Value, free_ports, wait_until};

use super::process::follow;
use crate::one_server::{Server, expect, send};
use crate::tls::TestAuthority;

/// A key of each of three cores.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// A master of three cores whose stream has begun, and its replica.
pub fn pair() -> (Server, Server) {
    let (master, replica) = (Server::start(3, &[]), Server::start(1, &[]));
    follow(&replica, master.ingress);
    (master, replica)
}

/// Makes `client` a replica of the process, which reads nothing. `more` is sent with its PSYNC.
fn idle_replica(master: &Server, mut client: Client, more: &str) -> Client {
    let info = master.client().line("INFO replication").text();
    let field = |name| info.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let offset = field("master_repl_offset:").parse::<u64>().unwrap() + 1;
    client.send(format!("PSYNC {} {offset}\r\n{more}", field("master_replid:")).as_bytes());
    // A bad request in `more` can close the connection before that reply is sent.
    assert!(client.read().map_or(!more.is_empty(), |reply| reply.text().starts_with("CONTINUE")));
    client
}

/// A field of CLIENT LIST for the first replica of a master of three cores.
pub fn replica_field(client: &mut Client, name: &str) -> u64 {
    let line = client.line("CLIENT LIST TYPE replica").text();
    line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('=')).unwrap().parse().unwrap()
}

/// The core that has accepted that replica.
pub fn core_of_replica(client: &mut Client) -> u16 {
    ((replica_field(client, "id") - 1) % 3) as u16
}

/// Reads the stream up to its end, which may only have the periodic PING.
fn await_end(mut replica: Client, cause: &str) {
    while let Some(read) = replica.read() {
        assert_eq!(read.to_string().replace('"', "").to_uppercase(), "*[PING]", "{cause}");
    }
}

#[test]
fn writes_reach_a_replica_and_are_confirmed_while_the_core_that_has_accepted_it_is_busy() {
    let paper = TestAuthority::new();
    let [own, key, ca] = ["own.crt", "own.key", "ca.crt"].map(|name| paper.path(name));
    let files = ["--tls-cert-file", &own, "--tls-key-file", &key, "--tls-ca-cert-file", &ca];
    let start = |cores, more: &[&str]| Server::start(cores, &[&files, more].concat());
    for has_tls in ["no", "yes"] {
        let port = free_ports(1);
        let master = start(3, &["--ingress-tls-port", &port.to_string()]);
        let replica = start(1, &["--tls-replication", has_tls]);
        follow(&replica, if has_tls == "yes" { port } else { master.ingress });
        let (mut admin, mut copy) = (master.client(), replica.client());
        expect(&mut admin, "SET first 1;WAIT 1 0", ":1");
        let busy = core_of_replica(&mut admin);
        let others = [1, 2].map(|step| (busy + step) % 3);
        let mut writers = others.map(|core| (master.client_on(core), KEYS[usize::from(core)]));
        let (_slow, large) = (master.stall(busy, "1000"), format!("{{{}}}large", writers[0].1));
        // It takes more than one send.
        assert_eq!(writers[0].0.call(&["SET", &large, &"v".repeat(20 << 20)]), Value::ok());
        for (writer, key) in &mut writers {
            (1..=200).for_each(|count| expect(writer, &format!("INCR {key}"), &format!(":{count}")));
            expect(writer, "WAIT 1 0", ":1");
            expect(&mut copy, &format!("GET {key}"), "200");
        }
    }
}

#[test]
fn wait_and_publish_do_not_need_a_busy_core_that_has_no_part_in_them() {
    let (master, _replica) = pair();
    let (mut writer, mut listener) = (master.client_on(0), master.client_on(1));
    expect(&mut writer, "SET b 0;WAIT 1 0", ":1");
    expect(&mut listener, "PSUBSCRIBE other:*;PSUBSCRIBE n*:old;PSUBSCRIBE *:new", "*[");
    let _slow = master.stall(1, "1000");
    expect(&mut writer, "SET b 1;WAIT 1 0", ":1");
    expect(&mut writer, "MULTI;INCR b;PUBLISH news 1;EXEC", "*[:2, :0]");
}

#[test]
fn a_replica_that_does_not_read_delays_neither_writes_nor_other_replicas() {
    let (master, replica) = pair();
    let (_idle, mut writer) = (idle_replica(&master, master.client_on(1), ""), master.client_on(0));
    assert_eq!(writer.call(&["SET", "b", &"v".repeat(20 << 20)]), Value::ok());
    expect(&mut writer, "WAIT 1 0", ":1");
    let _slow = master.stall(1, "1000");
    (1..=500).for_each(|count| expect(&mut writer, "INCR a", &format!(":{count}")));
    wait_until("the replica has all", || replica.client().line("GET a").text() == "500");
}

#[test]
fn such_a_replica_is_closed_at_its_limit_although_its_core_is_idle() {
    let (master, _replica) = pair();
    expect(&mut master.core(1), "DEBUG PAUSE-CRON 1", "+OK");
    let (_idle, mut writer) = (idle_replica(&master, master.client_on(1), ""), master.client_on(0));
    let limits = "CONFIG SET repl-backlog-size 1mb client-output-buffer-limit \"replica 4mb 0 0\"";
    expect(&mut writer, limits, "+OK");
    wait_until("it is closed", || {
        assert_eq!(writer.call(&["SET", "b", &"v".repeat(1 << 20)]), Value::ok());
        expect(&mut writer, "WAIT 1 0", ":1");
        master.process.log().contains("output buffer limits")
    });
    wait_until("the other stays", || writer.info("connected_slaves") == "1");
}

#[test]
fn nor_does_a_limit_wait_for_a_core_that_is_busy() {
    for limit in ["4mb 0 0", "0 4mb 0"] {
        let (master, _replica) = pair();
        let (_idle, mut writer) = (idle_replica(&master, master.client_on(1), ""), master.client_on(0));
        let limits =
            format!("CONFIG SET repl-backlog-size 1mb client-output-buffer-limit \"replica {limit}\"");
        expect(&mut writer, &limits, "+OK");
        let _slow = master.stall(1, "1000");
        // The socket buffers take some of it.
        for _ in 0..64 {
            assert_eq!(writer.call(&["SET", "b", &"v".repeat(1 << 20)]), Value::ok());
            expect(&mut writer, "WAIT 1 0", ":1");
        }
        assert_eq!(master.process.log().matches("output buffer limits").count(), 1, "{limit}");
        assert_eq!(master.core(0).info("client_output_buffer_limit_disconnections"), "1");
        let held: u64 = master.core(0).info_number("mem_total_replication_buffers");
        assert!(held < 8 << 20, "{limit}: {held}");
    }
}

#[test]
fn the_time_above_the_soft_limit_runs_out_without_a_further_write() {
    let (master, _replica) = pair();
    let (_idle, mut writer) = (idle_replica(&master, master.client_on(1), ""), master.client_on(0));
    let limits = "repl-ping-replica-period 1000 client-output-buffer-limit \"replica 0 4mb 3\"";
    expect(&mut writer, &format!("CONFIG SET repl-backlog-size 1mb {limits}"), "+OK");
    let _slow = master.stall(1, "1000");
    assert_eq!(writer.call(&["SET", "b", &"v".repeat(32 << 20)]), Value::ok());
    wait_until("it is closed", || master.process.log().contains("output buffer limits"));
}

#[test]
fn a_silent_replica_times_out_while_its_core_is_busy() {
    let (master, _replica) = pair();
    let (mut silent, mut writer) = (idle_replica(&master, master.client_on(1), ""), master.client_on(0));
    expect(&mut writer, "PUBLISH news 1", ":0");
    while !silent.read().unwrap().to_string().contains("news") {}
    expect(&mut writer, "CONFIG SET repl-timeout 3", "+OK");
    let _slow = master.stall(1, "1000");
    wait_until("it times out", || master.process.log().contains("timedout replica (streaming sync)"));
    await_end(silent, "it has timed out");
}

#[test]
fn a_replica_does_not_time_out_for_a_stall_of_its_master() {
    let (master, replica) = (Server::start(1, &[]), Server::start(1, &[]));
    follow(&replica, master.ingress);
    let mut client = master.client();
    expect(&mut client, "SET a 1;WAIT 1 0;CONFIG SET repl-timeout 3;DEBUG SLEEP 4", "+OK");
    expect(&mut client, "SET a 2;WAIT 1 0", ":1");
    assert!(!master.process.log().contains("timedout"));
}

#[test]
fn nor_does_it_while_its_snapshot_waits_for_a_busy_core() {
    let master = Server::start(3, &["--repl-timeout", "1", "--rdb-key-save-delay", "100000"]);
    let (mut client, mut replica) = (master.client_on(0), master.client_on(0));
    (0..1000).for_each(|number| expect(&mut client, &format!("SET {{{}}}{number} 1", KEYS[1]), "+OK"));
    expect(&mut replica, "REPLCONF capa eof", "+OK");
    expect(&mut replica, "PSYNC ? -1", "+FULLRESYNC");
    expect(&mut master.core(1), "DEBUG SLEEP 4", "+OK");
    expect(&mut client, "CONFIG SET rdb-key-save-delay 0", "+OK");
    wait_until("the snapshot is sent", || {
        let log = master.process.log();
        assert!(!log.contains("timedout"));
        log.contains("Waiting for REPLCONF ACK")
    });
}

#[test]
fn a_replica_that_sends_a_long_request_is_closed_with_that_reason() {
    let (master, _replica) = pair();
    let requests = ["*2\r\n$8\r\nREPLCONF\r\n$99999999\r\n", "*99999999\r\n"];
    for (count, start) in (1..).zip(requests) {
        let mut replica = idle_replica(&master, master.client_on(1), "");
        expect(&mut master.client(), "PUBLISH news 1", ":0");
        while !replica.read().unwrap().to_string().contains("news") {}
        replica.send(format!("{start}{}", "$1\r\nx\r\n".repeat(3000)).as_bytes());
        wait_until(start, || master.process.log().matches("request is too long").count() == count);
    }
}

#[test]
fn the_output_of_a_replica_includes_the_stream_that_it_has_not_read() {
    let master = Server::start(3, &[]);
    let (mut replica, mut client) = (master.client(), master.client());
    replica.send(b"SYNC\r\n");
    wait_until("it is online", || client.line("INFO replication").text().contains("state=online"));
    assert_eq!(client.call(&["SET", "b", &"v".repeat(64 << 20)]), Value::ok());
    for field in ["omem", "tot-mem"] {
        wait_until(field, || (32 << 20..65 << 20).contains(&replica_field(&mut client, field)));
    }
}

#[test]
fn no_reply_becomes_part_of_the_stream() {
    let (master, _replica) = pair();
    let requests =
        ["PING", "GET a", "NOPE", "REPLCONF nope 1", "REPLCONF listening-port 1\r\nSELECT 0", "*x"];
    for request in requests.map(|request| format!("{request}\r\n")) {
        // A core still answers a protocol error, before it closes the connection.
        if !request.starts_with('*') {
            await_end(idle_replica(&master, master.client_on(1), &request), &request);
        }
        let mut replica = idle_replica(&master, master.client_on(1), "");
        // Once it has got a part of the stream, the thread has its connection.
        expect(&mut master.client(), "PUBLISH news 1", ":0");
        while !replica.read().unwrap().to_string().contains("news") {}
        replica.send(request.as_bytes());
        await_end(replica, &request);
    }
    let mut subscriber = master.client_on(1);
    expect(&mut subscriber, "HELLO 3;SUBSCRIBE __keyspace@0__:a", "");
    let mut subscriber = idle_replica(&master, subscriber, "");
    expect(&mut master.client(), "CONFIG SET notify-keyspace-events KA;SET b 1", "+OK");
    while !subscriber.read().unwrap().to_string().contains("SET") {}
    expect(&mut master.client(), "SET a 1", "+OK");
    while let Some(read) = subscriber.read() {
        assert!(!read.to_string().contains("keyspace"), "{read}");
    }
}

#[test]
fn an_acknowledgement_may_begin_before_the_thread_has_the_connection() {
    let (master, _replica) = pair();
    let (mut writer, torn) = (master.client_on(0), "*3\r\n$8\r\nREPLCONF\r\n$3\r\nAC");
    let mut replica = idle_replica(&master, master.client_on(1), torn);
    send(&mut writer, "SET b 1;WAIT 2 0");
    while !replica.read().unwrap().to_string().contains("GETACK") {}
    replica.send(b"K\r\n$5\r\n99999\r\n");
    assert_eq!([writer.read(), writer.read()], [Some(Value::ok()), Some(Value::Integer(2))]);
}

#[test]
fn the_statistics_include_the_work_of_the_thread() {
    let (master, _replica) = pair();
    let mut client = master.client();
    expect(&mut client, "SET first 1;WAIT 1 0;CONFIG RESETSTAT", "+OK");
    let [sent, received] = ["tot-net-out", "tot-net-in"].map(|name| replica_field(&mut client, name));
    assert_eq!(client.call(&["SET", "a", &"v".repeat(1 << 20)]), Value::ok());
    expect(&mut client, "WAIT 1 0", ":1");
    let about_the_value = (1 << 20)..(1 << 20) + 1000;
    assert!(about_the_value.contains(&client.info_number::<u64>("total_net_repl_output_bytes")));
    assert!(about_the_value.contains(&(replica_field(&mut client, "tot-net-out") - sent)));
    assert!(replica_field(&mut client, "tot-net-in") > received);
    assert!(client.line("INFO commandstats").text().contains("cmdstat_replconf:calls="));
}

#[test]
fn a_replica_is_closed_when_its_user_may_no_longer_acknowledge() {
    let (master, _replica) = pair();
    let (mut admin, mut client) = (master.client(), master.client_on(1));
    expect(&mut client, "ACL SETUSER copier on >word +psync +replconf;AUTH copier word", "+OK");
    let mut replica = idle_replica(&master, client, "");
    expect(&mut admin, "ACL SETUSER copier -replconf;PUBLISH news 1", ":0");
    while !replica.read().unwrap().to_string().contains("news") {}
    send(&mut replica, "REPLCONF ACK 1");
    await_end(replica, "the permission is revoked");
}
