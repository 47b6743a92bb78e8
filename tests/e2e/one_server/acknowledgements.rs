//! WAIT, WAITAOF and a shutdown, which ask how far the files and the replicas are.

use kit::{encode, wait_until};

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

#[test]
fn a_shutdown_asks_a_replica_that_is_behind_for_its_offset() {
    let (master, replica) =
        (Server::start(1, &["--repl-ping-replica-period", "1000"]), Server::start(1, &[]));
    let mut client = master.client();
    expect(&mut replica.client(), &format!("REPLICAOF 127.0.0.1 {}", master.ingress), "+OK");
    wait_until("it is in sync", || client.line("WAIT 1 10").to_string() == ":1");
    replica.process.freeze();
    expect(&mut client, "SET a 1", "+OK");
    let offset: u64 = client.info_number("master_repl_offset");
    let question = encode(&["REPLCONF", "GETACK", "*"]).len() as u64;
    master.process.terminate();
    wait_until("it has asked", || client.info_number::<u64>("master_repl_offset") >= offset + question);
}
