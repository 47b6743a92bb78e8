//! Routine lines that many cores write for one event, such as the loss of a machine.
//!
//! Lines are of one kind if they differ only in numbers, IDs and addresses. The first of a burst are written, and one more
//! line counts the rest.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, PoisonError};

use super::{Level, write_for_process};
use crate::clock;

/// How many lines of a burst are written.
const WRITTEN: usize = 2;
const BURST_MS: u64 = 5000;

/// The current bursts of a process.
#[derive(Default)]
pub struct Bursts(Mutex<Vec<Burst>>);

struct Burst {
    kind: u64,
    level: Level,
    first_line: String,
    began_ms: u64,
    lines: usize,
}

impl Bursts {
    /// Counts a line, and returns whether to write it.
    pub(super) fn admit(&self, level: Level, text: &str, now_ms: u64) -> bool {
        let mut hasher = DefaultHasher::new();
        text.split(' ')
            .filter(|word| !word.bytes().any(|b| b.is_ascii_digit()))
            .for_each(|word| word.hash(&mut hasher));
        let (kind, mut bursts) = (hasher.finish(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let Some(burst) = bursts.iter_mut().find(|burst| burst.kind == kind && !burst.is_over(now_ms)) else {
            bursts.push(Burst { kind, level, first_line: text.to_owned(), began_ms: now_ms, lines: 1 });
            return true;
        };
        burst.lines += 1;
        burst.lines <= WRITTEN
    }

    /// Logs how many lines were left out: of the bursts that are over, or of `all`.
    pub fn sum_up(&self, all: bool) {
        let now_ms = if all { u64::MAX } else { clock::unix_ms() };
        self.take_sums(now_ms).into_iter().for_each(|(level, text)| write_for_process(level, &text));
    }

    fn take_sums(&self, now_ms: u64) -> Vec<(Level, String)> {
        let mut bursts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let over = bursts.extract_if(.., |burst| burst.is_over(now_ms)).filter(|burst| burst.lines > WRITTEN);
        let sum = |burst: &Burst| {
            format!("Left out {} more like this earlier line: {}", burst.lines - WRITTEN, burst.first_line)
        };
        over.map(|burst| (burst.level, sum(&burst))).collect()
    }
}

impl Burst {
    fn is_over(&self, now_ms: u64) -> bool {
        // The clock may have been set back.
        now_ms.abs_diff(self.began_ms) >= BURST_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_one_kind_are_counted_and_hide_no_other() {
        let bursts = Bursts::default();
        let admit = |text: &str, now_ms| bursts.admit(Level::Notice, text, now_ms);
        assert_eq!((0..50).filter(|n| admit(&format!("Node a{n} is down"), *n)).count(), WRITTEN);
        assert!(admit("Node a1 is back", 0) && bursts.take_sums(50).is_empty());
        assert!(admit("Node b1 is down", BURST_MS));
        let sum = "Left out 48 more like this earlier line: Node a0 is down";
        assert_eq!(bursts.take_sums(BURST_MS), [(Level::Notice, sum.to_owned())]);
    }
}
