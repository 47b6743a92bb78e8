//! The time and the memory of searches. All searches of a core share one slice in each iteration of its event loop.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use ::search::Fault;
use base::probe;
use runtime::clock::TscInstant;
use runtime::{allocator, executor};

use crate::core::Core;
use crate::search::Searches;
use crate::search::part::{self, Part};
use crate::search::query::Query;
use crate::search::served::Served;

/// How long the parts of a core work at a time, in nanoseconds. Merging gets as much.
const SLICE_NS: u64 = 250_000;

/// The number of results that are freed between two looks at the clock.
const FREED_AT_ONCE: usize = 64;

/// How far something has come in a slice.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Status {
    Ended,
    /// It can go on at once.
    Paused,
    /// A message or a timer will wake the core.
    Waits,
}

/// Some time to work.
#[derive(Clone, Copy)]
pub(super) struct Slice {
    start: Option<TscInstant>,
    /// It is within the handler of the command, whose run time is counted anyway.
    pub(super) is_timed_by_command: bool,
}

impl Slice {
    /// That of a transaction.
    pub(super) const ENDLESS: Slice = Slice { start: None, is_timed_by_command: true };

    pub(super) fn new(is_timed_by_command: bool) -> Slice {
        Slice { start: Some(TscInstant::now()), is_timed_by_command }
    }

    fn is_over(self) -> bool {
        self.start.is_some_and(|start| start.elapsed_ns() >= SLICE_NS)
    }

    /// Says `true` until it is over. In the simulator, where work takes no time, it says so only once.
    pub(super) fn timer(self) -> impl FnMut() -> bool {
        let mut calls = 0..probe::limit(usize::MAX, 1);
        move || self.start.is_none() || calls.next().is_some() && !self.is_over()
    }
}

/// Called in each iteration of the event loop, after the messages.
#[inline]
pub fn advance(core: &mut Core) {
    if !core.searches.is_idle() {
        advance_all(core);
    }
}

fn advance_all(core: &mut Core) {
    core.telemetry.timer().stop();
    take_turns(core, Slice::new(false), |searches| &mut searches.parts, Part::advance);
    core.searches.has_news = false;
    let slice = Slice::new(false);
    take_turns(core, slice, |searches| &mut searches.served, Served::advance);
    take_turns(core, slice, |searches| &mut searches.queries, Query::advance);
    take_turns(core, Slice::new(false), |searches| &mut searches.remains, Remains::advance);
    if core.searches.pins.has_waiting_move() && core.searches.pins.begin_moves(core.env.bus_now()) {
        core.resume_paused();
    }
}

/// Advances each element of a queue, until the slice is over. The others come first in the next one.
fn take_turns<T>(
    core: &mut Core,
    slice: Slice,
    queue: fn(&mut Searches) -> &mut VecDeque<Box<T>>,
    advance: fn(&mut T, &mut Core, Slice) -> Status,
) {
    for left in (0..queue(&mut core.searches).len()).rev() {
        let Some(mut first) = queue(&mut core.searches).pop_front() else { return };
        let status = advance(&mut first, core, slice);
        if status != Status::Ended {
            queue(&mut core.searches).push_back(first);
        }
        let is_over = left > 0 && slice.is_over();
        if status == Status::Paused || is_over {
            core.scheduler.keep_awake();
        }
        if is_over {
            return;
        }
    }
}

/// Called in each iteration of the event loop, when its replies know what they wait for.
#[inline]
pub fn end_iteration(core: &mut Core) {
    if core.searches.is_idle() {
        return;
    }
    part::release_reports(core);
    if mem::take(&mut core.searches.has_news) {
        core.scheduler.keep_awake();
    }
    if core.searches.pins.has_waiting_move() {
        wake_in(core, 10);
    }
}

/// Has the event loop run within `ms`. It may run earlier, and this must be called again then.
pub(super) fn wake_in(core: &mut Core, ms: u64) {
    let (ms, alarms) = (ms.clamp(1, 1000), &mut core.searches.alarms_ms);
    let at_ms = core.env.bus_now() + ms;
    if alarms.first().is_none_or(|first| at_ms < *first) {
        alarms.insert(at_ms);
        core.spawn(move |core| async move {
            executor::sleep(Duration::from_millis(ms)).await;
            core.borrow_mut().searches.alarms_ms.remove(&at_ms);
        });
    }
}

/// See [`Exempt::end_after`].
pub(super) struct Remains(Box<dyn Iterator<Item = ()>>, Exempt);

impl Remains {
    fn advance(&mut self, core: &mut Core, slice: Slice) -> Status {
        let (Remains(steps, exempt), mut goes_on) = (self, slice.timer());
        while let (Some(()), bytes) = allocator::measure_allocation(|| steps.nth(FREED_AT_ONCE)) {
            exempt.add(core, bytes);
            if !goes_on() {
                return Status::Paused;
            }
        }
        exempt.end(core);
        Status::Ended
    }
}

/// Memory of a search on this core, in bytes. It causes no evictions: a read must not evict the keys that it is reading.
#[derive(Default)]
pub(super) struct Exempt(u64);

impl Exempt {
    pub(super) fn add(&mut self, core: &mut Core, bytes: isize) {
        let new = self.0.saturating_add_signed(bytes as i64);
        core.eviction.note_search_bytes(mem::replace(&mut self.0, new), new);
    }

    pub(super) fn take_over(&mut self, other: Exempt) {
        self.0 += other.0;
    }

    /// Ends when the `steps` have freed what a search has left. That takes slices if it was given up with many results.
    pub(super) fn end_after(&mut self, core: &mut Core, mut steps: impl Iterator<Item = ()> + 'static) {
        if steps.nth(probe::limit(FREED_AT_ONCE, 0)).is_none() {
            return self.end(core);
        }
        core.searches.remains.push_back(Box::new(Remains(Box::new(steps), mem::take(self))));
        core.scheduler.keep_awake();
    }

    pub(super) fn end(&mut self, core: &mut Core) {
        self.add(core, isize::MIN);
    }

    /// Fails if the searches of this core have too much.
    pub(super) fn check(core: &Core) -> Result<(), Fault> {
        let limit = core.env.config().limits.maxmemory;
        match limit == 0 || core.eviction.search_bytes() <= limit {
            true => Ok(()),
            false => Err(::search::Error(::search::OUT_OF_MEMORY.into()).into()),
        }
    }
}
