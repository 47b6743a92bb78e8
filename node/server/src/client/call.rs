//! A call of a server command, as its handler sees it.

use commands::Args;
use commands::table::{CommandRef, ServerCommand};

use crate::client::connection::Client;
use crate::process::session::SessionId;

/// A command call, as its handler sees it.
pub struct Call<'a> {
    /// The client. For a request that another core forwarded, this is an internal client that replaces it.
    pub client: &'a mut Client,
    /// Which handler runs it.
    pub kind: ServerCommand,
    /// Its row in the command table.
    pub command: CommandRef,
    /// The arguments; the first is the command's name.
    pub args: &'a Args<'a>,
    /// Whether the command may block the client and reply later. Inside EXEC it must write exactly one reply at once.
    pub may_block: bool,
    /// Set when this core runs its part of a command for the whole process: the client's session, and the number of the
    /// reply that the part belongs to.
    pub part: Option<(SessionId, u32)>,
}
