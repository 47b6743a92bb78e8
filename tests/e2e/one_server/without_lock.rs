//! Transactions, SCAN and blocking pops on several cores take no lock, and are atomic all the same.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kit::{Client, Value, wait_until};

use super::{Server, expect, next, send};

/// A key of each of four cores.
const KEYS: [&str; 4] = ["b", "c", "d", "a"];

pub(super) fn lock_count(client: &mut Client) -> u64 {
    client.info_number("ringmaster_coordinator_lock_acquisitions")
}

#[test]
fn a_long_transaction_holds_up_only_the_core_that_computes() {
    let server = Server::start(4, &[]);
    let (mut slow, mut near, mut far) = (server.client_on(1), server.client_on(1), server.client_on(2));
    assert_eq!(slow.call(&["MSET", "{b}1", &"x".repeat(10_000), "{b}2", &"y".repeat(10_000)]), Value::ok());
    // Far longer than the test lasts.
    send(&mut slow, &format!("MULTI;{}SET c begun;EXEC", "LCS {b}1 {b}2 LEN;".repeat(2000)));
    wait_until("core 1 has done its part", || near.line("GET c").text() == "begun");
    expect(&mut far, "MULTI;INCR d;INCR a;EXEC", "*[:1, :1]");
    expect(&mut near, "SET {c}other 1;MGET {c}other d a", "*[1, 1, 1]");
}

/// Whether the AOF of core 1 has this text.
fn has_logged(server: &Server, text: &str) -> bool {
    let folder = server.process.folder.join(format!("{}/appendonlydir", server.process.port + 1));
    let mut files = fs::read_dir(folder).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
    files.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

#[test]
fn a_request_that_has_held_its_cores_leaves_their_other_slots_readable() {
    for request in [
        "LMOVE b c LEFT LEFT",
        "RENAME b c",
        "MSETNX {b}new 1 c begun",
        "EVAL \"redis.call('SET', KEYS[2], redis.call('LPOP', KEYS[1]))\" 2 b c",
    ] {
        let mut server = Server::start(4, &["--appendonly", "yes"]);
        let [mut writer, mut early, mut near, mut far] = [2, 1, 1, 2].map(|core| server.client_on(core));
        expect(&mut near, "RPUSH b begun;MSET g old d old;WAITAOF 1 0 0", "*[:1");
        expect(&mut server.core(0), "DEBUG AOF-FLUSH-SLEEP 1000000000", "+OK");
        send(&mut writer, request);
        wait_until("core 1 has done its part", || has_logged(&server, "begun"));
        send(&mut early, "EXISTS c");
        for read in ["GET g", "GET d"].repeat(2) {
            expect(&mut near, read, "old");
            expect(&mut far, read, "old");
        }
        server.crash_and_restart(&[]);
        assert_eq!([writer.read(), early.read()], [None, None], "{request}");
        expect(&mut server.client(), "MULTI;LLEN b;EXISTS c;EXEC", "*[:1, :0]");
    }
}

#[test]
fn a_read_that_holds_its_cores_waits_only_for_the_logs_that_are_behind() {
    let mut server = Server::start(4, &["--appendonly", "yes"]);
    let [mut writer, mut early, mut other] = [0, 2, 2].map(|core| server.client_on(core));
    expect(&mut writer, "SADD b begun;SADD a old;WAITAOF 1 0 0", "*[:1");
    expect(&mut server.core(0), "DEBUG AOF-FLUSH-SLEEP 1000000000", "+OK");
    send(&mut writer, "SMOVE b c begun");
    wait_until("core 1 has done its part", || has_logged(&server, "begun"));
    let mut home = server.core(2);
    send(&mut early, "SUNION c d");
    wait_until("it has run", || home.info("ringmaster_ingress_requests_held") == "1");
    expect(&mut other, "SUNION a d", "*[old]");
    server.crash_and_restart(&[]);
    assert_eq!(early.read(), None);
    expect(&mut server.client(), "EXISTS c", ":0");
}

#[test]
fn a_write_that_waits_for_the_log_of_a_busy_core_holds_up_only_the_reads_of_its_slots() {
    let mut server = Server::start(4, &["--appendonly", "yes"]);
    let [mut slow, mut near, mut far] = [3, 1, 2].map(|core| server.client_on(core));
    let (mut early, mut writer) = ([1, 2].map(|core| server.client_on(core)), server.client_on(2));
    assert_eq!(slow.call(&["MSET", "{b}1", &"x".repeat(10_000), "{b}2", &"y".repeat(10_000)]), Value::ok());
    // `c`, `g` and `k` are in three slots of core 1.
    expect(&mut near, "SET g old", "+OK");
    let mut subscriber = server.client_on(2);
    expect(&mut subscriber, "SUBSCRIBE news", "*[subscribe");
    // This wakes the cores, so that none seems stuck.
    expect(&mut slow, "EXISTS b c d", ":0");
    send(
        &mut slow,
        &format!(
            "MULTI;{}SET b begun;SET c begun;PUBLISH news begun;EXEC",
            "LCS {b}1 {b}2 LEN;".repeat(2000)
        ),
    );
    wait_until("core 1 has done its part", || has_logged(&server, "begun"));
    send(&mut writer, "SET k behind");
    wait_until("core 1 has logged the next write", || has_logged(&server, "behind"));
    send(&mut early[0], "GET c");
    send(&mut early[1], "GET k");
    for _ in 0..3 {
        expect(&mut near, "GET g", "old");
        expect(&mut far, "GET g", "old");
    }
    server.crash_and_restart(&[]);
    assert!(early.iter_mut().chain([&mut writer, &mut subscriber]).all(|client| client.read().is_none()));
    expect(&mut server.client(), "MGET b c k g", "*[null, null, null, old]");
}

#[test]
fn everyday_requests_take_no_lock() {
    let server = Server::start(4, &[]);
    let (mut client, mut worker) = (server.client(), server.client());
    // The gates open when the cluster is up.
    wait_until("a request is queued", || {
        client.line("MGET a b c d");
        client.info("ringmaster_ingress_requests_queued") != "0"
    });
    let before = lock_count(&mut client);
    expect(
        &mut client,
        "MSET a 1 b 2 c 3 d 4;MULTI;INCR a;MGET d c b a;UNLINK b c;EXEC",
        "*[:2, *[4, 3, 2, 2], :2]",
    );
    for (cursor, reply) in [("0", "*[0, *[d, a]]"), ("+015000", "*[0, *[a]]"), ("x", "-ERR invalid cursor")] {
        expect(&mut client, &format!("SCAN {cursor}"), reply);
    }
    expect(&mut client, "DEL a d;RPUSH d low;RPUSH c high", ":1");
    expect(&mut client, "BRPOP b c d 0", "*[c, high]");
    expect(&mut client, "BLMPOP 0 3 b c d LEFT", "*[d, *[low]]");
    send(&mut worker, "BZPOPMIN b c d a 0");
    wait_until("the worker waits", || client.info("blocked_clients") == "1");
    expect(&mut client, "ZADD d 1 job", ":1");
    assert_eq!(next(&mut worker), "*[d, job, 1]");
    assert_eq!(lock_count(&mut client), before);
}

#[test]
fn requests_with_known_keys_do_not_lock_the_process_with_an_aof_and_a_replica() {
    const SUM: &str = "local n = 0 while n < #KEYS do n = n + 1 redis.call('INCR', KEYS[n]) end return n";
    let (mut server, replica) =
        (Server::start(4, &["--appendonly", "yes", "--maxmemory", "1gb"]), Server::start(3, &[]));
    let (mut copy, client) = (super::replicas::follow(replica.ingress, server.ingress), &mut server.client());
    let sha = client.call(&["SCRIPT", "LOAD", SUM]).text();
    let library = format!(
        "#!lua name=l\nredis.register_function('sum', function(keys) {} end)",
        SUM.replace("KEYS", "keys")
    );
    assert_eq!(client.call(&["FUNCTION", "LOAD", &library]).text(), "l");
    let (before, mut worker) = (lock_count(client), server.client());
    for (requests, reply) in [
        ("MSET a 1 b 2 c 3", "+OK"),
        ("MULTI;INCR a;PUBLISH news text;DEL b c;EXEC", "*[:2, :0, :2]"),
        ("WATCH a b;MULTI;RPUSH b x y;INCR a;EXEC", "*[:2, :3]"),
        ("LMOVE b c LEFT LEFT", "x"),
        (&format!("EVALSHA {sha} 2 a d"), ":2"),
        (&format!("EVALSHA {sha} 2 {{d}}1 {{d}}2"), ":2"),
        (
            "EVAL \"redis.call('PING') return redis.call('ECHO', redis.call('EXISTS', assert(KEYS[1]), KEYS[2]))\" 2 a d",
            "2",
        ),
        ("EVAL \"return redis.pcall('BF.EXISTS', 'b', 1).err and redis.call('EXISTS', KEYS[1])\" 1 a", ":1"),
        ("FCALL sum 3 a d {b}n", ":3"),
        ("EVAL \"return #redis.call('TIME')\" 0", ":2"),
        (
            "EVAL \"return redis.call('SUNIONSTORE', KEYS[1], KEYS[2]) + #redis.call('ZUNION', 2, KEYS[1], KEYS[2])\" 2 {a}z {b}z",
            ":0",
        ),
        (
            "EVAL \"local to = table.remove(KEYS) return redis.call('SORT', KEYS[1], 'ALPHA', 'STORE', to)\" 2 c {a}*",
            ":1",
        ),
        ("SORT c ALPHA STORE {b}*", ":1"),
        ("XGROUP CREATE {a}s g $ MKSTREAM;XGROUP CREATE {b}s g $ MKSTREAM", "+OK"),
    ] {
        expect(client, requests, reply);
    }
    send(&mut worker, "XREADGROUP GROUP g w BLOCK 0 STREAMS {a}s {b}s > >");
    wait_until("the worker waits", || client.info("blocked_clients") == "1");
    expect(client, "XADD {b}s 1-1 f v", "1-1");
    assert_eq!(next(&mut worker), "*[*[{b}s, *[*[1-1, *[f, v]]]]]");
    expect(client, "MSET {a}last 1 {b}last 1;WAIT 1 0", ":1");
    assert_eq!(lock_count(client), before);
    let digest = copy.line("DEBUG DIGEST");
    server.crash_and_restart(&[]);
    assert_eq!(server.client().line("DEBUG DIGEST"), digest);
}

#[test]
fn a_script_that_eval_has_brought_to_one_core_takes_no_lock_on_the_others() {
    for mode in ["no", "yes"] {
        let (server, script) =
            (Server::start(4, &["--ingress-parallel-scripts", mode]), "return redis.call('INCR', ARGV[1])");
        let mut clients = [0, 1, 2, 3].map(|core| server.client_on(core));
        let sha = clients[0].call(&["EVAL", "return redis.sha1hex(ARGV[1])", "0", script]).text();
        let before = lock_count(&mut clients[0]);
        expect(&mut clients[0], &format!("EVAL \"{script}\" 1 b b"), ":1");
        for (client, key) in clients.iter_mut().zip(KEYS) {
            expect(client, &format!("EVALSHA {sha} 1 {key} {key}"), ":");
        }
        assert_eq!(lock_count(&mut clients[0]), before);
    }
}

#[test]
fn the_first_eval_of_a_script_in_a_transaction_is_not_serialized() {
    let server = Server::start(4, &[]);
    let mut client = server.client();
    for step in 1..=3 {
        let eval = format!("EVAL \"return redis.call('INCRBY', KEYS[1], {step})\" 1 b");
        expect(&mut client, &format!("MULTI;DEL b;{eval};INCR c;EXEC"), "*[:");
        expect(&mut client, "MGET b c", &format!("*[{step}, {step}]"));
    }
    assert_eq!(client.info("ringmaster_ingress_requests_locked"), "0");
    // The earlier commands of the transaction do not find the script.
    let sha = client.call(&["EVAL", "return redis.sha1hex('return 7')", "0"]).text();
    expect(&mut client, &format!("MULTI;EVALSHA {sha} 0;EVAL \"return 7\" 0;EXEC"), "*[-NOSCRIPT");
    expect(
        &mut client,
        &format!("SCRIPT FLUSH;MULTI;SCRIPT EXISTS {sha};EVAL \"return 7\" 0;EXEC"),
        "*[*[:0], :7]",
    );
}

#[test]
fn a_new_eval_does_not_evict_an_earlier_script_of_its_transaction() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    let sha = client.call(&["EVAL", "return redis.sha1hex('return 0')", "0"]).text();
    (0..500).for_each(|number| expect(&mut client, &format!("EVAL \"return {number}\" 0"), ":"));
    expect(&mut client, &format!("MULTI;EVALSHA {sha} 0;EVAL \"return 500\" 0;EXEC"), "*[:0, :500]");
}

#[test]
fn transactions_are_whole_beside_scripts_pauses_and_slot_moves() {
    let server = Server::start(4, &[]);
    let (is_over, all) = (AtomicBool::new(false), KEYS.join(" "));
    let transaction = format!("MULTI;{}EXEC", KEYS.map(|key| format!("INCR {key};")).concat());
    let script = format!("EVAL \"for _, key in ipairs(ARGV) do redis.call('INCR', key) end\" 0 {all}");
    let write = |lines: &str| {
        let (mut client, mut count) = (server.client(), 0);
        while !is_over.load(Ordering::Relaxed) {
            send(&mut client, lines);
            count +=
                usize::from(!lines.split(';').map(|_| next(&mut client)).last().unwrap().starts_with('-'));
            let values = client.line(&format!("MGET {all}"));
            assert!(values.items().iter().all(|value| *value == values.items()[0]), "{values}");
        }
        count
    };
    let count: usize = thread::scope(|scope| {
        let writers =
            [&transaction, &transaction, &transaction, &script].map(|lines| scope.spawn(|| write(lines)));
        for round in 0..20 {
            server.move_slot("b", round % 4, (round + 1) % 4);
            expect(&mut server.core(round % 4), "CLIENT PAUSE 2 WRITE", "+OK");
        }
        is_over.store(true, Ordering::Relaxed);
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    expect(&mut server.client(), &format!("MGET {all}"), &format!("*[{count}, {count}, {count}, {count}]"));
}

#[test]
fn each_job_reaches_one_worker_while_their_waits_time_out() {
    const JOBS: usize = 2000;
    let server = Server::start(4, &[]);
    let work = || {
        let (mut worker, mut jobs) = (server.client(), Vec::new());
        loop {
            match worker.line("BLPOP b c d a 0.001").items() {
                [_, job] if job.text() == "stop" => return jobs,
                [_, job] => jobs.push(job.text()),
                _ => {}
            }
        }
    };
    let jobs: Vec<String> = thread::scope(|scope| {
        let (workers, mut client) = ([(); 6].map(|()| scope.spawn(work)), server.client());
        for job in (0..JOBS).step_by(2) {
            let [first, second] = [job / 2, job / 8].map(|number| KEYS[number % 4]);
            expect(&mut client, &format!("MULTI;RPUSH {first} {job};RPUSH {second} {};EXEC", job + 1), "*[");
        }
        // The last key is served only when the others are empty.
        expect(&mut client, &format!("RPUSH a{}", " stop".repeat(workers.len())), ":");
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert_eq!((jobs.len(), BTreeSet::from_iter(&jobs).len()), (JOBS, JOBS));
}

#[test]
fn scan_returns_each_key_once_if_the_slots_of_the_cores_alternate() {
    let server = Server::start(2, &[]);
    let (mut client, id) = (server.client(), server.core(1).line("CLUSTER MYID").text());
    let ranges: String = (0..80).map(|number| format!(" {} {}", 100 * number, 100 * number + 49)).collect();
    expect(&mut server.core(0), &format!("CLUSTER MIGRATESLOTS SLOTSRANGE{ranges} NODE {id}"), "+OK");
    let keys: BTreeSet<String> = (0..500).map(|number| format!("key:{number}")).collect();
    expect(&mut client, &format!("MSET {} 1", Vec::from_iter(keys.clone()).join(" 1 ")), "+OK");
    for count in [1, 10, 1000] {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        loop {
            let page = client.line(&format!("SCAN {cursor} COUNT {count}"));
            found.extend(page.items()[1].items().iter().map(Value::text));
            cursor = page.items()[0].text();
            if cursor == "0" {
                break;
            }
        }
        found.sort();
        assert!(found.iter().eq(&keys), "COUNT {count}: {} keys", found.len());
    }
}

#[test]
fn a_pipeline_of_transactions_stops_at_maxmemory() {
    let server = Server::start(4, &["--maxmemory", "20mb"]);
    let mut client = server.client();
    let transaction = |number| {
        format!("MULTI;{}EXEC", KEYS.map(|key| format!("SETRANGE {{{key}}}{number} 500000 x;")).concat())
    };
    expect(&mut client, &Vec::from_iter((0..200).map(transaction)).join(";"), "-EXECABORT");
    let used: u64 = client.info_number("used_memory");
    assert!(used < 30 << 20, "{used} bytes");
}

#[test]
fn a_pipeline_of_transactions_travels_as_a_batch_far_below_maxmemory() {
    let server = Server::start(2, &["--maxmemory", "1gb"]);
    let (mut client, mut owner) = (server.client_on(0), server.core(1));
    let before: u64 = owner.info_number("eventloop_cycles");
    expect(&mut client, &["MSET a 1 b 1;MULTI;INCR a;EXEC"; 200].join(";"), "*[:2]");
    let iterations = owner.info_number::<u64>("eventloop_cycles") - before;
    assert!(iterations < 400, "{iterations} iterations for 400 requests");
}

#[test]
fn clients_that_wait_on_several_cores_keep_their_order_when_a_slot_moves() {
    let server = Server::start(4, &[]);
    let mut client = server.client();
    let block = |(before, keys): (usize, &str)| {
        let mut worker = server.client();
        send(&mut worker, &format!("BLPOP {keys} 0"));
        wait_until("it waits", || client.info_number::<usize>("blocked_clients") > before);
        worker
    };
    let workers: Vec<Client> =
        ["c b", "b", "b d a", "a b", "b", "d b"].into_iter().enumerate().map(block).collect();
    server.move_slot("b", 0, 2);
    wait_until("all have followed", || server.core(0).info("total_blocking_keys") == "0");
    expect(&mut client, "RPUSH b 0 1 2 3 4 5", ":6");
    for (number, mut worker) in workers.into_iter().enumerate() {
        assert_eq!(next(&mut worker), format!("*[b, {number}]"));
    }
}

#[test]
fn the_slow_log_has_the_keys_of_a_pop() {
    let server = Server::start(4, &["--slowlog-log-slower-than", "0"]);
    let mut client = server.client();
    expect(&mut client, "RPUSH d job;BLPOP b c d a 0", "*[d, job]");
    send(&mut client, "SLOWLOG GET 100");
    assert!(next(&mut client).contains("*[BLPOP, b, c, d, a, 0]"));
}

#[test]
fn a_core_serves_its_other_clients_while_one_waits_for_the_lock() {
    let server = Server::start(2, &["--busy-reply-threshold", "0"]);
    let (mut first, mut second, mut other) = (server.client_on(0), server.client_on(1), server.client_on(1));
    send(&mut first, "EVAL \"redis.log(redis.LOG_WARNING, 'it has begun') while true do end\" 0");
    wait_until("the script has the lock", || server.process.log().contains("it has begun"));
    send(&mut second, "EVAL \"return 1\" 0");
    (1..100).for_each(|count| expect(&mut other, "INCR a", &format!(":{count}")));
}

#[test]
fn a_serialized_script_holds_up_only_the_cores_that_it_has_used() {
    const SWAP: &str = "return redis.call('RPOPLPUSH', KEYS[1], KEYS[2])";
    let server = Server::start(4, &["--busy-reply-threshold", "0", "--appendonly", "yes"]);
    let [mut slow, mut next_script, mut client, mut late] = [0, 3, 2, 3].map(|core| server.client_on(core));
    send(
        &mut slow,
        "EVAL \"redis.call('SET', 'c', 1) redis.log(redis.LOG_WARNING, 'it has begun') while true do end\" 0",
    );
    wait_until("the script has the lock", || server.process.log().contains("it has begun"));
    send(&mut next_script, "EVAL \"return redis.call('GET', string.lower('a'))\" 0");
    send(&mut late, "LMOVE a c LEFT LEFT");
    for _ in 0..20 {
        expect(&mut client, "RPUSH d job;LMOVE d a LEFT LEFT", "job");
        expect(&mut client, &format!("EVAL \"{SWAP}\" 2 a d"), "job");
        expect(&mut client, "WATCH a d;MULTI;DEL d;EXISTS a;EXEC", "*[:1, :0]");
    }
}

#[test]
fn a_migration_or_a_pause_makes_no_script_wait_for_an_unrelated_core() {
    let server = Server::start(4, &[]);
    let (mut client, mut stalled) = (server.client_on(0), server.core(3));
    let (slot, source) = (base::key_slot(b"d"), server.core(2).line("CLUSTER MYID").text());
    expect(&mut server.core(1), &format!("CLUSTER SETSLOT {slot} IMPORTING {source}"), "+OK");
    let mut paused = server.core(2);
    expect(&mut paused, "PING", "+PONG");
    expect(&mut client, "CONFIG SET busy-reply-threshold 0", "+OK");
    send(&mut stalled, "EVAL \"redis.log(redis.LOG_WARNING, 'it has begun') while true do end\" 1 a");
    wait_until("the core is stalled", || server.process.log().contains("it has begun"));
    expect(&mut client, &format!("EVALSHA {:040} 1 c", 0), "-NOSCRIPT");
    expect(&mut client, "EVAL \"return redis.call('INCR', ARGV[1]:sub(1))\" 0 c", ":1");
    expect(&mut paused, "CLIENT PAUSE 600000 WRITE", "+OK");
    expect(&mut client, "EVAL \"return redis.call('INCR', ARGV[1])\" 0 c", ":2");
}

#[test]
fn a_key_does_not_expire_before_a_queued_transaction_that_keeps_it() {
    const READ: &str = "redis.call('GET',KEYS[1])";
    let script = format!("GET d;EVAL {READ} 1 a");
    let run = |ahead: &str| {
        let server = Server::start(2, &["--appendonly", "yes", "--appendfsync", "no"]);
        let [mut client, mut early] = [0; 2].map(|core| server.client_on(core));
        let [mut own_port, mut slow] = [0, 1].map(|core| server.core(core));
        early.call(&["SCRIPT", "LOAD", READ]);
        expect(&mut client, "MULTI;SET a 1 PX 500;SET b 1 PX 500;EXEC", "*[");
        // The core stalls at the end of an iteration, so its timers come next.
        send(&mut slow, "DEBUG AOF-FLUSH-SLEEP 1000000;SET d 1;DEBUG LOG stalls");
        wait_until("it stalls", || server.process.log().contains("LOG: stalls"));
        early.send(&Vec::from_iter(
            ahead.split(';').flat_map(|line| kit::encode(&Vec::from_iter(line.split(' ')))),
        ));
        wait_until("it is on its way", || own_port.info("ringmaster_ingress_requests_forwarded") != "0");
        send(&mut client, "MULTI;PERSIST a;PERSIST b;EXEC");
        let reply = [(); 4].map(|()| next(&mut client))[3].clone();
        assert!(["*[:1, :1]", "*[:0, :0]"].contains(&reply.as_str()), "{ahead}: {reply}");
    };
    thread::scope(|scope| {
        for ahead in ["GET d", "GET a;GET a", "MULTI;GET a;EXEC", &script] {
            scope.spawn(move || run(ahead));
        }
    });
}

#[test]
fn a_transaction_that_holds_its_cores_sees_all_keys_of_one_expiry_or_none() {
    let (server, is_over) = (Server::start(2, &[]), AtomicBool::new(false));
    let (mut client, mut reader) = (server.client_on(0), server.client_on(1));
    let mut replies = BTreeSet::new();
    thread::scope(|scope| {
        scope.spawn(|| {
            // Each script reads the clock, also while the transaction waits for this core.
            let reads = ["EVAL \"redis.call('GET', KEYS[1])\" 1 a"; 50].join(";");
            while !is_over.load(Ordering::Relaxed) {
                expect(&mut reader, &reads, "null");
            }
        });
        for round in 0..500 {
            if round % 5 == 0 {
                expect(&mut client, "MULTI;SET a 1 PX 1;SET b 1 PX 1;EXEC", "*[");
            }
            send(&mut client, "MULTI;EXISTS a b;COPY c d;EXEC");
            replies.insert([(); 4].map(|()| next(&mut client))[3].clone());
        }
        is_over.store(true, Ordering::Relaxed);
    });
    assert!(replies.iter().all(|reply| reply == "*[:0, :0]" || reply == "*[:2, :0]"), "{replies:?}");
}

#[test]
fn a_client_that_waits_for_the_lock_misses_no_change_of_its_user() {
    change_user_of_waiter("ACL SETUSER u -incr", "+OK", |waiter| expect(waiter, "INCR a", "-NOPERM"));
    change_user_of_waiter("ACL DELUSER u", ":1", |waiter| assert_eq!(waiter.read(), None));
}

fn change_user_of_waiter(change: &str, reply: &str, check: fn(&mut Client)) {
    let server = Server::start(4, &["--busy-reply-threshold", "600000"]);
    let ([mut caller, mut waiter], mut operator) =
        ([0, 1].map(|core| server.client_on(core)), server.core(2));
    expect(&mut waiter, "ACL SETUSER u on nopass +@all ~*;AUTH u any", "+OK");
    let step = |name| format!("redis.log(redis.LOG_WARNING, '{name}') for _ = 1, 5e7 do end");
    send(&mut caller, &format!("EVAL \"{} {} redis.call('DBSIZE')\" 0", step("step one"), step("step two")));
    wait_until("the script runs", || server.process.log().contains("step one"));
    send(&mut waiter, "CLIENT PAUSE 0");
    wait_until("it has gone on", || server.process.log().contains("step two"));
    expect(&mut operator, change, reply);
    // A client without a user may be closed before this reply.
    assert!(waiter.read().is_none_or(|reply| reply == Value::ok()));
    check(&mut waiter);
}

#[test]
fn idle_cores_take_no_write_when_the_memory_is_full() {
    let server = Server::start(4, &["--maxmemory", "20mb", "--ingress-move-clients", "no"]);
    let client = &mut server.client_on(0);
    expect(client, "SETRANGE b 30000000 x", ":");
    expect(client, "SET b 1", "-OOM");
    expect(client, "MSET a 1 d 1", "-OOM");
}
