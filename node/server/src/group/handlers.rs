//! GROUP CREATE, ADD, REMOVE and FAILOVER, and REPLICAOF in a group. They run on the first core.

use std::convert::Infallible;

use cluster::{BUS_PORT_OFFSET, Cluster, Contribution, FailoverMode, Seed};
use commands::table::ServerCommand;
use commands::{Args, CommandResult, Error, error};
use config::Layout;
use config::durable::write_atomically;

use crate::client::call::Call;
use crate::cluster_node;
use crate::core::Core;
use crate::group::drive::{self, member};
use crate::group::member::Duty;
use crate::group::{file, switch};
use crate::ingress::follow::is_any_core_busy;
use crate::mesh::sized_message::Parcel;
use crate::process::folders::group_file;
use crate::replication::process::Address;
use crate::scripts::BUSY_SCRIPT;
use crate::storage::LOADING;

/// The reply to a command that would change the role of the process or of a core behind the back of the group.
pub const IN_GROUP: Error =
    Error::new("ERR This command is not allowed with cluster-layout replicated. See GROUP HELP");
const NO_GROUP: Error = Error::new("ERR This process is not a member of a group");
const NOT_MASTER: Error = Error::new("ERR This command must be sent to the master of the group");

fn refused(error: impl ToString) -> Error {
    Error::text(error.to_string().replace("CLUSTER", "GROUP"))
}

/// Within a cross-core transaction: runs `job` on the first core.
fn on_first(core: &mut Core, job: impl Fn(&mut Core) -> CommandResult + Sync) -> CommandResult {
    core.on_core(0, |core| Parcel::copy_of(job(core))).open()
}

fn formed(core: &mut Core) -> Result<&mut Cluster, Error> {
    drive::update_facts(core);
    core.group.cluster_mut().filter(|cluster| cluster.is_formed()).ok_or(NO_GROUP)
}

/// All subcommands of GROUP.
pub fn group(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (words, peer) = (&call.args[..], call.client.peer().to_string());
    let outcome = core.across_cores(true, |core| match call.kind {
        ServerCommand::GroupCreate => create(core),
        ServerCommand::GroupAdd => on_first(core, |core| add(core, &Args::new(words))),
        ServerCommand::GroupRemove => on_first(core, |core| remove(core, words[2])),
        _ => on_first(core, |core| fail_over(core, &Args::new(words), &peer)),
    })?;
    outcome.map(|()| call.client.reply_mut().ok())
}

fn create(core: &mut Core) -> CommandResult {
    if core.env.config().ringmaster.cluster_witness {
        return Err(Error::new("ERR A witness cannot be the master of a group"));
    }
    if core.env.config().is_replicated() {
        return on_first(core, |core| {
            let (source, now) = (core.env.config().master_address(), core.env.bus_now());
            core.bus_cluster().form_group(1, source, now);
            formed(core).map(drop).map_err(|_| Error::new("ERR This process is forming a group with others"))
        });
    }
    if is_any_core_busy(core) {
        return Err(BUSY_SCRIPT);
    }
    if core.shared.replication.with(|shared| shared.failover()).is_some()
        || core.shared.shutdown.is_requested()
    {
        return Err(Error::new("ERR GROUP CREATE is not allowed during a failover or a shutdown"));
    }
    on_first(core, found)?;
    let Ok((version, config)) = core.env.process().shared_config().change(|newest| {
        let mut config = newest.clone();
        (config.ringmaster.cluster_layout, config.replication.replicaof) = (Layout::Replicated, Vec::new());
        Ok::<_, Infallible>(config)
    });
    core.on_cores(&core.all_cores(), |core| {
        core.adopt_config(version, config.clone());
        cluster_node::bus::close_all(core);
    });
    Ok(())
}

/// Makes a process that is serving the master of a group, and does not interrupt it.
fn found(core: &mut Core) -> CommandResult {
    let (config, now, source) = (core.env.config(), core.env.bus_now(), core.env.config().master_address());
    check_source(source.as_ref())?;
    file::check(config, &core.cluster, core.env.process().core_count())
        .map_err(|why| Error::text(format!("ERR {why}")))?;
    let mut cluster = file::new_cluster(config, core.env.location(), now);
    cluster.set_contribution(Contribution::Data);
    cluster.form_group(1, source.clone(), now);
    write_atomically(&group_file(config), cluster.nodes_conf().as_bytes())
        .map_err(|e| Error::text(format!("ERR group.conf cannot be written: {e}")))?;
    drive::begin(core, cluster);
    let member = member(core);
    (member.duty, member.had_data, member.last_acked) = (Duty::Lead(source), Some(true), 0);
    Ok(())
}

fn add(core: &mut Core, args: &Args<'_>) -> CommandResult {
    let (port, now) = (args.integer(3)?, core.env.bus_now());
    let bus_port = match args.len() {
        4 => port.saturating_add(BUS_PORT_OFFSET.into()),
        5 => args.integer(4)?,
        _ => return Err(error::SYNTAX),
    };
    formed(core)?.meet(&String::from_utf8_lossy(args[2]), port, bus_port, now).map_err(refused)
}

fn remove(core: &mut Core, id: &[u8]) -> CommandResult {
    let now = core.env.bus_now();
    // The cores serve a moment before the group learns whether a member may have newer data than their files.
    let has_loaded = core.group.member.as_ref().is_some_and(|member| member.had_data.is_some());
    let cluster = Some(formed(core)?).filter(|cluster| cluster.myself().serves_slots()).ok_or(NOT_MASTER)?;
    if !has_loaded {
        return Err(LOADING);
    }
    cluster.forget(&String::from_utf8_lossy(id), now).map_err(refused)
}

fn fail_over(core: &mut Core, args: &Args<'_>, peer: &str) -> CommandResult {
    let (is_witness, now) = (core.env.config().ringmaster.cluster_witness, core.env.bus_now());
    let cluster = formed(core)?;
    match args.len() {
        _ if is_witness => Err(Error::new("ERR A witness cannot be the master of a group")),
        2 => cluster.failover(FailoverMode::Graceful, peer, now).map_err(refused),
        3 if args.is(2, "force") => cluster.failover(FailoverMode::Force, peer, now).map_err(refused),
        3 if args.is(2, "takeover") => {
            cluster.take_over_group(now);
            Ok(())
        }
        _ => Err(error::SYNTAX),
    }
}

/// The address is stored as a part of one word.
fn check_source(source: Option<&Address>) -> CommandResult {
    let is_host = |(host, _): &Address| Seed::parse(host).is_some_and(|seed| seed.ports.is_none());
    if source.is_none_or(is_host) { Ok(()) } else { Err(Error::new("ERR Invalid master host")) }
}

/// Within a cross-core transaction: has the group follow the server at `source`, or none. Requests wait until a majority
/// knows that, because a successor that went back to the server would overwrite their writes.
pub fn set_source(core: &mut Core, source: Option<Address>) -> CommandResult {
    check_source(source.as_ref())?;
    if is_any_core_busy(core) {
        return Err(BUSY_SCRIPT);
    }
    // Sentinel sends that to a former replica which has been promoted without it.
    let is_empty = |core: &mut Core| core.data.keys().are_empty();
    if source.is_some()
        && !core.data.is_imported()
        && core.on_cores(&core.all_cores(), is_empty).contains(&false)
    {
        return Err(Error::new("ERR REPLICAOF would overwrite the keys of the group. Use FLUSHALL first"));
    }
    on_first(core, |core| {
        let (leads, now) = (member(core).leads(), core.env.bus_now());
        let cluster = Some(formed(core)?).filter(|cluster| leads && cluster.is_ok()).ok_or(NOT_MASTER)?;
        let is_at = |node: &cluster::Node, (host, port): &Address| {
            node.address.ip == *host && [node.address.ports.tcp, node.address.ports.tls].contains(port)
        };
        if source.as_ref().is_some_and(|source| cluster.nodes().any(|node| is_at(node, source))) {
            return Err(Error::new("ERR A group cannot follow one of its members. Use GROUP FAILOVER"));
        }
        cluster.set_source(source.clone(), now);
        Ok(())
    })?;
    switch::set_pause(core, true);
    Ok(())
}
