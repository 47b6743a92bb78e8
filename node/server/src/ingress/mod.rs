//! Data structures of the ingress, the port on which the whole process looks like one server. The procedure is
//! described in `ingress::forward`.
//!
//! - `frame`: the format of commands and replies sent between cores.
//! - `reply_queue`: keeps the replies of a client in the order of its requests.
//! - `gather`: merges the replies of several cores into one.
//! - `pending_report`: the same for reports such as INFO, which are merged before they are written as a reply.

pub mod answers;
pub mod cross_core;
pub mod fan_out;
pub mod forward;
pub mod forwarded;
pub mod import;
pub mod lent_replies;
pub mod multi;

use crate::ingress::lent_replies::LentReplies;
use crate::mesh::frame::Header;
use bytes::Bytes;
use commands::Error;
use commands::table::CommandRef;
use resp::Reply;

/// The ingress does not forward commands that act on a single core, such as MIGRATE.
pub const NOT_FORWARDED: Error = Error::new(
    "ERR this command runs only on the port of the core that owns the key's slot, not on the ingress port",
);

/// For commands that can be split by key: the number of arguments per part, of which the first is a key.
pub fn part_width(command: CommandRef) -> Option<usize> {
    match command.name {
        "mset" => Some(2),
        "mget" | "del" | "unlink" | "exists" | "touch" => Some(1),
        _ => None,
    }
}

/// The complete reply as one buffer, including values that it only references.
pub fn to_bytes(reply: &Reply) -> Vec<u8> {
    let mut out = Vec::with_capacity(reply.len());
    reply.copy_to(&mut out);
    out
}

/// What a core keeps for requests and replies between it and its siblings.
#[derive(Default)]
pub struct Ingress {
    /// Large replies on their way to or from a sibling.
    pub lent_replies: LentReplies,
    /// A large request and the sibling that gets it, until the client's input has let go of its arguments.
    pub large_request: Option<(u16, Header, Vec<Bytes>)>,
}
