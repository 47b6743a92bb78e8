//! The beginning and the end of a cross-core transaction, and the jobs by which it works on other cores.
//!
//! While a script of the transaction is suspended, the siblings run their event loops and answer BUSY.

use std::any::Any;
use std::mem;
use std::sync::{Mutex, PoisonError};

use base::probe::{self, Mark};
use cluster::Cluster;
use commands::{Error, ExpiredKeys};
use replication::Ticket;
use resp::Reply;
use runtime::clock::TscInstant;
use smallvec::SmallVec;

use crate::coordinator::{Cores, HasCoordinator, Share, distinct};
use crate::keyspace::{HasData, with_expired_keys};
use crate::mesh::Mesh;
use crate::mesh::gates::RunPieces;
use crate::process::Process;
use crate::process::env::HasEnv;
use crate::process::session::SessionId;
use crate::propagation::Propagate;
use crate::telemetry::HasTelemetry;

const STOPPING: Error = Error::new("ERR The server is shutting down");

view! {
    /// The gate of a core, with the slots that it shows.
    pub struct OwnGate<'a> {
        mesh: &'a mut Mesh,
        cluster: &'a Cluster,
    }
    pub trait HasOwnGate { fn own_gate(&mut self); }
}

/// Runs cross-core transactions. A job gets its core as `Self`, so it may touch there what its caller may touch here.
pub trait Coordinate:
    HasEnv + HasCoordinator + HasOwnGate + RunPieces + HasData + HasTelemetry + Propagate + Sized + 'static
{
    /// The BUSY error, if a script keeps this core busy.
    fn busy_script_error(&self) -> Option<Error>;

    /// Brings this core up to date before a job of a sibling, if it `is_first` in its transaction. Returns whether the
    /// transaction may write here.
    fn prepare_for_job(&mut self, is_first: bool) -> bool;

    /// Serves this core's blocked clients in their order. Returns true if it stopped at one that waits on several cores.
    fn serve_local_waiters(&mut self) -> bool;

    /// Serves the client at which [`Coordinate::serve_local_waiters`] stopped on `core`.
    fn serve_cross_core_waiter(&mut self, core: u16);

    /// What the open transaction depends on in the append-only file of this core; `None` if no crash can undo that.
    fn aof_share(&self) -> Option<Share>;

    /// Ends this core's share of a transaction.
    fn seal_aof_share(&mut self, ticket: &Ticket);

    /// The numbers of all cores of the process.
    fn all_cores(&self) -> Cores {
        (0..self.env().process().core_count() as u16).collect()
    }

    /// The numbers of the other cores.
    fn sibling_cores(&self) -> Cores {
        self.all_cores().into_iter().filter(|core| *core != self.env().index()).collect()
    }

    /// This core and those that it holds.
    fn cores_of_transaction(&self) -> Cores {
        distinct(self.coordinator().held.iter().copied().chain([self.env().index()]))
    }

    /// Whether a request of this client may take the lock now. If not, it must be postponed until the turn comes.
    fn take_turn(&mut self, session: SessionId) -> bool {
        let process = self.env().process().clone();
        !has_siblings(self)
            || self.busy_script_error().is_some()
            || self.coordinator_mut().take_turn(process.turns(), session)
    }

    /// Begins a transaction. One that `needs_siblings` waits for the lock, and this core's keys may change meanwhile.
    ///
    /// # Errors
    /// A script keeps the process busy, or the process is stopping.
    fn begin_cross_core(&mut self, needs_siblings: bool) -> Result<(), Error> {
        self.busy_script_error().map_or(Ok(()), Err)?;
        if needs_siblings && has_siblings(self) {
            self.publish_journal();
            self.mesh_mut().send_early();
            if !lock(self, |host| host.busy_script_error().is_some()) {
                return Err(self.busy_script_error().expect("only a script ends the wait"));
            }
            if self.env().process().is_stopping() {
                close(self);
                return Err(STOPPING);
            }
            self.env().update_clock();
        }
        self.resume_cross_core();
        Ok(())
    }

    /// Runs `work` at a moment at which no transaction holds any core. `None` if a script keeps the process busy.
    fn between_transactions<R>(&mut self, work: impl FnOnce(&mut Self) -> R) -> Option<R> {
        let gives_up = |host: &Self| host.busy_script_error().is_some();
        self.publish_journal();
        if gives_up(self) || !lock(self, gives_up) {
            return None;
        }
        self.env().update_clock();
        let result = (!self.env().process().is_stopping()).then(|| work(self));
        close(self);
        result
    }

    /// Must precede whatever could refuse a later command of a script: a migration, a pause, giving up slots. A script that
    /// has begun on another core may still come to this one, so this waits for its end. Later scripts ask this core first.
    ///
    /// # Errors
    /// A script keeps the process busy, or the process is stopping.
    fn announce_obstacle(&mut self) -> Result<(), Error> {
        let process = self.env().process().clone();
        let announce = |host: &mut Self| {
            let state = host.coordinator_mut();
            state.publish_obstacles(&process, true, state.refuses);
        };
        if !process.has_ingress() {
            Ok(())
        } else if self.coordinator().in_transaction() || self.in_batch() || !has_siblings(self) {
            announce(self);
            Ok(())
        } else {
            probe::mark(Mark::ObstacleTakesLock);
            self.between_transactions(announce).ok_or_else(|| self.busy_script_error().unwrap_or(STOPPING))
        }
    }

    /// Makes the gate of this core show what it can promise now. Returns whether that is a change.
    #[inline]
    fn update_gate(&mut self) -> bool {
        let admits = self.admits();
        let OwnGate { mesh, cluster } = self.own_gate();
        mesh.gates_mut().show(admits, &cluster.myself().slots)
    }

    /// Ends a transaction. If it `serves_blocked`, the clients that wait for keys it wrote come before anything else.
    fn end_cross_core(&mut self, serves_blocked: bool) {
        if !self.coordinator().has_lock() && has_siblings(self) {
            close(self);
            if serves_blocked {
                self.serve_waiters();
            }
            return;
        }
        loop {
            self.publish_transaction();
            let cores = self.cores_of_transaction();
            let due = self.visit_cores(&cores, |host| {
                if mem::take(&mut host.coordinator_mut().has_batch) {
                    host.end_batch();
                }
                // To the replicas of the process, what these clients do is no part of the transaction.
                let was_in_transaction = host.propagation_mut().set_in_transaction(false);
                let is_due = serves_blocked && host.serve_local_waiters();
                host.propagation_mut().set_in_transaction(was_in_transaction);
                host.publish_journal();
                host.update_gate();
                (is_due, host.aof_share())
            });
            let Some(place) = due.iter().position(|(is_due, _)| *is_due) else {
                seal_shares(self, &cores, due.iter().map(|(_, share)| *share));
                return close(self);
            };
            self.serve_cross_core_waiter(cores[place]);
        }
    }

    /// Serves the clients that are blocked on written keys. Within a transaction this is left to its end.
    fn serve_waiters(&mut self) {
        if !self.coordinator().in_transaction()
            && self.serve_local_waiters()
            && self.begin_cross_core(true).is_ok()
        {
            self.end_cross_core(true);
        }
    }

    /// Runs `job` on each of `cores`, which must be distinct, and returns the results in that order. A result with
    /// memory of its own must be a `Parcel`.
    fn on_cores<R: Send>(&mut self, cores: &[u16], job: impl Fn(&mut Self) -> R + Sync) -> SmallVec<[R; 4]> {
        collect_results(self, cores, Runner::OwnThreads, &job)
    }

    /// Like [`Coordinate::on_cores`], for a short job, or one on a single core. If the cores are held already, this thread
    /// runs it on their states. The job may run data commands and start tasks, but must not poll or drop a future, or run Lua.
    fn visit_cores<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Self) -> R + Sync,
    ) -> SmallVec<[R; 4]> {
        collect_results(self, cores, Runner::Visitor, &job)
    }

    /// Like [`Coordinate::visit_cores`], for one core.
    fn visit_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Self) -> R + Sync) -> R {
        self.visit_cores(&[core], job).pop().expect("each core has a result")
    }

    /// Like [`Coordinate::on_cores`], for one core.
    fn on_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Self) -> R + Sync) -> R {
        self.on_cores(&[core], job).pop().expect("each core has a result")
    }

    /// Has the other cores of the transaction answer the entry `reply_seq` of a client when their append-only files have
    /// what the transaction wrote. Returns the number of answers to come.
    fn request_commits(&mut self, session: SessionId, reply_seq: u32) -> usize {
        let mut cores = self.cores_of_transaction();
        cores.retain(|core| *core != session.core);
        self.visit_cores(&cores, |host| host.mesh_mut().reply(session, reply_seq, &Reply::default())).len()
    }

    /// Requests the commits for the entry `reply_seq` of a client when the suspended script has ended.
    fn request_commits_later(&mut self, session: SessionId, reply_seq: u32) {
        self.coordinator_mut().commit = Some((session, reply_seq));
    }

    /// Lets the held cores run their event loops while a script is suspended. This core keeps the lock.
    fn suspend_cross_core(&mut self) {
        // The writes of the script are still in their batches, but keys may have expired before it.
        let cores = self.cores_of_transaction();
        let shares = self.on_cores(&cores, |host| host.aof_share());
        seal_shares(self, &cores, shares.iter().copied());
        release(self, false);
    }

    /// Continues the transaction of a suspended script.
    fn resume_cross_core(&mut self) {
        let has_lock = self.coordinator().has_lock();
        self.coordinator_mut().is_open = true;
        if has_lock {
            self.hold_gate();
        }
        self.propagation_mut().set_in_transaction(has_lock);
    }

    /// Ends a transaction whose script had been suspended.
    fn end_resumed_cross_core(&mut self) {
        if let Some((session, reply_seq)) = self.coordinator_mut().commit.take() {
            self.request_commits(session, reply_seq);
        }
        self.end_cross_core(true);
    }

    /// Runs the jobs of a sibling's transaction, if one waits for this core.
    #[inline]
    fn attend_to_coordinator(&mut self, handle_messages: impl FnOnce(&mut Self) -> bool) {
        let index = self.env().index();
        if self.env().process().coordinator_lock().is_wanted(index) {
            // A worker that takes a job from a queue must find what was sent before the job, in the same pipeline.
            handle_messages(self);
            self.coordinator_mut().is_held = true;
            let process = self.env().process().clone();
            process.coordinator_lock().attend(index, self, |host| !host.mesh().has_incoming());
            self.coordinator_mut().is_held = false;
            self.env().update_clock();
        }
    }

    /// Calls `sleep`, which waits for events. A coordinator may visit this core meanwhile.
    #[inline]
    fn sleep_as_spare(&mut self, process: &Process, sleep: impl FnOnce()) {
        self.coordinator_mut().is_held = true;
        process.coordinator_lock().sleep(self.env().index(), self, sleep);
        self.coordinator_mut().is_held = false;
    }

    /// Waits, when the process stops, until no transaction can need this core any more.
    fn leave_transactions(&mut self) {
        if self.coordinator().has_lock() || lock(self, |_| false) {
            close(self);
        }
    }
}

fn has_siblings(host: &impl HasEnv) -> bool {
    host.env().process().core_count() > 1
}

/// Waits for the coordinator lock, and runs the jobs of earlier coordinators meanwhile.
fn lock<H: Coordinate>(host: &mut H, gives_up: fn(&H) -> bool) -> bool {
    host.coordinator_mut().is_held = true;
    let has_lock = host.env().process().clone().coordinator_lock().lock(host.env().index(), host, gives_up);
    let state = host.coordinator_mut();
    (state.locked_at, state.is_held) = (has_lock.then(TscInstant::now), false);
    has_lock
}

/// Ties the `shares` of `cores` together, if there are several and the transaction has written.
fn seal_shares(
    host: &mut impl Coordinate,
    cores: &[u16],
    shares: impl Iterator<Item = Option<Share>> + Clone,
) {
    let cores = distinct(cores.iter().zip(shares.clone()).filter_map(|(core, share)| share.map(|_| *core)));
    if cores.len() > 1 && shares.flatten().any(|share| share.has_writes) {
        let ticket = Ticket { number: host.env().process().next_transaction(), cores: cores[..].into() };
        host.visit_cores(&cores, |host| host.seal_aof_share(&ticket));
    }
}

/// Lets the held cores go back to their own work. Those that `may_stay` are spare until the turn of this core ends.
fn release(host: &mut impl Coordinate, may_stay: bool) {
    host.propagation_mut().set_in_transaction(false);
    let state = host.coordinator_mut();
    state.is_open = false;
    state.owners.clear();
    state.trusted.clear();
    let (held, has_lock) = (mem::take(&mut state.held), state.has_lock());
    if may_stay {
        state.spare = distinct(state.spare.iter().chain(&held).copied());
    }
    if has_lock {
        host.mesh().gates().release(host.env().index());
    }
    for core in held {
        host.mesh().gates().release(core);
        host.env().process().coordinator_lock().release(core, may_stay);
    }
}

/// Releases the siblings and the lock.
fn close(host: &mut impl Coordinate) {
    release(host, host.coordinator().has_turn);
    host.coordinator_mut().unmoved_keys.clear();
    host.coordinator_mut().written_slot = None;
    if let Some(locked_at) = host.coordinator_mut().locked_at.take() {
        host.telemetry_mut().count_lock(locked_at.elapsed_ns());
        host.env().process().coordinator_lock().unlock(host.env().index());
    }
}

/// Which threads run a job.
#[derive(Clone, Copy)]
enum Runner {
    OwnThreads,
    Visitor,
}

/// This is compiled for each type of result. `dyn` and plain loops keep these copies few and small.
fn collect_results<H: Coordinate, R: Send>(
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
fn send_job<H: Coordinate>(host: &mut H, cores: &[u16], runner: Runner, job: &(dyn Fn(&mut H) + Sync)) {
    let (sender, now_ms, in_batch) = (host.env().index(), host.env().now_ms(), host.in_batch());
    let (targets, replays) = (host.propagation_targets(), host.data().is_replaying());
    let held = &mut host.coordinator_mut().held;
    let before = held.clone();
    held.extend(cores.iter().copied().filter(|core| *core != sender && !before.contains(core)));
    let process = host.env().process().clone();
    // A spare core must first take what was sent to it, like any other.
    let has_mail = |core: &&u16| !before.contains(core) && host.mesh().has_mail_for(**core);
    cores.iter().filter(has_mail).for_each(|core| process.coordinator_lock().recall(*core));
    let run = &|state: &mut dyn Any| {
        let host: &mut H = state.downcast_mut().expect("all cores are of one type");
        let index = host.env().index();
        if index == sender {
            return job(host);
        }
        let is_first = !before.contains(&index);
        if is_first {
            host.hold_gate();
        }
        host.env().set_clock(now_ms);
        let joins_batch = host.prepare_for_job(is_first) && in_batch;
        if joins_batch && !mem::replace(&mut host.coordinator_mut().has_batch, true) {
            host.begin_batch();
        }
        host.publish_journal();
        host.propagation_mut().set_in_transaction(true);
        let own_targets = host.set_propagation_targets(targets);
        if replays {
            with_expired_keys(host, ExpiredKeys::Keep, job)
        } else {
            job(host)
        }
        host.set_propagation_targets(own_targets);
        host.propagation_mut().set_in_transaction(false);
    };
    match runner {
        Runner::OwnThreads => process.coordinator_lock().run(sender, host, cores, run),
        // SAFETY: a core is not `Send` because of its `Rc`s, which only its tasks share, and these wait with its thread. Of
        // the variables of that thread, a job of `visit_cores` uses only those that the lock brings along.
        Runner::Visitor => unsafe { process.coordinator_lock().visit(sender, host, cores, run) },
    }
}
