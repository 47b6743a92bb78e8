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
