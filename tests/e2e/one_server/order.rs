//! Other clients see pipelines and messages in one order, whichever cores they use.

use std::thread;

use kit::wait_until;

use super::{Server, expect, next, send};

#[test]
fn a_later_command_of_a_pipeline_is_never_seen_before_an_earlier_one() {
    const ROUNDS: u32 = 3000;
    let server = Server::start(4, &[]);
    let (mut writer, mut reader) = (server.client_on(0), server.client_on(1));
    expect(&mut writer, "MSET a 0 b 0", "+OK");
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for _ in 0..ROUNDS {
                writer.send(b"*2\r\n$4\r\nINCR\r\n$1\r\na\r\n*2\r\n$4\r\nINCR\r\n$1\r\nb\r\n");
                assert_eq!(next(&mut writer), next(&mut writer));
            }
        });
        while !writing.is_finished() {
            let values = reader.line("MGET a b");
            let [earlier, later] = [0, 1].map(|at| values.items()[at].text().parse::<u32>().unwrap());
            assert!(earlier >= later, "{values}");
        }
    });
}

#[test]
fn a_pipeline_does_not_wait_for_the_reply_of_a_new_script() {
    let server = Server::start(4, &[]);
    let (mut writer, mut reader) = (server.client_on(0), server.core(3));
    expect(&mut writer, &format!("SET d {}", "x".repeat(10_000)), "+OK");
    // It runs far longer than the test.
    let body = format!("for _ = 1, #ARGV do {}end", "redis.call('LCS', KEYS[1], KEYS[1], 'LEN') ".repeat(50));
    let script = ["EVAL", &body, "1", "d"];
    let mut pipeline = Vec::new();
    resp::write_command(&mut pipeline, [&script[..], &[""; 500]].concat().iter());
    resp::write_command(&mut pipeline, ["RPUSH", "a", "next"].iter());
    writer.send(&pipeline);
    expect(&mut reader, "BLPOP a 0", "*[a, next]");
}

#[test]
fn all_subscribers_of_a_channel_get_its_messages_in_one_order() {
    let server = Server::start(4, &[]);
    for (subscribe, publish) in [("SUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")] {
        let [mut publishers, mut subscribers] =
            [(); 2].map(|()| [0, 1, 2, 3].map(|core| server.client_on(core)));
        subscribers.iter_mut().for_each(|client| expect(client, &format!("{subscribe} news"), "*["));
        for _ in 0..100 {
            (0..)
                .zip(&mut publishers)
                .for_each(|(number, client)| send(client, &format!("{publish} news {number}")));
            publishers.iter_mut().for_each(|client| assert_eq!(next(client), ":4"));
            let orders = subscribers.each_mut().map(|client| [(); 4].map(|()| next(client)));
            assert!(orders.iter().all(|order| *order == orders[0]), "{orders:?}");
        }
    }
}

#[test]
fn a_pipeline_does_not_take_the_element_that_a_move_between_cores_waits_for() {
    let server = Server::start(4, &[]);
    let (mut worker, mut client) = (server.client_on(1), server.client_on(2));
    send(&mut worker, "BLMOVE a b LEFT LEFT 0");
    wait_until("the worker waits", || client.info("blocked_clients") == "1");
    client.send(b"*3\r\n$5\r\nRPUSH\r\n$1\r\na\r\n$1\r\nx\r\n*2\r\n$3\r\nDEL\r\n$1\r\na\r\n");
    assert_eq!([next(&mut client), next(&mut client), next(&mut worker)], [":1", ":0", "x"]);
    for _ in 0..20 {
        send(&mut worker, "BLMOVE a b LEFT LEFT 0");
        wait_until("the worker waits", || client.info("blocked_clients") == "1");
        expect(&mut client, "MULTI;RPUSH a y;INCR c;EXEC;DEL a", ":0");
        assert_eq!(next(&mut worker), "y");
    }
}

#[test]
fn a_wait_on_several_cores_does_not_concern_other_keys_of_its_slots() {
    let server = Server::start(4, &[]);
    let (mut worker, mut client) = (server.client_on(1), server.client_on(2));
    send(&mut worker, "XREAD BLOCK 0 STREAMS a b $ $");
    wait_until("the worker waits", || client.info("blocked_clients") == "1");
    let held = client.info("ringmaster_ingress_requests_held");
    expect(&mut client, "MULTI;RPUSH {a}list x;XADD {b}log 1 f v;EXEC", "*[:1, 1-0]");
    assert_eq!(client.info("ringmaster_ingress_requests_held"), held);
}

#[test]
fn a_message_counts_as_one_request() {
    let server = Server::start(4, &[]);
    let mut client = server.client_on(0);
    for (count, line) in (1..).zip(["PUBLISH a x", "SPUBLISH a x", "SPUBLISH b x"]) {
        expect(&mut client, line, ":0");
        let ways = ["local", "forwarded", "queued", "held", "locked"];
        let counts = ways.map(|way| client.info_number::<u32>(&format!("ringmaster_ingress_requests_{way}")));
        assert_eq!(counts.iter().sum::<u32>(), count, "{line}: {counts:?}");
    }
}

#[test]
fn the_notification_of_an_acknowledged_write_comes_before_the_end_of_the_subscription() {
    let server = Server::start(2, &["--appendonly", "yes", "--notify-keyspace-events", "K$"]);
    let (mut writer, mut listener, mut slow) = (server.client_on(0), server.client_on(1), server.core(1));
    expect(&mut listener, "SUBSCRIBE __keyspace@0__:b", "*[subscribe");
    // It stalls after it has looked for messages.
    send(&mut slow, "DEBUG AOF-FLUSH-SLEEP 1000000;SET a 1;DEBUG LOG stalls");
    wait_until("it stalls", || server.process.log().contains("LOG: stalls"));
    expect(&mut writer, "SET b 1", "+OK");
    expect(&mut listener, "UNSUBSCRIBE", "*[message");
}

#[test]
fn a_monitor_sees_no_command_of_an_aborted_transaction() {
    let server = Server::start(2, &[]);
    let (mut client, mut monitor) = (server.client_on(0), server.client_on(0));
    expect(&mut client, "WATCH a;SET a 1", "+OK");
    expect(&mut monitor, "MONITOR", "+OK");
    expect(&mut client, "MULTI;INCR a;EXEC", "null");
    for command in ["MULTI", "EXEC"] {
        assert!(next(&mut monitor).ends_with(command));
    }
}
