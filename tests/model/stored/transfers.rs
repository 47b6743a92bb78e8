//! The ways to save or transfer the data of a server.

use std::fs;
use std::path::Path;

use kit::{Client, Contents, Process, Value, ask, ringmaster, standalone_peer, wait_until};

use super::{OPTIONS, Source};

/// The slots to move.
const MOVED: &str = "0 8100";
/// Slots that the target node already has.
const KEPT: &str = "16000 16383";
/// A command for a key in one of the moved slots.
const IN_MOVED: &str = "EXISTS {3}";

/// A server that is restarted repeatedly with the files of another one.
pub struct Restarted(Process);

impl Restarted {
    pub fn ours() -> Restarted {
        Restarted(ringmaster(1, &OPTIONS))
    }

    pub fn valkey() -> Restarted {
        Restarted(standalone_peer("VALKEY_SERVER", &[]))
    }

    /// Restarts it with a copy of the files of `source`, with or without the append-only file, and returns its data.
    pub fn load(&mut self, source: &Process, log: &str) -> Contents {
        self.0.kill();
        for name in ["dump.rdb", "appendonlydir"] {
            copy(&source.folder.join(name), &self.0.folder.join(name));
        }
        self.0.restart(&["--appendonly", log]).unwrap_or_else(|log| panic!("it does not start: {log}"));
        Contents::read(&mut connect(&self.0))
    }
}

/// Replaces a file or folder by a copy of another.
fn copy(from: &Path, to: &Path) {
    if from.is_dir() {
        let _ = fs::remove_dir_all(to);
        fs::create_dir(to).expect("a folder of ours");
        for entry in fs::read_dir(from).expect("it is a folder") {
            let entry = entry.expect("it can be read");
            copy(&entry.path(), &to.join(entry.file_name()));
        }
    } else {
        match fs::copy(from, to) {
            // The server deletes old files of its append-only file while this runs.
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            copied => drop(copied.unwrap_or_else(|e| panic!("{}: {e}", from.display()))),
        }
    }
}

/// Connects to a server that may have just started.
fn connect(process: &Process) -> Client {
    let mut client = Client::connect(process.port);
    wait_until("it serves", || match client.line(IN_MOVED) {
        Value::Integer(_) => true,
        elsewhere => elsewhere.text().starts_with("MOVED"),
    });
    client
}

/// Rewrites the append-only file and waits for the end.
pub fn rewrite(source: &mut Source) {
    source.run("BGREWRITEAOF");
    let idle = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
    wait_until("the log is rewritten", || idle.iter().all(|field| source.client.info(field) == "0"));
    assert_eq!(source.client.info("aof_last_bgrewrite_status"), "ok");
}

/// Restores all keys of `source` on `target` and returns the result.
pub fn restore(source: &mut Source, target: &Process) -> Contents {
    let mut client = connect(target);
    client.line("FLUSHALL");
    let Value::Array(keys) = source.client.line("KEYS *") else { panic!("KEYS answers with an array") };
    let word = |word: &[u8]| word.to_vec();
    let keys: Vec<Vec<u8>> = keys.iter().map(|key| key.text().into_bytes()).collect();
    let questions = keys
        .iter()
        .flat_map(|key| [vec![word(b"DUMP"), key.clone()], vec![word(b"PEXPIRETIME"), key.clone()]]);
    let answers = ask(&mut source.client, &questions.collect::<Vec<_>>());
    let restores = keys.iter().zip(answers.chunks(2)).filter_map(|(key, answers)| {
        let [Value::Bulk(payload), Value::Integer(at)] = answers else { return None };
        let at = (*at).max(0).to_string().into_bytes();
        Some(vec![word(b"RESTORE"), key.clone(), at, payload.clone(), word(b"ABSTTL")])
    });
    let restores: Vec<_> = restores.collect();
    for (words, reply) in restores.iter().zip(ask(&mut client, &restores)) {
        assert_eq!(reply.text(), "OK", "RESTORE {}", words[1].escape_ascii());
    }
    Contents::read(&mut client)
}

/// Joins two nodes to a cluster.
pub fn join(one: &Process, other: &Process) {
    let mut client = connect(one);
    Client::connect(other.port).line(&format!("CLUSTER MEET 127.0.0.1 {}", one.port));
    wait_until("they know each other", || {
        client.line("CLUSTER INFO").text().contains("cluster_known_nodes:2")
    });
    connect(other);
    // A node that gives away all its slots would become a replica, so it gets a few that are not moved.
    give(&mut client, KEPT, &Client::connect(other.port).line("CLUSTER MYID").text());
}

/// A replica of the source.
pub struct Replica(Process);

impl Replica {
    pub fn of(source: &Source, process: Process) -> Replica {
        let mut client = Client::connect(process.port);
        client.line(&format!("CLUSTER MEET 127.0.0.1 {}", source.process.port));
        let id = Client::connect(source.process.port).line("CLUSTER MYID").text();
        let command = format!("CLUSTER REPLICATE {id}");
        wait_until("the replica knows its primary", || client.line(&command).text() == "OK");
        Replica(process)
    }

    /// Its data, after it has received the whole stream.
    pub fn contents(&self, source: &mut Source) -> Contents {
        wait_until("the replica has all", || source.client.line("WAIT 1 1000") == Value::Integer(1));
        let mut client = Client::connect(self.0.port);
        client.line("READONLY");
        Contents::read(&mut client)
    }

    /// Forces a full synchronization.
    pub fn sync_anew(&self, source: &mut Source) {
        let before = source.client.info("sync_full");
        source.run("DEBUG CHANGE-REPL-ID");
        source.run("CLIENT KILL TYPE replica");
        wait_until("a full sync", || source.client.info("sync_full") != before);
    }
}

/// Moves the slots of the keys from a core of one process to a core of the same or another process.
pub fn move_slots(from: &Process, core: u16, to: &Process, other: u16) {
    let mut taker = Client::connect(to.port + other);
    give(&mut Client::connect(from.port + core), MOVED, &taker.line("CLUSTER MYID").text());
    wait_until("they are served", || matches!(taker.line(IN_MOVED), Value::Integer(_)));
}

/// Moves slots from `giver` to the node with this ID.
fn give(giver: &mut Client, slots: &str, id: &str) {
    assert_eq!(giver.line(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {id}")).text(), "OK");
    wait_until("the slots have moved", || giver.last_migration_state() == "success");
}
