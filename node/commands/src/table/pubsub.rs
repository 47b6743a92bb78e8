//! Rows of the publish/subscribe commands.

use crate::table::keys::*;
use crate::table::*;

pub(super) const ROWS: &[Command] = &[
    Command {
        name: "psubscribe",
        arity: -2,
        syntax: "?pattern...",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE | SENTINEL,
        channels: Channels::Patterns,
        group: Group::Pubsub,
        since: "2.0.0",
        summary: "Subscribes to all channels that match patterns.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Psubscribe),
        ..ROW
    },
    Command {
        name: "publish",
        arity: 3,
        syntax: "channel message",
        flags: PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE | SENTINEL,
        channels: Channels::First,
        group: Group::Pubsub,
        since: "2.0.0",
        summary: "Sends a message to a channel's subscribers.",
        cross_core: CrossCore::AllCores(Merge::Sum, DECIDED_BY_FIRST),
        run: Run::Server(ServerCommand::Publish),
        ..ROW
    },
    Command {
        name: "pubsub",
        arity: -2,
        group: Group::Pubsub,
        since: "2.8.0",
        summary: "Commands about channels and their subscribers.",
        run: Run::Container,
        subcommands: PUBSUB_SUBCOMMANDS,
        ..ROW
    },
    Command {
        name: "punsubscribe",
        arity: -1,
        syntax: "[?pattern...]",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE | SENTINEL,
        group: Group::Pubsub,
        since: "2.0.0",
        summary: "Ends subscriptions to patterns, of all or of those named.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Punsubscribe),
        ..ROW
    },
    Command {
        name: "spublish",
        arity: 3,
        syntax: "shardchannel message",
        flags: PUBSUB | LOADING | STALE | FAST | MAY_REPLICATE,
        keys: &[one(1, NOT_KEY)],
        channels: Channels::First,
        group: Group::Pubsub,
        since: "7.0.0",
        summary: "Sends a message to a shard channel's subscribers.",
        cross_core: CrossCore::AllCores(Merge::Sum, DECIDED_BY_FIRST),
        run: Run::Server(ServerCommand::Spublish),
        ..ROW
    },
    Command {
        name: "ssubscribe",
        arity: -2,
        syntax: "shardchannel...",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE,
        keys: &[range(1, -1, 1, NOT_KEY)],
        channels: Channels::All,
        group: Group::Pubsub,
        since: "7.0.0",
        summary: "Subscribes to shard channels, which live where their slot does.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Ssubscribe),
        ..ROW
    },
    Command {
        name: "subscribe",
        arity: -2,
        syntax: "channel...",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE | SENTINEL,
        channels: Channels::All,
        group: Group::Pubsub,
        since: "2.0.0",
        summary: "Subscribes to channels.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Subscribe),
        ..ROW
    },
    Command {
        name: "sunsubscribe",
        arity: -1,
        syntax: "[shardchannel...]",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE,
        keys: &[range(1, -1, 1, NOT_KEY)],
        group: Group::Pubsub,
        since: "7.0.0",
        summary: "Ends subscriptions to shard channels, to all or to those named.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Sunsubscribe),
        ..ROW
    },
    Command {
        name: "unsubscribe",
        arity: -1,
        syntax: "[channel...]",
        flags: PUBSUB | NOSCRIPT | LOADING | STALE | SENTINEL,
        group: Group::Pubsub,
        since: "2.0.0",
        summary: "Ends subscriptions to channels, to all or to those named.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Unsubscribe),
        ..ROW
    },
];

const PUBSUB_SUBCOMMANDS: &[Command] = &[
    Command {
        name: "channels",
        arity: -2,
        syntax: "[?pattern]",
        flags: PUBSUB | LOADING | STALE,
        group: Group::Pubsub,
        since: "2.8.0",
        summary: "Lists channels that have subscribers.",
        cross_core: CrossCore::AllCores(Merge::Union, 0),
        run: Run::Server(ServerCommand::PubsubChannels),
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: LOADING | STALE,
        group: Group::Pubsub,
        since: "6.2.0",
        summary: "Lists the subcommands.",
        cross_core: CrossCore::Local,
        run: Run::Server(ServerCommand::Help),
        ..ROW
    },
    Command {
        name: "numpat",
        arity: 2,
        flags: PUBSUB | LOADING | STALE,
        group: Group::Pubsub,
        since: "2.8.0",
        summary: "Counts the patterns subscribed to.",
        cross_core: CrossCore::AllCores(Merge::CountUnion, 0),
        run: Run::Server(ServerCommand::PubsubNumpat),
        ..ROW
    },
    Command {
        name: "numsub",
        arity: -2,
        syntax: "[channel...]",
        flags: PUBSUB | LOADING | STALE,
        group: Group::Pubsub,
        since: "2.8.0",
        summary: "Counts the subscribers of channels.",
        cross_core: CrossCore::AllCores(Merge::SumPairs, 0),
        run: Run::Server(ServerCommand::PubsubNumsub),
        ..ROW
    },
    Command {
        name: "shardchannels",
        arity: -2,
        syntax: "[?pattern]",
        flags: PUBSUB | LOADING | STALE,
        group: Group::Pubsub,
        since: "7.0.0",
        summary: "Lists shard channels that have subscribers.",
        cross_core: CrossCore::AllCores(Merge::Union, 0),
        run: Run::Server(ServerCommand::PubsubShardchannels),
        ..ROW
    },
    Command {
        name: "shardnumsub",
        arity: -2,
        syntax: "[shardchannel...]",
        flags: PUBSUB | LOADING | STALE,
        group: Group::Pubsub,
        since: "7.0.0",
        summary: "Counts the subscribers of shard channels.",
        cross_core: CrossCore::AllCores(Merge::SumPairs, 0),
        run: Run::Server(ServerCommand::PubsubShardnumsub),
        ..ROW
    },
];
