//! The scripting state of a core: the Lua engine and the script that runs. `scripts::run` runs scripts.

pub mod handlers;
pub mod info;
mod internal_client;
pub mod libraries;
pub mod run;
mod shims;
pub mod suspended;

use std::collections::VecDeque;
use std::mem;
use std::rc::Rc;
use std::task::Waker;

use base::Slot;
use bytes::Bytes;
use commands::Error;
use config::Config;
use resp::Reply;
use runtime::clock;
use runtime::clock::TscInstant;
use scripting::{Engine, Flags, Settings, Version};
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::transaction::Queued;
use crate::cluster_node::route::RouteFlags;
use crate::process::{REDIS_VERSION, random_u64};
use crate::scheduler::tasks::Spawn;
pub use crate::scripts::internal_client::{HasInternalClient, with_internal_client};
use crate::scripts::suspended::{AfterScript, SuspendedScript};
use commands::table;
use scripting::Usage;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// [`REDIS_VERSION`] as reported to scripts, one byte per part.
const REDIS_VERSION_NUMBER: u32 = 0x0007_0400;

const BUSY_SCRIPT: Error =
    Error::new("BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.");

const BUSY_FUNCTION: Error =
    Error::new("BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.");

const NOT_BUSY: Error = Error::new("NOTBUSY No scripts in execution right now.");

const UNKILLABLE: Error = Error::new(
    "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script \
     termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
);

/// The scripting state of a core.
pub struct Scripting {
    /// The Lua engine with all loaded scripts and functions.
    #[deprecated = "lead: use library_codes(), usage(), reset_statistics(), set_memory_limit()"]
    pub engine: Engine,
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
    pub postponed_pause: Option<u64>,
    /// This core has become a replica under the suspended script, whose writes here will be overwritten.
    is_demoted: bool,
    /// A client without a connection, for server commands called by scripts.
    pub internal_client: Option<Box<Client>>,
    /// Set by DEBUG SET-DISABLE-DENY-SCRIPTS: scripts may call commands that are otherwise denied.
    #[deprecated = "lead: use allow_denied_commands(bool)"]
    pub allows_denied_commands: bool,
    /// The frozen clock of the script while it runs, in unix microseconds.
    frozen_us: Option<u64>,
}

part!(pub trait HasScripts { fn scripting / scripting_mut -> Scripting });

impl Scripting {
    /// The initial state, without scripts.
    pub fn new(config: &Config) -> Scripting {
        let version =
            Version { redis: REDIS_VERSION, redis_number: REDIS_VERSION_NUMBER, server: "ringmaster" };
        let memory_limit = config.limits.lua_memory_limit;
        Scripting {
            engine: Engine::new(Settings { version, memory_limit, seed: random_u64() as u32 }),
            running: None,
            suspended: None,
            suspended_at_sibling: None,
            was_busy: false,
            waiting_tasks: Vec::new(),
            postponed_pause: None,
            is_demoted: false,
            internal_client: None,
            allows_denied_commands: false,
            frozen_us: None,
        }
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
    #[deprecated = "lead: use running_kind()"]
    pub fn running(&self) -> Option<&RunningScript> {
        self.running.as_ref()
    }

    /// The current script, to update what it has done.
    #[inline]
    pub fn running_mut(&mut self) -> Option<&mut RunningScript> {
        self.running.as_mut()
    }

    /// Makes `running` the current script and freezes its clock.
    pub fn start(&mut self, running: RunningScript) {
        self.frozen_us = Some(running.started_us);
        self.running = Some(running);
    }

    /// Suspends the current script. Its clock does not apply to other commands.
    pub fn suspend(&mut self, suspended: SuspendedScript) {
        self.suspended = Some(Box::new(suspended));
        self.frozen_us = None;
        self.was_busy = true;
    }

    /// Notes that a script of the ingress is suspended on another core, or has ended.
    pub fn set_suspended_at_sibling(&mut self, script: Option<ScriptKind>) {
        self.suspended_at_sibling = script;
        self.was_busy = true;
    }

    /// Wakes up a task when this core is no longer busy.
    pub fn wake_after_script(&mut self, task: &Waker) {
        self.waiting_tasks.push(task.clone());
    }

    /// Whether this core has just ceased to be busy. If so, wakes up the tasks that wait for that.
    #[inline]
    pub fn take_end(&mut self) -> bool {
        if !self.was_busy || self.is_busy() {
            return false;
        }
        (self.was_busy, self.is_demoted) = (false, false);
        self.waiting_tasks.drain(..).for_each(Waker::wake);
        true
    }

    /// Notes that this core has become a replica. That concerns a script on this core alone, and one that `has_written`
    /// here.
    pub fn note_demotion(&mut self, has_written: bool) {
        self.is_demoted |= has_written || self.running.as_ref().is_some_and(|running| !running.in_unit);
    }

    /// Whether [`Scripting::note_demotion`] has concerned the script that ends now.
    pub fn take_demotion(&mut self) -> bool {
        mem::take(&mut self.is_demoted)
    }

    /// Takes the suspended script, if there is one, to resume it. Freezes its clock again.
    #[inline]
    pub fn take_suspended(&mut self) -> Option<Box<SuspendedScript>> {
        let suspended = self.suspended.take()?;
        self.frozen_us = self.running.as_ref().map(|running| running.started_us);
        Some(suspended)
    }

    /// Ends the current script.
    pub fn finish(&mut self) {
        self.running = None;
        self.frozen_us = None;
    }

    /// Keeps the rest of a transaction with its suspended script.
    pub fn keep_exec(&mut self, rest: RemainingExec) {
        if let Some(suspended) = &mut self.suspended {
            suspended.then = AfterScript::Exec(rest);
        }
    }

    /// SCRIPT KILL and FUNCTION KILL: marks the suspended script to be killed.
    ///
    /// # Errors
    /// No script is suspended, it has written, or it was started by the other kind of command.
    pub fn kill(&mut self, is_function: bool) -> Result<(), Error> {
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

    /// Marks the suspended script to be killed, whatever started it. Returns false if there is none, or it has written.
    pub fn abort(&mut self) -> bool {
        self.kill(false).or_else(|_| self.kill(true)).is_ok()
    }

    /// The arguments of the command that started the suspended script, the script's name, and its run time in ms.
    pub fn suspended_script(&self) -> Option<(&[Bytes], &str, u64)> {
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

/// The current script.
pub struct RunningScript {
    pub origin: ScriptKind,
    /// SHA-1 of the script, or name of the function.
    pub name: Rc<str>,
    pub caller: Caller,
    /// The database that it has selected. The caller's stays as it is.
    pub db: DbIndex,
    /// It is part of a unit, so it may use the keys of all cores.
    pub in_unit: bool,
    /// It may not write.
    pub is_read_only: bool,
    /// It may write while memory exceeds `maxmemory`.
    pub allows_oom: bool,
    /// Its keys may be in several slots.
    allows_cross_slot: bool,
    /// The slot of its keys, once it is known.
    slot: Option<Slot>,
    /// It has called a write command, so it can no longer be killed.
    is_dirty: bool,
    /// It was killed by SCRIPT KILL or FUNCTION KILL and ends when it is resumed.
    is_killed: bool,
    pub started: TscInstant,
    /// Start time in unix microseconds, at which the script's clock is frozen.
    pub started_us: u64,
}

impl RunningScript {
    /// A script that starts now. `flags` are those that it declares, and `slot` is that of its declared keys.
    pub fn new(
        origin: ScriptKind,
        name: Rc<str>,
        flags: Option<Flags>,
        is_read_only: bool,
        caller: Caller,
        slot: Option<Slot>,
    ) -> RunningScript {
        let has = |flag| flags.is_some_and(|flags| flags.has(flag));
        RunningScript {
            origin,
            name,
            caller,
            db: caller.context.db,
            in_unit: false,
            is_read_only: is_read_only || has(Flags::NO_WRITES),
            allows_oom: has(Flags::ALLOW_OOM),
            allows_cross_slot: flags.is_none() || has(Flags::ALLOW_CROSS_SLOT),
            slot,
            is_dirty: false,
            is_killed: false,
            started: TscInstant::now(),
            started_us: clock::unix_us(),
        }
    }

    /// Whether it has called a write command.
    pub fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// Notes that it calls a write command.
    pub fn mark_dirty(&mut self) {
        self.is_dirty = true;
    }

    /// Whether it was killed.
    pub fn is_killed(&self) -> bool {
        self.is_killed
    }

    /// Whether it may access keys in `slot`. The first slot it accesses becomes its own.
    pub fn may_access(&mut self, slot: Slot) -> bool {
        self.allows_cross_slot || *self.slot.get_or_insert(slot) == slot
    }
}

/// The caller of a script.
#[derive(Clone, Copy)]
pub struct Caller {
    /// The session that gets the reply, and the user whose permissions apply.
    pub context: ExecContext,
    /// The caller's routing flags, such as READONLY.
    pub route_flags: RouteFlags,
}

/// Whether a script was started by EVAL or by FCALL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptKind {
    Script,
    Function,
}

/// The rest of a transaction that contains a suspended script.
pub struct RemainingExec {
    /// Commands still to run.
    pub queue: VecDeque<Queued>,
    /// The slot of the transaction's keys.
    pub slot: Option<Slot>,
    /// The reply so far.
    pub reply: Reply,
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
pub fn spawn_between_scripts<H: Spawn + HasScripts, T>(
    host: &H,
    task: impl FnOnce(Rc<RefCell<H>>) -> T + 'static,
) where
    T: Future<Output = ()> + 'static,
{
    host.spawn(|host| async move {
        let mut task = pin!(task(host.clone()));
        poll_fn(|context| {
            if host.borrow().scripting().is_busy() {
                host.borrow_mut().scripting_mut().wake_after_script(context.waker());
                return Poll::Pending;
            }
            task.as_mut().poll(context)
        })
        .await;
    });
}
