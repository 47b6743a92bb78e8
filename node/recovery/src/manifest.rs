//! The manifest of the RDB files of a process with several cores: which file each core has, and its slots.
//!
//! It is `dump.rdb.manifest` in the folder of the first core. A save has happened when it has replaced the manifest.
//!
//! ```text
//! core 0 stamp 1798277433000001 slots 0-8191
//! core 1 stamp 1798277433000002 slots 8192-16383
//! end
//! appendonly
//! ```
//!
//! The last line is there if the AOF was on. It follows `end`, where version 0.2 stops reading.

use std::path::{Path, PathBuf};

use cluster::SlotSet;

use crate::dumps::{add_range, ranges_text};

const END: &str = "end";
const WITH_AOF: &str = "appendonly";

/// The file of one core.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// See [`Holding::stamp`](super::dumps::Holding::stamp).
    pub stamp: u64,
    /// The slots of which it has keys as a master. A file without any need not be there at a start.
    pub slots: SlotSet,
    /// It was saved while the AOFs were in force, so it is no later state than theirs.
    pub has_aof: bool,
}

/// The path of the manifest, given that of the first core's RDB file.
pub fn path_beside(dump: &Path) -> PathBuf {
    dump.with_added_extension("manifest")
}

/// The entries of that manifest, if there is one, or what is wrong with it.
pub(crate) fn read_beside(dump: &Path) -> Result<Vec<Entry>, String> {
    match std::fs::read(path_beside(dump)) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(e) => Err(format!("cannot be read: {}", config::reason(&e))),
        Ok(text) => parse(&String::from_utf8_lossy(&text))
            .map_err(|offset| format!("is damaged or truncated at offset {offset}")),
    }
}

/// The text of a manifest.
pub fn to_text(entries: &[Entry]) -> String {
    let line = |(core, Entry { stamp, slots, .. }): (usize, &Entry)| {
        format!("core {core} stamp {stamp} slots{}\n", ranges_text(slots, ""))
    };
    let with_aof = entries.iter().all(|entry| entry.has_aof).then(|| format!("{WITH_AOF}\n"));
    entries.iter().enumerate().map(line).chain([format!("{END}\n")]).chain(with_aof).collect()
}

/// Parses a manifest.
///
/// # Errors
/// The offset of the line at which it is damaged or truncated.
fn parse(text: &str) -> Result<Vec<Entry>, usize> {
    let (mut entries, mut offset) = (Vec::new(), 0);
    let has_aof = text.split_whitespace().next_back() == Some(WITH_AOF);
    for line in text.split_inclusive('\n') {
        match &Vec::from_iter(line.trim_start_matches('\u{feff}').split_whitespace())[..] {
            [] => {}
            [END] if !entries.is_empty() => return Ok(entries),
            ["core", core, "stamp", stamp, "slots", ranges @ ..] if core.parse() == Ok(entries.len()) => {
                let mut entry =
                    Entry { stamp: stamp.parse().map_err(|_| offset)?, slots: SlotSet::default(), has_aof };
                ranges.iter().try_for_each(|range| add_range(&mut entry.slots, range)).ok_or(offset)?;
                entries.push(entry);
            }
            _ => break,
        }
        offset += line.len();
    }
    Err(offset)
}

#[cfg(test)]
mod tests {
    use base::Slot;

    use super::*;

    #[test]
    fn a_manifest_is_read_whole_or_not_at_all() {
        let entries = [
            Entry { stamp: 7, slots: Slot::all().step_by(5000).collect(), has_aof: false },
            Entry { stamp: 8, slots: SlotSet::default(), has_aof: false },
        ];
        let text = to_text(&entries);
        assert_eq!(parse(&text), Ok(entries.to_vec()));
        assert_eq!(parse(&format!("\u{feff}{}", text.replace('\n', "\r\n"))), Ok(entries.to_vec()));
        (0..text.trim_end().len()).for_each(|len| assert!(parse(&text[..len]).is_err(), "{len}"));
    }

    #[test]
    fn only_a_line_after_the_end_says_that_the_aof_was_on() {
        let entry = |has_aof| vec![Entry { stamp: 7, slots: SlotSet::default(), has_aof }];
        let with_aof = "core 0 stamp 7 slots\nend\nappendonly\n";
        assert_eq!(to_text(&entry(true)), with_aof);
        assert_eq!(parse(&with_aof.replace('\n', "\r\n")), Ok(entry(true)));
        assert_eq!(parse("core 0 stamp 7 slots\nend\n"), Ok(entry(false)));
    }
}
