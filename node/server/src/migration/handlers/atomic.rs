//! CLUSTER MIGRATESLOTS, GETSLOTMIGRATIONS, CANCELSLOTMIGRATIONS and SYNCSLOTS: migration of whole slots.
//!
//! To another core of this process a slot moves at once, by handing over its table (`migration::handover`), unless
//! replicas or an append-only file record this core's writes. In that case, and to other processes, the keys are sent
//! (`migration::atomic`).
//!
//! Source: <https://valkey.io/commands/cluster-migrateslots/>

use base::{NodeId, Slot};
use cluster::{Cluster, Owner, SlotSet};
use commands::{Args, CommandResult, Error, error};
use resp::parse_integer;

use crate::client::call::Call;
use crate::core::Core;
use crate::migration::atomic::{MANUAL_MIGRATION, NOT_A_MASTER, advance_import, begin_import};
use crate::migration::handlers::redis;
use crate::migration::handover::move_slots;
use crate::migration::log::Direction;
use crate::replication::{Wait, WaitKind};

const NO_RANGES: Error = Error::new("ERR No slot ranges specified");

const NO_END: Error = Error::new("ERR No end slot for final slot range");

const BAD_SLOT: Error = Error::new("ERR Invalid or out of range slot");

const NOT_SERVED: Error = Error::new("ERR Slots are not served by this node.");

const OVERLAP: Error = Error::new("ERR Slot ranges in migrations overlap");

const TO_MYSELF: Error = Error::new("ERR Target node can not be this node.");

const NOT_TO_A_MASTER: Error = Error::new("ERR Target node is not a master");

const NOT_THE_SOURCE: Error = Error::new("ERR Slots are no longer owned by source node");

const NONE_ONGOING: Error = Error::new("ERR No migrations ongoing");

/// CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE id [SLOTSRANGE ... NODE id ...]
pub fn migrate_slots(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    check_source(&core.cluster)?;
    let (mut groups, mut all, mut at) = (Vec::new(), SlotSet::default(), 2);
    while at < call.args.len() {
        let slots = read_ranges(call.args, &mut at)?;
        let target = read_target(&core.cluster, call, &mut at)?;
        check_move(core, &slots, target)?;
        if !slots.iter().all(|slot| all.insert(slot)) {
            return Err(OVERLAP);
        }
        groups.push((slots, target));
    }
    for (slots, target) in groups {
        move_slots(core, slots, target)?;
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// Fails if this node can give no slots away.
pub(in crate::migration) fn check_source(cluster: &Cluster) -> CommandResult {
    if !cluster.myself().is_master() {
        return Err(NOT_A_MASTER);
    }
    if cluster.has_open_slots() { Err(MANUAL_MIGRATION) } else { Ok(()) }
}

/// Fails if `slots` cannot move to `target`.
pub(super) fn check_move(core: &Core, slots: &SlotSet, target: NodeId) -> CommandResult {
    if slots.iter().any(|slot| core.cluster.owner(slot) != Owner::Me) {
        return Err(NOT_SERVED);
    }
    if core.cluster.find_node(target).is_none_or(|node| !node.is_master()) {
        return Err(NOT_TO_A_MASTER);
    }
    match slots.iter().find(|slot| core.migration.is_exporting(*slot)) {
        Some(slot) => Err(Error::text(format!("ERR I am already migrating slot {slot}."))),
        None => Ok(()),
    }
}

/// Parses `SLOTSRANGE` and all ranges after it.
fn read_ranges(args: &Args<'_>, at: &mut usize) -> Result<SlotSet, Error> {
    // valkey-cli 9.1 sends the word with its zero byte.
    if !args.is(*at, "slotsrange") && !args.is(*at, "slotsrange\0") {
        return Err(error::SYNTAX);
    }
    *at += 1;
    let (mut slots, mut ranges) = (SlotSet::default(), Vec::new());
    while args.get(*at).is_some_and(|word| parse_integer(word).is_some()) {
        if *at + 1 == args.len() {
            return Err(NO_END);
        }
        let (first, last) = (read_slot(args[*at])?, read_slot(args[*at + 1])?);
        if first > last {
            return Err(Error::text(format!(
                "ERR Start slot number {first} is greater than end slot number {last}."
            )));
        }
        let overlaps = |(a, b): &&(Slot, Slot)| first <= *b && *a <= last;
        if let Some((a, b)) = ranges.iter().find(overlaps) {
            return Err(Error::text(format!(
                "ERR Slot range {first}-{last} overlaps with previous range {a}-{b}."
            )));
        }
        ranges.push((first, last));
        slots.extend(first, last);
        *at += 2;
    }
    if ranges.is_empty() { Err(NO_RANGES) } else { Ok(slots) }
}

/// Parses `NODE id`. The node must be known and must not be this one.
fn read_target(cluster: &Cluster, call: &Call<'_>, at: &mut usize) -> Result<NodeId, Error> {
    let (true, Some(name)) = (call.args.is(*at, "node"), call.args.get(*at + 1)) else {
        return Err(error::SYNTAX);
    };
    *at += 2;
    let text = || String::from_utf8_lossy(name);
    let id =
        NodeId::from_bytes(name).map_err(|_| Error::text(format!("ERR Invalid node name: {}", text())))?;
    if cluster.find_node(id).is_none() {
        return Err(Error::text(format!("ERR Unknown node name: {}", text())));
    }
    if id == cluster.my_id() { Err(TO_MYSELF) } else { Ok(id) }
}

/// CLUSTER GETSLOTMIGRATIONS
pub fn get_slot_migrations(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let jobs = core.migration.log.iter();
    let reply = call.client.reply_mut();
    reply.array(jobs.len());
    for job in jobs {
        let operation = if job.direction == Direction::Import { "IMPORT" } else { "EXPORT" };
        let ranges: Vec<String> =
            job.ranges.iter().map(|(a, b)| if a == b { a.to_string() } else { format!("{a}-{b}") }).collect();
        reply.map(12);
        let mut text = |name: &str, value: &str| {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        };
        text("name", job.name.as_str());
        text("operation", operation);
        text("slot_ranges", &ranges.join(" "));
        text("target_node", job.target.as_str());
        text("source_node", job.source.as_str());
        let number = |reply: &mut resp::Reply, name: &str, value: u64| {
            reply.bulk(name.as_bytes());
            reply.integer(value as i64);
        };
        number(reply, "create_time", job.created_s);
        number(reply, "last_update_time", job.updated_s);
        number(reply, "last_ack_time", job.updated_s);
        for (name, value) in [("state", job.state), ("message", &job.message)] {
            reply.bulk(name.as_bytes());
            reply.bulk(value.as_bytes());
        }
        number(reply, "cow_size", 0);
        number(reply, "remaining_repl_size", 0);
    }
    Ok(())
}

/// CLUSTER CANCELSLOTMIGRATIONS. A direct handover between cores cannot be cancelled: it completes within one command.
pub fn cancel_slot_migrations(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !core.migration.cancel_exports() {
        return Err(NONE_ONGOING);
    }
    call.client.reply_mut().ok();
    Ok(())
}

/// CLUSTER SYNCSLOTS: the protocol between source and target. `ESTABLISH SOURCE id NAME name SLOTSRANGE first last ...`
/// starts a migration, `CAPA ...` announces capabilities, the other words advance the migration. `SENDS id slot`
/// and `REPLICATED ms` belong to MIGRATE instead, and CONF, SYNC and RDBCHANNEL come from Redis.
pub fn sync_slots(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    // Its login must not outlast the secrets.
    if call.client.user().name() == cluster::REDIS_NODE.as_bytes()
        && core.cluster.redis_secrets().next().is_none()
    {
        return Err(Error::new("NOPERM No Redis node is admitted to this cluster"));
    }
    let word = String::from_utf8_lossy(call.args[2]).to_ascii_lowercase();
    match word.as_str() {
        "establish" => establish(core, call),
        "conf" if call.args.len() == 5 && call.args.is(3, "node-id") => redis::note_node(core, call),
        "sync" if call.args.len() >= 6 && call.args.len().is_multiple_of(2) => redis::sync(core, call),
        "rdbchannel" if call.args.len() == 4 => redis::take_snapshot_channel(core, call),
        "sends" if call.args.len() == 5 => begin_batch(core, call),
        "replicated" if call.args.len() == 4 => await_replicas(core, call),
        "capa" => {
            call.client.reply_mut().ok();
            Ok(())
        }
        "ack" | "snapshot-eof" | "paused" | "failover-granted" if call.client.is_importing() => {
            let epoch =
                call.args.get(3).and_then(|epoch| base::number::parse_integer(epoch)?.try_into().ok());
            advance_import(core, call.client, &word, epoch);
            Ok(())
        }
        "ack" | "snapshot-eof" | "paused" | "failover-granted" | "request-pause" | "request-failover" => {
            Err(Error::text(format!(
                "ERR CLUSTER SYNCSLOTS {} should only be used by slot migration clients",
                word.to_ascii_uppercase()
            )))
        }
        _ => Err(error::SYNTAX),
    }
}

/// Notes which node is about to send keys with MIGRATE, or closes its connection if the slot is no longer its own.
fn begin_batch(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let sender = NodeId::from_bytes(call.args[3]).map_err(|_| error::SYNTAX)?;
    let slot = read_slot(call.args[4])?;
    if !core.cluster.takes_keys_from(sender, slot) {
        call.client.close_after_reply();
        return Err(NOT_THE_SOURCE);
    }
    core.migration.migrate.senders.begin(call.client.session(), sender, slot);
    call.client.reply_mut().ok();
    Ok(())
}

/// Replies when the replicas and the append-only file have the keys that MIGRATE has sent, or with NOREPLICAS after a timeout.
fn await_replicas(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let timeout_ms = u64::try_from(call.args.integer(3)?).map_err(|_| error::SYNTAX)?;
    if !call.may_block {
        return Err(error::SYNTAX);
    }
    let (session, offset) = (call.client.session(), core.replication.offset());
    let wait = Wait::of_move(&core.env, session, offset, timeout_ms, WaitKind::MovedKeys);
    core.migration.migrate.senders.end(session);
    core.aof.hurry();
    if core.replication.has_reached(&core.env, &core.cluster, &core.aof, &wait) {
        call.client.reply_mut().ok();
    } else {
        core.replication.begin_wait(wait);
        call.client.block();
    }
    Ok(())
}

fn establish(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (Some(source), name, slots) = read_establish(call.args)? else { return Err(error::SYNTAX) };
    begin_import(core, call.client, name, source, slots)
}

/// The source, the name and the slots in a CLUSTER SYNCSLOTS ESTABLISH. Valkey lets a master omit the source.
pub fn read_establish(args: &Args<'_>) -> Result<(Option<NodeId>, NodeId, SlotSet), Error> {
    let (mut source, mut name, mut slots, mut at) = (None, None, None, 3);
    while at < args.len() {
        if args.is(at, "slotsrange") {
            slots = Some(read_ranges(args, &mut at)?);
            continue;
        }
        let id = args.get(at + 1).and_then(|word| NodeId::from_bytes(word).ok()).ok_or(error::SYNTAX)?;
        match () {
            () if args.is(at, "source") => source = Some(id),
            () if args.is(at, "name") => name = Some(id),
            () => return Err(error::SYNTAX),
        }
        at += 2;
    }
    Ok((source, name.ok_or(error::SYNTAX)?, slots.ok_or(error::SYNTAX)?))
}

fn read_slot(word: &[u8]) -> Result<Slot, Error> {
    let number = parse_integer(word).and_then(|number| u16::try_from(number).ok());
    number.and_then(Slot::new).ok_or(BAD_SLOT)
}
