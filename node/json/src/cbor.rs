//! Documents as Redis 8.8 saves them: CBOR (RFC 8949), with the typed arrays of RFC 8746 in little-endian order.

use std::fmt::Write;

use half::{bf16, f16};

use crate::{DEPTH_MAX, Number, TEXT_MAX, quote};

/// The tag that Redis gives to an array of `bf16`.
const BFLOAT16: u64 = 0x10000;

/// The text of such a document; `None` if it is malformed or beyond the limits.
pub fn text_of_cbor(mut bytes: &[u8]) -> Option<String> {
    let mut text = String::new();
    value(&mut bytes, 0, &mut text)?;
    bytes.is_empty().then_some(text)
}

/// The major type, the bytes of the argument, and the argument.
fn head(bytes: &mut &[u8]) -> Option<(u8, usize, u64)> {
    let first = *bytes.split_off_first()?;
    let width = match first & 31 {
        small @ ..24 => return Some((first >> 5, 0, small.into())),
        code @ 24..28 => 1 << (code - 24),
        _ => return None,
    };
    Some((first >> 5, width, unsigned(bytes.split_off(..width)?.iter())))
}

fn unsigned<'a>(highest_first: impl Iterator<Item = &'a u8>) -> u64 {
    highest_first.fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn float(width: usize, bits: u64) -> Option<Number> {
    Number::float(match width {
        2 => f16::from_bits(bits as u16).into(),
        4 => f32::from_bits(bits as u32).into(),
        _ => f64::from_bits(bits),
    })
}

fn value(bytes: &mut &[u8], depth: usize, out: &mut String) -> Option<()> {
    match head(bytes).filter(|_| depth <= DEPTH_MAX && out.len() <= TEXT_MAX)? {
        (0, _, number) => write!(out, "{number}").ok()?,
        (1, _, number) => write!(out, "{}", -1 - i128::from(number)).ok()?,
        (3, _, len) => out.push_str(&quote(str::from_utf8(bytes.split_off(..len as usize)?).ok()?)),
        (major @ (4 | 5), _, count) => {
            let is_object = major == 5;
            out.push(if is_object { '{' } else { '[' });
            for place in 0..count {
                out.extend((place > 0).then_some(','));
                if is_object {
                    value(bytes, depth + 1, out)?;
                    out.push(':');
                }
                value(bytes, depth + 1, out)?;
            }
            out.push(if is_object { '}' } else { ']' });
        }
        (6, _, tag) => {
            let (2, _, len) = head(bytes)? else { return None };
            typed_array(tag, bytes.split_off(..len as usize)?, out)?;
        }
        (7, 0, simple @ 20..=22) => out.push_str(["false", "true", "null"][simple as usize - 20]),
        (7, width @ 2.., bits) => write!(out, "{}", float(width, bits)?).ok()?,
        _ => return None,
    }
    Some(())
}

fn typed_array(tag: u64, bytes: &[u8], out: &mut String) -> Option<()> {
    let width = match tag {
        64 | 69..=72 | 77..=79 => 1 << (tag & 3),
        84..=86 | BFLOAT16 => 2 << (tag & 3),
        _ => return None,
    };
    out.push('[');
    for (place, element) in bytes.chunks(width).enumerate() {
        let (bits, unused) = (unsigned(element.iter().rev()), 64 - 8 * width);
        let number = match tag {
            _ if element.len() < width || out.len() > TEXT_MAX => return None,
            ..72 => Number::Integer(bits.into()),
            72..80 => Number::Integer(((bits as i64) << unused >> unused).into()),
            BFLOAT16 => Number::float(bf16::from_bits(bits as u16).into())?,
            _ => float(width, bits)?,
        };
        write!(out, "{}{number}", if place > 0 { "," } else { "" }).ok()?;
    }
    out.push(']');
    Some(())
}
