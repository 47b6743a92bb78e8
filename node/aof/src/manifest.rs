//! The manifest: the list of the log's files, in order.
//!
//! ```text
//! file appendonly.aof.2.base.rdb seq 2 type b      the snapshot; at most one, and first
//! file appendonly.aof.1.incr.aof seq 1 type h      history: no longer needed, to be deleted
//! file appendonly.aof.2.incr.aof seq 2 type i      commands since; the last one grows
//! ```
//!
//! A rewrite writes a new manifest to a temporary file and renames it, so the manifest always lists the files of
//! exactly one state. Sequence numbers only increase and file names are never reused, so a file left over from a crash
//! cannot be mistaken for another one.
//!
//! Source: the manifest format and error texts of Redis 7.0.

use std::fmt;

use resp::{split_line, word};

/// The longest line in bytes, including the line feed.
const LINE_MAX: usize = 1024;

/// The type of a file in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A snapshot, in RDB format or as commands.
    Base,
    /// A file that is no longer needed and will be deleted.
    History,
    /// The commands since the snapshot.
    Incremental,
}

/// The format of a base file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Commands.
    Commands,
    /// RDB (`aof-use-rdb-preamble`).
    Rdb,
}

/// An entry of the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The file name, without a directory.
    pub name: String,
    /// The sequence number among the files of its type.
    pub seq: u64,
    /// The type of the file.
    pub kind: Kind,
}

/// The files of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    base: Option<Entry>,
    history: Vec<Entry>,
    incremental: Vec<Entry>,
    /// The last sequence numbers used for a base file and for an incremental file.
    base_seq: u64,
    incremental_seq: u64,
}

/// Why a manifest is invalid. `Display` gives Redis's text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManifestError {
    /// The number of the invalid line, from 1, and its text, if the error concerns a single line.
    pub line: Option<(usize, String)>,
    /// The reason.
    pub reason: &'static str,
}

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason)
    }
}

impl std::error::Error for ManifestError {}

const INVALID: &str = "Invalid AOF manifest file format";

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// The manifest is invalid.
    pub fn parse(text: &[u8]) -> Result<Manifest, ManifestError> {
        let mut manifest = Manifest::default();
        if text.is_empty() {
            return Err(ManifestError { line: None, reason: "Found an empty AOF manifest" });
        }
        for (i, line) in text.split_inclusive(|b| *b == b'\n').enumerate() {
            if line.starts_with(b"#") {
                continue;
            }
            if line.len() > LINE_MAX || !line.ends_with(b"\n") {
                let reason = "The AOF manifest file contains too long line";
                return Err(ManifestError { line: None, reason });
            }
            let line = line.trim_ascii();
            let entry = parse_line(line).and_then(|entry| manifest.add(entry));
            entry.map_err(|reason| ManifestError {
                line: Some((i + 1, String::from_utf8_lossy(line).into_owned())),
                reason,
            })?;
        }
        // No new file may get the name of a listed one, even if that is history or its `seq` is wrong.
        manifest.base_seq = manifest.base_seq.max(manifest.greatest_in_names("base"));
        manifest.incremental_seq = manifest.incremental_seq.max(manifest.greatest_in_names("incr"));
        // Earlier versions have used such a name again.
        let live = Vec::from_iter(manifest.files().map(|entry| entry.name.clone()));
        manifest.history.retain(|entry| !live.contains(&entry.name));
        Ok(manifest)
    }

    /// The greatest number in a name such as `prefix.7.infix.aof`.
    fn greatest_in_names(&self, infix: &str) -> u64 {
        let number = |entry: &Entry| {
            let mut parts = entry.name.rsplit('.');
            parts.nth(1).filter(|part| *part == infix).and(parts.next()).and_then(parse_seq)
        };
        self.files().chain(&self.history).filter_map(number).max().unwrap_or(0)
    }

    /// An incremental file that is history without its base file. A rewrite retires both at once, and `h` differs from `i` in
    /// one bit.
    pub fn retired_alone(&self) -> Option<&Entry> {
        self.history.first().filter(|entry| self.history.len() == 1 && entry.name.ends_with(".incr.aof"))
    }

    fn add(&mut self, entry: Entry) -> Result<(), &'static str> {
        match entry.kind {
            Kind::Base if self.base.is_some() => return Err("Found duplicate base file information"),
            Kind::Base => {
                self.base_seq = entry.seq;
                self.base = Some(entry);
            }
            Kind::History => self.history.push(entry),
            Kind::Incremental if self.files().any(|file| file.name == entry.name) => {
                return Err("Found duplicate file name");
            }
            Kind::Incremental if entry.seq <= self.incremental_seq => {
                return Err("Found a non-monotonic sequence number");
            }
            Kind::Incremental => {
                self.incremental_seq = entry.seq;
                self.incremental.push(entry);
            }
        }
        Ok(())
    }

    /// The text of the manifest file.
    pub fn to_text(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for entry in self.base.iter().chain(&self.history).chain(&self.incremental) {
            let kind = match entry.kind {
                Kind::Base => 'b',
                Kind::History => 'h',
                Kind::Incremental => 'i',
            };
            text.extend_from_slice(b"file ");
            text.extend_from_slice(&word(entry.name.as_bytes()));
            text.extend_from_slice(format!(" seq {} type {kind}\n", entry.seq).as_bytes());
        }
        text
    }

    /// The base file.
    pub fn base(&self) -> Option<&Entry> {
        self.base.as_ref()
    }

    /// The incremental files, oldest first. The last one is still being written.
    pub fn incremental(&self) -> &[Entry] {
        &self.incremental
    }

    /// The files to delete.
    pub fn history(&self) -> &[Entry] {
        &self.history
    }

    /// The files to load, in order.
    pub fn files(&self) -> impl Iterator<Item = &Entry> {
        self.base.iter().chain(&self.incremental)
    }

    /// Whether there are no files to load.
    pub fn is_empty(&self) -> bool {
        self.base.is_none() && self.incremental.is_empty()
    }

    /// Uses the single AOF of a Redis version before 7 as the base file.
    pub fn import_old_file(&mut self, name: &str) {
        self.base = Some(Entry { name: name.to_owned(), seq: 1, kind: Kind::Base });
        self.base_seq = 1;
    }

    /// Adds a new incremental file with the name prefix `prefix`, and returns its name.
    pub fn begin_incremental(&mut self, prefix: &str) -> &str {
        self.incremental_seq += 1;
        let (seq, kind) = (self.incremental_seq, Kind::Incremental);
        self.incremental.push(Entry { name: format!("{prefix}.{seq}.incr.aof"), seq, kind });
        &self.incremental[self.incremental.len() - 1].name
    }

    /// Adds a new base file and returns its name. The previous base file becomes history.
    pub fn begin_base(&mut self, prefix: &str, format: Format) -> &str {
        self.retire_base();
        self.base_seq += 1;
        let suffix = match format {
            Format::Commands => "aof",
            Format::Rdb => "rdb",
        };
        let (seq, kind) = (self.base_seq, Kind::Base);
        &self.base.insert(Entry { name: format!("{prefix}.{seq}.base.{suffix}"), seq, kind }).name
    }

    fn retire_base(&mut self) {
        if let Some(old) = self.base.take() {
            self.history.insert(0, Entry { kind: Kind::History, ..old });
        }
    }

    /// Marks all files as history.
    pub fn retire_all(&mut self) {
        self.retire_base();
        self.retire_incremental(0);
    }

    /// Marks all incremental files as history, except the newest `kept`.
    pub fn retire_incremental(&mut self, kept: usize) {
        let end = self.incremental.len().saturating_sub(kept);
        for entry in self.incremental.drain(..end) {
            self.history.insert(0, Entry { kind: Kind::History, ..entry });
        }
    }

    /// Removes the history entries after their files were deleted.
    pub fn clear_history(&mut self) {
        self.history.clear();
    }
}

fn parse_seq(text: &str) -> Option<u64> {
    text.parse().ok().filter(|seq| (1..i64::MAX as u64).contains(seq))
}

/// Parses a line. Unknown keys are skipped, because newer versions may write them.
fn parse_line(line: &[u8]) -> Result<Entry, &'static str> {
    let words = split_line(line).ok_or(INVALID)?;
    if words.len() < 6 || words.len() % 2 != 0 {
        return Err(INVALID);
    }
    let (mut name, mut seq, mut kind) = (None, None, None);
    for pair in words.as_chunks::<2>().0 {
        let value = std::str::from_utf8(&pair[1]).map_err(|_| INVALID)?;
        match pair[0].to_ascii_lowercase().as_slice() {
            b"file" if value.contains('/') => return Err("File can't be a path, just a filename"),
            b"file" if matches!(value, "." | "..") => return Err("File can't be a path, just a filename"),
            b"file" => name = Some(value.to_owned()),
            b"seq" => seq = parse_seq(value),
            b"type" => kind = value.chars().next(),
            _ => {}
        }
    }
    let (Some(name), Some(seq), Some(kind)) = (name.filter(|name| !name.is_empty()), seq, kind) else {
        return Err(INVALID);
    };
    let kind = match kind {
        'b' => Kind::Base,
        'h' => Kind::History,
        'i' => Kind::Incremental,
        _ => return Err("Unknown AOF file type"),
    };
    Ok(Entry { name, seq, kind })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(text: &str) -> &'static str {
        Manifest::parse(text.as_bytes()).unwrap_err().reason
    }

    #[test]
    fn a_log_through_its_life() {
        let mut manifest = Manifest::default();
        assert!(manifest.is_empty());
        manifest.begin_base("a.aof", Format::Rdb);
        manifest.begin_incremental("a.aof");
        let born = "file a.aof.1.base.rdb seq 1 type b\nfile a.aof.1.incr.aof seq 1 type i\n";
        assert_eq!(manifest.to_text(), born.as_bytes());
        manifest.begin_incremental("a.aof");
        manifest.begin_base("a.aof", Format::Commands);
        manifest.retire_incremental(1);
        let rewritten = "file a.aof.2.base.aof seq 2 type b\n\
            file a.aof.1.incr.aof seq 1 type h\n\
            file a.aof.1.base.rdb seq 1 type h\n\
            file a.aof.2.incr.aof seq 2 type i\n";
        assert_eq!(String::from_utf8(manifest.to_text()).unwrap(), rewritten);
        let mut again = Manifest::parse(rewritten.as_bytes()).unwrap();
        assert_eq!(again, manifest);
        again.clear_history();
        assert_eq!(again.begin_incremental("a.aof"), "a.aof.3.incr.aof");
        assert_eq!(again.files().map(|f| f.seq).collect::<Vec<_>>(), [2, 2, 3]);
    }

    #[test]
    fn no_file_is_both_history_and_in_use() {
        let old = "file a.1.incr.aof seq 1 type h\n";
        assert_eq!(Manifest::parse(old.as_bytes()).unwrap().begin_incremental("a"), "a.2.incr.aof");
        let both = Manifest::parse(format!("{old}file a.1.incr.aof seq 1 type i\n").as_bytes()).unwrap();
        assert_eq!((both.history().len(), both.incremental().len()), (0, 1));
    }

    #[test]
    fn a_wrong_number_does_not_lead_to_the_name_of_a_file_in_use() {
        let text = b"file a.3.base.rdb seq 2 type b\nfile a.5.incr.aof seq 4 type i\n";
        let mut manifest = Manifest::parse(text).unwrap();
        assert_eq!(manifest.begin_incremental("a"), "a.6.incr.aof");
        assert_eq!(manifest.begin_base("a", Format::Rdb), "a.4.base.rdb");
    }

    #[test]
    fn lines_as_others_may_write_them() {
        let text = "# a note\n\tFILE \"a b.aof\" seq 7 type base later thing\r\n";
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        let entry = Entry { name: "a b.aof".to_owned(), seq: 7, kind: Kind::Base };
        assert_eq!(manifest.base(), Some(&entry));
        assert_eq!(manifest.to_text(), b"file \"a b.aof\" seq 7 type b\n");
        for name in ["\u{e9}\"", "it's", "#1 \n"] {
            let mut foreign = Manifest::default();
            foreign.import_old_file(name);
            assert_eq!(Manifest::parse(&foreign.to_text()), Ok(foreign));
        }
    }

    #[test]
    fn what_is_wrong_and_where() {
        assert_eq!(reason(""), "Found an empty AOF manifest");
        for bad in [
            "\n",
            "file a seq 1\n",
            "file a seq 1 type i more\n",
            "filx a seq 1 type i\n",
            "file a seq 0 type i\n",
            "file a seq -1 type i\n",
            "file a seq 1 type \"\"\n",
            "file \"\" seq 1 type i\n",
            "file \"a seq 1 type i\n",
        ] {
            assert_eq!(reason(bad), INVALID, "{bad:?}");
        }
        assert_eq!(reason("file a seq 1 type x\n"), "Unknown AOF file type");
        assert_eq!(reason("file ../a seq 1 type i\n"), "File can't be a path, just a filename");
        let two = "file a seq 1 type b\nfile b seq 2 type b\n";
        let error = Manifest::parse(two.as_bytes()).unwrap_err();
        assert_eq!(error.reason, "Found duplicate base file information");
        assert_eq!(error.line, Some((2, "file b seq 2 type b".to_owned())));
        let back = "file a seq 2 type i\nfile b seq 1 type i\n";
        assert_eq!(reason(back), "Found a non-monotonic sequence number");
        assert_eq!(reason("file a seq 1 type i\nfile a seq 2 type i\n"), "Found duplicate file name");
        let long = format!("file a seq 1 type i {:>1100} v\n", "k");
        assert_eq!(reason(&long), "The AOF manifest file contains too long line");
        assert_eq!(reason("file a seq 1 type i"), "The AOF manifest file contains too long line");
    }
}
