//! The best hits of the cores that have ended their jobs. A core that ends later need not load the hits that these beat.
//! That saves most of the loading without a further round, and a document is still loaded in the slice in which it matched.

use std::sync::{Mutex, PoisonError};

use crate::job::{Hit, Rank};
use crate::scalar::Scalar;

/// A rank, and the beginning of a key. If one is less than another, its hit is better.
type Place = (i64, [u8; 40]);

/// The places of those hits. No core allocates in it, so without capacity it does nothing.
#[derive(Default)]
pub(crate) struct Leaders(Mutex<Vec<Place>>);

fn place_of(hit: &Hit) -> Option<Place> {
    let Rank(Scalar::Number(number), is_descending) = hit.rank else { return None };
    // The order of `Scalar`, for integers.
    let bits = (number + 0.0).to_bits() as i64;
    let (rank, mut key) = (if bits < 0 { bits ^ i64::MAX } else { bits }, [0; 40]);
    let len = hit.key.len().min(key.len());
    key[..len].copy_from_slice(&hit.key[..len]);
    Some((if is_descending { !rank } else { rank }, key))
}

impl Leaders {
    /// For jobs that keep so many hits.
    pub(crate) fn new(keeps: usize) -> Leaders {
        Leaders(Mutex::new(Vec::with_capacity(2 * keeps)))
    }

    /// Enters the final `hits` of a job, and removes those that cannot be among the best `keeps`.
    pub(crate) fn sift(&self, hits: &mut Vec<Hit>, keeps: usize) {
        let mut best = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if best.len() + hits.len() > best.capacity() {
            return;
        }
        best.extend(hits.iter().filter_map(place_of));
        if best.len() > keeps {
            let last = *best.select_nth_unstable(keeps - 1).1;
            best.truncate(keeps);
            drop(best);
            hits.retain(|hit| place_of(hit).is_none_or(|place| place <= last));
        }
    }
}
