//! Runs the jobs of a coordinator on other cores. This is the only place where a thread uses the state of another core.

use std::any::Any;
use std::mem;
use std::sync::{Mutex, PoisonError};

use base::probe::{self, Mark};
use commands::ExpiredKeys;
use smallvec::SmallVec;

use crate::connections::permissions::update_users;
use crate::coordinator::{Cores, Miss};
use crate::core::Core;
use crate::core::message::Message;
use crate::eviction;
use crate::writes::with_expired_keys;

/// How many milliseconds a coordinator waits for a busy core before it serves its other clients. The time doubles with each
/// failure in a row, so that a core with many slow commands is held in the end.
const PATIENCE: u32 = 4;
const DOUBLINGS_MAX: u32 = 10;

/// Holds `cores` for a transaction that has the lock on only some cores, without waiting long for any. A job for all of
/// them must follow.
pub(super) fn gather(core: &mut Core, cores: &[u16]) -> Result<(), Miss> {
    let (own, process, state) = (core.env.index(), core.env.process().clone(), &mut core.coordinator);
    let lock = process.coordinator_lock();
    let new =
        Cores::from_iter(cores.iter().copied().filter(|core| *core != own && !state.held.contains(core)));
    if new.is_empty() {
        return Ok(());
    }
    if new.iter().any(|core| state.late.contains(core)) {
        return Err(Miss::Late);
    }
    if !new.iter().all(|core| state.claim.contains(*core)) {
        let further = new.iter().copied().collect();
        if !(state.has_lock() && lock.widen(own, &further)) {
            return Err(Miss::Taken);
        }
        state.claim.add(&further);
    }
    let misses = new.iter().filter_map(|core| state.misses.remove(core)).max().unwrap_or(0);
    let patience = probe::limit(PATIENCE, 1) << misses.min(DOUBLINGS_MAX);
    // Its work may be slow, and must count against that patience.
    let has_work = |one: &&u16| core.mesh.has_mail_for(**one) || core.mesh.gates().has_pieces_for(**one);
    new.iter().filter(has_work).for_each(|core| lock.recall(*core));
    // SAFETY: the claim has these cores.
    if let Some(late) = unsafe { lock.gather(own, &new, patience) } {
        probe::mark(Mark::CoreIsTooLateToBeHeld);
        core.coordinator.late.push(late);
        core.coordinator.misses.insert(late, misses + 1);
        core.mesh.send(late, || Message::Missed { is_repeated: misses > 0 });
        return Err(Miss::Late);
    }
    Ok(())
}

/// Which threads run a job.
#[derive(Clone, Copy)]
pub(super) enum Runner {
    OwnThreads,
    Visitor,
}

/// This is compiled for each type of result. `dyn` and plain loops keep these copies few and small.
pub(super) fn collect_results<R: Send>(
    core: &mut Core,
    cores: &[u16],
    runner: Runner,
    job: &(dyn Fn(&mut Core) -> R + Sync),
) -> SmallVec<R, 4> {
    let mut results = SmallVec::new();
    if cores == [core.env.index()] {
        results.push(job(core));
    } else if !cores.is_empty() {
        let mut places: SmallVec<Mutex<Option<R>>, 4> = SmallVec::new();
        for _ in cores {
            places.push(Mutex::new(None));
        }
        send_job(core, cores, runner, &|core| {
            let place = &places[place_among(cores, core.env.index())];
            *place.lock().unwrap_or_else(PoisonError::into_inner) = Some(job(core));
        });
        for place in places.as_mut_slice() {
            if let Ok(Some(result)) = place.get_mut().map(Option::take) {
                results.push(result);
            }
        }
    }
    results
}

fn place_among(cores: &[u16], core: u16) -> usize {
    cores.iter().position(|one| *one == core).expect("the job runs on these cores")
}

/// Runs a job on siblings with the clock and the modes of this core.
fn send_job(core: &mut Core, cores: &[u16], mut runner: Runner, job: &(dyn Fn(&mut Core) + Sync)) {
    let (sender, now_ms, in_batch) = (core.env.index(), core.env.now_ms(), core.propagation.in_batch());
    let (targets, replays) = (core.propagation.targets(), core.data.is_replaying());
    let (process, state) = (core.env.process().clone(), &mut core.coordinator);
    assert!(cores.iter().all(|core| state.claim.contains(*core)), "a job goes only to claimed cores");
    let new =
        Cores::from_iter(cores.iter().copied().filter(|core| *core != sender && !state.held.contains(core)));
    state.held.extend_from_slice_copy(&new);
    if state.has_all() && !new.is_empty() {
        let further = new.iter().copied().collect();
        state.widen_turn(&core.shared.turns, sender, &further);
        if process.coordinator_lock().reach(sender, &further) {
            probe::mark(Mark::ScriptAwaitsTransaction);
        }
    }
    // A few jobs are cheap as messages, unless each has to wait for a CPU.
    if !state.has_all() && process.coordinator_lock().threads.are_pinned() {
        runner = Runner::OwnThreads;
    }
    // What this core does during the job and after it follows what the others do.
    state.step += 2;
    let step = state.step - 1;
    core.propagation.set_step(Some(step + 1));
    for core_index in &new {
        // Its pieces may run Lua.
        if core.mesh.gates().hold(*core_index) {
            runner = Runner::OwnThreads;
        }
        // A spare core must first take what was sent to it, like any other.
        if core.mesh.has_mail_for(*core_index) {
            process.coordinator_lock().recall(*core_index);
        }
    }
    let run = &|state: &mut dyn Any| {
        let core: &mut Core = state.downcast_mut().expect("all cores are of one type");
        let index = core.env.index();
        if index == sender {
            return job(core);
        }
        let is_first = new.contains(&index);
        if is_first {
            core.run_queued_pieces();
        }
        core.env.set_clock(now_ms);
        let joins_batch = core.prepare_for_job(is_first) && in_batch;
        if joins_batch && !mem::replace(&mut core.coordinator.has_batch, true) {
            core.begin_batch();
        }
        core.publish_journal();
        core.propagation.set_step(Some(step));
        let own_targets = core.propagation.set_targets(targets);
        if replays {
            with_expired_keys(core, ExpiredKeys::Keep, job)
        } else {
            job(core)
        }
        core.propagation.set_targets(own_targets);
        core.propagation.set_step(None);
    };
    match runner {
        // SAFETY: the claim has these cores.
        Runner::OwnThreads => unsafe { process.coordinator_lock().run(sender, core, cores, run) },
        // SAFETY: the claim has these cores. A core is not `Send` because of its `Rc`s, which only its tasks share, and these wait with its thread. Of
        // the variables of that thread, a job of `visit_cores` uses only those that the lock brings along.
        Runner::Visitor => unsafe { process.coordinator_lock().visit(sender, core, cores, run) },
    }
}

impl Core {
    /// Tells a `coordinator` that has found this core busy to try again. If that `is_repeated`, this core waits for it, because
    /// its next command may be slow too.
    pub fn answer_miss(&mut self, coordinator: u16, is_repeated: bool) {
        self.mesh.send(coordinator, || Message::RetryTransactions);
        if is_repeated {
            self.mesh.send_early();
            self.env.process().coordinator_lock().await_coordinator(self.env.index(), coordinator, PATIENCE);
        }
    }

    /// Brings this core up to date before a job of a sibling, if it `is_first` in its transaction. Returns whether the
    /// transaction may write here.
    pub fn prepare_for_job(&mut self, is_first: bool) -> bool {
        // The transaction itself may have changed them.
        update_users(self);
        if is_first {
            self.telemetry.timer().stop();
            self.scheduler.wake_cron();
            eviction::make_room(self);
        }
        // A replica gets no writes from a transaction, and goes on with those of its master while a script is suspended.
        // Nor does a core with a suspended script of its own, whose writes must not wait for the transaction's.
        !self.replication.is_replica() && !self.scripting.is_suspended()
    }
}
