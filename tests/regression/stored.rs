//! Data that must survive saving, the append-only file and replication. `tests/model` searches for more such cases at
//! random.

use std::fs;

use kit::{Client, Process, Value, ringmaster, wait_until};

fn restart(server: &mut Process) -> Client {
    server.kill();
    server.restart(&[]).unwrap_or_else(|log| panic!("it does not start again: {log}"));
    server.connect_when_ok()
}

fn expired_fields(client: &mut Client) -> bool {
    !client.line("INFO stats").text().contains("expired_fields:0\r\n")
}

/// A small hash whose last field expiry is gone must be saved with the type that matches its encoding. Otherwise the
/// next start refuses the whole file.
#[test]
fn a_hash_whose_expiries_are_gone_is_saved() {
    let mut server = ringmaster(1, &["--bootstrap", "yes"]);
    let mut client = server.connect_when_ok();
    for line in [
        "HSET expired a 1 b 1",
        "HPEXPIRE expired 1 FIELDS 1 a",
        "HSET persisted b 1",
        "HEXPIRE persisted 100 FIELDS 1 b",
        "HPERSIST persisted FIELDS 1 b",
        "HSET set b 2",
        "HEXPIRE set 100 FIELDS 1 b",
        "HSET set b 1",
        "HSET deleted a 1 b 1",
        "HEXPIRE deleted 100 FIELDS 1 a",
        "HDEL deleted a",
    ] {
        assert!(!matches!(client.line(line), Value::Error(_)), "{line}");
    }
    wait_until("the field is gone", || expired_fields(&mut client));
    assert_eq!(client.line("SAVE").text(), "OK");
    let mut client = restart(&mut server);
    for key in ["expired", "persisted", "set", "deleted"] {
        assert_eq!(client.line(&format!("HGETALL {key}")).to_string(), "*[\"b\", \"1\"]", "{key}");
    }
}

/// If one field of a hash has expired and another has not, only the expired one may be written to the append-only file
/// as an HDEL. An HDEL without a field would make the next start refuse the file.
#[test]
fn the_end_of_a_field_is_told_once() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes"]);
    let mut client = server.connect_when_ok();
    client.line("HSET session user 1 token 1");
    client.line("HPEXPIRE session 1 FIELDS 1 token");
    wait_until("the field is gone", || expired_fields(&mut client));
    // Anything else that the same expiry cycle writes comes before this command in the file.
    client.line("SET after 1");
    let log = fs::read(server.folder.join("appendonlydir/appendonly.aof.1.incr.aof")).expect("the log");
    assert_eq!(String::from_utf8_lossy(&log).matches("HDEL").count(), 1);
    assert_eq!(restart(&mut server).line("HGETALL session").to_string(), "*[\"user\", \"1\"]");
}

/// If an HDEL also names an expired field, its propagated form must leave the key in place, so that later changes to
/// it, such as a TTL or a new name, are not lost on replicas and in the append-only file.
#[test]
fn a_deleted_field_leaves_the_key_with_those_that_expired() {
    let options = ["--bootstrap", "yes", "--appendonly", "yes", "--enable-debug-command", "yes"];
    let mut server = ringmaster(1, &options);
    let mut client = server.connect_when_ok();
    client.line("DEBUG SET-ACTIVE-EXPIRE 0");
    client.line("HSET h a 1 b 1");
    client.line("HPEXPIRE h 1 FIELDS 1 b");
    wait_until("the field is over", || client.line("HGET h b") == Value::Null);
    assert_eq!(client.line("HDEL h a b"), Value::Integer(1));
    assert_eq!(client.line("EXPIRE h 1000"), Value::Integer(1));
    client.line("HSET h c 1");
    let mut client = restart(&mut server);
    assert_eq!(client.line("HGETALL h").to_string(), "*[\"c\", \"1\"]");
    assert!(matches!(client.line("TTL h"), Value::Integer(900..=1000)));
}

#[test]
fn the_retention_of_a_stream_is_saved_even_if_it_is_the_default() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--stream-idmp-duration", "1"]);
    let lines = ["XADD s * f v", "XCFGSET s IDMP-DURATION 100", "SAVE"];
    server.connect_when_ok().lines(lines.map(String::from));
    let info = restart(&mut server).line("XINFO STREAM s").to_string();
    assert!(info.contains("\"idmp-duration\", :100,"), "{info}");
}

#[test]
fn a_group_keeps_its_place_in_a_stream_that_has_counted_to_its_limit() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes"]);
    let read = "XREADGROUP GROUP g c NOACK STREAMS s >";
    let limit = format!("XSETID s 1-0 ENTRIESADDED {}", i64::MAX);
    let lines = ["XADD s 1-0 f v", &limit, "XADD s 2-0 f v", "XGROUP CREATE s g 1-0", read];
    let mut client = server.connect_when_ok();
    let replies = lines.map(|line| client.line(line).to_string());
    assert!(replies[4].contains("2-0"), "{replies:?}");
    let again = restart(&mut server).line(read).to_string();
    assert!(!again.contains("2-0"), "{again}");
}

/// Two cores, and a client of their ingress that has saved them, and then written a key on each.
fn written_after_a_save(more: &[&str]) -> (Process, Client) {
    let ingress = kit::free_ports(1);
    let args =
        ["--bootstrap", "yes", "--enable-debug-command", "yes", "--ingress-port", &ingress.to_string()];
    let server =
        ringmaster(2, &[&args[..], &["--enable-protected-configs", "yes", "--save", ""], more].concat());
    let mut client = Client::connect_when_ok(ingress);
    client.lines(["SET c 1", "SAVE", "MSET a 1 b 1"].map(String::from));
    (server, client)
}

#[test]
fn a_reload_in_a_transaction_loads_nothing_if_its_save_fails() {
    let (server, mut client) = written_after_a_save(&[]);
    let manifest = server.folder.join(format!("{}/dump.rdb.manifest", server.port));
    fs::remove_file(&manifest).and_then(|()| fs::create_dir(&manifest)).unwrap();
    client.lines(["MULTI", "DEBUG RELOAD"].map(String::from));
    assert!(matches!(client.line("EXEC").items(), [Value::Error(_)]));
    assert_eq!(client.line("EXISTS a b c"), Value::Integer(3));
}

#[test]
fn debug_object_in_a_transaction_finds_the_keys_of_all_cores() {
    let (_server, mut client) = written_after_a_save(&[]);
    client.lines(["MULTI", "DEBUG OBJECT a", "DEBUG OBJECT b"].map(String::from));
    let reply = client.line("EXEC");
    assert!(reply.items().iter().all(|it| it.text().starts_with("Value at")), "{reply}");
}

#[test]
fn a_save_after_a_reload_of_the_aof_has_all_keys() {
    let (_server, mut client) = written_after_a_save(&["--appendonly", "yes"]);
    client.lines(["DEBUG LOADAOF", "MULTI", "DEBUG RELOAD", "EXEC"].map(String::from));
    assert_eq!(client.line("EXISTS a b c"), Value::Integer(3));
}

#[test]
fn a_directory_can_be_set_after_a_command_that_has_failed_to() {
    let (server, _) = written_after_a_save(&["--appendonly", "yes"]);
    let (new, taken) = (server.folder.join("new"), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    fs::create_dir(&new).unwrap();
    let (mut client, set) = (server.connect_when_ok(), format!("CONFIG SET dir {}", new.display()));
    let refusal = client.line(&format!("{set} loglevel nothing port {}", taken.local_addr().unwrap().port()));
    assert!(refusal.text().contains("Unable to listen"), "{refusal}");
    assert!(server.log().contains("in use"), "{}", server.log());
    assert_eq!(client.line(&set), Value::ok());
}

#[test]
fn an_aof_that_is_turned_on_with_a_new_directory_leaves_nothing_in_the_old_one() {
    let (mut server, mut client) = written_after_a_save(&[]);
    let new = server.folder.join("new");
    fs::create_dir(&new).unwrap();
    assert_eq!(client.line(&format!("CONFIG SET dir {} appendonly yes", new.display())), Value::ok());
    assert_eq!(client.line("INCR a"), Value::Integer(2));
    wait_until("the AOFs are complete", || client.line("WAITAOF 1 0 10").to_string() == "*[:1, :0]");
    assert!(!server.folder.join(format!("{}/unfinished", server.port)).exists());
    server.kill();
    server.restart(&["--dir", &new.display().to_string(), "--appendonly", "yes"]).unwrap();
    assert_eq!(Client::connect_when_ok(server.port + 1).line("GET a").text(), "2");
}

#[test]
fn the_save_of_a_sibling_has_what_debug_commands_have_left() {
    for lines in [&["DEBUG POPULATE 1"][..], &["SET b 1", "DEBUG RELOAD NOSAVE NOFLUSH"]] {
        let mut server = ringmaster(2, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
        server.connect_when_ok().lines(["SAVE"].iter().chain(lines).map(|line| line.to_string()));
        assert_eq!(Client::connect_when_ok(server.port + 1).line("SAVE"), Value::ok());
        assert_eq!(restart(&mut server).line("DBSIZE"), Value::Integer(1), "{lines:?}");
    }
}

#[test]
fn a_document_migrates_that_is_larger_than_any_request_may_be() {
    let limits = ["--appendonly", "yes", "--proto-max-bulk-len", "1mb", "--client-query-buffer-limit", "1mb"];
    let (server, mut client) = written_after_a_save(&limits);
    client.line("JSON.SET {b}document $ []");
    let element = format!("\"{}\"", "x".repeat(100_000));
    (0..30).for_each(|_| drop(client.call(&["JSON.ARRAPPEND", "{b}document", "$", &element])));
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", server.node_ids(2)[1]);
    assert_eq!(server.connect_when_ok().line(&migrate), Value::ok());
    let mut target = Client::connect(server.port + 1);
    wait_until("it has moved", || target.line("JSON.ARRLEN {b}document") == Value::Integer(30));
}

#[test]
fn a_master_does_not_report_a_migrating_slot_as_empty_that_its_successor_has() {
    let mut server = ringmaster(1, &[]);
    assert!(server.end());
    let ([me, successor, target], ports) = (["a", "b", "c"].map(|id| id.repeat(40)), kit::free_ports(2));
    let line = |id: &str, port: u16, shard: &str, rest: &str| {
        format!("{id} 127.0.0.1:{port}@{},,shard-id={shard} {rest}\n", port + 10_000)
    };
    let lines = [
        line(
            &me,
            server.port,
            &me,
            &format!("myself,master - 0 0 1 connected 0 [0->-{target}] [1->-{target}]"),
        ),
        line(&successor, ports, &me, "master - 0 0 2 connected 1-16383"),
        line(&target, ports + 1, &target, "master - 0 0 3 connected"),
    ];
    fs::write(server.folder.join("nodes.conf"), lines.concat() + "vars currentEpoch 3 lastVoteEpoch 0\n")
        .unwrap();
    server.restart(&[]).unwrap();
    let mut client = Client::connect(server.port);
    wait_until("it has loaded", || client.info("loading") == "0");
    let replies = [0, 1].map(|slot| client.line(&format!("CLUSTER GETKEYSINSLOT {slot} 10")).to_string());
    assert_eq!(replies, ["*[]", "-ERR I'm not the owner of hash slot 1"]);
}
