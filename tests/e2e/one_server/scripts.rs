//! Scripts and transactions over several cores, when something comes between.

use super::*;

fn wait_until_busy(client: &mut Client) {
    wait_until("the script keeps the server busy", || client.line("PING").text().starts_with("BUSY"));
}

#[test]
fn an_endless_script_is_killed_from_any_core() {
    let mut server = Server::start(3, &["--busy-reply-threshold", "20", "--appendonly", "yes"]);
    let (mut caller, mut other) = (server.client_on(0), server.client_on(1));
    send(
        &mut caller,
        r#"MULTI;SET a 1;EVAL "while true do redis.call('mget', 'a', 'b') end" 0;SET b 1;EXEC"#,
    );
    wait_until_busy(&mut other);
    expect(&mut other, "MGET a b", "-BUSY");
    expect(&mut server.core(2), "GET a", "-BUSY");
    expect(&mut other, "SCRIPT KILL", "+OK");
    let replies = [(); 5].map(|()| next(&mut caller));
    assert!(
        replies[4].starts_with("*[+OK, -ERR Script killed") && replies[4].ends_with("+OK]"),
        "{replies:?}"
    );
    send(&mut caller, r#"EVAL "redis.call('mset', 'a', 2, 'b', 2) while true do end" 0"#);
    wait_until_busy(&mut other);
    drop(caller);
    expect(&mut other, "SCRIPT KILL", "-UNKILLABLE");
    send(&mut other, "SHUTDOWN NOSAVE");
    wait_until("it ends", || server.process.log().contains("bye bye"));
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "MGET a b", "*[1, 1]");
}

#[test]
fn a_script_of_one_client_is_known_to_all() {
    let server = Server::start(2, &[]);
    let sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    expect(&mut server.client_on(0), r#"EVAL "return 1" 0"#, ":1");
    expect(&mut server.client_on(1), &format!("SCRIPT EXISTS {sha}"), "*[:1]");
    expect(&mut server.client_on(1), &format!("EVALSHA {sha} 0"), ":1");
}

#[test]
fn units_wait_for_a_paused_core_as_a_whole() {
    let server = Server::start(2, &[]);
    let (mut paused, mut other) = (server.core(1), server.client());
    for write in [
        "MSET b 1 a 1",
        r#"EVAL "redis.call('set', 'b', 1) return redis.call('set', string.lower('a'), 1)" 0"#,
    ] {
        let mut client = server.client_on(0);
        expect(&mut paused, "CLIENT PAUSE 100000 WRITE", "+OK");
        send(&mut client, write);
        wait_until("it waits", || other.info("blocked_clients") == "1");
        expect(&mut other, "MGET a b", "*[null, null]");
        expect(&mut paused, "CLIENT UNPAUSE", "+OK");
        assert_eq!(next(&mut client), "+OK");
        expect(&mut other, "DEL a b", ":2");
    }
}

#[test]
fn a_watch_on_any_core_breaks_the_transaction() {
    let server = Server::start(3, &[]);
    let (mut client, mut other) = (server.client(), server.client());
    for (write, reply) in [
        ("SET a 1", "null"),
        ("SET b 1", "null"),
        ("SET c 1", "null"),
        ("SELECT 1;SET a 1", "*[+OK]"),
        ("SWAPDB 0 1", "null"),
    ] {
        expect(&mut client, "WATCH a b c", "+OK");
        expect(&mut other, write, "+OK");
        expect(&mut client, "MULTI;SET d 1;EXEC", reply);
    }
}

#[test]
fn invalidations_are_redirected_to_a_client_of_another_core() {
    let server = Server::start(2, &[]);
    let (mut client, mut target) = (server.client_on(0), server.client_on(1));
    let id = target.line("CLIENT ID").to_string();
    expect(&mut target, "SUBSCRIBE __redis__:invalidate", "*[subscribe");
    expect(&mut client, &format!("CLIENT TRACKING ON REDIRECT {};SUNION a b;SET a 1", &id[1..]), "+OK");
    assert_eq!(next(&mut target), "*[message, __redis__:invalidate, *[a]]");
    expect(&mut target, "QUIT", "+OK");
    expect(&mut client, "SET b 1", "+OK");
    wait_until("it knows", || client.line("CLIENT TRACKINGINFO").to_string().contains("broken_redirect"));
}

#[test]
fn a_client_hears_of_its_own_write_before_its_next_reply() {
    let server = Server::start(2, &[]);
    let mut client = server.client_on(0);
    expect(&mut client, "HELLO 3;CLIENT TRACKING ON;GET a", "null");
    send(&mut client, "MSET a 1 b 1");
    assert_eq!(next(&mut client), "+OK");
    expect(&mut client, "PING", ">[invalidate, *[a]]");
    assert_eq!(next(&mut client), "+PONG");
    // Ahead of this reply it would be of no use.
    expect(&mut client, "MULTI;GET a;INCR a;EXEC", "*[1, :2]");
    assert_eq!(next(&mut client), ">[invalidate, *[a]]");
}

#[test]
fn directives_trade_atomicity_for_cores() {
    let server = Server::start(2, &["--ingress-split-commands", "yes", "--ingress-parallel-scripts", "yes"]);
    let mut client = server.client_on(0);
    expect(&mut client, "MSET a 1 b 2;MGET a b", "*[1, 2]");
    // It has the name of a command that is split, but no keys.
    expect(&mut client, "SCRIPT EXISTS a b", "*[:0, :0]");
    expect(
        &mut client,
        r#"EVAL "return redis.call('get', 'b')" 1 a"#,
        "-ERR Script attempted to access a non local key",
    );
    expect(&mut client, r#"EVAL "return redis.call('get', 'b')" 2 a b"#, "2");
}

#[test]
fn memory_stays_booked_on_the_core_that_holds_it() {
    let server = Server::start(2, &["--slowlog-log-slower-than", "-1", "--latency-tracking", "no"]);
    let (mut client, value) = (server.client_on(0), "v".repeat(50_000));
    let mut cores = [0, 1].map(|core| server.core(core));
    let mut traffic = |rounds| {
        for _ in 0..rounds {
            let moves = format!(
                "SET a {value};RENAME a b;MGET a b;DEL a b;RPUSH a {value} x;COPY a b;LMOVE a b LEFT LEFT"
            );
            expect(
                &mut client,
                &format!("{moves};MULTI;SORT b ALPHA GET * STORE a;KEYS *;INFO server;EXEC;DEL a b"),
                ":2",
            );
        }
        cores.each_mut().map(|core| core.info("used_memory").parse::<i64>().unwrap())
    };
    let (before, after) = (traffic(20), traffic(200));
    assert!((0..2).all(|core| (after[core] - before[core]).abs() < 1 << 20), "{before:?}, then {after:?}");
}
