//! A migration with MIGRATE that has failed or is cancelled neither hides keys nor brings them back.

use std::thread;

use kit::{Client, Process, Value, ringmaster, wait_until};

use crate::nodes::{Implementation, address, all_agree, ask, attach, cluster, manage};
use crate::one_server::{Server, expect};

/// The slot of `{b}`, on its way from the first core of a server to another process.
struct Move {
    source: Server,
    target: Process,
}

impl Move {
    /// Of `count` counters that stand at 100, the first `moved` are on the target.
    fn begin(count: usize, moved: usize) -> Move {
        let (source, target) = (Server::start(2, &[]), ringmaster(1, &[]));
        source.client().lines((0..count).map(|i| format!("SET {{b}}{i} 100")));
        expect(&mut source.core(0), &format!("CLUSTER MEET 127.0.0.1 {}", target.port), "+OK");
        target.connect_when_ok();
        let it = Move { source, target };
        let [from, to] = it.nodes().map(|node| ask(node, "CLUSTER MYID"));
        for (node, state) in
            [(&it.target, format!("IMPORTING {from}")), (&it.source.process, format!("MIGRATING {to}"))]
        {
            wait_until("they know each other", || {
                ask(node, &format!("CLUSTER SETSLOT 3300 {state}")) == "OK"
            });
        }
        it.source
            .core(0)
            .lines((0..moved).map(|i| format!("MIGRATE 127.0.0.1 {} {{b}}{i} 0 30000", it.target.port)));
        it
    }

    fn nodes(&self) -> [&Process; 2] {
        [&self.source.process, &self.target]
    }

    /// Leaves the target frozen, with `{b}1` in its socket.
    fn time_out(&self) {
        self.target.freeze();
        expect(
            &mut self.source.core(0),
            &format!("MIGRATE 127.0.0.1 {} {{b}}1 0 50", self.target.port),
            "-IOERR",
        );
    }

    /// The reply to a client that follows a redirection to the target.
    fn follow(&self, line: &str) -> Value {
        let reply = self.source.client().line(line);
        let mut target = Client::connect(self.target.port);
        match reply.text().split(' ').next() {
            Some("ASK") => _ = target.line("ASKING"),
            Some("MOVED") => {}
            _ => return reply,
        }
        target.line(line)
    }

    fn repair(&self) {
        manage(&["fix", &address(&self.target)]).expect("it is repaired");
        wait_until("no slot is open", || manage(&["check", &address(&self.target)]).is_ok());
    }
}

#[test]
fn a_key_cannot_be_deleted_while_the_target_may_have_a_copy() {
    let it = Move::begin(4, 1);
    expect(&mut it.source.client(), "SET a 1", "+OK");
    it.time_out();
    it.target.thaw();
    for mut client in [it.source.core(0), it.source.client_on(0), it.source.client_on(1)] {
        for request in
            ["DEL {b}1", "PEXPIRE {b}1 1", "FLUSHALL", "FLUSHDB", "EVAL \"redis.call('del',KEYS[1])\" 1 {b}1"]
        {
            expect(&mut client, request, "-TRYAGAIN");
        }
    }
    expect(&mut it.source.core(0), "CLUSTER FLUSHSLOT 3300", "-TRYAGAIN");
    expect(&mut it.source.client(), "DEL a {b}1", "-TRYAGAIN");
    expect(&mut it.source.client(), "EXISTS a {b}1", ":2");
    it.repair();
    assert_eq!(["DEL {b}1", "EXISTS {b}1"].map(|line| it.follow(line)), [1, 0].map(Value::Integer));
}

#[test]
fn a_source_that_can_fail_over_redirects_a_transaction_only_when_all_its_keys_have_moved() {
    let (it, replica) = (Move::begin(2, 1), ringmaster(1, &[]));
    attach(&replica, &it.source.process);
    let mut source = it.source.core(0);
    wait_until("it knows its replica", || source.line("CLUSTER NODES").text().contains(" slave "));
    expect(&mut source, "MULTI;INCR {b}0;INCR {b}1;EXEC", "-TRYAGAIN");
    expect(&mut source, "MULTI;INCR {b}0;EXEC", "-ASK");
    expect(
        &mut it.source.client_on(0),
        "MULTI;INCR {b}0;EVAL \"redis.call('INCR',KEYS[1])\" 1 {b}1;EXEC",
        "-TRYAGAIN",
    );
}

#[test]
fn a_copy_that_arrives_late_expires_with_its_key() {
    let it = Move::begin(2, 1);
    expect(&mut it.source.core(0), "PEXPIREAT {b}1 9000000000000", ":1");
    it.time_out();
    it.target.thaw();
    let mut target = Client::connect(it.target.port);
    wait_until("it has arrived", || target.line("DBSIZE") == Value::Integer(2));
    expect(&mut target, "ASKING;PEXPIRETIME {b}1", ":9000000000000");
}

#[test]
fn the_copy_of_an_evicted_key_has_its_last_value() {
    let it = Move::begin(2, 1);
    it.time_out();
    it.target.thaw();
    let last = if it.follow("SET {b}1 new") == Value::ok() { "new" } else { "100" };
    wait_until("it has arrived", || Client::connect(it.target.port).line("DBSIZE") == Value::Integer(2));
    expect(&mut it.source.core(0), "CONFIG SET maxmemory-policy allkeys-random maxmemory 1", "+OK");
    wait_until("it is evicted", || it.source.core(0).line("DBSIZE") == Value::Integer(0));
    assert_eq!(it.follow("GET {b}1").text(), last);
}

#[test]
fn redis_cli_repairs_a_slot_under_load_whichever_node_has_more_keys() {
    for moved in [400, 600] {
        let (it, mut counters) = (Move::begin(1000, moved), [100; 1000]);
        thread::scope(|scope| {
            let repair = scope.spawn(|| it.repair());
            for i in (0..).map(|step| step * 387 % 1000).take_while(|_| !repair.is_finished()) {
                if let Value::Integer(count) = it.follow(&format!("INCR {{b}}{i}")) {
                    counters[i] += 1;
                    assert_eq!(count, counters[i]);
                }
            }
        });
        let mut owner = it.nodes()[usize::from(moved > 500)].connect_when_ok();
        for (i, count) in counters.iter().enumerate() {
            assert_eq!(owner.line(&format!("INCR {{b}}{i}")), Value::Integer(count + 1));
        }
    }
}

#[test]
fn the_source_keeps_its_keys_if_a_repair_stops_after_giving_the_slot_to_the_target() {
    let it = Move::begin(3, 2);
    let steps = "CLUSTER SETSLOT 3300 STABLE;MULTI;CLUSTER DELSLOTS 3300;CLUSTER ADDSLOTS 3300;CLUSTER BUMPEPOCH;EXEC";
    expect(&mut Client::connect(it.target.port), steps, "");
    wait_until("the source has heard it", || ask(&it.source.process, "GET {b}2").starts_with("MOVED"));
    expect(&mut it.target.connect_when_ok(), "INCR {b}2", "-TRYAGAIN");
    it.repair();
    assert_eq!(it.follow("INCR {b}2"), Value::Integer(101));
}

#[test]
fn stable_closes_only_a_slot_that_is_whole_unless_the_rest_is_given_up() {
    let it = Move::begin(2, 0);
    let mut source = it.source.core(0);
    expect(&mut source, "CLUSTER SETSLOT 3300 STABLE;INCR {b}new", ":1");
    let [own, other] = it.nodes().map(|node| ask(node, "CLUSTER MYID"));
    let port = it.target.port;
    expect(
        &mut source,
        &format!("CLUSTER SETSLOT 3300 MIGRATING {other};MIGRATE 127.0.0.1 {port} {{b}}0 0 30000"),
        "+OK",
    );
    expect(&mut source, "CLUSTER SETSLOT 3300 STABLE;GET {b}0", "-TRYAGAIN");
    expect(&mut source, "GET {b}1", "100");
    expect(&mut source, &format!("CLUSTER SETSLOT 3300 NODE {own};INCR {{b}}0"), ":1");
}

#[test]
fn an_ask_from_before_stable_creates_no_key_on_the_target() {
    let it = Move::begin(1, 0);
    let (mut source, mut target) = (it.source.core(0), Client::connect(it.target.port));
    expect(&mut source, "INCR {b}new", "-ASK");
    expect(&mut source, "CLUSTER SETSLOT 3300 STABLE", "+OK");
    expect(&mut target, "ASKING;INCR {b}new", "-TRYAGAIN");
    let [from, to] = it.nodes().map(|node| ask(node, "CLUSTER MYID"));
    expect(&mut source, &format!("CLUSTER SETSLOT 3300 MIGRATING {to}"), "+OK");
    // The source may have repeated its question.
    wait_until("the import is resumed", || {
        expect(&mut target, &format!("CLUSTER SETSLOT 3300 IMPORTING {from};ASKING"), "+OK");
        target.line("INCR {b}new") == Value::Integer(1)
    });
}

#[test]
fn a_source_keeps_its_keys_when_the_repair_makes_a_redis_target_the_owner() {
    let (masters, _) = cluster([Implementation::Ours, Implementation::Redis, Implementation::Ours], &[]);
    let (source, target) = (&masters[0], &masters[1]);
    let [from, to] = [source, target].map(|node| ask(node, "CLUSTER MYID"));
    Client::connect(source.port).lines((0..5).map(|i| format!("SET {{b}}{i} 100")));
    assert_eq!(ask(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {from}")), "OK");
    assert_eq!(ask(source, &format!("CLUSTER SETSLOT 3300 MIGRATING {to}")), "OK");
    for i in 0..3 {
        assert_eq!(ask(source, &format!("MIGRATE 127.0.0.1 {} {{b}}{i} 0 30000", target.port)), "OK");
    }
    // The tool begins like this, and the claim can reach the source before its next command does.
    Client::connect(target.port).lines(
        ["SETSLOT 3300 STABLE", "DELSLOTS 3300", "ADDSLOTS 3300", "BUMPEPOCH"]
            .map(|words| format!("CLUSTER {words}")),
    );
    for node in [source, &masters[2]] {
        wait_until("it has heard the claim", || {
            ask(node, "GET {b}4") == format!("MOVED 3300 {}", address(target))
        });
    }
    expect(&mut Client::connect(source.port), "CLUSTER COUNTKEYSINSLOT 3300", ":2");
    manage(&["fix", &address(source)]).expect("it is repaired");
    wait_until("no slot is open", || manage(&["check", &address(source)]).is_ok());
    expect(&mut Client::connect(target.port), "EXISTS {b}0 {b}1 {b}2 {b}3 {b}4", ":5");
}

#[test]
fn a_replica_does_not_keep_a_slot_open_for_which_its_master_has_timed_out() {
    for (state, sign) in [("IMPORTING", "-<-"), ("MIGRATING", "->-")] {
        let (source, target, replica) =
            (Implementation::Ours.master(), ringmaster(1, &[]), ringmaster(1, &[]));
        let (master, other) = if state == "IMPORTING" { (&target, &source) } else { (&source, &target) };
        let other = ask(other, "CLUSTER MYID");
        ask(&source, &format!("CLUSTER MEET 127.0.0.1 {}", target.port));
        attach(&replica, master);
        all_agree(&[&source, &target, &replica]);
        replica.freeze();
        let mut client = Client::connect(master.port);
        expect(&mut client, &format!("CLUSTER SETSLOT 3300 {state} {other} TIMEOUT 50"), "-NOREPLICAS");
        replica.thaw();
        // This replies when the replica has run it, and all that came before.
        expect(&mut client, &format!("CLUSTER SETSLOT 3301 {state} {other} TIMEOUT 30000"), "+OK");
        let nodes = ask(&replica, "CLUSTER NODES");
        assert!(nodes.contains(&format!("[3301{sign}")) && !nodes.contains("[3300"), "{nodes}");
    }
}
