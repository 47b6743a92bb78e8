//! The handler of each command that needs the server itself: its clients, its configuration, the cluster or the clock.
//!
//! The handlers are in their subjects. `run_call` matches on [`ServerCommand`], the enum of the command table, so the
//! compiler reports a row without a handler.

use commands::table::{self, Run, ServerCommand};
use commands::{CommandResult, Error};

use crate::admin::{command, config, debug, help, hotkeys, memory, modules, report, server};
use crate::client::call::Call;
use crate::client::handlers;
use crate::client::transaction::exec_abort_for;
use crate::cluster_node::maintenance;
use crate::connections::handlers::{acl, client, connection};
use crate::connections::permissions;
use crate::core::Core;
use crate::definitions::indexes;
use crate::exec::multi;
use crate::group;
use crate::pubsub::{Kind, monitor};
use crate::relay;
use crate::telemetry::{commandlog, latency};
use crate::{cluster_node, migration, pubsub, replication, scripts, search, storage, tracking, writes};

pub fn run_call(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if let Some(denial) = search::access::find_denial(core, call) {
        return Err(permissions::refuse_call(core, call, denial));
    }
    if may_break_promise(call, core.coordinator.has_lock()) {
        if may_obstruct_scripts(call) && core.cluster.myself().is_master() && !core.data.is_replaying() {
            core.announce_obstacle().map_err(|error| refuse(core, call, error))?;
        }
        core.close_gate();
        if call.command.has(table::WRITE) {
            core.note_own_write();
        }
    }
    match call.kind {
        ServerCommand::AclCat => acl::cat(call),
        ServerCommand::AclDeluser => acl::deluser(core, call),
        ServerCommand::AclDryrun => acl::dryrun(core, call),
        ServerCommand::AclGenpass => acl::genpass(call),
        ServerCommand::AclGetuser => acl::getuser(core, call),
        ServerCommand::AclList => acl::list(core, call),
        ServerCommand::AclLoad => acl::load(core, call),
        ServerCommand::AclLog if acl::is_log_reset(call.args) => acl::reset_log(core, call),
        ServerCommand::AclLog => report::show(core, call),
        ServerCommand::AclSave => acl::save(core, call),
        ServerCommand::AclSetuser => acl::setuser(core, call),
        ServerCommand::AclUsers => acl::users(core, call),
        ServerCommand::AclWhoami => acl::whoami(call),
        ServerCommand::Asking => handlers::asking(call),
        ServerCommand::Auth => connection::auth(core, call),
        ServerCommand::Bgrewriteaof => storage::handlers::bgrewriteaof(core, call),
        ServerCommand::Bgsave => storage::handlers::bgsave(core, call),
        ServerCommand::ClientCaching => tracking::handlers::caching(core, call),
        ServerCommand::ClientCapa => handlers::capa(call),
        ServerCommand::ClientImportSource => handlers::import_source(call),
        ServerCommand::ClientGetname => handlers::getname(call),
        ServerCommand::ClientGetredir => tracking::handlers::getredir(core, call),
        ServerCommand::ClientId => handlers::id(call),
        ServerCommand::ClientInfo => client::info(core, call),
        ServerCommand::ClientKill => client::kill(core, call),
        ServerCommand::ClientList => report::show(core, call),
        ServerCommand::ClientMaintNotifications => maintenance::handlers::notifications(core, call),
        ServerCommand::ClientNoEvict => handlers::no_evict(call),
        ServerCommand::ClientNoTouch => handlers::no_touch(call),
        ServerCommand::ClientPause => client::pause(core, call),
        ServerCommand::ClientReply => handlers::reply(call),
        ServerCommand::ClientSetinfo => handlers::setinfo(call),
        ServerCommand::ClientSetname => handlers::setname(call),
        ServerCommand::ClientTracking => tracking::handlers::tracking(core, call),
        ServerCommand::ClientTrackinginfo => tracking::handlers::trackinginfo(core, call),
        ServerCommand::ClientUnblock => client::unblock(core, call),
        ServerCommand::ClientUnpause => client::unpause(core, call),
        ServerCommand::ClusterAddslots
        | ServerCommand::ClusterAddslotsrange
        | ServerCommand::ClusterBumpepoch
        | ServerCommand::ClusterCountFailureReports
        | ServerCommand::ClusterDelslots
        | ServerCommand::ClusterDelslotsrange
        | ServerCommand::ClusterFlushslots
        | ServerCommand::ClusterForget
        | ServerCommand::ClusterMeet
        | ServerCommand::ClusterReplicate
        | ServerCommand::ClusterReset
        | ServerCommand::ClusterSaveconfig
        | ServerCommand::ClusterSetConfigEpoch
        | ServerCommand::ClusterSetslot => cluster_node::handlers::change(core, call),
        ServerCommand::ClusterFailover => cluster_node::handlers::failover(core, call),
        ServerCommand::ClusterCancelslotmigrations => migration::handlers::cancel_slot_migrations(core, call),
        ServerCommand::ClusterCountkeysinslot => writes::in_database(core, call.client.db(), |core| {
            cluster_node::handlers::countkeysinslot(core, call)
        }),
        ServerCommand::ClusterGetkeysinslot => writes::in_database(core, call.client.db(), |core| {
            cluster_node::handlers::getkeysinslot(core, call)
        }),
        ServerCommand::ClusterGetslotmigrations => migration::handlers::get_slot_migrations(core, call),
        ServerCommand::ClusterInfo => cluster_node::handlers::info(core, call),
        ServerCommand::ClusterKeyslot => cluster_node::handlers::keyslot(call),
        ServerCommand::ClusterFlushslot => migration::handlers::flushslot(core, call),
        ServerCommand::ClusterMigration => migration::handlers::migration(core, call),
        ServerCommand::Clusterscan => migration::handlers::clusterscan(core, call),
        ServerCommand::Trimslots => migration::handlers::trimslots(core, call),
        ServerCommand::ClusterLinks => cluster_node::handlers::links(core, call),
        ServerCommand::ClusterMigrateslots => migration::handlers::migrate_slots(core, call),
        ServerCommand::ClusterMyid => cluster_node::handlers::myid(core, call),
        ServerCommand::ClusterMyshardid => cluster_node::handlers::myshardid(core, call),
        ServerCommand::ClusterNodes => cluster_node::handlers::nodes(core, call),
        ServerCommand::ClusterReplicas | ServerCommand::ClusterSlaves => {
            cluster_node::handlers::replicas(core, call)
        }
        ServerCommand::ClusterShards => cluster_node::handlers::shards(core, call),
        ServerCommand::ClusterSlotStats => report::show(core, call),
        ServerCommand::ClusterSlots => cluster_node::handlers::slots(core, call),
        ServerCommand::ClusterSyncslots => migration::handlers::sync_slots(core, call),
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
        | ServerCommand::SlowlogLen => report::show(core, call),
        ServerCommand::CommandlogReset | ServerCommand::SlowlogReset => {
            commandlog::handlers::reset(&mut core.telemetry, call.kind, call.args, call.client.reply_mut())
        }
        ServerCommand::ConfigGet => config::get(core, call),
        ServerCommand::ConfigResetstat => config::resetstat(core, call),
        ServerCommand::ConfigRewrite => config::rewrite(core, call),
        ServerCommand::ConfigSet => config::set(core, call),
        ServerCommand::Debug => debug::debug(core, call),
        ServerCommand::Discard => multi::handlers::discard(core, call),
        ServerCommand::Echo => handlers::echo(call),
        ServerCommand::Eval
        | ServerCommand::EvalRo
        | ServerCommand::Evalsha
        | ServerCommand::EvalshaRo
        | ServerCommand::Fcall
        | ServerCommand::FcallRo => scripts::handlers::eval(core, call),
        ServerCommand::Exec => multi::handlers::exec(core, call),
        ServerCommand::Failover => replication::handlers::failover(core, call),
        ServerCommand::FtAggregate => search::cursors::aggregate(core, call),
        ServerCommand::FtCursor => search::cursors::cursor(core, call),
        ServerCommand::FtHybrid => search::query::hybrid(core, call),
        ServerCommand::FtInfo => search::cursors::describe(core, call),
        ServerCommand::FtSearch | ServerCommand::FtTagvals => search::query::search(core, call),
        ServerCommand::FtDefine => indexes::define(core, call),
        ServerCommand::FtDropindex => search::deletion::drop_index(core, call),
        ServerCommand::FtList => indexes::list(core, call),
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
        | ServerCommand::ScriptShow => scripts::handlers::manage(core, call),
        ServerCommand::FunctionStats => report::show(core, call),
        ServerCommand::Hello => connection::hello(core, call),
        ServerCommand::Help => help::help(call),
        ServerCommand::GroupAdd
        | ServerCommand::GroupCreate
        | ServerCommand::GroupFailover
        | ServerCommand::GroupRemove => group::handlers::group(core, call),
        ServerCommand::HotkeysGet => report::show(core, call),
        ServerCommand::HotkeysReset => hotkeys::reset(core, call),
        ServerCommand::HotkeysStart => hotkeys::start(core, call),
        ServerCommand::HotkeysStop => hotkeys::stop(core, call),
        ServerCommand::Info => report::show(core, call),
        ServerCommand::Lastsave => storage::handlers::lastsave(core, call),
        ServerCommand::LatencyDoctor
        | ServerCommand::LatencyGraph
        | ServerCommand::LatencyHistogram
        | ServerCommand::LatencyHistory
        | ServerCommand::LatencyLatest => report::show(core, call),
        ServerCommand::LatencyReset => latency::handlers::reset(
            &mut core.telemetry,
            call.args,
            call.part.is_some(),
            call.client.reply_mut(),
        ),
        ServerCommand::Lolwut => server::lolwut(core, call),
        ServerCommand::MemoryDoctor | ServerCommand::MemoryStats => report::show(core, call),
        ServerCommand::MemoryMallocStats => memory::malloc_stats(call),
        ServerCommand::MemoryPurge => memory::purge(call),
        ServerCommand::Migrate => migration::handlers::migrate(core, call),
        ServerCommand::ModuleList => modules::list(call),
        ServerCommand::ModuleLoad => modules::load(call),
        ServerCommand::ModuleUnload => modules::unload(call),
        ServerCommand::Monitor => monitor::handlers::monitor(core, call),
        ServerCommand::Multi => multi::handlers::multi(call),
        ServerCommand::Ping => handlers::ping(call),
        ServerCommand::Psync => replication::handlers::sync(core, call),
        ServerCommand::Psubscribe => pubsub::handlers::subscribe(core, call, Kind::Pattern),
        ServerCommand::Publish => pubsub::handlers::publish(core, call, Kind::Channel),
        ServerCommand::PubsubChannels => pubsub::handlers::channels(core, call, Kind::Channel),
        ServerCommand::PubsubNumpat => pubsub::handlers::numpat(core, call),
        ServerCommand::PubsubNumsub => pubsub::handlers::numsub(core, call, Kind::Channel),
        ServerCommand::PubsubShardchannels => pubsub::handlers::channels(core, call, Kind::Shard),
        ServerCommand::PubsubShardnumsub => pubsub::handlers::numsub(core, call, Kind::Shard),
        ServerCommand::Punsubscribe => pubsub::handlers::unsubscribe(core, call, Kind::Pattern),
        ServerCommand::Quit => handlers::quit(call),
        ServerCommand::Readonly => handlers::readonly(call),
        ServerCommand::Readwrite => handlers::readwrite(call),
        ServerCommand::Relay => relay::switch(call),
        ServerCommand::Replconf if call.args.is(1, "relay") => relay::greeting::accept(core, call),
        ServerCommand::Replconf => replication::handlers::replconf(core, call),
        ServerCommand::Replicaof => replication::handlers::replicaof(core, call),
        ServerCommand::Reset => reset(core, call),
        ServerCommand::Role => replication::handlers::role(core, call),
        ServerCommand::Save => storage::handlers::save(core, call),
        ServerCommand::Select => connection::select(core, call),
        ServerCommand::Shutdown => server::shutdown(core, call),
        ServerCommand::Slaveof => replication::handlers::replicaof(core, call),
        ServerCommand::Spublish => pubsub::handlers::publish(core, call, Kind::Shard),
        ServerCommand::Ssubscribe => pubsub::handlers::ssubscribe(core, call),
        ServerCommand::Subscribe => pubsub::handlers::subscribe(core, call, Kind::Channel),
        ServerCommand::Sunsubscribe => pubsub::handlers::unsubscribe(core, call, Kind::Shard),
        ServerCommand::Sync => replication::handlers::sync(core, call),
        ServerCommand::Time => server::time(core, call),
        ServerCommand::Unsubscribe => pubsub::handlers::unsubscribe(core, call, Kind::Channel),
        ServerCommand::Unwatch => multi::handlers::unwatch(core, call),
        ServerCommand::Wait => replication::handlers::wait(core, call),
        ServerCommand::Waitaof => replication::handlers::waitaof(core, call),
        ServerCommand::Watch => multi::handlers::watch(core, call),
    }
}

/// RESET: every subject forgets what the client has set up.
fn reset(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    multi::handlers::drop_transaction(core, call.client);
    pubsub::forget_subscriptions(core, call.client);
    monitor::forget_monitor(core, call.client);
    core.maintenance.unsubscribe(call.client.session());
    tracking::stop_tracking(core, call.client);
    call.client.reset(&core.access);
    call.client.reply_mut().simple("RESET");
    Ok(())
}

/// Whether a call begins to take keys away from this core. A transaction cannot wait for scripts once it has begun.
fn may_obstruct_scripts(call: &Call<'_>) -> bool {
    use ServerCommand::{ClusterDelslots, ClusterDelslotsrange, ClusterSetslot, Exec, Migrate};
    let takes = |run: &Run| {
        matches!(run, Run::Server(ClusterDelslots | ClusterDelslotsrange | ClusterSetslot | Migrate))
    };
    let mut queue = call.client.transaction().into_iter().flat_map(|transaction| transaction.queue());
    takes(&call.command.run) || call.kind == Exec && queue.any(|queued| takes(&queued.command.run))
}

/// The error of a call that cannot begin. EXEC discards its transaction.
fn refuse(core: &mut Core, call: &mut Call<'_>, error: Error) -> Error {
    if call.kind != ServerCommand::Exec {
        return error;
    }
    multi::handlers::drop_transaction(core, call.client);
    exec_abort_for(&error)
}

/// Whether a call may change what the gate of the core can promise. A transaction must close the gate before it
/// begins, unless it `has_lock` and so holds it.
#[inline]
fn may_break_promise(call: &Call<'_>, has_lock: bool) -> bool {
    let mut queue = call.client.transaction().into_iter().flat_map(|transaction| transaction.queue());
    call.command.flags & (table::ADMIN | table::WRITE) != 0
        || call.kind == ServerCommand::Exec
            && !has_lock
            && queue.any(|queued| matches!(queued.command.run, Run::Server(_)))
}
