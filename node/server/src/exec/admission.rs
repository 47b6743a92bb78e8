//! Whether a command may run. Every path of a command asks the same two questions:
//!
//! - [`Core::check_client`], before routing: may this client send it?
//! - [`Core::check_owner`], on the core that has its keys: can this core run it now?
//!
//! The paths are a command on the client's own core, a forwarded one, a part of a split one, a transaction, a call of a
//! script, a unit, and a blocked command that runs again. They differ only in their [`Demand`]. A new reason to refuse
//! commands is a line in `state_forbids`.

use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};

use commands::table::{CommandRef, Flags, Run, ServerCommand};
use commands::{Args, CommandResult, Error, table};

use crate::client::access::Access;
use crate::client::connection::{Client, Role};
use crate::client::subscriber_rules::subscriber_forbids;
use crate::core::Core;

/// The refusal of a command that needs memory.
pub const OUT_OF_MEMORY: Error = Error::new("OOM command not allowed when used memory > 'maxmemory'.");

const SAVING_FAILS: Error = Error::new(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that \
     may modify the data set are disabled, because this instance is configured to report errors during writes if \
     RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the \
     RDB error.",
);

const HELD_BACK: Error = Error::new("TRYAGAIN The key is being migrated, or writes to it are paused");

/// A command that asks to run, and what may still be done with it.
#[derive(Clone, Copy)]
pub struct Demand {
    pub found: CommandRef,
    /// The flags of its row, or those that its script declares.
    pub flags: Flags,
    /// False once a refusal would leave a request half done.
    pub may_refuse: bool,
    /// False within a transaction or a script, which cannot stop to wait.
    pub may_wait: bool,
}

impl Demand {
    /// A request of which nothing has run.
    #[inline(always)]
    pub fn request(found: CommandRef, flags: Flags) -> Demand {
        Demand { found, flags, may_refuse: true, may_wait: true }
    }

    /// The rest of a request that was admitted earlier: a part of a split command, or a blocked command.
    pub fn resumed(found: CommandRef) -> Demand {
        Demand { may_refuse: false, ..Demand::request(found, found.command.flags) }
    }

    /// A step of an atomic request that has begun.
    pub fn step(found: CommandRef) -> Demand {
        Demand { may_wait: false, ..Demand::resumed(found) }
    }
}

/// Why a command cannot run.
#[derive(Clone)]
pub enum Obstacle {
    /// A pause or a migration holds it back. The core that does will say when to try again.
    Later,
    /// The state of a core forbids it.
    State(Error),
    /// No core of this process serves a key.
    Route(Error),
}

impl Obstacle {
    /// The error for a command that cannot wait.
    pub fn into_error(self) -> Error {
        match self {
            Obstacle::Later => HELD_BACK,
            Obstacle::State(error) | Obstacle::Route(error) => error,
        }
    }
}

impl Core {
    /// Whether `client` may send this command: its login, its ACL rules, and the limits of a client that receives
    /// messages. A refusal is counted.
    #[inline(always)]
    pub fn check_client(&mut self, client: &Client, found: CommandRef, args: &Args<'_>) -> CommandResult {
        let is_restricted = found.command.flags & (table::PROTECTED | table::NO_MULTI) != 0;
        if client.access != Access::Everything || is_restricted {
            self.check_permissions(client, found, args)?;
        }
        if (client.subscriber || client.monitor || client.role == Role::Replica)
            && let Some(error) = subscriber_forbids(client, found)
        {
            return self.reject_command(found, error);
        }
        Ok(())
    }

    /// Whether this core can run a command on its own keys now. `is_migrating`: keys that it may use are being sent away.
    #[inline(always)]
    pub fn check_owner(&self, demand: Demand, is_migrating: bool) -> Result<(), Obstacle> {
        let Demand { found, flags, may_refuse, may_wait } = demand;
        let is_ping = matches!(found.command.run, Run::Server(ServerCommand::Ping));
        let error = match may_refuse {
            true => self.state_forbids(flags, flags & table::WRITE != 0 || is_ping),
            // Even this one stays away from keys that are not loaded, or that another script is changing.
            false => self.state_forbids(table::STALE, false),
        };
        if let Some(error) = error {
            return Err(if may_wait && !may_refuse { Obstacle::Later } else { Obstacle::State(error) });
        }
        let pause = &self.connections.pause;
        let is_paused = match may_wait {
            true => pause.holds(flags, self.now_ms),
            false => flags & table::WRITE != 0 && pause.is_for_failover(self.now_ms),
        };
        if is_paused || is_migrating { Err(Obstacle::Later) } else { Ok(()) }
    }

    /// The error for a command with these `flags` if the state of this core does not allow it. One that `needs_disk` is
    /// refused while files cannot be written.
    #[inline(always)]
    fn state_forbids(&self, flags: Flags, needs_disk: bool) -> Option<Error> {
        if let Some(error) = self.loading_forbids(flags) {
            return Some(error);
        }
        if self.data.out_of_memory && flags & table::DENYOOM != 0 {
            return Some(OUT_OF_MEMORY);
        }
        if needs_disk {
            if self.save_error_blocks_writes() {
                return Some(SAVING_FAILS);
            }
            if let Some(error) = self.aof_error() {
                return Some(error);
            }
        }
        self.role_forbids(flags).or_else(|| self.busy_forbids(flags))
    }

    /// Whether there is any command that the state of this core forbids.
    pub fn refuses_commands(&self) -> bool {
        !self.node.cluster.is_ok() || self.state_forbids(table::WRITE | table::DENYOOM, true).is_some()
    }

    /// Whether that may be so for any core with slots. If not, a client's core admits a command for its siblings without
    /// asking them.
    pub fn process_refuses_commands(&self) -> bool {
        self.process.cores_refusing.load(Ordering::Relaxed) > 0 || self.owner_refuses_commands()
    }

    fn owner_refuses_commands(&self) -> bool {
        self.refuses_commands() && self.node.cluster.myself().is_voter()
    }

    /// Lets the process know whether this core refuses commands, and whether it holds back writes or is about to. A
    /// script cannot wait once it has begun, so it asks all cores beforehand as long as there is such a core.
    #[inline]
    pub fn publish_obstacles(&mut self) {
        if self.process.ingress_port == 0 {
            return;
        }
        let migrate = &self.node.migrate;
        let holds = self.connections.pause.until_ms(self.now_ms).is_some()
            || !self.node.exports.is_empty()
            || migrate.migrating_keys.holds_any()
            || migrate.idle_connections.len() > 0;
        let refuses = self.owner_refuses_commands();
        count_in(&self.process.cores_holding_writes, &mut self.siblings.unit.holds_writes, holds);
        count_in(&self.process.cores_refusing, &mut self.siblings.unit.refuses, refuses);
    }

    /// Counts a command that is rejected before it runs, and returns the error.
    pub fn reject_command(&mut self, found: CommandRef, error: Error) -> CommandResult {
        self.telemetry.stats.command(&found).rejected += 1;
        Err(error)
    }
}

/// Keeps this core in `count` while it `belongs` there.
#[inline]
fn count_in(count: &AtomicUsize, is_counted: &mut bool, belongs: bool) {
    match (mem::replace(is_counted, belongs), belongs) {
        (false, true) => count.fetch_add(1, Ordering::Relaxed),
        (true, false) => count.fetch_sub(1, Ordering::Relaxed),
        _ => 0,
    };
}
