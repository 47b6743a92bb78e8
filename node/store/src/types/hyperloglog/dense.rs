//! Dense registers: 16384 numbers of 6 bits, packed starting at the lowest bit.
//!
//! ```text
//!   byte 0     byte 1     byte 2       four registers fill three bytes exactly
//! +--------+ +--------+ +--------+
//! |11000000| |22221111| |33333322|
//! +--------+ +--------+ +--------+
//! ```

use super::REGISTERS;

const BITS: usize = 6;
const MASK: u32 = (1 << BITS) - 1;
/// Size in bytes of all registers.
pub const LEN: usize = REGISTERS * BITS / 8;

/// Sets register `index` to `rank` if its value is lower. Returns true if it was.
pub fn raise(registers: &mut [u8], index: usize, rank: u8) -> bool {
    let group = &mut registers[index / 4 * 3..][..3];
    let shift = index % 4 * BITS;
    let word = u32::from_le_bytes([group[0], group[1], group[2], 0]);
    if word >> shift & MASK >= u32::from(rank) {
        return false;
    }
    let word = word & !(MASK << shift) | u32::from(rank) << shift;
    group.copy_from_slice(&word.to_le_bytes()[..3]);
    true
}

/// Calls `visit(index, rank)` for every register in order.
pub fn each(registers: &[u8], mut visit: impl FnMut(usize, u8)) {
    for (group, bytes) in registers.as_chunks::<3>().0.iter().enumerate() {
        let word = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
        for slot in 0..4 {
            visit(group * 4 + slot, (word >> (slot * BITS) & MASK) as u8);
        }
    }
}

/// Raises each of `ranks` to the register of the same index.
pub fn merge_into(ranks: &mut [u8; REGISTERS], registers: &[u8]) {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: this CPU has the instructions.
        return unsafe { super::avx2::merge_into(ranks, registers) };
    }
    merge_portably(ranks, registers);
}

fn merge_portably(ranks: &mut [u8; REGISTERS], registers: &[u8]) {
    for (ranks, &[a, b, c]) in ranks.as_chunks_mut::<4>().0.iter_mut().zip(registers.as_chunks().0) {
        let found = [a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2];
        *ranks = std::array::from_fn(|i| ranks[i].max(found[i] & MASK as u8));
    }
}

/// Sets all registers to `ranks`, which are below 64.
pub fn pack(ranks: &[u8; REGISTERS], registers: &mut [u8]) {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: this CPU has the instructions.
        return unsafe { super::avx2::pack(ranks, registers) };
    }
    pack_portably(ranks, registers);
}

fn pack_portably(ranks: &[u8; REGISTERS], registers: &mut [u8]) {
    for (&[a, b, c, d], bytes) in ranks.as_chunks().0.iter().zip(registers.as_chunks_mut().0) {
        *bytes = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_at_once_is_the_same_as_one_by_one() {
        let mut random = base::Random::new(1);
        let registers: Vec<u8> = (0..LEN).map(|_| random.next_u64() as u8).collect();
        let ranks: [u8; REGISTERS] = std::array::from_fn(|_| random.below(64) as u8);
        let mut expected = registers.clone();
        for (index, rank) in ranks.iter().enumerate() {
            raise(&mut expected, index, *rank);
        }
        for merge in [merge_into, merge_portably] {
            for pack in [pack, pack_portably] {
                let (mut merged, mut packed) = (ranks, vec![0xFF; LEN]);
                merge(&mut merged, &registers);
                pack(&merged, &mut packed);
                assert!(packed == expected);
            }
        }
    }

    #[test]
    fn registers_do_not_touch_their_neighbours() {
        let mut registers = vec![0; LEN];
        let rank = |index: usize| (index * 7 % 63 + 1) as u8;
        for index in (0..REGISTERS).rev() {
            assert!(raise(&mut registers, index, rank(index)));
            assert!(!raise(&mut registers, index, rank(index)));
        }
        let mut seen = 0;
        each(&registers, |index, value| {
            assert_eq!(value, rank(index), "register {index}");
            seen += 1;
        });
        assert_eq!(seen, REGISTERS);
    }
}
