//! Clients that wait for keys of several cores.

use super::*;

#[test]
fn clients_are_served_in_their_order_and_before_the_next_command() {
    for files in ["no", "yes"] {
        let server = Server::start(3, &["--appendonly", files, "--appendfsync", "always"]);
        let (mut pusher, mut waiting) = (server.client(), Vec::new());
        for (core, line) in
            [(1, "BLPOP b a 0"), (0, "BLPOP a 0"), (2, "BLMOVE a b LEFT LEFT 0"), (0, "BLMPOP 0 2 c b LEFT")]
        {
            waiting.push(server.client_on(core));
            send(waiting.last_mut().unwrap(), &format!("{line};PING"));
            pusher.wait_for_blocked(waiting.len());
        }
        expect(&mut server.core(2), "RPUSH a 1 2 3 4;LRANGE a 0 -1", "*[4]");
        assert_eq!(
            waiting.iter_mut().map(next).collect::<Vec<_>>(),
            ["*[a, 1]", "*[a, 2]", "3", "*[b, *[3]]"]
        );
        waiting.iter_mut().for_each(|client| assert_eq!(next(client), "+PONG"));
        send(&mut waiting[0], "BZPOPMIN {a}z {b}z 0");
        pusher.wait_for_blocked(1);
        expect(&mut pusher, "MULTI;ZADD {b}z 1 x;ZADD {a}z 2 y;EXEC;EXISTS {a}z {b}z", ":1");
        assert_eq!(next(&mut waiting[0]), "*[{a}z, y, 2]");
    }
}

#[test]
fn all_clients_of_a_list_are_served_before_those_of_the_list_that_they_fill() {
    let server = Server::start(3, &[]);
    for (from, to) in [("a", "b"), ("b", "a")] {
        let (mut pusher, mut waiting) = (server.client(), [0, 1, 2].map(|core| server.client_on(core)));
        let moves = format!("BLMOVE {from} {to} LEFT RIGHT 0");
        for (at, line) in [&moves, &moves, &format!("BLPOP {from} {to} 0")].into_iter().enumerate() {
            send(&mut waiting[at], line);
            pusher.wait_for_blocked(at + 1);
        }
        expect(&mut pusher, &format!("RPUSH {from} 1 2"), ":2");
        assert_eq!(next(&mut waiting[2]), format!("*[{to}, 1]"));
        assert_eq!([next(&mut waiting[0]), next(&mut waiting[1])], ["1", "2"]);
        expect(&mut pusher, "DEL a b", ":1");
    }
}

#[test]
fn lists_are_offered_in_the_order_in_which_they_were_filled() {
    let server = Server::start(2, &[]);
    for [first, second, third, last] in [["a", "b", "d", "c"], ["b", "a", "c", "d"]] {
        let (mut pusher, mut waiting) = (server.client(), [0, 1, 0, 1].map(|core| server.client_on(core)));
        let moves = [(first, second), (first, third), (second, last), (third, last)];
        for (at, (from, to)) in moves.into_iter().enumerate() {
            send(&mut waiting[at], &format!("BLMOVE {from} {to} LEFT RIGHT 0"));
            pusher.wait_for_blocked(at + 1);
        }
        expect(&mut pusher, &format!("RPUSH {first} 1 2"), ":2");
        assert_eq!(waiting.each_mut().map(next), ["1", "2", "1", "2"]);
        expect(&mut pusher, &format!("LPOP {last} 2"), "*[1, 2]");
    }
}

#[test]
fn a_list_that_waits_for_its_turn_comes_before_one_that_is_filled_later() {
    let server = Server::start(2, &[]);
    for [first, second, third, last] in [["a", "d", "b", "c"], ["b", "c", "a", "d"]] {
        let (mut pusher, mut waiting) = (server.client(), [0, 1, 0].map(|core| server.client_on(core)));
        for (at, (from, to)) in [(first, third), (second, last), (third, last)].into_iter().enumerate() {
            send(&mut waiting[at], &format!("BLMOVE {from} {to} LEFT RIGHT 0"));
            pusher.wait_for_blocked(at + 1);
        }
        expect(&mut pusher, &format!("MULTI;RPUSH {first} x;RPUSH {second} y;EXEC"), "*[:1, :1]");
        assert_eq!(waiting.each_mut().map(next), ["x", "y", "x"]);
        expect(&mut pusher, &format!("LPOP {last} 2"), "*[y, x]");
    }
}

#[test]
fn a_pipeline_waits_for_a_move_between_cores_that_a_move_within_a_slot_wakes() {
    let server = Server::start(2, &[]);
    let (mut pusher, mut waiting) = (server.client_on(0), [0, 0, 0].map(|core| server.client_on(core)));
    let waits = ["BLMOVE {a}src {a}dst LEFT RIGHT 0", "BLMOVE {a}dst b LEFT RIGHT 0", "BLPOP {a}jobs 0"];
    for (at, line) in waits.into_iter().enumerate() {
        send(&mut waiting[at], line);
        pusher.wait_for_blocked(at + 1);
    }
    send(&mut pusher, "RPUSH {a}src x;RPUSH {a}jobs y;LLEN {a}jobs;LLEN b");
    assert_eq!([(); 4].map(|()| next(&mut pusher)), [":1", ":1", ":0", ":1"]);
}

#[test]
fn a_queued_write_that_cannot_fill_its_earlier_key_does_not_delay_a_pop() {
    let server = Server::start(3, &[]);
    let (mut worker, mut pusher) = (server.client_on(1), server.client_on(1));
    send(&mut worker, "BLPOP a b 0");
    pusher.wait_for_blocked(1);
    // The slow read keeps the commands for `a` queued.
    expect(&mut pusher, "SETBIT {a}long 800000000 1", ":0");
    let writes = "LPOP a;EXPIRE a 9;LTRIM a 0 9;LREM a 0 x;ZREM a x";
    expect(&mut pusher, &format!("BITCOUNT {{a}}long;{writes};RPUSH b job;LLEN b"), ":0");
    assert_eq!(next(&mut worker), "*[b, job]");
}

#[test]
fn a_wait_that_has_ended_takes_nothing() {
    let server = Server::start(3, &[]);
    let (mut other, mut client) = (server.client(), server.client_on(1));
    expect(&mut client, "BRPOP a b 0.01", "null");
    let id = client.line("CLIENT ID").to_string();
    send(&mut client, "BRPOP a b 0");
    other.wait_for_blocked(1);
    expect(&mut other, &format!("CLIENT UNBLOCK {} ERROR", &id[1..]), ":1");
    assert!(next(&mut client).starts_with("-UNBLOCKED"));
    send(&mut client, "BRPOP a b 0");
    other.wait_for_blocked(1);
    drop(client);
    wait_until("no core has the wait", || other.info("total_blocking_keys") == "0");
    expect(&mut other, "RPUSH a 1;RPUSH b 1;EXISTS a b", ":2");
}

#[test]
fn a_woken_client_comes_after_all_that_was_pipelined_before() {
    let server = Server::start(2, &[]);
    for (waits_on, pushes_on) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let (mut worker, mut pusher) = (server.client_on(waits_on), server.client_on(pushes_on));
        let id = worker.line("CLIENT ID").to_string();
        send(&mut worker, "BLMOVE a b LEFT LEFT 0");
        pusher.wait_for_blocked(1);
        expect(&mut pusher, "DEL b;RPUSH a 1", ":1");
        assert_eq!(next(&mut worker), "1");
        expect(&mut pusher, "LLEN b", ":1");
        send(&mut worker, "BLPOP a 0");
        pusher.wait_for_blocked(1);
        expect(&mut pusher, &format!("CLIENT KILL ID {};RPUSH a 1;DEL a", &id[1..]), ":1");
    }
}

#[test]
fn readers_of_streams_follow_their_slots() {
    let server = Server::start(3, &[]);
    let (mut writer, mut reader, mut consumer) = (server.client(), server.client(), server.client());
    expect(&mut writer, "XADD a 1 old x;XGROUP CREATE a g $;XGROUP CREATE b g $ MKSTREAM", "+OK");
    send(&mut reader, "XREAD BLOCK 0 STREAMS b a $ $");
    send(&mut consumer, "XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >");
    writer.wait_for_blocked(2);
    server.move_slot("a", 2, 1);
    expect(&mut writer, "XADD a 2 new y", "2-0");
    assert_eq!([next(&mut reader), next(&mut consumer)], ["*[*[a, *[*[2-0, *[new, y]]]]]"; 2]);
}

#[test]
fn every_element_goes_to_exactly_one_worker() {
    let server = Server::start(3, &[]);
    let work = |core: u16| {
        let mut worker = server.client_on(core % 3);
        let jobs = std::iter::repeat_with(|| worker.line("BLPOP a b c end 0").to_string());
        jobs.take_while(|job| !job.contains("end")).collect::<Vec<_>>()
    };
    let jobs: Vec<String> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..4).map(|core| scope.spawn(move || work(core))).collect();
        let mut client = server.client();
        (0..200).for_each(|i| expect(&mut client, &format!("RPUSH a {i};RPUSH b {i};RPUSH c {i}"), ":"));
        client.line("RPUSH end 1 2 3 4");
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert_eq!((jobs.len(), jobs.iter().collect::<std::collections::HashSet<_>>().len()), (600, 600));
}

#[test]
fn no_worker_takes_from_a_later_list_while_an_earlier_one_has_an_element() {
    let server = Server::start(3, &[]);
    let work = |mut client: kit::Client| {
        for _ in 0..300 {
            client.send(b"MULTI\r\nRPUSH a x\r\nRPUSH b x\r\nRPUSH c x\r\nEXEC\r\n");
            let reply = (0..5).filter_map(|_| client.read()).last().unwrap();
            assert!(reply.items().len() == 3 && reply.items().is_sorted_by_key(Value::integer), "{reply}");
            (0..3).for_each(|_| expect(&mut client, "BLPOP a b c 0", "*["));
        }
    };
    let clients = Vec::from_iter((0..9).map(|core| server.client_on(core % 3)));
    std::thread::scope(|scope| clients.into_iter().for_each(|client| _ = scope.spawn(|| work(client))));
    expect(&mut server.client(), "EXISTS a b c", ":0");
}

#[test]
fn a_pop_that_waits_for_its_stalled_core_does_not_pass_over_the_key_that_woke_it() {
    let server = Server::start(3, &[]);
    let (mut worker, mut pusher) = (server.client_on(1), server.client_on(2));
    send(&mut worker, "BLPOP b a 0");
    pusher.wait_for_blocked(1);
    let _stalled = server.stall(1, "1000");
    expect(&mut pusher, "RPUSH {a}new first;LMOVE {a}new b LEFT LEFT", "first");
    expect(&mut pusher, "RPUSH a second", ":1");
    expect(&mut pusher, "LLEN a", ":1");
}

#[test]
fn a_pop_that_is_cancelled_behind_a_migration_takes_nothing() {
    for (cancel, reply) in
        [("KILL ID #", None), ("UNBLOCK #", Some("null")), ("UNBLOCK # ERROR", Some("-UNBLOCKED"))]
    {
        let (server, target) = (Server::start(2, &[]), std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let (mut source, mut worker, mut other) = (server.core(0), server.client_on(1), server.client_on(1));
        let id = worker.line("CLIENT ID").to_string();
        expect(&mut source, "SET {b}x 1;RPUSH b job", ":1");
        send(
            &mut source,
            &format!("MIGRATE 127.0.0.1 {} {{b}}x 0 60000", target.local_addr().unwrap().port()),
        );
        let link = target.accept().unwrap();
        send(&mut worker, "BLPOP b 0");
        wait_until("the pop has arrived", || other.line("CLIENT LIST").text().contains("cmd=blpop"));
        expect(&mut other, &format!("CLIENT {}", cancel.replace('#', &id[1..])), ":1");
        expect(&mut other, "EXISTS {f}behind-it", ":0");
        drop((target, link));
        assert!(next(&mut source).starts_with("-IOERR"));
        let mut taker = match reply {
            Some(reply) => {
                assert!(next(&mut worker).starts_with(reply), "{cancel}");
                worker
            }
            None => other,
        };
        expect(&mut taker, "BLPOP b 1", "*[b, job]");
    }
}

#[test]
fn idle_entries_wake_a_reader_of_several_streams() {
    let server = Server::start(2, &[]);
    let mut client = server.client();
    expect(&mut client, "XGROUP CREATE a g 0 MKSTREAM;XGROUP CREATE b g 0 MKSTREAM;XADD a 1 f v", "1-0");
    let reads = "XREADGROUP GROUP g x STREAMS a >;XREADGROUP GROUP g y BLOCK 0 CLAIM 300 STREAMS a b > >";
    expect(&mut client, reads, "*[*[a, ");
}

#[test]
fn a_reader_that_claims_does_not_run_again_while_no_entry_is_idle_enough() {
    let server = Server::start(2, &[]);
    for streams in ["a >", "a b > >"] {
        let (mut client, mut reader) = (server.client(), server.client_on(0));
        expect(
            &mut client,
            "FLUSHALL;XGROUP CREATE a g 0 MKSTREAM;XGROUP CREATE b g 0 MKSTREAM;XADD a 1 f v",
            "1-0",
        );
        expect(&mut client, "XREADGROUP GROUP g x STREAMS a >", "*[*[a, ");
        send(&mut reader, &format!("XREADGROUP GROUP g y BLOCK 0 CLAIM 1000000 STREAMS {streams}"));
        client.wait_for_blocked(1);
        let mut idle = || client.line("XINFO CONSUMERS a g").items()[1].items()[5].to_string();
        wait_until("its consumer has been idle for a second", || idle().len() > ":999".len());
        expect(&mut client, "XCLAIM a g x 0 1-0 IDLE 2000000 JUSTID", "*[1-0]");
        assert!(next(&mut reader).starts_with("*[*[a, "), "{streams}");
    }
}

#[test]
fn a_transaction_that_revokes_a_key_does_not_serve_its_user() {
    let server = Server::start(2, &[]);
    let (mut admin, mut worker) = (server.client_on(0), server.client_on(1));
    expect(&mut admin, "ACL SETUSER u on nopass +@all ~*", "+OK");
    expect(&mut worker, "AUTH u any", "+OK");
    send(&mut worker, "BLPOP a 0");
    admin.wait_for_blocked(1);
    expect(&mut admin, "MULTI;ACL SETUSER u resetkeys;RPUSH a 1;EXEC;LLEN a", ":1");
    assert!(next(&mut worker).starts_with("-NOPERM"));
}

#[test]
fn a_command_counts_once_whether_it_waits_or_not() {
    let server = Server::start(2, &[]);
    let (mut writer, mut reader) = (server.client(), server.client());
    expect(&mut writer, "XGROUP CREATE {a}s g 0 MKSTREAM;XGROUP CREATE {b}s g 0 MKSTREAM", "+OK");
    for (name, arguments, write) in [
        ("xreadgroup", "GROUP g c BLOCK 0 STREAMS {a}s {b}s > >", "XADD {b}s * f v"),
        ("blpop", "a b 0", "RPUSH b x"),
        ("blmove", "a b LEFT LEFT 0", "RPUSH a x"),
    ] {
        send(&mut reader, &format!("{name} {arguments}"));
        wait_until("it waits", || writer.info("blocked_clients") == "1");
        writer.line(write);
        next(&mut reader);
        expect(&mut reader, &format!("{write};{name} {arguments}"), "");
        let stats = writer.line("INFO commandstats").text();
        assert!(stats.contains(&format!("cmdstat_{name}:calls=2,")), "{stats}");
    }
}

#[test]
fn a_consumer_that_waits_for_its_stalled_core_gets_no_part_of_a_transaction() {
    let server = Server::start(3, &[]);
    let (mut consumer, mut producer) = (server.client_on(1), server.client_on(2));
    expect(&mut producer, "XGROUP CREATE a g $ MKSTREAM;XGROUP CREATE b g $ MKSTREAM", "+OK");
    send(&mut consumer, "XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >");
    producer.wait_for_blocked(1);
    let _stalled = server.stall(1, "1000");
    expect(&mut producer, "MULTI;XADD a 1 n 1;XADD b 1 n 1;EXEC", "*[1-0, 1-0]");
    expect(&mut producer, "XADD a 2 n 2", "2-0");
    expect(&mut producer, "XPENDING a g", "*[:0");
}

#[test]
fn the_owner_of_a_stream_serves_a_consumer_of_several_without_the_other_cores() {
    let server = Server::start(3, &[]);
    let (mut admin, mut consumer) = (server.client_on(1), server.client_on(1));
    expect(&mut admin, "XGROUP CREATE a g $ MKSTREAM;XGROUP CREATE b g $ MKSTREAM", "+OK");
    let mut wait = |consumer: &mut Client| {
        send(consumer, "XREADGROUP GROUP g c BLOCK 0 STREAMS b a > >");
        admin.wait_for_blocked(1);
    };
    wait(&mut consumer);
    expect(&mut server.client(), "MULTI;XADD a 1 n 1;XADD b 1 n 1;EXEC", "*[1-0, 1-0]");
    assert_eq!(next(&mut consumer), "*[*[b, *[*[1-0, *[n, 1]]]], *[a, *[*[1-0, *[n, 1]]]]]");
    wait(&mut consumer);
    let mut producer = server.core(2);
    expect(&mut producer, "MULTI;XADD a 2 n 2;XDEL a 2;EXEC", "*[2-0, :1]");
    let _stalled = server.stall(0, "1000");
    expect(&mut producer, "XADD a 3 n 3", "3-0");
    assert_eq!(next(&mut consumer), "*[*[a, *[*[3-0, *[n, 3]]]]]");
}
