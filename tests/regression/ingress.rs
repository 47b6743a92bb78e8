//! The ingress must behave like a single server: commands and statistics concern the whole process, not only the core
//! that accepted the client.

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

/// Keys in slots of both cores.
const KEYS: [&str; 4] = ["a", "b", "foo", "bar"];

/// A process with two cores, and its ingress port.
fn process() -> (Process, u16) {
    let ingress = free_ports(1);
    let args =
        ["--bootstrap", "yes", "--enable-debug-command", "yes", "--ingress-port", &ingress.to_string()];
    (ringmaster(2, &args), ingress)
}

/// Connections to the ingress, enough that both cores accept some.
fn clients(port: u16) -> Vec<Client> {
    let clients: Vec<Client> = (0..16).map(|_| Client::connect(port)).collect();
    clients.into_iter().map(greeted).collect()
}

fn greeted(mut client: Client) -> Client {
    client.line("PING");
    client
}

/// INFO must include the keys, clients and calls of all cores.
#[test]
fn info_is_of_the_process() {
    let (_server, port) = process();
    let mut clients = clients(port);
    for (i, client) in clients.iter_mut().enumerate() {
        client.line(&format!("SET key:{i} x"));
    }
    let client = &mut clients[0];
    client.line("EXPIRE key:1 1000");
    let keyspace = client.info_in("keyspace", "db0");
    assert!(keyspace.starts_with("keys=16,expires=1,avg_ttl="), "{keyspace}");
    assert_eq!(client.info_in("clients", "connected_clients"), "16");
    assert_eq!(client.info_in("persistence", "rdb_changes_since_last_save"), "17");
    assert!(client.info_in("commandstats", "cmdstat_set").starts_with("calls=16,"));
    client.line("MGET key:1 key:2 key:3 key:4");
    client.line("DBSIZE");
    for call in ["cmdstat_mget", "cmdstat_dbsize"] {
        // It is one call, even if several cores handled parts of it.
        assert!(client.info_in("commandstats", call).starts_with("calls=1,"));
    }
    client.line("LPUSH key:1 x");
    client.line("LPUSH key:3 x");
    assert_eq!(client.info_in("errorstats", "errorstat_WRONGTYPE"), "count=2");
    assert_eq!(client.line("CONFIG RESETSTAT"), Value::ok());
    assert!(!client.line("INFO commandstats").text().contains("cmdstat_set"));
    assert!(client.line("MEMORY STATS").to_string().contains("\"keys.count\", :16,"));
    assert!(client.line("LATENCY HISTOGRAM ping").to_string().starts_with("*["));
}

/// Clients blocked on another core must be counted, and CLIENT UNBLOCK must find them.
#[test]
fn waiting_clients_are_seen_and_unblocked() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    for key in KEYS {
        let mut waiting = Client::connect(port);
        let id = waiting.line("CLIENT ID").to_string().trim_start_matches(':').to_owned();
        waiting.send(format!("BLPOP {key} 0\r\n").as_bytes());
        wait_until("a client waits", || client.info_in("clients", "blocked_clients") == "1");
        assert_eq!(client.line(&format!("CLIENT UNBLOCK {id} ERROR")), Value::Integer(1));
        assert!(waiting.read().expect("an answer").text().starts_with("UNBLOCKED"));
        assert_eq!(client.line(&format!("CLIENT UNBLOCK {id}")), Value::Integer(0));
    }
}

/// If a pipeline pushes to a list on another core and then pops from it, a client that was already waiting must get the
/// element.
#[test]
fn waiting_clients_come_before_the_next_command() {
    let (_server, port) = process();
    let (mut waiting, mut client) = (Client::connect(port), Client::connect(port));
    for key in KEYS {
        waiting.send(format!("BLPOP {key} 0\r\n").as_bytes());
        wait_until("a client waits", || client.info_in("clients", "blocked_clients") == "1");
        client.send(format!("RPUSH {key} x\r\nLPOP {key}\r\n").as_bytes());
        assert_eq!(client.read(), Some(Value::Integer(1)));
        assert_eq!(client.read(), Some(Value::Null));
        assert_eq!(waiting.read().expect("an answer").to_string(), format!("*[\"{key}\", \"x\"]"));
    }
}

/// CLIENT LIST and CLIENT KILL must include the connections of all cores.
#[test]
fn clients_of_all_cores_are_listed_and_killed() {
    let (_server, port) = process();
    let mut clients = clients(port);
    let mut client = clients.pop().expect("there are many");
    let list = client.line("CLIENT LIST").text();
    assert_eq!(list.lines().count(), 16);
    let ids = clients.iter_mut().map(|other| other.line("CLIENT ID").to_string());
    for id in ids.collect::<Vec<_>>() {
        assert_eq!(client.line(&format!("CLIENT KILL ID {}", &id[1..])), Value::Integer(1));
    }
    wait_until("they are gone", || client.line("CLIENT LIST").text().lines().count() == 1);
    assert!(client.line("CLIENT KILL 127.0.0.1:1").text().contains("No such client"));
    assert_eq!(client.line("CLIENT KILL TYPE normal"), Value::Integer(0));
}

/// A pause must apply to the clients of all cores.
#[test]
fn a_pause_is_for_all_clients() {
    let (_server, port) = process();
    let mut clients = clients(port);
    let mut client = clients.pop().expect("there are many");
    assert_eq!(client.line("CLIENT PAUSE 100000 WRITE"), Value::ok());
    clients.iter_mut().for_each(|client| client.send(b"SET a x\r\n"));
    wait_until("all wait", || client.info_in("clients", "blocked_clients") == "15");
    assert_eq!(client.line("CLIENT UNPAUSE"), Value::ok());
    clients.iter_mut().for_each(|client| assert_eq!(client.read(), Some(Value::ok())));
}

/// A paused node, for example during a failover, must not run writes that arrive through the ingress.
#[test]
fn a_paused_core_writes_nothing_for_its_siblings() {
    let (server, port) = process();
    let mut clients = clients(port);
    for core in 0..2 {
        let mut node = Client::connect(server.port + core);
        let Some(key) = KEYS.iter().find(|key| node.line(&format!("GET {key}")) == Value::Null) else {
            panic!("each core has one of the keys")
        };
        assert_eq!(node.line("CLIENT PAUSE 100000 WRITE"), Value::ok());
        // The following requests of the same connection wait too.
        let requests = format!("ECHO first\r\nSET {key} x\r\nGET {key}\r\n");
        clients.iter_mut().for_each(|client| client.send(requests.as_bytes()));
        wait_until("all wait", || node.info_in("clients", "blocked_clients") == "16");
        // Earlier requests are answered, although another core still owes the rest.
        clients.iter_mut().for_each(|client| assert_eq!(client.read(), Some(Value::Bulk("first".into()))));
        assert_eq!(node.line(&format!("GET {key}")), Value::Null);
        let mut reader = Client::connect(port);
        reader.send(format!("MULTI\r\nGET {key}\r\nEXEC\r\n").as_bytes());
        let replies: Vec<String> = (0..3).map(|_| reader.read().expect("a reply").to_string()).collect();
        assert_eq!(replies, ["+OK", "+QUEUED", "*[null]"]);
        assert_eq!(node.line("CLIENT UNPAUSE"), Value::ok());
        for client in &mut clients {
            assert_eq!(client.read(), Some(Value::ok()));
            assert_eq!(client.read(), Some(Value::Bulk("x".into())));
        }
    }
}

/// DEBUG must find the keys of all cores and reload all of them.
#[test]
fn debug_is_of_the_process() {
    let (server, port) = process();
    let mut client = Client::connect(port);
    assert_eq!(client.line("DEBUG POPULATE 100"), Value::ok());
    assert_eq!(client.line("DBSIZE"), Value::Integer(100));
    for key in KEYS {
        client.line(&format!("SET {key} x"));
        assert!(client.line(&format!("DEBUG OBJECT {key}")).text().contains("encoding:embstr"));
    }
    assert!(client.line("DEBUG OBJECT nothing").text().contains("no such key"));
    let digest = client.line("DEBUG DIGEST");
    let values = client.line("DEBUG DIGEST-VALUE a b foo nothing");
    let Value::Array(values) = values else { panic!("an array") };
    assert!(values[0] == values[1] && values[1] == values[2] && values[3].text() == "0".repeat(40));
    assert_eq!(client.line("DEBUG RELOAD"), Value::ok());
    assert_eq!(client.line("DEBUG DIGEST"), digest);
    assert_eq!(client.line("DBSIZE"), Value::Integer(104));
    for core in 0..2 {
        // Both cores have written their files.
        assert_ne!(Client::connect(server.port + core).info("rdb_saves"), "0");
    }
    client.line("DEBUG SET-ACTIVE-EXPIRE 0");
    client.line("DEBUG SET-ACTIVE-EXPIRE 1");
    KEYS.iter().for_each(|key| drop(client.line(&format!("PEXPIRE {key} 1"))));
    wait_until("they expire", || client.line("DBSIZE") == Value::Integer(100));
}

/// The slow log and the ACL log must contain the entries of all cores.
#[test]
fn logs_are_of_the_process() {
    let (_server, port) = process();
    let mut clients = clients(port);
    let client = &mut clients[0];
    client.line("CONFIG SET slowlog-log-slower-than 0");
    client.line("SLOWLOG RESET");
    KEYS.iter().for_each(|key| drop(client.line(&format!("SET {key} x"))));
    let slow = client.line("SLOWLOG GET -1").to_string();
    for key in KEYS {
        assert!(slow.contains(&format!("[\"SET\", \"{key}\", \"x\"]")), "{slow}");
    }
    // Newest first, whichever core ran the command.
    let at = |key: &str| slow.find(&format!("[\"SET\", \"{key}\"")).expect("it was slow");
    assert!(KEYS.windows(2).all(|pair| at(pair[0]) > at(pair[1])), "{slow}");
    assert!(matches!(client.line("SLOWLOG LEN"), Value::Integer(5..)));
    let Value::Array(newest) = client.line("SLOWLOG GET 2") else { panic!("an array") };
    assert_eq!(newest.len(), 2);
    assert!(client.line("SLOWLOG GET -2").text().contains("count should be greater"));
    assert_eq!(client.line("ACL SETUSER someone on nopass +auth"), Value::ok());
    for client in &mut clients[1..] {
        client.line("AUTH someone x");
        assert!(client.line("GET a").text().starts_with("NOPERM"));
    }
    let refused = clients[0].line("ACL LOG").to_string();
    // Equal refusals on different cores are combined into one entry with a count.
    assert_eq!(refused.matches("\"username\", \"someone\"").count(), 1, "{refused}");
    assert!(refused.contains(&format!("\"count\", :{},", clients.len() - 1)), "{refused}");
    assert_eq!(clients[0].line("ACL LOG RESET"), Value::ok());
    assert_eq!(clients[0].line("ACL LOG").to_string(), "*[]");
}

/// Within a transaction, commands for the whole process must run on all cores, and commands about the connection must
/// work even if the transaction runs on another core.
#[test]
fn a_transaction_reaches_beyond_its_core() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    let id = client.line("CLIENT ID");
    for key in KEYS {
        for other in KEYS {
            client.line(&format!("SET {other} x"));
        }
        let queue = [
            &format!("SET {key} y"),
            "DBSIZE",
            "PING",
            "CLIENT ID",
            "FLUSHALL",
            &format!("SET {key} z"),
            "DBSIZE",
            &format!("GET {key}"),
            "INFO keyspace",
            "PUBLISH nobody hears",
        ];
        client.send(format!("MULTI\r\n{}\r\nEXEC\r\nECHO behind\r\n", queue.join("\r\n")).as_bytes());
        (0..=queue.len()).for_each(|_| drop(client.read()));
        let Some(Value::Array(replies)) = client.read() else { panic!("an array") };
        let shown: Vec<String> = replies.iter().map(Value::to_string).collect();
        let info = "\"# Keyspace\\r\\ndb0:keys=1,expires=0,avg_ttl=0\\r\\n\"";
        let expect = ["+OK", ":4", "+PONG", &id.to_string(), "+OK", "+OK", ":1", "\"z\"", info, ":0"];
        assert_eq!(shown, expect);
        assert_eq!(client.read().expect("a reply").text(), "behind");
        assert_eq!(client.line("DBSIZE"), Value::Integer(1));
        // A transaction that fails has no effect on any core.
        let mut other = Client::connect(port);
        client.line(&format!("WATCH {key}"));
        other.line(&format!("SET {key} changed"));
        client.send(b"MULTI\r\nPING\r\nFLUSHALL\r\nEXEC\r\n");
        (0..3).for_each(|_| drop(client.read()));
        assert_eq!(client.read(), Some(Value::Null));
        assert_eq!(client.line("DBSIZE"), Value::Integer(1));
    }
    client.send(b"MULTI\r\nFLUSHALL\r\nDBSIZE\r\nCONFIG SET timeout 77\r\nCONFIG GET timeout\r\nEXEC\r\n");
    (0..5).for_each(|_| drop(client.read()));
    let replies = client.read().expect("a reply").to_string();
    assert_eq!(replies, "*[+OK, :0, +OK, *[\"timeout\", \"77\"]]");
}

/// WAIT must consider the replicas of every core to which the client has written.
#[test]
fn wait_is_for_the_replicas_of_every_core() {
    let ingress = free_ports(1);
    let args =
        ["--bootstrap", "yes", "--repl-diskless-sync-delay", "0", "--ingress-port", &ingress.to_string()];
    let (server, port) = (ringmaster(2, &args), ingress);
    let mut replicas = Vec::new();
    let mut follow = |core: u16| {
        let id = Client::connect(server.port + core).line("CLUSTER MYID").text();
        let replica = ringmaster(1, &[]);
        let mut client = Client::connect(replica.port);
        client.line(&format!("CLUSTER MEET 127.0.0.1 {}", server.port));
        wait_until("it knows its master", || client.line(&format!("CLUSTER REPLICATE {id}")).text() == "OK");
        let mut master = Client::connect(server.port + core);
        wait_until("it follows", || master.line("INFO replication").text().contains("state=online"));
        replicas.push(replica);
    };
    follow(0);
    let mut clients = clients(port);
    for client in &mut clients {
        client.send(b"SET a x\r\nSET b x\r\nWAIT 1 1\r\nECHO behind\r\n");
        let replies: Vec<String> = (0..4).map(|_| client.read().expect("a reply").to_string()).collect();
        assert_eq!(replies[2..], [":0", "\"behind\""]);
    }
    follow(1);
    for client in &mut clients[..4] {
        client.line("SET a y");
        assert_eq!(client.line("WAIT 1 0"), Value::Integer(1));
        assert_eq!(client.line("WAITAOF 0 0 0").to_string(), "*[:0, :0]");
    }
    // A client that waits for more replicas than exist can be unblocked.
    let mut waiting = Client::connect(port);
    let id = waiting.line("CLIENT ID").to_string();
    for (reason, answer) in [("TIMEOUT", ":1"), ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")] {
        waiting.send(b"WAIT 5 0\r\n");
        wait_until("it waits", || {
            clients[0].line(&format!("CLIENT UNBLOCK {} {reason}", &id[1..])) == Value::Integer(1)
        });
        assert_eq!(waiting.read().expect("an answer").to_string(), answer);
    }
}

/// QUIT must not close a connection before other cores have sent the replies to earlier requests.
#[test]
fn quit_lets_siblings_answer_first() {
    let (_server, port) = process();
    for key in KEYS {
        let mut client = Client::connect(port);
        client.send(format!("SET {key} x\r\nGET {key}\r\nQUIT\r\n").as_bytes());
        let replies: Vec<Option<String>> = (0..4).map(|_| client.read().map(|reply| reply.text())).collect();
        assert_eq!(replies, [Some("OK".into()), Some("x".into()), Some("OK".into()), None]);
        let mut client = Client::connect(port);
        client.send(b"CLIENT KILL TYPE normal SKIPME no\r\n");
        assert_eq!(client.read(), Some(Value::Integer(1)));
        assert_eq!(client.read(), None);
    }
}

/// CONFIG SET must reply only when the setting is active on all cores. Two of them on different cores must not undo
/// each other.
#[test]
fn a_directive_is_set_when_it_is_said_so() {
    let (_server, port) = process();
    let mut clients = clients(port);
    // A short timeout would close the clients on a busy machine.
    for i in 1025..1224 {
        let (one, other) = (i % 16, (i + 1 + i / 16) % 16);
        assert_eq!(clients[one].line(&format!("CONFIG SET slowlog-max-len {i}")), Value::ok());
        assert_eq!(clients[other].line(&format!("CONFIG SET timeout {i}")), Value::ok());
        for client in &mut clients {
            let shown = client.line("CONFIG GET slowlog-max-len timeout").to_string();
            assert_eq!(shown.matches(&format!("\"{i}\"")).count(), 2, "{shown}");
        }
    }
}

#[test]
fn hello_in_a_transaction_counts_after_a_slow_script() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    client.lines(["CONFIG SET busy-reply-threshold 1", "MULTI"].map(String::from));
    client.call(&["EVAL", "for i = 1, 1e7 do end", "0"]);
    client.lines(["HELLO 3", "EXEC"].map(String::from));
    assert!(client.line("CLIENT INFO").text().contains("resp=3"));
}

#[test]
fn a_command_from_argv_does_not_make_a_script_leave_its_core_to_publish() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    let script = "local n = redis.call(ARGV[1], KEYS[1]) redis.call('PUBLISH', 'news', 'x') return n";
    for key in KEYS {
        assert_eq!(client.call(&["EVAL", script, "1", key, "INCR"]), Value::Integer(1));
    }
    assert_eq!(client.info("ringmaster_ingress_requests_locked"), "0");
}

#[test]
fn asking_covers_a_transaction_beyond_a_slow_script() {
    let (server, _) = process();
    let mut client = Client::connect_when_ok(server.port);
    let import = format!("CLUSTER SETSLOT 15495 IMPORTING {}", server.node_ids(2)[1]);
    client.lines(["CONFIG SET busy-reply-threshold 1", &import, "ASKING", "MULTI"].map(String::from));
    client.call(&["EVAL", "redis.call('INCR', KEYS[1]) for i = 1, 1e7 do end", "1", "a"]);
    client.call(&["EVAL", "return redis.call('INCR', KEYS[1])", "1", "a"]);
    assert_eq!(client.line("EXEC").items()[1], Value::Integer(2));
}

#[test]
fn a_blocked_move_makes_a_push_hold_its_cores_only_beside_a_reader_in_its_slot() {
    for (streams, holds) in [("a b", false), ("{d}done b", true)] {
        let (_server, port) = process();
        let [mut reader, mut worker, mut client] = [(); 3].map(|()| Client::connect(port));
        reader.send(format!("XREAD BLOCK 0 STREAMS {streams} $ $\r\n").as_bytes());
        worker.send(b"BLMOVE {d}wait {d}done RIGHT LEFT 0\r\n");
        wait_until("both are blocked", || client.info("blocked_clients") == "2");
        let held = client.info("ringmaster_ingress_requests_held");
        ["MULTI", "SET c 1", "LPUSH {d}wait job", "EXEC"].into_iter().for_each(|line| _ = client.line(line));
        assert_eq!(client.info("ringmaster_ingress_requests_held") != held, holds, "{streams}");
    }
}

#[test]
fn many_awaited_keys_do_not_make_writes_to_others_hold_their_cores() {
    let (_server, port) = process();
    let (mut reader, mut client) = (Client::connect(port), Client::connect(port));
    let streams = Vec::from_iter((0..20_000).map(|number| format!("stream:{number}")));
    let words = ["XREAD", "BLOCK", "0", "STREAMS"].into_iter().chain(streams.iter().map(String::as_str));
    reader.send(&kit::encode(&Vec::from_iter(words.chain(streams.iter().map(|_| "$")))));
    wait_until("it is blocked", || client.info("blocked_clients") == "1");
    let held = client.info("ringmaster_ingress_requests_held");
    (0..100).for_each(|number| {
        assert_eq!(client.line(&format!("MSET {{a}}{number} 1 {{b}}{number} 1")), Value::ok())
    });
    assert_eq!(client.info("ringmaster_ingress_requests_held"), held);
}

#[test]
fn a_blocked_reader_does_not_make_writes_to_other_keys_of_its_slots_hold_their_cores() {
    let (_server, port) = process();
    let (mut reader, mut client) = (Client::connect(port), Client::connect(port));
    reader.send(b"XREAD BLOCK 0 STREAMS a b $ $\r\n");
    wait_until("it is blocked", || client.info("blocked_clients") == "1");
    let is_neighbor = |key: &String| base::key_slot(key.as_bytes()) == base::key_slot(b"a");
    let neighbor = (0..).map(|number| format!("key:{number}")).find(is_neighbor).unwrap();
    let held = client.info("ringmaster_ingress_requests_held");
    assert_eq!(client.line(&format!("MSET {neighbor} 1 {{b}}x 1")), Value::ok());
    assert_eq!(client.info("ringmaster_ingress_requests_held"), held);
}

/// An EXEC for a core that is busy with a script must be refused, without affecting the script or its reply.
#[test]
fn a_transaction_does_not_meddle_with_a_script() {
    let (_server, port) = process();
    let mut clients = clients(port);
    clients[0].line("CONFIG SET busy-reply-threshold 1");
    for key in KEYS {
        let mut busy = Client::connect(port);
        busy.send(&kit::encode(&["EVAL", "while true do end", "1", key]));
        wait_until("the script is slow", || {
            clients[0].line(&format!("GET {key}")).text().starts_with("BUSY")
        });
        for client in &mut clients {
            client.send(format!("MULTI\r\nSET {key} x\r\nEXEC\r\nECHO behind\r\n").as_bytes());
            let replies: Vec<String> = (0..4).map(|_| client.read().expect("a reply").text()).collect();
            // On the busy core itself, MULTI and ECHO may be refused as well.
            // A core that the script does not use refuses the command, and then EXEC because of that.
            let is_aborted = replies[1].starts_with("BUSY") && replies[2].starts_with("EXECABORT");
            assert!(
                is_aborted || replies[2].contains("BUSY") || replies[2].contains("without MULTI"),
                "{replies:?}"
            );
        }
        assert_eq!(clients[0].line("SCRIPT KILL"), Value::ok());
        assert!(busy.read().expect("an answer").text().contains("killed by user"));
        assert_eq!(clients[0].line(&format!("GET {key}")), Value::Null);
    }
}

/// While memory is over the limit, a command must not be queued in a transaction, even if its keys are on another core.
#[test]
fn nothing_is_queued_when_memory_is_short() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    assert_eq!(client.line("CONFIG SET maxmemory 1"), Value::ok());
    for key in KEYS {
        // A command does not wait for an owner that is late, as on a busy machine. Only its EXEC is refused then.
        wait_until("it is refused at once", || {
            client.line("MULTI");
            let is_refused = client.line(&format!("SET {key} x")).text().starts_with("OOM");
            assert!(client.line("EXEC").text().starts_with("EXECABORT"));
            is_refused
        });
    }
}

/// CLIENT REPLY must also suppress the replies of commands that run on other cores. Otherwise the client would take
/// them for replies to later requests.
#[test]
fn nothing_is_answered_when_no_reply_is_wanted() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    let sets: String = KEYS.iter().map(|key| format!("SET {key} x\r\n")).collect();
    let skipped: String = KEYS.iter().map(|key| format!("CLIENT REPLY SKIP\r\nSET {key} y\r\n")).collect();
    let transaction = "MULTI\r\nSET a z\r\nDBSIZE\r\nEXEC\r\n";
    let pipeline = format!(
        "PING 1\r\n{skipped}PING 2\r\nCLIENT REPLY SKIP\r\nMGET a b foo bar\r\nGET a\r\nCLIENT REPLY OFF\r\n{sets}\
         DEL a b foo\r\nDBSIZE\r\nMGET a b foo bar\r\n{transaction}CLIENT REPLY ON\r\nPING 3\r\n{transaction}PING 4\r\n\
         MGET a b foo bar\r\n"
    );
    client.send(pipeline.as_bytes());
    let expected = [
        "\"1\"",
        "\"2\"",
        "\"y\"",
        "+OK",
        "\"3\"",
        "+OK",
        "+QUEUED",
        "+QUEUED",
        "*[+OK, :2]",
        "\"4\"",
        "*[\"z\", null, null, \"x\"]",
    ];
    for expected in expected {
        assert_eq!(client.read().expect("an answer").to_string(), expected);
    }
}

/// Replies of all sizes, from several cores, must be sent in the order of the requests.
#[test]
fn a_pipeline_is_answered_in_order() {
    let (_server, port) = process();
    let mut client = Client::connect(port);
    let sizes = [0, 3, 31, 32, 33, 500, 5_000, 20_000, 100_000];
    let value = |i: usize| char::from(b'a' + (i % 26) as u8).to_string().repeat(sizes[i % sizes.len()]);
    let keys = 200;
    for i in 0..keys {
        assert_eq!(client.call(&["SET", &format!("key:{i}"), &value(i)]), Value::ok());
    }
    let gets: String = (0..3 * keys).map(|i| format!("GET key:{}\r\n", i % keys)).collect();
    client.send(gets.as_bytes());
    for i in 0..3 * keys {
        let answer = client.read().expect("an answer").text();
        assert!(answer == value(i % keys), "the answer to request {i} has {} bytes", answer.len());
    }
}
