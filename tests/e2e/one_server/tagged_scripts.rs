//! `ingress-parallel-scripts tagged`: scripts that build the names of their keys run on the core of their hash tag.

use std::thread;

use kit::{Client, free_ports, wait_until};

use super::without_lock::lock_count;
use super::{Server, expect, next, send};

pub(super) const TAGGED: [&str; 4] = ["--ingress-parallel-scripts", "tagged", "--appendonly", "yes"];

/// Counts its declared key, works for `ARGV[2]` rounds, and counts the key that begins with `ARGV[1]`.
pub(super) const COUNT: &str = "redis.call('INCR', KEYS[1]) for _ = 1, ARGV[2] do end return redis.call('INCR', ARGV[1]:sub(1) .. 'built')";

#[test]
fn a_script_takes_the_lock_only_once_it_has_left_its_tag() {
    let server = Server::start(4, &TAGGED);
    let client = &mut server.client_on(1);
    let sha = client.call(&["SCRIPT", "LOAD", COUNT]).text();
    for (arguments, locks) in
        [("{a}n {a}", 0), ("{c}n {c}", 0), ("{a}n {b}", 1), ("{a}n {a}", 1), ("n {c}", 1)]
    {
        let before = lock_count(client);
        expect(client, &format!("EVALSHA {sha} 1 {arguments} 0"), ":");
        assert_eq!(lock_count(client) - before, locks, "{arguments}");
    }
    expect(client, "MGET {a}n {a}built {b}built {c}built", "*[3, 2, 1, 2]");
}

#[test]
fn a_key_that_is_the_tag_of_another_shares_that_tag() {
    let server = Server::start(4, &TAGGED);
    let client = &mut server.client_on(1);
    let sha = client.call(&["SCRIPT", "LOAD", COUNT]).text();
    for (keys, locks) in [("a {a}n", 0), ("{a}n a", 0), ("a a", 1), ("b {a}n", 1)] {
        let before = lock_count(client);
        expect(client, &format!("EVALSHA {sha} 2 {keys} {{a}} 0"), ":");
        assert_eq!(lock_count(client) - before, locks, "{keys}");
    }
}

#[test]
fn subcommands_on_keys_and_a_plain_sort_take_no_lock() {
    let server = Server::start(4, &TAGGED);
    let client = &mut server.client_on(1);
    let before = lock_count(client);
    for key in ["KEYS[1]", "KEYS[1]:sub(1) .. 'built'"] {
        let script = format!(
            "redis.call('SORT', {key}, 'ALPHA') redis.call('XGROUP', 'CREATE', {key}, 'g', '$', 'MKSTREAM') \
             return {{#redis.call('XINFO', 'GROUPS', {key}), redis.call('OBJECT', 'ENCODING', {key})}}"
        );
        expect(client, &format!("EVAL \"{script}\" 1 {{a}}n"), "*[:1, stream]");
    }
    assert_eq!(lock_count(client), before);
}

#[test]
fn scripts_that_need_the_tags_of_each_other_all_run_to_their_ends() {
    let mut server = Server::start(4, &TAGGED);
    let load = |number| server.client().call(&["SCRIPT", "LOAD", &format!("{COUNT} -- {number}")]).text();
    let scripts = Vec::from_iter((0..30).map(load));
    thread::scope(|scope| {
        for (core, keys) in (0..).zip(["{b}n {a}", "{a}n {b}", "{c}n {a}"]) {
            let (mut client, scripts) = (server.client_on(core), &scripts);
            scope.spawn(move || {
                for sha in scripts {
                    expect(&mut client, &format!("EVALSHA {sha} 1 {keys} 300000"), ":");
                    expect(&mut client, "MULTI;INCR a;INCR b;EXEC", "*[");
                }
            });
        }
    });
    server.crash_and_restart(&[]);
    expect(
        &mut server.client(),
        "MGET {a}n {b}n {c}n {a}built {b}built a b",
        "*[30, 30, 30, 60, 30, 90, 90]",
    );
}

#[test]
fn an_endless_script_keeps_only_its_own_cores_busy_and_can_be_killed() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "10"]].concat());
    let (mut caller, mut other) = (server.client_on(0), server.client_on(1));
    for (key, keys) in [("KEYS[1]:sub(1) .. 'built'", "1 {a}n"), ("KEYS[1]", "2 a b")] {
        let sha =
            caller.call(&["SCRIPT", "LOAD", &format!("while true do redis.call('GET', {key}) end")]).text();
        send(&mut caller, &format!("EVALSHA {sha} {keys}"));
        wait_until("the script is slow", || other.line("GET a").text().starts_with("BUSY"));
        expect(&mut other, "MSET c 1 d 1", "+OK");
        expect(&mut other, "MSET c 2 a 2", "-BUSY");
        expect(&mut other, "SCRIPT KILL", "+OK");
        assert!(next(&mut caller).contains("killed"));
        expect(&mut other, "MGET c d", "*[1, 1]");
    }
}

/// A server on which an endless script holds the first two cores, with a client of the third.
pub(super) fn beside_endless_script(before: impl FnOnce(&Server)) -> (Server, [Client; 2]) {
    let server =
        Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "10", "--save", "3600 1"]].concat());
    let [mut caller, mut other] = [0, 2].map(|core| server.client_on(core));
    before(&server);
    send(&mut caller, "EVAL \"while true do redis.call('GET', KEYS[1]) end\" 2 b c");
    wait_until("the script is slow", || other.line("GET b").text().starts_with("BUSY"));
    (server, [caller, other])
}

#[test]
fn a_script_that_leaves_its_tag_before_its_first_write_does_not_wait_for_an_endless_one() {
    let (_server, [_caller, mut other]) = beside_endless_script(|_| ());
    let script = "redis.pcall('INCR', ARGV[1]:sub(1) .. 'built') return redis.call('INCR', KEYS[1])";
    expect(&mut other, &format!("EVAL \"{script}\" 1 {{d}}n {{a}}"), "-BUSY");
    expect(&mut other, "EXISTS {a}built {d}n", ":0");
}

#[test]
fn a_blocked_client_that_waits_for_an_endless_script_holds_up_no_other() {
    let mut workers = Vec::new();
    let (_server, [_caller, mut other]) = beside_endless_script(|server| {
        for (count, command) in [("1", "BLMOVE {d}from a LEFT LEFT 0"), ("2", "BLPOP {d}jobs 0")] {
            workers.push(server.client_on(2));
            send(workers.last_mut().unwrap(), command);
            wait_until("it waits", || server.client().info("blocked_clients") == count);
        }
    });
    expect(&mut other, "LPUSH {d}from x;LPUSH {d}jobs y", ":1");
    assert_eq!(next(&mut workers[1]), "*[{d}jobs, y]");
    expect(&mut other, "SCRIPT KILL", "+OK");
    assert_eq!(next(&mut workers[0]), "x");
}

#[test]
fn shutdown_nosave_ends_a_shutdown_that_waits_for_an_endless_script() {
    let (server, [mut caller, mut other]) = beside_endless_script(|_| ());
    server.process.terminate();
    wait_until("the shutdown has begun", || server.process.log().contains("scheduling shutdown"));
    send(&mut other, "SHUTDOWN NOSAVE");
    assert_eq!([other.read(), caller.read()], [None, None]);
}

#[test]
fn a_pipeline_gets_no_busy_from_its_own_script() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "1"]].concat());
    // The scripts stay in their tag, or leave it after they were suspended.
    for (number, (core, tag)) in [(0, "a"), (3, "a"), (0, "b"), (0, "c"), (3, "b")].into_iter().enumerate() {
        let client = &mut server.client_on(core);
        let sha = client.call(&["SCRIPT", "LOAD", &format!("{COUNT} -- {number}")]).text();
        let script = format!("EVALSHA {sha} 1 {{a}}n {{{tag}}} 3000000");
        send(client, &format!("{script};INCR {{a}}n;{script};INCR {{a}}n;INCR c"));
        let replies = [(); 5].map(|()| next(client));
        assert!(replies.iter().all(|reply| reply.starts_with(':')), "{core} {tag}: {replies:?}");
        assert_eq!(
            [1, 3].map(|at| replies[at].clone()),
            [2, 4].map(|count| format!(":{}", 4 * number + count))
        );
    }
}

#[test]
fn commands_without_keys_do_not_overtake_the_script_of_their_pipeline() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "1"]].concat());
    let script =
        "EVAL \"for _ = 1, 3000000 do end return redis.call('INCR', KEYS[1]:sub(1) .. 'built')\" 1 {a}n";
    let commands = [("SCRIPT KILL", "-NOTBUSY"), ("FUNCTION KILL", "-NOTBUSY"), ("SCRIPT EXISTS 0", "*[:0]")];
    for (count, (command, reply)) in (1..).zip(commands) {
        let client = &mut server.client_on(0);
        send(client, &format!("{script};{command}"));
        assert_eq!(next(client), format!(":{count}"), "{command}");
        assert!(next(client).starts_with(reply), "{command}");
    }
}

#[test]
fn a_command_that_has_changed_the_other_cores_waits_for_the_busy_one() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "10"]].concat());
    let [mut caller, mut operator, mut other] = [0, 1, 1].map(|core| server.client_on(core));
    for (key, keys) in [("KEYS[1]:sub(1) .. 'built'", "1 {a}n"), ("KEYS[1]", "2 a b")] {
        let (mut victim, sha) = (server.client_on(1), other.call(&["SCRIPT", "LOAD", "return 1"]).text());
        let kill = format!("CLIENT KILL ID {}", &victim.line("CLIENT ID").to_string()[1..]);
        for (command, reply) in [("SCRIPT FLUSH", "+OK"), (&kill, ":1")] {
            send(&mut caller, &format!("EVAL \"while true do redis.call('GET', {key}) end\" {keys}"));
            wait_until("the script is slow", || other.line("GET a").text().starts_with("BUSY"));
            send(&mut operator, &format!("ECHO sent;{command}"));
            assert_eq!(next(&mut operator), "sent");
            expect(&mut other, "SCRIPT KILL", "+OK");
            assert!(next(&mut caller).contains("killed"));
            assert_eq!(next(&mut operator), reply, "{command}");
        }
        assert_eq!(victim.read(), None);
        expect(&mut other, &format!("SCRIPT EXISTS {sha}"), "*[:0]");
    }
}

#[test]
fn no_pause_keeps_an_endless_script_from_being_killed() {
    let server = Server::start(4, &[&TAGGED[..], &["--busy-reply-threshold", "10"]].concat());
    let [mut caller, mut operator] = [0, 1].map(|core| server.client_on(core));
    for (key, keys) in [("KEYS[1]:sub(1) .. 'built'", "1 {a}n"), ("KEYS[1]", "2 a b")] {
        send(&mut caller, &format!("EVAL \"while true do redis.call('GET', {key}) end\" {keys}"));
        wait_until("the script is slow", || operator.line("GET a").text().starts_with("BUSY"));
        expect(&mut operator, "CLIENT PAUSE 600000", "-BUSY");
        expect(&mut operator, "SCRIPT KILL", "+OK");
        assert!(next(&mut caller).contains("killed"));
        expect(&mut operator, "MSET a 1 b 1 c 1", "+OK");
    }
}

/// Returns the caller of a slow script that has begun on the first core, and will end on the last.
fn begin_straying(server: &Server) -> Client {
    let mut caller = server.client_on(0);
    let script = format!("redis.log(redis.LOG_WARNING, 'it has begun') {COUNT}");
    let sha = caller.call(&["SCRIPT", "LOAD", &script]).text();
    expect(&mut caller, "CONFIG SET busy-reply-threshold 600000", "+OK");
    send(&mut caller, &format!("EVALSHA {sha} 1 {{b}}n {{a}} 50000000"));
    wait_until("the script runs", || server.process.log().contains("it has begun"));
    caller
}

#[test]
fn a_pause_does_not_begin_between_the_parts_of_a_script() {
    let server = Server::start(4, &TAGGED);
    let (mut operator, _caller) = (server.client_on(1), begin_straying(&server));
    expect(&mut operator, "MULTI;CLIENT PAUSE 1 WRITE;MGET {b}n {a}built;EXEC", "*[+OK, *[1, 1]]");
}

#[test]
fn a_snapshot_does_not_begin_between_the_parts_of_a_script() {
    for is_ingress in [true, false] {
        let mut server = Server::start(4, &TAGGED[..2]);
        let mut operator = if is_ingress { server.client_on(1) } else { server.core(1) };
        let _caller = begin_straying(&server);
        expect(&mut operator, "SAVE", "+OK");
        server.crash_and_restart(&[]);
        expect(&mut server.client(), "MGET {b}n {a}built", "*[1, 1]");
    }
}

#[test]
fn a_full_synchronization_does_not_begin_between_the_parts_of_a_script() {
    let server = Server::start(
        4,
        &[&TAGGED[..], &["--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "3600"]].concat(),
    );
    let (mut replica, mut caller) = (server.client_on(1), begin_straying(&server));
    let snapshot = replica.line("PSYNC ? -1").text();
    assert_eq!(next(&mut caller), ":1");
    let begin: usize = snapshot.rsplit(' ').next().unwrap().parse().unwrap();
    let later = caller.info_number::<usize>("master_repl_offset") - begin;
    // The first ping comes soon after the start, whatever the period.
    assert!([0, kit::encode(&["PING"]).len()].contains(&later), "{later} bytes follow the snapshot");
}

#[test]
fn the_process_does_not_become_a_replica_between_the_parts_of_a_script() {
    let server = Server::start(4, &TAGGED);
    let (mut operator, mut caller) = (server.client_on(1), begin_straying(&server));
    expect(&mut operator, &format!("REPLICAOF 127.0.0.1 {}", free_ports(1)), "+OK");
    assert_eq!(next(&mut caller), ":1");
}

#[test]
fn a_slot_is_not_taken_away_under_a_script() {
    let command = format!("CLUSTER DELSLOTS {}", base::key_slot(b"a"));
    for (request, reply) in [(format!("MULTI;{command};EXEC"), "*[+OK]"), (command, "+OK")] {
        let server = Server::start(4, &TAGGED);
        let (mut operator, mut caller) = (server.core(3), begin_straying(&server));
        expect(&mut operator, &request, reply);
        assert_eq!(next(&mut caller), ":1");
    }
}

#[test]
fn the_rules_of_a_user_apply_with_one_core_and_with_many() {
    for cores in [1, 32] {
        let server = Server::start(cores, &TAGGED);
        let client = &mut server.client();
        let sha = client.call(&["SCRIPT", "LOAD", COUNT]).text();
        expect(client, "ACL SETUSER u on >secret +@all ~{a}n ~{b}* &news;AUTH u secret", "+OK");
        for (prefix, reply) in [("{a}", "-ERR ACL"), ("{c}", "-ERR ACL"), ("{b}", ":1")] {
            expect(client, &format!("EVALSHA {sha} 1 {{a}}n {prefix} 0"), reply);
        }
        expect(client, "MULTI;INCR {a}n;INCR {b}n;PUBLISH other text;EXEC", "-EXECABORT");
        expect(client, "MULTI;INCR {a}n;INCR {b}n;PUBLISH news text;EXEC", "*[:4, :1, :0]");
        expect(client, "GET {a}n;GET {b}n;GET c", "-NOPERM");
    }
}

#[test]
fn the_first_eval_of_a_script_takes_no_lock_and_needs_permission() {
    let server = Server::start(4, &TAGGED);
    let (client, stranger) = (&mut server.client_on(1), &mut server.client());
    expect(stranger, "ACL SETUSER u on nopass;AUTH u any;EVAL return 1 a", "-NOPERM");
    assert_eq!(client.info("number_of_cached_scripts"), "0");
    let before = lock_count(client);
    for tag in ["{a}", "{b}", "{c}"] {
        expect(client, &format!("EVAL \"{COUNT}\" 1 {tag}n {tag} 0"), ":1");
    }
    assert_eq!(lock_count(client), before);
}

const CONFINED: &str = "return redis.call('INCR', KEYS[1])";

#[test]
fn administrative_commands_do_not_overtake_a_script() {
    let server = Server::start(2, &TAGGED);
    let (mut admin, mut client) = (server.client(), server.client_on(0));
    expect(&mut client, "ACL SETUSER u on nopass +@all ~*;AUTH u any", "+OK");
    for script in [COUNT, CONFINED] {
        for (change, undo) in [
            ("ACL SETUSER u -incr", "ACL SETUSER u +incr"),
            ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
            ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
            ("SCRIPT FLUSH", "SCRIPT FLUSH"),
        ] {
            let sha = client.call(&["SCRIPT", "LOAD", script]).text();
            send(&mut client, &format!("EVALSHA {sha} 1 {{a}}n {{a}} 0;{change}"));
            let replies = [next(&mut client), next(&mut client)];
            assert!(replies[0].starts_with(':') && replies[1] == "+OK", "{change}: {replies:?}");
            expect(&mut admin, undo, "+OK");
        }
    }
}

#[test]
fn the_flags_of_a_script_count_on_a_core_that_has_not_run_it() {
    for (core, key) in [(0, "KEYS[1]"), (1, "KEYS[1]:sub(1)")] {
        let (server, script) = (Server::start(2, &[]), format!("#!lua\nreturn redis.call('EXISTS', {key})"));
        let mut client = server.client_on(0);
        let sha = client.call(&["EVAL", "return redis.sha1hex(ARGV[1])", "0", &script]).text();
        assert_eq!(client.call(&["EVAL", &script, "1", "b"]).to_string(), ":0");
        expect(&mut client, "CONFIG SET min-replicas-to-write 1", "+OK");
        expect(&mut server.client_on(core), &format!("EVALSHA {sha} 1 a"), "-NOREPLICAS");
    }
}

#[test]
fn no_key_expires_between_the_scripts_of_a_transaction() {
    let server = Server::start(2, &[]);
    for mut client in [server.client_on(0), server.core(1)] {
        let sha = client.call(&["SCRIPT", "LOAD", CONFINED]).text();
        let line = format!("MULTI;SET a 5 PX 2;EVAL 'for _ = 1, 3e6 do end' 0;EVALSHA {sha} 1 a;PTTL a;EXEC");
        expect(&mut client, &line, "*[+OK, null, :6, :2]");
    }
}
