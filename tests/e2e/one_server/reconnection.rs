//! The link between the ingress and its replica: when it breaks, when it returns, and what both report of it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use kit::{Client, free_ports, wait_until};

use super::replicas::follow;
use super::{Server, expect};

#[test]
fn both_ends_count_what_passes_the_link_until_the_statistics_are_reset() {
    let port = free_ports(1);
    let (master, replica) = (Server::start(2, &[]), Server::start(2, &["--metrics-port", &port.to_string()]));
    let (mut writer, mut reader) = (master.client(), follow(replica.ingress, master.ingress));
    assert!(reader.info_number::<u64>("total_net_repl_input_bytes") > 0);
    assert_eq!(writer.info("sync_full"), "1");
    expect(&mut writer, "CONFIG RESETSTAT", "+OK");
    assert_eq!(writer.info("sync_full"), "0");
    let mut page = String::new();
    let mut scraper = Client::connect(port);
    scraper.send(b"GET /metrics HTTP/1.0\r\nConnection: close\r\n\r\n");
    scraper.input().read_to_string(&mut page).unwrap();
    let has = |name, end| page.lines().any(|line| line.starts_with(name) && line.ends_with(end));
    assert!(
        has("ringmaster_replication_is_replica", " 1")
            && has("ringmaster_replication_link_silent_seconds", "")
    );
}

#[test]
fn a_replica_counts_for_writes_as_soon_as_it_has_resumed() {
    let (master, replica) = (Server::start(2, &["--min-replicas-to-write", "1"]), Server::start(1, &[]));
    let (mut writer, mut reader) = (master.client(), follow(replica.ingress, master.ingress));
    for count in ["1", "2"] {
        wait_until("it has a link", || reader.line("CLIENT KILL TYPE MASTER").to_string() == ":1");
        wait_until("it has resumed", || writer.info("sync_partial_ok") == count);
        expect(&mut writer, "MSET a 1 b 1", "+OK");
    }
}

#[test]
fn an_empty_line_shows_that_a_loading_replica_is_alive() {
    let master = Server::start(2, &["--repl-diskless-sync", "no"]);
    let (mut admin, mut link) = (master.client(), master.client());
    link.send(b"PSYNC ? -1\r\n");
    assert!(link.input().lines().map(Result::unwrap).any(|line| line.starts_with('$')));
    wait_until("it is silent", || admin.info("slave0").contains("lag=1"));
    wait_until("it is alive", || {
        link.send(b"\n");
        admin.info("slave0").contains("lag=0")
    });
}

#[test]
fn a_failover_is_final_once_its_target_has_accepted() {
    let (master, target) =
        (Server::start(2, &["--repl-diskless-sync", "no"]), TcpListener::bind("127.0.0.1:0").unwrap());
    let (mut admin, mut link, port) = (master.client(), master.client(), target.local_addr().unwrap().port());
    expect(&mut link, &format!("REPLCONF listening-port {port}"), "+OK");
    link.send(b"PSYNC ? -1\r\n");
    wait_until("it is online", || admin.line("INFO replication").text().contains("state=online"));
    expect(&mut admin, &format!("SET a 1;FAILOVER TO 127.0.0.1 {port} FORCE TIMEOUT 1"), "+OK");
    // The target answers the handshake, and loses the link before its snapshot begins.
    let (socket, _) = target.accept().unwrap();
    for word in BufReader::new(&socket).lines().map(Result::unwrap) {
        match &word[..] {
            "PING" => write!(&socket, "+PONG\r\n").unwrap(),
            "REPLCONF" => write!(&socket, "+OK\r\n").unwrap(),
            "FAILOVER" => break,
            _ => {}
        }
    }
    write!(&socket, "+FULLRESYNC {} 0\r\n", "a".repeat(40)).unwrap();
    drop(socket);
    wait_until("the failover has ended", || admin.info("master_failover_state") == "no-failover");
    assert_eq!(admin.info("role"), "slave");
}

/// As if it had lost power between its acknowledgment and the request of its master.
#[test]
fn a_replica_that_has_restarted_takes_over_only_with_all_writes() {
    let replica = Server::start(2, &["--replicaof", "127.0.0.1", &free_ports(1).to_string()]);
    let mut master = replica.client();
    wait_until("it has loaded its files", || master.info("loading") == "0");
    let (id, offset) =
        (master.info("master_replid"), master.info("master_repl_offset").parse::<u64>().unwrap());
    expect(&mut master, &format!("PSYNC {id} {} FAILOVER", offset + 2), "-ERR PSYNC FAILOVER refused");
    assert_eq!(master.info("role"), "slave");
    master.send(format!("PSYNC {id} {} FAILOVER\r\n", offset + 1).as_bytes());
    wait_until("it has taken over", || replica.client().info("role") == "master");
}

#[test]
fn a_command_that_fails_on_a_replica_of_the_process_ends_it_if_that_is_configured() {
    const DIVERGE: &str = "EVAL \"redis.set_repl(redis.REPL_NONE) redis.call('DEL', 'a')\" 0;RPUSH a x";
    for (behavior, lines) in
        [("ignore", DIVERGE), ("panic-on-replicas", DIVERGE), ("panic", "SELECT 2;INCR a")]
    {
        let master = Server::start(1, &[]);
        let options = ["--propagation-error-behavior", behavior, "--databases", "2", "--appendonly", "yes"];
        let mut replica = Server::start(2, &options);
        let (mut writer, mut reader) = (master.client(), follow(replica.ingress, master.ingress));
        expect(&mut writer, &format!("SET a text;WAITAOF 0 1 0;{lines}"), ":1");
        if behavior == "ignore" {
            wait_until("it has synchronized again", || reader.line("TYPE a").text() == "list");
        } else {
            wait_until("it gives up", || replica.process.log().contains("This replica panicked"));
            assert!(!replica.process.wait_for_end());
            expect(&mut writer, "FLUSHALL;SELECT 0;SADD a x", ":1");
            replica.process.restart(&[]).unwrap();
            replica.wait_until_ready();
            let mut reader = follow(replica.ingress, master.ingress);
            wait_until("it has synchronized again", || reader.line("TYPE a").text() == "set");
        }
    }
}
