//! Long replies are written in parts. They must show the value of one moment and keep their place, whatever happens meanwhile.

use kit::{Client, Process, Value, encode, free_ports, ringmaster, wait_until};

/// One key of each core, so that one of them is forwarded.
const KEYS: [&str; 2] = ["a", "b"];
const ELEMENTS: usize = 3000;

/// A command that adds the element with the number `#` and the text `$`, and commands that read them all.
const KINDS: [(&str, &[&str]); 6] = [
    ("RPUSH @ $", &["LRANGE @ 1 -2"]),
    ("SADD @ $", &["SMEMBERS @"]),
    ("HSET @ $ $", &["HGETALL @", "HKEYS @", "HVALS @"]),
    ("ZADD @ # $", &["ZRANGE @ 1 -2 WITHSCORES", "ZREVRANGEBYSCORE @ +inf 5"]),
    ("XADD @ #-1 f $", &["XRANGE @ - + COUNT 2900", "XREVRANGE @ + 7"]),
    ("APPEND @ $", &["GET @"]),
];

fn ingress() -> (Process, Client) {
    let port = free_ports(1);
    let server = ringmaster(
        2,
        &["--bootstrap", "yes", "--enable-debug-command", "yes", "--ingress-port", &port.to_string()],
    );
    (server, Client::connect(port))
}

/// Sends commands, separated by semicolons, in one piece.
fn send(client: &mut Client, key: &str, lines: &str) {
    let request = |line: &str| encode(&line.replace('@', key).split(' ').collect::<Vec<_>>());
    client.send(&lines.split("; ").map(request).collect::<Vec<_>>().concat());
}

fn pipeline(client: &mut Client, key: &str, lines: &str) -> Vec<Value> {
    send(client, key, lines);
    lines.split("; ").map(|_| client.read().unwrap()).collect()
}

/// Makes a value of about 1.5 MB.
fn fill(client: &mut Client, key: &str, add: &str) {
    let text = |n: usize| {
        (0..32)
            .map(|i| format!("{:016x}", (n * 32 + i).wrapping_mul(0x9E37_79B9_7F4A_7C15)))
            .collect::<String>()
    };
    let lines: Vec<_> =
        (0..ELEMENTS).map(|n| add.replace('#', &n.to_string()).replace('$', &text(n))).collect();
    pipeline(client, key, &format!("DEL @; {}", lines.join("; ")));
}

/// The reply as a transaction gets it, which cannot wait.
fn at_once(client: &mut Client, key: &str, read: &str) -> Value {
    let Some(Value::Array(mut replies)) = pipeline(client, key, &format!("MULTI; {read}; EXEC")).pop() else {
        panic!("{read}")
    };
    replies.remove(0)
}

#[test]
fn parts_add_up_to_the_whole_reply() {
    let (_server, mut client) = ingress();
    let client = &mut client;
    for (key, (add, reads)) in KEYS.into_iter().flat_map(|key| KINDS.map(|kind| (key, kind))) {
        fill(client, key, add);
        for read in reads {
            let (whole, echo) = (at_once(client, key, read), client.line("ECHO x"));
            assert!(
                pipeline(client, key, &format!("ECHO x; {read}; {read}; ECHO x"))
                    == [echo.clone(), whole.clone(), whole, echo],
                "{read}"
            );
        }
        let digest = client.line("DEBUG DIGEST");
        for payload in [at_once(client, key, "DUMP @"), client.call(&["DUMP", key])] {
            let Value::Bulk(payload) = payload else { panic!("{payload:?}") };
            assert_eq!(client.call(&[b"RESTORE", key.as_bytes(), b"0", &payload, b"REPLACE"]).text(), "OK");
            assert_eq!(client.line("DEBUG DIGEST"), digest, "{add}");
        }
    }
}

#[test]
fn a_change_right_behind_the_command_does_not_show() {
    let (_server, mut client) = ingress();
    for key in KEYS {
        for change in [
            "LPUSH @ x",
            "DEL @",
            "SET @ x",
            "MOVE @ 1",
            "PEXPIRE @ 0",
            "RENAME @ {@}2",
            "SWAPDB 0 1",
            "FLUSHDB",
            "FLUSHALL",
        ] {
            fill(&mut client, key, "RPUSH @ $");
            let whole = at_once(&mut client, key, "LRANGE @ 0 -1");
            assert!(matches!(&whole, Value::Array(all) if all.len() == ELEMENTS));
            assert!(pipeline(&mut client, key, &format!("LRANGE @ 0 -1; {change}"))[0] == whole, "{change}");
        }
    }
}

#[test]
fn others_are_served_meanwhile_and_may_change_the_key() {
    let server =
        ringmaster(1, &["--bootstrap", "yes", "--enable-debug-command", "yes", "--cluster-databases", "2"]);
    let [mut reader, mut other] = [(); 2].map(|()| Client::connect(server.port));
    let meanwhile = [
        "HSET @ x y",
        "FLUSHDB",
        "FLUSHALL",
        "DEBUG RELOAD",
        "CLUSTER FLUSHSLOT 15495",
        "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1; PING; CONFIG SET maxmemory 0",
    ];
    let changes = meanwhile
        .map(|change| ("PING", change))
        .into_iter()
        .chain([("PEXPIRE @ 100", "DEBUG SLEEP 0.1; TYPE @")]);
    for (before, change) in changes {
        wait_until("the other client has seen the reader wait", || {
            pipeline(&mut other, "a", "SELECT 1; SET kept 1; SELECT 0");
            fill(&mut reader, "a", "HSET @ $ $$$$");
            let whole = at_once(&mut reader, "a", "HGETALL @");
            send(&mut reader, "a", &format!("{before}; HGETALL @"));
            let clients = pipeline(&mut other, "a", &format!("CLIENT LIST; {change}"))[0].text();
            let (_, reply) = (reader.read(), reader.read().unwrap());
            let has_waited = clients.contains("flags=b");
            assert!(!has_waited || reply == whole, "{change}");
            has_waited
        });
    }
}

#[test]
fn it_is_one_call_with_its_whole_size_and_leaves_no_memory() {
    let (server, mut client) = ingress();
    let used = |core: u16| -> i64 {
        let text = Client::connect(server.port + core).line("INFO memory").text();
        text.lines().find_map(|line| line.strip_prefix("used_memory:")?.parse().ok()).unwrap()
    };
    let empty = [0, 1].map(used);
    KEYS.into_iter().for_each(|key| fill(&mut client, key, "RPUSH @ $"));
    wait_until("the buffers of the requests have shrunk", || {
        (0..2).all(|core| used(core) - empty[usize::from(core)] < ELEMENTS as i64 * 520 + 600_000)
    });
    let before = [0, 1].map(used);
    pipeline(&mut client, "", "LRANGE a 0 -1; LRANGE b 0 -1");
    assert!(client.line("INFO commandstats").text().contains("cmdstat_lrange:calls=2,"));
    let logged = format!("{:?}", client.line("COMMANDLOG GET -1 large-reply"));
    assert_eq!(logged.matches(&(ELEMENTS * 520 + 7).to_string()).count(), 2, "{logged}");
    wait_until("each core has freed its own", || {
        (0..2).all(|core| (used(core) - before[usize::from(core)]).abs() < 700_000)
    });
}

#[test]
fn a_skipped_reply_is_skipped_also_if_it_comes_later() {
    let (_server, mut client) = ingress();
    for key in KEYS {
        fill(&mut client, key, "RPUSH @ $");
        for command in ["LRANGE @ 0 -1", "BLPOP {@}none 0.01", "WAIT 1 10"] {
            send(&mut client, key, &format!("CLIENT REPLY SKIP; {command}"));
            assert_eq!(client.line("PING").text(), "PONG", "{command}");
        }
    }
}
