//! Fast copies of short byte strings. For most keys, small values and replies, the call of `memcpy` costs
//! more than the copy.

use std::mem::MaybeUninit;

/// The length of the longest string that counts as short.
pub(crate) const SHORT_MAX: usize = 64;

/// Appends `bytes` to `out`.
#[inline]
pub fn append_short(out: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() > SHORT_MAX {
        return out.extend_from_slice(bytes);
    }
    out.reserve(bytes.len());
    copy_short(bytes, out.spare_capacity_mut());
    // SAFETY: as many bytes were just written.
    unsafe { out.set_len(out.len() + bytes.len()) };
}

/// The headers of short bulk strings, each filled up to a word.
const BULK_HEADERS: [[u8; 8]; SHORT_MAX + 1] = {
    let mut headers = [[0; 8]; SHORT_MAX + 1];
    let mut len = 0;
    while len <= SHORT_MAX {
        let (tens, ones) = (b'0' + len as u8 / 10, b'0' + len as u8 % 10);
        headers[len] = match len {
            0..10 => [b'$', ones, b'\r', b'\n', 0, 0, 0, 0],
            _ => [b'$', tens, ones, b'\r', b'\n', 0, 0, 0],
        };
        len += 1;
    }
    headers
};

/// Appends a short string as a bulk string. The capacity is checked once, and the length is set once.
#[inline]
pub(crate) fn append_short_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    let header = BULK_HEADERS[bytes.len()];
    let start = if bytes.len() < 10 { 4 } else { 5 };
    let end = start + bytes.len();
    out.reserve(header.len() + bytes.len());
    let room = &mut out.spare_capacity_mut()[..header.len() + bytes.len()];
    write(header, room);
    copy_short(bytes, &mut room[start..]);
    write(*b"\r\n", &mut room[end..]);
    // SAFETY: the header, the string and the line end were just written without a gap.
    unsafe { out.set_len(out.len() + end + 2) };
}

/// Writes a short string to the start of `room`: as two halves that may overlap, without a call or a loop.
#[inline(always)]
fn copy_short(bytes: &[u8], room: &mut [MaybeUninit<u8>]) {
    let room = &mut room[..bytes.len()];
    match bytes.len() {
        len if len > 32 => copy_halves::<32>(bytes, room),
        len if len > 16 => copy_halves::<16>(bytes, room),
        len if len >= 8 => copy_halves::<8>(bytes, room),
        len if len >= 4 => copy_halves::<4>(bytes, room),
        len if len >= 2 => copy_halves::<2>(bytes, room),
        _ => copy_halves::<1>(bytes, room),
    }
}

/// Copies `bytes`, whose length is 0 or between `HALF` and `2 * HALF`.
#[inline(always)]
fn copy_halves<const HALF: usize>(bytes: &[u8], room: &mut [MaybeUninit<u8>]) {
    debug_assert!(bytes.len() <= 2 * HALF);
    if let (Some(first), Some(last)) = (bytes.first_chunk::<HALF>(), bytes.last_chunk::<HALF>()) {
        write(*first, room);
        write(*last, &mut room[bytes.len() - HALF..]);
    }
}

#[inline(always)]
fn write<const LEN: usize>(bytes: [u8; LEN], room: &mut [MaybeUninit<u8>]) {
    room[..LEN].copy_from_slice(&bytes.map(MaybeUninit::new));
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

    #[test]
    fn appends_bulk_strings_of_any_short_length() {
        let text: Vec<u8> = (1..=SHORT_MAX as u8).collect();
        for len in 0..=SHORT_MAX {
            let mut out = b"front".to_vec();
            append_short_bulk(&mut out, &text[..len]);
            assert_eq!(out, [format!("front${len}\r\n").as_bytes(), &text[..len], b"\r\n"].concat());
        }
    }
}
