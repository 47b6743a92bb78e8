//! LCS: the longest common subsequence of two strings, its length, or its matching ranges.
//!
//! Uses the table of lengths for all pairs of prefixes, then traces back from its end. Neighbours in a row differ by 0 or
//! 1, so a cell is a bit, and one addition computes 64 of them (Hyyrö, "Bit-Parallel LCS-length Computation Revisited",
//! 2004). The limit of the inputs is that of Redis: four bytes for each cell may be at most `proto-max-bulk-len`.

use bytes::Bytes;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::CommandResult;
use crate::error::{Error, SYNTAX};

const NOT_STRINGS: Error = Error::new("ERR The specified keys must contain string values");
const LEN_OR_IDX: Error = Error::new("ERR If you want both the length and indexes, please just use IDX.");
const TOO_LONG: Error = Error::new("ERR String too long for LCS");
const TOO_MUCH_MEMORY: Error =
    Error::new("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");

/// Cells in a word of the table.
const WORD: usize = u64::BITS as usize;

#[derive(Default)]
struct Options {
    len: bool,
    idx: bool,
    min_match_len: usize,
    with_match_len: bool,
}

/// `LCS key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]`.
pub(crate) fn lcs(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let a = read(ctx, args[1])?;
    let b = read(ctx, args[2])?;
    let options = Options::parse(args)?;
    let table = Table::new(&a, &b, ctx.settings.string_max)?;
    if options.idx {
        reply_matches(ctx, &table, &options);
    } else if options.len {
        ctx.reply.integer(table.longest() as i64);
    } else {
        let bytes: Vec<u8> =
            table.matches().iter().rev().flat_map(|m| &a[m.a..m.a + m.len]).copied().collect();
        ctx.reply.bulk(&bytes);
    }
    Ok(())
}

fn read(ctx: &mut Ctx<'_>, key: &[u8]) -> Result<Bytes, Error> {
    let string = ctx.db.read_string(key).map_err(|_| NOT_STRINGS)?;
    Ok(string.map(|string| string.to_bytes()).unwrap_or_default())
}

impl Options {
    fn parse(args: &Args<'_>) -> Result<Options, Error> {
        let mut options = Options::default();
        let mut at = 3;
        while at < args.len() {
            if args.is(at, "idx") {
                options.idx = true;
            } else if args.is(at, "len") {
                options.len = true;
            } else if args.is(at, "withmatchlen") {
                options.with_match_len = true;
            } else if args.is(at, "minmatchlen") && at + 1 < args.len() {
                at += 1;
                options.min_match_len = usize::try_from(args.integer(at)?).unwrap_or(0);
            } else {
                return Err(SYNTAX);
            }
            at += 1;
        }
        if options.len && options.idx { Err(LEN_OR_IDX) } else { Ok(options) }
    }
}

fn reply_matches(ctx: &mut Ctx<'_>, table: &Table<'_>, options: &Options) {
    let mut matches = table.matches();
    matches.retain(|m| m.len >= options.min_match_len);
    ctx.reply.map(2);
    ctx.reply.bulk(b"matches");
    ctx.reply.array(matches.len());
    for m in matches {
        ctx.reply.array(if options.with_match_len { 3 } else { 2 });
        for start in [m.a, m.b] {
            ctx.reply.array(2);
            ctx.reply.integer(start as i64);
            ctx.reply.integer((start + m.len - 1) as i64);
        }
        if options.with_match_len {
            ctx.reply.integer(m.len as i64);
        }
    }
    ctx.reply.bulk(b"len");
    ctx.reply.integer(table.longest() as i64);
}

/// A range of bytes common to both strings: its start in each, and its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Match {
    a: usize,
    b: usize,
    len: usize,
}

/// Cell `(i, j)` is the length of the longest common subsequence of the first `i` bytes of `a` and the first `j`
/// of `b`.
struct Table<'s> {
    a: &'s [u8],
    b: &'s [u8],
    /// For each 64 bytes of `b`, a word for each byte of `a`. A bit is 0 where a cell is greater than the one to its left.
    columns: Vec<u64>,
}

impl<'s> Table<'s> {
    fn new(a: &'s [u8], b: &'s [u8], bytes_max: usize) -> Result<Table<'s>, Error> {
        const LEN_MAX: usize = u32::MAX as usize - 1;
        if a.len() >= LEN_MAX || b.len() >= LEN_MAX {
            return Err(TOO_LONG);
        }
        let cells = (a.len() + 1).checked_mul(b.len() + 1);
        cells.filter(|cells| *cells <= bytes_max / size_of::<u32>()).ok_or(TOO_MUCH_MEMORY)?;
        let mut columns = Vec::with_capacity(a.len() * b.len().div_ceil(WORD));
        // Where each byte stands in the 64 bytes of `b`, and what each row carries over from those before.
        let (mut places, mut carries) = ([0u64; 256], vec![false; a.len()]);
        for part in b.chunks(WORD) {
            part.iter().enumerate().for_each(|(at, byte)| places[usize::from(*byte)] |= 1 << at);
            let mut row = u64::MAX;
            columns.extend(a.iter().zip(&mut carries).map(|(byte, carry)| {
                let equal = places[usize::from(*byte)];
                let sum = u128::from(row) + u128::from(row & equal) + u128::from(*carry);
                (row, *carry) = (sum as u64 | row & !equal, sum >> WORD != 0);
                row
            }));
            part.iter().for_each(|byte| places[usize::from(*byte)] = 0);
        }
        Ok(Table { a, b, columns })
    }

    /// Whether cell `(i, j)` is greater than cell `(i, j - 1)`.
    fn grows_at(&self, i: usize, j: usize) -> bool {
        self.columns[(j - 1) / WORD * self.a.len() + i - 1] >> ((j - 1) % WORD) & 1 == 0
    }

    /// The length of the longest common subsequence.
    fn longest(&self) -> u32 {
        let last_row = self.columns.chunks(self.a.len().max(1)).filter_map(<[u64]>::last);
        last_row.map(|word| word.count_zeros()).sum()
    }

    /// The ranges that form the longest common subsequence, last first. If there are several such subsequences, it is
    /// the one that Redis finds.
    fn matches(&self) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        let (mut i, mut j) = (self.a.len(), self.b.len());
        while i > 0 && j > 0 {
            if self.a[i - 1] == self.b[j - 1] {
                match matches.last_mut() {
                    Some(m) if m.a == i && m.b == j => *m = Match { a: i - 1, b: j - 1, len: m.len + 1 },
                    _ => matches.push(Match { a: i - 1, b: j - 1, len: 1 }),
                }
                (i, j) = (i - 1, j - 1);
            } else if self.grows_at(i, j) {
                // Then the length comes from the cell above.
                i -= 1;
            } else {
                j -= 1;
            }
        }
        matches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_the_longest() {
        let table = Table::new(b"ohmytext", b"mynewtext", 1 << 20).unwrap();
        assert_eq!(table.longest(), 6);
        assert_eq!(table.matches(), [Match { a: 4, b: 5, len: 4 }, Match { a: 2, b: 0, len: 2 }]);
        assert_eq!(Table::new(b"", b"abc", 1 << 20).unwrap().matches(), []);
    }

    #[test]
    fn agrees_with_a_table_of_numbers() {
        let mut random = base::Random::new(1);
        for _ in 0..300 {
            let letters = 1 + random.below(30);
            let mut text = || (0..random.below(200)).map(|_| random.below(letters) as u8).collect::<Vec<_>>();
            let (a, b) = (text(), text());
            let table = Table::new(&a, &b, 1 << 20).unwrap();
            let mut cells = vec![vec![0; b.len() + 1]; a.len() + 1];
            for (i, j) in (1..=a.len()).flat_map(|i| (1..=b.len()).map(move |j| (i, j))) {
                let (left, above) = (cells[i][j - 1], cells[i - 1][j]);
                cells[i][j] = if a[i - 1] == b[j - 1] { cells[i - 1][j - 1] + 1 } else { left.max(above) };
                assert_eq!(table.grows_at(i, j), cells[i][j] > left);
            }
            assert_eq!(table.longest(), cells[a.len()][b.len()]);
            assert_eq!(table.matches().iter().map(|m| m.len as u32).sum::<u32>(), table.longest());
        }
    }

    #[test]
    fn bounded_memory() {
        assert!(Table::new(&[0; 31], &[0; 31], 4096).is_ok());
        assert_eq!(Table::new(&[0; 32], &[0; 31], 4096).err(), Some(TOO_MUCH_MEMORY));
    }
}
