//! The steps of a round of defragmentation, in time slices.

use std::cell::RefCell;
use std::mem;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use runtime::{allocator, executor};
use store::DefragWalk;
use store::slab::{Evacuation, Mover};

use crate::core::Core;
use crate::core::message::Message;
use crate::defrag::trigger::Waste;
use crate::defrag::{Defrag, must_wait};
use crate::eviction::shared::SharedMemory;
use crate::process::env::Env;
use crate::scheduler::INTERVAL;

/// A slice that begins more than this after its time runs longer, to keep the share of defragmentation.
const LATE: Duration = Duration::from_micros(500);

/// The maximum length of such a slice.
const CATCH_UP_MAX: Duration = Duration::from_millis(2);

/// How often a round looks whether the siblings have freed their pages.
const ANSWER_POLL: Duration = Duration::from_millis(10);

/// The cores together measure the waste at most once in this time, because each has to read the counts of all.
const LOOK_MS: u64 = 20;

/// Begins a round if the process wastes memory. Called by the cron.
pub fn start_if_due(core: &mut Core) {
    let Core { env, data, defrag, .. } = core;
    // Pages of slots that have moved to a sibling are emptied by that one.
    store::slab::collect();
    if defrag.has_round || env.bus_now() < defrag.next_look_ms {
        return;
    }
    defrag.next_look_ms = env.bus_now() + LOOK_MS * env.process().core_count() as u64;
    let Some(waste) = Waste::measure(env, &core.shared.memory) else { return };
    let version = (data.changes() + data.garbage().freed(), env.config_version());
    if defrag.trigger.fires(waste, &env.config().defrag, version, env.bus_now()) {
        defrag.has_round = true;
        core.spawn(move |core| round(core, waste));
    }
}

async fn round(core: Rc<RefCell<Core>>, before: Waste) {
    let measure = || Waste::measure(&core.borrow().env, &core.borrow().shared.memory).unwrap_or(before);
    purge().await;
    let waste = measure();
    if begin_walk(&mut core.borrow_mut(), waste) {
        walk(&core).await;
        while Evacuation::end_some() {
            executor::yield_now().await;
        }
        end_walk(&mut core.borrow_mut());
        purge().await;
    }
    let (after, mut core) = (measure(), core.borrow_mut());
    let Core { env, defrag, .. } = &mut *core;
    defrag.trigger.round_ended(before, after, env.bus_now());
    defrag.has_round = false;
}

/// Returns the free pages of the global allocator. The helper thread does it, because there may be gigabytes of them.
async fn purge() {
    executor::run_on_helper(allocator::purge).await;
    allocator::collect();
}

/// Chooses sparse pages, and moves the blocks of all databases out of them. Ends early if that is turned off.
async fn walk(core: &RefCell<Core>) -> Option<()> {
    let mut evacuation = Evacuation::default();
    in_slices(core, |_| evacuation.choose_some()).await?;
    let mut mover = if probe::limit(0, 1) == 0 { Mover::new(allocator::is_sparse) } else { Mover::of_all() };
    loop {
        pass(core, &mut mover).await?;
        if mem::take(&mut mover.has_left_foreign) {
            free_pages_of_siblings(core).await;
        }
        if !mover.end_pass() {
            return Some(());
        }
    }
}

/// Only its owner can return a page. An idle one would do that so late that the copies of several passes add up.
async fn free_pages_of_siblings(core: &RefCell<Core>) {
    probe::mark(Mark::DefragAwaitsSiblings);
    {
        let Core { mesh, defrag, .. } = &mut *core.borrow_mut();
        defrag.awaited_siblings = mesh.cores() - 1;
        mesh.send_to_all(|| Message::FreePages);
    }
    while core.borrow().defrag.awaited_siblings > 0 {
        executor::sleep(ANSWER_POLL).await;
    }
}

/// Returns the pages of this core that a `sibling` has emptied.
pub fn free_pages_for(core: &mut Core, sibling: u16) {
    store::slab::collect();
    core.mesh.send(sibling, || Message::PagesFreed);
}

async fn pass(core: &RefCell<Core>, mover: &mut Mover) -> Option<()> {
    let databases = core.borrow_mut().data.keys().in_use();
    for db in databases {
        let mut walk = DefragWalk::default();
        let step = |Core { telemetry, data, .. }: &mut Core| {
            let keys = data.keys_mut().of_mut(db);
            let has_more = keys.is_some_and(|keys| keys.defragment(&mut walk, mover));
            if mover.hits > 0 {
                probe::mark(Mark::DefragMovesBlock);
            }
            let blocks = [&mut mover.hits, &mut mover.misses].map(mem::take);
            telemetry.count_defrag_step(blocks, [&mut walk.key_hits, &mut walk.key_misses].map(mem::take));
            has_more
        };
        in_slices(core, step).await?;
    }
    Some(())
}

/// Calls `step` until it returns false, with pauses. `None` if defragmentation was turned off.
async fn in_slices(core: &RefCell<Core>, mut step: impl FnMut(&mut Core) -> bool) -> Option<()> {
    let (mut adjusted, mut due) = (Instant::now(), Instant::now());
    loop {
        let pause = {
            let core = &mut *core.borrow_mut();
            if !core.env.config().defrag.is_on || core.env.process().is_stopping() {
                return None;
            }
            if adjusted.elapsed() >= INTERVAL {
                adjusted = Instant::now();
                core.defrag.raise_effort(&core.env, &core.shared.memory);
            }
            let pause = allocator::uncached(|| run_slice(core, due.elapsed(), &mut step));
            let Some(pause) = pause else { return Some(()) };
            pause
        };
        due = Instant::now() + pause;
        executor::sleep(pause).await;
    }
}

impl Defrag {
    /// A sibling has called [`free_pages_for`].
    pub fn note_pages_freed(&mut self) {
        self.awaited_siblings -= 1;
    }

    /// As in Redis, the effort does not fall with the waste, or a round would take ever longer to end.
    fn raise_effort(&mut self, env: &Env, memory: &SharedMemory) {
        let config = &env.config().defrag;
        if let Some(((_, effort), waste)) = self.walk.as_mut().zip(Waste::measure(env, memory)) {
            *effort = waste.effort(config).max(config.cycle_max.min(*effort));
        }
    }
}

/// Returns false if no key has to be moved.
fn begin_walk(core: &mut Core, waste: Waste) -> bool {
    let config = &core.env.config().defrag;
    core.defrag.walk = waste.needs_walk(config).then(|| (Instant::now(), waste.effort(config)));
    core.defrag.walk.is_some()
}

fn end_walk(core: &mut Core) {
    if let Some((since, _)) = core.defrag.walk.take() {
        core.telemetry.note_defrag_walk(since.elapsed(), 0);
    }
}

/// Calls `step` for one time slice, which begins `late`. Returns the pause before the next, or `None` if `step` has
/// returned false.
fn run_slice(core: &mut Core, late: Duration, step: &mut impl FnMut(&mut Core) -> bool) -> Option<Duration> {
    if must_wait(core) {
        return Some(INTERVAL);
    }
    let (since, effort) = core.defrag.walk?;
    let usual = Duration::from_micros(core.env.config().defrag.cycle_us.max(1).into());
    // Long pipelines leave few turns, just when the data changes fastest. Their clients wait that long anyway.
    let (start, limit) =
        (Instant::now(), usual.max(CATCH_UP_MAX.min(late.saturating_sub(LATE) * effort / (100 - effort))));
    let mut spent = Duration::ZERO;
    while spent < limit {
        (Evacuation::release_one() || step(core)).then_some(())?;
        spent = start.elapsed();
    }
    core.telemetry.note_latency(&core.env, "active-defrag-cycle", spent);
    core.telemetry.note_defrag_walk(start + spent - since, effort);
    Some((usual + CATCH_UP_MAX.min(spent - limit)) * (100 - effort) / effort)
}
