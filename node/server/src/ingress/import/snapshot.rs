//! Turns the snapshot of a standalone server into a stream of commands.

use rdb::load::{Event, Key, Loader};
use store::Entry;
use store::types::Limits;

use crate::core::Core;

/// The number of bytes of commands after which a batch ends.
const BATCH_BYTES: usize = 256 * 1024;

/// The name and the arguments of a command.
type Command = Vec<Vec<u8>>;

/// Bytes in, commands out.
pub(super) struct Snapshot {
    loader: Loader,
    /// The database in which the stream goes on behind it.
    stream_db: Vec<u8>,
    is_complete: bool,
}

impl Snapshot {
    /// It is checked as the configuration says.
    pub(super) fn new(core: &Core) -> Snapshot {
        let versions = core.data.settings().restore_checks.versions;
        let loader = Loader::new(core.env.config().persistence.rdbchecksum, versions);
        Snapshot { loader, stream_db: "0".into(), is_complete: false }
    }

    /// Adds the next bytes.
    pub(super) fn feed(&mut self, bytes: &[u8]) {
        self.loader.feed(bytes);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The bytes that follow it, once it is complete.
    pub(super) fn rest(&self) -> &[u8] {
        self.loader.rest()
    }

    /// The next batch; `None` if more bytes are needed.
    ///
    /// # Errors
    /// What is wrong with the bytes, as part of a sentence.
    pub(super) fn next_commands(&mut self, limits: &Limits) -> Result<Option<Vec<u8>>, String> {
        let mut bytes = Vec::new();
        while !self.is_complete
            && bytes.len() < BATCH_BYTES
            && let Some(event) = self.loader.next(limits).map_err(|e| e.to_string())?
        {
            let mut write = |words: Command| resp::write_command(&mut bytes, words.iter());
            match event {
                Event::Database(number) => write(vec!["SELECT".into(), number.to_string().into()]),
                Event::Function(code) => write(vec!["FUNCTION".into(), "LOAD".into(), code]),
                Event::Key(key) => restore(key).into_iter().for_each(write),
                Event::Aux(name, value) if name == rdb::indexes::FIELD.as_bytes() => {
                    write(rdb::indexes::decode(&value)?)
                }
                Event::Indexes(found) => {
                    found.skipped.iter().for_each(|what| runtime::log::warning!("{what}"));
                    found.commands.into_iter().for_each(write);
                }
                Event::Aux(name, db) if name == b"repl-stream-db" => self.stream_db = db,
                Event::End => {
                    write(vec!["SELECT".into(), self.stream_db.clone()]);
                    self.is_complete = true;
                }
                _ => {}
            }
        }
        Ok(Some(bytes).filter(|bytes| !bytes.is_empty()))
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
