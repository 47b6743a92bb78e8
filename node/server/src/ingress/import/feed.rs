//! Turns the files of a standalone server into commands: a snapshot, if there is one, then a stream of commands.

use std::mem;

use aof::{Found, Reader};
use rdb::load::{Event, Key, Loader};
use store::types::Limits;
use store::{DbIndex, Entry};

/// The number of commands after which a batch ends, unless they are one transaction.
const BATCH_COMMANDS: usize = 64;

/// The name and the arguments of a command.
pub type Command = Vec<Vec<u8>>;

fn command(words: &[&[u8]]) -> Command {
    words.iter().map(|word| word.to_vec()).collect()
}

/// Bytes in, commands out.
#[derive(Default)]
pub struct Feed {
    /// The selected database.
    pub(super) db: DbIndex,
    snapshot: Option<Loader>,
    /// The database in which the stream goes on behind the snapshot.
    stream_db: Option<Vec<u8>>,
    bytes: Vec<u8>,
    /// `bytes` up to here are read.
    start: usize,
    reader: Reader,
    ready: Vec<Command>,
    /// The commands of a transaction whose EXEC has not come.
    transaction: Vec<Command>,
}

impl Feed {
    /// A feed whose first commands delete all keys and functions.
    pub fn replacing_all() -> Feed {
        Feed { ready: vec![command(&[b"FLUSHALL"]), command(&[b"FUNCTION", b"FLUSH"])], ..Feed::default() }
    }

    /// The next bytes are a snapshot.
    pub fn expect_snapshot(&mut self, loader: Loader) {
        self.snapshot = Some(loader);
    }

    /// Whether a snapshot has begun and not ended.
    pub fn is_in_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Drops an incomplete command or transaction. Returns whether there was one.
    pub fn drop_incomplete(&mut self) -> bool {
        let old = mem::replace(self, Feed { db: self.db, ..Feed::default() });
        old.start < old.bytes.len() || !old.transaction.is_empty()
    }

    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        match &mut self.snapshot {
            Some(loader) => loader.feed(bytes),
            None => {
                self.bytes.drain(..mem::take(&mut self.start));
                self.bytes.extend_from_slice(bytes);
            }
        }
    }

    /// The commands for the next batch; none if more bytes are needed.
    ///
    /// # Errors
    /// What is wrong with the bytes, as part of a sentence.
    pub fn next_commands(&mut self, limits: &Limits) -> Result<Vec<Command>, String> {
        while self.ready.len() < BATCH_COMMANDS && self.read_one(limits)? {}
        Ok(mem::take(&mut self.ready))
    }

    fn read_one(&mut self, limits: &Limits) -> Result<bool, String> {
        let Some(loader) = &mut self.snapshot else { return self.read_command() };
        let Some(event) = loader.next(limits).map_err(|e| e.to_string())? else { return Ok(false) };
        match event {
            Event::Database(number) => self.ready.push(command(&[b"SELECT", number.to_string().as_bytes()])),
            Event::Function(code) => self.ready.push(command(&[b"FUNCTION", b"LOAD", &code])),
            Event::Key(key) => self.ready.extend(restore(key)),
            Event::Aux(name, value) if name == rdb::indexes::FIELD.as_bytes() => {
                self.ready.push(rdb::indexes::decode(&value)?)
            }
            Event::Indexes(found) => {
                found.skipped.iter().for_each(|what| runtime::log::warning!("{what}"));
                self.ready.extend(found.commands);
            }
            Event::Aux(name, db) if name == b"repl-stream-db" => self.stream_db = Some(db),
            Event::End => {
                (self.bytes, self.start) = (loader.rest().to_vec(), 0);
                self.snapshot = None;
                self.ready.push(command(&[b"SELECT", self.stream_db.as_deref().unwrap_or(b"0")]));
            }
            _ => {}
        }
        Ok(true)
    }

    fn read_command(&mut self) -> Result<bool, String> {
        let (rest, queue) = (&self.bytes[self.start..], &mut self.transaction);
        let len = match self.reader.peek(rest).map_err(|_| "it has bytes that are no command")? {
            Found::Incomplete => return Ok(false),
            Found::Annotation(len) => len,
            Found::Command(len) => {
                queue.push(self.reader.words(rest).map(<[u8]>::to_vec).collect());
                len
            }
        };
        self.reader.next();
        self.start += len;
        let is = |words: Option<&Command>, name: &[u8]| {
            words.is_some_and(|words| words[0].eq_ignore_ascii_case(name))
        };
        if !is(queue.first(), b"multi") || is(queue.last(), b"exec") {
            self.ready.append(queue);
        }
        Ok(true)
    }
}

/// The command that makes a key of a snapshot; none for an empty key.
fn restore(Key { key, value, expire_ms, idle_s, frequency }: Key) -> Option<Command> {
    let payload = rdb::dump::dump(Entry::new(&key, value?, None).view(), false);
    let at_ms = expire_ms.map_or(0, |at_ms| at_ms.max(1)).to_string();
    let mut words = vec![b"RESTORE".to_vec(), key, at_ms.into(), payload, b"ABSTTL".to_vec()];
    if let Some((option, number)) =
        frequency.map(|count| ("FREQ", u64::from(count))).or(idle_s.map(|seconds| ("IDLETIME", seconds)))
    {
        words.extend([option.into(), number.to_string().into()]);
    }
    Some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(lines: &[&str]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines {
            resp::write_command(&mut bytes, Vec::from_iter(line.split(' ')).iter());
        }
        bytes
    }

    fn next_names(feed: &mut Feed) -> Vec<String> {
        let commands = feed.next_commands(&Limits::default()).unwrap();
        commands.iter().map(|words| String::from_utf8_lossy(&words[0]).into_owned()).collect()
    }

    #[test]
    fn a_transaction_is_given_out_whole() {
        let (mut feed, first, open) = (Feed::default(), stream(&["SET a 1"]), stream(&["MULTI", "INCR a"]));
        feed.push(&[&first[..], &open].concat());
        assert_eq!(next_names(&mut feed), ["SET"]);
        feed.push(&stream(&["EXEC"]));
        assert_eq!(next_names(&mut feed), ["MULTI", "INCR", "EXEC"]);
        assert!(!feed.drop_incomplete());
    }

    #[test]
    fn the_end_of_a_file_drops_the_open_transaction() {
        let mut feed = Feed::default();
        feed.push(&stream(&["MULTI", "INCR a"]));
        assert!(next_names(&mut feed).is_empty());
        assert!(feed.drop_incomplete());
        feed.push(&stream(&["DEL a"]));
        assert_eq!(next_names(&mut feed), ["DEL"]);
    }
}
