//! Data written by released versions must load completely. `released/` has a folder for each version, with data folders
//! as its servers left them. In 0.1.0, `one-core-*` and `two-cores` contain the data of [`fill`]. These files must never be
//! changed.

mod v0_2_0;

use std::path::{Path, PathBuf};
use std::{fs, io};

use kit::{Client, Contents, Process, Value, ask, free_ports, ringmaster, ringmaster_with_file, wait_until};

/// The first client ports in the sample data.
const FIRST_PORTS: [u16; 4] = [12_950, 13_450, 13_460, 13_560];
/// A time in the year 2100, unix seconds.
const FAR: &str = "4102444800";

fn sample_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("regression/released").join(name)
}

/// Replaces a folder by a copy of another. Ports of the sample in file names and contents are replaced by `ports`.
fn copy(from: &Path, to: &Path, ports: &[u16]) -> io::Result<()> {
    let pairs = FIRST_PORTS.iter().flat_map(|first| (*first..).zip(ports));
    let pairs = pairs.flat_map(|(old, new)| [(old, *new), (old + 10_000, new + 10_000)]);
    let renumber = |text: &str| {
        let marked = pairs
            .clone()
            .fold(text.to_owned(), |text, (old, _)| text.replace(&old.to_string(), &format!("<{old}>")));
        pairs.clone().fold(marked, |text, (old, new)| text.replace(&format!("<{old}>"), &new.to_string()))
    };
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let target = to.join(renumber(&name));
        if entry.path().is_dir() {
            copy(&entry.path(), &target, ports)?;
        } else if name.ends_with(".conf") {
            fs::write(target, renumber(&fs::read_to_string(entry.path())?))?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Restarts `server`, which must have the same number of cores, with a copy of a released data folder and its
/// configuration file.
fn open(mut server: Process, sample: &str, options: &[&str]) -> Process {
    server.kill();
    let ports = [0, 1, 2].map(|core| server.port + core);
    open_among(&ports, server, sample, options)
}

/// Likewise for a server that has ended, in a cluster whose nodes have these `ports`.
fn open_among(ports: &[u16], mut server: Process, sample: &str, options: &[&str]) -> Process {
    let from = sample_path(sample);
    let config = server.folder.join("redis.conf");
    fs::remove_dir_all(&server.folder).expect("the folder is the test's own");
    copy(&from, &server.folder, ports).unwrap_or_else(|e| panic!("{}: {e}", from.display()));
    if from.join("node.conf").exists() {
        fs::rename(server.folder.join("node.conf"), config).expect("it was copied");
    }
    server.restart(options).unwrap_or_else(|log| panic!("{sample} does not open: {log}"));
    server
}

/// The commands that created the samples, except for the string `big`, which has random content.
fn fill(client: &mut Client) {
    let mut commands: Vec<Vec<String>> = Vec::new();
    let mut add = |head: &[&str], items: &mut dyn Iterator<Item = String>| {
        commands.push(head.iter().map(|word| (*word).to_owned()).chain(items).collect());
    };
    for i in 0..300 {
        add(&["SET", &format!("s:{i}"), &format!("v{i}").repeat(1 + i % 40)], &mut [].into_iter());
    }
    for i in 0..20 {
        let numbers = || (0..=i).map(|n: usize| n.to_string());
        let members = || (0..=i).map(|n| format!("m{n}"));
        add(&["RPUSH", &format!("list:{i}")], &mut numbers());
        add(&["SADD", &format!("ints:{i}")], &mut numbers());
        add(&["SADD", &format!("set:{i}")], &mut members());
        add(&["HSET", &format!("hash:{i}")], &mut (0..=i).flat_map(|n| [format!("f{n}"), format!("v{n}")]));
        let scored = (0..=i).flat_map(|n| [(n as f64 * 1.5).to_string(), format!("m{n}")]);
        add(&["ZADD", &format!("zset:{i}")], &mut { scored });
    }
    add(&["RPUSH", "biglist"], &mut (0..5000).map(|n| format!("element {n}")));
    add(&["SADD", "bigset"], &mut (0..2000).map(|n| format!("member {n}")));
    add(&["SADD", "bigints"], &mut (0..2000).map(|n| (n * 7).to_string()));
    add(&["HSET", "bighash"], &mut (0..2000).flat_map(|n| [format!("field {n}"), format!("value {n}")]));
    let scored = (0..2000).flat_map(|n| [(f64::from(n) / 3.0).to_string(), format!("member {n}")]);
    add(&["ZADD", "bigzset"], &mut { scored });
    for n in 0..200 {
        add(
            &["XADD", "stream", &format!("{}-0", n + 1), "a", &n.to_string(), "b", "text"],
            &mut [].into_iter(),
        );
    }
    add(&["PFADD", "hll"], &mut (0..3000).map(|n| n.to_string()));
    add(&["HSET", "ttlbig"], &mut (0..600).flat_map(|n| [format!("f{n}"), n.to_string()]));
    let expire = format!("HEXPIREAT ttlbig {FAR} FIELDS 2 f1 f2");
    for line in [
        "SET int 12345",
        &format!("SET ttl x EXAT {FAR}"),
        "XGROUP CREATE stream g 0",
        "XREADGROUP GROUP g c1 COUNT 10 STREAMS stream >",
        "XACK stream g 3-0",
        "XDEL stream 7-0",
        "GEOADD geo 13.36 38.11 Palermo 15.08 37.5 Catania",
        "SETBIT bits 100000 1",
        "HSET ttlhash a 1 b 2",
        &format!("HEXPIREAT ttlhash {FAR} FIELDS 1 a"),
        &expire,
    ] {
        add(&line.split(' ').collect::<Vec<_>>(), &mut [].into_iter());
    }
    let commands: Vec<Vec<Vec<u8>>> =
        commands.into_iter().map(|words| words.into_iter().map(String::into_bytes).collect()).collect();
    for (words, reply) in commands.iter().zip(ask(client, &commands)) {
        assert!(!matches!(reply, Value::Error(_)), "{}: {reply}", words[0].escape_ascii());
    }
}

/// Checks that the cores from `port` on together have the data of `fill`.
fn holds_what_was_filled(port: u16, cores: u16) {
    let fresh = ringmaster(1, &["--bootstrap", "yes", "--save", ""]);
    let mut client = Client::connect_when_ok(fresh.port);
    fill(&mut client);
    let mut expected = Contents::read(&mut client);
    let mut found = Contents::default();
    (0..cores).for_each(|core| found.0.extend(Contents::read(&mut Client::connect_when_ok(port + core)).0));
    assert_eq!(found.0.remove(&b"big"[..]).map(|big| big.kind), Some("string".to_owned()));
    // Delivery times of stream entries differ.
    assert_eq!(found.0.remove(&b"stream"[..]).map(|stream| stream.kind), Some("stream".to_owned()));
    expected.0.remove(&b"stream"[..]);
    found.0.remove(&b"after"[..]);
    assert_eq!(found.difference(&expected).map(|(_, told)| told), None);
    let owner = (0..cores).map(|core| Client::connect_when_ok(port + core));
    let mut owner =
        owner.filter_map(|mut client| (client.line("EXISTS stream") == Value::Integer(1)).then_some(client));
    let mut owner = owner.next().expect("the stream is somewhere");
    for question in ["XRANGE stream - +", "XPENDING stream g", "XINFO STREAM stream"] {
        assert_eq!(owner.line(question), client.line(question), "{question}");
    }
}

#[test]
fn a_file_of_one_core() {
    let server = open(ringmaster_with_file(1, "bootstrap yes"), "0.1.0/one-core-rdb", &[]);
    holds_what_was_filled(server.port, 1);
    let mut client = Client::connect_when_ok(server.port);
    assert!(client.line("ACL USERS").to_string().contains("app"), "the users are there, too");
    assert_eq!(client.line("CONFIG GET maxmemory").to_string(), "*[\"maxmemory\", \"524288000\"]");
}

#[test]
fn a_log_of_one_core() {
    let server = open(ringmaster_with_file(1, "bootstrap yes"), "0.1.0/one-core-aof", &[]);
    holds_what_was_filled(server.port, 1);
}

#[test]
fn logs_of_two_cores() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.1.0/two-cores", &["--appendonly", "yes"]);
    holds_what_was_filled(server.port, 2);
    let after = [0, 1].map(|core| Client::connect_when_ok(server.port + core).line("GET after").text());
    assert!(after.contains(&"rewrite".to_owned()), "{after:?}");
}

/// Its log and its snapshots have the same keys, functions and idempotent producers.
#[test]
fn databases_of_two_cores() {
    for appendonly in ["yes", "no"] {
        let ingress = free_ports(1);
        let options = ["--appendonly", appendonly, "--ingress-port", &ingress.to_string()];
        let server = open(ringmaster(2, &["--bootstrap", "yes"]), "bdd3810/two-cores-databases", &options);
        for core in 0..2 {
            wait_until("the core has loaded", || {
                Client::connect_when_ok(server.port + core).line("PING").text() == "PONG"
            });
        }
        let mut client = Client::connect_when_ok(ingress);
        for (line, reply) in [
            ("DBSIZE", ":131"),
            ("MGET a b", r#"*["70", "30"]"#),
            ("HPEXPIRETIME ttlhash FIELDS 3 a b c", "*[:4102444800000, :-1, :4102444801000]"),
            ("FCALL first 1 int", r#""12345""#),
            ("FCALL second 0", ":2"),
            ("XADD orders IDMP till late * by till", r#""4102444800000-5""#),
            ("SELECT 1", "+OK"),
            ("DBSIZE", ":29"),
            ("SELECT 15", "+OK"),
            ("DBSIZE", ":19"),
            ("LRANGE b 0 -1", r#"*["x"]"#),
        ] {
            assert_eq!(client.line(line).to_string(), reply, "{line} with appendonly {appendonly}");
        }
    }
}

/// A crash after the slot of `b` had gone to the second core and only the first had saved: the key is in a replaced file.
#[test]
fn a_slot_in_a_replaced_file() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.2.0/moved-slot", &[]);
    for (core, key) in [(0, "c"), (1, "a"), (1, "b")] {
        let mut client = Client::connect_when_ok(server.port + core);
        wait_until("the core has loaded", || client.line("PING").text() == "PONG");
        assert_eq!(client.call(&["GET", key]).text(), "saved", "{key}");
    }
}

/// `nodes.conf` with in-sync sets. The second core is the replica of the first.
#[test]
fn in_sync_sets() {
    let server = open(ringmaster(2, &[]), "0.2.0/in-sync", &["--synchronous-replication", "yes"]);
    wait_until("the master serves", || Client::connect(server.port).line("GET a").text() == "saved");
    let sets =
        fs::read_to_string(server.folder.join(format!("{}/nodes.conf", server.port))).expect("it is there");
    assert!(sets.contains("inSyncSets 638d7f0478822b26f051fa79d3e4e45973ec17ed:1:"), "{sets}");
}

/// A kill during an LMOVE from `a` to `b` of which only the first core had written its share. The RDB files are of a save
/// after which the slot of `c` has moved.
#[test]
fn files_that_refer_to_each_other() {
    for appendonly in ["yes", "no"] {
        let server =
            open(ringmaster(2, &["--bootstrap", "yes"]), "0.2.0/one-commit", &["--appendonly", appendonly]);
        for (core, line, reply) in [(1, "LLEN a", ":1"), (0, "LLEN b", ":0"), (1, "GET c", r#""saved""#)] {
            let mut client = Client::connect_when_ok(server.port + core);
            wait_until("the core has loaded", || client.line("PING").text() == "PONG");
            assert_eq!(client.line(line).to_string(), reply, "{line} with appendonly {appendonly}");
        }
    }
}

/// A JSON document, and the definition of an index with its alias.
#[test]
fn documents_and_indexes() {
    let server = open(ringmaster(1, &["--bootstrap", "yes"]), "0.2.0/search", &[]);
    let mut client = Client::connect_when_ok(server.port);
    let found = client.line("FT.SEARCH all word RETURN 1 n").to_string();
    assert_eq!(found, r#"*[:1, "doc:1", *["n", "1.5"]]"#);
    // What Redis Stack 7.4 replies to DUMP.
    let payload = b"\x07\x81E\xe2R8\xdf\x91,\x03\x05\x16{\x22a\x22:[1,2.5,\x22x\x22,null]}\x00\x0c\x00\x1a\x0f\xb5\x01\x005\xa3\xf9";
    assert_eq!(client.call(&[&b"RESTORE"[..], b"k", b"0", payload]), Value::ok());
    assert_eq!(client.line("JSON.GET k").text(), r#"{"a":[1,2.5,"x",null]}"#);
}

/// Sample with a wrong type: a small hash without remaining field expiries, saved as one with field expiries.
#[test]
fn a_hash_whose_fields_had_an_expiry() {
    let server = open(ringmaster(1, &["--bootstrap", "yes"]), "0.1.0/mislabelled-hash", &[]);
    let mut client = Client::connect_when_ok(server.port);
    assert_eq!(client.line("GET other").text(), "kept");
    assert_eq!(client.line("HMGET h a b").to_string(), "*[\"1\", \"1\"]");
    assert_eq!(client.line("DBSIZE"), Value::Integer(2));
}

/// Sample with HDEL commands that have no field, written when one field of a hash had expired and another had not.
#[test]
fn a_log_with_deletions_of_nothing() {
    let mut server = ringmaster(1, &["--bootstrap", "yes", "--appendonly", "yes"]);
    let mut client = Client::connect_when_ok(server.port);
    client.line("HSET session user 1 token 1");
    server.kill();
    let log = server.folder.join("appendonlydir/appendonly.aof.1.incr.aof");
    let mut bytes = fs::read(&log).expect("the log");
    bytes.extend(kit::encode(&["HDEL", "session"]).repeat(64));
    bytes.extend(kit::encode(&["HDEL", "session", "token"]));
    fs::write(&log, bytes).expect("the folder is the test's own");
    server.restart(&[]).expect("it starts");
    assert_eq!(
        Client::connect_when_ok(server.port).line("HGETALL session").to_string(),
        "*[\"user\", \"1\"]"
    );
    assert_eq!(server.log().matches("Skipping HDEL").count(), 1, "{}", server.log());
}

/// Checksums and numbered transactions. The server was killed after a rewrite and a restart. The last MSET is only in the
/// file of the first core, and must not be applied.
#[test]
fn logs_with_checksums() {
    let ingress = free_ports(1);
    let server = ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]);
    let server = open(server, "0.3.0/torn-log", &["--appendonly", "yes"]);
    (0..2).for_each(|core| drop(Client::connect_when_ok(server.port + core)));
    assert_eq!(Client::connect(ingress).line("MGET a b c d").to_string(), r#"*["3", "3", "base", "3"]"#);
}

/// A kill while the AOF was turned on again. Only the first core has its new AOF, in which `b` is `new`.
#[test]
fn unfinished_aofs() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/unfinished", &["--appendonly", "yes"]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        assert_eq!(Client::connect_when_ok(server.port + core).line(line).text(), "old");
    }
}

#[test]
fn base_files_that_name_their_cores() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/bases", &["--appendonly", "yes"]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        assert_eq!(Client::connect_when_ok(server.port + core).line(line).text(), "base");
    }
}

#[test]
fn base_files_of_commands_with_a_checksum() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/commands", &["--appendonly", "yes"]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        assert_eq!(Client::connect_when_ok(server.port + core).line(line).text(), "commands");
    }
}

#[test]
fn base_files_of_commands_that_name_their_core() {
    let server =
        open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/named-commands", &["--appendonly", "yes"]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        assert_eq!(Client::connect_when_ok(server.port + core).line(line).text(), "named");
    }
}

#[test]
fn logs_with_numbered_writes() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/numbers", &["--appendonly", "yes"]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        assert_eq!(Client::connect_when_ok(server.port + core).line(line).text(), "4");
    }
}

fn assert_snapshots_load(sample: &str) {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), sample, &[]);
    for (core, line) in [(0, "GET b"), (1, "GET a")] {
        let mut client = Client::connect_when_ok(server.port + core);
        assert_eq!(client.line(line).text(), "saved");
    }
}

#[test]
fn snapshots_with_a_config_epoch() {
    assert_snapshots_load("0.3.0/epochs");
}

#[test]
fn snapshots_whose_manifest_says_that_the_aof_was_on() {
    assert_snapshots_load("0.3.0/saved-with-aof");
}

/// A replica of the process that was killed. Only the second core has logged the last write.
#[test]
fn logs_with_a_replication_offset() {
    let server = open(ringmaster(2, &["--bootstrap", "yes"]), "0.3.0/offsets", &["--appendonly", "yes"]);
    let line = "end at offset 174 of the replication ID b4ade93e";
    wait_until("it finds the offset", || server.log().contains(line));
}

#[test]
fn the_only_member_of_a_group() {
    for (sample, id) in [
        ("0.3.0/group", "20e3068c"),
        ("0.3.0/group-position", "5920b935"),
        ("0.3.0/group-removed", "42252f34"),
    ] {
        let server = open(ringmaster(1, &["--ingress-port", &free_ports(1).to_string()]), sample, &[]);
        let mut client = Client::connect(server.port);
        wait_until("it serves", || client.line("GET a").text() == "1");
        assert!(client.info("group_myid").starts_with(id));
    }
}
