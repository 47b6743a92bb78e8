//! CLUSTER MIGRATION: the command of Redis 8.4 for atomic slot migrations. In Redis the target begins them. And the
//! steps of CLUSTER SYNCSLOTS with which a Redis node asks for slots (`migration::atomic::to_redis`).
//!
//! Source: <https://redis.io/commands/cluster-migration/>

use base::NodeId;
use cluster::Owner;
use commands::{CommandResult, Error, error};
use resp::Reply;

use crate::client::call::Call;
use crate::cluster_node::handlers::NOT_ON_INGRESS;
use crate::core::Core;
use crate::migration::atomic::{
    ONLY_FIRST_DATABASE, RedisRequest, begin_export, cancel_migration, request_import,
};
use crate::migration::handlers::atomic::{check_move, check_source};
use crate::migration::handlers::slot_keys;
use crate::migration::handover::check_may_copy;
use crate::migration::log::{Direction, MigrationJob, REQUESTED};

const UNKNOWN: Error = Error::new("ERR unknown argument");

const UNKNOWN_NODE: Error = Error::new("ERR The target is not known as a Redis node of this cluster");

const INVALID_TASK: Error = Error::new("ERR Invalid task id");

/// CLUSTER MIGRATION IMPORT first last [first last ...] | CANCEL ID id | CANCEL ALL | STATUS ID id | STATUS ALL
pub fn migration(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.client.is_ingress() && core.mesh.cores() > 1 {
        return Err(NOT_ON_INGRESS);
    }
    let args = call.args;
    if args.is(2, "import") {
        return import(core, call);
    }
    let id = match args.len() {
        4 if args.is(3, "all") => None,
        5 if args.is(3, "id") => Some(args[4]),
        _ => return Err(UNKNOWN),
    };
    let jobs = core.migration.log.iter().filter(|job| id.is_none_or(|id| id == job.name.as_bytes()));
    if args.is(2, "status") {
        let jobs: Vec<&MigrationJob> = jobs.collect();
        call.client.reply_mut().array(jobs.len());
        jobs.into_iter().for_each(|job| write_status(job, call.client.reply_mut()));
    } else if args.is(2, "cancel") {
        let names: Vec<NodeId> = jobs.filter(|job| !job.has_ended()).map(|job| job.name).collect();
        let count = names.into_iter().filter(|name| cancel_migration(core, *name)).count();
        call.client.reply_mut().integer(count as i64);
    } else {
        return Err(UNKNOWN);
    }
    Ok(())
}

fn import(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if call.args.len().is_multiple_of(2) {
        return Err(error::wrong_arity("cluster|migration"));
    }
    let (slots, cluster) = (slot_keys::ranges(call, 3)?, &core.cluster);
    if !cluster.myself().is_master() {
        return Err(Error::new("ERR slot migration not allowed on replica."));
    }
    let first = slots.iter().next().expect("a range has a slot");
    if slots.iter().any(|slot| cluster.owner(slot) != cluster.owner(first)) {
        return Err(Error::new("ERR slots belong to different source nodes"));
    }
    let source = match cluster.owner(first) {
        Owner::Me => return Err(Error::new("ERR this node is already the owner of the slot range")),
        Owner::Node(node) => cluster.node(node).map(|node| node.id),
        Owner::None => None,
    };
    let source = source.ok_or_else(|| Error::text(format!("ERR slot has no owner: {first}")))?;
    let mut moving = core.migration.log.iter().filter(|job| !job.has_ended()).flat_map(|job| &job.ranges);
    if let Some((a, b)) = moving.find(|(a, b)| slots.iter().any(|slot| (*a..=*b).contains(&slot))) {
        return Err(Error::text(format!("ERR overlapping import exists for slot range: {a}-{b}")));
    }
    drop(moving);
    let name = request_import(core, slots, source);
    call.client.reply_mut().bulk(name.as_bytes());
    Ok(())
}

fn write_status(job: &MigrationJob, reply: &mut Reply) {
    let slots =
        job.ranges.iter().map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(" ");
    let state = match job.state {
        "success" => "completed",
        "cancelled" => "canceled",
        other => other,
    };
    let operation = if job.direction == Direction::Import { "import" } else { "migrate" };
    let texts = [
        ["id", job.name.as_str()],
        ["slots", &slots],
        ["source", job.source.as_str()],
        ["dest", job.target.as_str()],
        ["operation", operation],
        ["state", state],
        ["last_error", &job.message],
    ];
    let (start_ms, end_ms) =
        (job.created_s as i64 * 1000, if job.has_ended() { job.updated_s as i64 * 1000 } else { -1 });
    let numbers = [
        ("retries", 0),
        ("create_time", start_ms),
        ("start_time", start_ms),
        ("end_time", end_ms),
        ("write_pause_ms", 0),
    ];
    reply.map(texts.len() + numbers.len());
    texts.as_flattened().iter().for_each(|text| reply.bulk(text.as_bytes()));
    for (name, number) in numbers {
        reply.bulk(name.as_bytes());
        reply.integer(number);
    }
}

/// CLUSTER SYNCSLOTS CONF NODE-ID id: the connection is named after its node.
pub(super) fn note_node(core: &Core, call: &mut Call<'_>) -> CommandResult {
    let node = NodeId::from_bytes(call.args[4]).ok().and_then(|id| core.cluster.find_node(id));
    node.filter(|node| node.secret.is_some()).ok_or(UNKNOWN_NODE)?;
    call.client.set_name(call.args.to_bytes(4));
    call.client.reply_mut().ok();
    Ok(())
}

/// CLUSTER SYNCSLOTS SYNC name first last [first last ...]. The export replies.
pub(super) fn sync(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (name, slots) = (task_of(call)?, slot_keys::ranges(call, 4)?);
    let target = NodeId::from_bytes(call.client.name()).map_err(|_| UNKNOWN_NODE)?;
    core.cluster.find_node(target).filter(|node| node.secret.is_some()).ok_or(UNKNOWN_NODE)?;
    check_source(&core.cluster)?;
    check_move(core, &slots, target)?;
    check_may_copy(core)?;
    let keys = core.data.keys();
    if slots.iter().any(|slot| keys.total_in_slot(slot) > keys.of(0).map_or(0, |first| first.slot_len(slot)))
    {
        return Err(Error::text(format!("ERR {ONLY_FIRST_DATABASE}")));
    }
    if core.migration.exports.slots(name).is_some() {
        return Err(INVALID_TASK);
    }
    let changes = core.clients.promise_to_task(call.client);
    begin_export(core, slots, target, Some(RedisRequest { name, changes }));
    Ok(())
}

/// CLUSTER SYNCSLOTS RDBCHANNEL name. The export replies.
pub(super) fn take_snapshot_channel(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let name = task_of(call)?;
    if !core
        .migration
        .log
        .iter()
        .any(|job| job.name == name && job.direction == Direction::Export && job.state == REQUESTED)
    {
        return Err(INVALID_TASK);
    }
    let promise = core.clients.promise_to_task(call.client);
    if let Some(place) = core.migration.exports.snapshot_channel(name) {
        *place = Some(promise);
    }
    Ok(())
}

/// The task that a connection asks for. It will cease to be a client, so nothing else may refer to it.
fn task_of(call: &Call<'_>) -> Result<NodeId, Error> {
    let client = &call.client;
    let is_in_use = client.is_subscriber()
        || client.is_monitor()
        || client.is_replica()
        || client.transaction().is_some();
    if is_in_use || client.is_ingress() || client.is_importing() || !call.may_block {
        return Err(error::SYNTAX);
    }
    NodeId::from_bytes(call.args[3]).map_err(|_| INVALID_TASK)
}
