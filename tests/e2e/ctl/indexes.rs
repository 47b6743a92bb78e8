//! Index definitions reach all machines, and come from Redis.

use std::fs;
use std::path::{Path, PathBuf};

use kit::{Client, Process, Value, ringmaster, wait_until};

use super::{machine, text};
use crate::nodes::Implementation::{Ours, Valkey};
use crate::nodes::attach;
use crate::one_server::{Server, expect, next, send};

const PATIENT: [&str; 4] = ["--appendonly", "yes", "--cluster-node-timeout", "20000"];

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("regression/released/0.3.0/indexes").join(name)
}

fn definitions(port: u16) -> String {
    let line = |command: &Value| Vec::from_iter(command.items().iter().map(Value::text)).join(" ");
    match Client::connect(port).line("FT._LIST DEFINITIONS") {
        Value::Error(why) => why,
        list => Vec::from_iter(list.items().iter().map(line)).join(";"),
    }
}

fn all_get(machines: &[&Process], wanted: &str) {
    wait_until(wanted, || machines.iter().all(|machine| definitions(machine.port) == wanted));
}

/// Repeats each command while the server is not ready for it.
fn define(machine: &Process, lines: &str) {
    for line in lines.split(';') {
        wait_until(line, || Client::connect(machine.port).line(line) == Value::ok());
    }
}

#[test]
fn a_machine_that_joins_or_was_down_gets_all_changes_and_undoes_none() {
    let (mut old, mut new) =
        (machine(&[&PATIENT[..], &["--bootstrap", "yes"]].concat()), ringmaster(1, &PATIENT));
    let first = "FT.CREATE gone SCHEMA a TAG;FT.CREATE kept SCHEMA a TAG;FT.ALIASADD now gone";
    old.connect_when_ok();
    define(&old, first);
    define(&new, "FT.CREATE kept SCHEMA z TAG;FT.CREATE gone SCHEMA z TAG;FT.DROPINDEX gone");
    define(&new, &format!("CLUSTER MEET 127.0.0.1 {}", old.port));
    all_get(&[&old, &new], first);
    // It has no slots, so its flush drops nothing. Its reply to a change waits for its file.
    define(&new, "FLUSHALL;FT.ALIASADD other gone;CLUSTER SAVECONFIG");
    all_get(&[&old, &new], &format!("{first};FT.ALIASADD other gone"));
    new.kill();
    define(
        &old,
        "FT.ALIASUPDATE now kept;FT.DROPINDEX gone;FT.ALTER now SCHEMA ADD b TEXT;CLUSTER SAVECONFIG",
    );
    old.kill();
    new.restart(&[]).unwrap();
    let mut client = Client::connect(new.port);
    wait_until("it has loaded", || client.info("loading") == "0");
    let changes = [
        "FT.ALTER gone SCHEMA ADD c TAG",
        "FT.DROPINDEX kept",
        "FT.DROPINDEX now DD",
        "FT.ALIASUPDATE now gone",
        "MULTI;FT.CREATE more SCHEMA a TAG;EXEC",
    ];
    send(&mut client, &changes.join(";"));
    let replies = [(); 7].map(|()| next(&mut client)).join(";");
    assert_eq!(replies.matches("CLUSTERDOWN").count(), changes.len(), "{replies}");
    old.restart(&[]).unwrap();
    all_get(&[&old, &new], "FT.CREATE kept SCHEMA a TAG b TEXT;FT.ALIASADD now kept");
    let script = ["EVAL", "return redis.call('FT.ALIASDEL', 'now')", "0"];
    wait_until("a script is refused", || {
        client.call(&script).text().starts_with("ERR a script can change an index only")
    });
    define(&old, "FLUSHALL");
    all_get(&[&old, &new], "");

    new.kill();
    fs::copy(sample("indexes.ledger"), new.folder.join("indexes.ledger")).unwrap();
    new.restart(&[]).unwrap();
    all_get(&[&old, &new], "FT.CREATE saved SCHEMA t TEXT;FT.ALIASADD all saved");
}

#[test]
fn a_peer_without_the_password_neither_gets_nor_changes_an_index() {
    let (locked, stranger) = (ringmaster(1, &["--bootstrap", "yes"]), ringmaster(1, &[]));
    let owner = &mut locked.connect_when_ok();
    expect(owner, "CONFIG SET requirepass secret;AUTH secret;FT.CREATE own SCHEMA a TAG", "+OK");
    define(&stranger, &format!("FT.CREATE other SCHEMA a TAG;CLUSTER MEET 127.0.0.1 {}", locked.port));
    wait_until("it refuses", || locked.log().contains("Refused to share searches"));
    expect(owner, "FT._LIST", "*[own]");
    all_get(&[&stranger], "FT.CREATE other SCHEMA a TAG");
    define(&stranger, "CONFIG SET masterauth secret");
    all_get(&[&stranger], "FT.CREATE other SCHEMA a TAG;FT.CREATE own SCHEMA a TAG");
}

#[test]
fn a_valkey_replica_loses_no_write_beside_a_change_of_an_index() {
    let (ours, theirs) = (Ours.master(), Valkey.empty());
    define(&ours, "FT.CREATE i SCHEMA a TAG");
    attach(&theirs, &ours);
    let client = &mut ours.connect_when_ok();
    expect(client, "MULTI;FT.DROPINDEX i;SET k 1;EXEC", "*[+OK, +OK]");
    let replica = &mut Client::connect(theirs.port);
    expect(replica, "READONLY", "+OK");
    wait_until("it has the key", || replica.line("GET k").text() == "1");
}

#[test]
fn replicas_of_the_ingress_follow_transactions_that_change_indexes() {
    for cores in [1, 2] {
        let (master, ours, theirs) =
            (Server::start(cores, &[]), Server::start(1, &[]), kit::standalone_peer("VALKEY_SERVER", &[]));
        let mut replicas = [ours.client(), Client::connect(theirs.port)];
        for replica in &mut replicas {
            expect(replica, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
            wait_until("it is in sync", || replica.info("master_link_status") == "up");
        }
        let client = &mut master.client();
        let changes =
            "FT.CREATE old SCHEMA a TAG;FLUSHALL;FT.CREATE new SCHEMA a TAG;MSET a 1 b 1;SELECT 1;FLUSHDB";
        expect(client, &format!("MULTI;{changes};EXEC;SET c 1;SELECT 0"), "+OK");
        expect(client, "MULTI;FT.ALIASADD x new;FT.ALIASDEL x;EXEC;SET c 1", "+OK");
        for replica in &mut replicas {
            wait_until("it has all keys", || replica.line("EXISTS a b c") == Value::Integer(3));
        }
        expect(&mut replicas[0], "FT._LIST", "*[new]");
    }
}

/// `tests/stack/migrate.py` has had Redis Stack write the sample: a snapshot, and then commands.
#[test]
fn the_indexes_of_redis_come_with_its_files() {
    for cores in [1, 2] {
        let mut server = Server::start(cores, &["--appendonly", "yes"]);
        server.process.kill();
        fs::remove_dir_all(&server.process.folder).unwrap();
        kit::copy_folder(&sample("of-redis"), &server.process.folder.join("appendonlydir"));
        for _ in 0..2 {
            server.crash_and_restart(&[]);
            let client = &mut server.client();
            expect(client, "FT._LIST", "*[books, late, things]");
            expect(client, "FT.SEARCH {books}now @year>=3 DIALECT 2 LIMIT 0 0", "*[:7]");
            expect(client, "FT.SEARCH things @color:{red} LIMIT 0 0", "*[:10]");
            expect(client, "DBSIZE", ":20");
        }
    }
    let target = Server::start(1, &[]);
    let base = sample("of-redis/appendonly.aof.2.base.rdb");
    super::fails_with(target.process.port, &["restore", text(&base)], "shapes: ");
    expect(&mut target.client(), "FT.SEARCH {books}now Haus LIMIT 0 0", "*[:10]");
}

#[test]
fn a_document_of_redis_8_8_is_read_or_refused() {
    let server = Server::start(1, &[]);
    let mut client = server.client();
    let mut restore = |cbor: &[u8]| {
        let body = [b"\x07\x81E\xe2R8\xdf\x91,\x04\x05", &[cbor.len() as u8][..], cbor, b"\0\x0c\0"].concat();
        let shift = |crc: u64, _| crc >> 1 ^ ((crc & 1) * 0x95ac_9329_ac4b_c9b5);
        let crc = body.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift));
        let payload = [&body[..], &crc.to_le_bytes()].concat();
        (client.call(&[&b"RESTORE"[..], b"k", b"0", &payload, b"REPLACE"]) == Value::ok())
            .then(|| client.line("JSON.GET k").text())
    };
    let mixed =
        b"\xa2\x61a\x86\x19\x03\xe8\x38\x63\xf9\x3c\0\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a\xf5\xf6\x61\"\x80";
    assert_eq!(restore(mixed).unwrap(), r#"{"a":[1000,-100,1.0,1.1,true,null],"\"":[]}"#);
    let typed =
        b"\x84\xd8\x40\x41\xff\xd8\x4d\x44\xfe\xff\0\x01\xd8\x55\x44\0\0\xc0\x3f\xda\0\x01\0\0\x42\x20\xc0";
    assert_eq!(restore(typed).unwrap(), "[[255],[-2,256],[1.5],[-2.5]]");
    for bad in [&mixed[..9], b"\xa1\x01\x01", b"\xd8\x55\x41\0", b"\xf9\x7c\0", b"\x9b\xff\0\0\0\0\0\0\0"] {
        assert_eq!(restore(bad), None);
    }
}
