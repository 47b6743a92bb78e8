//! A snapshot omits the keys that are evicted or expire before it gets to them. Replicas must not come to differ by that.

use kit::{Client, Process, wait_until};

use crate::nodes::{Implementation, ask, attach};
use crate::one_server::{Server, expect};

const KEYS: usize = 200;

/// Runs `lines` with each number in the place of `#`.
fn for_each_key(client: &mut Client, lines: &str, wanted: &str) {
    (0..KEYS).for_each(|n| expect(client, &lines.replace('#', &n.to_string()), wanted));
}

fn slow_down_snapshots(client: &mut Client) {
    expect(client, "CONFIG SET rdb-key-save-delay 50000", "+OK");
}

/// Evicts the keys that have a TTL, and lets the snapshots finish.
fn evict(client: &mut Client, count: usize) {
    expect(client, "CONFIG SET maxmemory-policy volatile-random maxmemory 1", "+OK");
    wait_until("the keys are evicted", || client.info_number::<usize>("evicted_keys") == count);
    expect(client, "CONFIG SET maxmemory 0 rdb-key-save-delay 0", "+OK");
}

/// Whether a master that is killed after `save` lets a replica resume from the offset before it.
fn resumes_after(save: impl Fn(&mut Client)) -> bool {
    let (mut master, mut replica) = (Implementation::Ours.master(), Implementation::Ours.empty());
    ask(&master, "CONFIG SET repl-diskless-sync-delay 0");
    attach(&replica, &master);
    let (mut client, id) = (Client::connect(master.port), master.info("master_replid"));
    for_each_key(&mut client, "SET key:# 1 EX 9999", "+OK");
    replica.kill();
    save(&mut client);
    wait_until("the save has ended", || client.info("rdb_bgsave_in_progress") == "0");
    restart(&mut master);
    assert_ne!(master.info("master_repl_offset"), "0");
    master.info("master_replid2") == id
}

fn restart(node: &mut Process) {
    node.kill();
    node.restart(&[]).unwrap_or_else(|why| panic!("{why}"));
    wait_until("it has loaded its file", || node.info("loading") == "0");
}

#[test]
fn only_an_exact_snapshot_allows_a_partial_resynchronization() {
    let begin_save = |client: &mut Client| expect(client, "BGSAVE", "+Background saving started");
    assert!(resumes_after(begin_save));
    assert!(!resumes_after(|client| {
        slow_down_snapshots(client);
        begin_save(client);
        evict(client, KEYS);
    }));
    assert!(!resumes_after(|client| expect(client, "MULTI;INCR a;DEBUG RELOAD;EXEC;PING", "+PONG")));
}

/// Runs `write` during a full synchronization. Then the keys with a TTL, which it has read, are evicted.
fn assert_replica_repeats(cores: u16, sources: &str, write: &str) {
    let (master, replica) = (Server::start(cores, &[]), Server::start(1, &[]));
    let (mut client, mut reader) = (master.client(), replica.client());
    let mut writer = if cores == 1 { master.core(0) } else { master.client() };
    for_each_key(&mut writer, sources, ":1");
    slow_down_snapshots(&mut client);
    expect(&mut reader, &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    wait_until("the snapshot has begun", || reader.info("master_sync_in_progress") == "1");
    // One request, because each may wait for the delay of the snapshot.
    let writes = Vec::from_iter((0..KEYS).map(|n| write.replace('#', &n.to_string())));
    expect(&mut writer, &writes.join(";"), ":1");
    evict(&mut client, KEYS);
    expect(&mut client, "SET last 1;WAIT 1 0", ":1");
    assert_eq!(reader.line("DEBUG DIGEST"), client.line("DEBUG DIGEST"));
}

#[test]
fn a_full_synchronization_has_the_keys_that_a_command_has_read_on_other_cores() {
    assert_replica_repeats(3, "SADD from:# a;EXPIRE from:# 9999", "SUNIONSTORE to:# from:#");
}

#[test]
fn a_full_synchronization_has_the_keys_that_sort_has_read_by_a_pattern() {
    assert_replica_repeats(1, "SET {#}1 a EX 9999;RPUSH {#}list 1", "SORT {#}list GET {#}* STORE {#}to");
    assert_replica_repeats(3, "SET #:1 a EX 9999;RPUSH list:# 1", "SORT list:# GET #:* STORE to:#");
}
