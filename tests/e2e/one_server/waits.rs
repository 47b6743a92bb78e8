//! Each way to wait, by each event that may end the wait or the connection, with local and remote keys. The clients of the
//! ingress must see what those of Valkey see, and leave the same data.

use std::io::{Read, Write};
use std::net::TcpStream;

use kit::standalone_peer;

use super::*;

/// A request that waits, and commands for its keys `$1` and `$2`. `$s` and `$ms` are its timeout.
#[derive(Clone, Copy)]
struct Way {
    request: &'static str,
    /// What the same client has sent before.
    earlier: &'static str,
    /// Gives it what it waits for.
    feed: &'static str,
    /// Shows what it has taken or written.
    inspect: &'static str,
}

const PLAIN: Way = Way { request: "", earlier: "PING", feed: "PING", inspect: "MGET $1 $2" };
const LIST: Way = Way { feed: "RPUSH $2 x", inspect: "LLEN $1;LLEN $2", ..PLAIN };
const SORTED: Way = Way { feed: "ZADD $2 1 x", inspect: "ZCARD $2", ..PLAIN };
const STREAM: Way = Way {
    earlier: "XGROUP CREATE $1 g 0 MKSTREAM;XGROUP CREATE $2 g 0 MKSTREAM",
    feed: "XADD $2 1 f x",
    inspect: "XPENDING $2 g",
    ..PLAIN
};

const BLOCKED: &[Way] = &[
    Way { request: "BRPOP $2 $s", ..LIST },
    Way { request: "BLPOP $1 $2 $s", ..LIST },
    Way { request: "BLMPOP $s 2 $1 $2 LEFT", ..LIST },
    Way { request: "BLMOVE $2 $1 LEFT LEFT $s", ..LIST },
    Way { request: "BZPOPMIN $1 $2 $s", ..SORTED },
    Way { request: "BZMPOP $s 2 $1 $2 MAX", ..SORTED },
    Way { request: "XREAD BLOCK $ms STREAMS $1 $2 0 0", ..STREAM },
    Way { request: "XREADGROUP GROUP g c BLOCK $ms STREAMS $1 $2 > >", ..STREAM },
    Way { request: "WAIT 1 $ms", ..PLAIN },
    Way { request: "WAITAOF 0 1 $ms", ..PLAIN },
];

const LISTENING: &[Way] = &[
    Way { request: "SUBSCRIBE $2", feed: "PUBLISH $2 x", ..PLAIN },
    Way { request: "PSUBSCRIBE $2", feed: "PUBLISH $2 x", ..PLAIN },
    Way { request: "SSUBSCRIBE $2", feed: "SPUBLISH $2 x", ..PLAIN },
    Way { request: "MONITOR", ..PLAIN },
];

const PAUSE: &str = "CLIENT PAUSE 100000 WRITE";
const PAUSED_POP: Way = Way { request: "BLPOP $1 $2 0", earlier: "RPUSH $2 first", ..LIST };

/// These wait for the end of CLIENT PAUSE.
const PAUSED: &[Way] = &[
    Way { request: "INCR $2", ..PLAIN },
    Way { request: "EXEC", earlier: "MULTI;INCR $1;INCR $2", ..PLAIN },
    Way { request: "MSET $1 x $2 y", ..PLAIN },
    Way { request: "EVAL \"return redis.pcall('INCR', KEYS[2])\" 2 $1 $2", ..PLAIN },
    PAUSED_POP,
    Way { request: "PUBLISH $2 x", ..PLAIN },
];

/// The hash tags of the two keys. The clients are on the core of `b`.
const PLACES: [[&str; 2]; 5] = [["b", "b"], ["a", "a"], ["b", "a"], ["a", "b"], ["c", "a"]];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Event {
    /// Another client sends these commands.
    Once(&'static str),
    /// The same for each waiting client, whose ID is `$id`.
    ForEach(&'static str),
    OwnTimeout,
    /// The directive `timeout`.
    IdleTimeout,
    KeyExpires,
    BecomesReplica,
    ClientCloses,
}

const OF_CLIENTS: &[Event] = &[
    Event::Once("PING"),
    Event::ForEach("CLIENT UNBLOCK $id"),
    Event::ForEach("CLIENT UNBLOCK $id ERROR"),
    Event::ForEach("CLIENT KILL ID $id"),
    Event::Once("ACL DELUSER worker"),
    Event::Once("ACL SETUSER worker resetkeys resetchannels"),
    Event::IdleTimeout,
    Event::BecomesReplica,
];

const OF_BLOCKED: &[Event] = &[
    Event::OwnTimeout,
    Event::KeyExpires,
    Event::ForEach("DEL $2"),
    Event::ForEach("SET $2 text"),
    Event::ForEach("RENAME $2 $1"),
    Event::ForEach("MOVE $2 1"),
    Event::ForEach("XGROUP DESTROY $2 g"),
    Event::ForEach("MULTI;$feed;DEL $2;EXEC"),
    Event::ForEach("SELECT 1;$feed;MOVE $2 0;SELECT 0"),
    Event::Once("FLUSHALL"),
    Event::Once("SWAPDB 0 1"),
];

struct Waiter {
    way: Way,
    keys: [String; 2],
    id: String,
    client: Option<Client>,
    seen: Vec<String>,
}

impl Waiter {
    fn fill_in(&self, lines: &str) -> String {
        let lines = lines.replace("$feed", self.way.feed).replace("$id", &self.id);
        lines.replace("$1", &self.keys[0]).replace("$2", &self.keys[1])
    }

    /// Has `other` run commands about this client or its keys.
    fn note(&mut self, other: &mut Client, lines: &str) {
        self.seen.extend(replies(other, &self.fill_in(lines)));
    }

    /// Reads all that it has got, except the lines of MONITOR.
    fn read_all(&mut self) {
        let Some(mut client) = self.client.take() else { return };
        client.try_send(b"RESET\r\n");
        while !self.seen.last().is_some_and(|last| last == "+RESET" || last == "closed") {
            let reply = client.read().map_or("closed".into(), |reply| reply.to_string());
            self.seen.extend(Some(reply).filter(|reply| !reply.contains("] \"")));
        }
    }
}

fn replies(client: &mut Client, lines: &str) -> Vec<String> {
    send(client, lines);
    lines.split(';').map(|_| next(client)).collect()
}

fn wait_for_listed(admin: &mut Client, field: &str, count: usize) {
    wait_until(field, || admin.line("CLIENT LIST").text().matches(field).count() == count);
}

fn cause(event: Event, admin: &mut Client, waiters: &mut [Waiter], connect: &dyn Fn() -> Client) {
    match event {
        Event::Once(lines) => expect(admin, lines, ""),
        Event::ForEach(lines) => waiters.iter_mut().for_each(|waiter| waiter.note(admin, lines)),
        Event::OwnTimeout => wait_for_listed(admin, "flags=b", 0),
        Event::IdleTimeout => {
            let mut idle = connect();
            expect(&mut idle, "CONFIG SET timeout 1", "+OK");
            assert_eq!(idle.read(), None);
            *admin = connect();
            expect(admin, "CONFIG SET timeout 0", "+OK");
        }
        Event::KeyExpires => {
            waiters.iter_mut().for_each(|waiter| waiter.note(admin, "PEXPIRE $2 20"));
            wait_until("they expire unread", || admin.info("db0").contains("expires=0"));
        }
        Event::BecomesReplica => {
            let lines = format!("REPLICAOF 127.0.0.1 {};CLIENT UNPAUSE", free_ports(1));
            expect(admin, &lines, "+OK");
            wait_until("no client waits", || admin.info("blocked_clients") == "0");
            expect(admin, "REPLICAOF NO ONE", "+OK");
        }
        Event::ClientCloses => {
            waiters.iter_mut().for_each(|waiter| waiter.client = None);
            wait_for_listed(admin, "user=worker", 0);
        }
    }
}

/// Lets clients wait, causes `event`, and then ends the waits that are left. Returns a line for each client, after one with the
/// number of blocked clients. That must become the `wanted` one: a request that awaits its turn is not blocked yet.
fn observe(
    connect: &dyn Fn() -> Client,
    ways: &[Way],
    start: &str,
    event: Event,
    wanted: Option<&String>,
) -> Vec<String> {
    let (mut admin, mut waiters) = (connect(), Vec::new());
    expect(&mut admin, "FLUSHALL;ACL SETUSER worker on nopass ~* &* +@all", "+OK");
    for (way, tags) in ways.iter().flat_map(|way| PLACES.map(|tags| (*way, tags))) {
        let (mut client, keys) = (connect(), [0, 1].map(|i| format!("{{{}}}{}.{i}", tags[i], waiters.len())));
        let id = replies(&mut client, "AUTH worker x;CLIENT ID")[1][1..].to_owned();
        let waiter = Waiter { way, keys, id, client: None, seen: Vec::new() };
        expect(&mut client, &waiter.fill_in(&format!("{};TYPE $2", way.earlier)), "+");
        waiters.push(Waiter { client: Some(client), ..waiter });
    }
    expect(&mut admin, start, "+");
    let (s, ms) = if event == Event::OwnTimeout { ("0.05", "50") } else { ("0", "0") };
    for waiter in &mut waiters {
        let request = waiter.fill_in(waiter.way.request).replace("$ms", ms).replace("$s", s);
        send(waiter.client.as_mut().unwrap(), &request);
        waiter.seen.push(request);
    }
    wait_for_listed(&mut admin, "cmd=type user=worker", 0);
    let mut lines = Vec::new();
    if event != Event::OwnTimeout {
        let mut count = || format!("blocked_clients:{}", admin.info("blocked_clients"));
        wanted.inspect(|wanted| wait_until(wanted, || count() == **wanted));
        lines.push(count());
    }
    cause(event, &mut admin, &mut waiters, connect);
    expect(&mut admin, "CLIENT UNPAUSE", "+OK");
    if start == PAUSE {
        wait_for_listed(&mut admin, "flags=b", 0);
    }
    for mut waiter in waiters {
        // A write would hide that a change of the key has gone unnoticed.
        if !OF_BLOCKED.contains(&event) {
            expect(&mut admin, &waiter.fill_in("$feed"), "");
        }
        expect(&mut admin, &waiter.fill_in("CLIENT UNBLOCK $id"), ":");
        waiter.read_all();
        waiter.note(&mut admin, waiter.way.inspect);
        lines.push(waiter.seen.join(" | "));
    }
    lines
}

/// `start` runs just before the clients send their requests.
fn compare(ways: &[Way], start: &str, events: &[Event]) {
    let ours = Server::start(3, &["--ingress-standalone", "yes", "--save", ""]);
    let valkey = standalone_peer("VALKEY_SERVER", &[]);
    let mut differences = String::new();
    for &event in events {
        let wanted = observe(&|| Client::connect(valkey.port), ways, start, event, None);
        let seen = observe(&|| ours.client_on(0), ways, start, event, wanted.first());
        for (wanted, seen) in wanted.iter().zip(seen).filter(|(wanted, seen)| *wanted != seen) {
            differences += &format!("{event:?}\n  Valkey: {wanted}\n  here:   {seen}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn blocked_clients_fare_as_in_valkey() {
    compare(BLOCKED, "PING", &[OF_CLIENTS, OF_BLOCKED, &[Event::ClientCloses]].concat());
}

#[test]
fn subscribers_and_monitors_fare_as_in_valkey() {
    compare(LISTENING, "PING", &[OF_CLIENTS, &[Event::ClientCloses]].concat());
}

#[test]
fn paused_clients_fare_as_in_valkey() {
    compare(PAUSED, PAUSE, OF_CLIENTS);
    // Unlike in Valkey, the other requests still run: the client may have closed only its sending side (`half_closed`).
    compare(&[PAUSED_POP], PAUSE, &[Event::ClientCloses]);
}

#[test]
fn the_idle_time_of_a_client_begins_when_its_wait_ends() {
    let server = Server::start(2, &[]);
    let mut clients = ["a", "b"].map(|key| (server.client_on(0), key));
    clients.iter_mut().for_each(|(client, key)| send(client, &format!("BLPOP {key} 1.1")));
    clients.iter_mut().for_each(|(client, _)| assert_eq!(next(client), "null"));
    let list = server.client().line("CLIENT LIST").text();
    let is_rested = |line: &&str| {
        let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
        field("cmd=") == Some("blpop") && field("idle=") != field("age=")
    };
    assert_eq!(list.lines().filter(is_rested).count(), 2, "{list}");
}

/// The table cannot tell the two nulls of RESP2 apart.
#[test]
fn a_move_times_out_with_a_null_array() {
    let (ours, valkey) = (Server::start(2, &[]), standalone_peer("VALKEY_SERVER", &[]));
    for port in [valkey.port, ours.ingress] {
        let (mut socket, mut replies) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), String::new());
        socket.write_all(b"BLMOVE a b LEFT LEFT 0.01\r\nBRPOPLPUSH a a 0.01\r\nQUIT\r\n").unwrap();
        socket.read_to_string(&mut replies).unwrap();
        assert_eq!(replies, "*-1\r\n*-1\r\n+OK\r\n");
    }
}

/// Valkey runs all that it has read before it sends a reply. Here, requests wait for the siblings in between.
#[test]
fn a_pipeline_runs_to_its_end_if_its_client_closes_without_reading() {
    let server = Server::start(3, &[]);
    let mut reader = server.client();
    for step in
        ["RENAME a c", "MSET a 1 c 1", "EVAL return(1) 0", "MULTI;INCR b;INCR c;EXEC", "WAIT 0 0", "DBSIZE"]
    {
        expect(&mut reader, "FLUSHALL", "+OK");
        send(&mut server.client_on(0), &format!("INCR a;{step};INCR count;").repeat(100));
        wait_until(step, || reader.line("GET count").text() == "100");
    }
}
