//! Recorded traffic: the commands that clients sent to a server, with their timing, to be replayed.
//!
//! A recording is the output of MONITOR, as written by `--record` or `redis-cli monitor`, or a plain file with one
//! command per line. It is read into memory once and encoded as it will be sent. Each recorded connection becomes a
//! client of the replay, which keeps the order of its commands (see [`crate::engine`]).

mod line;

use std::collections::{BTreeMap, HashMap};
use std::io::{BufRead, Read};
use std::ops::Range;
use std::path::Path;

use base::key_slot;

use crate::encode::encode_command;
use crate::unicode;
use line::Line;

/// Maximum length of a line, in bytes.
const LINE_MAX: u64 = 1 << 30;
/// Maximum number of different command names.
const NAMES_MAX: usize = 1000;
/// Commands that concern a connection, the server or the cluster. Replaying them would change the replay or the
/// server's state instead of generating load.
const LEFT_OUT: [&str; 34] = [
    "ACL",
    "ASKING",
    "AUTH",
    "BGREWRITEAOF",
    "BGSAVE",
    "CLIENT",
    "CLUSTER",
    "CONFIG",
    "DEBUG",
    "FAILOVER",
    "HELLO",
    "LATENCY",
    "MIGRATE",
    "MODULE",
    "MONITOR",
    "PSUBSCRIBE",
    "PSYNC",
    "PUNSUBSCRIBE",
    "QUIT",
    "READONLY",
    "READWRITE",
    "REPLCONF",
    "REPLICAOF",
    "RESET",
    "SAVE",
    "SHUTDOWN",
    "SLAVEOF",
    "SLOWLOG",
    "SSUBSCRIBE",
    "SUBSCRIBE",
    "SUNSUBSCRIBE",
    "SYNC",
    "UNSUBSCRIBE",
    "WAIT",
];
/// A recorded command.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// Its time, in nanoseconds since the first command.
    pub due_ns: u64,
    /// The client that sent it.
    pub client: u32,
    /// Its name, an index into [`Recording::names`].
    pub name: u16,
    /// Its slot in a cluster.
    pub slot: Option<u16>,
    /// Its position in the encoded data.
    bytes: Range<usize>,
}

/// Recorded traffic.
#[derive(Debug, Default)]
pub struct Recording {
    /// The commands in the order in which they were sent.
    pub commands: Vec<Recorded>,
    /// Names of the commands.
    pub names: Vec<String>,
    /// Number of recorded connections.
    pub clients: usize,
    /// Number of commands that are not replayed, by name.
    pub left_out: BTreeMap<String, u64>,
    /// Whether the file contains times.
    pub is_timed: bool,
    encoded: Vec<u8>,
}

impl Recording {
    /// Reads the file at `path`. `key_position` returns the index of a command's first key, given its name.
    pub fn read(path: &Path, key_position: impl FnMut(&str) -> usize) -> Result<Recording, String> {
        let failed = |e: std::io::Error| format!("recording {}: {e}", path.display());
        let file = unicode::open(path).map_err(failed)?;
        Recording::parse(file, key_position).map_err(|e| format!("recording {}: {e}", path.display()))
    }

    fn parse(
        mut file: impl BufRead,
        mut key_position: impl FnMut(&str) -> usize,
    ) -> Result<Recording, String> {
        let mut reader = Reader::default();
        let (mut text, mut number) = (Vec::new(), 0);
        loop {
            text.clear();
            number += 1;
            let len =
                Read::take(&mut file, LINE_MAX).read_until(b'\n', &mut text).map_err(|e| e.to_string())?;
            if len == 0 {
                break;
            }
            let line = line::parse(text.trim_ascii()).map_err(|e| format!("line {number}: {e}"))?;
            if let Some(line) = line {
                reader.add(line, &mut key_position)?;
            }
        }
        reader.finish()
    }

    /// Changes the speed: 2 is twice as fast. With infinity, each command is sent as soon as the previous one is
    /// answered.
    pub fn at_speed(mut self, speed: f64) -> Recording {
        self.commands.iter_mut().for_each(|command| command.due_ns = (command.due_ns as f64 / speed) as u64);
        self
    }

    /// Changes the times to a constant rate of `rate` commands per second.
    pub fn at_rate(mut self, rate: f64) -> Recording {
        let due = |number: usize| (number as f64 * 1e9 / rate) as u64;
        self.commands.iter_mut().enumerate().for_each(|(number, command)| command.due_ns = due(number));
        self
    }

    /// The encoded request for command `number`.
    pub fn encoded(&self, number: u64) -> &[u8] {
        &self.encoded[self.commands[number as usize].bytes.clone()]
    }

    /// Commands per second. `None` if they have no times.
    pub fn rate(&self) -> Option<f64> {
        Some(self.commands.len() as f64 / self.seconds()).filter(|rate| rate.is_finite())
    }

    /// Time from the first to the last command, in seconds.
    pub fn seconds(&self) -> f64 {
        self.commands.last().map_or(0.0, |last| last.due_ns as f64 / 1e9)
    }
}

#[derive(Default)]
struct Reader {
    recording: Recording,
    clients: HashMap<Vec<u8>, u32>,
    names: HashMap<String, u16>,
    /// The selected database of each client.
    databases: Vec<u32>,
    start_us: Option<u64>,
}

impl Reader {
    fn add(&mut self, line: Line, key_position: &mut impl FnMut(&str) -> usize) -> Result<(), String> {
        let name = String::from_utf8_lossy(&line.words[0]).to_ascii_uppercase();
        if LEFT_OUT.contains(&&name[..]) {
            *self.recording.left_out.entry(name).or_default() += 1;
            return Ok(());
        }
        self.recording.is_timed |= line.at_us.is_some();
        let at_us = line.at_us.unwrap_or_default();
        let due_ns = at_us.saturating_sub(*self.start_us.get_or_insert(at_us)) * 1000;
        let next = self.clients.len() as u32;
        let client = *self.clients.entry(line.client).or_insert(next);
        if client == next {
            self.databases.push(0);
        }
        // If a client was already using another database when the recording began, a SELECT is added.
        if std::mem::replace(&mut self.databases[client as usize], line.database) != line.database
            && name != "SELECT"
        {
            self.push(
                due_ns,
                client,
                "SELECT",
                &[b"SELECT".to_vec(), line.database.to_string().into_bytes()],
                0,
            );
        }
        if name == "SELECT" {
            let to = line.words.get(1).and_then(|word| std::str::from_utf8(word).ok()?.parse().ok());
            self.databases[client as usize] = to.unwrap_or(line.database);
        }
        let position = first_key(&name, &line.words).unwrap_or_else(|| key_position(&name));
        self.push(due_ns, client, &name, &line.words, position);
        Ok(())
    }

    fn push(&mut self, due_ns: u64, client: u32, name: &str, words: &[Vec<u8>], key: usize) {
        let recording = &mut self.recording;
        let name = if self.names.len() < NAMES_MAX || self.names.contains_key(name) { name } else { "other" };
        let next = self.names.len() as u16;
        let name = *self.names.entry(name.into()).or_insert_with_key(|name| {
            recording.names.push(name.clone());
            next
        });
        let start = recording.encoded.len();
        recording.encoded.extend(encode_command(words));
        let slot = words.get(key).filter(|_| key > 0).map(|key| key_slot(key).number());
        let bytes = start..recording.encoded.len();
        recording.commands.push(Recorded { due_ns, client, name, slot, bytes });
    }

    fn finish(mut self) -> Result<Recording, String> {
        let recording = &mut self.recording;
        if recording.commands.is_empty() {
            return Err("no commands to replay".into());
        }
        recording.clients = self.clients.len();
        // Lines from several servers may be out of order. Those of one client are not.
        recording.commands.sort_by_key(|command| command.due_ns);
        // Commands around a transaction go to the node of its keys: MULTI to that of the next key, EXEC or DISCARD to
        // that of the last.
        let is_one_of = |names: &[&str], command: &Recorded| {
            names.iter().any(|name| self.names.get(*name) == Some(&command.name))
        };
        let mut slots: Vec<Option<u16>> = vec![None; recording.clients];
        let mut follow = |command: &mut Recorded, names: &[&str]| {
            let slot = &mut slots[command.client as usize];
            match command.slot {
                None if is_one_of(names, command) => command.slot = *slot,
                None => {}
                found => *slot = found,
            }
        };
        recording.commands.iter_mut().rev().for_each(|command| follow(command, &["MULTI"]));
        recording.commands.iter_mut().for_each(|command| follow(command, &["EXEC", "DISCARD", "UNWATCH"]));
        Ok(self.recording)
    }
}

/// The index of the first key for commands whose description does not contain it. `None` for all others.
fn first_key(name: &str, words: &[Vec<u8>]) -> Option<usize> {
    let after = |word: &str| {
        words.iter().position(|w| w.eq_ignore_ascii_case(word.as_bytes())).map_or(0, |position| position + 1)
    };
    match name {
        "EVAL" | "EVALSHA" | "EVAL_RO" | "EVALSHA_RO" | "FCALL" | "FCALL_RO" => {
            Some(if words.get(2).is_some_and(|count| count != b"0") { 3 } else { 0 })
        }
        "XREAD" | "XREADGROUP" => Some(after("STREAMS")),
        "MEMORY" | "OBJECT" | "XGROUP" | "XINFO" | "BITOP" | "ZDIFF" | "ZINTER" | "ZUNION" | "ZINTERCARD"
        | "SINTERCARD" | "LMPOP" | "ZMPOP" => Some(2),
        "BLMPOP" | "BZMPOP" => Some(3),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Recording {
        Recording::parse(text.as_bytes(), |name| usize::from(name != "PING")).unwrap()
    }

    fn shown(recording: &Recording) -> Vec<String> {
        let one = |(number, command): (usize, &Recorded)| {
            let bytes = String::from_utf8_lossy(recording.encoded(number as u64)).replace("\r\n", " ");
            format!("{} {} {bytes}", command.due_ns / 1000, command.client)
        };
        recording.commands.iter().enumerate().map(one).collect()
    }

    #[test]
    fn monitors_lines_become_commands() {
        let recording = parse(
            "OK\n\
             1700000000.000100 [0 10.0.0.1:5000] \"set\" \"a\" \"x y\"\n\
             1700000000.000200 [2 10.0.0.2:5000] \"get\" \"b\"\n\
             1700000000.000250 [0 lua] \"incr\" \"c\"\n\
             1700000000.000300 [0 10.0.0.1:5000] \"client\" \"setname\" \"me\"\n\
             1700000000.000400 [0 10.0.0.1:5000] \"ping\"\n",
        );
        assert_eq!(
            shown(&recording),
            [
                "0 0 *3 $3 set $1 a $3 x y ",
                "100 1 *2 $6 SELECT $1 2 ",
                "100 1 *2 $3 get $1 b ",
                "300 0 *1 $4 ping "
            ]
        );
        assert_eq!((recording.clients, recording.left_out["CLIENT"]), (2, 1));
        assert!(recording.is_timed && (recording.seconds() - 0.0003).abs() < 1e-9);
    }

    #[test]
    fn a_transaction_stays_with_its_keys() {
        let recording = parse("MULTI\nSET a 1\nGET '{a}2'\nEXEC\nPING\nXREAD COUNT 2 STREAMS b 0\n");
        let [slot, other] = [b"a", b"b"].map(|key| Some(key_slot(key).number()));
        let slots: Vec<_> = recording.commands.iter().map(|command| command.slot).collect();
        assert_eq!(slots, [slot, slot, slot, slot, None, other]);
        assert!(!recording.is_timed);
    }

    #[test]
    fn mistakes_name_the_line() {
        let mistake = |text: &str| Recording::parse(text.as_bytes(), |_| 1).unwrap_err();
        assert!(mistake("GET a\nGET 'b\n").starts_with("line 2: "), "{}", mistake("GET a\nGET 'b\n"));
        assert!(mistake("\n# nothing\n").contains("no commands"));
    }
}
