//! `slot-balance`: slots are moved to the cores with the lowest load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use kit::{Client, Process, Value, encode, ringmaster, wait_until};

use crate::one_server::{Server, expect};

fn slot_of(client: &mut Client, key: &str) -> u16 {
    match client.call(&["CLUSTER", "KEYSLOT", key]) {
        Value::Integer(slot) => slot as u16,
        other => panic!("{other} is no slot"),
    }
}

/// Keys in different slots: `first` of them in the first core's half of the slots, `second` in the other half.
fn keys(client: &mut Client, first: usize, second: usize) -> Vec<(String, u16)> {
    let (mut found, mut wanted) = (Vec::new(), [first, second]);
    for i in 0.. {
        let key = format!("key:{i}");
        let slot = slot_of(client, &key);
        let half = &mut wanted[usize::from(slot >= 8192)];
        if *half > 0 && found.iter().all(|(_, other)| *other != slot) {
            *half -= 1;
            found.push((key, slot));
        }
        if wanted == [0, 0] {
            break;
        }
    }
    found
}

/// The slot ranges that the node on `port` serves.
fn ranges(port: u16) -> Vec<(u16, u16)> {
    let text = Client::connect(port).line("CLUSTER NODES").text();
    let me = text.lines().find(|line| line.contains("myself")).expect("it knows itself");
    let range = |word: &str| {
        let (first, last) = word.split_once('-').unwrap_or((word, word));
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    me.split(' ').skip(8).filter_map(range).collect()
}

fn moves(server: &Process) -> usize {
    server.log().matches("slot-balance: ").count()
}

#[test]
fn a_skewed_load_is_spread_and_then_stays() {
    let server = Server::start(2, &["--slot-balance", "auto"]);
    // A forwarded request costs more than a local one. With a client on each core, all keys cost the same.
    let (mut loaders, server) = ([0, 1].map(|core| server.client_on(core)), server.process);
    let mut client = Client::connect(server.port);
    // All keys are requested equally often, so the first core has three quarters of the load.
    let keys = keys(&mut client, 60, 20);
    let requests: Vec<u8> = keys.iter().flat_map(|(key, _)| encode(&["GET", key])).collect();
    let (stop, count) = (Arc::new(AtomicBool::new(false)), keys.len());
    let stopped = stop.clone();
    let loader = thread::spawn(move || {
        while !stopped.load(Ordering::Relaxed) {
            for client in &mut loaders {
                client.send(&requests);
                (0..count).for_each(|_| assert_eq!(client.read(), Some(Value::Null)));
            }
        }
    });
    let first_has = || {
        let ranges = ranges(server.port);
        let has = |slot: u16| ranges.iter().any(|(first, last)| (*first..=*last).contains(&slot));
        keys.iter().filter(|(_, slot)| has(*slot)).count()
    };
    // The cost of commands is measured, and varies on a busy machine.
    let even = |first: usize| (32..=48).contains(&first);
    wait_until("the load is spread", || even(first_has()));
    let (at, before) = (client.info_number::<u64>("uptime_in_seconds"), moves(&server));
    assert!((1..=4).contains(&before), "{}", server.log());
    wait_until("some time goes by", || client.info_number::<u64>("uptime_in_seconds") >= at + 10);
    assert!(even(first_has()) && moves(&server) <= before + 2, "{}", server.log());
    stop.store(true, Ordering::Relaxed);
    loader.join().expect("every request is answered");
}

#[test]
fn a_core_that_is_added_gets_its_share() {
    let mut server = ringmaster(2, &["--bootstrap", "yes", "--slot-balance", "auto"]);
    Client::connect(server.port).line("SET foo 1");
    assert!(server.end());
    server.restart(&["--cores", "3"]).expect("it starts");
    let slots = |core: u16| {
        ranges(server.port + core).iter().map(|(first, last)| u32::from(last - first) + 1).sum::<u32>()
    };
    wait_until("the third has its share", || slots(2) >= 2700);
    wait_until("all slots are served", || (0..3).map(slots).sum::<u32>() == 16384);
    assert!(server.log().contains("it has none"));
    assert_eq!(ranges(server.port + 2).len(), 1);
}

#[test]
fn a_fragmented_slot_map_is_merged() {
    let server = Server::start(2, &[]);
    let (mut client, port) = (server.client(), server.process.port);
    let slots: Vec<u16> = (0..40).map(|i| slot_of(&mut client, "b") + 2 * i).collect();
    let listed: String = slots.iter().map(|slot| format!("{slot} {slot} ")).collect();
    let id = server.core(1).line("CLUSTER MYID").text();
    expect(&mut server.core(0), &format!("SET b 1;CLUSTER MIGRATESLOTS SLOTSRANGE {listed}NODE {id}"), "+OK");
    wait_until("the slots have moved", || [port, port + 1].iter().all(|port| ranges(*port).len() == 41));
    expect(&mut client, "CONFIG SET slot-balance auto", "+OK");
    wait_until("the ranges are merged", || ranges(port).len() + ranges(port + 1).len() <= 25);
    assert_eq!(client.line("GET b").text(), "1");
}
