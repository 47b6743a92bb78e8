//! Random commands on the ingress of three cores must leave the same data on its replicas: Redis 7, Redis 8, Valkey,
//! and a Ringmaster with two cores.
//!
//! Several clients write at once (`writes`), while slots move between the cores and links are cut (`faults`). The
//! replicas are compared with the master after each round (`contents`), because a full sync would repair a difference.
//! So only every third round has a backlog that is small enough for full syncs. In the others, none may happen, except
//! with MIGRATE: a client may find a key expired while it is being sent.
//!
//! ```bash
//! tests/run one model replicated                                       # a short run with fixed seeds
//! MODEL_COMMANDS=1000000 tests/run one model replicated --nocapture
//! ```
//!
//! The seed does not control timing, so it may take several runs to reproduce a failure.

mod contents;
mod faults;
mod writes;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

use base::Random;
use kit::{Client, Process, Value, free_ports, ringmaster, standalone_peer, wait_until};

use crate::{BRIEF_SEED, number, thresholds};
use writes::Writes;

const CORES: u16 = 3;
/// Least number of commands in a round. It goes on until its faults are over.
const ROUND: u64 = 5_000;
/// Default number of commands in a run.
const BRIEF: u64 = 3 * ROUND;
/// Number of clients that pipeline commands. One more sends blocking commands.
const WRITERS: u64 = 3;
/// The databases that are used.
const DATABASES: [&str; 3] = ["0", "1", "15"];

struct Server {
    name: &'static str,
    process: Process,
    /// The port on which it is a standalone server.
    port: u16,
}

impl Server {
    fn ours(cores: u16, more: &[&str]) -> Server {
        let port = free_ports(1);
        // MIGRATE needs the databases on the cores' own ports.
        let options = ["--ingress-port", &port.to_string(), "--cluster-databases", "16", "--save", ""];
        Server { name: "Ringmaster", process: ringmaster(cores, &[&options, more].concat()), port }
    }

    fn peer(variable: &'static str, more: &[&str]) -> Server {
        // Otherwise Redis 8 blocks the link during FLUSHDB, and needs a full sync if it is cut then.
        let process = standalone_peer(variable, &[&["--lazyfree-lazy-user-flush", "yes"], more].concat());
        Server { name: variable, port: process.port, process }
    }

    fn client(&self) -> Client {
        Client::connect(self.port)
    }

    fn wait_for_link(&self) {
        let mut client = self.client();
        wait_until(&format!("the link of {} is up", self.name), || client.info("master_link_status") == "up");
    }
}

/// What the threads of a round share.
#[derive(Default)]
struct Progress {
    commands: AtomicU64,
    is_over: AtomicBool,
}

impl Progress {
    fn goes_on(&self) -> bool {
        !self.is_over.load(Relaxed)
    }

    /// Waits until this many more commands have been answered.
    fn wait_for(&self, commands: u64) {
        let end = self.commands.load(Relaxed) + commands;
        wait_until("the clients write", || self.commands.load(Relaxed) >= end);
    }
}

/// Runs a command that must succeed.
fn run(client: &mut Client, line: &str) -> Value {
    let reply = client.line(line);
    assert!(!matches!(reply, Value::Error(_)), "{line}: {reply}");
    reply
}

/// Runs the writes and the faults of a round. Returns the number of commands.
fn disturbed_writes(
    master: &Server,
    replicas: &[Server],
    writes: &Writes,
    seed: u64,
    overflows: bool,
    migrates: bool,
) -> u64 {
    let (progress, mut seeds) = (&Progress::default(), Random::new(seed));
    let mut random = || Random::new(seeds.next_u64());
    thread::scope(|scope| {
        for writer in 0..=WRITERS {
            let random = random();
            scope.spawn(move || writes.send(master.client(), writer == WRITERS, random, progress));
        }
        let (of_moves, of_cuts) = (random(), random());
        let faults = [
            scope.spawn(move || faults::move_slots(master, migrates, of_moves, progress)),
            scope.spawn(move || faults::cut_links(master, replicas, overflows, of_cuts, progress)),
            scope.spawn(|| (0..10).for_each(|_| progress.wait_for(ROUND / 10))),
        ];
        let failed = faults.into_iter().filter_map(|thread| thread.join().err()).count();
        progress.is_over.store(true, Relaxed);
        assert_eq!(failed, 0, "a thread has failed");
    });
    progress.commands.load(Relaxed)
}

fn replicate(peers: &[&'static str], has_field_expiry: bool) {
    let master = Server::ours(CORES, &["--bootstrap", "yes", "--repl-diskless-sync-delay", "0"]);
    let follow = ["--replicaof", "127.0.0.1", &master.port.to_string()];
    let mut replicas: Vec<Server> = peers.iter().map(|variable| Server::peer(variable, &follow)).collect();
    replicas.push(Server::ours(2, &follow));
    replicas.iter().for_each(Server::wait_for_link);
    let (mut client, writes) = (master.client(), Writes::new(!has_field_expiry));
    let (mut seed, mut commands) = (number("MODEL_SEED").unwrap_or(BRIEF_SEED), 0);
    let (first, wanted) = (seed, number("MODEL_COMMANDS").unwrap_or(BRIEF));
    // A run has both kinds of rounds, unless it repeats a single one.
    while commands < wanted || (wanted >= BRIEF && seed < first + 3) {
        println!("MODEL_SEED={seed}, after {commands} commands");
        let (overflows, migrates) = (seed.is_multiple_of(3), seed % 3 != 1);
        run(
            &mut client,
            &format!("CONFIG SET repl-backlog-size {}", if overflows { "16kb" } else { "256mb" }),
        );
        // The encoding of a HyperLogLog shows in its value, and the size of a stream's nodes in what `~` trims.
        let is_invisible = |name: &[u8]| !name.starts_with(b"hll") && !name.starts_with(b"stream");
        for setting in thresholds(seed).iter().filter(|setting| is_invisible(&setting.words[2])) {
            assert_eq!(client.call(&setting.words), Value::ok());
        }
        run(&mut client, "FLUSHALL");
        let before: u64 = client.info_number("sync_full");
        commands += disturbed_writes(&master, &replicas, &writes, seed, overflows, migrates);
        contents::compare(&master, &replicas, has_field_expiry);
        let full_syncs = client.info_number::<u64>("sync_full") - before;
        assert!(
            if overflows { full_syncs > 0 } else { full_syncs == 0 || migrates },
            "{full_syncs} full syncs"
        );
        seed += 1;
    }
    let [full, partial] = ["sync_full", "sync_partial_ok"].map(|field| client.info(field));
    println!("{commands} commands, {full} full syncs, {partial} partial resyncs");
}

#[test]
fn with_the_commands_of_redis_7() {
    replicate(&["REDIS_SERVER", "REDIS8_SERVER", "VALKEY_SERVER"], false);
}

#[test]
fn with_hash_fields_that_expire() {
    replicate(&["REDIS8_SERVER", "VALKEY_SERVER"], true);
}
