//! The beginning of an export that a Redis node has asked for, in the protocol of Redis 8.4.
//!
//! ```text
//! target, first connection                          second connection
//!   AUTH "internal connection" secret
//!   SYNCSLOTS CONF NODE-ID target
//!   SYNCSLOTS SYNC name first last
//!     <- +RDBCHANNELSYNCSLOTS                         AUTH, SYNCSLOTS RDBCHANNEL name
//!                                                       <- +SLOTSSNAPSHOT, FUNCTION RESTORE, the keys
//!     <- the changes                                    <- SYNCSLOTS SNAPSHOT-EOF
//!   SYNCSLOTS ACK wait-stream-eof offset
//!     <- the last changes, SYNCSLOTS STREAM-EOF       the target claims the slots
//! ```
//!
//! Redis only logs a command that fails, and claims the slots all the same. So it must get none that it could refuse.
//!
//! Source: `cluster_asm.c` of Redis 8.6.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use base::NodeId;
use runtime::executor;

use crate::client::task_channels::PromisedChannel;
use crate::core::Core;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::atomic::link::{Link, patience};

pub const ONLY_FIRST_DATABASE: &str =
    "The slots have keys outside database 0, which a Redis node cannot take";

pub const MAY_LACK_JSON: &str = "The slots have JSON documents, which a Redis node without that module would drop. Move them with MIGRATE";

/// How often to look for the second connection.
const POLL: Duration = Duration::from_millis(1);

/// CLUSTER SYNCSLOTS SYNC of a Redis node.
pub struct RedisRequest {
    /// The ID of its task.
    pub name: NodeId,
    /// The connection on which it has asked.
    pub changes: PromisedChannel,
}

impl RedisRequest {
    /// Answers on both connections, and queues the functions.
    pub(super) async fn accept(self, core: &RefCell<Core>) -> Result<Link, MigrationError> {
        let limit = patience(&core.borrow());
        let mut changes = executor::with_deadline(limit, self.changes.take()).await?;
        changes.write_all(b"+RDBCHANNELSYNCSLOTS\r\n").await?;
        let deadline = Instant::now() + limit;
        let snapshot = loop {
            core.borrow_mut().migration.exports.check(self.name)?;
            if let Some(promise) =
                core.borrow_mut().migration.exports.snapshot_channel(self.name).and_then(Option::take)
            {
                break promise;
            }
            if Instant::now() > deadline {
                return Err(MigrationError::Failed("The target did not ask for the snapshot".into()));
            }
            executor::sleep(POLL).await;
        };
        let mut link = Link::to_redis(executor::with_deadline(limit, snapshot.take()).await?, changes, limit);
        link.queue().extend_from_slice(b"+SLOTSSNAPSHOT\r\n");
        let functions =
            rdb::functions::dump(core.borrow().scripting.library_codes().map(|code| &code[..]), false);
        link.send(&[b"FUNCTION", b"RESTORE", &functions, b"REPLACE"]).await?;
        link.flush().await?;
        Ok(link)
    }
}
