//! What the parts of one attempt share within a process: the parsed command, and the place for their reports.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ::acl::Pattern;
use ::search::{Definition, Fault, Outcome, Report, Task};
use commands::table::CommandRef;
use runtime::allocator;

use crate::core::Core;
use crate::mesh::sized_message::Parcel;

/// Who waits for the parts.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Asker {
    Client,
    /// A transaction or a script, which holds all cores. No part may pause.
    Transaction,
    OtherProcess,
}

/// On whose behalf the parts run.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub(super) asker: Asker,
    /// The command of the client.
    pub(super) command: CommandRef,
    /// Replicas stand for their masters.
    pub(super) uses_replicas: bool,
}

pub(super) struct Shared {
    pub(super) terms: Terms,
    /// The core that takes the reports.
    pub(super) home: u16,
    pub(super) definition: Arc<Definition>,
    pub(super) task: Task,
    /// A key must match a pattern of each list.
    pub(super) readable: Vec<Vec<Pattern>>,
    cores: usize,
    outcomes: Mutex<Vec<Parcel<Outcome>>>,
    /// All parts have reported, or one has failed.
    is_decided: AtomicBool,
}

/// Any core may be the last to drop it, so its memory counts for the process.
#[derive(Clone)]
pub(super) struct Inquiry(Option<Arc<Shared>>);

impl Inquiry {
    pub(super) fn new(
        core: &Core,
        terms: Terms,
        definition: &Arc<Definition>,
        words: &[&[u8]],
        readable: &[&Option<Vec<Vec<u8>>>],
    ) -> Result<Inquiry, Fault> {
        let (home, cores) = (core.env.index(), core.mesh.cores());
        let (shared, bytes) = allocator::measure_allocation(|| {
            let mut task = Task::parse(definition, words, core.env.config().limits.maxmemory as usize)?;
            if cores > 1 {
                task.share();
            }
            let patterns = |texts: &Vec<Vec<u8>>| texts.iter().map(|text| Pattern::new(text)).collect();
            let readable = readable.iter().copied().flatten().map(patterns).collect();
            let (outcomes, is_decided) = (Mutex::new(Vec::with_capacity(cores)), AtomicBool::new(false));
            let definition = definition.clone();
            Ok(Arc::new(Shared { terms, home, definition, task, readable, cores, outcomes, is_decided }))
        });
        shared.inspect(|_| allocator::move_to_shared(bytes)).map(|shared| Inquiry(Some(shared)))
    }

    pub(super) fn is(&self, other: &Inquiry) -> bool {
        std::ptr::eq::<Shared>(&**self, &**other)
    }

    fn outcomes(&self) -> MutexGuard<'_, Vec<Parcel<Outcome>>> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the outcome of a part. Returns whether that decides the round, so that only one part wakes the home core.
    pub(super) fn report(&self, outcome: Parcel<Outcome>) -> bool {
        let (has_failed, mut outcomes) = (outcome.peek().is_err(), self.outcomes());
        outcomes.push(outcome);
        (has_failed || outcomes.len() == self.cores) && !self.is_decided.swap(true, Ordering::Release)
    }

    /// The sum of the reports, once the round is decided.
    pub(super) fn take_outcome(&self) -> Option<Outcome> {
        self.is_decided.load(Ordering::Acquire).then(|| {
            self.is_decided.store(false, Ordering::Relaxed);
            let (mut sum, mut fault) = (Report::default(), None);
            for outcome in self.outcomes().drain(..) {
                outcome.open().map_or_else(|own| fault = Some(own), |report| sum.add(report));
            }
            fault.map_or(Ok(sum), Err)
        })
    }
}

impl Deref for Inquiry {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        self.0.as_ref().expect("it is taken only when it is dropped")
    }
}

impl Drop for Inquiry {
    fn drop(&mut self) {
        allocator::shared(|| {
            let outcomes =
                self.0.take().and_then(Arc::into_inner).and_then(|last| last.outcomes.into_inner().ok());
            outcomes.into_iter().flatten().for_each(|outcome| drop(outcome.open()));
        });
    }
}
