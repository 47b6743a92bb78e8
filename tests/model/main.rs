//! Random commands of all types, sent to Valkey and to Ringmaster. All replies and the data stored at the end must be
//! the same.
//!
//! This finds combinations of arguments that nobody thinks of. Commands come from a table of their syntax (`commands`),
//! which `grammar` expands with words that are often invalid in interesting ways (`words`). A run consists of rounds.
//! Each round begins with empty servers and has its own seed, so it can be repeated separately. Its commands are sent
//! at once, the replies are compared as the table says (`compare`), and then the keys (`keys`). If there is a
//! difference, the round is reduced to the commands that are needed to reproduce it (`shrink`).
//!
//! Results that depend on a clock or on chance cannot be compared. So no key expires during a round, and a key from
//! which SPOP has removed random members is deleted.
//!
//! ```bash
//! cargo test -p tests --test model                                     # a short run with fixed seeds
//! MODEL_COMMANDS=1000000 cargo test -p tests --test model -- --nocapture
//! MODEL_SEED=7 MODEL_COMMANDS=1 cargo test -p tests --test model       # one round, as printed by a failure
//! ```
//!
//! `stored` tests that stored data is preserved by files, replicas and migrations. `replicated` tests the replicas of
//! the ingress.
//!
//! All keys are in one slot. `one_server` spreads them over all slots and databases, for the ingress.
//! `MODEL_FAILURES` sets how many rounds may fail before the run ends.

#[macro_use]
extern crate skippable;

mod commands;
mod compare;
mod followed;
mod grammar;
mod keys;
mod one_server;
mod pair;
mod replicated;
mod shrink;
mod stored;
mod words;

use base::Random;
use kit::{peer, ringmaster};

use commands::{Command, Row};
use pair::{Pair, Round};

/// Number of requests in a round.
const ROUND: usize = 1000;
/// Default number of requests in a run.
const BRIEF: usize = 20_000;
/// The first seed of such a run.
const BRIEF_SEED: u64 = 1;
/// Encoding thresholds: a small value that is exceeded within a round, for every second round, and the default for the
/// others.
const THRESHOLDS: &[(&str, &str, &str)] = &[
    ("hash-max-listpack-entries", "4", "512"),
    ("hash-max-listpack-value", "16", "64"),
    ("set-max-intset-entries", "4", "512"),
    ("set-max-listpack-entries", "4", "128"),
    ("set-max-listpack-value", "16", "64"),
    ("zset-max-listpack-entries", "4", "128"),
    ("zset-max-listpack-value", "16", "64"),
    ("list-max-listpack-size", "3", "-2"),
    ("stream-node-max-entries", "3", "100"),
    ("hll-sparse-max-bytes", "64", "3000"),
];

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text} is no number")))
}

/// The commands that set the thresholds for this seed.
fn thresholds(seed: u64) -> Vec<Command> {
    let threshold = |&(name, small, usual): &(_, _, _)| {
        Command::setting(&["CONFIG", "SET", name, if seed.is_multiple_of(2) { small } else { usual }])
    };
    THRESHOLDS.iter().map(threshold).collect()
}

/// Creates the round with this seed.
fn round(seed: u64, rows: &[Row]) -> Round {
    let mut random = Random::new(seed);
    let mut settings = thresholds(seed);
    settings.push(Command::setting(&["HELLO", if seed % 4 < 2 { "2" } else { "3" }]));
    // FLUSHALL makes Redis and Valkey save if there are save points.
    settings.push(Command::setting(&["CONFIG", "SET", "save", ""]));
    settings.push(Command::setting(&["FLUSHALL"]));
    Round {
        settings,
        questions: words::keys().flat_map(keys::questions).collect(),
        requests: (0..ROUND).map(|_| commands::random_request(rows, &mut random)).collect(),
    }
}

/// Options of the server. DEBUG is needed to read the stored data.
const OPTIONS: [&str; 6] =
    ["--bootstrap", "yes", "--enable-protected-configs", "yes", "--enable-debug-command", "yes"];

#[test]
fn random_commands_do_what_they_do_in_valkey() {
    let theirs = peer("VALKEY_SERVER");
    let ours = ringmaster(1, &OPTIONS);
    let rows = commands::rows();
    compare(Pair::connect(theirs.port, ours.port), "random", |seed| round(seed, &rows));
}

/// Runs rounds until all are done or too many have failed. `test` is the part of the test's name used to repeat a
/// round.
fn compare(mut pair: Pair, test: &str, round: impl Fn(u64) -> Round) {
    let (first, count) = (number("MODEL_SEED").unwrap_or(BRIEF_SEED), number("MODEL_COMMANDS"));
    let rounds = count.map_or(BRIEF, |count| count as usize).div_ceil(ROUND) as u64;
    let (mut compared, mut failures) = (0, Vec::new());
    for seed in first..first + rounds {
        let round = round(seed);
        compared += round.commands().count();
        if let Some(found) = pair.run(&round) {
            let told = shrink::report(&mut pair, round, found);
            let repeat =
                format!("MODEL_SEED={seed} MODEL_COMMANDS=1 cargo test -p tests --test model {test}");
            failures.push(format!("{told}\nrepeat: {repeat}"));
        }
        if failures.len() >= number("MODEL_FAILURES").unwrap_or(1) as usize {
            break;
        }
    }
    println!("{compared} commands compared");
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
