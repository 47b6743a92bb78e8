//! Scripts that publish run side by side, and their messages have the order of their writes.

use std::thread;

use kit::wait_until;

use super::without_lock::lock_count;
use super::{Server, expect, next, send};

const TAGGED: [&str; 4] = ["--ingress-parallel-scripts", "tagged", "--appendonly", "yes"];

/// Counts `key`, and publishes the result with a name and then with a dot.
fn counting(key: &str) -> String {
    format!(
        "local n = redis.call('INCR', {key}) redis.call('PUBLISH', string.lower('news'), KEYS[1] .. ' ' .. n) \
         redis.call(ARGV[1], 'news', '.')"
    )
}

#[test]
fn a_script_that_publishes_takes_the_lock_only_to_count_the_receivers_of_a_built_channel() {
    let (server, replica) = (Server::start(4, &TAGGED), Server::start(2, &[]));
    let copy = super::replicas::follow(replica.ingress, server.ingress);
    let mut subscribers = [server.client_on(0), server.client_on(2), copy];
    subscribers.iter_mut().for_each(|client| expect(client, "SUBSCRIBE news", "*[subscribe"));
    let client = &mut server.client_on(1);
    let returning = |call: &str| {
        counting("KEYS[1]").replace("redis.call(ARGV[1], 'news'", &format!("return redis.call({call}"))
    };
    let tagged = |call: &str| returning(call).replace("'INCR', KEYS[1]", "'INCR', KEYS[1]:sub(1) .. 'built'");
    for (script, keys, locks, reply) in [
        (counting("KEYS[1]"), "1 a", 0, "null"),
        (counting("KEYS[2]"), "2 b d", 0, "null"),
        (counting("KEYS[1]:sub(1) .. 'built'"), "1 {a}", 0, "null"),
        (returning("ARGV[1], 'news'"), "1 c", 0, ":2"),
        (returning("'PUBLISH', KEYS[2]"), "2 e news", 0, ":2"),
        (returning("'PUBLISH', ARGV[2]"), "1 {f}", 0, ":2"),
        (returning("ARGV[1], string.lower('news')"), "1 {g}", 1, ":2"),
        (returning("'PUBLISH', ARGV[2]").replace("'INCR', KEYS[1]", "'INCR', 'named'"), "1 h", 0, ":2"),
        (tagged("'PUBLISH', 'news'"), "1 {i}", 0, ":2"),
        (tagged("ARGV[1], ARGV[2] .. ''"), "1 {j}", 0, ":2"),
        (tagged("'PUBLISH', string.lower('news')"), "1 {k}", 1, ":2"),
        (tagged("string.lower('PUBLISH'), 'news'"), "1 {l}", 1, ":2"),
    ] {
        let (sha, before) = (client.call(&["SCRIPT", "LOAD", &script]).text(), lock_count(client));
        expect(client, &format!("EVALSHA {sha} {keys} publish news"), reply);
        assert_eq!(lock_count(client) - before, locks, "{script}");
        for subscriber in &mut subscribers {
            assert_eq!(next(subscriber), format!("*[message, news, {} 1]", keys.split(' ').nth(1).unwrap()));
            assert_eq!(next(subscriber), "*[message, news, .]");
        }
    }
}

#[test]
fn all_subscribers_get_the_messages_of_scripts_in_the_order_of_their_writes() {
    const ROUNDS: usize = 300;
    let server = Server::start(4, &TAGGED);
    let mut subscribers = [0, 1, 3].map(|core| server.client_on(core));
    subscribers.iter_mut().for_each(|client| expect(client, "SUBSCRIBE news", "*[subscribe"));
    let [declared, built] = ["KEYS[1]", "KEYS[1]:sub(1)"].map(counting);
    // On the core of the key, on two held cores, and under the lock.
    let ways = [
        (&declared, "1 {a}"),
        (&built, "1 {a}"),
        (&built, "1 {b}"),
        (&declared, "2 {b} c"),
        (&built, "2 {a} c"),
    ];
    thread::scope(|scope| {
        for (core, (script, keys)) in (0..4).cycle().zip(ways) {
            let mut client = server.client_on(core);
            let sha = client.call(&["SCRIPT", "LOAD", script]).text();
            let line = format!("EVALSHA {sha} {keys} PUBLISH");
            scope.spawn(move || (0..ROUNDS).for_each(|_| expect(&mut client, &line, "null")));
        }
    });
    let orders =
        subscribers.map(|mut client| Vec::from_iter((0..2 * ROUNDS * ways.len()).map(|_| next(&mut client))));
    assert!(orders.iter().all(|order| *order == orders[0]));
    let mut counts = [0, 0];
    for pair in orders[0].chunks(2) {
        let (key, count) =
            if pair[0].contains("{a}") { ("{a}", &mut counts[0]) } else { ("{b}", &mut counts[1]) };
        *count += 1;
        assert_eq!(pair, [format!("*[message, news, {key} {count}]"), "*[message, news, .]".to_owned()]);
    }
}

/// An application that stores what nobody has received would lose such a message.
#[test]
fn a_subscriber_that_a_tagged_script_has_counted_gets_the_message_before_it_leaves() {
    let server = Server::start(4, &TAGGED);
    let (mut publisher, mut subscribers) = (server.client_on(1), [server.client_on(2), server.core(2)]);
    let script = "local n = redis.call('PUBLISH', 'news', ARGV[1]) \
                  for i = 1, 300 do redis.call('INCR', KEYS[1]:sub(1) .. i) end return n";
    let (sha, locks) = (publisher.call(&["SCRIPT", "LOAD", script]).text(), lock_count(&mut publisher));
    for round in 0..400 {
        let subscriber = &mut subscribers[round / 200];
        expect(subscriber, "SUBSCRIBE news", "*[subscribe");
        send(&mut publisher, &format!("EVALSHA {sha} 1 {{b}} {round}"));
        let mut received = 0;
        // The pings let it leave at various points of the script.
        for line in std::iter::repeat_n("PING", round % 4).chain(["UNSUBSCRIBE news"]) {
            send(subscriber, line);
            while next(subscriber).contains("message") {
                received += 1;
            }
        }
        assert_eq!(next(&mut publisher), format!(":{received}"), "round {round}");
    }
    assert_eq!(lock_count(&mut publisher), locks);
}

#[test]
fn a_subscription_gets_only_the_messages_between_its_beginning_and_its_end() {
    let server = Server::start(4, &TAGGED);
    for core in [0, 3] {
        for (open, close) in [("", ""), ("MULTI;", ";EXEC")] {
            let mut client = server.client_on(core);
            let sha = client
                .call(&[
                    "SCRIPT",
                    "LOAD",
                    "redis.call('PUBLISH', 'news', ARGV[1] .. redis.call('EXISTS', KEYS[1]:sub(1)))",
                ])
                .text();
            let publish = |text: &str| format!("EVALSHA {sha} 1 {{a}} {text}");
            let (early, within, late) = (publish("early"), publish("within"), publish("late"));
            expect(&mut client, "HELLO 3", "");
            send(
                &mut client,
                &format!("{open}{early};SUBSCRIBE news;{within};UNSUBSCRIBE news;{late}{close};ECHO end"),
            );
            let replies = std::iter::repeat_with(|| next(&mut client)).take_while(|reply| reply != "end");
            let messages = Vec::from_iter(replies.filter(|reply| reply.contains("message")));
            assert!(matches!(&messages[..], [one] if one.contains("within0")), "{messages:?}");
        }
    }
}

#[test]
fn a_subscriber_gets_the_messages_of_its_own_script_before_the_next_reply() {
    let server = Server::start(4, &TAGGED);
    for (core, key) in [(0, "KEYS[1]"), (3, "KEYS[1]"), (0, "KEYS[1]:sub(1)"), (3, "KEYS[1]:sub(1)")] {
        let mut client = server.client_on(core);
        let sha = client.call(&["SCRIPT", "LOAD", &counting(key)]).text();
        expect(&mut client, "HELLO 3;SUBSCRIBE news", "");
        send(&mut client, &format!("EVALSHA {sha} 1 {{a}} PUBLISH;ECHO end"));
        let replies = [(); 4].map(|()| next(&mut client));
        assert_eq!(replies[3], "end", "{replies:?}");
    }
}

#[test]
fn scripts_wait_while_a_stuck_core_is_far_behind_with_their_messages() {
    let server = Server::start(2, &["--busy-reply-threshold", "0"]);
    let (mut subscriber, mut slow, mut client) = (server.client_on(1), server.core(1), server.client_on(0));
    let script = "redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'news', string.rep('x', 100000))";
    let sha = client.call(&["SCRIPT", "LOAD", script]).text();
    let mut reader = server.client_on(0);
    expect(&mut subscriber, "SUBSCRIBE news", "*[subscribe");
    send(&mut slow, "EVAL \"redis.log(redis.LOG_WARNING, 'it has begun') while true do end\" 0");
    wait_until("core 1 is stuck", || server.process.log().contains("it has begun"));
    for _ in 0..12 {
        expect(&mut client, &format!("EVALSHA {sha} 1 b"), "null");
    }
    send(&mut client, &format!("EVALSHA {sha} 1 b"));
    (0..100).for_each(|_| expect(&mut reader, "GET b", "12"));
}
