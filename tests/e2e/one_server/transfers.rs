//! Transfers between accounts on all cores. Their sum is 0 at every read, whatever else goes on.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use base::Random;

use super::*;
use crate::dataset::digest;

const ACCOUNTS: [&str; 6] = ["a", "b", "c", "d", "{b}saving", "f"];

/// It declares no keys, so it finds each core in the middle of its work.
const SCRIPT: &str =
    r#"EVAL "redis.call('decrby', ARGV[1], 7) return redis.call('incrby', ARGV[2]:sub(1), 7)" 0"#;

fn check_sum(client: &mut Client) {
    let reply = client.call(&[&["MGET"], &ACCOUNTS[..]].concat());
    let Value::Array(balances) = &reply else { panic!("{reply}") };
    assert_eq!(
        balances.iter().filter_map(|balance| balance.text().parse::<i64>().ok()).sum::<i64>(),
        0,
        "{reply}"
    );
}

/// Runs `disturb` again and again while clients of every core transfer and read.
fn transfer_during(server: &Server, rounds: u16, disturb: impl Fn(u16) + Sync) {
    let (is_over, transfers) = (&AtomicBool::new(false), &AtomicU64::new(0));
    thread::scope(|scope| {
        for core in 0..server.cores {
            scope.spawn(move || {
                let (mut client, mut node, mut random) =
                    (server.client_on(core), server.core(0), Random::new(core.into()));
                while !is_over.load(Relaxed) {
                    let [from, to] = [(); 2].map(|()| ACCOUNTS[random.below(ACCOUNTS.len() as u64) as usize]);
                    match random.below(3) {
                        0 => expect(&mut client, &format!("MULTI;DECRBY {from} 5;INCRBY {to} 5;EXEC"), "*[:"),
                        1 => expect(&mut client, &format!("{SCRIPT} {from} {to}"), ":"),
                        _ => expect(&mut node, "MULTI;DECR b;INCR {b}saving;EXEC", "*[:"),
                    }
                    check_sum(&mut client);
                    transfers.fetch_add(1, Relaxed);
                }
            });
        }
        let disturbed = scope
            .spawn(|| {
                for round in 0..rounds {
                    disturb(round);
                    let before = transfers.load(Relaxed);
                    wait_until("transfers go on", || transfers.load(Relaxed) > before + 20);
                }
            })
            .join();
        is_over.store(true, Relaxed);
        disturbed.unwrap();
    });
}

#[test]
fn the_sum_holds_while_slots_change_cores_and_in_snapshots() {
    let mut server = Server::start(3, &["--save", ""]);
    transfer_during(&server, 30, |round| {
        server.move_slot("a", (round + 2) % 3, round % 3);
        let mut client = server.client();
        expect(&mut client, "BGSAVE", "+Background saving started");
        wait_until("it is saved", || client.info("rdb_bgsave_in_progress") == "0");
    });
    server.crash_and_restart(&[]);
    expect(&mut server.client(), "DBSIZE", ":6");
    check_sum(&mut server.client());
}

#[test]
fn the_sum_holds_on_replicas_and_in_rewritten_logs() {
    let mut server = Server::start(2, &["--appendonly", "yes", "--appendfsync", "always"]);
    let replicas = [(); 2].map(|()| ringmaster(1, &["--enable-debug-command", "yes"]));
    let mut replicas: Vec<Client> = replicas.iter().map(|replica| Client::connect(replica.port)).collect();
    for (core, replica) in (0..).zip(&mut replicas) {
        replica.line(&format!("CLUSTER MEET 127.0.0.1 {}", server.process.port + core));
        let id = server.core(core).line("CLUSTER MYID").text();
        wait_until("it knows its master", || replica.call(&["CLUSTER", "REPLICATE", &id]).text() == "OK");
    }
    transfer_during(&server, 10, |round| {
        server.client().line("BGREWRITEAOF");
        server.move_slot("a", (round + 1) % 2, round % 2);
    });
    for (core, replica) in (0..).zip(&mut replicas) {
        let master = digest(&mut server.core(core));
        wait_until("the replica has the same", || digest(replica) == master);
        replica.line("CONFIG SET cluster-replica-no-failover yes");
    }
    let before = digest(&mut server.client());
    server.crash_and_restart(&[]);
    assert_eq!(digest(&mut server.client()), before);
    check_sum(&mut server.client());
}

#[test]
fn cores_copy_slots_with_the_password_of_their_process() {
    let server = Server::start(2, &["--appendonly", "yes"]);
    let [mut target, mut source] = [0, 1].map(|core| server.core(core));
    let id = target.line("CLUSTER MYID").text();
    expect(&mut source, "SET a 1;CONFIG SET requirepass secret", "+OK");
    expect(&mut source, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {id}"), "+OK");
    wait_until("the slot has moved", || target.line("GET a").text() == "1");
}
