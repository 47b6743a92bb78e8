//! Which cores of a replica with an AOF take part in applying the stream. `b`, `c`, `d` and `a` are keys of its cores 0 to 3.

use kit::standalone_peer;

use super::*;

/// A master with its client, and a replica whose link is on core 1.
fn pair(appendfsync: &str) -> (Process, Client, Server) {
    let master = standalone_peer("VALKEY_SERVER", &["--repl-diskless-sync-delay", "0"]);
    let replica = Server::start(4, &["--appendonly", "yes", "--appendfsync", appendfsync]);
    let (mut writer, client) = (Client::connect(master.port), &mut replica.client_on(1));
    expect(client, &format!("REPLICAOF 127.0.0.1 {}", master.port), "+OK");
    wait_until("the link is up", || client.info("master_link_status") == "up");
    expect(&mut writer, "MSET {a}0 0 {b}0 0;WAITAOF 0 1 0", "*[:0, :1]");
    (master, writer, replica)
}

#[test]
fn a_busy_core_does_not_delay_the_writes_of_the_others() {
    let (_master, mut writer, replica) = pair("always");
    let mut listener = replica.client_on(0);
    expect(&mut listener, "SSUBSCRIBE a", "*[");
    let _stalled = replica.stall(2, "1000");
    for write in ["SET a 1", "RENAME a b", "PUBLISH d x", "SPUBLISH a x", "MSET a 2 c 3"] {
        expect(&mut writer, &format!("{write};WAITAOF 0 1 20000"), "*[:0, :1]");
    }
    expect(&mut replica.core(0), "GET b", "1");
    assert_eq!(next(&mut listener), "*[smessage, a, x]");
}

#[test]
fn a_crash_keeps_no_write_without_the_earlier_ones() {
    let (mut master, mut writer, mut replica) = pair("everysec");
    expect(&mut replica.core(3), "DEBUG AOF-FLUSH-SLEEP 500000", "+OK");
    for write in ["SET a 1", "PUBLISH d x", "SET b 1"] {
        expect(&mut writer, &format!("{write};WAIT 1 0"), ":1");
    }
    expect(&mut replica.core(0), "GET b", "1");
    master.kill();
    replica.crash_and_restart(&[]);
    expect(&mut replica.client(), "MGET a b", "*[1, 1]");
}

#[test]
fn an_fsync_is_not_confirmed_before_the_core_of_the_key_has_written() {
    let (_master, mut writer, replica) = pair("always");
    expect(&mut replica.core(3), "DEBUG AOF-FLUSH-SLEEP 1000000000", "+OK");
    expect(&mut writer, "SET a 1;WAITAOF 0 1 1500", "*[:0, :0]");
}

#[test]
fn the_results_of_many_commands_on_several_cores_are_not_logged_at_once() {
    let (_master, mut writer, replica) = pair("everysec");
    expect(&mut replica.client(), "CONFIG SET auto-aof-rewrite-percentage 0", "+OK");
    expect(&mut writer, "SETRANGE a 300000 x;WAIT 1 0", ":1");
    let peak_kb = || kit::memory_of(replica.client().info_number("process_id"), "VmHWM") / 1024;
    let before = peak_kb();
    expect(&mut writer, &format!("{}WAIT 1 0", "RENAME a b;RENAME b a;".repeat(300)), ":1");
    assert!(peak_kb() < before + 60_000, "from {before} kB to {}", peak_kb());
    expect(&mut replica.client(), "STRLEN a", ":300001");
}

#[test]
fn commands_on_one_slot_keep_their_order_with_those_on_several() {
    let (_master, mut writer, replica) = pair("everysec");
    let random = &mut base::Random::new(1);
    for round in 0..40 {
        writer.lines((0..200).map(|number| {
            let (one, other) = (random.below(30), random.below(30));
            match random.below(40) {
                0 if one != other => format!("COPY {one} {other} REPLACE"),
                1 | 2 => format!("LMOVE {one} {other} LEFT RIGHT"),
                3 => format!("DEL {one} {other}"),
                4 => format!("PUBLISH {one} x"),
                5 if round % 10 == 0 => "SWAPDB 0 1".to_owned(),
                _ => format!("RPUSH {one} {number}"),
            }
        }));
        expect(&mut writer, "WAIT 1 0", ":1");
        assert_eq!(replica.client().line("DEBUG DIGEST"), writer.line("DEBUG DIGEST"), "round {round}");
    }
    assert_eq!(writer.info("sync_full"), "1");
}

#[test]
fn the_notifications_of_one_core_keep_their_order() {
    let (_master, mut writer, replica) = pair("everysec");
    expect(&mut replica.client(), "CONFIG SET notify-keyspace-events KA", "+OK");
    for mut listener in [replica.core(0), replica.client_on(2)] {
        expect(&mut listener, "SUBSCRIBE __keyspace@0__:b;SUBSCRIBE __keyspace@0__:f", "*[");
        expect(&mut writer, "MULTI;COPY {a}0 b REPLACE;SET f 1;EXEC", "*[");
        assert_eq!(next(&mut listener), "*[message, __keyspace@0__:b, copy_to]");
        assert_eq!(next(&mut listener), "*[message, __keyspace@0__:f, set]");
    }
}

#[test]
fn a_replica_does_not_repeat_its_acknowledgment_until_the_fsync() {
    let (_master, mut writer, _replica) = pair("everysec");
    let start = std::time::Instant::now();
    expect(&mut writer, "CONFIG RESETSTAT;SET a 2;WAITAOF 0 1 0;SET a 3;WAITAOF 0 1 0", "*[:0, :1]");
    let stats = writer.info_in("commandstats", "cmdstat_replconf");
    let calls: u64 = stats.split(['=', ',']).nth(1).unwrap().parse().unwrap();
    // A few for each write, and the periodic ones.
    assert!(calls <= 20 + 2 * start.elapsed().as_secs(), "{stats}");
}
