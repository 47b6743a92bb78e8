//! The state of a transaction: what a client has sent between WATCH or MULTI and EXEC.
//!
//! A core runs one command at a time, so a transaction needs no lock: EXEC runs the queued commands without a break.

use base::Slot;
use bytes::Bytes;
use commands::table::{CommandRef, Flags};
use commands::{Args, Error};
use smallvec::SmallVec;

/// A queued command.
pub struct Queued {
    /// Its row in the command table.
    pub command: CommandRef,
    /// Its flags when it was queued.
    pub flags: Flags,
    /// Its arguments.
    pub args: Vec<Bytes>,
}

/// The WATCH and MULTI state of a client.
#[derive(Default)]
pub struct Transaction {
    /// MULTI was sent: commands are queued.
    pub queueing: bool,
    /// The queued commands.
    pub queue: Vec<Queued>,
    /// A command could not be queued: EXEC will fail.
    pub has_errors: bool,
    /// The slot of its keys; `None` until a command names a key.
    pub slot: Option<Slot>,
    /// A later key is in another slot: EXEC will fail, except on the ingress.
    pub cross_slot: bool,
    /// The client watches keys of this core.
    pub watches: bool,
    /// For ingress clients: the other cores whose keys it watches.
    pub watched_siblings: Vec<u16>,
    /// One of these keys has changed.
    pub changed_at_sibling: bool,
}

/// The reply to EXEC if the transaction must not run, because of `reason`.
pub fn exec_abort_for(reason: &Error) -> Error {
    Error::text(format!("EXECABORT Transaction discarded because of: {reason}"))
}

/// The reply to EXEC if a command could not be queued.
pub const EXEC_ABORT: Error = Error::new("EXECABORT Transaction discarded because of previous errors.");

impl Queued {
    /// Copies the arguments, to run the command later.
    pub fn new(command: CommandRef, flags: Flags, args: &Args<'_>) -> Queued {
        Queued { command, flags, args: (0..args.len()).map(|i| args.to_bytes(i)).collect() }
    }

    /// Its arguments, for [`Args::new`].
    pub fn words(&self) -> SmallVec<[&[u8]; 12]> {
        self.args.iter().map(|arg| &arg[..]).collect()
    }

    /// Its memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Queued>() + self.args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum::<usize>()
    }
}

impl Transaction {
    /// Its memory, in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Transaction>() + self.queue.iter().map(Queued::memory).sum::<usize>()
    }
}
