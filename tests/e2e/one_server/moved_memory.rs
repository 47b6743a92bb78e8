//! The memory of keys that come from another core, and its count.

use kit::{Client, standalone_peer, wait_until};

use super::{Server, expect};

#[test]
fn uneven_hashes_and_shared_strings_are_counted_on_their_new_core() {
    let server = Server::start(2, &[]);
    let (client, used) = (&mut server.client(), || server.core(1).info_number::<i64>("used_memory"));
    let before = used();
    client.lines((0..200).map(|n| format!("HSET b {n} x")));
    client.call(&["HSET", "b", "large", &"x".repeat(4 << 20)]);
    expect(client, "SETRANGE {b}1 2000000 x;COPY {b}1 {b}2", ":1");
    server.move_slot("b", 0, 1);
    // It keeps a count that is too low from ending at 0.
    expect(client, "SETRANGE a 8388607 x;DEL b {b}1 {b}2", ":3");
    wait_until("only the last string counts", || (used() - before).abs_diff(8 << 20) < 1 << 20);
}

#[test]
fn a_full_sync_puts_the_keys_into_the_memory_of_their_cores() {
    const KEYS: u64 = 60_000;
    let source = standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0"]);
    let mut writer = Client::connect(source.port);
    writer.lines((0..KEYS).map(|n| format!("{} {n} {n:0200}", ["SET", "SADD", "RPUSH"][n as usize % 3])));
    expect(&mut writer, "SETRANGE a 5000000 x;SETRANGE b 5000000 x", ":");
    let server = Server::start(4, &["--activedefrag", "no"]);
    let used = || [0, 1, 2, 3].map(|core| server.core(core).info_number::<i64>("used_memory_dataset"));
    let (client, before) = (&mut server.client(), used());
    expect(client, &format!("REPLICAOF 127.0.0.1 {}", source.port), "+OK");
    wait_until("the link is up", || client.info("master_link_status") == "up");
    assert_eq!(client.line("DEBUG DIGEST"), writer.line("DEBUG DIGEST"));

    // Defragmentation copies all that is in the memory of another core.
    expect(client, "CONFIG SET active-defrag-ignore-bytes 1 active-defrag-threshold-lower 0", "+OK");
    expect(client, "CONFIG SET active-defrag-cycle-min 25 activedefrag yes", "+OK");
    for mut core in (0..4).map(|core| server.core(core)) {
        let mut count = |what| core.info_number::<u64>(&format!("active_defrag_key_{what}"));
        wait_until("most keys were looked at", || count("hits") + count("misses") > KEYS / 5);
        assert!(count("hits") < KEYS / 20, "{} keys were copied", count("hits"));
    }
    expect(client, "REPLICAOF NO ONE;FLUSHALL", "+OK");
    wait_until("no core counts them", || {
        used().iter().zip(before).all(|(now, then)| now.abs_diff(then) < 1 << 20)
    });
}
