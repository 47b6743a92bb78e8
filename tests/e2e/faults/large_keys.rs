//! CLUSTER MIGRATESLOTS with large keys that change after they were sent. A proxy holds the migration at that point.

use kit::{Client, Contents, Process, Value, empty_peer_with, ringmaster, wait_until};

use super::gate::{From, Proxy};
use crate::nodes::ask;
use crate::slot_migration::{migrate, state};

/// The rules that Valkey recommends for `masteruser`.
const COPIER: &str = "ACL SETUSER copier on >secret ~* +@write -restore -del -unlink -flushall -flushdb +select +ping \
                      +psync +replconf +cluster|syncslots";

/// Creates a key of each type in slot 3300. Each takes more than [`KEY_BYTES_MIN`] to send.
const FILL: &str = "for i = 1, 2000 do \
                      local text = string.rep(i .. ' ', 25) \
                      redis.call('APPEND', '{b}string', text) \
                      redis.call('RPUSH', '{b}list', text) redis.call('RPUSH', '{b}queue', text) \
                      redis.call('SADD', '{b}set', text) redis.call('ZADD', '{b}zset', i / 7, text) \
                      redis.call('HSET', '{b}hash', i, text) redis.call('XADD', '{b}stream', i .. '-0', 'f', text) \
                      redis.call('XADD', '{b}log', '*', 'f', text) \
                    end";

const KEY_BYTES_MIN: u64 = 200_000;

/// Times to live, and pending entries of which some are trimmed and some are deleted.
const DETAILS: &str = "EXPIRE {b}list 5000; EXPIRE {b}string 5000; HEXPIRE {b}hash 5000 FIELDS 2 1 2; \
    XGROUP CREATE {b}stream g 0; XREADGROUP GROUP g ann COUNT 9 STREAMS {b}stream >; XTRIM {b}stream MINID 3; \
    XDEL {b}stream 5-0; SET {b}small 1; SADD {b}few a b; \
    XADD {b}emptied 1-0 f v; XGROUP CREATE {b}emptied g 0; XREADGROUP GROUP g ann STREAMS {b}emptied >; \
    XTRIM {b}emptied MAXLEN 0; XADD {b}log IDMP producer 1 * f v";

/// Commands that change only a part of a large key.
const EDITS: &str = "APPEND {b}string x; SETRANGE {b}string 7 y; SETBIT {b}string 9 1; PERSIST {b}string; \
    LPUSH {b}list a b; RPOP {b}list 3; LSET {b}list 5 c; LMOVE {b}list {b}list LEFT RIGHT; \
    BLMOVE {b}queue {b}list RIGHT LEFT 0; RPOPLPUSH {b}queue {b}taken; LMOVE {b}taken {b}queue LEFT RIGHT; \
    BLPOP {b}none {b}queue 0; SPOP {b}set 5; SMOVE {b}few {b}set a; SMOVE {b}set {b}other a; SMOVE {b}few {b}set b; \
    ZINCRBY {b}zset 0.1 m; ZPOPMIN {b}zset 2; ZREMRANGEBYRANK {b}zset 10 20; EXPIRE {b}zset 7000; \
    HINCRBYFLOAT {b}hash n 0.1; HPERSIST {b}hash FIELDS 1 1; HEXPIRE {b}hash 9000 FIELDS 1 3; HDEL {b}hash 4; \
    XADD {b}stream MAXLEN 1996 * f v; XREADGROUP GROUP g bob COUNT 2 STREAMS {b}stream >; XACK {b}stream g 1-0 6-0; \
    XACKDEL {b}stream g IDS 1 7-0; XADD {b}log IDMP producer 2 * f v; \
    MULTI; ZINCRBY {b}zset 1 m; INCR {b}small; RENAME {b}zset {b}renamed; SET {b}zset new; EXEC; \
    ZINCRBY {b}renamed 1 m; EVAL redis.call('HINCRBY',KEYS[1],'count',1) 1 {b}hash; HPEXPIRE {b}hash 1 FIELDS 1 9";

/// Commands that replace or delete a large key, between others that change it.
const REPLACEMENTS: &str = "RPUSH {b}list a; DEL {b}list; SADD {b}list a; SET {b}string short; APPEND {b}string x; \
    SADD {b}set z; SUNIONSTORE {b}set {b}few {b}list; ZADD {b}zset 1 m; COPY {b}zset {b}copy; RENAME {b}small {b}zset; \
    HSET {b}hash f v; PEXPIRE {b}hash 1; RPUSH {b}queue a; MOVE {b}queue 2; XTRIM {b}stream MINID 7 DELREF";

const DATABASES: [u8; 3] = [0, 1, 2];

/// A migration of large keys in two databases, which has sent them all and stands still.
struct Held {
    source: Process,
    target: Process,
    gate: Proxy,
    client: Client,
}

fn ours(options: &[&str]) -> Process {
    ringmaster(1, options)
}

fn valkey(options: &[&str]) -> Process {
    empty_peer_with("VALKEY_SERVER", options)
}

fn run(client: &mut Client, lines: &str) {
    for line in lines.split("; ") {
        let reply = client.line(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply}");
    }
}

fn contents(node: &Process) -> [Contents; 3] {
    let client = &mut Client::connect(node.port);
    DATABASES.map(|db| {
        run(client, &format!("SELECT {db}"));
        let mut contents = Contents::read(client);
        // Its idempotent producer does not exist in Valkey.
        contents.0.remove(&b"{b}log"[..]);
        contents
    })
}

impl Held {
    fn new(start_target: fn(&[&str]) -> Process) -> Held {
        let mut gate = Proxy::new();
        let source = ours(&["--bootstrap", "yes", "--cluster-databases", "3"]);
        let target =
            start_target(&["--cluster-databases", "3", "--cluster-announce-port", &gate.port.to_string()]);
        gate.open(target.port);
        let mut client = source.connect_when_ok();
        run(&mut client, &format!("CLUSTER MEET 127.0.0.1 {}", target.port));
        wait_until("they know each other", || {
            ask(&target, "CLUSTER INFO").contains("cluster_slots_ok:16384")
                && ask(&source, "CLUSTER NODES").contains(&format!(":{}@", gate.port))
        });
        assert_eq!(ask(&target, COPIER), "OK");
        run(
            &mut client,
            "CONFIG SET masteruser copier masterauth secret cluster-manual-failover-timeout 60000",
        );
        for db in [1, 0] {
            run(&mut client, &format!("SELECT {db}"));
            assert_eq!(client.call(&["EVAL", FILL, "1", "{b}"]), Value::Null);
            run(&mut client, DETAILS);
        }
        gate.stop_at(From::Node, "REQUEST-PAUSE");
        migrate(&source, &target, "3300 3300");
        wait_until("the target has all keys", || {
            assert_ne!(state(&source), "failed", "{}", source.log());
            gate.holds()
        });
        Held { source, target, gate, client }
    }

    fn run_in_both_databases(&mut self, lines: &str) {
        run(&mut self.client, &format!("SELECT 1; {lines}; SELECT 0; {lines}"));
    }

    /// Lets the migration end, and compares the keys. Returns the bytes that the target has received for that.
    fn finish(&self) -> u64 {
        let received = || self.target.info("total_net_input_bytes").parse::<u64>().expect("a number");
        let (expected, before) = (contents(&self.source), received());
        self.gate.release();
        wait_until("it has ended", || ["success", "failed"].contains(&state(&self.source).as_str()));
        assert_eq!(state(&self.source), "success", "{}", self.target.log());
        let bytes = received() - before;
        wait_until("the target serves", || ask(&self.target, "CLUSTER INFO").contains("cluster_state:ok"));
        for (db, (found, expected)) in contents(&self.target).iter().zip(&expected).enumerate() {
            if let Some((key, values)) = found.difference(expected) {
                panic!("{} of database {db} differs:\n{values}", String::from_utf8_lossy(&key));
            }
        }
        bytes
    }
}

fn only_changes_follow(start_target: fn(&[&str]) -> Process) -> Held {
    let mut held = Held::new(start_target);
    held.run_in_both_databases(EDITS);
    wait_until("the fields have expired", || held.source.info("expired_fields") == "2");
    let bytes = held.finish();
    assert!(bytes < KEY_BYTES_MIN, "{bytes} bytes have followed");
    assert_eq!(Client::connect(held.target.port).line("XLEN {b}log"), Value::Integer(2002));
    held
}

#[test]
fn a_large_key_is_followed_by_its_changes() {
    let Held { target, .. } = &only_changes_follow(ours);
    run(
        &mut Client::connect(target.port),
        "XADD {b}log IDMP producer 1 * f v; XADD {b}log IDMP producer 2 * f v",
    );
    assert_eq!(
        Client::connect(target.port).line("XLEN {b}log"),
        Value::Integer(2002),
        "the target knows both duplicates"
    );
}

#[test]
fn a_large_key_is_followed_by_its_changes_to_valkey() {
    only_changes_follow(valkey);
}

#[test]
fn a_large_key_that_is_replaced_or_deleted_goes_again() {
    for start_target in [ours, valkey] {
        let mut held = Held::new(start_target);
        run(&mut held.client, REPLACEMENTS);
        wait_until("the hash has expired", || held.client.line("EXISTS {b}hash") == Value::Integer(0));
        held.finish();
    }
}

#[test]
fn changes_that_outgrow_their_keys_are_dropped_for_the_keys() {
    const WRITES: u64 = 100;
    let (mut held, value) = (Held::new(ours), "x".repeat(KEY_BYTES_MIN as usize));
    held.run_in_both_databases(EDITS);
    for _ in 0..WRITES {
        assert_eq!(held.client.call(&["LSET", "{b}list", "0", &value]), Value::ok());
    }
    let bytes = held.finish();
    assert!(bytes < WRITES * KEY_BYTES_MIN / 2, "{bytes} bytes have followed");
}

#[test]
fn an_evicted_key_does_not_live_on_at_the_target() {
    let mut held = Held::new(ours);
    run(&mut held.client, "RPUSH {b}list a; CONFIG SET maxmemory-policy volatile-ttl maxmemory 1");
    wait_until("the keys that expire are evicted", || held.source.info("evicted_keys") == "4");
    run(&mut held.client, "CONFIG SET maxmemory 0");
    held.finish();
}

#[test]
fn subscribers_of_the_target_hear_nothing_of_the_copy() {
    let mut held = Held::new(ours);
    let (mut subscriber, mut writer) = (Client::connect(held.target.port), Client::connect(held.target.port));
    run(&mut subscriber, "CONFIG SET notify-keyspace-events KA; PSUBSCRIBE __keyspace*");
    run(&mut held.client, "SADD {b}few c; SADD {b}set c");
    let Held { source, gate, .. } = &held;
    gate.release();
    wait_until("the slot has moved", || state(source) == "success");
    wait_until("the target serves", || writer.line("INCR {b}small") == Value::Integer(2));
    let first = subscriber.read().expect("a message").to_string();
    assert!(first.contains("incrby"), "{first}");
}
