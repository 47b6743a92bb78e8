//! The append-only file: acknowledged writes survive a crash, files can be exchanged with Redis and Valkey in both
//! directions, and damaged files are refused or repaired as in Redis.

use std::fs;
use std::path::PathBuf;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kit::{Client, Process, Value, copy_folder, encode, ringmaster, run, standalone_peer, wait_until};

use crate::dataset::{digest, fill, server};
use crate::one_server::{Server, expect, next, send};

pub const ALWAYS: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// The file that is being appended to.
fn growing(process: &Process) -> PathBuf {
    let manifest = fs::read_to_string(process.aof_folder().join("appendonly.aof.manifest")).unwrap();
    let last = manifest.lines().last().unwrap().split(' ').nth(1).unwrap().to_owned();
    process.aof_folder().join(last)
}

/// Replaces the append-only files of a stopped server by a single incremental file with this content.
fn put_log(process: &Process, content: &[u8]) {
    let _ = fs::remove_dir_all(process.aof_folder());
    fs::create_dir_all(process.aof_folder()).unwrap();
    fs::write(process.aof_folder().join("appendonly.aof.1.incr.aof"), content).unwrap();
    put_manifest(process, "file appendonly.aof.1.incr.aof seq 1 type i\n");
}

fn put_manifest(process: &Process, text: &str) {
    fs::create_dir_all(process.aof_folder()).unwrap();
    fs::write(process.aof_folder().join("appendonly.aof.manifest"), text).unwrap();
}

pub fn command(line: &str) -> Vec<u8> {
    encode(&line.split(' ').collect::<Vec<_>>())
}

fn commands(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| command(line)).collect()
}

#[test]
fn every_type_is_there_after_a_crash() {
    for policy in ["always", "everysec", "no"] {
        let mut server = server(&["--appendonly", "yes", "--appendfsync", policy]);
        let mut client = server.connect_when_ok();
        fill(&mut client);
        let before = digest(&mut client);
        server.kill();
        server.restart(&[]).unwrap();
        let mut client = server.connect_when_ok();
        assert_eq!(digest(&mut client), before, "appendfsync {policy}");
        client.line("SET more 1");
        assert!(server.end(), "{}", server.log());
        assert!(server.log().contains("Calling fsync() on the AOF file."));
        server.restart(&["--cores", "1"]).unwrap();
        assert_eq!(server.connect_when_ok().line("GET more").text(), "1");
    }
}

#[test]
fn each_core_has_its_own_log() {
    let mut server =
        ringmaster(3, &["--bootstrap", "yes", "--appendonly", "yes", "--enable-debug-command", "yes"]);
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let set_all = |port: u16| {
        let done = names.iter().filter(|name| {
            let reply = Client::connect(port).line(&format!("SET {name} {name}"));
            reply == Value::ok()
        });
        done.count()
    };
    let ports: Vec<u16> = (0..3).map(|i| server.port + i).collect();
    assert_eq!(ports.iter().map(|port| set_all(*port)).sum::<usize>(), names.len());
    server.kill();
    server.restart(&[]).unwrap();
    let kept = |port: &u16| {
        wait_until("the core has loaded", || kit::answers(*port));
        match Client::connect(*port).line("DBSIZE") {
            Value::Integer(size) => size as usize,
            other => panic!("{other}"),
        }
    };
    assert_eq!(ports.iter().map(kept).sum::<usize>(), names.len());
    for port in ports {
        let log = server.folder.join(port.to_string()).join("appendonlydir/appendonly.aof.1.incr.aof");
        assert!(log.exists(), "{}", log.display());
    }
}

/// Runs clients that write increasing numbers, each to its own key, until the server is killed. Returns the last
/// acknowledged number of each.
fn write_until_killed(port: u16, clients: usize, ready: &Barrier, stop: &AtomicBool) -> Vec<u64> {
    std::thread::scope(|scope| {
        let writers: Vec<_> =
            (0..clients).map(|i| scope.spawn(move || write_numbers(port, i, ready, stop))).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    })
}

fn write_numbers(port: u16, client: usize, ready: &Barrier, stop: &AtomicBool) -> u64 {
    let (mut connection, mut acknowledged) = (Client::connect(port), 0);
    ready.wait();
    while !stop.load(Ordering::Relaxed) {
        // Some clients send single writes, some pipelines, and some transactions.
        let (first, count) = (acknowledged + 1, [1, 1, 8, 30][client % 4]);
        let mut request = Vec::new();
        for number in first..first + count {
            let set = command(&format!("SET key:{client} {number}"));
            request.extend_from_slice(&set);
        }
        if connection.try_send(&request).is_none() {
            break;
        }
        for number in first..first + count {
            match connection.read() {
                Some(Value::Simple(ok)) if ok == "OK" => acknowledged = number,
                _ => return acknowledged,
            }
        }
    }
    acknowledged
}

/// Set `AOF_KILL_ROUNDS=1000` to run a thousand rounds: `AOF_KILL_ROUNDS=1000 cargo test -p tests --test e2e --
/// aof::killed`.
#[test]
fn killed_at_any_point_it_keeps_what_it_acknowledged() {
    let rounds = std::env::var("AOF_KILL_ROUNDS").ok().and_then(|n| n.parse().ok()).unwrap_or(20);
    let mut server = server(&ALWAYS);
    for round in 0..rounds {
        let (port, stop, ready) = (server.port, AtomicBool::new(false), Barrier::new(9));
        let acknowledged = std::thread::scope(|scope| {
            let writers = scope.spawn(|| write_until_killed(port, 8, &ready, &stop));
            // The server is killed after a different time in each round.
            let moment = Duration::from_micros(1_000 + (round * 7_919) % 150_000);
            ready.wait();
            // In most rounds the file is being rewritten at that time.
            if round % 4 != 0 {
                Client::connect(port).send(&command("BGREWRITEAOF"));
            }
            let start = Instant::now();
            while start.elapsed() < moment {
                std::hint::spin_loop();
            }
            server.kill();
            stop.store(true, Ordering::Relaxed);
            writers.join().unwrap()
        });
        server.restart(&[]).unwrap_or_else(|why| panic!("round {round}: {why}"));
        let mut client = server.connect_when_ok();
        for (i, acknowledged) in acknowledged.iter().enumerate() {
            let kept: u64 = client.line(&format!("GET key:{i}")).text().parse().unwrap_or(0);
            assert!(
                kept >= *acknowledged,
                "round {round}: key:{i} is {kept}, acknowledged was {acknowledged}"
            );
        }
        client.line("FLUSHALL");
    }
}

#[test]
fn a_torn_end_is_cut_or_refused_as_asked() {
    let mut server = server(&["--appendonly", "yes"]);
    server.kill();
    let whole = commands(&["SET a 1", "SET b 2", "MULTI", "SET a 3", "SET b 4", "EXEC"]);
    let two = commands(&["SET a 1", "SET b 2"]).len();
    for cut in [1, 5, 30, 60, whole.len() - two - 1] {
        put_log(&server, &whole[..whole.len() - cut]);
        let refused = server.restart(&["--aof-load-truncated", "no"]).unwrap_err();
        assert!(
            refused.contains("Unexpected end of file reading the append only file appendonly.aof.1.incr.aof")
        );
        server.restart(&["--aof-load-truncated", "yes"]).unwrap();
        let log = server.log();
        assert!(log.contains("loaded anyway because aof-load-truncated is enabled"), "{log}");
        let mut client = server.connect_when_ok();
        let kept = ["GET a", "GET b"].map(|line| client.line(line).text());
        assert_eq!(kept, ["1", "2"], "cut by {cut}");
        server.kill();
        assert_eq!(fs::metadata(growing(&server)).unwrap().len() as usize, two, "cut by {cut}");
        // The repaired file is valid and can be appended to.
        server.restart(&["--aof-load-truncated", "no"]).unwrap();
        server.connect_when_ok().line("SET c 5");
        server.kill();
        server.restart(&["--aof-load-truncated", "no"]).unwrap();
        assert_eq!(server.connect_when_ok().line("GET c").text(), "5");
        server.kill();
    }
}

#[test]
fn a_changed_write_is_refused_and_each_way_out_works() {
    let mut server = server(&["--appendonly", "yes"]);
    let mut client = server.connect_when_ok();
    client.line("SET a first");
    let offset = fs::metadata(growing(&server)).unwrap().len();
    client.line("SET a second");
    client.line("FLUSHALL");
    server.kill();
    let log = fs::read_to_string(growing(&server)).unwrap();
    let cut = &log[..log.rfind('*').unwrap()];
    let changed = cut.replace("second", "Second");
    put_log(&server, changed.as_bytes());
    let refusal = server.restart(&[]).unwrap_err();
    assert!(
        refusal.contains(&format!("incr.aof at offset {offset},")) && refusal.contains("#NOSUM"),
        "{refusal}"
    );
    let unchecked = &changed[..changed.rfind("#=").unwrap()];
    for (log, limit, value) in [
        (cut, "0", "second"),
        (&changed, "100", "first"),
        (unchecked, "0", "Second"),
        (&format!("{unchecked}#NOSUM\n"), "0", "Second"),
    ] {
        put_log(&server, log.as_bytes());
        for (limit, count) in [(limit, ":1"), ("0", ":2")] {
            server.restart(&["--aof-load-corrupt-tail-max-size", limit]).unwrap();
            let mut client = server.connect_when_ok();
            assert_eq!([client.line("GET a").text(), client.line("INCR n").to_string()], [value, count]);
            server.kill();
        }
    }
}

#[test]
fn what_is_no_log_ends_the_start() {
    let mut server = server(&["--appendonly", "yes"]);
    server.kill();
    let good = commands(&["SET a 1"]);
    for (content, why) in [
        ([&good[..], b"!!!", &good].concat(), "Bad file format reading the append only file"),
        ([&good[..], &[0; 100], &good].concat(), "Bad file format reading the append only file"),
        (commands(&["SET a 1", "BLA x", "SET b 1"]), "Unknown command 'BLA' reading the append only file"),
        (commands(&["SELECT 3", "SET a 1"]), "keys in database 3"),
    ] {
        put_log(&server, &content);
        let log = server.restart(&[]).unwrap_err();
        assert!(log.contains(why), "{why}: {log}");
    }
    for (manifest, why) in [
        ("", "Found an empty AOF manifest"),
        ("file a seq 1 type x\n", "Unknown AOF file type"),
        ("file a seq 2 type i\nfile b seq 1 type i\n", "Found a non-monotonic sequence number"),
        ("file missing.aof seq 1 type i\n", "missing.aof length. stat: No such file or directory"),
    ] {
        put_manifest(&server, manifest);
        let log = server.restart(&[]).unwrap_err();
        assert!(log.contains(why), "{why}: {log}");
    }
    let last = "file appendonly.aof.1.incr.aof seq 1 type i\nfile appendonly.aof.2.incr.aof seq 2 type i\n";
    put_log(&server, &good[..good.len() - 1]);
    fs::write(server.aof_folder().join("appendonly.aof.2.incr.aof"), &good).unwrap();
    put_manifest(&server, last);
    let log = server.restart(&[]).unwrap_err();
    assert!(log.contains("the truncated file is not the last file"), "{log}");
}

#[test]
fn the_only_incremental_file_is_not_taken_for_history() {
    let mut server = server(&["--appendonly", "yes"]);
    server.kill();
    let manifest = fs::read_to_string(server.aof_folder().join("appendonly.aof.manifest")).unwrap();
    put_manifest(&server, &manifest.replace("type i", "type h"));
    assert!(server.restart(&[]).is_err_and(|log| log.contains("from h to i")));
}

#[test]
fn a_first_incremental_file_that_is_listed_as_history_is_kept() {
    let mut server = server(&["--appendonly", "yes"]);
    server.connect_when_ok().line("SET a 1");
    server.kill();
    let folder = server.aof_folder();
    fs::write(folder.join("appendonly.aof.2.incr.aof"), "").unwrap();
    let manifest = fs::read_to_string(folder.join("appendonly.aof.manifest")).unwrap();
    put_manifest(
        &server,
        &(manifest.replace("type i", "type h") + "file appendonly.aof.2.incr.aof seq 2 type i\n"),
    );
    server.restart(&[]).unwrap();
    let kept = fs::read_dir(&server.folder).unwrap().map(|entry| entry.unwrap().path());
    let has_file = |path: &PathBuf| *path != folder && path.join("appendonly.aof.1.incr.aof").exists();
    assert_eq!(kept.filter(has_file).count(), 1, "{}", server.log());
}

#[test]
fn a_start_leaves_an_aof_alone_whose_name_begins_with_its_own() {
    let mut server = server(&["--appendonly", "yes", "--appendfilename", "appendonly.aof.7"]);
    server.connect_when_ok().line("SET a 1");
    server.kill();
    server.restart(&["--appendfilename", "appendonly.aof"]).unwrap();
    server.connect_when_ok();
    server.kill();
    server.restart(&["--appendfilename", "appendonly.aof.7"]).unwrap();
    assert_eq!(server.connect_when_ok().line("GET a").text(), "1");
}

#[test]
fn what_others_wrote_by_hand_loads() {
    let mut server = server(&["--appendonly", "yes", "--cluster-databases", "2"]);
    server.kill();
    let mut log = b"#TS:1628217470\r\n".to_vec();
    log.extend(commands(&[
        "RPUSH list foo",
        "PEXPIREAT list 1000",
        "RPUSH list bar",
        "SADD set a b c",
        "SPOP set 2",
        "MSET x 1 y 2 z 3",
        "DEL x y",
        "SET relative v EX 1000",
        "CLUSTER SLOTS",
        "SELECT 1",
        "EVAL redis.call('SET',KEYS[1],1) 1 x",
    ]));
    put_log(&server, &log);
    server.restart(&["--aof-load-truncated", "no"]).unwrap();
    let mut client = server.connect_when_ok();
    for (line, expected) in [
        // Expired keys must not be deleted during loading. Otherwise the second RPUSH would create a list without an
        // expiry.
        ("LLEN list", ":0"),
        ("SCARD set", ":1"),
        ("MGET z", "*[\"3\"]"),
        ("EXISTS x", ":0"),
        ("GET relative", "\"v\""),
        ("SELECT 1", "+OK"),
        ("EXISTS x", ":1"),
    ] {
        assert_eq!(client.line(line).to_string(), expected, "{line}");
    }
    // The single file of a version before 7 is moved into the folder and becomes the base file.
    server.kill();
    fs::remove_dir_all(server.aof_folder()).unwrap();
    fs::write(server.folder.join("appendonly.aof"), commands(&["SET old 1"])).unwrap();
    server.restart(&[]).unwrap();
    assert!(server.log().contains("Successfully migrated an old-style AOF file (appendonly.aof)"));
    assert_eq!(server.connect_when_ok().line("GET old").text(), "1");
    let manifest = fs::read_to_string(server.aof_folder().join("appendonly.aof.manifest")).unwrap();
    assert_eq!(manifest, "file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n");
}

#[test]
fn real_servers_load_our_log_and_we_theirs() {
    for peer in ["REDIS_SERVER", "VALKEY_SERVER"] {
        let mut ours = server(&["--appendonly", "yes"]);
        let mut client = ours.connect_when_ok();
        fill(&mut client);
        let written = digest(&mut client);
        ours.end();
        let manifest = ours.aof_folder().join("appendonly.aof.manifest");
        let check = run("redis-check-aof", &[manifest.to_str().unwrap()]);
        let text = String::from_utf8_lossy(&check.stdout).into_owned();
        assert!(text.contains("All AOF files and manifest are valid"), "{text}");
        let mut theirs = standalone_peer(peer, &["--appendonly", "no"]);
        theirs.end();
        copy_folder(&ours.aof_folder(), &theirs.aof_folder());
        theirs.restart(&["--appendonly", "yes"]).unwrap();
        let mut client = Client::connect(theirs.port);
        assert_eq!(digest(&mut client), written, "{peer} loads ours");
        // Now the other direction: the other server writes, and Ringmaster loads its file.
        client.line("FLUSHALL");
        client.line("CONFIG SET aof-use-rdb-preamble no");
        client.line("BGREWRITEAOF");
        wait_until("the rewrite is done", || client.info("aof_rewrite_in_progress") == "0");
        fill(&mut client);
        let written = digest(&mut client);
        theirs.end();
        fs::remove_dir_all(ours.aof_folder()).unwrap();
        copy_folder(&theirs.aof_folder(), &ours.aof_folder());
        ours.restart(&[]).unwrap();
        assert_eq!(digest(&mut ours.connect_when_ok()), written, "we load what {peer} wrote");
    }
}

#[test]
fn what_one_command_did_is_one_in_the_log() {
    let mut server = server(&["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = server.connect_when_ok();
    for line in
        ["MULTI", "SET a 1", "INCR a", "EXEC", "GET a", "DEL nothing", "SPOP nothing", "FLUSHALL", "FLUSHALL"]
    {
        client.line(line);
    }
    server.end();
    let log = String::from_utf8(fs::read(growing(&server)).unwrap()).unwrap();
    let words: Vec<&str> = log.split("\r\n").filter(|word| !word.starts_with(['*', '$', '#'])).collect();
    assert_eq!(words.join(" ").trim(), "SELECT 0 MULTI SET a 1 INCR a EXEC FLUSHALL FLUSHALL");
}

#[test]
fn waitaof_ends_when_the_file_is_turned_off() {
    let server = Server::start(2, &["--appendonly", "yes", "--appendfsync", "no"]);
    let (mut admin, mut clients) = (server.client(), [server.client(), server.core(0)]);
    clients.iter_mut().for_each(|client| expect(client, "INCR b", ":"));
    clients.iter_mut().for_each(|client| send(client, "WAITAOF 1 1 0"));
    wait_until("both wait", || admin.info("blocked_clients") == "2");
    expect(&mut admin, "CONFIG SET appendonly no", "+OK");
    clients.iter_mut().for_each(|client| assert!(next(client).starts_with("-ERR WAITAOF cannot be used")));
    expect(&mut admin, "WAIT 1 9223372036854775807", "-ERR timeout is out of range");
}
