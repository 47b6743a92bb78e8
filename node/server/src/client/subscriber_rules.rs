//! Which commands are forbidden to clients that receive messages: subscribers, monitors and replicas.

use std::fmt::Display;

use commands::table::{CommandRef, Run, ServerCommand};
use commands::{Error, table};
use resp::Proto;
use runtime::log::warning;

use crate::client::connection::{Client, Role};

pub const STREAM_AND_KEYS: Error = Error::new("ERR Replica can't interact with the keyspace");

/// The error if `client` must not run `command` because it receives messages. A replica is disconnected instead.
pub fn subscriber_forbids(client: &Client, command: CommandRef) -> Option<Error> {
    if client.options.subscriber && client.proto() == Proto::Resp2 && !allowed_while_subscribed(command) {
        return Some(not_for_subscribers(command));
    }
    let touches_keys = command.flags & (table::WRITE | table::READONLY | table::MAY_REPLICATE) != 0;
    // Any reply would become part of the replication stream.
    let has_reply = !matches!(
        command.run,
        Run::Server(ServerCommand::Replconf | ServerCommand::Sync | ServerCommand::Psync)
    );
    (client.options.monitor && touches_keys || client.role == Role::Replica && has_reply)
        .then_some(STREAM_AND_KEYS)
}

/// Logs why the replica at `peer` is disconnected.
pub fn log_reply_to_replica(peer: &str, error: impl Display) {
    warning!("Replica {peer} generated a reply to a command, disconnecting it: {error}");
}

/// Whether a RESP2 client with subscriptions may run `command`. Others are forbidden, because in RESP2 the client cannot
/// tell replies from messages.
fn allowed_while_subscribed(command: CommandRef) -> bool {
    matches!(
        command.run,
        Run::Server(
            ServerCommand::Subscribe
                | ServerCommand::Ssubscribe
                | ServerCommand::Psubscribe
                | ServerCommand::Unsubscribe
                | ServerCommand::Sunsubscribe
                | ServerCommand::Punsubscribe
                | ServerCommand::Ping
                | ServerCommand::Quit
                | ServerCommand::Reset
        )
    )
}

fn not_for_subscribers(command: CommandRef) -> Error {
    Error::text(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this \
         context",
        command.full_name()
    ))
}
