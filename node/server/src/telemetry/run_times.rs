//! The distribution of a command's run times.
//!
//! Most runs take less than the smallest step of a histogram in microseconds. They are counted separately, because
//! finding the right bucket for them costs more than counting.
//!
//! A whole histogram takes 24 KiB, for each command on each core. So only the buckets that are in use are stored, and the
//! histogram is made for a report.

use hdrhistogram::Histogram;

/// Longest run time that is distinguished, in microseconds.
const MAX_US: u64 = 1_000_000_000;

/// The leading bits of a run time that select its bucket in a histogram with two significant digits.
const BUCKET_BITS: u32 = 8;

/// Shorter runs count as one microsecond.
const BRIEF_NS: u64 = 2_000;

/// The run times of a command.
#[derive(Debug, Default, Clone)]
pub struct RunTimes {
    brief: u64,
    /// The least run time of each bucket in microseconds, ascending, with its count.
    longer: Vec<(u64, u64)>,
}

impl RunTimes {
    /// Counts a run.
    #[inline]
    pub fn record(&mut self, nanoseconds: u64) {
        if nanoseconds < BRIEF_NS {
            self.brief += 1;
        } else {
            self.record_longer((nanoseconds / 1000).min(MAX_US));
        }
    }

    fn record_longer(&mut self, us: u64) {
        let dropped_bits = (us.ilog2() + 1).saturating_sub(BUCKET_BITS);
        let least = us >> dropped_bits << dropped_bits;
        match self.longer.binary_search_by_key(&least, |bucket| bucket.0) {
            Ok(index) => self.longer[index].1 += 1,
            Err(index) => self.longer.insert(index, (least, 1)),
        }
    }

    /// Whether no run was counted.
    pub fn is_empty(&self) -> bool {
        self.brief == 0 && self.longer.is_empty()
    }

    /// Adds the run times of the same command on another core.
    pub fn merge(&mut self, other: RunTimes) {
        self.brief += other.brief;
        self.longer.extend(other.longer);
        // This sort merges the two ascending parts in one pass.
        self.longer.sort_by_key(|bucket| bucket.0);
        self.longer.dedup_by(|next, kept| {
            let is_same = next.0 == kept.0;
            kept.1 += if is_same { next.1 } else { 0 };
            is_same
        });
    }

    /// All runs in microseconds; short ones count as 1.
    pub fn histogram(&self) -> Histogram<u64> {
        let mut all = empty();
        self.longer.iter().for_each(|(us, count)| all.saturating_record_n(*us, *count));
        all.record_n(1, self.brief).expect("one is within bounds");
        all
    }
}

fn empty() -> Histogram<u64> {
    Histogram::new_with_max(MAX_US, 2).expect("constants within bounds")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_buckets_are_those_of_a_whole_histogram() {
        let (mut parts, mut whole) = (<[RunTimes; 2]>::default(), empty());
        let mut random = base::Random::new(1);
        for run in 0..5000 {
            let us = 1 + random.below(1 << (run % 29));
            parts[run % 2].record(us * 1000);
            whole.saturating_record(us);
        }
        let [mut all, other] = parts;
        all.merge(other);
        assert!(all.histogram() == whole && 1 + all.longer.len() == whole.iter_recorded().count());
    }

    #[test]
    fn brief_and_longer_runs_are_told_apart_and_together() {
        let (mut here, mut there) = (RunTimes::default(), RunTimes::default());
        assert!(here.is_empty());
        [0, 999, 1_000, 1_999].into_iter().for_each(|ns| here.record(ns));
        assert!(!here.is_empty());
        there.record(2_000);
        there.record(1);
        there.record(u64::MAX);
        here.merge(there);
        let all = here.histogram();
        assert_eq!((all.len(), all.count_at(1), all.count_at(2)), (7, 5, 1));
        assert!(all.max() >= MAX_US);
    }
}
