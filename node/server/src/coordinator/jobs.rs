//! Runs the jobs of a coordinator on other cores. This is the only place where a thread uses the state of another core.

use std::any::Any;
use std::mem;
use std::sync::{Mutex, PoisonError};

use base::probe::{self, Mark};
use commands::ExpiredKeys;
use smallvec::SmallVec;

use crate::coordinator::{Coordinate, Cores, Miss};
use crate::keyspace::with_expired_keys;
use crate::mesh::message::Message;

/// How many milliseconds a coordinator waits for a busy core before it serves its other clients. The time doubles with each
/// failure in a row, so that a core with many slow commands is held in the end.
const PATIENCE: u32 = 4;
const DOUBLINGS_MAX: u32 = 10;

/// Holds `cores` for a transaction that has the lock on only some cores, without waiting long for any.
pub(super) fn gather(host: &mut impl Coordinate, cores: &[u16]) -> Result<(), Miss> {
    let (own, process, state) = (host.env().index(), host.env().process().clone(), host.coordinator_mut());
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
    let patience = probe::limit(PATIENCE, 1) << state.late_count.min(DOUBLINGS_MAX);
    new.iter().filter(|core| host.mesh().has_mail_for(**core)).for_each(|core| lock.recall(*core));
    // SAFETY: the claim has these cores.
    if let Some(late) = unsafe { lock.gather(own, &new, patience) } {
        probe::mark(Mark::CoreIsTooLateToBeHeld);
        host.coordinator_mut().late.push(late);
        host.coordinator_mut().late_count += 1;
        host.mesh_mut().send(late, || Message::Missed);
        return Err(Miss::Late);
    }
    host.coordinator_mut().late_count = 0;
    send_job(host, &new, Runner::Visitor, &|_| ());
    Ok(())
}

/// Which threads run a job.
#[derive(Clone, Copy)]
pub(super) enum Runner {
    OwnThreads,
    Visitor,
}

/// This is compiled for each type of result. `dyn` and plain loops keep these copies few and small.
pub(super) fn collect_results<H: Coordinate, R: Send>(
    host: &mut H,
    cores: &[u16],
    runner: Runner,
    job: &(dyn Fn(&mut H) -> R + Sync),
) -> SmallVec<[R; 4]> {
    let mut results = SmallVec::new();
    if cores == [host.env().index()] {
        results.push(job(host));
    } else if !cores.is_empty() {
        let mut places: SmallVec<[Mutex<Option<R>>; 4]> = SmallVec::new();
        for _ in cores {
            places.push(Mutex::new(None));
        }
        send_job(host, cores, runner, &|host| {
            let place = &places[place_among(cores, host.env().index())];
            *place.lock().unwrap_or_else(PoisonError::into_inner) = Some(job(host));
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
fn send_job<H: Coordinate>(host: &mut H, cores: &[u16], mut runner: Runner, job: &(dyn Fn(&mut H) + Sync)) {
    let (sender, now_ms, in_batch) = (host.env().index(), host.env().now_ms(), host.in_batch());
    let (targets, replays) = (host.propagation_targets(), host.data().is_replaying());
    let (process, state) = (host.env().process().clone(), host.coordinator_mut());
    assert!(cores.iter().all(|core| state.claim.contains(*core)), "a job goes only to claimed cores");
    let new =
        Cores::from_iter(cores.iter().copied().filter(|core| *core != sender && !state.held.contains(core)));
    state.held.extend_from_slice(&new);
    // A few jobs are cheap as messages, unless each has to wait for a CPU.
    if !state.has_all() && process.coordinator_lock().threads.are_pinned() {
        runner = Runner::OwnThreads;
    }
    // What this core does during the job and after it follows what the others do.
    state.step += 2;
    let step = state.step - 1;
    host.propagation_mut().set_step(Some(step + 1));
    for core in &new {
        // Its pieces may run Lua.
        if host.mesh().gates().hold(*core) {
            runner = Runner::OwnThreads;
        }
        // A spare core must first take what was sent to it, like any other.
        if host.mesh().has_mail_for(*core) {
            process.coordinator_lock().recall(*core);
        }
    }
    let run = &|state: &mut dyn Any| {
        let host: &mut H = state.downcast_mut().expect("all cores are of one type");
        let index = host.env().index();
        if index == sender {
            return job(host);
        }
        let is_first = new.contains(&index);
        if is_first {
            host.run_queued_pieces();
        }
        host.env().set_clock(now_ms);
        let joins_batch = host.prepare_for_job(is_first) && in_batch;
        if joins_batch && !mem::replace(&mut host.coordinator_mut().has_batch, true) {
            host.begin_batch();
        }
        host.publish_journal();
        host.propagation_mut().set_step(Some(step));
        let own_targets = host.set_propagation_targets(targets);
        if replays {
            with_expired_keys(host, ExpiredKeys::Keep, job)
        } else {
            job(host)
        }
        host.set_propagation_targets(own_targets);
        host.propagation_mut().set_step(None);
    };
    match runner {
        // SAFETY: the claim has these cores.
        Runner::OwnThreads => unsafe { process.coordinator_lock().run(sender, host, cores, run) },
        // SAFETY: the claim has these cores. A core is not `Send` because of its `Rc`s, which only its tasks share, and these wait with its thread. Of
        // the variables of that thread, a job of `visit_cores` uses only those that the lock brings along.
        Runner::Visitor => unsafe { process.coordinator_lock().visit(sender, host, cores, run) },
    }
}
