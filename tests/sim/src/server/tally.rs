//! The exceptions to the promises in `checks`, and how much of the workload each excuses.
//!
//! An exception is to one promise, and applies to single writes or replies: `exceptions` works out to which. It *covers*
//! a write whose loss or tear would go unnoticed at the end of the run, and *excuses* one to which that has happened.

use std::collections::BTreeMap;

use kernel::count;

use super::books::{Outcome, Write};
use super::checks::{
    CURRENT, DELETES_STAY, HEALS, Judge, KEYS_COUNT_ONCE, PIPELINES, STARTS_AND_EXITS, SURVIVES, WHOLE,
    WRITES_STAY,
};

/// A reason for which a promise may not hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exception(&'static Counters);

/// The names under which an exception is counted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Counters {
    times: &'static str,
    covered: &'static str,
    excused: &'static str,
}

macro_rules! exceptions {
    ($($promise:ident { $($name:ident: $text:literal,)+ })+) => {
        $($(pub const $name: Exception = Exception(&Counters {
            times: concat!("exception: ", $text),
            covered: concat!("exception covers: ", $text),
            excused: concat!("exception excuses: ", $text),
        });)+)+

        const BY_PROMISE: &[(&str, &[Exception])] = &[$(($promise, &[$($name),+])),+];
    };
}

// Those with a star are weaknesses that Redis does not have. The change that removes one removes its line. The others
// follow from the settings, or are the same in Redis.
exceptions! {
    WRITES_STAY {
        NOT_SAVED: "a write after the last snapshot",
        NOT_SYNCED: "a power cut before the fsync of everysec",
        DISK_ERROR: "a crash while the AOF cannot be written",
        AOF_SWITCH: "an end while appendonly is being switched",
        EVICTED: "eviction by an allkeys policy",
        NOT_FOLLOWED: "REPLICAOF NO ONE loses what the follower lacks",
        TAKEN_BACK: "REPLICAOF discards what the target of a FAILOVER has accepted",
        NOT_REPLICATED: "an asynchronous failover loses what the replica lacks",
        SEVERAL_FAULTS: "faults of a master and its replica lose what is not on disk",
        NO_MEMBER_SURVIVES: "all in-sync nodes of a shard have lost their data",
        FORCED: "FORCE promotes a replica that is not in sync",
        KEY_BY_KEY: "a crash without a working AOF, before the keys that MIGRATE has moved are saved",
    }
    DELETES_STAY {
        OLD_COPY: "a crash brings back the copy of a key that MIGRATE has moved",
        OLD_TIME: "a key expires late after a stall or a step of the clock",
    }
    CURRENT {
        STALE_READ: "a former owner, or a process without slots, answers reads",
        EMPTY_REPLICA: "a replica serves reads before its first sync",
        REPLICA_IN_MOVE: "a replica serves a slot whose keys are leaving or arriving",
    }
    WHOLE {
        SPLIT: "a flush of a single core",
        TWO_PARTS: "* a tagged script leaves its hash tag, and other requests run before it has the lock",
        FOREIGN_KEY: "a script fails on an undeclared key of another node",
        CORES_APART: "* the cores of a process are replicated and fail over separately",
        PARTED: "a process loses an unsaved write, one of whose slots has moved to another process",
    }
    SURVIVES {
        NOT_REELECTED: "* a synchronous replica fails during its election, and its master is not elected again",
    }
    PIPELINES {
        OVERTAKEN: "* with ingress-parallel-scripts yes, a script does not wait for other slots",
    }
    KEYS_COUNT_ONCE {
        JUST_EXPIRED: "DBSIZE counts keys that have just expired",
    }
    HEALS {
        OLD_IMPORT: "a node that could not write nodes.conf starts with an old import",
        LATE_REWRITE: "after three failures, the rewrite that moves an AOF waits for a minute",
    }
    STARTS_AND_EXITS {
        AOF_HOLE: "a power cut after a failed fsync damages the AOF",
    }
}

const ACKNOWLEDGED: &str = "acknowledged writes";

impl Exception {
    /// Counts that it was needed.
    pub fn count(self) {
        count(self.0.times);
    }

    pub fn when(self, applies: bool) -> Option<Exception> {
        applies.then_some(self)
    }
}

impl Judge<'_> {
    /// Counts that an exception was needed for a write.
    pub fn excuse(&self, exception: Exception, write: &Write) {
        exception.count();
        self.books.excused.borrow_mut().insert((write.number, exception));
    }

    /// Notes the writes that could be lost or torn in the reads at rest.
    pub fn note_covered(&self) {
        for write in self.books.writes.iter().filter(|write| write.outcome == Outcome::Applied) {
            let exceptions = [self.loss(write).or(self.loss_of_key(write)), self.tear(write)];
            let pairs = exceptions.into_iter().flatten().map(|exception| (write.number, exception));
            self.books.covered.borrow_mut().extend(pairs);
        }
    }

    /// Counts the acknowledged writes at the end of a run, each once for an exception.
    pub fn count_writes(&self) {
        let is_acknowledged = |number: &usize| self.books.writes[*number].outcome == Outcome::Applied;
        (0..self.books.writes.len()).filter(is_acknowledged).for_each(|_| count(ACKNOWLEDGED));
        let (covered, excused) = (self.books.covered.borrow(), self.books.excused.borrow());
        for pair @ (_, exception) in covered.union(&excused).filter(|(number, _)| is_acknowledged(number)) {
            count(exception.0.covered);
            if excused.contains(pair) {
                count(exception.0.excused);
            }
        }
    }
}

/// Whether [`print`] shows this counter.
pub fn is_own(counter: &str) -> bool {
    counter.starts_with("exception") || counter == ACKNOWLEDGED
}

/// Prints all exceptions. `counts` has, for each counter, the number of seeds in which it has counted, and its sum.
pub fn print(counts: &BTreeMap<String, (u64, u64)>) {
    let of = |counter: &str| counts.get(counter).copied().unwrap_or_default();
    let all = of(ACKNOWLEDGED).1;
    let share = |counter: &str| 100.0 * of(counter).1 as f64 / all.max(1) as f64;
    println!("  seeds      times   covers  excuses  exceptions, with their shares of {all} {ACKNOWLEDGED}");
    for (promise, exceptions) in BY_PROMISE {
        println!("{:38}to '{promise}':", "");
        for Exception(counters) in *exceptions {
            let ((seeds, times), text) =
                (of(counters.times), counters.times.trim_start_matches("exception: "));
            let (covered, excused) = (share(counters.covered), share(counters.excused));
            println!("{seeds:>7} {times:>10} {covered:>7.3}% {excused:>7.3}%    {text}");
        }
    }
}
