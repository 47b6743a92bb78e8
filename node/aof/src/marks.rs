//! The annotations by which the logs of the cores of one process refer to one another. Redis and Valkey skip them.
//!
//! A *position* in a log is the number of bytes of commands that its core has appended in the present *run*. A share
//! adds one, and a rewrite does not change positions. A run ends with the process, or when `appendonly` is turned off.
//!
//! ```text
//! #RUN:1798277433000000 0 2 0 7f3a 07c3... 180 9   run, core, cores, 0, boot, node ID, position, last transaction
//! #X:number length cores                           what follows is this core's share of a transaction
//! #A:core step ...                                 what follows may have been caused by these logs, up to there
//! #S:core position ...                             no crash can take these positions away any more
//! #F:core position ...                             a base file or a slot move relies on these positions
//! ```
//!
//! Except in the first, the numbers are `packed`, and each core counts from the one before it. Version 0.2 wrote `#AFTER`,
//! `#WITH`, `#SAFE` and `#FIXED` with decimal positions, as in `#WITH:0:180 1:4150`. These are only read.

use std::io::Write;

use crate::packed;

/// The most positions in one line. Redis and Valkey read annotations of up to 1024 bytes.
const LINE_POSITIONS: usize = 32;

const RUN: &str = "#RUN:";
const SHARE: &str = "#X:";

/// Says whose log this is, and at which position it goes on. It stands at the start of each file and of each run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anchor {
    /// When the run began, Unix time in microseconds.
    pub run: u64,
    /// The number of the core.
    pub core: u16,
    /// The number of cores of the process.
    pub cores: u16,
    /// The position of the next command.
    pub position: u64,
    /// The number of the last transaction in which the core has taken part; 0 if there is none.
    pub transaction: u64,
    /// A part of the kernel's boot ID; 0 if that is unknown.
    pub boot: u64,
    /// The node ID of the core.
    pub node: String,
}

impl Anchor {
    /// Appends its annotation.
    pub fn write(&self, out: &mut Vec<u8>) {
        let Anchor { run, core, cores, position, transaction, boot, node } = self;
        // Version 0.2 counts positions differently. It would see a gap if it found this one in its place.
        write!(out, "{RUN}{run} {core} {cores} 0 {boot:x} {node} {position} {transaction}\r\n")
            .expect("a vector takes everything");
    }

    fn parse(text: &str) -> Option<Anchor> {
        let words = Vec::from_iter(text.split(' '));
        let ([run, core, cores, position, boot, node], rest) = words.split_first_chunk()?;
        Some(Anchor {
            run: run.parse().ok()?,
            core: core.parse().ok()?,
            cores: cores.parse().ok()?,
            position: rest.first().unwrap_or(position).parse().ok()?,
            transaction: rest.get(1).unwrap_or(&"0").parse().ok()?,
            boot: u64::from_str_radix(boot, 16).ok()?,
            node: (*node).to_owned(),
        })
    }
}

/// Appends the annotation for a [`Mark::Share`].
pub fn write_share(out: &mut Vec<u8>, number: u64, len: u64, cores: &[u16]) {
    out.extend_from_slice(SHARE.as_bytes());
    packed::push(out, number);
    packed::push(out, len);
    packed::push_cores(out, cores);
    out.extend_from_slice(b"\r\n");
}

/// What a mark says about the positions that it lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The rest of this log counts only if the logs reach them. They were written, so only a power failure can lose them.
    After,
    /// The same, but they may not have been written yet.
    With,
    /// They are on disk, with everything that they depend on.
    Safe,
    /// The logs cannot be taken back to before them.
    Fixed,
}

impl Relation {
    pub(crate) const ALL: [Relation; 4] = [Relation::After, Relation::With, Relation::Safe, Relation::Fixed];

    fn prefix(self) -> &'static str {
        ["#A:", "#W:", "#S:", "#F:"][self as usize]
    }

    fn decimal_prefix(self) -> &'static str {
        ["#AFTER:", "#WITH:", "#SAFE:", "#FIXED:"][self as usize]
    }

    /// Appends the annotations for `positions`, in the order of their cores. There are none for no positions.
    /// [`Relation::After`] takes [`Mark::Steps`] instead.
    pub fn write(self, out: &mut Vec<u8>, positions: impl IntoIterator<Item = (u16, u64)>) {
        let (mut count, mut last) = (0, 0);
        for (core, position) in positions {
            if count % LINE_POSITIONS == 0 {
                out.extend_from_slice(if count == 0 { b"" } else { b"\r\n" });
                out.extend_from_slice(self.prefix().as_bytes());
                last = 0;
            }
            packed::push(out, (core - std::mem::replace(&mut last, core)).into());
            packed::push(out, position);
            count += 1;
        }
        out.extend_from_slice(if count == 0 { b"" } else { b"\r\n" });
    }
}

/// An annotation that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mark {
    /// See [`Anchor`].
    Run(Anchor),
    /// Positions, each with its core.
    Positions(Relation, Vec<(u16, u64)>),
    /// Positions for [`Relation::After`], each as the distance from the last one of its core since the anchor.
    Steps(Vec<(u16, u64)>),
    /// The next `len` bytes of commands are this core's share of the transaction with this `number`. The rest of this log
    /// counts only if the logs of all `cores` have their shares. The mark takes one position, so that an empty share is
    /// written, synced and relied on like any other.
    #[allow(missing_docs)]
    Share { number: u64, len: u64, cores: Vec<u16> },
    /// Any other annotation, such as a timestamp.
    Other,
}

impl Mark {
    /// Parses an annotation with its line end. `None` if it is one of ours and damaged.
    pub fn parse(line: &[u8]) -> Option<Mark> {
        let after = |prefix: &str| {
            Some(String::from_utf8_lossy(line.strip_prefix(prefix.as_bytes())?.trim_ascii_end()))
        };
        if let Some(text) = after(RUN) {
            return Anchor::parse(&text).map(Mark::Run);
        }
        if let Some(text) = after(SHARE) {
            let [number, len, ref cores @ ..] = packed::parse(text.as_bytes())?[..] else { return None };
            return Some(Mark::Share { number, len, cores: packed::cores(cores)? });
        }
        let find = |prefix: fn(Relation) -> &'static str| {
            Relation::ALL.into_iter().find_map(|one| Some((one, after(prefix(one))?)))
        };
        if let Some((relation, text)) = find(Relation::prefix) {
            let mut core = 0u16;
            let entry = |pair: &[u64]| {
                core = core.checked_add(pair[0].try_into().ok()?)?;
                Some((core, *pair.get(1)?))
            };
            let list = packed::parse(text.as_bytes())?.chunks(2).map(entry).collect::<Option<_>>()?;
            return Some(if relation == Relation::After {
                Mark::Steps(list)
            } else {
                Mark::Positions(relation, list)
            });
        }
        let Some((relation, text)) = find(Relation::decimal_prefix) else {
            return Some(Mark::Other);
        };
        let position = |word: &str| {
            let (core, position) = word.split_once(':')?;
            Some((core.parse().ok()?, position.parse().ok()?))
        };
        Some(Mark::Positions(relation, text.split(' ').map(position).collect::<Option<_>>()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_read_as_they_were_written_in_lines_that_redis_accepts() {
        let anchor = Anchor {
            run: 17,
            core: 1,
            cores: 2,
            position: 9,
            transaction: 4,
            boot: 0xab,
            node: "f".repeat(40),
        };
        let (mut out, positions) =
            (Vec::new(), Vec::from_iter((1000..1070).map(|core| (core, i64::MAX as u64))));
        anchor.write(&mut out);
        Relation::After.write(&mut out, []);
        Relation::Safe.write(&mut out, positions.clone());
        let lines = Vec::from_iter(out.split_inclusive(|byte| *byte == b'\n'));
        assert!(lines.iter().all(|line| line.len() < 1024 && line.starts_with(b"#")));
        let parts =
            positions.chunks(LINE_POSITIONS).map(|part| Mark::Positions(Relation::Safe, part.to_vec()));
        let expected = Vec::from_iter([Mark::Run(anchor)].into_iter().chain(parts).map(Some));
        assert_eq!(Vec::from_iter(lines.into_iter().map(Mark::parse)), expected);
    }

    #[test]
    fn a_share_of_any_cores_fits_into_one_line() {
        for distance in 1..1024 {
            let (mut line, cores) = (Vec::new(), Vec::from_iter((0..1024).step_by(distance)));
            write_share(&mut line, u64::MAX, 0, &cores);
            assert!(line.len() < 1024);
            assert_eq!(Mark::parse(&line), Some(Mark::Share { number: u64::MAX, len: 0, cores }));
        }
    }

    #[test]
    fn a_damaged_mark_is_not_taken_for_a_comment() {
        assert_eq!(Mark::parse(b"#TS:5\r\n"), Some(Mark::Other));
        for line in ["#WITH:0:1\0\0\r\n", "#SAFE:\r\n", "#RUN:1 2\r\n", "#AFTER:70000:1\r\n"] {
            assert_eq!(Mark::parse(line.as_bytes()), None, "{line:?}");
        }
    }
}
