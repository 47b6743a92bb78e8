//! The hash function that selects registers, and the estimate of the count.
//!
//! The hash is MurmurHash2's 64-bit variant A with the seed of Redis. It is part of the format, because a
//! value written by one server may be extended by another. The estimator is the "improved raw estimator" of
//! Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (arXiv:1702.01284, algorithm
//! 6). It only needs to know how often each register value occurs, and no bias tables.

/// Number of hash bits that select the register.
pub const INDEX_BITS: u32 = 14;
/// Number of hash bits in which trailing zeros are counted.
const RANK_BITS: u32 = 64 - INDEX_BITS;

const REGISTERS: f64 = (1u32 << INDEX_BITS) as f64;
/// 1 / (2 ln 2): the bias factor for infinitely many registers.
const ALPHA_INF: f64 = 0.721_347_520_444_481_7;
const HASH_SEED: u64 = 0xadc8_3b19;

/// The register of an element and its rank: 1 plus the number of trailing zeros of the remaining hash bits, 1..=51.
pub fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element, HASH_SEED);
    let index = (hash & ((1 << INDEX_BITS) - 1)) as usize;
    // The bit above the hash limits the run of zeros.
    let run = (hash >> INDEX_BITS) | (1 << RANK_BITS);
    (index, run.trailing_zeros() as u8 + 1)
}

/// MurmurHash64A (Austin Appleby), reading the input as little-endian words on every machine.
fn murmur64a(data: &[u8], seed: u64) -> u64 {
    const MUL: u64 = 0xc6a4_a793_5bd1_e995;
    const SHIFT: u32 = 47;
    let mut hash = seed ^ (data.len() as u64).wrapping_mul(MUL);
    let (words, tail) = data.as_chunks();
    for &word in words {
        let mut word = u64::from_le_bytes(word).wrapping_mul(MUL);
        word ^= word >> SHIFT;
        hash = (hash ^ word.wrapping_mul(MUL)).wrapping_mul(MUL);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0u64, |acc, &byte| acc << 8 | u64::from(byte));
        hash = (hash ^ word).wrapping_mul(MUL);
    }
    hash ^= hash >> SHIFT;
    hash = hash.wrapping_mul(MUL);
    hash ^ (hash >> SHIFT)
}

/// The number of registers with each rank. The estimator needs nothing else.
pub struct Histogram([u32; 64]);

impl Default for Histogram {
    fn default() -> Self {
        Histogram([0; 64])
    }
}

impl Histogram {
    /// Counts all registers.
    pub fn of(ranks: &[u8; super::REGISTERS]) -> Histogram {
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") {
            // SAFETY: this CPU has the instructions.
            return unsafe { super::avx2::histogram(ranks) };
        }
        Histogram::of_portably(ranks)
    }

    fn of_portably(ranks: &[u8; super::REGISTERS]) -> Histogram {
        // Neighbours often have the same rank. With counters of their own they need not wait for each other.
        let mut counts = [[0u32; 64]; 8];
        for block in ranks.as_chunks::<32>().0 {
            if *block == [0; 32] {
                counts[0][0] += 32;
                continue;
            }
            for ranks in block.as_chunks::<8>().0 {
                counts.iter_mut().zip(ranks).for_each(|(counts, rank)| counts[usize::from(rank & 63)] += 1);
            }
        }
        Histogram(std::array::from_fn(|rank| counts.iter().map(|counts| counts[rank]).sum()))
    }

    /// Counts `registers` registers with `rank` (0..=63).
    pub fn add(&mut self, rank: u8, registers: usize) {
        self.0[usize::from(rank & 63)] += registers as u32;
    }

    /// The estimated number of distinct elements. Ignores ranks above 51: no hash produces them, but a dense
    /// value written by a client may contain them.
    pub fn estimate(&self) -> u64 {
        let share = |rank: u32| f64::from(self.0[rank as usize]);
        let mut z = REGISTERS * tau((REGISTERS - share(RANK_BITS + 1)) / REGISTERS);
        for rank in (1..=RANK_BITS).rev() {
            z = (z + share(rank)) * 0.5;
        }
        z += REGISTERS * sigma(share(0) / REGISTERS);
        (ALPHA_INF * REGISTERS * REGISTERS / z).round() as u64
    }
}

/// x + sum over k >= 1 of x^(2^k) * 2^(k-1): the correction for registers with value zero.
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight, mut sum) = (x, 1.0, x);
    loop {
        power *= power;
        let before = sum;
        sum += power * weight;
        weight += weight;
        if sum == before {
            return sum;
        }
    }
}

/// (1 - x - sum over k >= 1 of (1 - x^(2^-k))^2 * 2^-k) / 3: the correction for registers with the maximum value.
fn tau(x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut root, mut weight, mut sum) = (x, 1.0, 1.0 - x);
    loop {
        root = root.sqrt();
        let before = sum;
        weight *= 0.5;
        sum -= (1.0 - root) * (1.0 - root) * weight;
        if sum == before {
            return sum / 3.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_set_counts_zero_and_a_full_histogram_stays_finite() {
        let mut empty = Histogram::default();
        empty.add(0, 16384);
        assert_eq!(empty.estimate(), 0);
        let mut top = Histogram::default();
        top.add(51, 16384);
        assert!(top.estimate() > 1 << 60);
    }

    #[test]
    fn ranks_are_counted_the_same_on_every_cpu() {
        let mut random = base::Random::new(1);
        for (lowest, span) in [(0, 1), (63, 1), (0, 64), (3, 12), (59, 5)] {
            let ranks = std::array::from_fn(|_| lowest + random.below(span) as u8);
            let mut expected = Histogram::default();
            ranks.iter().for_each(|rank| expected.add(*rank, 1));
            assert_eq!([Histogram::of(&ranks).0, Histogram::of_portably(&ranks).0], [expected.0; 2]);
        }
    }

    #[test]
    fn every_tail_length_of_the_hash_is_its_own() {
        let data = b"abcdefghijklmnopq";
        let mut seen: Vec<u64> = (0..=data.len()).map(|len| murmur64a(&data[..len], HASH_SEED)).collect();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen.len(), data.len() + 1);
    }
}
