//! Tests of when a tracking client is notified.

use crate::core::Core;
use crate::tracking::invalidate;

const INVALIDATE_A: &str = ">2 $10 invalidate *1 $1 a";

/// A core with a client that has switched tracking on with `options`, and another client.
fn tracked(options: &str) -> (Core, u32, u32) {
    let mut core = Core::for_test();
    let (reader, writer) = (core.connect(), core.connect());
    core.request(reader, "HELLO 3");
    assert_eq!(core.request(reader, format!("CLIENT TRACKING ON {options}").trim_end()), "+OK");
    (core, reader, writer)
}

#[test]
fn a_reader_is_notified_once_for_each_read() {
    let (mut core, reader, writer) = tracked("");
    core.request(reader, "GET a");
    core.request(writer, "SET a 1");
    core.request(writer, "SET a 2");
    assert_eq!(core.output(reader), INVALIDATE_A);
}

#[test]
fn the_notice_of_an_own_write_follows_its_reply_unless_noloop_is_set() {
    for (options, expected) in [("", format!("+OK {INVALIDATE_A}")), ("NOLOOP", "+OK".to_owned())] {
        let (mut core, reader, _) = tracked(options);
        core.request(reader, "GET a");
        assert_eq!(core.request(reader, "SET a 1"), expected);
    }
}

#[test]
fn client_caching_lasts_for_one_command() {
    let (mut core, reader, writer) = tracked("OPTIN");
    for request in ["CLIENT CACHING YES", "GET a", "GET b"] {
        core.request(reader, request);
    }
    core.request(writer, "SET b 1");
    core.request(writer, "SET a 1");
    assert_eq!(core.output(reader), INVALIDATE_A);
}

#[test]
fn broadcasts_are_collected_until_the_end_of_the_iteration() {
    let (mut core, reader, writer) = tracked("BCAST PREFIX a");
    for request in ["SET a 1", "SET a 2", "SET b 1"] {
        core.request(writer, request);
    }
    assert_eq!(core.output(reader), "");
    invalidate::broadcast(&mut core);
    assert_eq!(core.output(reader), INVALIDATE_A);
}
