//! The state of the script that runs or is suspended.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use acl::User;
use base::Slot;
use bytes::Bytes;
use commands::table::CommandRef;
use resp::{Proto, Reply};
use runtime::clock;
use runtime::clock::TscInstant;
use scripting::{Answer, Flags, Step};
use store::DbIndex;

use crate::client::exec_context::ExecContext;
use crate::client::transaction::Queued;
use crate::route::RouteFlags;
use crate::scripts::summary::Receivers;

/// The current script.
pub struct RunningScript {
    pub(super) origin: ScriptKind,
    /// SHA-1 of the script, or name of the function.
    pub(super) name: Rc<str>,
    pub(super) caller: Caller,
    /// The caller's user, with the rules that it had at the start.
    pub(super) user: Option<Arc<User>>,
    /// Its declared keys, if MIGRATE may be moving their slot. They belong to this node even after it has deleted them.
    pub(super) routed_keys: BTreeSet<Bytes>,
    /// The database that it has selected. The caller's stays as it is.
    pub(super) db: DbIndex,
    /// It is part of a cross-core transaction, so it may use the keys of all cores.
    pub(super) is_cross_core: bool,
    /// It is never suspended; see `scripts::confined`.
    pub(super) is_confined: bool,
    /// Other requests have run in its middle; see `scripts::leave`.
    pub(super) is_interrupted: bool,
    pub(super) receivers: Receivers,
    /// It may not write.
    pub(super) is_read_only: bool,
    /// It may write while memory exceeds `maxmemory`.
    pub(super) allows_oom: bool,
    /// Its keys may be in several slots.
    allows_cross_slot: bool,
    /// The slot of its keys, once it is known.
    slot: Option<Slot>,
    /// It has called a write command, so it can no longer be killed.
    pub(super) is_dirty: bool,
    /// It was killed by SCRIPT KILL or FUNCTION KILL and ends when it is resumed.
    pub(super) is_killed: bool,
    pub(super) started: TscInstant,
    /// Start time in unix microseconds, at which TIME is frozen.
    pub(super) started_us: u64,
    /// The time by which its keys expire, in unix milliseconds.
    pub(super) clock_ms: u64,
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
            user: None,
            routed_keys: BTreeSet::new(),
            db: caller.context.db,
            is_cross_core: false,
            is_confined: false,
            is_interrupted: false,
            receivers: Receivers::Unforeseen,
            is_read_only: is_read_only || has(Flags::NO_WRITES),
            allows_oom: has(Flags::ALLOW_OOM),
            allows_cross_slot: flags.is_none() || has(Flags::ALLOW_CROSS_SLOT),
            slot,
            is_dirty: false,
            is_killed: false,
            started: TscInstant::now(),
            started_us: clock::unix_us(),
            clock_ms: 0,
        }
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
    /// A sibling has sent the script as a confined one.
    pub is_confined: bool,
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
    /// The user as it was at EXEC. A later change of its rules must not refuse half of the transaction.
    pub user: Arc<User>,
    /// The number of all its commands.
    pub len: usize,
    /// The reply so far.
    pub reply: Reply,
    /// What the client gets in its place after a demotion: an error for each command.
    pub failure: Option<Reply>,
    /// The server has killed one of its scripts, and waits for its end.
    pub is_aborted: bool,
}

/// How a suspended script goes on.
pub enum Continuation {
    Answer(Answer),
    /// This command has to wait for a script on another core.
    Retry(Step),
}

/// A script that was suspended because it exceeded its time limit, or waits for one that has.
pub(super) struct SuspendedScript {
    pub(super) next: Continuation,
    /// The command that started it.
    pub(super) command: CommandRef,
    /// The arguments of that command.
    pub(super) args: Vec<Bytes>,
    /// The protocol version of the reply.
    pub(super) proto: Proto,
    /// The rest of its transaction, if it is part of one.
    pub(super) rest: Option<RemainingExec>,
}
