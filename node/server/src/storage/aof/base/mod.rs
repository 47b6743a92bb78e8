//! A base file written as commands that recreate the keys (`aof-use-rdb-preamble no`).
//!
//! Each type of value writes its own commands; see `store::serialize::rewrite`.

#[cfg(test)]
mod tests;

use ::aof::{CHECKSUM_FOLLOWS, Checksum, write_timestamp};
use bytes::Bytes;
use rdb::{Format, Writer};
use recovery::dumps::BASE_CORE_MARK;
use store::serialize::rewrite::{CommandBuilder, Rewriter};
use store::{DbIndex, EntryRef};

/// The snapshot format for a base file of commands.
pub struct CommandFormat {
    /// The source code of each function library.
    pub functions: Vec<Bytes>,
    /// The commands that define the search indexes.
    pub indexes: Vec<::search::Command>,
    /// The time to write as an annotation, Unix time in seconds; `None` without `aof-timestamp-enabled`.
    pub timestamp_s: Option<u64>,
    /// The core that writes it, if there are several.
    pub core: Option<u16>,
}

impl Format for CommandFormat {
    type Progress = Rewriter;
    type Checksum = Checksum;

    fn begin(&mut self, _keys: u64, _expires: u64, out: &mut Writer) {
        if let Some(now_s) = self.timestamp_s {
            let mut note = Vec::new();
            write_timestamp(&mut note, now_s);
            out.raw(&note);
        }
        out.raw(CHECKSUM_FOLLOWS);
        self.core.into_iter().for_each(|core| out.raw(format!("{BASE_CORE_MARK}{core}\r\n").as_bytes()));
        for code in &self.functions {
            CommandBuilder::of("FUNCTION").text("LOAD").bytes(code).write(out);
        }
        self.select(0, out);
        for words in &self.indexes {
            let mut command = Vec::new();
            resp::write_command(&mut command, words.iter());
            out.raw(&command);
        }
    }

    fn select(&self, db: DbIndex, out: &mut Writer) {
        CommandBuilder::of("SELECT").number(u64::from(db)).write(out);
    }

    fn record(&self, entry: EntryRef<'_>, progress: &mut Rewriter, limit: usize, out: &mut Writer) -> bool {
        progress.step(entry, limit, out)
    }

    fn end(&mut self, _out: &mut Writer) {}

    fn add_to(&self, checksum: &mut Checksum, bytes: &[u8]) {
        checksum.add(bytes);
    }

    fn seal(&self, checksum: &Checksum, out: &mut Vec<u8>) {
        checksum.write(|piece| out.extend(piece));
    }
}
