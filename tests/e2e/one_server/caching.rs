//! An invalidation must follow the reply with the old value, or the client keeps that.

use kit::{Client, wait_until};

use super::health::forwarded;
use super::{Server, expect, next, send};

fn caching_client(server: &Server) -> Client {
    let mut client = server.client_on(0);
    expect(&mut client, "HELLO 3;CLIENT TRACKING ON;MSET a old b old", "+OK");
    client
}

#[test]
fn a_flush_follows_a_reply_that_waits_for_an_fsync() {
    let server = Server::start(2, &["--appendonly", "yes", "--appendfsync", "always"]);
    let (mut reader, mut flusher) = (caching_client(&server), server.client_on(0));
    let (before, _stalled) = (forwarded(&server), server.stall(1, "0.5"));
    send(&mut reader, "GET a");
    wait_until("the read is on its way", || forwarded(&server) > before);
    expect(&mut flusher, "FLUSHALL", "+OK");
    while next(&mut reader) != "old" {}
    assert_eq!(next(&mut reader), ">[invalidate, null]");
}

#[test]
fn a_script_in_a_pipeline_is_answered_before_its_own_write_invalidates_its_read() {
    let server = Server::start(2, &[]);
    let mut client = caching_client(&server);
    let script = "local old = redis.call('GET', KEYS[1]) redis.call('INCR', KEYS[1]) return old";
    expect(&mut client, "SET b 0", "+OK");
    // The first call has yet to compile it.
    for old in ["0", "1", "2"] {
        send(&mut client, &format!("GET a;EVAL \"{script}\" 1 b"));
        assert_eq!([(); 3].map(|()| next(&mut client)), ["old", old, ">[invalidate, *[b]]"]);
    }
}

/// It outlasts a `busy-reply-threshold` of 1 ms.
const SLOW: &str = "for i = 1, 1000000 do end";

#[test]
fn an_invalidation_follows_the_reply_of_a_suspended_script() {
    let server = Server::start(2, &["--busy-reply-threshold", "1"]);
    let script =
        format!("local old = redis.call('GET', KEYS[1]) redis.call('DEL', KEYS[1]) {SLOW} return old");
    for key in ["a", "b"] {
        let mut client = caching_client(&server);
        send(&mut client, &format!("EVAL \"{script}\" 1 {key}"));
        while next(&mut client) != "old" {}
        assert!(next(&mut client).starts_with(">[invalidate"));
    }
}

#[test]
fn tracking_can_begin_behind_a_suspended_script_of_a_transaction() {
    let server = Server::start(2, &["--busy-reply-threshold", "1"]);
    let mut client = server.client();
    expect(
        &mut client,
        &format!("HELLO 3;MULTI;EVAL \"{SLOW}\" 0;CLIENT TRACKING ON;GET a;EXEC"),
        "*[null, +OK",
    );
    assert_eq!(next(&mut client), ">[invalidate, null]");
    expect(&mut server.client(), "SET a new", "+OK");
    assert_eq!(next(&mut client), ">[invalidate, *[a]]");
}
