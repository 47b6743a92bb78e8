//! What a command asks for before it runs, and what can be in its way. `exec::admission` decides.

use commands::Error;
use commands::table::{CommandRef, Flags};

const HELD_BACK: Error = Error::new("TRYAGAIN The key is being migrated, or writes to it are paused");

/// A command that asks to run, and what may still be done with it.
#[derive(Clone, Copy)]
pub struct Demand {
    pub command: CommandRef,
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
    pub fn request(command: CommandRef, flags: Flags) -> Demand {
        Demand { command, flags, may_refuse: true, may_wait: true }
    }

    /// The rest of a request that was admitted earlier, such as a blocked command.
    pub fn resumed(command: CommandRef) -> Demand {
        Demand { may_refuse: false, ..Demand::request(command, command.flags) }
    }

    /// A step of an atomic request that has begun.
    pub fn step(command: CommandRef) -> Demand {
        Demand { may_wait: false, ..Demand::resumed(command) }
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

/// The refusal of a command that needs memory.
pub const OUT_OF_MEMORY: Error = Error::new("OOM command not allowed when used memory > 'maxmemory'.");
