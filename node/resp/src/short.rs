//! Fast copies of short byte strings. For most keys, small values and replies, the call of `memcpy` costs
//! more than the copy.

/// Appends `bytes` to `out`. Up to 64 bytes are copied as two halves that may overlap, without a call or a loop.
#[inline]
pub fn append_short(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        33..=64 => append_overlapping_halves::<32>(out, bytes),
        17..=32 => append_overlapping_halves::<16>(out, bytes),
        8..=16 => append_overlapping_halves::<8>(out, bytes),
        4..=7 => append_overlapping_halves::<4>(out, bytes),
        1 => out.push(bytes[0]),
        2..=3 => append_overlapping_halves::<2>(out, bytes),
        _ => out.extend_from_slice(bytes),
    }
}

/// Appends `bytes`, whose length is between `HALF` and `2 * HALF`.
#[inline]
fn append_overlapping_halves<const HALF: usize>(out: &mut Vec<u8>, bytes: &[u8]) {
    let (Some(first), Some(last)) = (bytes.first_chunk::<HALF>(), bytes.last_chunk::<HALF>()) else { return };
    let start = out.len();
    out.reserve(2 * HALF);
    out.extend_from_slice(first);
    out.truncate(start + bytes.len() - HALF);
    out.extend_from_slice(last);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_any_length() {
        let text: Vec<u8> = (0..100).collect();
        for len in 0..text.len() {
            let mut out = b"front".to_vec();
            append_short(&mut out, &text[..len]);
            assert_eq!(out, [b"front", &text[..len]].concat());
        }
    }
}
