//! Each reason to refuse a command holds on each path that a command can take.

use std::fs;

use kit::{Client, free_ports, wait_until};

use crate::one_server::{Server, expect, next, send};

const LIBRARY: &str =
    r##"FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return 1 end)""##;

/// The paths of a write from a client of the first core, which has `b` and not `a`: what is sent beforehand, and the
/// request that is refused.
const PATHS: [(&str, &str); 13] = [
    ("PING", "SET b new"),
    ("PING", "SET a new"),
    ("PING", "MSET b new a new"),
    ("MULTI", "SET b new"),
    ("MULTI", "SET a new"),
    ("MULTI", "MSET b new a new"),
    ("MULTI;DEL b;SET b new", "EXEC"),
    ("MULTI;DEL a;SET a new", "EXEC"),
    ("MULTI;DEL b;SET a new", "EXEC"),
    ("PING", r#"EVAL "return redis.call('set', 'b', 'new')" 0"#),
    ("PING", r#"EVAL "return redis.call('set', KEYS[1], 'new')" 1 a"#),
    ("PING", r##"EVAL "#!lua\nreturn redis.call('mset', 'b', 'new', 'a', 'new')" 2 a b"##),
    ("PING", LIBRARY),
];

/// A state of the server that forbids writes.
struct Reason {
    error: &'static str,
    begin: fn(&Server),
    end: &'static str,
}

const REASONS: [Reason; 5] = [
    Reason {
        error: "OOM",
        begin: |server| expect(&mut server.client(), "CONFIG SET maxmemory 1", "+OK"),
        end: "CONFIG SET maxmemory 0",
    },
    Reason {
        error: "NOREPLICAS",
        begin: |server| expect(&mut server.client(), "CONFIG SET min-replicas-to-write 1", "+OK"),
        end: "CONFIG SET min-replicas-to-write 0",
    },
    Reason {
        error: "MISCONF",
        begin: |server| (0..2).for_each(|core| break_saves(server, core)),
        end: "CONFIG SET stop-writes-on-bgsave-error no",
    },
    Reason {
        error: "READONLY",
        begin: |server| {
            expect(&mut server.client(), &format!("REPLICAOF 127.0.0.1 {}", free_ports(1)), "+OK")
        },
        end: "REPLICAOF NO ONE",
    },
    Reason {
        error: "BUSY",
        begin: |server| {
            let mut caller = server.client_on(1);
            send(&mut caller, r#"EVAL "while true do end" 0"#);
            wait_until("the script is suspended", || server.core(0).line("PING").text().starts_with("BUSY"));
        },
        end: "SCRIPT KILL",
    },
];

fn break_saves(server: &Server, core: u16) {
    fs::create_dir_all(server.process.folder.join(format!("{}/dump.rdb/full", server.process.port + core)))
        .unwrap();
    let mut core = server.core(core);
    expect(&mut core, "BGSAVE", "+Background");
    wait_until("the save has failed", || core.info("rdb_last_bgsave_status") == "err");
}

/// Runs `check` on a server with the keys `a` and `b`, with and without split commands. It returns how many requests
/// were refused. Each must be counted once, and none may have changed anything.
fn refuses(check: impl Fn(&Server) -> usize) {
    for splits in ["no", "yes"] {
        let args = ["--ingress-split-commands", splits, "--save", "3600 1", "--busy-reply-threshold", "200"];
        let server = Server::start(2, &args);
        let mut client = server.client();
        expect(&mut client, "MSET a old b old", "+OK");
        let refused = check(&server);
        wait_until("no script is left", || {
            (0..2).all(|core| !server.core(core).line("PING").text().starts_with("BUSY"))
        });
        expect(&mut client, "MGET a b", "*[old, old]");
        (0..2).for_each(|core| expect(&mut server.core(core), "FUNCTION LIST", "*[]"));
        assert_eq!(rejected_writes(&mut client), refused);
    }
}

fn rejected_writes(client: &mut Client) -> usize {
    let stats = client.line("INFO commandstats").text();
    let count = |name| {
        let line = stats.lines().find(|line| line.split(':').next() == Some(name)).unwrap_or_default();
        line.split(',').find_map(|field| field.strip_prefix("rejected_calls=")?.parse().ok()).unwrap_or(0)
    };
    ["cmdstat_set", "cmdstat_mset", "cmdstat_exec", "cmdstat_eval", "cmdstat_function|load"]
        .map(count)
        .iter()
        .sum()
}

/// Sends the request of each path while `reason` holds.
fn try_paths(server: &Server, reason: &Reason, paths: &[(&str, &str)]) -> usize {
    let mut clients: Vec<Client> = paths.iter().map(|_| server.client_on(0)).collect();
    for (client, (before, _)) in clients.iter_mut().zip(paths) {
        expect(client, before, "+");
    }
    (reason.begin)(server);
    for (client, (before, request)) in clients.iter_mut().zip(paths) {
        send(client, request);
        let reply = next(client);
        assert!(reply.starts_with('-') && reply.contains(reason.error), "{before};{request}: {reply}");
    }
    expect(&mut server.client(), reason.end, "+OK");
    for (client, _) in clients.iter_mut().zip(paths).filter(|(_, (before, _))| *before == "MULTI") {
        expect(client, "EXEC", "-EXECABORT");
    }
    paths.len()
}

#[test]
fn each_state_refuses_each_path() {
    for reason in &REASONS {
        refuses(|server| try_paths(server, reason, &PATHS));
    }
}

#[test]
fn the_state_of_one_core_refuses_all_that_needs_it() {
    let reason = Reason { begin: |server| break_saves(server, 1), ..REASONS[2] };
    let needs_a = [1, 2, 4, 5, 7, 8, 10, 11, 12].map(|path| PATHS[path]);
    refuses(|server| try_paths(server, &reason, &needs_a));
}

#[test]
fn each_kind_of_client_is_refused_on_each_path() {
    let kinds = [
        ("SUBSCRIBE news", "-ERR Can't execute"),
        ("ACL SETUSER reader on nopass ~* +@read;AUTH reader any", "-NOPERM"),
        ("MONITOR", "-ERR Replica can't interact"),
    ];
    let requests = PATHS[..3].iter().map(|(_, request)| *request).chain([LIBRARY]);
    for (becomes, error) in kinds {
        refuses(|server| {
            let mut client = server.client_on(0);
            expect(&mut client, becomes, "");
            requests.clone().map(|request| expect(&mut client, request, error)).count()
        });
    }
}

#[test]
fn a_transaction_can_read_and_delete_while_the_memory_is_full() {
    let server = Server::start(2, &[]);
    let mut client = server.client_on(0);
    expect(&mut client, "MSET a 1 b 2 {b}2 3;CONFIG SET maxmemory 1", "+OK");
    expect(&mut client, "MULTI;DEL a;SET b 4;EXEC", "-EXECABORT");
    let growing = r#"MULTI;DEL b;EVAL "redis.call('SET', KEYS[1], 4)" 1 b;EXEC"#;
    [&mut client, &mut server.core(0)].into_iter().for_each(|client| expect(client, growing, "-EXECABORT"));
    expect(&mut client, "MULTI;GET a;DEL a b;EXEC", "*[1, :2]");
    expect(&mut server.core(0), "MULTI;GET {b}2;DEL {b}2;EXEC", "*[3, :1]");
}

#[test]
fn a_transaction_that_fills_the_memory_runs_to_its_end() {
    let server = Server::start(2, &[]);
    let mut client = server.client_on(0);
    let requests = [
        "MULTI;SETRANGE {b}large 8000000 x;SET b new;EXEC",
        "MULTI;SETRANGE {a}large 8000000 x;SET a new;EXEC",
        "MULTI;SETRANGE {a}large 8000000 x;SET b new;EXEC",
    ];
    let empty: u64 = client.info("used_memory").parse().unwrap();
    for request in requests {
        expect(&mut client, "CONFIG SET maxmemory 0;DEL {a}large {b}large", ":");
        let mut used = || client.info("used_memory").parse::<u64>().unwrap();
        wait_until("the memory is free", || used() < empty + 1_000_000);
        expect(&mut client, &format!("CONFIG SET maxmemory {}", empty + 4_000_000), "+OK");
        // A core hears of the memory of the others a moment later.
        wait_until("both cores have room", || client.line("MSET a old b old").text() == "OK");
        expect(&mut client, request, "*[:8000001, +OK]");
    }
}
