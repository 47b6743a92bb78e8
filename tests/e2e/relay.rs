//! The ingress of every member of a group leads to its master.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use kit::{Client, Process, Value, free_ports, ringmaster, wait_until};

use crate::one_server::{expect, next, send};
use crate::tls::TestAuthority;

struct Member {
    process: Process,
    ingress: u16,
    tls_port: u16,
}

impl Member {
    fn start(cores: u16, options: &str) -> Member {
        let (ingress, tls_port) = (free_ports(1), free_ports(1));
        let options = format!(
            "--cluster-layout replicated --ingress-port {ingress} --cluster-secret bus --repl-diskless-sync-delay 0 \
             --user app on >right ~* &* +@all {}",
            options.replace("TLS_PORT", &tls_port.to_string())
        );
        Member { process: ringmaster(cores, &Vec::from_iter(options.split_whitespace())), ingress, tls_port }
    }

    /// A client that has sent these commands.
    fn client(&self, lines: &str) -> Client {
        let mut client = Client::connect(self.ingress);
        expect(&mut client, lines, "");
        client
    }

    fn itself(&self) -> Client {
        self.client("RELAY OFF")
    }

    fn await_field(&self, field: &str, value: &str) {
        wait_until(&format!("{field} is {value}"), || self.itself().info(field) == value);
    }
}

/// A master and its replicas.
fn group<const N: usize>(options: &str) -> (Member, [Member; N]) {
    let master = Member::start(2, &format!("{options} --bootstrap yes"));
    master.await_field("group_state", "ok");
    let options = format!("{options} --cluster-seeds 127.0.0.1:{}", master.process.port);
    let replicas = [(); N].map(|()| Member::start(1, &options));
    for member in replicas.iter().chain([&master]) {
        wait_until("all are ready", || {
            member.itself().line("INFO group").text().matches("ready=1").count() == N
        });
        member.await_field("group_voters", &(N + 1).to_string());
    }
    (master, replicas)
}

const SYNCHRONOUS: &str = "--synchronous-replication yes --synchronous-replication-timeout 10000";

#[test]
fn a_connection_moves_between_the_master_and_its_own_process_within_a_pipeline() {
    let (master, [replica]) = group("");
    let (mut client, value) = (Client::connect(replica.ingress), "v".repeat(3 << 20));
    assert_eq!(client.call(&["SET", "large", &value]), Value::ok());
    expect(&mut client, "AUTH app right;SELECT 3;CLIENT SETNAME mine;MSET a 1 b 2;WAIT 1 0", ":1");
    send(
        &mut client,
        "ROLE;READONLY;ROLE;GET a;INCR a;READWRITE;INCR a;RELAY OFF;ACL WHOAMI;RELAY ON;CLIENT GETNAME",
    );
    for wanted in ["*[master", "+OK", "*[slave", "1", "-READONLY", "+OK", ":2", "+OK", "app", "+OK", "mine"] {
        let reply = next(&mut client);
        assert!(reply.starts_with(wanted), "{reply}, and not {wanted}");
    }
    expect(&mut client, "READONLY", "+OK");
    assert!(client.call(&["ECHO", &value]).text() == value);
    expect(&mut client, "READWRITE;WATCH a;RELAY OFF", "-ERR This command is for another member");
    expect(&mut client, "UNWATCH;RELAY ON", "+OK");
    expect(&mut client, "PING", "+PONG");
    expect(&mut master.itself(), "CLIENT KILL USER app", ":1");
    assert_eq!(client.read(), None);

    // The replies that a client does not read stay on the master, and come after its half-close.
    let (mut slow, mut replies) = (TcpStream::connect(("127.0.0.1", replica.ingress)).unwrap(), Vec::new());
    slow.write_all(("GET large\r\n".repeat(20) + "SET last 1\r\n").as_bytes()).unwrap();
    slow.shutdown(Shutdown::Write).unwrap();
    let buffered = || replica.itself().info_number::<usize>("client_recent_max_output_buffer");
    wait_until("all have run", || {
        replica.itself().line("EXISTS last") == Value::Integer(1) && buffered() > 0
    });
    assert!(buffered() < 20 << 20);
    assert!(
        master
            .itself()
            .line("CLIENT LIST")
            .text()
            .contains(&format!(" addr={} ", slow.local_addr().unwrap()))
    );
    slow.read_to_end(&mut replies).unwrap();
    assert_eq!(replies.len(), 20 * (value.len() + 12) + 5);
    replica.await_field("ringmaster_relayed_clients", "0");
}

#[test]
fn the_master_checks_the_login_and_the_certificate_of_the_client() {
    let (paper, other) = (TestAuthority::new(), TestAuthority::new());
    let [own, key, ca] = ["own.crt", "own.key", "ca.crt"].map(|name| paper.path(name));
    let (master, [replica]) = group(&format!(
        "--ingress-tls-port TLS_PORT --tls-cert-file {own} --tls-key-file {key} --tls-ca-cert-file {ca} --tls-replication yes"
    ));
    assert_eq!(paper.cli_with_certificate(replica.tls_port, &["INCR", "a"]), "1\n");
    expect(&mut replica.itself(), "CONFIG SET tls-auth-clients no", "+OK");
    assert!(paper.cli_with_certificate(replica.tls_port, &["INCR", "a"]).contains("no certificates"));
    let both = other.path("both.crt");
    std::fs::write(&both, [&ca, &other.path("ca.crt")].map(|path| std::fs::read(path).unwrap()).concat())
        .unwrap();
    expect(&mut replica.itself(), &format!("CONFIG SET tls-auth-clients yes tls-ca-cert-file {both}"), "+OK");
    assert!(
        other
            .cli_with_certificate(replica.tls_port, &["--cacert", &ca, "INCR", "a"])
            .contains("UnknownIssuer")
    );

    let mut admin = master.itself();
    let [id, member] = ["group_id", "group_myid"].map(|field| admin.info(field));
    expect(
        &mut admin,
        &format!("REPLCONF RELAY {id} {member} {} 127.0.0.9:1 127.0.0.1:1 0 x TCP", "0".repeat(64)),
        "-NOPERM",
    );
    expect(&mut admin, "ACL SETUSER app resetpass >newer -incr;CONFIG SET requirepass members", "+OK");
    expect(
        &mut Client::connect(replica.ingress),
        "GET a",
        "-ERR The master refuses the relayed connection: NOAUTH",
    );
    expect(&mut replica.itself(), "CONFIG SET masterauth members", "+OK");
    expect(
        &mut replica.client("READONLY;AUTH app right;READWRITE"),
        "GET a",
        "-ERR The master refuses the relayed connection: WRONGPASS",
    );
    let mut client = Client::connect(replica.ingress);
    for (lines, wanted) in
        [("GET a", "-NOAUTH"), ("AUTH app right", "-WRONGPASS"), ("AUTH app newer;INCR a", "-NOPERM")]
    {
        expect(&mut client, lines, wanted);
    }
    expect(&mut client, "READONLY;GET a", "-WRONGPASS");
    assert_eq!(client.read(), None);
}

#[test]
fn only_connections_without_open_requests_and_other_state_outlast_the_master() {
    let (mut master, [replica, _other]) = group(SYNCHRONOUS);
    let mut idle = replica.client("HELLO 3 AUTH app right;SELECT 2;MULTI;INCR a;INCR b;EXEC");
    let mut lost = ["PING", "WATCH a", "MULTI", "SUBSCRIBE news", "CLIENT TRACKING on bcast"]
        .map(|line| replica.client(line));
    let mut scripted = replica.client("SELECT 2");
    let sha = scripted.line("SCRIPT LOAD return").text();
    send(&mut lost[0], "BLPOP jobs 0");
    master.itself().wait_for_blocked(1);
    master.process.kill();
    lost.iter_mut().for_each(|client| assert_eq!(client.read(), None));
    replica.await_field("ringmaster_relayed_clients", "0");
    expect(&mut scripted, "MULTI;INCR a", "+QUEUED");
    send(&mut scripted, &format!("EVALSHA {sha} 0;EXEC"));
    assert_eq!(scripted.read(), None);
    expect(&mut idle, "INCR a", ":2");
    assert!(idle.line("CLIENT INFO").text().contains("user=app redir=-1 resp=3"));
}

#[test]
fn a_handover_runs_the_requests_that_wait_once() {
    let (master, [successor, other]) = group("");
    let mut clients = [&master, &successor, &other].map(|member| member.client("SELECT 1;INCR a"));
    expect(&mut master.itself(), "CLIENT PAUSE 100000 WRITE", "+OK");
    clients.iter_mut().for_each(|client| send(client, "INCR a;INCR a"));
    master.itself().wait_for_blocked(3);
    expect(&mut successor.itself(), "GROUP FAILOVER", "+OK");
    // On a busy machine, the old master may take too long to return them.
    let served = clients.iter_mut().filter_map(|client| client.read().and(client.read())).count();
    expect(&mut clients[0], "GET a", &(3 + 2 * served).to_string());
    expect(&mut clients[0], "WAIT 1 0", "-ERR The master has changed");
}

#[test]
fn a_worker_behind_a_silent_member_takes_no_job_and_a_minority_refuses() {
    let (mut master, [silent, mut other]) = group(SYNCHRONOUS);
    let mut worker = silent.client("ACL SETUSER worker on >word ~* +brpop +select;AUTH worker word;SELECT 1");
    send(&mut worker, "BRPOP a b 0");
    wait_until("it blocks", || master.itself().info("blocked_clients") != "0");
    silent.process.freeze();
    let mut client = master.client("CONFIG SET synchronous-replication-timeout 2000;SELECT 1;LPUSH a job");
    expect(&mut client, "BRPOP a 0", "*[a, job]");
    silent.process.thaw();
    assert_eq!(worker.read(), None);

    other.process.kill();
    master.process.kill();
    expect(&mut silent.itself(), "CONFIG SET cluster-node-timeout 100", "+OK");
    silent.await_field("group_state", "down");
    let mut client = Client::connect(silent.ingress);
    expect(&mut client, "GET a", "-CLUSTERDOWN");
    assert_eq!(client.read(), None);
    assert!(Client::connect(silent.ingress).line("INFO health").text().contains("health_group_down"));
}

#[test]
fn the_jobs_of_workers_behind_a_silent_member_go_back_although_writes_are_refused() {
    for (limit, error) in [("maxmemory 1", "-OOM"), ("min-replicas-to-write 2", "-NOREPLICAS")] {
        let (master, [silent, _other]) = group(SYNCHRONOUS);
        let mut workers = [(); 8].map(|()| silent.client("PING"));
        workers.iter_mut().for_each(|worker| send(worker, "BRPOP a b 0"));
        master.await_field("blocked_clients", "8");
        silent.process.freeze();
        let mut producer = master.client("CONFIG SET synchronous-replication-timeout 2000");
        send(&mut producer, &format!("MULTI;LPUSH a 1 2 3 4;LPUSH b 5 6 7 8;CONFIG SET {limit};EXEC"));
        for key in ["a", "b"] {
            wait_until("the jobs are back", || {
                // A read that has seen the unconfirmed writes is closed.
                let mut client = Client::connect(master.ingress);
                send(&mut client, &format!("LLEN {key}"));
                client.read() == Some(Value::Integer(4))
            });
        }
        expect(&mut master.client("PING"), "LPUSH a 9", error);
        silent.process.thaw();
        assert!(workers.iter_mut().all(|worker| worker.read().is_none()));
    }
}

#[test]
fn a_worker_gets_jobs_again_when_its_member_is_back() {
    let (master, [silent, _other]) = group(SYNCHRONOUS);
    let mut worker = silent.client("PING");
    send(&mut worker, "BRPOP a 0");
    wait_until("it blocks", || master.itself().info("blocked_clients") != "0");
    silent.process.freeze();
    let mut client = master.client("CONFIG SET synchronous-replication-timeout 2000;SET b 1");
    master.await_field("group_in_sync_replicas", "1");
    silent.process.thaw();
    master.await_field("group_in_sync_replicas", "2");
    expect(&mut client, "LPUSH a job", ":1");
    assert_eq!(next(&mut worker), "*[a, job]");
}

#[test]
fn a_script_is_not_acknowledged_if_too_few_replicas_are_left_at_its_end() {
    for key in ["a", "b"] {
        let (master, [mut lost, _other]) = group(SYNCHRONOUS);
        let mut client = master.client("CONFIG SET min-replicas-to-write 2 busy-reply-threshold 10");
        // It ends when the master has dropped that replica.
        let script = "redis.call('SET', KEYS[1], 1) redis.log(redis.LOG_WARNING, 'has written') \
            while not redis.call('INFO', 'group'):find('group_in_sync_replicas:1') do end return 1";
        client.send(&kit::encode(&["EVAL", script, "1", key]));
        wait_until("it runs", || master.process.log().contains("has written"));
        lost.process.kill();
        assert_eq!(client.read(), None, "{key}");
    }
}

#[test]
fn a_synchronous_replica_evicts_nothing() {
    let (master, [replica]) = group(SYNCHRONOUS);
    master.await_field("group_in_sync_replicas", "1");
    let mut copy = replica.itself();
    expect(
        &mut copy,
        "CONFIG SET replica-ignore-maxmemory no maxmemory-policy allkeys-lru maxmemory 1",
        "+OK",
    );
    master.client("MSET a 1 b 2");
    expect(&mut copy, "MGET a b", "*[1, 2]");
}

#[test]
fn a_script_on_a_replica_does_not_keep_it_from_taking_over() {
    let (mut master, [replica, other]) = group("--busy-reply-threshold 10");
    expect(&mut other.itself(), "CONFIG SET cluster-replica-no-failover yes", "+OK");
    let (mut reader, mut operator) = (replica.client("SET a 1;WAIT 2 0;READONLY"), replica.itself());
    send(&mut reader, "EVAL_RO \"while true do end\" 0");
    wait_until("the script is slow", || operator.line("PING").text().starts_with("BUSY"));
    master.process.kill();
    assert!(next(&mut reader).contains("killed"));
    expect(&mut replica.client("PING"), "INCR a", ":2");
}

/// Clients that have sent GET. One of them has no reply yet.
fn clients_that_meet_a_handover(master: &Member) -> Vec<Client> {
    let mut clients = Vec::new();
    wait_until("new requests wait", || {
        let mut client = master.client("PING");
        send(&mut client, "GET a");
        clients.push(client);
        let mut operator = master.itself();
        operator.info("blocked_clients") != "0" || operator.info("group_role") != "master"
    });
    clients
}

#[test]
fn a_handover_lets_the_transactions_end_that_have_begun() {
    let (master, [replica]) = group("--cluster-manual-failover-timeout 3000000");
    let mut begun = master.client("WATCH a b");
    expect(&mut replica.itself(), "GROUP FAILOVER", "+OK");
    let _later = clients_that_meet_a_handover(&master);
    expect(&mut begun, "MULTI;INCR a;INCR b;EXEC", "*[:1, :1]");
    replica.await_field("group_role", "master");
    expect(&mut begun, "INCR a", ":2");
}

#[test]
fn a_handover_that_a_script_delays_lets_other_clients_hear_of_it() {
    let (master, [replica]) = group("--cluster-manual-failover-timeout 50000 --busy-reply-threshold 10");
    let mut begun = master.client("WATCH a");
    expect(&mut replica.itself(), "GROUP FAILOVER", "+OK");
    let mut later = clients_that_meet_a_handover(&master);
    send(&mut begun, "MULTI;EVAL \"while true do end\" 0;EXEC");
    // On a busy machine, the handover may have come first.
    assert!(later.iter_mut().all(|client| client.read().is_some()));
}
