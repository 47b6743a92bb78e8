//! BITOP: strings combined bit by bit.

use std::ops::{BitAndAssign, BitOrAssign, BitXorAssign};

use bytes::Bytes;

use super::with_vectors;
use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::{Error, SYNTAX};
use crate::string::set_raw;

const NOT_TAKES_ONE: Error = Error::new("ERR BITOP NOT must be called with a single source key.");

/// Block size: this many bytes of all sources are combined at a time, so that they stay in the L1 cache.
const BLOCK: usize = 16 * 1024;

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// Bits of the first source that no other has.
    Diff,
    /// Bits of the other sources that the first does not have.
    Diff1,
    /// Bits of the first source that another has too.
    AndOr,
    /// Bits that exactly one source has.
    One,
}

/// `BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destination key [key ...]`: replies with the length of the
/// result, which is that of the longest source. Shorter sources are padded with zeros.
pub(crate) fn bitop(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let names = [
        ("AND", Operation::And),
        ("OR", Operation::Or),
        ("XOR", Operation::Xor),
        ("NOT", Operation::Not),
        ("DIFF", Operation::Diff),
        ("DIFF1", Operation::Diff1),
        ("ANDOR", Operation::AndOr),
        ("ONE", Operation::One),
    ];
    let (name, operation) = names.into_iter().find(|(name, _)| args.is(1, name)).ok_or(SYNTAX)?;
    if matches!(operation, Operation::Diff | Operation::Diff1 | Operation::AndOr) && args.len() < 5 {
        return Err(Error::text(format!("ERR BITOP {name} must be called with at least two source keys.")));
    }
    if operation == Operation::Not && args.len() != 4 {
        return Err(NOT_TAKES_ONE);
    }
    let mut sources = Vec::with_capacity(args.len() - 3);
    for key in &args[3..] {
        let string = ctx.db.read_string(key)?;
        sources.push(string.map(|string| string.to_bytes()).unwrap_or_default());
    }
    let result = combine(operation, &sources);
    let (key, len) = (args[2], result.len());
    if len > 0 {
        set_raw(ctx, key, result);
        ctx.wrote(key, Class::String, "set");
    } else if ctx.db.remove(key) {
        ctx.wrote(key, Class::Generic, "del");
    }
    ctx.reply.integer(len as i64);
    Ok(())
}

fn combine(operation: Operation, sources: &[Bytes]) -> Vec<u8> {
    let len = sources.iter().map(Bytes::len).max().unwrap_or(0);
    let Some((first, others)) = sources.split_first() else { return Vec::new() };
    let mut result = Vec::with_capacity(len);
    for start in (0..len).step_by(BLOCK) {
        let end = len.min(start + BLOCK);
        result.extend_from_slice(first.get(start..end.min(first.len())).unwrap_or(&[]));
        result.resize(end, 0);
        let block = &mut result[start..];
        let others = others.iter().map(|other| other.get(start..).unwrap_or(&[]));
        match operation {
            Operation::Not => block.iter_mut().for_each(|byte| *byte = !*byte),
            Operation::And => others.for_each(|other| {
                pairwise(block, other, u8::bitand_assign);
                block.get_mut(other.len()..).unwrap_or_default().fill(0);
            }),
            Operation::Or => others.for_each(|other| pairwise(block, other, u8::bitor_assign)),
            Operation::Xor => others.for_each(|other| pairwise(block, other, u8::bitxor_assign)),
            Operation::Diff => others.for_each(|other| pairwise(block, other, |byte, other| *byte &= !other)),
            Operation::Diff1 => pairwise(block, &union(others), |byte, any| *byte = !*byte & any),
            Operation::AndOr => pairwise(block, &union(others), u8::bitand_assign),
            Operation::One => {
                let mut seen = block.to_vec();
                for other in others {
                    for ((once, seen), byte) in block.iter_mut().zip(&mut seen).zip(other) {
                        *once = (*once & !byte) | (byte & !*seen);
                        *seen |= byte;
                    }
                }
            }
        }
    }
    result
}

/// The bits of the first block that any of `sources` has.
fn union<'a>(sources: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut any = vec![0; BLOCK];
    sources.for_each(|source| pairwise(&mut any, source, u8::bitor_assign));
    any
}

/// Calls `change` for each byte of `bytes` with the corresponding byte of `with`, as far as both reach.
fn pairwise(bytes: &mut [u8], with: &[u8], change: impl Fn(&mut u8, u8)) {
    with_vectors(
        #[inline(always)]
        || bytes.iter_mut().zip(with).for_each(|(byte, with)| change(byte, *with)),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_of_any_lengths_combine_byte_by_byte() {
        let mut random = base::Random::new(1);
        type Rule = fn(u8, u8, u8) -> u8;
        let rules: [(_, Rule); 7] = [
            (Operation::And, |a, b, c| a & b & c),
            (Operation::Or, |a, b, c| a | b | c),
            (Operation::Xor, |a, b, c| a ^ b ^ c),
            (Operation::Diff, |a, b, c| a & !(b | c)),
            (Operation::Diff1, |a, b, c| !a & (b | c)),
            (Operation::AndOr, |a, b, c| a & (b | c)),
            (Operation::One, |a, b, c| (a ^ b ^ c) & !(a & b & c)),
        ];
        for lens in [[0, 5, BLOCK], [BLOCK - 1, 2 * BLOCK + 33, 70], [2 * BLOCK + 1, 0, BLOCK + 1]] {
            let sources: [Bytes; 3] = lens.map(|len| (0..len).map(|_| random.next_u64() as u8).collect());
            let byte = |nth: usize, at: usize| sources[nth].get(at).copied().unwrap_or(0);
            for (operation, rule) in rules {
                let all = 0..lens.into_iter().max().unwrap();
                let expected = all.map(|at| rule(byte(0, at), byte(1, at), byte(2, at)));
                assert!(combine(operation, &sources).into_iter().eq(expected), "{lens:?}");
            }
        }
    }
}
