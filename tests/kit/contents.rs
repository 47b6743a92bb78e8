//! Reads the whole data set of a server with its own commands: types, values and expiries of keys and fields.
//!
//! Two servers can be compared while time passes, because anything that has expired at the end of the comparison is
//! ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::{Client, Value, encode};

/// Number of commands sent before reading their replies.
const BATCH: usize = 500;

/// Fields of XINFO that do not describe the content: the memory layout, and the times at which consumers were last
/// seen, which depend on the server's clock.
const NO_CONTENT: [&[u8]; 4] = [b"radix-tree-keys", b"radix-tree-nodes", b"seen-time", b"active-time"];

/// Reply of HPEXPIRETIME for a field that does not exist.
const NO_FIELD: i64 = -2;

/// The beginnings of the fields that Redis 8.8 has for every stream, and other servers never or only after their use.
const ONLY_IN_REDIS: [&[u8]; 4] = [b"idmp-", b"pids-", b"iids-", b"nacked-"];

type Words = Vec<Vec<u8>>;

/// The content of a key.
#[derive(Debug, Clone, PartialEq)]
pub struct Stored {
    /// Its type.
    pub kind: String,
    /// Its elements, sorted if the type has no order. For a hash, each field with its expiry in unix ms.
    pub elements: Vec<(String, Option<i64>)>,
    /// The expiry of the key, unix ms.
    pub expires_at: Option<i64>,
}

/// All keys of a server, with their content.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Contents(pub BTreeMap<Vec<u8>, Stored>);

/// Unix time in ms.
pub fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock behind 1970").as_millis() as i64
}

/// Sends commands in batches and returns their replies.
pub fn ask(client: &mut Client, commands: &[Words]) -> Vec<Value> {
    let mut replies = Vec::with_capacity(commands.len());
    for batch in commands.chunks(BATCH) {
        client.send(&batch.iter().flat_map(|words| encode(words)).collect::<Vec<u8>>());
        replies.extend(batch.iter().map(|_| client.read().expect("the server answers")));
    }
    replies
}

fn words(words: &[&[u8]]) -> Words {
    words.iter().map(|word| word.to_vec()).collect()
}

fn items(reply: Value) -> Vec<Value> {
    match reply {
        Value::Array(items) | Value::Typed(_, items) => items,
        _ => Vec::new(),
    }
}

fn bytes(reply: &Value) -> Vec<u8> {
    if let Value::Bulk(bytes) = reply { bytes.clone() } else { panic!("no name: {reply}") }
}

/// An expiry from the reply of PEXPIRETIME or a similar command.
fn expiry(reply: &Value) -> Option<i64> {
    match reply {
        Value::Integer(at) if *at >= 0 => Some(*at),
        Value::Integer(_) => None,
        other => panic!("no time: {other}"),
    }
}

impl Contents {
    /// Reads the whole data set of a server.
    pub fn read(client: &mut Client) -> Contents {
        let keys: Vec<Vec<u8>> = items(client.line("KEYS *")).iter().map(bytes).collect();
        let questions = keys.iter().flat_map(|key| [words(&[b"TYPE", key]), words(&[b"PEXPIRETIME", key])]);
        let about = ask(client, &questions.collect::<Vec<_>>());
        let kinds: Vec<String> = about.chunks(2).map(|about| about[0].text()).collect();
        let questions: Vec<Words> = keys.iter().zip(&kinds).map(|(key, kind)| question(key, kind)).collect();
        let values = ask(client, &questions);
        let mut contents = Contents::default();
        let mut hashes = Vec::new();
        for (((key, kind), about), value) in keys.into_iter().zip(kinds).zip(about.chunks(2)).zip(values) {
            // The key has expired since KEYS.
            if kind == "none" {
                continue;
            }
            if kind == "hash" {
                hashes.push((key.clone(), items(value.clone())));
            }
            let stored = Stored { elements: elements(&kind, value), kind, expires_at: expiry(&about[1]) };
            contents.0.insert(key, stored);
        }
        contents.read_fields(client, &hashes);
        contents
    }

    /// Reads the expiries of hash fields.
    fn read_fields(&mut self, client: &mut Client, hashes: &[(Vec<u8>, Vec<Value>)]) {
        let questions = hashes.iter().filter(|(_, pairs)| !pairs.is_empty()).map(|(key, pairs)| {
            let names: Words = pairs.iter().step_by(2).map(bytes).collect();
            let head = words(&[b"HPEXPIRETIME", key, b"FIELDS", names.len().to_string().as_bytes()]);
            [head, names].concat()
        });
        let questions: Vec<Words> = questions.collect();
        for (question, times) in questions.iter().zip(ask(client, &questions)) {
            let hash = self.0.get_mut(&question[1]).expect("it was read");
            let mut times = items(times).into_iter();
            for (_, at) in &mut hash.elements {
                // If a field or the hash has disappeared since it was read, it has expired.
                let gone = Value::Integer(NO_FIELD);
                let time = times.next().unwrap_or(gone.clone());
                *at = if time == gone { Some(0) } else { expiry(&time) };
            }
            hash.elements.sort();
        }
    }

    /// The content that has not expired at `now`, unix ms.
    fn alive_at(&self, now: i64) -> Contents {
        let alive = |at: &Option<i64>| at.is_none_or(|at| at > now);
        let mut contents = self.clone();
        contents.0.retain(|_, stored| {
            stored.elements.retain(|(_, at)| alive(at));
            alive(&stored.expires_at) && !(stored.kind == "hash" && stored.elements.is_empty())
        });
        contents
    }

    /// The first key that differs from `before`, with a description of both values. Must be called immediately after
    /// this content was read.
    pub fn difference(&self, before: &Contents) -> Option<(Vec<u8>, String)> {
        let now = unix_ms();
        let (before, after) = (before.alive_at(now).0, self.alive_at(now).0);
        let keys: BTreeSet<&Vec<u8>> = before.keys().chain(after.keys()).collect();
        let key = keys.into_iter().find(|key| before.get(*key) != after.get(*key))?;
        let show =
            |stored: Option<&Stored>| stored.map_or("nothing".to_owned(), |stored| format!("{stored:?}"));
        Some((key.clone(), format!("  was: {}\n  is:  {}", show(before.get(key)), show(after.get(key)))))
    }
}

/// The command that reads the whole value of a key of this type.
fn question(key: &[u8], kind: &str) -> Words {
    match kind {
        "string" => words(&[b"GET", key]),
        "list" => words(&[b"LRANGE", key, b"0", b"-1"]),
        "set" => words(&[b"SMEMBERS", key]),
        "zset" => words(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]),
        "hash" => words(&[b"HGETALL", key]),
        "stream" => words(&[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]),
        _ => words(&[b"TYPE", key]),
    }
}

fn elements(kind: &str, value: Value) -> Vec<(String, Option<i64>)> {
    let text = |value: &Value| (value.to_string(), None);
    match kind {
        "hash" => items(value).chunks(2).map(|pair| (format!("{}: {}", pair[0], pair[1]), None)).collect(),
        "set" => {
            let mut members: Vec<_> = items(value).iter().map(text).collect();
            members.sort();
            members
        }
        "list" => items(value).iter().map(text).collect(),
        "zset" => {
            items(value).chunks(2).map(|pair| (format!("{}: {}", pair[0], score(&pair[1])), None)).collect()
        }
        _ => vec![text(&content_of(value))],
    }
}

/// A score as text. Listpacks do not distinguish between 0 and -0.
fn score(reply: &Value) -> String {
    let text = reply.text();
    if text == "-0" { "0".to_owned() } else { text }
}

/// Removes the fields of an XINFO reply that do not describe the content.
fn content_of(reply: Value) -> Value {
    let Value::Array(items) = reply else { return reply };
    let mut content = Vec::new();
    let mut items = items.into_iter();
    while let Some(item) = items.next() {
        match item {
            Value::Bulk(name)
                if NO_CONTENT.contains(&&name[..])
                    || ONLY_IN_REDIS.iter().any(|start| name.starts_with(start)) =>
            {
                drop(items.next())
            }
            item => content.push(content_of(item)),
        }
    }
    Value::Array(content)
}
