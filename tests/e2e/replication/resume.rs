//! A process that returns with its AOF needs no full synchronization, unless its data may differ from the stream.

use kit::wait_until;

use crate::one_server::{Server, expect};
use crate::replication::process::follow;

/// A master and its replica, whose AOFs have writes of all kinds.
fn pair() -> (Server, Server) {
    let [master, replica] = [3, 2].map(|cores| Server::start(cores, &["--appendonly", "yes", "--save", ""]));
    follow(&replica, master.ingress);
    write(&master);
    (master, replica)
}

fn write(master: &Server) {
    let line = "SELECT 2;MULTI;INCR a;INCR b;INCR c;EXEC;PUBLISH news 1;INCR a;WAIT 1 0";
    expect(&mut master.client(), line, ":1");
}

/// Waits until all cores of `server` have written their AOFs, and kills it.
fn kill(server: &mut Server, cores: u16) {
    for core in 0..cores {
        let is_zero = |field| server.core(core).info(field) == "0";
        wait_until("the AOF is complete", || {
            is_zero("aof_rewrite_scheduled") && is_zero("aof_rewrite_in_progress")
        });
    }
    server.process.kill();
}

fn restart(server: &mut Server, args: &[&str]) {
    server.process.restart(args).unwrap();
    wait_until("it has loaded", || server.process.log().contains("Ready to accept"));
    server.wait_until_ready();
}

/// Checks that the replica gets the data of the master, and that this has made so many `full` synchronizations.
fn check(master: &Server, replica: &Server, full: &str) {
    write(master);
    assert_eq!(replica.client().line("DEBUG DIGEST"), master.client().line("DEBUG DIGEST"));
    assert_eq!(master.client().info("sync_full"), full);
}

#[test]
fn a_replica_resumes_after_a_kill_a_rewrite_and_a_shutdown() {
    let (master, mut replica) = pair();
    for round in 0..3 {
        if round == 1 {
            expect(&mut replica.client(), "BGREWRITEAOF", "+");
        }
        if round < 2 {
            kill(&mut replica, 2)
        } else {
            assert!(replica.process.end())
        }
        expect(&mut master.client(), "SELECT 2;INCR b", ":");
        restart(&mut replica, &["--replicaof", "127.0.0.1", &master.ingress.to_string()]);
        check(&master, &replica, "1");
    }
}

#[test]
fn a_master_keeps_its_replica_over_a_shutdown_and_follows_it_after_a_kill() {
    let (mut master, replica) = pair();
    assert!(master.process.end());
    replica.process.freeze();
    restart(&mut master, &[]);
    replica.process.thaw();
    check(&master, &replica, "0");
    kill(&mut master, 3);
    expect(&mut replica.client(), "REPLICAOF NO ONE;INCR a", ":");
    restart(&mut master, &[]);
    expect(&mut master.client(), "PUBLISH __sentinel__:hello 1", ":");
    follow(&master, replica.ingress);
    check(&replica, &master, "0");
}

#[test]
fn a_master_with_other_data_than_the_stream_does_not_resume() {
    for before_end in [true, false] {
        let (mut master, replica) = pair();
        if before_end {
            let script = "redis.set_repl(redis.REPL_REPLICA) redis.call('INCR', 'b')";
            master.client().call(&["EVAL", script, "0"]);
            write(&master);
        }
        assert!(master.process.end());
        expect(&mut replica.client(), "REPLICAOF NO ONE", "+OK");
        restart(&mut master, &[]);
        if !before_end {
            expect(&mut master.client(), "INCR b", ":");
        }
        follow(&master, replica.ingress);
        check(&replica, &master, "1");
    }
}

#[test]
fn any_write_behind_replicaof_in_a_transaction_needs_a_full_synchronization() {
    for write in ["FLUSHALL", "SWAPDB 0 2", "CLUSTER FLUSHSLOT 3300", "FUNCTION FLUSH"] {
        let (old, new) = pair();
        expect(&mut new.client(), "REPLICAOF NO ONE", "+OK");
        let mut client = old.client();
        expect(
            &mut client,
            &format!("MULTI;REPLICAOF 127.0.0.1 {};{write};EXEC", new.ingress),
            "*[+OK, +OK]",
        );
        wait_until("the link is up", || client.info("master_link_status") == "up");
        assert_eq!(new.client().info("sync_full"), "1", "{write}");
    }
}
