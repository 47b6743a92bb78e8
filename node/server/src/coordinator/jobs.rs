//! The beginning and the end of a *unit*, and the jobs by which it works on other cores.
//!
//! A unit is a command, a transaction or a script that runs atomically on the keys of any cores. It runs on the core
//! of its client, which takes the lead of the process (`runtime::lead`) and holds each sibling from its first use to the
//! end. Keys change only on the core that owns them, so snapshots, WATCH, notifications and the count of memory work as
//! for any command. Each core propagates its share as one batch.
//!
//! While a script of a unit is suspended, the siblings run their event loops and answer BUSY.

use std::mem;
use std::sync::{Mutex, PoisonError};

use commands::{Error, ExpiredKeys};
use resp::Reply;
use smallvec::SmallVec;

use crate::coordinator::{Cores, distinct};
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;
use crate::scripts::ScriptKind;

const STOPPING: Error = Error::new("ERR The server is shutting down");

impl Core {
    /// The numbers of all cores of the process.
    pub fn all_cores(&self) -> Cores {
        (0..self.mesh.cores() as u16).collect()
    }

    /// Begins a unit. One that `needs_siblings` waits for the lead, and this core's keys may change meanwhile.
    ///
    /// # Errors
    /// A script keeps the process busy, or the process ends.
    pub fn begin_unit(&mut self, needs_siblings: bool) -> Result<(), Error> {
        if self.scripting.is_busy() {
            return Err(self.scripting.busy());
        }
        if needs_siblings && self.mesh.cores() > 1 {
            self.mesh.send_early();
            if !self.take_lead(|core| core.scripting.is_busy()) {
                return Err(self.scripting.busy());
            }
            if self.env.process().is_stopping() {
                self.close_unit();
                return Err(STOPPING);
            }
            self.env.update_clock();
        }
        self.coordinator.is_open = true;
        Ok(())
    }

    fn take_lead(&mut self, gives_up: fn(&Core) -> bool) -> bool {
        self.coordinator.is_held = true;
        self.coordinator.leads = self.env.process().clone().lead.take(self.env.index(), self, gives_up);
        self.coordinator.is_held = false;
        self.coordinator.leads
    }

    /// Runs the jobs of a sibling's unit, if one waits for this core.
    #[inline]
    pub fn attend_to_leader(&mut self) {
        if self.env.process().lead.is_wanted(self.env.index()) {
            // A worker that takes a job from a queue must find what was sent before the job, in the same pipeline.
            self.handle_messages();
            self.coordinator.is_held = true;
            self.env.process().clone().lead.attend(self.env.index(), self, |core| !core.mesh.has_incoming());
            self.coordinator.is_held = false;
            self.env.update_clock();
        }
    }

    /// Waits, when the process stops, until no unit can need this core any more.
    pub fn leave_units(&mut self) {
        if self.coordinator.leads || self.take_lead(|_| false) {
            self.close_unit();
        }
    }

    /// Runs `job` on each of `cores`, which must be distinct, and returns the results in that order. A result with
    /// memory of its own must be a `Parcel`.
    pub fn on_cores<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Core) -> R + Sync,
    ) -> SmallVec<[R; 4]> {
        if cores.iter().all(|core| *core == self.env.index()) {
            return cores.iter().map(|_| job(self)).collect();
        }
        let results: SmallVec<[Mutex<Option<R>>; 4]> = cores.iter().map(|_| Mutex::new(None)).collect();
        self.send_job(cores, &|core| {
            let place =
                cores.iter().position(|one| *one == core.env.index()).expect("the job runs on these cores");
            *results[place].lock().unwrap_or_else(PoisonError::into_inner) = Some(job(core));
        });
        results.into_iter().filter_map(|result| result.into_inner().ok().flatten()).collect()
    }

    /// Like [`Core::on_cores`], for one core.
    pub fn on_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Core) -> R + Sync) -> R {
        self.on_cores(&[core], job).pop().expect("each core has a result")
    }

    /// Runs a job on siblings with the clock and the modes of this core.
    fn send_job(&mut self, cores: &[u16], job: &(dyn Fn(&mut Core) + Sync)) {
        let (leader, now_ms, in_batch) = (self.env.index(), self.env.now_ms(), self.in_batch());
        let (propagate_to, replays) = (self.propagation.propagate_to, self.is_replaying());
        let held = &mut self.coordinator.held;
        let before = held.clone();
        held.extend(cores.iter().copied().filter(|core| *core != leader && !before.contains(core)));
        self.env.process().clone().lead.run(leader, self, cores, &|state| {
            let core: &mut Core = state.downcast_mut().expect("cores run jobs on themselves");
            if core.env.index() == leader {
                return job(core);
            }
            core.env.set_clock(now_ms);
            if !before.contains(&core.env.index()) {
                core.telemetry.command_timer.stop();
                core.scheduler.idle_sleep.wake();
                core.update_users();
                core.make_room();
            }
            // A replica gets no writes from a unit, and goes on with those of its master while a script is suspended.
            let joins_batch = in_batch && !core.replication.is_replica();
            if joins_batch && !mem::replace(&mut core.coordinator.has_batch, true) {
                core.begin_batch();
            }
            let own = mem::replace(&mut core.propagation.propagate_to, propagate_to);
            if replays {
                core.with_expired_keys(ExpiredKeys::Keep, job)
            } else {
                job(core)
            }
            core.propagation.propagate_to = own;
        });
    }

    /// This core and those that it holds.
    pub fn cores_of_unit(&self) -> Cores {
        distinct(self.coordinator.held.iter().copied().chain([self.env.index()]))
    }

    /// Has the other cores of the unit answer the entry `reply_seq` of a client when their append-only files have what
    /// the unit wrote. Returns the number of answers to come.
    pub fn request_commits(&mut self, session: SessionId, reply_seq: u32) -> usize {
        let mut cores = self.cores_of_unit();
        cores.retain(|core| *core != session.core);
        self.on_cores(&cores, |core| core.mesh.reply(session, reply_seq, &Reply::default())).len()
    }

    /// Ends a unit. If it `serves_blocked`, the clients that wait for keys it wrote come before anything else.
    pub fn end_unit(&mut self, serves_blocked: bool) {
        if !self.coordinator.leads && self.mesh.cores() > 1 {
            self.close_unit();
            return if serves_blocked {
                self.serve_blocked()
            };
        }
        loop {
            let cores = self.cores_of_unit();
            let due = self.on_cores(&cores, |core| {
                if mem::take(&mut core.coordinator.has_batch) {
                    core.end_batch();
                }
                serves_blocked && core.serve_waits_in_one_slot()
            });
            let Some(place) = due.iter().position(|is_due| *is_due) else { return self.close_unit() };
            if let Some(session) = self.on_core(cores[place], |core| core.blocked.take_due()) {
                self.rerun_spread_wait(session);
            }
        }
    }

    fn close_unit(&mut self) {
        self.release_siblings();
        if mem::take(&mut self.coordinator.leads) {
            self.env.process().lead.pass_on(self.env.index());
        }
    }

    /// Lets the held cores run their event loops.
    pub fn release_siblings(&mut self) {
        let unit = &mut self.coordinator;
        unit.is_open = false;
        unit.owners.clear();
        unit.held.drain(..).for_each(|core| self.env.process().lead.release(core));
    }

    /// Tells the siblings that a script of this core's unit is suspended, or has ended.
    pub fn set_siblings_busy(&mut self, script: Option<ScriptKind>) {
        let siblings: Cores = self.mesh.siblings().collect();
        self.on_cores(&siblings, |core| core.scripting.set_suspended_at_sibling(script));
    }

    /// Has the units tried again that this core held back.
    pub fn retry_postponed_units(&mut self) {
        self.blocked.retry_postponed();
        for core in mem::take(&mut self.coordinator.postponed) {
            self.mesh.send(core, SizedMessage::new(|| Message::RetryUnits));
        }
    }
}
