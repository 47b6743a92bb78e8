//! A separate stack for the running script, so that it can be suspended at any point.
//!
//! A script is suspended whenever its core runs a command for it, and, if it runs for long, so that other clients can
//! be served. Lua's own coroutines cannot do that: in Lua 5.1 they cannot yield across `pcall`, a metamethod or the
//! comparison function of `table.sort`. So all Lua code runs on a stackful coroutine, the fiber. Suspending it takes
//! about ten nanoseconds, whatever Lua and Rust frames are on its stack.
//!
//! The core starts a job with [`Fiber::start`] and gets back a [`Step`], which is a request of the script. It performs
//! the step and continues with [`Fiber::resume`] until the job is done. The script never borrows any of the core's
//! data.

use std::cell::Cell;
use std::io;
use std::mem::ManuallyDrop;
use std::ptr;
use std::rc::Rc;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};

use crate::host::Failure;
use crate::job::Job;
use crate::step::{Answer, Finished, Step};

/// Address space for the stack; physical memory is allocated only as it is used. Lua limits nested C calls to 200, and
/// the depth of conversions is limited to 8000, with over 2 KiB each in a build without optimisation.
const STACK_BYTES: usize = 64 << 20;

enum Input {
    Job(Job),
    Answer(Answer),
    End,
}

/// Why the fiber returned to the core.
pub(crate) enum Suspended {
    /// The script requests this step.
    Step(Step),
    /// The job has finished.
    Done(Finished, Option<Failure>),
}

/// The fiber of a core. It runs one script at a time.
pub(crate) struct Fiber {
    routine: ManuallyDrop<Coroutine<Input, Suspended, (), DefaultStack>>,
    is_idle: bool,
}

/// The connection from code on the fiber to the core.
#[derive(Default)]
pub(crate) struct CoreChannel {
    yielder: Cell<*const Yielder<Input, Suspended>>,
}

impl Fiber {
    /// Creates a fiber whose jobs send their steps through `line`.
    ///
    /// # Errors
    /// The system's error if no address space is left.
    pub fn new(line: Rc<CoreChannel>) -> io::Result<Fiber> {
        let stack = DefaultStack::new(STACK_BYTES)?;
        let routine = Coroutine::with_stack(stack, move |yielder: &Yielder<Input, Suspended>, first| {
            let mut input = first;
            while let Input::Job(job) = input {
                line.yielder.set(yielder);
                let (finished, failure) = job.run();
                line.yielder.set(ptr::null());
                input = yielder.suspend(Suspended::Done(finished, failure));
            }
        });
        Ok(Fiber { routine: ManuallyDrop::new(routine), is_idle: true })
    }

    /// Starts `job`. Panics if another one is running.
    pub fn start(&mut self, job: Job) -> Suspended {
        assert!(self.is_idle, "one script runs at a time");
        self.enter(Input::Job(job))
    }

    /// Resumes the job with the answer to its last step.
    #[inline(always)]
    pub fn resume(&mut self, answer: Answer) -> Suspended {
        assert!(!self.is_idle, "no script runs");
        self.enter(Input::Answer(answer))
    }

    #[inline(always)]
    fn enter(&mut self, input: Input) -> Suspended {
        match self.routine.resume(input) {
            CoroutineResult::Yield(left) => {
                self.is_idle = matches!(left, Suspended::Done(..));
                left
            }
            CoroutineResult::Return(()) => unreachable!("only a fiber that is dropped returns"),
        }
    }
}

impl Drop for Fiber {
    fn drop(&mut self) {
        // The stack frames of a suspended script refer to the Lua state. They cannot be dropped, so the fiber is
        // leaked. This only happens when the process exits.
        if self.is_idle {
            self.routine.resume(Input::End);
            // SAFETY: dropped once, here, and not used any more.
            unsafe { ManuallyDrop::drop(&mut self.routine) };
        }
    }
}

impl CoreChannel {
    /// Suspends the fiber until the core has answered `step`. `None` if the caller does not run on a fiber, and so
    /// there is nobody to answer.
    pub fn request(&self, step: Step) -> Option<Answer> {
        let yielder = self.yielder.get();
        if yielder.is_null() {
            return None;
        }
        // SAFETY: not null only while a job runs, and then it is the yielder of the fiber that runs it, which lives
        // until its closure returns.
        match unsafe { &*yielder }.suspend(Suspended::Step(step)) {
            Input::Answer(answer) => Some(answer),
            Input::Job(_) | Input::End => unreachable!("a step under way is answered"),
        }
    }
}
