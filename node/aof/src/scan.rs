//! Reads a file of commands, without running them.

use std::io::{self, BufReader, Read, Seek, SeekFrom, Take};
use std::ops::Range;

use crate::checksum::{self, Checksum};
use crate::marks::Mark;
use crate::reader::{Found, Reader};

/// What a file has.
#[derive(Debug)]
pub enum Item<'a> {
    /// An annotation.
    Annotation {
        /// Where it begins.
        offset: u64,
        /// Its line.
        line: &'a [u8],
        /// What it says.
        mark: Mark,
    },
    /// A command of this many bytes.
    Commands(u64),
}

/// Where the part of a file ends that can be loaded.
#[derive(Debug, Default, Clone, Copy)]
pub struct End {
    /// The offset after its last command or annotation, outside of a transaction.
    pub valid: u64,
    /// What follows is not merely incomplete.
    pub is_corrupt: bool,
    /// The offset of a checksum that does not match the bytes from `valid` on.
    pub bad_checksum: Option<u64>,
    /// The file has announced a checksum, and ends before it.
    pub lacks_checksum: bool,
    /// The offset after its last good checksum, or waiver of one.
    pub summed: u64,
}

impl End {
    /// The sentences about a bad or missing checksum, after a space; otherwise nothing.
    pub fn describe_checksum(&self) -> String {
        let (valid, waiver) = (self.valid, checksum::NO_CHECKSUM.trim_end());
        match self.bad_checksum {
            Some(offset) => format!(
                " The checksum at offset {offset} does not match. If you have edited or removed commands before it, \
                 replace its line with {waiver}."
            ),
            None if self.lacks_checksum => format!(
                " Its commands end at offset {valid}, and the checksum is missing. To load only these, end the file there \
                 with the line {waiver}."
            ),
            None => String::new(),
        }
    }
}

/// Passes all items in a `range` of `file` that can be loaded to `visit`, reading `step` bytes at a time.
///
/// # Errors
/// That of a read.
pub fn scan(
    mut file: impl Read + Seek,
    range: Range<u64>,
    step: usize,
    mut visit: impl FnMut(Item<'_>),
) -> io::Result<End> {
    let end = check(&mut file, range.clone(), step)?;
    walk(&mut file, range.start..end.valid, step, |offset, line, command| {
        visit(match command {
            Some(_) => Item::Commands(line.len() as u64),
            None => Item::Annotation { offset, line, mark: Mark::parse(line).unwrap_or(Mark::Other) },
        });
        true
    })?;
    Ok(end)
}

/// Finds out how much of a `range` of `file` can be loaded, reading `step` bytes at a time.
///
/// # Errors
/// That of a read.
pub fn check(mut file: impl Read + Seek, range: Range<u64>, step: usize) -> io::Result<End> {
    // `sum` is that of the bytes from `summed` on.
    let (mut sum, mut summed, mut bad_checksum, mut unchecked) =
        (Checksum::default(), range.start, None, Vec::new());
    let (mut valid, mut in_multi, mut announced) = (range.start, false, None);
    let is_corrupt = walk(&mut file, range.clone(), step, |offset, bytes, command| {
        let next = offset + bytes.len() as u64;
        match (command, command.map_or_else(|| sum.accept(bytes), |_| None)) {
            (Some(name), _) if bytes.ends_with(b"\r\n") => {
                in_multi ^= name.eq_ignore_ascii_case(if in_multi { b"exec" } else { b"multi" });
                sum.add(bytes);
            }
            (None, Some(true)) => {
                sum.advance();
                summed = next;
            }
            (None, None) if checksum::is_waiver(bytes) => {
                unchecked.push((summed..offset, false));
                (sum, summed) = (Checksum::after_waiver(), next);
            }
            (None, None) if Mark::parse(bytes).is_some() => sum.add(bytes),
            (_, matches) => {
                bad_checksum = matches.map(|_| offset);
                return false;
            }
        }
        announced = announced.or((bytes == checksum::CHECKSUM_FOLLOWS).then_some(offset));
        valid = if in_multi { valid } else { next };
        true
    })?;
    let lacks_checksum = announced.is_some_and(|offset| summed <= offset);
    let damage = |start: u64, at| End {
        valid: start.min(valid),
        is_corrupt: true,
        bad_checksum: Some(at),
        lacks_checksum,
        summed,
    };
    unchecked.extend(bad_checksum.is_none().then_some((summed..range.end, is_corrupt)));
    for (range, is_corrupt) in unchecked {
        let bytes = BufReader::with_capacity(step, part(&mut file, &range)?);
        if let Some(offset) = checksum::find_hidden(bytes, is_corrupt)? {
            return Ok(damage(range.start, range.start + offset));
        }
    }
    let end = End { valid, is_corrupt, bad_checksum, lacks_checksum, summed };
    Ok(bad_checksum.map_or(end, |at| damage(summed, at)))
}

/// The line to append to `file` when it is cut at `len`: the checksum for what is left of a write, which loses its own. It is
/// empty for a file without checksums.
///
/// # Errors
/// That of a read.
pub fn checksum_at_cut(mut file: impl Read + Seek, len: u64) -> io::Result<Vec<u8>> {
    const STEP: usize = 256 * 1024;
    let (end, mut sum, mut line) = (check(&mut file, 0..len, STEP)?, Checksum::default(), Vec::new());
    if end.valid == len && (end.summed > 0 || check(&mut file, 0..u64::MAX, STEP)?.summed > 0) {
        walk(&mut file, end.summed..len, STEP, |_, bytes, _| {
            sum.add(bytes);
            true
        })?;
        sum.write(|piece| line.extend(piece));
    }
    Ok(line)
}

fn part<F: Read + Seek>(mut file: F, range: &Range<u64>) -> io::Result<Take<F>> {
    file.seek(SeekFrom::Start(range.start))?;
    Ok(file.take(range.end.saturating_sub(range.start)))
}

/// Passes the offset and the bytes of each annotation and command to `accept`, with the name of a command. Returns whether
/// it has stopped at something that is malformed or not accepted.
fn walk(
    file: impl Read + Seek,
    range: Range<u64>,
    step: usize,
    mut accept: impl FnMut(u64, &[u8], Option<&[u8]>) -> bool,
) -> io::Result<bool> {
    let (mut file, mut offset) = (part(file, &range)?, range.start);
    let (mut reader, mut buffer, mut start) = (Reader::default(), Vec::new(), 0);
    loop {
        let rest = &buffer[start..];
        let (len, command) = match reader.peek(rest) {
            Err(_) => return Ok(true),
            Ok(Found::Incomplete) => {
                buffer.drain(..std::mem::take(&mut start));
                match (&mut file).take(step as u64).read_to_end(&mut buffer)? {
                    0 => return Ok(false),
                    _ => continue,
                }
            }
            Ok(Found::Annotation(len)) => (len, None),
            Ok(Found::Command(len)) => (len, reader.words(rest).next()),
        };
        if !accept(offset, &rest[..len], command) {
            return Ok(true);
        }
        reader.next();
        (start, offset) = (start + len, offset + len as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NO_CHECKSUM;

    fn set(value: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        resp::write_command(&mut out, [b"SET", &b"key"[..], value].iter());
        out
    }

    fn summed(bytes: Vec<u8>) -> Vec<u8> {
        in_series([bytes]).concat()
    }

    fn in_series<const N: usize>(writes: [Vec<u8>; N]) -> [Vec<u8>; N] {
        let mut sum = Checksum::default();
        writes.map(|mut bytes| {
            sum.add(&bytes);
            sum.write(|piece| bytes.extend(piece));
            sum.advance();
            bytes
        })
    }

    fn end_of(file: &[u8]) -> End {
        check(io::Cursor::new(file), 0..file.len() as u64, 50).unwrap()
    }

    /// Three writes. With some `len`, a damaged length ends exactly at the end of a later line.
    fn writes(len: usize) -> [Vec<u8>; 3] {
        let transaction =
            [b"#X:1P11\r\n*1\r\n$5\r\nMULTI\r\n", &set(b"1")[..], b"*1\r\n$4\r\nEXEC\r\n"].concat();
        in_series([
            transaction,
            set(&vec![b'v'; len]),
            [b"#TS:", &vec![b'1'; len % 20][..], b"\r\n"].concat(),
        ])
    }

    #[test]
    fn a_write_that_is_missing_or_repeated_is_damage_until_the_next_checksum_is_waived() {
        let writes = in_series([(); 260].map(|()| set(b"same")));
        assert!(!end_of(&writes.concat().repeat(2)).is_corrupt);
        for (count, next) in (1..259).flat_map(|at| [(at - 1, at), (at + 1, at)]) {
            let before = writes[..count].concat();
            let end = end_of(&[&before[..], &writes[next..].concat()].concat());
            assert_eq!((end.valid, end.is_corrupt), (before.len() as u64, true), "{next} after {count}");
            let waived = [before, set(b"same"), NO_CHECKSUM.into(), writes[next + 1..].concat()].concat();
            assert_eq!(end_of(&waived).valid, waived.len() as u64);
        }
    }

    #[test]
    fn every_flipped_bit_is_damage_and_nothing_wrong_comes_before_it() {
        for (len, count) in (0..120).flat_map(|len| [1, 2, 3].map(|count| (len, count))) {
            let mut file = writes(len)[..count].concat();
            for bit in 0..file.len() * 8 {
                file[bit / 8] ^= 1 << (bit % 8);
                let end = end_of(&file);
                assert!(end.is_corrupt && end.valid <= bit as u64 / 8, "{end:?}: {}", file.escape_ascii());
                file[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    #[test]
    fn a_file_that_is_cut_anywhere_is_not_damaged_and_any_server_can_go_on() {
        let log_as_value = summed(set(&[&writes(9).concat(), NO_CHECKSUM.as_bytes()].concat()));
        let file = [writes(9).concat(), log_as_value].concat();
        for cut in 0..=file.len() {
            let end = end_of(&file[..cut]);
            assert!(!end.is_corrupt, "{cut}");
            let longer =
                [&file[..end.valid as usize], &set(b"plain"), NO_CHECKSUM.as_bytes(), &file].concat();
            assert_eq!(end_of(&longer).valid, longer.len() as u64, "{cut}");
        }
    }

    #[test]
    fn what_a_cut_leaves_of_a_write_gets_a_checksum_again() {
        let write = [set(b"1"), set(b"2")].concat();
        let file = in_series([write.clone(), write.clone()]).concat();
        for len in [0, summed(write).len()].map(|start| start + set(b"1").len()) {
            let line = checksum_at_cut(io::Cursor::new(&file), len as u64).unwrap();
            let mut cut = [&file[..len], &line, NO_CHECKSUM.as_bytes(), &file].concat();
            assert_eq!(end_of(&cut).valid, cut.len() as u64);
            cut[len - 3] ^= 1;
            assert!(end_of(&cut).is_corrupt, "{len}");
        }
        let foreign = [set(b"1"), set(b"2")].concat();
        assert_eq!(checksum_at_cut(io::Cursor::new(foreign), set(b"1").len() as u64).unwrap(), b"");
    }

    #[test]
    fn damage_does_not_take_earlier_commands_that_never_had_a_checksum() {
        let good = [summed(set(b"1")), set(b"2")].concat();
        let end = end_of(&[&good[..], b"!!\r\n", NO_CHECKSUM.as_bytes(), &good].concat());
        assert_eq!((end.valid, end.is_corrupt, end.bad_checksum), (good.len() as u64, true, None));
    }
}
