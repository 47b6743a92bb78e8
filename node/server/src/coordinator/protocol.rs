//! The beginning and the end of a cross-core transaction.
//!
//! While a script of the transaction is suspended, its cores run their event loops and answer BUSY.

use std::mem;
use std::sync::atomic::Ordering::SeqCst;

use base::probe::{self, Mark};
use commands::Error;
use config::ParallelScripts;
use resp::Reply;
use runtime::clock::TscInstant;
use runtime::coordinator::Threads;
use smallvec::SmallVec;

use crate::coordinator::jobs::{Runner, collect_results, gather};
use crate::coordinator::shares::{end_batch, seal_shares};
use crate::coordinator::{CoreSet, Cores, Miss, distinct};
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;
use crate::process::{CoreState, Process};
use crate::{blocking, ingress};

const STOPPING: Error = Error::new("ERR The server is shutting down");

/// For how many milliseconds a core waits for the lock. By then, a core that keeps it counts as late.
const LOCK_PATIENCE: u32 = 100;

impl Core {
    /// The numbers of all cores of the process.
    pub fn all_cores(&self) -> Cores {
        (0..self.env.process().core_count() as u16).collect()
    }

    /// The numbers of the other cores.
    pub fn sibling_cores(&self) -> Cores {
        self.mesh.siblings().collect()
    }

    /// This core and those on which it has the lock.
    pub fn claimed_cores(&self) -> Cores {
        let is_claimed = |core: &u16| *core == self.env.index() || self.coordinator.has_claimed(*core);
        self.all_cores().into_iter().filter(is_claimed).collect()
    }

    /// This core and those that it holds.
    pub fn cores_of_transaction(&self) -> Cores {
        distinct(self.coordinator.held.iter().copied().chain([self.env.index()]))
    }

    /// The cores that the open transaction may have used. A script that was suspended has let go of them meanwhile.
    pub fn cores_used(&self) -> Cores {
        if self.coordinator.is_suspended { self.claimed_cores() } else { self.cores_of_transaction() }
    }

    /// Like [`Core::begin_on`], for a request of this client. Returns false if that must be postponed until the turn comes.
    pub fn begin_in_turn(&mut self, session: SessionId, cores: &CoreSet) -> Result<bool, Error> {
        self.busy_script_error().map_or(Ok(()), Err)?;
        let may_begin = !has_siblings(self) || lock_in_turn(self, session, cores)?;
        if may_begin {
            self.resume_cross_core();
        }
        Ok(may_begin)
    }

    /// Begins a transaction on all cores. It waits for the lock, and this core's keys may change meanwhile.
    ///
    /// # Errors
    /// A script keeps the process busy, or the process is stopping.
    pub fn begin_cross_core(&mut self) -> Result<(), Error> {
        self.begin_on(Some(&CoreSet::ALL))
    }

    /// Runs `work` as such a transaction, which [`Core::end_cross_core`] ends.
    pub fn across_cores<R>(
        &mut self,
        serves_blocked: bool,
        work: impl FnOnce(&mut Core) -> R,
    ) -> Result<R, Error> {
        self.begin_cross_core()?;
        let result = work(self);
        self.end_cross_core(serves_blocked);
        Ok(result)
    }

    /// Begins one with the lock on these `cores`, which include this one. Unless they are all, [`Core::reach`] holds them.
    pub fn begin_on(&mut self, cores: Option<&CoreSet>) -> Result<(), Error> {
        self.busy_script_error().map_or(Ok(()), Err)?;
        if let Some(cores) = cores.filter(|_| has_siblings(self)) {
            wait_for_lock(self, cores, None)?;
        }
        self.resume_cross_core();
        Ok(())
    }

    /// Makes the running request a transaction on all cores, unless something else has to run on its cores before that, or a
    /// script of another is suspended.
    pub fn widen_to_all(&mut self) -> bool {
        let (own, process, had_lock) =
            (self.env.index(), self.env.process().clone(), self.coordinator.has_lock());
        let is_busy = || process.suspended_scripts().load(SeqCst) > self.coordinator.is_suspended.into();
        if !process.coordinator_lock().widen_to_all(own, is_busy) {
            if !had_lock {
                process.coordinator_lock().unlock(own);
            }
            return false;
        }
        note_lock(self, &CoreSet::ALL);
        if had_lock {
            probe::mark(Mark::TransactionTakesAllCores);
        } else if process.is_stopping() || self.mesh.gates().hold(own) {
            close(self);
        } else {
            self.resume_cross_core();
        }
        self.coordinator.has_lock()
    }

    /// Like [`Core::visit_cores`], for cores that the open transaction may not hold yet. `None` if it has a [`Miss`].
    pub fn reach<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Core) -> R + Sync,
    ) -> Option<SmallVec<R, 4>> {
        // A script that was suspended has let go of its cores, and can do nothing but wait for them.
        let state = &self.coordinator;
        let waits =
            state.has_all() || state.is_suspended && cores.iter().all(|core| state.has_claimed(*core));
        if !waits {
            gather(self, cores).map_err(|miss| self.coordinator.miss = Some(miss)).ok()?;
        }
        Some(self.visit_cores(cores, job))
    }

    /// The same without a job. Returns whether the transaction holds `cores` now.
    pub fn hold(&mut self, cores: &[u16]) -> bool {
        let new =
            Cores::from_iter(cores.iter().copied().filter(|core| !self.coordinator.held.contains(core)));
        self.reach(&new, |_| ()).is_some()
    }

    /// Runs `work` for a request of this client at a moment at which no transaction holds one of `cores`. Returns `None` if the
    /// request must be postponed until the turn comes.
    pub fn between_transactions<R>(
        &mut self,
        session: SessionId,
        cores: &CoreSet,
        work: impl FnOnce(&mut Core) -> R,
    ) -> Result<Option<R>, Error> {
        self.busy_script_error().map_or(Ok(()), Err)?;
        Ok(lock_in_turn(self, session, cores)?.then(|| {
            let result = work(self);
            close(self);
            result
        }))
    }

    /// Must precede whatever could refuse a later command of a script: a migration, a pause, giving up slots. A script that
    /// has begun on another core may still come to this one, so this waits for its end. Later scripts ask this core first.
    ///
    /// # Errors
    /// A script keeps the process busy, or the process is stopping.
    pub fn announce_obstacle(&mut self) -> Result<(), Error> {
        let process = self.env.process().clone();
        if !process.has_ingress() {
            return Ok(());
        }
        process.core_states().set(self.env.index(), CoreState::HoldsWrites, true);
        process.core_states().set(self.env.index(), CoreState::StopsScripts, true);
        if self.coordinator.in_transaction() || self.propagation.in_batch() || !has_siblings(self) {
            return Ok(());
        }
        probe::mark(Mark::ObstacleTakesLock);
        // A script that runs without the lock can also come to this core, if it leaves its slot.
        for core_index in self.sibling_cores() {
            while self.mesh.gates().is_reserved(core_index) {
                let busy = self
                    .across_cores(true, |core| core.on_core(core_index, |core| core.busy_script_error()))?;
                busy.map_or(Ok(()), Err)?;
            }
        }
        // Last, because such a script exchanges its reservation for the lock.
        wait_for_lock(self, &CoreSet::ALL, None).map(|_| close(self))
    }

    /// Must precede the transaction that begins a snapshot, which could otherwise come between the two parts of a tagged script.
    ///
    /// # Errors
    /// As for [`Core::announce_obstacle`].
    pub fn await_tagged_scripts(&mut self) -> Result<(), Error> {
        let is_tagged = self.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Tagged;
        if is_tagged { self.announce_obstacle() } else { Ok(()) }
    }

    /// Ends a transaction. If it `serves_blocked`, the clients that wait for keys it wrote come before anything else.
    pub fn end_cross_core(&mut self, serves_blocked: bool) {
        finish(self, serves_blocked);
        if serves_blocked {
            self.serve_waiters();
        }
    }

    /// Serves the clients that are blocked on written keys. Within a transaction this is left to its end.
    pub fn serve_waiters(&mut self) {
        let mut needs_all = false;
        while !self.coordinator.in_transaction() && blocking::serve_local_waiters(self) {
            let cores = if needs_all { CoreSet::ALL } else { cores_of_waiter(self) };
            let Some((session, _)) = self.blocked.next_due() else { return };
            if self.busy_script_error().is_some()
                || has_siblings(self) && lock_with_timeout(self, &cores) != Ok(true)
            {
                // The end of the suspended script, the turn or the cron brings it back. The clients behind it need not wait.
                if self.coordinator.lock_timed_out {
                    self.coordinator.take_turn(&self.shared.turns, self.env.index(), session, &cores);
                }
                self.blocked.take_due_of(session);
                self.blocked.postpone(session);
                continue;
            }
            self.resume_cross_core();
            // Its keys are not where this core expects them.
            needs_all = !finish(self, true) && cores == cores_of_waiter(self);
        }
    }

    /// Runs `job` on each of `cores`, which must be distinct, and returns the results in that order. A result with
    /// memory of its own must be a `Parcel`.
    pub fn on_cores<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Core) -> R + Sync,
    ) -> SmallVec<R, 4> {
        collect_results(self, cores, Runner::OwnThreads, &job)
    }

    /// Like [`Core::on_cores`], for a short job, or one on a single core. If the cores are held already, this thread
    /// may run it on their states. The job may run data commands and start tasks, but must not poll or drop a future, or run Lua.
    pub fn visit_cores<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Core) -> R + Sync,
    ) -> SmallVec<R, 4> {
        collect_results(self, cores, Runner::Visitor, &job)
    }

    /// Like [`Core::visit_cores`], for one core.
    pub fn visit_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Core) -> R + Sync) -> R {
        self.visit_cores(&[core], job).pop().expect("each core has a result")
    }

    /// Like [`Core::on_cores`], for one core.
    pub fn on_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Core) -> R + Sync) -> R {
        self.on_cores(&[core], job).pop().expect("each core has a result")
    }

    /// Lets the held cores run their event loops while a script is suspended. This core keeps the lock.
    pub fn suspend_cross_core(&mut self) {
        // The writes of the script are still in their batches, but keys may have expired before it.
        seal_shares(self, &|_| (), false);
        if self.coordinator.has_lock() && !mem::replace(&mut self.coordinator.is_suspended, true) {
            let process = self.env.process();
            process.suspended_scripts().fetch_add(1, SeqCst);
            self.sibling_cores().into_iter().for_each(|core| process.coordinator_lock().threads.unpark(core));
        }
        release(self, false);
    }

    /// Continues the transaction of a suspended script.
    pub fn resume_cross_core(&mut self) {
        if self.coordinator.has_lock() {
            self.mesh.gates().hold(self.env.index());
            self.run_queued_pieces();
            let step = self.coordinator.step;
            self.propagation.set_step(Some(step));
        }
        let state = &mut self.coordinator;
        (state.is_open, state.miss) = (true, None);
    }

    /// Ends a transaction whose script had been suspended.
    pub fn end_resumed_cross_core(&mut self) {
        self.end_suspension();
        if let Some((session, reply_seq)) = self.coordinator.commit.take() {
            let missing = self.end_commands(session, false);
            self.request_commits(session, reply_seq);
            self.clients
                .of_mut(session)
                .into_iter()
                .for_each(|client| client.expect_commits(reply_seq, missing + 1));
            ingress::answer(self, session, reply_seq, &Reply::default());
        }
        self.end_cross_core(true);
    }

    /// Lets the process know that the script of this transaction is no longer suspended.
    pub fn end_suspension(&mut self) {
        if mem::take(&mut self.coordinator.is_suspended) {
            self.env.process().suspended_scripts().fetch_sub(1, SeqCst);
            self.mesh.send_to_all(|| Message::RetryTransactions);
        }
    }

    /// Runs the jobs of a sibling's transaction, if one waits for this core.
    #[inline]
    pub fn attend_to_coordinator(&mut self, handle_messages: impl FnOnce(&mut Core) -> bool) {
        let index = self.env.index();
        if self.env.process().coordinator_lock().is_wanted(index) {
            // A worker that takes a job from a queue must find what was sent before the job, in the same pipeline.
            handle_messages(self);
            self.coordinator.is_held = true;
            let process = self.env.process().clone();
            process.coordinator_lock().attend(index, self, |core| !core.mesh.has_incoming());
            self.coordinator.is_held = false;
            self.update_clock();
            self.serve_waiters();
        }
    }

    /// Calls `sleep`, which waits for events. A coordinator may visit this core meanwhile.
    #[inline]
    pub fn sleep_as_spare(&mut self, process: &Process, sleep: impl FnOnce()) {
        self.coordinator.is_held = true;
        process.coordinator_lock().sleep(self.env.index(), self, sleep);
        self.coordinator.is_held = false;
    }

    /// Waits, when the process stops, until no transaction can need this core any more.
    pub fn leave_transactions(&mut self) {
        close(self);
        lock(self, &CoreSet::ALL, None, |_| false);
        close(self);
    }

    /// The BUSY error, if a script keeps this core or the lock busy.
    pub fn busy_script_error(&self) -> Option<Error> {
        let is_lock_busy = self.env.process().suspended_scripts().load(SeqCst) > 0;
        (self.scripting.is_busy() || is_lock_busy).then(|| self.scripting.busy())
    }
}

fn has_siblings(core: &Core) -> bool {
    core.env.process().core_count() > 1
}

/// Waits for the coordinator lock, and runs the jobs of earlier coordinators meanwhile.
fn lock(core: &mut Core, cores: &CoreSet, patience: Option<u32>, gives_up: fn(&Core) -> bool) -> bool {
    core.coordinator.is_held = true;
    let has_lock =
        core.env.process().clone().coordinator_lock().lock(core.env.index(), core, cores, patience, gives_up);
    core.coordinator.is_held = false;
    if has_lock {
        note_lock(core, cores);
    }
    has_lock
}

fn note_lock(core: &mut Core, cores: &CoreSet) {
    let state = &mut core.coordinator;
    (state.locked_at, state.claim) = (Some(TscInstant::now()), *cores);
}

/// Takes the lock for a request of a client, unless that must wait for the turn.
fn lock_in_turn(core: &mut Core, session: SessionId, cores: &CoreSet) -> Result<bool, Error> {
    let (own, now_ms, pulses) = (core.env.index(), core.env.steady_ms(), core.mesh.pulses());
    // A stalled core keeps its turn, and so do the cores that wait behind it.
    let skips_turn = pulses.is_any_late(now_ms)
        && *cores != CoreSet::ALL
        && core.shared.turns.claims().is_behind(cores, |owner| owner != own && pulses.is_late(owner, now_ms))
        && !core.env.process().coordinator_lock().is_behind(cores, |_| true);
    // The script that it passes may come to its cores first. This core must not stand still until that has ended.
    if (skips_turn || core.coordinator.can_pass(&core.shared.turns, cores))
        && wait_for_lock(core, cores, Some(1))?
    {
        return Ok(true);
    }
    Ok(core.coordinator.take_turn(&core.shared.turns, own, session, cores) && lock_with_timeout(core, cores)?)
}

/// Takes the lock, unless a transaction keeps it so long that this core had better serve its other clients.
fn lock_with_timeout(core: &mut Core, cores: &CoreSet) -> Result<bool, Error> {
    let (now_ms, pulses) = (core.env.steady_ms(), core.mesh.pulses());
    let is_stalled = pulses.is_any_late(now_ms)
        && core.env.process().coordinator_lock().is_behind(cores, |owner| pulses.is_late(owner, now_ms));
    let patience = match is_stalled {
        // Each of its waiting clients would cost a millisecond.
        true => u32::from(!core.coordinator.lock_timed_out),
        false => probe::limit(LOCK_PATIENCE, 2),
    };
    let has_lock = wait_for_lock(core, cores, Some(patience))?;
    if !has_lock {
        core.coordinator.lock_timed_out = true;
        core.scheduler.wake_cron();
    }
    Ok(has_lock)
}

/// Takes the lock, unless a script is suspended or the process is stopping. Returns false after about `patience` milliseconds.
fn wait_for_lock(core: &mut Core, cores: &CoreSet, patience: Option<u32>) -> Result<bool, Error> {
    core.busy_script_error().map_or(Ok(()), Err)?;
    core.publish_journal();
    core.mesh.send_early();
    while !lock(core, cores, patience, |core| core.busy_script_error().is_some()) {
        core.busy_script_error().map_or(Ok(()), Err)?;
        if patience.is_some() {
            probe::mark(Mark::TransactionCannotPass);
            core.update_clock();
            return Ok(false);
        }
    }
    if core.env.process().is_stopping() {
        close(core);
        return Err(STOPPING);
    }
    core.update_clock();
    Ok(true)
}

/// Ends a transaction, after the blocked clients that it can serve. Returns false if it has missed a core for the first.
fn finish(core: &mut Core, serves_blocked: bool) -> bool {
    let (mut serves, mut has_served) = (serves_blocked, false);
    while (core.coordinator.has_lock() || !has_siblings(core))
        && let Some(core_index) = seal_shares(core, &end_batch, serves)
    {
        core.coordinator.miss = None;
        ingress::rerun_cross_core_wait(core, core_index);
        serves = core.coordinator.miss != Some(Miss::Taken);
        has_served |= serves;
    }
    close(core);
    serves || has_served
}

/// Lets the held cores go back to their own work. Those that `may_stay` are spare until the turn of this core ends.
fn release(core: &mut Core, may_stay: bool) {
    core.propagation.set_step(None);
    let state = &mut core.coordinator;
    state.is_open = false;
    state.owners.clear();
    state.trusted.clear();
    let (held, has_lock) = (mem::take(&mut state.held), state.has_lock());
    if may_stay {
        state.spare = distinct(state.spare.iter().chain(&held).copied());
    }
    if has_lock {
        core.mesh.gates().release(core.env.index());
    }
    for core_index in held {
        core.mesh.gates().release(core_index);
        core.env.process().coordinator_lock().release(core_index, may_stay);
    }
}

/// Releases the siblings and the lock.
fn close(core: &mut Core) {
    release(core, core.coordinator.has_turn);
    let state = &mut core.coordinator;
    state.unmoved_keys.clear();
    (state.written_slot, state.ties_own_log) = (None, false);
    if let Some(locked_at) = state.locked_at.take() {
        if mem::take(&mut state.claim) == CoreSet::ALL {
            core.telemetry.count_lock(locked_at.elapsed_ns());
        }
        core.env.process().coordinator_lock().unlock(core.env.index());
    }
}

/// The cores that are needed to serve the next blocked client of this core, as far as it knows.
fn cores_of_waiter(core: &mut Core) -> CoreSet {
    core.blocked.cores_of_next(&core.cluster).unwrap_or(CoreSet::ALL)
}
