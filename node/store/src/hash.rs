//! The hash function of all tables: keys, hash fields and members.
//!
//! Clients choose the keys. With a fixed hash function, a client could send keys that all collide and make
//! every lookup slow. A cryptographic hash prevents this but costs more than the lookup itself. So the tables
//! use foldhash, which needs a few multiplications for a 16-byte key. Both of its secrets, the multipliers
//! and the start value, are derived from one random seed, because chosen keys can cancel out either one alone.
//!
//! The seed belongs to the process, not to a table. So a table can move to another core, or two tables can
//! merge, without rehashing.

use std::hash::{BuildHasher, Hasher};
use std::sync::OnceLock;

use foldhash::quality::FoldHasher;
use foldhash::{SharedSeed, fast};

/// The seed if [`set_hash_seed`] is not called. It makes the order of items in tests reproducible.
const DEFAULT_SEED: u64 = 0x243F_6A88_85A3_08D3;

/// An odd multiplier that spreads small numbers over 64 bits: 2^64 divided by the golden ratio.
const ODD: u64 = 0x9E37_79B9_7F4A_7C15;

struct Secrets {
    start: u64,
    multipliers: SharedSeed,
}

static SECRETS: OnceLock<Secrets> = OnceLock::new();

impl Secrets {
    fn new(seed: u64) -> Secrets {
        // The start value must differ from the seed that the multipliers are derived from.
        let start = (seed ^ ODD).wrapping_mul(ODD);
        Secrets { start, multipliers: SharedSeed::from_u64(seed) }
    }
}

/// Sets the seed of the process. Call it once at startup, before any table exists. Returns false and changes
/// nothing if the seed is already set or a key has been hashed.
pub fn set_hash_seed(seed: u64) -> bool {
    SECRETS.set(Secrets::new(seed)).is_ok()
}

/// The hash of `key` with the seed of the process. Every bit depends on every byte.
#[inline]
pub fn key_hash(key: &[u8]) -> u64 {
    let secrets = SECRETS.get_or_init(|| Secrets::new(DEFAULT_SEED));
    // Foldhash does not include the length. Without it, keys of zero bytes would all have the same hash.
    let start = secrets.start.wrapping_add((key.len() as u64).wrapping_mul(ODD));
    let mut hasher = FoldHasher::with_seed(start, &secrets.multipliers);
    hasher.write(key);
    hasher.finish()
}

/// Hashers with the seed of the process, for other maps of what clients have chosen.
#[derive(Clone, Copy, Default)]
pub struct Seeded;

impl BuildHasher for Seeded {
    type Hasher = fast::FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        let secrets = SECRETS.get_or_init(|| Secrets::new(DEFAULT_SEED));
        fast::FoldHasher::with_seed(secrets.start, &secrets.multipliers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_of_similar_keys_are_even() {
        const KEYS: u32 = 20_000;
        let mut set = [0u32; 64];
        for i in 0..KEYS {
            let hash = key_hash(format!("key:{i:012}").as_bytes());
            for (bit, count) in set.iter_mut().enumerate() {
                *count += (hash >> bit) as u32 & 1;
            }
        }
        // Five standard deviations of a fair coin.
        let slack = 5 * (KEYS as f64).sqrt() as u32 / 2;
        assert!(set.iter().all(|c| c.abs_diff(KEYS / 2) < slack), "{set:?}");
    }

    #[test]
    fn length_and_zeros_count() {
        let zeros = [0u8; 300];
        let mut hashes: Vec<u64> = (0..300).map(|len| key_hash(&zeros[..len])).collect();
        hashes.sort_unstable();
        hashes.dedup();
        assert_eq!(hashes.len(), 300);
        // A half of zeros must not cancel out the other half.
        let mut key = [0u8; 16];
        key[15] = 1;
        assert_ne!(key_hash(&key), key_hash(&zeros[..16]));
    }

    #[test]
    fn seed_is_set_once() {
        key_hash(b"any");
        assert!(!set_hash_seed(1));
    }
}
