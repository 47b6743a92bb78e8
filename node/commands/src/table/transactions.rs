//! Rows of the transaction commands.

use crate::table::keys::*;
use crate::table::*;

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "discard",
        arity: 1,
        flags: NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
        acl: TRANSACTION,
        group: Group::Transactions,
        since: "2.0.0",
        summary: "Drops the queued commands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Discard),
        ..ROW
    },
    Command {
        name: "exec",
        arity: 1,
        flags: NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG,
        acl: TRANSACTION,
        group: Group::Transactions,
        since: "1.2.0",
        summary: "Runs the queued commands as one.",
        cross_core: CrossCore::Exec,
        run: Run::Server(ServerCommand::Exec),
        ..ROW
    },
    Command {
        name: "multi",
        arity: 1,
        flags: NOSCRIPT | LOADING | STALE | FAST | NO_MULTI | ALLOW_BUSY,
        acl: TRANSACTION,
        group: Group::Transactions,
        since: "1.2.0",
        summary: "Begins to queue commands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Multi),
        ..ROW
    },
    Command {
        name: "unwatch",
        arity: 1,
        flags: NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY,
        acl: TRANSACTION,
        group: Group::Transactions,
        since: "2.2.0",
        summary: "Forgets all watched keys.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Unwatch),
        ..ROW
    },
    Command {
        name: "watch",
        arity: -2,
        syntax: "@key...",
        flags: NOSCRIPT | LOADING | STALE | FAST | NO_MULTI | ALLOW_BUSY,
        keys: &[range(1, -1, 1, RO)],
        acl: TRANSACTION,
        group: Group::Transactions,
        since: "2.2.0",
        summary: "Makes the next EXEC depend on keys staying unchanged.",
        cross_core: CrossCore::Watch,
        run: Run::Server(ServerCommand::Watch),
        ..ROW
    },
];
