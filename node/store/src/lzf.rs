//! LZF compression, used for strings in RDB files and for inner nodes of lists. The format is LibLZF's (Marc
//! Lehmann); the code is our own.
//!
//! ```text
//! 000nnnnn                    n+1 literal bytes follow
//! lllooooo oooooooo           copy l+2 bytes (l from 1 to 6) from o+1 bytes back
//! 111ooooo llllllll oooooooo  copy l+9 bytes from o+1 bytes back
//! ```
//!
//! The compressor remembers the last position of each hash of three bytes. Clearing this table for every
//! string would cost more than compressing a short string. So positions continue from string to string, and
//! positions before the current string are ignored.

const HASH_BITS: u32 = 13;
/// Maximum distance of a copy.
const DISTANCE_MAX: usize = 1 << 13;
const LITERALS_MAX: usize = 32;
const COPY_MAX: usize = 264;
/// Maximum expansion per compressed byte: a copy of 264 bytes takes three bytes.
const EXPANSION_MAX: usize = COPY_MAX / 3;

/// After this many bytes without a match, the compressor tries only every second position, after twice as
/// many every third, and so on up to [`STRIDE_MAX`]. Incompressible data then costs little (SAVE of random
/// values of 1000 bytes takes half the time), and a match is found at most a few bytes late.
const SKIP_AFTER: usize = 64;
const STRIDE_MAX: usize = 16;

/// The state of the compressor, reused for many strings.
pub struct Compressor {
    /// For each hash, the last position plus one; 0 if there is none.
    last_positions: Box<[u32; 1 << HASH_BITS]>,
    /// Position of the first byte of the current string.
    base: u32,
}

impl Default for Compressor {
    fn default() -> Compressor {
        Compressor { last_positions: Box::new([0; 1 << HASH_BITS]), base: 0 }
    }
}

impl Compressor {
    /// Appends the compressed form of `text` to `out`. Returns false and appends nothing if the result would
    /// not be shorter than `limit` bytes.
    pub fn compress(&mut self, text: &[u8], limit: usize, out: &mut Vec<u8>) -> bool {
        let Ok(len) = u32::try_from(text.len()) else { return false };
        if self.base.checked_add(len).is_none_or(|end| end == u32::MAX) {
            self.last_positions.fill(0);
            self.base = 0;
        }
        // Room for the worst case, so that the loop need not grow the vector.
        let start = out.len();
        out.resize(start + text.len() + text.len() / LITERALS_MAX + 2 * CHUNK, 0);
        let packed_len = pack(text, &mut self.last_positions, self.base + 1, &mut out[start..]);
        self.base += len;
        out.truncate(start + if packed_len < limit { packed_len } else { 0 });
        packed_len < limit
    }
}

/// Compresses `text`, whose first byte has the position `first`. Returns the number of bytes written.
fn pack(text: &[u8], positions: &mut [u32; 1 << HASH_BITS], first: u32, out: &mut [u8]) -> usize {
    // Stores `at` for the three low bytes of a word, and returns the distance to what was stored before.
    let mut remember = |word: u32, at: usize| {
        let (hash, own) = ((word << 8).wrapping_mul(0x9E37_79B1) >> (32 - HASH_BITS), first + at as u32);
        (own - std::mem::replace(&mut positions[hash as usize], own)) as usize
    };
    let word_at = |at: usize| text.get(at..)?.first_chunk().copied().map(u32::from_le_bytes);
    let (mut at, mut literals, mut written) = (0, 0, 0);
    while let Some(word) = word_at(at) {
        let distance = remember(word, at);
        if distance > at.min(DISTANCE_MAX) || word_at(at - distance).is_none_or(|old| (old ^ word) << 8 != 0)
        {
            at += 1;
            if at - literals > SKIP_AFTER {
                at += skipped(at - literals);
            }
            continue;
        }
        written += write_literals(&text[literals..], at - literals, &mut out[written..]);
        let longest = COPY_MAX.min(text.len() - at);
        let same = common_start(&text[at - distance..][..longest], &text[at..][..longest]);
        written += write_copy(distance, same, &mut out[written..]);
        at += same;
        literals = at;
        // Also remember positions inside the copy. The last two are enough.
        if let Some(word) = word_at(at - 2) {
            remember(word, at - 2);
            remember(word >> 8, at - 1);
        }
    }
    written + write_literals(&text[literals..], text.len() - literals, &mut out[written..])
}

/// The number of positions to leave out after so many bytes without a match.
#[cold]
fn skipped(literals: usize) -> usize {
    (literals / SKIP_AFTER).min(STRIDE_MAX - 1)
}

/// The number of equal bytes at the start of two texts of one length.
#[inline]
fn common_start(a: &[u8], b: &[u8]) -> usize {
    let mut same = 0;
    for (a, b) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
        match u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b) {
            0 => same += 8,
            differing => return same + differing.trailing_zeros() as usize / 8,
        }
    }
    same + a[same..].iter().zip(&b[same..]).take_while(|(a, b)| a == b).count()
}

/// Writes the first `count` bytes of `text` as they are. Returns the number of bytes that takes.
#[inline(always)]
fn write_literals(text: &[u8], count: usize, out: &mut [u8]) -> usize {
    if let (..=CHUNK, Some(chunk)) = (count, text.first_chunk::<CHUNK>()) {
        // A copy of a constant length needs no call.
        out[1..=CHUNK].copy_from_slice(chunk);
        out[0] = count.wrapping_sub(1) as u8;
        return count + usize::from(count > 0);
    }
    for (run, out) in text[..count].chunks(LITERALS_MAX).zip(out.chunks_mut(1 + LITERALS_MAX)) {
        out[0] = (run.len() - 1) as u8;
        out[1..=run.len()].copy_from_slice(run);
    }
    count + count.div_ceil(LITERALS_MAX)
}

#[inline(always)]
fn write_copy(distance: usize, len: usize, out: &mut [u8]) -> usize {
    let ([high, low], len) = ((distance as u16 - 1).to_be_bytes(), len - 2);
    let (bytes, count) = match len {
        0..7 => ([(len << 5) as u8 | high, low, 0], 2),
        _ => ([7 << 5 | high, (len - 7) as u8, low], 3),
    };
    out[..3].copy_from_slice(&bytes);
    count
}

/// Size of one copy step. A step may write past the requested end, so the output buffer has this much extra room.
const CHUNK: usize = LITERALS_MAX / 2;

/// Decompresses `packed` to exactly `len` bytes. `None` if the data is malformed or has another length.
/// Memory use is limited by the size of `packed`, so a wrong `len` cannot cause a huge allocation.
pub fn decompress(packed: &[u8], len: usize) -> Option<Vec<u8>> {
    if len > packed.len().saturating_mul(EXPANSION_MAX) {
        return None;
    }
    let mut out = vec![0; len + CHUNK];
    let (mut at, mut rest) = (0, packed);
    while let Some((&control, behind)) = rest.split_first() {
        let kind = usize::from(control >> 5);
        let count = if kind == 0 {
            let count = usize::from(control) + 1;
            literals(&mut out, at, behind, count)?;
            rest = &behind[count..];
            count
        } else {
            let (more, behind) = if kind == 7 { split_byte(behind)? } else { (0, behind) };
            let (low, behind) = split_byte(behind)?;
            let distance = (usize::from(control & 0x1F) << 8 | low) + 1;
            copy_back(&mut out, at, distance, kind + more + 2)?;
            rest = behind;
            kind + more + 2
        };
        at += count;
    }
    out.truncate(len);
    (at == len).then_some(out)
}

fn split_byte(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (&byte, rest) = bytes.split_first()?;
    Some((usize::from(byte), rest))
}

/// Checks that `count` bytes at `at` fit into the requested output.
fn has_room(out: &[u8], at: usize, count: usize) -> Option<()> {
    (at + count + CHUNK <= out.len()).then_some(())
}

/// Copies the first `count` bytes of `from` to `at`.
fn literals(out: &mut [u8], at: usize, from: &[u8], count: usize) -> Option<()> {
    has_room(out, at, count)?;
    match from.first_chunk::<LITERALS_MAX>() {
        // A copy of a constant length is faster than one of the exact length, and the buffer has room for it.
        Some(chunk) if count > CHUNK => out[at..at + LITERALS_MAX].copy_from_slice(chunk),
        Some(chunk) => out[at..at + CHUNK].copy_from_slice(&chunk[..CHUNK]),
        None => out[at..at + count].copy_from_slice(from.get(..count)?),
    }
    Some(())
}

/// Copies `count` bytes from `distance` bytes before `at` to `at`. Source and destination may overlap.
fn copy_back(out: &mut [u8], at: usize, distance: usize, count: usize) -> Option<()> {
    has_room(out, at, count)?;
    let from = at.checked_sub(distance)?;
    if distance >= CHUNK {
        for i in (0..count).step_by(CHUNK) {
            let chunk: [u8; CHUNK] = out[from + i..from + i + CHUNK].try_into().expect("as long");
            out[at + i..at + i + CHUNK].copy_from_slice(&chunk);
        }
    } else {
        (0..count).for_each(|i| out[at + i] = out[from + i]);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Random;

    #[test]
    fn what_was_compressed_comes_back() {
        let mut random = Random::new(7);
        let mut compressor = Compressor::default();
        for round in 0..3000 {
            let letters = 1 + random.below(if round % 3 == 0 { 256 } else { 4 });
            let len = random.below(if round % 100 == 0 { 100_000 } else { 600 }) as usize;
            let text: Vec<u8> = (0..len).map(|_| random.below(letters) as u8).collect();
            let mut out = b"before".to_vec();
            if compressor.compress(&text, len, &mut out) {
                assert!(out.len() - 6 < len);
                assert_eq!(decompress(&out[6..], len).as_deref(), Some(&text[..]));
                assert_eq!(decompress(&out[6..], len + 1), None);
            } else {
                assert_eq!(out, b"before");
            }
        }
        let text = vec![b'a'; 10_000];
        let mut out = Vec::new();
        assert!(compressor.compress(&text, text.len(), &mut out) && out.len() < 150);
    }

    #[test]
    fn texts_that_grow_come_back_while_positions_wrap() {
        let mut random = Random::new(8);
        let mut compressor = Compressor { base: u32::MAX - 100_000, ..Compressor::default() };
        for len in 0..1000 {
            // The shortest copies between the runs that cost most.
            let run = [LITERALS_MAX + 1, 1, len][len % 3];
            let text: Vec<u8> =
                (0..len).map(|at| if at % (run + 3) < 3 { 0 } else { random.next_u64() as u8 }).collect();
            let mut out = Vec::new();
            assert!(compressor.compress(&text, usize::MAX, &mut out));
            assert_eq!(decompress(&out, len), Some(text));
        }
    }

    #[test]
    fn hostile_bytes_are_refused() {
        assert_eq!(decompress(b"\x00a", 1).as_deref(), Some(&b"a"[..]));
        assert_eq!(decompress(b"\x00a\x20\x01", 4), None, "farther back than the start");
        assert_eq!(decompress(b"\x05ab", 6), None, "too few literals");
        assert_eq!(decompress(b"\x00a\xE0", 9), None, "cut off");
        assert_eq!(decompress(b"\x00a", usize::MAX), None, "no memory for an empty promise");
        let mut random = Random::new(9);
        for _ in 0..20_000 {
            let bytes: Vec<u8> = (0..random.below(40)).map(|_| random.next_u64() as u8).collect();
            if let Some(out) = decompress(&bytes, random.below(300) as usize) {
                assert!(out.len() < 300);
            }
        }
    }
}
