//! Scripts on the ingress: which of them take the coordinator lock, and that all of them are right.

use std::thread;

use kit::{Client, Process, Value, free_ports, ringmaster};

/// Of two cores, the first owns `b` and the second `a`.
const KEYS: [&str; 2] = ["a", "b"];
const SLOT_OF_A: &str = "15495";

const LOCKED: &str = "ringmaster_ingress_requests_locked";

fn process() -> (Process, u16) {
    let ingress = free_ports(1);
    (ringmaster(2, &["--bootstrap", "yes", "--ingress-port", &ingress.to_string()]), ingress)
}

/// Two scripts change both keys, one of them by a name that it does not declare. A third changes only its own, twice.
#[test]
fn scripts_with_and_without_the_lock_are_atomic_to_each_other() {
    const ROUNDS: i64 = 300;
    const OWN: &str = "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])";
    const BOTH: &str = "return {redis.call('INCRBY', KEYS[1], 2), redis.call('INCRBY', ARGV[1]:sub(1), 2)}";
    let (_server, port) = process();
    let mut client = Client::connect(port);
    let [own, both] = [OWN, BOTH].map(|script| client.call(&["SCRIPT", "LOAD", script]).text());
    let is_even = |value: &Value| matches!(value, Value::Integer(number) if number % 2 == 0);
    thread::scope(|scope| {
        for [key, other] in [KEYS, [KEYS[1], KEYS[0]]] {
            for sha in [&own, &both] {
                scope.spawn(move || {
                    let mut client = Client::connect(port);
                    for _ in 0..ROUNDS {
                        let reply = client.call(&["EVALSHA", sha, "1", key, other]);
                        let are_even = matches!(&reply, Value::Array(pair) if pair.iter().all(is_even));
                        assert!(is_even(&reply) || are_even, "{reply}");
                    }
                });
            }
        }
    });
    for key in KEYS {
        assert_eq!(client.call(&["GET", key]).text(), (6 * ROUNDS).to_string());
    }
    assert_eq!(client.info_number::<i64>(LOCKED), 2 * ROUNDS);
}

#[test]
fn a_script_without_the_lock_follows_its_key_while_migrate_moves_the_slot() {
    const RENEW: &str =
        "local old = redis.call('GETDEL', KEYS[1]) redis.call('SET', KEYS[1], (old or 0) + 1) return old";
    let (server, port) = process();
    let ([mut target, mut source], ids) =
        ([0, 1].map(|core| Client::connect(server.port + core)), server.node_ids(2));
    let mut clients = [(); 8].map(|()| Client::connect(port));
    let sha = clients[0].call(&["SCRIPT", "LOAD", RENEW]).text();
    clients[0].line("SET a 0");
    let mut count = 0;
    let mut renew = || {
        for client in &mut clients {
            assert_eq!(client.call(&["EVALSHA", &sha, "1", "a"]).text(), count.to_string());
            count += 1;
        }
    };
    assert_eq!(target.line(&format!("CLUSTER SETSLOT {SLOT_OF_A} IMPORTING {}", ids[1])), Value::ok());
    assert_eq!(source.line(&format!("CLUSTER SETSLOT {SLOT_OF_A} MIGRATING {}", ids[0])), Value::ok());
    renew();
    assert_eq!(source.line(&format!("MIGRATE 127.0.0.1 {} a 0 10000", server.port)), Value::ok());
    renew();
    for node in [&mut target, &mut source] {
        assert_eq!(node.line(&format!("CLUSTER SETSLOT {SLOT_OF_A} NODE {}", ids[0])), Value::ok());
    }
    renew();
    // On the ingress, INFO itself takes the lock just after MIGRATE.
    assert_eq!([target, source].map(|mut node| node.info_number::<i64>(LOCKED)), [0, 0]);
}
