//! What an RDB file says about itself ([`Holding`]), and the files that are kept beside it for their slots.
//!
//! A slot may have changed cores since the last save, so a start takes it from the newest file that holds it.
//! Besides the RDB files of the cores, these are the files named `dump.rdb.moved-<stamp>`: that of a core which was
//! removed, and slots that another process has sent. The next save deletes them.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use base::Slot;
use base::probe::{self, Mark};
use cluster::SlotSet;
use config::durable::sync_folder_of;
use config::reason;
use rdb::format::Versions;
use rdb::load::{Event, Loader};
use store::types::Limits;

use crate::{entries, name_of};

/// What stands between the name of the RDB file and the stamp of a kept one.
const MOVED: &str = ".moved-";

/// The slots whose keys a file has, and the moment of that state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holding {
    /// It identifies the file, and later files of a process have greater ones. 0 for a file that does not say what it
    /// holds: one of Redis, of Valkey or of an earlier version.
    pub stamp: u64,
    /// The slots that its core served, or its master did. They may have no keys.
    pub slots: SlotSet,
    /// The slots of which MIGRATE had brought some keys. The file that holds such a slot lacks these.
    pub parts: SlotSet,
    /// For each core, the stamp of the file that belongs to this one, or 0 if it has no slots. Empty for a single core.
    pub commit: Vec<u64>,
}

/// The ranges of `slots` as words, each after a space and `prefix`.
pub(crate) fn ranges_text(slots: &SlotSet, prefix: &str) -> String {
    slots.ranges().into_iter().map(|(first, last)| format!(" {prefix}{first}-{last}")).collect()
}

/// Adds a range of [`ranges_text`] to `slots`.
pub(crate) fn add_range(slots: &mut SlotSet, word: &str) -> Option<()> {
    let (first, last) = word.split_once('-')?;
    slots.extend(Slot::new(first.parse().ok()?)?, Slot::new(last.parse().ok()?)?);
    Some(())
}

impl Holding {
    /// The auxiliary field of an RDB file: the stamp, the ranges of slots, those of parts after `~`, and the stamps of the
    /// commit after `+`.
    pub const FIELD: &str = rdb::file::SAVED_SLOTS;

    /// The value of that field.
    pub fn to_text(&self) -> String {
        let commit: String = self.commit.iter().map(|stamp| format!(" +{stamp}")).collect();
        format!("{}{}{}{commit}", self.stamp, ranges_text(&self.slots, ""), ranges_text(&self.parts, "~"))
    }

    fn parse(text: &str) -> Option<Holding> {
        let mut words = text.split(' ');
        let mut holding = Holding { stamp: words.next()?.parse().ok()?, ..Holding::default() };
        // Earlier versions wrote words with `@`, which say nothing that is needed.
        for word in words.filter(|word| !word.contains('@')) {
            match word.split_at_checked(1)? {
                ("+", stamp) => holding.commit.push(stamp.parse().ok()?),
                ("~", range) => add_range(&mut holding.parts, range)?,
                _ => add_range(&mut holding.slots, word)?,
            }
        }
        Some(holding)
    }

    /// All keys of `slots`, as of `stamp`.
    pub fn whole(stamp: u64, slots: SlotSet) -> Holding {
        Holding { stamp, slots, ..Holding::default() }
    }

    /// The slots of which it has all keys or some.
    pub fn all_slots(&self) -> SlotSet {
        self.slots.iter().chain(self.parts.iter()).collect()
    }

    /// What the file at `path` says that it holds. Only its beginning is read.
    pub fn of_file(path: &Path) -> Option<Holding> {
        Holding::parse(&read_field(path, Holding::FIELD)?)
    }
}

/// The auxiliary field of an AOF base file that says which of several cores has written it.
pub const BASE_CORE: &str = "aof-core";

/// The annotation that says the same in a base file of commands. It is among the first three lines.
pub const BASE_CORE_MARK: &str = "#CORE:";

/// The core that either names.
pub(crate) fn core_of_base(path: &Path) -> Option<u16> {
    let marked = || {
        let lines = BufReader::new(File::open(path).ok()?.take(100)).lines().map_while(Result::ok);
        let mut marks = lines.take_while(|line| line.starts_with('#'));
        marks.find_map(|line| line.strip_prefix(BASE_CORE_MARK).map(str::to_owned))
    };
    read_field(path, BASE_CORE).or_else(marked)?.parse().ok()
}

/// An auxiliary field at the beginning of an RDB file.
pub fn read_field(path: &Path, field: &str) -> Option<String> {
    let mut file = path.is_file().then(|| File::open(path))?.ok()?;
    let (mut loader, mut buffer) = (Loader::new(false, Versions::default()), [0; 4096]);
    loop {
        match loader.next(&Limits::default()).ok()? {
            Some(Event::Aux(name, text)) if name == field.as_bytes() => {
                return Some(String::from_utf8_lossy(&text).into_owned());
            }
            Some(Event::Aux(..)) => {}
            Some(_) => return None,
            None => {
                let len = file.read(&mut buffer).ok().filter(|len| *len > 0)?;
                loader.feed(&buffer[..len]);
            }
        }
    }
}

/// An RDB file, and what it holds.
#[derive(Debug, Clone)]
pub struct Dump {
    /// The file.
    pub path: PathBuf,
    /// What it holds.
    pub holding: Holding,
}

impl Dump {
    /// The file at `path`, if it says what it holds.
    pub fn at(path: &Path) -> Option<Dump> {
        Some(Dump { path: path.to_owned(), holding: Holding::of_file(path)? })
    }

    /// The files that are kept for their slots beside the RDB file `path`. One that does not say which may hold any.
    pub fn kept_beside(path: &Path) -> Vec<Dump> {
        let prefix = format!("{}{MOVED}", name_of(path));
        let paths = entries(&path.with_file_name("")).filter(|path| name_of(path).starts_with(&prefix));
        let any = |path| Dump { path, holding: Holding::whole(0, Slot::all().collect()) };
        paths.map(|path| Dump::at(&path).unwrap_or_else(|| any(path))).collect()
    }
}

/// The name of a file that is kept for its slots beside the RDB file `path`.
pub fn moved_name(path: &Path, stamp: u64) -> String {
    format!("{}{MOVED}{stamp}", name_of(path))
}

/// Before the folder of the RDB file `dump` goes out of use: links the files there into `folder` as kept ones,
/// because they may be the newest of some slots.
///
/// # Errors
/// A message that names the file and the reason.
pub fn carry_over(dump: &Path, folder: &Path) -> Result<(), String> {
    probe::mark(Mark::StartRemovesCores);
    for Dump { path, holding } in Dump::at(dump).into_iter().chain(Dump::kept_beside(dump)) {
        let to = folder.join(moved_name(dump, holding.stamp));
        if !holding.all_slots().is_empty() && !to.exists() {
            fs::hard_link(&path, &to)
                .or_else(|_| fs::rename(&path, &to))
                .and_then(|()| sync_folder_of(&to))
                .map_err(|e| {
                    format!("{} cannot be moved to {}: {}", path.display(), to.display(), reason(&e))
                })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holding_is_read_as_it_was_written() {
        for slots in [Slot::all().filter(|slot| slot.number() % 100 < 7).collect(), SlotSet::default()] {
            let holding =
                Holding { stamp: 5, slots, parts: Slot::all().skip(9).take(2).collect(), commit: vec![0, 5] };
            assert_eq!(Holding::parse(&holding.to_text()), Some(holding));
        }
        assert_eq!(Holding::parse("5 0-0 0@4"), Some(Holding::whole(5, Slot::all().take(1).collect())));
        assert_eq!(Holding::parse("5 0-16384"), None);
    }
}
