//! Nothing sees or stores half of a script that runs past `busy-reply-threshold`.

use kit::{Client, Process, ringmaster, wait_until};

use crate::nodes::{self, ask, attach, is_master, same_data};
use crate::one_server::{Server, expect, next, send};

const QUICK: [&str; 4] = ["--busy-reply-threshold", "10", "--cluster-manual-failover-timeout", "60000"];
const EAGER: [&str; 6] =
    ["--busy-reply-threshold", "10", "--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes"];

/// Counts in its first key, waits for a failed login, and counts in its last key.
const SCRIPT: &str = "\"redis.call('incr', KEYS[1]) \
    while not redis.call('info', 'errorstats'):find('WRONGPASS') do end \
    return redis.call('incr', KEYS[#KEYS])\"";

/// A script that is suspended between its two writes, for as long as the test wants.
struct Script {
    caller: Client,
    port: u16,
    /// A blocked client. Its timeout shows that the background tasks have had their turn.
    witness: Client,
}

impl Script {
    /// Sends the commands `before` and the script at once. `keys` are the arguments after its text.
    fn start(port: u16, before: &str, keys: &str, witness_s: f32) -> Script {
        let [mut caller, mut witness, mut probe] = [(); 3].map(|()| Client::connect(port));
        expect(&mut witness, "PING", "+PONG");
        send(&mut witness, &format!("BLPOP {{b}}never {witness_s}"));
        send(&mut caller, &format!("{before};EVAL {SCRIPT} {keys}"));
        before.split(';').for_each(|line| assert!(!next(&mut caller).starts_with('-'), "{line}"));
        wait_until("the script is suspended", || probe.line("PING").text().starts_with("BUSY"));
        Script { caller, port, witness }
    }

    /// Lets the script end, and returns its reply; `None` if the server has ended first.
    fn finish(&mut self) -> Option<String> {
        self.witness.read();
        expect(&mut Client::connect(self.port), "AUTH nobody wrong", "-WRONGPASS");
        self.caller.read().map(|reply| reply.to_string())
    }
}

fn with_replica() -> (Process, Process) {
    let master = Server::start(1, &QUICK).process;
    let replica = ringmaster(1, &[&QUICK[..], &["--enable-debug-command", "yes"]].concat());
    attach(&replica, &master);
    nodes::all_agree(&[&master, &replica]);
    (master, replica)
}

#[test]
fn a_rewrite_that_falls_due_waits() {
    let args = [&QUICK[..], &["--appendonly", "yes", "--auto-aof-rewrite-min-size", "1kb"]].concat();
    let mut server = Server::start(2, &args);
    let filler = format!("MSET {{a}}x {0} {{b}}x {0}", "x".repeat(2000));
    assert_eq!(Script::start(server.ingress, &filler, "2 a b", 0.4).finish().unwrap(), ":1");
    for mut core in [server.core(0), server.core(1)] {
        wait_until("the file is rewritten", || {
            core.info("aof_rewrites") != "0" && core.info("aof_rewrite_in_progress") == "0"
        });
    }
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "MGET a b", "*[1, 1]");
}

#[test]
fn a_full_sync_that_falls_due_waits() {
    let master = Server::start(1, &[&QUICK[..], &["--repl-diskless-sync-delay", "1000"]].concat()).process;
    let replica = ringmaster(1, &["--enable-debug-command", "yes"]);
    ask(&replica, &format!("CLUSTER MEET 127.0.0.1 {}", master.port));
    let follow = format!("CLUSTER REPLICATE {}", ask(&master, "CLUSTER MYID"));
    wait_until("the replica knows its master", || ask(&replica, &follow) == "OK");
    wait_until("it waits for a snapshot", || master.log().contains("Delay next BGSAVE"));
    let mut script = Script::start(master.port, "CONFIG SET repl-diskless-sync-delay 0", "1 b", 1.3);
    assert_eq!(script.finish().unwrap(), ":2");
    same_data(&master, &replica);
}

#[test]
fn a_manual_failover_waits() {
    let (master, replica) = with_replica();
    let mut script = Script::start(master.port, "PING", "1 b", 0.5);
    assert_eq!(ask(&replica, "CLUSTER FAILOVER"), "OK");
    wait_until("the master has the order", || master.log().contains("Manual failover requested"));
    assert_eq!(script.finish().unwrap(), ":2");
    wait_until("the replica has taken over", || is_master(&replica) && !is_master(&master));
    wait_until("it serves the counter", || ask(&replica, "GET b") == "2");
}

#[test]
fn a_takeover_fails_the_script_and_undoes_it() {
    let (master, replica) = with_replica();
    let mut script = Script::start(master.port, "PING", "1 b", 0.01);
    assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_until("the master is demoted", || master.log().contains("Connecting to PRIMARY"));
    assert!(script.finish().unwrap().starts_with("-UNBLOCKED"));
    same_data(&replica, &master);
}

#[test]
fn a_demoted_master_holds_all_of_it_until_its_full_sync() {
    let unlogged = SCRIPT.replacen('"', "\"redis.set_repl(redis.REPL_NONE) ", 1);
    let ways = [(false, false), (false, true), (true, false), (true, true)].map(|way| (way, SCRIPT));
    for ((is_ingress, is_in_multi), text) in ways.into_iter().chain([((false, false), &unlogged[..])]) {
        let server = Server::start(1, &QUICK);
        let (master, replica) = (&server.process, ringmaster(1, &[]));
        attach(&replica, master);
        nodes::all_agree(&[master, &replica]);
        assert_eq!(ask(&replica, "CONFIG SET repl-diskless-sync yes repl-diskless-sync-delay 600"), "OK");
        let port = if is_ingress { server.ingress } else { master.port };
        let (mut caller, mut reader) = (Client::connect(port), Client::connect(master.port));
        let script = format!("EVAL {text} 2 {{b}}1 {{b}}2");
        if is_in_multi {
            expect(&mut caller, &format!("MULTI;{script};INCR {{b}}3"), "+QUEUED");
        }
        send(&mut caller, if is_in_multi { "EXEC" } else { &script });
        wait_until("the script is suspended", || reader.line("PING").text().starts_with("BUSY"));
        assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
        wait_until("the master is demoted", || master.log().contains("Connecting to PRIMARY"));
        expect(&mut Client::connect(port), "AUTH nobody wrong", "-WRONGPASS");
        assert_eq!(next(&mut caller).matches("-UNBLOCKED").count(), 1 + usize::from(is_in_multi));
        expect(&mut reader, "READONLY", "+OK");
        expect(&mut reader, "EXISTS {b}1 {b}2 {b}3", if is_in_multi { ":3" } else { ":2" });
    }
}

/// A part of a script that lasts until somebody sends a wrong password.
const AWAIT_SIGN: &str = "repeat until redis.call('INFO', 'errorstats'):find('WRONGPASS')";

#[test]
fn a_change_of_its_user_does_not_cut_a_suspended_transaction_short() {
    for change in ["ACL SETUSER app -incr", "ACL DELUSER app"] {
        let server = Server::start(2, &QUICK);
        let [mut caller, mut beside, mut admin] = [0, 0, 1].map(|core| server.core(core));
        expect(&mut admin, "ACL SETUSER app on nopass ~* +@all -debug", "+OK");
        expect(&mut caller, "AUTH app any", "+OK");
        let later = "INCR b;EVAL \"return redis.call('INCR', KEYS[1])\" 1 b";
        expect(&mut caller, &format!("MULTI;INCR b;EVAL \"{AWAIT_SIGN}\" 1 b;{later}"), "+QUEUED");
        send(&mut caller, "EXEC");
        wait_until("the script is suspended", || beside.line("PING").text().starts_with("BUSY"));
        assert!(!admin.line(change).to_string().starts_with('-'), "{change}");
        expect(&mut beside, "AUTH nobody wrong", "-WRONGPASS");
        wait_until("the script has ended", || beside.line("PING").text() == "PONG");
        expect(&mut beside, "GET b", "3");
    }
}

#[test]
fn a_change_of_its_user_does_not_cut_a_script_short_at_its_sort() {
    let server = Server::start(2, &QUICK);
    let [mut caller, mut beside, mut admin] = [0, 0, 1].map(|core| server.core(core));
    expect(&mut admin, "ACL SETUSER app on nopass ~* +@all -debug", "+OK");
    expect(&mut caller, "AUTH app any;RPUSH b 7", ":1");
    send(&mut caller, &format!("EVAL \"{AWAIT_SIGN} return redis.call('SORT', KEYS[1], 'GET', '#')\" 1 b"));
    wait_until("the script is suspended", || beside.line("PING").text().starts_with("BUSY"));
    expect(&mut admin, "ACL SETUSER app resetkeys", "+OK");
    expect(&mut beside, "AUTH nobody wrong", "-WRONGPASS");
    assert_eq!(next(&mut caller), "*[7]");
}

#[test]
fn a_change_of_its_user_applies_to_all_of_a_transaction_that_waits_for_its_cores() {
    let server = Server::start(4, &[]);
    let (mut admin, mut callers) = (server.client_on(0), [1, 2, 3].map(|core| server.client_on(core)));
    let middles =
        ["SORT l BY w* STORE to", "SORT l GET # STORE to", "EVAL \"return redis.call('DBSIZE')\" 0"];
    for round in 0..600 {
        expect(&mut admin, "ACL SETUSER app on nopass ~* +@all -debug", "+OK");
        callers.iter_mut().for_each(|caller| expect(caller, "AUTH app any", "+OK"));
        let transaction = format!("MULTI;INCR a;{};INCR b;EXEC", middles[round % 3]);
        callers.iter_mut().for_each(|caller| send(caller, &[&transaction[..]; 4].join(";")));
        expect(&mut admin, "ACL SETUSER app resetkeys -dbsize", "+OK");
        for reply in callers.iter_mut().flat_map(|caller| [(); 20].map(|()| next(caller))) {
            assert!(!reply.starts_with("*[:") || !reply.contains('-'), "{transaction}: {reply}");
        }
    }
}

#[test]
fn a_takeover_of_one_core_does_not_cut_the_script_short_on_the_others() {
    let (begins, waits) =
        ("redis.call('INCR', KEYS[1])", &format!("redis.call('INCR', KEYS[1]) {AWAIT_SIGN}"));
    let ends = "redis.call('INCR', KEYS[2]) return redis.call('INCR', KEYS[1])";
    let eval = |text: &str, second: &str| format!("EVAL \"{text}\" 2 a {second}");
    let requests = [
        (eval(&format!("{waits} {ends}"), "b"), "-UNBLOCKED"),
        (format!("MULTI;{};{};EXEC", eval(waits, "b"), eval(ends, "b")), "*[-UNBLOCKED"),
        (
            format!("MULTI;{};{};EXEC", eval(AWAIT_SIGN, "b"), eval(&format!("{begins} {ends}"), "b")),
            "*[-UNBLOCKED",
        ),
        // It never comes to the first core.
        (eval(&format!("{waits} {ends}"), "d"), ":2"),
    ];
    for (core, (request, reply)) in
        [0, 1].into_iter().flat_map(|core| requests.iter().map(move |one| (core, one)))
    {
        let (server, replica) = (Server::start(2, &EAGER), ringmaster(1, &EAGER));
        attach(&replica, &server.process);
        wait_until("it knows both cores", || ask(&replica, "GET a").starts_with("MOVED"));
        let (mut caller, mut other) = (server.client_on(core), server.core(1));
        send(&mut caller, request);
        wait_until("the script is suspended", || other.line("PING").text().starts_with("BUSY"));
        assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
        wait_until("the first core is demoted", || server.process.log().contains("Connecting to PRIMARY"));
        expect(&mut other, "AUTH nobody wrong", "-WRONGPASS");
        let last = request.split(';').fold(String::new(), |_, _| next(&mut caller));
        expect(&mut other, "GET a", "2");
        assert!(last.starts_with(reply), "{request}: {last}");
        same_data(&replica, &server.process);
    }
}

#[test]
fn a_takeover_fails_a_script_even_if_that_of_a_sibling_ends_first() {
    let (server, replica) = (Server::start(2, &EAGER), ringmaster(1, &EAGER));
    attach(&replica, &server.process);
    wait_until("it knows both cores", || ask(&replica, "GET a").starts_with("MOVED"));
    let [mut writer, mut first, mut second] = [0, 0, 1].map(|core| server.core(core));
    let mut endless = server.client_on(1);
    send(&mut writer, &format!("EVAL \"redis.call('INCR', KEYS[1]) {AWAIT_SIGN} return 1\" 1 b"));
    wait_until("the script is suspended", || first.line("PING").text().starts_with("BUSY"));
    send(&mut endless, "EVAL \"while true do end\" 0");
    wait_until("the other is too", || second.line("PING").text().starts_with("BUSY"));
    assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_until("the first core is demoted", || server.process.log().contains("Connecting to PRIMARY"));
    expect(&mut second, "SCRIPT KILL", "+OK");
    assert!(next(&mut endless).starts_with('-'));
    expect(&mut first, "AUTH nobody wrong", "-WRONGPASS");
    let reply = next(&mut writer);
    assert!(reply.starts_with("-UNBLOCKED"), "{reply}");
}

#[test]
fn synchronous_replication_confirms_no_command_of_a_transaction_that_a_takeover_discards() {
    for core in [None, Some(0), Some(1)] {
        let options = [&EAGER[..], &["--synchronous-replication", "yes"]].concat();
        let (server, replica) = (Server::start(2, &options), ringmaster(1, &options));
        attach(&replica, &server.process);
        wait_until("it is in sync", || ask(&replica, "CLUSTER INFO").contains("synchronous_replication:ok"));
        let (mut caller, mut other) =
            (core.map_or_else(|| server.core(0), |core| server.client_on(core)), server.core(0));
        expect(&mut caller, &format!("MULTI;SET {{b}}1 1;EVAL {SCRIPT} 1 {{b}}2"), "+QUEUED");
        send(&mut caller, "EXEC");
        wait_until("the script is suspended", || other.line("PING").text().starts_with("BUSY"));
        assert_eq!(ask(&replica, "CLUSTER FAILOVER TAKEOVER"), "OK");
        wait_until("the first core is demoted", || server.process.log().contains("Connecting to PRIMARY"));
        expect(&mut server.core(0), "AUTH nobody wrong", "-WRONGPASS");
        // It is disconnected instead if the lease has run out before the demotion.
        let reply = caller.read().map(|reply| reply.to_string());
        assert!(reply.as_ref().is_none_or(|reply| reply.matches("-UNBLOCKED").count() == 2), "{reply:?}");
        same_data(&replica, &server.process);
    }
}

#[test]
fn no_part_of_the_reply_to_exec_leaves_before_the_script_has_ended() {
    let mut server = Server::start(1, &[&QUICK[..], &["--appendonly", "yes"]].concat());
    let (mut caller, mut other) = (server.core(0), server.core(0));
    expect(&mut caller, &format!("MULTI;SET b 1;EVAL {SCRIPT} 1 b"), "+QUEUED");
    send(&mut caller, "EXEC");
    wait_until("the script is suspended", || other.line("PING").text().starts_with("BUSY"));
    server.process.kill();
    assert_eq!(caller.read(), None);
}

#[test]
fn a_shutdown_saves_all_of_it() {
    let mut server = Server::start(2, &[&QUICK[..], &["--save", "3600 1"]].concat());
    let mut script = Script::start(server.ingress, "PING", "2 a b", 0.5);
    server.process.terminate();
    assert!(script.finish().is_none_or(|reply| reply == ":1"));
    assert!(server.process.wait_for_end());
    server.process.restart(&[]).unwrap();
    server.wait_until_ready();
    expect(&mut server.client(), "MGET a b", "*[1, 1]");
}

#[test]
fn a_save_of_all_cores_is_refused() {
    let server = Server::start(2, &QUICK);
    let mut client = server.client_on(1);
    let _script = Script::start(server.process.port, "PING", "1 b", 0.01);
    expect(&mut client, "SAVE", "-BUSY");
    expect(&mut client, "BGSAVE", "-BUSY");
}

#[test]
fn a_migration_of_its_slot_waits() {
    let server = Server::start(2, &[&QUICK[..], &["--appendonly", "yes"]].concat());
    let order = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}",
        server.core(1).line("CLUSTER MYID").text()
    );
    assert_eq!(Script::start(server.process.port, &order, "1 b", 0.4).finish().unwrap(), ":2");
    wait_until("the slot has moved with both writes", || server.core(1).line("GET b").text() == "2");
}

#[test]
fn an_import_waits() {
    let server = Server::start(2, &[&QUICK[..], &["--appendonly", "yes"]].concat());
    let (id, mut source) = (server.core(1).line("CLUSTER MYID").text(), server.core(0));
    expect(
        &mut source,
        &format!("CLUSTER SYNCSLOTS ESTABLISH SOURCE {id} NAME {id} SLOTSRANGE 15495 15495"),
        "+OK",
    );
    let mut script = Script::start(server.process.port, "PING", "1 b", 0.2);
    send(&mut source, "SET a 1;CLUSTER SYNCSLOTS SNAPSHOT-EOF");
    assert_eq!(script.finish().unwrap(), ":2");
    assert_eq!(next(&mut source), "*[CLUSTER, SYNCSLOTS, REQUEST-PAUSE]");
}

#[test]
fn wait_covers_its_writes() {
    let (master, replica) = with_replica();
    let mut script = Script::start(master.port, "SET c 1;WAIT 1 0", "1 b", 0.01);
    replica.freeze();
    assert_eq!(script.finish().unwrap(), ":2");
    expect(&mut script.caller, "WAIT 1 100", ":0");
}

#[test]
fn a_replica_applies_what_it_has_received_when_its_master_dies() {
    let (mut master, replica) = with_replica();
    let (mut caller, mut writer) = (Client::connect(replica.port), Client::connect(master.port));
    expect(&mut writer, "SET b old;WAIT 1 0", ":1");
    send(&mut caller, r#"EVAL_RO "while true do end" 0"#);
    wait_until("the script is suspended", || ask(&replica, "PING").starts_with("BUSY"));
    // By the second reply, the write has been sent to the replica.
    expect(&mut writer, "SET b new", "+OK");
    expect(&mut writer, "PING", "+PONG");
    master.kill();
    assert!(next(&mut caller).starts_with("-ERR Script killed"));
    expect(&mut caller, "CLUSTER FAILOVER TAKEOVER", "+OK");
    wait_until("it serves the last write", || ask(&replica, "GET b") == "new");
}

/// A server whose first core is a replica of the other process. Its siblings are enough to elect it.
fn with_mixed_roles() -> (Server, Process) {
    let args = [&EAGER[..], &["--cluster-node-timeout", "1000", "--cluster-role-balance", "off"]].concat();
    let (server, master) = (Server::start(3, &args), ringmaster(1, &args));
    attach(&master, &server.process);
    wait_until("it knows all cores", || ask(&master, "GET a").starts_with("MOVED"));
    assert_eq!(ask(&master, "CLUSTER FAILOVER TAKEOVER"), "OK");
    wait_until("the roles are swapped", || master.info("connected_slaves") == "1");
    let (id, mut writer) = (ask(&master, "CLUSTER MYID"), Client::connect(master.port));
    for mut voter in [server.core(1), server.core(2)] {
        wait_until("the voters know", || voter.line("CLUSTER SLOTS").to_string().contains(&id));
    }
    expect(&mut writer, "SET b old;WAIT 1 0", ":1");
    (server, master)
}

#[test]
fn a_replica_keeps_what_it_has_received_until_a_script_that_wrote_on_a_sibling_ends() {
    for restarts in [false, true] {
        let (server, mut master) = with_mixed_roles();
        let (mut caller, mut replica) = (server.client_on(0), server.core(0));
        send(&mut caller, &format!("EVAL {SCRIPT} 1 a"));
        wait_until("the script is suspended", || replica.line("PING").text().starts_with("BUSY"));
        let mut writer = Client::connect(master.port);
        expect(&mut writer, "SET b new", "+OK");
        expect(&mut writer, "PING", "+PONG");
        master.kill();
        wait_until("an election is due", || {
            ["waiting for a script", "election won"].iter().any(|text| server.process.log().contains(text))
        });
        if restarts {
            master.restart(&[]).unwrap();
            wait_until("the empty master waits", || master.log().contains("Waiting for the replica"));
        }
        expect(&mut replica, "AUTH nobody wrong", "-WRONGPASS");
        assert_eq!(next(&mut caller), ":2");
        wait_until("it has taken over", || is_master(&server.process));
        wait_until("it serves the last write", || replica.line("GET b").text() == "new");
    }
}

#[test]
fn a_replica_that_is_elected_kills_the_scripts_that_keep_it_busy() {
    let script = format!("EVAL_RO \"{AWAIT_SIGN}\" 0");
    for (core, scripts) in [(0, 1), (1, 1), (0, 2), (1, 2)] {
        let (server, mut master) = with_mixed_roles();
        let (mut caller, mut replica) = (server.client_on(core), server.core(0));
        if scripts == 2 {
            expect(&mut caller, &format!("MULTI;{script};{script}"), "+QUEUED");
        }
        send(&mut caller, if scripts == 2 { "EXEC" } else { &script });
        wait_until("the script is suspended", || replica.line("PING").text().starts_with("BUSY"));
        master.kill();
        assert_eq!(next(&mut caller).matches("-ERR Script killed").count(), scripts);
        wait_until("it takes writes", || replica.line("SET b new").text() == "OK");
    }
}
