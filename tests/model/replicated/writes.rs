//! The clients: the commands of the table, with keys on all cores and in several databases, alone and in transactions,
//! scripts and functions.

use std::sync::atomic::Ordering::Relaxed;

use base::Random;
use kit::{Client, Value, ask};

use super::Progress;
use crate::commands::{self, Row};
use crate::{shrink, words};

type Words = Vec<Vec<u8>>;

/// Writes that the table lacks.
const MORE: &[&str] = &[
    "SELECT (0|0|0|1|15)",
    "MOVE key (0|1|15)",
    "COPY key key DB (0|1|15) [REPLACE]",
    "SORT list BY {M}STR* [GET {M}HASH*->A] [GET #] STORE list",
    "XADD stream * A value",
    "XGROUP CREATE stream group 0 MKSTREAM",
    "XREADGROUP GROUP group consumer [COUNT count] STREAMS stream stream (>|0) >",
];

/// Commands that wait for what other clients write.
const BLOCKING: &[&str] = &[
    "BLMOVE list list (LEFT|RIGHT) (LEFT|RIGHT) 0.02",
    "BLPOP (list)+ 0.02",
    "BZPOPMIN (zset)+ 0.02",
    "XREADGROUP GROUP group consumer BLOCK 20 STREAMS stream >",
];

/// Commands that affect whole databases, or the functions.
const RARE: &[&str] = &["SWAPDB 0 1", "SWAPDB 1 15", "SWAPDB 15 0", "FLUSHDB", "FUNCTION DELETE other"];
/// One in this many requests is one of them, and as many load a library.
const RARELY: u64 = 1500;

/// Commands that Redis 7.0 lacks, because they set the expiry of hash fields.
const FIELD_EXPIRY: [&str; 7] =
    ["HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT", "HPERSIST", "HGETEX", "HSETEX"];

/// Errors that a client of the ingress must never see.
const FORBIDDEN: [&str; 5] = ["MOVED", "ASK", "CROSSSLOT", "CLUSTERDOWN", "READONLY"];

/// Number of copies of the table's keys. Few commands meet each key, so a difference lasts until the comparison.
const GROUPS: u64 = 24;
/// Number of requests sent at once.
const BATCH: usize = 20;

/// Runs the commands in `args`, each after the number of its words. It declares no keys.
const EACH: &str = "local i = 1 while i < #args do \
                    redis.pcall(unpack(args, i + 1, i + args[i])) i = i + args[i] + 1 end";

/// What takes the place of `{m}` in keys. A quarter of the groups keep a hash tag, so their requests need one core only.
fn prefix(random: &mut Random) -> String {
    // The first groups are used more often, so that clients meet.
    let bound = 1 + random.below(GROUPS);
    let group = random.below(bound);
    if group % 4 == 1 { format!("{{{group}}}") } else { format!("{group}:") }
}

/// One of the keys that the clients use.
pub fn random_key(random: &mut Random) -> String {
    let key = words::keys().nth(random.below(words::keys().count() as u64) as usize).expect("a key");
    key.replace("{m}", &prefix(random))
}

fn fixed(words: &[&str]) -> Words {
    words.iter().map(|word| word.as_bytes().to_vec()).collect()
}

fn load_library(name: &str, version: u64) -> Words {
    let code = format!(
        "#!lua name={name}\n-- {version}\nredis.register_function('{name}', function(keys, args) {EACH} end)"
    );
    fixed(&["FUNCTION", "LOAD", "REPLACE", &code])
}

pub struct Writes {
    rows: Vec<Row>,
    blocking: Vec<Row>,
    for_redis_7: bool,
}

impl Writes {
    pub fn new(for_redis_7: bool) -> Writes {
        let parse = |texts: &[&str]| texts.iter().map(|text| Row::parse(text, false)).collect::<Vec<_>>();
        let rows = commands::rows_in_time().into_iter().chain(parse(MORE)).collect();
        Writes { rows, blocking: parse(BLOCKING), for_redis_7 }
    }

    /// Whether all replicas do with this command what the master does.
    fn suits_the_replicas(&self, words: &Words) -> bool {
        let has = |word: &str| words.iter().any(|other| other == word.as_bytes());
        if FIELD_EXPIRY.iter().any(|name| words[0] == name.as_bytes()) {
            // Redis refuses a time beyond 2^46 ms. And if it lags, it does not persist a field whose time has passed,
            // even as a replica of Redis.
            let avoided = ["99999999999999", "9223372036854775807", "HPERSIST", "PERSIST"];
            return !self.for_redis_7 && !avoided.into_iter().any(has);
        }
        // A counter that has overflowed cannot be propagated.
        if (has("ENTRIESREAD") || has("ENTRIESADDED")) && has("9223372036854775807") {
            return false;
        }
        // A numeric SORT fails in Redis 7.0 if an earlier command has left ERANGE in `errno`.
        !(self.for_redis_7 && words[0] == b"SORT" && !has("ALPHA"))
    }

    /// A command or a transaction from `rows`, on the keys of one group.
    fn commands(&self, rows: &[Row], random: &mut Random) -> Vec<Words> {
        let prefix = prefix(random);
        let mut commands: Vec<Words> =
            commands::random_request(rows, random).into_iter().map(|command| command.words).collect();
        commands.retain(|words| self.suits_the_replicas(words));
        for word in commands.iter_mut().flatten() {
            if let Some(name) = word.to_ascii_lowercase().strip_prefix(b"{m}") {
                *word = [prefix.as_bytes(), name].concat();
            }
        }
        commands
    }

    /// A few commands for a transaction or a script.
    fn several(&self, random: &mut Random) -> Vec<Words> {
        let commands = (0..2 + random.below(4)).flat_map(|_| self.commands(&self.rows, random));
        commands.filter(|words| words[0] != b"MULTI" && words[0] != b"EXEC").collect()
    }

    fn request(&self, random: &mut Random) -> Vec<Words> {
        let call = |head: &[&str], commands: Vec<Words>| {
            let counted = |words: Words| [vec![words.len().to_string().into_bytes()], words].concat();
            vec![fixed(head).into_iter().chain(commands.into_iter().flat_map(counted)).collect()]
        };
        match random.below(RARELY) {
            0 => vec![fixed(&RARE[random.below(RARE.len() as u64) as usize].split(' ').collect::<Vec<_>>())],
            1 => vec![load_library("other", random.next_u64())],
            2..50 => call(&["EVAL", &format!("local args = ARGV {EACH}"), "0"], self.several(random)),
            50..80 => call(&["FCALL", "each", "0"], self.several(random)),
            80..130 => [vec![fixed(&["MULTI"])], self.several(random), vec![fixed(&["EXEC"])]].concat(),
            _ => self.commands(&self.rows, random),
        }
    }

    /// Sends requests until the round is over.
    pub fn send(&self, mut client: Client, blocks: bool, mut random: Random, progress: &Progress) {
        assert_eq!(client.call(&load_library("each", random.next_u64())).text(), "each");
        while progress.goes_on() {
            let batch: Vec<Words> = match blocks {
                true => self.commands(&self.blocking, &mut random),
                false => (0..BATCH).flat_map(|_| self.request(&mut random)).collect(),
            };
            // A command that was made invalid could block for ever.
            if blocks && !batch[0].iter().any(|word| word == b"0.02" || word == b"20") {
                continue;
            }
            for (words, reply) in batch.iter().zip(ask(&mut client, &batch)) {
                let Value::Error(error) = reply else { continue };
                assert!(
                    !FORBIDDEN.iter().any(|code| error.starts_with(code)),
                    "{}: {error}",
                    shrink::line(words)
                );
            }
            progress.commands.fetch_add(batch.len() as u64, Relaxed);
        }
    }
}
