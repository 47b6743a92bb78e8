//! Dense registers with AVX2: 32 of them in a step, which are 24 bytes. Each lane of 32 bits takes four registers.

use std::arch::x86_64::*;
use std::mem::transmute;

use super::REGISTERS;
use super::estimate::Histogram;

/// See [`super::dense::merge_into`].
#[target_feature(enable = "avx2")]
pub fn merge_into(ranks: &mut [u8; REGISTERS], registers: &[u8]) {
    // A shuffle stays within its half of the vector. The upper half is read from byte 8 on, to end with the 24 bytes.
    let lower = _mm_setr_epi8(0, 1, 2, 2, 3, 4, 5, 5, 6, 7, 8, 8, 9, 10, 11, 11);
    let to_lanes = _mm256_setr_m128i(lower, _mm_add_epi8(lower, _mm_set1_epi8(4)));
    for (ranks, bytes) in ranks.as_chunks_mut().0.iter_mut().zip(registers.as_chunks::<24>().0) {
        // SAFETY: 16 bytes are read at each pointer, and at least as many are there.
        let halves = unsafe { _mm256_loadu2_m128i(bytes[8..].as_ptr().cast(), bytes.as_ptr().cast()) };
        let (mut lanes, mut highest) = (_mm256_shuffle_epi8(halves, to_lanes), vector(*ranks));
        for byte in 0..4 {
            highest = _mm256_max_epu8(highest, _mm256_and_si256(lanes, _mm256_set1_epi32(63 << (8 * byte))));
            lanes = _mm256_slli_epi32::<2>(lanes);
        }
        *ranks = bytes_of(highest);
    }
}

/// See [`super::dense::pack`].
#[target_feature(enable = "avx2")]
pub fn pack(ranks: &[u8; REGISTERS], registers: &mut [u8]) {
    let close_gaps =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 0, 0, 0, 0));
    let join_halves = _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 0, 0);
    for (ranks, bytes) in ranks.as_chunks().0.iter().zip(registers.as_chunks_mut::<24>().0) {
        // Multiplications shift each second number to the end of its neighbour: by 6 bits, then by 12.
        let pairs = _mm256_maddubs_epi16(vector(*ranks), _mm256_set1_epi16(1 | 64 << 8));
        let lanes = _mm256_madd_epi16(pairs, _mm256_set1_epi32(1 | 4096 << 16));
        let packed = _mm256_permutevar8x32_epi32(_mm256_shuffle_epi8(lanes, close_gaps), join_halves);
        bytes.copy_from_slice(&bytes_of(packed)[..24]);
    }
}

/// See [`Histogram::of`]. Few different ranks occur, so comparing all registers with each is quicker than counting one by one.
#[target_feature(enable = "avx2")]
pub fn histogram(ranks: &[u8; REGISTERS]) -> Histogram {
    let mut histogram = Histogram::default();
    // A part is so short that a byte can count its steps, and that the rare high ranks are in few parts.
    for part in ranks.as_chunks::<32>().0.as_chunks::<64>().0 {
        let lowest = part.iter().fold(vector([u8::MAX; 32]), |low, step| _mm256_min_epu8(low, vector(*step)));
        let mut first = bytes_of(lowest).into_iter().fold(u8::MAX, u8::min);
        let mut left = part.as_flattened().len();
        while left > 0 {
            let wanted = [0, 1, 2, 3].map(|nth| first.wrapping_add(nth));
            let mut counts = [_mm256_setzero_si256(); 4];
            for step in part {
                for (count, rank) in counts.iter_mut().zip(wanted) {
                    // An equal byte gives -1.
                    *count = _mm256_sub_epi8(*count, _mm256_cmpeq_epi8(vector(*step), vector([rank; 32])));
                }
            }
            for (count, rank) in counts.into_iter().zip(wanted) {
                let sums = bytes_of(_mm256_sad_epu8(count, _mm256_setzero_si256()));
                let count = sums.as_chunks().0.iter().map(|sum| usize::from_le_bytes(*sum)).sum();
                histogram.add(rank, count);
                left -= count;
            }
            first = first.wrapping_add(4);
        }
    }
    histogram
}

#[inline(always)]
fn vector(bytes: [u8; 32]) -> __m256i {
    // SAFETY: any 32 bytes are a value of both types.
    unsafe { transmute(bytes) }
}

#[inline(always)]
fn bytes_of(vector: __m256i) -> [u8; 32] {
    // SAFETY: as above.
    unsafe { transmute(vector) }
}
