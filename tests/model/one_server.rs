//! The ingress beside a standalone Valkey: keys over all slots and several databases, in commands, transactions and
//! scripts. After each round the cores load their append-only files again, which checks what they propagate.

use std::collections::BTreeSet;

use base::Random;
use kit::{Client, Value, free_ports, ringmaster, standalone_peer, wait_until};

use crate::commands::{Command, Row};
use crate::compare::Compare::{Encoding, EncodingAfterScripts, Exact};
use crate::pair::{Pair, Round};
use crate::{OPTIONS, commands, compare, round};

/// What only a standalone server has. `{M}` stands for the beginning of the keys.
const ROWS: &[&str] = &[
    "SELECT (0|0|0|1|15|16)",
    "MOVE key (0|1|15|16)",
    "COPY key key DB (0|1|15) [REPLACE]",
    "SWAPDB (0|1|15) (1|15|16)",
    "KEYS * : o",
    "SCAN 0 COUNT 1000 : o",
    "MSETEX 2 string value string value [NX|XX] [EX sec]",
    "SORT list BY {M}STR* [GET {M}HASH*->A] [GET #] [STORE list] : d",
    "XREADGROUP GROUP group consumer [COUNT count] STREAMS stream stream (>|0) >",
];

/// The databases that the rows use.
const DATABASES: [&str; 3] = ["0", "1", "15"];

/// One in this many commands is called by a script, which does not declare its keys.
const IN_SCRIPT: u64 = 8;

/// It returns numbers as text, because what Valkey makes of 2^63 depends on the CPU.
const SCRIPT: &str = "local function text(r) if type(r) == 'table' then for i, v in ipairs(r) do r[i] = text(v) end end \
                      return type(r) == 'number' and tostring(r) or r end return text(redis.pcall(unpack(ARGV)))";

fn spread_round(seed: u64, rows: &[Row]) -> Round {
    let (mut round, mut random) = (round(seed, rows), Random::new(!seed));
    round.settings.push(Command::setting(&["SELECT", "0"]));
    for request in round.requests.iter_mut().filter(|_| random.below(IN_SCRIPT) == 0) {
        let place = usize::from(request.len() > 2);
        let is_exact = request.iter().all(|command| command.compare.iter().all(|how| *how == Exact));
        if is_exact && request[place].words[0] != b"XREAD" && request[place].words[0] != b"XREADGROUP" {
            let script = ["EVAL", SCRIPT, "0"];
            request[place].words.splice(..0, script.map(Vec::from));
        }
    }
    round.requests[random.below(crate::ROUND as u64) as usize].push(Command::fixed(&["FLUSHDB"], Exact));
    let in_database = |db| [vec![Command::fixed(&["SELECT", db], Exact)], round.questions.clone()].concat();
    round.questions = DATABASES.into_iter().flat_map(in_database).collect();

    for command in round.requests.iter_mut().flatten().chain(&mut round.questions) {
        command
            .compare
            .iter_mut()
            .filter(|how| **how == Encoding)
            .for_each(|how| *how = EncodingAfterScripts);
        for word in &mut command.words {
            if let Some(name) = word.to_ascii_lowercase().strip_prefix(b"{m}") {
                *word = [format!("{seed}:").as_bytes(), name].concat();
            }
        }
    }
    round
}

fn compare_on(cores: u16, has_log: bool, test: &str) {
    let (theirs, port) = (standalone_peer("VALKEY_SERVER", &[]), free_ports(1));
    let _ours = ringmaster(
        cores,
        &[
            &OPTIONS[..],
            &["--appendonly", if has_log { "yes" } else { "no" }, "--ingress-port", &port.to_string()],
        ]
        .concat(),
    );
    let rows: Vec<Row> =
        commands::rows().into_iter().chain(ROWS.iter().map(|text| Row::parse(text, false))).collect();
    compare(Pair::connect(theirs.port, port), test, |seed| {
        if has_log {
            check_log(port, seed);
        }
        spread_round(seed, &rows)
    });
}

/// Each key with its database and the digest of its value.
fn digests(client: &mut Client) -> BTreeSet<String> {
    // Loading a small sorted set makes 0 of a score of -0, as in Redis. So both sides of a comparison are loaded.
    assert_eq!(client.line("DEBUG RELOAD").text(), "OK");
    let mut all = BTreeSet::new();
    for db in DATABASES {
        client.call(&["SELECT", db]);
        let Value::Array(keys) = client.line("KEYS *") else { panic!("KEYS gives an array") };
        all.extend(
            keys.iter()
                .map(|key| format!("{db} {key} {}", client.call(&["DEBUG", "DIGEST-VALUE", &key.text()]))),
        );
    }
    all
}

/// Checks that the append-only files give the data of the round before `seed`, and begins new ones.
fn check_log(port: u16, seed: u64) {
    let mut client = Client::connect(port);
    let before = digests(&mut client);
    assert_eq!(client.line("DEBUG LOADAOF").text(), "OK");
    let differing = &before ^ &digests(&mut client);
    assert!(differing.is_empty(), "the files after the round before seed {seed}: {differing:?}");
    client.line("BGREWRITEAOF");
    wait_until("the files are rewritten", || {
        client.line("INFO persistence").text().contains("aof_rewrite_in_progress:0")
    });
}

#[test]
fn on_one_core() {
    compare_on(1, true, "on_one_core");
}

#[test]
fn on_two_cores() {
    compare_on(2, true, "on_two_cores");
}

#[test]
fn on_three_cores() {
    compare_on(3, true, "on_three_cores");
}

/// Only then do transactions write on several cores without the lock.
#[test]
fn without_a_log() {
    compare_on(4, false, "without_a_log");
}
