//! The checksum of RDB files and DUMP payloads: CRC-64 with the Jones polynomial, as in Redis.
//!
//! The usual algorithm with one table of 256 entries processes a byte per step, 0.4 GB/s. That would take a
//! considerable part of the time of a save. With eight tables, eight bytes are processed per step ("slicing
//! by 8", Intel 2006). A CPU that multiplies without carries takes 64 bytes per step (`folding`).

/// The polynomial in reversed bit order.
const POLYNOMIAL: u64 = 0x95AC_9329_AC4B_C9B5;
const SLICES: usize = 8;

const fn tables() -> [[u64; 256]; SLICES] {
    let mut tables = [[0; 256]; SLICES];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte as u64;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ POLYNOMIAL } else { crc >> 1 };
            bit += 1;
        }
        tables[0][byte] = crc;
        byte += 1;
    }
    let mut slice = 1;
    while slice < SLICES {
        let mut byte = 0;
        while byte < 256 {
            let crc = tables[slice - 1][byte];
            tables[slice][byte] = crc >> 8 ^ tables[0][(crc & 0xFF) as usize];
            byte += 1;
        }
        slice += 1;
    }
    tables
}

static TABLES: [[u64; 256]; SLICES] = tables();

/// Continues the checksum `crc` (0 at the start) with `bytes`.
pub fn update(crc: u64, bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    if bytes.len() >= 2 * folding::BLOCK && is_x86_feature_detected!("pclmulqdq") {
        let (blocks, rest) = bytes.as_chunks();
        // SAFETY: this CPU has the instruction.
        let folded = unsafe { folding::fold(crc, blocks) };
        return update_by_tables(update_by_tables(0, &folded), rest);
    }
    update_by_tables(crc, bytes)
}

fn update_by_tables(mut crc: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<SLICES>();
    for &word in words {
        let word = crc ^ u64::from_le_bytes(word);
        crc = (0..SLICES).fold(0, |crc, i| crc ^ TABLES[SLICES - 1 - i][(word >> (8 * i)) as usize & 0xFF]);
    }
    rest.iter().fold(crc, |crc, &byte| crc >> 8 ^ TABLES[0][(crc as u8 ^ byte) as usize])
}

/// A checksum is the remainder of a division of polynomials. So a block can be removed if it is multiplied by the
/// remainder of x^512 and added to the block 512 bits later.
#[cfg(target_arch = "x86_64")]
mod folding {
    use std::arch::x86_64::{__m128i, _mm_clmulepi64_si128, _mm_set_epi64x, _mm_xor_si128};
    use std::mem::transmute;

    pub const BLOCK: usize = 64;

    /// The factor that moves 64 bits by `distance`. In reversed bit order the multiplication adds one bit by itself.
    const fn factor(mut distance: usize) -> i64 {
        let mut power: u64 = 1 << 63;
        while distance > 1 {
            power = if power & 1 == 1 { power >> 1 ^ super::POLYNOMIAL } else { power >> 1 };
            distance -= 1;
        }
        power as i64
    }

    /// One block whose checksum is that of `blocks` after `crc`.
    #[target_feature(enable = "pclmulqdq")]
    pub fn fold(crc: u64, blocks: &[[u8; BLOCK]]) -> [u8; BLOCK] {
        // SAFETY: any 64 bytes are a value of both types.
        let vectors = |block| unsafe { transmute::<[u8; BLOCK], [__m128i; 4]>(block) };
        let factors = _mm_set_epi64x(const { factor(8 * BLOCK) }, const { factor(8 * BLOCK + 64) });
        let mut sums = vectors(blocks[0]);
        sums[0] = _mm_xor_si128(sums[0], _mm_set_epi64x(0, crc as i64));
        for block in &blocks[1..] {
            for (sum, next) in sums.iter_mut().zip(&vectors(*block)) {
                let first = _mm_clmulepi64_si128::<0x00>(*sum, factors);
                let second = _mm_clmulepi64_si128::<0x11>(*sum, factors);
                *sum = _mm_xor_si128(_mm_xor_si128(first, *next), second);
            }
        }
        // SAFETY: as above.
        unsafe { transmute(sums) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_is_the_same_on_every_cpu() {
        let mut random = base::Random::new(1);
        let bytes: Vec<u8> = (0..700).map(|_| random.next_u64() as u8).collect();
        for part in (0..bytes.len()).map(|from| &bytes[from..]) {
            let crc = random.next_u64();
            assert_eq!(update(crc, part), update_by_tables(crc, part), "{} bytes", part.len());
        }
    }

    #[test]
    fn known_sum_whole_and_in_parts() {
        let text = b"123456789";
        assert_eq!(update(0, text), 0xE9C6_D914_C4B8_D9CA);
        let long: Vec<u8> = (0..1000u32).map(|i| (i * 7) as u8).collect();
        for cut in [0, 1, 7, 8, 9, 500, 999, 1000] {
            assert_eq!(update(update(0, &long[..cut]), &long[cut..]), update(0, &long), "cut at {cut}");
        }
    }
}
