//! The AOFs and the replicas get the writes of a connection in their order, whichever ways these take to their cores.

use std::ops::Range;

use base::Random;

use super::stream::Stream;
use super::{Server, expect};

const SET: &str = "redis.call('SET',KEYS[1],1)";

/// Requests that create a key with each of the `numbers`, on any core and in a random one of the first `ways`. Also returns
/// the number of their replies.
fn pipeline(numbers: Range<usize>, ways: u64) -> (Vec<u8>, usize) {
    let (mut random, mut bytes, mut count) = (Random::new(numbers.start as u64), Vec::new(), 0);
    for n in numbers {
        let lines = match random.below(ways) {
            0..3 => format!("SET {{{n}}} 1"),
            3 => format!("GET other{n};EVAL {SET} 1 {{{n}}}"),
            4 => format!("MGET a b;MSET {{{n}}} 1 other{n} 1"),
            5 => format!("MULTI;INCR {{{n}}};EXEC"),
            6 => format!("PUBLISH {{{n}}} news;SET {{{n}}} 1"),
            7 => format!("MSETNX {{{n}}} 1 other{n} 1"),
            8 => format!("EVAL redis.call('SET',KEYS[1]:lower(),1) 1 {{{n}}}"),
            9 => format!("EVAL redis.call('SET',ARGV[1]:lower(),1) 0 {{{n}}}"),
            10 => format!("RPUSH {{{n}}} 1 2;BLPOP other{n} {{{n}}} 0"),
            11 => format!("EVAL {SET}--{n} 1 {{{n}}}"),
            12 => format!("EVAL redis.call('SET','{{'..ARGV[1]..'}}',1) 0 {n}"),
            _ => format!("WATCH {{{n}}};MULTI;INCR {{{n}}};EXEC"),
        };
        for line in lines.split(';') {
            resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter());
            count += 1;
        }
    }
    (bytes, count)
}

fn start(more: &[&str]) -> Server {
    Server::start(4, &[&["--ingress-parallel-scripts", "tagged"], more].concat())
}

#[test]
fn a_replica_gets_a_pipeline_in_order() {
    check_order_in_stream(start(&[]));
}

#[test]
fn synchronous_replication_keeps_that_order_while_the_cores_have_no_replicas() {
    check_order_in_stream(start(&["--synchronous-replication", "yes"]));
}

fn check_order_in_stream(server: Server) {
    let mut stream = Stream::open(&server);
    for (round, (ways, reply)) in [(1, "ON"), (7, "ON"), (14, "ON"), (14, "OFF")].into_iter().enumerate() {
        let (mut client, numbers) = (server.client(), round * 1000..round * 1000 + 1000);
        client.send(format!("CLIENT REPLY {reply}\r\n").as_bytes());
        client.send(&pipeline(numbers.clone(), ways).0);
        client.send(b"SET end 1\r\n");
        let commands =
            Vec::from_iter(std::iter::repeat_with(|| stream.command()).take_while(|one| one != "set end 1"));
        assert!(ways > 1 || !commands.contains(&"multi".to_owned()), "a pipeline is no transaction");
        let mut found = Vec::from_iter(
            commands.iter().filter_map(|one| one.split(['{', '}']).nth(1)?.parse::<usize>().ok()),
        );
        found.dedup();
        assert_eq!(found, Vec::from_iter(numbers), "{ways} ways, replies {reply}");
    }
}

#[test]
fn a_crash_keeps_the_beginning_of_a_pipeline() {
    const WRITES: usize = 3000;
    for policy in ["everysec", "always"] {
        let mut server = start(&["--appendonly", "yes", "--appendfsync", policy]);
        for (round, ways) in [1, 7, 14, 1, 7].into_iter().enumerate() {
            let (mut client, numbers) = (server.client(), round * WRITES..(round + 1) * WRITES);
            // This core is the last to log its part.
            expect(&mut server.core(3), "DEBUG AOF-FLUSH-SLEEP 20000", "+OK");
            let (requests, replies) = pipeline(numbers.clone(), ways);
            client.send(&requests);
            (0..replies / 100).for_each(|_| _ = client.read().expect("the server answers"));
            server.crash_and_restart(&[]);
            let keys = server.client().line("KEYS {*");
            let numbers_of =
                keys.items().iter().map(|key| key.text().trim_matches(['{', '}']).parse().unwrap());
            let kept: Vec<usize> = numbers_of.filter(|number| numbers.contains(number)).collect();
            assert_eq!(kept.iter().max().unwrap() + 1 - numbers.start, kept.len(), "{policy}, {ways} ways");
        }
    }
}
