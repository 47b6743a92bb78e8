//! RDB files: saved data is there after a restart, files can be exchanged with Redis and Valkey in both directions, and
//! damaged files are refused.

use std::fs;
use std::path::PathBuf;

use kit::{Client, Process, Value, answers, ringmaster, run, standalone_peer, wait_until};

use crate::dataset::{digest, fill, server};

const LIBRARY: &str = "#!lua name=kept\nredis.register_function('f', function() return 7 end)";

fn dump(process: &Process) -> PathBuf {
    process.folder.join("dump.rdb")
}

fn is_true_dump(process: &Process) -> bool {
    run("redis-check-rdb", &[dump(process).to_str().unwrap()]).status.success()
}

#[test]
fn what_was_saved_is_there_after_a_crash_and_what_was_ended_too() {
    let mut server = server(&[]);
    let mut client = server.connect_when_ok();
    fill(&mut client);
    client.call(&["FUNCTION", "LOAD", LIBRARY]);
    let saved = digest(&mut client);
    assert_eq!(client.line("SAVE").text(), "OK");
    assert!(is_true_dump(&server), "redis-check-rdb accepts the file");
    client.line("SET unsaved 1");
    server.kill();
    server.restart(&[]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(digest(&mut client), saved);
    assert_eq!(client.line("FCALL f 0"), Value::Integer(7));
    let keys: u64 = client.info("rdb_last_load_keys_loaded").parse().unwrap();
    assert_eq!(client.line("DBSIZE"), Value::Integer(keys as i64));
    // With save points, a clean shutdown saves the data. SHUTDOWN NOSAVE does not.
    client.line("SET ended 1");
    assert!(server.end(), "{}", server.log());
    assert!(server.log().contains("Saving the final RDB snapshot before exiting."));
    server.restart(&[]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(client.line("GET ended").text(), "1");
    client.line("SET dropped 1");
    client.send(b"SHUTDOWN NOSAVE\r\n");
    wait_until("it has ended", || !answers(server.port));
    server.kill();
    server.restart(&["--save", ""]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(client.line("EXISTS ended"), Value::Integer(1));
    assert_eq!(client.line("EXISTS dropped"), Value::Integer(0));
    client.line("SET forced 1");
    client.send(b"SHUTDOWN SAVE\r\n");
    wait_until("it has ended", || !answers(server.port));
    server.kill();
    server.restart(&[]).unwrap();
    assert_eq!(server.connect_when_ok().line("EXISTS forced"), Value::Integer(1));
}

#[test]
fn each_core_loads_its_own_file() {
    let mut server = ringmaster(3, &["--bootstrap", "yes"]);
    let names: Vec<String> = (0..300).map(|i| format!("key:{i}")).collect();
    let ports: Vec<u16> = (0..3).map(|i| server.port + i).collect();
    let sizes = |ports: &[u16]| -> Vec<Value> {
        ports.iter().map(|port| Client::connect(*port).line("DBSIZE")).collect()
    };
    for port in &ports {
        let mut client = Client::connect(*port);
        wait_until("the cluster serves", || client.line("CLUSTER INFO").text().contains("cluster_state:ok"));
        names.iter().for_each(|name| drop(client.line(&format!("SET {name} {name}"))));
    }
    let before = sizes(&ports);
    assert!(server.end(), "{}", server.log());
    for port in &ports {
        assert!(server.folder.join(port.to_string()).join("dump.rdb").exists());
    }
    server.restart(&[]).unwrap();
    ports.iter().for_each(|port| wait_until("the core has loaded", || answers(*port)));
    assert_eq!(sizes(&ports), before);
}

#[test]
fn real_servers_load_our_file_and_we_theirs() {
    for peer in ["REDIS_SERVER", "VALKEY_SERVER"] {
        let mut ours = server(&[]);
        let mut client = ours.connect_when_ok();
        fill(&mut client);
        let written = digest(&mut client);
        assert!(ours.end());
        let mut theirs = standalone_peer(peer, &[]);
        theirs.end();
        fs::copy(dump(&ours), dump(&theirs)).unwrap();
        theirs.restart(&[]).unwrap();
        let mut client = Client::connect(theirs.port);
        assert_eq!(digest(&mut client), written, "{peer} loads ours");
        client.line("FLUSHALL");
        fill(&mut client);
        let written = digest(&mut client);
        assert_eq!(client.line("SAVE").text(), "OK");
        theirs.kill();
        fs::copy(dump(&theirs), dump(&ours)).unwrap();
        ours.restart(&[]).unwrap();
        assert_eq!(digest(&mut ours.connect_when_ok()), written, "we load what {peer} wrote");
    }
}

#[test]
fn a_damaged_file_is_refused_with_the_place() {
    let mut server = server(&[]);
    let mut client = server.connect_when_ok();
    fill(&mut client);
    assert!(server.end());
    let good = fs::read(dump(&server)).unwrap();
    let mut refused = |content: &[u8]| {
        fs::write(dump(&server), content).unwrap();
        let log = server.restart(&[]).unwrap_err();
        let lines: Vec<&str> =
            log.lines().filter(|line| line.contains("Fatal error loading the DB")).collect();
        assert_eq!(lines.len(), 1, "{log}");
        lines[0].to_owned()
    };
    let cut = refused(&good[..good.len() / 2]);
    assert!(cut.contains("Short read") && cut.contains("offset"), "{cut}");
    let mut changed = good.clone();
    let middle = changed.len() - 4;
    changed[middle] ^= 1;
    assert!(refused(&changed).contains("CRC error"));
    assert!(refused(b"something else").contains("Wrong signature"));
    // The first byte after the header is neither a known opcode nor a known type.
    let mut changed = good.clone();
    changed[9] = 200;
    let unknown = refused(&changed);
    assert!(unknown.contains("offset 9") || unknown.contains("offset 10"), "{unknown}");
}

#[test]
fn keys_whose_time_is_over_are_not_loaded() {
    let mut server = server(&[]);
    let mut client = server.connect_when_ok();
    client.line("DEBUG SET-ACTIVE-EXPIRE 0");
    client.line("SET soon v PX 1");
    client.line("SET late v EX 1000");
    // Do not access the key, because that would delete it.
    assert!(server.end());
    server.restart(&[]).unwrap();
    let mut client = server.connect_when_ok();
    assert_eq!(client.line("DBSIZE"), Value::Integer(1));
    assert_eq!(client.info("rdb_last_load_keys_expired"), "1");
}

#[test]
fn reloaded_by_debug() {
    let server = server(&[]);
    let mut client = server.connect_when_ok();
    fill(&mut client);
    let before = digest(&mut client);
    assert_eq!(client.line("DEBUG RELOAD").text(), "OK");
    assert_eq!(digest(&mut client), before);
    client.line("SET added 1");
    assert!(client.line("DEBUG RELOAD NOSAVE NOFLUSH").text().contains("check server logs"));
    assert_eq!(client.line("DEBUG RELOAD NOSAVE NOFLUSH MERGE").text(), "OK");
    assert_eq!(client.line("GET added").text(), "1");
    assert_eq!(client.line("DEBUG RELOAD NOSAVE").text(), "OK");
    assert_eq!(digest(&mut client), before);
    assert!(client.line("DEBUG RELOAD SOMEHOW").text().contains("only supports"));
}

#[test]
fn an_end_that_cannot_save_does_not_come() {
    let server = server(&["--dbfilename", "dump.rdb"]);
    let mut client = server.connect_when_ok();
    client.line("SET k v");
    // A folder in place of the file makes saving fail.
    fs::create_dir(dump(&server)).unwrap();
    assert_eq!(client.line("SHUTDOWN").text(), "ERR Errors trying to SHUTDOWN. Check logs.");
    assert_eq!(client.line("SET more v").text(), "OK");
    assert_eq!(client.line("SHUTDOWN ABORT").text(), "ERR No shutdown in progress.");
    client.send(b"SHUTDOWN FORCE\r\n");
    wait_until("it has ended", || !answers(server.port));
}

#[test]
fn each_element_counts_toward_the_save_points() {
    let (ours, theirs) = (server(&["--save", ""]), standalone_peer("VALKEY_SERVER", &["--save", ""]));
    let mut clients = [ours.connect_when_ok(), Client::connect(theirs.port)];
    let lines = "RPUSH l 1 2 3 4 5 6 7 8 9 9;LPUSHX l 0 0;SORT l STORE {l}s;LPOP l 2;LMPOP 1 l LEFT COUNT 2;LREM l 0 9;LTRIM l 0 1;\
        SADD s a b c d e f g a;SREM s a b z;SPOP s 2;SPOP s 9;PFADD p a b c;PFADD p a d e;BITFIELD b SET u8 0 1 SET u8 8 1;\
        ZADD z 1 a 2 b 3 c 4 d 5 e 6 f;ZADD z 1 a 7 b 8 g;ZREM z a b;ZPOPMIN z 2;ZREMRANGEBYRANK z 0 1;GEOADD g 1 1 a 2 2 b;\
        HSET h a 1 b 2 c 3 d 4;HEXPIRE h 900 FIELDS 2 a b;HPERSIST h FIELDS 3 a b c;HDEL h a b z;HSETEX h EX 900 FIELDS 2 e 1 f 1;\
        HGETDEL h FIELDS 2 c d;XADD x 1 f v;XADD x 2 f v;XADD x 3 f v;XADD x 4 f v;XDEL x 1 2;XTRIM x MAXLEN 0";
    for line in lines.split(';') {
        let [ours, theirs] = clients.each_mut().map(|client| {
            assert!(!client.line(line).to_string().starts_with('-'), "{line}");
            client.info("rdb_changes_since_last_save")
        });
        assert_eq!(ours, theirs, "{line}");
    }
}
