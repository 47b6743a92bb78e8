//! Data stored by random commands must be preserved by every way of saving or transferring it, while time passes.
//!
//! A source is filled in rounds with commands from the table of `commands`. Many have a short expiry, and in every
//! other round there is too little memory, so keys and fields are expired and evicted all the time. Then the data is
//! saved or transferred in each way (`transfers`) and compared: keys, types, values, and the expiries of keys and
//! fields.
//!
//! Keys are in groups, each with its own hash tag. A failure prints the commands of the group that differs. Because the
//! result depends on the clock, the same seed may not fail again.
//!
//! ```bash
//! cargo test -p tests --test model stored                                       # a short run with fixed seeds
//! MODEL_COMMANDS=1000000 cargo test -p tests --test model stored -- --nocapture
//! ```

mod transfers;

use std::ops::Range;

use base::{Random, key_slot};
use kit::{Client, Contents, Process, Stored, Value, ask, ringmaster, wait_until};

use crate::commands::{self, Request, Row};
use crate::{BRIEF_SEED, number, shrink, thresholds};

/// Number of key groups in a round.
const GROUPS: usize = 50;
/// Number of requests per group.
const REQUESTS: usize = 200;
/// Default number of requests in a run.
const BRIEF: u64 = 20_000;
/// Number of requests sent at once.
const PIECE: usize = 100;
/// How far `maxmemory` is set below the memory in use, in bytes, so that keys are evicted.
const SHORTAGE: u64 = 64 * 1024;
/// All keys are in slots below this, which belong to the first core if there are two.
const SLOTS_END: usize = 8_000;

const OPTIONS: [&str; 6] = ["--bootstrap", "yes", "--enable-debug-command", "yes", "--save", ""];

/// A server that is filled by random commands.
struct Source {
    process: Process,
    client: Client,
    rows: Vec<Row>,
    tags: Vec<String>,
}

/// The data of a round, and the requests that created it.
struct Round {
    seed: u64,
    requests: Vec<(String, Request)>,
    contents: Contents,
}

/// The seeds of a run, one per round.
fn seeds() -> Range<u64> {
    let (first, count) = (number("MODEL_SEED"), number("MODEL_COMMANDS"));
    let first = first.unwrap_or(BRIEF_SEED);
    first..first + count.unwrap_or(BRIEF).div_ceil((GROUPS * REQUESTS) as u64)
}

impl Source {
    fn start(cores: u16, options: &[&str]) -> Source {
        let process = ringmaster(cores, &[&OPTIONS[..], options].concat());
        let client = Client::connect(process.port);
        let tags =
            (0..).map(|i| format!("{{m{i}}}")).filter(|tag| key_slot(tag.as_bytes()).index() < SLOTS_END);
        Source { process, client, rows: commands::rows_in_time(), tags: tags.take(GROUPS).collect() }
    }

    /// Empties the server and fills it with the requests of this seed. `meanwhile` runs after a quarter of them.
    fn fill(&mut self, seed: u64, meanwhile: impl FnOnce(&mut Source)) -> Round {
        let mut random = Random::new(seed);
        self.client.line("FLUSHALL");
        // The threshold for HyperLogLogs is not changed, because replicas and restarted servers use their own, so that
        // the encodings would differ.
        let settings =
            thresholds(seed).into_iter().filter(|setting| setting.words[2] != b"hll-sparse-max-bytes");
        settings.for_each(|setting| drop(self.client.call(&setting.words)));
        let tags = self.tags.iter().cycle().take(GROUPS * REQUESTS);
        let requests: Vec<(String, Request)> = tags
            .map(|tag| (tag.clone(), in_group(tag, commands::random_request(&self.rows, &mut random))))
            .collect();
        self.run(&format!("CONFIG SET list-compress-depth {}", seed % 3));
        // In each round a field expires by itself, and not only where a command finds it.
        let (swept, before) = (format!("{}swept", self.tags[0]), self.client.info("expired_fields"));
        self.run(&format!("HSET {swept} field value other value"));
        self.run(&format!("HPEXPIRE {swept} 1 FIELDS 1 field"));
        wait_until("the field is swept", || self.client.info("expired_fields") != before);
        let mut meanwhile = Some(meanwhile);
        for (i, piece) in requests.chunks(PIECE).enumerate() {
            if i * PIECE >= requests.len() / 4
                && let Some(meanwhile) = meanwhile.take()
            {
                meanwhile(self);
            }
            if seed.is_multiple_of(2) && i * PIECE == requests.len() / 2 {
                self.limit_memory();
            }
            let commands = piece.iter().flat_map(|(_, request)| request);
            ask(&mut self.client, &commands.map(|command| command.words.clone()).collect::<Vec<_>>());
        }
        self.client.line("CONFIG SET maxmemory 0");
        Round { seed, requests, contents: self.contents() }
    }

    /// The stored data, after deleting what no way can keep: keys outside the groups, which some random commands create and
    /// whose slots do not move, and streams whose count of added entries has overflowed, which no command can set.
    fn contents(&mut self) -> Contents {
        let mut contents = Contents::read(&mut self.client);
        let has_overflowed =
            |stored: &Stored| stored.elements.iter().any(|(text, _)| text.contains("\"entries-added\", :-"));
        let odd = contents.0.iter().filter(|(key, stored)| !key.starts_with(b"{m") || has_overflowed(stored));
        let odd: Vec<Vec<u8>> = odd.map(|(key, _)| key.clone()).collect();
        for key in odd {
            self.client.call(&[&b"DEL"[..], &key]);
            contents.0.remove(&key);
        }
        contents
    }

    /// Sets the memory limit so that keys are evicted from now on.
    fn limit_memory(&mut self) {
        let used: u64 = self.client.info("used_memory").parse().expect("a number");
        self.client.line("CONFIG SET maxmemory-policy allkeys-random");
        self.client.line(&format!("CONFIG SET maxmemory {}", used - SHORTAGE));
    }

    /// Runs a command that must succeed.
    fn run(&mut self, line: &str) {
        let reply = self.client.line(line);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply}");
    }

    /// Prints how many keys and fields were expired and evicted. Each must have happened, except in a single round that
    /// repeats a failure.
    fn sum_up(&mut self) {
        let counts =
            ["expired_keys", "expired_fields", "evicted_keys"].map(|field| (field, self.client.info(field)));
        println!("{counts:?}");
        assert!(seeds().count() == 1 || counts.iter().all(|(_, count)| count != "0"), "{counts:?}");
    }
}

/// Changes a request to use the keys of the group with this tag.
fn in_group(tag: &str, mut request: Request) -> Request {
    for word in request.iter_mut().flat_map(|command| &mut command.words) {
        if let Some(rest) = word.strip_prefix(b"{m}") {
            *word = [tag.as_bytes(), rest].concat();
        }
    }
    request
}

impl Round {
    /// Checks that `arrived` is equal to the stored data. Must be called immediately after `arrived` was read.
    fn check_unchanged(&self, way: &str, arrived: &Contents) {
        let Some((key, told)) = arrived.difference(&self.contents) else { return };
        let of_group = self.requests.iter().filter(|(tag, _)| key.starts_with(tag.as_bytes()));
        let lines = of_group.flat_map(|(_, request)| request).map(|command| shrink::line(&command.words));
        let lines: Vec<String> = lines.collect();
        panic!("{way}: {}\n{told}\nafter\n{}\nseed: {}", key.escape_ascii(), lines.join("\n"), self.seed);
    }
}

#[test]
fn stored_in_files() {
    let mut source = Source::start(1, &["--appendonly", "yes"]);
    let (mut ours, mut valkey) = (transfers::Restarted::ours(), transfers::Restarted::valkey());
    for seed in seeds() {
        let round = source.fill(seed, |source| source.run("BGREWRITEAOF"));
        let mut load = |source: &Source, way: &str, log: &str| {
            round.check_unchanged(way, &ours.load(&source.process, log));
            round.check_unchanged(&format!("{way}, in Valkey"), &valkey.load(&source.process, log));
        };
        source.run("SAVE");
        load(&source, "SAVE", "no");
        load(&source, "the append-only file", "yes");
        source.run(&format!("CONFIG SET aof-use-rdb-preamble {}", if seed % 4 < 2 { "yes" } else { "no" }));
        transfers::rewrite(&mut source);
        load(&source, "a rewritten append-only file", "yes");
    }
    source.sum_up();
}

#[test]
fn stored_in_payloads() {
    let mut source = Source::start(1, &[]);
    let ours = ringmaster(1, &OPTIONS);
    let valkey = kit::standalone_peer("VALKEY_SERVER", &[]);
    for seed in seeds() {
        let round = source.fill(seed, |_| ());
        round.check_unchanged("DUMP and RESTORE", &transfers::restore(&mut source, &ours));
        round.check_unchanged("DUMP and Valkey's RESTORE", &transfers::restore(&mut source, &valkey));
    }
    source.sum_up();
}

#[test]
fn stored_on_replicas() {
    let mut source = Source::start(1, &["--repl-diskless-sync-delay", "0"]);
    let replica = transfers::Replica::of(&source, ringmaster(1, &OPTIONS[2..]));
    for seed in seeds() {
        let round = source.fill(seed, |source| replica.sync_anew(source));
        round.check_unchanged("the stream to a replica", &replica.contents(&mut source));
        replica.sync_anew(&mut source);
        round.check_unchanged("a full sync", &replica.contents(&mut source));
    }
    source.sum_up();
}

#[test]
fn stored_in_slots_that_go_to_another_process() {
    let mut source = Source::start(1, &[]);
    let other = ringmaster(1, &OPTIONS[2..]);
    transfers::join(&source.process, &other);
    for seed in seeds() {
        let round = source.fill(seed, |_| ());
        transfers::move_slots(&source.process, 0, &other, 0);
        round.check_unchanged("CLUSTER MIGRATESLOTS", &Contents::read(&mut Client::connect(other.port)));
        transfers::move_slots(&other, 0, &source.process, 0);
        round.check_unchanged("CLUSTER MIGRATESLOTS, and back", &Contents::read(&mut source.client));
    }
    source.sum_up();
}

/// Without the append-only file, entries are moved to the other core. With it they are copied, because they must be
/// written to the file.
#[test]
fn stored_in_slots_that_change_cores() {
    for log in ["no", "yes"] {
        let mut source = Source::start(2, &["--appendonly", log]);
        for seed in seeds() {
            let round = source.fill(seed, |_| ());
            transfers::move_slots(&source.process, 0, &source.process, 1);
            let mut other = Client::connect(source.process.port + 1);
            round.check_unchanged("another core", &Contents::read(&mut other));
            transfers::move_slots(&source.process, 1, &source.process, 0);
            round.check_unchanged("another core, and back", &Contents::read(&mut source.client));
        }
        source.sum_up();
    }
}
