//! What happened in a run: its events, its counters, and a digest of everything that the processes did.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::memory::{Mode, in_mode};
use crate::state::{Kernel, with};

/// Where an entry comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An event that matters, such as a fault: [`note`].
    Note,
    /// A line that a process has printed.
    Log,
    /// Only in a trace: [`detail`], and changes of files.
    Detail,
}

/// One event.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Its virtual time.
    pub time: Duration,
    /// Where it comes from.
    pub kind: Kind,
    /// What happened.
    pub text: String,
}

/// A check that has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The name of the check.
    pub check: &'static str,
    /// What was expected, and what was found.
    pub why: String,
}

/// The result of a run.
#[derive(Debug, Clone, Default)]
pub struct Outcome {
    /// The failure that has ended it.
    pub failure: Option<Failure>,
    /// A hash of the order of the threads, of the bytes that were sent and written, and of the notes.
    pub digest: u64,
    /// The events, in order.
    pub entries: Vec<Entry>,
    /// The counters: [`count`].
    pub counts: BTreeMap<&'static str, u64>,
}

/// The outcome so far.
pub struct Journal {
    pub outcome: Outcome,
    pub traces: bool,
}

impl Journal {
    /// An empty journal, which keeps details if it `traces`.
    pub fn new(traces: bool) -> Journal {
        Journal { outcome: Outcome::default(), traces }
    }

    /// Adds a number to the digest.
    pub fn digest_number(&mut self, number: u64) {
        self.outcome.digest = base::Random::new(self.outcome.digest ^ number).next_u64();
    }

    /// Adds bytes to the digest.
    pub fn digest(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.digest_number(u64::from_le_bytes(*word)));
        self.digest_number(rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)));
    }
}

impl Kernel {
    /// Records an event. Details are left out of the digest, so that a trace has the digest of the run without it.
    pub fn record(&mut self, kind: Kind, text: String) {
        if kind != Kind::Detail {
            self.journal.digest(text.as_bytes());
        }
        self.journal.outcome.entries.push(Entry { time: Duration::from_nanos(self.now), kind, text });
    }

    /// Records a detail in a trace.
    pub fn trace(&mut self, text: impl FnOnce(&Kernel) -> String) {
        if self.journal.traces {
            self.record(Kind::Detail, text(self));
        }
    }

    /// Adds one to a counter.
    pub fn count(&mut self, name: &'static str) {
        *self.journal.outcome.counts.entry(name).or_default() += 1;
    }
}

/// Records an event that matters.
pub fn note(text: impl Display) {
    let text = text.to_string();
    with(|k| k.record(Kind::Note, text));
}

/// Records an event in a trace. Otherwise `text` is not even formatted.
pub fn detail(text: impl Display) {
    if with(|k| k.journal.traces) {
        let text = text.to_string();
        with(|k| k.record(Kind::Detail, text));
    }
}

/// Adds one to a counter. Programs may call this too.
pub fn count(name: &'static str) {
    in_mode(Mode::Kernel, || {
        with(|k| {
            k.count(name);
            k.trace(|_| format!("({name})"));
        })
    });
}

/// Whether the run has counted this event.
pub fn has_counted(name: &str) -> bool {
    in_mode(Mode::Kernel, || with(|k| k.journal.outcome.counts.contains_key(name)))
}
