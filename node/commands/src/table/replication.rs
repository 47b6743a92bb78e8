//! Rows of the commands about replication; they are documented under other groups, as in Redis.

use crate::table::*;

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "failover",
        arity: -1,
        syntax: "[TO host #port [FORCE]] [ABORT] [TIMEOUT #ms]",
        flags: ADMIN | NOSCRIPT | STALE,
        group: Group::Server,
        since: "6.2.0",
        summary: "Swaps roles with a replica of the ingress. In a cluster, use CLUSTER FAILOVER.",
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::Failover),
        ..ROW
    },
    Command {
        name: "group",
        arity: -2,
        group: Group::Server,
        since: "8.6.0",
        summary: "Commands about the processes of `cluster-layout replicated`.",
        run: Run::Container,
        subcommands: GROUP_SUBCOMMANDS,
        ..ROW
    },
    Command {
        name: "psync",
        arity: -3,
        syntax: "replicationid #offset",
        flags: ADMIN | NO_ASYNC_LOADING | NO_MULTI | NOSCRIPT,
        group: Group::Server,
        since: "2.8.0",
        summary: "A replica asks its master to go on with the stream.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Psync),
        ..ROW
    },
    Command {
        name: "replconf",
        arity: -1,
        syntax: "[option value]...",
        flags: ADMIN | NOSCRIPT | LOADING | STALE | ALLOW_BUSY,
        group: Group::Server,
        since: "3.0.0",
        summary: "Replica and master tell each other about themselves.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Replconf),
        ..ROW
    },
    Command {
        name: "replicaof",
        arity: 3,
        syntax: "(host #port|NO ONE)",
        flags: ADMIN | NO_ASYNC_LOADING | NOSCRIPT | STALE,
        group: Group::Server,
        since: "5.0.0",
        summary: "On the ingress: follows a standalone server, or stops doing so.",
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::Replicaof),
        ..ROW
    },
    Command {
        name: "role",
        arity: 1,
        flags: NOSCRIPT | LOADING | STALE | FAST | SENTINEL,
        acl: ADMINISTRATES | DANGEROUS,
        group: Group::Server,
        since: "2.8.12",
        summary: "Returns the node's role in replication.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Role),
        ..ROW
    },
    Command {
        name: "slaveof",
        arity: 3,
        syntax: "(host #port|NO ONE)",
        flags: ADMIN | NO_ASYNC_LOADING | NOSCRIPT | STALE,
        group: Group::Server,
        since: "1.0.0",
        summary: "The old name of REPLICAOF.",
        cross_core: CrossCore::Exclusive,
        run: Run::Server(ServerCommand::Slaveof),
        ..ROW
    },
    Command {
        name: "sync",
        arity: 1,
        flags: ADMIN | NO_ASYNC_LOADING | NO_MULTI | NOSCRIPT,
        group: Group::Server,
        since: "1.0.0",
        summary: "A replica of old asks its master for everything.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Sync),
        ..ROW
    },
    Command {
        name: "wait",
        arity: 3,
        syntax: "#numreplicas #timeout",
        flags: BLOCKING,
        acl: CONNECTION,
        group: Group::Generic,
        since: "3.0.0",
        summary: "Waits until replicas have what this connection wrote.",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        cross_core: CrossCore::AllCores(Merge::Min, AFTER_EARLIER | BEFORE_LATER),
        run: Run::Server(ServerCommand::Wait),
        ..ROW
    },
    Command {
        name: "waitaof",
        arity: 4,
        syntax: "#numlocal #numreplicas #timeout",
        flags: BLOCKING,
        acl: CONNECTION,
        group: Group::Generic,
        since: "7.2.0",
        summary: "Waits until the disks of this node and of replicas have what this connection wrote.",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
        cross_core: CrossCore::AllCores(Merge::Min, AFTER_EARLIER | BEFORE_LATER),
        run: Run::Server(ServerCommand::Waitaof),
        ..ROW
    },
];

const GROUP_SUBCOMMANDS: &[Command] = &[
    Command {
        name: "add",
        arity: -4,
        syntax: "ip #port [#bus-port]",
        flags: ADMIN | NO_MULTI | NOSCRIPT | STALE,
        group: Group::Server,
        since: "8.6.0",
        summary: "Adds an empty process to the group.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::GroupAdd),
        ..ROW
    },
    Command {
        name: "create",
        arity: 2,
        flags: ADMIN | NO_MULTI | NOSCRIPT | STALE,
        group: Group::Server,
        since: "8.6.0",
        summary: "Makes this process the master of a new group.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::GroupCreate),
        ..ROW
    },
    Command {
        name: "failover",
        arity: -2,
        syntax: "[FORCE|TAKEOVER]",
        flags: ADMIN | NO_MULTI | NOSCRIPT | STALE,
        group: Group::Server,
        since: "8.6.0",
        summary: "Makes this replica the master of its group.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::GroupFailover),
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: LOADING | STALE,
        group: Group::Server,
        since: "8.6.0",
        summary: "Lists the subcommands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Help),
        ..ROW
    },
    Command {
        name: "remove",
        arity: 3,
        syntax: "member-id",
        flags: ADMIN | NO_MULTI | NOSCRIPT | STALE,
        group: Group::Server,
        since: "8.6.0",
        summary: "Removes a member from the group.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::GroupRemove),
        ..ROW
    },
];
