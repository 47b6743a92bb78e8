//! Conformance tests: runs transcripts of commands on a live Valkey and on Ringmaster, with one core and with three,
//! and compares the replies.
//!
//! A transcript is a text file with one command per line, in the syntax of inline commands. A line can begin with
//! - `#`: a comment;
//! - `~`: compare only the type of the reply (times, random members, memory);
//! - `=`: compare the elements of the reply in any order.
//!
//! Every transcript runs in RESP2 and in RESP3, each time on an empty data set and with a new connection. With several
//! cores, the client follows MOVED like a cluster client.

#[macro_use]
extern crate skippable;

mod coverage;
mod page;
mod recorded;

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use kit::{Client, Process, Value, peer, ringmaster};

/// Marks at the start of a line that change how its reply is compared.
const MARKS: [char; 2] = ['~', '='];

/// A client that follows redirections.
struct ClusterClient {
    clients: HashMap<u16, Client>,
    port: u16,
    proto: &'static str,
}

impl ClusterClient {
    fn new(port: u16, proto: &'static str) -> ClusterClient {
        ClusterClient { clients: HashMap::new(), port, proto }
    }

    fn at(&mut self, port: u16) -> &mut Client {
        let proto = self.proto;
        self.clients.entry(port).or_insert_with(|| {
            let mut client = Client::connect(port);
            client.call(&["HELLO", proto]);
            client
        })
    }

    /// Runs a command on the node that has its keys. After a redirection the client stays with the new node, as MULTI
    /// requires.
    fn call(&mut self, words: &[Vec<u8>]) -> Value {
        let port = self.port;
        let reply = self.at(port).call(words);
        let Value::Error(text) = &reply else { return reply };
        let Some(target) = text.strip_prefix("MOVED ").and_then(|rest| rest.rsplit(':').next()) else {
            return reply;
        };
        self.port = target.parse().expect("MOVED names a port");
        let port = self.port;
        self.at(port).call(words)
    }
}

/// Splits a line into words, with quotes as in inline commands.
fn words(line: &str) -> Vec<Vec<u8>> {
    let (mut words, mut rest) = (Vec::new(), line.trim());
    while !rest.is_empty() {
        let (word, after) = match rest.strip_prefix('"') {
            Some(quoted) => {
                let end = quoted.find('"').expect("quotes pair");
                (unescape(&quoted[..end]), &quoted[end + 1..])
            }
            None => {
                let end = rest.find(' ').unwrap_or(rest.len());
                (rest.as_bytes()[..end].to_vec(), &rest[end..])
            }
        };
        words.push(word);
        rest = after.trim_start();
    }
    words
}

/// Decodes `\xHH` and `\n` in a quoted word.
fn unescape(text: &str) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, tail @ ..] = rest {
        match rest {
            [b'\\', b'x', high, low, after @ ..] => {
                let digit = |b: &u8| (*b as char).to_digit(16).expect("a hex digit") as u8;
                out.push(digit(high) << 4 | digit(low));
                rest = after;
            }
            [b'\\', b'n', after @ ..] => {
                out.push(b'\n');
                rest = after;
            }
            _ => {
                out.push(*first);
                rest = tail;
            }
        }
    }
    out
}

/// Reduces a reply to the part that has to be compared, depending on the line's mark.
fn reduce(mark: char, reply: Value) -> Value {
    match (mark, reply) {
        ('~', reply) => Value::Simple(kind(&reply).to_owned()),
        ('=', Value::Array(mut items)) => {
            items.sort_by_key(|item| item.to_string());
            Value::Array(items)
        }
        ('=', Value::Typed('%', items)) => {
            let mut pairs: Vec<Value> = items.chunks(2).map(|pair| Value::Array(pair.to_vec())).collect();
            pairs.sort_by_key(|pair| pair.to_string());
            Value::Typed('%', pairs)
        }
        ('=', Value::Typed(kind, mut items)) => {
            items.sort_by_key(|item| item.to_string());
            Value::Typed(kind, items)
        }
        (_, reply) => reply,
    }
}

/// No subcommands are an empty set in Valkey 9.1.0, and an empty array in 9.1.2.
fn without_empty_sets(reply: Value) -> Value {
    match reply {
        Value::Typed('~', items) if items.is_empty() => Value::Array(items),
        Value::Array(items) => Value::Array(items.into_iter().map(without_empty_sets).collect()),
        other => other,
    }
}

fn kind(value: &Value) -> &'static str {
    match value {
        Value::Simple(_) => "simple",
        Value::Error(_) => "error",
        Value::Integer(_) => "integer",
        Value::Bulk(_) => "bulk",
        Value::Null => "null",
        Value::Array(_) => "array",
        Value::Typed(..) => "typed",
        Value::Scalar(..) => "scalar",
    }
}

/// The commands of a transcript.
fn commands(transcript: &str) -> impl Iterator<Item = &str> {
    transcript.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
}

/// The names and texts of all transcripts in `folder`, sorted.
fn transcripts(folder: &str) -> Vec<(String, String)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("conformance").join(folder);
    let files =
        fs::read_dir(folder).expect("transcripts").map(|file| file.expect("a readable folder").path());
    let mut found: Vec<_> = files
        .map(|file| {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            (name, fs::read_to_string(&file).expect("a text file"))
        })
        .collect();
    found.sort();
    assert!(!found.is_empty());
    found
}

/// Runs a transcript. Returns each line with its reduced reply.
fn replay(transcript: &str, port: u16, proto: &'static str, cores: u16) -> Vec<(String, Value)> {
    for core in 0..cores {
        Client::connect(port + core).call(&["FLUSHALL"]);
    }
    let mut client = ClusterClient::new(port, proto);
    commands(transcript)
        .map(|line| {
            let mark = line.chars().next().filter(|c| MARKS.contains(c));
            let command = line.trim_start_matches(MARKS);
            let reply = reduce(mark.unwrap_or(' '), client.call(&words(command)));
            (
                line.to_owned(),
                if command.starts_with("COMMAND INFO") { without_empty_sets(reply) } else { reply },
            )
        })
        .collect()
}

/// Runs all transcripts on both servers and returns the differences, line by line.
fn differences(theirs: &Process, ours: &Process, cores: u16) -> Vec<String> {
    let (mut found, mut compared) = (Vec::new(), 0);
    for (name, transcript) in transcripts("transcripts") {
        for proto in ["2", "3"] {
            let expected = replay(&transcript, theirs.port, proto, 1);
            let given = replay(&transcript, ours.port, proto, cores);
            compared += given.len();
            for ((line, expected), (_, given)) in expected.into_iter().zip(given) {
                if expected != given {
                    found.push(format!(
                        "{name} (RESP{proto}): {line}\n  valkey: {expected}\n  ours:   {given}"
                    ));
                }
            }
        }
    }
    println!("{compared} replies compared on {cores} core(s)");
    found
}

fn conforms(cores: u16) {
    let theirs = peer("VALKEY_SERVER");
    let ours = ringmaster(cores, &["--bootstrap", "yes", "--enable-debug-command", "yes"]);
    let found = differences(&theirs, &ours, cores);
    assert!(found.is_empty(), "{} replies differ:\n{}", found.len(), found.join("\n"));
}

#[test]
fn one_core_answers_as_valkey() {
    conforms(1);
}

#[test]
fn three_cores_answer_as_valkey() {
    conforms(3);
}
