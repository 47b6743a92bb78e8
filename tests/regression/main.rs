//! Regression tests, one for each bug that was found. The comments describe the correct behaviour.

mod budgets;
mod deletion;
mod indexes;
mod ingress;
mod json_paths;
mod long_replies;
mod released;
mod stored;

use std::io::Write;
use std::os::unix::fs::MetadataExt;

use kit::{Client, Value, encode, ringmaster, wait_until};

/// If the last argument of a request is large and arrives in several pieces, the request must complete.
#[test]
fn a_big_last_argument_ends_its_request() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    let big = vec![b'x'; 1_000_000];
    assert_eq!(client.call(&[&b"SET"[..], b"k", &big]), Value::ok());
    assert_eq!(client.call(&["GET", "k"]), Value::Bulk(big));
}

/// A pipeline must get the same replies wherever the network cuts it, with inline requests and waits among them.
#[test]
fn a_pipeline_may_be_cut_anywhere() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut client, mut watcher) = (Client::connect(server.port), Client::connect(server.port));
    let (mut random, mut requests, mut replies) = (base::Random::new(1), Vec::new(), Vec::new());
    for count in 1..=3000 {
        requests.extend(if count % 50 == 0 { b"INCR n\r\n".to_vec() } else { encode(&["INCR", "n"]) });
        replies.push(Value::Integer(count));
        if count % 290 == 0 {
            let large = vec![b'x'; 5000];
            requests.extend([encode(&["BLPOP", "none", "0.001"]), encode(&[&b"ECHO"[..], &large])].concat());
            replies.extend([Value::Null, Value::Bulk(large)]);
        }
    }
    let mut received = || {
        let info = watcher.line("INFO stats").text();
        let bytes = info.lines().find_map(|line| line.strip_prefix("total_net_input_bytes:"));
        bytes.unwrap().parse::<i64>().unwrap()
    };
    let mut rest = &requests[..];
    while !rest.is_empty() {
        let piece = rest.split_off(..rest.len().min(1 + random.below(2000) as usize)).unwrap();
        // The watcher's own requests count too.
        let mut expected = received() + piece.len() as i64;
        client.send(piece);
        wait_until("the piece is received", || {
            expected += encode(&["INFO", "stats"]).len() as i64;
            received() == expected
        });
    }
    assert!(replies.iter().all(|reply| client.read().as_ref() == Some(reply)));
}

/// If a command is refused between MULTI and EXEC for any reason, EXEC must fail.
#[test]
fn a_refused_command_breaks_the_transaction() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    client.line("MULTI");
    client.line("MULTI");
    assert!(client.line("EXEC").text().starts_with("EXECABORT"));
}

/// A client waiting to move an element must get an error if the destination has the wrong type. If the source is
/// created with another type, the client must continue to wait.
#[test]
fn a_waiting_client_hears_of_the_wrong_destination_only() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut waiting, mut client) = (Client::connect(server.port), Client::connect(server.port));
    waiting.send(b"BLPOP {k}list 0\r\n");
    wait_until_blocked(&mut client);
    let mut other = Client::connect(server.port);
    other.send(b"MULTI\r\nRPUSH {k}list a\r\nDEL {k}list\r\nSET {k}list text\r\nEXEC\r\nDEL {k}list\r\nRPUSH {k}list b\r\n");
    assert_eq!(waiting.read().expect("an answer").to_string(), "*[\"{k}list\", \"b\"]");
    other.line("SET {k}wrong text");
    waiting.send(b"BRPOPLPUSH {k}list {k}wrong 0\r\n");
    wait_until_blocked(&mut client);
    other.line("RPUSH {k}list c");
    assert!(waiting.read().expect("an answer").text().starts_with("WRONGTYPE"));
}

/// A key that is created in a long transaction and has expired at its end must not be given to a waiting client.
#[test]
fn a_waiting_client_is_served_by_the_clock_of_now() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
    let (mut waiting, mut client) = (Client::connect(server.port), Client::connect(server.port));
    waiting.send(b"BLPOP list 0\r\n");
    wait_until_blocked(&mut client);
    client.send(b"MULTI\r\nRPUSH list a\r\nPEXPIRE list 1\r\nDEBUG SLEEP 0.01\r\nEXEC\r\nRPUSH list b\r\n");
    assert_eq!(waiting.read().expect("an answer").to_string(), "*[\"list\", \"b\"]");
}

fn wait_until_blocked(client: &mut Client) {
    wait_until("a client waits", || client.line("INFO clients").text().contains("blocked_clients:1\r\n"));
}

/// If a command fails after it has begun its reply (LTRIM on a set), the error must replace that reply. Otherwise all
/// later replies through the ingress are shifted by one, and a script sees success.
#[test]
fn an_error_replaces_a_reply_that_was_begun() {
    let ingress = kit::free_ports(1);
    let _server = ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]);
    // One key on each core, so one belongs to the core that accepted the client and one to the other.
    for key in ["a", "b"] {
        let mut client = Client::connect(ingress);
        client.line(&format!("SADD {key} x"));
        assert!(client.line(&format!("LTRIM {key} 0 1")).text().starts_with("WRONGTYPE"));
        assert_eq!(client.line("ECHO next").text(), "next");
        let script = "return redis.pcall('ltrim', KEYS[1], 0, 1)";
        assert!(client.call(&["EVAL", script, "1", key]).text().starts_with("WRONGTYPE"));
        assert_eq!(client.line("ECHO next").text(), "next");
    }
}

/// RANDOMKEY on the ingress must find keys of all cores, even if the accepting core has some.
#[test]
fn randomkey_finds_the_keys_of_all_cores() {
    let ingress = kit::free_ports(1);
    let _server = ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]);
    let mut client = Client::connect(ingress);
    let keys = ["a", "b"]; // One on each core.
    keys.iter().for_each(|key| drop(client.line(&format!("SET {key} x"))));
    for key in keys {
        wait_until("it is found", || client.line("RANDOMKEY").text() == key);
    }
}

/// DEBUG RELOAD must work during a background save.
#[test]
fn a_reload_does_not_mind_a_background_save() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
    let mut client = Client::connect(server.port);
    client.line("SET a x");
    client.send(b"BGSAVE\r\nDEBUG RELOAD\r\nGET a\r\n");
    let replies: Vec<String> = (0..3).map(|_| client.read().expect("a reply").text()).collect();
    assert_eq!(replies, ["Background saving started", "OK", "x"]);
}

/// FLUSHALL starts a save of the empty data set. A following BGSAVE or SAVE must not fail because of it.
#[test]
fn a_save_that_flushall_began_gives_way() {
    let server = ringmaster(1, &["--bootstrap", "yes", "--save", "3600 1"]);
    let mut client = Client::connect(server.port);
    client.line("FLUSHALL");
    client.line("CONFIG SET rdb-key-save-delay 100000000");
    client.line("SET a x");
    let in_progress =
        |client: &mut Client| client.line("INFO persistence").text().contains("rdb_bgsave_in_progress:1");
    wait_until("what FLUSHALL asked for has begun", || in_progress(&mut client));
    assert_eq!(client.line("BGSAVE").text(), "Background saving started");
    assert!(client.line("BGSAVE").text().starts_with("ERR Background save already in progress"));
    assert_eq!(client.line("BGSAVE CANCEL").text(), "Background saving cancelled");
    client.line("CONFIG SET rdb-key-save-delay 0");
    wait_until("it is given up", || !in_progress(&mut client));
    assert_eq!(client.line("BGSAVE").text(), "Background saving started");
    wait_until("it is done", || client.line("INFO persistence").text().contains("rdb_saves:1"));
    client.line("CONFIG SET rdb-key-save-delay 100000000");
    client.line("FLUSHALL");
    client.line("SET a x");
    wait_until("what FLUSHALL asked for has begun", || in_progress(&mut client));
    client.line("CONFIG SET rdb-key-save-delay 0");
    assert_eq!(client.line("SAVE").text(), "OK");
}

/// The save started by FLUSHALL must not prevent the append-only file from starting when it is turned on. Otherwise
/// DEBUG LOADAOF would load an older file.
#[test]
fn a_log_begins_at_once_though_a_save_is_under_way() {
    let options = ["--bootstrap", "yes", "--save", "3600 1", "--enable-debug-command", "yes"];
    let server = ringmaster(1, &options);
    let mut client = Client::connect(server.port);
    let says = |client: &mut Client, field: &str| {
        client.line("INFO persistence").text().lines().any(|line| line == field)
    };
    client.line("SET a x");
    client.line("CONFIG SET rdb-key-save-delay 3000000");
    assert_eq!(client.line("BGSAVE").text(), "Background saving started");
    assert_eq!(client.line("CONFIG SET appendonly yes").text(), "OK");
    assert!(says(&mut client, "aof_rewrite_scheduled:0") && says(&mut client, "aof_rewrite_in_progress:1"));
    assert!(client.line("DEBUG LOADAOF").text().starts_with("ERR"), "there is nothing to load yet");
    assert_eq!(client.line("GET a").text(), "x");
    wait_until("it has a base", || says(&mut client, "aof_rewrite_in_progress:0"));
    client.line("SET b y");
    assert_eq!(client.line("DEBUG LOADAOF").text(), "OK");
    assert_eq!(["GET a", "GET b"].map(|line| client.line(line).text()), ["x", "y"]);
}

/// If the locked memory limit is too low for io_uring, the process must say so clearly. Not every kernel counts rings as
/// locked memory.
#[test]
fn too_little_locked_memory_is_one_clear_sentence() {
    if !kit::has_io_uring() {
        return;
    }
    let mut shell = vec!["prlimit", "--memlock=163840:163840", "--", "sh"];
    if std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        // Root must drop the capability that overrides the limit.
        shell.splice(..0, ["setpriv", "--bounding-set=-ipc_lock", "--inh-caps=-ipc_lock"]);
    }
    let server = kit::ringmaster_under(&shell, "", 1, &[]);
    if Client::connect(server.port).line("INFO server").text().contains("multiplexing_api:io_uring") {
        // Unlike `eprintln!`, this is shown although the test passes.
        let notice = "NOT CHECKED: the message for too little locked memory; this kernel needs none";
        return writeln!(std::io::stderr(), "{notice}").unwrap();
    }
    let log = server.log();
    assert!(log.contains("may lock 160 KiB in total, and 1 core needs 256 KiB; raise the limit"), "{log}");
}

/// The limit for clients' memory can change while clients are connected: the one that changes it is counted once.
#[test]
fn the_limit_of_clients_changes_under_its_client() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let mut client = Client::connect(server.port);
    for limit in ["100mb", "200mb", "0", "100mb"] {
        assert_eq!(client.line(&format!("CONFIG SET maxmemory-clients {limit}")), Value::ok());
        assert_eq!(client.line("PING"), Value::Simple("PONG".into()));
    }
    assert!(client.line("INFO stats").text().contains("evicted_clients:0"));
}

/// CLIENT UNPAUSE lets the held commands run.
#[test]
fn a_pause_ends_for_all() {
    let server = ringmaster(1, &["--bootstrap", "yes"]);
    let (mut paused, mut other) = (Client::connect(server.port), Client::connect(server.port));
    assert_eq!(other.line("CLIENT PAUSE 100000 WRITE"), Value::ok());
    paused.send(b"SET key value\r\n");
    assert_eq!(other.line("GET key"), Value::Null);
    assert_eq!(other.line("CLIENT UNPAUSE"), Value::ok());
    assert_eq!(paused.read().expect("an answer"), Value::ok());
}
