//! The formats that are new in 0.2.0. All its servers were killed.
//!
//! The samples of one process have the same data: three databases, documents, a function, indexes and an alias. Those of a
//! cluster have a part of it.

use std::path::Path;

use kit::{Client, Contents, Process, Value, binary, free_ports, ringmaster, run, wait_until};

use super::{open, open_among, sample_path};

/// What DEBUG DIGEST of 0.2.0 replies.
const PROCESS_DIGEST: &str = "f3dba19614359598595b9844230f57906c880295";
const CLUSTER_DIGEST: &str = "52272ce033b854e38f5e304ca2985d5181ccd6b1";

fn whole_server(cores: u16) -> Process {
    let ingress = free_ports(1).to_string();
    ringmaster(cores, &["--bootstrap", "yes", "--enable-debug-command", "yes", "--ingress-port", &ingress])
}

fn ingress(server: &Process) -> Client {
    let mut first = server.connect_when_ok();
    (0..first.info_number("ringmaster_cores"))
        .for_each(|core: u16| drop(Client::connect_when_ok(server.port + core)));
    let mut client = Client::connect(first.info_number("ringmaster_ingress_port"));
    wait_until("it has loaded", || client.info("loading") == "0");
    client
}

fn ctl(command: &str, path: &Path, more: &[&str]) {
    let [program, path] = [&*binary("ringmaster-ctl"), path].map(|it| it.display().to_string());
    let output = run(&program, &[&[command, &path], more].concat());
    assert!(output.status.success(), "{command} {path}: {output:?}");
}

fn restored(sample: &str) -> Process {
    let server = whole_server(2);
    drop(ingress(&server));
    ctl("restore", &sample_path(sample), &["-p", &server.port.to_string()]);
    server
}

fn check_data(server: &Process, sample: &str, digest: &str) {
    let mut client = ingress(server);
    for (line, reply) in [
        ("DEBUG DIGEST", &format!("+{digest}")[..]),
        ("JSON.GET doc:2 $.list", r#""[[0,1]]""#),
        ("EXPIRETIME ttl", ":4102444800"),
        ("HEXPIRETIME ttlhash FIELDS 2 a b", "*[:4102444800, :-1]"),
        ("XPENDING events g", r#"*[:1, "1-0", "1-0", *[*["c", "1"]]]"#),
        ("FCALL first 0", ":1"),
    ] {
        assert_eq!(client.line(line).to_string(), reply, "{sample}: {line}");
    }
    if digest == CLUSTER_DIGEST {
        return;
    }
    assert_eq!(client.line("FT._LIST").items().len(), 3, "{sample}");
    for (index, query, count) in [
        ("shop", "run", 4),
        ("products", "@price:[10 (40]", 4),
        ("products", "@tags:{Red}", 3),
        ("products", "@place:[10 50 200 km]", 3),
        ("products", "ismissing(@price)", 1),
        ("products", "*=>[KNN 3 @shape $v]", 3),
        ("notes", "the", 3),
        ("notes", "@title:walk", 3),
        ("notes", "@labels:{b}", 3),
        ("notes", "@year:[2003 +inf]", 5),
        ("notes", "*=>[KNN 3 @shape $v]", 3),
        ("late", "@age:[3 5]", 3),
    ] {
        // Any 12 letters are a vector.
        let found = client.call(&[
            "FT.SEARCH",
            index,
            query,
            "NOCONTENT",
            "PARAMS",
            "2",
            "v",
            "AAAABBBBCCCC",
            "DIALECT",
            "2",
        ]);
        assert_eq!(found.items().len(), 1 + count, "{sample}: {query}: {found}");
    }
}

#[test]
fn data_directories() {
    for (sample, cores, appendonly) in [
        // Files of two saves. Slots have moved since the last.
        ("0.2.0/snapshots", 3, "no"),
        ("0.2.0/removed-core", 2, "no"),
        // Transactions, a script and a slot move over both cores.
        ("0.2.0/killed-log", 2, "yes"),
        // One more transaction is only in the file of the first core, and must not be applied.
        ("0.2.0/torn-log", 2, "yes"),
    ] {
        ctl("check", &sample_path(sample), &[]);
        check_data(&open(whole_server(cores), sample, &["--appendonly", appendonly]), sample, PROCESS_DIGEST);
    }
}

#[test]
fn backups_are_checked_restored_and_exported() {
    for (sample, digest) in
        [("0.2.0/backup-of-process", PROCESS_DIGEST), ("0.2.0/backup-of-cluster", CLUSTER_DIGEST)]
    {
        ctl("check", &sample_path(sample), &[]);
        check_data(&restored(sample), sample, digest);
        let mut server = whole_server(1);
        server.kill();
        ctl("export", &sample_path(sample), &[&server.folder.join("dump.rdb").display().to_string()]);
        server.restart(&[]).expect("it starts");
        check_data(&server, sample, digest);
    }
}

/// The stored in-sync sets must let a replica replace the master that stays away.
#[test]
fn two_of_three_synchronous_machines_serve_all_keys() {
    let options =
        "--synchronous-replication yes --appendonly yes --appendfsync always --cluster-node-timeout 1000";
    let [mut a, mut b] = [(); 2].map(|()| ringmaster(2, &Vec::from_iter(options.split(' '))));
    a.kill();
    b.kill();
    let ports = [a.port, b.port, free_ports(2)].map(|port| [port, port + 1]).concat();
    let _machines = [(a, "a"), (b, "b")]
        .map(|(it, name)| open_among(&ports, it, &format!("0.2.0/synchronous/{name}"), &[]));
    let masters = || ports[..4].iter().filter(|port| Client::connect(**port).info("role") == "master");
    wait_until("the replica has taken over", || masters().count() == 3);
    let mut found = Contents::default();
    for port in masters() {
        wait_until("the master serves", || {
            let mut client = Client::connect_when_ok(*port);
            client.send(b"DBSIZE\r\n");
            matches!(client.read(), Some(Value::Integer(_)))
        });
        found.0.extend(Contents::read(&mut Client::connect(*port)).0);
    }
    let expected = Contents::read(&mut ingress(&restored("0.2.0/backup-of-cluster")));
    assert_eq!(found.difference(&expected), None);
}

/// Writes and an index with paths that are now refused or have another meaning.
#[test]
fn json_paths_in_a_log_keep_their_meaning() {
    let server = open(whole_server(1), "0.2.0/json-paths", &["--appendonly", "yes"]);
    let mut client = ingress(&server);
    assert_eq!(client.line("DEBUG DIGEST").text(), "35bc821b06a7f3d1f083de6d66893f60c6d30bf3");
    assert_eq!(client.call(&["FT.SEARCH", "i", "@n:[1 1]", "NOCONTENT"]).to_string(), r#"*[:1, "k"]"#);
}
