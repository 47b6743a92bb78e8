//! Requests that hold only their own cores, although their scripts use keys that they do not declare.

use std::thread;

use kit::{Client, wait_until};

use super::tagged_scripts::{COUNT, TAGGED, beside_endless_script};
use super::without_lock::lock_count;
use super::{Server, expect, next, send};

fn assert_locks(client: &mut Client, request: &str, reply: &str, is_serialized: bool) {
    let before = lock_count(client);
    expect(client, request, reply);
    assert_eq!(lock_count(client) > before, is_serialized, "{request}");
}

#[test]
fn keys_in_argv_and_in_the_text_take_no_lock() {
    let mut server = Server::start(32, &["--appendonly", "yes"]);
    let client = &mut server.client();
    let script =
        "while redis.call('LMOVE', ARGV[1], ARGV[2], 'LEFT', 'RIGHT') do end return redis.call('INCR', 'c')";
    assert_locks(client, &format!("RPUSH a 1 2;EVAL \"{script}\" 0 a b"), ":1", false);
    assert_locks(client, &format!("MULTI;RPUSH b 3;EVAL \"{script}\" 1 b b d;EXEC"), "*[:3, :2]", false);
    assert_locks(client, "EVAL \"redis.call('ZUNION', 2, ARGV[1])\" 0 a", "-ERR", false);
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "MULTI;EXISTS a b;GET c;LRANGE d 0 -1;EXEC", "*[:0, 2, *[1, 2, 3]]");
}

#[test]
fn keys_that_are_joined_from_the_arguments_take_no_lock() {
    for options in [&[][..], &TAGGED] {
        let mut server = Server::start(8, &[options, &["--appendonly", "yes"]].concat());
        let client = &mut server.client();
        let script = "redis.call('INCR', KEYS[1] .. ':n') return redis.call('INCR', 'job:' .. ARGV[1])";
        for (arguments, reply) in [
            ("1 q 7", ":1"),
            ("1 {q} 7", ":2"),
            ("2 {q} 1700000000 {q}", ":1"),
            ("1 {q} {q}", ":2"),
            ("1 q", "-ERR"),
        ] {
            assert_locks(client, &format!("EVAL \"{script}\" {arguments}"), reply, false);
        }
        server.crash_and_restart(&[]);
        expect(&mut server.client(), "MGET q:n {q}:n job:7 job:{q}", "*[2, 3, 2, 2]");
    }
}

#[test]
fn a_script_that_selects_a_database_takes_no_lock_unless_its_slot_moves() {
    let script =
        "EVAL \"redis.call('SELECT', ARGV[1]) for _, key in ipairs(KEYS) do redis.call('INCR', key) end\"";
    for options in [&[][..], &TAGGED] {
        let mut server =
            Server::start(2, &[options, &["--appendonly", "yes", "--cluster-databases", "4"]].concat());
        let client = &mut server.client_on(0);
        for arguments in ["1 a 3", "1 {a}x 3", "2 a b 3", "1 a 0"] {
            assert_locks(client, &format!("{script} {arguments}"), "null", false);
        }
        let (mut source, mut target) = (server.core(1), server.core(0));
        let [from, to] = [&mut source, &mut target].map(|core| core.line("CLUSTER MYID").text());
        expect(&mut target, &format!("CLUSTER SETSLOT 15495 IMPORTING {from}"), "+OK");
        expect(&mut source, &format!("CLUSTER SETSLOT 15495 MIGRATING {to}"), "+OK");
        expect(&mut source, &format!("SELECT 3;MIGRATE 127.0.0.1 {} a 3 9999", server.process.port), "+OK");
        assert_locks(client, &format!("{script} 1 a 3"), "null", true);
        server.crash_and_restart(&[]);
        expect(&mut server.client(), "MULTI;GET a;SELECT 3;GET a;GET {a}x;GET b;EXEC", "*[1, +OK, 3, 1, 1]");
    }
}

#[test]
fn a_script_that_no_core_has_takes_no_lock() {
    let server = Server::start(4, &[]);
    let (client, sha) = (&mut server.client(), "0".repeat(40));
    for (keys, reply) in
        [("0", "-NOSCRIPT"), ("1 a", "-NOSCRIPT"), ("2 a b", "-NOSCRIPT"), ("2 a", "-ERR Number")]
    {
        assert_locks(client, &format!("EVALSHA {sha} {keys}"), reply, false);
    }
}

#[test]
fn a_script_that_looks_for_keys_in_its_tag_takes_no_lock() {
    let server = Server::start(4, &TAGGED);
    let client = &mut server.client_on(1);
    expect(client, "MSET {a}1 x {a}2 x {b}1 x", "+OK");
    for (pattern, argument, reply, is_serialized) in [
        ("ARGV[1]:sub(1) .. '*'", "{a}", ":2", false),
        ("ARGV[1]:sub(1) .. '*'", "{", ":3", true),
        ("ARGV[1]", "{b}*", ":1", true),
        ("ARGV[1]", "{a}*", ":2", false),
    ] {
        let request = format!("EVAL \"return #redis.call('KEYS', {pattern})\" 1 {{a}} {argument}");
        assert_locks(client, &request, reply, is_serialized);
        expect(client, &format!("MULTI;{request};EXEC"), &format!("*[{reply}]"));
    }
}

#[test]
fn a_transaction_takes_the_lock_only_once_a_script_has_left_its_tags() {
    let server = Server::start(4, &TAGGED);
    let client = &mut server.client_on(1);
    let sha = client.call(&["SCRIPT", "LOAD", COUNT]).text();
    for (tag, is_serialized) in [("{a}", false), ("{b}", false), ("{d}", true), ("{a}", true)] {
        let request =
            format!("MULTI;EVALSHA {sha} 1 {{a}}n {tag} 0;EVALSHA {sha} 1 {{b}}n {{b}} 0;INCR c;EXEC");
        assert_locks(client, &request, "*[:", is_serialized);
    }
    expect(client, "MGET {a}n {b}n c {a}built {b}built {d}built", "*[4, 4, 4, 2, 5, 1]");
    assert!(!server.process.log().contains("other requests ran"));
}

#[test]
fn a_request_that_leaves_its_tag_stays_whole_beside_a_script_on_other_cores() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "600000"]].concat());
    let (slow, client) = (&mut server.client_on(0), &mut server.client_on(3));
    let script =
        "redis.log(redis.LOG_WARNING, ARGV[1]) for _ = 1, 5e7 do end return redis.call('INCR', KEYS[2])";
    for (round, (before, after, reply)) in [("MULTI;", ";EXEC", "*[:1]"), ("", "", ":2")].iter().enumerate() {
        let sha = client.call(&["SCRIPT", "LOAD", &format!("{COUNT} -- {round}")]).text();
        send(slow, &format!("EVAL \"{script}\" 2 b c round-{round}"));
        wait_until("it holds two cores", || server.process.log().contains(&format!("round-{round}")));
        expect(client, &format!("{before}EVALSHA {sha} 1 {{a}}n {{b}} 0{after}"), reply);
        assert!(next(slow).starts_with(':'));
        assert!(!server.process.log().contains("other requests ran"), "{before}");
    }
}

#[test]
fn transactions_that_need_the_tags_of_each_other_run_to_their_ends() {
    // With the lower threshold, they leave their tags after they were suspended.
    for threshold in ["600000", "20"] {
        let mut server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", threshold]].concat());
        let mut rounds = [0; 2];
        wait_until("one has to let go of its cores", || {
            let sha = server.client().call(&["SCRIPT", "LOAD", &format!("{COUNT} -- {rounds:?}")]).text();
            let clients = [(1, "{b}", "{a}"), (2, "{a}", "{b}")].map(|(core, own, other)| {
                let mut client = server.client_on(core);
                let script = format!("EVALSHA {sha} 1 {own}n {other} 20000000");
                expect(&mut client, &format!("MULTI;INCR {own}first;{script};INCR {own}last"), "+QUEUED");
                client
            });
            thread::scope(|scope| {
                for (mut client, rounds) in clients.into_iter().zip(&mut rounds) {
                    scope.spawn(move || {
                        let reply = client.line("EXEC").to_string();
                        if !(reply.starts_with("-EXECABORT") && reply.contains("BUSY")) {
                            *rounds += 1;
                            assert_eq!(reply, format!("*[:{rounds}, :{rounds}, :{rounds}]"));
                        }
                    });
                }
            });
            server.process.log().contains("other requests ran")
        });
        server.crash_and_restart(&[]);
        for ((own, other), count) in [("{b}", "{a}"), ("{a}", "{b}")].into_iter().zip(rounds) {
            let request = format!("MGET {own}first {own}n {other}built {own}last");
            expect(&mut server.client(), &request, &format!("*[{count}, {count}, {count}, {count}]"));
        }
    }
}

#[test]
fn the_second_part_of_a_transaction_keeps_its_permissions() {
    wait_until("one has to let go of its cores", || {
        let server = Server::start(6, &[&TAGGED[..], &["--busy-reply-threshold", "600000"]].concat());
        let (operator, text) =
            (&mut server.client_on(0), format!("redis.log(redis.LOG_WARNING, KEYS[1]) {COUNT}"));
        let sha = operator.call(&["SCRIPT", "LOAD", &text]).text();
        expect(operator, "ACL SETUSER u on nopass +@all ~{*", "+OK");
        let mut clients = [(1, "{b}", "{a}"), (5, "{a}", "{b}")].map(|(core, own, other)| {
            let (mut client, call) = (server.client_on(core), format!("EVALSHA {sha} 1 {own}n"));
            expect(
                &mut client,
                &format!("AUTH u any;MULTI;{call} {other} 50000000;{call} {own} 0"),
                "+QUEUED",
            );
            client
        });
        clients.iter_mut().for_each(|client| send(client, "EXEC"));
        wait_until("both run", || ["{a}n", "{b}n"].iter().all(|key| server.process.log().contains(key)));
        expect(operator, "ACL SETUSER u -incr", "+OK");
        for client in &mut clients {
            let reply = next(client);
            assert!(!reply.contains("ACL"), "{reply}");
            expect(client, "INCR {a}n", "-NOPERM");
        }
        server.process.log().contains("other requests ran")
    });
}

/// Returns the caller of a slow transaction on the last core, which will leave its tag before its first write.
fn begin_transaction(server: &Server) -> Client {
    let mut client = server.client_on(3);
    let slow =
        "redis.log(redis.LOG_WARNING, 'it has begun') for _ = 1, 1e8 do end redis.call('GET', 'b' .. 1)";
    let [first, second] = [slow, COUNT].map(|text| client.call(&["SCRIPT", "LOAD", text]).text());
    // Only later scripts are suspended.
    expect(&mut client, "CONFIG SET busy-reply-threshold 600000", "+OK");
    expect(
        &mut client,
        &format!("MULTI;EVALSHA {first} 1 {{a}};EVALSHA {second} 1 {{a}}n {{a}} 0"),
        "+QUEUED",
    );
    send(&mut client, "EXEC");
    wait_until("the script runs", || server.process.log().contains("it has begun"));
    expect(&mut server.core(0), "CONFIG SET busy-reply-threshold 10", "+OK");
    client
}

#[test]
fn a_transaction_that_gives_up_beside_an_endless_script_writes_nothing() {
    wait_until("the endless script begins in time", || {
        let mut caller = None;
        let (_server, [_endless, mut other]) =
            beside_endless_script(|server| caller = Some(begin_transaction(server)));
        let errors = next(caller.as_mut().unwrap()).matches("-BUSY").count();
        assert_ne!(errors, 1);
        expect(&mut other, "EXISTS {a}n {a}built", &format!(":{}", 2 - errors));
        errors == 2
    });
}

#[test]
fn a_page_of_sort_needs_only_the_cores_of_its_own_elements() {
    let server = Server::start(4, &[]);
    let mut client = server.client_on(0);
    expect(&mut client, "MSET a 1 c 3;RPUSH {b}l d a c {d} {d};ZADD {b}z 1 d 2 a 3 c 4 {d} 5 {d}x", ":5");
    let _stalled = server.stall(2, "1000");
    for key in ["{b}l", "{b}z"] {
        expect(&mut client, &format!("SORT {key} BY nosort LIMIT 1 2 GET *"), "*[1, 3]");
        expect(&mut client, &format!("SORT {key} GET * GET # LIMIT 2 2 DESC BY nosort"), "*[3, c, 1, a]");
    }
    expect(&mut client, "SADD {b}s c d a;SORT {b}s BY nosort LIMIT 0 1 GET *", "*[3]");
    expect(&mut client, "MULTI;SORT {b}s BY nosort LIMIT 0 1 GET *;EXEC", "*[*[1]]");
    for key in ["{b}l", "{b}z", "{b}s"] {
        expect(&mut client, &format!("SORT {key} ALPHA LIMIT 0 2 GET *"), "*[1, 3]");
    }
}
