//! On whose behalf a data command runs: a client of this core, a client of another core, or a script.

use acl::UserId;
use commands::Origin;
use store::DbIndex;

use crate::process::session::SessionId;

/// Who runs a data command, and what that means for it.
#[derive(Clone, Copy)]
pub struct ExecContext {
    /// The client. If the command blocks, its reply goes there.
    pub session: SessionId,
    /// The sequence number of the reply, if the client is on another core; see [`crate::client::reply_queue`].
    pub reply_seq: Option<u32>,
    /// The selected database.
    pub db: DbIndex,
    pub origin: Origin,
    /// Whether the command may block.
    pub may_block: bool,
    /// Whether it leaves the access times of keys unchanged (CLIENT NO-TOUCH).
    pub no_touch: bool,
    /// The user whose permissions apply; `None` if nothing must be checked.
    pub user: Option<UserId>,
    /// See [`acl::User::denies_patterns`]. It is decided with the other permissions, because the core that runs the command may
    /// know newer rules than those of the rest of its request.
    pub denies_patterns: bool,
    /// Whether the keys that it reads are remembered (CLIENT TRACKING).
    pub tracks: bool,
    /// Whether it counts as a call in the statistics. If a command runs in parts on several cores, each part adds only
    /// its time.
    pub counts: bool,
}

impl ExecContext {
    /// The context on `core` for a command that no client sent.
    pub fn replay(core: u16, db: DbIndex) -> ExecContext {
        ExecContext {
            session: SessionId { core, index: u32::MAX, generation: u32::MAX },
            reply_seq: None,
            db,
            origin: Origin::Replay,
            may_block: false,
            no_touch: false,
            user: None,
            denies_patterns: false,
            tracks: false,
            counts: true,
        }
    }
}
