//! What a request may cost: a fixed allowance, and more in proportion to the data that it brings or reads.
//!
//! Paths, queries and expressions can multiply their input, so limits on their length do not bound their cost.

use std::cell::Cell;

use crate::Error;

/// What each byte of data adds to a budget.
const BYTES_PER_BYTE: usize = 8;
const STEPS_PER_BYTE: usize = 32;
/// What each row of an aggregation adds.
const STEPS_PER_ROW: usize = 16 << 10;

/// The memory and the time that are left. A step takes about as long as visiting a value, or reading 16 bytes.
pub struct Budget {
    bytes: Cell<usize>,
    steps: Cell<usize>,
    /// What it has run out of. All further use fails then.
    lacks: Cell<Option<&'static str>>,
}

impl Budget {
    /// The allowance of a command, in bytes.
    pub(crate) const BASE: usize = 16 << 20;

    fn with_base(bytes: usize) -> Budget {
        Budget { bytes: Cell::new(bytes), steps: Cell::new(bytes / 4), lacks: Cell::new(None) }
    }

    /// For parsing all paths, queries and expressions of a request.
    pub fn for_parsing() -> Budget {
        Budget::with_base(8 << 20)
    }

    /// For running a command, or the steps of an aggregation.
    pub fn for_running() -> Budget {
        Budget::with_base(Budget::BASE)
    }

    /// For work that is repeated for each document of an index, or on each core.
    pub fn for_each() -> Budget {
        Budget::with_base(1 << 20)
    }

    /// For what was accepted before, and so must not fail now.
    pub fn unlimited() -> Budget {
        Budget::with_base(usize::MAX)
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.bytes.get() < usize::MAX / 2
    }

    /// Begins the next row of an aggregation. Memory can be used again, but all rows share the allowance of time.
    pub fn next_row(&mut self) {
        let steps = self.steps.get() + STEPS_PER_ROW;
        *self = Budget::for_running();
        self.steps.update(|most| most.min(steps));
    }

    /// Adds the share for `len` bytes of data.
    pub fn grant(&self, len: usize) {
        self.bytes.update(|left| left.saturating_add(BYTES_PER_BYTE * len));
        self.steps.update(|left| left.saturating_add(STEPS_PER_BYTE * len));
    }

    /// Adds the share for a text that is parsed. Its parsed form is much larger.
    pub fn grant_text(&self, text: &[u8]) {
        self.grant(4 * text.len());
    }

    /// The memory that is left, in bytes.
    pub fn bytes_left(&self) -> usize {
        self.bytes.get()
    }

    /// Takes memory.
    ///
    /// # Errors
    /// The budget is exceeded.
    #[inline]
    pub fn take(&self, bytes: usize) -> Result<(), Error> {
        self.subtract(&self.bytes, bytes, "memory")
    }

    /// Takes time.
    ///
    /// # Errors
    /// The budget is exceeded.
    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Error> {
        self.subtract(&self.steps, steps, "time")
    }

    /// Takes the time for reading `len` bytes.
    ///
    /// # Errors
    /// The budget is exceeded.
    #[inline]
    pub fn read(&self, len: usize) -> Result<(), Error> {
        self.spend(1 + len / 16)
    }

    #[inline]
    fn subtract(&self, left: &Cell<usize>, amount: usize, what: &'static str) -> Result<(), Error> {
        match left.get().checked_sub(amount) {
            Some(rest) => left.set(rest),
            None => self.lacks.update(|first| first.or(Some(what))),
        }
        self.check()
    }

    /// Tells afterwards whether work has stopped early.
    ///
    /// # Errors
    /// The budget was exceeded.
    #[inline]
    pub fn check(&self) -> Result<(), Error> {
        self.lacks.get().map_or(Ok(()), |what| Err(exceeded(what)))
    }
}

#[cold]
fn exceeded(what: &str) -> Error {
    Error(format!("ERR the path, query or expression is too complex: it exceeds its {what} limit"))
}
