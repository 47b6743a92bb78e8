//! Questions of a core's metrics port to the siblings, and their answers.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use crate::telemetry::hotkeys::report;
use crate::telemetry::sample::Report;

/// A value that each slot has; the heat map shows one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotMetric {
    /// Number of keys.
    Keys,
    /// Requests so far. Counted only while `cluster-slot-stats-enabled` is on.
    Requests,
    /// Run time of commands so far, in microseconds. Counted under the same condition.
    Cpu,
}

/// The values of consecutive slots.
#[derive(Debug)]
pub struct SlotRun {
    pub first: u16,
    /// One value per slot.
    pub values: Vec<u64>,
}

/// A question to a core.
#[derive(Debug, Clone, Copy)]
pub enum Question {
    /// The samples of all its metrics.
    Samples,
    /// A value of each slot that it serves.
    Slots(SlotMetric),
    /// Its most expensive keys.
    HotKeys,
    /// Whether it can serve.
    Health,
}

/// The answer to a [`Question`].
#[derive(Debug)]
pub enum Answer {
    Samples(Report),
    Slots(Vec<SlotRun>),
    /// `None` if hot keys are not tracked.
    HotKeys(Option<Box<report::Report>>),
    Health(Health),
}

/// What keeps a core from serving.
#[derive(Debug)]
pub struct Health {
    pub is_loading: bool,
    /// A script has run for longer than `busy-reply-threshold`.
    pub is_busy: bool,
    pub is_stopping: bool,
    pub is_cluster_down: bool,
    /// It is a replica that does not have its master's data yet.
    pub awaits_sync: bool,
}

/// The unanswered questions of a core.
#[derive(Default)]
pub struct Questions {
    /// The number of the next question.
    next: u64,
    /// Unanswered questions, by number.
    pending: HashMap<u64, Rc<PendingQuestion>>,
}

/// An unanswered question.
pub struct PendingQuestion {
    /// The answers so far, by core number.
    answers: RefCell<Vec<Option<Answer>>>,
    waker: Cell<Option<Waker>>,
}

impl PendingQuestion {
    /// Waits until all cores have answered.
    pub async fn answered_by_all(&self) {
        poll_fn(|context| {
            if self.answers.borrow().iter().all(Option::is_some) {
                return Poll::Ready(());
            }
            self.waker.set(Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    /// Takes the answers, by core number; `None` for a core that has not answered.
    pub fn take_answers(&self) -> Vec<Option<Answer>> {
        self.answers.take()
    }
}

impl Questions {
    /// Adds a question to `cores` cores. Returns it with its number.
    pub fn begin(&mut self, cores: usize) -> (u64, Rc<PendingQuestion>) {
        let answers = (0..cores).map(|_| None).collect();
        let open = Rc::new(PendingQuestion { answers: RefCell::new(answers), waker: Cell::default() });
        let id = self.next;
        self.next += 1;
        self.pending.insert(id, open.clone());
        (id, open)
    }

    /// Removes a question. Later answers are dropped.
    pub fn end(&mut self, id: u64) {
        self.pending.remove(&id);
    }

    /// Stores a core's answer and wakes up the waiting task. An answer after the timeout is dropped.
    pub fn answered(&mut self, id: u64, core: u16, answer: Answer) {
        let Some(open) = self.pending.get(&id) else { return };
        open.answers.borrow_mut()[usize::from(core)] = Some(answer);
        if let Some(waker) = open.waker.take() {
            waker.wake();
        }
    }
}
