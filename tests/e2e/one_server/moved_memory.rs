//! The count of a slot's memory moves with it to another core.

use kit::wait_until;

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
