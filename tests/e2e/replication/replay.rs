//! Writes whose result depends on the moment or the process. A replay of the AOF must end with the same data.

use kit::{Client, Value, wait_until};

use crate::one_server::{Server, expect};

/// Runs `write` on the port of a core, and compares the reply to `read` before and after a crash.
fn assert_replay_agrees(read: &str, write: impl Fn(&mut Client)) {
    let mut server = Server::start(1, &["--appendonly", "yes"]);
    let mut client = server.core(0);
    expect(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0", "+OK");
    write(&mut client);
    let before = client.line(read);
    server.crash_and_restart(&["--proto-max-bulk-len", "1mb"]);
    assert_eq!(server.core(0).line(read), before);
}

fn await_expiry(client: &mut Client, key: &str) {
    wait_until("the field has expired", || client.line(&format!("HEXISTS {key} f")) == Value::Integer(0));
}

#[test]
fn a_hash_keeps_its_ttl_when_its_only_field_is_set_again() {
    assert_replay_agrees("PEXPIRETIME k", |client| {
        expect(client, "HSET k f old;EXPIRE k 9999;HPEXPIRE k 1 FIELDS 1 f", "*[");
        await_expiry(client, "k");
        expect(client, "HSETEX k KEEPTTL FIELDS 1 f new", ":1");
    });
}

#[test]
fn sort_stores_a_field_that_has_expired_since() {
    assert_replay_agrees("LRANGE {a}to 0 -1", |client| {
        let line = "RPUSH a 1;MULTI;HSETEX {a}1 PX 5 FIELDS 1 f v;SORT a GET {a}*->f STORE {a}to;EXEC";
        expect(client, line, "*[:1, :1]");
        await_expiry(client, "{a}1");
    });
}

#[test]
fn sort_stores_members_with_equal_weights_in_the_same_order() {
    assert_replay_agrees("LRANGE {a}to 0 -1", |client| {
        client.lines((0..600).map(|i| format!("SADD a member:{i}")));
        expect(client, "SORT a BY {a}* ALPHA STORE {a}to", ":600");
    });
}

#[test]
fn strings_keep_their_length_under_a_lower_limit() {
    assert_replay_agrees("DEBUG DIGEST", |client| {
        let writes = "SETBIT a 16000000 1;BITFIELD b SET u8 16000000 1;SETRANGE c 2000000 x;APPEND c y";
        expect(client, writes, ":2000002");
    });
}
