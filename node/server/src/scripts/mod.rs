//! Scripts and functions: EVAL, FCALL, SCRIPT and FUNCTION.
//!
//! To other clients a script is one command: no other command runs while it does, no key expires, and its
//! writes are propagated as one batch.
//!
//! - This file: [`Scripting`], the Lua engine with the script that runs.
//! - `prepare` finds and starts a script, `drive` answers its steps, and `nested` checks and runs its commands.
//! - `running`: the state of one script. `resume`: a script that was suspended.
//! - `summary`: which keys the text of a script shows. `reach`: which slots a request can use, and `confined`: which
//!   cores a script of the ingress needs. `leave`: a script that needs more than was expected.
//! - `libraries`: loading functions. `internal_client`: the client of server commands that have no connection.
//!
//! A script that exceeds `busy-reply-threshold` is suspended, so that the event loop goes on. Each iteration resumes it
//! for a time slice. Meanwhile other clients get BUSY, SCRIPT KILL and SHUTDOWN NOSAVE work, and the cluster bus is
//! served. The rest of its transaction and its reply are kept with it.
//!
//! A suspended script is half a transaction: its writes are in the keyspace, and not yet in the append-only file or the
//! replication stream. So nothing may begin meanwhile that copies, moves or deletes keys, or that counts on the offset:
//!
//! - Saves, rewrites, full synchronizations, expiry, eviction and slot balancing are not started (`core::cron`).
//! - Slot migrations stand still on both sides (`spawn_between_scripts`).
//! - A manual failover pauses writes only after the script. If the core is demoted without a pause, the script's client
//!   gets an error, and the core synchronizes in full. Until then it can be read and saved, so a script that has written
//!   on any core finishes its writes ([`Demotion`]).
//! - A replica keeps what its master sends (`replication::apply`).

mod confined;
mod drive;
pub mod handlers;
pub mod info;
mod internal_client;
mod leave;
mod libraries;
mod nested;
mod prepare;
mod reach;
mod resume;
mod running;
mod summary;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};

use base::probe::{self, Mark};
use bytes::Bytes;
use commands::{Error, table};
use config::Config;
pub use libraries::{LibraryChange, LibraryScope};
use runtime::log::warning;
use scripting::{Catalog, Engine, Settings, Usage, Version};

use crate::client::connection::Client;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::process::{REDIS_VERSION, random_u64};
pub use crate::scripts::confined::ScriptKeys;
pub use crate::scripts::internal_client::{take_client, with_internal_client};
pub use crate::scripts::leave::{Slots, check_lock_is_kept, end_reservation, is_in_script, may_yet_leave};
pub use crate::scripts::nested::NOT_LOCAL;
pub use crate::scripts::prepare::is_function;
pub use crate::scripts::prepare::run_script;
pub use crate::scripts::reach::Reach;
pub use crate::scripts::resume::{
    DEMOTED, abort_for_promotion, abort_for_sibling, abort_request, outlive_master, run_slice,
    set_siblings_busy,
};
pub use crate::scripts::running::{Caller, RemainingExec, ScriptKind};
use crate::scripts::running::{RunningScript, SuspendedScript};

/// [`REDIS_VERSION`] as reported to scripts, one byte per part.
const REDIS_VERSION_NUMBER: u32 = 0x0007_0400;

const BUSY_TEXT: &str =
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";

pub const BUSY_SCRIPT: Error = Error::new(BUSY_TEXT);

const BUSY_FUNCTION: Error =
    Error::new("BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.");

const NOT_BUSY: Error = Error::new("NOTBUSY No scripts in execution right now.");

const UNKILLABLE: Error = Error::new(
    "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script \
     termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
);

/// Whether a core has become a replica while a script was suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Demotion {
    None,
    /// The script uses several cores, and has not written on this one. It still can, with [`outlive_master`].
    Untouched,
    /// Neither the script nor its transaction had written there, and now they cannot.
    BeforeWrites,
    /// They may go on writing there. All of it will be overwritten.
    AfterWrites,
}

/// The scripting state of a core.
pub struct Scripting {
    /// The Lua engine with all loaded scripts and functions.
    engine: Engine,
    libraries: libraries::Libraries,
    /// The current script, also while it is suspended.
    running: Option<RunningScript>,
    /// How to resume the current script; `None` unless it is suspended.
    suspended: Option<Box<SuspendedScript>>,
    /// A script of the ingress is suspended on another core. It keeps all cores busy.
    suspended_at_sibling: Option<ScriptKind>,
    /// This core has been busy, and what waits for the end of that has not been resumed.
    was_busy: bool,
    /// The tasks among them.
    waiting_tasks: Vec<Waker>,
    /// The end of a pause for a manual failover that waits too, by the clock of the bus.
    postponed_pause: Option<u64>,
    /// Whether this core has become a replica under the suspended script.
    demotion: Demotion,
    /// A client without a connection, for server commands called by scripts.
    internal_client: Option<Box<Client>>,
    /// Set by DEBUG SET-DISABLE-DENY-SCRIPTS: scripts may call commands that are otherwise denied.
    allows_denied_commands: bool,
    /// The current request has written, or is a transaction that was admitted to write.
    request_writes: bool,
    /// What TIME returns until the script is suspended, in unix microseconds.
    frozen_us: Option<u64>,
    /// The scripts of each core. EVAL brings one only to the cores that it uses.
    catalogs: Arc<[Catalog]>,
    /// The slots in which the scripts of the current request are expected to stay; see `leave`.
    reserved: Slots,
    /// The scripts and functions that have left such slots.
    strays: BTreeSet<Rc<str>>,
    /// The engine that takes over when the current script has ended; see `leave`.
    successor: Option<Engine>,
}

impl Scripting {
    /// The initial state of the core `own`, without scripts.
    pub fn new(config: &Config, catalogs: Arc<[Catalog]>, own: u16) -> Scripting {
        let version =
            Version { redis: REDIS_VERSION, redis_number: REDIS_VERSION_NUMBER, server: "ringmaster" };
        let memory_limit = config.limits.lua_memory_limit;
        Scripting {
            engine: Engine::new(Settings { version, memory_limit, seed: random_u64() as u32 })
                .with_catalog(catalogs[usize::from(own)].clone()),
            catalogs,
            libraries: libraries::Libraries::default(),
            running: None,
            suspended: None,
            suspended_at_sibling: None,
            was_busy: false,
            waiting_tasks: Vec::new(),
            postponed_pause: None,
            demotion: Demotion::None,
            internal_client: None,
            allows_denied_commands: false,
            request_writes: false,
            frozen_us: None,
            reserved: Slots::new(),
            strays: BTreeSet::new(),
            successor: None,
        }
    }

    /// Notes the slots of the next request, for which the gate is reserved. [`end_reservation`] must follow.
    pub fn set_reserved(&mut self, slots: Slots) {
        self.reserved = slots;
    }

    /// Applies `lua-memory-limit`.
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.engine.set_memory_limit(bytes);
    }

    /// The numbers and the memory of scripts and functions.
    pub fn usage(&self) -> Usage {
        self.engine.usage()
    }

    /// CONFIG RESETSTAT.
    pub fn reset_statistics(&mut self) {
        self.engine.reset_statistics();
    }

    /// DEBUG SET-DISABLE-DENY-SCRIPTS.
    pub fn allow_denied_commands(&mut self, allows: bool) {
        self.allows_denied_commands = allows;
    }

    /// What started the current script, if there is one.
    pub fn running_kind(&self) -> Option<ScriptKind> {
        self.running.as_ref().map(|running| running.origin)
    }

    /// The BUSY error for a command with these flags, if a script is suspended and the command may not run meanwhile.
    /// `is_job`: the core is held by a sibling. While a script of that sibling is suspended, all jobs are its own.
    #[inline]
    pub fn busy_forbids(&self, flags: table::Flags, is_job: bool) -> Option<Error> {
        let forbids = self.is_busy() && flags & table::ALLOW_BUSY == 0 && (!is_job || self.is_suspended());
        forbids.then(|| self.busy())
    }

    /// Whether a script is suspended because it exceeded its time limit.
    #[inline]
    pub fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// The session that waits for that script.
    pub fn suspended_caller(&self) -> Option<SessionId> {
        self.running.as_ref().filter(|_| self.is_suspended()).map(|running| running.caller.context.session)
    }

    /// Whether a suspended script, here or on a sibling, keeps other commands from running.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.suspended.is_some() || self.suspended_at_sibling.is_some() && self.running.is_none()
    }

    /// Whether there is a current script, running or suspended.
    #[inline]
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The frozen clock of the running script in unix microseconds, if there is one.
    pub fn time_us(&self) -> Option<u64> {
        self.frozen_us
    }

    /// The current script.
    #[inline]
    fn running(&self) -> Option<&RunningScript> {
        self.running.as_ref()
    }

    /// Whether a script is running that never looks at the reply of PUBLISH.
    pub fn ignores_receivers(&self) -> bool {
        self.running().is_some_and(|running| running.receivers == summary::Receivers::Ignored)
    }

    /// The current script, to update what it has done.
    #[inline]
    fn running_mut(&mut self) -> Option<&mut RunningScript> {
        self.running.as_mut()
    }

    /// Notes the beginning of a script or a transaction, unless it is one of those that may run beside a suspended script.
    #[inline]
    pub fn begin_request(&mut self, writes: bool) {
        if self.running.is_none() {
            self.request_writes = writes;
        }
    }

    /// Notes that the current script calls a write command.
    fn note_write(&mut self) {
        self.request_writes = true;
        self.running.iter_mut().for_each(|running| running.is_dirty = true);
    }

    /// Whether refusing a command of the script would leave its request half done.
    #[inline]
    fn must_finish(&self) -> bool {
        self.request_writes && self.demotion != Demotion::BeforeWrites
    }

    /// Makes `running` the current script and freezes its clock.
    fn start(&mut self, running: RunningScript) {
        self.frozen_us = Some(running.started_us);
        self.running = Some(running);
    }

    /// Suspends the current script. TIME advances from now on, so that a script that waits for it ends.
    fn suspend(&mut self, suspended: SuspendedScript) {
        self.suspended = Some(Box::new(suspended));
        self.frozen_us = None;
        self.was_busy = true;
    }

    /// Notes that a script of the ingress is suspended on another core, or has ended.
    fn set_suspended_at_sibling(&mut self, script: Option<ScriptKind>) {
        self.suspended_at_sibling = script;
        if script.is_none() {
            self.review_demotion();
        }
        self.was_busy = true;
    }

    /// A suspended request has ended. One of this core and one of a sibling can overlap, and the other must still hear of a
    /// demotion.
    fn review_demotion(&mut self) {
        if !self.is_busy() {
            self.demotion = Demotion::None;
        } else if self.demotion != Demotion::None {
            probe::mark(Mark::DemotionOutlastsScript);
            if self.demotion == Demotion::BeforeWrites && !self.is_suspended() {
                self.demotion = Demotion::Untouched;
            }
        }
    }

    /// Wakes up a task when this core is no longer busy.
    fn wake_after_script(&mut self, task: &Waker) {
        self.waiting_tasks.push(task.clone());
    }

    /// Whether this core has just ceased to be busy. If so, wakes up the tasks that wait for that.
    #[inline]
    pub fn take_end(&mut self) -> bool {
        if !self.was_busy || self.is_busy() {
            return false;
        }
        (self.was_busy, self.demotion) = (false, Demotion::None);
        self.waiting_tasks.drain(..).for_each(Waker::wake);
        true
    }

    /// Lets a pause for a manual failover wait for the script; `None` if the failover is over.
    pub fn postpone_pause(&mut self, until: Option<u64>) {
        self.postponed_pause = until;
    }

    /// Whether such a pause waits.
    #[inline]
    pub fn has_postponed_pause(&self) -> bool {
        self.postponed_pause.is_some()
    }

    /// The end of the pause that has waited for the script, by the clock of the bus.
    pub fn take_postponed_pause(&mut self) -> Option<u64> {
        self.postponed_pause.take()
    }

    /// Whether a script is suspended on this core alone, and its request writes. Its batch lacks the writes that go to no log.
    pub fn writes_here(&self) -> bool {
        self.request_writes && self.running().is_some_and(|running| !running.is_cross_core)
    }

    /// Notes that this core has become a replica, and whether a suspended script `has_written` here.
    pub fn note_demotion(&mut self, has_written: bool) {
        if has_written {
            self.demotion = Demotion::AfterWrites;
        } else if self.running.as_ref().is_some_and(|running| !running.is_cross_core) {
            self.demotion = Demotion::BeforeWrites;
        } else if self.is_busy() {
            self.demotion = self.demotion.max(Demotion::Untouched);
        }
    }

    /// Whether the script has written on this core as a master, and so goes on using the slots that it had.
    pub fn outlives_master(&self) -> bool {
        self.demotion == Demotion::AfterWrites
    }

    /// Takes the suspended script, if there is one, to resume it.
    #[inline]
    fn take_suspended(&mut self) -> Option<Box<SuspendedScript>> {
        self.suspended.take()
    }

    /// Ends the current script.
    fn finish(&mut self) {
        self.running = None;
        self.frozen_us = None;
        if let Some(successor) = self.successor.take() {
            self.engine = successor;
        }
    }

    /// Keeps the rest of a transaction with its suspended script.
    pub fn keep_exec(&mut self, rest: RemainingExec) {
        if rest.is_aborted {
            self.abort("Its transaction was aborted");
        }
        if let Some(suspended) = &mut self.suspended {
            suspended.rest = Some(rest);
        }
    }

    /// SCRIPT KILL and FUNCTION KILL: marks the suspended script to be killed.
    ///
    /// # Errors
    /// No script is suspended, it has written, or it was started by the other kind of command.
    fn kill(&mut self, is_function: bool) -> Result<(), Error> {
        let busy = self.busy();
        let Some(running) = self.running.as_mut().filter(|_| self.suspended.is_some()) else {
            return Err(NOT_BUSY);
        };
        if running.is_dirty {
            return Err(UNKILLABLE);
        }
        if (running.origin == ScriptKind::Function) != is_function {
            return Err(busy);
        }
        running.is_killed = true;
        Ok(())
    }

    /// Whether a script is suspended that [`Scripting::abort`] would let go on.
    pub fn is_unkillable(&self) -> bool {
        self.is_suspended() && (self.must_finish() || self.running().is_some_and(|running| running.is_dirty))
    }

    /// Marks the suspended script to be killed, whatever started it, and those of its transaction that are suspended later.
    /// Returns false if there is none, or its request writes.
    fn abort(&mut self, reason: &str) -> bool {
        let is_aborted = !self.is_unkillable() && self.kill(false).or_else(|_| self.kill(true)).is_ok();
        if let Some(suspended) = self.suspended.as_mut().filter(|_| is_aborted) {
            warning!("{reason}. Killing the running script.");
            suspended.rest.iter_mut().for_each(|rest| rest.is_aborted = true);
        }
        is_aborted
    }

    /// The arguments of the command that started the suspended script, the script's name, and its run time in ms.
    fn suspended_script(&self) -> Option<(&[Bytes], &str, u64)> {
        let (suspended, running) = (self.suspended.as_ref()?, self.running.as_ref()?);
        Some((&suspended.args, &running.name, running.started.elapsed_ns() / 1_000_000))
    }

    /// The error for other commands while a script is suspended.
    pub fn busy(&self) -> Error {
        match self.running.as_ref().map(|running| running.origin).or(self.suspended_at_sibling) {
            Some(ScriptKind::Function) => BUSY_FUNCTION,
            _ => BUSY_SCRIPT,
        }
    }
}

/// What FUNCTION RESTORE does with the existing libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestorePolicy {
    /// Keeps them. A library of the same name is an error.
    Append,
    /// Replaces libraries of the same name.
    Replace,
    /// Deletes them all.
    Flush,
}

/// Starts a task that reads or changes keys as they are now. It stands still while a script is suspended, whose
/// changes are incomplete.
pub fn spawn_between_scripts<T>(core: &Core, task: impl FnOnce(Rc<RefCell<Core>>) -> T + 'static)
where
    T: Future<Output = ()> + 'static,
{
    core.spawn(|core| async move {
        let mut task = pin!(task(core.clone()));
        poll_fn(|context| {
            if core.borrow().scripting.is_busy() {
                probe::mark(Mark::ScriptDelaysExport);
                core.borrow_mut().scripting.wake_after_script(context.waker());
                return Poll::Pending;
            }
            task.as_mut().poll(context)
        })
        .await;
    });
}
