//! Strings as arrays of bits. Bit 0 is the highest bit of the first byte.

mod combine;
mod field;
mod range;

use std::iter;
use std::ops::Range;

use store::types::int::IntText;

use crate::args::Args;
use crate::ctx::Ctx;
use crate::effects::{Class, CommandResult};
use crate::error::Error;
use crate::string::{edit, string_len};

pub(crate) use combine::bitop;
pub(crate) use field::{bitfield, bitfield_ro};
pub(crate) use range::{bitcount, bitpos};

const BAD_OFFSET: Error = Error::new("ERR bit offset is not an integer or out of range");
const BAD_BIT: Error = Error::new("ERR bit is not an integer or out of range");

/// `GETBIT key offset`.
pub(crate) fn getbit(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let offset = bit_offset(args[2], None, ctx.settings.string_limit())?;
    let string = ctx.db.read_string(args[1])?;
    let mut digits = IntText::default();
    let bytes = string.as_ref().map_or(&[][..], |string| string.as_bytes(&mut digits));
    let byte = bytes.get(offset / 8).copied().unwrap_or(0);
    ctx.reply.integer(i64::from(byte >> (7 - offset % 8) & 1));
    Ok(())
}

/// `SETBIT key offset value`: replies with the old bit.
pub(crate) fn setbit(ctx: &mut Ctx<'_>, args: &Args<'_>) -> CommandResult {
    let offset = bit_offset(args[2], None, ctx.settings.string_limit())?;
    let on = match args[3] {
        b"0" => false,
        b"1" => true,
        _ => return Err(BAD_BIT),
    };
    let old = write_bits(ctx, args[1], iter::once(offset..offset + 1), |bytes| {
        let (byte, mask) = (&mut bytes[offset / 8], 0x80 >> (offset % 8));
        let old = *byte & mask != 0;
        *byte = if on { *byte | mask } else { *byte & !mask };
        (old, usize::from(old != on))
    })?;
    ctx.reply.integer(i64::from(old));
    Ok(())
}

/// Parses a bit offset and checks it against the maximum string length. If `width` is given, `#n` means the `n`-th
/// field of that width.
fn bit_offset(text: &[u8], width: Option<u32>, string_max: usize) -> Result<usize, Error> {
    let (digits, unit) = match (text, width) {
        ([b'#', digits @ ..], Some(width)) => (digits, i64::from(width)),
        _ => (text, 1),
    };
    let offset = resp::parse_integer(digits).and_then(|offset| offset.checked_mul(unit));
    let offset = offset.and_then(|offset| usize::try_from(offset).ok());
    offset.filter(|offset| offset / 8 < string_max).ok_or(BAD_OFFSET)
}

/// Changes these `bits` of the string at `key`, which is created if absent and extended first. `change` also returns
/// how many fields it changed; extending the string counts as a change too.
fn write_bits<R>(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    bits: impl Iterator<Item = Range<usize>> + Clone,
    change: impl FnOnce(&mut [u8]) -> (R, usize),
) -> Result<R, Error> {
    let old_len = string_len(ctx, key)?;
    let bytes = bits.map(|bits| bits.start / 8..bits.end.div_ceil(8));
    let len = bytes.clone().fold(old_len.unwrap_or(0), |len, bytes| len.max(bytes.end));
    let (result, changed) = edit(ctx, key, old_len, len, bytes, change);
    if changed > 0 || old_len != Some(len) {
        ctx.wrote_elements(key, Class::String, "setbit", changed);
    }
    Ok(result)
}

/// Runs `work` with AVX2 and POPCNT where the CPU has them. The first x86-64 CPUs, for which the program is built, have
/// neither. The compiler uses them only in what it inlines here, so `work` and what it calls need `#[inline(always)]`.
#[inline]
fn with_vectors<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt") {
        #[target_feature(enable = "avx2,popcnt")]
        fn run<R>(work: impl FnOnce() -> R) -> R {
            work()
        }
        // SAFETY: this CPU has the instructions.
        return unsafe { run(work) };
    }
    work()
}
