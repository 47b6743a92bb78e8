//! Commands that need the server itself: sockets, configuration, the cluster or the clock.
//!
//! Each command is one function, in the module of its container (`CLIENT`, `CONFIG`) or group. `run_call` matches on
//! [`ServerCommand`], the command table's own enum, so the compiler reports a row without a handler.
//!
//! On the ingress port the process acts as one server. A command that concerns all cores runs as a part on each of them
//! ([`run_part`]), or collects a report from each ([`report`]), and the results are merged.

use commands::table::{CommandRef, ServerCommand};
use commands::{Args, CommandResult, Error};

use crate::admin::{command, config, debug, help, memory, modules, report, server};
use crate::client::connection::Client;
use crate::client::handlers::{acl, client, connection};
use crate::cluster_node::maintenance;
use crate::core::Core;
use crate::exec::multi_commands;
use crate::migration::{atomic, migrate};
use crate::process::session::SessionId;
use crate::pubsub::Kind;
use crate::pubsub::monitor;
use crate::telemetry::{commandlog, hotkeys, latency};
use crate::{cluster_node, migration, pubsub, replication, scripts, storage, tracking};

/// A command call, as its handler sees it.
pub struct Call<'a> {
    /// The core that runs the command.
    pub core: &'a mut Core,
    /// The client. For a request that another core forwarded, this is an internal client that replaces it.
    pub client: &'a mut Client,
    /// The command.
    pub command: ServerCommand,
    /// Its row in the command table.
    pub found: CommandRef,
    /// The arguments; the first is the command's name.
    pub args: &'a Args<'a>,
    /// Whether the command may block the client and reply later. Inside EXEC it must write exactly one reply at once.
    pub may_block: bool,
    /// Set when this core runs its part of a command for the whole process: the client's session, and the number of the
    /// reply that the part belongs to.
    pub part: Option<(SessionId, u32)>,
}

impl Call<'_> {
    /// Runs `handler` with the client's database selected.
    pub fn in_database(&mut self, handler: fn(&mut Call<'_>) -> CommandResult) -> CommandResult {
        self.core
            .in_database(self.client.db, |core| handler(&mut Call { core, client: self.client, ..*self }))
    }
}

/// Drops the transaction of `client`, because EXEC is refused for `reason`. Returns the error that EXEC replies.
pub fn abort_exec(core: &mut Core, client: &mut Client, found: CommandRef, reason: &Error) -> Error {
    let args = &Args::new(&[b"exec"]);
    let call =
        &mut Call { core, client, command: ServerCommand::Exec, found, args, may_block: false, part: None };
    multi_commands::abort_exec(call, reason)
}

/// Runs this core's part of a command for the whole process. `place` is the client's session and the number of its
/// reply. A part that blocks writes nothing now and fills in its reply later.
pub fn run_part(
    core: &mut Core,
    client: &mut Client,
    command: ServerCommand,
    found: CommandRef,
    args: &Args<'_>,
    place: (SessionId, u32),
) -> CommandResult {
    run_call(&mut Call { core, client, command, found, args, may_block: false, part: Some(place) })
}

/// Runs `command` for `client`.
pub fn run(
    core: &mut Core,
    client: &mut Client,
    command: ServerCommand,
    found: CommandRef,
    args: &Args<'_>,
    may_block: bool,
) -> CommandResult {
    run_call(&mut Call { core, client, command, found, args, may_block, part: None })
}

fn run_call(call: &mut Call<'_>) -> CommandResult {
    match call.command {
        ServerCommand::AclCat => acl::cat(call),
        ServerCommand::AclDeluser => acl::deluser(call),
        ServerCommand::AclDryrun => acl::dryrun(call),
        ServerCommand::AclGenpass => acl::genpass(call),
        ServerCommand::AclGetuser => acl::getuser(call),
        ServerCommand::AclList => acl::list(call),
        ServerCommand::AclLoad => acl::load(call),
        ServerCommand::AclLog if acl::is_log_reset(call.args) => acl::reset_log(call),
        ServerCommand::AclLog => report::show(call),
        ServerCommand::AclSave => acl::save(call),
        ServerCommand::AclSetuser => acl::setuser(call),
        ServerCommand::AclUsers => acl::users(call),
        ServerCommand::AclWhoami => acl::whoami(call),
        ServerCommand::Asking => connection::asking(call),
        ServerCommand::Auth => connection::auth(call),
        ServerCommand::Bgrewriteaof => storage::handlers::bgrewriteaof(call),
        ServerCommand::Bgsave => storage::handlers::bgsave(call),
        ServerCommand::ClientCaching => tracking::handlers::caching(call),
        ServerCommand::ClientCapa => client::capa(call),
        ServerCommand::ClientImportSource => client::import_source(call),
        ServerCommand::ClientGetname => client::getname(call),
        ServerCommand::ClientGetredir => tracking::handlers::getredir(call),
        ServerCommand::ClientId => client::id(call),
        ServerCommand::ClientInfo => client::info(call),
        ServerCommand::ClientKill => client::kill(call),
        ServerCommand::ClientList => report::show(call),
        ServerCommand::ClientMaintNotifications => maintenance::handlers::notifications(call),
        ServerCommand::ClientNoEvict => client::no_evict(call),
        ServerCommand::ClientNoTouch => client::no_touch(call),
        ServerCommand::ClientPause => client::pause(call),
        ServerCommand::ClientReply => client::reply(call),
        ServerCommand::ClientSetinfo => client::setinfo(call),
        ServerCommand::ClientSetname => client::setname(call),
        ServerCommand::ClientTracking => tracking::handlers::tracking(call),
        ServerCommand::ClientTrackinginfo => tracking::handlers::trackinginfo(call),
        ServerCommand::ClientUnblock => client::unblock(call),
        ServerCommand::ClientUnpause => client::unpause(call),
        ServerCommand::ClusterAddslots
        | ServerCommand::ClusterAddslotsrange
        | ServerCommand::ClusterBumpepoch
        | ServerCommand::ClusterCountFailureReports
        | ServerCommand::ClusterDelslots
        | ServerCommand::ClusterDelslotsrange
        | ServerCommand::ClusterFailover
        | ServerCommand::ClusterFlushslots
        | ServerCommand::ClusterForget
        | ServerCommand::ClusterMeet
        | ServerCommand::ClusterReplicate
        | ServerCommand::ClusterReset
        | ServerCommand::ClusterSaveconfig
        | ServerCommand::ClusterSetConfigEpoch
        | ServerCommand::ClusterSetslot => cluster_node::handlers::change(call),
        ServerCommand::ClusterCancelslotmigrations => atomic::handlers::cancel_slot_migrations(call),
        ServerCommand::ClusterCountkeysinslot => call.in_database(cluster_node::handlers::countkeysinslot),
        ServerCommand::ClusterGetkeysinslot => call.in_database(cluster_node::handlers::getkeysinslot),
        ServerCommand::ClusterGetslotmigrations => atomic::handlers::get_slot_migrations(call),
        ServerCommand::ClusterInfo => cluster_node::handlers::info(call),
        ServerCommand::ClusterKeyslot => cluster_node::handlers::keyslot(call),
        ServerCommand::ClusterFlushslot => migration::slot_keys::flushslot(call),
        ServerCommand::ClusterMigration => atomic::redis_commands::migration(call),
        ServerCommand::Clusterscan => migration::slot_keys::clusterscan(call),
        ServerCommand::Trimslots => migration::slot_keys::trimslots(call),
        ServerCommand::ClusterLinks => cluster_node::handlers::links(call),
        ServerCommand::ClusterMigrateslots => atomic::handlers::migrate_slots(call),
        ServerCommand::ClusterMyid => cluster_node::handlers::myid(call),
        ServerCommand::ClusterMyshardid => cluster_node::handlers::myshardid(call),
        ServerCommand::ClusterNodes => cluster_node::handlers::nodes(call),
        ServerCommand::ClusterReplicas | ServerCommand::ClusterSlaves => {
            cluster_node::handlers::replicas(call)
        }
        ServerCommand::ClusterShards => cluster_node::handlers::shards(call),
        ServerCommand::ClusterSlotStats => report::show(call),
        ServerCommand::ClusterSlots => cluster_node::handlers::slots(call),
        ServerCommand::ClusterSyncslots => atomic::handlers::sync_slots(call),
        ServerCommand::Command => command::all(call),
        ServerCommand::CommandCount => command::count(call),
        ServerCommand::CommandDocs => command::docs(call),
        ServerCommand::CommandGetkeys => command::getkeys(call),
        ServerCommand::CommandGetkeysandflags => command::getkeysandflags(call),
        ServerCommand::CommandInfo => command::info(call),
        ServerCommand::CommandList => command::list(call),
        ServerCommand::CommandlogGet
        | ServerCommand::CommandlogLen
        | ServerCommand::SlowlogGet
        | ServerCommand::SlowlogLen => report::show(call),
        ServerCommand::CommandlogReset | ServerCommand::SlowlogReset => commandlog::handlers::reset(call),
        ServerCommand::ConfigGet => config::get(call),
        ServerCommand::ConfigResetstat => config::resetstat(call),
        ServerCommand::ConfigRewrite => config::rewrite(call),
        ServerCommand::ConfigSet => config::set(call),
        ServerCommand::Debug => debug::debug(call),
        ServerCommand::Discard => multi_commands::discard(call),
        ServerCommand::Echo => connection::echo(call),
        ServerCommand::Eval
        | ServerCommand::EvalRo
        | ServerCommand::Evalsha
        | ServerCommand::EvalshaRo
        | ServerCommand::Fcall
        | ServerCommand::FcallRo => scripts::handlers::eval(call),
        ServerCommand::Exec => multi_commands::exec(call),
        ServerCommand::Failover => replication::handlers::failover(call),
        ServerCommand::FunctionDelete
        | ServerCommand::FunctionDump
        | ServerCommand::FunctionFlush
        | ServerCommand::FunctionKill
        | ServerCommand::FunctionList
        | ServerCommand::FunctionLoad
        | ServerCommand::FunctionRestore
        | ServerCommand::ScriptDebug
        | ServerCommand::ScriptExists
        | ServerCommand::ScriptFlush
        | ServerCommand::ScriptKill
        | ServerCommand::ScriptLoad
        | ServerCommand::ScriptShow => scripts::handlers::manage(call),
        ServerCommand::FunctionStats => report::show(call),
        ServerCommand::Hello => connection::hello(call),
        ServerCommand::Help => help::help(call),
        ServerCommand::HotkeysGet => report::show(call),
        ServerCommand::HotkeysReset => hotkeys::handlers::reset(call),
        ServerCommand::HotkeysStart => hotkeys::handlers::start(call),
        ServerCommand::HotkeysStop => hotkeys::handlers::stop(call),
        ServerCommand::Info => report::show(call),
        ServerCommand::Lastsave => storage::handlers::lastsave(call),
        ServerCommand::LatencyDoctor
        | ServerCommand::LatencyGraph
        | ServerCommand::LatencyHistogram
        | ServerCommand::LatencyHistory
        | ServerCommand::LatencyLatest => report::show(call),
        ServerCommand::LatencyReset => latency::handlers::reset(call),
        ServerCommand::Lolwut => server::lolwut(call),
        ServerCommand::MemoryDoctor | ServerCommand::MemoryStats => report::show(call),
        ServerCommand::MemoryMallocStats => memory::malloc_stats(call),
        ServerCommand::MemoryPurge => memory::purge(call),
        ServerCommand::Migrate => migrate::handlers::migrate(call),
        ServerCommand::ModuleList => modules::list(call),
        ServerCommand::ModuleLoad => modules::load(call),
        ServerCommand::ModuleUnload => modules::unload(call),
        ServerCommand::Monitor => monitor::handlers::monitor(call),
        ServerCommand::Multi => multi_commands::multi(call),
        ServerCommand::Ping => connection::ping(call),
        ServerCommand::Psync => replication::handlers::psync(call),
        ServerCommand::Psubscribe => pubsub::handlers::subscribe(call, Kind::Pattern),
        ServerCommand::Publish => pubsub::handlers::publish(call, Kind::Channel),
        ServerCommand::PubsubChannels => pubsub::handlers::channels(call, Kind::Channel),
        ServerCommand::PubsubNumpat => pubsub::handlers::numpat(call),
        ServerCommand::PubsubNumsub => pubsub::handlers::numsub(call, Kind::Channel),
        ServerCommand::PubsubShardchannels => pubsub::handlers::channels(call, Kind::Shard),
        ServerCommand::PubsubShardnumsub => pubsub::handlers::numsub(call, Kind::Shard),
        ServerCommand::Punsubscribe => pubsub::handlers::unsubscribe(call, Kind::Pattern),
        ServerCommand::Quit => connection::quit(call),
        ServerCommand::Readonly => connection::readonly(call),
        ServerCommand::Readwrite => connection::readwrite(call),
        ServerCommand::Replconf => replication::handlers::replconf(call),
        ServerCommand::Replicaof => replication::handlers::replicaof(call),
        ServerCommand::Reset => connection::reset(call),
        ServerCommand::Role => replication::handlers::role(call),
        ServerCommand::Save => storage::handlers::save(call),
        ServerCommand::Select => connection::select(call),
        ServerCommand::Shutdown => server::shutdown(call),
        ServerCommand::Slaveof => replication::handlers::replicaof(call),
        ServerCommand::Spublish => pubsub::handlers::publish(call, Kind::Shard),
        ServerCommand::Ssubscribe => pubsub::handlers::ssubscribe(call),
        ServerCommand::Subscribe => pubsub::handlers::subscribe(call, Kind::Channel),
        ServerCommand::Sunsubscribe => pubsub::handlers::unsubscribe(call, Kind::Shard),
        ServerCommand::Sync => replication::handlers::sync(call),
        ServerCommand::Time => server::time(call),
        ServerCommand::Unsubscribe => pubsub::handlers::unsubscribe(call, Kind::Channel),
        ServerCommand::Unwatch => multi_commands::unwatch(call),
        ServerCommand::Wait => replication::handlers::wait(call),
        ServerCommand::Waitaof => replication::handlers::waitaof(call),
        ServerCommand::Watch => multi_commands::watch(call),
    }
}
