//! WAIT, WAITAOF and a shutdown, which ask how far the files and the replicas are.

use kit::wait_until;

use super::{Server, expect};

#[test]
fn waitaof_in_a_transaction_or_a_script_confirms_no_unsynced_write_of_another_core() {
    let server = Server::start(2, &["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = server.client_on(0);
    expect(&mut client, "SET a 1", "+OK");
    expect(&mut client, "MULTI;WAITAOF 1 0 0;EXEC", "*[*[:0, :0]]");
    expect(&mut client, "EVAL \"return redis.call('WAITAOF', 1, 0, 0)\" 0", "*[:0, :0]");
    expect(&mut client, "CONFIG SET appendfsync always;SET a 2", "+OK");
    expect(&mut client, "WAITAOF 1 0 0", "*[:1, :0]");
    expect(&mut client, "MULTI;WAITAOF 1 0 0;EXEC", "*[*[:1, :0]]");
}
