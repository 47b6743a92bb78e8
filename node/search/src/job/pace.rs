//! Cuts work into steps. A function that returns a [`Step`] keeps its progress in a struct, and goes on where it has
//! paused when it is called again.

use crate::Error;

/// The work between two looks at the clock. All costs are rough estimates in nanoseconds.
const STEP_COST: usize = if cfg!(test) { 1_000 } else { 20_000 };

pub(super) enum Stop {
    Paused,
    Failed(Error),
}

impl<E: Into<Error>> From<E> for Stop {
    fn from(error: E) -> Stop {
        Stop::Failed(error.into())
    }
}

pub(super) type Step<T = ()> = Result<T, Stop>;

pub(super) struct Pace<'a> {
    goes_on: &'a mut dyn FnMut() -> bool,
    spent: usize,
    step_cost: usize,
}

impl Pace<'_> {
    /// Runs `work` for a step, and further ones as long as `goes_on` says so. Returns `None` if it has paused.
    pub(super) fn run<T>(
        goes_on: &mut dyn FnMut() -> bool,
        work: impl FnOnce(&mut Pace<'_>) -> Step<T>,
    ) -> Result<Option<T>, Error> {
        match work(&mut Pace { goes_on, spent: 0, step_cost: base::probe::limit(STEP_COST, 1_000) }) {
            Ok(value) => Ok(Some(value)),
            Err(Stop::Paused) => Ok(None),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// Counts work without a pause.
    #[inline]
    pub(super) fn note(&mut self, cost: usize) {
        self.spent += cost;
    }

    /// Counts work whose progress is already recorded, and may pause.
    #[inline]
    pub(super) fn spend(&mut self, cost: usize) -> Step {
        self.note(cost);
        if self.spent < self.step_cost { Ok(()) } else { self.end_step() }
    }

    pub(super) fn end_step(&mut self) -> Step {
        self.spent = 0;
        if (self.goes_on)() { Ok(()) } else { Err(Stop::Paused) }
    }
}
