//! `backup`, `restore` and `export`.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kit::{
    Client, Contents, Process, Value, copy_folder, free_ports, ringmaster, standalone_peer, wait_until,
};

use super::{fails_with, succeeds, text, three_machines};
use crate::dataset;
use crate::one_server::expect;
use crate::reshard::{Writer, add, slots};

/// A server with all slots, and a client of its ingress.
pub(super) fn whole_server(cores: u16, more: &[&str]) -> (Process, Client) {
    let ingress = free_ports(1);
    let server =
        ringmaster(cores, &[&["--bootstrap", "yes", "--ingress-port", &ingress.to_string()], more].concat());
    (server.port..server.port + cores).for_each(|port| drop(Client::connect_when_ok(port)));
    (server, Client::connect(ingress))
}

/// A server with keys of all types, what it has, and its backup.
fn backed_up() -> (Process, Contents, PathBuf) {
    let (server, mut client) = whole_server(2, &[]);
    dataset::fill(&mut client);
    client.line("HEXPIRE hash:small 10000 FIELDS 1 f");
    client.lines((0..3000).map(|i| format!("SET kept:{i} {i} EX {}", 5000 + i)));
    client.call(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=lib\nredis.register_function('one', function() return 1 end)",
    ]);
    let folder = server.folder.join("backup");
    succeeds(server.port, &["backup", text(&folder)]);
    (server, Contents::read(&mut client), folder)
}

/// Checks that it has the keys of `before`. Those of a [`Writer`] are ignored.
#[track_caller]
fn check_has(client: &mut Client, before: &Contents) {
    let mut now = Contents::read(client);
    now.0.retain(|key, _| !key.starts_with(b"key:"));
    assert_eq!(now.difference(before).map(|(key, how)| format!("{}\n{how}", key.escape_ascii())), None);
    assert_eq!(client.line("FCALL one 0"), Value::Integer(1));
}

/// Moves some slots between two masters and back, until `stop` is set.
fn move_slots(masters: [u16; 2], stop: &AtomicBool) {
    let [mut from, mut to] = masters;
    let nodes = Client::connect(from).line("CLUSTER NODES").text();
    let own = nodes.lines().find(|line| line.contains("myself")).expect("it knows itself");
    let ranges = own.split(' ').skip(8).filter_map(|range| range.split_once('-'));
    let ranges = Vec::from_iter(ranges.map(|(first, last)| format!("{first} {last}")));
    // One slot stays, because a master that gives up all of them becomes a replica.
    let (first, last) = ranges[0].split_once(' ').expect("a range");
    let (first, last): (usize, usize) = (first.parse().expect("a slot"), last.parse().expect("a slot"));
    while !stop.load(Ordering::Relaxed) {
        let after = (slots(from) - (last - first), slots(to) + (last - first));
        let id = Client::connect(to).line("CLUSTER MYID").text();
        let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {} {last} NODE {id}", first + 1);
        wait_until("it begins", || Client::connect(from).line(&line) == Value::ok());
        wait_until("they have moved", || (slots(from), slots(to)) == after);
        (from, to) = (to, from);
    }
}

#[test]
fn a_backup_under_load_while_slots_move_goes_to_other_cores_and_to_redis() {
    let (server, before, first) = backed_up();
    let machines = three_machines();
    succeeds(machines[0].port, &["restore", text(&first)]);
    let master = |machine: &Process| (machine.port..).find(|port| slots(*port) > 0).expect("it has one");
    let (writer, stop) = (Writer::start(&machines[0]), AtomicBool::new(false));
    let backups = [1, 2, 3].map(|number| server.folder.join(format!("backup-{number}")));
    let results = std::thread::scope(|scope| {
        scope.spawn(|| move_slots([master(&machines[1]), master(&machines[2])], &stop));
        let results =
            backups.each_ref().map(|folder| super::ctl(machines[0].port, &["backup", text(folder)]));
        stop.store(true, Ordering::Relaxed);
        results
    });
    assert!(results.iter().all(|(code, _)| *code == 0), "{results:?}");
    writer.check();
    let (target, mut client) = whole_server(4, &[]);
    for backup in &backups {
        client.line("FLUSHALL");
        succeeds(target.port, &["restore", text(backup)]);
        check_has(&mut client, &before);
        assert_eq!(client.line("KEYS key:*").items().len(), 2000);
    }
    let file = server.folder.join("exported.rdb");
    succeeds(0, &["export", text(&backups[0]), text(&file)]);
    let redis =
        standalone_peer("REDIS8_SERVER", &["--dir", text(&server.folder), "--dbfilename", "exported.rdb"]);
    let mut redis = Client::connect(redis.port);
    // Each version describes a stream with other fields.
    assert_eq!(redis.line("XRANGE stream - +"), client.line("XRANGE stream - +"));
    let mut before = before;
    before.0.remove(&b"stream"[..]);
    redis.line("DEL stream");
    check_has(&mut redis, &before);
}

#[test]
fn a_damaged_backup_or_a_cluster_with_keys_is_refused_before_any_change() {
    let (server, before, backup) = backed_up();
    let (target, mut client) = whole_server(3, &[]);
    let flip = |path: &Path| {
        let mut bytes = fs::read(path).expect("it exists");
        bytes[100] ^= 1;
        fs::write(path, bytes)
    };
    type Damage = fn(&Path) -> std::io::Result<()>;
    let damages: [(&str, Damage, &str); 5] = [
        ("part-1.rdb", flip, "part-1.rdb is damaged"),
        ("backup.json", flip, "backup.json is damaged"),
        ("part-1.rdb", |path| fs::remove_file(path), "part-1.rdb is missing"),
        ("SHA256SUMS", |path| fs::remove_file(path), "SHA256SUMS is missing"),
        ("incomplete", |path| fs::write(path, ""), "was interrupted"),
    ];
    let copy = server.folder.join("copy");
    for (file, damage, cause) in damages {
        copy_folder(&backup, &copy);
        damage(&copy.join(file)).expect("a file of ours");
        fails_with(target.port, &["restore", text(&copy)], cause);
        fails_with(0, &["check", text(&copy)], cause);
        assert_eq!(client.line("DBSIZE"), Value::Integer(0));
    }
    succeeds(server.port, &["backup", text(&copy)]);
    fails_with(server.port, &["backup", text(&copy)], "is not empty");
    client.line("SET kept:1 newer");
    fails_with(target.port, &["restore", text(&copy)], "The cluster has 1 key");
    succeeds(target.port, &["restore", text(&copy), "--merge"]);
    assert_eq!(client.line("GET kept:1").text(), "newer");
    assert_eq!(client.line("DBSIZE"), Value::Integer(before.0.len() as i64));
}

#[test]
fn a_restore_that_has_failed_goes_on() {
    let (_server, before, backup) = backed_up();
    let (target, mut client) = whole_server(2, &[]);
    client.line("ACL SETUSER default resetkeys ~ringmaster-ctl:* ~kept:*");
    fails_with(target.port, &["restore", text(&backup)], "The restore is incomplete");
    assert_ne!(client.line("DBSIZE"), Value::Integer(0));
    let partial = target.folder.join("partial");
    for command in ["backup", "check"] {
        fails_with(target.port, &[command, text(&partial)], "a restore that had not ended");
    }
    client.line("ACL SETUSER default allkeys");
    succeeds(target.port, &["restore", text(&backup)]);
    check_has(&mut client, &before);
}

#[test]
fn a_restore_outlasts_the_timeout_of_idle_clients() {
    let (_server, before, backup) = backed_up();
    let target = ringmaster(2, &["--bootstrap", "yes", "--timeout", "1"]);
    // The tool waits for one core, and has nothing to say to the other.
    for port in [target.port, target.port + 1] {
        assert_eq!(Client::connect_when_ok(port).line("CLIENT PAUSE 3000 WRITE"), Value::ok());
    }
    let said = succeeds(target.port, &["restore", text(&backup)]);
    assert!(said.contains(&format!("restored {} keys", before.0.len())), "{said}");
}

#[test]
fn a_restore_outlives_a_kill_without_an_aof() {
    let (_server, before, backup) = backed_up();
    let (mut target, _) = whole_server(2, &["--save", "3600 1"]);
    succeeds(target.port, &["restore", text(&backup)]);
    target.kill();
    target.restart(&[]).expect("it starts");
    let keys = [0, 1].map(|core| Client::connect_when_ok(target.port + core));
    let count = |mut client: Client| {
        wait_until("it has loaded", || client.info("loading") == "0");
        client.line("KEYS *").items().len()
    };
    assert_eq!(keys.map(count).iter().sum::<usize>(), before.0.len());
    let (volatile, _) = whole_server(1, &["--save", ""]);
    assert!(succeeds(volatile.port, &["restore", text(&backup)]).contains("a restart loses its keys"));
}

#[test]
fn a_backup_of_format_1_is_restored() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("regression/released/0.2.0/backup");
    let (target, mut client) = whole_server(3, &[]);
    succeeds(target.port, &["restore", text(&sample)]);
    let lines = ["DBSIZE", "GET a", "HGET b field", "EXPIRETIME c", "FCALL one 0"];
    assert_eq!(
        lines.map(|line| client.line(line).to_string()),
        [":3", "\"1\"", "\"2\"", ":4102444800", ":1"]
    );
}

#[test]
fn all_databases_are_restored_or_the_restore_is_refused() {
    let (server, mut client) = whole_server(2, &[]);
    client.lines(["SET a first", "SELECT 5", "SET a sixth"].map(String::from));
    let backup = server.folder.join("backup");
    succeeds(server.port, &["backup", text(&backup)]);
    let (small, _) = whole_server(1, &["--databases", "2"]);
    fails_with(small.port, &["restore", text(&backup)], "has keys in database 5");
    let (target, mut client) = whole_server(3, &[]);
    succeeds(target.port, &["restore", text(&backup)]);
    assert_eq!(["GET a", "SELECT 5", "GET a"].map(|line| client.line(line).text()), ["first", "OK", "sixth"]);
}

/// Asks as a backup and `redis-cli --rdb` do. Returns the connection, at the first byte of the snapshot, and the mark of its end.
fn ask_for_snapshot(port: u16) -> (BufReader<TcpStream>, String) {
    let mut reader = BufReader::new(TcpStream::connect(("127.0.0.1", port)).expect("it listens"));
    reader.get_ref().set_read_timeout(Some(Duration::from_secs(30))).expect("a socket");
    let mut line = String::new();
    for (request, reply) in [("REPLCONF capa eof rdb-only 1\r\n", "+OK"), ("SYNC\r\n", "$EOF:")] {
        reader.get_mut().write_all(request.as_bytes()).expect("it is open");
        wait_until(reply, || {
            line.clear();
            assert!(reader.read_line(&mut line).is_ok_and(|len| len > 0), "no {reply}");
            line.starts_with(reply)
        });
    }
    (reader, line["$EOF:".len()..].trim_end().to_owned())
}

#[test]
fn a_snapshot_for_a_client_is_whole_or_cancelled_if_a_slot_leaves_meanwhile() {
    let (server, mut client) = whole_server(2, &["--rdbcompression", "no"]);
    let other = ringmaster(1, &[]);
    add(&server, other.port, &server);
    // More than the buffers of a socket hold.
    client.lines((0..400).map(|i| format!("SETRANGE {{b}}{i} 100000 x")));
    let (mut reader, end_mark) = ask_for_snapshot(server.port);
    let migrate = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", other.node_ids(1)[0]);
    assert_eq!(Client::connect(server.port).line(&migrate), Value::ok());
    wait_until("the slot has left", || slots(server.port) == 8191);
    let mut snapshot = Vec::new();
    // A reset is as good as an end.
    assert!(!reader.read_to_end(&mut snapshot).is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    assert!(
        !snapshot.ends_with(end_mark.as_bytes()) || snapshot.len() > 40_000_000,
        "it seems whole, with {} bytes",
        snapshot.len()
    );
}

#[test]
fn the_writes_during_a_backup_do_not_count_as_its_output() {
    let limit = ["--client-output-buffer-limit", "replica 4mb 0 0", "--repl-backlog-size", "1mb"];
    let (server, mut client) = whole_server(2, &[&["--rdbcompression", "no"], &limit[..]].concat());
    client.lines((0..400).map(|i| format!("SETRANGE {{b}}{i} 100000 x")));
    let (mut reader, end_mark) = ask_for_snapshot(server.port);
    let value = "x".repeat(100_000);
    client.lines((0..100).map(|_| format!("SET {{b}} {value}")));
    let mut snapshot = Vec::new();
    reader.read_to_end(&mut snapshot).unwrap_or_else(|error| panic!("{error}: {}", server.log()));
    assert!(snapshot.ends_with(end_mark.as_bytes()), "it ends after {} bytes", snapshot.len());
}

#[test]
fn a_backup_has_documents_and_indexes() {
    let ((server, mut client), (other, mut reader)) = (whole_server(2, &[]), whole_server(3, &[]));
    expect(
        &mut client,
        "FT.CREATE i ON JSON SCHEMA $[0] AS n NUMERIC;FT.ALIASADD j i;JSON.MSET a $ [1] b $ [2]",
        "+OK",
    );
    let folder = server.folder.join("backup");
    succeeds(server.port, &["backup", text(&folder)]);
    succeeds(other.port, &["restore", text(&folder)]);
    expect(&mut reader, "FT.SEARCH j * SORTBY n DESC RETURN 1 $", "*[:2, b, *[$, [2]], a, *[$, [1]]]");
}

#[test]
fn the_indexes_of_a_backup_with_several_databases_are_restored_into_a_cluster() {
    let (server, mut client) = whole_server(1, &[]);
    expect(&mut client, "FT.CREATE i SCHEMA n NUMERIC;SELECT 1;SET a 1", "+OK");
    let folder = server.folder.join("backup");
    succeeds(server.port, &["backup", text(&folder)]);
    // With nine, the mark of the restore is not on the first.
    let cluster = ringmaster(9, &["--bootstrap", "yes", "--cluster-databases", "2"]);
    succeeds(cluster.port, &["restore", text(&folder)]);
    assert_eq!(cluster.connect_when_ok().line("FT._LIST").items().len(), 1);
}
